/* Holds obey shares, quotas and priorities, and their owners get notice. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/holds.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "tests/unit/scheduler/workload.h"

#include <string.h>

enum { AGENT = 101, STEP_MS = 250 };

static struct workload *l;

static int setup(void **state)
{
    const int failed = workload_setup(state);
    l = *state;
    l->world->spec.sandbox_max = 100;
    return failed;
}

/* The agent starts, confirms or stops a held instance. */
static void agent_obey(const struct instance *i)
{
    struct instance_report r = {
        .instance = i->id,
        .function = i->function->name,
        .state = i->state == INSTANCE_STOPPING ? INSTANCE_ENDED : INSTANCE_READY,
        .concurrency = 2,
        .hold = HOLD_EXEC,
        .holder = i->attempts != nullptr ? i->attempts->id : (struct id128){},
        .message = ""};
    core_receive(l->world->core, l->world->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = &r}});
    world_commit(l->world);
}

static void run_s(unsigned seconds)
{
    for (unsigned ms = 0; ms < seconds * 1000; ms += STEP_MS) {
        for (const struct instance *i = l->world->core->instances, *next; i != nullptr; i = next) {
            next = i->hh.next;
            if (i->function->hold != HOLD_NONE && !instance_takes_held_calls(i)) {
                agent_obey(i);
            }
        }
        workload_run(l, STEP_MS);
    }
}

static struct load *boxes(const char *name, unsigned count, uint32_t cpu)
{
    struct load *load = workload_add(l, (struct load){.name = name, .cpu = cpu});
    for (unsigned k = 0; k < count; k++) {
        user_spawn(l->world, 1, ++l->requests,
                   &(struct spawn){.function = name, .hold = HOLD_EXEC, .timeout_ms = 900000});
    }
    run_s(5);
    return load;
}

static struct load *jobs(const char *name, unsigned count, uint32_t cpu)
{
    return workload_add(l,
                        (struct load){.name = name, .cpu = cpu, .backlog = count, .ms = LONG_MS});
}

static unsigned listed(const char *text)
{
    unsigned count = 0;
    user_query(l->world, 1, "sandboxes", "");
    for (const char *at = l->world->records; (at = strstr(at, text)) != nullptr; at++) {
        count++;
    }
    return count;
}

#define AFTER(seconds, open, notified)                                                             \
    do {                                                                                           \
        run_s(seconds);                                                                            \
        assert_int_equal(listed("state=running"), open);                                           \
        assert_int_equal(listed("notice="), notified);                                             \
    } while (0)

static void a_hold_above_the_share_ends_after_its_notice(void **)
{
    boxes("ai/box", 4, 250);
    const struct load *api = jobs("shop/api", 1, 250);
    AFTER(2, 4, 1);
    assert_int_equal(listed("exceeds its fair share"), 1);
    user_query(l->world, 1, "why", "ai/box");
    expect_records(l->world, "may end in 60 s");
    assert_null(strstr(l->world->records, "shop"));
    for (const struct instance *i = l->world->core->instances; i != nullptr; i = i->hh.next) {
        const struct call poll = {.function = "ai/box", .hold = i->attempts->id, .instance = i->id};
        core_receive(
            l->world->core, l->world->now, 1,
            &(struct message){.type = MESSAGE_CALL, .request = ++l->requests, .call = poll});
    }
    user_query(l->world, 1, "why", "shop/api");
    expect_records(l->world, "which has at most 58 s left");
    expect_records(l->world, "ends after a notice period");
    AFTER(57, 4, 1);
    AFTER(4, 3, 0);
    assert_int_equal(workload_held(l, api), 1);
}

static void waiting_holds_do_not_take_the_capacity_back(void **)
{
    boxes("ai/box", 6, 250);
    boxes("ai/other", 1, 250);
    AFTER(100, 4, 0);
    const struct load *api = jobs("shop/api", 1, 250);
    AFTER(63, 3, 0);
    assert_int_equal(workload_held(l, api), 1);
}

static void many_holds_get_notice_together_down_to_the_share(void **)
{
    boxes("ai/box", 40, 25);
    const struct load *batch = jobs("shop/batch", 30, 25);
    AFTER(5, 40, 20);
    AFTER(70, 20, 0);
    assert_int_equal(workload_held(l, batch), 20);
}

/* Neither the team's own jobs there nor a third team lower its share of n1. */
static void work_on_nodes_that_the_claimant_cannot_use_costs_no_hold(void **)
{
    static struct pair zone = {.key = "zone", .value = "a"};
    user_admin(l->world, 1, "node.label", "n1", zone.key, zone.value);
    boxes("ai/box", 4, 250);
    agent_up(l->world, 2);
    jobs("ai/train", 3, 250);
    jobs("lab/train", 1, 250);
    run_s(5);
    l->world->spec.require = &zone;
    l->world->spec.require_count = 1;
    const struct load *pinned = jobs("shop/pinned", 4, 250);
    AFTER(5, 4, 2);
    AFTER(200, 2, 0);
    assert_int_equal(workload_held(l, pinned), 2);
}

static void work_on_reserved_nodes_costs_no_hold_elsewhere(void **)
{
    boxes("ai/box", 1, 250);
    jobs("shop/large", 1, 750);
    run_s(2);
    workload_set(l, "namespace.ai.nodes", "n2");
    agent_up(l->world, 2);
    const struct load *train = jobs("ai/train", 1, 1000);
    jobs("web/small", 1, 250);
    AFTER(200, 1, 0);
    assert_int_equal(workload_held(l, train), 1);
}

static void a_hold_yields_to_the_namespace_that_has_reserved_its_node(void **)
{
    boxes("ai/box", 1, 250);
    const struct load *large = jobs("shop/large", 1, 1000);
    workload_set(l, "namespace.shop.nodes", "n1");
    AFTER(58, 1, 1);
    AFTER(10, 0, 0);
    assert_int_equal(workload_held(l, large), 1);
}

static void a_reservation_ends_holds_although_nobody_waits(void **)
{
    boxes("ai/box", 1, 250);
    boxes("shop/box", 1, 250);
    workload_set(l, "namespace.shop.nodes", "n1");
    AFTER(58, 2, 1);
    assert_int_equal(listed("a node reservation"), 1);
    AFTER(5, 1, 0);
    assert_int_equal(listed("shop/box"), 1);
}

static void a_confinement_ends_holds_unless_it_is_lifted(void **)
{
    boxes("ai/box", 1, 250);
    workload_set(l, "namespace.ai.confined", "yes");
    AFTER(30, 1, 1);
    workload_set(l, "namespace.ai.confined", "");
    AFTER(60, 1, 0);
    workload_set(l, "namespace.ai.confined", "yes");
    AFTER(35, 0, 0);
}

static void holds_of_old_revisions_count(void **)
{
    workload_deploy(l, boxes("ai/one", 1, 500));
    workload_deploy(l, boxes("ai/two", 1, 500));
    jobs("shop/api", 2, 500);
    AFTER(63, 1, 0);
    workload_set(l, "namespace.ai.cpu", "100m");
    AFTER(58, 1, 1);
    AFTER(5, 0, 0);
}

static struct gpu_report gpus[] = {{.uuid = "GPU-1", .model = "H100"},
                                   {.uuid = "GPU-2", .model = "H100"},
                                   {.uuid = "GPU-3", .model = "T4"},
                                   {.uuid = "GPU-4", .model = "T4"}};
static struct gpu_inventory inventory = {.state = GPU_STATE_OK, .gpus = gpus, .gpus_count = 4};

static void gpus_of_two_models(void)
{
    agent_close(l->world, 1);
    agent_open(l->world, 1);
    agent_register(l->world, 1, &(struct node_register){.gpu = &inventory, .gpu_count = 1});
    l->world->spec.gpu_count = 1;
}

static void gpus_of_another_model_cost_no_hold(void **)
{
    gpus_of_two_models();
    l->world->spec.gpu_model = "T4";
    boxes("ai/small", 2, 10);
    l->world->spec.gpu_model = "H100";
    boxes("ai/large", 2, 10);
    const struct load *model = jobs("shop/model", 2, 10);
    AFTER(5, 4, 1);
    AFTER(57, 3, 0);
    const struct message clean = {.type = MESSAGE_HEARTBEAT,
                                  .heartbeat = {.gpu = &inventory, .gpu_count = 1}};
    core_receive(l->world->core, l->world->now, AGENT, &clean);
    AFTER(200, 3, 0);
    assert_int_equal(workload_held(l, model), 1);
}

static void one_of_two_shells_gives_up_its_gpu(void **)
{
    gpus_of_two_models();
    l->world->spec.gpu_model = "H100";
    boxes("ai/one", 1, 10);
    boxes("ai/two", 1, 10);
    struct load *model = jobs("shop/model", 0, 10);
    l->world->spec.gpu_count = 0;
    l->world->spec.gpu_model = "";
    boxes("ai/box", 4, 240);
    model->backlog = 2;
    jobs("shop/api", 1, 240);
    AFTER(53, 6, 2); /* The wait for CPU concerns one sandbox, and not the other shell. */
    run_s(100);
    assert_int_equal(listed("ai/one") + listed("ai/two"), 1);
}

static void one_large_hold_yields_to_a_share_but_not_to_a_turn(void **)
{
    boxes("ai/box", 1, 1000);
    jobs("shop/large", 1, 1000);
    AFTER(200, 1, 0);
    jobs("web/small", 1, 250);
    AFTER(63, 0, 0);
}

static void holds_within_the_share_and_jobs_above_it_stay(void **)
{
    boxes("ai/box", 3, 100);
    jobs("lab/train", 7, 100);
    run_s(5);
    jobs("shop/api", 1, 100);
    AFTER(200, 3, 0);
    assert_int_equal(workload_interrupted(l), 0);
}

static void a_weight_raises_the_share(void **)
{
    boxes("ai/box", 4, 250);
    workload_set(l, "namespace.ai.weight", "3");
    jobs("shop/batch", 4, 250);
    AFTER(200, 3, 0);
}

static void a_notice_is_withdrawn_and_resumes(void **)
{
    boxes("ai/box", 4, 250);
    const struct load *api =
        workload_add(l, (struct load){.name = "shop/api", .cpu = 250, .timeout_ms = 30000});
    workload_call(l, api);
    AFTER(29, 4, 1);
    AFTER(8, 4, 0);
    AFTER(60, 4, 0);
    workload_call(l, api);
    AFTER(20, 4, 1);
    AFTER(9, 3, 0);
    assert_int_equal(api->done, 1);
}

static void a_lowered_quota_ends_only_the_excess(void **)
{
    boxes("ai/box", 4, 100);
    workload_set(l, "namespace.ai.cpu", "100m");
    AFTER(30, 4, 3);
    workload_set(l, "namespace.ai.cpu", "200m");
    AFTER(28, 4, 2);
    AFTER(5, 2, 0);
}

static void a_higher_priority_gives_a_short_notice(void **)
{
    boxes("ai/box", 1, 1000);
    workload_add(l, (struct load){.name = "ai/urgent", .cpu = 1000, .priority = 9, .backlog = 1});
    AFTER(9, 1, 1);
    assert_int_equal(listed("higher priority"), 1);
    AFTER(3, 0, 0);
}

static void a_build_gets_ten_minutes(void **)
{
    boxes("ai/box", 2, 500);
    function_state_find(l->world->core, "ai/box")->holds[HOLD_EXEC]->derived->spec.builder = 1;
    jobs("shop/api", 1, 500);
    AFTER(598, 2, 1);
    AFTER(5, 1, 0);
}

static void a_drain_and_a_timeout_are_announced(void **)
{
    boxes("ai/box", 1, 100);
    user_admin(l->world, 1, "node.drain", "n1", "deadline_ms", "120000");
    run_s(20);
    assert_int_equal(listed("notice=its node is draining ends_in_ms=100000"), 1);
    user_admin(l->world, 1, "node.uncordon", "n1", nullptr, nullptr);
    AFTER(810, 1, 0);
    run_s(10);
    assert_int_equal(listed("notice=it reaches its timeout"), 1);
}

static void holds_start_while_work_is_held(void **)
{
    workload_set(l, "work.hold", "restored");
    struct load *box = boxes("ai/box", 1, 100);
    box->backlog = 1;
    AFTER(2, 1, 0);
    assert_int_equal(box->done, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, workload_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_hold_above_the_share_ends_after_its_notice),
        TEST(waiting_holds_do_not_take_the_capacity_back),
        TEST(many_holds_get_notice_together_down_to_the_share),
        TEST(work_on_nodes_that_the_claimant_cannot_use_costs_no_hold),
        TEST(work_on_reserved_nodes_costs_no_hold_elsewhere),
        TEST(a_hold_yields_to_the_namespace_that_has_reserved_its_node),
        TEST(a_reservation_ends_holds_although_nobody_waits),
        TEST(a_confinement_ends_holds_unless_it_is_lifted),
        TEST(holds_of_old_revisions_count),
        TEST(gpus_of_another_model_cost_no_hold),
        TEST(one_of_two_shells_gives_up_its_gpu),
        TEST(one_large_hold_yields_to_a_share_but_not_to_a_turn),
        TEST(holds_within_the_share_and_jobs_above_it_stay),
        TEST(a_weight_raises_the_share),
        TEST(a_notice_is_withdrawn_and_resumes),
        TEST(a_lowered_quota_ends_only_the_excess),
        TEST(a_higher_priority_gives_a_short_notice),
        TEST(a_build_gets_ten_minutes),
        TEST(a_drain_and_a_timeout_are_announced),
        TEST(holds_start_while_work_is_held),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
