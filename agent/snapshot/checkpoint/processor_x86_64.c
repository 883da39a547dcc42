#include "agent/snapshot/checkpoint/processor.h"

#include "agent/snapshot/checkpoint/xsave.h"

#include <elf.h>
#include <errno.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#include <asm/prctl.h>

#ifndef ARCH_GET_XCOMP_PERM
#define ARCH_GET_XCOMP_PERM 0x1022 /* Linux 5.16 */
#endif

/* What an interrupted system call returns while its thread stands: the kernel would begin it again
 * (include/linux/errno.h). */
enum { RESTART_SYS = 512, RESTART_NO_INTR = 513, RESTART_NO_HAND = 514, RESTART_BLOCK = 516 };
/* Some calls, epoll_wait among them, tell of an interruption that no handler was part of. */
static bool is_interrupted(int64_t call, int64_t result)
{
    return call >= 0 &&
           (result == -RESTART_SYS || result == -RESTART_NO_INTR || result == -RESTART_NO_HAND ||
            result == -RESTART_BLOCK || (result == -EINTR && call != SYS_close));
}

enum { SYSCALL_BYTES = 2 };

uint64_t processor_pc(const struct user_regs_struct *r)
{
    return r->rip;
}

uint64_t processor_sp(const struct user_regs_struct *r)
{
    return r->rsp;
}

int64_t processor_result(const struct user_regs_struct *r)
{
    return (int64_t)r->rax;
}

void processor_jump(struct user_regs_struct *r, uint64_t address)
{
    r->rip = address;
    r->orig_rax = UINT64_MAX;
}

void processor_set_call(struct user_regs_struct *r, uint64_t address, long number,
                        const uint64_t arguments[6])
{
    processor_jump(r, address);
    r->rax = (unsigned long long)number;
    r->rdi = arguments[0];
    r->rsi = arguments[1];
    r->rdx = arguments[2];
    r->r10 = arguments[3];
    r->r8 = arguments[4];
    r->r9 = arguments[5];
}

struct bytes processor_call_instruction(void)
{
    static const uint8_t code[SYSCALL_BYTES] = {0x0f, 0x05};
    return bytes_of(code, sizeof code);
}

/* System calls preserve all registers that ptrace(2) does not put back. */
struct status processor_refuse(pid_t, struct errmsg *)
{
    return status_ok();
}

/* A call that the stop interrupted is made again from its start: a relative timeout begins anew. */
static void registers_write(const struct user_regs_struct *from, uint64_t to[SNAPSHOT_REGISTERS])
{
    struct user_regs_struct r = *from;
    if (is_interrupted((int64_t)r.orig_rax, (int64_t)r.rax)) {
        r.rip -= SYSCALL_BYTES;
        r.rax = r.orig_rax;
    }
    const uint64_t in_order[SNAPSHOT_REGISTERS] = {
        r.r8,  r.r9,  r.r10, r.r11, r.r12, r.r13, r.r14, r.r15, r.rdi,
        r.rsi, r.rbp, r.rbx, r.rdx, r.rax, r.rcx, r.rsp, r.rip, r.eflags,
    };
    memcpy(to, in_order, sizeof in_order);
}

/* The kernel tells all registers that a thread may have, and takes back what it has room for: most
 * threads have none for those that a program must ask for first (xsave.h). */
static struct status xsave_write(const struct frozen_thread *t, struct snapshot_draft *d,
                                 struct errmsg *msg)
{
    static alignas(8) uint8_t area[SNAPSHOT_XSAVE_BYTES_MAX];
    struct iovec range = {.iov_base = area, .iov_len = sizeof area};
    if (ptrace(PTRACE_GETREGSET, t->tid, (void *)(uintptr_t)NT_X86_XSTATE, &range) != 0) {
        return status_fail(msg, STATUS_IO, "floating-point registers: %s",
                           errno == ENODEV ? "the CPU lacks XSAVE" : strerror(errno));
    }
    uint64_t features = 0;
    uint32_t bytes = 0;
    if (!xsave_cut(area, range.iov_len, &features, &bytes)) {
        return status_fail(msg, STATUS_UNAVAILABLE, "a thread that multiplies matrices (AMX)");
    }
    if (d->header.xsave_bytes != 0 && d->header.xsave_bytes != bytes) {
        return status_fail(msg, STATUS_UNSUPPORTED, "threads with different registers");
    }
    d->header.xsave_bytes = bytes;
    d->header.xsave_features = features;
    return snapshot_draft_add(d, SNAPSHOT_XSAVE, area, bytes);
}

struct status processor_thread_write(const struct frozen_thread *t, struct snapshot_thread *row,
                                     struct snapshot_draft *d, struct errmsg *msg)
{
    registers_write(&t->registers, row->registers);
    row->thread_pointer = t->registers.fs_base;
    row->gs_base = t->registers.gs_base;
    return xsave_write(t, d, msg);
}

struct status processor_process_write(struct frozen *f, struct snapshot_draft *d,
                                      struct errmsg *msg)
{
    const uint64_t arguments[3] = {ARCH_GET_XCOMP_PERM, f->scratch_at};
    int64_t result = 0;
    uint64_t features = 0;
    if (!status_is_ok(frozen_call(f, &f->threads[0], SYS_arch_prctl, arguments, &result))) {
        return status_fail(msg, STATUS_IO, "thread %u is lost", f->threads[0].inner);
    }
    if (result == 0) { /* Linux 5.16 and later */
        TRY(frozen_read(f, f->scratch_at, &features, sizeof features, msg));
    }
    d->header.xsave_asked = features & XSAVE_ASKED;
    return status_ok();
}
