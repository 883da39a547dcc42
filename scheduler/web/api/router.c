#include "scheduler/web/api/router.h"

#include "common/dates.h"
#include "common/units.h"
#include "scheduler/web/api/serve.h"
#include "scheduler/web/base/body_holders.h"
#include "scheduler/web/proxy/endpoints.h"
#include "scheduler/web/proxy/sandbox_visits.h"

#include <openssl/crypto.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { STRAY_BODY_BYTES_MAX = 4096 }; /* are read, to tell their sender what is wrong */

/* A path, as the table has it, and the parts that vary. */
struct route_place {
    const struct route *route;
    struct bytes space, value;
    const char *variable; /* "{function}...", in the route's path */
    char allow[32];       /* the methods that the path has */
};

static bool begins(const char *text, const char *head)
{
    return strncmp(text, head, strlen(head)) == 0;
}

static bool path_fits(const char *pattern, const char *path, struct route_place *p)
{
    p->variable = nullptr;
    for (; *pattern != '\0'; pattern++) {
        if (*pattern == '{') {
            p->variable = pattern;
            p->value = bytes_of(path, strcspn(path, "/"));
            path += p->value.size;
            pattern = strchr(pattern, '}');
        } else if (*path++ != *pattern) {
            return false;
        }
    }
    return *path == '\0' && (p->variable == nullptr || p->value.size > 0);
}

/* The route's path behind a namespace; NULL: the route has none. */
static const char *pattern_in_namespace(const struct route *k)
{
    return begins(k->path, ROUTE_NAMESPACES) ? strchr(k->path, '}') + 1
           : route_repeats_in_namespace(k)   ? k->path + strlen(ROUTE_ROOT)
                                             : nullptr;
}

static void place_find(const struct http_request *r, struct route_place *p)
{
    const char *path = r->path, *method = strcmp(r->method, "HEAD") == 0 ? "GET" : r->method;
    bool spaced = begins(path, ROUTE_NAMESPACES);
    if (spaced) {
        path += strlen(ROUTE_NAMESPACES);
        p->space = bytes_of(path, strcspn(path, "/"));
        path += p->space.size;
    }
    for (const struct route *k = routes; k < routes + routes_count && p->route == nullptr; k++) {
        const char *pattern = spaced ? pattern_in_namespace(k) : k->path;
        if (pattern == nullptr || !path_fits(pattern, path, p)) {
            continue;
        }
        size_t used = strlen(p->allow);
        if (strcmp(k->method, method) == 0) {
            p->route = k;
        } else {
            (void)snprintf(p->allow + used, sizeof p->allow - used, "%s%s", used == 0 ? "" : ", ",
                           strcmp(k->method, "GET") == 0 ? "GET, HEAD" : k->method);
        }
    }
}

static struct status qualified_take(struct exchange *x, const char *what, struct bytes value,
                                    struct errmsg *msg)
{
    char text[2 * sizeof x->name.text];
    TRY(name_parse(what, (const char *)value.data, value.size, &x->name, msg));
    if (x->space.text[0] == '\0' || strcmp(x->space.text, NAMESPACE_DEFAULT) == 0) {
        return status_ok();
    }
    (void)snprintf(text, sizeof text, "%s/%s", x->space.text, x->name.text);
    return qname_parse(what, text, strlen(text), &x->name, msg);
}

static struct status names_take(struct exchange *x, const struct route_place *p, struct errmsg *msg)
{
    if (p->space.data != nullptr) {
        TRY(name_parse("namespace", (const char *)p->space.data, p->space.size, &x->space, msg));
    }
    if (begins(p->route->path, ROUTE_NAMESPACES)) {
        x->name = x->space;
    }
    if (p->variable == nullptr || begins(p->variable, "{domain}")) { /* serve_domain reads it. */
        return status_ok();
    }
    if (begins(p->variable, "{function}")) {
        return qualified_take(x, "function", p->value, msg);
    }
    if (begins(p->variable, "{application}")) {
        return qualified_take(x, "application", p->value, msg);
    }
    if (begins(p->variable, "{cache}")) {
        return qualified_take(x, "cache", p->value, msg);
    }
    if (begins(p->variable, "{node}")) {
        return name_parse("node", (const char *)p->value.data, p->value.size, &x->name, msg);
    }
    if (begins(p->variable, "{pool}")) {
        return name_parse("pool", (const char *)p->value.data, p->value.size, &x->name, msg);
    }
    (void)snprintf(x->name.text, sizeof x->name.text, "%.*s", (int)p->value.size,
                   (const char *)p->value.data);
    if (begins(p->variable, "{query}") || begins(p->variable, "{action}") ||
        begins(p->variable, "{message}")) {
        return status_ok(); /* serve_requests.c looks the name up. */
    }
    if (begins(p->variable, "{vuln}")) {
        return strlen(x->name.text) == p->value.size
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "vuln: give an ID such as CVE-2024-0727");
    }
    return id_parse(x->name.text,
                    begins(p->variable, "{instance}") ? INSTANCE_PREFIX : INVOCATION_PREFIX, &x->id,
                    msg);
}

/* Several lines of a condition are one list. */
static struct status header_put(struct exchange *x, enum param which, const char *value,
                                struct errmsg *msg)
{
    const char *before = x->params.texts[which];
    if (before != nullptr && (PARAMS_OF_CONDITIONS & PARAM_AT(which)) != 0) {
        size_t size = strlen(before) + strlen(value) + 2;
        char *both = arena_alloc(&x->arena, size);
        if (both == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        (void)snprintf(both, size, "%s,%s", before, value);
        x->params.given &= ~PARAM_AT(which);
        value = both;
    }
    return params_text_put(&x->params, which, value, strlen(value), msg);
}

/* Caches send If-None-Match with reads. Only "*" can forbid a change of what has no ETag. */
static bool header_may_be_ignored(const struct route *route, enum param which, const char *value)
{
    return which == PARAM_TAKES_PARTS ||
           (which == PARAM_IF_NONE_MATCH &&
            (route->serve != serve_action || strcmp(value, "*") != 0));
}

/* A header that promises something is refused where the promise is not kept. */
static struct status headers_take(struct exchange *x, struct errmsg *msg)
{
    const struct http_request *r = x->http;
    for (enum param i = PARAM_KEY; i < PARAMS_COUNT; i++) {
        const char *name = param_rows[i].header;
        for (size_t k = 0; k < r->headers_count; k++) {
            const char *value = r->headers[k].value;
            if (strcmp(r->headers[k].name, name) != 0) {
                continue;
            }
            if ((x->route->params & PARAM_AT(i)) != 0) {
                TRY(status_prefix(msg, header_put(x, i, value, msg), "header %s", name));
            } else if (!header_may_be_ignored(x->route, i, value)) {
                return status_fail(msg, STATUS_INVALID, "this path does not support %s", name);
            }
        }
    }
    return status_ok();
}

/* Some clients put the body's character set into Content-Encoding; that encodes nothing. */
static bool coding_is_identity(const char *list)
{
    static const char *const plain[] = {"identity", "none",  "binary",   "utf-8",
                                        "utf8",     "ascii", "us-ascii", "iso-8859-1"};
    bool known = true;
    while (known && *(list += strspn(list, ", \t")) != '\0') {
        size_t size = strcspn(list, ", \t");
        known = false;
        for (size_t i = 0; i < countof(plain); i++) {
            known = known || (strlen(plain[i]) == size && strncasecmp(list, plain[i], size) == 0);
        }
        list += size;
    }
    return known;
}

/* True: the body has a content coding, and the request has been answered. */
static bool coding_refuse(struct exchange *x)
{
    const struct http_request *r = x->http;
    for (size_t i = 0; i < r->headers_count && x->route->body != ROUTE_NOTHING && r->length != 0;
         i++) {
        const struct http_header *h = &r->headers[i];
        if (strcmp(h->name, "content-encoding") == 0 && !coding_is_identity(h->value)) {
            char quoted[QUOTE_STRING_BYTES], text[ERRMSG_BYTES_MAX];
            text_quote(h->value, strlen(h->value), quoted);
            (void)snprintf(text, sizeof text,
                           "Content-Encoding \"%s\" is not supported: send the body uncompressed, "
                           "or omit the header to pass compressed bytes to the function",
                           quoted);
            exchange_problem(x, &(struct problem){.verdict = {.code = STATUS_INVALID, .text = text},
                                                  .status = 415});
            return true;
        }
    }
    return false;
}

/* NULL: it has the form of one; else what is wrong. */
static const char *token_take(struct exchange *x)
{
    static const char scheme[] = "Bearer ";
    const char *text = http_header_find(x->http, "authorization"), *own = x->front->own_token;
    if (text == nullptr || strncasecmp(text, scheme, strlen(scheme)) != 0) {
        return "the header Authorization: Bearer TOKEN is missing; create a token with skep token "
               "create";
    }
    text += strlen(scheme);
    text += strspn(text, " ");
    if (!token_form_matches(text)) {
        return "malformed token: expected " TOKEN_PREFIX " and 64 hexadecimal digits";
    }
    memcpy(x->token, text, TOKEN_STRING_BYTES);
    return own == nullptr || CRYPTO_memcmp(own, x->token, TOKEN_STRING_BYTES) == 0
               ? nullptr
               : "that is not the token of this skep dashboard: open the address that it printed";
}

/* A page of another site can have its name resolved to loopback, but cannot change its Host. The
 * port may be another, behind a tunnel. */
static bool host_is_loopback(const char *host)
{
    static const char *const names[] = {"127.0.0.1", "localhost", "[::1]"};
    for (size_t i = 0; i < countof(names); i++) {
        const char *rest = begins(host, names[i]) ? host + strlen(names[i]) : "?";
        if (*rest == '\0' || (*rest == ':' && rest[1 + strspn(rest + 1, "0123456789")] == '\0')) {
            return true;
        }
    }
    return false;
}

static bool method_is_known(const char *method)
{
    static const char *const known[] = {"GET",     "HEAD",    "POST",  "PUT",  "DELETE",
                                        "CONNECT", "OPTIONS", "TRACE", "PATCH"};
    for (size_t i = 0; i < countof(known); i++) {
        if (strcmp(method, known[i]) == 0) {
            return true;
        }
    }
    return false;
}

static void stray_answer(struct http_request *r, const struct route_place *p)
{
    bool reads = strcmp(r->method, "GET") == 0 || strcmp(r->method, "HEAD") == 0;
    if (p->allow[0] == '\0' && reads && serve_page(r)) {
        return;
    }
    char quoted[QUOTE_STRING_BYTES], text[ERRMSG_BYTES_MAX];
    struct problem problem = {.verdict = {.code = STATUS_NOT_FOUND, .text = text}};
    text_quote(r->path, strlen(r->path), quoted);
    if (!method_is_known(r->method)) {
        problem.verdict.code = STATUS_UNSUPPORTED;
        problem.verdict.text = "the request's method is unknown";
    } else if (p->allow[0] == '\0') {
        (void)snprintf(text, sizeof text,
                       "no such path: %s; " ROUTE_ROOT "/openapi.json lists all paths", quoted);
    } else {
        (void)snprintf(text, sizeof text, "%s takes %s", quoted, p->allow);
        problem.verdict.code = STATUS_INVALID;
        problem.status = 405;
        problem.allow = p->allow;
    }
    problem_respond(r, &problem);
}

static struct status request_take(struct exchange *x, const struct route_place *p,
                                  struct errmsg *msg)
{
    TRY(names_take(x, p, msg));
    TRY(headers_take(x, msg));
    TRY(params_read(&x->params, x->route->params, x->route->query_fields ? "" : x->http->query,
                    &x->arena, msg));
    uint64_t since_ms = params_number(&x->params, PARAM_SINCE_MS, 0);
    return since_ms == 0 ? status_ok()
                         : status_prefix(msg, date_check_unit(since_ms, msg),
                                         "since_ms takes Unix time in milliseconds");
}

static void on_token_judged(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    x->doubted = false;
    if (!exchange_expect(x, m, MESSAGE_RECORDS)) {
        return;
    }
    struct errmsg msg;
    const struct status s = body_charge(x->http, &m->records, x->space.text, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
    } else if (x->whole) {
        x->route->serve(x);
    }
}

/* Where a body costs much, the leader is asked about the token while the body comes. A false one
 * ends the upload, and nothing of it is parsed or passed on. */
static void token_doubt(struct exchange *x)
{
    int64_t length = x->http->length;
    bool costly =
        x->route->body == ROUTE_OBJECT || x->route->body == ROUTE_MESSAGE ||
        (x->route->body == ROUTE_BYTES && (length < 0 || length > UNJUDGED_BODY_BYTES_MAX));
    if (!costly || (x->route->body_is_optional && length == 0) ||
        exchange_credential(x) == nullptr || x->route->open) {
        return;
    }
    struct errmsg msg;
    const struct message m = {.type = MESSAGE_QUERY, .query = {.what = "whoami"}};
    x->doubted = true;
    x->upstream_request.credential = exchange_credential(x);
    x->upstream_request.answered = on_token_judged;
    struct status s = upstream_request_start(x->front->upstream, &x->upstream_request, &m, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
    }
}

static void on_head(void *data, struct http_request *r)
{
    struct front *f = data;
    if (f->endpoints != nullptr ? endpoints_take(f->endpoints, r)
                                : sandbox_visits_take(f, r, "", false)) {
        return;
    }
    /* A browser would also upgrade the plain HTTP of skep dashboard on localhost. */
    r->strict_transport = r->secure && !begins(r->host, "localhost");
    if (f->own_token != nullptr && !host_is_loopback(r->host)) {
        problem_respond(r, &(struct problem){.verdict = {.code = STATUS_DENIED,
                                                         .text = "Host: not a loopback name"}});
        return;
    }
    if (sandbox_visits_forward(r)) {
        return;
    }
    struct route_place p = {};
    place_find(r, &p);
    if (p.route == nullptr) {
        stray_answer(r, &p);
        return;
    }
    struct exchange *x = exchange_new(f, r, p.route);
    if (x == nullptr) {
        problem_respond(r, &(struct problem){.verdict = {.code = STATUS_NOMEM, .text = ""}});
        return;
    }
    const char *fault = token_take(x);
    if (fault != nullptr && p.route->open) {
        x->token[0] = '\0';
    } else if (fault != nullptr) {
        exchange_problem(
            x,
            &(struct problem){.verdict = {.code = STATUS_DENIED, .text = fault, .stranger = true}});
        return;
    }
    struct errmsg msg;
    struct status s = request_take(x, &p, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s.code == STATUS_LIMIT ? status_of(STATUS_INVALID) : s, msg.text);
        return;
    }
    if (coding_refuse(x)) {
        return;
    }
    r->body_bytes_max = p.route->body == ROUTE_NOTHING ? STRAY_BODY_BYTES_MAX
                        : p.route->open                ? UNJUDGED_BODY_BYTES_MAX
                        : p.route->body == ROUTE_BYTES ? PAYLOAD_BYTES_MAX
                                                       : EXCHANGE_JSON_BYTES_MAX;
    r->body_holder = body_holder_of_token(x->token);
    r->data = x;
    endpoints_caller(f->endpoints, r, x->address);
    endpoints_direct_host(f->endpoints, r, x->host);
    if (p.route->body == ROUTE_MESSAGE && serve_has_frames(r)) {
        x->upstream_request.hurry_ms = SERVE_FRAMES_PATIENCE_MS;
    }
    if (p.route->serve == serve_call) {
        x->upstream_request.hurry_ms = (uint32_t)params_number(&x->params, PARAM_TIMEOUT_MS, 0);
    }
    if (p.route->serve == serve_call || p.route->serve == serve_sandbox_call) {
        serve_stream_prepare(x);
    }
    token_doubt(x);
}

static void on_request(void *, struct http_request *r)
{
    struct exchange *x = r->data;
    x->whole = true;
    if (x->route->body == ROUTE_NOTHING && r->body.size > 0) {
        exchange_fail(x, status_of(STATUS_INVALID),
                      "this path takes no body; pass parameters in the query string");
    } else if (!x->doubted) {
        x->route->serve(x);
    }
}

static void on_gone(void *, struct http_request *r)
{
    if (r->data != nullptr) {
        exchange_free(r->data);
    }
}

static const char *refusal_format(void *, const struct http_refusal *refusal, struct buffer *body)
{
    struct json_out o = {};
    enum status_code code = refusal->status == 503   ? STATUS_UNAVAILABLE
                            : refusal->status == 501 ? STATUS_UNSUPPORTED
                                                     : STATUS_INVALID;
    problem_write(&o, &(struct problem){.verdict = {.code = code, .text = refusal->text},
                                        .status = refusal->status});
    bool made = !o.failed && status_is_ok(buffer_append(body, o.text.data, o.text.size));
    json_out_close(&o);
    return made ? PROBLEM_TYPE : nullptr;
}

static bool certificate_is_pending(void *data, const char *name)
{
    return endpoints_certificate_is_pending(((struct front *)data)->endpoints, name);
}

static const struct http_certificate *certificate_find(void *data, const char *name)
{
    return endpoints_certificate(((struct front *)data)->endpoints, name);
}

struct http_config router_config(struct front *f)
{
    static const struct http_header headers[] = {{"cache-control", "no-store"},
                                                 {"x-content-type-options", "nosniff"}};
    return (struct http_config){.limits = {.body_bytes_max = EXCHANGE_JSON_BYTES_MAX},
                                .headers = headers,
                                .headers_count = countof(headers),
                                .data = f,
                                .on_head = on_head,
                                .on_request = on_request,
                                .on_gone = on_gone,
                                .refusal_format = refusal_format,
                                .certificate_find = certificate_find,
                                .certificate_is_pending = certificate_is_pending};
}
