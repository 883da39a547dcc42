#include "scheduler/core/nodes/node_disks.h"

#include "common/manifest/step_needs.h"
#include "proto/stored_kind.h"
#include "proto/volumes.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/alerts.h"
#include "scheduler/core/model/nodes.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* A search of all functions delays later searches by this much for each function, so that searches
 * take a small part of the leader's time. An agent repeats a question that gets no answer. */
enum { SEARCH_US_PER_FUNCTION = 20, SEARCH_AHEAD_US_MAX = 200 * 1000 };

struct sought_image {
    const struct image_table *images;
    const struct stored_item *item;
    char hex[DIGEST_STRING_BYTES];
};

static bool pin_has(const char *pin, const char *hex)
{
    const char *colon = pin == nullptr ? nullptr : strrchr(pin, ':');
    return colon != nullptr && strcmp(colon + 1, hex) == 0;
}

static bool stack_has(const struct catalog_image *top, const char *hex)
{
    bool found = pin_has(top->pin, hex);
    for (size_t k = 0; k < top->spec.below_count && !found; k++) {
        found = pin_has(top->spec.below[k].text, hex);
    }
    return found;
}

/* No revision names a saved sandbox, or a cached layer or step. But the next sandbox, build or run
 * of an application may need it, and its base. The agent evicts them when it needs the space. */
static bool is_cached(const struct sought_image *s)
{
    struct name space;
    qname_namespace(s->item->function, &space);
    const bool owned = s->item->kind == STORED_IMAGE && s->item->function[0] != '\0';
    for (const struct catalog_image *i = owned ? s->images->images : nullptr; i != nullptr;
         i = i->hh.next) {
        if ((digest_compare(&i->spec.digest, &s->item->id) == 0 ||
             (i->spec.below_count == 1 && pin_has(i->spec.below[0].text, s->hex))) &&
            (catalog_image_is_layer(i) || image_is_saved(&i->spec)) &&
            strcmp(i->spec.space, space.text) == 0) {
            return true;
        }
    }
    return false;
}

static bool revision_names(const struct catalog_revision *r, const struct sought_image *s)
{
    const struct function_spec *spec = &r->spec;
    bool named = false;
    if (s->item->kind == STORED_CODE) {
        return digest_compare(&r->id, &s->item->id) == 0;
    }
    if (s->item->kind == STORED_IMAGE) {
        for (size_t k = 0; k < spec->layers_count && !named; k++) {
            named = pin_has(spec->layers[k].value, s->hex);
        }
        const struct catalog_image *top =
            layer_pin_is_step(spec->image) ? images_find_pinned(s->images, spec->name, spec->image)
                                           : nullptr;
        return named || pin_has(spec->image, s->hex) || (top != nullptr && stack_has(top, s->hex));
    }
    named = step_needs_cache_is_of(s->item->cache, spec->name);
    for (size_t k = 0; k < spec->volumes_count && !named; k++) {
        struct name cache;
        named = volume_is_cache(&spec->volumes[k]) &&
                status_is_ok(cache_qualify(spec->name, spec->volumes[k].cache, &cache, nullptr)) &&
                strcmp(cache.text, s->item->cache) == 0;
    }
    return named;
}

static bool function_names(const struct catalog_function *f, const struct sought_image *s)
{
    const struct catalog_revision *r = f == nullptr ? nullptr : f->revisions;
    while (r != nullptr && !revision_names(r, s)) {
        r = r->next;
    }
    return r != nullptr;
}

/* Returns the item's owner, or "" for none. NULL: the agent is right, or must ask again. */
static const char *correction_of(struct core *c, struct core_time now,
                                 const struct stored_item *item)
{
    struct sought_image s = {.images = &c->catalog.images, .item = item};
    digest_format(&item->id, s.hex);
    if (item->kind == STORED_SNAPSHOT || item->kind >= STORED_KINDS ||
        function_names(catalog_function_find(&c->catalog, item->function), &s) || is_cached(&s)) {
        return nullptr;
    }
    if (item->kind == STORED_CODE && item->function[0] != '\0') {
        return ""; /* A revision belongs to one function. */
    }
    if (c->owner_search_us > now.mono_us + SEARCH_AHEAD_US_MAX) {
        return nullptr;
    }
    c->owner_search_us = c->owner_search_us > now.mono_us ? c->owner_search_us : now.mono_us;
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        c->owner_search_us += SEARCH_US_PER_FUNCTION;
        if (function_names(f, &s)) {
            return f->name;
        }
    }
    return "";
}

static void owners_answer(struct core *c, struct core_time now, const struct node *n,
                          const struct heartbeat *h)
{
    struct stored_item items[STORED_ITEMS_MAX];
    size_t count = 0;
    for (size_t k = 0; k < h->stored_count && k < STORED_ITEMS_MAX; k++) {
        items[count] = h->stored[k];
        items[count].function = correction_of(c, now, &h->stored[k]);
        count += items[count].function != nullptr;
    }
    if (count > 0) {
        const struct message m = {.type = MESSAGE_STORED_OWNERS,
                                  .term = c->term,
                                  .stored_owners = {.items = items, .items_count = count}};
        c->env.send(c->env.data, n->peer, &m);
    }
}

void node_disks_heartbeat(struct core *c, struct core_time now, struct node *n,
                          const struct heartbeat *h)
{
    const bool was_full = n->disk.full;
    n->disk = h->disk_count > 0 ? h->disk[0] : (struct disk_report){.path = ""};
    (void)snprintf(n->disk_path, sizeof n->disk_path, "%s", n->disk.path);
    n->disk.path = n->disk_path;
    if (n->disk.full != was_full) {
        decisions_add(c, now, n->name, "%s",
                      was_full ? "its disk has free space again"
                               : "its disk is full; the node gets no new instances");
    }
    owners_answer(c, now, n, h);
}

void node_disks_warning(const struct node *n, char out[NODE_DISKS_WARNING_BYTES])
{
    (void)snprintf(
        out, NODE_DISKS_WARNING_BYTES,
        "the node has %" PRIu64 " MiB free at %s, and %s below %" PRIu64 " MiB; free disk space",
        n->disk.free_bytes >> 20, n->disk_path,
        n->disk.full ? "starts no instances" : "will refuse starts", n->disk.floor_bytes >> 20);
}

void node_disks_alert(struct core *c, struct core_time now, const struct node *n)
{
    if (!node_ready(n) || !n->disk.low) {
        return;
    }
    /* The alert of a scheduler with the same name is more urgent. */
    const struct alert *other = alert_find(&c->alerts, ALERT_DISK_LOW, n->name);
    if (other != nullptr && other->pass == c->alerts.pass) {
        return;
    }
    char warning[NODE_DISKS_WARNING_BYTES];
    const struct alert_found found = {
        .kind = ALERT_DISK_LOW, .object = n->name, .command = "skep node show", .options = ""};
    node_disks_warning(n, warning);
    alert_raise(c, now, &found, "%s", warning);
}
