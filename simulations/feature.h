/* The features of the simulated world: workloads, operator actions and injected faults. A seed
 * draws a subset of them (swarm testing), and a preset is a named subset.
 *
 * A set of features is a uint64_t of FEATURE_BIT.
 *
 * Thread: any; constants. */
#ifndef SIMULATIONS_FEATURE_H
#define SIMULATIONS_FEATURE_H

#include "common/status.h"

#include <stdint.h>
#include <stdio.h>

/* Of two drawn features that exclude each other, the earlier one stays. A new feature at the top
 * changes no random stream of the others. */
enum feature {
    FEATURE_GPU_FAULTS,
    FEATURE_IMAGES,
    FEATURE_FREEZES,
    FEATURE_HOLDS,
    FEATURE_WRITERS,
    FEATURE_GATEWAYS,
    FEATURE_CONTENTION,
    FEATURE_POOLS,
    FEATURE_CLOUD_FAULTS,
    FEATURE_RETENTION,
    FEATURE_FLEET,
    FEATURE_SERVICES,
    FEATURE_LONG_HANDLERS,
    FEATURE_OPEN_STREAMS,
    FEATURE_BUSY_SERVERS,
    FEATURE_LATECOMER,
    FEATURE_GPUS,
    FEATURE_CHANGES,
    FEATURE_NESTED,
    FEATURE_PARTS,
    FEATURE_QUOTAS,
    FEATURE_BAD_CALLEE,
    FEATURE_MANIFESTS,
    FEATURE_UPGRADE,
    FEATURE_REPLACE,
    FEATURE_GROWTH,
    FEATURE_MEMBERS,
    FEATURE_STORM,
    FEATURE_BAD_INSTANCES,
    FEATURE_PACKET_LOSS,
    FEATURE_RESETS,
    FEATURE_PARTITIONS,
    FEATURE_LEADER_CRASH,
    FEATURE_SCHEDULER_CRASHES,
    FEATURE_SCHEDULER_PAUSES,
    FEATURE_TRANSFERS,
    FEATURE_DISK_FAILURES,
    FEATURE_SLOW_DISKS,
    FEATURE_CLOCK_JUMPS,
    FEATURE_AGENT_CRASHES,
    FEATURE_NODE_LOSSES,
    FEATURE_AGENT_PAUSES,
    FEATURE_SLOW_AGENTS,
    FEATURE_LYING_AGENTS,
    FEATURE_POWER_FAILURES,
    FEATURE_FULL_STORES,
    FEATURE_DAMAGED_STORES,
    FEATURE_SLOW_STORES,
    FEATURE_LOST_ITEMS,
    FEATURE_ACCESS,
    FEATURE_AUDIT,
    FEATURE_CANARIES,
    FEATURE_BROKEN_DEPLOYS,
    FEATURE_ADMIN,
    FEATURE_HANDOVERS,
    FEATURE_RESTARTS,
    FEATURE_BACKUP,
    FEATURE_PAYLOADS,
    FEATURE_STREAMS,
    FEATURE_FIVE_SCHEDULERS,
    FEATURE_MANY_NODES,
    FEATURE_MANY_CALLS,
    FEATURE_CALL_FLOOD,
    FEATURE_MANY_SPAWNS,
    FEATURE_COUNT_
};

static_assert(FEATURE_COUNT_ <= 64, "a set of features is a uint64_t");

#define FEATURE_BIT(name) (UINT64_C(1) << FEATURE_##name)
#define FEATURE_ALL (UINT64_MAX >> (64 - FEATURE_COUNT_))

enum { FEATURE_LIST_BYTES_MAX = 1024 };

/* The size of a world and of its load. */
struct world_shape {
    uint32_t schedulers; /* the initial members */
    uint32_t spares;     /* schedulers that may join later */
    uint32_t agents, clients, spawners;
    uint32_t calls_per_s, spawns_per_s; /* of all clients, and of all spawners */
    uint32_t seconds;                   /* of faults and load */
    uint32_t load_seconds;              /* if it is more, the load goes on after the faults */
};

struct world;

/* The features that inject a fault. */
uint64_t feature_faults(void);
/* Whether every invocation must succeed under these features. */
bool feature_all_must_succeed(uint64_t set);

/* What the seed wishes for. Half of all seeds wish for no fault. Pass it to feature_resolve. */
uint64_t feature_draw(uint64_t seed);
/* Writes the features of a preset. False: there is no such preset. */
bool feature_preset(const char *name, uint64_t *out);
/* Returns `with` and what it needs, and those of `wished` that fit it and need nothing of
 * `without`. */
uint64_t feature_resolve(uint64_t wished, uint64_t with, uint64_t without);
/* INVALID, with both names: two of these features, or of those that they need, exclude each
 * other. */
struct status feature_check(uint64_t set, struct errmsg *msg);

struct world_shape feature_shape(uint64_t set);
/* Plans the events of the world's features, each from its own random stream. */
void feature_plan(struct world *w);

/* Parses names that are separated by commas. `faults`, `all` and `none` name groups. NOT_FOUND: a
 * name is unknown. */
struct status feature_parse(const char *list, uint64_t *out, struct errmsg *msg);
/* The inverse of feature_parse. */
void feature_format(uint64_t set, char out[FEATURE_LIST_BYTES_MAX]);
/* Prints a line for each feature, and then one for each preset. */
void feature_list(FILE *to);

#endif
