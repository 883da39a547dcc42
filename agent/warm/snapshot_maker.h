/* Makes memory snapshots, one at a time, beside the work of the node and never in its way.
 *
 *     an instance of a function became ready, and a snapshot is wanted
 *         -> another one of the agent's own, told to park -> skep-checkpoint, or under gVisor
 *            skep-gvisor checkpoint -> killed
 *         -> one more, restored from what that wrote -> its runner takes up, and a server passes
 *            web.ready -> killed -> offered
 *     whatever goes wrong on the way: the same end, and snapshots.h knows why
 *
 * One with GPUs waits, behind the others, until devices like its own are free (spare_gpus.h), and
 * skep-gpu parks its device memory before it becomes skep-checkpoint.
 *
 * Thread: the loop's. */
#ifndef AGENT_WARM_SNAPSHOT_MAKER_H
#define AGENT_WARM_SNAPSHOT_MAKER_H

#include "agent/instance/instance_table.h"
#include "agent/snapshot/snapshots.h"
#include "agent/warm/spare_gpus.h"

enum {
    SNAPSHOT_MAKER_QUEUE_MAX = 32,
    SNAPSHOT_CHECKPOINT_MS_MAX = 120 * 1000,
    SNAPSHOT_GIB_MS_MAX = 10 * 1000, /* more, for each GiB that the snapshot may have */
    /* beyond startup_timeout: the instance's own limit, which names the late step, comes first */
    SNAPSHOT_TRY_MARGIN_MS = RESTORE_TRIAL_MS_MIN + 10 * 1000,
};

constexpr uint64_t SNAPSHOT_PROGRAM_BYTES_MAX = UINT64_C(1) << 30;

struct snapshot_maker;

struct snapshot_maker_config {
    uv_loop_t *loop;
    struct instance_table *instances;
    struct snapshots *snapshots;
    const char *checkpoint;    /* skep-checkpoint; borrowed */
    const char *gvisor;        /* skep-gvisor, for instances under gVisor; borrowed */
    uint64_t memory_bytes_max; /* of one snapshot */
    const char *gpu;           /* skep-gpu, borrowed; NULL: none of functions with GPUs */
    struct spare_gpus *spare;  /* borrowed; nobody else takes GPUs from it */
    void *data;
    /* Whether the node has room for one more such instance. */
    bool (*room)(void *data, const struct function_spec *spec, uint64_t memory_bytes);
    /* Called when the devices that `spare` holds have changed. */
    void (*gpus_changed)(void *data);
};

/* Opens the module. NOMEM. */
struct status snapshot_maker_open(struct snapshot_maker **out,
                                  const struct snapshot_maker_config *config);
/* Gives up the snapshot in the making. `closed` is called from the loop, once the module is freed.
 * Call it before the instances' close. */
void snapshot_maker_close(struct snapshot_maker *m, void (*closed)(void *data), void *data);

/* Called when an instance of that start is ready: makes a snapshot when one is wanted.
 * ready_bytes is that instance's own memory, which can exceed its request; 0 if it is unknown. */
void snapshot_maker_consider(struct snapshot_maker *m, const struct start *s, uint64_t ready_bytes);

/* Implements snapshots_config.identity. */
bool snapshot_maker_identity(const struct instance_table *instances, const struct start *s,
                             char out[SNAPSHOT_IDENTITY_BYTES]);

/* Drops the revision's snapshot if it still waits for its turn or for GPUs. */
void snapshot_maker_cancel(struct snapshot_maker *m, const struct digest *revision);
/* Begins the next snapshot that waits, since devices may have become free. */
void snapshot_maker_look(struct snapshot_maker *m);
/* Called before the core takes a start: gives up the snapshot in the making if it uses a device
 * that the start names. */
void snapshot_maker_yield(struct snapshot_maker *m, const struct start *s);

/* Take the instances' events. True when the instance is the maker's: the event concerns nobody
 * else. */
bool snapshot_maker_ready(struct snapshot_maker *m, struct id128 instance);
bool snapshot_maker_parked(struct snapshot_maker *m, struct id128 instance, int pid,
                           struct status s, const char *why);
bool snapshot_maker_ended(struct snapshot_maker *m, struct id128 instance, const char *message);

#endif
