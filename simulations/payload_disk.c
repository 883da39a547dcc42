#include "simulations/payload_disk.h"

#include "common/hash.h"
#include "simulations/handlers.h"

#include <string.h>

enum {
    WORK_US_MIN = 50,
    WORK_US_MAX = 4000,
    SLOW_WORK_US_MAX = 100000,
    OLD_MS = 20000, /* a payload that was put longer ago may be an orphan */
};

struct disk_file {
    struct digest digest;
    struct buffer data;
    uint64_t put_us;
    bool damaged;
    bool deleted; /* not synced */
    UT_hash_handle hh;
};

/* What a thread was given; it stays until its event has come. */
struct disk_work {
    struct payload_store *disk;
    uv_work_t *req;
    uv_work_cb work;
    uv_after_work_cb after;
    bool over;
    struct disk_work *prev, *next;
};

/* lint: allow second-struct: the simulator implements the opaque type of payload_store.h. */
struct payload_store {
    struct world *world;
    const struct endpoint *process;
    uv_loop_t loop; /* only its `data` is used */
    struct disk_file *files;
    struct disk_work *works;
    uv_async_t *kick;
    bool kicked;
    uint64_t life; /* of the process */
    bool full, ending;
    uint64_t corrupt;
};

struct payload_store *payload_disk_new(struct world *w, const struct endpoint *process)
{
    struct payload_store *d = mem_must(mem_zalloc(1, sizeof *d));
    d->world = w;
    d->process = process;
    d->loop.data = d;
    return d;
}

static void file_free(struct payload_store *d, struct disk_file *f)
{
    HASH_DEL(d->files, f);
    buffer_close(&f->data);
    mem_free(f);
}

void payload_disk_erase(struct payload_store *d)
{
    struct disk_file *f, *next_file;
    HASH_ITER(hh, d->files, f, next_file) {
        file_free(d, f);
    }
}

void payload_disk_free(struct payload_store *d)
{
    payload_disk_erase(d);
    struct disk_work *k, *next;
    DL_FOREACH_SAFE(d->works, k, next) {
        CHECK(k->over);
        mem_free(k);
    }
    mem_free(d);
}

uv_loop_t *payload_disk_loop(struct payload_store *d)
{
    return &d->loop;
}

static struct disk_file *find(const struct payload_store *d, const struct digest *digest)
{
    struct disk_file *f;
    HASH_FIND(hh, d->files, digest, sizeof *digest, f);
    return f == nullptr || f->deleted ? nullptr : f;
}

void payload_disk_each(const struct payload_store *d, void (*fn)(void *data, struct bytes payload),
                       void *data)
{
    for (const struct disk_file *f = d->files; f != nullptr; f = f->hh.next) {
        fn(data, bytes_of(f->data.data, f->data.size));
    }
}

/* ---- Threads ---- */

static void work_do(struct disk_work *k)
{
    k->over = true;
    k->work(k->req);
    k->after(k->req, 0);
}

static void on_work(struct world *w, void *data, uint64_t)
{
    struct disk_work *k = data;
    struct payload_store *d = k->disk;
    if (!k->over && d->process->paused_until_us > world_now(w)) {
        world_at(w, d->process->paused_until_us, on_work, k, 0);
        return;
    }
    if (!k->over) {
        work_do(k);
    }
    DL_DELETE(d->works, k);
    mem_free(k);
}

int sim_queue_work(uv_loop_t *loop, uv_work_t *req, uv_work_cb work, uv_after_work_cb after)
{
    struct payload_store *d = loop->data;
    struct disk_work *k = mem_must(mem_zalloc(1, sizeof *k));
    *k = (struct disk_work){.disk = d, .req = req, .work = work, .after = after};
    DL_APPEND(d->works, k);
    const bool slow = world_has(d->world, FEATURE_SLOW_STORES) && world_chance(d->world, 100);
    world_after(d->world,
                world_between(d->world, WORK_US_MIN, slow ? SLOW_WORK_US_MAX : WORK_US_MAX),
                on_work, k, 0);
    return 0;
}

void payload_disk_end(struct payload_store *d)
{
    struct disk_work *k = d->works;
    d->ending = true;
    while (k != nullptr) {
        if (!k->over) {
            work_do(k);
            k = d->works;
        } else {
            k = k->next;
        }
    }
    d->ending = false;
    d->life++;
    d->kick = nullptr;
    d->kicked = false;
    for (struct disk_file *f = d->files; f != nullptr; f = f->hh.next) {
        f->deleted = f->deleted && world_chance(d->world, 500);
    }
}

/* ---- Waking ---- */

int sim_async_init(uv_loop_t *loop, uv_async_t *async, uv_async_cb cb)
{
    struct payload_store *d = loop->data;
    async->loop = loop;
    async->async_cb = cb;
    d->kick = async;
    return 0;
}

static void on_kick(struct world *w, void *data, uint64_t life)
{
    struct payload_store *d = data;
    if (d->life != life || d->kick == nullptr) {
        return;
    }
    if (d->process->paused_until_us > world_now(w)) {
        world_at(w, d->process->paused_until_us, on_kick, d, life);
        return;
    }
    d->kicked = false;
    d->kick->async_cb(d->kick);
}

int sim_async_send(uv_async_t *async)
{
    struct payload_store *d = async->loop->data;
    if (!d->kicked) {
        d->kicked = true;
        world_after(d->world, 0, on_kick, d, d->life);
    }
    return 0;
}

void sim_close(uv_handle_t *handle, uv_close_cb cb)
{
    struct payload_store *d = handle->loop->data;
    d->kick = nullptr;
    cb(handle);
}

/* ---- Files ---- */

/* What is on its way while the process ends may come too late. */
static bool too_late(const struct payload_store *d)
{
    return d->ending && world_chance(d->world, 500);
}

struct status sim_store_put(struct payload_store *d, const struct digest *digest, struct bytes data,
                            struct errmsg *msg)
{
    struct disk_file *f;
    HASH_FIND(hh, d->files, digest, sizeof *digest, f);
    if (d->full || (world_has(d->world, FEATURE_PARTS) &&
                    sim_store_stats(d).bytes + data.size > HANDLERS_STORE_BYTES)) {
        return status_fail(msg, STATUS_LIMIT, "the payload store is full");
    }
    if (too_late(d)) {
        return status_fail(msg, STATUS_IO, "the process has ended");
    }
    if (f == nullptr) {
        f = mem_must(mem_zalloc(1, sizeof *f));
        f->digest = *digest;
        HASH_ADD(hh, d->files, digest, sizeof f->digest, f);
    }
    f->data.size = 0;
    CHECK(status_is_ok(buffer_append(&f->data, data.data, data.size)));
    f->put_us = world_now(d->world);
    f->damaged = false;
    f->deleted = false;
    return status_ok();
}

struct status sim_store_get(struct payload_store *d, const struct digest *digest,
                            struct buffer *out, struct errmsg *msg)
{
    struct disk_file *f = find(d, digest);
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no such payload");
    }
    if (f->damaged) {
        d->corrupt++;
        file_free(d, f);
        return status_fail(msg, STATUS_CORRUPT, "the payload is damaged");
    }
    out->size = 0;
    return buffer_append(out, f->data.data, f->data.size);
}

bool sim_store_has(const struct payload_store *d, const struct digest *digest)
{
    return find(d, digest) != nullptr;
}

struct status sim_store_delete(struct payload_store *d, const struct digest *digest,
                               struct errmsg *)
{
    struct disk_file *f = find(d, digest);
    if (f != nullptr && !too_late(d)) {
        f->deleted = true;
    }
    return status_ok();
}

struct status sim_store_sync(struct payload_store *d, struct errmsg *)
{
    struct disk_file *f, *next;
    HASH_ITER(hh, d->files, f, next) {
        if (f->deleted) {
            file_free(d, f);
        }
    }
    return status_ok();
}

struct status sim_store_each(struct payload_store *d,
                             bool (*fn)(void *data, const struct digest *digest, uint64_t bytes,
                                        int64_t written_s),
                             void *data, struct errmsg *)
{
    uint64_t now = world_now(d->world);
    for (const struct disk_file *f = d->files; f != nullptr; f = f->hh.next) {
        /* The caller compares with the machine's clock: long ago, or in the future. */
        int64_t written_s = now - f->put_us > OLD_MS * MS_US ? 0 : INT64_MAX;
        if (!f->deleted && !fn(data, &f->digest, f->data.size, written_s)) {
            break;
        }
    }
    return status_ok();
}

struct status sim_store_rename(struct payload_store *, struct errmsg *)
{
    return status_ok();
}

void sim_store_key_names(struct payload_store *)
{
}

struct payload_store_stats sim_store_stats(struct payload_store *d)
{
    struct payload_store_stats stats = {.corrupt = d->corrupt};
    for (const struct disk_file *f = d->files; f != nullptr; f = f->hh.next) {
        stats.count += !f->deleted;
        stats.bytes += f->deleted ? 0 : f->data.size;
    }
    return stats;
}

/* ---- Faults ---- */

void payload_disk_full(struct payload_store *d, bool full)
{
    d->full = full;
}

void payload_disk_harm(struct payload_store *d, uint32_t permille, bool damaged,
                       void (*harmed)(struct world *w, struct bytes payload))
{
    struct disk_file *f, *next;
    HASH_ITER(hh, d->files, f, next) {
        if (f->deleted || !world_chance(d->world, permille)) {
            continue;
        }
        harmed(d->world, bytes_of(f->data.data, f->data.size));
        if (damaged) {
            f->damaged = true;
        } else {
            file_free(d, f);
        }
    }
}

const struct buffer *payload_disk_find(const struct payload_store *d, const struct digest *digest)
{
    const struct disk_file *f = find(d, digest);
    return f == nullptr || f->damaged ? nullptr : &f->data;
}
