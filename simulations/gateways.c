#include "simulations/gateways.h"

#include "scheduler/router/router.h"

#include <string.h>
#include <utlist.h>

enum {
    LIST_MS = 500,       /* between two announcements to the schedulers */
    AGAIN_MS = 100,      /* until a request that found no leader is sent again */
    PATIENCE_MS = 10000, /* without a leader */
    CRASH_PERMILLE = 300,
    OWN_REQUEST = 1, /* Those of clients are higher. */
};

/* Unless one of these is drawn, no routed call may be lost, whatever happens to the schedulers. */
#define PATH_FAULTS                                                                                \
    (FEATURE_BIT(RESETS) | FEATURE_BIT(PARTITIONS) | FEATURE_BIT(AGENT_CRASHES) |                  \
     FEATURE_BIT(NODE_LOSSES) | FEATURE_BIT(AGENT_PAUSES) | FEATURE_BIT(SLOW_AGENTS) |             \
     FEATURE_BIT(POWER_FAILURES) | FEATURE_BIT(LOST_ITEMS) | FEATURE_BIT(BAD_INSTANCES))

static const struct digest token = {{1}};

/* A client's call. */
struct passage {
    struct gateway_run *gateway;
    uint64_t client, request;
    struct router_call *routed; /* NULL: the leader relays it */
    struct id128 invocation;
    struct buffer leg; /* the request to the leader; empty: there is none */
    uint64_t leg_request, leg_us;
    uint64_t leg_handle; /* 0: it waits for a leader */
    struct passage *prev, *next;
};

struct gateway_run {
    struct world *world;
    char name[8];
    struct endpoint *endpoint;
    struct router *router;                       /* NULL while the process is down */
    uint64_t schedulers[SCHEDULERS_MAX], leader; /* connections; 0: none */
    uint64_t renewal;                            /* the connection on which permits are asked for */
    uint64_t request_last, listed_us;
    struct passage *passages;
    struct arena decode;
    struct buffer encode;
};

struct gateways {
    struct gateway_run each[GATEWAYS];
    uint64_t token_us; /* when a leader was last told to create the token */
};

static struct router_time now_of(const struct gateway_run *g)
{
    return (struct router_time){world_now(g->world), world_unix_ms(g->world)};
}

static bool send_to(struct gateway_run *g, uint64_t handle, const struct message *m)
{
    g->encode.size = 0;
    const struct status encoded = message_encode(m, &g->encode);
    CHECK(status_is_ok(encoded));
    return handle != 0 &&
           network_send(g->world->network, handle, bytes_of(g->encode.data, g->encode.size));
}

/* ---- Requests to the leader ---- */

static void leg_send(struct passage *p)
{
    const struct gateway_run *g = p->gateway;
    const bool sent = g->leader != 0 && network_send(g->world->network, g->leader,
                                                     bytes_of(p->leg.data, p->leg.size));
    p->leg_handle = sent ? g->leader : 0;
}

static void leg_start(struct passage *p, const struct call *call)
{
    p->leg_request = ++p->gateway->request_last;
    p->leg_us = world_now(p->gateway->world);
    p->leg.size = 0;
    const struct status encoded = message_encode(
        &(struct message){.type = MESSAGE_CALL, .request = p->leg_request, .call = *call}, &p->leg);
    CHECK(status_is_ok(encoded));
    leg_send(p);
}

static void leg_cancel(struct passage *p)
{
    (void)send_to(
        p->gateway, p->leg_handle,
        &(struct message){.type = MESSAGE_CALL_CANCEL, .call_cancel = {.call = p->leg_request}});
    p->leg.size = p->leg_handle = 0;
}

static void passage_free(struct passage *p)
{
    DL_DELETE(p->gateway->passages, p);
    buffer_close(&p->leg);
    mem_free(p);
}

static void client_tell(struct passage *p, const struct message *m)
{
    struct message passed = *m;
    passed.request = p->request;
    (void)send_to(p->gateway, p->client, &passed);
    if (m->type == MESSAGE_ITEMS) {
        p->invocation = m->items.invocation;
    } else {
        passage_free(p);
    }
}

static void leg_answer(struct passage *p, const struct message *m)
{
    if (m->type == MESSAGE_CALL_REPLY && m->call_reply.code == STATUS_NOT_LEADER) {
        p->gateway->leader = p->gateway->leader == p->leg_handle ? 0 : p->gateway->leader;
        p->leg_handle = 0;
    } else if (p->routed != nullptr) {
        p->leg.size = p->leg_handle = 0;
        router_call_answer(p->gateway->router, now_of(p->gateway), p->routed, m);
    } else {
        client_tell(p, m);
    }
}

static void leg_fail(struct passage *p, enum status_code code, const char *text)
{
    leg_answer(p, &(struct message){.type = MESSAGE_CALL_REPLY,
                                    .call_reply = {.code = code, .message = text}});
}

/* ---- The router's environment ---- */

static bool env_send(void *data, uint64_t link, const char *, const struct message *m)
{
    (void)send_to(data, link, m); /* A broken connection takes messages until its end is noticed. */
    return true;
}

static bool env_is_queued(void *, uint64_t)
{
    return false;
}

static void env_ask(void *, void *owner, const struct call *call)
{
    leg_start(owner, call);
}

static void env_withdraw(void *, void *owner)
{
    leg_cancel(owner);
}

static void env_relay(void *, void *owner, const struct call *call, unsigned)
{
    ((struct passage *)owner)->routed = nullptr;
    leg_start(owner, call);
}

static void env_deliver(void *data, void *owner, const struct message *m)
{
    const struct gateway_run *g = data;
    struct world *w = g->world;
    const bool restarts = world_has(w, FEATURE_HANDOVERS),
               forces = world_has(w, FEATURE_ADMIN) || w->services != nullptr;
    if (m->type == MESSAGE_CALL_REPLY && m->call_reply.code == STATUS_UNKNOWN &&
        (w->features & PATH_FAULTS) == 0 && !forces &&
        !(restarts && world_has(w, FEATURE_STREAMS))) {
        world_fail(w, "%s has lost a call, although its node and their connection work: %s",
                   g->name, m->call_reply.message);
    }
    client_tell(owner, m);
}

static bool env_permits_get(void *data, const struct message *m)
{
    struct gateway_run *g = data;
    struct message numbered = *m;
    numbered.request = OWN_REQUEST;
    g->renewal = send_to(g, g->leader, &numbered) ? g->leader : 0;
    return g->renewal != 0;
}

static uint64_t env_random(void *data)
{
    return world_random(((struct gateway_run *)data)->world);
}

/* ---- The network's events ---- */

static void announce(struct gateway_run *g, uint64_t scheduler)
{
    struct web_gateway self = {.router = g->name};
    (void)send_to(g, scheduler,
                  &(struct message){.type = MESSAGE_WEB_LIST_GET,
                                    .request = OWN_REQUEST + 1,
                                    .web_list_get = {.gateway = &self}});
}

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct gateway_run *g = data;
    struct identity who = {.role = ROLE_AGENT};
    if (peer->role == ROLE_SCHEDULER) {
        g->schedulers[((const struct scheduler *)peer->owner)->number] = handle;
        announce(g, handle);
    } else if (peer->role == ROLE_AGENT) {
        memcpy(who.name.text, peer->name, sizeof who.name.text);
        router_link_open(g->router, now_of(g), handle, &who,
                         agents_find(g->world->agents, peer->name)->boot);
    }
}

static struct passage *passage_on(const struct gateway_run *g, uint64_t handle)
{
    struct passage *p = g->passages;
    while (p != nullptr && p->client != handle && p->leg_handle != handle) {
        p = p->next;
    }
    return p;
}

static void on_closed(void *data, uint64_t handle)
{
    struct gateway_run *g = data;
    g->leader = g->leader == handle ? 0 : g->leader;
    for (struct passage *p; (p = passage_on(g, handle)) != nullptr;) {
        if (p->client == handle && p->routed != nullptr) {
            router_call_cancel(g->router, p->routed);
            passage_free(p);
        } else if (p->client == handle) {
            leg_cancel(p);
            passage_free(p);
        } else if (p->routed != nullptr) {
            p->leg_handle = 0;
            p->leg_us = world_now(g->world);
        } else {
            leg_fail(p, STATUS_UNKNOWN, "the connection to the leader was lost");
        }
    }
    if (g->renewal == handle) {
        g->renewal = 0;
        router_permits_answer(g->router, now_of(g), &(struct message){.type = MESSAGE_REPLY});
    }
    router_link_close(g->router, now_of(g), handle, false);
}

static void client_hear(struct gateway_run *g, uint64_t handle, const struct message *m)
{
    struct passage *p = g->passages;
    if (m->type == MESSAGE_CREDIT) {
        while (p != nullptr && id_compare(p->invocation, m->credit.invocation) != 0) {
            p = p->next;
        }
        if (p != nullptr && p->routed != nullptr) {
            router_call_tell(g->router, p->routed, m);
        } else if (p != nullptr) {
            (void)send_to(g, p->leg_handle, m);
        }
        return;
    }
    p = mem_must(mem_zalloc(1, sizeof *p));
    *p = (struct passage){.gateway = g, .client = handle, .request = m->request};
    DL_APPEND(g->passages, p);
    if (router_is_on(g->router)) {
        p->routed = router_call_start(
            g->router, now_of(g),
            &(struct router_request){.token = token, .call = &m->call, .owner = p});
    } else {
        leg_start(p, &m->call);
    }
}

static void scheduler_hear(struct gateway_run *g, uint64_t handle, const struct message *m)
{
    struct passage *p = g->passages;
    while (p != nullptr && (p->leg_handle != handle || p->leg_request != m->request)) {
        p = p->next;
    }
    if (m->type == MESSAGE_ROUTER_NEWS || m->type == MESSAGE_ROUTE_UPDATE) {
        router_leader_receive(g->router, now_of(g), m);
    } else if (m->type == MESSAGE_WEB_LIST) {
        g->leader = handle;
    } else if (m->request == OWN_REQUEST && g->renewal == handle) {
        g->renewal = 0;
        router_permits_answer(g->router, now_of(g), m);
    } else if (p != nullptr) {
        leg_answer(p, m);
    }
}

static void on_message(void *data, uint64_t handle, struct endpoint *peer, struct bytes payload)
{
    struct gateway_run *g = data;
    struct message m;
    arena_reset(&g->decode);
    const struct status decoded = message_decode(payload, &g->decode, &m, nullptr);
    CHECK(status_is_ok(decoded));
    if (m.type != MESSAGE_HEARTBEAT && m.type != MESSAGE_ROUTER_NEWS &&
        m.type != MESSAGE_WEB_LIST && m.type != MESSAGE_REPLY) {
        world_trace(g->world, "%s < %s %s %llu", g->name, peer->name, message_type_name(m.type),
                    (unsigned long long)m.request);
    }
    if (peer->role == ROLE_AGENT) {
        router_link_receive(g->router, now_of(g), handle, &m);
    } else {
        (peer->role == ROLE_USER ? client_hear : scheduler_hear)(g, handle, &m);
    }
}

/* ---- The schedulers' side ---- */

void gateways_opened(struct scheduler *s, uint64_t handle)
{
    core_token_open(
        s->core, handle | GATEWAY_SESSION,
        &(struct identity){.cluster = {"sim"}, .role = ROLE_USER, .name = {"token.sim"}}, &token);
    core_peer_carry(s->core, handle | GATEWAY_SESSION, handle);
}

static void on_token_made(void *data, struct status status, const char *message, uint64_t)
{
    const struct scheduler *s = data;
    world_trace(s->world, "%s creates the gateways' token: %s %s", s->name,
                status_name(status.code), message);
}

void gateways_forward(struct scheduler *s, uint64_t handle, const struct message *m)
{
    struct gateways *all = s->world->gateways;
    const struct core_time now = scheduler_time(s);
    const bool has_token = access_token_shown(&core_catalog(s->core)->access, &token, 0) != nullptr;
    const struct command put = {.type = COMMAND_API_TOKEN_PUT,
                                .by = "user/operator",
                                .command_api_token_put = {.name = "sim",
                                                          .hash = token,
                                                          .role = "invoker",
                                                          .scope = "cluster",
                                                          .for_ms = UINT64_C(24) * 3600 * 1000}};
    if (!has_token && core_is_leader(s->core) &&
        world_now(s->world) > all->token_us + LIST_MS * MS_US) {
        all->token_us = world_now(s->world);
        core_submit(s->core, now, &put, on_token_made, s);
    }
    if (m->type == MESSAGE_WEB_LIST_GET || m->type == MESSAGE_PERMITS_GET) {
        core_receive(s->core, now, handle, m);
    } else if (m->type == MESSAGE_CALL && !has_token) {
        scheduler_send(s, handle,
                       &(struct message){.type = MESSAGE_CALL_REPLY,
                                         .request = m->request,
                                         .call_reply = {.code = STATUS_NOT_LEADER}});
    } else if (core_admit(s->core, now, handle | GATEWAY_SESSION, m)) {
        core_receive(s->core, now, handle | GATEWAY_SESSION, m);
    }
}

/* ---- Life ---- */

static void on_tick(struct world *w, void *data, uint64_t epoch)
{
    struct gateway_run *g = data;
    struct passage *p, *next;
    if (g->router == nullptr || g->endpoint->epoch != epoch) {
        return;
    }
    if (world_now(w) >= g->listed_us + (g->leader == 0 ? AGAIN_MS : LIST_MS) * MS_US) {
        g->listed_us = world_now(w);
        for (size_t k = 0; k < SCHEDULERS_MAX; k++) {
            announce(g, g->schedulers[k]);
        }
    }
    DL_FOREACH_SAFE(g->passages, p, next) {
        if (p->leg.size > 0 && p->leg_handle == 0 && world_ms_since(w, p->leg_us) > PATIENCE_MS &&
            g->leader == 0) {
            leg_fail(p, STATUS_UNAVAILABLE, "no leader answers");
            break; /* Another call may have ended too. */
        }
        if (p->leg.size > 0 && p->leg_handle == 0) {
            leg_send(p);
        }
    }
    router_tick(g->router, now_of(g));
    world_after(w,
                (router_is_hurried(g->router, now_of(g)) ? ROUTER_QUICK_TICK_MS : ROUTER_TICK_MS) *
                    MS_US,
                on_tick, g, epoch);
}

static void gateway_start(struct world *w, void *data, uint64_t)
{
    struct gateway_run *g = data;
    g->router =
        router_new(&(struct router_env){g, env_send, env_is_queued, env_ask, env_withdraw,
                                        env_relay, env_deliver, env_permits_get, env_random});
    g->leader = g->renewal = 0;
    g->request_last = OWN_REQUEST + 1;
    memset(g->schedulers, 0, sizeof g->schedulers);
    network_up(w->network, g->endpoint);
    for (uint32_t s = 0; s < w->schedulers->count; s++) {
        network_dial(w->network, g->endpoint, w->schedulers->each[s].endpoint);
    }
    world_after(w, ROUTER_TICK_MS * MS_US, on_tick, g, g->endpoint->epoch);
}

static void gateway_end(struct gateway_run *g)
{
    while (g->passages != nullptr) {
        if (g->passages->routed != nullptr) {
            router_call_cancel(g->router, g->passages->routed);
        }
        passage_free(g->passages);
    }
    router_free(g->router);
    g->router = nullptr;
}

static void gateway_crash(struct world *w, void *data, uint64_t)
{
    struct gateway_run *g = data;
    if (!w->calm) {
        world_trace(w, "%s crashes", g->name);
        world_disturb(w);
        network_down(w->network, g->endpoint, world_chance(w, 500));
        gateway_end(g);
        world_after(w, world_between(w, 100, 4000) * MS_US, gateway_start, g, 0);
    }
}

void gateways_start(struct world *w)
{
    for (struct gateway_run *g = w->gateways->each; g < w->gateways->each + GATEWAYS; g++) {
        gateway_start(w, g, 0);
        if (world_has(w, FEATURE_AGENT_CRASHES) && world_chance(w, CRASH_PERMILLE)) {
            world_after(w, world_between(w, 2, 2 + w->shape.seconds) * SECOND_US, gateway_crash, g,
                        0);
        }
    }
}

struct endpoint *gateways_endpoint(const struct gateways *all, uint32_t number)
{
    return all->each[number].endpoint;
}

struct gateways *gateways_new(struct world *w)
{
    struct gateways *all =
        world_has(w, FEATURE_GATEWAYS) ? mem_must(mem_zalloc(1, sizeof *all)) : nullptr;
    for (uint32_t i = 0; all != nullptr && i < GATEWAYS; i++) {
        struct gateway_run *g = &all->each[i];
        const struct endpoint_events events = {
            .data = g, .opened = on_opened, .closed = on_closed, .message = on_message};
        g->world = w;
        (void)snprintf(g->name, sizeof g->name, "g%u", i + 1);
        g->endpoint = network_endpoint(w->network, g->name, ROLE_WEB, &events, g);
    }
    return all;
}

void gateways_free(struct gateways *all)
{
    for (uint32_t i = 0; all != nullptr && i < GATEWAYS; i++) {
        struct gateway_run *g = &all->each[i];
        if (g->router != nullptr) {
            network_down(g->world->network, g->endpoint, true);
            gateway_end(g);
        }
        arena_close(&g->decode);
        buffer_close(&g->encode);
    }
    mem_free(all);
}
