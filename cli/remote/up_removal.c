#include "cli/remote/up_removal.h"

#include "cli/client/health.h"
#include "cli/remote/up_names.h"
#include "common/pki/host_list.h"

#include <string.h>

enum { LEAVE_MS = 20 * 60 * 1000, WHO_BYTES = 2 * NAME_BYTES_MAX };

/* The arguments are the roles, and further options. */
static const char LEAVE_SCRIPT[] =
    HOST_LOCK "set -e\n"
              "skep host leave --yes --role \"$@\" 9>&-\n"
              "case $1 in *scheduler*)\n"
              "    rm -f /etc/systemd/system/*.wants/skep-pool@* "
              "/etc/systemd/system/*.wants/skep-exercise@*\n"
              "    systemctl stop 'skep-pool@*' 'skep-exercise@*'\n"
              "    rm -rf /var/lib/skep/pool/.config/skep /var/lib/skep/exercise/.config/skep\n"
              "esac\n";

/* What a host has in the cluster, in the order of removal. */
enum part {
    PART_NODE,
    PART_MEMBER,
    PART_SCHEDULER,
    PART_WEB,
    PART_OTHER_WEB,
    PART_POOL,
    PART_EXERCISE,
    PARTS
};

static const struct {
    const char *action, *prefix; /* of the host's name, in the action */
    const char *words;           /* before that, in a plan */
} parts[PARTS] = {
    [PART_NODE] = {"node.remove", "", "remove node"},
    [PART_MEMBER] = {nullptr, "", "remove scheduler"},
    [PART_SCHEDULER] = {"ca.revoke", "scheduler/", "revoke"},
    [PART_WEB] = {"ca.revoke", "web/", "revoke"},
    [PART_OTHER_WEB] = {"ca.revoke", "web/", "revoke"},
    [PART_POOL] = {"user.remove", SERVICE_POOL_USER, "remove user and roles of"},
    [PART_EXERCISE] = {"user.remove", SERVICE_EXERCISE_USER, "remove user and roles of"},
};

static const char *who_of(const struct remote_host *h, enum part part, char out[WHO_BYTES])
{
    const char *name = part == PART_OTHER_WEB ? h->removal.gateway : h->name;
    (void)snprintf(out, WHO_BYTES, "%s%s", parts[part].prefix, name);
    return out;
}

static bool has_part(const struct remote_host *h, enum part part)
{
    return (h->removal.parts & 1U << part) != 0;
}

/* ---- The plan ---- */

static bool gateway_is_listed(const struct up_known *k, const char *list, const char *name)
{
    struct arena a = {};
    const struct records gateways = health_gateways(k->members->rows, list, &a);
    const bool listed = records_find(&gateways, "name", name) != nullptr;
    arena_close(&a);
    return listed;
}

static void parts_find(struct remote_host *h, const struct up_known *k, const struct records *users)
{
    char who[WHO_BYTES];
    const struct record *member = records_find(k->members, "name", h->name);
    bool has[PARTS] = {[PART_NODE] = records_find(k->nodes, "name", h->name) != nullptr,
                       [PART_MEMBER] = member != nullptr,
                       [PART_SCHEDULER] =
                           (member != nullptr || (h->roles & ROLE_BIT(HOST_SCHEDULER)) != 0) &&
                           !up_plan_is_revoked(k->revoked, "scheduler", h->name),
                       [PART_WEB] = (gateway_is_listed(k, "gateways", h->name) ||
                                     gateway_is_listed(k, "web_builds", h->name) ||
                                     (h->roles & ROLE_BIT(HOST_WEB)) != 0) &&
                                    !up_plan_is_revoked(k->revoked, "web", h->name)};
    for (enum part part = PART_POOL; part < PARTS; part++) {
        const struct record *user = records_find(users, "user", who_of(h, part, who));
        has[part] = user != nullptr &&
                    !(record_is(user, "state", "revoked") && record_is(user, "roles", ""));
    }
    h->removal.parts = 0;
    h->removal.leaves_itself = member != nullptr && record_is(member, "connected", "true");
    h->action[0] = '\0';
    for (enum part part = 0; part < PARTS; part++) {
        if (has[part]) {
            h->removal.parts |= 1U << part;
            remote_host_add_action(h, "%s %s", parts[part].words, who_of(h, part, who));
        }
    }
}

/* The gateway of a cluster's first machine is named by an address. It goes with the marked host if
 * the file lists that host as a gateway, and has no entry of its own for the gateway. */
static void other_gateway_add(const struct up *u, struct remote_host *h, const char *name)
{
    const bool has_own_entry = remote_hosts_find(&u->hosts, name) != nullptr ||
                               remote_hosts_find(&u->skipped, name) != nullptr ||
                               remote_hosts_find(&u->removed, name) != nullptr;
    if ((h->roles & ROLE_BIT(HOST_WEB)) == 0 || has_own_entry || has_part(h, PART_OTHER_WEB) ||
        !gateway_is_listed(&u->known, "gateways", name)) {
        return;
    }
    char who[WHO_BYTES];
    (void)snprintf(h->removal.gateway, sizeof h->removal.gateway, "%.63s", name);
    h->removal.parts |= 1U << PART_OTHER_WEB;
    remote_host_add_action(h, "%s %s", parts[PART_OTHER_WEB].words, who_of(h, PART_OTHER_WEB, who));
}

/* Only the scheduler's address links a dead host to a gateway of another name. */
static void address_find(const struct up *u, struct remote_host *h)
{
    const struct record *member = records_find(u->known.members, "name", h->name);
    struct host_list host = {""};
    if (member != nullptr) {
        host_list_add_authority(&host, record_value(member, "address"));
        (void)snprintf(h->address, sizeof h->address, "%.255s", host.text);
        other_gateway_add(u, h, h->address);
    }
}

/* The roles that the machine has in this cluster under the marked name. */
static unsigned roles_found(const struct up *u, const struct remote_host *h)
{
    unsigned roles = 0;
    for (size_t role = 0; role < HOST_ROLES && h->examined; role++) {
        const struct role_facts *f = &h->facts.roles[role];
        const bool is_other_web = role == HOST_WEB && has_part(h, PART_OTHER_WEB);
        const char *name = is_other_web ? h->removal.gateway : h->name;
        roles |= f->ca == u->plan.ca && strcmp(f->name, name) == 0 ? ROLE_BIT(role) : 0;
    }
    return roles;
}

/* A mark may stay in the file, so a host that is gone from the cluster is not contacted. */
static enum step_result step_examine(void *data, struct rolling_item *item)
{
    const struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    if (h->removal.parts == 0) {
        return STEP_DONE;
    }
    if (remote_host_examine(h, "") == STEP_WAIT) {
        return STEP_WAIT;
    }
    if (roles_found(u, h) != 0) {
        other_gateway_add(u, h, h->facts.roles[HOST_WEB].name);
    }
    h->removal.roles = roles_found(u, h);
    remote_host_add_action(h, h->removal.roles != 0 ? "drain and clear the host"
                              : h->examined         ? "leave the machine at its address as it is"
                                                    : "leave the host's disk, since ssh fails");
    return STEP_DONE;
}

struct status up_removal_plan(struct up *u, struct errmsg *msg)
{
    static const struct rolling_step steps[] = {{step_examine, REMOTE_EXAMINE_MS}, {nullptr, 0}};
    struct arena a = {};
    struct records users;
    if (u->removed.count == 0) {
        return status_ok();
    }
    const struct status s = cli_records_ask(u->view.link.client, "users", "", &a, &users, msg);
    size_t schedulers = u->known.members->rows_count;
    for (size_t i = 0; i < u->removed.count && status_is_ok(s); i++) {
        parts_find(remote_host_of(u->removed.items[i]), &u->known, &users);
        address_find(u, remote_host_of(u->removed.items[i]));
        schedulers -= has_part(remote_host_of(u->removed.items[i]), PART_MEMBER);
    }
    arena_close(&a);
    TRY(status_prefix(msg, s, "list the users of the hosts to remove"));
    for (size_t i = 0; i < u->hosts.count; i++) {
        schedulers += (remote_host_of(u->hosts.items[i])->roles & ROLE_BIT(HOST_SCHEDULER)) != 0;
    }
    if (schedulers == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "every scheduler is marked for removal; list one that stays");
    }
    /* A host that times out counts as dead. */
    (void)rolling_run(&(struct rolling){.steps = steps,
                                        .data = u,
                                        .client = u->view.link.client,
                                        .keep_going = true,
                                        .batch = REMOTE_AT_ONCE},
                      u->removed.items, u->removed.count);
    return status_ok();
}

/* ---- The removal ---- */

/* The cluster removes the host whatever the host does, so a failure is only a warning. */
static enum step_result leave(struct remote_host *h, unsigned roles, const char *option)
{
    char text[ROLES_TEXT_BYTES];
    if (roles == 0) {
        return STEP_DONE;
    }
    remote_roles_format(roles, text);
    if (!h->item.started) {
        rolling_say(h->name, "leaving as %s", text);
    }
    const enum step_result result = remote_host_run(
        h, LEAVE_SCRIPT, (const char *[]){text, option, nullptr}, bytes_of(nullptr, 0));
    if (result == STEP_WAIT && rolling_now_ms() - h->item.since_ms < LEAVE_MS) {
        return STEP_WAIT;
    }
    if (result != STEP_DONE) {
        rolling_say(h->name, "warning: skep host leave has failed: %s", h->item.why.text);
        return STEP_DONE;
    }
    h->removal.roles &= ~roles;
    h->removal.parts &= h->removal.leaves_itself && (roles & ROLE_BIT(HOST_SCHEDULER)) != 0
                            ? ~(1U << PART_MEMBER)
                            : ~0U;
    return STEP_DONE;
}

/* The host's command drains its node, and only the leader tells what that waits for. */
static void drain_tell(struct up *u, struct rolling_item *item)
{
    struct records r;
    if (!status_is_ok(cluster_view_ask(&u->view, "drain", item->name, &r, nullptr)) ||
        r.rows_count == 0 || record_is(r.rows, "function", "")) {
        return;
    }
    (void)step_because(item, STEP_WAIT, "the node's drain, with %zu instance%s left; %s: %s",
                       r.rows_count, r.rows_count == 1 ? "" : "s", record_value(r.rows, "function"),
                       record_value(r.rows, "waits"));
}

static enum step_result step_leave(void *data, struct rolling_item *item)
{
    struct remote_host *h = remote_host_of(item);
    const unsigned roles =
        h->removal.roles & (h->removal.leaves_itself ? ~0U : ~ROLE_BIT(HOST_SCHEDULER));
    const enum step_result result = leave(h, roles, nullptr);
    if (result == STEP_WAIT && (roles & ROLE_BIT(HOST_AGENT)) != 0 && rolling_tells_soon(item)) {
        drain_tell(data, item);
    }
    return result;
}

/* The command's output warns if the scheduler may have the only copy of some data. */
static struct status member_remove(struct up *u, struct remote_host *h, struct errmsg *msg)
{
    struct child c = {.pid = 0};
    const struct status s = cluster_view_command(
        u->cli, &c, (const char *[]){"cluster", "remove", "--yes", h->name, nullptr}, -1, msg);
    const char *warning = !status_is_ok(s) ? nullptr
                          : strstr(c.said.text, "warning") != nullptr
                              ? c.said.text
                              : strstr((const char *)c.text.data, "warning");
    if (warning != nullptr) {
        rolling_say(h->name, "%.*s", (int)strcspn(warning, "\n"), warning);
    }
    child_close(&c);
    return s;
}

static enum step_result step_forget(void *data, struct rolling_item *item)
{
    struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    struct pair args[] = {{.key = "unseen", .value = "yes"},
                          {.key = "reason", .value = "host removed"}};
    for (enum part part = 0; part < PARTS; part++) {
        char who[WHO_BYTES];
        const struct admin action = {.action = parts[part].action,
                                     .name = who_of(h, part, who),
                                     .args = args,
                                     .args_count = part == PART_NODE ? 0 : 2};
        if (!has_part(h, part)) {
            continue;
        }
        rolling_say(h->name, "%s %s", parts[part].words, who);
        const struct status s = part == PART_MEMBER
                                    ? member_remove(u, h, &item->why)
                                    : cluster_view_act(&u->view, &action, nullptr, &item->why);
        if (!status_is_ok(s) && !(part == PART_NODE && s.code == STATUS_NOT_FOUND)) {
            return STEP_FAILED;
        }
    }
    return STEP_DONE;
}

/* The scheduler is revoked by now, so it sets its data aside instead of deleting it. */
static enum step_result step_clear(void *, struct rolling_item *item)
{
    return leave(remote_host_of(item), remote_host_of(item)->removal.roles, "--force");
}

bool up_removal_run(struct up *u, bool dead)
{
    static const struct rolling_step steps[] = {{step_leave, STEP_NO_LIMIT},
                                                {step_forget, STEP_NO_LIMIT},
                                                {step_clear, STEP_NO_LIMIT},
                                                {nullptr, 0}};
    const struct rolling loop = {
        .steps = steps, .data = u, .client = u->view.link.client, .batch = 1};
    for (size_t i = 0; i < u->removed.count; i++) {
        struct remote_host *h = remote_host_of(u->removed.items[i]);
        const bool is_dead =
            has_part(h, PART_MEMBER) ? !h->removal.leaves_itself : h->removal.roles == 0;
        if (h->removal.parts != 0 && is_dead == dead) {
            up_names_forget(u, h);
            if (!rolling_run(&loop, &u->removed.items[i], 1)) {
                return false;
            }
            h->removal.parts = 0;
        }
    }
    return true;
}
