/* Models of agents. They obey the leader at once and never fail. A start takes its function's
 * start= time, a stop 20 ms, and an attempt the time that its input names. Instances do not slow
 * each other down, except that a node with starts=N has the agent's line of starts for N
 * processors. model_parents.h plays the attempts that call other functions.
 *
 * Thread: the owner's. Reports are sent from alarms, never from inside model_agents_receive. */
#ifndef SIMULATIONS_REPLAY_MODEL_AGENTS_H
#define SIMULATIONS_REPLAY_MODEL_AGENTS_H

#include "proto/message.h"
#include "simulations/replay/agenda.h"
#include "simulations/replay/arrivals.h"
#include "simulations/replay/tally.h"

struct model_agents;

struct model_agents_env {
    const struct workload *workload;
    struct agenda *agenda;
    struct tally *tallies; /* by the functions' index */
    void *data;
    /* Passes a message of the node to the leader. */
    void (*report)(void *data, size_t node, const struct message *m);
    /* Returns when an unfinished durable invocation was spawned. */
    int64_t (*spawned_us)(void *data, struct id128 invocation);
};

struct model_agents *model_agents_new(const struct model_agents_env *env, size_t nodes_count);
/* Counts the work of the attempts that still run. */
void model_agents_free(struct model_agents *agents);
/* Creates a node, which registers when the leader announces itself. keys is borrowed. */
void model_agents_add(struct model_agents *agents, size_t node, const struct node_keys *keys);
/* Ends a node without a word to the leader, so that model_agents_add can use its number again. */
void model_agents_remove(struct model_agents *agents, size_t node);
/* Takes a message of the leader. The input of an invocation is a struct arrival. */
void model_agents_receive(struct model_agents *agents, size_t node, const struct message *m);

#endif
