/* skep host join: reads the options and files; cli/host/host_join.h has the steps. */
#include "cli/host/host_join.h"
#include "cli/host/recovery_file.h"

#include "cli/common/child.h"
#include "common/mem.h"
#include "common/seal/wrap.h"

#include <stdcountof.h>
#include <string.h>

struct join_input {
    struct buffer token, key;
    struct recovery_file recovery;
    struct text_pair *labels;
    size_t labels_count;
};

static struct status label_take(struct join_input *in, const char *text, size_t size,
                                struct errmsg *msg)
{
    char key[256];
    (void)snprintf(key, sizeof key, "%.*s", (int)size, text);
    char *value = strchr(key, '=');
    if (value == nullptr) {
        return status_fail(msg, STATUS_INVALID, "--label %s: not KEY=VALUE", key);
    }
    *value++ = '\0';
    if (!status_is_ok(label_check(key, value, msg))) {
        return status_prefix(msg, status_of(STATUS_INVALID), "--label %s", key);
    }
    if (in->labels_count == CONFIG_LABELS_MAX) {
        return status_fail(msg, STATUS_INVALID, "--label: a node has at most %d labels",
                           CONFIG_LABELS_MAX);
    }
    struct status s = text_pairs_put(&in->labels, &in->labels_count, key, value);
    return s.code == STATUS_EXISTS
               ? status_fail(msg, STATUS_INVALID, "--label %s is given twice", key)
               : s;
}

static struct status labels_take(const struct cli *cli, struct join_input *in, struct errmsg *msg)
{
    for (const char *at = cli->options.label; at != nullptr;) {
        size_t size = strcspn(at, ",");
        TRY(label_take(in, at, size, msg));
        at = at[size] == ',' ? at + size + 1 : nullptr;
    }
    return status_ok();
}

static struct status token_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    struct pki_token token;
    TRY(input_read(path, PKI_TOKEN_BYTES_MAX, out, msg));
    TRY(pki_token_parse((const char *)out->data, out->size, &token, msg));
    pki_token_close(&token);
    return status_ok();
}

static struct status input_take(const struct cli *cli, struct join_input *in, struct errmsg *msg)
{
    const struct options *o = &cli->options;
    struct name name;
    if (o->name != nullptr) {
        TRY(name_parse("--name", o->name, strlen(o->name), &name, msg));
    }
    TRY(labels_take(cli, in, msg));
    TRY(token_read(o->token_file, &in->token, msg));
    if (o->cluster_key != nullptr) {
        const char *file = wrap_after(o->cluster_key, WRAP_FROM_FILE);
        TRY(input_read(file != nullptr ? file : o->cluster_key, PKI_PEM_BYTES_MAX, &in->key, msg));
        TRY(buffer_append(&in->key, "", 1));
        TRY(status_prefix(msg, cluster_key_text_check((const char *)in->key.data, msg), "%s",
                          o->cluster_key));
    }
    return o->recovery_file == nullptr ? status_ok()
                                       : recovery_file_read(o->recovery_file, &in->recovery, msg);
}

static struct status join(const struct cli *cli, struct host *h, struct join_input *in,
                          struct host_joined *out, struct errmsg *msg)
{
    TRY(host_need_root(h, msg));
    TRY(input_take(cli, in, msg));
    TRY(host_lock(h, msg));
    const struct host_wish wish = {.token = bytes_of(in->token.data, in->token.size),
                                   .name = cli->options.name,
                                   .address = cli->options.address,
                                   .cluster_key = in->key.size > 0 ? (const char *)in->key.data
                                                                   : in->recovery.cluster_key,
                                   .key_ca = in->recovery.ca_cert,
                                   .allow_faults = cli->options.allow_faults,
                                   .labels = in->labels,
                                   .labels_count = in->labels_count};
    return host_join(h, &wish, out, msg);
}

static int report(const struct cli *cli, const struct host_joined *j)
{
    char text[ERRMSG_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%s: %s %s of cluster %s is ready",
                   j->already ? "joined already" : "joined", j->role->name, j->name.text,
                   j->cluster.text);
    const struct pair fields[] = {{"cluster", j->cluster.text, 0},
                                  {"role", j->role->name, 0},
                                  {"name", j->name.text, 0},
                                  {"address", j->address, 0},
                                  {"changed", j->changed ? "true" : "false", 2}};
    return host_report(cli, fields, countof(fields), text);
}

/* The agent has the library that reads the rules. */
static void firewall_tell(const struct host *h, const struct host_role *agent)
{
    const struct host_path program = host_program(h, agent);
    struct child c = {.pid = 0};
    if (!status_is_ok(
            child_run(&c, (const char *[]){program.text, "firewall", nullptr}, -1, nullptr)) &&
        c.code == CLI_FAILED && c.text.size > 0) {
        (void)fprintf(stderr, "skep: warning: %s", (const char *)c.text.data);
    }
    child_close(&c);
}

int verb_host_join(struct cli *cli)
{
    const struct options *o = &cli->options;
    const char *key_file = o->recovery_file != nullptr ? o->recovery_file : o->cluster_key;
    if (o->token_file == nullptr) {
        return cli_usage("--token-file FILE (or - for standard input) is required");
    }
    if (o->recovery_file != nullptr && o->cluster_key != nullptr) {
        return cli_usage("give --recovery-file or --cluster-key, not both");
    }
    if (key_file != nullptr && strcmp(key_file, "-") == 0 && strcmp(o->token_file, "-") == 0) {
        return cli_usage("only one file can be standard input");
    }
    struct host h;
    struct join_input in = {.labels = nullptr};
    struct host_joined joined = {.role = nullptr};
    struct errmsg msg = {.text = ""};
    struct status s = host_open(&h, o->timeout, HOST_TIMEOUT_MS, &msg);
    s = status_is_ok(s) ? join(cli, &h, &in, &joined, &msg) : s;
    secret_close(&in.token);
    secret_close(&in.key);
    recovery_file_close(&in.recovery);
    text_pairs_close(in.labels, in.labels_count);
    host_close(&h);
    if (status_is_ok(s) && joined.role->role == ROLE_AGENT && h.root[0] == '\0') {
        firewall_tell(&h, joined.role);
    }
    return status_is_ok(s) ? report(cli, &joined) : cli_fail(s, msg.text);
}
