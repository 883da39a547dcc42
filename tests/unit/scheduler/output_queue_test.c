/* Large outputs that compete for the payload stores. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/output_queue.h"
#include "scheduler/core/invocations/payload_parts.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "tests/unit/scheduler/durable_kit.h"

enum { USER = 1, AGENT = 101, OLDER = 2, NEWER = 3, STORE_PARTS = 16 };

static uint32_t stored[NEWER + 1]; /* parts, by invocation */

/* The invocations OLDER and NEWER run in i1, without retries. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    w->spec.idle_ms = w->spec.timeout_ms = 3600000;
    w->spec.scale_max = 1;
    w->spec.concurrency = 2;
    w->core->config.payload_files_bytes_max = STORE_PARTS * jobs_file_bytes(PART_BYTES);
    warm_with(w, 0);
    spawn(w, 7, "older");
    spawn(w, 8, "newer");
    memset(stored, 0, sizeof stored);
    return 0;
}

static bool put(struct world *w, uint64_t peer, struct part_put p)
{
    static uint8_t content;
    p.ref = (struct digest){{1, content++}};
    p.bytes = PART_BYTES;
    const struct message m = {.type = MESSAGE_PART_PUT, .request = 7, .part_put = p};
    forget_lines(w);
    payload_parts_put(w->core, w->now, peer, &m);
    world_commit(w);
    return strstr(w->text, "reply 7 OK") != nullptr;
}

/* Both return how many of these parts are stored. */
static uint32_t input(struct world *w, const char *function, const char *name, uint32_t parts)
{
    uint32_t done = 0;
    while (
        done < parts &&
        put(w, USER, (struct part_put){.function = function, .upload = name, .number = done + 1})) {
        done++;
    }
    return done;
}

static uint32_t output(struct world *w, unsigned invocation, uint32_t parts)
{
    struct caller caller = {.invocation = invocation_n(w, invocation),
                            .instance = instance_n(w, 1)};
    struct part_put p = {.function = "",
                         .upload = "",
                         .attempt = 1,
                         .attempt_term = WORLD_TERM,
                         .caller = &caller,
                         .caller_count = 1};
    for (uint32_t done = 0; done < parts; done++) {
        p.number = stored[invocation] + 1;
        if (w->core->catalog.jobs.file_bytes == w->core->config.payload_files_bytes_max &&
            invocation == OLDER) {
            payload_parts_refused(w->core, w->now, &p, "the store is full");
            return done;
        }
        if (!put(w, AGENT, p)) {
            return done;
        }
        stored[invocation]++;
    }
    return parts;
}

static uint32_t state_after(struct world *w, unsigned invocation, enum status_code code)
{
    agent_durable_result(w, 1, invocation, 1, 1, code, "");
    return jobs_find(&w->core->catalog.jobs, invocation_n(w, invocation))->state;
}

static void only_the_oldest_output_uses_the_reserve(void **state)
{
    struct world *w = *state;
    assert_int_equal(output(w, OLDER, 1), 1);
    assert_int_equal(input(w, "f", "a", 6), 6);
    assert_int_equal(input(w, "f", "b", 6), 5);
    assert_int_equal(output(w, NEWER, 1), 0);
    assert_int_equal(output(w, OLDER, 4), 4);
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, NEWER), INVOCATION_PREFIX, id);
    user_query(w, 9, "why", id);
    expect_records(w, "its output waits for space: namespace default has reached its share");
    assert_int_equal(state_after(w, OLDER, STATUS_FAILED), INVOCATION_DEAD);
    assert_int_equal(output(w, NEWER, 5), 5);
}

static void the_only_input_may_use_the_reserve(void **state)
{
    assert_int_equal(input(*state, "f", "a", STORE_PARTS), STORE_PARTS);
}

static void a_timeout_after_a_wait_uses_no_retry(void **state)
{
    struct world *w = *state;
    assert_int_equal(output(w, OLDER, 12), 12);
    assert_int_equal(output(w, NEWER, 1), 0);
    assert_int_equal(state_after(w, NEWER, STATUS_TIMEOUT), INVOCATION_QUEUED);
    assert_int_equal(state_after(w, OLDER, STATUS_TIMEOUT), INVOCATION_DEAD);
}

static void an_output_beyond_the_reserve_preempts_newer_outputs(void **state)
{
    struct world *w = *state;
    assert_int_equal(output(w, OLDER, 1), 1);
    assert_int_equal(output(w, NEWER, 12), 11);
    assert_int_equal(output(w, OLDER, 11), 4);
    assert_int_equal(output(w, NEWER, 1), 0);
    assert_non_null(strstr(w->text, "LIMIT the store is full"));
    w->now.mono_us += OUTPUT_STALL_US;
    assert_int_equal(output(w, OLDER, 1), 0);
    assert_int_equal(output(w, NEWER, 1), 0);
    assert_non_null(strstr(w->text, "FAILED another output needs the space"));
    assert_int_equal(state_after(w, NEWER, STATUS_FAILED), INVOCATION_QUEUED);
    assert_int_equal(output(w, OLDER, 7), 7);
}

static void the_reserve_lies_within_the_share_of_a_namespace(void **state)
{
    struct world *w = *state;
    user_admin(w, 9, "namespace.create", "team", nullptr, nullptr);
    world_deploy(w, "team/g", 3);
    assert_int_equal(output(w, OLDER, 1), 1);
    assert_int_equal(output(w, NEWER, 12), 8);
    assert_int_equal(output(w, OLDER, 12), 3);
    assert_int_equal(input(w, "team/g", "a", 3), 3);
    w->now.mono_us += OUTPUT_SHARED_STALL_US;
    assert_int_equal(output(w, OLDER, 1), 0);
    assert_int_equal(output(w, OLDER, 1), 0);
    assert_non_null(strstr(w->text, "FAILED another output needs the space"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(only_the_oldest_output_uses_the_reserve),
        TEST(the_only_input_may_use_the_reserve),
        TEST(a_timeout_after_a_wait_uses_no_retry),
        TEST(an_output_beyond_the_reserve_preempts_newer_outputs),
        TEST(the_reserve_lies_within_the_share_of_a_namespace),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
