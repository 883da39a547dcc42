/* This machine as `skep host` sees it: the packages' paths, users, programs and systemd units.
 *
 * $SKEP_HOST_ROOT puts all paths below a directory and replaces systemctl by DIR/systemctl.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_HOST_H
#define CLI_HOST_HOST_H

#include "cli/common/cli.h"
#include "common/pki/identity.h"

enum { HOST_ROOT_BYTES = 1024, HOST_PATH_BYTES = 2048, HOST_TIMEOUT_MS = 120 * 1000 };

struct host_role {
    enum role role;
    const char *name;    /* as in NAME.yaml */
    const char *program; /* also the unit's name */
    const char *package;
    const char *user; /* NULL: root */
    uint16_t port;
};

enum { HOST_SCHEDULER, HOST_AGENT, HOST_WEB, HOST_ROLES };
extern const struct host_role host_roles[HOST_ROLES];

struct host {
    char root[HOST_ROOT_BYTES];
    char bin[HOST_ROOT_BYTES]; /* the directory of this program */
    uint64_t timeout_ms;       /* of each wait */
    int lock_fd;
};

struct host_path {
    char text[HOST_PATH_BYTES];
};

/* timeout: the text of --timeout, or NULL for default_ms. INVALID, IO. */
struct status host_open(struct host *h, const char *timeout, uint64_t default_ms,
                        struct errmsg *msg);
void host_close(struct host *h);
bool host_is_privileged(const struct host *h);
/* DENIED without root. */
struct status host_need_root(const struct host *h, struct errmsg *msg);
/* Checks for root and systemd, and waits until no other command changes this host. */
struct status host_lock(struct host *h, struct errmsg *msg);
bool host_has_systemd(const struct host *h);

/* NULL: no machine has that role. */
const struct host_role *host_role_find(const char *name);
/* Sets wanted[i] for each role in a comma-separated list, which may be NULL. INVALID. */
struct status host_roles_parse(const char *list, bool wanted[HOST_ROLES], struct errmsg *msg);
/* The host name up to its first dot, in lower case. */
void host_short_name(char out[NAME_BYTES_MAX + 1]);

struct host_path host_config(const struct host *h, const struct host_role *r);
struct host_path host_cluster_key(const struct host *h);
/* A file in the role's data directory; "": the directory. */
struct host_path host_data(const struct host *h, const struct host_role *r, const char *file);
struct host_path host_program(const struct host *h, const struct host_role *r);
bool host_exists(struct host_path path);

/* NOT_FOUND, naming the package, when the role's program is missing. */
struct status host_need_program(const struct host *h, const struct host_role *r,
                                struct errmsg *msg);
/* Creates the role's data directory, and gives it and its keys to the role's user. */
struct status host_data_prepare(const struct host *h, const struct host_role *r,
                                struct errmsg *msg);
/* Installs the text of a cluster key for the scheduler. Another key that is there is renamed, never
 * deleted; CONFLICT while the scheduler runs with it. */
struct status host_cluster_key_put(const struct host *h, const char *key, struct errmsg *msg);

/* Runs a program, with the input on its stdin. Its stdout is dropped. FAILED when it
 * exits with another code than 0. It has a session of its own, so that Ctrl-C cannot end a join
 * between spending the token and storing the certificate. */
struct status host_run(const char *const *argv, struct bytes input, struct errmsg *msg);

bool host_unit_is_active(const struct host *h, const char *unit);
struct status host_unit(const struct host *h, const char *verb, const char *unit,
                        struct errmsg *msg);
/* Enables and starts the role's unit, and returns when the daemon has reported readiness. */
struct status host_start(const struct host *h, const struct host_role *r, struct errmsg *msg);

/* Prints the fields as one JSON object, or else the text. */
int host_report(const struct cli *cli, const struct pair *fields, size_t count, const char *text);

#endif
