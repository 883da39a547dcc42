/* core_check: counts anew what the core keeps in counters and lists, and sees that nothing rests
 * that has something to do. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/invocations/output_queue.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/rounds.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/instance_watch.h"
#include "scheduler/state/pools.h"

static void check_slots(const struct instance *i)
{
    uint32_t running = 0, foreign = i->background;
    for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        CHECK(a->instance == i);
        CHECK(a->state == ATTEMPT_RUNNING);
        running++;
    }
    for (const struct foreign *n = i->foreigners; n != nullptr; n = n->next) {
        foreign++;
    }
    CHECK_IMPLIES(i->function->hold != HOLD_NONE, running + foreign == 0 || i->spent);
    CHECK(running == i->inflight);
    CHECK(i->silent_slots == (i->node->silent ? instance_slots_used(i) : 0));
    CHECK(foreign == i->foreign);
    CHECK(i->connections <= i->connections_max && i->connections <= running + foreign);
    /* A gateway's try may have taken a slot that the leader has just given away. */
    CHECK(instance_slots_used(i) <= i->concurrency || i->node->routed_us != 0);
    CHECK_IMPLIES(i->in_free, instance_usable(i));
    CHECK_IMPLIES(i->in_free,
                  (i->free_list == &i->function->free) == (i->side != i->function->canary));
    CHECK_IMPLIES(i->in_free, instance_has_slot(i));
    CHECK((i->shelf != SHELF_NONE) == (instance_usable(i) && running + foreign == 0));
}

static void check_instance(const struct instance *i)
{
    check_slots(i);
    CHECK_IMPLIES(i->wave.cost != 0, i->state == INSTANCE_STARTING);
    uint64_t due_us = instance_watch_due_us(i);
    CHECK_IMPLIES(due_us != UINT64_MAX, i->watch.next != nullptr && i->watch.deadline_us <= due_us);
    CHECK_IMPLIES(i->shelf == SHELF_KEPT, function_surplus(i->function) == 0);
    CHECK_IMPLIES(i->gpu_health == GPU_HEALTH_FAILED, i->leaving.ordered == LEAVE_GPU_FAILED);
    CHECK_IMPLIES(i->leaving.ordered == LEAVE_GPU_FAILED, !instance_usable(i));
    CHECK(i->counted_leaving == (instance_is_leaving(i) && i->counted == INSTANCE_READY));
}

static void check_revision_state(const struct function_state *f, const struct revision_state *s)
{
    uint32_t instances = 0, starting = 0, ready = 0, slots = 0, pinned = 0, probations = 0;
    for (const struct attempt *a = s->pinned; a != nullptr; a = a->next) {
        CHECK(a->state == ATTEMPT_QUEUED && a->pin == s && s->revision != nullptr);
        pinned++;
    }
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        instances += i->side == s;
        slots += i->side == s ? instance_slots_used(i) : 0;
        const bool counts = i->side == s && !i->ending && !i->node->silent;
        starting += counts && i->state == INSTANCE_STARTING;
        ready += counts && i->state == INSTANCE_READY;
        probations += counts && i->restore.probation_counted;
    }
    CHECK(instances == s->instances);
    CHECK(starting == s->starting);
    CHECK(ready == s->ready);
    CHECK(probations == s->restores.probations && probations + s->leaving <= ready);
    CHECK(slots == s->slots && pinned == s->pinned_count);
    CHECK(instances > 0 || s == f->side || s == f->canary || s == f->held_canary);
    CHECK((s->revision != nullptr) ==
          (s == f->canary || s == f->held_canary || (s == f->side && f->current != nullptr)));
}

static void check_function(const struct function_state *f)
{
    uint32_t queued = 0, slots = 0, instances = 0, draining = 0, outdated = 0;
    uint32_t connections = 0, needed = 0, named = 0;
    for (const struct attempt *a = f->queue; a != nullptr; a = a->next) {
        CHECK(a->state == ATTEMPT_QUEUED);
        CHECK(a->instance == nullptr);
        queued++;
    }
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        CHECK(i->function == f);
        check_instance(i);
        slots += instance_slots_used(i);
        connections += i->connections;
        needed += i->needed;
        for (const struct attempt *a = i->named; a != nullptr; a = a->next) {
            CHECK(a->state == ATTEMPT_QUEUED && a->named == i);
            named++;
        }
        instances++;
        draining += i->node->drain.on;
        outdated += i->rotation.outdated;
        outdated += i->misplaced_us != 0;
        outdated += i->gpu_health == GPU_HEALTH_DEGRADED;
        outdated += i->leaving.replaced;
    }
    for (const struct revision_state *s = f->sides; s != nullptr; s = s->next) {
        check_revision_state(f, s);
    }
    CHECK(slots == f->slots && connections == f->connections);
    CHECK(needed == f->needed && named == f->named);
    CHECK(queued == f->queued);
    CHECK(instances == f->instances_count);
    CHECK(draining == f->draining);
    CHECK(outdated == f->outdated);
    CHECK(f->jobs->state == f);
    CHECK(f->next == f->side || f->next == f->canary || f->next == f->held_canary);
    CHECK_IMPLIES(f->canary != nullptr, f->release != nullptr);
    CHECK(f->pinned ==
          f->side->pinned_count + (f->canary == nullptr ? 0 : f->canary->pinned_count));
    CHECK_IMPLIES(f->current != nullptr, digest_compare(&f->current->id, &f->side->id) == 0);
    CHECK(f->awake || rounds_may_rest(f));
}

static void check_node(const struct core *c, const struct node *n)
{
    uint64_t cpu = 0, memory = 0;
    uint32_t count = 0, stopping = 0;
    for (const struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        CHECK(i->node == n);
        cpu += i->cpu_released ? 0 : i->cpu_millis;
        CHECK_IMPLIES(i->cpu_released, !instance_works(i));
        memory += i->memory_bytes;
        count++;
        stopping += i->state == INSTANCE_STOPPING;
    }
    CHECK(cpu == fleet_node_use(n->placed).cpu_millis);
    CHECK(memory == fleet_node_use(n->placed).memory_bytes);
    CHECK_IMPLIES(node_ready(n) && cpu > n->cpu_millis, n->look.next != nullptr);
    CHECK(count == n->instances_count);
    CHECK(stopping == n->stopping);
    const struct catalog_node *known = catalog_node_find(&c->catalog, n->name);
    CHECK(n->admitted == (known != nullptr));
    CHECK(n->mode == catalog_node_mode(&c->catalog, n->name));
    CHECK_IMPLIES(c->leader && !n->lost, n->lease.next != nullptr);
    CHECK(n->drain.on == (n->mode == NODE_MODE_DRAINING) || n->look.next != nullptr);
}

static void check_nodes(const struct core *c)
{
    uint32_t instances = 0, admitted = 0, reported = 0, ready = 0;
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        check_node(c, n);
        instances += n->instances_count;
        admitted += n->admitted;
        reported += n->admitted && n->registered;
        ready += node_starts_cells(n);
    }
    CHECK(instances == HASH_COUNT(c->instances));
    CHECK(admitted == c->nodes_admitted);
    CHECK(reported == c->nodes_reported);
    CHECK(ready == fleet_totals(c->fleet).nodes);
    fleet_check(c->fleet);
}

static void count_calls(struct call_load *sum, const struct attempt *list)
{
    for (const struct attempt *a = list; a != nullptr; a = a->next) {
        sum->count += a->job == nullptr;
        sum->bytes += calls_bytes(a);
        sum->streams += stream_counts(&a->stream);
        CHECK(a->state == ATTEMPT_RUNNING || !stream_is_committed(&a->stream));
    }
}

static void check_namespace_calls(const struct namespace_state *n)
{
    struct call_load sum = {};
    for (const struct function_state *f = n->functions; f != nullptr; f = f->space_next) {
        struct call_load own = {};
        count_calls(&own, f->queue);
        for (const struct revision_state *s = f->sides; s != nullptr; s = s->next) {
            count_calls(&own, s->pinned);
        }
        for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
            count_calls(&own, i->attempts);
            count_calls(&own, i->named);
        }
        CHECK(f->space == n && own.count == f->calls.count && own.bytes == f->calls.bytes);
        sum.count += own.count;
        sum.bytes += own.bytes;
        sum.streams += own.streams;
    }
    CHECK(sum.count == n->calls.count && sum.bytes == n->calls.bytes);
    CHECK(sum.streams == n->calls.streams);
}

static void check_calls(const struct core *c)
{
    uint64_t calls = 0, bytes = 0;
    for (const struct attempt *k = c->attempts; k != nullptr; k = k->hh.next) {
        calls += k->job == nullptr;
        bytes += calls_bytes(k);
    }
    CHECK(calls == c->calls.count && bytes == c->calls.bytes);
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        check_namespace_calls(n);
        calls -= n->calls.count;
        bytes -= n->calls.bytes;
    }
    CHECK(calls == 0 && bytes == 0);
}

static bool load_is_zero(const struct work_load *l)
{
    return l->requests == 0 && l->queuing == 0 && l->bytes == 0 && l->file_bytes == 0;
}

static uint32_t readings_of(const struct reading *list, const struct namespace_state *n)
{
    uint32_t count = 0;
    for (const struct reading *r = list; r != nullptr; r = r->next) {
        count += r->space == n;
    }
    return count;
}

/* What the namespaces hold adds up, and nothing remains once the last proposal has ended. */
static void check_namespaces(const struct core *c)
{
    struct work_load rest = c->pending;
    uint64_t holders = 0, waiters = 0;
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        CHECK(n->readings == readings_of(c->readings, n) + readings_of(c->readings_sent, n));
        CHECK_IMPLIES(c->proposals == nullptr, load_is_zero(&n->pending));
        rest.requests -= n->pending.requests;
        rest.queuing -= n->pending.queuing;
        rest.bytes -= n->pending.bytes;
        rest.file_bytes -= n->pending.file_bytes;
        holders += n->holders - output_queue_count(n->outputs);
    }
    CHECK(load_is_zero(&rest));
    CHECK(c->pending.queuing == c->tenants_queuing.count);
    CHECK_IMPLIES(c->proposals == nullptr, c->work_pending.count == 0);
    for (const struct function_state *f = c->functions; f != nullptr; f = function_state_next(f)) {
        holders--;
    }
    CHECK_IMPLIES(c->proposals == nullptr, holders == c->readings_count);
    for (const struct job_namespace *n = c->catalog.jobs.namespaces; n != nullptr; n = n->hh.next) {
        CHECK(n->waiters <= c->waiters_count);
        waiters += n->waiters;
    }
    CHECK(waiters == c->waiters_count && waiters == HASH_COUNT(c->waiters));
}

void core_check(const struct core *c)
{
    for (const struct function_state *f = c->functions; f != nullptr; f = function_state_next(f)) {
        check_function(f);
    }
    check_nodes(c);
    fair_share_check(c);
    claims_check(c);
    check_calls(c);
    check_namespaces(c);
    jobs_check(&c->catalog.jobs);
    for (const struct attempt *w = c->attempts; w != nullptr; w = w->hh.next) {
        CHECK_IMPLIES(w->job != nullptr, w->job->running == w && w->state == ATTEMPT_RUNNING);
    }
}
