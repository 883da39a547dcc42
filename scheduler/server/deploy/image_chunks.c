/* Which chunks an image has. */
#include "scheduler/server/deploy/image_chunks.h"

#include "common/function/image_ref.h"
#include "scheduler/server/deploy/chunk_service.h"
#include "scheduler/state/values/function_spec.h"

#include <stdcountof.h>
#include <string.h>

static struct status lists_take(const struct chunk_store *chunks, struct bytes digests,
                                struct image_map *m, struct digest *last, struct errmsg *msg)
{
    struct buffer list = {};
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
        struct buffer list = {};
        (void)!status_is_ok(chunk_store_get(chunks, last, &list, msg));
        buffer_close(&list);
    }
    return s;
}

struct status image_list_digests(const struct image_spec *spec, struct digests *out)
{
    const struct bytes forms[] = {spec->lists, spec->content_lists};
    for (size_t k = 0; k < countof(forms); k++) {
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
    struct digest last = {};
    return failure_report(chunks, digests_read(chunks, spec, out, &last, msg), &last, msg);
}

struct status digests_merge(struct digests *all, struct digests *more)
{
    struct digests both = {.capacity = all->count + more->count + 1};
    both.items = mem_zalloc(both.capacity, sizeof *both.items);
    TRY(status_of(both.items == nullptr ? STATUS_NOMEM : STATUS_OK));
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
