/* Whether a revision of a function may reach another function. The answer depends only on the
 * replicated state, and on the time of core.gate. */
#ifndef SCHEDULER_CORE_ACCESS_NESTED_RIGHTS_H
#define SCHEDULER_CORE_ACCESS_NESTED_RIGHTS_H

#include "scheduler/core/base/parts.h"

struct nested_right {
    const char *function;
    const struct catalog_revision *revision;
    const char *callee;
    uint32_t rights; /* One of them is needed. */

    const struct access_binding *binding; /* that has allowed it; may be NULL */
    bool unbound;                         /* It was refused for the lack of a binding. */
};

/* DENIED unless `calls` or `application` admits the callee, and a binding allows a callee in
 * another namespace. The same for a callee that does not exist, so that the answer reveals no
 * name. */
struct status nested_rights_reach(const struct core *c, struct nested_right *r, struct errmsg *msg);
/* The same for new work. Also NOT_FOUND, and DENIED for a callee of a lower data class. */
struct status nested_rights_check(const struct core *c, struct nested_right *r, struct errmsg *msg);
/* nested_rights_check for a call. DENIED also if the revision is no longer stored. */
struct status nested_rights_call(const struct core *c, const char *function,
                                 const struct digest *revision, const char *callee,
                                 struct errmsg *msg);
/* Whether the job counts as the revision's own: a function of its manifest or application has
 * spawned it, or its deployer has spawned it in its application. To read or cancel the job, the
 * revision must also reach the job's function. */
bool nested_rights_own_job(const struct core *c, const struct catalog_revision *r,
                           const struct job *j);

#endif
