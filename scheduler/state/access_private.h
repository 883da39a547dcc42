/* The switches that a namespace's owner sets: private, and gVisor required.
 *
 * In a private namespace, a binding or token whose scope is the cluster gives none of
 * RIGHTS_PRIVATE, in every access mode. It still counts for granting, so that a root can replace an
 * owner who has left. Such an act of an outsider *opens* the namespace: it is kept in the namespace
 * and recorded in the audit log, where the owner sees it.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ACCESS_PRIVATE_H
#define SCHEDULER_STATE_ACCESS_PRIVATE_H

#include "scheduler/state/access.h"

/* Each of these reads a namespace's data, or runs or changes code that can print it. */
#define RIGHTS_PRIVATE                                                                             \
    (MAY(FUNCTION_CALL) | MAY(INVOCATION_SPAWN) | MAY(INVOCATION_CHANGE) | MAY(FUNCTION_DEPLOY) |  \
     MAY(LOG_READ) | MAY(PAYLOAD_READ) | MAY(SECRET_WRITE))

enum {
    ACCESS_OPENED_MS = 7 * 24 * 3600 * 1000, /* for which an opening is announced */
};

/* Whether the scope is a private namespace, or lies in one. */
bool access_is_private(const struct access *a, const struct access_scope *scope);
bool access_any_private(const struct access *a);
/* Returns what the user's bindings allow in the scope. u may be NULL. */
uint32_t access_rights_usable(const struct access *a, const struct access_user *u,
                              const struct access_scope *scope, uint64_t at_ms);
/* Returns what a role that is bound in `held` allows in `scope`, which lies in `held`. */
uint32_t access_role_usable(const struct access *a, const struct access_role *role,
                            const struct access_scope *held, const struct access_scope *scope);
bool access_opened_recently(const struct access_namespace *n, uint64_t at_ms);
/* DENIED if the function's namespace requires gVisor and the spec does not ask for it. */
struct status access_gvisor_check(const struct access *a, const struct function_spec *spec,
                                  struct errmsg *msg);

/* ---- While a command is applied ---- */

struct status access_namespace_apply_set(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg);
/* DENIED before version 19 if the namespace is private and the actor is an outsider:
 * the agents of that time kept its logs. */
struct status access_private_end_check(const struct catalog *c, const char *actor,
                                       const struct access_scope *space, struct errmsg *msg);
/* Call before the actor gives a user or token the role in the scope, until then (0: no end). */
void access_private_given(struct catalog *c, const char *actor, const char *user,
                          const struct access_role *role, const struct access_scope *scope,
                          uint64_t until_ms);
/* Call when the actor becomes able to act as the user. did: "made a certificate for". */
void access_private_user_opened(struct catalog *c, const char *actor, const char *user,
                                const char *did);
/* Call when the actor changes which identity provider or claims decide who a user is. */
void access_private_provider_changed(struct catalog *c, const char *actor);
/* Call when the actor becomes able to receive the requests for a host of the namespace. did:
 * "removed the domain". */
void access_private_host_changed(struct catalog *c, const char *actor, const char *space,
                                 const char *did, const char *host);
/* Call before the actor adds those rights to a custom role. */
void access_private_role_widened(struct catalog *c, const char *actor,
                                 const struct access_role *role, uint32_t added);

#endif
