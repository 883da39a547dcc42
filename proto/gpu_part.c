#include "proto/gpu_part.h"

#include <string.h>

static bool is_card(const struct gpu_report *device)
{
    return device->parent == nullptr || device->parent[0] == '\0';
}

/* If the driver reports no memory, the MIG instances get equal parts. */
static double weight_of(const struct gpu_report *device)
{
    return device->memory_bytes > 0 ? (double)device->memory_bytes : 1;
}

static double part_of_card(const struct gpu_inventory *node, const struct gpu_report *device)
{
    if (is_card(device)) {
        return 1;
    }
    double whole = 0;
    for (size_t i = 0; i < node->gpus_count; i++) {
        const struct gpu_report *other = &node->gpus[i];
        if (!is_card(other) && strcmp(other->parent, device->parent) == 0) {
            whole += weight_of(other);
        }
    }
    return weight_of(device) / whole;
}

static bool is_among(const char *uuid, const struct text *uuids, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(uuids[i].text, uuid) == 0) {
            return true;
        }
    }
    return false;
}

double gpu_part_of_node(const struct gpu_inventory *node, const struct text *uuids, size_t count,
                        uint32_t share_millis)
{
    double cards = 0;
    double held = 0;
    for (size_t i = 0; i < node->gpus_count; i++) {
        const struct gpu_report *device = &node->gpus[i];
        if (is_card(device)) {
            cards++;
        }
        if (is_among(device->uuid, uuids, count)) {
            held += part_of_card(node, device);
        }
    }
    if (share_millis != 0) {
        held *= share_millis / 1000.0;
    }
    if (held == 0) {
        return 0;
    }
    return held < cards ? held / cards : 1;
}
