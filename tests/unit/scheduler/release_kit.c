#include "tests/unit/scheduler/release_kit.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { EVENTS_MAX = 1024, REPORTS_MAX = 64 };

static void forget(struct world *w)
{
    forget_lines(w);
    w->instances.count = w->invocations.count = 0;
}

static struct function_state *state_of(const struct kit *k)
{
    return function_state_find(k->world->core, "f");
}

void kit_apply(struct kit *k, struct command cmd, enum status_code expected)
{
    cmd.by = cmd.by == nullptr ? "user/alice" : cmd.by;
    cmd.time_ms = k->world->now.unix_ms;
    assert_int_equal(world_apply(k->world, &cmd).code, expected);
}

int kit_setup(void **state)
{
    struct kit *k = mem_must(mem_zalloc(1, sizeof *k));
    void *world = nullptr;
    (void)world_setup(&world);
    struct world *w = k->world = world;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_up(w, 1);
    w->unnamed = true;
    w->spec.memory_bytes = 1;
    w->spec.cpu_millis = 25;
    w->spec.scale_max = 16;
    w->spec.queue_max = 1000;
    w->spec.idle_ms = 60000;
    assert_int_equal(kit_deploy(k, 1, nullptr, false).code, STATUS_OK);
    *state = k;
    return 0;
}

int kit_teardown(void **state)
{
    struct kit *k = *state;
    void *world = k->world;
    forget(k->world);
    mem_free(k);
    return world_teardown(&world);
}

struct status kit_deploy(struct kit *k, unsigned revision, const uint32_t *steps, bool hold)
{
    struct release_step all[RELEASE_STEPS_MAX + 1];
    size_t count = 0;
    for (; steps != nullptr && (count == 0 || steps[count] != 0); count++) {
        all[count].weight = steps[count];
    }
    k->world->spec.name = "f";
    const struct command cmd = {.type = COMMAND_DEPLOY,
                                .by = "user/alice",
                                .time_ms = k->world->now.unix_ms,
                                .command_deploy = {.spec = &k->world->spec,
                                                   .revision = world_revision(revision),
                                                   .steps = all,
                                                   .steps_count = count,
                                                   .hold = hold}};
    return world_apply(k->world, &cmd);
}

void kit_release(struct kit *k, unsigned revision, bool hold)
{
    assert_int_equal(kit_deploy(k, revision, (const uint32_t[]){100, 500, 0}, hold).code,
                     STATUS_OK);
}

void kit_call(struct kit *k, const char *revision)
{
    const struct message m = {.type = MESSAGE_CALL,
                              .request = ++k->requests,
                              .call = {.function = "f",
                                       .timeout_ms = k->timeout_ms,
                                       .kind = k->http ? ITEM_KIND_HTTP : ITEM_KIND_NONE,
                                       .stream = k->http ? STREAM_ALL : STREAM_OFF,
                                       .revision = revision}};
    core_receive(k->world->core, k->world->now, 1, &m);
}

void kit_admin(struct kit *k, const char *action, const char *key, const char *value)
{
    forget_lines(k->world);
    user_admin(k->world, 1, action, "f", key, value);
}

struct kit *kit_serving(void **state, unsigned revision, uint32_t callers)
{
    struct kit *k = *state;
    assert_int_equal(kit_deploy(k, revision, nullptr, false).code, STATUS_OK);
    k->callers = callers;
    kit_run(k, 1000);
    return k;
}

/* ---- Agents ---- */

static struct {
    struct message messages[EVENTS_MAX];
    struct instance_report reports[EVENTS_MAX];
    uint64_t peers[EVENTS_MAX];
    size_t count;
} events;

static struct message *event_add(const struct instance *i, enum message_type type)
{
    assert_true(events.count < EVENTS_MAX);
    events.peers[events.count] = i->node->peer;
    events.messages[events.count] = (struct message){.type = type, .term = WORLD_TERM};
    return &events.messages[events.count++];
}

static struct instance_report report_of(const struct instance *i, uint32_t state)
{
    return (struct instance_report){.instance = i->id,
                                    .revision = i->side->id,
                                    .function = "f",
                                    .state = state,
                                    .concurrency = i->concurrency,
                                    .inflight = i->inflight,
                                    .cpu_millis = i->cpu_millis,
                                    .memory_bytes = i->memory_bytes,
                                    .message = ""};
}

static void instance_step(struct character *ch, const struct instance *i)
{
    const bool starting = i->state == INSTANCE_STARTING;
    const bool fails = starting ? ch->broken || ch->refused : i->state == INSTANCE_READY;
    struct message *m = event_add(i, MESSAGE_INSTANCE_EVENT);
    struct instance_report *r = &events.reports[events.count - 1];
    *r = report_of(i, starting && !fails ? INSTANCE_READY : INSTANCE_ENDED);
    r->message = fails ? "exit code 3: no database" : "";
    const enum status_code code = ch->refused ? STATUS_LIMIT : STATUS_CRASHED;
    m->instance_event = (struct instance_event){.report = r, .code = fails ? code : STATUS_OK};
    ch->starts += starting;
}

static void attempt_step(struct kit *k, struct character *ch, const struct attempt *a)
{
    const uint64_t age_us = k->world->now.mono_us - a->sent_us;
    ch->sent += age_us <= KIT_STEP_MS * 1000;
    if (ch->hangs || age_us < ch->ms * UINT64_C(1000)) {
        return;
    }
    ch->ended++;
    k->seed = k->seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    const bool fails = (ch->fails_every != 0 && ch->ended % ch->fails_every == 0) ||
                       (k->seed >> 33) % 1000 < ch->fails_milli;
    ch->failed += fails;
    event_add(a->instance, MESSAGE_RESULT)->result = (struct result){
        .invocation = a->id,
        .attempt = a->attempt,
        .attempt_term = a->attempt_term,
        .durable = a->job != nullptr,
        .instance = a->instance->id,
        .code = !fails                  ? STATUS_OK
                : ch->code != STATUS_OK ? ch->code
                                        : STATUS_FAILED,
        .output = bytes_of(ch->output, ch->output == nullptr ? 0 : strlen(ch->output)),
        .message = fails ? "KeyError: 'id'" : ""};
}

static void agents_step(struct kit *k)
{
    struct world *w = k->world;
    uint32_t ready = 0;
    events.count = 0;
    for (const struct instance *i = state_of(k)->instances; i != nullptr; i = i->next) {
        struct character *ch = &k->revisions[i->side->id.v[0]];
        ready += i->state == INSTANCE_READY;
        if (i->state != INSTANCE_READY || ch->exits) {
            instance_step(ch, i);
            continue;
        }
        for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
            attempt_step(k, ch, a);
        }
        for (const struct foreign *n = i->foreigners; n != nullptr; n = n->next) {
            event_add(i, MESSAGE_RESULT)->result = (struct result){.invocation = n->invocation,
                                                                   .attempt = n->attempt,
                                                                   .instance = i->id,
                                                                   .code = STATUS_CANCELED,
                                                                   .message = ""};
        }
    }
    k->ready_min = ready < k->ready_min ? ready : k->ready_min;
    k->slots_max = state_of(k)->slots > k->slots_max ? state_of(k)->slots : k->slots_max;
    for (size_t n = 0; n < events.count; n++) {
        w->instances.count = w->invocations.count = 0;
        core_receive(w->core, w->now, events.peers[n], &events.messages[n]);
    }
}

/* Attempts begin only between two steps of the agents, so that each is counted once. */
void kit_run(struct kit *k, uint64_t ms)
{
    struct world *w = k->world;
    for (const uint64_t end_ms = k->passed_ms + ms; k->passed_ms < end_ms;
         k->passed_ms += KIT_STEP_MS) {
        w->hold = k->lag_ms != 0 && k->passed_ms % k->lag_ms != 0;
        forget(w);
        for (uint64_t n = state_of(k)->calls.count; n < k->callers; n++) {
            kit_call(k, nullptr);
        }
        for (uint64_t n = state_of(k)->jobs->queued; n < k->backlog; n++) {
            user_spawn(w, 1, ++k->requests, &(struct spawn){.function = "f"});
            w->invocations.count = 0;
        }
        w->now.mono_us += KIT_STEP_MS * 1000;
        w->now.unix_ms += KIT_STEP_MS;
        agents_step(k);
        for (unsigned n = 1; n <= WORLD_AGENTS_MAX; n++) {
            if (w->alive[n]) {
                agent_heartbeat(w, n, 0);
            }
        }
        world_tick(w, 0);
        w->hold = false;
    }
    core_check(w->core);
}

void kit_run_until(struct kit *k, enum release_state state, uint32_t step, uint64_t limit_ms)
{
    const uint64_t end_ms = k->passed_ms + limit_ms;
    while (kit_record(k)->state != state || kit_record(k)->step != step) {
        if (k->passed_ms >= end_ms || !release_is_open(kit_record(k))) {
            fail_msg("the release is %s at step %u after %u ms: %s",
                     release_state_name(kit_record(k)), kit_record(k)->step,
                     (unsigned)(k->passed_ms + limit_ms - end_ms), kit_record(k)->reason);
        }
        kit_run(k, KIT_STEP_MS);
    }
}

void kit_change_leader(struct kit *k)
{
    static struct instance_report instances[REPORTS_MAX];
    static struct attempt_report attempts[EVENTS_MAX];
    struct node_register r = {.instances = instances, .attempts = attempts};
    for (const struct instance *i = state_of(k)->instances; i != nullptr; i = i->next) {
        assert_true(r.instances_count < REPORTS_MAX);
        instances[r.instances_count++] = report_of(i, i->state);
        for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
            attempts[r.attempts_count++] = (struct attempt_report){.invocation = a->id,
                                                                   .attempt = a->attempt,
                                                                   .instance = i->id,
                                                                   .attempt_term = a->attempt_term,
                                                                   .durable = a->job != nullptr};
        }
    }
    forget(k->world);
    world_follow(k->world, "127.0.0.1:2");
    struct buffer saved = {}; /* The new leader knows only the replicated state. */
    world_snapshot(k->world, &saved);
    assert_int_equal(
        core_restore(k->world->core, k->world->now, bytes_of(saved.data, saved.size), nullptr).code,
        STATUS_OK);
    buffer_close(&saved);
    world_lead(k->world, WORLD_TERM);
    forget(k->world);
    agent_register(k->world, 1, &r);
}

/* ---- Looking ---- */

const struct catalog_function *kit_function(const struct kit *k)
{
    return catalog_function_find(core_catalog(k->world->core), "f");
}

const struct state_release *kit_record(const struct kit *k)
{
    assert_non_null(kit_function(k)->release);
    return &kit_function(k)->release->record;
}

unsigned kit_current(const struct kit *k)
{
    return kit_function(k)->current.v[0];
}

struct core_stats kit_stats(const struct kit *k)
{
    return core_stats(k->world->core);
}

uint32_t kit_instances(const struct kit *k, unsigned revision, const char *node)
{
    uint32_t count = 0;
    for (const struct instance *i = state_of(k)->instances; i != nullptr; i = i->next) {
        count += i->state != INSTANCE_STOPPING && i->side->id.v[0] == revision &&
                 (node == nullptr || strcmp(i->node->name, node) == 0);
    }
    return count;
}

void kit_expect(const struct kit *k, const char *text)
{
    if (strstr(k->world->text, text) == nullptr) {
        fail_msg("\"%s\" is not among the lines:\n%s", text, k->world->text);
    }
}

void kit_expect_status(struct kit *k, const char *text)
{
    user_query(k->world, 1, "release", "f");
    expect_records(k->world, text);
}

void kit_expect_share(struct kit *k, unsigned old, unsigned canary, uint32_t weight)
{
    kit_run(k, 500);
    k->revisions[old].sent = k->revisions[canary].sent = 0;
    kit_run(k, 2000);
    const uint32_t own = k->revisions[canary].sent, all = own + k->revisions[old].sent;
    assert_true(all >= 40);
    assert_in_range(own, all * weight * 9 / 10000, all * weight / 1000 + 3);
}
