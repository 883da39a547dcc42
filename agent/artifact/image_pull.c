#include "agent/artifact/image_pull.h"

#include "agent/artifact/source_pace.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/log.h"

#include <errno.h>
#include <poll.h>
#include <sys/random.h>
#include <time.h>

enum {
    SOURCE_SILENCE_MS = 5000, /* A relay that waits for a chunk is not silent. */
    SCHEDULER_SILENCE_MS = 15 * 1000,
    /* The source was told to fetch before this node was, but it may have heard that later. */
    SOURCE_BEGINS_MS = 1000,
    SOURCE_RETRY_MS = 100,
    SAMPLES_PER_S = 10,
    COMPARED_CHUNKS = 16,
};

/* A lane that is dialled when it is needed. */
struct image_pull_route {
    struct lane_target target;
    enum lane_kind kind;
    struct lane *lane;
};

struct image_pull_worker {
    struct image_pull *pull;
    pthread_t thread;
    uint32_t first, end; /* the run of chunks that it has taken */
    struct image_pull_route source, scheduler;
    uint32_t scheduler_index;
    struct buffer chunk;
};

static uint64_t now_us(void)
{
    return clock_now_us(clock_real());
}

static void lock(struct image_pull *p)
{
    CHECK(pthread_mutex_lock(&p->lock) == 0);
}

static void unlock(struct image_pull *p)
{
    CHECK(pthread_mutex_unlock(&p->lock) == 0);
}

/* The first failure counts. */
static void pull_fail(struct image_pull *p, struct status s, const char *text)
{
    lock(p);
    if (status_is_ok(p->failure)) {
        p->failure = status_fail(&p->why, s.code, "%s", text);
    }
    unlock(p);
    p->is_stopped = true;
    p->has_left_source = true;
}

static void source_leave(struct image_pull *p, const char *why)
{
    if (!atomic_exchange(&p->has_left_source, true)) {
        LOG_WARN("cannot fetch an image from another agent; trying the schedulers",
                 LOG_STR("node", p->senders.source.name.text), LOG_STR("why", why));
    }
    p->part->waits_for_source = false;
}

/* ---- Routes ---- */

static struct image_pull_route source_route(struct image_pull *p)
{
    const struct image_sender *source = &p->senders.source;
    return (struct image_pull_route){
        .target = {.address = source->address,
                   .expect = {.role = ROLE_AGENT, .name = source->name},
                   .silence_ms = SOURCE_SILENCE_MS,
                   .canceled = &p->has_left_source},
        .kind = LANE_GET_IMAGE};
}

static struct image_pull_route scheduler_route(struct image_pull *p, uint32_t index)
{
    const struct image_sender *scheduler = &p->senders.schedulers[index];
    return (struct image_pull_route){
        .target = {.address = scheduler->address,
                   .expect = {.role = ROLE_SCHEDULER, .name = scheduler->name},
                   .silence_ms = SCHEDULER_SILENCE_MS,
                   .canceled = &p->is_stopped},
        .kind = LANE_GET_STORED};
}

static void route_close(struct image_pull_route *r)
{
    lane_close(r->lane);
    r->lane = nullptr;
}

static struct status chunk_ask(const struct image_part *part, struct image_pull_route *r,
                               uint32_t index, struct errmsg *msg)
{
    const struct image_chunk *c = &part->map.chunks[index];
    const struct lane_request request = {.kind = r->kind,
                                         .size = (uint32_t)c->size,
                                         .offset = c->offset,
                                         .owner = part->id,
                                         .chunk = c->digest};
    return lane_request_write(r->lane, &request, bytes_of(nullptr, 0), msg);
}

/* ---- A worker's run ---- */

static bool run_is_complete(const struct image_pull_worker *w)
{
    for (uint32_t index = w->first; index < w->end; index++) {
        if (!w->pull->part->has[index]) {
            return false;
        }
    }
    return true;
}

/* Reads past the answers that only say that the source is waiting for the chunk. */
static struct status source_answer_read(struct image_pull_worker *w, struct lane_answer *answer,
                                        struct errmsg *msg)
{
    struct image_pull *p = w->pull;
    struct status s;
    p->waiting++;
    do {
        s = lane_answer_read(w->source.lane, answer, &w->chunk, msg);
        if (status_is_ok(s) && answer->wait == LANE_WAIT_SOURCE) {
            p->source_waits = true;
        }
    } while (status_is_ok(s) && answer->code == STATUS_UNAVAILABLE);
    p->waiting--;
    return s;
}

/* *refusal: why the sender did not give the right chunk, with the text in msg. */
static struct status chunk_take(struct image_pull_worker *w, struct image_pull_route *r,
                                uint32_t index, struct status *refusal, struct errmsg *msg)
{
    struct image_pull *p = w->pull;
    const bool is_source = r == &w->source;
    struct lane_answer answer;
    if (is_source) {
        TRY(source_answer_read(w, &answer, msg));
    } else {
        TRY(lane_answer_read(r->lane, &answer, &w->chunk, msg));
    }
    if (answer.code != STATUS_OK) {
        *refusal = status_of(answer.code);
        return status_ok();
    }
    const struct status put =
        image_part_put(p->part, index, bytes_of(w->chunk.data, w->chunk.size), msg);
    if (put.code == STATUS_CORRUPT) {
        *refusal = put;
        return status_ok();
    }
    if (!status_is_ok(put)) {
        pull_fail(p, put, msg->text);
        return put;
    }
    if (is_source) {
        p->source_chunks++;
        p->source_bytes += w->chunk.size;
    }
    return status_ok();
}

/* Asks for all missing chunks of the run, and takes the answers. */
static struct status run_exchange(struct image_pull_worker *w, struct image_pull_route *r,
                                  struct status *refusal, struct errmsg *msg)
{
    const struct image_part *part = w->pull->part;
    if (r->lane == nullptr) {
        TRY(lane_dial(&r->lane, w->pull->senders.lanes, &r->target, msg));
    }
    for (uint32_t index = w->first; index < w->end; index++) {
        if (!part->has[index]) {
            TRY(chunk_ask(part, r, index, msg));
        }
    }
    for (uint32_t index = w->first; index < w->end; index++) {
        if (!part->has[index]) {
            TRY(chunk_take(w, r, index, refusal, msg));
        }
    }
    return status_ok();
}

/* A sender closes a lane that has been idle, so an older lane that has ended is dialled again. */
static struct status run_fetch(struct image_pull_worker *w, struct image_pull_route *r,
                               struct status *refusal, struct errmsg *msg)
{
    const bool is_older = r->lane != nullptr;
    *refusal = status_ok();
    struct status s = run_exchange(w, r, refusal, msg);
    if (s.code == STATUS_UNAVAILABLE && is_older) {
        route_close(r);
        s = run_exchange(w, r, refusal, msg);
    }
    if (!status_is_ok(s)) {
        route_close(r);
    }
    return s;
}

static void run_from_source(struct image_pull_worker *w)
{
    struct image_pull *p = w->pull;
    for (uint32_t waited_ms = 0; !p->has_left_source; waited_ms += SOURCE_RETRY_MS) {
        struct errmsg msg = {.text = ""};
        struct status refusal;
        const struct status s = run_fetch(w, &w->source, &refusal, &msg);
        if (run_is_complete(w)) {
            return;
        }
        const bool may_begin_soon = status_is_ok(s) && refusal.code == STATUS_NOT_FOUND &&
                                    p->source_chunks == 0 && waited_ms < SOURCE_BEGINS_MS;
        if (may_begin_soon) {
            (void)poll(nullptr, 0, SOURCE_RETRY_MS);
        } else {
            source_leave(p, msg.text);
        }
    }
    route_close(&w->source);
}

/* The worker stays with a scheduler until that one lacks a chunk or fails. A busy scheduler refuses
 * further lanes, so a failure only keeps the workers from dialling it again. */
static void run_from_schedulers(struct image_pull_worker *w)
{
    struct image_pull *p = w->pull;
    const uint32_t count = p->senders.schedulers_count;
    for (uint32_t tried = 0; tried < count && !p->is_stopped; tried++) {
        struct errmsg msg = {.text = ""};
        struct status refusal;
        atomic_bool *has_left = &p->has_left_scheduler[w->scheduler_index];
        const bool may_ask = w->scheduler.lane != nullptr || !*has_left;
        const bool has_failed =
            may_ask && !status_is_ok(run_fetch(w, &w->scheduler, &refusal, &msg));
        if (has_failed && !atomic_exchange(has_left, true) && !p->is_stopped) {
            LOG_WARN("cannot fetch an image on a scheduler's lanes",
                     LOG_STR("scheduler", w->scheduler.target.expect.name.text),
                     LOG_STR("why", msg.text));
        }
        if (run_is_complete(w)) {
            return;
        }
        route_close(&w->scheduler);
        w->scheduler_index = (w->scheduler_index + 1) % count;
        w->scheduler = scheduler_route(p, w->scheduler_index);
    }
}

/* A worker that can dial no scheduler would take all further runs from the workers that have a
 * lane. The last worker stays, to copy what the node has already. */
static bool worker_retires(struct image_pull *p)
{
    bool can_dial = false;
    for (uint32_t i = 0; i < p->senders.schedulers_count; i++) {
        can_dial = can_dial || !p->has_left_scheduler[i];
    }
    if (can_dial || p->senders.schedulers_count == 0) {
        return false;
    }
    lock(p);
    const bool retires = p->unretired > 1;
    p->unretired -= retires;
    unlock(p);
    return retires;
}

static bool run_take(struct image_pull_worker *w)
{
    struct image_pull *p = w->pull;
    const uint32_t count = p->part->map.count;
    w->first = atomic_fetch_add(&p->next_chunk, IMAGE_PULL_RUN_CHUNKS);
    w->end = w->first + IMAGE_PULL_RUN_CHUNKS < count ? w->first + IMAGE_PULL_RUN_CHUNKS : count;
    return w->first < count && !p->is_stopped;
}

static void *worker_run(void *data)
{
    struct image_pull_worker *w = data;
    struct image_pull *p = w->pull;
    (void)pthread_setname_np(pthread_self(), "image pull");
    while (run_take(w)) {
        struct errmsg msg = {.text = ""};
        const struct status s = image_part_reuse(p->part, w->first, w->end, &w->chunk, &msg);
        if (!status_is_ok(s)) {
            pull_fail(p, s, msg.text);
        }
        if (!run_is_complete(w)) {
            run_from_source(w);
        }
        if (!run_is_complete(w)) {
            run_from_schedulers(w);
        }
        if (!run_is_complete(w) && worker_retires(p)) {
            break;
        }
    }
    route_close(&w->source);
    route_close(&w->scheduler);
    buffer_close(&w->chunk);
    lock(p);
    p->running--;
    CHECK(pthread_cond_signal(&p->ended) == 0);
    unlock(p);
    return nullptr;
}

/* ---- The source's pace ---- */

/* Nodes spread over the followers, and measure different chunks. */
static uint32_t random_number(void)
{
    uint32_t number = 0;
    (void)!getrandom(&number, sizeof number, GRND_NONBLOCK);
    return number;
}

static uint32_t scheduler_pick(const struct image_pull *p, uint32_t turn)
{
    return p->senders.followers_count > 0 ? turn % p->senders.followers_count : 0;
}

/* Reads a few chunks and drops them. *bytes: how many have come. */
static struct status sample_read(struct image_pull *p, struct image_pull_route *r,
                                 struct buffer *chunk, uint64_t *bytes)
{
    const uint32_t count = p->part->map.count;
    const uint32_t first = random_number() % count;
    for (uint32_t n = 0; n < COMPARED_CHUNKS; n++) {
        TRY(chunk_ask(p->part, r, (first + n) % count, nullptr));
    }
    for (uint32_t n = 0; n < COMPARED_CHUNKS; n++) {
        struct lane_answer answer;
        TRY(lane_answer_read(r->lane, &answer, chunk, nullptr));
        TRY(status_of(answer.code));
        *bytes += chunk->size;
    }
    return status_ok();
}

/* Bytes per second on one lane; 0 if the scheduler does not give the chunks. */
static uint64_t scheduler_rate(struct image_pull *p)
{
    if (p->senders.schedulers_count == 0) {
        return 0;
    }
    struct image_pull_route r = scheduler_route(p, scheduler_pick(p, random_number()));
    r.target.silence_ms = SOURCE_SILENCE_MS;
    r.target.canceled = &p->has_left_source;
    if (!status_is_ok(lane_dial(&r.lane, p->senders.lanes, &r.target, nullptr))) {
        return 0;
    }
    struct buffer chunk = {};
    uint64_t bytes = 0;
    const uint64_t begun_us = now_us();
    const struct status s = sample_read(p, &r, &chunk, &bytes);
    const uint64_t took_us = now_us() - begun_us + 1;
    buffer_close(&chunk);
    route_close(&r);
    return status_is_ok(s) ? bytes * 1000000 / took_us : 0;
}

/* Returns how many workers still run after the pause. */
static uint32_t sample_pause(struct image_pull *p)
{
    const uint64_t until_us = now_us() + 1000000 / SAMPLES_PER_S;
    const struct timespec until = {.tv_sec = (time_t)(until_us / 1000000),
                                   .tv_nsec = (long)(until_us % 1000000 * 1000)};
    int error = 0;
    lock(p);
    while (p->running > 0 && error != ETIMEDOUT) {
        error = pthread_cond_clockwait(&p->ended, &p->lock, CLOCK_MONOTONIC, &until);
    }
    const uint32_t running = p->running;
    unlock(p);
    return running;
}

/* Blocks for a second. False: the workers have ended. */
static bool second_observe(struct image_pull *p, struct source_second *out)
{
    const uint64_t bytes_before = p->source_bytes;
    uint32_t workers = 0;
    uint32_t waiting = 0;
    for (unsigned sample = 0; sample < SAMPLES_PER_S; sample++) {
        const uint32_t running = sample_pause(p);
        if (running == 0) {
            return false;
        }
        workers += running;
        waiting += p->waiting;
    }
    *out = (struct source_second){.bytes = p->source_bytes - bytes_before,
                                  .left_bytes = p->part->map.bytes - p->part->bytes,
                                  .was_waiting = 2 * waiting > workers,
                                  .source_waits = atomic_exchange(&p->source_waits, false)};
    return true;
}

static void source_watch(struct image_pull *p)
{
    struct source_pace pace = {};
    struct source_second second;
    while (!p->has_left_source && second_observe(p, &second)) {
        enum source_verdict verdict = source_pace_review(&pace, &second);
        if (verdict == SOURCE_COMPARE) {
            verdict = source_pace_compare(&pace, scheduler_rate(p));
        }
        if (verdict == SOURCE_LEAVE) {
            source_leave(p, "it is too slow");
        }
        p->part->waits_for_source = !pace.is_accepted;
    }
    p->part->waits_for_source = false;
}

/* ---- The pull ---- */

void image_pull_init(struct image_pull *p, struct image_part *part,
                     const struct image_senders *senders, uint32_t lanes_count)
{
    CHECK(lanes_count > 0 && lanes_count <= IMAGE_PULL_LANES_MAX);
    CHECK(senders->lanes != nullptr || senders->schedulers_count == 0);
    *p = (struct image_pull){.part = part, .senders = *senders, .lanes_count = lanes_count};
    p->has_left_source = senders->lanes == nullptr || senders->source.name.text[0] == '\0';
    part->waits_for_source = !p->has_left_source;
    CHECK(pthread_mutex_init(&p->lock, nullptr) == 0);
    CHECK(pthread_cond_init(&p->ended, nullptr) == 0);
}

void image_pull_close(struct image_pull *p)
{
    lanes_release(p->senders.lanes);
    CHECK(pthread_cond_destroy(&p->ended) == 0);
    CHECK(pthread_mutex_destroy(&p->lock) == 0);
}

/* Returns how many workers have started. */
static uint32_t workers_start(struct image_pull *p,
                              struct image_pull_worker workers[IMAGE_PULL_LANES_MAX])
{
    const uint32_t turn = random_number() % IMAGE_PULL_SCHEDULERS_MAX;
    uint32_t count = 0;
    lock(p);
    for (; count < p->lanes_count; count++) {
        struct image_pull_worker *w = &workers[count];
        const uint32_t scheduler = scheduler_pick(p, turn + count);
        *w = (struct image_pull_worker){.pull = p,
                                        .source = source_route(p),
                                        .scheduler = scheduler_route(p, scheduler),
                                        .scheduler_index = scheduler};
        if (pthread_create(&w->thread, nullptr, worker_run, w) != 0) {
            break;
        }
    }
    p->running = p->unretired = count;
    unlock(p);
    return count;
}

struct status image_pull_run(struct image_pull *p, struct errmsg *msg)
{
    struct image_pull_worker workers[IMAGE_PULL_LANES_MAX];
    const uint32_t count = workers_start(p, workers);
    if (count == 0) {
        return status_fail(msg, STATUS_NOMEM, "cannot start a thread");
    }
    source_watch(p);
    for (uint32_t i = 0; i < count; i++) {
        CHECK(pthread_join(workers[i].thread, nullptr) == 0);
    }
    lock(p);
    const struct status s = p->failure;
    *msg = p->why;
    unlock(p);
    return s;
}

void image_pull_cancel(struct image_pull *p)
{
    pull_fail(p, status_of(STATUS_CANCELED), "canceled");
}

const char *image_pull_source(const struct image_pull *p)
{
    return p->has_left_source ? "" : p->senders.source.name.text;
}
