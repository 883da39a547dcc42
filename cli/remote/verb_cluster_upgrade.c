/* skep cluster upgrade: installs a build host by host, in the order of upgrade_plan.h, and checks
 * the cluster after each. What is done is read from the hosts, so the command can be repeated. */
#include "cli/client/health.h"
#include "cli/remote/test_call.h"
#include "cli/remote/upgrade_hosts.h"
#include "cli/remote/upgrade_plan.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { TIMEOUT_MS_DEFAULT = 5 * 60 * 1000 };

struct upgrade {
    struct cluster_view view;
    const struct options *options;
    struct package_set packages;
    struct remote_hosts hosts;
    uint64_t timeout_ms;
    size_t parallel;
    /* Of the scheduler that is being upgraded: */
    uint64_t commit; /* the leader's commit index before its restart */
    bool was_down;
    const struct remote_host *former_leader;
};

static bool has_role(const struct remote_host *h, size_t role)
{
    return (h->roles & ROLE_BIT(role)) != 0;
}

/* ---- Steps ---- */

/* A scheduler that has the build, or "" for the leader's own choice. */
static const char *successor_of(const struct upgrade *u, const struct remote_host *leader)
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

static enum step_result hand_over(struct upgrade *u, struct remote_host *h)
{
    const struct admin action = {.action = "cluster.transfer", .name = successor_of(u, h)};
    rolling_say(h->name, "handing leadership to %s",
                action.name[0] != '\0' ? action.name : "another scheduler");
    h->item.started = true;
    u->former_leader = h;
    /* Whether it has worked shows at the next look. */
    struct status s = cluster_view_act(&u->view, &action, NULL, &h->item.why);
    if (!status_is_ok(s) && s.code != STATUS_DENIED) {
        client_pause(u->view.link.client, 1000);
    }
    return s.code == STATUS_DENIED ? STEP_FAILED : STEP_WAIT;
}

/* A scheduler that runs restarts only as a follower in a healthy cluster. The leader may have
 * changed since the plan was made. */
static enum step_result step_may_restart(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    if (!has_role(h, HOST_SCHEDULER)) {
        return STEP_DONE;
    }
    struct health health;
    health_ask(&health, u->view.link.client, HEALTH_ASK_MS, 0);
    const struct record *own = records_find(&health.rows, "name", h->role_names[HOST_SCHEDULER]);
    enum step_result result = STEP_DONE;
    u->commit = health.commit;
    u->was_down =
        own != NULL && !record_is(own, "answered", "true") && !record_is(own, "connected", "true");
    if (own == NULL || (!u->was_down && health.state < HEALTH_DATA_LOST)) {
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
    if (h != ((struct upgrade *)data)->former_leader || h->roles == ROLE_BIT(HOST_SCHEDULER)) {
        return STEP_DONE;
    }
    if (!item->started) {
        rolling_say(h->name, "finishing its calls");
    }
    return remote_host_run(h, "systemctl try-restart skep-scheduler", (const char *[]){NULL},
                           bytes_of(NULL, 0));
}

static enum step_result step_install(void *data, struct rolling_item *item)
{
    struct remote_host *h = remote_host_of(item);
    return remote_host_install(h, &((struct upgrade *)data)->packages, remote_host_packages(h));
}

static enum step_result step_scheduler_back(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    if (!has_role(h, HOST_SCHEDULER)) {
        return STEP_DONE;
    }
    struct health health;
    health_ask(&health, u->view.link.client, HEALTH_ASK_MS, u->commit);
    const struct record *own = records_find(&health.rows, "name", h->role_names[HOST_SCHEDULER]);
    enum step_result result = STEP_DONE;
    if (own == NULL || !record_is(own, "answered", "true") ||
        !record_is(own, "connected", "true") ||
        health.state < (u->was_down ? HEALTH_DEGRADED : HEALTH_DATA_LOST)) {
        result = step_because(item, STEP_WAIT, "the cluster is not healthy: %s", health.why);
    } else if (!upgrade_build_matches(record_value(own, "build"), u->packages.version)) {
        result = step_because(item, STEP_WAIT, "the scheduler runs %s", record_value(own, "build"));
    }
    health_close(&health);
    return result;
}

/* Agents reconnect to a restarted scheduler, and must be there before it can lead. */
static enum step_result step_nodes_settle(void *data, struct rolling_item *item)
{
    struct arena a = {0};
    struct records nodes;
    int code = CLI_DONE;
    bool listed = !has_role(remote_host_of(item), HOST_SCHEDULER) ||
                  cluster_view_nodes(&((struct upgrade *)data)->view, &a, &nodes, &code);
    arena_close(&a);
    return listed ? STEP_DONE : step_because(item, STEP_WAIT, "the leader does not list the nodes");
}

static enum step_result step_node_back(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    const struct record *node = NULL;
    if (!has_role(h, HOST_AGENT)) {
        return STEP_DONE;
    }
    enum step_result result = cluster_view_node(&u->view, item, h->role_names[HOST_AGENT], &node);
    if (result == STEP_DONE &&
        !upgrade_build_matches(record_value(node, "build"), u->packages.version)) {
        return step_because(item, STEP_WAIT, "the agent runs %s", record_value(node, "build"));
    }
    return result;
}

/* The host's own word, which also covers gateways and builds that do not report themselves. */
static enum step_result step_services(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    enum step_result result = remote_host_examine(h, &u->packages);
    for (size_t role = 0; result == STEP_DONE && role < HOST_ROLES; role++) {
        const struct role_facts *f = &h->facts.roles[role];
        if (has_role(h, role) && (!f->active || f->stale)) {
            result = step_because(item, STEP_FAILED, "skep-%s %s", host_roles[role].name,
                                  f->active ? "still runs the former build" : "is not running");
        }
    }
    return result;
}

static enum step_result step_note_gpus(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    struct remote_host *h = remote_host_of(item);
    return has_role(h, HOST_AGENT) && u->options->no_test == 0
               ? node_proof_begin(&h->proof, &u->view, item, h->role_names[HOST_AGENT])
               : STEP_DONE;
}

static enum step_result step_node_works(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    return has_role(h, HOST_AGENT) && u->options->no_test == 0
               ? node_proof_await(&h->proof, &u->view, item, h->role_names[HOST_AGENT])
               : STEP_DONE;
}

static bool is_tested(const struct upgrade *u, const struct remote_host *h)
{
    return has_role(h, HOST_AGENT) && h->stage != STAGE_NODE && u->options->no_test == 0;
}

static enum step_result step_isolation(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    return is_tested(u, h) ? cluster_view_isolation(&u->view, item, h->role_names[HOST_AGENT])
                           : STEP_DONE;
}

static enum step_result step_test_call(void *data, struct rolling_item *item)
{
    struct upgrade *u = data;
    const struct remote_host *h = remote_host_of(item);
    const struct record *node = NULL;
    if (!is_tested(u, h)) {
        return STEP_DONE;
    }
    enum step_result result = cluster_view_node(&u->view, item, h->role_names[HOST_AGENT], &node);
    if (result != STEP_DONE || !record_is(node, "state", "ready")) {
        return result;
    }
    return step_of(test_call_run(&u->view, h->role_names[HOST_AGENT], &item->why));
}

static enum step_result step_done(void *data, struct rolling_item *item)
{
    rolling_say(item->name, "runs %s", ((struct upgrade *)data)->packages.version);
    return STEP_DONE;
}

static const struct rolling_step steps[] = {{step_note_gpus, STEP_TIMEOUT},
                                            {step_may_restart, STEP_TIMEOUT},
                                            {step_calls_finish, REMOTE_INSTALL_MS},
                                            {step_install, REMOTE_INSTALL_MS},
                                            {step_scheduler_back, STEP_TIMEOUT},
                                            {step_nodes_settle, STEP_TIMEOUT},
                                            {step_node_back, STEP_TIMEOUT},
                                            {step_services, REMOTE_EXAMINE_MS},
                                            {step_node_works, STEP_TIMEOUT},
                                            {step_isolation, STEP_TIMEOUT},
                                            {step_test_call, STEP_TIMEOUT},
                                            {step_done, STEP_TIMEOUT},
                                            {NULL, 0}};

static size_t admit(void *data, struct rolling_item *const *next, size_t count)
{
    size_t size = 0;
    while (size < count && size < ((struct upgrade *)data)->parallel &&
           remote_host_of(next[size])->stage == STAGE_NODE) {
        size++;
    }
    return size > 0 ? size : 1;
}

/* ---- The command ---- */

static struct status backup_make(struct upgrade *u, struct errmsg *msg)
{
    char file[NAME_MAX + 1], when[32];
    struct tm tm;
    const time_t now = time(NULL);
    (void)strftime(when, sizeof when, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
    (void)snprintf(file, sizeof file, "%s-upgrade-%s.skepbackup",
                   client_cluster(u->view.link.client), when);
    const char *path = u->options->backup != NULL ? u->options->backup : file;
    struct child c = {.pid = 0};
    rolling_say("backup", "writing %s", path);
    struct status s = cluster_view_command(
        u->view.cli, &c, (const char *[]){"backup", "create", "--", path, NULL}, -1, msg);
    child_close(&c);
    return status_is_ok(s) ? s
                           : status_prefix(msg, s,
                                           "no host was changed, because the backup failed "
                                           "(--no-backup omits it)");
}

static size_t hosts_in(const struct upgrade *u, enum upgrade_stage stage)
{
    size_t count = 0;
    for (size_t i = 0; i < u->hosts.count; i++) {
        count += remote_host_of(u->hosts.items[i])->stage == stage;
    }
    return count;
}

static int stop_explain(const struct remote_host *failed)
{
    struct errmsg msg;
    return cli_fail(status_fail(&msg, STATUS_FAILED,
                                "the upgrade has stopped at %s. See journalctl -u 'skep-*' there, "
                                "fix the cause and repeat the command, which skips upgraded hosts. "
                                "To roll back, run it with the former packages",
                                failed->name),
                    msg.text);
}

static void pools_explain(struct upgrade *u)
{
    struct records pools;
    if (hosts_in(u, STAGE_POOL) == 0 ||
        !status_is_ok(cluster_view_ask(&u->view, "pools", "", &pools, NULL))) {
        return;
    }
    for (const struct record *p = pools.rows; p < pools.rows + pools.rows_count; p++) {
        const unsigned long machines = strtoul(record_value(p, "machines"), NULL, 10),
                            max = strtoul(record_value(p, "max"), NULL, 10);
        if (machines > 0 && !record_is(p, "kind", "managed")) {
            rolling_say("pools", "%s is external: replace its machines yourself",
                        record_value(p, "name"));
        } else if (machines > 0) {
            rolling_say("pools", "%s replaces its machines at the end%s", record_value(p, "name"),
                        machines < max ? ""
                                       : ", and exceeds its max by one machine for that (from "
                                         "cluster version 14 on)");
        }
    }
}

/* A repeated upgrade must not replace the successors again. */
static bool pools_are_replacing(struct upgrade *u)
{
    struct arena a = {0};
    struct records machines;
    int code = CLI_DONE;
    bool all = cluster_view_machines(&u->view, "", &a, &machines, &code);
    for (size_t i = 0; all && i < u->hosts.count; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        const struct record *m = records_find(&machines, "name", h->name);
        all = h->stage != STAGE_POOL || m == NULL || record_is(m, "outdated", "true") ||
              record_is(m, "external", "true");
    }
    arena_close(&a);
    return all;
}

/* A leader from before the setting refuses it, as after a rollback. */
static void pools_replace(struct upgrade *u)
{
    struct errmsg msg = {.text = ""};
    const struct admin action = {.action = "setting.set",
                                 .name = "pools.replace_before",
                                 .args = &(struct pair){.key = "value", .value = "now"},
                                 .args_count = 1};
    if (status_is_ok(cluster_view_act(&u->view, &action, NULL, &msg))) {
        rolling_say("pools", "replacing their machines; see skep pool list");
    } else {
        rolling_say("pools", "their machines keep their build until they are replaced: %.200s",
                    msg.text);
    }
}

static int rest_explain(struct upgrade *u)
{
    struct records members;
    if (hosts_in(u, STAGE_POOL) > 0 && !pools_are_replacing(u)) {
        pools_replace(u);
    }
    if (status_is_ok(cluster_view_ask(&u->view, "cluster", "", &members, NULL)) &&
        members.rows_count > 0 &&
        strtoul(record_value(&members.rows[0], "cluster_version"), NULL, 10) <
            u->packages.cluster_version) {
        rolling_say("next", "run skep cluster finalize when you no longer want to roll back");
    }
    return hosts_in(u, STAGE_LOST) == 0
               ? CLI_DONE
               : cli_fail(status_of(STATUS_FAILED), "lost nodes were not upgraded; repeat the "
                                                    "command when they are back, or see skep node "
                                                    "remove");
}

static int hosts_upgrade(struct upgrade *u)
{
    struct errmsg msg = {.text = ""};
    size_t first = hosts_in(u, STAGE_CURRENT);
    size_t count = u->hosts.count - first - hosts_in(u, STAGE_POOL) - hosts_in(u, STAGE_LOST);
    struct status s = count > 0 && u->options->no_backup == 0 ? backup_make(u, &msg) : status_ok();
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    for (size_t i = 0; i < u->hosts.count; i++) {
        u->hosts.items[i]->state = ROLLING_NOT_BEGUN;
    }
    const struct rolling loop = {.steps = steps,
                                 .data = u,
                                 .timeout_ms = u->timeout_ms,
                                 .client = u->view.link.client,
                                 .admit = admit};
    (void)rolling_run(&loop, u->hosts.items + first, count);
    const struct remote_host *failed = NULL;
    for (size_t i = first; i < first + count; i++) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        failed = failed == NULL && h->item.state == ROLLING_FAILED ? h : failed;
        (void)snprintf(h->action, sizeof h->action, "%s",
                       h->item.state == ROLLING_DONE     ? "upgraded"
                       : h->item.state == ROLLING_FAILED ? "failed"
                                                         : "not begun");
    }
    (void)remote_hosts_print(&u->hosts, u->view.cli->json);
    return failed != NULL ? stop_explain(failed) : rest_explain(u);
}

static int plan_make(struct upgrade *u)
{
    struct arena a = {0};
    struct records nodes;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (!cluster_view_nodes(&u->view, &a, &nodes, &code)) {
        arena_close(&a);
        return code;
    }
    struct health health;
    health_ask(&health, u->view.link.client, HEALTH_ASK_MS, 0);
    struct status s =
        health.rows.rows_count == 0
            ? status_fail(&msg, STATUS_UNAVAILABLE, "%s", health.why)
            : rolling_share_parse("--parallel", u->options->parallel ? u->options->parallel : "10%",
                                  nodes.rows_count, &u->parallel, &msg);
    if (status_is_ok(s)) {
        code = upgrade_hosts_find(&u->view, &health.rows, &nodes, &u->packages, &u->hosts);
    }
    if (status_is_ok(s) && code == CLI_DONE) {
        upgrade_plan_make(&u->hosts, &health.rows, &nodes, u->packages.version);
        s = upgrade_plan_check(&u->hosts, &health.rows, &u->packages, &msg);
    }
    health_close(&health);
    arena_close(&a);
    return status_is_ok(s) ? code : cli_fail(s, msg.text);
}

int verb_cluster_upgrade(struct cli *cli)
{
    const struct options *o = &cli->options;
    struct upgrade u = {.options = o};
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (o->backup != NULL && o->no_backup != 0) {
        return cli_usage("--backup or --no-backup, not both");
    }
    struct status s = duration_of("--timeout", o->timeout, TIMEOUT_MS_DEFAULT, &u.timeout_ms, &msg);
    if (status_is_ok(s)) {
        s = package_set_open(&u.packages, o->packages, &msg);
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    if (cluster_view_open(&u.view, cli, &code)) {
        code = plan_make(&u);
    }
    if (code == CLI_DONE) {
        rolling_say(client_cluster(u.view.link.client), "to %s, nodes in batches of %zu",
                    u.packages.version, u.parallel);
        pools_explain(&u);
        code = o->plan != 0 ? remote_hosts_print(&u.hosts, cli->json) : hosts_upgrade(&u);
    }
    remote_hosts_close(&u.hosts);
    cluster_view_close(&u.view);
    package_set_close(&u.packages);
    return code;
}
