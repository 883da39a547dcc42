#include "scheduler/web/upstream.h"

#include "common/check.h"
#include "common/config/config.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/net/link.h"
#include "proto/codec.h"
#include "proto/version.h"

#include <stdio.h>
#include <string.h>

enum {
    SCHEDULERS_MAX = 32, /* those of the configuration, and leaders that they have named */
    TICK_MS = 100,
    TICKS_A_SWEEP = 10,
    HOPS_MAX = 2, /* to a named leader without a pause */
    TAKEN_MS = 1000,
    RETRY_AFTER_MS_DEFAULT = 1000,
    VERSION_FORWARD = 5,
    SHARES = 4096, /* by the hashes of credentials, so that none is kept; few have one in common */
};

#define DETAIL_STRANGER "credential"

struct upstream_request_load {
    size_t count, bytes;
};

struct upstream_scheduler {
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    struct link *link;
    bool ready; /* it has said hello */
};

struct upstream {
    uv_loop_t *loop;
    uv_timer_t tick;
    unsigned ticks;
    struct link_hub *hub;
    struct upstream_scheduler schedulers[SCHEDULERS_MAX];
    size_t count, configured;
    size_t leader; /* as far as is known */
    char obstacle[ERRMSG_BYTES_MAX];
    const char *expired; /* NULL: our certificate has not */
    uint64_t request_last;
    struct upstream_request *by_request;
    struct upstream_request *waiting;
    struct upstream_request *lost; /* to be answered from here, before the loop goes on */
    size_t bytes;
    struct upstream_request_load shares[SHARES];
    struct buffer inner;
    struct arena decoded;
    bool closing;
};

struct verdict verdict_of(const struct message *answer, enum message_type expected)
{
    struct verdict v = {.code = STATUS_INTERNAL, .text = "", .leader = ""};
    switch (answer->type) {
#define VERDICT_CASE(upper, name, after_ms)                                                        \
    case MESSAGE_##upper:                                                                          \
        v = (struct verdict){status_from_wire(answer->name.code), answer->name.message,            \
                             answer->name.leader, after_ms, false};                                \
        break;
        VERDICT_CASE(REPLY, reply, answer->reply.retry_after_ms)
        VERDICT_CASE(CALL_REPLY, call_reply, answer->call_reply.retry_after_ms)
        VERDICT_CASE(SPAWN_REPLY, spawn_reply, answer->spawn_reply.retry_after_ms)
        VERDICT_CASE(RECORDS, records, 0)
        VERDICT_CASE(LOG_DATA, log_data, 0)
        VERDICT_CASE(METRICS_TEXT, metrics_text, 0)
        VERDICT_CASE(JOIN_REPLY, join_reply, 0)
        VERDICT_CASE(OUTCOME, outcome, 0)
#undef VERDICT_CASE
    default:
        break;
    }
    v.stranger =
        answer->type == MESSAGE_REPLY && v.code == STATUS_DENIED &&
        bytes_equal(answer->reply.detail, bytes_of(DETAIL_STRANGER, strlen(DETAIL_STRANGER)));
    if (v.code == STATUS_OK && answer->type != expected) {
        v.code = STATUS_INTERNAL;
        v.text = "an answer of another kind came";
    }
    return v;
}

uint32_t verdict_retry_ms(const struct verdict *v)
{
    return v->retry_after_ms != 0 ? v->retry_after_ms : RETRY_AFTER_MS_DEFAULT;
}

/* ---- Schedulers ---- */

/* NULL: none is connected. */
static struct upstream_scheduler *scheduler_choose(struct upstream *all, unsigned turn)
{
    for (size_t i = 0; i < all->count; i++) {
        struct upstream_scheduler *s = &all->schedulers[(all->leader + turn + i) % all->count];
        if (s->ready) {
            return s;
        }
    }
    return NULL;
}

const char *upstream_obstacle(const struct upstream *all)
{
    if (all->expired != NULL) {
        return all->expired;
    }
    for (size_t i = 0; i < all->count; i++) {
        if (all->schedulers[i].ready) {
            return NULL;
        }
    }
    return all->obstacle;
}

static void obstacle_note(struct upstream *all, const char *address, const char *why)
{
    (void)snprintf(all->obstacle, sizeof all->obstacle, "no scheduler can be reached: %s: %s",
                   address, why);
}

/* A free place, or that of a former leader that is away. SCHEDULERS_MAX: there is none. */
static size_t place_make(struct upstream *all)
{
    if (all->count < SCHEDULERS_MAX) {
        return all->count++;
    }
    size_t at = all->configured;
    while (at < SCHEDULERS_MAX && all->schedulers[at].link != NULL) {
        at++;
    }
    if (at < SCHEDULERS_MAX) {
        link_hub_undial(all->hub, all->schedulers[at].address, at);
    }
    return at;
}

/* Dials the address unless it is known. Returns its place, as place_make. */
static size_t scheduler_put(struct upstream *all, const char *address)
{
    for (size_t i = 0; i < all->count; i++) {
        if (strcmp(all->schedulers[i].address, address) == 0) {
            return i;
        }
    }
    size_t at = place_make(all);
    if (at < SCHEDULERS_MAX) {
        struct upstream_scheduler *s = &all->schedulers[at];
        const struct identity expect = {.cluster = link_hub_own(all->hub)->cluster,
                                        .role = ROLE_SCHEDULER};
        struct errmsg msg = {.text = ""};
        (void)snprintf(s->address, sizeof s->address, "%s", address);
        if (!status_is_ok(link_hub_dial(all->hub, s->address, &expect, at, &msg))) {
            obstacle_note(all, s->address, msg.text);
        }
    }
    return at;
}

/* ---- Sending ---- */

/* Appends the message as it goes over the link. */
static struct status envelope_make(struct upstream *all, const char *credential,
                                   const struct message *m, struct buffer *out)
{
    if (credential == NULL) {
        return message_encode(m, out);
    }
    all->inner.size = 0;
    TRY(message_encode(m, &all->inner));
    const struct message forward = {
        .type = MESSAGE_FORWARD,
        .request = m->request,
        .forward = {.credential = credential,
                    .message = bytes_of(all->inner.data, all->inner.size)}};
    return message_encode(&forward, out);
}

static bool send_now(struct upstream *all, struct link *l, const char *credential,
                     const struct message *m)
{
    struct buffer encoded = {0};
    struct status s = envelope_make(all, credential, m, &encoded);
    const struct bytes part = bytes_of(encoded.data, encoded.size);
    s = status_is_ok(s) ? link_send(l, &part, 1) : s;
    buffer_close(&encoded);
    return status_is_ok(s);
}

/* list: NULL for none. */
static void upstream_request_move(struct upstream_request *e, struct upstream_request **list)
{
    if (e->list != NULL) {
        DL_DELETE(*e->list, e);
    }
    e->list = list;
    if (list != NULL) {
        DL_APPEND(*list, e);
    }
}

/* A question that waits for an end is made anew, with what is left of its time. */
static bool upstream_request_write(struct upstream_request *e, struct link *l)
{
    uint64_t waited_ms = uv_now(e->upstream->loop) - e->started_ms;
    if (e->question.wait_ms == 0 || waited_ms == 0) {
        const struct bytes part = bytes_of(e->encoded.data, e->encoded.size);
        return status_is_ok(link_send(l, &part, 1));
    }
    struct message m = {.type = e->type, .request = e->request, .outcome_query = e->question};
    m.outcome_query.wait_ms =
        waited_ms < e->question.wait_ms ? e->question.wait_ms - (uint32_t)waited_ms : 0;
    e->answer_ms = UPSTREAM_ANSWER_MS + m.outcome_query.wait_ms;
    return send_now(e->upstream, l, e->credential, &m);
}

static bool upstream_request_send(struct upstream_request *e)
{
    struct upstream_scheduler *to = scheduler_choose(e->upstream, e->turn);
    if (to == NULL || e->upstream->expired != NULL || !upstream_request_write(e, to->link)) {
        return false;
    }
    upstream_request_move(e, NULL);
    e->to = to;
    e->sent_ms = uv_now(e->upstream->loop);
    return true;
}

/* The patience begins anew for one that a leader had taken on: a follower refuses at once. */
static void upstream_request_wait(struct upstream_request *e)
{
    uint64_t now_ms = uv_now(e->upstream->loop);
    if (e->to != NULL && now_ms - e->sent_ms > TAKEN_MS) {
        e->patience_end_ms = now_ms + UPSTREAM_PATIENCE_MS;
    }
    e->to = NULL;
    upstream_request_move(e, &e->upstream->waiting);
}

static void upstream_request_forget(struct upstream_request *e)
{
    struct upstream *all = e->upstream;
    upstream_request_move(e, NULL);
    HASH_DEL(all->by_request, e);
    all->bytes -= e->encoded.size;
    e->share->count--;
    e->share->bytes -= e->encoded.size;
    buffer_close(&e->encoded);
    e->upstream = NULL;
    e->to = NULL;
}

static bool only_reads(enum message_type type)
{
    return type != MESSAGE_CALL && type != MESSAGE_SPAWN && type != MESSAGE_ADMIN;
}

struct status upstream_request_start(struct upstream *all, struct upstream_request *e,
                                     const struct message *m, struct errmsg *msg)
{
    CHECK(e->upstream == NULL);
    struct message numbered = *m;
    numbered.request = ++all->request_last;
    if (HASH_COUNT(all->by_request) >= UPSTREAM_REQUESTS_MAX || all->bytes >= UPSTREAM_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "skep-web holds as many requests as it may");
    }
    const char *credential = e->credential != NULL ? e->credential : "";
    e->share = &all->shares[hash_fnv1a(HASH_FNV1A, credential, strlen(credential)) % SHARES];
    if (e->share->count >= UPSTREAM_REQUESTS_MAX / 4 * 3 ||
        e->share->bytes >= UPSTREAM_BYTES_MAX / 4 * 3) {
        return status_fail(msg, STATUS_LIMIT, "skep-web holds as many requests as one token may");
    }
    if (!status_is_ok(envelope_make(all, e->credential, &numbered, &e->encoded))) {
        buffer_close(&e->encoded);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    bool endless = m->type == MESSAGE_CALL || (m->type == MESSAGE_LOGS && m->logs.follow);
    bool hurried = e->hurry_ms != 0 && e->hurry_ms < UPSTREAM_PATIENCE_MS;
    e->question = m->type == MESSAGE_OUTCOME_QUERY ? m->outcome_query : (struct outcome_query){0};
    e->started_ms = uv_now(all->loop);
    e->upstream = all;
    e->request = numbered.request;
    e->type = m->type;
    e->repeatable = only_reads(m->type) || (m->type == MESSAGE_SPAWN && m->spawn.key[0] != '\0');
    e->maybe = false;
    e->hops = 0;
    e->answer_ms = endless ? 0 : UPSTREAM_ANSWER_MS + e->question.wait_ms;
    e->patience_end_ms = uv_now(all->loop) + (hurried ? e->hurry_ms : UPSTREAM_PATIENCE_MS);
    all->bytes += e->encoded.size;
    e->share->count++;
    e->share->bytes += e->encoded.size;
    HASH_ADD(hh, all->by_request, request, sizeof e->request, e);
    if (!upstream_request_send(e)) {
        upstream_request_wait(e);
    }
    return status_ok();
}

/* Where not even this fits into the link's queue, the leader ends it at its time. */
static void leader_tell(struct upstream_request *e)
{
    bool lasts =
        e->type == MESSAGE_CALL || e->type == MESSAGE_OUTCOME_QUERY || e->type == MESSAGE_LOGS;
    if (lasts && e->to != NULL) {
        const struct message m = {.type = MESSAGE_CALL_CANCEL,
                                  .request = ++e->upstream->request_last,
                                  .call_cancel = {.call = e->request}};
        (void)send_now(e->upstream, e->to->link, e->credential, &m);
    }
}

void upstream_request_cancel(struct upstream_request *e)
{
    if (e->upstream != NULL) {
        leader_tell(e);
        upstream_request_forget(e);
    }
}

/* ---- Answers that are made here ---- */

static void upstream_request_lose(struct upstream_request *e, const char *why)
{
    e->maybe = e->maybe || (e->to != NULL && !only_reads(e->type));
    e->to = NULL;
    e->why = why;
    upstream_request_move(e, &e->upstream->lost);
}

static void lost_answer(struct upstream *all)
{
    while (all->lost != NULL) {
        struct upstream_request *e = all->lost;
        char text[2 * ERRMSG_BYTES_MAX];
        (void)snprintf(text, sizeof text, "%s%s", e->why,
                       e->maybe ? "; it may have been done" : "");
        struct message m = {.type = MESSAGE_REPLY,
                            .reply = {.code = e->maybe ? STATUS_UNKNOWN : STATUS_UNAVAILABLE,
                                      .message = text,
                                      .leader = ""}};
        if (e->why == all->expired && !e->maybe) {
            m.reply.code = STATUS_DENIED;
            m.reply.detail = bytes_of(DETAIL_STRANGER, strlen(DETAIL_STRANGER));
        }
        upstream_request_forget(e);
        e->answered(e, &m);
    }
}

static void waiting_send(struct upstream *all)
{
    struct upstream_request *e, *next;
    DL_FOREACH_SAFE(all->waiting, e, next) {
        if (all->expired != NULL || uv_now(all->loop) >= e->patience_end_ms) {
            const char *obstacle = upstream_obstacle(all);
            upstream_request_lose(e, obstacle != NULL ? obstacle
                                                      : "no leader took the request in time");
        } else {
            (void)upstream_request_send(e);
        }
    }
    lost_answer(all);
}

static void late_sweep(struct upstream *all)
{
    for (struct upstream_request *e = all->by_request; e != NULL; e = e->hh.next) {
        if (e->to != NULL && e->answer_ms != 0 && uv_now(all->loop) - e->sent_ms > e->answer_ms) {
            leader_tell(e);
            upstream_request_lose(e, "the leader did not answer in time");
        }
    }
    lost_answer(all);
}

void upstream_expire(struct upstream *all, const char *why)
{
    all->expired = why;
    for (struct upstream_request *e = all->by_request; e != NULL; e = e->hh.next) {
        if (only_reads(e->type)) {
            leader_tell(e);
            upstream_request_lose(e, why);
        }
    }
    waiting_send(all);
}

static void on_tick(uv_timer_t *timer)
{
    struct upstream *all = timer->data;
    waiting_send(all);
    if (++all->ticks % TICKS_A_SWEEP == 0) {
        late_sweep(all);
    }
}

/* ---- Answers of schedulers ---- */

static void leader_follow(struct upstream_request *e, const char *leader)
{
    struct upstream *all = e->upstream;
    size_t from = (size_t)(e->to - all->schedulers);
    size_t named = leader[0] != '\0' ? scheduler_put(all, leader) : SCHEDULERS_MAX;
    bool known = named < SCHEDULERS_MAX && named != from;
    all->leader = known ? named : (from + 1) % all->count;
    upstream_request_wait(e);
    if (known && all->schedulers[named].ready && e->hops++ < HOPS_MAX) {
        (void)upstream_request_send(e);
    }
}

static void answer_take(struct upstream *all, struct upstream_scheduler *from,
                        const struct message *m)
{
    struct upstream_request *e;
    HASH_FIND(hh, all->by_request, &m->request, sizeof m->request, e);
    if (e == NULL || e->to != from) {
        return;
    }
    struct verdict v = verdict_of(m, m->type);
    if (v.code == STATUS_NOT_LEADER && (e->repeatable || e->type != MESSAGE_LOGS)) {
        leader_follow(e, v.leader);
        return;
    }
    if (v.code == STATUS_UNKNOWN && e->repeatable && !e->maybe) {
        e->maybe = true;
        upstream_request_wait(e);
        return;
    }
    if (e->turn == 0) {
        all->leader = (size_t)(from - all->schedulers);
    }
    if (m->type == MESSAGE_LOG_DATA && !m->log_data.end) {
        e->repeatable = false; /* Its lines would come twice. */
        e->sent_ms = uv_now(all->loop);
    } else if (e->maybe && (v.code == STATUS_LIMIT || v.code == STATUS_UNAVAILABLE)) {
        upstream_request_wait(e); /* "Nothing was done" would be said of the second try alone. */
        return;
    } else if (e->maybe && e->type == MESSAGE_SPAWN &&
               (v.code == STATUS_DENIED || v.code == STATUS_NOT_FOUND)) {
        upstream_request_lose(e, "the first try's answer was lost, and the second was refused");
        lost_answer(all);
        return;
    } else {
        upstream_request_forget(e);
    }
    e->answered(e, m);
}

static void hello_take(struct upstream *all, struct upstream_scheduler *from, const struct hello *h)
{
    struct errmsg msg = {.text = ""};
    struct status s = version_check("this skep-web", "the scheduler", h, &msg);
    if (status_is_ok(s) && h->version_max < VERSION_FORWARD) {
        s = status_fail(&msg, STATUS_UNSUPPORTED,
                        "the scheduler speaks version %u, skep-web needs %d: upgrade it",
                        h->version_max, VERSION_FORWARD);
    }
    if (!status_is_ok(s)) {
        link_close(from->link, true, msg.text);
    } else if (!from->ready) {
        LOG_INFO("scheduler connected", LOG_STR("address", from->address));
        from->ready = true;
        waiting_send(all);
    }
}

static void on_open(void *data, struct link *l)
{
    struct upstream *all = data;
    all->schedulers[link_tag(l)].link = l;
    const struct message m = {.type = MESSAGE_HELLO,
                              .hello = {.version_min = version_own.min,
                                        .version_max = version_own.max,
                                        .build = SKEP_VERSION}};
    if (!send_now(all, l, NULL, &m)) {
        link_close(l, false, "cannot send");
    }
}

static void on_message(void *data, struct link *l, struct bytes payload)
{
    struct upstream *all = data;
    struct upstream_scheduler *from = &all->schedulers[link_tag(l)];
    struct message m;
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(message_decode(payload, &all->decoded, &m, &msg))) {
        link_close(l, false, msg.text);
    } else if (m.type == MESSAGE_HELLO) {
        hello_take(all, from, &m.hello);
    } else {
        answer_take(all, from, &m);
    }
    arena_reset(&all->decoded);
}

static void on_close(void *data, struct link *l, struct status why, const char *reason)
{
    (void)why;
    struct upstream *all = data;
    struct upstream_scheduler *from = &all->schedulers[link_tag(l)];
    if (from->ready && !all->closing) {
        LOG_WARN("scheduler lost", LOG_STR("address", from->address), LOG_STR("why", reason));
    }
    from->link = NULL;
    from->ready = false;
    obstacle_note(all, from->address, reason);
    for (struct upstream_request *e = all->by_request; e != NULL; e = e->hh.next) {
        if (e->to == from && e->repeatable) {
            e->maybe = !only_reads(e->type);
            upstream_request_wait(e);
        } else if (e->to == from) {
            upstream_request_lose(e, "the connection to the leader was lost");
        }
    }
    lost_answer(all);
}

static void on_dial_failed(void *data, const char *address, struct status why, const char *reason)
{
    (void)why;
    obstacle_note(data, address, reason);
}

/* ---- Opening and closing ---- */

struct status upstream_open(struct upstream **out, uv_loop_t *loop, const struct tls_identity *own,
                            char *const *addresses, size_t count, struct errmsg *msg)
{
    struct upstream *all = mem_must(mem_zalloc(1, sizeof *all));
    const struct link_events events = {.data = all,
                                       .on_open = on_open,
                                       .on_message = on_message,
                                       .on_close = on_close,
                                       .on_dial_failed = on_dial_failed};
    const struct link_limits limits = {.redial_ms_max = 1000};
    struct status s = link_hub_open(&all->hub, loop, own, &limits, &events, msg);
    if (!status_is_ok(s)) {
        mem_free(all);
        return s;
    }
    all->loop = loop;
    (void)snprintf(all->obstacle, sizeof all->obstacle, "no scheduler has answered yet");
    for (size_t i = 0; i < count; i++) {
        (void)scheduler_put(all, addresses[i]);
    }
    all->configured = all->count;
    CHECK(uv_timer_init(loop, &all->tick) == 0);
    all->tick.data = all;
    CHECK(uv_timer_start(&all->tick, on_tick, TICK_MS, TICK_MS) == 0);
    *out = all;
    return status_ok();
}

struct status upstream_renew(struct upstream *all, const struct tls_identity *own,
                             struct errmsg *msg)
{
    return link_hub_renew(all->hub, own, msg);
}

static void on_tick_closed(uv_handle_t *handle)
{
    struct upstream *all = handle->data;
    buffer_close(&all->inner);
    arena_close(&all->decoded);
    mem_free(all);
}

static void on_hub_closed(void *data)
{
    struct upstream *all = data;
    uv_close((uv_handle_t *)&all->tick, on_tick_closed);
}

void upstream_close(struct upstream *all)
{
    CHECK(all->by_request == NULL);
    all->closing = true;
    link_hub_close(all->hub, on_hub_closed, all);
}
