/* skep host init: bootstraps a cluster of one scheduler. Each step looks at what is there, so a run
 * completes an interrupted one:
 *
 *     DATA/init.pending has the new keys -> the recovery file -> certificate and configuration ->
 *     start -> break-glass users -> init.pending is deleted -> gateway -> the root user's token */
#include "cli/host/asker.h"
#include "cli/host/host_address.h"
#include "cli/host/host_config.h"
#include "cli/host/host_join.h"
#include "cli/host/membership.h"
#include "cli/host/recovery_file.h"

#include "common/join/join_config.h"
#include "common/join/join_data.h"
#include "common/mem.h"
#include "common/seal/wrap.h"
#include "scheduler/state/settings.h"

#include <errno.h>
#include <stdcountof.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

constexpr int64_t DAY_S = INT64_C(24) * 3600;
enum { CA_VALID_DAYS = 3650, ROOT_VALID_S = 3600 };

static const struct host_role *const scheduler = &host_roles[HOST_SCHEDULER];
static const struct name emergency_users[] = {{"safe-1"}, {"safe-2"}};

struct init {
    const struct options *options;
    struct host host;
    struct name cluster, root, name;
    struct host_address address;
    struct host_path pending;
    char file[CONFIG_PATH_BYTES_MAX + 1]; /* the recovery file; "": none is written or read */
    struct recovery_file keys;
    struct pki_token as_root;
    struct host_asker asker;
    char *token;
    char web[CONFIG_ADDRESS_BYTES_MAX + 16];
    bool configured, moves, changed;
};

/* ---- Keys ---- */

static void keys_describe(struct init *in)
{
    in->keys.cluster = in->cluster;
    (void)snprintf(in->keys.scheduler, sizeof in->keys.scheduler, "%.255s", in->address.text);
    if (in->keys.users_count == 0) {
        memcpy(in->keys.users, emergency_users, sizeof emergency_users);
        in->keys.users_count = countof(emergency_users);
    }
}

/* The cluster key is needed only for a recovery file. */
static struct status keys_of_scheduler(struct init *in, bool whole, struct errmsg *msg)
{
    struct scheduler_config *c;
    TRY(scheduler_config_load(host_config(&in->host, scheduler).text, &c, msg));
    const char *key =
        c->seal.cluster_key == nullptr ? nullptr : wrap_after(c->seal.cluster_key, WRAP_FROM_FILE);
    struct status s = status_ok();
    if (c->ca_key == nullptr || (whole && key == nullptr)) {
        s = status_fail(msg, STATUS_CONFLICT, "this scheduler has no %s in a file",
                        c->ca_key == nullptr ? "CA key" : "cluster key");
    }
    s = status_is_ok(s) ? pki_read(c->identity.ca, false, &in->keys.ca_cert, msg) : s;
    s = status_is_ok(s) ? pki_read(c->ca_key, true, &in->keys.ca_key, msg) : s;
    s = status_is_ok(s) && whole ? pki_read(key, true, &in->keys.cluster_key, msg) : s;
    scheduler_config_close(c);
    return s.code != STATUS_NOT_FOUND
               ? s
               : status_prefix(msg, s,
                               "the scheduler has lost its keys; join it again, or run skep host "
                               "leave --force before a restore");
}

static struct status keys_create(struct init *in, struct errmsg *msg)
{
    if (access(in->file, F_OK) == 0) {
        return status_fail(
            msg, STATUS_EXISTS,
            "%s exists: give --restore to bootstrap with its keys, or choose another "
            "--recovery-file",
            in->file);
    }
    TRY(cluster_key_text_create(&in->keys.cluster_key, msg));
    return pki_ca_create(&in->cluster, (int64_t)time(nullptr), CA_VALID_DAYS * DAY_S,
                         &in->keys.ca_cert, &in->keys.ca_key, msg);
}

static bool keys_fit(const struct init *in)
{
    return strcmp(in->keys.cluster.text, in->cluster.text) == 0;
}

static struct status keys_for_bootstrap(struct init *in, struct errmsg *msg)
{
    if (in->options->restore != 0) {
        TRY(recovery_file_read(in->file, &in->keys, msg));
        return keys_fit(in)
                   ? status_ok()
                   : status_fail(msg, STATUS_CONFLICT, "%s has the keys of cluster %s, not %s",
                                 in->file, in->keys.cluster.text, in->cluster.text);
    }
    if (status_is_ok(recovery_file_read(in->pending.text, &in->keys, nullptr)) && keys_fit(in)) {
        return status_ok();
    }
    recovery_file_close(&in->keys); /* They have never been used. */
    return keys_create(in, msg);
}

/* Writes the recovery file, or checks the one that is there. */
static struct status file_provide(struct init *in, struct errmsg *msg)
{
    if (in->options->restore == 0 && access(in->file, F_OK) != 0) {
        return recovery_file_write(&in->keys, in->file, msg);
    }
    struct recovery_file old;
    TRY(recovery_file_read(in->file, &old, msg));
    bool same_ca = join_same_ca(old.ca_cert, in->keys.ca_cert),
         same_key = strcmp(old.cluster_key, in->keys.cluster_key) == 0;
    recovery_file_close(&old);
    return same_ca && same_key
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT, "%s has another %s than this host's scheduler",
                             in->file, same_ca ? "cluster key" : "CA");
}

/* ---- The scheduler ---- */

static struct status config_fill(const struct init *in, struct config_edit *e,
                                 const struct join_result *own, struct errmsg *msg)
{
    char text[HOST_PATH_BYTES + 8];
    (void)snprintf(text, sizeof text, "file:%s", host_cluster_key(&in->host).text);
    TRY(join_config_scheduler(e, host_data(&in->host, scheduler, "").text, in->address.text, text,
                              own, msg));
    TRY(join_config_text(e, "listen", in->address.listen, msg));
    (void)snprintf(text, sizeof text, "{mode: enforce, root: [%s]}", in->root.text);
    TRY(config_edit_put(e, "access", text, msg));
    (void)snprintf(text, sizeof text, "[{id: %s, address: \"%s\"}]", in->name.text,
                   in->address.text);
    TRY(config_edit_put(e, "peers", text, msg));
    return config_edit_write(e, msg);
}

/* Writes what a join would, except that the scheduler is its own only peer. */
static struct status scheduler_write(const struct init *in, struct errmsg *msg)
{
    struct pki_token issued = {.addresses_count = 0};
    struct config_edit *e = nullptr;
    struct status s =
        recovery_file_issue(&in->keys, ROLE_SCHEDULER, &in->name, PKI_VALID_S, &issued, msg);
    const struct join_result own = {.identity = {.cluster = in->cluster, .name = in->name},
                                    .cert_pem = issued.cert_pem,
                                    .key_pem = issued.key_pem,
                                    .ca_pem = issued.ca_pem,
                                    .ca_key_pem = in->keys.ca_key};
    const struct host_path pki = host_data(&in->host, scheduler, "pki");
    s = status_is_ok(s) ? join_result_write(&own, pki.text, msg) : s;
    s = status_is_ok(s) ? host_cluster_key_put(&in->host, in->keys.cluster_key, msg) : s;
    s = status_is_ok(s) ? config_edit_open(&e, host_config(&in->host, scheduler).text, msg) : s;
    if (status_is_ok(s)) {
        s = config_fill(in, e, &own, msg);
        config_edit_close(e);
    }
    pki_token_close(&issued);
    return s;
}

static struct status bootstrap_prepare(struct init *in, struct errmsg *msg)
{
    const struct host_path log = host_data(&in->host, scheduler, "raft");
    if (host_exists(log)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "%s holds a scheduler's data, but its configuration is missing: restore "
                           "that file, or move the data away",
                           log.text);
    }
    if (!host_address_is_free(in->address.listen)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "another program listens on %s: give --address HOST:PORT",
                           in->address.listen);
    }
    TRY(keys_for_bootstrap(in, msg));
    keys_describe(in);
    TRY(host_data_prepare(&in->host, scheduler, msg));
    TRY(recovery_file_write(&in->keys, in->pending.text, msg));
    if (in->options->restore == 0) {
        TRY(file_provide(in, msg));
    }
    return scheduler_write(in, msg);
}

static struct status repeat_prepare(struct init *in, struct errmsg *msg)
{
    const bool checks_file = in->options->recovery_file != nullptr || in->options->restore != 0 ||
                             host_exists(in->pending);
    TRY(keys_of_scheduler(in, checks_file, msg));
    keys_describe(in);
    if (!checks_file) {
        in->file[0] = '\0';
    }
    return checks_file ? file_provide(in, msg) : status_ok();
}

/* ---- The running cluster ---- */

/* As its own only peer, the scheduler would start an empty cluster if it ever lost its log. */
static struct status bootstrap_forbid(const struct init *in, struct errmsg *msg)
{
    struct config_edit *e;
    TRY(config_edit_open(&e, host_config(&in->host, scheduler).text, msg));
    struct status s = config_edit_put(e, "may_bootstrap", "no", msg);
    s = status_is_ok(s) ? config_edit_write(e, msg) : s;
    config_edit_close(e);
    return s;
}

static struct status bootstrap_finish(struct init *in, struct errmsg *msg)
{
    for (size_t i = 0; i < in->keys.users_count; i++) {
        const struct admin put = {.action = "user.emergency", .name = in->keys.users[i].text};
        TRY(asker_admin(&in->asker, &put, msg));
    }
    struct pair yes = {.key = "value", .value = "yes"};
    const struct admin seal = {
        .action = "setting.set", .name = SEAL_SETTING, .args = &yes, .args_count = 1};
    if (in->options->restore == 0) { /* A backup brings its own setting. */
        TRY(asker_admin(&in->asker, &seal, msg));
    }
    TRY(bootstrap_forbid(in, msg));
    return unlink(in->pending.text) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "remove %s: %s", in->pending.text, strerror(errno));
}

/* The token is the answer's detail. */
static struct status token_create(struct init *in, const char *role, const char *name,
                                  struct errmsg *msg)
{
    struct pair args[] = {{.key = "role", .value = role}, {.key = "valid_s", .value = "3600"}};
    const struct admin create = {
        .action = "token.create", .name = name, .args = args, .args_count = 2};
    TRY(asker_admin(&in->asker, &create, msg));
    return in->asker.answer.type == MESSAGE_REPLY && in->asker.answer.reply.detail.size > 0
               ? status_ok()
               : status_fail(msg, STATUS_INTERNAL, "the leader's answer has no token");
}

/* A gateway that is there keeps its name. */
static struct status gateway_join(struct init *in, struct errmsg *msg)
{
    struct membership old;
    struct host_joined joined;
    bool exists = status_is_ok(membership_read(&old, &in->host, &host_roles[HOST_WEB], nullptr));
    membership_close(&old);
    TRY(token_create(in, "web", exists ? old.name.text : in->address.host, msg));
    TRY(host_join(&in->host, &(struct host_wish){.token = in->asker.answer.reply.detail}, &joined,
                  msg));
    (void)snprintf(in->web, sizeof in->web, "https://%s", joined.address);
    in->changed = in->changed || joined.changed;
    return status_ok();
}

static struct status cluster_finish(struct init *in, struct errmsg *msg)
{
    TRY(recovery_file_issue(&in->keys, ROLE_USER, &in->root, ROOT_VALID_S, &in->as_root, msg));
    struct membership own;
    const struct status s = membership_read(&own, &in->host, scheduler, msg);
    memcpy(in->as_root.addresses[0], own.credentials.addresses[0], sizeof in->as_root.addresses[0]);
    membership_close(&own);
    TRY(s);
    in->as_root.addresses_count = 1;
    in->asker =
        (struct host_asker){.link.credentials = &in->as_root, .patience_ms = in->host.timeout_ms};
    if (host_exists(in->pending)) {
        TRY(bootstrap_finish(in, msg));
    }
    if (in->options->web != 0) {
        TRY(gateway_join(in, msg));
    }
    TRY(token_create(in, "user", in->root.text, msg));
    const struct bytes token = in->asker.answer.reply.detail;
    in->token = memcpy(mem_must(mem_zalloc(1, token.size + 1)), token.data, token.size);
    return status_ok();
}

/* ---- Options ---- */

static struct status identity_keep(struct init *in, const struct membership *own,
                                   struct errmsg *msg)
{
    const struct options *o = in->options;
    if (strcmp(own->cluster.text, in->cluster.text) != 0 ||
        (o->name != nullptr && strcmp(o->name, own->name.text) != 0)) {
        return status_fail(
            msg, STATUS_CONFLICT,
            "this host is scheduler %s of cluster %s at %s: first run skep host leave",
            own->name.text, own->cluster.text, own->address);
    }
    in->name = own->name;
    in->moves =
        o->address != nullptr && (own->has_followed || strcmp(in->address.text, own->address) != 0);
    return in->moves ? status_ok()
                     : host_address_parse(own->address, scheduler->port, &in->address, msg);
}

static struct status identity_choose(struct init *in, struct errmsg *msg)
{
    const struct options *o = in->options;
    struct membership own;
    struct status s = membership_read(&own, &in->host, scheduler, msg);
    membership_close(&own);
    in->configured = status_is_ok(s);
    if (in->configured) {
        return identity_keep(in, &own, msg);
    }
    if (s.code != STATUS_NOT_FOUND) {
        return s;
    }
    char host[NAME_BYTES_MAX + 1];
    host_short_name(host);
    const char *name = o->name != nullptr ? o->name : host;
    TRY(name_parse("--name", name, strlen(name), &in->name, msg));
    return o->address != nullptr ? status_ok()
                                 : host_address_default(scheduler->port, &in->address, msg);
}

static struct status options_take(struct init *in, struct errmsg *msg)
{
    const struct options *o = in->options;
    TRY(name_parse("--cluster", o->cluster, strlen(o->cluster), &in->cluster, msg));
    TRY(host_config_check_faults(o->allow_faults, msg));
    TRY(name_parse("--root", o->root, strlen(o->root), &in->root, msg));
    if (o->address != nullptr) {
        TRY(host_address_parse(o->address, scheduler->port, &in->address, msg));
    }
    if (o->recovery_file == nullptr) {
        (void)snprintf(in->file, sizeof in->file, "%s.recovery", in->cluster.text);
    } else {
        (void)snprintf(in->file, sizeof in->file, "%s", o->recovery_file);
    }
    return in->file[0] == '\0' || (strcmp(in->file, "-") == 0 && o->restore == 0)
               ? status_fail(msg, STATUS_INVALID, "--recovery-file: name the file to write")
               : status_ok();
}

static struct status init_run(struct init *in, struct errmsg *msg)
{
    struct name gateway;
    TRY(options_take(in, msg));
    TRY(host_lock(&in->host, msg));
    TRY(host_need_program(&in->host, scheduler, msg));
    TRY(identity_choose(in, msg));
    if (in->options->web != 0) {
        TRY(name_parse("--web: the gateway's name", in->address.host, strlen(in->address.host),
                       &gateway, msg));
    }
    in->pending = host_data(&in->host, scheduler, "init.pending");
    TRY(in->configured ? repeat_prepare(in, msg) : bootstrap_prepare(in, msg));
    in->changed = host_exists(in->pending) || !host_unit_is_active(&in->host, scheduler->program);
    TRY(host_data_prepare(&in->host, scheduler, msg));
    const struct host_wish wish = {.allow_faults = in->options->allow_faults};
    TRY(host_config_apply(&in->host, scheduler,
                          &(struct host_places){.own = in->moves ? &in->address : nullptr}, &wish,
                          &in->changed, msg));
    TRY(host_start(&in->host, scheduler, msg));
    return cluster_finish(in, msg);
}

static int report(const struct cli *cli, const struct init *in)
{
    const struct pair fields[] = {{"cluster", in->cluster.text, 0},
                                  {"name", in->name.text, 0},
                                  {"address", in->address.text, 0},
                                  {"root", in->root.text, 0},
                                  {"token", in->token, 0},
                                  {"recovery_file", in->file, 0},
                                  {"web", in->web, 0},
                                  {"changed", in->changed ? "true" : "false", 2}};
    if (!cli->json) {
        (void)fprintf(stderr, "%s: scheduler %s of cluster %s is ready at %s\n",
                      in->changed ? "initialized" : "initialized already", in->name.text,
                      in->cluster.text, in->address.text);
        if (in->web[0] != '\0') {
            (void)fprintf(stderr, "The API and the dashboard are at %s\n", in->web);
        }
        if (in->file[0] != '\0' && in->options->restore == 0) {
            (void)fprintf(stderr, "Move %s to a safe place: a restore needs the keys in it.\n",
                          in->file);
        }
        (void)fprintf(stderr,
                      "Within an hour, use this token on your workstation: skep join --token-file "
                      "FILE --name %s\n",
                      in->root.text);
    }
    output_keep_private();
    return host_report(cli, fields, countof(fields), in->token);
}

int verb_host_init(struct cli *cli)
{
    if (cli->options.cluster == nullptr || cli->options.root == nullptr) {
        return cli_usage("--cluster NAME and --root USER are required");
    }
    struct init in = {.options = &cli->options};
    struct errmsg msg = {.text = ""};
    struct status s = host_open(&in.host, cli->options.timeout, HOST_TIMEOUT_MS, &msg);
    s = status_is_ok(s) ? init_run(&in, &msg) : s;
    int code = status_is_ok(s) ? report(cli, &in) : cli_fail(s, msg.text);
    asker_close(&in.asker);
    pki_token_close(&in.as_root);
    pki_key_free(in.token);
    recovery_file_close(&in.keys);
    host_close(&in.host);
    return code;
}
