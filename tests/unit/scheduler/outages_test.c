/* What the leader tells exercises: each function's outages, and who has no other node. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/model/functions.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static uint64_t outage_ms(const struct world *w)
{
    const struct outage_span s = outages_worst(w->now, &function_state_find(w->core, "f")->outages);
    return (s.to_us - s.from_us) / 1000;
}

static void call_ends(struct world *w, unsigned number, enum status_code code)
{
    user_call(w, 1, number + 100, "f", "x", 0);
    agent_result(w, 1, number, 1, 1, code, "");
}

static void an_outage_lasts_from_its_first_to_its_last_failure(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 60000;
    world_deploy(w, "f", 2);
    have_warm(w);
    call_ends(w, 2, STATUS_FAILED);
    world_run(w, 3000);
    assert_int_equal(outage_ms(w), 0);
    call_ends(w, 3, STATUS_FAILED);
    world_run(w, 2000);
    call_ends(w, 4, STATUS_OK);
    user_query(w, 9, "outages", "");
    expect_records(w, "successes=2 errors=2 outage_ms=3000 outage_ago_ms=2000 outage_open=false");
    call_ends(w, 5, STATUS_FAILED);
    world_run(w, 30000);
    call_ends(w, 6, STATUS_FAILED);
    assert_int_equal(outage_ms(w), 0);
}

static void waiting_counts_only_without_an_instance(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = w->spec.startup_timeout_ms = 60000;
    w->spec.queue_max = 100;
    world_deploy(w, "f", 2);
    for (unsigned n = 0; n < 5; n++) {
        user_call(w, 1, 10 + n, "f", "x", 0);
    }
    world_run(w, 3000);
    agent_ready(w, 1, 1);
    world_run(w, 3000);
    assert_int_equal(outage_ms(w), 0);
    w->alive[1] = false;
    world_run(w, 20000);
    assert_true(outage_ms(w) >= 15000);
}

static void the_loss_of_an_instance_is_no_ordinary_cold_start(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = w->spec.startup_timeout_ms = w->spec.idle_ms = 60000;
    world_deploy(w, "f", 2);
    have_warm(w);
    agent_up(w, 2);
    w->alive[1] = false;
    world_run(w, 5000);
    user_call(w, 1, 10, "f", "x", 0);
    world_run(w, 2000);
    assert_in_range(outage_ms(w), 1500, 2000); /* Nothing waited before the call. */
}

static void an_outage_lasts_from_a_hung_call_to_the_first_answer(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = w->spec.startup_timeout_ms = w->spec.idle_ms = 60000;
    world_deploy(w, "f", 2);
    have_warm(w);
    agent_up(w, 2);
    w->alive[1] = false;
    user_call(w, 1, 10, "f", "x", 0);
    world_run(w, 5000);
    assert_in_range(outage_ms(w), 4000, 5000);
    user_call(w, 1, 11, "f", "x", 0);
    world_run(w, 1000);
    agent_ready(w, 2, 2);
    world_run(w, 14000);
    agent_result(w, 2, 3, 1, 2, STATUS_OK, "");
    world_run(w, 2000);
    assert_in_range(outage_ms(w), 19000, 20000);
}

static void a_slow_first_answer_counts_only_after_an_outage(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = w->spec.startup_timeout_ms = w->spec.idle_ms = 60000;
    world_deploy(w, "f", 2);
    user_call(w, 1, 10, "f", "x", 0);
    agent_ready(w, 1, 1);
    world_run(w, 20000);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    assert_int_equal(outage_ms(w), 0);
    agent_up(w, 2);
    w->alive[1] = false;
    world_run(w, 5000);
    user_call(w, 1, 11, "f", "x", 0);
    world_run(w, 1000);
    agent_ready(w, 2, 2);
    world_run(w, 30000);
    assert_in_range(outage_ms(w), 30000, 31000);
}

static bool is_stranded(struct world *w, const char *nodes)
{
    core_receive(w->core, w->now, 1,
                 &(struct message){.type = MESSAGE_QUERY,
                                   .request = 9,
                                   .query = {.what = "stranded", .name = "", .node = nodes}});
    return strstr(w->records, "name=f") != nullptr;
}

static void a_function_is_stranded_without_another_node(void **state)
{
    struct world *w = *state;
    have_warm(w);
    assert_true(is_stranded(w, "n1"));
    assert_false(is_stranded(w, "n11,an1"));
    agent_up(w, 2);
    assert_false(is_stranded(w, "n1"));
    assert_true(is_stranded(w, "n2,n1"));
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_outage_lasts_from_its_first_to_its_last_failure),
        TEST(waiting_counts_only_without_an_instance),
        TEST(the_loss_of_an_instance_is_no_ordinary_cold_start),
        TEST(an_outage_lasts_from_a_hung_call_to_the_first_answer),
        TEST(a_slow_first_answer_counts_only_after_an_outage),
        TEST(a_function_is_stranded_without_another_node),
    };
    return cmocka_run_group_tests_name("outages", tests, nullptr, nullptr);
}
