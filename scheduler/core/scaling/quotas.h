/* The settings that divide the cluster among namespaces: weights, and quotas of CPU, memory and
 * GPUs. A quota is a ceiling for the requests of a namespace's instances, at any priority. */
#ifndef SCHEDULER_CORE_SCALING_QUOTAS_H
#define SCHEDULER_CORE_SCALING_QUOTAS_H

#include "scheduler/core/scaling/fair_share.h"
#include "scheduler/core/scaling/headroom.h"

constexpr int64_t QUOTA_NONE = INT64_MAX;

enum quota_resource { QUOTA_CPU, QUOTA_MEMORY, QUOTA_GPUS, QUOTA_RESOURCES };

/* A namespace's settings. Limits are in the units of struct resources, or QUOTA_NONE. */
struct quota {
    uint32_t weight;
    int64_t limits[QUOTA_RESOURCES];
};

struct quota quota_read(const struct catalog *k, const char *space);
/* The part of r that the quota of that resource limits. */
int64_t quota_amount(struct resources r, enum quota_resource resource);
/* Reads the settings of all namespaces, and placement.reclaim_after, after one has changed. */
void quotas_follow(struct core *c);

/* The quota that keeps f's next instance from starting, once `freed` is gone; QUOTA_RESOURCES:
 * none. A rolling update may exceed a quota by one instance. */
enum quota_resource quota_exceeded(const struct function_state *f,
                                   const struct resources freed[HOLDINGS]);
/* Whether the quotas allow f's next instance now. */
bool quota_allows(const struct core *c, const struct function_state *f);
/* The part of that which concerns the function's callees: headroom.h. */
bool quota_leaves_headroom(struct headroom_check *k);
/* Sets what the function's canary holds beyond the quota. */
void quota_surge_set(struct core *c, struct function_state *f, struct resources surge);
/* The same if so many other instances of f start first. */
bool quota_allows_more(const struct function_state *f, uint32_t count);
/* Whether the quotas exclude f's next instance even once all leaving instances are gone. */
bool quota_is_full(const struct function_state *f);
/* Describes why quota_allows is false. Returns true if one instance alone exceeds a quota. */
bool quota_explain(const struct core *c, const struct function_state *f,
                   char out[REASON_BYTES_MAX]);

/* Notes that the namespace's holdings have grown. */
void quota_watch(struct core *c, const struct namespace_state *n);
/* Where a namespace holds more than its quota, the instances that rank last take no new work, and
 * stop when they are idle. */
void quotas_enforce(struct core *c, struct core_time now);
/* Whether the instances that stay hold more than the quota. CPU that is lent does not count. */
bool quota_has_excess(const struct namespace_state *n);

#endif
