#include "agent/exchange/snapshot_pull.h"

#include "agent/snapshot/store/fetch.h"
#include "agent/snapshot/store/records.h"
#include "common/check.h"
#include "common/log.h"

#include <pthread.h>
#include <string.h>

static_assert((int)CHUNK_SEALED_BYTES_MAX <= (int)LANE_CHUNK_BYTES_MAX, "a lane carries a chunk");

/* The chunks from one source. Lanes receive and check their runs at the same time, but store them
 * in order: the store reads and frees a snapshot much faster if its chunks lie in order. */
struct transfer {
    struct snapshot_pull *pull;
    const struct lane_target *target;
    struct snapshot_fetch *fetch;
    pthread_mutex_t lock; /* guards the fetch, pull->bytes and the members below */
    pthread_cond_t stored;
    uint32_t next; /* the chunks before it are here, or belong to a run */
    uint32_t runs_claimed, runs_stored;
    struct status status; /* the first failure, which ends all lanes */
    struct errmsg *msg;
};

/* One lane of a transfer, and its current run. */
struct snapshot_receiver {
    struct transfer *transfer;
    struct lane *lane;
    struct chunk_checker *checker;
    uint32_t first, count;
    uint32_t checked_count;
    struct buffer buffers[SNAPSHOT_PULL_RUN_CHUNKS];
    struct checked_chunk checked[SNAPSHOT_PULL_RUN_CHUNKS];
    struct errmsg msg;
};

static struct status answer_read(struct lane *l, struct buffer *out, struct errmsg *msg)
{
    struct lane_answer answer;
    TRY(lane_answer_read(l, &answer, out, msg));
    if (answer.code != STATUS_OK) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s", status_text(answer.code));
    }
    return status_ok();
}

/* ---- Chunks ---- */

/* After a failure, the chunks before it count as checked. */
static struct status run_receive(struct snapshot_receiver *r)
{
    const struct transfer *t = r->transfer;
    r->checked_count = 0;
    for (uint32_t i = 0; i < r->count; i++) {
        const struct lane_request request = {
            .kind = LANE_GET_SNAPSHOT, .owner = t->pull->name, .offset = r->first + i};
        TRY(lane_request_write(r->lane, &request, bytes_of(nullptr, 0), &r->msg));
    }
    for (uint32_t i = 0; i < r->count; i++) {
        struct buffer *b = &r->buffers[i];
        TRY(answer_read(r->lane, b, &r->msg));
        TRY(snapshot_fetch_check(t->fetch, r->checker, r->first + i, bytes_of(b->data, b->size),
                                 &r->checked[i], &r->msg));
        r->checked_count++;
    }
    return status_ok();
}

/* The lock is held. */
static struct status run_store(const struct snapshot_receiver *r, struct status received)
{
    struct transfer *t = r->transfer;
    for (uint32_t i = 0; i < r->checked_count; i++) {
        t->pull->bytes += r->checked[i].sealed.size;
        TRY(snapshot_fetch_put(t->fetch, &r->checked[i], t->msg));
    }
    if (!status_is_ok(received)) {
        return status_fail(t->msg, received.code, "%s", r->msg.text);
    }
    if (atomic_load(t->pull->canceled)) {
        return status_fail(t->msg, STATUS_CANCELED, "canceled");
    }
    return status_ok();
}

static void runs_take(struct snapshot_receiver *r)
{
    struct transfer *t = r->transfer;
    pthread_mutex_lock(&t->lock);
    while (status_is_ok(t->status)) {
        r->count = snapshot_fetch_missing(t->fetch, SNAPSHOT_PULL_RUN_CHUNKS, &t->next);
        if (r->count == 0) {
            break;
        }
        r->first = t->next;
        t->next += r->count;
        const uint32_t runs_before = t->runs_claimed++;
        pthread_mutex_unlock(&t->lock);

        const struct status received = run_receive(r);

        pthread_mutex_lock(&t->lock);
        while (t->runs_stored != runs_before) {
            pthread_cond_wait(&t->stored, &t->lock);
        }
        if (status_is_ok(t->status)) {
            t->status = run_store(r, received);
        }
        t->runs_stored++;
        pthread_cond_broadcast(&t->stored);
    }
    pthread_mutex_unlock(&t->lock);
}

/* Takes runs on that lane until none is left. False when it is out of memory, and took none. */
static bool receiver_run(struct transfer *t, struct lane *l)
{
    struct snapshot_receiver r = {.transfer = t, .lane = l, .checker = chunk_checker_new()};
    if (r.checker == nullptr) {
        return false;
    }
    runs_take(&r);
    for (size_t i = 0; i < SNAPSHOT_PULL_RUN_CHUNKS; i++) {
        buffer_close(&r.buffers[i]);
    }
    chunk_checker_free(r.checker);
    return true;
}

/* A further lane that cannot be opened leaves its share to the others. */
static void *further_lane_run(void *data)
{
    struct transfer *t = data;
    struct errmsg msg = {""};
    struct lane *l;
    if (status_is_ok(lane_dial(&l, t->pull->lanes, t->target, &msg))) {
        (void)receiver_run(t, l);
        lane_close(l);
    }
    return nullptr;
}

/* One lane for each missing run, up to the limit. */
static size_t lanes_wanted(struct snapshot_fetch *fetch)
{
    size_t lanes = 0;
    for (uint32_t next = 0; lanes < SNAPSHOT_PULL_LANES; lanes++) {
        const uint32_t count = snapshot_fetch_missing(fetch, SNAPSHOT_PULL_RUN_CHUNKS, &next);
        if (count == 0) {
            break;
        }
        next += count;
    }
    return lanes;
}

static struct status chunks_pull(struct snapshot_pull *pull, const struct lane_target *target,
                                 struct lane *first_lane, struct snapshot_fetch *fetch,
                                 struct errmsg *msg)
{
    struct transfer t = {.pull = pull,
                         .target = target,
                         .fetch = fetch,
                         .lock = PTHREAD_MUTEX_INITIALIZER,
                         .stored = PTHREAD_COND_INITIALIZER,
                         .status = status_ok(),
                         .msg = msg};
    const size_t lanes = lanes_wanted(fetch);
    pthread_t threads[SNAPSHOT_PULL_LANES - 1];
    size_t started = 0;
    while (started + 1 < lanes &&
           pthread_create(&threads[started], nullptr, further_lane_run, &t) == 0) {
        started++;
    }
    const bool ran = receiver_run(&t, first_lane);
    for (size_t i = 0; i < started; i++) {
        CHECK(pthread_join(threads[i], nullptr) == 0);
    }
    CHECK(t.runs_stored == t.runs_claimed);
    pthread_cond_destroy(&t.stored);
    pthread_mutex_destroy(&t.lock);
    if (!ran) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    return t.status;
}

/* ---- The manifest ---- */

/* A piece that is shorter than was asked for is the last. */
static struct status manifest_receive(const struct snapshot_pull *pull, struct lane *l,
                                      struct buffer *piece, struct buffer *out, struct errmsg *msg)
{
    do {
        const struct lane_request request = {.kind = LANE_GET_MANIFEST,
                                             .owner = pull->name,
                                             .offset = out->size,
                                             .size = LANE_CHUNK_BYTES_MAX};
        TRY(lane_request_write(l, &request, bytes_of(nullptr, 0), msg));
        TRY(answer_read(l, piece, msg));
        if (out->size + piece->size > SNAPSHOT_MANIFEST_BYTES_MAX) {
            return status_fail(msg, STATUS_CORRUPT, "its manifest is larger than %d MiB",
                               SNAPSHOT_MANIFEST_BYTES_MAX >> 20);
        }
        if (!status_is_ok(buffer_append(out, piece->data, piece->size))) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
    } while (piece->size == LANE_CHUNK_BYTES_MAX);
    return status_ok();
}

/* Replaces *fetch by a fetch of this source's snapshot, which takes over the chunks that both have.
 * EXISTS when the store has the snapshot. */
static struct status fetch_replace(struct snapshot_pull *pull, struct lane *l,
                                   struct snapshot_fetch **fetch, struct errmsg *msg)
{
    struct buffer piece = {};
    struct buffer manifest = {};
    struct snapshot_fetch *fresh = nullptr;
    struct status s = manifest_receive(pull, l, &piece, &manifest, msg);
    if (status_is_ok(s)) {
        pull->bytes += manifest.size;
        s = snapshot_fetch_open(&fresh, pull->store, bytes_of(manifest.data, manifest.size), msg);
    }
    buffer_close(&piece);
    buffer_close(&manifest);
    TRY(s);
    if (digest_compare(&snapshot_fetch_info(fresh)->name, &pull->name) != 0) {
        snapshot_fetch_close(fresh);
        return status_fail(msg, STATUS_CORRUPT, "it sent a different snapshot");
    }
    snapshot_fetch_close(*fetch);
    *fetch = fresh;
    return status_ok();
}

/* ---- Sources ---- */

static struct status source_pull(struct snapshot_pull *pull, struct snapshot_fetch **fetch,
                                 struct errmsg *msg)
{
    const char *node = pull->source->key;
    struct lane_target target = {.address = pull->source->value,
                                 .expect = {.role = ROLE_AGENT},
                                 .silence_ms = SNAPSHOT_PULL_SILENCE_MS,
                                 .canceled = pull->canceled};
    struct lane *l;
    TRY(name_parse("node", node, strlen(node), &target.expect.name, msg));
    TRY(lane_dial(&l, pull->lanes, &target, msg));
    struct status s = fetch_replace(pull, l, fetch, msg);
    if (status_is_ok(s)) {
        s = chunks_pull(pull, &target, l, *fetch, msg);
    }
    lane_close(l);
    TRY(s);
    return snapshot_fetch_commit(*fetch, msg);
}

/* Returns the number of the first missing chunk. */
static uint32_t first_missing(struct snapshot_fetch *fetch)
{
    uint32_t first = 0;
    if (fetch != nullptr) {
        (void)snapshot_fetch_missing(fetch, 1, &first);
    }
    return first;
}

/* Asks each source once. *furthest is the highest first_missing so far. */
static struct status sources_pull(struct snapshot_pull *pull, struct snapshot_fetch **fetch,
                                  uint32_t *furthest, struct errmsg *msg)
{
    const struct start *start = pull->start;
    struct status s = status_ok();
    for (size_t i = 0; i < start->sources_count && i < SNAPSHOT_SOURCES_MAX; i++) {
        pull->source = &start->sources[i];
        s = source_pull(pull, fetch, msg);
        if (status_is_ok(s) || s.code == STATUS_EXISTS) {
            return status_ok();
        }
        if (atomic_load(pull->canceled)) {
            return status_fail(msg, STATUS_CANCELED, "canceled");
        }
        LOG_INFO("cannot fetch a snapshot from this node", LOG_STR("function", start->spec->name),
                 LOG_STR("node", pull->source->key), LOG_STR("why", msg->text));
        const uint32_t reached = first_missing(*fetch);
        if (reached > *furthest) {
            *furthest = reached;
        }
    }
    return s;
}

struct status snapshot_pull(struct snapshot_pull *pull, struct errmsg *msg)
{
    CHECK(pull->start->sources_count > 0);
    struct snapshot_fetch *fetch = nullptr;
    uint32_t furthest = 0;
    uint32_t before;
    struct status s;
    /* Only new ground counts as progress: sources with different snapshots could undo each other's
     * work for ever. */
    do {
        before = furthest;
        s = sources_pull(pull, &fetch, &furthest, msg);
    } while (!status_is_ok(s) && furthest > before && !atomic_load(pull->canceled));
    snapshot_fetch_close(fetch);
    return s;
}
