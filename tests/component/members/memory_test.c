/* A scheduler takes no more work than the memory of its process allows. */
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static struct server_fixture fixture;
static struct message answer;

/* In the place of common/memory_limit.c: less than one input needs. */
uint64_t memory_limit(void);
uint64_t memory_limit(void)
{
    return SPAWN_INLINE_BYTES_MAX;
}

static void work_over_the_memory_is_refused_with_what_to_do(void **)
{
    struct test_certificate user;
    server_fixture_open(&fixture, "peers:\n  - {id: s2, address: \"127.0.0.1:7402\"}\n", nullptr);
    test_certificate_for(&user, &fixture.net.ca, "skep://test/user/u");
    end_open(&fixture.net, &fixture.net.client, &fixture.net.ca, &user, nullptr);
    server_fixture_connect(&fixture, &fixture.net.client, "");
    server_fixture_deploy(&fixture);
    static uint8_t input[SPAWN_INLINE_BYTES_MAX];
    struct message spawn = {
        .type = MESSAGE_SPAWN,
        .spawn = {.function = "f", .key = "", .payload = bytes_of(input, sizeof input)}};
    server_fixture_ask(&fixture, &spawn, MESSAGE_SPAWN_REPLY, &answer);
    assert_int_equal(answer.spawn_reply.code, STATUS_LIMIT);
    assert_non_null(strstr(answer.spawn_reply.message, "give the schedulers more memory"));
    assert_int_equal(server_fixture_close(&fixture), 0);
    test_certificate_close(&user);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(work_over_the_memory_is_refused_with_what_to_do),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
