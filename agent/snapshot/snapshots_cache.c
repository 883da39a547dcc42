/* Which snapshots are open: within the limit of memory, and by the leader's plans. */
#include "agent/snapshot/snapshots_internal.h"

static bool is_busy(const void *owner)
{
    const struct snapshots_entry *e = owner;
    return e->works > 0 || e->put_paused || e->waits != nullptr;
}

/* Standby instances map the snapshot's memory, so they end with it. */
static void entry_close(struct snapshots_entry *e)
{
    struct snapshots *t = e->table;
    snapshots_files_close(e);
    e->closed = true;
    t->changed = true;
    t->config.gone(t->config.gone_data, &e->revision);
}

void snapshots_trim(struct snapshots *t, const struct snapshots_entry *spared)
{
    for (struct snapshots_entry *e;
         (e = snapshot_cache_evict(&t->cache, is_busy, spared)) != nullptr;) {
        entry_close(e);
        if (digest_is_zero(&e->name)) {
            snapshots_state_set(
                e, 0, "it was evicted from memory by other snapshots, and was not on the disk");
        }
    }
}

/* A snapshot is opened once for each window, so that it does not return after an eviction. A
 * snapshot that is only in memory stays open. */
static void plan_follow(struct snapshots_entry *e, uint64_t now_ms)
{
    if (!e->plan.given || e->state != SNAPSHOT_OFFERED || digest_is_zero(&e->name) || is_busy(e)) {
        return;
    }
    const bool wanted = keep_plan_holds(&e->plan, now_ms);
    if (!wanted && entry_is_open(e)) {
        entry_close(e);
        e->table->closed_by_plan++;
    } else if (wanted && !e->in_window && !entry_is_open(e) && e->table->known) {
        e->table->opened_by_plan += snapshots_open_begin(e);
    }
    e->in_window = wanted;
}

void snapshots_keep(struct snapshots *t, const struct snapshot_keep *m)
{
    struct snapshots_entry *e = snapshots_find(t, &m->revision);
    if (e != nullptr) {
        const uint64_t now_ms = uv_now(t->config.loop);
        e->plan = keep_plan_of(m->open, m->open_count, now_ms);
        e->in_window = true; /* A window that has begun keeps the snapshot, and opens none. */
        plan_follow(e, now_ms);
    }
}

void snapshots_tick(struct snapshots *t)
{
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        plan_follow(e, uv_now(t->config.loop));
    }
    snapshots_trim(t, nullptr);
}
