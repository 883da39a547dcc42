/* A backup file on the command line's side: read whole once, checked, and its state put into a
 * throw-away state machine.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_BACKUP_FILE_H
#define CLI_COMMON_BACKUP_FILE_H

#include "common/backup/backup.h"
#include "common/seal/seal.h"

#include <stdio.h>

struct core;
struct backup_feed;
struct backup_set;

/* What a backup would bring back. */
struct backup_summary {
    uint64_t functions, revisions, nodes, settings, schedulers, keys, schedules, tokens, revoked;
    uint64_t secrets, jobs, queued, done, dead, canceled, payload_refs;
    uint32_t cluster_version;  /* that the cluster had */
    bool held;                 /* its work was */
    bool enforced;             /* its access was */
    uint64_t missing_payloads; /* of them, not in the file: they had been dropped meanwhile */
};

/* All zeros but fd (-1) is closed. */
struct backup_file {
    int fd;
    char *path;               /* of a local file */
    struct backup_feed *feed; /* of objects that the file does not contain */
    bool completing;          /* Those objects are appended to the file as they are read. */
    struct buffer incomplete;
    struct backup_reader *reader;
    struct backup_header header; /* its wrapped is the reader's */
    struct backup_totals totals;
    struct digest digest;
    char signer[NAME_BYTES_MAX + 1];
    bool sealed, opened; /* opened: the content was readable */
    struct sealer *sealer;
    struct seal_key key;
    uint32_t key_id;
    struct backup_seal seal;
    struct buffer state;
    struct backup_set *held;    /* chunks and payloads that the file holds */
    struct backup_set *lists;   /* the chunk lists of the state's images */
    struct backup_set *damaged; /* the objects that the check could not read */
    uint64_t damaged_count;
    struct errmsg damage; /* what is wrong with the first of them */
    bool checked;
    struct backup_summary summary;
};

/* cluster_key: where the cluster key comes from (common/seal/wrap.h); NULL: a sealed file stays
 * closed. Reads the header. */
struct status backup_file_open(struct backup_file *f, const char *path, const char *cluster_key,
                               struct errmsg *msg);
/* The same for a backup that is fetched; f owns the feed from now on, and name is for messages.
 * The file, without its objects, goes into a duplicate of fd, or into TMPDIR if fd is -1. */
struct status backup_file_fetch(struct backup_file *f, struct backup_feed *feed, int fd,
                                const char *name, const char *cluster_key, struct errmsg *msg);
void backup_file_close(struct backup_file *f);
/* Reads the whole file: digest, signature by ca_pem (NULL: not checked), and what it holds.
 * Damaged and missing objects are only counted, and later passes skip only those. */
struct status backup_file_check(struct backup_file *f, const char *ca_pem, struct errmsg *msg);
/* The same, and afterwards f->fd also contains the objects. A local file is not changed: it is
 * copied to TMPDIR if it lacks its objects. CORRUPT for a damaged or missing object. */
struct status backup_file_complete(struct backup_file *f, const char *ca_pem, struct errmsg *msg);
/* After a check: the revisions and images whose data was lost before the backup; may be empty.
 * A rehearsal adds those that need a damaged object. */
const char *backup_file_incomplete(const struct backup_file *f);
/* After backup_file_check of an open file: restores its state into a state machine of its own and
 * fills in the summary. CORRUPT for a state that cannot be restored, or that names code or images
 * which the file lacks without saying so. */
struct status backup_file_rehearse(struct backup_file *f, struct errmsg *msg);
/* verb_backup.c: opens or fetches the backup (backup_source.h), checks and rehearses it as the
 * options say; what fails is printed and *code set. */
struct cli;
bool backup_examine(struct cli *cli, const char *path, struct backup_file *f, int *code);
/* Begins to read again, for backup_reader_next on f->reader. */
struct status backup_file_rewind(struct backup_file *f, struct errmsg *msg);

#endif
