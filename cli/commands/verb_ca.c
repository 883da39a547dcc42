/* Certificates: the authority of a new cluster, certificates without a cluster, lists, joining,
 * renewal. */
#include "cli/common/cli.h"
#include "cli/common/renewal.h"
#include "cli/dev/dev_users.h"

#include "common/mem.h"
#include "common/pki/pki.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

constexpr int64_t DAY_S = INT64_C(24) * 3600;
enum { CA_VALID_DAYS = 3650, ISSUE_VALID_DAYS = 7 };

static struct status join_path(const char *folder, const char *file, char *out, size_t out_size,
                               struct errmsg *msg)
{
    int used = snprintf(out, out_size, "%s/%s", folder, file);
    return used > 0 && (size_t)used < out_size
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the path of %s is too long", file);
}

static struct status write_in(const char *folder, const char *file, bool secret, const char *pem,
                              struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(join_path(folder, file, path, sizeof path, msg));
    return pki_write(path, secret, pem, msg);
}

static struct status read_in(const char *folder, const char *file, bool secret, char **pem,
                             struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(join_path(folder, file, path, sizeof path, msg));
    return pki_read(path, secret, pem, msg);
}

static struct status make_folder(const char *folder, struct errmsg *msg)
{
    if (mkdir(folder, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    return status_ok();
}

/* FOLDER/cert.pem, key.pem and ca.crt; those of before hold until the new ones are there. */
static struct status write_identity(const char *folder, const char *cert, const char *key,
                                    const char *ca, struct errmsg *msg)
{
    char paths[3][CONFIG_PATH_BYTES_MAX + 1];
    TRY(join_path(folder, "cert.pem", paths[0], sizeof paths[0], msg));
    TRY(join_path(folder, "key.pem", paths[1], sizeof paths[1], msg));
    TRY(join_path(folder, "ca.crt", paths[2], sizeof paths[2], msg));
    const struct pki_pair pair = {.cert_path = paths[0],
                                  .key_path = paths[1],
                                  .cert_pem = (char *)(uintptr_t)cert,
                                  .key_pem = (char *)(uintptr_t)key};
    return pki_identity_write(&pair, paths[2], ca, msg);
}

/* ---- Without a cluster ---- */

static struct status ca_init(const char *cluster, const char *folder, struct errmsg *msg)
{
    struct name name;
    char *cert = nullptr, *key = nullptr, path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(name_parse("cluster name", cluster, strlen(cluster), &name, msg));
    TRY(make_folder(folder, msg));
    TRY(join_path(folder, "ca.key", path, sizeof path, msg));
    if (access(path, F_OK) == 0) {
        return status_fail(msg, STATUS_EXISTS,
                           "%s already exists; a new CA would invalidate all existing certificates",
                           path);
    }
    TRY(pki_ca_create(&name, (int64_t)time(nullptr), CA_VALID_DAYS * DAY_S, &cert, &key, msg));
    struct status s = write_in(folder, "ca.key", true, key, msg);
    if (status_is_ok(s)) {
        s = write_in(folder, "ca.crt", false, cert, msg);
    }
    mem_free(cert);
    pki_key_free(key);
    return s;
}

int verb_ca_init(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    if (cli->options.cluster == nullptr || cli->options.dir == nullptr) {
        return cli_usage("--cluster NAME and --dir DIR are required");
    }
    struct status s = ca_init(cli->options.cluster, cli->options.dir, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    struct pair made[] = {{.key = "cluster", .value = cli->options.cluster},
                          {.key = "dir", .value = cli->options.dir}};
    return output_done(cli, made, 2, "created %s/ca.crt and %s/ca.key; keep the key secret",
                       cli->options.dir, cli->options.dir);
}

static struct status ca_sign(const char *ca_folder, const struct identity *id, int64_t valid_s,
                             const char *folder, struct errmsg *msg)
{
    char *ca = nullptr, *ca_key = nullptr, *csr = nullptr, *key = nullptr, *cert = nullptr;
    struct status s = read_in(ca_folder, "ca.crt", false, &ca, msg);
    if (status_is_ok(s)) {
        s = read_in(ca_folder, "ca.key", true, &ca_key, msg);
    }
    if (status_is_ok(s)) {
        s = pki_request_create(&csr, &key, msg);
    }
    if (status_is_ok(s)) {
        s = pki_sign(ca, ca_key, csr, id, (int64_t)time(nullptr), valid_s, &cert, msg);
    }
    if (status_is_ok(s)) {
        s = make_folder(folder, msg);
    }
    if (status_is_ok(s)) {
        s = write_identity(folder, cert, key, ca, msg);
    }
    mem_free(ca);
    pki_key_free(ca_key);
    mem_free(csr);
    pki_key_free(key);
    mem_free(cert);
    return s;
}

int verb_ca_issue(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    const struct options *o = &cli->options;
    if (o->cluster == nullptr || o->dir == nullptr || o->out == nullptr) {
        return cli_usage("--cluster NAME, --dir DIR (of the CA) and --out DIR are required");
    }
    struct identity id = {.role = ROLE_NONE};
    uint64_t valid_ms = 0;
    struct status s = role_parse(cli->args[0], &id.role, &msg);
    if (status_is_ok(s)) {
        s = name_parse("name", cli->args[1], strlen(cli->args[1]), &id.name, &msg);
    }
    if (status_is_ok(s)) {
        s = name_parse("cluster name", o->cluster, strlen(o->cluster), &id.cluster, &msg);
    }
    if (status_is_ok(s)) {
        s = duration_of("--valid", o->valid, ISSUE_VALID_DAYS * (uint64_t)DAY_S * 1000, &valid_ms,
                        &msg);
    }
    if (status_is_ok(s)) {
        s = ca_sign(o->dir, &id, (int64_t)(valid_ms / 1000), o->out, &msg);
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    dev_users_admit(o->dir, &id);
    struct pair made[] = {{.key = "role", .value = cli->args[0]},
                          {.key = "name", .value = cli->args[1]},
                          {.key = "dir", .value = o->out}};
    return output_done(cli, made, 3, "created %s/cert.pem, %s/key.pem and %s/ca.crt", o->out,
                       o->out, o->out);
}

/* ---- On a cluster ---- */

int verb_ca_list(struct cli *cli)
{
    static const char *const tokens[] = {
        "token", "role",  "name",  "expires=expires_ms", "used_by", "?by", "?grant", "?state",
        "?why",  "?pool", "?uses", "?max_uses=uses_max", nullptr};
    static const char *const revoked[] = {"revoked", "reason", "time=time_ms", "?except_family",
                                          nullptr};
    const struct cli_listing joins = {.none = "no join tokens", .columns = tokens};
    const struct cli_listing revocations = {.none = "no revocations", .columns = revoked};
    static const char *const held[] = {
        "serial",       "user",           "address", "created=created_ms",
        "seen=seen_ms", "until=until_ms", nullptr};
    const char *only = cli_first_arg(cli);
    if (strcmp(only, "certificates") == 0) {
        return cli_query(cli, only, "",
                         &(struct cli_listing){.none = "no certificates", .columns = held});
    }
    if (strcmp(only, "tokens") == 0 || strcmp(only, "revoked") == 0) {
        return cli_query(cli, only, "", strcmp(only, "tokens") == 0 ? &joins : &revocations);
    }
    if (cli->argc > 0) {
        return cli_usage("ca list takes tokens, revoked, certificates or no argument");
    }
    int code = cli_query(cli, "tokens", "", &joins);
    return code == CLI_DONE ? cli_query(cli, "revoked", "", &revocations) : code;
}

int verb_ca_renew(struct cli *cli)
{
    enum { RENEW_LEADER_MS = 1000 };
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    /* A follower can renew, but only the leader records a holder. No leader is no failure. */
    status_ignore(client_leader_find(c, RENEW_LEADER_MS, nullptr));
    client_close(c); /* It has told what is wrong with the context, if anything is. */
    const struct context *k = nullptr;
    struct status s = context_find(cli->contexts, cli->options.context, &k, &msg);
    if (status_is_ok(s)) {
        s = renewal_run(k, &msg);
    }
    if (status_is_ok(s)) {
        struct pair context = {.key = "context", .value = k->name};
        code = output_done(cli, &context, 1, "renewed");
    } else {
        code = cli_fail(s, msg.text);
    }
    return code;
}

/* ---- Joining as a user ---- */

/* Does the folder hold nothing, or what the same user of the same cluster had? */
static bool folder_is_free(const char *folder, const struct identity *who, const char *ca)
{
    char path[CONFIG_PATH_BYTES_MAX + 96];
    struct buffer cert = {}, theirs = {};
    struct identity had;
    (void)snprintf(path, sizeof path, "%s/cert.pem", folder);
    if (access(path, F_OK) != 0) {
        return true;
    }
    bool same = status_is_ok(input_read(path, PKI_TOKEN_BYTES_MAX, &cert, nullptr)) &&
                status_is_ok(buffer_append(&cert, "", 1)) &&
                status_is_ok(pki_identity_of((const char *)cert.data, &had, nullptr)) &&
                strcmp(had.name.text, who->name.text) == 0;
    (void)snprintf(path, sizeof path, "%s/ca.crt", folder);
    same = same && status_is_ok(input_read(path, PKI_TOKEN_BYTES_MAX, &theirs, nullptr)) &&
           theirs.size == strlen(ca) && memcmp(theirs.data, ca, theirs.size) == 0;
    buffer_close(&cert);
    buffer_close(&theirs);
    return same;
}

/* BASE/NAME, or BASE/NAME-USER and so on where other contexts' files lead to what is there. */
static void folder_choose(const char *base, const char *name, const struct identity *who,
                          const char *ca, char out[CONFIG_PATH_BYTES_MAX + 80])
{
    (void)snprintf(out, CONFIG_PATH_BYTES_MAX + 80, "%s/%s", base, name);
    for (unsigned n = 1; !folder_is_free(out, who, ca); n++) {
        int used =
            snprintf(out, CONFIG_PATH_BYTES_MAX + 80, "%s/%s-%s", base, name, who->name.text);
        if (n > 1 && used > 0 && used < CONFIG_PATH_BYTES_MAX + 80) {
            (void)snprintf(out + used, (size_t)(CONFIG_PATH_BYTES_MAX + 80 - used), "-%u", n);
        }
    }
}

static struct status join_write(struct cli *cli, const char *name, const struct identity *who,
                                const struct join_reply *r, const char *key, struct errmsg *msg)
{
    char base[CONFIG_PATH_BYTES_MAX + 1], folder[CONFIG_PATH_BYTES_MAX + 80];
    TRY(contexts_load(&cli->contexts, msg));
    TRY(contexts_path(base, sizeof base, msg));
    char *slash = strrchr(base, '/');
    if (slash != nullptr) {
        *slash = '\0';
    }
    TRY(contexts_save(cli->contexts, msg)); /* Makes the folder. */
    struct identity own;
    TRY(pki_identity_of(r->cert, &own, msg));
    folder_choose(base, name, &own, r->ca, folder);
    TRY(make_folder(folder, msg));
    TRY(write_identity(folder, r->cert, key, r->ca, msg));
    char *schedulers[CONFIG_SCHEDULERS_MAX], files[3][CONFIG_PATH_BYTES_MAX + 96];
    struct context k = {.name = (char *)(uintptr_t)name, .schedulers = schedulers};
    for (size_t i = 0; i < r->schedulers_count && i < CONFIG_SCHEDULERS_MAX; i++) {
        schedulers[k.schedulers_count++] = (char *)(uintptr_t)r->schedulers[i].value;
    }
    (void)snprintf(files[0], sizeof files[0], "%s/ca.crt", folder);
    (void)snprintf(files[1], sizeof files[1], "%s/cert.pem", folder);
    (void)snprintf(files[2], sizeof files[2], "%s/key.pem", folder);
    k.ca = files[0];
    k.cert = files[1];
    k.key = files[2];
    TRY(context_put(cli->contexts, &k, true, msg));
    TRY(contexts_save(cli->contexts, msg));
    struct pair joined[] = {{.key = "cluster", .value = who->cluster.text},
                            {.key = "context", .value = name}};
    (void)output_done(cli, joined, 2, "joined cluster %s; context %s is now the current one",
                      who->cluster.text, name);
    return status_ok();
}

static int join_with(struct cli *cli, const struct pki_token *token)
{
    struct errmsg msg = {.text = ""};
    struct identity who;
    char *csr = nullptr, *key = nullptr;
    struct client *c = nullptr;
    int code = CLI_DONE;
    struct status s = pki_identity_of(token->cert_pem, &who, &msg);
    if (status_is_ok(s)) {
        s = pki_request_create(&csr, &key, &msg);
    }
    if (status_is_ok(s)) {
        s = client_open_token(&c, token, &msg);
    }
    struct arena a = {};
    struct message answer;
    const struct message m = {.type = MESSAGE_JOIN,
                              .join = {.role = "user", .name = cli->options.name, .csr = csr}};
    if (!status_is_ok(s)) {
        code = cli_fail(s, msg.text);
    } else if (cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, &code) &&
               answer.type == MESSAGE_JOIN_REPLY) {
        const char *name =
            cli->options.context == nullptr ? who.cluster.text : cli->options.context;
        s = join_write(cli, name, &who, &answer.join_reply, key, &msg);
        code = status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
    }
    mem_free(csr);
    pki_key_free(key);
    arena_close(&a);
    client_close(c);
    return code;
}

int verb_join(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    if (cli->options.token_file == nullptr || cli->options.name == nullptr) {
        return cli_usage(
            "--token-file FILE (or - for standard input) and --name NAME are required");
    }
    struct buffer text = {};
    struct pki_token token = {.addresses_count = 0};
    struct status s = input_read(cli->options.token_file, PKI_TOKEN_BYTES_MAX, &text, &msg);
    if (status_is_ok(s)) {
        s = pki_token_parse((const char *)text.data, text.size, &token, &msg);
    }
    int code = status_is_ok(s) ? join_with(cli, &token) : cli_fail(s, msg.text);
    if (text.data != nullptr) {
        mem_wipe(text.data, text.size);
    }
    buffer_close(&text);
    pki_token_close(&token);
    return code;
}
