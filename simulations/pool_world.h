/* A cluster with one node pool, over hours of virtual time: two real cores that share a log, real
 * agent cores on the machines, runners, and a provider that misbehaves as it is told. Raft is left
 * out, since its heartbeats would take most of the time; a deposed leader is modeled instead.
 *
 *     pool_world.c: schedulers, log, messages   pool_hosts.c: machines   pool_cloud.c: runners
 *
 * Thread: one. Running out of memory ends the process. */
#ifndef SIMULATIONS_POOL_WORLD_H
#define SIMULATIONS_POOL_WORLD_H

#include "agent/core/agent_core.h"
#include "common/arena.h"
#include "scheduler/core/core.h"
#include "scheduler/state/pools.h"
#include "simulations/simulation.h"

#define POOL_NAME "cpu"
#define POOL_S(s) ((s)*UINT64_C(1000000))

enum {
    POOL_STEP_US = 250000,
    POOL_SCHEDULERS = 2,
    POOL_RUNNERS = 2,
    HOST_SLOTS = 4, /* instances of the function that a machine holds */
    HOST_INSTANCES_MAX = 64,
    /* Peers of a core. Each connection of a host has a number of its own from PEER_HOSTS on. */
    PEER_OPERATOR = 1,
    PEER_CALLER,
    PEER_RUNNERS,
    PEER_HOSTS = PEER_RUNNERS + POOL_RUNNERS,
};

struct host_instance {
    struct id128 id;
    bool used, ready, stopping, busy;
    uint64_t due_us; /* when it is ready, or its attempt ends */
    struct result result;
};

/* A machine at the provider. A late list shows it after its end. */
struct host {
    struct pool_world *world;
    char name[NAME_BYTES_MAX + 1];
    uint64_t created_us, boots_us; /* the second UINT64_MAX: never */
    uint64_t ended_us;             /* 0: it runs */
    bool unasked;                  /* no order made it in time, so it counts against no max */
    struct agent_core *agent;      /* NULL: it has not joined, or its agent is dead */
    uint64_t peer;                 /* 0: not connected */
    uint64_t cut_until_us;         /* it cannot connect before */
    bool was_cut;                  /* The leader may have given its work up. */
    uint64_t beat_us;
    struct gpu_inventory gpus; /* GPU_STATE_NONE: its agent reports none */
    uint64_t useless_us;       /* for the scenario's checks */
    struct host_instance instances[HOST_INSTANCES_MAX];
    struct host *prev, *next;
};

/* Chances are of a thousand orders. */
struct cloud_faults {
    uint32_t lose_answer, fail, stall, twice, never_join;
    uint32_t quota;      /* machines; 0: none */
    uint32_t list_lag_s; /* a list shows the past */
    const char *error;   /* the answer to every `add`; NULL: none */
    bool list_empty;
};

struct runner {
    bool up;
    uint64_t life; /* its id */
    uint64_t poll_us;
    uint32_t running;
};

struct pool_scheduler {
    struct pool_world *world;
    struct core *core;
    uint64_t deposed_until_us; /* it believes that it leads until then; 0: it does not */
};

struct pool_world {
    uint64_t now_us, random;
    enum simulation_bug bug;
    FILE *trace;
    struct simulation_result result;

    struct pool_scheduler schedulers[POOL_SCHEDULERS];
    struct pool_scheduler *leader;
    uint64_t term, index;
    struct letter *letters, *proposals;
    uint64_t moves, moved_us; /* of machines, committed; and when the last was */

    struct host *hosts, *hosts_ended;
    uint64_t peers;

    struct cloud_faults faults;
    uint32_t boot_s;
    enum gpu_state gpu_state; /* of new machines */
    struct runner runners[POOL_RUNNERS];
    struct provider_call *calls;
    uint64_t adds;          /* that the provider has received */
    uint32_t calls_failing; /* lists and removals that will fail or stall */

    uint32_t calls_open, spawns_asked;
    enum status_code answer; /* to the operator */
    struct buffer text;      /* its message, or its rows as "key=value key=value\n" */
};

/* Begins with a leader, one runner, the function "f" and no pool. */
void pool_world_open(struct pool_world *w, const struct simulation_options *options);
void pool_world_close(struct pool_world *w);
void pool_world_step(struct pool_world *w);
/* The other scheduler leads from now on. The former leader learns of it after deposed_s. */
void pool_world_failover(struct pool_world *w, uint32_t deposed_s);
/* args: "KEY=VALUE KEY=VALUE". Steps until the answer is there. */
enum status_code pool_world_admin(struct pool_world *w, const char *action, const char *name,
                                  const char *args);
/* The rows as text, borrowed until the next request. */
const char *pool_world_query(struct pool_world *w, const char *what, const char *name);
void pool_world_invoke(struct pool_world *w, bool durable, uint64_t length_s);
const struct catalog *pool_world_catalog(const struct pool_world *w);
/* Delivers a message in this step. */
void pool_world_send(struct pool_world *w, struct pool_scheduler *to, uint64_t peer,
                     const struct message *m);
struct core_time pool_world_time(const struct pool_world *w);
uint64_t pool_world_between(struct pool_world *w, uint64_t low, uint64_t high);
bool pool_world_chance(struct pool_world *w, uint32_t permille);
void pool_world_trace(struct pool_world *w, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* The first failure stays. */
void pool_world_fail(struct pool_world *w, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* pool_hosts.c */
struct host *host_create(struct pool_world *w, const char *name, bool joins);
/* The first running host of the name; NULL: none. */
struct host *host_find(const struct pool_world *w, const char *name);
uint32_t hosts_count(const struct pool_world *w);
/* Attempts that run there, and results that only its agent has. */
uint64_t host_work(const struct host *h);
/* Closes its connection, and allows no other for so long. */
void host_cut(struct host *h, uint64_t for_us);
void host_agent_kill(struct host *h);
void host_end(struct host *h);
void hosts_step(struct pool_world *w);
void hosts_receive(struct pool_world *w, uint64_t peer, const struct message *m);
void hosts_close(struct pool_world *w);

/* pool_cloud.c */
void runner_start(struct pool_world *w, size_t runner);
/* Its providers go on, but nobody reports their answers. */
void runner_kill(struct pool_world *w, size_t runner);
void cloud_step(struct pool_world *w);
void cloud_receive(struct pool_world *w, size_t runner, const struct message *m);
void cloud_close(struct pool_world *w);

#endif
