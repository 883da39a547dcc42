/* The constants of arch.h for x86-64. */
#ifndef AGENT_CELL_FILTER_ARCH_X86_64_H
#define AGENT_CELL_FILTER_ARCH_X86_64_H

#include <linux/audit.h>
#include <stdint.h>

#define ARCH_AUDIT AUDIT_ARCH_X86_64
#define ARCH_LEGACY_MAPS_AT UINT64_C(0x2a0000000000) /* a third of 47 bits */
#define ARCH_LOW_MAPS_AT ARCH_LEGACY_MAPS_AT
#define ARCH_ADDRESS_BITS UINT64_MAX
#define ARCH_LOADER_DIRECTORY "/lib64"
#define ARCH_LIBRARY_DIRECTORY "/usr/lib/x86_64-linux-gnu"
#define ARCH_LOADER_CACHE_FLAGS 0x0303
#define ARCH_RESTARTS_CALLS 1

/* Most are older forms of calls that all architectures have. At rt_sigreturn, the sentry repeats a
 * call that the signal has interrupted (sentry/restart_x86_64.c). */
#define ARCH_SYSCALL_ROWS                                                                          \
    NATIVE(dup2), NATIVE(pipe), MEDIATED(open), NATIVE(creat), NATIVE(stat), NATIVE(lstat),        \
        NATIVE(access), NATIVE(readlink), NATIVE(mkdir), NATIVE(rmdir), NATIVE(unlink),            \
        NATIVE(rename), NATIVE(link), NATIVE(symlink), NATIVE(chmod), NATIVE(chown),               \
        NATIVE(lchown), NATIVE(utime), NATIVE(utimes), NATIVE(futimesat), NATIVE(getdents),        \
        NATIVE(inotify_init), NATIVE(fork), NATIVE(vfork), NATIVE(getpgrp), NATIVE(arch_prctl),    \
        NATIVE(pause), NATIVE(signalfd), NATIVE(time), NATIVE(alarm), NATIVE(poll),                \
        NATIVE(select), NATIVE(epoll_create), NATIVE(epoll_wait), NATIVE(eventfd),                 \
        CHECKED(mknod, EPERM), MEDIATED(rt_sigreturn), REFUSED(modify_ldt, EPERM),                 \
        REFUSED(iopl, EPERM), REFUSED(ioperm, EPERM)

#endif
