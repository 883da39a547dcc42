#include "agent/volume/volume_internal.h"

#include "agent/artifact/disk_probe.h"
#include "agent/volume/directory_space.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "proto/cluster_id.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

static uint64_t now_ms(void)
{
    return clock_unix_ms(clock_real());
}

static struct volume *volume_find(const struct volume_store *t, struct id128 id)
{
    struct volume *v = t->all;
    while (v != nullptr && id_compare(v->id, id) != 0) {
        v = v->next;
    }
    return v;
}

static bool is_garbage(const struct volume *v)
{
    return v->users == 0 && !volume_is_named(v);
}

static bool is_ready(const struct volume *v)
{
    return v->mounted && v->made_bytes >= v->bytes;
}

/* What it takes of the capacity. */
static uint64_t counted_bytes(const struct volume_store *t, const struct volume *v)
{
    if (is_garbage(v) || v->uncounted) {
        return 0;
    }
    const struct volume *old = id_is_zero(v->replaces) ? nullptr : volume_find(t, v->replaces);
    return old != nullptr && !is_garbage(old) ? v->bytes - old->bytes : v->bytes;
}

static void cache_forget(struct volume_store *t, struct volume *v, const char *why)
{
    LOG_INFO("cache removed", LOG_STR("cache", v->name.text), LOG_STR("why", why));
    volume_record_remove(t, v);
    v->name.text[0] = '\0';
    t->changed = true;
}

/* ---- Work on the disk ---- */

static void on_work(uv_work_t *request)
{
    struct volume_work *w = &((struct volume_store *)request->data)->work;
    w->status = w->removes ? volume_fs_remove(&w->fs, &w->msg)
                : w->makes ? volume_fs_make(&w->fs, &w->msg)
                           : volume_fs_mount(&w->fs, &w->msg);
    w->broken = !status_is_ok(w->status);
    if (w->grows && !w->broken) {
        w->status = volume_fs_grow(&w->fs, &w->msg);
    }
}

static void on_work_done(uv_work_t *request, int status);

/* A cache that does not fit beside the cache that it replaces waits for the removal. */
static bool is_to_prepare(const struct volume_store *t, const struct volume *v)
{
    if (v->users == 0 || v->failed || is_ready(v) ||
        disk_budget_must_wait(t->config.budget, STORED_VOLUME)) {
        return false;
    }
    const struct volume *old = id_is_zero(v->replaces) ? nullptr : volume_find(t, v->replaces);
    if (old == nullptr) {
        return true;
    }
    uint64_t total = old->bytes;
    for (const struct volume *other = t->all; other != nullptr; other = other->next) {
        total += counted_bytes(t, other);
    }
    return total <= t->capacity_bytes &&
           disk_budget_has_spare(t->config.budget, STORED_VOLUME, old->bytes);
}

/* Removals come first: the next volume may need their space. */
static void work_begin(struct volume_store *t)
{
    struct volume *next = nullptr;
    if (t->working != nullptr || !t->settled || t->closed != nullptr) {
        return;
    }
    for (struct volume *v = t->all; v != nullptr; v = v->next) {
        if (is_garbage(v)) {
            next = v;
            break;
        }
        next = next == nullptr && is_to_prepare(t, v) ? v : next;
    }
    if (next == nullptr) {
        return;
    }
    t->working = next;
    next->replaces = (struct id128){};
    t->work = (struct volume_work){.request = {.data = t}, .removes = is_garbage(next)};
    t->work.makes = !t->work.removes && next->made_bytes == 0;
    t->work.grows = !t->work.removes && !t->work.makes && next->made_bytes < next->bytes;
    volume_fs_of(t, next, &t->work.fs);
    CHECK(uv_queue_work(t->config.loop, &t->work.request, on_work, on_work_done) == 0);
}

static bool ids_have(const struct volume_ids *ids, struct id128 id)
{
    size_t at = 0;
    while (at < ids->count && id_compare(ids->all[at], id) != 0) {
        at++;
    }
    return at < ids->count;
}

static bool are_ready(const struct volume_store *t, const struct volume_ids *ids)
{
    size_t at = 0;
    while (at < ids->count && is_ready(volume_find(t, ids->all[at]))) {
        at++;
    }
    return at == ids->count;
}

/* A callback may end other waits, so the search begins anew after each. */
static void waits_tell(struct volume_store *t, struct id128 id, struct status s, const char *why)
{
    for (struct volume_wait *w = t->waits; w != nullptr;) {
        if (ids_have(&w->ids, id) && (!status_is_ok(s) || are_ready(t, &w->ids))) {
            DL_DELETE(t->waits, w);
            w->done(w->data, s, why);
            w = t->waits;
        } else {
            w = w->next;
        }
    }
}

static void prepared(struct volume_store *t, struct volume *v)
{
    struct volume_work *w = &t->work;
    if (status_is_ok(w->status)) {
        v->mounted = true;
        v->made_bytes = w->fs.bytes;
        if (volume_is_named(v)) {
            volume_record_write(t, v);
        }
    } else {
        const char *kind = volume_is_named(v) ? "cache " : "scratch disk";
        status_ignore(status_prefix(&w->msg, w->status, "%s%s", kind, v->name.text));
        LOG_WARN("cannot prepare a volume", LOG_STR("why", w->msg.text));
        v->failed = w->broken;
        v->mounted = !w->broken;
        v->bytes = w->broken ? v->bytes : v->made_bytes;
        /* Only a full disk is a reason to try the same filesystem again. */
        if ((w->broken || w->status.code != STATUS_LIMIT) && volume_is_named(v)) {
            cache_forget(t, v, "it cannot be used");
        }
    }
    t->changed = t->changed || volume_is_named(v);
    waits_tell(t, v->id, w->status, w->msg.text);
}

static void maybe_closed(struct volume_store *t)
{
    if (t->closed != nullptr && t->working == nullptr && t->directories == nullptr) {
        t->closed(t->closed_data);
    }
}

static void on_work_done(uv_work_t *request, int status)
{
    struct volume_store *t = request->data;
    struct volume *v = t->working;
    CHECK(status == 0);
    if (t->work.removes) {
        if (!status_is_ok(t->work.status)) { /* The next agent tries again. */
            LOG_WARN("cannot remove a volume", LOG_STR("why", t->work.msg.text));
        }
        DL_DELETE(t->all, v);
        mem_free(v);
    } else {
        prepared(t, v);
    }
    t->working = nullptr;
    work_begin(t);
    maybe_closed(t);
}

/* ---- The disk budget ---- */

/* In use, a sparse cache counts with its full size, so that nothing else is admitted to the space
 * that it may still take. Idle, it counts only with the blocks that it has. */
static void item_make_sparse(const struct volume_store *t, const struct volume *v,
                             struct disk_item *item)
{
    struct volume_fs fs;
    volume_fs_of(t, v, &fs);
    const uint64_t allocated = volume_fs_allocated(&fs);
    if (item->in_use) {
        item->pending_bytes = item->bytes > allocated ? item->bytes - allocated : 0;
        return;
    }
    item->bytes = allocated;
    if (item->capped_bytes > allocated) {
        item->capped_bytes = allocated;
    }
}

static struct disk_item item_of(const struct volume_store *t, struct volume *v)
{
    struct disk_item item = {.kind = STORED_VOLUME,
                             .cache = v->name.text,
                             .record = v,
                             .use = volume_is_named(v) ? &v->use : nullptr,
                             .space = v->space,
                             .bytes = v->made_bytes,
                             .capped_bytes = counted_bytes(t, v),
                             .used_ms = v->used_ms,
                             .in_use = v->users > 0,
                             .leaving = is_garbage(v)};
    const uint64_t bytes = v->uncounted ? v->bytes : item.capped_bytes;
    if (item.in_use && bytes > v->made_bytes) {
        item.bytes = bytes;
        /* The file that is being created may have its blocks already. */
        item.pending_bytes = v == t->working ? 0 : bytes - v->made_bytes;
    }
    if (v->sparse) {
        item_make_sparse(t, v, &item);
    }
    return item;
}

static void budget_list(void *data, struct disk_listing *out)
{
    struct volume_store *t = data;
    out->directory = t->folder;
    out->sparse = !volume_fs_reserves(t->folder);
    out->bytes_max = t->capacity_bytes;
    out->count_max = CACHES_KEPT_MAX;
    for (struct volume *v = t->all; v != nullptr; v = v->next) {
        out->count_max += v->users > 0 && !volume_is_named(v);
        disk_listing_add(out, item_of(t, v));
    }
}

static void budget_evict(void *data, const struct disk_item *item)
{
    cache_forget(data, item->record,
                 item->unnamed ? "no revision names it" : "evicted as the least recently used");
}

static void budget_resume(void *data)
{
    work_begin(data);
}

static struct status budget_admit(struct volume_store *t, const char *function, uint64_t bytes,
                                  bool counted, struct errmsg *msg)
{
    const struct disk_request request = {STORED_VOLUME, function, bytes, counted ? bytes : 0};
    if (mkdir(t->folder, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, STATUS_UNAVAILABLE, "make %s: %s", t->folder, strerror(errno));
    }
    return disk_budget_admit(t->config.budget, &request, msg);
}

/* ---- Getting and putting ---- */

static bool is_damaged(const struct volume_store *t, const struct volume *v)
{
    struct volume_fs fs;
    volume_fs_of(t, v, &fs);
    return v->mounted && v != t->working && disk_probe_damage(fs.mount) != 0;
}

static struct volume *cache_find(const struct volume_store *t, const char *name,
                                 uint64_t namespace_ms)
{
    struct volume *v = t->all;
    while (v != nullptr && (!volume_is_named(v) || strcmp(v->name.text, name) != 0 ||
                            v->namespace_ms != namespace_ms)) {
        v = v->next;
    }
    return v;
}

static void plain_caches_forget(struct volume_store *t)
{
    for (struct volume *v = t->all; v != nullptr && t->config.vault->mounted; v = v->next) {
        if (volume_is_named(v) && !v->encrypted) {
            cache_forget(t, v, "it is not encrypted");
        }
    }
}

static struct volume *volume_new(struct volume_store *t, const struct name *space)
{
    uint64_t random[2] = {0, 0};
    struct volume *v = mem_zalloc(1, sizeof *v);
    if (v != nullptr) {
        (void)uv_random(nullptr, nullptr, random, sizeof random, 0, nullptr);
        v->id = id_make(now_ms(), random[0], random[1]);
        v->space = *space;
        v->encrypted = t->config.vault->mounted;
        DL_APPEND(t->all, v);
    }
    return v;
}

/* What a start holds so far, and the size that it wants of each. */
struct getting {
    struct name space;
    struct volume_ids ids;
    uint64_t bytes[VOLUMES_MAX + 1];
    uint64_t more_bytes;
    bool any_idle; /* A volume had no user before. */
};

static struct status hold_for(struct getting *g, struct volume *v, uint64_t bytes,
                              struct errmsg *msg)
{
    if (v == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    g->any_idle = g->any_idle || v->users == 0;
    v->users++;
    g->more_bytes += bytes > v->bytes ? bytes - v->bytes : 0;
    g->bytes[g->ids.count] = bytes;
    g->ids.all[g->ids.count++] = v->id;
    return bytes >= VOLUME_BYTES_MIN && bytes <= VOLUME_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "volumes: a size is out of range");
}

static struct status cache_get(struct volume_store *t, const struct start *s,
                               const struct volume_use *use, struct getting *g, struct errmsg *msg)
{
    struct name name;
    TRY(cache_qualify(s->spec->name, use->cache, &name, msg));
    struct volume *v = cache_find(t, name.text, s->namespace_ms);
    if (v != nullptr && is_damaged(t, v)) {
        cache_forget(t, v, "its filesystem is damaged");
        v = nullptr;
    }
    if (v == nullptr && (v = volume_new(t, &g->space)) != nullptr) {
        v->name = name;
        v->sparse = cache_is_sparse(name.text);
        v->namespace_ms = s->namespace_ms;
    }
    return hold_for(g, v, use->bytes, msg);
}

static struct status all_get(struct volume_store *t, const struct start *s, bool counted,
                             struct getting *g, struct errmsg *msg)
{
    const struct function_spec *spec = s->spec;
    if (spec->volumes_count > VOLUMES_MAX) {
        return status_fail(msg, STATUS_INVALID, "volumes: more than %d", VOLUMES_MAX);
    }
    if (t->capacity_bytes == 0 && (spec->disk_bytes > 0 || spec_has_caches(spec))) {
        return status_fail(msg, STATUS_UNSUPPORTED, "no caches or scratch disks on this node: %s",
                           t->why.text);
    }
    for (const struct volume_use *use = spec->volumes; use < spec->volumes + spec->volumes_count;
         use++) {
        TRY(volume_is_cache(use) ? cache_get(t, s, use, g, msg)
                                 : directory_watch_admit(t->directories, use, g->space.text, msg));
    }
    if (spec->disk_bytes > 0) {
        struct volume *scratch = volume_new(t, &g->space);
        TRY(hold_for(g, scratch, spec->disk_bytes, msg));
        scratch->uncounted = !counted;
    }
    return g->more_bytes > 0 || g->any_idle
               ? budget_admit(t, spec->name, g->more_bytes, counted, msg)
               : status_ok();
}

static void use_note(struct volume_store *t, struct volume *v)
{
    if (volume_is_named(v)) {
        v->used_ms = now_ms();
        volume_record_touch(t, v);
        t->changed = true;
    }
}

/* Where a filesystem cannot grow, a new cache takes over the name and the start's holds. It gets
 * the space that growth would need, which is also what the leader counts. */
static struct volume *cache_replace(struct volume_store *t, struct volume *old, struct getting *g)
{
    struct volume *v = mem_must(volume_new(t, &g->space));
    v->name = old->name;
    v->sparse = old->sparse;
    v->namespace_ms = old->namespace_ms;
    v->replaces = old->id;
    for (size_t i = 0; i < g->ids.count; i++) {
        if (id_compare(g->ids.all[i], old->id) == 0) {
            g->ids.all[i] = v->id;
            old->users--;
            v->users++;
        }
    }
    old->outgrown = true;
    cache_forget(t, old, "a larger size needs a new cache on this node");
    return v;
}

struct status volume_store_get(struct volume_store *t, const struct start *s, bool counted,
                               struct volume_ids *out, struct errmsg *msg)
{
    struct getting g = {.more_bytes = 0};
    if (t->closed != nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the agent is stopping");
    }
    qname_namespace(s->spec->name, &g.space);
    plain_caches_forget(t);
    const struct status got = all_get(t, s, counted, &g, msg);
    if (!status_is_ok(got)) {
        volume_store_put(t, &g.ids);
        return got;
    }
    for (size_t i = 0; i < g.ids.count; i++) {
        struct volume *v = volume_find(t, g.ids.all[i]);
        if (g.bytes[i] > v->bytes && (v->made_bytes > 0 || v == t->working) &&
            !volume_fs_can_grow()) {
            v = cache_replace(t, v, &g);
        }
        v->bytes = g.bytes[i] > v->bytes ? g.bytes[i] : v->bytes;
        disk_use_note(&v->use, s->spec->name);
        use_note(t, v);
    }
    t->used = true;
    *out = g.ids;
    work_begin(t);
    return status_ok();
}

bool volume_store_await(struct volume_store *t, struct volume_wait *wait)
{
    if (are_ready(t, &wait->ids)) {
        return false;
    }
    DL_APPEND(t->waits, wait);
    return true;
}

void volume_store_forget(struct volume_store *t, struct volume_wait *wait)
{
    DL_DELETE(t->waits, wait);
}

void volume_store_put(struct volume_store *t, const struct volume_ids *ids)
{
    for (size_t i = 0; i < ids->count; i++) {
        struct volume *v = volume_find(t, ids->all[i]);
        CHECK(v != nullptr && v->users > 0);
        use_note(t, v);
        if (--v->users == 0 && v->made_bytes == 0 && v != t->working) {
            v->name.text[0] = '\0'; /* Nobody waits for it any more. */
        }
    }
    work_begin(t);
}

struct status volume_store_hold(struct volume_store *t, const struct volume_ids *ids)
{
    for (size_t i = 0; i < ids->count; i++) {
        const struct volume *v = volume_find(t, ids->all[i]);
        if (v == nullptr || !v->mounted) {
            return status_of(STATUS_NOT_FOUND);
        }
    }
    for (size_t i = 0; i < ids->count; i++) {
        volume_find(t, ids->all[i])->users++;
        t->used = t->changed = true;
    }
    return status_ok();
}

const char *volume_store_why_obsolete(const struct volume_store *t, const struct volume_ids *ids)
{
    for (size_t i = 0; i < ids->count; i++) {
        const struct volume *v = volume_find(t, ids->all[i]);
        if (v->damaged || v->outgrown) {
            return v->damaged ? "the filesystem of a volume that it mounts is damaged"
                              : "a larger cache replaces a cache that it mounts";
        }
    }
    return nullptr;
}

void volume_store_path(const struct volume_store *t, struct id128 id, char *out, size_t size)
{
    struct volume_fs fs;
    const struct volume *v = volume_find(t, id);
    CHECK(v != nullptr);
    volume_fs_of(t, v, &fs);
    (void)snprintf(out, size, "%s/" VOLUME_FILES, fs.mount);
}

const char *volume_store_directory(const struct volume_store *t, const char *name)
{
    return directory_watch_path(t->directories, name);
}

bool volume_store_share(struct volume_store *t, const char *root, uint64_t bound_bytes,
                        const struct cluster_id *cluster)
{
    char id[ID_STRING_BYTES];
    cluster_id_format(cluster, id);
    directory_watch_bound(t->directories, bound_bytes);
    return directory_watch_share(t->directories, root != nullptr ? root : "", id);
}

uint64_t volume_store_directory_mount(const struct volume_store *t, const char *name)
{
    return t->directories == nullptr ? 0 : directory_watch_mount(t->directories, name);
}

struct status volume_store_delete(struct volume_store *t, const struct cache_delete *m)
{
    struct volume *v = cache_find(t, m->name, m->namespace_ms);
    if (v == nullptr) {
        return status_of(STATUS_NOT_FOUND);
    }
    cache_forget(t, v, "deleted");
    work_begin(t);
    return status_ok();
}

void volume_store_damaged(struct volume_store *t, struct id128 id)
{
    struct volume *v = volume_find(t, id);
    if (v != nullptr && is_damaged(t, v)) {
        v->damaged = true;
        if (volume_is_named(v)) {
            cache_forget(t, v, "its filesystem is damaged");
        }
    }
}

/* ---- The store ---- */

/* The budget does not control other users of the disk, such as a scheduler or shared volumes. */
static void sparse_caches_limit(const struct volume_store *t)
{
    for (const struct volume *v = t->all; v != nullptr; v = v->next) {
        if (v->sparse && v->users > 0 && v->mounted && v != t->working) {
            struct volume_fs fs;
            volume_fs_of(t, v, &fs);
            volume_fs_limit(&fs, directory_space_floor(t->folder));
        }
    }
}

void volume_store_tick(struct volume_store *t)
{
    sparse_caches_limit(t);
    plain_caches_forget(t);
    work_begin(t);
    directory_watch_tick(t->directories);
}

bool volume_store_is_idle(const struct volume_store *t)
{
    return t->working == nullptr;
}

bool volume_store_is_used(const struct volume_store *t)
{
    return t->used && t->capacity_bytes > 0;
}

static void capacity_find(struct volume_store *t)
{
    const struct agent_config *c = t->config.agent;
    struct statvfs disk;
    t->capacity_bytes = c->disk_bytes;
    if (c->disk_bytes == CONFIG_DISK_BYTES_AUTO) { /* Half of the disk, in whole MiB. */
        const uint64_t bytes = statvfs(t->folder, &disk) == 0 || statvfs(c->data, &disk) == 0
                                   ? disk.f_blocks * disk.f_frsize
                                   : 0;
        t->capacity_bytes = bytes >> 21 << 20;
    }
    if (t->capacity_bytes == 0) {
        status_ignore(status_fail(&t->why, STATUS_UNSUPPORTED, "capacity.disk is 0"));
    } else if (!volume_fs_is_sized()) {
        status_ignore(status_fail(&t->why, STATUS_UNSUPPORTED,
                                  "the agent is not root, so a size limits only single files"));
    } else if (!status_is_ok(volume_fs_able(&t->why))) {
        t->capacity_bytes = 0;
        LOG_WARN("functions with caches or scratch disks cannot run on this node",
                 LOG_STR("why", t->why.text));
    }
}

void volume_store_retry(struct volume_store *t)
{
    if (t->capacity_bytes == 0 && t->config.agent->disk_bytes != 0 &&
        status_is_ok(volume_fs_able(nullptr))) {
        t->why.text[0] = '\0';
        t->changed = true;
        capacity_find(t);
    }
}

struct status volume_store_open(struct volume_store **out, const struct volume_store_config *config)
{
    struct volume_store *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    const struct status s =
        directory_watch_open(&t->directories, config->loop, config->agent, config->cell_program);
    if (!status_is_ok(s)) {
        mem_free(t);
        return s;
    }
    t->config = *config;
    t->changed = true;
    (void)snprintf(t->folder, sizeof t->folder, "%s/volumes", config->agent->data);
    capacity_find(t);
    *out = t;
    return status_ok();
}

struct status volume_store_load(struct volume_store *t)
{
    return volumes_find(t);
}

void volume_store_settle(struct volume_store *t)
{
    t->settled = true;
    disk_budget_attach(t->config.budget, STORED_VOLUME,
                       (struct disk_store){t, budget_list, budget_evict, budget_resume});
    volume_store_tick(t);
}

static void on_directories_closed(void *data)
{
    struct volume_store *t = data;
    t->directories = nullptr;
    t->inventory.directories_count = 0;
    maybe_closed(t);
}

void volume_store_close(struct volume_store *t, void (*closed)(void *data), void *data)
{
    t->closed = closed;
    t->closed_data = data;
    directory_watch_close(t->directories, on_directories_closed, t);
}

void volume_store_free(struct volume_store *t)
{
    if (t == nullptr) {
        return;
    }
    while (t->all != nullptr) {
        struct volume *v = t->all;
        DL_DELETE(t->all, v);
        mem_free(v);
    }
    arena_close(&t->arena);
    mem_free(t);
}
