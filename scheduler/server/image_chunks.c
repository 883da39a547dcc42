/* Which chunks an image has, and which chunks of the store nothing names any more. */
#include "scheduler/server/image_chunks.h"

#include "common/function/image_ref.h"
#include "common/log.h"
#include "scheduler/state/function_spec.h"

#include <string.h>

/* Looked at in one turn of the loop, and at most one folder more. */
enum { COLLECT_CHUNKS = 256 };

struct status image_digests(struct chunk_store *chunks, const struct image_spec *spec,
                            struct digests *out, struct errmsg *msg)
{
    struct buffer list = {0};
    struct status s = status_ok();
    uint32_t left = image_chunks_count(spec->bytes);
    for (size_t i = 0; i < spec->lists.size / DIGEST_BYTES && status_is_ok(s); i++) {
        struct digest d;
        memcpy(d.v, spec->lists.data + i * DIGEST_BYTES, DIGEST_BYTES);
        s = chunk_store_get(chunks, &d, &list, msg);
        size_t count = left < IMAGE_LIST_CHUNKS ? left : IMAGE_LIST_CHUNKS;
        if (status_is_ok(s) && list.size != count * DIGEST_BYTES) {
            s = status_fail(msg, STATUS_INVALID, "image %s: a list of its chunks does not fit",
                            spec->name);
        }
        s = status_is_ok(s) ? digests_add(out, &d) : s;
        for (size_t k = 0; k < count && status_is_ok(s); k++) {
            memcpy(d.v, list.data + k * DIGEST_BYTES, DIGEST_BYTES);
            s = digests_add(out, &d);
        }
        left -= (uint32_t)count;
    }
    buffer_close(&list);
    return s;
}

struct status code_digests(const struct catalog *c, uint64_t after_index, struct digests *out)
{
    for (const struct catalog_function *f = c->functions; f != NULL; f = f->hh.next) {
        const struct catalog_revision *r;
        DL_FOREACH(f->revisions, r) {
            bool asked = after_index == 0 || r->index > after_index;
            for (size_t i = 0; asked && i < r->spec.chunks.size / DIGEST_BYTES; i++) {
                struct digest d;
                memcpy(d.v, r->spec.chunks.data + i * DIGEST_BYTES, DIGEST_BYTES);
                TRY(digests_add(out, &d));
            }
        }
    }
    return status_ok();
}

struct status named_digests(struct chunk_store *chunks, const struct catalog *c,
                            struct digests *out, struct errmsg *msg)
{
    TRY(code_digests(c, 0, out));
    for (const struct catalog_image *i = c->images.images; i != NULL; i = i->hh.next) {
        TRY(image_digests(chunks, &i->spec, out, msg));
    }
    return status_ok();
}

static bool keep_named(void *data, const struct digest *digest)
{
    return digests_find(data, digest) != NULL;
}

/* Lists what must stay, as named_digests. After a failure the list is not whole. */
static struct status list_named(struct server *s, struct errmsg *msg)
{
    struct digests *named = &s->collection.named;
    digests_close(named);
    TRY(named_digests(s->chunks, core_catalog(s->core), named, msg));
    for (const struct deploy_job *j = s->deploys; j != NULL; j = j->hh.next) {
        for (size_t i = 0; i < j->digests.count; i++) {
            TRY(digests_add(named, &j->digests.items[i]));
        }
    }
    digests_sort(named);
    return status_ok();
}

/* The list of what must stay is made anew when a deploy starts, and again once it is in the
 * catalog, for this scheduler may hold chunks of it that nobody asked it about. A backup that is
 * being made reads the chunks of an earlier state, so the collection waits for it. */
void chunks_collect(struct server *s)
{
    const struct catalog *c = core_catalog(s->core);
    struct collection *g = &s->collection;
    struct errmsg msg = {.text = ""};
    if (g->done_index == c->images.collect_index || s->makings != NULL) {
        return;
    }
    bool begins = g->index != c->images.collect_index;
    if (begins || g->named_index != c->chunks_index) {
        struct status listed = list_named(s, &msg);
        if (!status_is_ok(listed)) {
            if (listed.code != STATUS_NOT_FOUND) { /* A list may still be on its way. */
                LOG_WARN("cannot collect chunks", LOG_STR("why", msg.text));
            }
            return;
        }
        g->named_index = c->chunks_index;
    }
    if (begins) {
        g->index = c->images.collect_index;
        g->parts = (struct chunk_collection){
            .before_ms = c->images.collect_before_ms, .keep = keep_named, .data = &g->named};
    }
    uint64_t enough = g->parts.seen + COLLECT_CHUNKS;
    while (g->parts.folder < CHUNK_FOLDERS && g->parts.seen < enough) {
        struct status removed = chunk_store_collect_part(s->chunks, &g->parts, &msg);
        if (!status_is_ok(removed)) {
            LOG_WARN("cannot collect chunks", LOG_STR("why", msg.text));
        }
    }
    if (g->parts.folder == CHUNK_FOLDERS) {
        LOG_INFO("unreferenced chunks removed", LOG_UINT("bytes", g->parts.removed_bytes));
        g->done_index = g->index;
        digests_close(&g->named);
    }
}
