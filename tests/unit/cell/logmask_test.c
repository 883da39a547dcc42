/* What the log hides, however the output is cut into writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/logmask.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

#define VALUE "hunter2?hunter2>>>~"

static struct bytes text_of(const char *text)
{
    return bytes_of(text, strlen(text));
}

static void keep(void *out, struct bytes data)
{
    assert_int_equal(buffer_append(out, data.data, data.size).code, STATUS_OK);
}

static void add(struct logmask *m, const char *value)
{
    assert_int_equal(logmask_add(m, text_of(value)).code, STATUS_OK);
}

static void expect_out(struct buffer *out, const char *expected)
{
    keep(out, bytes_of("", 1));
    assert_string_equal((const char *)out->data, expected);
    buffer_close(out);
}

/* Cut in two at every byte, and into single bytes. */
static void expect_masked(struct logmask *m, const char *in, const char *expected)
{
    size_t size = strlen(in);
    struct buffer out = {};
    for (size_t cut = 0; cut <= size; cut++) {
        logmask_write(m, bytes_of(in, cut), keep, &out);
        logmask_write(m, bytes_of(in + cut, size - cut), keep, &out);
        logmask_end(m, keep, &out);
        expect_out(&out, expected);
    }
    for (size_t at = 0; at < size; at++) {
        logmask_write(m, bytes_of(in + at, 1), keep, &out);
    }
    logmask_end(m, keep, &out);
    expect_out(&out, expected);
}

static void expect_one(const char *value, const char *in, const char *expected)
{
    struct logmask m = {.count = 0};
    add(&m, value);
    expect_masked(&m, in, expected);
    logmask_close(&m);
}

static void a_value_is_hidden_wherever_it_is_cut(void **)
{
    expect_one(VALUE, "a " VALUE " b " VALUE "\n", "a *** b ***\n");
    expect_one(VALUE, VALUE VALUE, "***");
    expect_one(VALUE, "hunter2?" VALUE ".", "hunter2?***.");
    expect_one(VALUE, "hunter2?hunter2>> no\n", "hunter2?hunter2>> no\n");
}

static void eight_bytes_are_the_least(void **)
{
    expect_one("1234567", "a 1234567 b", "a 1234567 b");
    expect_one("12345678", "a 12345678 b", "a *** b");
}

static void a_newline_at_the_end_is_no_part_of_it(void **)
{
    expect_one(VALUE "\r\n", "'" VALUE "' " VALUE "\r\n", "'***' ***\r\n");
}

static void values_that_overlap_leave_nothing(void **)
{
    struct logmask m = {.count = 0};
    add(&m, "abcdefgh");
    add(&m, "efghijkl");
    add(&m, "xxabcdefghyy");
    expect_masked(&m, "-abcdefghijkl-xxabcdefghyy-xxabcdefghy-", "-***-***-xx***y-");
    logmask_close(&m);
    expect_one("abababab", "-ababababababa-abababab-", "-***a-***-");
}

/* The texts are those of base64(1) for VALUE behind "", "u:" and "u", and of basenc --base64url. */
static void base64_is_hidden_at_each_place(void **)
{
    expect_one(VALUE, "aHVudGVyMj9odW50ZXIyPj4+fg==\n", "***g==\n");
    expect_one(VALUE, "dTpodW50ZXIyP2h1bnRlcjI+Pj5+\n", "dTp***\n");
    expect_one(VALUE, "dWh1bnRlcjI/aHVudGVyMj4+Pn4=\n", "dW***4=\n");
    expect_one(VALUE, "dWh1bnRlcjI_aHVudGVyMj4-Pn4=\n", "dW***4=\n");
}

static void base64_in_lines_is_hidden(void **)
{
    static const char value[] = VALUE VALUE VALUE VALUE "12";
    expect_one(value,
               "aHVudGVyMj9odW50ZXIyPj4+fmh1bnRlcjI/"
               "aHVudGVyMj4+Pn5odW50ZXIyP2h1bnRlcjI+Pj5+\naHVudGVyMj9odW50ZXIyPj4+fjEy\n",
               "***\n");
    expect_one(value,
               "aHVudGVyMj9odW50ZXIyPj4+fmh1bnRlcjI/"
               "aHVudGVyMj4+Pn5odW50ZXIyP2h1\nbnRlcjI+Pj5+aHVudGVyMj9odW50ZXIyPj4+fjEy\n",
               "***\n");
}

static void what_is_no_beginning_goes_out_at_once(void **)
{
    struct logmask m = {.count = 0};
    struct buffer out = {};
    add(&m, VALUE);
    logmask_write(&m, text_of("a line\nhunt"), keep, &out);
    expect_out(&out, "a line\n");
    logmask_write(&m, text_of("ed\n"), keep, &out);
    expect_out(&out, "hunted\n");
    logmask_close(&m);
}

static void a_long_beginning_at_the_end_is_hidden(void **)
{
    expect_one(VALUE, "a hunter2", "a hunter2");
    expect_one(VALUE, "a hunter2?", "a ***");
}

static void the_largest_value_is_hidden_in_a_long_write(void **)
{
    enum { SIZE = LOGMASK_VALUE_BYTES_MAX, TIMES = 5 };
    static uint8_t in[TIMES * (SIZE + 1)];
    struct logmask m = {.count = 0};
    struct buffer out = {};
    for (size_t i = 0; i < sizeof in; i++) {
        in[i] = i % (SIZE + 1) == SIZE ? '\n' : 'a';
    }
    assert_int_equal(logmask_add(&m, bytes_of(in, SIZE + 1)).code, STATUS_LIMIT);
    assert_int_equal(logmask_add(&m, bytes_of(in, SIZE)).code, STATUS_OK);
    logmask_write(&m, bytes_of(in, sizeof in), keep, &out);
    expect_out(&out, "***\n***\n***\n***\n***\n");
    logmask_close(&m);
}

static void the_value_added_longest_ago_goes(void **)
{
    struct logmask m = {.count = 0};
    char value[32];
    for (int i = 0; i <= LOGMASK_VALUES_MAX; i++) {
        (void)snprintf(value, sizeof value, "value-%02d", i);
        add(&m, value);
        add(&m, "value-00");
    }
    expect_masked(&m, "value-00 value-01 value-02 value-48\n", "*** value-01 *** ***\n");
    logmask_close(&m);
}

static void without_memory_the_mask_stays(void **)
{
    for (unsigned n = 0, faults = 1; faults > 0; n++) {
        struct logmask m = {.count = 0};
        add(&m, "12345678");
        mem_fault(n, 1);
        struct status s = logmask_add(&m, text_of("another line\n" VALUE));
        faults = mem_fault_clear();
        assert_int_equal(s.code, faults > 0 ? STATUS_NOMEM : STATUS_OK);
        expect_masked(&m, "12345678 " VALUE "\n", faults > 0 ? "*** " VALUE "\n" : "*** ***\n");
        logmask_close(&m);
    }
}

static void the_work_grows_with_what_is_looked_for(void **)
{
    struct logmask m = {.count = 0};
    struct buffer out = {};
    assert_int_equal(logmask_write(&m, text_of("aaaa"), keep, &out), 4);
    add(&m, "aaaaaaaa1");
    assert_int_equal(logmask_write(&m, text_of("...."), keep, &out), 4);
    size_t one = logmask_write(&m, text_of("aaaa"), keep, &out);
    add(&m, "aaaaaaaa2");
    assert_true(one > 4);
    assert_int_equal(logmask_write(&m, text_of("aaaa"), keep, &out) - 4, 2 * (one - 4));
    buffer_close(&out);
    logmask_close(&m);
}

/* The texts are those of Python's json.dumps and repr, once and twice, of PHP and of Go. */
static void escapes_are_hidden(void **)
{
    expect_one("pa\\ss\"w'ord", "\"pa\\\\ss\\\"w'ord\" 'pa\\\\ss\"w\\'ord'\n", "\"***\" '***'\n");
    expect_one("pa\\ss\"word", "\\\"pa\\\\\\\\ss\\\\\\\"word\\\"\n", "\\\"***\\\"\n");
    expect_one("do\\not\ttell", "'do\\\\not\\ttell'\n", "'***'\n");
    expect_one("a/b<c>d&e", "a\\/b\\u003cc\\u003Ed\\u0026e\n", "***\n");
    expect_one("one\r\ntwo\r\n3", "one\\r\\ntwo\\r\\n3 one\\ntwo\\n3 one\ntwo\n3.", "*** *** ***.");
    expect_one("pass\\x4", "pass\\\\x4!", "pass\\\\x4!");
    expect_one("passw\\x4", "passw\\\\x4! passw\\\\x4", "***! ***");
    expect_one(VALUE, "C:\\temp\\x\\u12 \\\n", "C:\\temp\\x\\u12 \\\n");
}

static void escapes_of_other_characters_than_ascii_are_hidden(void **)
{
    static const char value[] = "s\xC3\xA9\xE2\x82\xAC\xF0\x9F\x98\x80\xC2\xA0z";
    expect_one(value, "-s\\u00e9\\u20ac\\ud83d\\ude00\\u00a0z-", "-***-");
    expect_one(value, "-s\xC3\xA9\xE2\x82\xAC\\U0001f600\\xa0z-", "-***-");
    expect_one(value, "b's\\xc3\\xa9\\xe2\\x82\\xac\\xf0\\x9f\\x98\\x80\\xc2\\xa0z'", "b'***'");
    expect_one("not\xFFutf-8", "'not\\udcffutf-8'", "'***'");
}

static void a_byte_order_mark_is_no_part_of_it(void **)
{
    expect_one("\xEF\xBB\xBF" VALUE "\r\n", VALUE " '\\ufeff" VALUE "'", "*** '\\ufeff***'");
    expect_one("\xEF\xBB\xBF" VALUE, "aHVudGVyMj9odW50ZXIyPj4+fg==\n", "***g==\n");
    static const char utf16[] = "\xFF\xFEp\0a\0s\0s\0w\0o\0r\0d\0\r\0\n";
    struct logmask m = {.count = 0};
    assert_int_equal(logmask_add(&m, bytes_of(utf16, sizeof utf16)).code, STATUS_OK);
    expect_masked(&m, "a password.", "a ***.");
    logmask_close(&m);
}

static void each_long_line_is_hidden(void **)
{
    static const char value[] =
        "key:\n  0123456789abcdef  \n0123456789abcde\nxx0123456789abcdefyy\n";
    expect_one(value, "1 0123456789abcdef\n2 0123456789abcde\n", "1 ***\n2 0123456789abcde\n");
    expect_one(value, "xx0123456789abcdefy. xx0123456789abcdefyy key:.", "xx***y. *** key:.");
    /* A key inside a JSON file, printed after the file was parsed. */
    expect_one("{\"keys\": [\"BEGIN\\nQk9EWS1PRi1USEUt\\/S0VZ\\nEND\"]}",
               "BEGIN\nQk9EWS1PRi1USEUt/S0VZ\nEND\n", "BEGIN\n***\nEND\n");
    expect_one("{\"key\": \"BEGIN\\nQk9EWS1PRi1USEUt\\/S0VZ\\nEND\"}",
               "BEGIN\nQk9EWS1PRi1USEUt/S0VZ\nEND\n", "***\n");
}

static void the_work_does_not_grow_with_the_number_of_lines(void **)
{
    static char value[LOGMASK_VALUE_BYTES_MAX + 1];
    enum { LINE = 32, LINES = LOGMASK_VALUE_BYTES_MAX / LINE };
    for (unsigned n = 0; n < LINES; n++) {
        (void)snprintf(value + n * LINE, LINE + 1, "%031u\n", n * 7919);
    }
    struct logmask m = {.count = 0};
    struct buffer out = {};
    add(&m, value);
    size_t work = logmask_write(&m, bytes_of(value + (LINES - 1) * LINE, LINE), keep, &out);
    expect_out(&out, "***\n");
    assert_in_range(work, LINE, 40 * LINE);
    logmask_close(&m);
}

static void the_largest_value_is_hidden_with_the_longest_escapes(void **)
{
    static uint8_t value[LOGMASK_VALUE_BYTES_MAX];
    struct logmask m = {.count = 0};
    struct buffer out = {};
    memset(value, 1, sizeof value);
    assert_int_equal(logmask_add(&m, bytes_of(value, sizeof value)).code, STATUS_OK);
    for (size_t i = 0; i < sizeof value; i++) {
        logmask_write(&m, text_of("\\u0001"), keep, &out);
    }
    logmask_write(&m, text_of("\n"), keep, &out);
    expect_out(&out, "***\n");
    logmask_close(&m);
}

static void endless_backslashes_do_not_wait_for_ever(void **)
{
    static uint8_t in[32 * LOGMASK_VALUE_BYTES_MAX];
    struct logmask m = {.count = 0};
    struct buffer out = {};
    memset(in, '\\', sizeof in);
    in[0] = (uint8_t)VALUE[0];
    add(&m, VALUE);
    logmask_write(&m, bytes_of(in, sizeof in), keep, &out);
    assert_in_range(out.size, sizeof in - 6 * LOGMASK_VALUE_BYTES_MAX, sizeof in);
    logmask_flush(&m, keep, &out);
    assert_true(bytes_equal(bytes_of(out.data, out.size), bytes_of(in, sizeof in)));
    buffer_close(&out);
    logmask_close(&m);
}

static void a_complete_text_may_end_like_a_beginning(void **)
{
    struct logmask m = {.count = 0};
    struct buffer out = {};
    add(&m, "postgres://app:hunter2@db");
    logmask_write(&m, text_of("no postgres"), keep, &out);
    logmask_flush(&m, keep, &out);
    expect_out(&out, "no postgres");
    logmask_close(&m);
}

static void pinned_values_stay_also_in_a_copy(void **)
{
    struct logmask m = {.count = 0}, copy = {.count = 0};
    struct buffer saved = {};
    char value[32];
    add(&m, "value-00");
    logmask_pin(&m);
    for (int i = 1; i < LOGMASK_VALUES_MAX; i++) {
        (void)snprintf(value, sizeof value, "value-%02d", i);
        add(&m, value);
        logmask_pin(&m);
    }
    assert_int_equal(logmask_save(&m, &saved).code, STATUS_OK);
    add(&copy, "value-48");
    assert_int_equal(logmask_load(&copy, bytes_of(saved.data, saved.size - 1)).code,
                     STATUS_CORRUPT);
    expect_masked(&copy, "value-00 value-48\n", "value-00 ***\n");
    assert_int_equal(logmask_load(&copy, bytes_of(saved.data, saved.size)).code, STATUS_OK);
    expect_masked(&copy, "value-00 value-01 value-02 value-48\n", "*** value-01 *** ***\n");
    buffer_close(&saved);
    logmask_close(&copy);
    logmask_close(&m);
}

/* Moves the offsets as if the beginning of the value had been printed for almost 4 GiB. */
static void a_match_is_not_mistaken_for_one_4_gib_earlier(void **)
{
    enum { REPEATS = 100 };
    const uint32_t skipped = UINT32_MAX - 2 * REPEATS + 10;
    struct logmask m = {.count = 0};
    struct buffer out = {};
    add(&m, "abababab");
    for (int k = 0; k < REPEATS; k++) {
        logmask_write(&m, text_of("ab"), keep, &out);
    }
    logmask_write(&m, text_of("aaa"), keep, &out);
    m.normal.unescape.next += skipped;
    m.normal.starts[m.normal.count - 1] += skipped;
    logmask_write(&m, text_of("b\\x61babab."), keep, &out);
    logmask_flush(&m, keep, &out);
    expect_out(&out, "***aa***.");
    logmask_close(&m);
}

static void each_long_variable_is_hidden(void **)
{
    const char *env =
        "USER=shop\nexport KEY='made-up?~'\nnot a variable\nTWO=\"first-of-two-lines\\nb\"\n";
    expect_one(env, "shop made-up?~.", "shop ***.");
    expect_one(env, "'first-of-two-lines\\nb' first-of-two-lines", "'***' ***");
    expect_one(env, "bWFkZS11cD9+ bWFkZS11cD9-", "*** ***");
    expect_one("{\"KEY\": \"made\\u002dup\\\"1\", \"B\": \"1234567\"}", "made-up\"1 1234567",
               "*** 1234567");
}

static void all_variables_of_the_largest_secret_are_hidden(void **)
{
    enum { LINE_BYTES = 64, LINES = LOGMASK_VALUE_BYTES_MAX / LINE_BYTES };
    static char env[LOGMASK_VALUE_BYTES_MAX + 1];
    for (int i = 0; i < LINES; i++) {
        (void)snprintf(env + (size_t)i * LINE_BYTES, LINE_BYTES + 1, "K=%03d%058d\n", i, 0);
    }
    char last[LINE_BYTES];
    (void)snprintf(last, sizeof last, "%03d%058d", LINES - 1, 0);
    expect_one(env, last, "***");
}

static void a_variable_is_hidden_with_all_of_its_first_character(void **)
{
    expect_one("KEY=\u00A7secrets\n", "a \u00A7secrets \u00A7se \xC2", "a *** \u00A7se \xC2");
}

static void expect_overwritten(const char *value, const char *in, const char *expected)
{
    struct logmask m = {.count = 0};
    char text[128];
    add(&m, value);
    for (int round = 0; round < 2; round++) {
        (void)snprintf(text, sizeof text, "%s", in);
        logmask_overwrite(&m, (uint8_t *)text, strlen(text));
        assert_string_equal(text, expected);
    }
    expect_masked(&m, "plain", "plain");
    logmask_close(&m);
}

static void an_overwritten_text_keeps_its_size_and_its_encoding(void **)
{
    expect_overwritten("12345678", "[\"12345678\",\"1234567", "[\"********\",\"1234567");
    expect_overwritten("1234\"5678", "\"1234\\\"5678\\\"\"", "\"**********\\\"\"");
    expect_overwritten("12345678\\", "\"12345678\\\\\"", "\"**********\"");
    expect_overwritten("KEY=\xC2\xA7"
                       "2345678\n",
                       "\"\xC2\xA7"
                       "2345678\"",
                       "\"*********\"");
    expect_overwritten("short", "short", "short");
}

static void the_largest_text_is_overwritten_to_its_end(void **)
{
    static uint8_t text[LOGMASK_OVERWRITE_BYTES_MAX];
    struct logmask m = {.count = 0};
    memset(text, 'a', sizeof text);
    add(&m, "aaaaaaaa");
    logmask_overwrite(&m, text, sizeof text);
    assert_null(memchr(text, 'a', sizeof text));
    logmask_close(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_value_is_hidden_wherever_it_is_cut),
        cmocka_unit_test(eight_bytes_are_the_least),
        cmocka_unit_test(a_newline_at_the_end_is_no_part_of_it),
        cmocka_unit_test(values_that_overlap_leave_nothing),
        cmocka_unit_test(base64_is_hidden_at_each_place),
        cmocka_unit_test(base64_in_lines_is_hidden),
        cmocka_unit_test(what_is_no_beginning_goes_out_at_once),
        cmocka_unit_test(a_long_beginning_at_the_end_is_hidden),
        cmocka_unit_test(the_largest_value_is_hidden_in_a_long_write),
        cmocka_unit_test(the_value_added_longest_ago_goes),
        cmocka_unit_test(the_work_grows_with_what_is_looked_for),
        cmocka_unit_test(without_memory_the_mask_stays),
        cmocka_unit_test(escapes_are_hidden),
        cmocka_unit_test(escapes_of_other_characters_than_ascii_are_hidden),
        cmocka_unit_test(a_byte_order_mark_is_no_part_of_it),
        cmocka_unit_test(each_long_line_is_hidden),
        cmocka_unit_test(each_long_variable_is_hidden),
        cmocka_unit_test(all_variables_of_the_largest_secret_are_hidden),
        cmocka_unit_test(the_work_does_not_grow_with_the_number_of_lines),
        cmocka_unit_test(the_largest_value_is_hidden_with_the_longest_escapes),
        cmocka_unit_test(endless_backslashes_do_not_wait_for_ever),
        cmocka_unit_test(a_complete_text_may_end_like_a_beginning),
        cmocka_unit_test(a_match_is_not_mistaken_for_one_4_gib_earlier),
        cmocka_unit_test(pinned_values_stay_also_in_a_copy),
        cmocka_unit_test(a_variable_is_hidden_with_all_of_its_first_character),
        cmocka_unit_test(an_overwritten_text_keeps_its_size_and_its_encoding),
        cmocka_unit_test(the_largest_text_is_overwritten_to_its_end),
    };
    return cmocka_run_group_tests_name("log mask", tests, nullptr, nullptr);
}
