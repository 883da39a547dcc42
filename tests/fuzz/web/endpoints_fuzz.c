/* An anonymous client's bytes pass the HTTP parser and then endpoints_take, or the ACME listener.
 *
 *     u8 options | the client's bytes | "@@@@" | the function's response
 *
 * The linker replaces the leader, the listeners and the proxy with the functions below. What must
 * hold:
 * - Each request is answered, proxied or left to the API, and the API gets no function's host.
 * - A request reaches the function that a linear search finds, and stays within its web.paths.
 * - Only a public function is called without a credential.
 * - The function gets one well-framed request, without Skep's credentials or a forged address.
 * - Both heads fit into the memory that was reserved for them.
 * - A response sets no cookie of Skep or of another host.
 * - The ACME listener reads no file but a challenge. */
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/package.h"
#include "common/http/session.h"
#include "proto/public_caller.h"
#include "proto/sandbox_link.h"
#include "proto/version.h"
#include "scheduler/web/base/page_login.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/proxy/endpoints.h"
#include "scheduler/web/proxy/function_login.h"
#include "scheduler/web/proxy/tunnel_lookup.h"
#include "tests/lib/fuzz_folder.h"

#include <ctype.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define DOMAIN "fn.test"
#define CLIENT "192.0.2.1"
#define PROXY "2001:db8::1"
#define SEPARATOR "@@@@"
#define CHALLENGES ".well-known/acme-challenge"
#define CHALLENGE "the key authorization"
#define FILE_TOKEN TOKEN_PREFIX "5ec2e75ec2e75ec2e75ec2e75ec2e75ec2e75ec2e75ec2e75ec2e75ec2e75ec2"

enum option {
    SECURE = 1 << 0,
    HTTP2 = 1 << 1, /* with SECURE */
    FROM_PROXY = 1 << 2,
    SINGLE_SIGN_ON = 1 << 3,
    DEVELOPMENT = 1 << 4, /* with browser keys, and without http.hosts */
    NO_ROUTES = 1 << 5,
    PREVIEW = 1 << 6,
    ACME = 1 << 7,
};

#define ROUTE(function_, label_, host, path, is_public_)                                           \
    {.function = (function_),                                                                      \
     .label = (label_),                                                                            \
     .hosts = &(struct text){host},                                                                \
     .hosts_count = 1,                                                                             \
     .paths = &(struct text){path},                                                                \
     .paths_count = 1,                                                                             \
     .is_public = (is_public_)}
static struct web_route served[] = {
    ROUTE("shop/api", "api--shop", "shop.test", "/api", true),
    ROUTE("shop/admin", "admin--shop", "shop.test", "/api/admin/", false),
    ROUTE("shop/site", "site--shop", "shop.test", "/", true),
    ROUTE("app", "app", "app.apps.test", "/", false),
};
enum { ROUTES = countof(served) };

static struct world {
    unsigned options;
    struct bytes client, response;
    struct endpoints endpoints;
    struct http_config acme;
    struct function_header_rules rules; /* the same for a whole connection */
    size_t reserved;                    /* by the first buffer_reserve since this was 0 */
} world;
static char folder[FUZZ_FOLDER_BYTES], token_file[FUZZ_FOLDER_BYTES + 8];

static bool has(enum option option)
{
    return (world.options & option) != 0;
}

static bool begins(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

/* ---- Routes and credentials ---- */

static const struct web_route *route_expected(const char *host, const char *path)
{
    const struct web_route *best = nullptr;
    for (const struct web_route *r = served; r < served + ROUTES; r++) {
        const bool named =
            strcmp(host, r->hosts->text) == 0 ||
            (begins(host, r->label) && strcmp(host + strlen(r->label), "." DOMAIN) == 0);
        if (named && web_path_matches(r->paths->text, path) &&
            (best == nullptr || strlen(r->paths->text) > strlen(best->paths->text))) {
            best = r;
        }
    }
    return best;
}

/* Whether a server that decodes the path once finds a ".." segment. */
static bool climbs_when_decoded(const char *path)
{
    size_t size = 0, dots = 0;
    for (const char *at = path;; at++) {
        long c = (unsigned char)*at;
        if (c == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
            c = strtol((const char[]){at[1], at[2], '\0'}, nullptr, 16);
            at += 2;
        }
        const bool ends = c == '/' || c == '\\' || *at == '\0', climbs = size == 2 && dots == 2;
        if (*at == '\0' || (ends && climbs)) {
            return climbs;
        }
        size = ends ? 0 : size + 1;
        dots = ends ? 0 : dots + (c == '.');
    }
}

static void credential_check(const struct http_request *r, const char *host,
                             const struct function_target *t)
{
    struct browser_key own;
    const enum login_way way = login_token_find(r, own.token);
    if (t->anonymous) {
        CHECK(strcmp(t->credential, PUBLIC_CREDENTIAL "shop") == 0);
    } else if (t->by_cookie) {
        CHECK(r->secure && !login_is_cross_origin(r));
        const char *at = strchr(t->credential, '@');
        CHECK(at != nullptr && strcmp(at + 1, host) == 0);
    } else if (way != LOGIN_NONE) {
        CHECK(token_form_matches(t->credential) && strcmp(t->credential, own.token) == 0);
        CHECK_IMPLIES(way == LOGIN_BASIC, !login_is_cross_origin(r));
    } else {
        CHECK(has(DEVELOPMENT) && !r->secure && strcmp(t->credential, FILE_TOKEN) == 0);
        CHECK(status_is_ok(browser_key_read(token_file, host, &own, nullptr)));
        CHECK(memmem(world.client.data, world.client.size, own.key, BROWSER_KEY_DIGITS) != nullptr);
    }
}

static void target_check(const struct http_request *r, const struct function_target *t)
{
    char host[WEB_HOST_BYTES_MAX + 1];
    CHECK(web_host_of(r->host, host) && t->headers.behind_proxy == has(FROM_PROXY));
    if (has(PREVIEW)) {
        CHECK(web_host_is_within(host, "localhost") || strcmp(host, "127.0.0.1") == 0 ||
              strcmp(host, "[::1]") == 0);
        CHECK(web_path_matches(served[0].paths->text, r->path));
        return;
    }
    const struct web_route *route = route_expected(host, r->path);
    if (t->function[0] == '\0') {
        CHECK(t->concealed && !t->anonymous && (route == nullptr || web_path_climbs(r->path)));
    } else {
        CHECK(route != nullptr && strcmp(t->function, route->function) == 0);
        CHECK(t->anonymous == route->is_public);
        CHECK(strcmp(route->paths->text, "/") == 0 || !climbs_when_decoded(r->path));
    }
    credential_check(r, host, t);
}

/* ---- What the function and the client get ---- */

/* Browsers and servers ignore blanks before the equals sign. */
static bool is_named(const char *pair, const char *name)
{
    return begins(pair, name) && pair[strlen(name) + strspn(pair + strlen(name), " \t")] == '=';
}

static bool is_own_cookie(const char *pair)
{
    return begins(pair, PAGE_COOKIE_PREFIX) ||
           (has(DEVELOPMENT) && is_named(pair, BROWSER_KEY_NAME));
}

static void line_check(char *line)
{
    char *value = strstr(line, ": ");
    CHECK(value != nullptr && strpbrk(line, "\r\n") == nullptr);
    for (char *at = line; at < value; at++) { /* CGI reads both characters alike. */
        *at = (char)(*at == '_' ? '-' : *at);
    }
    value += strlen(": ");
    CHECK(!begins(line, "skep-") && !begins(line, "transfer-encoding:") && !begins(line, "proxy:"));
    const bool is_gateways = begins(line, "host:") || begins(line, "x-forwarded-");
    CHECK_IMPLIES(!is_gateways, token_form_find(value) == nullptr);
    CHECK_IMPLIES(begins(line, "forwarded:") || begins(line, "x-real-ip:"), has(FROM_PROXY));
    if (begins(line, "x-forwarded-for:")) {
        CHECK(has(FROM_PROXY) ? strcmp(strrchr(line, ' '), " " PROXY) == 0
                              : strcmp(value, CLIENT) == 0);
    }
    for (const char *at = begins(line, "cookie:") ? value : nullptr; at != nullptr;
         at = strchr(at, ';')) {
        at += strspn(at, "; \t");
        CHECK(!is_own_cookie(at));
    }
}

/* The function must get the path by which it was chosen. Returns the first header. */
static char *request_line_check(char *head, const struct http_request *r)
{
    static const char version[] = " HTTP/1.1\r\n";
    char *at = head + strcspn(head, " \r\n");
    CHECK(at > head && *at == ' ' && strncmp(at + 1, r->path, strlen(r->path)) == 0);
    CHECK(strcspn(at + 1, "? \r\n") == strlen(r->path));
    at += 1 + strcspn(at + 1, " \r\n");
    CHECK(strncmp(at, version, strlen(version)) == 0);
    return at + strlen(version);
}

static void request_check(const struct http_request *r, const struct function_header_rules *rules)
{
    struct buffer out = {};
    size_t hosts = 0, lengths = 0, length = 0;
    world.reserved = 0;
    CHECK(status_is_ok(function_request_write(r, rules, &out)) && out.size <= world.reserved);
    char *head = (char *)out.data, *end = memmem(head, out.size, "\r\n\r\n", 4);
    CHECK(end != nullptr &&
          bytes_equal(bytes_of(end + 4, out.size - (size_t)(end + 4 - head)), r->body));
    CHECK(memchr(head, '\0', (size_t)(end - head)) == nullptr);
    end[2] = '\0';
    for (char *line = request_line_check(head, r); *line != '\0'; line = end + 2) {
        end = strstr(line, "\r\n");
        CHECK(end != nullptr);
        *end = '\0';
        line_check(line);
        hosts += begins(line, "host:");
        if (begins(line, "content-length:")) {
            lengths++;
            length = strtoul(line + strlen("content-length:"), nullptr, 10);
        }
    }
    CHECK(hosts == 1 && lengths <= 1 && length == r->body.size);
    buffer_close(&out);
}

static void response_header_check(const struct http_header *h)
{
    CHECK(!begins(h->name, "skep-") && strcmp(h->name, "transfer-encoding") != 0 &&
          strcmp(h->name, "content-length") != 0);
    if (strcmp(h->name, "set-cookie") != 0) {
        return;
    }
    CHECK(!is_own_cookie(h->value + strspn(h->value, "= \t")));
    for (const char *at = strchr(h->value, ';'); at != nullptr; at = strchr(at, ';')) {
        at += strspn(at, "; \t");
        CHECK(!is_named(at, "domain"));
    }
}

/* On a function's port, a response sets no hidden cookie of another function. */
static void shared_host_check(const struct http_request *r, const struct http_response *response)
{
    struct function_header_rules rules = *(const struct function_header_rules *)r->data;
    struct http_header headers[HTTP_RESPONSE_HEADERS_MAX];
    struct buffer text = {};
    size_t count = 0;
    function_header_rules_share_host(&rules, UINT16_MAX, "f");
    request_check(r, &rules);
    world.reserved = 0;
    CHECK(status_is_ok(function_response_headers(response, &rules, &text, headers, &count)));
    CHECK(text.size <= world.reserved && count <= HTTP_RESPONSE_HEADERS_MAX);
    for (size_t i = 0; i < count; i++) {
        const char *value = headers[i].value;
        const char *mark = memmem(value, strcspn(value, "=;"), ".skep-", strlen(".skep-"));
        CHECK_IMPLIES(strcmp(headers[i].name, "set-cookie") == 0 && mark != nullptr,
                      begins(mark, rules.cookie_suffix));
    }
    buffer_close(&text);
}

static void on_proxied(struct http_request *r)
{
    struct http_response response;
    struct http_header headers[HTTP_RESPONSE_HEADERS_MAX];
    struct buffer text = {};
    size_t count = 0;
    request_check(r, r->data);
    http_response_init(&response, false);
    if (status_is_ok(http_response_feed(&response, world.response, nullptr, nullptr)) &&
        response.state != HTTP_RESPONSE_HEAD) {
        world.reserved = 0;
        CHECK(status_is_ok(function_response_headers(&response, r->data, &text, headers, &count)));
        CHECK(text.size <= world.reserved && count <= response.headers_count);
        shared_host_check(r, &response);
    }
    for (size_t i = 0; i < count; i++) {
        response_header_check(&headers[i]);
    }
    http_respond(r,
                 &(struct http_answer){
                     .status = 200, .headers = headers, .headers_count = count, .relayed = true});
    buffer_close(&text);
    http_response_close(&response);
}

/* ---- What the linker substitutes ---- */

__typeof__(buffer_reserve) __wrap_buffer_reserve, __real_buffer_reserve;
__typeof__(http_respond) __wrap_http_respond, __real_http_respond;
__typeof__(http_server_new) __wrap_http_server_new;
__typeof__(http_server_listen) __wrap_http_server_listen;

/* A buffer rounds its capacity up, which would hide a small overflow from the sanitizer. */
struct status __wrap_buffer_reserve(struct buffer *b, size_t more)
{
    world.reserved = world.reserved != 0 ? world.reserved : more;
    return __real_buffer_reserve(b, more);
}

void __wrap_http_respond(struct http_request *r, const struct http_answer *answer)
{
    if (has(ACME) && answer->status == 200) {
        CHECK(strcmp(r->path, "/" CHALLENGES "/good") == 0);
        CHECK(bytes_equal(answer->body, bytes_of(CHALLENGE, strlen(CHALLENGE))));
    }
    CHECK_IMPLIES(answer->status == 308, begins(answer->headers[0].value, "https://"));
    __real_http_respond(r, answer);
}

struct status __wrap_http_server_new(uv_loop_t *, const struct http_config *config,
                                     struct http_server **out)
{
    world.acme = *config;
    *out = nullptr;
    return status_ok();
}

/* NOLINTNEXTLINE(readability-non-const-parameter) */
struct status __wrap_http_server_listen(struct http_server *, const char *,
                                        enum http_transport transport, uint16_t *port,
                                        struct errmsg *)
{
    CHECK(transport == HTTP_PLAIN_PUBLIC && port == nullptr);
    return status_ok();
}

struct status upstream_request_start(struct upstream *, struct upstream_request *r,
                                     const struct message *m, struct errmsg *)
{
    CHECK(m->type == MESSAGE_WEB_LIST_GET && r->credential == nullptr);
    return status_ok();
}

void upstream_request_cancel(struct upstream_request *)
{
}

void upstream_expect(struct upstream *, const char *)
{
}

uint32_t upstream_leader_speaks(const struct upstream *)
{
    return VERSION_LATEST;
}

static void on_gone(struct http_request *)
{
}

uint64_t function_namespace_hash(const char *)
{
    return 0;
}

void tunnel_lookup_start(struct front *, struct http_request *r, const struct sandbox_tunnel *t,
                         bool, tunnel_found *)
{
    char label[SANDBOX_TUNNEL_BYTES];
    sandbox_tunnel_format(t, label);
    CHECK(r->secure && strncasecmp(r->host, label, strlen(label)) == 0);
    CHECK(strncasecmp(r->host + strlen(label), ".boxes.test", strlen(".boxes.test")) == 0);
    http_respond(r, &(struct http_answer){.status = 403});
}

void function_proxy_serve(struct front *, struct http_request *r,
                          const struct function_target *target)
{
    static const struct http_handler handler = {.on_request = on_proxied, .on_gone = on_gone};
    struct function_header_rules *rules = &world.rules;
    if (target->link != nullptr) {
        struct sandbox_link link;
        CHECK(sandbox_link_parse(target->link, &link) && link.port == target->headers.sandbox_port);
        CHECK(strncasecmp(r->host, target->link, sandbox_link_label_size(target->link) + 1) == 0 ||
              (!r->secure && begins(r->host, "127.0.0.1")));
    } else {
        target_check(r, target);
    }
    *rules = target->headers;
    if (rules->query_link != nullptr) {
        static char kept[SANDBOX_LINK_BYTES];
        (void)snprintf(kept, sizeof kept, "%s", rules->query_link);
        rules->query_link = kept;
    }
    r->data = rules;
    r->handler = &handler;
}

/* ---- One connection ---- */

static bool is_own_name(const char *host)
{
    return host[0] == '[' || host[strspn(host, "0123456789.")] == '\0' ||
           strcmp(host, "localhost") == 0 || strcmp(host, "web") == 0 ||
           (!has(DEVELOPMENT) && strcmp(host, "api.test") == 0);
}

static void on_head(void *endpoints, struct http_request *r)
{
    char caller[HTTP_ADDRESS_BYTES], host[WEB_HOST_BYTES_MAX + 1] = "";
    endpoints_caller(endpoints, r, caller);
    CHECK(has(FROM_PROXY) || strcmp(caller, r->address) == 0);
    CHECK(caller[strspn(caller, "0123456789abcdefABCDEF.:[]")] == '\0');
    CHECK(endpoints_certificate(endpoints, r->host) == nullptr);
    struct sandbox_ports ports;
    CHECK(!status_is_ok(sandbox_ports_parse(r->query, &ports, nullptr)) ||
          ports.count <= SANDBOX_PORTS_MAX);
    const bool of_function = web_host_of(r->host, host) && endpoints_serves_host(endpoints, host);
    if (!endpoints_take(endpoints, r)) {
        CHECK(r->secure && !of_function);
        CHECK(!has(NO_ROUTES) || is_own_name(host));
        CHECK(has(NO_ROUTES) || route_expected(host, r->path) == nullptr);
        http_respond(r, &(struct http_answer){.status = 204});
    }
}

static void on_request(void *, struct http_request *)
{
    CHECK(!"a request was neither answered nor proxied");
}

static void on_wake(struct http_session *)
{
}

static void connection_play(const struct http_config *config)
{
    static struct http_shared shared;
    struct http_session s = {};
    http_shared_init(&shared, config, on_wake);
    CHECK(status_is_ok(
        http_session_open(&s, &shared, has(SECURE) && has(HTTP2) ? &http_h2 : &http_h1,
                          has(FROM_PROXY) ? "[" PROXY "]:1" : CLIENT ":1", has(SECURE))));
    http_session_feed(&s, world.client);
    do {
        s.out.size = 0;
        http_session_pump(&s);
    } while (s.out.size > 0);
    http_session_close(&s);
    CHECK(shared.stats.requests == 0);
}

static void files_remove(void)
{
    CHECK(status_is_ok(package_remove(folder, nullptr)));
}

/* The token lies in the webroot, and a link among the challenges leads to it. */
static void files_make(void)
{
    fuzz_folder_make(folder);
    CHECK(atexit(files_remove) == 0);
    AUTO_CLOSE int dir = open(folder, O_RDONLY | O_CLOEXEC);
    (void)snprintf(token_file, sizeof token_file, "%s/token", folder);
    CHECK(mkdirat(dir, ".well-known", 0700) == 0 && mkdirat(dir, CHALLENGES, 0700) == 0);
    CHECK(file_write_path(dir, "token", O_CREAT, 0600, bytes_of(FILE_TOKEN, strlen(FILE_TOKEN))));
    CHECK(file_write_path(dir, CHALLENGES "/good", O_CREAT, 0600,
                          bytes_of(CHALLENGE, strlen(CHALLENGE))));
    CHECK(symlinkat("../../token", dir, CHALLENGES "/link") == 0);
    CHECK(mkfifoat(dir, CHALLENGES "/fifo", 0600) == 0);
}

static void lists_send(struct route_follower *f)
{
    struct state_domain domain = {.host = "*.apps.test", .certificate = "", .key = ""};
    struct message m = {.type = MESSAGE_WEB_LIST,
                        .web_list = {.index = 1, .domains = &domain, .domains_count = 1}};
    f->domain_list.request.answered(&f->domain_list.request, &m);
    m.web_list = (struct web_list){.index = 1,
                                   .routes = served,
                                   .routes_count = ROUTES,
                                   .functions_domain = "",
                                   .sandboxes_domain = "boxes.test",
                                   .login_url = has(SINGLE_SIGN_ON) ? "https://sso.apps.test" : ""};
    f->route_list.request.answered(&f->route_list.request, &m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct front front;
    static struct web_config config = {
        .name = {"web"},
        .data = folder,
        .identity.cert = token_file,
        .http_hosts = {"api.test"},
        .http_proxies = {{true, {0x20, 0x01, 0x0d, 0xb8}, 32}, {false, {198, 51, 100}, 24}},
        .http_proxies_count = 2,
        .acme_webroot = folder};
    if (size == 0) {
        return 0;
    }
    if (folder[0] == '\0') {
        files_make();
    }
    const uint8_t *end = data + size,
                  *cut = memmem(data + 1, size - 1, SEPARATOR, strlen(SEPARATOR));
    const uint8_t *response = cut != nullptr ? cut + strlen(SEPARATOR) : end;
    world = (struct world){
        .options = data[0],
        .client = bytes_of(data + 1, (size_t)((cut != nullptr ? cut : end) - data - 1)),
        .response = bytes_of(response, (size_t)(end - response)),
        .endpoints = {.front = &front, .config = &config}};
    config.functions_token_file = has(DEVELOPMENT) ? token_file : nullptr;
    config.http_hosts_count = !has(DEVELOPMENT);
    config.functions_domain = has(NO_ROUTES) && has(FROM_PROXY) ? nullptr : DOMAIN; /* a setting */
    struct endpoints *e = &world.endpoints;
    CHECK(status_is_ok(endpoints_start(e, 8443, nullptr)));
    if (has(PREVIEW)) {
        CHECK(status_is_ok(endpoints_preview(e, &served[0])));
    } else if (!has(NO_ROUTES)) {
        lists_send(&e->follower);
    }
    const struct http_config own = {.data = e, .on_head = on_head, .on_request = on_request};
    connection_play(has(ACME) ? &world.acme : &own);
    endpoints_close(e);
    return 0;
}
