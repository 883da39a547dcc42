/* A record of the audit log is one line of JSON, the same bytes in the state, in files and in
 * exports:
 *
 *     {"number":7,"before":"64 digits","time_ms":1800000000000,"index":31,"who":"user/alice",...}
 *
 * A record's head is the SHA-256 of its line, without the newline. `before` is the head of the
 * record before it, so a head stands for the whole log up to there.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_AUDIT_AUDIT_LINE_H
#define COMMON_AUDIT_AUDIT_LINE_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"

enum {
    AUDIT_TEXT_BYTES_MAX = 255, /* of each text of a record; more is cut */
    AUDIT_LINE_BYTES_MAX = 4096,
    AUDIT_SEGMENT_BYTES = 256 << 10, /* a segment that has so many is closed */
    AUDIT_SEGMENT_BYTES_MAX = AUDIT_SEGMENT_BYTES + AUDIT_LINE_BYTES_MAX,
};

struct audit_line {
    uint64_t number;
    struct digest before;
    uint64_t time_ms, index;
    const char *who, *serial, *address, *action, *object, *detail; /* NULL: empty */
    enum status_code code;
    uint64_t count;
};

/* Appends the line and a newline. A byte of a text that is not printable ASCII becomes '?'. NOMEM;
 * nothing is changed then. */
struct status audit_line_put(const struct audit_line *l, struct buffer *out, struct digest *head);

/* Records that follow each other. All zeros: none. */
struct audit_span {
    uint64_t first, last;
    uint64_t first_ms, last_ms;
    struct digest before, head; /* of the first; of the last */
};

/* Reads one line, without its newline. CORRUPT, NOMEM. */
struct status audit_line_read(struct bytes line, struct audit_span *out, struct errmsg *msg);
/* Adds what follows. CORRUPT, naming the record, where it does not; s is unchanged then. */
struct status audit_span_add(struct audit_span *s, const struct audit_span *next,
                             struct errmsg *msg);
/* Reads a segment: one whole line or more that follow each other, AUDIT_SEGMENT_BYTES_MAX at most.
 * CORRUPT, NOMEM. */
struct status audit_span_read(struct bytes lines, struct audit_span *out, struct errmsg *msg);

#endif
