/* What is wrong now: when each kind of alert begins and ends, who has taken it, and the limit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "scheduler/core/model/alerts.h"
#include "scheduler/core/model/function_alerts.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)

enum { LOST_MS = 5000, HALF_MINUTE_MS = 30000, MINUTE_MS = 60000, HOUR_MS = 3600000 };

static int setup(void **state)
{
    int rc = world_setup_led(state);
    struct world *w = *state;
    w->alive[1] = true;
    return rc;
}

static void run(struct world *w, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += 500) {
        world_run(w, 500);
        forget_lines(w);
    }
}

static bool listed(struct world *w, const char *text)
{
    user_query(w, 70, "alerts", "");
    assert_non_null(strstr(w->text, "u1 records 70 OK"));
    forget_lines(w);
    return strstr(w->records, text) != nullptr;
}

static void expect_listed(struct world *w, const char *id, const char *text)
{
    (void)listed(w, id);
    expect_records(w, id);
    expect_records(w, text);
}

static void expect_none(struct world *w)
{
    forget_lines(w);
    user_query(w, 70, "alerts", "");
    expect(w, "u1 records 70 OK rows=0\n");
}

struct counted {
    const char *kind;
    uint64_t count;
    unsigned kinds;
};

static void count_one(void *data, const char *kind, uint64_t count)
{
    struct counted *k = data;
    k->kinds++;
    k->count += strcmp(kind, k->kind) == 0 ? count : 0;
}

static uint64_t metric(struct world *w, const char *kind)
{
    struct counted k = {.kind = kind};
    core_alerts(w->core, w->now, count_one, &k);
    assert_int_equal(k.kinds, ALERT_KINDS);
    return k.count;
}

static void lose_n2(struct world *w)
{
    agent_up(w, 2);
    agent_close(w, 2);
    run(w, LOST_MS);
}

static void admin(struct world *w, const char *action, const char *name, const char *key,
                  const char *value)
{
    forget_lines(w);
    user_admin(w, 71, action, name, key, value);
    assert_non_null(strstr(w->text, "u1 reply 71 OK"));
    forget_lines(w);
}

/* ---- The table ---- */

static void a_cluster_that_is_well_has_none(void **state)
{
    struct world *w = warm(state);
    run(w, 2 * MINUTE_MS);
    expect_none(w);
    assert_int_equal(metric(w, "node_lost"), 0);
}

static void a_lost_node_is_one_from_its_last_word_until_it_is_back(void **state)
{
    struct world *w = *state;
    char row[256];
    (void)snprintf(row, sizeof row, "alert=node_lost/n2 kind=node_lost object=n2 since_ms=%llu ",
                   (unsigned long long)w->now.unix_ms);
    lose_n2(w);
    expect_listed(w, row, "command=skep node remove n2 taken_by= taken_ms=0");
    assert_int_equal(metric(w, "node_lost"), 1);
    agent_up(w, 2);
    expect_none(w);
}

static void a_drained_node_may_go(void **state)
{
    struct world *w = *state;
    lose_n2(w);
    admin(w, "node.drain", "n2", nullptr, nullptr);
    expect_none(w);
}

static void it_stays_taken_until_it_is_over_though_nobody_asks(void **state)
{
    struct world *w = *state;
    lose_n2(w);
    admin(w, "alert.take", "node_lost/n2", nullptr, nullptr);
    run(w, LOST_MS);
    expect_listed(w, "node_lost/n2", "taken_by=user1 ");
    agent_up(w, 2);
    agent_close(w, 2);
    run(w, LOST_MS);
    expect_listed(w, "node_lost/n2", "taken_by= ");
}

static void what_is_not_there_cannot_be_taken(void **state)
{
    struct world *w = *state;
    static const char *const ids[] = {"", "node_lost", "node_lost/", "node_lost/n1", "node/n2"};
    lose_n2(w);
    for (size_t i = 0; i < countof(ids); i++) {
        char line[128];
        (void)snprintf(line, sizeof line,
                       "u1 reply 8 NOT_FOUND there is no alert \"%s\" now; see skep alerts\n",
                       ids[i]);
        user_admin(w, 8, "alert.take", ids[i], nullptr, nullptr);
        expect(w, line);
    }
}

static void a_follower_has_none_and_a_new_leader_finds_them_again(void **state)
{
    struct world *w = *state;
    lose_n2(w);
    admin(w, "alert.take", "node_lost/n2", nullptr, nullptr);
    world_follow(w, "elsewhere:1");
    assert_int_equal(metric(w, "node_lost"), 0);
    world_lead(w, WORLD_TERM + 1);
    assert_int_equal(metric(w, "node_lost"), 0);
    run(w, LOST_MS);
    expect_listed(w, "node_lost/n2", "taken_by= ");
}

static void admit(struct world *w, unsigned n)
{
    char name[16];
    (void)snprintf(name, sizeof name, "far%u", n);
    const struct command c = {
        .type = COMMAND_NODE_ADMIT, .by = "", .command_node_admit = {.name = name}};
    assert_int_equal(world_apply(w, &c).code, STATUS_OK);
}

static void those_beyond_the_limit_are_counted_and_hide_no_other_kind(void **state)
{
    struct world *w = *state;
    for (unsigned n = 0; n < ALERTS_OF_KIND_MAX; n++) {
        admit(w, n);
    }
    run(w, LOST_MS);
    assert_false(listed(w, "not listed"));
    admin(w, "alert.take", "node_lost/far255", nullptr, nullptr);
    admit(w, ALERTS_OF_KIND_MAX);
    core_memory(w->core, 1);
    run(w, LOST_MS); /* Several passes, each of several slices. */
    expect_listed(w, "alert= kind=node_lost object= since_ms=0 count=1 ",
                  "1 more alerts of kind node_lost are not listed");
    expect_records(w, "command=skep node remove far255 taken_by=user1");
    expect_records(w, "alert=leader_full/cluster");
    assert_int_equal(metric(w, "node_lost"), ALERTS_OF_KIND_MAX + 1);
}

static void unplaceable_add(struct world *w, const char *space, unsigned count)
{
    const struct command put = {.type = COMMAND_NAMESPACE_PUT,
                                .by = "",
                                .command_namespace_put = {.name = space, .owner = "olga"}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    w->spec.cpu_millis = 2 * WORLD_CPU;
    w->spec.scale_min = 1;
    for (unsigned n = 0; n < count; n++) {
        char name[32];
        (void)snprintf(name, sizeof name, "%s/g%u", space, n);
        world_deploy(w, name, 2);
    }
    run(w, 3000);
}

static void a_namespace_hides_no_alert_of_another(void **state)
{
    struct world *w = *state;
    unplaceable_add(w, "shop", ALERTS_OF_KIND_MAX + 5);
    unplaceable_add(w, "bank", 3);
    expect_listed(w, "never_fits/bank/g2", "5 more alerts of kind never_fits are not listed");
    assert_int_equal(metric(w, "never_fits"), ALERTS_OF_KIND_MAX + 8);
}

/* ---- Nodes ---- */

static void a_breach_is_one_until_a_round_is_passed(void **state)
{
    struct world *w = *state;
    struct isolation_result result = {
        .check = "raw-socket", .verdict = ISOLATION_BREACHED, .detail = "it opened"};
    struct message m = {
        .type = MESSAGE_ISOLATION_REPORT,
        .term = WORLD_TERM,
        .isolation_report = {
            .isolation = "cell", .message = "", .results = &result, .results_count = 1}};
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.probe = true});
    for (uint64_t round = 1; round <= 2; round++) {
        admin(w, "isolation.run", "n2", nullptr, nullptr);
        run(w, 500);
        m.isolation_report.round = round;
        core_receive(w->core, w->now, 102, &m);
        world_commit(w);
        assert_int_equal(listed(w, "isolation check raw-socket failed"), round == 1);
        result.verdict = ISOLATION_HELD;
    }
}

static void tell_gpus(struct world *w, uint32_t gpu_state, struct gpu_report *gpus, size_t count)
{
    struct gpu_inventory i = {
        .state = gpu_state, .why = "since noon", .gpus = gpus, .gpus_count = count};
    const struct message beat = {.type = MESSAGE_HEARTBEAT,
                                 .heartbeat = {.gpu = &i, .gpu_count = 1}};
    core_receive(w->core, w->now, 101, &beat);
}

static void a_gpu_is_one_at_once_when_unwell_and_after_a_minute_when_dirty(void **state)
{
    struct world *w = *state;
    struct gpu_report g[] = {{.uuid = "GPU-0", .dirty = "9 MiB in use"},
                             {.uuid = "GPU-1", .health = GPU_HEALTH_FAILED, .why = "Xid 79"},
                             {.uuid = "GPU-2", .health = GPU_HEALTH_DEGRADED}};
    tell_gpus(w, GPU_STATE_OK, g, 3);
    expect_listed(w, "gpu_unhealthy/n1", "count=2 text=GPU GPU-1 is failed: Xid 79");
    run(w, MINUTE_MS - 500);
    assert_false(listed(w, "gpu_dirty"));
    assert_int_equal(metric(w, "gpu_dirty"), 0);
    run(w, 500);
    expect_listed(w, "gpu_dirty/n1", "GPU GPU-0 stays dirty: 9 MiB in use");
    tell_gpus(w, GPU_STATE_SILENT, g, 3);
    expect_listed(w, "gpu_unhealthy/n1", "count=3 text=the driver is silent: since noon");
    tell_gpus(w, GPU_STATE_OK, g, 0);
    expect_none(w);
}

static void a_drain_is_one_when_it_has_waited_for_a_minute(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = HOUR_MS;
    warm_with(w, 0);
    user_call(w, 1, 7, "f", "long", 0);
    admin(w, "node.drain", "n1", nullptr, nullptr);
    run(w, HALF_MINUTE_MS);
    assert_false(listed(w, "drain_waits"));
    run(w, MINUTE_MS);
    expect_listed(w, "drain_waits/n1", "waits for 1 instance command=skep node drain n1 --now");
}

/* ---- Functions ---- */

static void what_can_never_fit_is_one_at_once(void **state)
{
    struct world *w = *state;
    struct pair label = {.key = "zone", .value = "a"};
    w->spec.require = &label;
    w->spec.require_count = w->spec.scale_min = 1;
    deploy_with(w, 0);
    run(w, 2000);
    expect_listed(w, "never_fits/f", "command=skep why f ");
    admin(w, "function.delete", "f", nullptr, nullptr);
    expect_none(w);
}

static void what_waits_for_room_is_one_after_a_while(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.scale_min = 2;
    deploy_with(w, 0);
    run(w, 1500);
    agent_ready(w, 1, 1);
    run(w, HALF_MINUTE_MS / 2);
    expect_none(w);
    run(w, HALF_MINUTE_MS);
    expect_listed(w, "no_room/f", "no node fits an instance: ");
}

/* Answers each start with that code, for so long. */
static void starts_end(struct world *w, enum status_code code, uint64_t ms)
{
    unsigned answered = 0;
    for (uint64_t passed = 0; passed < ms; passed += 500) {
        run(w, 500);
        while (answered < w->instances.count) {
            agent_ended(w, 1, ++answered, code, "its words");
        }
    }
}

static void series_add(void *data, const char *function, const char *kind)
{
    assert_true(status_is_ok(buffer_printf(data, "%s/%s ", kind, function)));
}

static void only_the_alerts_of_functions_are_series_by_function(void **state)
{
    static const char expected[] = "start_fails/g ";
    struct world *w = *state;
    struct buffer series = {};
    lose_n2(w);
    w->spec.scale_min = 1;
    world_deploy(w, "g", 2);
    starts_end(w, STATUS_CRASHED, 10000);
    assert_int_equal(metric(w, "node_lost"), 1);
    function_alerts_each(w->core, w->now, series_add, &series);
    assert_int_equal(series.size, strlen(expected));
    assert_memory_equal(series.data, expected, series.size);
    buffer_close(&series);
}

static void a_revision_that_does_not_start_is_one(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    world_deploy(w, "g", 2);
    starts_end(w, STATUS_CRASHED, 10000);
    expect_listed(w, "start_fails/g", "does not start: its words command=skep logs g ");
    user_query(w, 70, "function", "g");
    expect_records(w, "health=start_fails");
    for (unsigned failed = w->instances.count; w->instances.count == failed;) {
        run(w, 500);
    }
    agent_ready(w, 1, w->instances.count);
    expect_none(w);
}

static void refused_starts_are_one_after_a_while(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    deploy_with(w, 0);
    starts_end(w, STATUS_LIMIT, HALF_MINUTE_MS + 5000);
    expect_listed(w, "starts_refused/f", "the last refusal was n1: its words");
}

static void dead_letters_are_one_until_they_are_gone(void **state)
{
    struct world *w = *state;
    warm_with(w, 0);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    expect_listed(w, "dead_letters/f", "command=skep dead redrive --function f ");
    admin(w, "function.delete", "f", nullptr, nullptr);
    expect_listed(w, "dead_letters/f", "command=skep dead purge --function f ");
    admin(w, "dead.purge", "", "function", "f");
    expect_none(w);
}

/* ---- The cluster ---- */

static void a_hold_is_one(void **state)
{
    struct world *w = *state;
    admin(w, "setting.set", HOLD_SETTING, "value", "a fire");
    expect_listed(w, "work_held/cluster", "held: a fire command=skep setting set work.hold \"\"");
    admin(w, "setting.set", HOLD_SETTING, "value", "");
    expect_none(w);
}

static void a_clock_that_is_not_followed_is_one(void **state)
{
    struct world *w = *state;
    w->clocks_told = true;
    run(w, 1000);
    w->now.unix_ms += HOUR_MS;
    w->clocks_ahead_ms -= HOUR_MS;
    run(w, 1000);
    expect_listed(w, "clock_apart/cluster", "is ahead of most nodes' clocks and is ignored");
    w->now.unix_ms -= HOUR_MS;
    w->clocks_ahead_ms = 0;
    run(w, 1000);
    expect_none(w);
}

static void a_member_that_is_away_and_an_open_upgrade_are(void **state)
{
    struct world *w = *state;
    world_replay_as(w, VERSION_21);
    struct core_member members[] = {{"s1", "0.4", VERSION_22, true},
                                    {"s2", "0.3", VERSION_21, false}};
    core_members(w->core, w->now, members, 2);
    expect_listed(w, "upgrade_open/cluster",
                  "cluster version 21, 22 is possible: upgrade scheduler");
    assert_false(listed(w, "scheduler_away"));
    run(w, HALF_MINUTE_MS);
    assert_true(listed(w, "scheduler_away/s2"));
    members[1] = (struct core_member){"s2", "0.4", VERSION_22, true};
    core_members(w->core, w->now, members, 2);
    user_admin(w, 8, "cluster.finalize", "", nullptr, nullptr);
    expect_none(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_cluster_that_is_well_has_none),
        LED(a_lost_node_is_one_from_its_last_word_until_it_is_back),
        LED(a_drained_node_may_go),
        LED(it_stays_taken_until_it_is_over_though_nobody_asks),
        LED(what_is_not_there_cannot_be_taken),
        LED(a_follower_has_none_and_a_new_leader_finds_them_again),
        LED(a_namespace_hides_no_alert_of_another),
        LED(those_beyond_the_limit_are_counted_and_hide_no_other_kind),
        LED(a_breach_is_one_until_a_round_is_passed),
        LED(a_gpu_is_one_at_once_when_unwell_and_after_a_minute_when_dirty),
        LED(a_drain_is_one_when_it_has_waited_for_a_minute),
        LED(what_can_never_fit_is_one_at_once),
        LED(what_waits_for_room_is_one_after_a_while),
        LED(only_the_alerts_of_functions_are_series_by_function),
        LED(a_revision_that_does_not_start_is_one),
        LED(refused_starts_are_one_after_a_while),
        LED(dead_letters_are_one_until_they_are_gone),
        LED(a_hold_is_one),
        LED(a_clock_that_is_not_followed_is_one),
        LED(a_member_that_is_away_and_an_open_upgrade_are),
    };
    return cmocka_run_group_tests_name("alerts", tests, nullptr, nullptr);
}
