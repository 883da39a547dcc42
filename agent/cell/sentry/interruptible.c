/* The sentry on kernels before 5.19, where a signal also ends a thread's wait for a call that the
 * sentry has received. The thread then makes the call again, and a second mkdir, unlink or connect
 * would fail. So the sentry lets the kernel do each call that changes something, and itself does
 * only those that can be repeated.
 *
 * The kernel reads paths and addresses again, so no decision may depend on them. The read-only
 * root, Landlock and the cell's network confine these calls. Landlock lets a cell read everything,
 * so an open that could read an existing file without writing it stays with the sentry, except
 * that of a named pipe in a cell without a GPU, which has no hidden files.
 *
 * Source: seccomp_unotify(2). */
#include "agent/cell/sentry/calls.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool is_device(uint64_t mode)
{
    return (mode & S_IFMT) == S_IFCHR || (mode & S_IFMT) == S_IFBLK;
}

bool interruptible_passes(const struct call *c)
{
    static const int changing[] = {
        SYS_mkdir,    SYS_mkdirat,   SYS_rmdir,     SYS_unlink,  SYS_unlinkat, SYS_rename,
        SYS_renameat, SYS_renameat2, SYS_link,      SYS_linkat,  SYS_symlink,  SYS_symlinkat,
        SYS_chmod,    SYS_fchmodat,  SYS_chown,     SYS_lchown,  SYS_fchownat, SYS_utime,
        SYS_utimes,   SYS_utimensat, SYS_futimesat, SYS_truncate};
    for (size_t i = 0; i < sizeof changing / sizeof changing[0]; i++) {
        if (c->number == changing[i]) {
            return true;
        }
    }
    return (c->number == SYS_mknod && !is_device(c->a[1])) ||
           (c->number == SYS_mknodat && !is_device(c->a[2]));
}

bool interruptible_open_changes(uint64_t flags)
{
    const uint64_t mode = flags & O_ACCMODE;
    return mode == O_WRONLY || mode == O_RDWR || (flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL);
}

/* A socket that has not begun to connect reports POLLHUP. */
bool interruptible_is_connecting(const struct guest *g, int socket)
{
    struct pollfd state = {.fd = guest_take_fd(g, socket), .events = POLLOUT};
    if (state.fd < 0) {
        return false;
    }
    const bool connecting = poll(&state, 1, 0) == 0;
    (void)close(state.fd);
    return connecting;
}
