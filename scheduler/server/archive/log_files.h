/* DATA/logs: this scheduler's copy of the stored logs (scheduler/core/stats/log_store.h), a file
 * for each. They are read at the start, and follow the store:
 *
 *     a tick collects changed and removed logs -> on a thread: encrypted and written, or deleted
 *
 * A file is a byte for its form and a message: plain without a cluster key, otherwise sealed. A new
 * data key has all files rewritten. A file that cannot be read is deleted.
 *
 * The module also deletes the lines that retention.payloads no longer allows, and the logs of
 * deleted namespaces. Every scheduler does that for itself, by cluster time.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_LOG_FILES_H
#define SCHEDULER_SERVER_ARCHIVE_LOG_FILES_H

#include "common/leftovers.h"
#include "common/status.h"

#define LOG_FILES_FOLDER "logs"

struct server;
struct stored_log;

/* Makes server.log_store. Call it after seals_open. NOMEM. */
struct status log_files_open(struct server *s, struct errmsg *msg);
/* Stores the lines of the log that retention allows. False: the log is malformed. */
bool log_files_put(struct server *s, const struct stored_log *log);
void log_files_tick(struct server *s);
/* For a retention scan: counts the logs, and notes a file that could not be deleted. */
void log_files_survey(const struct server *s, uint64_t cluster_ms, struct finding *f);
/* Writes what is left. */
void log_files_stop(struct server *s, void (*stopped)(struct server *s));
void log_files_close(struct server *s);

#endif
