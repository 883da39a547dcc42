/* Pools and machines as plain structs, and back: for Raft snapshots and for backups. */
#include "scheduler/state/pools_internal.h"

#include "scheduler/state/catalog_internal.h"

#include <string.h>

struct status pools_export(const struct catalog *c, struct arena *a, struct state *out)
{
    out->pools = arena_zalloc(a, HASH_COUNT(c->pools), sizeof out->pools[0]);
    out->machines = arena_zalloc(a, HASH_COUNT(c->machines), sizeof out->machines[0]);
    if (out->pools == nullptr || out->machines == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (struct catalog_pool *p = c->pools; p != nullptr; p = p->hh.next) {
        out->pools[out->pools_count++] = pool_record(p);
    }
    for (const struct catalog_machine *m = c->machines; m != nullptr; m = m->hh.next) {
        out->machines[out->machines_count++] = machine_record(m);
    }
    return status_ok();
}

struct state_pool pool_record(struct catalog_pool *p)
{
    return (struct state_pool){.spec = &p->spec,
                               .learned = p->learned,
                               .learned_count = p->learned != nullptr,
                               .index = p->index,
                               .generation = p->generation,
                               .paused = p->paused,
                               .deleting = p->deleting,
                               .boot_ms = p->boot_ms,
                               .failures = p->failures,
                               .failed_ms = p->failed_ms};
}

struct state_machine machine_record(const struct catalog_machine *m)
{
    return (struct state_machine){.name = m->name,
                                  .pool = m->pool->name,
                                  .state = m->state,
                                  .moves = m->moves,
                                  .generation = m->generation,
                                  .external = m->external,
                                  .created_ms = m->created_ms,
                                  .since_ms = m->since_ms,
                                  .joined_ms = m->joined_ms,
                                  .id = m->id,
                                  .why = m->why};
}

static void pool_load(struct catalog *c, const struct state_pool *from)
{
    struct catalog_pool *p = pool_add(c, from->spec);
    pool_learn(p, from->learned_count > 0 ? from->learned : nullptr);
    p->index = from->index;
    p->generation = from->generation;
    p->paused = from->paused;
    p->deleting = from->deleting;
    p->boot_ms = from->boot_ms;
    p->failures = from->failures;
    p->failed_ms = from->failed_ms;
}

static struct status machine_import(struct catalog *c, const struct state_machine *from,
                                    struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("machine name", from->name, strlen(from->name), &name, msg));
    struct catalog_pool *p = catalog_pool_find(c, from->pool);
    if (p == nullptr || from->state == MACHINE_GONE || from->state >= MACHINE_STATES ||
        from->external == p->spec.managed || catalog_machine_find(c, name.text) != nullptr) {
        return status_fail(msg, STATUS_CORRUPT, "machine %s has an invalid record", name.text);
    }
    struct catalog_machine *m = machine_add(c, p, name.text, from->state);
    m->state = from->state;
    m->moves = from->moves;
    m->generation = from->generation;
    m->created_ms = from->created_ms;
    m->since_ms = from->since_ms;
    m->joined_ms = from->joined_ms;
    TRY(catalog_take_text("machine's id", from->id, m->id, sizeof m->id, msg));
    return catalog_take_text("machine's reason", from->why, m->why, sizeof m->why, msg);
}

struct status pools_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->pools_count; i++) {
        const struct state_pool *from = &s->pools[i];
        TRY(pool_spec_check(from->spec, msg));
        TRY(from->learned_count > 0 ? machine_size_check(from->learned, msg) : status_ok());
        if (catalog_pool_find(c, from->spec->name) != nullptr) {
            return status_fail(msg, STATUS_CORRUPT, "pool %s is there twice", from->spec->name);
        }
        pool_load(c, from);
    }
    for (size_t i = 0; i < s->machines_count; i++) {
        TRY(machine_import(c, &s->machines[i], msg));
    }
    return status_ok();
}
