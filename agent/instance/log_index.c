#include "agent/instance/log_index.h"

#include "agent/instance/ended_log.h"
#include "agent/instance/log_select.h"
#include "common/check.h"
#include "common/hash.h"
#include "common/mem.h"
#include "proto/log_cursor.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

enum { SPANS_LOOKS = 16 }; /* what a search for an invocation's spans counts as */
enum { LIGHT_LOOKS_MAX = 64 };

/* A running instance, as it was last reported. */
struct watched_log {
    struct log_extent extent;
    uint64_t log_end;
    bool reported;
    UT_hash_handle hh;
};

struct log_index_watch {
    struct log_index *index;
    uint64_t peer, request;
    struct logs wanted;
    struct name function; /* that was asked for, or else that of a log that was found */
    bool any_function;
    uint64_t ends;       /* instance_table_logs has reported so many ended instances */
    uint64_t evicted_ms; /* logs of the function from before this time were evicted; or 0 */
    struct watched_log *watched;
    struct log_index_watch *prev, *next;
    struct name functions[]; /* wanted.functions_count */
};

struct log_index {
    const struct instance_table *instances;
    struct log_index_env env;
    uv_timer_t tick;                 /* It runs while there are watches. */
    struct log_index_watch *watches; /* the longest waiting first */
    size_t count, looks;
    struct buffer extents; /* of the next message */
    bool failed;           /* an extent is missing there */
    struct log_select select;
};

static void watched_free(struct log_index_watch *w, struct watched_log *k)
{
    if (k != nullptr) {
        HASH_DEL(w->watched, k);
        mem_free(k);
    }
}

static void watch_free(struct log_index *x, struct log_index_watch *w)
{
    while (w->watched != nullptr) {
        watched_free(w, w->watched);
    }
    DL_DELETE(x->watches, w);
    x->count--;
    mem_free(w);
}

/* Ends that request of the peer; request 0: all of them. */
static void watches_stop(struct log_index *x, uint64_t peer, uint64_t request)
{
    struct log_index_watch *w, *next;
    DL_FOREACH_SAFE(x->watches, w, next) {
        if (w->peer == peer && (request == 0 || w->request == request)) {
            watch_free(x, w);
        }
    }
}

/* Fills the extent. False: there is nothing to report. A log that cannot be unlocked is listed, so
 * that reading it gives the reason. */
static bool extent_find(struct log_index_watch *w, struct watched_log *k, bool running)
{
    struct log_index *x = w->index;
    char path[PATH_MAX];
    struct logring ring = {};
    bool alive, whole = id_is_zero(w->wanted.invocation);
    struct log_extent e = {.instance = k->extent.instance};
    x->looks++;
    if (!status_is_ok(instance_table_log(x->instances, e.instance, path, sizeof path, &alive)) ||
        !status_is_ok(logring_open(&ring, path, nullptr))) {
        k->extent.ended = !running; /* The cell has not made its log yet, or never will. */
        return k->reported ? !running : whole;
    }
    if (!running && whole && !w->any_function && ended_log_follows_gap(path)) {
        const uint64_t gap_ms = ended_log_time_ms(path);
        w->evicted_ms = gap_ms > w->evicted_ms ? gap_ms : w->evicted_ms;
    }
    uint64_t end = logring_end(&ring);
    bool waits = !whole && k->reported && !k->extent.ended, found = false;
    if (!running || end != k->log_end || waits) {
        x->looks += whole ? 0 : SPANS_LOOKS;
        (void)!status_is_ok(instance_table_unlock(x->instances, &ring, nullptr));
        found = log_select_extent(&x->select, &ring, path, &w->wanted, &e);
    }
    logring_close(&ring);
    k->log_end = end;
    if (!found && !waits) {
        return false;
    }
    if (!found) { /* Newer spans have displaced the invocation's. */
        e = k->extent;
        e.ended = true;
    }
    e.ended = e.ended || !running;
    bool changed = !k->reported || e.end != k->extent.end || e.ended != k->extent.ended;
    e.start = k->reported ? k->extent.start : e.start;
    k->extent = e;
    return changed;
}

/* *at becomes the function's position in Logs.functions, if the request has that list. */
static bool watch_selects(const struct log_index_watch *w, const char *function, uint32_t *at)
{
    for (uint32_t i = 0; i < w->wanted.functions_count; i++) {
        if (strcmp(function, w->functions[i].text) == 0) {
            *at = i;
            return true;
        }
    }
    return w->any_function || strcmp(function, w->function.text) == 0;
}

static void on_log(void *data, struct id128 instance, const char *function, bool running)
{
    struct log_index_watch *w = data;
    uint32_t function_at = 0;
    if (!watch_selects(w, function, &function_at)) {
        return;
    }
    struct watched_log once = {.extent.instance = instance, .log_end = UINT64_MAX}, *k;
    HASH_FIND(hh, w->watched, &instance, sizeof instance, k);
    if (k == nullptr && running && w->wanted.follow && (k = mem_alloc(sizeof *k)) != nullptr) {
        *k = once;
        HASH_ADD(hh, w->watched, extent.instance, sizeof instance, k);
    }
    struct watched_log *now = k != nullptr ? k : &once;
    if (extent_find(w, now, running)) {
        now->reported = true;
        now->extent.function_at = function_at;
        (void)snprintf(w->function.text, sizeof w->function.text, "%s", function);
        w->index->failed |=
            !status_is_ok(buffer_append(&w->index->extents, &now->extent, sizeof now->extent));
    }
    if (!running) {
        watched_free(w, k);
    }
}

static void list_send(struct log_index *x, uint64_t peer, uint64_t request, struct log_data d)
{
    d.listed = true;
    (void)x->env.send(
        x->env.data, peer,
        &(struct message){.type = MESSAGE_LOG_DATA, .request = request, .log_data = d});
}

static void watch_look(struct log_index *x, struct log_index_watch *w, bool first)
{
    x->extents.size = 0;
    x->failed = false;
    x->looks++;
    if (id_is_zero(w->wanted.instance)) {
        instance_table_logs(x->instances, first, &w->ends, on_log, w);
    } else if (first || w->watched != nullptr) {
        char path[PATH_MAX];
        bool alive;
        const struct id128 id = w->wanted.instance;
        if (!first ||
            status_is_ok(instance_table_log(x->instances, id, path, sizeof path, &alive))) {
            const struct name function =
                first ? instance_table_log_function(x->instances, id) : w->function;
            on_log(w, id, function.text, instance_table_has(x->instances, id));
        }
    }
    if (first || x->extents.size > 0 || x->failed) {
        list_send(x, w->peer, w->request,
                  (struct log_data){.code = x->failed ? STATUS_NOMEM : STATUS_OK,
                                    .message = x->failed ? "a node is out of memory" : "",
                                    .function = w->function.text,
                                    .offset = first ? w->evicted_ms : 0,
                                    .extents = (struct log_extent *)(void *)x->extents.data,
                                    .extents_count = x->extents.size / sizeof(struct log_extent)});
    }
}

/* Reports changes. */
static void on_tick(uv_timer_t *timer)
{
    struct log_index *x = timer->data;
    x->looks = 0;
    for (size_t n = 0; n < x->count && x->looks < LOG_LOOKS_TICK_MAX; n++) {
        struct log_index_watch *w = x->watches;
        DL_DELETE(x->watches, w);
        DL_APPEND(x->watches, w);
        if (x->env.queued(x->env.data, w->peer) <= LOGS_QUEUE_BYTES_MAX) {
            watch_look(x, w, false);
        }
    }
    if (x->count == 0) {
        (void)uv_timer_stop(timer);
    }
    uv_timer_set_repeat(timer, x->looks <= LIGHT_LOOKS_MAX ? LOGS_LIGHT_TICK_MS : LOGS_TICK_MS);
}

static void list_receive(struct log_index *x, uint64_t peer, const struct message *m)
{
    const struct logs *r = &m->logs;
    watches_stop(x, peer, m->request);
    const bool fits =
        r->functions_count <= LOG_FUNCTIONS_MAX && (!r->follow || x->count < LOG_WATCHES_MAX);
    struct log_index_watch *w =
        fits ? mem_alloc(sizeof *w + r->functions_count * sizeof w->functions[0]) : nullptr;
    if (w == nullptr) {
        list_send(x, peer, m->request,
                  (struct log_data){.code = STATUS_LIMIT,
                                    .message = "too many clients are following logs on a node"});
        return;
    }
    *w = (struct log_index_watch){.index = x, .peer = peer, .request = m->request, .wanted = *r};
    w->wanted.selector = nullptr;
    w->wanted.positions = nullptr;
    w->wanted.functions = nullptr;
    for (size_t i = 0; i < r->functions_count; i++) {
        (void)snprintf(w->functions[i].text, sizeof w->functions[i].text, "%s",
                       r->functions[i].text);
    }
    w->any_function =
        !id_is_zero(r->instance) || (r->selector[0] == '\0' && !id_is_zero(r->invocation));
    (void)snprintf(w->function.text, sizeof w->function.text, "%s",
                   w->any_function ? "" : r->selector);
    DL_APPEND(x->watches, w);
    x->count++;
    watch_look(x, w, true);
    w->wanted.since_ms = w->wanted.tail_bytes = w->wanted.tail_lines = 0; /* The rest is new. */
    if (!r->follow || (!id_is_zero(r->instance) && w->watched == nullptr)) {
        watch_free(x, w);
    } else if (!uv_is_active((uv_handle_t *)&x->tick)) {
        (void)uv_timer_start(&x->tick, on_tick, LOGS_LIGHT_TICK_MS, LOGS_LIGHT_TICK_MS);
    }
}

static struct status chunk_read(struct log_index *x, struct logring *ring, const struct logs *r,
                                struct log_data *out, struct errmsg *msg)
{
    char path[PATH_MAX];
    bool alive;
    if (!status_is_ok(instance_table_log(x->instances, r->instance, path, sizeof path, &alive))) {
        return status_fail(msg, STATUS_NOT_FOUND, "a log was deleted while it was being read");
    }
    struct status s = logring_open(ring, path, nullptr);
    if (status_is_ok(s)) {
        TRY(instance_table_unlock(x->instances, ring, msg));
        s = log_select_read(&x->select, ring, path, r, out);
    }
    return status_is_ok(s) ? s : status_fail(msg, STATUS_IO, "the log cannot be read");
}

static void read_receive(struct log_index *x, uint64_t peer, const struct message *m)
{
    struct logring ring = {};
    struct errmsg msg = {.text = ""};
    struct message answer = {.type = MESSAGE_LOG_DATA, .request = m->request};
    struct status s = chunk_read(x, &ring, &m->logs, &answer.log_data, &msg);
    logring_close(&ring);
    answer.log_data.code = s.code;
    answer.log_data.message = msg.text;
    answer.log_data.instance = m->logs.instance;
    (void)x->env.send(x->env.data, peer, &answer);
}

void log_index_receive(struct log_index *x, uint64_t peer, const struct message *m)
{
    if (m->logs.stop) {
        watches_stop(x, peer, m->request);
    } else if (m->logs.list) {
        list_receive(x, peer, m);
    } else {
        read_receive(x, peer, m);
    }
}

void log_index_peer_close(struct log_index *x, uint64_t peer)
{
    watches_stop(x, peer, 0);
}

struct status log_index_open(struct log_index **out, uv_loop_t *loop,
                             const struct instance_table *instances,
                             const struct log_index_env *env)
{
    struct log_index *x = mem_zalloc(1, sizeof *x);
    if (x == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    x->instances = instances;
    x->env = *env;
    CHECK(uv_timer_init(loop, &x->tick) == 0);
    x->tick.data = x;
    *out = x;
    return status_ok();
}

static void on_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void log_index_close(struct log_index *x)
{
    if (x == nullptr) {
        return;
    }
    while (x->watches != nullptr) {
        watch_free(x, x->watches);
    }
    buffer_close(&x->extents);
    log_select_close(&x->select);
    uv_close((uv_handle_t *)&x->tick, on_closed);
}
