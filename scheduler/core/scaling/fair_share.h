/* What functions and namespaces hold, and the one order in which capacity is allocated and taken
 * back: by priority, then by the namespace's share over its weight, then by the function's share.
 *
 * This is the progressive filling of dominant resource fairness, with two levels. An instance ranks
 * by what its function holds without it. So size does not count against a first instance, and a
 * function that lost an instance has no right to take the capacity back.
 *
 * Evictions by one kind of share cannot form a cycle. Lay out each namespace's instances on an
 * axis, by function share, each as long as its size over the weight. An instance's namespace share
 * is where it begins, if it comes last among its equals; later instances never count. An eviction
 * for an instance that begins at p changes no axis before p, lowers the function share just after p
 * on its own, and changes the others only further on. So the sum of the axes falls
 * lexicographically. First instances begin earlier than that; time slices limit their evictions
 * instead. */
#ifndef SCHEDULER_CORE_SCALING_FAIR_SHARE_H
#define SCHEDULER_CORE_SCALING_FAIR_SHARE_H

#include "scheduler/core/base/parts.h"
#include "scheduler/placement/resources.h"
#include "scheduler/placement/share_sums.h"

struct namespace_state;

/* How an instance counts. */
enum holding {
    HOLDING_NONE,    /* it was told to stop, or its node is silent */
    HOLDING_STAYING, /* it is of the current revision or the canary, and nothing replaces it */
    HOLDING_LEAVING, /* another instance replaces it, or it exceeds the quota or the node's CPU */
    HOLDINGS
};

/* Two users of GPUs are compared by GPUs, and all others by the larger of CPU and memory. So GPUs
 * cost a namespace none of its CPU share. */
enum share_kind { SHARE_COMPUTE, SHARE_GPU, SHARE_KINDS };

struct rank {
    uint32_t priority;
    const struct namespace_state *space;
    int64_t function_share; /* 0 for a first instance, and within scaling.min */
    double namespace_share; /* what the namespace has been allocated by then, over its weight */
};

struct function_share {
    struct resources held[HOLDINGS]; /* HOLDING_NONE stays zero */
    struct resources on_own_nodes;   /* of that; it does not count against other namespaces */
    struct share_parts parts[SHARE_KINDS];
    struct resources surge;             /* quota_surge_set */
    uint32_t priority;                  /* under which the parts are summed */
    struct function_state *prev, *next; /* in cluster_share.holders; prev is NULL outside */
};

/* Requested resources, multiplied by the seconds for which instances held them. */
struct resource_seconds {
    double cpu_millis, memory_bytes, gpu_millis;
    uint64_t until_us;
};

struct namespace_share {
    struct resources held[HOLDINGS];
    struct resource_seconds used;                                    /* until `held` last changed */
    struct share_sums *sums[MANIFEST_PRIORITY_MAX + 1][SHARE_KINDS]; /* NULL: never used */
};

struct cluster_share {
    int64_t bytes_per_cpu_milli; /* of the ready nodes; 0: not known yet */
    struct function_state *holders[MANIFEST_PRIORITY_MAX + 1]; /* functions with instances */
};

/* Returns what the namespace has used under this leader, up to the last round. */
struct resource_seconds fair_share_used(const struct core *c, const struct namespace_share *s);

struct resources spec_request(const struct function_spec *spec);
/* With the memory that was measured for the current revision or the canary. */
struct resources revision_request(const struct revision_state *s);
/* What the function's next instance requests; zero for a deleted function. */
struct resources function_request(const struct function_state *f);
struct resources instance_resources(const struct instance *i);
/* The sum of staying and leaving instances. */
struct resources holdings_total(const struct resources held[HOLDINGS]);

/* Counts the instance after a change of its state. */
void fair_share_count(struct core *c, struct instance *i);
/* Sets the instance's cpu_released and cpu_lent. CPU that is released counts in no share. */
void fair_share_release_cpu(const struct core *c, struct instance *i, bool released);
void fair_share_set_memory(const struct core *c, struct instance *i, uint64_t memory_bytes);
/* Follows a change of the function's priority, request or scaling.min. */
void fair_share_follow(struct core *c, struct function_state *f);
/* Follows the cluster's ratio of memory to CPU. */
void fair_share_rescale(struct core *c);
/* Makes ranks ignore the instance (gone), or count it again. The caller undoes each exclusion
 * before anything else reads the shares. */
void fair_share_exclude(const struct core *c, const struct instance *i, bool gone);

/* The rank of the instance that f would get when it holds `before`. */
struct rank fair_share_rank(const struct core *c, const struct function_state *f,
                            struct resources before, enum share_kind kind);
/* The rank of f's next instance. Capacity that is being freed for f counts as held. */
struct rank fair_share_rank_next(const struct core *c, const struct function_state *f,
                                 enum share_kind kind);
/* The rank of an instance that is counted: the last of its function's instances of that kind. */
struct rank fair_share_rank_of(const struct core *c, const struct instance *i,
                               enum share_kind kind);
/* Above 0: a comes after b. */
int rank_compare(struct rank a, struct rank b);
/* Whether f's next instance comes before g's. Between equals, the longer wait decides. */
bool fair_share_precedes(const struct core *c, const struct function_state *f,
                         const struct function_state *g);

/* Aborts unless all holdings and sums equal a recount. */
void fair_share_check(const struct core *c);

#endif
