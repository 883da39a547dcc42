/* skep access and skep user: role bindings, permission checks and the access control mode. */
#include "cli/common/cli.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum { ADOPT_DAYS_DEFAULT = 30, WORDS_BYTES = 256 };

static const char *or_empty(const char *text)
{
    return text == nullptr ? "" : text;
}

/* The arguments with blanks between them, as questions of several words take them. --in stands for
 * the argument at scope_at. False: a usage error was printed. */
static bool words_join(const struct cli *cli, int scope_at, char out[WORDS_BYTES])
{
    const char *in = cli->options.in;
    size_t used = 0;
    if (in != nullptr && cli->argc > scope_at) {
        (void)cli_usage("give either SCOPE or --in");
        return false;
    }
    for (int i = 0; i < cli->argc + (in != nullptr); i++) {
        const char *word = i == cli->argc && in != nullptr ? in : cli->args[i];
        if (word[0] == '\0' || strchr(word, ' ') != nullptr ||
            used + strlen(word) + 2 > WORDS_BYTES) {
            (void)cli_usage("argument %d is not a name, permission or scope", i + 1);
            return false;
        }
        used += (size_t)snprintf(out + used, WORDS_BYTES - used, "%s%s", i == 0 ? "" : " ", word);
    }
    return true;
}

/* ---- Bindings ---- */

struct grant {
    const char *user, *role, *scope, *reason;
    uint64_t for_ms; /* 0: no end */
};

/* False: it was refused, which was printed, with *code set. */
static bool grant_ask(struct cli *cli, struct client *c, const struct grant *g, uint64_t *id,
                      int *code)
{
    char for_ms[24];
    (void)snprintf(for_ms, sizeof for_ms, "%" PRIu64, g->for_ms);
    struct pair args[] = {{.key = "role", .value = g->role},
                          {.key = "in", .value = g->scope},
                          {.key = "for_ms", .value = for_ms},
                          {.key = "reason", .value = g->reason}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {
            .action = "access.grant", .name = g->user, .args = args, .args_count = countof(args)}};
    struct arena a = {};
    struct message answer;
    bool granted = cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, code);
    *id = granted && answer.type == MESSAGE_REPLY ? answer.reply.index : 0;
    if (granted && answer.type == MESSAGE_REPLY && answer.reply.message[0] != '\0') {
        (void)fprintf(stderr, "skep: %s\n", answer.reply.message);
    }
    arena_close(&a);
    return granted;
}

int verb_access_grant(struct cli *cli)
{
    struct grant g = {.user = cli->args[0],
                      .role = cli->args[1],
                      .scope = cli->options.in,
                      .reason = or_empty(cli->options.reason)};
    struct errmsg msg = {.text = ""};
    if (g.scope == nullptr) {
        return cli_usage("--in is required: cluster, NAMESPACE or NAMESPACE/FUNCTION");
    }
    struct status s = lasting_of(cli->options.lasting, 0, &g.for_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    int code = CLI_DONE;
    uint64_t id = 0;
    struct client *c = cli_connect(cli, &code);
    if (c != nullptr && grant_ask(cli, c, &g, &id, &code)) {
        char text[24];
        (void)snprintf(text, sizeof text, "%" PRIu64, id);
        struct pair fields[] = {{.key = "id", .value = text, .value_kind = 1},
                                {.key = "user", .value = g.user},
                                {.key = "role", .value = g.role},
                                {.key = "scope", .value = g.scope}};
        code = output_done(cli, fields, countof(fields), "%s has the role %s in %s: binding %s",
                           g.user, g.role, g.scope, text);
    }
    client_close(c);
    return code;
}

int verb_access_review(struct cli *cli)
{
    return cli_query(cli, cli->request->query, or_empty(cli->options.in), &cli->request->listing);
}

int verb_access_who(struct cli *cli)
{
    char words[WORDS_BYTES];
    return words_join(cli, 1, words)
               ? cli_query(cli, cli->request->query, words, &cli->request->listing)
               : CLI_USAGE;
}

static int can_print(struct cli *cli, struct cli_answer *answer)
{
    const struct records *r = &answer->records;
    if (r->rows_count != 1) {
        return cli_fail(status_of(STATUS_INTERNAL), "unexpected response type");
    }
    const struct record *row = &r->rows[0];
    bool allowed = strcmp(record_value(row, "allowed"), "true") == 0;
    int code = output_done(cli, row->fields, row->fields_count, "%s: %s", allowed ? "yes" : "no",
                           record_value(row, "why"));
    return allowed ? code : CLI_FAILED;
}

int verb_access_can(struct cli *cli)
{
    char words[WORDS_BYTES];
    return words_join(cli, 2, words) ? cli_query_then(cli, "access_can", words, can_print, nullptr)
                                     : CLI_USAGE;
}

/* ---- The mode ---- */

static int mode_print(struct cli *cli, struct cli_answer *answer)
{
    const struct records *r = &answer->records;
    struct pair field = {.key = "mode",
                         .value = r->rows_count == 0 ? "" : record_value(&r->rows[0], "mode")};
    return output_done(cli, &field, 1, "%s", field.value);
}

/* Lists on standard error what was granted without the right to grant it. If the first request
 * fails, the command that follows reports why. */
static void unchecked_print(struct client *c)
{
    static const char *const columns[] = {
        "kind", "user", "role", "scope", "?by", "?until=until_ms", "?binding", nullptr};
    struct arena a = {};
    struct records r = {.rows_count = 0};
    struct errmsg msg = {.text = ""};
    const struct query q = {.what = "access_unchecked", .name = ""};
    const bool is_whole = status_is_ok(cli_records_within(c, q, CLIENT_REQUEST_MS, &a, &r, &msg));
    if (!is_whole && r.pages != 0) {
        (void)fprintf(stderr, "skep: cannot list the unchecked grants: %s\n", msg.text);
    } else if (is_whole && r.rows_count > 0) {
        (void)fputs(
            "skep: nothing checked the right to grant these, and they count in mode enforce; "
            "revoke any that you do not expect:\n",
            stderr);
        (void)output_records(stderr, false, &r, columns);
    }
    arena_close(&a);
}

int verb_access_mode(struct cli *cli)
{
    if (cli->argc == 0) {
        return cli_query_then(cli, "whoami", "", mode_print, nullptr);
    }
    if (strcmp(cli->args[0], "enforce") == 0) {
        int code = CLI_DONE;
        struct client *c = cli_connect(cli, &code);
        if (c == nullptr || !cli_leader_find(c, CLIENT_REQUEST_MS, &code)) {
            client_close(c);
            return code;
        }
        unchecked_print(c);
        client_close(c);
    }
    return cli_forward(cli);
}

/* Prints the proposals, and grants them if asked to. One that is refused holds up no other. */
static int adopt_proposals(struct cli *cli, struct cli_answer *answer)
{
    const struct records *r = &answer->records;
    static const char *const columns[] = {"user", "role", "scope", "used", "?unused", nullptr};
    int code = output_records(stdout, cli->json, r, columns);
    (void)fflush(stdout);
    size_t granted = 0;
    for (size_t i = 0; cli->options.apply != 0 && i < r->rows_count; i++) {
        const struct grant g = {.user = record_value(&r->rows[i], "user"),
                                .role = record_value(&r->rows[i], "role"),
                                .scope = record_value(&r->rows[i], "scope"),
                                .reason = "adopted"};
        uint64_t id;
        granted += grant_ask(cli, answer->client, &g, &id, &code);
        if (code == CLI_UNREACHABLE) {
            break;
        }
    }
    if (r->rows_count == 0) {
        (void)fputs("nothing to grant: existing bindings cover all recorded use\n", stderr);
    } else if (cli->options.apply != 0) {
        (void)fprintf(stderr, "granted %zu of %zu\n", granted, r->rows_count);
    } else {
        (void)fputs("nothing is granted yet: --apply grants these\n", stderr);
    }
    if (code != CLI_UNREACHABLE) {
        unchecked_print(answer->client);
    }
    return code;
}

int verb_access_adopt(struct cli *cli)
{
    char days[16];
    (void)snprintf(days, sizeof days, "%d",
                   cli->options.days > 0 ? cli->options.days : ADOPT_DAYS_DEFAULT);
    return cli_query_then(cli, "access_adopt", days, adopt_proposals, nullptr);
}

int verb_access_emergency(struct cli *cli)
{
    if (or_empty(cli->options.reason)[0] == '\0') {
        return cli_usage("--reason TEXT is required: it is recorded in the audit log");
    }
    struct pair reason = {.key = "reason", .value = cli->options.reason};
    return cli_admin(cli, "access.emergency", "", &reason, 1, "you have the role root for an hour");
}

/* ---- Users ---- */

int verb_user_emergency(struct cli *cli)
{
    struct pair value = {.key = "value", .value = cli->argc > 1 ? cli->args[1] : "yes"};
    bool yes = strcmp(value.value, "yes") == 0;
    if (!yes && strcmp(value.value, "no") != 0) {
        return cli_usage("%.40s: not yes or no", value.value);
    }
    return cli_admin(cli, "user.emergency", cli->args[0], &value, 1,
                     yes ? "is a break-glass user" : "is not a break-glass user");
}
