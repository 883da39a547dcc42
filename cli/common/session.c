/* What most verbs share: contexts, connecting, asking, confirming. */
#include "cli/client/health.h"
#include "cli/client/https.h"
#include "cli/common/cli.h"
#include "cli/common/gateway_settings.h"

#include "cli/common/builder_files.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "proto/upload_refusal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MOVES_MAX = 3,    /* changes of the leader that an upload follows */
    PAGES_MAX = 1024, /* of an answer */
    TELL_MS = 5000,
    LOOK_MS = 1000, /* while a request waits */
};

struct status contexts_path(char *out, size_t out_size, struct errmsg *msg)
{
    const char *file = getenv("SKEP_CONTEXTS"), *config = getenv("XDG_CONFIG_HOME"),
               *home = getenv("HOME");
    int used;
    if (file != nullptr && file[0] != '\0') {
        used = snprintf(out, out_size, "%s", file);
    } else if (config != nullptr && config[0] == '/') {
        used = snprintf(out, out_size, "%s/skep/contexts.yaml", config);
    } else if (home != nullptr && home[0] == '/') {
        used = snprintf(out, out_size, "%s/.config/skep/contexts.yaml", home);
    } else {
        return status_fail(
            msg, STATUS_INVALID,
            "neither SKEP_CONTEXTS nor HOME is set: cannot locate the contexts file");
    }
    if (used < 0 || (size_t)used >= out_size) {
        return status_fail(msg, STATUS_LIMIT, "the path of the contexts file is too long");
    }
    return status_ok();
}

struct status contexts_load(struct context_config **out, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    context_config_close(*out);
    *out = nullptr;
    TRY(contexts_path(path, sizeof path, msg));
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        *out = context_config_new();
        return *out == nullptr ? status_of(STATUS_NOMEM) : status_ok();
    }
    return context_config_load(path, out, msg);
}

void parents_make(const char *path)
{
    char folder[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(folder, sizeof folder, "%s", path);
    for (char *at = strchr(folder + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(folder, 0700);
        *at = '/';
    }
}

struct status contexts_save(const struct context_config *c, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(contexts_path(path, sizeof path, msg));
    parents_make(path);
    return context_config_save(c, path, msg);
}

/* "1 of 3 schedulers is reachable, none leads": more than why the last one could not be reached. */
static bool explain_refusal(const struct client *c, char *out, size_t out_size)
{
    struct health h;
    health_ask(&h, c, HEALTH_ASK_MS, 0);
    bool leaderless = h.state == HEALTH_NO_LEADER;
    if (leaderless) {
        (void)snprintf(out, out_size, "%s", h.why);
    }
    health_close(&h);
    return leaderless;
}

void cli_tell_waiting(struct client *c, uint64_t waited_ms, uint64_t *told_ms)
{
    *told_ms = waited_ms < *told_ms ? 0 : *told_ms; /* another request */
    if (isatty(STDERR_FILENO) == 0 || waited_ms - *told_ms < TELL_MS) {
        return;
    }
    *told_ms = waited_ms;
    if (client_has_gateway(c)) {
        (void)fputs("skep: waiting: ", stderr);
        output_text(stderr, client_obstacle(c));
        (void)fputc('\n', stderr);
        return;
    }
    struct health h;
    health_ask(&h, c, LOOK_MS, 0);
    (void)fprintf(stderr, "skep: waiting for a leader: %s\n", h.why);
    health_close(&h);
}

/* Also of verbs that would follow for days what a leader tells. */
static uint64_t on_wait(void *data, struct client *c, uint64_t waited_ms)
{
    struct cli *cli = data;
    cli_tell_waiting(c, waited_ms, &cli->told_ms);
    return CLIENT_REQUEST_MS;
}

static struct client *gateway_connect(struct cli *cli, int *code)
{
    struct errmsg msg = {.text = ""};
    struct client *client = nullptr;
    struct web_file f;
    struct status s = gateway_settings_read(&f, &msg);
    if (status_is_ok(s)) {
        const struct https_target target = gateway_target_of(&f, f.token);
        s = client_open_gateway(&client, &target, &msg);
    }
    mem_wipe(f.token, sizeof f.token);
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return nullptr;
    }
    client_on_wait(client, on_wait, cli);
    return client;
}

static struct client *builder_connect(struct cli *cli, int *code)
{
    struct errmsg msg = {.text = ""};
    struct client *client = nullptr;
    const struct status s = client_open_builder(&client, &msg);
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return nullptr;
    }
    client_on_wait(client, on_wait, cli);
    return client;
}

struct client *cli_connect(struct cli *cli, int *code)
{
    if (builder_deploys(builder_own())) {
        return builder_connect(cli, code);
    }
    if (gateway_is_chosen(cli)) {
        return gateway_connect(cli, code);
    }
    struct errmsg msg = {.text = ""};
    struct client *client = nullptr;
    struct status s = status_ok();
    if (cli->contexts == nullptr) {
        s = contexts_load(&cli->contexts, &msg);
    }
    const struct context *context = nullptr;
    if (status_is_ok(s) && cli->contexts->contexts_count == 0) {
        *code = CLI_UNREACHABLE;
        const char *file = getenv("SKEP_CONTEXTS");
        bool named = file != nullptr && file[0] != '\0';
        (void)cli_usage("no cluster is configured; start one with skep dev --detach, or join one "
                        "with skep join or skep login; for an API token, set SKEP_URL%s%s",
                        named ? "; contexts are looked for in SKEP_CONTEXTS=" : "",
                        named ? file : "");
        return nullptr;
    }
    if (status_is_ok(s)) {
        s = context_find(cli->contexts, cli->options.context, &context, &msg);
    }
    if (status_is_ok(s)) {
        s = client_open(&client, context, &msg);
    }
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return nullptr;
    }
    client_on_refused(client, explain_refusal);
    client_on_wait(client, on_wait, cli);
    cli->connected = true;
    return client;
}

bool cli_ask(struct cli *, struct client *c, const struct message *m, uint32_t timeout_ms,
             struct arena *a, struct message *answer, int *code)
{
    struct errmsg msg = {.text = ""};
    struct status s = client_ask(c, m, timeout_ms, a, answer, &msg);
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return false;
    }
    const char *text, *leader;
    s = client_answer_status(answer, &text, &leader);
    /* The CLI sends only actions that its own build has. */
    if (s.code == STATUS_INVALID &&
        strncmp(text, "no such action: ", strlen("no such action: ")) == 0) {
        s = status_fail(
            &msg, STATUS_INVALID,
            "%.80s: the scheduler %s %.80s is older than this skep; upgrade the schedulers first",
            text, client_has_gateway(c) ? "behind" : "at", client_server(c));
        text = msg.text;
    }
    if (!status_is_ok(s)) {
        *code = cli_fail(s, text);
        return false;
    }
    return true;
}

bool cli_leader_find(struct client *c, uint32_t timeout_ms, int *code)
{
    struct errmsg msg = {.text = ""};
    const struct status s = client_leader_find(c, timeout_ms, &msg);
    *code = status_is_ok(s) ? *code : cli_fail(s, msg.text);
    return status_is_ok(s);
}

bool cli_upload(struct client *c, bool (*upload)(void *data, int *code), void *data,
                const struct message *m, uint32_t timeout_ms, struct arena *a,
                struct message *answer, int *code)
{
    for (int moves = 0;; moves++) {
        struct errmsg msg = {.text = ""};
        const char *text = msg.text, *leader;
        if (!upload(data, code)) {
            return false;
        }
        struct status s = client_ask(c, m, timeout_ms, a, answer, &msg);
        const bool incomplete = status_is_ok(s) && upload_is_incomplete(answer);
        if (status_is_ok(s)) {
            s = client_answer_status(answer, &text, &leader);
        }
        if (status_is_ok(s)) {
            return true;
        }
        /* The address proves nothing: the connection may have gone to another scheduler and
         * back. */
        if (!incomplete || moves == MOVES_MAX) {
            *code = cli_fail(s, text);
            return false;
        }
        arena_reset(a);
    }
}

/* Whether the leader may have to scan disks or list a bucket before it answers. */
static bool query_is_slow(const struct query *q)
{
    return strcmp(q->what, "backups") == 0 || strcmp(q->what, "retention") == 0 ||
           strcmp(q->what, "retention_verify") == 0;
}

/* An answer that is too large for one message is no failure: *out has its count of pages. */
static struct status records_ask(struct client *c, const struct query *q, uint32_t timeout_ms,
                                 struct arena *a, struct records *out, struct errmsg *msg)
{
    struct message answer;
    const char *text, *leader;
    const struct message m = {.type = MESSAGE_QUERY, .query = *q};
    TRY(client_ask(c, &m, timeout_ms, a, &answer, msg));
    bool records = answer.type == MESSAGE_RECORDS;
    bool paged = records && answer.records.code == STATUS_LIMIT && q->pages == 0 &&
                 answer.records.pages > 0 && answer.records.pages <= PAGES_MAX;
    struct status s = client_answer_status(&answer, &text, &leader);
    if (!status_is_ok(s) && !paged) {
        return status_fail(msg, s.code, "%s", text[0] != '\0' ? text : status_text(s.code));
    }
    if (!records) {
        return status_fail(msg, STATUS_INTERNAL, "unexpected response type");
    }
    *out = answer.records;
    out->pages = paged ? out->pages : 0;
    return status_ok();
}

static const char *text_copy(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

void records_keep(const struct records *r, struct arena *a, struct buffer *rows)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        const struct record *from = &r->rows[i];
        struct record row = {.fields_count = from->fields_count};
        row.fields = mem_must(arena_zalloc(a, row.fields_count, sizeof *row.fields));
        for (size_t k = 0; k < row.fields_count; k++) {
            row.fields[k] = (struct pair){.key = text_copy(a, from->fields[k].key),
                                          .value = text_copy(a, from->fields[k].value),
                                          .value_kind = from->fields[k].value_kind};
        }
        (void)mem_must(status_is_ok(buffer_append(rows, &row, sizeof row)) ? rows : nullptr);
    }
}

/* The rows of all pages, in the order of their first values. */
static struct status records_join(struct client *c, struct query q, uint32_t timeout_ms,
                                  struct arena *a, struct records *out, struct errmsg *msg)
{
    struct arena answer = {};
    struct buffer rows = {};
    struct status s = status_ok();
    const size_t bytes_max = a->bytes_max;
    a->bytes_max = SIZE_MAX / 2; /* PAGES_MAX bounds it. */
    for (q.page = 0; status_is_ok(s) && q.page < q.pages; q.page++) {
        struct records page = {.rows_count = 0};
        s = records_ask(c, &q, timeout_ms, &answer, &page, msg);
        if (status_is_ok(s)) {
            records_keep(&page, a, &rows);
        }
    }
    *out =
        (struct records){.message = "", .leader = "", .rows_count = rows.size / sizeof *out->rows};
    if (rows.size > 0) {
        out->rows = memcpy(mem_must(arena_alloc(a, rows.size)), rows.data, rows.size);
    }
    records_sort_first(out);
    out->pages = q.pages;
    a->bytes_max = a->bytes + (bytes_max == 0 ? ARENA_BYTES_MAX_DEFAULT : bytes_max);
    buffer_close(&rows);
    arena_close(&answer);
    return s;
}

struct status cli_records_ask(struct client *c, const char *what, const char *name, struct arena *a,
                              struct records *out, struct errmsg *msg)
{
    return cli_records_query(c, (struct query){.what = what, .name = name}, a, out, msg);
}

struct status cli_records_query(struct client *c, struct query q, struct arena *a,
                                struct records *out, struct errmsg *msg)
{
    const bool slow = query_is_slow(&q);
    if (slow) { /* Without a leader, fail as early as usual. */
        TRY(client_leader_find(c, CLIENT_CONNECT_MS, msg));
    }
    return cli_records_within(c, q, slow ? CLIENT_REQUEST_MS : CLIENT_CONNECT_MS, a, out, msg);
}

struct status cli_records_within(struct client *c, struct query q, uint32_t timeout_ms,
                                 struct arena *a, struct records *out, struct errmsg *msg)
{
    TRY(records_ask(c, &q, timeout_ms, a, out, msg));
    q.pages = out->pages;
    return q.pages == 0 ? status_ok() : records_join(c, q, timeout_ms, a, out, msg);
}

struct records cli_rows(struct client *c, const char *what, const char *name, uint32_t timeout_ms,
                        struct arena *a)
{
    struct records r = {.rows_count = 0};
    const struct query q = {.what = what, .name = name};
    const struct status s = cli_records_within(c, q, timeout_ms, a, &r, nullptr);
    return status_is_ok(s) ? r : (struct records){.code = s.code};
}

bool cli_records(struct cli *, struct client *c, const char *what, const char *name,
                 struct arena *a, struct records *out, int *code)
{
    struct errmsg msg = {.text = ""};
    struct status s = cli_records_ask(c, what, name, a, out, &msg);
    *code = status_is_ok(s) ? *code : cli_fail(s, msg.text);
    return status_is_ok(s);
}

int cli_query_then(struct cli *cli, const char *what, const char *name, cli_then then,
                   const void *data)
{
    int code = CLI_DONE;
    struct cli_answer answer = {.client = cli_connect(cli, &code), .data = data};
    if (answer.client == nullptr) {
        return code;
    }
    if (cli_records(cli, answer.client, what, name, &answer.arena, &answer.records, &code)) {
        code = then(cli, &answer);
    }
    arena_close(&answer.arena);
    client_close(answer.client);
    return code;
}

int cli_connect_then(struct cli *cli, cli_then then, const void *data)
{
    int code = CLI_DONE;
    struct cli_answer answer = {.client = cli_connect(cli, &code), .data = data};
    code = answer.client != nullptr ? then(cli, &answer) : code;
    arena_close(&answer.arena);
    client_close(answer.client);
    return code;
}

/* Prints what an action made, such as a token, or that it is done. */
static void reply_print(const struct cli *cli, const struct admin *asked, const struct reply *r,
                        const char *done)
{
    char index[24], text[ERRMSG_BYTES_MAX + 64];
    char *detail = mem_must(mem_zalloc(1, r->detail.size + 1));
    memcpy(detail, r->detail.data == nullptr ? (const uint8_t *)"" : r->detail.data,
           r->detail.size);
    (void)snprintf(index, sizeof index, "%" PRIu64, r->index);
    const bool warns = strncmp(r->message, "warning: ", strlen("warning: ")) == 0;
    const char *said = warns ? "" : r->message;
    if (warns) {
        output_text(stderr, r->message);
        (void)fputc('\n', stderr);
    }
    (void)snprintf(text, sizeof text, "%s%s%s", done, said[0] != '\0' ? ": " : "", said);
    struct pair fields[] = {{.key = "action", .value = asked->action},
                            {.key = "name", .value = asked->name},
                            {.key = "message", .value = r->message},
                            {.key = "index", .value = index, .value_kind = 1},
                            {.key = "detail", .value = detail}};
    (void)output_done(cli, fields, r->detail.size > 0 ? 5 : 4, "%s",
                      detail[0] != '\0' ? detail : text);
    mem_free(detail);
}

int cli_admin(struct cli *cli, const char *action, const char *name, struct pair *args,
              size_t count, const char *done)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct arena a = {};
    struct message answer;
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = action, .name = name, .args = args, .args_count = count}};
    uint32_t timeout_ms =
        cli->request->timeout_ms > 0 ? cli->request->timeout_ms : CLIENT_REQUEST_MS;
    if (cli_ask(cli, c, &m, timeout_ms, &a, &answer, &code) && answer.type == MESSAGE_REPLY &&
        done != nullptr) {
        reply_print(cli, &m.admin, &answer.reply, done);
    }
    arena_close(&a);
    client_close(c);
    return code;
}

const char *cli_first_arg(const struct cli *cli)
{
    return cli->argc > 0 ? cli->args[0] : "";
}

bool cli_confirm(struct cli *cli, const char *format, ...)
{
    if (cli->options.yes != 0) {
        return true;
    }
    if (isatty(STDIN_FILENO) == 0) {
        (void)cli_usage("this cannot be undone: give --yes");
        return false;
    }
    va_list args;
    va_start(args, format);
    (void)vfprintf(stderr, format, args);
    va_end(args);
    (void)fputs(" [y/N] ", stderr);
    char answer[16] = "";
    return fgets(answer, sizeof answer, stdin) != nullptr && (answer[0] == 'y' || answer[0] == 'Y');
}

struct status signer_ca_read(struct cli *cli, char **pem, struct errmsg *msg)
{
    if (cli->options.ca != nullptr) {
        return pki_read(cli->options.ca, false, pem, msg);
    }
    if (gateway_is_chosen(cli)) {
        return status_fail(
            msg, STATUS_INVALID,
            "with SKEP_URL, give the certificate of the cluster's CA with --ca FILE");
    }
    const struct context *context = nullptr;
    if (cli->contexts == nullptr) {
        TRY(contexts_load(&cli->contexts, msg));
    }
    if (!status_is_ok(context_find(cli->contexts, cli->options.context, &context, nullptr))) {
        return status_fail(msg, STATUS_INVALID,
                           "no cluster is configured: give its CA's certificate with --ca FILE");
    }
    return pki_read(context->ca, false, pem, msg);
}
