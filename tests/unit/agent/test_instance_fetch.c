/* What the instance table reports while a start waits for its code. */
#include "agent/instance/instance.h"
#include "common/store/chunks.h"
#include "tests/unit/config/folder.h"

struct fixture {
    uint64_t ticket, fetch_bytes;
    enum status_code code;
    bool closed;
};

static struct status on_ask(void *data, const struct digest *, uint64_t ticket, uint32_t)
{
    ((struct fixture *)data)->ticket = ticket;
    return status_ok();
}

static void on_fetch(void *data, struct id128, const struct fetch_progress *progress)
{
    assert_int_equal(progress->done_bytes, 0);
    ((struct fixture *)data)->fetch_bytes = progress->bytes;
}

static void on_ended(void *data, struct id128, enum status_code code, const char *)
{
    ((struct fixture *)data)->code = code;
}

static void on_closed(void *data)
{
    ((struct fixture *)data)->closed = true;
}

static void a_fetch_is_reported_and_its_timeout_is_the_nodes_fault(void **)
{
    struct fixture x = {.ticket = 0};
    struct folder f;
    char data[PATH_BYTES];
    uv_loop_t loop;
    struct errmsg msg = {""};
    folder_open(&f);
    assert_int_equal(uv_loop_init(&loop), 0);
    struct instance_table_config config = {.loop = &loop,
                                           .data = folder_path(&f, ".", data),
                                           .node = "n",
                                           .runners = "/runners",
                                           .fetch = on_fetch,
                                           .turn_data = &x};
    const struct code_store_env env = {.data = &x, .ask = on_ask};
    assert_true(status_is_ok(code_store_open(&config.code, &loop, data, 64 << 20, &env, &msg)));
    struct instance_table *table;
    const struct instance_table_events events = {.data = &x, .ended = on_ended};
    assert_true(status_is_ok(instance_table_open(&table, &config, &events, &msg)));

    const struct digest chunk = {{7}};
    struct function_spec spec = {.name = "f",
                                 .runtime = "python",
                                 .handler = "f.py:f",
                                 .concurrency = 1,
                                 .cpu_millis = 100,
                                 .memory_bytes = 64 << 20,
                                 .chunks = bytes_of(chunk.v, sizeof chunk.v)};
    const struct start start = {.instance = {.high = 1}, .revision = {{1}}, .spec = &spec};
    if (!status_is_ok(instance_table_start(table, &start, &msg))) {
        fail_msg("%s", msg.text);
    }
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    assert_int_equal(x.fetch_bytes, CHUNK_BYTES);
    while (x.ticket == 0) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    for (int i = 0; i < CODE_STORE_TRIES_MAX; i++) {
        code_store_chunk(config.code, x.ticket, status_of(STATUS_TIMEOUT), (struct bytes){},
                         "late");
    }
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    assert_int_equal(x.code, STATUS_UNAVAILABLE);

    instance_table_close(table, on_closed, &x);
    while (!x.closed) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    code_store_close(config.code);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&loop), 0);
    folder_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_fetch_is_reported_and_its_timeout_is_the_nodes_fault),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
