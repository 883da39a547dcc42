/* A pool replaces a machine whose GPU stays unhealthy. */
#include "tests/unit/scheduler/pool_kit.h"

enum { MINUTE_MS = 60000 };

static struct gpu_report healthy_gpus[2], faulty_gpus[2];
static struct gpu_inventory healthy, faulty;

/* Each new machine has so many healthy GPUs, and the function "model" wants one of them. */
static const struct load *model_in_pool(const char *max, size_t gpus)
{
    for (size_t k = 0; k < 2; k++) {
        healthy_gpus[k] = faulty_gpus[k] = (struct gpu_report){
            .uuid = k == 0 ? "GPU-0" : "GPU-1", .model = "H100", .memory_bytes = 80};
    }
    healthy = faulty = (struct gpu_inventory){
        .state = GPU_STATE_OK, .driver = "580", .gpus = healthy_gpus, .gpus_count = gpus};
    faulty.gpus = faulty_gpus;
    provider.offer.gpu = &healthy;
    provider.world->spec.gpu_count = 1;
    provider.world->spec.gpu_model = "H100";
    pool_create("gpu", max);
    pool_set("gpu", "gpus", gpus == 1 ? "1" : "2");
    return add((struct load){.name = "model", .cpu = 100, .min = 1});
}

static void run_minutes(uint64_t minutes)
{
    run(minutes * MINUTE_MS);
}

static void first_machine_gets(size_t gpu, enum gpu_health health)
{
    faulty_gpus[gpu].health = health;
    provider.machines[0].gpu = &faulty;
}

static void expect_replacement_after_ten_minutes(const char *fault)
{
    char text[WORD_BYTES];
    run(9 * MINUTE_MS + 10000);
    assert_int_equal(provider.added, 1);
    ask("machines", "gpu");
    (void)snprintf(text, sizeof text, "reason=%s; it is replaced in 1 min", fault);
    expect_records(provider.world, text);
    run_minutes(2);
    expect_steady("gpu", 1);
    assert_true(provider.machines[0].ended && provider.added == 2);
    ask("why", "pool/gpu");
    (void)snprintf(text, sizeof text, "drain %.40s: %s", provider.machines[0].name, fault);
    expect_records(provider.world, text);
}

static void a_machine_with_one_degraded_gpu_is_replaced(void **)
{
    (void)model_in_pool("4", 2);
    run(SETTLED_MS);
    first_machine_gets(1, GPU_HEALTH_DEGRADED);
    expect_replacement_after_ten_minutes("a GPU is degraded");
}

static void a_machine_that_lists_fewer_gpus_is_replaced(void **)
{
    (void)model_in_pool("4", 2);
    run(SETTLED_MS);
    faulty.gpus_count = 1;
    provider.machines[0].gpu = &faulty;
    expect_replacement_after_ten_minutes("a GPU has disappeared");
}

static void a_machine_whose_gpu_recovers_stays(void **)
{
    const struct load *model = model_in_pool("1", 1);
    run(SETTLED_MS);
    first_machine_gets(0, GPU_HEALTH_DEGRADED);
    run_minutes(9);
    ask("machines", "gpu");
    expect_records(provider.world, "a GPU is degraded");
    first_machine_gets(0, GPU_HEALTH_OK);
    run_minutes(5);
    assert_true(provider.added == 1 && model->starts == 1);
}

static void the_work_of_a_machine_that_has_worked_gets_another_at_once(void **)
{
    const struct load *model = model_in_pool("4", 1);
    run_minutes(11);
    first_machine_gets(0, GPU_HEALTH_FAILED);
    run(SETTLED_MS);
    assert_int_equal(model->starts, 2);
    expect_steady("gpu", 1);
    assert_true(provider.machines[0].ended && provider.added == 2);
}

static void a_gpu_that_has_lost_its_model_does_not_change_what_the_pool_offers(void **)
{
    const struct load *model = model_in_pool("1", 1);
    run(SETTLED_MS);
    faulty_gpus[0] = (struct gpu_report){.uuid = "unknown-0"};
    first_machine_gets(0, GPU_HEALTH_FAILED);
    run_minutes(12);
    assert_int_equal(model->starts, 2);
}

static void degraded_gpus_on_each_machine_do_not_fill_the_pool(void **)
{
    (void)model_in_pool("10", 1);
    healthy_gpus[0].health = GPU_HEALTH_DEGRADED;
    for (unsigned minute = 0; minute < 45; minute++) {
        run_minutes(1);
        assert_in_range(counts("gpu").all, 1, 3);
    }
}

/* The successors come after 10, 30, 70 and 150 minutes. */
static void machines_that_are_all_faulty_are_replaced_ever_more_rarely(void **)
{
    const struct load *model = model_in_pool("10", 1);
    healthy_gpus[0].health = GPU_HEALTH_FAILED;
    run_minutes(120);
    assert_int_equal(provider.added, 4);
    ask("why", "pool/gpu");
    expect_records(provider.world, "new machines were faulty, 3 times in a row");
    healthy_gpus[0].health = GPU_HEALTH_OK;
    admin("pool.resume", "gpu", nullptr, 0);
    run_minutes(2);
    assert_int_equal(model->starts, 1);
}

static void a_faulty_successor_does_not_displace_a_machine_that_serves(void **)
{
    const struct load *model = model_in_pool("1", 1);
    run_minutes(11);
    first_machine_gets(0, GPU_HEALTH_DEGRADED);
    healthy_gpus[0].health = GPU_HEALTH_FAILED;
    run_minutes(60);
    assert_in_range(provider.added, 3, 4);
    assert_false(provider.machines[0].ended);
    assert_int_equal(workload_held(provider.load, model), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_machine_with_one_degraded_gpu_is_replaced),
        TEST(a_machine_that_lists_fewer_gpus_is_replaced),
        TEST(a_machine_whose_gpu_recovers_stays),
        TEST(the_work_of_a_machine_that_has_worked_gets_another_at_once),
        TEST(a_gpu_that_has_lost_its_model_does_not_change_what_the_pool_offers),
        TEST(degraded_gpus_on_each_machine_do_not_fill_the_pool),
        TEST(machines_that_are_all_faulty_are_replaced_ever_more_rarely),
        TEST(a_faulty_successor_does_not_displace_a_machine_that_serves),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
