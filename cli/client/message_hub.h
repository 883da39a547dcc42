/* Connections to schedulers that carry messages: common/net/link.h with the hellos, the version
 * check and the codec. The owner numbers the schedulers. Each is redialed until the hub closes:
 *
 *     message_hub_dial -> (on_hello -> on_message*)? -> on_down -> ...
 *
 * Thread: the loop's. Callbacks come from the loop, and none once message_hub_close has begun. */
#ifndef CLI_CLIENT_MESSAGE_HUB_H
#define CLI_CLIENT_MESSAGE_HUB_H

#include "cli/client/client.h"
#include "common/net/link.h"

enum hub_down {
    HUB_DIAL_FAILED,  /* with DENIED, a certificate was refused; it may be revoked */
    HUB_INCOMPATIBLE, /* no protocol version in common; the reason names the scheduler */
    HUB_CLOSED,
};

struct message_hub {
    /* The owner sets these members, and zeroes the rest. */
    struct uv_loop_s *loop;
    void *data;
    void (*on_hello)(void *data, size_t peer, const struct hello *hello); /* may repeat */
    void (*on_message)(void *data, size_t peer, const struct message *m); /* may be NULL */
    void (*on_down)(void *data, size_t peer, enum hub_down how, struct status why,
                    const char *reason);
    struct arena *decoded; /* each message replaces the last, unless keeps_messages is set */
    bool keeps_messages;
    bool omits_hello;

    struct link_hub *links;
    struct {
        const char *address;
        struct link *link;
    } peers[CLIENT_ADDRESSES_MAX];
    struct buffer encoded;
};

/* Fails as link_hub_open does. limits may be NULL. */
struct status message_hub_open(struct message_hub *h, const struct tls_identity *own,
                               const struct link_limits *limits, struct errmsg *msg);
/* Runs the loop until all connections are closed, so a callback must not call it. */
void message_hub_close(struct message_hub *h);

/* Borrows the address until the hub closes. A second call for a peer redials without backoff. */
struct status message_hub_dial(struct message_hub *h, size_t peer, const char *address,
                               struct errmsg *msg);
/* These two need a connected peer. Sending fails as link_send does; on_down follows a drop. */
struct status message_hub_send(struct message_hub *h, size_t peer, const struct message *m);
void message_hub_drop(struct message_hub *h, size_t peer, const char *reason);

#endif
