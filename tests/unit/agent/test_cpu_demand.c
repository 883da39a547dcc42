/* Which starts count as asleep, and so return their turn. A directory stands in for /proc. */
#include "agent/instance/cpu_demand.h"
#include "tests/unit/config/folder.h"

enum { SUPERVISOR = 10, SENTRY = 11, INIT = 12, RUNNER = 13, CHILD = 14, PAST_US = 100000 };

struct fixture {
    struct folder proc;
    struct cpu_demand before;
};

static void process_put(const struct folder *proc, int pid, char state, unsigned waited_ms,
                        const char *children)
{
    char name[64], text[64];
    (void)snprintf(name, sizeof name, "%d", pid);
    if (!file_is(proc, name)) {
        folder_put(proc, name);
        (void)snprintf(name, sizeof name, "%d/task", pid);
        folder_put(proc, name);
        (void)snprintf(name, sizeof name, "%d/task/%d", pid, pid);
        folder_put(proc, name);
    }
    (void)snprintf(name, sizeof name, "%d/task/%d/stat", pid, pid);
    (void)snprintf(text, sizeof text, "%d (a) R (b) %c 1 1\n", pid, state);
    text_put(proc, name, text);
    (void)snprintf(name, sizeof name, "%d/task/%d/schedstat", pid, pid);
    (void)snprintf(text, sizeof text, "5000000 %u000000 7\n", waited_ms);
    text_put(proc, name, text);
    (void)snprintf(name, sizeof name, "%d/task/%d/children", pid, pid);
    text_put(proc, name, children);
}

static int setup(void **state)
{
    static struct fixture x;
    folder_open(&x.proc);
    process_put(&x.proc, SUPERVISOR, 'S', 0, "11 12 ");
    process_put(&x.proc, SENTRY, 'S', 0, "");
    process_put(&x.proc, INIT, 'S', 0, "13 ");
    process_put(&x.proc, RUNNER, 'S', 0, "14 ");
    process_put(&x.proc, CHILD, 'S', 0, "");
    *state = &x;
    return cpu_demand_read(x.proc.path, SUPERVISOR, RUNNER, &x.before) ? 0 : 1;
}

static int teardown(void **state)
{
    struct fixture *x = *state;
    folder_close(&x->proc);
    return 0;
}

static bool is_asleep(const struct fixture *x)
{
    struct cpu_demand now;
    assert_true(cpu_demand_read(x->proc.path, SUPERVISOR, RUNNER, &now));
    return cpu_demand_is_asleep(x->before, now, PAST_US);
}

static void a_cell_sleeps_below_a_quarter_of_the_time(void **state)
{
    const struct fixture *x = *state;
    assert_true(is_asleep(x));
    process_put(&x->proc, RUNNER, 'S', 24, "14 ");
    assert_true(is_asleep(x));
    process_put(&x->proc, SENTRY, 'S', 1, "");
    assert_false(is_asleep(x));
}

static void a_runner_that_gets_no_cpu_is_awake(void **state)
{
    const struct fixture *x = *state;
    process_put(&x->proc, RUNNER, 'R', 0, "14 ");
    assert_false(is_asleep(x));
}

static void a_runner_is_awake_while_its_sentry_gets_no_cpu(void **state)
{
    const struct fixture *x = *state;
    process_put(&x->proc, SENTRY, 'R', 0, "");
    assert_false(is_asleep(x));
}

static void a_runner_is_awake_while_its_child_works_or_ends(void **state)
{
    const struct fixture *x = *state;
    process_put(&x->proc, CHILD, 'S', 90, "");
    assert_false(is_asleep(x));
    process_put(&x->proc, RUNNER, 'S', 0, "");
    assert_false(is_asleep(x));
}

static void an_unknown_runner_has_no_reading(void **state)
{
    const struct fixture *x = *state;
    struct cpu_demand demand;
    assert_false(cpu_demand_read(x->proc.path, SUPERVISOR, CHILD + 1, &demand));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_cell_sleeps_below_a_quarter_of_the_time, setup, teardown),
        cmocka_unit_test_setup_teardown(a_runner_that_gets_no_cpu_is_awake, setup, teardown),
        cmocka_unit_test_setup_teardown(a_runner_is_awake_while_its_sentry_gets_no_cpu, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_runner_is_awake_while_its_child_works_or_ends, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_unknown_runner_has_no_reading, setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
