/* What an agent reports while its own checks have no result yet. Schedulers and the CLI compare
 * these texts to tell a check that runs from a check that has failed, so they never change. */
#ifndef PROTO_NODE_CHECKS_H
#define PROTO_NODE_CHECKS_H

/* In no_cells of node_register and heartbeat. */
#define NODE_CHECKS_CELL_PENDING "its first cell is starting"
/* In gvisor_why of node_register and heartbeat. */
#define NODE_CHECKS_GVISOR_PENDING "being probed"
/* In gpu_report.dirty. */
#define NODE_CHECKS_CUDA_PENDING "is being checked with CUDA"

#endif
