/* Renews a run's lease every second, so that the cluster can tell a live run from an abandoned run.
 *
 * Thread: a thread and a connection of its own, between lease_start and lease_stop. */
#ifndef CLI_EXERCISE_LEASE_H
#define CLI_EXERCISE_LEASE_H

#include "cli/common/leader_link.h"

#include <pthread.h>
#include <stdatomic.h>

struct lease {
    struct leader_link link;
    const char *run;
    pthread_t thread;
    atomic_bool stopping;
    atomic_bool over; /* the cluster has closed the run; `why` is valid from then on */
    atomic_bool *interrupted;
    struct errmsg why;
};

/* Sets *interrupted when the run is over. All arguments are borrowed until lease_stop. */
struct status lease_start(struct lease *l, const struct context *context, const char *run,
                          atomic_bool *interrupted, struct errmsg *msg);
/* Safe on zeros and twice. */
void lease_stop(struct lease *l);

#endif
