#include "agent/snapshot/format/host.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/prctl.h>

/* Libraries choose their routines by the features. They also keep the sizes of cache lines, zeroed
 * blocks and SVE vectors, and the timer's frequency. The model is left out, because it may differ
 * from core to core and only affects tuning. */
void snapshot_host_cpu(char *text, size_t size)
{
    uint64_t caches = 0;
    uint64_t zeroed_block = 0;
    uint64_t timer_hz = 0;
    __asm__("mrs %0, ctr_el0" : "=r"(caches));
    __asm__("mrs %0, dczid_el0" : "=r"(zeroed_block));
    __asm__("mrs %0, cntfrq_el0" : "=r"(timer_hz));
    const int sve = prctl(PR_SVE_GET_VL, 0, 0, 0, 0);
    const int vector_bytes = sve < 0 ? 16 : sve & PR_SVE_VL_LEN_MASK;
    (void)snprintf(text, size,
                   "arm64, vectors of %d bytes (hwcap:%lx.%lx ctr:%" PRIx64 " dczid:%" PRIx64
                   " timer:%" PRIu64 ")",
                   vector_bytes, getauxval(AT_HWCAP), getauxval(AT_HWCAP2), caches, zeroed_block,
                   timer_hz);
}
