/* Node pools and their machines, as part of the replicated state.
 *
 * The leader sizes a managed pool, and `skep pool run` carries out its orders. The machines of an
 * external pool are started by somebody else, and join with a reusable token. Every node of a pool
 * has a machine record of the same name.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_POOLS_H
#define SCHEDULER_STATE_POOLS_H

#include "scheduler/state/catalog.h"

enum {
    POOLS_MAX = 64,
    POOL_NAME_BYTES_MAX = 40,
    POOL_MACHINES_MAX = 2000, /* records of one pool */
    POOL_PAIRS_MAX = 32,      /* labels; and options */
    POOL_OPTION_BYTES_MAX = 4096,
    POOL_SPARE_MILLI_DEFAULT = 950,
    POOL_BOOT_MAX_MS_AUTO_MIN = 10 * 60 * 1000,
    POOL_BOOT_MAX_MS_MAX = 24 * 3600 * 1000, /* as long as a join token can last */
    POOL_MAX_AGE_MS_MIN = 60 * 1000,
    POOL_IDLE_MS_MAX = 24 * 3600 * 1000,
    POOL_GPUS_MAX = 64,       /* of a machine */
    MACHINE_SUFFIX_BYTES = 8, /* A managed machine is named POOL-SUFFIX. */
    MACHINE_TEXT_BYTES = 160,
    POOL_REGISTRATION_BYTES_MAX = 256 << 10,
};

/*     WANTED -> BOOTING -> JOINED <-> LEAVING -> REMOVING -> GONE
 *
 * The admission of its node makes a WANTED, BOOTING or STRAY machine JOINED. Every state can end in
 * REMOVING, which only GONE follows. An external machine begins BOOTING, and skips REMOVING. */
enum machine_state {
    MACHINE_GONE,     /* no record */
    MACHINE_WANTED,   /* the provider has not confirmed it */
    MACHINE_BOOTING,  /* its node has not registered */
    MACHINE_JOINED,   /* its node is admitted */
    MACHINE_LEAVING,  /* its node is being drained */
    MACHINE_REMOVING, /* its node is removed; the provider may still have the machine */
    MACHINE_STRAY,    /* the provider or a backup has it, but this cluster has no order for it */
    MACHINE_STATES
};

enum pool_change {
    POOL_PAUSE = 1,
    POOL_RESUME,
    POOL_DELETE, /* its machines leave first */
    POOL_END,    /* of a deleted pool that has no machine left */
    POOL_FORGET, /* at once: its nodes stay, in no pool */
};

struct catalog_machine {
    char name[NAME_BYTES_MAX + 1];
    struct catalog_pool *pool;
    enum machine_state state;
    uint64_t moves;      /* 1 or more */
    uint64_t generation; /* of the options that it was added with */
    bool external;
    uint64_t created_ms, since_ms; /* the second: of its state */
    uint64_t joined_ms;            /* 0: never */
    char id[MACHINE_TEXT_BYTES];   /* the provider's; may be empty */
    char why[MACHINE_TEXT_BYTES];  /* of its state; may be empty */
    struct catalog_machine *prev, *next;
    UT_hash_handle hh;
};

struct catalog_pool {
    char name[NAME_BYTES_MAX + 1];
    struct pool_spec spec; /* in arena */
    struct arena arena;
    struct machine_size *learned; /* from a node of this generation, in learned_arena; or NULL */
    struct arena learned_arena;
    uint64_t index;      /* of the last change by an operator */
    uint64_t generation; /* rises when the options change */
    bool paused, deleting;
    uint64_t boot_ms;                 /* a high estimate of the boot time; 0: none was measured */
    uint32_t failures;                /* attempts in a row whose machines never joined */
    uint64_t failed_ms;               /* the last of them */
    struct catalog_machine *machines; /* the oldest first */
    uint32_t machines_count;
    UT_hash_handle hh;
};

struct catalog_pool *catalog_pool_find(const struct catalog *c, const char *name);
struct catalog_machine *catalog_machine_find(const struct catalog *c, const char *name);
/* The pool of a node, or of a machine that has yet to join; NULL: none. */
struct catalog_pool *catalog_pool_of(const struct catalog *c, const char *node);
/* As catalog_pool_find. NOT_FOUND with a message. */
struct status pool_or_fail(const struct catalog *c, const char *name, struct catalog_pool **out,
                           struct errmsg *msg);

/* The learned size, else the operator's. Never NULL; without CPU or memory it is not known. */
const struct machine_size *pool_size(const struct catalog_pool *p);
/* Compares what an operator can set. */
bool machine_sizes_equal(const struct machine_size *a, const struct machine_size *b);
struct machine_size *machine_size_copy(struct arena *a, const struct machine_size *from);
/* How many machines the pool may have while a machine is being replaced. */
uint32_t pool_surge_max(const struct catalog *c, const struct catalog_pool *p);
/* How long a machine may take to join. */
uint64_t pool_boot_max_ms(const struct catalog_pool *p);
/* INVALID or LIMIT, naming the field. */
struct status pool_spec_check(const struct pool_spec *spec, struct errmsg *msg);

const char *machine_state_name(enum machine_state state);
/* Whether the machine's present state counts for its pool's machine hours. The usage ledger gets
 * that time when the state ends. */
bool machine_is_running(const struct catalog_machine *m);
/* Whether the name has the form that the leader gives to the pool's machines. */
bool machine_name_is_of(const char *name, const struct catalog_pool *p);
/* The node's mode. A machine's node is cordoned until it is admitted: the machine may be removed
 * meanwhile. */
uint32_t catalog_node_mode(const struct catalog *c, const char *name);

/* Whether a node of that name can join the pool with a reusable token. name NULL: any node.
 * NOT_FOUND, CONFLICT, LIMIT. */
struct status pools_external_check(const struct catalog *c, const char *pool, const char *name,
                                   struct errmsg *msg);
/* Records the machine, after pools_external_check has passed. */
void pools_external_join(struct catalog *c, const char *pool, const char *name);

#endif
