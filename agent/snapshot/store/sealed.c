#include "agent/snapshot/store/sealed.h"

#include "common/check.h"
#include "common/mem.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <string.h>
#include <zstd.h>

enum {
    METHOD_PLAIN = 0,
    METHOD_ZSTD = 1,
    /* Level 1 opens fastest of all and packs within a few percent of level 3, in half its time. */
    ZSTD_LEVEL = 1,
    SAVED_MIN = 16, /* a sixteenth of the content must be saved, or it stays plain */
    SAMPLES = 4,
    SAMPLE_BYTES = 4096,
};

struct chunk_sealer {
    struct sealer *sealer;
    ZSTD_CCtx *pack;
    ZSTD_DCtx *unpack;
    struct buffer packed;
};

/* ---- Keys and names ---- */

struct status snapshot_keys_derive(const struct seal_key *secret, struct snapshot_keys *out)
{
    struct snapshot_keys keys;
    struct status s =
        seal_derive(secret, "skep snapshot chunks 1", bytes_of(nullptr, 0), &keys.chunks);
    s = status_is_ok(s)
            ? seal_derive(secret, "skep snapshot manifests 1", bytes_of(nullptr, 0), &keys.wrap)
            : s;
    s = status_is_ok(s)
            ? seal_derive(secret, "skep snapshot index 1", bytes_of(nullptr, 0), &keys.index)
            : s;
    if (status_is_ok(s)) {
        *out = keys;
    }
    snapshot_keys_wipe(&keys);
    return s;
}

void snapshot_keys_wipe(struct snapshot_keys *keys)
{
    mem_wipe(keys, sizeof *keys);
}

struct status chunk_name_of(const struct snapshot_keys *keys, struct bytes content,
                            struct chunk_name *out)
{
    CHECK(content.size > 0 && content.size <= SNAPSHOT_CHUNK_BYTES);
    AUTO_SEAL_KEY struct seal_key mac;
    AUTO_SEAL_KEY struct seal_key key;
    struct seal_key id;
    size_t size = 0;
    static_assert(sizeof id == sizeof out->id, "an id is a digest");
    if (EVP_Q_mac(nullptr, "HMAC", nullptr, "SHA256", nullptr, keys->chunks.v,
                  sizeof keys->chunks.v, content.data, content.size, mac.v, sizeof mac.v,
                  &size) == nullptr ||
        size != sizeof mac.v) {
        ERR_clear_error();
        return status_of(STATUS_NOMEM);
    }
    TRY(seal_derive(&mac, "id", bytes_of(nullptr, 0), &id));
    TRY(seal_derive(&mac, "key", bytes_of(nullptr, 0), &key));
    memcpy(out->id.v, id.v, sizeof out->id.v);
    out->key = key;
    return status_ok();
}

struct status chunk_name_check(const struct snapshot_keys *keys, const struct chunk_name *name,
                               struct bytes content)
{
    struct chunk_name real;
    TRY(chunk_name_of(keys, content, &real));
    bool same = digest_compare(&real.id, &name->id) == 0 && seal_key_equal(&real.key, &name->key);
    mem_wipe(&real, sizeof real);
    return status_of(same ? STATUS_OK : STATUS_CORRUPT);
}

/* ---- Sealers ---- */

struct chunk_sealer *chunk_sealer_new(void)
{
    struct chunk_sealer *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr) {
        return nullptr;
    }
    c->sealer = sealer_new();
    c->pack = ZSTD_createCCtx();
    c->unpack = ZSTD_createDCtx();
    if (c->sealer == nullptr || c->pack == nullptr || c->unpack == nullptr ||
        !status_is_ok(buffer_reserve(&c->packed, CHUNK_SEALED_BYTES_MAX))) {
        chunk_sealer_free(c);
        return nullptr;
    }
    return c;
}

void chunk_sealer_free(struct chunk_sealer *c)
{
    if (c == nullptr) {
        return;
    }
    sealer_free(c->sealer);
    ZSTD_freeCCtx(c->pack);
    ZSTD_freeDCtx(c->unpack);
    if (c->packed.data != nullptr) {
        mem_wipe(c->packed.data, c->packed.capacity);
    }
    buffer_close(&c->packed);
    mem_free(c);
}

/* ---- Chunks ---- */

static const char purpose[] = "skep snapshot chunk 1";
enum { AAD_BYTES = sizeof purpose + DIGEST_BYTES };

static struct bytes aad_of(const struct digest *id, uint8_t out[AAD_BYTES])
{
    memcpy(out, purpose, sizeof purpose);
    memcpy(out + sizeof purpose, id->v, DIGEST_BYTES);
    return bytes_of(out, AAD_BYTES);
}

/* Floating-point weights shrink by 7 to 22 %, and unpacking them takes longer than reading them
 * whole. A chunk is packed only if a sample of it shrinks by a third. */
static bool packing_pays(struct chunk_sealer *c, struct bytes content)
{
    if (content.size < SNAPSHOT_CHUNK_BYTES) {
        return true;
    }
    for (size_t i = 0; i < SAMPLES; i++) {
        const uint8_t *sample = content.data + i * (content.size - SAMPLE_BYTES) / (SAMPLES - 1);
        if (!ZSTD_isError(ZSTD_compressCCtx(c->pack, c->packed.data, SAMPLE_BYTES * 2 / 3, sample,
                                            SAMPLE_BYTES, ZSTD_LEVEL))) {
            return true;
        }
    }
    return false;
}

struct status chunk_seal(struct chunk_sealer *c, const struct chunk_name *name,
                         struct bytes content, struct buffer *out)
{
    CHECK(content.size > 0 && content.size <= SNAPSHOT_CHUNK_BYTES);
    uint8_t aad[AAD_BYTES];
    uint8_t *packed = c->packed.data;
    /* Too little room for what would not pay is zstd's way to give up early. */
    size_t room = content.size - content.size / SAVED_MIN;
    size_t size =
        packing_pays(c, content)
            ? ZSTD_compressCCtx(c->pack, packed + 1, room, content.data, content.size, ZSTD_LEVEL)
            : 0;
    packed[0] = METHOD_ZSTD;
    if (size == 0 || ZSTD_isError(size)) {
        packed[0] = METHOD_PLAIN;
        size = content.size;
        memcpy(packed + 1, content.data, size);
    }
    out->size = 0;
    return sealer_seal(c->sealer, 0, &name->key, aad_of(&name->id, aad), bytes_of(packed, size + 1),
                       out);
}

struct status chunk_unpack(struct chunk_sealer *c, struct bytes packed, uint8_t *content,
                           size_t size)
{
    if (packed.size < 2) {
        return status_of(STATUS_CORRUPT);
    }
    struct bytes from = bytes_of(packed.data + 1, packed.size - 1);
    if (packed.data[0] == METHOD_PLAIN && from.size == size) {
        memcpy(content, from.data, size);
        return status_ok();
    }
    bool fine = packed.data[0] == METHOD_ZSTD &&
                ZSTD_decompressDCtx(c->unpack, content, size, from.data, from.size) == size;
    return status_of(fine ? STATUS_OK : STATUS_CORRUPT);
}

struct status chunk_open(struct chunk_sealer *c, const struct chunk_name *name, struct bytes sealed,
                         uint8_t *content, size_t size)
{
    uint8_t aad[AAD_BYTES];
    if (sealed.size < CHUNK_SEALED_BYTES_MIN || sealed.size > CHUNK_SEALED_BYTES_MAX) {
        return status_of(STATUS_CORRUPT);
    }
    c->packed.size = 0;
    TRY(sealer_open(c->sealer, &name->key, aad_of(&name->id, aad), sealed, &c->packed));
    return chunk_unpack(c, bytes_of(c->packed.data, c->packed.size), content, size);
}
