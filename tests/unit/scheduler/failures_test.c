/* What went wrong, and who did it: failed calls, an invocation's attempts, a function's changes. */
#include "tests/unit/scheduler/activity_kit.h"

#include "scheduler/core/cluster/quotes.h"
#include "scheduler/core/stats/activity.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/values/attempt_records.h"

#include <stdcountof.h>

static const char *id_of(struct id128 id, char prefix)
{
    static char texts[2][ID_STRING_BYTES];
    char *text = texts[prefix == INSTANCE_PREFIX];
    id_format(id, prefix, text);
    return text;
}
#define INVOCATION(w, n) id_of(invocation_n(w, n), INVOCATION_PREFIX)

static void expect_rowf(const struct world *w, unsigned behind, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static void expect_rowf(const struct world *w, unsigned behind, const char *format, ...)
{
    char text[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    expect_row(w, behind, text);
}

/* ---- Failed calls ---- */

static void a_failed_call_is_listed_with_where_it_ran(void **state)
{
    struct world *w = warm(state);
    user_call(w, 1, 2, "f", "a", 0);
    world_tick(w, 30);
    agent_result(w, 1, 2, 1, 1, STATUS_FAILED, "boom");
    user_call(w, 1, 3, "f", "b", 100);
    world_run(w, 2500);
    assert_int_equal(ASK(w, "failures", .name = "f"), 2);
    expect_rowf(w, 0,
                "time_ms=1700000000030 function=f invocation=%s attempt=1 durable=false "
                "code=FAILED http_status=0 message=boom revision=03ab",
                INVOCATION(w, 2));
    expect_rowf(w, 0, "instance=%s node=n1 duration_us=30000",
                id_of(instance_n(w, 1), INSTANCE_PREFIX));
    expect_row(w, 1, "code=TIMEOUT");
    expect_row(w, 1, "node=n1");
    assert_int_equal(ASK(w, "failures", .object = INVOCATION(w, 2)), 1);
    assert_int_equal(ASK(w, "failures", .limit = 1), 1);
    expect_row(w, 0, "code=TIMEOUT");
    assert_int_equal(ASK(w, "failures", .object = "v-1"), -1);
    assert_int_equal(ASK(w, "failures", .name = "g"), -1);
}

static void unknown_without_a_message_is_explained(void **state)
{
    struct world *w = *state;
    const struct usage_end lost = {.code = STATUS_UNKNOWN, .durable = true};
    usage_ended(w->core, w->now, function_state_find(w->core, "f"), &lost);
    end_call(w, "f", STATUS_UNKNOWN, "");
    assert_int_equal(ASK(w, "failures", .name = "f"), 2);
    expect_row(w, 0, "message=the attempt's node was lost");
    expect_row(w, 1, "message=the call's node was lost");
}

static void refusals_in_a_row_are_one_entry(void **state)
{
    struct world *w = *state;
    for (uint64_t request = 1; request <= 7; request++) {
        user_call(w, 1, request, "f", "a", 0);
    }
    assert_int_equal(ASK(w, "failures"), 1);
    expect_row(w, 0, "invocation= attempt=0 durable=false code=LIMIT");
    expect_row(w, 0, "revision= instance= node= duration_us=0 count=5");
}

static void every_function_keeps_its_last_failures_however_many_others_have(void **)
{
    enum { FUNCTIONS = 3 * FAILURES_SHARED_MAX / FAILURES_MAX };
    static struct failures all[FUNCTIONS + 1];
    struct failure_shares shares = {};
    struct failure failure = {.message = "", .node = "", .trace_id = ""};
    for (size_t f = 0; f <= FUNCTIONS; f++) {
        for (failure.time_ms = 1; failure.time_ms <= FAILURES_MAX + 1; failure.time_ms++) {
            failures_add(&shares, &all[f], f < FUNCTIONS ? "a/f" : "b/f", &failure);
        }
        assert_int_equal(all[f].entries->prev->failure.time_ms, FAILURES_MAX + 1);
    }
    assert_int_equal(all[0].count, FAILURES_MAX);
    assert_int_equal(all[FUNCTIONS - 1].count, FAILURES_ASSURED);
    assert_int_equal(all[FUNCTIONS].count, FAILURES_MAX);
    for (size_t f = 0; f <= FUNCTIONS; f++) {
        failures_clear(&shares, &all[f]);
    }
    assert_null(shares.namespaces);
}

static void the_newest_of_all_functions_come_first(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 1);
    for (unsigned k = 0; k < 20; k++) {
        world_tick(w, 1);
        end_call(w, k % 3 == 0 ? "f" : "g", STATUS_FAILED, "");
    }
    assert_int_equal(ASK(w, "failures", .limit = 2), 2);
    expect_row(w, 1, "time_ms=1700000000020 function=g");
    expect_row(w, 0, "time_ms=1700000000019 function=f");
}

static void count_quote(void *data, const char *, uint64_t)
{
    ++*(unsigned *)data;
}

static void a_failure_expires_also_on_a_follower(void **state)
{
    struct world *w = *state;
    unsigned before = 0, after = 0;
    user_admin(w, 2, "setting.set", RETENTION_SETTING, "value", "90s");
    end_call(w, "f", STATUS_FAILED, "a part of the input");
    world_follow(w, "");
    world_tick(w, 59000);
    core_quotes(w->core, count_quote, &before);
    world_tick(w, 1000);
    core_quotes(w->core, count_quote, &after);
    assert_int_equal(before, 1);
    assert_int_equal(after, 0);
}

static void no_error_of_a_phi_function_is_kept(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    unsigned quotes = 0;
    w->spec.data_class = "phi";
    world_deploy(w, "f", 4);
    end_call(w, "f", STATUS_FAILED, "a diagnosis");
    core_quotes(w->core, count_quote, &quotes);
    assert_int_equal(quotes, 0);
    assert_int_equal(ASK(w, "failures"), 1);
    struct state_job job = {.records_count = 0};
    const struct command_finish end = {.attempt = 1,
                                       .code = STATUS_FAILED,
                                       .message = "a diagnosis",
                                       .record = &(struct attempt_record){},
                                       .record_count = 1};
    attempt_records_add(&job, &a, &end, 1, &w->spec, (struct share_use){0, 0});
    assert_string_equal(job.records[0].message, "");
    arena_close(&a);
}

static void errors_are_shown_only_to_their_readers(void **state)
{
    (void)world_teardown(state);
    (void)setup(state);
    struct world *w = *state;
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "words of an attempt");
    end_call(w, "hidden/f", STATUS_FAILED, "words of a call");
    const struct query failures = {.what = "failures"};
    const struct query attempts = {.what = "attempts", .name = INVOCATION(w, 2)};
    assert_int_equal(query_as(w, OLGA, failures), 0);
    assert_int_equal(query_as(w, OLGA, attempts), -1);
    assert_int_equal(query_as(w, ALICE, failures), 3);
    expect_row(w, 2, "words of a call");
    expect_row(w, 1, "words of an attempt");
    grant(w, "olga", "viewer", "hidden");
    ALICE_DOES(w, NAMESPACE_SET, namespace_set, .name = "hidden", .is_private = "yes",
               .gvisor = "");
    for (uint64_t peer = ALICE; peer <= OLGA; peer++) {
        assert_int_equal(query_as(w, peer, failures), 3);
        assert_null(strstr(w->records, "words"));
    }
    assert_int_equal(query_as(w, OLGA, attempts), 1);
    assert_null(strstr(w->records, "words"));
}

/* ---- Attempts ---- */

static void attempts_outlast_the_leader_and_go_with_their_invocation(void **state)
{
    struct world *w = *state;
    warm_with(w, 1);
    spawn(w, 2, "a");
    world_tick(w, 40);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "first");
    world_run(w, 150);
    assert_int_equal(ASK(w, "attempts", .name = INVOCATION(w, 2)), 2);
    expect_row(w, 0, "attempt=2 state=running code= message= node=n1 instance=i-");
    expect_row(w, 0, "started_ms=1700000000140 ended_ms=0");
    agent_durable_result(w, 1, 2, 2, 1, STATUS_OK, "");
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    world_tick(w, 500);
    ASK(w, "attempts", .name = INVOCATION(w, 2));
    expect_rowf(
        w, 1, "attempt=1 state=failed code=FAILED message=first node=n1 instance=%s revision=02ab",
        id_of(instance_n(w, 1), INSTANCE_PREFIX));
    expect_row(w, 1, "started_ms=1700000000000 ended_ms=1700000000040");
    expect_row(w, 0, "attempt=2 state=done code=OK");
    ASK(w, "why", .name = INVOCATION(w, 2));
    expect_records(w, "time_ms=1700000000190 subject=v-");
    ASK(w, "failures");
    expect_row(w, 0, "attempt=1 durable=true code=FAILED http_status=0 message=first");
    user_on_invocation(w, 3, "dead.purge", 2);
    assert_int_equal(ASK(w, "attempts", .name = INVOCATION(w, 2)), -1);
    ASK(w, "failures");
    expect_row(w, 0, "message= ");
}

static void only_the_last_attempts_are_kept(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct state_job content;
    char error[1000] = "";
    memset(error, 'x', sizeof error - 1);
    w->spec.retry_cap_ms = 100;
    warm_with(w, 100);
    spawn(w, 2, "a");
    for (uint32_t attempt = 1; attempt <= ATTEMPT_RECORDS_MAX + 1; attempt++) {
        agent_durable_result(w, 1, 2, attempt, 1, STATUS_FAILED, error);
        world_run(w, 150);
    }
    user_on_invocation(w, 3, "invocation.cancel", 2);
    const struct job_table *jobs = &core_catalog(w->core)->jobs;
    jobs_content(jobs, jobs_find(jobs, invocation_n(w, 2)), &a, &content);
    assert_int_equal(content.records_count, ATTEMPT_RECORDS_MAX);
    assert_int_equal(content.records[0].attempt, 2);
    assert_int_equal(strlen(content.records[0].message), ATTEMPT_MESSAGE_BYTES_MAX);
    assert_int_equal(ASK(w, "attempts", .name = INVOCATION(w, 2)), ATTEMPT_RECORDS_MAX);
    expect_row(w, 0, "attempt=12 state=canceled");
    arena_close(&a);
}

static void a_large_backlog_keeps_only_its_last_attempts(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    const uint64_t large = ATTEMPT_RECORDS_STATE_BYTES + 1;
    struct state_job own = {.records_count = 0}, other = own;
    struct command_finish end = {.record = &(struct attempt_record){}, .record_count = 1};
    for (end.attempt = 1; end.attempt <= 3; end.attempt++) {
        attempt_records_add(&own, &a, &end, 1, &w->spec, (struct share_use){large, large});
        attempt_records_add(&other, &a, &end, 1, &w->spec, (struct share_use){1000, large});
    }
    assert_int_equal(own.records_count, 1);
    assert_int_equal(own.records[0].attempt, 3);
    assert_int_equal(other.records_count, 3);
    arena_close(&a);
}

/* ---- Changes ---- */

static void deploy_by(struct world *w, const char *by, const char *name, unsigned revision)
{
    w->spec.name = name;
    world_tick(w, 1);
    const struct command cmd = {
        .type = COMMAND_DEPLOY,
        .by = by,
        .time_ms = w->now.unix_ms,
        .command_deploy = {.spec = &w->spec, .revision = world_revision(revision)}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void deploys_and_rollbacks_name_their_user_also_after_a_restore(void **state)
{
    struct world *w = *state;
    struct buffer snapshot = {};
    deploy_by(w, "user/ada", "g", 1);
    deploy_by(w, "user/token.ci", "g", 2);
    deploy_by(w, "user/again", "g", 2);
    user_admin(w, 2, "function.rollback", "g", "revision", "01ab");
    const uint64_t digest = catalog_digest(core_catalog(w->core));
    world_snapshot(w, &snapshot);
    world_follow(w, "");
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    assert_int_equal(catalog_digest(core_catalog(w->core)), digest);
    buffer_close(&snapshot);
    world_lead(w, WORLD_TERM + 1);
    ASK(w, "history", .name = "g");
    expect_row(w, 1, " by=user/ada rollback_ms=1700000000003 rollback_by=user/user1");
    expect_row(w, 0, " by=user/token.ci rollback_ms=0 rollback_by=\n");
    assert_int_equal(ASK(w, "changes", .name = "g"), 3);
    expect_row(w, 2, "time_ms=1700000000003 function=g action=rollback revision=01ab");
    expect_row(w, 1, "time_ms=1700000000002 function=g action=deploy revision=02ab");
}

static void a_function_keeps_its_last_changes(void **state)
{
    struct world *w = *state;
    for (unsigned k = 1; k <= FUNCTION_CHANGES_MAX + 1; k++) {
        deploy_by(w, "user/ada", "f", 10 + k);
        deploy_by(w, "user/ada", "g", 10 + k);
    }
    assert_int_equal(ASK(w, "changes", .name = "g"), FUNCTION_CHANGES_MAX);
    expect_row(w, 0, "revision=0cab");
    assert_int_equal(ASK(w, "changes", .limit = 2), 2);
    expect_row(w, 1, "function=g action=deploy revision=1fab");
    expect_row(w, 0, "function=f action=deploy revision=1fab");
}

static void lists_select_a_namespace(void **state)
{
    (void)world_teardown(state);
    (void)setup(state);
    struct world *w = *state;
    static const char *const lists[] = {"invocations", "dead", "instances", "why", "failures"};
    for (size_t k = 0; k < countof(lists); k++) {
        assert_true(ASK(w, lists[k], .space = "hidden") > 0);
        assert_true(ASK(w, lists[k], .space = "a") >= 0);
        assert_null(strstr(w->records, "hidden"));
        assert_int_equal(ASK(w, lists[k], .space = "nowhere"), -1);
        assert_int_equal(query_as(w, OLGA, (struct query){.what = lists[k], .space = "hidden"}), 0);
        assert_int_equal(query_as(w, OLGA, (struct query){.what = lists[k], .space = "nowhere"}),
                         0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_latest, a_failed_call_is_listed_with_where_it_ran),
        WITH(setup_latest, unknown_without_a_message_is_explained),
        WITH(setup_latest, refusals_in_a_row_are_one_entry),
        WITH(setup_latest, every_function_keeps_its_last_failures_however_many_others_have),
        WITH(setup_latest, the_newest_of_all_functions_come_first),
        WITH(setup_latest, a_failure_expires_also_on_a_follower),
        WITH(setup_latest, no_error_of_a_phi_function_is_kept),
        WITH(setup_latest, errors_are_shown_only_to_their_readers),
        WITH(setup_latest, attempts_outlast_the_leader_and_go_with_their_invocation),
        WITH(setup_latest, only_the_last_attempts_are_kept),
        WITH(setup_latest, a_large_backlog_keeps_only_its_last_attempts),
        WITH(setup_latest, deploys_and_rollbacks_name_their_user_also_after_a_restore),
        WITH(setup_latest, a_function_keeps_its_last_changes),
        WITH(setup_latest, lists_select_a_namespace),
    };
    return cmocka_run_group_tests_name("failures", tests, nullptr, nullptr);
}
