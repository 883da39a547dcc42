/* A node that is drained loses nothing:
 *
 *     draining -> instances elsewhere take over from what is busy or needed (rollout.c) -> each
 *     instance stops once it is idle -> the agent has no instance and holds no result -> drained
 *
 * then what would keep it for ever: no other instance can come, and it takes no new calls all the
 * same; its work does not end, and is ended at the deadline. Calls are answered UNKNOWN then, and
 * durable attempts made again, as those of a lost node.
 *
 * Only the mode is replicated. A new leader sees anew what runs there, and gives it until the last
 * of its timeouts. */
#include "scheduler/core/scaling/drain.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    GRACE_US = 15000000, /* for an agent that ends what is over its timeout */
};

struct status drain_ask(struct core *c, struct core_time now, const struct admin *a,
                        struct errmsg *msg)
{
    const char *text = arg_find(a, "deadline_ms");
    struct node *n = node_find(c, a->name);
    char *end;
    errno = 0;
    unsigned long long ms = strtoull(text, &end, 10);
    if (text[0] != '\0' && (text[0] < '0' || text[0] > '9' || *end != '\0' || errno != 0 ||
                            ms > CORE_TIMEOUT_MS_MAX)) {
        return status_fail(msg, STATUS_INVALID, "the deadline of a drain is at most 24 hours");
    }
    bool at_once = strcmp(arg_find(a, "now"), "true") == 0;
    if (n != nullptr && (at_once || text[0] != '\0' || !n->drain.on)) {
        n->drain.deadline_us = at_once           ? now.mono_us
                               : text[0] != '\0' ? now.mono_us + ms * 1000
                                                 : 0;
    }
    return status_ok();
}

void drain_look(struct core *c, struct core_time now, struct node *n)
{
    bool on = n->mode == NODE_MODE_DRAINING;
    if (on == n->drain.on) {
        return;
    }
    const struct drain d = {.on = on,
                            .clean = n->drain.clean,
                            .since_us = now.mono_us,
                            .deadline_us = on ? n->drain.deadline_us : 0};
    n->drain = d;
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        i->function->draining = on ? i->function->draining + 1 : i->function->draining - 1;
        i->leaving.closed &= i->leaving.ordered != LEAVE_NONE;
        instance_changed(c, i);
    }
}

/* ---- Instances ---- */

/* The side whose instances replace this one. The function is not deleted. */
static const struct revision_state *successor(const struct instance *i)
{
    return instance_is_live(i) ? i->side : i->function->side;
}

/* Until when what runs there may take; 0: nothing runs. */
static uint64_t work_until_us(struct core_time now, const struct instance *i)
{
    const struct function_state *f = i->function;
    uint64_t until_us = 0;
    const uint64_t closed_us = i->leaving.closed_us != 0 ? i->leaving.closed_us : now.mono_us;
    struct attempt *a;
    DL_FOREACH(i->attempts, a) {
        uint64_t end_us = (a->stream.lasts ? closed_us : a->sent_us) + a->attempt_ms * 1000;
        until_us = end_us > until_us ? end_us : until_us;
    }
    if (i->foreign > 0 && f->current != nullptr) {
        const bool may_be_recent = instance_has_streams(i) || i->background;
        uint64_t end_us = (may_be_recent ? closed_us : i->node->drain.since_us) +
                          (uint64_t)successor(i)->revision->spec.timeout_ms * 1000;
        until_us = end_us > until_us ? end_us : until_us;
    }
    return until_us;
}

void drain_instance(struct core *c, struct core_time now, struct instance *i)
{
    struct drain *d = &i->node->drain;
    if (!d->on || i->forced) {
        return;
    }
    if (d->deadline_us != 0 && now.mono_us >= d->deadline_us) {
        leaving_close(c, i);
    }
    uint64_t until_us = work_until_us(now, i);
    d->last_us = until_us > d->last_us ? until_us : d->last_us;
    uint64_t end_us = d->deadline_us != 0 ? d->deadline_us : d->last_us + GRACE_US;
    if (until_us != 0 && now.mono_us >= end_us) {
        d->forced++;
        i->forced = true;
        instance_kill(c, now, i, "the drain deadline of the node passed");
    }
}

void drain_explain(const struct instance *i, struct core_time now, char *out, size_t out_size)
{
    const struct drain *d = &i->node->drain;
    uint64_t until_us = work_until_us(now, i);
    if (until_us != 0) {
        uint64_t end_us =
            d->deadline_us != 0 && d->deadline_us < until_us ? d->deadline_us : until_us;
        unsigned long long left_s =
            end_us > now.mono_us ? (end_us - now.mono_us + 999999) / 1000000 : 0;
        (void)snprintf(out, out_size, "runs %u invocation%s, for %llu s at most",
                       i->inflight + i->foreign, i->inflight + i->foreign == 1 ? "" : "s", left_s);
    } else if (i->leaving.awaited) {
        (void)snprintf(out, out_size, "serves the children of invocations that are running");
    } else if (i->state == INSTANCE_READY && rollout_serves(i)) {
        (void)snprintf(out, out_size, "serves until an instance elsewhere is ready%s%s",
                       i->function->pending_us != 0 ? "; no node fits it: " : "",
                       i->function->pending_us != 0 ? i->function->pending_why : "");
    } else {
        (void)snprintf(out, out_size, "stops");
    }
}

/* ---- What the agent says ---- */

void drain_heartbeat(struct node *n, const struct heartbeat *h)
{
    /* results_kept is one more than the agent holds. */
    n->drain.clean = n->instances == nullptr && h->instances_count == 0 && h->results_kept == 1;
}

bool drain_is_over(const struct node *n)
{
    return n->drain.on && node_ready(n) && n->instances == nullptr && n->drain.clean;
}
