#include "agent/disk/disk_budget.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/store/disk_space.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

enum {
    POLL_MS = 20,
    RETURN_MS_MAX = 2000, /* From the last deletion until writers stop waiting for its space. */
    PRESSED_MS = 30 * 1000,
    LONG_IDLE_MS = 10 * 60 * 1000,
    MARGIN_FRACTION = 16,
    OVER_SHARES_MAX = 8,
    INODES_MIN = 64, /* A disk with fewer free inodes has no usable space. */
};

constexpr uint64_t MARGIN_BYTES_MAX = UINT64_C(5) << 30;

static const struct kind_row {
    const char *noun, *cap;
    bool cap_refuses; /* Otherwise the cap only evicts, and the store bounds a single item. */
    bool cap_shared;  /* The leader divides capacity.disk when it places instances. */
} kind_rows[STORED_KINDS] = {
    [STORED_CODE] = {"code", "limits.chunks", false, false},
    [STORED_IMAGE] = {"an image", "limits.images", true, true},
    [STORED_SNAPSHOT] = {"a snapshot", "limits.snapshots", false, false},
    [STORED_VOLUME] = {"volumes", "capacity.disk", true, false},
};

/* Deleted data returns its space late: a loop device must close, and a journal must commit. Until
 * then the budget counts on that space, so that it does not evict twice for the same request. */
struct reclaim {
    bool active;
    int64_t spare_bytes;
    uint64_t until_ms;
};

struct disk_budget {
    uv_loop_t *loop;
    const char *data;
    struct disk_store stores[STORED_KINDS];
    struct reclaim reclaims[STORED_KINDS]; /* Equal for the kinds of one disk. */
    uv_timer_t poll;
    uv_fs_t sync;
    int sync_fd; /* -1 unless a sync runs. */
    bool shared, closed;
    uint64_t pressed_until_ms;
    struct over_share {
        struct name space;
        uint64_t until_ms;
    } over_shares[OVER_SHARES_MAX]; /* The namespaces that their shares have refused last. */
    struct disk_budget_stats stats;
};

/* A filesystem, with the sums of its items. */
struct disk {
    const char *path;
    dev_t device;
    unsigned kinds; /* 0: the disk limits nothing. */
    uint64_t total_bytes, free_bytes, floor_bytes;
    uint64_t kept_bytes, idle_bytes, pending_bytes, leaving_bytes;
    int64_t spare_bytes; /* Above the floor, after all pending writes and deletions. */
};

struct census {
    struct buffer memory;
    struct disk_item *items;
    size_t count;
    struct disk_listing listings[STORED_KINDS];
    struct disk disks[STORED_KINDS];
};

/* ---- Measuring ---- */

void disk_use_note(struct disk_use *use, const char *function)
{
    use->used_ms = clock_unix_ms(clock_real());
    use->unnamed_ms = 0;
    if (function != nullptr) {
        (void)snprintf(use->function.text, sizeof use->function.text, "%s", function);
    }
}

void disk_listing_add(struct disk_listing *l, struct disk_item item)
{
    if (item.use != nullptr) {
        if (item.in_use) {
            disk_use_note(item.use, nullptr);
        }
        if (item.space.text[0] == '\0' && item.use->function.text[0] != '\0') {
            qname_namespace(item.use->function.text, &item.space);
        }
        item.used_ms = item.used_ms != 0 ? item.used_ms : item.use->used_ms;
        item.unnamed = item.use->unnamed_ms != 0;
    }
    (void)mem_must(status_is_ok(buffer_append(l->items, &item, sizeof item)) ? l : nullptr);
}

static bool disk_measure(const char *path, struct disk *out)
{
    struct stat st;
    struct statvfs fs;
    if (stat(path, &st) != 0 || statvfs(path, &fs) != 0 || fs.f_blocks == 0) {
        return false;
    }
    const bool has_inodes = fs.f_files == 0 || fs.f_favail >= INODES_MIN;
    *out = (struct disk){.path = path,
                         .device = st.st_dev,
                         .total_bytes = (uint64_t)fs.f_blocks * fs.f_frsize,
                         .free_bytes = has_inodes ? (uint64_t)fs.f_bavail * fs.f_frsize : 0};
    out->floor_bytes = disk_floor_bytes(out->total_bytes, DISK_RESERVE_BYTES);
    return true;
}

/* The space above the floor after all pending writes, if no deletion completes. */
static int64_t spare_now(const struct disk *d)
{
    return (int64_t)d->free_bytes - (int64_t)(d->pending_bytes + d->floor_bytes);
}

/* The space above the floor if all idle data were evicted. */
static int64_t headroom_of(const struct disk *d)
{
    return d->spare_bytes + (int64_t)(d->pending_bytes + d->idle_bytes);
}

static bool disk_has(const struct disk *d, enum stored_kind kind)
{
    return (d->kinds & 1U << kind) != 0;
}

static void disk_sum(const struct census *c, struct disk *d, const struct reclaim *reclaim)
{
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        if (c->disks[kind].path != nullptr && c->disks[kind].device == d->device) {
            d->kinds |= 1U << kind;
        }
    }
    for (size_t k = 0; k < c->count; k++) {
        const struct disk_item *i = &c->items[k];
        if (disk_has(d, i->kind) && i->leaving) {
            d->leaving_bytes += i->bytes;
        } else if (disk_has(d, i->kind)) {
            d->kept_bytes += i->bytes;
            d->idle_bytes += i->in_use ? 0 : i->bytes;
            d->pending_bytes += i->pending_bytes;
        }
    }
    d->spare_bytes = spare_now(d) + (int64_t)d->leaving_bytes;
    if (reclaim->active && reclaim->spare_bytes > d->spare_bytes) {
        d->spare_bytes = reclaim->spare_bytes;
    }
}

/* The caller closes c->memory. */
static void census_take(const struct disk_budget *b, struct census *c)
{
    struct disk data = {.path = nullptr};
    (void)disk_measure(b->data, &data);
    *c = (struct census){.count = 0};
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        struct disk_listing *l = &c->listings[kind];
        struct disk *d = &c->disks[kind];
        *l = (struct disk_listing){&c->memory, b->data, UINT64_MAX, UINT64_MAX, false};
        if (b->stores[kind].list != nullptr) {
            b->stores[kind].list(b->stores[kind].data, l);
        }
        if (!l->sparse && (!disk_measure(l->directory, d) || d->device == data.device)) {
            *d = data;
        }
    }
    c->items = (void *)c->memory.data;
    c->count = c->memory.size / sizeof *c->items;
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        if (c->disks[kind].path != nullptr) {
            disk_sum(c, &c->disks[kind], &b->reclaims[kind]);
        }
    }
}

struct disk_item *disk_budget_items(const struct disk_budget *b, struct buffer *memory,
                                    size_t *count)
{
    struct census c;
    census_take(b, &c);
    *memory = c.memory;
    *count = c.count;
    return c.items;
}

/* ---- Evicting, and waiting for the space ---- */

static void on_synced(uv_fs_t *request)
{
    struct disk_budget *b = request->data;
    uv_fs_req_cleanup(request);
    cleanup_close(&b->sync_fd);
    b->sync_fd = -1;
    if (b->closed) {
        mem_free(b);
    }
}

/* A journaling filesystem may count deleted blocks as free only after its next commit. */
static void sync_begin(struct disk_budget *b, const char *directory)
{
    if (b->sync_fd >= 0) {
        return;
    }
    b->sync_fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    b->sync.data = b;
    if (b->sync_fd >= 0) {
        CHECK(uv_fs_fsync(b->loop, &b->sync, b->sync_fd, on_synced) == 0);
    }
}

static void on_poll(uv_timer_t *timer)
{
    struct disk_budget *b = timer->data;
    struct census c;
    census_take(b, &c);
    buffer_close(&c.memory);
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        struct reclaim *r = &b->reclaims[kind];
        const struct disk *d = &c.disks[kind];
        if (d->leaving_bytes > 0) {
            r->until_ms = uv_now(b->loop) + RETURN_MS_MAX;
        }
        r->active = r->active && spare_now(d) < 0 && uv_now(b->loop) < r->until_ms;
        if (r->active) {
            sync_begin(b, d->path);
            (void)uv_timer_start(timer, on_poll, POLL_MS, 0);
        }
    }
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        if (b->stores[kind].resume != nullptr) {
            b->stores[kind].resume(b->stores[kind].data);
        }
    }
}

void disk_budget_evict(struct disk_budget *b, const struct disk_item *item)
{
    CHECK(!item->in_use && !item->leaving);
    LOG_INFO("evicted from the disk", LOG_STR("what", kind_rows[item->kind].noun),
             LOG_STR("namespace", item->space.text),
             LOG_STR("why", item->unnamed ? "no revision names it" : "least recently used"));
    b->stats.evictions++;
    b->stores[item->kind].evict(b->stores[item->kind].data, item);
    (void)uv_timer_start(&b->poll, on_poll, 0, 0);
}

static void reclaim_update(struct disk_budget *b, const struct census *c, enum stored_kind kind,
                           uint64_t wanted_bytes)
{
    const struct disk *d = &c->disks[kind];
    struct reclaim *r = &b->reclaims[kind];
    uint64_t evicted_bytes = 0;
    for (size_t k = 0; k < c->count; k++) {
        const struct disk_item *i = &c->items[k];
        evicted_bytes += i->evict && disk_has(d, i->kind) ? i->bytes : 0;
    }
    r->spare_bytes = d->spare_bytes + (int64_t)evicted_bytes - (int64_t)wanted_bytes;
    if (evicted_bytes + d->leaving_bytes > 0 && spare_now(d) < (int64_t)wanted_bytes) {
        r->active = true;
        r->until_ms = uv_now(b->loop) + RETURN_MS_MAX;
        (void)uv_timer_start(&b->poll, on_poll, 0, 0);
    }
}

static void plan_execute(struct disk_budget *b, const struct census *c,
                         const struct disk_request *r)
{
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        reclaim_update(b, c, kind, disk_has(&c->disks[kind], r->kind) ? r->bytes : 0);
    }
    for (size_t k = 0; k < c->count; k++) {
        if (c->items[k].evict) {
            disk_budget_evict(b, &c->items[k]);
        }
    }
}

bool disk_budget_must_wait(const struct disk_budget *b, enum stored_kind kind)
{
    return b != nullptr && b->reclaims[kind].active;
}

/* ---- Admitting ---- */

enum { BOUND_COUNT, BOUND_CAP, BOUND_DISK, BOUNDS };

/* Writes the bounds of a kind, as they apply without a request. */
static void bounds_of(const struct census *c, enum stored_kind kind,
                      struct eviction_bound out[BOUNDS])
{
    const struct disk *d = &c->disks[kind];
    const struct disk_listing *l = &c->listings[kind];
    const int64_t limit = (int64_t)d->kept_bytes + d->spare_bytes;
    out[BOUND_COUNT] = (struct eviction_bound){
        .kinds = 1U << kind, .measure = EVICTION_COUNT, .limit = l->count_max, .soft = true};
    out[BOUND_CAP] = (struct eviction_bound){
        .kinds = 1U << kind, .measure = EVICTION_CAPPED_BYTES, .limit = l->bytes_max, .soft = true};
    out[BOUND_DISK] = (struct eviction_bound){.kinds = d->kinds,
                                              .measure = EVICTION_BYTES,
                                              .limit = limit > 0 ? (uint64_t)limit : 0,
                                              .soft = true};
}

/* Takes the namespace's entry, or else the oldest entry. */
static void over_share_note(struct disk_budget *b, const char *space)
{
    struct over_share *chosen = b->over_shares;
    for (size_t k = 1; k < OVER_SHARES_MAX && strcmp(chosen->space.text, space) != 0; k++) {
        struct over_share *o = &b->over_shares[k];
        chosen = o->until_ms < chosen->until_ms || strcmp(o->space.text, space) == 0 ? o : chosen;
    }
    (void)snprintf(chosen->space.text, sizeof chosen->space.text, "%s", space);
    chosen->until_ms = uv_now(b->loop) + PRESSED_MS;
}

static struct status refuse(struct disk_budget *b, const struct disk_request *r,
                            const struct eviction_bound *bound, enum eviction_verdict verdict,
                            struct errmsg *msg)
{
    const struct kind_row *row = &kind_rows[r->kind];
    const bool of_disk = bound->measure == EVICTION_BYTES;
    const char *limit = of_disk ? "disk budget" : row->cap;
    char size[40] = "";
    if (bound->wanted > 0) {
        (void)snprintf(size, sizeof size, " of %" PRIu64 " MiB", ((bound->wanted - 1) >> 20) + 1);
    }
    b->stats.refusals++;
    if (verdict == EVICTION_OVER_SHARE && r->kind != STORED_SNAPSHOT) {
        over_share_note(b, bound->space);
    }
    if (verdict == EVICTION_OVER_SHARE) {
        return status_fail(msg, STATUS_LIMIT,
                           "no disk space for %s%s: namespace %s would exceed its share of the "
                           "node's %s (%" PRIu64 " MiB)",
                           row->noun, size, bound->space, limit, bound->limit >> 20);
    }
    const bool too_large = bound->wanted > bound->limit;
    if ((of_disk || r->kind == STORED_IMAGE) && !too_large && r->kind != STORED_SNAPSHOT) {
        b->pressed_until_ms = uv_now(b->loop) + PRESSED_MS;
    }
    return status_fail(
        msg, STATUS_LIMIT, "no disk space for %s%s: %s the node's %s (%" PRIu64 " MiB)", row->noun,
        size, too_large ? "that exceeds" : "instances hold", limit, bound->limit >> 20);
}

static bool is_within_allowance(const struct census *c, const struct disk_request *r,
                                const char *space)
{
    uint64_t bytes = r->bytes;
    for (size_t k = 0; k < c->count; k++) {
        const struct disk_item *i = &c->items[k];
        if (i->kind == STORED_CODE && i->in_use && strcmp(i->space.text, space) == 0) {
            bytes += i->bytes;
        }
    }
    return r->kind == STORED_CODE && bytes <= DISK_CODE_ALLOWANCE_BYTES;
}

static struct status request_plan(struct disk_budget *b, struct census *c,
                                  const struct disk_request *r, struct errmsg *msg)
{
    const struct kind_row *row = &kind_rows[r->kind];
    struct eviction_bound bounds[BOUNDS], *cap = &bounds[BOUND_CAP], *disk = &bounds[BOUND_DISK];
    struct name space;
    qname_namespace(r->function != nullptr ? r->function : "", &space);
    bounds_of(c, r->kind, bounds);
    cap->wanted = r->capped_bytes;
    cap->shared = b->shared && row->cap_shared;
    cap->soft = !row->cap_refuses || (cap->wanted == 0 && !cap->shared);
    disk->wanted = r->bytes;
    disk->shared = b->shared && !is_within_allowance(c, r, space.text);
    disk->soft = disk->kinds == 0;
    for (size_t k = 0; k < BOUNDS; k++) {
        bounds[k].space = space.text;
        const enum eviction_verdict verdict = eviction_plan(c->items, c->count, &bounds[k]);
        if (verdict != EVICTION_FITS) {
            return refuse(b, r, &bounds[k], verdict, msg);
        }
    }
    return status_ok();
}

struct status disk_budget_admit(struct disk_budget *b, const struct disk_request *request,
                                struct errmsg *msg)
{
    if (b == nullptr) {
        return status_ok();
    }
    struct census c;
    census_take(b, &c);
    const struct status s = request_plan(b, &c, request, msg);
    if (status_is_ok(s)) {
        plan_execute(b, &c, request);
    }
    buffer_close(&c.memory);
    return s;
}

static struct status full_fail(const struct disk *d, struct errmsg *msg)
{
    return status_fail(msg, STATUS_LIMIT, "the node's disk is full: %" PRIu64 " MiB are free at %s",
                       d->free_bytes >> 20, d->path);
}

struct status disk_budget_expect(struct disk_budget *b, const struct digest *ids, size_t count,
                                 struct errmsg *msg)
{
    if (b == nullptr) {
        return status_ok();
    }
    struct census c;
    census_take(b, &c);
    for (size_t k = 0; k < c.count; k++) {
        const struct disk_item *i = &c.items[k];
        for (size_t n = 0; n < count && i->use != nullptr && i->cache == nullptr; n++) {
            if (digest_compare(&i->id, &ids[n]) == 0) {
                disk_use_note(i->use, nullptr);
            }
        }
    }
    buffer_close(&c.memory);
    if (headroom_of(&c.disks[STORED_CODE]) >= 0) {
        return status_ok();
    }
    b->stats.refusals++;
    return full_fail(&c.disks[STORED_CODE], msg);
}

bool disk_budget_has_spare(const struct disk_budget *b, enum stored_kind kind, uint64_t bytes)
{
    struct census c;
    census_take(b, &c);
    buffer_close(&c.memory);
    return c.disks[kind].kinds == 0 || spare_now(&c.disks[kind]) >= (int64_t)bytes;
}

bool disk_budget_is_pressed(const struct disk_budget *b, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    for (size_t k = 0; b != nullptr && k < OVER_SHARES_MAX; k++) {
        const struct over_share *o = &b->over_shares[k];
        if (uv_now(b->loop) < o->until_ms && strcmp(space.text, o->space.text) == 0) {
            return true;
        }
    }
    return b != nullptr && (b->stats.report.full || uv_now(b->loop) < b->pressed_until_ms);
}

/* ---- The budget ---- */

/* Negative when the alert is due. */
static int64_t above_alert(const struct disk *d)
{
    return headroom_of(d) -
           (int64_t)(disk_alert_bytes(d->total_bytes, d->floor_bytes) - d->floor_bytes);
}

static uint64_t image_capacity(const struct census *c)
{
    const struct disk *d = &c->disks[STORED_IMAGE];
    const uint64_t cap = c->listings[STORED_IMAGE].bytes_max;
    if (d->total_bytes <= d->floor_bytes) {
        return cap; /* The disk could not be measured. */
    }
    const uint64_t usable = d->total_bytes - d->floor_bytes;
    return usable < cap ? usable : cap;
}

/* Every start needs code, so the node is full when the disk of its code is full. */
static struct disk_report report_of(const struct disk_budget *b, const struct census *c)
{
    const struct disk *d = &c->disks[STORED_CODE];
    const bool full = headroom_of(d) < 0;
    uint64_t bytes[STORED_KINDS] = {};
    for (const struct disk *other = c->disks; other < c->disks + STORED_KINDS && !full; other++) {
        d = other->kinds != 0 && above_alert(other) < above_alert(d) ? other : d;
    }
    for (size_t k = 0; k < c->count; k++) {
        bytes[c->items[k].kind] += c->items[k].bytes - c->items[k].pending_bytes;
    }
    return (struct disk_report){.path = d->path != nullptr ? d->path : b->data,
                                .total_bytes = d->total_bytes,
                                .free_bytes = d->free_bytes,
                                .floor_bytes = d->floor_bytes,
                                .evictable_bytes = d->idle_bytes,
                                .low = above_alert(d) < 0,
                                .full = full,
                                .code_bytes = bytes[STORED_CODE],
                                .image_bytes = bytes[STORED_IMAGE],
                                .snapshot_bytes = bytes[STORED_SNAPSHOT],
                                .volume_bytes = bytes[STORED_VOLUME],
                                .image_capacity_bytes = image_capacity(c)};
}

/* A scheduler on the same disk raises its alert, and refuses code, above the node's floor. So data
 * that has been idle for long must leave a margin. */
static void margin_plan(struct census *c)
{
    const uint64_t now_ms = clock_unix_ms(clock_real());
    for (size_t k = 0; k < c->count; k++) {
        struct disk_item *i = &c->items[k];
        i->in_use = i->in_use || (!i->evict && i->used_ms + LONG_IDLE_MS > now_ms);
    }
    for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
        struct eviction_bound bounds[BOUNDS], *disk = &bounds[BOUND_DISK];
        const uint64_t part = c->disks[kind].total_bytes / MARGIN_FRACTION;
        bounds_of(c, kind, bounds);
        disk->wanted = part < MARGIN_BYTES_MAX ? part : MARGIN_BYTES_MAX;
        (void)eviction_plan(c->items, c->count, disk);
    }
}

void disk_budget_tick(struct disk_budget *b)
{
    struct census c;
    census_take(b, &c);
    b->stats.report = report_of(b, &c);
    for (size_t k = 0; k < BOUNDS; k++) {
        for (unsigned kind = 0; kind < STORED_KINDS; kind++) {
            struct eviction_bound bounds[BOUNDS];
            bounds_of(&c, kind, bounds);
            (void)eviction_plan(c.items, c.count, &bounds[k]);
        }
    }
    margin_plan(&c);
    plan_execute(b, &c, &(struct disk_request){.bytes = 0});
    buffer_close(&c.memory);
}

struct disk_budget_stats disk_budget_stats(const struct disk_budget *b)
{
    return b->stats;
}

void disk_budget_attach(struct disk_budget *b, enum stored_kind kind, struct disk_store store)
{
    b->stores[kind] = store;
}

void disk_budget_share(struct disk_budget *b, bool shared)
{
    b->shared = shared;
}

struct status disk_budget_open(struct disk_budget **out, uv_loop_t *loop, const char *data)
{
    struct disk_budget *b = mem_alloc(sizeof *b);
    if (b == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *b = (struct disk_budget){.loop = loop, .data = data, .sync_fd = -1};
    CHECK(uv_timer_init(loop, &b->poll) == 0);
    b->poll.data = b;
    *out = b;
    return status_ok();
}

static void on_closed(uv_handle_t *handle)
{
    struct disk_budget *b = handle->data;
    b->closed = true;
    if (b->sync_fd < 0) {
        mem_free(b);
    }
}

void disk_budget_close(struct disk_budget *b)
{
    if (b != nullptr) {
        uv_close((uv_handle_t *)&b->poll, on_closed);
    }
}
