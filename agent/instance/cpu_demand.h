/* Whether a starting cell wants a CPU, from /proc.
 *
 * The runner alone does not tell. It sleeps while the sentry makes a system call for it, or while a
 * child process works, and on an overloaded machine these mostly wait for a CPU.
 *
 * Thread: any. */
#ifndef AGENT_INSTANCE_CPU_DEMAND_H
#define AGENT_INSTANCE_CPU_DEMAND_H

#include <stdint.h>

struct cpu_demand {
    uint64_t wanted_us; /* how long the processes have run, or waited for a CPU */
    bool runnable;      /* one of them runs, or waits for a CPU now */
};

/* Sums the runner, the supervisor and their first descendants. proc: where procfs is mounted.
 * False: the kernel does not report on the runner. */
bool cpu_demand_read(const char *proc, int supervisor, int runner, struct cpu_demand *out);
/* Whether the processes mostly slept between two readings that are past_us apart. */
bool cpu_demand_is_asleep(struct cpu_demand before, struct cpu_demand now, uint64_t past_us);

#endif
