#include "cli/remote/up.h"

#include "cli/client/health.h"
#include "cli/common/gateway_settings.h"
#include "cli/host/host_config.h"
#include "cli/remote/test_call.h"
#include "cli/remote/up_restore.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

enum { LEADER_MS = 10000, HEALTHY_MS = 2 * 60 * 1000, AGAIN_MS = 250 };

static void survey_close(struct survey *s)
{
    health_close(&s->health);
    arena_close(&s->arena);
    *s = (struct survey){.nodes = {.rows_count = 0}};
}

/* Waits until the cluster is at least in that state; known.members is NULL if it never is. */
static int survey_take(struct up *u, struct survey *s, enum health_state wanted, uint64_t wait_ms)
{
    int code = CLI_DONE;
    u->known.members = u->known.nodes = NULL;
    for (uint64_t until_ms = rolling_now_ms() + wait_ms;;
         client_pause(u->view.link.client, AGAIN_MS)) {
        survey_close(s);
        health_ask(&s->health, u->view.link.client, HEALTH_ASK_MS, 0);
        if (s->health.state >= wanted || rolling_now_ms() >= until_ms) {
            break;
        }
    }
    if (s->health.state >= wanted && cluster_view_nodes(&u->view, &s->arena, &s->nodes, &code)) {
        u->known.members = &s->health.rows;
        u->known.nodes = &s->nodes;
    }
    return code;
}

static int survey_require(struct up *u, struct survey *s, enum health_state wanted)
{
    struct errmsg msg;
    int code = survey_take(u, s, wanted, HEALTHY_MS);
    return code != CLI_DONE || u->known.members != NULL
               ? code
               : cli_fail(status_fail(&msg, STATUS_FAILED, "the cluster is not healthy: %s",
                                      s->health.why),
                          msg.text);
}

/* ---- Options ---- */

static struct status hosts_read(struct up *u, struct errmsg *msg)
{
    const struct options *o = &u->cli->options;
    const struct {
        const char *option, *text;
    } lists[HOST_ROLES] = {[HOST_SCHEDULER] = {"--schedulers", o->scheduler_hosts},
                           [HOST_AGENT] = {"--agents", o->agent_hosts},
                           [HOST_WEB] = {"--web", o->web_hosts}};
    for (size_t role = 0; role < HOST_ROLES; role++) {
        struct status s =
            remote_hosts_parse(&u->hosts, lists[role].text, ROLE_BIT(role), o->user, msg);
        TRY(status_prefix(msg, s, "%s", lists[role].option));
        if (role == HOST_SCHEDULER && u->hosts.count > CONFIG_SCHEDULERS_MAX) {
            return status_fail(msg, STATUS_INVALID, "--schedulers: at most %d",
                               CONFIG_SCHEDULERS_MAX);
        }
    }
    if (u->hosts.count == 0) {
        return status_fail(msg, STATUS_INVALID, "give hosts with --schedulers, --agents or --web");
    }
    TRY(status_prefix(msg, remote_hosts_parse(&u->addresses, o->advertise, 0, NULL, msg),
                      "--advertise"));
    for (size_t i = 0; i < u->addresses.count; i++) {
        if (remote_hosts_find(&u->hosts, u->addresses.items[i]->name) == NULL) {
            return status_fail(msg, STATUS_INVALID,
                               "--advertise: no listed host is named %s; write NAME=ADDRESS",
                               u->addresses.items[i]->name);
        }
    }
    return status_ok();
}

static struct status options_read(struct up *u, struct errmsg *msg)
{
    const struct passwd *login = getpwuid(getuid());
    const char *root = u->cli->options.root;
    struct name cluster;
    root = root != NULL ? root : login != NULL ? login->pw_name : "";
    TRY(name_parse("cluster name", u->known.cluster, strlen(u->known.cluster), &cluster, msg));
    TRY(name_parse("--root", root, strlen(root), &u->root, msg));
    TRY(host_config_check_faults(u->cli->options.allow_faults, msg));
    TRY(hosts_read(u, msg));
    if (access(u->known.recovery_path, F_OK) == 0) {
        TRY(recovery_file_read(u->known.recovery_path, &u->recovery, msg));
        if (strcmp(u->recovery.cluster.text, cluster.text) != 0) {
            return status_fail(msg, STATUS_INVALID, "%.200s is the recovery file of cluster %s",
                               u->known.recovery_path, u->recovery.cluster.text);
        }
        u->known.recovery_ca = host_facts_ca(u->recovery.ca_cert, strlen(u->recovery.ca_cert));
    }
    return contexts_load(&u->cli->contexts, msg);
}

/* ---- The plan ---- */

static int context_look(struct up *u, struct survey *s)
{
    const struct context *context = NULL;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (!status_is_ok(context_find(u->cli->contexts, u->known.cluster, &context, NULL))) {
        return CLI_DONE;
    }
    struct status st = cluster_view_ca(u->cli, &u->known.context_ca, &msg);
    if (!status_is_ok(st)) {
        return cli_fail(status_prefix(&msg, st, "context %s", u->known.cluster), msg.text);
    }
    if (!cluster_view_open(&u->view, u->cli, &code)) {
        return code;
    }
    if (strcmp(client_cluster(u->view.link.client), u->known.cluster) != 0) {
        return cli_usage("the context %s belongs to cluster %s", u->known.cluster,
                         client_cluster(u->view.link.client));
    }
    return survey_take(u, s, HEALTH_DEGRADED, LEADER_MS);
}

static struct status recovery_path_check(const struct up *u, struct errmsg *msg)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s", u->known.recovery_path);
    if (u->plan.start != UP_EXISTS && u->known.recovery_ca == 0 &&
        access(dirname(path), W_OK) != 0) {
        return status_fail(msg, STATUS_INVALID, "cannot write the recovery file %.200s: %s",
                           u->known.recovery_path, strerror(errno));
    }
    return status_ok();
}

/* Prints what is wrong with each host. */
static bool hosts_plan(struct up *u)
{
    bool good = true;
    for (size_t i = 0; i < u->hosts.count; i++) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        struct errmsg msg = {.text = ""};
        if (!status_is_ok(up_plan_host(h, &u->plan, &u->known, &u->packages, &msg))) {
            rolling_say(h->name, "%s", msg.text);
            good = false;
        }
    }
    return good;
}

static bool setup_plan(struct up *u)
{
    return host_setup_examine(&u->wishes, &u->hosts) &&
           host_setup_plan(&u->wishes, &u->hosts, u->known.members);
}

static int plan_make(struct up *u)
{
    struct errmsg msg = {.text = ""};
    rolling_say(u->known.cluster, "checking %zu host%s", u->hosts.count,
                u->hosts.count == 1 ? "" : "s");
    bool good = up_steps_examine(u);
    struct status s = good ? up_plan_merge(&u->hosts, &msg) : status_ok();
    if (good && status_is_ok(s)) {
        s = up_plan_start(&u->hosts, &u->known, &u->plan, &msg);
        s = status_is_ok(s) ? recovery_path_check(u, &msg) : s;
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    return good && hosts_plan(u) && setup_plan(u)
               ? CLI_DONE
               : cli_fail(status_of(STATUS_FAILED), "no host was changed");
}

/* ---- The context ---- */

static struct status context_join(struct up *u, struct errmsg *msg)
{
    AUTO_CLOSE int token = -1;
    TRY(child_input(bytes_of(u->token.data, u->token.size), &token, msg));
    struct child c = {.pid = 0};
    struct status s = cluster_view_command(
        u->cli, &c, (const char *[]){"join", "--token-file", "-", "--name", u->root.text, NULL},
        token, msg);
    child_close(&c);
    TRY(status_prefix(msg, s, "this machine cannot join as user %s", u->root.text));
    rolling_say(u->known.cluster, "context written for user %s", u->root.text);
    return contexts_load(&u->cli->contexts, msg);
}

/* Gives the context the addresses of all members. */
static struct status context_update(struct up *u, struct errmsg *msg)
{
    const struct context *found = NULL;
    char *addresses[CONFIG_SCHEDULERS_MAX];
    TRY(contexts_load(&u->cli->contexts, msg));
    TRY(context_find(u->cli->contexts, u->known.cluster, &found, msg));
    struct context context = *found;
    context.schedulers = addresses;
    context.schedulers_count = 0;
    for (size_t i = 0; i < u->known.members->rows_count && i < CONFIG_SCHEDULERS_MAX; i++) {
        addresses[context.schedulers_count++] =
            (char *)(uintptr_t)record_value(&u->known.members->rows[i], "address");
    }
    TRY(context_put(u->cli->contexts, &context, false, msg));
    return contexts_save(u->cli->contexts, msg);
}

/* ---- The work ---- */

static int stopped(void)
{
    return cli_fail(status_of(STATUS_FAILED),
                    "stopped; fix the cause and repeat the command, which adds what is missing");
}

static int cluster_start(struct up *u, struct survey *s)
{
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    cluster_view_close(&u->view);
    if (!up_steps_init(u)) {
        return stopped();
    }
    struct status st = context_join(u, &msg);
    if (!status_is_ok(st)) {
        (void)cli_fail(st, msg.text);
        return stopped();
    }
    return cluster_view_open(&u->view, u->cli, &code) ? survey_require(u, s, HEALTH_DEGRADED)
                                                      : code;
}

static int schedulers_add(struct up *u, struct survey *s)
{
    struct errmsg msg = {.text = ""};
    if (!up_steps_join(u, HOST_SCHEDULER)) {
        return stopped();
    }
    /* Agents can be added while a scheduler is down. */
    int code = survey_require(
        u, s, u->cli->options.scheduler_hosts != NULL ? HEALTH_DATA_LOST : HEALTH_DEGRADED);
    if (code != CLI_DONE) {
        return code;
    }
    struct status st = context_update(u, &msg);
    st = status_is_ok(st) ? up_restore_run(u, &msg) : st;
    if (!status_is_ok(st)) {
        (void)cli_fail(st, msg.text);
        return stopped();
    }
    return survey_require(u, s, HEALTH_DEGRADED);
}

bool up_changes(const struct remote_host *h)
{
    return strncmp(h->action, "none", strlen("none")) != 0;
}

static bool changes_any(const struct up *u)
{
    bool any = false;
    for (size_t i = 0; i < u->hosts.count; i++) {
        any = any || up_changes(remote_host_of(u->hosts.items[i]));
    }
    return any;
}

/* New hosts have their files only now, and the schedulers may be others. */
static int hosts_set_up(struct up *u, struct survey *s)
{
    if (!changes_any(u)) {
        return CLI_DONE;
    }
    const int code = survey_require(u, s, HEALTH_DEGRADED);
    if (code != CLI_DONE) {
        return code;
    }
    for (size_t i = 0; i < u->hosts.count; i++) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        h->action[h->setup.action_size] = '\0';
    }
    return up_steps_examine(u) && setup_plan(u) && host_setup_apply(&u->view, &u->hosts) == CLI_DONE
               ? CLI_DONE
               : stopped();
}

static void firewalls_tell(struct up *u)
{
    for (size_t i = 0; i < u->hosts.count; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        struct records node;
        if ((h->roles & ROLE_BIT(HOST_AGENT)) != 0 &&
            status_is_ok(
                cluster_view_ask(&u->view, "node", h->role_names[HOST_AGENT], &node, NULL)) &&
            node.rows_count > 0 && !record_is(node.rows, "egress_why", "")) {
            rolling_say(h->name, "warning: %s", record_value(node.rows, "egress_why"));
        }
    }
}

/* "healthy" judges only the schedulers. */
static void alerts_tell(struct up *u)
{
    struct records alerts;
    if (status_is_ok(cluster_view_ask(&u->view, "alerts", "", &alerts, NULL)) &&
        alerts.rows_count > 0) {
        rolling_say(u->known.cluster, "alerts: %zu, such as %s; see skep alerts", alerts.rows_count,
                    record_value(alerts.rows, "alert"));
    }
}

static int cluster_test(struct up *u, struct survey *s)
{
    struct errmsg msg = {.text = ""};
    int code = survey_require(u, s, HEALTH_DEGRADED);
    if (code != CLI_DONE) {
        return code;
    }
    struct status st = status_ok();
    if (records_find(&s->nodes, "state", "ready") == NULL) {
        rolling_say(u->known.cluster, "no test call, because no node is ready");
    } else if (u->cli->options.no_test == 0 && (u->tests_always || changes_any(u))) {
        st = test_call_run(&u->view, NULL, false, &msg);
    }
    if (!status_is_ok(st)) {
        return cli_fail(st, msg.text);
    }
    rolling_say(u->known.cluster, "%s: %s", health_name(s->health.state), s->health.why);
    alerts_tell(u);
    firewalls_tell(u);
    return CLI_DONE;
}

int up_run(struct up *u)
{
    struct survey *s = &u->survey;
    if (!up_steps_prepare(u)) {
        return stopped();
    }
    int code = u->plan.start == UP_EXISTS ? CLI_DONE : cluster_start(u, s);
    /* Only now can the hosts' names be compared with those that the cluster has. */
    if (code == CLI_DONE && u->plan.start == UP_RECONNECT && !(hosts_plan(u) && setup_plan(u))) {
        return stopped();
    }
    code = code == CLI_DONE ? schedulers_add(u, s) : code;
    if (code == CLI_DONE && !(up_steps_join(u, HOST_AGENT) && up_steps_join(u, HOST_WEB))) {
        return stopped();
    }
    code = code == CLI_DONE ? hosts_set_up(u, s) : code;
    return code == CLI_DONE ? cluster_test(u, s) : code;
}

int up_look(struct up *u)
{
    struct errmsg msg = {.text = ""};
    const int code = context_look(u, &u->survey);
    if (code != CLI_DONE) {
        return code;
    }
    const struct status s = up_restore_check(u, &msg);
    return status_is_ok(s) ? plan_make(u) : cli_fail(s, msg.text);
}

int up_open(struct up *u, struct cli *cli, const char *cluster)
{
    struct options *o = &cli->options;
    struct errmsg msg = {.text = ""};
    *u = (struct up){.cli = cli,
                     .wishes.allow_faults = o->allow_faults,
                     .known = {.cluster = cluster,
                               .recovery_path = o->recovery_file,
                               .build_tools = o->no_build_tools == 0,
                               .restore = o->restore_from != NULL}};
    if (o->context != NULL && strcmp(o->context, cluster) != 0) {
        return cli_usage(
            "--context: hosts are installed in the context that has the cluster's name");
    }
    (void)unsetenv(GATEWAY_URL_VARIABLE); /* also for the commands that this one starts */
    o->context = (char *)(uintptr_t)cluster;
    (void)snprintf(u->default_recovery_path, sizeof u->default_recovery_path, "%.63s.recovery",
                   cluster);
    u->known.recovery_path = o->recovery_file != NULL ? o->recovery_file : u->default_recovery_path;
    struct status s = options_read(u, &msg);
    s = status_is_ok(s) ? package_set_open(&u->packages, o, &msg) : s;
    u->has_packages = status_is_ok(s);
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}

void up_close(struct up *u)
{
    if (u->has_packages) {
        package_set_close(&u->packages);
    }
    survey_close(&u->survey);
    secret_close(&u->token);
    secret_close(&u->cluster_key);
    recovery_file_close(&u->recovery);
    remote_hosts_close(&u->hosts);
    remote_hosts_close(&u->addresses);
    cluster_view_close(&u->view);
}
