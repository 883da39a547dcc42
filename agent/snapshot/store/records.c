#include "agent/snapshot/store/records.h"

#include "common/check.h"
#include "common/hex.h"
#include "common/mem.h"

#include <openssl/err.h>
#include <openssl/rand.h>
#include <stdcountof.h>
#include <string.h>

enum {
    MAGIC_INDEX = 0x69736b73,    /* "sksi" */
    MAGIC_MANIFEST = 0x6d736b73, /* "sksm" */
    MAGIC_PAGES = 0x70736b73,    /* "sksp" */
    VERSION = 1
};

static struct status no_memory(struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* ---- File ids ---- */

struct status file_id_make(struct file_id *out)
{
    bool made = RAND_bytes(out->v, sizeof out->v) == 1;
    ERR_clear_error();
    return status_of(made ? STATUS_OK : STATUS_IO);
}

void file_id_format(const struct file_id *id, char out[FILE_ID_STRING_BYTES])
{
    hex_format(bytes_of(id->v, sizeof id->v), out);
}

bool file_id_parse(const char *text, struct file_id *out)
{
    struct file_id id = {};
    if (!hex_parse(text, id.v, sizeof id.v, nullptr)) {
        return false;
    }
    *out = id;
    return true;
}

bool file_id_equal(const struct file_id *a, const struct file_id *b)
{
    return memcmp(a->v, b->v, sizeof a->v) == 0;
}

/* ---- What a snapshot is ---- */

size_t snapshot_place_bytes(const struct snapshot_info *i, uint32_t place)
{
    uint32_t states = snapshot_state_places(i);
    uint64_t all = place < states ? i->state_bytes : i->memory_bytes;
    uint64_t at = (uint64_t)(place < states ? place : place - states) * SNAPSHOT_CHUNK_BYTES;
    CHECK(at < all);
    return all - at < SNAPSHOT_CHUNK_BYTES ? (size_t)(all - at) : SNAPSHOT_CHUNK_BYTES;
}

static struct status text_put(struct buffer *out, const char *text)
{
    return buffer_put_blob(out, bytes_of(text, strlen(text)));
}

static struct status info_put(struct buffer *out, const struct snapshot_info *i, struct errmsg *msg)
{
    struct buffer json = {};
    struct status s = snapshot_key_encode(&i->key, &json, msg);
    if (status_is_ok(s)) {
        s = buffer_put_blob(out, bytes_of(json.data, json.size));
    }
    buffer_close(&json);
    TRY(s);
    TRY(text_put(out, i->facts.function.text));
    TRY(text_put(out, i->facts.node.text));
    TRY(buffer_put_u8(out, (uint8_t)i->offer));
    TRY(text_put(out, i->reason));
    const uint64_t numbers[] = {i->quarantined_ms, i->made_ms,      i->used_ms,   i->uses,
                                i->state_bytes,    i->memory_bytes, i->raw_bytes, i->stored_bytes};
    for (size_t k = 0; k < countof(numbers); k++) {
        TRY(buffer_put_u64(out, numbers[k]));
    }
    return status_ok();
}

/* Of a function or a node. */
static bool name_read(struct reader *r, struct name *out)
{
    struct bytes text = reader_blob(r, NAME_BYTES_MAX);
    return !r->failed &&
           status_is_ok(qname_parse("name", (const char *)text.data, text.size, out, nullptr));
}

static struct status info_read(struct reader *r, struct snapshot_info *out, struct errmsg *msg)
{
    struct bytes key = reader_blob(r, SNAPSHOT_KEY_JSON_BYTES_MAX);
    if (r->failed) {
        return status_fail(msg, STATUS_CORRUPT, "truncated");
    }
    if (!status_is_ok(snapshot_key_decode(key, &out->key, msg))) {
        return status_of(STATUS_CORRUPT);
    }
    TRY(snapshot_key_digest(&out->key, &out->name, msg));
    bool named = name_read(r, &out->facts.function) && name_read(r, &out->facts.node);
    uint8_t offer = reader_u8(r);
    struct bytes reason = reader_blob(r, sizeof out->reason - 1);
    uint64_t *const numbers[] = {&out->quarantined_ms, &out->made_ms,     &out->used_ms,
                                 &out->uses,           &out->state_bytes, &out->memory_bytes,
                                 &out->raw_bytes,      &out->stored_bytes};
    for (size_t k = 0; k < countof(numbers); k++) {
        *numbers[k] = reader_u64(r);
    }
    if (r->failed || !named || offer > SNAPSHOT_STORE_QUARANTINED ||
        out->state_bytes > SNAPSHOT_STORE_STATE_BYTES_MAX ||
        out->memory_bytes > SNAPSHOT_STORE_MEMORY_BYTES_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "invalid value");
    }
    out->offer = (enum snapshot_offer)offer;
    if (reason.size > 0) {
        memcpy(out->reason, reason.data, reason.size);
    }
    out->reason[reason.size] = '\0';
    return status_ok();
}

/* ---- The head of both files ---- */

static struct status head_put(const struct store_secret *secret, uint32_t magic, struct buffer *out)
{
    TRY(buffer_put_u32(out, magic));
    TRY(buffer_put_u32(out, VERSION));
    return text_put(out, secret->id);
}

/* *secret becomes the one that the file was sealed under. */
static struct status head_read(const struct store_secret **secret, uint32_t magic, struct reader *r,
                               struct errmsg *msg)
{
    uint32_t found = reader_u32(r);
    uint32_t version = reader_u32(r);
    struct bytes id = reader_blob(r, SNAPSHOT_SECRET_ID_BYTES - 1);
    if (r->failed || found != magic) {
        return status_fail(msg, STATUS_CORRUPT, "wrong file type, or damaged");
    }
    if (version != VERSION) {
        return status_fail(msg, STATUS_UNSUPPORTED, "of version %u; this program knows %d", version,
                           VERSION);
    }
    for (const struct store_secret *s = *secret; s != nullptr; s = s->older) {
        if (bytes_equal(id, bytes_of(s->id, strlen(s->id)))) {
            *secret = s;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_DENIED, "encrypted with a different secret than %s",
                       (*secret)->id);
}

/* Appends plain, sealed. */
static struct status seal_one(const struct seal_key *key, struct bytes aad, struct bytes plain,
                              struct buffer *out)
{
    struct sealer *sealer = sealer_new();
    if (sealer == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    struct status s = sealer_seal(sealer, 0, key, aad, plain, out);
    sealer_free(sealer);
    return s;
}

static struct status open_one(const struct seal_key *key, struct bytes aad, struct bytes sealed,
                              struct buffer *out, struct errmsg *msg)
{
    struct sealer *sealer = sealer_new();
    if (sealer == nullptr) {
        return no_memory(msg);
    }
    struct status s = sealer_open(sealer, key, aad, sealed, out);
    sealer_free(sealer);
    return status_is_ok(s)
               ? s
               : status_fail(msg, s.code, "%s",
                             s.code == STATUS_NOMEM ? "out of memory"
                                                    : "damaged, or copied from another location");
}

/* ---- Manifests ---- */

void snapshot_manifest_close(struct snapshot_manifest *m)
{
    if (m->chunks != nullptr) {
        mem_wipe(m->chunks, m->chunks_count * sizeof m->chunks[0]);
    }
    mem_free(m->chunks);
    mem_free(m->packs);
    *m = (struct snapshot_manifest){};
}

static struct status manifest_encode(const struct snapshot_manifest *m, struct buffer *out,
                                     struct errmsg *msg)
{
    TRY(info_put(out, &m->info, msg));
    TRY(buffer_put_u32(out, (uint32_t)m->packs_count));
    TRY(buffer_append(out, m->packs, m->packs_count * sizeof m->packs[0]));
    TRY(buffer_put_u32(out, (uint32_t)m->chunks_count));
    for (size_t i = 0; i < m->chunks_count; i++) {
        const struct stored_chunk *c = &m->chunks[i];
        TRY(buffer_put_u32(out, c->place));
        TRY(buffer_put_u32(out, c->pack));
        TRY(buffer_put_u32(out, c->size));
        TRY(buffer_put_u64(out, c->offset));
        TRY(buffer_append(out, c->name.id.v, sizeof c->name.id.v));
        TRY(buffer_append(out, c->name.key.v, sizeof c->name.key.v));
    }
    return status_ok();
}
enum { CHUNK_ROW_BYTES = 3 * 4 + 8 + DIGEST_BYTES + (int)SEAL_KEY_BYTES };

static void chunk_read(struct reader *r, struct stored_chunk *c)
{
    c->place = reader_u32(r);
    c->pack = reader_u32(r);
    c->size = reader_u32(r);
    c->offset = reader_u64(r);
    struct bytes id = reader_bytes(r, sizeof c->name.id.v);
    struct bytes key = reader_bytes(r, sizeof c->name.key.v);
    if (!r->failed) {
        memcpy(c->name.id.v, id.data, id.size);
        memcpy(c->name.key.v, key.data, key.size);
    }
}

static bool chunk_is_possible(const struct snapshot_manifest *m, size_t index)
{
    const struct stored_chunk *c = &m->chunks[index];
    return c->place < snapshot_places(&m->info) &&
           (index == 0 || c->place > m->chunks[index - 1].place) && c->pack < m->packs_count &&
           c->size >= CHUNK_SEALED_BYTES_MIN && c->size <= CHUNK_SEALED_BYTES_MAX &&
           c->offset % CHUNK_ALIGN == 0 && c->offset < PACK_BYTES_MAX;
}

static struct status lists_read(struct reader *r, struct snapshot_manifest *m, struct errmsg *msg)
{
    uint32_t packs = reader_u32(r);
    if (packs > SNAPSHOT_MANIFEST_PACKS_MAX || packs > r->rest.size / FILE_ID_BYTES) {
        return status_fail(msg, STATUS_CORRUPT, "invalid number of chunk files: %u", packs);
    }
    struct bytes ids = reader_bytes(r, (size_t)packs * FILE_ID_BYTES);
    m->packs = mem_dup(ids.data, ids.size);
    m->packs_count = m->packs_capacity = packs;
    uint32_t chunks = reader_u32(r);
    if (r->failed || r->rest.size != (size_t)chunks * CHUNK_ROW_BYTES) {
        return status_fail(msg, STATUS_CORRUPT, "the chunk list has the wrong length");
    }
    m->chunks = mem_zalloc(chunks, sizeof m->chunks[0]);
    if (m->packs == nullptr || m->chunks == nullptr) {
        return no_memory(msg);
    }
    m->chunks_count = m->chunks_capacity = chunks;
    for (size_t i = 0; i < chunks; i++) {
        chunk_read(r, &m->chunks[i]);
        if (!chunk_is_possible(m, i)) {
            return status_fail(msg, STATUS_CORRUPT, "chunk %zu is invalid", i);
        }
    }
    return status_ok();
}

struct status snapshot_manifest_decode(struct bytes body, struct snapshot_manifest *out,
                                       struct errmsg *msg)
{
    struct reader r = reader_of(body);
    struct snapshot_manifest m = {};
    struct status s = info_read(&r, &m.info, msg);
    if (status_is_ok(s)) {
        s = lists_read(&r, &m, msg);
    }
    if (!status_is_ok(s)) {
        snapshot_manifest_close(&m);
        return s;
    }
    *out = m;
    return s;
}

static const char wrap_purpose[] = "skep snapshot key 1";
static const char manifest_purpose[] = "skep snapshot manifest 1";
enum {
    PURPOSE_BYTES = 32, /* the longest, and some */
    AAD_BYTES = PURPOSE_BYTES + FILE_ID_BYTES,
    WRAPPED_BYTES = SEAL_EXTRA_BYTES + (int)SEAL_KEY_BYTES,
};
static_assert(sizeof manifest_purpose <= PURPOSE_BYTES, "purposes fit");

static struct bytes purpose_aad(const char *purpose, const struct file_id *id,
                                uint8_t out[AAD_BYTES])
{
    memset(out, 0, PURPOSE_BYTES);
    memcpy(out, purpose, strlen(purpose));
    memcpy(out + PURPOSE_BYTES, id->v, FILE_ID_BYTES);
    return bytes_of(out, AAD_BYTES);
}

struct status snapshot_manifest_seal(const struct store_secret *secret, const struct file_id *id,
                                     const struct snapshot_manifest *m, struct buffer *out,
                                     struct errmsg *msg)
{
    uint8_t aad[AAD_BYTES];
    AUTO_SEAL_KEY struct seal_key key;
    struct buffer body = {};
    size_t before = out->size;
    struct status s = seal_key_make(&key);
    s = status_is_ok(s) ? manifest_encode(m, &body, msg) : s;
    s = status_is_ok(s) ? head_put(secret, MAGIC_MANIFEST, out) : s;
    s = status_is_ok(s) ? buffer_append(out, id->v, sizeof id->v) : s;
    s = status_is_ok(s) ? seal_one(&secret->keys.wrap, purpose_aad(wrap_purpose, id, aad),
                                   bytes_of(key.v, sizeof key.v), out)
                        : s;
    s = status_is_ok(s) ? seal_one(&key, purpose_aad(manifest_purpose, id, aad),
                                   bytes_of(body.data, body.size), out)
                        : s;
    if (body.data != nullptr) {
        mem_wipe(body.data, body.size);
    }
    buffer_close(&body);
    if (!status_is_ok(s)) {
        out->size = before;
        return s.code == STATUS_NOMEM ? no_memory(msg) : s;
    }
    return s;
}

/* The manifest's own key. */
static struct status key_unwrap(const struct store_secret *secret, const struct file_id *id,
                                struct bytes wrapped, struct seal_key *out, struct errmsg *msg)
{
    uint8_t aad[AAD_BYTES];
    struct buffer key = {};
    struct status s =
        open_one(&secret->keys.wrap, purpose_aad(wrap_purpose, id, aad), wrapped, &key, msg);
    if (status_is_ok(s)) {
        CHECK(key.size == sizeof out->v);
        memcpy(out->v, key.data, sizeof out->v);
        mem_wipe(key.data, key.size);
    }
    buffer_close(&key);
    return s;
}

struct status snapshot_manifest_open(const struct store_secret *secret, const struct file_id *id,
                                     struct bytes file, struct snapshot_manifest *out,
                                     struct errmsg *msg)
{
    struct reader r = reader_of(file);
    struct file_id found = {};
    TRY(head_read(&secret, MAGIC_MANIFEST, &r, msg));
    struct bytes its = reader_bytes(&r, sizeof found.v);
    struct bytes wrapped = reader_bytes(&r, WRAPPED_BYTES);
    if (r.failed) {
        return status_fail(msg, STATUS_CORRUPT, "truncated");
    }
    memcpy(found.v, its.data, sizeof found.v);
    if (id != nullptr && !file_id_equal(id, &found)) {
        return status_fail(msg, STATUS_CORRUPT, "the file of another snapshot");
    }
    AUTO_SEAL_KEY struct seal_key key;
    TRY(key_unwrap(secret, &found, wrapped, &key, msg));
    uint8_t aad[AAD_BYTES];
    struct buffer body = {};
    struct status s =
        open_one(&key, purpose_aad(manifest_purpose, &found, aad), r.rest, &body, msg);
    if (status_is_ok(s)) {
        s = snapshot_manifest_decode(bytes_of(body.data, body.size), out, msg);
    }
    if (status_is_ok(s)) {
        out->secret = secret;
    }
    if (body.data != nullptr) {
        mem_wipe(body.data, body.size);
    }
    buffer_close(&body);
    return s;
}

/* ---- The index ---- */

static const char index_purpose[] = "skep snapshot index 1";

struct status index_seal(const struct store_secret *secret, const struct index_row *rows,
                         size_t count, struct buffer *out, struct errmsg *msg)
{
    struct buffer body = {};
    size_t before = out->size;
    struct status s = buffer_put_u32(&body, (uint32_t)count);
    for (size_t i = 0; i < count && status_is_ok(s); i++) {
        s = buffer_append(&body, rows[i].id.v, sizeof rows[i].id.v);
        s = status_is_ok(s) ? info_put(&body, &rows[i].info, msg) : s;
    }
    s = status_is_ok(s) ? head_put(secret, MAGIC_INDEX, out) : s;
    s = status_is_ok(s)
            ? seal_one(&secret->keys.index, bytes_of(index_purpose, sizeof index_purpose),
                       bytes_of(body.data, body.size), out)
            : s;
    buffer_close(&body);
    if (!status_is_ok(s)) {
        out->size = before;
        return s.code == STATUS_NOMEM ? no_memory(msg) : s;
    }
    return s;
}

struct status index_decode(struct bytes body, struct index_row **rows, size_t *count,
                           struct errmsg *msg)
{
    struct reader r = reader_of(body);
    uint32_t wanted = reader_u32(&r);
    if (r.failed || wanted > SNAPSHOT_STORE_RECORDS_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "invalid number of snapshots: %u", wanted);
    }
    struct index_row *list = mem_zalloc(wanted, sizeof *list);
    if (list == nullptr) {
        return no_memory(msg);
    }
    struct status s = status_ok();
    for (size_t i = 0; i < wanted && status_is_ok(s); i++) {
        struct bytes id = reader_bytes(&r, sizeof list[i].id.v);
        s = info_read(&r, &list[i].info, msg);
        if (status_is_ok(s)) {
            memcpy(list[i].id.v, id.data, id.size);
        }
    }
    if (status_is_ok(s) && r.rest.size > 0) {
        s = status_fail(msg, STATUS_CORRUPT, "longer than its declared size");
    }
    if (!status_is_ok(s)) {
        mem_free(list);
        return s;
    }
    *rows = list;
    *count = wanted;
    return s;
}

struct status index_open(const struct store_secret *secret, struct bytes file,
                         struct index_row **rows, size_t *count, struct errmsg *msg)
{
    struct reader r = reader_of(file);
    struct buffer body = {};
    TRY(head_read(&secret, MAGIC_INDEX, &r, msg));
    struct status s = open_one(&secret->keys.index, bytes_of(index_purpose, sizeof index_purpose),
                               r.rest, &body, msg);
    if (status_is_ok(s)) {
        s = index_decode(bytes_of(body.data, body.size), rows, count, msg);
    }
    buffer_close(&body);
    return s;
}

/* ---- Working sets ---- */

static const char pages_purpose[] = "skep snapshot pages 1";

struct status ranges_seal(const struct store_secret *secret, const struct file_id *id,
                          const struct snapshot_range *ranges, size_t count, struct buffer *out)
{
    uint8_t aad[AAD_BYTES];
    struct buffer body = {};
    struct status s = buffer_put_u32(&body, (uint32_t)count);
    for (size_t i = 0; i < count && status_is_ok(s); i++) {
        s = buffer_put_u32(&body, ranges[i].first);
        s = status_is_ok(s) ? buffer_put_u32(&body, ranges[i].count) : s;
    }
    s = status_is_ok(s) ? head_put(secret, MAGIC_PAGES, out) : s;
    s = status_is_ok(s) ? seal_one(&secret->keys.index, purpose_aad(pages_purpose, id, aad),
                                   bytes_of(body.data, body.size), out)
                        : s;
    buffer_close(&body);
    return s;
}

static struct status ranges_decode(struct bytes body, struct snapshot_range **ranges, size_t *count)
{
    struct reader r = reader_of(body);
    uint32_t found = reader_u32(&r);
    if (r.failed || found > SNAPSHOT_RANGES_MAX || r.rest.size != (size_t)found * 8) {
        return status_of(STATUS_CORRUPT);
    }
    struct snapshot_range *list = mem_zalloc(found, sizeof *list);
    if (list == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < found; i++) {
        list[i].first = reader_u32(&r);
        list[i].count = reader_u32(&r);
    }
    *ranges = list;
    *count = found;
    return status_ok();
}

struct status ranges_open(const struct store_secret *secret, const struct file_id *id,
                          struct bytes file, struct snapshot_range **ranges, size_t *count)
{
    uint8_t aad[AAD_BYTES];
    struct reader r = reader_of(file);
    struct buffer body = {};
    TRY(head_read(&secret, MAGIC_PAGES, &r, nullptr));
    struct status s =
        open_one(&secret->keys.index, purpose_aad(pages_purpose, id, aad), r.rest, &body, nullptr);
    s = status_is_ok(s) ? ranges_decode(bytes_of(body.data, body.size), ranges, count) : s;
    buffer_close(&body);
    return s;
}
