/* The limits on starting attempts: counts of running attempts, and rates. Only the leader uses
 * them, and nothing here is replicated. */
#include "scheduler/state/jobs.h"

#include <string.h>

enum { BUCKET_TOKEN = 1000000 };

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- Rates ---- */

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

/* ---- Tenants and namespaces ---- */

uint64_t jobs_running_allowance(uint32_t running, uint32_t max)
{
    return max == 0 ? UINT64_MAX : running < max ? max - running : 0;
}

bool jobs_turn_is_of(const struct job_turn *turn, const struct job_function *f)
{
    return turn->hold == f->hold && strcmp(turn->function, f->name) == 0;
}

static uint64_t less_turn(uint64_t allowance, const struct job_turn *turn,
                          const struct job_function *f, uint64_t now_us)
{
    const bool anothers = now_us < turn->until_us && !jobs_turn_is_of(turn, f);
    return allowance - (anothers && allowance > 0);
}

uint64_t jobs_namespace_allowance(const struct job_function *f, uint64_t now_us)
{
    const struct job_namespace *n = f->space;
    return less_turn(jobs_running_allowance(n->running, n->running_max), &n->turn, f, now_us);
}

/* A tenant may use the tokens of one second at once. */
static uint32_t tenant_burst(const struct job_tenant *n)
{
    return (uint32_t)smaller(n->rate_nano / 1000000000 + 1, UINT32_MAX);
}

uint64_t jobs_tenant_allowance(const struct job_tenant *n, const struct job_function *f,
                               uint64_t now_us, uint64_t horizon_us)
{
    const uint64_t by_rate =
        bucket_allowance(n->bucket, n->rate_nano, tenant_burst(n), now_us, horizon_us);
    const uint64_t by_count = jobs_running_allowance(n->running, n->running_max);
    return less_turn(smaller(by_rate, by_count), &n->turn, f, now_us);
}

bool jobs_tenant_take(struct job_tenant *n, const struct job_function *f, uint64_t now_us)
{
    return jobs_tenant_allowance(n, f, now_us, 0) > 0 &&
           bucket_take(&n->bucket, n->rate_nano, tenant_burst(n), now_us);
}

uint64_t jobs_startable(const struct job_function *f, uint64_t now_us, uint64_t horizon_us)
{
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        for (const struct job_lane *l = f->lanes[priority]; l != NULL; l = l->next) {
            l->key.tenant->counted = 0;
        }
    }
    const uint64_t max = jobs_namespace_allowance(f, now_us);
    uint64_t count = 0;
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        for (const struct job_lane *l = f->lanes[priority]; l != NULL && count < max; l = l->next) {
            struct job_tenant *n = l->key.tenant;
            const uint64_t more =
                smaller(jobs_tenant_allowance(n, f, now_us, horizon_us) - n->counted, l->count);
            n->counted += more;
            count += more;
        }
    }
    return smaller(count, max);
}
