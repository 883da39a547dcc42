/* Chunks of an image as schedulers give them on links, in any order, whole or not, and more often
 * than they were asked for. Steps: u8 kind | u8 which request. Each waiter is told once. The image
 * is complete only once each chunk has come intact, and it is noise that cannot be mounted. */
#include "agent/artifact/image_file.h"
#include "agent/artifact/image_store.h"
#include "common/check.h"
#include "common/function/package.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "tests/lib/fuzz_folder.h"

#include <string.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    CHUNKS = 3,
    LAST_BYTES = 1000,
    BYTES = (CHUNKS - 1) * IMAGE_CHUNK_BYTES + LAST_BYTES,
    LIST = CHUNKS, /* the number of the chunk that lists the others */
    WAITS = 4,
    ASKED_MAX = 64,
    STEPS_MAX = 60,
};

enum step { STEP_RIGHT, STEP_OTHER, STEP_CUT, STEP_FAILED, STEP_GET, STEP_FORGET, STEP_COUNT_ };

struct world {
    uv_loop_t loop;
    struct image_store *store;
    struct digest digests[CHUNKS + 1];
    struct {
        uint64_t ticket;
        uint32_t chunk;
    } asked[ASKED_MAX]; /* the last ones, answered or not */
    unsigned asked_count;
    struct image_wait waits[WAITS];
    bool waiting[WAITS];
    bool has_come[CHUNKS + 1]; /* intact */
};

static const struct digest image = {{'f', 'u', 'z', 'z'}};

static struct bytes content_of(const struct world *w, uint32_t chunk)
{
    static uint8_t content[IMAGE_CHUNK_BYTES];
    if (chunk == LIST) {
        return bytes_of(w->digests, CHUNKS * sizeof w->digests[0]);
    }
    content[0] = (uint8_t)chunk;
    return bytes_of(content, chunk + 1 < CHUNKS ? IMAGE_CHUNK_BYTES : LAST_BYTES);
}

/* ---- What the store asks ---- */

static void asked_add(struct world *w, uint64_t ticket, uint32_t chunk)
{
    CHECK(chunk <= LIST);
    w->asked[w->asked_count % ASKED_MAX].ticket = ticket;
    w->asked[w->asked_count++ % ASKED_MAX].chunk = chunk;
}

static struct status env_ask(void *data, const struct digest *digest, uint64_t ticket,
                             uint32_t turn)
{
    struct world *w = data;
    uint32_t chunk = 0;
    CHECK(turn <= IMAGE_STORE_TRIES_MAX);
    while (digest_compare(digest, &w->digests[chunk]) != 0) {
        CHECK(++chunk <= LIST);
    }
    asked_add(w, ticket, chunk);
    return status_ok();
}

static void on_done(void *data, struct status s, const char *message)
{
    bool *waiting = data;
    CHECK(*waiting && !status_is_ok(s) && message[0] != '\0');
    *waiting = false;
}

/* ---- Steps ---- */

static void step_get(struct world *w, uint8_t n)
{
    static const struct pair source = {.key = "n2", .value = "127.0.0.1:1"};
    const struct image_wanted wanted = {
        .digest = image,
        .lists = {BYTES, 0, bytes_of(&w->digests[LIST], DIGEST_BYTES)},
        .source = n < 128 ? &source : nullptr};
    struct errmsg msg = {""};
    bool here = false;
    n %= WAITS;
    if (w->waiting[n]) {
        return;
    }
    w->waits[n] = (struct image_wait){.done = on_done, .data = &w->waiting[n]};
    w->waiting[n] = true;
    struct status s = image_store_get(w->store, &wanted, &w->waits[n], &here, &msg);
    CHECK(!here && (status_is_ok(s) || msg.text[0] != '\0'));
    w->waiting[n] = status_is_ok(s);
}

static void step_answer(struct world *w, enum step kind, uint8_t n)
{
    unsigned count = w->asked_count < ASKED_MAX ? w->asked_count : ASKED_MAX;
    if (count == 0) {
        return;
    }
    uint32_t chunk = w->asked[n % count].chunk;
    struct bytes bytes = content_of(w, kind == STEP_OTHER ? (chunk + 1) % (LIST + 1) : chunk);
    bytes.size = kind == STEP_CUT ? bytes.size - 1 : bytes.size;
    w->has_come[chunk] = w->has_come[chunk] || kind == STEP_RIGHT;
    struct status s = status_of(kind == STEP_FAILED ? STATUS_NOT_FOUND : STATUS_OK);
    image_store_chunk(w->store, w->asked[n % count].ticket, s,
                      status_is_ok(s) ? bytes : bytes_of(nullptr, 0), status_is_ok(s) ? "" : "no");
}

static void step(struct world *w, enum step kind, uint8_t n)
{
    if (kind == STEP_GET) {
        step_get(w, n);
    } else if (kind != STEP_FORGET) {
        step_answer(w, kind, n);
    } else if (w->waiting[n % WAITS]) {
        image_store_forget(w->store, &image, &w->waits[n % WAITS]);
        w->waiting[n % WAITS] = false;
    }
    (void)uv_run(&w->loop, UV_RUN_DEFAULT); /* until the pool has nothing to do */
    for (uint32_t chunk = 0; chunk <= LIST; chunk++) {
        CHECK(w->has_come[chunk] || !image_store_has(w->store, &image));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world w = {.asked_count = 0};
    struct reader in = reader_of(bytes_of(data, size));
    const struct image_env env = {.data = &w, .ask = env_ask};
    char folder[FUZZ_FOLDER_BYTES];
    struct errmsg msg = {""};
    log_open("fuzz", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    fuzz_folder_make(folder);
    for (uint32_t i = 0; i <= LIST; i++) {
        const struct bytes part = content_of(&w, i);
        CHECK(status_is_ok(digest_of(&part, 1, &w.digests[i])));
    }
    CHECK(uv_loop_init(&w.loop) == 0);
    CHECK(status_is_ok(image_store_open(&w.store, &w.loop, folder, 2 * BYTES, &env, &msg)));
    step_get(&w, 0);
    for (unsigned i = 0; i < STEPS_MAX && in.rest.size >= 2; i++) {
        enum step kind = reader_u8(&in) % STEP_COUNT_;
        step(&w, kind, reader_u8(&in));
    }
    image_store_close(w.store);
    CHECK(uv_run(&w.loop, UV_RUN_DEFAULT) == 0);
    CHECK(uv_loop_close(&w.loop) == 0);
    CHECK(status_is_ok(package_remove(folder, &msg)));
    return 0;
}
