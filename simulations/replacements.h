/* The feature `replace`: every scheduler is replaced in turn, as soon as the leader's verdict
 * allows it (scheduler/core/cluster/member_health.h), while schedulers restart and disks fill. A
 * removed scheduler's disk is erased. No payload may be lost, and no report may claim a missing
 * payload.
 *
 * The reports are exchanged in each run that has both payloads and spare schedulers.
 *
 * Thread: one. */
#ifndef SIMULATIONS_REPLACEMENTS_H
#define SIMULATIONS_REPLACEMENTS_H

#include "simulations/schedulers.h"

constexpr uint64_t REPLACEMENTS_FREE_BYTES_MIN = UINT64_C(192) << 20;

void replacements_plan(struct world *w);
/* Sends the scheduler's report. A leader with a full disk hands over. */
void replacements_tick(struct scheduler *s);
/* Whether the leader lets that member leave; index is its commit index at the request. */
bool replacements_may_leave(struct scheduler *leader, uint64_t id, uint64_t index);

#endif
