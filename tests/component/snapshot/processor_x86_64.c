/* The parts of the frozen program that are specific to x86-64. */
#include "guest.h"

#include <sys/rseq.h>
#include <xmmintrin.h>

const unsigned long processor_tag = 0;

void sequence_run(struct rseq *r, volatile unsigned long *aborts)
{
    __asm__ volatile(".pushsection __rseq_cs, \"aw\"\n"
                     ".balign 32\n"
                     "3:\n"
                     ".long 0, 0\n"
                     ".quad 1f, 2f - 1f, 4f\n"
                     ".popsection\n"
                     "leaq 3b(%%rip), %%rax\n"
                     "movq %%rax, %0\n"
                     "1:\n"
                     "pause\n"
                     "jmp 1b\n"
                     "2:\n"
                     "jmp 5f\n"
                     ".byte 0x0f, 0xb9, 0x3d\n"
                     ".long 0x53053053\n" /* RSEQ_SIG */
                     "4:\n"
                     "lock incq %1\n"
                     "5:\n"
                     : "=m"(r->rseq_cs), "+m"(*aborts)
                     :
                     : "rax", "memory", "cc");
}

static void processor_prepare(void)
{
    _MM_SET_ROUNDING_MODE(_MM_ROUND_UP);
}

static void processor_answer(const char *)
{
    say("rounding %x", _MM_GET_ROUNDING_MODE());
}

const struct action processor_actions[] = {
    {"processor", processor_prepare, processor_answer},
    {nullptr, nullptr, nullptr},
};
