/* Many requests at once (client_load_run): each has a place, is sent again when that does no harm,
 * and ends with its answer or when it is too old. */
#include "cli/client/client_internal.h"

#include "common/check.h"
#include "common/mem.h"

enum { AGES_MS = 500 };

/* The request's end, in our own words. */
static void load_give_up(struct client *c, uint32_t place, struct status why, const char *text)
{
    struct ask *a = &c->asks[place];
    const struct message end = {.type = MESSAGE_CALL_REPLY,
                                .request = a->request,
                                .call_reply = {.code = why.code, .message = text, .leader = ""}};
    c->unsent -= a->to == nullptr;
    a->request = 0;
    c->inflight--;
    c->load->done(c->load->data, place, &end, client_now_us() - a->made_us);
}

static void load_too_old(struct client *c, uint32_t place)
{
    const struct ask *a = &c->asks[place];
    if (client_may_be_done(a)) {
        load_give_up(c, place, status_of(STATUS_UNKNOWN),
                     "no answer came in time: it may have been done");
    } else if (!status_is_ok(a->refused)) {
        load_give_up(c, place, a->refused, c->refusal);
    } else {
        load_give_up(c, place, status_of(STATUS_UNAVAILABLE),
                     c->failed[0] != '\0' ? c->failed : "no answer came in time");
    }
}

/* Sends what waits for that, and ends what is too old. */
static void load_again(struct client *c, struct server_slot *to)
{
    uint64_t now = client_now_us();
    bool ages = c->load->give_up_ms != 0 && now >= c->ages_us;
    if (c->unsent == 0 && !ages) {
        return;
    }
    c->ages_us = ages ? now + (uint64_t)AGES_MS * 1000 : c->ages_us;
    for (uint32_t i = 0; i < c->load->outstanding; i++) {
        struct ask *a = &c->asks[i];
        if (a->request == 0) {
            continue;
        }
        if (ages && now > a->made_us + (uint64_t)c->load->give_up_ms * 1000) {
            load_too_old(c, i);
        } else if (a->to == nullptr && to != nullptr && now >= a->retry_at_us &&
                   status_is_ok(c->transport->send(c, to, &a->message))) {
            a->to = to;
            a->sent_us = now;
            c->unsent--;
        }
    }
}

/* With nobody connected, one request waits for a scheduler to come back: when it is given up, its
 * owner learns that nobody does. */
static bool load_takes(const struct client *c, const struct server_slot *to)
{
    bool waits = c->load->give_up_ms != 0 && c->was_ready && c->inflight == 0;
    return !c->load_ended && c->inflight < c->load->outstanding && (to != nullptr || waits);
}

void client_load_fill(struct client *c)
{
    const struct client_load *load = c->load;
    struct server_slot *to = client_ready_slot(c);
    load_again(c, to);
    for (uint32_t i = 0; i < load->outstanding && load_takes(c, to); i++) {
        struct ask *a = &c->asks[i];
        if (a->request != 0) {
            continue;
        }
        enum client_fill filled = client_now_us() >= load->until_us
                                      ? CLIENT_NO_MORE
                                      : load->fill(load->data, i, &a->message);
        if (filled != CLIENT_FILLED) {
            c->load_ended = filled == CLIENT_NO_MORE;
            break;
        }
        a->message.request = (++c->request_last << 16) | i; /* The low bits find the place again. */
        a->request = a->message.request;
        a->to = to;
        a->made_us = client_now_us();
        a->sent_us = a->made_us;
        a->retry_at_us = 0;
        a->leaderless = 0;
        a->refused = status_ok();
        a->maybe = false;
        c->inflight++;
        if (to == nullptr || !status_is_ok(c->transport->send(c, to, &a->message))) {
            a->to = nullptr; /* Or the connection's queue is full. */
            c->unsent++;
            break;
        }
    }
    if (c->load_ended && c->inflight == 0) {
        client_finish(c, status_ok());
    }
}

static void ask_later(struct client *c, struct ask *a, uint32_t after_ms)
{
    if (c->load->again != nullptr) {
        c->load->again(c->load->data, &a->message);
    }
    c->unsent += a->to != nullptr;
    a->to = nullptr;
    a->retry_at_us = client_now_us() + (uint64_t)after_ms * 1000;
}

/* Is the request to be sent again, rather than ended by this answer? */
static bool load_repeats(struct client *c, struct ask *a, const struct message *m)
{
    uint32_t after_ms = RETRY_MS;
    const char *text, *leader;
    if (client_answer_status(m, &text, &leader).code == STATUS_NOT_LEADER) {
        bool ready = leader[0] != '\0' && c->servers[c->preferred].ready;
        ask_later(c, a, ready ? 0 : client_leader_wait_ms(a));
        return true;
    }
    if (c->load->give_up_ms == 0 || !client_answer_passes(&a->message, m, &after_ms)) {
        return false;
    }
    client_refusal_keep(c, a, m);
    ask_later(c, a, after_ms);
    return true;
}

void client_load_answer(struct client *c, const struct message *m)
{
    uint32_t at = (uint32_t)(m->request & 0xFFFF);
    if (at >= c->load->outstanding || c->asks[at].request != m->request ||
        c->asks[at].to == nullptr) {
        return;
    }
    struct ask *a = &c->asks[at];
    const char *text, *leader;
    if (client_answer_status(m, &text, &leader).code == STATUS_NOT_LEADER) {
        client_follow_leader(c, a->to, leader);
    }
    if (!load_repeats(c, a, m)) {
        a->request = 0;
        c->inflight--;
        c->load->done(c->load->data, at, m, client_now_us() - a->made_us);
    }
    client_load_fill(c);
}

void client_load_lost(struct client *c, const struct server_slot *s, uint64_t request)
{
    for (uint32_t i = 0; i < c->load->outstanding; i++) {
        struct ask *a = &c->asks[i];
        if (a->request == 0 || a->to != s || (request != 0 && request != a->request)) {
            continue;
        }
        if (c->load->give_up_ms != 0 && client_repeatable(&a->message)) {
            a->maybe = true;
            ask_later(c, a, 0);
        } else {
            load_give_up(c, i, status_of(STATUS_UNKNOWN), "connection lost");
        }
    }
    client_load_fill(c);
}

struct status client_load_run(struct client *c, const struct client_load *load, struct errmsg *msg)
{
    CHECK(load->outstanding > 0);
    CHECK(load->outstanding <= CLIENT_INFLIGHT_MAX);
    c->asks = mem_must(mem_zalloc(load->outstanding, sizeof *c->asks));
    c->load = load;
    c->load_ended = false;
    c->inflight = 0;
    c->unsent = 0;
    c->single = (struct ask){.request = 0};
    c->deadline_us = load->until_us == UINT64_MAX
                         ? UINT64_MAX
                         : load->until_us + (uint64_t)CLIENT_REQUEST_MS * 1000;
    c->waiting = true;
    c->finished = false;
    client_load_fill(c);
    while (!c->finished) {
        (void)uv_run(&c->loop, UV_RUN_DEFAULT);
    }
    c->load = nullptr;
    mem_free(c->asks);
    c->asks = nullptr;
    return client_explain(c, msg);
}
