/* The keys of scheduler.yaml, and the rules between them. */
#include "common/config/config_table.h"

#include "common/mem.h"
#include "common/seal/wrap.h"

#include <stdio.h>
#include <string.h>

#define REGION_DEFAULT "us-east-1"

static const char *const access_modes[] = {"off", "report", "enforce", nullptr};

static struct status root_parse(const struct yamlnode *n, void *name, struct errmsg *msg)
{
    TRY(name_parse("the name", n->text, strlen(n->text), name, msg));
    return strncmp(n->text, "token.", strlen("token.")) == 0
               ? status_fail(msg, STATUS_INVALID, "%s names a token, not a user", n->text)
               : status_ok();
}

static struct status key_or_none_check(const char *text, struct errmsg *msg)
{
    return strcmp(text, CONFIG_CLUSTER_KEY_NONE) == 0 ? status_ok() : cluster_key_check(text, msg);
}

/* clang-format off */
#define RECORD struct config_peer
static const struct config_key peer_keys[] = {
    {KEY("id", id), NAME, .required = true, .unique = true, .help = "The member's name"},
    {KEY("address", address), ADDRESS, .required = true, .unique = true,
     .help = "The member's advertised address"},
    {0},
};
#undef RECORD

#define RECORD struct scheduler_config
static const struct config_key scheduler_keys[] = {
    {KEY("cluster", cluster), NAME, .required = true,
     .help = "Cluster name, as in the certificate"},
    {KEY("id", id), NAME, .required = true, .help = "Scheduler name, as in the certificate"},
    {KEY("listen", listen), LISTEN, .required = true, .help = "Listen address"},
    {KEY("advertise", advertise), ADDRESS, .default_help = "`listen`",
     .help = "Address that others connect to; required with port 0"},
    {KEY("data", data), PATH, .required = true, .help = "Data directory (`DATA` in this manual)"},
    {KEY("ca", identity.ca), PATH, .required = true, .help = "CA certificate, a PEM file"},
    {KEY("cert", identity.cert), PATH, .required = true, .help = "Initial certificate, a PEM file"},
    {KEY("key", identity.key), PATH, .required = true, .help = "Private key, a PEM file"},
    {KEY("ca_key", ca_key), PATH,
     .help = "CA key, to sign joins and renewals. If set to a missing `DATA/pki/ca.key`, it is "
             "fetched from other members"},
    {LIST("peers", peers, 1, CONFIG_SCHEDULERS_MAX), RECORDS(peer_keys), .required = true,
     .help = "The initial members, identical on each. An unlisted scheduler waits to be added"},
    {KEY("may_bootstrap", bootstrap), SWITCH("yes"),
     .help = "`no`: wait for a leader even with an empty data directory and its own name in "
             "`peers`"},

    {KEY("raft.election_timeout", election_timeout_ms),
     NUMBER(DURATION, CONFIG_ELECTION_TIMEOUT_MS_MIN, CONFIG_ELECTION_TIMEOUT_MS_MAX),
     .default_number = CONFIG_ELECTION_TIMEOUT_MS_DEFAULT,
     .help = "Silence before a leader is replaced. Closed connections start an election at once"},
    {KEY("raft.heartbeat", heartbeat_ms),
     NUMBER(DURATION, CONFIG_HEARTBEAT_MS_MIN, CONFIG_HEARTBEAT_MS_MAX),
     .default_number = CONFIG_HEARTBEAT_MS_DEFAULT,
     .help = "Heartbeat interval, at most a third of the election timeout"},
    {KEY("raft.free_min", free_bytes_min), NUMBER(BYTES, 0, CONFIG_CHUNK_BYTES_MAX),
     .default_number = CONFIG_FREE_BYTES_MIN_DEFAULT,
     .help = "Free disk space below which only deletions pass; 0 disables"},
    {KEY("raft.ballast", ballast_bytes), NUMBER(BYTES, 0, CONFIG_QUEUE_BYTES_MAX),
     .default_number = CONFIG_BALLAST_BYTES_DEFAULT,
     .help = "Reserve file, deleted when the log needs its space"},
    {KEY("raft.snapshot_entries", snapshot_entries),
     NUMBER(COUNT, CONFIG_SNAPSHOT_ENTRIES_MIN, CONFIG_SNAPSHOT_ENTRIES_MAX),
     .default_number = CONFIG_SNAPSHOT_ENTRIES_DEFAULT,
     .help = "Log entries between Raft snapshots"},

    {KEY("limits.connections", connections_max),
     NUMBER(COUNT, CONFIG_CONNECTIONS_MIN, CONFIG_CONNECTIONS_MAX),
     .default_number = CONFIG_CONNECTIONS_DEFAULT,
     .help = "Inbound connections; users and schedulers get an eighth more"},
    {KEY("limits.send_queue", send_queue_bytes),
     NUMBER(BYTES, CONFIG_QUEUE_BYTES_MIN, CONFIG_QUEUE_BYTES_MAX),
     .default_number = CONFIG_QUEUE_BYTES_DEFAULT, .help = "Send buffer per connection"},
    {KEY("limits.chunks", chunk_bytes_max),
     NUMBER(BYTES, CONFIG_CHUNK_BYTES_MIN, CONFIG_CHUNK_BYTES_MAX),
     .default_help = CONFIG_DISK_LIMIT_HELP,
     .help = "Disk quota for code and images"},
    {KEY("limits.payloads", payload_bytes_max),
     NUMBER(BYTES, CONFIG_PAYLOAD_BYTES_MIN, CONFIG_CHUNK_BYTES_MAX),
     .default_number = CONFIG_PAYLOAD_BYTES_DEFAULT, .help = "Disk quota for payloads"},

    {KEY("seal.cluster_key", seal.cluster_key), TEXT(key_or_none_check), .needs_value = true,
     .default_help = "required at bootstrap",
     .help = "[Cluster key](../operate/encryption.md): `file:PATH`, `credential:NAME`, "
             "`pkcs11:URI`, or `none` for no encryption"},
    {KEY("seal.cluster_key_old", seal.cluster_key_old), TEXT(cluster_key_check),
     .help = "Previous cluster key, during replacement"},
    {KEY("seal.pkcs11_module", seal.pkcs11_module), PATH, .default_help = "the system's",
     .help = "PKCS#11 library"},

    {KEY("access.mode", access.mode), WORD(access_modes, "enforce"), .needs_value = true,
     .help = "[Access control](../operate/access-control.md) at bootstrap"},
    {ARRAY("access.root", access.roots, 1), PARSED(root_parse), .unique = true,
     .help = "List of users with the role `root`; required at bootstrap, unless the mode is "
             "`off`"},
    {KEY("access.inherit", access.inherit), SWITCH("no"),
     .help = "`yes`: users who join without `--grant` get the roles of the join token's creator"},

    {KEY("backup.to", backup.to), TEXT(backup_to_check), .needs_value = true,
     .help = "Target of [scheduled backups](../operate/backup.md): `file:PATH` or "
             "`s3://BUCKET/PREFIX`"},
    {KEY("backup.every", backup.every_ms),
     NUMBER(DURATION, CONFIG_BACKUP_EVERY_MS_MIN, CONFIG_BACKUP_EVERY_MS_MAX),
     .default_number = CONFIG_BACKUP_EVERY_MS_DEFAULT, .help = "Backup interval"},
    {KEY("backup.keep", backup.keep), NUMBER(COUNT, 1, CONFIG_BACKUP_KEEP_MAX),
     .default_number = CONFIG_BACKUP_KEEP_DEFAULT, .help = "Backups to keep, subject to retention"},
    {KEY("backup.payloads", backup.without_payloads), SWITCH("yes"), .negated = true,
     .needs_value = true, .help = "`no` omits invocations and their payloads"},
    {KEY("backup.credentials", backup.credentials), PATH,
     .help = "S3 credentials file; a bucket needs this key or `instance_role`"},
    {KEY("backup.instance_role", backup.instance_role), SWITCH("no"),
     .help = "`yes` takes S3 credentials from the EC2 instance's role"},
    {KEY("backup.region", backup.region), TEXT(backup_region_check),
     .default_help = "`" REGION_DEFAULT "`", .help = "S3 region"},
    {KEY("backup.endpoint", backup.endpoint), TEXT(backup_endpoint_check), .default_help = "AWS",
     .help = "S3 endpoint, as `https://HOST:PORT`"},
    {KEY("backup.endpoint_ca", backup.endpoint_ca), PATH, .default_help = "system CAs",
     .help = "CA certificate of the S3 endpoint"},

    {DRILL_ALLOW,
     .help = "Faults that exercises may inject: a list of `process.kill`, `process.pause`, "
             "`net.cut`, `net.slow`, `disk.full`, `disk.slow` or `all`"},
    LOG_ROWS,
    {0},
};
/* clang-format on */

static struct status backup_finish(const struct yamldoc *d, struct config_backup *b,
                                   struct errmsg *msg)
{
    if (b->to == nullptr) {
        return config_has_values(yamldoc_find(d, "backup"))
                   ? yamldoc_fail(d, "backup", STATUS_INVALID, msg, "needs the key \"to\"")
                   : status_ok();
    }
    const bool s3 = !config_backup_is_folder(b);
    if (s3 && (b->credentials != nullptr) == b->instance_role) {
        return yamldoc_fail(d, "backup", STATUS_INVALID, msg,
                            "needs credentials, a file, for a bucket, or instance_role: yes%s",
                            b->instance_role ? ", not both" : "");
    }
    if (!s3 && (b->endpoint != nullptr || b->endpoint_ca != nullptr || b->region != nullptr ||
                b->credentials != nullptr || b->instance_role)) {
        return yamldoc_fail(
            d, "backup", STATUS_INVALID, msg,
            "endpoint, endpoint_ca, region, instance_role and credentials apply only to a bucket");
    }
    return s3 ? config_text_default(&b->region, REGION_DEFAULT) : status_ok();
}

static struct status seal_finish(const struct yamldoc *d, struct config_seal *s, struct errmsg *msg)
{
    s->is_off = s->cluster_key != nullptr && strcmp(s->cluster_key, CONFIG_CLUSTER_KEY_NONE) == 0;
    if (s->is_off) {
        mem_free(s->cluster_key);
        s->cluster_key = nullptr;
    }
    if (s->cluster_key == nullptr &&
        (s->cluster_key_old != nullptr || s->pkcs11_module != nullptr)) {
        return yamldoc_fail(d, "seal", STATUS_INVALID, msg, "needs cluster_key");
    }
    return status_ok();
}

static bool lacks_root(const struct config_access *a)
{
    return a->mode != CONFIG_ACCESS_OFF && a->roots_count == 0;
}

/* A section without a root would lock everybody out. */
static struct status access_check(const struct yamldoc *d, const struct config_access *a,
                                  struct errmsg *msg)
{
    if (lacks_root(a) && config_has_values(yamldoc_find(d, "access"))) {
        return yamldoc_fail(d, "access", STATUS_INVALID, msg,
                            "needs root, the users who grant the first roles, such as [alice]");
    }
    return status_ok();
}

/* Only a scheduler that is among the peers may bootstrap. */
static bool is_peer(const struct scheduler_config *c)
{
    size_t own = 0;
    while (own < c->peers_count && strcmp(c->peers[own].id.text, c->id.text) != 0) {
        own++;
    }
    return own < c->peers_count;
}

static struct status scheduler_finish(const struct yamldoc *d, void *record, struct errmsg *msg)
{
    struct scheduler_config *c = record;
    TRY(seal_finish(d, &c->seal, msg));
    TRY(backup_finish(d, &c->backup, msg));
    TRY(access_check(d, &c->access, msg));
    if (c->advertise == nullptr && !status_is_ok(address_check(c->listen, 1, nullptr))) {
        return yamldoc_fail(d, "advertise", STATUS_INVALID, msg,
                            "is needed when listen has port 0");
    }
    TRY(config_text_default(&c->advertise, c->listen));
    c->bootstrap = c->bootstrap && is_peer(c);
    if (c->chunk_bytes_max == 0) {
        c->chunk_bytes_max =
            config_disk_limit(c->data, "chunks", CONFIG_SCHEDULER_CHUNK_BYTES_DEFAULT);
    }
    if (c->heartbeat_ms * CONFIG_HEARTBEATS_MIN > c->election_timeout_ms) {
        return yamldoc_fail(
            d, "raft.heartbeat", STATUS_INVALID, msg,
            "%ums is too long for an election timeout of %ums, which must hold %d heartbeats",
            c->heartbeat_ms, c->election_timeout_ms, CONFIG_HEARTBEATS_MIN);
    }
    return status_ok();
}

const struct config_table scheduler_config_table = {
    .keys = scheduler_keys, .size = sizeof(RECORD), .finish = scheduler_finish};

struct status scheduler_config_load(const char *path, struct scheduler_config **out,
                                    struct errmsg *msg)
{
    static const char *const notable[] = {
        "seal", "access", "backup", "backup.endpoint", "backup.endpoint_ca", nullptr};
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    config_warn_without_value(d, notable);
    TRY(config_table_take(&scheduler_config_table, d, out, msg));
    (void)snprintf((*out)->drill.file, sizeof(*out)->drill.file, "%s", path);
    return status_ok();
}

struct status scheduler_config_parse(const char *name, struct bytes text,
                                     struct scheduler_config **out, struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return config_table_take(&scheduler_config_table, d, out, msg);
}

struct status scheduler_config_check_bootstrap(const struct scheduler_config *c, struct errmsg *msg)
{
    const bool is_open = lacks_root(&c->access),
               is_plain = c->seal.cluster_key == nullptr && !c->seal.is_off;
    if (!is_open && !is_plain) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_INVALID,
        "the data directory is empty, and a new cluster needs %s%s%s in the configuration. If this "
        "scheduler returns to an existing cluster, set may_bootstrap: no instead",
        is_open ? "access.root, its first administrators (or access.mode: off)" : "",
        is_open && is_plain ? " and " : "",
        is_plain ? "seal.cluster_key, a key from skep key create (or none, for no encryption)"
                 : "");
}

void scheduler_config_close(struct scheduler_config *c)
{
    config_table_free(&scheduler_config_table, c);
}
