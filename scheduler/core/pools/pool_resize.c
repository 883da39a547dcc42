/* Brings a managed pool to the size that pool_sizing.h wants, and replaces its outdated machines.
 *
 *     too few:   take back what leaves -> add
 *     too many:  cancel what the provider has not confirmed -> drain the outdated, the emptiest
 *     right:     add successors for a tenth of the outdated -> drain one as each successor serves
 *
 * A successor may exceed max by one machine. A machine whose node is lost counts until
 * machine_life.c gives it up. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/pools/pool_moves.h"
#include "scheduler/core/scaling/pool_fit.h"

#include <stdio.h>
#include <string.h>

enum { REPLACE_PARTS = 10 };

/* An operator who drains a leaving node gives the drain another reason, and means it to stay. A
 * new leader knows no node as lost during its first lease, so the node must have registered. */
bool machine_may_return(const struct pool_look *k, const struct catalog_machine *m)
{
    const struct catalog_node *n = catalog_node_find(&k->core->catalog, m->name);
    const struct node *live = node_find(k->core, m->name);
    return m->state == MACHINE_LEAVING && n != nullptr && strcmp(n->reason, m->why) == 0 &&
           live != nullptr && node_starts_cells(live) && machine_outdated(k->core, m) == nullptr;
}

static uint32_t room_to_add(const struct pool_look *k, uint32_t max)
{
    const struct catalog_pool *p = k->pool;
    char obstacle[REASON_BYTES_MAX];
    if (k->watch->listed_us == 0 || k->counts.all >= max ||
        pool_obstacle(k->core, p, obstacle) != nullptr) {
        return 0;
    }
    /* While attempts fail, one machine finds out whether they still do. */
    return p->failures >= POOL_FAILURES_SICK || k->watch->add_fault.count > 0
               ? k->counts.booting == 0
               : max - k->counts.all;
}

static void machines_add(struct pool_look *k, uint32_t count, bool replaces, const char *why)
{
    /* An outdated machine that leaves is not taken back, and its work needs a successor too. */
    const bool surges = replaces || k->counts.leaving_outdated > 0;
    const uint32_t room =
        room_to_add(k, surges ? pool_surge_max(&k->core->catalog, k->pool) : k->pool->spec.max);
    for (uint32_t i = 0; i < count && i < room && pool_may_propose(k); i++) {
        char name[NAME_BYTES_MAX + 1];
        machine_name_make(k->core, k->pool, k->core->env.random(k->core->env.data), name);
        if (machine_watch_find(k->watch, name) == nullptr) {
            machine_watch_get(k->watch, name)->replaces = replaces;
            machine_propose(k, (struct command_machine_move){
                                   .name = name, .state = MACHINE_WANTED, .why = why});
        }
    }
}

static void grow(struct pool_look *k, uint32_t missing)
{
    for (const struct catalog_machine *m = k->pool->machines; m != nullptr && missing > 0;
         m = m->next) {
        if (machine_may_return(k, m)) {
            machine_send(k, m, MACHINE_JOINED, k->watch->want.why);
            missing--;
        }
    }
    machines_add(k, missing, false, k->watch->want.why);
}

/* Outdated machines leave in this order, so an image whose cells or GPUs fail displaces no machine
 * that works, or that works in part. */
enum condition { CONDITION_USELESS, CONDITION_BROKEN, CONDITION_WORKING };

static bool computes_on_gpus(const struct node *n)
{
    for (const struct instance *i = n == nullptr ? nullptr : n->instances; i != nullptr;
         i = i->node_next) {
        if (i->gpus > 0 && i->gpu_health != GPU_HEALTH_FAILED) {
            return true;
        }
    }
    return false;
}

static enum condition condition_of(const struct pool_look *k, const struct catalog_machine *m)
{
    if (!machine_is_faulty(k->core, m) && !machine_is_doubled(k->core, m)) {
        return CONDITION_WORKING;
    }
    return computes_on_gpus(node_find(k->core, m->name)) ? CONDITION_BROKEN : CONDITION_USELESS;
}

/* A function on the machine that no new machine would run; NULL: there is none. Such a machine
 * leaves only if its instances fit other nodes, as any surplus machine does. */
static const struct function_state *stranded_on(const struct pool_look *k,
                                                const struct catalog_machine *m)
{
    const bool judged = k->watch->template.certain && !machine_is_doubled(k->core, m);
    const struct node *n = judged ? node_find(k->core, m->name) : nullptr;
    for (const struct instance *i = n == nullptr ? nullptr : n->instances; i != nullptr;
         i = i->node_next) {
        const struct function_state *f = i->function;
        const bool stays = i->holding == HOLDING_STAYING || leaving_reason(i) == LEAVE_GPU_DEGRADED;
        if (stays && f->current != nullptr && pool_failing(k->core, k->pool, f) != 0) {
            return f;
        }
    }
    return nullptr;
}

/* Why the machine is to be replaced; NULL: it is not, or it cannot be. */
static const char *replaceable(const struct pool_look *k, const struct catalog_machine *m)
{
    const char *why = machine_serves(k->core, m) ? machine_outdated(k->core, m) : nullptr;
    return why != nullptr && stranded_on(k, m) == nullptr ? why : nullptr;
}

static uint32_t replaceable_count(const struct pool_look *k, uint32_t max)
{
    uint32_t count = 0;
    for (const struct catalog_machine *m = k->pool->machines;
         m != nullptr && count < max && k->counts.outdated > 0; m = m->next) {
        count += replaceable(k, m) != nullptr;
    }
    return count;
}

/* The oldest first. Returns how many of count are left. */
static uint32_t outdated_drain_where(struct pool_look *k, uint32_t count, enum condition condition)
{
    for (const struct catalog_machine *m = k->pool->machines; m != nullptr && count > 0;
         m = m->next) {
        const char *why = replaceable(k, m);
        if (why != nullptr && condition_of(k, m) == condition) {
            machine_send(k, m, MACHINE_LEAVING, why);
            count--;
        }
    }
    return count;
}

static uint32_t broken_drain(struct pool_look *k, uint32_t count)
{
    count = outdated_drain_where(k, count, CONDITION_USELESS);
    return outdated_drain_where(k, count, CONDITION_BROKEN);
}

static void outdated_drain(struct pool_look *k, uint32_t count)
{
    (void)outdated_drain_where(k, broken_drain(k, count), CONDITION_WORKING);
}

/* The newest first. A successor stays while a machine is outdated. */
static void unconfirmed_cancel(struct pool_look *k, uint32_t surplus)
{
    const struct catalog_machine *first = k->pool->machines;
    for (const struct catalog_machine *m = first->prev; surplus > 0; m = m->prev) {
        const struct machine_watch *w = machine_watch_get(k->watch, m->name);
        if (m->state == MACHINE_WANTED && w->order.number == 0 &&
            !(w->replaces && k->counts.outdated > 0)) {
            machine_send(k, m, MACHINE_REMOVING, "it is no longer needed");
            surplus--;
        }
        if (m == first) {
            break;
        }
    }
}

static void shrink(struct pool_look *k, uint32_t surplus)
{
    const struct pool_counts *n = &k->counts;
    const uint32_t count = surplus > n->unproven ? surplus - n->unproven : 0;
    if (n->outdated < n->serving && replaceable_count(k, 1) > 0) {
        outdated_drain(k, count);
        return;
    }
    /* While all machines are outdated, the oldest may be the only one that is of use. */
    if (n->outdated > 0 && broken_drain(k, count) < count) {
        return;
    }
    const struct catalog_machine *m = pool_sizing_emptiest(k->core, k->pool);
    /* Beyond max, the successor that was of no use leaves, even if it has other work. */
    if (k->counts.serving == k->pool->spec.max + 1 && k->counts.outdated > 0 &&
        machine_serves(k->core, k->pool->machines->prev) &&
        machine_outdated(k->core, k->pool->machines->prev) == nullptr) {
        m = k->pool->machines->prev;
    }
    if (m != nullptr) {
        machine_send(k, m, MACHINE_LEAVING, k->watch->want.why);
    }
}

/* Counts the successors that have begun to serve since the last look. */
static uint32_t successors_take(const struct pool_look *k)
{
    uint32_t count = 0;
    for (const struct catalog_machine *m = k->pool->machines; m != nullptr; m = m->next) {
        struct machine_watch *w = machine_watch_get(k->watch, m->name);
        if (w->replaces && machine_serves(k->core, m) && machine_is_proven(k->core, m) &&
            k->watch->template.certain) {
            w->replaces = false;
            count++;
        }
    }
    return count;
}

static void replace(struct pool_look *k)
{
    const struct pool_counts *n = &k->counts;
    const uint32_t at_once = (n->serving + n->leaving_outdated + REPLACE_PARTS - 1) / REPLACE_PARTS;
    char obstacle[REASON_BYTES_MAX];
    if (n->outdated == 0 || n->booting + n->unproven > 0 || n->leaving_outdated >= at_once ||
        pool_obstacle(k->core, k->pool, obstacle) != nullptr) {
        return;
    }
    machines_add(k, replaceable_count(k, at_once - n->leaving_outdated), true,
                 "it replaces an outdated machine");
}

static void stall_note(const struct pool_look *k)
{
    const struct catalog_pool *p = k->pool;
    char *text = k->watch->stalled;
    text[0] = '\0';
    if (k->counts.outdated == 0) {
        return;
    }
    if (replaceable_count(k, 1) == 0) {
        for (const struct catalog_machine *m = p->machines; m != nullptr && text[0] == '\0';
             m = m->next) {
            const bool outdated =
                machine_serves(k->core, m) && machine_outdated(k->core, m) != nullptr;
            const struct function_state *f = outdated ? stranded_on(k, m) : nullptr;
            if (f != nullptr) {
                (void)snprintf(
                    text, REASON_BYTES_MAX,
                    "%.50s stays, because its successor would not run %.64s: correct the "
                    "pool's options, or run skep node drain",
                    m->name, f->name);
            }
        }
    } else if (k->counts.serving >= pool_surge_max(&k->core->catalog, p) &&
               k->counts.serving == p->spec.max) {
        (void)snprintf(text, REASON_BYTES_MAX, "max leaves no place for a successor: %s",
                       p->spec.max < POOL_MACHINES_MAX ? "raise it" : "remove a node");
    }
}

void pool_resize(struct pool_look *k)
{
    const struct pool_counts *n = &k->counts;
    const uint32_t want = k->watch->want.machines, have = n->serving + n->booting + n->lost;
    stall_note(k);
    if (have < want) {
        grow(k, want - have);
        return;
    }
    if (!pool_has_runner(k->watch, k->now)) {
        return;
    }
    if (!pool_is_braked(n)) {
        outdated_drain(k, successors_take(k));
    }
    if (k->proposed == 0 && have > want) {
        unconfirmed_cancel(k, have - want);
    }
    if (k->proposed == 0 && n->serving > want) {
        shrink(k, n->serving - want);
    } else if (k->proposed == 0 && !pool_is_braked(n)) {
        replace(k);
    }
}
