#include "scheduler/placement/gpu_fgd.h"

#include <math.h>

enum { BLOCK = GPU_MIX_BLOCK };

/* The fragments once s has the devices that are taken. */
static float fragments_after(const struct gpu_mix *mix, const struct vacancy *v,
                             const struct shape *s, uint64_t taken)
{
    const struct placement_devices *d = v->devices;
    const float cpu_millis = v->cpu_millis - (float)s->cpu_millis;
    const float memory_bytes = v->memory_bytes - (float)s->memory_bytes;
    float sums[BLOCK] = {};
    for (size_t first = 0; first < mix->columns_count; first += BLOCK) {
        const struct gpu_mix_needs *needs = &mix->needs;
        float all = 0, usable[BLOCK] = {}, devices[BLOCK] = {};
        for (uint32_t k = 0; k < d->count; k++) {
            const uint32_t millis = device_rest(&d->all[k]) - (taken >> k & 1 ? s->gpu_millis : 0);
            if (millis == 0) {
                continue;
            }
            const float *columns = gpu_mix_columns_of(mix, d->all[k].kind) + first;
            const float rest = (float)millis, given_min = d->shared ? 0 : DEVICE_MILLIS;
            all += rest;
            for (size_t i = 0; i < BLOCK; i++) {
                const float wanted = needs->gpu_millis[first + i], suits = columns[i];
                const float serves = ((rest >= wanted) & (wanted >= given_min)) ? suits : 0;
                usable[i] += serves * rest;
                devices[i] += serves;
            }
        }
        for (size_t i = 0; i < BLOCK; i++) {
            const size_t m = first + i;
            const int fits = (devices[i] >= needs->gpus[m]) & (cpu_millis >= needs->cpu_millis[m]) &
                             (memory_bytes >= needs->memory_bytes[m]);
            const float used = usable[i];
            sums[i] += mix->shares[m] * (all - (fits ? used : 0));
        }
    }
    return gpu_mix_block_sum(sums);
}

float gpu_fgd_fragments(const struct gpu_mix *mix, const struct vacancy *v)
{
    return fragments_after(mix, v, &(struct shape){}, 0);
}

struct device_move gpu_fgd_move(const struct gpu_mix *mix, const struct vacancy *v, float fragments,
                                const struct shape *s, uint64_t options)
{
    if (!shape_shares(s)) {
        return (struct device_move){options, fragments_after(mix, v, s, options) - fragments};
    }
    struct device_move best = {.cost = INFINITY};
    for (; options != 0; options &= options - 1) {
        const uint64_t device = options & -options;
        const float cost = fragments_after(mix, v, s, device) - fragments;
        if (cost < best.cost) {
            best = (struct device_move){device, cost};
        }
    }
    return best;
}
