/* The images that an instance runs on: its root image and its layers. Each is fetched and mounted
 * by the image store, and held until the instance is gone. */
#include "agent/instance/instance.h"

#include <stdlib.h>
#include <string.h>

/* Zero: the instance has no image in that slot. */
static const struct digest *digest_in(const struct instance *i, size_t slot)
{
    return slot < LAYERS_MAX ? &i->meta.layers[slot] : &i->meta.image;
}

static void waiting_update(struct instance *i)
{
    i->image_waiting = false;
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        i->image_waiting = i->image_waiting || i->images[slot].waiting;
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
    return f->image == NULL || f->image[0] == '\0' ? status_ok() : pinned_check(f->image, msg);
}

static struct status image_get(struct instance *i, size_t slot, struct image_wanted wanted,
                               struct errmsg *msg)
{
    struct instance_image *image = &i->images[slot];
    bool here = false;
    wanted.digest = *digest_in(i, slot);
    wanted.stays_mounted = slot < LAYERS_MAX;
    wanted.function = i->meta.function.text;
    *image = (struct instance_image){.instance = i,
                                     .wait = {.done = on_image, .data = image, .start = i}};
    TRY(image_store_get(i->table->config.images, &wanted, &image->wait, &here, msg));
    image->waiting = !here;
    image->held = here;
    waiting_update(i);
    return status_ok();
}

struct status instance_images_get(struct instance *i, const struct start *s, struct errmsg *msg)
{
    if (!digest_is_zero(&i->meta.image)) {
        const struct image_wanted root = {
            .lists = image_lists_stored(s->image_bytes, s->image_lists, s->image_content_lists,
                                        s->image_content_chunks),
            .source = s->image_sources_count > 0 ? &s->image_sources[0] : NULL};
        TRY(image_get(i, LAYERS_MAX, root, msg));
    }
    for (size_t k = 0; k < s->layers_count; k++) {
        const struct pair *source = &s->layer_sources[k];
        const struct image_wanted layer = {
            .lists = image_lists_stored(s->layers[k].bytes, s->layers[k].lists,
                                        s->layers[k].content_lists, s->layers[k].content_chunks),
            .source = source->key != NULL && source->key[0] != '\0' ? source : NULL};
        TRY(image_get(i, k, layer, msg));
    }
    return status_ok();
}

static int greater_key_first(const void *a, const void *b)
{
    return strcmp(((const struct pair *)b)->key, ((const struct pair *)a)->key);
}

struct status instance_images_place(struct instance *i, const struct function_spec *spec,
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
        if (layers == NULL || copy == NULL) {
            return status_of(STATUS_NOMEM);
        }
        layers[k] = (struct pair){.key = spec->layers[k].key, .value = memcpy(copy, path, size)};
    }
    qsort(layers, spec->layers_count, sizeof *layers, greater_key_first);
    place->layers = layers;
    place->layers_count = spec->layers_count;
    return status_ok();
}

struct fetch_progress instance_images_progress(struct instance *i)
{
    struct fetch_progress all = {0};
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        struct instance_image *image = &i->images[slot];
        if (image->waiting) {
            image->fetch = image_store_progress(i->table->config.images, digest_in(i, slot));
        }
        all.done_bytes += image->waiting ? image->fetch.done_bytes : image->fetch.bytes;
        all.bytes += image->fetch.bytes;
    }
    return all;
}

void instance_images_forget(struct instance *i)
{
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        struct instance_image *image = &i->images[slot];
        if (image->waiting) {
            image_store_forget(i->table->config.images, digest_in(i, slot), &image->wait);
            image->waiting = false;
        }
    }
    i->image_waiting = false;
}

struct status instance_images_hold(struct instance *i)
{
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        if (digest_is_zero(digest_in(i, slot))) {
            continue;
        }
        const struct status held =
            image_store_hold(i->table->config.images, digest_in(i, slot), i->meta.function.text);
        if (!status_is_ok(held)) {
            instance_images_put(i);
            return held;
        }
        i->images[slot].held = true;
    }
    return status_ok();
}

void instance_images_put(struct instance *i)
{
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        if (i->images[slot].held) {
            image_store_put(i->table->config.images, digest_in(i, slot));
            i->images[slot].held = false;
        }
    }
}

/* ---- Scrubbing ---- */

static bool holds(const struct instance *i, const struct digest *image)
{
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        if (i->images[slot].held && digest_compare(digest_in(i, slot), image) == 0) {
            return true;
        }
    }
    return false;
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
    for (struct instance *i = t->all; i != NULL; i = i->hh.next) {
        if (holds(i, image)) {
            instance_abandon(i, "its image was damaged on the node's disk, and is fetched again");
        }
    }
}

void instance_images_tick(struct instance_table *t)
{
    bool starting = false;
    for (const struct instance *i = t->all; i != NULL && !starting; i = i->hh.next) {
        starting = !i->own && instance_is_starting(i);
    }
    if (t->config.images != NULL && !t->closing) {
        image_store_tick(t->config.images, starting,
                         (struct image_watcher){t, on_damaged, prewarmed_drop});
    }
}

bool instance_table_is_scrubbing(const struct instance_table *t, const struct start *s)
{
    struct instance_meta meta;
    instance_meta_of(s, "", &meta);
    for (size_t slot = 0; slot < INSTANCE_IMAGES; slot++) {
        const struct digest *image = slot < LAYERS_MAX ? &meta.layers[slot] : &meta.image;
        if (!digest_is_zero(image) && image_store_is_scrubbing(t->config.images, image)) {
            return true;
        }
    }
    return false;
}
