#include "scheduler/server/deploy/image_proof.h"

#include "common/mem.h"
#include "scheduler/server/deploy/image_chunks.h"

#include <inttypes.h>

enum { STEP_LOOKUPS = 4096, STEP_READS = 128 };

struct image_proof {
    const struct image_spec *spec;
    bool hashes;
    bool named_by_lists;
    bool suspects; /* the image has not matched, so each chunk is verified too */
    uint64_t count_before_ms;
    uint64_t *renewed_bytes; /* may be NULL */
    bool listed;             /* the maps are read */
    struct digest list;      /* the last list that was read */
    struct digests digests;  /* until they are taken */
    struct image_map stored;
    struct image_map fixed;      /* empty unless the image has both forms */
    uint32_t found, hashed;      /* chunks of stored, from the first on */
    uint32_t fixed_hashed;       /* the same of fixed */
    struct digester whole, part; /* part: of the next fixed-size chunk */
    struct buffer chunk;
};

struct status image_proof_new(const struct image_spec *spec, struct image_proof **out)
{
    struct image_proof *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    p->spec = spec;
    p->named_by_lists = image_spec_is_named_by_lists(spec);
    p->hashes = !p->named_by_lists;
    *out = p;
    return status_ok();
}

void image_proof_hash_none(struct image_proof *p)
{
    p->hashes = false;
}

void image_proof_count_renewals(struct image_proof *p, uint64_t before_ms, uint64_t *bytes)
{
    p->count_before_ms = before_ms;
    p->renewed_bytes = bytes;
}

void image_proof_free(struct image_proof *p)
{
    if (p != nullptr) {
        digests_close(&p->digests);
        image_map_close(&p->stored);
        image_map_close(&p->fixed);
        digester_close(&p->whole);
        digester_close(&p->part);
        buffer_close(&p->chunk);
        mem_free(p);
    }
}

bool image_proof_is_complete(const struct image_proof *p)
{
    return p->listed && p->found == p->stored.count && p->hashed == p->stored.count;
}

const struct digest *image_proof_chunk(const struct image_proof *p)
{
    return p->listed ? &p->stored.chunks[p->found < p->stored.count ? p->found : p->hashed].digest
                     : &p->list;
}

struct digests image_proof_take_digests(struct image_proof *p)
{
    const struct digests taken = p->digests;
    p->digests = (struct digests){.count = 0};
    return taken;
}

static struct status renew(const struct image_proof *p, struct chunk_store *chunks,
                           const struct digest *digest)
{
    if (p->renewed_bytes != nullptr) {
        *p->renewed_bytes += chunk_store_bytes_before(chunks, digest, p->count_before_ms);
    }
    return status_of(chunk_store_renew(chunks, digest) ? STATUS_OK : STATUS_NOT_FOUND);
}

static struct status lists_read(struct image_proof *p, struct chunk_store *chunks,
                                struct errmsg *msg)
{
    TRY(image_list_digests(p->spec, &p->digests));
    for (size_t i = 0; i < p->digests.count; i++) {
        p->list = p->digests.items[i];
        TRY(renew(p, chunks, &p->list));
    }
    TRY(image_map_read(chunks, image_spec_stored(p->spec), &p->stored, &p->list, msg));
    if (image_spec_has_both_forms(p->spec)) {
        TRY(image_map_read(chunks, image_spec_fixed(p->spec), &p->fixed, &p->list, msg));
    }
    TRY(image_map_digests(&p->stored, &p->digests));
    p->hashed = p->hashes ? 0 : p->stored.count;
    p->listed = true;
    return status_ok();
}

static struct status digest_expect(struct digester *d, const struct digest *expected)
{
    struct digest actual;
    TRY(digester_finish(d, &actual));
    return status_of(digest_compare(&actual, expected) == 0 ? STATUS_OK : STATUS_INVALID);
}

static struct status fixed_add(struct image_proof *p, uint64_t offset, struct bytes data)
{
    while (p->fixed.count > 0 && data.size > 0) {
        const struct image_chunk *c = &p->fixed.chunks[p->fixed_hashed];
        const size_t left = (size_t)(c->offset + c->size - offset);
        const size_t size = left < data.size ? left : data.size;
        TRY(digester_add(&p->part, bytes_of(data.data, size)));
        if (size == left) {
            TRY(digest_expect(&p->part, &c->digest));
            p->fixed_hashed++;
        }
        data = bytes_of(data.data + size, data.size - size);
        offset += size;
    }
    return status_ok();
}

static struct status chunk_hash(struct image_proof *p, const struct chunk_store *chunks,
                                struct errmsg *msg)
{
    const struct image_chunk *c = &p->stored.chunks[p->hashed];
    TRY(p->suspects ? chunk_store_read(chunks, &c->digest, &p->chunk, msg)
                    : chunk_store_read_unverified(chunks, &c->digest, &p->chunk, msg));
    const struct bytes data = bytes_of(p->chunk.data, p->chunk.size);
    TRY(data.size == c->size ? digester_add(&p->whole, data) : status_of(STATUS_INVALID));
    TRY(fixed_add(p, c->offset, data));
    TRY(p->hashed + 1 < p->stored.count ? status_ok() : digest_expect(&p->whole, &p->spec->digest));
    p->hashed++;
    return status_ok();
}

/* A chunk of another size is read, since the disk may have cut it short. */
static struct status size_check(struct image_proof *p, const struct chunk_store *chunks,
                                struct errmsg *msg)
{
    const struct image_chunk *c = &p->stored.chunks[p->found];
    if (chunk_store_bytes_before(chunks, &c->digest, UINT64_MAX) == c->size) {
        return status_ok();
    }
    TRY(chunk_store_read(chunks, &c->digest, &p->chunk, msg));
    if (p->chunk.size != c->size) {
        return status_fail(msg, STATUS_INVALID,
                           "image %s: its list gives %" PRIu64 " bytes for a chunk of %zu",
                           p->spec->name, c->size, p->chunk.size);
    }
    return status_ok();
}

struct status image_proof_step(struct image_proof *p, struct chunk_store *chunks,
                               struct errmsg *msg)
{
    if (!p->listed) {
        return lists_read(p, chunks, msg);
    }
    for (unsigned n = 0; p->found < p->stored.count; n++, p->found++) {
        if (n == STEP_LOOKUPS) {
            return status_ok();
        }
        TRY(renew(p, chunks, image_proof_chunk(p)));
        if (p->named_by_lists) {
            TRY(size_check(p, chunks, msg));
        }
    }
    struct status s = status_ok();
    for (unsigned n = 0; n < STEP_READS && p->hashed < p->stored.count && status_is_ok(s); n++) {
        s = chunk_hash(p, chunks, msg);
        if (s.code == STATUS_INVALID && !p->suspects) { /* A chunk may be damaged on the disk. */
            p->suspects = true;
            p->hashed = p->fixed_hashed = 0;
            digester_close(&p->whole);
            digester_close(&p->part);
            s = status_ok();
        }
    }
    return s.code != STATUS_INVALID
               ? s
               : status_fail(msg, s.code, "image %s: its chunks do not have its digest and size",
                             p->spec->name);
}
