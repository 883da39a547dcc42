#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "tests/unit/agent/recording.h"

#include <string.h>

static struct gpu_report gpus[3];
static struct gpu_inventory inventory;

static int setup(void **state)
{
    static const char *const uuids[] = {"GPU-0", "GPU-1", "GPU-2"};
    int rc = recording_setup_led(state);
    struct recording *r = *state;
    for (size_t i = 0; i < 3; i++) {
        gpus[i] = (struct gpu_report){.uuid = uuids[i], .why = "", .dirty = ""};
    }
    inventory = (struct gpu_inventory){.state = GPU_STATE_OK, .gpus = gpus, .gpus_count = 3};
    agent_core_gpus(r->core, &inventory);
    return rc;
}

static struct function_spec spec_of(uint32_t gpu_count)
{
    return (struct function_spec){.name = "f",
                                  .cpu_millis = 100,
                                  .memory_bytes = 100,
                                  .concurrency = 1,
                                  .timeout_ms = 1000,
                                  .gpu_count = gpu_count};
}

/* Up to two devices; NULL: none. */
static void start(struct recording *r, unsigned n, uint32_t wanted, const char *a, const char *b)
{
    struct function_spec spec = spec_of(wanted);
    struct text named[] = {{.text = a}, {.text = b}};
    const struct message m = {
        .type = MESSAGE_START,
        .term = 5,
        .start = {.instance = instance_n(n),
                  .spec = &spec,
                  .gpus = named,
                  .gpus_count = (a != nullptr ? 1U : 0U) + (b != nullptr ? 1U : 0U)}};
    agent_core_receive(r->core, r->now_us, 1, &m);
}

static void an_instance_holds_its_devices_until_it_has_ended(void **state)
{
    struct recording *r = *state;
    const char *held[GPUS_MAX];
    start(r, 1, 2, "GPU-0", "GPU-2");
    recording_expect(r, "start i1\n");
    assert_int_equal(agent_core_gpus_held(r->core, held), 2);
    assert_string_equal(held[1], "GPU-2");
    start(r, 2, 1, "GPU-2", nullptr);
    recording_expect(r, "send 1 event i2 ENDED LIMIT GPU GPU-2 is in use by another instance\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "gone");
    recording_clear(r);
    assert_int_equal(agent_core_gpus_held(r->core, held), 0);
    start(r, 3, 1, "GPU-2", nullptr);
    recording_expect(r, "start i3\n");
}

static void what_cannot_be_had_is_refused_with_its_reason(void **state)
{
    struct recording *r = *state;
    gpus[0].dirty = "9 MiB in use";
    gpus[1].health = GPU_HEALTH_FAILED;
    gpus[1].why = "Xid 79";
    gpus[2].mig = true;
    start(r, 1, 1, "GPU-0", nullptr);
    recording_expect(r, "send 1 event i1 ENDED LIMIT GPU GPU-0 is dirty: 9 MiB in use\n");
    start(r, 1, 1, "GPU-1", nullptr);
    recording_expect(r, "send 1 event i1 ENDED LIMIT GPU GPU-1 is failed: Xid 79\n");
    start(r, 1, 1, "GPU-2", nullptr);
    recording_expect(r, "send 1 event i1 ENDED LIMIT GPU GPU-2: no longer a device of this node\n");
    start(r, 1, 1, "GPU-9", nullptr);
    recording_expect(r, "send 1 event i1 ENDED LIMIT GPU GPU-9: no longer a device of this node\n");
    inventory.state = GPU_STATE_SILENT;
    gpus[0].dirty = "";
    start(r, 1, 1, "GPU-0", nullptr);
    recording_expect(r, "send 1 event i1 ENDED LIMIT GPU GPU-0: no longer a device of this node\n");
    assert_int_equal(agent_core_stats(r->core).starts_refused, 5);
}

static void the_number_of_devices_must_be_the_wanted_one(void **state)
{
    struct recording *r = *state;
    start(r, 1, 1, nullptr, nullptr); /* as a leader of before would start it */
    recording_expect(r, "send 1 event i1 ENDED CONFLICT 0 GPUs are assigned, 1 are requested\n");
    start(r, 1, 2, "GPU-0", "GPU-0");
    recording_expect(r, "send 1 event i1 ENDED CONFLICT GPU GPU-0 is assigned twice\n");
    start(r, 1, 0, "GPU-0", nullptr);
    recording_expect(r, "send 1 event i1 ENDED CONFLICT 1 GPUs are assigned, 0 are requested\n");
}

static void changes_are_counted_for_whoever_checks_the_devices(void **state)
{
    struct recording *r = *state;
    uint64_t before = agent_core_gpu_changes(r->core);
    receive_start(r, 1, 5, 1, 100, 100);
    assert_int_equal(agent_core_gpu_changes(r->core), before);
    start(r, 2, 1, "GPU-0", nullptr);
    assert_int_equal(agent_core_gpu_changes(r->core), before + 1);
    start(r, 3, 1, "GPU-0", nullptr); /* refused: the leader knows too little */
    assert_int_equal(agent_core_gpu_changes(r->core), before + 2);
    agent_core_instance_ended(r->core, r->now_us, instance_n(2), STATUS_CRASHED, "gone");
    assert_int_equal(agent_core_gpu_changes(r->core), before + 3);
    recording_clear(r);
}

/* Returns how many devices are doubted after a stop that follows a call with this result. */
static size_t doubts_after(struct recording *r, unsigned n, enum status_code code)
{
    r->gpu_doubts = 0;
    start(r, n, 2, "GPU-0", "GPU-1");
    agent_core_instance_ready(r->core, r->now_us, instance_n(n), 1, 1234, nullptr);
    receive_invoke(r, 1, 5, n, n, 1000);
    result_of(r, n, code, "");
    receive_stop(r, 1, 5, n, false);
    agent_core_instance_ended(r->core, r->now_us, instance_n(n), STATUS_OK, "");
    return r->gpu_doubts;
}

static void the_devices_of_an_instance_that_failed_are_doubted(void **state)
{
    struct recording *r = *state;
    assert_int_equal(doubts_after(r, 1, STATUS_OK), 0);
    assert_int_equal(doubts_after(r, 2, STATUS_FAILED), 2);
    start(r, 3, 1, "GPU-2", nullptr);
    agent_core_instance_ended(r->core, r->now_us, instance_n(3), STATUS_CRASHED, "gone");
    assert_int_equal(r->gpu_doubts, 3);
    r->start_code = STATUS_NOT_FOUND;
    start(r, 4, 1, "GPU-2", nullptr);
    assert_int_equal(r->gpu_doubts, 4);
    recording_clear(r);
}

static void report_check(void *arg, const struct instance_report *report)
{
    assert_int_equal(report->gpus_count, 1);
    assert_string_equal(report->gpus[0].text, "GPU-1");
    *(unsigned *)arg += 1;
}

static void an_adopted_instance_goes_on_holding_its_devices(void **state)
{
    struct recording *r = *state;
    struct text held = {.text = "GPU-1"};
    const struct instance_report report = {.instance = instance_n(1),
                                           .function = "f",
                                           .state = INSTANCE_READY,
                                           .concurrency = 1,
                                           .cpu_millis = 100,
                                           .memory_bytes = 100,
                                           .gpus = &held,
                                           .gpus_count = 1};
    unsigned count = 0;
    assert_int_equal(agent_core_adopt(r->core, r->now_us, &report, 1000).code, STATUS_OK);
    agent_core_instances(r->core, report_check, &count);
    assert_int_equal(count, 1);
    start(r, 2, 1, "GPU-1", nullptr);
    recording_expect(r, "send 1 event i2 ENDED LIMIT GPU GPU-1 is in use by another instance\n");
}

static void start_share(struct recording *r, unsigned n, const char *function, uint32_t millis)
{
    struct function_spec spec = spec_of(1);
    struct text named = {.text = "GPU-0"};
    spec.name = function;
    spec.cpu_millis = 1;
    spec.memory_bytes = 1;
    spec.gpu_share_millis = millis;
    const struct message m = {.type = MESSAGE_START,
                              .term = 5,
                              .start = {.instance = instance_n(n),
                                        .revision = {{(uint8_t)n}},
                                        .spec = &spec,
                                        .gpus = &named,
                                        .gpus_count = 1}};
    agent_core_receive(r->core, r->now_us, 1, &m);
}

static void end(struct recording *r, unsigned n)
{
    agent_core_instance_ended(r->core, r->now_us, instance_n(n), STATUS_CRASHED, "gone");
    recording_clear(r);
}

static void shares_of_one_function_add_up_to_the_whole(void **state)
{
    struct recording *r = *state;
    const char *held[GPUS_MAX];
    inventory.shared = true;
    start_share(r, 1, "f", 600);
    recording_expect(r, "start i1\n");
    start_share(r, 2, "f", 401);
    recording_expect(
        r, "send 1 event i2 ENDED LIMIT GPU GPU-0: 600m are reserved, 401m more do not fit\n");
    start_share(r, 2, "f", 400);
    recording_expect(r, "start i2\n");
    assert_int_equal(agent_core_gpus_held(r->core, held), 1);
    end(r, 1);
    assert_int_equal(agent_core_gpus_held(r->core, held), 1);
    start_share(r, 3, "g", 1);
    recording_expect(r, "send 1 event i3 ENDED LIMIT GPU GPU-0 is in use by another function\n");
    start_share(r, 3, "f", 0);
    recording_expect(r, "send 1 event i3 ENDED LIMIT GPU GPU-0 is in use by another instance\n");
    end(r, 2);
    assert_int_equal(agent_core_gpus_held(r->core, held), 0);
    start_share(r, 3, "g", 0);
    recording_expect(r, "start i3\n");
    start_share(r, 4, "g", 1);
    recording_expect(r, "send 1 event i4 ENDED LIMIT GPU GPU-0 is in use by another instance\n");
}

static void a_share_needs_the_operator_s_word_and_is_less_than_the_whole(void **state)
{
    struct recording *r = *state;
    start_share(r, 1, "f", 250);
    recording_expect(r,
                     "send 1 event i1 ENDED LIMIT GPU GPU-0 cannot be shared: gpu.shared is no\n");
    inventory.shared = true;
    start_share(r, 1, "f", 1000);
    recording_expect(
        r, "send 1 event i1 ENDED CONFLICT a share needs exactly one GPU, got 1000m of 1\n");
}

static void many_holders_of_one_device_hide_no_other(void **state)
{
    struct recording *r = *state;
    const char *held[GPUS_MAX];
    inventory.shared = true;
    for (unsigned n = 1; n <= GPUS_MAX; n++) {
        start_share(r, n, "f", 1);
        recording_clear(r);
    }
    start(r, GPUS_MAX + 1, 1, "GPU-1", nullptr);
    recording_clear(r);
    assert_int_equal(agent_core_stats(r->core).starts_refused, 0);
    assert_int_equal(agent_core_gpus_held(r->core, held), 2);
    assert_string_equal(held[1], "GPU-1");
}

static void share_check(void *arg, const struct instance_report *report)
{
    *(unsigned *)arg += report->gpu_share_millis;
}

static void an_adopted_instance_goes_on_holding_its_share(void **state)
{
    struct recording *r = *state;
    struct text held = {.text = "GPU-0"};
    const struct instance_report report = {.instance = instance_n(1),
                                           .function = "f",
                                           .state = INSTANCE_READY,
                                           .concurrency = 1,
                                           .gpus = &held,
                                           .gpus_count = 1,
                                           .gpu_share_millis = 750};
    unsigned millis = 0;
    inventory.shared = true;
    assert_int_equal(agent_core_adopt(r->core, r->now_us, &report, 1000).code, STATUS_OK);
    start_share(r, 2, "f", 500);
    recording_expect(
        r, "send 1 event i2 ENDED LIMIT GPU GPU-0: 750m are reserved, 500m more do not fit\n");
    start_share(r, 2, "f", 250);
    recording_expect(r, "start i2\n");
    agent_core_instances(r->core, share_check, &millis);
    assert_int_equal(millis, 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, recording_teardown)
        TEST(an_instance_holds_its_devices_until_it_has_ended),
        TEST(what_cannot_be_had_is_refused_with_its_reason),
        TEST(the_number_of_devices_must_be_the_wanted_one),
        TEST(changes_are_counted_for_whoever_checks_the_devices),
        TEST(the_devices_of_an_instance_that_failed_are_doubted),
        TEST(an_adopted_instance_goes_on_holding_its_devices),
        TEST(shares_of_one_function_add_up_to_the_whole),
        TEST(a_share_needs_the_operator_s_word_and_is_less_than_the_whole),
        TEST(many_holders_of_one_device_hide_no_other),
        TEST(an_adopted_instance_goes_on_holding_its_share),
    };
    return cmocka_run_group_tests_name("core_gpus", tests, nullptr, nullptr);
}
