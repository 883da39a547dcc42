#include "scheduler/state/values/deploy_lease.h"

#include <stdio.h>
#include <string.h>

static bool is_given(const char *lease)
{
    return lease != nullptr && lease[0] != '\0';
}

struct status deploy_lease_qualify(const char *object, const char *lease, struct name *out,
                                   struct errmsg *msg)
{
    struct name space, plain;
    char joined[2 * sizeof space];
    TRY(name_parse("lease", lease, strlen(lease), &plain, msg));
    qname_namespace(object, &space);
    (void)snprintf(joined, sizeof joined, "%s/%s", space.text, plain.text);
    const char *text = qname_strip_default(joined);
    return qname_parse("the lease with its namespace", text, strlen(text), out, msg);
}

struct status deploy_lease_check(const char *kind, const char *object, const struct name *has,
                                 const char *lease, struct errmsg *msg)
{
    struct name qualified;
    if (!is_given(lease)) {
        return status_ok();
    }
    TRY(deploy_lease_qualify(object, lease, &qualified, msg));
    return has == nullptr || has->text[0] != '\0'
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "%s %s is permanent, and cannot get a lease; choose another name, or "
                             "delete the %s first",
                             kind, object, kind);
}

struct status deploy_lease_match(const struct name *has, const char *lease, struct errmsg *msg)
{
    return !is_given(lease) || strcmp(has->text, lease) == 0
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT, "the lease %.80s was replaced", lease);
}

struct name deploy_lease_of(const char *lease)
{
    struct name copy = {};
    (void)snprintf(copy.text, sizeof copy.text, "%s", is_given(lease) ? lease : "");
    return copy;
}
