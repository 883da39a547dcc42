#include "simulations/writers.h"

#include "proto/volumes.h"
#include "simulations/checks.h"
#include "simulations/instances.h"

#include <stdio.h>
#include <string.h>

enum {
    LONG_PERMILLE = 300,
    LONG_RUN_MS_MAX = 7000,
    FROZEN_PERMILLE = 500,
    FROZEN_RUN_MS = 16000,
    BACKLOG_MAX = 20
};

static bool writes(const struct world *w, const char *function)
{
    return world_has(w, FEATURE_WRITERS) &&
           (strcmp(function, "slow") == 0 || strcmp(function, "flaky") == 0);
}

void writers_spec_fill(const struct world *w, struct function_spec *spec)
{
    static struct volume_use volume = {
        .path = "/data", .cache = "", .directory = "", .shared = "data", .write = true};
    if (writes(w, spec->name)) {
        spec->volumes = &volume;
        spec->volumes_count = 1;
    }
}

void writers_offer(struct sim_agent *a)
{
    static struct text everyone = {DIRECTORY_ANY_NAMESPACE};
    static struct directory_report root = {.name = SHARED_DIRECTORY,
                                           .namespaces = &everyone,
                                           .namespaces_count = 1,
                                           .write = true,
                                           .problem = ""};
    if (world_has(a->world, FEATURE_WRITERS) && a->volumes.disk_bytes == 0) {
        a->volumes = (struct volume_inventory){
            .disk_bytes = 1, .why = "", .directories = &root, .directories_count = 1};
    }
}

bool writers_paused(const struct instance_run *i)
{
    return i->lease_us != 0 &&
           world_now(i->agent->world) + i->agent->clock_offset_us >= i->lease_us;
}

static void retried_check(const struct instance_run *i)
{
    for (const struct run *r = i->runs; r != nullptr; r = r->next) {
        if (r->is_retried && !r->finished && !writers_paused(i)) {
            world_fail(i->agent->world, "attempt %u of %08x writes on %s beside its retry",
                       r->attempt, world_short(r->invocation), i->agent->name);
        }
    }
}

static void earlier_mark(struct instance_run *i, const struct run *retry)
{
    for (struct run *r = i->runs; r != nullptr; r = r->next) {
        r->is_retried =
            r->is_retried || (r != retry && id_compare(r->invocation, retry->invocation) == 0);
    }
    retried_check(i);
}

/* Ordinary faults seldom outlast both the node's lease and the attempt's. */
static void agent_freeze(struct world *w, void *data, uint64_t)
{
    struct sim_agent *a = data;
    if (!w->calm && a->core != nullptr && !agent_paused(a)) {
        agent_pause(a, world_between(w, 6000, 12000) * MS_US);
    }
}

bool writers_rest(const struct world *w, char *why, size_t why_size)
{
    if (!world_has(w, FEATURE_WRITERS)) {
        return true;
    }
    bool rest = checks_queued(w->checks) <= BACKLOG_MAX;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        rest = rest && !agent_paused(&w->agents->each[n]);
    }
    (void)snprintf(why, why_size, "an agent is paused, or the writers have a backlog");
    return rest;
}

uint64_t writers_attempt_begins(struct run *r, uint64_t usual_us)
{
    struct world *w = r->owner->agent->world;
    if (r->errand == nullptr || !writes(w, r->owner->function->name)) {
        return usual_us;
    }
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (struct instance_run *i = w->agents->each[n].instances; i != nullptr; i = i->next) {
            earlier_mark(i, r);
        }
    }

    const bool may_last = !w->calm && r->owner->timeout_ms > LONG_RUN_MS_MAX;
    if (may_last && world_has(w, FEATURE_AGENT_PAUSES) && world_chance(w, FROZEN_PERMILLE)) {
        world_after(w, world_between(w, 1, 2000) * MS_US, agent_freeze, r->owner->agent, 0);
        return FROZEN_RUN_MS * MS_US;
    }
    return may_last && world_chance(w, LONG_PERMILLE) ? world_between(w, 1, LONG_RUN_MS_MAX) * MS_US
                                                      : usual_us;
}

struct status writers_lease(void *agent, struct id128 instance, uint64_t until_us)
{
    struct instance_run *i = instance_run_find(agent, instance);
    if (i != nullptr) {
        struct world *w = i->agent->world;
        const bool was_paused = writers_paused(i);
        i->lease_us = until_us;
        if (was_paused && !writers_paused(i)) {
            world_trace(w, "%s instance %08x continues", i->agent->name, world_short(i->id));
        }
        retried_check(i);
    }
    return status_ok();
}
