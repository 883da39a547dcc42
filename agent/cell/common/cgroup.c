/* Creates, observes and removes a group. */
#include "agent/cell/common/cgroup_internal.h"

#include "agent/cell/common/cell_usage.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { MAKE_TRIES_MAX = 8, ROOM_TRIES_MAX = 100, CLOSE_PAUSE_MS = 1 };

struct status cgroup_file_write(const struct cgroup_place *p, const char *file, const char *text,
                                struct errmsg *msg)
{
    if (!file_write_setting(p->fd, file, text)) {
        return status_fail(msg, status_from_errno(errno), "%s/%s: %s", p->dir, file,
                           strerror(errno));
    }
    return status_ok();
}

struct status cgroup_number_write(const struct cgroup_place *p, const char *file, uint64_t value,
                                  struct errmsg *msg)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%" PRIu64, value);
    return cgroup_file_write(p, file, text, msg);
}

/* Somebody removed it between two steps of ours. */
static bool is_gone(int error)
{
    return error == ENOENT || error == ENODEV;
}

enum status_code cgroup_code_of(int error)
{
    return is_gone(error) ? STATUS_NOT_FOUND : status_from_errno(error);
}

/* Writes each process of the list into the other group. Those that have ended meanwhile are fine;
 * a 0 is one that this process cannot see. */
static bool processes_move(const char *list, const char *procs)
{
    for (const char *at = list; *at != '\0'; at += strspn(at, "\n")) {
        size_t size = strcspn(at, "\n");
        AUTO_CLOSE int fd = open(procs, O_WRONLY | O_CLOEXEC);
        if (*at == '0' || fd < 0 || (write(fd, at, size) < 0 && errno != ESRCH)) {
            return false;
        }
        at += size;
    }
    return true;
}

/* In a container the top of the mount is a group like others: it hands controllers down only when
 * it has no process of its own (cgroup-v2.rst, "No Internal Process Constraint"). Its processes go
 * to a group "init" beside ours, as Docker does it where it runs in a container. The machine's own
 * top group, the only one without a type, may keep them. */
static struct status v2_room_make(const char *top, struct errmsg *msg)
{
    char procs[CGROUP_PATH_BYTES_MAX];
    char list[FILE_BYTES_MAX];
    AUTO_CLOSE int fd = open(top, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (faccessat(fd, "cgroup.type", F_OK, 0) != 0) {
        return status_ok();
    }
    (void)snprintf(procs, sizeof procs, "%s/init/cgroup.procs", top);
    for (int i = 0; i < ROOM_TRIES_MAX && file_read_text(fd, "cgroup.procs", 0, list, sizeof list);
         i++) {
        if (list[0] == '\0') {
            return status_ok();
        }
        char *last = strrchr(list, '\n'); /* A longer list is cut anywhere. */
        if (last != nullptr) {
            *last = '\0';
        }
        if ((mkdirat(fd, "init", 0755) != 0 && errno != EEXIST) || !processes_move(list, procs)) {
            break;
        }
    }
    return status_fail(msg, STATUS_UNSUPPORTED,
                       "%s has processes that cannot be moved to its child cgroup init, so it "
                       "cannot delegate controllers",
                       top);
}

/* Below a v2 group only the controllers that its parent hands down exist. */
static struct status v2_hand_down(const struct cgroup_place *p, const char *parent, bool top,
                                  struct errmsg *msg)
{
    char path[sizeof p->dir + 32];
    bool room = !top;
    (void)snprintf(path, sizeof path, "%s/cgroup.subtree_control", parent);
    AUTO_CLOSE int fd = open(path, O_RDWR | O_CLOEXEC);
    char has[FILE_BYTES_MAX];
    ssize_t size = fd < 0 ? -1 : read(fd, has, sizeof has - 1);
    if (size < 0) {
        return status_fail(msg, cgroup_code_of(errno), "%s: %s", path, strerror(errno));
    }
    has[size] = '\0';
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        if ((p->controllers & (1U << i)) == 0 ||
            cgroup_list_has(has, " \n", cgroup_controllers[i])) {
            continue;
        }
        if (!room) {
            TRY(v2_room_make(parent, msg));
            room = true;
        }
        char word[16];
        int word_size = snprintf(word, sizeof word, "+%s", cgroup_controllers[i]);
        if (write(fd, word, (size_t)word_size) != word_size) {
            return status_fail(msg, cgroup_code_of(errno), "%s: %s: %s", path, word,
                               strerror(errno));
        }
    }
    return status_ok();
}

/* Makes the parents of p->dir below the mount, whose path is mount_size bytes long. */
static struct status parents_make(struct cgroup_place *p, size_t mount_size, struct errmsg *msg)
{
    char path[sizeof p->dir];
    for (size_t at = mount_size; p->dir[at] != '\0';) {
        memcpy(path, p->dir, at);
        path[at] = '\0';
        if (at > mount_size && mkdir(path, 0755) == 0) {
            p->parents_made_at = p->parents_made_at == 0 ? at : p->parents_made_at;
        } else if (at > mount_size && errno != EEXIST) {
            return status_fail(msg, cgroup_code_of(errno), "mkdir %s: %s", path, strerror(errno));
        }
        if (p->v2) {
            TRY(v2_hand_down(p, path, at == mount_size, msg));
        }
        at += 1 + strcspn(p->dir + at + 1, "/");
    }
    return status_ok();
}

/* A group that ends beside us may remove a parent between two steps of ours: from the top again
 * then. */
static struct status dirs_make(struct cgroup_place *p, size_t mount_size, struct errmsg *msg)
{
    int error = ENOENT;
    for (int i = 0; i < MAKE_TRIES_MAX; i++) {
        struct status s = parents_make(p, mount_size, msg);
        if (s.code == STATUS_NOT_FOUND) {
            continue; /* A parent that is back meanwhile may not hand all down yet. */
        }
        if (!status_is_ok(s)) {
            return s;
        }
        if (mkdir(p->dir, 0755) == 0) {
            return status_ok();
        }
        error = errno;
        if (error == EEXIST && rmdir(p->dir) != 0 && !is_gone(errno)) {
            return status_fail(msg, STATUS_CONFLICT, "%s: in use: %s", p->dir, strerror(errno));
        }
        if (error != EEXIST && !is_gone(error)) {
            break;
        }
    }
    return status_fail(msg, status_from_errno(error), "mkdir %s: %s", p->dir, strerror(error));
}

static void parents_remove(const struct cgroup_place *p)
{
    char path[sizeof p->dir];
    memcpy(path, p->dir, sizeof path);
    if (p->parents_made_at == 0) {
        return;
    }
    for (char *slash = strrchr(path, '/');
         slash != nullptr && (size_t)(slash - path) >= p->parents_made_at;
         slash = strrchr(path, '/')) {
        *slash = '\0';
        if (rmdir(path) != 0) {
            return; /* Others are in it; theirs to remove. */
        }
    }
}

static struct status place_open(struct cgroup_place *p, size_t mount_size, struct errmsg *msg)
{
    struct status s = dirs_make(p, mount_size, msg);
    if (!status_is_ok(s)) {
        parents_remove(p);
        return s;
    }
    p->fd = open(p->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p->fd < 0) {
        s = status_fail(msg, status_from_errno(errno), "open %s: %s", p->dir, strerror(errno));
        (void)rmdir(p->dir);
        parents_remove(p);
    }
    return s;
}

/* One place for each mount; controllers that share a mount share the place. */
static struct status places_list(struct cgroup *g, const struct cgroup_mounts *mounts,
                                 const char *path, struct errmsg *msg)
{
    for (unsigned i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        const struct cgroup_mount *m = &mounts->of[i];
        if (m->path[0] == '\0') {
            if (i == CGROUP_CPUACCT || i == CGROUP_IO || (mounts->dropped & (1U << i)) != 0) {
                continue;
            }
            return status_fail(msg, STATUS_UNSUPPORTED, "cgroup controller %s is not mounted",
                               cgroup_v1_name(i));
        }
        char dir[sizeof g->places[0].dir];
        if ((size_t)snprintf(dir, sizeof dir, "%s/%s", m->path, path) >= sizeof dir) {
            return status_fail(msg, STATUS_LIMIT, "cgroup path is too long");
        }
        size_t at = 0;
        while (at < g->count && strcmp(g->places[at].dir, dir) != 0) {
            at++;
        }
        struct cgroup_place *p = &g->places[at];
        if (at == g->count) {
            memcpy(p->dir, dir, sizeof dir);
            p->v2 = m->v2;
            p->fd = -1;
            p->parents_made_at = 0;
            p->controllers = 0;
            g->count++;
        }
        p->controllers |= 1U << i;
    }
    return status_ok();
}

struct status cgroup_open(struct cgroup *g, const struct cgroup_mounts *mounts, const char *path,
                          struct errmsg *msg)
{
    CHECK(path[0] != '\0' && path[0] != '/');
    g->count = 0;
    g->limits = (struct cgroup_limits){.memory_bytes = 0};
    struct status s = places_list(g, mounts, path, msg);
    size_t listed = g->count;
    for (g->count = 0; status_is_ok(s) && g->count < listed;) {
        struct cgroup_place *p = &g->places[g->count];
        s = place_open(p, strlen(p->dir) - strlen(path) - 1, msg);
        g->count += status_is_ok(s) ? 1 : 0;
    }
    if (!status_is_ok(s)) {
        (void)cgroup_close(g);
    }
    return s;
}

const struct cgroup_place *cgroup_place_of(const struct cgroup *g,
                                           enum cgroup_controller controller)
{
    for (size_t i = 0; i < g->count; i++) {
        if ((g->places[i].controllers & (1U << controller)) != 0) {
            return &g->places[i];
        }
    }
    return nullptr;
}

struct status cgroup_attach(struct cgroup *g, pid_t pid, struct errmsg *msg)
{
    for (size_t i = 0; i < g->count; i++) {
        TRY(cgroup_number_write(&g->places[i], "cgroup.procs", (uint64_t)pid, msg));
    }
    return status_ok();
}

int cgroup_birthplace(const struct cgroup *g)
{
    return g->count == 1 && g->places[0].v2 ? g->places[0].fd : -1;
}

struct status cgroup_watch_oom(struct cgroup *g, int *fd, short *events, struct errmsg *msg)
{
    const struct cgroup_place *p = cgroup_place_of(g, CGROUP_MEMORY);
    *fd = -1;
    *events = 0;
    if (p == nullptr) {
        return status_ok();
    }
    if (p->v2) {
        AUTO_CLOSE int file = openat(p->fd, "memory.events", O_RDONLY | O_CLOEXEC);
        if (file < 0) {
            return status_fail(msg, STATUS_IO, "%s/memory.events: %s", p->dir, strerror(errno));
        }
        *fd = fd_steal(&file);
        *events = POLLPRI;
        return status_ok();
    }
    AUTO_CLOSE int event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    AUTO_CLOSE int control = openat(p->fd, "memory.oom_control", O_RDONLY | O_CLOEXEC);
    if (event < 0 || control < 0) {
        return status_fail(msg, STATUS_IO, "%s/memory.oom_control: %s", p->dir, strerror(errno));
    }
    char text[32];
    (void)snprintf(text, sizeof text, "%d %d", event, control);
    TRY(cgroup_file_write(p, "cgroup.event_control", text, msg));
    *fd = fd_steal(&event);
    *events = POLLIN;
    return status_ok();
}

void cgroup_usage_open(const struct cgroup *g, int *memory_fd, int *cpu_fd)
{
    const struct cgroup_place *memory = cgroup_place_of(g, CGROUP_MEMORY);
    const struct cgroup_place *old = cgroup_place_of(g, CGROUP_CPUACCT);
    const struct cgroup_place *cpu = old != nullptr ? old : cgroup_place_of(g, CGROUP_CPU);
    const char *file = cpu == old ? "cpuacct.usage" : "cpu.stat";
    *memory_fd = memory != nullptr ? openat(memory->fd, "memory.stat", O_RDONLY | O_CLOEXEC) : -1;
    *cpu_fd = cpu != nullptr ? openat(cpu->fd, file, O_RDONLY | O_CLOEXEC) : -1;
}

static uint64_t number_read(const struct cgroup_place *p, const char *file)
{
    char text[FILE_BYTES_MAX];
    uint64_t value = 0;
    if (!file_read_text(p->fd, file, 0, text, sizeof text) ||
        sscanf(text, "%" SCNu64, &value) != 1) {
        return 0;
    }
    return value;
}

static uint64_t keyed_read(const struct cgroup_place *p, const char *file, const char *key)
{
    char text[FILE_BYTES_MAX];
    uint64_t value = 0;
    if (!file_read_text(p->fd, file, 0, text, sizeof text) || !cell_usage_find(text, key, &value)) {
        return 0;
    }
    return value;
}

void cgroup_count(const struct cgroup *g, struct cgroup_counters *out)
{
    *out = (struct cgroup_counters){};
    const struct cgroup_place *memory = cgroup_place_of(g, CGROUP_MEMORY);
    const struct cgroup_place *pids = cgroup_place_of(g, CGROUP_PIDS);
    if (memory != nullptr && memory->v2) {
        out->oom_kills = keyed_read(memory, "memory.events", "oom_kill");
        /* "max" also counts the hits that reclaiming the page cache has resolved. */
        out->memory_limit_hits = keyed_read(memory, "memory.events", "oom");
        out->memory_peak_bytes = number_read(memory, "memory.peak");
    } else if (memory != nullptr) {
        out->oom_kills = keyed_read(memory, "memory.oom_control", "oom_kill");
        out->memory_limit_hits =
            number_read(memory, "memory.failcnt") + number_read(memory, "memory.memsw.failcnt");
        out->memory_peak_bytes = number_read(memory, "memory.max_usage_in_bytes");
        /* Newer kernels no longer count the hits in v1; a peak at the limit says the same. */
        out->memory_limit_hits += out->memory_peak_bytes >= g->limits.memory_bytes / 16 * 15;
    }
    if (pids != nullptr) {
        out->pids_limit_hits = keyed_read(pids, "pids.events", "max");
    }
}

/* Removing. */

static void pause_ms(long ms)
{
    struct timespec pause = {.tv_sec = 0, .tv_nsec = ms * 1000000};
    (void)nanosleep(&pause, nullptr);
}

bool cgroup_close_needs_override(const struct cgroup *g)
{
    for (size_t i = 0; i < g->count; i++) {
        const struct cgroup_place *p = &g->places[i];
        char above[sizeof p->dir];
        memcpy(above, p->dir, sizeof above);
        if (p->parents_made_at != 0) {
            above[p->parents_made_at] = '\0';
        }
        *strrchr(above, '/') = '\0';
        struct stat st;
        if (stat(above, &st) != 0 || st.st_uid != geteuid() || (st.st_mode & S_IWUSR) == 0) {
            return true;
        }
    }
    return false;
}

bool cgroup_close(struct cgroup *g)
{
    bool gone = true;
    for (size_t i = 0; i < g->count; i++) {
        struct cgroup_place *p = &g->places[i];
        int error = rmdir(p->dir) == 0 ? 0 : errno;
        for (int ms = 0; error == EBUSY && ms < CGROUP_CLOSE_MS_MAX; ms += CLOSE_PAUSE_MS) {
            pause_ms(CLOSE_PAUSE_MS);
            error = rmdir(p->dir) == 0 ? 0 : errno;
        }
        gone = gone && (error == 0 || error == ENOENT);
        parents_remove(p);
        if (p->fd >= 0) {
            (void)close(p->fd);
        }
    }
    g->count = 0;
    return gone;
}

bool cgroup_signal(int group_fd, int signal)
{
    int fd = openat(group_fd, "cgroup.procs", O_RDONLY | O_CLOEXEC);
    FILE *list = fd >= 0 ? fdopen(fd, "r") : nullptr;
    if (list == nullptr) {
        cleanup_close(&fd);
        return false;
    }
    bool all = true;
    for (char line[32]; fgets(line, sizeof line, list) != nullptr;) {
        const pid_t pid = (pid_t)strtol(line, nullptr, 10);
        all = (pid <= 0 || pid == getpid() || kill(pid, signal) == 0 || errno == ESRCH) && all;
    }
    all = all && ferror(list) == 0;
    (void)fclose(list);
    return all;
}

void cgroup_kill(const struct cgroup_mounts *mounts, const char *path)
{
    CHECK(path[0] != '\0');
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        AUTO_CLOSE int top = open(mounts->of[i].path, O_PATH | O_DIRECTORY | O_CLOEXEC);
        AUTO_CLOSE int group = top < 0 ? -1 : openat(top, path, O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (group >= 0 && cgroup_signal(group, SIGKILL)) {
            return;
        }
    }
}

struct status cgroup_remove(const struct cgroup_mounts *mounts, const char *path,
                            struct errmsg *msg)
{
    struct status s = status_ok();
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        char dir[CGROUP_MOUNT_BYTES_MAX + CGROUP_PATH_BYTES_MAX];
        int size = snprintf(dir, sizeof dir, "%s/%s", mounts->of[i].path, path);
        if (mounts->of[i].path[0] == '\0' || (size_t)size >= sizeof dir) {
            continue;
        }
        if (rmdir(dir) != 0 && errno != ENOENT) {
            s = status_fail(msg, errno == EBUSY ? STATUS_CONFLICT : status_from_errno(errno),
                            "rmdir %s: %s", dir, strerror(errno));
        }
    }
    return s;
}

void cgroup_remove_empty(const struct cgroup_mounts *mounts, const char *path)
{
    char group[CGROUP_PATH_BYTES_MAX];
    (void)snprintf(group, sizeof group, "%s", path);
    while (status_is_ok(cgroup_remove(mounts, group, nullptr))) {
        char *slash = strrchr(group, '/');
        if (slash == nullptr) {
            return;
        }
        *slash = '\0';
    }
}
