/* Many daemons' metrics in one text: what is merged, and what no daemon may say. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "common/metrics.h"
#include "common/metrics_merge.h"

#include <string.h>

#define A "# HELP skep_a A.\n# TYPE skep_a gauge\n"
#define H "# HELP skep_h H.\n# TYPE skep_h histogram\n"

static struct errmsg msg;

static enum status_code add(struct metrics_merge *m, const char *daemon, const char *text)
{
    return metrics_merge_add(m, daemon, "agent", bytes_of(text, strlen(text)), &msg).code;
}

static void expect_text(const struct metrics_merge *m, const char *text)
{
    struct buffer out = {0};
    assert_int_equal(metrics_merge_print(m, &out).code, STATUS_OK);
    assert_int_equal(out.size, m->bytes);
    assert_int_equal(buffer_append(&out, "", 1).code, STATUS_OK);
    assert_string_equal((const char *)out.data, text);
    buffer_close(&out);
}

static void a_family_stands_once_with_the_series_of_all(void **state)
{
    (void)state;
    struct metrics_merge m = {.bytes_max = 4096};
    assert_int_equal(add(&m, "n1", A "skep_a 1\n" H "skep_h_bucket{le=\"+Inf\"} 2\n"), STATUS_OK);
    assert_int_equal(add(&m, "n2", H "skep_h_sum 1e-05\n" A "skep_a{x=\"\\\"}\"} NaN\n"),
                     STATUS_OK);
    assert_int_equal(add(&m, "n3", ""), STATUS_OK);
    expect_text(&m, A "skep_a{daemon=\"n1\",role=\"agent\"} 1\n"
                      "skep_a{daemon=\"n2\",role=\"agent\",x=\"\\\"}\"} NaN\n" H
                      "skep_h_bucket{daemon=\"n1\",role=\"agent\",le=\"+Inf\"} 2\n"
                      "skep_h_sum{daemon=\"n2\",role=\"agent\"} 1e-05\n");
    metrics_merge_close(&m);
}

static void whatever_a_registry_prints_is_taken(void **state)
{
    (void)state;
    static const uint64_t bounds[] = {1, 2500};
    static const struct metric_def odd = {"skep_odd", "A \\ and a\n\"line\".", 1, NULL, 0};
    static const struct metric_def took = {"skep_took_seconds", "Time.", 1000000, bounds, 2};
    struct metrics *r;
    struct buffer text = {0};
    struct metrics_merge m = {.bytes_max = 4096};
    assert_int_equal(metrics_open(&r, 0).code, STATUS_OK);
    gauge_set(metrics_gauge(r, &odd, METRIC_LABELS({"v", "\xff\n\\\"\xc3\xa4"})), -1.5e300);
    distribution_record(metrics_distribution(r, &took, METRIC_NO_LABELS), 7);
    assert_int_equal(metrics_print(r, &text).code, STATUS_OK);
    assert_int_equal(
        metrics_merge_add(&m, "n1", "agent", bytes_of(text.data, text.size), &msg).code, STATUS_OK);
    metrics_merge_close(&m);
    buffer_close(&text);
    metrics_free(r);
}

static void a_bad_text_is_refused_whole_and_names_its_line(void **state)
{
    (void)state;
    static const char *const bad[] = {
        A "skep_a 1",
        A "skep_a\n",
        A "skep_a one\n",
        A "skep_a 1e999\n",
        A "skep_a 1 1700000000\n",
        A "skep_ab 1\n",
        H "skep_h 1\n",
        H "skep_h_bucket{le=\"much\"} 1\n",
        A "skep_a{daemon=\"s1\"} 1\n",
        A "skep_a{role=\"scheduler\"} 1\n",
        A "skep_a{__name__=\"up\"} 1\n",
        A "skep_a{x=\"1\",x=\"2\"} 1\n",
        A "skep_a{x=\"\xff\"} 1\n",
        A "skep_a{x=\"\\t\"} 1\n",
        A "skep_a{x=\"open} 1\n",
        A "skep_a{a=\"\",b=\"\",c=\"\",d=\"\",e=\"\",f=\"\",g=\"\",h=\"\",i=\"\",j=\"\"} 1\n",
        A "# TYPE skep_a gauge\n",
        A "# HELP up Up.\n",
        A "# HELP skep_daemon_up Up.\n",
        A "# HELP skep_web_streams Streams.\n",
        A "\n",
    };
    struct metrics_merge m = {.bytes_max = 4096};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_int_equal(add(&m, "n1", bad[i]), STATUS_INVALID);
        assert_non_null(strstr(msg.text, "line 3: "));
    }
    assert_int_equal(add(&m, "n1", "# HELP skep_a A.\n"), STATUS_INVALID);
    assert_int_equal(add(&m, "n1", "skep_a 1\n"), STATUS_INVALID);
    expect_text(&m, "");
    metrics_merge_close(&m);
}

static void the_limit_holds_to_the_byte(void **state)
{
    (void)state;
    static const char merged[] = A "skep_a{daemon=\"n1\",role=\"agent\"} 1\n";
    struct metrics_merge m = {.bytes_max = sizeof merged - 1};
    assert_int_equal(add(&m, "n1", A "skep_a 10\n"), STATUS_LIMIT);
    assert_int_equal(add(&m, "n1", A "skep_a 1\n"), STATUS_OK);
    expect_text(&m, merged);
    metrics_merge_close(&m);
}

static void half_a_text_is_never_printed(void **state)
{
    (void)state;
    struct metrics_merge m = {.bytes_max = 4096};
    struct buffer out = {0};
    assert_int_equal(add(&m, "n1", A "skep_a 1\n"), STATUS_OK);
    mem_fault(0, 1);
    assert_int_equal(add(&m, "n2", H "skep_h_sum 1\n"), STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(metrics_merge_print(&m, &out).code, STATUS_NOMEM);
    metrics_merge_close(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_family_stands_once_with_the_series_of_all),
        cmocka_unit_test(whatever_a_registry_prints_is_taken),
        cmocka_unit_test(a_bad_text_is_refused_whole_and_names_its_line),
        cmocka_unit_test(the_limit_holds_to_the_byte),
        cmocka_unit_test(half_a_text_is_never_printed),
    };
    return cmocka_run_group_tests_name("metrics_merge", tests, NULL, NULL);
}
