/* Records, signed heads, and what the check of an export finds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/audit/audit_verify.h"
#include "common/hex.h"
#include "tests/lib/test_pki.h"

#include <string.h>
#include <time.h>

enum { RECORDS = 5 };

static struct buffer lines[RECORDS + 1];
static struct audit_head heads[RECORDS + 1];

static int setup(void **)
{
    for (uint64_t n = 1; n <= RECORDS; n++) {
        const struct audit_line l = {.number = n,
                                     .before = heads[n - 1].head,
                                     .time_ms = 1000 * n,
                                     .index = 10 + n,
                                     .who = "user/alice",
                                     .action = "logs",
                                     .object = "f",
                                     .count = 1};
        heads[n] = (struct audit_head){.cluster = {"prod"}, .first = 1, .number = n};
        assert_int_equal(audit_line_put(&l, &lines[n], &heads[n].head).code, STATUS_OK);
    }
    return 0;
}

static int teardown(void **)
{
    for (size_t n = 0; n <= RECORDS; n++) {
        buffer_close(&lines[n]);
    }
    return 0;
}

/* order: the records' numbers as digits. */
static struct buffer export_of(const char *order)
{
    struct buffer all = {};
    assert_int_equal(buffer_reserve(&all, 1).code, STATUS_OK);
    for (; *order != '\0'; order++) {
        const struct buffer *l = &lines[*order - '0'];
        assert_int_equal(buffer_append(&all, l->data, l->size).code, STATUS_OK);
    }
    return all;
}

static struct status verify(const struct buffer *all, const struct audit_head *own,
                            struct audit_head *other, struct errmsg *msg)
{
    struct audit_verdict v;
    FILE *f = fmemopen(all->data, all->size, "r");
    assert_non_null(f);
    struct status s = audit_verify(f, own, other, other != nullptr, &v, msg);
    assert_int_equal(fclose(f), 0);
    return s;
}

/* why "": it is whole. */
static void finds(const char *order, const struct audit_head *own, struct audit_head *other,
                  const char *why)
{
    struct buffer all = export_of(order);
    struct errmsg msg = {.text = ""};
    assert_int_equal(verify(&all, own, other, &msg).code,
                     why[0] == '\0' ? STATUS_OK : STATUS_CORRUPT);
    assert_string_equal(msg.text, why);
    buffer_close(&all);
}

static void a_record_has_these_bytes(void **)
{
    static const char golden[] =
        "{\"number\":1,\"before\":"
        "\"0000000000000000000000000000000000000000000000000000000000000000"
        "\",\"time_ms\":1000,\"index\":11,\"who\":\"user/alice\",\"serial\":\"\",\"address\":\"\","
        "\"action\":\"logs\",\"object\":\"f\",\"detail\":\"\",\"code\":\"OK\",\"count\":1}\n";
    char head[DIGEST_STRING_BYTES];
    assert_true(
        bytes_equal(bytes_of(lines[1].data, lines[1].size), bytes_of(golden, strlen(golden))));
    hex_format(bytes_of(heads[1].head.v, DIGEST_BYTES), head);
    assert_string_equal(head, "d0aba886a24bef8a20ed6974c616f9c0495be35d85d940c16756e48793ca0326");
}

static void no_text_leaves_its_field_or_its_line(void **)
{
    char quotes[2 * AUDIT_TEXT_BYTES_MAX] = "";
    memset(quotes, '"', sizeof quotes - 1);
    struct audit_line l = {.number = 1, .object = "a\",\"b\\\n\x1b\xc3\xa4"};
    struct buffer out = {};
    struct digest head;
    struct audit_span span;
    assert_int_equal(audit_line_put(&l, &out, &head).code, STATUS_OK);
    static const char clean[] = "\"object\":\"a\\\",\\\"b\\\\????\",";
    assert_non_null(memmem(out.data, out.size, clean, strlen(clean)));
    l.who = l.serial = l.address = l.action = l.object = l.detail = quotes;
    l.number = 2;
    l.before = head;
    assert_int_equal(audit_line_put(&l, &out, &head).code, STATUS_OK);
    assert_int_equal(audit_span_read(bytes_of(out.data, out.size), &span, nullptr).code, STATUS_OK);
    assert_int_equal(span.last, 2);
    buffer_close(&out);
}

static void records_that_are_missing_doubled_or_moved_are_named(void **)
{
    const struct audit_head *own = &heads[RECORDS];
    finds("12345", own, nullptr, "");
    finds("1245", own, nullptr,
          "line 3: record 4 follows record 2: record 3 is missing, or records are out of order");
    finds("13245", own, nullptr,
          "line 2: record 3 follows record 1: record 2 is missing, or records are out of order");
    finds("123345", own, nullptr, "line 4: record 3 appears twice");
    finds("2345", own, nullptr,
          "line 1: the first record is 2: record 1 is missing, or records are out of order");
    finds("1234", own, nullptr,
          "the export is truncated: the last record is 4, and record 5 was signed at "
          "1970-01-01T00:00:00Z");
    finds("12345", &heads[4], nullptr, "line 5: record 5 comes after the signed end");
}

static void every_changed_byte_and_every_cut_is_found(void **)
{
    struct buffer all = export_of("12345");
    for (size_t at = 0; at < all.size; at++) {
        all.data[at] ^= 1;
        assert_int_equal(verify(&all, &heads[RECORDS], nullptr, nullptr).code, STATUS_CORRUPT);
        all.data[at] ^= 1;
    }
    while (--all.size > 0) {
        assert_int_equal(verify(&all, &heads[RECORDS], nullptr, nullptr).code, STATUS_CORRUPT);
    }
    buffer_close(&all);
}

static void a_trimmed_log_begins_where_its_head_says(void **)
{
    struct audit_head own = heads[RECORDS];
    own.first = 3;
    finds("345", &own, &heads[1], "");
    finds("45", &own, nullptr,
          "line 1: the first record is 4: record 3 is missing, or records are out of order");
}

static void a_head_from_elsewhere_finds_another_history_and_an_old_export(void **)
{
    struct audit_head other = heads[2];
    finds("12345", &heads[5], &other, "");
    other.head.v[0] ^= 1;
    finds("12345", &heads[5], &other,
          "line 2: record 2 or an earlier record was changed: it does not match the head signed at "
          "1970-01-01T00:00:00Z");
    finds("123", &heads[3], &heads[4],
          "the export is truncated: the last record is 3, and record 4 was signed at "
          "1970-01-01T00:00:00Z");
}

static enum status_code signed_by(const char *uri, const struct test_ca *signs,
                                  const struct test_ca *trusted, const char *change)
{
    struct test_certificate c;
    struct buffer text = {};
    struct audit_head h = heads[RECORDS], read;
    h.time_ms = (uint64_t)time(nullptr) * 1000;
    test_certificate_for(&c, signs, uri);
    assert_int_equal(audit_head_sign(&h, c.pem, c.key_pem, &text, nullptr).code, STATUS_OK);
    if (change != nullptr) { /* The last character of it. */
        char *at = memmem(text.data, text.size, change, strlen(change));
        assert_non_null(at);
        at[strlen(change) - 1]++;
    }
    struct status s =
        audit_head_check(bytes_of(text.data, text.size), trusted->pem, &read, nullptr);
    if (status_is_ok(s)) {
        assert_string_equal(read.signer.text, "s1");
        assert_int_equal(read.number, RECORDS);
        assert_memory_equal(&read.head, &h.head, sizeof h.head);
    }
    buffer_close(&text);
    test_certificate_close(&c);
    return s.code;
}

static void only_a_scheduler_of_the_cluster_signs_a_head(void **)
{
    static const char s1[] = "skep://prod/scheduler/s1";
    struct test_ca ca, other;
    test_ca_open(&ca, "prod");
    test_ca_open(&other, "prod");
    assert_int_equal(signed_by(s1, &ca, &ca, nullptr), STATUS_OK);
    assert_int_equal(signed_by(s1, &other, &ca, nullptr), STATUS_CORRUPT);
    assert_int_equal(signed_by("skep://prod/agent/s1", &ca, &ca, nullptr), STATUS_CORRUPT);
    assert_int_equal(signed_by("skep://test/scheduler/s1", &ca, &ca, nullptr), STATUS_CORRUPT);
    assert_int_equal(signed_by(s1, &ca, &ca, "\"first\":1"), STATUS_CORRUPT);
    assert_int_equal(signed_by(s1, &ca, &ca, "\"number\":5"), STATUS_CORRUPT);
    test_ca_close(&ca);
    test_ca_close(&other);
}

static void only_the_head_of_an_export_that_is_late_enough_ends_one(void **)
{
    struct audit_head h = {.time_ms = 5000};
    struct errmsg msg = {.text = ""};
    assert_int_equal(audit_verify_end(&h, 0, &msg).code, STATUS_CORRUPT);
    assert_non_null(strstr(msg.text, "the hourly head of 1970-01-01T00:00:05Z"));
    h.of_export = true;
    assert_int_equal(audit_verify_end(&h, 0, nullptr).code, STATUS_OK);
    assert_int_equal(audit_verify_end(&h, 5000, nullptr).code, STATUS_OK);
    assert_int_equal(audit_verify_end(&h, 5001, nullptr).code, STATUS_CORRUPT);
}

static void the_kind_of_a_head_is_signed(void **)
{
    struct test_ca ca;
    struct test_certificate c;
    test_ca_open(&ca, "prod");
    test_certificate_for(&c, &ca, "skep://prod/scheduler/s1");
    for (int kind = 0; kind < 2; kind++) {
        struct buffer text = {};
        struct audit_head h = heads[RECORDS], read;
        h.time_ms = (uint64_t)time(nullptr) * 1000;
        h.of_export = kind == 1;
        assert_int_equal(audit_head_sign(&h, c.pem, c.key_pem, &text, nullptr).code, STATUS_OK);
        const struct bytes all = bytes_of(text.data, text.size);
        assert_int_equal(audit_head_check(all, ca.pem, &read, nullptr).code, STATUS_OK);
        assert_int_equal(read.of_export, h.of_export);
        if (!h.of_export) {
            static const char hourly[] = ":false", claimed[] = ": true";
            char *at = memmem(text.data, text.size, hourly, sizeof hourly - 1);
            assert_non_null(at);
            memcpy(at, claimed, sizeof claimed - 1);
            assert_int_equal(audit_head_check(all, ca.pem, &read, nullptr).code, STATUS_CORRUPT);
        }
        buffer_close(&text);
    }
    test_certificate_close(&c);
    test_ca_close(&ca);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_record_has_these_bytes),
        cmocka_unit_test(no_text_leaves_its_field_or_its_line),
        cmocka_unit_test(records_that_are_missing_doubled_or_moved_are_named),
        cmocka_unit_test(every_changed_byte_and_every_cut_is_found),
        cmocka_unit_test(a_trimmed_log_begins_where_its_head_says),
        cmocka_unit_test(a_head_from_elsewhere_finds_another_history_and_an_old_export),
        cmocka_unit_test(only_a_scheduler_of_the_cluster_signs_a_head),
        cmocka_unit_test(only_the_head_of_an_export_that_is_late_enough_ends_one),
        cmocka_unit_test(the_kind_of_a_head_is_signed),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
