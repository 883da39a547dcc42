#include "agent/link/uplink_chunks.h"

#include "common/arena.h"
#include "proto/codec.h"

static void on_put(void *data, const struct lane_put_tag *tag, bool stored)
{
    struct uplink_chunks *c = data;
    const struct message reply = {.type = MESSAGE_REPLY,
                                  .request = tag->request,
                                  .reply = {.code = stored ? STATUS_OK : STATUS_UNAVAILABLE,
                                            .message = stored ? "" : LANE_PUT_FAILED_TEXT,
                                            .leader = ""}};
    struct buffer encoded = {};
    if (status_is_ok(message_encode(&reply, &encoded))) {
        const struct message m = {
            .type = MESSAGE_BUILDER_MESSAGE,
            .builder_message = {.instance = tag->instance,
                                .message = bytes_of(encoded.data, encoded.size)}};
        c->reply(c->data, tag->peer, &m);
    }
    buffer_close(&encoded);
}

static bool put_take(struct uplink_chunks *c, const char *address, const struct message *m,
                     struct lane_put_tag tag)
{
    if (m->type != MESSAGE_CHUNK_PUT || digest_is_zero(&m->chunk_put.ticket)) {
        return false;
    }
    if (c->puts == nullptr) {
        c->puts = lane_puts_open(c->loop, c->hub, on_put, c);
    }
    tag.request = m->request;
    const struct lane_put put = {.address = address,
                                 .ticket = m->chunk_put.ticket,
                                 .digest = m->chunk_put.digest,
                                 .chunk = m->chunk_put.data,
                                 .tag = tag};
    return c->puts != nullptr && lane_puts_add(c->puts, &put);
}

bool uplink_chunks_take(struct uplink_chunks *c, uint64_t peer, const char *address,
                        const struct message *m)
{
    const struct builder_message *outer = &m->builder_message;
    if (m->type != MESSAGE_BUILDER_MESSAGE || outer->message.size > LANE_CHUNK_BYTES_MAX) {
        return false;
    }
    const struct lane_put_tag tag = {.peer = peer, .instance = outer->instance};
    struct arena a = {.bytes_max = 4 * LANE_CHUNK_BYTES_MAX};
    struct message inner;
    const bool taken = status_is_ok(message_decode(outer->message, &a, &inner, nullptr)) &&
                       put_take(c, address, &inner, tag);
    arena_close(&a);
    return taken;
}

void uplink_chunks_close(struct uplink_chunks *c)
{
    lane_puts_close(c->puts);
    c->puts = nullptr;
}
