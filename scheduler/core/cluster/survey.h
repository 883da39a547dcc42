/* One survey (docs/concepts/retention.md): who was asked, what each has found, and what that means.
 * Pure.
 *
 *     survey_expect (each daemon) -> survey_take (its report) -> survey_end -> survey_rows
 *
 * Who has not reported at the end is `unknown`. Rows that are not `ok` are all counted; of either
 * sort the first SURVEY_ROWS_MAX are kept.
 *
 * Thread: the core's. Out of memory ends the process. */
#ifndef SCHEDULER_CORE_CLUSTER_SURVEY_H
#define SCHEDULER_CORE_CLUSTER_SURVEY_H

#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/cluster/retention_watch.h"

enum {
    SURVEY_ROWS_MAX = 1000,
    SURVEY_FINDINGS_MAX = 16, /* of one report; further ones are not looked at */
};

/* Peers are scheduler/NAME and agent/NAME. */
struct survey_peer;
struct survey_row;

/* All zeros is an empty one. */
struct survey {
    uint64_t time_ms;
    struct survey_peer *awaited;
    struct survey_row *good, *bad;
    uint64_t rows_good;
    uint64_t found, unknown;           /* rows that are too_old or marker; that are unknown */
    uint64_t markers;                  /* that the state had on their way */
    char first[RETENTION_FOUND_BYTES]; /* of those found, for people */
};

void survey_close(struct survey *s);

/* why: it cannot be asked, for that reason; NULL: its report is awaited. */
void survey_expect(struct survey *s, const char *peer, const char *why);
/* Ignores a report that is not awaited. Returns whether others are. */
bool survey_take(struct survey *s, const char *peer, const struct retention_report *r);
void survey_end(struct survey *s);
/* A row for each finding, those that are not ok first. */
void survey_rows(const struct survey *s, struct table *t);

#endif
