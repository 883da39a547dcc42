/* inotify_add_watch(2). The cell shares its read-only files and its devices with the host and with
 * other cells, and must not learn when those use them. Such a watch reports only a deletion.
 *
 * The calling thread looks the path up itself, in a detour, so its own user, working directory and
 * /proc/self apply. The sentry then judges and watches the file that the thread has found. */
#include "agent/cell/sentry/detour.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Returns the sentry's descriptor of the file, or a negative errno. */
static int file_find(struct detour *d, const struct sentry_call *c)
{
    const bool follows = (c->a[2] & IN_DONT_FOLLOW) == 0;
    const uint64_t readable[6] = {(uint64_t)AT_FDCWD, c->a[1], R_OK,
                                  AT_EACCESS | (follows ? 0 : AT_SYMLINK_NOFOLLOW)};
    const int64_t result = detour_call(d, SYS_faccessat2, readable);
    return result < 0 ? (int)result
                      : detour_open(d, c, AT_FDCWD, c->a[1], follows ? 0 : O_NOFOLLOW);
}

static int64_t watch_add(struct detour *d, const void *plan)
{
    const struct sentry_call *c = plan;
    AUTO_CLOSE int watches = guest_take_fd(&c->guest, (int)c->a[0]);
    AUTO_CLOSE int fd = watches < 0 ? watches : file_find(d, c);
    if (fd < 0) {
        return fd;
    }
    struct stat st;
    struct statfs fs;
    if (fstat(fd, &st) != 0 || fstatfs(fd, &fs) != 0) {
        return -errno;
    }
    uint32_t mask = (uint32_t)c->a[2] & ~(uint32_t)IN_DONT_FOLLOW;
    if ((fs.f_flags & ST_RDONLY) != 0 || !(S_ISDIR(st.st_mode) || S_ISREG(st.st_mode))) {
        mask = (mask & ~(uint32_t)IN_ALL_EVENTS) | IN_DELETE_SELF;
    }
    char name[32]; /* The sentry's working directory is the host's /proc. */
    (void)snprintf(name, sizeof name, "self/fd/%d", fd);
    const int watch = inotify_add_watch(watches, name, mask);
    return watch < 0 ? -errno : watch;
}

static struct answer watch_by_detour(struct sentry *s, const struct sentry_call *c)
{
    return detour_take(s, c, watch_add, c);
}

struct answer call_inotify_add_watch(struct sentry *s, const struct sentry_call *c)
{
    return s->has_directories ? sentry_help(s, c, watch_by_detour) : watch_by_detour(s, c);
}
