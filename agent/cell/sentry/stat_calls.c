/* Asking about names. The kernel's own look-up does the work below the sentry's root, which is the
 * cell's; it follows no link of /proc but the asking process's own. */
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/where.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STAT_FLAGS = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_EMPTY_PATH };

/* 0: the look-up is to be made again. */
static int again(const struct call *c, struct where *w, int error, int flags)
{
    return where_again(&c->guest, w, -error, (flags & AT_SYMLINK_NOFOLLOW) == 0) ? 0 : -error;
}

static void link_stat(struct stat *st, const struct where *w)
{
    st->st_mode = S_IFLNK | 0777;
    st->st_size = 0;
    st->st_nlink = 1;
    (void)w;
}

static struct answer stat_at(const struct call *c, int dirfd, uint64_t path, uint64_t out,
                             int flags)
{
    struct where w;
    struct stat st;
    if ((flags & ~STAT_FLAGS) != 0) {
        return answer(-EINVAL);
    }
    int error = where_find(&c->guest, dirfd, path, &w);
    while (error == 0 &&
           syscall(SYS_newfstatat, w.dirfd, w.path, &st, where_flags(&w, flags)) != 0) {
        error = again(c, &w, errno, flags);
    }
    if (error == 0 && w.linked && (flags & AT_SYMLINK_NOFOLLOW) != 0) {
        link_stat(&st, &w);
    }
    where_close(&w);
    return answer(error == 0 ? guest_write(&c->guest, out, &st, sizeof st) : error);
}

struct answer call_stat(struct sentry *s, const struct call *c)
{
    (void)s;
    return stat_at(c, AT_FDCWD, c->a[0], c->a[1], 0);
}

struct answer call_lstat(struct sentry *s, const struct call *c)
{
    (void)s;
    return stat_at(c, AT_FDCWD, c->a[0], c->a[1], AT_SYMLINK_NOFOLLOW);
}

struct answer call_newfstatat(struct sentry *s, const struct call *c)
{
    (void)s;
    return stat_at(c, (int)c->a[0], c->a[1], c->a[2], (int)c->a[3]);
}

struct answer call_statx(struct sentry *s, const struct call *c)
{
    (void)s;
    struct where w;
    struct statx st;
    int error = where_find(&c->guest, (int)c->a[0], c->a[1], &w);
    while (error == 0 && syscall(SYS_statx, w.dirfd, w.path, where_flags(&w, (int)c->a[2]),
                                 (unsigned)c->a[3], &st) != 0) {
        error = again(c, &w, errno, (int)c->a[2]);
    }
    if (error == 0 && w.linked && (c->a[2] & AT_SYMLINK_NOFOLLOW) != 0) {
        st.stx_mode = S_IFLNK | 0777;
        st.stx_size = 0;
        st.stx_nlink = 1;
    }
    where_close(&w);
    return answer(error == 0 ? guest_write(&c->guest, c->a[4], &st, sizeof st) : error);
}

static struct answer access_at(const struct call *c, int dirfd, uint64_t path, int mode, int flags)
{
    struct where w;
    int error = where_find(&c->guest, dirfd, path, &w);
    while (error == 0 && syscall(SYS_faccessat2, w.dirfd, w.path, mode, flags) != 0) {
        error = again(c, &w, errno, flags);
    }
    where_close(&w);
    return answer(error);
}

struct answer call_access(struct sentry *s, const struct call *c)
{
    (void)s;
    return access_at(c, AT_FDCWD, c->a[0], (int)c->a[1], 0);
}

struct answer call_faccessat(struct sentry *s, const struct call *c)
{
    (void)s;
    return access_at(c, (int)c->a[0], c->a[1], (int)c->a[2], 0);
}

struct answer call_faccessat2(struct sentry *s, const struct call *c)
{
    (void)s;
    return access_at(c, (int)c->a[0], c->a[1], (int)c->a[2], (int)c->a[3]);
}

static struct answer readlink_at(const struct call *c, int dirfd, uint64_t path, uint64_t out,
                                 int64_t size)
{
    struct where w;
    char text[GUEST_PATH_BYTES];
    if (size <= 0) {
        return answer(-EINVAL);
    }
    size_t max = (uint64_t)size < sizeof text ? (size_t)size : sizeof text;
    int64_t n = where_find(&c->guest, dirfd, path, &w);
    if (n == 0 && w.linked) {
        n = (int64_t)strlen(w.link);
        n = (uint64_t)n < max ? n : (int64_t)max;
        memcpy(text, w.link, (size_t)n);
    } else if (n == 0 && w.made_fd >= 0) {
        n = -EINVAL;
    } else if (n == 0) {
        do {
            n = readlinkat(w.dirfd, w.path, text, max);
            n = n < 0 ? -errno : n;
        } while (n < 0 && where_again(&c->guest, &w, (int)n, false));
    }
    where_close(&w);
    if (n > 0) {
        int error = guest_write(&c->guest, out, text, (size_t)n);
        n = error < 0 ? error : n;
    }
    return answer(n);
}

struct answer call_readlink(struct sentry *s, const struct call *c)
{
    (void)s;
    return readlink_at(c, AT_FDCWD, c->a[0], c->a[1], (int)c->a[2]);
}

struct answer call_readlinkat(struct sentry *s, const struct call *c)
{
    (void)s;
    return readlink_at(c, (int)c->a[0], c->a[1], c->a[2], (int)c->a[3]);
}

/* Of files that only the cell has, everything is told; the others may be the machine's or those of
 * other cells, and who opens them when is not for this one: it hears of their end. */
static int watch_mask(int fd, uint32_t *mask)
{
    struct stat st;
    struct statfs fs;
    if (fstat(fd, &st) != 0 || fstatfs(fd, &fs) != 0) {
        return -errno;
    }
    bool own = (fs.f_flags & ST_RDONLY) == 0 && (S_ISDIR(st.st_mode) || S_ISREG(st.st_mode));
    *mask = own ? *mask : (*mask & ~(uint32_t)IN_ALL_EVENTS) | IN_DELETE_SELF;
    return 0;
}

/* The call has no form with a descriptor: what was judged is named by the machine's /proc. */
static int watch(const struct sentry *s, int watches, int fd, uint32_t mask)
{
    char name[32];
    int root = openat(AT_FDCWD, "/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    int result = root < 0 ? -errno : watch_mask(fd, &mask);
    if (result == 0) {
        (void)snprintf(name, sizeof name, "self/fd/%d", fd);
        result = fchdir(s->proc_fd) == 0
                     ? inotify_add_watch(watches, name, mask & ~(uint32_t)IN_DONT_FOLLOW)
                     : -1;
        result = result < 0 ? -errno : result;
        result = fchdir(root) == 0 ? result : -errno;
    }
    if (root >= 0) {
        (void)close(root);
    }
    return result;
}

struct answer call_inotify_add_watch(struct sentry *s, const struct call *c)
{
    struct where w;
    uint32_t mask = (uint32_t)c->a[2];
    if (s->interruptible && (mask & IN_MASK_CREATE) != 0) {
        return answer(-EINVAL); /* It cannot be repeated, and Landlock would not confine it. */
    }
    int error = where_find(&c->guest, AT_FDCWD, c->a[1], &w);
    uint64_t follow = (mask & IN_DONT_FOLLOW) != 0 ? O_NOFOLLOW : 0;
    int fd = error < 0 ? error : where_open_linked(&c->guest, &w, O_PATH | follow);
    where_close(&w);
    if (fd < 0) {
        return answer(fd);
    }
    int watches = guest_take_fd(&c->guest, (int)c->a[0]);
    int result = watches < 0 ? watches : watch(s, watches, fd, mask);
    if (watches >= 0) {
        (void)close(watches);
    }
    (void)close(fd);
    return answer(result);
}
