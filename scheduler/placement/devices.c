#include "scheduler/placement/devices.h"

#include "scheduler/placement/gpu_fit.h"

#include <string.h>

static const char *or_empty(const char *text)
{
    return text == nullptr ? "" : text;
}

static bool is_set(const char *text)
{
    return text != nullptr && text[0] != '\0';
}

bool device_kind_is_model(struct device_kind *k, const struct tag *model)
{
    if (k->asked_model != model->id) {
        k->asked_model = model->id;
        k->is_that_model =
            gpu_is_of_kind(&k->report, &(struct function_spec){.gpu_model = tag_text(model)});
    }
    return k->is_that_model;
}

uint64_t device_kinds_suiting(const struct device_kinds *kinds, const struct shape *s)
{
    uint64_t bits = 0;
    for (struct device_kind *k = kinds->all; k != nullptr; k = k->next) {
        bits |= device_kind_suits(k, s) ? k->bit : 0;
    }
    return bits;
}

static bool kind_covers(const struct device_kind *k, const struct gpu_report *g)
{
    return k->report.memory_bytes == g->memory_bytes &&
           is_set(k->report.parent) == is_set(g->parent) &&
           strcmp(k->report.model, or_empty(g->model)) == 0 &&
           strcmp(k->report.profile, or_empty(g->profile)) == 0;
}

static struct device_kind *kind_hold(struct device_kinds *kinds, const struct gpu_report *g)
{
    struct device_kind *k;
    DL_FOREACH(kinds->all, k) {
        if (kind_covers(k, g)) {
            k->references++;
            return k;
        }
    }
    const size_t model = strlen(or_empty(g->model)) + 1, profile = strlen(or_empty(g->profile)) + 1;
    k = mem_must(mem_zalloc(1, sizeof *k + model + profile));
    char *texts = (char *)(k + 1);
    k->report = (struct gpu_report){.model = memcpy(texts, or_empty(g->model), model),
                                    .profile = memcpy(texts + model, or_empty(g->profile), profile),
                                    .parent = is_set(g->parent) ? "any" : "",
                                    .memory_bytes = g->memory_bytes};
    k->bit = UINT64_C(1) << kinds->made++ % 64;
    k->references = 1;
    DL_APPEND(kinds->all, k);
    return k;
}

static bool is_device(const struct gpu_report *g)
{
    return !g->mig && g->health == GPU_HEALTH_OK;
}

/* How many of the inventory's reports can be trusted. */
static size_t reports(const struct gpu_inventory *inventory)
{
    if (inventory == nullptr ||
        (inventory->state != GPU_STATE_OK && inventory->state != GPU_STATE_SIMULATED)) {
        return 0;
    }
    return inventory->gpus_count < GPUS_MAX ? inventory->gpus_count : GPUS_MAX;
}

static uint32_t devices_among(const struct gpu_inventory *inventory)
{
    uint32_t count = 0;
    for (size_t i = 0; i < reports(inventory); i++) {
        count += is_device(&inventory->gpus[i]);
    }
    return count;
}

bool devices_match(const struct placement_devices *d, const struct gpu_inventory *inventory)
{
    if (d->count != devices_among(inventory)) {
        return false;
    }
    for (uint32_t i = 0; i < d->count; i++) {
        const struct device *device = &d->all[i];
        if (device->index >= reports(inventory)) {
            return false;
        }
        const struct gpu_report *g = &inventory->gpus[device->index];
        if (!is_device(g) || device->dirty != is_set(g->dirty) || !kind_covers(device->kind, g) ||
            strcmp(device->uuid, or_empty(g->uuid)) != 0) {
            return false;
        }
    }
    return d->count == 0 || d->shared == inventory->shared;
}

void devices_init(struct placement_devices *d, struct device_kinds *kinds,
                  const struct gpu_inventory *inventory)
{
    const uint32_t count = devices_among(inventory);
    *d = (struct placement_devices){};
    if (count == 0) {
        return;
    }
    d->all = mem_must(mem_zalloc(count, sizeof *d->all));
    d->shared = inventory->shared;
    for (size_t i = 0; i < reports(inventory); i++) {
        const struct gpu_report *g = &inventory->gpus[i];
        if (!is_device(g)) {
            continue;
        }
        uint32_t at = d->count++;
        for (; at > 0 && d->all[at - 1].kind->report.memory_bytes > g->memory_bytes; at--) {
            d->all[at] = d->all[at - 1];
        }
        d->all[at] = (struct device){.kind = kind_hold(kinds, g),
                                     .dirty = is_set(g->dirty),
                                     .index = (uint8_t)i,
                                     .uuid = mem_must(mem_strdup(or_empty(g->uuid)))};
    }
}

void devices_close(struct placement_devices *d, struct device_kinds *kinds)
{
    for (uint32_t i = 0; i < d->count; i++) {
        struct device_kind *k = d->all[i].kind;
        if (--k->references == 0) {
            DL_DELETE(kinds->all, k);
            mem_free(k);
        }
        mem_free(d->all[i].uuid);
    }
    mem_free(d->all);
    *d = (struct placement_devices){};
}

uint64_t devices_options(const struct placement_devices *d, const struct fleet_group *g,
                         const struct shape *s)
{
    uint64_t options = 0;
    uint32_t idle = 0;
    if (s->gpus == 0 || (shape_shares(s) && !d->shared)) {
        return 0;
    }
    for (uint32_t i = 0; i < d->count; i++) {
        const struct device *device = &d->all[i];
        const bool is_idle = device->use.millis == 0;
        const bool may = is_idle ? idle < s->gpus : g == nullptr || device->use.sharer == g;
        if (may && device_rest(device) >= s->gpu_millis && device_kind_suits(device->kind, s)) {
            options |= UINT64_C(1) << i;
            idle += is_idle;
        }
    }
    return shape_shares(s) || idle == s->gpus ? options : 0;
}
