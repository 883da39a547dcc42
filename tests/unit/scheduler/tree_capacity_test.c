/* Trees of invocations that compete for nodes, quotas and running attempts. The agents start and
 * stop instances by themselves, and an attempt runs until the test finishes it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/nested.h"
#include "proto/version.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/nested_deadlocks.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/releases.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { STEP_MS = 50, SETTLE_MS = 2 * NESTED_DEADLOCK_MS, LONG_MS = 600000, HIGH = 9 };

static struct world *w;
static uint64_t requests;
static unsigned slow, broken; /* the revisions whose starts do not end, and fail */

/* Zero means the default. */
struct function {
    const char *name;
    unsigned revision;
    uint32_t memory, cpu, priority, min, max, idle_ms;
    struct text calls[2];
    uint32_t application, functions; /* as in command_deploy */
    bool canary;                     /* It is held, and gets only the calls that name it. */
};

static void apply(struct command cmd)
{
    cmd.by = "user/user1";
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void set(const char *key, const char *value)
{
    apply((struct command){.type = COMMAND_SETTING, .command_setting = {key, value}});
}

static void deploy(struct function f)
{
    struct function_spec spec = w->spec;
    spec.name = f.name;
    spec.memory_bytes = f.memory != 0 ? f.memory : 1;
    spec.cpu_millis = f.cpu != 0 ? f.cpu : 10;
    spec.priority = f.priority;
    spec.scale_min = f.min;
    spec.scale_max = f.max != 0 ? f.max : spec.scale_max;
    spec.idle_ms = f.idle_ms != 0 ? f.idle_ms : LONG_MS;
    spec.calls = f.calls;
    spec.calls_count = (size_t)(f.calls[0].text != NULL) + (f.calls[1].text != NULL);
    apply((struct command){
        .type = COMMAND_DEPLOY,
        .command_deploy = {.spec = &spec,
                           .revision = world_revision(f.revision != 0 ? f.revision : 1),
                           .steps = &(struct release_step){0},
                           .steps_count = f.canary,
                           .hold = f.canary,
                           .application = f.application,
                           .functions = f.functions,
                           .staged = f.application != 0 && !f.canary}});
}

#define DEPLOY(...) deploy((struct function){.name = __VA_ARGS__})

static void node_add(unsigned n)
{
    agent_open(w, n);
    agent_register(w, n, &(struct node_register){.idle_frees_cpu = true});
}

static int setup(void **state)
{
    (void)world_setup_led(state);
    w = *state;
    slow = broken = 0;
    apply((struct command){.type = COMMAND_CLUSTER_VERSION,
                           .command_cluster_version = {VERSION_LATEST}});
    agent_close(w, 1);
    node_add(1);
    w->spec.timeout_ms = w->spec.startup_timeout_ms = LONG_MS;
    return 0;
}

/* ---- Agents and handlers ---- */

static void receive(uint64_t peer, struct message m)
{
    if (message_caller(&m) == NULL || core_admit_nested(w->core, w->now, peer, &m)) {
        core_receive(w->core, w->now, peer, &m);
    }
    world_commit(w);
}

/* Returns whether an agent has reported the end of a start or of a stop. */
static bool agents_step(void)
{
    const struct instance *i = w->core->instances;
    while (i != NULL && i->state != INSTANCE_STOPPING &&
           (i->state != INSTANCE_STARTING || i->side->id.v[0] == slow)) {
        i = i->hh.next;
    }
    if (i == NULL) {
        return false;
    }
    const bool starts = i->state == INSTANCE_STARTING, fails = starts && i->side->id.v[0] == broken;
    struct instance_report r = {.instance = i->id,
                                .revision = i->side->id,
                                .function = i->function->name,
                                .state = starts && !fails ? INSTANCE_READY : INSTANCE_ENDED,
                                .concurrency = 1,
                                .message = ""};
    receive(i->node->peer,
            (struct message){
                .type = MESSAGE_INSTANCE_EVENT,
                .term = WORLD_TERM,
                .instance_event = {.report = &r, .code = fails ? STATUS_CRASHED : STATUS_OK}});
    return true;
}

/* Runs until a deadlock would have been reported. */
static void settle(void)
{
    for (uint64_t ms = 0; ms < SETTLE_MS; ms += STEP_MS) {
        while (agents_step()) {
        }
        world_run(w, STEP_MS);
        core_check(w->core);
    }
}

static bool said(const char *text)
{
    return strstr(w->text, text) != NULL;
}

static uint32_t instances(const char *name)
{
    return function_state_find(w->core, name)->instances_count;
}

/* The attempt on the function's oldest busy instance of that revision, or of any for 0. */
static const struct attempt *attempt_on(const char *name, unsigned revision)
{
    const struct instance *i = function_state_find(w->core, name)->instances;
    while (i != NULL && (i->attempts == NULL || (revision != 0 && i->side->id.v[0] != revision))) {
        i = i->next;
    }
    return i == NULL ? NULL : i->attempts;
}

static const struct attempt *running(const char *name)
{
    const struct attempt *a = attempt_on(name, 0);
    if (a == NULL) {
        fail_msg("%s does not run:\n%s", name, w->text);
    }
    return a;
}

/* revision: a prefix in hex, or NULL. */
static void user_calls(const char *name, const char *revision)
{
    receive(1, (struct message){.type = MESSAGE_CALL,
                                .request = ++requests,
                                .call = {.function = name, .revision = revision}});
    settle();
}

static void user_spawns(const char *name)
{
    user_spawn(w, 1, ++requests, &(struct spawn){.function = name});
    settle();
}

static void call_send(const struct attempt *parent, const char *name)
{
    struct caller from = {.invocation = parent->id, .instance = parent->instance->id};
    receive(parent->instance->node->peer,
            (struct message){.type = MESSAGE_CALL,
                             .request = NESTED_REQUEST | ++requests,
                             .call = {.function = name, .caller = &from, .caller_count = 1}});
}

static void calls(const struct attempt *parent, const char *name)
{
    call_send(parent, name);
    settle();
}

/* The parent spawns a child and waits for it. Returns the child. */
static struct id128 awaits(const struct attempt *parent, const char *name, uint32_t priority)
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
    receive(agent, (struct message){.type = MESSAGE_OUTCOME_QUERY,
                                    .request = NESTED_REQUEST | ++requests,
                                    .outcome_query = {.invocation = invocation_n(w, n),
                                                      .wait_ms = LONG_MS,
                                                      .caller = &from,
                                                      .caller_count = 1}});
    settle();
    return invocation_n(w, n);
}

static void finish(const struct attempt *a)
{
    receive(a->instance->node->peer, (struct message){.type = MESSAGE_RESULT,
                                                      .term = WORLD_TERM,
                                                      .result = {.invocation = a->id,
                                                                 .attempt = a->attempt,
                                                                 .attempt_term = a->attempt_term,
                                                                 .durable = a->job != NULL,
                                                                 .instance = a->instance->id,
                                                                 .message = ""}});
    settle();
}

/* ---- What parents leave for children ---- */

/* Four attempts of this size fit. The second tree must not take the fourth for its middle. */
static void two_trees_finish(uint32_t memory)
{
    DEPLOY("leaf", .memory = memory);
    DEPLOY("middle1", .memory = memory, .calls = {{"leaf"}});
    DEPLOY("middle2", .memory = memory, .calls = {{"leaf"}});
    DEPLOY("front1", .memory = memory, .calls = {{"middle1"}});
    DEPLOY("front2", .memory = memory, .calls = {{"middle2"}});
    user_spawns("front1");
    user_spawns("front2");
    (void)awaits(running("front1"), "middle1", 0);
    (void)awaits(running("front2"), "middle2", 0);
    assert_null(attempt_on("middle2", 0));
    (void)awaits(running("middle1"), "leaf", 0);
    finish(running("leaf"));
    finish(running("middle1"));
    finish(running("front1"));
}

static void the_last_running_attempt_is_kept_for_a_leaf(void **state)
{
    (void)state;
    set("namespace.default.running", "4");
    two_trees_finish(1);
    (void)awaits(running("middle2"), "leaf", 0);
    assert_non_null(running("leaf"));
    assert_false(said("deadlock"));
}

static void a_first_child_waits_for_the_parents_of_another_tree(void **state)
{
    (void)state;
    two_trees_finish(WORLD_MEMORY / 4);
    settle();
    (void)awaits(running("middle2"), "leaf", 0);
    assert_non_null(running("leaf"));
    assert_false(said("deadlock"));
}

static void parents_that_call_another_namespace_leave_one_running_attempt(void **state)
{
    (void)state;
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    set("namespace.default.running", "2");
    DEPLOY("shop/child");
    DEPLOY("parent", .calls = {{"shop/child"}});
    DEPLOY("other");
    user_spawns("parent");
    user_spawns("parent");
    user_spawns("other");
    assert_int_equal(instances("parent"), 1);
    assert_non_null(running("other"));
}

/* The second node cannot take the child. The parent must wait for it, although a higher priority
 * keeps the tree from fitting now. */
static void a_first_parent_does_not_take_the_only_place_of_its_child(void **state)
{
    (void)state;
    DEPLOY("busy", .memory = 700, .priority = HIGH, .idle_ms = 1);
    DEPLOY("child", .memory = 800);
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    DEPLOY("kept", .memory = 300, .min = 1);
    settle();
    user_calls("busy", NULL);
    node_add(2);
    user_calls("parent", NULL);
    assert_int_equal(instances("parent"), 0);
    finish(running("busy"));
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

static void an_idle_minimum_of_an_ancestor_yields_to_the_first_child(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 300, .min = 2, .calls = {{"child"}});
    user_calls("parent", NULL);
    assert_int_equal(instances("parent"), 2);
    DEPLOY("child", 2, .memory = 500);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
    assert_false(said("deadlock"));
}

static void a_child_does_not_wait_for_the_capacity_of_its_own_parent(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 600, .priority = 8);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("busy", .memory = 300, .priority = HIGH);
    user_calls("parent", NULL);
    user_calls("busy", NULL);
    calls(running("parent"), "child");
    assert_null(running("parent")->instance->paused_for);
}

static void old_instances_do_not_keep_the_capacity_of_the_callee_for_an_unmet_minimum(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 500);
    DEPLOY("parent", .memory = 400, .min = 3, .calls = {{"child"}});
    settle();
    assert_int_equal(instances("parent"), 1);
    DEPLOY("parent", 2, .memory = 400, .min = 3, .calls = {{"child"}});
    settle();
    assert_int_equal(instances("parent"), 1);
    user_calls("parent", NULL);
    calls(attempt_on("parent", 2), "child");
    assert_non_null(running("child"));
}

static void a_parent_is_replaced_although_its_callee_runs_on_the_quota_that_it_lends(void **state)
{
    (void)state;
    set("namespace.default.cpu", "500m");
    DEPLOY("child", .cpu = 500);
    DEPLOY("parent", .cpu = 250, .min = 1, .calls = {{"child"}});
    user_calls("parent", NULL);
    calls(running("parent"), "child");
    DEPLOY("parent", 2, .cpu = 250, .min = 1, .calls = {{"child"}});
    for (int k = 0; k < 4; k++) {
        settle();
    }
    assert_non_null(function_state_find(w->core, "parent")->claim.target);
    finish(running("child"));
    finish(running("parent"));
    assert_int_equal(function_state_find(w->core, "parent")->side->ready, 1);
}

static void the_replacement_of_a_parent_does_not_evict_a_callee_that_starts(void **state)
{
    (void)state;
    set("namespace.default.cpu", "500m");
    slow = 7;
    DEPLOY("child", 7, .cpu = 500);
    DEPLOY("parent", .cpu = 250, .min = 1, .calls = {{"child"}});
    user_calls("parent", NULL);
    calls(running("parent"), "child");
    DEPLOY("parent", 2, .cpu = 250, .min = 1, .calls = {{"child"}});
    settle();
    settle();
    assert_int_equal(w->core->stats.instances_stopped, 0);
}

static void busy_parents_at_their_quota_are_replaced_one_by_one(void **state)
{
    (void)state;
    set("namespace.default.memory", "700");
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 200, .calls = {{"child"}});
    for (int k = 0; k < 3; k++) {
        user_calls("parent", NULL);
    }
    DEPLOY("parent", 2, .memory = 200, .calls = {{"child"}});
    settle();
    const struct handover *h = &function_state_find(w->core, "parent")->handover;
    assert_int_equal(h->ready, 1);
    assert_true(h->old_serves);
}

/* The child grows after its parents have started. */
static void two_parents_lose_headroom(uint32_t retries)
{
    w->spec.retries_max = retries;
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    user_spawns("parent");
    user_spawns("parent");
    DEPLOY("child", 2, .memory = 500);
    const struct instance *first = function_state_find(w->core, "parent")->instances;
    calls(first->attempts, "child");
    calls(first->next->attempts, "child");
}

static void a_durable_parent_is_interrupted_for_a_child_that_has_lost_its_headroom(void **state)
{
    (void)state;
    two_parents_lose_headroom(1);
    assert_non_null(running("child"));
    assert_int_equal(instances("parent"), 1);
    assert_false(said("deadlock"));
    assert_int_equal(function_state_find(w->core, "parent")->jobs->waiting, 1);
}

static void a_parent_without_retries_gets_the_error_instead(void **state)
{
    (void)state;
    two_parents_lose_headroom(0);
    assert_true(said("deadlock"));
    assert_int_equal(instances("parent"), 2);
}

/* The small parents can be interrupted, but only the end of the call frees enough. */
static void interruptions_that_do_not_help_do_not_put_off_the_error(void **state)
{
    (void)state;
    enum { SMALL = 40 };
    w->spec.retries_max = 1;
    w->spec.queue_max = 2 * SMALL;
    w->unnamed = true;
    DEPLOY("child", .memory = 100);
    DEPLOY("large", .memory = 600, .calls = {{"child"}});
    DEPLOY("small", .max = SMALL, .calls = {{"child"}});
    user_calls("large", NULL);
    for (unsigned k = 0; k < SMALL; k++) {
        user_spawns("small");
    }
    DEPLOY("child", 2, .memory = 500);
    for (const struct instance *i = function_state_find(w->core, "small")->instances; i != NULL;
         i = i->next) {
        call_send(i->attempts, "child");
    }
    calls(running("large"), "child");
    settle();
    assert_true(said("deadlock"));
}

static void busy_descendants_count_against_a_new_parent(void **state)
{
    (void)state;
    DEPLOY("leaf", .memory = 500);
    DEPLOY("middle", .memory = 200, .calls = {{"leaf"}});
    DEPLOY("front", .memory = 300, .calls = {{"middle"}});
    user_calls("middle", NULL);
    user_calls("middle", NULL);
    assert_int_equal(instances("middle"), 2);
    user_calls("front", NULL);
    assert_int_equal(instances("front"), 0);
    calls(running("middle"), "leaf");
    assert_non_null(running("leaf"));
}

/* The child fits beside one parent, but neither beside two nor beside "other". */
static void first_parent_runs(void)
{
    DEPLOY("child", .memory = 500);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    user_calls("parent", NULL);
}

static void second_parent_waits(void)
{
    assert_int_equal(instances("other"), 1);
    user_calls("parent", NULL);
    assert_int_equal(instances("parent"), 1);
}

static void a_higher_priority_in_the_way_does_not_waive_headroom(void **state)
{
    (void)state;
    first_parent_runs();
    DEPLOY("other", .memory = 300, .priority = HIGH);
    user_calls("other", NULL);
    second_parent_waits();
}

static void a_canary_in_the_way_does_not_waive_headroom(void **state)
{
    (void)state;
    first_parent_runs();
    DEPLOY("other", .memory = 300);
    DEPLOY("other", 2, .memory = 300, .canary = true);
    settle();
    second_parent_waits();
}

static void a_minimum_that_lends_its_cpu_counts_against_the_quota(void **state)
{
    (void)state;
    set("namespace.default.cpu", "550m");
    DEPLOY("small", .cpu = 50);
    DEPLOY("large", .cpu = 350);
    DEPLOY("parent", .cpu = 250, .min = 1, .calls = {{"small"}, {"large"}});
    user_calls("parent", NULL);
    calls(running("parent"), "small");
    assert_true(running("parent")->instance->cpu_lent);
    user_calls("parent", NULL);
    assert_int_equal(instances("parent"), 1);
}

static void a_replaced_parent_counts_against_the_quota_while_it_runs(void **state)
{
    (void)state;
    set("namespace.default.memory", "100");
    DEPLOY("child", .memory = 30);
    DEPLOY("parent", .memory = 30, .calls = {{"child"}});
    user_calls("parent", NULL);
    user_admin(w, ++requests, "function.restart", "parent", NULL, NULL);
    user_calls("parent", NULL);
    assert_true(running("parent")->instance->leaving.closed);
    user_calls("parent", NULL);
    assert_int_equal(instances("parent"), 2);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

/* ---- Children that only have to wait ---- */

static void child_waits_for_busy(const char *child)
{
    calls(running("parent"), child);
    assert_int_equal(instances(child), 0);
    assert_false(said("deadlock"));
    finish(running("busy"));
    assert_non_null(running(child));
}

/* In another namespace the child stays below its parent, so it pauses nothing while it waits. */
static void a_minimum_of_a_lower_priority_is_no_deadlock(void **state)
{
    (void)state;
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    DEPLOY("shop/child", .memory = 600, .priority = HIGH - 1);
    DEPLOY("parent", .memory = 300, .priority = HIGH, .calls = {{"shop/child"}});
    DEPLOY("busy", .memory = 300, .priority = HIGH, .idle_ms = 1);
    user_calls("parent", NULL);
    user_calls("busy", NULL);
    DEPLOY("kept", .memory = 300, .min = 1);
    settle();
    assert_int_equal(instances("kept"), 1);
    child_waits_for_busy("shop/child");
}

static void a_draining_node_that_the_child_may_use_is_no_deadlock(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 600);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    DEPLOY("busy", .memory = 600);
    DEPLOY("lasting");
    user_calls("busy", NULL);
    user_calls("lasting", NULL); /* It keeps the drain from ending. */
    node_add(2);
    user_calls("parent", NULL);
    user_admin(w, ++requests, "node.drain", "n1", NULL, NULL);
    child_waits_for_busy("child");
}

static void an_idle_instance_that_is_being_replaced_is_no_deadlock(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 500);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("other", 2, .memory = 300, .priority = HIGH);
    user_calls("parent", NULL);
    user_calls("other", NULL);
    finish(running("other"));
    slow = 2;
    user_admin(w, ++requests, "function.restart", "other", NULL, NULL);
    calls(running("parent"), "child");
    assert_int_equal(instances("other"), 2);
    assert_int_equal(instances("child"), 0);
    assert_false(said("deadlock"));
    user_admin(w, ++requests, "function.delete", "other", NULL, NULL);
    settle();
    assert_non_null(running("child"));
}

/* ---- Priorities ---- */

static void a_child_does_not_interrupt_its_durable_parent(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 600, .priority = HIGH);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    user_spawns("parent");
    calls(running("parent"), "child");
    assert_false(said("a1 cancel") || said("a1 stop") || said("a1 kill"));
    assert_true(said("deadlock: child cannot start"));
}

static void awaited_children_pass_a_hold_by_priority(void **state)
{
    (void)state;
    DEPLOY("child", .max = 1);
    DEPLOY("parent", .calls = {{"child"}});
    user_spawns("parent");
    user_calls("child", NULL);
    set("work.hold", "migration");
    const struct id128 low = awaits(running("parent"), "child", 1);
    const struct id128 high = awaits(running("parent"), "child", 2);
    finish(running("child"));
    assert_int_equal(id_compare(running("child")->id, high), 0);
    finish(running("child"));
    assert_int_equal(id_compare(running("child")->id, low), 0);
}

static void a_minimum_stays_when_lent_quota_is_taken_back(void **state)
{
    (void)state;
    set("namespace.default.cpu", "300m");
    DEPLOY("child", .cpu = 100, .max = 1);
    DEPLOY("parent", .cpu = 100, .min = 1, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("other", .cpu = 100);
    user_calls("parent", NULL);
    user_calls("other", NULL);
    user_calls("other", NULL);
    calls(running("parent"), "child");
    user_calls("child", NULL);
    finish(running("child"));
    assert_false(instance_is_leaving(running("parent")->instance));
    assert_int_equal(function_state_find(w->core, "other")->side->leaving, 1);
}

/* "large" has freed its part of the quota, and now waits for the parent to leave the node. */
static void child_passes_a_grant_of_the_quota(void)
{
    set("namespace.default.memory", "1250");
    DEPLOY("child", 7, .memory = 200);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("idle", .memory = 300);
    DEPLOY("large", .memory = 900, .priority = HIGH);
    user_calls("parent", NULL);
    user_calls("idle", NULL);
    finish(running("idle"));
    user_calls("large", NULL);
    assert_true(running("parent")->function->space->scope.granted);
    calls(running("parent"), "child");
}

static void the_holder_of_a_quota_evicts_no_more_until_it_has_a_node(void **state)
{
    (void)state;
    slow = 7;
    child_passes_a_grant_of_the_quota();
    assert_int_equal(w->core->stats.instances_stopped, 1);
}

static void the_child_of_a_paused_parent_passes_a_grant_of_the_quota(void **state)
{
    (void)state;
    child_passes_a_grant_of_the_quota();
    finish(running("child"));
    finish(running("parent"));
    assert_non_null(running("large"));
}

static void the_child_of_a_paused_parent_evicts_despite_a_grant_of_the_quota(void **state)
{
    (void)state;
    set("namespace.default.cpu", "1");
    DEPLOY("child", .cpu = 900);
    DEPLOY("parent", .cpu = 100, .memory = 300, .calls = {{"child"}});
    DEPLOY("idle", .cpu = 400, .priority = 1);
    DEPLOY("large", .cpu = 400, .memory = 900, .priority = HIGH);
    user_calls("parent", NULL);
    user_calls("idle", NULL);
    user_calls("idle", NULL);
    finish(running("idle"));
    finish(running("idle"));
    user_calls("large", NULL);
    assert_true(running("parent")->function->space->scope.granted);
    assert_int_equal(instances("idle"), 1);
    calls(running("parent"), "child");
    finish(running("child"));
    finish(running("parent"));
    assert_non_null(running("large"));
}

/* The child does not inherit the priority with which the parent could evict the minimum. */
static void a_minimum_counts_against_a_parent_whose_child_is_in_another_namespace(void **state)
{
    (void)state;
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    DEPLOY("shop/kept", .memory = 300, .min = 1);
    DEPLOY("shop/child", .memory = 300);
    DEPLOY("parent", .memory = 300, .priority = HIGH, .calls = {{"shop/child"}});
    user_calls("parent", NULL);
    user_calls("parent", NULL);
    assert_int_equal(instances("parent") + instances("shop/kept"), 2);
}

/* The child keeps its inherited priority for the instance that it has, but not for its minimum. */
static void a_callee_does_not_start_its_minimum_in_the_grant_of_a_higher_priority(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 200, .priority = 1, .min = 3);
    DEPLOY("parent", .memory = 100, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("large", .memory = 600, .priority = 6);
    user_calls("parent", NULL);
    calls(running("parent"), "child");
    user_call(w, 1, ++requests, "large", "", LONG_MS);
    for (unsigned k = 0; k < 20; k++) {
        world_run(w, STEP_MS); /* The victims are slow to stop. */
    }
    (void)agents_step();
    world_run(w, STEP_MS);
    settle();
    assert_non_null(running("large"));
    assert_int_equal(w->core->stats.instances_stopped, 2);
}

/* urgent has evicted small for its child's part of the quota, and waits for a node. */
static void a_parent_does_not_restart_into_the_headroom_that_it_was_evicted_for(void **state)
{
    (void)state;
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    set("namespace.default.memory", "1000");
    node_add(2);
    DEPLOY("shop/busy", .memory = 800);
    DEPLOY("shop/other");
    DEPLOY("child", .memory = 600);
    DEPLOY("small", .memory = 150, .min = 1, .calls = {{"shop/other"}});
    DEPLOY("urgent", .memory = 300, .priority = HIGH, .calls = {{"child"}});
    user_calls("shop/busy", NULL);
    user_calls("shop/busy", NULL);
    user_calls("urgent", NULL);
    assert_int_equal(w->core->stats.instances_stopped, 1);
    finish(running("shop/busy"));
    assert_non_null(running("urgent"));
}

/* ---- Releases ---- */

/* Deploys an application in which front calls leaf. */
static void application_deploy(unsigned front, unsigned leaf, uint32_t memory, bool canary)
{
    DEPLOY("leaf", leaf, .memory = memory, .application = front, .canary = canary);
    DEPLOY("front", front, .memory = memory, .calls = {{"leaf"}}, .application = front,
           .functions = 2, .canary = canary);
    settle();
}

static const struct catalog_function *function_of(const char *name)
{
    return catalog_function_find(core_catalog(w->core), name);
}

static void admin(const char *action, const char *key)
{
    forget_lines(w);
    user_admin(w, 1, action, "front", key, "true");
    assert_true(said("u1 reply 1 OK"));
}

/* An old root runs. Two idle canaries and a higher priority fill the rest of the node. */
static void canaries_fill_the_node(void)
{
    application_deploy(1, 1, 200, false);
    user_calls("front", NULL);
    application_deploy(2, 2, 200, true);
    DEPLOY("other", .memory = 400, .min = 1, .priority = HIGH);
    settle();
    assert_int_equal(instances("other"), 1);
    assert_int_equal(instances("front"), 2);
    assert_int_equal(function_state_find(w->core, "leaf")->canary->ready, 1);
}

static void an_idle_canary_yields_to_a_child_of_the_old_side(void **state)
{
    (void)state;
    canaries_fill_the_node();
    calls(running("front"), "leaf");
    assert_non_null(attempt_on("leaf", 1));
}

static void an_idle_canary_yields_also_while_it_is_promoted(void **state)
{
    (void)state;
    canaries_fill_the_node();
    admin("release.promote", NULL);
    calls(running("front"), "leaf");
    assert_non_null(attempt_on("leaf", 1));
    finish(running("leaf"));
    finish(running("front"));
    for (int k = 0; k < 5; k++) {
        settle(); /* Now the canary replaces the last old instance. */
    }
    assert_null(function_state_find(w->core, "front")->canary);
}

static void an_awaited_old_side_starts_before_its_canary(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 300);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("busy", .memory = 600, .priority = HIGH, .idle_ms = 1);
    user_calls("parent", NULL);
    user_calls("busy", NULL);
    DEPLOY("child", 2, .memory = 300, .canary = true);
    calls(running("parent"), "child");
    settle(); /* If the sides took turns, it would now be the canary's. */
    slow = 2;
    finish(running("busy"));
    assert_non_null(attempt_on("child", 1));
    assert_int_equal(function_state_find(w->core, "child")->instances->side->id.v[0], 1);
}

static void a_canary_does_not_count_against_the_quota_of_a_first_child(void **state)
{
    (void)state;
    set("namespace.default.memory", "60");
    application_deploy(1, 1, 30, false);
    user_calls("front", NULL);
    application_deploy(2, 1, 30, true);
    user_calls("front", "02");
    assert_non_null(attempt_on("front", 2));
    calls(attempt_on("front", 1), "leaf");
    assert_non_null(running("leaf"));
}

static void a_child_of_the_old_side_evicts_by_its_inherited_priority_beside_a_canary(void **state)
{
    (void)state;
    DEPLOY("child", .memory = 300);
    DEPLOY("parent", .memory = 300, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("other", .memory = 300, .min = 1);
    user_calls("parent", NULL);
    DEPLOY("child", 2, .memory = 300, .canary = true);
    user_calls("child", "02");
    assert_int_equal(instances("other"), 1);
    calls(running("parent"), "child");
    assert_non_null(attempt_on("child", 1));
}

/* core_check, in settle, compares each instance's watch with the time that is due. */
static void a_release_ends_beside_an_instance_of_an_unchanged_member(void **state)
{
    (void)state;
    application_deploy(1, 1, 100, false);
    user_calls("front", NULL);
    calls(running("front"), "leaf");
    application_deploy(2, 1, 100, true);
    admin("release.promote", NULL);
    core_check(w->core);
    settle();
    assert_string_equal(release_state_name(&function_of("front")->release->record), "promoting");
    finish(running("leaf"));
    finish(running("front"));
    assert_int_equal(function_of("front")->release->record.state, RELEASE_DONE);
}

static void a_rollback_includes_a_function_whose_starts_had_failed(void **state)
{
    (void)state;
    broken = 11;
    application_deploy(1, 11, 100, false);
    user_calls("leaf", NULL);
    application_deploy(2, 12, 100, false);
    assert_int_equal(function_of("leaf")->current.v[0], 12);
    admin("function.rollback", "application");
    assert_int_equal(function_of("front")->current.v[0], 1);
    assert_int_equal(function_of("leaf")->current.v[0], 11);
}

/* ---- Explanations ---- */

static void why_names_a_caller_without_a_parent_as_an_instance(void **state)
{
    (void)state;
    DEPLOY("child");
    DEPLOY("parent", .calls = {{"child"}});
    user_calls("parent", NULL);
    calls(&(struct attempt){.instance = running("parent")->instance}, "child");
    user_query(w, 9, "why", "parent");
    expect_records(w, "decision=an instance waits for children: v-");
    user_query(w, 9, "why", "child");
    expect_records(w, "decision=parents that wait for it: an instance (parent)\n");
    char child[ID_STRING_BYTES];
    id_format(running("child")->id, INVOCATION_PREFIX, child);
    user_query(w, 9, "why", child);
    expect_records(w, "decision=parent: an instance (parent)\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_last_running_attempt_is_kept_for_a_leaf),
        TEST(a_first_child_waits_for_the_parents_of_another_tree),
        TEST(parents_that_call_another_namespace_leave_one_running_attempt),
        TEST(a_first_parent_does_not_take_the_only_place_of_its_child),
        TEST(an_idle_minimum_of_an_ancestor_yields_to_the_first_child),
        TEST(a_child_does_not_wait_for_the_capacity_of_its_own_parent),
        TEST(old_instances_do_not_keep_the_capacity_of_the_callee_for_an_unmet_minimum),
        TEST(a_parent_is_replaced_although_its_callee_runs_on_the_quota_that_it_lends),
        TEST(the_replacement_of_a_parent_does_not_evict_a_callee_that_starts),
        TEST(busy_parents_at_their_quota_are_replaced_one_by_one),
        TEST(a_durable_parent_is_interrupted_for_a_child_that_has_lost_its_headroom),
        TEST(a_parent_without_retries_gets_the_error_instead),
        TEST(interruptions_that_do_not_help_do_not_put_off_the_error),
        TEST(busy_descendants_count_against_a_new_parent),
        TEST(a_higher_priority_in_the_way_does_not_waive_headroom),
        TEST(a_canary_in_the_way_does_not_waive_headroom),
        TEST(a_minimum_that_lends_its_cpu_counts_against_the_quota),
        TEST(a_replaced_parent_counts_against_the_quota_while_it_runs),
        TEST(a_minimum_of_a_lower_priority_is_no_deadlock),
        TEST(a_draining_node_that_the_child_may_use_is_no_deadlock),
        TEST(an_idle_instance_that_is_being_replaced_is_no_deadlock),
        TEST(a_child_does_not_interrupt_its_durable_parent),
        TEST(awaited_children_pass_a_hold_by_priority),
        TEST(a_minimum_stays_when_lent_quota_is_taken_back),
        TEST(the_child_of_a_paused_parent_passes_a_grant_of_the_quota),
        TEST(the_holder_of_a_quota_evicts_no_more_until_it_has_a_node),
        TEST(a_callee_does_not_start_its_minimum_in_the_grant_of_a_higher_priority),
        TEST(the_child_of_a_paused_parent_evicts_despite_a_grant_of_the_quota),
        TEST(a_minimum_counts_against_a_parent_whose_child_is_in_another_namespace),
        TEST(a_parent_does_not_restart_into_the_headroom_that_it_was_evicted_for),
        TEST(an_idle_canary_yields_to_a_child_of_the_old_side),
        TEST(an_idle_canary_yields_also_while_it_is_promoted),
        TEST(an_awaited_old_side_starts_before_its_canary),
        TEST(a_canary_does_not_count_against_the_quota_of_a_first_child),
        TEST(a_child_of_the_old_side_evicts_by_its_inherited_priority_beside_a_canary),
        TEST(a_release_ends_beside_an_instance_of_an_unchanged_member),
        TEST(a_rollback_includes_a_function_whose_starts_had_failed),
        TEST(why_names_a_caller_without_a_parent_as_an_instance),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
