/* The size of user space, which depends on the kernel's configuration on arm64. skep-restore
 * includes this header without a C library.
 *
 * Thread: any; no state. */
#ifndef AGENT_SNAPSHOT_FORMAT_ADDRESS_SPACE_H
#define AGENT_SNAPSHOT_FORMAT_ADDRESS_SPACE_H

#include "agent/snapshot/format/layout.h"

/* With fewer bits, the window and the ranges of restored_memory.h do not exist. */
enum { ADDRESS_SPACE_BITS_MIN = 47 };

/* `stack` is an address in the stack that the kernel gave to a program. That stack is at the top of
 * the range that the kernel uses unless a program asks for higher addresses. */
static inline int address_space_bits(uint64_t stack)
{
    return 64 - __builtin_clzll(stack);
}

/* The end of the addresses that a snapshot can hold under this kernel. */
static inline uint64_t address_space_end(uint64_t stack)
{
    const uint64_t end = UINT64_C(1) << address_space_bits(stack);
    return end < SNAPSHOT_USER_END ? end : SNAPSHOT_USER_END;
}

#endif
