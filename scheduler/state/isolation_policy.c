#include "scheduler/state/isolation_policy.h"

#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/egress_ceiling.h"
#include "scheduler/state/function_changes.h"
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

static bool is_gvisor(const char *value)
{
    return value != nullptr && strcmp(value, "gvisor") == 0;
}

struct status isolation_start_check(const struct catalog *c, const struct function_spec *spec,
                                    struct errmsg *msg)
{
    if (catalog_cluster_version(c) >= VERSION_22 && !isolation_meets_gvisor(spec) &&
        is_gvisor(catalog_setting_find(c, ISOLATION_SETTING, nullptr))) {
        return status_fail(msg, STATUS_DENIED,
                           "the setting " ISOLATION_SETTING " is gvisor, and this revision of %s "
                           "asks for cell; deploy it with isolation: gvisor",
                           spec->name);
    }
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
                               const struct command_setting *change,
                               char key[CATALOG_TEXT_BYTES_MAX])
{
    const char *giver = giver_of(&c->access, tenant);
    for (unsigned n = 0; giver != nullptr && n <= HASH_COUNT(c->access.users); n++) {
        (void)snprintf(key, CATALOG_TEXT_BYTES_MAX, TENANT_PREFIX "%s" TENANT_SUFFIX, giver);
        const char *value = catalog_setting_after(c, key, change);
        if (value != nullptr) {
            return is_gvisor(value);
        }
        giver = giver_of(&c->access, giver);
    }
    return false;
}

/* Returns the key of the setting that demands gVisor, which may be written to `own`; or NULL. */
static const char *demanding_setting(const struct catalog *c, const char *tenant,
                                     const struct command_setting *change,
                                     char own[CATALOG_TEXT_BYTES_MAX])
{
    static const char by_default[] = TENANT_PREFIX "default" TENANT_SUFFIX;
    if (is_gvisor(catalog_setting_after(c, ISOLATION_SETTING, change))) {
        return ISOLATION_SETTING;
    }
    (void)snprintf(own, CATALOG_TEXT_BYTES_MAX, TENANT_PREFIX "%s" TENANT_SUFFIX, tenant);
    const char *of_own = catalog_setting_after(c, own, change);
    if (of_own != nullptr) {
        return is_gvisor(of_own) ? own : nullptr;
    }
    if (giver_needs_gvisor(c, tenant, change, own)) {
        return own;
    }
    return is_gvisor(catalog_setting_after(c, by_default, change)) ? by_default : nullptr;
}

bool isolation_is_demanded(const struct catalog *c, const char *tenant,
                           const struct command_setting *change)
{
    char own[CATALOG_TEXT_BYTES_MAX];
    return demanding_setting(c, tenant, change, own) != nullptr;
}

struct status isolation_settings_check(const struct catalog *c, const struct function_spec *spec,
                                       const char *tenant, struct errmsg *msg)
{
    char own[CATALOG_TEXT_BYTES_MAX];
    const char *setting = demanding_setting(c, tenant, nullptr, own);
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

/* As demanding_setting, for the deployer of a cell. The next build replaces a builder. */
static const char *forbidding_setting(const struct catalog *c, const struct catalog_revision *r,
                                      const struct command_setting *change,
                                      char own[CATALOG_TEXT_BYTES_MAX])
{
    if (r->spec.builder != BUILDER_NONE || isolation_meets_gvisor(&r->spec)) {
        return nullptr;
    }
    return demanding_setting(c, function_changes_author(r->by), change, own);
}

bool isolation_forbids(const struct catalog *c, const struct catalog_revision *r,
                       const struct command_setting *change)
{
    char own[CATALOG_TEXT_BYTES_MAX];
    return forbidding_setting(c, r, change, own) != nullptr;
}

struct status isolation_deployer_check(const struct catalog *c, const struct catalog_revision *r,
                                       struct errmsg *msg)
{
    char own[CATALOG_TEXT_BYTES_MAX];
    const char *setting = forbidding_setting(c, r, nullptr, own);
    if (setting == nullptr || !status_is_ok(isolation_start_check(c, &r->spec, nullptr))) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "it runs in a cell, although the setting %s requires gVisor of its "
                       "deployer; deploy it with isolation: gvisor, or delete it",
                       setting);
}

struct status isolation_value_check(const char *value, struct errmsg *msg)
{
    return strcmp(value, "cell") == 0 || strcmp(value, "gvisor") == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "\"%.40s\" is not cell or gvisor", value);
}
