#include "scheduler/core/nodes/host_ports.h"

#include "common/check.h"
#include "common/function/open_ports.h"
#include "scheduler/core/access/function_ports.h"
#include "scheduler/core/access/gateway_members.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LIST_VALID_US = 500 * 1000 };

/* Of a scheduler, an agent, and a gateway's two listeners. */
static const uint16_t default_ports[] = {7400, 7401, 7402, 8443};

/* ---- Skep's own ports ---- */

static bool address_has_port(const char *address, uint16_t port)
{
    const char *colon = strrchr(address, ':');
    return colon != NULL && strtoul(colon + 1, NULL, 10) == port;
}

static bool gateway_uses(const struct gateway *g, uint16_t port)
{
    const struct web_gateway *said = &g->said;
    return said->port == port || said->http_port == port || said->acme_port == port ||
           address_has_port(said->router, port);
}

bool host_port_is_own(const struct core *c, uint16_t port)
{
    for (size_t i = 0; i < sizeof default_ports / sizeof *default_ports; i++) {
        if (default_ports[i] == port) {
            return true;
        }
    }
    for (const struct catalog_setting *s = c->catalog.schedulers; s != NULL; s = s->hh.next) {
        if (address_has_port(s->value, port)) {
            return true;
        }
    }
    for (const struct node *n = c->nodes; n != NULL; n = n->hh.next) {
        if (address_has_port(n->address, port)) {
            return true;
        }
    }
    for (const struct gateway *g = c->gateways; g != NULL; g = g->next) {
        if (gateway_uses(g, port)) {
            return true;
        }
    }
    return function_ports_include(&c->catalog, port);
}

/* ---- The list ---- */

/* Finds the rules of a setting's value that open a port. Returns their number. */
static size_t opening_rules(const struct core *c, const char *value,
                            struct egress_rule out[MANIFEST_EGRESS_MAX])
{
    struct setting_egress setting;
    if (!status_is_ok(setting_egress_parse(value, &setting, NULL))) {
        return 0;
    }
    size_t count = 0;
    for (size_t i = 0; i < setting.count; i++) {
        struct egress_rule *rule = &out[count];
        if (status_is_ok(egress_rule_parse(setting.rules[i], rule, NULL)) &&
            open_port_is_exact(rule) && !host_port_is_own(c, rule->port_first)) {
            count++;
        }
    }
    return count;
}

bool host_port_is_open(const struct core *c, const char *function, const struct egress_rule *rule)
{
    struct name space;
    char key[sizeof NAMESPACE_SETTINGS + NAME_BYTES_MAX + sizeof EGRESS_WORD];
    qname_namespace(function, &space);
    (void)snprintf(key, sizeof key, NAMESPACE_SETTINGS "%s." EGRESS_WORD, space.text);
    struct egress_rule open[MANIFEST_EGRESS_MAX];
    const size_t count = opening_rules(c, catalog_setting_find(&c->catalog, key, "none"), open);
    for (size_t i = 0; i < count; i++) {
        if (egress_rule_holds(rule, &open[i])) {
            return true;
        }
    }
    return false;
}

static void list_write(const struct core *c, struct buffer *text)
{
    size_t listed = 0;
    for (const struct catalog_setting *s = c->catalog.settings; s != NULL; s = s->hh.next) {
        struct open_port port;
        if (!setting_subject(s->key, NAMESPACE_SETTINGS, &port.space) ||
            strcmp(strrchr(s->key, '.') + 1, EGRESS_WORD) != 0) {
            continue;
        }
        struct egress_rule rules[MANIFEST_EGRESS_MAX];
        const size_t count = opening_rules(c, s->value, rules);
        for (size_t i = 0; i < count && listed < OPEN_PORTS_MAX; i++, listed++) {
            port.rule = rules[i];
            const struct status appended = open_port_append(&port, text);
            CHECK(status_is_ok(appended));
        }
    }
}

static void away_note(void *data, const char *name, const char *state)
{
    (void)name;
    if (strcmp(state, "away") == 0) {
        *(bool *)data = true;
    }
}

/* A new leader learns a gateway's ports only when the gateway connects. */
static bool awaits_gateway(const struct core *c, struct core_time now)
{
    bool is_away = false;
    gateway_members_each(c, now, away_note, &is_away);
    return is_away;
}

void host_ports_heartbeat(struct core *c, struct core_time now, const struct node *n)
{
    struct host_ports *known = &c->host_ports;
    const uint64_t held = n->beat.open_ports;
    const bool is_current = held == known->digest && now.mono_us < known->until_us;
    if (held == 0 || is_current) {
        return;
    }
    struct buffer text = {0};
    list_write(c, &text);
    const struct bytes list = bytes_of(text.data, text.size);
    known->digest = open_ports_digest(list);
    known->until_us = now.mono_us + LIST_VALID_US;
    const bool may_wait = list.size > 0 && awaits_gateway(c, now);
    if (held != known->digest && !may_wait) {
        const struct message m = {
            .type = MESSAGE_OPEN_PORT_LIST, .term = c->term, .open_port_list.text = list};
        c->env.send(c->env.data, n->peer, &m);
    }
    buffer_close(&text);
}
