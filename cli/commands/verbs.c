/* Verbs that ask one question or send one action. */
#include "cli/common/cli.h"
#include "cli/common/start_wait.h"
#include "common/metrics.h"

#include "common/mem.h"
#include "common/readable.h"
#include "scheduler/state/catalog.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

static const char *first_arg(const struct cli *cli)
{
    return cli->argc > 0 ? cli->args[0] : "";
}

int verb_version(struct cli *cli)
{
    struct pair version = {.key = "version", .value = SKEP_VERSION};
    return output_done(cli, &version, 1, "skep " SKEP_VERSION);
}

/* ---- Functions ---- */

int verb_function_list(struct cli *cli)
{
    static const char *const columns[] = {"name",
                                          "runtime",
                                          "revision",
                                          "ready",
                                          "?starting",
                                          "queued",
                                          "durable=durable_queued",
                                          "running=durable_running",
                                          "dead",
                                          NULL};
    return cli_query(cli, "functions", "", columns);
}

int verb_function_show(struct cli *cli)
{
    return cli_query(cli, "function", first_arg(cli), NULL);
}

int verb_function_history(struct cli *cli)
{
    static const char *const columns[] = {"revision", "index", "deployed=time_ms", "current", NULL};
    return cli_query(cli, "history", first_arg(cli), columns);
}

int verb_function_rollback(struct cli *cli)
{
    struct pair arg = {.key = "revision",
                       .value = cli->options.revision == NULL ? "" : cli->options.revision};
    int code = cli_admin(cli, "function.rollback", first_arg(cli), &arg, 1, "rolled back");
    (void)fflush(stdout);
    int waited = CLI_DONE; /* What is committed stays so, whether one can ask about it or not. */
    struct client *c = code == CLI_DONE ? cli_connect(cli, &waited) : NULL;
    if (c != NULL) {
        code = start_wait(c, first_arg(cli), "");
        client_close(c);
    }
    return code;
}

/* The answer to a question names the function that a slip may have meant. */
static int function_exists(struct cli *cli, const char *name)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c != NULL) {
        struct arena a = {0};
        struct message answer;
        struct errmsg msg = {.text = ""};
        const char *text = msg.text, *leader;
        const struct message m = {.type = MESSAGE_QUERY,
                                  .query = {.what = "history", .name = name}};
        struct status s = client_ask(c, &m, CLIENT_REQUEST_MS, &a, &answer, &msg);
        if (status_is_ok(s)) {
            s = client_answer_status(&answer, &text, &leader);
            s = s.code == STATUS_DENIED ? status_ok() : s; /* Deleting is judged by itself. */
        }
        code = status_is_ok(s) ? code : cli_fail(s, text);
        arena_close(&a);
        client_close(c);
    }
    return code;
}

int verb_function_delete(struct cli *cli)
{
    if (!cli_confirm(cli, "Delete function %s?", first_arg(cli))) {
        return CLI_USAGE;
    }
    int code = function_exists(cli, first_arg(cli));
    return code != CLI_DONE ? code
                            : cli_admin(cli, "function.delete", first_arg(cli), NULL, 0, "deleted");
}

/* ---- What runs ---- */

/* The field becomes "USED/ALL" of two. The new text lies in the arena. */
static void tell_share(struct record *row, struct arena *a, const char *used, const char *all)
{
    char texts[2][READABLE_BYTES];
    const char *keys[] = {used, all};
    for (size_t i = 0; i < 2; i++) {
        const char *value = record_value(row, keys[i]);
        if (!readable_field(keys[i], strtoull(value, NULL, 10), 0, texts[i])) {
            (void)snprintf(texts[i], sizeof texts[i], "%s", value);
        }
    }
    char *text = mem_must(arena_alloc(a, sizeof texts));
    (void)snprintf(text, sizeof texts, "%s/%s", texts[0], texts[1]);
    for (size_t k = 0; k < row->fields_count; k++) {
        if (strcmp(row->fields[k].key, used) == 0) {
            row->fields[k] = (struct pair){.key = used, .value = text};
        }
    }
}

/* No process is without memory: 0 means that its node has not reported it. */
static void tell_memory(struct record *row)
{
    for (size_t k = 0; k < row->fields_count; k++) {
        struct pair *p = &row->fields[k];
        if (strcmp(p->key, "memory_bytes") == 0 && strcmp(p->value, "0") == 0) {
            *p = (struct pair){.key = p->key, .value = "-"};
        }
    }
}

static void tell_instances(struct records *r, struct arena *a)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        tell_memory(&r->rows[i]);
        tell_share(&r->rows[i], a, "running", "concurrency");
    }
}

int verb_ps(struct cli *cli)
{
    static const char *const columns[] = {
        "instance", "function", "node", "state", "origin", "calls=running", "memory=memory_bytes",
        NULL};
    return cli_query_told(cli, "instances", first_arg(cli), columns, tell_instances);
}

/* "21:07:55", of today or another day. */
static void time_of_day(const char *ms, char out[16])
{
    time_t seconds = (time_t)(strtoull(ms, NULL, 10) / 1000);
    struct tm t;
    if (localtime_r(&seconds, &t) == NULL || strftime(out, 16, "%H:%M:%S", &t) == 0) {
        out[0] = '\0';
    }
}

/* Says in the text of what repeats how often, and since when. The new texts lie in the arena. */
static void tell_repeats(struct records *r, struct arena *a)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        struct record *row = &r->rows[i];
        unsigned long long times = strtoull(record_value(row, "times"), NULL, 10);
        for (size_t k = 0; k < row->fields_count && times > 1; k++) {
            struct pair *p = &row->fields[k];
            if (strcmp(p->key, "decision") != 0) {
                continue;
            }
            char since[16];
            time_of_day(record_value(row, "first_ms"), since);
            size_t size = strlen(p->value) + 64;
            char *text = mem_must(arena_alloc(a, size));
            (void)snprintf(text, size, "%s (%llu times since %s)", p->value, times, since);
            p->value = text;
        }
    }
}

int verb_why(struct cli *cli)
{
    static const char *const columns[] = {"time=time_ms", "subject", "decision", NULL};
    return cli_query_told(cli, "why", first_arg(cli), columns, tell_repeats);
}

int verb_alerts(struct cli *cli)
{
    static const char *const columns[] = {"alert",   "since=since_ms", "count", "?taken_by",
                                          "command", "text",           NULL};
    return cli_query(cli, "alerts", "", columns);
}

int verb_alert_take(struct cli *cli)
{
    return cli_admin(cli, "alert.take", first_arg(cli), NULL, 0, "taken");
}

int verb_metrics(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == NULL) {
        return code;
    }
    struct arena a = {0};
    struct message answer;
    char all[NAME_BYTES_MAX + 1];
    (void)snprintf(all, sizeof all, METRICS_TARGET_ALL "%s", first_arg(cli));
    const struct message m = {.type = MESSAGE_METRICS_QUERY,
                              .metrics_query = {.target = cli->options.all ? all : first_arg(cli)}};
    if (cli_ask(cli, c, &m, CLIENT_CONNECT_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_METRICS_TEXT) {
        (void)fwrite(answer.metrics_text.text.data, 1, answer.metrics_text.text.size, stdout);
    }
    arena_close(&a);
    client_close(c);
    return code;
}

/* ---- Nodes ---- */

/* What is reserved of what there is. A drain that is over shows; scripts have a field for it. */
static void tell_node(struct records *r, struct arena *a)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        struct record *node = &r->rows[i];
        bool drained = strcmp(record_value(node, "drained"), "true") == 0;
        for (size_t k = 0; k < node->fields_count && drained; k++) {
            struct pair *p = &node->fields[k];
            p->value = strcmp(p->key, "state") == 0 ? "drained" : p->value;
        }
        tell_share(node, a, "cpu_reserved_millis", "cpu_millis");
        tell_share(node, a, "memory_reserved_bytes", "memory_bytes");
    }
}

int verb_node_list(struct cli *cli)
{
    static const char *const columns[] = {"name",
                                          "state",
                                          "?reason",
                                          "instances",
                                          "cpu=cpu_reserved_millis",
                                          "memory=memory_reserved_bytes",
                                          "?gpus=gpu_count",
                                          "?gpu_model",
                                          NULL};
    return cli_query_told(cli, "nodes", "", columns, tell_node);
}

/* The node, and its GPUs when its agent reports any. */
int verb_node_show(struct cli *cli)
{
    static const char *const columns[] = {"gpu",          "model",
                                          "mig_profile",  "health",
                                          "memory_bytes", "memory_used_bytes",
                                          "busy_percent", "temperature_c",
                                          "power_w",      "processes",
                                          "pci",          "uuid",
                                          "used_by",      "why",
                                          "dirty",        NULL};
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == NULL) {
        return code;
    }
    struct arena a = {0}, gpus_arena = {0};
    struct records node, gpus = {0};
    bool ok = cli_records(cli, c, "node", first_arg(cli), &a, &node, &code);
    /* A scheduler of before knows no such question. */
    if (ok && node.rows_count == 1 && record_value(&node.rows[0], "gpu_state")[0] != '\0') {
        ok = cli_records(cli, c, "gpus", first_arg(cli), &gpus_arena, &gpus, &code);
    }
    if (ok) {
        code = output_whole(stdout, cli->json, &node, "gpus", &gpus, columns);
    }
    arena_close(&a);
    arena_close(&gpus_arena);
    client_close(c);
    return code;
}

int verb_node_cordon(struct cli *cli)
{
    struct pair reason = {.key = "reason",
                          .value = cli->options.reason == NULL ? "" : cli->options.reason};
    return cli_admin(cli, "node.cordon", first_arg(cli), &reason, 1, "cordoned");
}

int verb_node_uncordon(struct cli *cli)
{
    return cli_admin(cli, "node.uncordon", first_arg(cli), NULL, 0, "uncordoned");
}

/* Prints why not, and sets *code. *revokes: the cluster does that with a removal. */
static bool node_is_known(struct cli *cli, bool *revokes, int *code)
{
    struct client *c = cli_connect(cli, code);
    if (c == NULL) {
        return false;
    }
    struct arena a = {0};
    struct records r;
    bool known = cli_records(cli, c, "node", first_arg(cli), &a, &r, code) &&
                 cli_records(cli, c, "cluster", "", &a, &r, code);
    *revokes =
        known && r.rows_count > 0 &&
        strtoul(record_value(&r.rows[0], "cluster_version"), NULL, 10) >= CATALOG_VERSION_NAMES;
    arena_close(&a);
    client_close(c);
    return known;
}

int verb_node_remove(struct cli *cli)
{
    if (!cli_confirm(cli, "Remove node %s? Its certificate never works again.", first_arg(cli))) {
        return CLI_USAGE;
    }
    int code = CLI_DONE;
    bool revokes = false;
    if (!node_is_known(cli, &revokes, &code)) {
        return code; /* A revocation cannot be taken back: none for a name that was mistyped. */
    }
    /* Only where it is needed: who may remove nodes need not be allowed to revoke. */
    if (!revokes) {
        char what[CONFIG_ADDRESS_BYTES_MAX];
        (void)snprintf(what, sizeof what, "agent/%s", first_arg(cli));
        struct pair reason = {.key = "reason", .value = "node removed"};
        code = cli_admin(cli, "ca.revoke", what, &reason, 1, cli->json ? NULL : "revoked");
    }
    bool both = revokes && !cli->json; /* It prints the same two lines either way. */
    if (code == CLI_DONE) {
        code = cli_admin(cli, "node.remove", first_arg(cli), NULL, 0, both ? "revoked" : "removed");
    }
    if (code == CLI_DONE && both) {
        (void)puts("removed");
    }
    return code;
}

/* ---- Contexts ---- */

int verb_context_list(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct status s = contexts_load(&cli->contexts, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    struct record rows[CONFIG_CONTEXTS_MAX];
    struct pair fields[CONFIG_CONTEXTS_MAX][3];
    for (uint32_t i = 0; i < cli->contexts->contexts_count; i++) {
        const struct context *k = &cli->contexts->contexts[i];
        bool current =
            cli->contexts->current != NULL && strcmp(cli->contexts->current, k->name) == 0;
        fields[i][0] = (struct pair){.key = "name", .value = k->name};
        fields[i][1] = (struct pair){.key = "scheduler",
                                     .value = k->schedulers_count > 0 ? k->schedulers[0] : ""};
        fields[i][2] =
            (struct pair){.key = "current", .value = current ? "true" : "false", .value_kind = 2};
        rows[i] = (struct record){.fields = fields[i], .fields_count = 3};
    }
    static const char *const columns[] = {"name", "scheduler", "current", NULL};
    const struct records r = {.rows = rows, .rows_count = cli->contexts->contexts_count};
    return output_list(cli->json, &r, columns, "no contexts");
}

int verb_context_use(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    const struct context *found = NULL;
    struct status s = contexts_load(&cli->contexts, &msg);
    if (status_is_ok(s)) {
        s = context_find(cli->contexts, cli->args[0], &found, &msg);
    }
    if (status_is_ok(s)) {
        s = context_put(cli->contexts, found, true, &msg);
    }
    if (status_is_ok(s)) {
        s = contexts_save(cli->contexts, &msg);
    }
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}

int verb_context_remove(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct status s = contexts_load(&cli->contexts, &msg);
    if (status_is_ok(s)) {
        s = context_remove(cli->contexts, cli->args[0]);
        if (!status_is_ok(s)) {
            (void)status_fail(&msg, s.code, "no context is named %.80s", cli->args[0]);
        }
    }
    if (status_is_ok(s)) {
        s = contexts_save(cli->contexts, &msg);
    }
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}
