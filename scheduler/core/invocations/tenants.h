/* Limits of tenants: the settings tenant.NAME.KEY, or tenant.default.KEY. Limits of namespaces:
 * namespace.NAME.KEY. */
#ifndef SCHEDULER_CORE_INVOCATIONS_TENANTS_H
#define SCHEDULER_CORE_INVOCATIONS_TENANTS_H

#include "scheduler/core/base/parts.h"

/* Gives one tenant, one namespace, or all of both, the limits that the settings have. */
void tenant_limits(const struct core *c, struct job_tenant *n);
void tenants_namespace_limits(const struct core *c, struct job_namespace *n);
void tenants_limits(struct core *c);
/* Returns how many invocations may be queued in the namespace; 0: any number. */
uint64_t tenants_namespace_queued_max(const struct core *c, const struct job_namespace *n);
/* LIMIT when as many invocations of the tenant are queued or being committed as may be. tenant: as
 * jobs_tenant_name writes it. */
struct status tenant_has_room(const struct core *c, const char *tenant, struct errmsg *msg);
/* Writes the key of the setting that gives the tenant its limit `what`, such as "running". Returns
 * the setting's value, or "0". */
const char *tenant_setting_find(const struct core *c, const char *tenant, const char *what,
                                char key[CATALOG_TEXT_BYTES_MAX]);

#endif
