/* When an image may use its own libcuda. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/cell.h"
#include "agent/gpu/cuda_compat.h"

#define REQUIRE "NVIDIA_REQUIRE_CUDA="

struct row {
    const char *model, *driver, *cuda;
    const char *image_variable, *snapshot, *library_path;
    uint32_t branch;
};

static uint32_t branch_of(const struct row *r)
{
    struct gpu_report device = {.uuid = "GPU-a", .model = r->model, .profile = ""};
    const struct gpu_inventory node = {.state = GPU_STATE_OK,
                                       .driver = r->driver,
                                       .cuda = r->cuda,
                                       .gpus = &device,
                                       .gpus_count = 1};
    struct text gpu = {"GPU-a"}, image_variable = {r->image_variable};
    struct function_spec spec = {.snapshot = r->snapshot};
    struct pair variable = {.key = "LD_LIBRARY_PATH", .value = r->library_path};
    spec.env = &variable;
    spec.env_count = 1;
    const struct start start = {.spec = &spec,
                                .gpus = &gpu,
                                .gpus_count = 1,
                                .image_env = &image_variable,
                                .image_env_count = 1};
    return cuda_compat_driver(&node, &start);
}

static void the_card_the_image_the_manifest_and_snapshots_decide(void **)
{
    static const struct row rows[] = {
        {"NVIDIA A100-SXM4-80GB", "545.23.08", "12.3", "A=1", "", "", 545},
        {"NVIDIA GeForce RTX 4090", "545.23.08", "12.3", "A=1", "", "", 0},
        {"L4", "535.1", "12.2", REQUIRE "cuda>=13.0 brand=tesla,driver>=535,driver<536", "", "",
         535},
        {"L4", "545.1", "12.3", REQUIRE "cuda>=13.0 brand=tesla,driver>=535,driver<536", "", "", 0},
        {"L4", "535.1", "12.2", "A=1", "", "/a:" CELL_DRIVER_LIBRARIES, 0},
        {"L4", "580.1", "13.0", REQUIRE "cuda>=13.4", "", "", 580},
        /* A snapshot needs the node's libcuda, unless the image cannot run on that, or the node
         * cannot create one. */
        {"L4", "580.1", "13.0", REQUIRE "cuda>=13.4", "memory", "", 0},
        {"L4", "580.1", "13.0", "A=1", "memory", "", 0},
        {"L4", "580.1", "13.0", REQUIRE "cuda>=14.0", "memory", "", 580},
        {"L4", "570.1", "12.8", REQUIRE "cuda>=12.9", "memory", "", 570},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        if (branch_of(&rows[i]) != rows[i].branch) {
            fail_msg("row %zu gives %u", i, branch_of(&rows[i]));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_card_the_image_the_manifest_and_snapshots_decide),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
