/* Finds a context by the name of its cluster, for --context cluster:NAME. */
#ifndef CLI_COMMON_CLUSTER_CONTEXT_H
#define CLI_COMMON_CLUSTER_CONTEXT_H

#include "cli/common/cli.h"

/* Of several contexts for the cluster, chooses the current context, else the context with the
 * cluster's name. *out is borrowed from c. NOT_FOUND; INVALID if that leaves a choice, or if two
 * clusters have the name. */
struct status context_of_cluster(const struct context_config *c, const char *cluster,
                                 const struct context **out, struct errmsg *msg);

#endif
