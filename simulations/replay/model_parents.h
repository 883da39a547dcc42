/* Models of handlers that call other functions. A parent works for half of its run time, waits for
 * the children of each callee in turn, and works for the other half. It fails when a child fails.
 *
 *     model_parent_start -> returns (at most once) -> model_parent_stop
 *
 * Thread: the owner's. model_parents_receive and model_parent_start only set alarms. */
#ifndef SIMULATIONS_REPLAY_MODEL_PARENTS_H
#define SIMULATIONS_REPLAY_MODEL_PARENTS_H

#include "simulations/replay/model_agents.h"

/* The arrival time in a child's input. A retried parent must repeat the input exactly. */
#define MODEL_CHILD_AT_US INT64_MIN

struct model_parent;

/* Valid and empty with only env set. */
struct model_parents {
    const struct model_agents_env *env;
    struct model_parent *parents;
    struct model_child *children; /* by request number */
    uint64_t requests;
};

struct model_parent_attempt {
    const struct workload_function *function;
    size_t node;
    struct id128 invocation, instance;
    int64_t length_us;
    void *data;
    /* Announces that the handler ends with the code after in_us. It must not stop the parent. */
    void (*returns)(void *data, enum status_code code, int64_t in_us);
};

struct model_parent *model_parent_start(struct model_parents *all,
                                        const struct model_parent_attempt *attempt);
/* Cancels the parent's open calls and waits, and frees it. Its spawned children go on. */
void model_parent_stop(struct model_parent *p);
/* Returns how long the parent has waited for children so far. */
int64_t model_parent_blocked_us(const struct model_parent *p);

/* Takes the leader's call_reply, spawn_reply or outcome. The request number modulo the number of
 * functions is the callee's index. */
void model_parents_receive(struct model_parents *all, const struct message *m);
/* Frees the remaining parents without a message, and leaves their alarms to agenda_close. */
void model_parents_close(struct model_parents *all);

#endif
