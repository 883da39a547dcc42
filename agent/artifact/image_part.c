#include "agent/artifact/image_part.h"

#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/image_file.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/mem.h"

enum { FLUSH_BYTES = 16 << 20 }; /* written between two flushes */

void image_part_init(struct image_part *p, const char *folder, const char *disk,
                     const struct digest *id)
{
    *p = (struct image_part){.folder = folder, .disk = disk, .id = *id, .reserve_fd = -1};
    CHECK(pthread_mutex_init(&p->reserve_lock, nullptr) == 0);
}

void image_part_close(struct image_part *p)
{
    image_map_close(&p->map);
    image_sharing_close(&p->sharing);
    mem_free((void *)p->has);
    cleanup_close(&p->reserve_fd);
    CHECK(pthread_mutex_destroy(&p->reserve_lock) == 0);
}

/* A vault's file is sparse, so the part file's own allocation keeps nothing from other fetches and
 * programs, and a write that then finds the disk full would make the vault read-only. */
static struct status space_reserve(struct image_part *p, struct errmsg *msg)
{
    p->reserved_bytes = p->map.bytes - image_file_part_written(p->folder, &p->id);
    if (p->disk == nullptr || p->reserved_bytes == 0) {
        return status_ok();
    }
    return ephemeral_fs_reserve(p->disk, p->reserved_bytes, &p->reserve_fd, msg);
}

/* Gives back the space for that chunk and all before it. */
static void space_release(struct image_part *p, const struct image_chunk *last)
{
    const uint64_t rest = p->map.bytes - last->offset - last->size;
    CHECK(pthread_mutex_lock(&p->reserve_lock) == 0);
    if (p->reserve_fd >= 0 && rest < p->reserved_bytes &&
        ftruncate(p->reserve_fd, (off_t)rest) == 0) {
        p->reserved_bytes = rest;
    }
    CHECK(pthread_mutex_unlock(&p->reserve_lock) == 0);
}

struct status image_part_prepare(struct image_part *p, struct errmsg *msg)
{
    p->has = mem_zalloc(p->map.count, sizeof *p->has);
    if (p->has == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    TRY(image_file_prepare(p->folder, &p->id, p->map.bytes, &p->is_resumed, msg));
    TRY(space_reserve(p, msg));
    TRY(image_sharing_find(p->folder, &p->map, &p->sharing));
    p->is_prepared = true;
    return status_ok();
}

static void chunk_note(struct image_part *p, uint32_t index)
{
    CHECK(!p->has[index]);
    p->has[index] = true;
    p->bytes += p->map.chunks[index].size;
}

struct status image_part_put(struct image_part *p, uint32_t index, struct bytes data,
                             struct errmsg *msg)
{
    CHECK(p->is_prepared && index < p->map.count);
    if (p->disk != nullptr) {
        TRY(ephemeral_fs_room(p->disk, 0, msg));
    }
    TRY(image_file_put(p->folder, &p->id, &p->map.chunks[index], data, msg));
    chunk_note(p, index);
    const uint64_t before = atomic_fetch_add(&p->written_bytes, data.size);
    if (before / FLUSH_BYTES == (before + data.size) / FLUSH_BYTES) {
        return status_ok();
    }
    return image_file_flush(p->folder, &p->id, msg);
}

/* A chunk that cannot be read, or has other bytes, stays missing. */
static struct status chunk_reuse(struct image_part *p, uint32_t index, struct buffer *scratch,
                                 struct errmsg *msg)
{
    const struct image_chunk *c = &p->map.chunks[index];
    if (p->is_resumed && image_file_part_has(p->folder, &p->id, c, scratch)) {
        chunk_note(p, index);
        return status_ok();
    }
    const struct image_origin *from = &p->sharing.origins[index];
    if (from->image == 0) {
        return status_ok();
    }
    const struct digest *other = &p->sharing.images.items[from->image - 1];
    if (!status_is_ok(image_file_read(p->folder, other, from->offset, (size_t)c->size, scratch))) {
        return status_ok();
    }
    const struct status put = image_part_put(p, index, bytes_of(scratch->data, scratch->size), msg);
    return put.code == STATUS_CORRUPT ? status_ok() : put;
}

struct status image_part_reuse(struct image_part *p, uint32_t first, uint32_t end,
                               struct buffer *scratch, struct errmsg *msg)
{
    CHECK(p->is_prepared && first < end && end <= p->map.count);
    space_release(p, &p->map.chunks[end - 1]);
    for (uint32_t index = first; index < end; index++) {
        TRY(chunk_reuse(p, index, scratch, msg));
        p->reused += p->has[index];
    }
    return status_ok();
}

bool image_part_is_complete(const struct image_part *p)
{
    return p->is_prepared && p->bytes == p->map.bytes;
}

struct status image_part_finish(struct image_part *p, struct errmsg *msg)
{
    CHECK(image_part_is_complete(p));
    TRY(image_file_finish(p->folder, &p->id, msg));
    image_sharing_offer(p->folder, &p->id, &p->map);
    return status_ok();
}
