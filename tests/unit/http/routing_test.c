/* Which function a host and path lead to, and how a request shows its token. */
#include "common/function/credential_file.h"
#include "common/manifest/web.h"
#include "scheduler/web/proxy/function_login.h"
#include "scheduler/web/proxy/route_table.h"

#include <openssl/evp.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define KEY "0123456789abcdef0123456789abcdef"
#define TOKEN "skep_" KEY KEY

static const char *found(const struct route_table *t, const char *host, const char *path)
{
    const struct proxy_function_route *route = route_table_find(t, host, path);
    return route != nullptr ? route->function : "";
}

static void the_longest_prefix_of_whole_segments_wins(void **)
{
    struct text host = {"a.test"}, api[] = {{"/api/"}, {"/v2/api"}}, users = {"/api/users"};
    const struct web_route routes[] = {
        {.function = "shop/api", .label = "api--shop", .paths = api, .paths_count = 2},
        {.function = "shop/site", .label = "site--shop", .is_public = true},
        {.function = "shop/users", .label = "users--shop", .paths = &users, .paths_count = 1}};
    static const char *const rows[][3] = {{"a.test", "/", "shop/site"},
                                          {"a.test", "/apis", "shop/site"},
                                          {"a.test", "/v2", "shop/site"},
                                          {"a.test", "/api", "shop/api"},
                                          {"a.test", "/api/", "shop/api"},
                                          {"a.test", "/api/users2", "shop/api"},
                                          {"a.test", "/v2/api/x", "shop/api"},
                                          {"a.test", "/api/users/7/name", "shop/users"},
                                          {"api--shop", "/api/users", "shop/api"},
                                          {"api--shop", "/", ""},
                                          {"b.test", "/", ""}};
    struct route_table t = {.hosts = nullptr};
    for (size_t i = 0; i < countof(routes); i++) {
        struct web_route r = routes[i];
        r.hosts = &host;
        r.hosts_count = 1;
        assert_int_equal(route_table_add(&t, &r).code, STATUS_OK);
    }
    for (size_t i = 0; i < countof(rows); i++) {
        assert_string_equal(found(&t, rows[i][0], rows[i][1]), rows[i][2]);
    }
    assert_string_equal(route_table_find(&t, "a.test", "/")->public_credential, "public:shop");
    assert_null(route_table_find(&t, "a.test", "/api")->public_credential);
    assert_true(route_table_has_public(&t, "site--shop"));
    assert_false(route_table_has_public(&t, "api--shop") || route_table_has_public(&t, "b.test"));
    route_table_close(&t);
    assert_string_equal(found(&t, "a.test", "/"), "");
}

static void every_spelling_of_a_parent_segment_is_found(void **)
{
    static const char *const climbing[] = {"/a/..",      "/a/../b",  "/a/..%2Fb",
                                           "/a/b%2f../", "/a/..\\b", "/a/..;x/b"};
    static const char *const plain[] = {"/", "/a/.", "/a/...", "/a/..b", "/a../b", "/a%2"};
    for (size_t i = 0; i < countof(climbing); i++) {
        assert_true(web_path_climbs(climbing[i]));
        assert_false(web_path_climbs(plain[i]));
    }
}

static void no_two_functions_share_a_default_host(void **)
{
    static const char *const names[] = {
        "a",
        "b/a",
        "a--b",
        "a-b",
        "a_b",
        "a.b",
        "b--c/a",
        "c/a--b",
        "b/a-",
        "b/xn",
        "namespace-with-a-long-name-here/function-with-a-long-name-there"};
    char labels[countof(names)][WEB_LABEL_BYTES_MAX + 1];
    for (size_t i = 0; i < countof(names); i++) {
        assert_int_equal(web_label_of(names[i], labels[i]).code, STATUS_OK);
        assert_int_equal(web_base_check(labels[i], nullptr).code, STATUS_OK);
        assert_null(strchr(labels[i], '.'));
        for (size_t k = 0; k < i; k++) {
            assert_string_not_equal(labels[i], labels[k]);
        }
    }
    assert_string_equal(labels[0], "a");
    assert_string_equal(labels[1], "a--b");
}

static enum login_way way_of(const char *name, const char *value)
{
    char token[BROWSER_TOKEN_BYTES + 1] = "";
    const struct http_header h = {name, value};
    const enum login_way way =
        login_token_find(&(struct http_request){.headers = &h, .headers_count = 1}, token);
    assert_string_equal(token, way == LOGIN_NONE ? "" : TOKEN);
    return way;
}

static enum login_way way_of_basic(const char *pair)
{
    char value[1024] = "Basic ";
    (void)EVP_EncodeBlock((uint8_t *)value + strlen(value), (const uint8_t *)pair,
                          (int)strlen(pair));
    return way_of("authorization", value);
}

static void only_a_text_in_the_form_of_a_token_counts(void **)
{
    assert_int_equal(way_of("authorization", "bearer  " TOKEN), LOGIN_BEARER);
    assert_int_equal(way_of("skep-token", TOKEN), LOGIN_HEADER);
    assert_int_equal(way_of_basic("anybody:" TOKEN), LOGIN_BASIC);
    assert_int_equal(way_of_basic(TOKEN ":"), LOGIN_BASIC);
    assert_int_equal(way_of_basic("user:password"), LOGIN_NONE);
    assert_int_equal(way_of_basic(TOKEN TOKEN TOKEN TOKEN TOKEN TOKEN ":" TOKEN), LOGIN_NONE);
    assert_int_equal(way_of("authorization", "Basic !"), LOGIN_NONE);
    assert_int_equal(way_of("authorization", "Bearer " TOKEN "0"), LOGIN_NONE);
    assert_int_equal(way_of("authorization", "Bearer public:default"), LOGIN_NONE);
}

static void a_basic_login_is_whole_groups_of_the_standard_alphabet(void **)
{
    static const struct {
        const char *before, *after;
        enum login_way way;
    } rows[] = {{"Pz8/", "", LOGIN_BASIC},     {"\tPz8/", " \t", LOGIN_BASIC},
                {"Pz8/", "====", LOGIN_BASIC}, {"Pz8_", "", LOGIN_NONE},
                {"Pz8/ ", "", LOGIN_NONE},     {"Pz8/", "AA", LOGIN_NONE},
                {"Pz8/", "!!!!", LOGIN_NONE}};
    char digits[256], value[512];
    (void)EVP_EncodeBlock((uint8_t *)digits, (const uint8_t *)":" TOKEN, (int)strlen(":" TOKEN));
    for (size_t i = 0; i < countof(rows); i++) {
        (void)snprintf(value, sizeof value, "Basic %s%s%s", rows[i].before, digits, rows[i].after);
        assert_int_equal(way_of("authorization", value), rows[i].way);
    }
}

static void a_browser_key_must_match_whole(void **)
{
    const char *rest = nullptr;
    struct http_header h = {"cookie", "a=b; skep_key=" KEY "; c=d"};
    struct http_request r = {.query = "skep_key=" KEY "&a=b", .headers = &h, .headers_count = 1};
    assert_true(login_key_in_query(&r, KEY, &rest) && login_key_in_cookie(&r, KEY));
    assert_string_equal(rest, "a=b");
    r.query = h.value = "skep_key=" KEY "0";
    assert_false(login_key_in_query(&r, KEY, &rest) || login_key_in_cookie(&r, KEY));
    r.query = h.value = "skep_key=";
    assert_false(login_key_in_query(&r, KEY, &rest) || login_key_in_cookie(&r, KEY));
}

static void another_origin_may_only_link(void **)
{
    static const struct {
        const char *method;
        struct http_header headers[2];
        bool crosses;
    } rows[] = {{"POST", {{"accept", "*/*"}, {"user-agent", "curl"}}, false},
                {"POST", {{"sec-fetch-site", "same-origin"}, {"sec-fetch-dest", "empty"}}, false},
                {"GET", {{"sec-fetch-site", "cross-site"}, {"sec-fetch-dest", "document"}}, false},
                {"POST", {{"sec-fetch-site", "same-site"}, {"sec-fetch-dest", "document"}}, true},
                {"GET", {{"sec-fetch-site", "same-site"}, {"sec-fetch-dest", "iframe"}}, true},
                {"GET", {{"upgrade", "websocket"}, {"origin", "https://f.test:8"}}, false},
                {"GET", {{"upgrade", "websocket"}, {"origin", "https://g.test:8"}}, true},
                {"GET", {{"upgrade", "websocket"}, {"origin", "null"}}, true}};
    for (size_t i = 0; i < countof(rows); i++) {
        const struct http_request r = {.method = rows[i].method,
                                       .host = "f.test:8",
                                       .headers = rows[i].headers,
                                       .headers_count = 2};
        assert_int_equal(login_is_cross_origin(&r), rows[i].crosses);
    }
}

static void every_spelling_of_a_credential_file_is_found(void **)
{
    static const char *const found_paths[] = {"/.env",
                                              "/a/.ENV.production",
                                              "/prod.env",
                                              "/%2Eenv",
                                              "/%2e%65%6E%76",
                                              "/a%2F.env",
                                              "/a\\.env",
                                              "/%zz/.env",
                                              "//.env//",
                                              "/.env/.",
                                              "/.env%2f%2e",
                                              "/.env;a.example",
                                              "/.env/a/..",
                                              "/.env/a/%2e%2e",
                                              "/.env/;a/..",
                                              "/prod.env/a%2Fb/..",
                                              "/.env/%00/..",
                                              "/node_modules/../.env",
                                              "/.aws/credentials",
                                              "/.kube/./config",
                                              "/.kube/a/../config",
                                              "/.streamlit/secrets.toml",
                                              "/id_ed25519",
                                              "/certs/privkey.pem",
                                              "/credentials.json"};
    static const char *const other_paths[] = {"/",
                                              "/.env.example",
                                              "/%2Eenv.sample",
                                              "/example.env",
                                              "/environment.js",
                                              "/%252Eenv",
                                              "/.env/a",
                                              "/%",
                                              "/api/credentials",
                                              "/kubeconfig",
                                              "/config.json",
                                              "/ca.pem",
                                              "/id_ed25519.pub",
                                              "/public-key.pem",
                                              "/.well-known/jwks.json",
                                              "/node_modules/a/.env",
                                              "/a/../b.css",
                                              "/.."};
    for (size_t i = 0; i < countof(found_paths); i++) {
        if (!credential_file_is_requested(found_paths[i])) {
            fail_msg("%s passes", found_paths[i]);
        }
    }
    for (size_t i = 0; i < countof(other_paths); i++) {
        if (credential_file_is_requested(other_paths[i])) {
            fail_msg("%s is refused", other_paths[i]);
        }
    }
}

static void a_path_beyond_the_limits_counts_as_a_credential_file(void **)
{
    char path[CREDENTIAL_URL_BYTES_MAX + 2] = "", *end = path;
    for (size_t i = 0; i < CREDENTIAL_URL_SEGMENTS_MAX; i++) {
        end = mempcpy(end, "/..", strlen("/.."));
    }
    assert_false(credential_file_is_requested(path));
    memcpy(end, "/a", sizeof "/a");
    assert_true(credential_file_is_requested(path));
    memset(path + 1, 'a', CREDENTIAL_URL_BYTES_MAX - 1);
    assert_false(credential_file_is_requested(path));
    path[CREDENTIAL_URL_BYTES_MAX] = 'a';
    assert_true(credential_file_is_requested(path));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_longest_prefix_of_whole_segments_wins),
        cmocka_unit_test(every_spelling_of_a_parent_segment_is_found),
        cmocka_unit_test(no_two_functions_share_a_default_host),
        cmocka_unit_test(only_a_text_in_the_form_of_a_token_counts),
        cmocka_unit_test(a_basic_login_is_whole_groups_of_the_standard_alphabet),
        cmocka_unit_test(a_browser_key_must_match_whole),
        cmocka_unit_test(another_origin_may_only_link),
        cmocka_unit_test(every_spelling_of_a_credential_file_is_found),
        cmocka_unit_test(a_path_beyond_the_limits_counts_as_a_credential_file),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
