/* The node's instances are put in the order of their loss. The plan is the shortest beginning of
 * that order which makes the room, less the instances that turn out not to be needed. */
#include "scheduler/core/preemption_plan.h"

#include "scheduler/core/core_internal.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/instances.h"
#include "scheduler/core/node_gpus.h"
#include "scheduler/core/nodes.h"

#include <stdlib.h>

enum { TRIMMED_MAX = 64 }; /* a larger plan is not searched for needless victims */

/* Counts the instance against its function's surplus. */
static bool spare_take(const struct core *c, const struct instance *i)
{
    struct function_state *g = i->function;
    if (g->room.stamp != c->room.stamp) {
        g->room.stamp = c->room.stamp;
        g->room.spared = 0;
    }
    bool spare = i->shelf != SHELF_NONE && g->room.spared < function_surplus(g) &&
                 function_demand(c, g) == 0;
    g->room.spared += spare;
    return spare;
}

/* LOSSES: it does not give way to f. */
static enum loss loss_of(const struct core *c, const struct instance *i,
                         const struct function_state *f, unsigned losses)
{
    if (i->state == INSTANCE_STOPPING) {
        return LOSS_NONE;
    }
    if (i->function == f || (i->gives_way_to != NULL && i->gives_way_to->priority >= f->priority)) {
        return LOSSES;
    }
    /* One of higher priority would take the room back with its next call, and end f's work. */
    if ((losses & 1u << LOSS_SPARE) != 0 && i->function->priority <= f->priority &&
        spare_take(c, i)) {
        return LOSS_SPARE;
    }
    enum loss loss = instance_runs_calls(i) ? LOSS_CALLS
                     : i->inflight > 0      ? LOSS_DURABLE
                                            : LOSS_IDLE;
    return i->function->priority < f->priority && (losses & 1u << loss) != 0 ? loss : LOSSES;
}

static int order(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

static int by_use(const void *a, const void *b)
{
    const struct instance *x = ((const struct victim *)a)->instance;
    const struct instance *y = ((const struct victim *)b)->instance;
    return x->used_us != y->used_us ? order(x->used_us, y->used_us) : id_compare(x->id, y->id);
}

/* Of durable work the latest goes first: the least of it is lost. */
static int by_loss(const void *a, const void *b)
{
    const struct victim *x = a, *y = b;
    uint32_t xp = x->instance->function->priority, yp = y->instance->function->priority;
    if (x->loss != y->loss) {
        return order(x->loss, y->loss);
    }
    if (x->loss > LOSS_SPARE && xp != yp) {
        return order(xp, yp);
    }
    return x->loss == LOSS_DURABLE ? by_use(b, a) : by_use(a, b);
}

/* Returns how many there are. */
static size_t candidates_list(struct core *c, const struct node *n, const struct function_state *f,
                              unsigned losses, struct victim *out)
{
    size_t all = 0, count = 0;
    for (struct instance *i = n->instances; i != NULL; i = i->node_next) {
        out[all++].instance = i;
    }
    qsort(out, all, sizeof *out, by_use);
    c->room.stamp++;
    for (size_t k = 0; k < all; k++) {
        enum loss loss = loss_of(c, out[k].instance, f, losses);
        if (loss != LOSSES) {
            out[count++] = (struct victim){.instance = out[k].instance, .loss = loss};
        }
    }
    qsort(out, count, sizeof *out, by_loss);
    return count;
}

/* Devices that the agent is checking will be clean in a moment. */
static bool is_enough(const struct node *n, const struct function_state *f,
                      struct fleet_hold *const *gone, size_t count)
{
    uint32_t passing = n->gpu_unchecked ? 1u << FLEET_CHECK_GPU_DIRTY : 0;
    return (fleet_failing(f->group, n->placed, gone, count) & ~passing) == 0;
}

/* The shortest beginning that is enough; the whole is. */
static size_t shortest(const struct node *n, const struct function_state *f,
                       struct fleet_hold *const *gone, size_t count)
{
    size_t low = 0;
    while (low < count) {
        size_t middle = (low + count) / 2;
        if (is_enough(n, f, gone, middle)) {
            count = middle;
        } else {
            low = middle + 1;
        }
    }
    return count;
}

/* Drops the victims that the room does not need, the dearest first. */
static void trim(struct preemption_plan *p, const struct node *n, const struct function_state *f,
                 struct fleet_hold **gone)
{
    for (size_t k = p->count;
         p->count <= TRIMMED_MAX && k-- > 0 && p->victims[k].loss > LOSS_NONE;) {
        struct fleet_hold *tried = gone[k];
        gone[k] = gone[p->count - 1];
        if (is_enough(n, f, gone, p->count - 1)) {
            p->victims[k] = p->victims[--p->count];
        } else {
            gone[k] = tried;
        }
    }
}

static uint64_t times_in(uint64_t freed, uint64_t one, uint64_t max)
{
    return one == 0 || freed / one > max ? max : freed / one;
}

static uint32_t places_of(const struct preemption_plan *p, const struct node *n,
                          const struct function_spec *spec)
{
    struct fleet_use use = fleet_node_use(n->placed);
    uint64_t gpu_millis = 0;
    for (size_t k = 0; k < p->count; k++) {
        use.cpu_millis -= p->victims[k].instance->cpu_millis;
        use.memory_bytes -= p->victims[k].instance->memory_bytes;
        gpu_millis += p->victims[k].instance->gpu_millis;
    }
    uint64_t places =
        times_in(n->cpu_millis - use.cpu_millis, spec->cpu_millis, NODE_INSTANCES_MAX);
    places = times_in(n->memory_bytes - use.memory_bytes, spec->memory_bytes, places);
    places = times_in(gpu_millis, gpu_millis_of(spec->gpu_count, spec->gpu_share_millis), places);
    return places > 1 ? (uint32_t)places : 1;
}

/* Leaves out what stops anyway. One victim of a loss costs more than all of the loss before. */
static void price(struct preemption_plan *p)
{
    size_t count = 0;
    for (size_t k = 0; k < p->count; k++) {
        const struct victim v = p->victims[k];
        if (v.loss != LOSS_NONE) {
            p->cost += (uint64_t)v.instance->function->priority << (12 * (v.loss - 1));
            p->victims[count++] = v;
        }
    }
    p->count = count;
}

bool preemption_plan_open(struct preemption_plan *p, struct core *c, const struct node *n,
                          const struct function_state *f, unsigned losses, uint64_t *steps)
{
    *steps += 1;
    if (fleet_failing_empty(f->group, n->placed) != 0) {
        return false;
    }
    *steps += n->instances_count;
    struct victim *victims = mem_must(mem_zalloc(n->instances_count + 1, sizeof *victims));
    struct fleet_hold **gone =
        mem_must(mem_zalloc(n->instances_count + 1, sizeof(struct fleet_hold *)));
    size_t count = candidates_list(c, n, f, losses, victims);
    for (size_t k = 0; k < count; k++) {
        gone[k] = victims[k].instance->hold;
    }
    bool enough = is_enough(n, f, gone, count);
    if (enough) {
        *p = (struct preemption_plan){.victims = victims, .count = shortest(n, f, gone, count)};
        trim(p, n, f, gone);
        p->places = places_of(p, n, &f->current->spec);
        price(p);
    } else {
        mem_free(victims);
    }
    mem_free(gone);
    return enough;
}

void preemption_plan_close(struct preemption_plan *p)
{
    mem_free(p->victims);
    *p = (struct preemption_plan){.count = 0};
}
