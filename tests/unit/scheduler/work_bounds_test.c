/* The namespace shop exhausts each bound on calls and durable invocations, and bank goes on. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/probe.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/namespace_states.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

enum { CALLS_MAX = 12, MIB = 1 << 20, FILES_BYTES_MAX = 16 * MIB, HOUR_MS = 3600000 };

static const uint8_t large[SPAWN_INLINE_BYTES_MAX];

static void set(struct world *w, const char *key, const char *value)
{
    const struct command cmd = {
        .type = COMMAND_SETTING, .by = "", .command_setting = {.key = key, .value = value}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static int setup_default(void **state)
{
    const struct core_config config = {.calls_max = CALLS_MAX,
                                       .payload_files_bytes_max = FILES_BYTES_MAX};
    struct world *w = *state = world_new(&config);
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    user_open(w, 2);
    agent_up(w, 1);
    world_run(w, 1100);
    w->spec.queue_max = 1000;
    w->spec.scale_max = 1;
    w->spec.idle_ms = HOUR_MS;
    world_deploy(w, "f", 1);
    forget_lines(w);
    return 0;
}

/* Creates the first count of shop and bank. */
static void namespaces_create(struct world *w, size_t count)
{
    static const char *const names[] = {"shop", "bank"};
    for (size_t k = 0; k < count; k++) {
        const struct command cmd = {.type = COMMAND_NAMESPACE_PUT,
                                    .by = "",
                                    .command_namespace_put = {.name = names[k], .owner = "ann"}};
        assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    }
}

static int setup(void **state)
{
    (void)setup_default(state);
    struct world *w = *state;
    namespaces_create(w, 2);
    world_deploy(w, "shop/f", 1);
    world_deploy(w, "bank/f", 1);
    forget_lines(w);
    return 0;
}

static bool said(const struct world *w, const char *text)
{
    return strstr(w->text, text) != nullptr;
}

static void expect_said(const struct world *w, const char *text)
{
    if (!said(w, text)) {
        fail_msg("\"%s\" is not in:\n%s", text, w->text);
    }
}

static bool shows(struct world *w, const char *what, const char *name, const char *text)
{
    user_query(w, 99, what, name);
    forget_lines(w);
    return strstr(w->records, text) != nullptr;
}

static const struct job_namespace *stored(const struct world *w, const char *function)
{
    return jobs_namespace_find(&core_catalog(w->core)->jobs, function);
}

/* Calls until a call is refused, and returns how many are open. */
static unsigned calls_fill(struct world *w, const char *function, const char *input)
{
    for (unsigned count = 0;; count++) {
        forget_lines(w);
        user_call(w, 1, 7, function, input, 0);
        if (said(w, " LIMIT ")) {
            return count;
        }
    }
}

/* Whether the spawn is accepted. Its invocation does not start. */
static bool spawns(struct world *w, uint64_t user, const char *function, size_t bytes)
{
    forget_lines(w);
    user_spawn(w, user, 7,
               &(struct spawn){
                   .function = function, .payload = bytes_of(large, bytes), .delay_ms = HOUR_MS});
    return !said(w, " LIMIT ");
}

/* Commits an invocation as an earlier leader could have, and returns its id. */
static struct id128 put(struct world *w, struct command_spawn s)
{
    s.invocation = (struct id128){1, w->index + 1};
    s.tenant = s.tenant != nullptr ? s.tenant : "user1";
    s.key = s.schedule = "";
    s.priority = SPAWN_PRIORITY_DEFAULT;
    s.ttl_ms = HOUR_MS;
    s.deadline_at_ms = w->now.unix_ms + 2 * HOUR_MS;
    const struct command cmd = {
        .type = COMMAND_SPAWN, .by = "", .time_ms = w->now.unix_ms, .command_spawn = s};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    return s.invocation;
}

static struct id128 put_delayed(struct world *w, struct command_spawn s)
{
    s.not_before_ms = w->now.unix_ms + HOUR_MS;
    return put(w, s);
}

static void finish(struct world *w, struct command_finish f)
{
    f.message = f.node = "";
    const struct command cmd = {
        .type = COMMAND_FINISH, .by = "", .time_ms = w->now.unix_ms, .command_finish = f};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

/* ---- Calls and waiters ---- */

static void a_stuck_function_leaves_calls_for_the_others_in_default(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 1);
    assert_int_equal(calls_fill(w, "f", ""), CALLS_MAX);
    expect_said(w, "function f has reached its limit of open calls (12, with 0 MiB)");
    assert_int_equal(calls_fill(w, "g", ""), CALLS_MAX / 4);
    assert_true(shows(w, "alerts", "", "alert=namespace_full/default"));
    user_close(w, 1);
    user_open(w, 1);
    world_run(w, 16000);
    assert_false(shows(w, "alerts", "", "namespace_full"));
    assert_int_equal(calls_fill(w, "f", ""), CALLS_MAX);
}

static void many_stuck_functions_leave_bytes_for_other_namespaces(void **state)
{
    struct world *w = *state;
    core_memory(w->core, 8 * 80);
    for (unsigned k = 0; k < 8; k++) {
        char name[16];
        (void)snprintf(name, sizeof name, "shop/f%u", k);
        world_deploy(w, name, 1);
        (void)calls_fill(w, name, "ten bytes!");
    }
    expect_said(w, "namespace shop has reached its limit of open calls (10, with 0 MiB)");
    assert_int_equal(calls_fill(w, "bank/f", "ten bytes!"), 3);
}

static void wait_for(struct world *w, uint64_t user, uint64_t request, struct id128 invocation)
{
    const struct message m = {.type = MESSAGE_OUTCOME_QUERY,
                              .request = request,
                              .outcome_query = {.invocation = invocation, .wait_ms = HOUR_MS}};
    core_receive(w->core, w->now, user, &m);
}

static void a_namespace_leaves_waiters_for_others(void **state)
{
    struct world *w = *state;
    struct id128 shop = put_delayed(w, (struct command_spawn){.function = "shop/f"});
    struct id128 bank = put_delayed(w, (struct command_spawn){.function = "bank/f"});
    for (uint64_t k = 1; k <= CORE_OUTCOME_WAITS_MAX; k++) {
        wait_for(w, 1, k, shop);
    }
    wait_for(w, 2, 1, bank);
    expect(w, "");
    wait_for(w, 2, 2, shop);
    expect(w, "u2 outcome 2 LIMIT namespace shop has reached its limit of requests that wait for "
              "outcomes (100000); try again\n");
    user_close(w, 1);
    wait_for(w, 2, 3, shop);
    expect(w, "");
}

/* ---- Spawns ---- */

static void many_users_of_a_namespace_leave_uncommitted_work_for_others(void **state)
{
    struct world *w = *state;
    w->hold = true;
    for (uint64_t user = 3; user < 20; user++) {
        user_open(w, user);
        while (spawns(w, user, "shop/f", sizeof large)) {
        }
    }
    expect_said(w, "namespace shop has reached its limit of uncommitted work");
    for (unsigned k = 0; k < 100; k++) {
        assert_true(spawns(w, 2, "bank/f", sizeof large));
    }
}

static void the_queue_limits_count_spawns_in_flight(void **state)
{
    struct world *w = *state;
    set(w, "namespace.shop.queued", "5");
    set(w, "tenant.user2.queued", "2");
    w->hold = true;
    for (unsigned k = 0; k < 20; k++) {
        assert_int_equal(spawns(w, 2, "bank/f", 1), k < 2);
        assert_int_equal(spawns(w, 1, "shop/f", 1), k < 5);
    }
    expect_said(w, "5 invocations are queued in shop, as many as namespace.shop.queued allows");
    world_commit(w);
    assert_false(spawns(w, 1, "shop/f", 1));
    w->hold = false;
    world_run(w, 16000);
    assert_true(shows(w, "alerts", "", "alert=namespace_full/shop"));
    set(w, "namespace.shop.queued", "6");
    assert_false(shows(w, "alerts", "", "namespace_full"));
}

static void the_queue_limit_holds_for_redrives(void **state)
{
    struct world *w = *state;
    for (unsigned k = 0; k < 5; k++) {
        struct id128 id = put_delayed(w, (struct command_spawn){.function = "shop/f"});
        finish(w, (struct command_finish){.invocation = id, .code = STATUS_FAILED});
    }
    set(w, "namespace.shop.queued", "2");
    user_admin(w, 8, "dead.redrive", "", "function", "shop/f");
    expect_said(w, "2 done, 1 failed: 2 invocations are queued in shop");
    assert_int_equal(stored(w, "shop/f")->queued, 2);
}

static void a_namespace_leaves_memory_for_others(void **state)
{
    struct world *w = *state;
    core_memory(w->core, 5 * 17 * sizeof large);
    while (spawns(w, 1, "shop/f", sizeof large)) {
    }
    expect_said(w, "namespace shop has reached its limit of stored invocations (12, with 0 MiB)");
    assert_true(spawns(w, 1, "bank/f", sizeof large));
    assert_true(shows(w, "alerts", "", "alert=namespace_full/shop"));
    assert_false(shows(w, "alerts", "", "leader_full"));
    assert_true(shows(w, "why", "shop/f", "limit of stored invocations"));
    assert_false(shows(w, "why", "bank/f", "limit of stored invocations"));

    struct buffer state_bytes = {};
    world_snapshot(w, &state_bytes);
    world_follow(w, "");
    assert_true(status_is_ok(
        core_restore(w->core, w->now, bytes_of(state_bytes.data, state_bytes.size), nullptr)));
    buffer_close(&state_bytes);
    world_lead(w, WORLD_TERM + 1);
    assert_false(spawns(w, 1, "shop/f", sizeof large));
    assert_true(spawns(w, 1, "bank/f", sizeof large));
}

static void default_alone_has_all_of_the_memory_and_the_payload_store(void **state)
{
    struct world *w = *state;
    core_memory(w->core, 5 * 17 * sizeof large);
    const struct spawn s = {.function = "f", .key = "", .payload_bytes = 4 * MIB};
    const struct core_storing storing = {12 * MIB, 12 * MIB, 3};
    struct errmsg msg;
    assert_true(status_is_ok(core_spawn_check(w->core, w->now, 1, &s, &storing, &msg)));
    while (spawns(w, 1, "f", sizeof large)) {
    }
    assert_int_equal(stored(w, "f")->jobs, 16);
}

static void a_named_namespace_has_all_of_the_memory_while_default_is_unused(void **state)
{
    struct world *w = *state;
    namespaces_create(w, 1);
    world_deploy(w, "shop/f", 1);
    core_memory(w->core, 5 * 17 * sizeof large);
    while (spawns(w, 1, "shop/f", sizeof large)) {
    }
    assert_int_equal(stored(w, "shop/f")->jobs, 12);
    const struct command delete = {
        .type = COMMAND_FUNCTION_DELETE, .by = "", .command_function_delete = {.name = "f"}};
    assert_int_equal(world_apply(w, &delete).code, STATUS_OK);
    while (spawns(w, 1, "shop/f", sizeof large)) {
    }
    assert_int_equal(stored(w, "shop/f")->jobs, 16);
}

static void the_namespace_of_exercises_counts_only_while_it_is_used(void **state)
{
    struct world *w = *state;
    namespaces_create(w, 0);
    const struct command create = {
        .type = COMMAND_NAMESPACE_PUT,
        .by = "",
        .command_namespace_put = {.name = PROBE_NAMESPACE, .owner = "ann"}};
    assert_int_equal(world_apply(w, &create).code, STATUS_OK);
    assert_false(namespaces_are_shared(w->core));
    world_deploy(w, PROBE_FUNCTION, 1);
    assert_false(namespaces_are_shared(w->core));
    world_deploy(w, PROBE_NAMESPACE "/other", 1);
    assert_true(namespaces_are_shared(w->core));
    const struct command delete = {.type = COMMAND_FUNCTION_DELETE,
                                   .by = "",
                                   .command_function_delete = {.name = PROBE_NAMESPACE "/other"}};
    assert_int_equal(world_apply(w, &delete).code, STATUS_OK);
    assert_false(namespaces_are_shared(w->core));
    user_call(w, 1, 7, PROBE_FUNCTION, "x", 0);
    world_run(w, 100);
    assert_true(namespaces_are_shared(w->core));
}

static void kept_outputs_hold_only_their_own_namespace(void **state)
{
    struct world *w = *state;
    core_memory(w->core, 5 * 40 * sizeof large);
    for (unsigned k = 0; k < 37; k++) {
        struct id128 id = put_delayed(w, (struct command_spawn){.function = "shop/f"});
        finish(w, (struct command_finish){
                      .invocation = id, .attempt = 1, .output = bytes_of(large, sizeof large)});
    }
    (void)put(w, (struct command_spawn){.function = "shop/f"});
    user_spawn(w, 1, 7, &(struct spawn){.function = "bank/f"});
    world_run(w, 200);
    expect(w, "a1 start i1 bank/f\nu1 spawn_reply 7 OK v1\n");
    assert_true(shows(w, "alerts", "", "so no attempt starts"));
    core_memory(w->core, UINT64_MAX);
    world_run(w, 200);
    expect(w, "a1 start i2 shop/f\n");
}

static void a_namespace_that_is_full_of_inputs_still_runs_them(void **state)
{
    struct world *w = *state;
    core_memory(w->core, 5 * sizeof large);
    (void)put(
        w, (struct command_spawn){.function = "shop/f", .payload = bytes_of(large, sizeof large)});
    expect(w, "a1 start i1 shop/f\n");
}

static void a_namespace_leaves_tenants_for_others(void **state)
{
    struct world *w = *state;
    (void)put_delayed(w, (struct command_spawn){.function = "shop/f"});
    for (unsigned k = 1; k < WORK_TENANTS_MAX; k++) {
        char tenant[16];
        (void)snprintf(tenant, sizeof tenant, "token.t%u", k);
        (void)put_delayed(w, (struct command_spawn){.function = "shop/f", .tenant = tenant});
    }
    assert_false(spawns(w, 2, "shop/f", 1));
    expect_said(w, "namespace shop has reached its limit of tenants");
    assert_true(spawns(w, 1, "shop/f", 1));
    assert_true(spawns(w, 2, "bank/f", 1));
}

/* ---- Payload files ---- */

static struct status input_check(struct world *w, const char *function, struct core_storing storing,
                                 struct errmsg *msg)
{
    const struct spawn s = {.function = function, .key = "", .payload_bytes = MIB};
    return core_spawn_check(w->core, w->now, 1, &s, &storing, msg);
}

static struct id128 put_file(struct world *w, uint8_t content)
{
    return put_delayed(w, (struct command_spawn){.function = "shop/f",
                                                 .payload_ref = {{content}},
                                                 .payload_bytes = MIB});
}

static enum status_code output_check(struct world *w, struct id128 invocation, uint64_t bytes)
{
    struct errmsg msg;
    return core_output_check(w->core, w->now, invocation, bytes, &(struct core_storing){}, &msg)
        .code;
}

static void a_namespace_leaves_payload_files_for_others(void **state)
{
    struct world *w = *state;
    struct errmsg msg;
    for (unsigned k = 0; k < 20; k++) {
        (void)put_file(w, 1); /* Equal inputs are one file. */
    }
    assert_int_equal(
        input_check(w, "shop/f", (struct core_storing){11 * MIB, 11 * MIB, 11}, &msg).code,
        STATUS_LIMIT);
    uint8_t files = 1;
    struct id128 last = {};
    while (status_is_ok(input_check(w, "shop/f", (struct core_storing){}, &msg))) {
        last = put_file(w, ++files);
    }
    assert_int_equal(files, 11);
    assert_string_equal(msg.text,
                        "namespace shop has reached its share of limits.payloads (11 of 16 MiB)");
    assert_true(status_is_ok(input_check(w, "bank/f", (struct core_storing){}, &msg)));
    assert_int_equal(output_check(w, last, MIB), STATUS_OK);
    assert_int_equal(output_check(w, last, 4 * MIB), STATUS_LIMIT);
}

static void kept_outputs_leave_payload_files_for_others(void **state)
{
    struct world *w = *state;
    struct id128 id = put_delayed(w, (struct command_spawn){.function = "shop/f"});
    uint8_t files = 0;
    while (output_check(w, id, MIB) == STATUS_OK) {
        finish(w,
               (struct command_finish){
                   .invocation = id, .attempt = 1, .output_ref = {{++files}}, .output_bytes = MIB});
        assert_int_equal(output_check(w, id, MIB), STATUS_CONFLICT);
        id = put_delayed(w, (struct command_spawn){.function = "shop/f"});
    }
    assert_int_equal(files, 11);
    id = put_delayed(w, (struct command_spawn){.function = "bank/f"});
    assert_int_equal(output_check(w, id, MIB), STATUS_OK);
}

static void a_large_spawn_is_checked_against_the_queue_limits_first(void **state)
{
    struct world *w = *state;
    struct errmsg msg;
    set(w, "namespace.shop.queued", "1");
    assert_int_equal(input_check(w, "shop/f", (struct core_storing){1, 1, 1}, &msg).code,
                     STATUS_LIMIT);
    w->spec.durable_queue_max = 1;
    world_deploy(w, "bank/f", 2);
    assert_true(spawns(w, 1, "bank/f", 1));
    assert_int_equal(input_check(w, "bank/f", (struct core_storing){}, &msg).code, STATUS_LIMIT);
    assert_non_null(strstr(msg.text, "limits.queue"));
}

/* ---- Schedules ---- */

static void deploy_scheduled(struct world *w, const char *function, size_t schedules)
{
    static struct schedule_spec every[16];
    for (size_t k = 0; k < schedules; k++) {
        every[k] = (struct schedule_spec){.name = &"abcdefghijklmnop"[k], .cron = "@every 1s"};
    }
    w->spec.schedules = every;
    w->spec.schedules_count = schedules;
    world_deploy(w, function, 2);
}

static void the_queue_limit_holds_for_schedules(void **state)
{
    struct world *w = *state;
    set(w, "namespace.shop.queued", "3");
    deploy_scheduled(w, "shop/f", 2);
    world_run(w, 4000);
    assert_int_equal(stored(w, "shop/f")->queued, 3);
    assert_true(shows(w, "why", "shop/f", "namespace.shop.queued"));
    set(w, "namespace.shop.queued", "");
    set(w, "tenant.schedules.queued", "4");
    world_run(w, 2000);
    assert_int_equal(stored(w, "shop/f")->queued, 4);
    assert_true(
        shows(w, "why", "shop/f", "schedules do not fire: 4 invocations of shop/schedules"));
}

static void each_namespace_s_schedules_are_a_tenant(void **state)
{
    struct world *w = *state;
    set(w, "tenant.schedules.running", "1");
    w->spec.concurrency = 4;
    deploy_scheduled(w, "shop/f", 1);
    world_run(w, 3000);
    agent_ready(w, 1, 1);
    deploy_scheduled(w, "bank/f", 1);
    world_run(w, 3000);
    agent_ready(w, 1, 2);
    assert_int_equal(stored(w, "shop/f")->running, 1);
    assert_int_equal(stored(w, "bank/f")->running, 1);
    assert_true(shows(w, "tenants", "", "tenant=bank/schedules"));
    assert_true(shows(w, "why", "shop/f",
                      "tenant.schedules.running (1) holds back the invocations of tenant "
                      "shop/schedules"));
}

static void many_schedules_delay_only_their_own_namespace(void **state)
{
    struct world *w = *state;
    set(w, "namespace.shop.running", "1");
    w->spec.cpu_millis = 2 * WORLD_CPU; /* Nothing starts. */
    char name[16];
    for (unsigned k = 0; k < 40; k++) {
        (void)snprintf(name, sizeof name, "shop/f%u", k);
        deploy_scheduled(w, name, 16);
    }
    deploy_scheduled(w, "bank/f", 1);
    world_run(w, 6000);
    assert_in_range(stored(w, "bank/f")->queued, 5, 6);
    assert_true(jobs_function_find(&core_catalog(w->core)->jobs, name)->queued > 0);
}

/* ---- skep why ---- */

static void why_names_the_limit_that_holds_work_back(void **state)
{
    struct world *w = *state;
    w->spec.running_max = 1;
    world_deploy(w, "f", 2);
    set(w, "namespace.default.running", "1");
    set(w, "tenant.default.rate", "1/h");
    spawn(w, 7, "a");
    agent_ready(w, 1, 1);
    assert_false(shows(w, "why", "f", "holds back"));
    spawn(w, 8, "b");
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 2), INVOCATION_PREFIX, id);
    user_query(w, 9, "why", id);
    expect_records(w, "scaling.max (1) holds back the work of f: all 1 slots are busy");
    expect_records(w, "limits.running (1) holds back");
    expect_records(w, "namespace.default.running (1) holds back");
    expect_records(w, "tenant.default.rate (1/h) holds back the invocations of tenant user1");
}

static void why_names_scaling_max_for_a_call(void **state)
{
    struct world *w = warm(state);
    user_call(w, 1, 7, "f", "", 0);
    assert_false(shows(w, "why", "f", "scaling.max"));
    user_call(w, 1, 8, "f", "", 0);
    assert_true(shows(w, "why", "f", "scaling.max (1)"));
}

int main(void)
{
#define SHARED(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
#define ALONE(name) cmocka_unit_test_setup_teardown(name, setup_default, world_teardown)
    const struct CMUnitTest tests[] = {
        ALONE(a_stuck_function_leaves_calls_for_the_others_in_default),
        SHARED(many_stuck_functions_leave_bytes_for_other_namespaces),
        SHARED(a_namespace_leaves_waiters_for_others),
        SHARED(many_users_of_a_namespace_leave_uncommitted_work_for_others),
        SHARED(the_queue_limits_count_spawns_in_flight),
        SHARED(the_queue_limit_holds_for_redrives),
        SHARED(a_namespace_leaves_memory_for_others),
        ALONE(default_alone_has_all_of_the_memory_and_the_payload_store),
        ALONE(the_namespace_of_exercises_counts_only_while_it_is_used),
        ALONE(a_named_namespace_has_all_of_the_memory_while_default_is_unused),
        SHARED(kept_outputs_hold_only_their_own_namespace),
        SHARED(a_namespace_that_is_full_of_inputs_still_runs_them),
        SHARED(a_namespace_leaves_tenants_for_others),
        SHARED(a_namespace_leaves_payload_files_for_others),
        SHARED(kept_outputs_leave_payload_files_for_others),
        SHARED(a_large_spawn_is_checked_against_the_queue_limits_first),
        SHARED(the_queue_limit_holds_for_schedules),
        SHARED(each_namespace_s_schedules_are_a_tenant),
        SHARED(many_schedules_delay_only_their_own_namespace),
        ALONE(why_names_the_limit_that_holds_work_back),
        ALONE(why_names_scaling_max_for_a_call),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
