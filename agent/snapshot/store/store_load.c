/* Opens and closes the store: sets its secrets, loads the index, and removes the files that a crash
 * has left. */
#include "agent/snapshot/store/store_internal.h"

#include "common/check.h"
#include "common/folders.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum { THREADS_DEFAULT = 2 };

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
    struct buffer file = {};
    struct snapshot_manifest m = {};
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
    bool memory = packs != nullptr && p->chunks != nullptr;
    for (size_t i = 0; memory && i < m.packs_count; i++) {
        packs[i] = chunk_files_pack(&s->files, &m.packs[i]);
        memory = packs[i] != nullptr;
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
        if (p == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        p->id = rows[i].id;
        p->info = rows[i].info;
        s->snapshots[s->count++] = p;
        struct status st = offered ? snapshot_load(s, p, nullptr) : status_ok();
        if (st.code == STATUS_DENIED) {
            snapshot_free(store_take(s, s->count - 1));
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
    struct buffer file = {};
    struct index_row *rows = nullptr;
    size_t count = 0;
    if (faccessat(s->folder, INDEX_NAME, F_OK, AT_SYMLINK_NOFOLLOW) != 0 && errno == ENOENT) {
        return status_ok();
    }
    struct status st = store_read(s, INDEX_NAME, INDEX_BYTES_MAX, &file, msg);
    if (status_is_ok(st)) {
        st = index_open(store_secret(s), bytes_of(file.data, file.size), &rows, &count, msg);
        if (!status_is_ok(st)) {
            status_ignore(status_prefix(msg, st, "%s/%s", s->path, INDEX_NAME));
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
    if (strcmp(name, INDEX_NEW) == 0) {
        return true;
    }
    if (strlen(name) < FILE_ID_STRING_BYTES || !file_id_parse(name, &id)) {
        return false;
    }
    const char *suffix = name + FILE_ID_STRING_BYTES - 1;
    if (strcmp(suffix, CHUNKS_SUFFIX) == 0) {
        const struct pack *p = s->files.packs;
        while (p != nullptr && !file_id_equal(&p->id, &id)) {
            p = p->next;
        }
        return p == nullptr;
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
    if (dir == nullptr) {
        return store_file_fail(s, "", errno, msg);
    }
    for (struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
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
    if (added == nullptr) {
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
    struct store_secret *secret = atomic_exchange(&s->secrets, nullptr);
    while (secret != nullptr) {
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
    if (s == nullptr || path == nullptr) {
        mem_free(s);
        mem_free(path);
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", options->folder);
    }
    CHECK(options->threads <= SNAPSHOT_STORE_THREADS_MAX);
    s->folder = -1;
    s->path = path;
    s->files = (struct chunk_files){.folder = -1, .path = path};
    s->bytes_max = options->bytes_max;
    s->free_min = options->free_min;
    s->threads = options->threads > 0 ? options->threads : THREADS_DEFAULT;
    s->clock = options->clock != nullptr ? options->clock : clock_real();
    CHECK(pthread_mutex_init(&s->changes, nullptr) == 0 &&
          pthread_mutex_init(&s->lock, nullptr) == 0 && pthread_cond_init(&s->read, nullptr) == 0);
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
    if (s == nullptr) {
        return;
    }
    if (s->index_old) {
        /* Times and uses; what it is about is on disk already. */
        status_ignore(store_index_write(s, nullptr));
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
