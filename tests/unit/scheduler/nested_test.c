/* Calls between functions in the leader's core. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/nested.h"
#include "proto/routed.h"
#include "scheduler/core/access/permits.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/nested_deadlocks.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/jobs/jobs_family.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { AGENT = 101, DEADLOCK_MS = NESTED_DEADLOCK_MS + 1000 };

static struct text callees[] = {{"child"}, {"parent"}, {"shop/child"}};

static void said(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" is not in:\n%s", text, w->text);
    }
    forget_lines(w);
    core_check(w->core);
}

static void apply(struct world *w, struct command cmd)
{
    cmd.by = "user/user1";
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void ask(struct world *w, uint64_t peer, struct message m)
{
    m.request = 7;
    forget_lines(w);
    if (peer == AGENT ? core_admit_nested(w->core, w->now, peer, &m)
                      : core_admit(w->core, w->now, peer, &m)) {
        core_receive(w->core, w->now, peer, &m);
    }
    world_commit(w);
}

/* Invocation n runs on instance n. */
#define FROM(n)                                                                                    \
    .caller = &(struct caller){.invocation = invocation_n(w, n), .instance = instance_n(w, n)},    \
    .caller_count = 1
#define CALL(n, name)                                                                              \
    ask(w, AGENT, (struct message){.type = MESSAGE_CALL, .call = {.function = name, FROM(n)}})
#define SPAWN(n, name, text)                                                                       \
    ask(w, AGENT,                                                                                  \
        (struct message){.type = MESSAGE_SPAWN,                                                    \
                         .spawn = {.function = name, .key = text, FROM(n)}})
#define AWAIT(n, child)                                                                            \
    ask(w, AGENT,                                                                                  \
        (struct message){                                                                          \
            .type = MESSAGE_OUTCOME_QUERY,                                                         \
            .outcome_query = {.invocation = invocation_n(w, child), .wait_ms = 60000, FROM(n)}})

static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                              .command_namespace_put = {.name = "shop", .owner = "user2"}});
    w->spec.idle_ms = w->spec.timeout_ms = w->spec.startup_timeout_ms = 600000;
    world_deploy(w, "child", 2);
    world_deploy(w, "shop/child", 3);
    w->spec.calls = callees;
    w->spec.calls_count = countof(callees);
    return 0;
}

/* The durable invocations v1 to vN run on i1 to iN. */
static void parents_run(struct world *w, unsigned count)
{
    world_deploy(w, "parent", 4);
    for (unsigned n = 1; n <= count; n++) {
        user_spawn(w, 1, n, &(struct spawn){.function = "parent"});
        world_run(w, 1100);
        agent_ready(w, 1, n);
        said(w, "invoke");
    }
}

static uint32_t state_of(struct world *w, unsigned n)
{
    return jobs_find(&core_catalog(w->core)->jobs, invocation_n(w, n))->state;
}

static void parents_that_fill_the_cpu_lend_it(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU / 2;
    parents_run(w, 2);
    CALL(1, "child");
    said(w, "a1 start i3 child");
    agent_ready(w, 1, 3);
    world_run(w, DEADLOCK_MS);
    agent_result(w, 1, 3, 1, 3, STATUS_OK, "out");
    said(w, "a1 call_reply 7 OK out");
    user_query(w, 9, "nodes", "");
    expect_records(w, "cpu_reserved_millis=1100 ");
}

static void set(struct world *w, const char *key, const char *value)
{
    apply(w, (struct command){.type = COMMAND_SETTING, .command_setting = {key, value}});
}

static void not_said(const struct world *w, const char *text)
{
    if (strstr(w->text, text) != nullptr) {
        fail_msg("\"%s\" is in:\n%s", text, w->text);
    }
}

/* Two parents would fit, but then their child would not. */
static void second_parent_waits(struct world *w, const char *why)
{
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    parents_run(w, 1);
    user_spawn(w, 1, 2, &(struct spawn){.function = "parent"});
    world_run(w, DEADLOCK_MS);
    not_said(w, "start");
    user_query(w, 9, "why", "parent");
    expect_records(w, why);
    expect_records(w, "Callers: it leaves the remaining capacity to its callee, child");
    CALL(1, "child");
    world_run(w, 100);
    said(w, "a1 start i2 child");
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    user_query(w, 9, "why", id);
    expect_records(w, "Children: its children are queued for child");
}

static void parents_leave_memory_for_their_child(void **state)
{
    second_parent_waits(*state, "the free capacity is left for child, which it calls");
}

static void parents_leave_quota_for_their_child(void **state)
{
    char limit[16];
    (void)snprintf(limit, sizeof limit, "%d", WORLD_MEMORY);
    set(*state, "namespace.default.memory", limit);
    second_parent_waits(*state, "the quota of namespace default is left for child, which it calls");
}

static void a_tree_that_cannot_fit_starts_and_is_a_deadlock(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY;
    parents_run(w, 1);
    SPAWN(1, "child", "k");
    AWAIT(1, 2);
    world_run(w, 1000);
    user_query(w, 9, "why", "parent");
    expect_records(w, "Stuck trees: its children are queued for child");
    world_run(w, DEADLOCK_MS - 1000);
    said(w, "outcome 7 LIMIT deadlock: child cannot start, since parents that wait for children "
            "hold the capacity that it needs: parent (v-");
}

static void lent_cpu_is_lent_within_the_quota_to_children_alone(void **state)
{
    struct world *w = *state;
    set(w, "namespace.default.cpu", "100m");
    w->spec.calls_count = 0;
    world_deploy(w, "other", 5);
    w->spec.calls_count = 1;
    parents_run(w, 1);
    user_call(w, 1, 8, "other", "", 0);
    CALL(1, "child");
    world_run(w, 100);
    said(w, "a1 start i2 child");
    agent_ready(w, 1, 2);
    world_run(w, DEADLOCK_MS);
    not_said(w, "start");
    not_said(w, "stop");
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "out");
    world_run(w, 500);
    not_said(w, "stop"); /* The parent may soon wait again. */
    world_run(w, 1000);
    said(w, "a1 stop i2"); /* The namespace stays above its quota. */
}

static void parents_leave_running_attempts_for_their_child(void **state)
{
    struct world *w = *state;
    set(w, "namespace.default.running", "2");
    parents_run(w, 1);
    user_spawn(w, 1, 2, &(struct spawn){.function = "parent"});
    world_run(w, 1100);
    not_said(w, "start");
    SPAWN(1, "child", "k");
    said(w, "a1 start i2 child");
}

static void an_awaited_child_passes_a_hold_and_its_sibling_does_not(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    set(w, "work.hold", "migration");
    SPAWN(1, "child", "first");
    SPAWN(1, "child", "second");
    world_run(w, 1100);
    not_said(w, "start");
    AWAIT(1, 3);
    world_run(w, 100);
    agent_ready(w, 1, 2);
    said(w, "invoke v3");
    agent_durable_result(w, 1, 3, 1, 2, STATUS_OK, "out");
    world_run(w, 1100);
    not_said(w, "invoke");
}

static void a_child_starts_on_its_parents_draining_node(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    user_admin(w, 8, "node.drain", "n1", nullptr, nullptr);
    user_call(w, 1, 9, "child", "", 0);
    world_run(w, DEADLOCK_MS);
    not_said(w, "start");
    CALL(1, "child");
    world_run(w, 500);
    said(w, "a1 start i2 child");
    agent_ready(w, 1, 2);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "out");
    agent_result(w, 1, 3, 1, 2, STATUS_OK, "out");
    said(w, "a1 call_reply 7 OK out");
    world_run(w, DEADLOCK_MS);
    said(w, "a1 stop i2");
}

static uint32_t priority_of(const struct world *w, const char *function)
{
    return function_state_find(w->core, function)->priority;
}

static void a_child_inherits_the_priority_within_its_namespace_while_it_is_awaited(void **state)
{
    struct world *w = *state;
    w->spec.priority = 8;
    parents_run(w, 1);
    CALL(1, "child");
    CALL(1, "shop/child");
    world_run(w, 500);
    assert_int_equal(priority_of(w, "child"), 8);
    assert_int_equal(priority_of(w, "shop/child"), MANIFEST_PRIORITY_DEFAULT);
    agent_ready(w, 1, 2);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "out");
    world_run(w, DEADLOCK_MS);
    assert_int_equal(priority_of(w, "child"), MANIFEST_PRIORITY_DEFAULT);
}

static void children_take_turns_by_the_tenant_of_their_root(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 2;
    world_deploy(w, "parent", 4);
    user_spawn(w, 1, 1, &(struct spawn){.function = "parent", .priority = 2});
    user_spawn(w, 2, 2, &(struct spawn){.function = "parent", .priority = 2});
    world_run(w, 1100);
    agent_ready(w, 1, 1);
    for (unsigned n = 0; n < 4; n++) {
        struct caller from = {.invocation = invocation_n(w, 1 + n / 3),
                              .instance = instance_n(w, 1)};
        ask(w, AGENT,
            (struct message){
                .type = MESSAGE_SPAWN,
                .spawn = {.function = "child", .key = "", .caller = &from, .caller_count = 1}});
    }
    assert_int_equal(jobs_find(&core_catalog(w->core)->jobs, invocation_n(w, 3))->priority, 2);
    agent_ready(w, 1, 2);
    said(w, "invoke v3");
    agent_durable_result(w, 1, 3, 1, 2, STATUS_OK, "out");
    said(w, "invoke v6");
}

static void only_a_redrive_of_the_parent_revives_its_dead_child(void **state)
{
    struct world *w = *state;
    w->final = true;
    parents_run(w, 1);
    SPAWN(1, "child", "k");
    agent_ready(w, 1, 2);
    agent_durable_result(w, 1, 2, 1, 2, STATUS_FAILED, "bug");
    world_run(w, 100);
    SPAWN(1, "child", "k");
    assert_int_equal(state_of(w, 2), INVOCATION_DEAD);
    agent_durable_result(w, 1, 1, 1, 1, STATUS_FAILED, "bug");
    world_run(w, 100);
    user_on_invocation(w, 8, "dead.redrive", 1);
    world_run(w, 100);
    SPAWN(1, "child", "k");
    assert_int_equal(state_of(w, 2), INVOCATION_QUEUED);
}

static void an_instance_calls_without_a_parent_and_lends_nothing(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    struct caller alone = {.instance = instance_n(w, 1)};
    ask(w, AGENT,
        (struct message){.type = MESSAGE_CALL,
                         .call = {.function = "child", .caller = &alone, .caller_count = 1}});
    said(w, "a1 start i2 child");
    world_run(w, DEADLOCK_MS);
    user_query(w, 9, "nodes", "");
    expect_records(w, "cpu_reserved_millis=200 ");
    ask(w, AGENT,
        (struct message){.type = MESSAGE_CALL,
                         .call = {.function = "shop/other", .caller = &alone, .caller_count = 1}});
    said(w, "DENIED");
}

/* The agent gives a spawn without a parent the depth of the instance's attempts. */
static void a_durable_attempt_carries_its_depth(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    SPAWN(1, "child", "k");
    agent_ready(w, 1, 2);
    assert_int_equal(attempt_find(w->core, invocation_n(w, 2))->depth, 1);
}

static void a_running_limit_that_parents_fill_is_a_deadlock(void **state)
{
    struct world *w = *state;
    w->spec.running_max = 1;
    parents_run(w, 1);
    SPAWN(1, "parent", "k");
    AWAIT(1, 2);
    world_run(w, DEADLOCK_MS);
    said(w, "limits.running");
}

static void a_recursion_takes_the_capacity_of_other_callees_and_then_is_a_deadlock(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    parents_run(w, 1);
    CALL(1, "parent");
    world_run(w, 500);
    agent_ready(w, 1, 2);
    said(w, "invoke");
    CALL(2, "parent");
    world_run(w, DEADLOCK_MS);
    said(w, "deadlock: parent cannot start");
}

static void the_depth_is_bounded(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    for (unsigned n = 1; n <= NESTED_DEPTH_MAX; n++) {
        CALL(n, "parent");
        agent_ready(w, 1, n + 1);
        said(w, "invoke");
    }
    CALL(NESTED_DEPTH_MAX + 1, "child");
    said(w, "LIMIT parent cannot call child: calls between functions nest at most 8 deep");
}

static void only_named_callees_of_the_same_class_and_running_callers_pass(void **state)
{
    struct world *w = *state;
    w->spec.data_class = "phi";
    parents_run(w, 1);
    CALL(1, "shop/other");
    said(w, "calls: [child, parent, shop/child, shop/other]");
    SPAWN(1, "child", "k");
    said(w, "DENIED parent has data_class: phi");
    CALL(5, "parent");
    said(w, "UNAVAILABLE");
    ask(w, AGENT, (struct message){.type = MESSAGE_CALL, .call = {.function = "child"}});
    said(w, "DENIED");
}

static void a_function_sees_only_its_own_children(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    world_deploy(w, "shop/parent", 5);
    user_spawn(w, 2, 2, &(struct spawn){.function = "shop/parent"});
    agent_ready(w, 1, 2);
    SPAWN(1, "shop/child", "k");
    said(w, "spawn_reply 7 OK v3\n");
    SPAWN(2, "shop/child", "k");
    said(w, "spawn_reply 7 OK v4\n");
    AWAIT(2, 3);
    said(w, "NOT_FOUND");
    AWAIT(2, 1);
    said(w, "NOT_FOUND");
}

static void a_new_leader_cancels_the_children_of_a_canceled_parent(void **state)
{
    struct world *w = *state;
    struct buffer snapshot = {};
    parents_run(w, 1);
    SPAWN(1, "child", "k");
    user_on_invocation(w, 8, "invocation.cancel", 1);
    world_follow(w, "");
    world_snapshot(w, &snapshot);
    assert_true(status_is_ok(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr)));
    buffer_close(&snapshot);
    assert_int_equal(state_of(w, 2), INVOCATION_QUEUED);
    world_lead(w, WORLD_TERM + 1);
    world_run(w, 100);
    assert_int_equal(state_of(w, 2), INVOCATION_CANCELED);
}

static void a_parent_that_timed_out_spawns_anew_after_a_redrive(void **state)
{
    struct world *w = *state;
    char key[ID_STRING_BYTES];
    parents_run(w, 1);
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, key);
    SPAWN(1, "child", key);
    SPAWN(1, "child", key);
    said(w, "OK v2 existing");
    agent_durable_result(w, 1, 1, 1, 1, STATUS_TIMEOUT, "late");
    world_run(w, 100);
    assert_int_equal(state_of(w, 2), INVOCATION_CANCELED);
    user_on_invocation(w, 8, "dead.redrive", 1);
    SPAWN(1, "child", key);
    world_run(w, 100);
    said(w, "spawn_reply 7 OK v3\n");
    assert_int_equal(state_of(w, 3), INVOCATION_QUEUED);
}

static void a_call_that_times_out_cancels_its_spawns(void **state)
{
    struct world *w = *state;
    world_deploy(w, "parent", 4);
    world_run(w, 1100);
    user_call(w, 1, 1, "parent", "", 0);
    agent_ready(w, 1, 1);
    SPAWN(1, "child", "k");
    agent_result(w, 1, 1, 1, 1, STATUS_TIMEOUT, "late");
    world_run(w, 100);
    assert_int_equal(state_of(w, 2), INVOCATION_CANCELED);
}

/* The call v1 runs on i1, and has spawned v2. A new leader takes over, and hears of it. */
static void call_outlives_its_leader(struct world *w, bool stopped)
{
    world_deploy(w, "parent", 4);
    world_run(w, 1100);
    user_call(w, 1, 1, "parent", "", 0);
    agent_ready(w, 1, 1);
    SPAWN(1, "child", "k");
    struct instance_report instance = report_n(w, 1, INSTANCE_READY);
    instance.function = "parent";
    instance.revision = catalog_current(catalog_function_find(core_catalog(w->core), "parent"))->id;
    struct attempt_report call = {
        .invocation = invocation_n(w, 1), .attempt = 1, .instance = instance.instance};
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = WORLD_TERM + 1,
                              .node_register = {.boot = 1,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = WORLD_MEMORY,
                                                .instances = &instance,
                                                .instances_count = 1,
                                                .attempts = &call,
                                                .attempts_count = stopped ? 0 : 1,
                                                .stopped_calls = &call,
                                                .stopped_calls_count = stopped ? 1 : 0}};
    core_receive(w->core, w->now, AGENT, &m);
    world_run(w, 100);
}

static void a_new_leader_cancels_the_spawns_of_a_stopped_call(void **state)
{
    call_outlives_its_leader(*state, true);
    assert_int_equal(state_of(*state, 2), INVOCATION_CANCELED);
}

static void a_new_leader_takes_the_depth_of_a_call_from_its_agent(void **state)
{
    struct world *w = *state;
    call_outlives_its_leader(w, false);
    assert_int_equal(state_of(w, 2), INVOCATION_QUEUED);
    struct caller deepest = {
        .invocation = invocation_n(w, 1), .instance = instance_n(w, 1), .depth = NESTED_DEPTH_MAX};
    ask(w, AGENT,
        (struct message){.type = MESSAGE_CALL,
                         .call = {.function = "child", .caller = &deepest, .caller_count = 1}});
    said(w, "nest at most 8 deep");
}

static void a_detached_spawn_begins_a_new_tree(void **state)
{
    struct world *w = *state;
    call_outlives_its_leader(w, false);
    struct caller deepest = {
        .invocation = invocation_n(w, 1), .instance = instance_n(w, 1), .depth = NESTED_DEPTH_MAX};
    struct message m = {
        .type = MESSAGE_SPAWN,
        .spawn = {.function = "child", .key = "next", .caller = &deepest, .caller_count = 1}};
    ask(w, AGENT, m);
    said(w, "nest at most 8 deep");
    deepest.detach = m.spawn.once = true;
    ask(w, AGENT, m);
    said(w, "nest at most 8 deep");
    m.spawn.once = false;
    ask(w, AGENT, m);
    assert_int_equal(jobs_find(&core_catalog(w->core)->jobs, invocation_n(w, 3))->child->depth, 1);
}

static void a_function_forgets_only_its_own_children(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    SPAWN(1, "child", "own");
    const struct lineage sibling = {.parent = {9, 9}, .function = "child", .depth = 1};
    apply(w, (struct command){.type = COMMAND_SPAWN,
                              .command_spawn = {.invocation = {8, 8},
                                                .function = "child",
                                                .tenant = "function.default.child",
                                                .key = "",
                                                .schedule = "",
                                                .priority = SPAWN_PRIORITY_DEFAULT,
                                                .deadline_at_ms = w->now.unix_ms + 60000,
                                                .ttl_ms = 60000,
                                                .lineage = (struct lineage[]){sibling},
                                                .lineage_count = 1}});
    const struct id128 ids[] = {invocation_n(w, 2), {8, 8}};
    for (size_t i = 0; i < 2; i++) {
        apply(w,
              (struct command){.type = COMMAND_INVOCATION_CANCEL,
                               .command_invocation_cancel = {.invocation = ids[i], .reason = ""}});
        ask(w, AGENT,
            (struct message){
                .type = MESSAGE_CHILD_CHANGE,
                .child_change = {.change = CHILD_FORGET, .invocation = ids[i], FROM(1)}});
    }
    assert_null(jobs_find(&core_catalog(w->core)->jobs, ids[0]));
    assert_non_null(jobs_find(&core_catalog(w->core)->jobs, ids[1]));
}

static void the_children_of_a_parent_are_bounded(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    struct lineage lineage = {.parent = invocation_n(w, 1), .function = "parent", .depth = 1};
    for (uint64_t n = 1; n < NESTED_PARENT_CHILDREN_MAX; n++) {
        apply(w, (struct command){.type = COMMAND_SPAWN,
                                  .command_spawn = {.invocation = {9, n},
                                                    .function = "child",
                                                    .tenant = "t",
                                                    .key = "",
                                                    .schedule = "",
                                                    .priority = 5,
                                                    .not_before_ms = w->now.unix_ms + 50000,
                                                    .deadline_at_ms = w->now.unix_ms + 90000,
                                                    .lineage = &lineage,
                                                    .lineage_count = 1}});
    }
    SPAWN(1, "child", "last");
    said(w, "spawn_reply 7 OK");
    SPAWN(1, "child", "beyond");
    said(w, "LIMIT this invocation of parent has 10000 unfinished children");
    SPAWN(1, "child", "last");
    said(w, "existing");
}

static void calls_end_when_the_namespace_of_the_callee_becomes_private(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    CALL(1, "shop/child");
    said(w, "start i2 shop/child");
    world_run(w, 50);
    apply(w, (struct command){.type = COMMAND_NAMESPACE_SET,
                              .command_namespace_set = {"shop", "yes", ""}});
    CALL(1, "shop/child");
    said(w, "DENIED parent has no valid binding to call shop/child");
    SPAWN(1, "shop/child", "k");
    said(w, "DENIED parent has no valid binding to call shop/child");
    CALL(1, "child");
    said(w, "start i3 child");
    apply(w, (struct command){.type = COMMAND_NAMESPACE_SET,
                              .command_namespace_set = {"shop", "no", ""}});
    SPAWN(1, "shop/child", "k");
    said(w, "spawn_reply 7 OK");
}

static int setup_enforced(void **state)
{
    const struct core_config config = {
        .access = {.mode = ACCESS_ENFORCE, .roots = {{"user1"}}, .roots_count = 1}};
    struct world *w = *state = world_new(&config);
    world_lead(w, WORLD_TERM);
    user_open(w, 2);
    world_tick(w, 10);
    apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                              .command_namespace_put = {.name = "shop", .owner = "user2"}});
    return 0;
}

static void a_deploy_and_a_rollback_need_the_right_to_call(void **state)
{
    struct world *w = *state;
    struct text names[] = {{"child"}, {"default/child"}};
    const struct message deploy = {.type = MESSAGE_DEPLOY, .deploy = {.spec = &w->spec}};
    w->spec.calls = names;
    w->spec.calls_count = 2;
    world_deploy(w, "shop/parent", 5);
    ask(w, 2, deploy);
    said(w, "function.call");
    w->spec.calls_count = 1;
    world_deploy(w, "shop/parent", 6);
    assert_true(core_admit(w->core, w->now, 2, &deploy));
    struct pair revision = {.key = "revision", .value = "05"};
    ask(w, 2,
        (struct message){.type = MESSAGE_ADMIN,
                         .admin = {"function.rollback", "shop/parent", &revision, 1}});
    said(w, "function.call");
}

/* ---- Applications ---- */

/* deploy: the ID that the functions of one manifest share. */
static void deploy_with(struct world *w, const char *name, unsigned revision, uint64_t deploy)
{
    w->spec.name = name;
    apply(w, (struct command){.type = COMMAND_DEPLOY,
                              .command_deploy = {.spec = &w->spec,
                                                 .revision = world_revision(revision),
                                                 .application = deploy}});
}

/* Later deploys join the application of `child`, and have no `calls`. */
static struct world *in_application(void **state)
{
    struct world *w = *state;
    w->spec.calls_count = 0;
    w->spec.application = "app";
    deploy_with(w, "child", 12, 0);
    return w;
}

static void an_application_admits_only_its_functions_in_its_namespace(void **state)
{
    struct world *w = in_application(state);
    world_deploy(w, "shop/child", 13);
    parents_run(w, 1);
    w->spec.application = "other";
    world_deploy(w, "stranger", 14);
    CALL(1, "child");
    said(w, "a1 start i2 child");
    CALL(1, "stranger");
    said(w, "DENIED");
    CALL(1, "f");
    said(w, "DENIED");
    CALL(1, "shop/child");
    said(w, "DENIED");
    CALL(1, "shop/absent");
    said(w, "DENIED");
    CALL(1, "absent");
    said(w, "NOT_FOUND no function is named absent");
    world_deploy(w, "child", 15);
    SPAWN(1, "child", "k");
    said(w, "DENIED");
}

static void an_application_reserves_nothing_and_its_stuck_trees_end(void **state)
{
    struct world *w = in_application(state);
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    parents_run(w, 2);
    CALL(1, "child");
    CALL(2, "child");
    world_run(w, DEADLOCK_MS);
    said(w, "deadlock: child cannot start");
}

static void the_calls_of_a_batch_can_be_a_deadlock(void **state)
{
    struct world *w = in_application(state);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.batch_max = w->spec.concurrency = 2;
    parents_run(w, 1);
    user_spawn(w, 1, 2, &(struct spawn){.function = "parent"});
    struct caller batch = {.instance = instance_n(w, 1)};
    ask(w, AGENT,
        (struct message){.type = MESSAGE_CALL,
                         .call = {.function = "child", .caller = &batch, .caller_count = 1}});
    world_run(w, DEADLOCK_MS);
    said(w, "deadlock: child cannot start, since parents that wait for children hold the capacity "
            "that it needs: parent (i-");
}

static void an_application_needs_rights_in_its_whole_namespace(void **state)
{
    struct world *w = *state;
    const struct message deploy = {.type = MESSAGE_DEPLOY, .deploy = {.spec = &w->spec}};
    apply(w, (struct command){
                 .type = COMMAND_BINDING_PUT,
                 .command_binding_put = {
                     .user = "user2", .role = "developer", .scope = "default/f", .reason = ""}});
    w->spec.name = "f";
    assert_true(core_admit(w->core, w->now, 2, &deploy));
    w->spec.application = "app";
    ask(w, 2, deploy);
    said(w, "function.deploy");
    w->spec.name = "shop/f";
    assert_true(core_admit(w->core, w->now, 2, &deploy));
}

/* Whether the invocation n may read the job. */
static bool reads(struct world *w, unsigned n, unsigned job)
{
    return core_admit_nested(
        w->core, w->now, AGENT,
        &(struct message){.type = MESSAGE_OUTCOME_QUERY,
                          .outcome_query = {.invocation = invocation_n(w, job), FROM(n)}});
}

/* The invocation n runs on the instance n. */
static void runs(struct world *w, unsigned n, const char *function)
{
    user_spawn(w, 1, n, &(struct spawn){.function = function});
    world_run(w, 1100);
    agent_ready(w, 1, n);
    said(w, "invoke");
}

static void the_functions_of_a_manifest_share_their_jobs_across_deploys(void **state)
{
    struct world *w = *state;
    deploy_with(w, "submit", 10, 1);
    deploy_with(w, "poll", 11, 1);
    deploy_with(w, "stranger", 12, 3);
    w->spec.calls_count = 0;
    deploy_with(w, "idle", 13, 1);
    runs(w, 1, "submit");
    runs(w, 2, "poll");
    runs(w, 3, "stranger");
    runs(w, 4, "idle");
    SPAWN(1, "child", "k");
    assert_true(reads(w, 2, 5));
    assert_false(reads(w, 3, 5));
    assert_false(reads(w, 4, 5));
    deploy_with(w, "submit", 14, 5);
    assert_true(reads(w, 2, 5));
    const struct message cancel = {
        .type = MESSAGE_CHILD_CHANGE,
        .child_change = {
            .change = CHILD_CANCEL, .invocation = invocation_n(w, 5), .reason = "", FROM(2)}};
    ask(w, AGENT, cancel);
    assert_int_equal(state_of(w, 5), INVOCATION_CANCELED);
}

static void the_deployer_of_one_function_does_not_inherit_its_manifest(void **state)
{
    struct world *w = *state;
    deploy_with(w, "submit", 10, 1);
    deploy_with(w, "poll", 11, 1);
    const struct command alone = {
        .type = COMMAND_DEPLOY,
        .by = "user/eve",
        .time_ms = w->now.unix_ms,
        .command_deploy = {.spec = &w->spec, .revision = world_revision(12)}};
    assert_int_equal(world_apply(w, &alone).code, STATUS_OK);
    deploy_with(w, "own", 13, 1);
    deploy_with(w, "own", 14, 0);
    runs(w, 1, "submit");
    runs(w, 2, "poll");
    runs(w, 3, "own");
    SPAWN(1, "child", "k");
    assert_false(reads(w, 2, 4));
    assert_true(reads(w, 3, 4));
}

static void an_application_reads_its_own_jobs_and_those_of_its_deployer(void **state)
{
    struct world *w = in_application(state);
    deploy_with(w, "submit", 10, 0);
    deploy_with(w, "poll", 11, 0);
    runs(w, 1, "submit");
    runs(w, 2, "poll");
    SPAWN(1, "child", "k");
    user_spawn(w, 1, 4, &(struct spawn){.function = "child"});
    user_spawn(w, 2, 5, &(struct spawn){.function = "child"});
    user_spawn(w, 1, 6, &(struct spawn){.function = "f"});
    assert_true(reads(w, 2, 3));
    assert_true(reads(w, 2, 4));
    assert_false(reads(w, 2, 5));
    assert_false(reads(w, 2, 6));
    AWAIT(2, 4);
    not_said(w, "NOT_FOUND");
    world_run(w, DEADLOCK_MS);
    user_on_invocation(w, 8, "invocation.cancel", 4);
    said(w, "a1 outcome 7 v4 canceled");
}

/* ---- Through a gateway ---- */

enum { GATEWAY = 10 };

static struct caller caller_n(struct world *w, unsigned n)
{
    const struct instance *i = instance_find(w->core, instance_n(w, n));
    return (struct caller){.invocation = invocation_n(w, n),
                           .instance = i->id,
                           .function = i->function->name,
                           .revision = i->side->id,
                           .boot = i->node->boot};
}

static bool gateway_asks(struct world *w, struct caller caller, const char *function)
{
    const struct message m = {
        .type = MESSAGE_CALL,
        .request = 7,
        .call = {
            .function = function, .routing = ROUTING_ASK, .caller = &caller, .caller_count = 1}};
    const bool admitted = core_admit_nested(w->core, w->now, GATEWAY, &m);
    if (admitted) {
        core_receive(w->core, w->now, GATEWAY, &m);
    }
    return admitted;
}

static void a_gateway_asks_only_for_the_agent_that_runs_the_caller(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    core_peer_open(w->core, w->now, GATEWAY, &(struct identity){.role = ROLE_WEB, .name = {"w1"}});
    struct caller elsewhere = caller_n(w, 1), other = elsewhere, newer = elsewhere;
    elsewhere.boot++;
    other.function = "child";
    newer.revision.v[0]++;
    assert_false(gateway_asks(w, elsewhere, "child"));
    assert_false(gateway_asks(w, other, "child"));
    assert_false(gateway_asks(w, newer, "child"));
    assert_false(gateway_asks(w, caller_n(w, 1), "f"));
    assert_true(gateway_asks(w, caller_n(w, 1), "child"));
    assert_non_null(nested_parent_find(w->core, invocation_n(w, 1), instance_n(w, 1)));
    said(w, "a1 start i2 child");
    agent_ready(w, 1, 2);
    said(w, "slot_grant");
}

static uint64_t permit_ms(struct world *w, struct digest revision, const char *callee)
{
    char user[PERMIT_USER_BYTES];
    const struct permit_key key = {.token = revision, .function = callee, .caller = "parent"};
    return permits_judge_caller(w->core, w->now, &key, user).valid_ms;
}

static void a_permit_follows_the_calls_of_its_revision(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    const struct digest revision = caller_n(w, 1).revision;
    assert_true(permit_ms(w, revision, "child") > ROUTED_OFFLINE_MS_DEFAULT);
    assert_int_equal(permit_ms(w, revision, "f"), 0);
    assert_int_equal(permit_ms(w, (struct digest){{0xee}}, "child"), 0);
}

static void a_parent_waits_for_a_call_that_a_gateway_has_tried(void **state)
{
    struct world *w = *state;
    parents_run(w, 1);
    user_call(w, 1, 5, "child", "x", 0);
    agent_ready(w, 1, 2);
    struct caller parent = caller_n(w, 1);
    struct call_record r = {.invocation = {1, 1},
                            .attempt = 1,
                            .instance = instance_n(w, 2),
                            .events = CALL_BEGUN | CALL_TRIED,
                            .user = "function/parent",
                            .message = "",
                            .function = "child",
                            .timeout_ms = 60000,
                            .parent = &parent,
                            .parent_count = 1};
    const struct message m = {.type = MESSAGE_CALL_RECORDS, .call_records = {&r, 1}};
    core_receive(w->core, w->now, AGENT, &m);
    core_check(w->core);
    assert_int_equal(attempt_find(w->core, r.invocation)->depth, 1);
    assert_non_null(nested_parent_find(w->core, parent.invocation, parent.instance));
    r.events = CALL_ENDED;
    core_receive(w->core, w->now, AGENT, &m);
    assert_null(nested_parent_find(w->core, parent.invocation, parent.instance));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(parents_that_fill_the_cpu_lend_it),
        TEST(a_gateway_asks_only_for_the_agent_that_runs_the_caller),
        TEST(a_permit_follows_the_calls_of_its_revision),
        TEST(a_parent_waits_for_a_call_that_a_gateway_has_tried),
        TEST(parents_leave_memory_for_their_child),
        TEST(parents_leave_quota_for_their_child),
        TEST(a_tree_that_cannot_fit_starts_and_is_a_deadlock),
        TEST(lent_cpu_is_lent_within_the_quota_to_children_alone),
        TEST(parents_leave_running_attempts_for_their_child),
        TEST(an_awaited_child_passes_a_hold_and_its_sibling_does_not),
        TEST(a_child_starts_on_its_parents_draining_node),
        TEST(a_child_inherits_the_priority_within_its_namespace_while_it_is_awaited),
        TEST(children_take_turns_by_the_tenant_of_their_root),
        TEST(only_a_redrive_of_the_parent_revives_its_dead_child),
        TEST(an_instance_calls_without_a_parent_and_lends_nothing),
        TEST(a_durable_attempt_carries_its_depth),
        TEST(a_running_limit_that_parents_fill_is_a_deadlock),
        TEST(a_recursion_takes_the_capacity_of_other_callees_and_then_is_a_deadlock),
        TEST(the_depth_is_bounded),
        TEST(only_named_callees_of_the_same_class_and_running_callers_pass),
        TEST(a_function_sees_only_its_own_children),
        TEST(calls_end_when_the_namespace_of_the_callee_becomes_private),
        TEST(a_new_leader_cancels_the_children_of_a_canceled_parent),
        TEST(a_parent_that_timed_out_spawns_anew_after_a_redrive),
        TEST(a_call_that_times_out_cancels_its_spawns),
        TEST(a_new_leader_cancels_the_spawns_of_a_stopped_call),
        TEST(a_new_leader_takes_the_depth_of_a_call_from_its_agent),
        TEST(the_children_of_a_parent_are_bounded),
        TEST(a_detached_spawn_begins_a_new_tree),
        TEST(a_function_forgets_only_its_own_children),
        TEST(an_application_admits_only_its_functions_in_its_namespace),
        TEST(an_application_reserves_nothing_and_its_stuck_trees_end),
        TEST(the_calls_of_a_batch_can_be_a_deadlock),
        TEST(the_functions_of_a_manifest_share_their_jobs_across_deploys),
        TEST(the_deployer_of_one_function_does_not_inherit_its_manifest),
        TEST(an_application_reads_its_own_jobs_and_those_of_its_deployer),
        cmocka_unit_test_setup_teardown(an_application_needs_rights_in_its_whole_namespace,
                                        setup_enforced, world_teardown),
        cmocka_unit_test_setup_teardown(a_deploy_and_a_rollback_need_the_right_to_call,
                                        setup_enforced, world_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
