#include "common/manifest/load.h"

#include "common/formats/yamlkeys.h"
#include "common/function/cron.h"
#include "common/function/zone_file.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/check.h"
#include "common/manifest/defaults.h"
#include "common/manifest/packages.h"
#include "common/manifest/release.h"
#include "common/manifest/sizes.h"
#include "common/manifest/web.h"
#include "proto/holds.h"
#include "proto/volumes.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct loader {
    const struct yamldoc *doc;
    struct arena *arena;
    struct errmsg *msg;
};

#define REFUSE(l, node, ...)                                                                       \
    yamldoc_fail_node((l)->doc, node, STATUS_INVALID, (l)->msg, __VA_ARGS__)

static struct status blame(const struct loader *l, const struct yamlnode *n, struct status s)
{
    return status_is_ok(s) ? s : yamldoc_blame_node(l->doc, n, s, l->msg);
}

static struct status text_copy(struct arena *a, const char *text, const char **out)
{
    *out = arena_text(a, text, strlen(text));
    return status_of(*out == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static struct status keys_check(const struct loader *l, const struct manifest_key *keys,
                                const struct yamlnode *map)
{
    struct yamlkeys known = {.top = keys == manifest_keys, .suggest = "functions"};
    for (const struct manifest_key *k = keys; k->path != nullptr; k++) {
        if ((k->flags & KEY_DERIVED) == 0) {
            yamlkeys_add(&known, k->path, (k->flags & KEY_REQUIRED) != 0);
        }
    }
    return yamlkeys_check(&known, l->doc, map, l->msg);
}

/* ---- Values ---- */

static struct status scalar_check(const struct loader *l, const struct yamlnode *n,
                                  bool may_be_empty)
{
    if (n->kind != YAMLNODE_SCALAR) {
        return REFUSE(
            l, n, "must be a single value; if it contains brackets or \": \", put it in quotes");
    }
    if (n->empty) {
        return REFUSE(l, n, "has no value");
    }
    return n->text[0] == '\0' && !may_be_empty ? REFUSE(l, n, "is empty") : status_ok();
}

static bool says_default(const struct manifest_key *k, const struct yamlnode *n)
{
    return n->kind == YAMLNODE_SCALAR && k->default_text != nullptr &&
           (strcmp(n->text, k->default_text) == 0 ||
            ((k->flags & KEY_MAY_BE_OFF) != 0 && yamldoc_off(n->text)));
}

/* n NULL: the default. */
static struct status number_load(const struct loader *l, const struct manifest_key *k,
                                 const struct yamlnode *n, void *record)
{
    uint64_t value = k->default_of != nullptr ? k->default_of(record) : k->default_number;
    if (n != nullptr) {
        TRY(scalar_check(l, n, false));
        struct status s = unit_parse(k->unit, n->text, strlen(n->text), &value, l->msg);
        s = status_is_ok(s) ? manifest_range_check(k, k->range, value, n->text, l->msg) : s;
        if (!status_is_ok(s) && k->expected != nullptr) {
            char quoted[QUOTE_STRING_BYTES];
            text_quote(n->text, strlen(n->text), quoted);
            return yamldoc_fail_node(l->doc, n, s.code, l->msg, "\"%s\" is not %s", quoted,
                                     k->expected);
        }
        TRY(blame(l, n, s));
    }
    bool omitted = (k->flags & KEY_ZERO_IS_DEFAULT) != 0 && value == k->default_number;
    manifest_number_set(k, record, omitted ? 0 : value);
    return status_ok();
}

static struct status text_load(const struct loader *l, const struct manifest_key *k,
                               const struct yamlnode *n, const char **out)
{
    char stored[MANIFEST_REWRITE_BYTES];
    TRY(scalar_check(l, n, k->kind != MANIFEST_TEXT));
    bool on; /* A switch whose default is yes is stored as a text. */
    if (k->words != nullptr && strcmp(k->words[0], "yes") == 0 && yamldoc_bool(n->text, &on)) {
        return text_copy(l->arena, on ? "yes" : "no", out);
    }
    if (k->rewrite != nullptr) {
        TRY(blame(l, n, k->rewrite(n->text, stored, l->msg)));
    }
    return text_copy(l->arena, k->rewrite != nullptr ? stored : n->text, out);
}

static struct status record_load(const struct loader *l, const struct manifest_key *keys,
                                 const struct yamlnode *n, void *record);

static struct status entry_load(const struct loader *l, const struct manifest_key *k,
                                const struct yamlnode *n, void *entry)
{
    if (k->kind == MANIFEST_TEXTS) {
        return text_load(l, k, n, &((struct text *)entry)->text);
    }
    if (k->kind == MANIFEST_PAIRS) {
        struct pair *p = entry;
        TRY(text_copy(l->arena, n->key, &p->key));
        if (k->entry != nullptr && n->kind == YAMLNODE_MAP) {
            TRY(keys_check(l, k->entry, n));
            const struct yamlnode *value = yamlnode_child(n, k->entry->path);
            if (value == nullptr) {
                return REFUSE(l, n, "needs the key %s", k->entry->path);
            }
            return text_load(l, k, value, &p->value);
        }
        return text_load(l, k, n, &p->value);
    }
    if (n->kind != YAMLNODE_SCALAR || (k->flags & KEY_SHORTHAND) == 0) {
        TRY(keys_check(l, k->entry, n));
    }
    TRY(record_load(l, k->entry, n, entry));
    return (k->flags & KEY_KEYED) != 0 ? text_copy(l->arena, n->key, entry) : status_ok();
}

/* Pairs, and the entries of a KEY_KEYED list, begin with their key. */
static int by_first_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static struct status file_load(const struct loader *l, const struct manifest_key *k,
                               const struct yamlnode *n, void *record)
{
    const size_t count = 1, size = sizeof PACKAGES_FILE_MARK + strlen(n->text);
    struct text *entry = arena_zalloc(l->arena, count, sizeof *entry);
    char *text = arena_alloc(l->arena, size);
    if (entry == nullptr || text == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    (void)snprintf(text, size, PACKAGES_FILE_MARK "%s", n->text);
    TRY(blame(l, n, k->check(text, l->msg)));
    entry->text = text;
    *(struct text **)(void *)((char *)record + k->offset) = entry;
    memcpy((char *)record + k->count_offset, &count, sizeof count);
    return status_ok();
}

static struct status list_load(const struct loader *l, const struct manifest_key *k,
                               const struct yamlnode *n, void *record)
{
    bool pairs = k->kind == MANIFEST_PAIRS, keyed = (k->flags & KEY_KEYED) != 0;
    bool one = false;
    for (const char *const *word = k->singles; word != nullptr && *word != nullptr; word++) {
        one = one || (n->kind == YAMLNODE_SCALAR && strcmp(n->text, *word) == 0);
    }
    if (n->kind == YAMLNODE_SCALAR && (k->flags & KEY_MAY_BE_FILE) != 0) {
        return file_load(l, k, n, record);
    }
    if (!one && n->kind != (pairs || keyed ? YAMLNODE_MAP : YAMLNODE_LIST)) {
        const char *plain = pairs ? "a mapping of keys to values" : "a list";
        return REFUSE(l, n, "must be %s", k->expected != nullptr ? k->expected : plain);
    }
    size_t count = one ? 1 : n->count;
    TRY(blame(l, n, manifest_range_check(k, k->range, count, nullptr, l->msg)));
    char *entries = arena_zalloc(l->arena, count + 1, k->size);
    if (entries == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    TRY(one ? entry_load(l, k, n, entries) : status_ok());
    for (const struct yamlnode *c = n->first; c != nullptr; c = c->next) {
        TRY(entry_load(l, k, c, entries + c->index * k->size));
    }
    if (pairs || keyed) {
        qsort(entries, count, k->size, by_first_text);
    }
    memcpy((char *)record + k->offset, &entries, sizeof entries);
    memcpy((char *)record + k->count_offset, &count, sizeof count);
    return status_ok();
}

/* n NULL: the default. */
static struct status key_load(const struct loader *l, const struct manifest_key *k,
                              const struct yamlnode *n, void *record)
{
    void *field = (char *)record + k->offset;
    const char *text = "";
    switch (k->kind) {
    case MANIFEST_NUMBER:
        return number_load(l, k, n, record);
    case MANIFEST_SWITCH:
        return n == nullptr || (n->kind == YAMLNODE_SCALAR && yamldoc_bool(n->text, field))
                   ? status_ok()
                   : REFUSE(l, n, "must be yes or no");
    case MANIFEST_TEXT:
    case MANIFEST_BYTES:
        if (n != nullptr) {
            TRY(text_load(l, k, n, &text));
        } else if (k->default_text != nullptr && (k->flags & KEY_ZERO_IS_DEFAULT) == 0) {
            text = k->default_text;
        }
        if (k->kind == MANIFEST_TEXT) {
            *(const char **)field = text;
        } else {
            *(struct bytes *)field = bytes_of(text, strlen(text));
        }
        return status_ok();
    case MANIFEST_TEXTS:
    case MANIFEST_PAIRS:
    case MANIFEST_RECORDS:
        break;
    }
    return n == nullptr ? status_ok() : list_load(l, k, n, record);
}

/* n is NULL, or the value of a key with KEY_HAS_LIMIT. */
static bool limit_is_auto(const struct yamlnode *n)
{
    return n != nullptr && n->kind == YAMLNODE_LIST && n->count == 2 &&
           n->last->kind == YAMLNODE_SCALAR && strcmp(n->last->text, "auto") == 0;
}

/* Loads a row with KEY_HAS_LIMIT, and the next. A limit that equals the request is stored as 0. So
 * is `auto`, until the deploy sets the defaults. */
static struct status size_load(const struct loader *l, const struct manifest_key *k,
                               const struct yamlnode *n, void *record)
{
    if (n == nullptr || n->kind == YAMLNODE_SCALAR) {
        return number_load(l, k, n, record);
    }
    if (n->kind != YAMLNODE_LIST || n->count != 2) {
        return REFUSE(l, n, "must be a single value or [REQUEST, LIMIT], such as %s",
                      k->unit == UNIT_CPU ? "[500m, 2]" : "[1Gi, 8Gi]");
    }
    TRY(number_load(l, k, n->first, record));
    TRY(number_load(l, k + 1, limit_is_auto(n) ? nullptr : n->last, record));
    if (manifest_number_get(k + 1, record) == manifest_number_get(k, record)) {
        manifest_number_set(k + 1, record, 0);
    }
    return status_ok();
}

/* n is a mapping that has passed keys_check, or the single value of the first key. */
static struct status record_load(const struct loader *l, const struct manifest_key *keys,
                                 const struct yamlnode *n, void *record)
{
    for (const struct manifest_key *k = keys; k->path != nullptr; k++) {
        const struct yamlnode *value =
            n->kind == YAMLNODE_SCALAR && k == keys ? n : yamlkeys_value(n, k->path);
        if ((k->flags & KEY_WITH_SECTION) != 0) {
            const struct yamlnode *section =
                yamlkeys_find(n, k->path, (size_t)(strrchr(k->path, '.') - k->path));
            if (section == nullptr || section->empty) {
                continue;
            }
        }
        if ((k->flags & KEY_HAS_LIMIT) != 0) {
            TRY(size_load(l, k, value, record));
            k++;
            continue;
        }
        TRY(key_load(l, k, value != nullptr && says_default(k, value) ? nullptr : value, record));
    }
    return status_ok();
}

/* ---- Fields that follow from others ---- */

static struct status runtime_resolve(const struct loader *l, struct function_spec *spec)
{
    if (strcmp(spec->runtime, "command") == 0 || strcmp(spec->runtime, "server") == 0) {
        return yamldoc_fail(l->doc, "runtime", STATUS_INVALID, l->msg, "set %s: [...] instead",
                            spec->runtime);
    }
    if (spec->runtime[0] == '\0' && spec->command_count > 0) {
        spec->runtime = "command";
    }
    return status_ok();
}

static struct status idle_resolve(const struct loader *l, struct function_spec *spec)
{
    const struct yamlnode *n = yamlkeys_value(l->doc->root, "scaling.idle");
    spec->idle_auto = n == nullptr || strcmp(n->text, "auto") == 0;
    return spec->idle_auto || spec->warm[0] == '\0'
               ? status_ok()
               : yamldoc_fail(l->doc, "scaling.warm", STATUS_INVALID, l->msg,
                              "has no effect with a fixed scaling.idle; remove one of the keys");
}

/* These sections count even without keys. */
static void sections_resolve(const struct loader *l, struct function_spec *spec)
{
    spec->web = spec->server_count > 0;
    for (const struct yamlnode *n = l->doc->root->first; n != nullptr; n = n->next) {
        spec->web = spec->web || strcmp(n->key, "web") == 0;
        if (strcmp(n->key, "release") == 0) {
            spec_release_default(spec);
        } else if (strcmp(n->key, "sandbox") == 0 && spec->sandbox_max == 0) {
            spec->sandbox_max = HOLD_MAX_DEFAULT;
        }
    }
}

/* A web function without a runtime is a server: its own program, or its image's. Returns whether
 * `web` implies the concurrency. */
static bool server_resolve(const struct loader *l, struct function_spec *spec)
{
    const bool runs_image = spec->web && spec->image[0] != '\0' && spec->handler[0] == '\0';
    if (spec->runtime[0] == '\0' && (spec->server_count > 0 || runs_image)) {
        spec->runtime = "server";
    }
    const bool implied = spec->web && spec->batch_max == 0 &&
                         yamlkeys_value(l->doc->root, "scaling.concurrency") == nullptr;
    if (implied) {
        spec->concurrency = WEB_CONCURRENCY_DEFAULT;
    }
    return implied;
}

/* Skep's base images have none. */
static bool may_have_entry_point(const struct function_spec *spec)
{
    for (size_t i = 0; i < spec->build_steps_count; i++) {
        if (spec->build_steps[i].has_entrypoint || spec->build_steps[i].dockerfile[0] != '\0') {
            return true;
        }
    }
    return spec->image[0] != '\0' && base_release_find(spec->build_from) == nullptr;
}

/* Without web, an image's entry point runs once for each invocation. */
static void job_resolve(struct function_spec *spec)
{
    const bool has_program = spec->runtime[0] != '\0' || spec->handler[0] != '\0';
    if (!has_program && !spec->web && may_have_entry_point(spec)) {
        spec->runtime = "command";
    }
}

static bool is_omitted(const struct loader *l, const char *path)
{
    return yamlkeys_value(l->doc->root, path) == nullptr;
}

static uint32_t sizes_omitted(const struct loader *l)
{
    static const struct {
        const char *path;
        uint32_t bit;
    } keys[] = {
        {"resources.memory", SIZE_MEMORY},
        {"resources.cpu", SIZE_CPU},
        {"resources.tmp", SIZE_TMP},
        {"resources.tmp_exec", SIZE_TMP_EXEC},
        {"resources.processes", SIZE_PROCESSES},
        {"startup_timeout", SIZE_STARTUP},
        {"root", SIZE_ROOT},
    };
    uint32_t omitted = 0;
    for (size_t i = 0; i < countof(keys); i++) {
        omitted |= is_omitted(l, keys[i].path) ? keys[i].bit : 0;
    }
    omitted |= limit_is_auto(yamlkeys_value(l->doc->root, "resources.cpu")) ? SIZE_CPU : 0;
    omitted |=
        limit_is_auto(yamlkeys_value(l->doc->root, "resources.memory")) ? SIZE_MEMORY_LIMIT : 0;
    return omitted;
}

/* GPU frameworks start many threads, and compile kernels into the home directory, which is /tmp. */
static void gpu_resolve(const struct loader *l, struct function_spec *spec)
{
    if (spec->gpu_count == 0) {
        return;
    }
    if (is_omitted(l, "resources.memory")) {
        spec->memory_bytes = (uint64_t)MANIFEST_GPU_MEMORY_MIB_DEFAULT << 20;
    }
    const uint64_t half = spec->memory_bytes / 2;
    if (is_omitted(l, "resources.tmp") && half > spec->tmp_bytes) {
        spec->tmp_bytes = half < MANIFEST_TMP_BYTES_MAX ? half : MANIFEST_TMP_BYTES_MAX;
    }
    if (is_omitted(l, "resources.processes")) {
        spec->processes_max = MANIFEST_GPU_PROCESSES_DEFAULT;
    }
    spec->tmp_exec = spec->tmp_exec || is_omitted(l, "resources.tmp_exec");
}

/* @every counts from the epoch in UTC. With an interval of hours, that is another time of day. */
static struct status zone_need_check(const char *text, struct errmsg *msg)
{
    constexpr uint64_t HOUR_MS = 3600000;
    struct cron c;
    return status_is_ok(cron_parse(text, &c, nullptr)) && c.every_ms > HOUR_MS
               ? status_fail(msg, STATUS_INVALID,
                             "has no effect on @every, which counts from midnight UTC; remove it, "
                             "or write a cron expression such as \"0 0 * * *\"")
               : status_ok();
}

/* Schedulers have no time zone database, so the spec carries each zone's rule and exceptions. */
static struct status zones_resolve(const struct loader *l, struct function_spec *spec)
{
    for (size_t i = 0; i < spec->schedules_count; i++) {
        struct schedule_spec *s = &spec->schedules[i];
        struct zone_texts zone;
        char path[MANIFEST_KEY_BYTES];
        if (s->timezone[0] != '\0') {
            (void)snprintf(path, sizeof path, "schedules[%zu].timezone", i);
            TRY(yamldoc_blame(l->doc, path, zone_find(s->timezone, &zone, l->msg), l->msg));
            TRY(yamldoc_blame(l->doc, path, zone_need_check(s->cron, l->msg), l->msg));
            TRY(text_copy(l->arena, zone.rule, &s->zone_rule));
            TRY(text_copy(l->arena, zone.exceptions, &s->zone_exceptions));
        }
    }
    return status_ok();
}

/* Gives a function name its stored form. A name without a namespace gets `space`. */
static struct status name_qualify(struct arena *a, const char *space, const char **text,
                                  struct errmsg *msg)
{
    struct name name;
    char joined[2 * sizeof name];
    const char *stripped = qname_strip_default(*text);
    TRY(qname_parse("the function's name", stripped, strlen(stripped), &name, msg));
    if (strchr(*text, '/') == nullptr) {
        (void)snprintf(joined, sizeof joined, "%s/%s", space, name.text);
        stripped = qname_strip_default(joined);
        TRY(qname_parse("the function's name", stripped, strlen(stripped), &name, msg));
    }
    return text_copy(a, name.text, text);
}

static int by_text(const void *a, const void *b)
{
    return strcmp(((const struct text *)a)->text, ((const struct text *)b)->text);
}

/* The names of anti_affinity are sorted, so that their order does not change the revision. */
static struct status names_resolve(const struct loader *l, struct function_spec *spec)
{
    struct name space;
    if (spec->name[0] == '\0') {
        return status_ok(); /* The validator reports it. */
    }
    TRY(yamldoc_blame(l->doc, "name", name_qualify(l->arena, "default", &spec->name, l->msg),
                      l->msg));
    qname_namespace(spec->name, &space);
    for (size_t i = 0; i < spec->anti_affinity_count; i++) {
        char path[MANIFEST_KEY_BYTES];
        (void)snprintf(path, sizeof path, "placement.anti_affinity[%zu]", i);
        struct status s = name_qualify(l->arena, space.text, &spec->anti_affinity[i].text, l->msg);
        TRY(yamldoc_blame(l->doc, path, s, l->msg));
    }
    if (spec->anti_affinity_count > 1) {
        qsort(spec->anti_affinity, spec->anti_affinity_count, sizeof(struct text), by_text);
    }
    return status_ok();
}

struct status manifest_move(struct function_spec *spec, const char *space, struct arena *a,
                            struct errmsg *msg)
{
    for (size_t i = 0; i < spec->anti_affinity_count; i++) {
        TRY(name_qualify(a, space, &spec->anti_affinity[i].text, msg));
    }
    return name_qualify(a, space, &spec->name, msg);
}

/* ---- The file ---- */

/* A shared volume is writable unless the file says otherwise. */
static void volumes_resolve(const struct loader *l, struct function_spec *spec)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        struct volume_use *v = &spec->volumes[i];
        const struct yamlnode *entry = yamlnode_child(yamldoc_find(l->doc, "volumes"), v->path);
        const struct yamlnode *write = yamlnode_child(entry, "write");
        v->write = v->write || (volume_is_shared(v) && (write == nullptr || write->empty));
        /* GPU frameworks load the kernels that they have compiled. */
        const struct yamlnode *exec = yamlnode_child(entry, "exec");
        const bool may_hold_kernels =
            spec->gpu_count > 0 && (volume_is_cache(v) || volume_is_shared(v));
        if (may_hold_kernels && (exec == nullptr || exec->empty)) {
            v->exec = spec->tmp_exec;
        }
    }
}

/* Until the deploy has built the image, the spec has a placeholder for it. */
static struct status build_resolve(const struct loader *l, struct function_spec *spec)
{
    const bool has_steps = spec->build_steps_count > 0;
    const char *image = spec->image[0] == '\0' && has_steps ? BASE_IMAGE_DEFAULT : spec->image;
    if (strcmp(image, "Dockerfile") == 0) {
        return yamldoc_fail(l->doc, "image", STATUS_INVALID, l->msg, "write ./Dockerfile");
    }
    if (image[0] == '.' || strncmp(image, BASE_IMAGE_PREFIX, strlen(BASE_IMAGE_PREFIX)) == 0) {
        spec->image = PACKAGES_REGISTRY_IMAGE;
    } else if (!has_steps && spec->packages_debian_count == 0) {
        return status_ok();
    }
    spec->build_from = image;
    return yamldoc_blame(l->doc, "image", build_keys_from_check(image, l->msg), l->msg);
}

/* Removes empty parts and dots from build.context. A single dot stays, since it shows that the
 * author has chosen the function's directory. */
static struct status context_resolve(const struct loader *l, struct function_spec *spec)
{
    if (!spec_has_context(spec) || spec->build_context[0] == '/') {
        return status_ok(); /* The validator refuses an absolute path. */
    }
    char *clean = arena_zalloc(l->arena, strlen(spec->build_context) + 1, 1);
    if (clean == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    size_t used = 0;
    for (const char *at = spec->build_context; *at != '\0'; at += strspn(at, "/")) {
        const size_t size = strcspn(at, "/");
        if (size > 1 || at[0] != '.') {
            if (used > 0) {
                clean[used++] = '/';
            }
            memcpy(clean + used, at, size);
            used += size;
        }
        at += size;
    }
    spec->build_context = used > 0 ? clean : ".";
    return status_ok();
}

/* volumes: the step's key of that name, or NULL. */
static struct status read_only_resolve(const struct loader *l, const struct yamlnode *volumes,
                                       struct step_spec *step)
{
    if (step->volumes_count == 0) {
        return status_ok();
    }
    step->read_only = arena_zalloc(l->arena, step->volumes_count, sizeof *step->read_only);
    if (step->read_only == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < step->volumes_count; i++) {
        const char *path = step->volumes[i].key;
        const struct yamlnode *write = yamlnode_child(yamlnode_child(volumes, path), "write");
        bool writes = true;
        if (write != nullptr &&
            (write->kind != YAMLNODE_SCALAR || !yamldoc_bool(write->text, &writes))) {
            return REFUSE(l, write, "must be yes or no");
        }
        if (!writes) {
            step->read_only[step->read_only_count++].text = path;
        }
    }
    return status_ok();
}

/* The lines stay out of the spec, so that they do not change the revision. */
static struct status steps_resolve(const struct loader *l, struct function_spec *spec,
                                   uint32_t **lines)
{
    if (spec->build_steps_count == 0) {
        return status_ok();
    }
    *lines = arena_zalloc(l->arena, spec->build_steps_count, sizeof **lines);
    TRY(status_of(*lines == nullptr ? STATUS_NOMEM : STATUS_OK));
    const struct yamlnode *steps = yamlkeys_value(l->doc->root, "build.steps");
    for (const struct yamlnode *n = steps->first; n != nullptr; n = n->next) {
        (*lines)[n->index] = (uint32_t)n->line;
        spec->build_steps[n->index].has_entrypoint = yamlkeys_value(n, "entrypoint") != nullptr;
        TRY(read_only_resolve(l, yamlkeys_value(n, "volumes"), &spec->build_steps[n->index]));
    }
    return status_ok();
}

/* The deploy copies an image of a registry into the namespace, and pins it like a layer. */
static struct status image_resolve(const struct loader *l, struct function_spec *spec)
{
    if (!registry_reference_is(spec->image)) {
        return status_ok();
    }
    TRY(yamldoc_blame(l->doc, "image", registry_reference_check(spec->image, l->msg), l->msg));
    spec->image_source = arena_zalloc(l->arena, 1, sizeof *spec->image_source);
    TRY(status_of(spec->image_source == nullptr ? STATUS_NOMEM : STATUS_OK));
    spec->image_source[spec->image_source_count++].text = spec->image;
    spec->image = PACKAGES_REGISTRY_IMAGE;
    return status_ok();
}

/* Invokers will run any code there, so the author must have thought about the sandbox type. */
static struct status sandbox_resolve(const struct loader *l, const struct function_spec *spec)
{
    if (!spec_admits_invokers(spec) || !is_omitted(l, "isolation")) {
        return status_ok();
    }
    return yamldoc_blame(l->doc, "sandbox",
                         status_fail(l->msg, STATUS_INVALID,
                                     "invokers can run any command in a sandbox, so choose "
                                     "isolation: gvisor or isolation: cell"),
                         l->msg);
}

static struct status spec_load(const struct loader *l, struct manifest_functions *m, size_t place)
{
    struct function_spec *spec = &m->specs[place];
    char key[MANIFEST_KEY_BYTES];
    if (l->doc->root == nullptr) {
        return status_fail(l->msg, STATUS_INVALID, "%s: is empty", l->doc->name);
    }
    TRY(keys_check(l, manifest_keys, l->doc->root));
    TRY(yamlkeys_need_value(l->doc, l->doc->root, "data_class", l->msg));
    TRY(yamlkeys_need_value(l->doc, l->doc->root, "isolation", l->msg));
    TRY(record_load(l, manifest_keys, l->doc->root, spec));
    TRY(build_resolve(l, spec));
    TRY(context_resolve(l, spec));
    TRY(steps_resolve(l, spec, &m->step_lines[place]));
    TRY(image_resolve(l, spec));
    TRY(runtime_resolve(l, spec));
    TRY(idle_resolve(l, spec));
    TRY(sandbox_resolve(l, spec));
    sections_resolve(l, spec);
    m->concurrency_implied[place] = server_resolve(l, spec);
    job_resolve(spec);
    m->sizes_omitted[place] = sizes_omitted(l);
    m->interfaces_implied[place] = spec->image[0] != '\0' && is_omitted(l, "network.interfaces");
    gpu_resolve(l, spec);
    volumes_resolve(l, spec);
    TRY(zones_resolve(l, spec));
    TRY(names_resolve(l, spec));
    return yamldoc_blame(l->doc, key, manifest_check(spec, MANIFEST_NEW, key, l->msg), l->msg);
}

static struct status function_load(const struct loader *l, const struct yamlnode *n,
                                   struct manifest_functions *m)
{
    if (n->kind != YAMLNODE_MAP) {
        return REFUSE(l, n, "must be a mapping, such as {handler: main.py:handle}");
    }
    if (yamlkeys_value(n, "name") != nullptr) {
        return REFUSE(l, n, "has a name, but the key in functions is the name");
    }
    struct yamldoc merged = *l->doc;
    merged.root = manifest_defaults_apply(n, l->arena);
    if (merged.root == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    const struct status s = spec_load(&(struct loader){&merged, l->arena, l->msg}, m, n->index);
    if (!status_is_ok(s) && strstr(l->msg->text, ": functions.") == nullptr) {
        const size_t used = strlen(l->msg->text);
        (void)snprintf(l->msg->text + used, sizeof l->msg->text - used, " (function %s)", n->key);
    }
    return s;
}

static struct status functions_load(const struct loader *l, struct manifest_functions *m)
{
    const struct yamlnode *all = yamldoc_find(l->doc, "functions");
    m->several = all != nullptr;
    m->count = m->several ? all->count : 1;
    if (m->several && (all->kind != YAMLNODE_MAP || m->count == 0)) {
        return REFUSE(l, all, "must be a mapping of names to settings");
    }
    if (m->count > MANIFEST_FUNCTIONS_MAX) {
        return REFUSE(l, all, "has %zu entries; at most %d are allowed", m->count,
                      MANIFEST_FUNCTIONS_MAX);
    }
    if (m->several && yamldoc_find(l->doc, "name") != nullptr) {
        return REFUSE(l, yamldoc_find(l->doc, "name"),
                      "cannot be combined with functions, whose keys are the names");
    }
    m->specs = arena_zalloc(l->arena, m->count, sizeof *m->specs);
    if (m->specs == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct yamlnode *n = m->several ? all->first : nullptr; n != nullptr; n = n->next) {
        TRY(function_load(l, n, m));
    }
    return m->several ? status_ok() : spec_load(l, m, 0);
}

static struct status document_take(struct yamldoc *d, struct arena *a,
                                   struct manifest_functions *out, struct errmsg *msg)
{
    struct manifest_functions m = {};
    struct errmsg why = {.text = ""};
    struct status s = functions_load(&(struct loader){.doc = d, .arena = a, .msg = &why}, &m);
    if (status_is_ok(s)) {
        *out = m;
    } else if (s.code == STATUS_NOMEM) {
        status_ignore(status_fail(msg, STATUS_NOMEM, "%s: out of memory", d->name));
    } else {
        status_ignore(status_fail(msg, s.code, "%s", why.text));
    }
    yamldoc_close(d);
    return s;
}

struct status manifest_load(const char *path, struct arena *a, struct manifest_functions *out,
                            struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    return document_take(d, a, out, msg);
}

struct status manifest_parse_all(const char *name, struct bytes text, struct arena *a,
                                 struct manifest_functions *out, struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return document_take(d, a, out, msg);
}

struct status manifest_parse(const char *name, struct bytes text, struct arena *a,
                             struct function_spec *out, struct errmsg *msg)
{
    struct manifest_functions m = {};
    TRY(manifest_parse_all(name, text, a, &m, msg));
    if (m.count != 1) {
        return status_fail(msg, STATUS_INVALID, "%s: must have exactly one function", name);
    }
    *out = m.specs[0];
    return status_ok();
}
