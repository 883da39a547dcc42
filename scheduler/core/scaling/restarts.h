/* `skep function restart`: new instances take over from all that a function has. */
#ifndef SCHEDULER_CORE_SCALING_RESTARTS_H
#define SCHEDULER_CORE_SCALING_RESTARTS_H

#include "scheduler/core/base/parts.h"

/* The times are those of catalog_function. All zeros: the function was never restarted. */
struct restart {
    uint64_t began_ms;
    uint64_t finished_ms; /* may be ahead of the replicated time */
    uint64_t since_us;    /* when this leader learned of began_ms */
};

/* Takes the restart from the catalog, before the function's instances are counted anew. known: NULL
 * once the function is deleted. */
void restart_follow(struct core_time now, struct function_state *f,
                    const struct catalog_function *known);
/* Called after a command_function_restart was applied. */
void restart_applied(struct core *c, struct core_time now, const struct command *cmd);
/* Finishes the restart once no old instance serves. Call it after rollout_update. */
void restart_tick(struct core *c, struct core_time now, struct function_state *f);
bool restart_is_on(const struct function_state *f);

/* Whether the instance is from before the last restart. */
bool restart_replaces(const struct instance *i);
/* The same, and it is not so idle that it may stop without a replacement. */
bool restart_awaits_replacement(struct core_time now, const struct instance *i);
/* Whether the instance is from before a finished restart, and so gets no more work. */
bool restart_excludes(const struct instance *i);

/* "finished" once no old instance can get a new invocation, under any leader; "failed" while the
 * replacements do not start; "waiting" while they lack capacity; otherwise "running". */
const char *restart_state(const struct core *c, struct core_time now,
                          const struct function_state *f);
/* Whether the instances of a canary revision, which trials.h does not watch, fail to start
 * again. */
bool restart_fails_for_canary(const struct function_state *f);
/* Describes what is left of the restart. False: nothing is. */
bool restart_explain(const struct function_state *f, char out[REASON_BYTES_MAX]);

#define RESTART_STOP_REASON "its function was restarted"

#endif
