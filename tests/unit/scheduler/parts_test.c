/* Payloads in parts, in the state and in the leader's core. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>

enum { AGENT = 101, OTHER_AGENT = 102, LAST = 5, LARGE = PART_BYTES + LAST };

static void said(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" is not in:\n%s", text, w->text);
    }
    core_check(w->core);
}

/* i1 is warm, and its call was v1. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    w->spec.idle_ms = w->spec.timeout_ms = 3600000;
    w->spec.scale_max = 1;
    warm_with(w, 1);
    return 0;
}

static void ask(struct world *w, uint64_t peer, struct message m)
{
    m.request = 7;
    forget_lines(w);
    if (peer >= AGENT ? core_admit_nested(w->core, w->now, peer, &m)
                      : core_admit(w->core, w->now, peer, &m)) {
        core_receive(w->core, w->now, peer, &m);
    }
    world_commit(w);
}

/* A stored part whose digest begins with `content`. Part 1 is full, and any other is short. */
static struct message part(const char *upload, uint32_t number, uint8_t content)
{
    return (struct message){.type = MESSAGE_PART_PUT,
                            .part_put = {.function = "f",
                                         .upload = upload,
                                         .number = number,
                                         .ref = {{content}},
                                         .bytes = number == 1 ? PART_BYTES : LAST}};
}

static void upload(struct world *w, const char *name, uint8_t content)
{
    ask(w, 1, part(name, 2, content + 1));
    said(w, "u1 reply 7 OK");
    ask(w, 1, part(name, 1, content));
    said(w, "u1 reply 7 OK");
}

static void spawn_upload(struct world *w, uint64_t user, const char *name, const char *key)
{
    forget_lines(w);
    user_spawn(w, user, 7, &(struct spawn){.upload = name, .upload_bytes = LARGE, .key = key});
}

/* Of attempt `attempt` of v2 in i1. */
static void output_put(struct world *w, uint32_t attempt, uint32_t number, uint8_t content)
{
    struct caller caller = {.invocation = invocation_n(w, 2), .instance = instance_n(w, 1)};
    struct message m = part("", number, content);
    m.part_put.function = "";
    m.part_put.attempt = attempt;
    m.part_put.attempt_term = WORLD_TERM;
    m.part_put.caller = &caller;
    m.part_put.caller_count = 1;
    ask(w, AGENT, m);
}

static void output_end(struct world *w, uint32_t attempt)
{
    const struct message m = {.type = MESSAGE_RESULT,
                              .result = {.invocation = invocation_n(w, 2),
                                         .attempt = attempt,
                                         .attempt_term = WORLD_TERM,
                                         .instance = instance_n(w, 1),
                                         .message = "",
                                         .durable = true,
                                         .upload_bytes = LARGE}};
    forget_lines(w);
    core_receive(w->core, w->now, AGENT, &m);
    world_commit(w);
}

static bool named(struct world *w, uint8_t content)
{
    return core_payload_named(w->core, &(struct digest){{content}});
}

static const struct job_table *table(struct world *w)
{
    return &core_catalog(w->core)->jobs;
}

static void input_get(struct world *w, uint64_t peer, unsigned invocation, unsigned of)
{
    struct caller caller = {.invocation = invocation_n(w, invocation),
                            .instance = instance_n(w, 1)};
    ask(w, peer,
        (struct message){.type = MESSAGE_OUTCOME_QUERY,
                         .outcome_query = {.invocation = invocation_n(w, of),
                                           .part = 1,
                                           .input = true,
                                           .caller = &caller,
                                           .caller_count = 1}});
}

static void an_input_is_named_from_its_upload_until_it_is_done(void **state)
{
    struct world *w = *state;
    upload(w, "a", 10);
    assert_int_equal(table(w)->file_bytes, LARGE + 2 * JOB_FILE_EXTRA_BYTES);
    spawn_upload(w, 1, "a", "");
    said(w, "a1 invoke v2.1 i1");
    assert_int_equal(jobs_uploads_count(table(w)), 0);
    assert_true(named(w, 10) && named(w, 11));
    assert_int_equal(table(w)->file_bytes, LARGE + 2 * JOB_FILE_EXTRA_BYTES);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "out");
    assert_int_equal(table(w)->file_bytes, 0);
}

static void a_dead_letter_keeps_its_parts_until_it_is_purged(void **state)
{
    struct world *w = *state;
    upload(w, "a", 10);
    spawn_upload(w, 1, "a", "");
    w->final = true;
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    assert_true(named(w, 10));
    user_on_invocation(w, 9, "dead.purge", 2);
    assert_false(named(w, 10) || named(w, 11));
}

static void user_input_get(struct world *w, unsigned invocation, uint32_t number)
{
    ask(w, 1,
        (struct message){.type = MESSAGE_OUTCOME_QUERY,
                         .outcome_query = {.invocation = invocation_n(w, invocation),
                                           .takes_parts = true,
                                           .part = number,
                                           .input = true}});
}

static void a_user_reads_an_input_until_it_is_deleted(void **state)
{
    struct world *w = *state;
    w->final = true;
    spawn(w, 1, "order");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    user_input_get(w, 2, 0);
    said(w, "order\n");
    upload(w, "a", 10);
    spawn_upload(w, 1, "a", "");
    user_input_get(w, 3, 2);
    said(w, "outcome 7 v3 done OK");
    user_input_get(w, 3, 3);
    said(w, "NOT_FOUND the invocation's payload has no such part");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "out");
    user_input_get(w, 3, 0);
    said(w, "NOT_FOUND the invocation is done, so its input was deleted");
}

static void a_spawn_needs_all_parts_of_its_own_upload(void **state)
{
    struct world *w = *state;
    ask(w, 1, part("a", 2, 11));
    spawn_upload(w, 1, "a", "");
    said(w, "INVALID part 1 of 2 was not uploaded");
    ask(w, 1, part("a", 1, 10));
    spawn_upload(w, 2, "a", "");
    said(w, "INVALID upload a is not known");
    world_deploy(w, "g", 3);
    user_spawn(w, 1, 8, &(struct spawn){.function = "g", .upload = "a", .upload_bytes = LARGE});
    said(w, "8 INVALID upload a is not known");
    user_spawn(w, 1, 9, &(struct spawn){.upload = "a", .upload_bytes = LARGE + 1});
    said(w, "9 INVALID part 2 of 2 has 5 bytes instead of 6");
    spawn_upload(w, 1, "a", "");
    said(w, "spawn_reply 7 OK");
}

static void a_part_can_be_repeated_but_not_changed(void **state)
{
    struct world *w = *state;
    upload(w, "a", 10);
    upload(w, "a", 10);
    ask(w, 1, part("a", 1, 12));
    said(w, "CONFLICT part 1 was uploaded with other content");
    ask(w, 1, part("a", PART_LIST_ENTRIES_MAX, 12));
    said(w, "OK");
    ask(w, 1, part("a", PART_LIST_ENTRIES_MAX + 1, 12));
    said(w, "INVALID part 257");
    ask(w, 1, part("a/b", 1, 12));
    said(w, "INVALID an upload's name");
}

static void a_key_compares_the_content_of_uploads(void **state)
{
    struct world *w = *state;
    upload(w, "a", 10);
    spawn_upload(w, 1, "a", "k");
    spawn_upload(w, 1, "a", "k");
    said(w, "OK v2 existing");
    upload(w, "b", 10);
    spawn_upload(w, 1, "b", "k");
    said(w, "OK v2 existing");
    assert_int_equal(jobs_uploads_count(table(w)), 0);
    upload(w, "c", 20);
    spawn_upload(w, 1, "c", "k");
    said(w, "CONFLICT key k was used for another payload");
}

static void an_abandoned_upload_is_deleted(void **state)
{
    struct world *w = *state;
    ask(w, 1, part("a", 1, 10));
    ask(w, 1, part("b", 1, 20));
    world_run(w, UPLOAD_IDLE_MS - 1000);
    ask(w, 1, part("a", 2, 11));
    assert_true(named(w, 20));
    world_run(w, 2000);
    assert_true(named(w, 10) && !named(w, 20));
    struct message drop = part("a", 0, 0);
    drop.part_put.drop = true;
    ask(w, 1, drop);
    assert_int_equal(table(w)->file_bytes, 0);
    upload(w, "c", 30);
    user_admin(w, 9, "function.delete", "f", nullptr, nullptr);
    assert_int_equal(jobs_uploads_count(table(w)), 0);
    core_check(w->core);
}

static void an_agent_reads_only_the_input_of_its_attempt(void **state)
{
    struct world *w = *state;
    upload(w, "a", 10);
    spawn_upload(w, 1, "a", "");
    upload(w, "b", 20);
    spawn_upload(w, 1, "b", "");
    agent_up(w, 2);
    input_get(w, AGENT, 2, 2);
    said(w, "a1 outcome 7 v2");
    input_get(w, AGENT, 2, 3);
    said(w, "NOT_FOUND");
    input_get(w, AGENT, 3, 3);
    said(w, "UNAVAILABLE");
    input_get(w, OTHER_AGENT, 2, 2);
    said(w, "UNAVAILABLE");
}

static void an_output_is_that_of_the_attempt_that_succeeds(void **state)
{
    struct world *w = *state;
    spawn(w, 7, "x");
    output_put(w, 1, 1, 10);
    said(w, "a1 reply 7 OK");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    assert_false(named(w, 10));
    world_run(w, 2000);
    output_put(w, 2, 1, 20);
    output_put(w, 2, 2, 21);
    output_end(w, 2);
    assert_true(named(w, 20) && named(w, 21));
    assert_int_equal(jobs_uploads_count(table(w)), 0);
    user_outcome(w, 1, 8, 2, 0);
    said(w, "8 UNSUPPORTED the output is over 4 MiB");
    struct message m = {.type = MESSAGE_OUTCOME_QUERY,
                        .outcome_query = {.invocation = invocation_n(w, 2), .part = 2}};
    ask(w, 1, m);
    said(w, "u1 outcome 7 v2 done");
    m.outcome_query.part = 3;
    ask(w, 1, m);
    said(w, "NOT_FOUND");
    user_on_invocation(w, 9, "invocation.release", 2);
    assert_int_equal(table(w)->file_bytes, 0);
}

static void a_result_without_its_parts_runs_again(void **state)
{
    struct world *w = *state;
    spawn(w, 7, "x");
    output_end(w, 1);
    world_run(w, 100);
    said(w, "a1 invoke v2.2");
    output_put(w, 2, 1, 10);
    user_on_invocation(w, 9, "invocation.cancel", 2);
    assert_false(named(w, 10));
}

/* Part 1 of the output of attempt 1 of v2, which the leader of that term has started. */
static enum status_code output_apply(struct world *w, uint64_t term, uint8_t content)
{
    struct upload_key key = {.function = "f",
                             .tenant = "",
                             .name = "",
                             .invocation = invocation_n(w, 2),
                             .attempt = 1,
                             .attempt_term = term};
    const struct command c = {
        .type = COMMAND_PART,
        .by = "",
        .command_part = {.key = &key, .number = 1, .ref = {{content}}, .bytes = PART_BYTES}};
    return world_apply(w, &c).code;
}

static void a_later_attempt_replaces_the_parts_of_a_lost_attempt(void **state)
{
    struct world *w = *state;
    spawn(w, 7, "x");
    assert_int_equal(output_apply(w, WORLD_TERM - 1, 10), STATUS_OK);
    output_put(w, 1, 1, 20);
    assert_true(!named(w, 10) && named(w, 20));
    assert_int_equal(output_apply(w, WORLD_TERM - 1, 10), STATUS_CONFLICT);
    const struct command late = {.type = COMMAND_FINISH,
                                 .by = "",
                                 .command_finish = {.invocation = invocation_n(w, 2),
                                                    .attempt = 1,
                                                    .attempt_term = WORLD_TERM - 1,
                                                    .message = "",
                                                    .node = "n2",
                                                    .upload_bytes = LARGE}};
    assert_int_equal(world_apply(w, &late).code, STATUS_CONFLICT);
    output_put(w, 1, 2, 21);
    output_end(w, 1);
    assert_int_equal(jobs_find(table(w), invocation_n(w, 2))->state, INVOCATION_DONE);
    assert_true(named(w, 20) && named(w, 21));
}

static void count(void *data, const struct digest *)
{
    ++*(unsigned *)data;
}

static void a_snapshot_holds_uploads_and_a_backup_does_not(void **state)
{
    struct world *w = *state;
    upload(w, "a", 10);
    spawn_upload(w, 1, "a", "");
    output_put(w, 1, 1, 20);
    upload(w, "b", 30);
    struct buffer snapshot = {};
    world_snapshot(w, &snapshot);
    void *other;
    (void)world_setup(&other);
    struct world *copy = other;
    struct errmsg msg = {.text = ""};
    assert_int_equal(
        core_restore(copy->core, copy->now, bytes_of(snapshot.data, snapshot.size), &msg).code,
        STATUS_OK);
    assert_int_equal(catalog_digest(core_catalog(copy->core)),
                     catalog_digest(core_catalog(w->core)));
    assert_int_equal(table(copy)->file_bytes, table(w)->file_bytes);
    const struct command cancel = {
        .type = COMMAND_INVOCATION_CANCEL,
        .by = "",
        .command_invocation_cancel = {.invocation = invocation_n(w, 2), .reason = ""}};
    copy->index = w->index;
    assert_int_equal(world_apply(copy, &cancel).code, STATUS_OK);
    assert_true(!named(copy, 10) && !named(copy, 20) && named(copy, 30));
    unsigned in_backup = 0;
    core_payloads_of_work(w->core, count, &in_backup);
    assert_int_equal(in_backup, 2);
    buffer_close(&snapshot);
    (void)world_teardown(&other);
}

static void parts_count_against_the_share_of_their_namespace(void **state)
{
    struct world *w = *state;
    user_admin(w, 9, "namespace.create", "team", nullptr, nullptr);
    world_deploy(w, "team/g", 3);
    w->core->config.payload_files_bytes_max = 5 * PART_BYTES;
    for (uint8_t n = 1; n <= 4; n++) {
        ask(w, 1, part((char[]){(char)('a' + n), '\0'}, 1, n));
        said(w, n <= 3 ? "7 OK" : "LIMIT namespace default has reached its share");
    }
    struct message m = part("a", 1, 9);
    m.part_put.function = "team/g";
    ask(w, 1, m);
    said(w, "7 OK");
}

static void a_payload_that_can_never_fit_is_refused_for_good(void **state)
{
    struct world *w = *state;
    w->core->config.payload_files_bytes_max = 5 * PART_BYTES;
    for (uint8_t n = 1; n <= 5; n++) {
        struct message m = part("a", n, n);
        m.part_put.bytes = PART_BYTES;
        ask(w, 1, m);
        said(w, n <= 4 ? "7 OK" : "INVALID the payload is larger than the 20 MiB that namespace");
    }
    user_admin(w, 9, "namespace.create", "team", nullptr, nullptr);
    world_deploy(w, "team/g", 3);
    ask(w, 1, part("a", 5, 5));
    said(w, "INVALID the payload is larger than the 15 MiB that namespace default can store");
}

static void unfinished_uploads_are_limited(void **state)
{
    struct world *w = *state;
    for (unsigned n = 0; n <= UPLOADS_MAX; n++) {
        char name[16];
        (void)snprintf(name, sizeof name, "u%u", n);
        ask(w, 1, part(name, 2, 1));
        assert_non_null(strstr(w->text, n < UPLOADS_MAX ? "7 OK" : "limit of unfinished uploads"));
    }
    user_query(w, 9, "namespace_usage", "default");
    expect_records(w, "resource=uploads used=1024 limit=1024\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(an_input_is_named_from_its_upload_until_it_is_done),
        TEST(a_dead_letter_keeps_its_parts_until_it_is_purged),
        TEST(a_user_reads_an_input_until_it_is_deleted),
        TEST(a_spawn_needs_all_parts_of_its_own_upload),
        TEST(a_part_can_be_repeated_but_not_changed),
        TEST(a_key_compares_the_content_of_uploads),
        TEST(an_abandoned_upload_is_deleted),
        TEST(an_agent_reads_only_the_input_of_its_attempt),
        TEST(an_output_is_that_of_the_attempt_that_succeeds),
        TEST(a_result_without_its_parts_runs_again),
        TEST(a_later_attempt_replaces_the_parts_of_a_lost_attempt),
        TEST(a_snapshot_holds_uploads_and_a_backup_does_not),
        TEST(parts_count_against_the_share_of_their_namespace),
        TEST(a_payload_that_can_never_fit_is_refused_for_good),
        TEST(unfinished_uploads_are_limited),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
