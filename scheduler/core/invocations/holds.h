/* The leader's rules for holds (proto/holds.h) and for the calls that name them.
 *
 *     spawned -> an instance starts -> the attempt is sent -> the agent confirms it: the owner
 *     learns the instance -> calls -> canceled, idle, timed out or lost: the instance stops
 *
 * Holds wait and run in a function state of their own (model/functions.h), so they get capacity as
 * all durable work does. The attempt takes the instance's only slot, and calls run as its
 * connections. */
#ifndef SCHEDULER_CORE_INVOCATIONS_HOLDS_H
#define SCHEDULER_CORE_INVOCATIONS_HOLDS_H

#include "scheduler/core/base/parts.h"

struct peer;

/* Checks what a spawn of a hold asks for, and fills in the defaults of a hold. DENIED, INVALID. */
struct status holds_spawn_fill(const struct peer *p, const struct spawn *m,
                               struct command_spawn *out, struct errmsg *msg);
/* For a spawn whose function exists. DENIED if its tenant must run code under gVisor, and the
 * commands would run in a cell. LIMIT if it would exceed sandbox.max, which the replicas check
 * again. */
struct status holds_spawn_check(const struct core *c, const struct command_spawn *s,
                                struct errmsg *msg);
/* Finds the instance for a call that names a hold. NOT_FOUND: the hold has ended, has another
 * instance, or is not the caller's. UNAVAILABLE: the leader does not know yet. INVALID. */
struct status holds_call_find(const struct core *c, const struct peer *p, const struct call *m,
                              struct instance **out, struct errmsg *msg);
/* Takes what the agent reports about the instance's hold. */
void holds_reported(struct core *c, struct instance *i, const struct instance_report *r);
/* The agent has stopped the instance. If the result of its hold is missing, the hold waits for that
 * result: an entry point's output may still wait for space on the connection. */
void holds_instance_stopped(struct core *c, struct core_time now, const struct instance *i);
/* Called once the attempts of the node's registration are adopted. Kills the held instances whose
 * hold has ended or runs elsewhere. */
void holds_node_synced(struct core *c, struct core_time now, struct node *n);
/* Ends the oldest waiting hold of f without options, because its instance could not start. */
void holds_start_failed(struct core *c, struct core_time now, struct function_state *f,
                        enum status_code code, const char *message);
/* The instance that was dedicated to the hold could not start. The hold tries up to three nodes,
 * and then ends. */
void holds_dedicated_failed(struct core *c, struct core_time now, struct id128 hold,
                            enum status_code code, const char *message);
/* Ends the waiting holds of f whose revision has stopped being the current one or the canary. */
void holds_revisions_check(struct core *c, struct core_time now, const struct function_state *f);
/* Lets the owner's other holds pass that hold, which may be zero. */
void holds_dedicated_yield(struct core *c, struct core_time now, struct id128 hold);
/* Ends the function's exec holds that have waited so long for an instance. */
void holds_waiting_expire(struct core *c, struct core_time now, const char *function,
                          uint64_t wait_ms);

/* Called on every replica once a backup's state is restored. Its holds are treated like those of an
 * earlier leader: a hold goes on if a node reports it, and ends otherwise. nodes_may_return: the
 * backup's nodes have certificates of this cluster. */
void holds_restored(struct core *c, struct core_time now, const struct state *backup,
                    bool nodes_may_return);
/* False for a hold that may have had an instance, since it must not get another, and for a hold
 * whose right has ended. */
bool holds_may_start(struct core *c, const struct job *j);
/* Ends the former with UNAVAILABLE, once the nodes have had time to report them. An owner that is
 * still waiting then creates a new hold. */
void holds_tick(struct core *c, struct core_time now);

#endif
