/* What lets a gateway send a token's calls to agents without asking the leader each time. A permit
 * holds until a command may have ended a right (catalog.rights_index), or until the right
 * expires. */
#ifndef SCHEDULER_CORE_ACCESS_PERMITS_H
#define SCHEDULER_CORE_ACCESS_PERMITS_H

#include "scheduler/core/base/parts.h"

struct peer;

enum { PERMIT_USER_BYTES = sizeof "function/" + NAME_BYTES_MAX };

/* Notes that the peer has shown the token of that hash. */
void peer_token_set(const struct core *c, struct peer *p, const struct digest *hash);
/* The setting calls.offline_for. */
uint64_t permits_offline_ms(const struct core *c);
/* valid_ms is 0 if the peer may not call the function. `user` is borrowed from the peer. */
struct permit permits_judge(struct core *c, struct core_time now, const struct peer *p,
                            const char *function);
/* The same for a revision of the function key->caller. The permit's `user` is written to `user`. */
struct permit permits_judge_caller(struct core *c, struct core_time now,
                                   const struct permit_key *key, char user[PERMIT_USER_BYTES]);
/* The same for a function, or a token that has no session. `user` is borrowed from *scratch. */
struct permit permits_judge_token(struct core *c, struct core_time now,
                                  const struct permit_key *key, struct peer *scratch);

#endif
