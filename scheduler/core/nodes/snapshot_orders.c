/* What operators want done with a function's memory snapshots, on every node that has one:
 *
 *     admin snapshot.ACTION -> a snapshot_order for each snapshot -> a reply for each
 *                                                   -> all have answered: one reply to the operator
 *     a node's connection ends, or leadership -> its answer is UNKNOWN: it may have been done
 *     no answer within CORE_SNAPSHOT_ORDER_MS -> the same
 *
 * The deletion of a cache (node_volumes.c) takes the same course.
 *
 * All of it is soft, and nothing is sent again: an operator can. */
#include "scheduler/core/nodes/snapshot_orders.h"

#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>
#include <string.h>

enum { ORDERS_MAX = 4096 };

/* What one operator asked. */
struct snapshot_round {
    uint64_t peer, request;
    const char *noun; /* what an order is about */
    uint32_t open, done, failed;
    enum status_code code; /* of the first failure, with its text */
    char message[REASON_BYTES_MAX];
};

/* One order on its way. */
struct snapshot_order_sent {
    uint64_t number; /* the request towards the agent */
    uint64_t peer;   /* the agent */
    char node[NAME_BYTES_MAX + 1];
    uint64_t due_us;
    struct snapshot_round *round;
    struct snapshot_order_sent *prev, *next;
};

static void round_answer(struct core *c, struct snapshot_round *r)
{
    char text[2 * REASON_BYTES_MAX];
    if (r->failed == 0) {
        (void)snprintf(text, sizeof text, "%u %s%s", r->done, r->noun, r->done == 1 ? "" : "s");
    } else {
        (void)snprintf(text, sizeof text, "%s (%u of %u failed)", r->message, r->failed,
                       r->done + r->failed);
    }
    send_reply(c, r->peer, r->request, r->failed == 0 ? STATUS_OK : r->code, text);
    mem_free(r);
}

static void round_count(struct core *c, struct snapshot_round *r, const char *node,
                        enum status_code code, const char *message)
{
    if (code == STATUS_OK) {
        r->done++;
    } else if (r->failed++ == 0) {
        r->code = code;
        (void)snprintf(r->message, sizeof r->message, "node %s: %s", node,
                       message[0] == '\0' ? status_text(code) : message);
    }
    CHECK(r->open > 0);
    if (--r->open == 0) {
        round_answer(c, r);
    }
}

static void order_end(struct core *c, struct snapshot_order_sent *o, enum status_code code,
                      const char *message)
{
    DL_DELETE(c->snapshot_orders, o);
    c->snapshot_orders_open--;
    round_count(c, o->round, o->node, code, message);
    mem_free(o);
}

struct snapshot_round *order_round_open(struct core *c, uint64_t peer, const struct message *m,
                                        const char *noun)
{
    const char *node = arg_find(&m->admin, "node");
    if (node[0] != '\0' && node_find(c, node) == nullptr) {
        char text[REASON_BYTES_MAX];
        (void)snprintf(text, sizeof text, "no node is named %.80s; see skep node list", node);
        send_reply(c, peer, m->request, STATUS_NOT_FOUND, text);
        return nullptr;
    }
    struct snapshot_round *round = mem_must(mem_zalloc(1, sizeof *round));
    /* Open until all are sent, so that it is not answered before. */
    *round = (struct snapshot_round){.peer = peer, .request = m->request, .noun = noun, .open = 1};
    return round;
}

bool order_round_send(struct core *c, struct core_time now, struct snapshot_round *round,
                      const struct node *n, struct message m)
{
    round->open++;
    if (!node_ready(n)) {
        round_count(c, round, n->name, STATUS_UNAVAILABLE, "it is not connected");
        return false;
    }
    if (c->snapshot_orders_open >= ORDERS_MAX) {
        round_count(c, round, n->name, STATUS_LIMIT,
                    "too many snapshot operations are in progress");
        return false;
    }
    struct snapshot_order_sent *o = mem_must(mem_zalloc(1, sizeof *o));
    *o = (struct snapshot_order_sent){.number = CORE_SNAPSHOT_REQUEST | ++c->snapshot_orders_last,
                                      .peer = n->peer,
                                      .due_us =
                                          now.mono_us + (uint64_t)CORE_SNAPSHOT_ORDER_MS * 1000,
                                      .round = round};
    (void)snprintf(o->node, sizeof o->node, "%s", n->name);
    DL_APPEND(c->snapshot_orders, o);
    c->snapshot_orders_open++;
    m.request = o->number;
    m.term = c->term;
    c->env.send(c->env.data, n->peer, &m);
    return true;
}

void order_round_close(struct core *c, struct snapshot_round *round, const char *none)
{
    if (--round->open > 0) {
        return;
    }
    if (round->failed > 0) {
        round_answer(c, round);
        return;
    }
    send_reply(c, round->peer, round->request, STATUS_NOT_FOUND, none);
    mem_free(round);
}

/* What was asked; node "": on all that have one. */
struct asked_snapshot_order {
    const char *action, *function, *node;
};

/* Only one that is in use is worth being read again; only the current revision's is made again. */
static bool concerns(const struct core *c, const struct asked_snapshot_order *a,
                     const struct node *n, const struct snapshot_report *s)
{
    if ((a->node[0] != '\0' && strcmp(a->node, n->name) != 0) ||
        strcmp(s->function, a->function) != 0) {
        return false;
    }
    if (strcmp(a->action, "verify") == 0) {
        return s->state == SNAPSHOT_OFFERED;
    }
    const struct function_state *f = function_state_find(c, a->function);
    const struct revision_state *side =
        f == nullptr ? nullptr : revision_state_find(f, &s->revision);
    return strcmp(a->action, "renew") != 0 || (side != nullptr && side->revision != nullptr);
}

static void order_all(struct core *c, struct core_time now, const struct asked_snapshot_order *a,
                      struct snapshot_round *round)
{
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        for (size_t k = 0; k < n->snapshots.snapshots_count; k++) {
            const struct snapshot_report *s = &n->snapshots.snapshots[k];
            const struct message m = {
                .type = MESSAGE_SNAPSHOT_ORDER,
                .snapshot_order = {.revision = s->revision, .action = a->action}};
            if (concerns(c, a, n, s) && order_round_send(c, now, round, n, m)) {
                decisions_of(c, now, ABOUT(.function = a->function),
                             "%s its memory snapshot on %s: requested by an operator", a->action,
                             n->name);
            }
        }
    }
}

/* Sends the order to the node that the request names, or else to all nodes that have a snapshot.
 * The client is answered once all nodes have answered. */
static void round_begin(struct core *c, struct core_time now, uint64_t peer,
                        const struct message *m, const char *order)
{
    const char *node = arg_find(&m->admin, "node");
    const struct asked_snapshot_order a = {order, m->admin.name, node};
    char text[REASON_BYTES_MAX];
    struct snapshot_round *round = order_round_open(c, peer, m, "snapshot");
    if (round == nullptr) {
        return;
    }
    order_all(c, now, &a, round);
    (void)snprintf(text, sizeof text,
                   "no node%s%.80s has such a memory snapshot of %.80s; see skep snapshot list",
                   node[0] == '\0' ? "" : " ", node, a.function);
    order_round_close(c, round, text);
}

void snapshot_orders_delete(struct core *c, struct core_time now, uint64_t peer,
                            const struct message *m)
{
    round_begin(c, now, peer, m, "delete");
}

void snapshot_orders_verify(struct core *c, struct core_time now, uint64_t peer,
                            const struct message *m)
{
    round_begin(c, now, peer, m, "verify");
}

void snapshot_orders_renew(struct core *c, struct core_time now, uint64_t peer,
                           const struct message *m)
{
    round_begin(c, now, peer, m, "renew");
}

void snapshot_orders_reply(struct core *c, uint64_t peer, const struct message *m)
{
    struct snapshot_order_sent *o;
    DL_FOREACH(c->snapshot_orders, o) {
        if (o->number == m->request && o->peer == peer) {
            order_end(c, o, status_from_wire(m->reply.code), m->reply.message);
            return;
        }
    }
}

void snapshot_orders_forget_peer(struct core *c, uint64_t peer)
{
    struct snapshot_order_sent *o, *next;
    DL_FOREACH_SAFE(c->snapshot_orders, o, next) {
        if (peer == 0 || o->peer == peer) {
            order_end(c, o, STATUS_UNKNOWN,
                      peer == 0 ? "leadership was lost; it may have been done"
                                : "the connection was lost; it may have been done");
        }
    }
}

void snapshot_orders_tick(struct core *c, struct core_time now)
{
    struct snapshot_order_sent *o, *next;
    DL_FOREACH_SAFE(c->snapshot_orders, o, next) {
        if (now.mono_us >= o->due_us) {
            order_end(c, o, STATUS_UNKNOWN, "it did not answer; it may have been done");
        }
    }
}
