/* skep sandbox url: prints a link to a port of a sandbox, and forwards a local port if the cluster
 * has no domain for sandboxes. */
#include "cli/client/port_forward.h"
#include "cli/commands/local_web.h"
#include "cli/common/api_token.h"
#include "cli/common/cli.h"
#include "cli/common/gateway_settings.h"
#include "cli/common/id_lookup.h"
#include "common/units.h"
#include "proto/sandbox_link.h"

#include <stdlib.h>
#include <string.h>

static int gateway_forward(const char *link, uint16_t port)
{
    struct errmsg msg = {.text = ""};
    struct web_file f = {.url = ""};
    const struct https_target target = gateway_target_of(&f, "");
    int fd = -1;
    struct status s = gateway_settings_read(&f, &msg);
    s = status_is_ok(s) ? port_forward_open(&target, &port, &fd, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    (void)printf("http://127.0.0.1:%u/?" SANDBOX_LINK_NAME "=%s\n", port, link);
    (void)fflush(stdout);
    port_forward_serve(&target, fd);
}

static int link_use(struct cli *cli, struct cli_answer *with)
{
    const struct options *o = &cli->options;
    const uint16_t *local_port = with->data;
    char id[ID_STRING_BYTES];
    struct pair args[] = {{.key = "port", .value = cli->args[1]},
                          {.key = "for", .value = o->lasting != nullptr ? o->lasting : ""}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "sandbox.url", .name = id, .args = args, .args_count = 2}};
    struct message answer;
    char link[SANDBOX_LINK_BYTES];
    int code = CLI_DONE;
    struct id128 hold;
    if (!invocation_find(cli, with->client, cli->args[0], &hold, &code)) {
        return code;
    }
    id_format(hold, INVOCATION_PREFIX, id);
    if (!cli_ask(cli, with->client, &m, CLIENT_REQUEST_MS, &with->arena, &answer, &code)) {
        return code;
    }
    output_keep_private();
    if (answer.reply.message[0] != '\0' && o->preview_port == nullptr) {
        (void)puts(answer.reply.message);
        return CLI_DONE;
    }
    (void)snprintf(link, sizeof link, "%.*s", (int)answer.reply.detail.size,
                   (const char *)answer.reply.detail.data);
    (void)fputs("skep: forwarding a local port until Ctrl-C\n", stderr);
    if (client_has_gateway(with->client)) {
        return gateway_forward(link, *local_port);
    }
    (void)setenv(SANDBOX_LINK_VARIABLE, link, 1);
    return local_web_exec(cli, "forward", *local_port);
}

int verb_sandbox_url(struct cli *cli)
{
    const char *text = cli->options.preview_port != nullptr ? cli->options.preview_port : "0";
    uint64_t number = 0;
    if (!status_is_ok(unit_parse(UNIT_COUNT, text, strlen(text), &number, nullptr)) ||
        number > UINT16_MAX) {
        return cli_usage("--forward: give a port from 0 to 65535");
    }
    const uint16_t port = (uint16_t)number;
    return cli_connect_then(cli, link_use, &port);
}
