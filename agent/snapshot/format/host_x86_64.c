#include "agent/snapshot/format/host.h"

#include <cpuid.h>
#include <stdcountof.h>
#include <stdio.h>

enum { STEPPING = 0xf };

/* The level of the x86-64 psABI whose features are all here (section 3.1.1), by those of leaf 1's
 * ecx and leaf 7's ebx. */
static int isa_level(unsigned ecx1, unsigned ebx7)
{
    static const struct {
        unsigned ecx1, ebx7;
    } needed[] = {
        {1U << 0 | 1U << 9 | 1U << 13 | 1U << 19 | 1U << 20 | 1U << 23, 0},
        {1U << 12 | 1U << 22 | 1U << 27 | 1U << 28 | 1U << 29, 1U << 3 | 1U << 5 | 1U << 8},
        {0, 1U << 16 | 1U << 17 | 1U << 28 | 1U << 30 | 1U << 31},
    };
    int level = 1;
    for (size_t i = 0; i < countof(needed); i++) {
        if ((ecx1 & needed[i].ecx1) != needed[i].ecx1 ||
            (ebx7 & needed[i].ebx7) != needed[i].ebx7) {
            break;
        }
        level++;
    }
    return level;
}

/* Without what differs from core to core (leaf 1's ebx) and the stepping, which changes no feature.
 * Leaf 0xD says how large the registers are that the kernel saves. */
void snapshot_host_cpu(char *text, size_t size)
{
    unsigned a[3] = {};
    unsigned b[3] = {};
    unsigned c[3] = {};
    unsigned d[3] = {};
    (void)__get_cpuid(1, &a[0], &b[0], &c[0], &d[0]);
    (void)__get_cpuid_count(7, 0, &a[1], &b[1], &c[1], &d[1]);
    (void)__get_cpuid_count(0xd, 0, &a[2], &b[2], &c[2], &d[2]);
    (void)snprintf(text, size, "x86-64-v%d, %u bytes of registers (1:%x.%x.%x 7:%x.%x.%x d:%x.%x)",
                   isa_level(c[0], b[1]), b[2], a[0] & ~(unsigned)STEPPING, c[0], d[0], b[1], c[1],
                   d[1], a[2], d[2]);
}
