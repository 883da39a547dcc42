/* The constants of a cell that depend on the processor. Each architecture's header defines:
 *
 *     ARCH_AUDIT              the architecture's number in a seccomp filter
 *     ARCH_SYSCALL_ROWS       its own rows of syscall_table.c
 *     ARCH_LEGACY_MAPS_AT     where new maps begin under ADDR_COMPAT_LAYOUT (restored_memory.h)
 *     ARCH_LOW_MAPS_AT        the same with the smallest address space that snapshots support
 *     ARCH_ADDRESS_BITS       the bits of a pointer that madvise and mremap take as its address
 *     ARCH_LOADER_DIRECTORY   where programs expect glibc's dynamic loader
 *     ARCH_LIBRARY_DIRECTORY  where Debian and Ubuntu keep libraries
 *     ARCH_LOADER_CACHE_FLAGS what marks a 64-bit library in /etc/ld.so.cache
 *     ARCH_RESTARTS_CALLS     whether the sentry can repeat a call that a signal has interrupted
 *
 * Thread: any; constants only, also for programs without a C library. */
#ifndef AGENT_CELL_FILTER_ARCH_H
#define AGENT_CELL_FILTER_ARCH_H

#ifdef __x86_64__
#include "agent/cell/filter/arch_x86_64.h"
#else
#include "agent/cell/filter/arch_arm64.h"
#endif

#endif
