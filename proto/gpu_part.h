/* The part of a node that some of its GPUs amount to. Agents size an instance by it, and the leader
 * must find the same sizes.
 *
 * Thread: any; no state. */
#ifndef PROTO_GPU_PART_H
#define PROTO_GPU_PART_H

#include "proto/message.h"

/* Returns a fraction from 0 to 1: K/N for K of the node's N cards, whatever their health. The MIG
 * instances of a card divide its part by their memory. share_millis: as gpu_share_millis of
 * function_spec. A UUID that the inventory lacks counts as nothing. */
double gpu_part_of_node(const struct gpu_inventory *node, const struct text *uuids, size_t count,
                        uint32_t share_millis);

#endif
