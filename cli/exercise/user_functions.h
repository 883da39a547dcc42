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
    uint64_t term;      /* of the leader whose counters were read last; 0: none were */
    uint64_t read_us;   /* when that was */
    bool leader_is_old; /* it keeps no outages */
};

/* Reads the counters, and aborts the trial if a function exceeds abort.user_errors. */
void user_functions_read(struct user_functions *u, struct trial *t, struct leader_link *link,
                         uint64_t term, uint32_t timeout_ms);
/* Takes one row of the query `outages`. */
void user_functions_take(struct user_functions *u, struct trial *t, const struct record *row);
/* Whether a function is down, and may still recover within its limit. */
bool user_functions_may_recover(const struct user_functions *u, const struct trial *t);
/* Adds a subject for each function that had traffic, and frees the table. */
void user_functions_finish(struct user_functions *u, struct trial *t);

#endif
