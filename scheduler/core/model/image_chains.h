/* Nodes that need an image form a chain: each takes the chunks from the node that was told to fetch
 * the image before it, even while that node is still fetching. So the first source sends the image
 * once, however many nodes start together. A node whose source fails goes to the schedulers by
 * itself, so all of this is only a hint, and a new leader begins without chains. */
#ifndef SCHEDULER_CORE_MODEL_IMAGE_CHAINS_H
#define SCHEDULER_CORE_MODEL_IMAGE_CHAINS_H

#include "common/ids.h"

enum {
    IMAGE_CHAINS_MAX = 128,     /* The oldest chain is forgotten. */
    IMAGE_CHAIN_NODES_MAX = 64, /* Each node adds a little delay, so further nodes begin anew. */
    NODE_CHAINS_MAX = 16,       /* in which a node remembers its source */
};

struct core;
struct node;

struct image_chains {
    struct image_chain {
        struct digest image;
        struct name last; /* the node */
        uint32_t nodes;
    } items[IMAGE_CHAINS_MAX];
    uint32_t count; /* of all that were begun */
};

struct node_chains {
    struct node_chain {
        struct digest image;
        struct name source; /* empty: the node is the chain's first */
    } items[NODE_CHAINS_MAX];
    uint32_t count; /* of all that it has joined */
};

/* Adds n to the image's chain, unless it is in there, and returns the node before it. NULL: there
 * is none, or that node is gone, or n's agent cannot be in a chain. */
const struct node *image_chains_join(struct core *c, struct node *n, const struct digest *image);

#endif
