#include "scheduler/state/values/lease_term.h"

#include "common/mem.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

void lease_term_close(struct lease_term *t)
{
    buffer_close(&t->kept);
    t->term = 0;
}

static int kept_compare(const void *a, const void *b)
{
    return memcmp(a, b, LEASE_KEPT_BYTES);
}

struct status lease_term_set(struct lease_term *t, uint64_t term, struct bytes kept,
                             struct errmsg *msg)
{
    const size_t count = kept.size / LEASE_KEPT_BYTES;
    if (kept.size % LEASE_KEPT_BYTES != 0 || count > LEASES_KEPT_MAX) {
        return status_fail(msg, STATUS_INVALID, "kept: is not a list of at most %d attempts",
                           LEASES_KEPT_MAX);
    }
    lease_term_close(t);
    t->term = term;
    if (count > 0) {
        (void)mem_must(status_is_ok(buffer_append(&t->kept, kept.data, kept.size)) ? t : nullptr);
        qsort(t->kept.data, count, LEASE_KEPT_BYTES, kept_compare);
    }
    return status_ok();
}

void lease_kept_encode(struct id128 invocation, uint64_t attempt_term,
                       uint8_t out[LEASE_KEPT_BYTES])
{
    const uint64_t words[] = {htobe64(invocation.high), htobe64(invocation.low),
                              htobe64(attempt_term)};
    memcpy(out, words, LEASE_KEPT_BYTES);
}

bool lease_term_admits(const struct lease_term *t, struct id128 invocation, uint64_t attempt_term)
{
    uint8_t entry[LEASE_KEPT_BYTES];
    lease_kept_encode(invocation, attempt_term, entry);
    return attempt_term >= t->term ||
           (t->kept.size > 0 && bsearch(entry, t->kept.data, t->kept.size / LEASE_KEPT_BYTES,
                                        LEASE_KEPT_BYTES, kept_compare) != nullptr);
}
