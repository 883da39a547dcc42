/* State and functions that the audit_*.c files share. */
#ifndef SCHEDULER_SERVER_ARCHIVE_AUDIT_INTERNAL_H
#define SCHEDULER_SERVER_ARCHIVE_AUDIT_INTERNAL_H

#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/archive/audit_shelf.h"
#include "scheduler/server/base/offload.h"

enum { AUDIT_READERS_MAX = 64 };

enum audit_task_kind { AUDIT_IDLE, AUDIT_SCAN, AUDIT_WRITE, AUDIT_COPY, AUDIT_READ, AUDIT_REMOVE };

/* The thread's, until it has ended. AUDIT_WRITE is of the state's segment, AUDIT_COPY of a fetched
 * one. */
struct audit_task {
    enum audit_task_kind kind;
    struct offload offload;
    struct keyring *ring;
    struct audit_file file;
    struct buffer lines;
    struct audit_shelf shelf;
    uint64_t free_bytes; /* of the disk afterwards; UINT64_MAX: not known */
    struct status status;
    struct errmsg msg;
};

/* A user's audit_get or query `audit`, or a member's audit_fetch. */
struct audit_reader {
    uint64_t session, request;
    bool member;
    uint64_t number; /* from, or last */
    uint64_t since_ms, until_us;
    bool of_namespaces;      /* the query; the rest is for it */
    struct name user, space; /* space empty: all that the user may read */
    bool whole;              /* all records, also those of no namespace */
    bool newest;             /* backwards, from `number` on */
    uint32_t limit, skips;   /* limit 0: none */
    struct {
        char user[AUDIT_TEXT_BYTES_MAX + 1], action[AUDIT_TEXT_BYTES_MAX + 1];
        char object[AUDIT_TEXT_BYTES_MAX + 1];
    } filter; /* empty: any */
};

/* Puts a signed head beside the backups. */
struct audit_putting {
    bool under_way;
    struct offload offload;
    atomic_bool canceled;
    struct buffer text;
    char name[128];
    struct config_backup target;
    struct status status;
    struct errmsg msg;
};

struct audit_files {
    struct server *server;
    char folder[CONFIG_PATH_BYTES_MAX + 16];
    struct audit_shelf shelf;
    struct audit_gap linked; /* what the shelf was linked for; zeros: it has changed since */
    bool looked, listed; /* a scan has ended; the last one succeeded, and no write failed since */
    uint64_t scan_us;
    bool failing;
    struct audit_task task;
    struct audit_reader readers[AUDIT_READERS_MAX], reading;
    size_t readers_count;
    struct {
        uint64_t request; /* 0: nothing is asked */
        uint64_t next_us;
        struct audit_gap gap;
        uint64_t turn, misses;
        struct audit_file file;
        struct buffer lines; /* wait to be written */
    } fetch;
    uint64_t counts_us;         /* when a follower hands its counts over next */
    struct buffer owed;         /* audit_owed.c */
    uint64_t leaderless_commit; /* the commit index when no leader was known last */
    /* The leader's. */
    struct audit_have_row {
        uint64_t member, stored, until_us;
    } haves[REPLICA_MEMBERS_MAX];
    bool proposing, cut;
    uint64_t propose_us, trim_us;
    uint64_t signed_us, signed_number, sign_retry_us;
    struct audit_putting putting;
    void (*flushed)(struct server *s);
    unsigned flushes;
    void (*stopped)(struct server *s);
    struct audit_files_stats stats;
};

/* audit_files.c */
const struct audit_chain *audit_files_chain(const struct audit_files *a);
/* Links the shelf to the state, unless neither has changed. */
void audit_files_link(struct audit_files *a);
/* The files have the state's segments up to this record; 0: not its first. */
uint64_t audit_files_stored(const struct audit_files *a);
/* Notes the end of a task, for audit_files_stop. True: `a` may be gone. */
bool audit_files_ended(struct audit_files *a);
/* Queues a user's reader, and serves the queue. */
void audit_files_read(struct audit_files *a, const struct audit_reader *r);

/* audit_owners.c */
/* Answers from a segment that ends with `last`. False: the segment has nothing for the reader, who
 * now wants the next one. */
bool audit_owners_answer(struct audit_files *a, struct audit_reader *r, const struct buffer *lines,
                         uint64_t last);

/* audit_readers.c */
void audit_readers_put(struct audit_files *a, struct audit_reader r);
void audit_readers_add(struct audit_files *a, struct session *from, const struct message *m);
/* Answers whom the state can answer. Returns the file that is to be read for a->reading; NULL:
 * none. */
const struct audit_file *audit_readers_serve(struct audit_files *a);
/* Answers a->reading from the task that has ended, or queues him again. */
void audit_readers_read(struct audit_files *a, bool again);

/* audit_owed.c */
void audit_owed_load(struct audit_files *a);
/* Takes a member's counts and owed records. A scheduler that does not lead, or not yet, owes the
 * records in its turn. */
void audit_owed_take(struct audit_files *a, const struct audit_entry *counts, size_t count);
/* leader NULL: this scheduler leads. */
void audit_owed_hand(struct audit_files *a, struct session *leader);

/* audit_leader.c */
void audit_leader_tick(struct audit_files *a, struct core_time now);
void audit_leader_have(struct audit_files *a, uint64_t member, const struct audit_have *have);
/* Appends the state's head, signed, and a NUL. */
struct status audit_leader_sign(const struct audit_files *a, bool of_export, struct buffer *out,
                                struct errmsg *msg);

#endif
