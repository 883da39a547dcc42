#include "agent/exchange/snapshot_fetcher.h"

#include "agent/snapshot/store/fetch.h"
#include "agent/snapshot/store/records.h"
#include "common/arena.h"
#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

#include <utlist.h>

/* IDLE -> NEXT -> DIALS -> ASKS -> WORKS -> ASKS ... -> WORKS -> ENDS -> IDLE. What goes wrong with
 * a source leads to NEXT, which takes another one, or to ENDS. While the pool WORKS on chunks, the
 * next ones are asked for. */
enum fetcher_phase {
    FETCHER_IDLE,
    FETCHER_NEXT,
    FETCHER_DIALS,
    FETCHER_ASKS,
    FETCHER_WORKS,
    FETCHER_ENDS
};

/* One snapshot that is wanted. */
struct wanted {
    struct arena arena;
    struct start start;
    struct digest name;
    size_t sources; /* that were tried in this round */
    bool advanced;  /* chunks were stored in this round */
    bool missed;    /* somebody would have made one here */
    struct wanted *prev, *next;
};

/* A request and its answer: the manifest, or chunks one behind the other. */
struct batch {
    uint32_t first, count;
    struct buffer bytes;
    uint32_t sizes[SNAPSHOT_FETCHER_CHUNKS];
};

struct snapshot_fetcher {
    uv_loop_t *loop;
    struct snapshots *snapshots;
    struct snapshot_fetcher_env env;
    struct wanted *wanted; /* the first is under way when not idle */
    size_t wanted_count;
    enum fetcher_phase phase;
    uv_timer_t deadline;
    uint64_t begun_ms;
    uint64_t bytes;    /* that came */
    uint32_t furthest; /* all chunks before this one have been here */
    bool arrived;
    struct batch asked;
    bool ahead, ahead_came; /* `asked` was sent while the thread pool works; its answer is here */
    /* why the source failed while the thread pool works; NULL: it did not */
    const char *lost;
    char why[SNAPSHOT_TEXT_BYTES];
    /* Owned by the thread pool while work runs there, else by the loop. */
    uv_work_t work;
    struct snapshot_fetch *fetch; /* NULL: the manifest is not here yet */
    struct snapshot_fetch *older; /* of the source before: what came stays until the next is open */
    struct batch taken;
    uint32_t first, count; /* the next missing chunks; 0: all are here */
    struct status status;
    struct errmsg msg;
    bool closing;
    unsigned open; /* the timer, and work on the thread pool */
    void (*closed)(void *data);
    void *closed_data;
};

static void wanted_free(struct wanted *k)
{
    arena_close(&k->arena);
    mem_free(k);
}

static void fetches_close(struct snapshot_fetcher *f)
{
    snapshot_fetch_close(f->fetch);
    snapshot_fetch_close(f->older);
    f->fetch = f->older = NULL;
}

static void maybe_closed(struct snapshot_fetcher *f)
{
    if (!f->closing || f->open > 0) {
        return;
    }
    void (*closed)(void *data) = f->closed;
    void *data = f->closed_data;
    struct wanted *k;
    struct wanted *next;
    DL_FOREACH_SAFE(f->wanted, k, next) {
        DL_DELETE(f->wanted, k);
        wanted_free(k);
    }
    fetches_close(f);
    buffer_close(&f->asked.bytes);
    buffer_close(&f->taken.bytes);
    mem_free(f);
    closed(data);
}

/* ---- From phase to phase ---- */

static void on_deadline(uv_timer_t *timer);

static void phase_begin(struct snapshot_fetcher *f, enum fetcher_phase phase, uint64_t ms)
{
    f->phase = phase;
    (void)uv_timer_start(&f->deadline, on_deadline, ms, 0);
}

static void on_work(uv_work_t *work);
static void on_work_done(uv_work_t *work, int status);

static void work_begin(struct snapshot_fetcher *f, enum fetcher_phase phase)
{
    (void)uv_timer_stop(&f->deadline);
    f->phase = phase;
    f->work.data = f;
    f->open++;
    CHECK(uv_queue_work(f->loop, &f->work, on_work, on_work_done) == 0);
}

static const struct pair *source_of(const struct snapshot_fetcher *f)
{
    CHECK(f->wanted->sources > 0);
    return &f->wanted->start.sources[f->wanted->sources - 1];
}

/* The next one has its turn, from the loop. */
static void source_over(struct snapshot_fetcher *f, const char *why)
{
    LOG_INFO("cannot fetch a snapshot from this node",
             LOG_STR("function", f->wanted->start.spec->name), LOG_STR("node", source_of(f)->key),
             LOG_STR("why", why));
    (void)snprintf(f->why, sizeof f->why, "it could not be fetched: %.200s", why);
    f->env.hang_up(f->env.data);
    if (f->fetch != NULL) {
        CHECK(f->older == NULL);
        f->older = f->fetch;
        f->fetch = NULL;
    }
    phase_begin(f, FETCHER_NEXT, 0);
}

static bool question_send(struct snapshot_fetcher *f, uint32_t first, uint32_t count)
{
    const struct snapshot_get question = {.name = f->wanted->name, .first = first, .count = count};
    f->asked.first = first;
    f->asked.count = count;
    return f->env.ask(f->env.data, &question);
}

static void ask(struct snapshot_fetcher *f, uint32_t first, uint32_t count)
{
    phase_begin(f, FETCHER_ASKS,
                count > 0 ? SNAPSHOT_FETCHER_CHUNKS_MS : SNAPSHOT_FETCHER_ANSWER_MS);
    if (!question_send(f, first, count)) {
        source_over(f, "cannot send it a request");
    }
}

/* Gives the answer to the pool, and asks for the chunks behind it. */
static void answer_work(struct snapshot_fetcher *f)
{
    const struct buffer spare = f->taken.bytes;
    f->taken = f->asked;
    f->asked.bytes = spare;
    f->asked.bytes.size = 0;
    uint32_t first = f->taken.first + f->taken.count;
    const uint32_t count =
        f->fetch == NULL ? 0 : snapshot_fetch_after(f->fetch, SNAPSHOT_FETCHER_CHUNKS, &first);
    f->ahead_came = false;
    f->ahead = count > 0 && question_send(f, first, count);
    work_begin(f, FETCHER_WORKS);
}

static void source_next(struct snapshot_fetcher *f)
{
    struct wanted *k = f->wanted;
    struct errmsg msg = {""};
    if (k->sources == k->start.sources_count || k->sources == SNAPSHOT_SOURCES_MAX) {
        if (!k->advanced) {
            work_begin(f, FETCHER_ENDS);
            return;
        }
        k->sources = 0;
        k->advanced = false;
    }
    const struct pair *source = &k->start.sources[k->sources++];
    f->asked.bytes.size = 0;
    f->ahead = false;
    f->lost = NULL;
    phase_begin(f, FETCHER_DIALS, SNAPSHOT_FETCHER_ANSWER_MS);
    if (!status_is_ok(f->env.dial(f->env.data, source->key, source->value, &msg))) {
        source_over(f, msg.text);
    }
}

static void on_deadline(uv_timer_t *timer)
{
    struct snapshot_fetcher *f = timer->data;
    if (f->phase == FETCHER_NEXT) {
        source_next(f);
    } else {
        source_over(f, "no answer in time");
    }
}

static void take_next(struct snapshot_fetcher *f)
{
    if (f->wanted != NULL && f->phase == FETCHER_IDLE && !f->closing) {
        f->begun_ms = uv_now(f->loop);
        f->bytes = 0;
        f->arrived = false;
        f->furthest = 0;
        phase_begin(f, FETCHER_NEXT, 0);
    }
}

static void take_over(struct snapshot_fetcher *f)
{
    struct wanted *k = f->wanted;
    bool here = false;
    if (f->arrived) {
        LOG_INFO("snapshot fetched", LOG_STR("function", k->start.spec->name),
                 LOG_STR("node", source_of(f)->key), LOG_UINT("bytes", f->bytes),
                 LOG_UINT("ms", uv_now(f->loop) - f->begun_ms));
        here = snapshots_fetched(f->snapshots, &k->start.revision, &k->name);
    } else {
        snapshots_not_fetched(f->snapshots, &k->start.revision, f->why);
    }
    buffer_close(&f->asked.bytes);
    buffer_close(&f->taken.bytes);
    DL_DELETE(f->wanted, k);
    f->wanted_count--;
    f->phase = FETCHER_IDLE;
    if (!here && k->missed) {
        f->env.missed(f->env.data, &k->start);
    }
    wanted_free(k);
    take_next(f);
}

/* ---- On the thread pool ---- */

/* The first that comes of a source is the manifest; then come the chunks that were asked for. */
static struct status received_take(struct snapshot_fetcher *f)
{
    struct bytes all = bytes_of(f->taken.bytes.data, f->taken.bytes.size);
    if (f->fetch == NULL) {
        TRY(snapshot_fetch_open(&f->fetch, snapshots_store(f->snapshots), all, &f->msg));
        snapshot_fetch_close(f->older);
        f->older = NULL;
        return digest_compare(&snapshot_fetch_info(f->fetch)->name, &f->wanted->name) == 0
                   ? status_ok()
                   : status_fail(&f->msg, STATUS_CORRUPT, "it sent a different snapshot");
    }
    for (uint32_t i = 0; i < f->taken.count; i++) {
        const struct bytes chunk = bytes_of(all.data, f->taken.sizes[i]);
        TRY(snapshot_fetch_put(f->fetch, f->taken.first + i, chunk, &f->msg));
        all.data += chunk.size;
    }
    return status_ok();
}

static void on_work(uv_work_t *work)
{
    struct snapshot_fetcher *f = work->data;
    if (f->phase == FETCHER_ENDS) {
        fetches_close(f);
        return;
    }
    f->status = received_take(f);
    if (status_is_ok(f->status)) {
        f->count = snapshot_fetch_next(f->fetch, SNAPSHOT_FETCHER_CHUNKS, &f->first);
    }
    if (status_is_ok(f->status) && f->count == 0) {
        f->status = snapshot_fetch_commit(f->fetch, &f->msg);
    }
}

/* Only new ground counts as progress: sources with different snapshots could undo each other's
 * work for ever. */
static void fetch_go_on(struct snapshot_fetcher *f)
{
    if (f->taken.count > 0 && f->first > f->furthest) {
        f->furthest = f->first;
        f->wanted->advanced = true;
    }
    if (f->lost != NULL) {
        source_over(f, f->lost);
    } else if (!f->ahead) {
        ask(f, f->first, f->count);
    } else if (f->ahead_came) {
        answer_work(f);
    } else {
        phase_begin(f, FETCHER_ASKS, SNAPSHOT_FETCHER_CHUNKS_MS);
    }
}

static void on_work_done(uv_work_t *work, int status)
{
    struct snapshot_fetcher *f = work->data;
    CHECK(status == 0);
    f->open--;
    if (f->closing) {
        maybe_closed(f);
    } else if (f->phase == FETCHER_ENDS) {
        take_over(f);
    } else if (f->status.code == STATUS_EXISTS || (status_is_ok(f->status) && f->count == 0)) {
        f->arrived = true;
        f->env.hang_up(f->env.data);
        work_begin(f, FETCHER_ENDS);
    } else if (!status_is_ok(f->status)) {
        source_over(f, f->msg.text);
    } else {
        fetch_go_on(f);
    }
}

/* ---- What the source says ---- */

void snapshot_fetcher_connected(struct snapshot_fetcher *f)
{
    if (f->phase == FETCHER_DIALS && !f->closing) {
        ask(f, 0, 0);
    }
}

void snapshot_fetcher_lost(struct snapshot_fetcher *f, const char *why)
{
    f->lost = "the connection was lost";
    if ((f->phase == FETCHER_DIALS || f->phase == FETCHER_ASKS) && !f->closing) {
        source_over(f, why);
    }
}

/* A piece of the manifest. */
static struct status manifest_take(struct snapshot_fetcher *f, const struct snapshot_data *a)
{
    if (a->pieces_count != 1 || a->pieces[0].data.size == 0 ||
        a->total > SNAPSHOT_MANIFEST_BYTES_MAX || f->asked.bytes.size > a->total ||
        a->pieces[0].data.size > a->total - f->asked.bytes.size) {
        return status_of(STATUS_CORRUPT);
    }
    TRY(buffer_append(&f->asked.bytes, a->pieces[0].data.data, a->pieces[0].data.size));
    if (f->asked.bytes.size < a->total) {
        ask(f, (uint32_t)f->asked.bytes.size, 0);
    } else {
        answer_work(f);
    }
    return status_ok();
}

static struct status chunks_take(struct snapshot_fetcher *f, const struct snapshot_data *a)
{
    if (a->pieces_count != f->asked.count) {
        return status_of(STATUS_CORRUPT);
    }
    for (uint32_t i = 0; i < f->asked.count; i++) {
        struct bytes chunk = a->pieces[i].data;
        if (chunk.size > CHUNK_SEALED_BYTES_MAX) {
            return status_of(STATUS_CORRUPT);
        }
        TRY(buffer_append(&f->asked.bytes, chunk.data, chunk.size));
        f->asked.sizes[i] = (uint32_t)chunk.size;
    }
    if (f->phase == FETCHER_ASKS) {
        answer_work(f);
    }
    return status_ok();
}

void snapshot_fetcher_answer(struct snapshot_fetcher *f, const struct snapshot_data *answer)
{
    const bool early = f->phase == FETCHER_WORKS && f->ahead && !f->ahead_came;
    if ((f->phase != FETCHER_ASKS && !early) || f->closing) {
        return;
    }
    f->ahead_came = early;
    struct status s = status_of(status_from_wire(answer->code));
    if (status_is_ok(s)) {
        for (size_t i = 0; i < answer->pieces_count; i++) {
            f->bytes += answer->pieces[i].data.size;
        }
        s = f->asked.count == 0 ? manifest_take(f, answer) : chunks_take(f, answer);
    }
    if (!status_is_ok(s) && early) {
        f->lost = status_text(s.code);
    } else if (!status_is_ok(s)) {
        source_over(f, status_text(s.code));
    }
}

/* ---- What this node wants ---- */

void snapshot_fetcher_consider(struct snapshot_fetcher *f, const struct start *s)
{
    struct errmsg msg = {""};
    if (f->closing || s->sources_count == 0 || f->wanted_count == SNAPSHOT_FETCHER_WANTED_MAX ||
        !snapshots_missing(f->snapshots, &s->revision)) {
        return;
    }
    struct wanted *k = mem_zalloc(1, sizeof *k);
    if (k == NULL) {
        return; /* the next start asks again */
    }
    if (!status_is_ok(start_copy(&k->arena, s, &k->start)) ||
        !status_is_ok(snapshots_name(f->snapshots, s, &k->name, &msg)) ||
        !status_is_ok(snapshots_making(f->snapshots, s, "it is being fetched from another node"))) {
        wanted_free(k);
        return;
    }
    DL_APPEND(f->wanted, k);
    f->wanted_count++;
    take_next(f);
}

bool snapshot_fetcher_expects(struct snapshot_fetcher *f, const struct digest *revision)
{
    struct wanted *k;
    DL_FOREACH(f->wanted, k) {
        if (digest_compare(&k->start.revision, revision) == 0) {
            k->missed = true;
            return true;
        }
    }
    return false;
}

/* ---- Opening and closing ---- */

struct status snapshot_fetcher_open(struct snapshot_fetcher **out, uv_loop_t *loop,
                                    struct snapshots *snapshots,
                                    const struct snapshot_fetcher_env *env)
{
    struct snapshot_fetcher *f = mem_zalloc(1, sizeof *f);
    if (f == NULL) {
        return status_of(STATUS_NOMEM);
    }
    f->loop = loop;
    f->snapshots = snapshots;
    f->env = *env;
    CHECK(uv_timer_init(loop, &f->deadline) == 0);
    f->deadline.data = f;
    f->open = 1;
    *out = f;
    return status_ok();
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct snapshot_fetcher *f = handle->data;
    f->open--;
    maybe_closed(f);
}

void snapshot_fetcher_close(struct snapshot_fetcher *f, void (*closed)(void *data), void *data)
{
    f->closing = true;
    f->closed = closed;
    f->closed_data = data;
    uv_close((uv_handle_t *)&f->deadline, on_timer_closed);
}
