#include "scheduler/core/access/nested_rights.h"

#include "proto/nested.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/access_callers.h"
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
    const char *prefix = !own && slash == NULL ? NAMESPACE_DEFAULT "/" : "";
    char others[REASON_BYTES_MAX / 2] = "";
    size_t used = 0;
    for (size_t i = 0; i < spec->calls_count && used < sizeof others; i++) {
        used += (size_t)snprintf(others + used, sizeof others - used, "%s, ", spec->calls[i].text);
    }
    return status_fail(msg, STATUS_DENIED,
                       "%s may not call %s%s; add this line to its skep.yaml and deploy it again: "
                       "calls: [%s%s%s]",
                       r->function, prefix, r->callee, used < sizeof others ? others : "..., ",
                       prefix, own && slash != NULL ? slash + 1 : r->callee);
}

struct status nested_rights_reach(const struct core *c, struct nested_right *r, struct errmsg *msg)
{
    const struct nested_request request = {.from = r->revision,
                                           .callee = r->callee,
                                           .rights = r->rights,
                                           .enforced = gate_enforces(c),
                                           .at_ms = core_rights_ms(c, c->gate.now)};
    if (!nested_names(&r->revision->spec, r->callee)) {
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
    if (f == NULL) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %s; deploy it", r->callee);
    }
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
                             .revision = f != NULL ? catalog_revision_find(f, revision) : NULL,
                             .callee = callee,
                             .rights = MAY(FUNCTION_CALL)};
    return r.revision != NULL
               ? nested_rights_check(c, &r, msg)
               : status_fail(msg, STATUS_DENIED, "the calling revision of %s is no longer stored",
                             function);
}
