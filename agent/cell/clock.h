/* The monotonic clock of a process that comes from a snapshot.
 *
 * Thread: the only one of the process. */
#ifndef AGENT_CELL_CLOCK_H
#define AGENT_CELL_CLOCK_H

/* Gives this process a time namespace, from its exec on, if its monotonic clock is behind that of
 * the frozen process, whose state the descriptor is. The frozen process may come from a machine
 * that had run for longer, or from this machine before a reboot. 0 or an errno; needs CAP_SYS_ADMIN
 * and CAP_SYS_TIME in its user namespace, and /proc. */
int clock_catch_up(int state_fd);

/* Whether a process enters its new time namespace with execve(2). Otherwise it enters at once,
 * which the kernel refuses to a process that shares its memory. */
bool clock_comes_with_exec(void);

#endif
