/* The last ended holder of each tenant's name, from version 22 on: an API token, or a removed user.
 * An invocation has only its tenant's name and its time, and it outlasts both the token and the
 * name's next handover. These records tell whether a removed user has started it.
 *
 * A token's invocations belong to the user who created or last rotated it. They go on when the
 * token expires or is revoked, and end only if that user is removed.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_FORMER_HOLDERS_H
#define SCHEDULER_STATE_FORMER_HOLDERS_H

#include "scheduler/state/catalog.h"

/* At the limit, the oldest record is forgotten. A namespace that has its share loses its own. */
enum { FORMER_HOLDERS_MAX = 10000, FORMER_HOLDERS_SHARE = 1000 };

struct former_holder {
    char tenant[NAME_BYTES_MAX + 1];
    char owner[NAME_BYTES_MAX + 1];
    struct access_scope space; /* a token's namespace; empty for a user */
    uint64_t since_ms;
    uint64_t until_ms; /* a user's removal, or the next token's since_ms; UINT64_MAX: none yet */
    bool removed;      /* the owner */
    UT_hash_handle hh;
};

/* Whether the holder of the tenant's name at that time has ended, and its owner was removed. */
bool former_holder_is_removed(const struct access *a, const char *tenant, uint64_t at_ms);

/* ---- While a command is applied ---- */

/* Call before the token is freed. */
void former_holders_follow_token(struct catalog *c, const struct access_token *k);
/* Call after the user's tokens have ended. */
void former_holders_follow_removal(struct catalog *c, const char *user);
/* Call when a new token has taken its name. */
void former_holders_follow_successor(struct catalog *c, const struct access_token *k);

/* ---- Snapshot ---- */

/* Borrows from a. NOMEM. */
struct status former_holders_export(const struct access *a, struct arena *arena, struct state *out);
/* LIMIT: a name is too long. */
struct status former_holders_import(struct access *a, const struct state *s, struct errmsg *msg);
uint64_t former_holders_digest(uint64_t h, const struct access *a);

#endif
