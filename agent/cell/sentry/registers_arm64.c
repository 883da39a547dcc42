/* A call has its number in x8 and its arguments in x0 to x5. Its result replaces x0. */
#include "agent/cell/sentry/registers.h"

#include <elf.h>
#include <sys/ptrace.h>
#include <sys/uio.h>

enum { CALL_BYTES = 4, NUMBER = 8 }; /* of the instruction `svc`; the register */

bool registers_read(pid_t tid, struct user_regs_struct *out)
{
    struct iovec set = {out, sizeof *out};
    return ptrace(PTRACE_GETREGSET, tid, NT_PRSTATUS, &set) == 0;
}

bool registers_write(pid_t tid, struct user_regs_struct *r)
{
    struct iovec set = {r, sizeof *r};
    return ptrace(PTRACE_SETREGSET, tid, NT_PRSTATUS, &set) == 0;
}

bool registers_read_behind(const struct sentry_call *c, struct user_regs_struct *out)
{
    if (!registers_read(c->guest.tid, out)) {
        return false;
    }
    /* The kernel sets an interrupted call back before the tracer sees the thread. */
    const bool is_set_back = out->pc == c->at - CALL_BYTES && out->regs[0] == c->a[0];
    if (is_set_back) {
        out->pc = c->at;
    }
    return out->pc == c->at && (int)out->regs[NUMBER] == c->number && out->regs[1] == c->a[1];
}

int64_t registers_result(const struct user_regs_struct *r)
{
    return (int64_t)r->regs[0];
}

void registers_set_result(struct user_regs_struct *r, int64_t result)
{
    r->regs[0] = (unsigned long long)result;
}

void registers_repeat_call(struct user_regs_struct *r, long number, uint64_t first)
{
    r->pc -= CALL_BYTES;
    r->regs[NUMBER] = (unsigned long long)number;
    r->regs[0] = first;
}

void registers_set_call(struct user_regs_struct *r, long number, const uint64_t a[6])
{
    registers_repeat_call(r, number, a[0]);
    for (size_t i = 1; i < 6; i++) {
        r->regs[i] = a[i];
    }
}
