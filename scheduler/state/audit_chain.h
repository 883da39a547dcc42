/* The audit log as replicated state: the number and the head of its newest record, and the records
 * that are not in the files of a majority yet, in segments:
 *
 *     open -> closed (full, or by command_audit.cut) -> gone (by command_audit.stored)
 *
 * So no state snapshot and no truncation of Raft's log loses a record. Only when the segments have
 * more than AUDIT_HELD_BYTES_MAX is the oldest given up before it is stored.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_AUDIT_CHAIN_H
#define SCHEDULER_STATE_AUDIT_CHAIN_H

#include "common/arena.h"
#include "common/audit/audit_line.h"
#include "proto/message.h"

struct catalog;

enum { AUDIT_HELD_BYTES_MAX = 32 << 20 };

struct audit_segment {
    struct audit_span span;
    struct buffer lines;
    bool closed;
    struct audit_segment *prev, *next;
};

/* All zeros is a valid empty chain. */
struct audit_chain {
    uint64_t number; /* 0: there is no record yet */
    struct digest head;
    uint64_t first;                 /* the oldest record that is kept */
    struct audit_segment *segments; /* oldest first; the last ends with `number` */
    uint64_t bytes;                 /* of their lines */
};

void audit_chain_close(struct audit_chain *a);
/* Adds a record, with the catalog's index and time; nothing below version 5. */
void audit_chain_add(struct catalog *c, const struct audit_entry *e);
/* Whether the newest segment ends with that many records of the entry's who, action and detail. It
 * ignores the words and records that audit_uses.h adds. */
bool audit_chain_ends_with(const struct audit_chain *a, const struct audit_entry *e, size_t count);
/* Applies a command_audit. INVALID for a `first` beyond the newest record. */
struct status audit_chain_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);

/* As catalog_export, catalog_import and catalog_digest. */
struct status audit_chain_export(const struct audit_chain *a, struct arena *arena, struct state *s);
struct status audit_chain_import(struct audit_chain *a, const struct state *s, struct errmsg *msg);
uint64_t audit_chain_digest(const struct audit_chain *a, uint64_t hash);

#endif
