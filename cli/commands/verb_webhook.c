/* skep webhook set and test. A URL goes to the leader once, and no command reads it back. */
#include "cli/common/cli.h"
#include "cli/common/webhook_files.h"
#include "scheduler/state/values/sso_options.h"

#include <string.h>
#include <unistd.h>

int verb_webhook_set(struct cli *cli)
{
    const char *name = cli->args[0], *path = cli->options.file;
    struct errmsg msg = {.text = "out of memory"};
    enum webhook_kind kind = WEBHOOK_ALERTS;
    if (!status_is_ok(webhook_parse(name, &kind, &msg))) {
        return cli_usage("%s", msg.text);
    }
    if (path == nullptr && isatty(STDIN_FILENO) != 0) {
        (void)fputs("Paste the URL, and then press Enter and Ctrl-D: ", stderr);
    }
    struct webhook_files f = {.url = {}};
    const struct status s =
        webhook_files_read(&f, path != nullptr ? path : "-", cli->options.ca, &msg);
    struct pair args[] = {{.key = "url", .value = (const char *)f.url.data},
                          {.key = "ca", .value = (const char *)f.ca.data}};
    const int code = status_is_ok(s) ? cli_admin(cli, "webhook.set", name, args, 2, "set")
                                     : cli_fail(s, msg.text);
    if (code == CLI_DONE && strncmp(args[0].value, "http:", strlen("http:")) == 0 &&
        !sso_url_is_loopback(args[0].value)) {
        (void)fputs("warning: without https, the network can read the URL and the posts\n", stderr);
    }
    webhook_files_close(&f);
    return code;
}

int verb_webhook_test(struct cli *cli)
{
    const char *name = cli->argc > 0 ? cli->args[0] : webhook_name(WEBHOOK_ALERTS);
    struct errmsg msg = {.text = ""};
    enum webhook_kind kind = WEBHOOK_ALERTS;
    /* The audit log records the name, which must not be a URL in the wrong place. */
    return status_is_ok(webhook_parse(name, &kind, &msg))
               ? cli_admin(cli, "webhook.test", name, nullptr, 0, "sent")
               : cli_usage("%s", msg.text);
}
