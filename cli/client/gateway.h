/* The client's transport over HTTPS: messages go to skep-web with a token (proto/frames.h).
 *
 *     down -> a probe is answered by a leader -> ready -> any failure, or no leader -> down
 *
 * A proxy's 502 does not tell whether a request has run. So requests are sent only while the
 * gateway is ready, and until then a harmless probe takes the failures. Messages of one turn of the
 * loop share a post. Spawns reach the leader in the order in which they are sent.
 *
 * A probe that gets no response, or finds no leader, goes to each other known gateway in turn
 * (known_gateways.h). A silent request starts a probe too, and is given up once another gateway
 * serves instead.
 *
 * Thread: the loop's. No callback comes from inside a function of this header. */
#ifndef CLI_CLIENT_GATEWAY_H
#define CLI_CLIENT_GATEWAY_H

#include "cli/client/gateway_failure.h"
#include "common/arena.h"
#include "proto/message.h"

struct gateway_events {
    void *data;
    struct arena *decoded; /* holds each answer, and is reset for the next */
    void (*on_ready)(void *data);
    /* Comes again with each failure, and before what that means for requests. */
    void (*on_down)(void *data, const struct gateway_failure *f);
    /* An answer of the leader, or a reply that is made here: NOT_LEADER, or a refusal. */
    void (*on_answer)(void *data, const struct message *m);
    /* The request may have had an effect, and no answer will come. */
    void (*on_lost)(void *data, uint64_t request);
};

struct client_gateway;

/* Begins to probe. Errors of https_open. */
struct status gateway_open(struct client_gateway **out, uv_loop_t *loop,
                           const struct https_target *target, const struct gateway_events *events,
                           struct errmsg *msg);
/* The memory goes when the loop has run. */
void gateway_close(struct client_gateway *g);

/* once: the message must not reach the leader twice. NOMEM. */
struct status gateway_send(struct client_gateway *g, const struct message *m, bool once);
/* Gives up all unanswered requests, which cancels calls, waits and logs. Not from a callback. */
void gateway_forget(struct client_gateway *g);

/* As the last response has said: the highest version that skep-web and the leader read, and the
 * cluster's name. */
uint32_t gateway_reads(const struct client_gateway *g);
const char *gateway_cluster(const struct client_gateway *g);

#endif
