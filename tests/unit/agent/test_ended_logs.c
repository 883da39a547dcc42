/* How long logs of ended instances are kept. */
#include "agent/instance/ended_log.h"
#include "agent/instance/ended_log_shares.h"
#include "agent/instance/instance_table.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>
#include <time.h>

enum { DAY_S = 24 * 3600, KEEP_DAYS = 30 };
enum { SMALL_LOGS_MAX = ENDED_LOGS_NAMESPACE_BYTES_MAX / ENDED_LOG_BYTES_MIN };

struct fixture {
    struct folder f;
    char data[PATH_BYTES];
    uv_loop_t loop;
    struct instance_table *table;
};

static int setup(void **state)
{
    static struct fixture x;
    struct errmsg msg = {""};
    x = (struct fixture){.table = nullptr};
    folder_open(&x.f);
    assert_int_equal(uv_loop_init(&x.loop), 0);
    const struct instance_table_config config = {
        .loop = &x.loop,
        .data = folder_path(&x.f, ".", x.data),
        .node = "n",
        .logs_keep_ms = UINT64_C(1000) * DAY_S * KEEP_DAYS,
    };
    assert_true(status_is_ok(
        instance_table_open(&x.table, &config, &(struct instance_table_events){.data = &x}, &msg)));
    *state = &x;
    return 0;
}

static void on_closed(void *data)
{
    struct fixture *x = data;
    x->table = nullptr;
}

static int teardown(void **state)
{
    struct fixture *x = *state;
    instance_table_close(x->table, on_closed, x);
    assert_int_equal(uv_run(&x->loop, UV_RUN_DEFAULT), 0);
    assert_null(x->table);
    assert_int_equal(uv_loop_close(&x->loop), 0);
    folder_close(&x->f);
    return 0;
}

static const char *path_of(const struct fixture *x, const char *name, char out[PATH_BYTES])
{
    char below[64];
    (void)snprintf(below, sizeof below, "ended/%s", name);
    return folder_path(&x->f, below, out);
}

/* As an instance left it that ended so many days ago. */
static void log_put(const struct fixture *x, const char *name, time_t days, bool sealed)
{
    static const struct logring_seal seal = {.key = "key", .note = "note"};
    struct logring ring;
    struct errmsg msg = {""};
    char path[PATH_BYTES];
    const struct timespec ended = {.tv_sec = time(nullptr) - days * DAY_S};
    assert_true(status_is_ok(logring_create(&ring, AT_FDCWD, path_of(x, name, path),
                                            LOGRING_BYTES_MIN, sealed ? &seal : nullptr, &msg)));
    logring_close(&ring);
    assert_int_equal(utimensat(AT_FDCWD, path, (const struct timespec[]){ended, ended}, 0), 0);
}

static bool is_there(const struct fixture *x, const char *name)
{
    char path[PATH_BYTES];
    return access(path_of(x, name, path), F_OK) == 0;
}

/* Another thread removes them. */
static void look(struct fixture *x)
{
    instance_table_tick(x->table);
    assert_int_equal(uv_run(&x->loop, UV_RUN_DEFAULT), 0);
}

static void old_logs_go_and_sealed_ones_earlier(void **state)
{
    struct fixture *x = *state;
    log_put(x, "sealed-6", 6, true);
    log_put(x, "sealed-8", 8, true);
    log_put(x, "plain-8", 8, false);
    log_put(x, "plain-29", KEEP_DAYS - 1, false);
    log_put(x, "plain-31", KEEP_DAYS + 1, false);
    look(x);
    assert_true(is_there(x, "sealed-6"));
    assert_false(is_there(x, "sealed-8"));
    assert_true(is_there(x, "plain-8"));
    assert_true(is_there(x, "plain-29"));
    assert_false(is_there(x, "plain-31"));
}

static void of_too_many_logs_the_oldest_go(void **state)
{
    struct fixture *x = *state;
    char name[16];
    for (int i = 0; i < ENDED_LOGS_FUNCTION_MAX + 3; i++) {
        (void)snprintf(name, sizeof name, "%04d", i);
        log_put(x, name, i == 1 ? KEEP_DAYS + 1 : 1, false);
    }
    look(x);
    assert_false(is_there(x, "0002"));
    assert_true(is_there(x, "0003"));
}

static void a_log_names_its_function_until_it_goes(void **state)
{
    static const char *const functions[] = {"shop/f", "shop/f", "bank/f", "", "shop/old"};
    struct fixture *x = *state;
    char id[ID_STRING_BYTES], name[64], path[PATH_BYTES];
    for (unsigned i = 0; i < countof(functions); i++) {
        id_format(id_make(i + 1, 0, 0), INSTANCE_PREFIX, id);
        (void)snprintf(name, sizeof name, "%s.log", id);
        log_put(x, name, i == 4 ? KEEP_DAYS + 1 : 1, false);
        ended_log_label(path_of(x, name, path), functions[i]);
        assert_string_equal(instance_table_log_function(x->table, id_make(i + 1, 0, 0)).text,
                            functions[i]);
    }
    look(x);
    assert_string_equal(ended_log_function(path).text, "");
    assert_string_equal(instance_table_log_function(x->table, id_make(2, 0, 0)).text, "shop/f");
}

/* Names sort by time: the prefix, then the number. */
static void logs_put(const struct fixture *x, char prefix, const char *function, int count)
{
    char name[16], path[PATH_BYTES];
    for (int i = 0; i < count; i++) {
        (void)snprintf(name, sizeof name, "%c%04d", prefix, i);
        log_put(x, name, 1, false);
        /* So many logs belong to several functions. */
        char label[32];
        (void)snprintf(label, sizeof label, "%s%d", function,
                       count > ENDED_LOGS_FUNCTION_MAX ? i % 16 : 0);
        ended_log_label(path_of(x, name, path), label);
    }
}

static void the_namespaces_with_the_most_logs_lose_their_oldest(void **state)
{
    struct fixture *x = *state;
    char path[PATH_BYTES];
    struct stat st;
    logs_put(x, 'a', "bank/f", 2);
    logs_put(x, 'b', "f", SMALL_LOGS_MAX);
    logs_put(x, 'c', "shop/f", SMALL_LOGS_MAX + 10);
    look(x);
    assert_true(is_there(x, "a0000"));
    assert_false(is_there(x, "b0000"));
    assert_true(is_there(x, "b0001"));
    assert_false(is_there(x, "c0010"));
    assert_int_equal(lstat(path_of(x, "c0010" ENDED_LOG_FUNCTION_SUFFIX, path), &st), -1);
    assert_true(is_there(x, "c0011"));
}

static void large_logs_of_a_function_do_not_evict_another_functions_log(void **state)
{
    struct fixture *x = *state;
    char name[16], path[PATH_BYTES];
    logs_put(x, 'a', "nightly", 2);
    logs_put(x, 'b', "busy", 8);
    for (int i = 0; i < 8; i++) {
        (void)snprintf(name, sizeof name, "b%04d", i);
        const int fd = open(path_of(x, name, path), O_WRONLY | O_CLOEXEC);
        assert_int_equal(posix_fallocate(fd, 0, ENDED_LOGS_NAMESPACE_BYTES_MAX / 8), 0);
        assert_int_equal(close(fd), 0);
    }
    look(x);
    assert_true(is_there(x, "a0000"));
    assert_false(ended_log_follows_gap(path_of(x, "a0000", path)));
    assert_false(is_there(x, "b0000"));
    assert_true(ended_log_follows_gap(path_of(x, "b0001", path)));
    assert_true(ended_log_remove(path));
    assert_false(ended_log_follows_gap(path));
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(old_logs_go_and_sealed_ones_earlier),
        T(a_log_names_its_function_until_it_goes),
        T(large_logs_of_a_function_do_not_evict_another_functions_log),
        T(of_too_many_logs_the_oldest_go),
        T(the_namespaces_with_the_most_logs_lose_their_oldest),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
