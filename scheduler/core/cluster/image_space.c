#include "scheduler/core/cluster/image_space.h"

#include "common/readable.h"
#include "proto/builders.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/core/model/default_quota.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/image_uses.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

constexpr uint64_t GIB = UINT64_C(1) << 30;

static uint64_t less(uint64_t from, uint64_t bytes)
{
    return from > bytes ? from - bytes : 0;
}

static bool is_in(const struct catalog_image *i, const char *space)
{
    return strcmp(i->spec.space, space) == 0;
}

/* 0: the scheduler has not reported it. */
static uint64_t capacity_of(const struct member_view *m)
{
    return m->storage.report.chunks_capacity_bytes;
}

/* ---- What may go ---- */

struct dropping {
    const struct core *core;
    struct core_time now;
    const struct catalog_function *function;
    bool is_early; /* A download comes first, during which a rollout may finish. */
};

/* The functions of one manifest share layers, and replace them together. */
static bool loses_layers(const struct dropping *d, const struct catalog_function *f)
{
    if (f == d->function) {
        return true;
    }
    const struct access_scope scope = access_scope_of(f->name);
    return f->application != 0 && f->application == d->function->application &&
           gate_may(d->core, MAY(FUNCTION_DEPLOY), &scope);
}

static bool is_expendable(const void *data, const struct catalog_function *f,
                          const struct catalog_revision *r)
{
    const struct dropping *d = data;
    if (!loses_layers(d, f)) {
        return false;
    }
    const enum in_use how = in_use_revision(d->core, d->now, f, r);
    return how == IN_USE_NO || (d->is_early && (how == IN_USE_UNKNOWN || how == IN_USE_SERVING));
}

static void kept_mark(const struct catalog *c, const char *space, struct bytes kept)
{
    for (struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        for (size_t at = 0; is_in(i, space) && at + DIGEST_BYTES <= kept.size; at += DIGEST_BYTES) {
            if (memcmp(kept.data + at, i->spec.digest.v, DIGEST_BYTES) == 0) {
                image_uses_mark_needed(c, i);
            }
        }
    }
}

/* Lists all layers that only expendable revisions use. Going from the newest revision to the oldest
 * gives each layer to its last user, and the list is then reversed. */
static void droppable_list(const struct dropping *d, const char *space, struct bytes kept,
                           struct space_plan *out)
{
    const struct catalog *c = &d->core->catalog;
    out->count = 0;
    /* An idle builder's layers already count as unused. */
    if (d->function == nullptr || catalog_current(d->function)->spec.builder != BUILDER_NONE) {
        return;
    }
    image_uses_mark_without(c, (struct revision_filter){is_expendable, d});
    kept_mark(c, space, kept);
    const struct catalog_revision *r = d->function->revisions;
    do {
        r = r->prev; /* The first revision's `prev` is the last. */
        struct catalog_image *used[SPEC_IMAGES_MAX];
        const size_t count = images_of_spec(&c->images, &r->spec, used);
        for (size_t k = 0; k < count; k++) {
            if (catalog_image_is_layer(used[k]) && used[k]->needed_ms != IMAGE_NEEDED_NOW) {
                CHECK(out->count < countof(out->layers));
                out->layers[out->count++] = (struct dropped_layer){used[k], r};
                used[k]->needed_ms = IMAGE_NEEDED_NOW;
            }
        }
    } while (r != d->function->revisions);
    for (size_t k = 0; k < out->count / 2; k++) {
        const struct dropped_layer first = out->layers[k];
        out->layers[k] = out->layers[out->count - 1 - k];
        out->layers[out->count - 1 - k] = first;
    }
}

/* Names the other revisions that cannot run without the layer, as far as a reply holds. */
static void sharers_name(const struct catalog *c, struct dropped_layer layer, struct errmsg *msg)
{
    static const char more[] = " and more";
    msg->text[0] = '\0';
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            const bool is_lost = r != layer.revision && r->spec.builder == BUILDER_NONE &&
                                 image_is_in_spec(&c->images, &r->spec, layer.image) &&
                                 status_is_ok(images_are_there(&c->images, &r->spec, nullptr));
            if (!is_lost) {
                continue;
            }
            char id[DIGEST_STRING_BYTES];
            digest_format(&r->id, id);
            const size_t used = strlen(msg->text);
            const int size = snprintf(msg->text + used, sizeof msg->text - used, "%s%.12s of %s",
                                      used > 0 ? ", " : "", id, f->name);
            if (used + (size_t)size + sizeof more > REASON_BYTES_MAX) {
                memcpy(msg->text + used, more, sizeof more);
                return;
            }
        }
    }
}

struct status image_space_drop_check(const struct core *c, struct core_time now,
                                     const char *function, const char *ref, struct errmsg *msg)
{
    const struct dropping d = {c, now, catalog_function_find(&c->catalog, function), false};
    struct space_plan all;
    droppable_list(&d, "", bytes_of(nullptr, 0), &all);
    for (size_t k = 0; k < all.count; k++) {
        if (strcmp(all.layers[k].image->ref, ref) == 0) {
            sharers_name(&c->catalog, all.layers[k], msg);
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_CONFLICT,
                       "%.200s is not a layer that only old revisions of %.80s use", ref, function);
}

/* ---- The plan ---- */

/* The bytes of layers that can give way to a deploy. */
struct yielding {
    uint64_t unused; /* of the namespace, and evicted by a put */
    uint64_t recent; /* the same, but still in their grace period */
    uint64_t old;    /* of the function's expendable revisions */
    uint64_t others; /* unused, of other namespaces */
};

static struct yielding unused_measure(const struct core *c, struct core_time now,
                                      const struct space_request *r)
{
    struct yielding y = {};
    image_uses_mark(&c->catalog, nullptr);
    kept_mark(&c->catalog, r->space, r->kept);
    for (const struct catalog_image *i = c->catalog.images.images; i != nullptr; i = i->hh.next) {
        if (!catalog_image_is_layer(i) || i->needed_ms == IMAGE_NEEDED_NOW) {
            continue;
        }
        if (!is_in(i, r->space)) {
            y.others += i->spec.bytes;
        } else if (image_uses_is_evictable(i, now.unix_ms)) {
            y.unused += i->spec.bytes;
        } else {
            y.recent += i->spec.bytes;
        }
    }
    return y;
}

static bool store_takes(const struct core *c, const struct space_request *r, uint64_t capacity)
{
    const struct share_use alone = {r->bytes, r->bytes};
    if (r->space[0] != '\0' && namespaces_are_shared(c)) {
        return share_fits_within(alone, capacity);
    }
    return r->bytes <= capacity;
}

static const char *share_note(const struct space_request *r, uint64_t capacity)
{
    return r->bytes <= capacity ? ", three quarters of that for one namespace" : " in all";
}

/* New layers may share chunks with stored layers, so only the size of a whole store is certain to
 * rule them out. The leader and a quorum must store them. */
static struct status stores_check(const struct core *c, const struct space_request *r,
                                  struct errmsg *msg)
{
    const struct member_health *h = &c->member_health;
    const struct member_view *small = nullptr;
    size_t voters = 0, able = 0;
    for (const struct member_view *m = h->members; m < h->members + h->count; m++) {
        const bool takes = capacity_of(m) == 0 || store_takes(c, r, capacity_of(m));
        voters += m->voter;
        able += m->voter && takes;
        if (!takes && m->voter && (small == nullptr || m->self)) {
            small = m;
        }
    }
    if (small == nullptr || (!small->self && able > voters / 2)) {
        return status_ok();
    }
    char needed[READABLE_BYTES], capacity[READABLE_BYTES];
    readable_bytes(r->bytes, needed);
    readable_bytes(capacity_of(small), capacity);
    return status_fail(msg, STATUS_LIMIT,
                       "%s must be stored, and scheduler %s can hold %s%s; enlarge the schedulers' "
                       "disks, or raise limits.chunks in their scheduler.yaml",
                       needed, small->name.text, capacity, share_note(r, capacity_of(small)));
}

/* A node that has not reported its capacity may be large enough, and so may a pool's machine. */
static struct status nodes_check(const struct core *c, const struct space_request *r,
                                 struct errmsg *msg)
{
    if (r->function[0] == '\0' || c->nodes == nullptr || c->catalog.pools != nullptr) {
        return status_ok();
    }
    uint64_t largest = 0;
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        const uint64_t capacity = n->disk.image_capacity_bytes;
        if (capacity == 0 || store_takes(c, r, capacity)) {
            return status_ok();
        }
        largest = capacity > largest ? capacity : largest;
    }
    char needed[READABLE_BYTES], capacity[READABLE_BYTES];
    readable_bytes(r->bytes, needed);
    readable_bytes(largest, capacity);
    return status_fail(
        msg, STATUS_LIMIT,
        "an instance needs %s of layers, and the largest node can hold %s%s; enlarge "
        "a node's disk, or raise limits.images in its agent.yaml",
        needed, capacity, share_note(r, largest));
}

/* Also names a quota that is too small, so that an operator learns of both limits at once. */
static struct status disks_check(const struct core *c, const struct space_request *r,
                                 struct errmsg *msg)
{
    struct status s = stores_check(c, r, msg);
    if (status_is_ok(s)) {
        s = nodes_check(c, r, msg);
    }
    if (status_is_ok(s) || r->space[0] == '\0') {
        return s;
    }
    const uint64_t quota_bytes = image_space_use(c, r->space).bound;
    if (r->bytes <= quota_bytes) {
        return s;
    }
    char quota[READABLE_BYTES];
    readable_bytes(quota_bytes, quota);
    return status_prefix(msg, s, "neither the quota of namespace %s (%s) nor the disks suffice",
                         r->space, quota);
}

/* staying: the bytes of the namespace that cannot give way. */
static struct status quota_refuse(const struct space_request *r, uint64_t quota_bytes,
                                  uint64_t staying, struct errmsg *msg)
{
    char needed[READABLE_BYTES], quota[READABLE_BYTES], used[READABLE_BYTES];
    readable_bytes(r->bytes, needed);
    readable_bytes(quota_bytes, quota);
    readable_bytes(staying, used);
    /* A function's next version needs space beside the serving version. */
    const uint64_t advised_gib = (staying + 2 * r->bytes + GIB - 1) / GIB;
    return status_fail(msg, STATUS_LIMIT,
                       "%s must be stored, but the quota of namespace %s is %s, of which %s cannot "
                       "be dropped; see skep image list and skep image delete, or ask an operator "
                       "to raise the quota: skep setting set " NAMESPACE_SETTINGS
                       "%s.images %" PRIu64 "Gi",
                       needed, r->space, quota, used, r->space, advised_gib);
}

static struct status store_refuse(const struct space_request *r, uint64_t available_bytes,
                                  struct errmsg *msg)
{
    char needed[READABLE_BYTES], available[READABLE_BYTES];
    readable_bytes(r->bytes, needed);
    readable_bytes(available_bytes, available);
    return status_fail(msg, STATUS_LIMIT,
                       "%s must be stored, and the schedulers would have %s free even without the "
                       "function's old revisions; delete unused images and functions, enlarge the "
                       "schedulers' disks, or raise limits.chunks",
                       needed, available);
}

/* Shortens the list to the fewest whole revisions that free so many bytes. */
static void plan_shorten(struct space_plan *p, uint64_t bytes)
{
    size_t count = 0;
    for (uint64_t freed = 0; count < p->count; count++) {
        const bool begins_revision =
            count == 0 || p->layers[count].revision != p->layers[count - 1].revision;
        if (freed >= bytes && begins_revision) {
            break;
        }
        freed += p->layers[count].image->spec.bytes;
    }
    p->count = count;
}

struct status image_space_plan(const struct core *c, struct core_time now,
                               const struct space_request *r, struct space_plan *out,
                               struct errmsg *msg)
{
    CHECK(r->next_bytes <= r->bytes);
    const bool is_early = r->next_bytes == 0;
    out->count = 0;
    /* Later on, the upload finds out which chunks the stores really lack. */
    if (is_early) {
        TRY(disks_check(c, r, msg));
    }
    if (r->space[0] == '\0') {
        return status_ok();
    }
    const struct stored_use use = image_space_use(c, r->space);
    if (use.used + r->bytes <= use.bound) {
        return status_ok();
    }
    /* Nothing is dropped for a layer that the put would refuse. */
    TRY(image_quota_size_check(&c->catalog, &(struct image_spec){.bytes = r->next_bytes}, msg));
    struct yielding y = unused_measure(c, now, r);
    const struct dropping d = {c, now, catalog_function_find(&c->catalog, r->function), is_early};
    droppable_list(&d, r->space, r->kept, out);
    for (size_t k = 0; k < out->count; k++) {
        y.old += out->layers[k].image->spec.bytes;
    }
    CHECK(y.unused + y.recent + y.old <= use.used);
    const uint64_t staying = use.used - y.unused - y.old - (is_early ? y.recent : 0);
    if (staying + r->bytes > use.bound) {
        return quota_refuse(r, use.bound, staying, msg);
    }
    plan_shorten(out, is_early ? 0 : less(use.used - y.unused + r->next_bytes, use.bound));
    const uint64_t available = uploads_available(c) + y.unused + y.old + y.others;
    if (out->count > 0 && r->bytes > available) {
        return store_refuse(r, available, msg);
    }
    return out->count > 0 ? stores_check(c, r, msg) : status_ok();
}
