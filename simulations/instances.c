#include "simulations/instances.h"

#include "common/hash.h"
#include "proto/part_list.h"
#include "simulations/canaries.h"
#include "simulations/errands.h"
#include "simulations/handlers.h"
#include "simulations/ledger.h"
#include "simulations/manifests.h"
#include "simulations/owners.h"
#include "simulations/pool_checks.h"
#include "simulations/server_checks.h"
#include "simulations/streamers.h"
#include "simulations/tree_checks.h"
#include "simulations/writers.h"

#include <string.h>

/* of a thousand, while the world is not calm */
enum { START_REFUSED = 20, INVOKE_REFUSED = 5, DEAF = 200, HANGS_ON_FAILED_GPU = 300 };
enum { HURRIED_US = 20000 };

static bool wild(const struct sim_agent *a)
{
    return world_has(a->world, FEATURE_BAD_INSTANCES) && !a->world->calm;
}

/* After the load, drawn functions start and run quickly, so that the run can end. */
static bool is_hurried(const struct instance_run *i)
{
    return i->function->drawn != nullptr && i->agent->world->clients->stopped;
}

static bool happens(struct sim_agent *a, uint32_t permille)
{
    return wild(a) && world_chance(a->world, permille);
}

struct instance_run *instance_run_find(struct sim_agent *a, struct id128 id)
{
    struct instance_run *i;
    for (i = a->instances; i != nullptr; i = i->next) {
        if (!i->gone && id_compare(i->id, id) == 0) {
            return i;
        }
    }
    return nullptr;
}

static void runs_drop(struct instance_run *i)
{
    struct run *r, *next;
    DL_FOREACH_SAFE(i->runs, r, next) {
        handler_end(r);
        DL_DELETE(i->runs, r);
        DL_APPEND(i->agent->ended_runs, r);
        r->owner = nullptr;
    }
    i->running = 0;
}

void instance_end(struct instance_run *i, enum status_code code, const char *message)
{
    struct sim_agent *a = i->agent;
    if (i->gone) {
        return;
    }
    world_trace(a->world, "%s instance %08x %s ended: %s", a->name, world_short(i->id),
                i->function->name, message);
    i->gone = true;
    i->ended_us = world_now(a->world);
    if (a->world->bug != SIMULATION_BUG_ZOMBIE || a->lost) {
        a->memory_used -= i->memory_bytes;
    }
    runs_drop(i);
    agent_instance_ended(a, i, code, message);
}

/* ---- Starting ---- */

bool instance_is_broken(const struct instance_run *i)
{
    struct digest broken = function_revision(i->function, VERSION_BROKEN);
    return digest_compare(&i->revision, &broken) == 0 || i->canary == CANARY_BROKEN;
}

static void on_started(struct world *w, void *data, uint64_t)
{
    struct instance_run *i = data;
    struct sim_agent *a = i->agent;
    if (i->gone) {
        return;
    }
    if (instance_is_broken(i) && w->bug != SIMULATION_BUG_READY_LIE) {
        instance_end(i, STATUS_CRASHED, "exit code 3");
        return;
    }
    if (happens(a, i->function->start_fails) || gpu_faults_have_hit(i)) {
        instance_end(i, STATUS_CRASHED, "exit code 1");
        return;
    }
    if (happens(a, i->function->start_hangs)) {
        return;
    }
    i->ready = true;
    i->startup_us = world_now(w) - i->began_us;
    world_trace(w, "%s instance %08x %s ready", a->name, world_short(i->id), i->function->name);
    agent_instance_ready(a, i);
}

/* Ignores the tries that were reported after until_us. */
static bool needs_cpu(const struct instance_run *i, uint64_t until_us)
{
    const struct run *r = i->runs;
    while (r != nullptr &&
           (r->finished || handler_callee(r) != nullptr || r->reported_us > until_us)) {
        r = r->next;
    }
    return !i->gone &&
           (r != nullptr || !id_is_zero(i->held.invocation) || (!i->ready && !i->stopping));
}

bool instance_needs_cpu(const struct instance_run *i)
{
    return needs_cpu(i, UINT64_MAX);
}

static uint32_t cpu_sum(const struct sim_agent *a, uint64_t until_us)
{
    uint32_t cpu_millis = 0;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        cpu_millis += needs_cpu(i, until_us) ? i->cpu_millis : 0;
    }
    return cpu_millis;
}

uint32_t instances_cpu(const struct sim_agent *a)
{
    return cpu_sum(a, UINT64_MAX);
}

uint32_t instances_cpu_heard(const struct sim_agent *a)
{
    return cpu_sum(a, a->endpoint->peer_heard_us - 1);
}

void instances_reported(struct sim_agent *a)
{
    for (struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        for (struct run *r = i->runs; r != nullptr; r = r->next) {
            r->reported_us = r->reported_us == UINT64_MAX ? world_now(a->world) : r->reported_us;
        }
    }
}

/* Instances that wake may overbook the CPU, but a start may not. */
static void check_capacity(const struct sim_agent *a)
{
    if (instances_cpu_heard(a) > a->cpu_millis || a->memory_used > a->memory_bytes) {
        world_fail(a->world, "%s is over its capacity: %u of %u millis, %llu of %llu bytes",
                   a->name, instances_cpu(a), a->cpu_millis, (unsigned long long)a->memory_used,
                   (unsigned long long)a->memory_bytes);
    }
}

struct status instance_begin(struct sim_agent *a, const struct start *s, struct errmsg *msg)
{
    struct world *w = a->world;
    if (happens(a, START_REFUSED)) {
        return status_fail(msg, STATUS_IO, "no space left on device");
    }
    const struct function *f = function_find(w, s->spec->name);
    CHECK(f != nullptr);
    struct instance_run *i = mem_must(mem_zalloc(1, sizeof *i));
    *i = (struct instance_run){.agent = a,
                               .id = s->instance,
                               .revision = s->revision,
                               .function = f,
                               .canary = canary_kind_of(function_canary_version(f, &s->revision)),
                               .versions = manifests_versions(w, f, &s->revision),
                               .cpu_millis = s->spec->cpu_millis,
                               .concurrency = s->spec->concurrency,
                               .memory_bytes = s->spec->memory_bytes,
                               .timeout_ms = s->spec->timeout_ms,
                               .hold = s->hold,
                               .gpus = agent_gpus_named(a, s),
                               .began_us = world_now(w)};
    DL_APPEND(a->instances, i);
    a->memory_used += i->memory_bytes;
    check_capacity(a);
    world_trace(w, "%s instance %08x %s starts, of versions %x", a->name, world_short(i->id),
                f->name, i->versions);
    tree_checks_instance_began(w, i);
    const uint64_t start_ms = world_between(w, f->start_ms_min, f->start_ms_max);
    world_after(w, is_hurried(i) ? HURRIED_US : start_ms * MS_US, on_started, i, 0);
    return status_ok();
}

/* ---- Stopping ---- */

static void on_stopped(struct world *, void *data, uint64_t killed)
{
    instance_end(data, killed != 0 ? STATUS_CRASHED : STATUS_OK,
                 killed != 0 ? "killed by signal 9" : "exit code 0");
}

void instance_stop(struct sim_agent *a, struct id128 id, bool kill)
{
    struct instance_run *i = instance_run_find(a, id);
    if (i == nullptr) {
        return; /* its end is on its way to the core, or came before */
    }
    if (!i->ready && !i->stopping) {
        server_checks_start_stopped(a->world, i);
    }
    pool_checks_stopping(a->world, i);
    i->stopping = true;
    if (!kill && happens(a, DEAF)) {
        return;
    }
    uint64_t delay_us =
        kill ? world_between(a->world, 100, 5000) : world_between(a->world, 500, 300000);
    world_after(a->world, delay_us, on_stopped, i, kill ? 1 : 0);
}

/* ---- Running ---- */

static void on_read(struct world *w, void *data, uint64_t arg);

const struct function *run_function(const struct run *r)
{
    return r->errand != nullptr ? r->errand->function : r->call->function;
}

const struct kin *run_kin(const struct run *r)
{
    return r->errand != nullptr ? &r->errand->kin : &r->call->kin;
}

const struct run *run_root(const struct run *r)
{
    while (run_kin(r)->parent != nullptr) {
        r = run_kin(r)->parent;
    }
    return r;
}

void run_finish(struct run *r, enum status_code code)
{
    struct instance_run *i = r->owner;
    CHECK(!r->finished);
    handler_end(r);
    r->finished = true;
    r->code = code;
    i->running--;
    struct world *w = i->agent->world;
    i->returned_us = world_now(w);
    i->failures = code != STATUS_OK ? i->failures + 1 : 0;
    if (r->errand != nullptr) {
        errand_executed(w->errands, r);
    } else {
        clients_executed(r->call, r->hop, code, r->output);
        r->call->versions = r->versions;
        r->call->has_reason = r->has_reason;
    }
    on_read(w, r, 0);
}

/* Whether the handler of a drawn function fails for its code, or for its input. */
static bool is_bad(const struct run *r)
{
    const struct instance_run *i = r->owner;
    struct world *w = i->agent->world;
    if (i->function->drawn == nullptr || is_hurried(i)) {
        return false;
    }
    if (i->canary == CANARY_FAILING) {
        manifests_failed(w, i);
    }
    return i->canary == CANARY_FAILING || ledger_record(w, i->function)->failing ||
           (r->contract != 0 && i->function->tree.member && r->contract != manifests_contract(i));
}

static void on_finished(struct world *w, void *data, uint64_t)
{
    struct run *r = data;
    if (r->owner == nullptr || r->finished || r->handler != nullptr) {
        return;
    }
    if (writers_paused(r->owner) || (r->call != nullptr && !streamers_send(r, r->call->items))) {
        world_after(w, world_between(w, 1, 20) * MS_US, on_finished, r, 0);
        return;
    }
    struct sim_agent *a = r->owner->agent;
    const struct function *f = r->owner->function;
    if (happens(a, f->crashes) || instance_is_broken(r->owner)) {
        instance_end(r->owner, STATUS_CRASHED, "killed by signal 11");
        return;
    }
    const bool lacks_gpu = gpu_faults_have_hit(r->owner);
    if (happens(a, f->hangs) || (lacks_gpu && world_chance(w, HANGS_ON_FAILED_GPU))) {
        r->hangs = true;
        return;
    }
    r->has_reason = is_bad(r);
    if (happens(a, f->fails) || r->has_reason || lacks_gpu ||
        (r->owner->canary == CANARY_FAILING && f->drawn == nullptr)) {
        run_finish(r, STATUS_FAILED);
    } else if (!handler_begin(r)) {
        run_finish(r, STATUS_OK);
    }
}

/* A handler that streams sends its items at even intervals, and the last one when it returns. */
static void on_item_due(struct world *w, void *data, uint64_t interval_us)
{
    struct run *r = data;
    if (r->owner != nullptr && !r->finished && r->items_sent + 1 < r->call->items) {
        (void)streamers_send(r, r->items_sent + 1);
        world_after(w, interval_us, on_item_due, r, interval_us);
    }
}

static void run_plan(struct run *r)
{
    struct world *w = r->owner->agent->world;
    const struct function *f = r->owner->function;
    uint64_t run_us = writers_attempt_begins(r, world_between(w, f->run_us_min, f->run_us_max));
    if (is_hurried(r->owner)) {
        run_us = HURRIED_US;
    } else if (r->call != nullptr && r->call->stays_open) {
        run_us = f->timeout_ms * MS_US + SECOND_US;
    } else if (r->errand != nullptr && r->errand->run_us != 0) {
        run_us = r->errand->run_us;
    }
    if (r->call != nullptr && f->streams) {
        world_after(w, 1, on_item_due, r, 1 + run_us / r->call->items);
    }
    world_after(w, run_us, on_finished, r, 0);
}

/* The agent reads the result from the instance's socket. */
static void on_read(struct world *w, void *data, uint64_t)
{
    struct run *r = data;
    struct instance_run *i = r->owner;
    if (i == nullptr || !r->finished || i->agent->core == nullptr) {
        return;
    }
    if (agent_paused(i->agent)) {
        world_at(w, i->agent->endpoint->paused_until_us, on_read, r, 0);
        return;
    }
    DL_DELETE(i->runs, r);
    DL_APPEND(i->agent->ended_runs, r);
    r->owner = nullptr;
    uint8_t wrong[OUTPUT_BYTES] = {};
    bool swapped = world_bug(w, SIMULATION_BUG_FALSE_OUTPUT, 50);
    const bool large = r->code == STATUS_OK && r->errand != nullptr && r->errand->large;
    const struct result result = {
        .invocation = r->invocation,
        .attempt = r->attempt,
        .instance = i->id,
        .attempt_term = r->attempt_term,
        .durable = r->errand != nullptr,
        .code = (uint32_t)r->code,
        .offset = r->flow.offset,
        .message = r->code == STATUS_OK          ? ""
                   : r->has_reason               ? HANDLER_ERROR
                   : i->canary == CANARY_FAILING ? CANARY_ERROR
                                                 : "the handler raised an error",
        .upload_bytes = large ? errand_large_bytes(r->errand, true) : 0,
        .output = r->code == STATUS_OK && !large
                      ? bytes_of(swapped ? wrong : r->output, OUTPUT_BYTES)
                      : bytes_of(nullptr, 0)};
    CHECK(agent_result(i->agent, &result));
}

/* An attempt that runs already under another leader's term must have been adopted, not sent
 * again. */
static void check_fenced(const struct sim_agent *a, const struct invoke *m)
{
    const struct instance_run *i;
    const struct run *r;
    for (i = a->instances; i != nullptr; i = i->next) {
        for (r = i->runs; r != nullptr; r = r->next) {
            if (!i->gone && id_compare(r->invocation, m->invocation) == 0 &&
                r->attempt == m->attempt) {
                world_fail(a->world, "attempt %u of %08x runs on %s under terms %llu and %llu",
                           m->attempt, world_short(m->invocation), a->name,
                           (unsigned long long)r->attempt_term, (unsigned long long)a->sender_term);
            }
        }
    }
}

/* Where nothing fails, what really runs at once keeps to the function's limit. */
static void check_limit(struct world *w, const struct function *f)
{
    uint32_t running = 0;
    for (uint32_t n = 0; n < w->agents->count && w->all_must_succeed; n++) {
        const struct instance_run *i;
        const struct run *r;
        for (i = w->agents->each[n].instances; i != nullptr; i = i->next) {
            for (r = i->function == f ? i->runs : nullptr; r != nullptr; r = r->next) {
                running += r->errand != nullptr && !r->finished;
            }
        }
    }
    if (f->running_max != 0 && running > f->running_max) {
        world_fail(w, "%u attempts of %s run at once, %u may", running, f->name, f->running_max);
    }
}

/* NULL: nobody sent that; the world has failed. */
static struct run *run_new(struct sim_agent *a, struct instance_run *i, const struct invoke *m)
{
    struct world *w = a->world;
    struct run run = {.owner = i,
                      .invocation = m->invocation,
                      .attempt = m->attempt,
                      .attempt_term = a->sender_term,
                      .routed = m->key != 0,
                      .reported_us = m->key != 0 && !m->assigned ? UINT64_MAX : 0,
                      .versions = manifests_versions(w, i->function, &i->revision),
                      .began_us = world_now(w),
                      .deadline_us = world_now(w) + (uint64_t)m->timeout_ms * MS_US};
    if (errands_own(m->payload) || payload_is_large(m->payload_bytes)) {
        check_fenced(a, m);
        run.errand = errand_executes(w->errands, m, a->sender_term, a->number);
        if (m->payload.size == PAYLOAD_HEAD_BYTES + sizeof run.contract) {
            memcpy(&run.contract, m->payload.data + PAYLOAD_HEAD_BYTES, sizeof run.contract);
        }
    } else {
        run.call = clients_executes(w->clients, m->payload, &run.hop);
    }
    if (run.errand == nullptr && run.call == nullptr) {
        return nullptr;
    }
    struct run *r = mem_must(mem_zalloc(1, sizeof *r));
    *r = run;
    return r;
}

struct status instance_invoke(struct sim_agent *a, const struct invoke *m, struct errmsg *msg)
{
    struct world *w = a->world;
    struct instance_run *i = instance_run_find(a, m->instance);
    if (i == nullptr || !i->ready || i->stopping || happens(a, INVOKE_REFUSED)) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the instance does not take it");
    }
    if (world_has(w, FEATURE_HOLDS) && owners_invoke(i, m)) {
        return status_ok();
    }
    if (i->excluded) {
        world_fail(w, "%s instance %08x gets an invocation after the restart of %s", a->name,
                   world_short(i->id), i->function->name);
    }
    if (i->running >= i->concurrency) {
        world_fail(w, "%s instance %08x runs more than its concurrency %u", a->name,
                   world_short(i->id), i->concurrency);
    }
    struct run *r = run_new(a, i, m);
    if (r == nullptr) {
        return status_fail(msg, STATUS_INVALID, "unknown payload");
    }
    if (r->call != nullptr) {
        server_checks_dispatched(w, i, r->routed && !m->assigned);
    }
    DL_APPEND(i->runs, r);
    i->running++;
    i->invoked_us = world_now(w);
    world_trace(w, "%s instance %08x runs %08x, %s %llu", a->name, world_short(i->id),
                world_short(r->invocation), r->errand != nullptr ? "errand" : "call",
                (unsigned long long)(r->errand != nullptr ? r->errand->number : r->call->number));
    if (r->errand != nullptr) {
        check_limit(w, i->function);
        tree_checks_attempt_began(w, r);
    }
    run_plan(r);
    return status_ok();
}

static void on_canceled(struct world *, void *data, uint64_t)
{
    struct run *r = data;
    if (r->owner != nullptr && !r->finished && !writers_paused(r->owner)) {
        run_finish(r, STATUS_FAILED);
    }
}

void instance_cancel(struct sim_agent *a, struct id128 id, struct id128 invocation,
                     uint32_t attempt)
{
    struct instance_run *i = instance_run_find(a, id);
    struct run *r;
    if (i == nullptr) {
        return;
    }
    const bool deaf = happens(a, DEAF);
    DL_FOREACH(i->runs, r) {
        if (id_compare(r->invocation, invocation) != 0 || r->attempt != attempt || r->finished) {
            continue;
        }
        r->hangs = r->hangs || deaf; /* A stream then waits for credit that never comes. */
        if (!deaf) {
            world_after(a->world, world_between(a->world, 100, 50000), on_canceled, r, 0);
        }
    }
}

/* An agent gives a call the timeout of its function, even if the caller's is shorter. */
static uint64_t hang_end_us(const struct run *r)
{
    const uint64_t spared_us = r->call != nullptr ? r->began_us + r->owner->timeout_ms * MS_US : 0;
    return spared_us > r->deadline_us ? spared_us : r->deadline_us;
}

bool instances_hang(const struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != nullptr;
             i = i->next) {
            for (const struct run *r = i->runs; r != nullptr; r = r->next) {
                if (r->hangs && !r->finished && world_now(w) < hang_end_us(r)) {
                    return true;
                }
            }
        }
    }
    return false;
}

/* ---- The machine ---- */

void instances_resume(struct sim_agent *a)
{
    struct instance_run *i;
    struct run *r;
    for (i = a->instances; i != nullptr; i = i->next) {
        DL_FOREACH(i->runs, r) {
            handler_resume(r);
            if (r->finished) {
                world_after(a->world, world_between(a->world, 1000, 20000), on_read, r, 0);
            }
        }
    }
}

void instances_return(struct sim_agent *a)
{
    for (struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        for (struct run *r = i->runs; r != nullptr; r = r->next) {
            world_after(a->world, world_below(a->world, SECOND_US), on_finished, r, 0);
        }
    }
}

void instances_free(struct sim_agent *a)
{
    struct instance_run *i, *next;
    struct run *r, *next_run;
    DL_FOREACH_SAFE(a->instances, i, next) {
        DL_CONCAT(a->ended_runs, i->runs);
        mem_free(i);
    }
    DL_FOREACH_SAFE(a->ended_runs, r, next_run) {
        mem_free(r->handler);
        mem_free(r);
    }
}
