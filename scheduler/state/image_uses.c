#include "scheduler/state/image_uses.h"

#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/state/image_quota.h"

#include <string.h>

/* ---- Holds ---- */

struct hold_search {
    /* Returns true to end the search. */
    bool (*visit)(const struct catalog *c, struct catalog_image *chosen, const void *data);
    const void *data;
};

static bool hold_visit(const struct catalog *c, const struct job *j, struct hold_search search)
{
    struct arena a = {};
    struct state_job content;
    jobs_content(&c->jobs, j, &a, &content);
    const struct hold_options *o = content.options;
    bool found = false;
    for (size_t k = 0; content.options_count > 0 && k <= o->mounts_count && !found; k++) {
        struct catalog_image *i = images_find_pinned(
            &c->images, j->function->name, k < o->mounts_count ? o->mounts[k].image : o->image);
        found = i != nullptr && search.visit(c, i, search.data);
    }
    arena_close(&a);
    return found;
}

static const struct job *first_hold(const struct catalog *c, const char *function,
                                    enum hold_kind kind)
{
    const struct job_function *f = jobs_function_find(&c->jobs, function);
    return f == nullptr || f->holds[kind] == nullptr ? nullptr
                                                     : f->holds[kind]->lists[JOB_LIST_QUEUED];
}

static const struct job *holds_visit(const struct catalog *c, struct hold_search search)
{
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        for (enum hold_kind kind = HOLD_NONE + 1; kind < HOLD_KINDS; kind++) {
            const struct job *j = first_hold(c, f->name, kind);
            while (j != nullptr && !(j->has_options && hold_visit(c, j, search))) {
                j = j->list_next;
            }
            if (j != nullptr) {
                return j;
            }
        }
    }
    return nullptr;
}

static bool chosen_needs(const struct catalog *c, struct catalog_image *chosen, const void *image)
{
    return image_needs(&c->images, chosen, image);
}

const struct job *image_uses_hold(const struct catalog *c, const struct catalog_image *image)
{
    return holds_visit(c, (struct hold_search){chosen_needs, image});
}

/* ---- Marking: asking for each layer's users would take layers times revisions ---- */

static void mark(const struct catalog *c, struct catalog_image *i, uint64_t needed_ms)
{
    for (; i != nullptr && i->needed_ms < needed_ms; i = images_parent(&c->images, &i->spec)) {
        i->needed_ms = needed_ms;
    }
}

/* A saved sandbox may also need package layers. */
static void root_mark(const struct catalog *c, struct catalog_image *root)
{
    mark(c, root, IMAGE_NEEDED_NOW);
    for (size_t k = 0; k < root->spec.saved_layers_count; k++) {
        const char *pin = root->spec.saved_layers[k].value;
        mark(c, images_find_pinned(&c->images, root->spec.saved_from, pin), IMAGE_NEEDED_NOW);
    }
}

static bool chosen_mark(const struct catalog *c, struct catalog_image *chosen, const void *)
{
    root_mark(c, chosen);
    return false;
}

/* However long a step takes, its build may then copy from the stages that it has just finished. */
static void build_mark(const struct catalog *c, const struct job *step)
{
    struct name space;
    qname_namespace(step->function->name, &space);
    for (struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (strcmp(i->spec.space, space.text) == 0 && !image_is_saved(&i->spec) &&
            catalog_image_used_ms(i) + LAYER_GRACE_MS >= step->created_ms) {
            mark(c, i, IMAGE_NEEDED_NOW);
        }
    }
}

/* A builder of steps outlasts its builds, so only its holds use images. */
static void function_mark(const struct catalog *c, const struct catalog_function *f,
                          struct revision_filter ignored)
{
    if (catalog_current(f)->spec.builder == BUILDER_STEP) {
        const struct job *oldest = first_hold(c, f->name, HOLD_EXEC);
        if (oldest == nullptr) {
            return;
        }
        build_mark(c, oldest);
    }
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        if (ignored.has != nullptr && ignored.has(ignored.data, f, r)) {
            continue;
        }
        struct catalog_image *used[SPEC_IMAGES_MAX];
        for (size_t k = images_of_spec(&c->images, &r->spec, used); k > 0; k--) {
            mark(c, used[k - 1], IMAGE_NEEDED_NOW);
        }
    }
}

static void all_mark(const struct catalog *c, const struct image_spec *incoming,
                     struct revision_filter ignored)
{
    const struct catalog_image *replaced =
        incoming == nullptr ? nullptr : images_find_saved(&c->images, incoming);
    struct catalog_image *i;
    for (i = c->images.images; i != nullptr; i = i->hh.next) {
        i->needed_ms = IMAGE_NEEDED_NEVER;
    }
    mark(c, incoming == nullptr ? nullptr : images_parent(&c->images, incoming), IMAGE_NEEDED_NOW);
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        function_mark(c, f, ignored);
    }
    (void)holds_visit(c, (struct hold_search){chosen_mark, nullptr});
    for (i = c->images.images; i != nullptr; i = i->hh.next) {
        if (!image_is_saved(&i->spec)) {
            mark(c, i, catalog_image_used_ms(i));
        } else if (i->spec.saved_name[0] != '\0' && i != replaced) {
            root_mark(c, i);
        }
    }
}

void image_uses_mark(const struct catalog *c, const struct image_spec *incoming)
{
    all_mark(c, incoming, (struct revision_filter){});
}

void image_uses_mark_without(const struct catalog *c, struct revision_filter ignored)
{
    all_mark(c, nullptr, ignored);
}

void image_uses_mark_needed(const struct catalog *c, struct catalog_image *image)
{
    mark(c, image, IMAGE_NEEDED_NOW);
}

/* ---- Evicting ---- */

static int by_need(const struct catalog_image *a, const struct catalog_image *b)
{
    return a->needed_ms != b->needed_ms ? (a->needed_ms < b->needed_ms ? -1 : 1)
                                        : (int)b->spec.below_count - (int)a->spec.below_count;
}

static uint64_t grace_start_ms(uint64_t now_ms)
{
    return now_ms > LAYER_GRACE_MS ? now_ms - LAYER_GRACE_MS : 1;
}

void image_uses_mark_recent_steps(const struct catalog *c)
{
    for (struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (catalog_image_is_step(i) && catalog_image_used_ms(i) >= grace_start_ms(c->time_ms)) {
            mark(c, i, IMAGE_NEEDED_NOW);
        }
    }
}

bool image_uses_is_evictable(const struct catalog_image *image, uint64_t now_ms)
{
    return catalog_image_is_layer(image) && image->needed_ms < grace_start_ms(now_ms);
}

struct catalog_image *image_uses_evictable(const struct catalog *c,
                                           const struct image_spec *incoming, uint64_t now_ms)
{
    struct catalog_image *list = nullptr;
    image_uses_mark(c, incoming);
    for (struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (image_uses_is_evictable(i, now_ms)) {
            LL_PREPEND2(list, i, evict_next);
        }
    }
    LL_SORT2(list, by_need, evict_next);
    return list;
}

bool image_uses_evict(struct catalog *c, const char *space, uint64_t bytes)
{
    uint64_t freed = 0;
    for (struct catalog_image *i = image_uses_evictable(c, nullptr, c->time_ms), *next;
         i != nullptr; i = next) {
        next = i->evict_next;
        if (image_is_saved(&i->spec) ||
            (freed < bytes && (space[0] == '\0' || strcmp(i->spec.space, space) == 0))) {
            freed += i->spec.bytes;
            images_remove(c, i);
        }
    }
    return freed > 0;
}

/* ---- Recording ---- */

/* The time is before the grace period, so that deleting a function frees space at once. */
void image_uses_end(struct catalog *c, const struct function_spec *spec)
{
    struct catalog_image *used[SPEC_IMAGES_MAX];
    const uint64_t ms = grace_start_ms(c->time_ms) - 1;
    if (catalog_cluster_version(c) < VERSION_20) {
        return;
    }
    for (size_t k = images_of_spec(&c->images, spec, used); k > 0; k--) {
        if (catalog_image_used_ms(used[k - 1]) < ms) {
            used[k - 1]->used_ms = ms;
        }
    }
}

struct status image_uses_apply(struct catalog *c, const struct command *cmd, struct errmsg *)
{
    for (size_t k = 0; k < cmd->command_image_use.images_count; k++) {
        struct catalog_image *i = images_find(&c->images, cmd->command_image_use.images[k].text);
        if (i != nullptr && !image_is_saved(&i->spec)) {
            i->used_ms = c->time_ms;
        }
    }
    return status_ok();
}
