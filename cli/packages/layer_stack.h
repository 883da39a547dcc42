/* Finds or builds the layers of one build: a layer for each part, and a base layer for the rest.
 *
 * The base layer has the key of the whole build, and lists the digests of the parts: in a file, so
 * that its own digest depends on them, and in the variables of its image, where other machines can
 * read them. Each part also has a key, by which other builds find it.
 *
 * Thread: one, blocking; packs on several threads. */
#ifndef CLI_PACKAGES_LAYER_STACK_H
#define CLI_PACKAGES_LAYER_STACK_H

#include "cli/deploy/deployment.h"
#include "cli/packages/lock_names.h"

/* Looks in this machine's cache, and then in the namespace. b->lock is set. The layer's digest
 * stays zero unless all of its parts are found too. */
struct status layer_stack_find(const struct deployment *d, struct build *b,
                               struct deployment_layer *layer);
/* Gives base->parts a layer for each of b->parts, and marks those that are not found as missing. */
void layer_stack_parts_find(const struct deployment *d, struct build *b,
                            struct deployment_layer *base);
/* Installs the packages, and packs the base layer and the parts that are not found. The parts of
 * models and files are uploaded at once: weight_upload.h. */
struct status layer_stack_build(struct deployment *d, struct build *b, enum package_set set,
                                struct deployment_layer *layer);

#endif
