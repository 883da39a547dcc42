#include "cli/remote/up_steps.h"

#include "cli/remote/build_tools.h"
#include "common/mem.h"

#include <arpa/inet.h>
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

/* Standard input is the token on one line, and then the cluster key, if there is any. */
static const char JOIN_SCRIPT[] = HOST_LOCK PRIVATE_DIRECTORY
    "IFS= read -r token\n"
    "(umask 077 && cat >\"$dir/key\")\n"
    "[ ! -s \"$dir/key\" ] || set -- --cluster-key \"$dir/key\" \"$@\"\n"
    "skep host join --token-file - \"$@\" 9>&- <<END\n"
    "$token\n"
    "END\n";

static const char KEY_SCRIPT[] = "[ ! -f /etc/skep/cluster.key ] || cat /etc/skep/cluster.key";

static void append(struct buffer *b, const void *data, size_t size)
{
    (void)mem_must(size == 0 || status_is_ok(buffer_append(b, data, size)) ? b : NULL);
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
    return remote_host_examine(remote_host_of(item), ((struct up *)data)->packages.version);
}

bool up_steps_examine(struct up *u)
{
    static const struct rolling_step steps[] = {{step_examine, REMOTE_EXAMINE_MS}, {NULL, 0}};
    return run_on(u, steps, u->hosts.items, u->hosts.count, REMOTE_AT_ONCE);
}

static enum step_result step_install(void *data, struct rolling_item *item)
{
    struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    unsigned bits = up_plan_packages(h, u->packages.version);
    return bits == 0 ? STEP_DONE : remote_host_install(h, &u->packages, bits);
}

/* Only a host without any role: the problems of a role that it has are for the join to repair. */
static enum step_result step_check(void *data, struct rolling_item *item)
{
    (void)data;
    struct remote_host *h = remote_host_of(item);
    char roles[ROLES_TEXT_BYTES];
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if (h->facts.roles[role].name[0] != '\0') {
            return STEP_DONE;
        }
    }
    remote_roles_format(h->roles, roles);
    enum step_result result =
        remote_host_run(h, CHECK_SCRIPT, (const char *[]){roles, NULL}, bytes_of(NULL, 0));
    if (result == STEP_FAILED) {
        json_t *report = json_loads(ssh_output(&item->child), JSON_DISABLE_EOF_CHECK, NULL);
        const char *problem =
            json_string_value(json_array_get(json_object_get(report, "problems"), 0));
        if (problem != NULL) {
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

static enum step_result step_micromamba(void *data, struct rolling_item *item)
{
    (void)data;
    return build_tools_complete(remote_host_of(item));
}

bool up_steps_prepare(struct up *u)
{
    static const struct rolling_step steps[] = {{step_install, REMOTE_INSTALL_MS},
                                                {step_check, HOST_COMMAND_MS},
                                                {step_tools, REMOTE_INSTALL_MS},
                                                {step_micromamba, HOST_COMMAND_MS},
                                                {NULL, 0}};
    return run_on(u, steps, u->hosts.items, u->hosts.count, REMOTE_AT_ONCE);
}

/* ---- The bootstrap ---- */

/* NULL: the host chooses. */
static const char *address_given(const struct up *u, const struct remote_host *h)
{
    const struct remote_host *given = remote_hosts_find(&u->addresses, h->name);
    return given == NULL ? NULL : given->destination;
}

/* The first scheduler has no route to another one to go by. This machine must reach it, and has
 * reached the address that ssh connected to. */
static const char *first_address(const struct up *u, const struct remote_host *h)
{
    struct in_addr address;
    bool usable = inet_pton(AF_INET, h->facts.address, &address) == 1 &&
                  ntohl(address.s_addr) >> 24 != IN_LOOPBACKNET;
    const char *given = address_given(u, h);
    return given != NULL ? given : usable ? h->facts.address : NULL;
}

static struct status init_take(struct up *u, const char *output, struct errmsg *msg)
{
    size_t line = strcspn(output, "\n");
    json_t *result = json_loadb(output, line, 0, NULL);
    const char *token = json_string_value(json_object_get(result, "token"));
    append(&u->token, token, token == NULL ? 0 : strlen(token));
    json_decref(result);
    if (u->token.size == 0) {
        return status_fail(msg, STATUS_FAILED, "skep host init has printed no join token");
    }
    if (u->known.recovery_ca != 0) {
        return status_ok();
    }
    TRY(recovery_file_parse(bytes_of(output + line, strlen(output + line)), (int64_t)time(NULL),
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
    if (h->facts.roles[HOST_SCHEDULER].name[0] == '\0' && first_address(u, h) != NULL) {
        args[count++] = "--address";
        args[count++] = first_address(u, h);
    }
    if (bootstrap && u->cli->options.allow_faults != NULL) {
        args[count++] = "--allow-faults";
        args[count++] = u->cli->options.allow_faults;
    }
    args[count] = restore ? "--restore" : NULL;
    struct buffer input = {0};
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
    static const struct rolling_step steps[] = {{step_init, HOST_COMMAND_MS}, {NULL, 0}};
    return run_on(u, steps, (struct rolling_item *[]){&u->plan.first->item}, 1, 1);
}

/* ---- Joins ---- */

static enum step_result step_key(void *data, struct rolling_item *item)
{
    struct up *u = data;
    enum step_result result = remote_host_run(remote_host_of(item), KEY_SCRIPT,
                                              (const char *[]){NULL}, bytes_of(NULL, 0));
    if (result == STEP_DONE) {
        append(&u->cluster_key, ssh_output(&item->child), strlen(ssh_output(&item->child)));
    }
    return result;
}

/* A member's key is the current one, and the recovery file may be in its safe. */
static bool key_fetch(struct up *u)
{
    static const struct rolling_step steps[] = {{step_key, REMOTE_EXAMINE_MS}, {NULL, 0}};
    for (size_t i = 0; i < u->hosts.count && u->cluster_key.size == 0; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        bool member = (h->roles & ~up_plan_roles(h, &u->known) & ROLE_BIT(HOST_SCHEDULER)) != 0;
        if (member && !run_on(u, steps, &u->hosts.items[i], 1, 1)) {
            return false;
        }
    }
    if (u->cluster_key.size == 0 && u->recovery.cluster_key != NULL) {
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
    append(input, u->cluster_key.data, u->role == HOST_SCHEDULER ? u->cluster_key.size : 0);
    return status_ok();
}

static enum step_result step_join(void *data, struct rolling_item *item)
{
    struct up *u = data;
    struct remote_host *h = remote_host_of(item);
    const char *address = u->role == HOST_WEB ? NULL : address_given(u, h);
    const char *args[7] = {"--name", h->role_names[u->role]};
    size_t count = 2;
    if (address != NULL) {
        args[count++] = "--address";
        args[count++] = address;
    }
    if (u->role != HOST_WEB && u->cli->options.allow_faults != NULL) {
        args[count++] = "--allow-faults";
        args[count] = u->cli->options.allow_faults;
    }
    struct buffer input = {0};
    if (!item->started) {
        rolling_say(h->name, "joining as %s %s", host_roles[u->role].name, h->role_names[u->role]);
        if (!status_is_ok(join_input(u, h, &input, &item->why))) {
            return STEP_FAILED;
        }
    }
    enum step_result result =
        remote_host_run(h, JOIN_SCRIPT, args, bytes_of(input.data, input.size));
    secret_close(&input);
    return result;
}

bool up_steps_join(struct up *u, size_t role)
{
    static const struct rolling_step steps[] = {{step_join, HOST_COMMAND_MS}, {NULL, 0}};
    struct rolling_item **items =
        mem_must(mem_zalloc(u->hosts.count, sizeof(struct rolling_item *)));
    size_t count = 0;
    for (size_t i = 0; i < u->hosts.count; i++) {
        if ((up_plan_roles(remote_host_of(u->hosts.items[i]), &u->known) & ROLE_BIT(role)) != 0) {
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
