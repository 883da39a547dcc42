#include "cli/remote/upgrade_plan.h"

#include "cli/client/health.h"
#include "cli/client/oldest_release.h"
#include "cli/common/usable_nodes.h"
#include "cli/remote/cluster_view.h"
#include "proto/version.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

bool upgrade_build_matches(const char *reported, const char *version)
{
    return version[0] == '\0' || strcmp(reported, version) == 0;
}

/* NULL: the host does not have the role. */
static const struct record *row_of(const struct remote_host *h, size_t role,
                                   const struct records *rows)
{
    return (h->roles & ROLE_BIT(role)) == 0 ? nullptr
                                            : records_find(rows, "name", h->role_names[role]);
}

static bool is_current(const struct remote_host *h, const struct record *member,
                       const struct record *node, const char *version)
{
    for (size_t role = 0; role < HOST_ROLES; role++) {
        const struct role_facts *f = &h->facts.roles[role];
        if ((h->roles & ROLE_BIT(role)) != 0 && (!f->active || f->stale)) {
            return false;
        }
    }
    return !h->facts.unverified && h->setup.restarts == 0 &&
           remote_host_outdated(h, version) == 0 &&
           (member == nullptr || (record_is(member, "answered", "true") &&
                                  upgrade_build_matches(record_value(member, "build"), version))) &&
           (node == nullptr || (node_is_connected(node) &&
                                upgrade_build_matches(record_value(node, "build"), version)));
}

static enum upgrade_stage stage_of(const struct remote_host *h, const struct record *member,
                                   const struct record *node, const char *version)
{
    if (is_current(h, member, node, version)) {
        return STAGE_CURRENT;
    }
    if (member != nullptr) {
        return !record_is(member, "answered", "true") ? STAGE_DOWN_SCHEDULER
               : record_is(member, "leader", "true")  ? STAGE_LEADER
                                                      : STAGE_FOLLOWER;
    }
    return (h->roles & ROLE_BIT(HOST_WEB)) != 0 ? STAGE_GATEWAY : STAGE_NODE;
}

static int by_stage(const void *a, const void *b)
{
    const struct remote_host *x = remote_host_of(*(struct rolling_item *const *)a),
                             *y = remote_host_of(*(struct rolling_item *const *)b);
    if (x->stage != y->stage) {
        return x->stage < y->stage ? -1 : 1;
    }
    return x->facts.unverified != y->facts.unverified ? y->facts.unverified - x->facts.unverified
                                                      : strcmp(x->name, y->name);
}

/* The first node is one where an earlier run failed, or else one that can run the test call. The
 * namespace of that call may be confined, so its own nodes come first. 0: not a candidate. */
static int rank_as_first(const struct remote_host *h, const struct record *node)
{
    return h->stage == STAGE_FIRST_NODE                        ? 6
           : h->stage != STAGE_NODE || node == nullptr         ? 0
           : !node_is_connected(node)                          ? 5
           : !record_is(node, "state", "ready")                ? 1
           : node_is_usable_by(node, NAMESPACE_DEFAULT, true)  ? 4
           : node_is_usable_by(node, NAMESPACE_DEFAULT, false) ? 3
                                                               : 2;
}

void upgrade_plan_make(struct remote_hosts *hosts, const struct records *members,
                       const struct records *nodes, const char *version)
{
    static const char *const actions[] = {[STAGE_CURRENT] = "up to date",
                                          [STAGE_DOWN_SCHEDULER] = "upgrade (is down)",
                                          [STAGE_FOLLOWER] = "upgrade",
                                          [STAGE_LEADER] = "hand over, upgrade",
                                          [STAGE_FIRST_NODE] = "upgrade alone, test",
                                          [STAGE_NODE] = "upgrade in a batch",
                                          [STAGE_GATEWAY] = "upgrade",
                                          [STAGE_POOL] = "left to its pool",
                                          [STAGE_LOST] = "skipped: lost"};
    struct remote_host *first = nullptr;
    int first_rank = 0;
    for (size_t i = 0; i < hosts->count; i++) {
        struct remote_host *h = remote_host_of(hosts->items[i]);
        const struct record *node = row_of(h, HOST_AGENT, nodes);
        if (h->examined) {
            h->stage = stage_of(h, row_of(h, HOST_SCHEDULER, members), node, version);
        } else if (h->stage == STAGE_POOL && node != nullptr && record_is(node, "build", version)) {
            h->stage = STAGE_CURRENT;
        }
        h->stage = h->stage == STAGE_NODE && h->facts.unverified ? STAGE_FIRST_NODE : h->stage;
        const int rank = rank_as_first(h, node);
        first = rank > first_rank ? h : first;
        first_rank = rank > first_rank ? rank : first_rank;
    }
    if (first != nullptr) {
        first->stage = STAGE_FIRST_NODE;
    }
    for (size_t i = 0; i < hosts->count; i++) {
        struct remote_host *h = remote_host_of(hosts->items[i]);
        bool alone = h->stage == STAGE_LEADER && members->rows_count == 1;
        (void)snprintf(h->action, sizeof h->action, "%s",
                       alone                 ? "upgrade (calls wait meanwhile)"
                       : h->facts.unverified ? "upgrade again, test"
                                             : actions[h->stage]);
    }
    qsort(hosts->items, hosts->count, sizeof(struct rolling_item *), by_stage);
}

/* ---- Whether it may ---- */

/* Parses "21" or "21-22". A member that is not connected has neither, which gives zeros. */
static struct version_range protocol_of(const struct record *member)
{
    char *end;
    const uint32_t min = (uint32_t)strtoul(record_value(member, "protocol"), &end, 10);
    return (struct version_range){min, *end == '-' ? (uint32_t)strtoul(end + 1, nullptr, 10) : min};
}

static bool build_is_too_old(const char *build)
{
    return build[0] != '\0' && strverscmp(build, OLDEST_RELEASE) < 0;
}

static struct status daemon_refuse(const char *role, const char *name, const char *build,
                                   const char *remedy, struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNSUPPORTED,
                       "%s %.63s (Skep %.47s) is older than " OLDEST_RELEASE
                       ": %s; " OLDEST_RELEASE_DIRECTLY,
                       role, name, build, remedy);
}

static struct status schedulers_check(const struct records *members, struct errmsg *msg)
{
    for (size_t i = 0; i < members->rows_count; i++) {
        const struct record *m = &members->rows[i];
        const uint32_t reads = protocol_of(m).max;
        if (reads != 0 && reads < VERSION_OLDEST) {
            return daemon_refuse("scheduler", record_value(m, "name"), record_value(m, "build"),
                                 OLDEST_RELEASE_THROUGH, msg);
        }
    }
    const uint64_t has = record_number(members->rows, "cluster_version");
    if (has < VERSION_OLDEST) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the cluster has version %" PRIu64 ", and this skep needs version %d: "
                           "run skep cluster finalize when all daemons run " OLDEST_RELEASE
                           "; " OLDEST_RELEASE_DIRECTLY,
                           has, VERSION_OLDEST);
    }
    return status_ok();
}

/* The leader also counts the last machine of each pool, since the next may get the same build. */
static struct status agents_check(const struct record *member, const struct records *nodes,
                                  struct errmsg *msg)
{
    const uint64_t oldest = record_number(member, "oldest_agent_version");
    if (oldest == 0 || oldest >= VERSION_OLDEST) {
        return status_ok();
    }
    for (size_t i = 0; i < nodes->rows_count; i++) {
        const struct record *n = &nodes->rows[i];
        if (build_is_too_old(record_value(n, "build"))) {
            return daemon_refuse("node", record_value(n, "name"), record_value(n, "build"),
                                 "upgrade all nodes to " OLDEST_RELEASE " first, or remove them",
                                 msg);
        }
    }
    return status_fail(msg, STATUS_UNSUPPORTED,
                       "an agent, or the last machine of a pool, is older than " OLDEST_RELEASE
                       ": upgrade all nodes to " OLDEST_RELEASE " first, and let each pool start a "
                       "machine with it; " OLDEST_RELEASE_DIRECTLY);
}

/* The leader tells only the builds of gateways, and not their versions. */
static struct status gateways_check(const struct record *member, struct errmsg *msg)
{
    struct arena a = {};
    const struct records gateways = health_gateways(member, "web_builds", &a);
    struct status s = status_ok();
    for (size_t i = 0; i < gateways.rows_count && status_is_ok(s); i++) {
        const char *build = record_value(&gateways.rows[i], "state");
        if (build_is_too_old(build)) {
            s = daemon_refuse("gateway", record_value(&gateways.rows[i], "name"), build,
                              "upgrade all gateways to " OLDEST_RELEASE " first", msg);
        }
    }
    arena_close(&a);
    return s;
}

/* The cluster version of the build to install. */
static unsigned target_version(const struct remote_hosts *hosts, const struct package_set *p)
{
    unsigned reads = p->cluster_version;
    for (size_t i = 0; i < hosts->count && reads == 0 && p->source == SOURCE_HOSTS; i++) {
        reads = remote_host_of(hosts->items[i])->facts.kept_reads;
    }
    return reads;
}

struct status upgrade_plan_check(const struct remote_hosts *hosts, const struct records *members,
                                 const struct records *nodes, const struct package_set *p,
                                 struct errmsg *msg)
{
    TRY(schedulers_check(members, msg));
    const uint64_t has = record_number(members->rows, "cluster_version");
    const unsigned reads = target_version(hosts, p);
    if (reads < has) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "cannot downgrade to %s: the cluster is finalized at cluster version "
                           "%" PRIu64 ", which that build does not read; to go back, restore an "
                           "earlier backup into a new cluster",
                           p->version, has);
    }
    /* The oldest release still serves older daemons, so going to it cuts none off. A leader that
     * refuses them has none left to cut off. */
    const struct record *leader = records_find(members, "leader", "true");
    if (reads == VERSION_OLDEST ||
        (leader != nullptr && protocol_of(leader).min >= VERSION_OLDEST)) {
        return status_ok();
    }
    TRY(agents_check(members->rows, nodes, msg));
    return gateways_check(members->rows, msg);
}

struct status upgrade_plan_check_encryption(const struct remote_hosts *hosts,
                                            const struct records *nodes,
                                            const struct package_set *p, struct errmsg *msg)
{
    if (target_version(hosts, p) <= VERSION_OLDEST) {
        return status_ok();
    }
    for (size_t i = 0; i < hosts->count; i++) {
        const struct remote_host *h = remote_host_of(hosts->items[i]);
        const struct record *node = row_of(h, HOST_AGENT, nodes);
        const bool is_upgraded = h->examined && h->stage != STAGE_CURRENT;
        if (is_upgraded && node != nullptr && record_is(node, "encryption", "none") &&
            !h->facts.allows_unencrypted) {
            return status_fail(
                msg, STATUS_UNSUPPORTED,
                "node %.63s cannot encrypt code and images, and would start no instance after the "
                "upgrade: fix what skep node show says, or set allow_unencrypted: yes in its "
                "agent.yaml",
                h->role_names[HOST_AGENT]);
        }
    }
    return status_ok();
}
