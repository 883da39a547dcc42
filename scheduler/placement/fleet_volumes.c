/* Disks, caches and directories in placement.
 *
 * A node's disk is held by the scratch disks of its instances, and once by each cache that an
 * instance mounts. Other caches hold nothing, because the agent evicts them. Only functions with
 * volumes pay for these sums, which are made when they are needed. */
#include "scheduler/placement/fleet_internal.h"

#include "common/share.h"
#include "scheduler/placement/resources.h"
#include "scheduler/state/values/function_spec.h"

#include <string.h>

static uint64_t bounded(uint64_t bytes)
{
    return (uint64_t)resources_bytes(bytes);
}

/* ---- What functions need ---- */

struct volume_needs *volume_needs_new(struct tags *t, const char *function,
                                      const struct function_spec *spec)
{
    if (spec == nullptr || !spec_has_volumes(spec)) {
        return nullptr;
    }
    struct name space, cache;
    struct volume_needs *needs = mem_must(mem_zalloc(1, sizeof *needs));
    qname_namespace(function, &space);
    needs->space = tags_hold_text(t, TAG_NAMESPACE, space.text);
    needs->scratch_bytes = bounded(spec->disk_bytes);
    needs->phi = spec_is_sensitive(spec);
    for (size_t i = 0; i < spec->volumes_count && i < VOLUMES_MAX; i++) {
        const struct volume_use *v = &spec->volumes[i];
        if (!volume_is_cache(v)) {
            needs->all[needs->count++] = (struct volume_need){
                .tag = tags_hold_text(t, TAG_DIRECTORY, volume_directory(v)), .write = v->write};
        } else if (v->bytes > 0 &&
                   status_is_ok(cache_qualify(function, v->cache, &cache, nullptr))) {
            needs->all[needs->count++] = (struct volume_need){
                .tag = tags_hold_text(t, TAG_CACHE, cache.text), .bytes = bounded(v->bytes)};
        }
    }
    return needs;
}

void volume_needs_free(struct tags *t, struct volume_needs *needs)
{
    if (needs == nullptr) {
        return;
    }
    for (size_t i = 0; i < needs->count; i++) {
        tags_release(t, needs->all[i].tag);
    }
    tags_release(t, needs->space);
    mem_free(needs);
}

/* ---- What nodes have ---- */

static void volume_add(struct fleet_node *n, struct tags *t, struct node_volume v)
{
    if (tag_set_add(&n->tags, v.tag)) {
        n->volumes.all[n->volumes.count++] = v;
    }
    tags_release(t, v.tag);
}

void fleet_node_volumes(struct fleet *f, struct fleet_node *n, const struct volume_inventory *v)
{
    for (size_t i = 0; i < n->volumes.count; i++) {
        (void)tag_set_remove(&n->tags, &f->tags, n->volumes.all[i].tag);
    }
    mem_free(n->volumes.all);
    n->volumes = (struct node_volumes){.shared = f->disks_shared};
    if (v != nullptr) {
        n->volumes.disk_bytes = bounded(v->disk_bytes);
        n->volumes.all = mem_must(
            mem_zalloc(v->caches_count + v->directories_count + 1, sizeof *n->volumes.all));
    }
    for (size_t i = 0; v != nullptr && i < v->directories_count; i++) {
        const struct directory_report *d = &v->directories[i];
        volume_add(n, &f->tags,
                   (struct node_volume){.tag = tags_hold_text(&f->tags, TAG_DIRECTORY, d->name),
                                        .directory = d});
    }
    for (size_t i = 0; v != nullptr && i < v->caches_count; i++) {
        const struct cache_report *c = &v->caches[i];
        volume_add(n, &f->tags,
                   (struct node_volume){.tag = tags_hold_text(&f->tags, TAG_CACHE, c->name),
                                        .bytes = bounded(c->bytes)});
    }
    fleet_index_put(f, n);
    fleet_gain(f, n);
}

void fleet_disks_share(struct fleet *f, bool shared)
{
    if (f->disks_shared == shared) {
        return;
    }
    f->disks_shared = shared;
    for (struct fleet_node *n = f->nodes, *next; n != nullptr; n = next) {
        next = n->next;
        n->volumes.shared = shared;
        if (!shared && n->volumes.disk_bytes > 0) {
            fleet_gain(f, n);
        }
    }
}

static const struct node_volume *volume_find(const struct fleet_node *n, const struct tag *tag)
{
    for (size_t i = 0; i < n->volumes.count; i++) {
        if (n->volumes.all[i].tag == tag) {
            return &n->volumes.all[i];
        }
    }
    return nullptr;
}

uint32_t fleet_volumes_missed(const struct volume_needs *needs, const struct fleet_node *n)
{
    uint32_t missed = 0;
    for (size_t i = 0; needs != nullptr && i < needs->count; i++) {
        missed += needs->all[i].bytes > 0 && !tag_set_has(&n->tags, needs->all[i].tag);
    }
    return missed;
}

/* ---- The disk ---- */

struct disk_sum {
    const struct fleet_node *node;
    const struct tag *space; /* whose part is use.own */
    struct share_use use;
    struct volume_need *caches; /* those that are counted, with the size that counts */
    size_t count, capacity;
};

static void sum_add(struct disk_sum *s, const struct volume_needs *of, uint64_t bytes)
{
    s->use.total += bytes;
    s->use.own += of->space == s->space ? bytes : 0;
}

/* A cache has the largest size that any function has asked for. */
static void sum_cache(struct disk_sum *s, const struct volume_needs *of,
                      const struct volume_need *cache)
{
    size_t at = 0;
    while (at < s->count && s->caches[at].tag != cache->tag) {
        at++;
    }
    if (at == s->count) {
        const struct node_volume *there = volume_find(s->node, cache->tag);
        s->caches = mem_must(mem_grow(s->caches, s->count, &s->capacity, sizeof *s->caches));
        s->caches[s->count++] =
            (struct volume_need){.tag = cache->tag, .bytes = there != nullptr ? there->bytes : 0};
        sum_add(s, of, s->caches[at].bytes);
    }
    if (cache->bytes > s->caches[at].bytes) {
        sum_add(s, of, cache->bytes - s->caches[at].bytes);
        s->caches[at].bytes = cache->bytes;
    }
}

static void sum_needs(struct disk_sum *s, const struct volume_needs *needs)
{
    sum_add(s, needs, needs->scratch_bytes);
    for (size_t i = 0; i < needs->count; i++) {
        if (needs->all[i].bytes > 0) {
            sum_cache(s, needs, &needs->all[i]);
        }
    }
}

static void sum_holds(struct disk_sum *s, const struct gone *gone)
{
    const struct fleet_hold *h;
    DL_FOREACH(s->node->holds, h) {
        if (h->volumes != nullptr && !fleet_hold_is_gone(h, gone)) {
            sum_needs(s, h->volumes);
        }
    }
}

uint64_t fleet_node_disk(const struct fleet_node *n)
{
    struct disk_sum s = {.node = n};
    sum_holds(&s, nullptr);
    mem_free(s.caches);
    return s.use.total;
}

/* An instance that adds nothing fits, even on a disk that is overbooked. */
static uint32_t failing_disk(const struct volume_needs *needs, const struct fleet_node *n,
                             const struct gone *gone)
{
    struct disk_sum s = {.node = n, .space = needs->space};
    sum_holds(&s, gone);
    const uint64_t before = s.use.total;
    sum_needs(&s, needs);
    mem_free(s.caches);
    if (s.use.total == before) {
        return 0;
    }
    if (s.use.total > n->volumes.disk_bytes) {
        return 1u << FLEET_CHECK_DISK;
    }
    return n->volumes.shared && !share_fits_within(s.use, n->volumes.disk_bytes)
               ? 1u << FLEET_CHECK_DISK_SHARE
               : 0;
}

uint32_t fleet_volumes_failing(const struct volume_needs *needs, const struct fleet_node *n,
                               const struct gone *gone)
{
    if (needs == nullptr) {
        return 0;
    }
    uint32_t failing = failing_disk(needs, n, gone);
    for (size_t i = 0; i < needs->count; i++) {
        const struct volume_need *need = &needs->all[i];
        if (need->bytes > 0) {
            continue;
        }
        const struct node_volume *v = volume_find(n, need->tag);
        const bool must_encrypt = needs->phi && need->write && n->encrypted_only;
        if (v == nullptr || !directory_admits(v->directory, tag_text(needs->space), need->write) ||
            (must_encrypt && !v->directory->encrypted)) {
            failing |= 1u << FLEET_CHECK_DIRECTORY;
        } else if (v->directory->problem[0] != '\0' && (gone == nullptr || !gone->all)) {
            failing |= 1u << FLEET_CHECK_DIRECTORY_DOWN;
        }
    }
    return failing;
}
