/* skep sandbox save: saves the files of an open sandbox or shell under a name. */
#include "cli/common/cli.h"
#include "cli/common/id_lookup.h"
#include "cli/shell/sandbox_save.h"

static int files_save(struct cli *cli, struct cli_answer *with)
{
    struct message m = {.type = MESSAGE_OUTCOME_QUERY, .outcome_query.until_held = true}, answer;
    struct sandbox_save save = {.name = cli->args[1]};
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (!invocation_find(cli, with->client, cli->args[0], &m.outcome_query.invocation, &code) ||
        !cli_ask(cli, with->client, &m, CLIENT_REQUEST_MS, &with->arena, &answer, &code)) {
        return code;
    }
    const struct sandbox box = {.function = answer.outcome.function,
                                .hold = m.outcome_query.invocation,
                                .instance = answer.outcome.instance};
    const struct status s =
        id_is_zero(box.instance) || answer.outcome.state != INVOCATION_QUEUED
            ? status_fail(&msg, STATUS_NOT_FOUND, "you have no running sandbox %s", cli->args[0])
            : sandbox_save_run(&box, with->client, &save, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    (void)printf("%s: saved\n", save.name);
    return CLI_DONE;
}

int verb_sandbox_save(struct cli *cli)
{
    return cli_connect_then(cli, files_save, NULL);
}
