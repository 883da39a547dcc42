/* Functions as principals. A call into another namespace needs a binding of the user
 * function.NAMESPACE.NAME, which is checked at each call, and listed, reviewed and revoked like any
 * other binding. There are three kinds:
 *
 *     granted     by skep access grant. Any deployer of the function may then name the callee.
 *     deployed    by a deploy or a rollback, for each such callee in `calls`. It has `caller`.
 *     delegated   the same, and it expires when the deployer, a user or an API token, can no longer
 *                 call the callee.
 *
 * A deploy makes the third kind. The second is left where no right of a deployer is known: outside
 * of mode enforce, after a restore without its users, and from tokens before version 22.
 *
 * A deployed binding applies only to its `revisions`, so that a canary or a failed deploy does not
 * change the rights of the code that serves. A revision is in at most one binding for each callee.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ACCESS_CALLERS_H
#define SCHEDULER_STATE_ACCESS_CALLERS_H

#include "common/audit/caller_name.h"
#include "scheduler/state/catalog.h"

/* u may be NULL. A certificate holder whose name begins with the prefix is not a function. */
bool access_is_caller(const struct access_user *u);
/* DENIED if the name is reserved for functions, and no person has it yet. */
struct status access_caller_name_check(const struct catalog *c, const char *name,
                                       struct errmsg *msg);
/* Whether the function has a granted binding that lets it call the callee. */
bool access_caller_is_granted(const struct access *a, const char *function,
                              const struct access_scope *callee, uint64_t at_ms);
/* The longest binding that gives the current revision of the function u one of the rights. */
const struct access_binding *access_caller_binding(const struct catalog *c,
                                                   const struct access_user *u, uint32_t rights,
                                                   const struct access_scope *callee,
                                                   uint64_t at_ms);
/* False for a deployed binding whose revisions get no more invocations. */
bool access_caller_binding_serves(const struct catalog *c, const struct access_binding *b);

struct nested_request {
    const struct catalog_revision *from;
    const char *callee;
    uint32_t rights; /* one of them is needed */
    bool enforced;   /* the access mode */
    uint64_t at_ms;
};
/* DENIED unless the revision may reach the callee in another namespace. *used is the binding that
 * allows it, or NULL. */
struct status access_caller_check(const struct catalog *c, const struct nested_request *r,
                                  const struct access_binding **used, struct errmsg *msg);

/* ---- While a command is applied ---- */

/* Follows any command that has succeeded, and appends to msg which calls end. */
void access_callers_follow(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* Gives the functions of `from`, a restored state, the calls that they could make there.
 * same_users: its users and their bindings were restored too. */
void access_callers_adopt(struct catalog *c, const struct catalog *from, bool same_users,
                          struct errmsg *msg);
/* Follows a change of the cluster's version, and appends to msg which calls end. */
void access_callers_upgrade(struct catalog *c, uint32_t earlier, struct errmsg *msg);
/* If b is a deployed binding, ends those that the function's other deployers made in its scope. */
void access_caller_revoke(struct access *a, const struct access_binding *b);
/* Ends the bindings that depend on a user whose name may go to another person. */
void access_callers_end_deployer(struct catalog *c, const char *name);
/* Ties the deployed bindings in a namespace that has become private to their deployers. */
void access_callers_confine(struct catalog *c, const struct access_scope *space);

#endif
