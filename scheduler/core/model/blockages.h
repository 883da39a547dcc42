/* The namespaces whose durable attempts may not start, because their outputs do not fit: the
 * payload stores have refused an output (invocations/unstored.c), or the memory is full. */
#ifndef SCHEDULER_CORE_MODEL_BLOCKAGES_H
#define SCHEDULER_CORE_MODEL_BLOCKAGES_H

#include "scheduler/core/base/parts.h"

enum { UNSTORED_REFUSED_MAX = 16 };

/* The refused outputs of a function. */
struct refusals {
    char function[NAME_BYTES_MAX + 1];
    uint32_t outputs;
    UT_hash_handle hh;
};

/* A namespace with refused outputs. */
struct blockage {
    struct name space;
    uint32_t outputs;
    struct refusals *functions;
    uint64_t since_us;
    char function[NAME_BYTES_MAX + 1], why[REASON_BYTES_MAX]; /* of the last refusal */
    UT_hash_handle hh;
};

enum {
    /* Spawns stop at three quarters of the memory and outputs at 15/16, because an invocation is a
     * little larger once it has ended. */
    OUTPUTS_FREE_PART = 15,
    /* A namespace that is full of inputs must run them to get below its bound. So it may always
     * keep outputs of this part of their size. */
    OUTPUTS_PER_INPUTS_PART = 8,
};

/* Whether the leader's memory takes more outputs of f's namespace. If not, none of its attempts
 * should start. Costs no lookup; msg may be NULL. core_output_check is for payload files. */
struct status work_bounds_outputs(const struct core *c, const struct function_state *f,
                                  struct errmsg *msg);
/* Whether the payload stores have refused an output of the function's namespace that still waits,
 * or the namespace has filled its share of the memory. No attempt of the function starts
 * meanwhile. False while its attempts may still free the space of inputs. */
bool unstored_blocks(const struct core *c, const struct job_function *f);
/* NULL: the function's namespace has no refused output. */
struct blockage *blockage_find(const struct core *c, const struct job_function *f);
/* Whether b, which may be NULL, stops the function. max: the refused outputs at which a function
 * stops although attempts may free space. */
bool blockage_stops(const struct blockage *b, const struct job_function *f, uint32_t max);
/* Whether the memory takes no more small outputs, which are stored in the replicated state. */
bool blockage_by_memory(const struct core *c, const struct job_function *f, struct errmsg *msg);
/* NULL: the function has no refused output. */
struct refusals *blockage_refusals_find(const struct blockage *b, const struct job_function *f);

#endif
