/* Retention at the scheduler's edge (docs/concepts/retention.md): the pace of the sweep, markers,
 * surveys.
 *
 * A marker, by the leader, once a day: its text is stored as a payload, on a thread -> spawned ->
 * the agents are given it.
 *
 * A survey, once a day and when somebody asks: retention_check to all schedulers and agents, and
 * the same look here (survey_own.h) -> their retention_reports, or SURVEY_MS -> those who asked are
 * answered; the alert, the metrics, the audit log. One that found something, or that not all
 * answered, is repeated after a step. Who asks while one is under way gets the next one: it must
 * see what he has just done. Failures: leadership is lost -> NOT_LEADER.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_SURVEYS_H
#define SCHEDULER_SERVER_ARCHIVE_SURVEYS_H

#include "scheduler/server/base/server_internal.h"

enum {
    SURVEY_MS = 25 * 1000, /* two of them fit into a client's patience */
    SURVEY_ASKERS_MAX = 16,
};

/* Of the last survey under this leadership. */
struct survey_stats {
    uint64_t time_s, found, unknown;
};

struct status surveys_open(struct server *s, struct errmsg *msg);
/* Ends what runs on a thread, then calls `stopped`, perhaps from inside. */
void surveys_stop(struct server *s, void (*stopped)(struct server *s));
void surveys_close(struct server *s); /* after stopped */
void surveys_tick(struct server *s);
/* Handles retention_check and retention_report. */
void surveys_receive(struct server *s, struct session *from, const struct message *m);
struct survey_stats surveys_stats(const struct server *s);

#endif
