#include "scheduler/core/nodes/own_pauses.h"

#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_states.h"

#include <inttypes.h>

/* The part of a pause that does not count. */
struct pause {
    uint64_t length_us, end_us;
};

/* Postpones the start of a timer, and returns by how much. Messages may have been read since the
 * end of the pause, so a timer may already start later than the pause began. */
static uint64_t postpone(uint64_t *since_us, struct pause p)
{
    if (*since_us >= p.end_us) {
        return 0;
    }
    uint64_t by_us = p.end_us - *since_us;
    if (by_us > p.length_us) {
        by_us = p.length_us;
    }
    *since_us += by_us;
    return by_us;
}

static void node_excuse(struct core *c, struct node *n, struct pause p)
{
    const uint64_t by_us = postpone(&n->seen_us, p);
    if (!n->lost) {
        const uint64_t deadline_us = n->lease.deadline_us + by_us;
        wheel_remove(&n->lease);
        wheel_add(&c->leases, &n->lease, deadline_us);
    }
    if (n->isolation.waiting) {
        (void)postpone(&n->isolation.since_us, p);
    }
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        (void)postpone(&i->start_seen_us, p);
        if (i->owner != nullptr) {
            (void)postpone(&i->owner->seen_us, p);
        }
    }
}

static void pool_excuse(struct pool_watch *w, struct pause p)
{
    w->paused_us += p.length_us;
    if (w->polled_us != 0) {
        (void)postpone(&w->polled_us, p);
    }
    for (struct machine_watch *m = w->machines; m != nullptr; m = m->hh.next) {
        m->paused_us += p.length_us;
    }
}

/* A new leader waits for the nodes' reports. */
static void reports_excuse(struct core *c, struct pause p)
{
    const uint64_t by_us = postpone(&c->listens_since_us, p);
    if (c->settle_until_us > c->ran_us) {
        c->settle_until_us += by_us;
        c->settle_last_us += by_us;
    }
    (void)postpone(&c->restored.since_us, p);
}

static void pause_excuse(struct core *c, struct core_time now, uint64_t gap_us)
{
    const struct pause p = {.length_us = gap_us - c->config.pause_ms * UINT64_C(1000),
                            .end_us = now.mono_us};
    for (struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        node_excuse(c, n, p);
    }
    if (c->pools != nullptr) {
        for (struct pool_watch *w = c->pools->pools; w != nullptr; w = w->hh.next) {
            pool_excuse(w, p);
        }
    }
    reports_excuse(c, p);
    if (gap_us > c->config.lease_ms * UINT64_C(1000)) {
        c->woke_us = now.mono_us;
        decisions_add(c, now, "cluster",
                      "this scheduler was paused for %" PRIu64
                      " s; that time does not count as the silence of a node",
                      gap_us / 1000000);
    }
}

void own_pauses_note(struct core *c, struct core_time now)
{
    const bool detects = c->config.pause_ms != 0 && c->ran_us != 0;
    if (c->leader && detects && now.mono_us > c->ran_us + c->config.pause_ms * UINT64_C(1000)) {
        pause_excuse(c, now, now.mono_us - c->ran_us);
    }
    c->ran_us = now.mono_us;
}
