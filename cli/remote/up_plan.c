#include "cli/remote/up_plan.h"

#include "cli/remote/cluster_view.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Certificates are dated back by five minutes, and cluster time follows a clock within one. */
enum { CLOCK_OFF_S_MAX = 60 };

static bool is_configured(const struct remote_host *h, size_t role)
{
    return h->facts.roles[role].name[0] != '\0';
}

static bool has_any_role(const struct remote_host *h)
{
    return is_configured(h, HOST_SCHEDULER) || is_configured(h, HOST_AGENT) ||
           is_configured(h, HOST_WEB);
}

static struct status merge(struct remote_host *into, const struct remote_host *h,
                           struct errmsg *msg)
{
    if ((into->roles & h->roles) != 0) {
        return status_fail(msg, STATUS_INVALID, "%s and %s are the same host", into->name, h->name);
    }
    into->roles |= h->roles;
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if ((h->roles & ROLE_BIT(role)) != 0) {
            memcpy(into->role_names[role], h->role_names[role], sizeof h->role_names[role]);
        }
        if (h->setup.config[role] != nullptr) {
            into->setup.config[role] = h->setup.config[role];
        }
    }
    return status_ok();
}

struct status up_plan_merge(struct remote_hosts *hosts, struct errmsg *msg)
{
    for (size_t i = hosts->count; i-- > 0;) {
        const struct remote_host *h = remote_host_of(hosts->items[i]);
        for (size_t k = 0; k < i; k++) {
            struct remote_host *earlier = remote_host_of(hosts->items[k]);
            if (strcmp(earlier->facts.identity, h->facts.identity) == 0) {
                TRY(merge(earlier, h, msg));
                remote_hosts_remove(hosts, i);
                break;
            }
        }
    }
    return status_ok();
}

/* ---- The cluster ---- */

#define RESTORE_OR "; if all its schedulers' disks are lost, give --restore; for a new cluster, "

/* Nothing has a log. What is left of an earlier cluster means that its schedulers are elsewhere or
 * lost, except for the one configuration that an interrupted bootstrap leaves. */
static struct status traces_check(const struct remote_hosts *hosts, const struct up_known *k,
                                  const struct remote_host *first, struct errmsg *msg)
{
    if (k->context_ca != 0) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the context %s exists, but its cluster has no leader that answers, and "
                           "no listed host has its data" RESTORE_OR "run skep context remove %s",
                           k->cluster, k->cluster);
    }
    if (k->recovery_ca != 0) {
        return status_fail(msg, STATUS_CONFLICT,
                           "%.200s belongs to a cluster whose data no listed host has" RESTORE_OR
                           "move the file away",
                           k->recovery_path);
    }
    for (size_t i = 0; i < hosts->count; i++) {
        const struct remote_host *h = remote_host_of(hosts->items[i]);
        if (h == first ? is_configured(h, HOST_AGENT) : has_any_role(h)) {
            return status_fail(msg, STATUS_CONFLICT,
                               "%s has joined a cluster whose data no listed host has" RESTORE_OR
                               "run skep host leave --yes --force there",
                               h->name);
        }
    }
    return status_ok();
}

/* Whether the context explains why no leader answers. Otherwise the cluster is at fault. */
static bool context_is_outdated(const struct remote_host *holder, const struct up_known *k)
{
    const struct role_facts *f = &holder->facts.roles[HOST_SCHEDULER];
    bool knows = k->context == nullptr || f->advertise[0] == '\0';
    for (size_t i = 0; !knows && i < k->context->schedulers_count; i++) {
        knows = strcmp(k->context->schedulers[i], f->advertise) == 0;
    }
    return f->ca == k->context_ca &&
           (k->context_expired || !knows || (holder->moves & ROLE_BIT(HOST_SCHEDULER)) != 0);
}

static struct status reconnect(struct remote_host *holder, const struct up_known *k,
                               struct up_plan *out, struct errmsg *msg)
{
    uint64_t ca = holder->facts.roles[HOST_SCHEDULER].ca;
    if (!is_configured(holder, HOST_SCHEDULER) || (holder->roles & ROLE_BIT(HOST_SCHEDULER)) == 0) {
        return status_fail(msg, STATUS_CONFLICT, "%s has a scheduler's data, but %s", holder->name,
                           is_configured(holder, HOST_SCHEDULER) ? "is not among --schedulers"
                                                                 : "no /etc/skep/scheduler.yaml");
    }
    if (k->context_ca != 0 && k->context_ca != ca && !k->restore) {
        return status_fail(
            msg, STATUS_CONFLICT,
            "the context %s belongs to another cluster than that on %s; run skep context remove %s",
            k->cluster, holder->name, k->cluster);
    }
    if (k->context_ca != 0 && !k->restore && !context_is_outdated(holder, k)) {
        return status_fail(
            msg, STATUS_CONFLICT,
            "%s has a cluster's data, but no leader answers in the context %s; see "
            "skep cluster status, or get a new context by skep context remove %s and "
            "this command",
            holder->name, k->cluster, k->cluster);
    }
    if (k->recovery_ca != 0 && k->recovery_ca != ca) {
        return status_fail(msg, STATUS_CONFLICT,
                           "%.200s belongs to another cluster than that on %s", k->recovery_path,
                           holder->name);
    }
    *out = (struct up_plan){.start = UP_RECONNECT, .first = holder, .ca = ca};
    return status_ok();
}

struct status up_plan_start(const struct remote_hosts *hosts, const struct up_known *k,
                            struct up_plan *out, struct errmsg *msg)
{
    if (k->members != nullptr) {
        *out = (struct up_plan){.start = UP_EXISTS, .ca = k->context_ca};
        return status_ok();
    }
    struct remote_host *first = nullptr;
    for (size_t i = 0; i < hosts->count; i++) {
        struct remote_host *h = remote_host_of(hosts->items[i]);
        if (h->facts.has_log) {
            return reconnect(h, k, out, msg);
        }
        bool better = first == nullptr ||
                      (is_configured(h, HOST_SCHEDULER) && !is_configured(first, HOST_SCHEDULER));
        first = (h->roles & ROLE_BIT(HOST_SCHEDULER)) != 0 && better ? h : first;
    }
    if (first == nullptr) {
        return status_fail(msg, STATUS_INVALID, "a new cluster needs --schedulers");
    }
    TRY(k->restore ? status_ok() : traces_check(hosts, k, first, msg));
    *out = (struct up_plan){.start = UP_BOOTSTRAP, .first = first, .ca = k->recovery_ca};
    return status_ok();
}

/* ---- A host ---- */

/* NULL: the cluster has no daemon of that role and name, or cannot be asked. */
static const struct record *row_of(const struct remote_host *h, size_t role,
                                   const struct up_known *k)
{
    const struct records *rows = role == HOST_SCHEDULER ? k->members
                                 : role == HOST_AGENT   ? k->nodes
                                                        : nullptr;
    return rows == nullptr ? nullptr : records_find(rows, "name", h->role_names[role]);
}

bool up_plan_is_revoked(const struct records *revoked, const char *role, const char *name)
{
    char who[2 * FACT_BYTES];
    (void)snprintf(who, sizeof who, "%s/%s", role, name);
    const struct record *row = revoked != nullptr ? records_find(revoked, "revoked", who) : nullptr;
    return row != nullptr && record_is(row, "except_family", "");
}

/* The name counts even if the host looks new, since a stolen host can erase its files. A restore
 * is itself the order to take former schedulers back. */
const char *up_plan_bar(const struct remote_host *h, size_t role, const struct up_known *k)
{
    const struct role_facts *f = &h->facts.roles[role];
    const char *name = is_configured(h, role) ? f->name : h->role_names[role];
    if (k->revoked == nullptr) {
        return nullptr;
    }
    if (up_plan_is_revoked(k->revoked, host_roles[role].name, name)) {
        return "was removed or revoked";
    }
    for (size_t i = 0; i < k->revoked->rows_count && f->certificate.serial[0] != '\0'; i++) {
        const char *what = record_value(&k->revoked->rows[i], "revoked");
        if (strcmp(what, f->certificate.serial) == 0 ||
            (serial_has_family(what) && serial_has_family(f->certificate.serial) &&
             strncmp(what, f->certificate.serial, SERIAL_FAMILY_DIGITS) == 0)) {
            return "has a revoked certificate";
        }
    }
    if (k->restore) {
        return nullptr;
    }
    if (!is_configured(h, role)) {
        return strcmp(f->left, k->cluster) == 0 ? "has left the cluster" : nullptr;
    }
    return role == HOST_SCHEDULER && h->facts.has_ca_key && f->ca == k->context_ca &&
                   records_find(k->members, "name", name) == nullptr
               ? "was removed"
               : nullptr;
}

/* A scheduler signs its own certificates. */
static bool has_expired(const struct remote_host *h, size_t role)
{
    const int64_t end_s = h->facts.roles[role].certificate.not_after_s;
    return role != HOST_SCHEDULER && end_s > 0 && (uint64_t)end_s < h->facts.time_s;
}

unsigned up_plan_roles(const struct remote_host *h, const struct up_known *k)
{
    unsigned roles = 0;
    for (size_t role = 0; role < HOST_ROLES; role++) {
        const struct record *row = row_of(h, role, k);
        bool listed = role == HOST_WEB || k->members == nullptr ||
                      (row != nullptr && (role == HOST_AGENT ? node_is_connected(row)
                                                             : record_is(row, "role", "voter")));
        roles |=
            h->facts.roles[role].active && listed && !has_expired(h, role) ? 0 : ROLE_BIT(role);
    }
    return (roles | h->moves | h->readmits) & h->roles;
}

unsigned up_plan_packages(const struct remote_host *h, const char *version)
{
    unsigned bits = remote_host_outdated(h, version);
    for (size_t i = 0; i < PACKAGES && has_any_role(h); i++) {
        const char *installed = h->facts.installed[i];
        bits &= installed[0] != '\0' && strcmp(installed, "broken") != 0 ? ~PACKAGE_BIT(i) : ~0U;
    }
    return bits;
}

bool up_plan_adds_tools(const struct remote_host *h, const struct up_known *k)
{
    return k->build_tools && (h->roles & ROLE_BIT(HOST_AGENT)) != 0 &&
           !is_configured(h, HOST_AGENT);
}

static struct status configured_check(struct remote_host *h, size_t role,
                                      const struct up_plan *plan, const struct up_known *k,
                                      struct errmsg *msg)
{
    const struct role_facts *f = &h->facts.roles[role];
    if (strcmp(f->cluster, k->cluster) != 0 || (plan->ca != 0 && f->ca != 0 && f->ca != plan->ca)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "its %s belongs to another cluster, named %s; run skep host leave there",
                           host_roles[role].name, f->cluster);
    }
    if (role != HOST_WEB || (h->moves & ROLE_BIT(role)) == 0) {
        (void)snprintf(h->role_names[role], sizeof h->role_names[role], "%.63s", f->name);
    }
    return status_ok();
}

static struct status new_role_check(const struct remote_host *h, size_t role,
                                    const struct up_known *k, struct errmsg *msg)
{
    const struct record *row = row_of(h, role, k);
    const char *name = h->role_names[role];
    if (h->facts.roles[role].port_in_use) {
        return status_fail(msg, STATUS_CONFLICT, "port %u, which its %s needs, is in use",
                           host_roles[role].port, host_roles[role].name);
    }
    if (row != nullptr &&
        (role == HOST_AGENT ? node_is_connected(row) : record_is(row, "connected", "true"))) {
        return status_fail(msg, STATUS_CONFLICT,
                           "another machine is the %s %s; choose a name with NAME=HOST",
                           host_roles[role].name, name);
    }
    if (row != nullptr && role == HOST_SCHEDULER) {
        return status_fail(
            msg, STATUS_CONFLICT,
            "is new, but the cluster still has a scheduler %s; if this host replaces "
            "it, give it another name and mark %s with remove: yes, or first run skep cluster "
            "remove %s",
            name, name, name);
    }
    return status_ok();
}

static void action_set(struct remote_host *h, const struct up_plan *plan, const struct up_known *k,
                       const char *version)
{
    unsigned roles = up_plan_roles(h, k);
    h->action[0] = '\0';
    if (up_plan_packages(h, version) != 0) {
        remote_host_add_action(h, "install");
    }
    if (up_plan_adds_tools(h, k)) {
        remote_host_add_action(h, "add build tools");
    }
    if ((h->moves & ~ROLE_BIT(HOST_WEB)) != 0) {
        remote_host_add_action(h, "move to %s", h->address);
    }
    if ((h->moves & ROLE_BIT(HOST_WEB)) != 0) {
        remote_host_add_action(h, "rename the gateway to %s", h->role_names[HOST_WEB]);
    }
    roles &= ~h->moves;
    if (h == plan->first) {
        remote_host_add_action(h, plan->start == UP_BOOTSTRAP ? "bootstrap" : "get a context");
        roles &= ~ROLE_BIT(HOST_SCHEDULER);
    }
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if ((roles & ROLE_BIT(role)) != 0) {
            remote_host_add_action(h, "join as %s%s", host_roles[role].name,
                                   has_expired(h, role) ? " (expired)" : "");
        }
    }
    if (h->action[0] == '\0') {
        remote_host_add_action(
            h, "none%s",
            remote_host_outdated(h, version) == 0 ? "" : " (see skep cluster upgrade)");
    }
}

struct status up_plan_host(struct remote_host *h, const struct up_plan *plan,
                           const struct up_known *k, const struct package_set *p,
                           struct errmsg *msg)
{
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if (is_configured(h, role)) {
            TRY(configured_check(h, role, plan, k, msg));
        } else if ((h->roles & ROLE_BIT(role)) != 0) {
            TRY(new_role_check(h, role, k, msg));
        }
    }
    unsigned roles = up_plan_roles(h, k), packages = up_plan_packages(h, p->version);
    TRY(packages != 0 ? remote_host_check(h, p, msg) : status_ok());
    if (packages != 0 && packages != remote_host_outdated(h, p->version)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "runs another build than %s; run skep cluster upgrade before you add a "
                           "role",
                           p->version);
    }
    if (packages != 0 && p->source != SOURCE_DEBS && has_any_role(h)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "runs Debian's packages; give --packages to add a role");
    }
    if (roles != 0 && llabs(h->clock_ahead_s) > CLOCK_OFF_S_MAX) {
        return status_fail(msg, STATUS_FAILED,
                           "its clock is %lld s %s this machine's; synchronize the clocks",
                           llabs(h->clock_ahead_s), h->clock_ahead_s > 0 ? "ahead of" : "behind");
    }
    action_set(h, plan, k, p->version);
    return status_ok();
}
