#include "scheduler/state/inventories.h"

#include "common/share.h"
#include "common/store/digest.h"
#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/state/image_uses.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/values/state_hash.h"
#include "scheduler/state/vulns.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Zero-padded, so that it can be hashed. */
struct subject_key {
    uint32_t kind;
    struct name space, name;
};

struct inventory_use {
    struct digest version;
    struct catalog_inventory *inventory;
    uint64_t time_ms;
    struct inventory_subject *subject;
    struct inventory_use *prev, *next;           /* of the subject */
    struct inventory_use *user_prev, *user_next; /* of the inventory */
};

struct inventory_subject {
    struct subject_key key;
    struct inventory_use *uses; /* never empty */
    UT_hash_handle hh;
};

static const struct digest no_version;

const char *subject_kind_name(enum subject_kind kind)
{
    static const char *const names[SUBJECT_KINDS] = {"node", "image", "function"};
    return names[kind];
}

/* ---- The table ---- */

static struct subject_key key_of(enum subject_kind kind, const char *space, const char *name)
{
    struct subject_key k;
    memset(&k, 0, sizeof k);
    k.kind = kind;
    (void)snprintf(k.space.text, sizeof k.space.text, "%s", space == nullptr ? "" : space);
    (void)snprintf(k.name.text, sizeof k.name.text, "%s", name);
    return k;
}

static struct subject_key key_of_function(const char *name)
{
    struct name space;
    qname_namespace(name, &space);
    return key_of(SUBJECT_FUNCTION, space.text, name);
}

static struct inventory_subject *subject_find(const struct inventory_table *t,
                                              const struct subject_key *key)
{
    struct inventory_subject *s;
    HASH_FIND(hh, t->subjects, key, sizeof *key, s);
    return s;
}

static struct inventory_use *use_find(const struct inventory_subject *s,
                                      const struct digest *version)
{
    struct inventory_use *u = s == nullptr ? nullptr : s->uses;
    while (u != nullptr && digest_compare(&u->version, version) != 0) {
        u = u->next;
    }
    return u;
}

static struct catalog_inventory *text_find(const struct inventory_table *t, const struct digest *d)
{
    struct catalog_inventory *i;
    HASH_FIND(hh, t->inventories, d, sizeof *d, i);
    return i;
}

struct catalog_inventory *inventories_find(const struct catalog *c, const struct digest *digest)
{
    return c->vulns == nullptr ? nullptr : text_find(&c->vulns->inventories, digest);
}

const struct catalog_inventory *inventories_of_node(const struct catalog *c, const char *node)
{
    const struct subject_key key = key_of(SUBJECT_NODE, "", node);
    const struct inventory_subject *s =
        c->vulns == nullptr ? nullptr : subject_find(&c->vulns->inventories, &key);
    return s == nullptr ? nullptr : s->uses->inventory;
}

/* The caller gives the inventory a use, or releases it. */
static struct status text_add(struct inventory_table *t, struct bytes text, const char *space,
                              struct catalog_inventory **out, struct errmsg *msg)
{
    struct catalog_inventory fresh = {.uses = 0};
    TRY(package_inventory_check(text, &fresh.summary, msg));
    (void)mem_must(status_is_ok(digest_of(&text, 1, &fresh.digest)) ? t : nullptr);
    *out = text_find(t, &fresh.digest);
    if (*out == nullptr) {
        (void)snprintf(fresh.space.text, sizeof fresh.space.text, "%s", space);
        fresh.text = bytes_of(mem_must(mem_dup(text.data, text.size)), text.size);
        struct catalog_inventory *i = mem_must(mem_dup(&fresh, sizeof fresh));
        HASH_ADD(hh, t->inventories, digest, sizeof i->digest, i);
        t->bytes += text.size;
        *out = i;
    }
    return status_ok();
}

static void text_release(struct inventory_table *t, struct catalog_inventory *i)
{
    if (i->uses == 0) {
        t->bytes -= i->text.size;
        HASH_DEL(t->inventories, i);
        mem_free((void *)(uintptr_t)i->text.data);
        mem_free(i);
    }
}

/* With its last use, the subject goes too. */
static void use_remove(struct inventory_table *t, struct inventory_subject *s,
                       struct inventory_use *u)
{
    DL_DELETE(s->uses, u);
    DL_DELETE2(u->inventory->users, u, user_prev, user_next);
    u->inventory->uses--;
    text_release(t, u->inventory);
    t->bytes -= INVENTORY_USE_BYTES;
    mem_free(u);
    if (s->uses == nullptr) {
        HASH_DEL(t->subjects, s);
        mem_free(s);
    }
}

static void use_put(struct inventory_table *t, const struct subject_key *key,
                    const struct digest *version, struct catalog_inventory *i, uint64_t time_ms)
{
    struct inventory_subject *s = subject_find(t, key);
    if (s == nullptr) {
        s = mem_must(mem_zalloc(1, sizeof *s));
        s->key = *key;
        HASH_ADD(hh, t->subjects, key, sizeof s->key, s);
    }
    struct inventory_use *before = use_find(s, version), *u = mem_must(mem_zalloc(1, sizeof *u));
    *u = (struct inventory_use){
        .version = *version, .inventory = i, .time_ms = time_ms, .subject = s};
    DL_APPEND(s->uses, u);
    DL_APPEND2(i->users, u, user_prev, user_next);
    i->uses++;
    t->bytes += INVENTORY_USE_BYTES;
    if (before != nullptr) {
        use_remove(t, s, before);
    }
}

void inventories_close(struct inventory_table *t)
{
    while (t->subjects != nullptr) {
        use_remove(t, t->subjects, t->subjects->uses);
    }
    while (t->inventories != nullptr) {
        text_release(t, t->inventories);
    }
}

/* ---- Following the catalog ---- */

static bool version_exists(const struct catalog *c, const struct subject_key *k,
                           const struct digest *version)
{
    if (k->kind == SUBJECT_NODE) {
        return catalog_node_find(c, k->name.text) != nullptr;
    }
    if (k->kind == SUBJECT_FUNCTION) {
        const struct catalog_function *f = catalog_function_find(c, k->name.text);
        return f != nullptr && catalog_revision_find(f, version) != nullptr;
    }
    char ref[CATALOG_IMAGE_REF_BYTES];
    image_spec_ref(
        &(struct image_spec){.name = k->name.text, .space = k->space.text, .digest = *version},
        ref);
    return images_find(&c->images, ref) != nullptr;
}

static void subject_trim(struct catalog *c, struct inventory_subject *s)
{
    for (struct inventory_use *u = s == nullptr ? nullptr : s->uses, *next; u != nullptr;
         u = next) {
        next = u->next;
        if (!version_exists(c, &s->key, &u->version)) {
            use_remove(&c->vulns->inventories, s, u);
        }
    }
}

void inventories_sweep(struct catalog *c)
{
    struct inventory_subject *s = c->vulns == nullptr ? nullptr : c->vulns->inventories.subjects,
                             *next;
    for (; s != nullptr; s = next) {
        next = s->hh.next;
        subject_trim(c, s);
    }
}

static bool space_fits(const struct inventory_table *t, const char *space)
{
    struct share_use use = {INVENTORY_USE_BYTES, t->bytes + INVENTORY_USE_BYTES};
    if (use.total <= INVENTORIES_BYTES_MAX) {
        return true;
    }
    for (const struct catalog_inventory *i = t->inventories; i != nullptr; i = i->hh.next) {
        use.own += strcmp(i->space.text, space) == 0 ? i->text.size : 0;
    }
    for (const struct inventory_subject *s = t->subjects; s != nullptr; s = s->hh.next) {
        const struct inventory_use *u = strcmp(s->key.space.text, space) == 0 ? s->uses : nullptr;
        for (; u != nullptr; u = u->next) {
            use.own += INVENTORY_USE_BYTES;
        }
    }
    return share_fits(use, INVENTORIES_BYTES_MAX);
}

static struct status subject_put(struct catalog *c, const struct subject_key *key,
                                 const struct digest *version, struct bytes text,
                                 struct errmsg *msg)
{
    struct inventory_table *t = &vulns_of(c)->inventories;
    struct catalog_inventory *i;
    TRY(text_add(t, text, key->space.text, &i, msg));
    const struct inventory_subject *s = subject_find(t, key);
    const struct inventory_use *last = s == nullptr ? nullptr : s->uses->prev;
    const struct inventory_use *same = use_find(s, version);
    if (same != nullptr && same->inventory == i) {
        return status_ok();
    }
    if (!space_fits(t, key->space.text)) {
        text_release(t, i);
        return status_fail(msg, STATUS_LIMIT, "the space for inventories is full");
    }
    /* New code with the same packages needs no new scan. */
    use_put(t, key, version, i,
            last != nullptr && last->inventory == i ? last->time_ms : c->time_ms);
    return status_ok();
}

struct status inventories_apply_node(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    const struct command_node_inventory *m = &cmd->command_node_inventory;
    const struct catalog_inventory *known = inventories_find(c, &m->digest);
    if (catalog_node_find(c, m->node) == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s", m->node);
    }
    const struct subject_key key = key_of(SUBJECT_NODE, "", m->node);
    return subject_put(c, &key, &no_version, known != nullptr ? known->text : m->text, msg);
}

static void version_follow(struct catalog *c, struct subject_key key, const struct digest *version,
                           struct bytes text)
{
    /* The inventories of unused layers must not keep out those of what runs. */
    const bool evicts = catalog_cluster_version(c) >= VERSION_20;
    for (uint64_t bytes = 1 << 20;
         text.size > 0 && subject_put(c, &key, version, text, nullptr).code == STATUS_LIMIT &&
         evicts && key.space.text[0] != '\0' && image_uses_evict(c, key.space.text, bytes);
         bytes *= 2) {
        inventories_sweep(c);
    }
    if (c->vulns != nullptr) {
        subject_trim(c, subject_find(&c->vulns->inventories, &key));
    }
}

void inventories_follow(struct catalog *c, const struct command *cmd)
{
    const struct bytes none = {};
    if (cmd->type == COMMAND_DEPLOY) {
        const struct command_deploy *d = &cmd->command_deploy;
        version_follow(c, key_of_function(d->spec->name), &d->revision, d->inventory);
    } else if (cmd->type == COMMAND_IMAGE_PUT) {
        const struct image_spec *spec = cmd->command_image_put.spec;
        if (c->images.removed_index == c->index) {
            inventories_sweep(c);
        }
        version_follow(c, key_of(SUBJECT_IMAGE, spec->space, spec->name), &spec->digest,
                       image_is_saved(spec) ? none : cmd->command_image_put.inventory);
    } else if (cmd->type == COMMAND_FUNCTION_DELETE) {
        version_follow(c, key_of_function(cmd->command_function_delete.name), nullptr, none);
    } else if (cmd->type == COMMAND_NODE_REMOVE) {
        version_follow(c, key_of(SUBJECT_NODE, "", cmd->command_node_remove.name), nullptr, none);
    } else if (cmd->type == COMMAND_MACHINE_MOVE) {
        version_follow(c, key_of(SUBJECT_NODE, "", cmd->command_machine_move.name), nullptr, none);
    } else if (cmd->type == COMMAND_IMAGE_DELETE || cmd->type == COMMAND_IMAGE_GC ||
               cmd->type == COMMAND_NAMESPACE_END) {
        inventories_sweep(c);
    }
}

/* ---- Targets ---- */

static void target_append(struct scan_targets *t, const struct scan_target *target)
{
    t->items = mem_must(mem_grow(t->items, t->count, &t->capacity, sizeof *target));
    t->items[t->count++] = *target;
}

static void target_add(const struct catalog *c, struct scan_targets *t, struct subject_key key,
                       const char *name, const struct digest *version)
{
    const struct inventory_subject *s =
        c->vulns == nullptr ? nullptr : subject_find(&c->vulns->inventories, &key);
    const struct inventory_use *own = use_find(s, version);
    struct scan_target target = {.kind = key.kind,
                                 .name = name,
                                 .space = key.space,
                                 .version = *version,
                                 .inventory = own == nullptr ? nullptr : own->inventory,
                                 .since_ms = own == nullptr ? 0 : own->time_ms};
    target_append(t, &target);
    if (s == nullptr || (own != nullptr && !own->inventory->summary.incomplete)) {
        return;
    }
    target.earlier = true;
    for (const struct inventory_use *u = s->uses; u != nullptr; u = u->next) {
        target.inventory = u->inventory;
        if (u != own) {
            target_append(t, &target);
        }
    }
}

/* An earlier revision serves while its successor cannot start. A builder has no code. */
static bool is_target(const struct catalog *c, const struct catalog_function *f,
                      const struct catalog_revision *r)
{
    if (r->spec.builder != BUILDER_NONE) {
        return false;
    }
    return catalog_cluster_version(c) >= VERSION_19
               ? revision_history_may_serve(f, r)
               : r == catalog_current(f) || r == catalog_canary(f);
}

struct image_mark {
    struct subject_key key;
    const struct catalog_image *image;
    bool used;
    UT_hash_handle by_image, by_name;
};

/* The inventory of a build step covers the images below it, whose packages it may have upgraded. */
static void images_mark_used(const struct catalog *c, struct image_mark *marks,
                             const struct function_spec *spec)
{
    struct catalog_image *images[SPEC_IMAGES_MAX];
    const struct catalog_image *root = images_find_pinned(&c->images, spec->name, spec->image);
    for (size_t left = images_of_spec(&c->images, spec, images); left > 0; left--) {
        struct image_mark *m;
        HASH_FIND(by_image, marks, &images[left - 1], sizeof(void *), m);
        CHECK(m != nullptr);
        m->used = m->used || root == nullptr || m->image == root ||
                  !image_needs(&c->images, root, m->image);
    }
}

/* Nobody deploys a layer by its name, so being the newest does not make it a target. */
static void images_add(const struct catalog *c, struct scan_targets *out)
{
    const size_t count = HASH_COUNT(c->images.images);
    struct image_mark *all = mem_must(mem_zalloc(count, sizeof *all)), *m = all;
    struct image_mark *marks = nullptr, *newest = nullptr, *found;
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next, m++) {
        m->key = key_of(SUBJECT_IMAGE, i->spec.space, i->spec.name);
        m->image = i;
        HASH_ADD(by_image, marks, image, sizeof(void *), m);
        HASH_REPLACE(by_name, newest, key, sizeof m->key, m, found);
    }
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            if (is_target(c, f, r)) {
                images_mark_used(c, marks, &r->spec);
            }
        }
    }
    for (m = all; m < all + count; m++) {
        HASH_FIND(by_name, newest, &m->key, sizeof m->key, found);
        if (m->used || (found == m && !catalog_image_is_layer(m->image))) {
            target_add(c, out, m->key, m->image->spec.name, &m->image->spec.digest);
        }
    }
    HASH_CLEAR(by_image, marks);
    HASH_CLEAR(by_name, newest);
    mem_free(all);
}

static int target_compare(const struct scan_target *t, const struct digest *inventory,
                          const char *space)
{
    const int order =
        digest_compare(t->inventory == nullptr ? &no_version : &t->inventory->digest, inventory);
    return order != 0 ? order : strcmp(t->space.text, space);
}

static int by_inventory(const void *a, const void *b)
{
    const struct scan_target *x = a, *y = b;
    int order = target_compare(x, y->inventory == nullptr ? &no_version : &y->inventory->digest,
                               y->space.text);
    order = order != 0 ? order : (int)x->kind - (int)y->kind;
    order = order != 0 ? order : strcmp(x->name, y->name);
    return order != 0 ? order : digest_compare(&x->version, &y->version);
}

static void targets_sort(struct scan_targets *out)
{
    if (out->count > 0) {
        qsort(out->items, out->count, sizeof out->items[0], by_inventory);
    }
}

static void function_add(const struct catalog *c, struct scan_targets *out,
                         const struct catalog_function *f)
{
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        if (is_target(c, f, r)) {
            target_add(c, out, key_of_function(f->name), f->name, &r->id);
        }
    }
}

void scan_targets_list(const struct catalog *c, struct scan_targets *out)
{
    *out = (struct scan_targets){.count = 0};
    for (const struct catalog_node *n = c->nodes; n != nullptr; n = n->hh.next) {
        target_add(c, out, key_of(SUBJECT_NODE, "", n->name), n->name, &no_version);
    }
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        function_add(c, out, f);
    }
    images_add(c, out);
    targets_sort(out);
}

/* Several revisions of a function may have the same inventory. */
static bool is_first_of_subject(const struct inventory_use *use)
{
    const struct inventory_use *u = use->subject->uses;
    while (u->inventory != use->inventory) {
        u = u->next;
    }
    return u == use;
}

void scan_targets_list_of(const struct catalog *c, const struct catalog_inventory *i,
                          struct scan_targets *out)
{
    bool images = false;
    *out = (struct scan_targets){.count = 0};
    for (const struct inventory_use *u = i->users; u != nullptr; u = u->user_next) {
        const struct subject_key *k = &u->subject->key;
        const struct catalog_node *n =
            k->kind == SUBJECT_NODE ? catalog_node_find(c, k->name.text) : nullptr;
        const struct catalog_function *f =
            k->kind == SUBJECT_FUNCTION ? catalog_function_find(c, k->name.text) : nullptr;
        images = images || k->kind == SUBJECT_IMAGE;
        if (n != nullptr && is_first_of_subject(u)) {
            target_add(c, out, key_of(SUBJECT_NODE, "", n->name), n->name, &no_version);
        } else if (f != nullptr && is_first_of_subject(u)) {
            function_add(c, out, f);
        }
    }
    if (images) {
        images_add(c, out);
    }
    targets_sort(out);
}

void scan_targets_close(struct scan_targets *t)
{
    mem_free(t->items);
    *t = (struct scan_targets){.count = 0};
}

/* The first place whose target compares as at least `least`. */
static size_t target_bound(const struct scan_targets *t, const struct digest *inventory,
                           const char *space, int least)
{
    size_t low = 0, high = t->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (target_compare(&t->items[middle], inventory, space) < least) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

size_t scan_targets_find(const struct scan_targets *t, const struct digest *inventory,
                         const char *space, const struct scan_target **first)
{
    const size_t from = target_bound(t, inventory, space, 0);
    *first = from < t->count ? &t->items[from] : nullptr;
    return target_bound(t, inventory, space, 1) - from;
}

/* A report gives findings to the namespaces that have the inventory at that time. Nodes are exempt,
 * or a pool that grows during each scan would keep the cluster's findings open. */
bool scan_target_is_scanned(const struct scan_target *t)
{
    const struct catalog_inventory *i = t->inventory;
    return i != nullptr && (i->summary.packages == 0 ||
                            (i->scanned_ms != 0 && !i->partial &&
                             (t->kind == SUBJECT_NODE || i->scanned_ms >= t->since_ms)));
}

/* ---- Snapshots ---- */

struct status inventories_export(const struct inventory_table *t, struct arena *a,
                                 struct state_vulns *out)
{
    size_t uses = 0;
    for (const struct catalog_inventory *i = t->inventories; i != nullptr; i = i->hh.next) {
        uses += i->uses;
    }
    out->inventories = arena_zalloc(a, HASH_COUNT(t->inventories), sizeof out->inventories[0]);
    out->uses = arena_zalloc(a, uses, sizeof out->uses[0]);
    if (out->inventories == nullptr || out->uses == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct catalog_inventory *i = t->inventories; i != nullptr; i = i->hh.next) {
        out->inventories[out->inventories_count++] = (struct state_inventory){
            i->text, i->space.text, i->scanned_ms, i->partial, i->unfixed, i->matches};
    }
    for (const struct inventory_subject *s = t->subjects; s != nullptr; s = s->hh.next) {
        for (const struct inventory_use *u = s->uses; u != nullptr; u = u->next) {
            out->uses[out->uses_count++] =
                (struct state_inventory_use){s->key.kind,       s->key.name.text,     u->version,
                                             s->key.space.text, u->inventory->digest, u->time_ms};
        }
    }
    return status_ok();
}

struct status inventories_import(struct inventory_table *t, const struct state_vulns *s,
                                 struct errmsg *msg)
{
    struct catalog_inventory *i, *next;
    for (size_t k = 0; k < s->inventories_count; k++) {
        const struct state_inventory *from = &s->inventories[k];
        TRY(text_add(t, from->text, from->space, &i, msg));
        i->scanned_ms = from->scanned_ms;
        i->partial = from->partial;
        i->unfixed = from->unfixed;
        i->matches = from->matches;
    }
    for (size_t k = 0; k < s->uses_count; k++) {
        const struct state_inventory_use *u = &s->uses[k];
        i = text_find(t, &u->inventory);
        if (i == nullptr || u->kind >= SUBJECT_KINDS) {
            return status_fail(msg, STATUS_CORRUPT, "the inventory of %.80s is missing", u->name);
        }
        const struct subject_key key = key_of(u->kind, u->space, u->name);
        use_put(t, &key, &u->version, i, u->time_ms);
    }
    HASH_ITER(hh, t->inventories, i, next) {
        text_release(t, i);
    }
    return status_ok();
}

uint64_t inventories_digest(const struct inventory_table *t, uint64_t h)
{
    for (const struct catalog_inventory *i = t->inventories; i != nullptr; i = i->hh.next) {
        const uint64_t numbers[] = {i->scanned_ms, i->partial, i->unfixed, i->matches};
        h = state_hash(state_hash(h, &i->digest, sizeof i->digest), numbers, sizeof numbers);
        h = state_hash(h, &i->space, sizeof i->space);
    }
    for (const struct inventory_subject *s = t->subjects; s != nullptr; s = s->hh.next) {
        h = state_hash(h, &s->key, sizeof s->key);
        for (const struct inventory_use *u = s->uses; u != nullptr; u = u->next) {
            h = state_hash_word(state_hash(h, &u->version, sizeof u->version), u->time_ms);
            h = state_hash(h, &u->inventory->digest, DIGEST_BYTES);
        }
    }
    return h;
}
