#include "agent/artifact/image_fetch.h"

#include "agent/artifact/image_pull.h"
#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <string.h>

/* A ticket: the fetch's number, then the chunk's index; lists have theirs behind all chunks. */
enum { TICKET_INDEX_BITS = 22, TICKET_LISTS = 1 << 21 };
static_assert((int)IMAGE_CONTENT_CHUNKS_MAX < (int)TICKET_LISTS, "a ticket holds a chunk's index");

enum stage { STAGE_LISTS, STAGE_PULL, STAGE_REST, STAGE_FINISH, STAGE_DONE };

struct image_fetch {
    struct image_fetch_config config;
    enum stage stage;
    struct image_part part;
    struct digest lists[IMAGE_CONTENT_LISTS_MAX];
    uint32_t lists_left;
    struct image_sender source;

    /* STAGE_PULL. The pull is open from then on. */
    struct image_pull pull;
    pthread_t pull_thread;
    uv_async_t pull_ended;
    struct status pull_status;
    struct errmsg pull_msg;

    /* Requests on links: for lists, and later for the rest of the chunks. */
    /* the first list or chunk that is yet to be asked for */
    uint32_t next;
    uint32_t asked[IMAGE_STORE_WINDOW]; /* the indexes of the tickets without an answer */
    uint32_t asked_count;
    uint32_t turn, failures; /* failures: of requests, since the last good answer */

    uint32_t works; /* on other threads */
    struct status failed;
    struct errmsg why;
};

/* Writes a chunk that came over a link, or finishes the file. */
struct image_fetch_work {
    uv_work_t work;
    struct image_fetch *fetch;
    uint32_t index;
    struct buffer chunk;
    struct status status;
    struct errmsg msg;
};

static void go_on(struct image_fetch *f);

static void fail(struct image_fetch *f, struct status s, const char *message)
{
    if (status_is_ok(f->failed)) {
        f->failed =
            status_fail(&f->why, s.code, "%s", s.code == STATUS_NOMEM ? "out of memory" : message);
    }
}

/* ---- Requests on links ---- */

static void ask(struct image_fetch *f, uint32_t index)
{
    const struct image_env *env = &f->config.env;
    const struct digest *digest =
        index >= TICKET_LISTS ? &f->lists[index - TICKET_LISTS] : &f->part.map.chunks[index].digest;
    /* A whole window fails at a scheduler that lacks the image, and goes to the leader. */
    const uint32_t turn = f->turn > 0 && f->turn <= IMAGE_STORE_WINDOW ? 1 : f->turn;
    CHECK(f->asked_count < IMAGE_STORE_WINDOW);
    f->asked[f->asked_count++] = index;
    const struct status s =
        env->ask(env->data, digest, f->config.number << TICKET_INDEX_BITS | index, turn);
    if (!status_is_ok(s)) {
        fail(f, s, "no scheduler to fetch it from");
    }
}

static void ask_another_scheduler(struct image_fetch *f, uint32_t index, struct status why,
                                  const char *message)
{
    if (++f->failures > IMAGE_STORE_TRIES_MAX) {
        fail(f, why, message);
        return;
    }
    f->turn = f->turn % IMAGE_STORE_TRIES_MAX + 1;
    ask(f, index);
}

/* False for an answer to no open request. */
static bool request_close(struct image_fetch *f, uint32_t index)
{
    for (uint32_t i = 0; i < f->asked_count; i++) {
        if (f->asked[i] == index) {
            f->asked[i] = f->asked[--f->asked_count];
            return true;
        }
    }
    return false;
}

static bool may_ask(const struct image_fetch *f)
{
    return status_is_ok(f->failed) && f->asked_count + f->works < IMAGE_STORE_WINDOW;
}

static void lists_ask(struct image_fetch *f)
{
    while (f->next < image_map_lists(&f->part.map) && may_ask(f)) {
        ask(f, TICKET_LISTS + f->next++);
    }
}

static void rest_ask(struct image_fetch *f)
{
    for (; f->next < f->part.map.count && may_ask(f); f->next++) {
        if (!f->part.has[f->next]) {
            ask(f, f->next);
        }
    }
}

static void list_take(struct image_fetch *f, uint32_t k, struct bytes data)
{
    struct digest actual;
    if (!status_is_ok(digest_of(&data, 1, &actual)) || digest_compare(&actual, &f->lists[k]) != 0) {
        ask_another_scheduler(f, TICKET_LISTS + k, status_of(STATUS_CORRUPT),
                              "a chunk list of the image has the wrong digest");
        return;
    }
    f->failures = 0;
    if (!status_is_ok(image_map_take_list(&f->part.map, k, data)) ||
        (--f->lists_left == 0 && !status_is_ok(image_map_finish(&f->part.map)))) {
        fail(f, status_of(STATUS_CORRUPT), "a chunk list does not match the image's size");
    }
}

/* ---- The pull ---- */

static struct status part_fill(struct image_fetch *f)
{
    TRY(image_part_prepare(&f->part, &f->pull_msg));
    return image_pull_run(&f->pull, &f->pull_msg);
}

static void *pull_run(void *data)
{
    struct image_fetch *f = data;
    f->pull_status = part_fill(f);
    CHECK(uv_async_send(&f->pull_ended) == 0);
    return nullptr;
}

static void on_pull_closed(uv_handle_t *handle)
{
    struct image_fetch *f = handle->data;
    f->works--;
    f->stage = STAGE_REST;
    f->next = 0;
    if (!status_is_ok(f->pull_status)) {
        fail(f, f->pull_status, f->pull_msg.text);
    }
    go_on(f);
}

static void on_pull_ended(uv_async_t *handle)
{
    struct image_fetch *f = handle->data;
    CHECK(pthread_join(f->pull_thread, nullptr) == 0);
    uv_close((uv_handle_t *)handle, on_pull_closed);
}

static void pull_start(struct image_fetch *f)
{
    const struct image_env *env = &f->config.env;
    struct image_senders senders = {.source = f->source};
    if (env->senders != nullptr) {
        env->senders(env->data, &senders);
    }
    const uint32_t runs = (f->part.map.count - 1) / IMAGE_PULL_RUN_CHUNKS + 1;
    image_pull_init(&f->pull, &f->part, &senders,
                    runs < f->config.lanes_max ? runs : f->config.lanes_max);
    f->stage = STAGE_PULL;
    f->works++;
    CHECK(uv_async_init(f->config.loop, &f->pull_ended, on_pull_ended) == 0);
    f->pull_ended.data = f;
    if (pthread_create(&f->pull_thread, nullptr, pull_run, f) != 0) {
        f->pull_status = status_of(STATUS_NOMEM);
        uv_close((uv_handle_t *)&f->pull_ended, on_pull_closed);
    }
}

/* ---- On the thread pool ---- */

static void on_put(uv_work_t *work)
{
    struct image_fetch_work *w = work->data;
    w->status =
        image_part_put(&w->fetch->part, w->index, bytes_of(w->chunk.data, w->chunk.size), &w->msg);
}

static void on_finish(uv_work_t *work)
{
    struct image_fetch_work *w = work->data;
    w->status = image_part_finish(&w->fetch->part, &w->msg);
}

static void fetched_log(const struct image_fetch *f)
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(&f->part.id, hex);
    LOG_INFO("image fetched", LOG_STR("digest", hex), LOG_UINT("chunks", f->part.map.count),
             LOG_UINT("from_agents", f->pull.source_chunks), LOG_UINT("reused", f->part.reused));
}

static void on_work_done(uv_work_t *work, int status)
{
    struct image_fetch_work *w = work->data;
    struct image_fetch *f = w->fetch;
    CHECK(status == 0);
    f->works--;
    if (f->stage == STAGE_REST && w->status.code == STATUS_CORRUPT && status_is_ok(f->failed)) {
        ask_another_scheduler(f, w->index, w->status, w->msg.text);
    } else if (!status_is_ok(w->status)) {
        fail(f, w->status, w->msg.text);
    } else if (f->stage == STAGE_REST) {
        f->failures = 0;
    } else {
        fetched_log(f);
        f->stage = STAGE_DONE;
    }
    buffer_close(&w->chunk);
    mem_free(w);
    go_on(f);
}

static void work_start(struct image_fetch *f, uv_work_cb run, uint32_t index, struct bytes chunk)
{
    struct image_fetch_work *w = mem_zalloc(1, sizeof *w);
    if (w == nullptr || !status_is_ok(buffer_append(&w->chunk, chunk.data, chunk.size))) {
        mem_free(w);
        fail(f, status_of(STATUS_NOMEM), "");
        return;
    }
    w->fetch = f;
    w->index = index;
    w->work.data = w;
    CHECK(uv_queue_work(f->config.loop, &w->work, run, on_work_done) == 0);
    f->works++;
}

/* ---- The stages ---- */

static void fetch_free(struct image_fetch *f)
{
    image_relay_remove(f->config.relay, &f->part);
    if (f->stage != STAGE_LISTS) {
        image_pull_close(&f->pull);
    }
    image_part_close(&f->part);
    mem_free(f);
}

static void stage_advance(struct image_fetch *f)
{
    if (f->stage == STAGE_LISTS && f->lists_left > 0) {
        lists_ask(f);
    } else if (f->stage == STAGE_LISTS) {
        pull_start(f);
    } else if (f->stage == STAGE_REST && !image_part_is_complete(&f->part)) {
        rest_ask(f);
    } else if (f->stage == STAGE_REST && f->works == 0) {
        f->stage = STAGE_FINISH;
        work_start(f, on_finish, 0, bytes_of(nullptr, 0));
    }
}

/* May free the fetch. */
static void go_on(struct image_fetch *f)
{
    if (status_is_ok(f->failed)) {
        stage_advance(f);
    }
    if (f->works == 0 && (f->stage == STAGE_DONE || !status_is_ok(f->failed))) {
        const struct image_fetch_config config = f->config;
        const struct status s = f->failed;
        const struct errmsg why = f->why;
        fetch_free(f);
        config.done(config.data, s, why.text);
    }
}

bool image_fetch_has_space(const struct image_fetch *f)
{
    return f->stage != STAGE_LISTS;
}

uint64_t image_fetch_number(uint64_t ticket)
{
    return ticket >> TICKET_INDEX_BITS;
}

void image_fetch_answer(struct image_fetch *f, uint64_t ticket, struct status status,
                        struct bytes data, const char *message)
{
    const uint32_t index = (uint32_t)(ticket & ((1 << TICKET_INDEX_BITS) - 1));
    if (!status_is_ok(f->failed) || !request_close(f, index)) {
        return;
    }
    if (!status_is_ok(status)) {
        ask_another_scheduler(f, index, status, message);
    } else if (index >= TICKET_LISTS) {
        list_take(f, index - TICKET_LISTS, data);
    } else {
        work_start(f, on_put, index, data);
    }
    go_on(f);
}

struct fetch_progress image_fetch_progress(const struct image_fetch *f)
{
    struct fetch_progress progress = {.done_bytes = f->part.bytes, .bytes = f->part.map.bytes};
    if (f->stage == STAGE_PULL) {
        (void)snprintf(progress.source, sizeof progress.source, "%s", image_pull_source(&f->pull));
    }
    return progress;
}

/* A source that is not valid is no error: the schedulers have the image. */
static struct image_sender sender_of(const struct pair *source)
{
    struct image_sender sender = {.address = ""};
    if (source == nullptr || strlen(source->value) >= sizeof sender.address ||
        !status_is_ok(
            name_parse("node", source->key, strlen(source->key), &sender.name, nullptr))) {
        return (struct image_sender){.address = ""};
    }
    (void)snprintf(sender.address, sizeof sender.address, "%s", source->value);
    return sender;
}

struct status image_fetch_start(struct image_fetch **out, const struct image_fetch_config *config,
                                const struct image_wanted *wanted, struct errmsg *msg)
{
    struct image_fetch *f = mem_zalloc(1, sizeof *f);
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    f->config = *config;
    f->source = sender_of(wanted->source);
    image_part_init(&f->part, config->folder, config->disk, &wanted->digest);
    image_relay_add(config->relay, &f->part);
    const struct status opened = image_map_open(&f->part.map, &wanted->lists);
    if (status_is_ok(opened)) {
        memcpy(f->lists, wanted->lists.digests.data, wanted->lists.digests.size);
        f->lists_left = image_map_lists(&f->part.map);
        lists_ask(f);
    } else {
        fail(f, opened, "its lists are not known");
    }
    if (!status_is_ok(f->failed)) {
        const struct status s = status_fail(msg, f->failed.code, "%s", f->why.text);
        fetch_free(f);
        return s;
    }
    *out = f;
    return status_ok();
}

void image_fetch_cancel(struct image_fetch *f)
{
    fail(f, status_of(STATUS_CANCELED), "canceled");
    if (f->stage == STAGE_PULL) {
        image_pull_cancel(&f->pull);
    }
    go_on(f);
}
