/* Follows each function that has traffic during a run, by the leader's counters.
 *
 * Thread: the link's, blocking. */
#ifndef CLI_EXERCISE_USER_FUNCTIONS_H
#define CLI_EXERCISE_USER_FUNCTIONS_H

#include "cli/common/leader_link.h"
#include "cli/exercise/trial.h"

/* All zeros is the beginning. */
struct user_functions {
    struct user_function *by_name;
    const struct trial_step *step; /* whose nodes the reads ask about; may be NULL */
    uint64_t term;                 /* of the leader whose counters were read last; 0: none were */
    uint64_t term_us, read_us;     /* when they were read first, and last */
    bool is_new_term;              /* the counters of `term` are not read yet */
    uint64_t unseen_us;            /* the longest time without a leader's counters */
    uint64_t seen_us[EXERCISE_STEPS_MAX]; /* the last read while each fault lasted */
    bool was_refused;                     /* a read has failed for a reason that does not pass */
};

/* Reads the counters, and fails the trial if a function exceeds abort.user_errors. */
void user_functions_read(struct user_functions *u, struct exercise_trial *t,
                         struct leader_link *link, uint64_t term, uint32_t timeout_ms);
/* The parts that ask nobody: one row of the query `outages`, and the end of its rows. */
void user_functions_take(struct user_functions *u, struct exercise_trial *t,
                         const struct record *row);
void user_functions_taken(struct user_functions *u, struct exercise_trial *t);

/* Whether a function has yet to serve during the step's fault, and still may within its limit. */
bool user_functions_may_recover(const struct user_functions *u, const struct exercise_trial *t,
                                size_t step);
/* The steps that hit a check: those that hit all functions that it may have called. *spared says
 * why there is none. */
uint32_t user_functions_hit_check(const struct user_functions *u, struct exercise_trial *t,
                                  size_t check, const char **spared);
/* Adds a subject for each function that had traffic or that a step names, and frees the table. */
void user_functions_finish(struct user_functions *u, struct exercise_trial *t);

#endif
