/* What skep-web answers by itself: its health, the API's description, what a new user needs, the
 * page, and its own metrics behind the cluster's. */
#include "common/build_version.h"
#include "common/metrics.h"
#include "common/store/digest.h"
#include "scheduler/web/api/openapi.h"
#include "scheduler/web/api/page_files.h"
#include "scheduler/web/api/serve.h"
#include "scheduler/web/proxy/endpoints.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

void serve_health(struct exchange *x)
{
    const bool offline = upstream_serves_offline(x->front->upstream);
    /* Strangers learn no addresses. */
    if (!offline && upstream_obstacle(x->front->upstream) != nullptr) {
        exchange_fail(x, status_of(STATUS_UNAVAILABLE), "no scheduler is connected");
        return;
    }
    if (!offline && !upstream_has_leader(x->front->upstream)) {
        exchange_fail(x, status_of(STATUS_UNAVAILABLE), "no leader answers");
        return;
    }
    if (x->front->endpoints != nullptr && !endpoints_are_ready(x->front->endpoints)) {
        exchange_fail(x, status_of(STATUS_UNAVAILABLE), "the routes have not arrived yet");
        return;
    }
    json_out_begin(&x->json, nullptr, '{');
    json_out_text(&x->json, "code", status_name(STATUS_OK));
    json_out_end(&x->json, '}');
    exchange_json(x, nullptr, 0);
}

void serve_openapi(struct exchange *x)
{
    struct json_out *document = &x->front->openapi;
    if (document->text.size == 0 || document->failed) {
        json_out_reset(document);
        openapi_write(document);
    }
    x->json.failed = document->failed;
    json_out_raw(&x->json, nullptr, json_out_bytes(document));
    exchange_json(x, nullptr, 0);
}

/* ---- New users, who check each file against a digest that skep invite has printed ---- */

void serve_ca(struct exchange *x)
{
    const char *ca = *x->front->ca;
    if (strstr(ca, "PRIVATE KEY") != nullptr) {
        exchange_fail(x, status_of(STATUS_UNSUPPORTED),
                      "the file of identity.ca has more than certificates");
        return;
    }
    exchange_respond(x, &(struct http_answer){
                            .status = 200, .type = "text/plain", .body = bytes_of(ca, strlen(ca))});
}

void serve_python_package(struct exchange *x)
{
    static struct digest digest; /* Strangers may ask, so it is computed once. */
    char text[DIGEST_STRING_BYTES];
    const struct status s =
        digest_is_zero(&digest) ? digest_of(&page_wheel->content, 1, &digest) : status_ok();
    if (!status_is_ok(s)) {
        exchange_fail(x, s, "");
        return;
    }
    digest_format(&digest, text);
    json_out_begin(&x->json, nullptr, '{');
    json_out_text(&x->json, "file", page_wheel->name);
    json_out_text(&x->json, "sha256", text);
    json_out_end(&x->json, '}');
    exchange_json(x, nullptr, 0);
}

/* ---- The page ---- */

static const char *type_of(const char *name)
{
    static const struct {
        const char *ending, *type;
    } types[] = {{".html", "text/html; charset=utf-8"},
                 {".js", "text/javascript; charset=utf-8"},
                 {".css", "text/css; charset=utf-8"},
                 {".svg", "image/svg+xml"}};
    const char *ending = strrchr(name, '.');
    for (size_t i = 0; i < countof(types) && ending != nullptr; i++) {
        if (strcmp(types[i].ending, ending) == 0) {
            return types[i].type;
        }
    }
    return "application/octet-stream";
}

bool serve_page(struct http_request *r)
{
    static const struct http_header headers[] = {
        {"content-security-policy",
         "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
         "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"},
        {"cross-origin-opener-policy", "same-origin"},
        {"referrer-policy", "no-referrer"}};
    const char *name =
        r->path[1] == '\0' || strcmp(r->path, "/login") == 0 ? "index.html" : r->path + 1;
    for (const struct page_file *f = page_files; f->name != nullptr; f++) {
        if (strcmp(f->name, name) == 0) {
            http_respond(r, &(struct http_answer){.status = 200,
                                                  .type = type_of(name),
                                                  .headers = headers,
                                                  .headers_count = countof(headers),
                                                  .body = f->content});
            return true;
        }
    }
    return false;
}

/* ---- Metrics ---- */

struct own_metric {
    const char *name, *help, *type;
    const char *label; /* NULL: there is one value */
    const char *const *words;
    const uint64_t *values;
    size_t count;
};

static struct status metric_print(const struct own_metric *m, const char *daemon,
                                  struct buffer *out)
{
    TRY(buffer_printf(out, "# HELP %s %s\n# TYPE %s %s\n", m->name, m->help, m->name, m->type));
    for (size_t i = 0; i < m->count; i++) {
        TRY(buffer_printf(out, "%s{daemon=\"%s\"", m->name, daemon));
        if (m->label != nullptr) {
            TRY(buffer_printf(out, ",%s=\"%s\"", m->label, m->words[i]));
        }
        TRY(buffer_printf(out, "} %" PRIu64 "\n", m->values[i]));
    }
    return status_ok();
}

static struct status own_metrics_print(const struct front *f, struct buffer *out)
{
    static const char *const classes[] = {"2xx", "3xx", "4xx", "5xx"};
    const char *causes[HTTP_CAUSE_MAX_];
    for (unsigned i = 0; i < HTTP_CAUSE_MAX_; i++) {
        causes[i] = http_cause_name((enum http_cause)i);
    }
    const struct http_stats *s = http_server_stats(f->http);
    const struct own_metric metrics[] = {
        {"skep_web_answers_total", "HTTP responses, by status class." /* by status */, "counter",
         "status", classes, s->answers_total, countof(classes)},
        {"skep_web_refusals_total",
         "Requests and connections refused before the API." /* by cause */, "counter", "cause",
         causes, s->refusals_total, HTTP_CAUSE_MAX_},
        {"skep_web_connections", "Open client connections.", "gauge", nullptr, nullptr,
         &s->connections, 1},
        {"skep_web_requests", "Requests in progress, including streams.", "gauge", nullptr, nullptr,
         &s->requests, 1},
        {"skep_web_streams", "Open streamed responses and WebSockets.", "gauge", nullptr, nullptr,
         &s->streams, 1},
    };
    for (size_t i = 0; i < countof(metrics); i++) {
        TRY(metric_print(&metrics[i], f->name, out));
    }
    return status_ok();
}

/* Appends `text` with `series` among the other daemons' series of the gauge: the series of a metric
 * must follow each other. */
static struct status series_insert(struct bytes text, const struct metric_def *gauge,
                                   const char *series, struct buffer *out)
{
    char type[128];
    size_t size = (size_t)snprintf(type, sizeof type, "\n# TYPE %s gauge\n", gauge->name);
    const uint8_t *found = text.size > 0 ? memmem(text.data, text.size, type, size) : nullptr;
    size_t before = found != nullptr ? (size_t)(found - text.data) + size : text.size;
    TRY(buffer_append(out, text.data, before));
    if (found == nullptr) {
        TRY(buffer_printf(out, "# HELP %s %s%s", gauge->name, gauge->help, type));
    }
    TRY(buffer_printf(out, "%s", series));
    return found != nullptr ? buffer_append(out, found + size, text.size - before) : status_ok();
}

/* Appends the cluster's metrics with this gateway's certificates and build. */
static struct status cluster_metrics_print(const struct front *f, struct bytes text,
                                           struct buffer *out)
{
    static const struct metric_def expiry = {
        "skep_certificate_expiry_time_seconds",
        "Unix time a certificate expires." /* by certificate (cluster, http) */, 1, nullptr, 0};
    static const struct metric_def build = {
        "skep_build_info", "Always 1; the label names the daemon's build." /* by version */, 1,
        nullptr, 0};
    if (f->own_token != nullptr) {
        return buffer_append(out, text.data, text.size);
    }
    const struct {
        const char *label;
        int64_t s;
    } ends[] = {{"cluster", f->identity->not_after_s}, {"http", f->http_expiry_s}};
    char series[2 * (NAME_BYTES_MAX + 128)] = "";
    for (size_t i = 0; i < countof(ends) && ends[i].s != 0; i++) {
        size_t used = strlen(series);
        (void)snprintf(series + used, sizeof series - used,
                       "%s{daemon=\"%s\",certificate=\"%s\"} %" PRId64 "\n", expiry.name, f->name,
                       ends[i].label, ends[i].s);
    }
    struct buffer with_expiry = {};
    struct status s = series_insert(text, &expiry, series, &with_expiry);
    (void)snprintf(series, sizeof series, "%s{daemon=\"%s\",version=\"%s\"} 1\n", build.name,
                   f->name, build_version);
    if (status_is_ok(s)) {
        s = series_insert(bytes_of(with_expiry.data, with_expiry.size), &build, series, out);
    }
    buffer_close(&with_expiry);
    return s;
}

static void on_metrics(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    if (!exchange_expect(x, m, MESSAGE_METRICS_TEXT)) {
        return;
    }
    struct buffer text = {};
    struct status s = cluster_metrics_print(x->front, m->metrics_text.text, &text);
    s = status_is_ok(s) ? own_metrics_print(x->front, &text) : s;
    if (status_is_ok(s)) {
        exchange_respond(x,
                         &(struct http_answer){.status = 200,
                                               .type = "text/plain; version=0.0.4; charset=utf-8",
                                               .body = bytes_of(text.data, text.size)});
    } else {
        exchange_fail(x, s, "");
    }
    buffer_close(&text);
}

void serve_metrics(struct exchange *x)
{
    char target[sizeof METRICS_TARGET_ALL + PARAM_PART_BYTES_MAX];
    (void)snprintf(target, sizeof target, METRICS_TARGET_ALL "%s",
                   params_text(&x->params, PARAM_PART));
    const struct message m = {.type = MESSAGE_METRICS_QUERY, .metrics_query = {.target = target}};
    exchange_ask(x, &m, on_metrics);
}
