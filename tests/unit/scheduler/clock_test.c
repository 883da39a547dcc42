/* The cluster's time: which clock it follows, and what that does to work. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/state/sso.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, world_setup_led, world_teardown)

enum { HOUR_MS = 3600000, DAY_MS = 24 * HOUR_MS, AHEAD_MS = 300000 };

static uint64_t cluster_ms(const struct world *w)
{
    return core_wall_ms(w->core, w->now);
}

static struct world *busy(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = DAY_MS;
    w->alive[1] = true;
    warm_with(w, 3);
    return w;
}

/* A cluster whose node tells its clock. */
static struct world *told(void **state)
{
    struct world *w = busy(state);
    w->clocks_told = true;
    world_run(w, 1000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    forget_lines(w);
    return w;
}

/* The leader's clock alone is set; the nodes' go on. */
static void own_clock_jumps(struct world *w, int64_t by_ms)
{
    w->now.unix_ms += (uint64_t)by_ms;
    w->clocks_ahead_ms -= by_ms;
}

/* Has the spawn that user 1 asked for begun? */
static void runs(struct world *w, bool begun)
{
    assert_null(strstr(w->text, "u1 reply"));
    assert_int_equal(strstr(w->text, "a1 invoke") != NULL, begun);
}

static void why_is(struct world *w, const char *text)
{
    user_query(w, 70, "why", "cluster");
    assert_non_null(strstr(w->records, text));
    forget_lines(w);
}

static void a_clock_that_nodes_contradict_is_not_followed(void **state)
{
    struct world *w = told(state);
    uint64_t before_ms = cluster_ms(w);
    struct spawn s = payload("x");
    s.at_ms = w->now.unix_ms + HOUR_MS;
    user_spawn(w, 1, 1, &s);
    own_clock_jumps(w, 3 * HOUR_MS);
    assert_int_equal(cluster_ms(w), before_ms); /* nor before anybody has looked */
    world_run(w, 10000);
    assert_int_equal(cluster_ms(w), before_ms + 10000);
    runs(w, false);
    why_is(
        w,
        "this scheduler's clock is 3h ahead of cluster time and most nodes' clocks: it is ignored");
    own_clock_jumps(w, -3 * HOUR_MS);
    world_run(w, 1000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

static void time_that_has_passed_for_all_counts_at_once(void **state)
{
    struct world *w = told(state);
    w->now.unix_ms += 3 * HOUR_MS; /* They slept. */
    world_run(w, 100);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

static void without_nodes_that_tell_a_clock_is_followed_after_a_while(void **state)
{
    struct world *w = busy(state);
    uint64_t before_ms = cluster_ms(w);
    w->now.unix_ms += 3 * HOUR_MS;
    world_run(w, 4000);
    assert_int_equal(cluster_ms(w), before_ms + 4000);
    world_run(w, 2000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

/* The scheduler starts from its stored state with its clock so far ahead, and no node connects. */
static struct world *restarted(void **state, uint64_t ahead_ms)
{
    struct world *old = *state;
    struct buffer snapshot = {0};
    const struct core_time now = old->now;
    const uint64_t index = old->index;
    world_snapshot(old, &snapshot);
    assert_int_equal(world_teardown(state), 0);
    assert_int_equal(world_setup(state), 0);
    struct world *w = *state;
    w->now.unix_ms = now.unix_ms + ahead_ms;
    w->index = index;
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), NULL).code,
        STATUS_OK);
    buffer_close(&snapshot);
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    world_run(w, 10000);
    return w;
}

static bool lists(struct world *w, const char *what, const char *text)
{
    user_query(w, 70, what, "");
    forget_lines(w);
    return strstr(w->records, text) != NULL;
}

static void a_jump_that_no_node_confirms_is_not_followed(void **state)
{
    const uint64_t before_ms = cluster_ms(*state);
    struct world *w = restarted(state, 40 * (uint64_t)DAY_MS);
    why_is(w, "not followed until more nodes connect");
    assert_true(lists(w, "alerts", "too few nodes confirm"));
    user_admin(w, 5, "setting.set", "tenant.x.weight", "value", "2"); /* commits the time */
    w = restarted(state, 0);
    assert_in_range(cluster_ms(w), before_ms, before_ms + 20000);
    own_clock_jumps(w, -40 * (int64_t)DAY_MS);
    world_run(w, 1000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    assert_false(lists(w, "alerts", "clock_apart"));
}

static void a_weekend_counts_once_a_node_has_confirmed_it(void **state)
{
    struct world *w = restarted(state, 2 * DAY_MS);
    agent_up(w, 1);
    w->alive[1] = w->clocks_told = true;
    world_run(w, 1000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    w->alive[1] = false;
    agent_close(w, 1);
    world_run(w, 10000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    assert_false(lists(w, "alerts", "clock_apart"));
}

static void one_of_several_nodes_confirms_only_a_short_jump(void **state)
{
    agent_up(*state, 2);
    agent_up(*state, 3);
    struct world *w = restarted(state, HOUR_MS);
    w->clocks_told = true;
    agent_up(w, 1);
    world_run(w, 10000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    const uint64_t before_ms = cluster_ms(w);
    w->now.unix_ms += 40 * (uint64_t)DAY_MS;
    world_run(w, 10000);
    assert_true(cluster_ms(w) <= before_ms + 10000);
    assert_true(lists(w, "alerts", "start or remove the missing nodes"));
    agent_up(w, 2);
    world_run(w, 1000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

/* As when all pools are scaled to zero. */
static void a_cluster_without_nodes_follows_its_clock(void **state)
{
    struct world *w = restarted(state, 2 * DAY_MS);
    const struct command remove = {
        .type = COMMAND_NODE_REMOVE, .by = "", .command_node_remove = {.name = "n1"}};
    assert_int_equal(world_apply(w, &remove).code, STATUS_OK);
    world_run(w, 100);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

static void grant_an_hour(struct world *w, const char *user)
{
    struct pair args[] = {{"role", "viewer", 0}, {"in", "cluster", 0}, {"for_ms", "3600000", 0}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "access.grant", .name = user, .args = args, .args_count = 3}};
    core_receive(w->core, w->now, 1, &m);
    world_commit(w);
    assert_true(lists(w, "bindings", user));
}

static void finalize(struct world *w)
{
    const struct command rise = {.type = COMMAND_CLUSTER_VERSION,
                                 .by = "",
                                 .command_cluster_version = {.version = VERSION_LATEST}};
    assert_int_equal(world_apply(w, &rise).code, STATUS_OK);
}

static void rights_begin_and_end_by_an_unconfirmed_clock(void **state)
{
    finalize(*state);
    grant_an_hour(*state, "friday");
    struct world *w = restarted(state, 2 * DAY_MS);
    assert_false(lists(w, "bindings", "friday"));
    grant_an_hour(w, "monday");
    world_tick(w, HOUR_MS);
    assert_false(lists(w, "bindings", "monday"));
}

static void expect_done(void *data, struct status s, const char *message, uint64_t index)
{
    (void)data;
    (void)index;
    if (!status_is_ok(s)) {
        fail_msg("%s", message);
    }
}

static void submit(struct world *w, struct command cmd)
{
    cmd.by = "user/ann";
    core_submit(w->core, w->now, &cmd, expect_done, NULL);
    world_commit(w);
}

#define SUBMIT(w, TYPE, member, ...)                                                               \
    submit(w, (struct command){.type = COMMAND_##TYPE, .command_##member = {__VA_ARGS__}})

static void tokens_logins_and_break_glass_count_from_an_unconfirmed_clock(void **state)
{
    struct pair sso[] = {
        {"issuer", "https://idp.test", 0}, {"client", "skep", 0}, {"valid", "1h", 0}};
    finalize(*state);
    SUBMIT(*state, USER_PUT, user_put, .name = "ann", .change = USER_EMERGENCY);
    struct world *w = restarted(state, 2 * DAY_MS);
    const struct access *a = &core_catalog(w->core)->access;
    const uint64_t end_ms = w->now.unix_ms + HOUR_MS;
    SUBMIT(w, ACCESS_EMERGENCY, access_emergency, .reason = "all nodes are down");
    assert_true(access_somewhere(access_user_find(a, "ann"), RIGHTS_ALL, end_ms - 1));
    assert_false(access_somewhere(access_user_find(a, "ann"), RIGHTS_ALL, end_ms));
    SUBMIT(w, SSO_SET, sso_set, .options = sso, .options_count = 3,
           .groups = &(struct pair){"team", "viewer@cluster", 0}, .groups_count = 1);
    SUBMIT(w, SSO_LOGIN, sso_login, .name = "kim", .subject = "kim",
           .groups = &(struct text){"group.team"}, .groups_count = 1, .strength = "none",
           .nonce = {{1}}, .family = "4111111111111111", .options_index = a->sso->index,
           .address = "");
    assert_int_equal(access_user_find(a, "kim")->link->until_ms, end_ms);
    SUBMIT(w, API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{2}}, .role = "viewer",
           .scope = "cluster", .for_ms = 60000);
    assert_int_equal(a->tokens->until_ms, w->now.unix_ms + 60000);
    SUBMIT(w, API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .hash = {{3}}, .scope = "cluster",
           .for_ms = HOUR_MS, .overlap_ms = 1000);
    assert_int_equal(a->tokens->until_ms, end_ms);
    assert_int_equal(a->tokens->older->until_ms, w->now.unix_ms + 1000);
    assert_false(lists(w, "api_tokens", "expired"));
    world_tick(w, HOUR_MS);
    assert_true(lists(w, "api_tokens", "expired"));
    assert_true(cluster_ms(w) < end_ms - DAY_MS);
}

/* Nobody knows yet whether the clock is right: what is promised now must live either way. */
static void work_that_comes_in_doubt_is_not_lost(void **state)
{
    struct world *w = busy(state);
    w->now.unix_ms += 2 * DAY_MS;
    struct spawn s = payload("x");
    s.delay_ms = 60000;
    s.deadline_ms = 2 * 60000;
    user_spawn(w, 1, 1, &s);
    world_run(w, 50000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    runs(w, false);
    world_run(w, 11000);
    runs(w, true);
    forget_lines(w);
    w->now.unix_ms += 7 * (uint64_t)DAY_MS;
    user_spawn(w, 1, 2, &s);
    assert_non_null(strstr(w->text, "u1 spawn_reply 2 UNAVAILABLE the leader's clock is days"));
}

/* It would be out of date at once. */
static void a_result_that_comes_in_doubt_is_taken_later(void **state)
{
    struct world *w = busy(state);
    user_spawn(w, 1, 1, &(struct spawn){.payload = bytes_of("x", 1)});
    w->now.unix_ms += 3 * HOUR_MS;
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "");
    world_run(w, 6000);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
    user_outcome(w, 1, 2, 2, 0);
    expect(w, "u1 outcome 2 v2 done OK y\n");
}

static void a_time_that_is_ahead_waits_for_the_clocks(void **state)
{
    struct world *w = busy(state);
    w->now.unix_ms += AHEAD_MS;
    world_run(w, 6000);
    user_admin(w, 5, "setting.set", "tenant.x.weight", "value", "2"); /* commits the time */
    w->now.unix_ms -= AHEAD_MS;
    w->clocks_told = true;
    world_run(w, 1000);
    why_is(w, "behind cluster time, as most nodes' clocks are: cluster time runs at half speed "
              "until they catch up");
    /* People's times are those of their clocks. */
    struct spawn s = payload("x");
    s.at_ms = w->now.unix_ms + 60000;
    forget_lines(w);
    user_spawn(w, 1, 1, &s);
    world_run(w, 59000);
    runs(w, false);
    world_run(w, 2000);
    runs(w, true);
    assert_true(cluster_ms(w) > w->now.unix_ms);
    world_run(w, 2 * AHEAD_MS);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

/* As when a machine begins in 1970 and has asked nobody yet. */
static void a_clock_that_is_behind_alone_holds_nothing_up(void **state)
{
    struct world *w = told(state);
    uint64_t before_ms = cluster_ms(w);
    own_clock_jumps(w, -(int64_t)(w->now.unix_ms - 1000));
    world_run(w, 10000);
    assert_int_equal(cluster_ms(w), before_ms + 10000);
}

/* No node tells its clock: after a while the leader's is followed. */
static void hours_pass(struct world *w, unsigned hours)
{
    w->now.unix_ms += (uint64_t)hours * 3600000;
    world_run(w, 6000);
}

/* Moved to a time that has passed today, by a deploy and by a rollback: it runs tomorrow. */
static void a_schedule_that_is_moved_counts_from_the_change(void **state)
{
    struct world *w = *state;
    struct schedule_spec nightly = {.name = "nightly", .cron = "0 1 * * *"};
    const uint64_t day_ms = UINT64_C(24) * 3600 * 1000;
    w->alive[1] = true;
    w->spec.schedules = &nightly;
    w->spec.schedules_count = 1;
    w->now.unix_ms = (w->now.unix_ms / day_ms + 1) * day_ms + 3600000 - 1000;
    world_deploy(w, "f", 2);
    world_run(w, 3000); /* 01:00 */
    forget_lines(w);
    user_query(w, 1, "invocations", "f");
    expect(w, "u1 records 1 OK rows=1\n");
    hours_pass(w, 10); /* 11:00 */
    nightly.cron = "0 10 * * *";
    world_deploy(w, "f", 3);
    world_run(w, 3000);
    hours_pass(w, 1); /* 12:00 */
    nightly.cron = "0 11 * * *";
    world_deploy(w, "f", 4);
    world_run(w, 3000);
    user_admin(w, 8, "function.rollback", "f", "revision", "03");
    world_run(w, 3000);
    forget_lines(w);
    user_query(w, 2, "invocations", "f");
    expect(w, "u1 records 2 OK rows=1\n");
    hours_pass(w, 22); /* 10:00 */
    forget_lines(w);
    user_query(w, 3, "invocations", "f");
    expect(w, "u1 records 3 OK rows=2\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_clock_that_nodes_contradict_is_not_followed),
        LED(time_that_has_passed_for_all_counts_at_once),
        LED(without_nodes_that_tell_a_clock_is_followed_after_a_while),
        LED(a_jump_that_no_node_confirms_is_not_followed),
        LED(a_weekend_counts_once_a_node_has_confirmed_it),
        LED(one_of_several_nodes_confirms_only_a_short_jump),
        LED(a_cluster_without_nodes_follows_its_clock),
        LED(rights_begin_and_end_by_an_unconfirmed_clock),
        LED(tokens_logins_and_break_glass_count_from_an_unconfirmed_clock),
        LED(work_that_comes_in_doubt_is_not_lost),
        LED(a_result_that_comes_in_doubt_is_taken_later),
        LED(a_time_that_is_ahead_waits_for_the_clocks),
        LED(a_clock_that_is_behind_alone_holds_nothing_up),
        LED(a_schedule_that_is_moved_counts_from_the_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
