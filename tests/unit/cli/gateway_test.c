/* skep with SKEP_URL: its settings, and what a failed post means. */
#include "cli/client/gateway_failure.h"
#include "cli/client/known_gateways.h"
#include "cli/common/gateway_settings.h"
#include "proto/frames.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define DIGITS "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define TOKEN "skep_" DIGITS
#define PROBLEM "application/problem+json"
#define HTML "text/html", "<html>secret</html>"

static void a_response_tells_whether_a_request_may_have_run(void **)
{
    static const struct {
        unsigned status;
        const char *type, *body;
        enum gateway_fate fate;
        enum status_code code;
        const char *says;
    } cases[] = {
        {502, HTML, GATEWAY_LOST, STATUS_UNAVAILABLE, "HTTP 502"},
        {503, HTML, GATEWAY_LOST, STATUS_UNAVAILABLE, "HTTP 503"},
        {504, PROBLEM, "{\"code\":\"TIMEOUT\",\"detail\":\"x\"}", GATEWAY_LOST, STATUS_UNAVAILABLE,
         "HTTP 504"},
        {503, PROBLEM, "{\"detail\":\"secret\"}", GATEWAY_LOST, STATUS_UNAVAILABLE, "a proxy"},
        {200, FRAMES_TYPE, "", GATEWAY_LOST, STATUS_UNAVAILABLE, "lacks an answer"},
        {429, HTML, GATEWAY_AGAIN, STATUS_UNAVAILABLE, "HTTP 429"},
        {503, PROBLEM, "{\"code\":\"UNAVAILABLE\",\"detail\":\"no leader\"}", GATEWAY_AGAIN,
         STATUS_UNAVAILABLE, "no leader"},
        {401, PROBLEM "; charset=utf-8", "{\"code\":\"DENIED\",\"detail\":\"expired\"}",
         GATEWAY_REFUSED, STATUS_DENIED, "expired"},
        {400, PROBLEM, "{\"code\":\"OK\",\"detail\":\"x\"}", GATEWAY_REFUSED, STATUS_UNSUPPORTED,
         "not from skep-web"},
        {404, PROBLEM, "{\"code\":\"NOT_FOUND\",\"detail\":\"x\"}", GATEWAY_REFUSED,
         STATUS_UNSUPPORTED, "must not end in /api/v1"},
        {413, HTML, GATEWAY_REFUSED, STATUS_LIMIT, "client_max_body_size"},
        {403, HTML, GATEWAY_REFUSED, STATUS_DENIED, "a proxy denied"},
        {302, HTML, GATEWAY_REFUSED, STATUS_UNSUPPORTED, "\"https://elsewhere/\""},
        {200, HTML, GATEWAY_REFUSED, STATUS_UNSUPPORTED, "not from skep-web"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        struct https_post p = {.sent = true, .status = cases[i].status};
        assert_true(status_is_ok(buffer_append(&p.received, cases[i].body, strlen(cases[i].body))));
        const struct gateway_failure f =
            gateway_failure_of(&p, cases[i].type, "https://elsewhere/?secret");
        assert_int_equal(f.fate, cases[i].fate);
        assert_int_equal(f.code, cases[i].code);
        assert_non_null(strstr(f.why.text, cases[i].says));
        assert_null(strstr(f.why.text, "secret"));
        buffer_close(&p.received);
    }
}

static void a_broken_connection_loses_only_what_was_sent(void **)
{
    struct https_post p = {.failure = HTTPS_BROKEN, .error = "reset"};
    assert_int_equal(gateway_failure_of(&p, "", "").fate, GATEWAY_AGAIN);
    p.failure = HTTPS_UNTRUSTED;
    assert_int_equal(gateway_failure_of(&p, "", "").code, STATUS_DENIED);
    p.sent = true;
    assert_int_equal(gateway_failure_of(&p, "", "").fate, GATEWAY_LOST);
}

static struct status settings_read(const char *url, const char *token, struct web_file *f,
                                   struct errmsg *msg)
{
    assert_int_equal(setenv("SKEP_CONTEXTS", "/nonexistent/contexts.yaml", 1), 0);
    assert_int_equal(setenv("SKEP_URL", url, 1) + setenv("SKEP_TOKEN", token, 1), 0);
    assert_int_equal(unsetenv("SKEP_CA") + unsetenv("SKEP_TOKEN_FILE"), 0);
    return gateway_settings_read(f, msg);
}

static void pasted_settings_lose_their_white_space(void **)
{
    struct web_file f;
    struct errmsg msg;
    char context[] = "prod";
    assert_true(status_is_ok(settings_read(" https://a:1/skep/\n", TOKEN "\r\n", &f, &msg)));
    assert_string_equal(f.url, "https://a:1/skep");
    assert_string_equal(f.token, TOKEN);
    assert_string_equal(f.ca, "");
    assert_true(gateway_is_chosen(&(struct cli){.argc = 0}));
    assert_false(gateway_is_chosen(&(struct cli){.options.context = context}));
}

static void a_wrong_setting_is_named_and_never_quoted(void **)
{
    static const char *const cases[][3] = {
        {"http://127.0.0.1", TOKEN, "never over http://"},
        {TOKEN, "https://a", "SKEP_URL: "},
        {"https://ci:" TOKEN "@a", TOKEN, "without a user"},
        {"https://a/#token=" TOKEN, TOKEN, "SKEP_URL: "},
        {"https://", TOKEN, "SKEP_URL: "},
        {"https://a", "", "neither SKEP_TOKEN nor SKEP_TOKEN_FILE"},
        {"https://a", "Bearer " TOKEN, "SKEP_TOKEN does not hold"},
        {"https://a", TOKEN "0", "SKEP_TOKEN does not hold"},
        {"https://a", "SKEP_" DIGITS, "SKEP_TOKEN does not hold"},
        {"https://a", "skep_", "SKEP_TOKEN does not hold"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        struct web_file f;
        struct errmsg msg;
        assert_int_equal(settings_read(cases[i][0], cases[i][1], &f, &msg).code, STATUS_INVALID);
        assert_non_null(strstr(msg.text, cases[i][2]));
        assert_null(strstr(msg.text, "0123"));
    }
}

static void order_is(const struct known_gateways *k, const char *expected)
{
    char text[256] = "";
    for (size_t i = 0, used = 0; i < k->count; i++) {
        used += (size_t)snprintf(text + used, sizeof text - used, " %s", k->order[i].text);
    }
    assert_string_equal(text + 1, expected);
}

static void only_a_complete_list_removes_gateways(void **)
{
    static struct known_gateways k;
    known_gateways_load(&k, &(struct https_target){.url = "https://a.test", .ca = ""});
    known_gateways_learn(&k,
                         "b:1 [fd00::2]:2 127.0.0.1:3 http://c:4 d:65536 e:5/x e@f:6 a.test:443");
    order_is(&k, "a.test:443 b:1 [fd00::2]:2");
    known_gateways_prefer(&k, &(struct https_route){.address = "[fd00::2]:2"});
    known_gateways_learn(&k, "g:7 partial");
    order_is(&k, "[fd00::2]:2 a.test:443 b:1 g:7");
    known_gateways_learn(&k, "");
    known_gateways_learn(&k, "g:7 b:1");
    order_is(&k, "a.test:443 b:1 g:7");
}

static void a_gateway_that_does_not_serve_goes_last(void **)
{
    static struct known_gateways k;
    known_gateways_load(&k, &(struct https_target){.url = "https://a:1", .ca = ""});
    known_gateways_learn(&k, "b:2 c:3");
    known_gateways_demote(&k, &(struct https_route){.address = ""});
    order_is(&k, "b:2 c:3 a:1");
    known_gateways_demote(&k, &(struct https_route){.address = "c:3"});
    known_gateways_demote(&k, &(struct https_route){.address = "unknown:4"});
    order_is(&k, "b:2 a:1 c:3");
}

static void a_saved_preference_expires(void **)
{
    static const char text[] = "{\"url\": \"https://a:1\", \"gateways\": \"b:2\", "
                               "\"preferred\": \"b:2\", \"preferred_until\": 100}";
    static const struct {
        const char *url;
        int64_t now_s;
        const char *order;
    } cases[] = {{"https://a:1", 100, "b:2 a:1"},
                 {"https://a:1", 101, "a:1 b:2"},
                 {"https://c:1", 100, "c:1"}};
    static struct known_gateways k;
    for (size_t i = 0; i < countof(cases); i++) {
        known_gateways_load(&k, &(struct https_target){.url = cases[i].url, .ca = ""});
        known_gateways_parse(&k, bytes_of(text, strlen(text)), cases[i].now_s);
        order_is(&k, cases[i].order);
    }
}

static void a_slow_url_gets_a_longer_second_try(void **)
{
    static struct known_gateways k;
    static const char *const addresses[] = {"", "b:1", ""};
    struct gateway_search search = {.tried = 0};
    known_gateways_load(&k, &(struct https_target){.url = "https://a", .ca = ""});
    known_gateways_learn(&k, "b:1");
    for (size_t i = 0; i < 3; i++) {
        const struct https_route route = known_gateways_route(&k, &search);
        assert_string_equal(route.address, addresses[i]);
        assert_int_equal(route.connect_ms > KNOWN_GATEWAYS_CONNECT_MS, i == 2);
        assert_int_equal(known_gateways_advance(&k, &search, &route, true), i < 2);
    }
}

static void the_list_of_gateways_has_a_limit(void **)
{
    static struct known_gateways k;
    char header[GATEWAY_HEADER_BYTES] = "";
    for (size_t port = 1, used = 0; port <= KNOWN_GATEWAYS_MAX; port++) {
        used += (size_t)snprintf(header + used, sizeof header - used, "b:%zu ", port);
    }
    known_gateways_load(&k, &(struct https_target){.url = "https://a", .ca = ""});
    known_gateways_learn(&k, header);
    assert_int_equal(k.count, KNOWN_GATEWAYS_MAX);
    assert_string_equal(k.order[0].text, "a:443");

    known_gateways_load(&k, &(struct https_target){.url = "https://a/prefix", .ca = ""});
    known_gateways_learn(&k, header);
    assert_int_equal(k.count, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_response_tells_whether_a_request_may_have_run),
        cmocka_unit_test(a_broken_connection_loses_only_what_was_sent),
        cmocka_unit_test(pasted_settings_lose_their_white_space),
        cmocka_unit_test(a_wrong_setting_is_named_and_never_quoted),
        cmocka_unit_test(only_a_complete_list_removes_gateways),
        cmocka_unit_test(a_gateway_that_does_not_serve_goes_last),
        cmocka_unit_test(a_saved_preference_expires),
        cmocka_unit_test(a_slow_url_gets_a_longer_second_try),
        cmocka_unit_test(the_list_of_gateways_has_a_limit),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
