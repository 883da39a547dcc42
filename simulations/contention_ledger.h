/* The scenario's own record of the cluster, kept from the workload and from the messages between
 * leader and agents, and its own arithmetic of capacity and ranks. It calls none of the rule's
 * code. From the leader it reads only what no message says: whether an instance has released its
 * CPU, and whether it is being replaced. */
#ifndef SIMULATIONS_CONTENTION_LEDGER_H
#define SIMULATIONS_CONTENTION_LEDGER_H

#include "simulations/contention_load.h"
#include "simulations/replay/replay.h"
#include "simulations/simulation.h"

#define SECOND_US INT64_C(1000000)

enum invariant {
    INVARIANT_ALL,
    INVARIANT_FITS,
    INVARIANT_ORDER,
    INVARIANT_WORK,
    INVARIANT_PROGRESS,
    INVARIANT_CHURN,
    INVARIANT_CLAIMS,
    INVARIANT_QUOTAS,
    INVARIANT_REST,
};

/* Thousandths of a CPU, MiB, and thousandths of a GPU. */
enum amount { AMOUNT_CPU, AMOUNT_MEMORY, AMOUNT_GPU, AMOUNTS };

struct ledger_namespace {
    double weight, quota[AMOUNTS];
};

struct ledger_function {
    const char *name;
    const struct function_keys *keys;
    const struct ledger_namespace *space;
    double request[AMOUNTS];
    bool broken; /* its last deploy cannot start */
    /* a new leader has seen only the end of a start, and so takes starts for shorter */
    bool mistimed;
    int64_t needed_us;  /* when it last had a reason to ask for an instance */
    int64_t content_us; /* when it last had none */
    int64_t served_us;  /* when it last had no work waiting */
    int64_t starved_us; /* since when it has work and no instance, although it could have one */
    uint32_t preceded;  /* a bit for each function of its namespace that ended a starvation since */
};

struct ledger_instance {
    struct id128 id;
    struct ledger_function *function;
    size_t node;
    uint32_t gpus; /* a bit for each device */
    int64_t started_us, used_us;
    uint32_t calls, jobs; /* that run */
    uint32_t orphans;     /* calls whose leader is gone */
    bool ready, stopped;
    bool idle_cpu, leaving; /* as of ledger_refresh */
    bool gone;              /* set while a check imagines the cluster without it */
    struct ledger_instance *prev, *next;
};

struct ledger {
    const struct workload *workload;
    const struct replay_run *run;
    struct core *core;
    int64_t now_us, failover_us, reclaim_us;
    uint64_t term;
    struct ledger_namespace spaces[LOAD_NAMESPACES_MAX];
    struct ledger_function functions[LOAD_FUNCTIONS_MAX];
    size_t functions_count;
    struct ledger_instance *instances;
    enum invariant only;
    char failure[SIMULATION_FAILURE_BYTES_MAX];
};

void ledger_init(struct ledger *l, const struct workload *w, const struct replay_run *run);
void ledger_close(struct ledger *l);
/* The first failure stays. */
void ledger_fail(struct ledger *l, enum invariant which, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- Recording ---- */

void ledger_command(struct ledger *l, const struct command *cmd);
void ledger_order(struct ledger *l, size_t node, const struct message *m);
void ledger_report(struct ledger *l, const struct message *m);
void ledger_refresh(struct ledger *l);

/* ---- Questions; they ignore instances that are stopped or gone ---- */

struct ledger_function *ledger_function_get(struct ledger *l, const char *name);
struct ledger_instance *ledger_instance_find(const struct ledger *l, struct id128 id);
bool ledger_holds(const struct ledger_instance *i);
int64_t ledger_instances(const struct ledger *l, const struct ledger_function *f,
                         bool with_leaving);
/* The invocations that have no slot. */
int64_t ledger_waiting(const struct ledger *l, const struct ledger_function *f);
int64_t ledger_time_slice_us(const struct ledger_function *f);
/* Whether the node is not drained. */
bool ledger_node_open(const struct ledger *l, size_t node);
bool ledger_fits_gpus(const struct ledger *l, const struct ledger_function *f, size_t node);
bool ledger_fits_node(const struct ledger *l, const struct ledger_function *f, size_t node);
bool ledger_fits_quota(const struct ledger *l, const struct ledger_function *f, bool with_leaving);
/* Whether g's next instance clearly comes before f's. Instances that are leaving count for g
 * only. */
bool ledger_precedes(const struct ledger *l, const struct ledger_function *g,
                     const struct ledger_function *f);
/* The same by GPUs, or else by CPU and memory, whatever the two request. */
bool ledger_precedes_by(const struct ledger *l, const struct ledger_function *g,
                        const struct ledger_function *f, bool gpus);

#endif
