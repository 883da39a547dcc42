#include "agent/gvisor/network.h"

#include "common/cleanup.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>

/* Where /proc/sys/net/core/rmem_default is, runsc believes itself in the machine's own namespace
 * and refuses; newer kernels have that file in every one. Another /proc hides it, and not an empty
 * folder: the kernel lets the sandbox mount a /proc only where one is seen whole. */
static bool settings_hide(void)
{
    return mount("proc", "/proc/sys/net/core", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr) ==
           0;
}

bool network_enter(const char *netns)
{
    AUTO_CLOSE int fd = open(netns, O_RDONLY | O_CLOEXEC);
    return fd >= 0 && setns(fd, CLONE_NEWNET) == 0 && settings_hide();
}
