/* Orders the changes of reserved nodes, so that no step is refused or leaves a confined namespace
 * without nodes: a confinement ends first and begins last, and a namespace gives up a node just
 * before another namespace gets it. */
#ifndef CLI_CLUSTER_FILE_RESERVATION_ORDER_H
#define CLI_CLUSTER_FILE_RESERVATION_ORDER_H

#include "cli/cluster_file/changes.h"

/* Follows changes_find. INVALID, with the file's line, if two namespaces would have a selector. */
NODISCARD struct status reservation_order_apply(struct changes *c, const struct entries *live,
                                                struct errmsg *msg);

#endif
