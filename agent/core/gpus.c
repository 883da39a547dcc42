/* GPUs: the leader chooses which an instance gets, and the agent is the last judge of whether it
 * can have them: they are here, well, clean, and nobody else's. Where the node's operator allows
 * it, instances of one function hold shares of a device, which add up to the whole at most. */
#include "agent/core/core_internal.h"

#include "common/check.h"
#include "common/function/manifest_limits.h"

#include <string.h>

static const struct gpu_report *device_find(const struct agent_core *c, const char *uuid)
{
    for (size_t k = 0; c->gpu != nullptr && k < c->gpu->gpus_count; k++) {
        if (strcmp(c->gpu->gpus[k].uuid, uuid) == 0) {
            return &c->gpu->gpus[k];
        }
    }
    return nullptr;
}

static bool holds(const struct core_instance *i, const char *uuid)
{
    for (size_t k = 0; k < i->gpus_count; k++) {
        if (strcmp(i->gpus[k].text, uuid) == 0) {
            return true;
        }
    }
    return false;
}

/* Whether those who hold the device, if any, leave room for an instance of spec. */
static struct status holders_check(const struct agent_core *c, const struct function_spec *spec,
                                   const char *uuid, struct errmsg *msg)
{
    uint64_t millis = 0;
    for (const struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        if (!holds(i, uuid)) {
            continue;
        }
        if (spec->gpu_share_millis == 0 || i->gpu_share_millis == 0) {
            return status_fail(msg, STATUS_LIMIT, "GPU %.95s is in use by another instance", uuid);
        }
        if (strcmp(i->function.text, spec->name) != 0) {
            return status_fail(msg, STATUS_LIMIT, "GPU %.95s is in use by another function", uuid);
        }
        millis += i->gpu_share_millis;
    }
    if (millis + spec->gpu_share_millis > MANIFEST_GPU_WHOLE_MILLIS) {
        return status_fail(msg, STATUS_LIMIT, "GPU %.95s: %llum are reserved, %um more do not fit",
                           uuid, (unsigned long long)millis, spec->gpu_share_millis);
    }
    return status_ok();
}

static struct status device_check(const struct agent_core *c, const struct function_spec *spec,
                                  const char *uuid, struct errmsg *msg)
{
    const struct gpu_report *g = device_find(c, uuid);
    bool known =
        g != nullptr && (c->gpu->state == GPU_STATE_OK || c->gpu->state == GPU_STATE_SIMULATED);
    if (!known || g->mig) {
        return status_fail(msg, STATUS_LIMIT, "GPU %.95s: no longer a device of this node", uuid);
    }
    if (g->health != GPU_HEALTH_OK) {
        return status_fail(msg, STATUS_LIMIT, "GPU %.95s is %s: %.95s", uuid,
                           gpu_health_name(g->health), g->why);
    }
    if (spec->gpu_share_millis != 0 && !c->gpu->shared) {
        return status_fail(msg, STATUS_LIMIT, "GPU %.95s cannot be shared: gpu.shared is no", uuid);
    }
    TRY(holders_check(c, spec, uuid, msg));
    if (g->dirty != nullptr && g->dirty[0] != '\0') {
        return status_fail(msg, STATUS_LIMIT, "GPU %.95s is dirty: %.95s", uuid, g->dirty);
    }
    return status_ok();
}

struct status core_gpus_check(const struct agent_core *c, const struct start *s, struct errmsg *msg)
{
    if (s->gpus_count != s->spec->gpu_count || s->gpus_count > GPUS_MAX) {
        return status_fail(msg, STATUS_CONFLICT, "%zu GPUs are assigned, %u are requested",
                           s->gpus_count, s->spec->gpu_count);
    }
    if (s->spec->gpu_share_millis != 0 &&
        (s->gpus_count != 1 || s->spec->gpu_share_millis >= MANIFEST_GPU_WHOLE_MILLIS)) {
        return status_fail(msg, STATUS_CONFLICT, "a share needs exactly one GPU, got %um of %zu",
                           s->spec->gpu_share_millis, s->gpus_count);
    }
    for (size_t k = 0; k < s->gpus_count; k++) {
        for (size_t n = 0; n < k; n++) {
            if (strcmp(s->gpus[n].text, s->gpus[k].text) == 0) {
                return status_fail(msg, STATUS_CONFLICT, "GPU %.95s is assigned twice",
                                   s->gpus[k].text);
            }
        }
        TRY(device_check(c, s->spec, s->gpus[k].text, msg));
    }
    return status_ok();
}

struct status core_gpus_hold(struct agent_core *c, struct core_instance *i, const struct text *gpus,
                             size_t count)
{
    CHECK(i->gpus == nullptr);
    if (count == 0) {
        return status_ok();
    }
    size_t bytes = count * sizeof *gpus;
    for (size_t k = 0; k < count; k++) {
        bytes += strlen(gpus[k].text) + 1;
    }
    i->gpus = mem_alloc(bytes);
    if (i->gpus == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    char *at = (char *)(i->gpus + count);
    for (size_t k = 0; k < count; k++) {
        size_t size = strlen(gpus[k].text) + 1;
        memcpy(at, gpus[k].text, size);
        i->gpus[k].text = at;
        at += size;
    }
    i->gpus_count = count;
    c->gpu_changes++;
    return status_ok();
}

void core_gpus_let_go(struct agent_core *c, struct core_instance *i)
{
    c->gpu_changes += i->gpus_count > 0;
    mem_free(i->gpus);
    i->gpus = nullptr;
    i->gpus_count = 0;
}

void core_gpus_doubt(const struct agent_core *c, const struct core_instance *i)
{
    for (size_t k = 0; c->env.gpu_doubt != nullptr && k < i->gpus_count; k++) {
        c->env.gpu_doubt(c->env.data, i->gpus[k].text);
    }
}

uint64_t agent_core_gpu_changes(const struct agent_core *c)
{
    return c->gpu_changes;
}

static bool is_listed(const char *const *uuids, size_t count, const char *uuid)
{
    for (size_t k = 0; k < count; k++) {
        if (strcmp(uuids[k], uuid) == 0) {
            return true;
        }
    }
    return false;
}

size_t agent_core_gpus_held(const struct agent_core *c, const char *out[static GPUS_MAX])
{
    size_t count = 0;
    for (const struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        for (size_t k = 0; k < i->gpus_count && count < GPUS_MAX; k++) {
            if (!is_listed(out, count, i->gpus[k].text)) {
                out[count++] = i->gpus[k].text;
            }
        }
    }
    return count;
}
