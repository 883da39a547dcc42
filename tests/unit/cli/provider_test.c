/* The provider contract: requests, answers, and the bounds on a provider's process. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/pool/provider_process.h"
#include "common/mem.h"

#include <poll.h>
#include <string.h>

static struct arena arena;
static struct provider_answer answer;
static struct errmsg msg;

static int teardown(void **)
{
    arena_close(&arena);
    return 0;
}

static enum status_code decode(const char *text, enum provider_action action)
{
    return provider_answer_decode(bytes_of(text, strlen(text)), action, &arena, &answer, &msg).code;
}

static void says(const char *text)
{
    if (strstr(msg.text, text) == nullptr) {
        fail_msg("\"%s\" lacks \"%s\"", msg.text, text);
    }
}

static void only_an_add_has_the_token(void **)
{
    static const char *const expected[] = {
        [PROVIDER_ADD] = "{\"do\":\"add\",\"cluster\":\"c\",\"pool\":\"p\",\"machine\":\"m\","
                         "\"labels\":{\"zone\":\"a\"},\"options\":{\"a.b\":\"\\\"\"},"
                         "\"token\":\"t\",\"user_data\":\"u\\n\"}\n",
        [PROVIDER_REMOVE] = "{\"do\":\"remove\",\"cluster\":\"c\",\"pool\":\"p\",\"machine\":\"m\","
                            "\"labels\":{\"zone\":\"a\"},\"options\":{\"a.b\":\"\\\"\"}}\n",
        [PROVIDER_LIST] = "{\"do\":\"list\",\"cluster\":\"c\",\"pool\":\"p\","
                          "\"labels\":{\"zone\":\"a\"},\"options\":{\"a.b\":\"\\\"\"}}\n"};
    struct pair fields[] = {{.key = "order", .value = "1"},
                            {.key = "label.zone", .value = "a"},
                            {.key = "option.a.b", .value = "\""}};
    struct provider_request r = {.cluster = "c",
                                 .pool = "p",
                                 .machine = "m",
                                 .token = "t",
                                 .user_data = "u\n",
                                 .order = &(struct record){.fields = fields, .fields_count = 3}};
    for (r.action = PROVIDER_ADD; r.action <= PROVIDER_LIST; r.action++) {
        struct buffer text = {};
        assert_true(status_is_ok(provider_request_encode(&r, &text)));
        assert_true(status_is_ok(buffer_append(&text, "", 1)));
        assert_string_equal((const char *)text.data, expected[r.action]);
        buffer_close(&text);
    }
}

static void a_failure_has_a_known_error_and_a_bounded_delay(void **)
{
    assert_int_equal(decode("{\"ok\":false,\"error\":\"quota\",\"message\":\"a\\nb\\u009b\","
                            "\"retry_after_s\":600,\"new\":[]}",
                            PROVIDER_LIST),
                     STATUS_OK);
    assert_string_equal(answer.error, "quota");
    assert_string_equal(answer.message, "a b  ");
    assert_int_equal(answer.retry_after_s, 600);
    assert_int_equal(decode("{\"ok\":false,\"error\":\"x\",\"retry_after_s\":1e30}", PROVIDER_ADD),
                     STATUS_OK);
    assert_string_equal(answer.error, "internal");
    assert_int_equal(answer.retry_after_s, PROVIDER_RETRY_AFTER_S_MAX);
    assert_int_equal(decode("{\"ok\":false}", PROVIDER_ADD), STATUS_OK);
    assert_string_equal(answer.error, "internal");
}

static void a_malformed_answer_is_refused_with_its_field(void **)
{
    static const char *const rows[][2] = {
        {"", "no output"},
        {"done", "line 1"},
        {"{\"ok\":true,\"machines\":[]}{}", "not one JSON object"},
        {"{\"ok\":false,\"ok\":true}", "not one JSON object"},
        {"[]", "\"ok\""},
        {"{\"ok\":\"true\"}", "\"ok\""},
        {"{\"ok\":true,\"id\":7}", "\"id\""},
        {"{\"ok\":false,\"retry_after_s\":-1}", "\"retry_after_s\""},
        {"{\"ok\":true}", "\"machines\""},
        {"{\"ok\":true,\"machines\":null}", "\"machines\""},
        {"{\"ok\":true,\"machines\":[1]}", "machines[0]: not an object"},
        {"{\"ok\":true,\"machines\":[{\"machine\":\"a b\"}]}", "machines[0]: \"machine\""},
        {"{\"ok\":true,\"machines\":[{\"machine\":\"a\",\"state\":\"up\"}]}", "\"state\""},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(decode(rows[i][0], PROVIDER_LIST), STATUS_INVALID);
        says(rows[i][1]);
    }
}

/* Decodes HEAD, count times PIECE, and TAIL. */
static enum status_code decode_repeated(const char *head, const char *piece, size_t count,
                                        const char *tail, enum provider_action action)
{
    struct buffer text = {};
    for (size_t i = 0; i < count; i++) {
        assert_true(status_is_ok(buffer_printf(&text, "%s%s", i == 0 ? head : "", piece)));
    }
    assert_true(status_is_ok(buffer_printf(&text, "%s%c", tail, '\0')));
    enum status_code code = decode((const char *)text.data, action);
    buffer_close(&text);
    return code;
}

static void each_limit_holds_at_its_boundary(void **)
{
    for (size_t over = 0; over < 2; over++) {
        enum status_code expected = over ? STATUS_LIMIT : STATUS_OK;
        assert_int_equal(decode_repeated("{\"ok\":true,\"id\":\"", "i",
                                         PROVIDER_ID_BYTES_MAX + over, "\"}", PROVIDER_ADD),
                         expected);
        assert_int_equal(decode_repeated("{\"ok\":true", " ",
                                         PROVIDER_ANSWER_BYTES_MAX - strlen("{\"ok\":true}") + over,
                                         "}", PROVIDER_ADD),
                         expected);
        assert_int_equal(decode_repeated("{\"ok\":true,\"machines\":[",
                                         "{\"machine\":\"a\",\"state\":\"running\"},",
                                         PROVIDER_MACHINES_MAX - 1 + over,
                                         "{\"machine\":\"b\",\"state\":\"stopped\"}]}",
                                         PROVIDER_LIST),
                         expected);
    }
    assert_int_equal(answer.machines_count, PROVIDER_MACHINES_MAX);
    assert_string_equal(answer.machines[PROVIDER_MACHINES_MAX - 1].name, "b");
    assert_string_equal(answer.machines[PROVIDER_MACHINES_MAX - 1].state, "stopped");
}

static void a_long_message_is_cut_between_characters(void **)
{
    assert_int_equal(decode_repeated("{\"ok\":false,\"message\":\"x", "\\u00e9",
                                     PROVIDER_MESSAGE_BYTES_MAX, "\"}", PROVIDER_ADD),
                     STATUS_OK);
    assert_int_equal(strlen(answer.message), PROVIDER_MESSAGE_BYTES_MAX - 1);
}

static void decoding_reports_a_failed_allocation(void **)
{
    mem_fault(0, 1);
    assert_int_equal(decode("{\"ok\":true}", PROVIDER_ADD), STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
}

/* Runs a shell script as a provider that started at time 0, while the time stands at now_ms. */
static enum status_code run(const char *script, const char *request, uint64_t now_ms)
{
    const char *argv[] = {"sh", "-c", script, nullptr};
    struct provider_process p;
    assert_true(status_is_ok(provider_process_start(&p, (char *const *)(uintptr_t)argv,
                                                    bytes_of(request, strlen(request)), 0, &msg)));
    while (!provider_process_step(&p, now_ms)) {
        (void)poll(&(struct pollfd){.fd = p.fd, .events = POLLIN}, 1, 10);
    }
    struct status s = provider_process_answer(&p, PROVIDER_ADD, &arena, &answer, &msg);
    provider_process_close(&p);
    return s.code;
}

static void a_provider_reads_the_request_and_writes_the_answer(void **)
{
    assert_int_equal(run("cat", "{\"ok\":true,\"id\":\"i-1\"}", PROVIDER_RUN_MS_MAX - 1),
                     STATUS_OK);
    assert_string_equal(answer.id, "i-1");
}

static void a_provider_that_fails_may_explain_but_not_succeed(void **)
{
    assert_int_equal(run("cat; exit 3", "{\"ok\":false,\"error\":\"denied\"}", 0), STATUS_OK);
    assert_string_equal(answer.error, "denied");
    assert_int_equal(run("cat; exit 3", "{\"ok\":true}", 0), STATUS_FAILED);
    says("exited with code 3");
    assert_int_equal(run("kill -9 $$", "", 0), STATUS_FAILED);
    says("signal 9");
    assert_int_equal(run("true", "", 0), STATUS_INVALID);
    says("no output");
}

static void a_provider_is_killed_at_its_bounds(void **)
{
    assert_int_equal(run("exec tail -f /dev/null", "", PROVIDER_RUN_MS_MAX), STATUS_LIMIT);
    says("ran for more than 120 s");
    assert_int_equal(run("exec yes", "", 0), STATUS_LIMIT);
    says("wrote more than 2 MiB");
}

static void a_missing_program_is_named(void **)
{
    assert_true(status_is_ok(provider_process_check("sh", &msg)));
    assert_int_equal(provider_process_check("/", &msg).code, STATUS_NOT_FOUND);
    assert_int_equal(provider_process_check("skep-no-provider", &msg).code, STATUS_NOT_FOUND);
    says("skep-no-provider");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_an_add_has_the_token),
        cmocka_unit_test_teardown(a_failure_has_a_known_error_and_a_bounded_delay, teardown),
        cmocka_unit_test_teardown(a_malformed_answer_is_refused_with_its_field, teardown),
        cmocka_unit_test_teardown(each_limit_holds_at_its_boundary, teardown),
        cmocka_unit_test_teardown(a_long_message_is_cut_between_characters, teardown),
        cmocka_unit_test_teardown(decoding_reports_a_failed_allocation, teardown),
        cmocka_unit_test_teardown(a_provider_reads_the_request_and_writes_the_answer, teardown),
        cmocka_unit_test_teardown(a_provider_that_fails_may_explain_but_not_succeed, teardown),
        cmocka_unit_test_teardown(a_provider_is_killed_at_its_bounds, teardown),
        cmocka_unit_test(a_missing_program_is_named),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
