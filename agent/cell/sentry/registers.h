/* The registers of a traced thread that has stopped at the end of a system call (detour.h).
 *
 * Thread: the tracer. */
#ifndef AGENT_CELL_SENTRY_REGISTERS_H
#define AGENT_CELL_SENTRY_REGISTERS_H

#include "agent/cell/sentry/calls.h"

#include <sys/user.h>

/* Both return false if the thread is gone. */
bool registers_read(pid_t tid, struct user_regs_struct *out);
bool registers_write(pid_t tid, struct user_regs_struct *r);
/* Reads the registers of the call's thread, as they are behind the call's instruction. Returns
 * false if the thread has stopped anywhere else. */
bool registers_read_behind(const struct sentry_call *c, struct user_regs_struct *out);

int64_t registers_result(const struct user_regs_struct *r);

/* Each of these changes registers that are behind a call's instruction. */

/* The call returns this result. */
void registers_set_result(struct user_regs_struct *r, int64_t result);
/* The instruction runs again, with this number and first argument. */
void registers_repeat_call(struct user_regs_struct *r, long number, uint64_t first);
/* The instruction runs again, as another call. */
void registers_set_call(struct user_regs_struct *r, long number, const uint64_t a[6]);

#endif
