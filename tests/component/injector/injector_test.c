#include "common/config/config.h"
#include "common/disk_fault.h"
#include "common/injector/fault_order.h"
#include "common/injector/injector.h"
#include "proto/drill.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <uv.h>

#include <cmocka.h>

static uv_loop_t loop;
static struct injector *injector;

static const struct injector_config scheduler = {.allow = FAULT_SET_ALL,
                                                 .file = "/etc/skep/scheduler.yaml",
                                                 .data = "/nonexistent",
                                                 .has_log = true,
                                                 .free_bytes_min = 400};

static void reopen(const struct injector_config *config)
{
    injector_close(injector);
    injector = injector_new(&loop, config);
    assert_non_null(injector);
}

static int setup(void **)
{
    assert_int_equal(uv_loop_init(&loop), 0);
    reopen(&scheduler);
    return 0;
}

static int teardown(void **)
{
    injector_close(injector);
    injector = nullptr;
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(disk_fault_free(1000), 1000);
    return uv_loop_close(&loop);
}

static struct drill order(const char *fault, uint32_t step, uint32_t hold_ms)
{
    return (struct drill){
        .run = id_make(1, 2, 3), .step = step, .fault = fault, .hold_ms = hold_ms};
}

static struct drill_state take(struct drill d)
{
    struct drill_state state;
    injector_take(injector, &d, &state);
    return state;
}

static struct drill_state status_of_step(uint32_t step)
{
    struct drill d = order("", step, 0);
    d.status = true;
    return take(d);
}

static void assert_refused(struct drill d, const char *message)
{
    for (int check = 0; check < 2; check++) {
        d.check = check != 0;
        const struct drill_state state = take(d);
        assert_int_equal(state.state, DRILL_REFUSED);
        assert_string_equal(state.message, message);
    }
}

static void a_refusal_names_the_key_and_the_file(void **)
{
    struct injector_config config = scheduler;
    config.allow = 1 << FAULT_NET_CUT;
    reopen(&config);
    assert_refused(order("process.kill", 1, 0),
                   "process.kill is not in drill.allow of /etc/skep/scheduler.yaml, which "
                   "allow_faults in a cluster file sets");
    config = scheduler;
    config.free_bytes_min = 0;
    reopen(&config);
    assert_refused(order("disk.full", 1, 1), "disk.full would have no effect: raft.free_min is 0 "
                                             "in /etc/skep/scheduler.yaml");
    config.has_log = false;
    reopen(&config);
    assert_refused(order("disk.full", 1, 1), "disk.full applies only to schedulers");
}

static void bad_orders_are_refused(void **)
{
    assert_refused(order("process.pause", 1, FAULT_PAUSE_MS_MAX + 1),
                   "process.pause lasts between 1ms and 30s");
    assert_refused(order("net.cut", 1, DRILL_HELD_MS_MAX + 1),
                   "net.cut lasts between 1ms and 1800s");
    struct pair arg = {.key = "delay_ms", .value = "10001"};
    struct drill d = order("net.slow", 1, 1);
    d.args = &arg;
    d.args_count = 1;
    assert_refused(d, "net.slow needs a delay between 1ms and 10s");
    d.fault = "net.cut";
    assert_refused(d, "delay_ms: net.cut has no such argument");
    arg = (struct pair){.key = "from", .value = "agents,users"};
    assert_refused(d, "from: \"users\" is not schedulers, agents, web, scheduler/NAME or "
                      "agent/NAME");
}

static void a_check_changes_nothing(void **)
{
    struct drill d = order("process.kill", 1, 0);
    d.check = true;
    assert_int_equal(take(d).state, DRILL_ABLE);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(status_of_step(1).state, DRILL_UNKNOWN);
}

static void a_fault_ends_by_itself_and_is_not_prolonged(void **)
{
    assert_int_equal(take(order("disk.full", 1, 5)).state, DRILL_ACTIVE);
    assert_int_equal(take(order("disk.full", 1, DRILL_HOLD_MS_MAX)).state, DRILL_ACTIVE);
    assert_refused(order("disk.full", 2, 5), "disk.full of step 1 is still active");
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(take(order("disk.full", 1, 5)).state, DRILL_ENDED);
    assert_in_range(status_of_step(1).held_us, 5000, DRILL_HOLD_MS_MAX * 500);
    assert_int_equal(status_of_step(1).count, 0);
    assert_int_equal(disk_fault_free(1000), 1000);
}

static void a_stop_ends_the_faults_of_its_run(void **)
{
    (void)take(order("disk.full", 1, DRILL_HOLD_MS_MAX));
    while (disk_fault_free(1000) != 300) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    disk_fault_count_full();
    (void)take(order("process.kill", 2, 0));
    (void)take((struct drill){.run = id_make(4, 5, 6), .stop = true});
    assert_int_equal(status_of_step(1).state, DRILL_ACTIVE);
    (void)take((struct drill){.stop = true});
    assert_int_equal(status_of_step(1).state, DRILL_ENDED);
    assert_int_equal(status_of_step(1).count, 1);
    assert_int_equal(status_of_step(2).state, DRILL_ENDED);
    assert_int_equal(disk_fault_free(1000), 1000);
}

static void the_oldest_step_is_forgotten(void **)
{
    for (uint32_t step = 1; step <= INJECTOR_STEPS_MAX + 1; step++) {
        assert_int_equal(take(order("process.pause", step, 1)).state, DRILL_ACTIVE);
        (void)uv_run(&loop, UV_RUN_DEFAULT);
        assert_true(status_of_step(step).count >= 1);
    }
    assert_int_equal(status_of_step(1).state, DRILL_UNKNOWN);
    assert_int_equal(status_of_step(2).state, DRILL_ENDED);
}

static void on_child(int)
{
}

static void the_exit_of_a_child_does_not_end_a_pause(void **)
{
    enum { HOLD_MS = 50 };
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGCHLD};
    const struct itimerspec often = {.it_interval.tv_nsec = 2000000, .it_value.tv_nsec = 2000000};
    timer_t exits;
    assert_true(signal(SIGCHLD, on_child) != SIG_ERR);
    assert_int_equal(timer_create(CLOCK_MONOTONIC, &event, &exits), 0);
    assert_int_equal(timer_settime(exits, 0, &often, nullptr), 0);
    (void)take(order("process.pause", 1, HOLD_MS));
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(timer_delete(exits), 0);
    assert_true(signal(SIGCHLD, SIG_DFL) != SIG_ERR);
    assert_true(status_of_step(1).count >= HOLD_MS);
}

static void a_cut_spares_users_gateways_and_exceptions(void **)
{
    static struct fault_order o;
    struct pair arg = {.key = "except", .value = "agent/n1, scheduler/s2"};
    struct drill d = order("net.cut", 1, 1);
    d.args = &arg;
    d.args_count = 1;
    assert_true(status_is_ok(fault_order_parse(&d, &o, nullptr)));
    assert_true(fault_order_affects(&o, &(struct identity){.role = ROLE_AGENT, .name = {"s2"}}));
    assert_false(fault_order_affects(&o, &(struct identity){.role = ROLE_AGENT, .name = {"n1"}}));
    assert_false(fault_order_affects(&o, &(struct identity){.role = ROLE_USER, .name = {"a"}}));
    assert_false(fault_order_affects(&o, &(struct identity){.role = ROLE_WEB, .name = {"w"}}));
    arg.key = "from";
    assert_true(status_is_ok(fault_order_parse(&d, &o, nullptr)));
    assert_true(fault_order_affects(&o, &(struct identity){.role = ROLE_AGENT, .name = {"n1"}}));
    assert_false(fault_order_affects(&o, &(struct identity){.role = ROLE_AGENT, .name = {"n2"}}));
}

static void cut_note(void *owner, bool is_cut)
{
    char *notes = owner;
    notes[strlen(notes)] = is_cut ? 'c' : 'e';
}

static void a_gateway_loses_its_clients_only_if_the_order_says_so(void **)
{
    static char notes[8];
    reopen(&(struct injector_config){
        .allow = FAULT_SET_ALL, .data = "/nonexistent", .cut_clients = cut_note, .owner = notes});
    (void)take(order("net.cut", 1, 5));
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_string_equal(notes, "");
    struct drill d = order("net.cut", 2, 5);
    d.args = &(struct pair){.key = "clients", .value = "true"};
    d.args_count = 1;
    (void)take(d);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_string_equal(notes, "ce");
}

/* The set that an agent.yaml with these further lines allows; -1: it is invalid. */
static int allowed_by(const char *lines, struct errmsg *msg)
{
    char text[512];
    struct agent_config *c = nullptr;
    (void)snprintf(text, sizeof text,
                   "cluster: c\nname: n\nschedulers: [\"s:1\"]\ndata: /d\nca: /a\ncert: /c\n"
                   "key: /k\n%s",
                   lines);
    if (!status_is_ok(agent_config_parse("agent.yaml", bytes_of(text, strlen(text)), &c, msg))) {
        return -1;
    }
    int allow = (int)c->drill.allow;
    agent_config_close(c);
    return allow;
}

static void a_configuration_allows_only_what_it_names(void **)
{
    struct errmsg msg = {.text = ""};
    assert_int_equal(allowed_by("", &msg), 0);
    assert_int_equal(allowed_by("drill: {allow: []}\n", &msg), 0);
    assert_int_equal(allowed_by("drill: {allow: [all]}\n", &msg), FAULT_SET_ALL);
    assert_int_equal(allowed_by("drill: {allow: [net.cut]}\n", &msg), 1 << FAULT_NET_CUT);
    assert_int_equal(allowed_by("drill: {allow: [net.cut, kill]}\n", &msg), -1);
    assert_non_null(strstr(msg.text, "agent.yaml:8: drill.allow[1]: \"kill\" is not one of"));
}

#define WITH_INJECTOR(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_INJECTOR(a_refusal_names_the_key_and_the_file),
        WITH_INJECTOR(bad_orders_are_refused),
        WITH_INJECTOR(a_check_changes_nothing),
        WITH_INJECTOR(a_fault_ends_by_itself_and_is_not_prolonged),
        WITH_INJECTOR(a_stop_ends_the_faults_of_its_run),
        WITH_INJECTOR(the_oldest_step_is_forgotten),
        WITH_INJECTOR(the_exit_of_a_child_does_not_end_a_pause),
        WITH_INJECTOR(a_gateway_loses_its_clients_only_if_the_order_says_so),
        cmocka_unit_test(a_cut_spares_users_gateways_and_exceptions),
        cmocka_unit_test(a_configuration_allows_only_what_it_names),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
