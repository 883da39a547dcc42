/* Cells share the host's kernel.pty.max, although each has its own terminals and a small limit. So
 * that one namespace cannot use them up, the agent raises that setting ahead of their use.
 *
 * Thread: any. */
#ifndef AGENT_INSTANCE_TERMINAL_LIMIT_H
#define AGENT_INSTANCE_TERMINAL_LIMIT_H

#define TERMINAL_SETTINGS "/proc/sys/kernel/pty"

/* Makes `max` in that directory at least twice `nr` and `reserve` together. Does nothing without
 * the permission. */
void terminal_limit_raise(const char *directory);

#endif
