/* Getting a snapshot from the disk. Its chunks are dealt out in runs to a few threads; each reads,
 * opens and unpacks one at a time into a buffer of its own, and writes what is not zero to its
 * place in the memory file: written pages cost a fraction of what mapped and touched ones do.
 *
 * A large snapshot is read past the page cache, which would hold it a second time. Nothing reads
 * ahead then, so more threads keep the disk busy. */
#include "agent/snapshot/store/store_internal.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    RUN_CHUNKS = 8, /* dealt out at once, so that each thread reads in order */
    PACKS_OPEN = 8, /* kept by each thread */
};

/* The whole job. */
struct opening {
    const struct snapshot_reading *reading;
    const atomic_bool *cancel;
    uint8_t *state;
    int memory_fd;      /* -1: only check, the names too */
    atomic_size_t next; /* chunk to deal out */
    atomic_bool failed; /* the others may stop */
};

/* One thread's part. */
struct opening_lane {
    struct opening *opening;
    pthread_t thread;
    struct chunk_sealer *sealer;
    uint8_t *block;
    uint8_t *sealed; /* in block, aligned for direct reads of the largest chunk */
    bool direct;
    uint8_t *content; /* SNAPSHOT_CHUNK_BYTES */
    int packs[PACKS_OPEN];
    uint32_t numbers[PACKS_OPEN];
    struct status status;
    struct errmsg msg;
};

static bool is_large(const struct snapshot_reading *r)
{
    return r->manifest.info.stored_bytes > SNAPSHOT_STORE_LARGE_BYTES;
}

static struct status lane_open(struct opening_lane *l, struct opening *o)
{
    *l = (struct opening_lane){.opening = o, .direct = is_large(o->reading)};
    for (size_t i = 0; i < PACKS_OPEN; i++) {
        l->packs[i] = -1;
    }
    l->sealer = chunk_sealer_new();
    l->block = mem_alloc(disk_bytes(CHUNK_SEALED_BYTES_MAX) + CHUNK_ALIGN);
    l->sealed = l->block == nullptr ? nullptr : l->block + -(uintptr_t)l->block % CHUNK_ALIGN;
    l->content = mem_alloc(SNAPSHOT_CHUNK_BYTES);
    bool made = l->sealer != nullptr && l->sealed != nullptr && l->content != nullptr;
    return status_of(made ? STATUS_OK : STATUS_NOMEM);
}

static void lane_close(struct opening_lane *l)
{
    for (size_t i = 0; i < PACKS_OPEN; i++) {
        cleanup_close(&l->packs[i]);
    }
    chunk_sealer_free(l->sealer);
    if (l->content != nullptr) {
        mem_wipe(l->content, SNAPSHOT_CHUNK_BYTES);
    }
    mem_free(l->content);
    mem_free(l->block);
}

/* ---- One chunk ---- */

static struct status pack_fail(const struct snapshot_reading *r, const struct stored_chunk *c,
                               enum status_code code, const char *text, struct errmsg *msg)
{
    char name[STORE_NAME_BYTES];
    store_file_name(&r->manifest.packs[c->pack], CHUNKS_SUFFIX, name);
    return status_fail(msg, code, "%s/%s: at %llu: %s", r->store->path, name,
                       (unsigned long long)c->offset, text);
}

int pack_open(const struct snapshot_reading *r, uint32_t number)
{
    char name[STORE_NAME_BYTES];
    store_file_name(&r->manifest.packs[number], CHUNKS_SUFFIX, name);
    return openat(r->store->folder, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
}

struct status sealed_read(const struct snapshot_reading *r, int fd, const struct stored_chunk *c,
                          uint8_t *out, struct errmsg *msg)
{
    if (fd < 0) {
        return errno == ENOENT || errno == ELOOP
                   ? pack_fail(r, c, STATUS_CORRUPT, "the file is missing", msg)
                   : pack_fail(r, c, status_from_errno(errno), strerror(errno), msg);
    }
    const ssize_t got = file_read_at(fd, out, c->size, c->offset);
    if (got < 0) {
        return pack_fail(r, c, status_from_errno(errno), strerror(errno), msg);
    }
    return (size_t)got == c->size ? status_ok()
                                  : pack_fail(r, c, STATUS_CORRUPT, "the file is truncated", msg);
}

static int lane_pack(struct opening_lane *l, uint32_t number)
{
    size_t at = number % PACKS_OPEN;
    if (l->packs[at] < 0 || l->numbers[at] != number) {
        cleanup_close(&l->packs[at]);
        l->packs[at] = pack_open(l->opening->reading, number);
        l->numbers[at] = number;
        if (l->direct && l->packs[at] >= 0) {
            (void)fcntl(l->packs[at], F_SETFL, O_DIRECT); /* A filesystem may refuse. */
        }
    }
    return l->packs[at];
}

/* After any failure of a direct read the lane goes on with ordinary reads, which tell what is
 * wrong. */
static struct status lane_read(struct opening_lane *l, const struct stored_chunk *c)
{
    if (l->direct) {
        const int fd = lane_pack(l, c->pack);
        if (fd >= 0 &&
            pread(fd, l->sealed, disk_bytes(c->size), (off_t)c->offset) >= (ssize_t)c->size) {
            return status_ok();
        }
        l->direct = false;
        for (size_t i = 0; i < PACKS_OPEN; i++) {
            cleanup_close(&l->packs[i]);
            l->packs[i] = -1;
        }
    }
    return sealed_read(l->opening->reading, lane_pack(l, c->pack), c, l->sealed, &l->msg);
}

static bool is_zero_page(const uint8_t *page, size_t page_bytes)
{
    return page[0] == 0 && memcmp(page, page + 1, page_bytes - 1) == 0;
}

/* Writes all but whole pages of zeros, which stay holes. */
static struct status memory_write(int fd, const uint8_t *content, size_t size, uint64_t at,
                                  struct errmsg *msg)
{
    const size_t page_bytes = (size_t)getpagesize();
    for (size_t from = 0; from < size;) {
        if (size - from >= page_bytes && is_zero_page(content + from, page_bytes)) {
            from += page_bytes;
            continue;
        }
        size_t to = from;
        while (to < size && (size - to < page_bytes || !is_zero_page(content + to, page_bytes))) {
            to += size - to < page_bytes ? size - to : page_bytes;
        }
        if (!file_write_at(fd, bytes_of(content + from, to - from), at + from)) {
            return status_fail(msg, errno == ENOSPC ? STATUS_NOMEM : status_from_errno(errno),
                               "write the memory: %s", strerror(errno));
        }
        from = to;
    }
    return status_ok();
}

/* Reads the chunk and opens it into the lane's buffer. */
static struct status lane_content(struct opening_lane *l, const struct stored_chunk *c, size_t size)
{
    const struct opening *o = l->opening;
    const struct snapshot_reading *r = o->reading;
    TRY(lane_read(l, c));
    struct status s =
        chunk_open(l->sealer, &c->name, bytes_of(l->sealed, c->size), l->content, size);
    if (!status_is_ok(s)) {
        return pack_fail(r, c, s.code, s.code == STATUS_CORRUPT ? "damaged" : status_text(s.code),
                         &l->msg);
    }
    if (o->memory_fd < 0) {
        s = chunk_name_check(&r->manifest.secret->keys, &c->name, bytes_of(l->content, size));
        return status_is_ok(s) ? s : pack_fail(r, c, s.code, "wrong digest", &l->msg);
    }
    return status_ok();
}

/* A chunk that does not open may be another snapshot's too: the next one does without it. */
static void chunk_spoil(const struct snapshot_reading *r, const struct stored_chunk *c)
{
    pthread_mutex_lock(&r->store->lock);
    chunk_files_spoil(&r->store->files, &r->manifest.packs[c->pack], c);
    pthread_mutex_unlock(&r->store->lock);
}

static struct status lane_chunk(struct opening_lane *l, const struct stored_chunk *c)
{
    struct opening *o = l->opening;
    const struct snapshot_reading *r = o->reading;
    const struct snapshot_info *info = &r->manifest.info;
    size_t size = snapshot_place_bytes(info, c->place);
    struct status s = lane_content(l, c, size);
    if (s.code == STATUS_CORRUPT || s.code == STATUS_IO) {
        chunk_spoil(r, c);
    }
    if (!status_is_ok(s) || o->memory_fd < 0) {
        return s;
    }
    uint32_t states = snapshot_state_places(info);
    if (c->place < states) {
        memcpy(o->state + (size_t)c->place * SNAPSHOT_CHUNK_BYTES, l->content, size);
        return status_ok();
    }
    uint64_t at = (uint64_t)(c->place - states) * SNAPSHOT_CHUNK_BYTES;
    return memory_write(o->memory_fd, l->content, size, at, &l->msg);
}

/* ---- All of them ---- */

static void *lane_run(void *arg)
{
    struct opening_lane *l = arg;
    struct opening *o = l->opening;
    const struct snapshot_manifest *m = &o->reading->manifest;
    while (status_is_ok(l->status) && !atomic_load(&o->failed)) {
        size_t from = atomic_fetch_add(&o->next, RUN_CHUNKS);
        if (from >= m->chunks_count) {
            break;
        }
        size_t to = m->chunks_count - from < RUN_CHUNKS ? m->chunks_count : from + RUN_CHUNKS;
        for (size_t i = from; i < to && status_is_ok(l->status); i++) {
            l->status = lane_chunk(l, &m->chunks[i]);
        }
        if (o->cancel != nullptr && atomic_load(o->cancel)) {
            l->status = status_fail(&l->msg, STATUS_CANCELED, "canceled");
        }
    }
    if (!status_is_ok(l->status)) {
        atomic_store(&o->failed, true);
    }
    return nullptr;
}

/* The disk reads ahead while the first chunks are opened. */
static void packs_expect(const struct snapshot_reading *r)
{
    for (uint32_t i = 0; i < r->manifest.packs_count && i < PACKS_OPEN && !is_large(r); i++) {
        AUTO_CLOSE int fd = pack_open(r, i);
        if (fd >= 0) {
            (void)posix_fadvise(fd, 0, 0, POSIX_FADV_WILLNEED);
        }
    }
}

/* Runs as many lanes as the store may have; the first is this thread. */
static struct status opening_run(struct opening *o, struct errmsg *msg)
{
    struct opening_lane lanes[SNAPSHOT_STORE_THREADS_MAX];
    unsigned wanted =
        is_large(o->reading) ? SNAPSHOT_STORE_THREADS_MAX : o->reading->store->threads;
    unsigned made = 0;
    unsigned started = 1;
    struct status s = status_ok();
    while (made < wanted && status_is_ok(s)) {
        s = lane_open(&lanes[made++], o);
    }
    if (status_is_ok(s)) {
        packs_expect(o->reading);
        /* Fewer threads than wanted are slower, and no error. */
        while (started < wanted &&
               pthread_create(&lanes[started].thread, nullptr, lane_run, &lanes[started]) == 0) {
            started++;
        }
        (void)lane_run(&lanes[0]);
        for (unsigned i = 1; i < started; i++) {
            CHECK(pthread_join(lanes[i].thread, nullptr) == 0);
        }
    } else {
        status_ignore(status_fail(msg, s.code, "out of memory"));
    }
    for (unsigned i = 0; i < made; i++) {
        if (status_is_ok(s) && !status_is_ok(lanes[i].status)) {
            s = status_fail(msg, lanes[i].status.code, "%s", lanes[i].msg.text);
        }
        lane_close(&lanes[i]);
    }
    return s;
}

/* ---- Getting ---- */

void snapshot_content_close(struct snapshot_content *c)
{
    cleanup_close(&c->memory_fd);
    buffer_close(&c->state);
    mem_free(c->ranges);
    *c = SNAPSHOT_CONTENT_NONE;
}

/* An empty memory file of the right length, and room for the state. */
static struct status content_make(const struct snapshot_info *info, struct snapshot_content *out,
                                  struct errmsg *msg)
{
    out->memory_fd = memfd_create("skep-snapshot", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (out->memory_fd < 0 || ftruncate(out->memory_fd, (off_t)info->memory_bytes) != 0) {
        return status_fail(msg, status_from_errno(errno), "create a memory file: %s",
                           strerror(errno));
    }
    if (!status_is_ok(buffer_reserve(&out->state, info->state_bytes))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if (info->state_bytes > 0) {
        memset(out->state.data, 0, info->state_bytes); /* Chunks of zeros are not stored. */
    }
    out->state.size = info->state_bytes;
    return status_ok();
}

static struct status content_seal(const struct snapshot_content *c, struct errmsg *msg)
{
    const int seals = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE | F_SEAL_SEAL;
    return fcntl(c->memory_fd, F_ADD_SEALS, seals) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "seal the memory file: %s", strerror(errno));
}

struct status snapshot_store_get(struct snapshot_store *s, const struct digest *name,
                                 const atomic_bool *cancel, struct snapshot_content *out,
                                 struct errmsg *msg)
{
    struct snapshot_reading r;
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    TRY(reading_begin(s, name, &r, msg));
    struct status st = content_make(&r.manifest.info, &c, msg);
    if (status_is_ok(st)) {
        struct opening o = {
            .reading = &r, .cancel = cancel, .state = c.state.data, .memory_fd = c.memory_fd};
        st = opening_run(&o, msg);
    }
    st = status_is_ok(st) ? content_seal(&c, msg) : st;
    if (status_is_ok(st)) {
        reading_ranges(&r, &c.ranges, &c.ranges_count);
    }
    reading_end(&r, status_is_ok(st));
    if (!status_is_ok(st)) {
        snapshot_content_close(&c);
        return st;
    }
    *out = c;
    return st;
}

struct status snapshot_store_verify(struct snapshot_store *s, const struct digest *name,
                                    const atomic_bool *cancel, struct errmsg *msg)
{
    struct snapshot_reading r;
    TRY(reading_begin(s, name, &r, msg));
    struct opening o = {.reading = &r, .cancel = cancel, .memory_fd = -1};
    struct status st = opening_run(&o, msg);
    reading_end(&r, false);
    return st;
}
