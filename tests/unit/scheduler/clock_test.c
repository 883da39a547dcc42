/* The cluster's time: which clock it follows, and what that does to work. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, world_setup_led, world_teardown)

enum { HOUR_MS = 3600000, DAY_MS = 24 * HOUR_MS, AHEAD_MS = 300000 };
enum { DOUBT_RECORD_MS = 1 }; /* by which the record of an unconfirmed clock advances the time */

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
    assert_int_equal(strstr(w->text, "a1 invoke") != nullptr, begun);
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
    assert_int_equal(cluster_ms(w), before_ms + 4000 + DOUBT_RECORD_MS);
    world_run(w, 2000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
}

/* The scheduler starts from its stored state with its clock so far ahead, and no node connects. */
static struct world *just_restarted(void **state, uint64_t ahead_ms)
{
    struct world *old = *state;
    struct buffer snapshot = {};
    const struct core_time now = old->now;
    const uint64_t index = old->index;
    world_snapshot(old, &snapshot);
    assert_int_equal(world_teardown(state), 0);
    assert_int_equal(world_setup(state), 0);
    struct world *w = *state;
    w->now.unix_ms = now.unix_ms + ahead_ms;
    w->index = index;
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    buffer_close(&snapshot);
    world_lead(w, WORLD_TERM);
    world_commit(w);
    user_open(w, 1);
    return w;
}

static struct world *restarted(void **state, uint64_t ahead_ms)
{
    world_run(just_restarted(state, ahead_ms), 10000);
    return *state;
}

static bool lists(struct world *w, const char *what, const char *text)
{
    user_query(w, 70, what, "");
    forget_lines(w);
    return strstr(w->records, text) != nullptr;
}

static void a_jump_that_no_node_confirms_is_not_followed(void **state)
{
    const uint64_t before_ms = cluster_ms(*state);
    struct world *w = restarted(state, 40 * (uint64_t)DAY_MS);
    why_is(w, "not followed until more nodes connect");
    assert_true(lists(w, "alerts", "too few nodes confirm"));
    user_admin(w, 5, "setting.set", "tenant.x.weight", "value", "2"); /* commits the time */
    w = restarted(state, 0);
    assert_in_range(cluster_ms(w), before_ms, before_ms + 20000 + 2 * DOUBT_RECORD_MS);
    own_clock_jumps(w, -40 * (int64_t)DAY_MS);
    world_run(w, 1000);
    assert_int_equal(cluster_ms(w), w->now.unix_ms + 2 * DOUBT_RECORD_MS);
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
    assert_true(cluster_ms(w) <= before_ms + 10000 + DOUBT_RECORD_MS);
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

static void rights_begin_and_end_by_an_unconfirmed_clock(void **state)
{
    grant_an_hour(*state, "friday");
    struct world *w = restarted(state, 2 * DAY_MS);
    assert_false(lists(w, "bindings", "friday"));
    grant_an_hour(w, "monday");
    world_tick(w, HOUR_MS);
    assert_false(lists(w, "bindings", "monday"));
}

static void expect_done(void *, struct status s, const char *message, uint64_t)
{
    if (!status_is_ok(s)) {
        fail_msg("%s", message);
    }
}

static void submit(struct world *w, struct command cmd)
{
    cmd.by = "user/ann";
    core_submit(w->core, w->now, &cmd, expect_done, nullptr);
    world_commit(w);
}

#define SUBMIT(w, TYPE, member, ...)                                                               \
    submit(w, (struct command){.type = COMMAND_##TYPE, .command_##member = {__VA_ARGS__}})

/* ---- Each kind of right, and each outcome of an unconfirmed clock ---- */

#define FAMILY "4111111111111111"
enum { JUMP_MS = 2 * DAY_MS, MARGIN_MS = 100, ANN = 9 };
static const struct digest FIRST = {{1}}, SECOND = {{2}};

static const struct access *access_of(const struct world *w)
{
    return &core_catalog(w->core)->access;
}

static uint64_t rights_ms(const struct world *w)
{
    return core_rights_ms(w->core, w->now);
}

static void binding(struct world *w)
{
    SUBMIT(w, BINDING_PUT, binding_put, "ann", "root", "cluster", HOUR_MS, "");
}

static void break_glass(struct world *w)
{
    SUBMIT(w, USER_PUT, user_put, .name = "ann", .change = USER_EMERGENCY);
    SUBMIT(w, ACCESS_EMERGENCY, access_emergency, .reason = "all nodes are down");
}

static void login(struct world *w)
{
    struct pair sso[] = {
        {"issuer", "https://idp.test", 0}, {"client", "skep", 0}, {"valid", "1h", 0}};
    SUBMIT(w, SSO_SET, sso_set, .options = sso, .options_count = 3,
           .groups = &(struct pair){"team", "viewer@cluster", 0}, .groups_count = 1);
    SUBMIT(w, SSO_LOGIN, sso_login, .name = "kim", .subject = "kim",
           .groups = &(struct text){"group.team"}, .groups_count = 1, .strength = "none",
           .nonce = {{1}}, .family = FAMILY, .options_index = access_of(w)->sso->index,
           .address = "", .token = FIRST, .host = "");
}

static void token_for(struct world *w, struct digest hash, uint64_t for_ms)
{
    SUBMIT(w, API_TOKEN_PUT, api_token_put, "ci", hash, "viewer", "cluster", for_ms);
}

static void rotate(struct world *w, struct digest hash, uint64_t overlap_ms)
{
    SUBMIT(w, API_TOKEN_ROTATE, api_token_rotate, "ci", "cluster", hash, 0, overlap_ms);
}

static void token(struct world *w)
{
    token_for(w, FIRST, HOUR_MS);
}

static void rotated_token(struct world *w)
{
    token_for(w, SECOND, HOUR_MS);
    rotate(w, FIRST, 0);
}

static void overlap(struct world *w)
{
    token_for(w, FIRST, 10 * DAY_MS);
    rotate(w, SECOND, HOUR_MS);
}

/* The certificate's expiry cuts it to an hour. */
static void personal_token(struct world *w)
{
    char hash[DIGEST_STRING_BYTES];
    digest_format(&FIRST, hash);
    world_tick(w, 1000 - w->now.unix_ms % 1000);
    const struct identity ann = {.role = ROLE_USER,
                                 .name = {"ann"},
                                 .serial = FAMILY FAMILY,
                                 .not_after_s = (int64_t)(w->now.unix_ms + HOUR_MS) / 1000};
    struct pair args[] = {{"hash", hash, 0}, {"for_ms", "7200000", 0}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "personal_token.create", .name = "", .args = args, .args_count = 2}};
    core_peer_open(w->core, w->now, ANN, &ann);
    core_receive(w->core, w->now, ANN, &m);
    world_commit(w);
}

static void join_token(struct world *w)
{
    SUBMIT(w, TOKEN_CREATE, token_create, .id = "j", .role = "agent", .name = "", .grant = "",
           .expires_ms = cluster_ms(w) + HOUR_MS);
}

static bool is_root(struct world *w)
{
    return access_somewhere(access_user_find(access_of(w), "ann"), RIGHTS_ALL, rights_ms(w));
}

static bool in_emergency(struct world *w)
{
    return access_in_emergency(access_user_find(access_of(w), "ann"), rights_ms(w));
}

static bool is_logged_in(struct world *w)
{
    return rights_ms(w) < access_user_find(access_of(w), "kim")->link->until_ms;
}

static bool token_works(struct world *w)
{
    return access_token_shown(access_of(w), &FIRST, rights_ms(w)) != nullptr ||
           personal_token_shown(access_of(w), &FIRST, rights_ms(w)) != nullptr;
}

/* The wrong role keeps the token unused, and is checked after its expiry. */
static bool can_join(struct world *w)
{
    struct errmsg msg;
    const struct command use = {.type = COMMAND_TOKEN_USE,
                                .time_ms = cluster_ms(w),
                                .by = "",
                                .command_token_use = {.id = "j", .role = "user", .name = "x"}};
    assert_int_equal(core_apply(w->core, w->now, ++w->index, &use, &msg).code, STATUS_DENIED);
    return strstr(msg.text, "is for role agent") != nullptr;
}

/* Each lasts an hour. */
static const struct right {
    const char *name;
    void (*make)(struct world *w);
    bool (*works)(struct world *w);
} rights[] = {
    {"binding", binding, is_root},
    {"break-glass binding", break_glass, is_root},
    {"emergency", break_glass, in_emergency},
    {"login", login, is_logged_in},
    {"token of a login", login, token_works},
    {"token", token, token_works},
    {"rotated token", rotated_token, token_works},
    {"overlap", overlap, token_works},
    {"personal token", personal_token, token_works},
    {"join token", join_token, can_join},
};

/* Each letter of `events` is a case of event_happens. */
static const struct outcome_row {
    const char *events;
    bool keeps, keeps_login; /* what was made before the events */
    bool was_wrong;          /* the clock */
} outcomes[] = {
    {"", true, true, false},     {"n", true, true, false},   {"nr", true, true, false},
    {"c", true, false, true},    {"cn", true, false, true},  {"x", true, false, true},
    {"L", true, false, true},    {"R", true, false, true},   {"lc", true, false, true},
    {"rc", true, false, true},   {"jcc", true, false, true}, {"ln", false, false, false},
    {"rn", false, false, false},
};

/* Returns how long it took. */
static uint64_t event_happens(void **state, char event)
{
    struct world *w = *state;
    switch (event) {
    case 'n': /* A node agrees with the clock. */
    case 'x': /* A node contradicts it. */
        w->clocks_ahead_ms = event == 'x' ? -JUMP_MS : 0;
        agent_up(w, 1);
        w->alive[1] = w->clocks_told = true;
        break;
    case 'c': /* The clock is corrected. */
    case 'j': /* It jumps further. */
        w->now.unix_ms += (uint64_t)(event == 'c' ? -JUMP_MS : JUMP_MS);
        break;
    case 'l': /* The next leader has the same clock. */
    case 'L': /* It has the correct one. */
        world_follow(w, "127.0.0.1:2");
        w->now.unix_ms -= event == 'L' ? JUMP_MS : 0;
        world_lead(w, WORLD_TERM + 1);
        break;
    default: /* The same for a restart. */
        restarted(state, (uint64_t)(event == 'R' ? -JUMP_MS : 0));
        return 10000;
    }
    world_run(w, 1000);
    return 1000;
}

static uint64_t outcome_happens(void **state, const struct outcome_row *o)
{
    uint64_t ms = 0;
    for (const char *event = o->events; *event != '\0'; event++) {
        ms += event_happens(state, *event);
    }
    return ms;
}

static struct world *fresh(void **state)
{
    assert_int_equal(world_teardown(state), 0);
    assert_int_equal(world_setup_led(state), 0);
    return *state;
}

static void time_passes(struct world *w, uint64_t ms)
{
    w->now.mono_us += ms * 1000;
    w->now.unix_ms += ms;
}

#define RIGHT_COUNT (countof(rights))
#define OUTCOME_COUNT (countof(outcomes))

static void expect_right(struct world *w, const struct right *r, const char *when, bool works)
{
    if (r->works(w) != works) {
        fail_msg("the %s %s after \"%s\"", r->name, works ? "has ended" : "still works", when);
    }
}

static void a_right_from_an_unconfirmed_clock_lasts_no_longer_than_stated(void **state)
{
    for (size_t k = 0; k < RIGHT_COUNT * OUTCOME_COUNT; k++) {
        const struct right *r = &rights[k % RIGHT_COUNT];
        const struct outcome_row *o = &outcomes[k / RIGHT_COUNT];
        fresh(state);
        r->make(restarted(state, JUMP_MS));
        expect_right(*state, r, "its creation", true);
        const uint64_t passed_ms = outcome_happens(state, o);
        time_passes(*state, HOUR_MS - passed_ms - MARGIN_MS);
        expect_right(*state, r, o->events, r->make == login ? o->keeps_login : o->keeps);
        time_passes(*state, 2 * MARGIN_MS);
        expect_right(*state, r, o->events, false);
    }
}

static void an_earlier_right_returns_only_if_the_clock_was_wrong(void **state)
{
    for (size_t k = 0; k < RIGHT_COUNT * OUTCOME_COUNT; k++) {
        const struct right *r = &rights[k % RIGHT_COUNT];
        const struct outcome_row *o = &outcomes[k / RIGHT_COUNT];
        r->make(fresh(state));
        expect_right(just_restarted(state, JUMP_MS), r, "the jump", false);
        outcome_happens(state, o);
        expect_right(*state, r, o->events, o->was_wrong);
    }
}

static void a_value_that_a_rotation_ended_never_returns(void **state)
{
    for (size_t k = 0; k < OUTCOME_COUNT; k++) {
        token_for(fresh(state), FIRST, 10 * DAY_MS);
        rotate(restarted(state, JUMP_MS), SECOND, 0);
        outcome_happens(state, &outcomes[k]);
        assert_null(access_token_shown(access_of(*state), &FIRST, 0));
    }
}

static void a_later_rotation_keeps_the_stated_lifetime(void **state)
{
    for (size_t k = 0; k < OUTCOME_COUNT; k++) {
        fresh(state);
        token(restarted(state, JUMP_MS));
        outcome_happens(state, &outcomes[k]);
        rotate(*state, SECOND, 0);
        assert_int_equal(access_of(*state)->tokens->until_ms, rights_ms(*state) + HOUR_MS);
    }
}

/* The grant follows the uncommitted confirmation in the log. */
static void a_grant_during_the_confirmation_counts_the_jump_once(void **state)
{
    struct world *w = restarted(state, JUMP_MS);
    agent_up(w, 1);
    w->alive[1] = w->clocks_told = w->hold = true;
    world_run(w, 100);
    assert_int_equal(rights_ms(w), w->now.unix_ms);
    token(w);
    assert_int_equal(cluster_ms(w), w->now.unix_ms);
    assert_in_range(access_of(w)->tokens->until_ms - w->now.unix_ms, HOUR_MS - 100, HOUR_MS);
}

static void a_restore_takes_back_the_unconfirmed_clock_of_its_backup(void **state)
{
    struct world *w = restarted(state, JUMP_MS);
    token(w);
    struct arena a = {};
    struct state backup;
    struct catalog c = {.cluster_version = VERSION_LATEST};
    const struct command cmd = {.by = "", .command_restore = {.kind = RESTORE_SAME_CA}};
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &backup).code, STATUS_OK);
    assert_int_equal(catalog_restore(&c, &backup, &cmd, nullptr).code, STATUS_OK);
    assert_int_equal(c.access.tokens->until_ms, cluster_ms(w) + HOUR_MS);
    assert_int_equal(c.clock_ahead_ms, 0);
    catalog_close(&c);
    arena_close(&a);
}

/* ---- Work ---- */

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
    world_run(w, 3000);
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
        LED(a_right_from_an_unconfirmed_clock_lasts_no_longer_than_stated),
        LED(an_earlier_right_returns_only_if_the_clock_was_wrong),
        LED(a_value_that_a_rotation_ended_never_returns),
        LED(a_later_rotation_keeps_the_stated_lifetime),
        LED(a_grant_during_the_confirmation_counts_the_jump_once),
        LED(a_restore_takes_back_the_unconfirmed_clock_of_its_backup),
        LED(work_that_comes_in_doubt_is_not_lost),
        LED(a_result_that_comes_in_doubt_is_taken_later),
        LED(a_time_that_is_ahead_waits_for_the_clocks),
        LED(a_clock_that_is_behind_alone_holds_nothing_up),
        LED(a_schedule_that_is_moved_counts_from_the_change),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
