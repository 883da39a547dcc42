/* A client in a builder (proto/builders.h). Its only server is the leader behind the node's agent,
 * which it reaches by the frames of RUNNER_ASK_MESSAGE. A process has at most one such client. */
#include "cli/client/client_internal.h"

#include "agent/runners/channel.h"
#include "common/check.h"
#include "common/runner/runner_ask.h"
#include "proto/codec.h"

#include <stdio.h>

enum { PING_US = 500000, PING_US_WITHOUT_LEADER = 50000 };

static struct {
    struct channel channel;
    uv_poll_t poll;
    uint64_t epoch, pinged_us;
    uint32_t reads;
} agent;

static struct status ask_send(uint64_t request, struct bytes message)
{
    const struct runner_ask ask = {.id = agent.epoch,
                                   .kind = RUNNER_ASK_MESSAGE,
                                   .invocation.low = request,
                                   .payload = message};
    struct buffer data = {};
    struct runner_frame frame;
    struct status s = runner_ask_encode(&ask, &data, &frame);
    s = status_is_ok(s) ? channel_send(&agent.channel, &frame) : s;
    buffer_close(&data);
    return s;
}

static struct status builder_send(struct client *c, struct server_slot *, const struct message *m)
{
    c->encode.size = 0;
    TRY(message_encode(m, &c->encode));
    return ask_send(m->request, bytes_of(c->encode.data, c->encode.size));
}

/* Only an answer tells that the epoch has changed. */
static void builder_tick(struct client *c)
{
    const uint64_t now_us = client_now_us();
    if (now_us - agent.pinged_us >= (c->servers->ready ? PING_US : PING_US_WITHOUT_LEADER)) {
        agent.pinged_us = now_us;
        (void)!status_is_ok(ask_send(0, bytes_of(nullptr, 0)));
    }
}

static void answer_take(struct client *c, const struct runner_answer *a)
{
    const bool changed = a->id != agent.epoch;
    struct message m = {.type = MESSAGE_REPLY,
                        .request = a->invocation.low,
                        .reply = {.code = STATUS_NOT_LEADER, .message = "", .leader = ""}};
    c->servers->ready = c->servers->ready && !changed;
    arena_reset(&c->decode);
    if (a->code == STATUS_OK ? status_is_ok(message_decode(a->data, &c->decode, &m, nullptr))
                             : m.request != 0) {
        client_receive(c, c->servers, &m);
    }
    if (changed) {
        agent.epoch = a->id;
        client_lose(c, c->servers, 0);
    }
    if (changed && agent.epoch != 0) {
        agent.reads = a->retry_after_ms;
        client_slot_ready(c, c->servers);
    }
}

/* The runner closes the channel only when it ends, and all processes with it. */
static void on_readable(uv_poll_t *poll, int, int)
{
    struct runner_frame frame;
    while (channel_next(&agent.channel, false, &frame) == CHANNEL_FRAME) {
        const struct runner_answer answer = runner_answer_decode(&frame);
        answer_take(poll->data, &answer);
    }
}

static struct status builder_explain(const struct client *c, struct errmsg *msg)
{
    return status_fail(msg, c->outcome.code, "%s", c->failed);
}

static uint32_t builder_leader_reads(const struct client *)
{
    return agent.reads;
}

static const char *builder_cluster(const struct client *)
{
    return "";
}

static void builder_close(struct client *c)
{
    uv_close((uv_handle_t *)&agent.poll, nullptr);
    channel_close(&agent.channel);
    buffer_close(&c->encode);
}

struct status client_open_builder(struct client **out, struct errmsg *msg)
{
    static const struct client_transport transport = {.send = builder_send,
                                                      .tick = builder_tick,
                                                      .explain = builder_explain,
                                                      .leader_reads = builder_leader_reads,
                                                      .cluster = builder_cluster,
                                                      .close = builder_close};
    TRY(channel_open(&agent.channel, RUNNER_FD, msg));
    struct client *c = client_new(&transport);
    c->servers[c->servers_count++].dialled = true;
    (void)snprintf(c->servers->address, sizeof c->servers->address, "the leader");
    (void)snprintf(c->failed, sizeof c->failed, "the builder has lost the leader");
    CHECK(uv_poll_init(&c->loop, &agent.poll, RUNNER_FD) == 0);
    agent.poll.data = c;
    CHECK(uv_poll_start(&agent.poll, UV_READABLE, on_readable) == 0);
    builder_tick(c);
    *out = c;
    return status_ok();
}
