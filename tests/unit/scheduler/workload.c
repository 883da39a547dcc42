#include "tests/unit/scheduler/workload.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

enum { STEP_MS = 50, EVENTS_MAX = 256 };

static uint32_t or_else(uint32_t value, uint32_t otherwise)
{
    return value != 0 ? value : otherwise;
}

static void forget(struct world *w)
{
    forget_lines(w);
    w->instances.count = w->invocations.count = 0;
}

static void apply(struct workload *l, struct command cmd)
{
    cmd.by = "";
    cmd.time_ms = l->world->now.unix_ms;
    assert_int_equal(world_apply(l->world, &cmd).code, STATUS_OK);
}

int workload_setup(void **state)
{
    struct workload *l = mem_must(mem_zalloc(1, sizeof *l));
    void *world = nullptr;
    (void)world_setup_led(&world);
    l->world = world;
    l->revisions = 1;
    *state = l;
    return 0;
}

int workload_teardown(void **state)
{
    struct workload *l = *state;
    void *world = l->world;
    mem_free(l);
    return world_teardown(&world);
}

void workload_deploy(struct workload *l, const struct load *load)
{
    struct function_spec *spec = &l->world->spec;
    spec->cpu_millis = load->cpu;
    spec->memory_bytes = or_else(load->memory, 1);
    spec->priority = load->priority;
    spec->scale_min = load->min;
    spec->scale_max = or_else(load->max, 100);
    spec->concurrency = or_else(load->concurrency, 1);
    spec->idle_ms = or_else(load->idle_ms, 60000);
    spec->rate_milli = load->rate_milli;
    spec->queue_max = 1000;
    spec->timeout_ms = LONG_MS;
    world_deploy(l->world, load->name, ++l->revisions);
}

struct load *workload_add(struct workload *l, struct load load)
{
    struct name space;
    qname_namespace(load.name, &space);
    if (!access_has_namespace(&core_catalog(l->world->core)->access, space.text)) {
        apply(l, (struct command){.type = COMMAND_NAMESPACE_PUT,
                                  .command_namespace_put = {.name = space.text, .owner = "one"}});
    }
    assert_true(l->count < WORKLOAD_FUNCTIONS_MAX);
    l->loads[l->count] = load;
    workload_deploy(l, &load);
    return &l->loads[l->count++];
}

void workload_set(struct workload *l, const char *key, const char *value)
{
    forget(l->world);
    user_admin(l->world, 1, "setting.set", key, "value", value);
    assert_non_null(strstr(l->world->text, "u1 reply 1 OK"));
}

void workload_call(struct workload *l, const struct load *load)
{
    user_call(l->world, 1, ++l->requests, load->name, "", load->timeout_ms);
}

void workload_spawn(struct workload *l, const struct load *load)
{
    user_spawn(l->world, load->user != 0 ? load->user : 1, ++l->requests,
               &(struct spawn){.function = load->name});
    l->world->invocations.count = 0;
}

static struct function_state *state_of(const struct workload *l, const struct load *load)
{
    return function_state_find(l->world->core, load->name);
}

/* ---- Agents ---- */

struct events {
    struct message messages[EVENTS_MAX];
    struct instance_report reports[EVENTS_MAX];
    uint64_t peers[EVENTS_MAX];
    size_t count;
};

static struct message *event_add(struct events *e, const struct instance *i, enum message_type type)
{
    assert_true(e->count < EVENTS_MAX);
    e->peers[e->count] = i->node->peer;
    e->messages[e->count] = (struct message){.type = type, .term = WORLD_TERM};
    return &e->messages[e->count++];
}

static void instance_step(struct events *e, struct load *load, const struct instance *i)
{
    const bool starting = i->state == INSTANCE_STARTING, fails = starting && load->broken;
    struct message *m = event_add(e, i, MESSAGE_INSTANCE_EVENT);
    struct instance_report *r = &e->reports[e->count - 1];
    *r = (struct instance_report){.instance = i->id,
                                  .function = load->name,
                                  .state = starting && !fails ? INSTANCE_READY : INSTANCE_ENDED,
                                  .concurrency = i->concurrency,
                                  .startup_us = load->start_ms * UINT64_C(1000),
                                  .message = ""};
    m->instance_event = (struct instance_event){.report = r, .code = fails ? STATUS_FAILED : 0};
    load->starts += starting;
}

static void attempt_end(struct events *e, const struct attempt *a)
{
    event_add(e, a->instance, MESSAGE_RESULT)->result =
        (struct result){.invocation = a->id,
                        .attempt = a->attempt,
                        .attempt_term = a->attempt_term,
                        .durable = a->job != nullptr,
                        .instance = a->instance->id,
                        .message = ""};
}

static void agents_step(struct workload *l, struct load *load)
{
    static struct events e;
    struct world *w = l->world;
    uint32_t endless = load->long_attempts;
    e.count = 0;
    for (const struct instance *i = state_of(l, load)->instances; i != nullptr; i = i->next) {
        if (i->state != INSTANCE_READY) {
            instance_step(&e, load, i);
            continue;
        }
        for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
            if (a->job != nullptr && endless > 0) {
                endless--;
            } else if (w->now.mono_us - a->sent_us >= or_else(load->ms, 300) * UINT64_C(1000)) {
                attempt_end(&e, a);
                load->done++;
            }
        }
    }
    for (size_t k = 0; k < e.count; k++) {
        core_receive(w->core, w->now, e.peers[k], &e.messages[k]);
        world_commit(w);
    }
}

void workload_run(struct workload *l, uint64_t ms)
{
    for (const uint64_t end_ms = l->passed_ms + ms; l->passed_ms < end_ms;
         l->passed_ms += STEP_MS) {
        for (struct load *load = l->loads; load < l->loads + l->count; load++) {
            forget(l->world);
            agents_step(l, load);
            for (uint64_t n = state_of(l, load)->jobs->queued; n < load->backlog; n++) {
                workload_spawn(l, load);
            }
            if (load->call_every_ms != 0 && l->passed_ms % load->call_every_ms == 0) {
                workload_call(l, load);
            }
        }
        world_run(l->world, STEP_MS);
    }
    forget(l->world);
}

uint32_t workload_held(const struct workload *l, const struct load *load)
{
    uint32_t count = 0;
    for (const struct instance *i = state_of(l, load)->instances; i != nullptr; i = i->next) {
        count += i->state != INSTANCE_STOPPING;
    }
    return count;
}

uint64_t workload_interrupted(const struct workload *l)
{
    return core_stats(l->world->core).attempts_preempted;
}
