#include "scheduler/server/deploy/fixed_chunks.h"

#include "scheduler/server/deploy/image_chunks.h"

static const struct image_chunk *chunk_find(const struct image_map *m, const struct digest *digest)
{
    for (uint32_t i = 0; i < m->count; i++) {
        if (digest_compare(&m->chunks[i].digest, digest) == 0) {
            return &m->chunks[i];
        }
    }
    return NULL;
}

static void view_close(struct fixed_view *v)
{
    image_map_close(&v->fixed);
    image_map_close(&v->stored);
}

void fixed_chunks_close(struct fixed_chunks *f)
{
    for (size_t i = 0; i < FIXED_CHUNKS_IMAGES; i++) {
        view_close(&f->views[i]);
    }
}

static struct status parts_read(struct chunk_store *chunks, const struct image_map *stored,
                                const struct image_chunk *wanted, struct buffer *part,
                                struct buffer *out)
{
    out->size = 0;
    for (uint32_t i = image_map_find(stored, wanted->offset); out->size < wanted->size; i++) {
        const struct image_chunk *c = &stored->chunks[i];
        TRY(chunk_store_get(chunks, &c->digest, part, NULL));
        TRY(status_of(part->size == c->size ? STATUS_OK : STATUS_NOT_FOUND));
        const size_t from = (size_t)(wanted->offset + out->size - c->offset);
        const size_t left = (size_t)wanted->size - out->size;
        TRY(buffer_append(out, part->data + from,
                          part->size - from < left ? part->size - from : left));
    }
    return status_ok();
}

static struct status view_get(const struct fixed_view *v, struct chunk_store *chunks,
                              const struct digest *digest, struct buffer *out)
{
    const struct image_chunk *wanted = chunk_find(&v->fixed, digest);
    struct buffer part = {0};
    const struct status s = wanted == NULL ? status_of(STATUS_NOT_FOUND)
                                           : parts_read(chunks, &v->stored, wanted, &part, out);
    buffer_close(&part);
    return s;
}

/* A view may be of an image that was deleted, so after a failure the catalog decides. */
struct status fixed_chunks_get(struct fixed_chunks *f, struct chunk_store *chunks,
                               const struct image_copies *images, const struct digest *digest,
                               struct buffer *out)
{
    for (size_t i = 0; i < FIXED_CHUNKS_IMAGES; i++) {
        if (status_is_ok(view_get(&f->views[i], chunks, digest, out))) {
            return status_ok();
        }
    }
    for (size_t i = 0; i < images->count; i++) {
        const struct image_spec *spec = &images->items[i];
        struct fixed_view v = {0};
        if (image_spec_has_both_forms(spec) &&
            status_is_ok(image_map_load(chunks, image_spec_fixed(spec), &v.fixed, NULL)) &&
            chunk_find(&v.fixed, digest) != NULL &&
            status_is_ok(image_map_load(chunks, image_spec_stored(spec), &v.stored, NULL))) {
            struct fixed_view *kept = &f->views[f->next++ % FIXED_CHUNKS_IMAGES];
            view_close(kept);
            *kept = v;
            return view_get(kept, chunks, digest, out);
        }
        view_close(&v);
    }
    return status_of(STATUS_NOT_FOUND);
}
