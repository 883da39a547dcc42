#include "common/config/config_values.h"

#include "common/mem.h"

#include <stdio.h>
#include <string.h>

struct raw_peer {
    char *id;
    char *address;
};

struct raw_raft {
    char *election_timeout;
    char *heartbeat;
    char *ballast;
    char *free_min;
    char *snapshot_entries;
};

struct raw_limits {
    char *connections, *send_queue, *chunks, *payloads;
};

struct raw_seal {
    char *cluster_key;
    char *cluster_key_old;
    char *pkcs11_module;
};

struct raw_backup {
    char *every, *keep, *payloads, *to, *endpoint, *endpoint_ca, *region, *credentials;
};

struct raw_access {
    char *mode, *inherit;
    char **root;
    uint32_t root_count;
};

struct raw_scheduler {
    char *cluster, *id, *listen, *advertise, *data, *ca, *cert, *key, *ca_key, *bootstrap;
    struct raw_peer *peers;
    uint32_t peers_count;
    struct raw_raft raft;
    struct raw_limits limits;
    struct raw_seal seal;
    struct raw_backup backup;
    struct raw_access access;
    struct raw_drill drill;
    struct raw_log log;
};

static const cyaml_schema_field_t peer_fields[] = {
    YAMLDOC_REQUIRED_TEXT("id", struct raw_peer, id),
    YAMLDOC_REQUIRED_TEXT("address", struct raw_peer, address),
    CYAML_FIELD_END,
};
static const cyaml_schema_value_t peer_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct raw_peer, peer_fields)};

static const cyaml_schema_field_t raft_fields[] = {
    YAMLDOC_TEXT("election_timeout", struct raw_raft, election_timeout),
    YAMLDOC_TEXT("heartbeat", struct raw_raft, heartbeat),
    YAMLDOC_TEXT("ballast", struct raw_raft, ballast),
    YAMLDOC_TEXT("free_min", struct raw_raft, free_min),
    YAMLDOC_TEXT("snapshot_entries", struct raw_raft, snapshot_entries),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t scheduler_limits_fields[] = {
    YAMLDOC_TEXT("connections", struct raw_limits, connections),
    YAMLDOC_TEXT("send_queue", struct raw_limits, send_queue),
    YAMLDOC_TEXT("chunks", struct raw_limits, chunks),
    YAMLDOC_TEXT("payloads", struct raw_limits, payloads),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t seal_fields[] = {
    YAMLDOC_TEXT("cluster_key", struct raw_seal, cluster_key),
    YAMLDOC_TEXT("cluster_key_old", struct raw_seal, cluster_key_old),
    YAMLDOC_TEXT("pkcs11_module", struct raw_seal, pkcs11_module),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t backup_fields[] = {
    YAMLDOC_TEXT("every", struct raw_backup, every),
    YAMLDOC_TEXT("keep", struct raw_backup, keep),
    YAMLDOC_TEXT("payloads", struct raw_backup, payloads),
    YAMLDOC_TEXT("to", struct raw_backup, to),
    YAMLDOC_TEXT("endpoint", struct raw_backup, endpoint),
    YAMLDOC_TEXT("endpoint_ca", struct raw_backup, endpoint_ca),
    YAMLDOC_TEXT("region", struct raw_backup, region),
    YAMLDOC_TEXT("credentials", struct raw_backup, credentials),
    CYAML_FIELD_END,
};

static const cyaml_schema_value_t root_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 0, YAMLDOC_BYTES_MAX)};

static const cyaml_schema_field_t access_fields[] = {
    YAMLDOC_TEXT("mode", struct raw_access, mode),
    CYAML_FIELD_SEQUENCE("root", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_access, root,
                         &root_schema, 1, CONFIG_ROOTS_MAX),
    YAMLDOC_TEXT("inherit", struct raw_access, inherit),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t scheduler_fields[] = {
    YAMLDOC_REQUIRED_TEXT("cluster", struct raw_scheduler, cluster),
    YAMLDOC_REQUIRED_TEXT("id", struct raw_scheduler, id),
    YAMLDOC_REQUIRED_TEXT("listen", struct raw_scheduler, listen),
    YAMLDOC_TEXT("advertise", struct raw_scheduler, advertise),
    YAMLDOC_REQUIRED_TEXT("data", struct raw_scheduler, data),
    YAMLDOC_REQUIRED_TEXT("ca", struct raw_scheduler, ca),
    YAMLDOC_REQUIRED_TEXT("cert", struct raw_scheduler, cert),
    YAMLDOC_REQUIRED_TEXT("key", struct raw_scheduler, key),
    YAMLDOC_TEXT("ca_key", struct raw_scheduler, ca_key),
    YAMLDOC_TEXT("may_bootstrap", struct raw_scheduler, bootstrap),
    CYAML_FIELD_SEQUENCE("peers", CYAML_FLAG_POINTER, struct raw_scheduler, peers, &peer_schema, 1,
                         CONFIG_SCHEDULERS_MAX),
    YAMLDOC_PART("raft", struct raw_scheduler, raft, raft_fields),
    YAMLDOC_PART("limits", struct raw_scheduler, limits, scheduler_limits_fields),
    YAMLDOC_PART("seal", struct raw_scheduler, seal, seal_fields),
    YAMLDOC_PART("backup", struct raw_scheduler, backup, backup_fields),
    YAMLDOC_PART("access", struct raw_scheduler, access, access_fields),
    YAMLDOC_PART("drill", struct raw_scheduler, drill, config_drill_fields),
    YAMLDOC_PART("log", struct raw_scheduler, log, config_log_fields),
    CYAML_FIELD_END,
};
static const cyaml_schema_value_t scheduler_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_POINTER, struct raw_scheduler, scheduler_fields)};

static const struct text_row scheduler_texts[] = {
    TEXT_ROW("cluster", TEXT_NAME, struct raw_scheduler, cluster, struct scheduler_config, cluster),
    TEXT_ROW("id", TEXT_NAME, struct raw_scheduler, id, struct scheduler_config, id),
    TEXT_ROW("listen", TEXT_LISTEN, struct raw_scheduler, listen, struct scheduler_config, listen),
    TEXT_ROW("advertise", TEXT_ADDRESS, struct raw_scheduler, advertise, struct scheduler_config,
             advertise),
    TEXT_ROW("data", TEXT_PATH, struct raw_scheduler, data, struct scheduler_config, data),
    TEXT_ROW("ca", TEXT_PATH, struct raw_scheduler, ca, struct scheduler_config, identity.ca),
    TEXT_ROW("cert", TEXT_PATH, struct raw_scheduler, cert, struct scheduler_config, identity.cert),
    TEXT_ROW("key", TEXT_PATH, struct raw_scheduler, key, struct scheduler_config, identity.key),
    TEXT_ROW("ca_key", TEXT_PATH, struct raw_scheduler, ca_key, struct scheduler_config, ca_key),
    TEXT_ROW("seal.cluster_key", TEXT_KEY, struct raw_scheduler, seal.cluster_key,
             struct scheduler_config, seal.cluster_key),
    TEXT_ROW("seal.cluster_key_old", TEXT_KEY, struct raw_scheduler, seal.cluster_key_old,
             struct scheduler_config, seal.cluster_key_old),
    TEXT_ROW("seal.pkcs11_module", TEXT_PATH, struct raw_scheduler, seal.pkcs11_module,
             struct scheduler_config, seal.pkcs11_module),
    TEXT_ROW("backup.to", TEXT_BACKUP, struct raw_scheduler, backup.to, struct scheduler_config,
             backup.to),
    TEXT_ROW("backup.endpoint", TEXT_ENDPOINT, struct raw_scheduler, backup.endpoint,
             struct scheduler_config, backup.endpoint),
    TEXT_ROW("backup.endpoint_ca", TEXT_PATH, struct raw_scheduler, backup.endpoint_ca,
             struct scheduler_config, backup.endpoint_ca),
    TEXT_ROW("backup.region", TEXT_REGION, struct raw_scheduler, backup.region,
             struct scheduler_config, backup.region),
    TEXT_ROW("backup.credentials", TEXT_PATH, struct raw_scheduler, backup.credentials,
             struct scheduler_config, backup.credentials),
};

static const struct yamldoc_number scheduler_numbers[] = {
    YAMLDOC_NUMBER("backup.every", struct raw_scheduler, backup.every, UNIT_DURATION,
                   CONFIG_BACKUP_EVERY_MS_MIN, CONFIG_BACKUP_EVERY_MS_MAX, struct scheduler_config,
                   backup.every_ms),
    YAMLDOC_NUMBER("backup.keep", struct raw_scheduler, backup.keep, UNIT_COUNT, 1,
                   CONFIG_BACKUP_KEEP_MAX, struct scheduler_config, backup.keep),
    YAMLDOC_NUMBER("raft.election_timeout", struct raw_scheduler, raft.election_timeout,
                   UNIT_DURATION, CONFIG_ELECTION_TIMEOUT_MS_MIN, CONFIG_ELECTION_TIMEOUT_MS_MAX,
                   struct scheduler_config, election_timeout_ms),
    YAMLDOC_NUMBER("raft.heartbeat", struct raw_scheduler, raft.heartbeat, UNIT_DURATION,
                   CONFIG_HEARTBEAT_MS_MIN, CONFIG_HEARTBEAT_MS_MAX, struct scheduler_config,
                   heartbeat_ms),
    YAMLDOC_NUMBER("raft.ballast", struct raw_scheduler, raft.ballast, UNIT_BYTES, 0,
                   CONFIG_QUEUE_BYTES_MAX, struct scheduler_config, ballast_bytes),
    YAMLDOC_NUMBER("raft.free_min", struct raw_scheduler, raft.free_min, UNIT_BYTES, 0,
                   CONFIG_CHUNK_BYTES_MAX, struct scheduler_config, free_bytes_min),
    YAMLDOC_NUMBER("raft.snapshot_entries", struct raw_scheduler, raft.snapshot_entries, UNIT_COUNT,
                   CONFIG_SNAPSHOT_ENTRIES_MIN, CONFIG_SNAPSHOT_ENTRIES_MAX,
                   struct scheduler_config, snapshot_entries),
    YAMLDOC_NUMBER("limits.connections", struct raw_scheduler, limits.connections, UNIT_COUNT,
                   CONFIG_CONNECTIONS_MIN, CONFIG_CONNECTIONS_MAX, struct scheduler_config,
                   connections_max),
    YAMLDOC_NUMBER("limits.send_queue", struct raw_scheduler, limits.send_queue, UNIT_BYTES,
                   CONFIG_QUEUE_BYTES_MIN, CONFIG_QUEUE_BYTES_MAX, struct scheduler_config,
                   send_queue_bytes),
    YAMLDOC_NUMBER("limits.chunks", struct raw_scheduler, limits.chunks, UNIT_BYTES,
                   CONFIG_CHUNK_BYTES_MIN, CONFIG_CHUNK_BYTES_MAX, struct scheduler_config,
                   chunk_bytes_max),
    YAMLDOC_NUMBER("limits.payloads", struct raw_scheduler, limits.payloads, UNIT_BYTES,
                   CONFIG_PAYLOAD_BYTES_MIN, CONFIG_CHUNK_BYTES_MAX, struct scheduler_config,
                   payload_bytes_max),
};

static struct status peer_take(const struct yamldoc *d, struct scheduler_config *c,
                               struct raw_peer *raw, struct errmsg *msg)
{
    struct config_peer *p = &c->peers[c->peers_count];
    char path[YAMLDOC_PATH_BYTES];
    (void)snprintf(path, sizeof path, "peers[%zu].id", c->peers_count);
    TRY(yamldoc_blame(d, path, name_parse("the name", raw->id, strlen(raw->id), &p->id, msg), msg));
    for (size_t i = 0; i < c->peers_count; i++) {
        if (strcmp(c->peers[i].id.text, p->id.text) == 0) {
            return yamldoc_fail(d, path, STATUS_INVALID, msg, "%s is given twice", p->id.text);
        }
    }
    (void)snprintf(path, sizeof path, "peers[%zu].address", c->peers_count);
    TRY(yamldoc_blame(d, path, address_check(raw->address, 1, msg), msg));
    for (size_t i = 0; i < c->peers_count; i++) {
        if (strcmp(c->peers[i].address, raw->address) == 0) {
            return yamldoc_fail(d, path, STATUS_INVALID, msg, "%s is given twice", raw->address);
        }
    }
    if (strcmp(p->id.text, c->id.text) == 0) {
        c->bootstrap = true;
        if (strcmp(raw->address, c->advertise) != 0) {
            return yamldoc_fail(d, path, STATUS_INVALID, msg,
                                "is this scheduler's, but differs from its advertised address %s",
                                c->advertise);
        }
    }
    p->address = raw->address;
    raw->address = NULL;
    c->peers_count++;
    return status_ok();
}

/* A folder needs no more; a bucket needs credentials. */
static struct status backup_take(const struct yamldoc *d, const struct raw_scheduler *raw,
                                 struct scheduler_config *c, struct errmsg *msg)
{
    struct config_backup *b = &c->backup;
    bool payloads = true;
    TRY(config_bool_take(d, "backup.payloads", raw->backup.payloads, &payloads, msg));
    b->without_payloads = !payloads;
    bool s3 = b->to != NULL && strncmp(b->to, CONFIG_BACKUP_S3, strlen(CONFIG_BACKUP_S3)) == 0;
    bool any = raw->backup.every != NULL || raw->backup.keep != NULL ||
               raw->backup.payloads != NULL || b->endpoint != NULL || b->endpoint_ca != NULL ||
               b->region != NULL || b->credentials != NULL;
    if (b->to == NULL) {
        return any ? yamldoc_fail(d, "backup", STATUS_INVALID, msg, "needs the key \"to\"")
                   : status_ok();
    }
    if (s3 && b->credentials == NULL) {
        return yamldoc_fail(d, "backup", STATUS_INVALID, msg,
                            "needs credentials, a file, for a bucket");
    }
    if (!s3 && (b->endpoint != NULL || b->endpoint_ca != NULL || b->region != NULL ||
                b->credentials != NULL)) {
        return yamldoc_fail(d, "backup", STATUS_INVALID, msg,
                            "endpoint, endpoint_ca, region and credentials apply only to a bucket");
    }
    if (s3 && b->region == NULL) {
        b->region = mem_strdup("us-east-1");
        return b->region == NULL ? status_of(STATUS_NOMEM) : status_ok();
    }
    return status_ok();
}

static struct status root_take(const struct yamldoc *d, const char *text, struct config_access *a,
                               struct errmsg *msg)
{
    static const char token[] = "token.";
    char path[YAMLDOC_PATH_BYTES];
    struct name *root = &a->roots[a->roots_count];
    (void)snprintf(path, sizeof path, "access.root[%zu]", a->roots_count);
    TRY(yamldoc_blame(d, path, name_parse("the name", text, strlen(text), root, msg), msg));
    if (strncmp(text, token, sizeof token - 1) == 0) {
        return yamldoc_fail(d, path, STATUS_INVALID, msg, "%s names a token, not a user", text);
    }
    for (size_t i = 0; i < a->roots_count; i++) {
        if (strcmp(a->roots[i].text, text) == 0) {
            return yamldoc_fail(d, path, STATUS_INVALID, msg, "%s is given twice", text);
        }
    }
    a->roots_count++;
    return status_ok();
}

/* A section that names no mode would protect nothing, and one without a root lock everybody out. */
static struct status access_take(const struct yamldoc *d, const struct raw_access *raw,
                                 struct config_access *a, struct errmsg *msg)
{
    static const char *const modes[] = {"off", "report", "enforce", NULL};
    unsigned mode = CONFIG_ACCESS_OFF;
    TRY(config_word_take(d, "access.mode", modes, raw->mode, &mode, msg));
    TRY(config_bool_take(d, "access.inherit", raw->inherit, &a->inherit, msg));
    a->mode = (enum config_access_mode)mode;
    for (uint32_t i = 0; i < raw->root_count; i++) {
        TRY(root_take(d, raw->root[i], a, msg));
    }
    if (raw->mode == NULL && (raw->root_count > 0 || raw->inherit != NULL)) {
        return yamldoc_fail(d, "access", STATUS_INVALID, msg, "needs mode: off, report or enforce");
    }
    if (a->mode != CONFIG_ACCESS_OFF && a->roots_count == 0) {
        return yamldoc_fail(d, "access", STATUS_INVALID, msg,
                            "needs root, the users who grant the first roles, such as [alice]");
    }
    return status_ok();
}

static struct status scheduler_fill(const struct yamldoc *d, struct raw_scheduler *raw,
                                    struct scheduler_config *c, struct errmsg *msg)
{
    *c = (struct scheduler_config){
        .election_timeout_ms = CONFIG_ELECTION_TIMEOUT_MS_DEFAULT,
        .heartbeat_ms = CONFIG_HEARTBEAT_MS_DEFAULT,
        .ballast_bytes = CONFIG_BALLAST_BYTES_DEFAULT,
        .free_bytes_min = CONFIG_FREE_BYTES_MIN_DEFAULT,
        .snapshot_entries = CONFIG_SNAPSHOT_ENTRIES_DEFAULT,
        .connections_max = CONFIG_CONNECTIONS_DEFAULT,
        .send_queue_bytes = CONFIG_QUEUE_BYTES_DEFAULT,
        .chunk_bytes_max = CONFIG_SCHEDULER_CHUNK_BYTES_DEFAULT,
        .payload_bytes_max = CONFIG_PAYLOAD_BYTES_DEFAULT,
        .backup = {.every_ms = CONFIG_BACKUP_EVERY_MS_DEFAULT, .keep = CONFIG_BACKUP_KEEP_DEFAULT},
    };
    TRY(config_texts_take(d, scheduler_texts, sizeof scheduler_texts / sizeof scheduler_texts[0],
                          raw, c, msg));
    if (c->seal.cluster_key == NULL &&
        (c->seal.cluster_key_old != NULL || c->seal.pkcs11_module != NULL)) {
        return yamldoc_fail(d, "seal", STATUS_INVALID, msg, "needs cluster_key");
    }
    TRY(backup_take(d, raw, c, msg));
    TRY(access_take(d, &raw->access, &c->access, msg));
    if (c->advertise == NULL) {
        struct status s = address_check(c->listen, 1, msg);
        if (!status_is_ok(s)) {
            return yamldoc_fail(d, "advertise", STATUS_INVALID, msg,
                                "is needed when listen has port 0");
        }
        c->advertise = mem_strdup(c->listen);
    }
    c->peers = mem_zalloc(raw->peers_count, sizeof c->peers[0]);
    if (c->peers == NULL || c->advertise == NULL) {
        return status_of(STATUS_NOMEM);
    }
    for (uint32_t i = 0; i < raw->peers_count; i++) {
        TRY(peer_take(d, c, &raw->peers[i], msg));
    }
    bool may_bootstrap = true;
    TRY(config_bool_take(d, "may_bootstrap", raw->bootstrap, &may_bootstrap, msg));
    c->bootstrap = c->bootstrap && may_bootstrap;
    TRY(yamldoc_numbers(d, scheduler_numbers,
                        sizeof scheduler_numbers / sizeof scheduler_numbers[0], raw, c, msg));
    if (c->heartbeat_ms * CONFIG_HEARTBEATS_MIN > c->election_timeout_ms) {
        return yamldoc_fail(
            d, "raft.heartbeat", STATUS_INVALID, msg,
            "%ums is too long for an election timeout of %ums, which must hold %d heartbeats",
            c->heartbeat_ms, c->election_timeout_ms, CONFIG_HEARTBEATS_MIN);
    }
    TRY(config_drill_take(d, &raw->drill, &c->drill, msg));
    return config_log_take(d, &raw->log, &c->log, msg);
}

/* Takes the document. */
static struct status scheduler_take(struct yamldoc *d, struct scheduler_config **out,
                                    struct errmsg *msg)
{
    void *raw = NULL;
    struct scheduler_config *c = NULL;
    static const char *const protections[] = {"seal.cluster_key", "access.mode", "backup.to",
                                              "backup.payloads", NULL};
    struct status s = yamldoc_need_values(d, protections, msg);
    s = status_is_ok(s) ? yamldoc_load(d, &scheduler_schema, &raw, msg) : s;
    if (status_is_ok(s)) {
        c = mem_zalloc(1, sizeof *c);
        s = c != NULL ? scheduler_fill(d, raw, c, msg) : status_of(STATUS_NOMEM);
        s = config_nomem_named(d, s, msg);
    }
    yamldoc_unload(&scheduler_schema, raw);
    yamldoc_close(d);
    if (!status_is_ok(s)) {
        scheduler_config_close(c);
        return s;
    }
    *out = c;
    return status_ok();
}

struct status scheduler_config_load(const char *path, struct scheduler_config **out,
                                    struct errmsg *msg)
{
    static const char *const notable[] = {
        "seal", "access", "backup", "backup.endpoint", "backup.endpoint_ca", NULL};
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    config_warn_without_value(d, notable);
    TRY(scheduler_take(d, out, msg));
    (void)snprintf((*out)->drill.file, sizeof(*out)->drill.file, "%s", path);
    return status_ok();
}

struct status scheduler_config_parse(const char *name, struct bytes text,
                                     struct scheduler_config **out, struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return scheduler_take(d, out, msg);
}
