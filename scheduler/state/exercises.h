/* The record of each exercise, as replicated: its open run, or how its last run ended. The CLI
 * conducts a run; the record bounds what the run may do, and for how long.
 *
 *     BEGIN -> running -(STEP, RENEW: the lease grows)-> END: the conductor's verdict
 *                                                     -> STOP, or exercises.allowed: no: stopped
 *                                                     -> LAPSE after the lease: abandoned
 *     REFUSE -> refused            SCHEDULE without a record -> never run
 *
 * A failure outlasts its run: it stands until a later run passes what has failed.
 *
 * A record is found by its name and function. A run with a function and no targets is its
 * namespace's; any other run is the cluster's. One run is open at a time, except that runs of
 * different namespaces may overlap.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_EXERCISES_H
#define SCHEDULER_STATE_EXERCISES_H

#include "proto/drill.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/settings.h"

/* In command_exercise.change, with the fields that each reads. */
enum exercise_change {
    EXERCISE_BEGIN = 1,  /* run, name, function, targets, every_ms */
    EXERCISE_RENEW = 2,  /* run, hold_ms: the lease */
    EXERCISE_STEP = 3,   /* run, step, fault, targets, hold_ms, most_ms, share_milli, delay_ms */
    EXERCISE_END = 4,    /* run, verdict, report, why, platform_only, unattended, failed, passed */
    EXERCISE_STOP = 5,   /* run, why */
    EXERCISE_LAPSE = 6,  /* run: ends its drains and its lease, as far as their time is over */
    EXERCISE_FORGET = 7, /* name, function */
    /* Since version 20: */
    EXERCISE_RELEASE = 8,   /* run, step: ends the step's fault, and the run goes on */
    EXERCISE_REFUSE = 9,    /* run, name, function, why, unattended */
    EXERCISE_SCHEDULE = 10, /* name, function, unattended: whether a timer runs the exercise */
};

/* In state_exercise.verdict. A conductor gives those from PASSED to ABORTED. */
enum exercise_verdict {
    EXERCISE_RUNNING = 0,
    EXERCISE_PASSED = 1,
    EXERCISE_FAILED = 2,
    EXERCISE_NOT_MEASURED = 3,
    EXERCISE_ABORTED = 4,
    EXERCISE_STOPPED = 5,
    EXERCISE_ABANDONED = 6,
    EXERCISE_REFUSED = 7,
    EXERCISE_NEVER_RUN = 8,
    EXERCISE_VERDICTS
};

enum {
    /* When one of these is reached, a new record displaces the closed record that ran longest ago,
     * and first those without a period. */
    EXERCISES_OF_CLUSTER_MAX = 64,
    EXERCISES_OF_NAMESPACE_MAX = 64,
    EXERCISES_OF_FUNCTIONS_MAX = 1024,
    EXERCISE_OF_FUNCTION_MS_MAX = 15 * 60 * 1000, /* since it keeps the cluster's runs waiting */
    EXERCISE_WHY_BYTES = 201,
    EXERCISE_FAILING_MAX = 64, /* further failures of one record are dropped */
    EXERCISE_SHARE_MILLI_MAX = 1000,
};
constexpr uint64_t EXERCISE_EVERY_MS_MAX = UINT64_C(3650) * 24 * 3600 * 1000;
/* The longest time between two runs of skep-exercise@.timer. */
constexpr uint64_t EXERCISE_TIMER_MS = UINT64_C(35) * 24 * 3600 * 1000;

/* Times are the cluster's. Fields of the record that need a word:
 *     until_ms         the end of the lease
 *     counted_ms       when a run last passed or failed; before that, when the first run began
 *     step, fault      of the last step
 *     faults_until_ms  when the last fault of the run ends by itself
 *     released_ms      when the last step's fault was ended early; 0: it was not
 *     failing          the subjects whose failure stands, as proto/drill.h names them
 *     failed_ms        when the latest of them failed
 *     missed           an unattended or abandoned run had no result, nor has any run since
 *     scheduled        a timer runs the exercise
 *     calls_*, share_milli, delay_ms   of the last step with calls.fail (delay_ms 0) or
 *     calls.slow */
struct catalog_exercise {
    struct state_exercise record; /* its texts lie in the arenas and in the next two fields */
    char fault[DRILL_FAULT_BYTES];
    char why[EXERCISE_WHY_BYTES];
    struct arena arena, failing_arena;
    struct catalog_exercise *prev, *next; /* by the beginning of the last run */
};

/* The records that these return are valid until the next command. NULL: there is none. */
const struct state_exercise *exercise_named(const struct catalog *c, const char *name,
                                            const char *function);
const struct state_exercise *exercise_of_run(const struct catalog *c, struct id128 run);

bool exercises_allowed(const struct catalog *c);
bool exercise_is_of_cluster(const struct state_exercise *e);
bool exercise_has_target(const struct state_exercise *e, const char *target);
/* How often the exercise is due, by its file or its timer. 0: never. */
uint64_t exercise_period_ms(const struct state_exercise *e);
/* When the next run is overdue: a tenth of the period after it is due. 0: never. */
uint64_t exercise_overdue_ms(const struct state_exercise *e);
/* "passed", "not measured"; "unknown" for numbers outside. */
const char *exercise_verdict_name(uint32_t verdict);
/* The last run's verdict, or FAILED while an earlier failure stands and no run is open. */
uint32_t exercise_standing(const struct state_exercise *e);
/* The name of that verdict, or EXERCISE_PLATFORM_ONLY. */
const char *exercise_standing_name(const struct state_exercise *e);
bool exercise_is_failing(const struct state_exercise *e, const char *subject);
bool fault_is_of_calls(const char *fault);
/* The node of a target "agent/NAME"; NULL: the target is no node of this cluster. */
struct catalog_node *exercise_target_node(const struct catalog *c, const char *target);
/* Whether the target is a scheduler or a node of this cluster. INVALID, NOT_FOUND. */
struct status exercise_target_check(const struct catalog *c, const char *target,
                                    struct errmsg *msg);
/* Checks the fault of a STEP and its arguments, whatever its run. INVALID. */
struct status exercise_fault_check(const struct command_exercise *step, struct errmsg *msg);

/* For catalog.c and the files catalog_*.c. */
struct status exercises_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* Stops all runs unless the setting allows them. by: who has changed it. */
void exercises_follow_setting(struct catalog *c, const char *by);
/* Removes the failures of a function that is deleted, and its records that have no timer. */
void exercises_forget_function(struct catalog *c, const char *function);
void exercises_close(struct catalog *c);
struct status exercises_export(const struct catalog *c, struct arena *a, struct state *out);
struct status exercises_import(struct catalog *c, const struct state *s, struct errmsg *msg);
/* Adds a valid record, unless the cluster has that exercise or run, or is at a limit. */
void exercises_put_if_free(struct catalog *c, const struct state_exercise *r);

#endif
