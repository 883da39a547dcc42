/* One scheduler's part in a survey (surveys.h): what it holds in its state and on its disk.
 *
 *     survey_own_begin (the loop) -> survey_own_read (a thread) -> survey_own_end (the loop) */
#ifndef SCHEDULER_SERVER_ARCHIVE_SURVEY_OWN_H
#define SCHEDULER_SERVER_ARCHIVE_SURVEY_OWN_H

#include "common/leftovers.h"
#include "scheduler/server/base/server_internal.h"

enum survey_kind {
    SURVEY_INVOCATIONS,
    SURVEY_MESSAGES,
    SURVEY_LOG,
    SURVEY_SNAPSHOTS,
    SURVEY_PAYLOADS,
    SURVEY_FILES,
    SURVEY_STORED_LOGS,
    SURVEY_BACKUPS, /* the last: not every scheduler has some */
    SURVEY_KINDS
};

enum { SURVEY_OLD_PAYLOADS_MAX = 256 }; /* that are compared with the state */

struct survey_own {
    /* What the thread may use of the server. */
    const struct scheduler_config *config;
    struct config_backup backup; /* from survey_own_begin to survey_own_close */
    struct payload_store *store;
    struct keyring *ring;
    atomic_bool canceled;
    char needle[MARKER_NEEDLE_BYTES];
    uint64_t cluster_ms, unix_ms, backups_since_ms;
    struct survey_payload {
        struct digest digest;
        uint64_t written_ms;
    } old[SURVEY_OLD_PAYLOADS_MAX]; /* files that are older than the limit */
    size_t old_count;
    struct finding findings[SURVEY_KINDS];
    size_t count;
};

void survey_own_begin(struct survey_own *o, struct server *s, const struct retention_check *check);
void survey_own_read(struct survey_own *o);
/* Fills in the report, which borrows from o and from rows. */
void survey_own_end(struct survey_own *o, const struct server *s,
                    struct retention_finding rows[SURVEY_KINDS], struct retention_report *out);
/* Call it after each survey_own_begin, once no thread reads. */
void survey_own_close(struct survey_own *o);

#endif
