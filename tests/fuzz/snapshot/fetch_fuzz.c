/* A memory snapshot that comes from another agent, which has the same secret and may seal whatever
 * it likes: what arrives whole can be opened, verified and given to the next agent; what does not
 * leaves nothing.
 *
 *     u32 bytes of state | u32 KiB of memory | u8 chunks | u16 place of each
 *     then steps: u8 kind | u8 number of a chunk */
#include "agent/snapshot/store/fetch.h"
#include "agent/snapshot/store/records.h"
#include "common/check.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "tests/lib/fuzz_folder.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { CHUNKS_MAX = 6, STEPS_MAX = 24, STORE_BYTES = 16 << 20, MADE_MS = 1700000000 };

enum step { STEP_NEXT, STEP_RIGHT, STEP_OTHER, STEP_CUT, STEP_PLAIN, STEP_COMMIT, STEP_COUNT_ };

struct world {
    struct snapshot_store *store;
    struct store_secret secret;
    struct chunk_sealer *sealer;
    struct chunk_checker *checker;
    uint8_t *content; /* of each chunk, as far as it reaches: all the same but for the first byte */
    struct snapshot_manifest manifest;
    struct snapshot_fetch *fetch;
};

static const struct snapshot_secret secret = {.bytes = {'f', 'u', 'z', 'z'}, .id = "fuzz"};

static struct bytes content_of(const struct world *w, uint32_t number)
{
    w->content[0] = (uint8_t)(number + 1);
    return bytes_of(w->content,
                    snapshot_place_bytes(&w->manifest.info, w->manifest.chunks[number].place));
}

/* The other agent's manifest. Its chunks have the names of their content, where they have one. */
static void manifest_read(struct world *w, struct reader *in)
{
    static const struct snapshot_key key = {.format = "1", .code = "fuzz"};
    struct snapshot_manifest *m = &w->manifest;
    struct errmsg msg = {""};
    m->info = (struct snapshot_info){.key = key,
                                     .facts = {.function = {"f"}, .node = {"n1"}},
                                     .made_ms = MADE_MS,
                                     .state_bytes = reader_u32(in),
                                     .memory_bytes = (uint64_t)reader_u32(in) << 10};
    CHECK(status_is_ok(snapshot_key_digest(&key, &m->info.name, &msg)));
    m->packs = mem_must(mem_zalloc(1, sizeof m->packs[0]));
    m->packs_count = 1;
    m->chunks = mem_must(mem_zalloc(CHUNKS_MAX, sizeof m->chunks[0]));
    m->chunks_count = reader_u8(in) % (CHUNKS_MAX + 1);
    for (uint32_t i = 0; i < m->chunks_count; i++) {
        struct stored_chunk *c = &m->chunks[i];
        c->place = reader_u16(in);
        c->offset = (uint64_t)i * CHUNK_ALIGN;
        c->size = CHUNK_SEALED_BYTES_MIN;
        if (c->place < snapshot_places(&m->info)) {
            CHECK(status_is_ok(chunk_name_of(&w->secret.keys, content_of(w, i), &c->name)));
        }
    }
}

static bool fetch_begin(struct world *w)
{
    static const struct file_id id = {{1}};
    struct buffer file = {};
    struct errmsg msg = {""};
    CHECK(status_is_ok(snapshot_manifest_seal(&w->secret, &id, &w->manifest, &file, &msg)));
    struct status s =
        snapshot_fetch_open(&w->fetch, w->store, bytes_of(file.data, file.size), &msg);
    CHECK(status_is_ok(s) || msg.text[0] != '\0');
    buffer_close(&file);
    return status_is_ok(s);
}

static void chunk_send(struct world *w, enum step kind, uint8_t number)
{
    uint32_t count = (uint32_t)w->manifest.chunks_count, of = number;
    struct buffer sealed = {};
    struct errmsg msg = {""};
    if (count > 0) {
        of = kind == STEP_OTHER ? (number + 1U) % count : number % count;
        CHECK(status_is_ok(
            chunk_seal(w->sealer, &w->manifest.chunks[of].name, content_of(w, of), &sealed)));
    }
    struct bytes bytes = bytes_of(sealed.data, sealed.size);
    bytes.size = kind == STEP_CUT ? bytes.size * number / (UINT8_MAX + 1) : bytes.size;
    bytes = kind == STEP_PLAIN ? bytes_of(w->content, number) : bytes;
    struct checked_chunk checked;
    struct status s = snapshot_fetch_check(w->fetch, w->checker, number, bytes, &checked, &msg);
    if (status_is_ok(s)) {
        s = snapshot_fetch_put(w->fetch, &checked, &msg);
    }
    CHECK(status_is_ok(s) || msg.text[0] != '\0');
    CHECK(status_is_ok(s) == (kind == STEP_RIGHT && number < count) ||
          (kind == STEP_OTHER && count == 1));
    buffer_close(&sealed);
}

/* It can be used here, and given away. */
static void use(const struct world *w)
{
    const struct digest *name = &w->manifest.info.name;
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct buffer out = {};
    struct errmsg msg = {""};
    CHECK(status_is_ok(snapshot_store_verify(w->store, name, nullptr, &msg)));
    CHECK(status_is_ok(snapshot_store_get(w->store, name, nullptr, &c, &msg)));
    CHECK(c.state.size == w->manifest.info.state_bytes);
    snapshot_content_close(&c);
    CHECK(
        status_is_ok(snapshot_store_manifest(w->store, name, 0, SNAPSHOT_CHUNK_BYTES, &out, &msg)));
    for (size_t i = 0; i < w->manifest.chunks_count; i++) {
        CHECK(status_is_ok(snapshot_store_chunk(w->store, name, i, &out, &msg)));
    }
    buffer_close(&out);
}

static void step(struct world *w, enum step kind, uint8_t number, bool *arrived)
{
    struct errmsg msg = {""};
    uint32_t first = 0;
    if (kind == STEP_NEXT) {
        uint32_t count = snapshot_fetch_missing(w->fetch, number, &first);
        CHECK(count <= number && first + count <= w->manifest.chunks_count);
    } else if (kind == STEP_COMMIT) {
        bool whole = snapshot_fetch_missing(w->fetch, 1, &first) == 0;
        struct status s = snapshot_fetch_commit(w->fetch, &msg);
        CHECK(status_is_ok(s) == whole && (whole || msg.text[0] != '\0'));
        *arrived = whole;
    } else {
        chunk_send(w, kind, number);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world w = {.secret = {.id = "fuzz"}};
    struct reader in = reader_of(bytes_of(data, size));
    char around[FUZZ_FOLDER_BYTES], folder[FUZZ_FOLDER_BYTES + 8];
    struct errmsg msg = {""};
    struct seal_key key;
    fuzz_folder_make(around);
    (void)snprintf(folder, sizeof folder, "%s/store", around);
    const struct snapshot_store_options options = {
        .folder = folder, .bytes_max = STORE_BYTES, .secret = &secret, .threads = 1};
    CHECK(status_is_ok(snapshot_store_open(&w.store, &options, &msg)));
    memcpy(key.v, secret.bytes, sizeof key.v);
    CHECK(status_is_ok(snapshot_keys_derive(&key, &w.secret.keys)));
    w.sealer = mem_must(chunk_sealer_new());
    w.checker = mem_must(chunk_checker_new());
    w.content = mem_must(mem_zalloc(1, SNAPSHOT_CHUNK_BYTES));
    manifest_read(&w, &in);
    bool arrived = false;
    if (fetch_begin(&w)) {
        for (unsigned i = 0; i < STEPS_MAX && in.rest.size >= 2 && !arrived; i++) {
            enum step kind = reader_u8(&in) % STEP_COUNT_;
            step(&w, kind, reader_u8(&in), &arrived);
        }
        snapshot_fetch_close(w.fetch);
    }
    struct snapshot_info info;
    CHECK(status_is_ok(snapshot_store_find(w.store, &w.manifest.info.name, &info)) == arrived);
    if (arrived) {
        use(&w);
    }
    snapshot_manifest_close(&w.manifest);
    chunk_sealer_free(w.sealer);
    chunk_checker_free(w.checker);
    mem_free(w.content);
    snapshot_store_close(w.store);
    CHECK(status_is_ok(package_remove(around, &msg)));
    return 0;
}
