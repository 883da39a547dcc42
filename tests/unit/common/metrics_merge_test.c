/* Many daemons' metrics in one text: what is merged, and what no daemon may say. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "common/metrics.h"
#include "common/metrics_merge.h"

#include <stdio.h>
#include <string.h>

#define A "# HELP skep_a A.\n# TYPE skep_a gauge\n"
#define H "# HELP skep_h H.\n# TYPE skep_h histogram\n"

static struct errmsg msg;

static enum status_code add(struct metrics_merge *m, const char *daemon, const char *text)
{
    return metrics_merge_add(m, daemon, "scheduler", bytes_of(text, strlen(text)), &msg).code;
}

static void expect_text(const struct metrics_merge *m, const char *text)
{
    struct buffer out = {};
    assert_int_equal(metrics_merge_print(m, &out).code, STATUS_OK);
    assert_int_equal(out.size, m->bytes);
    assert_int_equal(buffer_append(&out, "", 1).code, STATUS_OK);
    assert_string_equal((const char *)out.data, text);
    buffer_close(&out);
}

static void a_family_stands_once_with_the_series_of_all(void **)
{
    struct metrics_merge m = {.bytes_max = 4096};
    assert_int_equal(add(&m, "s1", A "skep_a 1\n" H "skep_h_bucket{le=\"+Inf\"} 2\n"), STATUS_OK);
    assert_int_equal(add(&m, "s2", H "skep_h_sum 1e-05\n" A "skep_a{x=\"\\\"}\"} NaN\n"),
                     STATUS_OK);
    assert_int_equal(add(&m, "s3", ""), STATUS_OK);
    expect_text(&m, A "skep_a{daemon=\"s1\",role=\"scheduler\"} 1\n"
                      "skep_a{daemon=\"s2\",role=\"scheduler\",x=\"\\\"}\"} NaN\n" H
                      "skep_h_bucket{daemon=\"s1\",role=\"scheduler\",le=\"+Inf\"} 2\n"
                      "skep_h_sum{daemon=\"s2\",role=\"scheduler\"} 1e-05\n");
    metrics_merge_close(&m);
}

static void whatever_a_registry_prints_is_taken(void **)
{
    static const uint64_t bounds[] = {1, 2500};
    static const struct metric_def odd = {"skep_odd", "A \\ and a\n\"line\".", 1, nullptr, 0};
    static const struct metric_def took = {"skep_took_seconds", "Time.", 1000000, bounds, 2};
    struct metrics *r;
    struct buffer text = {};
    struct metrics_merge m = {.bytes_max = 4096};
    assert_int_equal(metrics_open(&r, 0).code, STATUS_OK);
    gauge_set(metrics_gauge(r, &odd, METRIC_LABELS({"v", "\xff\n\\\"\xc3\xa4"})), -1.5e300);
    distribution_record(metrics_distribution(r, &took, METRIC_NO_LABELS), 7);
    assert_int_equal(metrics_print(r, &text).code, STATUS_OK);
    assert_int_equal(
        metrics_merge_add(&m, "s1", "scheduler", bytes_of(text.data, text.size), &msg).code,
        STATUS_OK);
    metrics_merge_close(&m);
    buffer_close(&text);
    metrics_free(r);
}

static void a_bad_text_is_refused_whole_and_names_its_line(void **)
{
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
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(add(&m, "s1", bad[i]), STATUS_INVALID);
        assert_non_null(strstr(msg.text, "line 3: "));
    }
    assert_int_equal(add(&m, "s1", "# HELP skep_a A.\n"), STATUS_INVALID);
    assert_int_equal(add(&m, "s1", "skep_a 1\n"), STATUS_INVALID);
    expect_text(&m, "");
    metrics_merge_close(&m);
}

#define FAMILY(name) "# HELP " name " X.\n# TYPE " name " gauge\n"

static void a_family_of_the_other_role_is_dropped(void **)
{
    static const char text[] = FAMILY("skep_alert") "skep_alert 1\n" FAMILY(
        "skep_node_load1") "skep_node_load1 2\n" FAMILY("skep_nodes_ready") "skep_nodes_ready 3\n";
    struct metrics_merge m = {.bytes_max = 4096};
    assert_int_equal(metrics_merge_add(&m, "n1", "agent", bytes_of(text, strlen(text)), &msg).code,
                     STATUS_OK);
    assert_int_equal(add(&m, "s1", text), STATUS_OK);
    expect_text(&m, "# HELP skep_node_load1 X.\n# TYPE skep_node_load1 gauge\n"
                    "skep_node_load1{daemon=\"n1\",role=\"agent\"} 2\n"
                    "# HELP skep_alert X.\n# TYPE skep_alert gauge\n"
                    "skep_alert{daemon=\"s1\",role=\"scheduler\"} 1\n"
                    "# HELP skep_nodes_ready X.\n# TYPE skep_nodes_ready gauge\n"
                    "skep_nodes_ready{daemon=\"s1\",role=\"scheduler\"} 3\n");
    metrics_merge_close(&m);
}

static bool is_taken(const char *role, const char *name)
{
    char text[256];
    struct metrics_merge m = {.bytes_max = 4096};
    (void)snprintf(text, sizeof text, FAMILY("%s"), name, name);
    bool taken =
        status_is_ok(metrics_merge_add(&m, "d", role, bytes_of(text, strlen(text)), &msg)) &&
        m.bytes > 0;
    metrics_merge_close(&m);
    return taken;
}

/* Lint holds the page against the code of the daemons. */
static void each_role_tells_its_part_of_the_page_and_no_more(void **)
{
    static char page[1 << 17];
    FILE *file = fopen(METRICS_PAGE, "re");
    assert_non_null(file);
    assert_in_range(fread(page, 1, sizeof page - 1, file), 1, sizeof page - 2);
    assert_int_equal(fclose(file), 0);
    const char *agents = strstr(page, "\n## Agents\n"), *web = strstr(page, "\n## skep-web\n");
    assert_true(agents != nullptr && web > agents);
    unsigned rows = 0;
    for (const char *at = page; (at = strstr(at + 1, "\n| `skep_")) != nullptr && at < web;
         rows++) {
        char name[METRICS_NAME_BYTES_MAX + 1], row[sizeof name + 8];
        (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(at + 4, "`"), at + 4);
        (void)snprintf(row, sizeof row, "\n| `%s`", name);
        bool leaders_own = strncmp(name, "skep_daemon", strlen("skep_daemon")) == 0;
        if (is_taken("agent", name) != (strstr(agents, row) != nullptr) ||
            is_taken("scheduler", name) != (strstr(page, row) < agents && !leaders_own)) {
            fail_msg("%s: see owners in common/metrics_merge.c", name);
        }
    }
    assert_true(rows > 100);
    assert_true(is_taken("agent", "skep_metrics_series"));
    assert_true(is_taken("scheduler", "skep_metrics_series"));
}

static void the_limit_holds_to_the_byte(void **)
{
    static const char merged[] = A "skep_a{daemon=\"s1\",role=\"scheduler\"} 1\n";
    struct metrics_merge m = {.bytes_max = sizeof merged - 1};
    assert_int_equal(add(&m, "s1", A "skep_a 10\n"), STATUS_LIMIT);
    assert_int_equal(add(&m, "s1", A "skep_a 1\n"), STATUS_OK);
    expect_text(&m, merged);
    metrics_merge_close(&m);
}

static void half_a_text_is_never_printed(void **)
{
    struct metrics_merge m = {.bytes_max = 4096};
    struct buffer out = {};
    assert_int_equal(add(&m, "s1", A "skep_a 1\n"), STATUS_OK);
    mem_fault(0, 1);
    assert_int_equal(add(&m, "s2", H "skep_h_sum 1\n"), STATUS_NOMEM);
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
        cmocka_unit_test(a_family_of_the_other_role_is_dropped),
        cmocka_unit_test(each_role_tells_its_part_of_the_page_and_no_more),
        cmocka_unit_test(the_limit_holds_to_the_byte),
        cmocka_unit_test(half_a_text_is_never_printed),
    };
    return cmocka_run_group_tests_name("metrics_merge", tests, nullptr, nullptr);
}
