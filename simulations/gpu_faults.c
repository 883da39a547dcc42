#include "simulations/gpu_faults.h"

#include "simulations/agents.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"

#include <inttypes.h>

enum {
    FAULTS_MAX = 4,
    BRIEF_MS_MAX = 3000,
    LONG_MS_MAX = 200000,
    LATE_MS_MAX = 15000, /* of a leader that has stood still */
};

/* ---- Faults ---- */

/* A device that is off the bus is listed under another name. */
static void device_set(struct sim_agent *a, size_t k, enum gpu_health health, bool off_the_bus)
{
    static const char *const unknown[AGENT_GPUS_MAX] = {"unknown-0", "unknown-1", "unknown-2",
                                                        "unknown-3"};
    world_trace(a->world, "%s is %s%s", a->uuids[k], gpu_health_name(health),
                off_the_bus ? ", and off the bus" : "");
    a->gpus[k].health = health;
    a->gpus[k].why = health == GPU_HEALTH_OK ? "" : "a fault";
    a->gpus[k].uuid = off_the_bus ? unknown[k] : a->uuids[k];
    a->gpu_changes = UINT64_MAX; /* The next heartbeat reports it. */
    a->gpu_news[k] = (struct gpu_news){};
}

static void device_recover(struct world *, void *data, uint64_t k)
{
    struct sim_agent *a = data;
    if (a->gpus[k].health != GPU_HEALTH_OK) {
        device_set(a, k, GPU_HEALTH_OK, false);
    }
}

/* Mostly the device with the oldest attempt, which is likely to outlast its grace period. */
static size_t device_draw(const struct sim_agent *a)
{
    const struct run *oldest = nullptr;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        if (i->gpus != 0 && i->runs != nullptr &&
            (oldest == nullptr || i->runs->began_us < oldest->began_us)) {
            oldest = i->runs;
        }
    }
    if (oldest != nullptr && world_chance(a->world, 700)) {
        return (size_t)__builtin_ctz(oldest->owner->gpus);
    }
    return world_below(a->world, a->inventory.gpus_count);
}

static void device_break(struct world *w, void *data, uint64_t random)
{
    struct sim_agent *a = data;
    if (w->calm) {
        return;
    }
    w->streams[FEATURE_GPU_FAULTS] = random;
    world_stream_use(w, FEATURE_GPU_FAULTS);
    const size_t k = device_draw(a);
    if (a->gpus[k].health == GPU_HEALTH_FAILED) {
        return;
    }
    const bool fails = world_chance(w, 600);
    device_set(a, k, fails ? GPU_HEALTH_FAILED : GPU_HEALTH_DEGRADED,
               fails && world_chance(w, 300));
    const uint64_t for_ms = world_between(w, 1, world_chance(w, 300) ? BRIEF_MS_MAX : LONG_MS_MAX);
    world_after(w, for_ms * MS_US, device_recover, a, k);
}

void gpu_faults_plan(struct world *w)
{
    for (struct sim_agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        uint64_t left = a->inventory.gpus_count > 0 ? world_between(w, 1, FAULTS_MAX) : 0;
        for (; left > 0; left--) {
            const uint64_t at_us = world_between(w, 1, w->shape.seconds * SECOND_US / 2);
            world_after(w, at_us, device_break, a, world_random(w));
        }
    }
}

void gpu_faults_heal(struct world *w)
{
    for (struct sim_agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        for (size_t k = 0; k < a->inventory.gpus_count; k++) {
            device_recover(w, a, k);
        }
    }
}

static bool holds_failed(const struct instance_run *i, size_t k)
{
    return (i->gpus >> k & 1) != 0 && i->agent->gpus[k].health == GPU_HEALTH_FAILED;
}

bool gpu_faults_have_hit(const struct instance_run *i)
{
    for (size_t k = 0; k < i->agent->inventory.gpus_count; k++) {
        if (holds_failed(i, k)) {
            return true;
        }
    }
    return false;
}

/* ---- The invariant ---- */

void gpu_faults_note_sent(struct sim_agent *a, const struct message *m)
{
    for (size_t k = 0; k < a->inventory.gpus_count; k++) {
        struct gpu_news *news = &a->gpu_news[k];
        if (m->type == MESSAGE_NODE_REGISTER) { /* The leader may have forgotten the node. */
            *news = (struct gpu_news){};
        } else if (m->type == MESSAGE_HEARTBEAT && news->request == 0) {
            news->request = m->request;
        }
    }
}

static void stops_check(const struct sim_agent *a, size_t k)
{
    const uint64_t known_ms = world_ms_since(a->world, a->gpu_news[k].known_us);
    if (known_ms <= GRACE_MS + LATE_MS_MAX) {
        return;
    }
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        if (!i->gone && !i->stopping && holds_failed(i, k)) {
            invariants_violate(a->world, INVARIANT_GPUS,
                               "%s still runs on a failed GPU of %s after %" PRIu64 " s",
                               i->function->name, a->name, known_ms / 1000);
        }
    }
}

static void device_check(struct sim_agent *a, size_t k, const struct message *m)
{
    struct gpu_news *news = &a->gpu_news[k];
    if (m->type == MESSAGE_REPLY && m->reply.code == STATUS_OK && m->request >= news->request) {
        if (news->term != a->term_heard) {
            news->term = a->term_heard;
            news->known_us = world_now(a->world);
        }
        stops_check(a, k);
    } else if (m->type == MESSAGE_INVOKE && m->term == news->term) {
        const struct instance_run *i = instance_run_find(a, m->invoke.instance);
        if (i != nullptr && holds_failed(i, k)) {
            invariants_violate(a->world, INVARIANT_GPUS, "%s gets work on a failed GPU of %s",
                               i->function->name, a->name);
        }
    }
}

void gpu_faults_note_received(struct sim_agent *a, const struct message *m)
{
    for (size_t k = 0; k < a->inventory.gpus_count; k++) {
        if (a->gpu_news[k].request != 0) {
            device_check(a, k, m);
        }
    }
}
