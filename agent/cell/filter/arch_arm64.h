/* The constants of arch.h for arm64. */
#ifndef AGENT_CELL_FILTER_ARCH_ARM64_H
#define AGENT_CELL_FILTER_ARCH_ARM64_H

#include <linux/audit.h>
#include <stdint.h>

#define ARCH_AUDIT AUDIT_ARCH_AARCH64
#define ARCH_LEGACY_MAPS_AT UINT64_C(0x400000000000) /* a quarter of 48 bits */
#define ARCH_LOW_MAPS_AT UINT64_C(0x200000000000)    /* a quarter of 47 bits */
#define ARCH_ADDRESS_BITS (UINT64_MAX >> 8)          /* The top byte is a tag. */
#define ARCH_LOADER_DIRECTORY "/lib"
#define ARCH_LIBRARY_DIRECTORY "/usr/lib/aarch64-linux-gnu"
#define ARCH_LOADER_CACHE_FLAGS 0x0a03
/* A call's result replaces its first argument, so a signal's frame cannot repeat the call. */
#define ARCH_RESTARTS_CALLS 0

#define ARCH_SYSCALL_ROWS NATIVE(rt_sigreturn)

#endif
