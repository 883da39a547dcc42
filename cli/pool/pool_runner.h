/* `skep pool run`: carries out the leader's orders for one pool, by running its provider.
 *
 *     each second: ask for orders -> for an add, get a join token -> start the provider
 *     when a provider has ended: decode its answer -> report
 *
 * The runner keeps no state that matters. The leader gives an order out again if no report comes,
 * and a provider may get any order twice. So runners may be restarted, and several may run.
 *
 * Thread: one, blocking. */
#ifndef CLI_POOL_POOL_RUNNER_H
#define CLI_POOL_POOL_RUNNER_H

#include "cli/common/cli.h"
#include "cli/common/cloud_init.h"

struct pool_runner_config {
    const char *pool;
    char *const *provider;    /* its program and arguments, up to a NULL */
    struct cloud_init script; /* the user data, without the token and the build */
};

/* Runs until SIGTERM or SIGINT, or until the pool has been deleted, and returns the exit code.
 * Call it before any thread is started, since it blocks these signals. */
int pool_runner_run(struct cli *cli, const struct pool_runner_config *config);

#endif
