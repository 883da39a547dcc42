#include "scheduler/core/model/usage.h"

#include "common/share.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage_accounts.h"
#include "scheduler/core/model/usage_levels.h"
#include "scheduler/core/stats/activity_copies.h"
#include "scheduler/core/stats/failures.h"
#include "scheduler/core/stats/meter.h"

#include <stdcountof.h>

enum { TICK_MAX = 64 };

const uint64_t usage_bounds_us[USAGE_BOUNDS] = {
    500,    1000,   2500,    5000,    10000,   25000,    50000,    100000,
    250000, 500000, 1000000, 2500000, 5000000, 10000000, 60000000, 600000000};

/* ---- Life ---- */

static void usage_free(struct core *c, struct usage *u)
{
    struct usages *all = &c->usages;
    struct usage **list = u->meter != nullptr ? &all->active : &all->quiet;
    DL_DELETE(*list, u);
    all->named -= u->named != nullptr;
    if (u->named != nullptr && --u->named->named == 0) {
        HASH_DEL(all->shares, u->named);
        mem_free(u->named);
    }
    usage_account_close(c, u);
    u->function->usage = nullptr;
    mem_free(u->web);
    meter_free(c, &u->meter);
    mem_free(u);
}

static void queued_set(struct core *c, struct function_state *f, uint64_t queued)
{
    const struct meter *own = f->usage == nullptr ? nullptr : f->usage->meter;
    const uint64_t before = own == nullptr ? 0 : own->levels[SERIES_QUEUED];
    struct meter *meters[USAGE_METERS_MAX];
    const size_t count = queued == before ? 0 : usage_meters(c, f, nullptr, meters);
    for (size_t k = 0; k < count; k++) {
        meter_level_set(c, meters[k], SERIES_QUEUED,
                        meters[k]->levels[SERIES_QUEUED] - before + queued);
    }
}

void usage_forget(struct core *c, struct function_state *f)
{
    if (f->usage != nullptr) {
        queued_set(c, f, 0);
        usage_free(c, f->usage);
    }
}

void usage_role_lost(struct core *c)
{
    for (struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        meter_free(c, &n->meter);
    }
    for (struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        meter_free(c, &n->meter);
    }
    meter_free(c, &c->usages.cluster);
    c->usages.settled_ms = 0;
    usage_accounts_end(c);
}

static struct usage_share *share_find(const struct usages *all, const struct name *space)
{
    struct usage_share *share;
    HASH_FIND_STR(all->shares, space->text, share);
    return share;
}

/* Whether the namespace can name another function. A quiet function gives up its totals for that,
 * if it is of the same namespace or of a namespace that has more. */
static bool place_make(struct core *c, const struct name *space)
{
    const struct usages *all = &c->usages;
    const struct usage_share *share = share_find(all, space);
    const uint32_t own = share == nullptr ? 0 : share->named;
    if (share_fits((struct share_use){own + 1, all->named + 1}, USAGE_NAMED_MAX)) {
        return true;
    }
    for (struct usage *u = all->quiet; u != nullptr; u = u->next) {
        const struct share_use without = {own + 1, all->named};
        if (u->named == share || (u->named->named > own && share_fits(without, USAGE_NAMED_MAX))) {
            usage_free(c, u);
            return true;
        }
    }
    return false;
}

static void usage_name(struct core *c, struct usage *u)
{
    struct usages *all = &c->usages;
    struct name space;
    qname_namespace(u->function->name, &space);
    if (u->named == nullptr && place_make(c, &space)) {
        u->named = share_find(all, &space);
        if (u->named == nullptr && (u->named = mem_zalloc(1, sizeof *u->named)) != nullptr) {
            u->named->space = space;
            HASH_ADD_STR(all->shares, space.text, u->named);
        }
        if (u->named != nullptr) {
            u->named->named++;
            all->named++;
        }
    }
    all->others_used = all->others_used || u->named == nullptr;
}

static bool usage_activate(struct core *c, struct function_state *f)
{
    struct usages *all = &c->usages;
    struct usage *u = f->usage != nullptr ? f->usage : mem_zalloc(1, sizeof *u);
    if (u == nullptr) {
        return false;
    }
    u->function = f;
    if (!usage_account_open(c, u) || !meter_ensure(&u->meter, ACTIVITY_FUNCTION, f->name)) {
        usage_account_close(c, u);
        mem_free(u != f->usage ? u : nullptr);
        return false;
    }
    if (f->usage != nullptr) {
        DL_DELETE(all->quiet, u);
    }
    u->used_ms = all->now_ms;
    f->usage = u;
    DL_APPEND(all->active, u);
    usage_name(c, u);
    return true;
}

static void usage_renew(struct core *c, struct usage *u)
{
    u->used_ms = c->usages.now_ms;
    DL_DELETE(c->usages.active, u);
    DL_APPEND(c->usages.active, u);
    usage_name(c, u);
}

size_t usage_meters(struct core *c, struct function_state *f, struct node *n,
                    struct meter *out[USAGE_METERS_MAX])
{
    struct usages *all = &c->usages;
    f = f->base != nullptr ? f->base : f;
    if (((f->usage == nullptr || f->usage->meter == nullptr) && !usage_activate(c, f)) ||
        !meter_ensure(&f->space->meter, ACTIVITY_NAMESPACE, f->space->name.text) ||
        !meter_ensure(&all->cluster, ACTIVITY_CLUSTER, "") ||
        (n != nullptr && !meter_ensure(&n->meter, ACTIVITY_NODE, n->name))) {
        return 0;
    }
    if (f->usage->used_ms / SERIES_STEP_MS != all->now_ms / SERIES_STEP_MS) {
        usage_renew(c, f->usage);
    }
    out[0] = f->usage->meter;
    out[1] = f->space->meter;
    out[2] = all->cluster;
    out[3] = n == nullptr ? nullptr : n->meter;
    return n == nullptr ? 3 : 4;
}

static void quiet_find(struct core *c)
{
    struct usages *all = &c->usages;
    for (unsigned i = 0; i < TICK_MAX && all->active != nullptr; i++) {
        struct usage *u = all->active;
        if (all->now_ms - u->used_ms < USAGE_QUIET_MS) {
            return;
        }
        if (u->meter->levels[SERIES_QUEUED] > 0 || function_instances_all(u->function) > 0) {
            usage_renew(c, u);
        } else if (u->named != nullptr) {
            DL_DELETE(all->active, u);
            DL_APPEND(all->quiet, u);
            meter_free(c, &u->meter);
            usage_account_close(c, u);
        } else {
            usage_free(c, u);
        }
    }
}

void usage_tick(struct core *c, struct core_time now)
{
    struct usages *all = &c->usages;
    all->now_ms = now.unix_ms;
    if (all->settled_ms > now.unix_ms || (all->settled_ms == 0 && core_settled(c, now))) {
        all->settled_ms = now.unix_ms;
    }
    if (meter_ensure(&all->cluster, ACTIVITY_CLUSTER, "")) {
        meter_level_set(c, all->cluster, SERIES_SEEN, SERIES_SEEN_LEVEL);
    }
    meters_tick(c);
    usage_accounts_tick(c, now);
    quiet_find(c);
    activity_copies_tick(c);
}

void usage_flush(struct core *c, struct core_time now)
{
    if (c->leader) {
        c->usages.now_ms = now.unix_ms;
        meters_flush(c);
        activity_copies_tick(c);
        usage_levels_flush(c);
        usage_accounts_flush(c, now);
    }
}

/* ---- Counting ---- */

static struct usage_totals *totals_of(struct core *c, struct usage *u)
{
    return u->named != nullptr ? &u->totals : &c->usages.others;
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

static size_t range_of(uint64_t us)
{
    size_t range = 0;
    while (range < USAGE_BOUNDS && us > usage_bounds_us[range]) {
        range++;
    }
    return range;
}

void usage_ended(struct core *c, struct core_time now, struct function_state *f,
                 const struct usage_end *end)
{
    if (f->hold != HOLD_NONE) {
        return; /* What users do in their sandboxes says nothing about the function. */
    }
    const struct attempt *a = end->attempt;
    const struct instance *i =
        a == nullptr || a->sent_us == 0 ? nullptr : instance_find(c, a->ran_on);
    struct meter *meters[USAGE_METERS_MAX];
    outages_note_end(now, f, end);
    c->usages.now_ms = now.unix_ms;
    struct node *n = i == nullptr ? nullptr : i->node;
    if (end->reported != nullptr) {
        i = instance_find(c, end->reported->instance);
        n = node_find(c, end->reported->node);
    }
    const size_t count = c->leader ? usage_meters(c, f, n, meters) : 0;
    if (count == 0) {
        return;
    }
    const uint64_t us = usage_end_us(now, end);
    const uint32_t times = end->more + 1;
    for (size_t k = 0; k < count; k++) {
        uint64_t *counts = meter_counts(c, meters[k]);
        counts[SERIES_CALLS] += times;
        counts[SERIES_FAILURES] += end->code != STATUS_OK ? times : 0;
        usage_spread_add(&meters[k]->step.durations[SERIES_OF_CALLS], us, end->refused ? 0 : times);
    }
    if (!end->refused) {
        usage_account_add(f->usage, LEDGER_CALLS, times);
        usage_accounts_note_change(c);
    }
    struct usage_totals *totals = totals_of(c, f->usage);
    (end->durable ? totals->attempts : totals->calls)[outcome_of(end)] += times;
    totals->durations[range_of(us)] += end->refused ? 0 : times;
    totals->duration_us += us * times;
    if (end->code != STATUS_OK || end->http_status >= 500 ||
        (a != nullptr && attempt_has_failed(a, end->code))) {
        failures_note(c, now, f, i, end);
    }
}

void usage_started(struct core *c, struct core_time now, struct function_state *f, struct node *n)
{
    struct meter *meters[USAGE_METERS_MAX];
    c->usages.now_ms = now.unix_ms;
    const size_t count = usage_meters(c, f, n, meters);
    for (size_t k = 0; k < count; k++) {
        meter_counts(c, meters[k])[SERIES_COLD_STARTS]++;
    }
    if (count > 0) {
        totals_of(c, (f->base != nullptr ? f->base : f)->usage)->cold_starts++;
    }
}

static void web_totals_add(struct web_totals *t, const struct web_count *count)
{
    size_t at = 0;
    while (at < USAGE_STATUSES_MAX && t->statuses[at].status != 0 &&
           t->statuses[at].status != count->status) {
        at++;
    }
    if (at < USAGE_STATUSES_MAX && count->status != 0) {
        t->statuses[at].status = count->status;
        t->statuses[at].count += count->count;
    } else {
        t->other_statuses += count->count;
    }
    const uint64_t us = count->us / count->count + (count->us % count->count != 0);
    t->durations[range_of(us)] += count->count;
    t->duration_us += count->us;
}

/* Statuses below 300, among them 101, count as 2xx. */
void usage_requests(struct core *c, struct core_time now, struct function_state *f,
                    const struct web_count *count)
{
    struct meter *meters[USAGE_METERS_MAX];
    c->usages.now_ms = now.unix_ms;
    const size_t meters_count = usage_meters(c, f, nullptr, meters);
    struct usage *u = meters_count > 0 ? f->usage : nullptr;
    if (u == nullptr ||
        (u->web == nullptr && (u->web = mem_zalloc(1, sizeof *u->web)) == nullptr)) {
        return;
    }
    const enum series_value class = count->status < 300   ? SERIES_HTTP_2XX
                                    : count->status < 400 ? SERIES_HTTP_3XX
                                    : count->status < 500 ? SERIES_HTTP_4XX
                                                          : SERIES_HTTP_5XX;
    for (size_t k = 0; k < meters_count; k++) {
        meter_counts(c, meters[k])[class] += count->count;
        usage_spread_add(&meters[k]->step.durations[SERIES_OF_REQUESTS], count->us / count->count,
                         count->count);
    }
    web_totals_add(u->named != nullptr ? u->web : &c->usages.others_web, count);
}

void usage_look(struct core *c, struct core_time now, struct function_state *f)
{
    c->usages.now_ms = now.unix_ms;
    queued_set(c, f, f->queued + f->named + f->jobs->waiting);
}

/* ---- For metrics ---- */

unsigned usage_rows(const struct core *c, struct usage_row out[USAGE_ROWS_MAX])
{
    const struct usage *const lists[] = {c->usages.active, c->usages.quiet};
    struct usage_row others = {.function = USAGE_OTHERS, .totals = c->usages.others};
    others.web = c->usages.others_web.statuses[0].status != 0 ? &c->usages.others_web : nullptr;
    unsigned count = 0;
    for (size_t i = 0; i < countof(lists); i++) {
        for (const struct usage *u = lists[i]; u != nullptr; u = u->next) {
            const struct function_state *f = u->function;
            struct usage_row *row = u->named != nullptr ? &out[count++] : &others;
            if (u->named != nullptr) {
                *row = (struct usage_row){.function = f->name, .totals = u->totals};
                row->web = u->web;
            }
            row->calls_queued += f->queued + f->named;
            row->durable_queued += f->jobs->waiting;
            row->instances += function_instances_all(f);
        }
    }
    if (c->leader && c->usages.others_used) {
        out[count++] = others;
    }
    return count;
}
