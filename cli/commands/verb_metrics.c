/* skep metrics: prints the Prometheus text of a scheduler, an agent or all of them. */
#include "cli/common/cli.h"

#include "common/mem.h"
#include "common/metrics.h"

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
    (void)snprintf(all, sizeof all, METRICS_TARGET_ALL "%s", cli_first_arg(cli));
    const struct message m = {
        .type = MESSAGE_METRICS_QUERY,
        .metrics_query = {.target = cli->options.all ? all : cli_first_arg(cli)}};
    if (cli_ask(cli, c, &m, CLIENT_CONNECT_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_METRICS_TEXT) {
        (void)fwrite(answer.metrics_text.text.data, 1, answer.metrics_text.text.size, stdout);
    }
    arena_close(&a);
    client_close(c);
    return code;
}
