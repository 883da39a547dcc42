/* Which chunks an image has, and which chunks of the store nothing names any more. */
#include "scheduler/server/deploy/image_chunks.h"

#include "common/function/image_ref.h"
#include "common/log.h"
#include "scheduler/server/deploy/chunk_service.h"
#include "scheduler/state/function_spec.h"

#include <string.h>

/* Looked at in one turn of the loop, and at most one folder more. */
enum { COLLECT_CHUNKS = 256 };
/* Listed in one turn of the loop, and at most one image more. */
enum { LIST_CHUNKS = 1 << 15 };

static struct status lists_take(const struct chunk_store *chunks, struct bytes digests,
                                struct image_map *m, struct digest *last, struct errmsg *msg)
{
    struct buffer list = {0};
    struct status s = status_ok();
    bool fit = true;
    for (uint32_t i = 0; i < image_map_lists(m) && fit; i++) {
        *last = *digest_at(digests, i);
        s = chunk_store_read(chunks, last, &list, msg);
        fit = status_is_ok(s) &&
              status_is_ok(image_map_take_list(m, i, bytes_of(list.data, list.size)));
    }
    buffer_close(&list);
    TRY(s);
    return fit && status_is_ok(image_map_finish(m))
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the image's chunk lists do not fit its size");
}

struct status image_map_read(const struct chunk_store *chunks, struct image_lists lists,
                             struct image_map *out, struct digest *last, struct errmsg *msg)
{
    struct image_map m;
    TRY(image_map_open(&m, &lists));
    const struct status s = lists_take(chunks, lists.digests, &m, last, msg);
    if (status_is_ok(s)) {
        *out = m;
    } else {
        image_map_close(&m);
    }
    return s;
}

/* The store counts a miss, and removes a damaged list, only when its owner reads the list. */
static struct status failure_report(struct chunk_store *chunks, struct status s,
                                    const struct digest *last, struct errmsg *msg)
{
    if (s.code == STATUS_NOT_FOUND || s.code == STATUS_CORRUPT) {
        struct buffer list = {0};
        (void)!status_is_ok(chunk_store_get(chunks, last, &list, msg));
        buffer_close(&list);
    }
    return s;
}

struct status image_map_load(struct chunk_store *chunks, struct image_lists lists,
                             struct image_map *out, struct errmsg *msg)
{
    struct digest last = {{0}};
    return failure_report(chunks, image_map_read(chunks, lists, out, &last, msg), &last, msg);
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

struct status image_map_digests(const struct image_map *m, struct digests *out)
{
    for (uint32_t i = 0; i < m->count; i++) {
        TRY(digests_add(out, &m->chunks[i].digest));
    }
    return status_ok();
}

static struct status digests_read(const struct chunk_store *chunks, const struct image_spec *spec,
                                  struct digests *out, struct digest *last, struct errmsg *msg)
{
    struct image_map m;
    TRY(image_list_digests(spec, out));
    TRY(image_map_read(chunks, image_spec_stored(spec), &m, last, msg));
    const struct status s = image_map_digests(&m, out);
    image_map_close(&m);
    return s;
}

struct status image_digests(struct chunk_store *chunks, const struct image_spec *spec,
                            struct digests *out, struct errmsg *msg)
{
    struct digest last = {{0}};
    return failure_report(chunks, digests_read(chunks, spec, out, &last, msg), &last, msg);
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

/* Merges `more`, in any order, into the sorted list `all`, without duplicates: versions of an image
 * share most chunks, so only then does the store's size bound the list. Unchanged after NOMEM. */
static struct status digests_merge(struct digests *all, struct digests *more)
{
    struct digests both = {.capacity = all->count + more->count + 1};
    both.items = mem_zalloc(both.capacity, sizeof *both.items);
    TRY(status_of(both.items == NULL ? STATUS_NOMEM : STATUS_OK));
    digests_sort(more);
    for (size_t a = 0, m = 0; a < all->count || m < more->count;) {
        const bool from_all =
            m == more->count ||
            (a < all->count && digests_order(&all->items[a], &more->items[m]) < 0);
        const struct digest *d = from_all ? &all->items[a++] : &more->items[m++];
        if (both.count == 0 || digest_compare(&both.items[both.count - 1], d) != 0) {
            both.items[both.count++] = *d;
        }
    }
    digests_close(all);
    *all = both;
    return status_ok();
}

struct status image_copies_make(struct image_copies *out, const struct catalog *c,
                                uint64_t after_index)
{
    *out = (struct image_copies){.arena = {.bytes_max = SIZE_MAX / 2}};
    out->items = arena_zalloc(&out->arena, HASH_COUNT(c->images.images) + 1, sizeof *out->items);
    TRY(status_of(out->items == NULL ? STATUS_NOMEM : STATUS_OK));
    for (const struct catalog_image *i = c->images.images; i != NULL; i = i->hh.next) {
        const struct image_spec lists = {.bytes = i->spec.bytes,
                                         .lists = i->spec.lists,
                                         .content_lists = i->spec.content_lists,
                                         .content_chunks = i->spec.content_chunks};
        if (after_index == 0 || i->index > after_index) {
            TRY(image_spec_copy(&out->arena, &lists, &out->items[out->count++]));
        }
    }
    return status_ok();
}

struct status image_copies_digests(struct chunk_store *chunks, struct image_copies *images,
                                   struct digests *out)
{
    struct digests more = {.count = 0};
    struct status s = status_ok();
    digests_sort(out);
    while (images->next < images->count && status_is_ok(s)) {
        struct digest last;
        s = digests_read(chunks, &images->items[images->next], &more, &last, NULL);
        images->next += status_is_ok(s);
        if (status_is_ok(s) && (more.count >= LIST_CHUNKS || images->next == images->count)) {
            s = digests_merge(out, &more);
            more.count = 0;
        }
    }
    digests_close(&more);
    return s;
}

static bool keep_named(void *data, const struct digest *digest)
{
    return digests_find(data, digest) != NULL;
}

/* Adds the chunks of some images that are not listed yet, and those images. *all: none is left. */
static struct status images_list(struct server *s, struct digests *chunks, struct digests *images,
                                 bool *all, struct errmsg *msg)
{
    *all = false;
    for (const struct catalog_image *i = core_catalog(s->core)->images.images; i != NULL;
         i = i->hh.next) {
        const struct bytes lists[] = {i->spec.lists, i->spec.content_lists,
                                      bytes_of(&i->spec.content_chunks, sizeof(uint32_t)),
                                      bytes_of(&i->spec.bytes, sizeof(uint64_t))};
        struct digest id;
        TRY(digest_of(lists, sizeof lists / sizeof lists[0], &id));
        if (digests_find(&s->collection.images, &id) != NULL) {
            continue;
        }
        if (chunks->count >= LIST_CHUNKS) {
            return status_ok();
        }
        TRY(image_digests(s->chunks, &i->spec, chunks, msg));
        TRY(digests_add(images, &id));
    }
    *all = true;
    return status_ok();
}

static struct status others_list(const struct server *s, struct digests *chunks)
{
    TRY(code_digests(core_catalog(s->core), 0, chunks));
    for (const struct deploy_job *j = s->deploys; j != NULL; j = j->hh.next) {
        for (size_t i = 0; i < j->digests.count; i++) {
            TRY(digests_add(chunks, &j->digests.items[i]));
        }
    }
    return status_ok();
}

/* Adds to the list of what must stay. Returns whether the list is complete. */
static bool named_extend(struct server *s)
{
    struct digests chunks = {.count = 0}, images = {.count = 0};
    struct errmsg msg = {.text = "out of memory"};
    bool all;
    struct status st = images_list(s, &chunks, &images, &all, &msg);
    st = status_is_ok(st) && all ? others_list(s, &chunks) : st;
    st = status_is_ok(st) ? digests_merge(&s->collection.named, &chunks) : st;
    st = status_is_ok(st) ? digests_merge(&s->collection.images, &images) : st;
    digests_close(&chunks);
    digests_close(&images);
    if (!status_is_ok(st) && st.code != STATUS_NOT_FOUND) { /* A list may still be on its way. */
        LOG_WARN("cannot collect chunks", LOG_STR("why", msg.text));
    }
    return status_is_ok(st) && all;
}

void collection_close(struct collection *g)
{
    digests_close(&g->named);
    digests_close(&g->images);
}

/* The list of what must stay is extended when a deploy starts, and again once it is in the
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
    if (g->index != c->images.collect_index) {
        collection_close(g);
        g->index = c->images.collect_index;
        g->named_index = UINT64_MAX;
        g->parts = (struct chunk_collection){
            .before_ms = c->images.collect_before_ms, .keep = keep_named, .data = &g->named};
    }
    if (g->named_index != c->chunks_index) {
        if (!named_extend(s)) {
            return;
        }
        g->named_index = c->chunks_index;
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
        collection_close(g);
    }
}
