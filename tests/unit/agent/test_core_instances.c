#include "common/function/listeners.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "tests/unit/agent/recording.h"

#include <string.h>

static void start_ready_stop_end(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_expect(r, "start i1\n");
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 2, 1234, nullptr);
    recording_expect(r, "send 1 event i1 READY OK \n");
    receive_stop(r, 1, 5, 1, false);
    recording_expect(r, "send 1 event i1 STOPPING OK stopped: scaled in\nstop i1\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_OK, "stopped");
    recording_expect(r, "send 1 event i1 ENDED OK stopped: scaled in\n");
    assert_int_equal(agent_core_stats(r->core).crashes, 0);
}

static void expect_restored(void *arg, const struct instance_report *r)
{
    unsigned *seen = arg;
    (*seen)++;
    assert_string_equal(r->origin, "restored");
    assert_string_equal(r->origin_why, "no template");
    assert_int_equal(r->phases_count, 2);
    assert_string_equal(r->phases[0].name, "cell");
    assert_int_equal(r->phases[0].us, 500);
    assert_string_equal(r->phases[1].name, "a name that is "); /* cut */
}

/* What the edge says of a start once goes into every report from then on. */
static void how_it_was_made_is_kept(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    struct start_phase phases[] = {{.name = "cell", .us = 500},
                                   {.name = "a name that is too long", .us = 1}};
    const struct instance_report how = {
        .origin = "restored", .origin_why = "no template", .phases = phases, .phases_count = 2};
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 2, 501, &how);
    phases[0].name = "gone";
    unsigned seen = 0;
    agent_core_instances(r->core, expect_restored, &seen);
    assert_int_equal(seen, 1);
}

static void events_go_to_all_schedulers(void **state)
{
    struct recording *r = *state;
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 2, 1234, nullptr);
    recording_expect(r, "send 1 event i1 READY OK \nsend 2 event i1 READY OK \n");
}

static void a_start_over_the_cpu_is_refused(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, RECORDING_CPU - 100, 100);
    receive_start(r, 1, 5, 2, 101, 100);
    receive_start(r, 1, 5, 3, 100, 100);
    recording_expect(r, "start i1\n"
                        "send 1 event i2 ENDED LIMIT cpu: 101m requested, 100m of 1000m free\n"
                        "start i3\n");
    assert_int_equal(agent_core_stats(r->core).starts_refused, 1);
}

static void a_start_over_the_memory_is_refused(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, RECORDING_MEMORY);
    receive_start(r, 1, 5, 2, 100, 1);
    recording_expect(r, "start i1\n"
                        "send 1 event i2 ENDED LIMIT memory: 1 bytes requested, 0 of 1000 free\n");
}

static void what_ends_gives_its_room_back(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, RECORDING_CPU, RECORDING_MEMORY);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "exit code 1");
    recording_clear(r);
    receive_start(r, 1, 5, 2, RECORDING_CPU, RECORDING_MEMORY);
    recording_expect(r, "start i2\n");
}

static void a_stopping_instance_still_takes_its_room(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, RECORDING_CPU, RECORDING_MEMORY);
    receive_stop(r, 1, 5, 1, true);
    recording_clear(r);
    receive_start(r, 1, 5, 2, 1, 1);
    recording_expect(r, "send 1 event i2 ENDED LIMIT memory: 1 bytes requested, 0 of 1000 free\n");
}

static void huge_amounts_do_not_wrap(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    receive_start(r, 1, 5, 2, 1, UINT64_MAX);
    receive_start(r, 1, 5, 3, UINT32_MAX, 1);
    assert_int_equal(agent_core_stats(r->core).starts_refused, 2);
}

static void a_repeated_start_reports_the_state(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    receive_start(r, 1, 5, 1, 100, 100);
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 2, 1, nullptr);
    receive_start(r, 1, 5, 1, 100, 100);
    recording_expect(r, "start i1\n"
                        "send 1 event i1 STARTING OK \n"
                        "send 1 event i1 READY OK \n"
                        "send 1 event i1 READY OK \n");
    assert_int_equal(agent_core_stats(r->core).memory_bytes_used, 100);
}

static void only_instances_that_start_or_work_reserve_cpu(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 1000, 100);
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 2, 1, nullptr);
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 0);
    recording_clear(r);
    receive_start(r, 1, 5, 2, 1000, 100);
    recording_expect(r, "start i2\n");
    receive_invoke(r, 1, 5, 1, 1, 100);
    recording_expect(r, "invoke v1.1 i1 100\n");
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 2000);
    agent_core_instance_ready(r->core, r->now_us, instance_n(2), 2, 1, nullptr);
    recording_clear(r);
    receive_start(r, 1, 5, 3, 100, 100);
    recording_expect(r, "send 1 event i3 ENDED LIMIT cpu: 100m requested, 0m of 1000m free\n");
}

static void a_start_that_fails_at_once_is_reported(void **state)
{
    struct recording *r = *state;
    r->start_code = STATUS_IO;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_expect(r, "send 1 event i1 ENDED IO cannot start\n");
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 0);
    assert_int_equal(agent_core_stats(r->core).starts_failed, 1);
}

static void start_survives_oom(void **state)
{
    struct recording *r = *state;
    for (unsigned delay = 0;; delay++) {
        mem_fault(delay, 1);
        receive_start(r, 1, 5, 1, 100, 100);
        if (mem_fault_clear() == 0) {
            break;
        }
        recording_expect(r, "send 1 event i1 ENDED NOMEM out of memory\n");
        assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 0);
    }
    recording_expect(r, "start i1\n");
}

static void the_table_of_instances_has_a_limit(void **state)
{
    struct recording *r = *state;
    for (unsigned n = 1; n <= AGENT_INSTANCES_MAX; n++) {
        receive_start(r, 1, 5, n, 0, 0);
    }
    recording_clear(r);
    receive_start(r, 1, 5, AGENT_INSTANCES_MAX + 1, 0, 0);
    recording_expect(r, "send 1 event i4097 ENDED LIMIT the node already has 4096 instances\n");
}

/* Starts instances of the function until the agent refuses, and returns their number. */
static unsigned starts_until_refused(struct recording *r, const char *name, const char *root)
{
    const unsigned before = (unsigned)agent_core_stats(r->core).starts;
    struct function_spec spec = {.name = name, .root = root};
    struct message m = {
        .type = MESSAGE_START, .term = 5, .start = {.spec = &spec, .disk_shared = true}};
    unsigned count = 0;
    for (; count <= AGENT_INSTANCES_MAX; count++) {
        recording_clear(r);
        m.start.instance = instance_n(before + count + 1);
        agent_core_receive(r->core, r->now_us, 1, &m);
        if (strstr(r->text, "has its share") != nullptr) {
            break;
        }
    }
    recording_clear(r);
    return count;
}

static void a_namespace_leaves_instances_and_id_ranges_to_others(void **state)
{
    struct recording *r = *state;
    assert_int_equal(starts_until_refused(r, "a/f", "writable"), 12);
    assert_int_equal(starts_until_refused(r, "a/g", "writable"), 0);
    assert_int_equal(starts_until_refused(r, "a/g", ""), 3072 - 12);
    assert_int_equal(starts_until_refused(r, "b/f", "writable"), 3);
    assert_int_equal(starts_until_refused(r, "b/g", ""), 768 - 3);
}

static void a_stop_of_an_unknown_instance_says_so(void **state)
{
    struct recording *r = *state;
    receive_stop(r, 1, 5, 9, false);
    recording_expect(r, "send 1 event i9 ENDED NOT_FOUND not on this node\n");
}

static void a_stop_waits_for_what_runs(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_stop(r, 1, 5, 1, false);
    receive_invoke(r, 1, 5, 2, 1, 0);
    recording_expect(r, "invoke v1.1 i1 700\n"
                        "send 1 event i1 STOPPING OK stopped: scaled in\n"
                        "send 1 event i1 STOPPING OK stopped: scaled in\n" /* once more */
                        "send 1 result v2.1 UNAVAILABLE the instance is stopping\n");
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "send 1 result v1.1 OK out\nstop i1\n");
}

/* The function's timeout is 700 ms. */
static void answer_with_background(struct recording *r, uint64_t left_ms)
{
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 0);
    agent_core_instance_background(r->core, r->now_us, instance_n(1), left_ms);
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "invoke v1.1 i1 700\nsend 1 result v1.1 OK out\n");
}

static void background_work_takes_no_slot_and_is_reported_if_it_lasts(void **state)
{
    struct recording *r = *state;
    answer_with_background(r, 600);
    agent_core_instance_background(r->core, r->now_us, instance_n(1), 0);
    agent_core_instance_background(r->core, r->now_us, instance_n(1), 600);
    receive_invoke(r, 1, 5, 2, 1, 0);
    recording_expect(r, "invoke v2.1 i1 700\n");
    tick_at(r, r->now_us + 300000);
    assert_non_null(strstr(r->text, "event i1 READY+background OK"));
    r->send_fails = true;
    agent_core_instance_background(r->core, r->now_us, instance_n(1), 0);
    r->send_fails = false;
    recording_clear(r);
    tick_at(r, r->now_us + 100000);
    assert_non_null(strstr(r->text, "event i1 READY OK"));
}

static void a_stop_waits_for_background_work(void **state)
{
    struct recording *r = *state;
    answer_with_background(r, 600);
    receive_stop(r, 1, 5, 1, false);
    recording_expect(r, "send 1 event i1 STOPPING OK stopped: scaled in\n"
                        "send 1 event i1 STOPPING+background OK stopped: scaled in\n");
    agent_core_instance_background(r->core, r->now_us, instance_n(1), 0);
    recording_expect(r, "send 1 event i1 STOPPING OK stopped: scaled in\nstop i1\n");
}

static void a_runner_cannot_prolong_background_work_beyond_the_timeout(void **state)
{
    struct recording *r = *state;
    answer_with_background(r, UINT64_MAX);
    receive_stop(r, 1, 5, 1, false);
    tick_at(r, r->now_us + 699000);
    agent_core_instance_background(r->core, r->now_us, instance_n(1), UINT64_MAX);
    assert_null(strstr(r->text, "stop i1"));
    tick_at(r, r->now_us + 1000);
    assert_non_null(strstr(r->text, "stop i1"));
}

static void a_kill_does_not_wait(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_stop(r, 1, 5, 1, false);
    recording_clear(r);
    receive_stop(r, 1, 5, 1, true);
    receive_stop(r, 1, 5, 1, true);
    recording_expect(r, "kill i1\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "signal 9");
    recording_expect(r, "send 1 result v1.1 CRASHED instance ended: stopped: scaled in\n"
                        "send 1 event i1 ENDED OK stopped: scaled in\n");
}

static void what_ends_as_it_was_told_to_has_not_failed(void **state)
{
    struct recording *r = *state;
    receive_lead(r, 1, 5, 3600 * 1000);
    have_ready(r, 1, 3);
    receive_job(r, 1, 5, 1, 1, 1);
    receive_invoke(r, 1, 5, 2, 1, 1000);
    receive_stop(r, 1, 5, 1, true);
    recording_clear(r);
    result_of(r, 1, STATUS_FAILED, "");
    recording_expect(r, "send 1 result v1.1 term=5 UNKNOWN instance ended: stopped: scaled in\n");
    result_of(r, 2, STATUS_CANCELED, "");
    recording_expect(r, "send 1 result v2.1 CRASHED instance ended: stopped: scaled in\n");
}

static void a_stop_that_is_not_followed_becomes_a_kill(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_stop(r, 1, 5, 1, false);
    recording_clear(r);
    uint64_t due_us = r->now_us + (uint64_t)STOP_GRACE_MS * 1000;
    assert_true(agent_core_next_us(r->core) <= due_us);
    tick_at(r, due_us - 1);
    recording_expect(r, "");
    tick_at(r, due_us);
    recording_expect(r, "kill i1\n");
}

static void an_instance_that_is_not_ready_in_time_is_killed(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    uint64_t due_us = r->now_us + 2 * SECOND_US;
    tick_at(r, due_us - 1);
    recording_expect(r, "");
    tick_at(r, due_us);
    recording_expect(r,
                     "send 1 event i1 STOPPING OK not ready within the startup timeout\nkill i1\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "signal 9");
    recording_expect(r, "send 1 event i1 ENDED TIMEOUT not ready within the startup timeout\n");
}

static void a_start_that_times_out_quotes_what_its_runner_waited_for(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    tick_at(r, r->now_us + 2 * SECOND_US);
    recording_clear(r);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_TIMEOUT,
                              "killed before it was ready: GET / got status 503");
    recording_expect(r, "send 1 event i1 ENDED TIMEOUT not ready within the startup timeout: GET / "
                        "got status 503\n");
}

static void a_start_may_take_a_day(void **state)
{
    struct recording *r = *state;
    const uint64_t day_ms = 24 * 3600 * 1000;
    receive_start(r, 1, 5, 1, 100, 100);
    const uint64_t due_us = r->now_us + day_ms * 1000;
    agent_core_instance_startup(r->core, r->now_us, instance_n(1), day_ms);
    recording_clear(r);
    tick_at(r, due_us - 1);
    assert_null(strstr(r->text, "kill i1"));
    tick_at(r, due_us);
    assert_non_null(strstr(r->text, "kill i1"));
}

static void the_time_for_a_start_counts_from_its_turn(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    agent_core_instance_turn(r->core, r->now_us, instance_n(1), TURN_WAITS);
    recording_expect(r, "send 1 event i1 STARTING OK \n");
    tick_at(r, r->now_us + SECOND_US);
    agent_core_instance_turn(r->core, r->now_us, instance_n(1), TURN_RUNS);
    recording_expect(r, "send 1 event i1 STARTING OK \n");
    uint64_t due_us = r->now_us + 2 * SECOND_US;
    tick_at(r, due_us - 1);
    recording_expect(r, "");
    agent_core_instance_turn(r->core, r->now_us, instance_n(1), TURN_RETURNED);
    recording_expect(r, "send 1 event i1 STARTING OK \n");
    tick_at(r, due_us);
    recording_expect(r,
                     "send 1 event i1 STOPPING OK not ready within the startup timeout\nkill i1\n");
}

/* UNAVAILABLE is no failure of the function: the leader finds it another place. */
static void a_start_whose_turn_does_not_come_is_given_back(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    agent_core_instance_turn(r->core, r->now_us, instance_n(1), TURN_WAITS);
    recording_clear(r);
    tick_at(r, r->now_us + 2 * SECOND_US);
    recording_expect(
        r,
        "send 1 event i1 STOPPING OK too many other instances are starting on the node\nkill i1\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_OK, "stopped");
    recording_expect(
        r, "send 1 event i1 ENDED UNAVAILABLE too many other instances are starting on the node\n");
}

static void the_time_for_a_start_counts_from_the_end_of_its_fetch(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    for (uint64_t done = 0; done < 3; done++) {
        agent_core_instance_fetch(r->core, r->now_us, instance_n(1), done, 3, "");
        tick_at(r, r->now_us + FETCH_STALL_MS_MAX * UINT64_C(1000) - 1);
        recording_expect(r, "send 1 event i1 STARTING OK \n");
    }
    agent_core_instance_fetch(r->core, r->now_us, instance_n(1), 0, 0, "");
    uint64_t due_us = r->now_us + 2 * SECOND_US;
    tick_at(r, due_us - 1);
    recording_expect(r, "send 1 event i1 STARTING OK \n");
    tick_at(r, due_us);
    recording_expect(r,
                     "send 1 event i1 STOPPING OK not ready within the startup timeout\nkill i1\n");
}

static void a_runner_reports_its_listeners_only_so_often(void **state)
{
    struct recording *r = *state;
    const struct listeners ports = {.expected = 80, .count = 1, .ports = {9229}};
    uint8_t bytes[LISTENERS_BYTES_MAX];
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    for (unsigned i = 0; i <= LISTENERS_REPORTS_MAX; i++) {
        agent_core_instance_listens(r->core, instance_n(1), listeners_encode(&ports, bytes));
        recording_expect(r, i < LISTENERS_REPORTS_MAX ? "send 1 event i1 STARTING OK \n" : "");
    }
}

static void a_start_whose_fetch_stalls_is_given_back(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    uint64_t due_us = r->now_us + FETCH_STALL_MS_MAX * UINT64_C(1000);
    agent_core_instance_fetch(r->core, r->now_us, instance_n(1), 1, 3, "");
    tick_at(r, due_us - 1);
    agent_core_instance_fetch(r->core, r->now_us, instance_n(1), 1, 3, "");
    tick_at(r, due_us);
    recording_clear(r);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_OK, "stopped");
    recording_expect(r,
                     "send 1 event i1 ENDED UNAVAILABLE the fetch of its code and image stalled\n");
}

static void a_ready_instance_has_no_startup_timeout(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    tick_at(r, r->now_us + 3600ull * SECOND_US);
    recording_expect(r, "");
    assert_true(agent_core_next_us(r->core) == UINT64_MAX);
}

static void a_crash_answers_what_ran_and_names_the_limit(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 2, 1, 0);
    recording_clear(r);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED,
                              "memory limit of 64 MiB reached");
    recording_expect(r,
                     "send 1 result v1.1 CRASHED instance ended: memory limit of 64 MiB reached\n"
                     "send 1 result v2.1 CRASHED instance ended: memory limit of 64 MiB reached\n"
                     "send 1 event i1 ENDED CRASHED memory limit of 64 MiB reached\n");
    assert_int_equal(agent_core_stats(r->core).crashes, 1);
    assert_int_equal(agent_core_stats(r->core).attempts, 0);
}

static void a_lack_of_memory_on_the_node_is_not_poison(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 3);
    receive_job(r, 1, 5, 1, 5, 1);
    receive_job(r, 1, 5, 2, 6, 1);
    recording_clear(r);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_NOMEM, "killed");
    recording_expect(r, "send 1 result v1.5 term=5 UNKNOWN instance ended: killed\n"
                        "send 1 result v2.6 term=5 FAILED instance ended: killed\n"
                        "send 1 event i1 ENDED CRASHED killed\n");
}

static void an_orderly_exit_that_nobody_asked_for_is_a_crash(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_OK, "exit code 0");
    recording_expect(r, "send 1 event i1 ENDED CRASHED exit code 0\n");
}

static void the_runner_may_do_less_than_the_function_wants(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 2, 1, 0);
    recording_expect(
        r,
        "invoke v1.1 i1 700\nsend 1 result v2.1 LIMIT the instance is at its concurrency limit\n");
}

static void an_adopted_instance_serves(void **state)
{
    struct recording *r = *state;
    const struct instance_report report = {.instance = instance_n(1),
                                           .function = "f",
                                           .state = INSTANCE_READY,
                                           .concurrency = 1,
                                           .cpu_millis = 400,
                                           .memory_bytes = 400};
    assert_true(status_is_ok(agent_core_adopt(r->core, r->now_us, &report, 300)));
    assert_int_equal(agent_core_adopt(r->core, r->now_us, &report, 300).code, STATUS_EXISTS);
    const struct attempt_report attempt = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1)};
    assert_true(status_is_ok(agent_core_adopt_attempt(r->core, r->now_us, &attempt, 500, false)));
    assert_int_equal(agent_core_adopt_attempt(r->core, r->now_us, &attempt, 500, false).code,
                     STATUS_EXISTS);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 1)));
    recording_expect(r, "send 1 node_register instances=1 attempts=1\n");
    receive_lead(r, 1, 5, 1000);
    recording_clear(r);
    result_of(r, 1, STATUS_OK, "late but there");
    receive_invoke(r, 1, 5, 2, 1, 0);
    recording_expect(r, "send 1 result v1.1 OK late but there\ninvoke v2.1 i1 300\n");
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 400);
}

static void an_adopted_start_has_the_time_of_its_function(void **state)
{
    struct recording *r = *state;
    const struct instance_report report = {
        .instance = instance_n(1), .function = "f", .state = INSTANCE_STARTING, .concurrency = 1};
    assert_true(status_is_ok(agent_core_adopt(r->core, r->now_us, &report, 300)));
    agent_core_instance_startup(r->core, r->now_us, instance_n(1), 200000);
    agent_core_instance_startup(r->core, r->now_us, instance_n(2), 1); /* not there */
    uint64_t due_us = r->now_us + 200 * SECOND_US;
    recording_clear(r);
    tick_at(r, due_us - 1);
    recording_expect(r, "");
    tick_at(r, due_us);
    recording_expect(r, "kill i1\n");
}

static void adoption_has_its_refusals(void **state)
{
    struct recording *r = *state;
    struct instance_report report = {
        .instance = instance_n(1), .function = "f", .state = INSTANCE_STOPPING};
    assert_int_equal(agent_core_adopt(r->core, r->now_us, &report, 0).code, STATUS_INVALID);
    report.state = INSTANCE_READY;
    report.cpu_millis = RECORDING_CPU + 1;
    assert_int_equal(agent_core_adopt(r->core, r->now_us, &report, 0).code, STATUS_LIMIT);
    const struct attempt_report attempt = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1)};
    assert_int_equal(agent_core_adopt_attempt(r->core, r->now_us, &attempt, 500, false).code,
                     STATUS_NOT_FOUND);
}

static void unknown_instances_are_fine(void **state)
{
    struct recording *r = *state;
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 1, 1, nullptr);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_OK, "");
    recording_expect(r, "");
}

int main(void)
{
#define BARE(test) cmocka_unit_test_setup_teardown(test, recording_setup, recording_teardown)
#define LED(test) cmocka_unit_test_setup_teardown(test, recording_setup_led, recording_teardown)
    const struct CMUnitTest tests[] = {
        LED(start_ready_stop_end),
        LED(how_it_was_made_is_kept),
        LED(events_go_to_all_schedulers),
        LED(a_start_over_the_cpu_is_refused),
        LED(a_start_over_the_memory_is_refused),
        LED(what_ends_gives_its_room_back),
        LED(a_stopping_instance_still_takes_its_room),
        LED(huge_amounts_do_not_wrap),
        LED(a_repeated_start_reports_the_state),
        LED(only_instances_that_start_or_work_reserve_cpu),
        LED(a_start_that_fails_at_once_is_reported),
        LED(start_survives_oom),
        LED(the_table_of_instances_has_a_limit),
        LED(a_namespace_leaves_instances_and_id_ranges_to_others),
        LED(a_stop_of_an_unknown_instance_says_so),
        LED(a_stop_waits_for_what_runs),
        LED(background_work_takes_no_slot_and_is_reported_if_it_lasts),
        LED(a_stop_waits_for_background_work),
        LED(a_runner_cannot_prolong_background_work_beyond_the_timeout),
        LED(a_kill_does_not_wait),
        LED(what_ends_as_it_was_told_to_has_not_failed),
        LED(a_stop_that_is_not_followed_becomes_a_kill),
        LED(an_instance_that_is_not_ready_in_time_is_killed),
        LED(a_start_that_times_out_quotes_what_its_runner_waited_for),
        LED(a_start_may_take_a_day),
        LED(the_time_for_a_start_counts_from_its_turn),
        LED(a_start_whose_turn_does_not_come_is_given_back),
        LED(the_time_for_a_start_counts_from_the_end_of_its_fetch),
        LED(a_start_whose_fetch_stalls_is_given_back),
        LED(a_runner_reports_its_listeners_only_so_often),
        LED(a_ready_instance_has_no_startup_timeout),
        LED(a_crash_answers_what_ran_and_names_the_limit),
        LED(a_lack_of_memory_on_the_node_is_not_poison),
        LED(an_orderly_exit_that_nobody_asked_for_is_a_crash),
        LED(the_runner_may_do_less_than_the_function_wants),
        BARE(an_adopted_instance_serves),
        BARE(an_adopted_start_has_the_time_of_its_function),
        BARE(adoption_has_its_refusals),
        LED(unknown_instances_are_fine),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
