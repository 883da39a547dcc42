/* The GPUs of this machine, for the loop: a thread of its own reads them again and again, since the
 * driver may take seconds or hang, and what it has read is picked up here. When the driver hangs,
 * the devices stay as they were last seen and the state says since when it does not answer.
 *
 *     gpu_open -> gpu_poll, gpu_poll ... -> gpu_close
 *
 * Or simulated ones, for development: no thread, no driver.
 *
 * Thread: the owner's; none of these waits for the driver, but for gpu_close a little. */
#ifndef AGENT_GPU_GPU_H
#define AGENT_GPU_GPU_H

#include "common/status.h"
#include "proto/message.h"

enum {
    GPU_READ_MS_DEFAULT = 5000,
    GPU_RETRY_MS_DEFAULT = 30 * 1000,
    GPU_SILENT_MS_DEFAULT = 5000,
    GPU_CLOSE_MS = 2000,
    GPU_PATH_BYTES_MAX = 4095,
};

/* A number of simulated devices of one kind. */
struct gpu_simulated {
    const char *model;
    uint64_t memory_bytes;
    uint32_t count;
};

struct gpu_config {
    bool off;                              /* look for nothing */
    bool shared;                           /* what the inventory says of sharing */
    const char *library;                   /* NULL: libnvidia-ml.so.1, as the loader finds it */
    const char *node;                      /* for the names of simulated ones */
    const struct gpu_simulated *simulated; /* instead of real ones, when there are any */
    size_t simulated_count;
    /* How often devices are read, how soon a missing driver is looked for again, and how long one
     * call of the driver may take; 0: the defaults above. */
    uint32_t read_ms, retry_ms, silent_ms;
};

struct gpu;

/* Starts to read the devices. Everything that config points to is copied. NOMEM, LIMIT (more than
 * GPUS_MAX simulated devices, a path that is too long), INTERNAL (no thread). */
struct status gpu_open(struct gpu **out, const struct gpu_config *config, struct errmsg *msg);
/* Ends the thread. A thread that the driver holds up for more than GPU_CLOSE_MS is left behind.
 * NULL is fine. */
void gpu_close(struct gpu *g);

/* Picks up the readings of the thread. True when something has changed since the last call. now_us
 * is of the machine's monotonic clock. */
bool gpu_poll(struct gpu *g, uint64_t now_us);
/* Asks for a reading at once, out of turn. Returns a number: when gpu_seen has reached it,
 * gpu_inventory tells of a reading that began after this call. */
uint64_t gpu_refresh(struct gpu *g);
uint64_t gpu_seen(const struct gpu *g);
/* Finds the number in the name of a GPU's device node, /dev/nvidiaN. A MIG instance has its GPU's
 * number. False if the driver does not report it. */
bool gpu_minor(const struct gpu *g, const char *uuid, unsigned *out);
/* Returns the directory of the driver's NVML, or "". Borrowed until the next gpu_poll. */
const char *gpu_driver_directory(const struct gpu *g);
/* Returns the devices as of the last gpu_poll, borrowed until the next, which also undoes the
 * caller's changes. */
struct gpu_inventory *gpu_inventory(struct gpu *g);
/* Returns the inventory's device with that UUID, or NULL. */
const struct gpu_report *gpu_report_find(const struct gpu_inventory *i, const char *uuid);

#endif
