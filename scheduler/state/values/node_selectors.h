/* The value of the setting namespace.NAME.nodes: selectors between commas or spaces. A selector is
 * a node's name, pool/NAME, or a label as KEY=VALUE. Pure. */
#ifndef SCHEDULER_STATE_VALUES_NODE_SELECTORS_H
#define SCHEDULER_STATE_VALUES_NODE_SELECTORS_H

#include "common/ids.h"
#include "common/status.h"

/* The last words of the two settings of a namespace. */
#define RESERVED_NODES_WORD "nodes"
#define CONFINED_WORD "confined"
#define POOL_SELECTOR "pool/"

enum { NODE_SELECTORS_BYTES_MAX = 255 };

struct node_selector {
    char text[NODE_SELECTORS_BYTES_MAX + 1];
};

/* Reads the selector at *list, and moves past it. False at the end. */
bool node_selectors_next(const char **list, struct node_selector *out);
bool node_selectors_have(const char *list, const char *selector);
/* Writes the selectors of `list` that `others` lacks. Returns whether it has left any out. */
bool node_selectors_subtract(const char *list, const char *others,
                             char out[NODE_SELECTORS_BYTES_MAX + 1]);
/* INVALID or LIMIT, with a message. */
struct status node_selectors_check(const char *list, struct errmsg *msg);

#endif
