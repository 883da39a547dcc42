/* The file: a header, then ring_bytes of ring. The byte with offset o lies at o % ring_bytes.
 *
 *     plain   "skeplog1" | ring_bytes u64 | reserved u64 | end u64                     | 32 zeros
 *     sealed  "skeplog2" | ring_bytes u64 | reserved u64 | end u64 | hole from, until u64
 *             | check 16 | note 64
 *
 * Sealed bytes are XORed with ChaCha20's stream (nonce 0) at their offset, which only grows: no
 * part of the stream is used twice. The check is the beginning of another stream (nonce 1) of the
 * key.
 *
 * The writer announces before it overwrites (`reserved`) and publishes after (`end`); a reader
 * takes `end`, copies, and then looks at `reserved` again: what may have been overwritten meanwhile
 * is dropped from the copy's front and counted as missed.
 *
 * The times: LOGRING_MARKS_MAX places of a struct logring_mark, filled round and round. Behind them
 * may stand the floor, a u64: the bytes before that offset were erased. The writer knows nothing of
 * it. */
#include "agent/cell/common/logring.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/hex.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <nettle/chacha.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MAGIC_BYTES = 8,
    PLAIN_HEAD_BYTES = 64,
    SEALED_HEAD_BYTES = 128,
    CHECK_BYTES = 16,
    HEADER_TRIES_MAX = 8,
    PIECE_BYTES = 16 << 10, /* of text, sealed at a time */
};
static const char magic_plain[] = "skeplog1";
static const char magic_sealed[] = "skeplog2";

struct logring_header {
    char magic[MAGIC_BYTES];
    uint64_t ring_bytes;
    uint64_t reserved;
    uint64_t end;
    struct logring_hole hole;
};
static_assert(sizeof(struct logring_header) <= PLAIN_HEAD_BYTES, "the header has its place");

/* Follows the header of a sealed ring. Only logring_replace_note changes it. */
struct lock {
    uint8_t check[CHECK_BYTES];
    uint8_t note[LOGRING_NOTE_BYTES];
};
static_assert(sizeof(struct logring_header) + sizeof(struct lock) == SEALED_HEAD_BYTES,
              "without a gap");

/* ---- The cipher ---- */

/* XORs with the key's stream of that nonce, from offset on. to may be from. */
static void stream_xor(const uint8_t key[LOGRING_KEY_BYTES], uint64_t nonce, uint64_t offset,
                       uint8_t *to, const uint8_t *from, size_t size)
{
    struct chacha_ctx c;
    uint8_t nonce_bytes[CHACHA_NONCE_SIZE];
    uint8_t counter_bytes[CHACHA_COUNTER_SIZE];
    uint64_t little = htole64(nonce);
    memcpy(nonce_bytes, &little, sizeof nonce_bytes);
    little = htole64(offset / CHACHA_BLOCK_SIZE);
    memcpy(counter_bytes, &little, sizeof counter_bytes);
    chacha_set_key(&c, key);
    chacha_set_nonce(&c, nonce_bytes);
    chacha_set_counter(&c, counter_bytes);
    size_t skip = offset % CHACHA_BLOCK_SIZE;
    if (skip > 0) { /* The cipher begins with whole blocks. */
        uint8_t block[CHACHA_BLOCK_SIZE] = {};
        size_t first = size < sizeof block - skip ? size : sizeof block - skip;
        memcpy(block + skip, from, first);
        chacha_crypt(&c, sizeof block, block, block);
        memcpy(to, block + skip, first);
        to += first;
        from += first;
        size -= first;
    }
    chacha_crypt(&c, size, to, from);
    explicit_bzero(&c, sizeof c);
}

static void check_of(const uint8_t key[LOGRING_KEY_BYTES], uint8_t out[CHECK_BYTES])
{
    memset(out, 0, CHECK_BYTES);
    stream_xor(key, 1, 0, out, out, CHECK_BYTES);
}

void logring_seal_format(const struct logring_seal *seal, char out[LOGRING_SEAL_TEXT_BYTES])
{
    static_assert(2 * sizeof *seal + 1 == LOGRING_SEAL_TEXT_BYTES, "two digits a byte");
    hex_format(bytes_of(seal, sizeof *seal), out);
}

struct status logring_seal_parse(const char *text, struct logring_seal *out)
{
    struct logring_seal seal;
    if (strnlen(text, LOGRING_SEAL_TEXT_BYTES) != LOGRING_SEAL_TEXT_BYTES - 1 ||
        !hex_parse(text, (uint8_t *)&seal, sizeof seal, nullptr)) {
        return status_of(STATUS_INVALID);
    }
    *out = seal;
    return status_ok();
}

/* ---- The header ---- */

static bool size_is_valid(uint64_t bytes)
{
    return bytes >= LOGRING_BYTES_MIN && bytes <= LOGRING_BYTES_MAX && (bytes & (bytes - 1)) == 0;
}

static bool header_is_sealed(const struct logring_header *h)
{
    return memcmp(h->magic, magic_sealed, sizeof h->magic) == 0;
}

static bool header_is_valid(const struct logring_header *h)
{
    return (header_is_sealed(h) || memcmp(h->magic, magic_plain, sizeof h->magic) == 0) &&
           size_is_valid(h->ring_bytes) && h->end <= h->reserved &&
           h->reserved - h->end <= h->ring_bytes && h->reserved <= UINT64_MAX / 2 &&
           h->hole.from <= h->hole.until && h->hole.until <= h->reserved;
}

static uint64_t head_bytes(const struct logring *r)
{
    return r->state == LOGRING_PLAIN ? PLAIN_HEAD_BYTES : SEALED_HEAD_BYTES;
}

static bool header_read(int fd, struct logring_header *out)
{
    return pread(fd, out, sizeof *out, 0) == (ssize_t)sizeof *out;
}

/* Until two reads agree: one read is not atomic against the writer. */
static struct status header_read_stable(int fd, struct logring_header *out)
{
    struct logring_header again;
    for (int i = 0; i < HEADER_TRIES_MAX; i++) {
        if (!header_read(fd, out) || !header_read(fd, &again)) {
            return status_of(STATUS_IO);
        }
        if (memcmp(out, &again, sizeof again) == 0) {
            return status_of(header_is_valid(out) ? STATUS_OK : STATUS_CORRUPT);
        }
    }
    /* A busy writer: `end` of the older read is at worst behind. */
    return status_of(header_is_valid(out) ? STATUS_OK : STATUS_CORRUPT);
}

static bool header_write(const struct logring *r, uint64_t reserved)
{
    struct logring_header h = {
        .ring_bytes = r->ring_bytes, .reserved = reserved, .end = r->end, .hole = r->hole};
    memcpy(h.magic, r->state == LOGRING_PLAIN ? magic_plain : magic_sealed, sizeof h.magic);
    return file_write_at(r->fd, bytes_of(&h, sizeof h), 0);
}

/* ---- Opening ---- */

/* What was written to the stream there is lost, and that part of the stream used up. Of two holes
 * all between them goes, too. */
static void hole_add(struct logring *r, uint64_t until)
{
    uint64_t oldest_kept = r->end > r->ring_bytes ? r->end - r->ring_bytes : 0;
    if (r->hole.until <= oldest_kept) {
        r->hole.from = r->end;
    }
    r->hole.until = until;
    r->end = until;
}

static bool lock_is(int fd, const struct lock *wanted)
{
    struct lock lock;
    return pread(fd, &lock, sizeof lock, sizeof(struct logring_header)) == (ssize_t)sizeof lock &&
           memcmp(&lock, wanted, sizeof lock) == 0;
}

/* Goes on where another writer ended. False: the file is no such ring. */
static bool file_continue(struct logring *r, const struct lock *lock)
{
    struct logring_header h;
    bool sealed = r->state != LOGRING_PLAIN;
    if (!header_read(r->fd, &h) || !header_is_valid(&h) || h.ring_bytes != r->ring_bytes ||
        header_is_sealed(&h) != sealed || (sealed && !lock_is(r->fd, lock))) {
        return false;
    }
    /* A writer that died in a write: its bytes count as written. */
    r->end = sealed ? h.end : h.reserved;
    r->hole = h.hole;
    if (r->end < h.reserved) {
        hole_add(r, h.reserved);
    }
    return true;
}

static bool file_renew(const struct logring *r, const struct lock *lock)
{
    return ftruncate(r->fd, 0) == 0 &&
           ftruncate(r->fd, (off_t)(head_bytes(r) + r->ring_bytes)) == 0 &&
           (r->state == LOGRING_PLAIN ||
            file_write_at(r->fd, bytes_of(lock, sizeof *lock), sizeof(struct logring_header)));
}

/* ---- Times ---- */

enum { MARKS_READ = 256 }; /* at once */

/* -1 when it cannot be opened: a log without times is a log. */
static int times_open(int folder_fd, const char *file, int flags)
{
    char path[PATH_MAX];
    int size = snprintf(path, sizeof path, "%s" LOGRING_TIMES_SUFFIX, file);
    int fd = size > 0 && (size_t)size < sizeof path
                 ? openat(folder_fd, path, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600)
                 : -1;
    struct stat st;
    if (fd >= 0 && (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode))) {
        (void)close(fd);
        fd = -1;
    }
    return fd;
}

/* Returns how many marks lie from the place `at` on, at most MARKS_READ. */
static size_t marks_read(int fd, uint64_t at, struct logring_mark out[MARKS_READ])
{
    if (fd < 0 || at >= LOGRING_MARKS_MAX) {
        return 0;
    }
    ssize_t size = pread(fd, out, MARKS_READ * sizeof *out, (off_t)(at * sizeof *out));
    return size > 0 ? (size_t)size / sizeof *out : 0;
}

static const off_t floor_at = LOGRING_MARKS_MAX * sizeof(struct logring_mark);

static uint64_t floor_read(const struct logring *r)
{
    uint64_t floor;
    return r->times_fd >= 0 &&
                   pread(r->times_fd, &floor, sizeof floor, floor_at) == (ssize_t)sizeof floor
               ? floor
               : 0;
}

/* The next mark goes behind the newest. */
static void marks_continue(struct logring *r)
{
    struct logring_mark some[MARKS_READ];
    uint64_t newest = 0;
    size_t count;
    for (uint64_t at = 0; (count = marks_read(r->times_fd, at, some)) > 0; at += count) {
        for (size_t i = 0; i < count; i++) {
            if (some[i].offset >= newest) {
                newest = some[i].offset;
                r->marks = at + i + 1;
            }
        }
    }
}

static void mark_write(struct logring *r)
{
    uint64_t now_ms = clock_unix_ms(clock_real());
    uint64_t since_ms = now_ms > r->marked_ms ? now_ms - r->marked_ms : r->marked_ms - now_ms;
    if (r->times_fd < 0 || since_ms < LOGRING_MARK_MS) {
        return;
    }
    const struct logring_mark mark = {.offset = r->end, .unix_ms = now_ms};
    uint64_t at = r->marks % LOGRING_MARKS_MAX * sizeof mark;
    if (pwrite(r->times_fd, &mark, sizeof mark, (off_t)at) == (ssize_t)sizeof mark) {
        r->marks++;
        r->marked_ms = now_ms;
    }
}

static int by_offset(const void *a, const void *b)
{
    const struct logring_mark *x = a, *y = b;
    return (x->offset > y->offset) - (x->offset < y->offset);
}

size_t logring_marks(const struct logring *r, uint64_t from, uint64_t until,
                     struct logring_mark *out, size_t max)
{
    struct logring_mark some[MARKS_READ], first = {};
    size_t read, count = 0;
    for (uint64_t at = 0; (read = marks_read(r->times_fd, at, some)) > 0; at += read) {
        for (size_t i = 0; i < read; i++) {
            const struct logring_mark *m = &some[i];
            if (m->offset <= from && m->offset >= first.offset && m->unix_ms != 0) {
                first = *m;
            } else if (m->offset > from && m->offset < until && count + 1 < max) {
                out[count++] = *m;
            }
        }
    }
    if (first.unix_ms != 0 && max > 0) {
        out[count++] = first;
    }
    qsort(out, count, sizeof *out, by_offset);
    return count;
}

/* ---- Making and opening ---- */

struct status logring_create(struct logring *r, int folder_fd, const char *file, uint64_t bytes,
                             const struct logring_seal *seal, struct errmsg *msg)
{
    if (!size_is_valid(bytes)) {
        return status_fail(msg, STATUS_INVALID, "log ring: %llu bytes is not a valid size",
                           (unsigned long long)bytes);
    }
    AUTO_CLOSE int fd =
        openat(folder_fd, file, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", file, strerror(errno));
    }
    if (!S_ISREG(st.st_mode)) {
        return status_fail(msg, STATUS_INVALID, "open %s: not a regular file", file);
    }
    struct logring made = {.fd = fd, .ring_bytes = bytes, .times_fd = -1};
    struct lock lock = {.check = {}};
    if (seal != nullptr) {
        made.state = LOGRING_UNLOCKED;
        memcpy(made.key, seal->key, sizeof made.key);
        memcpy(made.note, seal->note, sizeof made.note);
        check_of(seal->key, lock.check);
        memcpy(lock.note, seal->note, sizeof lock.note);
    }
    bool goes_on = file_continue(&made, &lock);
    if (!goes_on && !file_renew(&made, &lock)) {
        return status_fail(msg, status_from_errno(errno), "size %s: %s", file, strerror(errno));
    }
    if (!header_write(&made, made.end)) {
        return status_fail(msg, status_from_errno(errno), "write %s: %s", file, strerror(errno));
    }
    made.times_fd = times_open(folder_fd, file, O_RDWR | O_CREAT | (goes_on ? 0 : O_TRUNC));
    marks_continue(&made);
    *r = made;
    fd_steal(&fd);
    return status_ok();
}

struct status logring_open(struct logring *r, const char *path, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    struct stat st;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", path, strerror(errno));
    }
    struct logring_header h;
    struct lock lock = {.check = {}};
    if (!S_ISREG(st.st_mode) || !header_read(fd, &h)) {
        return status_fail(msg, STATUS_CORRUPT, "open %s: not a log ring", path);
    }
    struct status s = header_read_stable(fd, &h);
    struct logring made = {.fd = fd, .ring_bytes = h.ring_bytes, .times_fd = -1};
    if (header_is_sealed(&h)) {
        made.state = LOGRING_LOCKED;
        if (pread(fd, &lock, sizeof lock, sizeof h) != (ssize_t)sizeof lock) {
            s = status_of(STATUS_CORRUPT);
        }
        memcpy(made.note, lock.note, sizeof made.note);
    }
    if (!status_is_ok(s) || (uint64_t)st.st_size != head_bytes(&made) + h.ring_bytes) {
        return status_fail(msg, STATUS_CORRUPT, "open %s: not a log ring", path);
    }
    made.times_fd = times_open(AT_FDCWD, path, O_RDONLY);
    *r = made;
    fd_steal(&fd);
    return status_ok();
}

struct status logring_unlock(struct logring *r, const uint8_t *key)
{
    uint8_t expected[CHECK_BYTES], check[CHECK_BYTES];
    CHECK(r->state == LOGRING_LOCKED);
    check_of(key, expected);
    if (pread(r->fd, check, sizeof check, sizeof(struct logring_header)) != (ssize_t)sizeof check ||
        memcmp(check, expected, sizeof check) != 0) {
        return status_of(STATUS_CORRUPT);
    }
    memcpy(r->key, key, sizeof r->key);
    r->state = LOGRING_UNLOCKED;
    return status_ok();
}

struct status logring_replace_note(struct logring *r, const char *path,
                                   const uint8_t note[LOGRING_NOTE_BYTES], struct errmsg *msg)
{
    struct stat st;
    CHECK(r->state == LOGRING_UNLOCKED);
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0 || fstat(fd, &st) != 0 ||
        !file_write_at(fd, bytes_of(note, LOGRING_NOTE_BYTES),
                       sizeof(struct logring_header) + CHECK_BYTES)) {
        return status_fail(msg, status_from_errno(errno), "write %s: %s", path, strerror(errno));
    }
    const struct timespec times[2] = {st.st_atim, st.st_mtim};
    (void)futimens(fd, times);
    memcpy(r->note, note, sizeof r->note);
    return status_ok();
}

void logring_close(struct logring *r)
{
    if (r->ring_bytes != 0) {
        (void)close(r->fd);
        cleanup_close(&r->times_fd);
    }
    explicit_bzero(r, sizeof *r);
}

/* ---- Writing ---- */

/* At the writer's end; the bytes do not go beyond the ring's. */
static bool piece_write(const struct logring *r, uint64_t offset, struct bytes data)
{
    uint64_t at = head_bytes(r) + offset % r->ring_bytes;
    if (r->state == LOGRING_PLAIN) {
        return file_write_at(r->fd, data, at);
    }
    uint8_t sealed[PIECE_BYTES];
    for (size_t done = 0; done < data.size;) {
        size_t size = data.size - done < sizeof sealed ? data.size - done : sizeof sealed;
        stream_xor(r->key, 0, offset + done, sealed, data.data + done, size);
        if (!file_write_at(r->fd, bytes_of(sealed, size), at + done)) {
            return false;
        }
        done += size;
    }
    return true;
}

void logring_write(struct logring *r, struct bytes data)
{
    CHECK(r->ring_bytes != 0);
    if (data.size == 0) {
        return;
    }
    if (data.size > r->ring_bytes) {
        size_t cut = data.size - (size_t)r->ring_bytes;
        r->end += cut; /* Written and overwritten at once. */
        data = bytes_of(data.data + cut, (size_t)r->ring_bytes);
    }
    if (!header_write(r, r->end + data.size)) {
        return;
    }
    mark_write(r);
    atomic_thread_fence(memory_order_seq_cst);
    size_t first = data.size;
    if (first > r->ring_bytes - r->end % r->ring_bytes) {
        first = (size_t)(r->ring_bytes - r->end % r->ring_bytes);
    }
    struct bytes rest = bytes_of(data.data + first, data.size - first);
    if (piece_write(r, r->end, bytes_of(data.data, first)) &&
        piece_write(r, r->end + first, rest)) {
        r->end += data.size;
    } else if (r->state != LOGRING_PLAIN) {
        hole_add(r, r->end + data.size);
    }
    atomic_thread_fence(memory_order_seq_cst);
    (void)header_write(r, r->end);
}

/* ---- Reading ---- */

static uint64_t oldest(const struct logring *r, uint64_t reserved)
{
    return reserved > r->ring_bytes ? reserved - r->ring_bytes : 0;
}

/* The first byte from `from` on that is there, and how many follow it without a gap. */
static uint64_t start_find(const struct logring *r, const struct logring_header *h, uint64_t from,
                           uint64_t *count)
{
    uint64_t start = from < oldest(r, h->reserved) ? oldest(r, h->reserved) : from;
    uint64_t floor = floor_read(r);
    start = start < floor ? floor : start;
    if (start >= h->hole.from && start < h->hole.until) {
        start = h->hole.until;
    }
    start = start > h->end ? h->end : start;
    uint64_t until = start < h->hole.from && h->hole.from < h->end ? h->hole.from : h->end;
    *count = until - start;
    return start;
}

static bool pieces_read(const struct logring *r, uint64_t start, uint8_t *to, size_t size)
{
    uint64_t at = start % r->ring_bytes;
    size_t first = size < r->ring_bytes - at ? size : (size_t)(r->ring_bytes - at);
    return file_read_at(r->fd, to, first, head_bytes(r) + at) == (ssize_t)first &&
           file_read_at(r->fd, to + first, size - first, head_bytes(r)) == (ssize_t)(size - first);
}

struct status logring_read(const struct logring *r, uint64_t *offset, size_t max,
                           struct buffer *out, uint64_t *missed)
{
    CHECK(r->ring_bytes != 0);
    struct logring_header h;
    if (r->state == LOGRING_LOCKED) {
        return status_of(STATUS_DENIED);
    }
    TRY(header_read_stable(r->fd, &h));
    if (h.ring_bytes != r->ring_bytes || header_is_sealed(&h) != (r->state != LOGRING_PLAIN)) {
        return status_of(STATUS_CORRUPT);
    }
    uint64_t from = *offset > h.end ? h.end : *offset;
    uint64_t count = 0;
    uint64_t start = start_find(r, &h, from, &count);
    size_t size = max < count ? max : (size_t)count;
    TRY(buffer_reserve(out, size));
    uint8_t *to = size > 0 ? out->data + out->size : nullptr;
    if (size > 0 && !pieces_read(r, start, to, size)) {
        return status_of(STATUS_IO);
    }
    atomic_thread_fence(memory_order_seq_cst);
    struct logring_header after;
    TRY(header_read_stable(r->fd, &after));
    uint64_t lost = oldest(r, after.reserved) > start ? oldest(r, after.reserved) - start : 0;
    size_t cut = lost < size ? (size_t)lost : size;
    if (cut > 0) {
        memmove(to, to + cut, size - cut);
    }
    if (r->state == LOGRING_UNLOCKED && size > cut) {
        stream_xor(r->key, 0, start + cut, to, to, size - cut);
    }
    out->size += size - cut;
    *missed += start + cut - from;
    *offset = start + size;
    return status_ok();
}

uint64_t logring_end(const struct logring *r)
{
    struct logring_header h;
    return status_is_ok(header_read_stable(r->fd, &h)) ? h.end : 0;
}

/* ---- Forgetting ---- */

bool logring_since(const struct logring *r, uint64_t *unix_ms)
{
    struct logring_header h;
    struct logring_mark first = {.unix_ms = 0};
    uint64_t count = 0;
    if (!status_is_ok(header_read_stable(r->fd, &h))) {
        return false;
    }
    uint64_t start = start_find(r, &h, 0, &count);
    (void)logring_marks(r, start, start, &first, 1);
    *unix_ms = first.unix_ms;
    return count > 0;
}

/* Where the bytes begin that are known to be written then or later. */
static uint64_t young_from(const struct logring *r, uint64_t end, uint64_t unix_ms)
{
    struct logring_mark some[MARKS_READ];
    size_t count;
    for (uint64_t at = 0; (count = marks_read(r->times_fd, at, some)) > 0; at += count) {
        for (size_t i = 0; i < count; i++) {
            end = some[i].unix_ms >= unix_ms && some[i].offset < end ? some[i].offset : end;
        }
    }
    return end;
}

static bool zeros_write(int fd, uint64_t at, uint64_t size)
{
    static const uint8_t zeros[PIECE_BYTES];
    if (size == 0 ||
        fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)at, (off_t)size) == 0) {
        return true;
    }
    for (uint64_t done = 0; done < size; done += sizeof zeros) {
        if (!file_write_at(fd,
                           bytes_of(zeros, size - done < sizeof zeros ? size - done : sizeof zeros),
                           at + done)) {
            return false;
        }
    }
    return true;
}

/* Not what the writer has taken for newer bytes by now. */
static bool erase(const struct logring *r, int fd, uint64_t until)
{
    struct logring_header h;
    if (!status_is_ok(header_read_stable(r->fd, &h))) {
        return false;
    }
    uint64_t from = oldest(r, h.reserved), at = from % r->ring_bytes;
    uint64_t size = until > from ? until - from : 0;
    size = size < r->ring_bytes ? size : r->ring_bytes;
    uint64_t first = size < r->ring_bytes - at ? size : r->ring_bytes - at;
    return zeros_write(fd, head_bytes(r) + at, first) &&
           zeros_write(fd, head_bytes(r), size - first);
}

struct status logring_forget(const struct logring *r, const char *path, uint64_t before_ms,
                             struct errmsg *msg)
{
    uint64_t until = young_from(r, logring_end(r), before_ms);
    if (until <= floor_read(r)) {
        return status_ok();
    }
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    AUTO_CLOSE int times = fd < 0 ? -1 : times_open(AT_FDCWD, path, O_WRONLY | O_CREAT);
    if (fd < 0 || !erase(r, fd, until) || fdatasync(fd) != 0 || times < 0 ||
        !file_write_at(times, bytes_of(&until, sizeof until), (uint64_t)floor_at)) {
        return status_fail(msg, status_from_errno(errno), "erase in %s: %s", path, strerror(errno));
    }
    return status_ok();
}
