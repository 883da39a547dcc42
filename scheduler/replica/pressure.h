/* Counts the bytes that wait for the disk, and decides when no more are taken. Everything that is
 * proposed or received is in memory until it has been written, and everything applied until a
 * snapshot replaces it, so a disk that stalls or fills up must be felt by those who propose, long
 * before memory or disk run out:
 *   - entries not yet written: over PRESSURE_UNWRITTEN_BYTES_MAX a leader refuses proposals, a
 *     follower drops the leader's entries, as a network would;
 *   - entries not yet in a snapshot: over PRESSURE_LOG_BYTES_SNAPSHOT one is taken early, over
 *     PRESSURE_LOG_BYTES_MAX proposals are refused while one is under way (the next one begins when
 *     something is applied);
 *   - age: a snapshot is due once the last one is so old, and what that one covers does not stay in
 *     the log behind it. So entries and states leave the disk also where little happens;
 *   - free space: below the mark, or while a write waits for space, ordinary proposals are refused.
 *     Below half of the mark, a follower takes PRESSURE_SCARCE_BYTES_MAX of entries per snapshot of
 *     its own, and none of the leader's snapshots. No snapshot is begun that may not fit.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_REPLICA_PRESSURE_H
#define SCHEDULER_REPLICA_PRESSURE_H

#include <raft.h>
#include <stdint.h>

constexpr uint64_t PRESSURE_UNWRITTEN_BYTES_MAX = UINT64_C(64) << 20;
constexpr uint64_t PRESSURE_LOG_BYTES_SNAPSHOT = UINT64_C(128) << 20;
constexpr uint64_t PRESSURE_LOG_BYTES_MAX = UINT64_C(512) << 20;
/* kept in the log behind a snapshot */
constexpr uint64_t PRESSURE_TRAILING_BYTES = UINT64_C(64) << 20;
/* It holds the reserves of three leaders, and fits into the segments that are allocated ahead. */
constexpr uint64_t PRESSURE_SCARCE_BYTES_MAX = UINT64_C(48) << 20;
enum { PRESSURE_WHY_BYTES_MAX = 320 };

struct pressure {
    uint64_t free_bytes_min; /* 0: no mark */
    uint64_t threshold;      /* of a snapshot, in entries */
    uint64_t trailing;
    uint64_t age_ms_max; /* of the last snapshot, before another one is due */
    const char *folder;  /* for messages; borrowed, may be NULL */

    uint64_t appended; /* the index up to which entries are counted in unwritten_bytes */
    uint64_t stored;   /* the index up to which they have been subtracted again */
    uint64_t unwritten_bytes;
    uint64_t log_bytes;      /* applied since the last snapshot was pinned */
    uint64_t log_entries;    /* likewise */
    uint64_t due_ms;         /* when a snapshot is due by age */
    bool snapshotting;       /* one is being encoded or written */
    uint64_t snapshot_bytes; /* of the last snapshot */
    uint64_t free_bytes;     /* UINT64_MAX: not known */
    uint64_t total_bytes;
    uint64_t scarce_bytes; /* appended below half of the mark, since the last snapshot */
    bool write_waits;      /* for disk space */
    bool disk_low;
    char why[PRESSURE_WHY_BYTES_MAX];
};

/* Counts what has been appended and written since the last call. */
void pressure_follow(struct pressure *p, const struct raft *raft);
/* Counts an applied entry. */
void pressure_applied(struct pressure *p, struct raft *raft, uint64_t bytes);
/* Makes the next apply take a snapshot once the last one is too old. */
void pressure_aged(struct pressure *p, struct raft *raft, uint64_t now_ms);
/* Sets how much of the log stays behind a snapshot that was pinned: of small entries more than of
 * large ones, and none that the last snapshot covers. */
void pressure_pinned(struct pressure *p, struct raft *raft, uint64_t now_ms);
/* Takes the disk's free space, as read. */
void pressure_space(struct pressure *p, uint64_t free_bytes, uint64_t total_bytes);

/* Returns why no proposal is taken; NULL: proposals are taken. Borrowed until the next call. */
const char *pressure_refuses(struct pressure *p);
/* Whether a leader's entries, or the parts of its snapshot, are to be dropped. */
bool pressure_drops(const struct pressure *p, bool snapshot);
/* Whether a snapshot as large as the last is likely to fit on the disk. */
bool pressure_snapshot_fits(const struct pressure *p);

/* Finds the entry in the log; NULL when it is not there. */
const struct raft_entry *log_entry(const struct raft_log *log, uint64_t index);

#endif
