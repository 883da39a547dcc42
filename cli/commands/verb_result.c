/* skep result: shows the outcomes of durable invocations. */
#include "cli/common/durable.h"

#include <string.h>

int verb_result(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    uint64_t wait_ms = 0;
    if (cli->options.timeout != nullptr && cli->options.wait == 0) {
        return cli_usage("--timeout requires --wait");
    }
    struct status s =
        duration_of("--timeout", cli->options.timeout, WAIT_MS_ALWAYS, &wait_ms, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    wait_ms = wait_ms > WAIT_MS_ALWAYS ? WAIT_MS_ALWAYS : wait_ms;
    wait_ms = cli->options.wait == 0 ? 0 : wait_ms;
    int code = CLI_DONE;
    bool told = false;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct id128 id;
    struct id_list ids = {};
    if (strcmp(cli->args[0], "-") == 0) {
        code = ids_read(cli, c, &ids, &code) ? outcomes_print(cli, c, &ids, wait_ms, &told) : code;
    } else if (invocation_find(cli, c, cli->args[0], &id, &code)) {
        code = outcome_print(cli, c, id, wait_ms, false, &told);
    }
    id_list_close(&ids);
    client_close(c);
    return code;
}
