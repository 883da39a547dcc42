/* Which nodes a namespace may use, given the reservations. For commands that deploy a function of
 * their own. */
#ifndef CLI_COMMON_USABLE_NODES_H
#define CLI_COMMON_USABLE_NODES_H

#include "cli/common/cli.h"

/* Asks the leader. False if it does not say. */
bool namespace_is_confined(struct client *c, const char *space);
/* node: a row of the query "nodes". */
bool node_is_usable_by(const struct record *node, const char *space, bool confined);

/* Returns the labels of a row of the query `node` as KEY=VALUE, separated by commas. They end with
 * node=NAME, as for placement. The text is in the arena. */
const char *node_labels_of(const struct record *node, struct arena *a);

#endif
