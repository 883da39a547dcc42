/* The record of the cluster that the invariant `fairness` uses, kept from the leader's messages and
 * commands, and its own arithmetic of capacity and ranks. It calls none of the rule's code. From
 * the leader it reads only what no message says: whether an instance has released its CPU, and
 * whether it is being replaced. Its times count from the start of the world. */
#ifndef SIMULATIONS_SHARES_H
#define SIMULATIONS_SHARES_H

#include "simulations/agents.h"
#include "simulations/contention.h"

#define SECOND INT64_C(1000000)

enum fairness_check {
    FAIRNESS_ALL,
    FAIRNESS_FITS,
    FAIRNESS_ORDER,
    FAIRNESS_WORK,
    FAIRNESS_PROGRESS,
    FAIRNESS_CHURN,
    FAIRNESS_CLAIMS,
    FAIRNESS_QUOTAS,
    FAIRNESS_REST,
};

/* Thousandths of a CPU, MiB, and thousandths of a GPU. */
enum amount { AMOUNT_CPU, AMOUNT_MEMORY, AMOUNT_GPU, AMOUNTS };

struct shares_namespace {
    double weight, quota[AMOUNTS];
};

struct shares_function {
    const struct function *of;
    const struct contention_load *load;
    const struct shares_namespace *space;
    double request[AMOUNTS];
    int64_t calls; /* that wait at this leader */
    int64_t jobs;  /* that are committed, and whose success no agent has reported */
    bool broken;   /* its last deploy cannot start */
    /* a new leader has seen only the end of a start, and so takes starts for shorter */
    bool mistimed;
    int64_t needed_us;  /* when it last had a reason to ask for an instance */
    int64_t content_us; /* when it last had none */
    int64_t served_us;  /* when it last had no work waiting */
    int64_t starved_us; /* since when it has work and no instance, although it could have one */
    uint32_t preceded;  /* a bit for each function of its namespace that ended a starvation since */
};

struct shares_instance {
    struct id128 id;
    struct shares_function *function;
    size_t node;
    uint32_t gpus; /* a bit for each device */
    int64_t started_us, used_us;
    uint32_t calls, jobs; /* that run */
    bool ready, stopped;
    bool idle_cpu, leaving; /* as of shares_refresh */
    bool gone;              /* set while a check imagines the cluster without it */
    struct shares_instance *prev, *next;
};

struct shares {
    struct world *world;
    struct core *core;   /* of the last leader; NULL: there has been none */
    uint32_t registered; /* a bit for each node that has registered with it */
    int64_t now_us, failover_us, reclaim_us;
    struct shares_namespace spaces[LOAD_NAMESPACES_MAX];
    struct shares_function functions[DRAWN_MAX];
    size_t functions_count;
    struct shares_instance *instances;
};

void shares_init(struct shares *l, struct world *w);
void shares_close(struct shares *l);
/* With a deliberate bug, only the check that must find it counts. */
void shares_fail(struct shares *l, enum fairness_check which, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- Recording ---- */

void shares_command(struct shares *l, const struct command *cmd);
void shares_lead(struct shares *l, struct core *core);
void shares_register(struct shares *l, size_t node, const struct node_register *m);
void shares_start(struct shares *l, size_t node, const struct start *m);
void shares_order(struct shares *l, const struct message *m);
void shares_report(struct shares *l, const struct message *m);
void shares_refresh(struct shares *l);

/* ---- Questions; they ignore instances that are stopped or gone ---- */

/* The number of a node, from 0. */
size_t shares_node(const char *name);
struct shares_function *shares_function_get(struct shares *l, const char *name);
struct shares_instance *shares_instance_find(const struct shares *l, struct id128 id);
bool shares_holds(const struct shares_instance *i);
int64_t shares_instances(const struct shares *l, const struct shares_function *f,
                         bool with_leaving);
/* Whether its function has a scaling.min, and no other instance that stays. */
bool shares_is_last_of_minimum(const struct shares *l, const struct shares_instance *i);
/* The invocations that have no slot. */
int64_t shares_waiting(const struct shares *l, const struct shares_function *f);
int64_t shares_time_slice_us(const struct shares_function *f);
/* Whether the node is not drained. */
bool shares_node_open(const struct shares *l, size_t node);
bool shares_fits_gpus(const struct shares *l, const struct shares_function *f, size_t node);
bool shares_fits_node(const struct shares *l, const struct shares_function *f, size_t node);
bool shares_fits_quota(const struct shares *l, const struct shares_function *f, bool with_leaving);
/* Whether g's next instance clearly comes before f's. Instances that are leaving count for g
 * only. */
bool shares_precedes(const struct shares *l, const struct shares_function *g,
                     const struct shares_function *f);
/* The same by GPUs, or else by CPU and memory, whatever the two request. */
bool shares_precedes_by(const struct shares *l, const struct shares_function *g,
                        const struct shares_function *f, bool gpus);

#endif
