/* A model of `skep pool run` and of its provider: it asks the leader for orders each second, and
 * never fails. A machine joins after its pool's boot= time, and ends as soon as it is removed.
 *
 * Thread: the owner's. Running out of memory ends the process. */
#ifndef SIMULATIONS_REPLAY_MODEL_POOLS_H
#define SIMULATIONS_REPLAY_MODEL_POOLS_H

#include "proto/message.h"
#include "simulations/replay/agenda.h"
#include "simulations/replay/tally.h"
#include "simulations/replay/workload.h"

struct model_pools;

/* Sums over the seeds, from time 0 on. */
struct machine_sums {
    double machine_s, cpu_s, gpu_s; /* from the order to add until the order to remove */
    /* of a workload with one pool: the machines that its work fills */
    double floor_s;
    uint64_t boots;
    double ready_s[TALLY_POINTS], booting_s[TALLY_POINTS], floors_s[TALLY_POINTS];
};

/* A slot is a number below workload.machines_max, which no other live machine has. */
struct model_pools_env {
    const struct workload *workload;
    struct agenda *agenda;
    const struct tally *tallies; /* by the functions' index */
    struct machine_sums *sum;
    void *data;
    /* Sends a request to the leader, whose answer goes to model_pools_receive before it returns. */
    void (*ask)(void *data, const struct message *m);
    void (*join)(void *data, size_t slot, const char *name, const struct node_keys *keys);
    void (*end)(void *data, size_t slot);
};

/* How long before time 0 the cluster must begin, so that the first machines have booted by then. */
int64_t model_pools_lead_us(const struct workload *w);
struct model_pools *model_pools_new(const struct model_pools_env *env);
/* Creates the pools. Fails, naming the file and line, if the leader refuses a pool. */
struct status model_pools_start(struct model_pools *p, struct errmsg *msg);
void model_pools_receive(struct model_pools *p, const struct message *m);
/* Notes a node that is in no pool, for the floor. */
void model_pools_note_node(struct model_pools *p, const struct node_keys *keys);
void model_pools_free(struct model_pools *p);

#endif
