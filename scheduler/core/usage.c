#include "scheduler/core/usage.h"

#include "scheduler/core/core_internal.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/web_usage.h"
#include "scheduler/state/share.h"

#include <string.h>

enum { SUB_BITS = 3, SUBS = 1 << SUB_BITS, TICK_MAX = 64 };

const uint64_t usage_bounds_us[USAGE_BOUNDS] = {
    500,    1000,   2500,    5000,    10000,   25000,    50000,    100000,
    250000, 500000, 1000000, 2500000, 5000000, 10000000, 60000000, 600000000};

/* ---- Percentiles ---- */

void usage_spread_add(struct usage_spread *s, uint64_t us, uint32_t times)
{
    uint32_t value = us < UINT32_MAX ? (uint32_t)us : UINT32_MAX;
    uint32_t shift = value < SUBS ? 0 : (uint32_t)(31 - SUB_BITS - __builtin_clz(value));
    s->counts[shift * SUBS + (value >> shift)] += times;
    s->count += times;
}

uint32_t usage_spread_percentile(const struct usage_spread *s, unsigned percent)
{
    uint64_t rank = (s->count * percent + 99) / 100, seen = 0;
    for (uint32_t i = 0; i < USAGE_SPREAD_BUCKETS && rank > 0; i++) {
        seen += s->counts[i];
        if (seen >= rank) {
            uint32_t shift = i < SUBS ? 0 : i / SUBS - 1;
            uint32_t middle = ((i - shift * SUBS) << shift) + (UINT32_C(1) << shift) / 2;
            return middle > 0 ? middle : 1;
        }
    }
    return 0;
}

/* ---- Steps ---- */

struct usage_step usage_step_get(const struct usage_steps *s, uint64_t number)
{
    if (number > s->last) {
        return (struct usage_step){.queued = s->queued, .instances = s->instances};
    }
    struct usage_step step = s->ring[number % USAGE_STEPS];
    if (number == s->last) {
        step.p50_us = usage_spread_percentile(&s->spread, 50);
        step.p99_us = usage_spread_percentile(&s->spread, 99);
    }
    return step;
}

static void steps_advance(struct usage_steps *s, uint64_t number)
{
    s->ring[s->last % USAGE_STEPS] = usage_step_get(s, s->last);
    memset(&s->spread, 0, sizeof s->spread);
    for (uint64_t n = number; n > s->last && number - n < USAGE_STEPS; n--) {
        s->ring[n % USAGE_STEPS] = usage_step_get(s, n);
    }
    s->last = number;
}

/* ---- Life ---- */

static void usage_free(struct usages *all, struct usage *u)
{
    struct usage **list = u->steps != NULL ? &all->active : &all->quiet;
    DL_DELETE(*list, u);
    all->named -= u->named != NULL;
    if (u->named != NULL && --u->named->named == 0) {
        HASH_DEL(all->shares, u->named);
        mem_free(u->named);
    }
    u->function->usage = NULL;
    mem_free(u->web);
    mem_free(u->steps);
    mem_free(u);
}

void usage_forget(struct core *c, struct function_state *f)
{
    if (f->usage != NULL) {
        usage_free(&c->usages, f->usage);
    }
}

static struct usage_share *share_find(const struct usages *all, const struct name *space)
{
    struct usage_share *share;
    HASH_FIND_STR(all->shares, space->text, share);
    return share;
}

/* Whether the namespace can name another function. A quiet function gives up its totals for that,
 * if it is of the same namespace or of a namespace that has more. */
static bool place_make(struct usages *all, const struct name *space)
{
    const struct usage_share *share = share_find(all, space);
    const uint32_t own = share == NULL ? 0 : share->named;
    if (share_fits((struct share_use){own + 1, all->named + 1}, USAGE_NAMED_MAX)) {
        return true;
    }
    for (struct usage *u = all->quiet; u != NULL; u = u->next) {
        const struct share_use without = {own + 1, all->named};
        if (u->named == share || (u->named->named > own && share_fits(without, USAGE_NAMED_MAX))) {
            usage_free(all, u);
            return true;
        }
    }
    return false;
}

static void usage_name(struct usages *all, struct usage *u)
{
    struct name space;
    qname_namespace(u->function->name, &space);
    if (u->named == NULL && place_make(all, &space)) {
        u->named = share_find(all, &space);
        if (u->named == NULL && (u->named = mem_zalloc(1, sizeof *u->named)) != NULL) {
            u->named->space = space;
            HASH_ADD_STR(all->shares, space.text, u->named);
        }
        if (u->named != NULL) {
            u->named->named++;
            all->named++;
        }
    }
    all->others_used = all->others_used || u->named == NULL;
}

static bool usage_activate(struct usages *all, struct function_state *f, uint64_t number)
{
    struct usage_steps *steps = mem_zalloc(1, sizeof *steps);
    struct usage *u = f->usage != NULL || steps == NULL ? f->usage : mem_zalloc(1, sizeof *u);
    if (steps == NULL || u == NULL) {
        mem_free(steps);
        return false;
    }
    if (f->usage != NULL) {
        DL_DELETE(all->quiet, u);
    }
    steps->last = number;
    u->steps = steps;
    u->function = f;
    f->usage = u;
    DL_APPEND(all->active, u);
    usage_name(all, u);
    return true;
}

/* The step that holds now; NULL without memory. */
static struct usage_step *step_now(struct usages *all, struct core_time now,
                                   struct function_state *f)
{
    uint64_t number = now.mono_us / USAGE_STEP_US;
    if ((f->usage == NULL || f->usage->steps == NULL) && !usage_activate(all, f, number)) {
        return NULL;
    }
    struct usage *u = f->usage;
    if (number > u->steps->last) {
        steps_advance(u->steps, number);
        DL_DELETE(all->active, u);
        DL_APPEND(all->active, u);
        usage_name(all, u);
    }
    return &u->steps->ring[u->steps->last % USAGE_STEPS];
}

void usage_tick(struct core *c, struct core_time now)
{
    struct usages *all = &c->usages;
    for (unsigned i = 0; i < TICK_MAX && all->active != NULL; i++) {
        struct usage *u = all->active;
        if (u->steps->last + USAGE_STEPS > now.mono_us / USAGE_STEP_US) {
            return;
        }
        if (u->steps->queued > 0 || u->steps->instances > 0) {
            (void)step_now(all, now, u->function);
        } else if (u->named != NULL) {
            DL_DELETE(all->active, u);
            DL_APPEND(all->quiet, u);
            mem_free(u->steps);
            u->steps = NULL;
        } else {
            usage_free(all, u);
        }
    }
}

/* ---- Counting ---- */

static struct usage_totals *totals_of(struct core *c, struct usage *u)
{
    return u->named != NULL ? &u->totals : &c->usages.others;
}

static enum usage_outcome outcome_of(const struct usage_end *end)
{
    return end->code == STATUS_OK        ? USAGE_OK
           : end->durable                ? USAGE_FAILED
           : end->refused                ? USAGE_LIMIT
           : end->code == STATUS_TIMEOUT ? USAGE_TIMEOUT
           : end->code == STATUS_CRASHED ? USAGE_CRASHED
           : end->code == STATUS_UNKNOWN ? USAGE_UNKNOWN
                                         : USAGE_FAILED;
}

void usage_ended(struct core *c, struct core_time now, struct function_state *f,
                 const struct usage_end *end)
{
    struct usage_step *step = c->leader ? step_now(&c->usages, now, f) : NULL;
    if (step == NULL) {
        return;
    }
    struct usage_totals *totals = totals_of(c, f->usage);
    (end->durable ? totals->attempts : totals->calls)[outcome_of(end)]++;
    step->calls++;
    if (end->code != STATUS_OK) {
        step->failures++;
        f->usage->steps->failed_ms = now.unix_ms;
        f->usage->steps->failed_code = end->code;
    }
    if (end->refused) {
        return;
    }
    uint64_t us = now.mono_us > end->since_us ? now.mono_us - end->since_us : 0;
    size_t range = 0;
    while (range < USAGE_BOUNDS && us > usage_bounds_us[range]) {
        range++;
    }
    totals->durations[range]++;
    totals->duration_us += us;
    usage_spread_add(&f->usage->steps->spread, us, 1);
}

void usage_started(struct core *c, struct core_time now, struct function_state *f)
{
    struct usage_step *step = step_now(&c->usages, now, f);
    if (step != NULL) {
        step->cold_starts++;
        totals_of(c, f->usage)->cold_starts++;
    }
}

void usage_requests(struct core *c, struct core_time now, struct function_state *f,
                    const struct web_count *count)
{
    struct usage *u = step_now(&c->usages, now, f) != NULL ? f->usage : NULL;
    if (u == NULL || (u->web == NULL && (u->web = mem_zalloc(1, sizeof *u->web)) == NULL)) {
        return;
    }
    web_usage_add(u->web, u->steps->last, count);
    web_totals_add(u->named != NULL ? &u->web->totals : &c->usages.others_web, count);
}

void usage_look(struct core *c, struct core_time now, struct function_state *f)
{
    uint64_t waiting = f->queued + f->jobs->waiting;
    uint32_t queued = waiting < UINT32_MAX ? (uint32_t)waiting : UINT32_MAX;
    const struct usage_steps *s = f->usage == NULL ? NULL : f->usage->steps;
    bool same = s == NULL ? queued == 0 && f->instances_count == 0
                          : queued == s->queued && f->instances_count == s->instances;
    struct usage_step *step = same ? NULL : step_now(&c->usages, now, f);
    if (step == NULL) {
        return;
    }
    f->usage->steps->queued = queued;
    f->usage->steps->instances = f->instances_count;
    step->queued = queued > step->queued ? queued : step->queued;
    step->instances = f->instances_count > step->instances ? f->instances_count : step->instances;
}

/* ---- For metrics ---- */

unsigned usage_rows(const struct core *c, struct usage_row out[USAGE_ROWS_MAX])
{
    const struct usage *const lists[] = {c->usages.active, c->usages.quiet};
    struct usage_row others = {.function = USAGE_OTHERS, .totals = c->usages.others};
    others.web = c->usages.others_web.statuses[0].status != 0 ? &c->usages.others_web : NULL;
    unsigned count = 0;
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        for (const struct usage *u = lists[i]; u != NULL; u = u->next) {
            const struct function_state *f = u->function;
            struct usage_row *row = u->named != NULL ? &out[count++] : &others;
            if (u->named != NULL) {
                *row = (struct usage_row){.function = f->name, .totals = u->totals};
                row->web = u->web != NULL ? &u->web->totals : NULL;
            }
            row->calls_queued += f->queued;
            row->durable_queued += f->jobs->waiting;
            row->instances += f->instances_count;
        }
    }
    if (c->leader && c->usages.others_used) {
        out[count++] = others;
    }
    return count;
}
