/* The GPUs of an instance, as its snapshot's key has them in the part "GPU driver":
 *
 *     580.95.05, NVIDIA H100 80GB HBM3, GPU-5a3f... GPU-77c0...
 *
 * Thread: any; no shared state. */
#ifndef AGENT_GPU_PARKED_H
#define AGENT_GPU_PARKED_H

#include "common/status.h"
#include "proto/message.h"

enum {
    PARKED_GPUS_MAX = 4,
    PARKED_TEXT_BYTES = 256,
};

/* Writes the key's part for an instance that has these devices, one at least. UNSUPPORTED: no
 * snapshot of this instance is possible, because the driver is too old, or the devices are
 * simulated, of different kinds, or more than PARKED_GPUS_MAX. UNAVAILABLE: they are not devices of
 * this node at the moment. */
struct status parked_write(const struct gpu_inventory *i, const struct text *gpus, size_t count,
                           char out[static PARKED_TEXT_BYTES], struct errmsg *msg);

enum parked_fit {
    PARKED_FITS,
    PARKED_MOVES,     /* it fits, and device memory has to move to other devices */
    PARKED_ELSEWHERE, /* it serves instances with other devices of this node */
    PARKED_STALE,     /* it will never serve an instance again */
};
/* Whether an instance with these devices can be made from the snapshot; msg says why not. */
enum parked_fit parked_fits(const char *made, const struct gpu_inventory *i,
                            const struct text *gpus, size_t count, struct errmsg *msg);

/* Writes the uuid of the k-th device that the snapshot was made on; "": there are fewer. */
void parked_gpu(const char *made, size_t k, char out[static GPU_TEXT_BYTES]);

#endif
