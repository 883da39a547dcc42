/* Who deployed, rolled back or restarted a function or ended its release, and when. The audit log
 * has the same facts, but only for those who may read it.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_FUNCTION_CHANGES_H
#define SCHEDULER_STATE_FUNCTION_CHANGES_H

#include "scheduler/state/catalog.h"

enum { FUNCTION_CHANGES_MAX = 20 };

/* These numbers are stored. */
enum function_change_kind {
    CHANGE_DEPLOY = 1,
    CHANGE_ROLLBACK,
    CHANGE_RESTART,
    CHANGE_PROMOTE,
    CHANGE_ABORT,
    CHANGE_KINDS,
};

/* One allocation. */
struct function_changes {
    size_t count;
    struct function_change items[]; /* the oldest first; their texts follow */
};

/* The NAME in the `by` of a command, a change or a revision, which is ROLE/NAME. Empty if it has
 * another form, as "scheduler" has. */
const char *function_changes_author(const char *by);
/* Records a command that has been applied, if it is such a change. */
void function_changes_follow(struct catalog *c, const struct command *cmd);
/* Records that the upgrade takes rules from the revision (deployed_limits.h), as a restart. */
void function_changes_add_narrowing(const struct catalog *c, struct catalog_function *f,
                                    const struct digest *revision);
/* Whether such a record has this time or a later one. */
bool function_changes_has_narrowing(const struct catalog_function *f, const struct digest *revision,
                                    uint64_t since_ms);
/* Takes the changes of a stored function. CORRUPT. */
struct status function_changes_import(struct catalog_function *f, const struct state_function *from,
                                      struct errmsg *msg);
uint64_t function_changes_digest(const struct catalog_function *f, uint64_t hash);

#endif
