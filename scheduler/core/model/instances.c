/* The table of instances. scaling/instance_states.c changes their states. */
#include "scheduler/core/model/instances.h"

#include "common/function/manifest_limits.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"

#include <inttypes.h>
#include <stdio.h>

struct instance *instance_find(const struct core *c, struct id128 id)
{
    struct instance *i;
    HASH_FIND(hh, c->instances, &id, sizeof id, i);
    return i;
}

bool instance_connection_add(struct instance *i)
{
    if (i->connections >= i->connections_max) {
        return false;
    }
    i->connections++;
    i->function->connections++;
    i->function->slots--;
    i->side->slots--;
    return true;
}

void instance_vacate(struct instance *i, bool connection)
{
    i->connections -= connection;
    i->function->connections -= connection;
    i->function->slots -= !connection;
    i->side->slots -= !connection;
}

void instance_foreign_add(struct instance *i, const struct attempt_report *r)
{
    struct foreign *f = mem_must(mem_zalloc(1, sizeof *f));
    f->invocation = r->invocation;
    f->attempt = r->attempt;
    f->stream = r->stream;
    f->is_get = r->connection;
    f->routed = r->routed;
    f->canceled = r->canceled;
    DL_APPEND(i->foreigners, f);
    i->foreign++;
    i->function->slots++;
    i->side->slots++;
    f->connection = r->connection && instance_connection_add(i);
}

static void foreign_drop(struct instance *i, struct foreign *f)
{
    CHECK(i->foreign > 0);
    DL_DELETE(i->foreigners, f);
    i->foreign--;
    instance_vacate(i, f->connection);
    mem_free(f);
}

bool instance_foreign_take(struct instance *i, struct id128 invocation, uint32_t attempt)
{
    struct foreign *f;
    DL_FOREACH(i->foreigners, f) {
        if (f->attempt == attempt && id_compare(f->invocation, invocation) == 0) {
            foreign_drop(i, f);
            return true;
        }
    }
    return false;
}

void instance_foreign_clear(struct instance *i)
{
    while (i->foreigners != nullptr) {
        foreign_drop(i, i->foreigners);
    }
}

bool instance_is_current(const struct instance *i)
{
    return i->side == i->function->side && i->function->current != nullptr;
}

bool instance_is_live(const struct instance *i)
{
    return i->side->revision != nullptr;
}

bool instance_works(const struct instance *i)
{
    /* While a handler awaits its callees, the attempt that holds its instance is no work. */
    const bool held = i->waiting > 0 && i->function->hold == HOLD_HANDLER;
    return i->inflight + i->foreign > i->waiting + held;
}

struct instance *hold_instance(const struct job *j)
{
    return j->running != nullptr && j->running->instance->confirmed ? j->running->instance
                                                                    : nullptr;
}

bool instance_runs_calls(const struct instance *i)
{
    if (i->function->hold != HOLD_NONE) {
        return false;
    }
    if (i->background) {
        return true;
    }
    for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        if (a->job == nullptr) {
            return true;
        }
    }
    const struct foreign *f = i->foreigners;
    while (f != nullptr && f->canceled) {
        f = f->next;
    }
    return f != nullptr; /* Nobody knows what that is. */
}

bool instance_has_streams(const struct instance *i)
{
    for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        if (stream_has_begun(&a->stream)) {
            return true;
        }
    }
    for (const struct foreign *f = i->foreigners; f != nullptr; f = f->next) {
        if (f->stream) {
            return true;
        }
    }
    return false;
}

void instance_wait_note(struct instance *i, struct core_time now, const struct instance_report *r)
{
    fetch_meter_note(&i->fetch, now, r->fetched_bytes, r->fetch_bytes, r->fetch_source);
    i->listeners = listeners_decode(r->listeners);
}

bool instance_listeners_explain(const struct instance *i, char out[REASON_BYTES_MAX])
{
    if (i->state != INSTANCE_STARTING || i->listeners.count == 0) {
        return false;
    }
    listeners_describe(&i->listeners, out);
    return true;
}

bool instance_fetch_explain(const struct instance *i, char *out, size_t out_size)
{
    if (i->state != INSTANCE_STARTING || i->fetch.bytes == 0) {
        return false;
    }
    char progress[REASON_BYTES_MAX];
    fetch_meter_describe(&i->fetch, progress, sizeof progress);
    (void)snprintf(out, out_size, "%s is fetching the code and image: %s", i->node->name, progress);
    return true;
}

/* The restarted_ms of a new instance. Of an adopted instance, only the time in its ID is known. */
static uint64_t restart_generation(const struct function_state *f, struct id128 id, bool adopted)
{
    const uint64_t started_ms = id.high >> 16;
    return adopted && started_ms < f->restart.began_ms ? started_ms : f->restart.began_ms;
}

/* spec NULL: the revision is no longer stored, so only its agent knows what it takes. */
static void settings_take(struct instance *i, const struct function_spec *spec)
{
    const uint64_t grace_ms = spec == nullptr ? 0 : spec->stream_grace_ms;
    i->concurrency = spec == nullptr ? UINT32_MAX / 2 : spec->concurrency;
    i->connections_max = spec == nullptr ? 0 : spec->web_connections;
    i->batches = spec != nullptr && spec->batch_max > 0;
    i->stream_grace_us = (grace_ms != 0 ? grace_ms : MANIFEST_STREAM_GRACE_MS_DEFAULT) * 1000;
    i->timeout_us = spec == nullptr ? i->stream_grace_us : spec->timeout_ms * 1000;
}

void instance_limit(struct instance *i, uint32_t offered)
{
    if (offered > i->inflight + i->foreign && offered < i->concurrency + i->connections_max) {
        i->concurrency = offered < i->concurrency ? offered : i->concurrency;
        i->connections_max = offered - i->concurrency;
    }
}

struct instance *instance_new(struct core *c, struct core_time now, struct function_state *f,
                              struct node *n, struct id128 id, const struct fleet_claim *claim)
{
    struct instance *i = mem_must(mem_zalloc(1, sizeof *i));
    i->id = id;
    i->function = f;
    i->side = revision_state_get(f, claim->revision);
    i->node = n;
    i->restarted_ms = restart_generation(f, id, claim->spec == nullptr);
    i->state = INSTANCE_STARTING;
    i->created_us = now.mono_us;
    i->start_seen_us = now.mono_us;
    i->used_us = now.mono_us;
    i->cpu_millis = claim->cpu_millis;
    i->memory_bytes = claim->memory_bytes;
    i->gpus = (uint32_t)claim->gpus_count;
    i->gpu_millis = gpu_millis_of(i->gpus, claim->gpu_share_millis);
    struct fleet_claim own = *claim;
    own.owner = i;
    if (own.spec == nullptr) { /* It is adopted. */
        const struct catalog_function *known = catalog_function_find(&c->catalog, f->name);
        const struct catalog_revision *r =
            known == nullptr ? nullptr : catalog_revision_find(known, claim->revision);
        own.spec = r == nullptr ? nullptr : &r->spec;
    }
    settings_take(i, own.spec);
    i->packed = own.spec != nullptr && function_packs(own.spec);
    if (f->hold != HOLD_NONE) {
        i->concurrency = 1;
        i->connections_max = UINT32_MAX / 2; /* until instance_limit */
        i->packed = true;
    }
    i->hold = fleet_take(c->fleet, f->group, n->placed, &own);
    i->sequence = ++c->fleet_changes;
    HASH_ADD(hh, c->instances, id, sizeof i->id, i);
    DL_APPEND(f->instances, i);
    DL_APPEND2(n->instances, i, node_prev, node_next);
    i->side->instances++;
    f->instances_count++;
    if (f->hold != HOLD_NONE) {
        c->holds_run = f->space->holds_run = true;
    }
    f->draining += n->drain.on;
    n->instances_count++;
    drain_changed(n);
    return i;
}

void instances_forget(struct core *c, const char *space)
{
    for (size_t k = 0; k < INSTANCE_PASTS_MAX; k++) {
        struct name own;
        qname_namespace(c->pasts[k].function, &own);
        if (strcmp(own.text, space) == 0) {
            c->pasts[k].function[0] = '\0';
        }
    }
}

const char *instance_function_name(const struct core *c, struct id128 id)
{
    const struct instance *i = instance_find(c, id);
    for (size_t k = 0; i == nullptr && k < INSTANCE_PASTS_MAX; k++) {
        if (id_compare(c->pasts[k].id, id) == 0) {
            return c->pasts[k].function;
        }
    }
    return i == nullptr ? "" : i->function->name;
}
