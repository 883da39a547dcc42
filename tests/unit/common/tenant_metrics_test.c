/* The filter for the metrics of a function's own server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/tenant_metrics.h"

#include <string.h>

static void expect_filtered(const char *text, const char *expected)
{
    struct buffer out = {};
    struct errmsg msg = {.text = ""};
    assert_true(status_is_ok(tenant_metrics_filter(bytes_of(text, strlen(text)), &out, &msg)));
    assert_true(status_is_ok(buffer_append(&out, "", 1)));
    assert_string_equal((const char *)out.data, expected);
    buffer_close(&out);
}

static void expect_refused(struct bytes text, const char *why)
{
    struct buffer out = {};
    struct errmsg msg = {.text = ""};
    assert_int_equal(tenant_metrics_filter(text, &out, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, why));
    buffer_close(&out);
}

#define TEXT(literal) bytes_of(literal, sizeof(literal) - 1)

static void ordinary_metrics_pass_unchanged(void **)
{
    const char *text = "# HELP vllm:ttft_seconds Time to the first token.\n"
                       "# TYPE vllm:ttft_seconds histogram\n"
                       "vllm:ttft_seconds_bucket{le=\"+Inf\",model=\"a \\\"b\\\", }\\\\\"} 3.0\n"
                       "uptime 1.5e+09 1700000000000\n"
                       "ratio NaN\n";
    expect_filtered(text, text);
    expect_filtered("", "");
}

static void blanks_comments_and_a_missing_newline_are_tolerated(void **)
{
    expect_filtered("\n# note\n \ta { b = \"1\" , }\t2\n# EOF\nc{} 3", "a{b=\"1\"} 2\nc{} 3\n");
}

static void the_metrics_of_skep_and_prometheus_are_left_out(void **)
{
    expect_filtered("# TYPE skep_alert gauge\n  skep_alert{kind=\"node_lost\"} 1\nskep:rate 1\n"
                    "up 0\nscrape_duration_seconds 9\nALERTS_FOR_STATE 1\nkept 1\n",
                    "kept 1\n");
}

static void the_labels_of_a_target_are_renamed(void **)
{
    expect_filtered("a{job=\"skep\", namespace =\"x\",function=\"x/f\",nodes=\"2\"} 1\n",
                    "a{exported_job=\"skep\",exported_namespace=\"x\",exported_function=\"x/f\","
                    "nodes=\"2\"} 1\n");
}

static void other_ways_to_name_a_metric_are_refused(void **)
{
    expect_refused(TEXT("a 1\na{__name__=\"skep_alert\"} 1\n"), "line 2: a label's name may not");
    expect_refused(TEXT("{\"skep_alert\"} 1\n"), "line 1: a metric's name is expected");
    expect_refused(TEXT("a{\"job\"=\"skep\"} 1\n"), "a label's name and = are expected");
    expect_refused(TEXT("a 1\rskep_alert 1\n"), "a number is expected");
    expect_refused(TEXT("a 1\0skep_alert 1\n"), "not UTF-8");
}

static void broken_lines_are_refused(void **)
{
    expect_refused(TEXT("<html>"), "line 1: a metric's name is expected");
    expect_refused(TEXT("a\n"), "a number is expected");
    expect_refused(TEXT("a{b=\"1\\"), "must be in quotation marks");
    expect_refused(TEXT("a{b=\"1\n\"} 1"), "must be in quotation marks");
    expect_refused(TEXT("a{b=\"1\" c=\"2\"} 1"), "a comma or } is expected");
    expect_refused(TEXT("a{b=\"1\","), "a label's name and = are expected");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ordinary_metrics_pass_unchanged),
        cmocka_unit_test(blanks_comments_and_a_missing_newline_are_tolerated),
        cmocka_unit_test(the_metrics_of_skep_and_prometheus_are_left_out),
        cmocka_unit_test(the_labels_of_a_target_are_renamed),
        cmocka_unit_test(other_ways_to_name_a_metric_are_refused),
        cmocka_unit_test(broken_lines_are_refused),
    };
    return cmocka_run_group_tests_name("tenant_metrics", tests, nullptr, nullptr);
}
