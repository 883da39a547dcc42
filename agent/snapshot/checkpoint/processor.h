/* The parts of skep-checkpoint that differ by architecture: the registers of a stopped thread, and
 * how it makes a system call. Each architecture has one file, processor_ARCHITECTURE.c.
 *
 * Thread: the one that froze the process. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_PROCESSOR_H
#define AGENT_SNAPSHOT_CHECKPOINT_PROCESSOR_H

#include "agent/snapshot/checkpoint/frozen.h"
#include "agent/snapshot/format/state.h"

/* ---- A copy of the general registers ---- */

uint64_t processor_pc(const struct user_regs_struct *r);
uint64_t processor_sp(const struct user_regs_struct *r);
/* The result of the system call that has just ended. */
int64_t processor_result(const struct user_regs_struct *r);

/* The thread continues at that address, and the kernel restarts no system call. */
void processor_jump(struct user_regs_struct *r, uint64_t address);
/* The thread continues with this system call, from the instruction at that address. */
void processor_set_call(struct user_regs_struct *r, uint64_t address, long number,
                        const uint64_t arguments[6]);
/* The machine code of that instruction. */
struct bytes processor_call_instruction(void);

/* ---- Writing the state ---- */

/* Refuses a thread with registers that a system call would destroy. Call it before the thread makes
 * any. UNAVAILABLE if a later attempt may succeed, otherwise UNSUPPORTED. */
struct status processor_refuse(pid_t tid, struct errmsg *msg);

/* Fills the row's registers and thread pointer, and adds the thread's part of SNAPSHOT_XSAVE. The
 * process's first thread comes first. UNAVAILABLE, UNSUPPORTED, IO, NOMEM. */
struct status processor_thread_write(const struct frozen_thread *t, struct snapshot_thread *row,
                                     struct snapshot_draft *d, struct errmsg *msg);

/* Adds the state that all threads share. Call it after processor_thread_write and before
 * frozen_return. UNSUPPORTED, IO. */
struct status processor_process_write(struct frozen *f, struct snapshot_draft *d,
                                      struct errmsg *msg);

#endif
