/* Decides whether, and how soon, an instance (the candidate) may be evicted for a function that
 * lacks capacity (the claimant). Each verdict belongs to one of the manual's capacity rules.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_PLACEMENT_PREEMPTION_POLICY_H
#define SCHEDULER_PLACEMENT_PREEMPTION_POLICY_H

#include <stdint.h>

constexpr int64_t PREEMPTION_NEVER = INT64_MAX;
/* How long a function without an instance waits before it exceeds its namespace's share, and how
 * often a namespace may do so. */
enum { PREEMPTION_STARVATION_US = 60000000 };
enum { PREEMPTION_SLICE_US_MAX = 300000000 };

enum preemption_rule {
    /* The candidate may be evicted, because it ... */
    PREEMPT_STOPPING,       /* takes no new work anyway */
    PREEMPT_SPARE,          /* has idled long enough, and scaling.min does not need it */
    PREEMPT_LOWER_PRIORITY, /* has a lower priority */
    PREEMPT_OVER_SHARE,     /* ranks after the claimant's next instance */
    PREEMPT_TIME_SLICE,     /* has had its time slice */
    PREEMPT_STARVATION,     /* ranks earlier, but the claimant has long had no instance */
    PREEMPT_REPLACED,       /* is what the claimant's next instance replaces */
    PREEMPT_LAST_MINIMUM,   /* is the last of scaling.min, but a higher priority has no other */
    PREEMPT_RELOCATED,      /* is a further instance of scaling.min, and can start elsewhere */
    PREEMPT_FOR_CHILD,      /* is an idle ancestor or canary, and parents wait for the claimant */
    PREEMPT_TAKEOVER,       /* will not be needed once a start of its function has ended */
    /* The candidate stays, because it ... */
    KEEP_OWN,             /* is the claimant's */
    KEEP_HIGHER_PRIORITY, /* has a higher priority */
    KEEP_WITHIN_SHARE,    /* does not rank after the claimant's next instance */
    KEEP_MINIMUM,         /* is within scaling.min, in the claimant's namespace */
    KEEP_STARTING,        /* is its function's only instance, and not ready yet */
    KEEP_LAST_MINIMUM,    /* is the last instance of scaling.min */
    KEEP_PARENT,          /* waits for the claimant, and so cannot become idle */
    KEEP_LONG_WORK,       /* is its function's only instance, and has a stream or a long call */
    KEEP_STOP_HANGS,      /* was told to stop, and does not */
    KEEP_IN_USE,          /* is not idle, and the claimant only wants a trial instance */
    PREEMPTION_RULES
};

struct preemption_view {
    /* The candidate. Orders are above 0 where it comes after the claimant's next instance. */
    int priority_order, rank_order;
    bool same_function, same_namespace;
    bool stopping, stop_hangs, starting;
    bool last_minimum; /* no other instance serves a function with scaling.min */
    bool relocatable;  /* scaling.min needs it, and another node could take it */
    bool yields_to_child, awaits_claimant;
    bool pause_blocks;       /* its free slots would serve nobody for long */
    int64_t takeover_us;     /* until one of its siblings is ready; 0: one is, or it has none */
    bool replaceable;        /* it is the claimant's, of an older revision or with an old secret */
    bool forecast;           /* only a forecast of scaling.idle: auto keeps it */
    int64_t siblings;        /* other instances of its function */
    int64_t scale_min;       /* of its function */
    int64_t start_us;        /* that its function's starts take */
    int64_t age_us, idle_us; /* idle_us is 0 while its function has work waiting */
    /* The claimant. */
    int64_t waited_us;
    bool starved;               /* it has work and no instance */
    bool tries;                 /* a deploy waits for its next instance */
    bool only_tries;            /* and nothing else does */
    bool prefers_others;        /* it needs its old instances, and others could be evicted */
    bool spares_minimum;        /* it has victims of no higher priority than the candidate's */
    int64_t starvation_wait_us; /* until its namespace may use PREEMPT_STARVATION again */
};

struct preemption_verdict {
    enum preemption_rule rule;
    int64_t grace_us; /* until the rule applies; PREEMPTION_NEVER if the candidate stays */
};

struct preemption_verdict preemption_policy_decide(const struct preemption_view *v);
/* How long a function's only instance is safe from functions of the same priority. */
int64_t preemption_time_slice_us(int64_t start_us);

#endif
