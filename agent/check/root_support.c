#include "agent/check/root_support.h"

#include "agent/cell/common/id_range.h"
#include "agent/isolation/walls_check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/utsname.h>
#include <unistd.h>

bool root_support_has_kernel(const char *release)
{
    return strverscmp(release, "5.19") >= 0;
}

/* The mount always fails, but only for its source if the kernel has erofs and allows it. */
static bool may_mount_images(void)
{
    (void)mount("/dev/null", "/proc", "erofs", MS_RDONLY | MS_NODEV | MS_NOSUID, NULL);
    return errno != ENODEV && errno != EPERM && errno != EACCES;
}

static struct status kernel_check(struct errmsg *msg)
{
    struct utsname system = {.release = ""};
    if (uname(&system) != 0 || !root_support_has_kernel(system.release)) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "Linux %s is too old; install Linux 5.19 or later", system.release);
    }
    /* An unpacked image has lost its owners. */
    const bool has_loop =
        access("/dev/loop-control", W_OK) == 0 || strverscmp(system.release, "6.12") >= 0;
    if (!has_loop || !may_mount_images()) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the agent cannot mount images; run modprobe -a erofs loop, or make its "
                           "container privileged, and restart the agent");
    }
    AUTO_CLOSE int overlay = fsopen("overlay", FSOPEN_CLOEXEC);
    return overlay >= 0 ? status_ok()
                        : status_fail(msg, STATUS_UNSUPPORTED,
                                      "the kernel has no overlayfs; run modprobe overlay, and "
                                      "restart the agent");
}

static struct status ranges_check(const struct agent_config *c, struct errmsg *msg)
{
    const uint32_t first = c->cells_id_ranges_first, ids = c->cells_id_ranges_count * CELL_IDS;
    if (c->cells_id_ranges_count == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, "cells.id_ranges.count is 0; raise it");
    }
    if (!id_ranges_are_valid(first, c->cells_id_ranges_count)) {
        return status_fail(msg, STATUS_INVALID,
                           "cells.id_ranges overlaps the %d IDs from %u, which volumes use; choose "
                           "other ranges",
                           CELL_IDS + ID_NAMESPACES_COUNT, ID_RANGE_STORED);
    }
    if (c->cells_uid_first - first < ids || first - c->cells_uid_first < c->cells_uid_count) {
        return status_fail(msg, STATUS_CONFLICT,
                           "cells.id_ranges overlaps cells.uids; change one of them");
    }
    TRY(cell_users_check("id_ranges", first, ids, &host_user_files, msg));
    AUTO_CLOSE int locks = id_range_locks_open();
    return locks >= 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "open " ID_RANGE_LOCKS ": %s; make /run writable",
                             strerror(errno));
}

static struct status node_check(const struct agent_config *config, struct errmsg *msg)
{
    if (geteuid() != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the agent is not root; run it as root, or use skep dev --sudo");
    }
    TRY(ranges_check(config, msg));
    return kernel_check(msg);
}

void root_support_check(const struct agent_config *config, struct errmsg *why)
{
    if (status_is_ok(node_check(config, why))) {
        why->text[0] = '\0';
    }
}
