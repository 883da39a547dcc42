/* chmod with a set-ID bit, in a cell that can write to an operator's directory. No such bit may
 * reach that directory (filter/filter_set_id.c), but the cell's own filesystems can have them.
 *
 * The calling thread looks the path up, in a detour. The sentry checks and changes its own
 * descriptor of that file, which no thread can replace. */
#include "agent/cell/sentry/detour.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>

/* Returns the sentry's descriptor of the file, or a negative errno. */
static int file_find(struct detour *d, const struct sentry_call *c)
{
    if (c->number == SYS_fchmod) {
        return guest_take_fd(&c->guest, (int)c->a[0]);
    }
    return c->number == SYS_fchmodat ? detour_open(d, c, (int)c->a[0], c->a[1], 0)
                                     : detour_open(d, c, AT_FDCWD, c->a[0], 0);
}

static bool is_own(const struct own_mounts *mounts, const struct statx *file)
{
    for (size_t i = 0; i < mounts->count; i++) {
        if ((file->stx_mask & STATX_MNT_ID) != 0 && mounts->ids[i] == file->stx_mnt_id) {
            return true;
        }
    }
    return false;
}

struct set_id_change {
    const struct sentry_call *call;
    const struct own_mounts *mounts;
};

static int64_t mode_change(struct detour *d, const void *plan)
{
    const struct set_id_change *change = plan;
    const struct sentry_call *c = change->call;
    struct statx file;
    AUTO_CLOSE int fd = file_find(d, c);
    if (fd < 0) {
        return fd;
    }
    if (statx(fd, "", AT_EMPTY_PATH, STATX_UID | STATX_MNT_ID, &file) != 0) {
        return -errno;
    }
    const uint64_t invalid[6] = {UINT32_MAX}; /* With it, setfsuid only returns the user. */
    const int64_t user = detour_call(d, SYS_setfsuid, invalid);
    if (!is_own(change->mounts, &file) || (user != 0 && user != file.stx_uid)) {
        return -EPERM;
    }
    char name[32]; /* The sentry's working directory is the host's /proc. */
    (void)snprintf(name, sizeof name, "self/fd/%d", fd);
    const mode_t mode = (mode_t)c->a[c->number == SYS_fchmodat ? 2 : 1];
    return fchmodat(AT_FDCWD, name, mode, 0) == 0 ? 0 : -errno;
}

static struct answer change_by_detour(struct sentry *s, const struct sentry_call *c)
{
    return detour_take(s, c, mode_change, &(struct set_id_change){c, &s->own_mounts});
}

/* A lookup in the operator's directory may block. */
struct answer call_chmod(struct sentry *s, const struct sentry_call *c)
{
    return sentry_help(s, c, change_by_detour);
}
