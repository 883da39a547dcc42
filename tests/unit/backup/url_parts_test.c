#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/backup/url_parts.h"

#include <string.h>

static void a_login_a_query_and_a_fragment_are_left_out(void **)
{
    static const struct {
        const char *url, *scheme, *host, *authority, *path;
        uint16_t port;
    } rows[] = {
        {"https://a.test", "https", "a.test", "a.test", "", 443},
        {"HTTP://a.test/?b=c:1", "http", "a.test", "a.test", "", 80},
        {"https://a.test:443/b%2Fc#d", "https", "a.test", "a.test:443", "/b%2Fc", 443},
        {"https://me:1234@a.test:8443/b", "https", "a.test", "a.test:8443", "/b", 8443},
        {"https://[fd00::1]:8443", "https", "[fd00::1]", "[fd00::1]:8443", "", 8443},
        {"https://a.test:", "https", "a.test", "a.test", "", 443},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct url_parts parts;
        assert_int_equal(url_parts_read(rows[i].url, &parts, nullptr).code, STATUS_OK);
        assert_string_equal(parts.scheme, rows[i].scheme);
        assert_string_equal(parts.host, rows[i].host);
        assert_string_equal(parts.authority, rows[i].authority);
        assert_string_equal(parts.path, rows[i].path);
        assert_int_equal(parts.port, rows[i].port);
    }
}

static void a_wrong_url_has_no_parts_and_is_not_quoted(void **)
{
    char long_host[URL_HOST_BYTES + 16] = "https://";
    memset(long_host + strlen(long_host), 'a', URL_HOST_BYTES);
    const char *const urls[] = {
        "", "a.test", "https://", "https://me:secret@a.test:65536", "https://[fd00::1", long_host};
    for (size_t i = 0; i < countof(urls); i++) {
        struct url_parts parts;
        struct errmsg msg = {.text = ""};
        assert_int_equal(url_parts_read(urls[i], &parts, &msg).code, STATUS_INVALID);
        assert_string_equal(parts.host, "");
        assert_null(strstr(msg.text, "secret"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_login_a_query_and_a_fragment_are_left_out),
        cmocka_unit_test(a_wrong_url_has_no_parts_and_is_not_quoted),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
