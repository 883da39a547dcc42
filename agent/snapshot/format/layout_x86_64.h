/* The part of layout.h that is specific to x86-64. A thread's part of SNAPSHOT_XSAVE has the layout
 * of the XSAVE instruction, and its thread pointer is the base of FS. */
#ifndef AGENT_SNAPSHOT_FORMAT_LAYOUT_X86_64_H
#define AGENT_SNAPSHOT_FORMAT_LAYOUT_X86_64_H

#include <stdint.h>

/* The last page of user space is never mapped (mm/mmap.c, TASK_SIZE). */
constexpr uint64_t SNAPSHOT_USER_END = 0x7ffffffff000;

enum {
    SNAPSHOT_PAGE_BYTES_MAX = 4096,
    /* In the order of struct sigcontext: r8 to r15, di, si, bp, bx, dx, ax, cx, sp, ip, flags. */
    SNAPSHOT_REGISTERS = 18,
    SNAPSHOT_XSAVE_BYTES_MIN = 576,
    SNAPSHOT_XSAVE_BYTES_MAX = 16384,
    SNAPSHOT_PROT_BRANCHES = 0, /* Maps have no protection of branch targets. */
};

#endif
