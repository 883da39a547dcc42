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
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cmocka.h>

#define DISK_BYTES (UINT64_C(1) << 40)

static struct server_fixture fixture;
static struct test_certificate user;
static struct digest input_digest;
static char invocation[ID_STRING_BYTES];
static uv_sem_t resume;

static struct {
    bool done;
    enum status_code code;
    char why[ERRMSG_BYTES_MAX];
} backup;

/* Replaces libc's function. A backup checks the free space before its first block, and its file is
 * the only one without a name: the backup's thread waits here until the test resumes it. */
int fstatvfs(int fd, struct statvfs *out)
{
    struct stat st;
    if (fstat(fd, &st) == 0 && st.st_nlink == 0) {
        uv_sem_wait(&resume);
        uv_sem_post(&resume);
    }
    *out = (struct statvfs){.f_frsize = 1, .f_bavail = DISK_BYTES, .f_blocks = DISK_BYTES};
    return 0;
}

static void on_made(void *data, const struct made *made)
{
    (void)data;
    backup.done = true;
    backup.code = made->status.code;
    (void)snprintf(backup.why, sizeof backup.why, "%s", made->why);
    if (made->fd >= 0) {
        (void)close(made->fd);
    }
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
        status_is_ok(payload_store_delete(fixture.server->payload_store, &input_digest, NULL)));
}

/* Leaves a backup that has pinned the state and has written nothing yet. */
static int setup(void **state)
{
    (void)state;
    fixture = (struct server_fixture){.request = 0};
    backup.done = false;
    assert_int_equal(uv_sem_init(&resume, 0), 0);
    server_fixture_open(
        &fixture, "raft: {ballast: 0B}\npeers: [{id: s2, address: \"127.0.0.1:7402\"}]\n", NULL);
    test_certificate_for(&user, &fixture.net.ca, "skep://test/user/u");
    end_open(&fixture.net, &fixture.net.client, &fixture.net.ca, &user, NULL);
    server_fixture_connect(&fixture, &fixture.net.client, "");
    server_fixture_deploy(&fixture);
    spawn_with_missing_input();
    struct making *making = NULL;
    assert_true(status_is_ok(making_start(fixture.server, false, on_made, NULL, &making, NULL)));
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    uv_sem_post(&resume);
    int failed = server_fixture_close(&fixture);
    test_certificate_close(&user);
    uv_sem_destroy(&resume);
    return failed;
}

static void backup_finish(void)
{
    uv_sem_post(&resume);
    RUN_UNTIL(&fixture.net, backup.done);
}

static void an_input_that_no_scheduler_has_is_left_out(void **state)
{
    (void)state;
    backup_finish();
    assert_int_equal(backup.code, STATUS_OK);
}

/* The invocation is queued in the pinned state, and nobody knows any more who had its input. */
static void a_missing_input_whose_invocation_ended_meanwhile_fails_the_backup(void **state)
{
    (void)state;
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
    return cmocka_run_group_tests(tests, NULL, NULL);
}
