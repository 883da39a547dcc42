/* What there is: opening the folder, the index, removal and eviction.
 *
 * The index is the truth. A put writes its files and then an index that names them; whoever is
 * killed before that leaves files that nothing names, which the next opening removes. A removal
 * deletes the files and writes an index without them, in either order: a row whose manifest is not
 * there is dropped at the next opening. So a full disk, where no new index can be written, does not
 * keep anybody from making room. */
#include "agent/snapshot/store/store_internal.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/folders.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

static const char index_name[] = "index";
static const char index_new[] = "index.new";
enum { THREADS_DEFAULT = 2 };

void snapshot_free(struct snapshot *p)
{
    if (p != NULL) {
        mem_free(p->chunks);
        mem_free(p);
    }
}

/* ---- Files ---- */

static struct status file_fail(const struct snapshot_store *s, const char *name, int error,
                               struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(error), "%s/%s: %s", s->path, name, strerror(error));
}

static int write_all(int fd, struct bytes data)
{
    for (size_t done = 0; done < data.size;) {
        ssize_t wrote = write(fd, data.data + done, data.size - done);
        if (wrote < 0 && errno != EINTR) {
            return -1;
        }
        done += wrote > 0 ? (size_t)wrote : 0;
    }
    return fsync(fd);
}

struct status store_write(struct snapshot_store *s, const char *name, struct bytes data,
                          struct errmsg *msg)
{
    AUTO_CLOSE int fd =
        openat(s->folder, name, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0 || write_all(fd, data) != 0) {
        struct status st = file_fail(s, name, errno, msg);
        (void)unlinkat(s->folder, name, 0);
        return st;
    }
    return status_ok();
}

struct status store_read(const struct snapshot_store *s, const char *name, size_t max,
                         struct buffer *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = openat(s->folder, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return errno == ENOENT || errno == ELOOP
                   ? status_fail(msg, STATUS_CORRUPT, "%s/%s: is missing", s->path, name)
                   : file_fail(s, name, errno, msg);
    }
    if (!S_ISREG(st.st_mode) || st.st_size < 0 || (uint64_t)st.st_size > max) {
        return status_fail(msg, STATUS_CORRUPT, "%s/%s: wrong file type", s->path, name);
    }
    size_t size = (size_t)st.st_size;
    if (!status_is_ok(buffer_reserve(out, size))) {
        return status_fail(msg, STATUS_NOMEM, "%s/%s: out of memory", s->path, name);
    }
    while (size > 0) {
        ssize_t got = read(fd, out->data + out->size, size);
        if (got < 0 && errno != EINTR) {
            return file_fail(s, name, errno, msg);
        }
        if (got == 0) {
            break; /* Cut meanwhile: it does not open. */
        }
        out->size += got > 0 ? (size_t)got : 0;
        size -= got > 0 ? (size_t)got : 0;
    }
    return status_ok();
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

/* ---- The index ---- */

/* All rows, sealed. */
static struct status index_make(struct snapshot_store *s, struct buffer *out, struct errmsg *msg)
{
    pthread_mutex_lock(&s->lock);
    struct index_row *rows = mem_zalloc(s->count, sizeof *rows);
    size_t count = rows != NULL ? s->count : 0;
    for (size_t i = 0; i < count; i++) {
        rows[i] = (struct index_row){s->snapshots[i]->id, s->snapshots[i]->info};
    }
    s->index_old = rows == NULL;
    pthread_mutex_unlock(&s->lock);
    if (rows == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct status st = index_seal(store_secret(s), rows, count, out, msg);
    mem_free(rows);
    return st;
}

/* Replaces the index. `changes` is held. */
static struct status index_write(struct snapshot_store *s, struct errmsg *msg)
{
    struct buffer file = {0};
    struct status st = index_make(s, &file, msg);
    if (status_is_ok(st)) {
        st = store_write(s, index_new, bytes_of(file.data, file.size), msg);
    }
    buffer_close(&file);
    if (status_is_ok(st) &&
        (renameat(s->folder, index_new, s->folder, index_name) != 0 || fsync(s->folder) != 0)) {
        st = file_fail(s, index_name, errno, msg);
        (void)unlinkat(s->folder, index_new, 0);
    }
    if (!status_is_ok(st)) {
        pthread_mutex_lock(&s->lock);
        s->index_old = true;
        pthread_mutex_unlock(&s->lock);
    }
    return st;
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
    return i < s->count ? s->snapshots[i] : NULL;
}

/* Out of the list; the order of the others stays. */
static struct snapshot *snapshot_take(struct snapshot_store *s, size_t place)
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
    p->chunks = NULL;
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
    struct snapshot *p = snapshot_take(s, place);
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
    struct snapshot *old = place < s->count ? s->snapshots[place] : NULL;
    place = old != NULL ? place : s->count++;
    s->snapshots[place] = taken;
    s->other_bytes += taken->other_bytes;
    pthread_mutex_unlock(&s->lock);

    struct status st = index_write(s, msg);

    pthread_mutex_lock(&s->lock);
    struct snapshot *gone = old;
    if (!status_is_ok(st)) {
        readers_wait(s, taken);
        s->other_bytes -= taken->other_bytes;
        gone = NULL;
        place = place_of(s, &taken->info.name);
        if (old != NULL) {
            s->snapshots[place] = old;
        } else {
            (void)snapshot_take(s, place);
        }
    }
    if (gone != NULL) {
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
    struct status st = index_write(s, msg);
    pthread_mutex_lock(&s->lock);
    content_remove(s, p);
    pthread_mutex_unlock(&s->lock);
    if (st.code == STATUS_LIMIT) {
        st = index_write(s, msg);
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
    struct snapshot *p = snapshot_take(s, place);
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
    if (p == NULL) {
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

/* ---- Opening ---- */

static uint64_t pages_size(const struct snapshot_store *s, const struct file_id *id)
{
    char name[STORE_NAME_BYTES];
    struct stat st;
    store_file_name(id, PAGES_SUFFIX, name);
    bool there = fstatat(s->folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
    return there ? disk_bytes((uint64_t)st.st_size) : 0;
}

/* Counts what a snapshot needs. CORRUPT: its manifest does not open, or is not there. */
static struct status snapshot_load(struct snapshot_store *s, struct snapshot *p, struct errmsg *msg)
{
    char name[STORE_NAME_BYTES];
    struct buffer file = {0};
    struct snapshot_manifest m = {0};
    store_file_name(&p->id, MANIFEST_SUFFIX, name);
    struct status st = store_read(s, name, SNAPSHOT_MANIFEST_BYTES_MAX, &file, msg);
    if (status_is_ok(st)) {
        st = snapshot_manifest_open(store_secret(s), &p->id, bytes_of(file.data, file.size), &m,
                                    msg);
        p->pages_bytes = pages_size(s, &p->id);
        p->other_bytes = disk_bytes(file.size) + p->pages_bytes;
    }
    buffer_close(&file);
    TRY(st);
    struct pack **packs = mem_zalloc(m.packs_count, sizeof(struct pack *));
    p->chunks = mem_zalloc(m.chunks_count, sizeof(struct chunk *));
    bool memory = packs != NULL && p->chunks != NULL;
    for (size_t i = 0; memory && i < m.packs_count; i++) {
        packs[i] = chunk_files_pack(&s->files, &m.packs[i]);
        memory = packs[i] != NULL;
    }
    st = status_of(memory ? STATUS_OK : STATUS_NOMEM);
    for (size_t i = 0; i < m.chunks_count && status_is_ok(st); i++) {
        st = chunk_files_know(&s->files, packs[m.chunks[i].pack], &m.chunks[i], &p->chunks[i]);
        p->chunks_count += status_is_ok(st) ? 1 : 0;
    }
    mem_free(packs);
    snapshot_manifest_close(&m);
    return st;
}

/* Takes the rows of the index, but for those whose manifest is gone, or sealed with a secret that
 * is not known any more. One whose manifest is damaged stays, without chunks: who asks for it is
 * told. */
static struct status rows_take(struct snapshot_store *s, const struct index_row *rows, size_t count,
                               struct errmsg *msg)
{
    for (size_t i = 0; i < count; i++) {
        char name[STORE_NAME_BYTES];
        bool offered = rows[i].info.offer == SNAPSHOT_STORE_OFFERED;
        store_file_name(&rows[i].id, MANIFEST_SUFFIX, name);
        if (offered && faccessat(s->folder, name, F_OK, AT_SYMLINK_NOFOLLOW) != 0) {
            s->index_old = true;
            continue;
        }
        struct snapshot *p = mem_zalloc(1, sizeof *p);
        if (p == NULL) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        p->id = rows[i].id;
        p->info = rows[i].info;
        s->snapshots[s->count++] = p;
        struct status st = offered ? snapshot_load(s, p, NULL) : status_ok();
        if (st.code == STATUS_DENIED) {
            snapshot_free(snapshot_take(s, s->count - 1));
            continue;
        }
        s->other_bytes += p->other_bytes;
        if (st.code == STATUS_NOMEM || st.code == STATUS_IO) {
            return status_fail(msg, st.code, "%s/%s: %s", s->path, name, status_text(st.code));
        }
    }
    return status_ok();
}

static struct status index_load(struct snapshot_store *s, struct errmsg *msg)
{
    struct buffer file = {0};
    struct index_row *rows = NULL;
    size_t count = 0;
    if (faccessat(s->folder, index_name, F_OK, AT_SYMLINK_NOFOLLOW) != 0 && errno == ENOENT) {
        return status_ok();
    }
    struct status st = store_read(s, index_name, INDEX_BYTES_MAX, &file, msg);
    if (status_is_ok(st)) {
        st = index_open(store_secret(s), bytes_of(file.data, file.size), &rows, &count, msg);
        if (!status_is_ok(st)) {
            (void)status_prefix(msg, st, "%s/%s", s->path, index_name);
        }
    }
    buffer_close(&file);
    if (status_is_ok(st)) {
        st = rows_take(s, rows, count, msg);
    }
    mem_free(rows);
    return st;
}

/* Is a file of ours needed by nobody? Files of others are left alone. */
static bool is_leftover(const struct snapshot_store *s, const char *name)
{
    struct file_id id;
    if (strcmp(name, index_new) == 0) {
        return true;
    }
    if (strlen(name) < FILE_ID_STRING_BYTES || !file_id_parse(name, &id)) {
        return false;
    }
    const char *suffix = name + FILE_ID_STRING_BYTES - 1;
    if (strcmp(suffix, CHUNKS_SUFFIX) == 0) {
        const struct pack *p = s->files.packs;
        while (p != NULL && !file_id_equal(&p->id, &id)) {
            p = p->next;
        }
        return p == NULL;
    }
    if (strcmp(suffix, MANIFEST_SUFFIX) != 0 && strcmp(suffix, PAGES_SUFFIX) != 0) {
        return false;
    }
    for (size_t i = 0; i < s->count; i++) {
        if (file_id_equal(&s->snapshots[i]->id, &id)) {
            return s->snapshots[i]->info.offer != SNAPSHOT_STORE_OFFERED;
        }
    }
    return true;
}

static struct status leftovers_remove(struct snapshot_store *s, struct errmsg *msg)
{
    DIR *dir = folders_list(s->folder, ".");
    if (dir == NULL) {
        return file_fail(s, "", errno, msg);
    }
    for (struct dirent *d = readdir(dir); d != NULL; d = readdir(dir)) {
        if (is_leftover(s, d->d_name)) {
            (void)unlinkat(s->folder, d->d_name, 0);
        }
    }
    (void)closedir(dir);
    return status_ok();
}

static struct status folder_open(struct snapshot_store *s, struct errmsg *msg)
{
    if (mkdir(s->path, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", s->path, strerror(errno));
    }
    s->folder = open(s->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->folder < 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", s->path, strerror(errno));
    }
    s->files.folder = s->folder;
    if (flock(s->folder, LOCK_EX | LOCK_NB) != 0) {
        return errno == EWOULDBLOCK
                   ? status_fail(msg, STATUS_CONFLICT, "%s: in use by another process", s->path)
                   : status_fail(msg, STATUS_IO, "%s: lock: %s", s->path, strerror(errno));
    }
    return status_ok();
}

/* Forgets what was read so far. */
static void forget(struct snapshot_store *s)
{
    for (size_t i = 0; i < s->count; i++) {
        snapshot_free(s->snapshots[i]);
    }
    s->count = 0;
    s->other_bytes = 0;
    chunk_files_close(&s->files);
    s->files = (struct chunk_files){.folder = s->folder, .path = s->path};
}

static struct status store_load(struct snapshot_store *s, bool renew, struct errmsg *msg)
{
    TRY(folder_open(s, msg));
    struct status st = index_load(s, msg);
    bool unusable =
        st.code == STATUS_CORRUPT || st.code == STATUS_DENIED || st.code == STATUS_UNSUPPORTED;
    if (renew && unusable) {
        forget(s);
        st = status_ok();
        s->index_old = true;
    }
    TRY(st);
    chunk_files_settle(&s->files);
    struct errmsg other = {""}; /* msg may hold why the store begins anew. */
    st = leftovers_remove(s, &other);
    return status_is_ok(st) ? st : status_fail(msg, st.code, "%s", other.text);
}

struct status snapshot_store_rotate(struct snapshot_store *s, const struct snapshot_secret *secret)
{
    struct store_secret *added = mem_zalloc(1, sizeof *added);
    if (added == NULL) {
        return status_of(STATUS_NOMEM);
    }
    AUTO_SEAL_KEY struct seal_key key;
    memcpy(key.v, secret->bytes, sizeof key.v);
    struct status st = snapshot_keys_derive(&key, &added->keys);
    if (!status_is_ok(st)) {
        mem_free(added);
        return st;
    }
    (void)snprintf(added->id, sizeof added->id, "%s", secret->id);
    added->older = atomic_load(&s->secrets);
    atomic_store(&s->secrets, added);
    return status_ok();
}

static void secrets_free(struct snapshot_store *s)
{
    struct store_secret *secret = atomic_exchange(&s->secrets, NULL);
    while (secret != NULL) {
        struct store_secret *older = secret->older;
        mem_wipe(secret, sizeof *secret);
        mem_free(secret);
        secret = older;
    }
}

struct status snapshot_store_open(struct snapshot_store **out,
                                  const struct snapshot_store_options *options, struct errmsg *msg)
{
    struct snapshot_store *s = mem_zalloc(1, sizeof *s);
    char *path = mem_strdup(options->folder);
    if (s == NULL || path == NULL) {
        mem_free(s);
        mem_free(path);
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", options->folder);
    }
    CHECK(options->threads <= SNAPSHOT_STORE_THREADS_MAX);
    s->folder = -1;
    s->path = path;
    s->files = (struct chunk_files){.folder = -1, .path = path};
    s->bytes_max = options->bytes_max;
    s->threads = options->threads > 0 ? options->threads : THREADS_DEFAULT;
    s->clock = options->clock != NULL ? options->clock : clock_real();
    CHECK(pthread_mutex_init(&s->changes, NULL) == 0 && pthread_mutex_init(&s->lock, NULL) == 0 &&
          pthread_cond_init(&s->read, NULL) == 0);
    struct status st = status_ok();
    for (size_t i = options->older_count; i > 0 && status_is_ok(st); i--) {
        st = snapshot_store_rotate(s, &options->older[i - 1]);
    }
    st = status_is_ok(st) ? snapshot_store_rotate(s, options->secret) : st;
    st = status_is_ok(st) ? store_load(s, options->renew, msg)
                          : status_fail(msg, st.code, "%s: out of memory", path);
    if (!status_is_ok(st)) {
        s->index_old = false;
        snapshot_store_close(s);
        return st;
    }
    *out = s;
    return st;
}

void snapshot_store_close(struct snapshot_store *s)
{
    if (s == NULL) {
        return;
    }
    if (s->index_old) {
        (void)index_write(s, NULL); /* Times and uses; what it is about is on disk already. */
    }
    forget(s);
    if (s->folder >= 0) {
        (void)close(s->folder);
    }
    (void)pthread_cond_destroy(&s->read);
    (void)pthread_mutex_destroy(&s->lock);
    (void)pthread_mutex_destroy(&s->changes);
    mem_free(s->path);
    secrets_free(s);
    mem_free(s);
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
    for (size_t i = 0; list != NULL && i < s->count; i++) {
        list[i] = s->snapshots[i]->info;
    }
    size_t listed = s->count;
    pthread_mutex_unlock(&s->lock);
    if (list == NULL) {
        return status_of(STATUS_NOMEM);
    }
    *out = list;
    *count = listed;
    return status_ok();
}

struct status snapshot_store_find(struct snapshot_store *s, const struct digest *name,
                                  struct snapshot_info *out)
{
    pthread_mutex_lock(&s->lock);
    const struct snapshot *p = find(s, name);
    if (p != NULL) {
        *out = p->info;
    }
    pthread_mutex_unlock(&s->lock);
    return status_of(p != NULL ? STATUS_OK : STATUS_NOT_FOUND);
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
    if (p != NULL) {
        use_count(s, p);
    }
    pthread_mutex_unlock(&s->lock);
}

/* ---- Reading ---- */

struct status reading_hold(struct snapshot_store *s, const struct digest *name, struct reading *out,
                           struct errmsg *msg)
{
    pthread_mutex_lock(&s->lock);
    struct snapshot *p = find(s, name);
    struct status st = status_ok();
    if (p == NULL) {
        st = not_found(s, name, msg);
    } else if (p->info.offer != SNAPSHOT_STORE_OFFERED) {
        st = status_fail(msg, STATUS_DENIED, "in quarantine: %s", p->info.reason);
    } else {
        p->readers++;
    }
    pthread_mutex_unlock(&s->lock);
    TRY(st);
    *out = (struct reading){.store = s, .snapshot = p};
    return st;
}

struct status reading_begin(struct snapshot_store *s, const struct digest *name,
                            struct reading *out, struct errmsg *msg)
{
    char file_name[STORE_NAME_BYTES];
    struct buffer file = {0};
    TRY(reading_hold(s, name, out, msg));
    const struct snapshot *p = out->snapshot;
    store_file_name(&p->id, MANIFEST_SUFFIX, file_name);
    struct status st = store_read(s, file_name, SNAPSHOT_MANIFEST_BYTES_MAX, &file, msg);
    if (status_is_ok(st)) {
        st = snapshot_manifest_open(store_secret(s), &p->id, bytes_of(file.data, file.size),
                                    &out->manifest, msg);
        if (!status_is_ok(st)) {
            (void)status_prefix(msg, st, "%s/%s", s->path, file_name);
        }
    }
    buffer_close(&file);
    if (!status_is_ok(st)) {
        reading_end(out, false);
    }
    return st;
}

void reading_end(struct reading *r, bool used)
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
