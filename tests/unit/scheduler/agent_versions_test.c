/* Placement keeps a function from the agents that are too old for it (next_version.c). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/core/model/node_images.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_1 = 101 };

static void a_new_field_waits_for_an_agent_that_knows_it(void **state)
{
    struct world *w = *state;
    core_agent_speaks(w->core, AGENT_1, VERSION_OLDEST);
    w->spec.spread = "node";
    world_deploy(w, "p", 2);
    user_call(w, 1, 1, "p", "", 0);
    expect(w, "");
    user_query(w, 7, "why", "p");
    expect_records(w, "1 with an agent that is too old");
    agent_open(w, 2);
    agent_register_empty(w, 2);
    assert_non_null(strstr(w->text, "a2 start i1 p\n"));
}

static void an_agent_of_the_previous_release_gets_other_functions(void **state)
{
    struct world *w = *state;
    core_agent_speaks(w->core, AGENT_1, VERSION_OLDEST);
    user_call(w, 1, 1, "f", "", 0);
    expect(w, "a1 start i1 f\n");
}

static void the_leader_knows_its_oldest_agent(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    assert_int_equal(node_images_oldest_agent(w->core), VERSION_LATEST);
    core_agent_speaks(w->core, AGENT_1, VERSION_OLDEST);
    assert_int_equal(node_images_oldest_agent(w->core), VERSION_OLDEST);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_new_field_waits_for_an_agent_that_knows_it),
        LED(an_agent_of_the_previous_release_gets_other_functions),
        LED(the_leader_knows_its_oldest_agent),
    };
    return cmocka_run_group_tests_name("agent versions", tests, nullptr, nullptr);
}
