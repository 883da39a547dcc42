#include "cli/host/host.h"

#include "cli/common/child.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/mem.h"
#include "common/pki/pki.h"

#include <ctype.h>
#include <fcntl.h>
#include <jansson.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

const struct host_role host_roles[HOST_ROLES] = {
    [HOST_SCHEDULER] = {ROLE_SCHEDULER, "scheduler", "skep-scheduler", "skep-scheduler", "skep",
                        7400},
    [HOST_AGENT] = {ROLE_AGENT, "agent", "skep-agent", "skep-agent", nullptr, 7401},
    [HOST_WEB] = {ROLE_WEB, "web", "skep-web", "skep-scheduler", "skep-web", 8443},
};

struct status host_open(struct host *h, const char *timeout, uint64_t default_ms,
                        struct errmsg *msg)
{
    *h = (struct host){.lock_fd = -1};
    const char *root = getenv("SKEP_HOST_ROOT");
    if (root != nullptr && root[0] != '\0' && (root[0] != '/' || strlen(root) >= sizeof h->root)) {
        return status_fail(msg, STATUS_INVALID,
                           "SKEP_HOST_ROOT: not an absolute path of less than %zu bytes",
                           sizeof h->root);
    }
    (void)snprintf(h->root, sizeof h->root, "%s", root == nullptr ? "" : root);
    if (readlink("/proc/self/exe", h->bin, sizeof h->bin - 1) <= 0) {
        return file_error(msg, "read", "/proc/self/exe");
    }
    *strrchr(h->bin, '/') = '\0';
    uint32_t given_ms = 0;
    TRY(timeout_of(timeout, &given_ms, msg));
    h->timeout_ms = timeout == nullptr ? default_ms : given_ms;
    return status_ok();
}

void host_close(struct host *h)
{
    cleanup_close(&h->lock_fd);
    h->lock_fd = -1;
}

bool host_is_privileged(const struct host *h)
{
    return geteuid() == 0 || h->root[0] != '\0';
}

struct status host_need_root(const struct host *h, struct errmsg *msg)
{
    return host_is_privileged(h)
               ? status_ok()
               : status_fail(msg, STATUS_DENIED, "this command needs root: run it with sudo");
}

/* ---- Roles and paths ---- */

const struct host_role *host_role_find(const char *name)
{
    for (size_t i = 0; i < HOST_ROLES; i++) {
        if (strcmp(host_roles[i].name, name) == 0) {
            return &host_roles[i];
        }
    }
    return nullptr;
}

struct status host_roles_parse(const char *list, bool wanted[HOST_ROLES], struct errmsg *msg)
{
    for (const char *at = list; at != nullptr;) {
        char name[32];
        size_t size = strcspn(at, ",");
        (void)snprintf(name, sizeof name, "%.*s", (int)size, at);
        const struct host_role *r = host_role_find(name);
        if (r == nullptr) {
            return status_fail(msg, STATUS_INVALID, "--role: \"%s\" is not scheduler, agent or web",
                               name);
        }
        wanted[r - host_roles] = true;
        at = at[size] == ',' ? at + size + 1 : nullptr;
    }
    return status_ok();
}

void host_short_name(char out[NAME_BYTES_MAX + 1])
{
    char name[256] = "";
    (void)gethostname(name, sizeof name - 1);
    size_t size = 0;
    for (; size < NAME_BYTES_MAX && name[size] != '\0' && name[size] != '.'; size++) {
        out[size] = (char)tolower((unsigned char)name[size]);
    }
    out[size] = '\0';
}

struct host_path host_config(const struct host *h, const struct host_role *r)
{
    struct host_path p;
    (void)snprintf(p.text, sizeof p.text, "%s/etc/skep/%s.yaml", h->root, r->name);
    return p;
}

struct host_path host_cluster_key(const struct host *h)
{
    struct host_path p;
    (void)snprintf(p.text, sizeof p.text, "%s/etc/skep/cluster.key", h->root);
    return p;
}

struct host_path host_data(const struct host *h, const struct host_role *r, const char *file)
{
    struct host_path p;
    (void)snprintf(p.text, sizeof p.text, "%s/var/lib/skep/%s%s%s", h->root, r->name,
                   file[0] == '\0' ? "" : "/", file);
    return p;
}

struct host_path host_program(const struct host *h, const struct host_role *r)
{
    struct host_path p;
    (void)snprintf(p.text, sizeof p.text, "%s/%s", h->bin, r->program);
    return p;
}

bool host_exists(struct host_path path)
{
    return access(path.text, F_OK) == 0;
}

static struct host_path systemctl(const struct host *h)
{
    struct host_path p;
    (void)snprintf(p.text, sizeof p.text, "%s%ssystemctl", h->root, h->root[0] == '\0' ? "" : "/");
    return p;
}

bool host_has_systemd(const struct host *h)
{
    return h->root[0] != '\0' ? host_exists(systemctl(h))
                              : access("/run/systemd/system", F_OK) == 0;
}

struct status host_lock(struct host *h, struct errmsg *msg)
{
    TRY(host_need_root(h, msg));
    if (!host_has_systemd(h)) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "systemd does not run on this host; see \"Run without systemd\" in "
                           "operate/install.md");
    }
    struct host_path lock;
    (void)snprintf(lock.text, sizeof lock.text, "%s/run/skep-host.lock", h->root);
    TRY(folders_make_above(host_cluster_key(h).text, msg));
    TRY(folders_make_above(lock.text, msg));
    /* Any user who can open the file can hold the lock. */
    h->lock_fd = open(lock.text, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    if (h->lock_fd < 0) {
        return file_error(msg, "open", lock.text);
    }
    if (flock(h->lock_fd, LOCK_EX | LOCK_NB) == 0) {
        return status_ok();
    }
    (void)fputs("skep: waiting for another skep host command to end\n", stderr);
    return flock(h->lock_fd, LOCK_EX) == 0 ? status_ok() : file_error(msg, "lock", lock.text);
}

struct status host_need_program(const struct host *h, const struct host_role *r, struct errmsg *msg)
{
    return host_exists(host_program(h, r))
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND, "the role %s needs the package %s", r->name,
                             r->package);
}

/* ---- Owners ---- */

static struct status give(const struct host *h, const struct host_role *r, const char *path,
                          struct errmsg *msg)
{
    if (r->user == nullptr || h->root[0] != '\0') {
        return status_ok();
    }
    const struct passwd *user = getpwnam(r->user);
    if (user == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "the user %s is missing: run systemd-sysusers",
                           r->user);
    }
    return chown(path, user->pw_uid, user->pw_gid) == 0 ? status_ok()
                                                        : file_error(msg, "chown", path);
}

struct status host_data_prepare(const struct host *h, const struct host_role *r, struct errmsg *msg)
{
    const struct host_path data = host_data(h, r, "");
    TRY(folders_make(data.text, msg));
    TRY(give(h, r, data.text, msg));
    TRY(folders_give_to_owner(data.text, "pki", msg));
    return folders_give_to_owner(data.text, "keys", msg);
}

static struct status cluster_key_set_aside(const struct host *h, const char *path,
                                           struct errmsg *msg)
{
    char aside[HOST_PATH_BYTES + 32];
    if (host_unit_is_active(h, host_roles[HOST_SCHEDULER].program)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the running scheduler has another cluster key in %s", path);
    }
    unsigned number = 0;
    do {
        (void)snprintf(aside, sizeof aside, "%s.old%u", path, ++number);
    } while (access(aside, F_OK) == 0);
    if (rename(path, aside) != 0) {
        return file_error(msg, "rename", path);
    }
    (void)fprintf(stderr, "skep: another cluster key was installed; it is now %s\n", aside);
    return status_ok();
}

struct status host_cluster_key_put(const struct host *h, const char *key, struct errmsg *msg)
{
    const struct host_path path = host_cluster_key(h);
    char *old = nullptr;
    bool same = status_is_ok(pki_read(path.text, true, &old, nullptr)) &&
                strcspn(old, "\n") == strcspn(key, "\n") &&
                strncmp(old, key, strcspn(key, "\n")) == 0;
    pki_key_free(old);
    if (!same && host_exists(path)) {
        TRY(cluster_key_set_aside(h, path.text, msg));
    }
    if (!same) {
        TRY(pki_write(path.text, true, key, msg));
    }
    return give(h, &host_roles[HOST_SCHEDULER], path.text, msg);
}

/* ---- Programs and units ---- */

struct status host_run(const char *const *argv, struct bytes input, struct errmsg *msg)
{
    AUTO_CLOSE int in = -1;
    TRY(child_input(input, &in, msg));
    pid_t pid = 0;
    const struct child_options files = {
        .fds = {in, -1, STDERR_FILENO}, .count = 3, .detached = true};
    if (!status_is_ok(child_spawn(argv[0], argv, &files, &pid, msg))) {
        return status_of(STATUS_FAILED);
    }
    int outcome = 0;
    if (waitpid(pid, &outcome, 0) != pid) {
        return file_error(msg, "wait for", argv[0]);
    }
    return outcome == 0 ? status_ok()
                        : status_fail(msg, STATUS_FAILED, "%s %s failed", argv[0], argv[1]);
}

struct status host_unit(const struct host *h, const char *verb, const char *unit,
                        struct errmsg *msg)
{
    const struct host_path program = systemctl(h);
    struct status s = host_run((const char *[]){program.text, verb, "--quiet", unit, nullptr},
                               bytes_of(nullptr, 0), nullptr);
    return status_is_ok(s)
               ? s
               : status_fail(msg, s.code, "systemctl %s %s failed; see journalctl -u %s", verb,
                             unit, unit);
}

bool host_unit_is_active(const struct host *h, const char *unit)
{
    return host_has_systemd(h) && status_is_ok(host_unit(h, "is-active", unit, nullptr));
}

struct status host_start(const struct host *h, const struct host_role *r, struct errmsg *msg)
{
    TRY(host_unit(h, "enable", r->program, msg));
    return host_unit(h, "start", r->program, msg);
}

int host_report(const struct cli *cli, const struct pair *fields, size_t count, const char *text)
{
    if (!cli->json) {
        return output_done(cli, nullptr, 0, "%s", text);
    }
    json_t *object = mem_must(json_object());
    for (const struct pair *p = fields; p < fields + count; p++) {
        (void)json_object_set_new(object, p->key,
                                  p->value_kind == 2 ? json_boolean(strcmp(p->value, "true") == 0)
                                                     : json_string(p->value));
    }
    return output_json(stdout, object, 0);
}
