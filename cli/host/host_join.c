#include "cli/host/host_join.h"

#include "cli/host/asker.h"
#include "cli/host/host_config.h"
#include "cli/host/membership.h"
#include "common/cleanup.h"
#include "common/join/join_data.h"

#include <string.h>
#include <time.h>
#include <unistd.h>

struct joiner {
    const struct host *host;
    const struct host_wish *wish;
    struct pki_token token;  /* with loopback for this host's scheduler */
    struct host_route local; /* that scheduler; empty if there is none */
    struct name cluster;
    const struct host_role *role;
    /* What the leader says of the token. */
    char token_name[NAME_BYTES_MAX + 1];
    bool pool, spent, unencrypted;
    /* What the host is in that role. */
    struct membership own;
    bool configured, member;
    bool displaced; /* a copy of a node that runs elsewhere */
    bool outside;   /* a scheduler that has yet to be added */
    struct host_address address;
    bool sets_address, sets_key;
};

/* ---- The token ---- */

/* This host may be unable to reach its own advertised address, which may also change. */
static void token_localize(struct joiner *j)
{
    struct membership m;
    struct host_route local;
    const bool found =
        status_is_ok(membership_read(&m, j->host, &host_roles[HOST_SCHEDULER], nullptr)) &&
        host_address_loopback(m.listen, local.loopback);
    for (size_t i = 0; found && i < j->token.addresses_count; i++) {
        if (strcmp(j->token.addresses[i], m.address) == 0) {
            memcpy(local.advertised, m.address, sizeof local.advertised);
            memcpy(j->token.addresses[i], local.loopback, sizeof local.loopback);
            j->local = local;
        }
    }
    membership_close(&m);
}

/* The token's address as the cluster advertises it. */
static const char *token_address(const struct joiner *j, size_t i)
{
    const char *address = j->token.addresses[i];
    return strcmp(address, j->local.loopback) == 0 ? j->local.advertised : address;
}

static struct status token_ask(struct joiner *j, struct errmsg *msg)
{
    struct identity id;
    TRY(pki_identity_of(j->token.cert_pem, &id, msg));
    if ((int64_t)time(nullptr) < id.not_before_s) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "the join token is not valid yet: this host's clock is behind");
    }
    struct host_asker a = {.link.credentials = &j->token, .patience_ms = j->host->timeout_ms};
    struct status s = status_prefix(msg, asker_own(&a, msg), "join token");
    const struct host_role *agent = &host_roles[HOST_AGENT];
    if (status_is_ok(s)) {
        j->role = host_role_find(asker_field(&a, "role"));
        j->pool = asker_field(&a, "pool")[0] != '\0';
        j->spent = asker_state_is(&a, "spent");
        j->unencrypted = strcmp(asker_field(&a, "encrypted"), "false") == 0;
        (void)snprintf(j->token_name, sizeof j->token_name, "%s", asker_field(&a, "name"));
    } else if (s.code == STATUS_DENIED && host_exists(host_data(j->host, agent, "join.pending"))) {
        /* A pool's token is deleted by its use, and the answer to that join may have been lost. */
        j->role = agent;
        j->pool = j->spent = true;
        s = status_ok();
    }
    asker_close(&a);
    TRY(s);
    return j->role != nullptr
               ? s
               : status_fail(msg, STATUS_INVALID, "this join token is for a user: use skep join");
}

static const struct host_role *role_recorded(const struct joiner *j)
{
    for (const struct host_role *r = host_roles; r < host_roles + HOST_ROLES; r++) {
        if (join_data_has_token(host_data(j->host, r, "").text, &j->token)) {
            return r;
        }
    }
    return nullptr;
}

static struct status wish_check(const struct joiner *j, struct errmsg *msg)
{
    const struct host_wish *w = j->wish;
    const bool scheduler = j->role->role == ROLE_SCHEDULER;
    if (w->labels_count > 0 && j->role->role != ROLE_AGENT) {
        return status_fail(msg, STATUS_INVALID,
                           "--label is for agents, and this token is for role %s", j->role->name);
    }
    if (w->cluster_key != nullptr && !scheduler) {
        return status_fail(msg, STATUS_INVALID,
                           "only schedulers get the cluster key, and this token is for role %s: "
                           "omit --recovery-file and --cluster-key",
                           j->role->name);
    }
    if (w->key_ca != nullptr && !join_same_ca(w->key_ca, j->token.ca_pem)) {
        return status_fail(msg, STATUS_INVALID,
                           "the recovery file and the token are of different clusters");
    }
    if (w->name != nullptr && !j->pool && j->token_name[0] != '\0' &&
        strcmp(w->name, j->token_name) != 0) {
        return status_fail(msg, STATUS_INVALID, "--name: this token is for the name %s",
                           j->token_name);
    }
    return host_need_program(j->host, j->role, msg);
}

/* ---- What the host is already ---- */

/* A file with settings but no identity may wait for the first join. */
static struct status own_read(struct joiner *j, struct errmsg *msg)
{
    membership_close(&j->own);
    struct status s = membership_read(&j->own, j->host, j->role, msg);
    j->configured = status_is_ok(s);
    bool unjoined =
        s.code == STATUS_INVALID && !host_exists(host_data(j->host, j->role, "pki/cert.pem"));
    return s.code == STATUS_NOT_FOUND || unjoined ? status_ok() : s;
}

static struct status refuse_other(const struct joiner *j, const char *advice, struct errmsg *msg)
{
    return status_fail(msg, STATUS_CONFLICT,
                       "this host is %s %s of cluster %s%s: first run skep host leave --role %s",
                       j->role->name, j->own.name.text, j->own.cluster.text, advice, j->role->name);
}

/* An agent learns the other schedulers from any of them, and a gateway does not. */
static bool knows_schedulers(const struct joiner *j)
{
    size_t known = 0;
    for (size_t i = 0; i < j->token.addresses_count; i++) {
        known += membership_knows(&j->own, j->token.addresses[i]) ||
                 membership_knows(&j->own, token_address(j, i));
    }
    return j->role->role == ROLE_SCHEDULER ||
           known >= (j->role->role == ROLE_WEB ? j->token.addresses_count : 1);
}

/* Sets j->member. fresh: the token may still be used. */
static struct status own_examine(struct joiner *j, bool fresh, struct errmsg *msg)
{
    const struct pki_token *own = &j->own.credentials;
    j->member = false;
    TRY(own_read(j, msg));
    if (j->configured && strcmp(j->own.cluster.text, j->cluster.text) != 0) {
        return refuse_other(j, "", msg);
    }
    if (own->ca_pem != nullptr && !join_same_ca(own->ca_pem, j->token.ca_pem)) {
        /* The cluster was restored under a new CA. Only a scheduler has data of the old one. */
        return j->role->role == ROLE_SCHEDULER ? refuse_other(j, ", with another CA", msg)
                                               : status_ok();
    }
    if (own->cert_pem == nullptr) {
        return status_ok();
    }
    const bool finds_cluster = knows_schedulers(j);
    for (size_t i = 0; i < j->token.addresses_count; i++) {
        membership_learn(&j->own, j->token.addresses[i]);
    }
    struct host_asker a = {.link.credentials = own, .patience_ms = j->host->timeout_ms};
    struct status s = asker_own(&a, msg);
    j->displaced = strcmp(asker_field(&a, "clone"), "true") == 0;
    j->outside = asker_state_is(&a, "outside");
    asker_close(&a);
    j->member = status_is_ok(s) && !j->displaced && !(fresh && (j->outside || !finds_cluster));
    return s.code == STATUS_DENIED ? status_ok() : s;
}

static struct status examine(struct joiner *j, struct errmsg *msg)
{
    j->role = role_recorded(j);
    if (j->role != nullptr) {
        TRY(own_examine(j, false, msg));
    }
    if (!j->member) {
        TRY(token_ask(j, msg));
        TRY(own_examine(j, !j->spent, msg));
    }
    TRY(wish_check(j, msg));
    const char *name = j->wish->name != nullptr ? j->wish->name : j->token_name;
    bool renames =
        j->configured && !j->pool && name[0] != '\0' && strcmp(name, j->own.name.text) != 0;
    /* A scheduler's log is bound to its name. */
    bool has_log =
        j->role->role == ROLE_SCHEDULER && host_exists(host_data(j->host, j->role, "raft"));
    return renames && (j->member || has_log) ? refuse_other(j, "", msg) : status_ok();
}

/* ---- Joining ---- */

static struct status address_choose(struct joiner *j, struct errmsg *msg)
{
    const uint16_t port = j->role->port;
    const bool scheduler = j->role->role == ROLE_SCHEDULER;
    const bool keeps = j->configured && j->own.address[0] != '\0' && !j->displaced;
    if (j->wish->address != nullptr) {
        TRY(host_address_parse(j->wish->address, port, &j->address, msg));
        j->sets_address =
            !keeps || j->own.has_followed || strcmp(j->address.text, j->own.address) != 0;
        return status_ok();
    }
    if (j->role->role == ROLE_WEB || keeps) {
        return scheduler ? host_address_parse(j->own.address, port, &j->address, msg) : status_ok();
    }
    /* An agent that was set up by hand without a port stays so. */
    j->sets_address = !j->member || !host_unit_is_active(j->host, j->role->program);
    struct status s = status_of(STATUS_UNAVAILABLE);
    for (size_t i = 0; i < j->token.addresses_count && s.code == STATUS_UNAVAILABLE; i++) {
        s = host_address_towards(token_address(j, i), port, &j->address, msg);
    }
    return s;
}

/* As leader, a scheduler with a key would encrypt the cluster, and those without one would exit. */
static struct status cluster_key_provide(struct joiner *j, struct errmsg *msg)
{
    if (j->wish->cluster_key != nullptr && j->unencrypted) {
        return status_fail(msg, STATUS_INVALID,
                           "cluster %s is not encrypted: omit --recovery-file and --cluster-key",
                           j->cluster.text);
    }
    if (j->wish->cluster_key != nullptr) {
        j->sets_key = true;
        return host_cluster_key_put(j->host, j->wish->cluster_key, msg);
    }
    if (j->member || j->unencrypted || host_config_names_key(j->host)) {
        return status_ok();
    }
    j->sets_key = true;
    const struct host_path path = host_cluster_key(j->host);
    char *key = nullptr;
    if (!host_exists(path)) {
        return status_fail(
            msg, STATUS_INVALID,
            "a scheduler needs the cluster key: give --recovery-file or --cluster-key");
    }
    TRY(pki_read(path.text, true, &key, msg));
    struct status s = host_cluster_key_put(j->host, key, msg);
    pki_key_free(key);
    return s;
}

static struct status daemon_join(const struct joiner *j, struct errmsg *msg)
{
    const struct host_path program = host_program(j->host, j->role),
                           data = host_data(j->host, j->role, ""),
                           config = host_config(j->host, j->role);
    char own[NAME_BYTES_MAX + 1], key[HOST_PATH_BYTES + 8];
    host_short_name(own);
    (void)snprintf(key, sizeof key, "file:%s", host_cluster_key(j->host).text);
    const char *argv[16] = {program.text, "join",    "--token-file", "-",
                            "--data",     data.text, "--config-out", config.text};
    size_t count = 8;
    if (!j->pool) {
        argv[count++] = "--name";
        argv[count++] = j->wish->name != nullptr         ? j->wish->name
                        : j->token_name[0] != '\0'       ? j->token_name
                        : j->configured && !j->displaced ? j->own.name.text
                                                         : own;
    }
    if (j->role->role == ROLE_SCHEDULER) {
        argv[count++] = "--address";
        argv[count++] = j->address.text;
    }
    if (j->sets_key) {
        argv[count++] = "--cluster-key";
        argv[count++] = key;
    }
    char *token = nullptr;
    TRY(join_data_forget_token(data.text, msg));
    TRY(pki_token_format(&j->token, &token, msg));
    /* The child holds the host's lock too, since it finishes even if this program is killed. */
    int lock = dup(j->host->lock_fd);
    struct status s = host_run(argv, bytes_of(token, strlen(token)), msg);
    cleanup_close(&lock);
    pki_key_free(token);
    return !status_is_ok(s) && j->spent
               ? status_fail(
                     msg, STATUS_DENIED,
                     "the join token is used up or revoked: create another with skep ca token")
               : s;
}

/* A daemon that ran before runs on if the join fails. */
static struct status join_anew(const struct joiner *j, struct errmsg *msg)
{
    const char *unit = j->role->program;
    const bool ran = host_unit_is_active(j->host, unit);
    if (!ran && j->sets_address && !host_address_is_free(j->address.listen)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "another program listens on %s: give --address HOST:PORT",
                           j->address.listen);
    }
    TRY(host_unit(j->host, "stop", unit, msg));
    struct status s = daemon_join(j, msg);
    if (!status_is_ok(s) && ran) {
        status_ignore(host_unit(j->host, "start", unit, nullptr));
    }
    return s;
}

/* ---- Waiting for the cluster ---- */

static struct status scheduler_add(const struct joiner *j, struct host_asker *a, struct errmsg *msg)
{
    struct pair args[] = {{.key = "address", .value = j->own.address},
                          {.key = "token", .value = j->token.id}};
    const struct admin add = {.action = "own.add", .name = "", .args = args, .args_count = 2};
    return asker_admin(a, &add, msg);
}

/* FAILED, with what is missing, while the daemon is not yet at work. */
static struct status arrival_check(const struct joiner *j, struct host_asker *a, struct errmsg *msg)
{
    TRY(asker_own(a, msg));
    if (asker_state_is(a, "unknown") || asker_state_is(a, "absent")) {
        return status_fail(msg, STATUS_FAILED,
                           "the agent has not registered; see journalctl -u skep-agent");
    }
    if (asker_state_is(a, "joining")) {
        return status_fail(msg, STATUS_FAILED,
                           "the agent has not started a cell; see sudo skep host check");
    }
    /* A host that returned with an expired certificate could not end its shutdown's drain. */
    if (asker_state_is(a, "draining") || asker_state_is(a, "drained")) {
        return asker_admin(a, &(struct admin){.action = "own.resume", .name = ""}, msg);
    }
    if (asker_state_is(a, "outside") || asker_state_is(a, "standby")) {
        struct status s = scheduler_add(j, a, msg);
        bool final = s.code == STATUS_DENIED || s.code == STATUS_EXISTS || s.code == STATUS_LIMIT ||
                     s.code == STATUS_INVALID || s.code == STATUS_UNSUPPORTED;
        if (!status_is_ok(s)) {
            return final ? s : status_of(STATUS_FAILED);
        }
    }
    bool awaits_key = j->role->role == ROLE_SCHEDULER && !j->member &&
                      !host_exists(host_data(j->host, j->role, "pki/ca.key"));
    return awaits_key ? status_fail(msg, STATUS_FAILED,
                                    "the scheduler has not received the CA key; see journalctl -u "
                                    "skep-scheduler")
                      : status_ok();
}

static struct status arrival_wait(struct joiner *j, struct errmsg *msg)
{
    TRY(own_read(j, msg));
    if (j->own.credentials.cert_pem == nullptr) {
        return status_fail(msg, STATUS_FAILED, "%s", j->own.why.text);
    }
    for (size_t i = 0; i < j->token.addresses_count; i++) {
        membership_learn(&j->own, j->token.addresses[i]);
    }
    const uint64_t until_ms = asker_now_ms() + j->host->timeout_ms;
    struct host_asker a = {.link.credentials = &j->own.credentials,
                           .patience_ms = j->host->timeout_ms};
    struct status s = arrival_check(j, &a, msg);
    while (s.code == STATUS_FAILED && asker_now_ms() < until_ms) {
        asker_pause();
        s = arrival_check(j, &a, msg);
    }
    asker_close(&a);
    return s;
}

static struct status join_steps(struct joiner *j, struct host_joined *out, struct errmsg *msg)
{
    struct identity id;
    TRY(pki_token_parse((const char *)j->wish->token.data, j->wish->token.size, &j->token, msg));
    TRY(pki_identity_of(j->token.cert_pem, &id, msg));
    j->cluster = id.cluster;
    token_localize(j);
    TRY(host_config_check_faults(j->wish->allow_faults, msg));
    TRY(examine(j, msg));
    TRY(address_choose(j, msg));
    /* An interrupted run may have left the listen address that skep-scheduler join writes. */
    j->sets_address =
        j->sets_address || (j->outside && strcmp(j->own.listen, j->own.address) == 0 &&
                            !host_unit_is_active(j->host, j->role->program));
    if (j->role->role == ROLE_SCHEDULER) {
        TRY(cluster_key_provide(j, msg));
    }
    TRY(host_data_prepare(j->host, j->role, msg));
    TRY(j->member ? join_data_finish(host_data(j->host, j->role, "").text, &j->token, msg)
                  : join_anew(j, msg));
    bool changed = !j->member || j->outside || !host_unit_is_active(j->host, j->role->program);
    const bool is_beside = j->role->role != ROLE_SCHEDULER && j->local.loopback[0] != '\0';
    const struct host_places places = {.own = j->sets_address ? &j->address : nullptr,
                                       .scheduler = is_beside ? &j->local : nullptr};
    TRY(host_config_apply(j->host, j->role, &places, j->wish, &changed, msg));
    TRY(host_start(j->host, j->role, msg));
    TRY(arrival_wait(j, msg));
    *out = (struct host_joined){.role = j->role,
                                .cluster = j->cluster,
                                .name = j->own.name,
                                .already = j->member && !j->outside,
                                .changed = changed};
    memcpy(out->address, j->own.address, sizeof out->address);
    return status_ok();
}

struct status host_join(const struct host *h, const struct host_wish *wish, struct host_joined *out,
                        struct errmsg *msg)
{
    struct joiner j = {.host = h, .wish = wish};
    struct status s = join_steps(&j, out, msg);
    membership_close(&j.own);
    pki_token_close(&j.token);
    return s;
}
