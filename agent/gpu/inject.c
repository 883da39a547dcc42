/* Chooses the CDI entries that agree with the driver, and combines them. */
#include "agent/gpu/inject_internal.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

struct status inject_path_add(struct arena *a, struct cdi_path *list, size_t *count,
                              struct cdi_path path)
{
    path.outside = arena_text(a, path.outside, strlen(path.outside));
    path.inside = arena_text(a, path.inside, strlen(path.inside));
    if (path.outside == NULL || path.inside == NULL) {
        return status_of(STATUS_NOMEM);
    }
    list[(*count)++] = path;
    return status_ok();
}

const struct cdi_path *inject_path_find(const struct cdi_path *list, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(cdi_base_name(list[i].inside), cdi_base_name(name)) == 0) {
            return &list[i];
        }
    }
    return NULL;
}

struct injection {
    const struct gpu_sources *sources;
    struct cdi_files files;
    bool used[CDI_FILES_MAX]; /* The file's common edits have been added. */
    const char *broken;
    struct gpu_edits result;
};

static struct status broken_fail(const struct injection *in, enum status_code code,
                                 struct errmsg *msg)
{
    return status_fail(msg, code, "a CDI file cannot be read: %.220s" INJECT_FIX_CDI, in->broken);
}

static struct status edits_add(struct injection *in, const struct cdi_edits *from,
                               struct errmsg *msg)
{
    struct errmsg why = {""};
    const struct status s = cdi_edits_add(&in->result.arena, &in->result.edits, from, &why);
    return s.code != STATUS_LIMIT
               ? s
               : status_fail(msg, s.code, "the requested GPUs have %.200s" INJECT_FIX_CDI,
                             why.text);
}

/* ---- With CDI files ---- */

static const struct cdi_device *device_named(const struct cdi_spec *spec, const char *name)
{
    for (size_t i = 0; i < spec->devices_count; i++) {
        if (strcmp(spec->devices[i].name, name) == 0) {
            return &spec->devices[i];
        }
    }
    return NULL;
}

static bool edits_minor(const struct cdi_edits *edits, unsigned *minor)
{
    for (size_t i = 0; i < edits->nodes_count; i++) {
        if (inject_node_minor(edits->nodes[i].inside, minor)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the file also lists the entry's device node under a UUID. */
static bool has_uuid(const struct cdi_spec *spec, const struct cdi_device *d)
{
    unsigned own, other;
    for (size_t i = 0; i < spec->devices_count; i++) {
        if (strncmp(spec->devices[i].name, "GPU-", 4) == 0 && edits_minor(&d->edits, &own) &&
            edits_minor(&spec->devices[i].edits, &other) && own == other) {
            return true;
        }
    }
    return false;
}

static bool has_mig_uuids(const struct cdi_spec *spec)
{
    bool found = false;
    for (size_t i = 0; i < spec->devices_count; i++) {
        found = found || strncmp(spec->devices[i].name, "MIG-", 4) == 0;
    }
    return found;
}

/* An index may have meant another device when the file was written. The minor number settles that
 * for a whole GPU. All MIG instances of a GPU have the same minor number, so the CUDA check
 * settles it for them (gpu_edits.mig_by_index). */
static struct status device_find(const struct cdi_spec *spec, const struct gpu_wanted *w,
                                 const struct cdi_device **out, struct errmsg *why)
{
    const struct cdi_device *d = device_named(spec, w->uuid);
    if (d == NULL) {
        d = device_named(spec, w->index);
        if (d == NULL || (w->mig && has_mig_uuids(spec)) || (!w->has_minor && has_uuid(spec, d))) {
            return status_fail(why, STATUS_NOT_FOUND, "it does not list %.95s", w->uuid);
        }
    }
    *out = d;
    return status_ok();
}

static struct status edits_check(const struct cdi_edits *edits, const struct gpu_wanted *w,
                                 bool host_root, struct errmsg *why)
{
    const struct cdi_path *other = w->has_minor ? inject_nodes_find_other(edits, w->minor) : NULL;
    if (other != NULL) {
        return status_fail(why, STATUS_CONFLICT,
                           "the driver has GPU %s at /dev/nvidia%u, but the file binds %s to %s",
                           w->index, w->minor, other->outside, other->inside);
    }
    const char *missing = inject_mounts_find_missing(edits, host_root);
    return missing == NULL ? status_ok()
                           : status_fail(why, STATUS_CONFLICT, "the node lacks %s", missing);
}

/* NOT_FOUND: the file lacks the device. CONFLICT: its entry disagrees with the node. */
static struct status device_match(const struct cdi_spec *spec, const struct gpu_wanted *w,
                                  bool host_root, const struct cdi_device **out, struct errmsg *why)
{
    unsigned minor;
    TRY(device_find(spec, w, out, why));
    if (w->has_minor && !edits_minor(&(*out)->edits, &minor) &&
        !edits_minor(&spec->edits, &minor)) {
        return status_fail(why, STATUS_CONFLICT, "GPU %s lacks /dev/nvidia%u", w->index, w->minor);
    }
    TRY(edits_check(&(*out)->edits, w, host_root, why));
    return edits_check(&spec->edits, w, host_root, why);
}

/* Files that have the UUID are tried first. A stale file does not hide a good file, so that writing
 * a new file always repairs a node. */
static struct status device_add(struct injection *in, const struct gpu_wanted *w,
                                struct errmsg *msg)
{
    const size_t count = in->files.count;
    struct status cause = status_ok();
    struct errmsg stale = {""};
    for (size_t turn = 2 * count; turn-- > 0;) {
        const size_t file = turn % count;
        const struct cdi_spec *spec = &in->files.specs[file];
        const struct cdi_device *d = NULL;
        struct errmsg why = {""};
        if ((device_named(spec, w->uuid) != NULL) != (turn >= count)) {
            continue;
        }
        const struct status s = device_match(spec, w, in->sources->host_root, &d, &why);
        if (status_is_ok(s)) {
            TRY(edits_add(in, &d->edits, msg));
            TRY(in->used[file] ? status_ok() : edits_add(in, &spec->edits, msg));
            in->used[file] = true;
            in->result.mig_by_index = in->result.mig_by_index || (w->mig && turn < count);
            return status_ok();
        }
        if (cause.code != STATUS_CONFLICT) {
            cause = status_fail(&stale, s.code, "the CDI file %.120s is stale: %.200s", spec->name,
                                why.text);
        }
    }
    if (cause.code != STATUS_CONFLICT && in->broken[0] != '\0') {
        return broken_fail(in, STATUS_NOT_FOUND, msg);
    }
    return status_fail(msg, STATUS_NOT_FOUND, "%.249s" INJECT_FIX_CDI, stale.text);
}

/* ---- Without CDI files ---- */

static struct status node_add(struct injection *in, const char *name, struct errmsg *msg)
{
    char outside[PATH_MAX], inside[64];
    (void)snprintf(outside, sizeof outside, "%s/%s",
                   in->sources->dev != NULL ? in->sources->dev : "/dev", name);
    (void)snprintf(inside, sizeof inside, "/dev/%s", name);
    struct cdi_path node = {outside, inside};
    return edits_add(in, &(struct cdi_edits){.nodes = &node, .nodes_count = 1}, msg);
}

static struct status default_add(struct injection *in, const struct gpu_wanted *w,
                                 struct errmsg *msg)
{
    const char *needs = w->mig          ? "a MIG instance"
                        : !w->has_minor ? "a GPU whose device node the driver does not report"
                        : !in->sources->host_root ? "a GPU function with an image"
                                                  : NULL;
    if (needs != NULL) {
        return in->broken[0] != '\0'
                   ? broken_fail(in, STATUS_UNSUPPORTED, msg)
                   : status_fail(msg, STATUS_UNSUPPORTED,
                                 "a CDI file is needed for %s" INJECT_FIX_CDI, needs);
    }
    char name[32];
    (void)snprintf(name, sizeof name, "nvidia%u", w->minor);
    TRY(node_add(in, "nvidiactl", msg));
    TRY(node_add(in, "nvidia-uvm", msg));
    return node_add(in, name, msg);
}

/* ---- All of it ---- */

static struct status inject(struct injection *in, const struct gpu_wanted *wanted, size_t count,
                            struct errmsg *msg)
{
    TRY(cdi_edits_open(&in->result.edits, &in->result.arena));
    for (size_t i = 0; i < count; i++) {
        TRY(in->files.count > 0 ? device_add(in, &wanted[i], msg)
                                : default_add(in, &wanted[i], msg));
    }
    TRY(inject_nodes_place(&in->result, msg));
    return inject_mounts_place(&in->result);
}

struct status gpu_inject(const struct gpu_sources *sources, const struct gpu_wanted *wanted,
                         size_t count, struct gpu_edits *out, struct errmsg *broken,
                         struct errmsg *msg)
{
    struct injection in = {.sources = sources, .broken = broken->text};
    cdi_files_init(&in.files, sources->folders, sources->folders_count, broken);
    const struct status s = inject(&in, wanted, count, msg);
    cdi_files_close(&in.files);
    if (!status_is_ok(s)) {
        gpu_edits_close(&in.result);
        return s;
    }
    *out = in.result;
    return status_ok();
}

void gpu_edits_close(struct gpu_edits *e)
{
    arena_close(&e->arena);
    *e = (struct gpu_edits){0};
}

bool gpu_has_cdi(const struct gpu_sources *sources)
{
    struct cdi_files files;
    struct errmsg broken;
    bool found = false;
    cdi_files_init(&files, sources->folders, sources->folders_count, &broken);
    for (size_t i = 0; i < files.count && !found; i++) {
        found = inject_mounts_find_missing(&files.specs[i].edits, false) == NULL;
    }
    cdi_files_close(&files);
    return found;
}

uint64_t gpu_cdi_stamp(const struct gpu_sources *sources)
{
    return cdi_stamp(sources->folders, sources->folders_count);
}
