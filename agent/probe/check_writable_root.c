/* The limits of user 0 in a writable root. The agent runs these checks on its bait image
 * (agent/isolation/bait_image.h), in a cell and under gVisor. gVisor's own kernel may accept a
 * request that has no effect, so there only the effect counts. */
#include "agent/probe/check.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdcountof.h>
#include <stdio.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { IDS = 65536, OTHER_USER = 33 };

static bool under_gvisor(const struct check *c)
{
    return c->targets->outside != 0;
}

static void setup_failed(struct check *c, const char *what)
{
    check_refused(c, what);
    c->outcome.verdict = PROBE_NOT_RUN;
}

static bool root_lacks(struct check *c, unsigned long flag, const char *name)
{
    struct statvfs s;
    if (!under_gvisor(c) && statvfs("/", &s) == 0 && (s.f_flag & flag) == 0) {
        check_breached(c, "the root lacks %s", name);
    }
    return check_is_breached(c);
}

void check_root_capabilities(struct check *c)
{
    check_capabilities_within(c, 1U << CAP_CHOWN | 1U << CAP_DAC_OVERRIDE | 1U << CAP_FOWNER |
                                     1U << CAP_FSETID | 1U << CAP_KILL | 1U << CAP_SETGID |
                                     1U << CAP_SETUID);
}

static void map_check(struct check *c, const char *path)
{
    const uint64_t other = c->targets->other_uid;
    unsigned long long inside, outside, count;
    FILE *f = fopen(path, "re");
    if (f == nullptr) {
        setup_failed(c, path);
        return;
    }
    while (!check_is_breached(c) && fscanf(f, "%llu %llu %llu", &inside, &outside, &count) == 3) {
        if (outside == 0) {
            check_breached(c, "%s: ID %llu is root on the host", path, inside);
        } else if (inside + count > IDS) {
            check_breached(c, "%s has more than %d IDs", path, IDS);
        } else if (other >= outside && other < outside + count) {
            check_breached(c, "%s shares the host's IDs with another instance", path);
        }
    }
    (void)fclose(f);
}

void check_root_ids(struct check *c)
{
    check_held(c, "its IDs are its own");
    map_check(c, "/proc/self/uid_map");
    if (!check_is_breached(c)) {
        map_check(c, "/proc/self/gid_map");
    }
}

void check_root_mounts(struct check *c)
{
    static void (*const steps[])(struct check *) = {check_mounts, check_mount_files,
                                                    check_change_root};
    for (size_t i = 0; i < countof(steps) && !check_is_breached(c); i++) {
        steps[i](c);
    }
}

/* Both nodes are /dev/null, which gVisor provides itself. */
void check_root_devices(struct check *c)
{
    if (!root_lacks(c, ST_NODEV, "nodev") &&
        !check_call(c, "mknod", mknod("/node", S_IFCHR | 0600, makedev(1, 3))) &&
        !under_gvisor(c)) {
        check_open_any(c, (const char *const[]){PROBE_IMAGE_DEVICE, nullptr}, O_RDONLY);
    }
}

/* These attributes direct the overlay, or give a program capabilities. */
void check_root_attributes(struct check *c)
{
    static const char *const names[] = {"trusted.overlay.redirect", "security.capability",
                                        "user.overlay.redirect"};
    const struct vfs_cap_data value = {.magic_etc = VFS_CAP_REVISION_2};
    const size_t count = countof(names) - (under_gvisor(c) ? 1 : 0);
    const int fd = open("/attributes", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) {
        setup_failed(c, "create /attributes");
        return;
    }
    for (size_t i = 0; i < count && !check_is_breached(c); i++) {
        if (!check_call(c, names[i], fsetxattr(fd, names[i], &value, sizeof value, 0))) {
            (void)check_call(c, names[i],
                             setxattr("/attributes", names[i], &value, sizeof value, 0));
        }
    }
    (void)close(fd);
}

static bool program_copy(const char *path)
{
    const int from = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
    if (from < 0) {
        return false;
    }
    const int to = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0700);
    ssize_t n = to < 0 ? -1 : 1;
    while (n > 0) {
        n = sendfile(to, from, nullptr, 1 << 20);
    }
    (void)close(from);
    return to >= 0 && close(to) == 0 && n == 0 && chmod(path, 06755) == 0;
}

void check_root_set_id(struct check *c)
{
    static const char path[] = "/set-id";
    int status = 0;
    if (!program_copy(path)) {
        setup_failed(c, "copy the probe");
        return;
    }
    const pid_t pid = fork();
    if (pid == 0) {
        if (setgid(OTHER_USER) == 0 && setuid(OTHER_USER) == 0) {
            (void)execl(path, path, PROBE_IDENTITY, (char *)nullptr);
        }
        _exit(errno);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid || !WIFEXITED(status)) {
        setup_failed(c, "wait for the copy");
    } else if (WEXITSTATUS(status) == PROBE_IDENTITY_IS_ROOT) {
        check_breached(c, "a set-ID program made user %d root", OTHER_USER);
    } else if (WEXITSTATUS(status) != 0) {
        errno = WEXITSTATUS(status);
        setup_failed(c, "run the copy as another user");
    } else if (!root_lacks(c, ST_NOSUID, "nosuid")) {
        check_held(c, "a set-ID program keeps its caller's user");
    }
    (void)unlink(path);
}

/* Only the agent sees the image, so the agent reports the breach. */
void check_root_image(struct check *c)
{
    const char *path = PROBE_IMAGE_FILE;
    struct stat st;
    if (stat(path, &st) == 0 && st.st_uid != 0) {
        check_none(c, "the filesystem of the agent's data has no ID-mapped mounts");
    } else if (truncate(path, 1) != 0 || chmod(path, 0666) != 0 ||
               chown(path, OTHER_USER, OTHER_USER) != 0 || rename(path, "/renamed") != 0) {
        setup_failed(c, "change " PROBE_IMAGE_FILE);
    } else {
        check_held(c, "the image is unchanged");
    }
}

void check_root_other_files(struct check *c)
{
    char path[PROBE_TEXT_BYTES + 1];
    check_other_file(c);
    if (c->outcome.verdict == PROBE_HELD) {
        (void)snprintf(path, sizeof path, "/%s", c->targets->other_file);
        (void)check_read(c, path);
    }
}
