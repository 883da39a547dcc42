#include "agent/snapshot/checkpoint/xsave.h"

#include <cpuid.h>
#include <string.h>

/* The kernel writes the components that there are where the processor leaves room for software
 * (asm/user.h); the header behind the oldest registers says which of them are in use. */
enum { FEATURES_AT = 464, IN_USE_AT = 512, OLDEST_BYTES = 576, FIRST_EXTENDED = 2, FEATURES = 64 };
enum { LEAF = 0xd };

uint32_t xsave_size(uint64_t features, const struct xsave_part part[64])
{
    uint32_t size = OLDEST_BYTES;
    for (int i = FIRST_EXTENDED; i < FEATURES; i++) {
        uint32_t end = part[i].at + part[i].bytes;
        size = (features >> i & 1) != 0 && end > size ? end : size;
    }
    return (size + 7) & ~UINT32_C(7);
}

bool xsave_cut(uint8_t *area, size_t size, uint64_t *features, uint32_t *bytes)
{
    struct xsave_part part[FEATURES] = {};
    uint64_t all = 0;
    uint64_t in_use = 0;
    memcpy(&all, area + FEATURES_AT, sizeof all);
    memcpy(&in_use, area + IN_USE_AT, sizeof in_use);
    if ((in_use & XSAVE_ASKED) != 0) {
        return false;
    }
    *features = all & ~XSAVE_ASKED;
    *bytes = (uint32_t)size;
    if (*features != all) {
        for (unsigned i = FIRST_EXTENDED; i < FEATURES; i++) {
            unsigned unused[2];
            __cpuid_count(LEAF, i, part[i].bytes, part[i].at, unused[0], unused[1]);
        }
        uint32_t kept = xsave_size(*features, part);
        *bytes = kept < *bytes ? kept : *bytes;
    }
    return true;
}
