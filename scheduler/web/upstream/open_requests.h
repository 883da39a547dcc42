/* Counts skep-web's open requests, so that no token, function or namespace takes all of them
 * (common/share.h).
 *
 * A request belongs to the function that it names, and to that function's namespace. A wait for an
 * outcome names no function. The leader bounds these waits by namespace, so they are counted apart
 * here, with capacity for all that the leader accepts.
 *
 * The lookup of a tunnel belongs to no known namespace, and anybody can ask for one. So lookups are
 * counted apart too, by their client and their tunnel.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_UPSTREAM_OPEN_REQUESTS_H
#define SCHEDULER_WEB_UPSTREAM_OPEN_REQUESTS_H

#include "common/status.h"
#include "proto/message.h"

enum {
    /* The limits of a lone function. A message is kept until it is answered. */
    OPEN_REQUESTS_MAX = 100000,
    OPEN_REQUESTS_BYTES_MAX = 256 << 20,
    OPEN_WAITS_MAX = 2 * OPEN_REQUESTS_MAX,
    OPEN_LOOKUPS_MAX = 20000,
    /* Holders are found by their hashes, so that no credential is kept. Few share a bucket. */
    OPEN_BUCKETS = 4096,
};

struct open_load {
    uint64_t count, bytes;
};

enum open_holder {
    OPEN_TOKEN_FUNCTION, /* one token's requests to one function */
    OPEN_TOKEN,
    OPEN_FUNCTION,
    OPEN_NAMESPACE,
    OPEN_ALL,
    OPEN_HOLDERS
};

/* All zeros: no request is open. */
struct open_requests {
    struct open_load buckets[OPEN_ALL][OPEN_BUCKETS];
    struct open_load lookup_clients[OPEN_BUCKETS], lookup_tunnels[OPEN_BUCKETS];
    struct open_load all, waits, lookups;
};

/* Where one request is counted. */
struct open_request {
    struct open_load *loads[OPEN_HOLDERS]; /* NULL: not by this holder */
    size_t bytes;
};

/* Counts the message m, whose encoding has so many bytes. LIMIT, naming the holder that is full. */
struct status open_requests_add(struct open_requests *o, const char *credential,
                                const struct message *m, size_t bytes, struct open_request *out,
                                struct errmsg *msg);
/* Counts a lookup of the tunnel with that label. client is a hash of its address. LIMIT. */
struct status open_requests_add_lookup(struct open_requests *o, uint64_t client, const char *label,
                                       struct open_request *out, struct errmsg *msg);
/* The message is not kept any more, but the request stays open. */
void open_requests_shrink(struct open_request *r);
void open_requests_remove(const struct open_request *r);

/* The number of the bucket of a call's namespace. */
static inline uint64_t open_requests_namespace(const struct open_requests *o,
                                               const struct open_request *r)
{
    return (uint64_t)(r->loads[OPEN_NAMESPACE] - o->buckets[OPEN_NAMESPACE]);
}

#endif
