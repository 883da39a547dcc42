#include "agent/warm/spare_gpus.h"

#include <stdio.h>
#include <string.h>

/* All devices in use, by instances or here. */
static size_t held_all(const struct spare_gpus *g, const char *out[static GPUS_MAX])
{
    size_t count = agent_core_gpus_held(g->core, out);
    for (size_t k = 0; k < g->count && count < GPUS_MAX; k++) {
        out[count++] = g->names[k];
    }
    return count;
}

static bool is_held(const struct spare_gpus *g, const char *uuid)
{
    const char *held[GPUS_MAX];
    size_t count = held_all(g, held);
    for (size_t k = 0; k < count; k++) {
        if (strcmp(held[k], uuid) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_like(const struct gpu_report *r, const struct gpu_report *like)
{
    return strcmp(r->model, like->model) == 0 && strcmp(r->profile, like->profile) == 0 &&
           r->memory_bytes == like->memory_bytes;
}

static const struct gpu_report *choose(const struct spare_gpus *g, const char *uuid)
{
    const struct gpu_inventory *i = agent_gpus_inventory(g->gpus);
    const struct gpu_report *like = nullptr;
    const struct gpu_report *found = nullptr;
    for (size_t k = 0; k < i->gpus_count; k++) {
        like = strcmp(i->gpus[k].uuid, uuid) == 0 ? &i->gpus[k] : like;
    }
    for (size_t k = 0; like != nullptr && k < i->gpus_count; k++) {
        const struct gpu_report *r = &i->gpus[k];
        if (!r->mig && r->health == GPU_HEALTH_OK && r->dirty != nullptr && r->dirty[0] == '\0' &&
            is_like(r, like) && (found == nullptr || r == like) && !is_held(g, r->uuid)) {
            found = r;
        }
    }
    return found;
}

bool spare_gpus_take(struct spare_gpus *g, const struct start *like)
{
    spare_gpus_give_back(g);
    for (size_t k = 0; k < like->gpus_count && k < GPUS_MAX; k++) {
        const struct gpu_report *r = choose(g, like->gpus[k].text);
        if (r == nullptr) {
            g->count = 0;
            return false;
        }
        (void)snprintf(g->names[k], sizeof g->names[k], "%s", r->uuid);
        g->list[k].text = g->names[k];
        g->count = k + 1;
    }
    g->changes++;
    return true;
}

void spare_gpus_give_back(struct spare_gpus *g)
{
    g->changes += g->count > 0;
    g->count = 0;
}

bool spare_gpus_wanted(const struct spare_gpus *g, const struct start *s)
{
    for (size_t k = 0; k < g->count; k++) {
        for (size_t n = 0; n < s->gpus_count; n++) {
            if (strcmp(g->names[k], s->gpus[n].text) == 0) {
                return true;
            }
        }
    }
    return false;
}

bool spare_gpus_tell(struct spare_gpus *g)
{
    uint64_t changes = g->changes + agent_core_gpu_changes(g->core);
    if (changes == g->told) {
        return false;
    }
    const char *held[GPUS_MAX];
    size_t count = held_all(g, held);
    g->told = changes;
    agent_gpus_use(g->gpus, held, count);
    return true;
}
