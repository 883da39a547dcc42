/* Decides which devices need a CUDA check, and withholds those that have not passed it.
 *
 *     UNCHECKED -> PASSED -> UNCHECKED, when there is a doubt
 *               -> FAILED -> PASSED, by a later check
 *
 * A doubt follows an Xid error, bad health, an instance's failure, and a change of the driver or of
 * the CDI files.
 *
 * An unchecked device is reported as dirty, and a failed device as unhealthy, so that schedulers of
 * any version place nothing on them. Only a free, clean and healthy device is checked.
 *
 * Thread: the owner's; no shared state. */
#ifndef AGENT_GPU_USABLE_H
#define AGENT_GPU_USABLE_H

#include "agent/gpu/clean.h"

enum { USABLE_RETRY_MS_MIN = 2000, USABLE_RETRY_MS_MAX = 60 * 1000 };

enum usable_state { USABLE_UNCHECKED, USABLE_PASSED, USABLE_FAILED };

struct usable_device {
    char uuid[GPU_TEXT_BYTES];
    enum usable_state state;
    bool free;     /* it may be checked, as of the last reading */
    bool running;  /* a check has the device */
    bool outdated; /* something has changed since that check began */
    uint64_t xids;
    uint32_t index, mig_index; /* by which a CDI file may name it */
    uint32_t retry_ms;
    uint64_t due_us;
    char why[GPU_WHY_BYTES], fix[GPU_WHY_BYTES];
};

/* Begins as zeros. */
struct usable {
    struct usable_device devices[2 * GPUS_MAX];
    size_t count;
    uint64_t setup;
};

/* Marks the withheld devices in a reading that clean_read has judged. The texts are borrowed from u
 * until the next call. setup: any value that changes with the driver or the CDI files. Returns true
 * if a device has been withheld anew. */
bool usable_read(struct usable *u, struct gpu_inventory *i, const struct clean *clean,
                 uint64_t setup);
/* An instance has failed on the device. The next usable_read withholds it, once it is free. */
void usable_doubt(struct usable *u, const char *uuid);
/* Returns the UUID of a device whose check is due, or NULL. The device is not returned again before
 * usable_release. */
const char *usable_take(struct usable *u, uint64_t now_us);
/* Records the result of a check. why NULL: it has passed. */
void usable_record(struct usable *u, const char *uuid, const char *why, const char *fix,
                   uint64_t now_us);
/* The check's process is gone. */
void usable_release(struct usable *u, const char *uuid);

#endif
