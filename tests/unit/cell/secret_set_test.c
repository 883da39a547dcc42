/* The secrets of an instance in their memory file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/secret_set.h"
#include "common/cleanup.h"

#include <string.h>

static uint8_t large[SECRET_BYTES_MAX + 1];

static enum status_code add(struct secret_set *s, const char *name, const char *variable,
                            struct bytes value)
{
    return secret_set_add(s, bytes_of(name, strlen(name)), bytes_of(variable, strlen(variable)),
                          value, nullptr)
        .code;
}

static void the_largest_set_comes_back(void **)
{
    struct secret_set s = {.index = 77}, back;
    struct buffer text = {};
    AUTO_CLOSE int fd = -1;
    assert_int_equal(add(&s, "db", "URL", bytes_of("abc", 3)), STATUS_OK);
    while (s.count < MANIFEST_SECRETS_MAX) {
        assert_int_equal(add(&s, "key", "", bytes_of(large, SECRET_BYTES_MAX)), STATUS_OK);
    }
    assert_int_equal(add(&s, "more", "", bytes_of("a", 1)), STATUS_LIMIT);
    assert_int_equal(secret_set_memory(&s, &fd, nullptr).code, STATUS_OK);
    assert_int_equal(secret_set_read(fd, &text, &back, nullptr).code, STATUS_OK);
    assert_int_equal(back.index, 77);
    assert_int_equal(back.count, MANIFEST_SECRETS_MAX);
    for (size_t i = 0; i < s.count; i++) {
        assert_string_equal(back.entries[i].name.text, s.entries[i].name.text);
        assert_string_equal(back.entries[i].variable, s.entries[i].variable);
        assert_true(bytes_equal(back.entries[i].value, s.entries[i].value));
    }
    assert_int_equal(secret_set_decode(bytes_of(text.data, text.size - 1), &back, nullptr).code,
                     STATUS_CORRUPT);
    secret_set_wipe(&text);
}

static void what_no_file_or_variable_can_be_is_refused(void **)
{
    struct secret_set s = {.count = 0};
    assert_int_equal(add(&s, "../db", "", bytes_of("a", 1)), STATUS_INVALID);
    assert_int_equal(add(&s, ".new", "", bytes_of("a", 1)), STATUS_INVALID);
    assert_int_equal(add(&s, "db", "A=B", bytes_of("a", 1)), STATUS_INVALID);
    assert_int_equal(add(&s, "db", "A", bytes_of("a", 2)), STATUS_INVALID);
    assert_int_equal(add(&s, "db", "A", bytes_of(large, SECRET_VARIABLE_BYTES_MAX + 1)),
                     STATUS_LIMIT);
    assert_int_equal(add(&s, "db", "", bytes_of(large, sizeof large)), STATUS_LIMIT);
    assert_int_equal(s.count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_largest_set_comes_back),
        cmocka_unit_test(what_no_file_or_variable_can_be_is_refused),
    };
    return cmocka_run_group_tests_name("secret set", tests, nullptr, nullptr);
}
