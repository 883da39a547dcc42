/* The build context: the files of a function's directory that build steps can copy.
 *
 * The rules of .dockerignore are translated into those of .skepignore, so that a client neither
 * walks nor sends what they exclude. That may leave too much, such as empty directories, so
 * cli/build/programs/dockerfile.py applies the rules again. clients/python/skep/_cli/ignore.py has
 * the same translation.
 *
 * Only the paths that steps read are listed. The planner names them: each is a pattern in which
 * only * is a wildcard, and stands for all that is below its matches. The empty one is everything.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_BUILD_CONTEXT_H
#define CLI_DEPLOY_BUILD_CONTEXT_H

#include "cli/deploy/deployment.h"

#include <jansson.h>

/* Whether the function gets the directory's files only through its Dockerfile. */
bool build_context_replaces_code(const struct function_spec *spec);

/* Lists the files of the request's `reads`, and sets the other fields of the planner's request
 * that describe the selected function's context. In a builder, does not return if the client must
 * first send more. */
struct status build_context_describe(struct deployment *d, json_t *request, struct errmsg *msg);

/* Whether a builder needs only the context of the function's Dockerfile. */
bool build_context_suffices(const struct function_spec *spec);
/* The paths that a builder needs for planning, if it can ask for all the others later; or NULL. */
json_t *build_context_first_reads(const struct deployment *d);
/* In a builder: borrows the paths that the client has sent besides the first, until the deploy
 * ends. NULL: it has sent the whole directory. */
void build_context_sent_set(const json_t *reads);
/* Whether this is a builder whose client has sent only the first paths. */
bool build_context_is_unsent(void);
/* In a builder, asks the client for the paths that it has not sent. Returns whether there are any.
 * `reads` may be NULL. */
bool build_context_request(const json_t *reads);

/* Lists what the code or the context of any chosen function needs. */
struct status build_context_list_all(const struct deployment *d, struct package_omissions without,
                                     struct package_list *out, struct errmsg *msg);
/* By path, the permissions and the targets of links that an archive of the list does not keep. A
 * credential that the list leaves out has null. */
json_t *build_context_originals(const struct package_list *list);
/* In a builder: borrows the client's originals until the deploy ends. May be NULL. */
void build_context_originals_set(json_t *originals);
/* Whether this is a builder whose client has left that file out as a credential. */
bool build_context_client_keeps(const char *path);

#endif
