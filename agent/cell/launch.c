#include "agent/cell/launch.h"

#include "agent/cell/clock.h"
#include "agent/cell/common/cell_oom.h"
#include "agent/cell/common/fd_packet.h"
#include "agent/cell/common/id_range.h"
#include "agent/cell/driver_layer.h"
#include "agent/cell/id_map.h"
#include "agent/cell/image_overlay.h"
#include "agent/cell/root_scan.h"
#include "agent/cell/sentry/sentry.h"
#include "agent/cell/system_files.h"
#include "agent/cell/walls.h"
#include "agent/cell/writable_root.h"
#include "agent/layer/layer_mount.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/sched.h>
#include <linux/securebits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    OUTSIDE_UID_DEFAULT = 65534,
    SECRETS_FOLDER_MS = 10000,
    STACK_BYTES = 128 << 10, /* of process 1, before it has its own */
};

#define SENTRY_OOM_SCORE "-1000" /* oom_score_adj of proc(5): never */

static struct status step_fail(struct errmsg *msg, const char *step, int error)
{
    return status_fail(msg, status_from_errno(error), "step %s: %s", step, strerror(error));
}

/* *uid is the host ID of the cell's only user, or the first of its range. */
static struct status uid_choose(const struct cell_spec *spec, uint32_t *uid, struct errmsg *msg)
{
    if (cell_has_users(spec)) {
        const int locks = id_range_locks_open(); /* It stays open until the supervisor ends. */
        return locks < 0
                   ? file_error(msg, "step user map: open", ID_RANGE_LOCKS)
                   : id_range_take(locks, spec->id_ranges_first, spec->id_ranges_count, uid, msg);
    }
    if (geteuid() == 0) {
        const uint32_t own = spec->uid != 0 ? spec->uid : OUTSIDE_UID_DEFAULT;
        *uid = spec->namespace_user != 0 ? spec->namespace_user : own;
        return status_ok();
    }
    if (spec->uid != 0 && spec->uid != geteuid()) {
        return status_fail(msg, STATUS_DENIED,
                           "step user map: uid %u needs root, and skep-cell runs as %u", spec->uid,
                           geteuid());
    }
    *uid = geteuid();
    return status_ok();
}

static struct status proc_write(pid_t pid, const char *file, const char *text, struct errmsg *msg)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, file);
    return file_write_setting(AT_FDCWD, path, text) ? status_ok()
                                                    : file_error(msg, "step user map:", file);
}

static struct status maps_write(pid_t pid, uint32_t uid, const struct walls *w, struct errmsg *msg)
{
    struct id_map users, groups;
    if (geteuid() != 0) {
        TRY(proc_write(pid, "setgroups", "deny", msg));
    }
    if (w->has_users) {
        users = id_map_of_image(uid, w->ids.user, w->ids.shared);
        groups = id_map_of_image(uid, w->ids.group, w->ids.shared);
    } else {
        (void)snprintf(users.text, sizeof users.text, "%d %u 1\n", CELL_INSIDE_UID, uid);
        (void)snprintf(groups.text, sizeof groups.text, "%d %u 1\n", CELL_INSIDE_UID,
                       geteuid() == 0 ? uid : getegid());
    }
    TRY(proc_write(pid, "gid_map", groups.text, msg));
    return proc_write(pid, "uid_map", users.text, msg);
}

static struct status oom_score_write(pid_t pid, int score, struct errmsg *msg)
{
    char text[16];
    (void)snprintf(text, sizeof text, "%d", score);
    return proc_write(pid, "oom_score_adj", text, msg);
}

static void facts_of_mounts(const struct cell_spec *spec, struct plan_facts *facts)
{
    for (size_t i = 0; i < spec->mounts_count; i++) {
        struct stat st;
        /* A source that cannot be looked at fails in its step, with its name. */
        facts->mount_is_file[i] = spec->mounts[i].volume == 0 &&
                                  lstat(spec->mounts[i].source, &st) == 0 && !S_ISDIR(st.st_mode);
    }
}

static struct status cgroup_make(const struct cell_spec *spec, struct cgroup *cgroup,
                                 struct errmsg *msg)
{
    struct cgroup_mounts mounts;
    struct status s = cgroup_mounts_find(&mounts, msg);
    if (status_is_ok(s)) {
        cgroup_mounts_drop(&mounts, spec->walls_not_needed);
        s = cgroup_open(cgroup, &mounts, spec->cgroup, msg);
    }
    return status_prefix(msg, s, "step cgroup");
}

/* What lies between the processes; ours are non-blocking where the loop reads them. */
struct launch_ends {
    int report[2];
    int log[2];
    int order[2];  /* we send, process 1 receives */
    int sentry[2]; /* process 1 sends, the sentry receives */
};

static void ends_close(struct launch_ends *e)
{
    int *all[] = {e->report, e->log, e->order, e->sentry};
    for (size_t i = 0; i < countof(all); i++) {
        cleanup_close(&all[i][0]);
        cleanup_close(&all[i][1]);
        all[i][0] = -1;
        all[i][1] = -1;
    }
}

static struct status ends_open(struct launch_ends *e, struct errmsg *msg)
{
    *e = (struct launch_ends){{-1, -1}, {-1, -1}, {-1, -1}, {-1, -1}};
    if (pipe2(e->report, O_CLOEXEC) != 0 || pipe2(e->log, O_CLOEXEC) != 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, e->order) != 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, e->sentry) != 0 ||
        fcntl(e->report[0], F_SETFL, O_NONBLOCK) != 0 ||
        fcntl(e->log[0], F_SETFL, O_NONBLOCK) != 0) {
        struct status s = step_fail(msg, "pipes", errno);
        ends_close(e);
        return s;
    }
    return status_ok();
}

/* Into the cell's network namespace, for good: the one made ahead or a new one, which belongs to
 * the machine's user namespace, so that nothing in the cell has power over it. *entered: false
 * where we may not make one; then the cell makes its own. */
static struct status netns_enter(const struct cell_spec *spec, bool *entered, struct errmsg *msg)
{
    *entered = true;
    if (spec->netns[0] != '\0') {
        AUTO_CLOSE int fd = open(spec->netns, O_RDONLY | O_CLOEXEC);
        if (fd < 0 || setns(fd, CLONE_NEWNET) != 0) {
            return step_fail(msg, "network namespace", errno);
        }
        walls_ports_open();
        system_files_hide_net();
        return status_ok();
    }
    if (unshare(CLONE_NEWNET) != 0) {
        *entered = false;
        return errno == EPERM ? status_ok() : step_fail(msg, "network namespace", errno);
    }
    int error = walls_loopback_up();
    if (error == EPERM) { /* Without CAP_NET_ADMIN: the cell makes its own after all. */
        *entered = false;
        return status_ok();
    }
    if (error != 0) {
        return step_fail(msg, step_name(STEP_LOOPBACK), error);
    }
    walls_ports_open();
    system_files_hide_net();
    return status_ok();
}

static void end_child(pid_t pid, int pidfd)
{
    (void)kill(pid, SIGKILL); /* Ours and not yet reaped: the number is its own. */
    (void)waitid(P_PIDFD, (id_t)pidfd, &(siginfo_t){}, WEXITED);
    (void)close(pidfd);
}

/* ---- The sentry ---- */

static int namespace_open(pid_t pid, const char *name)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%d/ns/%s", (int)pid, name);
    return open(path, O_RDONLY | O_CLOEXEC);
}

/* The kernel tells the sentry the numbers that its own pid namespace has: /proc must have the same.
 */
static bool proc_is_ours(void)
{
    char text[32];
    ssize_t size = readlink("/proc/self", text, sizeof text - 1);
    if (size <= 0) {
        return false;
    }
    text[size] = '\0';
    return strtol(text, nullptr, 10) == (long)getpid();
}

/* ---- The processes ---- */

static int process_1(void *data)
{
    walls_build(data);
}

/* Older kernels want process 1 to have memory of its own from the start (clock.h). */
static bool process_1_shares(void)
{
    return clock_comes_with_exec();
}

/* With shared memory, both processes would allocate their frames from the same fake stack of
 * AddressSanitizer, and free each other's frames. */
const char *sanitizer_options(void) __asm__("__asan_default_options");
const char *sanitizer_options(void)
{
    return "detect_stack_use_after_return=0";
}

/* Process 1 begins in the sentry's memory, which costs a twentieth of memory of its own, and leaves
 * it when it becomes the program. They take turns: one waits for the other, or for skep-cell,
 * whenever the other does more than a system call that cannot fail.
 *
 * skep-cell is the parent of both. */
static pid_t process_1_clone(const struct walls *w, void *stack_end, int *pidfd)
{
    int flags = CLONE_PARENT | CLONE_PIDFD | CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWPID |
                CLONE_NEWIPC | CLONE_NEWUTS | (w->has_netns ? 0 : CLONE_NEWNET) |
                (process_1_shares() ? CLONE_VM : 0);
    pid_t pid = clone(process_1, stack_end, flags, (void *)(uintptr_t)w, pidfd);
    return pid < 0 ? -errno : pid;
}

/* Makes that user the owner of the next user namespace. The kernel counts the queued signals and
 * inotify objects of all its users against the owner, so cells must not share one. Capabilities and
 * file access stay those of root. */
static bool owner_become(uid_t owner)
{
    if (prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0) != 0 || seteuid(owner) != 0) {
        return false;
    }
    (void)setfsuid(0);
    return true;
}

/* The sentry's process, from its control groups on, into which process 1 is born. */
__attribute__((noreturn)) static void sentry_process(const struct walls *w, struct launch_ends *e,
                                                     const struct cgroup *cgroup, bool has_groups)
{
    alignas(16) char stack[STACK_BYTES];
    char go = 0;
    int pidfd = -1;
    cleanup_close(&e->order[0]); /* So that the end of skep-cell is seen. */
    cleanup_close(&e->report[0]);
    cleanup_close(&e->log[0]);
    /* An image's link to /proc/self/fd must not lead to the supervisor's mounts. */
    (void)close_range(CELL_UPPER_FD, CELL_WORKDIR_FD, 0);
    if (!has_groups && read(e->order[1], &go, 1) != 1) {
        _exit(0);
    }
    const pid_t pid = w->owner == 0 || owner_become(w->owner)
                          ? process_1_clone(w, stack + sizeof stack, &pidfd)
                          : -errno;
    int memory_fd = -1;
    int cpu_fd = -1;
    cgroup_usage_open(cgroup, &memory_fd, &cpu_fd);
    const struct sentry_start start = {
        .memory_fd = memory_fd,
        .cpu_fd = cpu_fd,
        .socket_fd = e->sentry[0],
        .user_fd = pid > 0 ? namespace_open(pid, "user") : -1,
        .mount_fd = pid > 0 ? namespace_open(pid, "mnt") : -1,
        .proc_fd = open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC),
        .log_fd = e->log[1],
        .drop_groups = w->drop_groups,
        .has_users = w->has_users,
        .shared = plan_memory(w->plan),
    };
    cleanup_close(&e->sentry[1]);
    cleanup_close(&e->report[1]);
    if (fd_packet_send(e->order[1], bytes_of(&pid, sizeof pid), &pidfd, pid > 0 ? 1 : 0) != 0 ||
        pid < 0) {
        _exit(0);
    }
    cleanup_close(&e->order[1]);
    sentry_run(&start);
}

/* birthplace: of the control group, or -1: then it waits until it has been moved. */
static struct status sentry_fork(const struct walls *w, struct launch_ends *e,
                                 const struct cgroup *cgroup, int birthplace, struct launched *out,
                                 struct errmsg *msg)
{
    struct clone_args args = {
        .flags = CLONE_PIDFD | (birthplace >= 0 ? CLONE_INTO_CGROUP : 0ULL),
        .pidfd = (uint64_t)(uintptr_t)&out->sentry_pidfd,
        .exit_signal = SIGCHLD,
        .cgroup = birthplace >= 0 ? (uint32_t)birthplace : 0,
    };
    pid_t pid = (pid_t)syscall(SYS_clone3, &args, sizeof args);
    if (pid < 0) {
        return step_fail(msg, "sentry", errno);
    }
    if (pid == 0) {
        sentry_process(w, e, cgroup, birthplace >= 0);
    }
    out->sentry_pid = pid;
    int *theirs[] = {&e->report[1], &e->log[1], &e->order[1], &e->sentry[0], &e->sentry[1]};
    for (size_t i = 0; i < countof(theirs); i++) {
        cleanup_close(theirs[i]); /* So that ends are seen. */
        *theirs[i] = -1;
    }
    return status_ok();
}

static struct status go_send(const struct launch_ends *e, struct errmsg *msg)
{
    const char go = WALLS_GO;
    return write(e->order[0], &go, 1) == 1 ? status_ok() : step_fail(msg, "go", errno);
}

/* From the sentry. One that is killed before it could tell leaves a process 1 that ends by itself,
 * when our end of its socket is closed. */
static struct status process_1_await(const struct launch_ends *e, struct launched *out,
                                     struct errmsg *msg)
{
    struct fd_packet with;
    pid_t pid = 0;
    struct pollfd polls[] = {
        {.fd = e->order[0], .events = POLLIN},
        {.fd = out->sentry_pidfd, .events = POLLIN},
    };
    while (poll(polls, 2, -1) < 0 && errno == EINTR) {
    }
    if ((polls[0].revents & POLLIN) == 0) {
        return status_fail(msg, STATUS_CANCELED, "step sentry: it was killed");
    }
    ssize_t size = fd_packet_receive(e->order[0], &pid, sizeof pid, 0, &with);
    if (size == 0) {
        return status_fail(msg, STATUS_CANCELED, "step sentry: it was killed");
    }
    if (size != (ssize_t)sizeof pid || pid <= 0) {
        return step_fail(msg, "clone into namespaces", pid < 0 ? -pid : ECANCELED);
    }
    out->pid = pid;
    out->pidfd = with.fds[0];
    return status_ok();
}

/* Starts both and lets process 1 begin once its maps are in place. CANCELED: the sentry ended. */
static struct status start(const struct walls *w, struct launch_ends *e, uint32_t uid,
                           int birthplace, struct cgroup *cgroup, struct launched *out,
                           struct errmsg *msg)
{
    struct launched made = {.pidfd = -1, .sentry_pidfd = -1, .owner = w->owner, .plan = *w->plan};
    TRY(sentry_fork(w, e, cgroup, birthplace, &made, msg));
    struct status s = status_ok();
    if (birthplace < 0) {
        s = status_prefix(msg, cgroup_attach(cgroup, made.sentry_pid, msg), "step cgroup");
        if (status_is_ok(s)) {
            s = go_send(e, msg);
        }
    }
    if (status_is_ok(s)) {
        s = process_1_await(e, &made, msg);
    }
    if (status_is_ok(s)) {
        s = maps_write(made.pid, uid, w, msg);
    }
    if (status_is_ok(s)) {
        s = oom_score_write(made.pid, w->oom_score, msg);
    }
    if (status_is_ok(s)) {
        s = go_send(e, msg);
    }
    if (!status_is_ok(s)) {
        end_child(made.sentry_pid, made.sentry_pidfd);
        if (made.pidfd >= 0) {
            end_child(made.pid, made.pidfd);
        }
        return s;
    }
    made.report_fd = fd_steal(&e->report[0]);
    made.log_fd = fd_steal(&e->log[0]);
    made.order_fd = fd_steal(&e->order[0]);
    *out = made;
    return status_ok();
}

/* Opens what lies between the processes and starts them. */
static struct status start_with_ends(struct walls *w, uint32_t uid, int birthplace,
                                     struct cgroup *cgroup, struct launched *out,
                                     struct errmsg *msg)
{
    struct launch_ends ends;
    TRY(ends_open(&ends, msg));
    /* Every user of the cell can open /dev/stdout. */
    if ((geteuid() == 0 && fchown(ends.log[1], uid, uid) != 0) ||
        (w->has_users && fchmod(ends.log[1], 0666) != 0)) {
        struct status s = step_fail(msg, "pipes", errno);
        ends_close(&ends);
        return s;
    }
    w->order_fd = ends.order[1];
    w->report_fd = ends.report[1];
    w->log_fd = ends.log[1];
    w->sentry_fd = ends.sentry[1];
    struct status s = start(w, &ends, uid, birthplace, cgroup, out, msg);
    ends_close(&ends); /* A process 1 whose sentry was killed ends by it. */
    return s;
}

/* w lacks what lies between the processes. */
static struct status launch_planned(const struct cell_spec *spec, struct walls *w, uint32_t uid,
                                    struct cgroup *cgroup, struct launched *out, struct errmsg *msg)
{
    if (!proc_is_ours()) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "step sentry: /proc belongs to another pid namespace");
    }
    w->oom_score = cell_oom_score_of_runner(spec);
    struct status s = spec->cgroup[0] != '\0' ? cgroup_make(spec, cgroup, msg) : status_ok();
    const int birthplace = status_is_ok(s) ? cgroup_birthplace(cgroup) : -1;
    if (status_is_ok(s)) {
        s = start_with_ends(w, uid, birthplace, cgroup, out, msg);
    }
    /* Some kernels kill what is born in a group when one above us was once killed as a whole
     * (cgroup.kill; Linux 6.14 and what took its commit b69bb476dee9): such are moved after all. */
    if (s.code == STATUS_CANCELED && birthplace >= 0) {
        msg->text[0] = '\0';
        s = start_with_ends(w, uid, -1, cgroup, out, msg);
    }
    if (!status_is_ok(s)) {
        (void)cgroup_close(cgroup);
    }
    return s;
}

/* uid: as from uid_choose. */
static struct status workdir_make(const struct cell_spec *spec, uint32_t uid,
                                  struct workdir_trees *out, struct errmsg *msg)
{
    const bool has_users = cell_has_users(spec);
    const struct host_ids ids = id_map_ids(spec, uid);
    const int error = workdir_open(spec, has_users ? host_ids_user(ids, spec->user) : uid,
                                   has_users ? host_ids_group(ids, spec->group) : uid, out);
    return error == 0 ? status_ok() : step_fail(msg, "prepare the writable /app", error);
}

/* A snapshot's memory begins with the top layer of its writable root. */
static struct status root_open(const struct cell_spec *spec, uint32_t first_id, int memory_fd,
                               int *root_fd, struct errmsg *msg)
{
    AUTO_CLOSE int layer = -1;
    if (memory_fd >= 0) {
        TRY(status_prefix(msg, layer_mount(memory_fd, &layer, msg), "step restore"));
    }
    return writable_root_open(spec, first_id, layer, root_fd, msg);
}

static struct status launch_on_root(const struct cell_spec *spec, int channel_fd, int memory_fd,
                                    struct cgroup *cgroup, struct launched *out, struct errmsg *msg)
{
    CHECK(cgroup->count == 0);
    uint32_t uid = 0;
    TRY(uid_choose(spec, &uid, msg));
    char driver[PATH_MAX] = "";
    if (spec->driver_links_count > 0 && spec->writable_root == 0) {
        TRY(driver_layer_make(spec, driver, msg));
    }
    struct root_scan scan;
    TRY(status_prefix(msg, root_scan(spec, driver, &scan, msg), "step root"));
    struct plan_facts facts = {
        .entries = scan.entries,
        .entries_count = scan.count,
        .root_fd = -1,
        .workdir = {-1, -1},
    };
    facts_of_mounts(spec, &facts);
    struct plan plan;
    struct status s = netns_enter(spec, &facts.has_netns, msg);
    if (status_is_ok(s) && geteuid() == 0) {
        s = volume_trees_open(&facts.volumes, spec, uid, msg);
    } else if (status_is_ok(s)) {
        s = volume_shared_make(spec, msg);
    }
    if (status_is_ok(s) && spec->writable_root != 0) {
        s = root_open(spec, uid, memory_fd, &facts.root_fd, msg);
    }
    if (status_is_ok(s) && geteuid() == 0 && workdir_find(spec) != nullptr) {
        s = workdir_make(spec, uid, &facts.workdir, msg);
    }
    if (status_is_ok(s)) {
        s = status_prefix(msg, plan_build(spec, &facts, &plan, msg), "step plan");
    }
    if (status_is_ok(s)) {
        struct walls w = {
            .plan = &plan,
            .drop_groups = geteuid() == 0,
            .has_netns = facts.has_netns,
            .has_users = cell_has_users(spec),
            .ids = id_map_ids(spec, uid),
            .owner = cell_has_users(spec) ? uid : 0,
            .channel_fd = channel_fd,
        };
        s = launch_planned(spec, &w, uid, cgroup, out, msg);
        if (!status_is_ok(s)) {
            plan_close(&plan);
        }
    }
    cleanup_close(&facts.root_fd);
    cleanup_close(&facts.workdir.app);
    cleanup_close(&facts.workdir.tmp);
    volume_trees_close(&facts.volumes);
    root_scan_close(&scan);
    return s;
}

struct status launch(const struct cell_spec *spec, int channel_fd, int memory_fd,
                     struct cgroup *cgroup, struct launched *out, struct errmsg *msg)
{
    struct mount_staging before;
    TRY(image_overlay_enter(spec, &before, msg));
    const struct status s = launch_on_root(spec, channel_fd, memory_fd, cgroup, out, msg);
    image_overlay_leave(spec, &before);
    return s;
}

/* ---- What the cell is to be ---- */

/* The network namespace that a blank cell was made with may have been given a network since: then
 * the specification names it. */
static bool netns_fits(const struct cell_spec *blank, const struct cell_spec *spec)
{
    struct stat ours;
    struct stat wanted;
    return strcmp(blank->netns, spec->netns) == 0 ||
           (stat("/proc/self/ns/net", &ours) == 0 && stat(spec->netns, &wanted) == 0 &&
            ours.st_dev == wanted.st_dev && ours.st_ino == wanted.st_ino);
}

static const struct cell_mount *mount_at(const struct cell_spec *spec, const char *target)
{
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (strcmp(spec->mounts[i].target, target) == 0) {
            return &spec->mounts[i];
        }
    }
    return nullptr;
}

/* A writable root can get more mounts later, but no layer and no disk. */
static bool root_fits(const struct cell_spec *blank, const struct cell_spec *spec)
{
    if (strcmp(blank->root, spec->root) != 0 || blank->writable_root != spec->writable_root ||
        cell_has_users(blank) != cell_has_users(spec) || blank->root_layers_count != 0 ||
        spec->root_layers_count != 0 || spec->build_step != 0) {
        return false;
    }
    return spec->writable_root == 0 ? blank->mounts_count == spec->mounts_count
                                    : spec->restore == 0 && spec->workstation == 0 &&
                                          spec->root_disk[0] == '\0' && blank->root_disk[0] == '\0';
}

/* True when the blank cell has the walls and the root of the other. */
static bool blank_fits(const struct cell_spec *blank, const struct cell_spec *spec)
{
    bool fits = root_fits(blank, spec) && strcmp(blank->etc, spec->etc) == 0 &&
                strcmp(blank->cgroup, spec->cgroup) == 0 && netns_fits(blank, spec) &&
                blank->uid == spec->uid && blank->gpu == spec->gpu && spec->secret_files == 0 &&
                blank->walls_not_needed == spec->walls_not_needed && blank->devices_count == 0 &&
                spec->devices_count == 0 && blank->layers_count == 0 && spec->layers_count == 0;
    for (size_t i = 0; fits && i < spec->mounts_count; i++) {
        fits = spec->mounts[i].volume == 0;
    }
    for (size_t i = 0; fits && i < blank->mounts_count; i++) {
        fits = mount_at(spec, blank->mounts[i].target) != nullptr;
    }
    return fits;
}

/* The same as process 1 makes of its sources (walls.c): read-only, without devices. */
static struct status cover_open(const char *source, int *fd, struct errmsg *msg)
{
    struct mount_attr attributes = {.attr_set =
                                        MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV};
    AUTO_CLOSE int tree = open_tree(
        AT_FDCWD, source, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE | AT_SYMLINK_NOFOLLOW);
    if (tree < 0 || mount_setattr(tree, "", AT_EMPTY_PATH | AT_RECURSIVE, &attributes,
                                  sizeof attributes) != 0) {
        return status_fail(msg, status_from_errno(errno), "step open_tree %s: %s", source,
                           strerror(errno));
    }
    *fd = fd_steal(&tree);
    return status_ok();
}

/* Makes the plan of the blank cell that of the specification, and opens what it needs. */
static struct status blank_change(struct launched *l, const struct launch_order *o,
                                  struct fd_packet *with, struct errmsg *msg)
{
    size_t covers[PLAN_COVERS_MAX];
    AUTO_CLOSE int tmp = -1;
    if (!blank_fits(o->blank, o->spec)) {
        return status_fail(msg, STATUS_INVALID,
                           "step pre-warm: the cell was built for a different specification");
    }
    TRY(o->spec->writable_root != 0 ? writable_root_resize(o->spec, msg) : status_ok());
    for (size_t i = 0; i < o->spec->mounts_count; i++) {
        const char *source = o->spec->mounts[i].source;
        const struct cell_mount *there = mount_at(o->blank, o->spec->mounts[i].target);
        if (there != nullptr && strcmp(there->source, source) == 0) {
            continue;
        }
        if (with->fds_count == PLAN_COVERS_MAX) {
            return status_fail(msg, STATUS_LIMIT, "step pre-warm: more than %d mounts differ",
                               PLAN_COVERS_MAX);
        }
        if (&o->spec->mounts[i] == workdir_find(o->spec)) {
            struct workdir_trees made;
            uint32_t uid = 0;
            TRY(uid_choose(o->spec, &uid, msg));
            TRY(workdir_make(o->spec, uid, &made, msg));
            with->fds[with->fds_count] = made.app;
            tmp = made.tmp;
        } else {
            TRY(cover_open(source, &with->fds[with->fds_count], msg));
        }
        covers[with->fds_count++] = i;
    }
    const size_t count = with->fds_count;
    if (tmp >= 0) {
        with->fds[with->fds_count++] = fd_steal(&tmp);
    }
    return status_prefix(msg, plan_change(&l->plan, o->blank, o->spec, covers, count, msg),
                         "step plan");
}

static struct status order_send(struct launched *l, const struct launch_order *o,
                                const struct fd_packet *covers, struct errmsg *msg)
{
    const struct walls_order order = {.plan = l->plan, .covers_count = covers->fds_count};
    struct fd_packet all = *covers;
    static_assert(PLAN_COVERS_MAX + 2 <= FD_PACKET_FDS_MAX, "a snapshot's descriptors fit");
    if (o->spec->restore != 0) {
        CHECK(o->spec->workstation == 0);
        all.fds[all.fds_count++] = o->snapshot[0];
        all.fds[all.fds_count++] = o->snapshot[1];
    }
    int error = fd_packet_send(l->order_fd, bytes_of(&order, sizeof order), all.fds, all.fds_count);
    /* One that has ended says why on its report pipe. */
    return error == 0 || error == EPIPE || error == ECONNRESET ? status_ok()
                                                               : step_fail(msg, "go", error);
}

struct status launch_secrets_folder(const struct launched *l, int *fd, struct errmsg *msg)
{
    char packet = 0;
    struct fd_packet with;
    struct pollfd polls[] = {{.fd = l->order_fd, .events = POLLIN},
                             {.fd = l->pidfd, .events = POLLIN}};
    while (poll(polls, 2, SECRETS_FOLDER_MS) < 0 && errno == EINTR) {
    }
    if (fd_packet_receive(l->order_fd, &packet, 1, MSG_DONTWAIT, &with) == 1 &&
        packet == WALLS_SECRETS && with.fds_count == 1) {
        *fd = with.fds[0];
        return status_ok();
    }
    fd_packet_close(&with);
    launch_why(l, msg);
    return msg->text[0] != '\0'
               ? status_of(STATUS_IO)
               : status_fail(msg, STATUS_IO, "step secrets: no directory was created");
}

struct status launch_limit(const struct cell_spec *spec, struct cgroup *cgroup, struct errmsg *msg)
{
    if (cgroup->count == 0) {
        return status_ok();
    }
    struct cgroup_limits limits = {
        .memory_bytes = spec->memory_bytes,
        .parent_memory_bytes = spec->node_memory_bytes,
        .exceeds_request = spec->memory_request_bytes != 0,
        .oom_kills_one = spec->workstation != 0,
        .cpu_millis = spec->cpu_millis,
        .cpu_later = spec->cpu_later != 0,
        .pids_max = spec->pids_max + 1, /* the sentry is one */
        .io_bps = spec->io_bps,
        .swap_needed = (spec->walls_not_needed & WALL_BIT(CGROUP_SWAP)) == 0,
        .io_needed = (spec->walls_not_needed & WALL_BIT(CGROUP_IO)) == 0,
    };
    return status_prefix(msg, cgroup_limit(cgroup, &limits, msg), "step cgroup");
}

struct status launch_go(struct launched *l, const struct launch_order *order, struct cgroup *cgroup,
                        struct errmsg *msg)
{
    struct fd_packet covers = {.fds_count = 0};
    struct status s = launch_limit(order->spec, cgroup, msg);
    const int score = cell_oom_score_of_runner(order->spec);
    if (status_is_ok(s) && order->blank != nullptr && score != cell_oom_score(order->blank)) {
        s = oom_score_write(l->pid, score, msg);
    }
    if (status_is_ok(s) && order->blank != nullptr) {
        s = blank_change(l, order, &covers, msg);
    } else if (status_is_ok(s) && order->spec->secrets_follow != 0) { /* Variables have come. */
        s = status_prefix(msg, plan_change(&l->plan, order->spec, order->spec, nullptr, 0, msg),
                          "step plan");
    }
    if (status_is_ok(s)) {
        s = order_send(l, order, &covers, msg);
    }
    fd_packet_close(&covers);
    if (status_is_ok(s) && order->spec->workstation == 0) { /* That runner keeps the socket. */
        cleanup_close(&l->order_fd);
        l->order_fd = -1;
    }
    if (status_is_ok(s)) {
        plan_close(&l->plan);
    }
    return s;
}

/* As long as both have the same memory they have the same score, which the program would keep. */
void launch_spare_sentry(const struct launched *l)
{
    struct pollfd report = {.fd = l->report_fd, .events = 0};
    if (!process_1_shares() || poll(&report, 1, 0) == 1) {
        (void)!status_is_ok(proc_write(l->sentry_pid, "oom_score_adj", SENTRY_OOM_SCORE, nullptr));
    }
}

void launch_why(const struct launched *l, struct errmsg *msg)
{
    struct walls_report report;
    msg->text[0] = '\0';
    if (read(l->report_fd, &report, sizeof report) == (ssize_t)sizeof report) {
        walls_report_text(&report, msg->text, sizeof msg->text);
    }
}

void launch_end(struct launched *l)
{
    if (l->pid == 0) {
        return;
    }
    if (l->sentry_pidfd >= 0) {
        end_child(l->sentry_pid, l->sentry_pidfd);
    }
    end_child(l->pid, l->pidfd);
    cleanup_close(&l->report_fd);
    cleanup_close(&l->log_fd);
    cleanup_close(&l->order_fd);
    plan_close(&l->plan);
    *l = (struct launched){};
}
