/* The keys below `build`, and the images that build steps make.
 *
 * function_spec.build_from is what the steps start from: a Dockerfile, the default base, or another
 * image. It is empty for packages.debian alone, since the deploy may build that without steps.
 *
 * Thread: any; no state. */
#ifndef COMMON_MANIFEST_BUILD_KEYS_H
#define COMMON_MANIFEST_BUILD_KEYS_H

#include "common/manifest/rules.h"

#define BASE_IMAGE_PREFIX "skep:"
#define BASE_IMAGE_DEFAULT BASE_IMAGE_PREFIX "debian"

enum { MANIFEST_STEPS_MAX = 64, MANIFEST_STEP_BYTES_MAX = 16384 };

struct base_release {
    const char *image, *suite, *python;
};

/* NULL: no default base has that name. */
const struct base_release *base_release_find(const char *image);

bool spec_is_built(const struct function_spec *spec);
bool spec_has_dockerfile(const struct function_spec *spec);
/* Whether the manifest has build.context: a path without dots or extra slashes, or ".". */
bool spec_has_context(const struct function_spec *spec);

/* For the key table and its validator. */
extern const struct manifest_key build_keys_of_step[];
struct status build_keys_from_check(const char *text, struct errmsg *msg);
struct status build_keys_context_check(const char *text, struct errmsg *msg);
struct status build_keys_rules(const struct manifest_checker *c, const struct function_spec *spec);

#endif
