#include "scheduler/server/image_proof.h"

#include "common/function/image_ref.h"
#include "common/mem.h"

#include <openssl/evp.h>
#include <string.h>

enum { STEP_BYTES = 2 << 20 };

struct image_proof {
    const struct image_spec *spec;
    EVP_MD_CTX *sha;
    uint64_t left_bytes;
    struct buffer list, chunk;
    size_t lists_read, list_at; /* in bytes of spec->lists, and of list */
};

struct status image_proof_new(const struct image_spec *spec, struct image_proof **out)
{
    struct image_proof *p = mem_zalloc(1, sizeof *p);
    if (p == NULL) {
        return status_of(STATUS_NOMEM);
    }
    *p = (struct image_proof){.spec = spec, .sha = EVP_MD_CTX_new(), .left_bytes = spec->bytes};
    if (p->sha == NULL || EVP_DigestInit_ex(p->sha, EVP_sha256(), NULL) != 1) {
        image_proof_free(p);
        return status_of(STATUS_NOMEM);
    }
    *out = p;
    return status_ok();
}

void image_proof_free(struct image_proof *p)
{
    if (p != NULL) {
        EVP_MD_CTX_free(p->sha);
        buffer_close(&p->list);
        buffer_close(&p->chunk);
        mem_free(p);
    }
}

uint64_t image_proof_left_bytes(const struct image_proof *p)
{
    return p->left_bytes;
}

static struct status differs(const struct image_proof *p, struct errmsg *msg)
{
    return status_fail(msg, STATUS_INVALID, "image %s: its chunks do not have its digest and size",
                       p->spec->name);
}

static struct status chunk_next(struct image_proof *p, struct chunk_store *chunks,
                                struct errmsg *msg)
{
    struct digest d;
    while (p->list_at + DIGEST_BYTES > p->list.size) {
        if (p->lists_read == p->spec->lists.size) {
            return differs(p, msg);
        }
        memcpy(d.v, p->spec->lists.data + p->lists_read, DIGEST_BYTES);
        TRY(chunk_store_get(chunks, &d, &p->list, msg));
        p->lists_read += DIGEST_BYTES;
        p->list_at = 0;
    }
    memcpy(d.v, p->list.data + p->list_at, DIGEST_BYTES);
    p->list_at += DIGEST_BYTES;
    return chunk_store_get(chunks, &d, &p->chunk, msg);
}

struct status image_proof_step(struct image_proof *p, struct chunk_store *chunks,
                               struct errmsg *msg)
{
    for (size_t read = 0; read < STEP_BYTES && p->left_bytes > 0; read += p->chunk.size) {
        struct digest whole;
        TRY(chunk_next(p, chunks, msg));
        const bool last = p->chunk.size >= p->left_bytes;
        if (EVP_DigestUpdate(p->sha, p->chunk.data, p->chunk.size) != 1 ||
            (last && EVP_DigestFinal_ex(p->sha, whole.v, NULL) != 1)) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        /* Nodes write each chunk at a multiple of IMAGE_CHUNK_BYTES. */
        if (p->chunk.size != (last ? p->left_bytes : IMAGE_CHUNK_BYTES) ||
            (last && digest_compare(&whole, &p->spec->digest) != 0)) {
            return differs(p, msg);
        }
        p->left_bytes -= p->chunk.size;
    }
    return status_ok();
}
