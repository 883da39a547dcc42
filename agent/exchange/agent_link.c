#include "agent/exchange/agent_link.h"

#include "common/build_version.h"
#include "common/net/link.h"
#include "common/store/chunks.h"
#include "proto/codec.h"
#include "proto/version.h"

#include <stdio.h>

bool agent_link_send(struct link *l, const struct message *m, struct buffer *encode)
{
    encode->size = 0;
    struct status s = message_encode(m, encode);
    const struct bytes part = bytes_of(encode->data, encode->size);
    s = status_is_ok(s) ? link_send(l, &part, 1) : s;
    if (encode->capacity > CHUNK_BYTES_MAX) {
        buffer_close(encode);
    }
    return status_is_ok(s);
}

bool agent_link_greet(struct link *l, struct buffer *encode)
{
    const struct message m = {
        .type = MESSAGE_HELLO,
        .hello = {.version_min = version_own.min,
                  .version_max = version_own.max,
                  .build = build_version},
    };
    return agent_link_send(l, &m, encode);
}

struct status agent_link_greeted(const struct link *l, const struct hello *h, struct errmsg *msg)
{
    char peer[sizeof "agent " + NAME_BYTES_MAX];
    (void)snprintf(peer, sizeof peer, "agent %s", link_peer(l)->name.text);
    return version_check("this agent", peer, h, msg);
}
