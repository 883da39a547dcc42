/* A client's bytes into a session of PROTOCOL, behind two bytes that seed what else happens: how
 * the bytes are cut, when the owner answers, time, a full wire, a stop, a failing allocation. The
 * second character of a request's path says what the owner does with it.
 *
 * What must hold: the owner sees only what http.h promises, each request leaves it exactly once,
 * the counters return to 0, and in HTTP/1.1 the cuts do not change which requests are read. */
#include "common/check.h"
#include "common/http/session.h"
#include "common/mem.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { HELD_MAX = HTTP_STREAMS_MAX * 8 };

struct world {
    struct http_shared shared;
    struct http_session session;
    struct http_request *held[HELD_MAX];
    size_t held_count;
    bool calm; /* the owner answers at once, and only the cuts vary */
    uint32_t random;
    uint64_t digest; /* of the whole requests */
};

static struct world world;
static const uint8_t zeros[40000];
static char streaming; /* its address is the `data` of a stream */

static uint32_t draw(struct world *w, uint32_t bound)
{
    w->random = w->random * 1664525u + 1013904223u;
    return (w->random >> 12) % bound;
}

static void digest_add(struct world *w, const void *data, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        w->digest = w->digest * 131 + ((const uint8_t *)data)[i];
    }
}

static void hold(struct world *w, struct http_request *r)
{
    CHECK(w->held_count < HELD_MAX);
    w->held[w->held_count++] = r;
}

static void forget(struct world *w, const struct http_request *r)
{
    size_t i = 0;
    while (i < w->held_count && w->held[i] != r) {
        i++;
    }
    CHECK(i < w->held_count);
    w->held[i] = w->held[--w->held_count];
}

static void finish(struct world *w, struct http_request *r, struct bytes body)
{
    forget(w, r);
    if (r->data == &streaming) {
        (draw(w, 4) == 0 ? http_stream_abort : http_stream_end)(r);
    } else {
        http_respond(r, &(struct http_answer){.status = 200, .type = r->query, .body = body});
    }
}

static void owner_act(struct world *w);

static void on_paced_gone(struct http_request *r)
{
    forget(&world, r);
}

static void on_drained(struct http_request *r)
{
    CHECK(r->data == &streaming);
    owner_act(&world);
}

static void on_input(struct http_request *r, struct bytes piece)
{
    CHECK(r->data == &streaming && piece.size > 0);
    http_tunnel_pause(r, draw(&world, 2) == 0);
    owner_act(&world);
}

static void upload_take(struct http_request *r)
{
    const struct bytes waiting = http_upload_peek(r);
    if (draw(&world, 2) == 0) {
        http_upload_proceed(r);
    }
    http_upload_consume(r, draw(&world, (uint32_t)waiting.size + 1));
    CHECK(!http_upload_is_done(r) || http_upload_peek(r).size == 0);
}

static void on_upload(struct http_request *r)
{
    CHECK(r->upload && r->body.size == 0 && http_upload_peek(r).size <= r->upload_bytes_max);
    upload_take(r);
    if (draw(&world, 4) == 0) {
        owner_act(&world);
    }
}

static const struct http_handler handler = {.on_request = http_upload_begin,
                                            .on_gone = on_paced_gone,
                                            .on_drained = on_drained,
                                            .on_input = on_input,
                                            .on_upload = on_upload};

static void stream(struct http_request *r, struct bytes piece)
{
    if (r->data == &streaming) {
        http_stream_write(r, piece);
    } else if (draw(&world, 2) == 0) {
        bool tunnel = http_body_is_whole(r) && r->version == 1 && !r->old && draw(&world, 2) == 0;
        r->data = &streaming;
        r->handler = &handler;
        http_stream_begin_paced(r,
                                &(struct http_answer){.status = tunnel ? 101 : 200, .body = piece});
    } else {
        r->data = &streaming;
        http_stream_begin(
            r, &(struct http_answer){.status = 200, .type = "text/event-stream", .body = piece},
            100);
    }
}

static void owner_act(struct world *w)
{
    if (w->held_count > 0) {
        struct http_request *r = w->held[draw(w, (uint32_t)w->held_count)];
        struct bytes piece = bytes_of(zeros, draw(w, 2) ? draw(w, 200) : sizeof zeros);
        if (r->upload && draw(w, 2) == 0) {
            upload_take(r);
        } else if (draw(w, 2) == 0) {
            finish(w, r, piece);
        } else {
            stream(r, piece);
        }
    }
}

static void on_head(void *data, struct http_request *r)
{
    struct world *w = data;
    CHECK(r->method[0] != '\0' && r->path[0] == '/' && r->headers_count <= HTTP_HEADERS_MAX);
    CHECK(strpbrk(r->path, "? \r\n") == nullptr && strpbrk(r->query, " \r\n") == nullptr);
    CHECK(strpbrk(r->host, "\r\n") == nullptr && r->length >= -1 && r->data == nullptr);
    for (size_t i = 0; i < r->headers_count; i++) {
        CHECK(r->headers[i].name[0] != '\0' && strpbrk(r->headers[i].value, "\r\n") == nullptr);
        CHECK(strpbrk(r->headers[i].name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ: \t\r\n") == nullptr);
    }
    hold(w, r);
    if (r->path[1] == 'd') {
        finish(w, r, bytes_of(r->path, 1));
    } else if (r->path[1] == 't') {
        r->body_bytes_max = 10;
    } else if (!w->calm && r->length != 0 && draw(w, 2) == 0) {
        r->handler = &handler;
        r->body_bytes_max = 2;
        r->upload_bytes_max = 2500;
        r->upload_idle_ms = 5000;
    }
}

static void on_request(void *data, struct http_request *r)
{
    struct world *w = data;
    CHECK(r->data == nullptr && r->body.size <= r->body_bytes_max);
    CHECK(r->length < 0 || r->body.size == (uint64_t)r->length);
    digest_add(w, r->path, strlen(r->path) + 1);
    digest_add(w, r->body.data, r->body.size);
    if (w->calm || r->path[1] == 'e') {
        finish(w, r, r->body);
    } else if (r->path[1] == 's') {
        stream(r, r->body);
    }
}

static void on_gone(void *data, struct http_request *r)
{
    struct world *w = data;
    forget(w, r);
    if (!w->calm && draw(w, 2) == 0) {
        owner_act(w);
    }
}

static void on_wake(struct http_session *)
{
}

static void chance(struct world *w)
{
    unsigned what = draw(w, 64);
    if (what < 16) {
        owner_act(w);
    } else if (what < 20) {
        w->shared.now_ms += draw(w, 8000);
        http_session_tick(&w->session);
    } else if (what < 24) {
        w->session.unsent = what == 20 ? HTTP_UNSENT_BYTES_MAX : 0;
    } else if (what == 24 && draw(w, 4) == 0) {
        http_session_stop(&w->session);
    } else if (what == 25) {
        mem_fault(draw(w, 8), 1);
    }
}

static void pump(struct world *w)
{
    do {
        w->session.out.size = 0;
        http_session_pump(&w->session);
    } while (w->session.out.size > 0);
    http_session_sent(&w->session);
}

static uint64_t play(struct bytes in, uint32_t seed, bool calm, uint32_t cut_max)
{
    struct world *w = &world;
    *w = (struct world){.calm = calm, .random = seed};
    const struct http_config config = {.limits = {.body_bytes_max = 2000, .bodies_bytes_max = 3000},
                                       .data = w,
                                       .on_head = on_head,
                                       .on_request = on_request,
                                       .on_gone = on_gone};
    http_shared_init(&w->shared, &config, on_wake);
    CHECK(status_is_ok(http_session_open(&w->session, &w->shared, &PROTOCOL, "test", false)));
    for (size_t at = 0, after = 0; after < 32; after += at == in.size) {
        size_t cut = cut_max == 0 ? in.size : 1 + draw(w, cut_max);
        cut = cut < in.size - at ? cut : in.size - at;
        http_session_feed(&w->session, bytes_of(in.data + at, cut));
        at += cut;
        if (!calm) {
            chance(w);
        }
        if (calm || draw(w, 2) == 0) {
            pump(w);
        }
        CHECK(w->shared.stats.requests == w->held_count);
        CHECK(w->shared.stats.bodies_bytes <= config.limits.bodies_bytes_max);
    }
    http_session_close(&w->session);
    (void)mem_fault_clear();
    const struct http_stats *stats = &w->shared.stats;
    CHECK(w->held_count == 0 && w->session.pending_bytes == 0 && stats->heads_bytes == 0);
    CHECK(w->shared.holders[0].uploads == nullptr && w->shared.holders[0].bytes == 0);
    CHECK(w->session.paced == 0);
    CHECK(stats->requests == 0 && stats->streams == 0 && stats->bodies_bytes == 0);
    return w->digest;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    struct bytes in = bytes_of(data + 2, size - 2);
    uint32_t seed = (uint32_t)data[0] << 8 | data[1];
    (void)play(in, seed, false, 4u << data[0] % 8);
    uint64_t whole = play(in, seed, true, 0);
    if (PROTOCOL.version == 1 && size < HTTP_HEAD_BYTES_MAX) {
        CHECK(play(in, seed, true, 3) == whole);
    }
    return 0;
}
