/* Which devices the agent uses itself, beside its instances. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/warm/spare_gpus.h"

#include <string.h>

/* SIM-n1-0 and -1 are equal, SIM-n1-2 is another kind. */
struct world {
    struct agent_gpus *gpus;
    struct agent_core *core;
    struct spare_gpus spare;
};

static int open_world(void **state)
{
    static struct world w;
    static char large[] = "H100";
    static char small[] = "T4";
    struct config_gpu simulate[] = {{.model = large, .memory_bytes = 1 << 30, .count = 2},
                                    {.model = small, .memory_bytes = 1 << 30, .count = 1}};
    const struct agent_config config = {
        .name = {"n1"}, .gpu_simulate = simulate, .gpu_simulate_count = 2};
    const struct agent_core_config core = {.cpu_millis = 1000, .memory_bytes = 1000};
    const struct agent_env env = {.data = nullptr};
    struct errmsg msg;
    w = (struct world){.gpus = nullptr};
    *state = &w;
    if (!status_is_ok(agent_gpus_open(&w.gpus, &config, &msg)) ||
        !status_is_ok(agent_core_new(&w.core, &core, &env))) {
        return -1;
    }
    w.spare = (struct spare_gpus){.core = w.core, .gpus = w.gpus};
    (void)agent_gpus_look(w.gpus, 1);
    return 0;
}

static int close_world(void **state)
{
    struct world *w = *state;
    agent_core_free(w->core);
    agent_gpus_close(w->gpus);
    return 0;
}

/* An instance has that device. */
static void hold(struct world *w, const char *uuid)
{
    struct text gpu = {.text = uuid};
    const struct instance_report report = {.instance = {1, 1},
                                           .function = "f",
                                           .state = INSTANCE_READY,
                                           .concurrency = 1,
                                           .gpus = &gpu,
                                           .gpus_count = 1};
    assert_int_equal(agent_core_adopt(w->core, 1, &report, 0).code, STATUS_OK);
}

/* The device that is taken for a start that had `uuid`; "": none. */
static const char *take(struct world *w, const char *uuid)
{
    struct text gpu = {.text = uuid};
    const struct start like = {.gpus = &gpu, .gpus_count = 1};
    return spare_gpus_take(&w->spare, &like) ? w->spare.list[0].text : "";
}

static void the_same_device_is_taken_or_one_of_its_kind(void **state)
{
    struct world *w = *state;
    assert_string_equal(take(w, "SIM-n1-1"), "SIM-n1-1");
    hold(w, "SIM-n1-1");
    assert_string_equal(take(w, "SIM-n1-1"), "SIM-n1-0");
    assert_string_equal(take(w, "SIM-n1-2"), "SIM-n1-2");
    assert_string_equal(take(w, "SIM-n1-9"), "");
    assert_int_equal(w->spare.count, 0);
}

static void devices_are_checked_after_their_use(void **state)
{
    struct world *w = *state;
    assert_string_equal(take(w, "SIM-n1-2"), "SIM-n1-2");
    assert_true(spare_gpus_tell(&w->spare));
    assert_false(spare_gpus_tell(&w->spare));
    spare_gpus_give_back(&w->spare);
    assert_true(spare_gpus_tell(&w->spare));
    spare_gpus_give_back(&w->spare);
    assert_false(spare_gpus_tell(&w->spare));
}

static void a_start_that_names_one_is_known(void **state)
{
    struct world *w = *state;
    struct text named[] = {{.text = "SIM-n1-0"}, {.text = "SIM-n1-1"}};
    const struct start first = {.gpus = named, .gpus_count = 1};
    const struct start both = {.gpus = named, .gpus_count = 2};
    assert_string_equal(take(w, "SIM-n1-1"), "SIM-n1-1");
    assert_false(spare_gpus_wanted(&w->spare, &first));
    assert_true(spare_gpus_wanted(&w->spare, &both));
    spare_gpus_give_back(&w->spare);
    assert_false(spare_gpus_wanted(&w->spare, &both));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_same_device_is_taken_or_one_of_its_kind, open_world,
                                        close_world),
        cmocka_unit_test_setup_teardown(devices_are_checked_after_their_use, open_world,
                                        close_world),
        cmocka_unit_test_setup_teardown(a_start_that_names_one_is_known, open_world, close_world),
    };
    return cmocka_run_group_tests_name("spare_gpus", tests, nullptr, nullptr);
}
