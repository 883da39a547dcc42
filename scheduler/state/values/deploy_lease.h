/* The lease of a temporary function or secret, which is a plain name in its namespace.
 *
 * The state has only these names, so a lease exists while a function or secret has it. The last
 * deploy or put decides which lease that is, but it cannot make a permanent object temporary. The
 * leader alone knows the deadlines: scheduler/core/cluster/deploy_leases.h.
 *
 * Thread: any. */
#ifndef SCHEDULER_STATE_VALUES_DEPLOY_LEASE_H
#define SCHEDULER_STATE_VALUES_DEPLOY_LEASE_H

#include "common/ids.h"
#include "common/status.h"

/* Joins the lease's name with the namespace of a function or secret. INVALID. */
struct status deploy_lease_qualify(const char *object, const char *lease, struct name *out,
                                   struct errmsg *msg);
/* Whether the object may get that lease; NULL or empty is none. `has` is its present lease, and
 * NULL for a new object. INVALID, CONFLICT. */
struct status deploy_lease_check(const char *kind, const char *object, const struct name *has,
                                 const char *lease, struct errmsg *msg);
/* CONFLICT if a deletion names a lease that the object no longer has. */
struct status deploy_lease_match(const struct name *has, const char *lease, struct errmsg *msg);
/* Copies a lease that deploy_lease_check has accepted. */
struct name deploy_lease_of(const char *lease);

#endif
