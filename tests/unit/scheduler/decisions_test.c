/* Which decisions `skep why` keeps, and for how long it quotes a function's own text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/dates.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/quotes.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
#define INPUT "PATIENT-4711"

enum { KEPT_MS = 60000 }; /* under a limit of 90 s */

static void apply(struct world *w, struct command cmd)
{
    cmd.by = "";
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    forget_lines(w);
}

static int setup(void **state)
{
    int rc = world_setup_led(state);
    struct world *w = *state;
    w->alive[1] = true;
    return rc;
}

static void admin(struct world *w, const char *action, const char *name, const char *key,
                  const char *value)
{
    user_admin(w, 90, action, name, key, value);
    assert_non_null(strstr(w->text, "u1 reply 90 OK"));
    forget_lines(w);
}

static void run(struct world *w, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += 500) {
        world_run(w, 500);
        forget_lines(w);
    }
}

static bool shows(struct world *w, const char *query, const char *name, const char *text)
{
    user_query(w, 99, query, name);
    forget_lines(w);
    return strstr(w->records, text) != nullptr;
}

struct census {
    const char *text;
    unsigned count;
};

static void entry_count(void *data, const struct decision *e)
{
    struct census *k = data;
    k->count += memmem(e->text, sizeof e->text, k->text, strlen(k->text)) != nullptr;
}

/* How many decisions hold the text in memory, shown or not. */
static unsigned stored(const struct world *w, const char *text)
{
    struct census k = {.text = text};
    decisions_each(w->core, entry_count, &k);
    return k.count;
}

static void quote_count(void *data, const char *, uint64_t)
{
    ++*(unsigned *)data;
}

static unsigned quotes(const struct world *w)
{
    unsigned count = 0;
    core_quotes(w->core, quote_count, &count);
    return count;
}

/* ---- Quotes ---- */

static void attempt_fails(struct world *w)
{
    warm_with(w, 0);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no number: " INPUT);
    forget_lines(w);
    assert_true(shows(w, "why", "f", "attempt 1 of f on n1 ended with FAILED"));
}

/* The first instance of g fails to start, and no other is tried. */
static void start_fails(struct world *w)
{
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    agent_ended(w, 1, w->instances.count, STATUS_CRASHED, "exit code 1: " INPUT);
    forget_lines(w);
    assert_true(shows(w, "why", "g", INPUT));
    assert_true(shows(w, "function", "g", INPUT));
    assert_true(shows(w, "alerts", "", INPUT));
}

static void an_error_ends_with_its_invocation(void **state)
{
    struct world *w = *state;
    attempt_fails(w);
    run(w, 500);
    assert_true(shows(w, "why", "f", INPUT));
    admin(w, "dead.purge", "", "function", "f");
    assert_false(shows(w, "why", "f", INPUT));
    expect_records(w, "ended with FAILED");
    assert_false(shows(w, "why", INPUT, "attempt 1"));
    run(w, 500);
    assert_int_equal(stored(w, INPUT), 0);
}

static void an_error_of_a_phi_function_is_never_quoted(void **state)
{
    struct world *w = *state;
    w->spec.data_class = "phi";
    attempt_fails(w);
    assert_int_equal(stored(w, INPUT), 0);
}

static void quotes_end_when_a_function_becomes_phi(void **state)
{
    struct world *w = *state;
    attempt_fails(w);
    w->spec.data_class = "phi";
    world_deploy(w, "f", 3);
    assert_false(shows(w, "why", "f", INPUT));
}

static void quotes_end_with_their_function(void **state)
{
    struct world *w = *state;
    attempt_fails(w);
    decisions_of(w->core, w->now, ABOUT(.function = "f", .quotes = true),
                 "waited (cold: " INPUT ")");
    admin(w, "function.delete", "f", nullptr, nullptr);
    assert_true(shows(w, "why", "f", "decision=waited (cold) "));
    assert_int_equal(stored(w, INPUT), 0);
    assert_true(shows(w, "why", "f", "ended with FAILED"));
}

static void a_former_leader_erases_quotes_too(void **state)
{
    struct world *w = *state;
    admin(w, "setting.set", RETENTION_SETTING, "value", "90s");
    attempt_fails(w);
    world_follow(w, "127.0.0.1:2");
    world_tick(w, KEPT_MS - 1000);
    assert_int_equal(stored(w, INPUT), 1);
    world_tick(w, 1000);
    assert_int_equal(stored(w, INPUT), 0);
}

static void a_failed_start_is_quoted_until_the_limit(void **state)
{
    struct world *w = *state;
    start_fails(w);
    admin(w, "setting.set", RETENTION_SETTING, "value", "90s");
    run(w, KEPT_MS - 1000);
    assert_int_equal(quotes(w), 3);
    assert_true(shows(w, "function", "g", INPUT));
    assert_true(shows(w, "failures", "g", INPUT));
    run(w, 1500);
    assert_int_equal(quotes(w), 0);
    assert_int_equal(stored(w, INPUT), 0);
    assert_false(shows(w, "function", "g", INPUT));
    assert_false(shows(w, "alerts", "", INPUT));
    expect_records(w, "does not start: exit code 1");
    assert_false(shows(w, "failures", "g", INPUT));
}

/* ---- Successors ---- */

static void a_successor_has_nothing_of_a_deleted_function(void **state)
{
    struct world *w = *state;
    have_warm(w); /* This instance keeps the state of f alive. */
    world_deploy(w, "f", 2);
    user_call(w, 1, 1, "f", "", 0);
    run(w, 500);
    agent_ended(w, 1, 2, STATUS_CRASHED, "exit code 1: " INPUT);
    assert_true(shows(w, "function", "f", INPUT));
    admin(w, "function.delete", "f", nullptr, nullptr);
    world_deploy(w, "f", 2);
    assert_false(shows(w, "function", "f", "failed_"));
    assert_false(shows(w, "why", "f", "ended"));
    assert_false(shows(w, "why", "f", "waited for"));
}

static void namespace_put(struct world *w, const char *name)
{
    apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                              .command_namespace_put = {.name = name, .owner = "olga"}});
}

static void events_add(struct world *w, const char *function, unsigned count)
{
    for (unsigned n = 0; n < count; n++) {
        decisions_of(w->core, w->now, ABOUT(.function = function), "event %u of <%s>", n, function);
    }
}

static void a_late_event_does_not_reach_the_next_namespace(void **state)
{
    struct world *w = *state;
    namespace_put(w, "shop");
    world_deploy(w, "shop/g", 2);
    events_add(w, "shop/g", 1);
    admin(w, "function.delete", "shop/g", nullptr, nullptr);
    assert_int_equal(stored(w, "<shop/g>"), 1);
    apply(w, (struct command){.type = COMMAND_NAMESPACE_END,
                              .command_namespace_end = {.name = "shop"}});
    namespace_put(w, "shop");
    events_add(w, "shop/g", 1);
    assert_int_equal(stored(w, "<shop/g>"), 0);
}

static void a_raft_snapshot_may_hide_a_change_of_hands(void **state)
{
    struct world *w = *state;
    struct buffer snapshot = {};
    events_add(w, "f", 1);
    world_follow(w, "127.0.0.1:2");
    world_snapshot(w, &snapshot);
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    buffer_close(&snapshot);
    assert_int_equal(stored(w, "<f>"), 0);
}

/* ---- Bounds ---- */

static void a_function_displaces_only_its_own_decisions(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 2);
    events_add(w, "g", 1);
    events_add(w, "f", CORE_DECISIONS_MAX + 1);
    assert_int_equal(stored(w, "<f>"), CORE_DECISIONS_MAX);
    assert_int_equal(stored(w, "event 0 of <f>"), 0);
    assert_true(shows(w, "why", "g", "event 0 of <g>"));
    assert_true(shows(w, "why", "cluster", "is the leader"));
}

static void the_largest_namespace_loses_decisions_at_the_total(void **state)
{
    struct world *w = *state;
    namespace_put(w, "bank");
    namespace_put(w, "shop");
    world_deploy(w, "bank/g", 2);
    world_deploy(w, "shop/quiet", 2);
    events_add(w, "bank/g", CORE_DECISIONS_MAX);
    events_add(w, "shop/quiet", 3);
    for (unsigned n = 0; n < 2 * DECISIONS_TOTAL_MAX / CORE_DECISIONS_MAX; n++) {
        char name[32];
        (void)snprintf(name, sizeof name, "shop/cluster%u", n);
        world_deploy(w, name, 2);
        events_add(w, name, CORE_DECISIONS_MAX);
    }
    assert_int_equal(stored(w, " of <"), DECISIONS_TOTAL_MAX);
    assert_int_equal(stored(w, "<bank/g>"), CORE_DECISIONS_MAX);
    assert_int_equal(stored(w, "<shop/quiet>"), 3);
    events_add(w, "f", 5);
    assert_int_equal(stored(w, "<f>"), 5);
    /* All those entries mention "cluster". */
    assert_true(shows(w, "why", "cluster", "is the leader"));
}

static void a_known_name_matches_only_as_a_whole(void **state)
{
    struct world *w = *state;
    world_deploy(w, "api", 2);
    decisions_of(w->core, w->now, ABOUT(.function = "f"), "evicted for api-2 and rapid");
    assert_false(shows(w, "why", "api", "evicted"));
    assert_true(shows(w, "why", "rap", "evicted"));
    decisions_of(w->core, w->now, ABOUT(.function = "f"), "preempted by rapid and api, at once");
    assert_true(shows(w, "why", "api", "preempted"));
}

static void a_start_time_is_a_date(void **state)
{
    struct world *w = *state;
    char id[ID_STRING_BYTES], date[DATE_STRING_BYTES];
    user_spawn(w, 1, 1, &(struct spawn){.delay_ms = 3600000});
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    date_format(w->now.unix_ms + 3600000, date);
    assert_true(shows(w, "why", id, date));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(an_error_ends_with_its_invocation),
        LED(an_error_of_a_phi_function_is_never_quoted),
        LED(quotes_end_when_a_function_becomes_phi),
        LED(quotes_end_with_their_function),
        LED(a_former_leader_erases_quotes_too),
        LED(a_failed_start_is_quoted_until_the_limit),
        LED(a_successor_has_nothing_of_a_deleted_function),
        LED(a_late_event_does_not_reach_the_next_namespace),
        LED(a_raft_snapshot_may_hide_a_change_of_hands),
        LED(a_function_displaces_only_its_own_decisions),
        LED(the_largest_namespace_loses_decisions_at_the_total),
        LED(a_known_name_matches_only_as_a_whole),
        LED(a_start_time_is_a_date),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
