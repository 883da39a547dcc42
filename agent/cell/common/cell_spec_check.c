#include "agent/cell/common/cell_spec_check.h"

#include "agent/cell/common/id_range.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

/* True for a path without empty, "." and ".." components; the first byte is the caller's to judge.
 * */
static bool components_are_plain(const char *path)
{
    for (const char *at = path;; at++) {
        size_t size = strcspn(at, "/");
        if (size == 0 || (size == 1 && at[0] == '.') ||
            (size == 2 && at[0] == '.' && at[1] == '.')) {
            return false;
        }
        at += size;
        if (*at == '\0') {
            return true;
        }
    }
}

static bool path_is_plain(const char *path)
{
    return path[0] == '/' && components_are_plain(path + 1);
}

static bool path_is_under(const char *path, const char *folder)
{
    size_t size = strlen(folder);
    return strncmp(path, folder, size) == 0 && (path[size] == '\0' || path[size] == '/');
}

static struct status mounts_check(const struct cell_spec *spec, struct errmsg *msg)
{
    static const char *const reserved[] = {"/proc", "/dev", "/sys", "/tmp"};
    for (size_t i = 0; i < spec->mounts_count; i++) {
        const struct cell_mount *m = &spec->mounts[i];
        if (!path_is_plain(m->source)) {
            return status_fail(msg, STATUS_INVALID, "mounts[%zu].source: not a plain path: %.128s",
                               i, m->source);
        }
        if (!path_is_plain(m->target)) {
            return status_fail(msg, STATUS_INVALID, "mounts[%zu].target: not a plain path: %.128s",
                               i, m->target);
        }
        for (size_t k = 0; k < countof(reserved); k++) {
            if (path_is_under(m->target, reserved[k])) {
                return status_fail(msg, STATUS_INVALID,
                                   "mounts[%zu].target: %s is reserved by the cell", i,
                                   reserved[k]);
            }
        }
        for (size_t k = 0; k < i; k++) {
            if (strcmp(m->target, spec->mounts[k].target) == 0) {
                return status_fail(msg, STATUS_INVALID,
                                   "mounts[%zu].target: %.128s is listed twice", i, m->target);
            }
        }
    }
    return status_ok();
}

static struct status layers_check(const struct cell_spec *spec, struct errmsg *msg)
{
    for (size_t i = 0; i < spec->layers_count; i++) {
        const struct cell_mount *layer = &spec->layers[i];
        size_t top = 0;
        while (top < spec->mounts_count && strcmp(spec->mounts[top].target, layer->target) != 0) {
            top++;
        }
        if (!path_is_plain(layer->source)) {
            return status_fail(msg, STATUS_INVALID, "layers[%zu].source: not a plain path: %.128s",
                               i, layer->source);
        }
        if (top == spec->mounts_count || spec->mounts[top].volume != 0 || layer->volume != 0) {
            return status_fail(msg, STATUS_INVALID,
                               "layers[%zu].target: not a read-only mount: %.128s", i,
                               layer->target);
        }
    }
    return status_ok();
}

static struct status devices_check(const struct cell_spec *spec, struct errmsg *msg)
{
    static const char *const reserved[] = {"null", "zero",  "full",   "random", "urandom",
                                           "fd",   "stdin", "stdout", "stderr", "shm"};
    static const char dev[] = "/dev/";
    for (size_t i = 0; i < spec->devices_count; i++) {
        const struct cell_mount *d = &spec->devices[i];
        if (!path_is_plain(d->source)) {
            return status_fail(msg, STATUS_INVALID, "devices[%zu].source: not a plain path: %.128s",
                               i, d->source);
        }
        if (!path_is_plain(d->target) || strncmp(d->target, dev, sizeof dev - 1) != 0) {
            return status_fail(msg, STATUS_INVALID,
                               "devices[%zu].target: not a plain path below /dev: %.128s", i,
                               d->target);
        }
        for (size_t k = 0; k < countof(reserved); k++) {
            if (path_is_under(d->target + sizeof dev - 1, reserved[k])) {
                return status_fail(msg, STATUS_INVALID,
                                   "devices[%zu].target: %.128s is reserved by the cell", i,
                                   d->target);
            }
        }
        for (size_t k = 0; k < i; k++) {
            const char *other = spec->devices[k].target;
            if (path_is_under(d->target, other) || path_is_under(other, d->target)) {
                return status_fail(msg, STATUS_INVALID,
                                   "devices[%zu].target: %.128s is listed twice", i, d->target);
            }
        }
    }
    return status_ok();
}

static struct status driver_links_check(const struct cell_spec *spec, struct errmsg *msg)
{
    for (size_t i = 0; i < spec->driver_links_count; i++) {
        const struct cell_mount *link = &spec->driver_links[i];
        if (!path_is_plain(link->source) || !path_is_plain(link->target)) {
            return status_fail(msg, STATUS_INVALID, "driver_links[%zu]: needs two plain paths", i);
        }
    }
    return status_ok();
}

static struct status root_check(const struct cell_spec *spec, struct errmsg *msg)
{
    if (spec->writable_root != 0 && spec->root[0] == '\0' && spec->build_step == 0) {
        return status_fail(msg, STATUS_INVALID, "writable_root: needs a root");
    }
    if (spec->root_disk[0] != '\0' && !path_is_plain(spec->root_disk)) {
        return status_fail(msg, STATUS_INVALID, "root_disk: not a plain path: %.128s",
                           spec->root_disk);
    }
    for (size_t i = 0; i < spec->root_layers_count; i++) {
        if (spec->root[0] == '\0' || !path_is_plain(spec->root_layers[i].source)) {
            return status_fail(msg, STATUS_INVALID,
                               "root_layers[%zu]: needs a root and a plain path", i);
        }
    }
    return spec->id_ranges_count == 0 ||
                   id_ranges_are_valid(spec->id_ranges_first, spec->id_ranges_count)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "id_ranges_first: the ranges contain reserved IDs");
}

static struct status step_check(const struct cell_spec *spec, struct errmsg *msg)
{
    if (spec->build_step != 0 && spec->writable_root == 0) {
        return status_fail(msg, STATUS_INVALID, "build_step: needs a writable root");
    }
    for (size_t i = 0; i < spec->step_mounts_count; i++) {
        const struct cell_mount *m = &spec->step_mounts[i];
        const bool on_host = m->step.kind == CELL_STEP_LOWER || m->step.kind == CELL_STEP_CACHE;
        if (spec->build_step == 0 || m->step.kind == CELL_STEP_NONE ||
            (on_host && !path_is_plain(m->source))) {
            return status_fail(msg, STATUS_INVALID,
                               "step_mounts[%zu]: needs a build step, a kind and a plain path", i);
        }
    }
    return status_ok();
}

static bool hostname_is_plain(const char *name)
{
    return strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_") ==
           strlen(name);
}

struct status cell_spec_check(const struct cell_spec *spec, struct errmsg *msg)
{
    if (spec->instance[0] == '\0' || !hostname_is_plain(spec->instance)) {
        return status_fail(msg, STATUS_INVALID, "instance: not an id");
    }
    if (!hostname_is_plain(spec->hostname)) {
        return status_fail(msg, STATUS_INVALID, "hostname: letters, digits, . - _ only");
    }
    if (spec->root[0] != '\0' && !path_is_plain(spec->root)) {
        return status_fail(msg, STATUS_INVALID, "root: not a plain path: %.128s", spec->root);
    }
    if (spec->runsc[0] != '\0' && !path_is_plain(spec->runsc)) {
        return status_fail(msg, STATUS_INVALID, "runsc: not a plain path: %.128s", spec->runsc);
    }
    if (!hostname_is_plain(spec->platform)) {
        return status_fail(msg, STATUS_INVALID, "platform: not a name");
    }
    if (spec->args[0][0] != '/' &&
        (spec->args[0][0] == '\0' || strchr(spec->args[0], '/') != nullptr)) {
        return status_fail(msg, STATUS_INVALID, "args[0]: not an absolute path: %.128s",
                           spec->args[0]);
    }
    for (size_t i = 0; i < spec->env_count; i++) {
        const char *equals = strchr(spec->env[i], '=');
        if (equals == nullptr || equals == spec->env[i]) {
            return status_fail(msg, STATUS_INVALID, "env[%zu]: not KEY=VALUE", i);
        }
    }
    if (spec->workdir[0] != '\0' && strcmp(spec->workdir, "/") != 0 &&
        !path_is_plain(spec->workdir)) {
        return status_fail(msg, STATUS_INVALID, "workdir: not a plain path: %.128s", spec->workdir);
    }
    if ((spec->log_bytes & (spec->log_bytes - 1)) != 0) {
        return status_fail(msg, STATUS_INVALID, "log_bytes: %" PRIu64 " is not a power of two",
                           spec->log_bytes);
    }
    struct logring_seal seal;
    if (spec->log_seal[0] != '\0' && !status_is_ok(logring_seal_parse(spec->log_seal, &seal))) {
        return status_fail(msg, STATUS_INVALID, "log_seal: not %d hex digits",
                           LOGRING_SEAL_TEXT_BYTES - 1);
    }
    if (spec->cgroup[0] != '\0' && !components_are_plain(spec->cgroup)) {
        return status_fail(msg, STATUS_INVALID, "cgroup: not a plain relative path: %.128s",
                           spec->cgroup);
    }
    if (spec->netns[0] != '\0' && !path_is_plain(spec->netns)) {
        return status_fail(msg, STATUS_INVALID, "netns: not a plain path: %.128s", spec->netns);
    }
    TRY(root_check(spec, msg));
    TRY(step_check(spec, msg));
    TRY(devices_check(spec, msg));
    TRY(driver_links_check(spec, msg));
    TRY(layers_check(spec, msg));
    return mounts_check(spec, msg);
}
