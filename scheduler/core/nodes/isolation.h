/* When nodes check their walls, and what a failed check does. */
#ifndef SCHEDULER_CORE_NODES_ISOLATION_H
#define SCHEDULER_CORE_NODES_ISOLATION_H

#include "scheduler/core/base/parts.h"

/* A node's isolation checks. */
struct node_isolation {
    bool probe;      /* its agent takes isolation_check */
    bool wanted;     /* an operator asked for a round */
    bool cordon_due; /* a check failed, and the cordon is not committed yet */
    bool cordoning;  /* the command is on its way */
    /* when the last round was asked for, or, before the first, when the node registered */
    uint64_t since_us;
    uint64_t round;     /* the last round asked for; 0: none */
    bool waiting;       /* for its report */
    uint64_t report_ms; /* Unix time of the last report; 0: none */
    enum status_code code;
    char message[REASON_BYTES_MAX];
    char failed[ISOLATION_CHECK_BYTES]; /* the first failed check of the last report; "" */
    struct arena arena;
    struct isolation_result *results;
    size_t results_count;
};

/* Called when a node has registered. probe: its agent takes isolation_check. */
void isolation_registered(struct core *c, struct core_time now, struct node *n, bool probe);
/* Forgets a node's checks, as a new leader does. */
void isolation_forget(struct node *n);
void isolation_report(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* Has all nodes looked at when the setting isolation.interval has changed. */
void isolation_follow(struct core *c);
/* Does what is due for the node, and asks for the next look. */
void isolation_look(struct core *c, struct core_time now, struct node *n);
/* Asks for a round at once; node "": of all nodes that can be checked. *count: how many rounds.
 * NOT_FOUND, UNAVAILABLE with the obstacle. */
struct status isolation_run(struct core *c, const char *node, uint32_t *count, struct errmsg *msg);
/* Milliseconds between rounds; 0: off. */
uint64_t isolation_interval_ms(const struct core *c);

#endif
