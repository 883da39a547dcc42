/* The audit log outside of the state. Every scheduler makes its folder (audit_shelf.h) agree with
 * its state, one task at a time:
 *
 *     a closed segment of the state -> a file -> audit_have to the leader
 *     a majority has it -> the leader commits `stored`, and the state forgets it
 *     a gap below the state's records -> audit_fetch to another member -> a file
 *     a file below the state's `first` -> removed
 *
 * The leader also answers audit_get, signs the head, closes the open segment then, and gives up
 * records after audit.keep.
 *
 * Failures: a folder that cannot be listed or written is told to the core, and tried again each
 * second. A damaged file is put aside and fetched anew. A reading waits for a gap that is being
 * filled, and passes over one that nobody fills.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_AUDIT_FILES_H
#define SCHEDULER_SERVER_ARCHIVE_AUDIT_FILES_H

#include "scheduler/server/base/server_internal.h"

struct audit_files_stats {
    uint64_t records, unstored_bytes, missing, files, unwritable, reads_refused;
    uint64_t fetched, damaged, signed_at_s, head_failures, day_bytes, free_bytes;
};

/* NOMEM. */
struct status audit_files_open(struct server *s, struct errmsg *msg);
/* Commits what a leader has counted, as far as it can. Calls `flushed` then, perhaps at once. */
void audit_files_flush(struct server *s, void (*flushed)(struct server *s));
/* Gives up a flush that is under way, and calls its `flushed`. */
void audit_files_flush_end(struct server *s);
/* Calls `stopped` once no task is under way, perhaps at once. */
void audit_files_stop(struct server *s, void (*stopped)(struct server *s));
void audit_files_close(struct server *s);
void audit_files_tick(struct server *s);
/* Takes audit_get, audit_fetch, audit_data and audit_have. */
void audit_files_receive(struct server *s, struct session *from, const struct message *m);
/* Logs that `to` gets a backup while no leader is known, and keeps the record for the next one. */
void audit_files_owe(struct server *s, const struct session *to);
/* Whether records are missing here that another member may still give. */
bool audit_files_fetching(struct server *s);
struct audit_files_stats audit_files_stats(const struct server *s);

#endif
