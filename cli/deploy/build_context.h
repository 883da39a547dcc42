/* The build context: the files of a function's directory that build steps can copy.
 *
 * The rules of .dockerignore are translated into those of .skepignore, so that a client neither
 * walks nor sends what they exclude. That may leave too much, such as empty directories, so
 * cli/build/programs/dockerfile.py applies the rules again. clients/python/skep/_cli/ignore.py has
 * the same translation.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_BUILD_CONTEXT_H
#define CLI_DEPLOY_BUILD_CONTEXT_H

#include "cli/deploy/deployment.h"

#include <jansson.h>

/* Whether the function gets the directory's files only through its Dockerfile. */
bool build_context_replaces_code(const struct function_spec *spec);

/* Sets `folder`, `ignore` and `files` of the planner's request, for the selected function. */
NODISCARD struct status build_context_describe(const struct deployment *d, json_t *request,
                                               struct errmsg *msg);

/* Lists what the code or the context of any chosen function needs. */
NODISCARD struct status build_context_list_all(const struct deployment *d,
                                               struct package_omissions without,
                                               struct package_list *out, struct errmsg *msg);
/* By path, the permissions and the targets of links that an archive of the list does not keep. */
json_t *build_context_originals(const struct package_list *list);
/* In a builder: borrows the client's originals until the deploy ends. May be NULL. */
void build_context_originals_set(const json_t *originals);

#endif
