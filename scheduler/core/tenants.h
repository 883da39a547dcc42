/* Limits of tenants: the settings tenant.NAME.KEY, or tenant.default.KEY. Limits of namespaces:
 * namespace.NAME.KEY. */
#ifndef SCHEDULER_CORE_TENANTS_H
#define SCHEDULER_CORE_TENANTS_H

#include "scheduler/core/parts.h"

/* Gives one tenant, one namespace, or all of both, the limits that the settings have. */
void tenant_limits(const struct core *c, struct job_tenant *n);
void tenants_namespace_limits(const struct core *c, struct job_namespace *n);
void tenants_limits(struct core *c);
/* LIMIT when as many of the spawn's tenant or namespace are queued as may be. What was accepted
 * before needs no more room. */
NODISCARD struct status tenant_has_room(const struct core *c, const struct command_spawn *s,
                                        struct errmsg *msg);

#endif
