/* One chunk as a file: its names, its encryption, and reading it. Thread: any. */
#include "common/store/chunk_store_internal.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <time.h>

enum { FILE_BYTES_MAX = CHUNK_BYTES + SEAL_EXTRA_BYTES };

static const char hex_digits[] = "0123456789abcdef";

struct status chunk_store_fail(const struct chunk_store *s, const char *what, int error,
                               struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(error), "%s: %s: %s", s->path, what, strerror(error));
}

/* ---- Names ---- */

static void name_format(const uint8_t *v, size_t size, struct chunk_file *out)
{
    char *at = out->name;
    for (size_t i = 0; i < size; i++) {
        *at++ = hex_digits[v[i] >> 4];
        *at++ = hex_digits[v[i] & 15];
        if (i == 0) {
            *at++ = '/';
        }
    }
    *at = '\0';
    out->sealed = size == PAYLOAD_NAME_BYTES;
}

static void name_parse_hex(const char *at, uint8_t *out)
{
    for (; *at != '\0'; at += at[2] == '/' ? 3 : 2) {
        *out++ = (uint8_t)((strchr(hex_digits, at[0]) - hex_digits) << 4 |
                           (strchr(hex_digits, at[1]) - hex_digits));
    }
}

size_t chunk_files_of(const struct chunk_store *s, const struct digest *digest,
                      struct chunk_file out[2])
{
    uint8_t sealed[PAYLOAD_NAME_BYTES];
    name_format(digest->v, DIGEST_BYTES, &out[0]);
    if (s->names == nullptr || !status_is_ok(payload_name_make(s->names, digest, sealed))) {
        return 1;
    }
    name_format(sealed, sizeof sealed, &out[1]);
    return 2;
}

struct status chunk_file_digest(const struct chunk_store *s, const struct chunk_file *f,
                                struct digest *out)
{
    uint8_t v[PAYLOAD_NAME_BYTES] = {};
    name_parse_hex(f->name, v);
    if (f->sealed) {
        return s->names == nullptr ? status_of(STATUS_CORRUPT)
                                   : payload_name_open(s->names, v, out);
    }
    memcpy(out->v, v, DIGEST_BYTES);
    return status_ok();
}

struct status chunk_files_each(struct chunk_store *s, unsigned folder, chunk_file_fn fn, void *arg,
                               struct errmsg *msg)
{
    char fan[CHUNK_FAN_BYTES + 1];
    CHECK(folder < CHUNK_FOLDERS);
    (void)snprintf(fan, sizeof fan, "%02x", folder);
    DIR *dir = folders_list(s->folder, fan);
    if (dir == nullptr) {
        return errno == ENOENT ? status_ok() : chunk_store_fail(s, fan, errno, msg);
    }
    struct status st = status_ok();
    for (struct dirent *d = readdir(dir); d != nullptr && status_is_ok(st); d = readdir(dir)) {
        const size_t rest = strspn(d->d_name, hex_digits), digits = CHUNK_FAN_BYTES + rest;
        struct chunk_file f = {.name = {fan[0], fan[1], '/'},
                               .sealed = digits == 2 * PAYLOAD_NAME_BYTES};
        if (d->d_name[rest] == '\0' && (f.sealed || digits == 2 * DIGEST_BYTES)) {
            memcpy(f.name + CHUNK_FAN_BYTES + 1, d->d_name, rest);
            st = fn(s, &f, arg, msg);
        }
    }
    (void)closedir(dir);
    return st;
}

/* ---- Counts ---- */

bool chunk_file_stat(const struct chunk_store *s, const struct chunk_file *f, struct stat *out)
{
    return fstatat(s->folder, f->name, out, AT_SYMLINK_NOFOLLOW) == 0;
}

bool chunk_file_is_older(const struct stat *st, uint64_t before_ms)
{
    /* Some filesystems store whole seconds. */
    const uint64_t ms = st->st_mtim.tv_nsec == 0 ? 999 : (uint64_t)st->st_mtim.tv_nsec / 1000000;
    return st->st_mtim.tv_sec < 0 || (uint64_t)st->st_mtim.tv_sec * 1000 + ms < before_ms;
}

bool chunk_file_touch(const struct chunk_store *s, const struct chunk_file *f)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    /* Only the file's owner may choose the time. */
    return utimensat(s->folder, f->name, (struct timespec[]){now, now}, AT_SYMLINK_NOFOLLOW) == 0 ||
           (errno == EPERM && utimensat(s->folder, f->name, nullptr, AT_SYMLINK_NOFOLLOW) == 0);
}

uint64_t chunk_file_bytes(const struct chunk_file *f, const struct stat *st)
{
    const uint64_t size = (uint64_t)st->st_size, extra = f->sealed ? SEAL_EXTRA_BYTES : 0;
    return size > extra ? size - extra : 0;
}

/* A file may have been added or changed behind the store's back. */
static void count_change(_Atomic uint64_t *count, uint64_t by, bool up)
{
    const uint64_t now = *count;
    *count = up ? now + by : now - (by < now ? by : now);
}

static unsigned folder_of(const struct chunk_file *f)
{
    uint8_t name[PAYLOAD_NAME_BYTES] = {};
    name_parse_hex(f->name, name);
    return name[0];
}

void chunk_file_count(struct chunk_store *s, const struct chunk_file *f, const struct stat *st,
                      bool comes)
{
    const unsigned folder = folder_of(f);
    if (folder < s->uncounted) {
        s->next_changed = s->next_changed || folder + 1 == s->uncounted;
        return;
    }
    count_change(&s->bytes, chunk_file_bytes(f, st), comes);
    count_change(&s->files[f->sealed], 1, comes);
}

struct status chunk_file_remove_older(struct chunk_store *s, const struct chunk_file *f,
                                      uint64_t before_ms, uint64_t *bytes, struct errmsg *msg)
{
    struct stat st;
    CHECK(pthread_mutex_lock(&s->lock) == 0);
    int error = chunk_file_stat(s, f, &st) ? 0 : errno;
    const bool old = error == 0 && chunk_file_is_older(&st, before_ms);
    if (old && unlinkat(s->folder, f->name, 0) != 0) {
        error = errno;
    }
    const bool removed = old && error == 0;
    if (removed) {
        chunk_file_count(s, f, &st, false);
    }
    CHECK(pthread_mutex_unlock(&s->lock) == 0);
    if (bytes != nullptr) {
        *bytes = removed ? chunk_file_bytes(f, &st) : 0;
    }
    return error == 0 || error == ENOENT ? status_ok() : chunk_store_fail(s, f->name, error, msg);
}

struct status chunk_file_remove(struct chunk_store *s, const struct chunk_file *f,
                                struct errmsg *msg)
{
    return chunk_file_remove_older(s, f, UINT64_MAX, nullptr, msg);
}

/* ---- Content ---- */

/* Each chunk has its own key, so no file can stand in for another, and nonces cannot run out. */
static struct status key_derive(const struct chunk_store *s, uint32_t key_id,
                                const struct digest *digest, struct seal_key *out)
{
    AUTO_SEAL_KEY struct seal_key data_key;
    TRY(keyring_find(s->names->ring, key_id, &data_key));
    return seal_derive(&data_key, "chunk", bytes_of(digest->v, DIGEST_BYTES), out);
}

struct status chunk_file_seal(const struct chunk_store *s, uint32_t key_id,
                              const struct digest *digest, struct bytes data, struct buffer *out)
{
    AUTO_SEAL_KEY struct seal_key key;
    TRY(key_derive(s, key_id, digest, &key));
    struct sealer *sealer = sealer_new();
    const struct status st =
        sealer == nullptr ? status_of(STATUS_NOMEM)
                          : sealer_seal(sealer, key_id, &key, bytes_of("chunk", 5), data, out);
    sealer_free(sealer);
    return st;
}

/* The tag proves what the digest did when the chunk was written. */
static struct status chunk_open(const struct chunk_store *s, const struct digest *digest,
                                struct bytes sealed, struct buffer *out)
{
    AUTO_SEAL_KEY struct seal_key key;
    struct status st = key_derive(s, seal_key_id(sealed), digest, &key);
    if (st.code == STATUS_NOT_FOUND) { /* The key may be in a part of the log not yet applied. */
        return status_of(s->encrypts ? STATUS_CORRUPT : STATUS_UNAVAILABLE);
    }
    TRY(st);
    struct sealer *sealer = sealer_new();
    st = sealer == nullptr ? status_of(STATUS_NOMEM)
                           : sealer_open(sealer, &key, bytes_of("chunk", 5), sealed, out);
    sealer_free(sealer);
    return st;
}

static struct status digest_verify(const struct digest *digest, struct bytes data)
{
    struct digest actual;
    TRY(digest_of(&data, 1, &actual));
    return status_of(digest_compare(&actual, digest) == 0 ? STATUS_OK : STATUS_CORRUPT);
}

/* Reads up to one byte more than a file may have. */
static struct status stored_read(const struct chunk_store *s, const char *name, struct buffer *out,
                                 struct errmsg *msg)
{
    AUTO_CLOSE int fd = openat(s->folder, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT ? status_fail(msg, STATUS_NOT_FOUND, "there is no chunk %s", name)
                               : chunk_store_fail(s, name, errno, msg);
    }
    if (file_read_all(fd, FILE_BYTES_MAX + 1, out)) {
        return status_ok();
    }
    return errno == ENOMEM ? status_fail(msg, STATUS_NOMEM, "chunk %s: out of memory", name)
                           : chunk_store_fail(s, name, errno, msg);
}

struct status chunk_file_read(const struct chunk_store *s, const struct chunk_file *f,
                              const struct digest *digest, struct buffer *out, struct errmsg *msg)
{
    struct buffer sealed = {};
    out->size = 0;
    struct status st = stored_read(s, f->name, f->sealed ? &sealed : out, msg);
    if (status_is_ok(st)) {
        st = f->sealed ? chunk_open(s, digest, bytes_of(sealed.data, sealed.size), out)
                       : digest_verify(digest, bytes_of(out->data, out->size));
        st = status_is_ok(st)
                 ? st
                 : status_fail(msg, st.code, "%s: chunk %s%s", s->path, f->name,
                               st.code == STATUS_CORRUPT       ? " is damaged on disk"
                               : st.code == STATUS_UNAVAILABLE ? ": its data key is not known yet"
                                                               : ": out of memory");
    }
    buffer_close(&sealed);
    out->size = status_is_ok(st) ? out->size : 0;
    return st;
}

struct status chunk_store_read_unverified(const struct chunk_store *s, const struct digest *digest,
                                          struct buffer *out, struct errmsg *msg)
{
    struct chunk_file files[2];
    (void)chunk_files_of(s, digest, files);
    out->size = 0;
    return status_is_ok(stored_read(s, files[0].name, out, nullptr))
               ? status_ok()
               : chunk_store_read(s, digest, out, msg);
}
