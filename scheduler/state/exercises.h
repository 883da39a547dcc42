/* The record of each exercise, as replicated: its open run, or how its last run ended. The CLI
 * conducts a run; the record bounds what the run may do, and for how long.
 *
 *     BEGIN -> running -(STEP, RENEW: the lease grows)-> END: the conductor's verdict
 *                                                     -> STOP, or exercises.allowed: no: stopped
 *                                                     -> LAPSE after the lease: abandoned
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

#define EXERCISES_SETTING "exercises.allowed"

/* In command_exercise.change, with the fields that each reads. */
enum exercise_change {
    EXERCISE_BEGIN = 1,  /* run, name, function, targets, every_ms */
    EXERCISE_RENEW = 2,  /* run, hold_ms: the lease */
    EXERCISE_STEP = 3,   /* run, step, fault, targets, hold_ms, share_milli, delay_ms */
    EXERCISE_END = 4,    /* run, verdict, report, why */
    EXERCISE_STOP = 5,   /* run, why */
    EXERCISE_LAPSE = 6,  /* run: ends its drains and its lease, as far as their time is over */
    EXERCISE_FORGET = 7, /* name, function */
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
    EXERCISE_VERDICTS
};

#endif
