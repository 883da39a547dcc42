#include "common/manifest/volumes.h"

#include "common/folders.h"
#include "common/function/layer_kind.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/root.h"
#include "common/units.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static bool is(const char *text, const char *word)
{
    return strcmp(text == nullptr ? "" : text, word) == 0;
}

static bool overlap(const char *a, const char *b)
{
    return path_is_within(a, b) || path_is_within(b, a);
}

static bool is_plain(const char *path)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    do {
        const size_t size = *path == '/' ? strspn(path + 1, allowed) : 0;
        if (size == 0 || (size <= 2 && strspn(path + 1, ".") == size)) {
            return false;
        }
        path += size + 1;
    } while (*path != '\0');
    return true;
}

/* Returns the directory of the sandbox that the path collides with; NULL: there is none. */
static const char *reserved_by(const char *path)
{
    static const char *const reserved[] = {
        "/bin",  "/dev", "/etc", "/lib", "/lib32",    "/lib64",     "/libx32", "/run",
        "/sbin", "/sys", "/tmp", "/usr", "/opt/skep", SCRATCH_PATH, "/proc",
    };
    for (size_t i = 0; i < countof(reserved); i++) {
        if (overlap(path, reserved[i])) {
            return reserved[i];
        }
    }
    for (enum layer_kind kind = 0; kind < LAYER_KINDS; kind++) {
        if (kind != LAYER_MODELS && kind != LAYER_FILES &&
            overlap(path, layer_places[kind].folder)) {
            return layer_places[kind].folder;
        }
    }
    return nullptr;
}

struct status volumes_path_check(const char *text, struct errmsg *msg)
{
    if (!is_plain(text)) {
        return status_fail(msg, STATUS_INVALID,
                           "is not an absolute path of letters, digits and . _ -, such as /models");
    }
    const char *reserved = reserved_by(text);
    return reserved == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "the sandbox needs %s for itself; choose another path, such as /data",
                             reserved);
}

/* With an image, /etc and /usr are the image's, except for the files that Skep writes. */
static bool belongs_to_image(const char *path)
{
    static const char *const written[] = {"/etc/group", "/etc/hostname", "/etc/hosts",
                                          "/etc/passwd", "/etc/resolv.conf"};
    for (size_t i = 0; i < countof(written); i++) {
        if (overlap(path, written[i])) {
            return false;
        }
    }
    return is_plain(path) && !is(path, "/usr") &&
           (path_is_within(path, "/etc") || path_is_within(path, "/usr"));
}

struct status volumes_image_path_check(const char *text, struct errmsg *msg)
{
    return belongs_to_image(text) ? status_ok() : volumes_path_check(text, msg);
}

struct status volumes_name_check(const char *text, struct errmsg *msg)
{
    struct name name;
    if (strchr(text, '/') != nullptr) {
        return status_fail(msg, STATUS_INVALID, "must be a name, without a path or a namespace");
    }
    return name_parse("the name", text, strlen(text), &name, msg);
}

struct status volumes_shared_check(const char *text, struct errmsg *msg)
{
    return is(text, SHARED_ALL) ? status_ok() : volumes_name_check(text, msg);
}

struct status volumes_root_check(const char *text, struct errmsg *msg)
{
    const size_t size = strlen(text);
    return text[0] == '/' && size <= SHARED_ROOT_BYTES_MAX &&
                   strchr("/.", text[size - 1]) == nullptr && strstr(text, "//") == nullptr &&
                   strstr(text, "/./") == nullptr && strstr(text, "/../") == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "is not an absolute path of at most %d bytes without a slash at its "
                             "end, such as /mnt/skep",
                             SHARED_ROOT_BYTES_MAX);
}

static bool has_models(const struct function_spec *s)
{
    bool found = s->packages_models_count > 0;
    for (size_t i = 0; i < s->layers_count && !found; i++) {
        found = layer_kind_find(s->layers[i].key) == LAYER_MODELS;
    }
    return found;
}

/* Whether both mounts reach the same directory or shared volume. */
static bool are_same(const struct volume_use *a, const struct volume_use *b)
{
    return volume_is_shared(a) && volume_is_shared(b)
               ? is(a->shared, b->shared) || is(a->shared, SHARED_ALL) || is(b->shared, SHARED_ALL)
               : !is(a->directory, "") && is(b->directory, a->directory);
}

static struct status entry_rules(const struct function_spec *s, size_t at, struct errmsg *msg)
{
    const struct volume_use *v = &s->volumes[at];
    const bool cache = volume_is_cache(v);
    struct name name;
    if (cache + !is(v->directory, "") + volume_is_shared(v) != 1) {
        return status_fail(msg, STATUS_INVALID, "needs exactly one of cache, shared and directory");
    }
    if (is(s->image, "") && !spec_is_built(s)) {
        TRY(volumes_path_check(v->path, msg));
    }
    if (volume_is_shared(v) && v->write && is(s->data_class, "phi")) {
        return status_fail(msg, STATUS_INVALID,
                           "data_class phi cannot write to a shared volume, which Skep does not "
                           "encrypt; use a directory that the operator has encrypted");
    }
    if (cache != (v->bytes != 0)) {
        return status_fail(
            msg, STATUS_INVALID,
            cache ? "a cache needs a size, such as size: 10Gi"
                  : "size belongs with cache; a directory or shared volume has no size limit");
    }
    if (is(v->shared, SHARED_ALL) && volume_has_subdirectory(v)) {
        return status_fail(msg, STATUS_INVALID, "subdirectory needs one volume, not shared: '*'");
    }
    if (cache && v->write) {
        return status_fail(msg, STATUS_INVALID,
                           "write belongs with directory; a cache is always writable");
    }
    if (overlap(v->path, spec_code_folder(s))) {
        return status_fail(msg, STATUS_INVALID,
                           "the function's code is at %s; choose another path, such as /data%s",
                           spec_code_folder(s),
                           spec_code_is_apart(s) ? "" : ", or set code: " CODE_APART_FOLDER);
    }
    if (overlap(v->path, LAYER_MODELS_FOLDER) && has_models(s)) {
        return status_fail(msg, STATUS_INVALID,
                           "packages.models needs " LAYER_MODELS_FOLDER
                           "; choose another path, such as /data");
    }
    TRY(cache ? cache_qualify(s->name, v->cache, &name, msg) : status_ok());
    for (const struct volume_use *other = s->volumes; other < v; other++) {
        if (overlap(v->path, other->path)) {
            return status_fail(msg, STATUS_INVALID, "overlaps the volume at %s", other->path);
        }
        if (volume_has_subdirectory(v) != volume_has_subdirectory(other) && are_same(v, other)) {
            return status_fail(msg, STATUS_INVALID,
                               "the volume is also at %s, so both need subdirectory", other->path);
        }
        if (cache && is(other->cache, v->cache)) {
            return status_fail(msg, STATUS_INVALID, "the cache %s is also at %s", v->cache,
                               other->path);
        }
    }
    return status_ok();
}

struct status volumes_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    for (size_t i = 0; i < s->volumes_count; i++) {
        (void)snprintf(c->key, MANIFEST_KEY_BYTES, "volumes.%s", s->volumes[i].path);
        TRY(entry_rules(s, i, c->msg));
    }
    if (spec_has_volumes(s) && is(s->snapshot, "memory") && is(s->isolation, "gvisor")) {
        (void)snprintf(c->key, MANIFEST_KEY_BYTES, "snapshot");
        return status_fail(c->msg, STATUS_UNSUPPORTED,
                           "under gVisor, memory cannot be combined with volumes or "
                           "resources.disk; use isolation: cell");
    }
    return status_ok();
}

struct status volumes_show(const struct function_spec *spec, struct buffer *out)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        const struct volume_use *v = &spec->volumes[i];
        const bool cache = volume_is_cache(v);
        char size[UNIT_STRING_BYTES];
        unit_format(UNIT_BYTES, v->bytes, size);
        const char *access = v->write ? "writable" : "read-only";
        TRY(buffer_printf(out, "%s%s (%s %s, %s%s%s)", i == 0 ? "" : "; ", v->path,
                          cache                 ? "cache"
                          : volume_is_shared(v) ? "shared"
                                                : "directory",
                          cache                 ? v->cache
                          : volume_is_shared(v) ? v->shared
                                                : v->directory,
                          cache ? size : access, v->exec ? ", exec" : "",
                          volume_is_per_owner(v)       ? ", subdirectory: owner"
                          : volume_has_subdirectory(v) ? ", subdirectory: required"
                                                       : ""));
    }
    return status_ok();
}
