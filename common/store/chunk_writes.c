/* Writes a batch of chunks. Each step is done for all chunks before the next step, so that the
 * filesystem commits its journal twice per batch instead of twice per chunk:
 *
 *     verify, encrypt, write new.N -> sync the files -> rename -> sync the directories
 *
 * Thread: any, also several at once. */
#include "common/store/chunk_store_internal.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/store/disk_space.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <utlist.h>

/* A batch between its first rename and the last sync of a directory. */
struct chunk_publication {
    uint64_t number;
    struct chunk_publication *prev, *next;
};

/* A chunk on its way. */
struct chunk_draft {
    struct chunk_write *write;
    struct chunk_file file, plain;
    char temporary[32];
    int fd; /* -1: there is nothing more to do */
    uint32_t key_id;
    uint64_t reserved;
    bool published, replaced;
    bool found; /* The store had the chunk. */
};

static void draft_close(struct chunk_store *s, struct chunk_draft *d)
{
    if (d->fd >= 0 && !d->published) {
        (void)unlinkat(s->folder, d->temporary, 0);
    }
    cleanup_close(&d->fd);
    d->fd = -1;
    s->reserved -= d->reserved;
    d->reserved = 0;
}

static void draft_fail(struct chunk_store *s, struct chunk_draft *d, int error)
{
    d->write->status = chunk_store_fail(s, d->file.name, error, &d->write->msg);
    if (d->published && !d->replaced) {
        (void)!status_is_ok(chunk_file_remove(s, &d->file, nullptr));
    }
    draft_close(s, d);
}

static struct status content_check(const struct chunk_draft *d)
{
    struct chunk_write *w = d->write;
    const char *name = d->plain.name;
    struct digest actual;
    if (w->data.size == 0 || w->data.size > CHUNK_BYTES) {
        return status_fail(&w->msg, w->data.size == 0 ? STATUS_INVALID : STATUS_LIMIT,
                           "chunk %s has %zu bytes; 1 to %d are allowed", name, w->data.size,
                           CHUNK_BYTES);
    }
    const struct status st = digest_of(&w->data, 1, &actual);
    if (!status_is_ok(st)) {
        return status_fail(&w->msg, st.code, "chunk %s: out of memory", name);
    }
    return digest_compare(&actual, &w->digest) == 0
               ? status_ok()
               : status_fail(&w->msg, STATUS_CORRUPT, "chunk %s: the content has the wrong digest",
                             name);
}

static struct status reserve(struct chunk_store *s, struct chunk_draft *d)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    const uint64_t used = s->bytes + s->reserved;
    const bool fits =
        d->write->essential || (used <= s->bytes_max && d->write->data.size <= s->bytes_max - used);
    d->reserved = fits ? d->write->data.size : 0;
    s->reserved += d->reserved;
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    return fits ? status_ok()
                : status_fail(&d->write->msg, STATUS_LIMIT,
                              "%s: the chunk store is full; it may hold %llu bytes (limits.chunks)",
                              s->path, (unsigned long long)s->bytes_max);
}

static struct status temporary_write(struct chunk_store *s, struct chunk_draft *d,
                                     struct bytes data)
{
    if (s->has_floor && !d->write->essential) {
        TRY(disk_floor_check(s->path, s->raft_free_min, data.size, &d->write->msg));
    }
    (void)snprintf(d->temporary, sizeof d->temporary, CHUNK_TEMPORARY_PREFIX "%llu",
                   (unsigned long long)s->puts++);
    d->fd =
        openat(s->folder, d->temporary, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (d->fd < 0 || !file_write(d->fd, data)) {
        return chunk_store_fail(s, d->temporary, errno, &d->write->msg);
    }
    (void)sync_file_range(d->fd, 0, 0, SYNC_FILE_RANGE_WRITE); /* fsync reports the errors. */
    return status_ok();
}

static struct status draft_write(struct chunk_store *s, struct chunk_draft *d, bool rewrites)
{
    struct chunk_write *w = d->write;
    struct chunk_file files[2];
    const size_t names = chunk_files_of(s, &w->digest, files);
    d->plain = files[0];
    if (!rewrites) {
        TRY(content_check(d));
        d->found = chunk_store_renew(s, &w->digest);
        if (d->found) {
            return status_ok();
        }
        TRY(reserve(s, d));
    }
    if (!s->encrypts) {
        d->file = d->plain;
        return temporary_write(s, d, w->data);
    }
    struct buffer sealed = {};
    d->key_id = keyring_current(s->names->ring);
    struct status st = names == 2 ? chunk_file_seal(s, d->key_id, &w->digest, w->data, &sealed)
                                  : status_of(STATUS_NOMEM);
    d->file = files[names - 1];
    st = status_is_ok(st)
             ? temporary_write(s, d, bytes_of(sealed.data, sealed.size))
             : status_fail(&w->msg, st.code, "encrypt a chunk: %s", status_text(st.code));
    buffer_close(&sealed);
    return st;
}

/* Gives the file its name, under the lock. Returns errno. */
static int publish(struct chunk_store *s, struct chunk_draft *d, bool rewrites)
{
    struct stat old, own;
    d->replaced = chunk_file_stat(s, &d->file, &old);
    if (rewrites) {
        struct stat source = old;
        if (!d->replaced && !chunk_file_stat(s, &d->plain, &source)) {
            return 0; /* It was collected meanwhile. */
        }
        (void)futimens(d->fd, (struct timespec[]){source.st_atim, source.st_mtim});
    }
    if (fstat(d->fd, &own) != 0 ||
        renameat(s->folder, d->temporary, s->folder, d->file.name) != 0) {
        return errno;
    }
    d->published = true;
    chunk_store_note_readable(s, &d->write->digest);
    if (!rewrites) {
        (void)chunk_file_touch(s, &d->file);
    }
    if (d->replaced) {
        chunk_file_count(s, &d->file, &old, false);
    }
    chunk_file_count(s, &d->file, &own, true);
    s->reserved -= d->reserved;
    d->reserved = 0;
    if (d->file.sealed && d->key_id != keyring_current(s->names->ring)) {
        s->counted_key = 0; /* A conversion to the newer key may have passed this name. */
        (void)unlinkat(s->folder, CHUNK_CONVERTED_NAME, 0);
    }
    return 0;
}

static void fan_of(const struct chunk_draft *d, char out[CHUNK_FAN_BYTES + 1])
{
    memcpy(out, d->file.name, CHUNK_FAN_BYTES);
    out[CHUNK_FAN_BYTES] = '\0';
}

/* *made: whether the store has a new directory. */
static void draft_publish(struct chunk_store *s, struct chunk_draft *d, bool rewrites, bool *made)
{
    char fan[CHUNK_FAN_BYTES + 1];
    fan_of(d, fan);
    int error = mkdirat(s->folder, fan, 0700) == 0 ? 0 : errno;
    *made = *made || error == 0;
    if (error == 0 || error == EEXIST) {
        CHECK(pthread_mutex_lock(&s->lock) == 0);
        error = publish(s, d, rewrites);
        CHECK(pthread_mutex_unlock(&s->lock) == 0);
    }
    if (error != 0) {
        draft_fail(s, d, error);
    } else if (!d->published) {
        draft_close(s, d);
    }
}

static int fan_sync(const struct chunk_store *s, const struct chunk_draft *d)
{
    return file_sync_name(s->folder, d->file.name) ? 0 : errno;
}

static void publication_begin(struct chunk_store *s, struct chunk_publication *p)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    p->number = ++s->publication_last;
    DL_APPEND(s->publications, p);
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
}

static void publication_end(struct chunk_store *s, struct chunk_publication *p)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    DL_DELETE(s->publications, p);
    CHECK(pthread_cond_broadcast(&s->published) == 0);
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
}

void chunk_store_settle(struct chunk_store *s)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    const uint64_t last = s->publication_last;
    while (s->publications != nullptr && s->publications->number <= last) {
        CHECK(pthread_cond_wait(&s->published, &s->lock) == 0);
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
}

static void batch_write(struct chunk_store *s, struct chunk_write *writes, size_t count,
                        bool rewrites)
{
    struct chunk_draft drafts[CHUNK_BATCH_MAX];
    struct chunk_draft *const end = drafts + count;
    CHECK(count <= CHUNK_BATCH_MAX);
    for (struct chunk_draft *d = drafts; d < end; d++) {
        *d = (struct chunk_draft){.write = &writes[d - drafts], .fd = -1};
        d->write->msg.text[0] = '\0';
        d->write->status = draft_write(s, d, rewrites);
        if (!status_is_ok(d->write->status)) {
            draft_close(s, d);
        }
    }
    for (struct chunk_draft *d = drafts; d < end; d++) {
        if (d->fd >= 0 && fsync(d->fd) != 0) {
            draft_fail(s, d, errno);
        }
    }
    struct chunk_publication publication;
    publication_begin(s, &publication);
    bool made = false, found = false;
    for (struct chunk_draft *d = drafts; d < end; d++) {
        if (d->fd >= 0) {
            draft_publish(s, d, rewrites, &made);
        }
    }
    const int root_error = made && fsync(s->folder) != 0 ? errno : 0;
    for (struct chunk_draft *d = drafts; d < end; d++) {
        const int error = d->fd < 0 ? 0 : root_error != 0 ? root_error : fan_sync(s, d);
        if (error != 0) {
            draft_fail(s, d, error);
        }
    }
    publication_end(s, &publication);
    for (struct chunk_draft *d = drafts; d < end; d++) {
        found = found || d->found;
        if (d->fd >= 0 && rewrites) {
            d->write->status = chunk_file_remove(s, &d->plain, &d->write->msg);
        }
        draft_close(s, d);
    }
    if (found) {
        chunk_store_settle(s);
    }
}

void chunk_store_put_all(struct chunk_store *s, struct chunk_write *writes, size_t count)
{
    batch_write(s, writes, count, false);
}

void chunk_store_rewrite(struct chunk_store *s, struct chunk_write *writes, size_t count)
{
    CHECK(s->encrypts);
    batch_write(s, writes, count, true);
}

struct status chunk_store_put(struct chunk_store *s, const struct digest *digest, struct bytes data,
                              struct errmsg *msg)
{
    struct chunk_write w = {.digest = *digest, .data = data};
    chunk_store_put_all(s, &w, 1);
    return status_is_ok(w.status) ? w.status : status_fail(msg, w.status.code, "%s", w.msg.text);
}
