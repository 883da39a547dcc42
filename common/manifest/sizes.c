#include "common/manifest/sizes.h"

#include "common/manifest/keys.h"
#include "common/manifest/packages.h"
#include "proto/builders.h"

#include <string.h>

constexpr uint64_t MEMORY_LIMIT_BYTES_DEFAULT = UINT64_C(4) << 30;
enum { PROCESSES_DEFAULT = 1024, STARTUP_TIMEOUT_MS_DEFAULT = 10 * 60 * 1000 };

static bool omits(const struct function_spec *spec, enum size_key key)
{
    return (spec->sizes_omitted & key) != 0;
}

static bool has_default_memory_limit(const struct function_spec *spec)
{
    return omits(spec, SIZE_MEMORY) || omits(spec, SIZE_MEMORY_LIMIT);
}

static uint64_t clamp(uint64_t value, uint64_t min, uint64_t max)
{
    return value < min ? min : value > max ? max : value;
}

bool spec_memory_may_grow(const struct function_spec *spec)
{
    return spec->memory_limit_bytes != 0 || omits(spec, SIZE_MEMORY_BY_GPUS);
}

uint64_t spec_memory_limit(const struct function_spec *spec)
{
    if (omits(spec, SIZE_MEMORY_BY_GPUS)) {
        return MANIFEST_MEMORY_BYTES_MAX;
    }
    return spec->memory_limit_bytes != 0 ? spec->memory_limit_bytes : spec->memory_bytes;
}

uint64_t spec_memory_limit_on(const struct function_spec *spec, struct node_size node)
{
    const uint64_t node_bytes = node.memory_bytes;
    if (omits(spec, SIZE_MEMORY_BY_GPUS)) {
        const uint64_t mib = (uint64_t)((double)(node_bytes >> 20) * node.gpu_part);
        return clamp(mib << 20, spec->memory_bytes, MANIFEST_MEMORY_BYTES_MAX);
    }
    if (!has_default_memory_limit(spec) || node_bytes == 0) {
        return spec_memory_limit(spec);
    }
    const uint64_t least = omits(spec, SIZE_MEMORY) ? 0 : 2 * spec->memory_bytes;
    const uint64_t bytes = clamp(least, node_bytes / 2, node_bytes) >> 20 << 20;
    return clamp(bytes, spec->memory_bytes, spec_memory_limit(spec));
}

uint64_t spec_tmp_bytes_on(const struct function_spec *spec, struct node_size node)
{
    if (omits(spec, SIZE_TMP)) {
        return clamp(spec_memory_limit_on(spec, node) / 2, MANIFEST_TMP_BYTES_DEFAULT,
                     MANIFEST_TMP_BYTES_MAX);
    }
    return spec->tmp_bytes != 0 ? spec->tmp_bytes : MANIFEST_TMP_BYTES_DEFAULT;
}

/* Compilers start a job for each CPU that they see, and each job needs memory. */
static uint32_t step_cpu_seen_on(const struct function_spec *spec, struct node_size node)
{
    const uint64_t by_memory = spec_memory_limit_on(spec, node) / STEP_MEMORY_BYTES_PER_CPU * 1000;
    const uint32_t millis = by_memory < node.cpu_millis ? (uint32_t)by_memory : node.cpu_millis;
    return millis > spec->cpu_millis ? millis : spec->cpu_millis;
}

uint32_t spec_cpu_seen_on(const struct function_spec *spec, struct node_size node)
{
    if (spec->builder == BUILDER_STEP && spec_cpu_limit(spec) == 0) {
        return step_cpu_seen_on(spec, node);
    }
    if (!omits(spec, SIZE_CPU_BY_GPUS)) {
        return spec->cpu_millis;
    }
    const uint32_t millis = (uint32_t)(node.cpu_millis * node.gpu_part);
    return millis > spec->cpu_millis ? millis : spec->cpu_millis;
}

uint64_t spec_cpu_limit(const struct function_spec *spec)
{
    if (spec->cpu_limit_millis == CPU_LIMIT_NONE) {
        return 0;
    }
    return spec->cpu_limit_millis != 0 ? spec->cpu_limit_millis : spec->cpu_millis;
}

/* Libraries compile or unpack code into /tmp. Python can run any code through ctypes anyway. */
static bool may_bring_libraries(const struct function_spec *spec)
{
    return strcmp(spec->runtime, "python") == 0 || packages_are_named(spec) ||
           spec->image[0] != '\0';
}

void spec_sizes_default(struct function_spec *spec, uint32_t omitted)
{
    /* A plain function that states all its sizes keeps its revision across the upgrade. */
    const bool is_plain = omitted == SIZE_ROOT && spec->image[0] == '\0' && spec->sandbox_max == 0;
    spec->sizes_omitted = (is_plain ? 0 : omitted) | (spec->web ? SIZE_HEALTH : 0);
    if (omits(spec, SIZE_MEMORY) && spec->memory_bytes < MEMORY_LIMIT_BYTES_DEFAULT) {
        spec->memory_limit_bytes = MEMORY_LIMIT_BYTES_DEFAULT;
    }
    if (omits(spec, SIZE_MEMORY_LIMIT)) {
        spec->memory_limit_bytes =
            clamp(2 * spec->memory_bytes, MEMORY_LIMIT_BYTES_DEFAULT, MANIFEST_MEMORY_BYTES_MAX);
    }
    if (omits(spec, SIZE_CPU)) {
        spec->cpu_limit_millis = CPU_LIMIT_NONE;
    }
    if (omits(spec, SIZE_TMP_EXEC) && may_bring_libraries(spec)) {
        spec->tmp_exec = true;
    }
    if (omits(spec, SIZE_PROCESSES) && spec->processes_max < PROCESSES_DEFAULT) {
        spec->processes_max = PROCESSES_DEFAULT;
    }
    if (omits(spec, SIZE_STARTUP)) {
        spec->startup_timeout_ms = STARTUP_TIMEOUT_MS_DEFAULT;
    }
    spec->tmp_bytes = spec_tmp_bytes_on(spec, (struct node_size){});
}

static const char *kernel_cache_find(const struct function_spec *spec)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        const struct volume_use *v = &spec->volumes[i];
        if (v->exec && v->cache != nullptr && strcmp(v->cache, "kernels") == 0) {
            return v->path;
        }
    }
    return nullptr;
}

const char *spec_kernel_cache(const struct function_spec *spec)
{
    return omits(spec, SIZE_KERNEL_CACHE) ? kernel_cache_find(spec) : nullptr;
}

void spec_sizes_follow_gpus(struct function_spec *spec)
{
    if (spec->gpu_count == 0) {
        return;
    }
    if (omits(spec, SIZE_MEMORY)) {
        spec->sizes_omitted |= SIZE_MEMORY_BY_GPUS;
    }
    /* With [REQUEST, auto], the program sees that request. */
    if (omits(spec, SIZE_CPU) && spec->cpu_millis == MANIFEST_CPU_MILLIS_DEFAULT) {
        spec->sizes_omitted |= SIZE_CPU_BY_GPUS;
    }
    if (kernel_cache_find(spec) != nullptr) {
        spec->sizes_omitted |= SIZE_KERNEL_CACHE;
    }
}

uint32_t spec_sizes_fix(struct function_spec *spec, uint32_t resources)
{
    uint32_t changed = 0;
    if ((resources & SIZE_MEMORY) != 0 && spec_memory_may_grow(spec)) {
        spec->sizes_omitted &= ~(uint32_t)SIZE_MEMORY_BY_GPUS;
        if (!has_default_memory_limit(spec)) {
            spec->memory_bytes = spec_memory_limit(spec);
        }
        spec->memory_limit_bytes = 0;
        spec->tmp_bytes = spec_tmp_bytes_on(spec, (struct node_size){});
        changed |= SIZE_MEMORY;
    }
    if ((resources & SIZE_CPU) != 0 && spec->cpu_limit_millis != 0) {
        const bool keeps_request = omits(spec, SIZE_CPU) || spec_cpu_limit(spec) == 0;
        spec->cpu_millis = keeps_request ? spec->cpu_millis : spec->cpu_limit_millis;
        spec->cpu_limit_millis = 0;
        spec->sizes_omitted &= ~(uint32_t)SIZE_CPU_BY_GPUS;
        changed |= SIZE_CPU;
    }
    return changed;
}
