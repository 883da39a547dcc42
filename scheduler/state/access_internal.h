/* What the files of access share, and what catalog.c asks of them. Nothing outside scheduler/state
 * includes this. */
#ifndef SCHEDULER_STATE_ACCESS_INTERNAL_H
#define SCHEDULER_STATE_ACCESS_INTERNAL_H

#include "scheduler/state/catalog.h"

/* access.c: the tables. Texts have been checked, and there is room. */
struct access_user *access_user_put(struct access *a, const char *name);
/* Forgets a user of whom nothing is left to know. */
void access_user_tidy(struct access *a, struct access_user *u);
/* like has all but the links. */
void access_binding_put(struct access *a, const struct access_binding *like);
/* Its user stays until access_user_tidy. */
void access_binding_free(struct access *a, struct access_binding *b);
void access_token_put(struct access *a, const struct access_token *like);
void access_token_free(struct access *a, struct access_token *k);
void access_namespace_put(struct access *a, const char *name, uint64_t time_ms);
void access_role_put(struct access *a, const char *name, uint32_t rights);
/* At the limit, the use that was not repeated for the longest time makes room. */
void access_use_put(struct access *a, const struct access_use_key *key, uint64_t time_ms);
/* INVALID. */
struct status access_rights_parse(const struct text *may, size_t count, uint32_t *out,
                                  struct errmsg *msg);
struct status access_use_parse(const struct state_use *use, struct access_use_key *out,
                               struct errmsg *msg);

/* What a change would take away. */
struct access_loss {
    const struct access_binding *binding;
    const struct access_user *user;      /* all of him */
    const struct access_user *emergency; /* that mark alone */
};
/* CONFLICT in mode enforce, when fewer than ACCESS_KEEPERS_MIN would be left, and fewer than
 * now. */
struct status access_keepers_check(const struct catalog *c, const struct access_loss *loss,
                                   struct errmsg *msg);

/* access_gifts.c. Refusals are DENIED, INVALID, NOT_FOUND or LIMIT. */
/* A role in a scope, both of which exist. */
struct access_gift {
    const struct access_role *role;
    struct access_scope scope;
    uint64_t for_ms;   /* 0: no end */
    uint64_t until_ms; /* the same */
};

/* The user that a command's `by` names; "" for anybody else. */
const char *access_actor(const struct command *cmd);
/* Outside of mode enforce, all but the suspended have all. */
struct status access_has_all(const struct catalog *c, const char *actor, uint32_t rights,
                             const struct access_scope *scope, struct errmsg *msg);
/* Whether he has them, and access.grant, until then (0: for ever). An emergency user is root for an
 * hour so that he can make lasting ones. */
struct status access_may_give(const struct catalog *c, const char *actor, uint32_t rights,
                              const struct access_scope *scope, uint64_t until_ms,
                              struct errmsg *msg);
/* Whether a person can be bound by that name. */
struct status access_person_check(const char *name, struct errmsg *msg);
/* Fills g, whose for_ms is set, if the actor may give it. */
struct status access_gift_judge(const struct catalog *c, const char *actor, const char *role,
                                const char *scope, struct access_gift *g, struct errmsg *msg);
void access_binding_end(struct access *a, struct access_binding *b);
/* Bindings whose time is over go when their place is needed. */
struct status access_bindings_make_room(struct catalog *c, size_t count, struct errmsg *msg);
/* The binding that it repeats goes, unless that lasts longer. An until_ms less one wraps around, so
 * that "no end" is the latest. */
void access_binding_make(struct catalog *c, const char *user, const struct access_gift *g,
                         const char *actor, const char *reason);

/* access_apply.c */
/* Applies any command of access. */
struct status access_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);

/* access_joins.c */
/* DENIED unless the actor of the command may hand out that join token. */
struct status access_invite_check(const struct catalog *c, const struct command *cmd,
                                  struct errmsg *msg);
/* The same when it is used, by what its maker may do then. After OK, access_welcome cannot fail. */
struct status access_welcome_check(struct catalog *c, const struct catalog_token *t,
                                   const char *name, struct errmsg *msg);
void access_welcome(struct catalog *c, const struct catalog_token *t, const char *name);
struct status access_revoke_check(const struct catalog *c, const struct command *cmd,
                                  struct errmsg *msg);

#endif
