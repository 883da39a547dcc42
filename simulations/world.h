/* The simulated world: its clock, its events, its randomness, its trace, and what lives in it.
 * Inside of simulations/.
 *
 * Everything that happens is an event in one heap, ordered by time and then by sequence, or happens
 * inside sim_raft, whose clock is the world's. Processes that die leave events behind; each carries
 * the epoch of its process and is dropped when that has passed.
 *
 * Thread: one. */
#ifndef SIMULATIONS_WORLD_H
#define SIMULATIONS_WORLD_H

#include "common/arena.h"
#include "common/check.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "simulations/feature.h"
#include "simulations/raft/sim_io.h"
#include "simulations/simulation.h"

#include <stdint.h>

enum {
    SCHEDULERS_MAX = 5,
    AGENTS_MAX = 160,
    CLIENTS_MAX = 16,
    HOPS_MAX = 24, /* schedulers that one call asks, at most */
    TRACE_LINE_BYTES_MAX = 400,
};

constexpr uint64_t SECOND_US = 1000000;
constexpr uint64_t MS_US = 1000;
constexpr uint64_t NEVER_US = UINT64_MAX;

struct world;
struct network;

typedef void (*event_fn)(struct world *w, void *data, uint64_t arg);

struct event {
    uint64_t at_us;
    uint64_t sequence;
    event_fn fn;
    void *data;
    uint64_t arg;
};

/* Each feature has the random stream of its number. These follow. */
enum { STREAM_WORLD = FEATURE_COUNT_, STREAM_MACHINES, STREAM_CALLS, STREAM_SPAWNS, STREAM_COUNT_ };

struct world {
    uint64_t features;
    struct world_shape shape;
    bool all_must_succeed;            /* no feature excuses a failed invocation */
    const struct function *functions; /* those that get load */
    size_t functions_count;
    struct sim_raft *raft;
    uint64_t streams[STREAM_COUNT_];
    uint32_t stream; /* from which numbers are drawn now */
    struct event *heap;
    size_t heap_count, heap_capacity;
    uint64_t sequence;
    uint64_t events;
    uint64_t hash;
    FILE *trace;
    enum simulation_bug bug;
    bool loaded;                 /* the load has begun */
    uint64_t disturbed_us;       /* the last fault, or change of a daemon, under load; 0: none */
    bool calm;                   /* faults are over: instances behave */
    bool steady;                 /* every function has its instances, and nobody calls */
    event_fn then;               /* what follows a stage of the residents */
    bool restored;               /* from another world's backup */
    uint64_t unix_ahead_ms;      /* of the wall clocks that worlds begin with */
    uint32_t snapshot_threshold; /* entries */
    bool done;
    char failure[SIMULATION_FAILURE_BYTES_MAX];
    struct network *network;
    struct schedulers *schedulers;
    struct agents *agents;
    struct clients *clients;
    struct gateways *gateways;
    struct errands *errands;
    struct spawners *spawners;
    struct racers *racers;
    struct keepers *keepers;
    struct operators *operators;
    struct checks *checks;
    struct sim_backups *backups;
    struct reads *reads;
    struct canaries *canaries;
    struct services *services;
    struct ledger *ledger;
    struct server_checks *server_checks;
    struct tree_checks *tree_checks;
    struct manifests *manifests;
    struct cloud *cloud;
    struct sim_owners *owners;
    struct pools *pools;
    struct contention *contention;
    struct fairness *fairness;
    struct why *why;
    uint64_t bug_count;
    uint64_t deadlocks, tight_deadlocks; /* as in struct simulation_result */
};

static inline uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static inline bool world_has(const struct world *w, enum feature f)
{
    return (w->features >> f & 1) != 0;
}

static inline bool world_has_faults(const struct world *w)
{
    return (w->features & feature_faults()) != 0;
}

/* Long runs tick less often. The product's own time constants stay as they are. */
static inline bool world_is_slow(const struct world *w)
{
    return w->shape.load_seconds > w->shape.seconds;
}

/* Such runs store thousands of jobs, so walks through the whole state are rare in them. */
static inline bool world_has_many_jobs(const struct world *w)
{
    return w->pools != nullptr || w->contention != nullptr;
}

/* Runs of an hour tick still less often. */
static inline bool world_is_very_slow(const struct world *w)
{
    return world_has(w, FEATURE_POOLS);
}

/* ---- Time and events ---- */
uint64_t world_now(const struct world *w);
uint64_t world_ms_since(const struct world *w, uint64_t at_us);
uint64_t world_unix_ms(const struct world *w);
void world_at(struct world *w, uint64_t at_us, event_fn fn, void *data, uint64_t arg);
void world_after(struct world *w, uint64_t delay_us, event_fn fn, void *data, uint64_t arg);
/* A daemon has started or ended, the leader has changed, or the faults have ended. */
void world_disturb(struct world *w);
/* Runs until w->done or a check fails. Nothing left to do is a failure. */
void world_run(struct world *w);

/* ---- Randomness ---- */
/* The first state of a seed's stream, which is a random number itself. */
uint64_t world_stream_start(uint64_t seed, uint32_t stream);
/* Draws from this stream until the event ends. Each event begins with STREAM_WORLD. A feature that
 * keeps to its stream makes the same choices when another feature is switched off. */
void world_stream_use(struct world *w, uint32_t stream);
uint64_t world_random(struct world *w);
uint64_t world_below(struct world *w, uint64_t limit);
/* Uniform, both ends included. */
uint64_t world_between(struct world *w, uint64_t low, uint64_t high);
bool world_chance(struct world *w, uint32_t permille);
/* Around the mean: uniform from 0 to twice the mean. */
uint64_t world_around(struct world *w, uint64_t mean);
/* True on every n-th call while that bug is asked for. */
bool world_bug(struct world *w, enum simulation_bug bug, uint64_t n);

/* ---- Trace and failure ---- */
void world_trace(struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The first failure stays; the run ends. */
void world_fail(struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* The first 8 hex digits of an id's random part, for traces. */
uint32_t world_short(struct id128 id);

#endif
