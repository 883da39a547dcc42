/* DATA/stats: this scheduler's copy of the statistics (scheduler/core/stats/activity.h), so that
 * they outlast a restart of all schedulers. It is read at the start, and written every two minutes
 * and at the stop:
 *
 *     a slice of the subjects per tick -> on a thread: encrypted, and renamed over the file
 *
 * The file is a byte for its form, and the core's parts: plain without a cluster key, otherwise as
 * one sealed text. It holds no error text of a function, so no retention limit applies to it. A
 * file that cannot be read or written costs only statistics, and is logged.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_STATS_FILE_H
#define SCHEDULER_SERVER_ARCHIVE_STATS_FILE_H

#include "common/status.h"

struct server;

/* Call it after seals_open, and before the replica opens. NOMEM. */
struct status stats_file_open(struct server *s, struct errmsg *msg);
void stats_file_tick(struct server *s);
/* Writes the file a last time. */
void stats_file_stop(struct server *s, void (*stopped)(struct server *s));
void stats_file_close(struct server *s);

#endif
