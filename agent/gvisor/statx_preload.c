/* A library that the launcher preloads under Debian 12's runsc, whose statx refuses
 * AT_NO_AUTOMOUNT. `ls -l` and `stat` pass that flag. gVisor has no automounts, so the flag has no
 * meaning there. Build steps get the library under any runsc, so that a change of a file capability
 * succeeds without effect, as in a cell (agent/cell/sentry/file_capability.c).
 *
 * The library names no libc, so that it loads with any glibc and with musl. */
#include <fcntl.h>
#include <linux/capability.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int statx(int directory, const char *path, int flags, unsigned mask, struct statx *out)
{
    return (int)syscall(SYS_statx, directory, path, flags & ~AT_NO_AUTOMOUNT, mask, out);
}

/* Only a build step has CAP_SETFCAP. */
static bool is_ignored(const char *attribute)
{
    return syscall(SYS_prctl, PR_CAPBSET_READ, CAP_SETFCAP, 0, 0, 0) == 1 &&
           strcmp(attribute, "security.capability") == 0;
}

int setxattr(const char *path, const char *name, const void *value, size_t size, int flags)
{
    return is_ignored(name) ? 0 : (int)syscall(SYS_setxattr, path, name, value, size, flags);
}

int lsetxattr(const char *path, const char *name, const void *value, size_t size, int flags)
{
    return is_ignored(name) ? 0 : (int)syscall(SYS_lsetxattr, path, name, value, size, flags);
}

int fsetxattr(int fd, const char *name, const void *value, size_t size, int flags)
{
    return is_ignored(name) ? 0 : (int)syscall(SYS_fsetxattr, fd, name, value, size, flags);
}

int removexattr(const char *path, const char *name)
{
    return is_ignored(name) ? 0 : (int)syscall(SYS_removexattr, path, name);
}

int lremovexattr(const char *path, const char *name)
{
    return is_ignored(name) ? 0 : (int)syscall(SYS_lremovexattr, path, name);
}

int fremovexattr(int fd, const char *name)
{
    return is_ignored(name) ? 0 : (int)syscall(SYS_fremovexattr, fd, name);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

/* Without this option, a program with AddressSanitizer refuses to start if anything is
 * preloaded. */
const char *sanitizer_options(void) __asm__("__asan_default_options");
const char *sanitizer_options(void)
{
    return "verify_asan_link_order=0";
}
