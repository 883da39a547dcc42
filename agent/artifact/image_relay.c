#include "agent/artifact/image_relay.h"

#include "agent/artifact/image_file.h"
#include "common/check.h"

#include <poll.h>
#include <utlist.h>

/* Looking this often costs less than waking every waiting lane for every chunk. */
enum { LOOK_MS = 4 };

static void lock(struct image_relay *r)
{
    CHECK(pthread_mutex_lock(&r->lock) == 0);
}

static void unlock(struct image_relay *r)
{
    CHECK(pthread_mutex_unlock(&r->lock) == 0);
}

void image_relay_init(struct image_relay *r, const char *folder)
{
    *r = (struct image_relay){.folder = folder};
    CHECK(pthread_mutex_init(&r->lock, nullptr) == 0);
}

void image_relay_close(struct image_relay *r)
{
    CHECK(r->parts == nullptr);
    CHECK(pthread_mutex_destroy(&r->lock) == 0);
}

void image_relay_move(struct image_relay *r, const char *folder)
{
    lock(r);
    r->folder = folder;
    unlock(r);
}

void image_relay_add(struct image_relay *r, struct image_part *part)
{
    lock(r);
    DL_APPEND(r->parts, part);
    unlock(r);
}

void image_relay_remove(struct image_relay *r, struct image_part *part)
{
    lock(r);
    DL_DELETE(r->parts, part);
    unlock(r);
}

/* Where a requested chunk is at this moment. */
struct whereabouts {
    enum { IN_COMPLETE_FILE, IN_PART_FILE, ON_ITS_WAY, NOWHERE } place;
    enum lane_wait wait; /* ON_ITS_WAY */
    const char *folder;
};

static void part_locate(const struct image_part *part, const struct lane_request *request,
                        struct whereabouts *w)
{
    w->place = ON_ITS_WAY;
    w->wait = part->waits_for_source ? LANE_WAIT_SOURCE : LANE_WAIT_OWN;
    if (!part->is_prepared) {
        return;
    }
    if (request->offset >= part->map.bytes) {
        w->place = NOWHERE;
        return;
    }
    const uint32_t index = image_map_find(&part->map, request->offset);
    const struct image_chunk *chunk = &part->map.chunks[index];
    if (chunk->offset != request->offset || chunk->size != request->size) {
        w->place = NOWHERE;
    } else if (part->has[index]) {
        w->place = IN_PART_FILE;
    }
}

static struct whereabouts chunk_locate(struct image_relay *r, const struct lane_request *request)
{
    lock(r);
    struct whereabouts w = {.place = IN_COMPLETE_FILE, .folder = r->folder};
    for (const struct image_part *part = r->parts; part != nullptr; part = part->next) {
        if (digest_compare(&part->id, &request->owner) == 0) {
            part_locate(part, request, &w);
        }
    }
    unlock(r);
    return w;
}

static struct status chunk_read(const struct whereabouts *w, const struct lane_request *request,
                                struct buffer *out)
{
    if (w->place == NOWHERE) {
        return status_of(STATUS_INVALID);
    }
    if (w->place == IN_PART_FILE) {
        const struct status s =
            image_file_part_read(w->folder, &request->owner, request->offset, request->size, out);
        if (s.code != STATUS_NOT_FOUND) { /* Otherwise the fetch has just renamed the file. */
            return s;
        }
    }
    return image_file_read(w->folder, &request->owner, request->offset, request->size, out);
}

struct status image_relay_answer(struct image_relay *r, struct lane *l,
                                 const struct lane_request *request, struct buffer *scratch)
{
    const struct bytes nothing = bytes_of(nullptr, 0);
    enum lane_wait wait = LANE_WAIT_NONE;
    struct whereabouts w = chunk_locate(r, request);
    /* The loop ends with the fetch, or with the lane. */
    for (unsigned looks = 1; w.place == ON_ITS_WAY; looks++) {
        wait = w.wait;
        if (looks % (IMAGE_RELAY_PATIENCE_MS / LOOK_MS) == 0) {
            TRY(lane_answer_write(l, STATUS_UNAVAILABLE, wait, nothing, nullptr));
        }
        (void)poll(nullptr, 0, LOOK_MS);
        w = chunk_locate(r, request);
    }
    const struct status read = chunk_read(&w, request, scratch);
    if (!status_is_ok(read)) {
        const enum status_code code = read.code == STATUS_UNAVAILABLE ? STATUS_IO : read.code;
        return lane_answer_write(l, code, wait, nothing, nullptr);
    }
    return lane_answer_write(l, STATUS_OK, wait, bytes_of(scratch->data, scratch->size), nullptr);
}
