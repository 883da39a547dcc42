/* Questions about web endpoints: a function's URL, why it has none, and the domains. No answer
 * holds a key. */
#include "common/manifest/web.h"
#include "scheduler/core/access/gateway_urls.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/domains.h"

#include <stdio.h>
#include <string.h>

enum { HTTPS_PORT = 443 };

/* ---- URLs ---- */

static bool host_is_served(const struct core *c, const char *function, const char *host)
{
    return domains_grant(&c->catalog, function, host) && gateways_reserving(c, host) == nullptr;
}

/* Whether the skep-web belongs to a development cluster. */
static bool is_local(const struct core *c, const struct gateway *g)
{
    return g->said.local_port != 0 && web_host_is_within(gateway_domain(c, g), "localhost");
}

/* The host by which the user has reached a gateway is known to work. The names of the API belong to
 * a proxy if the gateway listens on loopback. */
static const char *port_host(const struct core *c, const struct gateway *g)
{
    if (c->gate.asker != nullptr && c->gate.asker->host[0] != '\0') {
        return c->gate.asker->host;
    }
    const char *host = gateway_listens_on_loopback(g) ? g->said.host : gateway_api_host(g);
    return host != nullptr ? host : g->name.text;
}

/* 0: the function's URL has no port of its own. */
static uint32_t port_in_url(const struct core *c, const struct gateway *g, const char *function)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    return f != nullptr && g != nullptr && gateway_domain(c, g)[0] == '\0' &&
                   !function_port_is_on_trial(c, function)
               ? function_port(&c->catalog, f)
               : 0;
}

/* A custom host comes first, but on a development cluster, whose default hosts need no DNS. */
static void url_say(const struct core *c, const struct function_spec *spec, struct line *l)
{
    const struct gateway *g = gateway_for_urls(c);
    char label[WEB_LABEL_BYTES_MAX + 1];
    if (g == nullptr || !status_is_ok(web_label_of(spec->name, label))) {
        return;
    }
    const struct web_gateway *said = &g->said;
    const char *domain = gateway_domain(c, g);
    const bool local = is_local(c, g);
    for (size_t i = 0; i < spec->web_hosts_count && l->used == 0 && !local; i++) {
        if (host_is_served(c, spec->name, spec->web_hosts[i].text)) {
            line_say(l, "https://%s", spec->web_hosts[i].text);
        }
    }
    if (l->used == 0 && domain[0] != '\0') {
        line_say(l, "%s://%s.%s", local ? "http" : "https", label, domain);
    }
    const uint32_t port = l->used == 0 ? port_in_url(c, g, spec->name) : 0;
    if (port != 0) {
        line_say(l, "https://%s:%u", port_host(c, g), port);
    } else if (l->used == 0) {
        return;
    } else if (local || said->port != HTTPS_PORT) {
        line_say(l, ":%u", local ? said->local_port : said->port);
    }
    size_t count;
    line_say(l, "%s", spec_web_paths(spec, &count)[0].text);
}

void put_url(const struct core *c, struct table *t, const struct function_spec *spec, bool whole)
{
    if (spec->web) {
        struct line url = {.used = 0};
        url_say(c, spec, &url);
        put(t, "url", VALUE_TEXT, whole ? url.text : "(private)");
    }
}

void put_gateway(const struct core *c, struct table *t)
{
    const struct gateway *g = gateway_for_urls(c);
    const char *host = g != nullptr ? gateway_api_host(g) : nullptr;
    host = host == nullptr && g != nullptr && is_local(c, g) ? "127.0.0.1" : host;
    struct line url = {.used = 0};
    if (host != nullptr) {
        line_say(&url, "https://%s", host);
    }
    if (host != nullptr && g->said.port != HTTPS_PORT) {
        line_say(&url, ":%u", g->said.port);
    }
    put(t, "gateway", VALUE_TEXT, url.text);
}

/* ---- Why ---- */

static void why_host(const struct core *c, const char *function, const char *host, struct table *t)
{
    struct line l = {.used = 0};
    struct name space;
    qname_namespace(function, &space);
    const struct gateway *g = gateways_reserving(c, host);
    line_say(&l, "the host %s is not served: ", host);
    if (g != nullptr) {
        line_say(&l,
                 "skep-web %s has it as a name of the API or below its functions.domain "
                 "or sandboxes.domain",
                 g->name.text);
    } else if (domains_covering(&c->catalog, host) != nullptr) {
        line_say(&l, "it belongs to another namespace");
    } else {
        line_say(&l,
                 "no domain covers it; an operator can add the domain: skep domain add %s --in %s",
                 host, space.text);
    }
    line_row(t, function, "no_url", &l);
}

static void why_relayed(const struct core *c, const char *function, struct table *t)
{
    const struct function_state *f = function_state_find(c, function);
    for (const struct instance *i = f != nullptr ? f->instances : nullptr; i != nullptr;
         i = i->next) {
        const struct gateway *g =
            i->state == INSTANCE_READY ? gateway_routes_missing(c, i->node) : nullptr;
        struct line l = {.used = 0};
        if (g != nullptr) {
            line_say(&l,
                     "the node %s is not connected to skep-web %s, so their requests pass through "
                     "the leader and depend on it",
                     i->node->name, g->name.text);
            line_row(t, function, "relayed", &l);
            return;
        }
    }
}

static void why_no_url(const struct core *c, const struct catalog_function *f, struct table *t)
{
    struct line l = {.used = 0};
    struct errmsg why = {.text = "no skep-web that serves functions is connected; start skep-web"};
    const struct catalog_setting *member = c->catalog.gateways;
    if (c->gateways == nullptr && member != nullptr) {
        line_say(&l,
                 "no gateway serves %s: gateway %s%s not connected; an operator must restart "
                 "skep-web (see skep cluster status)",
                 f->name, member->key, member->hh.next != nullptr ? " and the others are" : " is");
        line_row(t, f->name, "no_url", &l);
    } else if (c->gateways != nullptr && status_is_ok(function_port_check(c, t->now, f, &why))) {
        line_say(&l, "%s is getting a port for its URL", f->name);
        line_row(t, f->name, "url_pending", &l);
    } else {
        line_say(&l, "%s has no URL: %s", f->name, why.text);
        line_row(t, f->name, "no_url", &l);
    }
}

static void why_url(const struct core *c, const struct catalog_function *f, struct table *t)
{
    struct line url = {.used = 0}, l = {.used = 0};
    url_say(c, &catalog_current(f)->spec, &url);
    if (url.used == 0) {
        why_no_url(c, f, t);
        return;
    }
    const struct gateway *g = gateway_for_urls(c);
    const uint32_t port = port_in_url(c, g, f->name);
    const struct gateway *blocker = port != 0 ? function_port_blocker(c, port) : nullptr;
    const char *uncertified = g->said.uncertified;
    struct errmsg why;
    if (blocker != nullptr) {
        line_say(&l,
                 "skep-web %s cannot open the port %u of %s: %s; an operator can stop the program "
                 "that has the port, or change the setting functions.ports",
                 blocker->name.text, port, f->name, blocker->said.blocked_why);
    } else if (strstr(url.text, uncertified + (uncertified[0] == '*')) != nullptr &&
               !status_is_ok(gateway_certificate_check(c, g, &why))) {
        line_say(&l, "%s", why.text);
    }
    if (l.used > 0) {
        line_row(t, f->name, "no_url", &l);
    }
}

void why_web(const struct core *c, const char *function, struct table *t)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    const struct function_spec *spec = f != nullptr ? &catalog_current(f)->spec : nullptr;
    const struct access_scope scope = access_scope_of(function);
    if (spec == nullptr || !spec->web) {
        return;
    }
    why_relayed(c, function, t);
    why_url(c, f, t);
    for (size_t i = 0; i < spec->web_hosts_count && gate_reads_code(c, &scope); i++) {
        if (!host_is_served(c, function, spec->web_hosts[i].text)) {
            why_host(c, function, spec->web_hosts[i].text, t);
        }
    }
}

/* ---- Domains ---- */

struct domain_use {
    const struct domain *domain;
    const struct catalog_function *last;
    uint32_t functions;
    UT_hash_handle hh;
};

static void uses_count(const struct catalog *k, struct domain_use *uses)
{
    for (const struct catalog_function *f = k->functions; f != nullptr; f = f->hh.next) {
        const struct function_spec *spec = &catalog_current(f)->spec;
        for (size_t i = 0; i < spec->web_hosts_count; i++) {
            const struct domain *d = domains_covering(k, spec->web_hosts[i].text);
            struct domain_use *use;
            HASH_FIND_PTR(uses, &d, use);
            if (use != nullptr && use->last != f &&
                domains_grant(k, f->name, spec->web_hosts[i].text)) {
                use->functions++;
                use->last = f;
            }
        }
    }
}

struct status ask_domains(const struct core *c, const struct query *, struct table *t,
                          struct errmsg *msg)
{
    struct domain_use *uses = nullptr;
    struct domain_use *use =
        arena_zalloc(&t->arena, HASH_COUNT(c->catalog.domains) + 1, sizeof *use);
    if (use == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (const struct domain *d = c->catalog.domains; d != nullptr; d = d->hh.next, use++) {
        use->domain = d;
        HASH_ADD_PTR(uses, domain, use);
    }
    uses_count(&c->catalog, uses);
    for (use = uses; use != nullptr; use = use->hh.next) {
        const struct state_domain *r = &use->domain->record;
        struct access_scope space;
        (void)snprintf(space.text, sizeof space.text, "%s", r->space);
        if (gate_may(c, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &space)) {
            row_begin(t);
            put(t, "name", VALUE_TEXT, r->host);
            put(t, "namespace", VALUE_TEXT, r->space);
            put_number(t, "functions", use->functions);
            put_bool(t, "certificate", r->certificate[0] != '\0');
            put_number(t, "expires_ms", r->expires_ms);
            put_number(t, "changed_ms", r->time_ms);
        }
    }
    HASH_CLEAR(hh, uses);
    return status_ok();
}
