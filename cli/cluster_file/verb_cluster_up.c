/* skep cluster up: with a name, installs the hosts that the options list, or else this machine.
 * With a file, also makes the rest of the cluster as the file describes it. */
#include "cli/cluster_file/changes.h"
#include "cli/cluster_file/file_hosts.h"
#include "cli/cluster_file/file_labels.h"
#include "cli/cluster_file/reservation_order.h"
#include "cli/common/backup_source.h"
#include "cli/common/cluster_context.h"
#include "cli/common/gateway_settings.h"
#include "cli/remote/up.h"
#include "common/mem.h"
#include "scheduler/state/settings.h"

#include <string.h>

struct apply {
    struct cli *cli;
    struct cluster_file file;
    struct file_hosts hosts;
    struct up up;
    struct cluster_file_changes changes;
    struct live_entries live;
};

static int hosts_print(const struct up *u)
{
    struct remote_hosts all = {.count = u->hosts.count + u->skipped.count};
    all.items = mem_must(mem_zalloc(all.count + 1, sizeof(struct rolling_item *)));
    for (size_t i = 0; i < all.count; i++) {
        all.items[i] =
            i < u->hosts.count ? u->hosts.items[i] : u->skipped.items[i - u->hosts.count];
    }
    const int code = remote_hosts_print(&all, u->cli->json);
    mem_free(all.items);
    return code;
}

static int options_run(struct cli *cli)
{
    struct up u;
    if (cli->options.prune != 0 || cli->options.no_hosts != 0) {
        return cli_usage("--prune and --no-hosts need a cluster file, such as %.63s.yaml",
                         cli->args[0]);
    }
    int code = up_open(&u, cli, cli->args[0]);
    u.tests_always = true;
    code = code == CLI_DONE ? up_look(&u) : code;
    code = code == CLI_DONE && cli->options.plan == 0 ? up_run(&u) : code;
    code = code == CLI_DONE ? hosts_print(&u) : code;
    code = code == CLI_DONE && cli->options.plan == 0 ? up_finish(&u) : code;
    up_close(&u);
    return code;
}

/* ---- With a file ---- */

static char *given(const struct entry *e, const char *key)
{
    const struct entry_field *f = entry_field(e, key);
    return f != nullptr ? (char *)(uintptr_t)f->given : nullptr;
}

/* A restore finds its backup in the file's target, unless the options name another. */
static void options_fill(struct apply *a)
{
    struct options *o = &a->cli->options;
    const struct entry *backup = a->file.entries.of_kind[ENTRY_BACKUP];
    o->scheduler_hosts = (char *)(uintptr_t)a->hosts.lists[HOST_SCHEDULER];
    o->agent_hosts = (char *)(uintptr_t)a->hosts.lists[HOST_AGENT];
    o->web_hosts = (char *)(uintptr_t)a->hosts.lists[HOST_WEB];
    o->advertise = (char *)(uintptr_t)a->hosts.advertise;
    o->allow_faults = (char *)(uintptr_t)a->hosts.wishes.allow_faults;
    o->user = o->user != nullptr ? o->user : (char *)(uintptr_t)a->hosts.user;
    if (o->restore_from != nullptr && o->backups == nullptr && o->credentials == nullptr &&
        backup != nullptr) {
        o->backups = given(backup, "to");
        o->credentials = given(backup, "credentials");
        o->endpoint = given(backup, "endpoint");
        o->endpoint_ca = given(backup, "endpoint_ca");
        o->region = given(backup, "region");
        o->every = given(backup, "every");
        o->keep = given(backup, "keep");
        o->instance_role = given(backup, "instance_role") != nullptr &&
                           strcmp(given(backup, "instance_role"), "yes") == 0;
    }
}

static bool lists(const struct remote_hosts *hosts, size_t role, const char *name)
{
    for (size_t i = 0; i < hosts->count; i++) {
        const struct remote_host *h = remote_host_of(hosts->items[i]);
        if ((h->roles & ROLE_BIT(role)) != 0 && strcmp(h->role_names[role], name) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_marked(const struct remote_hosts *removed, const char *name)
{
    for (size_t i = 0; i < removed->count; i++) {
        const struct remote_host *h = remote_host_of(removed->items[i]);
        if (strcmp(h->name, name) == 0 || strcmp(h->removal.gateway, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Only a mark removes a host: a line may be missing by mistake, and a quorum may need the host. */
static int hosts_note(struct apply *a, bool exists)
{
    struct live_hosts live = {.names = {"", "", ""}};
    int code = CLI_DONE;
    for (size_t i = 0; i < a->up.hosts.count; i++) {
        const struct remote_host *h = remote_host_of(a->up.hosts.items[i]);
        if (up_changes(h)) {
            (void)changes_note(&a->changes, h->setup.action_size > 0 ? "add" : "change", "host",
                               h->name, h->action);
        }
    }
    for (size_t i = 0; i < a->up.removed.count; i++) {
        const struct remote_host *h = remote_host_of(a->up.removed.items[i]);
        if (h->action[0] != '\0') {
            (void)changes_note(&a->changes, "remove", "host", h->name, h->action);
        }
    }
    for (size_t i = 0; i < a->up.skipped.count; i++) {
        const struct remote_host *h = remote_host_of(a->up.skipped.items[i]);
        changes_note(&a->changes, "keep", "host", h->name, h->action)->differs =
            up_misses(&a->up, h);
    }
    if (exists && !live_hosts_read(&live, &a->up.view, &a->file.entries, &code)) {
        return code;
    }
    for (size_t role = 0; role < HOST_ROLES; role++) {
        const bool is_covered = a->hosts.lists[role] != nullptr ||
                                yamlnode_child(yamlnode_child(a->file.doc->root, "hosts"),
                                               file_hosts_key(role)) != nullptr;
        for (char *rest = entries_text(&a->file.entries, "%s", live.names[role]);
             is_covered && rest != nullptr && rest[0] != '\0';) {
            const char *name = strsep(&rest, ",");
            if (!lists(&a->up.hosts, role, name) && !lists(&a->up.skipped, role, name) &&
                !is_marked(&a->up.removed, name)) {
                (void)changes_note(&a->changes, "keep", "host", name,
                                   entries_text(&a->file.entries,
                                                "its %s is not in the file; to remove the host, "
                                                "list it as {host: %s, remove: yes}",
                                                host_roles[role].name, name));
            }
        }
    }
    return CLI_DONE;
}

/* A node that has joined keeps its name, whatever the file calls its host. */
static struct status labels_plan(struct apply *a, bool exists, struct errmsg *msg)
{
    for (const struct file_host *k = a->hosts.own; k != nullptr; k = k->next) {
        const struct remote_host *h = remote_hosts_find(&a->up.hosts, k->name);
        const char *node = h != nullptr && h->role_names[HOST_AGENT][0] != '\0'
                               ? h->role_names[HOST_AGENT]
                               : k->name;
        TRY(k->labels != nullptr && !k->is_removed
                ? file_labels_compare(&a->changes, exists ? &a->up.view : nullptr, node, k->labels,
                                      msg)
                : status_ok());
    }
    return status_ok();
}

/* exists: the view has a client. */
static int plan_make(struct apply *a, bool with_hosts, bool exists)
{
    struct errmsg msg = {.text = ""};
    entries_close(&a->live.entries);
    a->changes.list = nullptr;
    int code = with_hosts ? hosts_note(a, exists) : CLI_DONE;
    if (!exists) {
        live_entries_of_new(&a->live, a->up.root.text);
    } else if (code != CLI_DONE || !live_entries_read(&a->live, &a->up.view, &a->file, &code)) {
        return code;
    }
    struct status s = labels_plan(a, exists, &msg);
    s = status_is_ok(s) ? changes_find(&a->changes, &a->live, &msg) : s;
    s = status_is_ok(s) ? reservation_order_apply(&a->changes, &a->live.entries, &msg) : s;
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}

/* The entries are compared before a host is changed, so that a mistake stops the run early, and
 * again afterwards. Of a cluster that is restored or reconnected, nothing is known the first
 * time. */
static int hosts_apply(struct apply *a)
{
    const struct options *o = &a->cli->options;
    options_fill(a);
    int code = up_open(&a->up, a->cli, a->file.cluster.text);
    a->up.wishes = a->hosts.wishes;
    a->up.wishes.prunes_timers = a->up.wishes.prunes_timers && a->changes.prune;
    a->up.keeps_gateway_names =
        entries_find(&a->file.entries, ENTRY_SETTING, GATEWAY_NAMES_SETTING) != nullptr;
    a->up.backups = given(a->file.entries.of_kind[ENTRY_BACKUP], "to");
    for (const struct file_host *k = a->hosts.own; k != nullptr && code == CLI_DONE; k = k->next) {
        memcpy(remote_hosts_find(&a->up.hosts, k->name)->setup.config, k->config, sizeof k->config);
        if (k->is_removed) {
            up_remove(&a->up, k->name);
        }
    }
    code = code == CLI_DONE ? up_look(&a->up) : code;
    const bool is_known = a->up.plan.start != UP_RECONNECT && o->restore_from == nullptr;
    code = code == CLI_DONE && (o->plan != 0 || is_known)
               ? plan_make(a, true, a->up.plan.start == UP_EXISTS)
               : code;
    if (code != CLI_DONE || o->plan != 0) {
        return code;
    }
    code = up_run(&a->up);
    return code == CLI_DONE ? plan_make(a, true, true) : code;
}

static int cluster_connect(struct apply *a)
{
    struct cli *cli = a->cli;
    const struct context *context = nullptr;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (cli->options.restore_from != nullptr || cli->options.node != nullptr) {
        return cli_usage("--restore and --readmit need the file's hosts");
    }
    if (cli->options.context == nullptr && !gateway_is_chosen(cli)) {
        struct status s = contexts_load(&cli->contexts, &msg);
        s = status_is_ok(s)
                ? context_of_cluster(cli->contexts, a->file.cluster.text, &context, &msg)
                : s;
        if (!status_is_ok(s)) {
            return cli_fail(s, msg.text);
        }
        cli->options.context = entries_text(&a->file.entries, "%s", context->name);
    }
    if (!cluster_view_open(&a->up.view, cli, &code) ||
        !cli_leader_find(a->up.view.link.client, CLIENT_REQUEST_MS, &code)) {
        return code;
    }
    const char *name = client_cluster(a->up.view.link.client);
    return strcmp(name, a->file.cluster.text) == 0
               ? plan_make(a, false, true)
               : cli_usage("%.200s describes cluster %s, but this is cluster %s", cli->args[0],
                           a->file.cluster.text, name);
}

/* The options point into the file by now, and the renewal after the command needs the context. */
static void options_restore(struct cli *cli, const struct options *before)
{
    static char context[NAME_BYTES_MAX + 1];
    (void)snprintf(context, sizeof context, "%s",
                   cli->options.context != nullptr ? cli->options.context : "");
    cli->options = *before;
    cli->options.context =
        before->context == nullptr && context[0] != '\0' ? context : before->context;
}

static int file_run(struct cli *cli)
{
    const struct options *o = &cli->options;
    const struct options given_options = *o;
    struct apply a = {.cli = cli};
    struct errmsg msg = {.text = ""};
    if (o->advertise != nullptr || o->allow_faults != nullptr ||
        (o->restore_from == nullptr && (o->backups != nullptr || backup_has_bucket_options(o)))) {
        return cli_usage(
            "with a cluster file, put --advertise, --allow-faults and --backups into the file");
    }
    a.changes = (struct cluster_file_changes){
        .file = &a.file, .prune = o->prune != 0, .only_plan = o->plan != 0};
    struct status s = cluster_file_open(&a.file, cli->args[0], &msg);
    s = status_is_ok(s) ? file_hosts_read(&a.hosts, &a.file, &msg) : s;
    int code = !status_is_ok(s)                      ? cli_fail(status_of(STATUS_INVALID), msg.text)
               : a.hosts.present && o->no_hosts == 0 ? hosts_apply(&a)
                                                     : cluster_connect(&a);
    if (code == CLI_DONE && o->plan == 0 &&
        !status_is_ok(s = changes_run(&a.changes, &a.up.view, &msg))) {
        code = cli_fail(s, msg.text);
        (void)fputs(
            "skep: stopped; fix the cause and repeat the command, which goes on from here\n",
            stderr);
    }
    code = code == CLI_DONE ? changes_print(&a.changes, cli->json) : code;
    code = code == CLI_DONE && o->plan == 0 ? up_finish(&a.up) : code;
    options_restore(cli, &given_options);
    entries_close(&a.live.entries);
    up_close(&a.up);
    cluster_file_close(&a.file);
    return code;
}

/* A cluster's name may end in .yaml too, but then the options list hosts. */
int verb_cluster_up(struct cli *cli)
{
    const struct options *o = &cli->options;
    const char *given = cli->args[0], *dot = strrchr(given, '.');
    const bool lists_hosts =
        o->scheduler_hosts != nullptr || o->agent_hosts != nullptr || o->web_hosts != nullptr;
    const bool is_file =
        strchr(given, '/') != nullptr || strcmp(given, "-") == 0 ||
        (dot != nullptr && (strcasecmp(dot, ".yaml") == 0 || strcasecmp(dot, ".yml") == 0));
    return is_file && !lists_hosts ? file_run(cli) : options_run(cli);
}
