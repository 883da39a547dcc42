#include "scheduler/core/actions/limit_changes.h"

#include "proto/builders.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/settings.h"

#include <string.h>

static struct status built_check(const struct catalog *c, const struct catalog_revision *r,
                                 struct errmsg *msg)
{
    return image_not_built(c, &r->spec) == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "%s uses an image or layer that the cluster has not built; first "
                             "deploy it with --remote --rebuild, or delete it",
                             r->spec.name);
}

static struct status gvisor_check(const struct catalog *c, const struct catalog_revision *r,
                                  const struct command_setting *change, struct errmsg *msg)
{
    const bool adds_demand = strcmp(change->key, ISOLATION_SETTING) == 0
                                 ? strcmp(change->value, "gvisor") == 0
                                 : !isolation_forbids(c, r, nullptr);
    const bool is_forbidden = adds_demand && isolation_forbids(c, r, change);
    return !is_forbidden ? status_ok()
                         : status_fail(msg, STATUS_CONFLICT,
                                       "%s runs in a cell; first deploy it with isolation: gvisor, "
                                       "or delete it",
                                       r->spec.name);
}

static bool limits_isolation(const char *key)
{
    struct name tenant;
    return strcmp(key, ISOLATION_SETTING) == 0 || (setting_subject(key, TENANT_SETTINGS, &tenant) &&
                                                   strcmp(strrchr(key, '.'), ".isolation") == 0);
}

static struct status revision_check(const struct catalog *c, const struct catalog_revision *r,
                                    const struct command_setting *change, struct errmsg *msg)
{
    return limits_isolation(change->key) ? gvisor_check(c, r, change, msg) : built_check(c, r, msg);
}

/* An earlier revision serves until its successor has taken over, and only the leader knows that. */
static bool still_serves(const struct core *c, const struct catalog_revision *r)
{
    const struct function_state *f = function_state_find(c, r->spec.name);
    for (const struct instance *i = f != nullptr ? f->instances : nullptr; i != nullptr;
         i = i->next) {
        if (digest_compare(&i->side->id, &r->id) == 0 && instance_usable(i)) {
            return true;
        }
    }
    return false;
}

struct status limit_change_check(const struct core *c, const struct command_setting *change,
                                 struct errmsg *msg)
{
    const bool requires_builds =
        strcmp(change->key, BUILT_IMAGES_SETTING) == 0 && strcmp(change->value, "required") == 0;
    if (!requires_builds && !limits_isolation(change->key)) {
        return status_ok();
    }
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            if (r == catalog_current(f) || r == catalog_canary(f)) {
                TRY(revision_check(&c->catalog, r, change, msg));
            } else if (!status_is_ok(revision_check(&c->catalog, r, change, nullptr)) &&
                       still_serves(c, r)) {
                return status_fail(msg, STATUS_CONFLICT,
                                   "an earlier revision of %s still serves, which this setting "
                                   "forbids; try again when it has stopped, and see skep why %s",
                                   f->name, f->name);
            }
        }
    }
    return status_ok();
}
