/* What `skep why` says about an instance that fits nowhere. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

static void why(struct world *w, const char *name)
{
    user_query(w, 99, "why", name);
    forget_lines(w);
}

static void node_in_zone(struct world *w, unsigned n, const char *zone)
{
    struct pair label = {.key = "zone", .value = zone};
    agent_open(w, n);
    agent_register(w, n, &(struct node_register){.labels = &label, .labels_count = 1});
    forget_lines(w);
}

static void a_function_with_a_place_has_no_matrix(void **state)
{
    struct world *w = *state;
    have_warm(w);
    why(w, "f");
    assert_null(strstr(w->records, "kind="));
}

static void every_failing_check_is_told_by_groups_of_nodes(void **state)
{
    struct world *w = *state;
    struct pair zone = {.key = "zone", .value = "a"};
    node_in_zone(w, 2, "a");
    node_in_zone(w, 3, "b");
    user_admin(w, 7, "node.cordon", "n2", nullptr, nullptr);
    w->spec.require = &zone;
    w->spec.require_count = 1;
    w->spec.cpu_millis = WORLD_CPU;
    world_deploy(w, "g", 2);
    have_warm(w);
    user_call(w, 1, 2, "f", "", 0);
    user_call(w, 1, 3, "g", "", 0);
    why(w, "g");
    expect_records(w, "the next instance of g does not fit now: 1 of 3 nodes could take it later "
                      "kind=placement fits=not_now nodes_count=3 ");
    expect_records(w, "not now: 1 node cordoned or draining (n2) kind=nodes fits=not_now "
                      "checks=mode checks_lasting= nodes_count=1 nodes=n2\n");
    expect_records(w, "never: 1 node without the required labels, with too little CPU left (n1) "
                      "kind=nodes fits=never checks=labels,cpu checks_lasting=labels ");
    expect_records(w, "never: 1 node without the required labels (n3)");
    expect_records(w, "the cheapest change, for n2: run skep node uncordon n2 kind=change node=n2 "
                      "checks=mode\n");
}

static void what_no_node_could_take_never_fits(void **state)
{
    struct world *w = *state;
    for (unsigned n = 2; n <= 7; n++) {
        agent_up(w, n);
    }
    w->spec.cpu_millis = 2 * WORLD_CPU;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    why(w, "g");
    expect_records(w, "the next instance of g never fits: 0 of 7 nodes could take it");
    expect_records(w,
                   "never: 7 nodes with less CPU than requested (n1, n2, n3, n4, n5 and 2 more)");
    expect_records(w, "for n1: lower resources.cpu to 1 kind=change");
}

static void the_cheapest_change_is_on_the_node_that_lacks_least(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    static const char *const names[] = {"a", "b", "g"};
    static const uint32_t cpu_millis[] = {700, 400, 800};
    for (unsigned k = 0; k < 3; k++) {
        w->spec.cpu_millis = cpu_millis[k];
        world_deploy(w, names[k], 2 + k);
        user_call(w, 1, 1 + k, names[k], "", 0);
    }
    why(w, "g");
    expect_records(w, "for n2: lower resources.cpu to 600m or free 200m of its CPU kind=change");
}

static void a_missing_label_is_named(void **state)
{
    struct world *w = *state;
    struct pair zone = {.key = "zone", .value = "a"};
    w->spec.require = &zone;
    w->spec.require_count = 1;
    world_deploy(w, "g", 2);
    user_spawn(w, 1, 1, &(struct spawn){.function = "g"});
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    why(w, id);
    expect_records(w, "for n1: give it the label zone=a or remove that from placement.require");
}

static void nodes_without_gpus_never_take_what_wants_one(void **state)
{
    struct world *w = *state;
    w->spec.gpu_count = 1;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    why(w, "g");
    expect_records(w, "it never fits: no node has the GPUs that it requests");
    expect_records(w, "never: 1 node without such GPUs (n1)");
    agent_close(w, 1); /* What it has when it returns is not known. */
    why(w, "g");
    expect_records(w, "does not fit now");
}

static void a_cluster_without_nodes_is_told_to_start_one(void **state)
{
    struct world *w = *state;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    world_deploy(w, "f", 1);
    user_call(w, 1, 1, "f", "", 0);
    why(w, "f");
    expect_records(w, "the cheapest change: start an agent");
}

int main(void)
{
#define LED(test) cmocka_unit_test_setup_teardown(test, world_setup_led, world_teardown)
    const struct CMUnitTest tests[] = {
        LED(a_function_with_a_place_has_no_matrix),
        LED(every_failing_check_is_told_by_groups_of_nodes),
        LED(what_no_node_could_take_never_fits),
        LED(the_cheapest_change_is_on_the_node_that_lacks_least),
        LED(a_missing_label_is_named),
        LED(nodes_without_gpus_never_take_what_wants_one),
        cmocka_unit_test_setup_teardown(a_cluster_without_nodes_is_told_to_start_one, world_setup,
                                        world_teardown),
    };
    return cmocka_run_group_tests_name("why", tests, nullptr, nullptr);
}
