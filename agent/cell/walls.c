#include "agent/cell/walls.h"

#include "agent/cell/clock.h"
#include "agent/cell/common/fd_packet.h"
#include "agent/cell/common/landlock.h"
#include "agent/cell/common/program_search.h"
#include "agent/cell/filter/filter.h"
#include "agent/cell/hosts_file.h"
#include "agent/cell/layer_stack.h"
#include "agent/cell/restorer_rights.h"
#include "agent/cell/sentry/lookups.h"
#include "agent/cell/sentry/sentry.h"
#include "agent/cell/system_files.h"
#include "agent/cell/writable_root.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/runner/runner_protocol.h"
#include "common/runner/workstation.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/keyctl.h>
#include <linux/openat2.h>
#include <linux/seccomp.h>
#include <linux/securebits.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    HIGH_FD = 100,
    EXIT_CODE_SETUP = 125,
    SNAPSHOT_FD = RUNNER_FD + 1,
    SNAPSHOT_FDS = 2,
};

struct walls_builder {
    const struct walls *w;
    struct plan plan;
    struct fd_packet given; /* covers, then a snapshot's */
    size_t covers_count;
    int *trees;
    int root_fd;
    int restorer_folder_fd;
    struct system_files system;
    struct hosts_file hosts;
    int report_fd;
    int log_fd;
    int channel_fd;
    int sentry_fd;
    int order_fd;
    int ruleset_fd; /* of Landlock, until it binds */
    struct own_mounts own_mounts;
    char *program; /* that SEARCH has found; NULL without that step */
};

/* Every step answers 0 or an errno. */
typedef int step_function(struct walls_builder *b, const struct plan_step *s);

static int errno_of(long result)
{
    return result < 0 ? errno : 0;
}

static int do_UNSHARE_CGROUP(struct walls_builder *, const struct plan_step *)
{
    /* Only now, in the cell's groups: they become the root of what it sees. */
    return errno_of(unshare(CLONE_NEWCGROUP));
}

static int do_PRIVATE_MOUNTS(struct walls_builder *, const struct plan_step *)
{
    return errno_of(mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr));
}

/* Returns -1 with errno set on failure. */
static int tree_clone(const struct plan_step *s)
{
    const unsigned flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE;
    if ((s->flags & STEP_NO_LINKS) == 0) {
        return open_tree(AT_FDCWD, s->path, flags | AT_SYMLINK_NOFOLLOW);
    }
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};
    AUTO_CLOSE int source = (int)syscall(SYS_openat2, AT_FDCWD, s->path, &how, sizeof how);
    return source < 0 ? -1 : open_tree(source, "", flags | AT_EMPTY_PATH);
}

static int do_OPEN_TREE(struct walls_builder *b, const struct plan_step *s)
{
    if (s->resource > 0) {
        b->trees[s->tree] = s->resource;
        return 0;
    }
    int fd = tree_clone(s);
    b->trees[s->tree] = fd;
    if (fd < 0) {
        return errno == ENOENT && (s->flags & STEP_OPTIONAL) != 0 ? 0 : errno;
    }
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_NOSUID};
    attributes.attr_set |= (s->flags & STEP_ALLOW_WRITE) == 0 ? MOUNT_ATTR_RDONLY : 0;
    attributes.attr_set |= (s->flags & STEP_ALLOW_EXEC) == 0 ? MOUNT_ATTR_NOEXEC : 0;
    attributes.attr_set |= (s->flags & STEP_ALLOW_DEVICE) == 0 ? MOUNT_ATTR_NODEV : 0;
    return errno_of(
        mount_setattr(fd, "", AT_EMPTY_PATH | AT_RECURSIVE, &attributes, sizeof attributes));
}

/* The top directory serves as a temporary mount point. It may also be a layer of another stack. */
static int do_OPEN_STACK(struct walls_builder *b, const struct plan_step *s)
{
    const struct cell_mount *top = &s->spec->mounts[s->value];
    const struct plan_step copy = {.path = top->source, .tree = s->tree, .flags = STEP_ALLOW_EXEC};
    int error = layer_stack_mount(s->spec, top, top->source);
    error = error != 0 ? error : do_OPEN_TREE(b, &copy);
    return error != 0 ? error : errno_of(umount2(top->source, MNT_DETACH));
}

/* An overlay fails on a directory of the host that has mounts below it, and on a kernel without
 * overlayfs. The directory then stays as it is, and LD_LIBRARY_PATH still leads to the driver. */
static int do_OPEN_COVERED(struct walls_builder *b, const struct plan_step *s)
{
    struct plan_step copy = *s;
    if (layer_stack_cover(s->text, s->path) == 0) {
        copy.path = s->text;
    }
    return do_OPEN_TREE(b, &copy);
}

static int do_OPEN_WORKDIR(struct walls_builder *b, const struct plan_step *s)
{
    struct workdir_trees made = {-1, -1};
    const int error = workdir_open(s->spec, CELL_INSIDE_UID, CELL_INSIDE_UID, &made);
    b->trees[s->tree] = made.app;
    b->trees[s->tree + 1] = made.tmp;
    return error;
}

static int do_IDENTITY(struct walls_builder *b, const struct plan_step *s)
{
    const uint32_t id = (uint32_t)s->value;
    if (b->w->drop_groups && setgroups(0, nullptr) != 0) {
        return errno;
    }
    if (setresgid(id, id, id) != 0) {
        return errno;
    }
    return errno_of(setresuid(id, id, id));
}

/* The capabilities, also the ambient ones, stay until the next step. */
static int do_USER(struct walls_builder *b, const struct plan_step *)
{
    const struct plan_user *u = &b->plan.user;
    const int bits = prctl(PR_GET_SECUREBITS, 0, 0, 0, 0);
    if (bits < 0 || prctl(PR_SET_SECUREBITS, bits | SECBIT_NO_SETUID_FIXUP, 0, 0, 0) != 0 ||
        setgroups(u->groups_count, u->groups) != 0 || setresgid(u->gid, u->gid, u->gid) != 0 ||
        setresuid(u->uid, u->uid, u->uid) != 0) {
        return errno;
    }
    return errno_of(prctl(PR_SET_SECUREBITS, bits, 0, 0, 0));
}

static int do_KEYRING(struct walls_builder *, const struct plan_step *)
{
    int error = errno_of(syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, nullptr));
    return error == ENOSYS ? 0 : error; /* A kernel without keys has none to hide. */
}

static int root_enter(int tree)
{
    return move_mount(tree, "", AT_FDCWD, "/", MOVE_MOUNT_F_EMPTY_PATH) != 0
               ? errno
               : errno_of(fchdir(tree));
}

static int do_NEW_ROOT(struct walls_builder *b, const struct plan_step *)
{
    int context = fsopen("tmpfs", FSOPEN_CLOEXEC);
    if (context < 0 || fsconfig(context, FSCONFIG_SET_STRING, "size", "1m", 0) != 0 ||
        fsconfig(context, FSCONFIG_SET_STRING, "nr_inodes", "4k", 0) != 0 ||
        fsconfig(context, FSCONFIG_SET_STRING, "mode", "0755", 0) != 0 ||
        fsconfig(context, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) != 0) {
        return errno;
    }
    b->root_fd = fsmount(context, FSMOUNT_CLOEXEC, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV);
    if (b->root_fd < 0) {
        return errno;
    }
    (void)close(context);
    return root_enter(b->root_fd);
}

static int do_WRITABLE_ROOT(struct walls_builder *, const struct plan_step *s)
{
    const int error = root_enter(s->resource);
    (void)close(s->resource);
    return error;
}

/* pivot_root(2), "pivot_root(".", ".")": the old root lies on top of the new one until it is
 * detached; paths from "/" already start in the new one. */
static int do_PIVOT(struct walls_builder *, const struct plan_step *)
{
    return errno_of(syscall(SYS_pivot_root, ".", "."));
}

static int do_DIR(struct walls_builder *, const struct plan_step *s)
{
    return mkdir(s->path, 0755) == 0 || errno == EEXIST ? 0 : errno;
}

static int do_LINK(struct walls_builder *, const struct plan_step *s)
{
    return errno_of(symlink(s->text, s->path));
}

static int do_FILE(struct walls_builder *, const struct plan_step *s)
{
    const struct bytes text = bytes_of(s->text, strlen(s->text));
    const int flags = O_CREAT | O_EXCL | O_NOFOLLOW;
    return file_write_path(AT_FDCWD, s->path, flags, 0644, text) ? 0 : errno;
}

static int make_mount_point(const struct plan_step *s)
{
    if ((s->flags & STEP_TARGET_FILE) == 0) {
        return mkdir(s->path, 0755) == 0 || errno == EEXIST ? 0 : errno;
    }
    int fd = open(s->path, O_RDONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0644);
    if (fd < 0) {
        return errno;
    }
    (void)close(fd);
    return 0;
}

/* ELOOP: the path contains a symbolic link. */
static int links_refuse(const char *path)
{
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};
    int fd = (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    return fd < 0 ? errno : errno_of(close(fd));
}

static int tree_attach(struct walls_builder *b, int tree, const char *path)
{
    if (strcmp(path, RESTORER_FOLDER) == 0) {
        b->restorer_folder_fd = fcntl(tree, F_DUPFD_CLOEXEC, HIGH_FD);
    }
    return errno_of(move_mount(tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH));
}

static int do_ATTACH(struct walls_builder *b, const struct plan_step *s)
{
    int tree = b->trees[s->tree];
    if (tree < 0) {
        return (s->flags & STEP_OPTIONAL) != 0 ? 0 : ENOENT;
    }
    int error = make_mount_point(s);
    if (error == 0 && (s->flags & STEP_NO_LINKS) != 0) {
        error = links_refuse(s->path);
    }
    if (error == 0) {
        error = tree_attach(b, tree, s->path);
    }
    (void)close(tree);
    b->trees[s->tree] = -1;
    return error;
}

static int do_TMPFS(struct walls_builder *, const struct plan_step *s)
{
    return errno_of(mount("tmpfs", s->path, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, s->text));
}

/* skep-cell gets a mount of its own, which stays writable. */
static int do_SECRETS(struct walls_builder *b, const struct plan_step *s)
{
    const char packet = WALLS_SECRETS;
    struct mount_attr attributes = {.attr_set =
                                        (s->flags & STEP_ALLOW_WRITE) == 0 ? MOUNT_ATTR_RDONLY : 0};
    int error = do_TMPFS(b, s);
    int fd = error != 0 ? -1 : open_tree(AT_FDCWD, s->path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (fd < 0) {
        return error != 0 ? error : errno;
    }
    error = errno_of(mount_setattr(AT_FDCWD, s->path, 0, &attributes, sizeof attributes));
    if (error == 0) {
        error = fd_packet_send(b->w->order_fd, bytes_of(&packet, 1), &fd, 1);
    }
    (void)close(fd);
    return error;
}

/* The kernel creates a /proc only while the host's is still mounted. */
static int do_OPEN_PROC(struct walls_builder *b, const struct plan_step *s)
{
    return system_files_open(&b->system, s->spec);
}

static int do_SYS(struct walls_builder *b, const struct plan_step *)
{
    return system_files_mount_sys(&b->system, HIGH_FD);
}

static int do_HOSTS(struct walls_builder *b, const struct plan_step *s)
{
    return hosts_file_open(&b->hosts, s->spec, b->system.sources_fd, HIGH_FD);
}

static int do_PROC(struct walls_builder *b, const struct plan_step *s)
{
    return system_files_mount_proc(&b->system, s->spec);
}

static int do_PROC_FINISH(struct walls_builder *b, const struct plan_step *s)
{
    return system_files_finish(&b->system, s->cpu_millis, (s->flags & STEP_GPU) != 0);
}

static int do_DROP_OLD_ROOT(struct walls_builder *, const struct plan_step *)
{
    if (umount2(".", MNT_DETACH) != 0) {
        return errno;
    }
    return errno_of(chdir("/"));
}

static int do_ROOT_READONLY(struct walls_builder *b, const struct plan_step *)
{
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID |
                                                MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC};
    int error =
        errno_of(mount_setattr(b->root_fd, "", AT_EMPTY_PATH, &attributes, sizeof attributes));
    (void)close(b->root_fd);
    return error;
}

static int do_READONLY(struct walls_builder *, const struct plan_step *s)
{
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_RDONLY};
    return errno_of(mount_setattr(AT_FDCWD, s->path, 0, &attributes, sizeof attributes));
}

int walls_loopback_up(void)
{
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    struct ifreq request = {.ifr_name = "lo", .ifr_flags = IFF_UP | IFF_LOOPBACK};
    int error = errno_of(ioctl(fd, SIOCSIFFLAGS, &request));
    (void)close(fd);
    return error;
}

/* Nobody else has ports in the cell's network, so that none need a right. Where the setting cannot
 * be written, those below 1024 stay closed. */
void walls_ports_open(void)
{
    (void)file_write_setting(AT_FDCWD, "/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
}

static int do_LOOPBACK(struct walls_builder *, const struct plan_step *)
{
    walls_ports_open();
    return walls_loopback_up();
}

/* A mount that another volume hides is left out. */
static int do_OWN_MOUNT(struct walls_builder *b, const struct plan_step *s)
{
    struct statx top;
    if (b->own_mounts.count < OWN_MOUNTS_MAX && links_refuse(s->path) == 0 &&
        statx(AT_FDCWD, s->path, AT_SYMLINK_NOFOLLOW, STATX_MNT_ID, &top) == 0 &&
        (top.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
        b->own_mounts.ids[b->own_mounts.count++] = top.stx_mnt_id;
    }
    return 0;
}

static int do_HOSTNAME(struct walls_builder *b, const struct plan_step *s)
{
    hosts_file_finish(&b->hosts, s->text);
    if (sethostname(s->text, strlen(s->text)) != 0) {
        return errno;
    }
    return errno_of(setdomainname("(none)", 6));
}

/* An image chooses the path, which must not lead to a descriptor of this process. */
static int do_WORKDIR(struct walls_builder *, const struct plan_step *s)
{
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_NO_MAGICLINKS};
    const int fd = (int)syscall(SYS_openat2, AT_FDCWD, s->path, &how, sizeof how);
    return fd < 0 || fchdir(fd) != 0 ? errno : errno_of(close(fd));
}

static int do_STDIO(struct walls_builder *b, const struct plan_step *s)
{
    /* Out of the way of what the program will have first. */
    b->report_fd = fcntl(b->w->report_fd, F_DUPFD_CLOEXEC, HIGH_FD);
    b->log_fd = fcntl(b->w->log_fd, F_DUPFD_CLOEXEC, HIGH_FD);
    b->channel_fd = fcntl(b->w->channel_fd, F_DUPFD_CLOEXEC, HIGH_FD);
    b->sentry_fd = fcntl(b->w->sentry_fd, F_DUPFD_CLOEXEC, HIGH_FD);
    b->order_fd = fcntl(b->w->order_fd, F_DUPFD_CLOEXEC, HIGH_FD);
    int null_fd = open(s->path, O_RDONLY | O_CLOEXEC);
    if (b->report_fd < 0 || b->log_fd < 0 || b->channel_fd < 0 || b->sentry_fd < 0 ||
        b->order_fd < 0 || null_fd < 0) {
        int error = errno;
        b->report_fd = b->report_fd < 0 ? b->w->report_fd : b->report_fd;
        return error;
    }
    if (dup2(null_fd, STDIN_FILENO) < 0 || dup2(b->log_fd, STDOUT_FILENO) < 0 ||
        dup2(b->log_fd, STDERR_FILENO) < 0 || dup2(b->channel_fd, RUNNER_FD) < 0) {
        return errno;
    }
    return close_range(RUNNER_FD + 1, HIGH_FD - 1, 0) != 0
               ? errno
               : errno_of(close_range(HIGH_FD, ~0U, CLOSE_RANGE_CLOEXEC));
}

/* The working directory is still the root. */
static int do_MOUNT_POINT(struct walls_builder *b, const struct plan_step *s)
{
    struct stat st;
    return fstat(b->given.fds[s->tree], &st) != 0
               ? errno
               : writable_root_point(AT_FDCWD, s->path, !S_ISDIR(st.st_mode));
}

/* Over what the blank cell has there. */
static int do_COVER(struct walls_builder *b, const struct plan_step *s)
{
    int tree = b->given.fds[s->tree];
    int error = tree_attach(b, tree, s->path);
    (void)close(tree);
    b->given.fds[s->tree] = -1;
    return error == 0 && b->ruleset_fd >= 0 ? landlock_guest_add(b->ruleset_fd, s->path) : error;
}

static int do_RESIZE(struct walls_builder *, const struct plan_step *s)
{
    return errno_of(
        mount(nullptr, s->path, nullptr, MS_REMOUNT | MS_NOSUID | MS_NODEV | MS_NOEXEC, s->text));
}

static int do_TMP_EXEC(struct walls_builder *b, const struct plan_step *s)
{
    struct mount_attr attributes = {.attr_clr = MOUNT_ATTR_NOEXEC};
    int error = errno_of(mount_setattr(AT_FDCWD, s->path, 0, &attributes, sizeof attributes));
    return error == 0 && b->ruleset_fd >= 0 ? landlock_guest_add(b->ruleset_fd, s->path) : error;
}

static int do_TERMINALS(struct walls_builder *, const struct plan_step *s)
{
    return errno_of(mount("devpts", s->path, "devpts", MS_NOSUID | MS_NOEXEC, s->text));
}

/* Gives the runner the descriptors of common/runner/workstation.h. */
static int do_WORKSTATION(struct walls_builder *b, const struct plan_step *)
{
    const int context = fsopen("proc", FSOPEN_CLOEXEC);
    if (context < 0 || fsconfig(context, FSCONFIG_SET_STRING, "subset", "pid", 0) != 0 ||
        fsconfig(context, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) != 0) {
        return errno;
    }
    const int low =
        fsmount(context, FSMOUNT_CLOEXEC, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC);
    const int proc = low < 0 ? -1 : fcntl(low, F_DUPFD_CLOEXEC, HIGH_FD);
    if (proc < 0 ||
        (b->ruleset_fd >= 0 && !landlock_allow(b->ruleset_fd, proc, LANDLOCK_WRITE_FILE)) ||
        dup2(proc, WORKSTATION_PROC_FD) < 0) {
        return errno;
    }
    return errno_of(dup2(b->order_fd, WORKSTATION_SUPERVISOR_FD));
}

/* State and memory, as the only descriptors beside the runner's; and its clock. */
static int do_SNAPSHOT(struct walls_builder *b, const struct plan_step *)
{
    int high[SNAPSHOT_FDS];
    const int *given = b->given.fds + b->covers_count;
    for (int i = 0; i < SNAPSHOT_FDS; i++) {
        high[i] = fcntl(given[i], F_DUPFD_CLOEXEC, HIGH_FD);
        if (high[i] < 0) {
            return errno;
        }
    }
    for (int i = 0; i < SNAPSHOT_FDS; i++) {
        if (dup2(high[i], SNAPSHOT_FD + i) < 0) {
            return errno;
        }
    }
    int error = errno_of(close_range(SNAPSHOT_FD + SNAPSHOT_FDS, ~0U, CLOSE_RANGE_CLOEXEC));
    return error != 0 ? error : clock_catch_up(SNAPSHOT_FD);
}

/* What the caller itself may not have the cell does not get either: raising takes a capability
 * outside. */
static int do_RLIMIT(struct walls_builder *, const struct plan_step *s)
{
    struct rlimit now;
    if (getrlimit((__rlimit_resource_t)s->resource, &now) != 0) {
        return errno;
    }
    rlim_t value = s->value < now.rlim_max ? s->value : now.rlim_max;
    struct rlimit limit = {.rlim_cur = s->soft != 0 && s->soft < value ? s->soft : value,
                           .rlim_max = value};
    return errno_of(setrlimit((__rlimit_resource_t)s->resource, &limit));
}

static int do_SECUREBITS(struct walls_builder *, const struct plan_step *s)
{
    const int error = restorer_rights_reserve();
    return error != 0 ? error : errno_of(prctl(PR_SET_SECUREBITS, s->value, 0, 0, 0));
}

static int do_BOUNDING(struct walls_builder *, const struct plan_step *s)
{
    for (unsigned long cap = 0; cap < 64; cap++) {
        if ((s->value >> cap & 1) == 0 && prctl(PR_CAPBSET_DROP, cap, 0, 0, 0) != 0) {
            return errno == EINVAL && cap > CAP_AUDIT_READ ? 0 : errno;
        }
    }
    return 0;
}

static int do_CAPABILITIES(struct walls_builder *, const struct plan_step *s)
{
    return restorer_rights_settle((uint32_t)s->value, (s->flags & STEP_RESTORED) != 0);
}

static int do_NO_NEW_PRIVILEGES(struct walls_builder *, const struct plan_step *)
{
    return errno_of(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0));
}

/* After the last change of credentials, which would clear it. A parent that is gone already no
 * longer holds the other end of the report pipe. */
static int do_PARENT_DEATH(struct walls_builder *b, const struct plan_step *)
{
    if (prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) != 0) {
        return errno;
    }
    struct pollfd report = {.fd = b->report_fd, .events = POLLOUT};
    if (poll(&report, 1, 0) < 0) {
        return errno;
    }
    return (report.revents & POLLERR) != 0 ? ECANCELED : 0;
}

static int do_LANDLOCK_RULES(struct walls_builder *b, const struct plan_step *)
{
    int ruleset = -1;
    int error = landlock_guest_open(&ruleset);
    if (error != 0) {
        return error;
    }
    b->ruleset_fd = fcntl(ruleset, F_DUPFD_CLOEXEC, HIGH_FD);
    error = errno_of(b->ruleset_fd);
    (void)close(ruleset);
    return error;
}

static int do_LANDLOCK_WRITE(struct walls_builder *b, const struct plan_step *s)
{
    return landlock_guest_write(b->ruleset_fd, s->path);
}

static int do_LANDLOCK_EXEC(struct walls_builder *b, const struct plan_step *s)
{
    return b->ruleset_fd >= 0 ? landlock_guest_add(b->ruleset_fd, s->path) : 0;
}

static int do_LANDLOCK(struct walls_builder *b, const struct plan_step *)
{
    return landlock_guest_enter(b->ruleset_fd, landlock_abi());
}

/* Python finds its library and its virtual environment by argv[0]. */
static int do_SEARCH(struct walls_builder *b, const struct plan_step *s)
{
    static char found[PATH_MAX];
    b->program = b->plan.args[0] = found;
    return program_search(s->path, b->plan.env, found) ? 0 : ENOENT;
}

/* The calls between this step and the exec must be native. From Linux 5.19, a call that the sentry
 * has received ends before a signal is taken. On older kernels, the sentry may answer it twice. */
static int do_FILTER(struct walls_builder *b, const struct plan_step *s)
{
    const struct filter *f =
        filter_choose((s->flags & STEP_GPU) != 0, (s->flags & STEP_RESTORED) != 0,
                      (s->flags & STEP_INTERFACES) != 0, (s->flags & STEP_TERMINAL) != 0);
    struct sock_fprog program = {
        .len = f->size,
        .filter = (struct sock_filter *)(uintptr_t)f->code,
    };
    if (f->restored && personality(ADDR_COMPAT_LAYOUT) < 0) { /* restored_memory.h */
        return errno;
    }
    struct sentry_cell cell = {
        .kind = f->restored ? SENTRY_RESTORED : SENTRY_PLAIN,
        .has_directories = (s->flags & STEP_DIRECTORIES) != 0,
        .is_step = (s->flags & STEP_OF_BUILD) != 0,
        .notes_lookups = (s->flags & STEP_LOOKUPS) != 0,
        .cpu_millis = s->cpu_millis,
        .memory_bytes = s->value,
        .own_mounts = b->own_mounts,
    };
    if ((s->flags & STEP_NO_SET_ID) != 0) {
        program = volume_set_id_filter(f);
    }
    if (cell.notes_lookups) {
        program = lookups_filter(program);
    }
    unsigned long flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    int listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (listener < 0 && errno == EINVAL) {
        cell.interruptible = true;
        listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                                SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
    }
    if (listener < 0) {
        return errno;
    }
    const int error = fd_packet_send(b->sentry_fd, bytes_of(&cell, sizeof cell), &listener, 1);
    (void)close(listener);
    return error; /* sentry_fd ends with the exec, and tells of it. */
}

static int do_EXEC(struct walls_builder *b, const struct plan_step *s)
{
    const char ready = WALLS_READY;
    if (write(b->report_fd, &ready, 1) != 1) {
        return errno;
    }
    if (strcmp(s->path, RESTORER_FOLDER "/" RESTORER_NAME) == 0) {
        return errno_of(syscall(SYS_execveat, b->restorer_folder_fd, RESTORER_NAME, b->plan.args,
                                b->plan.env, 0));
    }
    (void)execve(b->program != nullptr ? b->program : s->path, b->plan.args, b->plan.env);
    return errno;
}

static step_function *const functions[STEP_KINDS_COUNT_] = {
#define STEP_FUNCTION_ROW(name, text) [STEP_##name] = do_##name,
    STEP_KINDS(STEP_FUNCTION_ROW)
#undef STEP_FUNCTION_ROW
};

/* As a fresh program expects them: skep-cell began with them so (cell_client.c), and ignores one
 * since (instance_folder.c). Asking for each would be sixty calls. */
static void reset_signals(void)
{
    (void)signal(SIGPIPE, SIG_DFL);
    sigset_t none;
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, nullptr);
}

/* A parent that has gone closes its end: then nothing is to be built. */
static void go_await(const struct walls *w)
{
    char go = 0;
    if (read(w->order_fd, &go, 1) != 1) {
        _exit(EXIT_CODE_SETUP);
    }
}

/* The sentry can enter the root, and has this memory to itself until it is done. One that has ended
 * needs it no more. */
static void sentry_let(const struct walls_builder *b)
{
    char ready = WALLS_READY;
    (void)fd_packet_send(b->sentry_fd, bytes_of(&ready, 1), &b->system.sources_fd, 1);
    (void)close(b->system.sources_fd);
    (void)!read(b->sentry_fd, &ready, 1);
}

static void order_await(struct walls_builder *b)
{
    struct walls_order order;
    if (fd_packet_receive(b->order_fd, &order, sizeof order, 0, &b->given) !=
        (ssize_t)sizeof order) {
        _exit(EXIT_CODE_SETUP);
    }
    b->plan = order.plan;
    b->covers_count = order.covers_count;
}

void walls_report_text(const struct walls_report *report, char *out, size_t size)
{
    const char *name =
        report->step < STEP_KINDS_COUNT_ ? step_name((enum step_kind)report->step) : "?";
    int path_size = (int)strnlen(report->path, sizeof report->path);
    if (report->step == STEP_SEARCH) {
        (void)snprintf(out, size, "%.*s " PROGRAM_NOT_FOUND_TEXT, path_size, report->path);
        return;
    }
    if (report->step == STEP_OPEN_STACK && report->error == ENODEV) {
        (void)snprintf(out, size, "the node's kernel has no overlayfs; run modprobe overlay there");
        return;
    }
    (void)snprintf(out, size, "step %s%s%.*s: %s", name, path_size > 0 ? " " : "", path_size,
                   report->path,
                   report->step == STEP_ATTACH && report->error == ELOOP
                       ? "is behind a symbolic link in the image"
                       : strerror(report->error));
}

void walls_build(const struct walls *w)
{
    static struct walls_builder b;
    static int trees[PLAN_TREES_MAX]; /* Most of its pages are never touched. */
    b = (struct walls_builder){.w = w,
                               .trees = trees,
                               .plan = *w->plan,
                               .root_fd = -1,
                               .restorer_folder_fd = -1,
                               .report_fd = w->report_fd,
                               .ruleset_fd = -1};
    CHECK(b.plan.trees_count <= PLAN_TREES_MAX);
    go_await(w);
    (void)setsid();
    (void)umask(022);
    reset_signals();
    for (size_t i = 0; i < b.plan.count; i++) {
        if (i == b.plan.ahead) {
            sentry_let(&b);
            order_await(&b);
        }
        const struct plan_step *s = &b.plan.steps[i];
        int error = functions[s->kind](&b, s);
        if (error != 0) {
            struct walls_report report = {.step = s->kind, .error = error};
            (void)snprintf(report.path, sizeof report.path, "%s",
                           s->path != nullptr ? s->path : "");
            (void)!write(b.report_fd, &report, sizeof report);
            break;
        }
    }
    _exit(EXIT_CODE_SETUP);
}
