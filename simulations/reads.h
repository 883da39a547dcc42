/* The checker of the audit log: each outcome that a scheduler sends to somebody who did not spawn
 * it uses up one committed record of that reader and that invocation. At the end every member has
 * all records, in one chain.
 *
 * It reads the records' lines, as an auditor does. No scheduler of the simulator has files, so the
 * state keeps them all. Nothing is checked without the feature `audit`.
 *
 * Thread: one. */
#ifndef SIMULATIONS_READS_H
#define SIMULATIONS_READS_H

#include "simulations/schedulers.h"

struct reads *reads_new(struct world *w);
void reads_free(struct reads *r);
/* Enforces access from the founding on; everybody is a root. */
void reads_configure(const struct reads *r, struct core_config *config);
void reads_opened(struct reads *r, uint64_t handle, const struct endpoint *peer);
/* The scheduler has applied a command. */
void reads_applied(struct reads *r, const struct scheduler *s);
void reads_sent(struct reads *r, const struct scheduler *s, uint64_t handle,
                const struct message *m);
void reads_final(const struct reads *r);

#endif
