#include "agent/cell/system_files.h"

#include "agent/cell/cpu_topology.h"
#include "agent/cell/gpu_files.h"
#include "agent/cell/sentry/made.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"

#include <errno.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/utsname.h>

/* Relative to /sys. */
#define SOURCES ".skep"
#define PROC SOURCES "/proc"
#define CPUS "devices/system/cpu"

static const char *const directories[] = {
    "devices",
    "devices/system",
    CPUS,
    SOURCES,
    (PROC),
    (PROC "/sys"),
    (PROC "/sys/fs"),
    (PROC "/sys/kernel"),
    (PROC "/sys/kernel/random"),
    (PROC "/sys/net"),
    (PROC "/sys/net/core"),
    (PROC "/sys/vm"),
};

/* The kernel's own files in /proc/sys: constants, or values of the cell's namespaces. */
static const char *const settings[] = {
    "fs/file-max",     "fs/nr_open",         "fs/pipe-max-size", "kernel/cap_last_cap",
    "kernel/hostname", "kernel/ngroups_max", "kernel/osrelease", "kernel/ostype",
    "kernel/pid_max",  "kernel/random/uuid", "kernel/shmmax",    "kernel/threads-max",
    "kernel/version",  "net/core/somaxconn", "vm/max_map_count", "vm/overcommit_memory",
};

/* `options` has pairs of a key and a value, and ends with NULL. */
static int filesystem_open(const char *type, const char *const *options)
{
    AUTO_CLOSE int context = fsopen(type, FSOPEN_CLOEXEC);
    bool good = context >= 0 && fsconfig(context, FSCONFIG_SET_STRING, "source", type, 0) == 0;
    for (; good && options[0] != nullptr; options += 2) {
        good = fsconfig(context, FSCONFIG_SET_STRING, options[0], options[1], 0) == 0;
    }
    if (!good || fsconfig(context, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) != 0) {
        return -1;
    }
    return fsmount(context, FSMOUNT_CLOEXEC,
                   MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC);
}

static bool text_put(int dir, const char *path, const char *text)
{
    return file_write_path(dir, path, O_CREAT | O_EXCL, 0444, bytes_of(text, strlen(text)));
}

static void cpu_list_format(uint32_t count, char out[SYSTEM_FILES_CPU_LIST_BYTES])
{
    if (count > 1) {
        (void)snprintf(out, SYSTEM_FILES_CPU_LIST_BYTES, "0-%u\n", count - 1);
    } else {
        (void)snprintf(out, SYSTEM_FILES_CPU_LIST_BYTES, "0\n");
    }
}

static void cpu_list_read(const char *path, char out[SYSTEM_FILES_CPU_LIST_BYTES])
{
    if (!file_read_text(AT_FDCWD, path, 0, out, SYSTEM_FILES_CPU_LIST_BYTES)) {
        cpu_list_format(made_cpus(UINT32_MAX), out);
    }
}

/* Returns the number after the list's last CPU. */
static uint32_t cpu_list_end(const char *list)
{
    const char *last = list;
    for (const char *at = list; *at != '\0'; at++) {
        last = *at == ',' || *at == '-' ? at + 1 : last;
    }
    return (uint32_t)strtoul(last, nullptr, 10) + 1;
}

/* `possible` covers the host's online CPUs, because allocators size tables by it that they index
 * with getcpu(2). The host's own file often has hundreds of empty sockets more. */
static bool cpus_put(struct system_files *f)
{
    char possible[SYSTEM_FILES_CPU_LIST_BYTES];
    cpu_list_read("/sys/" CPUS "/online", f->host_online);
    cpu_list_format(cpu_list_end(f->host_online), possible);
    return text_put(f->sys_fd, CPUS "/possible", possible) &&
           text_put(f->sys_fd, CPUS "/online", "0\n") &&
           linkat(f->sys_fd, CPUS "/online", f->sys_fd, CPUS "/present", 0) == 0;
}

static bool sources_put(int sys)
{
    char text[sizeof(struct utsname)];
    struct utsname host;
    for (size_t i = 0; i < MADE_FILES; i++) {
        char path[64];
        (void)snprintf(path, sizeof path, PROC "/%s", made_name(i));
        if (mknodat(sys, path, S_IFREG | 0644, 0) != 0) { /* The sentry opens it for writing. */
            return false;
        }
    }
    (void)uname(&host);
    (void)snprintf(text, sizeof text, "%s version %s (skep) %s\n", host.sysname, host.release,
                   host.version);
    /* The sentry, which writes in SOURCES, may be another user. The cell's mount is read-only. */
    return text_put(sys, PROC "/version", text) &&
           text_put(sys, PROC "/loadavg", "0.00 0.00 0.00 1/1 1\n") &&
           text_put(sys, PROC "/swaps", "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n") &&
           symlinkat(SYSTEM_FILES_SOURCES "/hidden", sys, SOURCES "/file") == 0 &&
           mkdirat(sys, SOURCES "/directory", 0) == 0 && fchmodat(sys, SOURCES, 0777, 0) == 0;
}

/* Every unmount waits for an RCU grace period. So the writable mount is attached in the host's
 * root, which is unmounted anyway, and the cell gets a copy. */
static int sys_split(struct system_files *f)
{
    f->writable_fd = f->sys_fd;
    if (move_mount(f->writable_fd, "", AT_FDCWD, "/proc", MOVE_MOUNT_F_EMPTY_PATH) != 0) {
        return errno;
    }
    f->sys_fd = open_tree(f->writable_fd, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);
    return f->sys_fd >= 0 ? 0 : errno;
}

int system_files_open(struct system_files *f, const struct cell_spec *spec)
{
    static const char *const sys[] = {"size", "64m", "nr_inodes", "64k", "mode", "0755", nullptr};
    /* hidepid would hide the other users' processes from user 0. */
    const char *const proc[] = {"hidepid", cell_has_users(spec) ? "0" : "2", nullptr};
    f->proc_fd = filesystem_open("proc", proc);
    f->sys_fd = f->proc_fd >= 0 ? filesystem_open("tmpfs", sys) : -1;
    bool good = f->sys_fd >= 0;
    for (size_t i = 0; good && i < countof(directories); i++) {
        good = mkdirat(f->sys_fd, directories[i], 0755) == 0;
    }
    if (!good || !cpus_put(f) || !sources_put(f->sys_fd)) {
        return errno;
    }
    const int error = spec->gpu != 0 ? gpu_files_copy(f->sys_fd, SOURCES) : 0;
    return error != 0 ? error : sys_split(f);
}

static bool read_only_set(const char *path)
{
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_RDONLY};
    return mount_setattr(AT_FDCWD, path, 0, &attributes, sizeof attributes) == 0;
}

static int high_open(int dir, const char *path, int flags, int lowest_fd)
{
    AUTO_CLOSE int fd = openat(dir, path, flags | O_CLOEXEC);
    return fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, lowest_fd);
}

int system_files_mount_sys(struct system_files *f, int lowest_fd)
{
    AUTO_CLOSE int sys = f->sys_fd;
    AUTO_CLOSE int writable = f->writable_fd;
    if (move_mount(sys, "", AT_FDCWD, "/sys", MOVE_MOUNT_F_EMPTY_PATH) != 0) {
        return errno;
    }
    f->sources_fd = high_open(writable, SOURCES, O_PATH, lowest_fd);
    f->cpus_fd = high_open(writable, CPUS, O_PATH, lowest_fd);
    f->online_fd = high_open(writable, CPUS "/online", O_WRONLY, lowest_fd);
    return f->sources_fd >= 0 && f->cpus_fd >= 0 && f->online_fd >= 0 && read_only_set("/sys")
               ? 0
               : errno;
}

/* Unlike mount(2), this follows no link at either end. */
static bool bind_at(int from_dir, const char *from, int to_dir, const char *to)
{
    AUTO_CLOSE int tree = open_tree(
        from_dir, from, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH);
    return tree >= 0 && move_mount(tree, "", to_dir, to, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

static bool entry_stays(const struct dirent *e)
{
    const char *name = e->d_name;
    return name[strspn(name, ".0123456789")] == '\0' || e->d_type == DT_LNK ||
           strcmp(name, "filesystems") == 0;
}

/* User 0 opens any directory whose owner is mapped, so its cover is one that only the host's root
 * may open. */
static int directory_cover_open(const struct cell_spec *spec)
{
    int fd = cell_has_users(spec) ? open("/proc/tty/driver", O_PATH | O_CLOEXEC) : -1;
    return fd >= 0 ? fd : open(SYSTEM_FILES_SOURCES "/directory", O_PATH | O_CLOEXEC);
}

static bool entry_cover(int proc, const struct dirent *e, int own, int cover)
{
    struct statx st;
    if (statx(proc, e->d_name, AT_SYMLINK_NOFOLLOW, 0, &st) != 0) {
        return errno == ENOENT;
    }
    return (st.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0 ||
           bind_at(own, e->d_name, proc, e->d_name) ||
           (errno == ENOENT && bind_at(cover, "", proc, e->d_name));
}

/* Covers the entries that have no cover yet. */
static int entries_cover(int proc, int directory)
{
    AUTO_CLOSE int own = open("/sys/" PROC, O_PATH | O_CLOEXEC);
    AUTO_CLOSE int file = open(SYSTEM_FILES_SOURCES "/file", O_PATH | O_NOFOLLOW | O_CLOEXEC);
    DIR *list = own >= 0 && file >= 0 && directory >= 0 ? folders_list(proc, ".") : nullptr;
    if (list == nullptr) {
        return errno;
    }
    const struct dirent *e = nullptr;
    do {
        errno = 0;
        e = readdir(list);
    } while (e != nullptr &&
             (entry_stays(e) || entry_cover(proc, e, own, e->d_type == DT_DIR ? directory : file)));
    const int error = errno;
    (void)closedir(list);
    return error;
}

/* Returns the size of the listing of /proc, which grows when a kernel module adds an entry. */
static ssize_t listing_bytes(int proc)
{
    char entries[4096];
    ssize_t sum = 0;
    for (ssize_t size = lseek(proc, 0, SEEK_SET) + 1; size > 0; sum += size) {
        size = getdents64(proc, entries, sizeof entries);
    }
    return sum;
}

/* `real` is the kernel's /proc/sys, which is covered by now. A kernel may lack a setting. */
static int settings_mount(const struct system_files *f, int real)
{
    for (size_t i = 0; i < countof(settings); i++) {
        char path[64];
        (void)snprintf(path, sizeof path, "/proc/sys/%s", settings[i]);
        if (mknodat(f->sources_fd, path + 1, S_IFREG | 0444, 0) != 0) {
            return errno;
        }
        if (!bind_at(real, settings[i], AT_FDCWD, path) &&
            (errno != ENOENT || unlinkat(f->sources_fd, path + 1, 0) != 0)) {
            return errno;
        }
    }
    return 0;
}

/* The mounts below /proc inherit the flag read-only from their sources. */
int system_files_mount_proc(struct system_files *f, const struct cell_spec *spec)
{
    AUTO_CLOSE int proc = f->proc_fd;
    AUTO_CLOSE int real = openat(proc, "sys", O_PATH | O_CLOEXEC);
    if (real < 0 || move_mount(proc, "", AT_FDCWD, "/proc", MOVE_MOUNT_F_EMPTY_PATH) != 0 ||
        !read_only_set("/proc")) {
        return errno;
    }
    AUTO_CLOSE int directory = directory_cover_open(spec);
    f->proc_fd = high_open(proc, ".", O_RDONLY, f->sources_fd);
    f->listing_bytes = listing_bytes(f->proc_fd);
    int error = entries_cover(f->proc_fd, directory);
    error = error != 0 ? error : settings_mount(f, real);
    struct mount_attr writable = {.attr_clr = MOUNT_ATTR_RDONLY};
    if (error == 0 && mount_setattr(proc, "", AT_EMPTY_PATH, &writable, sizeof writable) != 0) {
        return errno;
    }
    return error;
}

int system_files_finish(const struct system_files *f, uint32_t cpu_millis, bool gpu)
{
    char own[SYSTEM_FILES_CPU_LIST_BYTES];
    AUTO_CLOSE int fd = f->online_fd;
    AUTO_CLOSE int cpus = f->cpus_fd;
    AUTO_CLOSE int proc = f->proc_fd;
    /* A pre-warmed cell may have waited for hours. */
    if (listing_bytes(proc) != f->listing_bytes) {
        AUTO_CLOSE int cover = openat(proc, "fs", O_PATH | O_CLOEXEC);
        const int error = entries_cover(proc, cover);
        if (error != 0) {
            return error;
        }
    }
    cpu_list_format(made_cpus(cpu_millis), own);
    const char *online = gpu ? f->host_online : own;
    if (!file_write(fd, bytes_of(online, strlen(online))) ||
        !cpu_topology_put(cpus, cpu_list_end(online))) {
        return errno;
    }
    return gpu || read_only_set("/proc") ? 0 : errno;
}

void system_files_hide_net(void)
{
    static const char *const names[] = {"protocols", "ptype",        "rt_acct",
                                        "sockstat",  "softnet_stat", "stat"};
    AUTO_CLOSE int net = open("/proc/self/net", O_PATH | O_CLOEXEC);
    for (size_t i = 0; net >= 0 && i < countof(names); i++) {
        (void)!fchmodat(net, names[i], 0500, 0);
    }
}
