/* Which nodes have which images, as far as their instances tell: one that is ready runs in its
 * image. A node may have more, and may have lost one since; whoever asks it hears that. */
#include "scheduler/core/model/node_images.h"

#include "proto/version.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/pools.h"

#include <string.h>

static bool digest_of_pin(const char *pin, struct digest *out)
{
    struct image_ref ref;
    if (pin == nullptr || pin[0] == '\0' || !status_is_ok(image_ref_parse(pin, &ref, nullptr)) ||
        !ref.pinned) {
        return false;
    }
    *out = ref.digest;
    return true;
}

/* A node with a function's layer very likely has its root image too, but not the reverse. */
bool node_image_of(const struct function_spec *spec, struct digest *out)
{
    return digest_of_pin(spec->layers_count > 0 ? spec->layers[0].value : spec->image, out);
}

uint32_t node_images_oldest_agent(const struct core *c)
{
    uint32_t oldest = VERSION_LATEST;
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        if (n->reads != 0 && n->reads < oldest) {
            oldest = n->reads;
        }
    }
    for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
        const bool is_known = p->learned != nullptr && p->learned->reads != 0;
        if (is_known && !p->deleting && p->learned->reads < oldest) {
            oldest = p->learned->reads;
        }
    }
    return oldest;
}

static bool has(const struct node *n, const struct digest *image)
{
    for (uint32_t i = 0; i < n->images_count && i < NODE_IMAGES_MAX; i++) {
        if (digest_compare(&n->images[i], image) == 0) {
            return true;
        }
    }
    return false;
}

static void pin_add(struct core *c, struct node *n, const char *pin)
{
    struct digest image;
    if (!digest_of_pin(pin, &image) || has(n, &image)) {
        return;
    }
    struct digest *slot = &n->images[n->images_count % NODE_IMAGES_MAX];
    if (n->images_count++ >= NODE_IMAGES_MAX) {
        fleet_node_stock(c->fleet, n->placed, FLEET_STOCK_IMAGE, slot, false);
    }
    *slot = image;
    fleet_node_stock(c->fleet, n->placed, FLEET_STOCK_IMAGE, slot, true);
}

const char *node_layer_pin(const struct function_spec *spec, size_t index)
{
    const char *key = spec->layers[index].key;
    const size_t size = strcspn(key, ".");
    for (size_t i = 0; i < spec->layers_count; i++) {
        if (strncmp(spec->layers[i].key, key, size) == 0 && spec->layers[i].key[size] == '\0') {
            return spec->layers[i].value;
        }
    }
    return spec->layers[index].value;
}

void node_image_add(struct core *c, struct node *n, const struct function_spec *spec)
{
    pin_add(c, n, spec->image);
    for (size_t i = 0; i < spec->layers_count; i++) {
        pin_add(c, n, node_layer_pin(spec, i));
    }
}

void node_images_forget(struct core *c, struct node *n)
{
    for (uint32_t i = 0; i < n->images_count && i < NODE_IMAGES_MAX; i++) {
        fleet_node_stock(c->fleet, n->placed, FLEET_STOCK_IMAGE, &n->images[i], false);
    }
    n->images_count = 0;
    n->chains.count = 0;
}

size_t node_image_source(struct core *c, struct node *n, const char *pin, uint64_t turn,
                         struct pair *out)
{
    struct digest image;
    if (!digest_of_pin(pin, &image) || has(n, &image)) {
        return 0;
    }
    const struct node *before = image_chains_join(c, n, &image);
    if (before != nullptr) {
        *out = (struct pair){.key = before->name, .value = before->address};
        return 1;
    }
    return nodes_with(c, FLEET_STOCK_IMAGE, &image, turn, out, 1);
}
