/* Machines with an agent process: the real agent core, over simulated instances. Instances belong
 * to the machine and outlive the agent; a restarted agent adopts them.
 *
 * Thread: one. */
#ifndef SIMULATIONS_AGENTS_H
#define SIMULATIONS_AGENTS_H

#include "agent/core/agent_core.h"
#include "simulations/clients.h"
#include "simulations/gpu_faults.h"
#include "simulations/network.h"
#include "simulations/prefetches.h"

#define LARGE_DIRECTORY "models"

enum { AGENT_LABELS_MAX = 3, AGENT_GPUS_MAX = 4 };

struct sim_agent;

struct errand;

/* An attempt inside an instance: of a call, or of an errand when that is not NULL. */
struct run {
    struct run *prev, *next;
    struct instance_run *owner;
    struct id128 invocation;
    uint32_t attempt;
    uint64_t attempt_term;
    struct client_request *call;
    uint32_t hop;
    struct errand *errand;
    uint64_t began_us, deadline_us;
    /* When its agent reported a gateway's try; UINT64_MAX: not yet. 0: a leader has placed it. */
    uint64_t reported_us;
    uint32_t items_sent;
    struct item_flow flow;
    bool routed, is_handed; /* as in an attempt's slot */
    bool hangs;             /* by a fault, until its timeout */
    bool finished;          /* its result waits for an agent */
    enum status_code code;
    uint8_t output[OUTPUT_BYTES];
    struct handler *handler; /* handlers.h; NULL: it has made no request */
    uint32_t versions;       /* manifests.h: those on which it and its descendants have run */
    uint32_t contract;       /* that its input was made for; 0: it fits all */
    bool is_retried;         /* writers.h: a later attempt has begun */
    bool has_reason;         /* to fail, other than a fault */
};

/* A simulated instance; it stays in memory after its end, so that events may name it. */
struct instance_run {
    struct instance_run *prev, *next; /* of its machine, oldest first, gone ones too */
    struct sim_agent *agent;
    struct id128 id;
    struct digest revision;
    const struct function *function;
    enum canary_kind canary;
    uint32_t versions; /* manifests.h; as of its start */
    uint64_t asked;    /* the requests of its handlers */
    uint32_t cpu_millis, concurrency;
    uint64_t memory_bytes, timeout_ms, began_us, startup_us;
    uint64_t ended_us;
    uint64_t lease_us;                /* as in agent_env.lease */
    uint64_t invoked_us, returned_us; /* when it last got work, and last finished some */
    uint32_t failures;                /* of its last attempts, in a row */
    uint32_t gpus;                    /* which of its machine, as bits */
    uint32_t hold;                    /* enum hold_kind */
    struct attempt_report held;       /* owners.h: the hold that it has accepted, and until when */
    uint64_t held_until_us;
    bool ready, gone, stopping;
    bool ending;      /* its agent has said that it takes no more work */
    bool excluded;    /* it is from before a finished restart */
    uint32_t running; /* not finished */
    struct run *runs; /* whose results the agent has not had */
};

struct sim_agent {
    struct world *world;
    uint32_t number;
    char name[32];
    struct endpoint *endpoint;
    struct agent_core *core; /* NULL while the process is down */
    bool lost;               /* the machine is gone */
    bool retired;            /* and never comes back */
    uint64_t boot;
    bool dials_gateways;

    uint64_t term_heard; /* outlives the process */
    uint64_t clock_offset_us;
    uint64_t armed_us; /* when the next tick is due */
    bool lies;         /* sends wrong numbers, doubled results and results of what it never ran */
    uint32_t cpu_millis;
    uint64_t memory_bytes, memory_used;
    struct pair labels[AGENT_LABELS_MAX];
    size_t labels_count;
    struct gpu_inventory inventory; /* zeros: it has no GPUs */
    struct gpu_report gpus[AGENT_GPUS_MAX];
    struct volume_inventory volumes; /* zeros: it has no disk */
    uint64_t gpu_changes;            /* as of the last heartbeat */
    struct gpu_news gpu_news[AGENT_GPUS_MAX];
    char uuids[AGENT_GPUS_MAX][16];
    struct instance_run *instances;
    struct run *ended_runs; /* of no use any more, but events may name them */
    struct prefetch_run prefetches[AGENT_PREFETCHES_MAX];
    /* Of the message that is being received. */
    const struct scheduler *sender;
    uint64_t sender_term;
    struct arena decode;
    struct buffer encode;
};

struct agents {
    struct world *world;
    struct sim_agent each[AGENTS_MAX];
    uint32_t count;
};

struct agents *agents_new(struct world *w, uint32_t count);
void agents_free(struct agents *a);
void agents_start(struct agents *a);
/* Adds a machine without capacity, whose agent has yet to start. */
struct sim_agent *agents_add(struct agents *all, const char *name);
/* Starts a node that fits all functions at once, and offers LARGE_DIRECTORY. */
void agents_start_large(struct agents *all);
/* NULL: there has never been one of that name. */
struct sim_agent *agents_find(struct agents *all, const char *name);
/* The process starts and adopts what is there. A lost machine comes back empty. */
void agent_start(struct sim_agent *a);
/* A step of an orderly exit. True: the process may end. */
bool agent_exits(struct sim_agent *a);
void agent_crash(struct sim_agent *a);
void agent_lose(struct sim_agent *a);
/* It is lost for good. */
void agent_retire(struct sim_agent *a);
/* The process stands still: its instances go on. */
void agent_pause(struct sim_agent *a, uint64_t for_us);
bool agent_paused(const struct sim_agent *a);
/* Those of its GPUs that the start names, as bits. */
uint32_t agent_gpus_named(const struct sim_agent *a, const struct start *s);

#endif
