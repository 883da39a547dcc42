/* Decides which of d->code->files are code, and which become layers (cli/packages/file_layers.h).
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_CODE_SPLIT_H
#define CLI_DEPLOY_CODE_SPLIT_H

#include "cli/deploy/deployment.h"

/* The end of d->code->files.entries. */
const struct package_entry *code_split_end(const struct deployment *d);
/* Whether the path is the first `size` bytes of top, or is below them. */
bool code_split_is_within(const char *path, const char *top, size_t size);
/* Whether the path is within a directory of packages.models: of that function, or of any. */
bool code_split_is_model_of(const struct function_spec *s, const char *path);
bool code_split_is_model(const struct deployment *d, const char *path);
/* Whether the file becomes a layer because of its size. */
bool code_split_is_large(const struct deployment *d, const struct package_entry *e);
/* Whether a builder's client has withheld the file. If so, the entry gets the file's real size. */
bool code_split_is_withheld(const struct deployment *d, struct package_entry *e);
/* Gives the entries that stay in the code, and exits through builder_rerun if one is withheld. The
 * caller frees out->entries. */
void code_split_rest(struct deployment *d, struct package_list *out);

#endif
