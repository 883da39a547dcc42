/* Which revisions have served, where a rollback goes, and what follows when instances do not start
 * or do not last. */
#include "common/function/listeners.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/state/revision_history.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static const struct catalog_function *function(const struct world *w)
{
    return catalog_function_find(core_catalog(w->core), "f");
}

static void ask(struct world *w, const char *what, const char *text)
{
    user_query(w, 99, what, strcmp(what, "alerts") == 0 ? "" : "f");
    forget_lines(w);
    expect_records(w, text);
}

static void expect_no_alert(struct world *w, const char *kind)
{
    ask(w, "alerts", "");
    assert_null(strstr(w->records, kind));
}

/* Runs until an instance starts; *ms: how long that took. Returns its node. */
static unsigned next_start(struct world *w, unsigned *ms)
{
    unsigned waited = 0;
    for (; strstr(w->text, " start i") == nullptr; waited += 50) {
        assert_true(waited < 60000);
        world_run(w, 50);
    }
    unsigned node = (unsigned)(strstr(w->text, " start i")[-1] - '0');
    forget_lines(w);
    if (ms != nullptr) {
        *ms = waited;
    }
    return node;
}

static unsigned start_fails(struct world *w)
{
    unsigned node = next_start(w, nullptr);
    agent_ended(w, node, w->instances.count, STATUS_FAILED, "no database");
    return node;
}

/* The revision answers a call, and then has no instance. */
static void serve(struct world *w, unsigned revision)
{
    world_deploy(w, "f", revision);
    forget_lines(w);
    user_call(w, 1, 1, "f", "", 0);
    unsigned node = next_start(w, nullptr);
    agent_ready(w, node, w->instances.count);
    agent_result(w, node, w->invocations.count, 1, w->instances.count, STATUS_OK, "");
    world_run(w, 1100);
    agent_ended(w, node, w->instances.count, STATUS_OK, "");
    forget_lines(w);
}

/* One start of the revision fails, and nobody asks for another. */
static void fail_once(struct world *w, unsigned revision)
{
    world_deploy(w, "f", revision);
    forget_lines(w);
    user_call(w, 1, 1, "f", "", 100);
    (void)start_fails(w);
    world_run(w, 200);
    forget_lines(w);
}

static void lead_anew(struct world *w, struct instance_report *reports, size_t count)
{
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    agent_register(w, 1, &(struct node_register){.instances = reports, .instances_count = count});
    forget_lines(w);
}

/* Returns the current revision afterwards. */
static unsigned roll_back(struct world *w)
{
    forget_lines(w);
    user_admin(w, 7, "function.rollback", "f", nullptr, nullptr);
    return function(w)->current.v[0];
}

/* ---- Rollbacks ---- */

static void a_rollback_skips_what_was_rolled_back(void **state)
{
    struct world *w = *state;
    serve(w, 2);
    serve(w, 3);
    assert_int_equal(roll_back(w), 2);
    assert_non_null(strstr(w->text, "u1 reply 7 OK revision 02ab"));
    assert_non_null(strstr(w->text, "00 is current\n"));
    serve(w, 4);
    assert_int_equal(roll_back(w), 2);
    assert_int_equal(roll_back(w), 1);
    ask(w, "history", "state=served rolled_back=true");
}

static void a_rollback_skips_what_never_served_under_any_leader(void **state)
{
    struct world *w = *state;
    serve(w, 2);
    fail_once(w, 3);
    world_deploy(w, "f", 4);
    serve(w, 5);
    lead_anew(w, nullptr, 0);
    ask(w, "history", "state=failed");
    expect_records(w, "state=untried");
    expect_records(w, "state=served rolled_back=false rollback_target=true");
    assert_int_equal(roll_back(w), 2);
}

static void a_rollback_to_an_untried_revision_warns_and_a_failed_one_is_refused(void **state)
{
    struct world *w = *state;
    user_admin(w, 1, "function.delete", "f", nullptr, nullptr);
    fail_once(w, 2);
    world_deploy(w, "f", 3);
    serve(w, 4);
    assert_int_equal(roll_back(w), 3);
    assert_non_null(strstr(w->text, "; none of its instances has been ready yet"));
    assert_int_equal(roll_back(w), 3);
    assert_non_null(strstr(w->text, "NOT_FOUND each earlier revision of f failed to start"));
}

static void an_instance_that_was_ready_before_its_revision_returned_counts(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
    (void)next_start(w, nullptr);
    world_deploy(w, "f", 3);
    agent_ready(w, 1, 1);
    ask(w, "history", "current=false state=untried");
    world_deploy(w, "f", 2);
    ask(w, "history", "current=true state=served");
}

static void a_full_history_keeps_the_revision_that_served_last(void **state)
{
    struct world *w = *state;
    serve(w, 2);
    for (unsigned n = 0; n < 2 * CATALOG_REVISIONS_MAX; n++) {
        world_deploy(w, "f", 10 + n);
    }
    assert_int_equal(roll_back(w), 2);
}

static void a_migration_keeps_earlier_rollbacks(void **state)
{
    (void)world_teardown(state);
    struct world *w = *state = world_new_empty(&(struct core_config){});
    for (unsigned revision = 1; revision <= 3; revision++) {
        world_deploy(w, "f", revision);
    }
    const struct command back = {
        .type = COMMAND_FUNCTION_ROLLBACK,
        .command_function_rollback = {.name = "f", .revision = world_revision(2)}};
    assert_int_equal(world_apply(w, &back).code, STATUS_OK);
    const uint64_t index = function(w)->index;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_up(w, 1);
    world_run(w, 200);
    assert_int_equal(function(w)->index, index);
    serve(w, 4);
    lead_anew(w, nullptr, 0);
    assert_int_equal(roll_back(w), 2);
    assert_int_equal(roll_back(w), 1);
}

static void a_record_that_was_refused_is_proposed_again(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
    w->propose_code = STATUS_LIMIT;
    agent_ready(w, next_start(w, nullptr), 1);
    world_run(w, 100);
    ask(w, "function", "rollout=running");
    w->propose_code = STATUS_OK;
    world_run(w, 1100);
    ask(w, "function", "rollout=finished");
    assert_int_equal(catalog_current(function(w))->proof, PROOF_SERVED);
}

static void a_new_leader_undoes_a_revision_that_never_started(void **state)
{
    struct world *w = *state;
    w->spec.priority = 9; /* Only undoing the last deploy may bring it back. */
    serve(w, 2);
    w->spec.priority = 0;
    world_deploy(w, "f", 3);
    lead_anew(w, nullptr, 0);
    user_call(w, 1, 1, "f", "", 60000);
    for (int k = 0; k < 3; k++) {
        (void)start_fails(w);
    }
    world_run(w, 100);
    assert_int_equal(function(w)->current.v[0], 2);
}

static void a_new_leader_keeps_a_revision_that_served(void **state)
{
    struct world *w = *state;
    serve(w, 2);
    serve(w, 3);
    lead_anew(w, nullptr, 0);
    for (int k = 0; k < 4; k++) {
        user_call(w, 1, 1, "f", "", 60000);
        (void)start_fails(w);
    }
    world_run(w, 100);
    assert_int_equal(function(w)->current.v[0], 3);
}

/* ---- Rollouts ---- */

/* i1 of revision 2 runs a long call. Revision 3 took over with i2, which has stopped as idle. */
static void finish_beside_a_long_call(struct world *w)
{
    w->spec.concurrency = 4;
    w->spec.timeout_ms = 600000;
    world_deploy(w, "f", 2);
    user_call(w, 1, 1, "f", "long", 0);
    agent_ready(w, next_start(w, nullptr), 1);
    world_deploy(w, "f", 3);
    agent_ready(w, next_start(w, nullptr), 2);
    world_run(w, 1100);
    agent_ended(w, 1, 2, STATUS_OK, "");
    world_run(w, 100);
    forget_lines(w);
}

static void a_finished_rollout_stays_finished(void **state)
{
    struct world *w = *state;
    finish_beside_a_long_call(w);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 start i3 f\n");
}

static void a_new_leader_does_not_reopen_a_finished_rollout(void **state)
{
    struct world *w = *state;
    finish_beside_a_long_call(w);
    world_deploy(w, "f", 4); /* Its rollout is not recorded as finished yet. */
    struct instance_report old = report_n(w, 1, INSTANCE_READY);
    old.revision = world_revision(2);
    old.concurrency = 4;
    old.inflight = 1;
    lead_anew(w, &old, 1);
    world_run(w, 50);
    forget_lines(w);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 start i3 f\n");
}

static void old_instances_stop_only_down_to_the_minimum(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 3;
    world_deploy(w, "f", 2);
    world_run(w, 50);
    for (unsigned n = 1; n <= 3; n++) {
        agent_ready(w, 1, n);
    }
    world_run(w, 2000);
    forget_lines(w);
    w->spec.scale_min = 1;
    w->spec.cpu_millis = WORLD_CPU + 1;
    world_deploy(w, "f", 3);
    world_run(w, 3000);
    ask(w, "function", "serving=1 ");
    expect_records(w, "rollout=waiting");
}

/* `skep deploy` returns with a warning when it sees "waiting". */
static void a_rollout_on_a_full_node_runs_while_idle_instances_are_replaced(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 2;
    w->spec.cpu_millis = WORLD_CPU / 2;
    world_deploy(w, "f", 2);
    world_run(w, 50);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    world_run(w, 100);
    forget_lines(w);
    world_deploy(w, "f", 3);
    for (unsigned started = 3; started <= 4; started++) {
        const char *stop;
        for (unsigned ms = 0; (stop = strstr(w->text, " stop i")) == nullptr; ms += 50) {
            assert_true(ms < 60000);
            world_run(w, 50);
            user_query(w, 99, "function", "f");
            assert_null(strstr(w->records, "rollout=waiting"));
        }
        agent_ended(w, 1, (unsigned)(stop[strlen(" stop i")] - '0'), STATUS_OK, "");
        (void)next_start(w, nullptr);
        agent_ready(w, 1, started);
    }
    world_run(w, 200);
    ask(w, "function", "rollout=finished");
}

/* ---- Starts that fail ---- */

static void a_call_outlives_a_start_that_fails_on_one_node(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    user_call(w, 1, 1, "f", "a", 0);
    assert_int_equal(start_fails(w), 1);
    expect(w, "");
    assert_int_equal(next_start(w, nullptr), 2);
    agent_ready(w, 2, 2);
    expect(w, "a2 invoke v1.1 i2 a\n");
    ask(w, "why", "a start failed on n1, so the next start goes to another node");
}

static void failures_on_one_node_undo_no_deploy_while_another_is_untried(void **state)
{
    struct world *w = *state;
    serve(w, 2);
    w->spec.scale_min = 3;
    world_deploy(w, "f", 3);
    world_run(w, 50);
    agent_up(w, 2);
    for (unsigned n = 2; n <= 4; n++) {
        agent_ended(w, 1, n, STATUS_FAILED, "no library");
    }
    world_run(w, 100);
    ask(w, "function", "start=starting");
    assert_int_equal(function(w)->current.v[0], 3);
    assert_int_equal(next_start(w, nullptr), 2);
    for (unsigned n = 5; n <= 7; n++) {
        agent_ended(w, 2, n, STATUS_FAILED, "no library");
    }
    world_run(w, 100);
    assert_int_equal(function(w)->current.v[0], 2);
}

static void secret_set(struct world *w, const char *value)
{
    const struct command put = {.type = COMMAND_SECRET_PUT,
                                .time_ms = w->now.unix_ms,
                                .by = "user/user1",
                                .command_secret_put = {"db", bytes_of(value, strlen(value))}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
}

static void starts_that_fail_after_a_rotation_name_the_secret(void **state)
{
    struct world *w = *state;
    static struct secret_use secret = {.name = "db", .env = "DB"};
    secret_set(w, "good");
    w->spec.secrets = &secret;
    w->spec.secrets_count = 1;
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
    agent_ready(w, next_start(w, nullptr), 1);
    world_run(w, 1000);
    secret_set(w, "bad");
    world_run(w, 50);
    const struct message held = {
        .type = MESSAGE_SECRETS_HELD,
        .secrets_held = {.instance = instance_n(w, 1), .index = w->index, .outdated = true}};
    core_receive(w->core, w->now, 101, &held);
    for (int k = 0; k < 3; k++) {
        (void)start_fails(w);
    }
    ask(w, "alerts", "does not start since secret db changed to version 2: no database");
    expect_records(w, "command=skep logs f");
    ask(w, "why", "does not start since secret db changed to version 2");
    secret_set(w, "repaired");
    unsigned ms;
    unsigned node = next_start(w, &ms);
    assert_int_equal(ms, 50);
    agent_ready(w, node, w->instances.count);
    expect_no_alert(w, "start_fails");
}

static void a_fetch_shows_its_progress_and_outlasts_the_leaders_timeout(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "a", 600000);
    (void)next_start(w, nullptr);
    struct instance_report r = report_n(w, 1, INSTANCE_STARTING);
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    for (r.fetch_bytes = 100 << 20; r.fetched_bytes < 40 << 20; world_run(w, 1000)) {
        r.fetched_bytes += 1 << 20;
        core_receive(w->core, w->now, 101, &m);
    }
    ask(w, "why",
        "n1 is fetching the code and image: 40 of 100 MiB from the schedulers at 1.0 MiB/s, 60 s "
        "left");
    ask(w, "function", "start=starting start_why=n1 is fetching");
}

static void the_other_ports_of_a_starting_server_are_named(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "a", 600000);
    (void)next_start(w, nullptr);
    struct instance_report r = report_n(w, 1, INSTANCE_STARTING);
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    struct listeners ports = {.expected = 80, .likeliest = 3000, .count = 2, .ports = {3000, 9229}};
    uint8_t bytes[LISTENERS_BYTES_MAX];
    r.listeners = listeners_encode(&ports, bytes);
    core_receive(w->core, w->now, 101, &m);
    ask(w, "why",
        "the server listens on ports 3000, 9229, but not yet on $PORT (80); if 3000 is its HTTP "
        "port, set env: {PORT: \"3000\"}");
    ask(w, "function", "start=starting start_why=the server listens on ports 3000, 9229");
    expect_records(w, "start_ports=3000, 9229");

    ports.key = LISTENERS_DECORATOR;
    r.listeners = listeners_encode(&ports, bytes);
    core_receive(w->core, w->now, 101, &m);
    ask(w, "why", "write web_server(3000)");

    ports.likeliest = ports.expected;
    r.listeners = listeners_encode(&ports, bytes);
    core_receive(w->core, w->now, 101, &m);
    ask(w, "why", "listens on port 80, but not on loopback");

    r.listeners.size--;
    core_receive(w->core, w->now, 101, &m);
    ask(w, "function", "start=starting");
    assert_null(strstr(w->records, "listens"));
}

/* ---- Crash loops ---- */

/* Returns how long the instance's start had to wait. */
static unsigned crash_after(struct world *w, unsigned life_ms)
{
    unsigned waited;
    (void)next_start(w, &waited);
    agent_ready(w, 1, w->instances.count);
    world_run(w, life_ms);
    agent_ended(w, 1, w->instances.count, STATUS_CRASHED, "exit code 1");
    return waited;
}

static void crash_loop(struct world *w)
{
    static const unsigned waits_ms[] = {50, 0, 0, 1000, 2000, 4000, 8000, 16000, 30000, 30000};
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
    for (size_t k = 0; k < countof(waits_ms); k++) {
        assert_int_equal(crash_after(w, 300), waits_ms[k]);
    }
}

static void a_crash_loop_backs_off_until_an_instance_lasts(void **state)
{
    struct world *w = *state;
    crash_loop(w);
    ask(w, "alerts", "alert=crash_loop/f");
    ask(w, "functions", "health=crash_loop");
    ask(w, "why", "10 instances in a row exited within 30 s");
    (void)next_start(w, nullptr);
    agent_ready(w, 1, w->instances.count);
    world_run(w, 30000);
    expect_no_alert(w, "crash_loop");
    agent_ended(w, 1, w->instances.count, STATUS_CRASHED, "exit code 1");
    assert_int_equal(crash_after(w, 300), 0);
    assert_int_equal(crash_after(w, 300), 0);
}

static void a_call_does_not_wait_for_the_backoff_of_a_crash_loop(void **state)
{
    struct world *w = *state;
    crash_loop(w);
    user_call(w, 1, 1, "f", "a", 0);
    expect(w, "a1 start i11 f\n");
}

/* That bounds the starts that skip the backoff: each uses up an invocation's attempt. */
static void the_backoff_resumes_when_the_call_has_crashed(void **state)
{
    struct world *w = *state;
    crash_loop(w);
    user_call(w, 1, 1, "f", "a", 0);
    assert_int_equal(crash_after(w, 0), 0);
    assert_int_equal(crash_after(w, 0), 30000);
}

static void instances_that_crash_together_count_once(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 4;
    world_deploy(w, "f", 2);
    world_run(w, 50);
    for (unsigned n = 1; n <= 4; n++) {
        agent_ready(w, 1, n);
    }
    world_run(w, 300);
    for (unsigned n = 1; n <= 4; n++) {
        agent_ended(w, 1, n, STATUS_CRASHED, "exit code 1");
    }
    expect_no_alert(w, "crash_loop");
    ask(w, "function", "starting=4");
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_rollback_skips_what_was_rolled_back),
        LED(a_rollback_skips_what_never_served_under_any_leader),
        LED(a_rollback_to_an_untried_revision_warns_and_a_failed_one_is_refused),
        LED(an_instance_that_was_ready_before_its_revision_returned_counts),
        LED(a_full_history_keeps_the_revision_that_served_last),
        LED(a_migration_keeps_earlier_rollbacks),
        LED(a_record_that_was_refused_is_proposed_again),
        LED(a_new_leader_undoes_a_revision_that_never_started),
        LED(a_new_leader_keeps_a_revision_that_served),
        LED(a_finished_rollout_stays_finished),
        LED(a_new_leader_does_not_reopen_a_finished_rollout),
        LED(old_instances_stop_only_down_to_the_minimum),
        LED(a_rollout_on_a_full_node_runs_while_idle_instances_are_replaced),
        LED(a_call_outlives_a_start_that_fails_on_one_node),
        LED(failures_on_one_node_undo_no_deploy_while_another_is_untried),
        LED(starts_that_fail_after_a_rotation_name_the_secret),
        LED(the_other_ports_of_a_starting_server_are_named),
        LED(a_fetch_shows_its_progress_and_outlasts_the_leaders_timeout),
        LED(a_crash_loop_backs_off_until_an_instance_lasts),
        LED(a_call_does_not_wait_for_the_backoff_of_a_crash_loop),
        LED(the_backoff_resumes_when_the_call_has_crashed),
        LED(instances_that_crash_together_count_once),
    };
    return cmocka_run_group_tests_name("revisions", tests, nullptr, nullptr);
}
