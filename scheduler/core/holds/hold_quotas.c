#include "scheduler/core/holds/hold_quotas.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/scaling/instance_states.h"

enum { CHECK_EVERY_US = 1000000, STANDS_US = 3 * CHECK_EVERY_US };

static bool fits(const struct quota *q, struct resources used, struct resources more)
{
    used = resources_add(used, more, 1);
    used.cpu_millis -= used.lent_cpu_millis;
    for (enum quota_resource r = 0; r < QUOTA_RESOURCES; r++) {
        if (quota_amount(more, r) > 0 && quota_amount(used, r) > q->limits[r]) {
            return false;
        }
    }
    return true;
}

static void end_after_notice(struct core *c, struct core_time now, struct instance *i,
                             enum hold_cause cause)
{
    if (hold_notice_left_us(c, now, i, cause) > 0) {
        hold_notice_give(c, now, i, cause, STANDS_US);
    } else {
        claim_resume(c, i);
        instance_interrupt(c, now, i, hold_cause_text(cause));
    }
}

/* Adds a hold that may go on to *used. */
static void leaving_check(struct core *c, struct core_time now, struct instance *i,
                          struct resources *used)
{
    if (!reserved_nodes_admit(&c->catalog, i->node, i->function->name)) {
        end_after_notice(c, now, i, HOLD_CAUSE_RESERVED);
    } else if (fits(&i->function->space->quota, *used, instance_resources(i))) {
        *used = resources_add(*used, instance_resources(i), 1);
        if (i->leaving.ordered == LEAVE_QUOTA) {
            leaving_reopen(c, i);
        }
    } else {
        end_after_notice(c, now, i, HOLD_CAUSE_QUOTA);
    }
}

static void namespace_check(struct core *c, struct core_time now, struct namespace_state *n)
{
    n->holds_run = false;
    struct resources used = resources_add(n->share.held[HOLDING_STAYING], n->surge, -1);
    for (const struct function_state *f = n->functions; f != nullptr; f = f->space_next) {
        struct instance *i = f->hold != HOLD_NONE ? f->instances : nullptr;
        for (; i != nullptr; i = i->next) {
            c->holds_run = n->holds_run = true;
            if (i->spent && i->holding == HOLDING_LEAVING) {
                leaving_check(c, now, i, &used);
            }
        }
    }
}

void hold_quotas_tick(struct core *c, struct core_time now)
{
    if (!c->holds_run || now.mono_us < c->hold_quotas_us) {
        return;
    }
    c->hold_quotas_us = now.mono_us + CHECK_EVERY_US;
    c->holds_run = false;
    for (struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        if (n->holds_run) {
            namespace_check(c, now, n);
        }
    }
}
