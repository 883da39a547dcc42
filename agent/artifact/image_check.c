#include "agent/artifact/image_check.h"

#include "agent/artifact/image_file.h"
#include "agent/artifact/image_sharing.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/layer_image.h"
#include "common/mem.h"
#include "common/store/image_name.h"

#include <sys/stat.h>

enum { SLICE_BYTES = 16 << 20 };

struct image_check_step {
    struct image_check *check;
    const char *folder;
    const struct digest *image;
    uint64_t bytes;
    int fd;
    struct buffer data;
    struct errmsg *msg;
};

static int file_open(const struct image_check_step *s, const char *suffix)
{
    char path[IMAGE_FILE_PATH_BYTES];
    image_file_path(s->folder, s->image, suffix, path);
    return open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
}

static struct status damaged(const struct image_check_step *s)
{
    return status_fail(s->msg, STATUS_CORRUPT, "the file has the wrong digest");
}

static void pass_begin(struct image_check *c, enum image_check_pass pass)
{
    image_check_close(c);
    c->pass = pass;
}

/* CORRUPT if the check's map does not give the image's digest. */
static struct status map_verify(const struct image_check_step *s)
{
    struct digest name;
    TRY(image_map_finish(&s->check->map));
    TRY(image_name_of_map(&s->check->map, &name));
    return status_of(digest_compare(&name, s->image) == 0 ? STATUS_OK : STATUS_CORRUPT);
}

/* CORRUPT also if the file is missing, or belongs to an image that is named by its file. */
static struct status map_load(const struct image_check_step *s)
{
    struct image_map *m = &s->check->map;
    struct stat st;
    AUTO_CLOSE int fd = file_open(s, "chunks");
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_of(STATUS_CORRUPT);
    }
    const size_t count = (size_t)st.st_size / sizeof *m->chunks, size = count * sizeof *m->chunks;
    if (count == 0 || count > IMAGE_CONTENT_CHUNKS_MAX) {
        return status_of(STATUS_CORRUPT);
    }
    *m = (struct image_map){s->bytes, true, mem_alloc(size), (uint32_t)count};
    if (m->chunks == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    if (file_read(fd, m->chunks, size) != (ssize_t)size) {
        return status_of(STATUS_CORRUPT);
    }
    return map_verify(s);
}

static struct status first_pass_choose(const struct image_check_step *s)
{
    const struct status loaded = map_load(s);
    if (loaded.code == STATUS_CORRUPT) {
        pass_begin(s->check, IMAGE_CHECK_FILE);
        return status_ok();
    }
    TRY(loaded);
    s->check->pass = IMAGE_CHECK_CHUNKS;
    return status_ok();
}

/* Reads up to `size` bytes at the check's offset. */
static struct status piece_read(struct image_check_step *s, uint64_t size, struct bytes *out)
{
    const uint64_t offset = s->check->offset, left = s->bytes - offset;
    TRY(file_range_read(s->fd, offset, (size_t)(left < size ? left : size), &s->data, "the file",
                        s->msg));
    *out = bytes_of(s->data.data, s->data.size);
    return status_ok();
}

static struct status chunk_compare(struct image_check_step *s)
{
    struct image_check *c = s->check;
    const struct image_chunk *chunk = &c->map.chunks[c->index++];
    struct bytes data;
    struct digest actual;
    TRY(piece_read(s, chunk->size, &data));
    TRY(digest_of(&data, 1, &actual));
    if (digest_compare(&actual, &chunk->digest) != 0) {
        return damaged(s);
    }
    c->offset += chunk->size;
    if (c->index == c->map.count) {
        pass_begin(c, IMAGE_CHECK_PASSED);
    }
    return status_ok();
}

static struct status cut_begin(const struct image_check_step *s)
{
    struct image_check *c = s->check;
    pass_begin(c, IMAGE_CHECK_CUT);
    c->cuts_evenly = layer_image_is(s->fd);
    const uint64_t smallest = c->cuts_evenly ? IMAGE_CHUNK_BYTES : IMAGE_CONTENT_BYTES_MIN;
    c->map = (struct image_map){.bytes = s->bytes, .by_content = true};
    c->map.chunks = mem_zalloc((size_t)(s->bytes / smallest) + 1, sizeof *c->map.chunks);
    return status_of(c->map.chunks != nullptr ? STATUS_OK : STATUS_NOMEM);
}

static struct status file_hash(struct image_check_step *s)
{
    struct image_check *c = s->check;
    struct bytes data;
    struct digest actual;
    TRY(piece_read(s, IMAGE_CHUNK_BYTES, &data));
    TRY(digester_add(&c->whole, data));
    c->offset += data.size;
    if (c->offset < s->bytes) {
        return status_ok();
    }
    TRY(digester_finish(&c->whole, &actual));
    if (digest_compare(&actual, s->image) != 0) {
        return cut_begin(s);
    }
    pass_begin(c, IMAGE_CHECK_PASSED);
    return status_ok();
}

static struct status chunk_cut(struct image_check_step *s)
{
    struct image_check *c = s->check;
    struct bytes data;
    if (c->map.count == IMAGE_CONTENT_CHUNKS_MAX) {
        return damaged(s);
    }
    TRY(piece_read(s, IMAGE_CHUNK_BYTES, &data));
    if (!c->cuts_evenly) {
        data.size = image_content_cut(data);
    }
    struct image_chunk *chunk = &c->map.chunks[c->map.count++];
    chunk->size = data.size;
    TRY(digest_of(&data, 1, &chunk->digest));
    c->offset += data.size;
    if (c->offset < s->bytes) {
        return status_ok();
    }
    const struct status verified = map_verify(s);
    if (verified.code == STATUS_CORRUPT) {
        return damaged(s);
    }
    TRY(verified);
    image_sharing_offer(s->folder, s->image, &c->map);
    pass_begin(c, IMAGE_CHECK_PASSED);
    return status_ok();
}

static struct status slice_read(struct image_check_step *s)
{
    static struct status (*const advance[])(struct image_check_step *s) = {
        [IMAGE_CHECK_CHUNKS] = chunk_compare,
        [IMAGE_CHECK_FILE] = file_hash,
        [IMAGE_CHECK_CUT] = chunk_cut};
    struct image_check *c = s->check;
    if (c->pass == IMAGE_CHECK_NEW) {
        TRY(first_pass_choose(s));
    }
    const enum image_check_pass pass = c->pass;
    const uint64_t from = c->offset;
    while (c->pass == pass && c->offset < from + SLICE_BYTES) {
        TRY(advance[pass](s));
    }
    if (from > 0) {
        const uint64_t to = c->pass == pass ? c->offset : s->bytes;
        (void)posix_fadvise(s->fd, (off_t)from, (off_t)(to - from), POSIX_FADV_DONTNEED);
    }
    return status_ok();
}

struct status image_check_step(struct image_check *c, const char *folder,
                               const struct digest *image, uint64_t bytes, struct errmsg *msg)
{
    CHECK(c->pass != IMAGE_CHECK_PASSED);
    struct image_check_step s = {
        .check = c, .folder = folder, .image = image, .bytes = bytes, .msg = msg};
    AUTO_CLOSE int fd = file_open(&s, "erofs");
    if (fd < 0) {
        return file_error(msg, "open", "the file");
    }
    s.fd = fd;
    const struct status status = slice_read(&s);
    buffer_close(&s.data);
    return status;
}

struct status image_check_all(const char *folder, const struct digest *image, uint64_t bytes,
                              struct errmsg *msg)
{
    struct image_check c = {.pass = IMAGE_CHECK_NEW};
    struct status s = status_ok();
    while (status_is_ok(s) && c.pass != IMAGE_CHECK_PASSED) {
        s = image_check_step(&c, folder, image, bytes, msg);
    }
    image_check_close(&c);
    return s;
}

void image_check_close(struct image_check *c)
{
    digester_close(&c->whole);
    image_map_close(&c->map);
    *c = (struct image_check){.pass = IMAGE_CHECK_NEW};
}
