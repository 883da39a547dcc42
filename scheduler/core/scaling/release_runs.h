/* The leader's side of a canary release (scheduler/state/releases.h): it counts the results of both
 * revisions, asks release_rule.h each round, and proposes the next move. release_split.h divides
 * the invocations, and release_starts.h gets the canary its instances.
 *
 * The counts are soft. A new leader keeps the step, and begins its counts and its time again. */
#ifndef SCHEDULER_CORE_SCALING_RELEASE_RUNS_H
#define SCHEDULER_CORE_SCALING_RELEASE_RUNS_H

#include "scheduler/core/model/usage.h"
#include "scheduler/core/scaling/release_rule.h"
#include "scheduler/state/releases.h"

/* Lives while the release is open. After a rollback it stays, for its error. */
struct release_run {
    const struct state_release *record; /* in the catalog */
    uint64_t id, began_ms;              /* tell the record from the next one */
    uint32_t moves;
    uint64_t step_us, ready_us; /* when the step began, and when the canary last had an instance */
    struct release_counts step, total;
    struct usage_spread durations[RELEASE_SIDES];
    uint32_t failed_starts;
    bool worse;        /* release_rule_is_worse, as of the last result */
    uint32_t proposed; /* the state that a move in flight goes to; 0: none */
    uint64_t again_us; /* after a failed proposal, the next waits until then */
    /* The canary's last error, a quote (quotes.h), and the cluster's time of it. */
    char error[REASON_BYTES_MAX];
    uint64_t error_ms;

    /* release_split.c: the canary is due once credit reaches threshold. */
    int32_t credit, threshold;

    /* release_starts.c */
    uint64_t turn_us;    /* since when the next start is of the side that it is now */
    uint64_t lacking_us; /* since when the canary has had no prospect of capacity; 0: not so */
    uint64_t boot_ms;
    bool never_fits;
    bool restored;           /* from a backup, and its canary has not been ready since */
    bool old_lacks_capacity; /* and has no instance */
    bool leaving_serves;     /* rollout_serves, for the canary's instances */
    char lacking_why[REASON_BYTES_MAX];
};

/* Follows the function's record, after f->canary has. known: NULL once it is deleted. */
void release_run_follow(struct core *c, struct core_time now, struct function_state *f,
                        const struct catalog_function *known);
void release_run_close(struct function_state *f);
/* After a backup restore, nodes join one by one, so a lack of capacity does not yet end the
 * release. The function may have no release. */
void release_run_restored(struct function_state *f);
/* Called each round for a function with a canary. */
void release_run_tick(struct core *c, struct core_time now, struct function_state *f);

/* Counts an attempt of a function with a canary, before the attempt leaves its instance. A response
 * is counted with its head, and again only if it fails afterwards. */
void release_run_result(struct core *c, struct core_time now, struct attempt *a,
                        enum status_code code, const char *message);
/* An instance of the canary did not start, by its own fault. */
void release_run_start_failed(struct core *c, struct core_time now, struct function_state *f,
                              const char *message);
/* The agent reports the end of an instance of any function. An instance of a canary that exits
 * before its first invocation counts as a failed start. */
void release_run_exited(struct core *c, struct core_time now, const struct instance *i,
                        enum status_code code, const char *message);

/* Whether a durable attempt that has failed on the instance was a canary's. i NULL: the instance is
 * not known. */
bool release_run_covers(const struct core *c, const struct function_state *f,
                        const struct instance *i);

void release_run_figures(const struct release_run *r, struct release_figures out[RELEASE_SIDES]);
/* What an open release waits for. */
void release_run_explain(struct core_time now, const struct function_state *f,
                         char out[REASON_BYTES_MAX]);
void release_run_alert(struct core *c, struct core_time now, const struct function_state *f);

#endif
