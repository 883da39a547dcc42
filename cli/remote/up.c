#include "cli/remote/up.h"

#include "cli/client/health.h"
#include "cli/common/gateway_settings.h"
#include "cli/common/single_points.h"
#include "cli/host/host_config.h"
#include "cli/remote/exercise_timers.h"
#include "cli/remote/test_call.h"
#include "cli/remote/this_machine.h"
#include "cli/remote/up_address.h"
#include "cli/remote/up_names.h"
#include "cli/remote/up_removal.h"
#include "cli/remote/up_restore.h"
#include "cli/remote/up_storage.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

enum { LEADER_MS = 10000, HEALTHY_MS = 2 * 60 * 1000, AGAIN_MS = 250 };

static void survey_close(struct up_survey *s)
{
    health_close(&s->health);
    arena_close(&s->arena);
    arena_close(&s->revoked_arena);
    *s = (struct up_survey){.nodes = {.rows_count = 0}};
}

static void staying_find(const struct up *u, struct up_survey *s)
{
    const struct records *all = &s->health.rows;
    s->staying.rows = mem_must(arena_zalloc(&s->arena, all->rows_count + 1, sizeof *all->rows));
    for (size_t i = 0; i < all->rows_count; i++) {
        if (remote_hosts_find(&u->removed, record_value(&all->rows[i], "name")) == nullptr) {
            s->staying.rows[s->staying.rows_count++] = all->rows[i];
        }
    }
}

/* Waits until the cluster is at least in that state; known.members is NULL if it never is. */
static int survey_take(struct up *u, struct up_survey *s, enum health_state wanted,
                       uint64_t wait_ms)
{
    int code = CLI_DONE;
    u->known.members = u->known.nodes = u->known.revoked = nullptr;
    for (uint64_t until_ms = rolling_now_ms() + wait_ms;;
         client_pause(u->view.link.client, AGAIN_MS)) {
        survey_close(s);
        health_ask(&s->health, u->view.link.client, HEALTH_ASK_MS, 0);
        if (s->health.state >= wanted || rolling_now_ms() >= until_ms) {
            break;
        }
    }
    if (s->health.state >= wanted && cluster_view_nodes(&u->view, &s->arena, &s->nodes, &code) &&
        cli_records(u->cli, u->view.link.client, "revoked", "", &s->revoked_arena, &s->revoked,
                    &code)) {
        u->known.members = &s->health.rows;
        u->known.nodes = &s->nodes;
        u->known.revoked = &s->revoked;
        staying_find(u, s);
    }
    return code;
}

static int survey_require(struct up *u, struct up_survey *s, enum health_state wanted)
{
    struct errmsg msg;
    int code = survey_take(u, s, wanted, HEALTHY_MS);
    return code != CLI_DONE || u->known.members != nullptr
               ? code
               : cli_fail(status_fail(&msg, STATUS_FAILED, "the cluster is not healthy: %s",
                                      s->health.why),
                          msg.text);
}

/* ---- Options ---- */

/* The gateway's name is what colleagues type, so it is an address unless --advertise gives a name:
 * other machines seldom resolve a host name. */
static struct status this_machine_add(struct up *u, struct errmsg *msg)
{
    const char *given = u->cli->options.advertise;
    char name[NAME_BYTES_MAX + 1];
    struct name gateway = {.text = ""};
    host_short_name(name);
    this_machine_claim();
    u->is_hostless = true;
    const bool is_valid =
        status_is_ok(name_parse("name", name, strlen(name), &(struct name){.text = ""}, nullptr));
    TRY(given != nullptr ? name_parse("--advertise", given, strlen(given), &gateway, msg)
                         : status_ok());
    TRY(remote_hosts_add(&u->hosts, is_valid ? name : THIS_MACHINE, THIS_MACHINE, nullptr, msg));
    struct remote_host *h = remote_host_of(u->hosts.items[0]);
    h->roles = ROLE_BIT(HOST_ROLES) - 1;
    memcpy(h->role_names[HOST_SCHEDULER], h->name, sizeof h->name);
    memcpy(h->role_names[HOST_AGENT], h->name, sizeof h->name);
    memcpy(h->role_names[HOST_WEB], gateway.text, sizeof gateway.text);
    return status_ok();
}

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
    }
    if (u->hosts.count == 0) {
        return this_machine_add(u, msg);
    }
    TRY(status_prefix(msg, remote_hosts_parse(&u->addresses, o->advertise, 0, nullptr, msg),
                      "--advertise"));
    for (size_t i = 0; i < u->addresses.count; i++) {
        if (remote_hosts_find(&u->hosts, u->addresses.items[i]->name) == nullptr) {
            return status_fail(msg, STATUS_INVALID,
                               "--advertise: no listed host is named %s; write NAME=ADDRESS",
                               u->addresses.items[i]->name);
        }
    }
    return status_ok();
}

void up_remove(struct up *u, const char *name)
{
    for (size_t i = 0; i < u->hosts.count; i++) {
        if (strcmp(u->hosts.items[i]->name, name) == 0) {
            remote_hosts_move(&u->hosts, i, &u->removed);
            return;
        }
    }
}

static bool is_readmitted(const struct up *u, const struct remote_host *h)
{
    return remote_hosts_find(&u->readmitted, h->name) != nullptr;
}

static struct status hosts_check(struct up *u, struct errmsg *msg)
{
    size_t schedulers = 0;
    for (size_t i = 0; i < u->hosts.count; i++) {
        schedulers += (remote_host_of(u->hosts.items[i])->roles & ROLE_BIT(HOST_SCHEDULER)) != 0;
    }
    if (schedulers > CONFIG_SCHEDULERS_MAX) {
        return status_fail(msg, STATUS_INVALID, "--schedulers: at most %d", CONFIG_SCHEDULERS_MAX);
    }
    TRY(status_prefix(msg,
                      remote_hosts_parse(&u->readmitted, u->cli->options.node, 0, nullptr, msg),
                      "--readmit"));
    for (size_t i = 0; i < u->readmitted.count; i++) {
        if (remote_hosts_find(&u->hosts, u->readmitted.items[i]->name) == nullptr) {
            return status_fail(msg, STATUS_INVALID, "--readmit: no listed host is named %s",
                               u->readmitted.items[i]->name);
        }
    }
    return status_ok();
}

static struct status options_read(struct up *u, struct errmsg *msg)
{
    const struct passwd *login = getpwuid(getuid());
    const char *root = u->cli->options.root;
    struct name cluster;
    root = root != nullptr ? root : login != nullptr ? login->pw_name : "";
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

/* A new context is for the same user, unless --root names another. */
static void context_identify(struct up *u, const struct context *context)
{
    char *pem = nullptr;
    struct identity id;
    u->known.context = context;
    if (context->cert != nullptr && status_is_ok(pki_read(context->cert, false, &pem, nullptr)) &&
        status_is_ok(pki_identity_of(pem, &id, nullptr))) {
        u->known.context_expired = id.not_after_s < (int64_t)time(nullptr);
        u->root = u->cli->options.root == nullptr && !u->known.restore ? id.name : u->root;
    }
    mem_free(pem);
}

static int context_look(struct up *u, struct up_survey *s)
{
    const struct context *context = nullptr;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (!status_is_ok(context_find(u->cli->contexts, u->known.cluster, &context, nullptr))) {
        return CLI_DONE;
    }
    struct status st = cluster_view_ca(u->cli, &u->known.context_ca, &msg);
    if (!status_is_ok(st)) {
        return cli_fail(status_prefix(&msg, st, "context %s", u->known.cluster), msg.text);
    }
    context_identify(u, context);
    if (u->known.context_expired || !cluster_view_open(&u->view, u->cli, &code)) {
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
    u->wishes.former = (const char *)u->former.data;
    u->wishes.revoked = u->known.revoked;
    return host_setup_examine(&u->wishes, &u->hosts) &&
           host_setup_plan(&u->wishes, &u->hosts,
                           u->known.members != nullptr ? &u->survey.staying : nullptr);
}

/* Takes from a host the roles that an operator has ended, and with them all that it would join. */
static void host_bar(struct up *u, struct remote_host *h)
{
    const char *why = nullptr;
    size_t first = 0;
    unsigned roles = 0;
    for (size_t role = HOST_ROLES; role-- > 0;) {
        const char *bar =
            (h->roles & ROLE_BIT(role)) != 0 ? up_plan_bar(h, role, &u->known) : nullptr;
        if (bar != nullptr && is_readmitted(u, h)) {
            h->readmits |= ROLE_BIT(role);
        } else if (bar != nullptr) {
            why = bar;
            first = role;
            roles |= ROLE_BIT(role);
        }
    }
    if (why == nullptr ||
        !status_is_ok(remote_hosts_add(&u->skipped, h->name, h->destination, nullptr, nullptr))) {
        return;
    }
    struct remote_host *skipped = remote_host_of(u->skipped.items[u->skipped.count - 1]);
    skipped->roles = roles | up_plan_roles(h, &u->known);
    skipped->is_barred = true;
    memcpy(skipped->role_names, h->role_names, sizeof h->role_names);
    h->roles &= ~skipped->roles;
    h->moves = 0;
    remote_host_add_action(skipped, "skipped: its %s %s; --readmit %s lets it join again",
                           host_roles[first].name, why, h->name);
    rolling_say(h->name, "%s", skipped->action);
}

static void former_add(struct up *u, const char *name)
{
    const struct record *member = records_find(u->known.members, "name", name);
    if (member != nullptr) {
        (void)mem_must(status_is_ok(buffer_printf(&u->former, "\n%s\n%c",
                                                  record_value(member, "address"), '\0'))
                           ? u
                           : nullptr);
        u->former.size--;
    }
}

/* A machine that has only some roles in a larger cluster gets no others. */
static void hostless_limit(struct up *u)
{
    struct remote_host *h = remote_host_of(u->hosts.items[0]);
    const size_t own_nodes = h->facts.roles[HOST_AGENT].name[0] != '\0';
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if (h->facts.roles[role].name[0] == '\0' &&
            (u->known.members->rows_count > 1 || u->known.nodes->rows_count > own_nodes)) {
            h->roles &= ~ROLE_BIT(role);
        }
    }
}

/* The part of the plan that needs the cluster's answers. */
static struct status cluster_consult(struct up *u, struct errmsg *msg)
{
    if (u->is_hostless) {
        hostless_limit(u);
    }
    for (size_t i = u->hosts.count; i-- > 0;) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        former_add(u, h->facts.roles[HOST_SCHEDULER].name);
        host_bar(u, h);
        if (h->roles == 0 && h != u->plan.first) {
            remote_hosts_remove(&u->hosts, i);
        }
    }
    for (size_t i = 0; i < u->removed.count; i++) {
        former_add(u, u->removed.items[i]->name);
    }
    return up_removal_plan(u, msg);
}

/* A forgotten option or ending must not turn a workstation into a host. */
static struct status hostless_check(const struct up *u, struct errmsg *msg)
{
    const struct host_facts *f = &remote_host_of(u->hosts.items[0])->facts;
    static const char *const endings[] = {".yaml", ".yml", ""};
    if (f->roles[HOST_SCHEDULER].name[0] != '\0') {
        return status_ok();
    }
    if (u->known.members != nullptr) {
        return status_fail(
            msg, STATUS_INVALID,
            "cluster %s runs elsewhere; give hosts with --schedulers, --agents or --web",
            u->known.cluster);
    }
    for (size_t i = 0; i < countof(endings) && !u->known.restore; i++) {
        char file[NAME_BYTES_MAX + 8];
        struct stat found;
        (void)snprintf(file, sizeof file, "%.63s%s", u->known.cluster, endings[i]);
        if (stat(file, &found) == 0 && S_ISREG(found.st_mode)) {
            return status_fail(msg, STATUS_INVALID,
                               "this would install %s on this machine; to apply the file, run skep "
                               "cluster up %s%s, or else move the file away",
                               u->known.cluster, endings[i][0] == '\0' ? "./" : "", file);
        }
    }
    if (strchr(u->known.cluster, '.') != nullptr && !u->known.restore) {
        return status_fail(msg, STATUS_INVALID,
                           "%s looks like a mistyped file name; to install a cluster on this "
                           "machine, choose a name without a dot",
                           u->known.cluster);
    }
    return f->address[0] != '\0' ? status_ok()
                                 : status_fail(msg, STATUS_INVALID,
                                               "cannot tell this machine's address; give it with "
                                               "--schedulers, --agents and --web");
}

static struct status plan_begin(struct up *u, struct errmsg *msg)
{
    TRY(up_plan_start(&u->hosts, &u->known, &u->plan, msg));
    TRY(recovery_path_check(u, msg));
    return u->plan.start == UP_EXISTS ? cluster_consult(u, msg) : status_ok();
}

static int plan_make(struct up *u)
{
    struct errmsg msg = {.text = ""};
    rolling_say(u->known.cluster, "checking %zu host%s", u->hosts.count,
                u->hosts.count == 1 ? "" : "s");
    bool good = up_steps_examine(u);
    struct status s = good ? up_plan_merge(&u->hosts, &msg) : status_ok();
    s = good && status_is_ok(s) && u->is_hostless ? hostless_check(u, &msg) : s;
    good = good && status_is_ok(s) && up_address_choose(u);
    s = good ? plan_begin(u, &msg) : s;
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
        u->cli, &c, (const char *[]){"join", "--token-file", "-", "--name", u->root.text, nullptr},
        token, msg);
    child_close(&c);
    TRY(status_prefix(msg, s, "this machine cannot join as user %s", u->root.text));
    rolling_say(u->known.cluster, "context written for user %s", u->root.text);
    return contexts_load(&u->cli->contexts, msg);
}

/* Gives the context the addresses of the members that stay. */
static struct status context_update(struct up *u, struct errmsg *msg)
{
    const struct context *found = nullptr;
    char *addresses[CONFIG_SCHEDULERS_MAX];
    TRY(contexts_load(&u->cli->contexts, msg));
    TRY(context_find(u->cli->contexts, u->known.cluster, &found, msg));
    struct context context = *found;
    context.schedulers = addresses;
    context.schedulers_count = 0;
    for (size_t i = 0; i < u->survey.staying.rows_count && i < CONFIG_SCHEDULERS_MAX; i++) {
        addresses[context.schedulers_count++] =
            (char *)(uintptr_t)record_value(&u->survey.staying.rows[i], "address");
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

static int cluster_start(struct up *u, struct up_survey *s)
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
    u->known.context_ca = u->plan.ca != 0 ? u->plan.ca : u->known.context_ca;
    return cluster_view_open(&u->view, u->cli, &code) ? survey_require(u, s, HEALTH_DEGRADED)
                                                      : code;
}

/* A scheduler whose new address the cluster does not list yet; NULL: there is none. */
static const struct remote_host *mover_find(const struct up *u)
{
    for (size_t i = 0; i < u->hosts.count; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        char address[UP_ADDRESS_BYTES];
        if ((h->moves & h->roles & ROLE_BIT(HOST_SCHEDULER)) != 0 &&
            up_address_format(h, HOST_SCHEDULER, address) &&
            records_find(u->known.members, "address", address) == nullptr) {
            return h;
        }
    }
    return nullptr;
}

/* The context, the gateways and the join tokens take their addresses from the cluster. */
static int moves_await(struct up *u, struct up_survey *s, enum health_state wanted)
{
    int code = survey_require(u, s, wanted);
    for (const uint64_t until_ms = rolling_now_ms() + HEALTHY_MS;
         code == CLI_DONE && mover_find(u) != nullptr;) {
        if (rolling_now_ms() >= until_ms) {
            rolling_say(mover_find(u)->name,
                        "the cluster still lists its former address; see skep cluster status");
            return stopped();
        }
        client_pause(u->view.link.client, AGAIN_MS);
        code = survey_require(u, s, wanted);
    }
    return code;
}

static int schedulers_add(struct up *u, struct up_survey *s)
{
    struct errmsg msg = {.text = ""};
    if (!up_steps_join(u, HOST_SCHEDULER)) {
        return stopped();
    }
    /* Agents can be added while a scheduler is down. */
    int code = moves_await(
        u, s, u->cli->options.scheduler_hosts != nullptr ? HEALTH_DATA_LOST : HEALTH_DEGRADED);
    if (code != CLI_DONE) {
        return code;
    }
    struct status st = context_update(u, &msg);
    /* The connection must outlast the removal of all schedulers that it knew. */
    if (status_is_ok(st) && u->removed.count > 0) {
        cluster_view_close(&u->view);
        if (!cluster_view_open(&u->view, u->cli, &code)) {
            return code;
        }
    }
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
static int hosts_set_up(struct up *u, struct up_survey *s)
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
                cluster_view_ask(&u->view, "node", h->role_names[HOST_AGENT], &node, nullptr)) &&
            node.rows_count > 0 && !record_is(node.rows, "egress_why", "")) {
            rolling_say(h->name, "warning: %s", record_value(node.rows, "egress_why"));
        }
    }
}

/* "healthy" does not judge the nodes. */
static void alerts_tell(struct up *u)
{
    struct records alerts;
    if (status_is_ok(cluster_view_ask(&u->view, "alerts", "", &alerts, nullptr)) &&
        alerts.rows_count > 0) {
        rolling_say(u->known.cluster, "alerts: %zu, such as %s; see skep alerts", alerts.rows_count,
                    record_value(alerts.rows, "alert"));
    }
}

static int cluster_test(struct up *u, struct up_survey *s)
{
    struct errmsg msg = {.text = ""};
    int code = survey_require(u, s, HEALTH_DEGRADED);
    if (code != CLI_DONE) {
        return code;
    }
    struct status st = status_ok();
    if (records_find(&s->nodes, "state", "ready") == nullptr) {
        rolling_say(u->known.cluster, "no test call, because no node is ready");
    } else if (u->cli->options.no_test == 0 && (u->tests_always || changes_any(u))) {
        st = test_call_run(&u->view, nullptr, false, &msg);
    }
    if (!status_is_ok(st)) {
        return cli_fail(st, msg.text);
    }
    up_storage_volumes(u);
    /* This run may have restarted a gateway, or the leader. */
    for (const uint64_t until_ms = rolling_now_ms() + LEADER_MS;
         strstr(record_value(s->health.rows.rows, "gateways"), "=away") != nullptr &&
         rolling_now_ms() < until_ms;) {
        client_pause(u->view.link.client, AGAIN_MS);
        if ((code = survey_require(u, s, HEALTH_DEGRADED)) != CLI_DONE) {
            return code;
        }
    }
    up_names_tell(u);
    health_judge_gateways(&s->health);
    rolling_say(u->known.cluster, "%s: %s", health_name(s->health.state), s->health.why);
    alerts_tell(u);
    firewalls_tell(u);
    return CLI_DONE;
}

int up_run(struct up *u)
{
    struct up_survey *s = &u->survey;
    if (!up_steps_prepare(u)) {
        return stopped();
    }
    int code = u->plan.start == UP_EXISTS ? CLI_DONE : cluster_start(u, s);
    /* Only now can the hosts' names be compared with those that the cluster has. */
    if (code == CLI_DONE && u->plan.start == UP_RECONNECT) {
        struct errmsg msg = {.text = ""};
        const struct status st = cluster_consult(u, &msg);
        code = !status_is_ok(st)                ? cli_fail(st, msg.text)
               : hosts_plan(u) && setup_plan(u) ? CLI_DONE
                                                : stopped();
    }
    if (code == CLI_DONE) {
        up_names_remember(u);
        up_storage_follow(u);
    }
    if (code == CLI_DONE && !up_removal_run(u, true)) {
        return stopped();
    }
    code = code == CLI_DONE ? schedulers_add(u, s) : code;
    if (code == CLI_DONE) {
        up_names_certify(u);
    }
    if (code == CLI_DONE && !(up_steps_join(u, HOST_AGENT) && up_steps_join(u, HOST_WEB))) {
        return stopped();
    }
    code = code == CLI_DONE ? hosts_set_up(u, s) : code;
    if (code == CLI_DONE) {
        exercise_timers_tell(&u->view, &u->wishes);
    }
    if (code == CLI_DONE && !up_removal_run(u, false)) {
        return stopped();
    }
    return code == CLI_DONE ? cluster_test(u, s) : code;
}

bool up_is_one_machine(const struct up *u)
{
    const unsigned both = ROLE_BIT(HOST_SCHEDULER) | ROLE_BIT(HOST_AGENT);
    return u->hosts.count == 1 && u->skipped.count == 0 && u->removed.count == 0 &&
           (remote_host_of(u->hosts.items[0])->roles & both) == both &&
           u->known.members != nullptr && u->known.members->rows_count == 1 &&
           u->known.nodes->rows_count == 1;
}

bool up_misses(const struct up *u, const struct remote_host *h)
{
    return h->is_barred || u->plan.start == UP_BOOTSTRAP || u->known.nodes == nullptr ||
           ((h->roles & ROLE_BIT(HOST_AGENT)) != 0 &&
            records_find(u->known.nodes, "name", h->role_names[HOST_AGENT]) == nullptr);
}

int up_finish(const struct up *u)
{
    int code = CLI_DONE;
    (void)fflush(stdout);
    for (size_t i = 0; i < u->skipped.count; i++) {
        const struct remote_host *h = remote_host_of(u->skipped.items[i]);
        if (up_misses(u, h)) {
            struct errmsg msg;
            code = cli_fail(status_fail(&msg, STATUS_FAILED,
                                        "all is done, except that %s was skipped", h->name),
                            msg.text);
        }
    }
    for (size_t i = 0; i < u->hosts.count && code == CLI_DONE; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        if (h->setup.web_port != 0) {
            char own[UP_URL_BYTES];
            (void)snprintf(own, sizeof own, "https://%s:%u", h->role_names[HOST_WEB],
                           h->setup.web_port);
            rolling_say(u->known.cluster, "the dashboard and the API are at %s",
                        u->is_hostless || u->url[0] == '\0' ? own : u->url);
            if (up_is_one_machine(u)) {
                rolling_say(u->known.cluster, "to give a colleague access, run skep invite NAME");
            }
            break;
        }
    }
    const struct records *members = u->known.members;
    if (members != nullptr && single_points_is_everything(members->rows)) {
        rolling_say(u->known.cluster, SINGLE_POINTS_ADVICE);
    } else if (u->view.link.client != nullptr) {
        single_points_print(stderr, u->view.link.client, u->known.cluster);
    }
    return code;
}

int up_look(struct up *u)
{
    struct errmsg msg = {.text = ""};
    const struct status listed = hosts_check(u, &msg);
    const int code =
        status_is_ok(listed) ? context_look(u, &u->survey) : cli_fail(listed, msg.text);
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
                               .restore = o->restore_from != nullptr}};
    if (o->context != nullptr && strcmp(o->context, cluster) != 0) {
        return cli_usage(
            "--context: hosts are installed in the context that has the cluster's name");
    }
    (void)unsetenv(GATEWAY_URL_VARIABLE); /* also for the commands that this one starts */
    o->context = (char *)(uintptr_t)cluster;
    (void)snprintf(u->default_recovery_path, sizeof u->default_recovery_path, "%.63s.recovery",
                   cluster);
    u->known.recovery_path =
        o->recovery_file != nullptr ? o->recovery_file : u->default_recovery_path;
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
    remote_hosts_close(&u->removed);
    remote_hosts_close(&u->skipped);
    remote_hosts_close(&u->readmitted);
    buffer_close(&u->former);
    cluster_view_close(&u->view);
}
