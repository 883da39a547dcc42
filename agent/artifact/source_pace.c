#include "agent/artifact/source_pace.h"

#include "common/check.h"

static void doubt_restart(struct source_pace *p)
{
    p->is_accepted = false;
    p->doubt_s = 0;
    p->doubt_bytes = 0;
}

static enum source_verdict pace_accept(struct source_pace *p, uint64_t bytes_per_s)
{
    doubt_restart(p);
    p->is_accepted = true;
    p->accepted_bytes = bytes_per_s;
    return SOURCE_KEEP;
}

enum source_verdict source_pace_review(struct source_pace *p, const struct source_second *second)
{
    const bool stands_still = second->was_waiting && second->bytes == 0;
    p->standstill_s = stands_still ? p->standstill_s + 1 : 0;
    if (p->standstill_s >= SOURCE_PACE_STANDSTILL_S) {
        return SOURCE_LEAVE;
    }
    if (!second->was_waiting) {
        return pace_accept(p, second->bytes);
    }
    if (second->source_waits) {
        doubt_restart(p);
        return SOURCE_KEEP;
    }
    if (p->is_accepted && second->bytes > p->accepted_bytes / 2) {
        return SOURCE_KEEP;
    }
    p->is_accepted = false;
    p->doubt_s++;
    p->doubt_bytes += second->bytes;
    if (p->doubt_s < SOURCE_PACE_DOUBT_S) {
        return SOURCE_KEEP;
    }
    const uint64_t bytes_per_s = p->doubt_bytes / p->doubt_s;
    if (second->left_bytes <= bytes_per_s * SOURCE_PACE_WORTH_S) {
        return pace_accept(p, bytes_per_s);
    }
    return SOURCE_COMPARE;
}

enum source_verdict source_pace_compare(struct source_pace *p, uint64_t scheduler_bytes_per_s)
{
    CHECK(p->doubt_s > 0);
    const uint64_t bytes_per_s = p->doubt_bytes / p->doubt_s;
    if (scheduler_bytes_per_s > bytes_per_s * SOURCE_PACE_FACTOR) {
        return SOURCE_LEAVE;
    }
    return pace_accept(p, bytes_per_s);
}
