#include "cli/remote/upgrade_plan.h"

#include "cli/common/usable_nodes.h"
#include "cli/remote/cluster_view.h"

#include <stdlib.h>
#include <string.h>

/* Packages name their cluster version from this one on. */
enum { VERSION_OF_LABELED_PACKAGES = 7 };

bool upgrade_build_matches(const char *reported, const char *version)
{
    size_t size = strlen(reported);
    return size == 0 || version[0] == '\0' || strcmp(reported, version) == 0 ||
           (strncmp(reported, version, size) == 0 && version[size] == '+');
}

/* NULL: the host does not have the role. */
static const struct record *row_of(const struct remote_host *h, size_t role,
                                   const struct records *rows)
{
    return (h->roles & ROLE_BIT(role)) == 0 ? NULL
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
           (member == NULL || (record_is(member, "answered", "true") &&
                               upgrade_build_matches(record_value(member, "build"), version))) &&
           (node == NULL || (node_is_connected(node) &&
                             upgrade_build_matches(record_value(node, "build"), version)));
}

static enum upgrade_stage stage_of(const struct remote_host *h, const struct record *member,
                                   const struct record *node, const char *version)
{
    if (is_current(h, member, node, version)) {
        return STAGE_CURRENT;
    }
    if (member != NULL) {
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
           : h->stage != STAGE_NODE || node == NULL            ? 0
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
    struct remote_host *first = NULL;
    int first_rank = 0;
    for (size_t i = 0; i < hosts->count; i++) {
        struct remote_host *h = remote_host_of(hosts->items[i]);
        const struct record *node = row_of(h, HOST_AGENT, nodes);
        if (h->examined) {
            h->stage = stage_of(h, row_of(h, HOST_SCHEDULER, members), node, version);
        } else if (h->stage == STAGE_POOL && node != NULL && record_is(node, "build", version)) {
            h->stage = STAGE_CURRENT;
        }
        h->stage = h->stage == STAGE_NODE && h->facts.unverified ? STAGE_FIRST_NODE : h->stage;
        const int rank = rank_as_first(h, node);
        first = rank > first_rank ? h : first;
        first_rank = rank > first_rank ? rank : first_rank;
    }
    if (first != NULL) {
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

/* Older packages do not say what they read. A downgrade to them is known to work while a scheduler
 * runs them, or while the last upgrade is not finalized. */
static bool unlabeled_may_read(const struct remote_hosts *hosts, const struct records *members,
                               const char *version, unsigned long cluster_version)
{
    bool downgrade = false;
    for (size_t i = 0; i < hosts->count; i++) {
        const struct remote_host *h = remote_host_of(hosts->items[i]);
        const struct record *member = row_of(h, HOST_SCHEDULER, members);
        if (member == NULL) {
            continue;
        }
        const char *reads = record_value(member, "protocol"), *dash = strchr(reads, '-');
        if (is_current(h, member, NULL, version) ||
            strtoul(dash == NULL ? reads : dash + 1, NULL, 10) > cluster_version) {
            return true;
        }
        downgrade |= h->facts.has_newer;
    }
    return !downgrade;
}

struct status upgrade_plan_check(const struct remote_hosts *hosts, const struct records *members,
                                 const struct package_set *p, struct errmsg *msg)
{
    unsigned long has = strtoul(record_value(&members->rows[0], "cluster_version"), NULL, 10);
    unsigned version = p->cluster_version;
    for (size_t i = 0; i < hosts->count && version == 0 && p->source == SOURCE_HOSTS; i++) {
        version = remote_host_of(hosts->items[i])->facts.kept_reads;
    }
    bool reads = version != 0 ? version >= has
                              : has < VERSION_OF_LABELED_PACKAGES &&
                                    unlabeled_may_read(hosts, members, p->version, has);
    return reads
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED,
                             "cannot downgrade to %s: the cluster is finalized at cluster version "
                             "%lu, which that build %s; to go back, restore an earlier backup "
                             "into a new cluster",
                             p->version, has,
                             version != 0 || has >= VERSION_OF_LABELED_PACKAGES ? "does not read"
                                                                                : "may not read");
}
