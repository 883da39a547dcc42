/* The rules of the seccomp programs that only one architecture has. Only the build uses this.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_FILTER_FILTER_ARCH_H
#define AGENT_CELL_FILTER_FILTER_ARCH_H

#include "agent/cell/filter/filter_rules.h"

struct status filter_arch_cell_rules(struct filter_rules *r);
/* Allows the sentry to poll, and to read and write the registers of a thread. */
struct status filter_arch_sentry_rules(struct filter_rules *r);

#endif
