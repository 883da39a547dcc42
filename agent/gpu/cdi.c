/* Both languages become one tree, of jansson's: a YAML file's scalars are texts there, so that
 * numbers may be either. */
#include "agent/gpu/cdi.h"

#include "common/formats/yamldoc.h"
#include "common/mem.h"

#include <jansson.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static json_t *tree_of_yaml(const struct yamlnode *n)
{
    if (n->kind == YAMLNODE_SCALAR) {
        return n->empty ? json_null() : json_string(n->text);
    }
    json_t *to = n->kind == YAMLNODE_MAP ? json_object() : json_array();
    /* yamldoc bounds the depth. */
    for (const struct yamlnode *c = n->first; to != nullptr && c != nullptr; c = c->next) {
        json_t *child = tree_of_yaml(c);
        int rc = n->kind == YAMLNODE_MAP ? json_object_set_new(to, c->key, child)
                                         : json_array_append_new(to, child);
        if (rc != 0) {
            json_decref(to);
            return nullptr;
        }
    }
    return to;
}

static struct status tree_read(const char *name, struct bytes text, bool yaml, json_t **out,
                               struct errmsg *msg)
{
    if (text.size > CDI_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: more than %d bytes", name, CDI_BYTES_MAX);
    }
    if (!yaml) {
        json_error_t error;
        *out = json_loadb((const char *)text.data, text.size, JSON_REJECT_DUPLICATES, &error);
        return *out != nullptr
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "%s:%d: %s", name, error.line, error.text);
    }
    struct yamldoc *d;
    const struct yamldoc_limits limits = {CDI_BYTES_MAX, CDI_YAML_VALUES_MAX};
    TRY(yamldoc_parse_within(&d, name, text, limits, msg));
    *out = d->root == nullptr ? json_null() : tree_of_yaml(d->root);
    yamldoc_close(d);
    return *out != nullptr ? status_ok()
                           : status_fail(msg, STATUS_INVALID, "%s: a string is not UTF-8", name);
}

/* ---- Decoding ---- */

struct decoder {
    struct arena *arena;
    const char *name; /* of the file */
    struct errmsg *msg;
};

__attribute__((format(printf, 2, 3))) static struct status bad(struct decoder *d,
                                                               const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    return status_fail(d->msg, STATUS_INVALID, "%s: %s", d->name, text);
}

/* *out stays NULL when the key is not there. */
static struct status text_take(struct decoder *d, const json_t *object, const char *key,
                               const char **out)
{
    const json_t *value = json_object_get(object, key);
    *out = nullptr;
    if (value == nullptr) {
        return status_ok();
    }
    if (!json_is_string(value) || json_string_length(value) == 0 ||
        json_string_length(value) > CDI_TEXT_BYTES_MAX) {
        return bad(d, "%s: a string of 1 to %d bytes is needed", key, CDI_TEXT_BYTES_MAX);
    }
    *out = arena_text(d->arena, json_string_value(value), json_string_length(value));
    return *out != nullptr ? status_ok() : status_of(STATUS_NOMEM);
}

/* Absolute, and without empty, "." and ".." parts. */
static bool path_is_plain(const char *path)
{
    if (path[0] != '/') {
        return false;
    }
    for (const char *at = path + 1;; at++) {
        size_t size = strcspn(at, "/");
        if (size == 0 || (size == 1 && at[0] == '.') || (size == 2 && memcmp(at, "..", 2) == 0)) {
            return false;
        }
        at += size;
        if (*at == '\0') {
            return true;
        }
    }
}

static struct status path_take(struct decoder *d, const json_t *object, const char *key,
                               const char **out)
{
    TRY(text_take(d, object, key, out));
    if (*out != nullptr && !path_is_plain(*out)) {
        return bad(d, "%s: not a plain absolute path: %.128s", key, *out);
    }
    return status_ok();
}

static struct status node_take(struct decoder *d, const json_t *entry, struct cdi_path *out)
{
    const char *type;
    TRY(path_take(d, entry, "path", &out->inside));
    TRY(path_take(d, entry, "hostPath", &out->outside));
    TRY(text_take(d, entry, "type", &type));
    if (out->inside == nullptr || strncmp(out->inside, "/dev/", 5) != 0) {
        return bad(d, "deviceNodes: a path below /dev is needed");
    }
    if (type != nullptr && strcmp(type, "c") != 0 && strcmp(type, "u") != 0) {
        return bad(d, "deviceNodes: type %.32s: only character devices are given to cells", type);
    }
    out->outside = out->outside == nullptr ? out->inside : out->outside;
    return status_ok();
}

static struct status mount_take(struct decoder *d, const json_t *entry, struct cdi_path *out)
{
    TRY(path_take(d, entry, "hostPath", &out->outside));
    TRY(path_take(d, entry, "containerPath", &out->inside));
    return out->outside != nullptr && out->inside != nullptr
               ? status_ok()
               : bad(d, "mounts: hostPath and containerPath are needed");
}

/* How many entries the list has; 0 when it is not there. */
static struct status list_size(struct decoder *d, const json_t *object, const char *key, size_t max,
                               const json_t **list, size_t *size)
{
    *list = json_object_get(object, key);
    *size = 0;
    if (*list == nullptr || json_is_null(*list)) {
        return status_ok();
    }
    if (!json_is_array(*list)) {
        return bad(d, "%s: a list is needed", key);
    }
    if (json_array_size(*list) > max) {
        return status_fail(d->msg, STATUS_LIMIT, "%s: %s: more than %zu entries", d->name, key,
                           max);
    }
    *size = json_array_size(*list);
    return status_ok();
}

static struct status paths_take(struct decoder *d, const json_t *object, const char *key,
                                struct status (*take)(struct decoder *d, const json_t *entry,
                                                      struct cdi_path *out),
                                struct cdi_path **out, size_t *count)
{
    const json_t *list;
    size_t size;
    TRY(list_size(d, object, key, CDI_LIST_MAX, &list, &size));
    *out = arena_zalloc(d->arena, size, sizeof **out);
    if (*out == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (; *count < size; (*count)++) {
        const json_t *entry = json_array_get(list, *count);
        if (!json_is_object(entry)) {
            return bad(d, "%s[%zu]: a mapping is needed", key, *count);
        }
        TRY(take(d, entry, &(*out)[*count]));
    }
    return status_ok();
}

static struct status env_take(struct decoder *d, const json_t *object, struct cdi_edits *out)
{
    const json_t *list;
    size_t size;
    TRY(list_size(d, object, "env", CDI_LIST_MAX, &list, &size));
    out->env = arena_zalloc(d->arena, size, sizeof *out->env);
    if (out->env == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (; out->env_count < size; out->env_count++) {
        const json_t *entry = json_array_get(list, out->env_count);
        const char *text = json_string_value(entry);
        const char *equals = text == nullptr ? nullptr : strchr(text, '=');
        if (equals == nullptr || equals == text || json_string_length(entry) > CDI_TEXT_BYTES_MAX) {
            return bad(d, "env[%zu]: KEY=VALUE of at most %d bytes is needed", out->env_count,
                       CDI_TEXT_BYTES_MAX);
        }
        out->env[out->env_count] = arena_text(d->arena, text, json_string_length(entry));
        if (out->env[out->env_count] == nullptr) {
            return status_of(STATUS_NOMEM);
        }
    }
    return status_ok();
}

static const char *argument_at(const json_t *args, size_t index)
{
    const char *text = json_string_value(json_array_get(args, index));
    return text != nullptr ? text : "";
}

/* Takes TARGET::LINK. CDI does not define a hook's arguments, so other text is no error. */
static struct status link_take(struct decoder *d, const char *text, struct cdi_edits *out)
{
    const char *mark = strstr(text, "::");
    if (mark == nullptr || mark == text || strlen(text) > CDI_TEXT_BYTES_MAX ||
        !path_is_plain(mark + 2)) {
        return status_ok();
    }
    struct cdi_path *link = &out->links[out->links_count++];
    link->outside = arena_text(d->arena, text, (size_t)(mark - text));
    link->inside = arena_text(d->arena, mark + 2, strlen(mark + 2));
    return status_of(link->outside != nullptr && link->inside != nullptr ? STATUS_OK
                                                                         : STATUS_NOMEM);
}

/* The command is `nvidia-cdi-hook NAME` or `nvidia-ctk hook NAME`. */
static struct status hook_take(struct decoder *d, const json_t *args, struct cdi_edits *out)
{
    static const char joined[] = "--link=";
    const size_t command = strcmp(argument_at(args, 1), "hook") == 0 ? 2 : 1;
    if (strcmp(argument_at(args, command), "enable-cuda-compat") == 0) {
        out->cuda_compat = true;
        return status_ok();
    }
    if (strcmp(argument_at(args, command), "create-symlinks") != 0) {
        out->hooks++;
        return status_ok();
    }
    for (size_t i = command + 1; i < json_array_size(args); i++) {
        const char *text = argument_at(args, i);
        if (strncmp(text, joined, strlen(joined)) == 0) {
            TRY(link_take(d, text + strlen(joined), out));
        } else if (strcmp(argument_at(args, i - 1), "--link") == 0) {
            TRY(link_take(d, text, out));
        }
    }
    return status_ok();
}

static struct status hooks_take(struct decoder *d, const json_t *edits, struct cdi_edits *out)
{
    const json_t *hooks, *args;
    size_t count, size, total = 0;
    TRY(list_size(d, edits, "hooks", CDI_LIST_MAX, &hooks, &count));
    for (size_t i = 0; i < count; i++) {
        TRY(list_size(d, json_array_get(hooks, i), "args", CDI_LIST_MAX, &args, &size));
        total += size;
    }
    out->links = arena_zalloc(d->arena, total, sizeof *out->links);
    if (out->links == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < count; i++) {
        TRY(hook_take(d, json_object_get(json_array_get(hooks, i), "args"), out));
    }
    return status_ok();
}

static struct status edits_take(struct decoder *d, const json_t *parent, struct cdi_edits *out)
{
    const json_t *edits = json_object_get(parent, "containerEdits");
    if (edits == nullptr || json_is_null(edits)) {
        return status_ok();
    }
    if (!json_is_object(edits)) {
        return bad(d, "containerEdits: a mapping is needed");
    }
    TRY(paths_take(d, edits, "deviceNodes", node_take, &out->nodes, &out->nodes_count));
    TRY(paths_take(d, edits, "mounts", mount_take, &out->mounts, &out->mounts_count));
    TRY(env_take(d, edits, out));
    return hooks_take(d, edits, out);
}

static struct status devices_take(struct decoder *d, const json_t *root, struct cdi_spec *out)
{
    const json_t *list;
    size_t size;
    TRY(list_size(d, root, "devices", CDI_DEVICES_MAX, &list, &size));
    out->devices = arena_zalloc(d->arena, size, sizeof *out->devices);
    if (out->devices == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (; out->devices_count < size; out->devices_count++) {
        const json_t *entry = json_array_get(list, out->devices_count);
        struct cdi_device *to = &out->devices[out->devices_count];
        TRY(text_take(d, entry, "name", &to->name));
        if (to->name == nullptr) {
            return bad(d, "devices[%zu]: a name is needed", out->devices_count);
        }
        TRY(edits_take(d, entry, &to->edits));
    }
    return status_ok();
}

static struct status version_check(struct decoder *d, const json_t *root)
{
    static const char *const known[] = {"0.3", "0.4", "0.5", "0.6", "0.7", "0.8"};
    const char *version;
    TRY(text_take(d, root, "cdiVersion", &version));
    if (version != nullptr && strncmp(version, "1.", 2) == 0) {
        return status_ok(); /* Later ones add fields, which no cell needs. */
    }
    for (size_t i = 0; version != nullptr && i < countof(known); i++) {
        if (strncmp(version, known[i], 3) == 0 && (version[3] == '.' || version[3] == '\0')) {
            return status_ok();
        }
    }
    return status_fail(d->msg, STATUS_UNSUPPORTED, "%s: cdiVersion %.32s is not one of 0.3 to 1.x",
                       d->name, version == nullptr ? "(none)" : version);
}

static struct status spec_take(struct decoder *d, const json_t *root, struct cdi_spec *out)
{
    if (!json_is_object(root)) {
        return bad(d, "a mapping is needed");
    }
    TRY(version_check(d, root));
    TRY(text_take(d, root, "kind", &out->kind));
    if (out->kind == nullptr) {
        return bad(d, "kind: is missing");
    }
    TRY(edits_take(d, root, &out->edits));
    return devices_take(d, root, out);
}

struct status cdi_parse(const char *name, struct bytes text, bool yaml, struct cdi_spec *out,
                        struct errmsg *msg)
{
    json_t *root;
    TRY(tree_read(name, text, yaml, &root, msg));
    struct cdi_spec spec = {.kind = nullptr};
    struct decoder d = {&spec.arena, name, msg};
    spec.name = arena_text(&spec.arena, name, strlen(name));
    struct status s = spec.name != nullptr ? spec_take(&d, root, &spec) : status_of(STATUS_NOMEM);
    json_decref(root);
    if (!status_is_ok(s)) {
        arena_close(&spec.arena);
        return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "%s: out of memory", name)
                                      : s;
    }
    *out = spec;
    return status_ok();
}

void cdi_spec_close(struct cdi_spec *spec)
{
    arena_close(&spec->arena);
}

const char *cdi_base_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash != nullptr ? slash + 1 : path;
}
