/* A client whose only server is skep-web (gateway.h). It has one slot, which is never dialled. */
#include "cli/client/client_internal.h"

#include <stdio.h>

/* ---- The transport ---- */

static struct status web_send(struct client *c, struct server_slot *, const struct message *m)
{
    return gateway_send(c->gateway, m, !client_repeatable(m));
}

static void web_forget(struct client *c)
{
    gateway_forget(c->gateway);
}

static struct status web_explain(const struct client *c, struct errmsg *msg)
{
    return status_fail(msg, c->outcome.code, "%s", client_obstacle(c));
}

static uint32_t web_leader_reads(const struct client *c)
{
    return gateway_reads(c->gateway);
}

static const char *web_cluster(const struct client *c)
{
    return gateway_cluster(c->gateway);
}

static void web_close(struct client *c)
{
    if (c->gateway != nullptr) {
        gateway_close(c->gateway);
    }
}

static const struct client_transport web = {.send = web_send,
                                            .forget = web_forget,
                                            .explain = web_explain,
                                            .leader_reads = web_leader_reads,
                                            .cluster = web_cluster,
                                            .close = web_close};

/* ---- Events of the gateway ---- */

static void on_ready(void *data)
{
    struct client *c = data;
    c->servers->failed = false;
    c->failed[0] = '\0';
    client_slot_ready(c, c->servers);
}

/* Until skep-web has answered once, the URL may be wrong, so the client waits only for as long as a
 * restart takes. */
static void on_down(void *data, const struct gateway_failure *f)
{
    struct client *c = data;
    const bool refused = f->fate == GATEWAY_REFUSED;
    c->was_ready = c->was_ready || (f->reached && !refused);
    c->servers->ready = false;
    c->servers->failed =
        refused || client_now_us() - c->waits_since_us > CLIENT_CONNECT_MS * UINT64_C(1000);
    c->failed_code = f->code;
    (void)snprintf(c->failed, sizeof c->failed, "%s: %s", c->servers->address, f->why.text);
}

static void on_answer(void *data, const struct message *m)
{
    struct client *c = data;
    client_receive(c, c->servers, m);
}

static void on_lost(void *data, uint64_t request)
{
    struct client *c = data;
    client_lose(c, c->servers, request);
}

struct status client_open_gateway(struct client **out, const struct https_target *target,
                                  struct errmsg *msg)
{
    struct client *c = client_new(&web);
    const struct gateway_events events = {.data = c,
                                          .decoded = &c->decode,
                                          .on_ready = on_ready,
                                          .on_down = on_down,
                                          .on_answer = on_answer,
                                          .on_lost = on_lost};
    const struct status s = gateway_open(&c->gateway, &c->loop, target, &events, msg);
    if (!status_is_ok(s)) {
        client_close(c);
        return s;
    }
    c->servers[c->servers_count++].dialled = true;
    c->waits_since_us = client_now_us();
    (void)snprintf(c->servers->address, sizeof c->servers->address, "%s", target->url);
    *out = c;
    return status_ok();
}

bool client_has_gateway(const struct client *c)
{
    return c->gateway != nullptr;
}

const char *client_obstacle(const struct client *c)
{
    return c->failed[0] != '\0' ? c->failed : "SKEP_URL does not answer";
}
