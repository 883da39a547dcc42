/* The key `volumes`: the checks of its entries, and its text in `skep function show`.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_MANIFEST_VOLUMES_H
#define COMMON_MANIFEST_VOLUMES_H

#include "common/buffer.h"
#include "common/manifest/rules.h"
#include "proto/volumes.h"

struct status volumes_path_check(const char *text, struct errmsg *msg);
/* Also takes the directories below /etc and /usr, where only a function with an image may mount. */
struct status volumes_image_path_check(const char *text, struct errmsg *msg);
struct status volumes_name_check(const char *text, struct errmsg *msg);
struct status volumes_shared_check(const char *text, struct errmsg *msg);
/* Of the setting volumes.shared. */
struct status volumes_root_check(const char *text, struct errmsg *msg);
/* The rules between the entries, and between them and other keys. */
struct status volumes_rules(const struct manifest_checker *c, const struct function_spec *s);
struct status volumes_show(const struct function_spec *spec, struct buffer *out);

#endif
