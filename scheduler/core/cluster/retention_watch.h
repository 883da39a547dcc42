/* The leader's part in retention (common/retention.h), as far as it is about the state:
 *
 *     a new leader, another limit, a restore -> a pass over all invocations, in slices -> those
 *     that would outlive the limit -> command_expire cuts their times
 *
 * It also gives up a backup restore that nobody goes on with, whose pieces hold inputs; makes the
 * command of a marker; and keeps the outcome of the last survey for the alert. The functions that
 * begin with core_ are for the edge. */
#ifndef SCHEDULER_CORE_CLUSTER_RETENTION_WATCH_H
#define SCHEDULER_CORE_CLUSTER_RETENTION_WATCH_H

#include "common/retention.h"
#include "scheduler/core/core.h"

enum { RETENTION_FOUND_BYTES = 320 };

/* All zeros: a pass is due. */
struct retention_watch {
    uint64_t kept_ms;     /* that the pass is for; 0: none has begun */
    bool passing;         /* it is under way */
    bool cutting;         /* a command is */
    struct id128 next;    /* where it goes on; zero: at the beginning */
    uint64_t due_us;      /* of the next slice */
    struct id128 restore; /* A client that is still uploading begins again with a new ID. */
    uint64_t restore_bytes, restore_us;   /* how far a restore has come, and since when */
    uint64_t found;                       /* places where the last survey found too much */
    char first[RETENTION_FOUND_BYTES];    /* one of them */
    uint64_t quotes_due_us;               /* of the next slice of quotes.c */
    char quotes_next[NAME_BYTES_MAX + 1]; /* the function with which that slice begins */
};

void retention_watch_tick(struct core *c, struct core_time now);
/* The state has other invocations than the last pass saw. */
void retention_watch_again(struct core *c);
/* Raises the alert kept_too_long. */
void retention_watch_alert(struct core *c, struct core_time now);

/* Writes the text of the marker that is due. False: none is. A cluster has markers from its first
 * spawn on, while it has functions. */
bool core_marker_due(const struct core *c, struct core_time now, char text[MARKER_TEXT_BYTES]);
/* Spawns a marker, as core_submit. file: the digest of the text, which the caller has stored as a
 * payload; zero: it has not. */
void core_marker_spawn(struct core *c, struct core_time now, const char *text,
                       const struct digest *file, core_done done, void *data);
/* Takes the outcome of a survey: in how many places it found what must be gone, and one of them. */
void core_retention_found(struct core *c, uint64_t count, const char *first);

#endif
