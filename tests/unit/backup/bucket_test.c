/* The decoders of credentials files, an instance role's credentials, versions and lifecycle
 * rules. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/dates.h"
#include "common/mem.h"
#include "scheduler/backup/instance_role.h"
#include "scheduler/backup/s3_versions.h"

#include <stdlib.h>
#include <string.h>

#define KEYS "aws_access_key_id = ID\naws_secret_access_key = a/b#=\n"
#define OTHER "aws_access_key_id = X\naws_secret_access_key = x\naws_session_token = x\n"
#define RULE(head, days)                                                                           \
    "<Rule>" head "<NoncurrentVersionExpiration><NoncurrentDays>" days                             \
    "</NoncurrentVersionExpiration></Rule>"
#define DAYS(n) #n "</NoncurrentDays>"
#define ENABLED "<Status>Enabled</Status>"
#define KEY "<Key>p/prod-20270101T120000Z-7.since-20270101T060000Z.skepbackup</Key>"
#define VERSION(key, latest) "<Version>" key "<IsLatest>" latest "</IsLatest></Version>"
#define MARKER                                                                                     \
    "<DeleteMarker>" KEY "<IsLatest>true</IsLatest><LastModified>2027-01-02T10:00:00.000Z</"       \
    "LastModified></DeleteMarker>"
#define PAGE "<ListVersionsResult>"

static struct bytes text(const char *s)
{
    return bytes_of(s, strlen(s));
}

static void accepted(struct bytes file)
{
    struct s3_credentials c;
    assert_int_equal(
        s3_credentials_parse("f", (const char *)file.data, file.size, &c, nullptr).code, STATUS_OK);
    assert_string_equal(c.access_key, "ID");
    assert_string_equal(c.secret_key, "a/b#=");
    assert_string_equal(c.session_token, "");
}

static void refused(const char *file, const char *says)
{
    struct s3_credentials c;
    struct errmsg msg;
    assert_int_equal(s3_credentials_parse("f", file, strlen(file), &c, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, says));
}

static void files_are_read_as_people_save_them(void **)
{
    accepted(text("\ufeff[default]\r\n; note\r\n" KEYS));
    accepted(text("aws_access_key_id:\u00a0ID ; note\raws_secret_access_key=\u201ca/b#=\u201d"));
    accepted(text("export AWS_ACCESS_KEY_ID=\"ID\"\n$Env:AWS_SECRET_ACCESS_KEY='a/b#=' # note"));
    accepted(text("User name,Access key ID,Secret access key\r\n\"a,b\",ID,a/b#=\r\n,,\r\n"));
    accepted(text("{\n \"AccessKeyId\": \"ID\",\n \"SecretAccessKey\": \"a/b#=\"\n}"));
    static const uint16_t wide[] = u"\ufeff" KEYS;
    accepted(bytes_of(wide, sizeof wide - sizeof wide[0]));
    accepted(bytes_of(wide + 1, sizeof wide - 2 * sizeof wide[0])); /* without the mark */
    accepted(bytes_of(wide, sizeof wide - 1));                      /* with half a unit more */
    refused(KEYS OTHER, "f: line 3");
    refused("aws_secret_access_key = a\naws_access_key_id = \"ID\n", "f: line 2");
}

static void a_profile_is_never_guessed(void **)
{
    accepted(text("[admin]\n" OTHER "[ default ]\n" KEYS));
    accepted(text("[only]\n" KEYS));
    refused("[a]\n" OTHER "[b]\n" KEYS, "no [default]");
    refused("[default]\n[b]\n" KEYS, "in the profile default");
    assert_int_equal(setenv("AWS_PROFILE", "b", 1), 0);
    accepted(text("[default]\n" OTHER "[profile b]\n" KEYS));
    accepted(text(KEYS));
    refused("[default]\n" KEYS, "no profile [b]");
    assert_int_equal(unsetenv("AWS_PROFILE"), 0);
}

static void stored_keys_are_literal(void **)
{
    struct s3_credentials c = {.access_key = "ID", .secret_key = "'a' #b"};
    char *stored = s3_credentials_format(&c);
    assert_int_equal(s3_credentials_load(stored, &c, nullptr).code, STATUS_OK);
    assert_string_equal(c.secret_key, "'a' #b");
    mem_free(stored);
}

static void a_role_needs_keys_that_fit_a_header(void **state)
{
#define ROLE(token)                                                                                \
    "{\"AccessKeyId\":\"a\",\"SecretAccessKey\":\"b\",\"Token\":\"" token                          \
    "\",\"Expiration\":\"1970-01-01T00:01:00Z\"}"
    (void)state;
    struct s3_credentials c;
    uint64_t ms;
    assert_int_equal(instance_role_parse(text(ROLE("t")), &c, &ms, nullptr).code, STATUS_OK);
    assert_int_equal(ms, 60000);
    assert_int_equal(instance_role_parse(text(ROLE("u\\n")), &c, &ms, nullptr).code,
                     STATUS_CORRUPT);
    assert_int_equal(instance_role_parse(text("<html>"), &c, &ms, nullptr).code, STATUS_CORRUPT);
    assert_string_equal(c.session_token, "t");
}

static void only_rules_that_cover_every_backup_count(void **)
{
    static const struct {
        const char *rules;
        uint32_t days;
    } rows[] = {
        {RULE(ENABLED "<Filter/>", DAYS(9)) RULE(ENABLED "<Prefix>p/</Prefix>", DAYS(2)), 2},
        {RULE("<Status>Disabled</Status>", DAYS(1)), 0},
        {RULE(ENABLED "<Prefix>q/</Prefix>", DAYS(1)), 0},
        {RULE(ENABLED "<Tag><Key>a</Key></Tag>", DAYS(1)), 0},
        {RULE(ENABLED "<ObjectSizeLessThan>9</ObjectSizeLessThan>", DAYS(1)), 0},
        {RULE(ENABLED, DAYS(1) "<NewerNoncurrentVersions>1</NewerNoncurrentVersions>"), 0},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(s3_versions_rule_days(text(rows[i].rules), "p/prod-"), rows[i].days);
    }
}

static void versions_count_unless_a_rule_removes_them_in_time(void **)
{
    static const struct name cluster = {"prod"};
    static const struct {
        const char *first, *second;
        uint32_t rule_days, today, count;
    } rows[] = {
        {PAGE, PAGE VERSION(KEY, "true"), 0, 4, 0},
        {PAGE, PAGE VERSION("<Key>p/prod-20270101T120000Z-7.no-payloads.skepbackup</Key>", "false"),
         0, 4, 0},
        {PAGE MARKER, PAGE, 0, 4, 0},
        {PAGE MARKER, PAGE VERSION(KEY, "true"), 0, 4, 1},
        {PAGE, PAGE VERSION(KEY, "false") MARKER, 5, 4, 0},
        {PAGE, PAGE MARKER VERSION(KEY, "false"), 6, 4, 1},
        {PAGE, PAGE MARKER VERSION(KEY, "false"), 1, 9, 1},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct s3_versions v = {.cluster = &cluster,
                                .now_ms = date_days(2027, 1, rows[i].today) * 24 * 3600 * 1000,
                                .limit_ms = TARGET_PAYLOADS_MS,
                                .rule_days = rows[i].rule_days};
        assert_int_equal(s3_versions_parse(&v, text(rows[i].first), "p/", nullptr).code, STATUS_OK);
        assert_int_equal(s3_versions_parse(&v, text(rows[i].second), "p/", nullptr).code,
                         STATUS_OK);
        assert_int_equal(v.count, rows[i].count);
    }
}

static void only_versions_of_the_very_key_are_found(void **)
{
    struct bytes page = text(PAGE "<DeleteMarker><Key>p/a</Key><VersionId>3</VersionId>"
                                  "</DeleteMarker>"
                                  "<Version><Key>p/a</Key></Version>"
                                  "<Version><Key>p/a</Key><VersionId>2</VersionId></Version>"
                                  "<Version><Key>p/ab</Key><VersionId>1</VersionId></Version>");
    char id[S3_TOKEN_BYTES_MAX];
    assert_true(s3_versions_next(&page, "Version", "p/a", id));
    assert_string_equal(id, "2");
    assert_false(s3_versions_next(&page, "Version", "p/a", id));
}

int main(void)
{
    (void)unsetenv("AWS_PROFILE");
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_are_read_as_people_save_them),
        cmocka_unit_test(a_profile_is_never_guessed),
        cmocka_unit_test(stored_keys_are_literal),
        cmocka_unit_test(a_role_needs_keys_that_fit_a_header),
        cmocka_unit_test(only_rules_that_cover_every_backup_count),
        cmocka_unit_test(versions_count_unless_a_rule_removes_them_in_time),
        cmocka_unit_test(only_versions_of_the_very_key_are_found),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
