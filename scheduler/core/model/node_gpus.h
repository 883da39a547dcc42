/* Which GPUs a node has, and which of them its instances hold. */
#ifndef SCHEDULER_CORE_MODEL_NODE_GPUS_H
#define SCHEDULER_CORE_MODEL_NODE_GPUS_H

#include "scheduler/core/base/parts.h"

void node_gpus_keep(struct core *c, struct core_time now, struct node *n,
                    const struct gpu_inventory *gpu);
void node_gpus_forget(struct core *c, struct node *n);
/* Marks the devices of which the instance is the last holder as dirty: no other instance gets them
 * before the agent has reported them clean. */
void node_gpus_doubt(struct core *c, struct core_time now, const struct instance *i);

/* Whether a working driver has listed the node's devices, so that any other device has gone. */
bool node_gpus_are_listed(const struct node *n);
/* Whether the node's driver fails, or any of its devices is not healthy. */
bool node_gpus_are_unhealthy(const struct node *n);
/* Whether the node reports fewer physical GPUs than it has reported to this scheduler before. */
bool node_gpus_are_missing(const struct node *n);
/* Whether any device waits for the result of its CUDA check. */
bool node_gpus_await_check(const struct node *n);

/* What an instance holds of so many devices, each whole (share 0) or in part. */
uint32_t gpu_millis_of(uint32_t count, uint32_t share_millis);

/* Who holds a device. */
struct gpu_users {
    const struct instance *first; /* NULL: nobody that is known */
    size_t count;
    uint32_t millis; /* 1000: all of it */
};
struct gpu_users node_gpu_users(const struct node *n, const char *uuid);

#endif
