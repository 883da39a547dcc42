#include "cli/dev/dev_config.h"

#include "common/cleanup.h"
#include "common/manifest/keys.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "common/seal/wrap.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysinfo.h>
#include <time.h>
#include <unistd.h>

enum {
    PORT_TRIES_MAX = 100, /* the kernel may offer one twice */
    CERTIFICATE_DAYS = 45,
};

#define ALLOW_FAULTS "drill: {allow: [all]}\n"
/* An agent without root cannot encrypt, and the cluster key lies on the same disk anyway. */
#define ALLOW_UNENCRYPTED "allow_unencrypted: yes\n"

/* Writes DATA/NAME/FILE; secret: for the owner only. */
static struct status write_in(const struct dev *d, const char *name, const char *file, bool secret,
                              const char *text, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, name, file, path);
    return pki_write(path, secret, text, msg);
}

static struct status issue(const struct dev *d, const char *ca, const char *ca_key, enum role role,
                           const char *name, const char *folder_name, struct errmsg *msg)
{
    struct identity id = {.role = role};
    char *csr = nullptr, *key = nullptr, *cert = nullptr, folder[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, folder_name, "", folder);
    TRY(dev_make_folder(folder, msg));
    TRY(name_parse("cluster", DEV_NAME, strlen(DEV_NAME), &id.cluster, msg));
    TRY(name_parse("name", name, strlen(name), &id.name, msg));
    TRY(pki_request_create(&csr, &key, msg));
    struct status s = pki_sign(ca, ca_key, csr, &id, (int64_t)time(nullptr),
                               (int64_t)CERTIFICATE_DAYS * 24 * 3600, &cert, msg);
    if (status_is_ok(s)) {
        s = write_in(d, folder_name, "key.pem", true, key, msg);
    }
    if (status_is_ok(s)) {
        s = write_in(d, folder_name, "cert.pem", false, cert, msg);
    }
    if (status_is_ok(s)) {
        s = write_in(d, folder_name, "ca.crt", false, ca, msg);
    }
    mem_free(csr);
    pki_key_free(key);
    mem_free(cert);
    return s;
}

static struct status some_port(int *port, struct errmsg *msg)
{
    AUTO_CLOSE int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr = {.s_addr = htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof at;
    if (fd < 0 || bind(fd, (struct sockaddr *)&at, size) != 0 ||
        getsockname(fd, (struct sockaddr *)&at, &size) != 0) {
        return status_fail(msg, STATUS_IO, "no free port on 127.0.0.1: %s", strerror(errno));
    }
    *port = ntohs(at.sin_port);
    return status_ok();
}

static bool port_is_given(const struct dev *d, int port)
{
    for (size_t i = 0; i < d->count; i++) {
        if (d->daemons[i].port == port) {
            return true;
        }
    }
    return false;
}

/* A port that is free now, and no other daemon's. Nothing keeps it free until the daemon takes it;
 * a daemon that cannot says so in its log. */
static struct status free_port(const struct dev *d, int *port, struct errmsg *msg)
{
    int found = 0;
    for (int tries = 0; tries < PORT_TRIES_MAX; tries++) {
        TRY(some_port(&found, msg));
        if (!port_is_given(d, found)) {
            *port = found;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_IO, "no free port on 127.0.0.1 but those of other daemons");
}

/* A path and what stands before and after it: single quotes, between which only the quote itself
 * means anything to YAML. */
static struct status put_path(const struct dev *d, const char *before, const char *name,
                              const char *file, const char *after, struct buffer *out)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, name, file, path);
    struct status s = buffer_append(out, before, strlen(before));
    for (const char *at = path; *at != '\0' && status_is_ok(s); at++) {
        s = *at == '\'' ? buffer_append(out, "''", 2) : buffer_append(out, at, 1);
    }
    return status_is_ok(s) ? buffer_append(out, after, strlen(after)) : s;
}

static struct status put_identity(const struct dev *d, const char *name, struct buffer *out)
{
    TRY(put_path(d, "data: '", name, "data", "'\n", out));
    TRY(put_path(d, "ca: '", name, "ca.crt", "'\n", out));
    TRY(put_path(d, "cert: '", name, "cert.pem", "'\n", out));
    return put_path(d, "key: '", name, "key.pem", "'\n", out);
}

static struct status scheduler_write(const struct dev *d, const struct daemon *k,
                                     struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = buffer_printf(&text, "cluster: %s\nid: %s\nlisten: 127.0.0.1:%d\n", DEV_NAME,
                                    k->name, k->port);
    if (status_is_ok(s)) {
        s = put_path(d, "ca_key: '", "ca", "ca.key", "'\n", &text);
    }
    if (status_is_ok(s)) {
        s = put_path(d, "seal: {cluster_key: 'file:", "cluster.key", "", "'}\n", &text);
    }
    if (status_is_ok(s)) {
        s = put_identity(d, k->name, &text);
    }
    if (status_is_ok(s)) {
        s = buffer_printf(
            &text, ALLOW_FAULTS "access: {mode: enforce, root: [%s], inherit: yes}\npeers:\n",
            DEV_NAME);
    }
    for (int i = 0; i < d->schedulers && status_is_ok(s); i++) {
        s = buffer_printf(&text, "  - {id: %s, address: \"127.0.0.1:%d\"}\n", d->daemons[i].name,
                          d->daemons[i].port);
    }
    if (status_is_ok(s)) {
        s = buffer_append(&text, "", 1);
    }
    if (status_is_ok(s)) {
        s = write_in(d, k->name, "config.yaml", false, (const char *)text.data, msg);
    }
    buffer_close(&text);
    return s;
}

/* Walls that the machine lacks, and, as the agents share a machine, users of their own for the
 * cells of each; the first has the default's. */
static struct status put_cells(const struct dev *d, const struct daemon *k, struct buffer *out)
{
    int others = (int)(k - d->daemons) - d->schedulers;
    if (d->walls_not_needed == 0 && others == 0) {
        return status_ok();
    }
    char walls[WALLS_TEXT_BYTES];
    walls_format(d->walls_not_needed, walls);
    return buffer_printf(out, "cells: {walls_not_needed: [%s], uids: {first: %d}}\n", walls,
                         CONFIG_UID_FIRST_DEFAULT + others * CONFIG_UID_COUNT_DEFAULT);
}

/* Who an agent or a skep-web is, and where the schedulers are. */
static struct status put_member(const struct dev *d, const struct daemon *k, struct buffer *out)
{
    TRY(buffer_printf(out, "cluster: %s\nname: %s\nschedulers:\n", DEV_NAME, k->name));
    for (int i = 0; i < d->schedulers; i++) {
        TRY(buffer_printf(out, "  - \"127.0.0.1:%d\"\n", d->daemons[i].port));
    }
    if (d->root[0] != '\0' && strcmp(k->kind, "agent") == 0) {
        struct dev root = {.count = 0};
        memcpy(root.data, d->root, sizeof d->root);
        return put_identity(&root, k->name, out);
    }
    return put_identity(d, k->name, out);
}

static struct status agent_write(const struct dev *d, const struct daemon *k, struct errmsg *msg)
{
    struct buffer text = {};
    struct sysinfo info;
    uint64_t memory =
        sysinfo(&info) == 0 ? (uint64_t)info.totalram * info.mem_unit : UINT64_C(1) << 30;
    /* The machine's memory is shared out, a quarter kept for everything else; processors are given
     * to every agent. */
    uint64_t share_mib = memory / 4 * 3 / (uint64_t)d->agents >> 20;
    /* Each simulated GPU can take a function with the default memory, also on a small machine. */
    share_mib += (uint64_t)d->gpus * MANIFEST_GPU_MEMORY_MIB_DEFAULT;
    struct status s = put_member(d, k, &text);
    if (status_is_ok(s)) {
        s = buffer_printf(&text,
                          "capacity: {cpu: %d, memory: %" PRIu64 "Mi}\n"
                          "listen: 127.0.0.1:0\n" ALLOW_FAULTS ALLOW_UNENCRYPTED,
                          get_nprocs(), share_mib);
    }
    if (status_is_ok(s)) {
        s = put_cells(d, k, &text);
    }
    if (status_is_ok(s) && d->gpus > 0) {
        s = buffer_printf(
            &text, "gpu: {shared: yes, simulate: [{model: H100, memory: 80Gi, count: %d}]}\n",
            d->gpus);
    }
    if (status_is_ok(s)) {
        s = buffer_append(&text, "", 1);
    }
    if (status_is_ok(s)) {
        s = write_in(d, k->name, "config.yaml", false, (const char *)text.data, msg);
    }
    buffer_close(&text);
    return s;
}

struct status dev_web_write(const struct dev *d, const struct daemon *k, struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = put_member(d, k, &text);
    if (status_is_ok(s)) {
        s = buffer_printf(&text,
                          "http: {listen: \"127.0.0.1:%d\"}\n" ALLOW_FAULTS
                          "functions: {domain: localhost, listen: \"127.0.0.1:%d\", ",
                          k->port, k->functions_port);
    }
    if (status_is_ok(s)) {
        s = put_path(d, "token_file: '", "user", DEV_HEADER_FILE, "'}\n", &text);
    }
    if (status_is_ok(s)) {
        s = buffer_append(&text, "", 1);
    }
    if (status_is_ok(s)) {
        s = write_in(d, k->name, "config.yaml", false, (const char *)text.data, msg);
    }
    buffer_close(&text);
    return s;
}

void dev_name_daemons(struct dev *d)
{
    for (int i = 0; i < d->schedulers + d->agents; i++) {
        struct daemon *k = &d->daemons[d->count++];
        bool scheduler = i < d->schedulers;
        (void)snprintf(k->kind, sizeof k->kind, "%s", scheduler ? "scheduler" : "agent");
        (void)snprintf(k->name, sizeof k->name, "%c%d", scheduler ? 's' : 'n',
                       scheduler ? i + 1 : i - d->schedulers + 1);
        k->as_root = !scheduler && d->root[0] != '\0';
    }
    if (d->web) {
        d->daemons[d->count++] = (struct daemon){.kind = "web", .name = "w1"};
    }
}

static struct status prepare_daemons(struct dev *d, const char *ca, const char *ca_key,
                                     struct errmsg *msg)
{
    for (size_t i = 0; i < d->count; i++) {
        struct daemon *k = &d->daemons[i];
        bool scheduler = (int)i < d->schedulers;
        enum role role = ROLE_NONE;
        TRY(role_parse(k->kind, &role, msg));
        TRY(issue(d, ca, ca_key, role, k->name, k->name, msg));
        char folder[CONFIG_PATH_BYTES_MAX + 1];
        dev_path(d, k->name, "data", folder);
        TRY(dev_make_folder(folder, msg));
        if (scheduler) {
            TRY(free_port(d, &k->port, msg));
        }
    }
    for (size_t i = 0; i < d->count; i++) {
        const struct daemon *k = &d->daemons[i];
        TRY((int)i < d->schedulers          ? scheduler_write(d, k, msg)
            : strcmp(k->kind, "agent") == 0 ? agent_write(d, k, msg)
                                            : dev_web_write(d, k, msg));
    }
    return issue(d, ca, ca_key, ROLE_USER, "dev", "user", msg);
}

struct status dev_prepare(struct dev *d, struct errmsg *msg)
{
    struct name cluster;
    char *ca = nullptr, *ca_key = nullptr, folder[CONFIG_PATH_BYTES_MAX + 1];
    TRY(dev_make(d, msg));
    TRY(dev_check_space(d, msg));
    /* First, and again with the names: should this program be killed, all that it made is known. */
    TRY(dev_state_write(d, msg));
    dev_name_daemons(d);
    TRY(dev_state_write(d, msg));
    dev_path(d, "cluster.key", "", folder);
    TRY(cluster_key_create(folder, msg));
    dev_path(d, "ca", "", folder);
    TRY(dev_make_folder(folder, msg));
    TRY(name_parse("cluster", DEV_NAME, strlen(DEV_NAME), &cluster, msg));
    TRY(pki_ca_create(&cluster, (int64_t)time(nullptr), INT64_C(3650) * 24 * 3600, &ca, &ca_key,
                      msg));
    struct status s = write_in(d, "ca", "ca.key", true, ca_key, msg);
    if (status_is_ok(s)) {
        s = write_in(d, "ca", "ca.crt", false, ca, msg);
    }
    if (status_is_ok(s)) {
        s = prepare_daemons(d, ca, ca_key, msg);
    }
    mem_free(ca);
    pki_key_free(ca_key);
    return s;
}
