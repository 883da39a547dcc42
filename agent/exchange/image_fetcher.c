#include "agent/exchange/image_fetcher.h"

#include "agent/artifact/image_store.h"
#include "agent/exchange/agent_link.h"
#include "common/arena.h"
#include "common/config/config.h"
#include "common/mem.h"
#include "common/net/link.h"
#include "common/net/tls.h"
#include "proto/codec.h"

#include <stdio.h>
#include <string.h>

enum { IMAGE_FETCHER_PAUSE_MS = 1000 }; /* without questions: what comes then is counted anew */

/* An agent before that version closes the connection when more questions are open. */
enum { WINDOW_VERSION = 20, OLD_WINDOW = 8 };

struct asked {
    uint64_t ticket; /* the question's number on the link, too */
    struct image_get question;
};

struct image_fetcher {
    uv_loop_t *loop;
    struct image_fetcher_env env;
    struct link_hub *hub;
    char address[CONFIG_ADDRESS_BYTES_MAX + 1]; /* that is dialled; "": none */
    uint64_t dial;                              /* its link's tag */
    struct link *link;                          /* once it has said hello */
    struct asked asked[IMAGE_STORE_WINDOW];     /* and not answered, oldest first */
    size_t count, sent, window;                 /* the first `sent` of them are sent */
    uint64_t seen_ms;                           /* a question or an answer */
    uint64_t pace_ms;                           /* since when chunks are counted */
    uint32_t pace_chunks;
    struct arena arena;
    struct buffer encode;
    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

static void hang_up(struct image_fetcher *f)
{
    char address[sizeof f->address];
    memcpy(address, f->address, sizeof address);
    f->address[0] = '\0';
    f->link = NULL;
    if (address[0] != '\0') {
        link_hub_undial(f->hub, address, f->dial);
    }
}

/* Nothing comes from there any more. */
static void lost(struct image_fetcher *f, const char *why)
{
    struct asked asked[IMAGE_STORE_WINDOW];
    size_t count = f->count;
    memcpy(asked, f->asked, sizeof asked);
    f->count = f->sent = 0;
    hang_up(f);
    for (size_t i = 0; i < count && !f->closing; i++) {
        f->env.came(f->env.data, asked[i].ticket, status_of(STATUS_UNAVAILABLE), (struct bytes){0},
                    why);
    }
}

static bool questions_send(struct image_fetcher *f)
{
    for (; f->link != NULL && f->sent < f->count && f->sent < f->window; f->sent++) {
        const struct asked *q = &f->asked[f->sent];
        const struct message m = {
            .type = MESSAGE_IMAGE_GET, .request = q->ticket, .image_get = q->question};
        if (!agent_link_send(f->link, &m, &f->encode)) {
            return false;
        }
    }
    return true;
}

static bool is_ours(const struct image_fetcher *f, const struct link *l)
{
    return f->address[0] != '\0' && link_tag(l) == f->dial;
}

static void on_open(void *data, struct link *l)
{
    struct image_fetcher *f = data;
    if (!agent_link_greet(l, &f->encode)) {
        link_close(l, false, "hello could not be sent");
    }
}

static void pace_begin(struct image_fetcher *f)
{
    f->pace_ms = uv_now(f->loop);
    f->pace_chunks = 0;
}

static void hello_take(struct image_fetcher *f, struct link *l, const struct hello *h)
{
    struct errmsg msg = {""};
    if (!status_is_ok(agent_link_greeted(l, h, &msg))) {
        lost(f, msg.text);
        return;
    }
    f->link = l;
    pace_begin(f);
    f->window = h->version_max >= WINDOW_VERSION ? IMAGE_STORE_WINDOW : OLD_WINDOW;
    if (!questions_send(f)) {
        lost(f, "cannot send a request");
    }
}

static void answer_take(struct image_fetcher *f, uint64_t ticket, const struct image_data *d)
{
    size_t i = 0;
    while (i < f->sent && f->asked[i].ticket != ticket) {
        i++;
    }
    if (i == f->sent) {
        lost(f, "it sent an answer that matches no request");
        return;
    }
    f->count--;
    f->sent--;
    memmove(f->asked + i, f->asked + i + 1, (f->count - i) * sizeof f->asked[0]);
    if (!questions_send(f)) {
        link_close(f->link, false, "cannot send a request");
    }
    f->seen_ms = uv_now(f->loop);
    f->pace_chunks++;
    struct status s = status_of(status_from_wire(d->code));
    f->env.came(f->env.data, ticket, s, d->data, status_is_ok(s) ? "" : status_text(s.code));
}

static void on_message(void *data, struct link *l, struct bytes payload)
{
    struct image_fetcher *f = data;
    struct message m;
    struct errmsg msg = {""};
    if (f->closing || !is_ours(f, l)) {
        return;
    }
    if (!status_is_ok(message_decode(payload, &f->arena, &m, &msg))) {
        lost(f, msg.text);
    } else if (m.type == MESSAGE_HELLO && f->link == NULL) {
        hello_take(f, l, &m.hello);
    } else if (m.type == MESSAGE_IMAGE_DATA && f->link != NULL) {
        answer_take(f, m.request, &m.image_data);
    } else {
        lost(f, "it sent an unexpected message");
    }
    arena_reset(&f->arena);
}

static void on_close(void *data, struct link *l, struct status why, const char *reason)
{
    struct image_fetcher *f = data;
    (void)why;
    if (!f->closing && is_ours(f, l)) {
        lost(f, reason);
    }
}

static void on_dial_failed(void *data, const char *address, struct status why, const char *reason)
{
    struct image_fetcher *f = data;
    (void)why;
    if (!f->closing && strcmp(address, f->address) == 0) {
        lost(f, reason);
    }
}

static bool on_allow(void *data, const struct identity *peer)
{
    const struct image_fetcher *f = data;
    return !f->closing && !f->env.revoked(f->env.data, peer);
}

static struct status dial(struct image_fetcher *f, const struct pair *source)
{
    struct identity expect = {.role = ROLE_AGENT};
    struct errmsg msg = {""};
    TRY(name_parse("node", source->key, strlen(source->key), &expect.name, &msg));
    if (strlen(source->value) >= sizeof f->address) {
        return status_of(STATUS_INVALID);
    }
    TRY(link_hub_dial(f->hub, source->value, &expect, f->dial + 1, &msg));
    f->dial++;
    (void)snprintf(f->address, sizeof f->address, "%s", source->value);
    pace_begin(f);
    return status_ok();
}

struct status image_fetcher_ask(struct image_fetcher *f, const struct pair *source,
                                const struct image_get *question, uint64_t ticket)
{
    bool other = strcmp(source->value, f->address) != 0;
    if (f->closing || f->count == IMAGE_STORE_WINDOW || (other && f->count > 0)) {
        return status_of(STATUS_UNAVAILABLE);
    }
    if (other) {
        hang_up(f);
        if (!status_is_ok(dial(f, source))) {
            return status_of(STATUS_UNAVAILABLE);
        }
    }
    uint64_t now_ms = uv_now(f->loop);
    if (f->count == 0 && f->link != NULL && now_ms - f->seen_ms > IMAGE_FETCHER_PAUSE_MS) {
        pace_begin(f);
    }
    f->seen_ms = now_ms;
    f->asked[f->count++] = (struct asked){ticket, *question};
    if (!questions_send(f)) {
        f->count--;
        return status_of(STATUS_UNAVAILABLE);
    }
    return status_ok();
}

static void close_revoked(void *arg, struct link *l)
{
    struct image_fetcher *f = arg;
    if (f->env.revoked(f->env.data, link_peer(l))) {
        link_close(l, false, "revoked");
    }
}

void image_fetcher_revoke(struct image_fetcher *f)
{
    link_hub_each(f->hub, close_revoked, f);
}

struct status image_fetcher_renew(struct image_fetcher *f, const struct tls_identity *own,
                                  struct errmsg *msg)
{
    return link_hub_renew(f->hub, own, msg);
}

void image_fetcher_tick(struct image_fetcher *f)
{
    uint64_t now_ms = uv_now(f->loop);
    uint64_t pace_ms = now_ms - f->pace_ms;
    if (f->count > 0 && f->link == NULL && pace_ms > IMAGE_FETCHER_DIAL_MS) {
        lost(f, "no answer in time");
    } else if (f->count > 0 && pace_ms > IMAGE_FETCHER_PACE_MS &&
               f->pace_chunks < IMAGE_FETCHER_PACE_CHUNKS) {
        lost(f, "it is too slow");
    } else if (f->count == 0 && now_ms - f->seen_ms > IMAGE_FETCHER_IDLE_MS) {
        hang_up(f);
    } else if (pace_ms > IMAGE_FETCHER_PACE_MS) {
        pace_begin(f);
    }
}

struct status image_fetcher_open(struct image_fetcher **out, uv_loop_t *loop,
                                 const struct tls_identity *own,
                                 const struct image_fetcher_env *env, struct errmsg *msg)
{
    struct image_fetcher *f = mem_zalloc(1, sizeof *f);
    if (f == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    f->loop = loop;
    f->env = *env;
    f->arena.bytes_max = AGENT_LINK_MESSAGE_BYTES_MAX;
    const struct link_events events = {.data = f,
                                       .on_open = on_open,
                                       .on_message = on_message,
                                       .on_close = on_close,
                                       .on_dial_failed = on_dial_failed,
                                       .allow = on_allow};
    struct status s = link_hub_open(&f->hub, loop, own, NULL, &events, msg);
    if (!status_is_ok(s)) {
        mem_free(f);
        return s;
    }
    *out = f;
    return status_ok();
}

static void hub_closed(void *data)
{
    struct image_fetcher *f = data;
    void (*closed)(void *data) = f->closed;
    void *closed_data = f->closed_data;
    arena_close(&f->arena);
    buffer_close(&f->encode);
    mem_free(f);
    closed(closed_data);
}

void image_fetcher_close(struct image_fetcher *f, void (*closed)(void *data), void *data)
{
    f->closing = true;
    f->closed = closed;
    f->closed_data = data;
    link_hub_close(f->hub, hub_closed, f);
}
