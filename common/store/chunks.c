#include "common/store/chunks.h"

#include "common/check.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

void chunk_list_close(struct chunk_list *l)
{
    mem_free(l->digests);
    *l = (struct chunk_list){};
}

static size_t chunks_in(uint64_t bytes)
{
    return (size_t)((bytes + CHUNK_BYTES - 1) / CHUNK_BYTES);
}

/* Room for the digests of so many bytes. */
static struct status list_init(struct chunk_list *l, uint64_t bytes, struct errmsg *msg)
{
    if (bytes > PACKAGE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the package has more than %d MiB",
                           PACKAGE_BYTES_MAX >> 20);
    }
    *l = (struct chunk_list){.count = chunks_in(bytes), .bytes = bytes};
    l->digests = mem_zalloc(l->count, sizeof l->digests[0]);
    return l->digests != nullptr ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
}

struct status chunk_list_of_bytes(struct bytes from, struct chunk_list *out, struct errmsg *msg)
{
    struct chunk_list l;
    TRY(list_init(&l, from.size, msg));
    for (size_t i = 0; i < l.count; i++) {
        size_t at = i * CHUNK_BYTES;
        struct bytes chunk =
            bytes_of(from.data + at, from.size - at < CHUNK_BYTES ? from.size - at : CHUNK_BYTES);
        if (!status_is_ok(digest_of(&chunk, 1, &l.digests[i]))) {
            chunk_list_close(&l);
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
    }
    *out = l;
    return status_ok();
}

struct status chunk_of_package(const struct package *p, size_t index, struct buffer *out,
                               struct errmsg *msg)
{
    CHECK(index < chunks_in(p->size));
    uint64_t at = (uint64_t)index * CHUNK_BYTES;
    size_t size = p->size - at < CHUNK_BYTES ? (size_t)(p->size - at) : CHUNK_BYTES;
    return file_range_read(p->fd, at, size, out, "the package", msg);
}

struct status chunk_list_of_package(const struct package *p, struct chunk_list *out,
                                    struct errmsg *msg)
{
    struct chunk_list l;
    TRY(list_init(&l, p->size, msg));
    struct buffer chunk = {};
    struct status s = status_ok();
    for (size_t i = 0; i < l.count && status_is_ok(s); i++) {
        s = chunk_of_package(p, i, &chunk, msg);
        if (status_is_ok(s)) {
            struct bytes part = bytes_of(chunk.data, chunk.size);
            s = digest_of(&part, 1, &l.digests[i]);
            s = status_is_ok(s) ? s : status_fail(msg, s.code, "out of memory");
        }
    }
    buffer_close(&chunk);
    if (!status_is_ok(s)) {
        chunk_list_close(&l);
        return s;
    }
    *out = l;
    return status_ok();
}
