/* What the leader counts for an instance whose limit exceeds its request. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/sizes.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_sizes.h"
#include "tests/unit/scheduler/world.h"

constexpr uint64_t MIB = UINT64_C(1) << 20;

enum { AGENT = 101 };

static void node_report(struct world *w, uint64_t term, struct instance_report *r)
{
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = term,
                              .node_register = {.boot = 1,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = 2048 * MIB,
                                                .instances = r,
                                                .instances_count = r != nullptr}};
    core_receive(w->core, w->now, AGENT, &m);
    world_commit(w);
}

/* The instance i1 of "f", which omits its memory, starts on a node with 2Gi. */
static int setup(void **state)
{
    (void)world_setup(state);
    struct world *w = *state;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_open(w, 1);
    node_report(w, WORLD_TERM, nullptr);
    w->spec.memory_bytes = 256 * MIB;
    w->spec.queue_max = 10;
    spec_sizes_default(&w->spec, SIZE_MEMORY | SIZE_CPU);
    world_deploy(w, "f", 1);
    user_call(w, 1, 1, "f", "", 0);
    return 0;
}

static struct instance_report ready(struct world *w, unsigned n, uint64_t bytes, const char *origin)
{
    struct instance_report r = report_n(w, n, INSTANCE_READY);
    r.ready_memory_bytes = bytes;
    r.origin = origin;
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    core_receive(w->core, w->now, AGENT, &m);
    core_check(w->core);
    return r;
}

static uint64_t reserved_mib(const struct world *w)
{
    return fleet_node_use(node_find(w->core, "n1")->placed).memory_bytes / MIB;
}

static uint64_t next_mib(const struct world *w)
{
    return revision_state_memory(function_state_find(w->core, "f")->next) / MIB;
}

static void the_next_starts_reserve_the_memory_at_readiness(void **state)
{
    struct world *w = *state;
    assert_int_equal(reserved_mib(w), 256);
    (void)ready(w, 1, 700 * MIB, "cold");
    assert_int_equal(reserved_mib(w), 704);
    for (uint64_t request = 2; request < 8; request++) {
        user_call(w, 1, request, "f", "", 0);
    }
    world_run(w, 2000);
    assert_int_equal(reserved_mib(w), 2 * 704);
    user_query(w, 9, "why", "f");
    expect_records(w, "reserves 704Mi");
    expect_records(w, "too little memory");
}

static void a_restored_instance_lowers_only_its_own_size(void **state)
{
    struct world *w = *state;
    (void)ready(w, 1, 700 * MIB, "cold");
    user_call(w, 1, 2, "f", "", 0);
    world_run(w, 2000);
    (void)ready(w, 2, 10 * MIB, "restored");
    assert_int_equal(reserved_mib(w), 704 + 256);
    assert_int_equal(next_mib(w), 704);
}

static void a_new_leader_learns_the_size(void **state)
{
    struct world *w = *state;
    struct instance_report r = ready(w, 1, 700 * MIB, "cold");
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    assert_int_equal(next_mib(w), 256);
    node_report(w, WORLD_TERM + 1, &r);
    assert_int_equal(reserved_mib(w), 704);
    assert_int_equal(next_mib(w), 704);
}

static void a_report_counts_for_at_most_the_limit(void **state)
{
    (void)ready(*state, 1, UINT64_MAX, "cold");
    assert_int_equal(reserved_mib(*state), 1024);
}

static void the_leader_applies_quotas_whatever_the_client_sends(void **state)
{
    struct world *w = *state;
    const struct command quota = {
        .type = COMMAND_SETTING,
        .command_setting = {.key = "namespace.default.memory", .value = "1Gi"}};
    assert_int_equal(world_apply(w, &quota).code, STATUS_OK);
    instance_sizes_apply_quotas(w->core, &w->spec);
    assert_int_equal(spec_memory_limit(&w->spec), 256 * MIB);
    assert_int_equal(spec_cpu_limit(&w->spec), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_next_starts_reserve_the_memory_at_readiness, setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(a_restored_instance_lowers_only_its_own_size, setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(a_new_leader_learns_the_size, setup, world_teardown),
        cmocka_unit_test_setup_teardown(a_report_counts_for_at_most_the_limit, setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(the_leader_applies_quotas_whatever_the_client_sends, setup,
                                        world_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
