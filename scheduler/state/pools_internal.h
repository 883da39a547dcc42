/* What the catalog asks of pools.c, machines.c and pools_snapshot.c, and what they share. Nothing
 * outside scheduler/state includes this. */
#ifndef SCHEDULER_STATE_POOLS_INTERNAL_H
#define SCHEDULER_STATE_POOLS_INTERNAL_H

#include "scheduler/state/pools.h"

/* pools.c */
struct status pools_apply_put(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status pools_apply_change(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status pools_apply_learn(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status machine_size_check(const struct machine_size *size, struct errmsg *msg);
/* Adds a pool of a new name. */
struct catalog_pool *pool_add(struct catalog *c, const struct pool_spec *spec);
/* size NULL: forgets the learned size. */
void pool_learn(struct catalog_pool *p, const struct machine_size *size);
void pools_close(struct catalog *c);

/* machines.c */
struct status machines_apply_move(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* Adds a record of a new name. The machine is JOINED instead if its node is admitted already. */
struct catalog_machine *machine_add(struct catalog *c, struct catalog_pool *p, const char *name,
                                    enum machine_state state);
/* Adds the time of the machine's present state to the usage ledger. */
void machine_hours_add(struct catalog *c, const struct catalog_machine *m);
void machine_free(struct catalog *c, struct catalog_machine *m);
/* Refuses the node of a machine that is being removed. DENIED. */
struct status machines_admit_check(const struct catalog *c, const char *name, struct errmsg *msg);
/* Follows the admission, a change of mode, or the removal of the node of that name. */
void machines_follow_node(struct catalog *c, const char *name);

/* pools_snapshot.c. Records borrow from the catalog. */
struct state_pool pool_record(struct catalog_pool *p);
struct state_machine machine_record(const struct catalog_machine *m);
struct status pools_export(const struct catalog *c, struct arena *a, struct state *out);
struct status pools_import(struct catalog *c, const struct state *s, struct errmsg *msg);

#endif
