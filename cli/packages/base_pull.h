/* Gets the image of a function, or the base image of a build, from a registry. Each base without a
 * digest has its own lock file, such as image.python-3.12.lock.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_BASE_PULL_H
#define CLI_PACKAGES_BASE_PULL_H

#include "cli/deploy/deployment.h"

/* Takes the image from this machine's cache or the namespace if it can. The reference may lack
 * docker://. With --plan nothing is pulled, and the digest may stay zero. */
struct status base_pull_run(struct deployment *d, const char *reference,
                            struct deployment_layer *out, struct errmsg *msg);

struct build;
/* As layer_stack_build, but it reads the image's manifest first. It downloads nothing if the cache
 * or the namespace has the image that a tag names, or if the image is too large (LIMIT). A builder
 * whose disk is too small exits through builder_rerun. */
struct status base_pull_build(struct deployment *d, struct build *b,
                              struct deployment_layer *layer);

#endif
