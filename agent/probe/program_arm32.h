/* A program for 32-bit Arm. On arm64, only an exec reaches the 32-bit table of system calls.
 *
 * Thread: any. */
#ifndef AGENT_PROBE_PROGRAM_ARM32_H
#define AGENT_PROBE_PROGRAM_ARM32_H

enum { PROGRAM_ARM32_EXIT = 7 };

/* Replaces the process with a program whose only system call is exit(PROGRAM_ARM32_EXIT). Returns
 * only after a failure, with errno: ENOEXEC if the processor or the kernel has no 32-bit mode. */
void program_arm32_exec(void);

#endif
