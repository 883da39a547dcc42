/* The rows of `skep why` about node pools: the numbers behind a pool's size, and what each pool can
 * do for a function that waits. */
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/core/pools/pool_sizing.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/pool_fit.h"

#include <inttypes.h>
#include <string.h>

#define POOL_PREFIX "pool/"

static const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

static uint64_t seconds(uint64_t ms)
{
    return (ms + 999) / 1000;
}

static uint64_t milli(double value)
{
    return (uint64_t)(value * 1000 + 0.5);
}

static void say_count(struct line *l, uint32_t count, const char *what)
{
    if (count > 0) {
        line_say(l, ", %u %s", count, what);
    }
}

static void say_boot(struct line *l, const struct core *c, const struct catalog_pool *p,
                     struct core_time now)
{
    const struct catalog_machine *m = p->machines;
    while (m != nullptr && m->state != MACHINE_WANTED && m->state != MACHINE_BOOTING) {
        m = m->next;
    }
    const uint64_t now_ms = core_wall_ms(c, now);
    if (m != nullptr && now_ms >= m->created_ms) {
        line_say(l, " for up to %" PRIu64 " s", (now_ms - m->created_ms) / 1000);
    }
}

static void size_row(const struct core *c, const struct catalog_pool *p, const char *subject,
                     struct table *t)
{
    const struct pool_counts n = pool_count(c, p);
    const struct pool_want want = pool_sizing_want(c, t->now, p);
    struct line l = {.text = ""};
    line_say(&l, "%u machine%s: %u ready", n.all, plural(n.all), n.serving);
    say_count(&l, n.booting, "booting");
    say_boot(&l, c, p, t->now);
    say_count(&l, n.leaving, "leaving");
    say_count(&l, n.lost, "lost");
    say_count(&l, n.held, "cordoned or drained");
    say_count(&l, n.removing, "being removed");
    if (p->spec.managed) {
        line_say(&l, "; wants %u (min %u, max %u)", want.machines, p->spec.min, p->spec.max);
    } else {
        line_say(&l, "; the pool has no max, so the leader does not size it");
    }
    line_row(t, subject, "pool_size", &l);
    put_number(t, "machines", n.all);
    put_number(t, "ready", n.serving);
    put_number(t, "booting", n.booting);
    put_number(t, "leaving", n.leaving);
    if (p->spec.managed) {
        put_number(t, "wanted", want.machines);
        put_number(t, "min", p->spec.min);
        put_number(t, "max", p->spec.max);
    }
}

static void demand_row(const struct catalog_pool *p, const struct pool_figures *f,
                       const char *subject, struct table *t)
{
    struct line l = {.text = ""};
    line_say(&l,
             "its functions have %" PRIu64 " busy instance%s, and need %" PRIu64
             " more for %" PRIu64 " waiting invocation%s and %" PRIu64
             " for scaling.min, buffers and rollouts",
             f->busy, plural(f->busy), f->backlog, f->waiting, plural(f->waiting), f->reserved);
    if (!pool_size_is_known(p)) {
        line_say(&l, "; the size of a machine is not known until the first has joined");
    }
    line_row(t, subject, "pool_demand", &l);
    put_number(t, "busy", f->busy);
    put_number(t, "backlog", f->backlog);
    put_number(t, "waiting", f->waiting);
    put_number(t, "reserved", f->reserved);
}

static void growth_row(const struct catalog_pool *p, const struct pool_figures *f,
                       const char *subject, struct table *t)
{
    struct line l = {.text = ""};
    const char *boot = p->boot_ms != 0 ? "measured" : "assumed";
    if (f->bursts) {
        line_say(&l,
                 "the load comes in bursts, so the pool holds the machines that were enough in "
                 "%.10g%% of the last 10 minutes",
                 (double)f->spare_milli / 10);
    } else if (milli(f->prepared) <= milli(f->load)) {
        line_say(&l,
                 "the pool keeps no spare capacity, since it expects no more load while a machine "
                 "boots (%" PRIu64 " s, %s); the load fills %.2f machines",
                 seconds(pool_boot_ms(p)), boot, f->load);
    } else {
        line_say(&l,
                 "the load fills %.2f machines, and the pool prepares for %.2f: while a machine "
                 "boots (%" PRIu64 " s, %s), the load may grow %.2f times, which was enough in "
                 "%.10g%% of the time",
                 f->load, f->prepared, seconds(pool_boot_ms(p)), boot, f->growth,
                 (double)f->spare_milli / 10);
    }
    line_row(t, subject, "pool_growth", &l);
    put_number(t, "spare_milli", f->spare_milli);
    put_number(t, "boot_ms", pool_boot_ms(p));
    put_number(t, "growth_milli", milli(f->growth));
    put_number(t, "load_milli", milli(f->load));
    put_number(t, "prepared_milli", milli(f->prepared));
}

static void need_row(const struct core *c, const struct catalog_pool *p,
                     const struct pool_figures *f, const char *subject, struct table *t)
{
    const struct pool_counts n = pool_count(c, p);
    struct line l = {.text = ""};
    line_say(&l, "beside the other nodes, it needs %u machine%s now", f->needed, plural(f->needed));
    if (f->lacking + f->spare > 0) {
        line_say(&l, ", with capacity for %u more instance%s and %u spare", f->lacking,
                 plural(f->lacking), f->spare);
    }
    if (f->cause[0] != '\0') {
        line_say(&l, "; %s waits for a machine", f->cause);
    }
    if (f->refused > 0) {
        line_say(&l, "; max leaves %u instance%s without capacity", f->refused, plural(f->refused));
    }
    if (f->held_by[0] != '\0' && f->held_for != STAY_CAPACITY) {
        line_say(&l, "; the emptiest machine stays for the %s of %s",
                 f->held_for == STAY_SPREAD ? "placement.spread" : "scaling.idle", f->held_by);
    }
    if (f->kept > f->needed && n.serving + n.booting > f->needed) {
        line_say(&l, "; it keeps up to %u for another %" PRIu64 " s (idle is %" PRIu64 " s)",
                 f->kept, seconds(f->kept_left_ms), seconds(f->keep_ms));
    }
    line_row(t, subject, "pool_need", &l);
    put_number(t, "needed", f->needed);
    put_number(t, "lacking", f->lacking);
    put_number(t, "spare", f->spare);
    put_number(t, "refused", f->refused);
    put_number(t, "kept", f->kept);
    put_number(t, "kept_left_ms", f->kept_left_ms);
    put_number(t, "idle_ms", f->keep_ms);
}

static void replacement_row(const struct core *c, const struct catalog_pool *p, const char *subject,
                            struct table *t)
{
    const struct pool_counts n = pool_count(c, p);
    const struct pool_watch *w = pool_watch_find(c, p->name);
    const uint32_t outdated = n.outdated + n.leaving_outdated;
    if (w == nullptr || outdated == 0 || p->deleting) {
        return;
    }
    struct line l = {.text = ""};
    line_say(&l, "%u machine%s outdated; ", outdated, outdated == 1 ? " is" : "s are");
    if (w->stalled[0] != '\0') {
        line_say(&l, "%s", w->stalled);
    } else {
        line_say(&l, "each stays until its successor serves");
    }
    if (w->stalled[0] == '\0' && n.all >= p->spec.max && p->spec.max > 0) {
        line_say(&l, ", so the pool exceeds its max of %u by one machine", p->spec.max);
    }
    line_row(t, subject, "pool_replacement", &l);
    put_number(t, "outdated", outdated);
}

static void backoff_row(const struct core *c, const struct catalog_pool *p, const char *subject,
                        struct table *t)
{
    const struct pool_watch *w = pool_watch_find(c, p->name);
    if (w == nullptr || w->bad_in_a_row < 2 || p->deleting) {
        return;
    }
    struct line l = {.text = ""};
    line_say(&l,
             "new machines were faulty, %u times in a row, so they are replaced more slowly: check "
             "their image, then run skep pool resume %s",
             w->bad_in_a_row, p->name);
    line_row(t, subject, "pool_obstacle", &l);
}

bool why_names_pool(const char *subject)
{
    return strncmp(subject, POOL_PREFIX, strlen(POOL_PREFIX)) == 0;
}

void why_pool(const struct core *c, const char *subject, struct table *t)
{
    const struct catalog_pool *p =
        why_names_pool(subject) ? catalog_pool_find(&c->catalog, subject + strlen(POOL_PREFIX))
                                : nullptr;
    if (p == nullptr) {
        return;
    }
    size_row(c, p, subject, t);
    const struct pool_figures f = pool_sizing_figures(c, t->now, p);
    if (p->spec.managed && f.known) {
        demand_row(p, &f, subject, t);
        growth_row(p, &f, subject, t);
        need_row(c, p, &f, subject, t);
    }
    replacement_row(c, p, subject, t);
    backoff_row(c, p, subject, t);
    char why[REASON_BYTES_MAX];
    if (p->spec.managed && pool_obstacle(c, p, why) != nullptr) {
        struct line l = {.text = ""};
        line_say(&l, "it cannot add a machine: %s", why);
        line_row(t, subject, "pool_obstacle", &l);
    }
}

void why_pools_for(const struct core *c, const struct function_state *f, const char *subject,
                   struct table *t)
{
    struct pool_list list;
    pool_list_init(&list, c);
    const uint64_t taking = pool_list_taking(&list, c, f);
    for (uint32_t k = 0; k < list.count; k++) {
        const struct catalog_pool *p = list.pools[k];
        const struct pool_prospect prospect = pool_prospect_in(c, p, f, (taking >> k & 1) != 0);
        struct line l = {.text = ""};
        line_say(&l, "%s", prospect.text);
        if (prospect.fits) {
            line_say(&l, "; see skep why " POOL_PREFIX "%s", p->name);
        }
        line_row(t, subject, "pool", &l);
        put(t, "pool", VALUE_TEXT, p->name);
        put(t, "fits", VALUE_TEXT, pool_failing(c, p, f) != 0 ? "never" : "not_now");
    }
}
