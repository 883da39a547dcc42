/* The objects that the backups in a target share, and their removal.
 *
 *     CLUSTER.objects/ID-RUN-DIGEST    an object (common/backup/backup.h)
 *     CLUSTER.objects/damaged-OBJECT   an empty file: a reader has found that object damaged
 *     CLUSTER.objects/writing-...      the marker of a run, which is one attempt to store a backup
 *
 * A target has no locks, and a former leader's deletion may arrive at any time. So an object that
 * a sweep may have chosen is never used again; its chunks are uploaded under another name:
 *
 * - A run stores its marker first. It reuses an object only if a backup then names the object, or
 *   the marker of the run that uploaded the object still exists.
 * - A sweep chooses the objects that no backup names. It removes them only if it then finds no
 *   unfinished run, and after that no new backup.
 * - A run whose marker was removed as abandoned withdraws its backup.
 *
 * Thread: the target's; blocking. */
#ifndef SCHEDULER_BACKUP_OBJECT_STORE_H
#define SCHEDULER_BACKUP_OBJECT_STORE_H

#include "scheduler/backup/target.h"

#define OBJECT_DIRECTORY_SUFFIX ".objects"
/* backup_get takes NAME/objects/N for the concatenated objects of a backup, from number N on. */
#define OBJECT_REQUEST_INFIX "/objects/"
/* Object Lock and lifecycle rules count from an object's upload, so the age of reused objects has a
 * bound. target_reuse_ms may lower it. */
constexpr uint64_t OBJECT_REUSE_MS = UINT64_C(30) * 24 * 3600 * 1000;
/* A run of that age counts as abandoned, whoever started it. */
constexpr uint64_t OBJECT_RUN_MS = UINT64_C(3) * 24 * 3600 * 1000;

/* Who starts a run or a sweep, and when. */
struct object_actor {
    uint64_t origin; /* Tells clusters of the same name apart. */
    uint64_t term;   /* of a leader; 0: a sweep takes only old runs for abandoned */
    uint64_t time_ms;
};

struct object_run;

/* Begins a run for the backup of that name. t and name are borrowed. As target_list. */
struct status object_run_open(struct object_run **out, struct target *t, const char *name,
                              struct object_actor actor, struct errmsg *msg);
/* A failed run that has uploaded objects leaves its marker, so that the next run reuses them. NULL
 * is fine. */
void object_run_close(struct object_run *r);
/* Adds the object with that ID to the run's table, if the target has a reusable copy. */
struct status object_run_reuse(struct object_run *r, const uint8_t *id, bool *reused,
                               struct errmsg *msg);
/* The same for an intact copy of any age, which is uploaded again. */
struct status object_run_rescue(struct object_run *r, const uint8_t *id, bool *reused,
                                struct errmsg *msg);
/* Uploads an object, and adds it to the run's table. */
struct status object_run_put(struct object_run *r, const uint8_t *id, struct bytes content,
                             struct errmsg *msg);
/* The table is borrowed until the next call. */
struct backup_objects object_run_table(const struct object_run *r);
/* Commits the upload of the backup's file. CONFLICT: the run was taken for abandoned. */
struct status object_run_commit(struct object_run *r, struct target_upload *file,
                                struct errmsg *msg);

/* Removes the markers of abandoned runs, which include the actor's earlier runs and those of former
 * leaders, and then the objects that no backup names. Continues past files that are locked. */
struct status object_store_sweep(struct target *t, struct object_actor actor, struct errmsg *msg);

/* Raises *keep so far that target_retain spares the newest backup of each kind that passes
 * object_store_check, if there is one. As target_list. */
struct status object_store_keep_intact(struct target *t, const struct target_list *backups,
                                       bool kinds_apart, size_t *keep, struct errmsg *msg);
/* Checks that these backups' objects exist, have their sizes, and are not marked as damaged. First
 * unmarks the objects that are intact. CORRUPT names the newest backup that fails; latest is an
 * entry of the list, or NULL. Also as target_list. */
struct status object_store_check(struct target *t, const struct target_list *backups,
                                 const struct target_entry *latest, bool *latest_damaged,
                                 struct errmsg *msg);

/* Reads the table from the beginning of a backup. The caller closes out, also after a failure. As
 * target_get and backup_reader_open. */
struct status object_store_table(struct target *t, const char *name, struct backup_objects *out,
                                 struct errmsg *msg);
/* Appends an object to out, and checks its digest. CORRUPT: this object is missing, damaged or
 * unreadable. If only reading shows the damage, tries to mark the object, so that no run reuses it.
 * UNAVAILABLE, CANCELED, NOMEM. */
struct status object_store_get(struct target *t, const struct backup_object *o, struct buffer *out,
                               struct errmsg *msg);

#endif
