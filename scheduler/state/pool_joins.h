/* The join tokens of pools. Both kinds make agents only, and the cluster chooses the name.
 *
 * A **reusable token** admits up to uses_max new machines that somebody else starts. A **machine
 * token** is for one machine that the leader has ordered. A repeated order brings another token, so
 * all tokens of a machine stay valid until it joins, and are deleted then. They have their own
 * limits, and do not count towards CATALOG_TOKENS_MAX.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_POOL_JOINS_H
#define SCHEDULER_STATE_POOL_JOINS_H

#include "scheduler/state/catalog.h"

enum {
    POOL_TOKEN_USES_MAX = 1000000,
    MACHINE_TOKENS_MAX = 10000,
    MACHINE_TOKENS_EACH_MAX = 64,
    POOL_TOKEN_LISTED_MS = 24 * 3600 * 1000, /* once a reusable token is used up or revoked */
};

bool token_is_reusable(const struct catalog_token *t);
bool token_is_of_machine(const struct catalog_token *t);
/* POOL-xxxxxxxx, from a digest of the join. */
void pool_join_name(const char *pool, const struct digest *join, char out[NAME_BYTES_MAX + 1]);
/* Whether a joiner of that role and name gets a certificate of pool_certificates.h. */
bool pool_join_is_numbered(const struct catalog *c, const char *role, const char *name);

/* Sets the pool and the uses of a new token, whose role and name are set. A token for an ordered
 * machine is a machine token even if the command names no pool. INVALID, NOT_FOUND, LIMIT. */
struct status pool_token_describe(const struct catalog *c, const struct command_token_create *m,
                                  struct catalog_token *t, struct errmsg *msg);
/* Whether the token's pool takes that machine now; OK for a token without a pool. */
struct status pool_join_check(const struct catalog *c, const struct catalog_token *t,
                              const char *name, struct errmsg *msg);
/* Records the use of a pool's token, after pool_join_check. A machine token is freed. */
void pool_join_record(struct catalog *c, struct catalog_token *t, const char *name);

void machine_tokens_delete(struct catalog *c, const char *machine);
/* Revokes the reusable tokens of a pool that is being deleted. */
void pool_tokens_end(struct catalog *c, const char *pool);

#endif
