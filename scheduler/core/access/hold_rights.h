/* A hold (proto/holds.h) depends on the credential that created it, and on that credential's
 * permissions. The credential is replicated with the hold, so every leader can check it while the
 * owner is not connected. invocations/open_work.h ends the holds that fail the check. */
#ifndef SCHEDULER_CORE_ACCESS_HOLD_RIGHTS_H
#define SCHEDULER_CORE_ACCESS_HOLD_RIGHTS_H

#include "scheduler/core/base/parts.h"

struct peer;

/* Adds the peer's credential to the spawn of a hold, if the cluster's version allows that. s then
 * borrows from o, and o from p. */
void hold_rights_record(const struct core *c, const struct peer *p, struct opener *o,
                        struct command_spawn *s);
/* DENIED, with a short reason, if the right that created the hold has ended by core.gate.now, or
 * if its instance has more egress or less isolation than the settings now allow. */
struct status hold_rights_check(const struct core *c, const struct job *j, struct errmsg *msg);

#endif
