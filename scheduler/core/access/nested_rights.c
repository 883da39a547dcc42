#include "scheduler/core/access/nested_rights.h"

#include "proto/nested.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/access/demands.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/jobs/jobs_family.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

static bool same_namespace(const char *a, const char *b)
{
    struct name x, y;
    qname_namespace(a, &x);
    qname_namespace(b, &y);
    return strcmp(x.text, y.text) == 0;
}

static struct status unnamed(const struct nested_right *r, struct errmsg *msg)
{
    const struct function_spec *spec = &r->revision->spec;
    const char *slash = strchr(r->callee, '/');
    const bool own = same_namespace(r->function, r->callee);
    const char *prefix = !own && slash == nullptr ? NAMESPACE_DEFAULT "/" : "";
    char others[REASON_BYTES_MAX / 2] = "";
    size_t used = 0;
    for (size_t i = 0; i < spec->calls_count && used < sizeof others; i++) {
        used += (size_t)snprintf(others + used, sizeof others - used, "%s, ", spec->calls[i].text);
    }
    return status_fail(msg, STATUS_DENIED,
                       "%s may not call %s%s; add this line to its skep.yaml and deploy it again: "
                       "calls: [%s%s%s]",
                       r->function, prefix, r->callee, used < sizeof others ? others : "..., ",
                       prefix, own && slash != nullptr ? slash + 1 : r->callee);
}

/* f may be NULL. A function that joins the application through a release counts at once. */
static bool is_member(const struct catalog_function *f, const struct function_spec *of)
{
    return f != nullptr && (nested_share_application(&catalog_current(f)->spec, of) ||
                            (catalog_canary(f) != nullptr &&
                             nested_share_application(&catalog_canary(f)->spec, of)));
}

/* The deployer of an application has rights in its whole namespace, and so may learn that a name
 * there does not exist. */
static bool is_member_or_absent(const struct core *c, const char *name,
                                const struct function_spec *of)
{
    if (!nested_has_application(of)) {
        return false;
    }
    const struct catalog_function *f = catalog_function_find(&c->catalog, name);
    return f != nullptr ? is_member(f, of) : same_namespace(name, of->name);
}

struct status nested_rights_reach(const struct core *c, struct nested_right *r, struct errmsg *msg)
{
    const struct nested_request request = {.from = r->revision,
                                           .callee = r->callee,
                                           .rights = r->rights,
                                           .enforced = gate_enforces(c),
                                           .at_ms = core_rights_ms(c, c->gate.now)};
    if (!nested_names(&r->revision->spec, r->callee) &&
        !is_member_or_absent(c, r->callee, &r->revision->spec)) {
        return unnamed(r, msg);
    }
    const struct status s = same_namespace(r->function, r->callee)
                                ? status_ok()
                                : access_caller_check(&c->catalog, &request, &r->binding, msg);
    r->unbound = !status_is_ok(s);
    return s;
}

struct status nested_rights_check(const struct core *c, struct nested_right *r, struct errmsg *msg)
{
    TRY(nested_rights_reach(c, r, msg));
    const struct catalog_function *f = catalog_function_find(&c->catalog, r->callee);
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %s; deploy it", r->callee);
    }
    TRY(builder_work_check(&catalog_current(f)->spec, msg));
    if (spec_is_sensitive(&r->revision->spec) && !spec_is_sensitive(&catalog_current(f)->spec)) {
        return status_fail(msg, STATUS_DENIED,
                           "%s has data_class: phi, so it may call only such functions; add "
                           "data_class: phi to %s",
                           r->function, r->callee);
    }
    return status_ok();
}

struct status nested_rights_call(const struct core *c, const char *function,
                                 const struct digest *revision, const char *callee,
                                 struct errmsg *msg)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    struct nested_right r = {.function = function,
                             .revision =
                                 f != nullptr ? catalog_revision_find(f, revision) : nullptr,
                             .callee = callee,
                             .rights = MAY(FUNCTION_CALL)};
    return r.revision != nullptr
               ? nested_rights_check(c, &r, msg)
               : status_fail(msg, STATUS_DENIED, "the calling revision of %s is no longer stored",
                             function);
}

/* ---- Jobs ---- */

static bool was_in_deploy(const struct catalog_function *f, uint64_t deploy)
{
    const struct catalog_revision *r = f->revisions;
    while (r != nullptr && r->application != deploy) {
        r = r->next;
    }
    return deploy != 0 && (r != nullptr || f->application == deploy);
}

static bool was_deployed_by(const struct catalog_function *f, const char *by)
{
    const struct catalog_revision *r = f->revisions;
    while (r != nullptr && strcmp(r->by, by) != 0) {
        r = r->next;
    }
    return r != nullptr;
}

/* own is a revision of a. Nobody can join another user's deploy, whose ID covers that user's name.
 * Other deploys of a count too, because a deploy commits its functions one by one, but not for a
 * user who has deployed only a. */
static bool share_manifest(const struct catalog_function *a, const struct catalog_revision *own,
                           const struct catalog_function *b)
{
    bool shared = was_in_deploy(b, a->application);
    for (const struct catalog_revision *r = a->revisions; r != nullptr && !shared; r = r->next) {
        shared = was_in_deploy(b, r->application);
    }
    return was_in_deploy(b, own->application) || (shared && was_deployed_by(b, own->by));
}

/* Other users' outputs need payload.read, which a deployer may lack. */
static bool is_deployers(const struct core *c, const struct catalog_revision *r,
                         const struct job *j)
{
    const char *user = function_changes_author(r->by);
    return user[0] != '\0' && j->function->hold == HOLD_NONE && invocation_is_of(c, user, j);
}

bool nested_rights_own_job(const struct core *c, const struct catalog_revision *r,
                           const struct job *j)
{
    const struct catalog *k = &c->catalog;
    if (j->child == nullptr) {
        return is_member(catalog_function_find(k, j->function->name), &r->spec) &&
               is_deployers(c, r, j);
    }
    const char *name = j->child->family->function.text;
    if (strcmp(name, r->spec.name) == 0 || is_member_or_absent(c, name, &r->spec)) {
        return true;
    }
    const struct catalog_function *own = catalog_function_find(k, r->spec.name);
    const struct catalog_function *spawner = catalog_function_find(k, name);
    return own != nullptr && spawner != nullptr && share_manifest(own, r, spawner);
}
