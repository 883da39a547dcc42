/* The labels that operators set on nodes and pools. An agent only claims its labels, so a key that
 * any node's or pool's record uses counts from records only, on every node.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_NODE_LABELS_H
#define SCHEDULER_STATE_NODE_LABELS_H

#include "scheduler/state/catalog.h"

enum { NODE_LABELS_MAX = 32 }; /* in a node's record */

enum label_source { LABEL_OF_OPERATOR, LABEL_OF_POOL, LABEL_OF_AGENT, LABEL_IGNORED };

struct node_label {
    const char *key, *value;
    enum label_source source; /* LABEL_IGNORED: claimed by the agent, for a recorded key */
};

bool label_key_recorded(const struct catalog *c, const char *key);
/* Lists the node's recorded labels, then these claims; a node's record wins over its pool's.
 * The list is in the arena and borrows its texts. Out of memory ends the process. */
struct node_label *node_labels_list(const struct catalog *c, const char *node,
                                    const struct pair *claims, size_t claims_count, struct arena *a,
                                    size_t *count);

/* Applies command_node_label. NOT_FOUND, INVALID, LIMIT. On success, msg names the keys whose
 * claims no longer count. */
struct status node_labels_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* Call before a node's record is freed. */
void node_labels_clear(struct catalog *c, struct catalog_node *n);

/* Borrows from n. NOMEM. */
struct status node_labels_export(const struct catalog_node *n, struct arena *a,
                                 struct state_node *out);
/* Sets the listed labels and keeps the others. INVALID, LIMIT; nothing is changed then. */
struct status node_labels_put(struct catalog *c, struct catalog_node *n, const struct pair *labels,
                              size_t count, struct errmsg *msg);

#endif
