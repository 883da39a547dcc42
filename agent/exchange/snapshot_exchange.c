#include "agent/exchange/snapshot_exchange.h"

#include "agent/artifact/image_file.h"
#include "agent/artifact/image_store.h"
#include "agent/exchange/agent_link.h"
#include "agent/exchange/peer_lanes.h"
#include "agent/exchange/snapshot_fetcher.h"
#include "agent/snapshot/store/fetch.h"
#include "common/arena.h"
#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/net/link.h"
#include "common/net/tls.h"
#include "proto/codec.h"

#include <stdio.h>
#include <string.h>

#include <utlist.h>

/* An agent that is too old for lanes, and has dialled us. */
struct partner {
    struct snapshot_exchange *exchange;
    struct link *link; /* NULL: gone, and something on the thread pool is still for it */
    bool hello;
    uint32_t busy; /* questions of it that are on the thread pool */
    uint64_t seen_ms;
    struct partner *prev, *next;
};

/* One answer in the making. */
struct giving {
    uv_work_t work;
    struct partner *to;
    struct snapshot_store *store;
    uint64_t request;
    struct snapshot_get question;
    bool image; /* what is asked for is a chunk of one */
    struct image_get image_question;
    const char *images;
    struct buffer bytes;
    uint32_t sizes[SNAPSHOT_EXCHANGE_CHUNKS_MAX];
    struct status status;
};

struct snapshot_exchange {
    uv_loop_t *loop;
    struct snapshots *snapshots;
    const struct image_store *images;
    struct snapshot_exchange_env env;
    struct link_hub *hub;
    struct peer_lanes lanes;
    struct snapshot_fetcher *fetcher;
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    struct partner *partners;
    struct arena arena;   /* of the message being handled */
    struct buffer encode; /* of the message being sent */
    bool closing;
    unsigned open; /* hub, fetcher, and answers on the thread pool */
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
    arena_close(&x->arena);
    buffer_close(&x->encode);
    mem_free(x);
    closed(data);
}

static bool send_to(struct partner *p, const struct message *m)
{
    return agent_link_send(p->link, m, &p->exchange->encode);
}

static void partner_refuse(struct partner *p, const char *why)
{
    LOG_WARN("agent refused", LOG_STR("node", link_peer(p->link)->name.text),
             LOG_STR("address", link_address(p->link)), LOG_STR("why", why));
    link_close(p->link, true, why);
}

/* Once nobody knows it any more. */
static void partner_free(struct partner *p)
{
    if (p->link == NULL && p->busy == 0) {
        DL_DELETE(p->exchange->partners, p);
        mem_free(p);
    }
}

/* ---- Giving ---- */

static struct status chunks_read(struct giving *g, struct errmsg *msg)
{
    const struct snapshot_get *q = &g->question;
    for (uint32_t i = 0; i < q->count; i++) {
        const size_t before = g->bytes.size;
        TRY(snapshot_store_chunk(g->store, &q->name, (uint64_t)q->first + i, &g->bytes, msg));
        g->sizes[i] = (uint32_t)(g->bytes.size - before);
    }
    return status_ok();
}

/* Reads the whole manifest, because each answer states its size. */
static struct status manifest_read(struct giving *g, struct errmsg *msg)
{
    size_t before;
    do {
        before = g->bytes.size;
        TRY(snapshot_store_manifest(g->store, &g->question.name, before,
                                    SNAPSHOT_MANIFEST_PIECE_BYTES, &g->bytes, msg));
    } while (g->bytes.size - before == SNAPSHOT_MANIFEST_PIECE_BYTES);
    return g->question.first < g->bytes.size ? status_ok() : status_of(STATUS_NOT_FOUND);
}

/* On the thread pool. What fails is told by its kind alone: paths are not for others. */
static void on_give(uv_work_t *work)
{
    struct giving *g = work->data;
    struct errmsg msg = {""};
    if (g->image) {
        const struct image_get *k = &g->image_question;
        const uint64_t offset = k->size > 0 ? k->offset : (uint64_t)k->chunk * IMAGE_CHUNK_BYTES;
        g->status = image_file_read(g->images, &k->image, offset,
                                    k->size > 0 ? k->size : IMAGE_CHUNK_BYTES, &g->bytes);
        return;
    }
    g->status = g->question.count > 0 ? chunks_read(g, &msg) : manifest_read(g, &msg);
}

static bool image_send(const struct giving *g)
{
    const struct bytes chunk = bytes_of(g->bytes.data, g->bytes.size);
    const struct message m = {
        .type = MESSAGE_IMAGE_DATA,
        .request = g->request,
        .image_data = {.code = (uint32_t)g->status.code,
                       .data = status_is_ok(g->status) ? chunk : (struct bytes){0}}};
    return send_to(g->to, &m);
}

static bool snapshot_send(const struct giving *g)
{
    struct snapshot_piece pieces[SNAPSHOT_EXCHANGE_CHUNKS_MAX];
    struct message m = {.type = MESSAGE_SNAPSHOT_DATA, .request = g->request};
    m.snapshot_data.code = (uint32_t)g->status.code;
    m.snapshot_data.message = status_text(g->status.code);
    m.snapshot_data.pieces = pieces;
    if (status_is_ok(g->status) && g->question.count == 0) {
        size_t left = g->bytes.size - g->question.first;
        pieces[0].data =
            bytes_of(g->bytes.data + g->question.first,
                     left < SNAPSHOT_MANIFEST_PIECE_BYTES ? left : SNAPSHOT_MANIFEST_PIECE_BYTES);
        m.snapshot_data.total = (uint32_t)g->bytes.size;
        m.snapshot_data.pieces_count = 1;
    } else if (status_is_ok(g->status)) {
        const uint8_t *at = g->bytes.data;
        for (uint32_t i = 0; i < g->question.count; at += g->sizes[i++]) {
            pieces[i].data = bytes_of(at, g->sizes[i]);
        }
        m.snapshot_data.pieces_count = g->question.count;
    }
    return send_to(g->to, &m);
}

static void answer_send(const struct giving *g)
{
    if (!(g->image ? image_send(g) : snapshot_send(g))) {
        link_close(g->to->link, false, "an answer could not be sent");
    }
}

static void on_given(uv_work_t *work, int status)
{
    struct giving *g = work->data;
    struct partner *p = g->to;
    struct snapshot_exchange *x = p->exchange;
    CHECK(status == 0);
    x->open--;
    p->busy--;
    p->seen_ms = uv_now(x->loop);
    if (p->link != NULL && !x->closing) {
        answer_send(g);
    }
    partner_free(p);
    buffer_close(&g->bytes);
    mem_free(g);
    maybe_closed(x);
}

static void give(struct partner *p, const struct message *m)
{
    struct snapshot_exchange *x = p->exchange;
    struct giving *g = mem_zalloc(1, sizeof *g);
    if (g == NULL) {
        link_close(p->link, false, "out of memory");
        return;
    }
    g->work.data = g;
    g->to = p;
    g->request = m->request;
    g->image = m->type == MESSAGE_IMAGE_GET;
    if (g->image) {
        g->image_question = m->image_get;
        g->images = image_store_folder(x->images);
    } else {
        g->question = m->snapshot_get;
        g->store = x->snapshots != NULL ? snapshots_store(x->snapshots) : NULL;
    }
    if (g->image ? !image_store_has(x->images, &g->image_question.image) : g->store == NULL) {
        g->status = status_of(g->image ? STATUS_NOT_FOUND : STATUS_UNAVAILABLE);
        answer_send(g);
        mem_free(g);
        return;
    }
    p->busy++;
    x->open++;
    CHECK(uv_queue_work(x->loop, &g->work, on_give, on_given) == 0);
}

/* ---- Links ---- */

/* How often that one has dialled us: so one agent cannot take the places of all. */
static unsigned partners_count(const struct snapshot_exchange *x, const struct identity *peer)
{
    const struct partner *p;
    unsigned count = 0;
    DL_FOREACH(x->partners, p) {
        count += p->link != NULL && strcmp(link_peer(p->link)->name.text, peer->name.text) == 0;
    }
    return count;
}

static void on_open(void *data, struct link *l)
{
    struct snapshot_exchange *x = data;
    if (link_peer(l)->role != ROLE_AGENT) {
        LOG_WARN("connection refused: only agents may fetch snapshots and images",
                 LOG_STR("role", role_name(link_peer(l)->role)),
                 LOG_STR("name", link_peer(l)->name.text), LOG_STR("address", link_address(l)));
        link_close(l, true, "only agents may fetch snapshots and images");
        return;
    }
    if (partners_count(x, link_peer(l)) == SNAPSHOT_EXCHANGE_LINKS_MAX) {
        link_close(l, true, "an agent may have at most two connections");
        return;
    }
    struct partner *p = mem_zalloc(1, sizeof *p);
    if (p == NULL) {
        link_close(l, false, "out of memory");
        return;
    }
    *p = (struct partner){.exchange = x, .link = l, .seen_ms = uv_now(x->loop)};
    DL_APPEND(x->partners, p);
    link_set_data(l, p);
    if (!agent_link_greet(l, &x->encode)) {
        link_close(l, false, "hello could not be sent");
    }
}

static void hello_take(struct partner *p, const struct hello *h)
{
    struct errmsg msg = {""};
    if (!status_is_ok(agent_link_greeted(p->link, h, &msg))) {
        partner_refuse(p, msg.text);
        return;
    }
    p->hello = true;
}

/* Chunks of a snapshot come many at a time, those of an image one by one. */
static bool may_ask(const struct partner *p, const struct message *m)
{
    const uint64_t unread_max = (uint64_t)2 * IMAGE_STORE_WINDOW * IMAGE_CHUNK_BYTES;
    return m->type == MESSAGE_IMAGE_GET
               ? p->busy < IMAGE_STORE_WINDOW && link_queued_bytes(p->link) <= unread_max
               : p->busy == 0 && m->snapshot_get.count <= SNAPSHOT_EXCHANGE_CHUNKS_MAX;
}

/* The whole of what agents may say to one another. */
static void message_take(struct partner *p, const struct message *m)
{
    if (m->type == MESSAGE_HELLO) {
        hello_take(p, &m->hello);
    } else if (!p->hello) {
        partner_refuse(p, "the first message must be hello");
    } else if (m->type != MESSAGE_SNAPSHOT_GET && m->type != MESSAGE_IMAGE_GET) {
        char text[ERRMSG_BYTES_MAX];
        (void)snprintf(text, sizeof text, "an agent may not send %s to another agent",
                       message_type_name(m->type));
        partner_refuse(p, text);
    } else if (!may_ask(p, m)) {
        partner_refuse(p, "too many concurrent requests");
    } else {
        p->seen_ms = uv_now(p->exchange->loop);
        give(p, m);
    }
}

static void on_message(void *data, struct link *l, struct bytes payload)
{
    struct snapshot_exchange *x = data;
    struct partner *p = link_data(l);
    struct message m;
    struct errmsg msg = {""};
    if (p == NULL || x->closing) {
        return;
    }
    if (status_is_ok(message_decode(payload, &x->arena, &m, &msg))) {
        message_take(p, &m);
    } else {
        partner_refuse(p, msg.text);
    }
    arena_reset(&x->arena);
}

static void on_close(void *data, struct link *l, struct status why, const char *reason)
{
    struct partner *p = link_data(l);
    (void)data;
    (void)why;
    (void)reason;
    if (p != NULL) {
        p->link = NULL;
        partner_free(p);
    }
}

static bool on_allow(void *data, const struct identity *peer)
{
    const struct snapshot_exchange *x = data;
    return !x->closing && !x->env.revoked(x->env.data, peer);
}

/* ---- For the agent ---- */

const char *snapshot_exchange_address(const struct snapshot_exchange *x)
{
    return x != NULL ? x->address : "";
}

void snapshot_exchange_advertise(struct snapshot_exchange *x, const char *address)
{
    (void)snprintf(x->address, sizeof x->address, "%s", address);
}

void snapshot_exchange_consider(struct snapshot_exchange *x, const struct start *s)
{
    if (x != NULL && x->snapshots != NULL) {
        snapshot_fetcher_consider(x->fetcher, s);
    }
}

bool snapshot_exchange_expects(struct snapshot_exchange *x, const struct digest *revision)
{
    return x != NULL && snapshot_fetcher_expects(x->fetcher, revision);
}

static void close_revoked(void *arg, struct link *l)
{
    struct snapshot_exchange *x = arg;
    if (x->env.revoked(x->env.data, link_peer(l))) {
        link_close(l, false, "revoked");
    }
}

void snapshot_exchange_revoke(struct snapshot_exchange *x)
{
    if (x != NULL) {
        link_hub_each(x->hub, close_revoked, x);
    }
}

struct status snapshot_exchange_renew(struct snapshot_exchange *x, const struct tls_identity *own,
                                      struct errmsg *msg)
{
    return x != NULL ? link_hub_renew(x->hub, own, msg) : status_ok();
}

void snapshot_exchange_tick(struct snapshot_exchange *x)
{
    struct partner *p;
    DL_FOREACH(x != NULL ? x->partners : NULL, p) {
        if (p->link != NULL && p->busy == 0 &&
            uv_now(x->loop) - p->seen_ms > SNAPSHOT_EXCHANGE_IDLE_MS) {
            link_close(p->link, true, "the peer sent no request");
        }
    }
}

/* ---- Opening and closing ---- */

/* Where others reach the port that we have got. */
static struct status listen_on(struct snapshot_exchange *x, const char *listen,
                               const char *advertise, struct errmsg *msg)
{
    uint16_t port = 0;
    TRY(link_hub_listen(x->hub, listen, &port, msg));
    if (advertise != NULL) {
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

static void ignore(void *data)
{
    (void)data;
}

struct status snapshot_exchange_open(struct snapshot_exchange **out,
                                     const struct snapshot_exchange_config *config,
                                     struct errmsg *msg)
{
    struct snapshot_exchange *x = mem_zalloc(1, sizeof *x);
    if (x == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    x->loop = config->loop;
    x->snapshots = config->snapshots;
    x->images = config->images;
    x->env = config->env;
    x->arena.bytes_max = AGENT_LINK_MESSAGE_BYTES_MAX;
    const struct link_events events = {.data = x,
                                       .on_open = on_open,
                                       .on_message = on_message,
                                       .on_close = on_close,
                                       .allow = on_allow};
    const struct link_limits limits = {.connections_max = SNAPSHOT_EXCHANGE_AGENTS_MAX};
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
        snapshot_exchange_close(x, ignore, NULL);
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
    if (x->fetcher != NULL) {
        snapshot_fetcher_close(x->fetcher, part_closed, x);
    }
    link_hub_close(x->hub, part_closed, x);
}
