#include "cli/support/support_files.h"

#include "cli/support/redaction.h"
#include "common/mem.h"

#include <string.h>

static const char *redacted(const char *text, struct arena *a)
{
    struct buffer made = {};
    redaction_text(bytes_of(text, strlen(text)), &made);
    const char *copy = made.size == 0 ? "" : mem_must(arena_text(a, (char *)made.data, made.size));
    buffer_close(&made);
    return copy;
}

struct status support_files_answer(struct bundle *b, size_t source, struct records *answer,
                                   struct arena *a, struct errmsg *msg)
{
    for (size_t i = 0; i < answer->rows_count; i++) {
        for (size_t k = 0; k < answer->rows[i].fields_count; k++) {
            answer->rows[i].fields[k].value = redacted(answer->rows[i].fields[k].value, a);
        }
    }
    return bundle_put_answer(b, source, answer, msg);
}

/* Closes the buffer. */
static struct status buffer_write(struct bundle *b, size_t source, struct buffer *text,
                                  struct errmsg *msg)
{
    const struct status s = bundle_put_text(b, source, bytes_of(text->data, text->size), msg);
    buffer_close(text);
    return s;
}

struct status support_files_text(struct bundle *b, size_t source, struct bytes text,
                                 struct errmsg *msg)
{
    struct buffer made = {};
    redaction_text(text, &made);
    return buffer_write(b, source, &made, msg);
}

struct status support_files_log(struct bundle *b, size_t source, struct bytes lines,
                                struct errmsg *msg)
{
    struct buffer made = {};
    redaction_log(lines, &made);
    return buffer_write(b, source, &made, msg);
}

void support_files_missing(struct bundle *b, size_t source, const char *why)
{
    struct arena a = {};
    bundle_put_failure(b, source, status_of(STATUS_NOT_FOUND), redacted(why, &a));
    arena_close(&a);
}
