/* What the leader hears of the node's volumes. */
#include "agent/volume/volume_internal.h"

#include "common/mem.h"

#include <string.h>
#include <sys/statvfs.h>

enum {
    MEASURE_MS = 5000,
    REPEAT_MS = 60 * 1000, /* A heartbeat may be lost. */
};

static void caches_measure(struct volume_store *t)
{
    for (struct volume *v = t->all; v != nullptr && volume_fs_is_sized(); v = v->next) {
        struct volume_fs fs;
        struct statvfs st;
        if (!volume_is_named(v) || !v->mounted || v == t->working) {
            continue;
        }
        volume_fs_of(t, v, &fs);
        if (statvfs(fs.mount, &st) == 0) {
            const uint64_t used_bytes = (uint64_t)(st.f_blocks - st.f_bfree) * st.f_frsize;
            t->changed = t->changed || used_bytes != v->used_bytes;
            v->used_bytes = used_bytes;
        }
    }
}

static void inventory_make(struct volume_store *t)
{
    struct volume_inventory *out = &t->inventory;
    const struct volume *v;
    size_t count = 0;
    DL_COUNT(t->all, v, count);
    arena_reset(&t->arena);
    *out = (struct volume_inventory){.disk_bytes = t->capacity_bytes, .why = t->why.text};
    out->directories = directory_watch_reports(t->directories, &out->directories_count);
    out->caches = mem_must(arena_zalloc(&t->arena, count + 1, sizeof *out->caches));
    for (v = t->all; v != nullptr && out->caches_count < CACHES_REPORTED_MAX; v = v->next) {
        if (volume_is_named(v)) {
            out->caches[out->caches_count++] = (struct cache_report){
                .name = mem_must(arena_text(&t->arena, v->name.text, strlen(v->name.text))),
                .namespace_ms = v->namespace_ms,
                .bytes = v->bytes,
                .used_bytes = v->used_bytes,
                .used_ms = v->used_ms,
                .instances = v->users};
        }
    }
}

struct volume_inventory *volume_store_inventory(struct volume_store *t, bool *news)
{
    const uint64_t now_ms = uv_now(t->config.loop);
    if (t->changed || now_ms >= t->measured_ms + MEASURE_MS) {
        t->measured_ms = now_ms;
        caches_measure(t);
    }
    const bool has_any = t->inventory.caches_count + t->inventory.directories_count > 0;
    *news = directory_watch_changed(t->directories) || t->changed ||
            (has_any && now_ms >= t->reported_ms + REPEAT_MS);
    if (*news) {
        t->changed = false;
        t->reported_ms = now_ms;
        inventory_make(t);
    }
    return &t->inventory;
}
