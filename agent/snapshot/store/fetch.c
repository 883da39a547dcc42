#include "agent/snapshot/store/fetch.h"

#include "agent/snapshot/store/draft.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <string.h>

/* ---- Giving ---- */

struct status snapshot_store_manifest(struct snapshot_store *s, const struct digest *name,
                                      struct buffer *out, struct errmsg *msg)
{
    struct reading r;
    char file[STORE_NAME_BYTES];
    TRY(reading_begin(s, name, &r, msg));
    store_file_name(&r.snapshot->id, MANIFEST_SUFFIX, file);
    struct status st = store_read(s, file, SNAPSHOT_MANIFEST_BYTES_MAX, out, msg);
    reading_end(&r, false);
    return st;
}

/* Where a chunk lies does not change while a snapshot refers to it, so no lock is needed. */
static struct status chunk_give(const struct reading *r, const struct chunk *k, struct buffer *out,
                                struct errmsg *msg)
{
    struct file_id pack = k->pack->id;
    const struct reading one = {.store = r->store, .manifest = {.packs = &pack, .packs_count = 1}};
    const struct stored_chunk c = {.offset = k->offset, .size = k->size};
    if (!status_is_ok(buffer_reserve(out, c.size))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    AUTO_CLOSE int fd = pack_open(&one, 0);
    TRY(sealed_read(&one, fd, &c, out->data + out->size, msg));
    out->size += c.size;
    return status_ok();
}

struct status snapshot_store_chunks(struct snapshot_store *s, const struct digest *name,
                                    uint32_t first, uint32_t count, struct buffer *out,
                                    uint32_t *sizes, struct errmsg *msg)
{
    struct reading r;
    size_t before = out->size;
    TRY(reading_hold(s, name, &r, msg));
    const struct snapshot *p = r.snapshot;
    struct status st = status_ok();
    if (p->chunks == NULL) { /* Its manifest is damaged, and reading it says how. */
        reading_end(&r, false);
        TRY(reading_begin(s, name, &r, msg));
        p = r.snapshot;
    }
    if (p->chunks == NULL || first >= p->chunks_count || count > p->chunks_count - first) {
        reading_end(&r, false);
        return status_fail(msg, STATUS_NOT_FOUND, "the snapshot has no chunk %u",
                           first + count - 1);
    }
    for (uint32_t i = 0; i < count && status_is_ok(st); i++) {
        st = chunk_give(&r, p->chunks[first + i], out, msg);
        sizes[i] = p->chunks[first + i]->size;
    }
    reading_end(&r, false);
    out->size = status_is_ok(st) ? out->size : before;
    return st;
}

/* ---- Taking ---- */

struct snapshot_fetch {
    struct draft draft;
    uint32_t next; /* rows before it are here */
    struct chunk_sealer *sealer;
    uint8_t *content;
};

/* The rows of the other agent's manifest; where its chunks lay means nothing here. What is here
 * already stays, whatever becomes of those who have it now. */
static struct status rows_take(struct draft *d, const struct snapshot_manifest *from)
{
    d->manifest.info = from->info;
    d->manifest.secret = from->secret;
    d->manifest.info.uses = 0;
    for (size_t i = 0; i < from->chunks_count; i++) {
        TRY(draft_row(d, from->chunks[i].place, &from->chunks[i].name));
        (void)draft_has(d, i);
    }
    return status_ok();
}

struct status snapshot_fetch_open(struct snapshot_fetch **out, struct snapshot_store *s,
                                  struct bytes manifest, struct errmsg *msg)
{
    struct snapshot_manifest m = {0};
    struct snapshot_info here;
    struct status st = snapshot_manifest_open(store_secret(s), NULL, manifest, &m, msg);
    if (!status_is_ok(st)) {
        return status_prefix(msg, st, "the manifest");
    }
    if (status_is_ok(snapshot_store_find(s, &m.info.name, &here)) &&
        here.offer == SNAPSHOT_STORE_OFFERED && here.made_ms >= m.info.made_ms) {
        snapshot_manifest_close(&m);
        return status_fail(msg, STATUS_EXISTS, "the snapshot is already on this node");
    }
    struct snapshot_fetch *f = mem_zalloc(1, sizeof *f);
    st = f != NULL ? draft_open(&f->draft, s, msg) : status_of(STATUS_NOMEM);
    if (status_is_ok(st)) {
        f->sealer = chunk_sealer_new();
        f->content = mem_alloc(SNAPSHOT_CHUNK_BYTES);
        st = f->sealer != NULL && f->content != NULL ? rows_take(&f->draft, &m)
                                                     : status_of(STATUS_NOMEM);
    }
    snapshot_manifest_close(&m);
    if (!status_is_ok(st)) {
        snapshot_fetch_close(f);
        return status_fail(msg, st.code, "%s", status_text(st.code));
    }
    *out = f;
    return st;
}

void snapshot_fetch_close(struct snapshot_fetch *f)
{
    if (f != NULL) {
        draft_close(&f->draft);
        chunk_sealer_free(f->sealer);
        if (f->content != NULL) {
            mem_wipe(f->content, SNAPSHOT_CHUNK_BYTES);
        }
        mem_free(f->content);
        mem_free(f);
    }
}

const struct snapshot_info *snapshot_fetch_info(const struct snapshot_fetch *f)
{
    return &f->draft.manifest.info;
}

uint32_t snapshot_fetch_after(struct snapshot_fetch *f, uint32_t max, uint32_t *first)
{
    size_t all = f->draft.manifest.chunks_count;
    while (*first < all && draft_has(&f->draft, *first)) {
        (*first)++;
    }
    uint32_t count = 0;
    while (count < max && *first + count < all && !draft_has(&f->draft, *first + count)) {
        count++;
    }
    return count;
}

uint32_t snapshot_fetch_next(struct snapshot_fetch *f, uint32_t max, uint32_t *first)
{
    const uint32_t count = snapshot_fetch_after(f, max, &f->next);
    *first = f->next;
    return count;
}

struct status snapshot_fetch_put(struct snapshot_fetch *f, uint32_t number, struct bytes sealed,
                                 struct errmsg *msg)
{
    struct draft *d = &f->draft;
    if (number >= d->manifest.chunks_count) {
        return status_fail(msg, STATUS_INVALID, "the snapshot has no chunk %u", number);
    }
    const struct stored_chunk *c = &d->manifest.chunks[number];
    size_t size = snapshot_place_bytes(&d->manifest.info, c->place);
    struct status st = chunk_open(f->sealer, &c->name, sealed, f->content, size);
    st = status_is_ok(st)
             ? chunk_name_check(&d->manifest.secret->keys, &c->name, bytes_of(f->content, size))
             : st;
    if (!status_is_ok(st)) {
        return status_fail(msg, st.code, "chunk %u: %s", number, status_text(st.code));
    }
    return draft_has(d, number) ? status_ok() : draft_write(d, number, sealed, msg);
}

struct status snapshot_fetch_commit(struct snapshot_fetch *f, struct errmsg *msg)
{
    uint32_t missing;
    if (snapshot_fetch_next(f, 1, &missing) > 0) {
        return status_fail(msg, STATUS_INVALID, "chunk %u is missing", missing);
    }
    return draft_commit(&f->draft, msg);
}
