/* Watches the cluster during a run: puts changes on the timeline, and aborts the trial when the
 * damage goes beyond its targets.
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_OBSERVER_H
#define CLI_EXERCISE_OBSERVER_H

#include "cli/exercise/trial.h"
#include "cli/exercise/user_functions.h"
#include "cli/exercise/view.h"

/* Set the first three fields; the others begin as zeros. */
struct observer {
    struct exercise_trial *trial;
    struct leader_link *link;
    const struct view *plan; /* the view in which the targets were chosen */
    struct view view;        /* the latest */
    uint64_t term, leaders;
    size_t nodes_away;
    /* Since when each condition has held; 0: it does not hold. */
    uint64_t unreachable_us, scheduler_away_us, nodes_lost_us;
    uint64_t counters_us; /* when user errors and alerts are read next */
    struct user_functions functions;
    bool alerts_known;
    struct buffer alerts; /* the IDs of the serious alerts that were open before the run */
};

/* Reads the next view, and decides the trial if an abort condition holds. */
void observer_poll(struct observer *o);
/* The part that asks nobody: judges o->view. */
void observer_judge(struct observer *o, uint64_t now_us);
/* Whether everything that was in service in the plan's view is in service again. */
bool observer_is_healthy(const struct observer *o);
/* Why the step's fault must not be ordered in the latest view, or NULL. The cluster may have
 * changed since the plan: during the confirmation prompt, the load's start, or an earlier step. */
const char *observer_obstacle(const struct observer *o, size_t step);
void observer_close(struct observer *o);

#endif
