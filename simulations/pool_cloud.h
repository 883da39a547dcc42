/* The runners of a node pool, the provider that they call, and its hosts. An order takes effect at
 * one time and is answered at another, and either may never come. A host that boots while its
 * token is good becomes an ordinary agent.
 *
 * Thread: one. */
#ifndef SIMULATIONS_POOL_CLOUD_H
#define SIMULATIONS_POOL_CLOUD_H

#include "simulations/agents.h"

#define POOL_NAME "cpu"
#define POOL_MARK                                                                                  \
    "0000" /* It ends the names of own machines, since the cores have no cluster ID. */
#define IMAGE_MISTYPED "typo" /* The provider refuses this value of the option `image`. */

enum {
    POOL_RUNNERS = CONSOLE_USERS - 1,
    HOST_CPUS = 4, /* and as many GiB of memory */
    HOST_DISK_GIB = 10,
    IMAGE_BYTES = 16,
};

/* A machine at the provider. A late list shows it after its end. */
struct cloud_host {
    char name[NAME_BYTES_MAX + 1];
    char image[IMAGE_BYTES];
    uint64_t created_us;
    uint64_t ended_us;       /* 0: it runs */
    bool unasked;            /* no order made it in time, so it counts against no max */
    struct sim_agent *agent; /* NULL: it has not joined, or its agent is gone for good */
    uint64_t cut_until_us;
    bool was_cut; /* The leader may have given its work up. */
    /* pool_checks.h */
    bool leaving;
    uint32_t useless_s, empty_s;
    struct cloud_host *prev, *next;
};

/* Chances are of a thousand orders. */
struct cloud_faults {
    uint32_t lose_answer, fail, stall, twice, never_join;
    uint32_t quota;      /* machines; 0: none */
    uint32_t list_lag_s; /* a list shows the past */
    const char *error;   /* the answer to every `add`; NULL: none */
    bool list_empty;
};

struct cloud_runner {
    struct cloud *cloud;
    uint64_t life; /* its id; 0: it is down */
    uint32_t running;
};

struct cloud {
    struct world *world;
    struct cloud_host *hosts, *hosts_ended; /* the oldest first */
    struct cloud_faults faults;
    uint32_t boot_s;
    enum gpu_state gpu_state; /* of new machines */
    struct cloud_runner runners[POOL_RUNNERS];
    uint64_t lives;
    struct provider_call *calls;
    uint32_t calls_failing;   /* lists and removals that will fail or stall */
    uint64_t adds;            /* that the provider has received */
    uint64_t index;           /* of the last command that any scheduler has applied */
    uint64_t moves, moved_us; /* of machines, committed; and when the last was */
};

/* NULL without the feature `pools`. The first runner is up. */
struct cloud *cloud_new(struct world *w);
void cloud_free(struct cloud *c);
/* The scheduler has applied the command. Does nothing without a cloud. */
void cloud_applied(const struct scheduler *s, const struct command *cmd, struct status applied);

void runner_start(struct cloud *c, size_t runner);
/* Its providers go on, but nobody reports their answers. */
void runner_kill(struct cloud *c, size_t runner);

/* Adds an agent of the size of a host, which has yet to start. */
struct sim_agent *host_agent_add(struct world *w, const char *name);
struct cloud_host *host_create(struct cloud *c, const char *name, bool joins);
/* The first running host of the name; NULL: none. */
struct cloud_host *host_find(const struct cloud *c, const char *name);
uint32_t hosts_count(const struct cloud *c);
/* Whether its agent obeys a leader. */
bool host_is_connected(const struct cloud_host *h);
/* Its agent reaches no scheduler for so long. */
void host_cut(struct cloud_host *h, uint64_t for_us);
void host_agent_kill(struct cloud_host *h);
void host_end(struct cloud *c, struct cloud_host *h);

#endif
