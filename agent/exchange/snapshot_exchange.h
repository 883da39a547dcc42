/* The port on which other agents fetch memory snapshots and images. They use lanes (peer_lanes.h),
 * and so does this agent's snapshot_fetcher.
 *
 * Both ends have certificates of role agent, of this cluster, that are not revoked. The port serves
 * no links: whoever opens one is logged and disconnected.
 *
 * Thread: the loop's. */
#ifndef AGENT_EXCHANGE_SNAPSHOT_EXCHANGE_H
#define AGENT_EXCHANGE_SNAPSHOT_EXCHANGE_H

#include "agent/snapshot/snapshots.h"
#include "common/config/config.h"
#include "common/pki/identity.h"

#include <uv.h>

struct snapshot_exchange;
struct image_store;
struct tls_identity;

struct snapshot_exchange_env {
    void *data;
    /* Whether that certificate, or its owner, is revoked. Open lanes are judged again and again. */
    bool (*revoked)(void *data, const struct identity *peer);
    /* Called when a snapshot does not come after snapshot_exchange_expects: it can be made here. */
    void (*missed)(void *data, const struct start *s);
};

struct snapshot_exchange_config {
    uv_loop_t *loop;
    struct snapshots *snapshots; /* NULL: there are none */
    struct image_store *images;
    const struct tls_identity *own; /* copied */
    const char *listen;             /* HOST:PORT; port 0 picks one */
    const char *advertise;          /* how other agents reach that; NULL: the same */
    struct snapshot_exchange_env env;
};

/* Opens the module, and listens. EXISTS (the address is taken), INVALID, NOMEM, IO. */
struct status snapshot_exchange_open(struct snapshot_exchange **out,
                                     const struct snapshot_exchange_config *config,
                                     struct errmsg *msg);
/* Closes all connections. `closed` is called from the loop, once the module is freed. Call it
 * before snapshots_close. */
void snapshot_exchange_close(struct snapshot_exchange *x, void (*closed)(void *data), void *data);

/* In all functions below x may be NULL: the node has no such module, and nothing is done. */

/* Returns the address where other agents reach this one, for the module's life; "" without a
 * module. */
const char *snapshot_exchange_address(const struct snapshot_exchange *x);
/* Replaces that text in place. */
void snapshot_exchange_advertise(struct snapshot_exchange *x, const char *address);
/* As snapshot_fetcher_consider and snapshot_fetcher_expects. */
void snapshot_exchange_consider(struct snapshot_exchange *x, const struct start *s);
bool snapshot_exchange_expects(struct snapshot_exchange *x, const struct digest *revision);

struct status snapshot_exchange_renew(struct snapshot_exchange *x, const struct tls_identity *own,
                                      struct errmsg *msg);

#endif
