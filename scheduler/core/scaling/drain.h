/* Nodes that are being emptied. */
#ifndef SCHEDULER_CORE_SCALING_DRAIN_H
#define SCHEDULER_CORE_SCALING_DRAIN_H

#include "scheduler/core/base/parts.h"

/* What this leader knows of a node's drain. */
struct drain {
    bool on;
    /* The agent's last heartbeat came when nothing ran there for us, and named no instance and no
     * result that it holds. */
    bool clean;
    uint64_t since_us;
    uint64_t deadline_us; /* what still runs is ended then; 0: nobody has said when */
    uint64_t last_us;     /* when the last timeout of what runs there ends */
    uint32_t forced;      /* instances that were ended before their work was */
};

/* Takes the options of node.drain: deadline_ms, now. INVALID, and nothing is changed then. */
struct status drain_ask(struct core *c, struct core_time now, const struct admin *a,
                        struct errmsg *msg);
/* Follows the node's mode, before the functions are looked at, and before a start there. */
void drain_look(struct core *c, struct core_time now, struct node *n);
/* Closes and kills an instance on a draining node when its time is up. */
void drain_instance(struct core *c, struct core_time now, struct instance *i);
void drain_heartbeat(struct node *n, const struct heartbeat *h);
/* Nothing runs on the node, no result is held there, and nothing more comes. */
bool drain_is_over(const struct node *n);
/* What the drain waits for with this instance. */
void drain_explain(const struct instance *i, struct core_time now, char *out, size_t out_size);

#endif
