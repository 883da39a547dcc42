#include "cli/host/membership.h"

#include "cli/host/host_address.h"
#include "common/cleanup.h"
#include "common/config/config_web.h"
#include "common/net/own_address.h"
#include "common/store/disk_space.h"

#include <string.h>
#include <time.h>

enum { PATH_BYTES = CONFIG_PATH_BYTES_MAX + 32 };

bool membership_knows(const struct membership *m, const char *scheduler)
{
    for (size_t i = 0; i < m->credentials.addresses_count; i++) {
        if (strcmp(m->credentials.addresses[i], scheduler) == 0) {
            return true;
        }
    }
    return false;
}

void membership_learn(struct membership *m, const char *scheduler)
{
    struct pki_token *c = &m->credentials;
    if (c->addresses_count < PKI_ADDRESSES_MAX && !membership_knows(m, scheduler) &&
        status_is_ok(address_check(scheduler, 1, nullptr))) {
        (void)snprintf(c->addresses[c->addresses_count++], sizeof c->addresses[0], "%s", scheduler);
    }
}

static bool pair_read(struct membership *m, const char *cert, const char *key, struct errmsg *msg)
{
    struct pki_pair pair = {.cert_path = cert, .key_path = key};
    if (!status_is_ok(pki_pair_read(&pair, m->credentials.ca_pem, (int64_t)time(nullptr), msg))) {
        return false;
    }
    m->credentials.cert_pem = pair.cert_pem;
    m->credentials.key_pem = pair.key_pem;
    return true;
}

/* A scheduler keeps renewed certificates in DATA/pki, wherever its first one is. */
static void files_read(struct membership *m, const char *data, const struct config_identity *files)
{
    char cert[PATH_BYTES], key[PATH_BYTES];
    (void)snprintf(m->data, sizeof m->data, "%s", data);
    (void)snprintf(cert, sizeof cert, "%s/pki/cert.pem", data);
    (void)snprintf(key, sizeof key, "%s/pki/key.pem", data);
    if (status_is_ok(pki_read(files->ca, false, &m->credentials.ca_pem, &m->why)) &&
        !pair_read(m, files->cert, files->key, &m->why)) {
        (void)pair_read(m, cert, key, nullptr);
    }
}

static void addresses_take(struct membership *m, const char *listen, const char *advertise,
                           const char *data)
{
    struct own_address now;
    (void)snprintf(m->listen, sizeof m->listen, "%s", listen == nullptr ? "" : listen);
    own_address_init(&now, m->listen, advertise == nullptr ? "" : advertise, data);
    (void)snprintf(m->address, sizeof m->address, "%s", now.text);
    m->has_followed = strcmp(now.text, now.configured) != 0;
}

static struct status scheduler_read(struct membership *m, const char *path, struct errmsg *msg)
{
    struct scheduler_config *c;
    TRY(scheduler_config_load(path, &c, msg));
    m->cluster = c->cluster;
    m->name = c->id;
    m->raft_free_min = c->free_bytes_min;
    addresses_take(m, c->listen, c->advertise, c->data);
    files_read(m, c->data, &c->identity);
    char loopback[HOST_LOOPBACK_BYTES];
    membership_learn(m, host_address_loopback(c->listen, loopback) ? loopback : m->address);
    for (size_t i = 0; i < c->peers_count; i++) {
        membership_learn(m, c->peers[i].address);
    }
    scheduler_config_close(c);
    return status_ok();
}

/* The agent saves the schedulers that its leader has named in DATA/schedulers. */
static struct status agent_read(struct membership *m, const char *path, struct errmsg *msg)
{
    struct agent_config *c;
    char learnt[PATH_BYTES], line[CONFIG_ADDRESS_BYTES_MAX + 2];
    TRY(agent_config_load(path, &c, msg));
    m->cluster = c->cluster;
    m->name = c->name;
    m->raft_free_min = DISK_RESERVE_BYTES;
    addresses_take(m, c->listen, c->advertise != nullptr ? c->advertise : c->listen, c->data);
    files_read(m, c->data, &c->identity);
    (void)snprintf(learnt, sizeof learnt, "%s/schedulers", c->data);
    AUTO_FILE FILE *f = fopen(learnt, "re");
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        line[strcspn(line, "\n")] = '\0';
        membership_learn(m, line);
    }
    for (size_t i = 0; i < c->schedulers_count; i++) {
        membership_learn(m, c->schedulers[i]);
    }
    agent_config_close(c);
    return status_ok();
}

static struct status web_read(struct membership *m, const char *path, struct errmsg *msg)
{
    struct web_config *c;
    TRY(web_config_load(path, &c, msg));
    m->cluster = c->cluster;
    m->name = c->name;
    addresses_take(m, c->http_listen, nullptr, c->data);
    const char *port = strrchr(m->listen, ':');
    (void)snprintf(m->address, sizeof m->address, "%s%.6s", c->name.text,
                   port == nullptr ? "" : port);
    files_read(m, c->data, &c->identity);
    for (size_t i = 0; i < c->schedulers_count; i++) {
        membership_learn(m, c->schedulers[i]);
    }
    web_config_close(c);
    return status_ok();
}

struct status membership_read(struct membership *m, const struct host *h, const struct host_role *r,
                              struct errmsg *msg)
{
    const struct host_path path = host_config(h, r);
    *m = (struct membership){.data = ""};
    if (!host_exists(path)) {
        return status_fail(msg, STATUS_NOT_FOUND, "this host has no %s: %s is missing", r->name,
                           path.text);
    }
    return r->role == ROLE_SCHEDULER ? scheduler_read(m, path.text, msg)
           : r->role == ROLE_AGENT   ? agent_read(m, path.text, msg)
                                     : web_read(m, path.text, msg);
}

void membership_close(struct membership *m)
{
    pki_token_close(&m->credentials);
}
