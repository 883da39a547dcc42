/* The exit code of a change that was committed. The linker replaces client_ask with a leader that
 * always gives one answer, and the clock with one that only pauses advance. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/builder_files.h"
#include "cli/common/cli.h"
#include "cli/deploy/deployment.h"
#include "cli/deploy/start_wait.h"
#include "common/clock.h"

#include <stdcountof.h>

static struct clock_virtual test_clock;
static struct record function;
static enum status_code answer_code;
static enum builder_kind own_builder;
static unsigned trial_requests, pauses;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(client_ask) __wrap_client_ask;
__typeof__(client_pause) __wrap_client_pause;
__typeof__(clock_real) __wrap_clock_real;
__typeof__(builder_own) __wrap_builder_own;
__typeof__(cli_forward) __wrap_cli_forward;
__typeof__(cli_connect) __wrap_cli_connect;

struct status __wrap_client_ask(struct client *, const struct message *m, uint32_t, struct arena *,
                                struct message *answer, struct errmsg *)
{
    trial_requests += m->type == MESSAGE_DEPLOY && m->deploy.trial;
    *answer = (struct message){.type = MESSAGE_RECORDS,
                               .records = {.code = answer_code,
                                           .message = "",
                                           .leader = "",
                                           .rows = &function,
                                           .rows_count = answer_code == STATUS_OK}};
    return status_ok();
}

void __wrap_client_pause(struct client *, uint32_t ms)
{
    pauses++;
    clock_virtual_advance_ms(&test_clock, ms);
}

const struct clock *__wrap_clock_real(void)
{
    return &test_clock.clock;
}

enum builder_kind __wrap_builder_own(void)
{
    return own_builder;
}

int __wrap_cli_forward(struct cli *)
{
    return CLI_DONE;
}

struct client *__wrap_cli_connect(struct cli *, int *code)
{
    *code = CLI_UNREACHABLE;
    return nullptr;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static int setup(void **)
{
    clock_virtual_init(&test_clock, 1);
    clock_virtual_advance_ms(&test_clock, 1);
    function = (struct record){};
    answer_code = STATUS_OK;
    own_builder = BUILDER_NONE;
    trial_requests = pauses = 0;
    return 0;
}

/* The leader shows the revision "new" in that state, with one more field. */
static void show(const char *start, const char *trial, const char *key, const char *value)
{
    static struct pair fields[4];
    fields[0] = (struct pair){.key = "revision", .value = "new"};
    fields[1] = (struct pair){.key = "start", .value = start};
    fields[2] = (struct pair){.key = "trial", .value = trial};
    fields[3] = (struct pair){.key = key, .value = value};
    function = (struct record){.fields = fields, .fields_count = countof(fields)};
}

static int deploy(void)
{
    static const struct deployment d = {.spec = {.name = "f"}, .revision = "new", .trial = true};
    return start_wait_for_deploy(&d);
}

static int restart(void)
{
    return start_wait_for_restart(nullptr, "f");
}

static void without_function_read_the_outcome_is_unknown(void **)
{
    answer_code = STATUS_DENIED;
    assert_int_equal(deploy(), CLI_UNKNOWN);
    assert_int_equal(restart(), CLI_UNKNOWN);
}

static void without_a_leader_the_outcome_is_unknown(void **)
{
    answer_code = STATUS_NOT_LEADER;
    assert_int_equal(deploy(), CLI_UNKNOWN);
    assert_int_equal(restart(), CLI_UNKNOWN);
}

static void a_builder_does_not_wait_for_its_own_capacity(void **)
{
    own_builder = BUILDER_DEPLOY;
    show("starting", "running", "trial_why", "a builder holds the capacity");
    assert_int_equal(deploy(), CLI_UNKNOWN);
    assert_int_equal(pauses, 0);
}

static void a_trial_that_a_new_leader_does_not_accept_is_unknown(void **)
{
    show("idle", "passed", "trial_inherited", "true");
    assert_int_equal(deploy(), CLI_UNKNOWN);
    assert_true(trial_requests > 1);
}

static void only_a_new_leader_is_asked_for_a_trial_after_the_starts_have_failed(void **)
{
    show("failed", "none", "failed_starts", "3");
    assert_int_equal(deploy(), CLI_FAILED);
    assert_int_equal(trial_requests, 0);
    show("failed", "passed", "trial_inherited", "true");
    assert_int_equal(deploy(), CLI_FAILED);
    assert_true(trial_requests > 0);
}

static void a_restart_under_a_new_leader_succeeds_only_with_a_ready_instance(void **)
{
    show("idle", "passed", "trial_inherited", "true");
    assert_int_equal(restart(), CLI_UNKNOWN);
    show("ready", "passed", "trial_inherited", "true");
    assert_int_equal(restart(), CLI_DONE);
}

static void without_a_connection_after_the_commit_only_a_restart_is_unknown(void **)
{
    static struct cli cli;
    assert_int_equal(verb_function_restart(&cli), CLI_UNKNOWN);
    assert_int_equal(verb_function_rollback(&cli), CLI_DONE);
}

#define TEST(name) cmocka_unit_test_setup(name, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(without_function_read_the_outcome_is_unknown),
        TEST(without_a_leader_the_outcome_is_unknown),
        TEST(a_builder_does_not_wait_for_its_own_capacity),
        TEST(a_trial_that_a_new_leader_does_not_accept_is_unknown),
        TEST(only_a_new_leader_is_asked_for_a_trial_after_the_starts_have_failed),
        TEST(a_restart_under_a_new_leader_succeeds_only_with_a_ready_instance),
        TEST(without_a_connection_after_the_commit_only_a_restart_is_unknown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
