/* The queries for pools and machines, and the same figures for metrics. */
#include "common/mem.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/pools/pool_tally.h"
#include "scheduler/core/query/query_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Sets *problem to the text that explains the state; it may be empty. */
static const char *pool_state(const struct core *c, const struct catalog_pool *p,
                              const struct table *t, char problem[REASON_BYTES_MAX])
{
    const struct pool_counts n = pool_count(c, p);
    problem[0] = '\0';
    const bool blocked = (p->spec.managed || p->paused) && pool_obstacle(c, p, problem) != nullptr;
    if (p->paused || p->deleting) {
        return p->paused ? "paused" : "deleting";
    }
    if (blocked) {
        return pool_has_runner(pool_watch_find(c, p->name), t->now) ? "backoff" : "no_runner";
    }
    if (p->spec.managed && pool_is_braked(&n)) {
        (void)snprintf(problem, REASON_BYTES_MAX,
                       "%u nodes are lost, so none is replaced; give them up with skep node remove",
                       n.lost + n.leaving_lost);
    }
    return "ok";
}

static void pool_row(const struct core *c, struct table *t, const struct catalog_pool *p)
{
    const struct pool_counts n = pool_count(c, p);
    const struct machine_size *size = pool_size(p);
    char problem[REASON_BYTES_MAX];
    row_begin(t);
    put(t, "name", VALUE_TEXT, p->name);
    put(t, "kind", VALUE_TEXT, p->spec.managed ? "managed" : "external");
    put(t, "state", VALUE_TEXT, pool_state(c, p, t, problem));
    put_number(t, "min", p->spec.min);
    put_number(t, "max", p->spec.max);
    put_number(t, "machines", n.all);
    put_number(t, "ready", n.serving);
    put_number(t, "booting", n.booting);
    put_number(t, "leaving", n.leaving + n.removing);
    put_number(t, "lost", n.lost);
    put_number(t, "outdated", n.outdated);
    pool_sizing_put(c, p, t);
    put_number(t, "cpu_millis", size->cpu_millis);
    put_number(t, "memory_bytes", size->memory_bytes);
    put_number(t, "gpus", size->gpu_count);
    put(t, "gpu_model", VALUE_TEXT, size->gpu_model);
    put(t, "size_from", VALUE_TEXT,
        p->learned != nullptr                              ? "node"
        : size->cpu_millis != 0 && size->memory_bytes != 0 ? "operator"
                                                           : "unknown");
    put(t, "problem", VALUE_TEXT, problem);
}

struct status ask_pools(const struct core *c, const struct query *, struct table *t,
                        struct errmsg *)
{
    for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
        pool_row(c, t, p);
    }
    return status_ok();
}

static void put_pairs(struct table *t, const char *key, const struct pair *pairs, size_t count)
{
    size_t size = 1, used = 0;
    for (size_t i = 0; i < count; i++) {
        size += strlen(pairs[i].key) + strlen(pairs[i].value) + 2;
    }
    char *text = mem_must(arena_zalloc(&t->arena, size, 1));
    for (size_t i = 0; i < count; i++) {
        used += (size_t)snprintf(text + used, size - used, "%s%s=%s", i == 0 ? "" : ",",
                                 pairs[i].key, pairs[i].value);
    }
    put(t, key, VALUE_TEXT, text);
}

static void volumes_put(struct table *t, const struct pool_watch *w)
{
    const struct volume_inventory none = {.disk_bytes = 0};
    const struct volume_inventory *v =
        w != nullptr && w->template.offer.volumes_count > 0 ? w->template.offer.volumes : &none;
    const size_t size = v->directories_count * (NAME_BYTES_MAX + 1) + 1;
    char *names = mem_must(arena_zalloc(&t->arena, size, 1));
    for (size_t i = 0, used = 0; i < v->directories_count; i++) {
        used += (size_t)snprintf(names + used, size - used, "%s%.*s", i == 0 ? "" : ",",
                                 NAME_BYTES_MAX, v->directories[i].name);
    }
    put_number(t, "disk_bytes", v->disk_bytes);
    put(t, "directories", VALUE_TEXT, names);
}

struct status ask_pool(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg)
{
    struct catalog_pool *p;
    TRY(pool_or_fail(&c->catalog, q->name, &p, msg));
    const struct machine_size *size = pool_size(p);
    const uint32_t spare =
        p->spec.spare_milli != 0 ? p->spec.spare_milli : POOL_SPARE_MILLI_DEFAULT;
    char text[24];
    if (spare % 10 == 0) {
        (void)snprintf(text, sizeof text, "%u%%", spare / 10);
    } else {
        (void)snprintf(text, sizeof text, "%u.%u%%", spare / 10, spare % 10);
    }
    pool_row(c, t, p);
    put(t, "spare", VALUE_TEXT, text);
    put_number(t, "boot_ms", p->boot_ms);
    put_number(t, "boot_max_ms", pool_boot_max_ms(p));
    put_bool(t, "boot_max_auto", p->spec.boot_max_ms == 0);
    put_number(t, "idle_ms", p->spec.idle_ms);
    put_number(t, "max_age_ms", p->spec.max_age_ms);
    put_number(t, "gpu_memory_bytes", size->gpu_memory_bytes);
    put_bool(t, "gvisor", size->gvisor);
    put_bool(t, "images", !size->no_images);
    put_bool(t, "egress", size->egress);
    volumes_put(t, pool_watch_find(c, p->name));
    const struct name owner = reserved_nodes_pool_owner(c->reservations, p);
    if (owner.text[0] != '\0') {
        put(t, "reserved_for", VALUE_TEXT, owner.text);
    }
    put_pairs(t, "labels", p->spec.labels, p->spec.labels_count);
    put_pairs(t, "options", p->spec.options, p->spec.options_count);
    return status_ok();
}

/* A value may have commas, so the joined text of ask_pool cannot be split again. */
struct status ask_pool_pairs(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg)
{
    struct catalog_pool *p;
    TRY(pool_or_fail(&c->catalog, q->name, &p, msg));
    for (size_t i = 0; i < p->spec.labels_count + p->spec.options_count; i++) {
        const bool is_label = i < p->spec.labels_count;
        const struct pair *pair =
            is_label ? &p->spec.labels[i] : &p->spec.options[i - p->spec.labels_count];
        row_begin(t);
        put(t, "key", VALUE_TEXT, pair->key);
        put(t, "of", VALUE_TEXT, is_label ? "labels" : "options");
        put(t, "value", VALUE_TEXT, pair->value);
    }
    return status_ok();
}

/* Why the machine is in its state, or why and when it will be replaced. */
static const char *machine_reason(const struct core *c, struct core_time now,
                                  const struct catalog_machine *m, char text[REASON_BYTES_MAX])
{
    const char *outdated = machine_outdated(c, m), *fault = machine_fault(c, m);
    const uint64_t due_us = machine_fault_due_us(c, m);
    if (outdated != nullptr && m->why[0] == '\0') {
        return outdated;
    }
    if (fault == nullptr || due_us == UINT64_MAX || due_us <= now.mono_us ||
        !machine_serves(c, m)) {
        return m->why;
    }
    (void)snprintf(text, REASON_BYTES_MAX,
                   "%s; it is replaced in %" PRIu64 " min unless it recovers", fault,
                   (due_us - now.mono_us - 1) / SECONDS_US(60) + 1);
    return text;
}

static void machine_row(const struct core *c, struct table *t, const struct catalog_machine *m)
{
    const struct node *n = node_find(c, m->name);
    const char *outdated = machine_outdated(c, m);
    const uint64_t now_ms = core_wall_ms(c, t->now);
    char reason[REASON_BYTES_MAX];
    row_begin(t);
    put(t, "name", VALUE_TEXT, m->name);
    put(t, "pool", VALUE_TEXT, m->pool->name);
    put(t, "state", VALUE_TEXT, machine_condition(c, m));
    put_number(t, "age_ms", now_ms > m->created_ms ? now_ms - m->created_ms : 0);
    put_number(t, "instances", n == nullptr ? 0 : n->instances_count);
    put_bool(t, "outdated", outdated != nullptr);
    put(t, "id", VALUE_TEXT, m->id);
    put(t, "reason", VALUE_TEXT, machine_reason(c, t->now, m, reason));
    put_bool(t, "external", m->external);
}

struct status ask_machines(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    struct catalog_pool *only = nullptr;
    TRY(q->name[0] == '\0' ? status_ok() : pool_or_fail(&c->catalog, q->name, &only, msg));
    for (const struct catalog_machine *m = c->catalog.machines; m != nullptr; m = m->hh.next) {
        if (only == nullptr || m->pool == only) {
            machine_row(c, t, m);
        }
    }
    return status_ok();
}

struct status pool_tally_each(const struct core *c,
                              struct status (*fn)(void *data, const struct pool_tally *p),
                              void *data)
{
    for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
        const struct pool_watch *w = pool_watch_find(c, p->name);
        if (w == nullptr) {
            continue;
        }
        const struct pool_counts n = pool_count(c, p);
        const struct pool_tally figures = {.name = p->name,
                                           .ready = n.serving,
                                           .booting = n.booting,
                                           .leaving = n.leaving,
                                           .lost = n.lost,
                                           .cordoned = n.held,
                                           .removing = n.removing,
                                           .wanted =
                                               p->spec.managed ? w->want.machines : POOL_NO_FIGURE,
                                           .max = p->spec.managed ? p->spec.max : POOL_NO_FIGURE,
                                           .added = w->totals.added,
                                           .removed = w->totals.removed,
                                           .join_failures = w->totals.join_failures,
                                           .provider_errors = w->totals.provider_errors};
        TRY(fn(data, &figures));
    }
    return status_ok();
}
