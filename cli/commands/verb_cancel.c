/* skep cancel, output delete, dead redrive and dead purge: an action on one durable invocation or
 * on many. */
#include "cli/common/durable.h"

#include <jansson.h>
#include <string.h>

enum { WHOLE_BACKLOG_MS = 15 * 60 * 1000 };

/* Sends one action about an invocation. */
static int invocation_act(struct cli *cli, struct client *c, const char *action, struct id128 id,
                          const char *done)
{
    int code = CLI_DONE;
    char text[ID_STRING_BYTES];
    id_format(id, INVOCATION_PREFIX, text);
    struct pair reason = {.key = "reason",
                          .value = cli->options.reason == nullptr ? "" : cli->options.reason};
    struct arena a = {};
    struct message answer;
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = action, .name = text, .args = &reason, .args_count = 1}};
    if (cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, &code)) {
        if (cli->json) {
            (void)output_json(stdout, json_pack("{ssss}", "invocation", text, "done", done), 0);
        } else {
            (void)printf("%s %s\n", text, done);
        }
    }
    arena_close(&a);
    return code;
}

static int invocations_act(struct cli *cli, const char *action, const char *done)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct id128 id;
    struct id_list ids = {};
    if (strcmp(cli->args[0], "-") == 0) {
        bool read = ids_read(cli, c, &ids, &code);
        for (size_t i = 0; read && i < ids.count; i++) {
            int one = invocation_act(cli, c, action, ids.items[i], done);
            code = one == CLI_DONE ? code : one;
            if (one == CLI_UNREACHABLE) {
                break;
            }
        }
    } else if (invocation_find(cli, c, cli->args[0], &id, &code)) {
        code = invocation_act(cli, c, action, id, done);
    }
    id_list_close(&ids);
    client_close(c);
    return code;
}

/* On one by its id, those on standard input, or all of a function. */
int verb_invocation_act(struct cli *cli)
{
    const char *action = cli->request->action, *done = cli->request->done;
    const char *function = cli->options.function;
    if ((function != nullptr) == (cli->argc > 0)) {
        return cli_usage("name one invocation by its id, - for ids on standard input, or "
                         "--function NAME for all of a function");
    }
    if (function == nullptr && cli->options.all != 0) {
        return cli_usage("--all needs --function NAME");
    }
    if (function == nullptr) {
        return invocations_act(cli, action, done);
    }
    struct pair args[] = {
        {.key = "function", .value = cli->options.function},
        {.key = "reason", .value = cli->options.reason == nullptr ? "" : cli->options.reason},
        {.key = "all", .value = "yes"}};
    if (cli->options.all == 0) {
        return cli_admin(cli, action, "", args, 2, done);
    }
    const struct cli_request *usual = cli->request;
    struct cli_request patient = *usual;
    patient.timeout_ms = WHOLE_BACKLOG_MS;
    cli->request = &patient;
    int code = cli_admin(cli, action, "", args, 3, done);
    cli->request = usual;
    return code;
}

int verb_dead_purge(struct cli *cli)
{
    bool all = cli->options.function != nullptr;
    if (!all && strcmp(cli_first_arg(cli), "-") == 0 && cli->options.yes == 0) {
        return cli_usage("ids from standard input cannot be confirmed interactively: give --yes");
    }
    if (!cli_confirm(cli, "Purge %s%.80s? Its input is lost",
                     all ? "all dead letters of function " : "dead letter ",
                     all ? cli->options.function : cli_first_arg(cli))) {
        return CLI_USAGE;
    }
    return verb_invocation_act(cli);
}

/* Whoever names an invocation has usually read its output, so only a whole function is
 * confirmed. */
int verb_release(struct cli *cli)
{
    const char *function = cli->options.function;
    if (function != nullptr &&
        !cli_confirm(cli, "Delete the outputs of function %.80s", function)) {
        return CLI_USAGE;
    }
    return verb_invocation_act(cli);
}
