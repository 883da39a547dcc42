/* The story of a request: ready connection? (else wait for one) -> send -> answer by number.
 * NOT_LEADER: dial the named leader, or wait a moment when there is none, and send again.
 * Connection lost: send again when that does no harm, UNKNOWN otherwise. */
#include "cli/client/client_internal.h"

#include "common/check.h"
#include "common/hash.h"
#include "common/mem.h"
#include "proto/farewell.h"
#include "proto/resend.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

enum { TICK_MS = 5, ANSWER_MS = 500, WAIT_TELL_MS = 1000 };
enum { CLOSE_TURNS = 4 }; /* of the loop: to read what came before a close, and then the close */

uint64_t client_now_us(void)
{
    return uv_hrtime() / 1000;
}

struct status client_answer_status(const struct message *answer, const char **message,
                                   const char **leader)
{
    uint32_t code = STATUS_OK;
    const char *text = "", *where = "";
    switch (answer->type) {
#define ANSWER_CASE(upper, name)                                                                   \
    case MESSAGE_##upper:                                                                          \
        code = answer->name.code;                                                                  \
        text = answer->name.message;                                                               \
        where = answer->name.leader;                                                               \
        break;
        ANSWER_CASE(REPLY, reply)
        ANSWER_CASE(CALL_REPLY, call_reply)
        ANSWER_CASE(RECORDS, records)
        ANSWER_CASE(LOG_DATA, log_data)
        ANSWER_CASE(METRICS_TEXT, metrics_text)
        ANSWER_CASE(JOIN_REPLY, join_reply)
        ANSWER_CASE(SPAWN_REPLY, spawn_reply)
        ANSWER_CASE(OUTCOME, outcome)
        ANSWER_CASE(BACKUP_DATA, backup_data)
        ANSWER_CASE(AUDIT_DATA, audit_data)
#undef ANSWER_CASE
    default:
        break;
    }
    *message = text;
    *leader = where;
    return status_of(status_from_wire(code));
}

/* Does sending it twice do no more than sending it once? */
bool client_repeatable(const struct message *m)
{
    return message_only_reads(m->type) || (m->type == MESSAGE_SPAWN && m->spawn.key[0] != '\0');
}

/* Is this answer to a spawn or an upload one that passes? Then *after_ms says when to ask again. */
bool client_answer_passes(const struct message *asked, const struct message *answer,
                          uint32_t *after_ms)
{
    const bool uploads = asked->type == MESSAGE_PART_PUT || asked->type == MESSAGE_CHUNK_PUT ||
                         asked->type == MESSAGE_CHUNK_QUERY;
    if ((asked->type != MESSAGE_SPAWN && !uploads) || !client_repeatable(asked)) {
        return false;
    }
    const char *text, *leader;
    uint32_t after = answer->type == MESSAGE_SPAWN_REPLY ? answer->spawn_reply.retry_after_ms
                     : answer->type == MESSAGE_REPLY     ? answer->reply.retry_after_ms
                                                         : 0;
    enum status_code code = client_answer_status(answer, &text, &leader).code;
    if (code != STATUS_UNAVAILABLE && code != STATUS_UNKNOWN &&
        (code != STATUS_LIMIT || after == 0)) {
        return false;
    }
    after = after < RETRY_MS ? RETRY_MS : after;
    *after_ms = after > CLIENT_RETRY_AFTER_MS_MAX ? CLIENT_RETRY_AFTER_MS_MAX : after;
    return true;
}

void client_finish(struct client *c, struct status s)
{
    if (c->waiting) {
        c->waiting = false;
        c->finished = true;
        c->finished_us = client_now_us();
        c->outcome = s;
        uv_stop(&c->loop);
    }
}

/* ---- Sending ---- */

struct server_slot *client_ready_slot(struct client *c)
{
    for (size_t i = 0; i < c->servers_count; i++) {
        struct server_slot *s = &c->servers[(c->preferred + i) % c->servers_count];
        if (s->ready) {
            return s;
        }
    }
    return nullptr;
}

uint32_t client_leader_reads(const struct client *c)
{
    return c->transport->leader_reads(c);
}

static bool send_ask(struct client *c, struct ask *a)
{
    struct server_slot *to = client_ready_slot(c);
    if (to != nullptr && c->cursor != nullptr &&
        !status_is_ok(log_cursor_resume(c->cursor, &a->message.logs))) {
        return false;
    }
    if (to == nullptr || !status_is_ok(c->transport->send(c, to, &a->message))) {
        return false;
    }
    a->to = to;
    a->sent_us = client_now_us();
    return true;
}

/* Is the one request to be sent now? One that could not be done, and does more than read, is not
 * sent again when its answer would hardly come in time: why it could not says more than that nobody
 * knows. */
static bool single_is_due(const struct client *c)
{
    uint64_t now = client_now_us();
    return c->single.to == nullptr && now >= c->retry_at_us &&
           (!c->single.answered || message_only_reads(c->single.message.type) ||
            now + ANSWER_MS * 1000 < c->deadline_us);
}

/* Was it sent, so that it may have been done for all that is known? */
bool client_may_be_done(const struct ask *a)
{
    bool harmless = message_only_reads(a->message.type) || a->message.type == MESSAGE_BACKUP_GET;
    return !harmless && (a->to != nullptr || a->maybe);
}

/* ---- Answers ---- */

static void waits_begin(struct client *c)
{
    c->waits_since_us = client_now_us();
    c->waits_told_us = c->waits_since_us;
}

uint32_t client_leader_wait_ms(struct ask *a)
{
    return a->leaderless++ < QUICK_RETRIES_MAX ? QUICK_RETRY_MS : RETRY_MS;
}

void client_follow_leader(struct client *c, const struct server_slot *from, const char *leader)
{
    if (c->transport->follow_leader != nullptr) {
        c->transport->follow_leader(c, from, leader);
    }
}

/* The arena that the answer was decoded into becomes the caller's. */
static void deliver(struct client *c, const struct message *m)
{
    if (c->each != nullptr) {
        if (!c->each(c->each_data, m)) {
            client_finish(c, status_ok());
        }
        return;
    }
    *c->answer = *m;
    struct arena kept = *c->answer_arena;
    *c->answer_arena = c->decode;
    c->decode = kept;
    client_finish(c, status_ok());
}

/* Remembers what a passing answer said, for when the time is up. */
void client_refusal_keep(struct client *c, struct ask *a, const struct message *m)
{
    const char *text, *leader;
    a->refused = client_answer_status(m, &text, &leader);
    a->maybe = a->maybe || a->refused.code == STATUS_UNKNOWN;
    (void)snprintf(c->refusal, sizeof c->refusal, "%s", text);
}

static void on_answer(struct client *c, struct server_slot *from, const struct message *m)
{
    if (c->load != nullptr) {
        client_load_answer(c, m);
        return;
    }
    if (!c->waiting || m->request != c->single.request ||
        (c->stream != nullptr && client_stream_answer(c, m))) {
        return;
    }
    const char *text, *leader;
    if (client_answer_status(m, &text, &leader).code == STATUS_NOT_LEADER) {
        client_follow_leader(c, from, leader);
        if (client_now_us() - c->single.sent_us > WAIT_TELL_MS * 1000) {
            waits_begin(c); /* It was a leader's until now. */
        }
        c->single.answered = true;
        c->single.to = nullptr;
        /* With a named leader it is sent as soon as that one is connected. */
        c->retry_at_us = 0;
        if (c->servers[c->preferred].ready && leader[0] != '\0' &&
            &c->servers[c->preferred] != from) {
            (void)send_ask(c, &c->single);
        } else {
            c->retry_at_us = client_now_us() + (uint64_t)client_leader_wait_ms(&c->single) * 1000;
        }
        return;
    }
    c->preferred = (size_t)(from - c->servers); /* Whoever answered goes on being asked. */
    uint32_t after_ms = 0;
    if (client_answer_passes(&c->single.message, m, &after_ms)) {
        client_refusal_keep(c, &c->single, m);
        c->single.answered = true;
        c->single.to = nullptr;
        c->retry_at_us = client_now_us() + (uint64_t)after_ms * 1000;
        return;
    }
    deliver(c, m);
}

/* ---- Events of the transport ---- */

void client_slot_ready(struct client *c, struct server_slot *s)
{
    s->ready = true;
    c->was_ready = true;
    if (c->load != nullptr) {
        client_load_fill(c);
    } else if (c->waiting && single_is_due(c)) {
        (void)send_ask(c, &c->single);
    }
}

/* What the leader says beside its answers, once however many requests it is said of. */
static void on_notice(struct client *c, const char *text)
{
    uint64_t digest = hash_fnv1a(HASH_FNV1A, text, strlen(text));
    for (size_t i = 0; i < c->notices_count; i++) {
        if (c->notices[i] == digest) {
            return;
        }
    }
    if (c->notices_count == NOTICES_MAX) {
        return;
    }
    c->notices[c->notices_count++] = digest;
    (void)fputs("skep: ", stderr);
    for (; *text != '\0'; text++) {
        (void)fputc(*text >= ' ' && *text <= '~' ? *text : '?', stderr);
    }
    (void)fputc('\n', stderr);
}

void client_farewell(struct client *c, struct server_slot *s, const struct message *m)
{
    s->ready = false;
    const struct ask *asks = c->load != nullptr ? c->asks : &c->single;
    for (uint32_t i = 0; i < (c->load != nullptr ? c->load->outstanding : 1); i++) {
        if (asks[i].request != 0 && asks[i].to == s && farewell_covers(asks[i].message.type)) {
            struct message refusal = *m;
            refusal.request = asks[i].request;
            on_answer(c, s, &refusal);
        }
    }
}

void client_receive(struct client *c, struct server_slot *s, const struct message *m)
{
    if (m->type == MESSAGE_NOTICE) {
        on_notice(c, m->notice.text);
    } else {
        on_answer(c, s, m);
    }
}

void client_lose(struct client *c, const struct server_slot *s, uint64_t request)
{
    if (c->load != nullptr) {
        client_load_lost(c, s, request);
    } else if (c->waiting && c->single.to == s && (request == 0 || request == c->single.request)) {
        if (client_now_us() - c->single.sent_us > WAIT_TELL_MS * 1000) {
            waits_begin(c); /* It was taken until now. */
        }
        c->single.to = nullptr;
        c->single.maybe = true;
        if (!client_repeatable(&c->single.message)) {
            client_finish(c, status_of(STATUS_UNKNOWN));
        }
    }
}

/* ---- Time ---- */

static bool all_failed(const struct client *c)
{
    for (size_t i = 0; i < c->servers_count; i++) {
        if (!c->servers[i].dialled || !c->servers[i].failed) {
            return false;
        }
    }
    return true;
}

static enum status_code nobody_code(const struct client *c)
{
    return c->failed_code == STATUS_DENIED || c->failed_code == STATUS_UNSUPPORTED
               ? c->failed_code
               : STATUS_UNAVAILABLE;
}

/* What a request ends with when its time is up (late) or nobody can be reached. */
static struct status single_end(const struct client *c, bool late)
{
    const struct ask *a = &c->single;
    if (client_may_be_done(a)) {
        return status_of(STATUS_UNKNOWN);
    }
    if (!late) {
        return status_of(nobody_code(c));
    }
    /* Schedulers that do not lead answer at once, and are asked over and over. */
    bool taken = a->to != nullptr && client_now_us() - a->sent_us > (uint64_t)ANSWER_MS * 1000;
    return !status_is_ok(a->refused) ? a->refused
                                     : status_of(taken ? STATUS_TIMEOUT : STATUS_UNAVAILABLE);
}

/* Does nobody take the request, and for too long? */
static bool waits_too_long(struct client *c)
{
    uint64_t now = client_now_us();
    if (c->waits == nullptr || c->load != nullptr || c->single.to != nullptr) {
        return false;
    }
    if (now - c->waits_told_us >= WAIT_TELL_MS * 1000) {
        c->waits_ms_max = c->waits(c->waits_data, c, (now - c->waits_since_us) / 1000);
        c->waits_told_us = client_now_us();
    }
    return c->waits_ms_max != 0 && client_now_us() - c->waits_since_us > c->waits_ms_max * 1000;
}

static void on_timer(uv_timer_t *timer)
{
    struct client *c = timer->data;
    if (c->waiting && c->transport->tick != nullptr) {
        c->transport->tick(c);
    }
    if (!c->waiting) {
        return;
    }
    bool nobody = all_failed(c) && (c->failed_code == STATUS_DENIED || !c->was_ready);
    bool idle = c->load != nullptr ? c->inflight == c->unsent : c->single.to == nullptr;
    bool late = client_now_us() > c->deadline_us || waits_too_long(c);
    if (late || (nobody && idle)) {
        client_finish(c, c->load != nullptr ? status_of(nobody_code(c)) : single_end(c, late));
    } else if (c->load != nullptr) {
        client_load_fill(c);
    } else if (single_is_due(c)) {
        (void)send_ask(c, &c->single);
    }
}

/* ---- Opening and closing ---- */

static void on_timer_closed(uv_handle_t *handle)
{
    struct client *c = handle->data;
    c->timer_closed = true;
}

void client_close(struct client *c)
{
    if (c == nullptr) {
        return;
    }
    uv_close((uv_handle_t *)&c->timer, on_timer_closed);
    c->transport->close(c);
    while (!c->timer_closed) {
        (void)uv_run(&c->loop, UV_RUN_ONCE);
    }
    (void)uv_loop_close(&c->loop);
    arena_close(&c->decode);
    mem_free(c);
}

struct client *client_new(const struct client_transport *transport)
{
    struct client *c = mem_must(mem_zalloc(1, sizeof *c));
    c->transport = transport;
    CHECK(uv_loop_init(&c->loop) == 0);
    CHECK(uv_timer_init(&c->loop, &c->timer) == 0);
    c->timer.data = c;
    CHECK(uv_timer_start(&c->timer, on_timer, TICK_MS, TICK_MS) == 0);
    return c;
}

/* ---- Exchanges ---- */

struct status client_explain(const struct client *c, struct errmsg *msg)
{
    char why[ERRMSG_BYTES_MAX];
    if (c->outcome.code == STATUS_UNAVAILABLE && c->was_ready && c->explains != nullptr &&
        c->explains(c, why, sizeof why)) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s", why);
    }
    if (!status_is_ok(c->outcome) && c->outcome.code == c->single.refused.code) {
        return status_fail(msg, c->outcome.code, "%s", c->refusal);
    }
    switch (c->outcome.code) {
    case STATUS_OK:
        return c->outcome;
    case STATUS_UNAVAILABLE:
    case STATUS_DENIED:
        return c->transport->explain(c, msg);
    case STATUS_UNKNOWN:
        if (!c->single.maybe) {
            return status_fail(msg, STATUS_UNKNOWN,
                               "no answer came in time: it may have been done");
        }
        return status_fail(
            msg, STATUS_UNKNOWN,
            "the connection was lost before the answer came: it may have been done (%s)",
            c->failed);
    case STATUS_TIMEOUT:
        return status_fail(msg, STATUS_TIMEOUT, "no answer came in time");
    default:
        return status_fail(msg, c->outcome.code, "%s", c->failed);
    }
}

/* No heartbeat is sent between requests, so a scheduler closes the connection during long work such
 * as hashing a layer. A request that went into that connection could not be repeated. */
static void closes_notice(struct client *c)
{
    for (int i = 0; i < CLOSE_TURNS && client_ready_slot(c) != nullptr; i++) {
        (void)uv_run(&c->loop, UV_RUN_NOWAIT);
    }
}

void client_begin(struct client *c, const struct message *m, uint64_t timeout_ms)
{
    if (c->transport->forget != nullptr) {
        c->transport->forget(c);
    }
    closes_notice(c);
    c->single = (struct ask){.request = ++c->request_last, .message = *m};
    c->single.message.request = c->single.request;
    c->retry_at_us = 0;
    c->deadline_us = client_now_us() + timeout_ms * 1000;
    c->waiting = true;
    c->finished = false;
    c->waits_ms_max = 0;
    waits_begin(c);
    (void)send_ask(c, &c->single);
}

static struct status exchange(struct client *c, const struct message *m, uint64_t timeout_ms,
                              struct errmsg *msg)
{
    client_begin(c, m, timeout_ms);
    while (!c->finished) {
        (void)uv_run(&c->loop, UV_RUN_DEFAULT);
    }
    return client_explain(c, msg);
}

struct status client_ask(struct client *c, const struct message *m, uint32_t timeout_ms,
                         struct arena *a, struct message *answer, struct errmsg *msg)
{
    c->answer_arena = a;
    c->answer = answer;
    c->each = nullptr;
    return exchange(c, m, timeout_ms, msg);
}

struct status client_follow(struct client *c, const struct message *m, client_each fn, void *data,
                            struct errmsg *msg)
{
    c->each = fn;
    c->each_data = data;
    struct status s = exchange(c, m, UINT64_C(365) * 24 * 3600 * 1000, msg);
    c->each = nullptr;
    return s;
}

struct status client_follow_logs(struct client *c, const struct logs *request,
                                 struct log_cursor *cursor, client_each fn, void *data,
                                 struct errmsg *msg)
{
    c->cursor = cursor;
    const struct message m = {.type = MESSAGE_LOGS, .logs = *request};
    struct status s = client_follow(c, &m, fn, data, msg);
    c->cursor = nullptr;
    return s;
}

uint64_t client_answer_us(const struct client *c)
{
    return c->finished_us - c->single.sent_us;
}

const char *client_cluster(const struct client *c)
{
    return c->transport->cluster(c);
}

void client_on_wait(struct client *c, client_waits fn, void *data)
{
    c->waits = fn;
    c->waits_data = data;
}

void client_on_refused(struct client *c, client_explains fn)
{
    c->explains = fn;
}

const char *client_address(const struct client *c, size_t i)
{
    return i < c->servers_count && !client_has_gateway(c) ? c->servers[i].address : nullptr;
}

const char *client_server(const struct client *c)
{
    return c->servers[c->preferred].address;
}

void client_pause(struct client *c, uint32_t ms)
{
    uint64_t until_us = client_now_us() + (uint64_t)ms * 1000;
    while (client_now_us() < until_us) {
        (void)uv_run(&c->loop, UV_RUN_ONCE); /* The timer wakes it every TICK_MS. */
    }
}
