/* The directory that skep evidence export writes, while it is being filled:
 *
 *     bundle_open -> bundle_put_answer, bundle_put_records ... -> bundle_finish -> bundle_close
 *
 * A support bundle begins with an empty struct instead, and adds its own sources one by one.
 *
 * It keeps what each source yielded and which gaps it shows, for the index (bundle_index.c).
 *
 * Thread: one; blocks on the disk. */
#ifndef CLI_EVIDENCE_BUNDLE_H
#define CLI_EVIDENCE_BUNDLE_H

#include "cli/evidence/controls.h"
#include "common/arena.h"
#include "common/buffer.h"
#include "common/status.h"
#include "proto/message.h"

#include <jansson.h>
#include <stdio.h>

/* Daily records further apart than this are a gap. A leader change delays a record a little. */
enum { BUNDLE_DAILY_MS_MAX = 26 * 3600 * 1000 };

struct bundle_file {
    enum { BUNDLE_WRITTEN, BUNDLE_MISSING, BUNDLE_UNREADABLE } state;
    uint64_t rows;
    json_t *gaps;                               /* texts */
    FILE *stream;                               /* of audit records, until bundle_finish */
    uint64_t daily_ms;                          /* the last daily record; 0: none yet */
    uint64_t silence_from_ms, silence_until_ms; /* the longest time without a daily record */
};

struct bundle {
    const char *directory, *cluster;
    uint64_t since_ms, until_ms;
    uint64_t seen_first, seen_first_ms; /* the first audit record that was put */
    uint64_t first, last;               /* the period's audit records; 0: none */
    struct evidence_source *sources;
    struct bundle_file *files; /* parallel to sources */
    size_t count, capacity;
    struct arena names; /* of the files */
};

/* Adds evidence_sources. The caller has set the first four fields, and the directory exists. Close
 * it in any case. */
struct status bundle_open(struct bundle *b, struct errmsg *msg);
void bundle_close(struct bundle *b);

/* Adds a source without audit records, and returns its index. Copies the name of the file. */
size_t bundle_add(struct bundle *b, const struct evidence_source *s);
/* Writes a source's file as it is. Each line counts as a row. */
struct status bundle_put_text(struct bundle *b, size_t source, struct bytes text,
                              struct errmsg *msg);
/* Writes the answer to a source's query. Changes the rows. */
struct status bundle_put_answer(struct bundle *b, size_t source, struct records *answer,
                                struct errmsg *msg);
/* Notes why a source's query failed. */
void bundle_put_failure(struct bundle *b, size_t source, struct status s, const char *why);
/* Copies whole lines of the audit log, in order, into the files that want them. */
struct status bundle_put_records(struct bundle *b, struct bytes lines, struct errmsg *msg);
/* Completes the files. oldest: the number of the oldest audit record that the cluster keeps. */
struct status bundle_finish(struct bundle *b, uint64_t oldest, struct errmsg *msg);
size_t bundle_gaps(const struct bundle *b);

/* Creates a file that only its owner can read; closes it and reports any failed write. */
struct status bundle_file_open(const struct bundle *b, const char *name, FILE **out,
                               struct errmsg *msg);
struct status bundle_file_close(const struct bundle *b, const char *name, FILE *file,
                                struct errmsg *msg);

/* bundle_index.c: writes index.json and index.md, after bundle_finish. */
struct status bundle_index_write(const struct bundle *b, struct errmsg *msg);
/* Writes only index.md, with this heading, the gaps and the files. */
struct status bundle_index_write_plain(const struct bundle *b, const char *heading,
                                       struct errmsg *msg);

#endif
