/* Finds the durable invocations that a list shows. The table may hold millions, and the dashboard
 * repeats its queries, so a search for a few of them uses their functions' lists instead.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_QUERY_JOB_SEARCH_H
#define SCHEDULER_CORE_QUERY_JOB_SEARCH_H

#include "scheduler/core/base/parts.h"

enum { JOB_SEARCH_STEPS_MAX = 20000 }; /* in the table before the lists are tried, and in those */

struct job;

/* Only invocations that the asker may see are found. */
struct job_search {
    const char *function; /* "": any; a named function was authorized by the gate */
    const char *state;    /* as query_job_state names it; "": any */
    const char *prefix;   /* or another short form of the ID (short_id.h) */
    bool newest;          /* search toward older invocations */
    const char *space;    /* NULL or "": any namespace */
};

/* Writes at most max matches into out, in the table's order from `first` (may be NULL) on. Returns
 * their number. */
size_t job_search(const struct core *c, const struct job_search *wanted, const struct job *first,
                  const struct job **out, size_t max);

#endif
