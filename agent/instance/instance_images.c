/* The images that an instance runs on: its root image, its layers, and the other images of its
 * stacks. Each is fetched and mounted by the image store, and held until the instance is gone. */
#include "agent/instance/instance.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "proto/builders.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { STACKED_MAX = 2 * IMAGE_STACK_MAX };

/* The slots are those of `images`, and then those of `stacked`. */
static size_t slots_of(const struct agent_instance *i)
{
    return INSTANCE_IMAGES + i->stacked_count;
}

static struct instance_image *image_in(struct agent_instance *i, size_t slot)
{
    return slot < INSTANCE_IMAGES ? &i->images[slot] : &i->stacked[slot - INSTANCE_IMAGES];
}

/* Lists the start's images besides its root and its layers. NULL after the last one. */
static const struct image_spec *stacked_in(const struct start *s, size_t k)
{
    if (k < s->image_below_count) {
        return &s->image_below[k];
    }
    k -= s->image_below_count;
    if (k < s->mount_images_count) {
        return &s->mount_images[k];
    }
    k -= s->mount_images_count;
    return k < s->saved_workdir_count ? &s->saved_workdir[k] : nullptr;
}

/* Zero: the instance has no image in that slot. */
static const struct digest *digest_in(const struct agent_instance *i, size_t slot)
{
    if (slot >= INSTANCE_IMAGES) {
        return &i->stacked[slot - INSTANCE_IMAGES].digest;
    }
    return slot < LAYERS_MAX ? &i->meta.layers[slot] : &i->meta.image;
}

static void waiting_update(struct agent_instance *i)
{
    i->image_waiting = false;
    for (size_t slot = 0; slot < slots_of(i); slot++) {
        i->image_waiting = i->image_waiting || image_in(i, slot)->waiting;
    }
}

static void on_image(void *data, struct status s, const char *message)
{
    struct instance_image *image = data;
    image->waiting = false;
    image->held = status_is_ok(s);
    waiting_update(image->instance);
    instance_part_fetched(image->instance, s, message);
}

static struct status pinned_check(const char *text, struct errmsg *msg)
{
    struct image_ref ref;
    TRY(image_ref_parse(text, &ref, msg));
    return ref.pinned && !digest_is_zero(&ref.digest)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "image: has no digest");
}

struct status instance_images_check(const struct start *s, struct errmsg *msg)
{
    const struct function_spec *f = s->spec;
    if (f->layers_count > LAYERS_MAX) {
        return status_fail(msg, STATUS_INVALID, "layers: more than %d", LAYERS_MAX);
    }
    if (s->layers_count != f->layers_count || s->layer_sources_count != f->layers_count) {
        return status_fail(msg, STATUS_INVALID, "layers: the start does not describe each layer");
    }
    if (s->image_below_count >= IMAGE_STACK_MAX || stacked_in(s, STACKED_MAX) != nullptr) {
        return status_fail(msg, STATUS_INVALID, "the image and the mounts have more than %d layers",
                           STACKED_MAX);
    }
    for (size_t k = 0; k < f->layers_count; k++) {
        bool good = layer_kind_find(f->layers[k].key) != LAYER_KINDS;
        for (size_t other = 0; good && other < k; other++) {
            good = strcmp(f->layers[other].key, f->layers[k].key) != 0;
        }
        if (!good) {
            return status_fail(msg, STATUS_INVALID, "layers: an unknown kind or a repeated key");
        }
        TRY(pinned_check(f->layers[k].value, msg));
    }
    return f->image == nullptr || f->image[0] == '\0' ? status_ok() : pinned_check(f->image, msg);
}

static struct status image_get(struct agent_instance *i, size_t slot, struct image_wanted wanted,
                               struct errmsg *msg)
{
    struct instance_image *image = image_in(i, slot);
    bool here = false;
    wanted.digest = *digest_in(i, slot);
    wanted.function = i->meta.function.text;
    *image = (struct instance_image){.instance = i,
                                     .digest = wanted.digest,
                                     .wait = {.done = on_image, .data = image, .start = i}};
    TRY(image_store_get(i->table->config.images, &wanted, &image->wait, &here, msg));
    image->waiting = !here;
    image->held = here;
    waiting_update(i);
    return status_ok();
}

static struct image_wanted layer_wanted(const struct image_spec *layer, const struct pair *source)
{
    return (struct image_wanted){
        .lists = image_lists_stored(layer->bytes, layer->lists, layer->content_lists,
                                    layer->content_chunks),
        .source = source != nullptr && source->key != nullptr && source->key[0] != '\0' ? source
                                                                                        : nullptr,
        .stays_mounted = true};
}

/* Returns slots_of if no slot has the image. */
static size_t slot_find(const struct agent_instance *i, const struct digest *image)
{
    size_t slot = 0;
    while (slot < slots_of(i) && digest_compare(digest_in(i, slot), image) != 0) {
        slot++;
    }
    return slot;
}

static int stacked_open(const struct agent_instance *i, int flags)
{
    char path[INSTANCE_PATH_BYTES_MAX + sizeof "/stacked"];
    (void)snprintf(path, sizeof path, "%s/stacked", i->folder);
    return open(path, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
}

/* Stacks may share images, and each gets one slot. */
static struct status stacked_get(struct agent_instance *i, const struct start *s,
                                 struct errmsg *msg)
{
    size_t count = 0;
    while (stacked_in(s, count) != nullptr) {
        count++;
    }
    if (count == 0) {
        return status_ok();
    }
    i->stacked = arena_zalloc(&i->arena, count, sizeof *i->stacked);
    if (i->stacked == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    AUTO_CLOSE int fd = stacked_open(i, O_WRONLY | O_CREAT | O_TRUNC);
    for (size_t k = 0; k < count; k++) {
        const struct image_spec *image = stacked_in(s, k);
        const struct pair *source =
            k < s->image_below_sources_count ? &s->image_below_sources[k] : nullptr;
        if (slot_find(i, &image->digest) < slots_of(i)) {
            continue;
        }
        if (fd < 0 || !file_write(fd, bytes_of(&image->digest, sizeof image->digest))) {
            return file_error(msg, "write the list of images in", i->folder);
        }
        i->stacked[i->stacked_count++].digest = image->digest;
        TRY(image_get(i, slots_of(i) - 1, layer_wanted(image, source), msg));
    }
    return status_ok();
}

/* An instance without the file has no such images. */
static struct status stacked_load(struct agent_instance *i)
{
    struct digest all[STACKED_MAX];
    AUTO_CLOSE int fd = stacked_open(i, O_RDONLY);
    const ssize_t size = fd >= 0 ? file_read(fd, all, sizeof all) : 0;
    const size_t count = size > 0 ? (size_t)size / sizeof all[0] : 0;
    i->stacked = count > 0 ? arena_zalloc(&i->arena, count, sizeof *i->stacked) : nullptr;
    i->stacked_count = i->stacked != nullptr ? count : 0;
    for (size_t k = 0; k < i->stacked_count; k++) {
        i->stacked[k].digest = all[k];
    }
    return status_of(i->stacked_count == count ? STATUS_OK : STATUS_NOMEM);
}

/* The code and the images of a start. */
struct needed {
    struct digest ids[1 + INSTANCE_IMAGES + STACKED_MAX];
    size_t count;
};

static void needed_list(const struct start *s, struct needed *out)
{
    struct instance_meta meta;
    instance_meta_of(s, "", &meta);
    out->ids[0] = s->revision;
    out->ids[1] = meta.image;
    memcpy(&out->ids[2], meta.layers, sizeof meta.layers);
    out->count = 2 + meta.layers_count;
    for (size_t k = 0; k < STACKED_MAX && stacked_in(s, k) != nullptr; k++) {
        out->ids[out->count++] = stacked_in(s, k)->digest;
    }
}

struct status instance_images_expect(const struct instance_table *t, const struct start *s,
                                     struct errmsg *msg)
{
    struct needed needed;
    needed_list(s, &needed);
    return disk_budget_expect(t->config.budget, needed.ids, needed.count, msg);
}

struct status instance_images_get(struct agent_instance *i, const struct start *s,
                                  struct errmsg *msg)
{
    if (!digest_is_zero(&i->meta.image)) {
        const struct image_wanted root = {
            .lists = image_lists_stored(s->image_bytes, s->image_lists, s->image_content_lists,
                                        s->image_content_chunks),
            .source = s->image_sources_count > 0 ? &s->image_sources[0] : nullptr,
            .stays_mounted = s->image_below_count > 0 || s->spec->builder == BUILDER_STEP};
        TRY(image_get(i, LAYERS_MAX, root, msg));
    }
    for (size_t k = 0; k < s->layers_count; k++) {
        TRY(image_get(i, k, layer_wanted(&s->layers[k], &s->layer_sources[k]), msg));
    }
    return stacked_get(i, s, msg);
}

static int greater_key_first(const void *a, const void *b)
{
    return strcmp(((const struct pair *)b)->key, ((const struct pair *)a)->key);
}

struct status instance_images_place(struct agent_instance *i, const struct function_spec *spec,
                                    struct instance_place *place)
{
    if (spec->layers_count == 0) {
        return status_ok();
    }
    struct pair *layers = arena_zalloc(&i->arena, spec->layers_count, sizeof *layers);
    for (size_t k = 0; k < spec->layers_count; k++) {
        char path[IMAGE_STORE_PATH_BYTES];
        image_store_root(i->table->config.images, digest_in(i, k), path);
        const size_t size = strlen(path) + 1;
        char *copy = arena_zalloc(&i->arena, size, 1);
        if (layers == nullptr || copy == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        layers[k] = (struct pair){.key = spec->layers[k].key, .value = memcpy(copy, path, size)};
    }
    qsort(layers, spec->layers_count, sizeof *layers, greater_key_first);
    place->layers = layers;
    place->layers_count = spec->layers_count;
    return status_ok();
}

struct fetch_progress instance_images_progress(struct agent_instance *i)
{
    struct fetch_progress all = {};
    for (size_t slot = 0; slot < slots_of(i); slot++) {
        struct instance_image *image = image_in(i, slot);
        if (image->waiting) {
            image->fetch = image_store_progress(i->table->config.images, digest_in(i, slot));
        }
        fetch_progress_add(&all, &image->fetch, !image->waiting);
    }
    return all;
}

void instance_images_forget(struct agent_instance *i)
{
    for (size_t slot = 0; slot < slots_of(i); slot++) {
        struct instance_image *image = image_in(i, slot);
        if (image->waiting) {
            image_store_forget(i->table->config.images, digest_in(i, slot), &image->wait);
            image->waiting = false;
        }
    }
    i->image_waiting = false;
}

struct status instance_images_hold(struct agent_instance *i)
{
    TRY(stacked_load(i));
    for (size_t slot = 0; slot < slots_of(i); slot++) {
        if (digest_is_zero(digest_in(i, slot))) {
            continue;
        }
        const struct status held =
            image_store_hold(i->table->config.images, digest_in(i, slot), i->meta.function.text);
        if (!status_is_ok(held)) {
            instance_images_put(i);
            return held;
        }
        image_in(i, slot)->held = true;
    }
    return status_ok();
}

void instance_images_put(struct agent_instance *i)
{
    for (size_t slot = 0; slot < slots_of(i); slot++) {
        if (image_in(i, slot)->held) {
            image_store_put(i->table->config.images, digest_in(i, slot));
            image_in(i, slot)->held = false;
        }
    }
}

/* ---- Scrubbing ---- */

static bool holds(struct agent_instance *i, const struct digest *image)
{
    const size_t slot = slot_find(i, image);
    return slot < slots_of(i) && image_in(i, slot)->held;
}

/* A pre-warmed cell keeps the old mount, with its disk space and whatever the kernel has cached. */
static void prewarmed_drop(void *data, const struct digest *image)
{
    struct instance_table *t = data;
    char root[IMAGE_STORE_PATH_BYTES];
    if (!t->closing) {
        image_store_root(t->config.images, image, root);
        prewarm_drop(t->prewarm, root);
    }
}

static void on_damaged(void *data, const struct digest *image)
{
    struct instance_table *t = data;
    if (t->closing) {
        return;
    }
    prewarmed_drop(t, image);
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (holds(i, image)) {
            instance_abandon(i, "its image was damaged on the node's disk, and is fetched again");
        }
    }
}

void instance_images_tick(struct instance_table *t)
{
    bool starting = false;
    for (const struct agent_instance *i = t->all; i != nullptr && !starting; i = i->hh.next) {
        starting = !i->own && instance_is_starting(i);
    }
    if (t->config.images != nullptr && !t->closing) {
        image_store_tick(t->config.images, starting,
                         (struct image_watcher){t, on_damaged, prewarmed_drop});
    }
}

bool instance_table_is_scrubbing(const struct instance_table *t, const struct start *s)
{
    struct needed needed;
    needed_list(s, &needed);
    for (const struct digest *image = needed.ids + 1; image < needed.ids + needed.count; image++) {
        if (!digest_is_zero(image) && image_store_is_scrubbing(t->config.images, image)) {
            return true;
        }
    }
    return false;
}
