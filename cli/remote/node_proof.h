/* The steps of a rollout that keep it from breaking cells or GPUs on one node after another.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_NODE_PROOF_H
#define CLI_REMOTE_NODE_PROOF_H

#include "cli/remote/cluster_view.h"

/* Zeros mean that nothing is known of the node's GPUs. */
struct node_proof {
    bool known;
    size_t healthy;   /* whole GPUs, so that a rollout may change the MIG instances */
    size_t usable;    /* healthy devices, except GPUs in MIG mode */
    size_t unhealthy; /* devices of any kind */
};

/* Records the node's GPUs before the node is changed. */
enum step_result node_proof_begin(struct node_proof *before, struct cluster_view *v,
                                  struct rolling_item *item, const char *node);
/* Waits until the node has started a cell, and its GPUs are checked and as healthy as before. */
enum step_result node_proof_await(const struct node_proof *before, struct cluster_view *v,
                                  struct rolling_item *item, const char *node);

#endif
