/* What skep-web reads of a request: its target, JSON as serializers write it, and conditions. */
#include "common/http/target.h"
#include "scheduler/web/api/etags.h"
#include "scheduler/web/api/params.h"
#include "scheduler/web/base/json_in.h"

#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static struct arena arena;
static struct errmsg msg;

static struct bytes text_of(const char *text)
{
    return bytes_of(text, strlen(text));
}

/* NULL: it is refused. */
static const struct json_in *parse(const char *text)
{
    const struct json_in *v = nullptr;
    return status_is_ok(json_in_parse(text_of(text), &arena, &v, &msg)) ? v : nullptr;
}

static void a_target_may_be_absolute_and_percent_encoded(void **)
{
    static const char *const rows[][2] = {
        {"/a?b=%6F", "-|/a|b=%6F"},
        {"/pr%6Fbe%2d%5F", "-|/probe-_|"},
        {"/a%2Fb%20%00%25%36%46%C3%6", "-|/a%2Fb%20%00%256F%C3%6|"},
        {"/%%32e/%2%65/%%32%65/%%6F/100%", "-|/%%32e/%2%65/%%32e/%o/100%|"},
        {"https://h:8443/a?b", "h:8443|/a|b"},
        {"HTTP://h", "h|/|"},
        {"https://[::1]?a/b", "[::1]|/|a/b"},
        {"https:///a", "refused"},
        {"https://user@h/a", "refused"},
        {"ftp://h/a", "refused"},
        {"", "refused"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        char text[64], found[64] = "refused";
        struct http_target t;
        (void)snprintf(text, sizeof text, "%s", rows[i][0]);
        if (http_target_split(text, &t) == nullptr) {
            (void)snprintf(found, sizeof found, "%s|%s|%s", t.host != nullptr ? t.host : "-",
                           t.path, t.query);
        }
        assert_string_equal(found, rows[i][1]);
    }
}

static void a_number_is_whole_by_its_value(void **)
{
    static const struct {
        const char *text;
        uint64_t value;
    } whole[] = {{"1000.0", 1000},
                 {"1e3", 1000},
                 {"1.798296E+12", UINT64_C(1798296000000)},
                 {"50e-1", 5},
                 {"0.0e99999999999999999999", 0},
                 {"1844674407370955161.5e1", UINT64_MAX}};
    static const char *const others[] = {"1.5",
                                         "-1",
                                         "1e-1",
                                         "1e20",
                                         "18446744073709551616",
                                         "1.00000000000000000000001",
                                         "1e99999999999999999999"};
    for (size_t i = 0; i < countof(whole); i++) {
        assert_int_equal(parse(whole[i].text)->kind, JSON_IN_WHOLE);
        assert_int_equal(parse(whole[i].text)->number, whole[i].value);
    }
    for (size_t i = 0; i < countof(others); i++) {
        assert_int_equal(parse(others[i])->kind, JSON_IN_NUMBER);
    }
}

static void a_query_reads_numbers_as_json_does(void **)
{
    static const char *const good[] = {"delay_ms=1500.0", "delay_ms=001500", "delay%5Fms=1.5e3"};
    static const char *const bad[] = {"delay_ms=", "delay_ms=1.5", "delay_ms=1%00", "delay_ms=-0",
                                      "delay_ms%00=1"};
    for (size_t i = 0; i < countof(good); i++) {
        struct params p = {};
        assert_int_equal(params_read(&p, ~(param_set)0, good[i], &arena, &msg).code, STATUS_OK);
        assert_int_equal(params_number(&p, PARAM_DELAY_MS, 0), 1500);
    }
    for (size_t i = 0; i < countof(bad); i++) {
        struct params p = {};
        assert_int_equal(params_read(&p, ~(param_set)0, bad[i], &arena, &msg).code, STATUS_INVALID);
    }
}

static void a_null_member_is_absent_but_a_null_item_is_not(void **)
{
    const struct json_in *v = parse("{\"a\": null, \"b\": [null], \"c\": null}");
    assert_true(v->count == 1 && json_in_is(v->first, "b") && v->first->next == nullptr);
    assert_int_equal(v->first->count, 1);
    assert_null(parse("{\"a\": null \"b\": 1}"));
}

static void a_byte_order_mark_is_skipped_and_utf16_is_named(void **)
{
    assert_int_equal(parse("\xEF\xBB\xBF{}")->kind, JSON_IN_OBJECT);
    assert_null(parse("\xFF\xFE{"));
    assert_non_null(strstr(msg.text, "UTF-16"));
}

static void base64_has_two_alphabets_and_may_have_lines(void **)
{
    static const char *const good[] = {"+/+/YQ==", "-_-_YQ==", "-_-_YQ", "+/+\r\n/YQ=\n=\n"};
    static const char *const bad[] = {
        "YQ=", "Y", "YR", "YQ==YQ==", "YWJj=", "YQ===", "YW j", "===="};
    struct bytes data;
    for (size_t i = 0; i < countof(good); i++) {
        const struct json_in v = {.text = text_of(good[i])};
        assert_int_equal(json_in_base64(&v, &arena, &data, &msg).code, STATUS_OK);
        assert_true(bytes_equal(data, text_of("\xFB\xFF\xBF\x61")));
    }
    for (size_t i = 0; i < countof(bad); i++) {
        const struct json_in v = {.text = text_of(bad[i])};
        assert_int_equal(json_in_base64(&v, &arena, &data, &msg).code, STATUS_INVALID);
    }
}

static void every_byte_counts_at_every_place_of_a_long_string(void **)
{
    for (unsigned c = 1; c < 256; c++) {
        for (size_t at = 1; at <= 20; at++) {
            char text[] = "\"AAAAAAAAAAAAAAAAAAAAAAAA\"";
            struct bytes data;
            text[at] = (char)c;
            const struct json_in *v = parse(text);
            assert_int_equal(v != nullptr, c >= ' ' && c < 0x80 && c != '"' && c != '\\');
            assert_true(v == nullptr || bytes_equal(v->text, bytes_of(text + 1, 24)));
            const struct json_in digits = {.text = bytes_of(text + 1, 24)};
            assert_int_equal(status_is_ok(json_in_base64(&digits, &arena, &data, &msg)),
                             isalnum((int)c) != 0 || strchr("+/-_\r\n", (int)c) != nullptr);
        }
    }
}

static void a_condition_is_a_list_of_tags(void **)
{
    static const struct {
        const char *header;
        enum etags_match match;
    } rows[] = {{"*", ETAGS_MATCH},
                {"\"99\", \"17\",", ETAGS_MATCH},
                {"W/\"17\",\"17\"", ETAGS_MATCH},
                {"W/\"17\"", ETAGS_MATCH_WEAKLY},
                {"\"170\", \"1\", \"a,b\"", ETAGS_DIFFER},
                {"17", ETAGS_MALFORMED},
                {"\"17", ETAGS_MALFORMED},
                {"\"17\" \"1\"", ETAGS_MALFORMED},
                {"\"17\", *", ETAGS_MALFORMED},
                {",", ETAGS_MALFORMED}};
    char index[ETAG_DIGITS_MAX + 1];
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(etags_match(rows[i].header, "17"), rows[i].match);
        assert_false(etags_single(rows[i].header, index));
    }
    assert_false(etags_single("\"0\"", index)); /* The leader takes 0 for no condition. */
    assert_true(etags_single("\"17\"", index));
    assert_string_equal(index, "17");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_target_may_be_absolute_and_percent_encoded),
        cmocka_unit_test(a_number_is_whole_by_its_value),
        cmocka_unit_test(a_query_reads_numbers_as_json_does),
        cmocka_unit_test(a_null_member_is_absent_but_a_null_item_is_not),
        cmocka_unit_test(a_byte_order_mark_is_skipped_and_utf16_is_named),
        cmocka_unit_test(base64_has_two_alphabets_and_may_have_lines),
        cmocka_unit_test(every_byte_counts_at_every_place_of_a_long_string),
        cmocka_unit_test(a_condition_is_a_list_of_tags),
    };
    int failed = cmocka_run_group_tests(tests, nullptr, nullptr);
    arena_close(&arena);
    return failed;
}
