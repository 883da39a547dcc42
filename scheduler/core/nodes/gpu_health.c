#include "scheduler/core/nodes/gpu_health.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

#include <stdio.h>

/* What the node's inventory says of an instance's devices. */
struct held_gpus {
    const struct gpu_report *worst; /* NULL: all that are listed are healthy */
    bool unlisted;                  /* some are not listed */
};

static struct held_gpus held_gpus_of(const struct instance *i)
{
    const struct gpu_inventory *inventory = &i->node->gpu;
    struct held_gpus held = {.worst = nullptr};
    uint32_t listed = 0, health = GPU_HEALTH_OK;
    for (size_t k = 0; k < inventory->gpus_count; k++) {
        const struct gpu_report *g = &inventory->gpus[k];
        if (!fleet_hold_has_gpu(i->hold, g->uuid)) {
            continue;
        }
        listed++;
        if (g->health > health) {
            health = g->health;
            held.worst = g;
        }
    }
    held.unlisted = listed < i->gpus;
    return held;
}

static enum gpu_health health_of(const struct instance *i)
{
    const struct held_gpus held = held_gpus_of(i);
    if (held.worst != nullptr && held.worst->health >= GPU_HEALTH_FAILED) {
        return GPU_HEALTH_FAILED;
    }
    if (held.unlisted) {
        return node_gpus_are_listed(i->node) ? GPU_HEALTH_FAILED : i->gpu_health;
    }
    const bool is_replaceable = i->function->hold == HOLD_NONE;
    return held.worst != nullptr && is_replaceable ? GPU_HEALTH_DEGRADED : GPU_HEALTH_OK;
}

bool gpu_health_explain(const struct instance *i, char out[REASON_BYTES_MAX])
{
    const struct held_gpus held = held_gpus_of(i);
    if (held.unlisted && node_gpus_are_listed(i->node)) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "an instance on %s holds a GPU that the driver no longer lists",
                       i->node->name);
        return true;
    }
    if (held.worst == nullptr) {
        return false;
    }
    (void)snprintf(out, REASON_BYTES_MAX, "an instance on %s holds GPU %s, which is %s: %s",
                   i->node->name, held.worst->uuid, gpu_health_name(held.worst->health),
                   held.worst->why);
    return true;
}

static const char *consequence_of(const struct instance *i)
{
    if (i->spent) {
        return "its sandbox goes on";
    }
    return i->leaving.ordered == LEAVE_GPU_FAILED ? "it takes no new work"
                                                  : "it serves until it is replaced";
}

static void decision_add(struct core *c, struct core_time now, const struct instance *i)
{
    char cause[REASON_BYTES_MAX];
    if (gpu_health_explain(i, cause)) {
        decisions_of(c, now, ABOUT(.function = i->function->name), "%s; %s", cause,
                     consequence_of(i));
    } else {
        decisions_of(c, now, ABOUT(.function = i->function->name),
                     "the GPU of an instance on %s is healthy again", i->node->name);
    }
}

static void health_change(struct core *c, struct core_time now, struct instance *i,
                          enum gpu_health health)
{
    i->function->outdated -= i->gpu_health == GPU_HEALTH_DEGRADED;
    i->function->outdated += health == GPU_HEALTH_DEGRADED;
    i->gpu_health = health;
    if (health == GPU_HEALTH_FAILED) {
        i->gpu_failed_us = now.mono_us;
        leaving_force(c, i, LEAVE_GPU_FAILED);
    } else {
        i->leaving.closed = i->leaving.closed && instance_is_leaving(i);
        instance_changed(c, i);
    }
    decision_add(c, now, i);
    if (health == GPU_HEALTH_FAILED && i->state == INSTANCE_STARTING) {
        instance_retire(c, now, i, leaving_reason_text(c, i));
    }
    rollout_update(c, now, i->function);
    rounds_hasten(c);
}

void gpu_health_follow(struct core *c, struct core_time now, struct node *n)
{
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        if (i->gpus == 0) {
            continue;
        }
        const enum gpu_health health = health_of(i);
        if (health != i->gpu_health) {
            health_change(c, now, i, health);
        }
    }
}
