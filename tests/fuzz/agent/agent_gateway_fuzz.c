/* An agent's core with an honest leader, and two gateways that may say anything, in the steps of
 * fuzz_steps.h. What must hold:
 * - A gateway starts and stops no instance, and never becomes the leader.
 * - Its call runs only with the instance's key and a current permit, never as durable work, and
 *   never in a sandbox.
 * - It can neither cancel the leader's calls, nor send them input, nor get their output.
 * - No attempt runs twice at once, and nothing is left once the instances and gateways are gone. */
#include "agent/core/agent_core.h"
#include "proto/holds.h"
#include "proto/nested.h"
#include "proto/routed.h"
#include "tests/lib/fuzz_seeds.h"
#include "tests/lib/fuzz_steps.h"
#include "tests/unit/proto/values.h"

#include <stdcountof.h>
#include <string.h>

/* The output tells who has sent the call. */
#define ROUTED_HEAD "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
#define LEADERS_HEAD "HTTP/1.1 201 Created\r\n\r\n"

enum { LEADER = 1, GATEWAYS = 2, CALLS = 8, INSTANCES = 3, SANDBOX = 2, KEY = 77, ADOPTED = 7 };
enum step {
    SAY,
    INVOKE,
    RESUME,
    CANCEL,
    INPUT,
    CREDIT,
    LINK,
    LEAD,
    LIST,
    INSTANCE,
    OUTPUT,
    RESULT,
    BEAT,
    WAIT,
    STEP_KINDS
};

struct running {
    bool runs, routed;
    uint64_t instance, output, input;
};

struct world {
    struct agent_core *core;
    uint64_t now_us, term, rights_index, handles, sequence;
    uint64_t starting;           /* the instance that was started or adopted last */
    uint64_t gateways[GATEWAYS]; /* 0: closed */
    const struct message *heard; /* from a gateway, while the core handles it */
    struct running calls[CALLS];
    bool lives[INSTANCES], full;
    unsigned successes;
};

static struct id128 id_of(unsigned n)
{
    return (struct id128){1, n};
}

/* ---- The core's environment ---- */

static bool is_leaders(struct bytes output)
{
    return output.size >= strlen(LEADERS_HEAD) &&
           memcmp(output.data, LEADERS_HEAD, strlen(LEADERS_HEAD)) == 0;
}

static bool env_send(void *data, uint64_t peer, const struct message *m)
{
    struct world *w = data;
    step_message_check(m);
    w->sequence = m->type == MESSAGE_HEARTBEAT ? m->heartbeat.sequence : w->sequence;
    if (peer == LEADER) {
        return !w->full;
    }
    CHECK(m->type == MESSAGE_RESULT || m->type == MESSAGE_ITEMS || m->type == MESSAGE_CREDIT ||
          m->type == MESSAGE_HEARTBEAT);
    CHECK_IMPLIES(m->type == MESSAGE_RESULT, !is_leaders(m->result.output));
    for (size_t i = 0; m->type == MESSAGE_ITEMS && i < m->items.items_count; i++) {
        CHECK(!is_leaders(m->items.items[i].data));
    }
    const bool takes = !w->full && peer != 0 && (peer == w->gateways[0] || peer == w->gateways[1]);
    w->successes += takes && m->type == MESSAGE_RESULT && m->result.code == STATUS_OK;
    return takes;
}

static struct status env_start(void *data, const struct start *s, struct errmsg *)
{
    struct world *w = data;
    CHECK(w->heard == nullptr);
    w->lives[s->instance.low] = true;
    return status_ok();
}

static void env_stop(void *data, struct id128 instance, bool)
{
    const struct world *w = data;
    CHECK(w->heard == nullptr && w->lives[instance.low]);
}

static struct status env_invoke(void *data, const struct invoke *v, struct errmsg *)
{
    struct world *w = data;
    struct running *c = &w->calls[v->invocation.low];
    CHECK(w->lives[v->instance.low] && v->timeout_ms > 0);
    /* After an overrun, the core has forgotten a call that its instance still runs. */
    CHECK(!c->runs || agent_core_stats(w->core).overruns > 0);
    if (w->heard != nullptr) {
        CHECK(w->heard->type == MESSAGE_INVOKE && w->heard->invoke.key == KEY + v->instance.low);
        CHECK(w->heard->invoke.index >= w->rights_index);
        CHECK(!v->durable && v->depth <= NESTED_DEPTH_MAX && v->payload_bytes == 0);
        CHECK(v->instance.low != SANDBOX && id_is_zero(v->hold));
    }
    *c = (struct running){.runs = true, .routed = w->heard != nullptr, .instance = v->instance.low};
    return status_ok();
}

static void env_cancel(void *data, struct id128 instance, struct id128 invocation, uint32_t attempt)
{
    const struct world *w = data;
    const struct running *c = &w->calls[invocation.low];
    CHECK(c->runs && c->instance == instance.low && attempt == 1);
    CHECK_IMPLIES(w->heard != nullptr, c->routed);
}

static struct status env_stream(void *data, struct id128 instance, const struct message *m)
{
    struct world *w = data;
    const bool items = m->type == MESSAGE_ITEMS;
    struct running *c = &w->calls[items ? m->items.invocation.low : m->credit.invocation.low];
    CHECK(c->runs && c->instance == instance.low && c->routed);
    for (size_t i = 0; items && i < m->items.items_count; i++) {
        CHECK(m->items.items[i].data.size <= ITEM_DATA_MAX);
        c->input += item_cost(m->items.items[i].data.size);
    }
    return status_of(w->full ? STATUS_LIMIT : STATUS_OK);
}

static void env_lead(void *data, uint64_t peer, uint64_t term, const struct lead *)
{
    const struct world *w = data;
    CHECK(peer == LEADER && term == w->term);
}

/* Each instance has its own key. */
static uint64_t env_random(void *data)
{
    const struct world *w = data;
    return KEY + w->starting;
}

/* ---- Steps. In `a`, three bits are the call, one is the gateway, and the rest is the instance. */

static void leader_says(struct world *w, struct message m)
{
    m.term = w->term;
    agent_core_receive(w->core, w->now_us, LEADER, &m);
}

static void gateway_says(struct world *w, uint8_t a, struct message m)
{
    const struct id128 call = id_of(a % CALLS);
    if (m.type == MESSAGE_INVOKE) {
        m.invoke.invocation = call;
        m.invoke.attempt = 1;
        m.invoke.instance = id_of(a / 16U % INSTANCES);
    } else if (m.type == MESSAGE_CANCEL) {
        m.cancel.invocation = call;
    } else if (m.type == MESSAGE_ITEMS) {
        m.items.invocation = call;
    } else if (m.type == MESSAGE_CREDIT) {
        m.credit.invocation = call;
    }
    w->heard = &m;
    agent_core_gateway_receive(w->core, w->now_us, w->gateways[a / CALLS % GATEWAYS], &m);
    w->heard = nullptr;
}

/* From a = 192 on, it has the key of another instance. */
static struct message invoke_of(uint8_t a, uint8_t b, uint64_t rights_index)
{
    return (struct message){
        .type = MESSAGE_INVOKE,
        .invoke = {.invocation = id_of(a % CALLS),
                   .attempt = 1,
                   .instance = id_of(a / 16U % INSTANCES),
                   .payload = bytes_of("GET / ", 6),
                   .kind = (b & 1) != 0 ? ITEM_KIND_NONE : ITEM_KIND_HTTP,
                   .stream = (b & 2) != 0 ? STREAM_OFF : STREAM_ALL,
                   .assigned = (b & 4) != 0,
                   .slots = b >> 3 & 1U,
                   .key = (b & 16) != 0 ? 0 : KEY + (a / 16U + a / 192U) % INSTANCES,
                   .index = (b & 32) != 0 ? 0 : rights_index,
                   .durable = (b & 64) != 0,
                   .user = "user/u"}};
}

/* From b = 128 on, the leader sends it. */
static void step_invoke(struct world *w, uint8_t a, uint8_t b)
{
    if (b >= 128) {
        leader_says(w, invoke_of(a, b, 0));
    } else {
        gateway_says(w, a, invoke_of(a, b, w->rights_index));
    }
}

static void step_resume(struct world *w, uint8_t a, uint8_t b)
{
    struct stream_handover h = {.output_offset = (b & 1) != 0 ? w->calls[a % CALLS].output : 0,
                                .output_until = ITEM_WINDOW_BYTES,
                                .body_asked = (b & 2) != 0,
                                .is_get = (b & 4) != 0,
                                .lasts = (b & 8) != 0,
                                .age_ms = b * UINT64_C(100),
                                .timeout_ms = 20000};
    gateway_says(
        w, a,
        (struct message){.type = MESSAGE_INVOKE,
                         .invoke = {.resumes = true, .streamed = &h, .streamed_count = 1}});
}

static void step_cancel(struct world *w, uint8_t a, uint8_t b)
{
    const struct message m = {
        .type = MESSAGE_CANCEL,
        .cancel = {.invocation = id_of(a % CALLS), .attempt = 1, .reason = "r"}};
    if (b >= 128) {
        leader_says(w, m);
    } else {
        gateway_says(w, a, m);
    }
}

static struct bytes data_of(const struct running *c, uint8_t size)
{
    static const uint8_t data[2][ITEM_DATA_MAX + 1] = {LEADERS_HEAD, ROUTED_HEAD};
    return bytes_of(data[c->routed], size < 254 ? size : sizeof data[0] - (size & 1U));
}

static void step_input(struct world *w, uint8_t a, uint8_t b)
{
    const struct running *c = &w->calls[a % CALLS];
    struct stream_item item = {.kind = b == 0 ? ITEM_KIND_END : 0, .data = data_of(c, b)};
    gateway_says(
        w, a,
        (struct message){
            .type = MESSAGE_ITEMS,
            .items = {.attempt = 1, .offset = c->input, .items = &item, .items_count = 1}});
}

/* With an even b, the runner gives it. */
static void step_credit(struct world *w, uint8_t a, uint8_t b)
{
    const struct credit k = {id_of(a % CALLS), 1, ITEM_WINDOW_BYTES + b * UINT64_C(1000),
                             a * 20000u};
    if (b % 2 == 0) {
        agent_core_credit(w->core, w->now_us, &k);
    } else {
        gateway_says(w, a, (struct message){.type = MESSAGE_CREDIT, .credit = k});
    }
}

static void step_link(struct world *w, uint8_t a, uint8_t)
{
    uint64_t *gateway = &w->gateways[a % GATEWAYS];
    const uint64_t before = *gateway;
    *gateway = before != 0 ? 0 : LEADER + ++w->handles;
    if (before != 0) {
        agent_core_gateway_close(w->core, w->now_us, before);
    } else {
        CHECK(status_is_ok(agent_core_gateway_open(w->core, *gateway)));
    }
}

static void step_lead(struct world *w, uint8_t a, uint8_t b)
{
    if (a % 2 != 0) {
        agent_core_peer_close(w->core, w->now_us, LEADER);
        CHECK(status_is_ok(agent_core_peer_open(w->core, w->now_us, LEADER)));
    }
    w->term += b % 2;
    leader_says(w, (struct message){.type = MESSAGE_LEAD, .lead = {.leader = "s"}});
}

static void step_list(struct world *w, uint8_t a, uint8_t b)
{
    static const uint8_t key[8] = {KEY};
    w->rights_index += a % 2;
    leader_says(w,
                (struct message){.type = MESSAGE_GATEWAY_LIST,
                                 .gateway_list = {.rights_index = w->rights_index,
                                                  .closed = bytes_of(key, b % (sizeof key + 1))}});
}

/* Starts instance a. One that lives crashes, or with an odd b is asked to stop. */
static void step_instance(struct world *w, uint8_t a, uint8_t b)
{
    const struct id128 id = id_of(a % INSTANCES);
    struct function_spec spec = {
        .name = "f", .cpu_millis = 1, .memory_bytes = 1, .concurrency = 3, .timeout_ms = 20000};
    if (!w->lives[id.low]) {
        w->starting = id.low;
        leader_says(w,
                    (struct message){.type = MESSAGE_START,
                                     .start = {.instance = id,
                                               .spec = &spec,
                                               .hold = id.low == SANDBOX ? HOLD_EXEC : HOLD_NONE}});
        agent_core_instance_ready(w->core, w->now_us, id, spec.concurrency, 1, nullptr);
    } else if (b % 2 != 0) {
        leader_says(w, (struct message){.type = MESSAGE_STOP,
                                        .stop = {.instance = id, .kill = b >= 128, .reason = "r"}});
    } else {
        w->lives[id.low] = false;
        for (struct running *c = w->calls; c < w->calls + CALLS; c++) {
            c->runs = c->runs && c->instance != id.low;
        }
        agent_core_instance_ended(w->core, w->now_us, id, STATUS_CRASHED, "m");
    }
}

static void step_output(struct world *w, uint8_t a, uint8_t b)
{
    struct running *c = &w->calls[a % CALLS];
    struct stream_item item = {.data = data_of(c, b)};
    agent_core_item(w->core, w->now_us,
                    &(struct items){.invocation = id_of(a % CALLS),
                                    .attempt = 1,
                                    .offset = c->output,
                                    .items = &item,
                                    .items_count = 1});
    c->output += item_cost(item.data.size);
}

static void step_result(struct world *w, uint8_t a, uint8_t b)
{
    struct running *c = &w->calls[a % CALLS];
    c->runs = false;
    agent_core_result(w->core, w->now_us,
                      &(struct result){.invocation = id_of(a % CALLS),
                                       .attempt = 1,
                                       .code = b % 2 != 0 ? STATUS_FAILED : STATUS_OK,
                                       .message = "m",
                                       .output = data_of(c, b),
                                       .offset = c->output});
}

/* The bits of b: the leader answers, the gateway answers, the agent is about to exit. */
static void step_beat(struct world *w, uint8_t a, uint8_t b)
{
    struct message m = {.type = MESSAGE_REPLY,
                        .reply = {.message = "", .leader = "", .index = w->rights_index}};
    if ((b & 4) != 0) {
        (void)agent_core_exit(w->core, w->now_us);
        CHECK_IMPLIES(agent_core_stream_is_settled(w->core, id_of(a % CALLS), 1),
                      w->calls[a % CALLS].routed);
    }
    agent_core_heartbeat(w->core, w->now_us, &(struct heartbeat){});
    m.request = w->sequence;
    if ((b & 2) != 0) {
        gateway_says(w, a, m);
    }
    m.request |= AGENT_HEARTBEAT_REQUEST;
    if ((b & 1) != 0) {
        leader_says(w, m);
    }
}

static void step_wait(struct world *w, uint8_t a, uint8_t b)
{
    w->full = a % 2 != 0;
    w->now_us += (uint64_t)b * b * 1000 + a;
    agent_core_tick(w->core, w->now_us);
}

/* The agent has restarted, and adopts instance 1 with a routed stream. */
static void begin(struct world *w)
{
    const struct agent_core_config config = {.cpu_millis = 1000, .memory_bytes = 1000};
    const struct agent_env env = {.data = w,
                                  .send = env_send,
                                  .start = env_start,
                                  .stop = env_stop,
                                  .invoke = env_invoke,
                                  .cancel = env_cancel,
                                  .lead = env_lead,
                                  .random = env_random,
                                  .stream = env_stream};
    const struct instance_report instance = {.instance = id_of(1),
                                             .function = "team/g",
                                             .state = INSTANCE_READY,
                                             .concurrency = 2,
                                             .message = "",
                                             .origin = "",
                                             .origin_why = ""};
    const struct attempt_report call = {
        .invocation = id_of(ADOPTED), .attempt = 1, .instance = id_of(1), .routed = true};
    CHECK(status_is_ok(agent_core_new(&w->core, &config, &env)));
    w->starting = 1;
    CHECK(status_is_ok(agent_core_adopt(w->core, w->now_us, &instance, 20000)));
    CHECK(status_is_ok(agent_core_adopt_attempt(w->core, w->now_us, &call, 20000, true)));
    w->lives[1] = true;
    w->calls[ADOPTED] =
        (struct running){.runs = true, .routed = true, .instance = 1, .output = 200};
    step_lead(w, 1, 1);
    step_instance(w, 0, 0);
    step_instance(w, SANDBOX, 0);
    step_link(w, 0, 0);
    step_link(w, 1, 0);
}

static void end(struct world *w)
{
    for (unsigned n = 0; n < INSTANCES; n++) {
        if (n < GATEWAYS && w->gateways[n] != 0) {
            step_link(w, (uint8_t)n, 0);
        }
        if (w->lives[n]) {
            step_instance(w, (uint8_t)n, 0);
        }
    }
    step_wait(w, 0, 255);
    step_lead(w, 1, 0);
    step_wait(w, 0, 10);
    const struct agent_core_stats s = agent_core_stats(w->core);
    CHECK(s.attempts == 0 && s.results_held == 0 && s.results_held_bytes == 0);
    agent_core_free(w->core);
}

/* Returns how many successes the gateways got. */
static unsigned play(struct bytes input)
{
    static void (*const steps[STEP_KINDS])(struct world *, uint8_t, uint8_t) = {
        [INVOKE] = step_invoke, [RESUME] = step_resume, [CANCEL] = step_cancel,
        [INPUT] = step_input,   [CREDIT] = step_credit, [LINK] = step_link,
        [LEAD] = step_lead,     [LIST] = step_list,     [INSTANCE] = step_instance,
        [OUTPUT] = step_output, [RESULT] = step_result, [BEAT] = step_beat,
        [WAIT] = step_wait,
    };
    struct world w = {.now_us = 10000000};
    struct reader in = reader_of(input);
    begin(&w);
    for (unsigned i = 0; i < FUZZ_STEPS_MAX && in.rest.size >= 3; i++) {
        const uint8_t kind = reader_u8(&in) % STEP_KINDS, a = reader_u8(&in), b = reader_u8(&in);
        struct arena arena = {};
        struct message m;
        if (kind != SAY) {
            steps[kind](&w, a, b);
        } else if (step_message_read(&in, &arena, &m)) {
            gateway_says(&w, a, m);
        }
        arena_close(&arena);
        CHECK(agent_core_leader(w.core) == LEADER && agent_core_stats(w.core).term == w.term);
    }
    end(&w);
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

void seeds_make(void)
{
    static const enum message_type types[] = {MESSAGE_INVOKE, MESSAGE_CANCEL,      MESSAGE_ITEMS,
                                              MESSAGE_CREDIT, MESSAGE_REPLY,       MESSAGE_LEAD,
                                              MESSAGE_STOP,   MESSAGE_GATEWAY_LIST};
    struct buffer out = {};
    struct arena a = {};
    STEPS(&out, {INVOKE, 0, 0}, {CREDIT, 0, 0}, {INPUT, 0, 9}, {INPUT, 0, 0}, {OUTPUT, 0, 99},
          {CREDIT, 0, 1}, {WAIT, 1, 3}, {OUTPUT, 0, 9}, {RESULT, 0, 0}, {WAIT, 0, 3});
    seed_end("upload", &out, 1);
    STEPS(&out, {RESUME, ADOPTED, 13}, {OUTPUT, ADOPTED, 9}, {RESULT, ADOPTED, 0}, {INVOKE, 0, 4},
          {LINK, 0, 0}, {RESULT, 0, 98}, {RESUME, 8, 0}, {WAIT, 0, 3}, {BEAT, 8, 7});
    seed_end("resumed", &out, 2);
    STEPS(&out, {INVOKE, 0, 128}, {RESUME, 0, 0}, {OUTPUT, 0, 99}, {INPUT, 0, 9}, {CANCEL, 0, 0},
          {RESULT, 0, 98}, {INVOKE, 33, 16}, {INVOKE, 2, 16}, {INVOKE, 3, 64}, {INVOKE, 196, 0},
          {RESULT, 1, 0}, {RESULT, 2, 0}, {RESULT, 3, 0}, {RESULT, 4, 0});
    seed_end("forbidden", &out, 0);
    STEPS(&out, {INVOKE, 0, 0}, {OUTPUT, 0, 99}, {LIST, 1, 0}, {INVOKE, 1, 32}, {BEAT, 0, 1},
          {WAIT, 0, 90}, {BEAT, 0, 1}, {WAIT, 0, 120}, {INVOKE, 2, 0}, {RESULT, 2, 0},
          {LEAD, 1, 1});
    seed_end("rights", &out, 1);
    struct message m = invoke_of(0, 0, 0);
    m.invoke.trace = m.invoke.origin = bytes_of(ROUTED_HEAD, 26);
    m.invoke.lease_us = UINT32_MAX;
    step_message_put(&out, 0, 0, &m);
    STEPS(&out, {RESULT, 0, 98});
    seed_end("call", &out, 1);
    for (size_t i = 0; i < countof(types); i++) {
        m = value_message(&a, types[i]);
        STEPS(&out, {INVOKE, 0, 0}, {OUTPUT, 0, 99});
        step_message_put(&out, m.type == MESSAGE_INVOKE ? ADOPTED : 0, 0, &m);
        STEPS(&out, {OUTPUT, ADOPTED, 9}, {RESULT, 0, 0}, {WAIT, 0, 3});
        seed_end(message_type_name(m.type), &out, 1);
    }
    arena_close(&a);
}
#endif
