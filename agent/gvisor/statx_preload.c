/* A library that the launcher preloads under Debian 12's runsc, whose statx refuses
 * AT_NO_AUTOMOUNT. `ls -l` and `stat` pass that flag. gVisor has no automounts, so the flag has no
 * meaning there.
 *
 * The library names no libc, so that it loads with any glibc and with musl. */
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int statx(int directory, const char *path, int flags, unsigned mask, struct statx *out)
{
    return (int)syscall(SYS_statx, directory, path, flags & ~AT_NO_AUTOMOUNT, mask, out);
}

/* Without this option, a program with AddressSanitizer refuses to start if anything is
 * preloaded. */
const char *sanitizer_options(void) __asm__("__asan_default_options");
const char *sanitizer_options(void)
{
    return "verify_asan_link_order=0";
}
