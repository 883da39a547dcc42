/* Changes of an instance's state, up to its stop and removal. Each change updates the lists and
 * counters of its function, revision and node, so that nothing has to count them again. */
#ifndef SCHEDULER_CORE_SCALING_INSTANCE_STATES_H
#define SCHEDULER_CORE_SCALING_INSTANCE_STATES_H

#include "scheduler/core/base/parts.h"

/* Puts the instance on the lists that its slots and state ask for, and sets its watch. */
void instance_refile(struct core *c, struct instance *i);
/* The same after a change of its state, which its function counts. */
void instance_changed(struct core *c, struct instance *i);
bool instance_usable(const struct instance *i);
/* Moves an instance of SHELF_IDLE to SHELF_KEPT. */
void instance_keep(struct core *c, struct instance *i);
/* Moves the function's kept instances back once it has more than scaling.min. */
void instances_unkeep(struct core *c, struct function_state *f);
/* Tells an agent to stop an instance, which the leader need not know. */
void instance_send_stop(struct core *c, uint64_t peer, struct id128 id, bool kill,
                        const char *reason);
/* Gives it no more work, and stops it once what runs there has ended. */
void instance_finish(struct core *c, struct core_time now, struct instance *i, const char *reason);
/* Stops an instance on which nothing runs; it is killed if it takes too long. */
void instance_retire(struct core *c, struct core_time now, struct instance *i, const char *reason);
/* For work of which the leader learns after it has decided the stop. The agent lets that work
 * finish, so the stop must not be repeated by force. It is sent again, since it may have been lost
 * with a connection. */
void instance_stop_put_off(struct core *c, struct instance *i);
/* Takes the agent's report of whether the instance works for requests that it has answered. */
void instance_background_set(struct core *c, struct core_time now, struct instance *i, bool works);
/* Ends it with all that runs there. */
void instance_kill(struct core *c, struct core_time now, struct instance *i, const char *reason);
/* Forgets all instances; nothing runs on them. */
void instances_clear(struct core *c);
/* Frees an instance that runs no attempt of this leader. */
void instance_remove(struct core *c, struct instance *i);
/* Kills the instance. Its durable attempts end as those of a lost node do, and use up no retry. */
void instance_interrupt(struct core *c, struct core_time now, struct instance *i,
                        const char *reason);
/* Whether the instance was told to stop so long ago that nobody should wait for its capacity. */
bool instance_stop_hangs(struct core_time now, const struct instance *i);

#endif
