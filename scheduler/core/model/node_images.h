/* Which images nodes have. */
#ifndef SCHEDULER_CORE_MODEL_NODE_IMAGES_H
#define SCHEDULER_CORE_MODEL_NODE_IMAGES_H

#include "scheduler/core/base/parts.h"

/* Notes that an instance of that function is ready on n, so that n has its images. */
void node_image_add(struct core *c, struct node *n, const struct function_spec *spec);
/* The image that stands for a layer in a node's short list: the base of the layer's stack, whose
 * digest determines the parts. */
const char *node_layer_pin(const struct function_spec *spec, size_t index);
void node_images_forget(struct core *c, struct node *n);
/* The digest of the image or layer that placement prefers nodes by. False: it has none. */
bool node_image_of(const struct function_spec *spec, struct digest *out);
/* The version of the oldest agent that has connected, or that a pool's machines had. */
uint32_t node_images_oldest_agent(const struct core *c);
/* Call it when n is told to fetch the image NAME@sha256:DIGEST. Finds another node that n can get
 * the image from (image_chains.h), none when n has it: name and address, borrowed from the node.
 * turn spreads the choice. Returns how many, 0 or 1. */
size_t node_image_source(struct core *c, struct node *n, const char *pin, uint64_t turn,
                         struct pair *out);

#endif
