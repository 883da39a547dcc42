#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/cell_oom.h"
#include "agent/instance/workstation_spec.h"
#include "common/manifest/sizes.h"
#include "common/runner/workstation.h"
#include "proto/holds.h"

constexpr uint64_t MIB = UINT64_C(1) << 20;

static struct cell_spec filled(uint64_t memory_bytes, uint64_t tmp_bytes)
{
    struct cell_spec spec = {.memory_bytes = memory_bytes, .tmp_bytes = tmp_bytes};
    workstation_spec_fill(&spec, &(struct function_spec){.sizes_omitted = SIZE_TMP_EXEC});
    return spec;
}

static void files_cannot_fill_the_memory_limit(void **)
{
    for (uint64_t memory = CELL_MEMORY_BYTES_MIN; memory < MIB * MIB; memory += memory / 3) {
        for (uint64_t tmp = MIB; tmp < 4 * memory; tmp *= 2) {
            const struct cell_spec s = filled(memory, tmp);
            assert_in_range(s.tmp_bytes, 1, tmp);
            assert_true(s.tmp_inodes > 0 && s.shm_bytes > 0);
            assert_in_range(s.tmp_bytes + s.tmp_inodes * 1024 + s.shm_bytes, 1,
                            memory - workstation_reserve_bytes(memory));
        }
    }
}

static void a_size_that_fits_is_kept(void **)
{
    assert_int_equal(filled(4096 * MIB, 2048 * MIB).tmp_inodes, 524288);
    assert_int_equal(filled(1024 * MIB, 800 * MIB).tmp_bytes, 800 * MIB);
    assert_int_equal(filled(1024 * MIB, 64 * MIB).shm_bytes, 512 * MIB);
}

static void a_manifest_can_still_refuse_programs_in_tmp(void **)
{
    struct cell_spec spec = filled(256 * MIB, 64 * MIB);
    assert_true(spec.tmp_exec);
    workstation_spec_fill(&spec, &(struct function_spec){.tmp_exec = false});
    assert_false(spec.tmp_exec);
}

static void only_exec_holds_of_new_revisions_are_workstations(void **)
{
    struct function_spec stored = {}, fresh = {.sizes_omitted = SIZE_ROOT};
    assert_true(workstation_spec_applies(&(struct start){.hold = HOLD_EXEC, .spec = &fresh}));
    assert_false(workstation_spec_applies(&(struct start){.hold = HOLD_EXEC, .spec = &stored}));
    assert_false(workstation_spec_applies(&(struct start){.hold = HOLD_HANDLER, .spec = &fresh}));
}

static void the_smallest_command_is_killed_before_the_runner(void **)
{
    for (uint64_t memory = 64 * MIB; memory <= 8192 * MIB; memory *= 2) {
        struct cell_spec spec = filled(memory, 64 * MIB);
        spec.node_memory_bytes = 8192 * MIB;
        const int gap = cell_oom_score_of_commands(&spec) - cell_oom_score_of_runner(&spec);
        assert_true(memory / 1000 * (uint64_t)gap > workstation_reserve_bytes(memory));
        assert_in_range(cell_oom_score_of_commands(&spec), 2, 500);
    }
}

static void a_runner_above_its_request_is_killed_before_reserved_memory(void **)
{
    struct cell_spec spec = filled(4096 * MIB, 2048 * MIB);
    spec.memory_default = 1;
    assert_int_equal(cell_oom_score_of_commands(&spec), 1000);
    assert_in_range(cell_oom_score_of_runner(&spec), 950, 999);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_cannot_fill_the_memory_limit),
        cmocka_unit_test(a_size_that_fits_is_kept),
        cmocka_unit_test(a_manifest_can_still_refuse_programs_in_tmp),
        cmocka_unit_test(only_exec_holds_of_new_revisions_are_workstations),
        cmocka_unit_test(the_smallest_command_is_killed_before_the_runner),
        cmocka_unit_test(a_runner_above_its_request_is_killed_before_reserved_memory),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
