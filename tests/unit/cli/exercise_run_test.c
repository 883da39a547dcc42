/* What the conductor makes of views of a cluster: targets, evidence and abort conditions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/exercise/aims.h"
#include "cli/exercise/evidence.h"
#include "cli/exercise/exercise_source.h"
#include "cli/exercise/observer.h"
#include "cli/exercise/sandboxes.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/verdict.h"

#include <stdio.h>
#include <string.h>

enum { COUNT = 3, SECOND_US = 1000000 };

static struct exercise e;
static struct exercise_trial t;
static struct errmsg msg;
/* s1 leads, and n2 is the busiest node. A test changes `now`. */
static struct view plan, now;
static struct view_node plan_nodes[COUNT], nodes[COUNT];

static int teardown(void **)
{
    trial_close(&t);
    exercise_close(&e);
    e = (struct exercise){.steps_count = 0};
    return 0;
}

static struct status planned(const char *steps)
{
    char text[1024];
    (void)teardown(nullptr);
    (void)snprintf(text, sizeof text,
                   "exercise: a\nload: {spawns: 5/s}\ncriteria: {lost: 0}\n"
                   "abort: {leaders: 1, nodes_lost: 0}\nsteps: [%s]\n",
                   steps);
    assert_true(status_is_ok(exercise_parse(&e, "f", bytes_of(text, strlen(text)), &msg)));
    trial_init(&t, &e);
    t.quiet = true;
    plan = (struct view){.health = HEALTH_GOOD,
                         .schedulers_count = COUNT,
                         .leader = {"s1"},
                         .term = 2,
                         .commit = 100,
                         .nodes_known = true,
                         .nodes = plan_nodes,
                         .nodes_count = COUNT};
    for (int i = 0; i < COUNT; i++) {
        plan.schedulers[i] = (struct view_scheduler){.name = {{'s', (char)('1' + i)}},
                                                     .voter = true,
                                                     .answered = true,
                                                     .connected = true,
                                                     .applied = 100};
        nodes[i] = plan_nodes[i] = (struct view_node){.name = {{'n', (char)('1' + i)}},
                                                      .instances = i == 1,
                                                      .cpu = 1000,
                                                      .cpu_reserved = 500,
                                                      .memory = 1000,
                                                      .labels = i == 0 ? ",zone=ab," : ",zone=a,"};
    }
    now = plan;
    now.nodes = nodes;
    return targets_resolve(&t, &plan, "probe", &msg);
}

static void plan_ok(const char *steps)
{
    assert_true(status_is_ok(planned(steps)));
}

static const char *targets_of(size_t step)
{
    return targets_text(&t, t.steps[step].targets, t.steps[step].targets_count);
}

static bool took_effect(struct traffic traffic)
{
    struct evidence evidence;
    evidence_init(&evidence, &t, 0, &plan);
    for (uint64_t i = 1; i <= 5; i++) {
        evidence_observe(&evidence, &now, evidence.since_us + i * SECOND_US);
    }
    evidence_judge(&evidence, &traffic);
    return t.steps[0].took_effect;
}

static const struct traffic calm = {.before = {5000, 20000}, .during = {6000, 30000}};

static void selectors_choose_their_targets(void **)
{
    plan_ok("{fault: node.lost, on: {nodes: 10%}, for: 5s},"
            "{fault: zone.lost, on: {label: {zone: a}, scheduler: s3}, for: 5s},"
            "{fault: process.kill, on: [follower, leader]}");
    assert_string_equal(targets_of(0), "agent/n2");
    assert_string_equal(targets_of(1), "scheduler/s3, agent/n2, agent/n3");
    assert_string_equal(targets_of(2), "scheduler/s2, scheduler/s1");
    assert_false(status_is_ok(planned("{fault: zone.lost, on: {label: {zone: b}}, for: 5s}")));
    assert_string_equal(msg.text, "f:5: no connected node has the label zone=b");
    assert_false(status_is_ok(planned("{fault: process.kill, on: {nodes: 4}}")));
}

/* The busiest node has no instance with traffic. */
static struct status aimed(const char *steps, char *function, bool is_checked)
{
    struct trial_instance instances[] = {{"web", "n3", .has_traffic = true},
                                         {"model", "n1", .is_checked = is_checked}};
    const struct status unaimed = planned(steps);
    (void)unaimed;
    assert_true(status_is_ok(exercise_adjust(&e, &(struct options){.function = function}, &msg)));
    t.steps[0].targets_count = 0;
    t.instances = instances;
    t.instances_count = 2;
    const struct status s = targets_resolve(&t, &plan, "probe", &msg);
    t.instances = nullptr;
    return s;
}

static void a_fault_aims_at_the_named_function_then_the_checked_then_traffic(void **)
{
    static char model[] = "model", web[] = "web";
    static const struct {
        const char *on;
        char *function;
        bool is_checked;
        const char *targets;
    } cases[] = {{"{nodes: 1}", nullptr, false, "agent/n3"},
                 {"{nodes: 1}", nullptr, true, "agent/n1"},
                 {"{nodes: 1}", web, true, "agent/n3"},
                 {"'function:model'", nullptr, false, "agent/n1"},
                 {"{function: model, nodes: 2}", nullptr, false, "agent/n1, agent/n3"},
                 {"'node:n2'", model, false, "agent/n1"},
                 {"{label: {zone: c}}", web, true, "agent/n2, agent/n3"}};
    for (size_t i = 0; i < countof(cases); i++) {
        char step[128];
        (void)snprintf(step, sizeof step, "{fault: node.lost, on: %s, for: 5s}", cases[i].on);
        assert_true(status_is_ok(aimed(step, cases[i].function, cases[i].is_checked)));
        assert_string_equal(targets_of(0), cases[i].targets);
    }
    assert_false(
        status_is_ok(aimed("{fault: node.lost, on: 'function:x', for: 5s}", nullptr, false)));
    assert_non_null(strstr(msg.text, "no ready node runs a function named x"));
}

static bool names(const char *command, const char *function, const char *url)
{
    struct pair field = {.key = "url", .value = url};
    return aims_command_names(command, function, &(struct record){&field, 1});
}

static void a_command_names_a_function_at_any_gateway(void **)
{
    struct pair fields[] = {{.key = "url", .value = "https://box:8501/"},
                            {.key = "hosts", .value = "shop.fn.test,www.test"},
                            {.key = "port", .value = "8501"}};
    const struct record row = {fields, 3};
    assert_true(aims_command_names("curl https://10.0.0.2:8501/cart", "shop", &row));
    assert_true(aims_command_names("curl 'https://[fd00::2]:8501'", "shop", &row));
    assert_true(aims_command_names("curl https://shop.fn.test:8443/", "shop", &row));
    assert_true(aims_command_names("curl https://www.test/", "shop", &row));
    assert_false(aims_command_names("curl https://10.0.0.2:85010/", "shop", &row));
    assert_false(aims_command_names("curl https://10.0.0.2:8502/", "shop", &row));
    assert_false(aims_command_names("curl https://a.www.test/", "shop", &row));
}

static void a_command_names_a_function_by_a_word_or_its_host(void **)
{
    assert_true(names("skep call model --data 1", "model", ""));
    assert_true(names("skep call 'lab/model'", "lab/model", ""));
    assert_true(names("curl https://box:8501/a", "shop", "https://box:8501/"));
    assert_false(names("skep call lab/model", "model", ""));
    assert_false(names("skep call model-2", "model", ""));
    assert_false(names("curl https://model.example.org", "model", "(private)"));
    assert_false(names("curl https://a.shop.test", "shop", "https://shop.test/"));
}

static void steps_without_a_wait_add_up(void **)
{
    plan_ok("{fault: process.kill, on: follower}, {fault: process.kill, on: leader}");
    assert_int_equal(targets_voters_left(&t, &plan), 1);
    plan_ok(
        "{fault: process.kill, on: follower}, {wait: healthy}, {fault: process.kill, on: leader}");
    assert_int_equal(targets_voters_left(&t, &plan), 2);
    plan_ok("{fault: node.drain, on: {nodes: 1}, for: 5s}");
    assert_int_equal(targets_spare_left(&t, &plan), SHARE_WHOLE / 4);
}

static void a_target_that_confirms_and_does_nothing_is_no_evidence(void **)
{
    static const char *const steps[] = {
        "{fault: process.kill, on: leader}",
        "{fault: process.kill, on: follower}",
        "{fault: process.kill, on: node:n1}",
        "{fault: process.pause, on: leader, for: 5s}",
        "{fault: net.cut, on: leader, for: 5s}",
        "{fault: net.cut, on: leader, from: agents, for: 5s}",
        "{fault: net.slow, on: node:n1, delay: 100ms, for: 5s}",
        "{fault: node.lost, on: node:n1, for: 5s}",
        "{fault: zone.lost, on: {label: {zone: a}}, for: 5s}",
        "{fault: node.drain, on: node:n1, for: 5s}",
        "{fault: disk.full, on: leader, for: 5s}",
        "{fault: disk.slow, on: follower, delay: 100ms, for: 5s}",
        "{fault: calls.fail, on: probe, share: 50%, for: 5s}",
        "{fault: calls.slow, on: probe, share: 50%, delay: 100ms, for: 5s}",
    };
    for (size_t i = 0; i < countof(steps); i++) {
        plan_ok(steps[i]);
        assert_false(took_effect(calm));
    }
}

static void a_killed_leader_needs_another_term(void **)
{
    plan_ok("{fault: process.kill, on: leader}");
    now.schedulers[0].answered = false;
    assert_false(took_effect(calm));
    now.leader = (struct name){"s2"};
    now.term++;
    assert_true(took_effect(calm));
}

static void a_lost_quorum_shows_as_a_missing_leader(void **)
{
    plan_ok("{fault: net.cut, on: schedulers, for: 5s}");
    assert_false(took_effect(calm));
    now.leader = (struct name){""};
    assert_true(took_effect(calm));
}

static void every_node_of_a_zone_must_be_out_of_service(void **)
{
    plan_ok("{fault: zone.lost, on: {label: {zone: a}}, for: 5s}");
    nodes[1].state = VIEW_LOST;
    assert_false(took_effect(calm));
    assert_string_equal(t.steps[0].evidence, "agent/n3 stayed in service");
    nodes[2].state = VIEW_AWAY; /* Its instances are replaced from then on. */
    assert_true(took_effect(calm));
    nodes[2].state = VIEW_LOST;
    assert_true(took_effect(calm));
}

static void a_slow_disk_shows_in_the_latency_or_in_the_log(void **)
{
    plan_ok("{fault: disk.slow, on: follower, delay: 100ms, for: 5s}");
    assert_true(took_effect((struct traffic){.before = {5000, 9000}, .during = {90000, 99000}}));
    assert_false(took_effect((struct traffic){.before = {5000, 9000}, .during = {6000, 99000}}));
    now.commit = 200;
    assert_true(took_effect(calm));
}

static void only_damage_beyond_the_targets_aborts(void **)
{
    plan_ok("{fault: node.lost, on: node:n1, for: 5s}");
    struct observer w = {.trial = &t, .plan = &plan, .view = now};
    assert_true(observer_is_healthy(&w));
    nodes[0].state = VIEW_LOST;
    observer_judge(&w, 0);
    assert_false(observer_is_healthy(&w));
    nodes[1].state = VIEW_LOST;
    observer_judge(&w, 10 * SECOND_US);
    assert_int_equal(t.verdict, VERDICT_NONE);
    observer_judge(&w, 20 * SECOND_US);
    assert_int_equal(t.verdict, VERDICT_ABORTED);
    assert_non_null(strstr(t.why, "n2"));
}

static void too_many_leaders_abort(void **)
{
    plan_ok("{fault: process.kill, on: leader}");
    struct observer w = {.trial = &t, .plan = &plan, .view = now};
    w.view.term += 2;
    observer_judge(&w, 0);
    assert_int_equal(t.verdict, VERDICT_NONE);
    w.view.term++;
    observer_judge(&w, 0);
    assert_int_equal(t.verdict, VERDICT_ABORTED);
}

static void a_conductor_that_is_cut_off_measures_nothing(void **)
{
    plan_ok("{fault: process.kill, on: leader}");
    struct observer w = {.trial = &t, .plan = &plan};
    observer_judge(&w, 0);
    observer_judge(&w, 60 * SECOND_US);
    assert_int_equal(t.verdict, VERDICT_NOT_MEASURED);
}

static void a_guard_that_fails_after_the_plan_holds_the_fault_back(void **)
{
    plan_ok("{fault: process.kill, on: leader}");
    struct observer w = {.trial = &t, .plan = &plan, .view = now};
    assert_null(observer_obstacle(&w, 0));
    nodes[2].state = VIEW_AWAY;
    assert_non_null(strstr(observer_obstacle(&w, 0), "the guard healthy now fails"));
    t.during_us = 1; /* An earlier step may have taken the node. */
    assert_null(observer_obstacle(&w, 0));
    w.view.schedulers[2].unsafe = true;
    assert_string_equal(observer_obstacle(&w, 0), "the guard schedulers_left now fails: 1 of 3");
    w.view.schedulers[2].unsafe = w.view.schedulers[2].connected = false;
    assert_string_equal(observer_obstacle(&w, 0), "the guard schedulers_left now fails: 1 of 3");
    e.guards.majority = false;
    assert_null(observer_obstacle(&w, 0));
}

static void a_target_that_is_already_away_gets_no_fault(void **)
{
    plan_ok("{fault: process.kill, on: [follower, node:n1]}");
    struct observer w = {.trial = &t, .plan = &plan, .view = now};
    nodes[0].state = VIEW_LOST;
    assert_string_equal(observer_obstacle(&w, 0), "agent/n1 is already out of service");
    w.view.schedulers[1].connected = false;
    assert_string_equal(observer_obstacle(&w, 0), "scheduler/s2 is already out of service");
}

/* ---- Sandboxes ---- */

static struct trial_sandbox *sandbox_open(const char *id, const char *function, const char *node)
{
    struct pair fields[] = {{.key = "invocation", .value = id},
                            {.key = "function", .value = function},
                            {.key = "node", .value = node},
                            {.key = "state", .value = "running"},
                            {.key = "own", .value = strncmp(id, "own", 3) == 0 ? "true" : "false"}};
    struct trial_sandbox *box;
    sandboxes_row_take(&t, &(struct record){.fields = fields, .fields_count = 5});
    HASH_FIND_STR(t.sandboxes, id, box);
    return box;
}

static const char *targets_chosen_again(void)
{
    t.steps[0].targets_count = 0;
    assert_true(status_is_ok(targets_resolve(&t, &plan, "probe", &msg)));
    return targets_of(0);
}

static void the_choice_avoids_nodes_and_zones_with_sandboxes(void **)
{
    plan_ok("{fault: node.lost, on: {nodes: 1}, for: 5s}");
    sandbox_open("v1", "desk", "n2");
    assert_string_equal(targets_chosen_again(), "agent/n1");

    struct trial_instance instances[] = {{.function = "web", .node = "n3"},
                                         {.function = "web", .node = "n3"},
                                         {.function = "web", .node = "n1"}};
    plan_ok("{fault: zone.lost, on: {label: {zone: a}}, for: 5s}");
    e.steps[0].on.function = "web";
    e.steps[0].on.label_value = nullptr;
    t.instances = instances;
    t.instances_count = 3;
    assert_string_equal(targets_chosen_again(), "agent/n2, agent/n3");
    sandbox_open("v1", "desk", "n2");
    assert_string_equal(targets_chosen_again(), "agent/n1");
    t.instances_count = 2; /* Another zone would prove nothing about the function. */
    assert_string_equal(targets_chosen_again(), "agent/n2, agent/n3");
    t.instances = nullptr;
}

static void the_guard_refuses_each_fault_that_can_end_a_sandbox(void **)
{
    static const struct {
        const char *step;
        bool refused;
    } cases[] = {
        {"{fault: node.lost, on: 'node:n2', for: 5s}", true},
        {"{fault: node.lost, on: 'node:n1', for: 5s}", false},
        {"{fault: process.kill, on: 'node:n2'}", true},
        {"{fault: process.pause, on: 'node:n2', for: 5s}", true},
        {"{fault: net.cut, on: 'node:n2', for: 5s}", true},
        {"{fault: net.cut, on: 'node:n2', from: [web, 'scheduler:s1'], for: 5s}", true},
        {"{fault: net.cut, on: 'node:n2', from: [web, agents], for: 5s}", false},
        {"{fault: net.slow, on: 'node:n2', delay: 5s, for: 5s}", true},
        {"{fault: net.slow, on: 'node:n2', delay: 200ms, for: 5s}", false},
        {"{fault: zone.lost, on: {label: {zone: a}}, for: 5s}", true},
        {"{fault: zone.lost, on: {label: {zone: ab}, scheduler: s1}, for: 5s}", false},
        {"{fault: zone.lost, on: {label: {zone: ab}, scheduler: [s1, s2]}, for: 5s}", true},
        {"{fault: net.cut, on: leader, from: agents, for: 5s}", true},
        {"{fault: net.cut, on: leader, from: 'node:n2', for: 5s}", true},
        {"{fault: net.cut, on: leader, from: 'node:n1', for: 5s}", false},
        {"{fault: net.cut, on: leader, for: 5s}", false},
        {"{fault: net.cut, on: schedulers, from: schedulers, for: 5s}", false},
        {"{fault: process.pause, on: schedulers, for: 30s}", false},
        {"{fault: node.drain, on: 'node:n2', for: 5s}", false},
        {"{fault: disk.full, on: leader, for: 5s}", false},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        plan_ok(cases[i].step);
        const struct trial_sandbox *box = sandbox_open("v1", "lab/desk", "n2");
        sandboxes_guard(&t, &plan, nullptr);
        const bool refused = t.guards_count == 1 && !t.guards[0].ok;
        if (refused != cases[i].refused || box->is_planned != refused) {
            fail_msg("%s", cases[i].step);
        }
        assert_true(t.guards_count == 0 || strstr(t.guards[0].value, "lab/desk") == nullptr);
    }
    plan_ok("{fault: net.cut, on: leader, for: 5s}");
    plan.schedulers_count = 1; /* The only scheduler goes on leading. */
    assert_true(sandboxes_step_endangers(&t.steps[0], &plan, "n2"));
}

static void the_sandboxes_of_a_check_do_not_hold_the_fault_back(void **)
{
    plan_ok("{fault: node.lost, on: 'node:n2', for: 5s}");
    assert_true(status_is_ok(exercise_check_add(&e, "a", "skep exec desk -- true", &msg)));
    assert_false(sandbox_open("own-before-the-plan", "desk", "n1")->is_excepted);
    t.sandboxes_are_watched = true;
    sandbox_open("own-of-the-check", "desk", "n2");
    assert_null(sandboxes_obstacle(&t, &plan, 0));
    sandbox_open("own-shell", "tools", "n2");
    sandbox_open("of-a-colleague", "desk", "n2");
    assert_non_null(strstr(sandboxes_obstacle(&t, &plan, 0), "can end 2 sandboxes on n2"));
}

static void the_unknown_fate_of_an_excepted_sandbox_decides_nothing(void **)
{
    plan_ok("{fault: node.lost, on: 'node:n2', for: 5s}");
    sandbox_open("v1", "desk", "n2")->is_excepted = true;
    sandboxes_hit(&t, &plan, 0);
    t.sandboxes_are_stale = true;
    sandboxes_finish(&t, &now);
    assert_int_equal(t.notes_count, 1);
    assert_int_equal(t.verdict, VERDICT_NONE);
}

static void except_lets_the_sandboxes_of_a_function_or_one_sandbox_end(void **)
{
    static char names[] = "desk,v-00000000000000000000000001", in[] = "lab";
    plan_ok("{fault: node.lost, on: 'node:n2', for: 5s}");
    assert_true(
        status_is_ok(exercise_adjust(&e, &(struct options){.except = names, .in = in}, &msg)));
    sandbox_open("v1", "lab/desk", "n2");
    sandbox_open("v-00000000000000000000000001", "lab/tools", "n2");
    sandboxes_guard(&t, &plan, nullptr);
    assert_true(t.guards[0].ok);
    assert_string_equal(t.guards[0].value, "--except lets 2 sandboxes end");
    sandboxes_guard(&t, &plan, "denied");
    assert_false(t.guards[1].ok);
}

static void a_sandbox_that_opens_after_the_plan_holds_the_fault_back(void **)
{
    plan_ok("{fault: node.lost, on: 'node:n2', for: 5s}");
    struct observer w = {.trial = &t, .plan = &plan, .view = now};
    assert_null(observer_obstacle(&w, 0));
    struct trial_sandbox *box = sandbox_open("v1", "desk", "n2");
    assert_non_null(strstr(observer_obstacle(&w, 0), "can end 1 sandbox on n2"));
    sandboxes_end_take(&t, box, STATUS_CANCELED);
    assert_null(observer_obstacle(&w, 0));
    t.sandboxes_are_stale = true;
    assert_non_null(strstr(observer_obstacle(&w, 0), "cannot list them"));
}

/* Judges a run without other findings, in which a sandbox on that node has ended so. */
static void judged(const char *node, bool is_excepted, enum status_code code)
{
    plan_ok("{fault: node.lost, on: 'node:n2', for: 5s}");
    struct trial_sandbox *box = sandbox_open("v1", "desk", node);
    box->is_excepted = is_excepted;
    t.during_us = 1;
    t.steps[0].ordered = t.steps[0].took_effect = true;
    trial_measured(&t, CRITERION_LOST, 0);
    sandboxes_hit(&t, &plan, 0);
    sandboxes_end_take(&t, box, code);
    verdict_judge(&t);
}

static void a_sandbox_that_ends_fails_the_run_unless_it_was_excepted(void **)
{
    judged("n1", false, STATUS_CANCELED);
    assert_int_equal(t.verdict, VERDICT_PASSED);
    assert_string_equal(t.why, "");
    judged("n2", true, STATUS_UNKNOWN);
    assert_int_equal(t.verdict, VERDICT_PASSED);
    assert_string_equal(t.why, "1 sandbox ended");
    judged("n1", false, STATUS_UNKNOWN);
    assert_int_equal(t.verdict, VERDICT_FAILED);
    assert_string_equal(t.why, "1 sandbox ended");
    judged("n2", false, STATUS_NOT_FOUND);
    assert_int_equal(verdict_of_platform(&t), VERDICT_FAILED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(selectors_choose_their_targets, teardown),
        cmocka_unit_test_teardown(a_fault_aims_at_the_named_function_then_the_checked_then_traffic,
                                  teardown),
        cmocka_unit_test(a_command_names_a_function_at_any_gateway),
        cmocka_unit_test(a_command_names_a_function_by_a_word_or_its_host),
        cmocka_unit_test_teardown(steps_without_a_wait_add_up, teardown),
        cmocka_unit_test_teardown(a_target_that_confirms_and_does_nothing_is_no_evidence, teardown),
        cmocka_unit_test_teardown(a_killed_leader_needs_another_term, teardown),
        cmocka_unit_test_teardown(a_lost_quorum_shows_as_a_missing_leader, teardown),
        cmocka_unit_test_teardown(every_node_of_a_zone_must_be_out_of_service, teardown),
        cmocka_unit_test_teardown(a_slow_disk_shows_in_the_latency_or_in_the_log, teardown),
        cmocka_unit_test_teardown(only_damage_beyond_the_targets_aborts, teardown),
        cmocka_unit_test_teardown(too_many_leaders_abort, teardown),
        cmocka_unit_test_teardown(a_conductor_that_is_cut_off_measures_nothing, teardown),
        cmocka_unit_test_teardown(a_guard_that_fails_after_the_plan_holds_the_fault_back, teardown),
        cmocka_unit_test_teardown(a_target_that_is_already_away_gets_no_fault, teardown),
        cmocka_unit_test_teardown(the_choice_avoids_nodes_and_zones_with_sandboxes, teardown),
        cmocka_unit_test_teardown(the_guard_refuses_each_fault_that_can_end_a_sandbox, teardown),
        cmocka_unit_test_teardown(the_sandboxes_of_a_check_do_not_hold_the_fault_back, teardown),
        cmocka_unit_test_teardown(the_unknown_fate_of_an_excepted_sandbox_decides_nothing,
                                  teardown),
        cmocka_unit_test_teardown(except_lets_the_sandboxes_of_a_function_or_one_sandbox_end,
                                  teardown),
        cmocka_unit_test_teardown(a_sandbox_that_opens_after_the_plan_holds_the_fault_back,
                                  teardown),
        cmocka_unit_test_teardown(a_sandbox_that_ends_fails_the_run_unless_it_was_excepted,
                                  teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
