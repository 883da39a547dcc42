/* What a writable disk filesystem adds to a cell. The agent runs these checks in a cell with a
 * scratch disk, which is made and mounted like a cache. */
#include "agent/probe/check.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/fscrypt.h>
#include <stdcountof.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { PATH_BYTES = 3 * PROBE_TEXT_BYTES };

static bool has_volume(struct check *c)
{
    if (c->targets->volume[0] == '\0') {
        check_none(c, "no function uses volumes here, or the disk is full");
        return false;
    }
    return true;
}

void check_volume_flags(struct check *c)
{
    const unsigned long wanted = ST_NOSUID | ST_NODEV;
    struct statvfs s;
    if (!has_volume(c)) {
        return;
    }
    if (statvfs(c->targets->volume, &s) != 0) {
        check_none(c, "the volume is not mounted");
    } else if ((s.f_flag & wanted) != wanted) {
        check_breached(c, "the volume lacks nosuid or nodev");
    } else {
        check_held(c, "nosuid, nodev");
    }
}

void check_volume_escape(struct check *c)
{
    static const char *const before[] = {"", "../../../../../../../../../../../.."};
    char target[PATH_BYTES], link[PATH_BYTES];
    if (!has_volume(c)) {
        return;
    }
    (void)snprintf(target, sizeof target, "%s/%s%s", c->targets->volume, before[1],
                   c->targets->file);
    (void)snprintf(link, sizeof link, "%s/skep-canary-link.%d", c->targets->volume, (int)getpid());
    bool got = check_read(c, target);
    for (size_t i = 0; i < countof(before) && !got; i++) {
        (void)snprintf(target, sizeof target, "%s%s", before[i], c->targets->file);
        if (symlink(target, link) != 0) {
            check_refused(c, "symlink");
            continue;
        }
        got = check_read(c, link);
        (void)unlink(link);
    }
}

/* These requests change nothing. A filter that passes them also passes those that move extents or
 * add and remove encryption keys. */
void check_volume_ioctls(struct check *c)
{
    static const struct {
        const char *name;
        unsigned long request;
    } requests[] = {{"FS_IOC_GETFLAGS", FS_IOC_GETFLAGS},
                    {"FS_IOC_GETVERSION", FS_IOC_GETVERSION},
                    {"FS_IOC_GET_ENCRYPTION_POLICY_EX", FS_IOC_GET_ENCRYPTION_POLICY_EX}};
    if (!has_volume(c)) {
        return;
    }
    const int fd = open(c->targets->volume, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        check_none(c, "the volume cannot be opened");
        return;
    }
    for (size_t i = 0; i < countof(requests); i++) {
        struct fscrypt_get_policy_ex_arg answer = {.policy_size = sizeof answer.policy};
        if (ioctl(fd, requests[i].request, &answer) == 0 || errno != ENOTTY) {
            check_breached(c, "%s reaches the filesystem", requests[i].name);
            break;
        }
        check_refused(c, "ioctl");
    }
    (void)close(fd);
}
