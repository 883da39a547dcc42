/* The stored snapshots as items of the node's disk budget. Instances map a snapshot from memory, so
 * its files are in use only while they are being read. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/disk/removal_queue.h"
#include "common/check.h"

#include <stdio.h>

#define EVICTED "it was evicted from the disk to make space"

struct snapshot_eviction {
    uv_work_t work;
    struct snapshots *table;
    struct digest name;
    uint64_t bytes;
    struct snapshot_eviction *prev, *next;
};

struct snapshots_listing {
    const struct snapshots *table;
    struct disk_listing *out;
    uint64_t store_bytes, sum_bytes;
};

static void snapshot_sum(void *data, const struct snapshot_info *info)
{
    struct snapshots_listing *l = data;
    l->sum_bytes += info->offer == SNAPSHOT_STORE_OFFERED ? info->stored_bytes : 0;
}

static void snapshot_list(void *data, const struct snapshot_info *info)
{
    const struct snapshots_listing *l = data;
    const struct snapshot_eviction *v = l->table->evictions;
    while (v != nullptr && digest_compare(&v->name, &info->name) != 0) {
        v = v->next;
    }
    if (v != nullptr || info->offer != SNAPSHOT_STORE_OFFERED) {
        return;
    }
    struct digest revision;
    struct snapshots_entry *e = status_is_ok(digest_parse(info->key.code, &revision, nullptr))
                                    ? snapshots_find(l->table, &revision)
                                    : nullptr;
    /* Snapshots share chunks, so each is charged its proportion of the store. */
    const double part =
        l->sum_bytes > l->store_bytes ? (double)l->store_bytes / (double)l->sum_bytes : 1;
    struct disk_item item = {.kind = STORED_SNAPSHOT,
                             .id = info->name,
                             .record = e,
                             .bytes = (uint64_t)((double)info->stored_bytes * part),
                             .used_ms =
                                 info->used_ms > info->made_ms ? info->used_ms : info->made_ms,
                             .in_use = e != nullptr && e->works > 0,
                             .unnamed = e == nullptr || e->state == SNAPSHOT_STALE};
    item.capped_bytes = item.bytes;
    qname_namespace(info->facts.function.text, &item.space);
    disk_listing_add(l->out, item);
}

static void budget_list(void *data, struct disk_listing *out)
{
    const struct snapshots *t = data;
    if (t->store == nullptr) {
        return;
    }
    struct snapshot_stats stats;
    snapshot_store_stats(t->store, &stats);
    struct snapshots_listing l = {.table = t, .out = out, .store_bytes = stats.bytes};
    out->directory = t->directory;
    out->bytes_max = t->config.disk_bytes_max;
    snapshot_store_visit(t->store, snapshot_sum, &l);
    snapshot_store_visit(t->store, snapshot_list, &l);
    for (const struct snapshot_eviction *v = t->evictions; v != nullptr; v = v->next) {
        disk_listing_add(
            out, (struct disk_item){.kind = STORED_SNAPSHOT, .bytes = v->bytes, .leaving = true});
    }
    for (const struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (e->put_paused) {
            disk_listing_add(out, (struct disk_item){.kind = STORED_SNAPSHOT,
                                                     .space = e->cached.space,
                                                     .bytes = e->cached.bytes,
                                                     .pending_bytes = e->cached.bytes,
                                                     .in_use = true});
        }
    }
}

/* The store removes the files even if it cannot write its index. */
static void on_evict(uv_work_t *work)
{
    const struct snapshot_eviction *v = work->data;
    struct errmsg msg = {""};
    (void)!status_is_ok(snapshot_store_delete(v->table->store, &v->name, &msg));
}

static void budget_resume(void *data)
{
    const struct snapshots *t = data;
    if (t->evictions != nullptr || disk_budget_must_wait(t->budget, STORED_SNAPSHOT)) {
        return;
    }
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (e->put_paused && e->state == SNAPSHOT_OFFERED && entry_is_open(e)) {
            snapshots_disk_put(e);
        }
        e->put_paused = false;
    }
}

static void on_evicted(uv_work_t *work, int status)
{
    struct snapshot_eviction *v = work->data;
    struct snapshots *t = v->table;
    CHECK(status == 0);
    DL_DELETE(t->evictions, v);
    mem_free(v);
    t->changed = true;
    if (--t->works == 0 && t->closing) {
        snapshots_free(t);
    } else if (!t->closing) {
        budget_resume(t);
    }
}

static void budget_evict(void *data, const struct disk_item *item)
{
    struct snapshots *t = data;
    struct snapshots_entry *e = item->record;
    struct snapshot_eviction *v = mem_alloc(sizeof *v);
    if (v == nullptr) {
        return;
    }
    *v = (struct snapshot_eviction){
        .work = {.data = v}, .table = t, .name = item->id, .bytes = item->bytes};
    DL_APPEND(t->evictions, v);
    t->works++;
    removal_queue_add(t->config.loop, &v->work, nullptr, on_evict, on_evicted);
    if (e == nullptr || digest_compare(&e->name, &item->id) != 0) {
        return;
    }
    e->name = (struct digest){};
    e->stored_bytes = 0;
    if (e->state == SNAPSHOT_OFFERED && entry_is_open(e)) {
        snapshots_only_in_memory(e, EVICTED);
    } else if (e->state == SNAPSHOT_OFFERED) {
        snapshots_state_set(e, 0, EVICTED);
    }
}

/* The compressed size is known only after the write, so the request is for the size in memory. The
 * store takes no snapshot above half of its cap. */
void snapshots_budget_put(struct snapshots_entry *e)
{
    struct snapshots *t = e->table;
    const uint64_t half = t->config.disk_bytes_max / 2;
    const uint64_t bytes = e->cached.bytes < half ? e->cached.bytes : half;
    const struct disk_request request = {STORED_SNAPSHOT, e->function.text, bytes, bytes};
    struct errmsg msg = {""};
    if (t->store == nullptr || e->put_paused) {
        return;
    }
    e->put_paused = status_is_ok(disk_budget_admit(t->budget, &request, &msg));
    if (e->put_paused) {
        snapshots_state_set(e, SNAPSHOT_OFFERED, "");
        budget_resume(t);
    } else {
        snapshots_only_in_memory(e, msg.text);
    }
}

void snapshots_use_budget(struct snapshots *t, struct disk_budget *budget)
{
    t->budget = budget;
    (void)snprintf(t->directory, sizeof t->directory, "%s/snapshots", t->config.data);
    disk_budget_attach(budget, STORED_SNAPSHOT,
                       (struct disk_store){t, budget_list, budget_evict, budget_resume});
}
