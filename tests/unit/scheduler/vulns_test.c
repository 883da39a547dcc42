#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/store/digest.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/vulns.h"

#include <stdio.h>
#include <string.h>

#define HEAD "skep-inventory 1\n"
#define OLD HEAD "pypi pillow 9.4.0 - -\n"
#define STILL_OLD HEAD "pypi flask 3.0.0 - -\npypi pillow 9.4.0 - -\n"
#define CURED HEAD "pypi flask 3.0.0 - -\n"
#define DAY VULN_DAY_MS

static struct catalog catalog;
static uint64_t now_ms;
static struct errmsg said;

static enum status_code apply(struct command c)
{
    c.time_ms = ++now_ms;
    c.by = "";
    said.text[0] = '\0';
    return catalog_apply(&catalog, catalog.index + 1, &c, &said).code;
}

static struct bytes text_bytes(const char *text)
{
    return bytes_of(text, strlen(text));
}

static void image_put(uint8_t version, const char *inventory)
{
    static const uint8_t lists[DIGEST_BYTES];
    struct image_spec spec = {.name = "base",
                              .digest = {{version}},
                              .bytes = 1,
                              .lists = bytes_of(lists, DIGEST_BYTES),
                              .workdir = "",
                              .space = ""};
    assert_int_equal(apply((struct command){
                         .type = COMMAND_IMAGE_PUT,
                         .command_image_put = {.spec = &spec, .inventory = text_bytes(inventory)}}),
                     STATUS_OK);
}

static void deploy(uint8_t revision, const char *image, const char *inventory)
{
    struct function_spec spec = {.name = "f", .image = image};
    const struct command_deploy d = {
        .spec = &spec, .revision = {{revision}}, .inventory = text_bytes(inventory)};
    assert_int_equal(apply((struct command){.type = COMMAND_DEPLOY, .command_deploy = d}),
                     STATUS_OK);
}

static struct vuln_match match(const char *id, enum vuln_severity severity)
{
    return (struct vuln_match){id, "", "pillow", "9.4.0", "10.0.1", "", severity, false};
}

static enum status_code report_send(const char *inventory, struct vuln_report r)
{
    const struct bytes text = text_bytes(inventory);
    assert_true(status_is_ok(digest_of(&text, 1, &r.inventory)));
    return apply((struct command){.type = COMMAND_VULN_REPORT, .command_vuln_report = {&r}});
}

/* id NULL: nothing was found. */
static void report(const char *inventory, const char *id, enum vuln_severity severity)
{
    struct vuln_match m = match(id, severity);
    assert_int_equal(
        report_send(inventory, (struct vuln_report){.matches = &m, .matches_count = id != nullptr}),
        STATUS_OK);
}

static void scan_end(void)
{
    assert_int_equal(
        apply((struct command){.type = COMMAND_VULN_SCAN, .command_vuln_scan = {"trivy"}}),
        STATUS_OK);
}

static const struct state_finding *finding(const char *space, const char *id)
{
    const struct catalog_finding *f =
        finding_find(finding_space_find(catalog.vulns, space), id, "pillow");
    return f == nullptr ? nullptr : &f->record;
}

static uint64_t time_to_fix(const char *id)
{
    const struct vuln_deadlines d = vuln_deadlines_of(&catalog);
    return finding_due_ms(finding("", id), &d) - finding("", id)->found_ms;
}

static enum finding_state state_of(const char *space)
{
    const struct vuln_deadlines d = vuln_deadlines_of(&catalog);
    return finding_state_of(finding(space, "CVE-1"), &d, now_ms);
}

static enum status_code decide(bool exception, uint32_t severity, uint64_t for_ms, const char *why)
{
    return apply((struct command){
        .type = COMMAND_VULN_DECISION,
        .command_vuln_decision = {"cve-1", "", "", exception, severity, for_ms, why}});
}

/* Each test starts with an image that has the finding CVE-1, of high severity. */
static int setup(void **)
{
    now_ms = 1000 * DAY;
    catalog = (struct catalog){.cluster_version = VERSION_LATEST};
    image_put(1, OLD);
    report(OLD, "CVE-1", VULN_HIGH);
    scan_end();
    return 0;
}

static int teardown(void **)
{
    catalog_close(&catalog);
    return 0;
}

static void deadlines_follow_severity_and_settings(void **)
{
    struct vuln_match all[] = {match("C", VULN_CRITICAL), match("M", VULN_MEDIUM),
                               match("L", VULN_LOW), match("U", VULN_UNRATED),
                               match("X", VULN_LOW)};
    all[4].exploited = true;
    assert_int_equal(report_send(OLD, (struct vuln_report){.matches = all, .matches_count = 5}), 0);
    assert_int_equal(time_to_fix("C"), DAY);
    assert_int_equal(time_to_fix("U"), 7 * DAY);
    assert_int_equal(time_to_fix("M"), 30 * DAY);
    assert_int_equal(time_to_fix("L"), 90 * DAY);
    assert_int_equal(time_to_fix("X"), DAY);
    assert_true(status_is_ok(catalog_setting_put(&catalog, "vuln.low", "48h", nullptr)));
    assert_int_equal(time_to_fix("L"), 2 * DAY);
}

static void a_raised_severity_counts_from_the_scan_that_raised_it(void **)
{
    now_ms += 3 * DAY;
    report(OLD, "CVE-1", VULN_CRITICAL);
    assert_in_range(time_to_fix("CVE-1"), 4 * DAY, 4 * DAY + 10);
    report(OLD, "CVE-1", VULN_LOW);
    assert_int_equal(finding_severity(finding("", "CVE-1")), VULN_CRITICAL);
}

static void a_new_image_keeps_the_clock_until_the_package_is_gone(void **)
{
    now_ms += 4 * DAY;
    image_put(2, STILL_OLD);
    scan_end(); /* The new image has not been scanned. */
    assert_int_equal(state_of(""), FINDING_DUE_SOON);
    report(STILL_OLD, "CVE-1", VULN_HIGH);
    scan_end();
    now_ms += 3 * DAY;
    assert_int_equal(state_of(""), FINDING_OVERDUE);
    image_put(3, CURED);
    report(CURED, nullptr, 0);
    assert_int_equal(state_of(""), FINDING_OVERDUE);
    scan_end();
    assert_int_equal(state_of(""), FINDING_FIXED);
    assert_string_equal(finding("", "CVE-1")->affected, "image base");
}

static void an_old_image_counts_while_a_function_uses_it(void **)
{
    deploy(1, catalog.images.images->ref, HEAD);
    image_put(2, CURED);
    report(CURED, nullptr, 0);
    scan_end();
    assert_int_equal(state_of(""), FINDING_OPEN);
    deploy(2, "", HEAD);
    scan_end();
    assert_int_equal(state_of(""), FINDING_FIXED);
}

static void a_successor_without_a_whole_inventory_closes_nothing(void **)
{
    image_put(2, "");
    scan_end();
    assert_int_equal(state_of(""), FINDING_OPEN);
    image_put(3, HEAD "gap " PACKAGE_GAP_TOO_MANY " - - -\n");
    scan_end();
    assert_int_equal(state_of(""), FINDING_OPEN);
}

static void a_partial_report_closes_nothing(void **)
{
    assert_int_equal(report_send(OLD, (struct vuln_report){.partial = true}), STATUS_OK);
    assert_int_equal(report_send(OLD, (struct vuln_report){.offset = 500}), STATUS_CONFLICT);
    scan_end();
    assert_int_equal(state_of(""), FINDING_OPEN);
    report(OLD, nullptr, 0);
    scan_end();
    assert_int_equal(state_of(""), FINDING_WITHDRAWN);
}

static void a_finding_that_returns_keeps_its_clock_and_is_forgotten_after_400_days(void **)
{
    const uint64_t found_ms = finding("", "CVE-1")->found_ms;
    image_put(2, HEAD);
    scan_end();
    now_ms += 29 * DAY;
    image_put(1, OLD);
    report(OLD, "CVE-1", VULN_HIGH);
    assert_int_equal(finding("", "CVE-1")->found_ms, found_ms);
    assert_int_equal(state_of(""), FINDING_OVERDUE);
    image_put(2, HEAD);
    scan_end();
    now_ms += 399 * DAY;
    scan_end();
    assert_int_equal(state_of(""), FINDING_FIXED);
    now_ms += DAY;
    scan_end();
    assert_null(finding("", "CVE-1"));
    assert_int_equal(catalog.vulns->bytes, 0);
}

static void a_namespace_has_its_own_clock(void **)
{
    now_ms += 8 * DAY;
    deploy(1, "", OLD);
    report(OLD, "CVE-1", VULN_HIGH);
    assert_int_equal(HASH_COUNT(catalog.vulns->inventories.inventories), 1);
    assert_int_equal(state_of(""), FINDING_OVERDUE);
    assert_int_equal(state_of("default"), FINDING_OPEN);
}

static void ratings_and_exceptions_need_a_reason_and_exceptions_end(void **)
{
    assert_int_equal(decide(true, 0, DAY, ""), STATUS_INVALID);
    assert_int_equal(decide(true, 0, VULN_EXCEPTION_MS_MAX + 1, "why"), STATUS_INVALID);
    assert_int_equal(decide(true, 0, 0, "why"), STATUS_NOT_FOUND);
    assert_int_equal(decide(true, 0, 10 * DAY, "why"), STATUS_OK);
    now_ms += 9 * DAY;
    assert_int_equal(state_of(""), FINDING_EXCEPTED);
    now_ms += DAY;
    assert_int_equal(state_of(""), FINDING_OVERDUE);
    assert_int_equal(decide(false, VULN_LOW, 0, "why"), STATUS_OK);
    report(OLD, "CVE-1", VULN_HIGH);
    assert_int_equal(time_to_fix("CVE-1"), 90 * DAY);
}

static void a_full_namespace_leaves_space_for_others_and_can_close_findings(void **)
{
    static char ids[VULN_REPORT_MATCHES_MAX][16];
    static struct vuln_match all[VULN_REPORT_MATCHES_MAX];
    deploy(1, "", STILL_OLD);
    for (uint32_t at = 0; at < FINDINGS_BYTES_MAX / FINDING_BYTES; at += VULN_REPORT_MATCHES_MAX) {
        for (uint32_t i = 0; i < VULN_REPORT_MATCHES_MAX; i++) {
            (void)snprintf(ids[i], sizeof ids[i], "CVE-%u", at + i);
            all[i] = match(ids[i], VULN_LOW);
        }
        const struct vuln_report r = {
            .matches = all, .matches_count = VULN_REPORT_MATCHES_MAX, .offset = at};
        assert_int_equal(report_send(STILL_OLD, r), STATUS_OK);
    }
    assert_non_null(strstr(said.text, "limit of findings"));
    assert_true(catalog.vulns->bytes <= FINDINGS_BYTES_MAX && catalog.vulns->forgotten > 0);
    report(OLD, "NEW", VULN_HIGH);
    assert_non_null(finding("", "NEW"));
    deploy(2, "", CURED);
    report(CURED, "NEW", VULN_HIGH);
    scan_end();
    assert_int_equal(state_of("default"), FINDING_FIXED);
    report(CURED, "NEW", VULN_HIGH);
    assert_non_null(finding("default", "NEW"));
}

static void inventories_go_with_their_revisions(void **)
{
    const uint64_t before = vulns_bytes(&catalog);
    for (uint8_t i = 1; i <= (uint8_t)(2 * CATALOG_REVISIONS_MAX); i++) {
        char text[64];
        (void)snprintf(text, sizeof text, HEAD "pypi a %u - -\n", i);
        deploy(i, "", text);
    }
    assert_int_equal(HASH_COUNT(catalog.vulns->inventories.inventories), 1 + CATALOG_REVISIONS_MAX);
    assert_int_equal(apply((struct command){.type = COMMAND_FUNCTION_DELETE,
                                            .command_function_delete.name = "f"}),
                     0);
    assert_int_equal(vulns_bytes(&catalog), before);
}

static void a_snapshot_and_a_backup_keep_findings(void **)
{
    report(OLD, "CVE-2", VULN_LOW);
    scan_end();
    struct arena a = {};
    struct state s;
    struct buffer bytes = {};
    struct catalog copy = {}, restored = {.cluster_version = VERSION_LATEST};
    assert_true(status_is_ok(catalog_export(&catalog, &a, &s)));
    assert_true(status_is_ok(state_encode(&s, &bytes)));
    assert_true(status_is_ok(state_decode(bytes_of(bytes.data, bytes.size), &a, &s, &said)));
    assert_true(status_is_ok(catalog_import(&copy, &s, &said)));
    assert_int_equal(catalog_digest(&copy), catalog_digest(&catalog));
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    assert_int_equal(vulns_digest(&restored, 1), vulns_digest(&catalog, 1));
    copy.vulns->spaces->closed->record.found_ms++;
    assert_int_not_equal(catalog_digest(&copy), catalog_digest(&catalog));
    catalog_close(&copy);
    catalog_close(&restored);
    buffer_close(&bytes);
    arena_close(&a);
}

static void a_report_reaches_a_canary(void **)
{
    deploy(1, "", CURED);
    struct function_spec spec = {.name = "f", .image = ""};
    struct release_step steps[] = {{10}};
    const struct command_deploy d = {.spec = &spec,
                                     .revision = {{2}},
                                     .inventory = text_bytes(STILL_OLD),
                                     .steps = steps,
                                     .steps_count = 1};
    assert_int_equal(apply((struct command){.type = COMMAND_DEPLOY, .command_deploy = d}), 0);
    assert_non_null(catalog_canary(catalog_function_find(&catalog, "f")));
    report(STILL_OLD, "CVE-2", VULN_HIGH);
    scan_end();
    assert_non_null(finding("default", "CVE-2"));
    assert_int_equal(finding("default", "CVE-2")->closed_ms, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static void a_finding_stays_while_an_earlier_revision_may_serve(void **)
{
    deploy(1, "", STILL_OLD);
    report(STILL_OLD, "CVE-1", VULN_HIGH);
    scan_end();
    struct command record = {
        .type = COMMAND_REVISION_RECORD,
        .command_revision_record = {.name = "f", .revision = {{1}}, .proof = PROOF_SERVED}};
    assert_int_equal(apply(record), STATUS_OK);
    deploy(2, "", CURED);
    report(CURED, nullptr, 0);
    scan_end();
    assert_int_equal(state_of("default"), FINDING_OPEN);
    record.command_revision_record.finished_order =
        catalog_current(catalog_function_find(&catalog, "f"))->order;
    assert_int_equal(apply(record), STATUS_OK);
    scan_end();
    assert_int_equal(state_of("default"), FINDING_FIXED);
}

static void an_exception_keeps_the_record_of_a_missed_deadline(void **)
{
    const uint64_t due_ms = finding("", "CVE-1")->found_ms + time_to_fix("CVE-1");
    now_ms = due_ms + DAY;
    assert_int_equal(decide(true, 0, DAY, "later"), STATUS_OK);
    assert_int_equal(finding("", "CVE-1")->missed_ms, due_ms);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(deadlines_follow_severity_and_settings),
        TEST(a_finding_stays_while_an_earlier_revision_may_serve),
        TEST(an_exception_keeps_the_record_of_a_missed_deadline),
        TEST(a_raised_severity_counts_from_the_scan_that_raised_it),
        TEST(a_new_image_keeps_the_clock_until_the_package_is_gone),
        TEST(an_old_image_counts_while_a_function_uses_it),
        TEST(a_successor_without_a_whole_inventory_closes_nothing),
        TEST(a_partial_report_closes_nothing),
        TEST(a_finding_that_returns_keeps_its_clock_and_is_forgotten_after_400_days),
        TEST(a_namespace_has_its_own_clock),
        TEST(a_report_reaches_a_canary),
        TEST(ratings_and_exceptions_need_a_reason_and_exceptions_end),
        TEST(a_full_namespace_leaves_space_for_others_and_can_close_findings),
        TEST(inventories_go_with_their_revisions),
        TEST(a_snapshot_and_a_backup_keep_findings),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
