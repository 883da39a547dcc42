/* Which part of an instance's log each attempt printed, in a mapped file beside the log. The file
 * holds IDs and offsets of the last LOG_SPANS_MAX attempts, and no text.
 *
 * Thread: the owner's; one process writes at a time. */
#ifndef AGENT_INSTANCE_LOG_SPANS_H
#define AGENT_INSTANCE_LOG_SPANS_H

#include "common/ids.h"

#define LOG_SPANS_SUFFIX ".spans"
enum { LOG_SPANS_MAX = 8192 };

enum log_span_flag {
    LOG_SPAN_CLOSED = 1,    /* `end` is set */
    LOG_SPAN_SHARED = 2,    /* another attempt ran at the same time */
    LOG_SPAN_UNCERTAIN = 4, /* an edge may be wrong */
    LOG_SPAN_MASKED = 8,    /* an edge may be wrong if a secret was masked just before it */
};

struct log_span {
    struct id128 invocation;
    uint32_t attempt, flags;
    uint64_t start, end;
};

struct log_spans_file;

/* All zeros is closed, and records nothing. */
struct log_spans {
    struct log_spans_file *file;
    int fd;
    uint64_t capacity; /* of the spans that the disk has space for */
};

/* Opens the file of the log at that path; with `create`, makes a new file. False: there is none. */
bool log_spans_open(struct log_spans *s, const char *log, bool create);
/* Safe on zeroed memory and twice; the file stays. */
void log_spans_close(struct log_spans *s);
/* Record the edges of an attempt, with flags to add. On a full disk the attempt is not recorded. */
void log_spans_begin(struct log_spans *s, struct id128 invocation, uint32_t attempt,
                     uint64_t offset, uint32_t flags);
void log_spans_end(struct log_spans *s, struct id128 invocation, uint32_t attempt, uint64_t offset,
                   uint32_t flags);

/* Reads the invocation's spans in the log at that path, oldest first; returns how many. The end of
 * a span that is not closed is UINT64_MAX. The file may hold anything. */
size_t log_spans_find(const char *log, struct id128 invocation, struct log_span *out, size_t max);
/* The same for all invocations. */
size_t log_spans_read(const char *log, struct log_span out[LOG_SPANS_MAX]);

#endif
