/* The functions that the operator deploys, and how their instances behave. Revisions have made-up
 * digests.
 *
 * Thread: any; constants. */
#ifndef SIMULATIONS_FUNCTIONS_H
#define SIMULATIONS_FUNCTIONS_H

#include "proto/message.h"
#include "simulations/world.h"

enum { GRACE_MS = 30000 }; /* of a stream whose capacity is needed */
enum { DRAWN_MAX = 24, CALLEES_MAX = 2, CALLER_TIMEOUT_MS = 60000 };

/* A step of a handler: it awaits so many children at once. */
struct callee {
    const struct function *function;
    uint32_t count;
    bool spawned; /* otherwise they are called */
    bool own_key; /* otherwise the runner derives the keys */
};

/* A drawn function's place among those that call each other. Callees come later in the list. */
struct tree_place {
    struct callee callees[CALLEES_MAX];
    uint32_t callees_count;
    uint32_t below;     /* its descendants, as bits by their place in the list */
    uint32_t size;      /* the invocations of one tree, with the root */
    bool called;        /* it is a callee */
    bool takes_parts;   /* with the feature `parts` */
    bool member;        /* of the manifest, which has all functions of its namespace */
    uint32_t space;     /* the number of its namespace */
    uint32_t inherited; /* the highest priority of an ancestor; 0: it has none */
    /* The most that one instance of each function on a path from here needs. */
    uint32_t depth, cpu_millis, memory_mib, gpus;
    /* Of its namespace; 0: none. */
    uint32_t quota_cpu_millis, quota_memory_mib, running_max;
};

/* The relation of a call or an errand to the handler that has asked for it. */
struct kin {
    const struct run *parent; /* the last attempt that has; NULL: it is a root */
    uint64_t awaited_us;      /* since when that attempt waits for it; 0: it does not */
    bool deadlocked;          /* of a root: its tree has had a deadlock error, so it may fail */
};

struct function {
    const char *name;
    uint32_t cpu_millis, memory_mib;
    uint32_t scale_min, scale_max, concurrency, queue_max;
    uint32_t idle_ms, timeout_ms, startup_timeout_ms;
    /* Of durable work. */
    uint32_t retries, backoff_ms_min, backoff_ms_max, running_max, poison_max;
    uint32_t start_ms_min, start_ms_max, run_us_min, run_us_max;
    /* Of a thousand, while the world is not calm. */
    uint32_t start_fails, start_hangs, fails, crashes, hangs;
    bool phi;         /* data_class phi, with the feature `payloads` */
    const char *zone; /* a label that its node must have; NULL: none */
    /* Of residents; NULL and 0: none. */
    const char *disk;   /* another such label */
    const char *spread; /* a label's key */
    const char *shuns;  /* a function with which it shares no node */
    uint32_t gpu_count, gpu_share_millis, priority;
    /* Of drawn functions (services.h). */
    const struct function_spec *drawn; /* the parsed manifest */
    uint32_t disk_mib;
    bool directory;      /* it needs one that only a large node has (agents.h) */
    bool streams;        /* its calls send items while they run */
    uint32_t stays_open; /* of a thousand calls: they run until their timeout */
    struct tree_place tree;
};

/* The highest priority that its instances can have. */
static inline uint32_t function_top_priority(const struct function *f)
{
    return f->tree.inherited > f->priority ? f->tree.inherited : f->priority;
}

/* How long an instance that takes no more work may need to become idle. */
static inline uint64_t function_work_ms(const struct function *f)
{
    return f->stays_open > 0 || f->tree.callees_count > 0 || f->tree.takes_parts
               ? f->timeout_ms
               : f->run_us_max / MS_US;
}

static inline bool function_is_in_tree(const struct function *f)
{
    return f->tree.called || f->tree.callees_count > 0;
}

enum {
    FUNCTIONS_COUNT = 8,
    RESIDENTS_COUNT = 11,
    VERSION_LAST = 65,    /* of a drawn function: it keeps no idle instance */
    VERSION_BROKEN = 66,  /* of each function: no instance of it ever starts */
    VERSION_CANARY = 100, /* this version and the later ones are released as canaries */
    CANARY_VERSIONS = 40,
};

enum canary_kind { CANARY_GOOD, CANARY_HELD, CANARY_FAILING, CANARY_BROKEN, CANARY_KINDS };

/* The n-th version of that kind. */
static inline uint32_t canary_version(enum canary_kind kind, uint32_t n)
{
    return VERSION_CANARY + n * CANARY_KINDS + kind;
}

/* Version 0 is good. */
static inline enum canary_kind canary_kind_of(uint32_t version)
{
    return version == 0 ? CANARY_GOOD
                        : (enum canary_kind)((version - VERSION_CANARY) % CANARY_KINDS);
}

extern const struct function functions[FUNCTIONS_COUNT];
/* Nobody calls them: residents.h. */
extern const struct function residents[RESIDENTS_COUNT];

/* Traces and parses a manifest, and fills in what it says. idle_ms is 0 for `auto`. */
void function_parse(struct world *w, struct arena *a, struct function *out, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* NULL when there is none. */
const struct function *function_find(const struct world *w, const char *name);
struct digest function_revision(const struct function *f, uint32_t version);
/* The version that has this revision, if it is released as a canary; otherwise 0. */
uint32_t function_canary_version(const struct function *f, const struct digest *revision);
/* Everything borrowed lives in the arena. */
void function_spec(const struct function *f, uint32_t version, struct arena *a,
                   struct function_spec *out);

#endif
