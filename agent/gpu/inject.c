/* Chooses the CDI entries that agree with the driver, combines them, and adds what they lack. */
#include "agent/gpu/inject_internal.h"

#include "common/hash.h"

#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct status inject_path_add(struct arena *a, struct cdi_path *list, size_t *count,
                              struct cdi_path path)
{
    path.outside = arena_text(a, path.outside, strlen(path.outside));
    path.inside = arena_text(a, path.inside, strlen(path.inside));
    if (path.outside == nullptr || path.inside == nullptr) {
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
    return nullptr;
}

struct injection {
    const struct gpu_sources *sources;
    struct cdi_files files;
    bool used[CDI_FILES_MAX]; /* The file's common edits have been added. */
    const char *first_used;   /* the name of a used file, or NULL */
    struct errmsg *skipped;
    struct gpu_edits result;
};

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
    return nullptr;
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
 * for a whole GPU. All MIG instances of a GPU have the same minor number, so the CUDA check, which
 * reads the UUID, settles it for them. */
static struct status device_find(const struct cdi_spec *spec, const struct gpu_wanted *w,
                                 const struct cdi_device **out, struct errmsg *why)
{
    const struct cdi_device *d = device_named(spec, w->uuid);
    if (d == nullptr) {
        d = device_named(spec, w->index);
        if (d == nullptr || (w->mig && has_mig_uuids(spec)) ||
            (!w->has_minor && has_uuid(spec, d))) {
            return status_fail(why, STATUS_NOT_FOUND, "it does not list %.95s", w->uuid);
        }
    }
    *out = d;
    return status_ok();
}

static struct status nodes_check(const struct cdi_edits *edits, const struct gpu_wanted *w,
                                 struct errmsg *why)
{
    const struct cdi_path *other =
        w->has_minor ? inject_nodes_find_other(edits, w->minor) : nullptr;
    if (other != nullptr) {
        return status_fail(why, STATUS_CONFLICT,
                           "the driver has GPU %s at /dev/nvidia%u, but the file binds %s to %s",
                           w->index, w->minor, other->outside, other->inside);
    }
    return status_ok();
}

/* NOT_FOUND: the file lacks the device. CONFLICT: its entry disagrees with the node. */
static struct status device_match(const struct cdi_spec *spec, const struct gpu_wanted *w,
                                  const struct cdi_device **out, struct errmsg *why)
{
    unsigned minor;
    TRY(device_find(spec, w, out, why));
    if (w->has_minor && !edits_minor(&(*out)->edits, &minor) &&
        !edits_minor(&spec->edits, &minor)) {
        return status_fail(why, STATUS_CONFLICT, "GPU %s lacks /dev/nvidia%u", w->index, w->minor);
    }
    TRY(nodes_check(&(*out)->edits, w, why));
    return nodes_check(&spec->edits, w, why);
}

static void stale_note(struct injection *in, const char *file, const char *why)
{
    status_ignore(status_fail(in->skipped, STATUS_NOT_FOUND, "the CDI file %.120s is stale: %.200s",
                              file, why));
}

static struct status entry_add(struct injection *in, size_t file, const struct cdi_device *d,
                               struct errmsg *msg)
{
    const struct cdi_spec *spec = &in->files.specs[file];
    TRY(edits_add(in, &d->edits, msg));
    if (in->used[file]) {
        return status_ok();
    }
    in->used[file] = true;
    in->first_used = in->first_used != nullptr ? in->first_used : spec->name;
    return edits_add(in, &spec->edits, msg);
}

/* Files that have the UUID are tried first. A stale file does not hide a good file, so that writing
 * a new file always repairs a node. NOT_FOUND: no file has a good entry. */
static struct status device_add(struct injection *in, const struct gpu_wanted *w,
                                struct errmsg *msg)
{
    const size_t count = in->files.count;
    struct errmsg stale = {""};
    const char *stale_file = nullptr;
    bool conflicts = false;
    for (size_t turn = 2 * count; turn-- > 0;) {
        const struct cdi_spec *spec = &in->files.specs[turn % count];
        const struct cdi_device *d = nullptr;
        struct errmsg why = {""};
        if ((device_named(spec, w->uuid) != nullptr) != (turn >= count)) {
            continue;
        }
        const struct status s = device_match(spec, w, &d, &why);
        if (status_is_ok(s)) {
            return entry_add(in, turn % count, d, msg);
        }
        if (!conflicts) {
            conflicts = s.code == STATUS_CONFLICT;
            stale_file = spec->name;
            stale = why;
        }
    }
    /* An unreadable file explains a missing entry better than another file's lack of it. */
    if (stale_file != nullptr && (conflicts || in->skipped->text[0] == '\0')) {
        stale_note(in, stale_file, stale.text);
    }
    return status_of(STATUS_NOT_FOUND);
}

/* ---- Without CDI files ---- */

static struct status node_add(struct injection *in, const char *name, struct errmsg *msg)
{
    char outside[PATH_MAX], inside[64];
    (void)snprintf(outside, sizeof outside, "%s/%s",
                   in->sources->dev != nullptr ? in->sources->dev : "/dev", name);
    (void)snprintf(inside, sizeof inside, "/dev/%s", name);
    struct cdi_path node = {outside, inside};
    return edits_add(in, &(struct cdi_edits){.nodes = &node, .nodes_count = 1}, msg);
}

static struct status default_add(struct injection *in, const struct gpu_wanted *w,
                                 struct errmsg *msg)
{
    static const char *const common[] = {"nvidiactl", "nvidia-uvm", "nvidia-uvm-tools",
                                         "nvidia-modeset"};
    if (w->mig || !w->has_minor) {
        return status_fail(msg, STATUS_UNSUPPORTED, "a CDI file is needed for %s" INJECT_FIX_CDI,
                           w->mig ? "a MIG instance"
                                  : "a GPU whose device node the driver does not report");
    }
    for (size_t i = 0; i < countof(common); i++) {
        TRY(node_add(in, common[i], msg));
    }
    char name[32];
    (void)snprintf(name, sizeof name, "nvidia%u", w->minor);
    return node_add(in, name, msg);
}

/* ---- All of it ---- */

/* *replaces is set if something stands in for a CDI file, or for a part of one. */
static struct status nodes_collect(struct injection *in, const struct gpu_wanted *wanted,
                                   size_t count, bool *replaces, struct errmsg *msg)
{
    for (size_t i = 0; i < count; i++) {
        struct status s = device_add(in, &wanted[i], msg);
        if (s.code == STATUS_NOT_FOUND) {
            *replaces = true;
            s = default_add(in, &wanted[i], msg);
        }
        TRY(s);
    }
    return inject_nodes_place(&in->result, msg);
}

/* An upgrade of the driver removes the libraries that an unchanged CDI file names. */
static struct status files_collect(struct injection *in, bool *replaces, struct errmsg *msg)
{
    struct gpu_edits *e = &in->result;
    const char *missing = inject_mounts_find_missing(&e->edits);
    if (missing != nullptr) {
        char why[CDI_TEXT_BYTES_MAX + 32];
        (void)snprintf(why, sizeof why, "the node lacks %s", missing);
        stale_note(in, in->first_used, why);
        e->edits.mounts_count = 0;
    }
    if (missing != nullptr || in->first_used == nullptr) {
        *replaces = true;
        TRY(driver_files_add(in->sources->driver, &e->arena, &e->edits, msg));
    }
    const struct status s = inject_mounts_place(e);
    if (s.code == STATUS_LIMIT) {
        return status_fail(msg, s.code, "the driver's files have over %d names" INJECT_FIX_CDI,
                           CELL_DRIVER_LINKS_MAX);
    }
    return s;
}

static struct status inject(struct injection *in, const struct gpu_wanted *wanted, size_t count,
                            struct errmsg *msg)
{
    bool replaces = false;
    TRY(cdi_edits_open(&in->result.edits, &in->result.arena));
    struct status s = nodes_collect(in, wanted, count, &replaces, msg);
    if (status_is_ok(s)) {
        s = files_collect(in, &replaces, msg);
    }
    /* An operator who has written a CDI file may depend on it. */
    if (!status_is_ok(s) && s.code != STATUS_NOMEM && replaces && in->skipped->text[0] != '\0') {
        return status_fail(msg, s.code, "%.249s" INJECT_FIX_CDI, in->skipped->text);
    }
    return s;
}

struct status gpu_inject(const struct gpu_sources *sources, const struct gpu_wanted *wanted,
                         size_t count, struct gpu_edits *out, struct errmsg *skipped,
                         struct errmsg *msg)
{
    struct injection in = {.sources = sources, .skipped = skipped};
    cdi_files_init(&in.files, sources->folders, sources->folders_count, skipped);
    if (skipped->text[0] != '\0') {
        status_ignore(
            status_prefix(skipped, status_of(STATUS_INVALID), "a CDI file cannot be read"));
    }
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
    *e = (struct gpu_edits){};
}

uint64_t gpu_sources_stamp(const struct gpu_sources *sources)
{
    char libcuda[PATH_MAX];
    (void)snprintf(libcuda, sizeof libcuda, "%s/libcuda.so.%s", sources->driver.directory,
                   sources->driver.version);
    const uint64_t files = cdi_stamp(sources->folders, sources->folders_count);
    return hash_fnv1a(files + (access(libcuda, F_OK) == 0), libcuda, strlen(libcuda));
}
