/* Orders the changes of reserved nodes, so that a node that moves between namespaces is never
 * unreserved: all namespaces get their new nodes before any gives one up. A confinement ends first
 * and begins last. */
#ifndef CLI_CLUSTER_FILE_RESERVATION_ORDER_H
#define CLI_CLUSTER_FILE_RESERVATION_ORDER_H

#include "cli/cluster_file/changes.h"

/* Follows changes_find. INVALID, with the file's line, if two namespaces would have a selector. */
struct status reservation_order_apply(struct cluster_file_changes *c, const struct entries *live,
                                      struct errmsg *msg);

#endif
