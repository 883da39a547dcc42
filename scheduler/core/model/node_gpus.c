/* A node's GPUs as its agent reported them last. Who holds which is placement's to know. */
#include "scheduler/core/model/node_gpus.h"

#include "proto/node_checks.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <string.h>

/* An agent's check, and the driver's giving back of memory, take so long at most. */
enum { CHECK_US = 10000000 };

static void drop(struct node *n)
{
    arena_reset(&n->gpu_arena);
    n->gpu = (struct gpu_inventory){};
    n->gpu_said = false;
    n->gpu_unchecked = false;
}

void node_gpus_forget(struct core *c, struct node *n)
{
    drop(n);
    node_describe(c, n);
}

static uint32_t cards_count(const struct node *n)
{
    uint32_t count = 0;
    for (size_t k = 0; k < n->gpu.gpus_count; k++) {
        count += n->gpu.gpus[k].parent[0] == '\0';
    }
    return count;
}

void node_gpus_keep(struct core *c, struct core_time now, struct node *n,
                    const struct gpu_inventory *gpu)
{
    bool checking = n->gpu_unchecked && now.mono_us - n->gpu_doubt_us < CHECK_US;
    drop(n);
    n->gpu_said = status_is_ok(gpu_inventory_copy(&n->gpu_arena, gpu, &n->gpu));
    for (size_t k = 0; checking && k < n->gpu.gpus_count; k++) {
        const char *dirty = n->gpu.gpus[k].dirty;
        n->gpu_unchecked = n->gpu_unchecked || (dirty != nullptr && dirty[0] != '\0');
    }
    n->gpu_unchecked = n->gpu_unchecked || node_gpus_await_check(n);
    if (cards_count(n) > n->cards_max) {
        n->cards_max = cards_count(n);
    }
    node_describe(c, n);
}

void node_gpus_doubt(struct core *c, struct core_time now, const struct instance *i)
{
    struct node *n = i->node;
    if (i->gpus == 0) {
        return;
    }
    for (size_t k = 0; k < n->gpu.gpus_count; k++) {
        struct gpu_report *g = &n->gpu.gpus[k];
        if (fleet_hold_has_gpu(i->hold, g->uuid) && node_gpu_users(n, g->uuid).count == 1) {
            g->dirty = "not checked since its last instance";
            n->gpu_unchecked = true;
            n->gpu_doubt_us = now.mono_us;
        }
    }
    node_describe(c, n);
}

/* An agent also says NONE if it cannot load the driver's library, as during an upgrade. It then
 * names no version, and its instances may still compute. */
bool node_gpus_are_listed(const struct node *n)
{
    if (n->gpu.state == GPU_STATE_NONE) {
        return n->gpu.driver != nullptr && n->gpu.driver[0] != '\0';
    }
    return n->gpu.state == GPU_STATE_OK || n->gpu.state == GPU_STATE_SIMULATED;
}

bool node_gpus_are_unhealthy(const struct node *n)
{
    bool found = n->gpu.state == GPU_STATE_FAILING;
    for (size_t i = 0; i < n->gpu.gpus_count; i++) {
        found = found || n->gpu.gpus[i].health != GPU_HEALTH_OK;
    }
    return found;
}

bool node_gpus_are_missing(const struct node *n)
{
    return n->gpu_said && cards_count(n) < n->cards_max;
}

bool node_gpus_await_check(const struct node *n)
{
    bool found = false;
    for (size_t i = 0; i < n->gpu.gpus_count; i++) {
        found = found || strcmp(n->gpu.gpus[i].dirty, NODE_CHECKS_CUDA_PENDING) == 0;
    }
    return found;
}

uint32_t gpu_millis_of(uint32_t count, uint32_t share_millis)
{
    return count * (share_millis == 0 ? 1000 : share_millis);
}

struct gpu_users node_gpu_users(const struct node *n, const char *uuid)
{
    void *first = nullptr;
    struct gpu_users users = {.first = nullptr};
    users.count = fleet_gpu_holders(n->placed, uuid, &first, 1, &users.millis);
    users.first = first;
    return users;
}
