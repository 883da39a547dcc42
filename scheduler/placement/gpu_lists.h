/* The nodes with GPUs, sorted for each sample of the mix by what it would cost there. A cost is cut
 * down to one of a few grades, and each grade is a list, so that a change of a node moves it in
 * constant time. Nodes with the same kinds of devices form a group with lists of its own.
 *
 * Thread: the fleet's. */
#ifndef SCHEDULER_PLACEMENT_GPU_LISTS_H
#define SCHEDULER_PLACEMENT_GPU_LISTS_H

#include "scheduler/placement/gpu_mix.h"

enum { GPU_LISTS_GRADES = 64, GPU_LISTS_NO_GRADE = UINT8_MAX /* the sample does not fit */ };

struct fleet_node;
struct gpu_group;
struct gpu_listing; /* a node in the lists */

struct gpu_lists {
    struct gpu_group *groups;
};

/* The node is in no list yet. Its devices stay the same kinds while it is listed. */
struct gpu_listing *gpu_lists_add(struct gpu_lists *l, struct fleet_node *node,
                                  const struct placement_devices *d);
void gpu_lists_remove(struct gpu_lists *l, struct gpu_listing *listing);
void gpu_lists_grade(struct gpu_listing *listing, size_t sample, uint8_t grade);

struct gpu_lists_walk {
    size_t sample;
    uint64_t kinds; /* groups without one of these are left out; 0: none is */
    bool shared;    /* so are those that give whole devices only */
    /* False ends the walk. */
    bool (*visit)(void *context, struct fleet_node *node);
    void *context;
};
/* Visits the nodes, the lowest grade first. */
void gpu_lists_walk(const struct gpu_lists *l, const struct gpu_lists_walk *walk);
/* Aborts unless the lists hold what the listings say. Returns how many nodes are listed. */
size_t gpu_lists_check(const struct gpu_lists *l);

#endif
