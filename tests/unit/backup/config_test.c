/* The configuration of a backup schedule. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/config/config.h"

#include <stdio.h>
#include <string.h>

static void where_backups_go_is_checked(void **)
{
    static const char *const good[] = {"file:/var/backups", "s3://bucket", "s3://bucket/",
                                       "s3://my.bucket-1/a/b_c"};
    static const char *const bad[] = {"/var/backups",    "file:backups",     "s3://",
                                      "s3://Bucket",     "s3://ab",          "s3://bucket//a",
                                      "s3://bucket/a b", "s3://bucket/../a", "gs://bucket"};
    for (size_t i = 0; i < countof(good); i++) {
        assert_int_equal(backup_to_check(good[i], nullptr).code, STATUS_OK);
    }
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(backup_to_check(bad[i], nullptr).code, STATUS_INVALID);
    }
}

static void endpoints_are_checked(void **)
{
    static const char *const good[] = {"https://s3.example.org", "http://127.0.0.1:9000",
                                       "https://[::1]:9000/"};
    static const char *const bad[] = {"s3.example.org", "https://", "https:///x",
                                      "https://a/b",    "ftp://a",  "https://a?b"};
    for (size_t i = 0; i < countof(good); i++) {
        assert_int_equal(backup_endpoint_check(good[i], nullptr).code, STATUS_OK);
    }
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(backup_endpoint_check(bad[i], nullptr).code, STATUS_INVALID);
    }
}

static void a_backup_section_is_read(void **)
{
    static const char head[] =
        "cluster: c\nid: s1\nlisten: 127.0.0.1:7400\ndata: /d\nca: /a\n"
        "cert: /b\nkey: /k\npeers: [{id: s1, address: \"127.0.0.1:7400\"}]\n";
    static const struct {
        const char *section;
        enum status_code code;
    } cases[] = {
        {"backup: {to: \"file:/b\"}\n", STATUS_OK},
        {"backup: {every: 1h, keep: 3, to: \"s3://bucket/p\", credentials: /c}\n", STATUS_OK},
        {"backup: {to: \"file:/b\", payloads: no}\n", STATUS_OK},
        {"backup: {to: \"file:/b\", payloads: yes}\n", STATUS_OK},
        {"backup: {to: \"file:/b\", payloads: some}\n", STATUS_INVALID},
        {"backup: {payloads: no}\n", STATUS_INVALID},
        {"backup: {every: 1h}\n", STATUS_INVALID},
        {"backup: {to: \"s3://bucket\"}\n", STATUS_INVALID},
        {"backup: {to: \"file:/b\", region: x}\n", STATUS_INVALID},
        {"backup: {to: \"file:/b\", keep: 0}\n", STATUS_INVALID},
        {"backup: {to: \"file:/b\", every: 1ms}\n", STATUS_INVALID},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        char text[1024];
        struct scheduler_config *c = nullptr;
        struct errmsg msg = {.text = ""};
        (void)snprintf(text, sizeof text, "%s%s", head, cases[i].section);
        struct status s = scheduler_config_parse("f", bytes_of(text, strlen(text)), &c, &msg);
        if ((s.code == STATUS_OK) != (cases[i].code == STATUS_OK)) {
            fail_msg("%s: %s %s", cases[i].section, status_name(s.code), msg.text);
        }
        if (i == 1) {
            assert_int_equal(c->backup.every_ms, 3600 * 1000);
            assert_int_equal(c->backup.keep, 3);
            assert_string_equal(c->backup.region, "us-east-1");
        }
        assert_true(c == nullptr || c->backup.without_payloads == (i == 2));
        scheduler_config_close(c);
    }
}

static void a_schedule_is_checked_as_a_whole(void **)
{
    char folder[] = "file:/b", bucket[] = "s3://bucket", region[] = "auto", text[] = "text";
    const struct {
        struct config_backup b;
        const char *says; /* NULL: it is valid */
    } cases[] = {
        {{.to = folder, .every_ms = 1000, .keep = CONFIG_BACKUP_KEEP_MAX}, nullptr},
        {{.to = bucket, .every_ms = 1000, .keep = 1, .region = region, .credentials_text = text},
         nullptr},
        {{.to = text, .every_ms = 1000, .keep = 1}, "target"},
        {{.to = folder, .every_ms = 999, .keep = 1}, "every"},
        {{.to = folder, .every_ms = CONFIG_BACKUP_EVERY_MS_MAX + 1, .keep = 1}, "every"},
        {{.to = folder, .every_ms = 1000, .keep = 0}, "keep"},
        {{.to = folder, .every_ms = 1000, .keep = CONFIG_BACKUP_KEEP_MAX + 1}, "keep"},
        {{.to = folder, .every_ms = 1000, .keep = 1, .credentials_text = text}, "only to a bucket"},
        {{.to = bucket, .every_ms = 1000, .keep = 1, .region = region}, "--credentials"},
        {{.to = bucket, .every_ms = 1000, .keep = 1, .credentials = text, .endpoint = text},
         "endpoint"},
        {{.to = bucket, .every_ms = 1000, .keep = 1, .credentials = text, .endpoint_ca_text = text},
         "PEM"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        struct errmsg msg = {.text = ""};
        assert_int_equal(config_backup_check(&cases[i].b, &msg).code,
                         cases[i].says == nullptr ? STATUS_OK : STATUS_INVALID);
        assert_true(cases[i].says == nullptr || strstr(msg.text, cases[i].says) != nullptr);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(where_backups_go_is_checked),
        cmocka_unit_test(endpoints_are_checked),
        cmocka_unit_test(a_backup_section_is_read),
        cmocka_unit_test(a_schedule_is_checked_as_a_whole),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
