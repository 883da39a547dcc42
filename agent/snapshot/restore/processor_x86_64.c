#include "agent/snapshot/restore/processor.h"

#include "agent/cell/filter/restored_memory.h"
#include "agent/snapshot/restore/sys.h"

#include <asm/prctl.h>
#include <asm/signal.h>

#include <asm/sigcontext.h>

#include <asm/ucontext.h>

enum { USER_CS = 0x33, USER_SS = 0x2b, FRAME_PADDING_BYTES = 256 };

#ifndef ARCH_REQ_XCOMP_PERM
#define ARCH_REQ_XCOMP_PERM 0x1023 /* Linux 5.16 */
#endif

__asm__(".text\n"
        ".globl _start\n"
        "_start:\n"
        "    mov %rsp, %rdi\n"
        "    lea " RESTORE_STACK_TOP "(%rip), %rsp\n"
        "    xor %ebp, %ebp\n"
        "    call restore_main\n");

void restore_process(struct restore *r)
{
    __asm__ volatile("lea " RESTORE_STACK_TOP "(%%rip), %%rsp\n"
                     "xor %%ebp, %%ebp\n"
                     "call restore_steps\n"
                     :
                     : "D"(r)
                     : "memory");
    __builtin_unreachable();
}

void *memcpy(void *to, const void *from, size_t size)
{
    void *at = to;
    __asm__ volatile("rep movsb" : "+D"(at), "+S"(from), "+c"(size) : : "memory");
    return to;
}

void *memset(void *to, int value, size_t size)
{
    void *at = to;
    __asm__ volatile("rep stosb" : "+D"(at), "+c"(size) : "a"(value) : "memory");
    return to;
}

/* Registers that threads may only have when the process has asked. */
void processor_prepare(const struct restore *r)
{
    for (uint64_t i = 0; r->header->xsave_asked >> i != 0; i++) {
        if ((r->header->xsave_asked >> i & 1) != 0) {
            (void)restore_must(sys2(__NR_arch_prctl, ARCH_REQ_XCOMP_PERM, i), RESTORE_EXIT_THREADS,
                               "ARCH_REQ_XCOMP_PERM");
        }
    }
}

/* The state holds nothing that the program could not read before. */
void processor_finish(const struct restore *)
{
}

long processor_clone(const struct restore *r, uint32_t thread, uint64_t flags, uint64_t stack)
{
    long result;
    register uint64_t r10 __asm__("r10") = 0;
    register uint64_t r8 __asm__("r8") = 0;
    register const struct restore *r12 __asm__("r12") = r;
    register uint64_t r13 __asm__("r13") = thread;
    __asm__ volatile("syscall\n"
                     "test %%rax, %%rax\n"
                     "jnz 1f\n"
                     "xor %%ebp, %%ebp\n"
                     "mov %%r12, %%rdi\n"
                     "mov %%r13, %%rsi\n"
                     "call restore_thread\n"
                     "1:\n"
                     : "=a"(result)
                     : "a"((long)__NR_clone), "D"(flags), "S"(stack), "d"(0UL), "r"(r10), "r"(r8),
                       "r"(r12), "r"(r13)
                     : "rcx", "r11", "memory");
    return result;
}

void processor_set_thread_pointer(const struct snapshot_thread *t)
{
    (void)restore_must(sys2(__NR_arch_prctl, ARCH_SET_FS, t->thread_pointer), RESTORE_EXIT_THREADS,
                       "ARCH_SET_FS");
    if (t->gs_base != 0) {
        (void)restore_must(sys2(__NR_arch_prctl, ARCH_SET_GS, t->gs_base), RESTORE_EXIT_THREADS,
                           "ARCH_SET_GS");
    }
}

uint64_t processor_frame_bytes(const struct restore *r)
{
    return sizeof(struct ucontext) + r->header->xsave_bytes + FRAME_PADDING_BYTES;
}

static void build_fpu(const struct restore *r, uint32_t thread, char *to)
{
    uint32_t bytes = r->header->xsave_bytes;
    const char *areas = restore_rows(r, SNAPSHOT_XSAVE);
    __builtin_memcpy(to, areas + (uint64_t)thread * bytes, bytes);
    /* What says that more follows than FXSAVE's 512 bytes (asm/sigcontext.h). */
    struct _fpx_sw_bytes *software = &((struct _fpstate_64 *)(void *)to)->sw_reserved;
    *software = (struct _fpx_sw_bytes){
        .magic1 = FP_XSTATE_MAGIC1,
        .extended_size = bytes + (uint32_t)FP_XSTATE_MAGIC2_SIZE,
        .xfeatures = r->header->xsave_features,
        .xstate_size = bytes,
    };
    uint32_t end = FP_XSTATE_MAGIC2;
    __builtin_memcpy(to + bytes, &end, sizeof end);
}

const void *processor_build_frame(const struct restore *r, uint32_t thread, uint64_t end)
{
    const struct snapshot_thread *t = restore_rows(r, SNAPSHOT_THREADS);
    t += thread;
    uint64_t fpu = (end - r->header->xsave_bytes - FP_XSTATE_MAGIC2_SIZE) & ~UINT64_C(63);
    struct ucontext *frame = (void *)(uintptr_t)((fpu - sizeof *frame) & ~UINT64_C(63));
    build_fpu(r, thread, (char *)(uintptr_t)fpu);
    frame->uc_flags = UC_FP_XSTATE | UC_SIGCONTEXT_SS | UC_STRICT_RESTORE_SS;
    frame->uc_link = nullptr;
    frame->uc_stack.ss_sp = (void *)(uintptr_t)t->altstack_start;
    frame->uc_stack.ss_size = t->altstack_bytes;
    frame->uc_stack.ss_flags = (int)t->altstack_flags;
    __builtin_memcpy(&frame->uc_mcontext, t->registers, sizeof t->registers);
    frame->uc_mcontext.cs = USER_CS;
    frame->uc_mcontext.ss = USER_SS;
    frame->uc_mcontext.fpstate = (void *)(uintptr_t)fpu;
    __builtin_memcpy(&frame->uc_sigmask, &t->signal_mask, sizeof t->signal_mask);
    return frame;
}

void processor_leave(const void *frame)
{
    __asm__ volatile("mov %0, %%rsp\n"
                     "mov %1, %%eax\n"
                     "syscall\n"
                     "hlt\n"
                     :
                     : "r"(frame), "i"(__NR_rt_sigreturn), "D"(RESTORED_RETURN_MARK)
                     : "memory");
    __builtin_unreachable();
}
