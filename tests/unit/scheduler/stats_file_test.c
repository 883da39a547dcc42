/* When a scheduler writes DATA/stats. activity_test.c covers the content. */
#include "tests/unit/scheduler/activity_kit.h"

#include "scheduler/server/archive/stats_file.h"
#include "scheduler/server/base/server_internal.h"
#include "tests/unit/config/folder.h"

#define TEST(name) cmocka_unit_test_setup_teardown(name, file_setup, file_teardown)
constexpr uint64_t MORE_THAN_ANY_DISK_BYTES = UINT64_C(1) << 60;

static struct fixture {
    struct world *world;
    struct folder folder;
    struct scheduler_config config;
    struct server server;
    uv_loop_t loop;
    bool stopped;
} f;

/* The linker puts it in the place of server_now. */
__typeof__(server_now) stub_server_now __asm__("__wrap_server_now");

struct core_time stub_server_now(const struct server *)
{
    return f.world->now;
}

static int file_setup(void **state)
{
    (void)setup_latest(state);
    f = (struct fixture){.world = *state, .server = {.config = &f.config, .loop = &f.loop}};
    f.server.core = f.world->core;
    folder_open(&f.folder);
    f.config.data = f.folder.path;
    assert_int_equal(uv_loop_init(&f.loop), 0);
    assert_int_equal(stats_file_open(&f.server, nullptr).code, STATUS_OK);
    return 0;
}

static int file_teardown(void **state)
{
    stats_file_close(&f.server);
    assert_int_equal(uv_loop_close(&f.loop), 0);
    folder_close(&f.folder);
    return world_teardown(state);
}

static bool is_saved_after(uint64_t seconds)
{
    f.world->now.mono_us += seconds * 1000000;
    stats_file_tick(&f.server);
    assert_int_equal(uv_run(&f.loop, UV_RUN_DEFAULT), 0);
    return file_is(&f.folder, "stats");
}

static void on_stopped(struct server *)
{
    f.stopped = true;
}

static void it_is_written_every_two_minutes(void **)
{
    char path[PATH_BYTES];
    for (unsigned k = 0; k < 2; k++) {
        assert_false(is_saved_after(119));
        assert_true(is_saved_after(1));
        assert_int_equal(unlink(folder_path(&f.folder, "stats", path)), 0);
    }
}

static void a_low_disk_delays_the_write(void **)
{
    f.config.free_bytes_min = MORE_THAN_ANY_DISK_BYTES;
    text_put(&f.folder, "stats.new", "left by a killed scheduler");
    assert_false(is_saved_after(120));
    assert_false(file_is(&f.folder, "stats.new"));
    f.config.free_bytes_min = 0;
    assert_true(is_saved_after(120));
}

static void a_stop_on_a_low_disk_writes_nothing(void **)
{
    f.config.free_bytes_min = MORE_THAN_ANY_DISK_BYTES;
    stats_file_stop(&f.server, on_stopped);
    assert_true(f.stopped);
    assert_false(file_is(&f.folder, "stats"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(it_is_written_every_two_minutes),
        TEST(a_low_disk_delays_the_write),
        TEST(a_stop_on_a_low_disk_writes_nothing),
    };
    return cmocka_run_group_tests_name("stats_file", tests, nullptr, nullptr);
}
