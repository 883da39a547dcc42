#include "agent/snapshot/store/chunk_files.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum { BUCKETS_FIRST = 1024 };

void store_file_name(const struct file_id *id, const char *suffix, char out[STORE_NAME_BYTES])
{
    char hex[FILE_ID_STRING_BYTES];
    file_id_format(id, hex);
    (void)snprintf(out, STORE_NAME_BYTES, "%s%s", hex, suffix);
}

static struct status pack_fail(const struct chunk_files *f, const struct file_id *id, int error,
                               struct errmsg *msg)
{
    char name[STORE_NAME_BYTES];
    store_file_name(id, CHUNKS_SUFFIX, name);
    return status_fail(msg, status_from_errno(error), "%s/%s: %s", f->path, name, strerror(error));
}

/* ---- The table ---- */

static struct chunk **bucket_of(const struct chunk_files *f, const struct digest *id)
{
    uint64_t hash; /* Ids are random to whoever lacks the secret. */
    memcpy(&hash, id->v, sizeof hash);
    return &f->buckets[hash & (f->buckets_count - 1)];
}

/* More buckets, or the same when there is no memory for more: chains are longer then. */
static void buckets_grow(struct chunk_files *f)
{
    size_t wanted = f->buckets_count == 0 ? BUCKETS_FIRST : f->buckets_count * 2;
    struct chunk **buckets = mem_zalloc(wanted, sizeof(struct chunk *));
    if (buckets == nullptr) {
        return;
    }
    struct chunk_files grown = {.buckets = buckets, .buckets_count = wanted};
    for (size_t i = 0; i < f->buckets_count; i++) {
        for (struct chunk *c = f->buckets[i], *next = nullptr; c != nullptr; c = next) {
            next = c->next;
            struct chunk **to = bucket_of(&grown, &c->id);
            c->next = *to;
            *to = c;
        }
    }
    mem_free(f->buckets);
    f->buckets = grown.buckets;
    f->buckets_count = grown.buckets_count;
}

static struct chunk *chunk_find(const struct chunk_files *f, const struct digest *id)
{
    struct chunk *c = f->buckets_count > 0 ? *bucket_of(f, id) : nullptr;
    while (c != nullptr && (c->damaged || digest_compare(&c->id, id) != 0)) {
        c = c->next;
    }
    return c;
}

/* The one at that place, damaged or not. */
static struct chunk *chunk_find_at(const struct chunk_files *f, const struct file_id *pack,
                                   const struct stored_chunk *at)
{
    struct chunk *c = f->buckets_count > 0 ? *bucket_of(f, &at->name.id) : nullptr;
    while (c != nullptr &&
           (c->offset != at->offset || c->size != at->size ||
            digest_compare(&c->id, &at->name.id) != 0 || !file_id_equal(&c->pack->id, pack))) {
        c = c->next;
    }
    return c;
}

/* A chunk of a pack, needed once. NULL when out of memory. */
static struct chunk *chunk_add(struct chunk_files *f, struct pack *p, const struct digest *id,
                               uint64_t offset, uint32_t size)
{
    if (f->count >= f->buckets_count) {
        buckets_grow(f);
    }
    struct chunk *c = f->buckets_count > 0 ? mem_alloc(sizeof *c) : nullptr;
    if (c == nullptr) {
        return nullptr;
    }
    struct chunk **to = bucket_of(f, id);
    *c = (struct chunk){
        .next = *to, .id = *id, .pack = p, .offset = offset, .size = size, .refs = 1};
    *to = c;
    f->count++;
    f->bytes += disk_bytes(size);
    p->live++;
    return c;
}

struct chunk *chunk_files_need(struct chunk_files *f, const struct digest *id)
{
    struct chunk *c = chunk_find(f, id);
    if (c != nullptr) {
        CHECK(c->refs > 0 && c->refs < UINT32_MAX);
        c->refs++;
    }
    return c;
}

void chunk_files_close(struct chunk_files *f)
{
    for (size_t i = 0; i < f->buckets_count; i++) {
        for (struct chunk *c = f->buckets[i], *next = nullptr; c != nullptr; c = next) {
            next = c->next;
            mem_free(c);
        }
    }
    for (struct pack *p = f->packs, *next = nullptr; p != nullptr; p = next) {
        next = p->next;
        if (p->fd >= 0) {
            (void)close(p->fd);
        }
        mem_free(p);
    }
    mem_free(f->buckets);
    *f = (struct chunk_files){.folder = -1};
}

/* ---- Opening ---- */

/* What a pack takes beyond its chunks was given up and not punched: a crash, or a file system that
 * cannot. */
static void pack_measure(struct chunk_files *f, struct pack *p)
{
    char name[STORE_NAME_BYTES];
    struct stat st;
    store_file_name(&p->id, CHUNKS_SUFFIX, name);
    if (fstatat(f->folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
        p->stuck_bytes = (uint64_t)st.st_blocks * 512;
        f->bytes += p->stuck_bytes;
    }
}

struct pack *chunk_files_pack(struct chunk_files *f, const struct file_id *id)
{
    for (struct pack *p = f->packs; p != nullptr; p = p->next) {
        if (file_id_equal(&p->id, id)) {
            return p;
        }
    }
    struct pack *p = mem_alloc(sizeof *p);
    if (p != nullptr) {
        *p = (struct pack){.next = f->packs, .id = *id, .fd = -1, .synced = true};
        f->packs = p;
        pack_measure(f, p);
    }
    return p;
}

struct status chunk_files_know(struct chunk_files *f, struct pack *p, const struct stored_chunk *c,
                               struct chunk **out)
{
    struct chunk *found = chunk_find_at(f, &p->id, c);
    if (found != nullptr) {
        CHECK(found->refs > 0 && found->refs < UINT32_MAX);
        found->refs++;
        *out = found;
        return status_ok();
    }
    found = chunk_add(f, p, &c->name.id, c->offset, c->size);
    if (found == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    uint64_t bytes = disk_bytes(c->size);
    bytes = bytes < p->stuck_bytes ? bytes : p->stuck_bytes;
    p->stuck_bytes -= bytes;
    f->bytes -= bytes;
    *out = found;
    return status_ok();
}

void chunk_files_spoil(struct chunk_files *f, const struct file_id *pack,
                       const struct stored_chunk *c)
{
    struct chunk *found = chunk_find_at(f, pack, c);
    if (found != nullptr) {
        found->damaged = true;
    }
}

/* ---- Giving back ---- */

static void hole_punch(struct chunk_files *f, struct pack *p)
{
    if (p->hole == p->hole_to) {
        return;
    }
    char name[STORE_NAME_BYTES];
    store_file_name(&p->id, CHUNKS_SUFFIX, name);
    AUTO_CLOSE int fd = openat(f->folder, name, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    uint64_t size = p->hole_to - p->hole;
    if (fd < 0 || fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)p->hole,
                            (off_t)size) != 0) {
        p->stuck_bytes += size;
        f->bytes += size;
    }
    p->hole = p->hole_to = 0;
}

void chunk_files_drop(struct chunk_files *f, struct chunk *c)
{
    CHECK(c->refs > 0);
    if (--c->refs > 0) {
        return;
    }
    struct chunk **at = bucket_of(f, &c->id);
    while (*at != c) {
        at = &(*at)->next;
    }
    *at = c->next;
    struct pack *p = c->pack;
    uint64_t size = disk_bytes(c->size);
    CHECK(p->live > 0 && f->count > 0 && f->bytes >= size);
    p->live--;
    f->count--;
    f->bytes -= size;
    if (c->offset != p->hole_to || p->hole == p->hole_to) {
        hole_punch(f, p);
        p->hole = c->offset;
    }
    p->hole_to = c->offset + size;
    mem_free(c);
}

void chunk_files_settle(struct chunk_files *f)
{
    for (struct pack **at = &f->packs; *at != nullptr;) {
        struct pack *p = *at;
        if (p->live > 0 || p->fd >= 0) {
            hole_punch(f, p);
            at = &p->next;
            continue;
        }
        char name[STORE_NAME_BYTES];
        store_file_name(&p->id, CHUNKS_SUFFIX, name);
        (void)unlinkat(f->folder, name, 0); /* What stays goes when the store is opened. */
        f->bytes -= p->stuck_bytes;
        *at = p->next;
        mem_free(p);
    }
}

/* ---- Writing ---- */

struct status pack_begin(struct chunk_files *f, const struct file_id *id, struct pack **out,
                         struct errmsg *msg)
{
    char name[STORE_NAME_BYTES];
    struct pack *p = mem_alloc(sizeof *p);
    if (p == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    store_file_name(id, CHUNKS_SUFFIX, name);
    int fd = openat(f->folder, name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) {
        int error = errno;
        mem_free(p);
        return pack_fail(f, id, error, msg);
    }
    *p = (struct pack){.next = f->packs, .id = *id, .fd = fd};
    f->packs = p;
    *out = p;
    return status_ok();
}

/* Has the disk write a long pack while it grows, and drops what is written from the page cache. It
 * does not wait, so the fsync still sees every error. */
static void write_behind(const struct pack *p, size_t size)
{
    const uint64_t step = 16 << 20, cached = 4 * step;
    const uint64_t at = (p->end + disk_bytes(size)) / step * step;
    if (at > p->end && at > cached) {
        (void)sync_file_range(p->fd, (off_t)(at - step), (off_t)step, SYNC_FILE_RANGE_WRITE);
        (void)posix_fadvise(p->fd, 0, (off_t)(at - cached), POSIX_FADV_DONTNEED);
    }
}

struct status pack_write(const struct chunk_files *f, const struct pack *p, struct bytes sealed,
                         struct errmsg *msg)
{
    CHECK(p->fd >= 0);
    if (!file_write_at(p->fd, sealed, p->end)) {
        return pack_fail(f, &p->id, errno, msg);
    }
    write_behind(p, sealed.size);
    return status_ok();
}

struct status pack_take(struct chunk_files *f, struct pack *p, const struct digest *id, size_t size,
                        struct chunk **out, struct errmsg *msg)
{
    CHECK(p->fd >= 0);
    struct chunk *c = chunk_files_need(f, id);
    if (c == nullptr) {
        c = chunk_add(f, p, id, p->end, (uint32_t)size);
        p->end += c != nullptr ? disk_bytes(size) : 0;
    }
    if (c == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *out = c;
    return status_ok();
}

void pack_cut(const struct pack *p)
{
    /* What stays is measured when the store is opened. */
    (void)!ftruncate(p->fd, (off_t)p->end);
}

void pack_end(struct pack *p)
{
    CHECK(p->fd >= 0);
    (void)close(p->fd);
    p->fd = -1;
}

struct status pack_sync(int folder, const struct file_id *id, struct errmsg *msg)
{
    char name[STORE_NAME_BYTES];
    store_file_name(id, CHUNKS_SUFFIX, name);
    AUTO_CLOSE int fd = openat(folder, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fsync(fd) != 0) {
        int error = errno;
        return status_fail(msg, status_from_errno(error), "%s: %s", name, strerror(error));
    }
    return status_ok();
}
