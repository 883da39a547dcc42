#include "agent/volume/directory_watch.h"

#include "agent/cell/common/cell.h"
#include "agent/volume/directory_space.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/own_machine.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PROBLEM_BYTES = 96, POINT_SHOWN_BYTES = 44, NOTABLE_FRACTION = 20 };

#define UNCHECKED "it has not been checked yet"

static_assert((int)CONFIG_DIRECTORIES_MAX < (int)DIRECTORIES_MAX &&
                  (int)CONFIG_DIRECTORY_NAMESPACES_MAX <= (int)DIRECTORY_NAMESPACES_MAX,
              "the leader keeps all that can be configured");

struct watched_directory {
    struct directory_watch *watch;
    const struct config_directory *config;
    struct text namespaces[CONFIG_DIRECTORY_NAMESPACES_MAX];
    char problem[PROBLEM_BYTES];
    uint64_t mount_id;
    /* Lengths of prefixes of the path: the deepest mount point seen, and the one on the disk. */
    size_t point_bytes, recorded_bytes;
    int report_fd; /* the stdout of the running check */
    uv_process_t process;
    bool checking; /* the handle is open or closing */
    bool outdated; /* the running check is of an earlier root */
    bool is_due;   /* the host's mounts or the bound have changed since the last check began */
    struct cell_directory found; /* by the last check that had an answer */
    uint64_t begun_ms;
};

struct directory_watch {
    uv_loop_t *loop;
    const char *program, *data;
    int mounts_fd; /* signals changes of the host's mounts; may be -1 */
    struct directory_report reports[CONFIG_DIRECTORIES_MAX + 1];
    struct config_directory shared; /* of the last directory, whose path is `root` */
    char root[SHARED_ROOT_BYTES_MAX + 1];
    char marker[sizeof CELL_MARKER_VARIABLE "=" + ID_STRING_BYTES];
    uint64_t bound_bytes; /* of shared volumes; 0: the default */
    enum shared_shortage shortage;
    struct volume_survey survey;
    char largest[sizeof(struct cell_largest_volume)];
    char nfs_server[NFS_SERVER_BYTES]; /* of shared volumes */
    bool changed;
    size_t handles;
    void (*closed)(void *data);
    void *closed_data;
    size_t count;
    struct watched_directory all[];
};

static bool is_shared(const struct watched_directory *d)
{
    return d->config == &d->watch->shared;
}

static void problem_set(struct watched_directory *d, const char *problem)
{
    if (strcmp(d->problem, problem) == 0) {
        return;
    }
    if (problem[0] != '\0') {
        LOG_WARN("a directory is unavailable", LOG_STR("path", d->config->path),
                 LOG_STR("why", problem));
    } else {
        LOG_INFO("a directory is available", LOG_STR("path", d->config->path));
    }
    (void)snprintf(d->problem, sizeof d->problem, "%s", problem);
    d->watch->changed = true;
}

static void record_path(const struct watched_directory *d, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/mounts/%s", d->watch->data, d->config->name.text);
}

/* A record does not apply after the operator has moved the directory out of that mount point. */
static void record_load(struct watched_directory *d)
{
    char path[PATH_MAX], point[PATH_MAX];
    record_path(d, path);
    if (d->config->mount == CONFIG_MOUNT_OPTIONAL) {
        (void)unlink(path);
    } else if (file_read_text(AT_FDCWD, path, O_NOFOLLOW, point, sizeof point) &&
               path_is_within(d->config->path, point)) {
        d->point_bytes = d->recorded_bytes = strlen(point);
    }
}

static struct status record_save(struct watched_directory *d, struct errmsg *msg)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/mounts", d->watch->data);
    if ((mkdir(path, 0700) != 0 && errno != EEXIST) || !file_sync_name(AT_FDCWD, path)) {
        return file_error(msg, "create", path);
    }
    record_path(d, path);
    TRY(file_replace(path, 0600, bytes_of(d->config->path, d->point_bytes), msg));
    d->recorded_bytes = d->point_bytes;
    return status_ok();
}

/* A failed write is repeated at each check, and logged once. */
static void point_remember(struct watched_directory *d, size_t point_bytes)
{
    struct errmsg msg = {.text = ""};
    const bool first = point_bytes != d->point_bytes;
    d->point_bytes = point_bytes;
    if (d->recorded_bytes != point_bytes && !status_is_ok(record_save(d, &msg)) && first) {
        LOG_WARN("cannot record a directory's mount point", LOG_STR("why", msg.text));
    }
}

/* A full disk is not the volumes' shortage unless they are bounded, or take a notable part of
 * it. */
static bool is_shortage_of_volumes(const struct directory_watch *w,
                                   const struct watched_directory *d)
{
    if (!d->found.is_local || d->found.bound_bytes != 0 || w->shortage != SHORTAGE_DISK) {
        return true;
    }
    return w->survey.sizes.total_bytes >= d->found.total_bytes / NOTABLE_FRACTION;
}

/* On a local filesystem, a shortage is reported once its largest volume is known. */
static void shortage_report(struct directory_watch *w)
{
    const struct watched_directory *d = &w->all[w->count - 1];
    struct directory_report *r = &w->reports[w->count - 1];
    const bool is_measured = w->shortage != SHORTAGE_NONE && d->found.is_local;
    if (is_measured) {
        volume_survey_step(&w->survey, w->program, w->root, uv_now(w->loop));
    } else {
        volume_survey_close(&w->survey);
    }
    const bool is_told = (!is_measured || w->survey.is_known) && is_shortage_of_volumes(w, d);
    const uint32_t shortage = is_told ? w->shortage : SHORTAGE_NONE;
    const struct cell_largest_volume *largest =
        shortage == SHORTAGE_FILES ? &w->survey.sizes.by_files : &w->survey.sizes.by_bytes;
    if (shortage != r->shortage || largest->amount != r->largest_amount ||
        strcmp(largest->path, w->largest) != 0) {
        r->shortage = shortage;
        r->largest_amount = largest->amount;
        (void)snprintf(w->largest, sizeof w->largest, "%s", largest->path);
        w->changed = true;
    }
}

/* The leader learns from this which machine has the shared volumes. */
static void source_note(struct directory_watch *w, bool is_local)
{
    struct directory_report *r = &w->reports[w->count - 1];
    struct directory_source source = {.is_local = is_local};
    if (!is_local) {
        source = own_machine_source(w->root);
    }
    if (is_local != r->on_local_disk || strcmp(source.nfs_server, w->nfs_server) != 0) {
        r->on_local_disk = is_local;
        memcpy(w->nfs_server, source.nfs_server, sizeof w->nfs_server);
        w->changed = true;
    }
}

static void space_note(struct watched_directory *d, const struct cell_directory *found)
{
    struct directory_watch *w = d->watch;
    struct directory_report *r = &w->reports[d - w->all];
    const bool fills_data = d->config->write && directory_space_is_unbounded(found, w->data);
    /* Without root there is no remedy, and the cluster is one person's. */
    const bool unbounded = fills_data && geteuid() == 0;
    const uint64_t used_bytes = found->bound_bytes != 0 ? found->used_bytes >> 20 << 20 : 0;
    if (unbounded != r->unbounded || found->bound_bytes != r->bound_bytes ||
        used_bytes != r->used_bytes) {
        r->unbounded = unbounded;
        r->bound_bytes = found->bound_bytes;
        r->used_bytes = used_bytes;
        w->changed = true;
    }
    d->found = *found;
    if (is_shared(d)) {
        const uint64_t margin_bytes = fills_data ? directory_space_margin(w->data) : 0;
        w->shortage = directory_space_shortage(found, margin_bytes);
        shortage_report(w);
    }
}

static void report_read(struct watched_directory *d)
{
    struct cell_directory found;
    char problem[PROBLEM_BYTES] = "";
    if (file_read_at(d->report_fd, &found, sizeof found, 0) != (ssize_t)sizeof found ||
        found.point_bytes > strlen(d->config->path)) {
        problem_set(d, "skep-cell did not report its mount");
        return;
    }
    if (found.problem[0] != '\0') {
        d->mount_id = UINT64_MAX;
        problem_set(d, found.problem);
        return;
    }
    d->mount_id = found.mount_id;
    space_note(d, &found);
    if (is_shared(d)) {
        source_note(d->watch, found.is_local);
    }
    if (found.point_bytes < d->point_bytes) {
        const int shown =
            d->point_bytes < POINT_SHOWN_BYTES ? (int)d->point_bytes : POINT_SHOWN_BYTES;
        (void)snprintf(problem, sizeof problem,
                       "%.*s%s is not mounted; mount it or set mount: optional", shown,
                       d->config->path, (size_t)shown < d->point_bytes ? "..." : "");
    } else if (found.point_bytes == 0 && d->config->mount == CONFIG_MOUNT_REQUIRED) {
        (void)snprintf(problem, sizeof problem, "it is not mounted, and has mount: required");
    } else if (d->config->mount != CONFIG_MOUNT_OPTIONAL) {
        point_remember(d, found.point_bytes);
    }
    problem_set(d, problem);
}

static void maybe_closed(struct directory_watch *w)
{
    if (w->closed != nullptr && w->handles == 0) {
        void (*closed)(void *data) = w->closed;
        void *data = w->closed_data;
        mem_free(w);
        closed(data);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct watched_directory *d = handle->data;
    d->checking = false;
    cleanup_close(&d->report_fd);
    d->watch->handles--;
    maybe_closed(d->watch);
}

static void on_checked(uv_process_t *process, int64_t error, int signal)
{
    struct watched_directory *d = process->data;
    if (d->outdated) {
        d->outdated = false;
    } else if (signal == 0 && error == 0) {
        report_read(d);
    } else if (is_shared(d) && (error == ENOMSG || error == EBADMSG)) {
        d->mount_id = UINT64_MAX;
        problem_set(d, error == ENOMSG ? "it is not mounted, or lacks the file " SHARED_MARKER
                                       : "its file " SHARED_MARKER
                                         " does not have this cluster's ID");
    } else if (signal == 0) {
        /* A path below a mount point vanishes with the mount. No mount has this ID. */
        d->mount_id = error == ENOENT ? UINT64_MAX : d->mount_id;
        problem_set(d, error == ELOOP ? "its path contains a symbolic link" : strerror((int)error));
    }
    uv_close((uv_handle_t *)process, on_closed);
}

static void check_begin(struct watched_directory *d)
{
    struct directory_watch *w = d->watch;
    char *args[] = {(char *)(uintptr_t)w->program, CELL_CHECK_DIRECTORY, d->config->path, nullptr};
    char bound[sizeof CELL_BOUND_VARIABLE + 48];
    (void)snprintf(bound, sizeof bound, CELL_BOUND_VARIABLE "=%" PRIu64 " %" PRIu64, w->bound_bytes,
                   directory_space_margin(w->data));
    char *env[] = {is_shared(d) ? w->marker : nullptr, bound, nullptr};
    d->report_fd = file_in_memory("directory", bytes_of("", 0));
    if (d->report_fd < 0) {
        problem_set(d, strerror(errno));
        return;
    }
    uv_stdio_container_t stdio[] = {{.flags = UV_IGNORE},
                                    {.flags = UV_INHERIT_FD, .data.fd = d->report_fd}};
    const uv_process_options_t options = {.exit_cb = on_checked,
                                          .file = w->program,
                                          .args = args,
                                          .env = env,
                                          .stdio = stdio,
                                          .stdio_count = 2};
    d->process.data = d;
    d->checking = true;
    d->is_due = false;
    d->begun_ms = uv_now(w->loop);
    w->handles++;
    if (uv_spawn(w->loop, &d->process, &options) != 0) {
        problem_set(d, "skep-cell cannot be started to check it");
        uv_close((uv_handle_t *)&d->process, on_closed);
    }
}

static bool is_running(const struct watched_directory *d)
{
    return d->checking && !uv_is_closing((const uv_handle_t *)&d->process);
}

void directory_watch_tick(struct directory_watch *w)
{
    const bool remounted = poll(&(struct pollfd){.fd = w->mounts_fd, .events = POLLPRI}, 1, 0) > 0;
    for (struct watched_directory *d = w->all; d < w->all + w->count; d++) {
        const uint64_t passed_ms = uv_now(w->loop) - d->begun_ms;
        d->is_due = d->is_due || remounted;
        if (d->config->path[0] == '\0') {
            continue;
        }
        if (is_running(d) && passed_ms >= DIRECTORY_ANSWER_MS) {
            problem_set(d, "it does not answer");
        } else if (!d->checking &&
                   (d->problem[0] != '\0' || d->is_due || passed_ms >= DIRECTORY_CHECK_MS)) {
            check_begin(d);
        }
    }
    shortage_report(w);
}

bool directory_watch_changed(struct directory_watch *w)
{
    const bool changed = w->changed;
    w->changed = false;
    return changed;
}

struct directory_report *directory_watch_reports(struct directory_watch *w, size_t *count)
{
    *count = w->count - (w->root[0] == '\0');
    return w->reports;
}

void directory_watch_bound(struct directory_watch *w, uint64_t bytes)
{
    if (bytes != w->bound_bytes) {
        w->bound_bytes = bytes;
        w->all[w->count - 1].is_due = true;
    }
}

bool directory_watch_share(struct directory_watch *w, const char *root, const char *cluster)
{
    struct watched_directory *d = &w->all[w->count - 1];
    char marker[sizeof w->marker];
    (void)snprintf(marker, sizeof marker, CELL_MARKER_VARIABLE "=%s", cluster);
    root = strlen(root) < sizeof w->root ? root : "";
    if (strcmp(root, w->root) == 0 && strcmp(marker, w->marker) == 0) {
        return false;
    }
    w->changed = w->changed || root[0] != '\0' || w->root[0] != '\0';
    (void)snprintf(w->root, sizeof w->root, "%s", root);
    memcpy(w->marker, marker, sizeof marker);
    (void)snprintf(d->problem, sizeof d->problem, UNCHECKED);
    space_note(d, &(struct cell_directory){});
    d->outdated = is_running(d);
    if (d->outdated) { /* The former root may never answer. */
        (void)uv_process_kill(&d->process, SIGKILL);
    }
    d->mount_id = root[0] == '\0' ? UINT64_MAX : d->mount_id;
    directory_watch_tick(w);
    return root[0] != '\0';
}

const char *directory_watch_path(const struct directory_watch *w, const char *name)
{
    const struct watched_directory *d = w->all;
    while (d < w->all + w->count && strcmp(d->config->name.text, name) != 0) {
        d++;
    }
    return d < w->all + w->count ? d->config->path : "";
}

uint64_t directory_watch_mount(const struct directory_watch *w, const char *name)
{
    for (const struct watched_directory *d = w->all; d < w->all + w->count; d++) {
        if (strcmp(d->config->name.text, name) == 0) {
            return d->mount_id;
        }
    }
    return 0;
}

struct status directory_watch_admit(const struct directory_watch *w, const struct volume_use *use,
                                    const char *space, struct errmsg *msg)
{
    struct name name;
    if (volume_is_shared(use)) {
        const char *problem = w->root[0] != '\0' ? w->all[w->count - 1].problem : "it is not set";
        TRY(strcmp(use->shared, SHARED_ALL) == 0 ? status_ok()
                                                 : name_parse("a shared volume's name", use->shared,
                                                              strlen(use->shared), &name, msg));
        return problem[0] == '\0'
                   ? status_ok()
                   : status_fail(msg, STATUS_UNAVAILABLE, SHARED_SETTING ": %s", problem);
    }
    for (const struct directory_report *r = w->reports; r < w->reports + w->count - 1; r++) {
        if (strcmp(r->name, use->directory) == 0 && directory_admits(r, space, use->write)) {
            return r->problem[0] == '\0' ? status_ok()
                                         : status_fail(msg, STATUS_UNAVAILABLE, "directory %s: %s",
                                                       r->name, r->problem);
        }
    }
    return status_fail(msg, STATUS_UNAVAILABLE, "this node offers no %sdirectory %.63s to %s",
                       use->write ? "writable " : "", use->directory, space);
}

struct status directory_watch_open(struct directory_watch **out, uv_loop_t *loop,
                                   const struct agent_config *config, const char *program)
{
    struct directory_watch *w =
        mem_zalloc(1, sizeof *w + (config->directories_count + 1) * sizeof w->all[0]);
    if (w == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    w->loop = loop;
    w->program = program;
    w->data = config->data;
    w->mounts_fd = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    /* The marker proves that the filesystem is mounted. */
    w->shared = (struct config_directory){.name = {SHARED_DIRECTORY},
                                          .path = w->root,
                                          .namespaces = {{DIRECTORY_ANY_NAMESPACE}},
                                          .namespaces_count = 1,
                                          .write = true,
                                          .mount = CONFIG_MOUNT_OPTIONAL};
    for (; w->count <= config->directories_count; w->count++) {
        const struct config_directory *c =
            w->count < config->directories_count ? &config->directories[w->count] : &w->shared;
        struct watched_directory *d = &w->all[w->count];
        *d = (struct watched_directory){.watch = w, .config = c, .problem = UNCHECKED};
        record_load(d);
        for (size_t i = 0; i < c->namespaces_count; i++) {
            d->namespaces[i].text = c->namespaces[i].text;
        }
        w->reports[w->count] =
            (struct directory_report){.name = c->name.text,
                                      .namespaces = d->namespaces,
                                      .namespaces_count = c->namespaces_count,
                                      .write = c->write,
                                      .encrypted = c->encrypted,
                                      .problem = d->problem,
                                      .largest = "",
                                      .nfs_server = c == &w->shared ? w->nfs_server : ""};
    }
    w->reports[w->count - 1].largest = w->largest;
    *out = w;
    return status_ok();
}

void directory_watch_close(struct directory_watch *w, void (*closed)(void *data), void *data)
{
    w->closed = closed;
    w->closed_data = data;
    cleanup_close(&w->mounts_fd);
    volume_survey_close(&w->survey);
    for (struct watched_directory *d = w->all; d < w->all + w->count; d++) {
        if (is_running(d)) {
            (void)uv_process_kill(&d->process, SIGKILL);
            uv_close((uv_handle_t *)&d->process, on_closed);
        }
    }
    maybe_closed(w);
}
