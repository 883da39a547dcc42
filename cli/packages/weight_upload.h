/* Makes and uploads the layers of models and large files, one at a time. So the disk holds one such
 * layer, and a deploy that is repeated finds the finished layers in the namespace.
 *
 *     check the sizes -> for each part: download or borrow its files -> layer cache -> namespace ->
 *     remove it from the cache
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_WEIGHT_UPLOAD_H
#define CLI_PACKAGES_WEIGHT_UPLOAD_H

#include "cli/deploy/deployment.h"
#include "cli/packages/lock_names.h"

/* In both functions, base->parts has a layer for each of b->parts, with what was found of it. */

/* Refuses parts that the cluster would not store. Downloads nothing. DENIED, LIMIT, UNSUPPORTED. */
struct status weight_upload_check(const struct deployment *d, struct build *b,
                                  const struct deployment_layer *base);
/* Puts the parts that are `missing`, or only in the cache, into the namespace. Afterwards, no part
 * is `missing`. b->work exists. */
struct status weight_upload_run(struct deployment *d, struct build *b, enum package_set set,
                                struct deployment_layer *base);

#endif
