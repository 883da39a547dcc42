/* Images in a registry, which skopeo copies with the user's own logins, mirrors and trust policy.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_REGISTRY_H
#define CLI_PACKAGES_REGISTRY_H

#include "cli/deploy/image_upload.h"
#include "cli/image/image.h"

/* As image_build, for docker://NAME. Prints the reference with the digest that it had. LIMIT before
 * the download if the namespace cannot store the image. `to` has no image yet. */
struct status registry_image_build(const char *reference, const struct image_upload *to,
                                   struct image_built *out, struct errmsg *msg);

struct build;
/* Sets b->lock. It runs no tool for a reference with a digest. */
struct status registry_lock_make(struct build *b);
/* Reads only the manifest. Sets the image's sizes in b, and b->lock if that is NULL. An install
 * after a survey checks the disk first, and uses the cache of blob_cache.h. */
struct status registry_survey(struct build *b);
/* LIMIT if the directory's disk has fewer free bytes. */
struct status registry_disk_check(struct build *b, const char *folder, uint64_t bytes);

#endif
