/* The agent's connections to gateways (proto/routed.h). The leader names the gateways. The agent
 * dials them while it has work for them, so a node needs no open port.
 *
 * Thread: the loop's. Events come from the loop. */
#ifndef AGENT_LINK_GATEWAY_LINKS_H
#define AGENT_LINK_GATEWAY_LINKS_H

#include "agent/link/uplink.h"

/* Set in the handle of a gateway, and in no scheduler's. */
constexpr uint64_t GATEWAY_HANDLE = UINT64_C(1) << 62;

struct gateway_links;

struct gateway_links_events {
    void *data;
    void (*open)(void *data, uint64_t gateway);
    void (*close)(void *data, uint64_t gateway);
    void (*message)(void *data, uint64_t gateway, const struct message *m);
    void (*writable)(void *data); /* A connection that has refused a message takes more. */
};

/* The uplink is borrowed, for its revocations. boot: as in the agent's registration. */
struct status gateway_links_open(struct gateway_links **out, uv_loop_t *loop,
                                 const struct tls_identity *own, const struct uplink *uplink,
                                 uint64_t boot, const struct gateway_links_events *events,
                                 struct errmsg *msg);
/* No event follows. `closed` is called from the loop, once the module is freed. */
void gateway_links_close(struct gateway_links *g, void (*closed)(void *data), void *data);
struct status gateway_links_renew(struct gateway_links *g, const struct tls_identity *own,
                                  struct errmsg *msg);

/* Takes the leader's list. A gateway is dropped once many lists in a row have not wanted it. */
void gateway_links_learn(struct gateway_links *g, const struct gateway_list *list);
/* Dials the known gateways now, since a web function is starting. */
void gateway_links_dial(struct gateway_links *g);
/* Closes the connections of revoked gateways. */
void gateway_links_revoke(struct gateway_links *g);

/* As message_out_send. False also when the gateway is gone. */
bool gateway_links_send(struct gateway_links *g, uint64_t gateway, const char *function,
                        const struct message *m);
/* The connected gateways as a comma list, borrowed until the next call. */
const char *gateway_links_names(struct gateway_links *g);

#endif
