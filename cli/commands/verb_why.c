/* skep why. */
#include "cli/common/cli.h"

#include "cli/common/id_lookup.h"

static int explain(struct cli *cli, struct cli_answer *answer)
{
    char id[ID_STRING_BYTES];
    struct errmsg msg = {.text = ""};
    struct query q = {.what = cli->request->query,
                      .name = cli_first_arg(cli),
                      .space = cli->argc == 0 ? cli->options.in : nullptr};
    struct status s = id_lookup_subject(cli, answer->client, &q.name, id, &msg);
    s = status_is_ok(s)
            ? cli_records_query(answer->client, q, &answer->arena, &answer->records, &msg)
            : s;
    return status_is_ok(s) ? cli_listing_print(cli, &cli->request->listing, answer)
                           : cli_fail(s, msg.text);
}

int verb_why(struct cli *cli)
{
    return cli_connect_then(cli, explain, nullptr);
}
