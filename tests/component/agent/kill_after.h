/* Kills a process at an exact point: between a system call and the instruction behind it. */
#ifndef TESTS_COMPONENT_AGENT_KILL_AFTER_H
#define TESTS_COMPONENT_AGENT_KILL_AFTER_H

#include <sys/types.h>

/* From this call's return on, the victim's main thread is killed as soon as that system call gives
 * it a value over 0. Returns the child that does it; the child exits with 0 when it has. */
pid_t kill_after(pid_t victim, unsigned long system_call);

#endif
