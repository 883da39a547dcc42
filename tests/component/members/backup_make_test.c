/* A backup of a state that names an input which is not on the scheduler's disk. */
#include "scheduler/payloads/payload_store.h"
#include "scheduler/server/archive/backup_make.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static struct server_fixture fixture;
static struct test_certificate user;
static struct digest input_digest;
static char invocation[ID_STRING_BYTES];
static struct backup_stream stream;

static struct {
    bool done;
    enum status_code code;
    char why[ERRMSG_BYTES_MAX];
} backup;

static void on_ready(void *)
{
}

static void on_made(void *, const struct made_backup *made)
{
    backup.done = true;
    backup.code = made->status.code;
    (void)snprintf(backup.why, sizeof backup.why, "%s", made->why);
}

static void spawn_with_missing_input(void)
{
    static const uint8_t input[SPAWN_INLINE_BYTES_MAX + 1];
    const struct bytes payload = bytes_of(input, sizeof input);
    struct message answer;
    struct message m = {.type = MESSAGE_SPAWN,
                        .spawn = {.function = "f", .key = "", .payload = payload}};
    server_fixture_ask(&fixture, &m, MESSAGE_SPAWN_REPLY, &answer);
    assert_int_equal(answer.spawn_reply.code, STATUS_OK);
    id_format(answer.spawn_reply.invocation, INVOCATION_PREFIX, invocation);
    assert_true(status_is_ok(digest_of(&payload, 1, &input_digest)));
    assert_true(core_payload_named(fixture.server->core, &input_digest));
    assert_true(
        status_is_ok(payload_store_delete(fixture.server->payload_store, &input_digest, nullptr)));
}

/* Leaves a backup that has pinned the state and has written nothing yet. */
static int setup(void **)
{
    fixture = (struct server_fixture){.request = 0};
    backup.done = false;
    memset(&stream, 0, sizeof stream);
    backup_stream_init(&stream, on_ready, nullptr);
    stream.size = sizeof stream.piece; /* The first write waits for backup_finish. */
    server_fixture_open(
        &fixture, "raft: {ballast: 0B}\npeers: [{id: s2, address: \"127.0.0.1:7402\"}]\n", nullptr);
    test_certificate_for(&user, &fixture.net.ca, "skep://test/user/u");
    end_open(&fixture.net, &fixture.net.client, &fixture.net.ca, &user, nullptr);
    server_fixture_connect(&fixture, &fixture.net.client, "");
    server_fixture_deploy(&fixture);
    spawn_with_missing_input();
    struct making *making = nullptr;
    assert_true(status_is_ok(making_start(fixture.server, &(struct making_order){.stream = &stream},
                                          on_made, nullptr, &making, nullptr)));
    return 0;
}

static int teardown(void **)
{
    backup_stream_cancel(&stream);
    int failed = server_fixture_close(&fixture);
    test_certificate_close(&user);
    backup_stream_close(&stream);
    return failed;
}

static void backup_finish(void)
{
    RUN_UNTIL(&fixture.net, atomic_load(&stream.full));
    backup_stream_release(&stream);
    RUN_UNTIL(&fixture.net, backup.done);
}

static void an_input_that_no_scheduler_has_is_left_out(void **)
{
    backup_finish();
    assert_int_equal(backup.code, STATUS_OK);
}

/* The invocation is queued in the pinned state, and nobody knows any more who had its input. */
static void a_missing_input_whose_invocation_ended_meanwhile_fails_the_backup(void **)
{
    struct message answer;
    struct message cancel = {.type = MESSAGE_ADMIN,
                             .admin = {.action = "invocation.cancel", .name = invocation}};
    server_fixture_ask(&fixture, &cancel, MESSAGE_REPLY, &answer);
    assert_int_equal(answer.reply.code, STATUS_OK);
    assert_false(core_payload_named(fixture.server->core, &input_digest));
    assert_false(backup.done);
    backup_finish();
    assert_int_equal(backup.code, STATUS_UNAVAILABLE);
    assert_non_null(strstr(backup.why, "has not fetched all payloads"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_input_that_no_scheduler_has_is_left_out),
        TEST(a_missing_input_whose_invocation_ended_meanwhile_fails_the_backup),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
