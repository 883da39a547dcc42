#include "simulations/clients.h"

#include "simulations/gateways.h"
#include "simulations/manifests.h"
#include "simulations/server_checks.h"
#include "simulations/streamers.h"

#include <string.h>

enum {
    OUTSTANDING_MAX = 40, /* of one client */
    /* beyond a call's timeout: links believe in silent peers for four seconds */
    PATIENCE_MS = 12000,
    RETRY_MS = 200,
    PADDING_MAX = 2000,
    FINAL_TIMEOUT_MS = 60000,
};

static void call_send(struct world *w, void *data, uint64_t arg);

/* ---- The ledger ---- */

struct client_request *clients_executes(struct clients *c, struct bytes payload, uint32_t *hop)
{
    struct reader r = reader_of(payload);
    uint64_t number = reader_u64(&r);
    uint64_t at = reader_u64(&r);
    if (r.failed || number >= c->calls_count || at >= HOPS_MAX) {
        world_fail(c->world, "an instance was given a payload that nobody sent");
        return nullptr;
    }
    struct client_request *call = c->calls[number];
    *hop = (uint32_t)at;
    if ((call->executed >> at & 1) != 0) {
        world_fail(c->world, "call %llu ran twice", (unsigned long long)number);
    }
    if ((call->refused >> at & 1) != 0) {
        world_fail(c->world, "call %llu ran after its caller was told that it did not",
                   (unsigned long long)number);
    }
    call->executed |= 1U << at;
    return call;
}

static void output_of(const struct client_request *call, uint32_t hop, uint8_t out[OUTPUT_BYTES])
{
    const uint64_t words[3] = {call->number, hop, call->number * UINT64_C(0x9e3779b97f4a7c15)};
    memcpy(out, words, OUTPUT_BYTES);
}

void clients_executed(struct client_request *call, uint32_t hop, enum status_code code,
                      uint8_t output[OUTPUT_BYTES])
{
    call->completed |= 1U << hop;
    call->truth = code;
    output_of(call, hop, output);
}

/* ---- Outcomes ---- */

/* What each code claims, when a scheduler answers with it. */
static bool claims_not_run(enum status_code code)
{
    return code == STATUS_NOT_LEADER || code == STATUS_LIMIT || code == STATUS_UNAVAILABLE;
}

static bool allowed(const struct client_request *call, enum status_code code)
{
    switch (code) {
    case STATUS_OK:
        return true;
    case STATUS_FAILED:
    case STATUS_CRASHED:
    case STATUS_TIMEOUT:
    case STATUS_LIMIT:
    case STATUS_UNAVAILABLE:
    case STATUS_UNKNOWN:
    case STATUS_NOT_LEADER:
    case STATUS_CANCELED:
    case STATUS_IO: /* an instance could not start */
        return !call->final || (code == STATUS_FAILED && call->kin.deadlocked);
    case STATUS_CONFLICT: /* its side of a release was given up */
        return call->kin.parent != nullptr &&
               manifests_may_refuse(call->client->world, call->kin.parent);
    default:
        return false;
    }
}

static void call_end(struct client_request *call, enum status_code code, const char *message)
{
    struct clients *all = call->client->all;
    struct world *w = all->world;
    CHECK(!call->answered);
    call->answered = true;
    call->handle = 0;
    call->outcome = code;
    all->outstanding--;
    all->ok += code == STATUS_OK;
    all->final_ok += call->final && (code == STATUS_OK || call->kin.deadlocked);
    world_trace(w, "call %llu %s %s: %s", (unsigned long long)call->number, call->function->name,
                status_name(code), message);
    if (!allowed(call, code)) {
        world_fail(w, "call %llu of %s ended %s: %s", (unsigned long long)call->number,
                   call->function->name, status_name(code), message);
    } else if (code != STATUS_OK) {
        server_checks_call_failed(w, call);
    }
}

/* Is the answer what really happened? */
static void check_truth(const struct client_request *call, const struct call_reply *r)
{
    struct world *w = call->client->world;
    uint32_t bit = call->hop;
    bool executed = (call->executed >> bit & 1) != 0, completed = (call->completed >> bit & 1) != 0;
    enum status_code code = status_from_wire(r->code);
    uint8_t output[OUTPUT_BYTES];
    output_of(call, call->hop, output);
    if (claims_not_run(code) && executed) {
        world_fail(w, "call %llu was answered %s, yet it ran", (unsigned long long)call->number,
                   status_name(code));
    }
    if ((code == STATUS_OK || code == STATUS_FAILED) && (!completed || call->truth != code)) {
        world_fail(w, "call %llu was answered %s, yet its instance says %s",
                   (unsigned long long)call->number, status_name(code),
                   completed ? status_name(call->truth) : "nothing");
    }
    if (code == STATUS_OK && !bytes_equal(r->output, bytes_of(output, OUTPUT_BYTES))) {
        world_fail(w, "call %llu has the output of another one", (unsigned long long)call->number);
    }
}

static void redirect(struct client_request *call, const char *leader, const char *message)
{
    struct sim_client *c = call->client;
    struct scheduler *s = schedulers_find(c->world->schedulers, leader);
    call->handle = 0;
    if (call->hop + 1 >= HOPS_MAX) {
        call_end(call, STATUS_NOT_LEADER, message);
        return;
    }
    call->hop++;
    c->target =
        s != nullptr ? s->number : (uint32_t)world_below(c->world, c->world->schedulers->count);
    bool at_once = s != nullptr && call->hop < 3; /* two schedulers may each believe in the other */
    world_after(c->world, at_once ? 1 : world_around(c->world, RETRY_MS) * MS_US, call_send, call,
                call->hop);
}

static void on_reply(struct sim_client *c, uint64_t handle, const struct message *m)
{
    uint64_t number = m->request / HOPS_MAX - 1, hop = m->request % HOPS_MAX;
    CHECK(number < c->all->calls_count);
    struct client_request *call = c->all->calls[number];
    enum status_code code = status_from_wire(m->call_reply.code);
    if (call->client != c || call->answered || hop != call->hop || call->handle != handle) {
        world_fail(c->world, "call %llu was answered twice", (unsigned long long)number);
        return;
    }
    check_truth(call, &m->call_reply);
    streamers_check_reply(call, code);
    if (claims_not_run(code)) {
        call->refused |= 1U << hop;
    }
    bool patient = code == STATUS_LIMIT && call->final;
    if (code == STATUS_NOT_LEADER) {
        redirect(call, m->call_reply.leader, m->call_reply.message);
    } else if (patient && call->hop + 1 < HOPS_MAX) {
        call->hop++;
        call->handle = 0;
        world_after(c->world, RETRY_MS * MS_US, call_send, call, call->hop);
    } else {
        call_end(call, code, m->call_reply.message);
    }
}

/* ---- Calling ---- */

static uint64_t patience_us(const struct client_request *call)
{
    const struct function *f = call->function;
    /* The default allows for a start too, which PATIENCE_MS covers for the fixed functions. */
    const uint64_t default_ms = f->timeout_ms + (f->drawn != nullptr ? f->startup_timeout_ms : 0);
    return ((call->timeout_ms != 0 ? call->timeout_ms : default_ms) + PATIENCE_MS) * MS_US;
}

static void late(struct world *w, void *data, uint64_t hop)
{
    struct client_request *call = data;
    if (call->answered || call->hop != hop || call->handle == 0) {
        return;
    }
    /* A gateway asks again after a fault. */
    const uint64_t again_us =
        w->gateways == nullptr ? 0 : (w->calm ? w->disturbed_us : world_now(w)) + patience_us(call);
    if (again_us > world_now(w) && call->handle == call->client->gateway) {
        world_at(w, again_us, late, call, hop);
    } else {
        world_fail(w, "call %llu of %s was never answered", (unsigned long long)call->number,
                   call->function->name);
    }
}

static uint64_t pick_handle(struct sim_client *c)
{
    uint32_t count = c->world->schedulers->count;
    uint32_t first =
        world_chance(c->world, 800) ? c->target : (uint32_t)world_below(c->world, count);
    for (uint32_t i = 0; i < count; i++) {
        uint64_t handle = c->handles[(first + i) % count];
        if (handle != 0) {
            return handle;
        }
    }
    return c->gateway;
}

static void call_send(struct world *w, void *data, uint64_t hop)
{
    struct client_request *call = data;
    struct sim_client *c = call->client;
    if (call->answered || call->hop != hop) {
        return;
    }
    uint64_t handle = pick_handle(c);
    if (handle == 0) {
        world_after(w, RETRY_MS * MS_US, call_send, call, hop);
        return;
    }
    uint8_t payload[PAYLOAD_HEAD_BYTES + PADDING_MAX] = {};
    const uint64_t head[2] = {call->number, hop};
    memcpy(payload, head, sizeof head);
    size_t size = PAYLOAD_HEAD_BYTES + (world_chance(w, 100) ? world_below(w, PADDING_MAX) : 0);
    const struct message m = {.type = MESSAGE_CALL,
                              .request = (call->number + 1) * HOPS_MAX + hop,
                              .call = {.function = call->function->name,
                                       .payload = bytes_of(payload, size),
                                       .timeout_ms = call->timeout_ms,
                                       .stream = call->items > 0 ? STREAM_ALL : STREAM_OFF}};
    c->all->encode.size = 0;
    struct status encoded = message_encode(&m, &c->all->encode);
    CHECK(status_is_ok(encoded));
    CHECK(network_send(w->network, handle, bytes_of(c->all->encode.data, c->all->encode.size)));
    call->handle = handle;
    world_after(w, patience_us(call), late, call, hop);
}

static struct client_request *call_new(struct sim_client *c, const struct function *f)
{
    struct clients *all = c->all;
    if (all->calls_count == all->calls_capacity) {
        all->calls_capacity = all->calls_capacity == 0 ? 1024 : 2 * all->calls_capacity;
        all->calls = mem_must(
            mem_realloc(all->calls, all->calls_capacity * sizeof(struct client_request *)));
    }
    struct client_request *call = mem_must(mem_zalloc(1, sizeof *call));
    call->number = all->calls_count;
    call->function = f;
    call->client = c;
    call->asked_us = world_now(c->world);
    call->truth = STATUS_INTERNAL;
    all->calls[all->calls_count++] = call;
    all->outstanding++;
    return call;
}

static void next_call(struct world *w, void *data, uint64_t)
{
    struct sim_client *c = data;
    if (c->all->stopped) {
        return;
    }
    const uint64_t pause_us = c->all->count * SECOND_US / w->shape.calls_per_s;
    world_stream_use(w, STREAM_CALLS);
    world_after(w, 1 + world_around(w, pause_us), next_call, c, 0);
    if (c->all->outstanding >= (uint64_t)OUTSTANDING_MAX * c->all->count) {
        return;
    }
    struct client_request *call = call_new(c, &functions[world_below(w, FUNCTIONS_COUNT)]);
    streamers_plan(call);
    bool short_timeout = world_has(w, FEATURE_BAD_INSTANCES) && world_chance(w, 200);
    call->timeout_ms = short_timeout ? (uint32_t)world_between(w, 50, 4000) : 0;
    world_stream_use(w, STREAM_WORLD);
    call_send(w, call, 0);
}

void clients_call(struct clients *all, const struct function *f, uint32_t timeout_ms)
{
    struct client_request *call = call_new(&all->each[all->calls_count % all->count], f);
    streamers_plan(call);
    call->timeout_ms = timeout_ms;
    world_stream_use(all->world, STREAM_WORLD);
    call_send(all->world, call, 0);
}

struct client_request *clients_nested(struct clients *all, const struct function *f)
{
    return call_new(&all->each[0], f);
}

void clients_nested_end(struct client_request *call, enum status_code code, struct bytes output,
                        const char *message)
{
    check_truth(call, &(struct call_reply){.code = code, .output = output});
    call->refused = claims_not_run(code);
    call->kin.awaited_us = 0;
    call_end(call, code, message);
}

void clients_final(struct clients *all, uint32_t each)
{
    all->stopped = true;
    for (size_t f = 0; f < all->world->functions_count; f++) {
        for (uint32_t i = 0; i < each; i++) {
            struct client_request *call =
                call_new(&all->each[i % all->count], &all->world->functions[f]);
            streamers_plan(call);
            call->final = true;
            call->timeout_ms = FINAL_TIMEOUT_MS;
            all->final_count++;
            world_after(all->world, world_around(all->world, 500) * MS_US, call_send, call, 0);
        }
    }
}

/* ---- The network's events ---- */

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct sim_client *c = data;
    const struct scheduler *s = peer->owner;
    *(peer->role == ROLE_WEB ? &c->gateway : &c->handles[s->number]) = handle;
}

/* Whatever waited on this connection has an unknown outcome: a caller cannot repeat it on its
 * own. */
static void on_closed(void *data, uint64_t handle)
{
    struct sim_client *c = data;
    c->gateway = c->gateway == handle ? 0 : c->gateway;
    for (uint32_t i = 0; i < SCHEDULERS_MAX; i++) {
        c->handles[i] = c->handles[i] == handle ? 0 : c->handles[i];
    }
    for (uint64_t i = 0; i < c->all->calls_count; i++) {
        struct client_request *call = c->all->calls[i];
        if (call->handle == handle && !call->answered) {
            call_end(call, STATUS_UNKNOWN, "the connection closed");
        }
    }
}

static void on_message(void *data, uint64_t handle, struct endpoint *peer, struct bytes payload)
{
    struct sim_client *c = data;
    struct message m;
    struct errmsg msg = {.text = ""};
    arena_reset(&c->decode);
    struct status decoded = message_decode(payload, &c->decode, &m, &msg);
    if (status_is_ok(decoded) && m.type == MESSAGE_ITEMS) {
        streamers_receive(c, handle, &m);
        return;
    }
    if (!status_is_ok(decoded) || m.type != MESSAGE_CALL_REPLY) {
        world_fail(c->world, "%s has sent %s something unexpected: %s", peer->name, c->name,
                   status_is_ok(decoded) ? message_type_name(m.type) : msg.text);
        return;
    }
    on_reply(c, handle, &m);
}

/* ---- Life ---- */

struct clients *clients_new(struct world *w, uint32_t count)
{
    CHECK(count <= CLIENTS_MAX);
    struct clients *all = mem_must(mem_zalloc(1, sizeof *all));
    all->world = w;
    all->count = count;
    for (uint32_t i = 0; i < count; i++) {
        struct sim_client *c = &all->each[i];
        c->world = w;
        c->all = all;
        (void)snprintf(c->name, sizeof c->name, "c%u", i + 1);
        const struct endpoint_events events = {
            .data = c, .opened = on_opened, .closed = on_closed, .message = on_message};
        c->endpoint = network_endpoint(w->network, c->name, ROLE_USER, &events, nullptr);
    }
    return all;
}

void clients_free(struct clients *all)
{
    for (uint64_t i = 0; i < all->calls_count; i++) {
        mem_free(all->calls[i]);
    }
    for (uint32_t i = 0; i < all->count; i++) {
        arena_close(&all->each[i].decode);
    }
    mem_free(all->calls);
    buffer_close(&all->encode);
    mem_free(all);
}

void clients_start(struct clients *all)
{
    struct world *w = all->world;
    for (uint32_t i = 0; i < all->count; i++) {
        struct sim_client *c = &all->each[i];
        network_up(w->network, c->endpoint);
        const bool direct = w->gateways == nullptr || i % (GATEWAYS + 1) == 0;
        for (uint32_t s = 0; direct && s < w->schedulers->count; s++) {
            network_dial(w->network, c->endpoint, w->schedulers->each[s].endpoint);
        }
        if (!direct) {
            network_dial(w->network, c->endpoint, gateways_endpoint(w->gateways, i % GATEWAYS));
        }
        if (w->ledger == nullptr) {
            world_after(w, world_between(w, 1, SECOND_US), next_call, c, 0);
        }
    }
}
