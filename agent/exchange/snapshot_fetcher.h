/* Gets memory snapshots that other nodes have, one at a time, while the starts that ask for them go
 * on without:
 *
 *     a start names other nodes with a snapshot of the revision, and there is none here
 *         -> snapshot_pull asks them -> the next start restores, and those that are still loading
 *         switch to it
 *     none of them gives it -> one is made here, if an instance has become ready meanwhile
 *
 * Thread: the loop's. A pull has a thread of its own, because starts need libuv's thread pool. */
#ifndef AGENT_EXCHANGE_SNAPSHOT_FETCHER_H
#define AGENT_EXCHANGE_SNAPSHOT_FETCHER_H

#include "agent/snapshot/snapshots.h"

#include <uv.h>

enum { SNAPSHOT_FETCHER_WANTED_MAX = 8 }; /* that wait for their turn */

struct link_hub;

struct snapshot_fetcher_env {
    void *data;
    /* Called when the snapshot has not come and an instance has become ready here: a snapshot can
     * be made from that start. */
    void (*missed)(void *data, const struct start *s);
};

struct snapshot_fetcher;

/* Opens the module, which dials the lanes of that hub. NOMEM. */
struct status snapshot_fetcher_open(struct snapshot_fetcher **out, uv_loop_t *loop,
                                    struct snapshots *snapshots, struct link_hub *hub,
                                    const struct snapshot_fetcher_env *env);
/* Gives up the snapshot on its way, without a call of the environment. `closed` is called from the
 * loop, once the module is freed. Call it before snapshots_close. */
void snapshot_fetcher_close(struct snapshot_fetcher *f, void (*closed)(void *data), void *data);

/* Called when an instance is started without a snapshot: begins to fetch one, if the start names
 * nodes that have it. */
void snapshot_fetcher_consider(struct snapshot_fetcher *f, const struct start *s);
/* Whether the snapshot of that revision is on its way. If so, `missed` is called if it does not
 * arrive. */
bool snapshot_fetcher_expects(struct snapshot_fetcher *f, const struct digest *revision);

#endif
