/* Stops a process with all its threads (ptrace(2)), and makes system calls in its name.
 *
 * The process goes on unharmed when this program ends, however it ends: the kernel then lets go of
 * traced threads. The exception is the time in which a thread has registers that are not its own,
 * to make a system call: the process is then killed with this program (PTRACE_O_EXITKILL), rather
 * than go on wrongly. The process is an instance that the agent made for this one purpose.
 *
 * Thread: one (ptrace binds a traced thread to the thread that traces it). */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_FROZEN_H
#define AGENT_SNAPSHOT_CHECKPOINT_FROZEN_H

#include "common/status.h"

#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

struct frozen_thread {
    pid_t tid;      /* as we see it */
    uint32_t inner; /* as the process sees it */
    struct user_regs_struct registers;
    bool borrowed; /* its registers are not its own */
};

struct frozen {
    pid_t pid;
    int memory_fd;                 /* /proc/PID/mem */
    struct frozen_thread *threads; /* by inner number */
    size_t count;
    size_t capacity;
    uint64_t call_at;    /* address of a syscall instruction in the process */
    uint64_t scratch_at; /* a piece of its memory to pass arguments in */
    uint8_t scratch[512];
};

/* Stops every thread. UNSUPPORTED when the process cannot be frozen now, with the reason; DENIED,
 * NOT_FOUND. Close it in every case. */
struct status frozen_open(struct frozen *f, pid_t pid, struct errmsg *msg);

/* Gives back borrowed registers and lets the process go on. Safe on zeroed memory. */
void frozen_close(struct frozen *f);

/* frozen_call works between these two calls. call_at: the address of a syscall instruction in the
 * process. */
struct status frozen_borrow(struct frozen *f, uint64_t call_at, struct errmsg *msg);
struct status frozen_return(struct frozen *f, struct errmsg *msg);

/* Makes a system call with up to three arguments in thread t; *result is what the kernel returned,
 * -errno on its failure. IO when the thread is lost. */
struct status frozen_call(struct frozen *f, struct frozen_thread *t, long number,
                          const uint64_t arguments[3], int64_t *result);

/* Reads the process's memory; all or IO. */
struct status frozen_read(const struct frozen *f, uint64_t address, void *to, size_t size,
                          struct errmsg *msg);

#endif
