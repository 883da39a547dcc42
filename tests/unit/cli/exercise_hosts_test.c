/* Exercises of gateways and hosts: which daemons are a host, which the run takes, when it is
 * refused, and what it makes of the URLs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/exercise/evidence.h"
#include "cli/exercise/exercise_source.h"
#include "cli/exercise/hosts.h"
#include "cli/exercise/observer.h"
#include "cli/exercise/sandboxes.h"
#include "cli/exercise/targets.h"
#include "cli/exercise/urls.h"

#include <stdio.h>
#include <string.h>

enum { COUNT = 3, SECOND_US = 1000000 };

#define HOST_LOST "{fault: host.lost, on: host, for: 5s}"
#define GATEWAY_LOST "{fault: gateway.lost, on: gateway, for: 5s}"

static struct exercise e;
static struct exercise_trial t;
static struct errmsg msg;
static struct view v;
static struct view_node nodes[COUNT];

static int teardown(void **)
{
    trial_close(&t);
    exercise_close(&e);
    t = (struct exercise_trial){.exercise = nullptr};
    e = (struct exercise){.steps_count = 0};
    return 0;
}

/* The machines a, b and c have the schedulers sK and the nodes nK. a and b have the gateways ga at
 * 10.0.0.1 and gb at 10.0.0.2. s3 leads. */
static void cluster_make(const char *step, const char *invitations)
{
    char text[256];
    (void)teardown(nullptr);
    (void)snprintf(text, sizeof text, "exercise: a\ncriteria: {rto: 10s}\nsteps: [%s]\n", step);
    assert_true(status_is_ok(exercise_parse(&e, "f", bytes_of(text, strlen(text)), &msg)));
    trial_init(&t, &e);
    v = (struct view){.health = HEALTH_GOOD,
                      .schedulers_count = COUNT,
                      .leader = {"s3"},
                      .gateways = {{{"ga"}, true}, {{"gb"}, true}},
                      .gateways_count = 2,
                      .nodes_known = true,
                      .nodes = nodes,
                      .nodes_count = COUNT};
    hosts_add(&t, "gateway/gb", "b");
    hosts_add(&t, "gateway/ga", "a");
    for (int i = 0; i < COUNT; i++) {
        const char machine[] = {(char)('a' + i), '\0'};
        v.schedulers[i] = (struct view_scheduler){
            .name = {{'s', (char)('1' + i)}}, .voter = true, .answered = true, .connected = true};
        nodes[i] = (struct view_node){.name = {{'n', (char)('1' + i)}}};
        hosts_add(&t, trial_text(&t, "agent/n%d", i + 1), machine);
        hosts_add(&t, trial_text(&t, "scheduler/s%d", i + 1), machine);
    }
    hosts_group(&t);
    (void)urls_add(&t, URL_OF_GATEWAY, "https://10.0.0.1:8443", "ga");
    (void)urls_add(&t, URL_OF_GATEWAY, "https://10.0.0.2:8443", "gb");
    (void)urls_add(&t, URL_OF_INVITATIONS, invitations, "");
}

static const char *resolved(void)
{
    return status_is_ok(targets_resolve(&t, &v, "probe", &msg))
               ? targets_text(&t, t.steps[0].targets, t.steps[0].targets_count)
               : msg.text;
}

static void holding_add(const char *machine, const char *kind)
{
    struct pair fields[] = {{"machine", machine, 0},
                            {"kind", kind, 0},
                            {"what", "the thing", 0},
                            {"remedy", "move it", 0}};
    hosts_holding_add(&t, &(struct record){fields, 4});
}

static void a_host_is_the_daemons_of_a_machine(void **)
{
    cluster_make("{fault: host.lost, on: 'host:ga', for: 5s}", "https://10.0.0.2:8443");
    assert_string_equal(resolved(), "scheduler/s1, agent/n1, gateway/ga");
    cluster_make("{fault: process.kill, on: {host: n3, gateway: ga}}", "https://10.0.0.2:8443");
    assert_string_equal(resolved(), "scheduler/s3, agent/n3, gateway/ga");
    cluster_make(HOST_LOST, "https://10.0.0.2:8443");
    char name[] = "box";
    assert_true(status_is_ok(exercise_adjust(&e, &(struct options){.host = name}, &msg)));
    assert_string_equal(resolved(), "f:3: no connected scheduler, node or gateway is named box");
}

static void names_group_the_daemons_that_name_no_machine(void **)
{
    trial_init(&t, &e);
    hosts_add(&t, "agent/box", "");
    hosts_add(&t, "agent/far", "");
    hosts_add(&t, "scheduler/box", "a");
    hosts_add(&t, "gateway/web", "a");
    hosts_group(&t);
    assert_ptr_equal(t.daemons[1].host, hosts_find(&t, "web"));
    assert_string_equal(hosts_find(&t, "web"), "box");
    assert_string_equal(hosts_find(&t, "far"), "far");
}

static void numbers_group_the_daemons_of_skep_dev(void **)
{
    trial_init(&t, &e);
    t.cluster = "dev";
    const char *const targets[] = {"scheduler/s1", "agent/n1", "agent/n11", "gateway/w1"};
    for (size_t i = 0; i < countof(targets); i++) {
        hosts_add(&t, targets[i], "a");
    }
    hosts_group(&t);
    assert_string_equal(hosts_find(&t, "w1"), "s1");
    assert_string_equal(hosts_find(&t, "n1"), "s1");
    assert_string_equal(hosts_find(&t, "n11"), "n11");
}

static void the_choice_follows_the_url_of_invitations(void **)
{
    cluster_make(GATEWAY_LOST, "https://10.0.0.2:8443");
    assert_string_equal(resolved(), "gateway/gb");
    cluster_make(HOST_LOST, "https://10.0.0.2:8443");
    assert_string_equal(resolved(), "scheduler/s2, agent/n2, gateway/gb");
    cluster_make(HOST_LOST, "https://10.0.0.9");
    assert_string_equal(resolved(), "scheduler/s1, agent/n1, gateway/ga");
}

static void a_host_with_the_only_copy_of_data_is_chosen_and_refused(void **)
{
    cluster_make(HOST_LOST, "https://10.0.0.2:8443");
    holding_add("s3", "backups");
    holding_add("n3", "gpus");
    assert_string_equal(resolved(), "scheduler/s3, agent/n3");
    hosts_guard(&t, &v);
    assert_false(t.guards[0].ok);
    assert_string_equal(t.guards[0].value, "only s3 has the thing: move it");
    assert_int_equal(t.notes_count, 1);
}

static void the_last_gateway_is_never_lost(void **)
{
    cluster_make(GATEWAY_LOST, "https://10.0.0.1:8443");
    holding_add("s1", "shared_volumes");
    (void)resolved();
    hosts_guard(&t, &v);
    assert_true(t.guards[0].ok);
    v.gateways[1].is_ready = false;
    hosts_guard(&t, &v);
    assert_non_null(strstr(t.guards[1].value, "without gateway/ga, the cluster has no gateway;"));
    const struct observer o = {.trial = &t, .plan = &v, .view = v};
    assert_non_null(strstr(observer_obstacle(&o, 0), "no other gateway"));
}

static bool took_effect(void)
{
    struct evidence evidence;
    evidence_init(&evidence, &t, 0, &v);
    for (uint64_t i = 1; i <= 3; i++) {
        evidence_observe(&evidence, &v, evidence.since_us + i * SECOND_US);
    }
    evidence_judge(&evidence, &(struct traffic){.failed = 0});
    return t.steps[0].took_effect;
}

static void every_daemon_of_the_host_must_be_seen_away(void **)
{
    cluster_make(HOST_LOST, "https://10.0.0.1:8443");
    (void)resolved();
    v.schedulers[0].connected = false;
    nodes[0].state = VIEW_AWAY;
    assert_false(took_effect());
    assert_string_equal(t.steps[0].evidence, "gateway/ga stayed in service");
    v.gateways[0].is_ready = false;
    assert_true(took_effect());
}

static void only_a_lost_host_ends_sandboxes(void **)
{
    cluster_make(HOST_LOST, "https://10.0.0.1:8443");
    (void)resolved();
    assert_true(sandboxes_step_endangers(&t.steps[0], &v, "n1"));
    assert_false(sandboxes_step_endangers(&t.steps[0], &v, "n2"));
    cluster_make(GATEWAY_LOST, "https://10.0.0.1:8443");
    (void)resolved();
    assert_false(sandboxes_step_endangers(&t.steps[0], &v, "n1"));
}

static void a_check_is_hit_if_its_url_can_lead_to_the_gateway(void **)
{
    cluster_make(GATEWAY_LOST, "https://10.0.0.1:8443");
    (void)resolved();
    assert_int_equal(urls_command_steps(&t, "curl 'https://10.0.0.1:8501/a'"), 1);
    assert_int_equal(urls_command_steps(&t, "./buy.sh # https://10.0.0.9"), 1);
    assert_int_equal(urls_command_steps(&t, "curl https://10.0.0.2:8501/"), 0);
    assert_int_equal(urls_command_steps(&t, "skep call http --data 1"), 0);
}

/* Judges the URL of invitations, which was down for that long. */
static const struct subject *judged(const char *step, const char *url, uint64_t outage_s)
{
    cluster_make(step, url);
    (void)resolved();
    const struct trial_url *u = urls_find(&t, URL_OF_INVITATIONS);
    struct subject *s = url_subject_add(&t, u);
    s->served = s->hit;
    s->outage.us = outage_s * SECOND_US;
    url_subject_explain(&t, u, s);
    return s;
}

static void a_url_that_was_not_served_gets_its_remedy(void **)
{
    const struct subject *s = judged(HOST_LOST, "https://10.0.0.1:8443", 11);
    assert_int_equal(subject_verdict(s), VERDICT_FAILED);
    assert_non_null(strstr(s->remedy, "only to the gateway ga; give browsers one name"));
    assert_non_null(strstr(judged(HOST_LOST, "https://10.0.0.9", 11)->remedy, "a proxy should"));
    s = judged(HOST_LOST, "https://10.0.0.9", 10);
    assert_int_equal(subject_verdict(s), VERDICT_PASSED);
    assert_null(s->remedy);
}

static void a_proxy_on_the_lost_host_proves_nothing(void **)
{
    assert_non_null(strstr(subject_doubt(judged(HOST_LOST, "https://10.0.0.2", 0)), "its proxy"));
    assert_int_equal(subject_verdict(judged(GATEWAY_LOST, "https://10.0.0.2", 0)), VERDICT_PASSED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_host_is_the_daemons_of_a_machine, teardown),
        cmocka_unit_test_teardown(names_group_the_daemons_that_name_no_machine, teardown),
        cmocka_unit_test_teardown(numbers_group_the_daemons_of_skep_dev, teardown),
        cmocka_unit_test_teardown(the_choice_follows_the_url_of_invitations, teardown),
        cmocka_unit_test_teardown(a_host_with_the_only_copy_of_data_is_chosen_and_refused,
                                  teardown),
        cmocka_unit_test_teardown(the_last_gateway_is_never_lost, teardown),
        cmocka_unit_test_teardown(every_daemon_of_the_host_must_be_seen_away, teardown),
        cmocka_unit_test_teardown(only_a_lost_host_ends_sandboxes, teardown),
        cmocka_unit_test_teardown(a_check_is_hit_if_its_url_can_lead_to_the_gateway, teardown),
        cmocka_unit_test_teardown(a_url_that_was_not_served_gets_its_remedy, teardown),
        cmocka_unit_test_teardown(a_proxy_on_the_lost_host_proves_nothing, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
