#include "cli/cluster_file/file_hosts.h"

#include "cli/client/health.h"
#include "cli/cluster_file/entry_checks.h"
#include "cli/common/cloud_init.h"
#include "cli/host/host_config.h"
#include "common/config/config_edit.h"
#include "common/function/labels.h"
#include "common/mem.h"
#include "common/pki/host_list.h"

#include <stdcountof.h>
#include <string.h>
#include <utlist.h>

#define TEXT(f, ...) entries_text(&(f)->entries, __VA_ARGS__)
#define IDENTITY "cluster: c\ndata: /d\nca: /ca\ncert: /cert\nkey: /key\n"

const char *file_hosts_key(size_t role)
{
    static const char *const keys[HOST_ROLES] = {
        [HOST_SCHEDULER] = "schedulers", [HOST_AGENT] = "agents", [HOST_WEB] = "web"};
    return keys[role];
}

/* *out stays if there is no such key. */
static struct status text_read(const struct cluster_file *f, const struct yamlnode *map,
                               const char *key, const char **out, struct errmsg *msg)
{
    const struct yamlnode *n = yamlnode_child(map, key);
    TRY(n != nullptr ? cluster_file_scalar(f, n, msg) : status_ok());
    *out = n != nullptr ? n->text : *out;
    return status_ok();
}

/* ---- Hosts ---- */

/* The daemon's parser says "NAME:LINE: KEY: problem" about a text that the user has never seen. */
static struct status config_blame(struct cluster_file *f, const struct yamlnode *map,
                                  struct errmsg *msg)
{
    char *said = TEXT(f, "%s", msg->text), *key = strstr(said, ": "),
         *problem = key != nullptr ? strstr(key + 2, ": ") : nullptr;
    if (problem == nullptr) {
        return yamldoc_blame_node(f->doc, map, status_of(STATUS_INVALID), msg);
    }
    *problem = '\0';
    if (map->parent->parent->key == nullptr) { /* of one host */
        return yamldoc_fail_node(f->doc, map, STATUS_INVALID, msg, "%s: %s", key + 2, problem + 2);
    }
    return yamldoc_fail(f->doc, TEXT(f, "hosts.config.%s.%s", map->key, key + 2), STATUS_INVALID,
                        msg, "%s", problem + 2);
}

static struct status config_check(struct cluster_file *f, size_t role, const struct yamlnode *map,
                                  struct errmsg *msg)
{
    static const char *const own[] = {"cluster", "id",  "name",   "data",      "ca",
                                      "cert",    "key", "ca_key", "advertise", "peers"};
    static const char *const samples[HOST_ROLES] = {
        [HOST_SCHEDULER] =
            IDENTITY "id: s\nlisten: 0.0.0.0:7400\nadvertise: 192.0.2.1:7400\npeers: [{id: s, "
                     "address: \"192.0.2.1:7400\"}]\n",
        [HOST_AGENT] = IDENTITY "name: n\nschedulers: [\"192.0.2.1:7400\"]\n",
        [HOST_WEB] = IDENTITY "name: w\nschedulers: [\"192.0.2.1:7400\"]\n"};
    TRY(cluster_file_map(f, map, nullptr, msg));
    for (size_t i = 0; i < countof(own); i++) {
        if (yamlnode_child(map, own[i]) != nullptr) {
            return yamldoc_fail_node(f->doc, yamlnode_child(map, own[i]), STATUS_INVALID, msg,
                                     "belongs to each host, which got it when it joined");
        }
    }
    struct config_edit *e = nullptr;
    struct status s =
        config_edit_parse(&e, "sample", bytes_of(samples[role], strlen(samples[role])), msg);
    s = status_is_ok(s) ? config_edit_merge(e, map, msg) : s;
    s = status_is_ok(s)
            ? host_setup_check_config(role, "sample",
                                      bytes_of(config_edit_doc(e)->bytes, config_edit_doc(e)->size),
                                      msg)
            : s;
    config_edit_close(e);
    return status_is_ok(s) ? s : config_blame(f, map, msg);
}

static struct status configs_read(struct cluster_file *f, const struct yamlnode *parent,
                                  const struct yamlnode *out[HOST_ROLES], struct errmsg *msg)
{
    static const char *const roles[] = {"scheduler", "agent", "web", nullptr};
    const struct yamlnode *config = yamlnode_child(parent, "config");
    TRY(cluster_file_map(f, config, roles, msg));
    for (size_t role = 0; role < HOST_ROLES; role++) {
        out[role] = yamlnode_child(config, host_roles[role].name);
        TRY(out[role] != nullptr ? config_check(f, role, out[role], msg) : status_ok());
    }
    return status_ok();
}

static struct status address_add(struct file_hosts *out, struct cluster_file *f, const char *name,
                                 const struct yamlnode *n, struct errmsg *msg)
{
    TRY(cluster_file_scalar(f, n, msg));
    if (strchr(n->text, '@') != nullptr || !status_is_ok(ssh_destination_check(n->text, nullptr))) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg,
                                 "expected a host name or an IP address, without a port");
    }
    out->advertise = TEXT(f, "%s%s%s=%s", out->advertise != nullptr ? out->advertise : "",
                          out->advertise != nullptr ? "," : "", name, n->text);
    return status_ok();
}

static struct status labels_check(struct cluster_file *f, const struct yamlnode *labels,
                                  struct errmsg *msg)
{
    TRY(cluster_file_map(f, labels, nullptr, msg));
    for (const struct yamlnode *n = labels != nullptr ? labels->first : nullptr; n != nullptr;
         n = n->next) {
        TRY(cluster_file_scalar(f, n, msg));
        TRY(yamldoc_blame_node(f->doc, n, label_check(n->key, n->text, msg), msg));
    }
    return status_ok();
}

/* The key host has been checked. */
static struct status mapping_read(struct file_hosts *out, struct cluster_file *f,
                                  const struct yamlnode *n, struct errmsg *msg)
{
    const struct yamlnode *address = yamlnode_child(n, "address"),
                          *mark = yamlnode_child(n, "remove");
    struct file_host h = {.node = n, .labels = yamlnode_child(n, "labels")};
    struct remote_hosts one = {.count = 0};
    const struct status s =
        remote_hosts_parse(&one, yamlnode_child(n, "host")->text, 0, nullptr, msg);
    h.name = status_is_ok(s) && one.count == 1 ? TEXT(f, "%s", one.items[0]->name) : nullptr;
    remote_hosts_close(&one);
    if (h.name == nullptr) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg, "the key host takes one host");
    }
    for (const struct file_host *k = out->own; k != nullptr; k = k->next) {
        if (strcmp(k->name, h.name) == 0) {
            return k->node == n
                       ? status_ok() /* The schedulers are the gateways too. */
                       : yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg,
                                           "line %u describes %s too; write only its name here",
                                           k->node->line, h.name);
        }
    }
    if (mark != nullptr && (mark->kind != YAMLNODE_SCALAR || mark->empty ||
                            !yamldoc_bool(mark->text, &h.is_removed))) {
        return yamldoc_fail_node(f->doc, mark, STATUS_INVALID, msg, "expected yes or no");
    }
    TRY(address != nullptr ? address_add(out, f, h.name, address, msg) : status_ok());
    TRY(labels_check(f, h.labels, msg));
    TRY(configs_read(f, n, h.config, msg));
    struct file_host *copy = mem_must(arena_alloc(&f->entries.arena, sizeof *copy));
    *copy = h;
    LL_APPEND(out->own, copy);
    return status_ok();
}

struct host_listing {
    size_t role;
    struct remote_hosts *parsed;
    struct buffer text; /* as an option takes the hosts */
};

static struct status item_read(struct file_hosts *out, struct cluster_file *f,
                               const struct yamlnode *n, struct host_listing *l, struct errmsg *msg)
{
    static const char *const keys[] = {"host", "address", "labels", "config", "remove", nullptr};
    const bool is_mapping = n->kind == YAMLNODE_MAP && n->key == nullptr;
    const struct yamlnode *host = is_mapping ? yamlnode_child(n, "host") : n;
    if (host == nullptr) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg,
                                 "needs the key host, as in {host: n1, labels: {zone: a}}");
    }
    TRY(is_mapping ? cluster_file_map(f, n, keys, msg) : status_ok());
    TRY(cluster_file_scalar(f, host, msg));
    TRY(yamldoc_blame_node(
        f->doc, host, remote_hosts_parse(l->parsed, host->text, ROLE_BIT(l->role), out->user, msg),
        msg));
    TRY(is_mapping ? mapping_read(out, f, n, msg) : status_ok());
    return buffer_printf(&l->text, "%s%s", l->text.size > 0 ? "," : "", host->text);
}

static struct status mappings_check(const struct file_hosts *out, struct cluster_file *f,
                                    const struct remote_hosts *parsed, struct errmsg *msg)
{
    for (const struct file_host *h = out->own; h != nullptr; h = h->next) {
        const unsigned roles = remote_hosts_find(parsed, h->name)->roles;
        if (h->labels != nullptr && (roles & ROLE_BIT(HOST_AGENT)) == 0) {
            return yamldoc_fail_node(f->doc, h->labels, STATUS_INVALID, msg,
                                     "%s is not among the agents", h->name);
        }
        for (size_t role = 0; role < HOST_ROLES; role++) {
            if (h->config[role] != nullptr && (roles & ROLE_BIT(role)) == 0) {
                return yamldoc_fail_node(f->doc, h->config[role], STATUS_INVALID, msg,
                                         "%s is not listed under %s", h->name,
                                         file_hosts_key(role));
            }
        }
    }
    return status_ok();
}

static struct status lists_read(struct file_hosts *out, struct cluster_file *f,
                                const struct yamlnode *hosts, struct remote_hosts *parsed,
                                struct errmsg *msg)
{
    for (size_t role = 0; role < HOST_ROLES; role++) {
        const struct yamlnode *n = yamlnode_child(hosts, file_hosts_key(role));
        n = n == nullptr && role == HOST_WEB ? yamlnode_child(hosts, file_hosts_key(HOST_SCHEDULER))
                                             : n;
        if (n == nullptr || n->empty || (n->kind == YAMLNODE_LIST && n->count == 0)) {
            continue;
        }
        struct host_listing l = {.role = role, .parsed = parsed};
        struct status s = n->kind != YAMLNODE_LIST ? item_read(out, f, n, &l, msg) : status_ok();
        for (const struct yamlnode *item = n->first; item != nullptr && status_is_ok(s);
             item = item->next) {
            s = item_read(out, f, item, &l, msg);
        }
        out->lists[role] = status_is_ok(s)
                               ? TEXT(f, "%.*s", (int)l.text.size, (const char *)l.text.data)
                               : nullptr;
        buffer_close(&l.text);
        TRY(s);
    }
    const struct yamlnode *addresses = yamlnode_child(hosts, "advertise");
    TRY(cluster_file_map(f, addresses, nullptr, msg));
    for (const struct yamlnode *n = addresses != nullptr ? addresses->first : nullptr; n != nullptr;
         n = n->next) {
        if (remote_hosts_find(parsed, n->key) == nullptr) {
            return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg,
                                     "no listed host has this name");
        }
        TRY(address_add(out, f, n->key, n, msg));
    }
    TRY(mappings_check(out, f, parsed, msg));
    return parsed->count > 0 ? status_ok()
                             : yamldoc_fail_node(f->doc, hosts, STATUS_INVALID, msg,
                                                 "needs schedulers, agents or web");
}

static struct status certificate_read(struct host_wishes *w, struct cluster_file *f,
                                      const struct yamlnode *hosts, struct errmsg *msg)
{
    const struct yamlnode *chain = yamlnode_child(hosts, "web_certificate"),
                          *key = yamlnode_child(hosts, "web_key");
    const char *expiry;
    const struct yamlnode *http = yamlnode_child(w->config[HOST_WEB], "http");
    if (chain != nullptr && (yamlnode_child(http, "certificate") != nullptr ||
                             yamlnode_child(http, "key") != nullptr)) {
        return yamldoc_fail_node(f->doc, chain, STATUS_INVALID, msg,
                                 "give this key or config.web.http.certificate, not both");
    }
    if (chain == nullptr || key == nullptr) {
        return chain == key
                   ? status_ok()
                   : yamldoc_fail_node(f->doc, hosts, STATUS_INVALID, msg,
                                       "give both web_certificate and web_key, or neither");
    }
    TRY(cluster_file_path(f, chain, &w->web_certificate, msg));
    TRY(cluster_file_path(f, key, &w->web_key, msg));
    w->keeps_web_certificate = w->web_certificate == nullptr || w->web_key == nullptr;
    if (w->keeps_web_certificate) {
        w->web_certificate = w->web_key = nullptr;
        return status_ok();
    }
    return yamldoc_blame_node(
        f->doc, chain,
        cluster_file_certificate(f, w->web_certificate, w->web_key, nullptr, &expiry, msg), msg);
}

static struct status hosts_read(struct file_hosts *out, struct cluster_file *f,
                                const struct yamlnode *hosts, struct errmsg *msg)
{
    static const char *const keys[] = {
        "schedulers",   "agents",          "web",     "user",   "advertise",
        "allow_faults", "web_certificate", "web_key", "config", nullptr};
    const struct yamlnode *faults = yamlnode_child(hosts, "allow_faults");
    struct remote_hosts parsed = {.count = 0};
    TRY(cluster_file_map(f, hosts, keys, msg));
    TRY(text_read(f, hosts, "user", &out->user, msg));
    const struct status s = lists_read(out, f, hosts, &parsed, msg);
    remote_hosts_close(&parsed);
    TRY(s);
    if (faults != nullptr) {
        TRY(cluster_file_join(f, faults, ",", &out->wishes.allow_faults, msg));
        TRY(yamldoc_blame_node(f->doc, faults,
                               host_config_check_faults(out->wishes.allow_faults, msg), msg));
    }
    TRY(configs_read(f, hosts, out->wishes.config, msg));
    for (size_t role = 0; role < HOST_ROLES; role++) {
        const struct yamlnode *n = out->wishes.config[role];
        if (faults != nullptr && yamlnode_child(yamlnode_child(n, "drill"), "allow") != nullptr) {
            return yamldoc_fail_node(f->doc, faults, STATUS_INVALID, msg,
                                     "give this key or drill.allow, not both");
        }
    }
    return certificate_read(&out->wishes, f, hosts, msg);
}

/* ---- Services ---- */

/* systemd splits a variable into words again, by rules of its own. */
static struct status words_read(struct cluster_file *f, const struct yamlnode *n, const char **out,
                                struct errmsg *msg)
{
    TRY(cluster_file_join(f, n, " ", out, msg));
    bool has_blank = false;
    for (const struct yamlnode *word = n->first; word != nullptr; word = word->next) {
        has_blank = has_blank || strchr(word->text, ' ') != nullptr;
    }
    return has_blank || (*out)[strcspn(*out, "\t\"'\\$`")] != '\0'
               ? yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg,
                                   "a word cannot have blanks, quotes, backslashes or dollar signs")
               : status_ok();
}

static struct status service_add(struct file_hosts *out, struct cluster_file *f,
                                 const struct yamlnode *n, struct host_service service,
                                 struct errmsg *msg)
{
    if (out->lists[HOST_SCHEDULER] == nullptr) {
        return yamldoc_fail_node(f->doc, n, STATUS_INVALID, msg,
                                 "runs on the schedulers' hosts, so it needs hosts.schedulers");
    }
    struct host_service *copy = mem_must(arena_alloc(&f->entries.arena, sizeof *copy));
    *copy = service;
    LL_APPEND(out->wishes.services, copy);
    return status_ok();
}

static struct status runner_read(struct file_hosts *out, struct cluster_file *f,
                                 const struct yamlnode *pool, struct errmsg *msg)
{
    const struct yamlnode *provider = yamlnode_child(pool, "provider"),
                          *faults = yamlnode_child(pool, "allow_faults");
    struct cloud_init c = {.token = nullptr};
    const char *words = "", *options = "";
    TRY(text_read(f, pool, "archive_url", &c.archive_url, msg));
    TRY(text_read(f, pool, "archive_sha256", &c.archive_sha256, msg));
    TRY(faults != nullptr ? cluster_file_join(f, faults, ",", &c.allow_faults, msg) : status_ok());
    TRY(yamldoc_blame_node(f->doc, pool, cloud_init_check(&c, msg), msg));
    const char *const given[][2] = {{"archive-url", c.archive_url},
                                    {"archive-sha256", c.archive_sha256},
                                    {"allow-faults", c.allow_faults}};
    for (size_t i = 0; i < countof(given); i++) {
        options = given[i][1] != nullptr ? TEXT(f, "%s --%s %s", options, given[i][0], given[i][1])
                                         : options;
    }
    if (provider == nullptr) {
        return options[0] == '\0'
                   ? status_ok()
                   : yamldoc_fail_node(f->doc, pool, STATUS_INVALID, msg,
                                       "the options of its runner need the key provider");
    }
    TRY(words_read(f, provider, &words, msg));
    if (words[0] == '\0') {
        return yamldoc_fail_node(f->doc, provider, STATUS_INVALID, msg, "needs a program");
    }
    return service_add(out, f, provider,
                       (struct host_service){
                           .is_pool = true,
                           .name = pool->key,
                           .env = options[0] == '\0'
                                      ? TEXT(f, "PROVIDER=%s\n", words)
                                      : TEXT(f, "PROVIDER=%s\nOPTIONS=%s\n", words, options + 1)},
                       msg);
}

/* A list has names; a mapping also has each exercise's options. */
static struct status exercise_read(struct file_hosts *out, struct cluster_file *f,
                                   const struct yamlnode *n, struct errmsg *msg)
{
    const char *options = "";
    TRY(n->key == nullptr ? cluster_file_scalar(f, n, msg)
        : n->empty        ? status_ok()
                          : words_read(f, n, &options, msg));
    const char *name = n->key != nullptr ? n->key : n->text;
    struct entry_exercise e = {.function = nullptr};
    TRY(yamldoc_blame_node(f->doc, n, entry_check_exercise(f, name, options, &e, msg), msg));
    const struct host_service timer = {.name = name,
                                       .env = n->key == nullptr ? ""
                                                                : TEXT(f, "OPTIONS=%s\n", options),
                                       .options = options,
                                       .function = e.function,
                                       .has_steps = e.has_steps,
                                       .opens_backup = e.opens_backup};
    return service_add(out, f, n, timer, msg);
}

struct status file_hosts_read(struct file_hosts *out, struct cluster_file *f, struct errmsg *msg)
{
    const struct yamlnode *root = f->doc->root, *hosts = yamlnode_child(root, "hosts"),
                          *pools = yamlnode_child(root, "pools"),
                          *exercises = yamlnode_child(root, "exercises");
    *out = (struct file_hosts){.present = hosts != nullptr,
                               .wishes.prunes_timers = exercises != nullptr};
    TRY(hosts != nullptr ? hosts_read(out, f, hosts, msg) : status_ok());
    for (const struct yamlnode *n = pools != nullptr ? pools->first : nullptr; n != nullptr;
         n = n->next) {
        TRY(runner_read(out, f, n, msg));
    }
    if (exercises != nullptr && exercises->kind == YAMLNODE_SCALAR && !exercises->empty) {
        return yamldoc_fail_node(f->doc, exercises, STATUS_INVALID, msg,
                                 "expected a list of names");
    }
    for (const struct yamlnode *n = exercises != nullptr ? exercises->first : nullptr; n != nullptr;
         n = n->next) {
        TRY(exercise_read(out, f, n, msg));
    }
    return status_ok();
}

/* ---- In the cluster ---- */

static void name_add(struct entries *texts, const char **list, const char *name)
{
    *list =
        entries_text(texts, "%s%s%.*s", *list, (*list)[0] != '\0' ? "," : "", NAME_BYTES_MAX, name);
}

/* A gateway that is named by a scheduler's IP address runs on that scheduler's host. */
static const char *gateway_host_find(const struct records *members, const struct records *gateways,
                                     const char *gateway)
{
    for (const struct record *m = members->rows; m < members->rows + members->rows_count; m++) {
        struct host_list host = {""};
        host_list_add_authority(&host, record_value(m, "address"));
        if (strcmp(host.text, gateway) == 0 && host_kind_of(gateway) != HOST_NAME &&
            records_find(gateways, "name", record_value(m, "name")) == nullptr) {
            return record_value(m, "name");
        }
    }
    return gateway;
}

bool live_hosts_read(struct live_hosts *out, struct cluster_view *v, struct entries *texts,
                     int *code)
{
    struct records members, nodes;
    *out = (struct live_hosts){.cluster = "", .names = {"", "", ""}, .web_hosts = ""};
    struct errmsg msg = {.text = ""};
    struct status s = live_entries_ask(texts, v, "nodes", "", &nodes, &msg);
    s = status_is_ok(s) ? live_entries_ask(texts, v, "cluster", "", &members, &msg) : s;
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return false;
    }
    records_sort_first(&nodes);
    for (const struct record *n = nodes.rows; n < nodes.rows + nodes.rows_count; n++) {
        if (record_is(n, "pool", "")) {
            name_add(texts, &out->names[HOST_AGENT], record_value(n, "name"));
        }
    }
    for (const struct record *m = members.rows; m < members.rows + members.rows_count; m++) {
        name_add(texts, &out->names[HOST_SCHEDULER], record_value(m, "name"));
        out->is_local = strncmp(record_value(m, "address"), "127.", strlen("127.")) == 0;
    }
    if (members.rows_count > 0) {
        const struct records gateways = health_gateways(members.rows, "gateways", &texts->arena);
        for (size_t i = 0; i < gateways.rows_count; i++) {
            const char *name = record_value(&gateways.rows[i], "name");
            name_add(texts, &out->names[HOST_WEB], name);
            name_add(texts, &out->web_hosts, gateway_host_find(&members, &gateways, name));
        }
    }
    out->cluster = client_cluster(v->link.client);
    return true;
}
