#include "agent/gvisor/sandbox.h"

#include "agent/cell/common/cell_oom.h"
#include "agent/cell/image_overlay.h"
#include "agent/cell/layer_stack.h"
#include "agent/cell/volume_tree.h"
#include "agent/cell/workdir.h"
#include "agent/gvisor/bundle.h"
#include "agent/gvisor/identity.h"
#include "agent/gvisor/late_close.h"
#include "agent/gvisor/memory_watch.h"
#include "agent/gvisor/network.h"
#include "agent/gvisor/runsc.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sched.h>
#include <sched.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_NOT_RUN = 127, PATH_BYTES_MAX = 4096 };

static struct status step_fail(struct errmsg *msg, const char *step, int error)
{
    return status_fail(msg, status_from_errno(error), "step %s: %s", step, strerror(error));
}

/* Pipes between the two processes; ours are non-blocking where the loop reads them. */
struct sandbox_pipe_ends {
    int ear[2];
    int log[2];
    int go[2];
};

static void ends_close(struct sandbox_pipe_ends *e)
{
    int *all[] = {e->ear, e->log, e->go};
    for (size_t i = 0; i < countof(all); i++) {
        cleanup_close(&all[i][0]);
        cleanup_close(&all[i][1]);
        all[i][0] = -1;
        all[i][1] = -1;
    }
}

static struct status ends_open(struct sandbox_pipe_ends *e, const struct cell_spec *spec,
                               struct errmsg *msg)
{
    *e = (struct sandbox_pipe_ends){{-1, -1}, {-1, -1}, {-1, -1}};
    const int ear = spec->workstation != 0
                        ? socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, e->ear)
                        : pipe2(e->ear, O_CLOEXEC);
    /* The log's mode lets every user of the sandbox open /dev/stdout. */
    if (ear != 0 || pipe2(e->log, O_CLOEXEC) != 0 || fchmod(e->log[1], 0666) != 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, e->go) != 0 ||
        fcntl(e->ear[0], F_SETFL, O_NONBLOCK) != 0 || fcntl(e->log[0], F_SETFL, O_NONBLOCK) != 0) {
        struct status s = step_fail(msg, "pipes", errno);
        ends_close(e);
        return s;
    }
    return status_ok();
}

/* The command line and the files in memory, made before the clone. */
struct runsc_command {
    const struct cell_spec *cell;
    struct buffer config;
    struct buffer spec;
    struct buffer binds;
    struct volume_trees volumes;
    struct overlays overlays;
    bool writes_directory;
    int oom_score;
    char bundle[PATH_BYTES_MAX + 32];
    char platform[CELL_PLATFORM_BYTES_MAX + 16];
    const char *args[13];
    const char *netns; /* NULL: nothing is reached */
};

static void command_close(struct runsc_command *c)
{
    buffer_close(&c->config);
    buffer_close(&c->spec);
    buffer_close(&c->binds);
    volume_trees_close(&c->volumes);
    overlays_close(&c->overlays);
}

static struct status files_make(const struct cell_spec *spec, struct runsc_command *c,
                                struct errmsg *msg)
{
    if (mkdir(SANDBOX_PRIVATE, 0700) != 0 && errno != EEXIST) {
        return step_fail(msg, "bundle", errno);
    }
    TRY(late_close_check(spec, msg));
    TRY(overlays_open(&c->overlays, spec, msg));
    TRY(bundle_make(spec, &c->overlays, &c->config, &c->binds, msg));
    c->oom_score = cell_oom_score(spec);
    c->writes_directory = volume_directory_is_written(spec);
    TRY(volume_trees_open(&c->volumes, spec, cell_has_users(spec) ? 0 : identity_host_user(spec),
                          msg));
    if (c->volumes.unmapped && !identity_is_restricted(spec)) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "step volume: a mount changed during the start");
    }
    return status_prefix(msg, cell_spec_encode(spec, &c->spec, msg), "step bundle");
}

/* A network filesystem sends a file's data when the file is closed, and runsc would keep the files
 * of its dentry cache open. */
static bool has_shared_volume(const struct cell_spec *spec)
{
    size_t at = 0;
    while (at < spec->mounts_count && (spec->mounts[at].volume & CELL_VOLUME_NAMESPACE) == 0) {
        at++;
    }
    return at < spec->mounts_count;
}

static struct status command_make(const struct cell_spec *spec, struct runsc_command *c,
                                  struct errmsg *msg)
{
    char folder[PATH_BYTES_MAX];
    if (spec->runsc[0] == '\0' || spec->platform[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "step runsc: no program or platform is named");
    }
    if (getcwd(folder, sizeof folder) == nullptr) {
        return step_fail(msg, "runsc", errno);
    }
    (void)snprintf(c->bundle, sizeof c->bundle, "--bundle=%s/" SANDBOX_PRIVATE, folder);
    (void)snprintf(c->platform, sizeof c->platform, "--platform=%s", spec->platform);
    size_t n = 0;
    c->args[n++] = spec->runsc;
    c->args[n++] = SANDBOX_ROOT;
    c->args[n++] = c->platform;
    c->netns = spec->netns[0] != '\0' ? spec->netns : nullptr;
    c->args[n++] = c->netns != nullptr ? "--network=sandbox" : "--network=none";
    c->args[n++] = "--ignore-cgroups";
    if (has_shared_volume(spec)) {
        c->args[n++] = "--dcache=0";
    }
    if (spec->writable_root != 0) {
        c->args[n++] = overlays_flag(spec);
    }
    c->args[n++] = spec->restore != 0 ? "restore" : "run";
    if (spec->restore != 0) {
        c->args[n++] = "--image-path=/proc/self/cwd";
        /* On the ear: the sandbox stands, and its memory comes next (watch.h). */
        c->args[n++] = "--pid-file=/proc/self/fd/2";
    }
    c->args[n++] = c->bundle;
    c->args[n++] = spec->instance;
    c->args[n] = nullptr;
    return files_make(spec, c, msg);
}

/* ---- In the child, up to runsc ---- */

static _Noreturn void child_fail(const char *step)
{
    (void)dprintf(STDERR_FILENO, "step %s: %s\n", step, strerror(errno));
    _exit(EXIT_NOT_RUN);
}

static void oom_score_set(int score)
{
    AUTO_CLOSE int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    /* When the machine runs short, a sandbox goes before the daemons. */
    if (fd < 0 || dprintf(fd, "%d", score) < 0) {
        child_fail("oom_score_adj");
    }
}

static bool file_put(const char *path, const struct buffer *text)
{
    return file_write_path(AT_FDCWD, path, O_CREAT | O_EXCL, 0600,
                           bytes_of(text->data, text->size));
}

/* Memory that swap may take, as any other. */
static bool memory_make(const struct runsc_command *c)
{
    return mount("tmpfs", SANDBOX_PRIVATE, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC,
                 "mode=0700,size=16m") == 0 &&
           file_put(SANDBOX_PRIVATE "/config.json", &c->config) && file_put(SANDBOX_SPEC, &c->spec);
}

/* What was there when the bundle was made may have gone. */
static bool binds_make(const struct buffer *paths)
{
    const unsigned long flags = MS_BIND | MS_REMOUNT | MS_RDONLY | MS_NOSUID | MS_NODEV;
    for (size_t at = 0; at < paths->size;) {
        const char *path = (const char *)paths->data + at;
        char target[PATH_BYTES_MAX];
        (void)snprintf(target, sizeof target, "rootfs%s", path);
        if (mount(path, target, nullptr, MS_BIND | MS_REC, nullptr) != 0) {
            if (errno != ENOENT) {
                return false;
            }
        } else if (mount(nullptr, target, nullptr, flags, nullptr) != 0) {
            return false;
        }
        at += strlen(path) + 1;
    }
    return true;
}

static bool volumes_attach(const struct volume_trees *volumes)
{
    for (size_t i = 0; i < CELL_MOUNTS_MAX; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, BUNDLE_VOLUME, i);
        if (volumes->fds[i] > 0 &&
            move_mount(volumes->fds[i], "", AT_FDCWD, name, MOVE_MOUNT_F_EMPTY_PATH) != 0) {
            return false;
        }
    }
    return true;
}

static bool stacks_mount(const struct cell_spec *spec)
{
    int error = 0;
    for (size_t i = 0; error == 0 && i < spec->mounts_count; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, BUNDLE_VOLUME, i);
        if (layer_stack_is_needed(spec, &spec->mounts[i]) &&
            &spec->mounts[i] != workdir_find(spec)) {
            error = layer_stack_mount(spec, &spec->mounts[i], name);
        }
    }
    errno = error;
    return error == 0;
}

static _Noreturn void child(struct sandbox_pipe_ends *e, int channel_fd, int image_fd,
                            const struct runsc_command *c)
{
    char go = 0;
    (void)close(e->ear[0]);
    (void)close(e->go[1]); /* So that a dead parent is noticed. */
    if (dup2(channel_fd, STDIN_FILENO) < 0 || dup2(e->log[1], STDOUT_FILENO) < 0 ||
        dup2(e->ear[1], STDERR_FILENO) < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 ||
        read(e->go[0], &go, 1) != 1) {
        _exit(EXIT_NOT_RUN);
    }
    /* Slaves, so that what the machine lets go of, as other instances' networks, ends here too. */
    if (mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0) {
        child_fail("slave mounts");
    }
    if (mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr) != 0) {
        child_fail("mount proc");
    }
    if (!overlays_attach(&c->overlays, c->cell)) {
        child_fail("mount the writable overlays");
    }
    if (!binds_make(&c->binds)) {
        child_fail("mount /etc");
    }
    if (!volumes_attach(&c->volumes)) {
        child_fail("mount volumes");
    }
    if (!stacks_mount(c->cell)) {
        child_fail("mount the overlay of the layers");
    }
    if (!memory_make(c)) {
        child_fail("files in memory");
    }
    if (c->netns != nullptr && !network_enter(c->netns)) {
        child_fail("network namespace");
    }
    if (c->writes_directory && !set_id_gate_install(e->go[0])) {
        child_fail("seccomp filter");
    }
    oom_score_set(c->oom_score);
    runsc_exec(c->args, image_fd);
}

/* ---- In the parent ---- */

static uint32_t host_threads_max(const struct cell_spec *spec)
{
    if (strcmp(spec->platform, "ptrace") != 0) {
        return spec->pids_max + SANDBOX_PROCESSES;
    }
    uint32_t threads = spec->pids_max * SANDBOX_THREADS_PER_PROCESS;
    if (threads > SANDBOX_THREADS_MAX) {
        threads = spec->pids_max > SANDBOX_THREADS_MAX ? spec->pids_max : SANDBOX_THREADS_MAX;
    }
    return threads + SANDBOX_PROCESSES;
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
    if (status_is_ok(s)) {
        const struct cgroup_limits limits = {
            .memory_bytes = spec->memory_bytes + SANDBOX_MEMORY_BYTES +
                            (spec->workstation != 0 ? (uint64_t)MEMORY_WATCH_MARGIN_BYTES : 0),
            .parent_memory_bytes = spec->node_memory_bytes,
            .exceeds_request = spec->memory_request_bytes != 0,
            .cpu_millis = spec->cpu_millis,
            .cpu_later = spec->cpu_later != 0,
            .pids_max = host_threads_max(spec),
            .io_bps = spec->io_bps,
            .swap_needed = (spec->walls_not_needed & WALL_BIT(CGROUP_SWAP)) == 0,
            .io_needed = (spec->walls_not_needed & WALL_BIT(CGROUP_IO)) == 0,
        };
        s = cgroup_limit(cgroup, &limits, msg);
    }
    return status_prefix(msg, s, "step cgroup");
}

static pid_t clone_sandbox(int *pidfd)
{
    struct clone_args args = {
        .flags =
            CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS | CLONE_PIDFD,
        .pidfd = (uint64_t)(uintptr_t)pidfd,
        .exit_signal = SIGCHLD,
    };
    return (pid_t)syscall(SYS_clone3, &args, sizeof args);
}

static struct status start(const struct runsc_command *c, struct sandbox_pipe_ends *e,
                           int channel_fd, int image_fd, struct cgroup *cgroup, struct sandbox *out,
                           struct errmsg *msg)
{
    int pidfd = -1;
    pid_t pid = clone_sandbox(&pidfd);
    if (pid < 0) {
        return step_fail(msg, "clone into namespaces", errno);
    }
    if (pid == 0) {
        child(e, channel_fd, image_fd, c);
    }
    struct status s = status_prefix(msg, cgroup_attach(cgroup, pid, msg), "step cgroup");
    if (status_is_ok(s) && write(e->go[1], "g", 1) != 1) {
        s = step_fail(msg, "go", errno);
    }
    if (!status_is_ok(s)) {
        (void)kill(pid, SIGKILL); /* Ours and not yet reaped: the number is its own. */
        (void)waitid(P_PIDFD, (id_t)pidfd, &(siginfo_t){}, WEXITED);
        (void)close(pidfd);
        return s;
    }
    *out = (struct sandbox){
        .pid = pid,
        .pidfd = pidfd,
        .ear_fd = fd_steal(&e->ear[0]),
        .log_fd = fd_steal(&e->log[0]),
    };
    set_id_gate_init(&out->gate, c->writes_directory ? fd_steal(&e->go[1]) : -1, &c->overlays);
    return status_ok();
}

struct status sandbox_secrets_folder(const struct cell_spec *spec, int *fd, struct errmsg *msg)
{
    char options[96];
    (void)snprintf(options, sizeof options, "mode=%s,size=%d,uid=%u,gid=%u",
                   cell_has_users(spec) ? "0755" : "0700", CELL_SECRETS_BYTES,
                   identity_host_user(spec), identity_host_group(spec));
    bool made =
        (mkdir(BUNDLE_SECRETS, 0700) == 0 || errno == EEXIST) && unshare(CLONE_NEWNS) == 0 &&
        mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) == 0 &&
        mount("tmpfs", BUNDLE_SECRETS, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, options) == 0;
    int folder = made ? open(BUNDLE_SECRETS, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (folder < 0) {
        return status_fail(msg, status_from_errno(errno), "mount tmpfs: %s", strerror(errno));
    }
    *fd = folder;
    return status_ok();
}

struct status sandbox_start(const struct cell_spec *spec, int channel_fd, int image_fd,
                            struct cgroup *cgroup, struct sandbox *out, struct errmsg *msg)
{
    CHECK(cgroup->count == 0);
    struct runsc_command command = {.cell = spec, .overlays = OVERLAYS_NONE};
    struct sandbox_pipe_ends ends = {{-1, -1}, {-1, -1}, {-1, -1}};
    if (geteuid() != 0) {
        return status_fail(msg, STATUS_DENIED, "step runsc: needs root, and the agent runs as %u",
                           geteuid());
    }
    struct mount_staging before;
    TRY(image_overlay_enter(spec, &before, msg));
    struct status s = command_make(spec, &command, msg);
    if (status_is_ok(s)) {
        s = ends_open(&ends, spec, msg);
    }
    if (status_is_ok(s) && spec->cgroup[0] != '\0') {
        s = cgroup_make(spec, cgroup, msg);
    }
    if (status_is_ok(s)) {
        s = start(&command, &ends, channel_fd, image_fd, cgroup, out, msg);
    }
    if (!status_is_ok(s)) {
        (void)cgroup_close(cgroup);
    }
    ends_close(&ends);
    command_close(&command);
    image_overlay_leave(spec, &before);
    return s;
}

bool sandbox_enter(int pidfd)
{
    const int all = CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS;
    return setns(pidfd, all) == 0 && chdir("/proc/1/cwd") == 0;
}

/* The sandbox may end before it is asked to, which runsc would complain of in the agent's log. */
static bool silence(void)
{
    int fd = open("/dev/null", O_WRONLY | O_CLOEXEC);
    return fd >= 0 && dup2(fd, STDOUT_FILENO) >= 0 && dup2(fd, STDERR_FILENO) >= 0;
}

/* Entering a pid namespace counts for children only: the second child is inside, and ends with the
 * sandbox at the latest. It has none of our limits: it is runsc, not the function. */
void sandbox_terminate(const struct sandbox *s, const struct cell_spec *spec)
{
    const char *const args[] = {spec->runsc, SANDBOX_ROOT, "kill", spec->instance, "TERM", nullptr};
    pid_t pid = fork();
    if (pid == 0) {
        if (sandbox_enter(s->pidfd) && silence() && fork() == 0) {
            runsc_exec(args, -1);
        }
        _exit(0);
    }
    if (pid > 0) {
        (void)waitpid(pid, nullptr, 0);
    }
}
