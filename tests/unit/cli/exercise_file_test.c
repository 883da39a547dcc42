/* Exercise files, and the options that change them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/exercise/exercise_source.h"

#include <glob.h>
#include <string.h>

#define HEAD "exercise: a\nload: {spawns: 5/s}\ncriteria: {lost: 0}\nsteps:\n"
#define KILL "- {fault: process.kill, on: leader}\n"

static struct exercise e;
static struct errmsg msg;

static int teardown(void **)
{
    exercise_close(&e);
    e = (struct exercise){.steps_count = 0};
    return 0;
}

static bool parses(const char *text)
{
    (void)teardown(nullptr);
    return status_is_ok(exercise_parse(&e, "f", bytes_of(text, strlen(text)), &msg));
}

static void shipped_load(const char *name)
{
    char path[512];
    (void)teardown(nullptr);
    (void)snprintf(path, sizeof path, SHIPPED "/%s.yaml", name);
    assert_true(status_is_ok(exercise_load(&e, path, &msg)));
}

static void values_are_read_with_their_units(void **)
{
    assert_true(parses(HEAD "- {fault: net.slow, on: [leader, node:n1], for: 1m, delay: 50ms,\n"
                            "   from: [agents, node:n2]}\n"
                            "- {wait: healthy}\n"
                            "- {fault: node.drain, on: {nodes: 12.5%}, for: 1s}\n"));
    assert_int_equal(e.load.spawns_milli, 5000);
    assert_true(e.guards.healthy && e.guards.majority);
    assert_true(e.steps[0].on.leader);
    assert_string_equal(e.steps[0].on.nodes[0], "n1");
    assert_string_equal(e.steps[0].from, "agents,agent/n2");
    assert_int_equal(e.steps[0].hold_ms, 60000);
    assert_int_equal(e.steps[1].fault, STEP_WAIT);
    assert_int_equal(e.steps[2].on.share_nodes, SHARE_WHOLE / 8);
    assert_int_equal(e.steps[2].line, 8);
}

static void a_mistake_gets_its_line_and_cause(void **)
{
    static const char *const cases[][3] = {
        {"", "f:1:", "empty"},
        {"why: b\n", "f:1:", "\"exercise\""},
        {HEAD KILL "gaurds: {}\n", "f:6:", "did you mean guards?"},
        {HEAD KILL "guards:\n", "f:6:", "has no value"},
        {HEAD KILL "guards: {spare: 30}\n", "f:6:", "not a percentage"},
        {HEAD KILL "abort: {user_errors: 101%}\n", "f:6:", "not a percentage"},
        {HEAD KILL "procedure: node-stolen\n", "f:4:", "does not take this key"},
        {HEAD KILL KILL, "f:6:", "replaces the leader"},
        {HEAD "- {fault: process.kil, on: leader}\n", "f:5:", "did you mean process.kill?"},
        {HEAD "- {fault: process.kill}\n", "f:5:", "needs the key \"on\""},
        {HEAD "- {fault: process.kill, on: {}}\n", "f:5:", "empty selector"},
        {HEAD "- {fault: process.kill, on: {node: []}}\n", "f:5:", "empty selector"},
        {HEAD "- {fault: process.kill, on: {label: {}}}\n", "f:5:", "one label"},
        {HEAD "- {fault: process.kill, on: {nodes: 0%}}\n", "f:5:", "selects no node"},
        {HEAD "- {fault: process.kill, on: {nodes: 1, label: {a: b}}}\n", "f:5:", "either"},
        {HEAD "- {fault: process.kill, on: leader, share: 1%}\n", "f:5:", "does not take"},
        {HEAD "- {fault: process.pause, on: leader, for: 31s}\n", "f:5:", "at most 30s"},
        {HEAD "- {fault: net.cut, on: leader}\n", "f:5:", "needs the key \"for\""},
        {HEAD "- {fault: net.cut, on: leader, for: 1s, from: []}\n", "f:5:", "empty list"},
        {HEAD "- {fault: disk.full, on: node:n1, for: 1s}\n", "f:5:", "only to schedulers"},
        {HEAD "- {fault: gateway.lost, on: host, for: 1s}\n", "f:5:", "only to gateways"},
        {HEAD "- {fault: host.lost, on: node:n1, for: 1s}\n", "f:5:", "only to hosts"},
        {HEAD "- {fault: host.lost, on: 'host:', for: 1s}\n", "f:5:", "host"},
        {HEAD "- {wait: healthy}\n", "f:4:", "no step has a fault"},
        {"exercise: a\nsteps:\n" KILL, "f:1:", "needs criteria"},
        {"exercise: a\ncriteria: {lost: 0}\nsteps:\n" KILL, "f:2:", "without load.spawns"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        if (parses(cases[i][0]) || strncmp(msg.text, cases[i][1], strlen(cases[i][1])) != 0 ||
            strstr(msg.text, cases[i][2]) == nullptr) {
            fail_msg("case %zu: %s", i, msg.text);
        }
    }
}

static void steps_are_bounded(void **)
{
    char text[4096] = HEAD KILL;
    size_t used = strlen(text);
    for (int steps = 2; steps <= EXERCISE_STEPS_MAX + 1; steps++) {
        used += (size_t)snprintf(text + used, sizeof text - used, "- {wait: healthy}\n");
        assert_int_equal(parses(text), steps <= EXERCISE_STEPS_MAX);
    }
}

static void each_shipped_file_parses_and_has_its_name(void **state)
{
    glob_t files;
    assert_int_equal(glob(SHIPPED "/*.yaml", 0, nullptr, &files), 0);
    for (size_t i = 0; i < files.gl_pathc; i++) {
        char path[512];
        (void)teardown(state);
        if (!status_is_ok(exercise_load(&e, files.gl_pathv[i], &msg))) {
            fail_msg("%s", msg.text);
        }
        (void)snprintf(path, sizeof path, SHIPPED "/%s.yaml", e.name);
        assert_string_equal(path, files.gl_pathv[i]);
    }
    globfree(&files);
}

static void a_named_function_replaces_the_load(void **)
{
    char function[] = "default/greet", share[] = "50%", scale[] = "0.1";
    const struct options o = {.function = function, .share = share, .scale = scale};
    shipped_load("function-fails");
    const uint64_t hold_ms = e.steps[0].hold_ms;
    assert_true(status_is_ok(exercise_adjust(&e, &o, &msg)));
    assert_string_equal(e.steps[0].on.function, "greet");
    assert_int_equal(e.steps[0].share, SHARE_WHOLE / 2);
    assert_int_equal(e.steps[0].hold_ms, hold_ms / 10);
    assert_false(exercise_has_load(&e) || e.criteria[CRITERION_LOST].set);
    assert_true(e.criteria[CRITERION_DEAD].set);
}

static void in_qualifies_the_plain_names_of_except(void **)
{
    char names[] = "cart,lab/task,default/greet", in[] = "shop";
    const struct options o = {.except = names, .in = in};
    shipped_load("leader-killed");
    assert_true(status_is_ok(exercise_adjust(&e, &o, &msg)));
    assert_int_equal(e.excepted_count, 3);
    assert_string_equal(e.excepted[0], "shop/cart");
    assert_string_equal(e.excepted[1], "lab/task");
    assert_string_equal(e.excepted[2], "greet");
}

static void an_option_without_an_effect_is_refused(void **)
{
    char word[] = "b", share[] = "5%", scale[] = "2";
    const struct options each[] = {{.node = word},   {.zone = word}, {.share = share},
                                   {.scale = scale}, {.in = word},   {.host = word},
                                   {.gateway = word}};
    shipped_load("leader-killed");
    for (size_t i = 0; i < countof(each); i++) {
        assert_int_equal(exercise_adjust(&e, &each[i], &msg).code, STATUS_INVALID);
    }
    shipped_load("restore-backup");
    assert_int_equal(exercise_adjust(&e, &(struct options){.function = word}, &msg).code,
                     STATUS_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(values_are_read_with_their_units, teardown),
        cmocka_unit_test_teardown(a_mistake_gets_its_line_and_cause, teardown),
        cmocka_unit_test_teardown(steps_are_bounded, teardown),
        cmocka_unit_test_teardown(each_shipped_file_parses_and_has_its_name, teardown),
        cmocka_unit_test_teardown(a_named_function_replaces_the_load, teardown),
        cmocka_unit_test_teardown(in_qualifies_the_plain_names_of_except, teardown),
        cmocka_unit_test_teardown(an_option_without_an_effect_is_refused, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
