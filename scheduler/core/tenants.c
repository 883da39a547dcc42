/* Limits of tenants and namespaces are the leader's: it reads them when the settings change. */
#include "scheduler/core/tenants.h"

#include "scheduler/core/core_internal.h"
#include "scheduler/state/settings.h"

#include <stdio.h>

static double tenant_setting(const struct core *c, const char *tenant, const char *key)
{
    char name[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(name, sizeof name, "tenant.%s.%s", tenant, key);
    const char *value = catalog_setting_find(&c->catalog, name, NULL);
    if (value == NULL) {
        (void)snprintf(name, sizeof name, "tenant.default.%s", key);
        value = catalog_setting_find(&c->catalog, name, "0");
    }
    double number = setting_number(value);
    return number > 0 && number < UINT32_MAX ? number : 0;
}

void tenant_limits(const struct core *c, struct job_tenant *n)
{
    n->running_max = (uint32_t)tenant_setting(c, n->name, "running");
    n->rate_nano = (uint64_t)(tenant_setting(c, n->name, "rate") * 1e9 + 0.5);
    n->queued_max = (uint64_t)tenant_setting(c, n->name, "queued");
    uint32_t weight = (uint32_t)tenant_setting(c, n->name, "weight");
    n->weight = weight == 0 ? 1 : weight;
}

static uint32_t namespace_setting(const struct core *c, const struct job_namespace *n,
                                  const char *key)
{
    char name[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(name, sizeof name, "namespace.%s.%s", n->name.text, key);
    double number = setting_number(catalog_setting_find(&c->catalog, name, "0"));
    return number > 0 && number < UINT32_MAX ? (uint32_t)number : 0;
}

void tenants_namespace_limits(const struct core *c, struct job_namespace *n)
{
    n->running_max = namespace_setting(c, n, "running");
    n->queued_max = namespace_setting(c, n, "queued");
}

void tenants_limits(struct core *c)
{
    for (struct job_namespace *n = c->catalog.jobs.namespaces; n != NULL; n = n->hh.next) {
        tenants_namespace_limits(c, n);
    }
    for (struct job_tenant *n = c->catalog.jobs.tenants; n != NULL; n = n->hh.next) {
        tenant_limits(c, n);
    }
}

static struct status namespace_has_room(const struct core *c, const struct command_spawn *s,
                                        struct errmsg *msg)
{
    const struct job_namespace *n = jobs_namespace_find(&c->catalog.jobs, s->function);
    if (n == NULL || n->queued_max == 0 || n->queued < n->queued_max ||
        jobs_spawned_before(&c->catalog.jobs, s) != NULL) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "%llu invocations are queued in %s, as many as namespace.%s.queued allows; "
                       "try again",
                       (unsigned long long)n->queued, n->name.text, n->name.text);
}

struct status tenant_has_room(const struct core *c, const struct command_spawn *s,
                              struct errmsg *msg)
{
    TRY(namespace_has_room(c, s, msg));
    const char *tenant = s->tenant;
    const struct job_tenant *n = jobs_tenant_find(&c->catalog.jobs, tenant);
    if (n == NULL || n->queued_max == 0 || n->queued < n->queued_max ||
        jobs_spawned_before(&c->catalog.jobs, s) != NULL) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "%llu invocations of %s are queued, as many as tenant.%s.queued allows; "
                       "try again",
                       (unsigned long long)n->queued, tenant, tenant);
}
