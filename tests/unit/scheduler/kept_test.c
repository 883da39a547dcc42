/* What belongs to a durable invocation goes 7 days after its spawn, whatever happens to it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/state/catalog.h"

enum { HOUR_MS = 3600 * 1000 };
#define DAY_MS (UINT64_C(24) * HOUR_MS)

static const struct id128 id = {.high = 1, .low = 1};

struct fixture {
    struct catalog catalog;
    uint64_t index;
    struct errmsg msg;
};

/* Seven days, less the time that a sweep may take. */
#define KEPT_MS (7 * DAY_MS - 6 * HOUR_MS)

static enum status_code apply(struct fixture *f, uint64_t time_ms, struct command cmd)
{
    cmd.time_ms = time_ms;
    return catalog_apply(&f->catalog, ++f->index, &cmd, &f->msg).code;
}

static void version_put(struct fixture *f, uint32_t version)
{
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {.version = version}};
    assert_int_equal(apply(f, 0, c), STATUS_OK);
}

/* A function, and an invocation spawned at time 0 that must end by deadline_ms. */
static void spawn(struct fixture *f, uint64_t deadline_ms, uint64_t ttl_ms)
{
    struct function_spec spec = {.name = "f", .durable_queue_max = 10};
    const struct command deploy = {.type = COMMAND_DEPLOY,
                                   .command_deploy = {.spec = &spec, .revision = {{1}}}};
    const struct command spawn = {.type = COMMAND_SPAWN,
                                  .command_spawn = {.invocation = id,
                                                    .function = "f",
                                                    .tenant = "t",
                                                    .key = "",
                                                    .priority = 5,
                                                    .deadline_at_ms = deadline_ms,
                                                    .ttl_ms = ttl_ms,
                                                    .schedule = ""}};
    assert_int_equal(apply(f, 0, deploy), STATUS_OK);
    assert_int_equal(apply(f, 0, spawn), STATUS_OK);
}

static void end(struct fixture *f, uint64_t time_ms, uint32_t attempt, enum status_code code)
{
    const struct command c = {.type = COMMAND_FINISH,
                              .command_finish = {.invocation = id,
                                                 .attempt = attempt,
                                                 .code = (uint32_t)code,
                                                 .message = "",
                                                 .node = "n1"}};
    assert_int_equal(apply(f, time_ms, c), STATUS_OK);
}

static enum status_code redrive(struct fixture *f, uint64_t time_ms)
{
    const struct command c = {.type = COMMAND_REDRIVE, .command_redrive = {.invocation = id}};
    return apply(f, time_ms, c);
}

static uint64_t next_end(const struct fixture *f)
{
    return jobs_next_end(&f->catalog.jobs);
}

static void a_result_goes_within_seven_days_of_the_spawn(void **)
{
    struct fixture f = {.index = 0};
    version_put(&f, VERSION_LATEST);
    spawn(&f, 6 * DAY_MS, 7 * DAY_MS);
    end(&f, 5 * DAY_MS, 1, STATUS_OK);
    assert_int_equal(next_end(&f), KEPT_MS);
    catalog_close(&f.catalog);
}

static void a_short_ttl_counts_from_the_end(void **)
{
    struct fixture f = {.index = 0};
    version_put(&f, VERSION_LATEST);
    spawn(&f, 6 * DAY_MS, DAY_MS);
    end(&f, 2 * DAY_MS, 1, STATUS_OK);
    assert_int_equal(next_end(&f), 3 * DAY_MS);
    catalog_close(&f.catalog);
}

static void a_redrive_extends_nothing(void **)
{
    struct fixture f = {.index = 0};
    version_put(&f, VERSION_LATEST);
    spawn(&f, 6 * DAY_MS, 7 * DAY_MS);
    end(&f, DAY_MS, 1, STATUS_FAILED);
    assert_int_equal(redrive(&f, 2 * DAY_MS), STATUS_OK);
    assert_int_equal(next_end(&f), KEPT_MS - HOUR_MS);
    end(&f, 3 * DAY_MS, 2, STATUS_FAILED);
    assert_int_equal(next_end(&f), KEPT_MS);
    catalog_close(&f.catalog);
}

/* After an outage, or while a leader's clock is days ahead. */
static void what_ends_too_late_can_be_read_for_an_hour(void **)
{
    struct fixture f = {.index = 0};
    const struct command expire = {.type = COMMAND_EXPIRE, .command_expire = {.max = 10}};
    version_put(&f, VERSION_LATEST);
    spawn(&f, 6 * DAY_MS, 7 * DAY_MS);
    assert_int_equal(apply(&f, 9 * DAY_MS, expire), STATUS_OK);
    assert_int_equal(next_end(&f), 9 * DAY_MS + HOUR_MS);
    assert_int_equal(redrive(&f, 9 * DAY_MS + 1), STATUS_CONFLICT);
    assert_int_equal(next_end(&f), 9 * DAY_MS + HOUR_MS);
    catalog_close(&f.catalog);
}

static void version_1_keeps_its_rule(void **)
{
    struct fixture f = {.index = 0};
    spawn(&f, 6 * DAY_MS, 7 * DAY_MS);
    end(&f, 5 * DAY_MS, 1, STATUS_OK);
    assert_int_equal(next_end(&f), 12 * DAY_MS);
    catalog_close(&f.catalog);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_result_goes_within_seven_days_of_the_spawn),
        cmocka_unit_test(a_short_ttl_counts_from_the_end),
        cmocka_unit_test(a_redrive_extends_nothing),
        cmocka_unit_test(what_ends_too_late_can_be_read_for_an_hour),
        cmocka_unit_test(version_1_keeps_its_rule),
    };
    return cmocka_run_group_tests_name("how long invocations are kept", tests, nullptr, nullptr);
}
