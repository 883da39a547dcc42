/* Instances leave a GPU that has failed or is degraded. */
#include "tests/unit/scheduler/server_kit.h"

#include "proto/holds.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_runs.h"

#include <stdcountof.h>

enum { GPUS = 4, AGENT_2 = 102, HOUR_MS = 3600000, KEY = 77 };

static struct gpu_report gpus[GPUS];
static struct gpu_inventory inventory;

/* Node n2 has so many GPUs, from GPU-1 on, and "f" wants one. Node n1 has none. */
static void have_gpus(size_t count)
{
    static const char *const uuids[GPUS] = {"GPU-1", "GPU-2", "GPU-3", "GPU-4"};
    for (size_t k = 0; k < GPUS; k++) {
        gpus[k] = (struct gpu_report){.uuid = uuids[k], .model = "H100", .why = "Xid 79"};
    }
    inventory = (struct gpu_inventory){
        .state = GPU_STATE_OK, .driver = "580", .gpus = gpus, .gpus_count = count, .shared = true};
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.gpu = &inventory, .gpu_count = 1});
    w->alive[2] = true;
    w->unnamed = false;
    w->spec.gpu_count = 1;
    w->spec.timeout_ms = HOUR_MS;
    w->spec.idle_ms = HOUR_MS;
}

static void inventory_report(void)
{
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .heartbeat = {.gpu = &inventory, .gpu_count = 1}};
    core_receive(w->core, w->now, AGENT_2, &m);
    core_check(w->core);
}

static void gpu_becomes(unsigned n, enum gpu_health health)
{
    gpus[n - 1].health = health;
    inventory_report();
}

/* Deploys "f" with a scaling.min and scaling.max of count. Instance n gets GPU-n. */
static void have_instances(unsigned count)
{
    w->spec.scale_min = w->spec.scale_max = count;
    world_deploy(w, "f", 2);
    for (unsigned n = 1; n <= count; n++) {
        world_run(w, 100);
        agent_ready(w, 2, n);
    }
    world_run(w, 100);
    forget_lines(w);
}

static void answer(const struct attempt *a, enum status_code code)
{
    const struct message m = {.type = MESSAGE_RESULT,
                              .term = WORLD_TERM,
                              .result = {.invocation = a->id,
                                         .attempt = a->attempt,
                                         .instance = a->ran_on,
                                         .code = code,
                                         .message = ""}};
    core_receive(w->core, w->now, AGENT_2, &m);
    core_check(w->core);
}

/* Makes a call that succeeds at once. Returns the number of its instance. */
static unsigned call_once(void)
{
    const struct attempt *a = send_get();
    const unsigned n = place_of(a);
    assert_int_not_equal(n, 0);
    answer(a, STATUS_OK);
    return n;
}

/* Deploys "f" without a minimum. A call starts i1, on GPU-1. */
static void have_one_without_minimum(void)
{
    world_deploy(w, "f", 2);
    const struct attempt *a = send_get();
    agent_ready(w, 2, 1);
    answer(a, STATUS_OK);
    world_run(w, 100);
    forget_lines(w);
}

/* The old revision has i1 on GPU-1, and its canary has i2 on GPU-2. */
static void have_a_canary(void)
{
    have_gpus(2);
    w->spec.concurrency = 16;
    have_instances(1);
    const struct command release = {.type = COMMAND_DEPLOY,
                                    .by = "",
                                    .time_ms = w->now.unix_ms,
                                    .command_deploy = {.spec = &w->spec,
                                                       .revision = world_revision(3),
                                                       .steps = &(struct release_step){500},
                                                       .steps_count = 1}};
    assert_true(status_is_ok(world_apply(w, &release)));
    world_run(w, 100);
    agent_ready(w, 2, 2);
    world_run(w, 100);
}

/* Node n2 registers with i1 on GPU-1. */
static void register_with_i1(void)
{
    struct text held = {.text = "GPU-1"};
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    r.revision = world_revision(2);
    r.concurrency = w->spec.concurrency;
    r.key = KEY;
    r.gpus = &held;
    r.gpus_count = 1;
    agent_register(w, 2,
                   &(struct node_register){
                       .gpu = &inventory, .gpu_count = 1, .instances = &r, .instances_count = 1});
}

static void expect_answer(const char *what, const char *name, const char *text)
{
    user_query(w, ++requests, what, name);
    expect_records(w, text);
}

/* ---- Failed ---- */

static void an_instance_on_a_failed_gpu_gets_no_call_and_is_replaced(void **)
{
    have_gpus(3);
    have_instances(2);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    for (unsigned k = 0; k < 4; k++) {
        assert_int_equal(place_of(send_get()), 2);
    }
    expect_answer("instances", "f", "notice=its GPU has failed");
    world_run(w, 100);
    assert_true(said("a2 stop i1 its GPU has failed\n") && said("a2 start i3 f GPU-3\n"));
    assert_false(said("stop i2"));
    expect_answer("why", "f", "holds GPU GPU-1, which is failed: Xid 79; it takes no new work");
}

static void a_call_waits_rather_than_going_to_the_only_failed_gpu(void **)
{
    have_gpus(1);
    have_instances(1);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    assert_int_equal(place_of(send_get()), 0);
    user_spawn(w, 1, ++requests, &(struct spawn){});
    world_run(w, 1000);
    assert_false(said("invoke"));
}

static void a_session_leaves_a_failed_gpu(void **)
{
    have_gpus(2);
    w->spec.web_affinity = true;
    have_instances(2);
    assert_int_equal(place_of(send_as(GET, instance_n(w, 1), 0)), 1);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    assert_int_equal(place_of(send_as(GET, instance_n(w, 1), 0)), 2);
}

static size_t closed_bytes;

static void closed_note(void *, uint64_t peer, const struct message *m)
{
    if (peer == AGENT_2 && m->type == MESSAGE_GATEWAY_LIST) {
        closed_bytes = m->gateway_list.closed.size;
    }
}

static void the_answer_to_the_report_closes_the_instance_to_gateways(void **)
{
    have_gpus(1);
    have_instances(1);
    node_find(w->core, "n2")->routed_us = w->now.mono_us;
    w->core->env.send = closed_note;
    inventory_report();
    assert_int_equal(closed_bytes, 0);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    assert_int_equal(closed_bytes, sizeof(uint64_t));
}

static void work_that_hangs_on_a_failed_gpu_is_ended_after_stream_grace(void **)
{
    have_gpus(2);
    w->spec.concurrency = 1;
    have_instances(1);
    const struct attempt *hangs = send_get(), *waits = send_get();
    gpu_becomes(1, GPU_HEALTH_FAILED);
    expect_answer("why", "f", "its GPU has failed; its work is ended in 30 s");
    world_run(w, 100);
    assert_true(said("a2 start i2 f GPU-2\n"));
    agent_ready(w, 2, 2);
    world_run(w, GRACE_MS - 200);
    assert_false(said("kill"));
    world_run(w, 200);
    assert_true(said("a2 kill i1 its GPU has failed\n"));
    answer(hangs, STATUS_CRASHED);
    assert_true(said("UNKNOWN the GPU of its instance has failed"));
    world_run(w, 100);
    assert_int_equal(place_of(waits), 2);
}

static void a_full_quota_admits_the_replacement(void **)
{
    have_gpus(2);
    user_admin(w, ++requests, "setting.set", "namespace.default.gpus", "value", "1");
    assert_true(said("OK"));
    have_instances(1);
    (void)send_get();
    gpu_becomes(1, GPU_HEALTH_FAILED);
    world_run(w, 100);
    assert_true(said("a2 start i2 f GPU-2\n"));
}

static void after_a_recovery_the_work_finishes_and_the_instance_stays_closed(void **)
{
    have_gpus(1);
    have_instances(1);
    const struct attempt *a = send_get();
    gpu_becomes(1, GPU_HEALTH_FAILED);
    world_run(w, 2000);
    gpu_becomes(1, GPU_HEALTH_OK);
    assert_int_equal(place_of(send_get()), 0);
    world_run(w, 2 * GRACE_MS);
    assert_false(said("kill"));
    answer(a, STATUS_OK);
    world_run(w, 100);
    assert_true(said("a2 stop i1"));
    agent_ended(w, 2, 1, STATUS_OK, "");
    inventory_report();
    world_run(w, 100);
    assert_true(said("a2 start i2 f GPU-1\n"));
}

static void the_end_of_a_drain_does_not_open_an_instance_on_a_failed_gpu(void **)
{
    have_gpus(1);
    have_instances(1);
    (void)send_get();
    user_admin(w, ++requests, "node.drain", "n2", nullptr, nullptr);
    world_run(w, 100);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    user_admin(w, ++requests, "node.uncordon", "n2", nullptr, nullptr);
    world_run(w, 100);
    assert_int_equal(place_of(send_get()), 0);
}

static void an_old_revision_does_not_serve_on_a_failed_gpu(void **)
{
    have_gpus(2);
    have_instances(1);
    world_deploy(w, "f", 3);
    world_run(w, 100);
    assert_int_equal(call_once(), 1);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    assert_int_equal(place_of(send_get()), 0);
}

static void a_start_on_a_failed_gpu_is_stopped_and_is_no_failure(void **)
{
    have_gpus(2);
    world_deploy(w, "f", 2);
    const struct attempt *a = send_get();
    gpu_becomes(1, GPU_HEALTH_FAILED);
    assert_true(said("a2 stop i1 its GPU has failed\n"));
    agent_ended(w, 2, 1, STATUS_CRASHED, "exit code 1");
    world_run(w, 100);
    agent_ready(w, 2, 2);
    assert_int_equal(place_of(a), 2);
    assert_int_equal(core_stats(w->core).starts_failed, 0);
}

static void one_failed_gpu_of_several_closes_the_instance(void **)
{
    have_gpus(3);
    w->spec.gpu_count = 2;
    have_instances(1);
    gpus[0].health = GPU_HEALTH_DEGRADED;
    gpu_becomes(2, GPU_HEALTH_FAILED);
    world_run(w, 100);
    assert_true(said("a2 stop i1 its GPU has failed\n"));
}

static void all_instances_that_share_a_failed_gpu_leave(void **)
{
    have_gpus(2);
    w->spec.gpu_share_millis = 500;
    have_instances(2);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    world_run(w, 100);
    assert_true(said("a2 stop i1") && said("a2 stop i2") && said("a2 start i4 f GPU-2\n"));
}

static void a_failed_mig_instance_spares_its_siblings(void **)
{
    have_gpus(3);
    gpus[0].parent = gpus[1].parent = "GPU-3";
    gpus[2].mig = true;
    inventory_report();
    have_instances(2);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    world_run(w, 100);
    assert_true(said("a2 stop i1") && !said("a2 stop i2"));
}

static void a_durable_attempt_that_fails_with_its_gpu_uses_no_retry(void **)
{
    have_gpus(2);
    have_instances(1);
    user_spawn(w, 1, ++requests, &(struct spawn){});
    gpu_becomes(1, GPU_HEALTH_FAILED);
    agent_durable_result(w, 2, 1, 1, 1, STATUS_FAILED, "CUDA error");
    world_run(w, 100);
    agent_ready(w, 2, 2);
    world_run(w, 100);
    assert_true(said("a2 invoke v1.2 i2"));
}

/* Attempt n of a job runs in instance n, whose GPU fails each time. code UNKNOWN: it hangs. */
static void expect_an_end_with_the_third_gpu(enum status_code code)
{
    have_gpus(4);
    w->spec.retries_max = 0;
    have_instances(1);
    user_spawn(w, 1, ++requests, &(struct spawn){});
    for (unsigned n = 1; n <= 3; n++) {
        char line[32];
        (void)snprintf(line, sizeof line, "a2 invoke v1.%u i%u", n, n);
        assert_true(said(line));
        gpu_becomes(n, GPU_HEALTH_FAILED);
        world_run(w, 100);
        agent_ready(w, 2, n + 1);
        world_run(w, code == STATUS_UNKNOWN ? GRACE_MS : 0);
        agent_durable_result(w, 2, 1, n, n, code, "CUDA error");
        agent_ended(w, 2, n, STATUS_CRASHED, "killed");
        world_run(w, 100);
    }
    assert_false(said("invoke v1.4"));
    assert_int_equal(jobs_find(&w->core->catalog.jobs, invocation_n(w, 1))->state, INVOCATION_DEAD);
}

static void a_job_that_fails_with_gpu_after_gpu_uses_its_retries(void **)
{
    expect_an_end_with_the_third_gpu(STATUS_FAILED);
}

static void a_job_that_hangs_with_gpu_after_gpu_uses_its_retries(void **)
{
    expect_an_end_with_the_third_gpu(STATUS_UNKNOWN);
}

static void an_invocation_that_may_run_once_is_not_repeated_after_its_error(void **)
{
    have_gpus(2);
    have_instances(2);
    user_spawn(w, 1, ++requests, &(struct spawn){.once = true});
    assert_true(said("a2 invoke v1.1 i1"));
    gpu_becomes(1, GPU_HEALTH_FAILED);
    agent_durable_result(w, 2, 1, 1, 1, STATUS_FAILED, "CUDA error");
    world_run(w, 1000);
    assert_false(said("invoke v1.2"));
}

static void a_canary_on_a_failed_gpu_gets_no_call_and_no_blame(void **)
{
    have_a_canary();
    const struct attempt *a = send_get();
    for (unsigned k = 0; k < 4 && place_of(a) != 2; k++) {
        a = send_get();
    }
    assert_int_equal(place_of(a), 2);
    gpu_becomes(2, GPU_HEALTH_FAILED);
    answer(a, STATUS_FAILED);
    assert_int_equal(function()->release->evidence.total.canary.failures, 0);
    for (unsigned k = 0; k < 4; k++) {
        assert_int_equal(place_of(send_get()), 1);
    }
}

static void a_sandbox_goes_on_and_is_listed_with_its_failed_gpu(void **)
{
    have_gpus(1);
    world_deploy(w, "f", 2);
    user_spawn(w, 1, ++requests, &(struct spawn){.hold = HOLD_EXEC, .timeout_ms = HOUR_MS});
    world_run(w, 100);
    agent_ready(w, 2, 1);
    assert_true(said("a2 invoke v1.1 i1"));
    gpu_becomes(1, GPU_HEALTH_FAILED);
    world_run(w, 3 * GRACE_MS);
    assert_false(said("stop") || said("kill"));
    expect_answer("instances", "f", "notice=its GPU has failed");
    expect_answer("why", "f", "its sandbox goes on");
}

/* ---- What an inventory proves ---- */

static void a_gpu_that_is_no_longer_listed_has_failed(void **)
{
    have_gpus(2);
    have_instances(2);
    inventory.gpus_count = 1;
    inventory_report();
    world_run(w, 100);
    assert_true(said("a2 stop i2 its GPU has failed\n") && !said("a2 stop i1"));
    expect_answer("why", "f", "holds a GPU that the driver no longer lists");
    inventory.gpus_count = 0;
    inventory.state = GPU_STATE_NONE;
    inventory_report();
    world_run(w, 100);
    assert_true(said("a2 stop i1 its GPU has failed\n"));
}

static void an_agent_that_cannot_read_its_driver_closes_nothing(void **)
{
    static const enum gpu_state states[] = {GPU_STATE_STARTING, GPU_STATE_FAILING, GPU_STATE_SILENT,
                                            GPU_STATE_OFF, GPU_STATE_NONE};
    have_gpus(1);
    have_instances(1);
    for (size_t k = 0; k < countof(states); k++) {
        inventory = (struct gpu_inventory){.state = states[k]};
        inventory_report();
        world_run(w, 100);
        assert_int_equal(call_once(), 1);
    }
}

static void an_xid_that_leaves_the_gpu_healthy_closes_nothing(void **)
{
    have_gpus(2);
    have_instances(1);
    gpus[0].xid = 31;
    gpus[0].xid_count = 1;
    inventory_report();
    world_run(w, 1000);
    assert_false(said("stop") || said("start"));
}

static void a_new_leader_sends_nothing_to_a_failed_gpu(void **)
{
    have_gpus(2);
    have_instances(1);
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    const struct attempt *a = send_get();
    gpus[0].health = GPU_HEALTH_FAILED;
    agent_register_empty(w, 1);
    register_with_i1();
    world_run(w, 5000);
    assert_int_equal(place_of(a), 0);
    assert_true(said("a2 stop i1 its GPU has failed\n") && said("a2 start i2 f GPU-2\n"));
}

/* ---- Degraded ---- */

static void an_instance_on_a_degraded_gpu_serves_until_it_is_replaced(void **)
{
    have_gpus(2);
    have_instances(1);
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    assert_int_equal(call_once(), 1);
    world_run(w, 3000);
    assert_true(said("a2 start i2 f GPU-2\n"));
    assert_int_equal(call_once(), 1);
    expect_answer("why", "f", "serves until it is replaced: its GPU is degraded");
    expect_answer("instances", "f", "notice=its GPU is degraded");
    agent_ready(w, 2, 2);
    world_run(w, 100);
    assert_true(said("a2 stop i1 its GPU is degraded\n"));
    assert_int_equal(call_once(), 2);
}

static void an_idle_function_keeps_the_only_gpu_although_it_is_degraded(void **)
{
    have_gpus(1);
    have_one_without_minimum();
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    expect_answer("why", "f", "its GPU is degraded");
    world_run(w, 600000);
    assert_false(said("stop"));
    assert_int_equal(call_once(), 1);
}

static void a_lull_does_not_end_an_instance_that_the_load_needs(void **)
{
    have_gpus(2);
    w->spec.concurrency = 1;
    world_deploy(w, "f", 2);
    const struct attempt *first = send_get(), *second = send_get();
    agent_ready(w, 2, 1);
    agent_ready(w, 2, 2);
    answer(first, STATUS_OK);
    answer(second, STATUS_OK);
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    expect_answer("why", "f", "its GPU is degraded");
    world_run(w, 10000);
    assert_false(said("stop"));
}

static void a_start_on_a_degraded_gpu_goes_on(void **)
{
    have_gpus(1);
    world_deploy(w, "f", 2);
    const struct attempt *a = send_get();
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    world_run(w, 1000);
    agent_ready(w, 2, 1);
    assert_int_equal(place_of(a), 1);
    expect_answer("instances", "f", "notice=its GPU is degraded");
}

static void an_instance_stays_when_its_degraded_gpu_recovers(void **)
{
    have_gpus(1);
    have_instances(1);
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    world_run(w, 1000);
    inventory.gpus_count = 2;
    gpu_becomes(1, GPU_HEALTH_OK);
    world_run(w, 1000);
    assert_false(said("stop") || said("start"));
    expect_answer("why", "f", "the GPU of an instance on n2 is healthy again");
}

static void a_degraded_gpu_that_fails_closes_its_instance(void **)
{
    have_gpus(1);
    have_instances(1);
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    gpu_becomes(1, GPU_HEALTH_FAILED);
    assert_int_equal(place_of(send_get()), 0);
}

static void an_instance_on_a_degraded_gpu_outlives_its_agent_and_its_leader(void **)
{
    have_gpus(1);
    have_one_without_minimum();
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    w->alive[2] = false;
    agent_close(w, 2);
    world_run(w, 500);
    agent_open(w, 2);
    register_with_i1();
    w->alive[2] = true;
    world_run(w, 1000);
    assert_int_equal(call_once(), 1);
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    register_with_i1();
    world_run(w, 10000);
    assert_int_equal(call_once(), 1);
    expect_answer("instances", "f", "notice=its GPU is degraded");
}

static void a_canary_on_a_degraded_gpu_outlives_a_silence_of_its_node(void **)
{
    have_a_canary();
    gpu_becomes(2, GPU_HEALTH_DEGRADED);
    world_run(w, 1000);
    w->alive[2] = false;
    while (!node_find(w->core, "n2")->silent) {
        world_run(w, 100);
    }
    world_run(w, 100);
    w->alive[2] = true;
    inventory_report();
    world_run(w, 1000);
    assert_false(said("stop"));
    assert_true(call_once() == 2 || call_once() == 2 || call_once() == 2);
}

static void a_drain_ends_an_instance_on_a_degraded_gpu(void **)
{
    have_gpus(1);
    have_instances(1);
    gpu_becomes(1, GPU_HEALTH_DEGRADED);
    user_admin(w, ++requests, "node.drain", "n2", nullptr, nullptr);
    world_run(w, 40000);
    assert_true(said("a2 stop i1 the node is draining\n"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_instance_on_a_failed_gpu_gets_no_call_and_is_replaced),
        TEST(a_call_waits_rather_than_going_to_the_only_failed_gpu),
        TEST(a_session_leaves_a_failed_gpu),
        TEST(the_answer_to_the_report_closes_the_instance_to_gateways),
        TEST(work_that_hangs_on_a_failed_gpu_is_ended_after_stream_grace),
        TEST(a_full_quota_admits_the_replacement),
        TEST(after_a_recovery_the_work_finishes_and_the_instance_stays_closed),
        TEST(the_end_of_a_drain_does_not_open_an_instance_on_a_failed_gpu),
        TEST(an_old_revision_does_not_serve_on_a_failed_gpu),
        TEST(a_start_on_a_failed_gpu_is_stopped_and_is_no_failure),
        TEST(one_failed_gpu_of_several_closes_the_instance),
        TEST(all_instances_that_share_a_failed_gpu_leave),
        TEST(a_failed_mig_instance_spares_its_siblings),
        TEST(a_durable_attempt_that_fails_with_its_gpu_uses_no_retry),
        TEST(a_job_that_fails_with_gpu_after_gpu_uses_its_retries),
        TEST(a_job_that_hangs_with_gpu_after_gpu_uses_its_retries),
        TEST(an_invocation_that_may_run_once_is_not_repeated_after_its_error),
        TEST(a_canary_on_a_failed_gpu_gets_no_call_and_no_blame),
        TEST(a_sandbox_goes_on_and_is_listed_with_its_failed_gpu),
        TEST(a_gpu_that_is_no_longer_listed_has_failed),
        TEST(an_agent_that_cannot_read_its_driver_closes_nothing),
        TEST(an_xid_that_leaves_the_gpu_healthy_closes_nothing),
        TEST(a_new_leader_sends_nothing_to_a_failed_gpu),
        TEST(an_instance_on_a_degraded_gpu_serves_until_it_is_replaced),
        TEST(an_idle_function_keeps_the_only_gpu_although_it_is_degraded),
        TEST(a_lull_does_not_end_an_instance_that_the_load_needs),
        TEST(a_start_on_a_degraded_gpu_goes_on),
        TEST(an_instance_stays_when_its_degraded_gpu_recovers),
        TEST(a_degraded_gpu_that_fails_closes_its_instance),
        TEST(an_instance_on_a_degraded_gpu_outlives_its_agent_and_its_leader),
        TEST(a_canary_on_a_degraded_gpu_outlives_a_silence_of_its_node),
        TEST(a_drain_ends_an_instance_on_a_degraded_gpu),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
