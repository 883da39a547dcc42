/* What exercises ask about functions: `outages` has their outages, and their instances on some
 * nodes. `stranded` lists the functions with traffic that cannot run without these nodes. */
#include "common/manifest/web.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/function_ports.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/pool_fit.h"

#include <string.h>

enum { TRAFFIC_US = 60000000, DOWN_US = 3000000 };

static bool is_listed(const char *list, const char *name)
{
    const size_t size = strlen(name);
    for (const char *at = list; (at = strstr(at, name)) != nullptr; at++) {
        if ((at == list || at[-1] == ',') && (at[size] == '\0' || at[size] == ',')) {
            return true;
        }
    }
    return false;
}

static bool has_traffic(const struct function_state *f, struct core_time now)
{
    const uint64_t success_us = f->outages.success_us;
    return f->slots + f->connections > 0 ||
           (success_us != 0 && now.mono_us - success_us < TRAFFIC_US);
}

static uint64_t instances_on(const struct function_state *f, const char *nodes)
{
    uint64_t count = 0;
    for (const struct instance *i = nodes == nullptr ? nullptr : f->instances; i != nullptr;
         i = i->next) {
        count += i->state == INSTANCE_READY && is_listed(nodes, i->node->name);
    }
    return count;
}

/* Every way to reach a web function, whichever gateway or name a user has: its default host at each
 * gateway's domain, its custom hosts, and its port on any host. */
static void put_hosts(const struct core *c, struct table *t, const struct function_spec *spec)
{
    struct line hosts = {.used = 0};
    char label[WEB_LABEL_BYTES_MAX + 1];
    const char *last = "";
    const bool has_label = status_is_ok(web_label_of(spec->name, label));
    for (const struct gateway *g = c->gateways; g != nullptr && has_label; g = g->next) {
        const char *domain = gateway_domain(c, g);
        if (domain[0] != '\0' && strcmp(domain, last) != 0) {
            line_say(&hosts, "%s%s.%s", hosts.used > 0 ? "," : "", label, domain);
            last = domain;
        }
    }
    for (size_t i = 0; i < spec->web_hosts_count; i++) {
        line_say(&hosts, "%s%s", hosts.used > 0 ? "," : "", spec->web_hosts[i].text);
    }
    const struct catalog_function *f = catalog_function_find(&c->catalog, spec->name);
    put(t, "hosts", VALUE_TEXT, hosts.text);
    put_number(t, "port", f != nullptr ? function_port(&c->catalog, f) : 0);
}

struct status ask_outages(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *)
{
    for (const struct function_state *f = c->functions; f != nullptr; f = f->hh.next) {
        const struct outages *o = &f->outages;
        if (f->current == nullptr || o->successes + o->open.to_us == 0 || !gate_sees(c, f->name)) {
            continue;
        }
        const struct outage_span worst = outages_worst(t->now, o);
        row_begin(t);
        put(t, "name", VALUE_TEXT, f->name);
        put_number(t, "successes", o->successes);
        put_number(t, "errors", o->errors);
        put_number(t, "outage_ms", (worst.to_us - worst.from_us) / 1000);
        put_number(t, "outage_ago_ms",
                   worst.to_us == 0 ? 0 : (t->now.mono_us - worst.to_us) / 1000);
        put_bool(t, "outage_open", o->open.to_us != 0 && worst.to_us == o->open.to_us);
        put_bool(t, "down", o->open.to_us != 0 && t->now.mono_us - o->open.to_us < DOWN_US);
        put_bool(t, "has_traffic", has_traffic(f, t->now));
        put_number(t, "on_nodes", instances_on(f, q->node));
        put_number(t, "unrouted", o->unrouted);
        put_bool(t, "gateways_watch", true); /* The CLI of 0.3.0 reads it. */
        const struct access_scope scope = access_scope_of(f->name);
        put_url(c, t, &f->current->spec, gate_reads_code(c, &scope));
        if (f->current->spec.web && gate_reads_code(c, &scope)) {
            put_hosts(c, t, &f->current->spec);
        }
    }
    return status_ok();
}

static bool is_stranded(const struct core *c, const struct function_state *f, const char *nodes)
{
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (!is_listed(nodes, i->node->name)) {
            return false;
        }
    }
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        if (node_ready(n) && fleet_failing_empty(f->group, n->placed) == 0 &&
            !is_listed(nodes, n->name)) {
            return false;
        }
    }
    return !pool_prospect_of(c, f).fits;
}

struct status ask_stranded(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *)
{
    for (const struct function_state *f = c->functions; f != nullptr; f = f->hh.next) {
        if (f->current != nullptr && f->instances != nullptr && has_traffic(f, t->now) &&
            gate_sees(c, f->name) && is_stranded(c, f, q->node == nullptr ? "" : q->node)) {
            row_begin(t);
            put(t, "name", VALUE_TEXT, f->name);
        }
    }
    return status_ok();
}
