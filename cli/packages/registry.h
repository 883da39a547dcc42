/* Images in a registry, which skopeo copies with the user's own logins, mirrors and trust policy.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_REGISTRY_H
#define CLI_PACKAGES_REGISTRY_H

#include "cli/image/image.h"

/* As image_build, for docker://NAME. Prints the reference with the digest that it had. */
NODISCARD struct status registry_image_build(const char *reference, struct image_built *out,
                                             struct errmsg *msg);

struct build;
/* Sets b->lock. It runs no tool for a reference with a digest. */
NODISCARD struct status registry_lock_make(struct build *b);

#endif
