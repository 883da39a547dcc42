/* The payload of skep call and skep run. */
#include "cli/common/cli.h"
#include "tests/unit/config/folder.h"

/* skep spawn does not reach the private cluster of skep run. */
static void a_large_payload_needs_a_deployed_function(void **)
{
    const struct cli cli = {.options = {.file = "/dev/zero"}, .argc = 1};
    struct buffer payload = {};
    struct errmsg msg = {.text = ""};
    assert_int_equal(payload_read(&cli, PAYLOAD_BYTES_MAX, &payload, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "for a function that you have deployed, skep spawn --wait"));
    buffer_close(&payload);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_large_payload_needs_a_deployed_function),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
