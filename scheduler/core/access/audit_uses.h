/* The data that a deploy, a rollback or a hold gives access to, in the audit log. It comes from the
 * revision, which is also what the agents enforce:
 *
 *     sandbox.create  v-01...      kind=exec in=shop/f revision=9f2c... volume=files:ro secret=db
 *     sandbox.uses    v-01...      in=shop/f secret=...       (only if the first record is full)
 *     volume.mount    shop/files   in=shop/f access=read sandbox=v-01...
 *
 * As in audit_rows.c, released records change only with the cluster's version.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_ACCESS_AUDIT_USES_H
#define SCHEDULER_CORE_ACCESS_AUDIT_USES_H

#include "scheduler/state/audit_chain.h"
#include "scheduler/state/audit_rows.h"

typedef void (*audit_uses_put)(void *data, const struct audit_entry *e);

/* Adds the record e of a command that was applied, and what belongs to that record. */
void audit_uses_add(struct catalog *c, const struct command *cmd, const struct audit_entry *e);
/* Passes the same for a hold of that revision to `put`. */
void audit_uses_of_hold(const struct audit_entry *e, const struct function_spec *spec,
                        audit_uses_put put, void *data);

#endif
