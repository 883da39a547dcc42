#include "cli/client/gateway.h"

#include "cli/client/known_gateways.h"
#include "cli/client/oldest_release.h"
#include "common/check.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "proto/frames.h"
#include "proto/version.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

enum {
    BATCH_BYTES = 768 << 10,      /* below nginx's default limit; a single message may be larger */
    FOREIGN_BYTES_MAX = 64 << 10, /* of a response that is not frames */
    /* Time is counted in ticks, so that it stands still while the process is stopped or blocked. */
    TICK_MS = 25,
    PAUSE_TICKS_MAX = 1000 / TICK_MS, /* between probes */
    PROBE_TICKS = 10 * 1000 / TICK_MS,
    SILENT_TICKS = 4 * FRAMES_KEEPALIVE_MS / TICK_MS,
    /* Before the response begins, a slow line may still carry what the kernel has taken. */
    SILENT_TICKS_BEFORE = 60 * 1000 / TICK_MS,
    QUIET_TICKS = (FRAMES_KEEPALIVE_MS + 1000) / TICK_MS, /* The gateway may be lost. */
    /* Only the return of its gateway can save a request that must not be repeated. */
    ABANDON_TICKS = 30 * 1000 / TICK_MS,
};

constexpr uint64_t REQUEST_PROBE = UINT64_MAX;

/* The requests of one post. */
struct batch {
    struct https_post post;
    enum message_type type;
    uint64_t open[FRAMES_MAX]; /* the numbers of those that are unanswered */
    size_t open_count;
    bool probe, started, framed;
    uint64_t progress;
    unsigned silent_ticks;
    struct batch *prev, *next;
};

struct client_gateway {
    uv_timer_t tick;
    uv_prepare_t turn;
    unsigned handles;
    struct https *https;
    struct gateway_events events;
    struct batch *batches; /* the oldest first */
    bool ready, probing;
    unsigned pause_ticks, ticks_left; /* before the next probe */
    struct errmsg why;                /* it is down */
    struct known_gateways known;
    struct https_route route; /* of the gateway that last answered a probe */
    struct gateway_search search;
    struct gateway_failure of_url; /* in that search */
    unsigned probed_ticks;         /* since the last probe began */
    uint32_t reads;
    struct name cluster;
};

static void batch_free(struct client_gateway *g, struct batch *b)
{
    g->probing = g->probing && !b->probe;
    https_post_close(g->https, &b->post);
    DL_DELETE(g->batches, b);
    mem_free(b);
}

/* ---- Failures ---- */

static void down(struct client_gateway *g, const struct gateway_failure *f)
{
    if (g->ready || g->ticks_left == 0) {
        g->ticks_left = g->pause_ticks;
        g->pause_ticks =
            g->pause_ticks < PAUSE_TICKS_MAX / 2 ? 2 * g->pause_ticks + 1 : PAUSE_TICKS_MAX;
    }
    g->ready = false;
    g->why = f->why;
    g->events.on_down(g->events.data, f);
}

/* Ends the unanswered requests, and frees the batch. */
static void batch_end(struct client_gateway *g, struct batch *b, const struct gateway_failure *f)
{
    b->started = true; /* What the callbacks send does not join it. */
    for (size_t i = 0; i < b->open_count && !b->probe; i++) {
        /* The receiver keeps an answer by taking the arena, so the text must lie there. */
        arena_reset(g->events.decoded);
        char *text = mem_must(arena_text(g->events.decoded, f->why.text, strlen(f->why.text)));
        const struct message reply = {
            .type = MESSAGE_REPLY,
            .request = b->open[i],
            .reply = {.code = f->fate == GATEWAY_AGAIN ? STATUS_NOT_LEADER : f->code,
                      .message = text,
                      .leader = ""}};
        if (f->fate == GATEWAY_LOST) {
            g->events.on_lost(g->events.data, b->open[i]);
        } else {
            g->events.on_answer(g->events.data, &reply);
        }
    }
    batch_free(g, b);
}

/* Takes a probe that got no response. If no gateway is left to try, the failure is the URL's. */
static void search_fail(struct client_gateway *g, struct batch *b, const struct gateway_failure *f)
{
    if (b->post.route.address[0] == '\0') {
        g->of_url = *f;
    }
    if (!known_gateways_advance(&g->known, &g->search, &b->post.route, b->post.timed_out)) {
        struct gateway_failure all = g->of_url;
        if (all.fate != GATEWAY_REFUSED) {
            all.fate = GATEWAY_AGAIN;
            all.code = status_fail(&all.why, STATUS_UNAVAILABLE,
                                   "%s; no other gateway answers either", g->of_url.why.text)
                           .code;
        }
        g->search = (struct gateway_search){.tried = 0};
        down(g, &all);
    } else if (g->ready) {
        down(g, &(struct gateway_failure){
                    .fate = GATEWAY_AGAIN, .code = STATUS_UNAVAILABLE, .why = f->why});
    }
    batch_free(g, b);
}

static void batch_fail(struct client_gateway *g, struct batch *b)
{
    char type[HTTPS_ERROR_BYTES];
    (void)snprintf(type, sizeof type, "%s", https_post_header(&b->post, "content-type"));
    const struct gateway_failure f =
        gateway_failure_of(&b->post, type, https_post_header(&b->post, "location"));
    if (b->probe && b->post.status == 0 && g->known.count > 1) {
        search_fail(g, b, &f);
        return;
    }
    if (b->probe && f.fate != GATEWAY_REFUSED) {
        known_gateways_demote(&g->known, &b->post.route);
    }
    if (b->probe || f.fate != GATEWAY_REFUSED) {
        down(g, &f);
    }
    batch_end(g, b, &f);
}

static void post_break(struct batch *b, const char *why)
{
    b->post.ended = true;
    b->post.failure = HTTPS_BROKEN;
    (void)snprintf(b->post.error, sizeof b->post.error, "%s", why);
}

/* ---- Answers ---- */

/* NULL: the answer does not say that there is no leader. */
static const char *leaderless_why(const struct message *m)
{
    return m->type == MESSAGE_REPLY && m->reply.code == STATUS_NOT_LEADER ? m->reply.message
                                                                          : nullptr;
}

static void answer_take(struct client_gateway *g, struct batch *b, const struct message *m)
{
    size_t at = 0;
    while (at < b->open_count && b->open[at] != m->request) {
        at++;
    }
    if (at == b->open_count) {
        return;
    }
    if (frame_ends_request(m)) {
        memmove(&b->open[at], &b->open[at + 1], (--b->open_count - at) * sizeof b->open[0]);
    }
    if (leaderless_why(m) != nullptr) {
        struct gateway_failure f = {.fate = GATEWAY_AGAIN, .reached = true};
        f.code = status_fail(&f.why, STATUS_UNAVAILABLE, "%s", leaderless_why(m)).code;
        if (b->probe) { /* Only this gateway may be cut off from the leader. */
            known_gateways_demote(&g->known, &b->post.route);
        }
        down(g, &f);
    } else if (b->probe && g->reads != 0 && g->reads < VERSION_OLDEST) {
        /* They would drop the fields that they do not know, and do the rest. */
        struct gateway_failure f = {.fate = GATEWAY_REFUSED, .reached = true};
        f.code = status_fail(&f.why, STATUS_UNSUPPORTED,
                             "skep-web or the leader is older than " OLDEST_RELEASE
                             ": " OLDEST_RELEASE_THROUGH "; " OLDEST_RELEASE_DIRECTLY)
                     .code;
        down(g, &f);
    } else if (b->probe) {
        g->ready = true;
        g->events.on_ready(g->events.data);
    } else {
        g->pause_ticks = 0;
    }
    if (!b->probe) {
        g->events.on_answer(g->events.data, m);
    }
}

static void frames_take(struct client_gateway *g, struct batch *b)
{
    struct bytes rest = bytes_of(b->post.received.data, b->post.received.size), payload;
    enum frame_state state;
    while ((state = frame_take(&rest, &payload)) == FRAME_WHOLE) {
        struct message m;
        if (payload.size == 0) {
            continue;
        }
        arena_reset(g->events.decoded);
        if (!status_is_ok(message_decode(payload, g->events.decoded, &m, nullptr))) {
            break;
        }
        answer_take(g, b, &m);
    }
    if (rest.size < b->post.received.size) {
        buffer_consume(&b->post.received, b->post.received.size - rest.size);
    }
    if (state != FRAME_INCOMPLETE) {
        post_break(b, "the response is malformed");
    }
}

static void head_take(struct client_gateway *g, struct batch *b)
{
    b->framed = gateway_has_frames(b->post.status, https_post_header(&b->post, "content-type"));
    if (b->probe) {
        g->search = (struct gateway_search){.tried = 0};
        g->route = b->post.route;
        g->route.connect_ms = 0;
        known_gateways_prefer(&g->known, &g->route);
    }
    if (!b->framed) {
        return;
    }
    known_gateways_learn(&g->known, https_post_header(&b->post, GATEWAY_HEADER));
    const unsigned long reads =
        strtoul(https_post_header(&b->post, FRAMES_VERSION_HEADER), nullptr, 10);
    const char *cluster = https_post_header(&b->post, FRAMES_CLUSTER_HEADER);
    g->reads = reads > 0 && reads <= UINT32_MAX ? (uint32_t)reads : g->reads;
    (void)!status_is_ok(name_parse("cluster", cluster, strlen(cluster), &g->cluster, nullptr));
}

/* Callbacks may append batches, but free none. */
static void on_moved(void *data)
{
    struct client_gateway *g = data;
    struct batch *b, *next;
    DL_FOREACH_SAFE(g->batches, b, next) {
        if (b->post.status != 0 && !b->framed) {
            head_take(g, b);
        }
        if (b->framed) {
            frames_take(g, b);
        } else if (b->post.received.size > FOREIGN_BYTES_MAX) {
            post_break(b, "the response is too long");
        }
        if (b->post.ended && b->open_count > 0) {
            batch_fail(g, b);
        } else if (b->post.ended) {
            batch_free(g, b);
        }
    }
}

/* ---- Sending ---- */

static struct batch *batch_new(struct client_gateway *g, enum message_type type)
{
    struct batch *b = mem_must(mem_zalloc(1, sizeof *b));
    b->type = type;
    DL_APPEND(g->batches, b);
    return b;
}

static void batch_start(struct client_gateway *g, struct batch *b)
{
    char path[sizeof FRAMES_PATH + NAME_BYTES_MAX];
    (void)snprintf(path, sizeof path, FRAMES_PATH "%s", message_type_name(b->type));
    b->started = true;
    if (!b->probe) {
        b->post.route = g->route;
    }
    https_post_start(g->https, &b->post, path);
}

struct status gateway_send(struct client_gateway *g, const struct message *m, bool once)
{
    struct buffer frame = {};
    struct status s = frame_put(&frame, m);
    struct batch *b = g->batches != nullptr ? g->batches->prev : nullptr;
    if (status_is_ok(s) &&
        (b == nullptr || b->started || b->type != m->type || b->open_count == FRAMES_MAX ||
         b->post.body.size + frame.size > BATCH_BYTES)) {
        b = batch_new(g, m->type);
        b->post.body = frame;
        frame = (struct buffer){};
    } else if (status_is_ok(s)) {
        s = buffer_append(&b->post.body, frame.data, frame.size);
    }
    if (status_is_ok(s)) {
        b->post.once = b->post.once || once;
        b->open[b->open_count++] = m->request;
    }
    buffer_close(&frame);
    return s;
}

static void probe_start(struct client_gateway *g)
{
    const struct message m = {
        .type = MESSAGE_QUERY, .request = REQUEST_PROBE, .query = {.what = "whoami"}};
    struct batch *b = batch_new(g, m.type);
    (void)mem_must(status_is_ok(frame_put(&b->post.body, &m)) ? b : nullptr);
    b->open[b->open_count++] = m.request;
    b->probe = g->probing = true;
    b->post.route = known_gateways_route(&g->known, &g->search);
    g->probed_ticks = 0;
    batch_start(g, b);
}

/* Before the loop sleeps: what this turn has gathered leaves. */
static void on_turn(uv_prepare_t *turn)
{
    struct client_gateway *g = turn->data;
    size_t started = 0;
    bool spawning = false; /* skep-web has not passed earlier spawns on yet */
    struct batch *b, *next;
    DL_FOREACH_SAFE(g->batches, b, next) {
        if (!b->started && !g->ready) {
            batch_end(g, b, &(struct gateway_failure){.fate = GATEWAY_AGAIN, .why = g->why});
            continue;
        }
        if (!b->started && started < HTTPS_CONNECTIONS_MAX &&
            !(spawning && b->type == MESSAGE_SPAWN)) {
            batch_start(g, b);
        }
        started += b->started;
        spawning = spawning || (b->type == MESSAGE_SPAWN && !b->framed);
    }
    if (!g->ready && !g->probing && g->ticks_left == 0) {
        probe_start(g);
    }
}

/* A proxy may hold a response back until its end, which for a call can be hours away. */
static bool is_silent(struct batch *b)
{
    const uint64_t progress = https_post_progress(&b->post);
    b->silent_ticks = progress == b->progress ? b->silent_ticks + 1 : 0;
    b->progress = progress;
    return b->probe              ? b->silent_ticks > PROBE_TICKS
           : b->post.status != 0 ? b->silent_ticks > SILENT_TICKS
                                 : !b->post.once && b->silent_ticks > SILENT_TICKS_BEFORE;
}

static void quiet_check(struct client_gateway *g, struct batch *b)
{
    if (b->probe || b->silent_ticks < QUIET_TICKS || !g->ready) {
        return;
    }
    const bool has_moved = strcmp(b->post.route.address, g->route.address) != 0;
    const bool may_repeat = !b->post.once || !b->post.sent;
    if (has_moved && (may_repeat || b->silent_ticks > ABANDON_TICKS)) {
        post_break(b, "the gateway has gone silent");
    } else if (!has_moved && g->known.count > 1 && !g->probing && g->probed_ticks >= QUIET_TICKS) {
        probe_start(g);
    }
}

static void on_tick(uv_timer_t *tick)
{
    struct client_gateway *g = tick->data;
    g->ticks_left -= g->ticks_left > 0;
    g->probed_ticks += g->probed_ticks < QUIET_TICKS;
    for (struct batch *b = g->batches; b != nullptr; b = b->next) {
        if (b->started && is_silent(b)) {
            post_break(b, "the connection has gone silent");
        } else if (b->started) {
            quiet_check(g, b);
        }
    }
    on_moved(g);
}

void gateway_forget(struct client_gateway *g)
{
    struct batch *b, *next;
    DL_FOREACH_SAFE(g->batches, b, next) {
        if (!b->probe && b->open_count > 0) {
            batch_free(g, b);
        }
    }
}

/* ---- Opening and closing ---- */

struct status gateway_open(struct client_gateway **out, uv_loop_t *loop,
                           const struct https_target *target, const struct gateway_events *events,
                           struct errmsg *msg)
{
    struct https *https = nullptr;
    TRY(https_open(&https, loop, target, FRAMES_TYPE, msg));
    struct client_gateway *g = mem_must(mem_zalloc(1, sizeof *g));
    g->https = https;
    known_gateways_load(&g->known, target);
    g->events = *events;
    https_on_moved(https, on_moved, g);
    CHECK(uv_timer_init(loop, &g->tick) == 0 && uv_prepare_init(loop, &g->turn) == 0);
    g->tick.data = g->turn.data = g;
    g->handles = 2;
    CHECK(uv_timer_start(&g->tick, on_tick, TICK_MS, TICK_MS) == 0);
    CHECK(uv_prepare_start(&g->turn, on_turn) == 0);
    *out = g;
    return status_ok();
}

static void on_closed(uv_handle_t *handle)
{
    struct client_gateway *g = handle->data;
    if (--g->handles == 0) {
        mem_free(g);
    }
}

void gateway_close(struct client_gateway *g)
{
    while (g->batches != nullptr) {
        batch_free(g, g->batches);
    }
    https_close(g->https);
    uv_close((uv_handle_t *)&g->tick, on_closed);
    uv_close((uv_handle_t *)&g->turn, on_closed);
}

uint32_t gateway_reads(const struct client_gateway *g)
{
    return g->reads;
}

const char *gateway_cluster(const struct client_gateway *g)
{
    return g->cluster.text;
}
