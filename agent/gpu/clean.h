/* Judges which devices are clean enough for the next instance. A device that an instance held is
 * checked by a reading that began after the instance had ended: its memory must be back to the use
 * of its last free time, and no process may hold it. Free devices are checked by every reading.
 * A desktop's graphics processes do not count, and while they run, neither does memory.
 *
 *     clean_use (who is held now) -> clean_read (a reading), clean_read ...
 *
 * Thread: the owner's; no shared state. */
#ifndef AGENT_GPU_CLEAN_H
#define AGENT_GPU_CLEAN_H

#include "common/status.h"
#include "proto/message.h"

/* A free device may use so much more than its baseline: drivers and monitoring programs take and
 * give memory. */
constexpr uint64_t CLEAN_TOLERANCE_BYTES = UINT64_C(64) << 20;

struct clean_device {
    char uuid[GPU_TEXT_BYTES];
    bool here;    /* in the last reading */
    bool held;    /* by an instance */
    bool lent;    /* to the agent's CUDA check, whose process is no dirt */
    bool leaves;  /* during clean_use: held before the call */
    bool pending; /* was held; no reading has checked it since */
    /* pending: readings with this number or more began after the instance ended */
    uint64_t due;
    bool measured;            /* baseline is known */
    uint64_t baseline;        /* bytes used when it was free and clean, the least that was seen */
    char why[GPU_TEXT_BYTES]; /* why it is dirty; empty: clean, or held */
};

/* All zeros is a valid beginning. */
struct clean {
    struct clean_device devices[2 * GPUS_MAX];
    size_t count;
};

/* Sets the devices that instances hold; all others are free. due: the number of the first reading
 * that may judge the devices that became free. */
void clean_use(struct clean *c, const char *const *uuids, size_t count, uint64_t due);
/* A device is not judged between these two calls, and afterward as if an instance had ended. */
void clean_lend(struct clean *c, const char *uuid);
void clean_take_back(struct clean *c, const char *uuid, uint64_t due);
/* Judges the free devices by a reading of that number, and fills in `dirty` of all reports,
 * borrowed from c until the next call. True when a device has become dirty or clean, or is dirty
 * for another reason. */
bool clean_read(struct clean *c, struct gpu_inventory *i, uint64_t number);
/* Whether an instance holds the device. */
bool clean_is_held(const struct clean *c, const char *uuid);
/* Whether any device is pending or dirty. */
bool clean_waits(const struct clean *c);

#endif
