/* What the explanations of a wait for capacity share.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_QUERY_CAPACITY_TEXTS_H
#define SCHEDULER_CORE_QUERY_CAPACITY_TEXTS_H

#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/preemption_plan.h"
#include "scheduler/core/scaling/quotas.h"

/* What a plan waits for. Run times predict an end too badly to tell a user, so these are limits. */
struct plan_wait {
    const struct victim *graced;   /* with the longest grace period; NULL: none has any left */
    const struct attempt *attempt; /* that may take longest; NULL: none known outlasts the grace */
    const struct victim *busy;     /* that runs it */
    int64_t attempt_us;
};

/* query_allocation.c. The result borrows from the plan. */
struct plan_wait plan_wait_of(const struct claimant *k, const struct preemption_plan *p);
/* The node whose victims are stopping for f; NULL: none. */
const struct node *claim_granted_node(const struct function_state *f);
/* g's name if it is in f's namespace and the asker may see it; otherwise a description. */
const char *why_other_name(const struct core *c, const struct function_state *f, const char *g);

/* query_rule.c. Adds the row that names the deciding rule of the manual, for f and for its
 * sandboxes; none if they lack no capacity, or for NULL. */
void why_rule(const struct core *c, const struct function_state *f, const char *subject,
              struct table *t);
/* The same for a function or an invocation that waits for queued children. */
void why_rule_of_parent(const struct core *c, const char *subject, struct table *t);
/* Appends the command that sets a quota to `amount`, rounded to a value that the setting takes. */
void line_quota_command(struct line *l, const struct namespace_state *n, enum quota_resource r,
                        int64_t amount, bool round_up);

static inline int64_t seconds_up(int64_t us)
{
    return (us + 999999) / 1000000;
}

#endif
