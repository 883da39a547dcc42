/* The place of scheduled backups: a folder or an S3 bucket.
 *
 *     CLUSTER-20270131T083000Z-INDEX.skepbackup
 *     CLUSTER-20270131T083000Z-INDEX.since-20270130T171500Z.skepbackup
 *     CLUSTER-20270131T083000Z-INDEX.no-payloads.skepbackup
 *
 * Names tell when a backup was made and from which state, and sort so. `since` is the spawn of its
 * oldest invocation; with the first form it has none, or was made by a build without retention.
 * What has another name, or another cluster's, is neither listed nor removed. The objects that
 * backups share are in the directory CLUSTER.objects (object_store.h).
 *
 * A folder also has .new.NAME while one is written; one that a killed scheduler left is removed by
 * a listing once it is TARGET_NEW_S old. An empty file .used-by-SCHEDULER, renewed now and then,
 * tells others that they share the folder.
 *
 * Thread: one at a time, blocking; never the loop's. */
#ifndef SCHEDULER_BACKUP_TARGET_H
#define SCHEDULER_BACKUP_TARGET_H

#include "common/backup/backup.h"
#include "common/config/config.h"
#include "common/status.h"

#include <stdatomic.h>
#include <stdint.h>

enum {
    TARGET_NAME_BYTES = 144,
    TARGET_PATH_BYTES = 256,              /* of NAME or DIRECTORY/NAME */
    TARGET_CLOCKS_APART_MS = 3600 * 1000, /* a user's and a scheduler's */
    TARGET_ENTRIES_MAX = 20000,           /* of one listing */
    TARGET_NEW_S = 3600,
    TARGET_USED_S = 2 * 24 * 3600,
};
/* How long a backup is kept that may have payloads and does not tell their age. */
constexpr uint64_t TARGET_PAYLOADS_MS = UINT64_C(7) * 24 * 3600 * 1000;

struct target_entry {
    char name[TARGET_NAME_BYTES];
    uint64_t time_ms;    /* Unix, whole seconds */
    uint64_t spawned_ms; /* likewise: `since` of its name; 0: it has none */
    uint64_t index;
    uint64_t bytes;
    bool payloads; /* it may hold some */
};

struct target_list {
    struct target_entry *items; /* newest first */
    size_t count, capacity;
};

struct target;
struct target_upload;

/* Receives the files of a listing. A failure ends the listing. */
struct target_visitor {
    void *data;
    struct status (*visit)(void *data, const char *name, uint64_t bytes);
};

/* Reads the credentials file when there is one. canceled: once it is set, what is under way fails
 * soon; borrowed. INVALID, DENIED (a credentials file that others may read), NOT_FOUND, NOMEM. */
struct status target_open(struct target **out, const struct config_backup *config,
                          const struct name *cluster, const atomic_bool *canceled,
                          struct errmsg *msg);
void target_close(struct target *t); /* frees t; NULL is fine */
const struct name *target_cluster(const struct target *t);

/* A backup goes so long after the spawn of its oldest invocation; until this is called,
 * TARGET_PAYLOADS_MS after it. */
void target_stay(struct target *t, uint64_t stay_ms);

/* Sets the time by which .new.NAME and .used-by-SCHEDULER age. Until this is called, they do not,
 * so that a listing on a machine with a wrong clock removes nothing. */
void target_set_time(struct target *t, uint64_t now_ms);

/* A directory on the same filesystem as `data` then leaves disk_floor_bytes free. */
void target_use_floor(struct target *t, const char *data, uint64_t raft_free_min);
/* Lowers *ms to the age up to which a file whose path begins with `start` outlasts a new backup,
 * if a lifecycle rule of the bucket deletes such files. UNAVAILABLE, CANCELED. */
struct status target_reuse_ms(struct target *t, const char *start, uint64_t *ms,
                              struct errmsg *msg);

/* Checks that a backup could be written; looks at folders only, not at buckets. DENIED, NOT_FOUND,
 * IO. */
struct status target_try(struct target *t, struct errmsg *msg);
/* UNAVAILABLE, DENIED, NOT_FOUND, IO, LIMIT. */
struct status target_list(struct target *t, struct target_list *out, struct errmsg *msg);
void target_list_close(struct target_list *l);
/* Returns the age of the newest backup; UINT64_MAX without any. Names with a time in the future,
 * from a clock that was ahead, do not count. */
uint64_t target_list_age_ms(const struct target_list *l, uint64_t now_ms);
/* Finds the newest backup with payloads, or without, that is not of the future; NULL: none. */
const struct target_entry *target_list_newest(const struct target_list *l, bool payloads,
                                              uint64_t now_ms);
/* Finds the backup to restore: the newest that is not of the future. A backup without payloads
 * that directly follows a backup with payloads is only an extra, and is passed over. NULL: none. */
const struct target_entry *target_list_latest(const struct target_list *l, uint64_t now_ms);
/* Returns how many backups were made since then; they come first. */
size_t target_list_since(const struct target_list *l, uint64_t since_ms);
/* Visits the files whose path begins with `start`, which may have a directory. The visitor gets
 * the rest of each path. A missing directory inside the target is empty. As target_list. */
struct status target_visit(struct target *t, const char *start, struct target_visitor v,
                           struct errmsg *msg);
/* Stores a file; the target then has all of it or nothing. */
struct status target_put(struct target *t, const char *path, struct bytes content,
                         struct errmsg *msg);
/* The same for a stream of at most about bytes_max. A bucket's upload holds one part in memory.
 * Closing an upload without a commit discards it; NULL is fine. */
struct status target_upload_open(struct target_upload **out, struct target *t, const char *path,
                                 uint64_t bytes_max, struct errmsg *msg);
struct backup_sink target_upload_sink(struct target_upload *u);
struct status target_upload_commit(struct target_upload *u, struct errmsg *msg);
void target_upload_close(struct target_upload *u);
/* Passes a file to the sink, whose failure ends the download and is returned. As target_list. */
struct status target_get(struct target *t, const char *path, struct backup_sink sink,
                         struct errmsg *msg);
/* The same, but asks a bucket only for the first bytes. The sink may still get more. */
struct status target_get_start(struct target *t, const char *path, size_t bytes,
                               struct backup_sink sink, struct errmsg *msg);
/* Removes the oldest backups made since then until `keep` are left, and takes them out of the list.
 * Where the configuration wants payloads, those with and those without count apart. `stored` was
 * stored just now: where a clock was, or is, wrong, it may be the oldest by its name, and names of
 * the future go first. */
struct status target_retain(struct target *t, struct target_list *l, uint64_t since_ms, size_t keep,
                            const char *stored, struct errmsg *msg);
/* Removes backups with payloads that were made since then and whose time is over, and takes
 * them out of the list. The newest stays whatever its age, unless it is older than one that lies
 * elsewhere, of elsewhere_ms (0: there is none); one of the future is not it, nor is a twin. */
struct status target_expire(struct target *t, struct target_list *l, uint64_t since_ms,
                            uint64_t now_ms, uint64_t elsewhere_ms, struct errmsg *msg);
/* Notes that this scheduler uses the target, and tells whether others do, too; a bucket is always
 * shared. */
struct status target_use(struct target *t, const struct name *scheduler, bool *shared,
                         struct errmsg *msg);
/* Removes a file. A missing file is fine. */
struct status target_remove(struct target *t, const char *name, struct errmsg *msg);

void target_name(const struct name *cluster, uint64_t time_ms, uint64_t index, bool payloads,
                 char out[TARGET_NAME_BYTES]);
/* The name of one with invocations, the oldest of which was spawned then. */
void target_name_since(const struct name *cluster, uint64_t time_ms, uint64_t index,
                       uint64_t spawned_ms, char out[TARGET_NAME_BYTES]);
/* Parses a name. False when it is no name of a backup of this cluster. Fills in all but bytes. */
bool target_name_parse(const struct name *cluster, const char *name, size_t size,
                       struct target_entry *out);
/* The same for a backup of any cluster, whose name it also gives. */
bool target_name_split(const char *name, struct name *cluster, struct target_entry *out);
/* Adds an entry. NOMEM, LIMIT. */
struct status target_list_add(struct target_list *l, const struct target_entry *e);

#endif
