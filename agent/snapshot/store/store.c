/* The list of stored snapshots: lookup, readers, publication, removal and eviction.
 *
 * The index is the truth. A put writes its files and then an index that names them; whoever is
 * killed before that leaves files that nothing names, which the next opening removes. A removal
 * deletes the files and writes an index without them, in either order: a row whose manifest is not
 * there is dropped at the next opening. So a full disk, where no new index can be written, does not
 * keep anybody from making room. */
#include "agent/snapshot/store/store_internal.h"

#include "common/check.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

void snapshot_free(struct snapshot *p)
{
    if (p != nullptr) {
        mem_free(p->chunks);
        mem_free(p);
    }
}

/* Removes what a snapshot has beside its chunks. */
static void files_remove(struct snapshot_store *s, const struct file_id *id)
{
    char name[STORE_NAME_BYTES];
    store_file_name(id, MANIFEST_SUFFIX, name);
    (void)unlinkat(s->folder, name, 0);
    store_file_name(id, PAGES_SUFFIX, name);
    (void)unlinkat(s->folder, name, 0);
}

/* ---- Finding and removing; `lock` is held ---- */

static size_t place_of(const struct snapshot_store *s, const struct digest *name)
{
    size_t i = 0;
    while (i < s->count && digest_compare(&s->snapshots[i]->info.name, name) != 0) {
        i++;
    }
    return i;
}

static struct snapshot *find(const struct snapshot_store *s, const struct digest *name)
{
    size_t i = place_of(s, name);
    return i < s->count ? s->snapshots[i] : nullptr;
}

struct snapshot *store_take(struct snapshot_store *s, size_t place)
{
    CHECK(place < s->count);
    struct snapshot *p = s->snapshots[place];
    s->count--;
    memmove(&s->snapshots[place], &s->snapshots[place + 1],
            (s->count - place) * sizeof(struct snapshot *));
    s->index_old = true;
    return p;
}

/* Removes what a snapshot has on the disk, the manifest first: chunks never go before it. Nobody
 * reads it any more. */
static void content_remove(struct snapshot_store *s, struct snapshot *p)
{
    CHECK(p->readers == 0);
    files_remove(s, &p->id);
    for (size_t i = 0; i < p->chunks_count; i++) {
        chunk_files_drop(&s->files, p->chunks[i]);
    }
    chunk_files_settle(&s->files);
    mem_free(p->chunks);
    p->chunks = nullptr;
    p->chunks_count = 0;
    CHECK(s->other_bytes >= p->other_bytes);
    s->other_bytes -= p->other_bytes;
    p->other_bytes = 0;
}

/* Whoever gets here holds `changes`, so that the snapshot stays while `lock` is let go. */
static void readers_wait(struct snapshot_store *s, const struct snapshot *p)
{
    while (p->readers > 0) {
        pthread_cond_wait(&s->read, &s->lock);
    }
}

/* ---- Room ---- */

/* The snapshot that was not used for longest; of records in quarantine only when `any`. The count
 * when there is none. */
static size_t oldest(const struct snapshot_store *s, bool any)
{
    size_t best = s->count;
    for (size_t i = 0; i < s->count; i++) {
        const struct snapshot *p = s->snapshots[i];
        if (p->readers == 0 && (any || p->info.offer == SNAPSHOT_STORE_OFFERED) &&
            (best == s->count || p->info.used_ms < s->snapshots[best]->info.used_ms)) {
            best = i;
        }
    }
    return best;
}

static bool evict(struct snapshot_store *s, bool any)
{
    size_t place = oldest(s, any);
    if (place == s->count) {
        return false;
    }
    struct snapshot *p = store_take(s, place);
    content_remove(s, p);
    snapshot_free(p);
    s->evicted++;
    return true;
}

static bool fits(const struct snapshot_store *s, uint64_t size)
{
    uint64_t used = s->files.bytes + s->other_bytes;
    return used <= s->bytes_max && size <= s->bytes_max - used;
}

struct status store_make_room(struct snapshot_store *s, uint64_t size, struct errmsg *msg)
{
    struct statvfs disk;
    if (s->free_min > 0 && fstatvfs(s->folder, &disk) == 0 && disk.f_blocks > 0 &&
        (uint64_t)disk.f_bavail * disk.f_frsize < size + s->free_min) {
        return status_fail(msg, STATUS_LIMIT, "%s: the disk is full", s->path);
    }
    pthread_mutex_lock(&s->lock);
    bool room = fits(s, size);
    pthread_mutex_unlock(&s->lock);
    if (room) {
        return status_ok();
    }
    pthread_mutex_lock(&s->changes);
    pthread_mutex_lock(&s->lock);
    room = size <= s->bytes_max;
    while (room && !fits(s, size)) {
        room = evict(s, false);
    }
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->changes);
    return room ? status_ok()
                : status_fail(msg, STATUS_LIMIT,
                              "%s: no free space for the snapshot; the limit for all snapshots is "
                              "%llu MiB (limits.snapshots)",
                              s->path, (unsigned long long)(s->bytes_max >> 20));
}

/* ---- Publishing ---- */

struct status store_publish(struct snapshot_store *s, struct snapshot *taken, struct errmsg *msg)
{
    pthread_mutex_lock(&s->changes);
    pthread_mutex_lock(&s->lock);
    size_t place = place_of(s, &taken->info.name);
    if (place == SNAPSHOT_STORE_RECORDS_MAX && !evict(s, true)) {
        pthread_mutex_unlock(&s->lock);
        pthread_mutex_unlock(&s->changes);
        return status_fail(msg, STATUS_LIMIT, "%s: %d snapshots, all being read", s->path,
                           SNAPSHOT_STORE_RECORDS_MAX);
    }
    struct snapshot *old = place < s->count ? s->snapshots[place] : nullptr;
    place = old != nullptr ? place : s->count++;
    s->snapshots[place] = taken;
    s->other_bytes += taken->other_bytes;
    pthread_mutex_unlock(&s->lock);

    struct status st = store_index_write(s, msg);

    pthread_mutex_lock(&s->lock);
    struct snapshot *gone = old;
    if (!status_is_ok(st)) {
        readers_wait(s, taken);
        s->other_bytes -= taken->other_bytes;
        gone = nullptr;
        place = place_of(s, &taken->info.name);
        if (old != nullptr) {
            s->snapshots[place] = old;
        } else {
            (void)store_take(s, place);
        }
    }
    if (gone != nullptr) {
        readers_wait(s, gone);
        content_remove(s, gone);
        snapshot_free(gone);
    }
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->changes);
    return st;
}

/* ---- Removing ---- */

/* Writes the index, removes the content in any case, and tries once more when only that made room
 * for a new index. `changes` is held, and let go; the snapshot is out of use. */
static struct status removal_finish(struct snapshot_store *s, struct snapshot *p, bool whole,
                                    struct errmsg *msg)
{
    struct status st = store_index_write(s, msg);
    pthread_mutex_lock(&s->lock);
    content_remove(s, p);
    pthread_mutex_unlock(&s->lock);
    if (st.code == STATUS_LIMIT) {
        st = store_index_write(s, msg);
    }
    pthread_mutex_unlock(&s->changes);
    if (whole) {
        snapshot_free(p);
    }
    return st;
}

static struct status not_found(const struct snapshot_store *s, const struct digest *name,
                               struct errmsg *msg)
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(name, hex);
    return status_fail(msg, STATUS_NOT_FOUND, "%s: there is no snapshot %.12s", s->path, hex);
}

struct status snapshot_store_delete(struct snapshot_store *s, const struct digest *name,
                                    struct errmsg *msg)
{
    pthread_mutex_lock(&s->changes);
    pthread_mutex_lock(&s->lock);
    size_t place = place_of(s, name);
    if (place == s->count) {
        pthread_mutex_unlock(&s->lock);
        pthread_mutex_unlock(&s->changes);
        return not_found(s, name, msg);
    }
    struct snapshot *p = store_take(s, place);
    readers_wait(s, p);
    pthread_mutex_unlock(&s->lock);
    return removal_finish(s, p, true, msg);
}

struct status snapshot_store_quarantine(struct snapshot_store *s, const struct digest *name,
                                        const char *reason, struct errmsg *msg)
{
    pthread_mutex_lock(&s->changes);
    pthread_mutex_lock(&s->lock);
    struct snapshot *p = find(s, name);
    if (p == nullptr) {
        pthread_mutex_unlock(&s->lock);
        pthread_mutex_unlock(&s->changes);
        return not_found(s, name, msg);
    }
    p->info.offer = SNAPSHOT_STORE_QUARANTINED;
    p->info.quarantined_ms = clock_unix_ms(s->clock);
    (void)snprintf(p->info.reason, sizeof p->info.reason, "%s", reason);
    readers_wait(s, p);
    pthread_mutex_unlock(&s->lock);
    return removal_finish(s, p, false, msg);
}

/* ---- Asking ---- */

void snapshot_store_stats(struct snapshot_store *s, struct snapshot_stats *out)
{
    pthread_mutex_lock(&s->lock);
    *out = (struct snapshot_stats){
        .bytes = s->files.bytes + s->other_bytes, .bytes_max = s->bytes_max, .evicted = s->evicted};
    for (size_t i = 0; i < s->count; i++) {
        bool offered = s->snapshots[i]->info.offer == SNAPSHOT_STORE_OFFERED;
        out->raw_bytes += offered ? s->snapshots[i]->info.raw_bytes : 0;
        out->offered += offered ? 1 : 0;
        out->quarantined += offered ? 0 : 1;
    }
    pthread_mutex_unlock(&s->lock);
}

struct status snapshot_store_list(struct snapshot_store *s, struct snapshot_info **out,
                                  size_t *count)
{
    pthread_mutex_lock(&s->lock);
    struct snapshot_info *list = mem_zalloc(s->count, sizeof *list);
    for (size_t i = 0; list != nullptr && i < s->count; i++) {
        list[i] = s->snapshots[i]->info;
    }
    size_t listed = s->count;
    pthread_mutex_unlock(&s->lock);
    if (list == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *out = list;
    *count = listed;
    return status_ok();
}

void snapshot_store_visit(struct snapshot_store *s,
                          void (*visit)(void *data, const struct snapshot_info *info), void *data)
{
    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->count; i++) {
        visit(data, &s->snapshots[i]->info);
    }
    pthread_mutex_unlock(&s->lock);
}

struct status snapshot_store_find(struct snapshot_store *s, const struct digest *name,
                                  struct snapshot_info *out)
{
    pthread_mutex_lock(&s->lock);
    const struct snapshot *p = find(s, name);
    if (p != nullptr) {
        *out = p->info;
    }
    pthread_mutex_unlock(&s->lock);
    return status_of(p != nullptr ? STATUS_OK : STATUS_NOT_FOUND);
}

/* `lock` is held. */
static void use_count(struct snapshot_store *s, struct snapshot *p)
{
    p->info.uses++;
    p->info.used_ms = clock_unix_ms(s->clock);
    s->index_old = true;
}

void snapshot_store_touch(struct snapshot_store *s, const struct digest *name)
{
    pthread_mutex_lock(&s->lock);
    struct snapshot *p = find(s, name);
    if (p != nullptr) {
        use_count(s, p);
    }
    pthread_mutex_unlock(&s->lock);
}

/* ---- Reading ---- */

struct status reading_hold(struct snapshot_store *s, const struct digest *name,
                           struct snapshot_reading *out, struct errmsg *msg)
{
    pthread_mutex_lock(&s->lock);
    struct snapshot *p = find(s, name);
    struct status st = status_ok();
    if (p == nullptr) {
        st = not_found(s, name, msg);
    } else if (p->info.offer != SNAPSHOT_STORE_OFFERED) {
        st = status_fail(msg, STATUS_DENIED, "in quarantine: %s", p->info.reason);
    } else {
        p->readers++;
    }
    pthread_mutex_unlock(&s->lock);
    TRY(st);
    *out = (struct snapshot_reading){.store = s, .snapshot = p};
    return st;
}

struct status reading_begin(struct snapshot_store *s, const struct digest *name,
                            struct snapshot_reading *out, struct errmsg *msg)
{
    char file_name[STORE_NAME_BYTES];
    struct buffer file = {};
    TRY(reading_hold(s, name, out, msg));
    const struct snapshot *p = out->snapshot;
    store_file_name(&p->id, MANIFEST_SUFFIX, file_name);
    struct status st = store_read(s, file_name, SNAPSHOT_MANIFEST_BYTES_MAX, &file, msg);
    if (status_is_ok(st)) {
        st = snapshot_manifest_open(store_secret(s), &p->id, bytes_of(file.data, file.size),
                                    &out->manifest, msg);
        if (!status_is_ok(st)) {
            status_ignore(status_prefix(msg, st, "%s/%s", s->path, file_name));
        }
    }
    buffer_close(&file);
    if (!status_is_ok(st)) {
        reading_end(out, false);
    }
    return st;
}

void reading_end(struct snapshot_reading *r, bool used)
{
    pthread_mutex_lock(&r->store->lock);
    CHECK(r->snapshot->readers > 0);
    r->snapshot->readers--;
    if (used) {
        use_count(r->store, r->snapshot);
    }
    pthread_cond_broadcast(&r->store->read);
    pthread_mutex_unlock(&r->store->lock);
    snapshot_manifest_close(&r->manifest);
}
