/* A leader with trees of invocations. The agents start and stop instances by themselves, and an
 * attempt runs until the test finishes it. */
#ifndef TESTS_UNIT_SCHEDULER_TREE_KIT_H
#define TESTS_UNIT_SCHEDULER_TREE_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/nested.h"
#include "proto/version.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/nested_deadlocks.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/releases.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { STEP_MS = 50, SETTLE_MS = 2 * NESTED_DEADLOCK_MS, LONG_MS = 600000, HIGH = 9 };

extern struct world *w;
extern uint64_t requests;
extern unsigned slow, broken; /* the revisions whose starts do not end, and fail */

/* Zero means the default. */
struct function {
    const char *name;
    unsigned revision;
    uint32_t memory, cpu, priority, min, max, idle_ms, gpus, timeout_ms;
    const char *spread;
    struct text calls[2];
    uint32_t application, functions; /* as in command_deploy */
    bool canary;                     /* It is held, and gets only the calls that name it. */
};

#define DEPLOY(...) deploy((struct function){.name = __VA_ARGS__})

void apply(struct command cmd);
void set(const char *key, const char *value);
void deploy(struct function f);
void node_add(unsigned n);
void gpu_node_add(unsigned n, uint32_t gpus);
void namespace_add(const char *name);
int setup(void **state);
void receive(uint64_t peer, struct message m);
/* Returns whether an agent has reported the end of a start or of a stop. */
bool agents_step(void);
/* Runs until a deadlock would have been reported. */
void settle(void);
void settle_for(uint64_t ms);
/* The leader forgets all that is not replicated, and the agents report what they run. */
void leader_change(void);
bool said(const char *text);
uint32_t instances(const char *name);
/* The attempt on the function's oldest busy instance of that revision, or of any for 0. */
const struct attempt *attempt_on(const char *name, unsigned revision);
const struct attempt *running(const char *name);
/* revision: a prefix in hex, or NULL. */
void user_calls(const char *name, const char *revision);
void user_spawns(const char *name);
void user_opens_sandbox(const char *name);
void call_send(const struct attempt *parent, const char *name);
void calls(const struct attempt *parent, const char *name);
/* The attempt on each instance of the parent calls. */
void each_calls(const char *parent, const char *name);
void wait_send(const struct attempt *parent, struct id128 child);
/* The parent spawns a child and waits for it. Returns the child. */
struct id128 awaits(const struct attempt *parent, const char *name, uint32_t priority);
void result_send_as(const struct attempt *a, enum status_code code);
void result_send(const struct attempt *a);
void finish(const struct attempt *a);
/* The first node is full, and has the first instance of `kept`. */
void kept_scales_to_a_second_node(void);
/* Further instances start on that node of the two, or on either for 0. */
void start_on(unsigned node);
void scale_out(const char *name, int count);

#endif
