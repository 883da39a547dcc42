#include "cli/dev/dev_users.h"

#include "cli/common/cli.h"
#include "cli/dev/dev_folder.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

enum { ASK_MS = 5000 };

/* Reads the state of the development cluster whose authority the folder is. */
static bool dev_of(const char *ca_folder, struct dev *d)
{
    struct errmsg msg = {.text = ""};
    char *path = realpath(ca_folder, nullptr);
    char *slash = path == nullptr ? nullptr : strrchr(path, '/');
    bool found = slash != nullptr && strcmp(slash, "/ca") == 0;
    if (found) {
        *slash = '\0';
        found = status_is_ok(dev_find(d, path, &msg)) && status_is_ok(dev_state_read(d, &msg));
    }
    free(path);
    return found;
}

struct status dev_root_connect(const struct dev *d, struct client **out, struct errmsg *msg)
{
    char addresses[DEV_SCHEDULERS_MAX][24], *schedulers[DEV_SCHEDULERS_MAX];
    char name[] = DEV_NAME, files[3][CONFIG_PATH_BYTES_MAX + 1];
    struct context k = {
        .name = name, .schedulers = schedulers, .ca = files[0], .cert = files[1], .key = files[2]};
    dev_path(d, "user", "ca.crt", k.ca);
    dev_path(d, "user", "cert.pem", k.cert);
    dev_path(d, "user", "key.pem", k.key);
    for (size_t i = 0; i < d->count && k.schedulers_count < DEV_SCHEDULERS_MAX; i++) {
        const struct daemon *one = &d->daemons[i];
        if (strcmp(one->kind, "scheduler") == 0 && one->port > 0 && dev_alive(one)) {
            char *address = addresses[k.schedulers_count];
            (void)snprintf(address, sizeof addresses[0], "127.0.0.1:%d", one->port);
            schedulers[k.schedulers_count++] = address;
        }
    }
    return k.schedulers_count > 0 ? client_open(out, &k, msg)
                                  : status_fail(msg, STATUS_NOT_FOUND, "no scheduler runs");
}

/* EXISTS: he needs none, since he has a binding or the cluster's version knows no roles. */
static struct status root_grant(struct client *c, const char *user, struct errmsg *msg)
{
    struct pair args[] = {{.key = "role", .value = "root"},
                          {.key = "in", .value = "cluster"},
                          {.key = "reason", .value = "skep ca issue"}};
    const struct query has = {.what = "bindings", .name = user};
    const struct message grant = {
        .type = MESSAGE_ADMIN,
        .admin = {
            .action = "access.grant", .name = user, .args = args, .args_count = countof(args)}};
    struct arena a = {};
    struct records bindings = {.rows_count = 0};
    struct status s = cli_records_within(c, has, ASK_MS, &a, &bindings, msg);
    arena_close(&a);
    if (s.code == STATUS_INVALID || bindings.rows_count > 0) {
        return status_of(STATUS_EXISTS);
    }
    s = status_is_ok(s) ? client_tell(c, &grant, ASK_MS, msg) : s;
    return s.code == STATUS_UNSUPPORTED ? status_of(STATUS_EXISTS) : s;
}

void dev_users_admit(const char *ca_folder, const struct identity *who)
{
    struct dev d = {.count = 0};
    if (who->role != ROLE_USER || strcmp(who->cluster.text, DEV_NAME) != 0 ||
        !dev_of(ca_folder, &d)) {
        return;
    }
    struct errmsg msg = {.text = ""};
    struct client *c = nullptr;
    struct status s = dev_root_connect(&d, &c, &msg);
    if (status_is_ok(s)) {
        s = root_grant(c, who->name.text, &msg);
    }
    client_close(c);
    if (status_is_ok(s)) {
        (void)fprintf(stderr, "skep: %s has the role root in this development cluster\n",
                      who->name.text);
    } else if (s.code != STATUS_EXISTS) {
        (void)cli_fail(
            status_prefix(&msg, s, "%s got no role; see skep access grant", who->name.text),
            msg.text);
    }
}
