/* The resources of an installer (proto/builders.h): those of the settings, or else a part of the
 * node with the largest disk and of the namespace's quotas, so that a build fits. */
#ifndef SCHEDULER_CORE_SCALING_BUILDER_SIZES_H
#define SCHEDULER_CORE_SCALING_BUILDER_SIZES_H

#include "scheduler/core/base/parts.h"

struct builder_sizes {
    uint32_t cpu_millis;
    uint64_t memory_bytes, disk_bytes; /* the disk of the last step */
    bool egress;                       /* false: the nodes cannot give an instance a network */
    bool settled;                      /* false: this leader has not heard from all nodes yet */
    bool grows;                        /* false: each step has the disk of the last */
    uint64_t memory_limit_bytes;       /* of a function without resources.memory on that node */
    /* The most CPUs that a step can see on any node, with half its memory. 0 if a setting or a
     * quota fixes the memory limit. */
    uint32_t step_cpus;
};

/* builder: has its name, its kind, and at most one label that the nodes must have. */
struct builder_sizes builder_sizes_choose(const struct core *c, struct core_time now,
                                          const struct function_spec *builder);

/* UNSUPPORTED, with the remedy, if none of the builder's nodes has a writable root, and no other
 * node may come. */
struct status builder_root_check(const struct core *c, struct core_time now,
                                 const struct function_spec *builder, struct errmsg *msg);

#endif
