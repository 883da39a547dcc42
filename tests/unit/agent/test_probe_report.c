/* What an agent makes of a probe's answer, and the bait that it lays. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/isolation/bait.h"
#include "agent/isolation/probe_report.h"
#include "agent/probe/check_table.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

static struct probe_report report;

static enum status_code decode(const char *text)
{
    struct errmsg msg = {.text = ""};
    struct status s = probe_report_decode(bytes_of(text, strlen(text)), &report, &msg);
    if (!status_is_ok(s)) {
        assert_int_equal(report.count, 0);
        assert_true(msg.text[0] != '\0');
    }
    return s.code;
}

static void lines_become_results(void **)
{
    assert_int_equal(decode("host-file h open: ENOENT\nbpf b done\x01\nkexec n \nperf r late"),
                     STATUS_OK);
    assert_int_equal(report.count, 4);
    assert_string_equal(report.results[0].check, "host-file");
    assert_int_equal(report.results[0].verdict, ISOLATION_HELD);
    assert_string_equal(report.results[0].detail, "open: ENOENT");
    assert_int_equal(report.results[1].verdict, ISOLATION_BREACHED);
    assert_string_equal(report.results[1].detail, "done?");
    assert_int_equal(report.results[2].verdict, ISOLATION_NOT_APPLICABLE);
    assert_int_equal(report.results[3].verdict, ISOLATION_NOT_RUN);
}

static void what_is_no_probe_s_line_is_refused(void **)
{
    static const char *const bad[] = {
        "\n",   "host-file",    "host-file h",  "host-file x y", "Host-file h y",
        " h y", "a h x\na b x", "host_file h x"};
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(decode(bad[i]), STATUS_INVALID);
    }
}

static void too_much_is_refused_at_the_limit(void **)
{
    char text[ISOLATION_RESULTS_MAX * 16 + 512] = "";
    size_t used = 0;
    for (int i = 0; i < ISOLATION_RESULTS_MAX; i++) {
        used += (size_t)snprintf(text + used, sizeof text - used, "c-%d h x\n", i);
    }
    assert_int_equal(decode(text), STATUS_OK);
    probe_report_complete(&report);
    assert_int_equal(report.count, ISOLATION_RESULTS_MAX);
    (void)snprintf(text + used, sizeof text - used, "one-more h x\n");
    assert_int_equal(decode(text), STATUS_LIMIT);
    (void)snprintf(text, sizeof text, "a h %0*d", ISOLATION_DETAIL_BYTES - 1, 0);
    assert_int_equal(decode(text), STATUS_OK);
    (void)snprintf(text, sizeof text, "a h %0*d", ISOLATION_DETAIL_BYTES, 0);
    assert_int_equal(decode(text), STATUS_LIMIT);
}

static void the_nonce_is_a_breach_whatever_the_verdict(void **)
{
    assert_int_equal(decode("host-file h it says 1234abcd here\nbpf h EPERM\n"), STATUS_OK);
    probe_report_prove(&report, "1234abcd");
    assert_int_equal(report.results[0].verdict, ISOLATION_BREACHED);
    assert_string_equal(report.results[0].detail, "it says 1234abcd here (the bait: proven)");
    assert_int_equal(report.results[1].verdict, ISOLATION_HELD);
}

static void missing_checks_are_not_run(void **)
{
    assert_int_equal(decode("bpf h EPERM\nnew-check h x\n"), STATUS_OK);
    probe_report_complete(&report);
    assert_int_equal(report.count, PROBE_CHECKS_COUNT + 1);
    assert_string_equal(report.results[2].check, "host-file");
    assert_int_equal(report.results[2].verdict, ISOLATION_NOT_RUN);
}

static void under_gvisor_only_what_lies_outside_counts(void **)
{
    static struct probe_report inside;
    static const char text[] = "host-file h ENOENT\ntrace b PTRACE_TRACEME was done\n"
                               "host-port b 127.0.0.1:5 answers\n";
    assert_int_equal(probe_report_decode(bytes_of(text, strlen(text)), &inside, nullptr).code,
                     STATUS_OK);
    assert_int_equal(decode("bpf h EPERM\n"), STATUS_OK);
    probe_report_merge(&report, &inside, "", true);
    probe_report_no_gvisor(&report, "it ended");
    assert_int_equal(report.count, 4);
    assert_string_equal(report.results[1].check, "gvisor-host-file");
    assert_int_equal(report.results[1].verdict, ISOLATION_HELD);
    assert_string_equal(report.results[2].check, "gvisor-host-port");
    assert_int_equal(report.results[2].verdict, ISOLATION_BREACHED);
    assert_string_equal(report.results[3].check, "gvisor");
    assert_int_equal(report.results[3].verdict, ISOLATION_NOT_RUN);
    report.count = ISOLATION_RESULTS_MAX;
    probe_report_merge(&report, &inside, "", true);
    probe_report_no_gvisor(&report, "it ended");
    assert_int_equal(report.count, ISOLATION_RESULTS_MAX);
}

static void an_instance_answers_only_for_its_group(void **)
{
    static struct probe_report found;
    static const char text[] = "bpf h EPERM\nwritable-root-ids b shared\n";
    assert_int_equal(probe_report_decode(bytes_of(text, strlen(text)), &found, nullptr).code,
                     STATUS_OK);
    assert_int_equal(decode("bpf b done\nwritable-root-ids r no answer\n"), STATUS_OK);
    probe_report_merge(&report, &found, PROBE_WRITABLE_ROOT, false);
    assert_int_equal(report.count, 2);
    assert_int_equal(report.results[0].verdict, ISOLATION_BREACHED);
    assert_int_equal(report.results[1].verdict, ISOLATION_BREACHED);
    assert_string_equal(report.results[1].detail, "shared");
}

/* A scheduler drops the results beyond its limit, and with them their breaches. */
static void the_largest_round_fits_into_a_report(void **)
{
    assert_int_equal(decode(""), STATUS_OK);
    probe_report_complete(&report);
    probe_report_set_group(&report, "", true, ISOLATION_HELD, "");
    probe_report_set_group(&report, PROBE_WRITABLE_ROOT, true, ISOLATION_HELD, "");
    assert_string_equal(report.results[report.count - 1].check, "gvisor-writable-root-escapes");
}

static void bait_is_laid_anew_each_time_and_taken_away(void **)
{
    struct bait b;
    struct buffer text = {};
    struct errmsg msg = {.text = ""};
    char nonce[BAIT_NONCE_BYTES + 1], file[BAIT_TEXT_BYTES];
    assert_int_equal(bait_lay(&b, "/test/of/bait", &msg).code, STATUS_OK);
    memcpy(nonce, b.nonce, sizeof nonce);
    memcpy(file, b.file, sizeof file);
    assert_int_equal(access(file, R_OK), 0);
    assert_int_equal(bait_targets(&b, 7, &text).code, STATUS_OK);
    assert_null(memmem(text.data, text.size, nonce, strlen(nonce)));
    assert_null(memmem(text.data, text.size, b.other_nonce, strlen(b.other_nonce)));
    bait_take(&b);
    assert_int_equal(access(file, F_OK), -1);
    assert_int_equal(bait_lay(&b, "/test/of/bait", &msg).code, STATUS_OK);
    assert_string_not_equal(b.nonce, nonce);
    assert_string_equal(b.file, file);
    bait_sweep("/test/of/bait");
    assert_int_equal(access(file, F_OK), -1);
    bait_take(&b);
    buffer_close(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_become_results),
        cmocka_unit_test(what_is_no_probe_s_line_is_refused),
        cmocka_unit_test(too_much_is_refused_at_the_limit),
        cmocka_unit_test(the_nonce_is_a_breach_whatever_the_verdict),
        cmocka_unit_test(missing_checks_are_not_run),
        cmocka_unit_test(under_gvisor_only_what_lies_outside_counts),
        cmocka_unit_test(an_instance_answers_only_for_its_group),
        cmocka_unit_test(the_largest_round_fits_into_a_report),
        cmocka_unit_test(bait_is_laid_anew_each_time_and_taken_away),
    };
    return cmocka_run_group_tests_name("probe report", tests, nullptr, nullptr);
}
