/* The part of layout.h that is specific to arm64. A thread's pointer is TPIDR_EL0. */
#ifndef AGENT_SNAPSHOT_FORMAT_LAYOUT_ARM64_H
#define AGENT_SNAPSHOT_FORMAT_LAYOUT_ARM64_H

#include <stdint.h>

/* The kernel's address space may end lower (address_space.h). */
constexpr uint64_t SNAPSHOT_USER_END = UINT64_C(1) << 48;

/* A process's keys of pointer authentication, as ptrace(2) has them. */
struct snapshot_pointer_keys {
    uint64_t address[8]; /* NT_ARM_PACA_KEYS */
    uint64_t generic[2]; /* NT_ARM_PACG_KEYS */
};

/* A thread's part of SNAPSHOT_XSAVE. */
struct snapshot_vectors {
    uint64_t registers[64]; /* v0 to v31 */
    uint32_t status;        /* FPSR */
    uint32_t control;       /* FPCR */
    /* Only in a process's first thread, and only if the processor has pointer authentication. */
    uint64_t has_keys;
    struct snapshot_pointer_keys keys;
};

enum {
    SNAPSHOT_PAGE_BYTES_MAX = 64 << 10,
    SNAPSHOT_REGISTERS = 34, /* in the order of struct sigcontext: x0 to x30, sp, pc, pstate */
    SNAPSHOT_XSAVE_BYTES_MIN = sizeof(struct snapshot_vectors),
    SNAPSHOT_XSAVE_BYTES_MAX = sizeof(struct snapshot_vectors),
    SNAPSHOT_PROT_BRANCHES = 0x10, /* PROT_BTI */
};

#endif
