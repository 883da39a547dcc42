#include "common/audit/audit_verify.h"

#include "common/dates.h"

#include <inttypes.h>
#include <stdlib.h>

static int by_number(const void *x, const void *y)
{
    const struct audit_head *a = x, *b = y;
    return (a->number > b->number) - (a->number < b->number);
}

/* NOT_FOUND at the end of the file. */
static struct status line_next(FILE *from, struct audit_span *out, struct errmsg *msg)
{
    uint8_t line[AUDIT_LINE_BYTES_MAX];
    size_t size = 0;
    int byte = getc_unlocked(from);
    for (; byte != '\n' && byte != EOF && size < sizeof line; byte = getc_unlocked(from)) {
        line[size++] = (uint8_t)byte;
    }
    if (ferror(from) != 0) {
        return status_fail(msg, STATUS_IO, "the file cannot be read");
    }
    if (byte == EOF) {
        return size == 0
                   ? status_of(STATUS_NOT_FOUND)
                   : status_fail(msg, STATUS_CORRUPT, "the export is truncated within a record");
    }
    return audit_line_read(bytes_of(line, size), out, msg);
}

static struct status compare(const struct audit_head *h, const struct audit_span *records,
                             struct errmsg *msg)
{
    char date[DATE_STRING_BYTES];
    date_format(h->time_ms, date);
    if (h->number > records->last) {
        return status_fail(msg, STATUS_CORRUPT,
                           "the export is truncated: the last record is %" PRIu64
                           ", and record %" PRIu64 " was signed at %s",
                           records->last, h->number, date);
    }
    if (digest_compare(&h->head, &records->head) != 0) {
        return status_fail(
            msg, STATUS_CORRUPT,
            "record %" PRIu64
            " or an earlier record was changed: it does not match the head signed at %s",
            h->number, date);
    }
    return status_ok();
}

struct audit_verify_walk {
    const struct audit_head *own, *others;
    size_t count, next; /* of others */
    struct audit_verdict verdict;
};

static struct status take(struct audit_verify_walk *w, const struct audit_span *one,
                          struct errmsg *msg)
{
    struct audit_span *records = &w->verdict.records;
    if (records->last == 0 && one->first > w->own->first) {
        return status_fail(msg, STATUS_CORRUPT,
                           "the first record is %" PRIu64 ": record %" PRIu64
                           " is missing, or records are out of order",
                           one->first, w->own->first);
    }
    TRY(audit_span_add(records, one, msg));
    if (one->last > w->own->number) {
        return status_fail(msg, STATUS_CORRUPT, "record %" PRIu64 " comes after the signed end",
                           one->last);
    }
    for (; w->next < w->count && w->others[w->next].number <= one->last; w->next++) {
        if (w->others[w->next].number == one->last) {
            TRY(compare(&w->others[w->next], records, msg));
            w->verdict.heads++;
        }
    }
    return status_ok();
}

struct status audit_verify_end(const struct audit_head *own, uint64_t until_ms, struct errmsg *msg)
{
    char date[DATE_STRING_BYTES], until[DATE_STRING_BYTES];
    date_format(own->time_ms, date);
    if (!own->of_export) {
        return status_fail(
            msg, STATUS_CORRUPT,
            "it is the hourly head of %s, not that of an export: the export may be truncated",
            date);
    }
    if (own->time_ms < until_ms) {
        date_format(until_ms, until);
        return status_fail(
            msg, STATUS_CORRUPT,
            "it was signed at %s, and the export must reach %s: its end may be missing", date,
            until);
    }
    return status_ok();
}

struct status audit_verify(FILE *records, const struct audit_head *own, struct audit_head *others,
                           size_t count, struct audit_verdict *out, struct errmsg *msg)
{
    if (count > 0) {
        qsort(others, count, sizeof *others, by_number);
    }
    struct audit_verify_walk w = {
        .own = own, .others = others, .count = count, .verdict = {.heads = 1}};
    for (uint64_t line = 1;; line++) {
        struct audit_span one = {.last = 0};
        struct status s = line_next(records, &one, msg);
        if (s.code == STATUS_NOT_FOUND) {
            break;
        }
        s = status_is_ok(s) ? take(&w, &one, msg) : s;
        if (!status_is_ok(s)) {
            return status_prefix(msg, s, "line %" PRIu64, line);
        }
    }
    TRY(compare(own, &w.verdict.records, msg));
    if (w.next < count) {
        TRY(compare(&others[w.next], &w.verdict.records, msg));
    }
    *out = w.verdict;
    return status_ok();
}
