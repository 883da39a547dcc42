/* skep host leave, and drain and resume, which skep-drain.service runs at shutdown and at boot.
 *
 * A role leaves in the cluster first. Its configuration file goes last, so a run completes an
 * interrupted one. */
#include "cli/host/asker.h"
#include "cli/host/membership.h"

#include "common/cleanup.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "common/seal/wrap.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum {
    DRAIN_MS = 60 * 1000,
    LEAVE_MS = 10 * 60 * 1000,
    DRAIN_GRACE_MS = 5000, /* for instances to stop after the deadline */
    ABSENT_MS = 5000,      /* an agent registers with a new leader within this time */
    LEADER_MS = 15 * 1000, /* a shutdown does not wait longer for a leader */
};

#define ASIDE "left."

static const struct host_role *const agent = &host_roles[HOST_AGENT];

static struct status own_act(struct host_asker *a, const char *action, struct errmsg *msg)
{
    return asker_admin(a, &(struct admin){.action = action, .name = ""}, msg);
}

static struct status need_certificate(const struct membership *m, struct errmsg *msg)
{
    return m->credentials.cert_pem != nullptr ? status_ok()
                                              : status_fail(msg, STATUS_DENIED, "%s", m->why.text);
}

/* ---- Draining ---- */

/* The request is repeated, because a new leader does not know the deadline, and an operator or an
 * isolation check may cordon the node meanwhile. *state: what the node is at the end. */
static struct status drain(struct host_asker *a, uint64_t timeout_ms, const char **state,
                           struct errmsg *msg)
{
    const uint64_t until_ms = asker_now_ms() + timeout_ms;
    for (uint64_t seen_ms = asker_now_ms();; asker_pause()) {
        uint64_t now_ms = asker_now_ms();
        char left[24];
        (void)snprintf(left, sizeof left, "%" PRIu64, until_ms > now_ms ? until_ms - now_ms : 0);
        struct pair deadline = {.key = "deadline_ms", .value = left};
        const struct admin begin = {
            .action = "own.drain", .name = "", .args = &deadline, .args_count = 1};
        TRY(asker_admin(a, &begin, msg));
        TRY(asker_own(a, msg));
        bool absent = asker_state_is(a, "absent");
        seen_ms = absent ? seen_ms : asker_now_ms();
        *state = absent ? "absent" : asker_state_is(a, "drained") ? "drained" : "draining";
        if (asker_state_is(a, "drained") || now_ms > seen_ms + ABSENT_MS ||
            now_ms > until_ms + DRAIN_GRACE_MS) {
            return status_ok();
        }
    }
}

/* Waits for a leader without limit unless --timeout is given: at boot there may be none for
 * long. */
static struct status resume(struct host_asker *a, const char **state, struct errmsg *msg)
{
    const uint64_t until_ms = asker_now_ms() + LEADER_MS;
    struct status s = own_act(a, "own.resume", msg);
    /* After a crash, the leader may still have the connection from this host's former address. */
    while (s.code == STATUS_EXISTS && asker_now_ms() < until_ms) {
        asker_pause();
        s = own_act(a, "own.resume", msg);
    }
    if (s.code != STATUS_NOT_FOUND) { /* A new node has not registered yet. */
        TRY(s);
    }
    TRY(asker_own(a, msg));
    *state = asker_field(a, "state");
    return status_ok();
}

static int drain_or_resume(struct cli *cli, bool drains)
{
    struct host h;
    struct membership m = {.data = ""};
    struct errmsg msg = {.text = ""};
    const char *state = "";
    struct status s = host_open(&h, cli->options.timeout, drains ? DRAIN_MS : UINT64_MAX / 4, &msg);
    struct host_asker a = {.link.credentials = &m.credentials,
                           .patience_ms = drains ? LEADER_MS : h.timeout_ms};
    s = status_is_ok(s) ? host_need_root(&h, &msg) : s;
    s = status_is_ok(s) ? membership_read(&m, &h, agent, &msg) : s;
    s = status_is_ok(s) ? need_certificate(&m, &msg) : s;
    if (status_is_ok(s)) {
        s = drains ? drain(&a, h.timeout_ms, &state, &msg) : resume(&a, &state, &msg);
    }
    char text[ERRMSG_BYTES_MAX];
    (void)snprintf(text, sizeof text, "node %s is %s", m.name.text, state);
    const struct pair fields[] = {{"name", m.name.text, 0}, {"state", state, 0}};
    int code = status_is_ok(s) ? host_report(cli, fields, 2, text) : cli_fail(s, msg.text);
    code = code == CLI_DONE && drains && strcmp(state, "draining") == 0 ? CLI_FAILED : code;
    asker_close(&a);
    membership_close(&m);
    host_close(&h);
    return code;
}

int verb_host_drain(struct cli *cli)
{
    return drain_or_resume(cli, true);
}

int verb_host_resume(struct cli *cli)
{
    return drain_or_resume(cli, false);
}

/* ---- Leaving the cluster ---- */

static struct status node_leave(const struct host *h, const struct membership *m,
                                struct host_asker *a, struct errmsg *msg)
{
    const char *state;
    struct status s = need_certificate(m, msg);
    s = status_is_ok(s) ? drain(a, h->timeout_ms, &state, msg) : s;
    if (s.code == STATUS_DENIED || s.code == STATUS_EXISTS) {
        (void)fprintf(stderr, "skep: this host does not act for node %s any more: %s\n",
                      m->name.text, msg->text);
        return status_ok();
    }
    s = status_is_ok(s) ? own_act(a, "own.remove", msg) : s;
    /* The removal revokes the certificate, and may close the connection before the answer. */
    return s.code == STATUS_DENIED || s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

static struct status scheduler_leave(const struct membership *m, struct host_asker *a,
                                     struct errmsg *msg)
{
    TRY(need_certificate(m, msg));
    TRY(asker_own(a, msg));
    struct status s = asker_state_is(a, "outside") ? status_ok() : own_act(a, "own.remove", msg);
    return s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

/* A gateway holds nothing of the cluster's, so it can leave without a leader. */
static struct status gateway_leave(const struct membership *m, struct host_asker *a)
{
    struct errmsg why = {.text = ""};
    struct status s = need_certificate(m, &why);
    s = status_is_ok(s) ? own_act(a, "own.remove", &why) : s;
    if (!status_is_ok(s) && s.code != STATUS_UNSUPPORTED) {
        (void)fprintf(stderr,
                      "skep: if the cluster still lists this gateway, run skep gateway remove %s "
                      "(%s)\n",
                      m->name.text, why.text);
    }
    return status_ok();
}

/* ---- Clearing the host ---- */

static struct status folder_delete(const char *data, const char *name, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 32];
    (void)snprintf(path, sizeof path, "%s/%s", data, name);
    return unlink(path) == 0 ? status_ok() : package_remove(path, msg);
}

/* The scheduler's user can write to the data directory, so a link there is not followed. */
static struct status entry_move(int data, const char *name, const char *aside, struct errmsg *msg)
{
    AUTO_CLOSE int to = mkdirat(data, aside, 0700) == 0 || errno == EEXIST
                            ? openat(data, aside, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
                            : -1;
    return to >= 0 && renameat(data, name, to, name) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "move %s to %s: %s", name, aside, strerror(errno));
}

/* The data directory may be a mount point, so it stays. Its entries move into its subdirectory
 * `aside`, or are deleted if that is NULL. What earlier runs have set aside stays. */
static struct status data_empty(const char *data, const char *aside, struct errmsg *msg)
{
    DIR *dir = opendir(data);
    struct status s = status_ok();
    for (const struct dirent *e;
         dir != nullptr && status_is_ok(s) && (e = readdir(dir)) != nullptr;) {
        if (e->d_name[0] == '.' || strncmp(e->d_name, ASIDE, strlen(ASIDE)) == 0 ||
            strcmp(e->d_name, "lost+found") == 0) {
            continue;
        }
        s = aside == nullptr
                ? folder_delete(data, e->d_name, msg)
                : status_prefix(msg, entry_move(dirfd(dir), e->d_name, aside, msg), "%s", data);
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return s;
}

static struct status agent_clear(const struct host *h, const struct membership *m,
                                 struct errmsg *msg)
{
    const struct host_path program = host_program(h, agent), own = host_data(h, agent, "");
    TRY(host_run((const char *[]){program.text, "stop-instances", "--data", m->data, nullptr},
                 bytes_of(nullptr, 0), msg));
    /* A directory that an operator chose may hold other files. */
    if (strcmp(m->data, own.text) != 0) {
        return folder_delete(m->data, "pki", msg);
    }
    return data_empty(own.text, nullptr, msg);
}

/* Keys that an operator has installed elsewhere may be the only copy. */
static void other_keys_tell(const struct host *h)
{
    struct scheduler_config *c;
    const struct host_path config = host_config(h, &host_roles[HOST_SCHEDULER]);
    if (!status_is_ok(scheduler_config_load(config.text, &c, nullptr))) {
        return;
    }
    const char *seal = c->seal.cluster_key,
               *keys[] = {c->ca_key, c->identity.key,
                          seal == nullptr ? nullptr : wrap_after(seal, WRAP_FROM_FILE)};
    for (size_t i = 0; i < countof(keys); i++) {
        if (keys[i] != nullptr && access(keys[i], F_OK) == 0) {
            (void)fprintf(stderr, "skep: %s still has a secret key; delete it\n", keys[i]);
        }
    }
    scheduler_config_close(c);
}

/* Without the cluster's confirmation, this disk may have the only copy of the cluster's state and
 * key, so nothing is deleted. Audit files are kept in any case. */
static struct status scheduler_clear(const struct host *h, const struct membership *m,
                                     bool confirmed, struct errmsg *msg)
{
    const struct host_role *r = &host_roles[HOST_SCHEDULER];
    if (confirmed) {
        const struct host_path program = host_program(h, r), config = host_config(h, r);
        TRY(host_run((const char *[]){program.text, "wipe", "--config", config.text, "--payloads",
                                      "--yes", nullptr},
                     bytes_of(nullptr, 0), msg));
        TRY(folder_delete(m->data, "pki", msg));
        (void)unlink(host_cluster_key(h).text);
        other_keys_tell(h);
    }
    if (access(m->data, F_OK) != 0) {
        return status_ok();
    }
    char aside[32];
    (void)snprintf(aside, sizeof aside, ASIDE "%lld", (long long)time(nullptr));
    TRY(data_empty(m->data, aside, msg));
    (void)fprintf(stderr, "skep: the scheduler's %s in %s/%s\n",
                  confirmed ? "audit files and code remain" : "data and keys remain", m->data,
                  aside);
    return status_ok();
}

static struct status role_clear(const struct host *h, const struct host_role *r,
                                const struct membership *m, bool confirmed, struct errmsg *msg)
{
    const struct host_path config = host_config(h, r);
    char left[HOST_PATH_BYTES + 8];
    (void)snprintf(left, sizeof left, "%s.left", config.text);
    TRY(host_unit(h, "disable", r->program, msg));
    TRY(host_unit(h, "stop", r->program, msg));
    TRY(r->role == ROLE_AGENT       ? agent_clear(h, m, msg)
        : r->role == ROLE_SCHEDULER ? scheduler_clear(h, m, confirmed, msg)
                                    : folder_delete(m->data, "pki", msg));
    TRY(r == &host_roles[HOST_WEB] ? folder_delete(m->data, "https.pem", msg) : status_ok());
    if (rename(config.text, left) != 0) {
        return status_fail(msg, STATUS_IO, "rename %s: %s", config.text, strerror(errno));
    }
    if (r->role == ROLE_AGENT) {
        TRY(host_unit(h, "stop", "skep-drain", msg));
        TRY(host_unit(h, "stop", "skep-instances", msg));
    }
    return status_ok();
}

/* A daemon's user who owns the configuration could name any directory for root to empty. */
static struct status data_check(const struct host *h, const struct host_role *r,
                                const struct membership *m, struct errmsg *msg)
{
    const struct host_path config = host_config(h, r);
    struct stat file;
    if (stat(config.text, &file) == 0 && (file.st_uid == 0 || file.st_uid == geteuid() ||
                                          strcmp(m->data, host_data(h, r, "").text) == 0)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "%s does not belong to root; if %.200s is this %s's data directory, give "
                       "that file to root and repeat this",
                       config.text, m->data, r->name);
}

static struct status role_leave(const struct host *h, const struct host_role *r, bool force,
                                struct errmsg *msg)
{
    struct membership m;
    struct host_asker a = {.link.credentials = &m.credentials,
                           .patience_ms =
                               force || r->role == ROLE_WEB ? LEADER_MS : CLIENT_REQUEST_MS};
    struct status s = membership_read(&m, h, r, msg);
    s = status_is_ok(s) ? data_check(h, r, &m, msg) : s;
    if (status_is_ok(s)) {
        struct status told = r->role == ROLE_AGENT       ? node_leave(h, &m, &a, msg)
                             : r->role == ROLE_SCHEDULER ? scheduler_leave(&m, &a, msg)
                                                         : gateway_leave(&m, &a);
        asker_close(&a);
        if (!status_is_ok(told) && force) {
            (void)fprintf(stderr, "skep: the cluster has not removed %s %s: %s\n", r->name,
                          m.name.text, msg->text);
        }
        s = status_is_ok(told) || force
                ? role_clear(h, r, &m, status_is_ok(told), msg)
                : status_prefix(msg, told, "%s %s cannot leave without --force", r->name,
                                m.name.text);
    }
    membership_close(&m);
    return s;
}

static struct status leave(const struct cli *cli, struct host *h, json_t *left, struct errmsg *msg)
{
    /* The agent and the gateway may need this host's scheduler. */
    static const int order[HOST_ROLES] = {HOST_AGENT, HOST_WEB, HOST_SCHEDULER};
    bool wanted[HOST_ROLES] = {false};
    TRY(host_roles_parse(cli->options.role != nullptr ? cli->options.role : "scheduler,agent,web",
                         wanted, msg));
    TRY(host_lock(h, msg));
    for (size_t i = 0; i < HOST_ROLES; i++) {
        const struct host_role *r = &host_roles[order[i]];
        if (!wanted[order[i]] || !host_exists(host_config(h, r))) {
            continue;
        }
        TRY(role_leave(h, r, cli->options.force != 0, msg));
        (void)json_array_append_new(left, json_string(r->name));
        if (!cli->json) {
            (void)printf("left as %s\n", r->name);
        }
    }
    return status_ok();
}

int verb_host_leave(struct cli *cli)
{
    struct host h;
    struct errmsg msg = {.text = ""};
    json_t *left = mem_must(json_array());
    struct status s = host_open(&h, cli->options.timeout, LEAVE_MS, &msg);
    s = status_is_ok(s) ? leave(cli, &h, left, &msg) : s;
    host_close(&h);
    const bool changed = json_array_size(left) > 0;
    int code = status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
    if (code == CLI_DONE && cli->json) {
        code = output_json(stdout,
                           mem_must(json_pack("{s:O, s:b}", "left", left, "changed", changed)), 0);
    } else if (code == CLI_DONE && !changed) {
        (void)puts("left already");
    }
    json_decref(left);
    return code;
}
