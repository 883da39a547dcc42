/* The routes from the table of requests: what they offer, their JSON, and uploads' turns. */
#include "proto/codec.h"
#include "proto/frames.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/web/api/message_json.h"
#include "scheduler/web/api/request_table.h"
#include "scheduler/web/upstream/upload_turns.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static struct arena arena;
static struct errmsg msg;
static struct message m;

static const struct json_in *parse(const char *text)
{
    const struct json_in *v = nullptr;
    assert_true(status_is_ok(json_in_parse(bytes_of(text, strlen(text)), &arena, &v, &msg)));
    return v;
}

static void refused(struct status s, enum status_code code, const char *says)
{
    assert_int_equal(s.code, code);
    if (strstr(msg.text, says) == nullptr) {
        fail_msg("%s", msg.text);
    }
}

static bool is_offered(enum request_kind kind, const char *name)
{
    const struct request_row *row = nullptr;
    assert_true(status_is_ok(request_find(kind, name, &row, &msg)));
    return status_is_ok(request_check_token(row, &msg));
}

static void each_row_has_a_route_or_a_reason(void **state)
{
#define NAME(name, permission, object, audit, handler) name,
#define MESSAGE_NAME(upper, name, permission, object, audit) name,
    static const char *const queries[] = {QUERIES(NAME)}, *const actions[] = {ACTIONS(NAME)},
                             *const messages[] = {USER_MESSAGES(MESSAGE_NAME)};
    char without[256] = "";
    (void)state;
    for (size_t i = 0; i < countof(queries); i++) {
        assert_true(is_offered(REQUEST_QUERY, queries[i]));
    }
    for (size_t i = 0; i < countof(actions); i++) {
        if (!is_offered(REQUEST_ACTION, actions[i])) {
            assert_non_null(strstr(msg.text, "requires a user with a certificate"));
        } else if (request_arguments(actions[i]) == nullptr) {
            fail_msg("list the arguments of %s in scheduler/web/api/request_table.c", actions[i]);
        }
    }
    for (size_t i = 0; i < countof(messages); i++) {
        if (!is_offered(REQUEST_MESSAGE, messages[i])) {
            (void)snprintf(without + strlen(without), sizeof without - strlen(without), "%s ",
                           messages[i]);
        }
    }
    assert_string_equal(without,
                        "call_cancel credit items renew payload_put backup_get backup_data ");
    for (const struct request_row *row = request_rows(REQUEST_MESSAGE); row->name != nullptr;
         row++) {
        assert_string_equal(row->name, message_type_name(row->type)); /* The CLI's path. */
    }
    assert_false(is_offered(REQUEST_ACTION, "api_token.rotate"));
    const struct request_row *row = nullptr;
    refused(request_find(REQUEST_ACTION, "node.drian", &row, &msg), STATUS_NOT_FOUND,
            "did you mean node.drain?");
}

static struct status message_read(enum message_type type, const char *text)
{
    return message_json_read(parse(text), type, &arena, &m, &msg);
}

static void a_message_is_read_by_its_fields(void **)
{
    assert_true(status_is_ok(message_read(
        MESSAGE_DEPLOY, "{\"dry_run\": true, \"inventory\": \"a\\u0000b\", \"spec\": {\"name\": "
                        "\"f\", \"cpu_millis\": 5, \"chunks_base64\": \"/w==\", \"env\": "
                        "[{\"key\": \"A\"}, {\"key\": \"B\", \"value\": \"2\"}]}}")));
    const struct function_spec *spec = m.deploy.spec;
    assert_true(m.deploy.dry_run && m.deploy.inventory.size == 3 && spec->cpu_millis == 5);
    assert_true(bytes_equal(spec->chunks, bytes_of("\xff", 1)) && spec->env_count == 2);
    assert_string_equal(spec->runtime, "");
    assert_string_equal(spec->env[0].value, "");
    assert_string_equal(spec->env[1].value, "2");
}

static void a_wrong_field_is_named(void **)
{
    static const char *const cases[][2] = {
        {"{}", "spec is missing"},
        {"{\"spec\": []}", "spec: an object"},
        {"{\"spec\": {\"nmae\": \"f\"}}", "spec: unexpected key \"nmae\""},
        {"{\"spec\": {\"name\": \"a\\u0000\"}}", "spec: name: a string without NUL"},
        {"{\"spec\": {\"cpu_millis\": 4294967296}}", "cpu_millis: a whole number up to 4294967295"},
        {"{\"spec\": {\"env\": [{}, {\"key\": 1}]}}", "spec: env[1]: key: a string"},
        {"{\"spec\": {\"env\": {}}}", "env: a list"},
        {"{\"spec\": {}, \"dry_run\": 1}", "dry_run: true or false"},
        {"{\"inventory\": \"\", \"inventory_base64\": \"\"}", "once each"},
        {"{\"inventory_base64\": \"*\"}", "inventory_base64: "},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        refused(message_read(MESSAGE_DEPLOY, cases[i][0]), STATUS_INVALID, cases[i][1]);
    }
}

static void an_answer_is_written_without_its_status(void **)
{
    struct json_out o = {};
    struct pair field = {.key = "a", .value = "\"", .value_kind = 1};
    struct record row = {.fields = &field, .fields_count = 1};
    static const char expected[] = "{\"message\":\"\",\"rows\":[{\"fields\":[{\"key\":\"a\","
                                   "\"value\":\"\\\"\",\"value_kind\":1}]}],\"pages\":0";
    message_json_write(
        &o, &(struct message){.type = MESSAGE_RECORDS,
                              .records = {.message = "", .rows = &row, .rows_count = 1}});
    assert_true(o.text.size >= sizeof expected);
    assert_memory_equal(o.text.data, expected, sizeof expected - 1);
    json_out_close(&o);
}

static struct status query_read(const char *text)
{
    return message_json_read_query(text, "why", &arena, &m, &msg);
}

static void a_query_string_has_the_fields_of_a_query(void **)
{
    assert_true(status_is_ok(query_read("name=shop%2F7&limit=7&newest=true&after=true")));
    assert_string_equal(m.query.what, "why");
    assert_string_equal(m.query.name, "shop/7");
    assert_string_equal(m.query.after, "true");
    assert_true(m.query.limit == 7 && m.query.newest);
    refused(query_read("what=nodes"), STATUS_INVALID, "once each: name, ");
    refused(query_read("limit=1&limit=2"), STATUS_INVALID, "once each");
    refused(query_read("limit=x"), STATUS_INVALID, "limit: a whole number");
    refused(query_read("newest=1"), STATUS_INVALID, "newest: true or false");
    refused(query_read("name=%0"), STATUS_INVALID, "two digits");
    refused(query_read("name=a%00"), STATUS_INVALID, "without NUL");
}

static struct status action_read(const char *action, const char *text)
{
    return message_json_read_action(parse(text), request_arguments(action), &arena, &m.admin, &msg);
}

static void an_action_takes_only_its_own_arguments(void **)
{
    assert_true(status_is_ok(action_read(
        "node.drain", "{\"name\": \"n1\", \"args\": {\"deadline_ms\": 5e3, \"now\": true}}")));
    assert_string_equal(m.admin.name, "n1");
    assert_string_equal(arg_find(&m.admin, "deadline_ms"), "5000");
    assert_string_equal(arg_find(&m.admin, "now"), "true");
    assert_true(status_is_ok(action_read("dead.purge", "{\"args\": {\"all\": false}}")));
    assert_string_equal(arg_find(&m.admin, "all"), "");
    assert_true(
        status_is_ok(action_read("pool.set", "{\"args\": {\"label\": [\"a=1\", \"b=2\"]}}")));
    assert_int_equal(m.admin.args_count, 2);
    refused(action_read("dead.purge", "{\"args\": {\"all\": \"no\"}}"), STATUS_INVALID,
            "args: all: true or false");
    refused(action_read("function.rollback", "{\"args\": {\"revison\": \"1\"}}"), STATUS_INVALID,
            "\"revison\"; allowed, once each: revision if_index");
    refused(action_read("function.rollback", "{\"args\": {\"revision\": []}}"), STATUS_INVALID,
            "revision: a string");
    refused(action_read("function.rollback", "{\"revision\": \"1\"}"), STATUS_INVALID,
            "name, args");
}

static void a_frame_is_taken_only_whole(void **)
{
    struct buffer b = {};
    struct bytes payload;
    assert_true(
        status_is_ok(frame_put(&b, &(struct message){.type = MESSAGE_QUERY, .request = 7})));
    for (size_t size = 0; size < b.size; size++) {
        assert_int_equal(frame_take(&(struct bytes){b.data, size}, &payload), FRAME_INCOMPLETE);
    }
    assert_true(status_is_ok(frame_put(&b, nullptr)));
    assert_true(status_is_ok(buffer_put_u32(&b, FRAME_BYTES_MAX + 1)));
    struct bytes rest = bytes_of(b.data, b.size);
    assert_int_equal(frame_take(&rest, &payload), FRAME_WHOLE);
    assert_true(status_is_ok(message_decode(payload, &arena, &m, nullptr)) && m.request == 7);
    assert_true(frame_take(&rest, &payload) == FRAME_WHOLE && payload.size == 0);
    assert_int_equal(frame_take(&rest, &payload), FRAME_TOO_LARGE);
    buffer_close(&b);
}

static void begun(void *data)
{
    *(bool *)data = true;
}

static void an_upload_waits_only_for_its_own_namespace(void **)
{
    static struct upload_turns all;
    struct upload_turn t[6];
    bool began[6] = {false};
    for (size_t i = 0; i < 6; i++) {
        t[i] = (struct upload_turn){
            .bytes = UPLOAD_TURNS_BYTES / 2, .begin = begun, .data = &began[i]};
        assert_int_equal(upload_turn_take(&all, i == 5, &t[i]), i < 2 || i == 5);
    }
    upload_turn_end(&t[2]);
    upload_turn_end(&t[5]);
    assert_false(began[3]);
    upload_turn_end(&t[0]);
    assert_true(!began[2] && began[3] && !began[4]);
    for (size_t i = 0; i < 6; i++) {
        upload_turn_end(&t[i]);
    }
    assert_true(began[4] && all.lanes[0].bytes == 0 && all.lanes[0].waiting == nullptr);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_row_has_a_route_or_a_reason),
        cmocka_unit_test(a_message_is_read_by_its_fields),
        cmocka_unit_test(a_wrong_field_is_named),
        cmocka_unit_test(an_answer_is_written_without_its_status),
        cmocka_unit_test(a_query_string_has_the_fields_of_a_query),
        cmocka_unit_test(an_action_takes_only_its_own_arguments),
        cmocka_unit_test(a_frame_is_taken_only_whole),
        cmocka_unit_test(an_upload_waits_only_for_its_own_namespace),
    };
    int failed = cmocka_run_group_tests(tests, nullptr, nullptr);
    arena_close(&arena);
    return failed;
}
