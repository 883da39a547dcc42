/* Asks several schedulers the same question at once, each for itself: none sends it on to another.
 * What is right for `skep cluster status`, where who answers is a part of the answer.
 *
 * Thread: one, blocking; it runs a loop of its own. */
#ifndef CLI_CLIENT_FANOUT_H
#define CLI_CLIENT_FANOUT_H

#include "cli/client/client.h"
#include "common/arena.h"
#include "common/net/tls.h"
#include "proto/message.h"

struct fanout_scheduler {
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    bool over;              /* it has answered, or failed */
    bool answered;          /* records is its answer, whatever its code */
    struct records records; /* lives in the arena */
};

/* All zeros is a beginning. */
struct fanout {
    struct fanout_scheduler each[CLIENT_ADDRESSES_MAX];
    size_t count;
    struct arena arena;
};

/* Adds a scheduler unless it is there. More than CLIENT_ADDRESSES_MAX are left out. */
void fanout_add(struct fanout *s, const char *address);
/* Asks those who were not asked yet; returns when all have answered or failed, or the time is
 * up. */
void fanout_ask(struct fanout *s, const struct tls_identity *own, const struct query *question,
                uint32_t timeout_ms);
/* The same with any request. Of a reply, `records` has the code, the message and the leader. */
void fanout_send(struct fanout *s, const struct tls_identity *own, const struct message *request,
                 uint32_t timeout_ms);
void fanout_close(struct fanout *s);

#endif
