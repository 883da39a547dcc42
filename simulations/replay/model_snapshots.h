/* A model of one agent's memory snapshots and standby instances, for functions with snapshot=1. It
 * uses the agent's own cache and plans; times and sizes are those of proto/snapshot_costs.h.
 *
 * A revision's first start on a node is cold and creates the snapshot, which is as large as the
 * function's memory=. It counts as held while it is open or instances map it.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_MODEL_SNAPSHOTS_H
#define SIMULATIONS_REPLAY_MODEL_SNAPSHOTS_H

#include "proto/message.h"
#include "simulations/replay/agenda.h"
#include "simulations/replay/tally.h"
#include "simulations/replay/workload.h"

/* The part of the function's memory= that a restored instance has for itself. */
constexpr double MODEL_RESTORED_SHARE = 0.1;

struct model_snapshots;

struct model_start {
    const char *origin; /* as in instance_report */
    int64_t us;
    int64_t fetch_us; /* the part of it that waits for the disk */
};

/* Both are borrowed. */
struct model_snapshots *model_snapshots_new(struct agenda *agenda, const struct node_keys *keys);
/* The node ends: its snapshots leave the tallies and the agenda. */
void model_snapshots_clear(struct model_snapshots *t);
void model_snapshots_free(struct model_snapshots *t);

/* An instance of the revision is ordered, becomes ready, and ends. */
struct model_start model_snapshots_start(struct model_snapshots *t, const struct digest *revision,
                                         const struct workload_function *f, struct tally *tally);
void model_snapshots_ready(struct model_snapshots *t, const struct digest *revision);
void model_snapshots_ended(struct model_snapshots *t, const struct digest *revision);
void model_snapshots_keep(struct model_snapshots *t, const struct snapshot_keep *m);
/* Borrowed until the next call; NULL: nothing is new. */
struct snapshot_inventory *model_snapshots_inventory(struct model_snapshots *t);

#endif
