/* The text of an invitation, and the token behind it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/invitation.h"
#include "proto/invitation_token.h"

#include <string.h>

/* Invitations that were sent stay readable, also by the Python package. */
#define GOLDEN                                                                                     \
    "skepinv_Afv7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7AAHPfFgA__________"                       \
    "________________________________9odHRwczovL2JveDo4NDQz4usC1A"

static struct status parse(const char *text, struct invitation *out, struct errmsg *msg)
{
    return invitation_parse(bytes_of(text, strlen(text)), out, msg);
}

static void the_format_and_the_token_are_fixed(void **)
{
    struct invitation v;
    struct buffer text = {};
    struct digest hash;
    char token[TOKEN_STRING_BYTES];
    assert_true(status_is_ok(parse(" " GOLDEN "\r\n", &v, nullptr)));
    assert_string_equal(v.url, "https://box:8443");
    assert_true(v.for_ms == UINT64_C(7776000000) && v.secret.v[31] == 0xfb && v.ca.v[0] == 0xff);
    assert_true(status_is_ok(invitation_format(&v, &text)));
    assert_string_equal((const char *)text.data, GOLDEN);
    assert_true(status_is_ok(invitation_token(&v.secret, v.for_ms, token, &hash)));
    assert_string_equal(token,
                        "skep_fe5d1cb97cf2226e47ca35d5f86faf0ef181ed86bc1227cb85614fd05ab06492");
    buffer_close(&text);
}

static void each_cut_and_each_changed_character_is_refused(void **)
{
    for (size_t i = 0; i < strlen(GOLDEN); i++) {
        char text[] = GOLDEN;
        struct invitation v;
        struct errmsg msg = {.text = ""};
        assert_int_equal(invitation_parse(bytes_of(text, i), &v, &msg).code, STATUS_INVALID);
        text[i] = text[i] == 'A' ? 'z' : 'A';
        assert_int_equal(parse(text, &v, &msg).code, STATUS_INVALID);
        assert_non_null(strstr(msg.text, i < strlen(INVITATION_PREFIX) ? "not an" : "copy all"));
    }
}

static void the_longest_url_fits(void **)
{
    struct invitation v = {.url = "https://"}, read;
    struct buffer text = {};
    memset(v.url + strlen(v.url), 'a', INVITATION_URL_BYTES_MAX - strlen(v.url));
    assert_true(status_is_ok(invitation_format(&v, &text)));
    assert_true(status_is_ok(parse((const char *)text.data, &read, nullptr)));
    assert_string_equal(read.url, v.url);
    v.url[INVITATION_URL_BYTES_MAX] = 'a';
    assert_false(status_is_ok(invitation_url_check(bytes_of(v.url, sizeof v.url), nullptr)));
    buffer_close(&text);
}

static void a_url_has_tls_and_nothing_for_a_shell(void **)
{
    static const char *const urls[] = {"http://box",  "https://",     "https:///x",
                                       "https://a@b", "https://a/$b", "https://a/\"",
                                       "https://a b", "https://a?b"};
    for (size_t i = 0; i < countof(urls); i++) {
        struct invitation v = {.for_ms = 1};
        struct buffer text = {};
        memcpy(v.url, urls[i], strlen(urls[i]));
        assert_true(status_is_ok(invitation_format(&v, &text)));
        assert_int_equal(parse((const char *)text.data, &v, nullptr).code, STATUS_INVALID);
        buffer_close(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_format_and_the_token_are_fixed),
        cmocka_unit_test(each_cut_and_each_changed_character_is_refused),
        cmocka_unit_test(the_longest_url_fits),
        cmocka_unit_test(a_url_has_tls_and_nothing_for_a_shell),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
