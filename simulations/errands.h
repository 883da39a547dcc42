/* The ledger of durable work: what was asked for, what the instances really did for it, and what
 * the cluster says came of it. Knows nothing of messages.
 *
 *     errand_new -> asked -> (refused | acknowledged) -> executions -> an outcome that stays
 *
 * An errand is at most one invocation, however often it is asked for: either it has an idempotency
 * key, or it is asked for again only after it was certainly refused. The key of a child may get
 * another invocation, which is an errand of its own with the payload of the first.
 *
 * Thread: one. */
#ifndef SIMULATIONS_ERRANDS_H
#define SIMULATIONS_ERRANDS_H

#include "common/hash.h"
#include "scheduler/state/catalog.h"
#include "simulations/functions.h"
#include "simulations/linear/linear.h"
#include "simulations/world.h"

enum { ERRAND_KEY_BYTES = 24 };

/* One attempt that an instance has begun. */
struct execution {
    uint32_t attempt, agent;
    uint64_t term;
    enum status_code code;
    bool completed;
    uint32_t versions; /* as in its run */
};

struct errand {
    uint64_t number;
    const struct function *function;
    char key[ERRAND_KEY_BYTES]; /* empty: none */
    uint32_t priority, timeout_ms;
    uint64_t delay_ms, deadline_ms; /* 0: none */
    uint64_t run_us;                /* of its handler; 0: drawn */
    bool final;                     /* of the last batch: must be done */
    uint64_t asked_us;              /* first */
    uint32_t open;                  /* tries whose outcome is not known, or not yet */
    bool acknowledged;
    bool reported;           /* shares.h: a leader has heard of its success */
    bool harmed;             /* a disk has lost its input, or an output */
    bool lied_about;         /* another node has told a later leader that its attempt failed */
    bool again;              /* it was queued in a backup, and runs again */
    struct id128 invocation; /* zero: not known */
    uint32_t cancels;        /* asked for */
    uint32_t preempted;      /* attempts that a higher priority has ended */
    struct execution *executions;
    size_t executions_count, executions_capacity;
    /* The success that was committed. */
    bool accepted;
    uint32_t accepted_attempt;
    uint64_t accepted_term;
    enum invocation_state seen;     /* the last outcome read, or the state of a child; 0: none */
    uint64_t ended_us, redriven_us; /* when that was last committed; 0: never */
    /* handlers.h */
    struct kin kin;
    struct errand *first, *renewed;       /* the first invocation of its key, and the next one */
    struct errand *children[CALLEES_MAX]; /* the first of each step; the others follow it */
    bool maps_large;                      /* its first step has payloads in parts */
    bool large, released;                 /* it has those; its parent has read the output */
    /* The last invoke that a leader sent, for the bugs in tamper.c. */
    uint32_t sent_attempt;
    uint64_t sent_term;
    struct id128 sent_instance;
    UT_hash_handle hh; /* by invocation, once known */
};

struct errands;

struct errands *errands_new(struct world *w);
void errands_free(struct errands *l);
/* The histories of the client API. */
struct linear *errands_history(struct errands *l);

struct errand *errand_new(struct errands *l, const struct function *f);
uint64_t errands_count(const struct errands *l);
struct errand *errand_at(const struct errands *l, uint64_t number);
/* NULL when it is none of ours. */
struct errand *errand_find(const struct errands *l, struct id128 invocation);
size_t errand_payload(const struct errand *e, uint8_t *out, size_t size);
/* The size of a large errand's input or output. An invoke names the errand only by that size. */
uint64_t errand_large_bytes(const struct errand *e, bool output);
/* The errand that is this invocation of a child's key. The world fails if the key must not have
 * another invocation. */
struct errand *errand_of_key(struct errands *l, struct errand *first, struct id128 invocation);
/* The attempt whose success was committed, or else the last one that has ended. NULL: none has. */
const struct execution *errand_execution(const struct errand *e);

/* The ledger of another world goes on here, from a backup that holds this state. promised: those of
 * its first `count` errands that must be there. */
void errands_resume(struct errands *l, const struct errands *from, const bool *promised,
                    uint64_t count, const struct catalog *c);
/* A disk has lost this input or output. */
void errands_harmed(struct world *w, struct bytes payload);

/* ---- What the clients hear ---- */
void errand_acknowledged(struct errands *l, struct errand *e, struct id128 invocation);
/* An answer to "what came of it": is that true? */
void errand_outcome(struct errands *l, struct errand *e, const struct outcome *o);
/* What two readers of one end must both see. */
uint64_t errand_sum(const struct outcome *o);

/* ---- What the instances do ---- */
/* Is the payload of durable work? */
bool errands_own(struct bytes payload);
/* An attempt begins. NULL: the payload is none of ours; the world has failed. */
struct errand *errand_executes(struct errands *l, const struct invoke *i, uint64_t term,
                               uint32_t agent);
/* ... and is done. Writes the run's output. */
void errand_executed(struct errands *l, struct run *r);

/* The output of the last success, whatever the cluster says. Zeros when there was none. */
void errand_last_output(const struct errand *e, uint8_t *output, size_t size);

/* ---- What the state machine does ---- */
/* A committed end of an attempt, about to be applied for the first time anywhere. */
void errand_finishes(struct errands *l, const struct command_finish *f);
/* A command, applied for the first time anywhere, has moved the invocation from one state to
 * another. */
void errand_moved(struct errands *l, struct id128 invocation, uint32_t from, uint32_t to);

#endif
