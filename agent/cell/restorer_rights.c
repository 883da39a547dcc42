#include "agent/cell/restorer_rights.h"

#include <errno.h>
#include <linux/capability.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { LENT = CAP_CHECKPOINT_RESTORE };

int restorer_rights_reserve(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2] = {};
    if (syscall(SYS_capget, &header, sets) != 0) {
        return errno;
    }
    sets[CAP_TO_INDEX(LENT)].inheritable = CAP_TO_MASK(LENT);
    const bool raised = syscall(SYS_capset, &header, sets) == 0 &&
                        prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, LENT, 0, 0) == 0;
    return raised ? 0 : errno;
}

/* The kernel drops an ambient capability that is no longer inheritable. */
int restorer_rights_settle(uint32_t kept, bool restores)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2] = {{.effective = kept, .permitted = kept}};
    if (restores) {
        sets[CAP_TO_INDEX(LENT)].permitted = CAP_TO_MASK(LENT);
        sets[CAP_TO_INDEX(LENT)].inheritable = CAP_TO_MASK(LENT);
    }
    return syscall(SYS_capset, &header, sets) == 0 ? 0 : errno;
}
