#include "scheduler/payloads/payload_store_internal.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "common/store/disk_space.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

struct status payload_fail(const struct payload_store *s, const char *what, int error,
                           struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(error), "%s/%s: %s", s->path, what, strerror(error));
}

int payload_fault(const struct payload_store *s, enum payload_step step)
{
    return s->config.fault == nullptr ? 0 : s->config.fault(s->config.fault_data, step);
}

void payload_lock(struct payload_store *s, const struct digest *digest)
{
    CHECK(pthread_mutex_lock(&s->stripes[digest->v[0] % STRIPES]) == 0);
}

void payload_unlock(struct payload_store *s, const struct digest *digest)
{
    CHECK(pthread_mutex_unlock(&s->stripes[digest->v[0] % STRIPES]) == 0);
}

/* ---- Opening ---- */

struct status payload_store_open(struct payload_store **out,
                                 const struct payload_store_config *config, struct errmsg *msg)
{
    struct payload_store *s = mem_zalloc(1, sizeof *s);
    char *path = mem_strdup(config->folder);
    if (s == nullptr || path == nullptr) {
        mem_free(s);
        mem_free(path);
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", config->folder);
    }
    s->config = *config;
    s->config.folder = path;
    s->path = path;
    s->folder = -1;
    for (size_t i = 0; i < STRIPES; i++) {
        CHECK(pthread_mutex_init(&s->stripes[i], nullptr) == 0);
    }
    CHECK(pthread_mutex_init(&s->lock, nullptr) == 0);
    struct status status = status_ok();
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        status = payload_fail(s, "", errno, msg);
    } else {
        s->folder = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        status = s->folder >= 0 ? payload_files_count(s, msg) : payload_fail(s, "", errno, msg);
    }
    if (!status_is_ok(status)) {
        payload_store_close(s);
        return status;
    }
    *out = s;
    return status_ok();
}

void payload_store_close(struct payload_store *s)
{
    if (s == nullptr) {
        return;
    }
    if (s->folder >= 0) {
        (void)close(s->folder);
    }
    for (size_t i = 0; i < STRIPES; i++) {
        (void)pthread_mutex_destroy(&s->stripes[i]);
    }
    (void)pthread_mutex_destroy(&s->lock);
    mem_free(s->path);
    mem_free(s);
}

struct payload_store_stats payload_store_stats(struct payload_store *s)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    struct payload_store_stats stats = s->stats;
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    return stats;
}

/* ---- Room ---- */

/* Takes room for so many bytes. */
static struct status room_take(struct payload_store *s, uint64_t bytes, struct errmsg *msg)
{
    TRY(status_prefix(msg, disk_floor_check(s->path, s->config.free_bytes_min, bytes, msg),
                      "the scheduler cannot store the payload"));
    struct status status = status_ok();
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    if (s->stats.bytes > s->config.bytes_max || bytes > s->config.bytes_max - s->stats.bytes) {
        status = status_fail(msg, STATUS_LIMIT,
                             "the scheduler's payload store is full: it holds %llu MiB of at most "
                             "%llu MiB (limits.payloads)",
                             (unsigned long long)(s->stats.bytes >> 20),
                             (unsigned long long)(s->config.bytes_max >> 20));
    } else {
        s->stats.bytes += bytes;
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    return status;
}

static void room_give(struct payload_store *s, uint64_t bytes, int payloads)
{
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    s->stats.bytes -= bytes < s->stats.bytes ? bytes : s->stats.bytes;
    if (payloads > 0) {
        s->stats.count += (uint64_t)payloads;
    } else if (payloads < 0 && s->stats.count > 0) {
        s->stats.count--;
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
}

/* ---- Removing ---- */

static uint64_t size_at(const struct payload_store *s, const char *name)
{
    struct stat st;
    return fstatat(s->folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 ? (uint64_t)st.st_size : 0;
}

static struct status key_remove(const struct payload_store *s, const char *name, struct errmsg *msg)
{
    if (s->config.sealing.shred != nullptr) {
        char path[4096];
        int size = snprintf(path, sizeof path, "%s/%s", s->path, name);
        if (size > 0 && (size_t)size < sizeof path) {
            return s->config.sealing.shred(path, msg);
        }
    }
    return unlinkat(s->folder, name, 0) == 0 || errno == ENOENT ? status_ok()
                                                                : payload_fail(s, name, errno, msg);
}

/* The key, then the payload. The stripe is locked. */
struct status payload_remove(struct payload_store *s, const char *name, struct errmsg *msg)
{
    char key[KEY_NAME_BYTES];
    payload_file_key(name, key);
    uint64_t key_bytes = size_at(s, key), bytes = size_at(s, name);
    TRY(key_remove(s, key, msg));
    room_give(s, key_bytes, 0);
    int error = payload_fault(s, PAYLOAD_STEP_UNLINK);
    if (error == 0 && unlinkat(s->folder, name, 0) != 0) {
        error = errno;
    }
    if (error == ENOENT) {
        return status_ok();
    }
    if (error != 0) {
        return payload_fail(s, name, error == PAYLOAD_FAULT_CRASH ? EIO : error, msg);
    }
    room_give(s, bytes, -1);
    char fan[FAN_BYTES + 1] = {name[0], name[1], '\0'};
    unsigned number = 0;
    CHECK(sscanf(fan, "%2x", &number) == 1 && number < FANS);
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    s->dirty[number] = true;
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    return status_ok();
}

struct status payload_store_delete(struct payload_store *s, const struct digest *digest,
                                   struct errmsg *msg)
{
    char name[NAME_BYTES];
    payload_lock(s, digest);
    struct status status = status_ok();
    if (status_is_ok(payload_file_keyed(s, digest, name))) {
        status = payload_remove(s, name, msg);
    }
    if (status_is_ok(status)) {
        payload_file_plain(digest, name);
        status = payload_remove(s, name, msg);
    }
    payload_unlock(s, digest);
    return status;
}

int payload_fan_sync(const struct payload_store *s, const char *name)
{
    const char fan[FAN_BYTES + 1] = {name[0], name[1], '\0'};
    AUTO_CLOSE int fd = openat(s->folder, fan, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd >= 0 && fsync(fd) == 0 ? 0 : errno;
}

struct status payload_store_sync(struct payload_store *s, struct errmsg *msg)
{
    bool dirty[FANS];
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    memcpy(dirty, s->dirty, sizeof dirty);
    memset(s->dirty, 0, sizeof s->dirty);
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    struct status status = status_ok();
    for (unsigned fan = 0; fan < FANS; fan++) {
        char name[FAN_BYTES + 1];
        (void)snprintf(name, sizeof name, "%02x", fan);
        int error = dirty[fan] ? payload_fan_sync(s, name) : 0;
        if (error != 0 && error != ENOENT) {
            status = payload_fail(s, name, error, msg);
            CHECK(pthread_mutex_lock(&s->lock) == 0);
            s->dirty[fan] = true;
            CHECK(pthread_mutex_unlock(&s->lock) == 0);
        }
    }
    return status;
}

/* ---- Reading ---- */

bool payload_store_has(const struct payload_store *s, const struct digest *digest)
{
    char name[NAME_BYTES];
    return payload_file_find(s, digest, name);
}

/* Replaces what out holds by the file, of which max bytes are read at most. */
static struct status stored_read(const struct payload_store *s, const char *name, size_t max,
                                 struct buffer *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = openat(s->folder, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT ? status_fail(msg, STATUS_NOT_FOUND, "there is no payload %s", name)
                               : payload_fail(s, name, errno, msg);
    }
    out->size = 0;
    if (file_read_all(fd, max, out)) {
        return status_ok();
    }
    return errno == ENOMEM ? status_fail(msg, STATUS_NOMEM, "payload %s: out of memory", name)
                           : payload_fail(s, name, errno, msg);
}

static struct status digest_check(const struct digest *digest, struct bytes data, const char *name,
                                  struct errmsg *msg)
{
    struct digest actual;
    struct status status = digest_of(&data, 1, &actual);
    if (!status_is_ok(status)) {
        return status_fail(msg, status.code, "payload %s: out of memory", name);
    }
    return digest_compare(&actual, digest) == 0
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "payload %s: the content has the wrong digest",
                             name);
}

/* Opens what file_read gave, in place; key: the content of its key file. */
static struct status unseal(const struct payload_store *s, const struct digest *digest,
                            const char *name, struct bytes key, struct buffer *data,
                            struct errmsg *msg)
{
    if (s->config.sealing.open == nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "payload %s is encrypted, and this scheduler has no cluster key", name);
    }
    struct buffer plain = {};
    struct status status = s->config.sealing.open(s->config.sealing.data, digest,
                                                  bytes_of(data->data, data->size), key, &plain);
    if (!status_is_ok(status)) {
        buffer_close(&plain);
        return status_fail(msg, status.code == STATUS_NOT_FOUND ? STATUS_UNAVAILABLE : status.code,
                           "payload %s cannot be decrypted: %s", name, status_text(status.code));
    }
    buffer_close(data);
    *data = plain;
    return status_ok();
}

static struct status read_checked(const struct payload_store *s, const struct digest *digest,
                                  const char *name, struct buffer *out, struct errmsg *msg)
{
    char key_file[KEY_NAME_BYTES];
    struct buffer key = {};
    payload_file_key(name, key_file);
    TRY(stored_read(s, name, PAYLOAD_STORE_BYTES_MAX + SEAL_ROOM_BYTES, out, msg));
    struct status status = stored_read(s, key_file, SEAL_ROOM_BYTES, &key, msg);
    if (status_is_ok(status)) {
        status = unseal(s, digest, name, bytes_of(key.data, key.size), out, msg);
    } else if (status.code == STATUS_NOT_FOUND) {
        status = status_ok(); /* plain */
    }
    buffer_close(&key);
    TRY(status);
    return digest_check(digest, bytes_of(out->data, out->size), name, msg);
}

/* Reads and checks; removes what is damaged. The stripe is locked. */
static struct status read_or_remove(struct payload_store *s, const struct digest *digest,
                                    const char *name, struct buffer *out, struct errmsg *msg)
{
    struct status status = read_checked(s, digest, name, out, msg);
    if (status.code == STATUS_CORRUPT) {
        struct status removed = payload_remove(s, name, nullptr);
        CHECK(pthread_mutex_lock(&s->lock) == 0);
        s->stats.corrupt++;
        CHECK(pthread_mutex_unlock(&s->lock) == 0);
        status = status_fail(msg, STATUS_CORRUPT, "%s/%s is damaged%s", s->path, name,
                             status_is_ok(removed) ? "; it was removed" : "");
    }
    if (!status_is_ok(status)) {
        out->size = 0;
    }
    return status;
}

struct status payload_store_get(struct payload_store *s, const struct digest *digest,
                                struct buffer *out, struct errmsg *msg)
{
    char name[NAME_BYTES];
    payload_lock(s, digest);
    if (!payload_file_find(s, digest, name) &&
        payload_file_keyed(s, digest, name).code == STATUS_UNAVAILABLE) {
        payload_unlock(s, digest);
        return status_fail(msg, STATUS_UNAVAILABLE, "this scheduler has no data key yet");
    }
    struct status status = read_or_remove(s, digest, name, out, msg);
    payload_unlock(s, digest);
    return status;
}

/* ---- Writing ---- */

enum { TEMPORARY_BYTES = 32 };

/* One file on its way: crashed: leave everything as it is. */
struct writing {
    struct payload_store *store;
    char temporary[TEMPORARY_BYTES];
    const char *name;
    bool named, crashed;
};

/* An errno, 0, or PAYLOAD_FAULT_CRASH. */
static int write_all(const struct payload_store *s, int fd, struct bytes data)
{
    int error = payload_fault(s, PAYLOAD_STEP_WRITE);
    error = error == 0 && !file_write(fd, data) ? errno : error;
    error = error == 0 ? payload_fault(s, PAYLOAD_STEP_SYNC) : error;
    return error == 0 && fsync(fd) != 0 ? errno : error;
}

static struct status writing_end(struct writing *w, int error, struct errmsg *msg)
{
    if (error == PAYLOAD_FAULT_CRASH) {
        w->crashed = true;
        return status_fail(msg, STATUS_IO, "%s/%s: crashed", w->store->path, w->name);
    }
    return error == 0 ? status_ok() : payload_fail(w->store, w->name, error, msg);
}

/* Writes, syncs and names one file; the folder is the caller's to sync. */
static struct status stored_write(struct writing *w, struct bytes data, struct errmsg *msg)
{
    struct payload_store *s = w->store;
    (void)snprintf(w->temporary, sizeof w->temporary, TEMPORARY_PREFIX "%llu",
                   (unsigned long long)atomic_fetch_add(&s->temporary, 1));
    /* lint: allow private-replace: tests inject a crash between any two steps. */
    const int flags = O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC;
    AUTO_CLOSE int fd = openat(s->folder, w->temporary, flags, 0600);
    int error = fd < 0 ? errno : write_all(s, fd, data);
    error = error == 0 ? payload_fault(s, PAYLOAD_STEP_NAME) : error;
    if (error == 0 && renameat(s->folder, w->temporary, s->folder, w->name) != 0) {
        error = errno;
    }
    w->named = error == 0;
    return writing_end(w, error, msg);
}

struct status payload_fan_make(struct payload_store *s, const char *name, struct errmsg *msg)
{
    char fan[FAN_BYTES + 1] = {name[0], name[1], '\0'};
    if (mkdirat(s->folder, fan, 0700) == 0) {
        return fsync(s->folder) == 0 ? status_ok() : payload_fail(s, fan, errno, msg);
    }
    return errno == EEXIST ? status_ok() : payload_fail(s, fan, errno, msg);
}

static void writing_undo(const struct writing *w)
{
    if (!w->crashed && w->name != nullptr) {
        (void)unlinkat(w->store->folder, w->named ? w->name : w->temporary, 0);
    }
}

/* Both files, and the folder. */
static struct status payload_write(struct payload_store *s, const char *name, struct bytes file,
                                   struct bytes key_file, struct errmsg *msg)
{
    char key[KEY_NAME_BYTES];
    struct writing of_key = {.store = s}, of_file = {.store = s};
    payload_file_key(name, key);
    TRY(payload_fan_make(s, name, msg));
    struct status status = status_ok();
    if (key_file.size > 0) {
        of_key.name = key;
        status = stored_write(&of_key, key_file, msg);
    } else if (unlinkat(s->folder, key, 0) != 0 && errno != ENOENT) {
        status = payload_fail(s, key, errno, msg); /* It would not belong to this file. */
    }
    if (status_is_ok(status)) {
        of_file.name = name;
        status = stored_write(&of_file, file, msg);
    }
    if (status_is_ok(status)) {
        int error = payload_fault(s, PAYLOAD_STEP_FOLDER);
        error = error == 0 ? payload_fan_sync(s, name) : error;
        status = writing_end(&of_file, error, msg);
    }
    if (!status_is_ok(status) && !of_file.crashed && !of_key.crashed) {
        writing_undo(&of_file);
        writing_undo(&of_key);
    }
    return status;
}

static struct status seal_and_write(struct payload_store *s, const struct digest *digest,
                                    const char *name, struct bytes data, struct errmsg *msg)
{
    struct buffer file = {}, key_file = {};
    struct bytes out = data;
    if (s->config.sealing.seal != nullptr) {
        struct status sealed =
            s->config.sealing.seal(s->config.sealing.data, digest, data, &file, &key_file);
        if (!status_is_ok(sealed)) {
            buffer_close(&file);
            buffer_close(&key_file);
            return status_fail(msg, sealed.code, "the payload cannot be encrypted%s: %s",
                               sealed.code == STATUS_UNAVAILABLE ? " yet" : "",
                               status_text(sealed.code));
        }
        out = bytes_of(file.data, file.size);
    }
    uint64_t bytes = out.size + key_file.size;
    struct status status = room_take(s, bytes, msg);
    if (status_is_ok(status)) {
        status = payload_write(s, name, out, bytes_of(key_file.data, key_file.size), msg);
        room_give(s, status_is_ok(status) ? 0 : bytes, status_is_ok(status) ? 1 : 0);
    }
    buffer_close(&file);
    buffer_close(&key_file);
    return status;
}

/* What is there already counts only when it is whole. The stripe is locked. */
static struct status put_locked(struct payload_store *s, const struct digest *digest,
                                struct bytes data, struct errmsg *msg)
{
    char name[NAME_BYTES];
    if (payload_file_find(s, digest, name)) {
        struct buffer there = {};
        struct status status = read_or_remove(s, digest, name, &there, msg);
        if (there.data != nullptr) {
            mem_wipe(there.data, there.capacity);
        }
        buffer_close(&there);
        if (status_is_ok(status)) {
            (void)utimensat(s->folder, name, nullptr, AT_SYMLINK_NOFOLLOW);
            return status;
        }
        if (status.code != STATUS_CORRUPT && status.code != STATUS_NOT_FOUND) {
            return status;
        }
    }
    payload_file_plain(digest, name);
    if (atomic_load(&s->keyed)) {
        struct status named = payload_file_keyed(s, digest, name);
        TRY(status_is_ok(named) ? named
                                : status_fail(msg, named.code, "the payload cannot be named: %s",
                                              status_text(named.code)));
    }
    return seal_and_write(s, digest, name, data, msg);
}

struct status payload_store_put(struct payload_store *s, const struct digest *digest,
                                struct bytes data, struct errmsg *msg)
{
    if (data.size == 0 || data.size > PAYLOAD_STORE_BYTES_MAX) {
        return status_fail(msg, data.size == 0 ? STATUS_INVALID : STATUS_LIMIT,
                           "the payload has %zu bytes; 1 to %d are stored", data.size,
                           PAYLOAD_STORE_BYTES_MAX);
    }
    TRY(digest_check(digest, data, "to be stored", msg));
    payload_lock(s, digest);
    struct status status = put_locked(s, digest, data, msg);
    payload_unlock(s, digest);
    return status;
}
