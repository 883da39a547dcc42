#include "tests/unit/scheduler/tree_kit.h"

#include <stdio.h>

struct world *w;
uint64_t requests;
unsigned slow, broken;

void apply(struct command cmd)
{
    cmd.by = "user/user1";
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

void set(const char *key, const char *value)
{
    apply((struct command){.type = COMMAND_SETTING, .command_setting = {key, value}});
}

void deploy(struct function f)
{
    struct function_spec spec = w->spec;
    spec.name = f.name;
    spec.memory_bytes = f.memory != 0 ? f.memory : 1;
    spec.cpu_millis = f.cpu != 0 ? f.cpu : 10;
    spec.priority = f.priority;
    spec.scale_min = f.min;
    spec.scale_max = f.max != 0 ? f.max : spec.scale_max;
    spec.idle_ms = f.idle_ms != 0 ? f.idle_ms : LONG_MS;
    spec.timeout_ms = f.timeout_ms != 0 ? f.timeout_ms : spec.timeout_ms;
    spec.gpu_count = f.gpus;
    spec.spread = f.spread != nullptr ? f.spread : spec.spread;
    spec.calls = f.calls;
    spec.calls_count = (size_t)(f.calls[0].text != nullptr) + (f.calls[1].text != nullptr);
    apply((struct command){
        .type = COMMAND_DEPLOY,
        .command_deploy = {.spec = &spec,
                           .revision = world_revision(f.revision != 0 ? f.revision : 1),
                           .steps = &(struct release_step){},
                           .steps_count = f.canary,
                           .hold = f.canary,
                           .application = f.application,
                           .functions = f.functions,
                           .staged = f.application != 0 && !f.canary}});
}

void node_add(unsigned n)
{
    agent_open(w, n);
    agent_register_empty(w, n);
}

/* Valid until the next call. */
static struct gpu_inventory *gpus_clean(size_t count)
{
    static char uuids[GPUS_MAX][16];
    static struct gpu_report reports[GPUS_MAX];
    static struct gpu_inventory all;
    for (uint32_t k = 0; k < count; k++) {
        (void)snprintf(uuids[k], sizeof uuids[k], "GPU-%u", k);
        reports[k] = (struct gpu_report){.uuid = uuids[k], .model = "NVIDIA H100", .index = k};
    }
    all = (struct gpu_inventory){
        .state = GPU_STATE_OK, .gpus = reports, .gpus_count = count, .shared = true};
    return &all;
}

void gpu_node_add(unsigned n, uint32_t gpus)
{
    agent_open(w, n);
    agent_register(w, n, &(struct node_register){.gpu = gpus_clean(gpus), .gpu_count = 1});
}

void namespace_add(const char *name)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = name, .owner = "user2"}});
}

int setup(void **state)
{
    (void)world_setup_led(state);
    w = *state;
    slow = broken = 0;
    w->spec.timeout_ms = w->spec.startup_timeout_ms = LONG_MS;
    return 0;
}

/* ---- Agents and handlers ---- */

void receive(uint64_t peer, struct message m)
{
    if (message_caller(&m) == nullptr || core_admit_nested(w->core, w->now, peer, &m)) {
        core_receive(w->core, w->now, peer, &m);
    }
    world_commit(w);
}

bool agents_step(void)
{
    const struct instance *i = w->core->instances;
    while (i != nullptr && i->state != INSTANCE_STOPPING &&
           (i->state != INSTANCE_STARTING || i->side->id.v[0] == slow)) {
        i = i->hh.next;
    }
    if (i == nullptr) {
        return false;
    }
    const bool starts = i->state == INSTANCE_STARTING, fails = starts && i->side->id.v[0] == broken;
    struct instance_report r = {.instance = i->id,
                                .revision = i->side->id,
                                .function = i->function->name,
                                .state = starts && !fails ? INSTANCE_READY : INSTANCE_ENDED,
                                .hold = i->function->hold,
                                .concurrency = 1,
                                .message = ""};
    const struct node *n = i->node;
    receive(n->peer,
            (struct message){
                .type = MESSAGE_INSTANCE_EVENT,
                .term = WORLD_TERM,
                .instance_event = {.report = &r, .code = fails ? STATUS_CRASHED : STATUS_OK}});
    if (n->gpu_unchecked) {
        receive(n->peer, (struct message){
                             .type = MESSAGE_HEARTBEAT,
                             .heartbeat = {.gpu = gpus_clean(n->gpu.gpus_count), .gpu_count = 1}});
    }
    return true;
}

void settle(void)
{
    for (uint64_t ms = 0; ms < SETTLE_MS; ms += STEP_MS) {
        while (agents_step()) {
        }
        world_run(w, STEP_MS);
        core_check(w->core);
    }
}

void settle_for(uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += SETTLE_MS) {
        settle();
    }
}

void leader_change(void)
{
    enum { REPORTS_MAX = 16 };
    static struct instance_report reports[WORLD_AGENTS_MAX][REPORTS_MAX];
    static struct attempt_report attempts[WORLD_AGENTS_MAX][REPORTS_MAX];
    struct node_register nodes[WORLD_AGENTS_MAX];
    unsigned count = 0;
    for (const struct node *n = w->core->nodes; n != nullptr; n = n->hh.next, count++) {
        struct node_register *r = &nodes[count];
        *r = (struct node_register){.instances = reports[count], .attempts = attempts[count]};
        for (const struct instance *i = n->instances; i != nullptr; i = i->node_next) {
            const struct function_spec *spec = &i->function->current->spec;
            const struct attempt *a = i->attempts;
            assert_true(r->instances_count < REPORTS_MAX);
            r->instances[r->instances_count++] =
                (struct instance_report){.instance = i->id,
                                         .revision = i->side->id,
                                         .function = spec->name,
                                         .state = i->state,
                                         .cpu_millis = spec->cpu_millis,
                                         .memory_bytes = spec->memory_bytes,
                                         .concurrency = 1,
                                         .message = ""};
            if (a != nullptr) {
                r->attempts[r->attempts_count++] =
                    (struct attempt_report){.invocation = a->id,
                                            .attempt = a->attempt,
                                            .instance = i->id,
                                            .attempt_term = a->attempt_term,
                                            .durable = a->job != nullptr};
            }
        }
    }
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    for (unsigned n = 0; n < count; n++) {
        agent_register(w, n + 1, &nodes[n]);
    }
}

bool said(const char *text)
{
    return strstr(w->text, text) != nullptr;
}

uint32_t instances(const char *name)
{
    return function_state_find(w->core, name)->instances_count;
}

const struct attempt *attempt_on(const char *name, unsigned revision)
{
    const struct instance *i = function_state_find(w->core, name)->instances;
    while (i != nullptr &&
           (i->attempts == nullptr || (revision != 0 && i->side->id.v[0] != revision))) {
        i = i->next;
    }
    return i == nullptr ? nullptr : i->attempts;
}

const struct attempt *running(const char *name)
{
    const struct attempt *a = attempt_on(name, 0);
    if (a == nullptr) {
        fail_msg("%s does not run:\n%s", name, w->text);
    }
    return a;
}

void user_calls(const char *name, const char *revision)
{
    receive(1, (struct message){.type = MESSAGE_CALL,
                                .request = ++requests,
                                .call = {.function = name, .revision = revision}});
    settle();
}

void user_spawns(const char *name)
{
    user_spawn(w, 1, ++requests, &(struct spawn){.function = name});
    settle();
}

void user_opens_sandbox(const char *name)
{
    user_spawn(w, 1, ++requests, &(struct spawn){.function = name, .hold = HOLD_HANDLER});
    settle();
}

void call_send(const struct attempt *parent, const char *name)
{
    struct caller from = {.invocation = parent->id, .instance = parent->instance->id};
    receive(parent->instance->node->peer,
            (struct message){.type = MESSAGE_CALL,
                             .request = NESTED_REQUEST | ++requests,
                             .call = {.function = name, .caller = &from, .caller_count = 1}});
}

void calls(const struct attempt *parent, const char *name)
{
    call_send(parent, name);
    settle();
}

void each_calls(const char *parent, const char *name)
{
    for (const struct instance *i = function_state_find(w->core, parent)->instances; i != nullptr;
         i = i->next) {
        call_send(i->attempts, name);
    }
    settle();
}

void wait_send(const struct attempt *parent, struct id128 child)
{
    struct caller from = {.invocation = parent->id, .instance = parent->instance->id};
    const uint64_t agent = parent->instance->node->peer;
    receive(agent, (struct message){.type = MESSAGE_OUTCOME_QUERY,
                                    .request = NESTED_REQUEST | ++requests,
                                    .outcome_query = {.invocation = child,
                                                      .wait_ms = LONG_MS,
                                                      .caller = &from,
                                                      .caller_count = 1}});
}

struct id128 awaits(const struct attempt *parent, const char *name, uint32_t priority)
{
    struct caller from = {.invocation = parent->id, .instance = parent->instance->id};
    const uint64_t agent = parent->instance->node->peer;
    const unsigned n = w->invocations.count + 1;
    receive(agent, (struct message){.type = MESSAGE_SPAWN,
                                    .request = NESTED_REQUEST | ++requests,
                                    .spawn = {.function = name,
                                              .key = "",
                                              .priority = priority,
                                              .caller = &from,
                                              .caller_count = 1}});
    assert_int_equal(w->invocations.count, n);
    wait_send(parent, invocation_n(w, n));
    settle();
    return invocation_n(w, n);
}

void result_send_as(const struct attempt *a, enum status_code code)
{
    receive(a->instance->node->peer, (struct message){.type = MESSAGE_RESULT,
                                                      .term = WORLD_TERM,
                                                      .result = {.invocation = a->id,
                                                                 .attempt = a->attempt,
                                                                 .attempt_term = a->attempt_term,
                                                                 .durable = a->job != nullptr,
                                                                 .instance = a->instance->id,
                                                                 .code = code,
                                                                 .message = ""}});
}

void result_send(const struct attempt *a)
{
    result_send_as(a, STATUS_OK);
}

void finish(const struct attempt *a)
{
    result_send(a);
    settle();
}

void kept_scales_to_a_second_node(void)
{
    node_add(2);
    user_calls("kept", nullptr);
    user_calls("kept", nullptr);
    finish(running("kept"));
    finish(running("kept"));
    assert_int_equal(instances("kept"), 2);
}

void start_on(unsigned node)
{
    settle();
    user_admin(w, ++requests, node == 2 ? "node.cordon" : "node.uncordon", "n1", nullptr, nullptr);
    user_admin(w, ++requests, node == 1 ? "node.cordon" : "node.uncordon", "n2", nullptr, nullptr);
    world_commit(w);
}

void scale_out(const char *name, int count)
{
    for (int k = 0; k < count; k++) {
        user_calls(name, nullptr);
    }
    for (int k = 0; k < count; k++) {
        finish(running(name));
    }
    assert_int_equal(instances(name), count);
}
