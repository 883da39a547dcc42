/* Invitations, and the logins that they become. Both are records of the table of API tokens, so
 * they are listed, rotated, revoked, bounded and backed up like API tokens.
 *
 *     skep invite            skep login         skep invite --replace
 *     ---------> INVITATION ------------> LOGIN ---------------------> REPLACEMENT
 *                                           ^        skep login             |
 *                                           +-------------------------------+
 *
 * An invitation or a replacement acts like any API token of its creator. A login has no rights of
 * its own: its requests are those of the user who has the token's name, and who counts as its
 * creator. Its role and scope only decide who may list, replace and revoke it.
 *
 * Before version 21, an accepted invitation stayed an API token of the inviter, and
 * nothing in the state tells it from another rotated token. Such tokens have the kind EARLIER, and
 * are suspended and removed with the user of their name. Older logs hold invitations of the kind
 * PROGRAM. An invitation of either kind becomes a login if its name is free, and otherwise
 * stays an API token.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ACCESS_INVITATIONS_H
#define SCHEDULER_STATE_ACCESS_INVITATIONS_H

#include "scheduler/state/catalog.h"

/* Finds the value of a login; NULL too if it has expired. */
const struct access_token *access_login_shown(const struct access *a, const struct digest *hash,
                                              uint64_t now_ms);
/* Whether an API token may be the invitation or the login of the person who has its name. */
bool access_token_may_be_person(const struct catalog *c, const struct access_token *k);
/* Finds an unexpired token of that name for which access_token_may_be_person is true. */
const struct access_token *access_person_token(const struct catalog *c, const char *name);

/* ---- For scheduler/state ---- */

/* Whether the token is a login, or the replacement of a login. */
bool access_token_has_user(const struct access_token *k);
/* Whether the actor may invite that name. DENIED, INVALID, LIMIT. */
struct status access_invitation_check(const struct catalog *c, const char *actor, const char *name,
                                      struct errmsg *msg);
/* If the name is a user's, says in msg that the invitation leads to that user's roles. */
void access_invitation_tell(const struct catalog *c, const char *name, struct errmsg *msg);
struct status access_invitation_apply_accept(struct catalog *c, const struct command *cmd,
                                             struct errmsg *msg);
/* Who gave the token to its holder: the inviter of a login, or else the token's creator. */
const char *access_token_giver(const struct access *a, const struct access_token *k);
/* INVALID if a binding of that name would not reach the login that the actor probably means. */
struct status access_grantee_check(const struct catalog *c, const char *actor, const char *name,
                                   struct errmsg *msg);
/* Ends the binding that came with a login, unless its user has a certificate. DENIED. */
struct status access_login_binding_end(struct catalog *c, const char *actor,
                                       const struct access_token *login, struct errmsg *msg);
/* Moves a login to the role and scope of another binding of its user. False: there is none. */
bool access_login_move(struct catalog *c, struct access_token *login);
/* Ends a user's logins and the invitations by that user, except `kept`, which may be NULL. */
void access_logins_end(struct catalog *c, const char *name, const struct access_token *kept);
/* Gives a kind to the tokens that come from a cluster of the version `earlier`, and ends those
 * whose person was removed. */
void access_invitations_upgrade(struct catalog *c, uint32_t earlier);

#endif
