#include "scheduler/core/access/sandbox_links.h"

#include "common/check.h"
#include "common/function/web_address.h"
#include "common/runner/item_kind.h"
#include "common/runner/visit_port.h"
#include "common/store/hmac.h"
#include "common/units.h"
#include "proto/holds.h"
#include "proto/sandbox_tunnel.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/access/demands.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { HTTPS_PORT = 443, URL_BYTES = 512, OBJECT_BYTES = NAME_BYTES_MAX + 1 + ID_STRING_BYTES };

/* False: the hold is too old to have a key. */
static bool text_sign(const struct core *c, const struct job *j, const char *text, uint8_t *out,
                      size_t size)
{
    struct arena a = {};
    struct state_job content;
    char key[ID_STRING_BYTES];
    jobs_content(&c->catalog.jobs, j, &a, &content);
    const struct id128 secret =
        content.opener_count > 0 ? content.opener->link_key : (struct id128){};
    arena_close(&a);
    id_format(secret, INVOCATION_PREFIX, key);
    const struct digest mac = hmac_of(key, text);
    memcpy(out, mac.v, size);
    return !id_is_zero(secret);
}

static bool link_sign(const struct core *c, const struct job *j, struct sandbox_link *l)
{
    char text[SANDBOX_LINK_BYTES];
    memset(l->signature, 0, sizeof l->signature);
    sandbox_link_format(l, text);
    return text_sign(c, j, text, l->signature, sizeof l->signature);
}

/* A label has no dot, so it is never the text of a link. */
static bool tunnel_sign(const struct core *c, const struct job *j, struct sandbox_tunnel *t)
{
    char text[SANDBOX_TUNNEL_BYTES];
    memset(t->secret, 0, sizeof t->secret);
    sandbox_tunnel_format(t, text);
    return text_sign(c, j, text, t->secret, sizeof t->secret);
}

static struct sandbox_ports declared_ports(const struct core *c, const struct job *j)
{
    struct arena a = {};
    struct state_job content;
    struct sandbox_ports ports = {.count = 0};
    jobs_content(&c->catalog.jobs, j, &a, &content);
    const char *text = content.options_count > 0 ? content.options->ports : "";
    const bool is_valid = status_is_ok(sandbox_ports_parse(text, &ports, nullptr));
    arena_close(&a);
    return is_valid ? ports : (struct sandbox_ports){.count = 0};
}

static const char *object_of(const struct job *j, char out[OBJECT_BYTES])
{
    char id[ID_STRING_BYTES];
    id_format(j->id, INVOCATION_PREFIX, id);
    (void)snprintf(out, OBJECT_BYTES, "%s %s", j->function->name, id);
    return out;
}

/* ---- Visits ---- */

struct status sandbox_links_check_time(const struct core *c, uint64_t until_ms, struct errmsg *msg)
{
    return core_rights_ms(c, c->gate.now) < until_ms
               ? status_ok()
               : status_fail(msg, STATUS_DENIED, "the link has expired");
}

static bool link_opens(const struct core *c, const struct job *j, const struct sandbox_link *l,
                       const struct call *m)
{
    struct sandbox_link expected = *l;
    return link_sign(c, j, &expected) &&
           hmac_equal(expected.signature, l->signature, sizeof l->signature) &&
           status_is_ok(sandbox_links_check_time(c, l->until_ms, nullptr)) &&
           j->state == INVOCATION_QUEUED && id_compare(m->hold, l->hold) == 0 &&
           strcmp(m->function, l->function.text) == 0 && visit_port_of(m->payload) == l->port &&
           m->payload.size <= (size_t)2 * SANDBOX_BODY_BYTES_MAX && m->kind == ITEM_KIND_HTTP &&
           m->stream == STREAM_ALL && m->caller_count == 0 && id_is_zero(m->claims);
}

/* j: the sandbox, or NULL if the visit names none. */
static void visit_count(struct core *c, const struct peer *p, const struct job *j,
                        enum status_code code)
{
    char object[OBJECT_BYTES];
    const struct access_scope scope = access_scope_of(j != nullptr ? j->function->name : "");
    audit_count_in(c, j != nullptr ? &scope : nullptr,
                   &(struct audit_entry){.who = p->by,
                                         .action = "sandbox.visit",
                                         .object = j != nullptr ? object_of(j, object) : "",
                                         .code = code});
}

static void visit_refuse(struct core *c, const struct peer *p, const struct job *j,
                         const struct message *m)
{
    visit_count(c, p, j, STATUS_DENIED);
    c->stats.access_denied[PERMISSION_FUNCTION_CALL]++;
    gate_refuse(c, p->handle, m, STATUS_DENIED, SANDBOX_LINK_REFUSAL);
}

static const struct job *sandbox_find(const struct core *c, struct id128 hold)
{
    const struct job *j = jobs_find(&c->catalog.jobs, hold);
    return j != nullptr && j->function->hold == HOLD_EXEC ? j : nullptr;
}

static bool tunnel_opens(const struct core *c, const struct job *j, const struct sandbox_tunnel *t)
{
    struct sandbox_tunnel expected = *t;
    const struct sandbox_ports ports = declared_ports(c, j);
    return tunnel_sign(c, j, &expected) &&
           hmac_equal(expected.secret, t->secret, sizeof t->secret) &&
           sandbox_ports_has(&ports, t->port) && j->state == INVOCATION_QUEUED;
}

/* Answers with a link that lasts as long as the sandbox. The visit with that link is counted. */
static void tunnel_exchange(struct core *c, const struct peer *p, const struct sandbox_tunnel *t,
                            const struct message *m)
{
    const struct job *j = sandbox_find(c, t->hold);
    if (j == nullptr || !tunnel_opens(c, j, t)) {
        visit_refuse(c, p, j, m);
        return;
    }
    struct sandbox_link l = {.port = t->port, .hold = t->hold, .until_ms = UINT64_MAX};
    char link[SANDBOX_LINK_BYTES];
    (void)snprintf(l.function.text, sizeof l.function.text, "%s", j->function->name);
    CHECK(link_sign(c, j, &l));
    sandbox_link_format(&l, link);
    const struct message reply = {
        .type = MESSAGE_CALL_REPLY,
        .request = m->request,
        .call_reply = {.message = "", .leader = "", .output = bytes_of(link, strlen(link))}};
    c->env.send(c->env.data, p->handle, &reply);
}

bool sandbox_links_admit(struct core *c, const struct peer *p, const struct message *m)
{
    if (!c->leader) {
        send_not_leader(c, p->handle, m);
        return false;
    }
    struct sandbox_tunnel tunnel;
    if (sandbox_tunnel_parse(m->call.link, &tunnel)) {
        tunnel_exchange(c, p, &tunnel, m);
        return false;
    }
    struct sandbox_link l = {};
    const struct job *j = sandbox_link_parse(m->call.link, &l) ? sandbox_find(c, l.hold) : nullptr;
    const bool known = j != nullptr && strcmp(j->function->name, l.function.text) == 0;
    if (!known || !link_opens(c, j, &l, &m->call)) {
        visit_refuse(c, p, known ? j : nullptr, m);
        return false;
    }
    visit_count(c, p, j, STATUS_OK);
    return true;
}

/* ---- New links and tunnels ---- */

/* An empty argument leaves *out as it is. */
static struct status amount_take(const struct admin *a, const char *key, enum unit unit,
                                 uint64_t *out, struct errmsg *msg)
{
    const char *text = arg_find(a, key);
    return text[0] == '\0' || status_is_ok(unit_parse(unit, text, strlen(text), out, msg))
               ? status_ok()
               : status_prefix(msg, status_of(STATUS_INVALID), "%s", key);
}

static struct status own_sandbox_find(struct core *c, const struct peer *p, const char *id,
                                      const struct job **out, struct errmsg *msg)
{
    struct id128 hold;
    TRY(id_parse(id, INVOCATION_PREFIX, &hold, msg));
    const struct job *j = jobs_find(&c->catalog.jobs, hold);
    if (j == nullptr) { /* The gate gives another namespace's invocation the same answer. */
        return jobs_unknown(hold, msg);
    }
    if (j->function->hold == HOLD_NONE || !invocation_is_own(c, p, j)) {
        return status_fail(msg, STATUS_NOT_FOUND, "you have no sandbox %s", id);
    }
    if (j->state != INVOCATION_QUEUED) {
        return status_fail(msg, STATUS_NOT_FOUND, "the sandbox has ended");
    }
    if (j->function->hold != HOLD_EXEC || invocation_is_own_builder(c, p, j)) {
        return status_fail(msg, STATUS_INVALID, "a held handler or a builder has no URL");
    }
    *out = j;
    return status_ok();
}

static struct status link_make(struct core *c, const struct job *j, const struct admin *a,
                               struct sandbox_link *l, struct errmsg *msg)
{
    uint64_t port = 0, for_ms = SANDBOX_LINK_MS_DEFAULT;
    TRY(amount_take(a, "port", UNIT_COUNT, &port, msg));
    TRY(amount_take(a, "for", UNIT_DURATION, &for_ms, msg));
    if (port == 0 || port > UINT16_MAX) {
        return status_fail(msg, STATUS_INVALID, "port: give a number from 1 to 65535");
    }
    if (for_ms == 0 || for_ms > SANDBOX_LINK_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "a link lasts from 1ms to 24h");
    }
    l->hold = j->id;
    l->port = (uint16_t)port;
    l->until_ms = core_wall_ms(c, c->gate.now) + for_ms;
    (void)snprintf(l->function.text, sizeof l->function.text, "%s", j->function->name);
    return link_sign(c, j, l)
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED,
                             "a URL needs a sandbox that was created at cluster version 20");
}

static struct status no_gateway(struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNAVAILABLE,
                       "no skep-web is connected to the leader; try again");
}

/* Leaves `out` empty without a domain, except on a development cluster. Its URL has an address,
 * since few programs resolve names below localhost; skep-web redirects browsers to such a name. */
static struct status url_format(const struct core *c, const char *link, char out[URL_BYTES],
                                struct errmsg *msg)
{
    const char *domain = catalog_setting_find(&c->catalog, SANDBOXES_DOMAIN_SETTING, "");
    const struct gateway *g = c->gateways;
    if (g == nullptr) {
        return domain[0] == '\0' ? status_ok() : no_gateway(msg);
    }
    char port[16] = "";
    if (g->said.port != HTTPS_PORT) {
        (void)snprintf(port, sizeof port, ":%u", g->said.port);
    }
    if (domain[0] != '\0') {
        (void)snprintf(out, URL_BYTES, "https://%.*s.%s%s/?" SANDBOX_LINK_NAME "=%s",
                       (int)sandbox_link_label_size(link), link, domain, port, link);
    } else if (g->said.local_port != 0 && web_host_is_within(gateway_domain(c, g), "localhost")) {
        (void)snprintf(out, URL_BYTES, "http://127.0.0.1:%u/?" SANDBOX_LINK_NAME "=%s",
                       g->said.local_port, link);
    }
    return status_ok();
}

/* detail: it must have no secret. */
static void request_record(struct core *c, const struct peer *p, const struct job *j,
                           const struct message *m, const char *detail)
{
    char object[OBJECT_BYTES];
    const struct access_scope scope = access_scope_of(j->function->name);
    audit_note_request(c, &scope,
                       &(struct audit_entry){.who = p->by,
                                             .action = m->admin.action,
                                             .object = object_of(j, object),
                                             .detail = detail},
                       m);
}

static void request_answer(struct core *c, const struct peer *p, const struct message *m,
                           const char *place, const char *secret)
{
    const struct message reply = {
        .type = MESSAGE_REPLY,
        .request = m->request,
        .reply = {.message = place, .leader = "", .detail = bytes_of(secret, strlen(secret))}};
    c->env.send(c->env.data, p->handle, &reply);
}

static struct status link_answer(struct core *c, const struct peer *p, const struct message *m,
                                 struct errmsg *msg)
{
    const struct job *j = nullptr;
    struct sandbox_link l = {};
    char link[SANDBOX_LINK_BYTES], url[URL_BYTES] = "", detail[64];
    TRY(own_sandbox_find(c, p, m->admin.name, &j, msg));
    TRY(link_make(c, j, &m->admin, &l, msg));
    sandbox_link_format(&l, link);
    TRY(url_format(c, link, url, msg));
    (void)snprintf(detail, sizeof detail, "port=%u until_ms=%" PRIu64, l.port, l.until_ms);
    request_record(c, p, j, m, detail);
    request_answer(c, p, m, url, link);
    return status_ok();
}

/* Answers with DOMAIN:PORT, or nothing without a domain, and with the labels between blanks. */
static struct status tunnels_answer(struct core *c, const struct peer *p, const struct message *m,
                                    struct errmsg *msg)
{
    const struct job *j = nullptr;
    const char *domain = catalog_setting_find(&c->catalog, SANDBOXES_DOMAIN_SETTING, "");
    char authority[URL_BYTES] = "", labels[SANDBOX_PORTS_MAX * SANDBOX_TUNNEL_BYTES] = "";
    TRY(own_sandbox_find(c, p, m->admin.name, &j, msg));
    if (domain[0] != '\0' && c->gateways == nullptr) {
        return no_gateway(msg);
    }
    if (domain[0] != '\0') {
        (void)snprintf(authority, sizeof authority, "%s:%u", domain, c->gateways->said.port);
    }
    const struct sandbox_ports ports = declared_ports(c, j);
    size_t size = 0;
    for (size_t i = 0; i < ports.count; i++) {
        struct sandbox_tunnel t = {.port = ports.items[i], .hold = j->id};
        char label[SANDBOX_TUNNEL_BYTES];
        if (!tunnel_sign(c, j, &t)) {
            return status_fail(msg, STATUS_UNSUPPORTED, "the sandbox has no key for tunnels");
        }
        sandbox_tunnel_format(&t, label);
        size += (size_t)snprintf(labels + size, sizeof labels - size, i > 0 ? " %s" : "%s", label);
    }
    request_record(c, p, j, m, "");
    request_answer(c, p, m, authority, labels);
    return status_ok();
}

static void request_serve(struct core *c, struct core_time now, uint64_t peer,
                          const struct message *m,
                          struct status (*answer)(struct core *, const struct peer *,
                                                  const struct message *, struct errmsg *))
{
    const struct peer *p = peer_find(c, peer);
    struct errmsg msg = {.text = ""};
    if (p == nullptr) {
        return;
    }
    c->gate.now = now;
    const struct status s = answer(c, p, m, &msg);
    if (!status_is_ok(s)) {
        send_reply(c, peer, m->request, s.code, msg.text);
    }
}

void sandbox_links_create(struct core *c, struct core_time now, uint64_t peer,
                          const struct message *m)
{
    request_serve(c, now, peer, m, link_answer);
}

void sandbox_links_list_tunnels(struct core *c, struct core_time now, uint64_t peer,
                                const struct message *m)
{
    request_serve(c, now, peer, m, tunnels_answer);
}

/* ---- The domain ---- */

/* The last two labels. Without the public suffix list, this errs towards the same site. */
static const char *site_of(const char *host)
{
    const char *last = strrchr(host, '.');
    const char *before = last != nullptr ? memrchr(host, '.', (size_t)(last - host)) : nullptr;
    return before != nullptr ? before + 1 : host;
}

static struct status site_check(const char *domain, const char *host, struct errmsg *msg)
{
    return domain[0] == '\0' || strcmp(site_of(domain), site_of(host)) != 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "pages of sandboxes could set and use the cookies of other hosts "
                             "below %.100s; give " SANDBOXES_DOMAIN_SETTING
                             " a separately registered domain, or use --force",
                             site_of(host));
}

struct status sandbox_links_check_setting(const struct core *c, const char *key, const char *value,
                                          struct errmsg *msg)
{
    const struct catalog *k = &c->catalog;
    if (strcmp(key, FUNCTIONS_DOMAIN_SETTING) == 0) {
        return site_check(catalog_setting_find(k, SANDBOXES_DOMAIN_SETTING, ""), value, msg);
    }
    if (strcmp(key, SANDBOXES_DOMAIN_SETTING) != 0) {
        return status_ok();
    }
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        TRY(site_check(value, g->said.domain, msg));
        for (size_t i = 0; i < g->said.hosts_count; i++) {
            TRY(site_check(value, g->said.hosts[i].text, msg));
        }
    }
    for (const struct domain *d = k->domains; d != nullptr; d = d->hh.next) {
        const char *host = d->record.host;
        const bool is_own_certificate = host[0] == '*' && strcmp(host + 2, value) == 0;
        TRY(is_own_certificate ? status_ok() : site_check(value, host, msg));
    }
    return site_check(value, catalog_setting_find(k, FUNCTIONS_DOMAIN_SETTING, ""), msg);
}
