/* The requests of `skep host`, all of which may be repeated while no leader answers.
 * scheduler/server/own_requests.h lists those of machines.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_ASKER_H
#define CLI_HOST_ASKER_H

#include "cli/common/cli.h"
#include "cli/common/leader_link.h"
#include "common/pki/pki.h"

struct host_asker {
    struct leader_link link; /* the owner sets its credentials */
    uint64_t patience_ms;    /* how long one request waits for a leader */
    struct message answer;   /* the last one, until the next request */
};

void asker_close(struct host_asker *a);

/* What the leader answers. UNAVAILABLE without a leader, DENIED for a refused certificate,
 * UNSUPPORTED when the schedulers are too old. */
struct status asker_admin(struct host_asker *a, const struct admin *admin, struct errmsg *msg);
/* The same for the query "own"; asker_field then reads its answer, "" for a missing key. */
struct status asker_own(struct host_asker *a, struct errmsg *msg);
const char *asker_field(const struct host_asker *a, const char *key);
bool asker_state_is(const struct host_asker *a, const char *state);

/* Monotonic time, and the pause between two polls. */
uint64_t asker_now_ms(void);
void asker_pause(void);

#endif
