/* What agents claim to run, in numbers that the world of the other tests does not print. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "scheduler/core/core.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

enum { TERM = 5, NODES = 16, CLAIMED = 4096, CPU_MILLIS = 10, MEMORY_BYTES = 4 << 20 };

struct claims {
    struct core *core;
    struct core_time now;
    unsigned stopped;
    uint64_t random;
};

static void on_send(void *data, uint64_t, const struct message *m)
{
    struct claims *w = data;
    w->stopped += m->type == MESSAGE_STOP;
}

static struct status on_propose(void *, uint64_t, const struct command *)
{
    return status_of(STATUS_LIMIT);
}

static uint64_t on_random(void *data)
{
    struct claims *w = data;
    return ++w->random;
}

static int setup(void **state)
{
    struct claims *w = mem_must(mem_zalloc(1, sizeof *w));
    const struct core_env env = {
        .data = w, .send = on_send, .propose = on_propose, .random = on_random};
    const struct core_config config = {};
    w->core = core_new(&env, &config);
    w->now = (struct core_time){.mono_us = 1000000, .unix_ms = 1700000000000};
    core_role(w->core, w->now, true, TERM, "s1", "a:1");
    struct function_spec spec = {.name = "f",
                                 .runtime = "python",
                                 .handler = "f.py:f",
                                 .cpu_millis = CPU_MILLIS,
                                 .memory_bytes = MEMORY_BYTES,
                                 .scale_max = 100,
                                 .concurrency = 1,
                                 .idle_ms = 60000,
                                 .timeout_ms = 1000,
                                 .startup_timeout_ms = 1000,
                                 .queue_max = 10};
    const struct command deploy = {.type = COMMAND_DEPLOY,
                                   .by = "",
                                   .time_ms = 1,
                                   .command_deploy = {.spec = &spec, .revision = {{1}}}};
    assert_int_equal(core_apply(w->core, w->now, 1, &deploy, nullptr).code, STATUS_OK);
    *state = w;
    return 0;
}

static int teardown(void **state)
{
    struct claims *w = *state;
    core_free(w->core);
    mem_free(w);
    return 0;
}

/* Node n says that so many idle instances of f run there. */
static void claim(struct claims *w, unsigned n, size_t count, uint32_t cpu_millis,
                  uint64_t memory_bytes)
{
    struct identity who = {.role = ROLE_AGENT};
    (void)snprintf(who.name.text, sizeof who.name.text, "n%u", n);
    core_peer_open(w->core, w->now, n, &who);
    struct instance_report *all = mem_must(mem_zalloc(count, sizeof *all));
    for (size_t i = 0; i < count; i++) {
        all[i] = (struct instance_report){.instance = {n, i + 1},
                                          .revision = {{1}},
                                          .function = "f",
                                          .state = INSTANCE_READY,
                                          .concurrency = 1,
                                          .message = "",
                                          .origin = "",
                                          .origin_why = ""};
    }
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = TERM,
                              .node_register = {.boot = 1,
                                                .cpu_millis = cpu_millis,
                                                .memory_bytes = memory_bytes,
                                                .instances = all,
                                                .instances_count = count}};
    core_receive(w->core, w->now, n, &m);
    mem_free(all);
}

static double cpu_seconds(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Idle instances reserve no CPU. */
static void a_node_has_no_more_idle_instances_than_memory(void **state)
{
    struct claims *w = *state;
    claim(w, 1, 20, 1000, UINT64_C(8) * MEMORY_BYTES);
    claim(w, 2, 20, 8 * CPU_MILLIS, UINT64_C(1000) * MEMORY_BYTES);
    assert_int_equal(core_stats(w->core).instances, 8 + 20);
    assert_int_equal(w->stopped, 12);
    core_check(w->core);
}

static void a_node_has_no_more_instances_than_an_agent_runs(void **state)
{
    struct claims *w = *state;
    claim(w, 1, CLAIMED + 1, UINT32_MAX, UINT64_MAX / 2);
    assert_int_equal(core_stats(w->core).instances, CLAIMED);
    assert_int_equal(w->stopped, 1);
}

/* It takes a fraction of a second; where each instance looks at all others it takes minutes. */
static void many_instances_of_one_function_cost_linear_time(void **state)
{
    struct claims *w = *state;
    double begin = cpu_seconds();
    for (unsigned n = 1; n <= NODES; n++) {
        claim(w, n, CLAIMED, UINT32_MAX, UINT64_MAX / 2);
    }
    assert_int_equal(core_stats(w->core).instances_ready, NODES * CLAIMED);
    for (unsigned n = 1; n <= NODES; n++) { /* again, over new connections */
        core_peer_close(w->core, w->now, n);
        claim(w, n, CLAIMED, UINT32_MAX, UINT64_MAX / 2);
    }
    assert_int_equal(core_stats(w->core).instances_ready, NODES * CLAIMED);
    w->now.mono_us += 60000000;
    core_tick(w->core, w->now); /* All nodes are lost. */
    assert_int_equal(core_stats(w->core).instances, 0);
    assert_true(cpu_seconds() - begin < 10);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_node_has_no_more_idle_instances_than_memory, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_node_has_no_more_instances_than_an_agent_runs, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(many_instances_of_one_function_cost_linear_time, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
