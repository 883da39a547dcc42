/* Writes and reads an instance's meta.json, from which a later agent adopts the instance. */
#include "agent/instance/instance_files.h"

#include "agent/instance/attempt_file.h"
#include "common/file.h"
#include "common/function/image_ref.h"
#include "common/function/manifest_limits.h"
#include "common/json_buffer.h"
#include "common/manifest/root.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

void instance_meta_of(const struct start *s, const char *cgroup, struct instance_meta *out)
{
    *out = (struct instance_meta){
        .instance = s->instance,
        .revision = s->revision,
        .concurrency = s->spec->concurrency + s->spec->web_connections,
        .cpu_millis = s->spec->cpu_millis,
        .cpu_limit_millis = s->spec->cpu_limit_millis,
        .code_apart = spec_code_is_apart(s->spec),
        .tmp_exec = s->spec->tmp_exec,
        .memory_bytes = s->spec->memory_bytes,
        .timeout_ms = s->spec->timeout_ms,
        .stop_grace_ms =
            s->spec->stop_grace_ms != 0 ? s->spec->stop_grace_ms : MANIFEST_STOP_GRACE_MS_DEFAULT,
        .gpu_share_millis = s->spec->gpu_share_millis,
        .hold = s->hold,
        .idle_ms = s->hold != HOLD_NONE ? s->spec->sandbox_idle_ms : 0,
    };
    (void)snprintf(out->function.text, sizeof out->function.text, "%s", s->spec->name);
    (void)snprintf(out->cgroup, sizeof out->cgroup, "%s", cgroup);
    struct image_ref ref = {.pinned = false};
    if (s->spec->image != nullptr && s->spec->image[0] != '\0') {
        /* instance_table.c checks */
        (void)!status_is_ok(image_ref_parse(s->spec->image, &ref, nullptr));
    }
    out->image = ref.digest;
    for (size_t i = 0; i < s->spec->layers_count && i < LAYERS_MAX; i++) {
        const enum layer_kind kind = layer_kind_find(s->spec->layers[i].key);
        if (kind != LAYER_KINDS &&
            status_is_ok(image_ref_parse(s->spec->layers[i].value, &ref, nullptr))) {
            out->layer_kinds[out->layers_count] = (uint8_t)kind;
            out->layers[out->layers_count++] = ref.digest;
        }
    }
    for (size_t i = 0; i < s->gpus_count && i < GPUS_MAX; i++) {
        (void)snprintf(out->gpus[out->gpus_count++], GPU_TEXT_BYTES, "%s", s->gpus[i].text);
    }
}

bool instance_meta_is_check(const struct instance_meta *m)
{
    return digest_is_zero(&m->revision) && strcmp(m->function.text, INSTANCE_CHECK_NAME) == 0;
}

/* Leaves the usual value out. After a rollback, the agent refuses keys that it does not know. */
static bool unusual_put(json_t *root, const char *key, uint64_t value, uint64_t usual)
{
    return value == usual || json_object_set_new(root, key, json_integer((json_int_t)value)) == 0;
}

/* A key for each kind of layer that the instance has, with a list of digests. */
static bool layers_put(json_t *root, const struct instance_meta *m)
{
    bool good = true;
    for (enum layer_kind kind = 0; good && kind < LAYER_KINDS; kind++) {
        json_t *list = json_array();
        for (size_t k = 0; good && k < m->layers_count; k++) {
            char text[DIGEST_STRING_BYTES];
            digest_format(&m->layers[k], text);
            good = m->layer_kinds[k] != kind || json_array_append_new(list, json_string(text)) == 0;
        }
        good = good && (json_array_size(list) == 0 ||
                        json_object_set(root, layer_places[kind].name, list) == 0);
        json_decref(list);
    }
    return good;
}

/* Left out when there are none, like the values above. */
static bool volumes_put(json_t *root, const struct volume_ids *ids)
{
    json_t *list = ids->count == 0 ? nullptr : json_array();
    bool good = ids->count == 0 || json_object_set_new(root, "volumes", list) == 0;
    for (size_t i = 0; good && i < ids->count; i++) {
        char text[ID_STRING_BYTES];
        id_format(ids->all[i], VOLUME_PREFIX, text);
        good = json_array_append_new(list, json_string(text)) == 0;
    }
    return good;
}

struct status instance_meta_encode(const struct instance_meta *m, struct buffer *json)
{
    char instance[ID_STRING_BYTES];
    char revision[DIGEST_STRING_BYTES];
    char image[DIGEST_STRING_BYTES];
    digest_format(&m->image, image);
    id_format(m->instance, INSTANCE_PREFIX, instance);
    digest_format(&m->revision, revision);
    json_t *gpus = json_array();
    for (size_t i = 0; gpus != nullptr && i < m->gpus_count; i++) {
        if (json_array_append_new(gpus, json_string(m->gpus[i])) != 0) {
            json_decref(gpus);
            return status_of(STATUS_NOMEM);
        }
    }
    json_t *root = json_pack(
        "{ss ss ss sI sI sI sI ss sI ss so sb}", "instance", instance, "revision", revision,
        "function", m->function.text, "concurrency", (json_int_t)m->concurrency, "cpu_millis",
        (json_int_t)m->cpu_millis, "memory_bytes", (json_int_t)m->memory_bytes, "timeout_ms",
        (json_int_t)m->timeout_ms, "cgroup", m->cgroup, "uid", (json_int_t)m->uid, "image", image,
        "gpus", gpus, "restored", (int)m->restored);
    if (root != nullptr &&
        (!unusual_put(root, "stop_grace_ms", m->stop_grace_ms, MANIFEST_STOP_GRACE_MS_DEFAULT) ||
         !unusual_put(root, "cpu_limit_millis", m->cpu_limit_millis, 0) ||
         !unusual_put(root, "code_apart", m->code_apart, 0) ||
         !unusual_put(root, "gpu_share_millis", m->gpu_share_millis, 0) ||
         !unusual_put(root, "hold", m->hold, 0) || !unusual_put(root, "idle_ms", m->idle_ms, 0) ||
         !layers_put(root, m) || !volumes_put(root, &m->volumes))) {
        json_decref(root);
        return status_of(STATUS_NOMEM);
    }
    struct status s = buffer_append_json(json, root, JSON_COMPACT);
    json_decref(root);
    return s;
}

/* What json_unpack borrows from the parsed text. */
struct meta_texts {
    const char *instance, *revision, *function, *cgroup;
    const char *image; /* NULL: none */
    const json_t *layers[LAYER_KINDS];
    json_int_t concurrency, cpu_millis, memory_bytes, timeout_ms, uid, stop_grace_ms,
        gpu_share_millis, hold, idle_ms, cpu_limit_millis, code_apart;
    const json_t *gpus;    /* NULL: none */
    const json_t *volumes; /* NULL: none */
    int restored;
};

static struct status gpus_of_texts(const json_t *gpus, struct instance_meta *m, struct errmsg *msg)
{
    if (gpus != nullptr && (!json_is_array(gpus) || json_array_size(gpus) > GPUS_MAX)) {
        return status_fail(msg, STATUS_INVALID, "gpus: not a list of at most %d", GPUS_MAX);
    }
    for (size_t i = 0; i < json_array_size(gpus); i++) {
        const json_t *uuid = json_array_get(gpus, i);
        if (!json_is_string(uuid) || json_string_length(uuid) >= GPU_TEXT_BYTES) {
            return status_fail(msg, STATUS_INVALID, "gpus: not a device name");
        }
        (void)snprintf(m->gpus[m->gpus_count++], GPU_TEXT_BYTES, "%s", json_string_value(uuid));
    }
    return status_ok();
}

/* Release 0.3.0 writes a single layer without the list. */
static struct status layers_of_texts(const json_t *value, enum layer_kind kind,
                                     struct instance_meta *m, struct errmsg *msg)
{
    const bool list = json_is_array(value);
    for (size_t k = 0; k < (list ? json_array_size(value) : 1); k++) {
        const char *text = json_string_value(list ? json_array_get(value, k) : value);
        if (m->layers_count == LAYERS_MAX) {
            return status_fail(msg, STATUS_INVALID, "more than %d layers", LAYERS_MAX);
        }
        TRY(digest_parse(text != nullptr ? text : "", &m->layers[m->layers_count], msg));
        m->layer_kinds[m->layers_count++] = (uint8_t)kind;
    }
    return status_ok();
}

static struct status volumes_of_texts(const json_t *list, struct volume_ids *ids,
                                      struct errmsg *msg)
{
    if (list != nullptr && (!json_is_array(list) || json_array_size(list) > VOLUMES_MAX + 1)) {
        return status_fail(msg, STATUS_INVALID, "volumes: not a list of at most %d",
                           VOLUMES_MAX + 1);
    }
    for (; ids->count < json_array_size(list); ids->count++) {
        const char *text = json_string_value(json_array_get(list, ids->count));
        TRY(id_parse(text != nullptr ? text : "", VOLUME_PREFIX, &ids->all[ids->count], msg));
    }
    return status_ok();
}

static struct status meta_of_texts(const struct meta_texts *t, struct instance_meta *out,
                                   struct errmsg *msg)
{
    struct instance_meta m = {
        .concurrency = (uint32_t)t->concurrency,
        .cpu_millis = (uint32_t)t->cpu_millis,
        .cpu_limit_millis = (uint32_t)t->cpu_limit_millis,
        .memory_bytes = (uint64_t)t->memory_bytes,
        .timeout_ms = (uint64_t)t->timeout_ms,
        .stop_grace_ms = (uint64_t)t->stop_grace_ms,
        .uid = (uint32_t)t->uid,
        .gpu_share_millis = (uint32_t)t->gpu_share_millis,
        .restored = t->restored != 0,
        .code_apart = t->code_apart != 0,
        .hold = (uint32_t)t->hold,
        .idle_ms = (uint64_t)t->idle_ms,
    };
    TRY(id_parse(t->instance, INSTANCE_PREFIX, &m.instance, msg));
    TRY(digest_parse(t->revision, &m.revision, msg));
    TRY(t->image == nullptr ? status_ok() : digest_parse(t->image, &m.image, msg));
    for (enum layer_kind k = 0; k < LAYER_KINDS; k++) {
        TRY(t->layers[k] == nullptr ? status_ok() : layers_of_texts(t->layers[k], k, &m, msg));
    }
    TRY(qname_parse("function", t->function, strlen(t->function), &m.function, msg));
    if (t->concurrency < 1 || t->concurrency > ATTEMPT_FILE_SLOTS_MAX || t->cpu_millis < 0 ||
        t->cpu_limit_millis < 0 || t->cpu_limit_millis > INT32_MAX || t->cpu_millis > INT32_MAX ||
        t->memory_bytes < 0 || t->timeout_ms < 0 || t->uid < 0 || t->uid > UINT32_MAX ||
        t->gpu_share_millis < 0 || t->gpu_share_millis >= MANIFEST_GPU_WHOLE_MILLIS ||
        t->stop_grace_ms < 0 || t->hold < 0 || t->hold >= HOLD_KINDS || t->idle_ms < 0 ||
        t->idle_ms > UINT32_MAX || t->stop_grace_ms > MANIFEST_STOP_GRACE_MS_MAX ||
        strlen(t->cgroup) >= sizeof m.cgroup) {
        return status_fail(msg, STATUS_INVALID, "a value is out of range");
    }
    (void)snprintf(m.cgroup, sizeof m.cgroup, "%s", t->cgroup);
    TRY(gpus_of_texts(t->gpus, &m, msg));
    TRY(volumes_of_texts(t->volumes, &m.volumes, msg));
    *out = m;
    return status_ok();
}

struct status instance_meta_decode(struct bytes json, struct instance_meta *out, struct errmsg *msg)
{
    if (json.size > INSTANCE_META_BYTES_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "meta.json: over %d bytes",
                           INSTANCE_META_BYTES_MAX);
    }
    json_error_t error;
    json_t *root = json_loadb((const char *)json.data, json.size, JSON_REJECT_DUPLICATES, &error);
    struct meta_texts t = {.stop_grace_ms = MANIFEST_STOP_GRACE_MS_DEFAULT};
    if (root == nullptr ||
        json_unpack_ex(root, &error, JSON_STRICT,
                       "{ss ss ss sI sI sI sI ss s?I s?s s?o s?b s?I s?I "
                       "s?o s?o s?o s?o s?o s?o s?I s?I s?I s?I}",
                       "instance", &t.instance, "revision", &t.revision, "function", &t.function,
                       "concurrency", &t.concurrency, "cpu_millis", &t.cpu_millis, "memory_bytes",
                       &t.memory_bytes, "timeout_ms", &t.timeout_ms, "cgroup", &t.cgroup, "uid",
                       &t.uid, "image", &t.image, "gpus", &t.gpus, "restored", &t.restored,
                       "stop_grace_ms", &t.stop_grace_ms, "gpu_share_millis", &t.gpu_share_millis,
                       "python", &t.layers[LAYER_PYTHON], "npm", &t.layers[LAYER_NPM], "conda",
                       &t.layers[LAYER_CONDA], "models", &t.layers[LAYER_MODELS], "files",
                       &t.layers[LAYER_FILES], "volumes", &t.volumes, "hold", &t.hold, "idle_ms",
                       &t.idle_ms, "cpu_limit_millis", &t.cpu_limit_millis, "code_apart",
                       &t.code_apart) != 0) {
        json_decref(root);
        return status_fail(msg, STATUS_CORRUPT, "meta.json: %.200s", error.text);
    }
    struct status s = meta_of_texts(&t, out, msg);
    json_decref(root);
    if (!status_is_ok(s)) {
        return status_prefix(msg, status_of(STATUS_CORRUPT), "meta.json");
    }
    return s;
}

struct status instance_meta_write(const char *folder, const struct instance_meta *meta,
                                  struct errmsg *msg)
{
    struct buffer json = {};
    struct status status = instance_meta_encode(meta, &json);
    if (status_is_ok(status)) {
        char path[INSTANCE_PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/meta.json", folder);
        if (!file_write_path(AT_FDCWD, path, O_CREAT | O_TRUNC | O_NOFOLLOW, 0600,
                             bytes_of(json.data, json.size))) {
            status = file_error(msg, "write", path);
        }
    }
    buffer_close(&json);
    return status;
}

struct status instance_meta_read(const char *folder, struct instance_meta *out, struct errmsg *msg)
{
    char path[INSTANCE_PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/meta.json", folder);
    char text[INSTANCE_META_BYTES_MAX + 1];
    ssize_t n = file_read_path(AT_FDCWD, path, O_NOFOLLOW, text, sizeof text);
    return n < 0 ? file_error(msg, "read", path)
                 : instance_meta_decode(bytes_of(text, (size_t)n), out, msg);
}
