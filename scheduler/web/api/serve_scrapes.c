/* The metrics of functions' own servers: the list of targets in the format of Prometheus's HTTP
 * service discovery, and the text of one instance. Nothing of the client's request reaches the
 * server, and nothing of the server's response but its filtered body reaches the client. */
#include "common/tenant_metrics.h"
#include "scheduler/web/api/serve.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* ---- Targets ---- */

static const char *field_of(const struct record *r, const char *key)
{
    for (size_t i = 0; i < r->fields_count; i++) {
        if (strcmp(r->fields[i].key, key) == 0) {
            return r->fields[i].value;
        }
    }
    return "";
}

/* The target is the address by which Prometheus has asked, so its token goes nowhere else. */
static void target_write(struct exchange *x, const struct record *r)
{
    static const char *const labels[] = {"instance", "namespace", "function", "revision", "node"};
    const char *function = field_of(r, "function"), *slash = strchr(function, '/');
    char path[sizeof ROUTE_NAMESPACES "/functions//metrics" + 2 * sizeof(struct name)];
    (void)snprintf(path, sizeof path, ROUTE_NAMESPACES "%s/functions/%s/metrics",
                   field_of(r, "namespace"), slash != nullptr ? slash + 1 : function);
    json_out_begin(&x->json, nullptr, '{');
    json_out_begin(&x->json, "targets", '[');
    json_out_text(&x->json, nullptr, x->http->host);
    json_out_end(&x->json, ']');
    json_out_begin(&x->json, "labels", '{');
    json_out_text(&x->json, "__metrics_path__", path);
    json_out_text(&x->json, "__param_instance", field_of(r, "instance"));
    for (size_t i = 0; i < countof(labels); i++) {
        json_out_text(&x->json, labels[i], field_of(r, labels[i]));
    }
    json_out_end(&x->json, '}');
    json_out_end(&x->json, '}');
}

static void on_targets(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    if (!exchange_expect(x, m, MESSAGE_RECORDS)) {
        return;
    }
    json_out_begin(&x->json, nullptr, '[');
    for (size_t i = 0; i < m->records.rows_count; i++) {
        target_write(x, &m->records.rows[i]);
    }
    json_out_end(&x->json, ']');
    exchange_json(x, nullptr, 0);
}

void serve_metrics_targets(struct exchange *x)
{
    const struct message m = {
        .type = MESSAGE_QUERY,
        .query = {.what = x->route->what,
                  .name = qname_strip_default(params_text(&x->params, PARAM_FUNCTION)),
                  .space = params_text(&x->params, PARAM_NAMESPACE)}};
    exchange_ask(x, &m, on_targets);
}

/* ---- One instance ---- */

static void on_text(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    if (!exchange_expect(x, m, MESSAGE_METRICS_TEXT)) {
        return;
    }
    struct buffer text = {};
    struct errmsg msg = {.text = ""};
    const struct status s = tenant_metrics_filter(m->metrics_text.text, &text, &msg);
    if (status_is_ok(s)) {
        exchange_respond(x,
                         &(struct http_answer){.status = 200,
                                               .type = "text/plain; version=0.0.4; charset=utf-8",
                                               .body = bytes_of(text.data, text.size)});
    } else {
        exchange_fail(x, s.code == STATUS_INVALID ? status_of(STATUS_FAILED) : s, msg.text);
    }
    buffer_close(&text);
}

void serve_instance_metrics(struct exchange *x)
{
    const char *instance = params_text(&x->params, PARAM_INSTANCE);
    struct message m = {.type = MESSAGE_METRICS_QUERY,
                        .metrics_query = {.target = instance, .function = x->name.text}};
    if (!status_is_ok(id_parse(instance, INSTANCE_PREFIX, &m.metrics_query.instance, nullptr))) {
        exchange_fail(x, status_of(STATUS_INVALID),
                      "instance: give the ID of an instance; see " ROUTE_ROOT "/metrics/targets");
        return;
    }
    exchange_ask(x, &m, on_text);
}
