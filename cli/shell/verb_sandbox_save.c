/* skep sandbox save: saves the files of an open sandbox or shell under a name. */
#include "cli/common/cli.h"
#include "cli/common/id_lookup.h"
#include "cli/shell/sandbox_save.h"

static int files_save(struct cli *cli, struct cli_answer *with)
{
    struct shell_sandbox box = {};
    struct sandbox_save save = {.name = cli->args[1]};
    struct name function;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    if (!invocation_find(cli, with->client, cli->args[0], &box.hold, &code)) {
        return code;
    }
    struct status s = sandbox_attach(&box, with->client, &function, &msg);
    s = status_is_ok(s) ? sandbox_save_run(&box, with->client, &save, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    (void)printf("%s: saved\n", save.name);
    return CLI_DONE;
}

int verb_sandbox_save(struct cli *cli)
{
    return cli_connect_then(cli, files_save, nullptr);
}
