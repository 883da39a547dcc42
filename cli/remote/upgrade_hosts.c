#include "cli/remote/upgrade_hosts.h"

#include "cli/client/health.h"
#include "cli/remote/upgrade_plan.h"

#include <string.h>

struct upgrade_hosts_search {
    struct cluster_view *view;
    const struct records *members, *nodes;
    const struct package_set *packages;
    struct remote_hosts *hosts;
    struct remote_hosts given; /* --ssh and --web */
    struct records machines, gateways;
    uint64_t ca;
    size_t role; /* whose hosts are being examined */
};

/* Makes a scheduler's address its destination. False: that was tried, or the user has chosen. */
static bool address_try(const struct upgrade_hosts_search *s, struct remote_host *h)
{
    const struct record *member = records_find(s->members, "name", h->name);
    if (s->role != HOST_SCHEDULER || member == nullptr ||
        remote_hosts_find(&s->given, h->name) != nullptr) {
        return false;
    }
    const char *address = record_value(member, "address"), *port = strrchr(address, ':');
    const char *user = s->view->cli->options.user;
    bool brackets = address[0] == '[';
    char other[sizeof h->destination];
    (void)snprintf(other, sizeof other, "%s%s%.*s", user == nullptr ? "" : user,
                   user == nullptr ? "" : "@",
                   port == nullptr ? 0 : (int)(port - address) - 2 * brackets, address + brackets);
    bool differs = strcmp(other, h->destination) != 0;
    memcpy(h->destination, other, sizeof other);
    return differs;
}

/* The host's other daemons restart with the same packages, so they are waited for too. */
static void roles_add(const struct upgrade_hosts_search *s, struct remote_host *h)
{
    for (size_t role = 0; role < HOST_ROLES; role++) {
        const struct role_facts *f = &h->facts.roles[role];
        bool ours = role == HOST_WEB ? f->active
                                     : records_find(role == HOST_AGENT ? s->nodes : s->members,
                                                    "name", f->name) != nullptr;
        if (f->ca == s->ca && ours) {
            h->roles |= ROLE_BIT(role);
            (void)snprintf(h->role_names[role], sizeof h->role_names[role], "%.63s", f->name);
        }
    }
}

static enum step_result on_unreachable(const struct upgrade_hosts_search *s, struct remote_host *h)
{
    if (address_try(s, h)) {
        h->item.started = false;
        return STEP_WAIT;
    }
    if (s->role == HOST_AGENT && !node_is_connected(records_find(s->nodes, "name", h->name))) {
        h->stage = STAGE_LOST;
        return step_because(&h->item, STEP_SKIP_REST, "the node is lost, and %s", h->item.why.text);
    }
    return step_because(&h->item, STEP_FAILED, "%s; --ssh %s=[USER@]HOST names its host",
                        h->item.why.text, h->name);
}

static enum step_result step_examine(void *data, struct rolling_item *item)
{
    const struct upgrade_hosts_search *s = data;
    struct remote_host *h = remote_host_of(item);
    enum step_result result = remote_host_examine(h, s->packages->version);
    if (result != STEP_DONE) {
        return result == STEP_FAILED && item->child.code == SSH_UNREACHABLE ? on_unreachable(s, h)
                                                                            : result;
    }
    const struct role_facts *f = &h->facts.roles[s->role];
    if (f->ca != s->ca || (s->role != HOST_WEB && strcmp(f->name, h->name) != 0)) {
        return step_because(item, STEP_FAILED,
                            "/etc/skep/%s.yaml on %s is not that of %s in this cluster; "
                            "--ssh %s=[USER@]HOST names its host",
                            host_roles[s->role].name, h->destination, h->name, h->name);
    }
    roles_add(s, h);
    return step_of(remote_host_check(h, s->packages, &item->why));
}

/* known: how many hosts were found for earlier roles. */
static struct status host_add(struct upgrade_hosts_search *s, const char *name, size_t known,
                              struct errmsg *msg)
{
    for (size_t i = 0; i < known; i++) {
        if (strcmp(remote_host_of(s->hosts->items[i])->role_names[s->role], name) == 0) {
            return status_ok();
        }
    }
    const struct remote_host *given = remote_hosts_find(&s->given, name);
    TRY(remote_hosts_add(s->hosts, name, given != nullptr ? given->destination : name,
                         s->view->cli->options.user, msg));
    struct remote_host *h = remote_host_of(s->hosts->items[s->hosts->count - 1]);
    h->roles = ROLE_BIT(s->role);
    memcpy(h->role_names[s->role], h->name, sizeof h->name);
    if (s->role == HOST_AGENT && given == nullptr &&
        records_find(&s->machines, "name", name) != nullptr) {
        h->stage = STAGE_POOL;
        h->destination[0] = '\0';
    }
    return status_ok();
}

static enum step_result step_skip_pools(void *data, struct rolling_item *item)
{
    return remote_host_of(item)->stage == STAGE_POOL ? STEP_DONE : step_examine(data, item);
}

/* A host that has two names, such as a gateway's public name, stays under the first. */
static void doubles_remove(struct remote_hosts *hosts, size_t known)
{
    for (size_t i = hosts->count; i-- > known;) {
        const struct remote_host *h = remote_host_of(hosts->items[i]);
        for (size_t k = 0; h->examined && k < i; k++) {
            struct remote_host *earlier = remote_host_of(hosts->items[k]);
            if (strcmp(earlier->facts.identity, h->facts.identity) == 0) {
                earlier->roles |= h->roles;
                remote_hosts_remove(hosts, i);
                break;
            }
        }
    }
}

static int role_search(struct upgrade_hosts_search *s, size_t role, const struct records *daemons)
{
    static const struct rolling_step steps[] = {{step_skip_pools, REMOTE_EXAMINE_MS}, {nullptr, 0}};
    struct errmsg msg = {.text = ""};
    struct status st = status_ok();
    size_t known = s->hosts->count;
    s->role = role;
    for (size_t i = 0; i < daemons->rows_count && status_is_ok(st); i++) {
        st = host_add(s, record_value(&daemons->rows[i], "name"), known, &msg);
    }
    for (size_t i = 0; role == HOST_WEB && i < s->given.count && status_is_ok(st); i++) {
        const struct remote_host *given = remote_host_of(s->given.items[i]);
        if (given->roles != 0 && records_find(daemons, "name", given->name) == nullptr) {
            st = host_add(s, given->name, known, &msg);
        }
    }
    if (!status_is_ok(st)) {
        return cli_fail(st, msg.text);
    }
    const struct rolling loop = {.steps = steps,
                                 .data = s,
                                 .client = s->view->link.client,
                                 .keep_going = true,
                                 .batch = REMOTE_AT_ONCE};
    if (!rolling_run(&loop, s->hosts->items + known, s->hosts->count - known)) {
        return cli_fail(status_of(STATUS_FAILED), "no host was changed");
    }
    if (role == HOST_WEB) {
        doubles_remove(s->hosts, known);
    }
    return CLI_DONE;
}

static void gateways_read(struct upgrade_hosts_search *s, struct arena *a)
{
    s->gateways = health_gateways(s->members->rows, "web_builds", a);
    if (s->gateways.rows_count == 0 && s->view->cli->options.web_hosts == nullptr) {
        rolling_say("gateways", "the leader lists none; --web names any on hosts of their own");
    }
}

/* A mistyped name would otherwise do nothing. */
static struct status given_check(const struct upgrade_hosts_search *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->given.count; i++) {
        const struct remote_host *h = remote_host_of(s->given.items[i]);
        if (h->roles == 0 && records_find(s->members, "name", h->name) == nullptr &&
            records_find(s->nodes, "name", h->name) == nullptr &&
            records_find(&s->gateways, "name", h->name) == nullptr) {
            return status_fail(msg, STATUS_INVALID,
                               "--ssh: no scheduler, node or connected gateway is named %s",
                               h->name);
        }
    }
    return status_ok();
}

static struct status search_prepare(struct upgrade_hosts_search *s, struct errmsg *msg)
{
    const struct options *o = &s->view->cli->options;
    TRY(status_prefix(msg, remote_hosts_parse(&s->given, o->ssh, 0, o->user, msg), "--ssh"));
    TRY(status_prefix(msg,
                      remote_hosts_parse(&s->given, o->web_hosts, ROLE_BIT(HOST_WEB), o->user, msg),
                      "--web"));
    TRY(given_check(s, msg));
    return cluster_view_ca(s->view->cli, &s->ca, msg);
}

int upgrade_hosts_find(struct cluster_view *v, const struct records *members,
                       const struct records *nodes, const struct package_set *p,
                       struct remote_hosts *hosts)
{
    struct upgrade_hosts_search s = {
        .view = v, .members = members, .nodes = nodes, .packages = p, .hosts = hosts};
    struct arena a = {}, names = {};
    struct errmsg msg = {.text = ""};
    gateways_read(&s, &names);
    struct status st = search_prepare(&s, &msg);
    int code = status_is_ok(st) ? CLI_DONE : cli_fail(st, msg.text);
    if (code == CLI_DONE &&
        cli_records(v->cli, v->link.client, "machines", "", &a, &s.machines, &code)) {
        code = role_search(&s, HOST_SCHEDULER, members);
        code = code == CLI_DONE ? role_search(&s, HOST_AGENT, nodes) : code;
        code = code == CLI_DONE ? role_search(&s, HOST_WEB, &s.gateways) : code;
    }
    arena_close(&a);
    arena_close(&names);
    remote_hosts_close(&s.given);
    return code;
}
