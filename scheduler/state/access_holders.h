/* Who holds a user's certificate, and what ends with a user or a namespace: the parts that the
 * leader reads. The cluster records holders from version 10 on: when they join, or else
 * at their first request.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ACCESS_HOLDERS_H
#define SCHEDULER_STATE_ACCESS_HOLDERS_H

#include "scheduler/state/catalog.h"

/* How long before its signing a certificate becomes valid. */
enum { ACCESS_BACKDATE_S = 300 };

/* ---- Users (access_holders.c) ---- */

/* Returns whether all certificates of the user are revoked. */
bool access_user_revoked(const struct catalog *c, const char *name);
/* Returns whether a user who joins with a token for that name is a newcomer, whose join ends what
 * a former holder of the name has left. That is so in mode enforce for a name without rights. */
bool access_name_vacant(const struct catalog *c, const char *name, uint64_t at_ms);
/* DENIED if the certificate was signed before its name went to a newcomer. u may be NULL. */
struct status access_certificate_check(const struct access_user *u, const struct identity *who,
                                       struct errmsg *msg);
/* Returns whether a request would record the holder of a name that has no record yet. */
bool access_holder_recordable(const struct catalog *c, const char *name);
/* Returns whether the user declared an emergency within the last ACCESS_EMERGENCY_MS. */
bool access_in_emergency(const struct access_user *u, uint64_t at_ms);

/* ---- Join tokens (access_joins.c) ---- */

/* Returns why an unused join token can no longer be used, apart from its expiry; NULL if it can. */
const char *access_join_ended(const struct catalog *c, const struct catalog_token *t);

/* ---- API tokens (access_tokens.c) ---- */

/* Returns whether an unexpired token lacks some of its permissions because of its creator. */
bool access_token_restricted(const struct access *a, const struct access_token *k, uint64_t at_ms);
/* Finds the token that a command api_token_end names, among those that its actor may see.
 * NOT_FOUND; INVALID if the name is ambiguous. */
struct status access_token_named(const struct catalog *c, const struct command *cmd,
                                 struct access_token **out, struct errmsg *msg);

/* ---- Reviews (access_review.c) ---- */

/* Exactly one of the three is set. */
struct access_unchecked {
    const struct access_binding *binding;
    const struct access_token *token;
    const struct access_user *emergency;
};

/* Outside mode enforce, visits the live bindings and tokens that mode enforce would not have let
 * their creators create, and the break-glass users, whose creators are not recorded. */
void access_unchecked_each(const struct access *a, uint64_t at_ms,
                           void (*visit)(void *data, const struct access_unchecked *found),
                           void *data);

#endif
