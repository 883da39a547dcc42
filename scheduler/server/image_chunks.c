/* Which chunks an image has, and which chunks of the store nothing names any more. */
#include "scheduler/server/image_chunks.h"

#include "common/function/image_ref.h"
#include "common/log.h"
#include "scheduler/server/chunk_service.h"
#include "scheduler/state/function_spec.h"

#include <string.h>

/* Looked at in one turn of the loop, and at most one folder more. */
enum { COLLECT_CHUNKS = 256 };

static struct status lists_take(struct chunk_store *chunks, struct bytes digests,
                                struct image_map *m, struct buffer *list, struct errmsg *msg)
{
    bool fit = true;
    for (uint32_t i = 0; i < image_map_lists(m) && fit; i++) {
        TRY(chunk_store_get(chunks, digest_at(digests, i), list, msg));
        fit = status_is_ok(image_map_take_list(m, i, bytes_of(list->data, list->size)));
    }
    return fit && status_is_ok(image_map_finish(m))
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the image's chunk lists do not fit its size");
}

struct status image_map_load(struct chunk_store *chunks, struct image_lists lists,
                             struct image_map *out, struct errmsg *msg)
{
    struct image_map m;
    struct buffer list = {0};
    TRY(image_map_open(&m, &lists));
    const struct status s = lists_take(chunks, lists.digests, &m, &list, msg);
    buffer_close(&list);
    if (status_is_ok(s)) {
        *out = m;
    } else {
        image_map_close(&m);
    }
    return s;
}

struct status image_list_digests(const struct image_spec *spec, struct digests *out)
{
    const struct bytes forms[] = {spec->lists, spec->content_lists};
    for (size_t k = 0; k < sizeof forms / sizeof forms[0]; k++) {
        for (size_t i = 0; i < forms[k].size / DIGEST_BYTES; i++) {
            TRY(digests_add(out, digest_at(forms[k], i)));
        }
    }
    return status_ok();
}

struct status image_digests(struct chunk_store *chunks, const struct image_spec *spec,
                            struct digests *out, struct errmsg *msg)
{
    struct image_map m;
    TRY(image_list_digests(spec, out));
    TRY(image_map_load(chunks, image_spec_stored(spec), &m, msg));
    struct status s = status_ok();
    for (uint32_t i = 0; i < m.count && status_is_ok(s); i++) {
        s = digests_add(out, &m.chunks[i].digest);
    }
    image_map_close(&m);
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

static void duplicates_remove(struct digests *l)
{
    size_t kept = 0;
    digests_sort(l);
    for (size_t i = 0; i < l->count; i++) {
        if (kept == 0 || digest_compare(&l->items[kept - 1], &l->items[i]) != 0) {
            l->items[kept++] = l->items[i];
        }
    }
    l->count = kept;
}

/* Versions of an image share most chunks, so only without duplicates does the store's size bound
 * the list. */
struct status named_digests(struct chunk_store *chunks, const struct catalog *c,
                            struct digests *out, struct errmsg *msg)
{
    size_t distinct = IMAGE_CONTENT_CHUNKS_MAX / 2;
    TRY(code_digests(c, 0, out));
    for (const struct catalog_image *i = c->images.images; i != NULL; i = i->hh.next) {
        TRY(image_digests(chunks, &i->spec, out, msg));
        if (out->count > 2 * distinct) {
            duplicates_remove(out);
            distinct = out->count > distinct ? out->count : distinct;
        }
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
