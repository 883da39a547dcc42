/* Invocations whose spawner waits for them as for a call, and errors that are not the
 * instance's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/instance_health.h"
#include "tests/unit/scheduler/durable_kit.h"

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)

static int setup(void **state)
{
    const int rc = world_setup_led(state);
    struct world *w = *state;
    w->spec.idle_ms = 600000;
    return rc;
}

static void spawn_once(struct world *w)
{
    user_spawn(w, 1, 7, &(struct spawn){.once = true, .key = "own"});
    world_commit(w);
}

static const struct job *job_n(struct world *w, unsigned n)
{
    return jobs_find(&core_catalog(w->core)->jobs, invocation_n(w, n));
}

static void attempt_end(struct world *w, unsigned invocation, enum status_code code)
{
    agent_durable_result(w, 1, invocation, 1, 1, code, "the cause");
    world_commit(w);
    forget_lines(w);
}

static void forget_as(struct world *w, uint64_t user, unsigned invocation)
{
    char id[ID_STRING_BYTES];
    struct pair forget = {.key = "forget", .value = "yes"};
    id_format(invocation_n(w, invocation), INVOCATION_PREFIX, id);
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .request = 9,
        .admin = {.action = "invocation.release", .name = id, .args = &forget, .args_count = 1}};
    forget_lines(w);
    core_receive(w->core, w->now, user, &m);
    world_commit(w);
    core_check(w->core);
}

static void a_crash_ends_it_without_retries(void **state)
{
    struct world *w = *state;
    warm_with(w, 0);
    spawn_once(w);
    attempt_end(w, 2, STATUS_CRASHED);
    assert_int_equal(job_n(w, 2)->state, INVOCATION_DEAD);
}

static void a_crash_is_retried_with_retries(void **state)
{
    struct world *w = *state;
    warm_with(w, 1);
    spawn_once(w);
    attempt_end(w, 2, STATUS_CRASHED);
    assert_int_equal(job_n(w, 2)->state, INVOCATION_QUEUED);
}

static void a_failed_start_ends_it_and_no_other_job(void **state)
{
    struct world *w = *state;
    deploy_with(w, 0);
    spawn_once(w);
    spawn(w, 8, "other");
    world_run(w, 1100);
    agent_ended(w, 1, 1, STATUS_CRASHED, "no module");
    if (w->instances.count > 1) {
        agent_ended(w, 1, 2, STATUS_CRASHED, "no module");
    }
    world_commit(w);
    forget_lines(w);
    user_outcome(w, 1, 9, 1, 0);
    world_commit(w);
    assert_non_null(strstr(w->text, "an instance could not start: no module"));
    assert_int_equal(job_n(w, 2)->state, INVOCATION_QUEUED);
    core_check(w->core);
}

static void its_failure_raises_no_alert_and_its_spawner_forgets_it(void **state)
{
    struct world *w = *state;
    warm_with(w, 0);
    spawn_once(w);
    forget_as(w, 1, 2);
    assert_int_equal(job_n(w, 2)->state, INVOCATION_QUEUED);

    attempt_end(w, 2, STATUS_FAILED);
    world_run(w, 5000);
    user_query(w, 9, "alerts", "");
    assert_null(strstr(w->records, "dead_letters"));
    forget_as(w, 2, 2);
    assert_non_null(strstr(w->text, "only its spawner"));
    assert_int_equal(job_n(w, 2)->state, INVOCATION_DEAD);

    forget_as(w, 1, 2);
    assert_null(job_n(w, 2));
    assert_int_equal(jobs_count(&core_catalog(w->core)->jobs), 0);
}

/* Returns how many instances were replaced after calls that have all ended with the code. */
static uint64_t replacements_after(struct world *w, enum status_code code)
{
    warm_with(w, 0);
    for (unsigned n = 2; n < 2 + HEALTH_FAILURES_MAX; n++) {
        user_call(w, 1, n, "f", "bad", 0);
        agent_result(w, 1, n, 1, 1, code, "bad");
    }
    return w->core->stats.instances_unhealthy;
}

static void errors_replace_an_instance_by_default(void **state)
{
    assert_int_equal(replacements_after(*state, STATUS_FAILED), 1);
}

static void ignored_errors_replace_no_instance(void **state)
{
    struct world *w = *state;
    w->spec.ignore_errors = true;
    assert_int_equal(replacements_after(w, STATUS_FAILED), 0);
}

static void timeouts_are_not_ignored(void **state)
{
    struct world *w = *state;
    w->spec.ignore_errors = true;
    assert_int_equal(replacements_after(w, STATUS_TIMEOUT), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_crash_ends_it_without_retries),
        TEST(a_crash_is_retried_with_retries),
        TEST(a_failed_start_ends_it_and_no_other_job),
        TEST(its_failure_raises_no_alert_and_its_spawner_forgets_it),
        TEST(errors_replace_an_instance_by_default),
        TEST(ignored_errors_replace_no_instance),
        TEST(timeouts_are_not_ignored),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
