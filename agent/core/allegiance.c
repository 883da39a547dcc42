#include "agent/core/allegiance.h"

#include <stdio.h>

/* A recovered scheduler may continue from a lower term than the agent has seen. */
static bool differ(const struct cluster_id *a, const struct cluster_id *b)
{
    bool both_tell = a->kind != CLUSTER_ID_NONE && b->kind != CLUSTER_ID_NONE;
    return cluster_id_conflicts(a, b) || (both_tell && a->recovered_ms != b->recovered_ms);
}

static uint64_t begun_ms(const struct cluster_id *c)
{
    return c->recovered_ms != 0 ? c->recovered_ms : c->id.high >> 16;
}

bool allegiance_is_foreign(const struct allegiance *a, const struct cluster_id *other)
{
    return a->known && differ(&a->cluster, other);
}

bool allegiance_refuses(struct allegiance *a, uint64_t now_us, const struct lead *lead,
                        bool has_work, char why[REFUSAL_BYTES])
{
    const struct cluster_id other = cluster_id_of(lead->cluster, lead->cluster_count);
    bool foreign = allegiance_is_foreign(a, &other);
    /* Instances that an agent without IDs left behind are not those of an empty new cluster. */
    bool suspect = !a->known && other.kind == CLUSTER_ID_BOOTSTRAPPED;
    if (!foreign && !(suspect && lead->empty && has_work)) {
        return false;
    }
    char own[CLUSTER_ID_TEXT_BYTES];
    cluster_id_describe(&a->cluster, own);
    a->courted_since_us = a->courted_since_us == 0 ? now_us : a->courted_since_us;
    if (lead->empty && has_work) {
        (void)snprintf(why, REFUSAL_BYTES,
                       "the node keeps its work for %s until the other cluster has a function: "
                       "recover the first, or restore or deploy into the second",
                       own);
        return true;
    }
    bool back = begun_ms(&other) < begun_ms(&a->cluster);
    uint64_t wait_ms = back ? CHANGE_BACK_WAIT_MS : CHANGE_WAIT_MS;
    if ((a->empty && !has_work && !lead->empty) || now_us - a->courted_since_us >= wait_ms * 1000) {
        return false;
    }
    (void)snprintf(why, REFUSAL_BYTES,
                   "the node belongs to %s until that has had no leader for %u s: stop the "
                   "schedulers of the cluster that you do not need",
                   own, (unsigned)(wait_ms / 1000));
    return true;
}

uint64_t allegiance_former_term(const struct allegiance *a, const struct cluster_id *other)
{
    uint64_t term = 0;
    for (size_t i = 0; i < FORMER_CLUSTERS_MAX; i++) {
        if (!differ(&a->former[i].cluster, other) && a->former[i].term > term) {
            term = a->former[i].term;
        }
    }
    return term;
}

void allegiance_take(struct allegiance *a, const struct lead *lead, uint64_t term_before)
{
    const struct cluster_id other = cluster_id_of(lead->cluster, lead->cluster_count);
    if (allegiance_is_foreign(a, &other)) {
        size_t at = a->changes++ % FORMER_CLUSTERS_MAX;
        a->former[at].cluster = a->cluster;
        a->former[at].term = term_before;
    }
    a->known = true;
    a->cluster = other;
    a->empty = lead->empty;
    allegiance_confirm(a);
}

void allegiance_confirm(struct allegiance *a)
{
    a->courted_since_us = 0;
}
