#include "agent/artifact/image_fetch.h"

#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/image_file.h"
#include "agent/artifact/image_sharing.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/config/config.h"
#include "common/log.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* A ticket: the fetch's number, then the chunk's index; lists have theirs behind all chunks. */
enum { TICKET_INDEX_BITS = 22, TICKET_LISTS = 1 << 21 };
_Static_assert((int)IMAGE_CONTENT_CHUNKS_MAX < (int)TICKET_LISTS, "a ticket holds a chunk's index");

enum {
    SLICE_BYTES = 16 << 20, /* that one work looks through or hashes */
    /* No slice begins further ahead of the hash, which bounds what the disk has yet to write. */
    AHEAD_BYTES = 2 * SLICE_BYTES,
};

/* MISSING -> HERE, or MISSING -> ASKED -> WRITING -> HERE. A bad answer leads back to ASKED. */
enum chunk_state { CHUNK_MISSING, CHUNK_ASKED, CHUNK_WRITING, CHUNK_HERE };

struct chunk_progress {
    uint8_t state;
    bool of_agent; /* it was asked of the source */
};

enum work_kind { WORK_PREPARE, WORK_REUSE, WORK_PUT, WORK_HASH, WORK_FINISH, WORK_KINDS };

struct image_fetch {
    struct image_fetch_config config;
    struct digest id;
    struct digest lists[IMAGE_CONTENT_LISTS_MAX];
    bool list_asked[IMAGE_CONTENT_LISTS_MAX];
    uint32_t lists_left;
    char source[NAME_BYTES_MAX + 1]; /* the agent that is asked first; "": none */
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    struct image_map map;
    struct chunk_progress *chunks; /* from `looked` on, WORK_REUSE owns them */
    struct image_sharing sharing;
    bool prepared, resumed; /* resumed: the part file was there before */
    /* Chunks before these were looked for on the node, were asked for if need be, and are here. */
    uint32_t looked, next, complete;
    uint32_t asked; /* chunks without an answer */
    uint32_t running[WORK_KINDS], works;
    uint32_t turn, failures; /* failures: of questions, since the last good answer */
    uint32_t given, reused;  /* chunks from the source, and from the node's own files */
    uint64_t here_bytes, hashed_bytes;
    struct digester whole;
    int reserve_fd; /* holds the space that the rest needs on the disk below a vault; -1: none */
    uint64_t reserved_bytes;
    bool finished;
    struct status failed;
    struct errmsg why;
};

struct work {
    uv_work_t work;
    enum work_kind kind;
    struct image_fetch *fetch;
    uint32_t index;  /* PUT: the chunk. REUSE: the first chunk, then the one behind the last */
    uint64_t offset; /* HASH: up to here */
    struct status status;
    struct errmsg msg;
    struct buffer data;
};

/* ---- On the thread pool ---- */

static struct status room_check(const struct image_fetch *f, uint64_t bytes, struct errmsg *msg)
{
    return f->config.disk == NULL ? status_ok() : ephemeral_fs_room(f->config.disk, bytes, msg);
}

/* A vault's file is sparse, so the part file's own allocation keeps nothing from other fetches and
 * programs, and a write that then finds the disk full would make the vault read-only. */
static struct status space_reserve(struct image_fetch *f, struct errmsg *msg)
{
    f->reserved_bytes = f->map.bytes - image_file_part_written(f->config.folder, &f->id);
    return f->config.disk == NULL || f->reserved_bytes == 0
               ? status_ok()
               : ephemeral_fs_reserve(f->config.disk, f->reserved_bytes, &f->reserve_fd, msg);
}

/* Gives back the space for the chunks before that offset. */
static void space_release(struct image_fetch *f, uint64_t offset)
{
    const uint64_t rest = offset < f->map.bytes ? f->map.bytes - offset : 0;
    if (f->reserve_fd >= 0 && rest < f->reserved_bytes &&
        ftruncate(f->reserve_fd, (off_t)rest) == 0) {
        f->reserved_bytes = rest;
    }
}

static struct status work_prepare(struct image_fetch *f, struct work *w)
{
    TRY(image_file_prepare(f->config.folder, &f->id, f->map.bytes, &f->resumed, &w->msg));
    TRY(space_reserve(f, &w->msg));
    return image_sharing_find(f->config.folder, &f->map, &f->sharing);
}

static struct status chunk_put(const struct image_fetch *f, struct work *w)
{
    TRY(room_check(f, 0, &w->msg));
    return image_file_put(f->config.folder, &f->id, &f->map.chunks[w->index],
                          bytes_of(w->data.data, w->data.size), &w->msg);
}

/* A chunk that cannot be read, or has other bytes, is fetched. */
static struct status work_reuse(struct image_fetch *f, struct work *w)
{
    space_release(f, f->map.chunks[w->index].offset + SLICE_BYTES + IMAGE_CHUNK_BYTES);
    for (uint64_t read = 0; w->index < f->map.count && read < SLICE_BYTES; w->index++) {
        const struct image_chunk *c = &f->map.chunks[w->index];
        const struct image_origin *from = &f->sharing.origins[w->index];
        bool here = f->resumed && image_file_part_has(f->config.folder, &f->id, c, &w->data);
        if (!here && from->image > 0 &&
            status_is_ok(image_file_read(f->config.folder,
                                         &f->sharing.images.items[from->image - 1], from->offset,
                                         (size_t)c->size, &w->data))) {
            const struct status put = chunk_put(f, w);
            TRY(put.code == STATUS_CORRUPT ? status_ok() : put);
            here = status_is_ok(put);
        }
        f->chunks[w->index].state = here ? CHUNK_HERE : CHUNK_MISSING;
        read += c->size;
    }
    return status_ok();
}

static struct status work_finish(struct image_fetch *f, struct work *w)
{
    struct digest actual;
    TRY(digester_finish(&f->whole, &actual));
    TRY(image_file_finish(f->config.folder, &f->id, &actual, &w->msg));
    image_sharing_offer(f->config.folder, &f->id, &f->map);
    return status_ok();
}

static void on_work(uv_work_t *work)
{
    struct work *w = work->data;
    struct image_fetch *f = w->fetch;
    switch (w->kind) {
    case WORK_PREPARE:
        w->status = work_prepare(f, w);
        break;
    case WORK_REUSE:
        w->status = work_reuse(f, w);
        break;
    case WORK_PUT:
        w->status = chunk_put(f, w);
        break;
    case WORK_HASH:
        w->status = image_file_hash_part(f->config.folder, &f->id, f->hashed_bytes, w->offset,
                                         &f->whole, &w->msg);
        break;
    case WORK_FINISH:
    case WORK_KINDS:
        w->status = work_finish(f, w);
        break;
    }
}

/* ---- On the loop ---- */

static void fail(struct image_fetch *f, struct status s, const char *message)
{
    if (status_is_ok(f->failed)) {
        f->failed =
            status_fail(&f->why, s.code, "%s", s.code == STATUS_NOMEM ? "out of memory" : message);
    }
}

static void on_work_done(uv_work_t *work, int status);

static void work_start(struct image_fetch *f, const struct work *how, struct bytes data)
{
    struct work *w = mem_alloc(sizeof *w);
    if (w != NULL) {
        *w = *how;
    }
    if (w == NULL || !status_is_ok(buffer_append(&w->data, data.data, data.size))) {
        mem_free(w);
        fail(f, status_of(STATUS_NOMEM), "");
        return;
    }
    w->fetch = f;
    w->work.data = w;
    CHECK(uv_queue_work(f->config.loop, &w->work, on_work, on_work_done) == 0);
    f->running[w->kind]++;
    f->works++;
}

static void step_start(struct image_fetch *f, enum work_kind kind, uint64_t offset)
{
    if (f->running[kind] == 0) {
        const struct work w = {.kind = kind, .index = f->looked, .offset = offset};
        work_start(f, &w, (struct bytes){0});
    }
}

static bool agent_ask(struct image_fetch *f, uint32_t index, uint64_t ticket)
{
    const struct image_env *env = &f->config.env;
    const struct image_chunk *c = &f->map.chunks[index];
    const struct pair source = {.key = f->source, .value = f->address};
    /* An older agent reads only the number, and has no chunk UINT32_MAX. */
    const struct image_get question = {.image = f->id,
                                       .chunk = f->map.by_content ? UINT32_MAX : index,
                                       .offset = c->offset,
                                       .size = (uint32_t)c->size};
    return f->source[0] != '\0' &&
           status_is_ok(env->ask_agent(env->data, &source, &question, ticket));
}

static void ask(struct image_fetch *f, uint32_t index)
{
    const struct image_env *env = &f->config.env;
    const uint64_t ticket = f->config.number << TICKET_INDEX_BITS | index;
    const bool list = index >= TICKET_LISTS;
    if (list) {
        f->list_asked[index - TICKET_LISTS] = true;
    } else {
        f->chunks[index] = (struct chunk_progress){CHUNK_ASKED, agent_ask(f, index, ticket)};
        f->asked++;
    }
    if (list || !f->chunks[index].of_agent) {
        const struct digest *d =
            list ? &f->lists[index - TICKET_LISTS] : &f->map.chunks[index].digest;
        /* A whole window fails at a scheduler that lacks the image, and goes to the leader. */
        const uint32_t turn = f->turn > 0 && f->turn <= IMAGE_STORE_WINDOW ? 1 : f->turn;
        const struct status s = env->ask(env->data, d, ticket, turn);
        if (!status_is_ok(s)) {
            fail(f, s, "no scheduler to fetch it from");
        }
    }
}

/* The answer did not help: another scheduler is asked, after an agent the first one. */
static void ask_again(struct image_fetch *f, uint32_t index, struct status why, const char *message)
{
    if (index < TICKET_LISTS && f->chunks[index].of_agent) {
        if (f->source[0] != '\0') {
            LOG_WARN("cannot fetch an image from another agent; trying the schedulers",
                     LOG_STR("node", f->source), LOG_STR("why", message));
            f->source[0] = '\0';
        }
    } else if (++f->failures > IMAGE_STORE_TRIES_MAX) {
        fail(f, why, message);
        return;
    } else {
        f->turn = f->turn % IMAGE_STORE_TRIES_MAX + 1;
    }
    ask(f, index);
}

static void lists_ask(struct image_fetch *f)
{
    const uint32_t count = image_map_lists(&f->map), came = count - f->lists_left;
    while (status_is_ok(f->failed) && f->next < count && f->next - came < IMAGE_STORE_WINDOW) {
        ask(f, TICKET_LISTS + f->next++);
    }
}

static void chunks_go_on(struct image_fetch *f)
{
    if (f->looked < f->map.count &&
        f->map.chunks[f->looked].offset < f->hashed_bytes + AHEAD_BYTES) {
        step_start(f, WORK_REUSE, 0);
    }
    for (; status_is_ok(f->failed) && f->next < f->looked &&
           f->asked + f->running[WORK_PUT] < IMAGE_STORE_WINDOW;
         f->next++) {
        if (f->chunks[f->next].state == CHUNK_MISSING) {
            ask(f, f->next);
        }
    }
    while (f->complete < f->looked && f->chunks[f->complete].state == CHUNK_HERE) {
        f->complete++;
    }
    const uint64_t end =
        f->complete < f->map.count ? f->map.chunks[f->complete].offset : f->map.bytes;
    if (f->hashed_bytes == f->map.bytes) {
        step_start(f, WORK_FINISH, 0);
    } else if (end - f->hashed_bytes >= SLICE_BYTES) {
        step_start(f, WORK_HASH, f->hashed_bytes + SLICE_BYTES);
    } else if (end == f->map.bytes) {
        step_start(f, WORK_HASH, end);
    }
}

static void fetch_free(struct image_fetch *f)
{
    image_map_close(&f->map);
    image_sharing_close(&f->sharing);
    digester_close(&f->whole);
    cleanup_close(&f->reserve_fd);
    mem_free(f->chunks);
    mem_free(f);
}

/* May free the fetch. */
static void go_on(struct image_fetch *f)
{
    if (status_is_ok(f->failed) && !f->finished) {
        if (f->lists_left > 0) {
            lists_ask(f);
        } else if (!f->prepared) {
            step_start(f, WORK_PREPARE, 0);
        } else {
            chunks_go_on(f);
        }
    }
    if (f->works == 0 && (f->finished || !status_is_ok(f->failed))) {
        const struct image_fetch_config config = f->config;
        const struct status s = f->failed;
        const struct errmsg why = f->why;
        fetch_free(f);
        config.done(config.data, s, why.text);
    }
}

static void work_take(struct image_fetch *f, const struct work *w)
{
    if (w->kind == WORK_PREPARE) {
        f->prepared = true;
        f->next = 0;
    } else if (w->kind == WORK_REUSE) {
        for (; f->looked < w->index; f->looked++) {
            const bool here = f->chunks[f->looked].state == CHUNK_HERE;
            f->reused += here;
            f->here_bytes += here ? f->map.chunks[f->looked].size : 0;
        }
    } else if (w->kind == WORK_PUT) {
        f->chunks[w->index].state = CHUNK_HERE;
        f->given += f->chunks[w->index].of_agent;
        f->here_bytes += f->map.chunks[w->index].size;
        f->failures = 0;
    } else if (w->kind == WORK_HASH) {
        f->hashed_bytes = w->offset;
    } else {
        char hex[DIGEST_STRING_BYTES];
        digest_format(&f->id, hex);
        LOG_INFO("image fetched", LOG_STR("digest", hex), LOG_UINT("chunks", f->map.count),
                 LOG_UINT("from_agents", f->given), LOG_UINT("reused", f->reused));
        f->finished = true;
    }
}

static void on_work_done(uv_work_t *work, int status)
{
    struct work *w = work->data;
    struct image_fetch *f = w->fetch;
    (void)status;
    f->running[w->kind]--;
    f->works--;
    if (w->kind == WORK_PUT && w->status.code == STATUS_CORRUPT && status_is_ok(f->failed)) {
        ask_again(f, w->index, w->status, w->msg.text);
    } else if (!status_is_ok(w->status)) {
        fail(f, w->status, w->msg.text);
    } else {
        work_take(f, w);
    }
    buffer_close(&w->data);
    mem_free(w);
    go_on(f);
}

static void list_take(struct image_fetch *f, uint32_t k, struct bytes data)
{
    struct digest actual;
    if (!status_is_ok(digest_of(&data, 1, &actual)) || digest_compare(&actual, &f->lists[k]) != 0) {
        ask_again(f, TICKET_LISTS + k, status_of(STATUS_CORRUPT),
                  "a chunk list of the image has the wrong digest");
        return;
    }
    f->failures = 0;
    if (!status_is_ok(image_map_take_list(&f->map, k, data)) ||
        (--f->lists_left == 0 && !status_is_ok(image_map_finish(&f->map)))) {
        fail(f, status_of(STATUS_CORRUPT), "a chunk list does not match the image's size");
    }
}

/* False for an answer to no open question. */
static bool question_close(struct image_fetch *f, uint32_t index)
{
    if (index >= TICKET_LISTS) {
        const uint32_t k = index - TICKET_LISTS;
        if (k >= image_map_lists(&f->map) || !f->list_asked[k]) {
            return false;
        }
        f->list_asked[k] = false;
        return true;
    }
    if (index >= f->looked || f->chunks[index].state != CHUNK_ASKED) {
        return false;
    }
    f->chunks[index].state = CHUNK_WRITING;
    f->asked--;
    return true;
}

bool image_fetch_has_space(const struct image_fetch *f)
{
    return f->prepared || f->running[WORK_PREPARE] > 0;
}

uint64_t image_fetch_number(uint64_t ticket)
{
    return ticket >> TICKET_INDEX_BITS;
}

void image_fetch_answer(struct image_fetch *f, uint64_t ticket, struct status status,
                        struct bytes data, const char *message)
{
    const uint32_t index = (uint32_t)(ticket & ((1 << TICKET_INDEX_BITS) - 1));
    if (!status_is_ok(f->failed) || !question_close(f, index)) {
        return;
    }
    if (!status_is_ok(status)) {
        ask_again(f, index, status, message);
    } else if (index >= TICKET_LISTS) {
        list_take(f, index - TICKET_LISTS, data);
    } else {
        work_start(f, &(struct work){.kind = WORK_PUT, .index = index}, data);
    }
    go_on(f);
}

uint64_t image_fetch_done_bytes(const struct image_fetch *f)
{
    return (f->here_bytes + f->hashed_bytes) / 2;
}

struct status image_fetch_start(struct image_fetch **out, const struct image_fetch_config *config,
                                const struct image_wanted *wanted, struct errmsg *msg)
{
    const struct pair *source = wanted->source;
    struct image_fetch *f = mem_zalloc(1, sizeof *f);
    if (f == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    f->config = *config;
    f->reserve_fd = -1;
    f->id = wanted->digest;
    if (source != NULL && strlen(source->key) < sizeof f->source &&
        strlen(source->value) < sizeof f->address) {
        (void)snprintf(f->source, sizeof f->source, "%s", source->key);
        (void)snprintf(f->address, sizeof f->address, "%s", source->value);
    }
    const struct status opened = image_map_open(&f->map, &wanted->lists);
    f->chunks = status_is_ok(opened) ? mem_zalloc(f->map.count, sizeof *f->chunks) : NULL;
    if (f->chunks == NULL) {
        fail(f, status_is_ok(opened) ? status_of(STATUS_NOMEM) : opened, "its lists are not known");
    } else {
        memcpy(f->lists, wanted->lists.digests.data, wanted->lists.digests.size);
        f->lists_left = image_map_lists(&f->map);
        lists_ask(f);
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
    go_on(f);
}
