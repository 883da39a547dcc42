/* The table of exercise records: lookups, limits, the failures that outlast a run, and snapshots.
 * exercises.c applies the commands of a run to the table. Other modules use exercises.h.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_EXERCISE_RECORDS_H
#define SCHEDULER_STATE_EXERCISE_RECORDS_H

#include "scheduler/state/exercises.h"

static inline const char *text_of(const char *text)
{
    return text == nullptr ? "" : text;
}

/* NULL: there is no such record. */
struct catalog_exercise *exercise_record_find(const struct catalog *c, const char *name,
                                              const char *function);
struct catalog_exercise *exercise_record_find_run(const struct catalog *c, struct id128 run);
/* Checks the names, the targets and the period. INVALID, LIMIT. */
struct status exercise_record_check(const struct state_exercise *r, struct errmsg *msg);
/* Adds a record in place of `old`, which may be NULL. It keeps what outlasts a run. LIMIT. */
struct status exercise_record_replace(struct catalog *c, struct state_exercise fresh,
                                      struct catalog_exercise *old, struct errmsg *msg);
void exercise_record_free(struct catalog *c, struct catalog_exercise *e);
/* The failures that stand are those of the record that m has not passed, and those of m. */
void exercise_failing_update(struct catalog_exercise *e, const struct command_exercise *m);
/* Removes the failures that are about the function. */
void exercise_failing_forget(struct catalog_exercise *e, const char *function);
/* Keeps whole characters, on one line. */
void exercise_line_copy(char *out, size_t size, const char *text);
bool exercise_same_namespace(const char *function, const char *other);

#endif
