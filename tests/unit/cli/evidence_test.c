/* The parts of an evidence export that need no cluster: its tables, its gaps and its checksums. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/evidence/bundle.h"
#include "cli/evidence/checksums.h"
#include "common/function/package.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
#define OK(s) assert_int_equal((s).code, STATUS_OK)
#define DAY_MS (UINT64_C(24) * 3600 * 1000)

static char directory[64];
static struct bundle bundle;
static struct errmsg msg;

static int setup(void **)
{
    (void)snprintf(directory, sizeof directory, "/tmp/skep-evidence.XXXXXX");
    bundle = (struct bundle){.directory = directory,
                             .cluster = "prod",
                             .since_ms = 10 * DAY_MS,
                             .until_ms = 15 * DAY_MS};
    return mkdtemp(directory) == nullptr;
}

static int teardown(void **)
{
    bundle_close(&bundle);
    return !status_is_ok(package_remove(directory, nullptr));
}

static const char *path_of(const char *name)
{
    static char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    return path;
}

static void file_write(const char *name, const char *text)
{
    FILE *f = fopen(path_of(name), "we");
    assert_true(f != nullptr && fputs(text, f) >= 0 && fclose(f) == 0);
}

static char *file_text(const char *name)
{
    static char text[64 << 10];
    FILE *f = fopen(path_of(name), "re");
    assert_non_null(f);
    text[fread(text, 1, sizeof text - 1, f)] = '\0';
    (void)fclose(f);
    return text;
}

static size_t source(const char *file)
{
    for (size_t i = 0; i < evidence_sources_count; i++) {
        if (strcmp(evidence_sources[i].file, file) == 0) {
            return i;
        }
    }
    fail_msg("no source is named %s", file);
    return 0;
}

static const char *gap_of(const char *file)
{
    const char *text = json_string_value(json_array_get(bundle.files[source(file)].gaps, 0));
    return text == nullptr ? "" : text;
}

static void record(unsigned number, unsigned day, const char *action)
{
    char line[128];
    int size = snprintf(line, sizeof line, "{\"number\":%u,\"time_ms\":%llu,\"action\":\"%s\"}\n",
                        number, (unsigned long long)(day * DAY_MS), action);
    OK(bundle_put_records(&bundle, bytes_of(line, (size_t)size), &msg));
}

static void controls_name_every_source_and_nothing_else(void **)
{
    uint64_t used = 0;
    assert_true(evidence_sources_count < 64);
    for (size_t i = 0; i < evidence_controls_count; i++) {
        const struct control *c = &evidence_controls[i];
        assert_true(c->files[0] != nullptr || c->operator_supplies != nullptr);
        for (size_t k = 0; k < CONTROL_FILES_MAX && c->files[k] != nullptr; k++) {
            used |= UINT64_C(1) << source(c->files[k]);
        }
    }
    assert_int_equal(used, (UINT64_C(1) << evidence_sources_count) - 1);
}

static void records_go_by_action_and_period(void **)
{
    OK(bundle_open(&bundle, &msg));
    record(1, 9, "key.rotate");
    record(2, 10, "key.rotate");
    record(3, 11, "keyboard");
    record(4, 15, "key.rewrap");
    record(5, 16, "key.rotate");
    OK(bundle_finish(&bundle, 1, &msg));
    assert_string_equal(file_text("key-changes.jsonl"),
                        "{\"number\":2,\"time_ms\":864000000,\"action\":\"key.rotate\"}\n"
                        "{\"number\":4,\"time_ms\":1296000000,\"action\":\"key.rewrap\"}\n");
    assert_true(bundle.first == 2 && bundle.last == 4);
    assert_string_equal(gap_of(EVIDENCE_AUDIT_FILE), "");
}

static void days_without_a_summary_and_an_expired_log_are_gaps(void **)
{
    OK(bundle_open(&bundle, &msg));
    for (unsigned day = 12; day <= 15; day++) {
        record(2 * day, day, "alert.summary");
        record(2 * day + 1, day, day == 13 ? "isolation.run" : "isolation.summary");
    }
    OK(bundle_finish(&bundle, 24, &msg));
    assert_string_equal(gap_of("alerts.jsonl"), "");
    assert_non_null(strstr(gap_of("isolation.jsonl"), "1970-01-13T00:00:00Z to 1970-01-15T00"));
    assert_non_null(strstr(gap_of("backups.jsonl"), "no daily summary"));
    assert_non_null(strstr(gap_of(EVIDENCE_AUDIT_FILE), "older records have expired"));
}

static void bad_answers_and_failed_queries_reach_the_index(void **)
{
    struct pair mode = {.key = "access_mode", .value = "off"};
    struct record row = {.fields = &mode, .fields_count = 1};
    OK(bundle_open(&bundle, &msg));
    OK(bundle_put_answer(&bundle, source("cluster.json"),
                         &(struct records){.rows = &row, .rows_count = 1}, &msg));
    bundle_put_failure(&bundle, source("users.json"), status_of(STATUS_DENIED), "no\n# \xff way");
    OK(bundle_finish(&bundle, 1, &msg));
    OK(bundle_index_write(&bundle, &msg));
    const char *index = file_text("index.md");
    assert_non_null(strstr(index, "- `cluster.json`: access control is not enforced\n"));
    assert_non_null(strstr(index, "- `users.json`: could not be read: no # ? way\n"));
    assert_null(strstr(index, "[users.json]"));
}

static void expect_corrupt(const char *text)
{
    struct checksums sums;
    assert_int_equal(checksums_check(directory, "sub", &sums, &msg).code, STATUS_CORRUPT);
    assert_non_null(strstr(msg.text, text));
}

static void no_byte_of_the_checksums_can_change(void **)
{
    struct checksums sums;
    file_write("a", "1");
    file_write("b", "");
    OK(checksums_write(directory, nullptr, &sums, &msg));
    char *text = file_text(CHECKSUMS_FILE);
    for (char *at = text; *at != '\0'; at++) {
        const char kept = *at, others[] = {(char)(kept ^ 0x20), '*', '\n', '\0'};
        for (size_t i = 0; i < sizeof others; i++) {
            *at = others[i];
            file_write(CHECKSUMS_FILE, text);
            assert_int_equal(checksums_check(directory, nullptr, &sums, &msg).code,
                             *at == kept ? STATUS_OK : STATUS_CORRUPT);
        }
        *at = kept;
    }
}

static void each_difference_is_named(void **)
{
    struct checksums sums;
    file_write("a", "1");
    OK(checksums_write(directory, nullptr, &sums, &msg));
    assert_int_equal(mkdir(path_of("sub"), 0700), 0);
    OK(checksums_check(directory, "sub", &sums, &msg));
    file_write("a", "2");
    expect_corrupt("/a: does not match");
    assert_int_equal(unlink(path_of("a")), 0);
    expect_corrupt("/a: is missing");
    file_write("sub/a", "1");
    assert_int_equal(symlink("sub/a", path_of("a")), 0);
    expect_corrupt("/a: is not a file");
    assert_int_equal(unlink(path_of("a")), 0);
    file_write("a", "1");
    assert_int_equal(mkfifo(path_of("pipe"), 0600), 0);
    expect_corrupt("/pipe: is not a file");
}

static void the_files_are_limited(void **)
{
    struct checksums sums;
    char name[16];
    for (int i = 0; i < CHECKSUMS_FILES_MAX; i++) {
        (void)snprintf(name, sizeof name, "%d", i);
        file_write(name, "");
    }
    OK(checksums_write(directory, nullptr, &sums, &msg));
    file_write("more", "");
    assert_int_equal(checksums_check(directory, nullptr, &sums, &msg).code, STATUS_LIMIT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(controls_name_every_source_and_nothing_else),
        TEST(records_go_by_action_and_period),
        TEST(days_without_a_summary_and_an_expired_log_are_gaps),
        TEST(bad_answers_and_failed_queries_reach_the_index),
        TEST(no_byte_of_the_checksums_can_change),
        TEST(each_difference_is_named),
        TEST(the_files_are_limited),
    };
    return cmocka_run_group_tests_name("evidence", tests, nullptr, nullptr);
}
