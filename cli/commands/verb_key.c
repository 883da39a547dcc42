/* skep key create: writes a new cluster key to a file. */
#include "cli/common/cli.h"

#include "common/seal/wrap.h"

int verb_key_create(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct status s = cluster_key_create(cli->args[0], &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    struct pair file = {.key = "file", .value = cli->args[0]};
    return output_done(cli, &file, 1,
                       "created %s; give it to every scheduler (seal.cluster_key) and keep a copy "
                       "apart from the backups: without it, encrypted data cannot be read",
                       cli->args[0]);
}
