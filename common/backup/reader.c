/* Reading, in order: header -> blocks -> END -> digest, signature, certificate -> objects ->
 * nothing more. Any other order, size or digest is CORRUPT. */
#include "common/backup/backup_internal.h"
#include "common/backup/signature.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/chunks.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <zstd.h>

struct backup_reader {
    struct backup_source source;
    const struct backup_seal *seal;
    EVP_MD_CTX *sha;
    ZSTD_DCtx *zstd;
    struct backup_header header;
    struct buffer head, stored, opened, plain, tail;
    uint64_t at; /* in the file */
    uint64_t ordinal;
    struct backup_totals counted;
    bool data_begun, ended;
    struct digest digest;
    struct bytes signature; /* in tail */
    char *cert_pem;
    bool in_objects; /* The certificate has been read. */
    bool objects_apart, objects_skipped;
    struct backup_object_source objects;
    struct buffer object;
    struct bytes object_rest; /* the unread blocks of `object` */
    size_t object_next;
};

struct status backup_source_fd(void *fd, void *into, size_t size, size_t *got, struct errmsg *msg)
{
    const ssize_t n = file_read(*(const int *)fd, into, size);
    if (n < 0) {
        return file_error(msg, "read", "the backup");
    }
    *got = (size_t)n;
    return status_ok();
}

struct status backup_source_bytes(void *bytes, void *into, size_t size, size_t *got,
                                  struct errmsg *)
{
    struct bytes *from = bytes;
    *got = from->size < size ? from->size : size;
    if (*got > 0) {
        memcpy(into, from->data, *got);
        *from = bytes_of(from->data + *got, from->size - *got);
    }
    return status_ok();
}

static struct status corrupt(const struct backup_reader *r, struct errmsg *msg, const char *what)
{
    return status_fail(msg, STATUS_CORRUPT, "the backup is damaged near byte %" PRIu64 ": %s",
                       r->at, what);
}

static struct status no_memory(struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* Appends bytes of the file until out has that size. */
static struct status fill(struct backup_reader *r, struct buffer *out, size_t size,
                          struct errmsg *msg)
{
    while (out->size < size) {
        /* As it comes: a size that the file only claims costs no memory. */
        size_t want = size - out->size < BACKUP_PIECE_BYTES ? size - out->size : BACKUP_PIECE_BYTES;
        if (!status_is_ok(buffer_reserve(out, want))) {
            return no_memory(msg);
        }
        size_t got = 0;
        TRY(r->source.read(r->source.data, out->data + out->size, want, &got, msg));
        if (got == 0) {
            return corrupt(r, msg, "it is truncated");
        }
        out->size += got;
        r->at += got;
    }
    return status_ok();
}

/* Replaces what out holds by exactly size bytes of the file, or of the current object. */
static struct status take(struct backup_reader *r, struct buffer *out, size_t size, bool digested,
                          struct errmsg *msg)
{
    out->size = 0;
    if (r->in_objects) {
        struct reader in = reader_of(r->object_rest);
        const struct bytes taken = reader_bytes(&in, size);
        if (in.failed) {
            return corrupt(r, msg, "an object ends inside a block");
        }
        r->object_rest = in.rest;
        return status_is_ok(buffer_append(out, taken.data, taken.size)) ? status_ok()
                                                                        : no_memory(msg);
    }
    TRY(fill(r, out, size, msg));
    if (digested && EVP_DigestUpdate(r->sha, out->data, out->size) != 1) {
        return no_memory(msg);
    }
    return status_ok();
}

static struct status take_u32(struct backup_reader *r, bool digested, uint32_t *out,
                              struct errmsg *msg)
{
    TRY(take(r, &r->head, sizeof *out, digested, msg));
    struct reader in = reader_of(bytes_of(r->head.data, r->head.size));
    *out = reader_u32(&in);
    return status_ok();
}

/* ---- The header ---- */

static bool text_take(struct reader *in, char out[BACKUP_TEXT_BYTES_MAX + 1])
{
    struct bytes text = reader_blob(in, BACKUP_TEXT_BYTES_MAX);
    if (in->failed || (text.size > 0 && memchr(text.data, '\0', text.size) != nullptr)) {
        in->failed = true;
        return false;
    }
    if (text.size > 0) {
        memcpy(out, text.data, text.size);
    }
    out[text.size] = '\0';
    return true;
}

size_t backup_head_bytes(struct bytes start)
{
    struct reader in = reader_of(start);
    (void)reader_bytes(&in, BACKUP_MAGIC_BYTES);
    const uint32_t format = reader_u32(&in), size = reader_u32(&in);
    const size_t fixed = BACKUP_MAGIC_BYTES + sizeof format + sizeof size;
    if (size > BACKUP_HEADER_BYTES_MAX) {
        return fixed;
    }
    (void)reader_bytes(&in, size);
    const uint32_t count = reader_u32(&in);
    const size_t table = count > BACKUP_OBJECTS_MAX ? 0 : (size_t)count * TABLE_ENTRY_BYTES;
    const bool has_table = format == BACKUP_FORMAT_OBJECTS || format == BACKUP_FORMAT_AUDIT;
    return fixed + size + (has_table ? sizeof count + table : 0);
}

static struct status table_take(struct backup_reader *r, struct errmsg *msg)
{
    uint32_t count = 0;
    TRY(take_u32(r, true, &count, msg));
    if (count > BACKUP_OBJECTS_MAX) {
        return corrupt(r, msg, "it names too many objects");
    }
    TRY(take(r, &r->stored, (size_t)count * TABLE_ENTRY_BYTES, true, msg));
    struct reader in = reader_of(bytes_of(r->stored.data, r->stored.size));
    for (uint32_t i = 0; i < count; i++) {
        struct backup_object o;
        memcpy(o.id, reader_bytes(&in, sizeof o.id).data, sizeof o.id);
        o.run = reader_u64(&in);
        memcpy(o.digest.v, reader_bytes(&in, DIGEST_BYTES).data, DIGEST_BYTES);
        o.bytes = reader_u32(&in);
        if (o.bytes == 0 || o.bytes > BACKUP_OBJECT_BYTES_MAX) {
            return corrupt(r, msg, "an object has an impossible size");
        }
        if (!status_is_ok(backup_objects_add(&r->header.objects, &o))) {
            return no_memory(msg);
        }
    }
    return status_ok();
}

static struct status header_take(struct backup_reader *r, struct errmsg *msg)
{
    TRY(take(r, &r->head, BACKUP_MAGIC_BYTES, true, msg));
    if (memcmp(r->head.data, BACKUP_MAGIC, BACKUP_MAGIC_BYTES) != 0) {
        return status_fail(msg, STATUS_CORRUPT, "this is not a Skep backup");
    }
    uint32_t version = 0, size = 0;
    TRY(take_u32(r, true, &version, msg));
    if (version < BACKUP_FORMAT_PLAIN || version > BACKUP_FORMAT_AUDIT) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the backup is of format %" PRIu32 ", this skep reads up to %d", version,
                           BACKUP_FORMAT_AUDIT);
    }
    TRY(take_u32(r, true, &size, msg));
    if (size > BACKUP_HEADER_BYTES_MAX) {
        return corrupt(r, msg, "its header is too long");
    }
    TRY(take(r, &r->head, size, true, msg));
    struct reader in = reader_of(bytes_of(r->head.data, r->head.size));
    struct backup_header *h = &r->header;
    (void)text_take(&in, h->cluster);
    (void)text_take(&in, h->scheduler);
    (void)text_take(&in, h->build);
    h->time_ms = reader_u64(&in);
    h->index = reader_u64(&in);
    struct bytes wrapped = reader_blob(&in, BACKUP_WRAPPED_BYTES_MAX);
    (void)text_take(&in, h->wrapped_by);
    if (in.failed || in.rest.size != 0) {
        return corrupt(r, msg, "its header cannot be read");
    }
    if (wrapped.size > 0) {
        uint8_t *copy = mem_dup(wrapped.data, wrapped.size);
        if (copy == nullptr) {
            return no_memory(msg);
        }
        h->wrapped = bytes_of(copy, wrapped.size);
    }
    h->has_audit = version == BACKUP_FORMAT_AUDIT;
    return version != BACKUP_FORMAT_PLAIN ? table_take(r, msg) : status_ok();
}

struct status backup_reader_open(struct backup_reader **out, const struct backup_source *source,
                                 struct errmsg *msg)
{
    struct backup_reader *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return no_memory(msg);
    }
    r->source = *source;
    r->sha = EVP_MD_CTX_new();
    r->zstd = ZSTD_createDCtx();
    struct status s = status_ok();
    if (r->sha == nullptr || r->zstd == nullptr ||
        EVP_DigestInit_ex(r->sha, EVP_sha256(), nullptr) != 1) {
        s = no_memory(msg);
    }
    if (status_is_ok(s)) {
        s = header_take(r, msg);
    }
    if (!status_is_ok(s)) {
        backup_reader_close(r);
        return s;
    }
    *out = r;
    return status_ok();
}

void backup_reader_close(struct backup_reader *r)
{
    if (r == nullptr) {
        return;
    }
    EVP_MD_CTX_free(r->sha);
    (void)ZSTD_freeDCtx(r->zstd);
    mem_free((void *)(uintptr_t)r->header.wrapped.data);
    backup_objects_close(&r->header.objects);
    buffer_close(&r->object);
    buffer_close(&r->head);
    buffer_close(&r->stored);
    buffer_close(&r->opened);
    buffer_close(&r->plain);
    buffer_close(&r->tail);
    mem_free(r->cert_pem);
    mem_free(r);
}

const struct backup_header *backup_reader_header(const struct backup_reader *r)
{
    return &r->header;
}

void backup_reader_seal(struct backup_reader *r, const struct backup_seal *seal)
{
    r->seal = seal;
}

void backup_reader_objects(struct backup_reader *r, struct backup_object_source objects)
{
    r->objects = objects;
}

void backup_reader_skip_objects(struct backup_reader *r)
{
    r->objects_skipped = true;
}

/* ---- Blocks ---- */

struct block_head {
    uint8_t kind, flags;
    uint32_t plain, stored;
};

static struct status head_take(struct backup_reader *r, struct block_head *out, struct errmsg *msg)
{
    TRY(take(r, &r->head, BLOCK_HEAD_BYTES, true, msg));
    struct reader in = reader_of(bytes_of(r->head.data, r->head.size));
    struct block_head h = {.kind = reader_u8(&in), .flags = reader_u8(&in)};
    uint16_t zero = reader_u16(&in);
    h.plain = reader_u32(&in);
    h.stored = reader_u32(&in);
    bool sealed = (h.flags & BLOCK_SEALED) != 0;
    const uint8_t kind_max = r->header.has_audit ? BACKUP_AUDIT_HEAD : BACKUP_INCOMPLETE;
    if (h.kind < BACKUP_STATE || h.kind > kind_max || (r->in_objects && h.kind != BACKUP_CHUNK) ||
        (h.kind == BACKUP_INCOMPLETE && h.plain > BACKUP_TEXT_BYTES_MAX) || zero != 0 ||
        (h.flags & ~(BLOCK_COMPRESSED | BLOCK_SEALED)) != 0 || h.plain > BLOCK_PLAIN_BYTES_MAX ||
        h.stored > BLOCK_STORED_BYTES_MAX || sealed != (r->header.wrapped.size > 0)) {
        return corrupt(r, msg, "a block cannot be read");
    }
    *out = h;
    return status_ok();
}

/* The block as it was before it was sealed and compressed, in *out. */
static struct status block_open(struct backup_reader *r, const struct block_head *h,
                                struct bytes *out, struct errmsg *msg)
{
    struct bytes packed = bytes_of(r->stored.data, r->stored.size);
    if ((h->flags & BLOCK_SEALED) != 0) {
        const struct block_about about = block_about_of(r->ordinal, h->kind, h->plain);
        r->opened.size = 0;
        TRY(r->seal->open(r->seal->data, bytes_of(about.bytes, sizeof about.bytes), packed,
                          &r->opened, msg));
        packed = bytes_of(r->opened.data, r->opened.size);
    }
    if ((h->flags & BLOCK_COMPRESSED) == 0) {
        *out = packed;
        return packed.size == h->plain ? status_ok()
                                       : corrupt(r, msg, "a block has the wrong size");
    }
    r->plain.size = 0;
    if (!status_is_ok(buffer_reserve(&r->plain, (size_t)h->plain + 1))) {
        return no_memory(msg);
    }
    size_t size = ZSTD_decompressDCtx(r->zstd, r->plain.data, h->plain, packed.data, packed.size);
    if (ZSTD_isError(size) != 0 || size != h->plain) {
        return corrupt(r, msg, "a block cannot be decompressed");
    }
    r->plain.size = size;
    *out = bytes_of(r->plain.data, size);
    return status_ok();
}

static struct status data_take(struct backup_reader *r, struct bytes plain,
                               struct backup_block *out, struct errmsg *msg)
{
    r->data_begun = true;
    if (plain.size < DIGEST_BYTES) {
        return corrupt(r, msg, "a block is too short");
    }
    memcpy(out->digest.v, plain.data, DIGEST_BYTES);
    out->data = bytes_of(plain.data + DIGEST_BYTES, plain.size - DIGEST_BYTES);
    struct digest actual;
    if (!status_is_ok(digest_of(&out->data, 1, &actual))) {
        return no_memory(msg);
    }
    if (digest_compare(&actual, &out->digest) != 0) {
        return corrupt(r, msg, "a chunk or payload has the wrong digest");
    }
    return status_ok();
}

/* ---- The end ---- */

static struct status tail_take(struct backup_reader *r, struct errmsg *msg)
{
    struct digest actual;
    if (EVP_DigestFinal_ex(r->sha, actual.v, nullptr) != 1) {
        return no_memory(msg);
    }
    TRY(take(r, &r->tail, DIGEST_BYTES, false, msg));
    if (memcmp(r->tail.data, actual.v, DIGEST_BYTES) != 0) {
        return corrupt(r, msg, "its digest does not match its content");
    }
    r->digest = actual;
    uint32_t size = 0;
    TRY(take_u32(r, false, &size, msg));
    if (size > BACKUP_SIGNATURE_BYTES_MAX) {
        return corrupt(r, msg, "its signature is too long");
    }
    TRY(take(r, &r->tail, size, false, msg));
    r->signature = bytes_of(r->tail.data, r->tail.size);
    TRY(take_u32(r, false, &size, msg));
    if (size > BACKUP_CERT_BYTES_MAX) {
        return corrupt(r, msg, "its certificate is too long");
    }
    TRY(take(r, &r->stored, size, false, msg));
    r->cert_pem = mem_alloc((size_t)size + 1);
    if (r->cert_pem == nullptr) {
        return no_memory(msg);
    }
    if (size > 0) {
        memcpy(r->cert_pem, r->stored.data, size);
    }
    r->cert_pem[size] = '\0';
    return status_ok();
}

static struct status end_take(struct backup_reader *r, struct bytes plain, bool opened,
                              struct errmsg *msg)
{
    struct reader in = reader_of(plain);
    if (opened) {
        struct backup_totals said, *t = &said;
        t->state_bytes = reader_u64(&in);
        t->chunks = reader_u64(&in);
        t->payloads = reader_u64(&in);
        t->dropped = reader_u64(&in);
        t->data_bytes = reader_u64(&in);
        const struct backup_totals *c = &r->counted;
        if (in.failed || in.rest.size != 0 || t->state_bytes != c->state_bytes ||
            t->chunks != c->chunks || t->payloads != c->payloads ||
            t->data_bytes != c->data_bytes) {
            return corrupt(r, msg, "its totals do not match its content");
        }
        r->counted.dropped = t->dropped;
    }
    return tail_take(r, msg);
}

static struct status block_take(struct backup_reader *r, struct backup_block *out,
                                struct errmsg *msg)
{
    struct block_head h = {.kind = 0};
    TRY(head_take(r, &h, msg));
    TRY(take(r, &r->stored, h.stored, true, msg));
    bool opened = (h.flags & BLOCK_SEALED) == 0 || r->seal != nullptr;
    struct bytes plain = bytes_of(nullptr, 0);
    if (opened) {
        TRY(block_open(r, &h, &plain, msg));
    }
    r->ordinal++;
    struct backup_block block = {.kind = (enum backup_kind)h.kind};
    size_t bytes = h.plain;
    if (h.kind == BACKUP_STATE) {
        block.data = plain;
        r->counted.state_bytes += bytes;
        if (r->data_begun || r->counted.state_bytes > BACKUP_STATE_BYTES_MAX) {
            return corrupt(r, msg, "its state is too long or comes too late");
        }
    } else if (h.kind == BACKUP_END) {
        TRY(end_take(r, plain, opened, msg));
        r->in_objects = true;
    } else if (h.kind == BACKUP_INCOMPLETE || h.kind == BACKUP_AUDIT ||
               h.kind == BACKUP_AUDIT_HEAD) {
        block.data = plain;
    } else {
        if (opened) {
            TRY(data_take(r, plain, &block, msg));
        }
        r->counted.chunks += h.kind == BACKUP_CHUNK;
        r->counted.payloads += h.kind == BACKUP_PAYLOAD;
        r->counted.data_bytes += bytes < DIGEST_BYTES ? 0 : bytes - DIGEST_BYTES;
    }
    *out = block;
    return status_ok();
}

/* ---- Objects ---- */

static struct status object_load(struct backup_reader *r, size_t i, struct errmsg *msg)
{
    const struct backup_object *o = &r->header.objects.items[i];
    if (!r->objects_apart) {
        TRY(fill(r, &r->object, o->bytes, msg));
    } else if (r->objects.get != nullptr) {
        TRY(r->objects.get(r->objects.data, &r->header.objects, i, &r->object, msg));
    } else {
        return corrupt(r, msg, "it lacks its objects");
    }
    const struct bytes content = bytes_of(r->object.data, r->object.size);
    struct digest actual;
    if (!status_is_ok(digest_of(&content, 1, &actual))) {
        return no_memory(msg);
    }
    if (digest_compare(&actual, &o->digest) != 0) {
        char name[BACKUP_OBJECT_NAME_BYTES];
        backup_object_name(o, name);
        return status_fail(msg, STATUS_CORRUPT, "the backup's object %s is damaged", name);
    }
    r->object_rest = content;
    r->ordinal = 0;
    return status_ok();
}

/* Loads the next object, or ends the backup. One byte tells whether the file continues. */
static struct status object_advance(struct backup_reader *r, struct errmsg *msg)
{
    const size_t i = r->object_next++, count = r->header.objects.count;
    r->object.size = 0;
    if (!status_is_ok(buffer_reserve(&r->object, 1))) {
        return no_memory(msg);
    }
    if (!r->objects_apart) {
        TRY(r->source.read(r->source.data, r->object.data, 1, &r->object.size, msg));
        r->at += r->object.size;
        r->objects_apart = i == 0 && count > 0 && r->object.size == 0;
    }
    if (i >= count && r->object.size > 0) {
        return corrupt(r, msg, "it has trailing data");
    }
    r->ended = i >= count || r->objects_skipped;
    const struct status s = r->ended ? status_ok() : object_load(r, i, msg);
    const bool skipped = s.code == STATUS_CORRUPT && r->objects.skips != nullptr &&
                         r->objects.skips(r->objects.data, &r->header.objects.items[i],
                                          msg != nullptr ? msg->text : "");
    return skipped ? status_ok() : s;
}

struct status backup_reader_next(struct backup_reader *r, struct backup_block *out,
                                 struct errmsg *msg)
{
    if (r->ended) {
        return status_fail(msg, STATUS_INVALID, "the backup has ended");
    }
    struct backup_block block = {.kind = BACKUP_END};
    while (block.kind == BACKUP_END && !r->ended) {
        TRY(r->in_objects && r->object_rest.size == 0 ? object_advance(r, msg)
                                                      : block_take(r, &block, msg));
    }
    *out = block;
    return status_ok();
}

struct backup_totals backup_reader_totals(const struct backup_reader *r)
{
    return r->counted;
}

const struct digest *backup_reader_digest(const struct backup_reader *r)
{
    return &r->digest;
}

struct status backup_reader_verify(const struct backup_reader *r, const char *ca_pem, char *signer,
                                   struct errmsg *msg)
{
    if (!r->ended) {
        return status_fail(msg, STATUS_INVALID, "the backup was not read to its end");
    }
    return backup_signature_check(ca_pem, r->cert_pem, r->header.cluster,
                                  (int64_t)(r->header.time_ms / 1000), &r->digest, r->signature,
                                  signer, msg);
}
