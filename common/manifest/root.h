/* Which root file system a function's instances get, and where their code is in it.
 *
 * A revision from before cluster version 20 has neither the key `root` nor its default, and nor
 * has a builder. Every predicate here returns false for them.
 *
 * Thread: any; no state. */
#ifndef COMMON_MANIFEST_ROOT_H
#define COMMON_MANIFEST_ROOT_H

#include "proto/message.h"

/* The manifest says `root: writable`, so the function runs only on nodes that offer that root. */
bool spec_root_needs_writable(const struct function_spec *spec);
/* Also true if that root is the function's default. Other nodes then mount a read-only root. */
bool spec_root_wants_writable(const struct function_spec *spec);
/* The function runs its image's entry point, with the image's own /app and port. */
bool spec_runs_image_as_built(const struct function_spec *spec);
/* The function's exec holds get a writable working directory, and may run their own programs. */
bool spec_has_workstations(const struct function_spec *spec);
/* The manifest says `code: /opt/code`, so /app belongs to the image. */
bool spec_code_is_apart(const struct function_spec *spec);
/* Where the code and the layers of its large files are mounted. */
const char *spec_code_folder(const struct function_spec *spec);

#endif
