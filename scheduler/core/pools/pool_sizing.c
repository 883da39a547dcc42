#include "scheduler/core/pools/pool_sizing.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/pools/pool_census.h"
#include "scheduler/placement/pool_bursts.h"
#include "scheduler/placement/pool_forecast.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    SECOND_US = 1000000,
    LEARNING_BOOTS = 4,
    LEARNING_MS_MAX = 240000,
    START_PATIENCE_US = 30000000,
};

struct pool_sizing {
    char name[NAME_BYTES_MAX + 1];
    struct pool_forecast forecast;
    struct pool_bursts bursts;
    struct pool_peaks peaks;
    struct pool_anchor anchor;
    uint32_t packed_last; /* machines, by the census before */
    uint64_t noted_us;    /* the forecast has the seconds until then */
    uint64_t needed_us;   /* when the pool last had no surplus */
    struct pool_figures figures;
    struct name leavers[PLAN_LEAVERS_MAX], emptiest;
    uint32_t leavers_count;
    UT_hash_handle hh;
};

struct pool_sizings {
    struct pool_sizing *all;
    struct pool_census census;
    bool counting;
    uint64_t due_us;
    uint64_t signature; /* of the pools that the census began with */
};

static struct pool_sizing *sizing_find(const struct core *c, const char *name)
{
    struct pool_sizing *z = nullptr;
    if (c->sizings != nullptr) {
        HASH_FIND_STR(c->sizings->all, name, z);
    }
    return z;
}

static uint32_t present_in(const struct core *c, const struct catalog_pool *p)
{
    const struct pool_counts counts = pool_count(c, p);
    return counts.serving + counts.booting;
}

static uint64_t keep_ms_of(const struct catalog_pool *p)
{
    return p->spec.idle_ms != 0 ? p->spec.idle_ms : pool_keep_ms(pool_boot_ms(p));
}

static uint32_t spare_milli_of(const struct catalog_pool *p)
{
    return p->spec.spare_milli != 0 ? p->spec.spare_milli : POOL_SPARE_MILLI_DEFAULT;
}

/* ---- The census ---- */

/* The machines that are there count as needed until the forecast has some history. */
static struct pool_sizing *sizing_get(struct core *c, struct core_time now,
                                      const struct catalog_pool *p)
{
    struct pool_sizing *z = sizing_find(c, p->name);
    if (z == nullptr) {
        z = mem_must(mem_zalloc(1, sizeof *z));
        memcpy(z->name, p->name, sizeof z->name);
        z->noted_us = now.mono_us;
        z->anchor = (struct pool_anchor){.machines = present_in(c, p), .found = true};
        const uint64_t ms = LEARNING_BOOTS * pool_boot_ms(p);
        const struct pool_peak found = {
            z->anchor.machines, now.mono_us + (ms < LEARNING_MS_MAX ? ms : LEARNING_MS_MAX) * 1000};
        pool_peaks_note(&z->peaks, found, keep_ms_of(p));
        HASH_ADD_STR(c->sizings->all, name, z);
    }
    return z;
}

static void sizings_prune(struct core *c, bool all)
{
    struct pool_sizing *z, *next;
    HASH_ITER(hh, c->sizings->all, z, next) {
        const struct catalog_pool *p = catalog_pool_find(&c->catalog, z->name);
        if (all || p == nullptr || !p->spec.managed) {
            HASH_DEL(c->sizings->all, z);
            mem_free(z);
        }
    }
}

static void census_begin(struct core *c, struct core_time now)
{
    struct pool_sizings *s = c->sizings;
    pool_census_begin(&s->census, c, s->due_us - SECOND_US + 1);
    for (uint32_t k = 0; k < s->census.list.count; k++) {
        const struct pool_figures *last = &sizing_get(c, now, s->census.list.pools[k])->figures;
        s->census.loads[k].prepared = last->growth > 1 && !last->bursts ? last->prepared : 0;
    }
    s->counting = true;
    s->due_us = now.mono_us + SECOND_US;
}

static void name_set(char out[NAME_BYTES_MAX + 1], const char *name)
{
    (void)snprintf(out, NAME_BYTES_MAX + 1, "%s", name != nullptr ? name : "");
}

/* A size that only min asks for is no anchor. */
static void anchor_follow(struct pool_sizing *z, const struct catalog_pool *p, uint32_t needed)
{
    const double level = pool_forecast_level(&z->forecast);
    if (needed >= z->anchor.machines || needed >= z->peaks.peaks[0].machines) {
        z->anchor = (struct pool_anchor){needed > p->spec.min ? needed : 0, level, false};
    } else if (z->forecast.seconds <= pool_boot_ms(p) / 1000) {
        z->anchor.level = level; /* of the machines that this leader has found */
    }
}

/* A queue of short calls brings a machine only by raising the quantile. */
static uint32_t needed_in_bursts(const struct pool_sizing *z, const struct catalog_pool *p,
                                 const struct plan_pool *plan)
{
    const uint32_t held = pool_bursts_machines(&z->bursts, spare_milli_of(p));
    const uint32_t needed = plan->machines - (plan->lasting ? 0 : plan->coming);
    return needed > held ? needed : held;
}

static void result_take(struct pool_sizing *z, struct core_time now, const struct catalog_pool *p,
                        const struct pool_load *load, const struct plan_pool *packed)
{
    for (; z->noted_us <= now.mono_us; z->noted_us += SECOND_US) {
        pool_forecast_note(&z->forecast, load->work, packed->cause != nullptr, pool_boot_ms(p));
        pool_bursts_note(&z->bursts, pool_forecast_level(&z->forecast), packed->machines);
    }
    const bool bursts = p->spec.idle_ms == 0 && pool_bursts_recur(&z->bursts);
    const double growth = pool_forecast_growth(&z->forecast, spare_milli_of(p), pool_boot_ms(p));
    /* Attempts that end together leave resting instances beside the spare ones for one census. */
    const bool blip =
        packed->cause == nullptr && z->figures.known && packed->machines > z->packed_last;
    uint32_t needed = blip ? z->packed_last : packed->machines;
    needed = bursts ? needed_in_bursts(z, p, packed) : needed;
    z->packed_last = packed->machines;
    anchor_follow(z, p, needed);
    const uint32_t held = pool_forecast_held(&z->forecast, z->anchor, needed, pool_boot_ms(p));
    pool_peaks_note(&z->peaks, (struct pool_peak){held, now.mono_us}, keep_ms_of(p));
    z->figures = (struct pool_figures){.known = true,
                                       .bursts = bursts,
                                       .needed = needed,
                                       .load = pool_forecast_level(&z->forecast),
                                       .growth = growth,
                                       .prepared = pool_forecast_load(&z->forecast, growth),
                                       .busy = load->busy,
                                       .waiting = load->waiting,
                                       .backlog = load->backlog,
                                       .reserved = load->reserved,
                                       .lacking = packed->lacking,
                                       .spare = packed->spare,
                                       .refused = packed->refused,
                                       .grew_for = z->figures.grew_for};
    if (packed->cause != nullptr) {
        name_set(z->figures.grew_for.text, packed->cause);
    }
    name_set(z->figures.cause, packed->cause);
    name_set(z->figures.held_by, packed->held_by);
    z->figures.held_for = packed->held_for;
    name_set(z->emptiest.text, packed->emptiest);
    z->leavers_count = packed->leavers_count;
    for (uint32_t k = 0; k < z->leavers_count; k++) {
        name_set(z->leavers[k].text, packed->leavers[k]);
    }
}

/* 0: there is no managed pool. */
static uint64_t signature_of(const struct core *c)
{
    struct pool_list l;
    pool_list_init(&l, c);
    uint64_t signature = 0;
    for (uint32_t k = 0; k < l.count; k++) {
        signature =
            hash_fnv1a(signature + l.pools[k]->index, l.pools[k]->name, strlen(l.pools[k]->name));
    }
    return signature | (l.count > 0);
}

void pool_sizing_tick(struct core *c, struct core_time now)
{
    const uint64_t signature = signature_of(c);
    if (c->sizings == nullptr && (signature == 0 || !core_settled(c, now))) {
        return;
    }
    if (c->sizings == nullptr) {
        c->sizings = mem_must(mem_zalloc(1, sizeof *c->sizings));
        c->sizings->due_us = now.mono_us + SECOND_US; /* Adopted instances look busy until then. */
    }
    struct pool_sizings *s = c->sizings;
    if (signature != s->signature) {
        s->signature = signature;
        s->counting = false;
        sizings_prune(c, false);
        c->fleet_changes++;
    }
    if (signature == 0) {
        pool_sizing_clear(c);
        return;
    }
    if (!s->counting && now.mono_us >= s->due_us) {
        census_begin(c, now);
    }
    const enum census_outcome outcome =
        s->counting ? pool_census_step(&s->census, now) : CENSUS_VOID;
    s->counting = outcome == CENSUS_GOES_ON;
    for (uint32_t k = 0; outcome == CENSUS_DONE && k < s->census.list.count; k++) {
        const struct catalog_pool *p = s->census.list.pools[k];
        struct pool_sizing *z = sizing_get(c, now, p);
        result_take(z, now, p, &s->census.loads[k], &s->census.plan.pools[k]);
        z->needed_us =
            z->peaks.peaks[0].machines >= s->census.present[k] ? now.mono_us : z->needed_us;
    }
    /* What obstacles.c says of a waiting function depends on the state of the pools. */
    c->fleet_changes += outcome == CENSUS_DONE;
}

void pool_sizing_clear(struct core *c)
{
    if (c->sizings != nullptr) {
        sizings_prune(c, true);
        pool_census_close(&c->sizings->census);
        mem_free(c->sizings);
        c->sizings = nullptr;
    }
}

/* ---- Answers ---- */

struct pool_figures pool_sizing_figures(const struct core *c, struct core_time now,
                                        const struct catalog_pool *p)
{
    const struct pool_sizing *z = sizing_find(c, p->name);
    struct pool_figures out = z != nullptr ? z->figures : (struct pool_figures){.known = false};
    out.keep_ms = keep_ms_of(p);
    out.spare_milli = spare_milli_of(p);
    if (z != nullptr) {
        const uint64_t until_us = z->peaks.peaks[0].at_us + out.keep_ms * 1000;
        out.kept = z->peaks.peaks[0].machines;
        out.kept_left_ms = until_us > now.mono_us ? (until_us - now.mono_us) / 1000 : 0;
    }
    return out;
}

static void why_write(struct pool_want *w, const struct catalog_pool *p,
                      const struct pool_figures *f, uint32_t present)
{
    const uint32_t lacking = f->lacking + f->refused;
    if (present > pool_machines_max(p)) {
        (void)snprintf(w->why, sizeof w->why, "max is %u", pool_machines_max(p));
    } else if (w->machines < present) {
        (void)snprintf(w->why, sizeof w->why, "%u of %u machines were enough for %" PRIu64 " s",
                       f->kept > f->needed ? f->kept : f->needed, present, f->keep_ms / 1000);
    } else if (f->cause[0] != '\0') {
        (void)snprintf(w->why, sizeof w->why,
                       "%u instance%s no capacity, first of %.64s; %" PRIu64 " invocation%s",
                       lacking, lacking == 1 ? " has" : "s have", f->cause, f->waiting,
                       f->waiting == 1 ? " waits" : "s wait");
    } else if (w->machines <= p->spec.min) {
        (void)snprintf(w->why, sizeof w->why, "min is %u", p->spec.min);
    } else if (f->bursts) {
        (void)snprintf(w->why, sizeof w->why, "recent bursts needed %u machines", f->needed);
    } else if (f->prepared > f->load) {
        (void)snprintf(w->why, sizeof w->why,
                       "the load of %.2f machines may grow to %.2f within a boot time", f->load,
                       f->prepared);
    } else {
        (void)snprintf(w->why, sizeof w->why, "its instances need %u machine%s", f->needed,
                       f->needed == 1 ? "" : "s");
    }
}

struct pool_want pool_sizing_want(const struct core *c, struct core_time now,
                                  const struct catalog_pool *p)
{
    const struct pool_sizing *z = sizing_find(c, p->name);
    const struct pool_figures f = pool_sizing_figures(c, now, p);
    const struct pool_counts n = pool_count(c, p);
    const uint32_t present = n.serving + n.booting, max = pool_machines_max(p);
    /* A lost machine counts as one of the pool's, but work does not wait for its return. */
    const uint32_t lost = f.cause[0] != '\0' && !pool_is_braked(&n) ? n.lost : 0;
    const uint32_t target =
        f.known ? pool_peaks_target(&z->peaks, f.needed, present) + lost : present;
    const uint32_t least = target > p->spec.min ? target : p->spec.min;
    struct pool_want w = {.machines = least < max ? least : max, .at_max = f.refused > 0};
    why_write(&w, p, &f, present);
    return w;
}

static const struct catalog_machine *if_serves(const struct core *c, const struct catalog_pool *p,
                                               const char *name)
{
    const struct catalog_machine *m = catalog_machine_find(&c->catalog, name);
    return m != nullptr && m->pool == p && machine_serves(c, m) ? m : nullptr;
}

/* A drain cancels the starts on its node, and their calls would wait for a second start. */
static bool is_spared(const struct core *c, const struct pool_sizing *z, const char *name)
{
    const struct node *n = node_find(c, name);
    const struct instance *i = n == nullptr ? nullptr : n->instances;
    while (i != nullptr && i->state != INSTANCE_STARTING) {
        i = i->node_next;
    }
    return i != nullptr && c->round_us - z->needed_us < START_PATIENCE_US;
}

const struct catalog_machine *pool_sizing_emptiest(const struct core *c,
                                                   const struct catalog_pool *p)
{
    const struct pool_sizing *z = sizing_find(c, p->name);
    const struct catalog_machine *found = nullptr;
    for (uint32_t k = 0; z != nullptr && k < z->leavers_count && found == nullptr; k++) {
        found = is_spared(c, z, z->leavers[k].text) ? nullptr : if_serves(c, p, z->leavers[k].text);
    }
    if (found != nullptr || pool_count(c, p).serving <= pool_machines_max(p)) {
        return found;
    }
    found = z != nullptr ? if_serves(c, p, z->emptiest.text) : nullptr;
    for (const struct catalog_machine *m = p->machines; m != nullptr && found == nullptr;
         m = m->next) {
        found = machine_serves(c, m) ? m : nullptr;
    }
    return found;
}

void pool_sizing_put(const struct core *c, const struct catalog_pool *p, struct table *t)
{
    put_number(t, "wanted", p->spec.managed ? pool_sizing_want(c, t->now, p).machines : 0);
}
