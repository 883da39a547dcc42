/* Gets memory snapshots that other nodes have, one at a time, while the starts that ask for them go
 * on without:
 *
 *     a start names other nodes with a snapshot of the revision, and there is none here
 *         -> the first of them is dialled -> its manifest -> the chunks that are missing here
 *         -> the next start restores, and those that are still loading switch to it
 *     it is not there, or late, lacks it, sends something else, goes away -> the next one; what has
 *         come stays, where both have their snapshot from the same node
 *     none is left, but chunks have come -> the same nodes are asked again: a fetch has no deadline
 *     none is left -> one is made here, if an instance has become ready meanwhile
 *
 * Who is asked, and how, is the environment's: the fetcher knows no network.
 *
 * Thread: the loop's; what blocks runs on libuv's thread pool. */
#ifndef AGENT_EXCHANGE_SNAPSHOT_FETCHER_H
#define AGENT_EXCHANGE_SNAPSHOT_FETCHER_H

#include "agent/snapshot/snapshots.h"

#include <uv.h>

enum {
    SNAPSHOT_FETCHER_WANTED_MAX = 8, /* that wait for their turn */
    SNAPSHOT_FETCHER_CHUNKS = 16,
    SNAPSHOT_FETCHER_ANSWER_MS = 5 * 1000,  /* to connect, and for a piece of the manifest */
    SNAPSHOT_FETCHER_CHUNKS_MS = 30 * 1000, /* for an answer with chunks */
};

struct snapshot_fetcher_env {
    void *data;
    /* Connects to that node; snapshot_fetcher_connected or _lost follows, later. On failure neither
     * does. */
    struct status (*dial)(void *data, const char *node, const char *address, struct errmsg *msg);
    /* Ends the connection, or the attempt to make one; no call follows. */
    void (*hang_up)(void *data);
    /* Sends the question. False when it cannot be sent; otherwise snapshot_fetcher_answer follows,
     * or snapshot_fetcher_lost. */
    bool (*ask)(void *data, const struct snapshot_get *question);
    /* Called when the snapshot has not come and an instance has become ready here: a snapshot can
     * be made from that start. */
    void (*missed)(void *data, const struct start *s);
};

struct snapshot_fetcher;

/* Opens the module. NOMEM. */
NODISCARD struct status snapshot_fetcher_open(struct snapshot_fetcher **out, uv_loop_t *loop,
                                              struct snapshots *snapshots,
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

void snapshot_fetcher_connected(struct snapshot_fetcher *f);
void snapshot_fetcher_answer(struct snapshot_fetcher *f, const struct snapshot_data *answer);
void snapshot_fetcher_lost(struct snapshot_fetcher *f, const char *why);

#endif
