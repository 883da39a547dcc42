#include "scheduler/state/isolation_policy.h"

#include "proto/builders.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/egress_ceiling.h"
#include "scheduler/state/image_quota.h"

#include <stdio.h>
#include <string.h>

#define TENANT_PREFIX "tenant."
#define TENANT_SUFFIX ".isolation"

bool isolation_is_gvisor(const struct function_spec *spec)
{
    return spec->isolation != nullptr && strcmp(spec->isolation, "gvisor") == 0;
}

bool isolation_meets_gvisor(const struct function_spec *spec)
{
    return isolation_is_gvisor(spec) || builder_deploys(spec->builder);
}

struct status isolation_start_check(const struct catalog *c, const struct function_spec *spec,
                                    struct errmsg *msg)
{
    const struct catalog_image *foreign =
        images_must_be_built(c) ? image_not_built(c, spec) : nullptr;
    return foreign != nullptr
               ? status_fail(msg, STATUS_DENIED, "%s: " IMAGE_NOT_BUILT_TEXT, foreign->spec.name)
               : access_gvisor_check(&c->access, spec, msg);
}

struct status isolation_allow(const struct catalog *c, const struct function_spec *spec,
                              const char *tenant, struct errmsg *msg)
{
    TRY(isolation_settings_check(c, spec, tenant, msg));
    return isolation_start_check(c, spec, msg);
}

/* The creator of an API token, or the inviter of a user. NULL: the tenant is neither. */
static const char *giver_of(const struct access *a, const char *tenant)
{
    const struct access_token *k = access_token_find(a, tenant);
    if (k != nullptr) {
        return k->by;
    }
    const struct access_user *u = access_user_find(a, tenant);
    return u != nullptr && u->invited ? u->invited_by : nullptr;
}

/* A token or an invitation is no way around what is demanded of its maker. The nearest maker with a
 * setting decides, and `key` names that setting. */
static bool giver_needs_gvisor(const struct catalog *c, const char *tenant,
                               char key[CATALOG_TEXT_BYTES_MAX])
{
    const char *giver = giver_of(&c->access, tenant);
    for (unsigned n = 0; giver != nullptr && n <= HASH_COUNT(c->access.users); n++) {
        (void)snprintf(key, CATALOG_TEXT_BYTES_MAX, TENANT_PREFIX "%s" TENANT_SUFFIX, giver);
        const char *value = catalog_setting_find(c, key, nullptr);
        if (value != nullptr) {
            return strcmp(value, "gvisor") == 0;
        }
        giver = giver_of(&c->access, giver);
    }
    return false;
}

struct status isolation_settings_check(const struct catalog *c, const struct function_spec *spec,
                                       const char *tenant, struct errmsg *msg)
{
    char own[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(own, sizeof own, TENANT_PREFIX "%s" TENANT_SUFFIX, tenant);
    static const char by_default[] = TENANT_PREFIX "default" TENANT_SUFFIX;
    const char *of_all = catalog_setting_find(c, ISOLATION_SETTING, "");
    const char *of_own = catalog_setting_find(c, own, nullptr);
    if (of_own == nullptr && giver_needs_gvisor(c, tenant, own)) {
        of_own = "gvisor";
    }
    const char *of_default = catalog_setting_find(c, by_default, "");
    const char *setting = strcmp(of_all, "gvisor") == 0                        ? ISOLATION_SETTING
                          : of_own != nullptr && strcmp(of_own, "gvisor") == 0 ? own
                          : of_own == nullptr && strcmp(of_default, "gvisor") == 0 ? by_default
                                                                                   : nullptr;
    if (setting != nullptr && !isolation_meets_gvisor(spec)) {
        return status_fail(
            msg, STATUS_DENIED,
            "isolation: gvisor is required (setting %s), and the function asks for cell", setting);
    }
    if (spec->egress_count > 0) {
        const struct egress_ceiling ceiling = egress_ceiling_of(c, spec->name, nullptr);
        TRY(egress_ceiling_check(&ceiling, spec, msg));
    }
    return access_gvisor_check(&c->access, spec, msg);
}

struct status isolation_value_check(const char *value, struct errmsg *msg)
{
    return strcmp(value, "cell") == 0 || strcmp(value, "gvisor") == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "\"%.40s\" is not cell or gvisor", value);
}
