#include "cli/remote/up_names.h"

#include "common/pki/host_list.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/settings.h"

#include <netdb.h>
#include <string.h>

/* A setting that holds a list of hosts. */
struct host_names_setting {
    char key[CATALOG_TEXT_BYTES_MAX];
    struct host_list hosts;
};

static bool has_gateway(const struct remote_host *h)
{
    return (h->roles & ROLE_BIT(HOST_WEB)) != 0;
}

static bool gateway_is_new(const struct remote_host *h)
{
    return has_gateway(h) && h->facts.roles[HOST_WEB].name[0] == '\0';
}

/* ---- The settings ---- */

static void hosts_append(struct host_list *l, const char *more)
{
    for (char host[HOST_LIST_ENTRY_BYTES]; host_list_next(&more, host);) {
        host_list_add(l, host);
    }
}

/* gateway NULL: the setting for all gateways. */
static bool names_read(struct up *u, const char *gateway, struct host_names_setting *out)
{
    struct records settings;
    struct errmsg msg = {.text = ""};
    *out = (struct host_names_setting){.key = GATEWAY_NAMES_SETTING};
    if (gateway != nullptr) {
        (void)snprintf(out->key, sizeof out->key, GATEWAY_OWN_NAMES_FORMAT, gateway);
    }
    if (!status_is_ok(cluster_view_ask(&u->view, "settings", "", &settings, &msg))) {
        rolling_say(u->known.cluster, "warning: cannot read the setting %s: %s", out->key,
                    msg.text);
        return false;
    }
    const struct record *row = records_find(&settings, "key", out->key);
    hosts_append(&out->hosts, row != nullptr ? record_value(row, "value") : "");
    return true;
}

/* Returns whether the setting has changed. */
static bool names_replace(struct up *u, const struct host_names_setting *old,
                          const struct host_list *hosts)
{
    struct errmsg msg = {.text = ""};
    const struct admin set = {.action = "setting.set",
                              .name = old->key,
                              .args = &(struct pair){.key = "value", .value = hosts->text},
                              .args_count = 1};
    if (strcmp(old->hosts.text, hosts->text) == 0) {
        return false;
    }
    if (!status_is_ok(cluster_view_act(&u->view, &set, nullptr, &msg))) {
        rolling_say(u->known.cluster, "warning: skep setting set %s '%s' has failed: %s", old->key,
                    hosts->text, msg.text);
        return false;
    }
    return true;
}

/* URLs get a setting's first name. */
static void names_add(struct up *u, const struct host_names_setting *old, const char *more,
                      bool in_front)
{
    struct host_list hosts = {""};
    hosts_append(&hosts, in_front ? more : old->hosts.text);
    hosts_append(&hosts, in_front ? old->hosts.text : more);
    if (names_replace(u, old, &hosts)) {
        rolling_say(u->known.cluster, "added %s to the setting %s", more, old->key);
    }
}

/* ---- Adding ---- */

/* The leader signs these names by itself. */
static bool is_signed(const struct up *u, const struct remote_host *h, const char *name)
{
    const char *gateway = h->role_names[HOST_WEB];
    const struct record *member = records_find(u->known.members, "name", gateway);
    struct host_list known = {""};
    host_list_add(&known, gateway);
    host_list_add_authority(&known, member != nullptr ? record_value(member, "address") : "");
    if (host_kind_of(h->facts.address) == HOST_PRIVATE_ADDRESS) {
        host_list_add(&known, h->facts.address);
    }
    return host_kind_of(name) == HOST_LOOPBACK || host_list_has(known.text, name);
}

/* Adds the name to `out` if no certificate of the gateway would have it. */
static void unsigned_add(const struct up *u, const struct remote_host *h, const char *listed,
                         const char *name, struct host_list *out)
{
    struct host_list canonical = {""};
    host_list_add(&canonical, name);
    if (!is_signed(u, h, canonical.text) && !host_list_has(listed, canonical.text)) {
        host_list_add(out, canonical.text);
    }
}

/* Laptops seldom resolve a name without a dot, so the host's address goes before such a name. */
static void ssh_names_find(const struct up *u, const struct remote_host *h, const char *listed,
                           struct host_list *out)
{
    struct ssh_target ssh;
    struct host_list name = {""};
    ssh_target_find(h->destination, &ssh);
    unsigned_add(u, h, listed, ssh.is_direct ? ssh.host : "", &name);
    if (name.text[0] != '\0' && strpbrk(name.text, ".:") == nullptr) {
        host_list_add(out, h->address[0] != '\0' ? h->address : h->facts.address);
    }
    host_list_add(out, name.text);
}

static void gateway_certify(struct up *u, const struct remote_host *h,
                            const struct host_names_setting *of_all)
{
    struct host_names_setting own;
    if (!names_read(u, h->role_names[HOST_WEB], &own)) {
        return;
    }
    /* A backup has the names of the former hosts. */
    if (gateway_is_new(h) && u->known.restore && names_replace(u, &own, &(struct host_list){""})) {
        own.hosts.text[0] = '\0';
    }
    struct host_list listed = of_all->hosts, more = {""};
    hosts_append(&listed, own.hosts.text);
    const struct remote_host *given = remote_hosts_find(&u->addresses, h->name);
    if (given != nullptr && host_kind_of(given->destination) != HOST_PRIVATE_ADDRESS) {
        unsigned_add(u, h, listed.text, given->destination, &more);
    }
    const bool sets_url = gateway_is_new(h) || more.text[0] != '\0';
    if (sets_url || own.hosts.text[0] != '\0') {
        ssh_names_find(u, h, listed.text, &more);
    }
    names_add(u, &own, more.text, sets_url);
}

/* On one machine, --advertise is the operator's name for the whole cluster. */
static void cluster_name_add(struct up *u, const struct host_names_setting *of_all)
{
    const struct remote_host *h = remote_host_of(u->hosts.items[0]);
    const char *given = u->cli->options.advertise;
    if (has_gateway(h) && given != nullptr && strcmp(given, h->facts.address) != 0 &&
        !host_list_has(of_all->hosts.text, given)) {
        names_add(u, of_all, given, true);
    }
}

void up_names_certify(struct up *u)
{
    struct host_names_setting of_all;
    if (!names_read(u, nullptr, &of_all)) {
        return;
    }
    if (u->is_hostless) {
        cluster_name_add(u, &of_all);
        return;
    }
    for (size_t i = 0; i < u->hosts.count; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        u->adds_gateway = u->adds_gateway || gateway_is_new(h);
        if (has_gateway(h)) {
            gateway_certify(u, h, &of_all);
        }
    }
}

/* ---- Removing ---- */

static void addresses_resolve(const char *name, struct host_list *out)
{
    struct addrinfo *found = nullptr;
    if (name[0] == '\0' ||
        getaddrinfo(name, nullptr, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0) {
        return;
    }
    for (const struct addrinfo *a = found; a != nullptr; a = a->ai_next) {
        char text[NI_MAXHOST];
        if (getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
            0) {
            host_list_add(out, text);
        }
    }
    freeaddrinfo(found);
}

/* An operator may have pointed the first machine's DNS name at the other gateways, or at a proxy.
 * Such a name has an address that the host does not have. */
static bool leads_elsewhere(const struct remote_host *h, const char *name)
{
    struct host_list own = {""}, found = {""};
    if (strchr(name, '.') == nullptr || host_kind_of(name) != HOST_NAME) {
        return false;
    }
    addresses_resolve(h->address, &own);
    host_list_add(&own, h->facts.address);
    addresses_resolve(name, &found);
    const char *at = found.text;
    for (char address[HOST_LIST_ENTRY_BYTES]; host_list_next(&at, address);) {
        if (!host_list_has(own.text, address) && host_kind_of(address) != HOST_LOOPBACK) {
            return true;
        }
    }
    return false;
}

static void host_names_find(const struct remote_host *h, struct host_list *out)
{
    struct ssh_target ssh;
    ssh_target_find(h->destination, &ssh);
    host_list_add(out, h->name);
    host_list_add(out, h->removal.gateway);
    host_list_add(out, h->address);
    host_list_add(out, ssh.is_direct ? ssh.host : "");
}

static void gateway_forget(struct up *u, const char *gateway)
{
    struct host_names_setting own;
    if (gateway[0] != '\0' && names_read(u, gateway, &own)) {
        (void)names_replace(u, &own, &(struct host_list){""});
    }
}

void up_names_forget(struct up *u, const struct remote_host *h)
{
    struct host_names_setting of_all;
    struct host_list of_host = {""}, kept = {""}, dropped = {""};
    gateway_forget(u, h->name);
    gateway_forget(u, h->removal.gateway);
    if (!names_read(u, nullptr, &of_all)) {
        return;
    }
    host_names_find(h, &of_host);
    const char *at = of_all.hosts.text;
    for (char name[HOST_LIST_ENTRY_BYTES]; host_list_next(&at, name);) {
        if (!host_list_has(of_host.text, name)) {
            host_list_add(&kept, name);
        } else if (leads_elsewhere(h, name)) {
            host_list_add(&kept, name);
            rolling_say(h->name,
                        "%s stays in the setting " GATEWAY_NAMES_SETTING
                        "; delete it there unless it leads to another gateway",
                        name);
        } else {
            host_list_add(&dropped, name);
        }
    }
    if (dropped.text[0] != '\0' && u->keeps_gateway_names) {
        rolling_say(h->name,
                    "warning: URLs may name this host until you delete %s from the file's "
                    "setting " GATEWAY_NAMES_SETTING,
                    dropped.text);
    } else if (names_replace(u, &of_all, &kept)) {
        rolling_say(h->name, "deleted %s from the setting " GATEWAY_NAMES_SETTING, dropped.text);
    }
}

/* ---- Telling ---- */

/* `out` is empty if no gateway serves. */
static void url_ask(struct up *u, char out[UP_URL_BYTES])
{
    const struct query offers = {.what = "offers", .name = "", .space = NAMESPACE_DEFAULT};
    struct arena a = {};
    struct records r = {.rows_count = 0};
    struct errmsg ignored = {.text = ""};
    const struct status s = cli_records_query(u->view.link.client, offers, &a, &r, &ignored);
    (void)snprintf(out, UP_URL_BYTES, "%s",
                   status_is_ok(s) && r.rows_count == 1 ? record_value(r.rows, "gateway") : "");
    arena_close(&a);
}

void up_names_remember(struct up *u)
{
    url_ask(u, u->url_before);
}

void up_names_tell(struct up *u)
{
    const char *url = u->url;
    url_ask(u, u->url);
    if (u->url_before[0] == '\0' || url[0] == '\0') {
        return;
    }
    if (strcmp(url, u->url_before) != 0) {
        rolling_say(u->known.cluster,
                    "invitations now have %s instead of %s, and function URLs may have changed too",
                    url, u->url_before);
    }
    struct host_names_setting of_all;
    struct host_list host = {""};
    if (!u->adds_gateway || !names_read(u, nullptr, &of_all)) {
        return;
    }
    host_list_add_authority(&host, url + strlen("https://"));
    if (host_list_has(of_all.hosts.text, host.text)) {
        rolling_say(u->known.cluster,
                    "all URLs have %s, from the setting " GATEWAY_NAMES_SETTING
                    "; let that name lead to the new gateways too, or clear the setting",
                    host.text);
    }
}
