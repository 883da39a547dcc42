#include "agent/exchange/snapshot_exchange.h"

#include "agent/artifact/image_store.h"
#include "agent/exchange/peer_lanes.h"
#include "agent/exchange/snapshot_fetcher.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/net/link.h"
#include "common/net/tls.h"

#include <stdio.h>
#include <string.h>

enum { CLOSING_LINKS_MAX = 32 }; /* that are refused, and wait for their peers to close */

struct snapshot_exchange {
    uv_loop_t *loop;
    struct snapshots *snapshots;
    struct snapshot_exchange_env env;
    struct link_hub *hub;
    struct peer_lanes lanes;
    struct snapshot_fetcher *fetcher;
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    bool closing;
    unsigned open; /* of the hub and the fetcher */
    void (*closed)(void *data);
    void *closed_data;
};

static void maybe_closed(struct snapshot_exchange *x)
{
    if (!x->closing || x->open > 0) {
        return;
    }
    void (*closed)(void *data) = x->closed;
    void *data = x->closed_data;
    mem_free(x);
    closed(data);
}

/* ---- Links, which are refused ---- */

static void on_open(void *, struct link *l)
{
    LOG_WARN("connection refused: this port serves only the lanes of agents",
             LOG_STR("role", role_name(link_peer(l)->role)),
             LOG_STR("name", link_peer(l)->name.text), LOG_STR("address", link_address(l)));
    link_close(l, true, "only agents may fetch snapshots and images, and only on lanes");
}

static void on_message(void *, struct link *, struct bytes)
{
}

static void on_close(void *, struct link *, struct status, const char *)
{
}

static bool on_allow(void *data, const struct identity *peer)
{
    const struct snapshot_exchange *x = data;
    return !x->closing && !x->env.revoked(x->env.data, peer);
}

/* ---- For the agent ---- */

const char *snapshot_exchange_address(const struct snapshot_exchange *x)
{
    return x != nullptr ? x->address : "";
}

void snapshot_exchange_advertise(struct snapshot_exchange *x, const char *address)
{
    (void)snprintf(x->address, sizeof x->address, "%s", address);
}

void snapshot_exchange_consider(struct snapshot_exchange *x, const struct start *s)
{
    if (x != nullptr && x->snapshots != nullptr) {
        snapshot_fetcher_consider(x->fetcher, s);
    }
}

bool snapshot_exchange_expects(struct snapshot_exchange *x, const struct digest *revision)
{
    return x != nullptr && snapshot_fetcher_expects(x->fetcher, revision);
}

struct status snapshot_exchange_renew(struct snapshot_exchange *x, const struct tls_identity *own,
                                      struct errmsg *msg)
{
    return x != nullptr ? link_hub_renew(x->hub, own, msg) : status_ok();
}

/* ---- Opening and closing ---- */

/* Where others reach the port that we have got. */
static struct status listen_on(struct snapshot_exchange *x, const char *listen,
                               const char *advertise, struct errmsg *msg)
{
    uint16_t port = 0;
    TRY(link_hub_listen(x->hub, listen, &port, msg));
    if (advertise != nullptr) {
        (void)snprintf(x->address, sizeof x->address, "%s", advertise);
    } else {
        int host = (int)(strrchr(listen, ':') - listen);
        (void)snprintf(x->address, sizeof x->address, "%.*s:%u", host, listen, port);
    }
    LOG_INFO("other agents can fetch snapshots and images here", LOG_STR("address", x->address));
    return status_ok();
}

static void part_closed(void *data)
{
    struct snapshot_exchange *x = data;
    x->open--;
    maybe_closed(x);
}

static void ignore(void *)
{
}

struct status snapshot_exchange_open(struct snapshot_exchange **out,
                                     const struct snapshot_exchange_config *config,
                                     struct errmsg *msg)
{
    struct snapshot_exchange *x = mem_zalloc(1, sizeof *x);
    if (x == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    x->loop = config->loop;
    x->snapshots = config->snapshots;
    x->env = config->env;
    const struct link_events events = {.data = x,
                                       .on_open = on_open,
                                       .on_message = on_message,
                                       .on_close = on_close,
                                       .allow = on_allow};
    const struct link_limits limits = {.connections_max = CLOSING_LINKS_MAX};
    const struct snapshot_fetcher_env env = {config->env.data, config->env.missed};
    struct status s = link_hub_open(&x->hub, config->loop, config->own, &limits, &events, msg);
    if (!status_is_ok(s)) {
        mem_free(x);
        return s;
    }
    x->open = 1;
    x->lanes.images = image_store_relay(config->images);
    x->lanes.snapshots = config->snapshots;
    peer_lanes_serve(&x->lanes, x->hub);
    s = snapshot_fetcher_open(&x->fetcher, config->loop, config->snapshots, x->hub, &env);
    if (status_is_ok(s)) {
        x->open++;
        s = listen_on(x, config->listen, config->advertise, msg);
    } else {
        s = status_fail(msg, s.code, "out of memory");
    }
    if (!status_is_ok(s)) {
        snapshot_exchange_close(x, ignore, nullptr);
        return s;
    }
    *out = x;
    return status_ok();
}

void snapshot_exchange_close(struct snapshot_exchange *x, void (*closed)(void *data), void *data)
{
    x->closing = true;
    x->closed = closed;
    x->closed_data = data;
    if (x->fetcher != nullptr) {
        snapshot_fetcher_close(x->fetcher, part_closed, x);
    }
    link_hub_close(x->hub, part_closed, x);
}
