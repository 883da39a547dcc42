/* Requests, limits, and the defaults of omitted sizes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/load.h"
#include "common/manifest/sizes.h"

#include <stdio.h>
#include <string.h>

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

/* Only the numbers of the result are valid. */
static struct function_spec deployed(const char *keys)
{
    char text[256];
    struct arena a = {0};
    struct manifest_functions m;
    (void)snprintf(text, sizeof text, "name: f\ncommand: [cat]\n%s\n", keys);
    assert_true(status_is_ok(manifest_parse_all("f", bytes_of(text, strlen(text)), &a, &m, NULL)));
    struct function_spec spec = m.specs[0];
    spec_sizes_default(&spec, m.sizes_omitted[0]);
    arena_close(&a);
    return spec;
}

static void an_omitted_size_is_a_request_with_a_higher_limit(void **state)
{
    (void)state;
    const struct function_spec s = deployed("");
    assert_int_equal(s.memory_bytes, 256 * MIB);
    assert_int_equal(s.cpu_millis, 500);
    assert_int_equal(spec_cpu_limit(&s), 0);
    assert_int_equal(s.processes_max, 1024);
    assert_int_equal(s.startup_timeout_ms, 600000);
    assert_int_equal(spec_memory_limit_on(&s, 64 * GIB), 4 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, 2 * GIB), GIB);
    assert_int_equal(spec_memory_limit_on(&s, 300 * MIB), 256 * MIB);
    assert_int_equal(spec_tmp_bytes_on(&s, 2 * GIB), GIB / 2);
}

static void a_stated_size_keeps_its_meaning(void **state)
{
    (void)state;
    struct function_spec s = deployed(
        "resources: {cpu: 500m, memory: 256Mi, tmp: 1Mi, processes: 64}\nstartup_timeout: 1m");
    assert_int_equal(spec_memory_limit(&s), 256 * MIB);
    assert_int_equal(spec_cpu_limit(&s), 500);
    assert_int_equal(s.tmp_bytes, MIB);
    assert_int_equal(s.processes_max, 64);
    assert_int_equal(s.startup_timeout_ms, 60000);
    s = deployed("resources: {cpu: [1, 3], memory: [1Gi, 8Gi]}");
    assert_int_equal(spec_memory_limit_on(&s, 10 * GIB), 8 * GIB);
    assert_int_equal(spec_cpu_limit(&s), 3000);
    assert_int_equal(deployed("resources: {memory: [1Gi, 1Gi]}").memory_limit_bytes, 0);
    assert_int_equal(deployed("resources: {memory: 32Mi}").tmp_bytes, 64 * MIB);
    assert_int_equal(deployed("resources: {gpu: {count: 1}}").processes_max, 4096);
}

static void auto_is_the_default_limit_for_a_stated_request(void **state)
{
    (void)state;
    struct function_spec s =
        deployed("resources: {cpu: [2, auto], memory: [512Mi, auto], gpu: {count: 1}}");
    assert_true(s.cpu_millis == 2000 && spec_cpu_limit(&s) == 0 && s.memory_bytes == 512 * MIB);
    assert_int_equal(spec_memory_limit_on(&s, 64 * GIB), 4 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, 6 * GIB), 3 * GIB);
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY | SIZE_CPU), SIZE_MEMORY | SIZE_CPU);
    assert_true(spec_cpu_limit(&s) == 2000 && s.memory_bytes == 512 * MIB);
    assert_int_equal(spec_memory_limit_on(&s, 64 * GIB), 512 * MIB);
    s = deployed("resources: {memory: [8Gi, auto]}");
    assert_int_equal(spec_memory_limit_on(&s, 64 * GIB), 16 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, 20 * GIB), 16 * GIB);
    assert_int_equal(spec_memory_limit_on(&s, 10 * GIB), 10 * GIB);
}

static void packages_and_images_may_run_programs_from_tmp(void **state)
{
    (void)state;
    assert_false(deployed("").tmp_exec);
    assert_true(deployed("image: base").tmp_exec);
    assert_true(deployed("packages: {npm: [sharp]}").tmp_exec);
    assert_false(deployed("image: base\nresources: {tmp_exec: no}").tmp_exec);
}

static void a_quota_makes_request_and_limit_equal(void **state)
{
    (void)state;
    struct function_spec s = deployed("");
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY), SIZE_MEMORY);
    assert_int_equal(spec_memory_limit_on(&s, 64 * GIB), 256 * MIB);
    assert_int_equal(s.tmp_bytes, 128 * MIB);
    assert_int_equal(spec_sizes_fix(&s, SIZE_MEMORY | SIZE_CPU), SIZE_CPU);
    assert_int_equal(spec_cpu_limit(&s), 500);
    s = deployed("resources: {cpu: [1, 3], memory: [1Gi, 8Gi]}");
    (void)spec_sizes_fix(&s, SIZE_MEMORY | SIZE_CPU);
    assert_int_equal(s.memory_bytes, 8 * GIB);
    assert_int_equal(s.cpu_millis, 3000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_omitted_size_is_a_request_with_a_higher_limit),
        cmocka_unit_test(a_stated_size_keeps_its_meaning),
        cmocka_unit_test(auto_is_the_default_limit_for_a_stated_request),
        cmocka_unit_test(packages_and_images_may_run_programs_from_tmp),
        cmocka_unit_test(a_quota_makes_request_and_limit_equal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
