#include "scheduler/payloads/payload_store_internal.h"

#include "common/folders.h"
#include "common/hex.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- Names ---- */

static void name_of(struct bytes id, char out[NAME_BYTES])
{
    char hex[KEYED_DIGITS + 1];
    hex_format(id, hex);
    (void)snprintf(out, NAME_BYTES, "%.2s/%s", hex, hex + FAN_BYTES);
}

void payload_file_plain(const struct digest *digest, char out[NAME_BYTES])
{
    name_of(bytes_of(digest->v, sizeof digest->v), out);
}

struct status payload_file_keyed(const struct payload_store *s, const struct digest *digest,
                                 char out[NAME_BYTES])
{
    uint8_t id[PAYLOAD_STORE_NAME_BYTES];
    if (s->config.sealing.name == nullptr) {
        return status_of(STATUS_UNSUPPORTED);
    }
    TRY(s->config.sealing.name(s->config.sealing.data, digest, id));
    name_of(bytes_of(id, sizeof id), out);
    return status_ok();
}

static bool is_there(const struct payload_store *s, const char *name)
{
    return faccessat(s->folder, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

/* The name under which the payload lies. False: nowhere; the name is then the plain one. */
bool payload_file_find(const struct payload_store *s, const struct digest *digest,
                       char out[NAME_BYTES])
{
    if (status_is_ok(payload_file_keyed(s, digest, out)) && is_there(s, out)) {
        return true;
    }
    payload_file_plain(digest, out);
    return is_there(s, out);
}

void payload_file_key(const char *name, char out[KEY_NAME_BYTES])
{
    (void)snprintf(out, KEY_NAME_BYTES, "%s" KEY_SUFFIX, name);
}

/* ---- Walking ---- */

/* Calls fn for every name in a folder, but for the dotted ones; stops when it answers false. */
static struct status folder_each(const struct payload_store *s, const char *name,
                                 bool (*fn)(void *arg, int at, const char *name), void *arg,
                                 struct errmsg *msg)
{
    DIR *dir = folders_list(s->folder, name);
    if (dir == nullptr) {
        return errno == ENOENT ? status_ok() : payload_fail(s, name, errno, msg);
    }
    bool more = true;
    errno = 0;
    for (struct dirent *d = readdir(dir); d != nullptr && more; d = readdir(dir)) {
        more = d->d_name[0] == '.' || fn(arg, dirfd(dir), d->d_name);
        errno = 0;
    }
    int error = errno;
    (void)closedir(dir);
    return error == 0 ? status_ok() : payload_fail(s, name, error, msg);
}

/* What the name of a payload's file stands for: a digest, or what only the key can read. */
struct payload_file_id {
    uint8_t v[PAYLOAD_STORE_NAME_BYTES];
    bool keyed;
};

struct payload_files_walk {
    struct payload_store *store;
    char fan[FAN_BYTES + 1];
    /* Called for each payload's file. */
    void (*file)(struct payload_files_walk *w, const char *name, const struct payload_file_id *id,
                 const struct stat *st);
    /* Called for each key file; NULL: passed over. */
    void (*key)(struct payload_files_walk *w, int at, const char *name, size_t stem);
    bool (*fn)(void *data, const struct digest *digest, uint64_t bytes, int64_t written_s);
    void *data;
    struct status status; /* of what was done with the files */
    struct errmsg *msg;
    bool stopped;
};

static bool id_of_name(const char *fan, const char *name, size_t size, struct payload_file_id *out)
{
    char hex[KEYED_DIGITS + 1];
    out->keyed = size == KEYED_DIGITS - FAN_BYTES;
    if (!out->keyed && size != PLAIN_DIGITS - FAN_BYTES) {
        return false;
    }
    (void)snprintf(hex, sizeof hex, "%s%.*s", fan, (int)size, name);
    return hex_parse(hex, out->v, out->keyed ? sizeof out->v : DIGEST_BYTES, nullptr);
}

/* CORRUPT: a name that another cluster's key has made. */
static struct status digest_of_id(const struct payload_store *s, const struct payload_file_id *id,
                                  struct digest *out)
{
    if (!id->keyed) {
        memcpy(out->v, id->v, sizeof out->v);
        return status_ok();
    }
    return s->config.sealing.named == nullptr
               ? status_of(STATUS_UNAVAILABLE)
               : s->config.sealing.named(s->config.sealing.data, id->v, out);
}

static bool walk_name(void *arg, int at, const char *name)
{
    struct payload_files_walk *w = arg;
    struct payload_file_id id;
    struct stat st;
    size_t size = strlen(name);
    size_t stem = size > KEY_SUFFIX_BYTES ? size - KEY_SUFFIX_BYTES : 0;
    if (strcmp(name + stem, KEY_SUFFIX) == 0) {
        if (w->key != nullptr && id_of_name(w->fan, name, stem, &id)) {
            w->key(w, at, name, stem);
        }
    } else if (id_of_name(w->fan, name, size, &id) &&
               fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode)) {
        w->file(w, name, &id, &st);
    }
    return !w->stopped;
}

static struct status walk_all(struct payload_files_walk *w, struct errmsg *msg)
{
    for (unsigned fan = 0; fan < FANS && !w->stopped; fan++) {
        (void)snprintf(w->fan, sizeof w->fan, "%02x", fan);
        TRY(folder_each(w->store, w->fan, walk_name, w, msg));
    }
    return w->status;
}

static void path_of(const struct payload_files_walk *w, const char *name, char out[NAME_BYTES])
{
    (void)snprintf(out, NAME_BYTES, "%s/%.*s", w->fan, NAME_BYTES - FAN_BYTES - 2, name);
}

/* ---- Each ---- */

static void tell(struct payload_files_walk *w, const char *name, const struct payload_file_id *id,
                 const struct stat *st)
{
    struct digest digest;
    struct status known = digest_of_id(w->store, id, &digest);
    if (status_is_ok(known)) {
        w->stopped = !w->fn(w->data, &digest, (uint64_t)st->st_size, (int64_t)st->st_mtime);
    } else if (known.code == STATUS_CORRUPT) {
        char path[NAME_BYTES];
        path_of(w, name, path);
        w->status = payload_remove(w->store, path, w->msg);
    }
}

struct status payload_store_each(struct payload_store *s,
                                 bool (*fn)(void *data, const struct digest *digest, uint64_t bytes,
                                            int64_t written_s),
                                 void *data, struct errmsg *msg)
{
    struct payload_files_walk w = {.store = s, .file = tell, .fn = fn, .data = data, .msg = msg};
    return walk_all(&w, msg);
}

/* ---- Clearing ---- */

static void clear_file(struct payload_files_walk *w, const char *name,
                       const struct payload_file_id *, const struct stat *)
{
    char path[NAME_BYTES];
    path_of(w, name, path);
    w->status = payload_remove(w->store, path, w->msg);
    w->stopped = !status_is_ok(w->status);
}

struct status payload_store_clear(struct payload_store *s, struct errmsg *msg)
{
    struct payload_files_walk w = {.store = s, .file = clear_file, .msg = msg};
    TRY(walk_all(&w, msg));
    return payload_store_sync(s, msg);
}

/* ---- Renaming ---- */

/* The key lies under both names until the payload has the new one: whatever a crash leaves, the
 * payload has its key, and the next open removes the other. */
static struct status files_rename(struct payload_store *s, const char *from, const char *to,
                                  struct errmsg *msg)
{
    char from_key[KEY_NAME_BYTES], to_key[KEY_NAME_BYTES];
    payload_file_key(from, from_key);
    payload_file_key(to, to_key);
    TRY(payload_fan_make(s, to, msg));
    if (unlinkat(s->folder, to_key, 0) != 0 && errno != ENOENT) {
        return payload_fail(s, to_key, errno, msg);
    }
    if (linkat(s->folder, from_key, s->folder, to_key, 0) != 0 && errno != ENOENT) {
        return payload_fail(s, from_key, errno, msg); /* ENOENT: the payload is plain. */
    }
    int error = payload_fan_sync(s, to);
    error = error == 0 ? payload_fault(s, PAYLOAD_STEP_NAME) : error;
    if (error == 0 && renameat(s->folder, from, s->folder, to) != 0) {
        error = errno;
    }
    error = error == 0 ? payload_fan_sync(s, to) : error;
    error = error == 0 ? payload_fan_sync(s, from) : error;
    error = error == 0 ? payload_fault(s, PAYLOAD_STEP_UNLINK) : error;
    if (error == 0 && unlinkat(s->folder, from_key, 0) != 0 && errno != ENOENT) {
        error = errno;
    }
    return error == 0 ? status_ok()
                      : payload_fail(s, from, error == PAYLOAD_FAULT_CRASH ? EIO : error, msg);
}

static void rename_plain(struct payload_files_walk *w, const char *name,
                         const struct payload_file_id *id, const struct stat *)
{
    struct payload_store *s = w->store;
    struct digest digest;
    char from[NAME_BYTES], to[NAME_BYTES];
    if (id->keyed) {
        return;
    }
    memcpy(digest.v, id->v, sizeof digest.v);
    path_of(w, name, from);
    payload_lock(s, &digest);
    struct status status = payload_file_keyed(s, &digest, to);
    if (!status_is_ok(status)) {
        w->stopped = true; /* No other gets a name, either. */
        status_ignore(status_fail(w->msg, status.code, "%s/%s cannot be renamed: %s", s->path, from,
                                  status_text(status.code)));
    } else if (is_there(s, from)) { /* It may have been deleted meanwhile. */
        status =
            is_there(s, to) ? payload_remove(s, from, w->msg) : files_rename(s, from, to, w->msg);
    }
    payload_unlock(s, &digest);
    w->status = status_is_ok(status) ? w->status : status;
}

void payload_store_key_names(struct payload_store *s)
{
    atomic_store(&s->keyed, s->config.sealing.name != nullptr);
}

struct status payload_store_rename(struct payload_store *s, struct errmsg *msg)
{
    if (!atomic_load(&s->keyed) || atomic_load(&s->renamed)) {
        return status_ok();
    }
    for (int i = 0; i < STRIPES; i++) { /* Who is storing one under the old name ends first. */
        const struct digest of_stripe = {{(uint8_t)i}};
        payload_lock(s, &of_stripe);
        payload_unlock(s, &of_stripe);
    }
    struct payload_files_walk w = {.store = s, .file = rename_plain, .msg = msg};
    TRY(walk_all(&w, msg));
    atomic_store(&s->renamed, true);
    return status_ok();
}

/* ---- Opening ---- */

/* A key file: counted while its payload is there, removed otherwise. */
static void count_key(struct payload_files_walk *w, int at, const char *name, size_t stem)
{
    char payload[NAME_BYTES];
    struct stat st;
    (void)snprintf(payload, sizeof payload, "%.*s", (int)stem, name);
    if (fstatat(at, payload, &st, AT_SYMLINK_NOFOLLOW) != 0 && errno == ENOENT) {
        (void)unlinkat(at, name, 0);
    } else if (fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
        w->store->stats.bytes += (uint64_t)st.st_size;
    }
}

static void count_file(struct payload_files_walk *w, const char *, const struct payload_file_id *,
                       const struct stat *st)
{
    w->store->stats.count++;
    w->store->stats.bytes += (uint64_t)st->st_size;
}

static bool remove_temporary(void *, int at, const char *name)
{
    if (strncmp(name, TEMPORARY_PREFIX, sizeof TEMPORARY_PREFIX - 1) == 0) {
        (void)unlinkat(at, name, 0);
    }
    return true;
}

struct status payload_files_count(struct payload_store *s, struct errmsg *msg)
{
    TRY(folder_each(s, ".", remove_temporary, nullptr, msg));
    struct payload_files_walk w = {.store = s, .file = count_file, .key = count_key, .msg = msg};
    return walk_all(&w, msg);
}
