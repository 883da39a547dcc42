#include "tests/unit/scheduler/move_kit.h"

const struct instance *first(const char *name)
{
    return function_state_find(w->core, name)->instances;
}

void pass_a_minute(void)
{
    for (int ms = 0; ms < 60000; ms += SETTLE_MS) {
        settle();
    }
}

void pass_minutes(int count)
{
    for (int k = 0; k < count; k++) {
        pass_a_minute();
    }
}

void child_runs_after_a_move_of(const char *name)
{
    assert_non_null(running("child"));
    assert_false(said("deadlock"));
    assert_int_equal(instances(name), 1);
    assert_string_equal(first(name)->node->name, "n1");
}
