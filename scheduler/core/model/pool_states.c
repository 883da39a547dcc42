#include "scheduler/core/model/pool_states.h"

#include "common/mem.h"
#include "scheduler/core/base/core_internal.h"

#include <stdio.h>
#include <string.h>

/* An `add` that a former leader ordered may still be under way. */
enum { INHERITED_DOUBT_MS = 5 * 60 * 1000 };

struct pool_watch *pool_watch_find(const struct core *c, const char *pool)
{
    struct pool_watch *w = nullptr;
    if (c->pools != nullptr) {
        HASH_FIND_STR(c->pools->pools, pool, w);
    }
    return w;
}

struct machine_watch *machine_watch_find(const struct pool_watch *w, const char *name)
{
    struct machine_watch *m = nullptr;
    if (w != nullptr) {
        HASH_FIND_STR(w->machines, name, m);
    }
    return m;
}

struct machine_watch *machine_watch_get(struct pool_watch *w, const char *name)
{
    struct machine_watch *m = machine_watch_find(w, name);
    if (m == nullptr) {
        m = mem_must(mem_zalloc(1, sizeof *m));
        (void)snprintf(m->name, sizeof m->name, "%s", name);
        HASH_ADD_STR(w->machines, name, m);
    }
    return m;
}

static void machines_inherit(const struct core *c, struct core_time now,
                             const struct catalog_pool *p, struct pool_watch *w)
{
    const uint64_t now_ms = core_wall_ms(c, now);
    for (const struct catalog_machine *m = p->machines; m != nullptr; m = m->next) {
        const uint64_t until_ms =
            (m->state == MACHINE_WANTED ? now_ms : m->since_ms) + INHERITED_DOUBT_MS;
        if (m->joined_ms == 0 && until_ms > now_ms) {
            machine_watch_get(w, m->name)->doubt_until_us =
                now.mono_us + (until_ms - now_ms) * 1000;
        }
    }
}

struct pool_watch *pool_watch_get(struct core *c, struct core_time now,
                                  const struct catalog_pool *p)
{
    if (c->pools == nullptr) {
        c->pools = mem_must(mem_zalloc(1, sizeof *c->pools));
    }
    c->pools->now = now;
    struct pool_watch *w = pool_watch_find(c, p->name);
    if (w == nullptr) {
        w = mem_must(mem_zalloc(1, sizeof *w));
        memcpy(w->name, p->name, sizeof w->name);
        w->began_us = now.mono_us;
        HASH_ADD_STR(c->pools->pools, name, w);
        machines_inherit(c, now, p, w);
    }
    if (w->index != p->index) {
        w->index = p->index;
        w->changed_us = now.mono_us;
        w->due_us = w->template.due_us = 0;
        pool_watch_retry(w);
    }
    return w;
}

void pool_watch_retry(struct pool_watch *w)
{
    w->add_fault = (struct provider_fault){.count = 0};
    w->list_fault.until_us = 0;
    w->bad_in_a_row = 0;
    for (struct machine_watch *m = w->machines; m != nullptr; m = m->hh.next) {
        m->removal.until_us = 0;
        m->bad_before = 0;
    }
}

bool pool_has_runner(const struct pool_watch *w, struct core_time now)
{
    return w != nullptr && w->polled_us != 0 &&
           now.mono_us < w->polled_us + SECONDS_US(POOL_RUNNER_SILENT_S);
}

void machine_watch_free(struct pool_watch *w, struct machine_watch *m)
{
    HASH_DEL(w->machines, m);
    mem_free(m);
}

void pool_watch_free(struct core *c, struct pool_watch *w)
{
    struct machine_watch *m, *next;
    HASH_ITER(hh, w->machines, m, next) {
        machine_watch_free(w, m);
    }
    if (w->template.placed != nullptr) {
        fleet_node_remove(c->fleet, w->template.placed);
    }
    arena_close(&w->template.arena);
    HASH_DEL(c->pools->pools, w);
    mem_free(w);
}

void pool_states_clear(struct core *c)
{
    if (c->pools == nullptr) {
        return;
    }
    struct pool_watch *w, *next;
    HASH_ITER(hh, c->pools->pools, w, next) {
        pool_watch_free(c, w);
    }
    mem_free(c->pools);
    c->pools = nullptr;
}
