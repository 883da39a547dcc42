#include "agent/instance/prewarm.h"

#include "agent/cell/common/cgroup.h"
#include "agent/instance/instance.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/config/config.h"
#include "common/log.h"
#include "common/mem.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* A pre-warmed cell's cgroup is named cell-OWNER.RUN-SERIAL, and keeps that name when an instance
 * takes the cell. Older agents leave out the owner and the dot. */
#define GROUP_PREFIX "cell-"

enum { MOUNTS_MAX = 4 };

struct prewarm {
    struct prewarm_config config;
    struct prewarmed_cell *cells; /* the oldest first */
    size_t count;
    char root[CELL_STRING_BYTES_MAX]; /* of the kind asked for last */
    bool resolves;
    bool writable_root;
    char prefix[32]; /* cell-OWNER. with the inode number of the data directory */
    char run[32];    /* differs for each agent process */
    uint64_t serial;
    struct prewarm_counts counts;
    uv_timer_t refill, renew;
    void (*closed)(void *data);
    void *closed_data;
};

void prewarmed_cell_end(struct prewarmed_cell *c)
{
    if (c->process.pid == 0) {
        return;
    }
    cell_client_close(&c->client);
    struct pollfd ended = {.fd = c->process.pidfd, .events = POLLIN};
    int n = 0;
    do {
        n = poll(&ended, 1, PREWARM_END_MS);
    } while (n < 0 && errno == EINTR); /* By the end of another, which is a signal. */
    if (n != 1) {
        (void)syscall(SYS_pidfd_send_signal, c->process.pidfd, SIGKILL, nullptr, 0);
    }
    siginfo_t info;
    (void)waitid(P_PIDFD, (id_t)c->process.pidfd, &info, WEXITED);
    if (info.si_code != CLD_EXITED) {
        (void)instance_cgroup_sweep(c->cgroup, CGROUP_SWEEP_MS_MAX); /* It could not do it. */
    }
    (void)close(c->process.pidfd);
    *c = (struct prewarmed_cell){.uid = 0};
}

static bool has_ended(const struct prewarmed_cell *c)
{
    struct pollfd ended = {.fd = c->process.pidfd, .events = POLLIN};
    return poll(&ended, 1, 0) == 1;
}

static void cell_remove(struct prewarm *p, size_t at)
{
    p->count--;
    memmove(&p->cells[at], &p->cells[at + 1], (p->count - at) * sizeof p->cells[0]);
    p->cells[p->count] = (struct prewarmed_cell){.uid = 0};
}

/* ---- Making ---- */

static struct status cell_make(struct prewarm *p, struct prewarmed_cell *c, struct errmsg *msg)
{
    char name[] = "/";
    char *args[] = {name, nullptr};
    struct cell_mount *mounts = mem_zalloc(MOUNTS_MAX, sizeof *mounts);
    struct cell_spec *spec = mem_zalloc(1, sizeof *spec);
    struct status s = mounts == nullptr || spec == nullptr
                          ? status_fail(msg, STATUS_NOMEM, "out of memory")
                          : status_ok();
    if (status_is_ok(s)) {
        spec->args = args;
        spec->args_count = 1;
        spec->mounts = mounts;
        spec->mounts_count = MOUNTS_MAX;
        (void)snprintf(spec->instance, sizeof spec->instance, "blank");
        if (p->config.cgroups[0] != '\0') {
            (void)snprintf(c->cgroup, sizeof c->cgroup, "%s/%s%s-%llu", p->config.cgroups,
                           p->prefix, p->run, (unsigned long long)p->serial++);
        }
        memcpy(spec->cgroup, c->cgroup, sizeof c->cgroup);
        memcpy(c->root, p->root, sizeof c->root);
        c->resolves = p->resolves;
        c->writable_root = p->writable_root;
        const struct prewarm_kind kind = {
            .root = c->root, .resolves = c->resolves, .writable_root = c->writable_root};
        s = p->config.describe(p->config.data, &kind, spec, msg);
    }
    if (status_is_ok(s)) {
        c->uid = spec->uid;
        s = cell_start_blank(p->config.program, spec, STDERR_FILENO, &c->process, &c->client, msg);
    }
    mem_free(mounts);
    mem_free(spec);
    return s;
}

static void on_refill(uv_timer_t *timer);

static void refill_soon(struct prewarm *p, uint64_t ms)
{
    if (p->config.count > 0 && !uv_is_active((uv_handle_t *)&p->refill)) {
        uv_update_time(p->config.loop); /* What ran since may have taken longer than ms. */
        (void)uv_timer_start(&p->refill, on_refill, ms, 0);
    }
}

/* True when one had ended unasked: those that could not be made do. */
static bool ended_remove(struct prewarm *p)
{
    bool some = false;
    for (size_t i = p->count; i > 0; i--) {
        if (has_ended(&p->cells[i - 1])) {
            some = some || p->cells[i - 1].client.open;
            prewarmed_cell_end(&p->cells[i - 1]);
            cell_remove(p, i - 1);
        }
    }
    return some;
}

static bool has_entries(const char *folder)
{
    DIR *dir = opendir(folder);
    size_t count = 0;
    while (dir != nullptr && count < 3 && readdir(dir) != nullptr) {
        count++;
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return count == 3; /* "." and ".." are two. */
}

/* An image that is not mounted yet, or not any more, may have an empty folder: a cell that is made
 * from it would lack all that the image holds. */
static void root_choose(struct prewarm *p)
{
    if (strcmp(p->root, p->config.root) != 0 && !has_entries(p->root)) {
        (void)snprintf(p->root, sizeof p->root, "%s", p->config.root);
        p->resolves = false;
        p->writable_root = false;
    }
}

static void on_refill(uv_timer_t *timer)
{
    struct prewarm *p = timer->data;
    struct errmsg msg = {};
    root_choose(p);
    if (ended_remove(p)) {
        refill_soon(p, PREWARM_RETRY_MS);
        return;
    }
    if (p->count == p->config.count) {
        if (!p->cells[0].client.open) { /* It is about to end. */
            refill_soon(p, PREWARM_REFILL_MS);
        }
        return;
    }
    struct prewarmed_cell c = {.uid = 0};
    if (!status_is_ok(cell_make(p, &c, &msg))) {
        LOG_WARN("cannot pre-warm a cell", LOG_STR("why", msg.text));
        refill_soon(p, PREWARM_RETRY_MS);
        return;
    }
    p->cells[p->count++] = c;
    refill_soon(p, PREWARM_REFILL_MS);
}

/* The oldest gives way. */
static void on_renew(uv_timer_t *timer)
{
    struct prewarm *p = timer->data;
    if (p->count == p->config.count) {
        cell_client_close(&p->cells[0].client);
        refill_soon(p, PREWARM_REFILL_MS);
    }
}

/* ---- Taking ---- */

/* Until it has one of its own, a cell is in ours. */
int prewarmed_cell_netns(const struct prewarmed_cell *c)
{
    struct stat ours;
    struct stat its;
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%d/ns/net", (int)c->process.pid);
    AUTO_CLOSE int fd = c->process.pid != 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    bool own = fd >= 0 && fstat(fd, &its) == 0 && stat("/proc/self/ns/net", &ours) == 0 &&
               its.st_ino != ours.st_ino;
    return own ? fd_steal(&fd) : -1;
}

static bool is_of_kind(const struct prewarmed_cell *c, const struct prewarm_kind *kind)
{
    if (!c->client.open || strcmp(c->root, kind->root) != 0 || c->resolves != kind->resolves ||
        c->writable_root != kind->writable_root || has_ended(c)) {
        return false;
    }
    AUTO_CLOSE int netns_fd = kind->has_net ? prewarmed_cell_netns(c) : -1;
    return !kind->has_net || netns_fd >= 0;
}

bool prewarm_take(struct prewarm *p, const struct prewarm_kind *kind, struct prewarmed_cell *out)
{
    if (p->config.count == 0) {
        return false;
    }
    (void)snprintf(p->root, sizeof p->root, "%s", kind->root);
    p->resolves = kind->resolves;
    p->writable_root = kind->writable_root;
    refill_soon(p, p->count > 1 ? PREWARM_START_MS : PREWARM_REFILL_MS);
    for (size_t i = 0; i < p->count; i++) {
        if (is_of_kind(&p->cells[i], kind)) {
            *out = p->cells[i];
            cell_remove(p, i);
            p->counts.taken++;
            return true;
        }
    }
    p->counts.missed++;
    if (p->count == p->config.count) { /* Of other kinds all: the oldest makes room. */
        cell_client_close(&p->cells[0].client);
    }
    return false;
}

void prewarm_drop(struct prewarm *p, const char *root)
{
    for (size_t i = p->count; i > 0; i--) {
        if (root == nullptr || strcmp(p->cells[i - 1].root, root) == 0) {
            prewarmed_cell_end(&p->cells[i - 1]);
            cell_remove(p, i - 1);
        }
    }
    if (root == nullptr || strcmp(p->root, root) == 0) {
        (void)snprintf(p->root, sizeof p->root, "%s", p->config.root);
        p->resolves = false;
        p->writable_root = false;
    }
    refill_soon(p, PREWARM_REFILL_MS);
}

bool prewarm_has_uid(const struct prewarm *p, uint32_t uid)
{
    for (size_t i = 0; i < p->count; i++) {
        if (p->cells[i].uid == uid) {
            return true;
        }
    }
    return false;
}

void prewarm_count(const struct prewarm *p, struct prewarm_counts *out)
{
    *out = p->counts;
    out->blank = p->count;
}

/* ---- Opening and closing ---- */

/* Of a cell that this agent's predecessor pre-warmed, or of a startup check (walls_probe.c) whose
 * process has exited. An agent of another cluster on this machine may have the same node name, and
 * its new cgroups are empty for a moment. */
static bool is_left_behind(const struct prewarm *p, const char *name)
{
    int pid = 0;
    if (strncmp(name, "cells-", strlen("cells-")) == 0) {
        return true; /* Any agent's parent group: it goes only if empty, and cells make it again. */
    }
    if (strncmp(name, GROUP_PREFIX, sizeof GROUP_PREFIX - 1) == 0) {
        return strchr(name, '.') == nullptr || strncmp(name, p->prefix, strlen(p->prefix)) == 0;
    }
    return sscanf(name, "probe-%9d", &pid) == 1 && pid > 0 && kill(pid, 0) != 0 && errno == ESRCH;
}

/* A skep-cell that was killed leaves its group. Groups with processes in them stay. */
static void groups_sweep_in(const struct prewarm *p, const char *parent)
{
    struct cgroup_mounts mounts;
    if (parent[0] == '\0' || !status_is_ok(cgroup_mounts_find(&mounts, nullptr))) {
        return;
    }
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        char path[CGROUP_MOUNT_BYTES_MAX + PREWARM_CGROUP_BYTES];
        (void)snprintf(path, sizeof path, "%s/%s", mounts.of[i].path, parent);
        DIR *dir = mounts.of[i].path[0] != '\0' ? opendir(path) : nullptr;
        const struct dirent *e = nullptr;
        while (dir != nullptr && (e = readdir(dir)) != nullptr) {
            if (is_left_behind(p, e->d_name)) {
                (void)unlinkat(dirfd(dir), e->d_name, AT_REMOVEDIR);
            }
        }
        if (dir != nullptr) {
            (void)closedir(dir);
        }
    }
}

/* Startup checks and older agents make their groups one level higher. */
static void groups_sweep(const struct prewarm *p)
{
    char above[PREWARM_CGROUP_BYTES];
    const char *own = p->config.cgroups, *slash = strrchr(own, '/');
    (void)snprintf(above, sizeof above, "%.*s", slash != nullptr ? (int)(slash - own) : 0, own);
    groups_sweep_in(p, own);
    groups_sweep_in(p, above);
}

struct status prewarm_open(struct prewarm **out, const struct prewarm_config *config,
                           struct errmsg *msg)
{
    CHECK(config->count <= CONFIG_CELLS_PREWARMED_MAX);
    struct prewarm *p = mem_zalloc(1, sizeof *p);
    struct prewarmed_cell *cells = mem_zalloc(config->count + 1, sizeof *cells);
    if (p == nullptr || cells == nullptr) {
        mem_free(p);
        mem_free(cells);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    p->config = *config;
    p->cells = cells;
    struct stat owner = {};
    (void)stat(config->owner, &owner);
    (void)snprintf(p->prefix, sizeof p->prefix, GROUP_PREFIX "%llx.",
                   (unsigned long long)owner.st_ino);
    (void)snprintf(p->run, sizeof p->run, "%llx", (unsigned long long)uv_hrtime());
    CHECK(uv_timer_init(config->loop, &p->refill) == 0);
    CHECK(uv_timer_init(config->loop, &p->renew) == 0);
    p->refill.data = p;
    p->renew.data = p;
    (void)snprintf(p->root, sizeof p->root, "%s", config->root);
    groups_sweep(p);
    refill_soon(p, PREWARM_REFILL_MS);
    if (config->count > 0 && config->age_ms > 0) {
        uint64_t ms = (config->age_ms + config->count - 1) / config->count;
        (void)uv_timer_start(&p->renew, on_renew, ms, ms);
    }
    *out = p;
    return status_ok();
}

static void on_refill_closed(uv_handle_t *handle)
{
    struct prewarm *p = handle->data;
    void (*closed)(void *data) = p->closed;
    void *data = p->closed_data;
    mem_free(p->cells);
    mem_free(p);
    closed(data);
}

static void on_renew_closed(uv_handle_t *handle)
{
    struct prewarm *p = handle->data;
    uv_close((uv_handle_t *)&p->refill, on_refill_closed);
}

void prewarm_close(struct prewarm *p, void (*closed)(void *data), void *data)
{
    p->closed = closed;
    p->closed_data = data;
    for (size_t i = 0; i < p->count; i++) {
        cell_client_close(&p->cells[i].client); /* All at once, then one after the other. */
    }
    while (p->count > 0) {
        prewarmed_cell_end(&p->cells[--p->count]);
    }
    struct cgroup_mounts mounts;
    if (p->serial > 0 && p->config.cgroups[0] != '\0' &&
        status_is_ok(cgroup_mounts_find(&mounts, nullptr))) {
        cgroup_remove_empty(&mounts, p->config.cgroups);
    }
    (void)uv_timer_stop(&p->refill);
    uv_close((uv_handle_t *)&p->renew, on_renew_closed);
}
