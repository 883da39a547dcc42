/* The parts of skep-restore that differ by architecture: its entry point and other assembly, the
 * signal frame, and the registers that the frame does not hold. Each architecture has one file,
 * processor_ARCHITECTURE.c. Functions end the process if they fail.
 *
 * Thread: any, unless a function says otherwise. */
#ifndef AGENT_SNAPSHOT_RESTORE_PROCESSOR_H
#define AGENT_SNAPSHOT_RESTORE_PROCESSOR_H

#include "agent/snapshot/restore/restore.h"

#include <stddef.h>

/* ---- What the assembly uses ---- */

#define RESTORE_STACK_BYTES 16384
#define RESTORE_TEXT_(number) #number
#define RESTORE_TEXT(number) RESTORE_TEXT_(number)
#define RESTORE_STACK_TOP "restore_stack+" RESTORE_TEXT(RESTORE_STACK_BYTES)

extern char restore_stack[RESTORE_STACK_BYTES];

/* _start calls this on restore_stack. `start` is the stack pointer that the kernel gave. */
__attribute__((noreturn)) void restore_main(const uint64_t *start);
/* restore_process calls this on restore_stack. */
__attribute__((noreturn)) void restore_steps(struct restore *r);
/* Completes the calling thread, and continues the frozen program in it. */
__attribute__((noreturn)) void restore_thread(const struct restore *r, uint32_t thread);

/* ---- What each architecture provides, besides _start and restore_process ---- */

/* The compiler calls these for assignments. */
void *memcpy(void *to, const void *from, size_t size);
void *memset(void *to, int value, size_t size);

/* Sets the state that threads inherit. Call it in each process before it has other threads. */
void processor_prepare(const struct restore *r);
/* Erases what the program must not find. Call it in each process after its last fork. */
void processor_finish(const struct restore *r);

/* clone(2) into restore_thread(r, thread) on that stack. Returns the thread's ID, or -errno. */
long processor_clone(const struct restore *r, uint32_t thread, uint64_t flags, uint64_t stack);
/* Sets the calling thread's pointer to its thread-local storage. */
void processor_set_thread_pointer(const struct snapshot_thread *t);

/* The most that processor_build_frame writes. */
uint64_t processor_frame_bytes(const struct restore *r);
/* Writes the thread's signal frame into the zeroed memory below `end`, and returns the frame. */
const void *processor_build_frame(const struct restore *r, uint32_t thread, uint64_t end);
/* Loads all registers from the frame, with rt_sigreturn(2). */
__attribute__((noreturn)) void processor_leave(const void *frame);

#endif
