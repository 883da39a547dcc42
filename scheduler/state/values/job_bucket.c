#include "scheduler/state/values/job_bucket.h"

enum { BUCKET_TOKEN = 1000000 };

bool bucket_take(struct job_bucket *b, uint64_t rate_nano, uint32_t burst, uint64_t now_us)
{
    const uint64_t nano = 1000000000;
    if (rate_nano == 0) {
        return true;
    }
    uint64_t full = (uint64_t)(burst == 0 ? 1 : burst) * BUCKET_TOKEN;
    b->level = b->level < full ? b->level : full; /* Less may fit in than before. */
    /* A token a second is one millionth a microsecond. */
    unsigned __int128 gone = (unsigned __int128)(now_us - b->at_us) * rate_nano;
    if (b->at_us == 0 || gone / nano >= full - b->level) {
        b->level = full;
        b->at_us = now_us;
    } else {
        b->level += (uint64_t)(gone / nano);
        b->at_us = now_us - (uint64_t)(gone % nano) / rate_nano; /* Fractions are not lost. */
    }
    if (b->level < BUCKET_TOKEN) {
        return false;
    }
    b->level -= BUCKET_TOKEN;
    return true;
}

void bucket_give(struct job_bucket *b, uint64_t rate_nano)
{
    b->level += rate_nano == 0 ? 0 : BUCKET_TOKEN;
}

uint64_t bucket_allowance(struct job_bucket b, uint64_t rate_nano, uint32_t burst, uint64_t now_us,
                          uint64_t horizon_us)
{
    if (rate_nano == 0) {
        return UINT64_MAX;
    }
    if (!bucket_take(&b, rate_nano, burst, now_us > b.at_us ? now_us : b.at_us)) {
        return 0;
    }
    const uint64_t coming = (uint64_t)((unsigned __int128)horizon_us * rate_nano / 1000000000);
    return 1 + (b.level + coming) / BUCKET_TOKEN;
}
