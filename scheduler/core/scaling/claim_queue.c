#include "scheduler/core/scaling/claim_queue.h"

#include "scheduler/core/model/functions.h"

#include <stdlib.h>
#include <string.h>

bool claim_restores_minimum(const struct function_state *f)
{
    return f->bounds.min > 0 && f->ready_us != 0 && holdings_total(f->share.held).instances == 0;
}

/* Users of GPUs come next within a priority, because few nodes can take them. */
struct claim_order claim_order_of(const struct core *c, const struct function_state *f)
{
    const bool gpus = function_next_spec(f)->gpu_count > 0;
    const struct rank rank = fair_share_rank_next(c, f, gpus ? SHARE_GPU : SHARE_COMPUTE);
    return (struct claim_order){.band = 4 * rank.priority + 2 * claim_restores_minimum(f) + gpus,
                                .namespace_share = rank.namespace_share,
                                .function_share = rank.function_share,
                                .since_us = f->claim.since_us};
}

static bool is_before(const struct claim_order *a, const struct claim_order *b)
{
    if (a->band != b->band) {
        return a->band > b->band;
    }
    if (a->namespace_share < b->namespace_share || a->namespace_share > b->namespace_share) {
        return a->namespace_share < b->namespace_share;
    }
    return a->function_share != b->function_share ? a->function_share < b->function_share
                                                  : a->since_us < b->since_us;
}

/* ---- The heap ---- */

static void sift(struct claim_queue *q, size_t at)
{
    struct claim_entry *e = q->entries;
    for (size_t child = 2 * at + 1; child < q->count; at = child, child = 2 * at + 1) {
        child += child + 1 < q->count && is_before(&e[child + 1].order, &e[child].order);
        if (!is_before(&e[child].order, &e[at].order)) {
            return;
        }
        const struct claim_entry parent = e[at];
        e[at] = e[child];
        e[child] = parent;
    }
}

void claim_queue_add(struct claim_queue *q, struct function_state *f)
{
    q->entries[q->count++] = (struct claim_entry){.order = f->claim.order, .function = f};
}

void claim_queue_order(struct claim_queue *q)
{
    for (size_t at = q->count / 2; at-- > 0;) {
        sift(q, at);
    }
}

void claim_queue_pop(struct claim_queue *q)
{
    q->entries[0] = q->entries[--q->count];
    sift(q, 0);
}

/* ---- Draining ----
 *
 * A start changes the namespace's share for all its functions, but only one function's share. So
 * the functions of one namespace and band form a group, ordered by their own shares, and the groups
 * are ordered by their first members. */

static int group_compare(const struct claim_entry *a, const struct claim_entry *b)
{
    if (a->order.band != b->order.band) {
        return a->order.band > b->order.band ? -1 : 1;
    }
    return strcmp(a->function->space->name.text, b->function->space->name.text);
}

static int by_group_and_name(const void *a, const void *b)
{
    const struct claim_entry *x = a, *y = b;
    const int order = group_compare(x, y);
    return order != 0 ? order : strcmp(x->function->name, y->function->name);
}

/* members has space for as many queues as q has entries. */
static void groups_form(struct claim_queue *q, struct claim_queue *groups,
                        struct claim_queue *members)
{
    qsort(q->entries, q->count, sizeof q->entries[0], by_group_and_name);
    for (size_t i = 0; i < q->count; i++) {
        struct claim_entry *e = &q->entries[i];
        if (e == q->entries || group_compare(e - 1, e) != 0) {
            members[groups->count++] = (struct claim_queue){.entries = e};
        }
        members[groups->count - 1].count++;
        e->order.namespace_share = 0;
    }
    for (size_t k = 0; k < groups->count; k++) {
        claim_queue_order(&members[k]);
        groups->entries[k] = (struct claim_entry){
            .order = members[k].entries[0].function->claim.order, .members = &members[k]};
    }
    claim_queue_order(groups);
}

void claim_queue_drain(struct claim_queue *q, const struct core *c,
                       bool (*serve)(void *data, struct function_state *f), void *data)
{
    if (q->count == 0) {
        return;
    }
    struct claim_queue *members = mem_must(mem_alloc(q->count * sizeof *members));
    struct claim_queue groups = {.entries = mem_must(mem_alloc(q->count * sizeof *q->entries))};
    groups_form(q, &groups, members);
    while (groups.count > 0) {
        struct claim_queue *group = groups.entries[0].members;
        struct claim_entry *first = &group->entries[0];
        if (serve(data, first->function)) {
            first->order.function_share = claim_order_of(c, first->function).function_share;
            sift(group, 0);
        } else {
            claim_queue_pop(group);
        }
        if (group->count == 0) {
            claim_queue_pop(&groups);
        } else {
            groups.entries[0].order = claim_order_of(c, group->entries[0].function);
            sift(&groups, 0);
        }
    }
    q->count = 0;
    mem_free(groups.entries);
    mem_free(members);
}
