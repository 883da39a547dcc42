/* How many restored instances wait for which function. Making and taking them is the test's. */
#include "agent/warm/standbys.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { REVISIONS = 2 };

struct instance_table {
    size_t waiting[REVISIONS];
    unsigned looks; /* at the memory that is left: one each time that standbys are made, or more */
};

static size_t *waiting(struct instance_table *t, const struct digest *revision)
{
    assert_true(revision->v[0] < REVISIONS);
    return &t->waiting[revision->v[0]];
}

size_t instance_table_standbys(const struct instance_table *t, const struct digest *revision)
{
    return revision == nullptr ? t->waiting[0] + t->waiting[1] : t->waiting[revision->v[0]];
}

struct status instance_table_start_standby(struct instance_table *t, const struct start *s,
                                           const struct cell_restore *, struct errmsg *)
{
    ++*waiting(t, &s->revision);
    return status_ok();
}

bool instance_table_take_standby(struct instance_table *t, const struct start *s)
{
    size_t *count = waiting(t, &s->revision);
    bool has = *count > 0;
    *count -= has;
    return has;
}

void instance_table_end_standbys(struct instance_table *t, const struct digest *revision)
{
    *waiting(t, revision) = 0;
}

struct snapshots {
    bool is_missing;
};

bool snapshots_share(struct snapshots *t, const struct digest *, struct cell_restore *files)
{
    *files = (struct cell_restore){-1, -1};
    return !t->is_missing;
}

static uint64_t memory_left(void *data)
{
    struct instance_table *t = data;
    t->looks++;
    return UINT64_MAX;
}

struct fixture {
    uv_loop_t loop;
    struct instance_table instances;
    struct snapshots snapshots;
    struct standbys *standbys;
    struct function_spec spec;
    struct start starts[REVISIONS];
    size_t waiting_at_marker;
    bool closed;
};

static int setup(void **state)
{
    static struct fixture f;
    f = (struct fixture){.spec = {.name = "f", .image = ""}};
    for (unsigned i = 0; i < REVISIONS; i++) {
        f.starts[i] = (struct start){.revision = {{(uint8_t)i}}, .spec = &f.spec};
    }
    assert_int_equal(uv_loop_init(&f.loop), 0);
    const struct standbys_config config = {.loop = &f.loop,
                                           .instances = &f.instances,
                                           .snapshots = &f.snapshots,
                                           .each_max = 1,
                                           .data = &f.instances,
                                           .memory_left = memory_left};
    assert_true(status_is_ok(standbys_open(&f.standbys, &config)));
    *state = &f;
    return 0;
}

static void on_closed(void *data)
{
    bool *closed = data;
    *closed = true;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    standbys_close(f->standbys, on_closed, &f->closed);
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
    assert_true(f->closed);
    assert_int_equal(f->instances.waiting[0] + f->instances.waiting[1], 0);
    return uv_loop_close(&f->loop);
}

/* Until it has looked what is to be made, and found one or nothing. */
static void look(struct fixture *f)
{
    unsigned before = f->instances.looks;
    while (f->instances.looks == before) {
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
}

/* An instance may take its time until it is ready; others start meanwhile. */
static void one_that_was_taken_is_not_lost(void **state)
{
    struct fixture *f = *state;
    const struct start *slow = &f->starts[0];
    const struct start *other = &f->starts[1];
    assert_false(standbys_take(f->standbys, slow));
    standbys_started(f->standbys, slow, true);
    look(f);
    assert_int_equal(f->instances.waiting[0], 1);
    assert_true(standbys_take(f->standbys, slow));
    standbys_started(f->standbys, other, true);
    look(f);
    look(f);
    assert_int_equal(f->instances.waiting[0], 1);
    standbys_started(f->standbys, slow, false);
    assert_true(standbys_take(f->standbys, slow));
}

/* One that does not last is not made again at once. */
static void one_that_ended_is_lost(void **state)
{
    struct fixture *f = *state;
    standbys_started(f->standbys, &f->starts[0], true);
    look(f);
    assert_int_equal(f->instances.waiting[0], 1);
    f->instances.waiting[0] = 0;
    standbys_started(f->standbys, &f->starts[1], true);
    look(f);
    look(f);
    assert_int_equal(f->instances.waiting[1], 1);
    assert_int_equal(f->instances.waiting[0], 0);
}

static void on_marker(uv_timer_t *timer)
{
    struct fixture *f = timer->data;
    f->waiting_at_marker = f->instances.waiting[0];
    uv_close((uv_handle_t *)timer, nullptr);
    uv_stop(&f->loop);
}

/* Timers run in the order in which they are due, however slow the machine is. */
static void a_new_snapshot_gets_a_standby_before_the_periodic_check(void **state)
{
    struct fixture *f = *state;
    static uv_timer_t marker;
    f->snapshots.is_missing = true;
    standbys_started(f->standbys, &f->starts[0], false);
    look(f);
    assert_int_equal(f->instances.waiting[0], 0);
    f->snapshots.is_missing = false;
    standbys_look(f->standbys);
    marker.data = f;
    assert_int_equal(uv_timer_init(&f->loop, &marker), 0);
    assert_int_equal(uv_timer_start(&marker, on_marker, STANDBY_DELAY_MS + 1, 0), 0);
    (void)uv_run(&f->loop, UV_RUN_DEFAULT);
    assert_int_equal(f->waiting_at_marker, 1);
}

static void keep(struct fixture *f, uint64_t from_ms, uint64_t to_ms)
{
    struct keep_window window = {from_ms, to_ms};
    standbys_keep(f->standbys, &(struct snapshot_keep){.standby = &window, .standby_count = 1});
    look(f);
}

static void a_plan_decides_until_the_next_start(void **state)
{
    enum { HOUR_MS = 3600 * 1000 };
    struct fixture *f = *state;
    standbys_started(f->standbys, &f->starts[0], true);
    look(f);
    keep(f, HOUR_MS, 2 * HOUR_MS);
    assert_int_equal(f->instances.waiting[0], 0);
    keep(f, 0, HOUR_MS);
    assert_int_equal(f->instances.waiting[0], 1);
    keep(f, HOUR_MS, 2 * HOUR_MS);
    standbys_started(f->standbys, &f->starts[0], true);
    look(f);
    assert_int_equal(f->instances.waiting[0], 1);
    keep(f, 0, 0);
    assert_int_equal(f->instances.waiting[0], 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(one_that_was_taken_is_not_lost, setup, teardown),
        cmocka_unit_test_setup_teardown(one_that_ended_is_lost, setup, teardown),
        cmocka_unit_test_setup_teardown(a_new_snapshot_gets_a_standby_before_the_periodic_check,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_plan_decides_until_the_next_start, setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
