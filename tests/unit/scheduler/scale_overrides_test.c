/* skep function scale, and scaling.buffer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/workload.h"

#include <string.h>

static void scale_with(struct world *w, struct pair *args, size_t count)
{
    const struct message m = {
        .type = MESSAGE_ADMIN, .request = 7, .admin = {"function.scale", "f", args, count}};
    core_receive(w->core, w->now, 1, &m);
    world_commit(w);
}

#define SCALE(w, ...)                                                                              \
    scale_with(w, (struct pair[]){__VA_ARGS__},                                                    \
               sizeof(struct pair[]){__VA_ARGS__} / sizeof(struct pair))
#define ARG(k, v) ((struct pair){.key = (k), .value = (v)})

static void said(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", text, w->text);
    }
    forget_lines(w);
}

static void shows(struct world *w, const char *text)
{
    user_query(w, 9, "function", "f");
    expect_records(w, text);
    forget_lines(w);
}

static void an_override_starts_instances_and_ends_by_itself(void **state)
{
    struct world *w = *state;
    SCALE(w, ARG("min", "2"), ARG("for", "10s"));
    said(w, "reply 7 OK");
    world_run(w, 100);
    expect(w, "a1 start i1 f\na1 start i2 f\n");
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    user_query(w, 9, "why", "f");
    expect_records(w, "skep function scale has set min 2 (manifest 0, ends in 10s)");
    forget_lines(w);
    world_run(w, 9000);
    expect(w, "");
    world_run(w, 1200);
    assert_non_null(strstr(w->text, "stop i1"));
    said(w, "stop i2");
    shows(w, "effective_min=0");
}

static void each_bound_has_its_own_end(void **state)
{
    struct world *w = *state;
    SCALE(w, ARG("max", "7"));
    SCALE(w, ARG("buffer", "2"), ARG("for", "1s"));
    shows(w, "effective_max=7 effective_buffer=2");
    world_run(w, 2100);
    shows(w, "effective_max=7 effective_buffer=0");
    SCALE(w, ARG("reset", "true"));
    shows(w, "effective_buffer=0");
    assert_null(strstr(w->records, "scale_overrides"));
}

static void overrides_outlive_deploys_and_rollbacks_and_max_wins(void **state)
{
    struct world *w = *state;
    SCALE(w, ARG("max", "1"));
    w->spec.scale_min = 3;
    world_deploy(w, "f", 2);
    shows(w, "effective_min=1 effective_max=1");
    user_admin(w, 8, "function.rollback", "f", "revision", "01");
    shows(w, "effective_min=0 effective_max=1");
    user_admin(w, 8, "function.delete", "f", nullptr, nullptr);
    world_deploy(w, "f", 3);
    shows(w, "effective_min=3");
}

static void a_new_leader_ends_an_override_from_a_raft_snapshot(void **state)
{
    struct world *w = *state;
    struct buffer bytes = {};
    SCALE(w, ARG("max", "7"), ARG("for", "5s"));
    const uint64_t digest = catalog_digest(core_catalog(w->core));
    world_snapshot(w, &bytes);
    SCALE(w, ARG("reset", "true"));
    world_follow(w, "");
    assert_int_equal(core_restore(w->core, w->now, bytes_of(bytes.data, bytes.size), nullptr).code,
                     STATUS_OK);
    buffer_close(&bytes);
    assert_int_equal(catalog_digest(core_catalog(w->core)), digest);
    world_lead(w, WORLD_TERM + 1);
    shows(w, "effective_max=7");
    world_run(w, 6100);
    assert_int_equal(catalog_function_find(core_catalog(w->core), "f")->overrides.count, 0);
}

static void a_lower_max_stops_instances_once_they_are_idle(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    user_call(w, 1, 2, "f", "", 0);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    SCALE(w, ARG("max", "1"));
    forget_lines(w);
    world_run(w, 100);
    expect(w, "");
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    world_run(w, 100);
    said(w, "stop i2 the function has more instances than scaling.max");
    user_call(w, 1, 3, "f", "", 0);
    world_run(w, 100);
    expect(w, "");
}

static void a_lower_max_holds_under_a_backlog(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 2;
    w->spec.scale_max = 2;
    w->spec.queue_max = 6;
    world_deploy(w, "f", 2);
    for (unsigned k = 1; k <= 6; k++) {
        user_call(w, 1, k, "f", "", 0);
    }
    world_run(w, 100);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    SCALE(w, ARG("max", "1"));
    forget_lines(w);
    world_run(w, 100);
    expect(w, "");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    agent_result(w, 1, 3, 1, 2, STATUS_OK, "");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    world_run(w, 100);
    said(w, "stop i1 the function has more instances than scaling.max");
}

/* One round finds both a buffer that lacks instances and a backlog that may have more. */
static void waiting_work_gets_free_capacity_before_a_buffer(void **state)
{
    struct workload *l = *state;
    struct load *f = workload_add(
        l, (struct load){.name = "f", .cpu = 250, .ms = LONG_MS, .priority = 9, .backlog = 1});
    struct load *batch = workload_add(
        l, (struct load){.name = "batch", .cpu = 250, .ms = LONG_MS, .max = 1, .backlog = 3});
    workload_run(l, 1000);
    SCALE(l->world, ARG("buffer", "2"));
    const struct command more = {
        .type = COMMAND_FUNCTION_SCALE,
        .by = "",
        .command_function_scale = {.name = "batch",
                                   .overrides =
                                       &(struct scale_override){.bound = SCALE_MAX, .value = 3},
                                   .overrides_count = 1}};
    assert_int_equal(world_apply(l->world, &more).code, STATUS_OK);
    workload_run(l, 1000);
    assert_int_equal(workload_held(l, batch), 3);
    assert_int_equal(f->starts, 1);
}

static void a_buffer_stays_while_there_is_work(void **state)
{
    struct world *w = *state;
    w->spec.scale_buffer = 2;
    world_deploy(w, "f", 2);
    world_run(w, 200);
    expect(w, "");
    user_call(w, 1, 1, "f", "", 0);
    agent_ready(w, 1, 1);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 100);
    expect(w, "a1 start i2 f\na1 start i3 f\n");
    agent_ready(w, 1, 2);
    agent_ready(w, 1, 3);
    for (unsigned k = 2; k < 10; k++) {
        user_call(w, 1, k, "f", "", 0);
        agent_result(w, 1, k, 1, 3, STATUS_OK, "");
        said(w, "call_reply");
        world_run(w, 800);
        expect(w, "");
    }
    world_run(w, 400);
    assert_non_null(strstr(w->text, "stop i1"));
    assert_non_null(strstr(w->text, "stop i2"));
    said(w, "stop i3");
}

static void a_buffer_stays_within_max_and_free_capacity(void **state)
{
    struct world *w = *state;
    have_warm(w);
    SCALE(w, ARG("buffer", "5"), ARG("max", "2"));
    user_call(w, 1, 1, "f", "", 0);
    forget_lines(w);
    world_run(w, 200);
    expect(w, "a1 start i2 f\n");
    SCALE(w, ARG("buffer", "50"), ARG("max", "50"));
    world_run(w, 200);
    for (unsigned k = 2; k <= 9; k++) {
        agent_ready(w, 1, k);
    }
    world_run(w, 200);
    said(w, "start i10 f");
    user_query(w, 9, "why", "f");
    expect_records(w, "scaling.buffer is 50, with 1 busy");
    expect_records(w, "no free capacity");
    assert_null(strstr(w->records, "no node fits"));
}

static void bad_values_are_refused(void **state)
{
    struct world *w = *state;
    static const char *const cases[][3] = {
        {"min", "1001", "min: 1001 is outside the range 0 to 1000"},
        {"max", "0", "max: 0 is outside the range 1 to 10000"},
        {"max", "10001", "INVALID max: 10001"},
        {"max", "4294967297", "too large"},
        {"buffer", "1001", "INVALID buffer: 1001"},
        {"min", "-1", "INVALID min:"},
        {"min", "1000", "would be more than max"},
        {"for", "2h", "give min, max or buffer"},
        {"for", "999ms", "for: must be from 1s to 365d"},
        {"for", "366d", "for: must be from 1s to 365d"},
        {"other", "1", "give min, max or buffer, or reset"}};
    for (size_t k = 0; k < countof(cases); k++) {
        SCALE(w, ARG(cases[k][0], cases[k][1]));
        said(w, cases[k][2]);
    }
    assert_int_equal(catalog_function_find(core_catalog(w->core), "f")->overrides.count, 0);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(an_override_starts_instances_and_ends_by_itself),
        CASE(each_bound_has_its_own_end),
        CASE(overrides_outlive_deploys_and_rollbacks_and_max_wins),
        CASE(a_new_leader_ends_an_override_from_a_raft_snapshot),
        CASE(a_lower_max_stops_instances_once_they_are_idle),
        CASE(a_lower_max_holds_under_a_backlog),
        cmocka_unit_test_setup_teardown(waiting_work_gets_free_capacity_before_a_buffer,
                                        workload_setup, workload_teardown),
        CASE(a_buffer_stays_while_there_is_work),
        CASE(a_buffer_stays_within_max_and_free_capacity),
        CASE(bad_values_are_refused),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
