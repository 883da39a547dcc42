#include "agent/snapshot/store/key.h"
#include "common/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static const struct snapshot_key some = {
    .format = "1",
    .code = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
    .settings = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
    .sandbox = "cell",
    .runner = "0.1.0",
    .kernel = "6.1.0-18 #1 \"Debian\"",
    .vdso = "aa",
    .page_size = "4096",
    .cpu = "GenuineIntel 6/143 avx512f",
};

static void a_key_survives_the_round_trip(void **)
{
    struct buffer json = {};
    struct snapshot_key back;
    struct errmsg msg = {""};
    assert_true(status_is_ok(snapshot_key_encode(&some, &json, &msg)));
    assert_true(status_is_ok(snapshot_key_decode(bytes_of(json.data, json.size), &back, &msg)));
    assert_memory_equal(&back, &some, sizeof some);
    buffer_close(&json);
}

/* What older builds wrote must keep its name. */
static void the_text_and_digest_stay(void **)
{
    struct buffer json = {};
    struct digest d;
    char hex[DIGEST_STRING_BYTES];
    struct errmsg msg = {""};
    const struct snapshot_key small = {.format = "1", .kernel = "6.1"};
    assert_true(status_is_ok(snapshot_key_encode(&small, &json, &msg)));
    assert_true(status_is_ok(buffer_append(&json, "", 1)));
    assert_string_equal((const char *)json.data,
                        "{\"format\":\"1\",\"code\":\"\",\"settings\":\"\",\"image\":\"\","
                        "\"sandbox\":\"\",\"runner\":\"\",\"kernel\":\"6.1\",\"vdso\":\"\","
                        "\"page_size\":\"\",\"cpu\":\"\",\"gpu_driver\":\"\"}");
    assert_true(status_is_ok(snapshot_key_digest(&small, &d, &msg)));
    digest_format(&d, hex);
    assert_string_equal(hex, "2fcb8e8bc2006c2d68856cc45f5f34245d5acab721c506d090e660fd741d2c3d");
    buffer_close(&json);
}

static void every_part_makes_another_digest(void **state)
{
    struct digest first, other;
    struct errmsg msg = {""};
    (void)state;
    assert_true(status_is_ok(snapshot_key_digest(&some, &first, &msg)));
#define PART_CHANGED(name, label, was, is)                                                         \
    {                                                                                              \
        struct snapshot_key key = some;                                                            \
        key.name[0] = '!';                                                                         \
        assert_true(status_is_ok(snapshot_key_digest(&key, &other, &msg)));                        \
        assert_int_not_equal(digest_compare(&first, &other), 0);                                   \
        assert_true(snapshot_key_differs(&some, &key, &msg));                                      \
        assert_memory_equal(msg.text, label ": ", strlen(label ": "));                             \
    }
    SNAPSHOT_KEY_PARTS(PART_CHANGED)
}

static void a_difference_is_told_in_words(void **)
{
    struct snapshot_key now = some;
    struct errmsg msg = {""};
    assert_false(snapshot_key_differs(&some, &now, &msg));
    assert_string_equal(msg.text, "");
    (void)snprintf(now.gpu_driver, sizeof now.gpu_driver, "535.1");
    assert_true(snapshot_key_differs(&some, &now, &msg));
    assert_string_equal(msg.text, "GPU driver: it was created with none and this node has 535.1");
    (void)snprintf(now.kernel, sizeof now.kernel, "6.1.0-20");
    assert_true(snapshot_key_differs(&some, &now, &msg));
    assert_string_equal(
        msg.text, "kernel: it was created on 6.1.0-18 #1 \"Debian\" and this node has 6.1.0-20");
    now.code[0] = 'c';
    assert_true(snapshot_key_differs(&some, &now, &msg));
    assert_string_equal(
        msg.text,
        "code: it was created from revision ba7816bf8f01 and the function is now ca7816bf8f01");
    assert_true(snapshot_key_differs(&some, &now, nullptr));
}

static void other_texts_are_refused(void **)
{
    static const struct {
        const char *json;
        const char *text;
    } rows[] = {
        {"", "snapshot key: not a JSON object: "},
        {"[]", "snapshot key: not a JSON object"},
        {"{}", "snapshot key: format: missing"},
        {"{\"format\":1}", "snapshot key: format: not a string"},
        {"{\"format\":\"1\",\"format\":\"1\"}", "snapshot key: not a JSON object: duplicate"},
    };
    struct snapshot_key out = some;
    struct buffer json = {};
    struct errmsg msg = {""};
    for (size_t i = 0; i < countof(rows); i++) {
        struct bytes from = bytes_of(rows[i].json, strlen(rows[i].json));
        assert_int_equal(snapshot_key_decode(from, &out, &msg).code, STATUS_INVALID);
        assert_memory_equal(msg.text, rows[i].text, strlen(rows[i].text));
    }
    assert_true(status_is_ok(snapshot_key_encode(&some, &json, &msg)));
    json.size--;
    assert_true(status_is_ok(buffer_printf(&json, ",\"more\":\"\"}")));
    assert_int_equal(snapshot_key_decode(bytes_of(json.data, json.size), &out, &msg).code,
                     STATUS_INVALID);
    assert_string_equal(msg.text, "snapshot key: unknown part");
    assert_memory_equal(&out, &some, sizeof some);
    buffer_close(&json);
}

static void limits_hold(void **)
{
    struct snapshot_key key = some;
    struct snapshot_key back;
    struct buffer json = {};
    struct errmsg msg = {""};
    memset(key.cpu, 1, sizeof key.cpu - 1); /* The longest that JSON makes of a part. */
    assert_true(status_is_ok(snapshot_key_encode(&key, &json, &msg)));
    assert_true(status_is_ok(snapshot_key_decode(bytes_of(json.data, json.size), &back, &msg)));
    assert_memory_equal(&back, &key, sizeof key);
    assert_true(status_is_ok(buffer_reserve(&json, SNAPSHOT_KEY_JSON_BYTES_MAX)));
    memset(json.data + json.size, ' ', SNAPSHOT_KEY_JSON_BYTES_MAX - json.size + 1);
    struct bytes padded = bytes_of(json.data, SNAPSHOT_KEY_JSON_BYTES_MAX);
    assert_true(status_is_ok(snapshot_key_decode(padded, &back, &msg)));
    padded.size++;
    assert_int_equal(snapshot_key_decode(padded, &back, &msg).code, STATUS_LIMIT);
    json.size = 0;
    key.cpu[0] = (char)0xff;
    assert_int_equal(snapshot_key_encode(&key, &json, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "snapshot key: cpu: not UTF-8");
    assert_int_equal(json.size, 0);
    buffer_close(&json);
}

static void encode_survives_oom(void **)
{
    struct errmsg msg = {""};
    for (unsigned delay = 0; delay < 100; delay++) {
        struct buffer json = {};
        mem_fault(delay, 1);
        struct status s = snapshot_key_encode(&some, &json, &msg);
        if (mem_fault_clear() == 0) {
            assert_true(status_is_ok(s));
            buffer_close(&json);
            return;
        }
        assert_int_equal(s.code, STATUS_NOMEM);
        assert_int_equal(json.size, 0);
        buffer_close(&json);
    }
    fail();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_key_survives_the_round_trip),
        cmocka_unit_test(the_text_and_digest_stay),
        cmocka_unit_test(every_part_makes_another_digest),
        cmocka_unit_test(a_difference_is_told_in_words),
        cmocka_unit_test(other_texts_are_refused),
        cmocka_unit_test(limits_hold),
        cmocka_unit_test(encode_survives_oom),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
