/* Ends of instances that fall into one turn of the loop with other events. */
#include "agent/instance/instance.h"
#include "tests/unit/config/folder.h"

static const struct id128 failed = {.high = 1};

struct fixture {
    struct folder f;
    char data[PATH_BYTES];
    uv_loop_t loop;
    struct instance_table *table;
    unsigned ended;
    bool closed;
};

static void on_ended(void *data, struct id128, enum status_code code, const char *message)
{
    struct fixture *x = data;
    assert_int_equal(code, STATUS_OK);
    assert_string_equal(message, "stopped before it was started");
    x->ended++;
}

static void on_closed(void *data)
{
    struct fixture *x = data;
    x->closed = true;
}

static int setup(void **state)
{
    static struct fixture x;
    struct errmsg msg = {""};
    x = (struct fixture){.ended = 0};
    folder_open(&x.f);
    assert_int_equal(uv_loop_init(&x.loop), 0);
    const struct instance_table_config config = {
        .loop = &x.loop, .data = folder_path(&x.f, ".", x.data), .node = "n"};
    const struct instance_table_events events = {.data = &x, .ended = on_ended};
    assert_true(status_is_ok(instance_table_open(&x.table, &config, &events, &msg)));
    *state = &x;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;
    instance_table_close(x->table, on_closed, x);
    assert_int_equal(uv_run(&x->loop, UV_RUN_DEFAULT), 0);
    assert_true(x->closed);
    assert_int_equal(uv_loop_close(&x->loop), 0);
    folder_close(&x->f);
    return 0;
}

/* Its restored cell is gone, and a cold one is to follow once the handles are closed. */
static struct agent_instance *failed_restore(struct fixture *x)
{
    struct errmsg msg = {""};
    struct agent_instance *i = instance_new(x->table, failed);
    assert_non_null(i);
    assert_true(status_is_ok(instance_folder_make(i->folder, true, &msg)));
    i->phase = PHASE_RUNNING;
    instance_timer_open(i);
    i->again = true;
    i->process_gone = true;
    return i;
}

/* From within a turn, at whose end handles are closed; timers come with the next one. */
static void on_turn(uv_idle_t *turn)
{
    struct fixture *x = turn->data;
    struct agent_instance *i = failed_restore(x);
    instance_settle(i);
    instance_table_stop(x->table, i->id, false);
    assert_int_equal(x->ended, 0);
    uv_close((uv_handle_t *)turn, nullptr);
}

static void a_stop_in_the_turn_of_a_failed_restore_is_told(void **state)
{
    struct fixture *x = *state;
    uv_idle_t turn = {.data = x};
    assert_int_equal(uv_idle_init(&x->loop, &turn), 0);
    assert_int_equal(uv_idle_start(&turn, on_turn), 0);
    assert_int_equal(uv_run(&x->loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(x->ended, 1);
    assert_false(instance_table_has(x->table, failed));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_stop_in_the_turn_of_a_failed_restore_is_told, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
