#include "scheduler/core/nodes/node_architecture.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/architecture_choice.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/nodes/conflicts.h"

#include <stdio.h>

/* What a later release may report. No cluster has it. */
static const struct architecture unknown = {.name = "of an unknown architecture"};

bool node_architecture_differs(const struct core *c, const struct node *n)
{
    return n->architecture != nullptr && n->architecture != cluster_architecture_get(&c->catalog);
}

static void refusal_write(const struct core *c, const struct node *n, char out[REASON_BYTES_MAX])
{
    const char *own = architecture_choice_get(c)->name;
    (void)snprintf(out, REASON_BYTES_MAX,
                   "the agent is %s, but the cluster is %s; use an %s machine, or change the "
                   "setting " ARCHITECTURE_SETTING
                   " while the cluster has no node, function or image",
                   n->architecture->name, own, own);
}

bool node_architecture_admit(struct core *c, struct core_time now, struct node *n,
                             const struct message *m)
{
    const struct architecture *reported = cluster_architecture_named(m->node_register.architecture);
    n->architecture = reported != nullptr ? reported : &unknown;
    n->refused = false;
    struct errmsg ignored;
    /* After a failure the choice stays open, and the next heartbeat brings another registration. */
    if (reported != nullptr &&
        !status_is_ok(architecture_choice_make(c, now, reported, &ignored))) {
        return false;
    }
    if (reported != nullptr && architecture_choice_is_open(c)) {
        return false;
    }
    if (!node_architecture_differs(c, n)) {
        return true;
    }
    char why[REASON_BYTES_MAX];
    refusal_write(c, n, why);
    n->refused = true;
    c->fleet_changes++;
    decisions_add(c, now, n->name, "refused: %s", why);
    conflicts_wrong_architecture(c, now, n->name, why);
    /* A registration has no request number, which send_reply needs. */
    const struct message refusal = {.type = MESSAGE_REPLY,
                                    .reply = {.code = STATUS_CONFLICT, .message = why}};
    c->env.send(c->env.data, n->peer, &refusal);
    return false;
}

bool node_architecture_refuse_again(struct core *c, struct core_time now, struct node *n,
                                    const struct message *m)
{
    if (!n->refused) {
        return false;
    }
    const bool may_choose = n->architecture != &unknown && architecture_choice_is_open(c);
    if (may_choose || !node_architecture_differs(c, n)) {
        return false;
    }
    char why[REASON_BYTES_MAX];
    refusal_write(c, n, why);
    conflicts_wrong_architecture(c, now, n->name, why);
    /* The answer gives no lease. Without any answer, the agent would connect anew. */
    send_reply(c, n->peer, m->request, STATUS_CONFLICT, "");
    return true;
}
