/* A gateway's router between callers, a leader and agents that may say anything, in the steps of
 * fuzz_steps.h. What must hold:
 * - A call is sent without a slot only under a current permit for its token and function.
 * - It is sent with its own payload, no more often than its retries allow, and never after an item.
 * - Only the node that has a call can answer it or resume it.
 * - Items arrive without a gap, and a success comes after all of them.
 * - Each call ends once, at the latest when its node and the leader have given up. */
#include "proto/items.h"
#include "proto/routed.h"
#include "scheduler/router/router.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/lib/fuzz_steps.h"
#include "tests/unit/proto/values.h"

#include <stdcountof.h>
#include <string.h>

#define HEAD "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"

enum { CALLS = 8, LINKS = 4, NODES = 2, TOKENS = 2, FUNCTIONS = 2 };
enum step {
    SAY,
    START,
    CANCEL,
    TELL,
    GRANT,
    NEWS,
    ROUTE,
    PERMITS,
    LINK,
    BEAT,
    RESULT,
    ITEM,
    CREDIT,
    WAIT,
    TROUBLE,
    STEP_KINDS
};
enum sender { AGENT, LEADER, CALLER, SENDERS };
enum trouble { LINKS_FULL = 1, LINKS_QUEUED = 2, LEADER_FULL = 4, CALLERS_LEAVE = 8 };

static const char *const functions[FUNCTIONS] = {"f", "team/g"};

struct open_call {
    struct router_call *call;
    bool open, asks, committed;
    uint8_t payload[6]; /* The last byte is the call's number. */
    uint64_t *until_us; /* of its token and function */
    unsigned sends_left;
    uint64_t link, output, input;
    struct id128 id;
};

struct world {
    struct router *router;
    struct router_time now;
    struct open_call calls[CALLS];
    uint64_t links[LINKS];                /* 0: closed. A handle modulo NODES is its node. */
    uint64_t until_us[TOKENS][FUNCTIONS]; /* the latest end of a permit */
    uint64_t *renewing[ROUTED_PERMITS_MAX];
    size_t renewing_count;
    uint64_t counter, term, rights_index;
    uint64_t sender; /* the link whose message the router handles; 0: none */
    bool answering;  /* the router handles the answer to an ask */
    unsigned trouble, successes;
};

/* ---- The router's environment ---- */

static bool is_same_node(uint64_t link, uint64_t other)
{
    return link != 0 && other != 0 && link % NODES == other % NODES;
}

static struct open_call *call_sent_as(struct world *w, struct id128 id)
{
    for (struct open_call *c = w->calls; c < w->calls + CALLS; c++) {
        if (c->open && c->link != 0 && id_compare(c->id, id) == 0) {
            return c;
        }
    }
    return nullptr;
}

static void invoke_note(struct world *w, uint64_t link, const struct invoke *v)
{
    CHECK(v->payload.size == sizeof w->calls[0].payload &&
          v->payload.data[v->payload.size - 1] < CALLS);
    struct open_call *c = &w->calls[v->payload.data[v->payload.size - 1]];
    CHECK(c->open && !c->committed && c->sends_left > 0 && w->links[link % LINKS] == link);
    CHECK(bytes_equal(v->payload, bytes_of(c->payload, sizeof c->payload)) && v->key != 0);
    CHECK(w->answering ||
          (!v->assigned && w->now.mono_us < *c->until_us && v->index >= w->rights_index));
    c->sends_left--;
    c->link = link;
    c->id = v->invocation;
}

static bool env_send(void *data, uint64_t link, const char *, const struct message *m)
{
    struct world *w = data;
    const bool takes = (w->trouble & LINKS_FULL) == 0;
    CHECK(link != 0);
    step_message_check(m);
    if (m->type == MESSAGE_INVOKE && m->invoke.resumes && !w->answering) {
        struct open_call *c = call_sent_as(w, m->invoke.invocation);
        CHECK(c != nullptr && is_same_node(c->link, link));
        CHECK(m->invoke.streamed[0].output_offset == c->output);
        c->link = link;
    } else if (m->type == MESSAGE_INVOKE && takes) {
        invoke_note(w, link, &m->invoke);
    } else if (m->type == MESSAGE_ITEMS) {
        const struct open_call *c = call_sent_as(w, m->items.invocation);
        CHECK(c != nullptr && c->link == link && c->committed);
    }
    return takes && w->links[link % LINKS] == link;
}

static bool env_is_queued(void *data, uint64_t)
{
    return (((const struct world *)data)->trouble & LINKS_QUEUED) != 0;
}

static void env_ask(void *, void *owner, const struct call *call)
{
    struct open_call *c = owner;
    CHECK(c->open && !c->asks && !c->committed && call->payload.size == 0);
    step_message_check(&(struct message){.type = MESSAGE_CALL, .call = *call});
    c->asks = true;
    c->link = 0;
}

static void env_withdraw(void *, void *owner)
{
    struct open_call *c = owner;
    CHECK(c->open && c->asks);
    c->asks = false;
}

static void env_relay(void *, void *owner, const struct call *call, unsigned retries)
{
    struct open_call *c = owner;
    CHECK(c->open && !c->asks && !c->committed && retries < c->sends_left);
    CHECK(bytes_equal(call->payload, bytes_of(c->payload, sizeof c->payload)));
    c->open = false;
}

static void step_cancel(struct world *w, uint8_t a, uint8_t)
{
    struct open_call *c = &w->calls[a % CALLS];
    if (c->open) {
        router_call_cancel(w->router, c->call);
        CHECK(!c->asks);
        c->open = false;
    }
}

static void env_deliver(void *data, void *owner, const struct message *m)
{
    struct world *w = data;
    struct open_call *c = owner;
    const bool streams = m->type == MESSAGE_ITEMS || m->type == MESSAGE_CREDIT;
    CHECK(c->open && !c->asks);
    CHECK_IMPLIES(streams || w->sender != 0, is_same_node(w->sender, c->link));
    step_message_check(m);
    if (m->type == MESSAGE_ITEMS) {
        CHECK(m->items.offset == c->output);
        for (size_t i = 0; i < m->items.items_count; i++) {
            c->output += item_cost(m->items.items[i].data.size);
        }
    } else if (!streams && !w->answering && m->call_reply.code == STATUS_OK) {
        CHECK(w->sender != 0 && m->call_reply.offset == c->output);
        w->successes++;
    }
    c->open = c->committed = streams;
    if ((w->trouble & CALLERS_LEAVE) != 0) {
        step_cancel(w, (uint8_t)(w->trouble >> 4), 0);
    }
}

static bool env_permits_get(void *data, const struct message *m)
{
    struct world *w = data;
    CHECK(w->renewing_count == 0 && m->permits_get.keys_count <= ROUTED_PERMITS_MAX);
    for (size_t i = 0; i < m->permits_get.keys_count && (w->trouble & LEADER_FULL) == 0; i++) {
        const struct permit_key *k = &m->permits_get.keys[i];
        CHECK(k->token.v[0] < TOKENS);
        w->renewing[w->renewing_count++] =
            &w->until_us[k->token.v[0]][strcmp(k->function, functions[0]) != 0];
    }
    return w->renewing_count > 0;
}

static uint64_t env_random(void *data)
{
    return ++((struct world *)data)->counter * UINT64_C(0x9e3779b97f4a7c15);
}

/* ---- Messages ---- */

static void permit_note(const struct world *w, uint64_t *until_us, const struct permit *p)
{
    const uint64_t end_us =
        p->valid_ms > UINT32_MAX ? UINT64_MAX : w->now.mono_us + p->valid_ms * 1000;
    *until_us = end_us > *until_us ? end_us : *until_us;
}

static void leader_says(struct world *w, struct open_call *c, const struct message *m)
{
    if (m->type == MESSAGE_ROUTER_NEWS && router_obeys(w->router, w->now, m->term)) {
        w->term = m->term;
        w->rights_index = m->router_news.rights_index;
    }
    if (m->type == MESSAGE_ROUTER_NEWS || m->type == MESSAGE_ROUTE_UPDATE) {
        router_leader_receive(w->router, w->now, m);
    } else if (m->type == MESSAGE_PERMITS && w->renewing_count > 0) {
        for (size_t i = 0; i < m->permits.permits_count && i < w->renewing_count; i++) {
            permit_note(w, w->renewing[i], &m->permits.permits[i]);
        }
        w->renewing_count = 0;
        router_permits_answer(w->router, w->now, m);
    } else if ((m->type == MESSAGE_SLOT_GRANT || m->type == MESSAGE_CALL_REPLY) && c->asks) {
        if (m->type == MESSAGE_SLOT_GRANT) {
            permit_note(w, c->until_us, m->slot_grant.permit);
        }
        c->asks = false;
        w->answering = true;
        router_call_answer(w->router, w->now, c->call, m);
        w->answering = false;
    }
}

/* a: in its low bits the call, and above them the link. */
static void agent_says(struct world *w, uint8_t a, const struct message *m)
{
    struct open_call *c =
        m->type == MESSAGE_RESULT ? call_sent_as(w, m->result.invocation) : nullptr;
    w->sender = w->links[a / CALLS % LINKS];
    if (c != nullptr && is_same_node(c->link, w->sender)) { /* A refused call has not run. */
        const enum status_code code = status_from_wire(m->result.code);
        c->sends_left += code == STATUS_CONFLICT || code == STATUS_UNAVAILABLE ||
                         code == STATUS_NOT_FOUND || code == STATUS_LIMIT;
    }
    router_link_receive(w->router, w->now, w->sender, m);
    w->sender = 0;
}

static void say(struct world *w, uint8_t a, uint8_t b, struct message *m)
{
    struct open_call *c = &w->calls[a % CALLS];
    if (m->type == MESSAGE_RESULT) {
        m->result.invocation = c->id;
    } else if (m->type == MESSAGE_ITEMS) {
        m->items.invocation = c->id;
    } else if (m->type == MESSAGE_CREDIT) {
        m->credit.invocation = c->id;
    } else if (m->type == MESSAGE_ROUTE_UPDATE) {
        m->route_update.function = functions[a % FUNCTIONS];
    } else if (m->type == MESSAGE_SLOT_GRANT) {
        m->slot_grant.place->boot %= LINKS;
    }
    if (b % SENDERS == AGENT) {
        agent_says(w, a, m);
    } else if (b % SENDERS == LEADER) {
        leader_says(w, c, m);
    } else if (c->open && (m->type == MESSAGE_ITEMS || m->type == MESSAGE_CREDIT)) {
        router_call_tell(w->router, c->call, m);
    }
}

/* ---- Steps ---- */

static struct route_instance place_of(unsigned n)
{
    return (struct route_instance){.instance = {1, n}, .boot = n, .key = 1 + n, .needed = n == 1};
}

static struct permit permit_of(const struct world *w, uint8_t n)
{
    static const uint64_t valid_ms[] = {3600000, 1000, 50, 0};
    return (struct permit){
        .index = w->rights_index - (n >> 2 & 1U), .valid_ms = valid_ms[n % 4], .user = "user/u"};
}

/* a: the call, its token, its function and its retries; b: a set of properties. */
static void step_start(struct world *w, uint8_t a, uint8_t b)
{
    struct open_call *c = &w->calls[a % CALLS];
    const uint8_t token = a >> 3 & 1, function = a >> 4 & 1, retries = a >> 6;
    const struct call call = {.function = functions[function],
                              .payload = bytes_of(c->payload, sizeof c->payload),
                              .kind = (b & 1) != 0 ? ITEM_KIND_NONE : ITEM_KIND_HTTP,
                              .stream = (b & 2) != 0 ? STREAM_OFF : STREAM_ALL,
                              .timeout_ms = (b & 4U) * 100,
                              .body_follows = (b & 8) != 0,
                              .session = b & 16U,
                              .instance = {b >> 5 & 1U, 0},
                              .revision = (b & 64) != 0 ? "ab" : ""};
    if (!c->open) {
        *c = (struct open_call){.open = true,
                                .payload = {b < 128 ? 'G' : 'S', 'E', 'T', ' ', '/', a % CALLS},
                                .until_us = &w->until_us[token][function],
                                .sends_left = 1U + retries};
        c->call = router_call_start(w->router, w->now,
                                    &(struct router_request){{{token}}, &call, retries, c});
    }
}

static struct message items_of(struct stream_item *item, uint64_t offset, uint8_t size)
{
    static const uint8_t data[ITEM_DATA_MAX + 1] = HEAD;
    *item =
        (struct stream_item){.data = bytes_of(data, size < 254 ? size : sizeof data - (size & 1U))};
    return (struct message){.type = MESSAGE_ITEMS,
                            .items = {.offset = offset, .items = item, .items_count = 1}};
}

static void step_tell(struct world *w, uint8_t a, uint8_t b)
{
    struct stream_item item;
    struct message m = items_of(&item, w->calls[a % CALLS].input, b);
    w->calls[a % CALLS].input += item_cost(item.data.size);
    say(w, a, CALLER, &m);
}

static void step_item(struct world *w, uint8_t a, uint8_t b)
{
    struct stream_item item;
    struct message m = items_of(&item, w->calls[a % CALLS].output, b);
    say(w, a, AGENT, &m);
}

static void step_credit(struct world *w, uint8_t a, uint8_t b)
{
    say(w, a, b,
        &(struct message){.type = MESSAGE_CREDIT,
                          .credit.until = ITEM_WINDOW_BYTES + b * UINT64_C(1000)});
}

static void step_result(struct world *w, uint8_t a, uint8_t b)
{
    say(w, a, AGENT,
        &(struct message){.type = MESSAGE_RESULT,
                          .result = {.code = b % 32,
                                     .message = "m",
                                     .output = bytes_of(HEAD, strlen(HEAD)),
                                     .offset = w->calls[a % CALLS].output + b / 128U}});
}

static void step_grant(struct world *w, uint8_t a, uint8_t b)
{
    struct route_instance place = place_of(a / CALLS % LINKS);
    struct permit permit = permit_of(w, b);
    struct invoke v = {.invocation = {2, b < 128 ? ++w->counter : 0},
                       .attempt = 1,
                       .instance = place.instance,
                       .timeout_ms = 60000,
                       .assigned = true};
    say(w, a, LEADER,
        &(struct message){.type = MESSAGE_SLOT_GRANT,
                          .slot_grant = {.place = &place, .invoke = &v, .permit = &permit}});
}

static void step_news(struct world *w, uint8_t a, uint8_t b)
{
    say(w, 0, LEADER,
        &(struct message){.type = MESSAGE_ROUTER_NEWS,
                          .term = w->term + (a & 1U) - (a >> 1 & 1U),
                          .router_news = {.rights_index = w->rights_index + (a >> 2 & 1U),
                                          .offline_ms = b * UINT64_C(1000),
                                          .session = a >> 7}});
}

static void step_route(struct world *w, uint8_t a, uint8_t b)
{
    struct route_instance places[] = {place_of(0), place_of(1), place_of(2), place_of(3)};
    if (a >= 128) {
        router_expect(w->router, functions[a % FUNCTIONS]);
    }
    say(w, a, LEADER,
        &(struct message){.type = MESSAGE_ROUTE_UPDATE,
                          .term = w->term,
                          .route_update = {.open = (a & 2) == 0,
                                           .affinity = (a & 4) != 0,
                                           .slots = 1U + b / 64,
                                           .timeout_ms = 20000,
                                           .instances = places + (b >> 2 & 1),
                                           .instances_count = b % 4}});
}

static void step_permits(struct world *w, uint8_t a, uint8_t b)
{
    struct permit permits[ROUTED_PERMITS_MAX];
    for (size_t i = 0; i < w->renewing_count; i++) {
        permits[i] = permit_of(w, i % 2 == 0 ? a : b);
    }
    say(w, 0, LEADER,
        &(struct message){.type = MESSAGE_PERMITS, .permits = {permits, w->renewing_count}});
}

/* Opens link a with the boot number b, or closes it. */
static void step_link(struct world *w, uint8_t a, uint8_t b)
{
    const struct identity who = {.role = ROLE_AGENT, .name = {{'n', (char)('0' + a % NODES)}}};
    const uint64_t before = w->links[a % LINKS];
    w->links[a % LINKS] = before != 0 ? 0 : ++w->counter * LINKS + a % LINKS;
    if (before != 0) {
        router_link_close(w->router, w->now, before, b >= 128);
    } else {
        router_link_open(w->router, w->now, w->links[a % LINKS], &who, b % LINKS);
    }
}

static void step_beat(struct world *w, uint8_t a, uint8_t b)
{
    say(w, a, AGENT,
        &(struct message){.type = MESSAGE_HEARTBEAT,
                          .heartbeat = {.stopping = b % 2 != 0, .leased = true}});
}

static void step_wait(struct world *w, uint8_t a, uint8_t b)
{
    const uint64_t ms = (uint64_t)b * b * (a < 250 ? 1 : 3600) + a;
    w->now.mono_us += ms * 1000;
    w->now.unix_ms += ms;
    router_tick(w->router, w->now);
    for (unsigned n = 0; n < TOKENS * FUNCTIONS; n++) {
        const struct digest token = {{(uint8_t)(n % TOKENS)}};
        CHECK_IMPLIES(router_permits(w->router, w->now, &token, functions[n / TOKENS]),
                      w->now.mono_us < w->until_us[n % TOKENS][n / TOKENS]);
    }
}

static void step_trouble(struct world *w, uint8_t a, uint8_t)
{
    w->trouble = a;
}

static void all_give_up(struct world *w)
{
    for (unsigned n = 0; n < LINKS; n++) {
        if (w->links[n] != 0) {
            step_link(w, (uint8_t)n, 0);
        }
    }
    step_wait(w, 0, 255);
    for (struct open_call *c = w->calls; c < w->calls + CALLS; c++) {
        leader_says(
            w, c,
            &(struct message){.type = MESSAGE_CALL_REPLY, .call_reply.code = STATUS_UNAVAILABLE});
        CHECK(!c->open);
    }
}

/* Returns how many calls succeeded. */
static unsigned play(struct bytes input)
{
    static void (*const steps[STEP_KINDS])(struct world *, uint8_t, uint8_t) = {
        [START] = step_start,     [CANCEL] = step_cancel,   [TELL] = step_tell,
        [GRANT] = step_grant,     [NEWS] = step_news,       [ROUTE] = step_route,
        [PERMITS] = step_permits, [LINK] = step_link,       [BEAT] = step_beat,
        [RESULT] = step_result,   [ITEM] = step_item,       [CREDIT] = step_credit,
        [WAIT] = step_wait,       [TROUBLE] = step_trouble,
    };
    struct world w = {.now = {100000000, 1700000000000}, .term = 2, .rights_index = 2};
    struct reader in = reader_of(input);
    w.router =
        router_new(&(struct router_env){&w, env_send, env_is_queued, env_ask, env_withdraw,
                                        env_relay, env_deliver, env_permits_get, env_random});
    step_news(&w, 0, 60);
    step_link(&w, 0, 0);
    step_link(&w, 1, 1);
    for (unsigned i = 0; i < FUZZ_STEPS_MAX && in.rest.size >= 3; i++) {
        const uint8_t kind = reader_u8(&in) % STEP_KINDS, a = reader_u8(&in), b = reader_u8(&in);
        struct arena arena = {};
        struct message m;
        if (kind != SAY) {
            steps[kind](&w, a, b);
        } else if (step_message_read(&in, &arena, &m)) {
            say(&w, a, b, &m);
        }
        arena_close(&arena);
    }
    all_give_up(&w);
    router_free(w.router);
    return w.successes;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    (void)play(bytes_of(data, size));
    return 0;
}

/* ---- Seeds ---- */

#ifdef FUZZ_SEEDS
static void seed_end(const char *name, struct buffer *steps, unsigned successes)
{
    CHECK(play(bytes_of(steps->data, steps->size)) == successes);
    seed_put(name, bytes_of(steps->data, steps->size));
    buffer_close(steps);
}

#define WARM {START, 0, 0}, {GRANT, 0, 0}, {RESULT, 0, 0}, {ROUTE, 0, 1}

void seeds_make(void)
{
    static const enum message_type types[] = {
        MESSAGE_RESULT,     MESSAGE_ITEMS,        MESSAGE_CREDIT,      MESSAGE_SLOT_GRANT,
        MESSAGE_CALL_REPLY, MESSAGE_ROUTE_UPDATE, MESSAGE_ROUTER_NEWS, MESSAGE_PERMITS};
    struct buffer out = {};
    STEPS(&out, WARM, {START, 64, 0}, {RESULT, 0, STATUS_CRASHED}, {GRANT, 0, 0},
          {RESULT, 0, STATUS_LIMIT}, {GRANT, 8, 0}, {RESULT, 0, 0}, {RESULT, 8, 0});
    seed_end("retries", &out, 2);
    STEPS(&out, WARM, {START, 0, 8}, {CREDIT, 0, AGENT}, {ITEM, 0, 99}, {BEAT, 0, 1}, {TELL, 0, 9},
          {LINK, 0, 0}, {LINK, 0, 2}, {CREDIT, 0, CALLER}, {ITEM, 0, 9}, {RESULT, 0, 0});
    seed_end("restart", &out, 2);
    STEPS(&out, WARM, {ROUTE, 4, 1}, {WAIT, 0, 70}, {START, 0, 16}, {START, 1, 4}, {RESULT, 0, 0},
          {RESULT, 1, 0});
    seed_end("offline", &out, 3);
    STEPS(&out, WARM, {START, 0, 0}, {ITEM, 0, 99}, {NEWS, 4, 60}, {START, 1, 0}, {WAIT, 100, 0},
          {PERMITS, 3, 3}, {WAIT, 100, 0}, {WAIT, 0, 80}, {CANCEL, 1, 0});
    seed_end("revoked", &out, 1);
    for (size_t i = 0; i < countof(types); i++) {
        struct arena a = {};
        const struct message m = value_message(&a, types[i]);
        STEPS(&out, WARM, {START, 0, 8}, {START, 2, 0}, {WAIT, 100, 0});
        step_message_put(&out, i < 3 ? 0 : 2, i < 3 ? AGENT : LEADER, &m);
        STEPS(&out, {START, 3, 0}, {RESULT, 0, 0});
        /* The sample result and the sample items end call 0 with an error. */
        seed_end(message_type_name(m.type), &out, i < 2 ? 1 : 2);
        arena_close(&a);
    }
}
#endif
