#include "scheduler/server/base/answers.h"

#include "common/memory_limit.h"
#include "proto/call_lane.h"
#include "proto/log_cursor.h"

enum {
    SEND_QUEUES = 8, /* the bound of all fair queues, in units of limits.send_queue */
    MEMORY_PART = 8,
};

void answers_init(struct server *s)
{
    const uint64_t queue = s->config->send_queue_bytes, memory = memory_limit();
    uint64_t max = SEND_QUEUES * queue;
    if (memory / MEMORY_PART < max) {
        max = memory / MEMORY_PART;
    }
    s->answers = (struct fair_queue_pool){.bytes_max = max > queue ? max : queue};
}

static struct fair_queue *queue_of(const struct session *p)
{
    return p->carrier != nullptr ? &p->carrier->queue : (struct fair_queue *)(uintptr_t)&p->queue;
}

/* The holders below are those of proto/call_lane.h. */
static uint64_t holder_of(const struct session *p)
{
    return p->handle + CALL_BY_TYPE;
}

static struct fair_queue_lane lane_of(const struct session *p, enum message_type kind,
                                      const char *function, uint64_t request)
{
    return (struct fair_queue_lane){
        .function = function, .holder = holder_of(p), .call = request, .kind = kind};
}

/* Items for an agent. They answer no request. */
static bool is_input(const struct message *m)
{
    return m->type == MESSAGE_ITEMS && m->request == 0;
}

static const char *function_of(const struct server *s, const struct message *m)
{
    return m->type == MESSAGE_ITEMS    ? m->items.function
           : m->type == MESSAGE_INVOKE ? core_invocation_function(s->core, m->invoke.invocation)
                                       : nullptr;
}

/* False: the message takes no turns. A call's items count with its reply. */
static bool lane_find(const struct server *s, const struct session *to, const struct message *m,
                      struct fair_queue_lane *out)
{
    if (m->type == MESSAGE_CALL_REPLY) {
        *out = lane_of(to, m->type, m->call_reply.function, m->request);
    } else if (m->type == MESSAGE_ITEMS && !is_input(m)) {
        *out = lane_of(to, MESSAGE_CALL_REPLY, m->items.function, m->request);
    } else if (m->type == MESSAGE_OUTCOME) {
        *out = lane_of(to, m->type, m->outcome.function, m->request);
    } else if (to->carrier != nullptr) { /* A user with a connection has its queue for these. */
        *out = lane_of(to, MESSAGE_NONE, nullptr, m->request);
    } else if (to->who.role != ROLE_AGENT) {
        return false;
    } else if (m->type == MESSAGE_CHUNK_DATA) {
        *out = lane_of(to, m->type, nullptr, 0);
    } else if (m->type == MESSAGE_INVOKE && s->encode.size <= FAIR_QUEUE_SMALL_BYTES) {
        return false; /* It keeps its place among the leader's other commands. */
    } else {
        return call_lane_of(m, function_of(s, m), out);
    }
    return true;
}

static struct bytes encoded(const struct server *s)
{
    return bytes_of(s->encode.data, s->encode.size);
}

static struct status encode_again(struct server *s, const struct message *m)
{
    s->encode.size = 0;
    return message_encode(m, &s->encode);
}

/* For a reader whose queue is full: it is told how much it misses. */
static struct status log_skip(struct server *s, const struct message *m, bool overtakes)
{
    struct message skipped = *m;
    log_data_omit(&skipped.log_data, overtakes);
    return encode_again(s, &skipped);
}

/* Puts a short error in place of an answer that the fair queue does not take. */
static struct status answer_drop(struct server *s, struct fair_queue *q,
                                 const struct fair_queue_lane *lane, const struct message *m)
{
    enum { TINY_BYTES = 128 }; /* the error is no shorter */
    if (m->type == MESSAGE_LOG_DATA) {
        return log_skip(s, m, fair_queue_account_bytes(q, lane) > 0);
    }
    if (m->type == MESSAGE_CANCEL) { /* It must not overtake its invoke. */
        (void)fair_queue_flush(q);
    }
    if (is_input(m)) { /* The agent ends a stream at a message without items. */
        struct message gap = *m;
        gap.items.items_count = 0;
        s->answers_dropped++;
        return encode_again(s, &gap);
    }
    const bool ran = m->type == MESSAGE_CALL_REPLY || m->type == MESSAGE_ITEMS;
    if ((s->encode.size <= TINY_BYTES && m->type != MESSAGE_ITEMS) ||
        (!ran && m->type != MESSAGE_OUTCOME && m->type != MESSAGE_RECORDS &&
         m->type != MESSAGE_METRICS_TEXT)) {
        return status_ok();
    }
    const struct message error = {
        .type = MESSAGE_REPLY,
        .request = m->request,
        .reply = {.code = ran ? STATUS_UNKNOWN : STATUS_UNAVAILABLE,
                  .message = "the response was dropped: too many wait for a slow connection to "
                             "the leader; see limits.send_queue"}};
    s->answers_dropped++;
    return encode_again(s, &error);
}

struct status answers_send(struct server *s, struct session *to, const struct message *m)
{
    struct fair_queue *q = queue_of(to);
    struct fair_queue_lane lane;
    if (lane_find(s, to, m, &lane)) {
        if (m->type == MESSAGE_LOG_DATA &&
            fair_queue_account_bytes(q, &lane) > s->config->send_queue_bytes / 2) {
            TRY(log_skip(s, m, false));
        }
        const struct status sent = fair_queue_send(q, &lane, encoded(s));
        if (sent.code != STATUS_LIMIT && sent.code != STATUS_NOMEM) {
            return sent;
        }
        TRY(answer_drop(s, q, &lane, m));
    } else if (to->stopping && m->type == MESSAGE_REPLY) {
        /* The answer to its heartbeat tells the agent that it has every invoke. */
        return fair_queue_send_last(q, encoded(s));
    } else if (m->type == MESSAGE_STOP && !m->stop.kill &&
               fair_queue_holds(q, CALL_BY_INVOCATION)) {
        return fair_queue_send_last(q, encoded(s)); /* It follows the instance's invokes. */
    }
    const struct bytes part = encoded(s);
    return link_send(to->link, &part, 1);
}

void answers_cancel(const struct session *p, uint64_t request)
{
    fair_queue_cancel(queue_of(p), holder_of(p), request);
}

bool answers_wait(const struct session *p)
{
    return fair_queue_holds(queue_of(p), holder_of(p));
}

uint64_t answers_queued_bytes(const struct session *p)
{
    /* The answers that one namespace reads slowly must not keep the invokes of others back. */
    return link_queued_bytes(p->link) + fair_queue_holder_bytes(queue_of(p), CALL_BY_INVOCATION);
}

uint64_t answers_stream_bytes(const struct session *p)
{
    const struct fair_queue_lane lane = lane_of(p, MESSAGE_NONE, nullptr, 0);
    return p->carrier == nullptr ? link_queued_bytes(p->link)
                                 : fair_queue_account_bytes(queue_of(p), &lane);
}

void answers_session_closed(struct session *p)
{
    if (p->carrier != nullptr) {
        fair_queue_forget(queue_of(p), holder_of(p));
    } else {
        fair_queue_close(&p->queue);
    }
}

bool answers_congested(void *server, uint64_t peer, const char *function)
{
    const struct server *s = server;
    const struct session *p = s->answers.bytes == 0 ? nullptr : session_find(s, peer);
    if (p == nullptr) {
        return false;
    }
    const struct fair_queue_lane lane = lane_of(p, MESSAGE_CALL_REPLY, function, 0);
    return fair_queue_is_congested(queue_of(p), &lane);
}

uint64_t answers_outcome_bytes(void *server, uint64_t peer, const char *function)
{
    const struct session *p = session_find(server, peer);
    if (p == nullptr) {
        return 0;
    }
    const struct fair_queue_lane lane = lane_of(p, MESSAGE_OUTCOME, function, 0);
    return fair_queue_account_bytes(queue_of(p), &lane);
}
