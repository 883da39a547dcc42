/* Requests, limits, and the defaults of omitted sizes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/load.h"
#include "common/manifest/sizes.h"
#include "proto/builders.h"
#include "proto/gpu_part.h"

#include <stdio.h>
#include <string.h>

constexpr uint64_t MIB = UINT64_C(1) << 20;
constexpr uint64_t GIB = UINT64_C(1) << 30;

/* Only the numbers of the result are valid. */
static struct function_spec deployed(const char *keys)
{
    char text[256];
    struct arena a = {};
    struct manifest_functions m;
    (void)snprintf(text, sizeof text, "name: f\ncommand: [cat]\n%s\n", keys);
    assert_true(
        status_is_ok(manifest_parse_all("f", bytes_of(text, strlen(text)), &a, &m, nullptr)));
    struct function_spec spec = m.specs[0];
    spec_sizes_default(&spec, m.sizes_omitted[0]);
    spec_sizes_follow_gpus(&spec);
    arena_close(&a);
    return spec;
}

static struct node_size node_of(uint64_t memory_bytes)
{
    return (struct node_size){.memory_bytes = memory_bytes};
}

static struct node_size gpu_node(double part)
{
    return (struct node_size){.memory_bytes = 512 * GIB, .cpu_millis = 64000, .gpu_part = part};
}

static void an_omitted_size_is_a_request_with_a_higher_limit(void **)
{
    const struct function_spec s = deployed("");
    assert_int_equal(s.memory_bytes, 256 * MIB);
    assert_int_equal(s.cpu_millis, 500);
    assert_int_equal(spec_cpu_limit(&s), 0);
    assert_int_equal(s.processes_max, 1024);
    assert_int_equal(s.startup_timeout_ms, 600000);
    assert_int_equal(spec_memory_limit_on(&s, node_of(64 * GIB)), 4 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(2 * GIB)), GIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(300 * MIB)), 256 * MIB);
    assert_int_equal(spec_tmp_bytes_on(&s, node_of(2 * GIB)), GIB / 2);
}

static void a_stated_size_keeps_its_meaning(void **)
{
    struct function_spec s = deployed(
        "resources: {cpu: 500m, memory: 256Mi, tmp: 1Mi, processes: 64}\nstartup_timeout: 1m");
    assert_int_equal(spec_memory_limit(&s), 256 * MIB);
    assert_int_equal(spec_cpu_limit(&s), 500);
    assert_int_equal(s.tmp_bytes, MIB);
    assert_int_equal(s.processes_max, 64);
    assert_int_equal(s.startup_timeout_ms, 60000);
    s = deployed("resources: {cpu: [1, 3], memory: [1Gi, 8Gi]}");
    assert_int_equal(spec_memory_limit_on(&s, node_of(10 * GIB)), 8 * GIB);
    assert_int_equal(spec_cpu_limit(&s), 3000);
    assert_int_equal(deployed("resources: {memory: [1Gi, 1Gi]}").memory_limit_bytes, 0);
    assert_int_equal(deployed("resources: {memory: 32Mi}").tmp_bytes, 64 * MIB);
    assert_int_equal(deployed("resources: {gpu: {count: 1}}").processes_max, 4096);
}

static void auto_is_the_default_limit_for_a_stated_request(void **)
{
    struct function_spec s =
        deployed("resources: {cpu: [2, auto], memory: [512Mi, auto], gpu: {count: 1}}");
    assert_true(s.cpu_millis == 2000 && spec_cpu_limit(&s) == 0 && s.memory_bytes == 512 * MIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(64 * GIB)), 4 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(6 * GIB)), 3 * GIB);
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY | SIZE_CPU), SIZE_MEMORY | SIZE_CPU);
    assert_true(spec_cpu_limit(&s) == 2000 && s.memory_bytes == 512 * MIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(64 * GIB)), 512 * MIB);
    s = deployed("resources: {memory: [8Gi, auto]}");
    assert_int_equal(spec_memory_limit_on(&s, node_of(64 * GIB)), 16 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(20 * GIB)), 16 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, node_of(10 * GIB)), 10 * GIB);
}

static void packages_and_images_may_run_programs_from_tmp(void **)
{
    assert_false(deployed("").tmp_exec);
    assert_true(deployed("image: base").tmp_exec);
    assert_true(deployed("packages: {npm: [sharp]}").tmp_exec);
    assert_false(deployed("image: base\nresources: {tmp_exec: no}").tmp_exec);
}

static void a_quota_makes_request_and_limit_equal(void **)
{
    struct function_spec s = deployed("");
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY), SIZE_MEMORY);
    assert_int_equal(spec_memory_limit_on(&s, node_of(64 * GIB)), 256 * MIB);
    assert_int_equal(s.tmp_bytes, 128 * MIB);
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY | SIZE_CPU), SIZE_CPU);
    assert_int_equal(spec_cpu_limit(&s), 500);
    s = deployed("resources: {cpu: [1, 3], memory: [1Gi, 8Gi]}");
    (void)spec_sizes_fix(&s, SIZE_MEMORY | SIZE_CPU);
    assert_int_equal(s.memory_bytes, 8 * GIB);
    assert_int_equal(s.cpu_millis, 3000);
}

static void a_step_sees_the_cpus_for_which_it_has_memory(void **)
{
    const struct node_size small = {.memory_bytes = 512 * MIB, .cpu_millis = 8000};
    struct function_spec s = deployed("");
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(0)), 500);
    s.builder = BUILDER_STEP;
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(0)), 8000);
    assert_int_equal(spec_cpu_seen_on(&s, small), 500);
    s.memory_limit_bytes = 48 * GIB;
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(0)), 64000);
    assert_int_equal(spec_sizes_fix(&s, SIZE_CPU), SIZE_CPU);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(0)), 500);
}

static void omitted_sizes_follow_the_gpus(void **)
{
    const struct function_spec s = deployed("resources: {gpu: {count: 2}}");
    assert_true(s.memory_bytes == 4 * GIB && s.cpu_millis == 500);
    assert_int_equal(spec_memory_limit_on(&s, gpu_node(0.25)), 128 * GIB);
    assert_int_equal(spec_tmp_bytes_on(&s, gpu_node(0.25)), 64 * GIB);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(0.25)), 16000);
    assert_int_equal(spec_memory_limit_on(&s, gpu_node(1)), 512 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, gpu_node(0.001)), 4 * GIB);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(0.001)), 500);
}

static void stated_sizes_quotas_and_stored_revisions_do_not_follow_the_gpus(void **)
{
    struct function_spec s = deployed("resources: {gpu: {count: 1}, memory: 8Gi, cpu: [2, auto]}");
    assert_int_equal(spec_memory_limit_on(&s, gpu_node(1)), 8 * GIB);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(1)), 2000);

    s = deployed("resources: {gpu: {count: 1}}");
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY), SIZE_MEMORY);
    assert_int_equal(spec_memory_limit_on(&s, gpu_node(1)), 4 * GIB);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(1)), 64000);
    assert_int_equal(spec_sizes_fix(&s, SIZE_CPU), SIZE_CPU);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(1)), 500);

    s = deployed("resources: {gpu: {count: 1}}");
    s.sizes_omitted &= SIZE_MEMORY_BY_GPUS - 1;
    assert_int_equal(spec_memory_limit_on(&s, gpu_node(1)), 4 * GIB);
    assert_int_equal(spec_cpu_seen_on(&s, gpu_node(1)), 500);
}

static void shares_and_mig_instances_are_parts_of_a_card(void **)
{
    struct gpu_report devices[] = {
        {.uuid = "a", .parent = ""},
        {.uuid = "b", .parent = "", .mig = true},
        {.uuid = "b0", .parent = "b", .memory_bytes = 10 * GIB},
        {.uuid = "b1", .parent = "b", .memory_bytes = 30 * GIB},
    };
    const struct gpu_inventory node = {.gpus = devices, .gpus_count = 4};
    assert_true(gpu_part_of_node(&node, &(struct text){"a"}, 1, 0) == 0.5);
    assert_true(gpu_part_of_node(&node, &(struct text){"a"}, 1, 250) == 0.125);
    assert_true(gpu_part_of_node(&node, &(struct text){"b1"}, 1, 0) == 0.375);
    assert_true(gpu_part_of_node(&node, &(struct text){"gone"}, 1, 0) == 0);
    assert_true(gpu_part_of_node(&(struct gpu_inventory){}, nullptr, 0, 0) == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_omitted_size_is_a_request_with_a_higher_limit),
        cmocka_unit_test(a_stated_size_keeps_its_meaning),
        cmocka_unit_test(auto_is_the_default_limit_for_a_stated_request),
        cmocka_unit_test(packages_and_images_may_run_programs_from_tmp),
        cmocka_unit_test(a_quota_makes_request_and_limit_equal),
        cmocka_unit_test(a_step_sees_the_cpus_for_which_it_has_memory),
        cmocka_unit_test(omitted_sizes_follow_the_gpus),
        cmocka_unit_test(stated_sizes_quotas_and_stored_revisions_do_not_follow_the_gpus),
        cmocka_unit_test(shares_and_mig_instances_are_parts_of_a_card),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
