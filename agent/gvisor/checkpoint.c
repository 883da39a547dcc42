#include "agent/gvisor/checkpoint.h"

#include "agent/cell/common/instance_folder.h"
#include "agent/gvisor/runsc.h"
#include "agent/gvisor/sandbox.h"
#include "agent/snapshot/format/runsc_image.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/pidfd.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#define IMAGE_FILE "checkpoint.img" /* runsc's name for it */
static_assert(RUNSC_FD == 3, "the texts say so");

static struct status fail(struct errmsg *msg, const char *what)
{
    return status_fail(msg, status_from_errno(errno), "%s: %s", what, strerror(errno));
}

struct status checkpoint_link(struct errmsg *msg)
{
    return symlink("/proc/self/fd/3", IMAGE_FILE) == 0 ? status_ok() : fail(msg, IMAGE_FILE);
}

/* A folder in memory that no path leads to. */
static struct status folder_make(uint64_t bytes_max, int *out, struct errmsg *msg)
{
    char size[32];
    (void)snprintf(size, sizeof size, "%" PRIu64, bytes_max);
    AUTO_CLOSE int context = fsopen("tmpfs", FSOPEN_CLOEXEC);
    if (context < 0 || fsconfig(context, FSCONFIG_SET_STRING, "size", size, 0) != 0 ||
        fsconfig(context, FSCONFIG_SET_STRING, "mode", "0700", 0) != 0 ||
        fsconfig(context, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) != 0) {
        return fail(msg, "create a tmpfs");
    }
    *out = fsmount(context, FSMOUNT_CLOEXEC, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV);
    return *out >= 0 ? status_ok() : fail(msg, "create a tmpfs");
}

/* What follows this is what the function has to change: "endpoint cannot be saved in connected
 * state: local 100.64.0.2:34567, remote 192.0.2.7:5432:". */
static const char refusal[] = "unsupported networking state: ";
/* Debian 12's runsc ends its description of a listener with this. */
static const char watched[] = "endpoint still has waiters upon save";

static struct status refused(char *why, struct errmsg *msg)
{
    size_t size = strlen(why);
    while (size > 0 && (why[size - 1] == ':' || why[size - 1] == ' ')) {
        why[--size] = '\0';
    }
    return status_fail(msg, STATUS_UNSUPPORTED, "%s", why);
}

/* The sandbox ends once it is written, or cannot be; its first process then, and with that all in
 * its namespace, runsc checkpoint too. So the first process waits until that one has said how it
 * went. */
static struct status runsc_checkpoint(int pidfd, int folder_fd, struct errmsg *msg)
{
    /* Large, and the program has one thread. */
    static struct cell_spec spec;
    static char said[RUNSC_SAID_BYTES];
    TRY(instance_folder_read_spec(SANDBOX_SPEC, &spec, msg));
    /* Without compression newer ones write the memory to two more files; older ones know none. */
    const char *const args[] = {spec.runsc,
                                SANDBOX_ROOT,
                                "checkpoint",
                                "--image-path=/proc/self/fd/3",
                                "--compression=flate-best-speed",
                                spec.instance,
                                nullptr};
    const char *const older[] = {spec.runsc,    SANDBOX_ROOT,
                                 "checkpoint",  "--image-path=/proc/self/fd/3",
                                 spec.instance, nullptr};
    struct status s = pidfd_send_signal(pidfd, SIGSTOP, nullptr, 0) == 0
                          ? runsc_ask(args, folder_fd, said, msg)
                          : fail(msg, "stop the sandbox");
    if (!status_is_ok(s) && strstr(said, "not defined: -compression") != nullptr) {
        s = runsc_ask(older, folder_fd, said, msg);
    }
    (void)pidfd_send_signal(pidfd, SIGCONT, nullptr, 0);
    cell_spec_close(&spec);
    if (!status_is_ok(s) && strstr(said, watched) != nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "this runsc cannot save a TCP socket that epoll watches; listen on "
                           "$SKEP_SOCKET instead, or install a newer runsc");
    }
    char *why = status_is_ok(s) ? nullptr : strstr(said, refusal);
    return why == nullptr ? s : refused(why + strlen(refusal), msg);
}

/* The memory of the first file counted for the sandbox, that of the second is the caller's. */
static struct status image_copy(int folder_fd, int memory_fd, struct errmsg *msg)
{
    struct stat st;
    AUTO_CLOSE int fd = openat(folder_fd, IMAGE_FILE, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return fail(msg, IMAGE_FILE);
    }
    for (off_t left = st.st_size; left > 0;) {
        ssize_t n = sendfile(memory_fd, fd, nullptr, (size_t)left);
        if (n <= 0) {
            return fail(msg, "copy " IMAGE_FILE);
        }
        left -= n;
    }
    return status_ok();
}

struct status checkpoint_write(pid_t pid, int state_fd, int memory_fd, uint64_t bytes_max,
                               struct errmsg *msg)
{
    AUTO_CLOSE int folder_fd = -1;
    AUTO_CLOSE int pidfd = pidfd_open(pid, 0);
    if (pidfd < 0 || !sandbox_enter(pidfd)) {
        return fail(msg, "enter the sandbox");
    }
    TRY(folder_make(bytes_max, &folder_fd, msg));
    TRY(runsc_checkpoint(pidfd, folder_fd, msg));
    TRY(image_copy(folder_fd, memory_fd, msg));
    struct bytes state = bytes_of(RUNSC_IMAGE_STATE, strlen(RUNSC_IMAGE_STATE));
    return file_write(state_fd, state) ? status_ok() : fail(msg, "the state");
}
