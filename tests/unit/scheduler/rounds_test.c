/* A round walks all awake functions, so rounds become rarer when many are awake. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>

/* Deploys functions that stay awake, since their scaling.min fits on no node. */
static void waiters_deploy(struct world *w, unsigned count)
{
    w->spec.scale_min = 1;
    w->spec.cpu_millis = 1000 * 1000;
    for (unsigned k = 0; k < count; k++) {
        char name[16];
        (void)snprintf(name, sizeof name, "huge%u", k);
        w->spec.name = name;
        struct command deploy = {.type = COMMAND_DEPLOY, .command_deploy.spec = &w->spec};
        deploy.command_deploy.revision = (struct digest){{9, (uint8_t)k, (uint8_t)(k >> 8)}};
        assert_int_equal(world_apply(w, &deploy).code, STATUS_OK);
    }
    w->spec.name = "f";
    world_tick(w, 100);
    world_tick(w, 100);
}

/* Counts the rounds of 200 ms, in each tick of which a revision has something to record. */
static unsigned rounds_count(struct world *w)
{
    unsigned rounds = 0;
    for (unsigned ms = 0; ms < 200; ms += CORE_TICK_MS) {
        revision_records_due(w->core, function_state_find(w->core, "f"));
        world_tick(w, CORE_TICK_MS);
        rounds += w->core->round_us == w->now.mono_us;
    }
    return rounds;
}

static void a_record_hastens_a_cheap_round(void **state)
{
    waiters_deploy(*state, 10);
    assert_int_equal(rounds_count(*state), 200 / CORE_TICK_MS);
}

static void a_record_waits_for_an_expensive_round(void **state)
{
    waiters_deploy(*state, 100);
    assert_int_equal(rounds_count(*state), 4);
}

static void thousands_of_awake_functions_halve_the_rounds(void **state)
{
    waiters_deploy(*state, 5100);
    assert_int_equal(rounds_count(*state), 2);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_record_hastens_a_cheap_round),
        TEST(a_record_waits_for_an_expensive_round),
        TEST(thousands_of_awake_functions_halve_the_rounds),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
