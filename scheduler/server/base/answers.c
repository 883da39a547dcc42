#include "scheduler/server/base/answers.h"

#include "common/memory_limit.h"
#include "proto/log_cursor.h"

enum {
    SMALL_BYTES = 4096, /* such an answer does not wait for the turn of other lanes */
    SEND_QUEUES = 8,    /* the answer queue's bound, in units of limits.send_queue */
    MEMORY_PART = 8,
};

void answers_init(struct server *s)
{
    const uint64_t queue = s->config->send_queue_bytes, memory = memory_limit();
    uint64_t max = SEND_QUEUES * queue;
    if (memory / MEMORY_PART < max) {
        max = memory / MEMORY_PART;
    }
    s->answers = (struct answer_queue){.bytes_max = max > queue ? max : queue};
}

static uint64_t connection_of(const struct session *p)
{
    return p->carrier != NULL ? p->carrier->handle : p->handle;
}

static struct answer_queue_lane lane_of(const struct session *p, enum message_type type,
                                        const char *function)
{
    return (struct answer_queue_lane){.connection = connection_of(p),
                                      .session = p->handle,
                                      .type = type,
                                      .function = function != NULL ? function : ""};
}

/* A call's items wait in the lane of its reply. All else shares one lane, which keeps the messages
 * of a log in order. */
static struct answer_queue_lane lane_for(const struct session *p, const struct message *m)
{
    return m->type == MESSAGE_CALL_REPLY ? lane_of(p, m->type, m->call_reply.function)
           : m->type == MESSAGE_ITEMS    ? lane_of(p, MESSAGE_CALL_REPLY, m->items.function)
           : m->type == MESSAGE_OUTCOME  ? lane_of(p, m->type, m->outcome.function)
                                         : lane_of(p, MESSAGE_NONE, "");
}

/* Items for an agent. They answer no request. */
static bool is_input(const struct message *m)
{
    return m->type == MESSAGE_ITEMS && m->request == 0;
}

static bool is_short(const struct server *s, const struct link *l)
{
    return link_queued_bytes(l) <= s->config->send_queue_bytes / 8;
}

static bool goes_at_once(const struct server *s, const struct session *to,
                         const struct answer_queue_lane *lane)
{
    if (to->carrier == NULL && lane->type == MESSAGE_NONE) {
        return true; /* The user has the rest of the link's queue for these. */
    }
    if (!answer_queue_waits(&s->answers, lane->connection, 0) && is_short(s, to->link)) {
        return true;
    }
    return s->encode.size <= SMALL_BYTES && answer_queue_lane_bytes(&s->answers, lane) == 0 &&
           link_queued_bytes(to->link) <= s->config->send_queue_bytes / 2;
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

/* Nothing slows a log that an old agent sends: the reader is told how much it misses. */
static struct status log_skip(struct server *s, const struct message *m, bool overtakes)
{
    struct message skipped = *m;
    log_data_omit(&skipped.log_data, overtakes);
    return encode_again(s, &skipped);
}

/* Puts a short error in place of an answer that the answer queue does not take. */
static struct status answer_drop(struct server *s, const struct answer_queue_lane *lane,
                                 const struct message *m)
{
    enum { TINY_BYTES = 128 }; /* the error is no shorter */
    if (m->type == MESSAGE_LOG_DATA) {
        return log_skip(s, m, answer_queue_lane_bytes(&s->answers, lane) > 0);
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
    const struct answer_queue_lane lane = lane_for(to, m);
    if (!goes_at_once(s, to, &lane)) {
        if (m->type == MESSAGE_LOG_DATA &&
            answer_queue_lane_bytes(&s->answers, &lane) > s->config->send_queue_bytes / 2) {
            TRY(log_skip(s, m, false));
        }
        const uint64_t key = is_input(m) ? m->items.invocation.low : m->request;
        if (status_is_ok(answer_queue_put(&s->answers, &lane, key, encoded(s)))) {
            return status_ok();
        }
        TRY(answer_drop(s, &lane, m));
    }
    const struct bytes part = encoded(s);
    return link_send(to->link, &part, 1);
}

/* Invokes may keep three quarters of an agent's link queued, so that it is never short. */
static bool sink_ready(void *data, uint64_t connection, bool overtaken)
{
    const struct server *s = data;
    const struct link *l = session_find(s, connection)->link;
    return overtaken ? link_queued_bytes(l) <= s->config->send_queue_bytes / 4 * 3 : is_short(s, l);
}

static bool sink_send(void *data, uint64_t connection, struct bytes answer)
{
    struct link *l = session_find(data, connection)->link;
    const bool empty = link_queued_bytes(l) == 0;
    const struct status sent = link_send(l, &answer, 1);
    if (sent.code == STATUS_LIMIT && empty) {
        link_close(l, false, "an answer is larger than a frame");
    }
    return status_is_ok(sent);
}

void answers_tick(struct server *s)
{
    const struct answer_queue_sink sink = {.data = s, .ready = sink_ready, .send = sink_send};
    answer_queue_drain(&s->answers, &sink);
}

bool answers_wait(const struct server *s, const struct session *p)
{
    return answer_queue_waits(&s->answers, connection_of(p), p->handle);
}

uint64_t answers_stream_bytes(const struct server *s, const struct session *p)
{
    const struct answer_queue_lane lane = lane_of(p, MESSAGE_NONE, "");
    return p->carrier == NULL ? link_queued_bytes(p->link)
                              : answer_queue_lane_bytes(&s->answers, &lane);
}

void answers_session_closed(struct server *s, const struct session *p)
{
    answer_queue_forget(&s->answers, connection_of(p), p->handle);
}

bool answers_congested(void *server, uint64_t peer, const char *function)
{
    const struct server *s = server;
    const struct session *p = s->answers.bytes == 0 ? NULL : session_find(s, peer);
    if (p == NULL) {
        return false;
    }
    const struct answer_queue_lane lane = lane_of(p, MESSAGE_CALL_REPLY, function);
    return answer_queue_congested(&s->answers, &lane);
}

uint64_t answers_outcome_bytes(void *server, uint64_t peer, const char *function)
{
    const struct server *s = server;
    const struct session *p = session_find(s, peer);
    if (p == NULL) {
        return 0;
    }
    const struct answer_queue_lane lane = lane_of(p, MESSAGE_OUTCOME, function);
    return answer_queue_lane_bytes(&s->answers, &lane);
}
