/* The system call instruction of x86-64, for sys.h. */
#ifndef AGENT_SNAPSHOT_RESTORE_SYS_X86_64_H
#define AGENT_SNAPSHOT_RESTORE_SYS_X86_64_H

#include <stdint.h>

static inline long sys6(long number, uint64_t a, uint64_t b, uint64_t c, uint64_t d, uint64_t e,
                        uint64_t f)
{
    long result;
    register uint64_t r10 __asm__("r10") = d;
    register uint64_t r8 __asm__("r8") = e;
    register uint64_t r9 __asm__("r9") = f;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
    return result;
}

#endif
