/* The codec of the specification and exit.json: tables of fields, so that both directions read like
 * the format.
 *
 * Thread: any; no shared state. */
#include "agent/cell/common/cell.h"

#include "agent/cell/common/cell_spec_check.h"
#include "common/check.h"
#include "common/json_buffer.h"
#include "common/mem.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdcountof.h>
#include <string.h>

enum field_kind {
    FIELD_TEXT,
    FIELD_U32,
    FIELD_U64,
    FIELD_ARGS,
    FIELD_ENV,
    FIELD_MOUNTS,
    FIELD_LAYERS,
    FIELD_ROOT_LAYERS,
    FIELD_STEP_MOUNTS,
    FIELD_GROUPS,
    FIELD_DEVICES,
    FIELD_DRIVER_LINKS,
    FIELD_WALLS
};

struct field {
    const char *key;
    enum field_kind kind;
    bool required;
    size_t offset;
    size_t size; /* of a text, with its NUL */
    uint64_t min;
    uint64_t max;
};

#define TEXT_FIELD(name, needed)                                                                   \
    {#name,                                                                                        \
     FIELD_TEXT,                                                                                   \
     needed,                                                                                       \
     offsetof(struct cell_spec, name),                                                             \
     sizeof((struct cell_spec *)nullptr)->name,                                                    \
     0,                                                                                            \
     0}
#define NUMBER_FIELD(name, kind, needed, low, high)                                                \
    {#name, kind, needed, offsetof(struct cell_spec, name), 0, low, high}
#define LIST_FIELD(name, kind, needed, high) {#name, kind, needed, 0, 0, (needed) ? 1 : 0, high}

static const struct field fields[] = {
    TEXT_FIELD(instance, true),
    TEXT_FIELD(hostname, false),
    TEXT_FIELD(root, false),
    NUMBER_FIELD(writable_root, FIELD_U32, false, 1, 1),
    TEXT_FIELD(root_disk, false),
    LIST_FIELD(root_layers, FIELD_ROOT_LAYERS, false, CELL_ROOT_LAYERS_MAX),
    NUMBER_FIELD(build_step, FIELD_U32, false, 1, 1),
    LIST_FIELD(step_mounts, FIELD_STEP_MOUNTS, false, CELL_STEP_MOUNTS_MAX),
    NUMBER_FIELD(id_ranges_first, FIELD_U32, false, CELL_IDS, UINT32_MAX),
    NUMBER_FIELD(id_ranges_count, FIELD_U32, false, 1, UINT16_MAX),
    NUMBER_FIELD(user, FIELD_U32, false, 1, CELL_IDS - 1),
    NUMBER_FIELD(group, FIELD_U32, false, 1, CELL_IDS - 1),
    LIST_FIELD(groups, FIELD_GROUPS, false, CELL_GROUPS_MAX),
    TEXT_FIELD(etc, false),
    LIST_FIELD(mounts, FIELD_MOUNTS, false, CELL_MOUNTS_MAX),
    LIST_FIELD(layers, FIELD_LAYERS, false, CELL_LAYERS_MAX),
    LIST_FIELD(devices, FIELD_DEVICES, false, CELL_DEVICES_MAX),
    LIST_FIELD(driver_links, FIELD_DRIVER_LINKS, false, CELL_DRIVER_LINKS_MAX),
    NUMBER_FIELD(driver_branch, FIELD_U32, false, 1, UINT16_MAX),
    NUMBER_FIELD(gpu, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(restore, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(park, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(notes_lookups, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(gpu_simulated, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(workstation, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(tmp_inodes, FIELD_U64, false, 1, 1ULL << 46),
    NUMBER_FIELD(shm_bytes, FIELD_U64, false, 1, 1ULL << 46),
    NUMBER_FIELD(interfaces, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(terminal, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(tmp_exec, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(secret_files, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(secrets_follow, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(secrets_watched, FIELD_U32, false, 1, 1),
    LIST_FIELD(args, FIELD_ARGS, true, CELL_ARGS_MAX),
    LIST_FIELD(env, FIELD_ENV, false, CELL_ENV_MAX),
    TEXT_FIELD(workdir, false),
    NUMBER_FIELD(memory_bytes, FIELD_U64, true, CELL_MEMORY_BYTES_MIN, 1ULL << 46),
    NUMBER_FIELD(node_memory_bytes, FIELD_U64, false, 1, INT64_MAX),
    NUMBER_FIELD(memory_request_bytes, FIELD_U64, false, 1, 1ULL << 46),
    NUMBER_FIELD(memory_default, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(cpu_millis, FIELD_U32, true, CELL_CPU_MILLIS_MIN, 1000000),
    NUMBER_FIELD(cpu_seen_millis, FIELD_U32, false, 1, UINT32_MAX),
    NUMBER_FIELD(cpu_later, FIELD_U32, false, 1, 1),
    NUMBER_FIELD(pids_max, FIELD_U32, true, 1, 1 << 20),
    NUMBER_FIELD(tmp_bytes, FIELD_U64, true, 4096, 1ULL << 46),
    NUMBER_FIELD(file_bytes_max, FIELD_U64, false, 1, CELL_FILE_BYTES_MAX),
    NUMBER_FIELD(files_max, FIELD_U32, false, 16, 1 << 20),
    NUMBER_FIELD(log_bytes, FIELD_U64, false, LOGRING_BYTES_MIN, LOGRING_BYTES_MAX),
    TEXT_FIELD(log_seal, false),
    TEXT_FIELD(journal_function, false),
    TEXT_FIELD(journal_revision, false),
    NUMBER_FIELD(stop_ms, FIELD_U32, false, 1, 600000),
    TEXT_FIELD(cgroup, false),
    TEXT_FIELD(netns, false),
    NUMBER_FIELD(uid, FIELD_U32, false, 1, UINT32_MAX - 1),
    LIST_FIELD(walls_not_needed, FIELD_WALLS, false, WALLS_COUNT_),
    NUMBER_FIELD(io_bps, FIELD_U64, false, CELL_IO_BPS_MIN, 1ULL << 46),
    TEXT_FIELD(runsc, false),
    TEXT_FIELD(platform, false),
};
enum { FIELDS_COUNT = countof(fields) };

static char *text_of(const struct cell_spec *spec, const struct field *f)
{
    return (char *)(uintptr_t)spec + f->offset;
}

static uint64_t number_of(const struct cell_spec *spec, const struct field *f)
{
    const char *at = (const char *)spec + f->offset;
    uint64_t value = 0;
    if (f->kind == FIELD_U64) {
        memcpy(&value, at, sizeof value);
    } else {
        uint32_t half = 0;
        memcpy(&half, at, sizeof half);
        value = half;
    }
    return value;
}

static void number_put(struct cell_spec *spec, const struct field *f, uint64_t value)
{
    char *at = (char *)spec + f->offset;
    if (f->kind == FIELD_U64) {
        memcpy(at, &value, sizeof value);
    } else {
        uint32_t half = (uint32_t)value;
        memcpy(at, &half, sizeof half);
    }
}

void cell_spec_close(struct cell_spec *spec)
{
    for (size_t i = 0; i < spec->args_count; i++) {
        mem_free(spec->args[i]);
    }
    for (size_t i = 0; i < spec->env_count; i++) {
        mem_free(spec->env[i]);
    }
    mem_free(spec->args);
    mem_free(spec->env);
    mem_free(spec->mounts);
    mem_free(spec->layers);
    mem_free(spec->root_layers);
    mem_free(spec->step_mounts);
    mem_free(spec->devices);
    mem_free(spec->driver_links);
    mem_wipe(spec, sizeof *spec);
}

/* Encoding. */

/* jansson says no to a text for two reasons; only one of them is memory. */
static struct status set_text(json_t *object, const char *key, const char *text, struct errmsg *msg)
{
    json_t *value = json_string(text);
    if (value == nullptr) {
        return status_fail(msg, STATUS_INVALID, "%s: not UTF-8", key);
    }
    return json_object_set_new(object, key, value) == 0 ? status_ok() : status_of(STATUS_NOMEM);
}

static struct status set_texts(json_t *object, const char *key, char *const *texts, size_t count,
                               struct errmsg *msg)
{
    json_t *list = json_array();
    if (list == nullptr || json_object_set_new(object, key, list) != 0) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < count; i++) {
        json_t *value = json_string(texts[i]);
        if (value == nullptr) {
            return status_fail(msg, STATUS_INVALID, "%s[%zu]: not UTF-8", key, i);
        }
        if (json_array_append_new(list, value) != 0) {
            return status_of(STATUS_NOMEM);
        }
    }
    return status_ok();
}

static struct status set_mounts(json_t *object, const char *key, const struct cell_mount *mounts,
                                size_t count, struct errmsg *msg)
{
    json_t *list = json_array();
    if (list == nullptr || json_object_set_new(object, key, list) != 0) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < count; i++) {
        json_t *mount = json_object();
        if (mount == nullptr || json_array_append_new(list, mount) != 0) {
            return status_of(STATUS_NOMEM);
        }
        TRY(set_text(mount, "source", mounts[i].source, msg));
        TRY(set_text(mount, "target", mounts[i].target, msg));
        if (mounts[i].volume != 0 &&
            json_object_set_new(mount, "volume", json_integer(mounts[i].volume)) != 0) {
            return status_of(STATUS_NOMEM);
        }
        const struct cell_step *step = &mounts[i].step;
        if (step->kind != CELL_STEP_NONE &&
            json_object_set_new(
                mount, "step",
                json_pack("[iiii]", step->kind, step->mode, step->user, step->group)) != 0) {
            return status_of(STATUS_NOMEM);
        }
        const json_int_t id = mounts[i].volume != 0 ? (json_int_t)mounts[i].mount_id : 0;
        if (id != 0 && json_object_set_new(mount, "mount_id", json_integer(id)) != 0) {
            return status_of(STATUS_NOMEM);
        }
    }
    return status_ok();
}

static struct status set_groups(json_t *object, const char *key, const struct cell_spec *spec)
{
    json_t *list = json_array();
    bool good = list != nullptr && json_object_set_new(object, key, list) == 0;
    for (size_t i = 0; good && i < spec->groups_count; i++) {
        good = json_array_append_new(list, json_integer(spec->groups[i])) == 0;
    }
    return good ? status_ok() : status_of(STATUS_NOMEM);
}

static struct status set_walls(json_t *object, const char *key, wall_set walls)
{
    json_t *list = json_array();
    if (list == nullptr || json_object_set_new(object, key, list) != 0) {
        return status_of(STATUS_NOMEM);
    }
    for (unsigned i = 0; i < WALLS_COUNT_; i++) {
        if ((walls & (UINT32_C(1) << i)) != 0 &&
            json_array_append_new(list, json_string(wall_row((enum wall)i)->name)) != 0) {
            return status_of(STATUS_NOMEM);
        }
    }
    return status_ok();
}

static struct status field_encode(json_t *object, const struct cell_spec *spec,
                                  const struct field *f, struct errmsg *msg)
{
    switch (f->kind) {
    case FIELD_TEXT:
        return set_text(object, f->key, text_of(spec, f), msg);
    case FIELD_U32:
    case FIELD_U64:
        if (json_object_set_new(object, f->key, json_integer((json_int_t)number_of(spec, f))) !=
            0) {
            return status_of(STATUS_NOMEM);
        }
        return status_ok();
    case FIELD_ARGS:
        return set_texts(object, f->key, spec->args, spec->args_count, msg);
    case FIELD_ENV:
        return set_texts(object, f->key, spec->env, spec->env_count, msg);
    case FIELD_MOUNTS:
        return set_mounts(object, f->key, spec->mounts, spec->mounts_count, msg);
    case FIELD_LAYERS:
        return spec->layers_count == 0
                   ? status_ok()
                   : set_mounts(object, f->key, spec->layers, spec->layers_count, msg);
    case FIELD_ROOT_LAYERS:
        return set_mounts(object, f->key, spec->root_layers, spec->root_layers_count, msg);
    case FIELD_STEP_MOUNTS:
        return set_mounts(object, f->key, spec->step_mounts, spec->step_mounts_count, msg);
    case FIELD_GROUPS:
        return set_groups(object, f->key, spec);
    case FIELD_DEVICES:
        return set_mounts(object, f->key, spec->devices, spec->devices_count, msg);
    case FIELD_DRIVER_LINKS:
        return set_mounts(object, f->key, spec->driver_links, spec->driver_links_count, msg);
    case FIELD_WALLS:
        return set_walls(object, f->key, spec->walls_not_needed);
    }
    CHECK(false);
    return status_of(STATUS_INTERNAL);
}

struct status cell_spec_encode(const struct cell_spec *spec, struct buffer *json,
                               struct errmsg *msg)
{
    json_t *object = json_object();
    if (object == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    struct status s = status_ok();
    for (size_t i = 0; i < FIELDS_COUNT && status_is_ok(s); i++) {
        s = field_encode(object, spec, &fields[i], msg);
    }
    if (status_is_ok(s)) {
        s = buffer_append_json(json, object, JSON_INDENT(1));
    }
    json_decref(object);
    return s;
}

/* Decoding. */

static struct status text_decode(const char *key, const json_t *value, char *out, size_t out_size,
                                 struct errmsg *msg)
{
    if (!json_is_string(value)) {
        return status_fail(msg, STATUS_INVALID, "%s: a string is needed", key);
    }
    size_t size = json_string_length(value);
    if (size >= out_size) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu bytes, at most %zu", key, size,
                           out_size - 1);
    }
    memcpy(out, json_string_value(value), size + 1);
    return status_ok();
}

static struct status number_decode(const struct field *f, const json_t *value,
                                   struct cell_spec *out, struct errmsg *msg)
{
    if (!json_is_integer(value) || json_integer_value(value) < 0) {
        return status_fail(msg, STATUS_INVALID, "%s: a whole number is needed", f->key);
    }
    uint64_t number = (uint64_t)json_integer_value(value);
    bool is_default = number == 0 && !f->required;
    if (!is_default && (number < f->min || number > f->max)) {
        return status_fail(msg, STATUS_INVALID, "%s: %" PRIu64 " is outside %" PRIu64 "-%" PRIu64,
                           f->key, number, f->min, f->max);
    }
    number_put(out, f, number);
    return status_ok();
}

static struct status list_check(const struct field *f, const json_t *value, struct errmsg *msg)
{
    if (!json_is_array(value)) {
        return status_fail(msg, STATUS_INVALID, "%s: a list is needed", f->key);
    }
    size_t count = json_array_size(value);
    if (count < f->min) {
        return status_fail(msg, STATUS_INVALID, "%s: at least one is needed", f->key);
    }
    if (count > f->max) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu entries, at most %" PRIu64, f->key, count,
                           f->max);
    }
    return status_ok();
}

/* One entry more than counted, and NULL: the list is an argv. */
static struct status texts_decode(const struct field *f, const json_t *value, char ***out,
                                  size_t *out_count, struct errmsg *msg)
{
    TRY(list_check(f, value, msg));
    size_t count = json_array_size(value);
    char **list = mem_zalloc(count + 1, sizeof *list);
    if (list == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *out = list; /* Owned by the spec from here on, and closed with it. */
    const size_t bytes_max = f->kind == FIELD_ENV ? CELL_VARIABLE_BYTES_MAX : CELL_STRING_BYTES_MAX;
    for (size_t i = 0; i < count; i++) {
        const json_t *entry = json_array_get(value, i);
        if (!json_is_string(entry)) {
            return status_fail(msg, STATUS_INVALID, "%s[%zu]: a string is needed", f->key, i);
        }
        if (json_string_length(entry) >= bytes_max) {
            return status_fail(msg, STATUS_LIMIT, "%s[%zu]: at most %zu bytes", f->key, i,
                               bytes_max - 1);
        }
        list[i] = mem_strdup(json_string_value(entry));
        if (list[i] == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        *out_count = i + 1;
    }
    return status_ok();
}

static struct status step_decode(const json_t *value, struct cell_step *out, struct errmsg *msg)
{
    uint16_t *const numbers[] = {&out->kind, &out->mode, &out->user, &out->group};
    bool good = json_array_size(value) == countof(numbers);
    for (size_t i = 0; good && i < countof(numbers); i++) {
        const json_t *number = json_array_get(value, i);
        *numbers[i] = (uint16_t)json_integer_value(number);
        good = json_is_integer(number) && *numbers[i] == json_integer_value(number);
    }
    return good && out->kind != CELL_STEP_NONE && out->kind < CELL_STEP_KINDS
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "step: not a kind, a mode, a user and a group");
}

static struct status mount_decode(const char *list, const json_t *value, size_t index,
                                  struct cell_mount *out, struct errmsg *msg)
{
    if (!json_is_object(value)) {
        return status_fail(msg, STATUS_INVALID, "%s[%zu]: an object is needed", list, index);
    }
    const char *key = nullptr;
    json_t *entry = nullptr;
    json_object_foreach((json_t *)(uintptr_t)value, key, entry) {
        struct status s;
        if (strcmp(key, "source") == 0) {
            s = text_decode(key, entry, out->source, sizeof out->source, msg);
        } else if (strcmp(key, "target") == 0) {
            s = text_decode(key, entry, out->target, sizeof out->target, msg);
        } else if (strcmp(key, "volume") == 0) {
            const json_int_t bits = json_integer_value(entry);
            out->volume = (uint32_t)bits;
            s = (bits & CELL_VOLUME) != 0 && (bits & ~CELL_VOLUME_ALL) == 0
                    ? status_ok()
                    : status_fail(msg, STATUS_INVALID, "volume: not a set of its flags");
        } else if (strcmp(key, "step") == 0) {
            s = step_decode(entry, &out->step, msg);
        } else if (strcmp(key, "mount_id") == 0) {
            out->mount_id = (uint64_t)json_integer_value(entry);
            s = json_integer_value(entry) > 0 && json_object_get(value, "volume") != nullptr
                    ? status_ok()
                    : status_fail(msg, STATUS_INVALID,
                                  "mount_id: needs a volume and a positive number");
        } else {
            return status_fail(msg, STATUS_INVALID, "%s[%zu]: unknown key %.64s", list, index, key);
        }
        if (!status_is_ok(s)) {
            return status_prefix(msg, s, "%s[%zu]", list, index);
        }
    }
    return status_ok();
}

static struct status mounts_decode(const struct field *f, const json_t *value,
                                   struct cell_mount **out, size_t *out_count, struct errmsg *msg)
{
    TRY(list_check(f, value, msg));
    size_t count = json_array_size(value);
    struct cell_mount *mounts = mem_zalloc(count, sizeof *mounts);
    if (mounts == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *out = mounts; /* Owned by the spec from here on, and closed with it. */
    *out_count = count;
    for (size_t i = 0; i < count; i++) {
        TRY(mount_decode(f->key, json_array_get(value, i), i, &mounts[i], msg));
    }
    return status_ok();
}

static struct status groups_decode(const struct field *f, const json_t *value,
                                   struct cell_spec *out, struct errmsg *msg)
{
    TRY(list_check(f, value, msg));
    for (size_t i = 0; i < json_array_size(value); i++) {
        const json_t *entry = json_array_get(value, i);
        const json_int_t id = json_is_integer(entry) ? json_integer_value(entry) : -1;
        if (id < 0 || id >= CELL_IDS) {
            return status_fail(msg, STATUS_INVALID, "%s[%zu]: not a number below %d", f->key, i,
                               CELL_IDS);
        }
        out->groups[out->groups_count++] = (uint32_t)id;
    }
    return status_ok();
}

static struct status walls_decode(const struct field *f, const json_t *value, struct cell_spec *out,
                                  struct errmsg *msg)
{
    TRY(list_check(f, value, msg));
    for (size_t i = 0; i < json_array_size(value); i++) {
        const json_t *entry = json_array_get(value, i);
        enum wall wall = WALLS_COUNT_;
        if (!json_is_string(entry)) {
            return status_fail(msg, STATUS_INVALID, "%s[%zu]: a string is needed", f->key, i);
        }
        if (!status_is_ok(wall_find_excusable(json_string_value(entry), &wall, msg))) {
            return status_prefix(msg, status_of(STATUS_INVALID), "%s[%zu]", f->key, i);
        }
        out->walls_not_needed |= UINT32_C(1) << wall;
    }
    return status_ok();
}

static struct status field_decode(const struct field *f, const json_t *value, struct cell_spec *out,
                                  struct errmsg *msg)
{
    switch (f->kind) {
    case FIELD_TEXT:
        return text_decode(f->key, value, text_of(out, f), f->size, msg);
    case FIELD_U32:
    case FIELD_U64:
        return number_decode(f, value, out, msg);
    case FIELD_ARGS:
        return texts_decode(f, value, &out->args, &out->args_count, msg);
    case FIELD_ENV:
        return texts_decode(f, value, &out->env, &out->env_count, msg);
    case FIELD_MOUNTS:
        return mounts_decode(f, value, &out->mounts, &out->mounts_count, msg);
    case FIELD_LAYERS:
        return mounts_decode(f, value, &out->layers, &out->layers_count, msg);
    case FIELD_ROOT_LAYERS:
        return mounts_decode(f, value, &out->root_layers, &out->root_layers_count, msg);
    case FIELD_STEP_MOUNTS:
        return mounts_decode(f, value, &out->step_mounts, &out->step_mounts_count, msg);
    case FIELD_GROUPS:
        return groups_decode(f, value, out, msg);
    case FIELD_DEVICES:
        return mounts_decode(f, value, &out->devices, &out->devices_count, msg);
    case FIELD_DRIVER_LINKS:
        return mounts_decode(f, value, &out->driver_links, &out->driver_links_count, msg);
    case FIELD_WALLS:
        return walls_decode(f, value, out, msg);
    }
    CHECK(false);
    return status_of(STATUS_INTERNAL);
}

static struct status object_decode(json_t *object, struct cell_spec *out, struct errmsg *msg)
{
    if (!json_is_object(object)) {
        return status_fail(msg, STATUS_INVALID, "an object is needed");
    }
    size_t known = 0;
    for (size_t i = 0; i < FIELDS_COUNT; i++) {
        const json_t *value = json_object_get(object, fields[i].key);
        if (value != nullptr) {
            known++;
            TRY(field_decode(&fields[i], value, out, msg));
        } else if (fields[i].required) {
            return status_fail(msg, STATUS_INVALID, "%s: required", fields[i].key);
        }
    }
    if (known != json_object_size(object)) {
        const char *key = nullptr;
        json_t *value = nullptr;
        json_object_foreach(object, key, value) {
            bool found = false;
            for (size_t i = 0; i < FIELDS_COUNT && !found; i++) {
                found = strcmp(key, fields[i].key) == 0;
            }
            if (!found) {
                return status_fail(msg, STATUS_INVALID, "unknown key %.64s", key);
            }
        }
    }
    return cell_spec_check(out, msg);
}

static json_t *json_read(struct bytes json, size_t max, const char *what, struct status *s,
                         struct errmsg *msg)
{
    if (json.size > max) {
        *s = status_fail(msg, STATUS_LIMIT, "%s: %zu bytes, at most %zu", what, json.size, max);
        return nullptr;
    }
    json_error_t error;
    json_t *root = json_loadb((const char *)json.data, json.size, JSON_REJECT_DUPLICATES, &error);
    if (root == nullptr) {
        *s = status_fail(msg, STATUS_INVALID, "%s: line %d: %s", what, error.line, error.text);
    }
    return root;
}

struct status cell_spec_decode(struct bytes json, struct cell_spec *out, struct errmsg *msg)
{
    struct status s = status_ok();
    json_t *root = json_read(json, CELL_SPEC_BYTES_MAX, "spec", &s, msg);
    if (root == nullptr) {
        return s;
    }
    struct cell_spec *spec = mem_zalloc(1, sizeof *spec);
    if (spec == nullptr) {
        json_decref(root);
        return status_of(STATUS_NOMEM);
    }
    s = object_decode(root, spec, msg);
    json_decref(root);
    if (status_is_ok(s)) {
        *out = *spec;
    } else {
        cell_spec_close(spec);
    }
    mem_free(spec);
    return s;
}

/* exit.json. */

static const char *const end_names[CELL_ENDS_COUNT_] = {
    [CELL_END_EXIT] = "exit",   [CELL_END_SIGNAL] = "signal",   [CELL_END_OOM] = "oom",
    [CELL_END_SETUP] = "setup", [CELL_END_STOPPED] = "stopped",
};

const char *cell_end_name(enum cell_end end)
{
    CHECK(end < CELL_ENDS_COUNT_);
    return end_names[end];
}

struct status cell_exit_encode(const struct cell_event *event, struct buffer *json)
{
    char message[CELL_MESSAGE_BYTES_MAX];
    size_t size = strnlen(event->message, sizeof message - 1);
    for (size_t i = 0; i < size; i++) {
        char c = event->message[i];
        message[i] = c >= ' ' && c <= '~' && c != '"' && c != '\\' ? c : '?';
    }
    message[size] = '\0';
    return buffer_printf(json,
                         "{\"end\": \"%s\", \"detail\": %" PRId32 ", \"pid\": %" PRIu32
                         ", \"startup_us\": %" PRIu64 ", \"memory_peak_bytes\": %" PRIu64
                         ", \"pids_limit_hits\": %" PRIu64 ", \"message\": \"%s\"}\n",
                         cell_end_name(event->end), event->detail, event->pid, event->startup_us,
                         event->memory_peak_bytes, event->pids_limit_hits, message);
}

static struct status exit_number(const json_t *object, const char *key, int64_t min, int64_t max,
                                 int64_t *out, struct errmsg *msg)
{
    const json_t *value = json_object_get(object, key);
    if (!json_is_integer(value) || json_integer_value(value) < min ||
        json_integer_value(value) > max) {
        return status_fail(msg, STATUS_INVALID, "%s: not a number in its range", key);
    }
    *out = json_integer_value(value);
    return status_ok();
}

static struct status exit_decode(const json_t *root, struct cell_event *event, struct errmsg *msg)
{
    char end[16];
    TRY(text_decode("end", json_object_get(root, "end"), end, sizeof end, msg));
    while (event->end < CELL_ENDS_COUNT_ && strcmp(end, end_names[event->end]) != 0) {
        event->end++;
    }
    if (event->end == CELL_ENDS_COUNT_) {
        return status_fail(msg, STATUS_INVALID, "end: unknown name");
    }
    int64_t detail = 0;
    int64_t pid = 0;
    int64_t startup_us = 0;
    int64_t peak = 0;
    int64_t hits = 0;
    TRY(exit_number(root, "detail", INT32_MIN, INT32_MAX, &detail, msg));
    TRY(exit_number(root, "pid", 0, UINT32_MAX, &pid, msg));
    TRY(exit_number(root, "startup_us", 0, INT64_MAX, &startup_us, msg));
    TRY(exit_number(root, "memory_peak_bytes", 0, INT64_MAX, &peak, msg));
    TRY(exit_number(root, "pids_limit_hits", 0, INT64_MAX, &hits, msg));
    TRY(text_decode("message", json_object_get(root, "message"), event->message,
                    sizeof event->message, msg));
    if (json_object_size(root) != 7) {
        return status_fail(msg, STATUS_INVALID, "unknown key");
    }
    event->kind = CELL_EVENT_EXITED;
    event->detail = (int32_t)detail;
    event->pid = (uint32_t)pid;
    event->startup_us = (uint64_t)startup_us;
    event->memory_peak_bytes = (uint64_t)peak;
    event->pids_limit_hits = (uint64_t)hits;
    return status_ok();
}

struct status cell_exit_decode(struct bytes json, struct cell_event *out, struct errmsg *msg)
{
    struct status s = status_ok();
    json_t *root = json_read(json, CELL_EXIT_BYTES_MAX, "exit report", &s, msg);
    if (root == nullptr) {
        return s;
    }
    struct cell_event event = {};
    s = exit_decode(root, &event, msg);
    json_decref(root);
    if (status_is_ok(s)) {
        *out = event;
    }
    return s;
}
