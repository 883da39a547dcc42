#include "cli/remote/upgrade_steps.h"

#include "cli/client/health.h"
#include "cli/remote/roll_mark.h"
#include "cli/remote/test_call.h"

#include <stdlib.h>
#include <string.h>

#define FAILED_REASON "cluster upgrade failed: "

static bool has_role(const struct remote_host *h, size_t role)
{
    return (h->roles & ROLE_BIT(role)) != 0;
}

/* ---- Steps ---- */

/* A scheduler that has the build, or "" for the leader's own choice. */
static const char *successor_of(const struct cluster_upgrade *u, const struct remote_host *leader)
{
    for (size_t i = 0; i < u->hosts.count; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        if (h != leader && has_role(h, HOST_SCHEDULER) &&
            (h->stage == STAGE_CURRENT || h->item.state == ROLLING_DONE)) {
            return h->role_names[HOST_SCHEDULER];
        }
    }
    return "";
}

static enum step_result hand_over(struct cluster_upgrade *u, struct remote_host *h)
{
    const struct admin action = {.action = "cluster.transfer", .name = successor_of(u, h)};
    rolling_say(h->name, "handing leadership to %s",
                action.name[0] != '\0' ? action.name : "another scheduler");
    h->item.started = true;
    u->former_leader = h;
    /* Whether it has worked shows at the next look. */
    struct status s = cluster_view_act(u->view, &action, nullptr, &h->item.why);
    if (!status_is_ok(s) && s.code != STATUS_DENIED) {
        client_pause(u->view->link.client, 1000);
    }
    return s.code == STATUS_DENIED ? STEP_FAILED : STEP_WAIT;
}

/* A scheduler that runs restarts only as a follower in a healthy cluster. The leader may have
 * changed since the plan was made. */
static enum step_result step_may_restart(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    if (!has_role(h, HOST_SCHEDULER)) {
        return STEP_DONE;
    }
    struct health health;
    health_ask(&health, u->view->link.client, HEALTH_ASK_MS, 0);
    const struct record *own = records_find(&health.rows, "name", h->role_names[HOST_SCHEDULER]);
    enum step_result result = STEP_DONE;
    u->commit = health.commit;
    u->was_down = own != nullptr && !record_is(own, "answered", "true") &&
                  !record_is(own, "connected", "true");
    if (own == nullptr || (!u->was_down && health.state < HEALTH_DATA_LOST)) {
        result = step_because(item, STEP_WAIT, "the cluster is not healthy: %s", health.why);
    } else if (!u->was_down && record_is(own, "leader", "true") && health.members > 1) {
        result = hand_over(u, h);
    }
    health_close(&health);
    return result;
}

/* The packages would restart the host's agent first, or its gateway at once, and so end calls
 * of the former leader. A scheduler finishes its calls before it exits. */
static enum step_result step_calls_finish(void *data, struct rolling_item *item)
{
    struct remote_host *h = remote_host_of(item);
    const struct cluster_upgrade *u = data;
    if (h != u->former_leader || u->configure != nullptr || h->roles == ROLE_BIT(HOST_SCHEDULER)) {
        return STEP_DONE;
    }
    if (!item->started) {
        rolling_say(h->name, "finishing its calls");
    }
    return remote_host_run(h, "systemctl try-restart skep-scheduler", (const char *[]){nullptr},
                           bytes_of(nullptr, 0));
}

/* The file keeps the GPUs of before the first try, since a failed try may have broken them. */
static enum step_result step_mark(void *, struct rolling_item *item)
{
    struct remote_host *h = remote_host_of(item);
    char gpus[FACT_BYTES];
    (void)snprintf(gpus, sizeof gpus, "%zu %zu %zu", h->proof.healthy, h->proof.usable,
                   h->proof.unhealthy);
    return remote_host_run(
        h, "[ -e " UNVERIFIED_FILE " ] || echo \"$1\" >" UNVERIFIED_FILE,
        (const char *[]){h->proof.usable + h->proof.healthy > 0 ? gpus : "", nullptr},
        bytes_of(nullptr, 0));
}

static enum step_result step_unmark(void *, struct rolling_item *item)
{
    return remote_host_run(remote_host_of(item), "rm -f " UNVERIFIED_FILE,
                           (const char *[]){nullptr}, bytes_of(nullptr, 0));
}

static enum step_result step_install(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    return u->configure != nullptr ? u->configure(h)
                                   : remote_host_install(h, u->packages, remote_host_packages(h));
}

static enum step_result step_scheduler_back(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    if (!has_role(h, HOST_SCHEDULER)) {
        return STEP_DONE;
    }
    struct health health;
    health_ask(&health, u->view->link.client, HEALTH_ASK_MS, u->commit);
    const struct record *own = records_find(&health.rows, "name", h->role_names[HOST_SCHEDULER]);
    enum step_result result = STEP_DONE;
    if (own == nullptr || !record_is(own, "answered", "true") ||
        !record_is(own, "connected", "true") ||
        health.state < (u->was_down ? HEALTH_DEGRADED : HEALTH_DATA_LOST)) {
        result = step_because(item, STEP_WAIT, "the cluster is not healthy: %s", health.why);
    } else if (!upgrade_build_matches(record_value(own, "build"), u->version)) {
        result = step_because(item, STEP_WAIT, "the scheduler runs %s", record_value(own, "build"));
    }
    health_close(&health);
    return result;
}

/* Agents reconnect to a restarted scheduler, and must be there before it can lead. */
static enum step_result step_nodes_settle(void *data, struct rolling_item *item)
{
    struct arena a = {};
    struct records nodes;
    int code = CLI_DONE;
    bool listed = !has_role(remote_host_of(item), HOST_SCHEDULER) ||
                  cluster_view_nodes(((struct cluster_upgrade *)data)->view, &a, &nodes, &code);
    arena_close(&a);
    return listed ? STEP_DONE : step_because(item, STEP_WAIT, "the leader does not list the nodes");
}

static enum step_result step_node_back(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    const struct record *node = nullptr;
    if (!has_role(h, HOST_AGENT)) {
        return STEP_DONE;
    }
    enum step_result result = cluster_view_node(u->view, item, h->role_names[HOST_AGENT], &node);
    if (result == STEP_DONE && !upgrade_build_matches(record_value(node, "build"), u->version)) {
        return step_because(item, STEP_WAIT, "the agent runs %s", record_value(node, "build"));
    }
    return result;
}

/* The host's own word, which also covers gateways. */
static enum step_result step_services(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    enum step_result result = remote_host_examine(h, u->version);
    for (size_t role = 0; result == STEP_DONE && role < HOST_ROLES; role++) {
        const struct role_facts *f = &h->facts.roles[role];
        if (has_role(h, role) && (!f->active || (f->stale && u->configure == nullptr))) {
            result = step_because(item, STEP_FAILED, "skep-%s %s", host_roles[role].name,
                                  f->active ? "still runs the former build" : "is not running");
        }
    }
    return result;
}

static enum step_result step_note_gpus(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    if (h->facts.gpus_before[0] != '\0') {
        char *at = h->facts.gpus_before;
        h->proof.known = true;
        h->proof.healthy = strtoul(at, &at, 10);
        h->proof.usable = strtoul(at, &at, 10);
        h->proof.unhealthy = strtoul(at, &at, 10);
        rolling_say(h->name,
                    "needs the %zu GPUs that worked before the first try; if you have removed "
                    "a GPU, run there: truncate -s 0 " UNVERIFIED_FILE,
                    h->proof.healthy);
        return STEP_DONE;
    }
    return has_role(h, HOST_AGENT) && u->options->no_test == 0
               ? node_proof_begin(&h->proof, u->view, item, h->role_names[HOST_AGENT])
               : STEP_DONE;
}

static enum step_result step_node_works(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    return has_role(h, HOST_AGENT) && u->options->no_test == 0
               ? node_proof_await(&h->proof, u->view, item, h->role_names[HOST_AGENT])
               : STEP_DONE;
}

/* An earlier run has cordoned the node, which must take the test call. */
static enum step_result step_uncordon(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    const struct admin action = {.action = "node.uncordon", .name = h->role_names[HOST_AGENT]};
    const struct record *node = nullptr;
    const enum step_result result =
        has_role(h, HOST_AGENT) ? cluster_view_node(u->view, item, action.name, &node) : STEP_DONE;
    return result == STEP_DONE && node != nullptr && record_is(node, "state", "cordoned") &&
                   strncmp(record_value(node, "reason"), FAILED_REASON, strlen(FAILED_REASON)) == 0
               ? step_of(cluster_view_act(u->view, &action, nullptr, &item->why))
               : result;
}

static bool is_tested(const struct cluster_upgrade *u, const struct remote_host *h)
{
    return has_role(h, HOST_AGENT) && h->stage != STAGE_NODE && u->options->no_test == 0;
}

static enum step_result step_isolation(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    return is_tested(u, h) ? cluster_view_isolation(u->view, item, h->role_names[HOST_AGENT])
                           : STEP_DONE;
}

static enum step_result step_test_call(void *data, struct rolling_item *item)
{
    struct cluster_upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    const struct record *node = nullptr;
    if (!is_tested(u, h)) {
        return STEP_DONE;
    }
    enum step_result result = cluster_view_node(u->view, item, h->role_names[HOST_AGENT], &node);
    if (result != STEP_DONE || !record_is(node, "state", "ready")) {
        return result;
    }
    return step_of(
        test_call_run(u->view, h->role_names[HOST_AGENT], h->facts.has_python, &item->why));
}

static enum step_result step_done(void *data, struct rolling_item *item)
{
    const struct cluster_upgrade *u = data;
    rolling_say(item->name, "runs %s",
                u->configure != nullptr ? "with its new configuration" : u->version);
    return STEP_DONE;
}

static const struct rolling_step steps[] = {{step_note_gpus, STEP_TIMEOUT},
                                            {step_may_restart, STEP_TIMEOUT},
                                            {step_calls_finish, REMOTE_INSTALL_MS},
                                            {step_mark, REMOTE_EXAMINE_MS},
                                            {step_install, REMOTE_INSTALL_MS},
                                            {step_scheduler_back, STEP_TIMEOUT},
                                            {step_nodes_settle, STEP_TIMEOUT},
                                            {step_node_back, STEP_TIMEOUT},
                                            {step_services, REMOTE_EXAMINE_MS},
                                            {step_node_works, STEP_TIMEOUT},
                                            {step_uncordon, STEP_TIMEOUT},
                                            {step_isolation, STEP_TIMEOUT},
                                            {step_test_call, STEP_TIMEOUT},
                                            {step_unmark, REMOTE_EXAMINE_MS},
                                            {step_done, STEP_TIMEOUT},
                                            {nullptr, 0}};

static size_t admit(void *data, struct rolling_item *const *next, size_t count)
{
    size_t size = 0;
    while (size < count && size < ((struct cluster_upgrade *)data)->parallel &&
           remote_host_of(next[size])->stage == STAGE_NODE) {
        size++;
    }
    return size > 0 ? size : 1;
}

/* ---- Running ---- */

size_t upgrade_hosts_in(const struct cluster_upgrade *u, enum upgrade_stage stage)
{
    size_t count = 0;
    for (size_t i = 0; i < u->hosts.count; i++) {
        count += remote_host_of(u->hosts.items[i])->stage == stage;
    }
    return count;
}

/* A node that fails before its installation is unchanged, and an operator's cordon keeps its
 * reason. */
static void failure_cordon(struct cluster_upgrade *u, const struct remote_host *h)
{
    size_t installs = 0;
    while (steps[installs].run != step_install) {
        installs++;
    }
    char reason[ROLL_REASON_BYTES];
    const char *name = h->role_names[HOST_AGENT];
    struct records node;
    struct errmsg msg = {.text = ""};
    if (!has_role(h, HOST_AGENT) || h->item.step <= installs ||
        steps[h->item.step].run == step_unmark ||
        !status_is_ok(cluster_view_ask(u->view, "node", name, &node, nullptr)) ||
        node.rows_count == 0 || !record_is(node.rows, "reason", "") ||
        record_is(node.rows, "state", "cordoned") || record_is(node.rows, "state", "draining")) {
        return;
    }
    (void)snprintf(reason, sizeof reason, FAILED_REASON "%.200s", h->item.why.text);
    for (char *at = reason; *at != '\0'; at++) {
        *at = *at >= ' ' && *at <= '~' ? *at : '?';
    }
    const struct admin action = {.action = "node.cordon",
                                 .name = name,
                                 .args = &(struct pair){.key = "reason", .value = reason},
                                 .args_count = 1};
    if (status_is_ok(cluster_view_act(u->view, &action, nullptr, &msg))) {
        rolling_say(h->name, "cordoned until it passes the upgrade's checks");
    } else {
        rolling_say(h->name, "cannot be cordoned: %s", msg.text);
    }
}

const struct remote_host *upgrade_steps_run(struct cluster_upgrade *u)
{
    const size_t first = upgrade_hosts_in(u, STAGE_CURRENT);
    const size_t count =
        u->hosts.count - first - upgrade_hosts_in(u, STAGE_POOL) - upgrade_hosts_in(u, STAGE_LOST);
    for (size_t i = 0; i < u->hosts.count; i++) {
        u->hosts.items[i]->state = ROLLING_NOT_BEGUN;
    }
    const struct rolling loop = {.steps = steps,
                                 .data = u,
                                 .timeout_ms = u->timeout_ms,
                                 .client = u->view->link.client,
                                 .admit = admit};
    (void)rolling_run(&loop, u->hosts.items + first, count);
    const struct remote_host *failed = nullptr;
    for (size_t i = first; i < first + count; i++) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        failed = failed == nullptr && h->item.state == ROLLING_FAILED ? h : failed;
        if (h->item.state == ROLLING_FAILED) {
            failure_cordon(u, h);
        }
        (void)snprintf(h->action, sizeof h->action, "%s",
                       h->item.state == ROLLING_DONE     ? "upgraded"
                       : h->item.state == ROLLING_FAILED ? "failed"
                                                         : "not begun");
    }
    return failed;
}

int upgrade_steps_restart(struct cluster_upgrade *u)
{
    struct arena a = {};
    struct records nodes;
    struct health health;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (cluster_view_nodes(u->view, &a, &nodes, &code)) {
        health_ask(&health, u->view->link.client, HEALTH_ASK_MS, 0);
        status_ignore(rolling_share_parse("", "10%", nodes.rows_count, &u->parallel, &msg));
        upgrade_plan_make(&u->hosts, &health.rows, &nodes, u->version);
        health_close(&health);
        code = upgrade_steps_run(u) == nullptr ? CLI_DONE : CLI_FAILED;
    }
    arena_close(&a);
    return code;
}
