#include "scheduler/web/proxy/sandbox_visits.h"

#include "common/check.h"
#include "proto/public_caller.h"
#include "proto/sandbox_link.h"
#include "scheduler/web/base/page_login.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/proxy/function_login.h"
#include "scheduler/web/proxy/function_proxy.h"
#include "scheduler/web/proxy/tunnel_lookup.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* No other host can set the first. Not all clients keep such a cookie for localhost. */
#define SECURE_COOKIE PAGE_COOKIE_PREFIX "-link"
#define LOCAL_COOKIE SANDBOX_LINK_NAME
#define WORKER_REFUSAL "the pages of a sandbox cannot install a service worker"

enum { IDLE_MS = 3600 * 1000 }; /* A terminal's WebSocket may be quiet for long. */

struct visit {
    struct http_request *http;
    char host[WEB_HOST_BYTES_MAX + 1];
    size_t label; /* its size; 0: the host is not a port's own */
    bool local;
    enum { LINK_IN_QUERY, LINK_IN_HEADER, LINK_IN_COOKIE, LINK_IN_TUNNEL } place;
    char text[SANDBOX_LINK_BYTES];
    struct sandbox_link link;
};

static void refuse(struct http_request *r, enum status_code code, const char *text)
{
    problem_respond(r, &(struct problem){.verdict = {.code = code, .text = text}});
}

static bool header_begins(const struct http_request *r, const char *name, const char *prefix)
{
    const char *value = http_header_find(r, name);
    return value != nullptr && strncmp(value, prefix, strlen(prefix)) == 0;
}

static bool is_loopback_address(const char *host)
{
    return strcmp(host, "127.0.0.1") == 0 || strcmp(host, "localhost") == 0;
}

/* Whether a browser would show the response, in a window or a frame. */
static bool is_shown(const struct http_request *r)
{
    return http_header_find(r, "sec-fetch-mode") != nullptr
               ? header_begins(r, "sec-fetch-mode", "navigate")
               : header_begins(r, "accept", "text/html,application/xhtml+xml");
}

/* Unlike for a function, a navigation from another page counts too. */
static bool is_foreign(const struct http_request *r)
{
    return login_is_cross_origin(r) || header_begins(r, "sec-fetch-site", "same-site") ||
           header_begins(r, "sec-fetch-site", "cross-site");
}

/* A service worker would see the links of later visits, and outlive the sandbox. */
static bool installs_worker(const struct http_request *r)
{
    return http_header_find(r, "service-worker") != nullptr;
}

static bool link_find(struct visit *v)
{
    const char *in_query = function_query_link(v->http->query);
    const char *text = in_query != nullptr ? in_query + strlen(SANDBOX_LINK_NAME "=")
                                           : http_header_find(v->http, SANDBOX_LINK_NAME);
    v->place = in_query != nullptr ? LINK_IN_QUERY
               : text != nullptr   ? LINK_IN_HEADER
                                   : LINK_IN_COOKIE;
    if (text == nullptr) {
        text = page_cookie_find(v->http, v->local ? LOCAL_COOKIE "=" : SECURE_COOKIE "=");
    }
    (void)snprintf(v->text, sizeof v->text, "%.*s", (int)strcspn(text, "&;"), text);
    return sandbox_link_parse(v->text, &v->link) &&
           (v->label > 0 ? strncmp(v->text, v->host, v->label + 1) == 0
                         : v->place != LINK_IN_COOKIE);
}

/* A WebSocket and a CORS request have an Origin. They show no page, and fail at a redirect. */
static bool needs_own_host(const struct http_request *r)
{
    return is_shown(r) || (is_foreign(r) && http_header_find(r, "origin") == nullptr);
}

/* Cookies ignore ports, so all servers on 127.0.0.1 share them. */
static struct status own_host_redirect(const struct visit *v, struct buffer *to)
{
    struct http_request *r = v->http;
    TRY(buffer_printf(to, "http://%.*s.localhost%s%s%s%s%c", (int)sandbox_link_label_size(v->text),
                      v->text, strchrnul(r->host, ':'), r->path, r->query[0] != '\0' ? "?" : "",
                      r->query, '\0'));
    const struct http_header location = {"location", (const char *)to->data};
    http_respond(r, &(struct http_answer){.status = 307, .headers = &location, .headers_count = 1});
    return status_ok();
}

/* After a redirect, the browser would still name the page that has the link as the initiator. After
 * a refresh, it names this origin. */
static struct status cookie_redirect(const struct visit *v, struct buffer *to)
{
    static const char refresh[] = "0; url=";
    struct http_request *r = v->http;
    char cookie[SANDBOX_LINK_BYTES + 128];
    const bool foreign = is_foreign(r);
    (void)snprintf(cookie, sizeof cookie, "%s=%s; Path=/; HttpOnly; %s",
                   v->local ? LOCAL_COOKIE : SECURE_COOKIE, v->text,
                   header_begins(r, "sec-fetch-dest", "iframe")
                       ? "SameSite=None; Secure; Partitioned"
                   : v->local ? "SameSite=Lax"
                              : "SameSite=Lax; Secure");
    TRY(buffer_printf(to, "%s%s://%s%s", foreign ? refresh : "", v->local ? "http" : "https",
                      r->host, r->path));
    TRY(function_query_write_without_link(r->query, to));
    TRY(buffer_put_u8(to, 0));
    const struct http_header headers[] = {
        {"set-cookie", cookie},
        {foreign ? "refresh" : "location", (const char *)to->data},
        {"referrer-policy", "no-referrer"}};
    http_respond(r, &(struct http_answer){.status = foreign ? 200 : 303,
                                          .type = "text/html",
                                          .headers = headers,
                                          .headers_count = countof(headers)});
    return status_ok();
}

static void proxy(struct front *f, const struct visit *v, bool behind_proxy)
{
    struct name space;
    char credential[sizeof PUBLIC_CREDENTIAL + sizeof space.text];
    qname_namespace(v->link.function.text, &space);
    (void)snprintf(credential, sizeof credential, PUBLIC_CREDENTIAL "%s", space.text);
    const struct function_target target = {
        .function = v->link.function.text,
        .credential = f->own_token != nullptr ? nullptr : credential,
        .anonymous = true,
        .link = v->text,
        .hold = v->link.hold,
        .headers = {.behind_proxy = behind_proxy && !v->http->forwarded,
                    .own_cookie = LOCAL_COOKIE,
                    .sandbox_port = v->link.port,
                    .query_link = v->place == LINK_IN_QUERY ? v->text : nullptr,
                    .stateless = v->label == 0 && is_foreign(v->http)},
        .idle_ms = IDLE_MS};
    function_proxy_serve(f, v->http, &target);
}

static void serve(struct front *f, struct visit *v, bool behind_proxy)
{
    struct http_request *r = v->http;
    struct buffer to = {};
    struct status s = status_ok();
    if (!link_find(v)) {
        refuse(r, STATUS_DENIED, "this port of a sandbox needs a link from the sandbox's owner");
    } else if (v->label == 0 && needs_own_host(r)) {
        s = own_host_redirect(v, &to);
    } else if (v->place == LINK_IN_COOKIE && is_foreign(r)) {
        refuse(r, STATUS_DENIED, "a page of another origin must send the sandbox's link itself");
    } else if (installs_worker(r)) {
        refuse(r, STATUS_DENIED, WORKER_REFUSAL);
    } else if (v->place == LINK_IN_QUERY && is_shown(r)) {
        s = cookie_redirect(v, &to);
    } else {
        proxy(f, v, behind_proxy);
    }
    buffer_close(&to);
    if (!status_is_ok(s)) {
        refuse(r, s.code, "out of memory");
    }
}

/* ---- Tunnels ---- */

static void on_tunnel_found(struct front *f, struct http_request *r, const char *link,
                            bool behind_proxy)
{
    struct visit v = {.http = r, .place = LINK_IN_TUNNEL};
    struct buffer to = {};
    (void)snprintf(v.text, sizeof v.text, "%s", link);
    CHECK(sandbox_link_parse(v.text, &v.link) && web_host_of(r->host, v.host));
    const bool is_address = is_loopback_address(v.host);
    v.label = is_address ? 0 : strcspn(v.host, ".");
    if (!http_body_move(r, function_body_holder(v.link.function.text, true))) {
        refuse(r, STATUS_UNAVAILABLE, "the namespace has used its share of skep-web's memory");
    } else if (!is_address || !is_shown(r)) {
        proxy(f, &v, behind_proxy);
    } else if (!status_is_ok(own_host_redirect(&v, &to))) {
        refuse(r, STATUS_NOMEM, "out of memory");
    }
    buffer_close(&to);
}

/* Whether the host is the address, or PORT-HOLD.localhost of this tunnel. */
static bool is_forwarded_host(const char *host, const char *tunnel_label)
{
    const size_t size = sandbox_link_label_size(host);
    return is_loopback_address(host) || (size > 0 && strncmp(host, tunnel_label, size) == 0 &&
                                         strcmp(host + size, ".localhost") == 0);
}

/* The host of a forwarded port is no secret, so the pages of other origins must stay out. */
static void tunnel_serve(struct front *f, const struct visit *v, const struct sandbox_tunnel *t,
                         const char *domain, bool behind_proxy)
{
    struct http_request *r = v->http;
    const bool is_local = r->forward_note[0] != '\0';
    const char *parent = strchr(v->host, '.');
    if (is_local && (!is_forwarded_host(v->host, r->forward_note) || is_foreign(r))) {
        refuse(r, STATUS_DENIED,
               "a tunnel on loopback serves no other host or origin; use a link to the port");
    } else if (!is_local && domain == nullptr) {
        refuse(r, STATUS_UNAVAILABLE, "the routes have not arrived from the leader");
    } else if (!is_local && (!r->secure || parent == nullptr || domain[0] == '\0' ||
                             strcmp(parent + 1, domain) != 0)) {
        refuse(r, STATUS_NOT_FOUND, "sandboxes are not served on this domain");
    } else if (installs_worker(r)) {
        refuse(r, STATUS_DENIED, WORKER_REFUSAL);
    } else {
        tunnel_lookup_start(f, r, t, behind_proxy, on_tunnel_found);
    }
}

/* ---- Requests ---- */

/* skep dashboard has its own page on the loopback address. A gateway has none without TLS. */
static bool is_by_address(const struct front *f, const struct visit *v)
{
    const struct http_request *r = v->http;
    return !r->secure && f->own_token == nullptr && strcmp(v->host, "127.0.0.1") == 0 &&
           (function_query_link(r->query) != nullptr ||
            http_header_find(r, SANDBOX_LINK_NAME) != nullptr);
}

bool sandbox_visits_take(struct front *f, struct http_request *r, const char *domain,
                         bool behind_proxy)
{
    struct visit v = {.http = r};
    struct sandbox_tunnel tunnel;
    v.label = web_host_of(r->host, v.host) ? sandbox_link_label_size(v.host) : 0;
    if (sandbox_tunnel_parse(r->forward_note[0] != '\0' ? r->forward_note : v.host, &tunnel)) {
        tunnel_serve(f, &v, &tunnel, domain, behind_proxy);
        return true;
    }
    if (v.label == 0 && !r->forwarded && !is_by_address(f, &v)) {
        return false;
    }
    const char *parent = v.host + v.label + 1;
    v.local =
        v.label > 0 ? !r->secure && strcmp(parent, "localhost") == 0 : is_loopback_address(v.host);
    if (!v.local && domain == nullptr) {
        refuse(r, STATUS_UNAVAILABLE, "the routes have not arrived from the leader");
    } else if (!v.local && (r->forwarded || domain[0] == '\0' || strcmp(parent, domain) != 0)) {
        refuse(r, STATUS_NOT_FOUND, "sandboxes are not served on this domain");
    } else {
        serve(f, &v, behind_proxy);
    }
    return true;
}

bool sandbox_visits_forward(struct http_request *r)
{
    if (strcmp(r->path, SANDBOX_FORWARD_PATH) != 0) {
        return false;
    }
    struct sandbox_tunnel tunnel;
    char label[SANDBOX_TUNNEL_BYTES] = "";
    const char *given = http_header_find(r, SANDBOX_TUNNEL_HEADER);
    if (given != nullptr && sandbox_tunnel_parse(given, &tunnel)) {
        sandbox_tunnel_format(&tunnel, label);
    }
    if (r->length != 0 || !function_request_upgrades(r)) {
        refuse(r, STATUS_INVALID, "this path needs Upgrade: websocket, also through a proxy");
    } else if (given != nullptr && label[0] == '\0') {
        refuse(r, STATUS_INVALID, "Skep-Tunnel: give a label from the action sandbox.tunnels");
    } else {
        http_forward_begin(r, label);
    }
    return true;
}
