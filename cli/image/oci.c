#include "cli/image/oci.h"

#include "common/check.h"
#include "common/units.h"

#include <jansson.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static const char digest_prefix[] = "sha256:";

/* ---- Values ---- */

static struct status json_load(const char *what, struct bytes text, json_t **out,
                               struct errmsg *msg)
{
    if (text.size > OCI_JSON_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s has %zu bytes, at most %d are allowed", what,
                           text.size, OCI_JSON_BYTES_MAX);
    }
    json_error_t error;
    *out = json_loadb((const char *)text.data, text.size, JSON_REJECT_DUPLICATES, &error);
    if (*out == nullptr) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(error.text, strlen(error.text), quoted);
        return status_fail(msg, STATUS_INVALID, "%s, line %d: %s", what, error.line, quoted);
    }
    return status_ok();
}

/* NULL when it is not there or no text. */
static const char *text_of(const json_t *object, const char *key)
{
    return json_string_value(json_object_get(object, key));
}

static struct status digest_take(const char *where, const char *text, struct digest *out,
                                 struct errmsg *msg)
{
    if (text == nullptr || strncmp(text, digest_prefix, sizeof digest_prefix - 1) != 0) {
        return status_fail(msg, text == nullptr ? STATUS_INVALID : STATUS_UNSUPPORTED,
                           "%s: no sha256 digest", where);
    }
    return status_prefix(msg, digest_parse(text + sizeof digest_prefix - 1, out, msg), "%s", where);
}

static struct status blob_take(const char *where, const json_t *from, struct oci_blob *out,
                               struct errmsg *msg)
{
    const json_t *size = json_object_get(from, "size");
    TRY(digest_take(where, text_of(from, "digest"), &out->digest, msg));
    if (!json_is_integer(size) || json_integer_value(size) < 0) {
        return status_fail(msg, STATUS_INVALID, "%s: no size", where);
    }
    out->bytes = (uint64_t)json_integer_value(size);
    return status_ok();
}

static const char *arena_copy(struct arena *a, const char *text)
{
    return arena_text(a, text, strlen(text));
}

/* Appends the texts of a list, which may be missing or null. */
static struct status texts_take(const char *where, const json_t *list, struct arena *a,
                                const char **out, size_t *count, size_t max, struct errmsg *msg)
{
    if (list == nullptr || json_is_null(list)) {
        return status_ok();
    }
    if (!json_is_array(list)) {
        return status_fail(msg, STATUS_INVALID, "%s: is not a list", where);
    }
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *text = json_string_value(json_array_get(list, i));
        if (text == nullptr) {
            return status_fail(msg, STATUS_INVALID, "%s: entry %zu is not a string", where, i);
        }
        if (*count == max) {
            return status_fail(msg, STATUS_LIMIT, "%s: more than %zu entries", where, max);
        }
        if (strlen(text) > IMAGE_TEXT_BYTES_MAX) {
            char name[QUOTE_STRING_BYTES]; /* A variable's value may be a secret. */
            text_quote(text, strcspn(text, "="), name);
            return status_fail(
                msg, STATUS_LIMIT,
                "%s: \"%s\" has %zu bytes, at most %d are allowed; move the text into a file",
                where, name, strlen(text), IMAGE_TEXT_BYTES_MAX);
        }
        out[*count] = arena_copy(a, text);
        if (out[(*count)++] == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
    }
    return status_ok();
}

/* ---- The index ---- */

static bool ends_with(const char *text, const char *end)
{
    size_t size = strlen(text), end_size = strlen(end);
    return size >= end_size && strcmp(text + size - end_size, end) == 0;
}

enum platform { PLATFORM_OURS, PLATFORM_NONE, PLATFORM_OTHER };

static enum platform platform_of(const json_t *entry, const struct architecture *wanted)
{
    const json_t *p = json_object_get(entry, "platform");
    const char *architecture = text_of(p, "architecture");
    const char *os = text_of(p, "os");
    if (architecture == nullptr || architecture[0] == '\0') {
        return PLATFORM_NONE;
    }
    return architecture_find(architecture) == wanted &&
                   (os == nullptr || os[0] == '\0' || strcasecmp(os, "linux") == 0)
               ? PLATFORM_OURS
               : PLATFORM_OTHER;
}

/* A lower number runs on more processors: v1 before v2 of amd64, v8 before v8.2 of arm64. */
static unsigned variant_of(const json_t *entry)
{
    const char *text = text_of(json_object_get(entry, "platform"), "variant");
    if (text == nullptr || text[0] != 'v' || text[1] < '1' || text[1] > '9') {
        return 10; /* as v1 */
    }
    const bool has_minor = text[2] == '.' && text[3] >= '0' && text[3] <= '9';
    return (unsigned)(text[1] - '0') * 10 + (has_minor ? (unsigned)(text[3] - '0') : 0);
}

/* Tools name an image whole, or by its tag alone. */
static const char *image_name_of(const json_t *entry)
{
    const json_t *notes = json_object_get(entry, "annotations");
    const char *whole = text_of(notes, "io.containerd.image.name");
    const char *tag = text_of(notes, "org.opencontainers.image.ref.name");
    return whole != nullptr ? whole : tag != nullptr ? tag : "";
}

static struct status target_take(const json_t *entry, struct arena *a, struct oci_target *out,
                                 struct errmsg *msg)
{
    struct oci_target t = {.is_index = false};
    char quoted[QUOTE_STRING_BYTES];
    const char *type = text_of(entry, "mediaType"), *name = image_name_of(entry);
    TRY(blob_take("index: manifest", entry, &t.blob, msg));
    t.is_index = type != nullptr &&
                 (ends_with(type, ".index.v1+json") || ends_with(type, ".manifest.list.v2+json"));
    text_quote(name, strlen(name), quoted);
    t.name = arena_copy(a, quoted);
    if (t.name == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *out = t;
    return status_ok();
}

/* Adds an entry, unless one of the same image is there that does as well. */
static void target_add(struct oci_index *index, unsigned *variants, const struct oci_target *t,
                       unsigned variant)
{
    for (size_t i = 0; i < index->count; i++) {
        struct oci_target *other = &index->targets[i];
        if (digest_compare(&other->blob.digest, &t->blob.digest) == 0) {
            return;
        }
        if (variants[i] != variant && strcmp(other->name, t->name) == 0) {
            if (variant < variants[i]) {
                *other = *t;
                variants[i] = variant;
            }
            return;
        }
    }
    variants[index->count] = variant;
    index->targets[index->count++] = *t;
}

/* Names the platform of the first entry that has one: people build for their own machine. */
static struct status fail_platform(const json_t *list, const struct architecture *wanted,
                                   struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    const char *has = text_of(json_object_get(json_array_get(list, 0), "platform"), "architecture");
    text_quote(has == nullptr ? "" : has, has == nullptr ? 0 : strlen(has), quoted);
    return status_fail(msg, STATUS_UNSUPPORTED,
                       "index: no image for linux/%s, but for \"%s\"; build it with --platform "
                       "linux/%s",
                       wanted->debian, quoted, wanted->debian);
}

static struct status index_take(const json_t *root, const struct architecture *wanted,
                                struct arena *a, struct oci_index *out, struct errmsg *msg)
{
    const json_t *list = json_object_get(root, "manifests");
    size_t size = json_array_size(list);
    if (!json_is_array(list) && !json_is_null(list)) {
        return status_fail(msg, STATUS_INVALID, "index: has no manifests");
    }
    if (size == 0) {
        return status_fail(msg, STATUS_NOT_FOUND, "index: names no image");
    }
    if (size > OCI_MANIFESTS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "index: more than %d manifests", OCI_MANIFESTS_MAX);
    }
    enum platform use = PLATFORM_OTHER;
    for (size_t i = 0; i < size; i++) {
        enum platform p = platform_of(json_array_get(list, i), wanted);
        use = p < use ? p : use;
    }
    if (use == PLATFORM_OTHER) {
        return fail_platform(list, wanted, msg);
    }
    unsigned variants[OCI_MANIFESTS_MAX];
    struct oci_index index = {.targets = arena_zalloc(a, size, sizeof index.targets[0])};
    if (index.targets == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < size; i++) {
        const json_t *entry = json_array_get(list, i);
        if (platform_of(entry, wanted) == use) {
            struct oci_target t;
            TRY(target_take(entry, a, &t, msg));
            target_add(&index, variants, &t, variant_of(entry));
        }
    }
    *out = index;
    return status_ok();
}

struct status oci_index_decode(struct bytes json, const struct architecture *wanted,
                               struct arena *a, struct oci_index *out, struct errmsg *msg)
{
    json_t *root;
    TRY(json_load("index", json, &root, msg));
    struct status s = index_take(root, wanted, a, out, msg);
    json_decref(root);
    return s;
}

/* ---- The manifest ---- */

static bool layer_type_ok(const char *type)
{
    static const char *const ends[] = {".tar", ".tar+gzip", ".tar.gzip", ".tar+zstd", ".tar.zstd"};
    for (size_t i = 0; type != nullptr && i < countof(ends); i++) {
        if (ends_with(type, ends[i])) {
            return strstr(type, "foreign") == nullptr;
        }
    }
    return false;
}

static struct status manifest_take(const json_t *root, struct arena *a, struct oci_manifest *out,
                                   struct errmsg *msg)
{
    struct oci_manifest m = {.layers_count = 0};
    const json_t *layers = json_object_get(root, "layers");
    TRY(blob_take("manifest: config", json_object_get(root, "config"), &m.config, msg));
    if (!json_is_array(layers) && !json_is_null(layers)) {
        return status_fail(msg, STATUS_INVALID, "manifest: has no layers");
    }
    if (json_array_size(layers) > OCI_LAYERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "manifest: more than %d layers", OCI_LAYERS_MAX);
    }
    m.layers_count = json_array_size(layers);
    m.layers = arena_zalloc(a, m.layers_count, sizeof m.layers[0]);
    if (m.layers == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < m.layers_count; i++) {
        const json_t *layer = json_array_get(layers, i);
        const char *type = text_of(layer, "mediaType");
        if (!layer_type_ok(type)) {
            char quoted[QUOTE_STRING_BYTES];
            text_quote(type == nullptr ? "" : type, type == nullptr ? 0 : strlen(type), quoted);
            return status_fail(msg, STATUS_UNSUPPORTED,
                               "manifest: layer %zu is a \"%s\"; a tar archive, plain, gzip or "
                               "zstd, can be imported",
                               i, quoted);
        }
        TRY(blob_take("manifest: layer", layer, &m.layers[i], msg));
        m.layers_bytes += m.layers[i].bytes;
        if (m.layers_bytes > INT64_MAX) {
            return status_fail(msg, STATUS_LIMIT, "manifest: layer %zu is too large", i);
        }
    }
    const char *own_type = text_of(root, "mediaType");
    m.is_docker = own_type != nullptr && ends_with(own_type, ".manifest.v2+json");
    *out = m;
    return status_ok();
}

struct status oci_manifest_decode(struct bytes json, struct arena *a, struct oci_manifest *out,
                                  struct errmsg *msg)
{
    json_t *root;
    TRY(json_load("manifest", json, &root, msg));
    struct status s = manifest_take(root, a, out, msg);
    json_decref(root);
    return s;
}

/* ---- The configuration ---- */

static struct status diff_ids_take(const json_t *list, struct arena *a, struct oci_config *c,
                                   struct errmsg *msg)
{
    bool none = list == nullptr || json_is_null(list); /* of an image without layers */
    if ((!none && !json_is_array(list)) || json_array_size(list) > OCI_LAYERS_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "config: rootfs.diff_ids is not a list of at most %d", OCI_LAYERS_MAX);
    }
    c->diff_ids_count = json_array_size(list);
    c->diff_ids = arena_zalloc(a, c->diff_ids_count, sizeof c->diff_ids[0]);
    if (c->diff_ids == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < c->diff_ids_count; i++) {
        TRY(digest_take("config: rootfs.diff_ids", json_string_value(json_array_get(list, i)),
                        &c->diff_ids[i], msg));
    }
    return status_ok();
}

/* Takes the keys of an object such as Volumes. False: out of memory. */
static bool keys_take(json_t *object, struct arena *a, struct text **out, size_t *count)
{
    *out = arena_zalloc(a, IMAGE_RUN_LIST_MAX, sizeof **out);
    bool good = *out != nullptr;
    for (void *at = json_object_iter(object); good && at != nullptr && *count < IMAGE_RUN_LIST_MAX;
         at = json_object_iter_next(object, at)) {
        const char *key = json_object_iter_key(at);
        if (strlen(key) <= IMAGE_RUN_TEXT_BYTES_MAX) {
            (*out)[*count].text = arena_copy(a, key);
            good = (*out)[(*count)++].text != nullptr;
        }
    }
    return good;
}

/* Leaves out a shell that is malformed or too long. False: out of memory. */
static bool shell_take(const json_t *list, struct arena *a, struct image_run *run)
{
    run->shell = arena_zalloc(a, IMAGE_RUN_LIST_MAX, sizeof *run->shell);
    for (size_t i = 0; run->shell != nullptr && i < json_array_size(list); i++) {
        const char *word = json_string_value(json_array_get(list, i));
        if (i == IMAGE_RUN_LIST_MAX || word == nullptr || strlen(word) > IMAGE_RUN_TEXT_BYTES_MAX) {
            return true;
        }
        if ((run->shell[i].text = arena_copy(a, word)) == nullptr) {
            return false;
        }
    }
    run->shell_count = json_array_size(list);
    return run->shell != nullptr;
}

/* Reads SIGQUIT, QUIT, 3 or SIGRTMIN+3. Returns 0 for anything else. */
static uint32_t signal_parse(const char *text)
{
    enum { REAL_TIME_FIRST = 34 };
    text += strncasecmp(text, "SIG", 3) == 0 ? 3 : 0;
    for (int number = 1; number < REAL_TIME_FIRST; number++) {
        const char *name = sigabbrev_np(number);
        if (name != nullptr && strcasecmp(text, name) == 0) {
            return (uint32_t)number;
        }
    }
    const long base = strncasecmp(text, "RTMIN", 5) == 0   ? REAL_TIME_FIRST
                      : strncasecmp(text, "RTMAX", 5) == 0 ? IMAGE_SIGNAL_MAX
                                                           : 0;
    char *end;
    const long offset = strtol(text + (base != 0 ? 5 : 0), &end, 10);
    return *end == '\0' && offset > -base && offset <= IMAGE_SIGNAL_MAX - base
               ? (uint32_t)(base + offset)
               : 0;
}

static bool is_whole(const json_t *object, size_t count)
{
    return json_is_object(object) ? json_object_size(object) == count
                                  : object == nullptr || json_is_null(object);
}

/* A handler can use an image whatever these settings are, so only a malformed user is refused. */
static struct status run_take(const json_t *from, struct arena *a, struct oci_config *c,
                              struct errmsg *msg)
{
    struct image_run *run = &c->run;
    const char *user = text_of(from, "User"), *stop = text_of(from, "StopSignal");
    json_t *ports = json_object_get(from, "ExposedPorts"),
           *volumes = json_object_get(from, "Volumes");
    if (user != nullptr ? strlen(user) > IMAGE_RUN_TEXT_BYTES_MAX
                        : !is_whole(json_object_get(from, "User"), 0)) {
        return status_fail(msg, STATUS_INVALID, "config: User is not a string of at most %d bytes",
                           IMAGE_RUN_TEXT_BYTES_MAX);
    }
    run->user = arena_copy(a, user != nullptr ? user : "");
    if (run->user == nullptr || !keys_take(ports, a, &run->ports, &run->ports_count) ||
        !keys_take(volumes, a, &run->volumes, &run->volumes_count) ||
        !shell_take(json_object_get(from, "Shell"), a, run)) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    run->has_onbuild = json_array_size(json_object_get(from, "OnBuild")) > 0;
    run->stop_signal = stop != nullptr ? signal_parse(stop) : 0;
    c->ignored = stop != nullptr && stop[0] != '\0' && run->stop_signal == 0 ? "STOPSIGNAL"
                 : !is_whole(volumes, run->volumes_count)                    ? "VOLUME"
                 : !is_whole(ports, run->ports_count)                        ? "EXPOSE"
                                                                             : nullptr;
    return status_ok();
}

static struct status config_take(const json_t *root, const struct architecture *wanted,
                                 struct arena *a, struct oci_config *out, struct errmsg *msg)
{
    struct oci_config c = {.workdir = ""};
    const char *architecture = text_of(root, "architecture");
    const char *os = text_of(root, "os");
    if (architecture == nullptr || architecture_find(architecture) != wanted ||
        (os != nullptr && os[0] != '\0' && strcasecmp(os, "linux") != 0)) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(architecture == nullptr ? "" : architecture,
                   architecture == nullptr ? 0 : strlen(architecture), quoted);
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "config: the image is for architecture \"%s\"; linux on %s is "
                           "needed: build it with --platform linux/%s",
                           quoted, wanted->debian, wanted->debian);
    }
    const json_t *run = json_object_get(root, "config");
    const char *workdir = text_of(run, "WorkingDir");
    if (workdir != nullptr) {
        if (strlen(workdir) > IMAGE_TEXT_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "config: WorkingDir is too long");
        }
        c.workdir = arena_copy(a, workdir);
        TRY(c.workdir == nullptr ? status_fail(msg, STATUS_NOMEM, "out of memory") : status_ok());
    }
    TRY(texts_take("config: Env", json_object_get(run, "Env"), a, c.env, &c.env_count,
                   IMAGE_ENV_MANY_MAX, msg));
    TRY(texts_take("config: Entrypoint", json_object_get(run, "Entrypoint"), a, c.entrypoint,
                   &c.entrypoint_count, IMAGE_WORDS_MAX, msg));
    c.run.entrypoint_words = (uint32_t)c.entrypoint_count;
    TRY(texts_take("config: Cmd", json_object_get(run, "Cmd"), a, c.entrypoint, &c.entrypoint_count,
                   IMAGE_WORDS_MAX, msg));
    TRY(run_take(run, a, &c, msg));
    TRY(diff_ids_take(json_object_get(json_object_get(root, "rootfs"), "diff_ids"), a, &c, msg));
    *out = c;
    return status_ok();
}

struct status oci_config_decode(struct bytes json, const struct architecture *wanted,
                                struct arena *a, struct oci_config *out, struct errmsg *msg)
{
    json_t *root;
    TRY(json_load("config", json, &root, msg));
    const char *copy = arena_text(a, (const char *)json.data, json.size);
    struct status s = copy != nullptr ? config_take(root, wanted, a, out, msg)
                                      : status_fail(msg, STATUS_NOMEM, "out of memory");
    json_decref(root);
    if (status_is_ok(s)) {
        out->json = bytes_of(copy, json.size);
    }
    return s;
}

/* ---- docker's manifest.json ---- */

/* The first two of several images, by their tags. */
static struct status fail_several(const json_t *root, const json_t *other, struct errmsg *msg)
{
    const json_t *of[2] = {json_array_get(root, 0), other};
    char quoted[2][QUOTE_STRING_BYTES];
    for (size_t i = 0; i < 2; i++) {
        const char *tag = json_string_value(json_array_get(json_object_get(of[i], "RepoTags"), 0));
        text_quote(tag == nullptr ? "" : tag, tag == nullptr ? 0 : strlen(tag), quoted[i]);
    }
    return status_fail(
        msg, STATUS_INVALID,
        "manifest.json: holds %zu images (\"%s\", \"%s\"); save and import each image separately",
        json_array_size(root), quoted[0], quoted[1]);
}

static struct status docker_take(const json_t *root, struct arena *a, struct docker_manifest *out,
                                 struct errmsg *msg)
{
    const json_t *image = json_array_get(root, 0);
    const char *config = text_of(image, "Config");
    const json_t *layers = json_object_get(image, "Layers");
    if (config == nullptr || (!json_is_array(layers) && !json_is_null(layers))) {
        return status_fail(msg, STATUS_INVALID, "manifest.json: lacks Config or Layers");
    }
    for (size_t i = 1; i < json_array_size(root); i++) {
        const json_t *other = json_array_get(root, i);
        const char *its = text_of(other, "Config");
        if (its == nullptr || strcmp(its, config) != 0) {
            return fail_several(root, other, msg); /* One image may be there once a tag. */
        }
    }
    struct docker_manifest m = {.layers_count = 0};
    m.config = arena_copy(a, config);
    m.layers = arena_zalloc(a, OCI_LAYERS_MAX, sizeof m.layers[0]);
    if (m.config == nullptr || m.layers == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    TRY(texts_take("manifest.json: Layers", layers, a, m.layers, &m.layers_count, OCI_LAYERS_MAX,
                   msg));
    *out = m;
    return status_ok();
}

struct status docker_manifest_decode(struct bytes json, struct arena *a,
                                     struct docker_manifest *out, struct errmsg *msg)
{
    json_t *root;
    TRY(json_load("manifest.json", json, &root, msg));
    struct status s = docker_take(root, a, out, msg);
    json_decref(root);
    return s;
}

enum oci_json oci_json_kind(struct bytes json)
{
    json_t *root;
    if (!status_is_ok(json_load("manifest.json", json, &root, nullptr))) {
        return OCI_JSON_OTHER;
    }
    const json_t *first = json_array_get(root, 0);
    bool docker =
        text_of(first, "Config") != nullptr && json_object_get(first, "Layers") != nullptr;
    bool manifest = json_is_integer(json_object_get(root, "schemaVersion")) &&
                    json_object_get(root, "config") != nullptr;
    json_decref(root);
    return docker ? OCI_JSON_DOCKER : manifest ? OCI_JSON_MANIFEST : OCI_JSON_OTHER;
}
