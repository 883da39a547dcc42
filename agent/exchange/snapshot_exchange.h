/* The port on which other agents fetch memory snapshots and images. They use lanes (peer_lanes.h),
 * and so does this agent's snapshot_fetcher. An agent that is too old for lanes uses a link:
 *
 *     it connects -> hellos -> it asks for pieces of a snapshot, one question at a time, or for a
 *         few chunks of an image that is complete here -> read on the thread pool -> sent
 *
 * Both ends have certificates of role agent, of this cluster, that are not revoked. Nobody may ask
 * for anything else: whoever tries is logged and disconnected.
 *
 * Thread: the loop's. */
#ifndef AGENT_EXCHANGE_SNAPSHOT_EXCHANGE_H
#define AGENT_EXCHANGE_SNAPSHOT_EXCHANGE_H

#include "agent/snapshot/snapshots.h"
#include "common/config/config.h"
#include "common/pki/identity.h"

#include <uv.h>

enum {
    SNAPSHOT_EXCHANGE_AGENTS_MAX = 32,       /* links of other agents */
    SNAPSHOT_EXCHANGE_LINKS_MAX = 2,         /* of each: for a snapshot, and for an image */
    SNAPSHOT_EXCHANGE_IDLE_MS = 30 * 1000,   /* until a connection without questions is closed */
    SNAPSHOT_EXCHANGE_CHUNKS_MAX = 16,       /* of a snapshot, in one answer */
    SNAPSHOT_MANIFEST_PIECE_BYTES = 4 << 20, /* at most in one answer */
};

struct snapshot_exchange;
struct image_store;
struct tls_identity;

struct snapshot_exchange_env {
    void *data;
    /* Whether that certificate, or its owner, is revoked. */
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
NODISCARD struct status snapshot_exchange_open(struct snapshot_exchange **out,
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

/* Closes live connections whose peer has been revoked. */
void snapshot_exchange_revoke(struct snapshot_exchange *x);
NODISCARD struct status snapshot_exchange_renew(struct snapshot_exchange *x,
                                                const struct tls_identity *own, struct errmsg *msg);
/* Closes idle connections. Call it about once a second. */
void snapshot_exchange_tick(struct snapshot_exchange *x);

#endif
