#include "scheduler/server/members/gateway_hosts.h"

#include "proto/sandbox_link.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"

#include <stdio.h>
#include <string.h>

/* Whether the gateway runs on the machine of this scheduler. */
static bool is_here(const struct gateway_claim *claim)
{
    struct host_list peer = {""};
    host_list_add_authority(&peer, claim->peer);
    return host_kind_of(peer.text) == HOST_LOOPBACK || host_list_has(claim->own, peer.text);
}

/* Finds the scheduler on the gateway's machine, in a way that does not depend on who leads. */
static const struct catalog_setting *neighbor_find(const struct catalog *c,
                                                   const struct gateway_claim *claim)
{
    for (const struct catalog_setting *s = c->schedulers; s != nullptr; s = s->hh.next) {
        struct host_list host = {""};
        host_list_add_authority(&host, s->value);
        if (strcmp(s->key, claim->gateway) == 0 || strcmp(host.text, claim->gateway) == 0) {
            return s;
        }
    }
    return HASH_COUNT(c->schedulers) == 1 && is_here(claim) ? c->schedulers : nullptr;
}

/* An address stays confirmed while the gateway has it, so that it does not come and go with the
 * leader. */
static void addresses_add(const struct gateway_claim *claim, struct host_list *out)
{
    struct host_list peer = {""};
    host_list_add_authority(&peer, claim->peer);
    const char *at = claim->addresses;
    char host[HOST_LIST_ENTRY_BYTES];
    for (unsigned i = 0; i < HOST_LIST_INTERFACES_MAX && host_list_next(&at, host); i++) {
        const bool confirmed = strcmp(host, peer.text) == 0 ||
                               host_list_has(claim->certified, host) ||
                               (is_here(claim) && host_list_has(claim->own, host));
        const enum host_kind kind = host_kind_of(host);
        if (kind != HOST_NAME && (kind != HOST_PUBLIC_ADDRESS || confirmed)) {
            host_list_add(out, host);
        }
    }
}

static void wildcard_add(const struct catalog *c, const char *setting, struct host_list *out)
{
    char wildcard[CATALOG_TEXT_BYTES_MAX + 2];
    const char *parent = catalog_setting_find(c, setting, "");
    (void)snprintf(wildcard, sizeof wildcard, "*.%s", parent);
    if (strchr(parent, '.') != nullptr) { /* Clients refuse a wildcard before a single label. */
        host_list_add(out, wildcard);
    }
}

static void setting_add(const struct catalog *c, const char *setting, struct host_list *out)
{
    const char *at = catalog_setting_find(c, setting, "");
    for (char host[HOST_LIST_ENTRY_BYTES]; host_list_next(&at, host);) {
        host_list_add(out, host);
    }
}

static void operators_names_add(const struct catalog *c, const char *gateway, struct host_list *out)
{
    setting_add(c, GATEWAY_NAMES_SETTING, out);
    const struct sso_options *sso = sso_options_find(&c->access);
    const char *url = sso != nullptr ? strstr(sso_option_get(sso, SSO_URL), "://") : nullptr;
    if (url != nullptr) {
        host_list_add_authority(out, url + strlen("://"));
    }
    char own[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(own, sizeof own, GATEWAY_OWN_NAMES_FORMAT, gateway);
    setting_add(c, own, out);
}

static void machine_name_add(const char *name, struct host_list *out)
{
    char multicast[CATALOG_TEXT_BYTES_MAX + sizeof ".local"];
    (void)snprintf(multicast, sizeof multicast, "%s.local", name);
    host_list_add(out, name);
    if (strchr(name, '.') == nullptr) {
        host_list_add(out, multicast);
    }
}

struct status gateway_hosts_list(const struct catalog *c, const struct gateway_claim *claim,
                                 struct host_list *out, struct errmsg *msg)
{
    if (claim->domain[0] != '\0' && domains_find(c, claim->domain) == nullptr) {
        return status_fail(msg, STATUS_DENIED, "no domain is named %.253s", claim->domain);
    }
    out->text[0] = '\0';
    if (claim->domain[0] != '\0') {
        host_list_add(out, claim->domain);
        return status_ok();
    }
    operators_names_add(c, claim->gateway, out);
    const struct catalog_setting *neighbor = neighbor_find(c, claim);
    host_list_add_authority(out, neighbor != nullptr ? neighbor->value : "");
    /* A single label need not be in DNS, and a private address may be an
     * earlier address of the machine. */
    if (strchr(claim->gateway, '.') != nullptr &&
        (host_kind_of(claim->gateway) != HOST_PRIVATE_ADDRESS ||
         host_list_has(claim->addresses, claim->gateway))) {
        host_list_add(out, claim->gateway);
    }
    addresses_add(claim, out);
    machine_name_add(claim->gateway, out);
    if (neighbor != nullptr) {
        machine_name_add(neighbor->key, out);
    }
    host_list_add(out, "localhost");
    host_list_add(out, "127.0.0.1");
    host_list_add(out, "::1");
    wildcard_add(c, FUNCTIONS_DOMAIN_SETTING, out);
    wildcard_add(c, SANDBOXES_DOMAIN_SETTING, out);
    return status_ok();
}
