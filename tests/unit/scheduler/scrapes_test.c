/* Who may read the metrics of an instance's server, and where the leader sends that request. */
#include "tests/unit/scheduler/gate_world.h"

#include "common/tenant_metrics.h"
#include "scheduler/state/access_private.h"

/* i2 of a/llm is ready on n1. */
static void have_server(struct world *w)
{
    w->spec.web_metrics = "/stats";
    w->spec.scale_min = 1;
    world_deploy(w, "a/llm", 3);
    world_run(w, 100);
    assert_true(ask(w, OLGA, "metrics_targets", ""));
    expect(w, "u2 records 7 OK rows=0\n");
    agent_ready(w, 1, 2);
}

static struct message scrape_of(struct world *w, const char *function, unsigned instance)
{
    return (struct message){.type = MESSAGE_METRICS_QUERY,
                            .request = 7,
                            .metrics_query = {.function = function,
                                              .instance = instance_n(w, instance),
                                              .path = "/admin"}};
}

static bool may_scrape(struct world *w, uint64_t peer)
{
    const struct message m = scrape_of(w, "a/llm", 2);
    const bool admitted = core_admit(w->core, w->now, peer, &m);
    (void)ask(w, peer, "metrics_targets", "");
    assert_int_equal(strstr(w->records, "function=a/llm") != nullptr, admitted);
    return admitted;
}

static enum status_code target_find(struct world *w, const char *function, unsigned instance,
                                    struct scrape_target *out)
{
    const struct message m = scrape_of(w, function, instance);
    struct errmsg msg = {.text = ""};
    return core_scrape_target(w->core, w->now, &m.metrics_query, out, &msg).code;
}

static void a_viewer_of_the_function_may_scrape_it(void **state)
{
    struct world *w = *state;
    have_server(w);
    grant(w, "nobody", "viewer", "hidden");
    grant(w, "nobody", "viewer", "a/f");
    assert_false(may_scrape(w, NOBODY));
    grant(w, "nobody", "viewer", "a/llm");
    assert_true(may_scrape(w, NOBODY));
}

static void a_private_namespace_takes_a_role_within_it(void **state)
{
    struct world *w = *state;
    have_server(w);
    grant(w, "nobody", "root", "cluster");
    assert_true(may_scrape(w, NOBODY));
    ALICE_DOES(w, NAMESPACE_SET, namespace_set, .name = "a", .is_private = "yes", .gvisor = "");
    assert_false(may_scrape(w, NOBODY));
    assert_true(may_scrape(w, OLGA));
}

static void the_path_is_that_of_the_instances_own_revision(void **state)
{
    struct world *w = *state;
    struct scrape_target target;
    have_server(w);
    w->spec.web_metrics = "/new";
    world_deploy(w, "a/llm", 4);
    world_run(w, 100);
    assert_int_equal(target_find(w, "a/llm", 2, &target), STATUS_OK);
    assert_string_equal(target.path, "/stats");
    assert_int_equal(target_find(w, "a/llm", 3, &target), STATUS_UNAVAILABLE);
    assert_int_equal(target_find(w, "a/f", 2, &target), STATUS_NOT_FOUND);
    assert_int_equal(target_find(w, "hidden/f", 1, &target), STATUS_NOT_FOUND);
}

static void an_absent_agent_is_not_asked(void **state)
{
    struct world *w = *state;
    struct scrape_target target;
    have_server(w);
    agent_close(w, 1);
    assert_int_equal(target_find(w, "a/llm", 2, &target), STATUS_UNAVAILABLE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup, a_viewer_of_the_function_may_scrape_it),
        WITH(setup, a_private_namespace_takes_a_role_within_it),
        WITH(setup_report, a_private_namespace_takes_a_role_within_it),
        WITH(setup, the_path_is_that_of_the_instances_own_revision),
        WITH(setup, an_absent_agent_is_not_asked),
    };
    return cmocka_run_group_tests_name("scrapes", tests, nullptr, nullptr);
}
