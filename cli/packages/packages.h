/* Builds what `packages` in a manifest names, with the ecosystems' own tools.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_PACKAGES_H
#define CLI_PACKAGES_PACKAGES_H

#include "cli/deploy/deployment.h"

struct project;

/* The build steps around a function's layers. */
struct packages_hooks {
    void *data;
    /* After the image of a registry. *has_root: steps have installed packages.debian. */
    struct status (*before)(void *data, struct project *p, bool *has_root, struct errmsg *msg);
    /* After the lock files are written. The arguments of `before` are still valid. */
    struct status (*after)(void *data);
};

/* After deployment_connect, for each function in turn. Takes each layer from the cache or the
 * namespace, or builds it, adds the layers to the deployment, and writes the lock files once all
 * layers are there. With
 * --plan nothing is built or written, and a layer that is not cached has no digest. On failure it
 * has printed the reason and set *code. */
bool packages_build(struct deployment *d, const struct packages_hooks *hooks, int *code);
/* Fills d->variables from --build-env, and outside a builder also sets them in this process. */
bool packages_variables_take(struct deployment *d, int *code);

#endif
