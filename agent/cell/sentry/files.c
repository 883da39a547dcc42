/* Opening. */
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/kernel_files.h"
#include "agent/cell/sentry/where.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

/* As the kernel numbers it: glibc says 0, because every file is large here. */
#define KERNEL_O_LARGEFILE 0100000ULL
#define PATH_FLAGS ((uint64_t)(O_DIRECTORY | O_NOFOLLOW | O_PATH | O_CLOEXEC))

/* O_SYNC has O_DSYNC in it, O_TMPFILE has O_DIRECTORY. */
static const uint64_t flags_known = O_ACCMODE | O_CREAT | O_EXCL | O_NOCTTY | O_TRUNC | O_APPEND |
                                    O_NONBLOCK | O_SYNC | O_ASYNC | O_DIRECT | O_NOFOLLOW |
                                    O_NOATIME | O_CLOEXEC | O_PATH | O_TMPFILE | KERNEL_O_LARGEFILE;

/* In place of an errno. */
enum { MUST_WAIT = INT32_MIN };

struct opening {
    uint64_t flags;
    uint64_t mode;
    uint64_t resolve;
};

static bool makes_file(const struct opening *o)
{
    return (o->flags & O_CREAT) != 0 || (o->flags & O_TMPFILE) == O_TMPFILE;
}

/* What open(2) does with flags and modes that openat2(2) would refuse. */
static struct opening opening_of(uint64_t flags, uint64_t mode)
{
    struct opening o = {.flags = flags & flags_known};
    if ((o.flags & O_PATH) != 0) {
        o.flags &= PATH_FLAGS;
    }
    o.mode = makes_file(&o) ? mode & 07777 : 0;
    return o;
}

/* Applies the rules of kernel_files.h to a file that the sentry has opened. */
static bool is_denied(const struct sentry *s, const struct guest *g, int fd, uint64_t flags)
{
    struct stat st;
    if ((flags & O_ACCMODE) == O_RDONLY) {
        return kernel_files_is_hidden(g, fd);
    }
    return fstat(fd, &st) != 0 ||
           (st.st_dev == s->proc_device && !kernel_files_is_thread_name(g, fd));
}

/* 1: it is a named pipe, whose opening may have to wait; 0: it was opened as asked. */
static int settle(int fd, const struct opening *o)
{
    struct stat st;
    if ((o->flags & (O_PATH | O_NONBLOCK)) != 0) {
        return 0;
    }
    if (fstat(fd, &st) != 0) {
        return -errno;
    }
    if (S_ISFIFO(st.st_mode) && (o->flags & O_ACCMODE) != O_RDWR) {
        return 1;
    }
    return fcntl(fd, F_SETFL, (int)(o->flags & ~(uint64_t)O_NONBLOCK)) == 0 ? 0 : -errno;
}

static int facts_mode(const struct call *c, struct opening *o)
{
    struct guest_facts facts;
    if (!makes_file(o)) {
        return 0;
    }
    int error = guest_facts_read(&c->guest, &facts);
    o->mode &= ~(uint64_t)facts.umask;
    return error;
}

/* Is it a named pipe that has to wait for its other side? Whoever opens one, be it for a moment,
 * lets others go on who wait for a reader or a writer: so this opens nothing. Where no pipe can be
 * made, and programs open most of their files, it looks at nothing either. */
static bool is_waiting_pipe(const struct where *w, const struct opening *o)
{
    static const char *const fixed[] = {"/usr/", "/lib/", "/lib64/", "/etc/", "/app/", "/opt/"};
    struct stat st;
    if ((o->flags & (O_PATH | O_NONBLOCK)) != 0 || (o->flags & O_ACCMODE) == O_RDWR) {
        return false;
    }
    for (size_t i = 0; i < sizeof fixed / sizeof fixed[0]; i++) {
        if (w->dirfd == AT_FDCWD && strncmp(w->path, fixed[i], strlen(fixed[i])) == 0) {
            return false;
        }
    }
    int flags = (o->flags & O_NOFOLLOW) != 0 ? AT_SYMLINK_NOFOLLOW : 0;
    return fstatat(w->dirfd, w->path, &st, flags) == 0 && S_ISFIFO(st.st_mode);
}

/* Without blocking: a descriptor, a negative errno, or MUST_WAIT. *empties: the file is to be
 * emptied, but not before the process has its descriptor, for which no number may be left. */
static int open_now(const struct where *w, const struct opening *o, bool *empties)
{
    uint64_t flags = o->flags | ((o->flags & O_PATH) != 0 ? 0 : O_NONBLOCK | O_NOCTTY);
    if (is_waiting_pipe(w, o)) {
        return MUST_WAIT;
    }
    *empties = (o->flags & O_TRUNC) != 0 && (o->flags & O_ACCMODE) != O_RDONLY && !w->magic;
    int fd = where_open(w, *empties ? flags & ~(uint64_t)O_TRUNC : flags, o->mode, o->resolve);
    if (fd == -ENXIO && (o->flags & O_NONBLOCK) == 0) {
        return MUST_WAIT;
    }
    int settled = fd >= 0 ? settle(fd, o) : 0;
    if (settled != 0) {
        (void)close(fd);
        fd = settled < 0 ? settled : MUST_WAIT;
    }
    return fd;
}

static handler reopen;

/* The kernel would not find a file of made.h, and Landlock refuses the name of a thread. openat2
 * has its flags in memory, where another thread can change them. Programs fall back to openat. */
static bool leaves_to_kernel(struct sentry *s, const struct call *c, const struct where *w,
                             const struct opening *o, struct answer *out)
{
    if (!s->interruptible || w->made_fd >= 0 || strncmp(w->path, "/proc/", strlen("/proc/")) == 0) {
        return false;
    }
    const bool waits = is_waiting_pipe(w, o);
    if (!interruptible_open_changes(o->flags) && (!waits || s->made.gpu)) {
        return false;
    }
    if (waits) {
        restart_leave(s, c->guest.tid, c->at);
    }
    *out = c->number == SYS_openat2 ? answer(-ENOSYS) : answer_go_on();
    return true;
}

/* Nothing may make the sentry wait: what has to is opened by a helper. */
static struct answer open_where(struct sentry *s, const struct call *c, struct where *w,
                                struct opening *o, bool may_wait)
{
    struct answer passed;
    if (!may_wait && leaves_to_kernel(s, c, w, o, &passed)) {
        return passed;
    }
    int fd = facts_mode(c, o);
    bool empties = false;
    if (fd < 0) {
        return answer(fd);
    }
    if (!may_wait && makes_file(o) && !guest_has_room(&c->guest)) {
        return answer(-EMFILE); /* before there is a new file */
    }
    do {
        fd = may_wait ? where_open(w, o->flags, o->mode, o->resolve) : open_now(w, o, &empties);
    } while (fd < 0 && o->resolve == 0 &&
             where_again(&c->guest, w, fd, (o->flags & O_NOFOLLOW) == 0));
    if (fd == MUST_WAIT) {
        return sentry_help(s, c, reopen);
    }
    if (fd >= 0 && is_denied(s, &c->guest, fd, o->flags)) {
        (void)close(fd);
        /* A magic path contains a process ID of the host. */
        return refuse(s, c->number, EACCES, w->magic ? "/proc/self/fd/..." : w->path);
    }
    if (fd == -ELOOP && (o->flags & O_NOFOLLOW) == 0 && o->resolve == 0 &&
        strncmp(w->path, "/proc/", 6) == 0) {
        return refuse(s, c->number, ELOOP, w->path); /* It is a link of another process. */
    }
    if (fd == -ENOENT && strcmp(w->path, "/dev/ptmx") == 0) {
        return refuse_terminal(s, c->number);
    }
    struct answer a = answer_fd(fd, (o->flags & O_CLOEXEC) != 0);
    a.fd_empties = a.fd >= 0 && empties;
    return a;
}

static struct answer open_at(struct sentry *s, const struct call *c, int dirfd, uint64_t path,
                             struct opening o, bool may_wait)
{
    struct where w;
    bool below = (o.resolve & (RESOLVE_BENEATH | RESOLVE_IN_ROOT)) != 0;
    int error = below ? where_find_below(&c->guest, dirfd, path, &w)
                      : where_find(&c->guest, dirfd, path, &w);
    struct answer a = error < 0 ? answer(error) : open_where(s, c, &w, &o, may_wait);
    where_close(&w);
    return a;
}

/* A notification cannot put a descriptor that only names a place (O_PATH) into the process. One
 * that reads does as well, for folders and files: whoever may not read them, or wants the place of
 * a link or a pipe, hears that there is no such call, as before Linux 5.6. */
static struct answer open_place(struct sentry *s, const struct call *c, const struct opening *o)
{
    struct where w;
    struct stat st;
    char name[GUEST_MAGIC_BYTES];
    bool below = (o->resolve & (RESOLVE_BENEATH | RESOLVE_IN_ROOT)) != 0;
    int error = below ? where_find_below(&c->guest, (int)c->a[0], c->a[1], &w)
                      : where_find(&c->guest, (int)c->a[0], c->a[1], &w);
    int place = error < 0 ? error : where_open(&w, o->flags, 0, o->resolve);
    where_close(&w);
    if (place < 0) {
        return answer(place);
    }
    int fd = -1;
    if (fstat(place, &st) == 0 && (S_ISDIR(st.st_mode) || S_ISREG(st.st_mode)) &&
        !kernel_files_is_hidden(&c->guest, place)) {
        (void)snprintf(name, sizeof name, "self/fd/%d", place);
        fd = openat(c->guest.proc_fd, name, O_RDONLY | O_CLOEXEC);
    }
    (void)close(place);
    return fd >= 0 ? answer_fd(fd, (o->flags & O_CLOEXEC) != 0)
                   : refuse(s, c->number, ENOSYS, "O_PATH");
}

/* The structure may be longer than the one known here, if what is unknown is zero (openat2(2)). */
static struct answer open_how(struct sentry *s, const struct call *c, bool may_wait)
{
    struct open_how how = {0};
    uint8_t more[256];
    uint64_t size = c->a[3];
    if (size < sizeof how) {
        return answer(-EINVAL);
    }
    if (size > sizeof how + sizeof more) {
        return answer(-E2BIG);
    }
    int error = guest_read(&c->guest, c->a[2], &how, sizeof how);
    if (error == 0 && size > sizeof how) {
        error = guest_read(&c->guest, c->a[2] + sizeof how, more, size - sizeof how);
    }
    for (size_t i = 0; error == 0 && i < size - sizeof how; i++) {
        error = more[i] != 0 ? -E2BIG : 0;
    }
    if (error != 0) {
        return answer(error);
    }
    const struct opening o = {.flags = how.flags, .mode = how.mode, .resolve = how.resolve};
    bool strict = (how.flags & ~flags_known) != 0 || (how.mode & ~(uint64_t)07777) != 0 ||
                  (how.mode != 0 && !makes_file(&o));
    if (strict || ((how.flags & O_PATH) != 0 && (how.flags & ~PATH_FLAGS) != 0)) {
        return answer(-EINVAL);
    }
    /* Of openat it is native: see filter_table.c. */
    return (how.flags & O_PATH) != 0 ? open_place(s, c, &o)
                                     : open_at(s, c, (int)c->a[0], c->a[1], o, may_wait);
}

static struct answer open_any(struct sentry *s, const struct call *c, bool may_wait)
{
    switch (c->number) {
#ifdef SYS_open
    case SYS_open:
        return open_at(s, c, AT_FDCWD, c->a[0], opening_of(c->a[1], c->a[2]), may_wait);
    case SYS_creat:
        return open_at(s, c, AT_FDCWD, c->a[0], opening_of(O_CREAT | O_WRONLY | O_TRUNC, c->a[1]),
                       may_wait);
#endif
    case SYS_openat2:
        return open_how(s, c, may_wait);
    default:
        return open_at(s, c, (int)c->a[0], c->a[1], opening_of(c->a[2], c->a[3]), may_wait);
    }
}

/* In a helper. */
static struct answer reopen(struct sentry *s, const struct call *c)
{
    return open_any(s, c, true);
}

struct answer call_open(struct sentry *s, const struct call *c)
{
    return open_any(s, c, false);
}

/* The kernel would hold the size against the sentry's limit: that of whoever asked counts, with the
 * signal that goes with it (truncate(2), setrlimit(2)). */
static int growth_check(const struct guest *g, int fd, off_t size)
{
    struct stat st;
    struct rlimit limit;
    struct guest_facts facts;
    if (fstat(fd, &st) != 0 || prlimit(g->tid, RLIMIT_FSIZE, NULL, &limit) != 0) {
        return -errno;
    }
    if (!S_ISREG(st.st_mode) || size <= st.st_size || (rlim_t)size <= limit.rlim_cur) {
        return 0;
    }
    if (guest_facts_read(g, &facts) == 0) {
        (void)tgkill(facts.process, g->tid, SIGXFSZ);
    }
    return -EFBIG;
}

struct answer call_truncate(struct sentry *s, const struct call *c)
{
    (void)s;
    struct where w;
    int error = where_find(&c->guest, AT_FDCWD, c->a[0], &w);
    int fd = error < 0 ? error : where_open_linked(&c->guest, &w, O_WRONLY | O_NONBLOCK);
    where_close(&w);
    if (fd < 0) {
        return answer(fd == -ENXIO ? -EINVAL : fd);
    }
    error = growth_check(&c->guest, fd, (off_t)c->a[1]);
    if (error == 0 && ftruncate(fd, (off_t)c->a[1]) != 0) {
        error = -errno;
    }
    (void)close(fd);
    return answer(error);
}

struct answer call_statfs(struct sentry *s, const struct call *c)
{
    (void)s;
    struct where w;
    struct statfs st;
    int error = where_find(&c->guest, AT_FDCWD, c->a[0], &w);
    int fd = error < 0 ? error : where_open_linked(&c->guest, &w, O_PATH);
    where_close(&w);
    if (fd < 0) {
        return answer(fd);
    }
    error = fstatfs(fd, &st) == 0 ? 0 : -errno;
    (void)close(fd);
    return answer(error == 0 ? guest_write(&c->guest, c->a[1], &st, sizeof st) : error);
}
