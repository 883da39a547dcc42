/* Reads and writes whole files in the store's directory, and replaces the index. */
#include "agent/snapshot/store/store_internal.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct status store_file_fail(const struct snapshot_store *s, const char *name, int error,
                              struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(error), "%s/%s: %s", s->path, name, strerror(error));
}

struct status store_write(struct snapshot_store *s, const char *name, struct bytes data,
                          struct errmsg *msg)
{
    AUTO_CLOSE int fd =
        openat(s->folder, name, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0 || !file_write(fd, data) || fsync(fd) != 0) {
        struct status st = store_file_fail(s, name, errno, msg);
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
                   : store_file_fail(s, name, errno, msg);
    }
    if (!S_ISREG(st.st_mode) || st.st_size < 0 || (uint64_t)st.st_size > max) {
        return status_fail(msg, STATUS_CORRUPT, "%s/%s: wrong file type", s->path, name);
    }
    /* A file that was truncated meanwhile fails to decrypt. */
    if (file_read_all(fd, (size_t)st.st_size, out)) {
        return status_ok();
    }
    return errno == ENOMEM ? status_fail(msg, STATUS_NOMEM, "%s/%s: out of memory", s->path, name)
                           : store_file_fail(s, name, errno, msg);
}

/* ---- The index ---- */

/* All rows, sealed. */
static struct status index_make(struct snapshot_store *s, struct buffer *out, struct errmsg *msg)
{
    pthread_mutex_lock(&s->lock);
    struct index_row *rows = mem_zalloc(s->count, sizeof *rows);
    size_t count = rows != nullptr ? s->count : 0;
    for (size_t i = 0; i < count; i++) {
        rows[i] = (struct index_row){s->snapshots[i]->id, s->snapshots[i]->info};
    }
    s->index_old = rows == nullptr;
    pthread_mutex_unlock(&s->lock);
    if (rows == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct status st = index_seal(store_secret(s), rows, count, out, msg);
    mem_free(rows);
    return st;
}

struct status store_index_write(struct snapshot_store *s, struct errmsg *msg)
{
    struct buffer file = {};
    struct status st = index_make(s, &file, msg);
    if (status_is_ok(st)) {
        st = store_write(s, INDEX_NEW, bytes_of(file.data, file.size), msg);
    }
    buffer_close(&file);
    if (status_is_ok(st) &&
        (renameat(s->folder, INDEX_NEW, s->folder, INDEX_NAME) != 0 || fsync(s->folder) != 0)) {
        st = store_file_fail(s, INDEX_NAME, errno, msg);
        (void)unlinkat(s->folder, INDEX_NEW, 0);
    }
    if (!status_is_ok(st)) {
        pthread_mutex_lock(&s->lock);
        s->index_old = true;
        pthread_mutex_unlock(&s->lock);
    }
    return st;
}
