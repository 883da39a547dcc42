#include "agent/snapshot/store/fetch.h"

#include "agent/snapshot/store/draft.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>

/* ---- Giving ---- */

static struct status manifest_give(const struct snapshot_reading *r, uint64_t offset, size_t size,
                                   struct buffer *out, struct errmsg *msg)
{
    const struct snapshot_store *s = r->store;
    char file[STORE_NAME_BYTES];
    if (offset >= SNAPSHOT_MANIFEST_BYTES_MAX || size == 0) {
        return status_ok();
    }
    if (!status_is_ok(buffer_reserve(out, size))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    store_file_name(&r->snapshot->id, MANIFEST_SUFFIX, file);
    AUTO_CLOSE int fd = openat(s->folder, file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return store_file_fail(s, file, errno, msg);
    }
    const ssize_t got = file_read_at(fd, out->data + out->size, size, offset);
    if (got < 0) {
        return store_file_fail(s, file, errno, msg);
    }
    out->size += (size_t)got;
    return status_ok();
}

struct status snapshot_store_manifest(struct snapshot_store *s, const struct digest *name,
                                      uint64_t offset, size_t size, struct buffer *out,
                                      struct errmsg *msg)
{
    struct snapshot_reading r;
    TRY(reading_hold(s, name, &r, msg));
    const struct status st = manifest_give(&r, offset, size, out, msg);
    reading_end(&r, false);
    return st;
}

/* Where a chunk lies does not change while a snapshot refers to it, so no lock is needed. */
static struct status chunk_give(const struct snapshot_reading *r, const struct chunk *k,
                                struct buffer *out, struct errmsg *msg)
{
    struct file_id pack = k->pack->id;
    const struct snapshot_reading one = {.store = r->store,
                                         .manifest = {.packs = &pack, .packs_count = 1}};
    const struct stored_chunk c = {.offset = k->offset, .size = k->size};
    if (!status_is_ok(buffer_reserve(out, c.size))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    AUTO_CLOSE int fd = pack_open(&one, 0);
    TRY(sealed_read(&one, fd, &c, out->data + out->size, msg));
    out->size += c.size;
    return status_ok();
}

struct status snapshot_store_chunk(struct snapshot_store *s, const struct digest *name,
                                   uint64_t number, struct buffer *out, struct errmsg *msg)
{
    struct snapshot_reading r;
    TRY(reading_hold(s, name, &r, msg));
    const struct snapshot *p = r.snapshot;
    if (p->chunks == nullptr) { /* Its manifest is damaged, and reading it says how. */
        reading_end(&r, false);
        TRY(reading_begin(s, name, &r, msg));
        p = r.snapshot;
    }
    if (p->chunks == nullptr || number >= p->chunks_count) {
        reading_end(&r, false);
        return status_fail(msg, STATUS_NOT_FOUND, "the snapshot has no chunk %llu",
                           (unsigned long long)number);
    }
    const struct status st = chunk_give(&r, p->chunks[number], out, msg);
    reading_end(&r, false);
    return st;
}

/* ---- Taking ---- */

struct snapshot_fetch {
    struct draft draft;
};

struct chunk_checker {
    struct chunk_sealer *sealer;
    uint8_t content[SNAPSHOT_CHUNK_BYTES];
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
    struct snapshot_manifest m = {};
    struct snapshot_info here;
    struct status st = snapshot_manifest_open(store_secret(s), nullptr, manifest, &m, msg);
    if (!status_is_ok(st)) {
        return status_prefix(msg, st, "the manifest");
    }
    if (status_is_ok(snapshot_store_find(s, &m.info.name, &here)) &&
        here.offer == SNAPSHOT_STORE_OFFERED && here.made_ms >= m.info.made_ms) {
        snapshot_manifest_close(&m);
        return status_fail(msg, STATUS_EXISTS, "the snapshot is already on this node");
    }
    struct snapshot_fetch *f = mem_zalloc(1, sizeof *f);
    st = f != nullptr ? draft_open(&f->draft, s, msg) : status_of(STATUS_NOMEM);
    if (status_is_ok(st)) {
        st = rows_take(&f->draft, &m);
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
    if (f != nullptr) {
        draft_close(&f->draft);
        mem_free(f);
    }
}

const struct snapshot_info *snapshot_fetch_info(const struct snapshot_fetch *f)
{
    return &f->draft.manifest.info;
}

uint32_t snapshot_fetch_missing(struct snapshot_fetch *f, uint32_t max, uint32_t *first)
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

struct chunk_checker *chunk_checker_new(void)
{
    struct chunk_checker *c = mem_alloc(sizeof *c);
    if (c == nullptr) {
        return nullptr;
    }
    c->sealer = chunk_sealer_new();
    if (c->sealer == nullptr) {
        mem_free(c);
        return nullptr;
    }
    return c;
}

void chunk_checker_free(struct chunk_checker *c)
{
    if (c != nullptr) {
        chunk_sealer_free(c->sealer);
        mem_wipe(c->content, sizeof c->content);
        mem_free(c);
    }
}

struct status snapshot_fetch_check(const struct snapshot_fetch *f, struct chunk_checker *checker,
                                   uint32_t number, struct bytes sealed, struct checked_chunk *out,
                                   struct errmsg *msg)
{
    const struct snapshot_manifest *m = &f->draft.manifest;
    if (number >= m->chunks_count) {
        return status_fail(msg, STATUS_INVALID, "the snapshot has no chunk %u", number);
    }
    const struct stored_chunk *c = &m->chunks[number];
    const size_t size = snapshot_place_bytes(&m->info, c->place);
    struct status st = chunk_open(checker->sealer, &c->name, sealed, checker->content, size);
    if (status_is_ok(st)) {
        st = chunk_name_check(&m->secret->keys, &c->name, bytes_of(checker->content, size));
    }
    if (!status_is_ok(st)) {
        return status_fail(msg, st.code, "chunk %u: %s", number, status_text(st.code));
    }
    *out = (struct checked_chunk){.number = number, .sealed = sealed};
    return status_ok();
}

struct status snapshot_fetch_put(struct snapshot_fetch *f, const struct checked_chunk *chunk,
                                 struct errmsg *msg)
{
    if (draft_has(&f->draft, chunk->number)) {
        return status_ok();
    }
    return draft_write(&f->draft, chunk->number, chunk->sealed, msg);
}

struct status snapshot_fetch_commit(struct snapshot_fetch *f, struct errmsg *msg)
{
    uint32_t first = 0;
    if (snapshot_fetch_missing(f, 1, &first) > 0) {
        return status_fail(msg, STATUS_INVALID, "chunk %u is missing", first);
    }
    return draft_commit(&f->draft, msg);
}
