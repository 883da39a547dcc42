/* The chunk store: opening it, looking chunks up, reading and collecting them. */
#include "common/store/chunk_store_internal.h"

#include "common/check.h"
#include "common/disk_fault.h"
#include "common/folders.h"
#include "common/mem.h"
#include "common/store/disk_space.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { COUNTED_AT_OPEN = 4096 }; /* chunks, by chunk_store_open_uncounted */

/* Removes what interrupted puts left. */
static struct status store_clean(struct chunk_store *s, struct errmsg *msg)
{
    DIR *dir = folders_list(s->folder, ".");
    if (dir == nullptr) {
        return chunk_store_fail(s, "open", errno, msg);
    }
    for (struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        if (strncmp(d->d_name, CHUNK_TEMPORARY_PREFIX, strlen(CHUNK_TEMPORARY_PREFIX)) == 0) {
            (void)unlinkat(s->folder, d->d_name, 0);
        }
    }
    (void)closedir(dir);
    return status_ok();
}

/* Counts directories until it has seen so many chunks. */
static struct status store_open(struct chunk_store **out, const char *folder, uint64_t bytes_max,
                                uint64_t chunks, struct errmsg *msg)
{
    struct chunk_store *s = mem_zalloc(1, sizeof *s);
    char *path = mem_strdup(folder);
    if (s == nullptr || path == nullptr) {
        mem_free(s);
        mem_free(path);
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", folder);
    }
    *s = (struct chunk_store){
        .folder = -1, .path = path, .bytes_max = bytes_max, .uncounted = CHUNK_FOLDERS};
    CHECK(pthread_mutex_init(&s->lock, nullptr) == 0);
    CHECK(pthread_cond_init(&s->published, nullptr) == 0);
    struct status st = status_ok();
    if (mkdir(folder, 0700) != 0 && errno != EEXIST) {
        st = chunk_store_fail(s, "create the directory", errno, msg);
    } else {
        s->folder = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        st = s->folder >= 0 ? store_clean(s, msg) : chunk_store_fail(s, "open", errno, msg);
    }
    while (status_is_ok(st) && s->uncounted > 0 && s->files[0] + s->files[1] < chunks) {
        st = chunk_count_next(s, msg);
    }
    if (!status_is_ok(st)) {
        chunk_store_close(s);
        return st;
    }
    *out = s;
    return status_ok();
}

struct status chunk_store_open(struct chunk_store **out, const char *folder, uint64_t bytes_max,
                               struct errmsg *msg)
{
    return store_open(out, folder, bytes_max, UINT64_MAX, msg);
}

struct status chunk_store_open_uncounted(struct chunk_store **out, const char *folder,
                                         uint64_t bytes_max, struct errmsg *msg)
{
    return store_open(out, folder, bytes_max, COUNTED_AT_OPEN, msg);
}

void chunk_store_close(struct chunk_store *s)
{
    if (s != nullptr) {
        if (s->folder >= 0) {
            (void)close(s->folder);
        }
        (void)pthread_cond_destroy(&s->published);
        (void)pthread_mutex_destroy(&s->lock);
        mem_free(s->path);
        mem_free(s);
    }
}

void chunk_store_use_keys(struct chunk_store *s, struct payload_names *names)
{
    s->names = names;
    chunk_conversion_load(s);
}

void chunk_store_use_floor(struct chunk_store *s, uint64_t raft_free_min)
{
    s->has_floor = true;
    s->raft_free_min = raft_free_min;
}

uint64_t chunk_store_disk_available(const struct chunk_store *s)
{
    struct statvfs st;
    if (!s->has_floor || fstatvfs(s->folder, &st) != 0 || st.f_blocks == 0) {
        return UINT64_MAX;
    }
    const uint64_t free_bytes = disk_fault_free((uint64_t)st.f_bavail * st.f_frsize);
    const uint64_t floor = disk_floor_bytes((uint64_t)st.f_blocks * st.f_frsize, s->raft_free_min);
    return free_bytes > floor ? free_bytes - floor : 0;
}

void chunk_store_encrypt(struct chunk_store *s)
{
    CHECK(s->names != nullptr);
    s->encrypts = true;
}

uint64_t chunk_store_misses(const struct chunk_store *s)
{
    return s->misses;
}

static uint64_t mark_of(const struct digest *digest)
{
    uint64_t start;
    memcpy(&start, digest->v, sizeof start);
    return start | 1;
}

/* A reader may change the marks. */
static _Atomic uint64_t *mark_slot(const struct chunk_store *s, const struct digest *digest)
{
    return &((struct chunk_store *)(uintptr_t)s)->unreadable[digest->v[DIGEST_BYTES - 1]];
}

static bool is_unreadable(const struct chunk_store *s, const struct digest *digest)
{
    return *mark_slot(s, digest) == mark_of(digest);
}

void chunk_store_note_readable(const struct chunk_store *s, const struct digest *digest)
{
    uint64_t mark = mark_of(digest);
    (void)atomic_compare_exchange_strong(mark_slot(s, digest), &mark, 0);
}

static bool find(const struct chunk_store *s, const struct digest *digest, uint64_t *bytes,
                 struct stat *st)
{
    struct chunk_file files[2];
    for (size_t i = 0, count = chunk_files_of(s, digest, files); i < count; i++) {
        if (chunk_file_stat(s, &files[i], st)) {
            *bytes = chunk_file_bytes(&files[i], st);
            return true;
        }
    }
    return false;
}

bool chunk_store_has(const struct chunk_store *s, const struct digest *digest)
{
    struct stat st;
    uint64_t bytes;
    return !is_unreadable(s, digest) && find(s, digest, &bytes, &st);
}

bool chunk_store_renew(struct chunk_store *s, const struct digest *digest)
{
    struct chunk_file files[2];
    const size_t count = chunk_files_of(s, digest, files);
    bool found = false;
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    for (size_t i = 0; i < count; i++) {
        found = chunk_file_touch(s, &files[i]) || found;
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    return found && !is_unreadable(s, digest);
}

uint64_t chunk_store_bytes_before(const struct chunk_store *s, const struct digest *digest,
                                  uint64_t before_ms)
{
    struct stat st;
    uint64_t bytes;
    return find(s, digest, &bytes, &st) && chunk_file_is_older(&st, before_ms) ? bytes : 0;
}

/* *last: the file that the status is about. */
static struct status read_any(const struct chunk_store *s, const struct digest *digest,
                              struct buffer *out, struct chunk_file *last, struct errmsg *msg)
{
    struct chunk_file files[2];
    const size_t count = chunk_files_of(s, digest, files);
    struct errmsg why = {.text = ""};
    struct status st = status_of(STATUS_NOT_FOUND);
    for (size_t i = 0; i < count && st.code == STATUS_NOT_FOUND; i++) {
        *last = files[i];
        st = chunk_file_read(s, last, digest, out, &why);
    }
    if (status_is_ok(st)) {
        chunk_store_note_readable(s, digest);
    }
    return status_is_ok(st) ? st : status_fail(msg, st.code, "%s", why.text);
}

struct status chunk_store_read(const struct chunk_store *s, const struct digest *digest,
                               struct buffer *out, struct errmsg *msg)
{
    struct chunk_file file;
    return read_any(s, digest, out, &file, msg);
}

struct status chunk_store_get(struct chunk_store *s, const struct digest *digest,
                              struct buffer *out, struct errmsg *msg)
{
    struct chunk_file file;
    struct errmsg why = {.text = ""};
    struct status st = read_any(s, digest, out, &file, &why);
    s->misses += st.code == STATUS_NOT_FOUND;
    if (st.code == STATUS_IO) {
        *mark_slot(s, digest) = mark_of(digest);
        s->misses++;
        return status_fail(msg, STATUS_CORRUPT, "%s", why.text);
    }
    if (st.code == STATUS_CORRUPT) {
        (void)!status_is_ok(chunk_file_remove(s, &file, nullptr));
        s->misses++; /* Only now does a scan find the chunk missing. */
        return status_fail(msg, STATUS_CORRUPT, "%s; it was removed", why.text);
    }
    return status_is_ok(st) ? st : status_fail(msg, st.code, "%s", why.text);
}

/* An encrypted file of an earlier cluster in this directory can never be read again. */
static bool is_wanted(const struct chunk_store *s, const struct chunk_file *f,
                      const struct chunk_collection *c)
{
    struct digest digest;
    const struct status named = chunk_file_digest(s, f, &digest);
    return status_is_ok(named) ? c->keep(c->data, &digest) : named.code != STATUS_CORRUPT;
}

static struct status collect_one(struct chunk_store *s, const struct chunk_file *f, void *arg,
                                 struct errmsg *msg)
{
    struct chunk_collection *c = arg;
    c->seen++;
    if (is_wanted(s, f, c)) {
        return status_ok();
    }
    uint64_t size = 0;
    struct status st = chunk_file_remove_older(s, f, c->before_ms, &size, msg);
    c->removed_bytes += size;
    return st;
}

struct status chunk_store_collect_part(struct chunk_store *s, struct chunk_collection *c,
                                       struct errmsg *msg)
{
    return chunk_files_each(s, c->folder++, collect_one, c, msg);
}

struct status chunk_store_collect(struct chunk_store *s,
                                  bool (*keep)(void *data, const struct digest *digest), void *data,
                                  uint64_t *removed_bytes, struct errmsg *msg)
{
    struct chunk_collection c = {.before_ms = UINT64_MAX, .keep = keep, .data = data};
    struct status st = status_ok();
    while (c.folder < CHUNK_FOLDERS && status_is_ok(st)) {
        st = chunk_store_collect_part(s, &c, msg);
    }
    if (removed_bytes != nullptr) {
        *removed_bytes = c.removed_bytes;
    }
    return st;
}

struct status chunk_reader_read(void *reader, struct bytes *piece, struct errmsg *msg)
{
    struct chunk_reader *r = reader;
    if (r->next == r->count) {
        *piece = bytes_of(nullptr, 0);
        return status_ok();
    }
    TRY(chunk_store_get(r->store, &r->digests[r->next], &r->buffer, msg));
    r->next++;
    *piece = bytes_of(r->buffer.data, r->buffer.size);
    return status_ok();
}
