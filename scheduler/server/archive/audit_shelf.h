/* DATA/audit: one file for each closed segment of the audit log, written whole and never changed.
 *
 *     FIRST-LAST-TIME-BEFORE-HEAD        "skep-audit-v1\n" | sealed u8 | lines, sealed or not
 *
 * A name has the segment's first and last record, the time of the last, and the beginnings of the
 * heads before and behind it. So the names alone tell which files lead up to the state's head, and
 * those of another history, which a wiped scheduler may have, are passed over.
 *
 * Files are sealed under the first data key, the only one that lives as long as they do.
 *
 * Thread: a shelf is its owner's. The functions that take a folder block on the disk, one at a
 * time. */
#ifndef SCHEDULER_SERVER_ARCHIVE_AUDIT_SHELF_H
#define SCHEDULER_SERVER_ARCHIVE_AUDIT_SHELF_H

#include "common/audit/audit_line.h"

struct keyring;

enum {
    AUDIT_NAME_BYTES = 112,
    AUDIT_FILES_MAX = 1 << 22,
    AUDIT_GAPS_MAX = 64, /* the newest; others are found once these are filled */
    /* Of records that one trim gives up: a wrong clock or setting takes the log slowly. */
    AUDIT_TRIM_MS_MAX = 24 * 3600 * 1000,
};

struct audit_file {
    uint64_t first, last, last_ms, before, head;
    bool used; /* by the last audit_shelf_link */
};

/* Records that no file has. head: of the last. */
struct audit_gap {
    uint64_t first, last, head;
};

/* All zeros is a valid empty one. */
struct audit_shelf {
    struct audit_file *files; /* by their last record */
    size_t count, capacity;
    struct audit_gap gaps[AUDIT_GAPS_MAX];
    size_t gaps_count;
    uint64_t missing; /* records, in all gaps */
};

/* As much of a head as a name has. */
uint64_t audit_head_short(const struct digest *head);
struct audit_file audit_file_of(const struct audit_span *span);
void audit_file_name(const struct audit_file *f, char out[AUDIT_NAME_BYTES]);

void audit_shelf_close(struct audit_shelf *s);
/* LIMIT, NOMEM. */
struct status audit_shelf_put(struct audit_shelf *s, const struct audit_file *f);
void audit_shelf_remove(struct audit_shelf *s, const struct audit_file *f);
bool audit_shelf_has(const struct audit_shelf *s, const struct audit_file *f);
/* Finds the files and gaps that make up the wanted records, backwards from the last. */
void audit_shelf_link(struct audit_shelf *s, const struct audit_gap *wanted);
/* Returns the oldest record that stays when used files go whose records are all older than
 * before_ms; 0: none goes. */
uint64_t audit_shelf_trim(const struct audit_shelf *s, uint64_t before_ms);
/* Estimates the size of the files that end at since_ms or later, from their numbers of records. */
uint64_t audit_shelf_bytes_since(const struct audit_shelf *s, uint64_t since_ms);

/* Makes the folder unless it is there, removes what a crash has left, and lists it into an empty
 * shelf, which the caller closes in any case. IO, LIMIT, NOMEM and what errno says. */
struct status audit_shelf_scan(const char *folder, struct audit_shelf *out, struct errmsg *msg);
/* ring NULL: nothing is sealed. */
struct status audit_file_write(const char *folder, struct keyring *ring, const struct audit_file *f,
                               struct bytes lines, struct errmsg *msg);
/* Appends the lines to an empty buffer. NOT_FOUND. CORRUPT: the file is not what its name says, and
 * was renamed to NAME.damaged. */
struct status audit_file_read(const char *folder, struct keyring *ring, const struct audit_file *f,
                              struct buffer *lines, struct errmsg *msg);
struct status audit_file_remove(const char *folder, const struct audit_file *f, struct errmsg *msg);
/* The pure part of audit_file_read: CORRUPT, DENIED without the key, NOMEM. */
struct status audit_file_open(struct keyring *ring, const struct audit_file *f,
                              struct bytes content, struct buffer *lines, struct errmsg *msg);

#endif
