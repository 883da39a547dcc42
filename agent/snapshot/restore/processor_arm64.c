#include "agent/snapshot/restore/processor.h"

#include "agent/snapshot/restore/sys.h"

#include <asm/mman.h>
#include <asm/siginfo.h>
#include <asm/signal.h>

#include <asm/sigcontext.h>

#include <asm/ucontext.h>
#include <linux/prctl.h>

/* The kernel's struct rt_sigframe. */
struct signal_frame {
    siginfo_t unused;
    struct ucontext context;
};

enum { FRAME_ALIGN = 16 };

#define ENTER_STACK                                                                                \
    "adrp x9, " RESTORE_STACK_TOP "\n"                                                             \
    "add sp, x9, :lo12:" RESTORE_STACK_TOP "\n"                                                    \
    "mov x29, xzr\n"

__asm__(".text\n"
        ".globl _start\n"
        "_start:\n"
        "mov x0, sp\n" ENTER_STACK "bl restore_main\n");

void restore_process(struct restore *r)
{
    register struct restore *x0 __asm__("x0") = r;
    __asm__ volatile(ENTER_STACK "bl restore_steps\n" : : "r"(x0) : "x9", "memory");
    __builtin_unreachable();
}

/* The volatile stores keep the compiler from turning these loops into calls of themselves. */
void *memcpy(void *to, const void *from, size_t size)
{
    typedef uint64_t __attribute__((aligned(1), may_alias)) word;
    const size_t words = size / sizeof(word);
    for (size_t i = 0; i < words; i++) {
        ((volatile word *)to)[i] = ((const word *)from)[i];
    }
    for (size_t i = words * sizeof(word); i < size; i++) {
        ((volatile char *)to)[i] = ((const char *)from)[i];
    }
    return to;
}

void *memset(void *to, int value, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        ((volatile char *)to)[i] = (char)value;
    }
    return to;
}

/* The frozen program has signed pointers with these keys. Only a tracer can set keys, so the sentry
 * answers this call (sentry/pointer_keys.c). The kernel would refuse its argument. */
void processor_prepare(const struct restore *r)
{
    const struct snapshot_vectors *first = restore_rows(r, SNAPSHOT_XSAVE);
    if (first->has_keys != 0) {
        (void)restore_must(sys2(__NR_prctl, PR_PAC_RESET_KEYS, address_of(&first->keys)),
                           RESTORE_EXIT_THREADS, "set the keys of pointer authentication");
    }
}

static void state_protect(const struct restore *r, uint64_t protection)
{
    const uint64_t bytes = address_of(r->end) - address_of(r->first);
    (void)restore_must(sys3(__NR_mprotect, address_of(r->first), bytes, protection),
                       RESTORE_EXIT_STATE, "protect the state");
}

/* The state stays mapped at a known address. Any bug that lets an attacker read the program's
 * memory would reveal the keys of all processes. */
void processor_finish(const struct restore *r)
{
    state_protect(r, PROT_READ | PROT_WRITE);
    for (struct restore part = {.header = r->first}; part.header < r->end;
         part.header = restore_next_part(part.header)) {
        struct snapshot_vectors *first = (void *)(uintptr_t)restore_rows(&part, SNAPSHOT_XSAVE);
        if (restore_count(&part, SNAPSHOT_THREADS) > 0 && first->has_keys != 0) {
            (void)memset(&first->keys, 0, sizeof first->keys);
        }
    }
    state_protect(r, PROT_READ);
}

long processor_clone(const struct restore *r, uint32_t thread, uint64_t flags, uint64_t stack)
{
    register uint64_t x0 __asm__("x0") = flags;
    register uint64_t x1 __asm__("x1") = stack;
    register uint64_t x8 __asm__("x8") = __NR_clone;
    register const struct restore *x9 __asm__("x9") = r;
    register uint64_t x10 __asm__("x10") = thread;
    __asm__ volatile("svc #0\n"
                     "cbnz x0, 1f\n"
                     "mov x29, xzr\n"
                     "mov x0, x9\n"
                     "mov x1, x10\n"
                     "bl restore_thread\n"
                     "1:\n"
                     : "+r"(x0)
                     : "r"(x1), "r"(x8), "r"(x9), "r"(x10)
                     : "memory");
    return (long)x0;
}

void processor_set_thread_pointer(const struct snapshot_thread *t)
{
    __asm__ volatile("msr tpidr_el0, %0" : : "r"(t->thread_pointer));
}

uint64_t processor_frame_bytes(const struct restore *)
{
    return sizeof(struct signal_frame) + FRAME_ALIGN;
}

/* The zeros behind the record of the vector registers end the list of records. */
const void *processor_build_frame(const struct restore *r, uint32_t thread, uint64_t end)
{
    const struct snapshot_thread *t = restore_rows(r, SNAPSHOT_THREADS);
    const struct snapshot_vectors *vectors = restore_rows(r, SNAPSHOT_XSAVE);
    t += thread;
    vectors += thread;
    struct signal_frame *frame =
        (void *)(uintptr_t)((end - sizeof *frame) & ~(uint64_t)(FRAME_ALIGN - 1));
    struct ucontext *context = &frame->context;
    context->uc_stack.ss_sp = (void *)(uintptr_t)t->altstack_start;
    context->uc_stack.ss_size = t->altstack_bytes;
    context->uc_stack.ss_flags = (int)t->altstack_flags;
    __builtin_memcpy(&context->uc_sigmask, &t->signal_mask, sizeof t->signal_mask);
    __builtin_memcpy((char *)&context->uc_mcontext + offsetof(struct sigcontext, regs),
                     t->registers, sizeof t->registers);
    struct fpsimd_context *record = (void *)context->uc_mcontext.__reserved;
    record->head = (struct _aarch64_ctx){.magic = FPSIMD_MAGIC, .size = sizeof *record};
    record->fpsr = vectors->status;
    record->fpcr = vectors->control;
    __builtin_memcpy(record->vregs, vectors->registers, sizeof record->vregs);
    return frame;
}

void processor_leave(const void *frame)
{
    __asm__ volatile("mov sp, %0\n"
                     "mov x8, %1\n"
                     "svc #0\n"
                     "brk #0\n"
                     :
                     : "r"(frame), "i"(__NR_rt_sigreturn)
                     : "x8", "memory");
    __builtin_unreachable();
}
