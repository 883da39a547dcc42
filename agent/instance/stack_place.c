#include "agent/instance/stack_place.h"

#include "proto/builders.h"
#include "proto/hold_mounts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static_assert((int)IMAGE_STACK_MAX <= CELL_ROOT_LAYERS_MAX + 1, "a cell takes an image's stack");

struct placing {
    const struct image_store *images;
    const struct start *start;
    struct instance_place *place;
    struct errmsg *msg;
    const char *cache; /* the directory of the step's cache volume, or NULL */
};

static struct status root_place(const struct placing *p, struct arena *arena)
{
    const size_t count = p->start->image_below_count;
    struct cell_mount *all = arena_zalloc(arena, count + 1, sizeof *all);
    if (all == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    (void)snprintf(all[0].source, sizeof all[0].source, "%s", p->place->root);
    for (size_t k = 0; k < count; k++) {
        all[k].target[0] = '/';
        image_store_root(p->images, &p->start->image_below[k].digest, all[count - k].source);
    }
    p->place->root = all[count].source;
    p->place->root_layers = all;
    p->place->root_layers_count = count;
    return status_ok();
}

/* ---- A step's mounts ---- */

/* Only counts while the place has no list. */
static void mount_add(const struct placing *p, struct cell_step step, const char *source,
                      const char *target)
{
    const size_t at = p->place->step_mounts_count++;
    if (p->place->step_mounts != nullptr) {
        struct cell_mount *m = &p->place->step_mounts[at];
        m->step = step;
        (void)snprintf(m->source, sizeof m->source, "%s", source);
        (void)snprintf(m->target, sizeof m->target, "%s", target);
    }
}

/* NULL: the start does not describe the image. */
static const struct image_spec *lower_add(const struct placing *p, const char *pin)
{
    struct image_ref ref;
    char path[IMAGE_STORE_PATH_BYTES];
    const bool is_pin = status_is_ok(image_ref_parse(pin, &ref, nullptr)) && ref.pinned;
    for (size_t k = 0; is_pin && k < p->start->mount_images_count; k++) {
        if (digest_compare(&p->start->mount_images[k].digest, &ref.digest) == 0) {
            image_store_root(p->images, &ref.digest, path);
            mount_add(p, (struct cell_step){.kind = CELL_STEP_LOWER}, path, "");
            return &p->start->mount_images[k];
        }
    }
    return nullptr;
}

static bool lowers_add(const struct placing *p, const char *pin)
{
    const struct image_spec *top = lower_add(p, pin);
    bool good = top != nullptr;
    for (size_t k = good ? top->below_count : 0; good && k > 0; k--) {
        good = lower_add(p, top->below[k - 1].text) != nullptr;
    }
    return good;
}

static bool has_secret(const struct function_spec *f, const char *name)
{
    bool found = false;
    for (size_t k = 0; k < f->secrets_count; k++) {
        found = found || strcmp(f->secrets[k].name, name) == 0;
    }
    return found;
}

/* Returns what the mount lacks, or NULL. */
static const char *hold_mount_add(const struct placing *p, const struct hold_mount *m)
{
    struct cell_step step = {CELL_STEP_DIRECTORY, (uint16_t)m->mode, (uint16_t)m->uid,
                             (uint16_t)m->gid};
    char path[CELL_STRING_BYTES_MAX];
    if (m->kind == HOLD_MOUNT_ETC) {
        step = (struct cell_step){.kind = CELL_STEP_FILE, .mode = 0644};
        mount_add(p, step, "", "/etc/hosts");
        mount_add(p, step, "", "/etc/hostname");
        mount_add(p, step, p->place->resolv, INSTANCE_RESOLV_FILE);
        return nullptr;
    }
    if (m->kind == HOLD_MOUNT_IMAGE) {
        step.kind = m->write ? CELL_STEP_COPY : CELL_STEP_IMAGE;
        if (m->image[0] != '\0' && !lowers_add(p, m->image)) {
            return "image";
        }
    } else if (m->kind == HOLD_MOUNT_SECRET) {
        step.kind = CELL_STEP_SECRET;
        if (!has_secret(p->start->spec, m->source)) {
            return "secret";
        }
    } else if (m->kind == HOLD_MOUNT_CACHE) {
        step.kind = CELL_STEP_CACHE;
        if (p->cache == nullptr ||
            snprintf(path, sizeof path, "%s/%s", p->cache, m->source) >= (int)sizeof path) {
            return "cache volume";
        }
    }
    mount_add(p, step, m->kind == HOLD_MOUNT_CACHE ? path : m->source, m->target);
    return nullptr;
}

static int by_target(const void *a, const void *b)
{
    return strcmp(((const struct hold_mount *)a)->target, ((const struct hold_mount *)b)->target);
}

static struct status mounts_add(const struct placing *p)
{
    struct hold_mount sorted[HOLD_MOUNTS_MAX];
    for (size_t k = 0; k < p->start->mounts_count; k++) {
        sorted[k] = p->start->mounts[k];
        sorted[k].target = sorted[k].kind == HOLD_MOUNT_ETC ? "/etc/" : sorted[k].target;
    }
    qsort(sorted, p->start->mounts_count, sizeof *sorted, by_target);
    p->place->step_mounts_count = 0;
    for (size_t k = 0; k < p->start->mounts_count; k++) {
        const char *lacking = hold_mount_add(p, &sorted[k]);
        if (lacking != nullptr) {
            return status_fail(p->msg, STATUS_INVALID,
                               "mount %.128s: the step does not have its %s", sorted[k].target,
                               lacking);
        }
    }
    return p->place->step_mounts_count <= CELL_STEP_MOUNTS_MAX
               ? status_ok()
               : status_fail(p->msg, STATUS_LIMIT, "the step's mounts have more than %d layers",
                             CELL_STEP_MOUNTS_MAX);
}

static struct status step_place(struct placing *p, struct arena *arena)
{
    struct instance_place *place = p->place;
    TRY(hold_mounts_check(p->start->mounts, p->start->mounts_count, p->msg));
    struct cell_mount *others = arena_zalloc(arena, place->volumes_count + 1, sizeof *others);
    size_t count = 0;
    if (others == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t k = 0; k < place->volumes_count; k++) {
        if (p->cache == nullptr && (place->volumes[k].volume & CELL_VOLUME_DIRECTORY) == 0) {
            p->cache = place->volumes[k].source;
        } else {
            others[count++] = place->volumes[k];
        }
    }
    place->volumes = others;
    place->volumes_count = count;
    TRY(mounts_add(p));
    place->step_mounts = arena_zalloc(arena, place->step_mounts_count + 1, sizeof *others);
    TRY(place->step_mounts != nullptr ? mounts_add(p) : status_of(STATUS_NOMEM));
    place->resolv = nullptr;
    return status_ok();
}

struct status stack_place_fill(const struct image_store *images, const struct start *s,
                               struct arena *arena, struct instance_place *place,
                               struct errmsg *msg)
{
    struct placing p = {.images = images, .start = s, .place = place, .msg = msg};
    if (s->saved_workdir_count > 0) {
        char *path = arena_alloc(arena, IMAGE_STORE_PATH_BYTES);
        if (path == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        image_store_root(images, &s->saved_workdir->digest, path);
        place->code = path;
    }
    TRY(s->image_below_count > 0 ? root_place(&p, arena) : status_ok());
    return s->spec->builder == BUILDER_STEP ? step_place(&p, arena) : status_ok();
}
