/* skep cluster up: makes a cluster of hosts that ssh reaches, or adds to it what it lacks. What is
 * done is read from the hosts and the cluster, so the command can be repeated at any point. */
#include "cli/client/health.h"
#include "cli/host/host_config.h"
#include "cli/remote/test_call.h"
#include "cli/remote/up_restore.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <string.h>

enum { LEADER_MS = 10000, HEALTHY_MS = 2 * 60 * 1000, AGAIN_MS = 250 };

/* The cluster's last answers, which up_known points into. */
struct survey {
    struct health health;
    struct records nodes;
    struct arena arena;
};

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
    return good && hosts_plan(u) ? CLI_DONE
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
    } else if (u->cli->options.no_test == 0) {
        st = test_call_run(&u->view, NULL, &msg);
    }
    if (!status_is_ok(st)) {
        return cli_fail(st, msg.text);
    }
    rolling_say(u->known.cluster, "%s: %s", health_name(s->health.state), s->health.why);
    return remote_hosts_print(&u->hosts, u->cli->json);
}

static int plan_run(struct up *u, struct survey *s)
{
    if (!up_steps_prepare(u)) {
        return stopped();
    }
    int code = u->plan.start == UP_EXISTS ? CLI_DONE : cluster_start(u, s);
    /* Only now can the hosts' names be compared with those that the cluster has. */
    if (code == CLI_DONE && u->plan.start == UP_RECONNECT && !hosts_plan(u)) {
        return stopped();
    }
    code = code == CLI_DONE ? schedulers_add(u, s) : code;
    if (code == CLI_DONE && !(up_steps_join(u, HOST_AGENT) && up_steps_join(u, HOST_WEB))) {
        return stopped();
    }
    return code == CLI_DONE ? cluster_test(u, s) : code;
}

static int up_run(struct up *u)
{
    struct survey s = {.nodes = {.rows_count = 0}};
    struct errmsg msg = {.text = ""};
    int code = context_look(u, &s);
    if (code == CLI_DONE) {
        struct status st = up_restore_check(u, &msg);
        code = status_is_ok(st) ? plan_make(u) : cli_fail(st, msg.text);
    }
    if (code == CLI_DONE) {
        code = u->cli->options.plan != 0 ? remote_hosts_print(&u->hosts, u->cli->json)
                                         : plan_run(u, &s);
    }
    survey_close(&s);
    return code;
}

int verb_cluster_up(struct cli *cli)
{
    struct options *o = &cli->options;
    char default_path[NAME_BYTES_MAX + 16];
    (void)snprintf(default_path, sizeof default_path, "%.63s.recovery", cli->args[0]);
    o->context = cli->args[0];
    struct up u = {
        .cli = cli,
        .known = {.cluster = cli->args[0],
                  .recovery_path = o->recovery_file != NULL ? o->recovery_file : default_path,
                  .restore = o->restore_from != NULL}};
    struct errmsg msg = {.text = ""};
    struct status s = options_read(&u, &msg);
    s = status_is_ok(s) ? package_set_open(&u.packages, o->packages, &msg) : s;
    int code = status_is_ok(s) ? up_run(&u) : cli_fail(s, msg.text);
    if (status_is_ok(s)) {
        package_set_close(&u.packages);
    }
    secret_close(&u.token);
    secret_close(&u.cluster_key);
    recovery_file_close(&u.recovery);
    remote_hosts_close(&u.hosts);
    remote_hosts_close(&u.addresses);
    cluster_view_close(&u.view);
    return code;
}
