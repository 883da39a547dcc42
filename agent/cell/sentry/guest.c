#include "agent/cell/sentry/guest.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#ifndef PIDFD_THREAD
#define PIDFD_THREAD O_EXCL
#endif

enum {
    STATUS_BYTES_MAX = 4096,
    CALL_TEXT_BYTES = 256,
    CALL_LOOKS_MAX = 1000, /* a millisecond each, but for the first ones */
    CALL_LOOKS_AT_ONCE = 10,
};

int guest_read(const struct guest *g, uint64_t address, void *out, size_t size)
{
    struct iovec here = {.iov_base = out, .iov_len = size};
    struct iovec there = {.iov_base = (void *)(uintptr_t)address, .iov_len = size};
    ssize_t n = process_vm_readv(g->tid, &here, 1, &there, 1, 0);
    return n == (ssize_t)size ? 0 : -EFAULT;
}

/* The page behind the text may be missing, so no piece crosses the end of a page. */
int guest_read_text(const struct guest *g, uint64_t address, char *out, size_t size)
{
    enum { PIECE_BYTES = 256 };
    for (size_t done = 0; done < size;) {
        size_t piece = PIECE_BYTES - (address + done) % PIECE_BYTES;
        if (piece > size - done) {
            piece = size - done;
        }
        if (guest_read(g, address + done, out + done, piece) != 0) {
            return -EFAULT;
        }
        if (memchr(out + done, '\0', piece) != nullptr) {
            return 0;
        }
        done += piece;
    }
    return -ENAMETOOLONG;
}

int guest_write(const struct guest *g, uint64_t address, const void *data, size_t size)
{
    struct iovec here = {.iov_base = (void *)(uintptr_t)data, .iov_len = size};
    struct iovec there = {.iov_base = (void *)(uintptr_t)address, .iov_len = size};
    if (g->may_have_left && ioctl(g->listener, SECCOMP_IOCTL_NOTIF_ID_VALID, &g->call) != 0) {
        return -EFAULT;
    }
    ssize_t n = process_vm_writev(g->tid, &here, 1, &there, 1, 0);
    return n == (ssize_t)size ? 0 : -EFAULT;
}

int guest_open_own(const struct guest *g, const char *name, int flags)
{
    char path[64];
    (void)snprintf(path, sizeof path, "%d/%s", (int)g->tid, name);
    int fd = openat(g->proc_fd, path, flags | O_CLOEXEC | O_NOCTTY);
    return fd >= 0 ? fd : -errno;
}

int guest_take_fd(const struct guest *g, int fd)
{
    /* A thread of its own right in newer kernels; older ones take a process only. */
    int pidfd = (int)syscall(SYS_pidfd_open, g->tid, PIDFD_THREAD);
    if (pidfd < 0 && errno == EINVAL) {
        struct guest_facts facts;
        int error = guest_facts_read(g, &facts);
        if (error < 0) {
            return error;
        }
        pidfd = (int)syscall(SYS_pidfd_open, facts.process, 0);
    }
    if (pidfd < 0) {
        return -errno;
    }
    int taken = (int)syscall(SYS_pidfd_getfd, pidfd, fd, 0);
    int error = errno;
    (void)close(pidfd);
    return taken >= 0 ? taken : -error;
}

/* The last number of the line that starts with key. */
static bool last_number(const char *text, const char *key, long *out)
{
    const char *line = strstr(text, key);
    if (line == nullptr) {
        return false;
    }
    const char *end = line + 1 + strcspn(line + 1, "\n");
    long value = 0;
    bool digits = false;
    for (const char *at = line + strlen(key); at < end; at++) {
        bool digit = *at >= '0' && *at <= '9';
        if (digit) {
            value = digits ? value * 10 + (*at - '0') : *at - '0';
            if (value > INT32_MAX) {
                return false;
            }
        }
        digits = digit;
        if (!digit && *at != ' ' && *at != '\t') {
            return false;
        }
    }
    *out = value;
    return end > line + strlen(key);
}

int guest_facts_parse(const char *text, struct guest_facts *out)
{
    long process = 0;
    long inner_process = 0;
    long inner_thread = 0;
    /* The name, in the first line, is the process's to choose: looked for behind it. */
    const char *rest = strchr(text, '\n');
    if (rest == nullptr || !last_number(rest, "\nTgid:", &process) ||
        !last_number(rest, "\nNStgid:", &inner_process) ||
        !last_number(rest, "\nNSpid:", &inner_thread)) {
        return -EINVAL;
    }
    *out = (struct guest_facts){
        .process = (pid_t)process,
        .inner_process = (pid_t)inner_process,
        .inner_thread = (pid_t)inner_thread,
    };
    return 0;
}

/* A file of its folder in /proc: how many bytes, or -ESRCH; -EACCES. */
static int text_read(const struct guest *g, const char *name, char *out, size_t size)
{
    int fd = guest_open_own(g, name, O_RDONLY);
    if (fd < 0) {
        return fd == -EACCES ? fd : -ESRCH;
    }
    ssize_t n = read(fd, out, size - 1);
    int error = errno;
    (void)close(fd);
    out[n > 0 ? n : 0] = '\0';
    return n > 0 ? (int)n : n < 0 && error == EPERM ? -EACCES : -ESRCH;
}

int guest_facts_read(const struct guest *g, struct guest_facts *out)
{
    char text[STATUS_BYTES_MAX];
    return text_read(g, "status", text, sizeof text) < 0 ? -ESRCH : guest_facts_parse(text, out);
}

bool guest_has_capability(const struct guest *g, int capability)
{
    static const char key[] = "\nCapEff:";
    char text[STATUS_BYTES_MAX];
    if (text_read(g, "status", text, sizeof text) < 0) {
        return false;
    }
    const char *line = strstr(text, key);
    return line != nullptr && (strtoull(line + strlen(key), nullptr, 16) >> capability & 1) != 0;
}

/* ---- The stack ---- */

int guest_stack_parse(const char *text, uint64_t *out)
{
    uint64_t pointer = 0;
    if (strncmp(text, "running", 7) == 0) {
        return -EAGAIN;
    }
    /* The call's number and its six arguments stand before it. */
    int found = sscanf(text, "%*d %*x %*x %*x %*x %*x %*x %" SCNx64, &pointer);
    *out = found == 1 ? pointer : *out;
    return found == 1 ? 0 : -EINVAL;
}

/* It may still be on its way to sleep, on another processor. */
int guest_stack_read(const struct guest *g, uint64_t *out)
{
    char text[CALL_TEXT_BYTES];
    int error = -EAGAIN;
    for (int i = 0; i < CALL_LOOKS_MAX && error == -EAGAIN; i++) {
        (void)poll(nullptr, 0, i < CALL_LOOKS_AT_ONCE ? 0 : 1);
        int size = text_read(g, "syscall", text, sizeof text);
        error = size < 0 ? size : guest_stack_parse(text, out);
    }
    return error;
}
