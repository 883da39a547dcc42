/* What goes into the audit log without a command of its own: reads, counts and notes. They wait in
 * one queue, and one command_audit at a time takes them into the log (docs/operate/audit-log.md).
 *
 *     a read under enforce: held -> committed -> gate_resume
 *     any other read, a note: queued; nobody waits
 *     a count: added up -> queued once a minute; a follower's go to the leader
 *
 * Failures: a held read whose record is not committed is refused; whatever else does not reach the
 * log is counted, and goes there later. Nothing is recorded below version 5. */
#ifndef SCHEDULER_CORE_ACCESS_AUDIT_H
#define SCHEDULER_CORE_ACCESS_AUDIT_H

#include "common/arena.h"
#include "scheduler/core/core.h"

struct access_scope;
struct audit_record;
struct job;

enum {
    AUDIT_BATCH_MAX = 512,   /* entries of one command or message */
    AUDIT_QUEUED_MAX = 8192, /* divided by share.h, like the counts */
    AUDIT_HELD_MESSAGE_BYTES_MAX = 4096,
    AUDIT_COUNTS_MAX = 16384, /* beyond it, objects and then users are counted together as "*" */
    AUDIT_REFUSED_OBJECTS_MAX = 8, /* of one user, action and code a minute; others count as "*" */
    AUDIT_REPEATS_MAX = 8, /* records of the same read or note a minute; the rest is counted */
    AUDIT_SCOPE_BYTES = 80,
    AUDIT_COUNT_MS = 60 * 1000,
    /* Of records that no majority has in files: from here on the log counts as not written. */
    AUDIT_UNSTORED_BYTES_MAX = 8 << 20,
    AUDIT_DISK_DAYS_MIN = 7, /* for which the free space must last, at the last day's growth */
};

struct audit_stats {
    uint64_t reads_refused; /* because their record could not be written */
};

/* This scheduler's files. */
struct audit_disk {
    uint64_t day_bytes; /* added in the last 24 hours */
    uint64_t free_bytes;
    uint64_t free_bytes_min; /* below it the scheduler accepts no changes */
};

/* All zeros is a valid empty one. */
struct audit {
    struct audit_sum *sums;
    uint64_t sums_due_us; /* 0: the minute has not begun */
    uint64_t sums_since_ms;
    struct audit_sum *repeats; /* how often each read or note was recorded in this minute */
    uint64_t repeats_due_us;
    struct audit_holder *holders; /* how many sums and items each user or namespace has */
    struct audit_item *queued, *sent;
    uint32_t items, held; /* of both lists */
    bool sending;
    char files_why[256];
    struct audit_disk disk;
    struct audit_stats stats;
};

/* A read of others' data, or an audit_get; `what` has its action, object and detail. True: go
 * on at once. False: the request is held until its record is committed and then handed to
 * gate_resume, or was refused by gate_refuse. Held requests are batched into one command. */
bool audit_read(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
                const struct audit_entry *what);
/* Counted per who, action, object and code, and written once a minute: calls, own results,
 * refusals. One lookup in a hash table. */
void audit_count(struct core *c, const char *who, const char *action, const char *object,
                 enum status_code code);
/* One record for what has no command of its own. who is "user/alice" or "". */
void audit_note(struct core *c, struct core_time now, const char *who, const char *action,
                const char *object, enum status_code code);
/* The same two, with the namespace or function whose owner sees the record; NULL: none. They read
 * who, action, object and code. */
void audit_count_in(struct core *c, const struct access_scope *scope, const struct audit_entry *e);
void audit_note_in(struct core *c, const struct access_scope *scope, const struct audit_entry *e);
/* As audit_note_in, for a request that was let in. */
void audit_note_request(struct core *c, const struct access_scope *scope,
                        const struct audit_entry *e, const struct message *m);
/* A hold has got an instance of that revision. Records it if sandbox.create may name another. */
void audit_note_held(struct core *c, const struct job *j, const struct digest *revision);
/* Sets the serial and the address of a peer, for a command. They borrow from the peer, and are
 * empty if the cluster's version does not record them. */
void audit_origin(const struct core *c, uint64_t peer, const char **serial, const char **address);
/* Writes the part of a record's detail that names the scope; nothing for NULL. */
void audit_scope_format(const struct access_scope *scope, char out[AUDIT_SCOPE_BYTES]);
/* Drops a held request of the peer without an answer; request 0: all. Its record stays. */
void audit_forget(struct core *c, uint64_t peer, uint64_t request);

/* ---- For core.c ---- */

/* Answers nobody. */
void audit_close(struct audit *a);
/* Records an applied command. The leader counts spawns instead, and what changed nothing. */
void audit_applied(struct core *c, const struct command *cmd, const struct audit_record *record,
                   enum status_code outcome);
/* On every scheduler. */
void audit_tick(struct core *c, struct core_time now);
/* For a pass of the alerts. */
void audit_alert(struct core *c, struct core_time now);

/* ---- For the edge ---- */

/* Says why this scheduler cannot write its files; NULL: it can. why is copied. */
void audit_files_fail(struct core *c, const char *why);
void audit_disk_set(struct core *c, struct audit_disk disk);
/* Returns why the log counts as not written, for people; NULL: it is written. */
const char *audit_trouble(const struct core *c);
/* Proposes all counts at once: the leader is about to stop. True: a command is on its way. */
bool audit_flush(struct core *c, struct core_time now);
/* Takes up to AUDIT_BATCH_MAX counts out of a follower, into the arena; returns how many. Each has
 * its start in the detail. */
size_t audit_counts_take(struct core *c, struct arena *a, struct audit_entry **out);
/* Adds what another scheduler has counted. */
void audit_counts_add(struct core *c, const struct audit_entry *counts, size_t count);

struct audit_stats audit_stats(const struct core *c);

#endif
