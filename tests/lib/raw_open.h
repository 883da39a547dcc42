/* The oldest system call that opens a path: open, or openat where the architecture lacks it. */
#ifndef TESTS_LIB_RAW_OPEN_H
#define TESTS_LIB_RAW_OPEN_H

#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

static inline long raw_open(const char *path, int flags)
{
#ifdef SYS_open
    return syscall(SYS_open, path, flags);
#else
    return syscall(SYS_openat, AT_FDCWD, path, flags);
#endif
}

#endif
