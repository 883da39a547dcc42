/* The requests and limits of a function, and the defaults of the sizes that its manifest omits.
 *
 * The loader fills in the defaults that every cluster version can store. A deploy to a cluster of
 * SIZES_VERSION replaces them with spec_sizes_default, so stored revisions never change.
 *
 * Thread: any; no state. */
#ifndef COMMON_MANIFEST_SIZES_H
#define COMMON_MANIFEST_SIZES_H

#include "proto/message.h"

enum { SIZES_VERSION = 20 }; /* of the cluster and of an agent */

/* The bits of function_spec.sizes_omitted. */
enum size_key {
    SIZE_MEMORY = 1 << 0,
    SIZE_CPU = 1 << 1, /* also set by [REQUEST, auto] */
    SIZE_TMP = 1 << 2,
    SIZE_TMP_EXEC = 1 << 3,
    SIZE_PROCESSES = 1 << 4,
    SIZE_STARTUP = 1 << 5,
    SIZE_ROOT = 1 << 6,         /* common/manifest/root.h */
    SIZE_CODE = 1 << 7,         /* The function has an image, and its project has no code. */
    SIZE_HEALTH = 1 << 8,       /* spec_health_lasts of common/manifest/web.h */
    SIZE_MEMORY_LIMIT = 1 << 9, /* resources.memory is [REQUEST, auto]. */
    SIZE_ALL = (1 << 10) - 1,
};

enum { CPU_LIMIT_NONE = 1024000 }; /* as cpu_limit_millis: the instance has no CPU quota */

/* omitted: bits of enum size_key. */
void spec_sizes_default(struct function_spec *spec, uint32_t omitted);
/* Makes request and limit equal, for the resources (SIZE_MEMORY, SIZE_CPU) of which the namespace
 * has a quota. A default limit becomes the request, and a stated limit stays. Returns those
 * changed. */
uint32_t spec_sizes_fix(struct function_spec *spec, uint32_t resources);
/* Removes the defaults that an older agent may ignore. It then takes each request as the limit. */
void spec_sizes_clear_optional(struct function_spec *spec);

/* The highest memory limit that the function has on any node. */
uint64_t spec_memory_limit(const struct function_spec *spec);
/* On a node with that capacity; 0 means that the capacity is unknown. */
uint64_t spec_memory_limit_on(const struct function_spec *spec, uint64_t node_bytes);
uint64_t spec_tmp_bytes_on(const struct function_spec *spec, uint64_t node_bytes);
/* In thousandths of a CPU. 0: no limit. */
uint64_t spec_cpu_limit(const struct function_spec *spec);

#endif
