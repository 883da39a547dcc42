#include "agent/gpu/cuda_compat.h"

#include "agent/cell/common/cell.h"
#include "agent/gpu/gpu.h"
#include "agent/gpu/parked.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MAJOR_DIGITS_MAX = 4 };

/* Returns the first number of a version such as 570.124.06 or 13.0, or 0 for any other text. */
static uint32_t major_of(const char *version)
{
    const size_t digits = strspn(version, "0123456789");
    if (digits > MAJOR_DIGITS_MAX || version[digits] != '.') {
        return 0;
    }
    return (uint32_t)strtoul(version, nullptr, 10);
}

/* NVIDIA supports forward compatibility on data center cards. */
static bool card_accepts(const char *model)
{
    static const char *const desktop_brands[] = {"GeForce", "Quadro", "RTX", "TITAN"};
    for (size_t i = 0; i < countof(desktop_brands); i++) {
        if (strcasestr(model, desktop_brands[i]) != nullptr) {
            return false;
        }
    }
    return true;
}

/* Returns the image's NVIDIA_REQUIRE_CUDA, such as "cuda>=13.0 brand=tesla,driver>=535", or "". */
static const char *requirements_of(const struct start *s)
{
    static const char variable[] = "NVIDIA_REQUIRE_CUDA=";
    for (size_t i = 0; i < s->image_env_count; i++) {
        if (strncmp(s->image_env[i].text, variable, strlen(variable)) == 0) {
            return s->image_env[i].text + strlen(variable);
        }
    }
    return "";
}

/* An image without a list of older branches supports any. */
static bool image_accepts(const struct start *s, uint32_t branch)
{
    char wanted[32];
    (void)snprintf(wanted, sizeof wanted, "driver>=%u", branch);
    const char *requirements = requirements_of(s);
    return strstr(requirements, "driver>=") == nullptr || strstr(requirements, wanted) != nullptr;
}

static bool manifest_lists_node_libraries(const struct function_spec *f)
{
    for (size_t i = 0; i < f->env_count; i++) {
        if (strcmp(f->env[i].key, "LD_LIBRARY_PATH") == 0) {
            return strstr(f->env[i].value, CELL_DRIVER_LIBRARIES) != nullptr;
        }
    }
    return false;
}

/* The driver saves only a process that has the node's libcuda. Programs run on any libcuda of
 * their major version of CUDA, so only a later major version is worth more than the snapshot. */
static bool snapshot_needs_node_libraries(const struct gpu_inventory *i, const struct start *s)
{
    static const char mark[] = "cuda>=";
    char made[PARKED_TEXT_BYTES];
    const bool wants_snapshot =
        s->spec->snapshot != nullptr && strcmp(s->spec->snapshot, "memory") == 0;
    if (!wants_snapshot || !status_is_ok(parked_write(i, s->gpus, s->gpus_count, made, nullptr))) {
        return false;
    }
    const char *needed = strstr(requirements_of(s), mark);
    return needed == nullptr || major_of(needed + strlen(mark)) <= major_of(i->cuda);
}

uint32_t cuda_compat_driver(const struct gpu_inventory *i, const struct start *s)
{
    const uint32_t branch = major_of(i->driver);
    for (size_t k = 0; k < s->gpus_count; k++) {
        if (!card_accepts(gpu_report_find(i, s->gpus[k].text)->model)) {
            return 0;
        }
    }
    if (!image_accepts(s, branch) || manifest_lists_node_libraries(s->spec) ||
        snapshot_needs_node_libraries(i, s)) {
        return 0;
    }
    return branch;
}
