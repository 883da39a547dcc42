/* What the files of a snapshot store say. The first byte tells what the rest is: the inside of a
 * manifest, of an index or of a working set, or a whole file, sealed under the secret that is given
 * here (mutation cannot make one; the corpus holds some). */
#include "agent/snapshot/store/records.h"
#include "common/check.h"
#include "common/mem.h"

#include <openssl/err.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What was decoded can be used, and written again. */
static void manifest_use(const struct store_secret *secret, struct snapshot_manifest *m)
{
    static const struct file_id id = {{1}};
    struct snapshot_manifest back = {};
    struct buffer file = {};
    struct errmsg msg = {""};
    for (size_t i = 0; i < m->chunks_count; i++) {
        const struct stored_chunk *c = &m->chunks[i];
        size_t bytes = snapshot_place_bytes(&m->info, c->place);
        CHECK(c->pack < m->packs_count && bytes > 0 && bytes <= SNAPSHOT_CHUNK_BYTES);
    }
    CHECK(status_is_ok(snapshot_manifest_seal(secret, &id, m, &file, &msg)));
    CHECK(status_is_ok(
        snapshot_manifest_open(secret, &id, bytes_of(file.data, file.size), &back, &msg)));
    CHECK(back.chunks_count == m->chunks_count && back.packs_count == m->packs_count);
    CHECK(digest_compare(&back.info.name, &m->info.name) == 0);
    buffer_close(&file);
    snapshot_manifest_close(&back);
    snapshot_manifest_close(m);
}

/* A working set that was recorded, which another store of the same secret may have written; 'P' is
 * a whole file. */
static struct status ranges_read(const struct store_secret *secret, uint8_t kind, struct bytes from,
                                 struct errmsg *msg)
{
    static const struct file_id id = {{1}};
    struct snapshot_range *ranges = nullptr;
    struct buffer file = {};
    size_t wanted = from.size / sizeof *ranges, count = 0;
    struct bytes bytes = from;
    if (kind == 'p') {
        struct snapshot_range *list = mem_must(mem_dup(from.data, from.size));
        CHECK(status_is_ok(ranges_seal(secret, &id, list, wanted, &file)));
        bytes = bytes_of(file.data, file.size);
        mem_free(list);
    }
    struct status s = ranges_open(secret, &id, bytes, &ranges, &count);
    CHECK(kind != 'p' || status_is_ok(s) == (wanted <= SNAPSHOT_RANGES_MAX));
    CHECK(kind != 'p' || !status_is_ok(s) || count == wanted);
    mem_free(ranges);
    buffer_close(&file);
    return status_is_ok(s) ? s : status_fail(msg, s.code, "%s", status_text(s.code));
}

static struct status records_read(const struct store_secret *secret, uint8_t kind,
                                  struct bytes from, struct errmsg *msg)
{
    struct snapshot_manifest m = {};
    struct index_row *rows = nullptr;
    size_t count = 0;
    struct status s;
    if (kind == 'p' || kind == 'P') {
        return ranges_read(secret, kind, from, msg);
    }
    if (kind == 'm' || kind == 'M') {
        s = kind == 'm' ? snapshot_manifest_decode(from, &m, msg)
                        : snapshot_manifest_open(secret, nullptr, from, &m, msg);
        if (status_is_ok(s)) {
            manifest_use(secret, &m);
        }
        return s;
    }
    s = kind == 'i' ? index_decode(from, &rows, &count, msg)
                    : index_open(secret, from, &rows, &count, msg);
    CHECK(count <= SNAPSHOT_STORE_RECORDS_MAX);
    mem_free(rows);
    return s;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct seal_key key = {{'f', 'u', 'z', 'z'}};
    struct store_secret secret = {.id = "fuzz"};
    struct errmsg msg = {""};
    CHECK(status_is_ok(snapshot_keys_derive(&key, &secret.keys)));
    if (size > 0) {
        struct status s = records_read(&secret, data[0], bytes_of(data + 1, size - 1), &msg);
        CHECK(status_is_ok(s) || msg.text[0] != '\0');
    }
    CHECK(ERR_peek_error() == 0);
    return 0;
}
