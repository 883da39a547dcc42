/* Which instances can be made of a snapshot with device memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/gpu/parked.h"

#include <string.h>

static struct gpu_report devices[] = {
    {.uuid = "GPU-a", .model = "H100", .profile = ""},
    {.uuid = "GPU-b", .model = "H100", .profile = ""},
    {.uuid = "GPU-t", .model = "T4", .profile = ""},
    {.uuid = "MIG-m", .model = "H100", .profile = "1g.10gb"},
    {.uuid = "MIG-n", .model = "H100", .profile = "1g.10gb"},
};

static struct gpu_inventory node(const char *driver, const char *cuda)
{
    return (struct gpu_inventory){.state = GPU_STATE_OK,
                                  .driver = driver,
                                  .cuda = cuda,
                                  .gpus = devices,
                                  .gpus_count = countof(devices)};
}

/* One made on that device, and asked for on the other. */
static enum parked_fit fit(const struct gpu_inventory *i, const char *from, const char *to,
                           struct errmsg *why)
{
    const struct gpu_inventory made_on = node("580.1", "13.0");
    const struct text a = {.text = from};
    const struct text b = {.text = to};
    char made[PARKED_TEXT_BYTES];
    assert_int_equal(parked_write(&made_on, &a, 1, made, why).code, STATUS_OK);
    return parked_fits(made, i, &b, 1, why);
}

static void it_says_what_it_was_made_on(void **)
{
    const struct gpu_inventory i = node("580.1", "13.0");
    const struct text two[] = {{.text = "GPU-a"}, {.text = "GPU-b"}};
    const struct text mig = {.text = "MIG-m"};
    char made[PARKED_TEXT_BYTES];
    char uuid[GPU_TEXT_BYTES];
    struct errmsg msg;
    assert_int_equal(parked_write(&i, &mig, 1, made, &msg).code, STATUS_OK);
    assert_string_equal(made, "580.1, H100 1g.10gb, MIG-m");
    assert_int_equal(parked_write(&i, two, 2, made, &msg).code, STATUS_OK);
    assert_string_equal(made, "580.1, H100, GPU-a GPU-b");
    parked_gpu(made, 0, uuid);
    assert_string_equal(uuid, "GPU-a");
    parked_gpu(made, 1, uuid);
    assert_string_equal(uuid, "GPU-b");
    parked_gpu(made, 2, uuid);
    assert_string_equal(uuid, "");
    parked_gpu("", 0, uuid);
    assert_string_equal(uuid, "");
}

static void what_cannot_be_parked_is_refused(void **)
{
    const struct gpu_inventory i = node("580.1", "13.0");
    const struct gpu_inventory old = node("575.57.08", "12.9");
    const struct gpu_inventory silent = {.state = GPU_STATE_SILENT};
    const struct gpu_inventory simulated = {.state = GPU_STATE_SIMULATED};
    const struct text mixed[] = {{.text = "GPU-a"}, {.text = "GPU-t"}};
    const struct text gone = {.text = "GPU-x"};
    const struct text many[PARKED_GPUS_MAX + 1] = {{.text = "GPU-a"}};
    char made[PARKED_TEXT_BYTES];
    struct errmsg msg;
    assert_int_equal(parked_write(&i, mixed, 2, made, &msg).code, STATUS_UNSUPPORTED);
    assert_int_equal(parked_write(&i, &gone, 1, made, &msg).code, STATUS_UNAVAILABLE);
    assert_int_equal(parked_write(&i, many, PARKED_GPUS_MAX + 1, made, &msg).code,
                     STATUS_UNSUPPORTED);
    assert_int_equal(parked_write(&silent, mixed, 1, made, &msg).code, STATUS_UNAVAILABLE);
    assert_int_equal(parked_write(&simulated, mixed, 1, made, &msg).code, STATUS_UNSUPPORTED);
    assert_int_equal(parked_write(&old, mixed, 1, made, &msg).code, STATUS_UNSUPPORTED);
    assert_string_equal(msg.text, "GPU snapshots need driver 580, and this node has 575.57.08");
}

static void memory_moves_between_gpus_but_not_between_mig_instances(void **)
{
    const struct gpu_inventory new = node("580.1", "13.0");
    struct errmsg why;
    assert_int_equal(fit(&new, "GPU-a", "GPU-a", &why), PARKED_FITS);
    assert_int_equal(fit(&new, "GPU-a", "GPU-b", &why), PARKED_MOVES);
    assert_int_equal(fit(&new, "MIG-m", "MIG-m", &why), PARKED_FITS);
    assert_int_equal(fit(&new, "MIG-m", "MIG-n", &why), PARKED_ELSEWHERE);
    assert_non_null(strstr(why.text, "created on MIG-m"));
}

static void another_kind_or_driver_does_not_fit(void **)
{
    const struct gpu_inventory same = node("580.1", "13.0");
    const struct gpu_inventory upgraded = node("580.12", "13.0");
    struct errmsg why;
    assert_int_equal(fit(&same, "GPU-a", "GPU-t", &why), PARKED_ELSEWHERE);
    assert_int_equal(fit(&same, "GPU-a", "MIG-m", &why), PARKED_ELSEWHERE);
    assert_int_equal(fit(&same, "MIG-m", "GPU-a", &why), PARKED_ELSEWHERE);
    assert_int_equal(fit(&upgraded, "GPU-a", "GPU-a", &why), PARKED_STALE);
    assert_string_equal(why.text, "GPU driver: it was created with 580.1 and this node has 580.12");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_says_what_it_was_made_on),
        cmocka_unit_test(what_cannot_be_parked_is_refused),
        cmocka_unit_test(memory_moves_between_gpus_but_not_between_mig_instances),
        cmocka_unit_test(another_kind_or_driver_does_not_fit),
    };
    return cmocka_run_group_tests_name("parked", tests, nullptr, nullptr);
}
