#include "scheduler/server/archive/backup_chunks.h"

#include "scheduler/server/deploy/chunk_service.h"
#include "scheduler/server/deploy/image_chunks.h"

#include <string.h>

/* A change of the groups' sizes makes the next backup upload everything again. */
enum { GROUP_CHUNKS_MEAN = 64, GROUP_CHUNKS_MAX = 128, SLOTS_MIN = 1024 };

enum fate { FATE_NONE, FATE_TAKEN, FATE_LOST };

/* A hash table with open addressing, because a cluster may have millions of chunks. */
struct backup_chunk_slot {
    struct digest digest;
    uint8_t fate;
};

struct backup_chunks_walk {
    struct backup_chunks *c;
    struct backup_chunk_slot *slots;
    size_t slots_count, used;
    struct digests named, group, missing;
    struct buffer chunk, object;
    struct errmsg *msg;
};

/* Returns the digest's slot, or the free slot where it belongs. */
static struct backup_chunk_slot *slot_find(const struct backup_chunks_walk *w,
                                           const struct digest *d)
{
    size_t at;
    memcpy(&at, d->v, sizeof at);
    for (;; at++) {
        struct backup_chunk_slot *s = &w->slots[at % w->slots_count];
        if (s->fate == FATE_NONE || digest_compare(&s->digest, d) == 0) {
            return s;
        }
    }
}

static struct status slot_reserve(struct backup_chunks_walk *w)
{
    struct backup_chunk_slot *old = w->slots;
    const size_t count = w->slots_count;
    if (4 * w->used < 3 * count) {
        return status_ok();
    }
    struct backup_chunk_slot *slots = mem_zalloc(2 * count + SLOTS_MIN, sizeof *slots);
    if (slots == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    w->slots = slots;
    w->slots_count = 2 * count + SLOTS_MIN;
    for (size_t i = 0; i < count; i++) {
        if (old[i].fate != FATE_NONE) {
            *slot_find(w, &old[i].digest) = old[i];
        }
    }
    mem_free(old);
    return status_ok();
}

static bool is_unreadable(struct status s)
{
    return s.code == STATUS_NOT_FOUND || s.code == STATUS_CORRUPT || s.code == STATUS_IO;
}

/* ---- Groups ---- */

/* Writes the chunk if it is readable, and records its fate. */
static struct status chunk_write(struct backup_chunks_walk *w, struct backup_writer *to,
                                 const struct digest *d)
{
    if (atomic_load(w->c->canceled)) {
        return status_fail(w->msg, STATUS_CANCELED, "the backup was canceled");
    }
    const struct status s = chunk_store_read(w->c->store, d, &w->chunk, w->msg);
    slot_find(w, d)->fate = is_unreadable(s) ? FATE_LOST : FATE_TAKEN;
    if (!status_is_ok(s)) {
        return is_unreadable(s) ? status_ok() : s;
    }
    return backup_writer_data(to, BACKUP_CHUNK, d, bytes_of(w->chunk.data, w->chunk.size), w->msg);
}

/* Writes the group's chunks, and removes the lost chunks from the group. */
static struct status group_write(struct backup_chunks_walk *w, struct backup_writer *to)
{
    w->missing.count = 0;
    for (size_t i = 0; i < w->group.count; i++) {
        const struct digest *d = &w->group.items[i];
        TRY(chunk_write(w, to, d));
        TRY(slot_find(w, d)->fate == FATE_LOST ? digests_add(&w->missing, d) : status_ok());
    }
    if (w->missing.count == 0) {
        return status_ok();
    }
    TRY(w->c->await(w->c->data, &w->missing, w->msg));
    for (size_t i = 0; i < w->missing.count; i++) {
        TRY(chunk_write(w, to, &w->missing.items[i]));
    }
    size_t kept = 0;
    for (size_t i = 0; i < w->group.count; i++) {
        if (slot_find(w, &w->group.items[i])->fate != FATE_LOST) {
            w->group.items[kept++] = w->group.items[i];
        }
    }
    w->group.count = kept;
    return status_ok();
}

/* The key hides from the target's readers whether an object has content that they know. */
static struct status group_reuse(struct backup_chunks_walk *w, struct seal_key *id, bool *reused)
{
    const struct bytes digests = bytes_of(w->group.items, w->group.count * sizeof(struct digest));
    struct digest all;
    TRY(digest_of(&digests, 1, &all));
    TRY(seal_derive(w->c->key, "backup object", bytes_of(all.v, DIGEST_BYTES), id));
    return object_run_reuse(w->c->run, id->v, reused, w->msg);
}

static struct status group_store(struct backup_chunks_walk *w)
{
    struct seal_key id;
    bool reused = false;
    TRY(group_reuse(w, &id, &reused));
    if (reused) {
        return status_ok();
    }
    struct backup_writer *to = nullptr;
    const size_t count = w->group.count;
    w->object.size = 0;
    TRY(backup_writer_open(&to, backup_sink_buffer(&w->object), nullptr, w->c->seal, w->msg));
    const struct status s = group_write(w, to);
    backup_writer_close(to);
    TRY(s);
    if (w->group.count < count) { /* An object that is due for renewal may have the only copy. */
        TRY(object_run_rescue(w->c->run, id.v, &reused, w->msg));
    }
    if (reused) {
        for (size_t i = 0; i < w->missing.count; i++) {
            slot_find(w, &w->missing.items[i])->fate = FATE_TAKEN;
        }
        return status_ok();
    }
    TRY(group_reuse(w, &id, &reused)); /* Without its lost chunks, the group has another ID. */
    if (reused || w->group.count == 0) {
        return status_ok();
    }
    w->c->uploaded_bytes += w->object.size;
    return object_run_put(w->c->run, id.v, bytes_of(w->object.data, w->object.size), w->msg);
}

static struct status group_end(struct backup_chunks_walk *w)
{
    if (w->group.count > 0) {
        TRY(w->c->run != nullptr ? group_store(w) : group_write(w, w->c->file));
    }
    w->group.count = 0;
    return status_ok();
}

static struct status group_add(struct backup_chunks_walk *w, const struct digest *d)
{
    TRY(slot_reserve(w));
    struct backup_chunk_slot *slot = slot_find(w, d);
    if (slot->fate != FATE_NONE) {
        return status_ok();
    }
    *slot = (struct backup_chunk_slot){.digest = *d, .fate = FATE_TAKEN};
    w->used++;
    TRY(digests_add(&w->group, d));
    const bool last =
        d->v[DIGEST_BYTES - 1] % GROUP_CHUNKS_MEAN == 0 || w->group.count == GROUP_CHUNKS_MAX;
    return last ? group_end(w) : status_ok();
}

/* ---- Revisions and images ---- */

/* If a chunk list is lost, only the image's lists are named. */
static struct status image_list(struct backup_chunks_walk *w, const struct image_spec *image,
                                bool *complete)
{
    struct image_map map;
    struct digest last;
    TRY(image_list_digests(image, &w->named));
    struct status s = image_map_read(w->c->store, image_spec_stored(image), &map, &last, w->msg);
    if (is_unreadable(s)) {
        TRY(w->c->await(w->c->data, &w->named, w->msg));
        s = image_map_read(w->c->store, image_spec_stored(image), &map, &last, w->msg);
    }
    if (is_unreadable(s) || s.code == STATUS_INVALID) {
        *complete = false;
        return status_ok();
    }
    TRY(s);
    s = image_map_digests(&map, &w->named);
    image_map_close(&map);
    return s;
}

static struct status owner_write(struct backup_chunks_walk *w, const struct chunk_owner *o)
{
    if (o->image != nullptr && w->c->without_images) {
        return w->c->incomplete(w->c->data, o->name, w->msg);
    }
    bool complete = true;
    w->named.count = 0;
    for (size_t i = 0; i < o->code.size / DIGEST_BYTES; i++) {
        TRY(digests_add(&w->named, digest_at(o->code, i)));
    }
    TRY(o->image != nullptr ? image_list(w, o->image, &complete) : status_ok());
    for (size_t i = 0; i < w->named.count; i++) {
        TRY(group_add(w, &w->named.items[i]));
    }
    TRY(group_end(w));
    for (size_t i = 0; i < w->named.count && complete; i++) {
        complete = slot_find(w, &w->named.items[i])->fate != FATE_LOST;
    }
    return complete ? status_ok() : w->c->incomplete(w->c->data, o->name, w->msg);
}

/* The oldest version of an image comes first, so that a new version leaves its groups unchanged. */
struct status backup_chunks_write(struct backup_chunks *c, struct errmsg *msg)
{
    struct backup_chunks_walk w = {.c = c, .msg = msg};
    size_t count = 0, left = 0;
    for (const struct chunk_owner *o = c->owners; o != nullptr; o = o->next) {
        count++;
    }
    struct chunk_owner *stack = mem_zalloc(count + 1, sizeof *stack);
    struct status s = status_of(stack == nullptr ? STATUS_NOMEM : STATUS_OK);
    for (const struct chunk_owner *o = c->owners; o != nullptr && stack != nullptr; o = o->next) {
        stack[left++] = *o;
    }
    while (left > 0 && status_is_ok(s)) {
        s = owner_write(&w, &stack[--left]);
        s = status_is_ok(s) ? s : status_prefix(msg, s, "%s", stack[left].name);
    }
    mem_free(stack);
    mem_free(w.slots);
    digests_close(&w.named);
    digests_close(&w.group);
    digests_close(&w.missing);
    buffer_close(&w.chunk);
    buffer_close(&w.object);
    return s.code == STATUS_NOMEM ? status_fail(msg, s.code, "out of memory") : s;
}
