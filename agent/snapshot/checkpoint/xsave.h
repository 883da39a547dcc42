/* The registers of a thread beside the general ones, as ptrace(2) tells them: bytes in the layout
 * of the processor's XSAVE instruction.
 *
 * Thread: any. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_XSAVE_H
#define AGENT_SNAPSHOT_CHECKPOINT_XSAVE_H

#include <stddef.h>
#include <stdint.h>

/* Registers that a program must ask for (arch_prctl(2), ARCH_REQ_XCOMP_PERM): the tiles of AMX. A
 * thread has no room for them until it uses them, and the kernel then takes nothing back that holds
 * more than that thread has room for, but for the oldest registers. */
constexpr uint64_t XSAVE_ASKED = UINT64_C(1) << 18;

/* Where a component of an area lies, from CPUID leaf 0xD. */
struct xsave_part {
    uint32_t at;
    uint32_t bytes; /* 0: there is none */
};

/* How many bytes hold these components; part[i] is that of bit i. */
uint32_t xsave_size(uint64_t features, const struct xsave_part part[64]);

/* Leaves out what must be asked for. *features: what remains; *bytes: its size, which is at most
 * `size`. False: the thread has something in those registers. */
bool xsave_cut(uint8_t *area, size_t size, uint64_t *features, uint32_t *bytes);

#endif
