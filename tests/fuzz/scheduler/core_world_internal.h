/* What a fuzz target needs to add its own peers and steps to the world of core_world.h. */
#ifndef TESTS_FUZZ_SCHEDULER_CORE_WORLD_INTERNAL_H
#define TESTS_FUZZ_SCHEDULER_CORE_WORLD_INTERNAL_H

#include "tests/fuzz/scheduler/core_world.h"

enum {
    SEEN = 16, /* of each kind, the last ones */
    PENDING_MAX = 64,
    REPLICA_PEER = WORLD_PEERS + 1,
    WORLD_HANDLES = 16, /* those above REPLICA_PEER are for added peers */
};

/* An instance that the core has started, or an attempt that it has sent. */
struct sent {
    uint64_t peer, term;
    struct id128 instance, invocation;
    struct digest revision;
    char function[NAME_BYTES_MAX + 1];
    uint32_t attempt, hold;
    bool durable;
};

struct proposal {
    uint64_t ticket;
    struct buffer command;
};

struct core_world {
    struct core *core, *replica;
    struct core_time now;
    uint64_t index, term, random, request;
    bool connected[WORLD_HANDLES];
    struct sent starts[SEEN], invokes[SEEN];
    struct id128 spawned[SEEN];
    unsigned starts_count, invokes_count, spawned_count;
    uint64_t order; /* the last snapshot_order */
    struct proposal pending[PENDING_MAX];
    size_t pending_count;
    bool held, no_room, refusing; /* STEP_TROUBLE */
    struct buffer encoded;
    /* Sees each message of the core. May be NULL. */
    void (*observe)(struct core_world *w, uint64_t peer, const struct message *m);
};

/* Makes the message name a function, instance or invocation that exists. */
void core_world_aim(struct core_world *w, struct message *m, uint8_t aim);
/* Passes on a message that the gate has admitted, as the server does. */
void core_world_admitted(void *world, uint64_t peer, const struct message *admitted);
/* Proposes a command of user 1, and settles. */
void core_world_submit(struct core_world *w, struct command c);
/* Commits the proposals unless they are held back, and checks the core's invariants. */
void core_world_settle(struct core_world *w);
/* The function of STEP_DEPLOY, without its schedule and release. */
struct function_spec core_world_spec(uint8_t a, uint8_t b);

#endif
