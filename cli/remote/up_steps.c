#include "cli/remote/up_steps.h"

#include "cli/remote/build_tools.h"
#include "cli/remote/up_address.h"
#include "cli/remote/up_storage.h"
#include "common/mem.h"
#include "common/seal/wrap.h"

#include <jansson.h>
#include <string.h>
#include <time.h>

enum { HOST_COMMAND_MS = 20 * 60 * 1000 };

/* Secrets that a command wants as a file stay in memory, in a directory that only root reads. */
#define PRIVATE_DIRECTORY                                                                          \
    "set -e\n"                                                                                     \
    "dir=$(mktemp -d /run/skep-cluster.XXXXXX)\n"                                                  \
    "trap 'rm -rf \"$dir\"' EXIT\n"                                                                \
    "trap 'exit 1' HUP INT PIPE TERM\n"

/* A host is of use without images or with a broken GPU, so only its cell must work. The packages
 * may be of a release without --quick. */
static const char CHECK_SCRIPT[] = "skep host check -o json --role \"$1\" "
                                   "$(skep host check --help | grep -o -m 1 -e --quick)";

/* Standard input is the recovery file of a restore, or empty. Prints the result as one line of
 * JSON, and then the recovery file. */
static const char INIT_SCRIPT[] = HOST_LOCK PRIVATE_DIRECTORY
    "(umask 077 && cat >\"$dir/recovery\")\n"
    "[ -s \"$dir/recovery\" ] || rm \"$dir/recovery\"\n"
    "skep host init -o json --recovery-file \"$dir/recovery\" \"$@\" 9>&-\n"
    "cat \"$dir/recovery\"\n";

/* Standard input is the token on one line, and then the cluster key, if there is any. The first
 * argument may be "rename": a gateway takes another name only without a certificate. The second may
 * name a further file for the key. */
static const char JOIN_SCRIPT[] = HOST_LOCK PRIVATE_DIRECTORY
    "IFS= read -r token\n"
    "(umask 077 && cat >\"$dir/key\")\n"
    "[ \"$1\" != rename ] || rm -f /var/lib/skep/web/pki/cert.pem\n"
    "[ ! -s \"$dir/key\" ] || [ -z \"$2\" ] || [ -e \"$2\" ] ||\n"
    "    install -D -o skep -g skep -m 600 \"$dir/key\" \"$2\"\n"
    "shift 2\n"
    "[ ! -s \"$dir/key\" ] || set -- --cluster-key \"$dir/key\" \"$@\"\n"
    "skep host join --token-file - \"$@\" 9>&- <<END\n"
    "$token\n"
    "END\n";

/* Prints the key that scheduler.yaml names. Nothing can be read from a PKCS#11 token. */
static const char KEY_SCRIPT[] =
    "key=$(sed -n 's/^ *#.*//; s/ #.*//; s/.*cluster_key: "
    "*[\"'\\'']\\?\\([^\"'\\'',}]*\\).*/\\1/p' \\\n"
    "    /etc/skep/scheduler.yaml | sed 's/ *$//;q')\n"
    "case $key in\n"
    "file:*) cat \"${key#*:}\" ;;\n"
    "credential:*) cat \"/run/credentials/skep-scheduler.service/${key#*:}\" ;;\n"
    "esac\n";

static void append(struct buffer *b, const void *data, size_t size)
{
    (void)mem_must(size == 0 || status_is_ok(buffer_append(b, data, size)) ? b : nullptr);
}

static bool run_on(struct up *u, const struct rolling_step *steps,
                   struct rolling_item *const *items, size_t count, size_t batch)
{
    const struct rolling loop = {.steps = steps,
                                 .data = u,
                                 .client = u->view.link.client,
                                 .keep_going = batch > 1,
                                 .batch = batch};
    return rolling_run(&loop, items, count);
}

/* ---- Before the bootstrap ---- */

static enum step_result step_examine(void *data, struct rolling_item *item)
{
    const struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    const enum step_result result = remote_host_examine(h, u->packages.version);
    if (result != STEP_FAILED || item->child.code != SSH_UNREACHABLE) {
        return result;
    }
    if ((h->roles & ROLE_BIT(HOST_SCHEDULER)) == 0) {
        return STEP_SKIP_REST;
    }
    return u->known.members == nullptr
               ? result
               : step_because(item, result,
                              "%.300s; if it is dead, write {host: %s, remove: yes} in the cluster "
                              "file; --no-hosts applies the rest of a file",
                              item->why.text, h->name);
}

bool up_steps_examine(struct up *u)
{
    static const struct rolling_step steps[] = {{step_examine, REMOTE_EXAMINE_MS}, {nullptr, 0}};
    const bool good = run_on(u, steps, u->hosts.items, u->hosts.count, REMOTE_AT_ONCE);
    for (size_t i = 0; i < u->hosts.count;) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        if (h->item.state == ROLLING_SKIPPED) {
            (void)snprintf(h->action, sizeof h->action, "skipped: %.400s", h->item.why.text);
            remote_hosts_move(&u->hosts, i, &u->skipped);
        } else {
            i++;
        }
    }
    return good;
}

static enum step_result step_install(void *data, struct rolling_item *item)
{
    struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    unsigned bits = up_plan_packages(h, u->packages.version);
    return bits == 0 ? STEP_DONE : remote_host_install(h, &u->packages, bits);
}

/* Only a host without any role: the problems of a role that it has are for the join to repair. */
static enum step_result step_check(void *, struct rolling_item *item)
{
    struct remote_host *h = remote_host_of(item);
    char roles[ROLES_TEXT_BYTES];
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if (h->facts.roles[role].name[0] != '\0') {
            return STEP_DONE;
        }
    }
    remote_roles_format(h->roles, roles);
    enum step_result result =
        remote_host_run(h, CHECK_SCRIPT, (const char *[]){roles, nullptr}, bytes_of(nullptr, 0));
    if (result == STEP_FAILED) {
        json_t *report = json_loads(ssh_output(&item->child), JSON_DISABLE_EOF_CHECK, nullptr);
        const char *problem =
            json_string_value(json_array_get(json_object_get(report, "problems"), 0));
        if (problem != nullptr) {
            (void)step_because(item, result, "%s; see skep host check there", problem);
        }
        json_decref(report);
    }
    return result;
}

static enum step_result step_tools(void *data, struct rolling_item *item)
{
    struct remote_host *h = remote_host_of(item);
    return up_plan_adds_tools(h, &((struct up *)data)->known) ? build_tools_install(h) : STEP_DONE;
}

static enum step_result step_micromamba(void *, struct rolling_item *item)
{
    return build_tools_complete(remote_host_of(item));
}

static enum step_result step_backups(void *data, struct rolling_item *item)
{
    return up_storage_backups(data, remote_host_of(item));
}

bool up_steps_prepare(struct up *u)
{
    static const struct rolling_step steps[] = {
        {step_install, REMOTE_INSTALL_MS}, {step_check, HOST_COMMAND_MS},
        {step_tools, REMOTE_INSTALL_MS},   {step_micromamba, HOST_COMMAND_MS},
        {step_backups, HOST_COMMAND_MS},   {nullptr, 0}};
    return run_on(u, steps, u->hosts.items, u->hosts.count, REMOTE_AT_ONCE);
}

/* ---- The bootstrap ---- */

static struct status init_take(struct up *u, const char *output, struct errmsg *msg)
{
    size_t line = strcspn(output, "\n");
    json_t *result = json_loadb(output, line, 0, nullptr);
    const char *token = json_string_value(json_object_get(result, "token"));
    append(&u->token, token, token == nullptr ? 0 : strlen(token));
    json_decref(result);
    if (u->token.size == 0) {
        return status_fail(msg, STATUS_FAILED, "skep host init has printed no join token");
    }
    if (u->known.recovery_ca != 0) {
        return status_ok();
    }
    TRY(recovery_file_parse(bytes_of(output + line, strlen(output + line)), (int64_t)time(nullptr),
                            &u->recovery, msg));
    TRY(recovery_file_write(&u->recovery, u->known.recovery_path, msg));
    rolling_say(u->known.recovery_path, "saved; it has the CA's key and the cluster key, and a "
                                        "restore needs it: move it to a safe place");
    return status_ok();
}

static enum step_result step_init(void *data, struct rolling_item *item)
{
    struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    bool bootstrap = u->plan.start == UP_BOOTSTRAP, restore = bootstrap && u->known.restore;
    const char *args[12] = {"--cluster",  u->known.cluster, "--root",
                            u->root.text, "--name",         h->role_names[HOST_SCHEDULER]};
    size_t count = 6;
    char address[UP_ADDRESS_BYTES];
    if (up_address_format(h, HOST_SCHEDULER, address)) {
        args[count++] = "--address";
        args[count++] = address;
    }
    if (bootstrap && u->cli->options.allow_faults != nullptr) {
        args[count++] = "--allow-faults";
        args[count++] = u->cli->options.allow_faults;
    }
    args[count] = restore ? "--restore" : nullptr;
    struct buffer input = {};
    if (!item->started) {
        rolling_say(h->name, bootstrap ? "bootstrapping the cluster" : "asking for a join token");
        if (restore && !status_is_ok(input_read(u->known.recovery_path, RECOVERY_BYTES_MAX, &input,
                                                &item->why))) {
            return STEP_FAILED;
        }
    }
    enum step_result result =
        remote_host_run(h, INIT_SCRIPT, args, bytes_of(input.data, input.size));
    secret_close(&input);
    if (result == STEP_DONE) {
        h->facts.roles[HOST_SCHEDULER].active = true;
        return step_of(init_take(u, ssh_output(&item->child), &item->why));
    }
    return result;
}

bool up_steps_init(struct up *u)
{
    static const struct rolling_step steps[] = {{step_init, HOST_COMMAND_MS}, {nullptr, 0}};
    return run_on(u, steps, (struct rolling_item *[]){&u->plan.first->item}, 1, 1);
}

/* ---- Joins ---- */

static enum step_result step_key(void *data, struct rolling_item *item)
{
    struct up *u = data;
    enum step_result result = remote_host_run(remote_host_of(item), KEY_SCRIPT,
                                              (const char *[]){nullptr}, bytes_of(nullptr, 0));
    if (result == STEP_DONE) {
        append(&u->cluster_key, ssh_output(&item->child), strlen(ssh_output(&item->child)));
    }
    return result;
}

/* A running member's key is the one in use, also if that member is about to be removed. The
 * recovery file may be older, or in its safe. */
static bool key_fetch(struct up *u)
{
    static const struct rolling_step steps[] = {{step_key, REMOTE_EXAMINE_MS}, {nullptr, 0}};
    for (size_t i = 0; i < u->hosts.count + u->removed.count && u->cluster_key.size == 0; i++) {
        struct rolling_item *item =
            i < u->hosts.count ? u->hosts.items[i] : u->removed.items[i - u->hosts.count];
        const struct remote_host *h = remote_host_of(item);
        const struct role_facts *f = &h->facts.roles[HOST_SCHEDULER];
        const struct record *row = records_find(u->known.members, "name", f->name);
        const bool member =
            h == u->plan.first ||
            (f->active && f->ca == u->plan.ca && row != nullptr && record_is(row, "role", "voter"));
        if (member && !run_on(u, steps, &item, 1, 1)) {
            return false;
        }
    }
    if (u->cluster_key.size == 0 && u->recovery.cluster_key != nullptr) {
        append(&u->cluster_key, u->recovery.cluster_key, strlen(u->recovery.cluster_key));
    }
    return true;
}

static struct status join_input(struct up *u, const struct remote_host *h, struct buffer *input,
                                struct errmsg *msg)
{
    struct pair args[] = {{.key = "role", .value = host_roles[u->role].name},
                          {.key = "valid_s", .value = "900"}};
    const struct admin action = {
        .action = "token.create", .name = h->role_names[u->role], .args = args, .args_count = 2};
    struct bytes token;
    TRY(status_prefix(msg, cluster_view_act(&u->view, &action, &token, msg), "join token"));
    append(input, token.data, token.size);
    append(input, "\n", token.size > 0 && token.data[token.size - 1] == '\n' ? 0 : 1);
    const bool only_moves =
        (h->moves & ROLE_BIT(HOST_SCHEDULER)) != 0 && h->facts.roles[HOST_SCHEDULER].active;
    append(input, u->cluster_key.data,
           u->role == HOST_SCHEDULER && !only_moves ? u->cluster_key.size : 0);
    return status_ok();
}

/* The file that the cluster file's `config` names for the cluster key, or "". */
static const char *key_path_wanted(const struct up *u, const struct remote_host *h)
{
    const struct yamlnode *const configs[] = {h->setup.config[HOST_SCHEDULER],
                                              u->wishes.config[HOST_SCHEDULER]};
    for (size_t i = 0; i < 2; i++) {
        const struct yamlnode *n =
            yamlnode_child(yamlnode_child(configs[i], "seal"), "cluster_key");
        if (n != nullptr && n->text != nullptr) {
            const char *path = wrap_after(n->text, WRAP_FROM_FILE);
            return path != nullptr ? path : "";
        }
    }
    return "";
}

/* A gateway's former name would count as lost. Its host may get that name again, so nothing is
 * revoked. If this fails, the alert names the command. */
static void former_gateway_forget(struct up *u, const struct remote_host *h)
{
    const char *former = h->facts.roles[HOST_WEB].name;
    const struct admin forget = {.action = "gateway.remove",
                                 .name = former,
                                 .args = &(struct pair){.key = "temporary", .value = "yes"},
                                 .args_count = 1};
    struct errmsg ignored = {.text = ""};
    if (former[0] != '\0' && strcmp(former, h->role_names[HOST_WEB]) != 0) {
        status_ignore(cluster_view_act(&u->view, &forget, nullptr, &ignored));
    }
}

static enum step_result step_join(void *data, struct rolling_item *item)
{
    struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    const bool moves = (h->moves & ROLE_BIT(u->role)) != 0;
    const char *args[9] = {moves && u->role == HOST_WEB ? "rename" : "", key_path_wanted(u, h),
                           "--name", h->role_names[u->role]};
    size_t count = 4;
    char address[UP_ADDRESS_BYTES];
    if (up_address_format(h, u->role, address)) {
        args[count++] = "--address";
        args[count++] = address;
    }
    if (u->role != HOST_WEB && u->cli->options.allow_faults != nullptr) {
        args[count++] = "--allow-faults";
        args[count] = u->cli->options.allow_faults;
    }
    struct buffer input = {};
    if (!item->started) {
        rolling_say(h->name, "%s %s %s", moves && u->role != HOST_WEB ? "moving" : "joining as",
                    host_roles[u->role].name, h->role_names[u->role]);
        if (!status_is_ok(join_input(u, h, &input, &item->why))) {
            return STEP_FAILED;
        }
    }
    enum step_result result =
        remote_host_run(h, JOIN_SCRIPT, args, bytes_of(input.data, input.size));
    secret_close(&input);
    if (result == STEP_DONE && u->role == HOST_WEB) {
        former_gateway_forget(u, h);
    }
    return result;
}

bool up_steps_join(struct up *u, size_t role)
{
    static const struct rolling_step steps[] = {{step_join, HOST_COMMAND_MS}, {nullptr, 0}};
    struct rolling_item **items =
        mem_must(mem_zalloc(u->hosts.count + 1, sizeof(struct rolling_item *)));
    size_t count = 0;
    for (size_t i = 0; i < u->hosts.count; i++) {
        struct remote_host *h = remote_host_of(u->hosts.items[i]);
        const bool has_moved =
            role == HOST_SCHEDULER && h == u->plan.first && (h->moves & ROLE_BIT(role)) != 0;
        if ((up_plan_roles(h, &u->known) & ROLE_BIT(role)) != 0 && !has_moved) {
            items[count++] = u->hosts.items[i];
        }
    }
    u->role = role;
    bool schedulers = role == HOST_SCHEDULER;
    bool good = (!schedulers || count == 0 || key_fetch(u)) &&
                run_on(u, steps, items, count, schedulers ? 1 : REMOTE_AT_ONCE);
    mem_free(items);
    return good;
}
