/* A leader with node pools. A provider carries out every order, and a machine has the size of node
 * n1 unless a test changes the offer. Functions have `idle: auto`. */
#ifndef TESTS_UNIT_SCHEDULER_POOL_KIT_H
#define TESTS_UNIT_SCHEDULER_POOL_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/pool_machines.h"
#include "tests/unit/scheduler/workload.h"

#include <stdio.h>
#include <string.h>

enum { MACHINES_MAX = 32, POLL_MS = 250, WORD_BYTES = 128, SETTLED_MS = 40000 };

/* A pool whose name begins with "full" has no quota left at its provider. */
extern struct provider {
    struct workload *load;
    struct world *world;
    uint64_t boot_ms;
    struct node_register offer; /* of each machine that joins */
    const char *error;          /* of each `add`; NULL: none */
    struct machine {
        char name[WORD_BYTES], pool[WORD_BYTES];
        uint64_t joins_ms;
        bool joined, ended;
        struct gpu_inventory *gpu; /* what its heartbeats report; may be NULL */
    } machines[MACHINES_MAX];
    unsigned added, refused;
} provider;

void receive(uint64_t peer, const struct message *m);
void admin(const char *action, const char *name, struct pair *args, size_t count);
void pool_set(const char *name, const char *key, const char *value);
void pool_create(const char *name, const char *max);
/* Adds a node like the machines, in no pool. */
void node_add(void);
const struct catalog *catalog(void);
void run(uint64_t ms);
struct pool_counts counts(const char *pool);
/* The pool comes to that size, and no machine is added or drained afterwards. */
void expect_steady(const char *pool, uint32_t machines);
void ask(const char *what, const char *name);
struct load *add(struct load load);
/* Makes the leader forget all that is not replicated. No machine may exist. */
void leader_change(void);
/* Node n1 is in no pool. */
int setup_with_node(void **state);
int setup(void **state);

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, workload_teardown)
#define WITH_NODE(name) cmocka_unit_test_setup_teardown(name, setup_with_node, workload_teardown)

#endif
