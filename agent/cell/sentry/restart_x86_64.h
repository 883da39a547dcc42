/* Repeats a system call that a signal has interrupted before the sentry received it.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_RESTART_X86_64_H
#define AGENT_CELL_SENTRY_RESTART_X86_64_H

#include "agent/cell/sentry/calls.h"

handler call_rt_sigreturn;

/* The number of the system call whose instruction ends the code, or -1 where that cannot be told.
 * Pure. */
long restart_number(const uint8_t *code, size_t size);

#endif
