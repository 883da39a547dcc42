/* Nothing of a deleted namespace reaches the next namespace of that name. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/cluster/namespace_deletions.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { AGENT_PEERS = 100, REQUEST = 70, LONG_MS = DELETION_WAIT_MS + 500, SHORT_MS = 300 };

static void apply(struct world *w, struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void create(struct world *w, const char *name)
{
    apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                              .command_namespace_put = {.name = name, .owner = "olga"}});
}

static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    create(w, "team");
    w->spec.timeout_ms = 60000;
    w->spec.snapshot = "memory";
    world_deploy(w, "team/api", 1);
    forget_lines(w);
    return 0;
}

static void delete_function(struct world *w)
{
    apply(w, (struct command){.type = COMMAND_FUNCTION_DELETE,
                              .command_function_delete = {.name = "team/api"}});
}

/* Asks for the deletion, and lets so much time pass. */
static void ask(struct world *w, uint64_t ms)
{
    forget_lines(w);
    user_admin(w, REQUEST, "namespace.delete", "team", nullptr, nullptr);
    world_run(w, ms);
}

static bool exists(const struct world *w)
{
    return access_has_namespace(&core_catalog(w->core)->access, "team");
}

static void said(const struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", w->text, text);
    }
}

static struct instance_report old_instance(struct world *w)
{
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    r.function = "team/api";
    return r;
}

static void register_in(struct world *w, unsigned node, uint64_t term, struct instance_report *r)
{
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = term,
                              .node_register = {.boot = 1,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = WORLD_MEMORY,
                                                .instances = r,
                                                .instances_count = r != nullptr}};
    core_receive(w->core, w->now, AGENT_PEERS + node, &m);
}

static void tell_snapshot(struct world *w, uint32_t state, const char *why, uint64_t made_ms)
{
    struct snapshot_report r = {.revision = world_revision(1),
                                .function = "team/api",
                                .state = state,
                                .why = why,
                                .made_ms = made_ms};
    struct snapshot_inventory all = {.snapshots = &r, .snapshots_count = 1};
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .heartbeat = {.snapshots = &all, .snapshots_count = 1}};
    core_receive(w->core, w->now, AGENT_PEERS + 1, &m);
}

static void a_running_call_refuses_the_deletion(void **state)
{
    struct world *w = *state;
    user_call(w, 2, 1, "team/api", "long", 0);
    agent_ready(w, 1, 1);
    delete_function(w);
    ask(w, LONG_MS);
    said(w, "u1 reply 70 CONFLICT namespace team still has an instance of team/api on node n1");
    assert_true(exists(w));
}

static void the_deletion_waits_for_an_instance_that_stops(void **state)
{
    struct world *w = *state;
    user_call(w, 2, 1, "team/api", "short", 0);
    agent_ready(w, 1, 1);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    delete_function(w);
    ask(w, SHORT_MS);
    assert_true(exists(w));
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, SHORT_MS);
    said(w, "u1 reply 70 OK");
    create(w, "team");
    world_deploy(w, "team/api", 1);
    user_query(w, 3, "recent_functions", "");
    assert_null(strstr(w->records, "calls=1"));
}

static void a_new_leader_waits_for_reports_and_for_what_they_name(void **state)
{
    struct world *w = *state;
    struct instance_report r = old_instance(w);
    r.inflight = 1;
    delete_function(w);
    world_lead(w, WORLD_TERM + 1);
    ask(w, SHORT_MS);
    assert_true(exists(w));
    register_in(w, 1, WORLD_TERM + 1, &r);
    world_run(w, LONG_MS);
    said(w, "u1 reply 70 CONFLICT namespace team still has an instance of team/api");
    agent_ended(w, 1, 1, STATUS_OK, "");
    ask(w, 0);
    assert_false(exists(w));
}

static void a_lost_node_that_returns_gives_the_successor_no_instance(void **state)
{
    struct world *w = *state;
    struct instance_report r = old_instance(w);
    r.instance = id_make(w->now.unix_ms, 1, 1);
    r.inflight = 1;
    agent_up(w, 2);
    agent_close(w, 2);
    delete_function(w);
    ask(w, SHORT_MS);
    assert_true(exists(w));
    world_run(w, LONG_MS);
    said(w, "u1 reply 70 OK");
    create(w, "team");
    world_deploy(w, "team/api", 1);
    agent_open(w, 2);
    register_in(w, 2, WORLD_TERM, &r);
    said(w, "a2 stop");
    user_query(w, 3, "instances", "team/api");
    said(w, "u1 records 3 OK rows=0");
}

static void a_function_that_is_being_deleted_does_not_hide_its_instance(void **state)
{
    struct world *w = *state;
    user_call(w, 2, 1, "team/api", "long", 0);
    agent_ready(w, 1, 1);
    w->hold = true;
    user_admin(w, 1, "function.delete", "team/api", nullptr, nullptr);
    ask(w, 0);
    w->hold = false;
    world_run(w, LONG_MS);
    said(w, "u1 reply 70 CONFLICT namespace team still has an instance");
}

static void snapshots_are_deleted_first(void **state)
{
    struct world *w = *state;
    const uint64_t made_ms = w->now.unix_ms + 3600 * 1000; /* The node's clock is ahead. */
    tell_snapshot(w, SNAPSHOT_OFFERED, "", made_ms);
    delete_function(w);
    ask(w, SHORT_MS);
    said(w, "a1 snapshot_order 0 delete r1");
    assert_true(exists(w));
    tell_snapshot(w, SNAPSHOT_QUARANTINED, "it was deleted", made_ms);
    world_run(w, SHORT_MS);
    assert_false(exists(w));
    create(w, "team");
    tell_snapshot(w, SNAPSHOT_QUARANTINED, "it was deleted", made_ms);
    user_query(w, 3, "snapshots", "");
    said(w, "u1 records 3 OK rows=0");
}

static void a_snapshot_older_than_its_namespace_is_deleted_and_never_offered(void **state)
{
    struct world *w = *state;
    tell_snapshot(w, SNAPSHOT_OFFERED, "", w->now.unix_ms - 1);
    user_query(w, 3, "snapshots", "");
    expect(w, "a1 snapshot_order 0 delete r1\nu1 records 3 OK rows=0\n");
    tell_snapshot(w, SNAPSHOT_OFFERED, "", w->now.unix_ms);
    user_query(w, 4, "snapshots", "");
    expect(w, "u1 records 4 OK rows=1\n");
}

static void a_waiting_deletion_ends_with_the_leadership(void **state)
{
    struct world *w = *state;
    agent_close(w, 1);
    delete_function(w);
    ask(w, 0);
    world_follow(w, "127.0.0.1:2");
    world_tick(w, 10);
    said(w, "u1 reply 70 NOT_LEADER");
}

static void settings_and_recorded_uses_end_with_the_namespace(void **state)
{
    struct world *w = *state;
    const struct catalog *c = core_catalog(w->core);
    static const char *const ending[] = {"namespace.team.queued", "namespace.team.running",
                                         "tenant.token.ci.rate", "tenant.token.ci.queued"};
    static const char *const staying[] = {"namespace.team.b.queued", "namespaces.queued",
                                          "tenant.team.queued", "tenant.schedules.running"};
    apply(w, (struct command){.type = COMMAND_API_TOKEN_PUT,
                              .command_api_token_put = {.name = "ci",
                                                        .hash = {{1}},
                                                        .role = "invoker",
                                                        .scope = "team/api",
                                                        .for_ms = 100000}});
    struct state_use use = {
        .user = "olga", .scope = "team", .permission = "log.read", .time_ms = w->now.unix_ms};
    apply(w, (struct command){.type = COMMAND_ACCESS_USED,
                              .command_access_used = {.uses = &use, .uses_count = 1}});
    user_admin(w, 1, "namespace.create", "team.b", "owner", "olga");
    for (size_t i = 0; i < 4; i++) {
        user_admin(w, 1, "setting.set", ending[i], "value", "5");
        user_admin(w, 1, "setting.set", staying[i], "value", "5");
    }
    assert_int_equal(HASH_COUNT(c->settings), 8);
    assert_non_null(c->access.uses);
    delete_function(w);
    ask(w, 0);
    for (size_t i = 0; i < 4; i++) {
        assert_null(catalog_setting_find(c, ending[i], nullptr));
        assert_non_null(catalog_setting_find(c, staying[i], nullptr));
    }
    assert_null(c->access.uses);
}

/* Adds invocations with keys and payload files. Every second one is a dead letter. */
static void finished_put(struct world *w, const char *function, unsigned count)
{
    for (unsigned k = 0; k < count; k++) {
        char key[16];
        const struct id128 id = id_make(w->now.unix_ms, 1, core_catalog(w->core)->index);
        (void)snprintf(key, sizeof key, "k%u", k);
        apply(w, (struct command){.type = COMMAND_SPAWN,
                                  .command_spawn = {.invocation = id,
                                                    .function = function,
                                                    .tenant = "olga",
                                                    .key = key,
                                                    .schedule = "",
                                                    .payload_ref = {{1}},
                                                    .payload_bytes = 1 << 20,
                                                    .priority = 1,
                                                    .ttl_ms = 600000,
                                                    .not_before_ms = w->now.unix_ms + 1000,
                                                    .deadline_at_ms = w->now.unix_ms + 600000}});
        apply(w, (struct command){.type = COMMAND_FINISH,
                                  .command_finish = {.invocation = id,
                                                     .attempt = 1,
                                                     .code = k % 2 == 0 ? STATUS_OK : STATUS_FAILED,
                                                     .final = true,
                                                     .message = "",
                                                     .node = "n1"}});
        forget_lines(w);
    }
}

static void finished_invocations_are_deleted_in_bounded_steps(void **state)
{
    struct world *w = *state;
    const struct job_table *jobs = &core_catalog(w->core)->jobs;
    finished_put(w, "f", 1);
    finished_put(w, "team/api", 2 * JOB_EXPIRE_MAX + 1);
    delete_function(w);
    ask(w, 0);
    assert_int_equal(jobs_count(jobs), JOB_EXPIRE_MAX + 2);
    assert_true(exists(w));
    world_run(w, SHORT_MS);
    said(w, "u1 reply 70 OK");
    assert_int_equal(jobs_count(jobs), 1);
    assert_int_equal(HASH_COUNT(jobs->keys), 1);
    assert_null(jobs->payloads);
}

static enum status_code end_with(struct world *w, const char *listed_space)
{
    uint64_t words[2 * JOB_EXPIRE_MAX];
    const struct bytes ids = jobs_finished_list(&core_catalog(w->core)->jobs, listed_space, words);
    struct command cmd = {.type = COMMAND_NAMESPACE_END,
                          .time_ms = w->now.unix_ms,
                          .command_namespace_end = {.name = "team", .invocations = ids}};
    return world_apply(w, &cmd).code;
}

static void only_a_valid_deletion_deletes_the_invocations_that_it_lists(void **state)
{
    struct world *w = *state;
    finished_put(w, "f", 1);
    finished_put(w, "team/api", 2);
    assert_int_equal(end_with(w, "team"), STATUS_CONFLICT);
    delete_function(w);
    assert_int_equal(end_with(w, "empty"), STATUS_CONFLICT);
    assert_int_equal(end_with(w, "default"), STATUS_LIMIT);
    assert_int_equal(jobs_count(&core_catalog(w->core)->jobs), 3);
    assert_int_equal(end_with(w, "team"), STATUS_OK);
}

static void a_deleted_function_loses_its_snapshots_also_in_later_reports(void **state)
{
    struct world *w = *state;
    const uint64_t made_ms = w->now.unix_ms;
    tell_snapshot(w, SNAPSHOT_OFFERED, "", made_ms);
    delete_function(w);
    expect(w, "a1 snapshot_order 0 delete r1\n");
    tell_snapshot(w, SNAPSHOT_OFFERED, "", made_ms);
    expect(w, "a1 snapshot_order 0 delete r1\n");
    tell_snapshot(w, SNAPSHOT_QUARANTINED, "it was deleted", made_ms);
    user_query(w, 3, "snapshots", "");
    expect(w, "u1 records 3 OK rows=0\n");
    world_run(w, 11000);
    create(w, "other"); /* The command advances the cluster's time. */
    world_deploy(w, "team/api", 1);
    tell_snapshot(w, SNAPSHOT_OFFERED, "", made_ms);
    said(w, "a1 snapshot_order 0 delete r1");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_running_call_refuses_the_deletion),
        TEST(the_deletion_waits_for_an_instance_that_stops),
        TEST(a_new_leader_waits_for_reports_and_for_what_they_name),
        TEST(a_lost_node_that_returns_gives_the_successor_no_instance),
        TEST(a_function_that_is_being_deleted_does_not_hide_its_instance),
        TEST(finished_invocations_are_deleted_in_bounded_steps),
        TEST(only_a_valid_deletion_deletes_the_invocations_that_it_lists),
        TEST(a_deleted_function_loses_its_snapshots_also_in_later_reports),
        TEST(snapshots_are_deleted_first),
        TEST(a_snapshot_older_than_its_namespace_is_deleted_and_never_offered),
        TEST(a_waiting_deletion_ends_with_the_leadership),
        TEST(settings_and_recorded_uses_end_with_the_namespace),
    };
    return cmocka_run_group_tests_name("deleting namespaces", tests, nullptr, nullptr);
}
