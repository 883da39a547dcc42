/* What the files of access share, and what catalog.c asks of them. Nothing outside scheduler/state
 * includes this. */
#ifndef SCHEDULER_STATE_ACCESS_INTERNAL_H
#define SCHEDULER_STATE_ACCESS_INTERNAL_H

#include "scheduler/state/access_holders.h"
#include "scheduler/state/catalog.h"

/* access.c: the tables. Texts have been checked, and there is room. */
struct access_user *access_user_put(struct access *a, const char *name);
/* Returns whether the user has a binding, a mark, a link or members. */
bool access_user_configured(const struct access_user *u);
/* Forgets a user of whom nothing is left to know. */
void access_user_tidy(struct access *a, struct access_user *u);
/* like has all but the links. */
void access_binding_put(struct access *a, const struct access_binding *like);
/* Its user stays until access_user_tidy. */
void access_binding_free(struct access *a, struct access_binding *b);
void access_token_put(struct access *a, const struct access_token *like);
/* Adds or frees the value that follows `newer` in a token's list of values. */
void access_token_older_put(struct access *a, struct access_token *newer,
                            const struct access_token *like);
void access_token_older_free(struct access *a, struct access_token *newer);
void access_token_free(struct access *a, struct access_token *k);
struct access_namespace *access_namespace_put(struct access *a, const char *name, uint64_t time_ms);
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
/* What the actor may neither read nor revoke does not exist for the actor. */
bool access_is_hidden(const struct catalog *c, const char *actor, const struct access_scope *scope);
/* Fills g, whose for_ms is set, if the actor may give it. */
struct status access_gift_judge(const struct catalog *c, const char *actor, const char *role,
                                const char *scope, struct access_gift *g, struct errmsg *msg);
/* An id is the index of its command, or the next free number: one command may make several. */
uint64_t access_binding_id(const struct catalog *c);
void access_binding_end(struct access *a, struct access_binding *b);
/* Bindings whose time is over go when their place is needed. */
struct status access_bindings_make_room(struct catalog *c, size_t count, struct errmsg *msg);
/* The binding that it repeats goes, unless that lasts longer. An until_ms less one wraps around, so
 * that "no end" is the latest. */
void access_binding_make(struct catalog *c, const char *user, const struct access_gift *g,
                         const char *actor, const char *reason);

/* access_holders.c. Only the first may be called before version 10. */
bool access_tracks_holders(const struct catalog *c);
/* Forgets the holder without bindings who was seen longest ago, if there is such a holder. */
void access_holder_evict(struct catalog *c);
void access_holder_seen(struct catalog *c, const char *name, uint64_t time_ms);
/* Records a join, after access_welcome_check. */
void access_holder_join(struct catalog *c, const struct catalog_token *t,
                        const struct command_token_use *use, bool newcomer);
/* Gives the name to a newcomer. `kept`, which may be NULL, is the newcomer's invitation. */
void access_name_hand_over(struct catalog *c, struct access_user *u,
                           const struct access_token *kept);
/* Revokes the API tokens that the user created, and the user's invitations and logins. */
void access_user_tokens_end(struct catalog *c, const char *name);
/* Ends the user's bindings, marks, API tokens and settings, and writes a summary into msg. */
void access_user_remove(struct catalog *c, struct access_user *u, struct errmsg *msg);
/* Removes the settings tenant.TENANT.*. */
void access_tenant_settings_end(struct catalog *c, const char *tenant);
/* Renames the settings tenant.FROM.* to tenant.TO.*, except where such a setting exists. */
void access_tenant_settings_move(struct catalog *c, const char *from, const char *to);

/* access_tokens.c */
/* As access_gift_judge, with the limit of a token's lifetime. */
struct status access_token_gift_judge(const struct catalog *c, const char *actor, const char *role,
                                      const char *scope, struct access_gift *g, struct errmsg *msg);
/* EXISTS if an API token or a personal token has the hash. */
struct status access_token_hash_check(const struct access *a, const struct digest *hash,
                                      struct errmsg *msg);
/* Gives the token a new value of the same creator. Older values end within overlap_ms. */
void access_token_value_put(struct catalog *c, struct access_token *k, const struct digest *hash,
                            const struct access_gift *g, uint64_t overlap_ms);
/* Finds the token that has the name in the scope's namespace; before version 10, in any. */
struct access_token *access_token_in(const struct catalog *c, const char *name,
                                     const struct access_scope *scope);
/* Sets the user name of a new token, from its name and scope. */
void access_token_user_take(struct catalog *c, struct access_token *like);
void access_token_user_put(struct access *a, const char *user, const struct access_scope *space);
/* Frees the token, and reserves its user name for its namespace. */
void access_token_end(struct catalog *c, struct access_token *k);
/* Removes the tenant settings of a namespace's ended tokens. */
void access_token_settings_end(struct catalog *c, const struct access_scope *space);
/* Reserves a token's user name for the scope's namespace, unless the name is taken. */
void access_token_user_reserve(struct catalog *c, const char *user, const char *scope_text);
/* Gives the invocations of a token that a restore leaves out to the namespace's present or next
 * token with that user name. Call it after access_token_user_reserve. */
void access_token_lost(struct catalog *c, const struct state_api_token *lost);
/* Returns whether the token's creator holds all of its permissions until it expires. */
bool access_token_backed(const struct access *a, const struct access_token *k);
/* Call before a user loses a permission. Ties the backed tokens to their creators. The others stay
 * independent: an upgrade or the end of an emergency must not stop a token that works. */
void access_tokens_delegate(struct catalog *c);
/* Ties all tokens of a user to that user, so that a suspension stops them. */
void access_user_tokens_delegate(struct catalog *c, const char *name);

/* access_effects.c. Both append to msg. */
/* Names the creator's restricted tokens within the scope. */
void access_tell_restricted(const struct catalog *c, const char *creator,
                            const struct access_scope *scope, struct errmsg *msg);
/* Names a revoked user's tokens, and the users who got access from that user. Call before the
 * tokens end. */
void access_tell_revoked(const struct catalog *c, const char *name, struct errmsg *msg);

/* access_apply.c */
/* A temporary administrator must not depose those who would outlast the temporary binding. */
struct status access_outlasts_check(const struct catalog *c, const char *actor,
                                    const struct access_binding *b, struct errmsg *msg);
/* Applies any command of access. */
struct status access_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);

/* access_joins.c */
/* DENIED unless the actor may grant all that the user of that name has. */
struct status access_may_be(const struct catalog *c, const char *actor, const char *name,
                            struct errmsg *msg);
/* DENIED unless the actor of the command may hand out that join token. */
struct status access_invite_check(const struct catalog *c, const struct command *cmd,
                                  struct errmsg *msg);
/* The same when it is used, by what its maker may do then. After OK, access_welcome cannot fail. */
struct status access_welcome_check(struct catalog *c, const struct catalog_token *t,
                                   const char *name, struct errmsg *msg);
void access_welcome(struct catalog *c, const struct catalog_token *t, const char *name);
/* Makes the end of each join token that access_join_ended reports permanent. Call after a right
 * was taken away and, because bindings also expire, before a right is given. */
void access_joins_sweep(struct catalog *c);
/* Ends the join tokens made by or for what was revoked: a serial, or ROLE/NAME. */
void access_joins_revoke(struct catalog *c, const char *what);
struct status access_revoke_check(const struct catalog *c, const struct command *cmd,
                                  struct errmsg *msg);

/* Apply the commands of API tokens. */
struct status access_token_apply_rotate(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg);
struct status access_token_apply_put(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg);
struct status access_token_apply_end(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg);

/* Whether it is log-reader or payload-reader, which came with version 10. */
bool access_role_is_reader(const struct access_role *r);

/* What somebody must hold to give those rights. The roles operator and root got exercise.run in
 * cluster version 10. Whoever could give them before still can, so older logs replay as they
 * ran. */
uint32_t access_rights_to_give(uint32_t rights);

#endif
