/* When a deploy uploads its chunks again. The linker replaces client_ask with a scripted leader. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/cli.h"

static const char *refusal;
static struct bytes detail;
static unsigned refusals, uploads;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
struct status __wrap_client_ask(struct client *c, const struct message *m, uint32_t timeout_ms,
                                struct arena *a, struct message *answer, struct errmsg *msg);

struct status __wrap_client_ask(struct client *, const struct message *, uint32_t, struct arena *,
                                struct message *answer, struct errmsg *)
{
    enum status_code code = uploads <= refusals ? STATUS_CONFLICT : STATUS_OK;
    *answer = (struct message){
        .type = MESSAGE_REPLY,
        .reply = {.code = code, .message = refusal, .leader = "", .detail = detail}};
    return status_ok();
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static bool upload(void *, int *code)
{
    *code = CLI_DONE;
    uploads++;
    return true;
}

static bool deploy(const char *refused_with, unsigned times)
{
    struct arena a = {};
    struct message answer;
    int code = CLI_DONE;
    refusal = refused_with;
    refusals = times;
    uploads = 0;
    bool done = cli_upload(nullptr, upload, nullptr, &(struct message){.type = MESSAGE_DEPLOY},
                           1000, &a, &answer, &code);
    arena_close(&a);
    return done;
}

static void a_leader_that_lacks_chunks_gets_them_again(void **)
{
    static const char code[] = "upload_incomplete";
    detail = bytes_of(code, sizeof code - 1);
    assert_true(deploy("chunks are missing", 1));
    assert_int_equal(uploads, 2);
    assert_false(deploy("chunks are missing", UINT32_MAX));
    detail = bytes_of(nullptr, 0);
}

static void another_conflict_is_final(void **)
{
    assert_false(deploy("function f already exists", 1));
    assert_int_equal(uploads, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_that_lacks_chunks_gets_them_again),
        cmocka_unit_test(another_conflict_is_final),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
