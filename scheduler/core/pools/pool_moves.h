/* One look of the leader at a pool, and the commands that it proposes. A look happens only while
 * none of the pool's commands is in flight, so it always decides on applied records. */
#ifndef SCHEDULER_CORE_POOLS_POOL_MOVES_H
#define SCHEDULER_CORE_POOLS_POOL_MOVES_H

#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"

struct pool_look {
    struct core *core;
    struct core_time now;
    uint64_t now_ms; /* the cluster's time */
    const struct catalog_pool *pool;
    struct pool_watch *watch;
    struct pool_counts counts;
    uint32_t proposed;
};

/* Whether the look may propose another command. Without that, the next two do nothing. */
bool pool_may_propose(const struct pool_look *k);
/* Proposes a move; its pool and its number of moves are filled in. */
void machine_propose(struct pool_look *k, struct command_machine_move move);
/* Proposes another command for the pool. */
void pool_propose(struct pool_look *k, struct command *cmd);
/* Proposes a move with a reason. */
void machine_send(struct pool_look *k, const struct catalog_machine *m, enum machine_state to,
                  const char *why);

/* machine_life.c: proposes what follows for each machine from its node, the provider's answers and
 * the time. */
void machine_life_look(struct pool_look *k);
/* pool_resize.c: adds, takes back, drains and replaces machines of a managed pool. */
void pool_resize(struct pool_look *k);
/* pool_spares.c: has the machines without an instance fetch the images that they may need. */
void pool_spares_look(struct pool_look *k);
/* Whether the machine is leaving, and the pool could take it back. */
bool machine_may_return(const struct pool_look *k, const struct catalog_machine *m);

#endif
