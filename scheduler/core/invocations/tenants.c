/* Limits of tenants and namespaces are the leader's: it reads them when the settings change. */
#include "scheduler/core/invocations/tenants.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

/* tenant.schedules.* holds for the schedules of each namespace. */
static const char *name_in_settings(const char *tenant)
{
    const char *slash = strchr(tenant, '/');
    return slash == nullptr ? tenant : slash + 1;
}

const char *tenant_setting_find(const struct core *c, const char *tenant, const char *what,
                                char key[CATALOG_TEXT_BYTES_MAX])
{
    (void)snprintf(key, CATALOG_TEXT_BYTES_MAX, "tenant.%s.%s", name_in_settings(tenant), what);
    const char *value = catalog_setting_find(&c->catalog, key, nullptr);
    if (value != nullptr) {
        return value;
    }
    (void)snprintf(key, CATALOG_TEXT_BYTES_MAX, "tenant.default.%s", what);
    return catalog_setting_find(&c->catalog, key, "0");
}

static double tenant_setting(const struct core *c, const char *tenant, const char *what)
{
    char key[CATALOG_TEXT_BYTES_MAX];
    double number = setting_number(tenant_setting_find(c, tenant, what, key));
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
    const char *value = catalog_setting_find(&c->catalog, name, nullptr);
    (void)snprintf(name, sizeof name, NAMESPACES_SETTINGS "%s", key);
    double number =
        setting_number(value != nullptr ? value : catalog_setting_find(&c->catalog, name, "0"));
    return number > 0 && number < UINT32_MAX ? (uint32_t)number : 0;
}

void tenants_namespace_limits(const struct core *c, struct job_namespace *n)
{
    n->running_max = namespace_setting(c, n, "running");
    n->queued_max = namespace_setting(c, n, "queued");
}

static bool is_shared_limit(const char *key)
{
    const char *word = strrchr(key, '.');
    return word != nullptr && (strcmp(word, ".running") == 0 || strcmp(word, ".rate") == 0);
}

void tenants_limits(struct core *c)
{
    quotas_follow(c);
    c->shared_limits = false;
    for (const struct catalog_setting *s = c->catalog.settings; s != nullptr; s = s->hh.next) {
        c->shared_limits = c->shared_limits || is_shared_limit(s->key);
    }
    for (struct job_namespace *n = c->catalog.jobs.namespaces; n != nullptr; n = n->hh.next) {
        tenants_namespace_limits(c, n);
    }
    for (struct job_tenant *n = c->catalog.jobs.tenants; n != nullptr; n = n->hh.next) {
        tenant_limits(c, n);
    }
}

uint64_t tenants_namespace_queued_max(const struct core *c, const struct job_namespace *n)
{
    /* A namespace gets its limits with its first invocation. */
    return n->jobs > 0 ? n->queued_max : namespace_setting(c, n, "queued");
}

struct status tenant_has_room(const struct core *c, const char *tenant, struct errmsg *msg)
{
    const struct job_tenant *n = jobs_tenant_find(&c->catalog.jobs, tenant);
    uint64_t max = n != nullptr ? n->queued_max : (uint64_t)tenant_setting(c, tenant, "queued");
    if (max == 0) {
        return status_ok();
    }
    uint64_t queued =
        (n != nullptr ? n->queued : 0) + pending_shares_count(&c->tenants_queuing, tenant);
    if (queued < max) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_LIMIT,
        "%llu invocations of %s are queued, as many as tenant.%s.queued allows; try again",
        (unsigned long long)queued, tenant, name_in_settings(tenant));
}
