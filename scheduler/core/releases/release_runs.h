/* The leader's side of a function's canary release (scheduler/state/releases.h). release_groups.h
 * joins the functions of an application, release_split.h divides the invocations, release_starts.h
 * gets the canary its instances, release_results.h counts, and release_moves.h decides.
 *
 * The counts are soft. A new leader keeps the step, and begins its counts and its time again. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_RUNS_H
#define SCHEDULER_CORE_RELEASES_RELEASE_RUNS_H

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/usage.h"
#include "scheduler/core/releases/release_rule.h"
#include "scheduler/state/releases.h"

/* Lives while the release is open. After a rollback it stays, for its error. */
struct release_run {
    const struct state_release *record; /* in the catalog */
    uint64_t id, began_ms;              /* tell the record from the next one */
    uint32_t moves;
    uint64_t ready_us; /* when the canary last had an instance */
    uint32_t failed_starts;
    struct id128 failed_instance;
    /* The canary's last error, a quote (quotes.h), and the cluster's time of it. */
    char error[REASON_BYTES_MAX];
    uint64_t error_ms;

    /* release_results.c */
    struct release_evidence evidence;
    struct usage_spread durations[RELEASE_SIDES];
    struct release_losses {
        uint64_t first_us; /* of the last lost node's calls; 0: none */
        uint64_t repeats;  /* lost calls that are not in the evidence */
    } losses[RELEASE_SIDES];
    uint64_t old_roots; /* release_view */
    bool worse;         /* release_rule_is_worse has been true in this step */
    uint64_t open;      /* attempts on the canary that are not counted yet */
    uint64_t bit;       /* tells it from the other members */

    /* release_starts.c */
    uint64_t turn_us;    /* since when the next start is of the side that it is now */
    uint64_t lacking_us; /* since when the canary has had no prospect of capacity; 0: not so */
    uint64_t boot_ms;
    uint64_t following[2]; /* waiting jobs that must run on the old side, and on the canary's */
    bool never_fits;
    bool passed;             /* a staged revision has had a ready instance under this leader */
    bool may_surge;          /* quota_surge_set */
    bool is_grown;           /* the canary has the instances that it needs, or can get */
    bool restored;           /* from a backup, and its canary has not been ready since */
    bool old_lacks_capacity; /* and has no instance */
    bool leaving_serves;     /* rollout_serves, for the canary's instances */
    char lacking_why[REASON_BYTES_MAX];
};

/* Whether the function's canary is that of a staged deploy, which gets no invocation, and one
 * trial instance. */
static inline bool release_is_staged(const struct function_state *f)
{
    return f->canary != nullptr && f->release->record->steps_count == 0;
}

/* Follows the function's record, after f->canary has. known: NULL once it is deleted. */
void release_run_follow(struct core *c, struct core_time now, struct function_state *f,
                        const struct catalog_function *known);
void release_run_close(struct function_state *f);
/* After a backup restore, nodes join one by one, so a lack of capacity does not yet end the
 * release. The function may have no release. */
void release_run_restored(struct function_state *f);
void release_run_error_note(const struct core *c, struct core_time now, struct release_run *run,
                            const char *what, const char *words);
/* An instance of the canary did not start, by its own fault. */
void release_run_start_failed(struct core *c, struct core_time now, struct function_state *f,
                              struct id128 instance, const char *message);
/* The agent reports the end of an instance of any function. An instance of a canary that exits
 * before its first invocation counts as a failed start. */
void release_run_exited(struct core *c, struct core_time now, const struct instance *i,
                        enum status_code code, const char *message);

/* Whether a durable attempt that has failed on the revision was a canary's. A digest of zeros: the
 * revision is not known. */
bool release_run_covers(const struct core *c, const struct function_state *f,
                        const struct digest *revision);

void release_run_figures(const struct release_run *r, struct release_figures out[RELEASE_SIDES]);
void release_run_alert(struct core *c, struct core_time now, const struct function_state *f);

#endif
