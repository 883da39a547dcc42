/* The values of the keys below `packages`, and the layers that are built from them.
 *
 * Thread: any; no state. */
#ifndef COMMON_MANIFEST_PACKAGES_H
#define COMMON_MANIFEST_PACKAGES_H

#include "common/function/layer_kind.h"
#include "common/status.h"
#include "proto/message.h"

/* A key that names a file is stored as a list with the single entry "-r FILE". */
#define PACKAGES_FILE_MARK "-r "
#define PACKAGES_DEBIAN_IMAGE LAYER_NAME_PREFIX "debian"
#define PACKAGES_REGISTRY_IMAGE LAYER_NAME_PREFIX "image"
#define REGISTRY_SCHEME "docker://"

enum { PACKAGES_MAX = 256, PACKAGES_TEXT_BYTES_MAX = 511 };

/* The file that the list stands for; NULL: it lists the packages themselves. */
const char *packages_file(const struct text *list, size_t count);
bool packages_are_named(const struct function_spec *spec);
/* Whether the deploy builds the function's root image. */
bool packages_make_image(const struct function_spec *spec);
bool registry_reference_is(const char *text);
/* An entry of packages.models is NAME[@REVISION] [PATTERN...] or ./DIRECTORY. Returns the
 * directory, whose path has *size bytes; NULL for a model of the hub. */
const char *packages_model_folder(const char *entry, size_t *size);

/* Checks of the key table. INVALID. */
struct status registry_reference_check(const char *text, struct errmsg *msg);
struct status packages_script_check(const char *text, struct errmsg *msg);
struct status packages_entry_check(const char *text, struct errmsg *msg);
struct status packages_model_check(const char *text, struct errmsg *msg);
struct status packages_layer_check(const char *key, const char *image, struct errmsg *msg);
/* INVALID if the spec names packages for which it has no layer. */
struct status packages_built_check(const struct function_spec *spec, struct errmsg *msg);

#endif
