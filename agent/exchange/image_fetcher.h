/* Gets chunks of images from another agent, one agent at a time:
 *
 *     the first question -> dialled -> hellos -> all that is asked is sent at once -> answers
 *     it is not there, or slow, or goes away -> each question is answered UNAVAILABLE
 *     nothing is asked for a while -> hung up
 *
 * What comes is not checked: the store of images does that, by digests it has from schedulers.
 *
 * Thread: the loop's. */
#ifndef AGENT_EXCHANGE_IMAGE_FETCHER_H
#define AGENT_EXCHANGE_IMAGE_FETCHER_H

#include "common/buffer.h"
#include "common/pki/identity.h"
#include "common/status.h"
#include "proto/message.h"

#include <uv.h>

enum {
    IMAGE_FETCHER_DIAL_MS = 2 * 1000, /* until it says hello */
    /* An agent that gives fewer chunks in this time is given up: schedulers are faster. */
    IMAGE_FETCHER_PACE_MS = 5 * 1000,
    IMAGE_FETCHER_PACE_CHUNKS = 64,
    IMAGE_FETCHER_IDLE_MS = 5 * 1000,
};

struct image_fetcher;
struct tls_identity;

struct image_fetcher_env {
    void *data;
    bool (*revoked)(void *data, const struct identity *peer);
    /* Called with the answer to a question. chunk and message are borrowed for the call, which may
     * ask again. */
    void (*came)(void *data, uint64_t ticket, struct status s, struct bytes chunk,
                 const char *message);
};

/* own is copied. INVALID, NOMEM. */
NODISCARD struct status image_fetcher_open(struct image_fetcher **out, uv_loop_t *loop,
                                           const struct tls_identity *own,
                                           const struct image_fetcher_env *env, struct errmsg *msg);
/* Closes the connection without answering open questions. `closed` is called from the loop, once
 * the module is freed. */
void image_fetcher_close(struct image_fetcher *f, void (*closed)(void *data), void *data);

/* Asks the source for a chunk; `came` is called once, later. UNAVAILABLE, and `came` is not called:
 * another agent is being asked, or too many questions are open. */
NODISCARD struct status image_fetcher_ask(struct image_fetcher *f, const struct pair *source,
                                          const struct image_get *question, uint64_t ticket);

/* Closes the connection if its peer has been revoked. */
void image_fetcher_revoke(struct image_fetcher *f);
NODISCARD struct status image_fetcher_renew(struct image_fetcher *f, const struct tls_identity *own,
                                            struct errmsg *msg);
/* Gives up an agent that is too slow, and closes an idle connection. Call it about once a
 * second. */
void image_fetcher_tick(struct image_fetcher *f);

#endif
