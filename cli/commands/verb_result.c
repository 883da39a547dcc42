/* skep result and skep invocation input: show the outcomes and inputs of durable invocations. */
#include "cli/common/durable.h"

#include "cli/common/large_payload.h"

#include <string.h>

int verb_result(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    uint64_t wait_ms = 0;
    if (cli->options.timeout != NULL && cli->options.wait == 0) {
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
    if (c == NULL) {
        return code;
    }
    struct id128 id;
    struct id_list ids = {0};
    if (strcmp(cli->args[0], "-") == 0) {
        code = ids_read(cli, c, &ids, &code) ? outcomes_print(cli, c, &ids, wait_ms, &told) : code;
    } else if (invocation_find(cli, c, cli->args[0], &id, &code)) {
        code = outcome_print(cli, c, id, wait_ms, &told);
    }
    id_list_close(&ids);
    client_close(c);
    return code;
}

/* The leader sends an input in place of the output. */
static int input_print(struct client *c, const struct message *answer)
{
    const struct outcome *o = &answer->outcome;
    struct errmsg msg = {.text = ""};
    struct status s = status_ok();
    if (answer->type != MESSAGE_OUTCOME) {
        s = status_fail(&msg, STATUS_INTERNAL, "unexpected response type");
    } else if (payload_is_large(o->output_bytes)) {
        s = large_payload_write(c, o, true, stdout, &msg);
    } else if (o->output.size > 0) {
        (void)fwrite(o->output.data, 1, o->output.size, stdout);
    } else if (o->output_bytes > 0) {
        s = status_fail(&msg, STATUS_UNAVAILABLE,
                        "the scheduler that answered does not have the input; try again");
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    return fflush(stdout) == 0 && ferror(stdout) == 0 ? CLI_DONE : CLI_FAILED;
}

int verb_invocation_input(struct cli *cli)
{
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == NULL) {
        return code;
    }
    struct arena a = {0};
    struct message answer,
        m = {.type = MESSAGE_OUTCOME_QUERY, .outcome_query = {.takes_parts = true, .input = true}};
    if (invocation_find(cli, c, cli->args[0], &m.outcome_query.invocation, &code) &&
        cli_ask(cli, c, &m, CLIENT_REQUEST_MS, &a, &answer, &code)) {
        code = input_print(c, &answer);
    }
    arena_close(&a);
    client_close(c);
    return code;
}
