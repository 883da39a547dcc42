#include "agent/cell/sentry/registers.h"

#include <sys/ptrace.h>

enum { CALL_BYTES = 2 }; /* of the instruction `syscall` */

bool registers_read(pid_t tid, struct user_regs_struct *out)
{
    return ptrace(PTRACE_GETREGS, tid, 0, out) == 0;
}

bool registers_write(pid_t tid, struct user_regs_struct *r)
{
    return ptrace(PTRACE_SETREGS, tid, 0, r) == 0;
}

bool registers_read_behind(const struct sentry_call *c, struct user_regs_struct *out)
{
    return registers_read(c->guest.tid, out) && out->orig_rax == (unsigned long long)c->number &&
           out->rdi == c->a[0] && out->rsi == c->a[1];
}

int64_t registers_result(const struct user_regs_struct *r)
{
    return (int64_t)r->rax;
}

void registers_set_result(struct user_regs_struct *r, int64_t result)
{
    r->orig_rax = UINT64_MAX; /* The kernel must not restart the call. */
    r->rax = (unsigned long long)result;
}

void registers_repeat_call(struct user_regs_struct *r, long number, uint64_t first)
{
    r->rip -= CALL_BYTES;
    r->orig_rax = UINT64_MAX;
    r->rax = (unsigned long long)number;
    r->rdi = first;
}

void registers_set_call(struct user_regs_struct *r, long number, const uint64_t a[6])
{
    registers_repeat_call(r, number, a[0]);
    r->rsi = a[1];
    r->rdx = a[2];
    r->r10 = a[3];
    r->r8 = a[4];
    r->r9 = a[5];
}
