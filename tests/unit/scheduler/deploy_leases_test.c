/* Temporary functions and secrets. olga owns the namespace a, and a/f is permanent. */
#include "tests/unit/scheduler/gate_world.h"

#include "proto/holds.h"
#include "proto/stored_versions.h"
#include "scheduler/core/cluster/deploy_leases.h"

enum { HOUR_MS = 3600 * 1000, PASS_MS = 1100, DORA = 5 };

static struct world *w;
static unsigned revision;

static enum status_code apply(struct command cmd)
{
    cmd.by = "user/olga";
    cmd.time_ms = w->now.unix_ms;
    return world_apply(w, &cmd).code;
}

static enum status_code deploy_as(const char *name, const char *lease, bool detached)
{
    struct function_spec spec = w->spec;
    spec.name = name;
    return apply((struct command){.type = COMMAND_DEPLOY,
                                  .command_deploy = {.spec = &spec,
                                                     .revision = world_revision(++revision),
                                                     .lease = lease,
                                                     .lease_detached = detached}});
}

static void deploy(const char *name, const char *lease)
{
    assert_int_equal(deploy_as(name, lease, false), STATUS_OK);
}

static enum status_code secret_put(const char *name, const char *lease)
{
    return apply((struct command){.type = COMMAND_SECRET_PUT,
                                  .command_secret_put = {name, bytes_of("x", 1), lease}});
}

static void secret_use(const char *name)
{
    static struct secret_use use;
    use = (struct secret_use){.name = name, .env = ""};
    w->spec.secrets = &use;
    w->spec.secrets_count = name != nullptr;
}

static struct command spawn_command(const char *function)
{
    return (struct command){.type = COMMAND_SPAWN,
                            .command_spawn = {.invocation = {1, w->index},
                                              .function = function,
                                              .tenant = "olga",
                                              .key = "",
                                              .schedule = "",
                                              .priority = SPAWN_PRIORITY_DEFAULT,
                                              .ttl_ms = HOUR_MS,
                                              .deadline_at_ms = w->now.unix_ms + HOUR_MS}};
}

static struct id128 spawn(const char *function)
{
    const struct command cmd = spawn_command(function);
    assert_int_equal(apply(cmd), STATUS_OK);
    return cmd.command_spawn.invocation;
}

static void fail_for_good(struct id128 invocation)
{
    ALICE_DOES(w, FINISH, finish, .invocation = invocation, .code = STATUS_FAILED, .message = "x");
}

static bool act(uint64_t peer, const char *action, const char *name)
{
    return pass(w, peer,
                &(struct message){.type = MESSAGE_ADMIN,
                                  .request = 7,
                                  .admin = {.action = action, .name = name}});
}

static void said(const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", w->text, text);
    }
}

static bool has(const char *function)
{
    return catalog_function_find(core_catalog(w->core), function) != nullptr;
}

static bool has_secret(const char *name)
{
    return secrets_find(&core_catalog(w->core)->secrets, name) != nullptr;
}

static uint64_t jobs(void)
{
    return jobs_count(&core_catalog(w->core)->jobs);
}

static void run_for(uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += 100) {
        forget_lines(w);
        world_run(w, 100);
    }
}

static int setup_leases(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    revision = 0;
    world_tick(w, 10);
    w->spec.idle_ms = w->spec.timeout_ms = w->spec.startup_timeout_ms = HOUR_MS;
    w->spec.scale_max = 1;
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    deploy("a/f", "");
    return 0;
}

static void a_lease_ends_a_period_after_its_last_renewal(void **)
{
    assert_true(act(OLGA, "lease.renew", "a/run"));
    expect(w, "u2 reply 7 OK\n");
    assert_int_equal(secret_put("a/key", "run"), STATUS_OK);
    for (int k = 0; k < 3; k++) { /* A build takes minutes. */
        run_for(DEPLOY_LEASE_MS - PASS_MS);
        const uint64_t index = w->index;
        assert_true(act(OLGA, "lease.renew", "a/run"));
        expect(w, "u2 reply 7 OK renewed\n");
        assert_int_equal(w->index, index);
    }
    secret_use("key");
    deploy("a/g", "run");
    assert_true(ask(w, OLGA, "functions", "a/g"));
    expect_records(w, "lease=run lease_detached=false ends_in_ms=60000");
    assert_true(ask(w, OLGA, "why", "a/g"));
    expect_records(w, "deleted in 60 s, unless a client renews the lease run");
    run_for(DEPLOY_LEASE_MS - PASS_MS);
    assert_true(has("a/g"));
    run_for(2 * PASS_MS);
    assert_false(has("a/g") || has_secret("a/key"));
    assert_true(has("a/f"));
    assert_true(act(OLGA, "lease.renew", "a/run"));
    expect(w, "u2 reply 7 OK\n");
}

static void an_end_deletes_all_kinds_of_work_and_stops_instances(void **)
{
    agent_up(w, 1);
    w->alive[1] = true;
    deploy("a/g", "run");
    deploy("a/other", "second");
    fail_for_good(spawn("a/g"));
    user_spawn(w, OLGA, 1, &(struct spawn){.function = "a/g"});
    world_run(w, PASS_MS);
    agent_ready(w, 1, 1);
    said("invoke v1.1 i1");
    struct command hold = spawn_command("a/g");
    hold.command_spawn.hold = HOLD_EXEC;
    assert_int_equal(apply(hold), STATUS_OK);
    (void)spawn("a/g");
    assert_true(read_outcome(w, OLGA, 1, 10000));
    assert_true(act(OLGA, "lease.end", "a/run"));
    world_run(w, 200);
    said("its temporary function has ended");
    said("a1 cancel v1.1 i1");
    said("u2 reply 7 OK ended");
    agent_durable_result(w, 1, 1, 1, 1, STATUS_CANCELED, "");
    world_run(w, 200);
    said("a1 stop i1");
    assert_int_equal(jobs(), 0);
    assert_true(!has("a/g") && has("a/other"));
}

static void a_long_queue_goes_in_batches_and_takes_no_spawns(void **)
{
    deploy("a/g", "run");
    (void)spawn("a/f");
    for (int k = 0; k < 10 * JOB_EXPIRE_MAX; k++) {
        (void)spawn("a/g");
    }
    assert_true(act(OLGA, "function.delete", "a/g"));
    assert_int_equal(apply(spawn_command("a/g")), STATUS_NOT_FOUND);
    assert_int_equal(deploy_as("a/g", "run", false), STATUS_CONFLICT);
    world_tick(w, PASS_MS);
    assert_int_equal(jobs(), 9 * JOB_EXPIRE_MAX + 1);
    world_follow(w, "other:1");
    world_lead(w, WORLD_TERM + 1);
    run_for(PASS_MS);
    assert_false(has("a/g"));
    assert_int_equal(jobs(), 1);
}

static void a_new_leader_begins_a_full_period_from_a_snapshot(void **)
{
    struct buffer snapshot = {};
    assert_int_equal(secret_put("a/key", "run"), STATUS_OK);
    deploy("a/g", "run");
    assert_int_equal(deploy_as("a/detached", "second", true), STATUS_OK);
    (void)spawn("a/detached");
    run_for(DEPLOY_LEASE_MS - PASS_MS);
    world_snapshot(w, &snapshot);
    const uint64_t digest = catalog_digest(core_catalog(w->core));
    world_follow(w, "other:1");
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    buffer_close(&snapshot);
    assert_int_equal(catalog_digest(core_catalog(w->core)), digest);
    world_lead(w, WORLD_TERM + 1);
    assert_true(act(OLGA, "lease.renew", "a/second"));
    said("OK renewed");
    run_for(DEPLOY_LEASE_MS - PASS_MS);
    assert_true(has("a/g") && has_secret("a/key"));
    run_for(2 * PASS_MS);
    assert_false(has("a/g") || has_secret("a/key"));
    assert_true(has("a/detached"));
}

static void a_leader_that_stood_still_ends_no_lease(void **)
{
    deploy("a/g", "run");
    world_tick(w, 2 * DEPLOY_LEASE_MS);
    run_for(PASS_MS);
    assert_true(has("a/g"));
}

static void only_unscheduled_work_renews_a_detached_lease(void **)
{
    assert_int_equal(deploy_as("a/g", "run", true), STATUS_OK);
    deploy("a/idle", "run");
    deploy("a/attached", "second");
    (void)spawn("a/attached");
    const struct id128 job = spawn("a/g");
    struct command tick = spawn_command("a/g");
    tick.command_spawn.tenant = JOB_SCHEDULES_TENANT;
    assert_int_equal(apply(tick), STATUS_OK);
    run_for(2 * DEPLOY_LEASE_MS);
    assert_true(has("a/g") && has("a/idle") && !has("a/attached"));
    fail_for_good(job);
    run_for(DEPLOY_LEASE_MS - 2 * PASS_MS);
    assert_true(ask(w, ALICE, "alerts", ""));
    assert_null(strstr(w->records, "dead_letters"));
    assert_true(has("a/g"));
    run_for(3 * PASS_MS);
    assert_false(has("a/g") || has("a/idle"));
    assert_int_equal(jobs(), 0);
}

static void nothing_permanent_becomes_temporary(void **)
{
    assert_int_equal(deploy_as("a/f", "run", false), STATUS_CONFLICT);
    assert_int_equal(secret_put("a/key", ""), STATUS_OK);
    assert_int_equal(secret_put("a/key", "run"), STATUS_CONFLICT);
    fail_for_good(spawn("a/f"));
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/f");
    assert_int_equal(deploy_as("a/f", "run", false), STATUS_CONFLICT);
    assert_int_equal(deploy_as("a/g", "b/run", false), STATUS_INVALID);
}

static void a_deletion_spares_what_was_taken_over(void **)
{
    deploy("a/moved", "run");
    deploy("a/kept", "run");
    assert_int_equal(secret_put("a/key", "run"), STATUS_OK);
    w->hold = true;
    assert_true(act(OLGA, "lease.end", "a/run"));
    world_tick(w, 10);
    assert_true(w->pending_count >= 3);
    deploy("a/moved", "second");
    deploy("a/kept", "");
    assert_int_equal(secret_put("a/key", "second"), STATUS_OK);
    w->hold = false;
    world_commit(w);
    run_for(PASS_MS);
    assert_true(has("a/moved") && has_secret("a/key"));
    run_for(DEPLOY_LEASE_MS);
    assert_true(has("a/kept") && !has("a/moved") && !has_secret("a/key"));
}

static void a_secret_stays_while_another_function_uses_it(void **)
{
    assert_int_equal(secret_put("a/key", "run"), STATUS_OK);
    secret_use("key");
    deploy("a/user", "");
    assert_true(act(OLGA, "lease.end", "a/run"));
    world_run(w, 100);
    said("u2 reply 7 OK ended");
    assert_true(has_secret("a/key"));
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/user");
    run_for(PASS_MS);
    assert_false(has_secret("a/key"));
}

/* A detached run with a job that keeps it alive. */
static void run_begin(const char *by, const char *function)
{
    struct function_spec spec = w->spec;
    spec.name = function;
    const struct command cmd = {.type = COMMAND_DEPLOY,
                                .by = by,
                                .time_ms = w->now.unix_ms,
                                .command_deploy = {.spec = &spec,
                                                   .revision = world_revision(1),
                                                   .lease = strchr(function, '/') + 1,
                                                   .lease_detached = true}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    (void)spawn(function);
}

static void a_run_ends_with_the_right_of_its_last_deployer(void **)
{
    grant(w, "kim", "developer", "a");
    ALICE_DOES(w, BINDING_PUT, binding_put, .user = "guest", .role = "developer", .scope = "a",
               .for_ms = 5 * PASS_MS, .reason = "");
    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{9}}, .role = "developer",
               .scope = "a", .for_ms = HOUR_MS);
    run_begin("user/kim", "a/kims");
    run_begin("user/kim", "a/taken");
    run_begin("user/olga", "a/taken");
    run_begin("user/guest", "a/guests");
    run_begin("user/token.ci", "a/tokens");
    run_for(PASS_MS);
    ALICE_DOES(w, USER_PUT, user_put, .name = "kim", .change = USER_REMOVE);
    run_for(100);
    assert_true(!has("a/kims") && has("a/guests") && has("a/tokens"));
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "ci", .scope = "");
    run_for(6 * PASS_MS);
    assert_true(has("a/taken") && !has("a/guests") && !has("a/tokens"));
    assert_int_equal(jobs(), 2);
}

static void before_version_22_no_run_ends_with_its_first_deployer(void **)
{
    world_replay_as(w, VERSION_21);
    grant(w, "kim", "developer", "a");
    run_begin("user/kim", "a/box");
    run_begin("user/olga", "a/box");
    ALICE_DOES(w, USER_PUT, user_put, .name = "kim", .change = USER_REMOVE);
    run_for(2 * PASS_MS);
    assert_true(has("a/box"));
}

static void a_shared_function_outlasts_its_deployer_for_other_sandboxes(void **)
{
    grant(w, "kim", "developer", "a");
    run_begin("user/kim", "a/box");
    struct command hold = spawn_command("a/box");
    hold.command_spawn.hold = HOLD_EXEC;
    hold.command_spawn.timeout_ms = HOUR_MS;
    assert_int_equal(apply(hold), STATUS_OK);
    ALICE_DOES(w, USER_PUT, user_put, .name = "kim", .change = USER_REMOVE);
    run_for(2 * DEPLOY_LEASE_MS);
    assert_true(has("a/box"));
    ALICE_DOES(w, INVOCATION_CANCEL, invocation_cancel, .invocation = hold.command_spawn.invocation,
               .reason = "");
    run_for(2 * PASS_MS);
    assert_true(has("a/box")); /* Its owner may still read how it ended. */
    run_for(DEPLOY_LEASE_MS);
    assert_false(has("a/box"));
}

static void leases_need_the_rights_of_their_deletions(void **)
{
    struct function_spec spec = {.name = "a/g"};
    struct message m = {.type = MESSAGE_DEPLOY, .request = 7, .deploy = {.spec = &spec}};
    ALICE_DOES(w, ROLE_PUT, role_put, .name = "deployer", .may = &(struct text){"function.deploy"},
               .may_count = 1);
    person_open(w, DORA, "dora");
    grant(w, "nobody", "developer", "a/g");
    grant(w, "dora", "deployer", "a");
    assert_true(core_admit(w->core, w->now, NOBODY, &m));
    m.deploy.lease = "g";
    assert_false(core_admit(w->core, w->now, NOBODY, &m));
    assert_true(core_admit(w->core, w->now, DORA, &m));
    deploy("a/g", "g");
    assert_int_equal(secret_put("a/key", "g"), STATUS_OK);
    assert_false(act(NOBODY, "lease.renew", "a/g"));
    assert_false(act(NOBODY, "lease.end", "a/g"));
    assert_true(act(DORA, "lease.end", "a/g"));
    run_for(PASS_MS);
    assert_true(!has("a/g") && has_secret("a/key"));
    run_for(DEPLOY_LEASE_MS);
    assert_false(has_secret("a/key"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_leases, a_lease_ends_a_period_after_its_last_renewal),
        WITH(setup_leases, an_end_deletes_all_kinds_of_work_and_stops_instances),
        WITH(setup_leases, a_long_queue_goes_in_batches_and_takes_no_spawns),
        WITH(setup_leases, a_new_leader_begins_a_full_period_from_a_snapshot),
        WITH(setup_leases, a_leader_that_stood_still_ends_no_lease),
        WITH(setup_leases, only_unscheduled_work_renews_a_detached_lease),
        WITH(setup_leases, nothing_permanent_becomes_temporary),
        WITH(setup_leases, a_deletion_spares_what_was_taken_over),
        WITH(setup_leases, a_secret_stays_while_another_function_uses_it),
        WITH(setup_leases, a_run_ends_with_the_right_of_its_last_deployer),
        WITH(setup_leases, before_version_22_no_run_ends_with_its_first_deployer),
        WITH(setup_leases, a_shared_function_outlasts_its_deployer_for_other_sandboxes),
        WITH(setup_leases, leases_need_the_rights_of_their_deletions),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
