#include "scheduler/server/deploy/chunk_sweep.h"

#include "scheduler/server/deploy/chunk_service.h"

enum {
    RUN_FOLDERS_MIN = 32, /* so that a pass ends however often the catalog changes */
    MERGE_CHUNKS = 1 << 17,
};

static bool keep(void *data, const struct digest *digest)
{
    struct chunk_sweep *w = data;
    return w->canceled || digests_find(&w->named, digest) != nullptr ||
           !status_is_ok(digests_add(&w->unnamed, digest));
}

struct chunk_sweep *chunk_sweep_new(struct chunk_store *chunks, uint64_t before_ms)
{
    struct chunk_sweep *w = mem_zalloc(1, sizeof *w);
    if (w != nullptr) {
        w->chunks = chunks;
        w->parts = (struct chunk_collection){.before_ms = before_ms, .keep = keep, .data = w};
    }
    return w;
}

void chunk_sweep_free(struct chunk_sweep *w)
{
    if (w != nullptr) {
        chunk_scan_close(&w->scan);
        digests_close(&w->lost);
        digests_close(&w->named);
        digests_close(&w->unnamed);
        mem_free(w);
    }
}

struct status chunk_sweep_copy(struct chunk_sweep *w, const struct catalog *c)
{
    chunk_scan_close(&w->scan);
    digests_close(&w->lost);
    digests_close(&w->named);
    w->lost_image = nullptr;
    w->outdated = false;
    w->chunks_index = c->chunks_index;
    return chunk_scan_open(&w->scan, c, 0);
}

/* Adds the image's lists, and the chunks of each list that is not lost. */
static struct status image_add(struct chunk_sweep *w, const struct chunk_owner *o,
                               struct digests *out)
{
    const struct image_lists lists = image_spec_stored(o->image);
    struct buffer list = {};
    struct image_map map;
    TRY(image_list_digests(o->image, out));
    TRY(image_map_open(&map, &lists));
    struct status s = status_ok();
    for (uint32_t i = 0; i < image_map_lists(&map) && status_is_ok(s); i++) {
        const struct digest *d = digest_at(lists.digests, i);
        s = chunk_store_get(w->chunks, d, &list, &w->msg);
        if (status_is_ok(s)) { /* A list of the wrong length names nothing. */
            (void)!status_is_ok(image_map_take_list(&map, i, bytes_of(list.data, list.size)));
        } else if (s.code == STATUS_NOT_FOUND && digests_find(&w->lost, d) != nullptr) {
            w->lost_image = o->name;
            s = status_ok();
        } else {
            s = status_prefix(&w->msg, s, "waiting for a chunk list of %s", o->name);
        }
    }
    for (uint32_t i = 0; i < map.count && status_is_ok(s); i++) {
        s = map.chunks[i].size > 0 ? digests_add(out, &map.chunks[i].digest) : s;
    }
    image_map_close(&map);
    buffer_close(&list);
    return s;
}

static struct status owner_add(struct chunk_sweep *w, const struct chunk_owner *o,
                               struct digests *out)
{
    for (size_t i = 0; i < o->code.size / DIGEST_BYTES; i++) {
        TRY(digests_add(out, digest_at(o->code, i)));
    }
    return o->image != nullptr ? image_add(w, o, out) : status_ok();
}

static struct status owners_add(struct chunk_sweep *w)
{
    struct digests more = {.count = 0};
    struct status s = status_ok();
    for (const struct chunk_owner *o = w->scan.owners; o != nullptr && status_is_ok(s);
         o = o->next) {
        s = w->canceled ? status_of(STATUS_CANCELED) : owner_add(w, o, &more);
        if (status_is_ok(s) && (more.count >= MERGE_CHUNKS || o->next == nullptr)) {
            s = digests_merge(&w->named, &more);
            more.count = 0;
        }
    }
    digests_close(&more);
    return s;
}

/* A deploy renews its chunks only on a quorum. Elsewhere, the last run may have removed a chunk
 * that the catalog has gained since. A miss makes the scheduler fetch it again. */
static void removed_check(struct chunk_sweep *w)
{
    struct buffer chunk = {};
    for (size_t i = 0; i < w->unnamed.count; i++) {
        const struct digest *d = &w->unnamed.items[i];
        if (digests_find(&w->named, d) != nullptr && !chunk_store_has(w->chunks, d)) {
            (void)!status_is_ok(chunk_store_get(w->chunks, d, &chunk, nullptr));
        }
    }
    buffer_close(&chunk);
    w->unnamed.count = 0;
}

void chunk_sweep_run(struct chunk_sweep *w)
{
    w->msg = (struct errmsg){.text = "out of memory"};
    w->status = owners_add(w);
    if (!status_is_ok(w->status)) {
        w->lost_image = nullptr; /* Nothing was removed. */
        return;
    }
    removed_check(w);
    const unsigned enough = w->parts.folder + RUN_FOLDERS_MIN;
    while (w->parts.folder < CHUNK_FOLDERS && !w->canceled &&
           (w->parts.folder < enough || !w->outdated)) {
        const struct status s = chunk_store_collect_part(w->chunks, &w->parts, &w->msg);
        w->status = status_is_ok(s) ? w->status : s;
    }
}

bool chunk_sweep_is_finished(const struct chunk_sweep *w, const struct catalog *c)
{
    return w->parts.folder == CHUNK_FOLDERS &&
           (w->chunks_index == c->chunks_index || w->unnamed.count == 0);
}
