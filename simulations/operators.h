/* The operator: a list of steps, done one after the other, each repeated until the cluster has
 * acknowledged it. Deploys go in where the front end puts them, other changes as messages over a
 * connection.
 *
 * Thread: one. */
#ifndef SIMULATIONS_OPERATORS_H
#define SIMULATIONS_OPERATORS_H

#include "simulations/functions.h"
#include "simulations/schedulers.h"

struct operators;

struct operators *operators_new(struct world *w);
void operators_free(struct operators *o);
void operators_start(struct operators *o);

/* Each adds a step, to be begun not before that time. */
void operators_deploy(struct operators *o, uint64_t at_us, const struct function *f,
                      uint32_t version);
/* Deploys at once. `how` has the fields of the command other than its spec and revision. */
void operators_deploy_as(struct operators *o, const struct function *f, uint32_t version,
                         const struct command_deploy *how);
/* Any action, with arguments "KEY=VALUE KEY=VALUE". A node to remove may be gone already. */
void operators_admin(struct operators *o, uint64_t at_us, const char *action, const char *name,
                     const char *format, ...) __attribute__((format(printf, 5, 6)));
/* Version 0 rolls back the last deploy of the function's whole manifest, if there is one. */
void operators_rollback(struct operators *o, uint64_t at_us, const struct function *f,
                        uint32_t version);
/* action: release.promote, release.abort. The release may have ended before. */
void operators_release(struct operators *o, uint64_t at_us, const struct function *f,
                       const char *action);
void operators_restart(struct operators *o, uint64_t at_us, const struct function *f);
void operators_scale(struct operators *o, uint64_t at_us, const struct function *f, uint32_t min);
void operators_namespace(struct operators *o, uint64_t at_us, const char *name);
/* action: node.cordon, node.uncordon, node.drain. */
void operators_node(struct operators *o, uint64_t at_us, const char *action, const char *node);
/* Waits until the leader says that the node is drained, and has that checked. */
void operators_drain_ends(struct operators *o, uint64_t at_us, const char *node);
void operators_setting(struct operators *o, uint64_t at_us, const char *key, const char *value);
/* A spare scheduler joins; a scheduler leaves, and its disk is wiped. */
void operators_join(struct operators *o, uint64_t at_us, uint32_t scheduler);
void operators_leave(struct operators *o, uint64_t at_us, uint32_t scheduler);
/* A scheduler runs a program that reads versions up to this one, and is back. */
void operators_replace(struct operators *o, uint64_t at_us, uint32_t scheduler, uint32_t reads);
/* The cluster's version rises, because the operator asks for it, or by itself. */
void operators_finalize(struct operators *o, uint64_t at_us, bool by_itself);
/* Asks the leader for its instances and has them checked; done is called then. */
void operators_inspect(struct operators *o, uint64_t at_us, event_fn done);
void operators_call(struct operators *o, uint64_t at_us, event_fn done);

/* Merges the steps of several plans by their times. No step may be in progress. */
void operators_merge(struct operators *o);

bool operators_busy(const struct operators *o);
bool operators_drained(const struct operators *o, const char *node);

#endif
