#include "agent/snapshot/store/draft.h"

#include "common/check.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct status draft_open(struct draft *d, struct snapshot_store *s, struct errmsg *msg)
{
    *d = (struct draft){.store = s, .manifest.secret = store_secret(s)};
    struct status st = file_id_make(&d->id);
    return status_is_ok(st) ? st : status_fail(msg, st.code, "cannot get random bytes");
}

struct status draft_row(struct draft *d, uint32_t place, const struct chunk_name *name)
{
    struct snapshot_manifest *m = &d->manifest;
    struct stored_chunk *rows =
        mem_grow(m->chunks, m->chunks_count, &m->chunks_capacity, sizeof *rows);
    if (rows == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    m->chunks = rows;
    struct chunk **chunks =
        mem_grow(d->chunks, m->chunks_count, &d->chunks_capacity, sizeof(struct chunk *));
    if (chunks == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    d->chunks = chunks;
    rows[m->chunks_count] = (struct stored_chunk){.name = *name, .place = place};
    chunks[m->chunks_count++] = nullptr;
    return status_ok();
}

bool draft_has(struct draft *d, size_t row)
{
    CHECK(row < d->manifest.chunks_count);
    if (d->chunks[row] == nullptr) {
        pthread_mutex_lock(&d->store->lock);
        d->chunks[row] = chunk_files_need(&d->store->files, &d->manifest.chunks[row].name.id);
        pthread_mutex_unlock(&d->store->lock);
        d->bytes += d->chunks[row] != nullptr ? disk_bytes(d->chunks[row]->size) : 0;
    }
    return d->chunks[row] != nullptr;
}

struct status draft_write(struct draft *d, size_t row, struct bytes sealed, struct errmsg *msg)
{
    struct snapshot_store *s = d->store;
    CHECK(d->chunks[row] == nullptr);
    /* One that is too large may not drive out all others before it fails. */
    if (d->bytes + disk_bytes(sealed.size) > s->bytes_max / 2) {
        return status_fail(
            msg, STATUS_LIMIT,
            "the snapshot takes more than half of the %llu MiB of %s (limits.snapshots)",
            (unsigned long long)(s->bytes_max >> 20), s->path);
    }
    TRY(store_make_room(s, disk_bytes(sealed.size), msg));
    if (d->pack == nullptr) {
        pthread_mutex_lock(&s->lock);
        struct status begun = pack_begin(&s->files, &d->id, &d->pack, msg);
        pthread_mutex_unlock(&s->lock);
        TRY(begun);
    }
    struct status st = pack_write(&s->files, d->pack, sealed, msg);
    if (status_is_ok(st)) {
        pthread_mutex_lock(&s->lock);
        st = pack_take(&s->files, d->pack, &d->manifest.chunks[row].name.id, sealed.size,
                       &d->chunks[row], msg);
        pthread_mutex_unlock(&s->lock);
    }
    if (!status_is_ok(st) || d->chunks[row]->pack != d->pack) {
        pack_cut(d->pack);
    }
    d->bytes += status_is_ok(st) ? disk_bytes(sealed.size) : 0;
    return st;
}

/* Writes down where each chunk lies, and in which packs. `lock` is held. */
static struct status places_fill(struct draft *d, struct errmsg *msg)
{
    struct snapshot_manifest *m = &d->manifest;
    for (struct pack *p = d->store->files.packs; p != nullptr; p = p->next) {
        p->number = UINT32_MAX;
    }
    m->packs_count = 0;
    m->info.stored_bytes = 0;
    for (size_t i = 0; i < m->chunks_count; i++) {
        const struct chunk *c = d->chunks[i];
        CHECK(c != nullptr);
        if (c->pack->number == UINT32_MAX) {
            struct file_id *packs =
                mem_grow(m->packs, m->packs_count, &m->packs_capacity, sizeof *packs);
            if (packs == nullptr) {
                return status_fail(msg, STATUS_NOMEM, "out of memory");
            }
            m->packs = packs;
            c->pack->number = (uint32_t)m->packs_count;
            packs[m->packs_count++] = c->pack->id;
        }
        m->chunks[i].pack = c->pack->number;
        m->chunks[i].offset = c->offset;
        m->chunks[i].size = c->size;
        m->info.stored_bytes += disk_bytes(c->size);
    }
    return m->packs_count <= SNAPSHOT_MANIFEST_PACKS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "in over %d files", SNAPSHOT_MANIFEST_PACKS_MAX);
}

/* Other puts may not have synced yet what this one shares with them. */
static struct status packs_sync(struct draft *d, struct errmsg *msg)
{
    struct snapshot_store *s = d->store;
    for (size_t i = 0; i < d->manifest.packs_count; i++) {
        const struct file_id *id = &d->manifest.packs[i];
        pthread_mutex_lock(&s->lock);
        const struct pack *p = s->files.packs;
        while (!file_id_equal(&p->id, id)) {
            p = p->next; /* Its chunks are needed: it is there. */
        }
        bool synced = p->synced;
        pthread_mutex_unlock(&s->lock);
        if (!synced) {
            struct status st = pack_sync(s->folder, id, msg);
            if (!status_is_ok(st)) {
                return status_prefix(msg, st, "%s", s->path);
            }
        }
    }
    pthread_mutex_lock(&s->lock);
    if (d->pack != nullptr) {
        d->pack->synced = true; /* Nothing is appended any more. */
    }
    pthread_mutex_unlock(&s->lock);
    return status_ok();
}

/* The manifest's file, and what the store will remember of the snapshot. */
static struct status manifest_write(struct draft *d, struct snapshot *taken, struct errmsg *msg)
{
    struct buffer file = {};
    struct status st = snapshot_manifest_seal(d->manifest.secret, &d->id, &d->manifest, &file, msg);
    if (status_is_ok(st)) {
        st = store_make_room(d->store, disk_bytes(file.size), msg);
    }
    if (status_is_ok(st)) {
        char name[STORE_NAME_BYTES];
        store_file_name(&d->id, MANIFEST_SUFFIX, name);
        st = store_write(d->store, name, bytes_of(file.data, file.size), msg);
    }
    /* The index may not come to the disk before the names of what it counts on. */
    if (status_is_ok(st) && fsync(d->store->folder) != 0) {
        st = status_fail(msg, status_from_errno(errno), "%s: %s", d->store->path, strerror(errno));
    }
    taken->other_bytes = disk_bytes(file.size);
    buffer_close(&file);
    return st;
}

struct status draft_commit(struct draft *d, struct errmsg *msg)
{
    struct snapshot_store *s = d->store;
    struct snapshot *taken = mem_zalloc(1, sizeof *taken);
    if (taken == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct snapshot_info *info = &d->manifest.info;
    info->offer = SNAPSHOT_STORE_OFFERED;
    info->used_ms = clock_unix_ms(s->clock);
    pthread_mutex_lock(&s->lock);
    struct status st = places_fill(d, msg);
    pthread_mutex_unlock(&s->lock);
    st = status_is_ok(st) ? packs_sync(d, msg) : st;
    st = status_is_ok(st) ? manifest_write(d, taken, msg) : st;
    if (status_is_ok(st)) {
        taken->id = d->id;
        taken->info = *info;
        taken->chunks = d->chunks;
        taken->chunks_count = d->manifest.chunks_count;
        st = store_publish(s, taken, msg);
    }
    if (!status_is_ok(st)) {
        taken->chunks = nullptr; /* They stay the draft's. */
        snapshot_free(taken);
        return st;
    }
    d->chunks = nullptr;
    d->committed = true;
    return st;
}

void draft_close(struct draft *d)
{
    struct snapshot_store *s = d->store;
    if (s == nullptr) {
        return;
    }
    pthread_mutex_lock(&s->lock);
    if (!d->committed) {
        char name[STORE_NAME_BYTES];
        store_file_name(&d->id, MANIFEST_SUFFIX, name);
        (void)unlinkat(s->folder, name, 0);
        for (size_t i = 0; i < d->manifest.chunks_count; i++) {
            if (d->chunks[i] != nullptr) {
                chunk_files_drop(&s->files, d->chunks[i]);
            }
        }
    }
    if (d->pack != nullptr) {
        pack_end(d->pack);
    }
    chunk_files_settle(&s->files);
    pthread_mutex_unlock(&s->lock);
    mem_free(d->chunks);
    snapshot_manifest_close(&d->manifest);
    *d = (struct draft){};
}

/* ---- Putting ---- */

static bool is_zero(const uint8_t *data, size_t size)
{
    return size == 0 || (data[0] == 0 && memcmp(data, data + 1, size - 1) == 0);
}

/* What a put works with. */
struct draft_put {
    struct draft draft;
    struct chunk_sealer *sealer;
    struct buffer sealed;
    const atomic_bool *cancel;
};

static struct status chunk_put(struct draft_put *p, uint32_t place, struct bytes content,
                               struct errmsg *msg)
{
    if (p->cancel != nullptr && atomic_load(p->cancel)) {
        return status_fail(msg, STATUS_CANCELED, "canceled");
    }
    if (is_zero(content.data, content.size)) {
        return status_ok();
    }
    struct draft *d = &p->draft;
    struct chunk_name name;
    struct status st = chunk_name_of(&d->manifest.secret->keys, content, &name);
    st = status_is_ok(st) ? draft_row(d, place, &name) : st;
    if (status_is_ok(st)) {
        d->manifest.info.raw_bytes += content.size;
        size_t row = d->manifest.chunks_count - 1;
        if (draft_has(d, row)) {
            return status_ok();
        }
        st = chunk_seal(p->sealer, &name, content, &p->sealed);
        if (status_is_ok(st)) {
            return draft_write(d, row, bytes_of(p->sealed.data, p->sealed.size), msg);
        }
    }
    return status_fail(msg, st.code, "%s", status_text(st.code));
}

static struct status state_put(struct draft_put *p, struct bytes state, struct errmsg *msg)
{
    uint32_t places = snapshot_state_places(&p->draft.manifest.info);
    for (uint32_t i = 0; i < places; i++) {
        struct bytes chunk = bytes_of(state.data + (size_t)i * SNAPSHOT_CHUNK_BYTES,
                                      snapshot_place_bytes(&p->draft.manifest.info, i));
        TRY(chunk_put(p, i, chunk, msg));
    }
    return status_ok();
}

static struct status memory_read(int fd, uint64_t at, uint8_t *out, size_t size, struct errmsg *msg)
{
    const ssize_t got = file_read_at(fd, out, size, at);
    return got == (ssize_t)size ? status_ok()
                                : status_fail(msg, STATUS_IO, "read the memory: %s",
                                              got < 0 ? strerror(errno) : "it became shorter");
}

/* Chunk by chunk, skipping holes. */
static struct status memory_put(struct draft_put *p, int fd, struct errmsg *msg)
{
    const struct snapshot_info *info = &p->draft.manifest.info;
    uint32_t first = snapshot_state_places(info);
    uint32_t end = snapshot_places(info);
    uint8_t *content = mem_alloc(SNAPSHOT_CHUNK_BYTES);
    if (content == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct status st = status_ok();
    for (uint32_t place = first; place < end && status_is_ok(st); place++) {
        uint64_t at = (uint64_t)(place - first) * SNAPSHOT_CHUNK_BYTES;
        off_t data = lseek(fd, (off_t)at, SEEK_DATA);
        if (data < 0 && errno == ENXIO) {
            break;
        }
        /* A file system that knows no holes has data everywhere. */
        if (data > (off_t)at) {
            place = first + (uint32_t)((uint64_t)data / SNAPSHOT_CHUNK_BYTES);
            at = (uint64_t)(place - first) * SNAPSHOT_CHUNK_BYTES;
        }
        size_t size = snapshot_place_bytes(info, place);
        st = memory_read(fd, at, content, size, msg);
        st = status_is_ok(st) ? chunk_put(p, place, bytes_of(content, size), msg) : st;
    }
    mem_wipe(content, SNAPSHOT_CHUNK_BYTES);
    mem_free(content);
    return st;
}

static struct status info_fill(const struct snapshot_made *made, const struct clock *clock,
                               struct snapshot_info *info, struct errmsg *msg)
{
    struct stat st;
    if (fstat(made->memory_fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        return status_fail(msg, STATUS_INVALID, "the memory is not a file");
    }
    if ((uint64_t)st.st_size > SNAPSHOT_STORE_MEMORY_BYTES_MAX ||
        made->state.size > SNAPSHOT_STORE_STATE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the snapshot is larger than %llu MiB",
                           (unsigned long long)(SNAPSHOT_STORE_MEMORY_BYTES_MAX >> 20));
    }
    *info = (struct snapshot_info){.key = *made->key,
                                   .facts = *made->facts,
                                   .made_ms = clock_unix_ms(clock),
                                   .state_bytes = made->state.size,
                                   .memory_bytes = (uint64_t)st.st_size};
    return snapshot_key_digest(&info->key, &info->name, msg);
}

struct status snapshot_store_put(struct snapshot_store *s, const struct snapshot_made *made,
                                 const atomic_bool *cancel, struct digest *name, struct errmsg *msg)
{
    struct draft_put p = {.cancel = cancel};
    struct status st = draft_open(&p.draft, s, msg);
    st = status_is_ok(st) ? info_fill(made, s->clock, &p.draft.manifest.info, msg) : st;
    if (status_is_ok(st)) {
        p.sealer = chunk_sealer_new();
        st = p.sealer != nullptr ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    st = status_is_ok(st) ? state_put(&p, made->state, msg) : st;
    st = status_is_ok(st) ? memory_put(&p, made->memory_fd, msg) : st;
    st = status_is_ok(st) ? draft_commit(&p.draft, msg) : st;
    if (status_is_ok(st) && name != nullptr) {
        *name = p.draft.manifest.info.name;
    }
    draft_close(&p.draft);
    chunk_sealer_free(p.sealer);
    buffer_close(&p.sealed);
    return st;
}
