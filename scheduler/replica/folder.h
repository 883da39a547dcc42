/* A member's folder, beside what raft_uv keeps in it:
 *
 *     lock            held by the process that uses the folder
 *     mark            the last entry known to be committed and on this disk, written about once a
 *                     second
 *     ballast         space that is given up when the disk is full
 *     cluster-id      which bootstrap the log comes from (log_origin.h)
 *     rejoin          the member was wiped: it waits to be added, and founds no cluster
 *     bootstrap.tmp/  the first configuration, while it is made (bootstrap.c)
 *
 * raft_uv takes a log that ends too early for one that was torn by a crash, and forgets a lost
 * metadata file; the mark and folder_check tell such a folder from a good one.
 *
 * Thread: any, one at a time. */
#ifndef SCHEDULER_REPLICA_FOLDER_H
#define SCHEDULER_REPLICA_FOLDER_H

#include "common/status.h"

#include <stdint.h>

#define FOLDER_LOCK "lock"
#define FOLDER_MARK "mark"
#define FOLDER_BALLAST "ballast"
#define FOLDER_CLUSTER_ID "cluster-id"
#define FOLDER_REJOIN "rejoin"
#define FOLDER_STAGING "bootstrap.tmp"

struct folder_space {
    uint64_t free_bytes; /* without the ballast */
    uint64_t total_bytes;
};

/* Checks for files that cannot be missing after a crash. CORRUPT with a line that names the file
 * and says what to do. An empty folder is fine. IO. */
struct status folder_check(const char *folder, struct errmsg *msg);
/* Takes the lock; the descriptor holds it. CONFLICT when another process has it. IO. */
struct status folder_lock(const char *folder, int *fd, struct errmsg *msg);

/* Gives each open segment its full size, which it has from the start. raft_uv 0.15 frees memory
 * twice when it loads a segment that was cut inside an entry. Filled up by zeros, the segment is a
 * log that ends early, which the mark tells from a good one. The folder must be locked. IO. */
struct status folder_fill_segments(const char *folder, uint64_t segment_bytes, struct errmsg *msg);

/* Reads the index in the mark; 0 when there is none or a crash has torn it. */
uint64_t folder_mark_read(const char *folder);
/* Writes the mark, without a sync: when a crash loses the mark, less is checked, and nothing
 * breaks. */
struct status folder_mark_write(const char *folder, uint64_t index);
void folder_mark_remove(const char *folder);

struct status folder_space_read(const char *folder, struct folder_space *out);
/* Makes the ballast if it is missing and `keep_free` bytes are left beside it. Where the file
 * system cannot reserve space there is no ballast. */
void folder_ballast_make(const char *folder, uint64_t bytes, uint64_t keep_free);
/* Removes the ballast. False when there was none. */
bool folder_ballast_drop(const char *folder);

/* Empties the staging folder and removes it. A missing folder is fine, and files that cannot be
 * removed stay. */
void folder_staging_remove(const char *folder);

/* Returns how old the newest snapshot is, or the log's first closed segment without one; 0 for an
 * empty folder, UINT64_MAX for a time in the future. now_s: Unix. */
uint64_t folder_snapshot_age_ms(const char *folder, int64_t now_s);
/* Writes the path of the newest snapshot, for messages; the folder's own path when there is
 * none. */
void folder_newest_snapshot(const char *folder, char *out, size_t capacity);

/* The advice about a damaged folder, for the end of a message that says what is damaged. */
#define FOLDER_CURE                                                                                \
    "this copy is damaged: remove the scheduler with skep cluster remove, run skep-scheduler "     \
    "wipe on it, start it and add it again (docs/operate/disaster-recovery.md, \"A damaged "       \
    "disk\")"

#endif
