#include "proto/message.h"

#include "common/arena.h"
#include "proto/volumes.h"

#include <stdcountof.h>
#include <string.h>

/* Deep copies, made from the rows like the structs themselves. */
#define ROW_COPY_U32(name) to->name = from->name;
#define ROW_COPY_U64(name) to->name = from->name;
#define ROW_COPY_BOOL(name) to->name = from->name;
#define ROW_COPY_STR(name)                                                                         \
    to->name = from->name == nullptr ? "" : arena_text(a, from->name, strlen(from->name));         \
    if (to->name == nullptr) {                                                                     \
        return false;                                                                              \
    }
#define ROW_COPY_BYTES(name)                                                                       \
    if (!copy_bytes(a, from->name, &to->name)) {                                                   \
        return false;                                                                              \
    }
#define ROW_COPY_F(kind, name) ROW_COPY_##kind(name)
#define ROW_COPY_L(type, name)                                                                     \
    to->name##_count = from->name##_count;                                                         \
    to->name = nullptr;                                                                            \
    if (from->name##_count > 0) {                                                                  \
        to->name = arena_zalloc(a, from->name##_count, sizeof to->name[0]);                        \
        if (to->name == nullptr) {                                                                 \
            return false;                                                                          \
        }                                                                                          \
        for (size_t i = 0; i < from->name##_count; i++) {                                          \
            if (!copy_##type(a, &from->name[i], &to->name[i])) {                                   \
                return false;                                                                      \
            }                                                                                      \
        }                                                                                          \
    }
#define ROW_COPY_M(type, name)                                                                     \
    to->name = nullptr;                                                                            \
    if (from->name != nullptr) {                                                                   \
        to->name = arena_zalloc(a, 1, sizeof to->name[0]);                                         \
        if (to->name == nullptr || !copy_##type(a, from->name, to->name)) {                        \
            return false;                                                                          \
        }                                                                                          \
    }
#define ROW_COPIER(type)                                                                           \
    static bool copy_##type(struct arena *a, const struct type *from, struct type *to)             \
    {                                                                                              \
        (void)a;                                                                                   \
        FIELDS_##type(ROW_COPY_F, ROW_COPY_L, ROW_COPY_M) return true;                             \
    }

static bool copy_bytes(struct arena *a, struct bytes from, struct bytes *to)
{
    uint8_t *data = arena_alloc(a, from.size);
    if (data == nullptr) {
        return false;
    }
    if (from.size > 0) {
        memcpy(data, from.data, from.size);
    }
    *to = bytes_of(data, from.size);
    return true;
}

ROW_COPIER(text)
ROW_COPIER(pair)
ROW_COPIER(schedule_spec)
ROW_COPIER(secret_use)
ROW_COPIER(secret_value)
ROW_COPIER(volume_use)
ROW_COPIER(step_spec)
#define ROW_COPY_DIGEST(name) to->name = from->name;
#define ROW_COPY_ID(name) to->name = from->name;
ROW_COPIER(function_spec)
ROW_COPIER(image_group)
ROW_COPIER(image_run)
ROW_COPIER(image_spec)
ROW_COPIER(hold_mount)
ROW_COPIER(start)

struct status function_spec_copy(struct arena *a, const struct function_spec *from,
                                 struct function_spec *out)
{
    struct function_spec copy = {};
    if (!copy_function_spec(a, from, &copy)) {
        return status_of(STATUS_NOMEM);
    }
    *out = copy;
    return status_ok();
}

struct status start_copy(struct arena *a, const struct start *from, struct start *out)
{
    struct start copy = {.spec = nullptr};
    if (!copy_start(a, from, &copy)) {
        return status_of(STATUS_NOMEM);
    }
    *out = copy;
    return status_ok();
}

struct status image_spec_copy(struct arena *a, const struct image_spec *from,
                              struct image_spec *out)
{
    struct image_spec copy = {};
    if (!copy_image_spec(a, from, &copy)) {
        return status_of(STATUS_NOMEM);
    }
    *out = copy;
    return status_ok();
}

/* ---- What agents say of GPUs, of probes and of snapshots ---- */

/* Texts of an agent end on people's terminals. size: without the NUL. */
static void clean_text(char *out, const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        out[i] = text[i] >= ' ' && text[i] <= '~' ? text[i] : '?';
    }
    out[size] = '\0';
}

/* bytes: with the NUL. */
static const char *text_cut(struct arena *a, const char *text, size_t bytes)
{
    size_t size = text == nullptr ? 0 : strnlen(text, bytes - 1);
    char *copy = arena_alloc(a, size + 1);
    if (copy != nullptr) {
        clean_text(copy, text, size);
    }
    return copy;
}

/* The same into an array of that many bytes. */
static void keep_text(char *out, size_t bytes, const char *text)
{
    clean_text(out, text, text == nullptr ? 0 : strnlen(text, bytes - 1));
}

void instance_start_keep(struct instance_start *out, const struct instance_report *r)
{
    keep_text(out->origin, sizeof out->origin, r->origin);
    keep_text(out->why, sizeof out->why, r->origin_why);
    out->phases_count =
        r->phases_count < START_PHASES_MAX ? r->phases_count : (size_t)START_PHASES_MAX;
    for (size_t i = 0; i < out->phases_count; i++) {
        keep_text(out->names[i], sizeof out->names[i], r->phases[i].name);
        out->phases[i] = (struct start_phase){.name = out->names[i], .us = r->phases[i].us};
    }
}

/* SHORT_TEXT_BYTES and SHORT_LIST_MAX are those of what is being copied. */
#define ROW_SHORT_U32(name) to->name = from->name;
#define ROW_SHORT_U64(name) to->name = from->name;
#define ROW_SHORT_BOOL(name) to->name = from->name;
#define ROW_SHORT_STR(name)                                                                        \
    to->name = text_cut(a, from->name, SHORT_TEXT_BYTES);                                          \
    if (to->name == nullptr) {                                                                     \
        return false;                                                                              \
    }
#define ROW_SHORT_F(kind, name) ROW_SHORT_##kind(name)
#define ROW_SHORT_L(type, name)                                                                    \
    to->name##_count =                                                                             \
        from->name##_count < SHORT_LIST_MAX ? from->name##_count : (size_t)SHORT_LIST_MAX;         \
    to->name = arena_zalloc(a, to->name##_count, sizeof to->name[0]);                              \
    if (to->name == nullptr) {                                                                     \
        return false;                                                                              \
    }                                                                                              \
    for (size_t i = 0; i < to->name##_count; i++) {                                                \
        if (!short_##type(a, &from->name[i], &to->name[i])) {                                      \
            return false;                                                                          \
        }                                                                                          \
    }
#define ROW_SHORTENER(type)                                                                        \
    static bool short_##type(struct arena *a, const struct type *from, struct type *to)            \
    {                                                                                              \
        FIELDS_##type(ROW_SHORT_F, ROW_SHORT_L, ROW_SHORT_M) return true;                          \
    }
#define ROW_SHORT_DIGEST(name) to->name = from->name;
#define SHORT_TEXT_BYTES GPU_TEXT_BYTES
#define SHORT_LIST_MAX GPUS_MAX
ROW_SHORTENER(gpu_report)
ROW_SHORTENER(gpu_inventory)
#undef SHORT_TEXT_BYTES
#undef SHORT_LIST_MAX
#define SHORT_TEXT_BYTES SNAPSHOT_TEXT_BYTES
#define SHORT_LIST_MAX SNAPSHOT_KEYS_MAX
ROW_SHORTENER(pair)
ROW_SHORTENER(snapshot_report)
#undef SHORT_LIST_MAX
#define SHORT_LIST_MAX SNAPSHOTS_MAX
ROW_SHORTENER(snapshot_inventory)
#undef SHORT_LIST_MAX
#define SHORT_LIST_MAX DIRECTORY_NAMESPACES_MAX
ROW_SHORTENER(text)
ROW_SHORTENER(cache_report)
ROW_SHORTENER(directory_report)
#undef SHORT_LIST_MAX
#define SHORT_LIST_MAX CACHES_REPORTED_MAX
ROW_SHORTENER(volume_inventory)
#undef SHORT_TEXT_BYTES
#undef SHORT_LIST_MAX

struct status gpu_inventory_copy(struct arena *a, const struct gpu_inventory *from,
                                 struct gpu_inventory *out)
{
    struct gpu_inventory copy = {};
    if (!short_gpu_inventory(a, from, &copy)) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < copy.gpus_count; i++) {
        copy.gpus[i].why = text_cut(a, from->gpus[i].why, GPU_WHY_BYTES);
        copy.gpus[i].fix = text_cut(a, from->gpus[i].fix, GPU_WHY_BYTES);
        if (copy.gpus[i].why == nullptr || copy.gpus[i].fix == nullptr) {
            return status_of(STATUS_NOMEM);
        }
    }
    *out = copy;
    return status_ok();
}

struct status snapshot_inventory_copy(struct arena *a, const struct snapshot_inventory *from,
                                      struct snapshot_inventory *out)
{
    struct snapshot_inventory copy = {};
    if (!short_snapshot_inventory(a, from, &copy)) {
        return status_of(STATUS_NOMEM);
    }
    *out = copy;
    return status_ok();
}

struct status volume_inventory_copy(struct arena *a, const struct volume_inventory *from,
                                    struct volume_inventory *out)
{
    struct volume_inventory copy = {}, cut = *from;
    if (cut.directories_count > DIRECTORIES_MAX) {
        cut.directories_count = DIRECTORIES_MAX;
    }
    if (!short_volume_inventory(a, &cut, &copy)) {
        return status_of(STATUS_NOMEM);
    }
    *out = copy;
    return status_ok();
}

struct status isolation_results_copy(struct arena *a, const struct isolation_report *from,
                                     struct isolation_result **out, size_t *count)
{
    size_t kept = from->results_count < ISOLATION_RESULTS_MAX ? from->results_count
                                                              : (size_t)ISOLATION_RESULTS_MAX;
    struct isolation_result *copies = arena_zalloc(a, kept, sizeof *copies);
    for (size_t i = 0; copies != nullptr && i < kept; i++) {
        const struct isolation_result *r = &from->results[i];
        copies[i] =
            (struct isolation_result){.check = text_cut(a, r->check, ISOLATION_CHECK_BYTES),
                                      .verdict = r->verdict,
                                      .detail = text_cut(a, r->detail, ISOLATION_DETAIL_BYTES)};
        if (copies[i].check == nullptr || copies[i].detail == nullptr) {
            return status_of(STATUS_NOMEM);
        }
    }
    if (copies == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *out = copies;
    *count = kept;
    return status_ok();
}

const char *isolation_verdict_name(uint32_t verdict)
{
    static const char *const names[] = {[0] = "unknown",
                                        [ISOLATION_HELD] = "held",
                                        [ISOLATION_BREACHED] = "breached",
                                        [ISOLATION_NOT_APPLICABLE] = "not applicable",
                                        [ISOLATION_NOT_RUN] = "not run",
                                        [ISOLATION_OFF] = "off"};
    return verdict < countof(names) ? names[verdict] : "unknown";
}

const char *snapshot_state_name(uint32_t state)
{
    static const char *const names[] = {[0] = "unknown",
                                        [SNAPSHOT_MAKING] = "making",
                                        [SNAPSHOT_OFFERED] = "offered",
                                        [SNAPSHOT_QUARANTINED] = "quarantined",
                                        [SNAPSHOT_REFUSED] = "refused",
                                        [SNAPSHOT_STALE] = "stale"};
    return state < countof(names) ? names[state] : "unknown";
}

const char *gpu_state_name(uint32_t state)
{
    static const char *const names[] = {
        [GPU_STATE_NONE] = "none",          [GPU_STATE_OFF] = "off",
        [GPU_STATE_STARTING] = "starting",  [GPU_STATE_OK] = "ok",
        [GPU_STATE_FAILING] = "failing",    [GPU_STATE_SILENT] = "silent",
        [GPU_STATE_SIMULATED] = "simulated"};
    return state < countof(names) ? names[state] : "unknown";
}

const char *gpu_health_name(uint32_t health)
{
    static const char *const names[] = {
        [GPU_HEALTH_OK] = "ok", [GPU_HEALTH_DEGRADED] = "degraded", [GPU_HEALTH_FAILED] = "failed"};
    return health < countof(names) ? names[health] : "unknown";
}

const char *arg_find(const struct admin *a, const char *key)
{
    for (size_t i = 0; i < a->args_count; i++) {
        if (strcmp(a->args[i].key, key) == 0) {
            return a->args[i].value;
        }
    }
    return "";
}
