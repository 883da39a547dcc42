/* The requests and limits of a function, and the defaults of the sizes that its manifest omits.
 *
 * The loader fills in the defaults that revisions from before cluster version 20 have. A deploy
 * replaces them with spec_sizes_default, so stored revisions never change.
 *
 * Thread: any; no state. */
#ifndef COMMON_MANIFEST_SIZES_H
#define COMMON_MANIFEST_SIZES_H

#include "proto/message.h"

/* The bits of function_spec.sizes_omitted. */
enum size_key {
    SIZE_MEMORY = 1 << 0,
    SIZE_CPU = 1 << 1, /* also set by [REQUEST, auto] */
    SIZE_TMP = 1 << 2,
    SIZE_TMP_EXEC = 1 << 3,
    SIZE_PROCESSES = 1 << 4,
    SIZE_STARTUP = 1 << 5,
    SIZE_ROOT = 1 << 6,            /* common/manifest/root.h */
    SIZE_CODE = 1 << 7,            /* The function has an image, and its project has no code. */
    SIZE_HEALTH = 1 << 8,          /* spec_health_lasts of common/manifest/web.h */
    SIZE_MEMORY_LIMIT = 1 << 9,    /* resources.memory is [REQUEST, auto]. */
    SIZE_MEMORY_BY_GPUS = 1 << 10, /* The memory limit is at least the GPUs' part of the node. */
    SIZE_CPU_BY_GPUS = 1 << 11,    /* The program sees at least that part of the node's CPUs. */
    SIZE_KERNEL_CACHE = 1 << 12,   /* Compilers use the cache of spec_kernel_cache. */
    SIZE_ALL = (1 << 13) - 1,
};

enum { CPU_LIMIT_NONE = 1024000 }; /* as cpu_limit_millis: the instance has no CPU quota */
enum { STEP_MEMORY_BYTES_PER_CPU = 512 << 20 }; /* of a build step's limit, for each CPU it sees */

/* What the sizes of an instance depend on, besides its function. Zeros mean unknown. */
struct node_size {
    uint64_t memory_bytes; /* the node's capacity */
    uint32_t cpu_millis;   /* likewise */
    double gpu_part;       /* gpu_part_of_node, for the instance's devices */
};

/* omitted: bits of enum size_key. */
void spec_sizes_default(struct function_spec *spec, uint32_t omitted);
/* Lets the omitted sizes of a function with GPUs follow its part of the node, and lets its
 * compilers use its kernel cache. Call it after spec_sizes_default. */
void spec_sizes_follow_gpus(struct function_spec *spec);
/* Makes request and limit equal, for the resources (SIZE_MEMORY, SIZE_CPU) of which the namespace
 * has a quota. A default limit becomes the request, and a stated limit stays. Returns those
 * changed. */
uint32_t spec_sizes_fix(struct function_spec *spec, uint32_t resources);

/* Returns the path of the volume that keeps the function's compiled GPU kernels, or NULL. */
const char *spec_kernel_cache(const struct function_spec *spec);

/* Whether an instance may use more memory than it requests, on some node. */
bool spec_memory_may_grow(const struct function_spec *spec);
/* The highest memory limit that the function has on any node. */
uint64_t spec_memory_limit(const struct function_spec *spec);
uint64_t spec_memory_limit_on(const struct function_spec *spec, struct node_size node);
uint64_t spec_tmp_bytes_on(const struct function_spec *spec, struct node_size node);
/* The CPUs that the program sees, in thousandths. A cell rounds them up. */
uint32_t spec_cpu_seen_on(const struct function_spec *spec, struct node_size node);
/* In thousandths of a CPU. 0: no limit. */
uint64_t spec_cpu_limit(const struct function_spec *spec);

#endif
