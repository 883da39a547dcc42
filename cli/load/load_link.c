#include "cli/load/load_link.h"

#include "cli/client/client_internal.h"
#include "common/check.h"
#include "common/mem.h"

struct load_link_slot {
    uint64_t request; /* 0: free; the low bits are the slot's number */
    uint64_t late_us;
    const struct server_slot *to;
};

struct load_link {
    struct client *client;
    struct load_events events;
    /* When each scheduler got the first request since its last message; 0: none. */
    uint64_t silent_us[CLIENT_ADDRESSES_MAX];
    uint64_t turned_us; /* when the client last turned away from a silent scheduler */
    struct load_link_slot *slots;
    uint32_t slots_count, slots_used;
};

enum { SLOT_BITS = 16, SILENT_US = 500 * 1000, TURN_US = 100 * 1000 };

/* ---- Answers ---- */

enum status_code load_answer_code(const struct message *answer, const char **text,
                                  uint32_t *retry_after_ms)
{
    const char *leader;
    const enum message_type type = answer->type;
    *retry_after_ms = type == MESSAGE_REPLY         ? answer->reply.retry_after_ms
                      : type == MESSAGE_CALL_REPLY  ? answer->call_reply.retry_after_ms
                      : type == MESSAGE_SPAWN_REPLY ? answer->spawn_reply.retry_after_ms
                                                    : 0;
    if (type != MESSAGE_REPLY && type != MESSAGE_CALL_REPLY && type != MESSAGE_SPAWN_REPLY &&
        type != MESSAGE_OUTCOME && type != MESSAGE_RECORDS) {
        *text = "an answer of another kind";
        return STATUS_INTERNAL;
    }
    return client_answer_status(answer, text, &leader).code;
}

static void end_slot(struct load_link *l, uint32_t at, enum load_end how,
                     const struct message *answer)
{
    l->slots[at].request = 0;
    l->events.on_end(l->events.data, at, how, answer);
}

static void on_message(void *data, size_t server, const struct message *m)
{
    struct load_link *l = data;
    l->silent_us[server] = 0;
    uint32_t at = (uint32_t)(m->request & ((1U << SLOT_BITS) - 1));
    if (at >= l->slots_count || l->slots[at].request != m->request || m->request == 0) {
        return; /* of a question that was given up */
    }
    const char *text, *leader;
    const enum status_code code = client_answer_status(m, &text, &leader).code;
    if (code == STATUS_NOT_LEADER) {
        client_follow_leader(l->client, &l->client->servers[server], leader);
    } else if (code != STATUS_UNAVAILABLE && code != STATUS_UNKNOWN) {
        l->client->preferred = server;
    }
    end_slot(l, at, LOAD_ANSWERED, m);
}

/* ---- Sending ---- */

/* Returns the request's number, or 0 if it was not sent. */
static uint64_t send_to(struct load_link *l, struct server_slot *to, uint32_t slot,
                        struct message m, uint64_t now)
{
    struct client *c = l->client;
    m.request = ++c->request_last << SLOT_BITS | slot;
    if (to == nullptr || !status_is_ok(c->transport->send(c, to, &m))) {
        return 0;
    }
    uint64_t *silent_us = &l->silent_us[to - c->servers];
    *silent_us = *silent_us == 0 ? now : *silent_us;
    return m.request;
}

static bool is_silent(const struct load_link *l, const struct server_slot *s)
{
    const uint64_t since_us = l->silent_us[s - l->client->servers];
    return since_us != 0 && client_now_us() > since_us + SILENT_US;
}

bool load_link_busy(const struct load_link *l, uint32_t slot)
{
    return l->slots[slot].request != 0;
}

bool load_link_isolated(const struct load_link *l)
{
    const struct client *c = l->client;
    for (size_t i = 0; i < c->servers_count; i++) {
        if (c->servers[i].ready && (c->servers_count == 1 || !is_silent(l, &c->servers[i]))) {
            return false;
        }
    }
    return true;
}

bool load_link_ask(struct load_link *l, uint32_t slot, const struct message *m, uint32_t timeout_ms)
{
    CHECK(slot < l->slots_count && l->slots[slot].request == 0);
    struct server_slot *to = client_ready_slot(l->client);
    const uint64_t now = client_now_us();
    l->slots_used = slot < l->slots_used ? l->slots_used : slot + 1;
    l->slots[slot] = (struct load_link_slot){.request = send_to(l, to, slot, *m, now),
                                             .late_us = now + (uint64_t)timeout_ms * 1000,
                                             .to = to};
    return load_link_busy(l, slot);
}

/* ---- Connections and time ---- */

static void on_ready(void *data, size_t server)
{
    struct load_link *l = data;
    l->silent_us[server] = 0;
    l->events.on_tick(l->events.data);
}

static void on_lost(void *data, size_t server)
{
    struct load_link *l = data;
    for (uint32_t i = 0; i < l->slots_used; i++) {
        if (l->slots[i].request != 0 && l->slots[i].to == &l->client->servers[server]) {
            end_slot(l, i, LOAD_LOST, nullptr);
        }
    }
}

/* Tells a silent leader from a client that hears nobody. The answers belong to no slot. */
static void ping_all(struct load_link *l, uint64_t now)
{
    const struct message ping = {.type = MESSAGE_QUERY, .query = {.what = "whoami", .name = ""}};
    for (size_t i = 0; i < l->client->servers_count; i++) {
        if (l->client->servers[i].ready && l->silent_us[i] == 0) {
            (void)send_to(l, &l->client->servers[i], LOAD_SLOTS_MAX, ping, now);
        }
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct client *c = timer->data;
    struct load_link *l = c->listener.data;
    const uint64_t now = client_now_us();
    const struct server_slot *asked = client_ready_slot(c);
    if (l->events.prompt && asked != nullptr && is_silent(l, asked) &&
        now > l->turned_us + TURN_US) {
        l->turned_us = now;
        client_follow_leader(c, asked, "");
        ping_all(l, now);
    }
    for (uint32_t i = 0; i < l->slots_used; i++) {
        if (l->slots[i].request != 0 && now > l->slots[i].late_us) {
            client_follow_leader(c, l->slots[i].to, "");
            end_slot(l, i, LOAD_LATE, nullptr);
        }
    }
    l->events.on_tick(l->events.data);
}

/* ---- Opening and closing ---- */

struct status load_link_open(struct load_link **out, const struct context *context, uint32_t slots,
                             const struct load_events *events, struct errmsg *msg)
{
    CHECK(slots > 0 && slots <= LOAD_SLOTS_MAX);
    if (context->schedulers_count == 0) {
        return status_fail(msg, STATUS_INVALID, "the context has no scheduler");
    }
    struct client *c = nullptr;
    TRY(client_open(&c, context, msg));
    struct load_link *l = mem_must(mem_alloc(sizeof *l));
    *l = (struct load_link){.client = c, .events = *events, .slots_count = slots};
    l->slots = mem_must(mem_zalloc(slots, sizeof *l->slots));
    c->listener = (struct client_listener){
        .data = l, .on_ready = on_ready, .on_message = on_message, .on_lost = on_lost};
    client_dial_all(c);
    /* The client has no request of its own, so its timer is free. */
    const uint64_t tick_ms = events->prompt ? 1 : LOAD_TICK_MS;
    CHECK(uv_timer_start(&c->timer, on_timer, tick_ms, tick_ms) == 0);
    *out = l;
    return status_ok();
}

void load_link_close(struct load_link *l)
{
    client_close(l->client);
    mem_free(l->slots);
    mem_free(l);
}

void load_link_run(struct load_link *l)
{
    (void)uv_run(&l->client->loop, UV_RUN_DEFAULT);
}

void load_link_stop(struct load_link *l)
{
    uv_stop(&l->client->loop);
}
