#include "agent/check/check_cell.h"

#include "agent/cell/common/logring.h"
#include "agent/check/program/check_program.h"
#include "agent/instance/instance_files.h"
#include "agent/runners/runner_args.h"
#include "common/check.h"
#include "common/clock.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

/* These are limits, not reservations. A CUDA context takes some hundred MiB of host memory. */
#ifdef __SANITIZE_ADDRESS__
/* Without a cgroup, the shadow memory counts too. */
constexpr uint64_t MEMORY_BYTES = UINT64_C(32) << 40;
#else
constexpr uint64_t MEMORY_BYTES = UINT64_C(256) << 20;
#endif
constexpr uint64_t GPU_MEMORY_BYTES = UINT64_C(2) << 30;
enum { CPU_MILLIS = 1000, GPU_PROCESSES_MAX = 512 };

static struct id128 fresh_id(void)
{
    uint64_t random[2] = {0, 0};
    (void)uv_random(nullptr, nullptr, random, sizeof random, 0, nullptr);
    return id_make(clock_unix_ms(clock_real()), random[0], random[1]);
}

static void log_keep(struct check_cell *c)
{
    char path[PATH_MAX];
    bool alive;
    struct logring ring = {};
    struct buffer text = {};
    if (!status_is_ok(instance_table_log(c->table, c->id, path, sizeof path, &alive)) ||
        !status_is_ok(logring_open(&ring, path, nullptr))) {
        return;
    }
    if (status_is_ok(instance_table_unlock(c->table, &ring, nullptr))) {
        const uint64_t end = logring_end(&ring);
        uint64_t offset = end > CHECK_LOG_BYTES ? end - CHECK_LOG_BYTES : 0, missed = 0;
        if (status_is_ok(logring_read(&ring, &offset, CHECK_LOG_BYTES, &text, &missed))) {
            check_result_set_log(&c->result, bytes_of(text.data, text.size));
        }
    }
    buffer_close(&text);
    logring_close(&ring);
}

static void finish(struct check_cell *c)
{
    c->decided = true;
    if (c->alive) {
        instance_table_stop(c->table, c->id, true);
    }
}

void check_cell_decide(struct check_cell *c, bool passed, const char *line)
{
    if (!c->decided) {
        check_result_set(&c->result, passed, line);
        finish(c);
    }
}

void check_cell_start(struct check_cell *c, struct instance_table *table,
                      const struct check_order *order, uint64_t now_us)
{
    CHECK(!c->alive);
    *c = (struct check_cell){.table = table,
                             .id = fresh_id(),
                             .steps = order->steps,
                             .park = order->own.park,
                             .timeout_ms = order->timeout_ms,
                             .deadline_us = now_us + order->timeout_ms * UINT64_C(1000)};
    struct text never_run = {RUNNER_FILES_FOLDER "/" CHECK_PROGRAM};
    struct pair children = {.key = CHECK_CHILDREN_VARIABLE, .value = "1"};
    const bool has_steps = order->steps != nullptr;
    struct function_spec spec = {
        .name = INSTANCE_CHECK_NAME,
        .runtime = has_steps ? "c" : "command",
        .handler = has_steps ? "./" CHECK_PROGRAM : "",
        .root = order->writable_root ? "writable" : "",
        .command = &never_run,
        .command_count = has_steps ? 0 : 1,
        .env = &children,
        .env_count = order->with_children ? 1 : 0,
        .cpu_millis = CPU_MILLIS,
        .memory_bytes = MEMORY_BYTES + order->gpus_count * GPU_MEMORY_BYTES,
        .processes_max = order->gpus_count > 0 ? GPU_PROCESSES_MAX : 0,
        .tmp_exec = order->gpus_count > 0,
        .gpu_count = (uint32_t)order->gpus_count,
        .concurrency = 1,
        .timeout_ms = order->timeout_ms,
    };
    const struct start start = {
        .instance = c->id, .spec = &spec, .gpus = order->gpus, .gpus_count = order->gpus_count};
    struct errmsg msg = {"out of memory"};
    c->alive = status_is_ok(instance_table_start_own(table, &start, &order->own, &msg));
    if (!c->alive) {
        check_cell_decide(c, false, msg.text);
    }
}

void check_cell_tick(struct check_cell *c, uint64_t now_us)
{
    if (c->alive && !c->decided && now_us >= c->deadline_us) {
        char text[64];
        (void)snprintf(text, sizeof text, "no answer within %g s", c->timeout_ms / 1000.0);
        log_keep(c);
        check_result_abort(&c->result, text);
        finish(c);
    }
}

bool check_cell_is(const struct check_cell *c, struct id128 instance)
{
    return c->alive && id_compare(c->id, instance) == 0;
}

void check_cell_ready(struct check_cell *c)
{
    if (c->park) {
        return;
    }
    if (c->steps == nullptr || c->decided) {
        check_cell_decide(c, true, "a cell starts");
        return;
    }
    const struct invoke invoke = {.invocation = fresh_id(),
                                  .attempt = 1,
                                  .instance = c->id,
                                  .timeout_ms = c->timeout_ms,
                                  .payload = bytes_of(c->steps, strlen(c->steps))};
    struct errmsg msg = {"out of memory"};
    if (!status_is_ok(instance_table_invoke(c->table, &invoke, 0, &msg))) {
        check_cell_decide(c, false, msg.text);
    }
}

void check_cell_result(struct check_cell *c, const struct result *r)
{
    char output[CHECK_TEXT_BYTES] = "";
    if (r->output.size > 0) {
        memcpy(output, r->output.data,
               r->output.size < sizeof output ? r->output.size : sizeof output - 1);
    }
    check_cell_decide(c, r->code == STATUS_OK, r->code == STATUS_OK ? output : r->message);
}

void check_cell_ended(struct check_cell *c, const char *message)
{
    c->alive = false;
    log_keep(c);
    if (!c->decided) {
        check_result_abort(&c->result, message);
        finish(c);
    }
}
