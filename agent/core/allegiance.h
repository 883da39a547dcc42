/* Which cluster an agent obeys, when leaders of several bootstraps can reach it. Following another
 * cluster stops every instance that this cluster does not know, so the agent changes over only
 *
 *   - at once, if its own cluster has no function and the other has,
 *   - never to a cluster without functions while the node has instances or results,
 *   - otherwise after its own leader has been silent for CHANGE_WAIT_MS, or for
 *     CHANGE_BACK_WAIT_MS if the other cluster was bootstrapped or recovered earlier than its own.
 *
 * Terms count per cluster. Pure; thread: the owner's. */
#ifndef AGENT_CORE_ALLEGIANCE_H
#define AGENT_CORE_ALLEGIANCE_H

#include "proto/cluster_id.h"

enum {
    CHANGE_WAIT_MS = 5 * 1000,
    CHANGE_BACK_WAIT_MS = 60 * 1000,
    FORMER_CLUSTERS_MAX = 4,
    REFUSAL_BYTES = 256,
};

/* All zeros: the agent has obeyed no leader. */
struct allegiance {
    bool known;
    struct cluster_id cluster;
    bool empty;                /* the cluster has no function */
    uint64_t courted_since_us; /* another leader first came, and ours is silent since; 0: none */
    struct {
        struct cluster_id cluster;
        uint64_t term;
    } former[FORMER_CLUSTERS_MAX];
    size_t changes;
};

/* Whether terms of that cluster are not comparable with the agent's. */
bool allegiance_is_foreign(const struct allegiance *a, const struct cluster_id *other);
/* Judges the leader that sent `lead`. True: the agent refuses it, and `why` gives the reason. */
bool allegiance_refuses(struct allegiance *a, uint64_t now_us, const struct lead *lead,
                        bool has_work, char why[REFUSAL_BYTES]);
/* Returns the highest term that the agent obeyed in a cluster that it has left; 0: none. */
uint64_t allegiance_former_term(const struct allegiance *a, const struct cluster_id *other);
/* The agent obeys this leader. term_before: the highest term that it obeyed until now. */
void allegiance_take(struct allegiance *a, const struct lead *lead, uint64_t term_before);
/* The agent's leader has answered. */
void allegiance_confirm(struct allegiance *a);

#endif
