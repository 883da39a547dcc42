/* skep dashboard: becomes skep-web, which serves the page on loopback by the context's certificate
 * (scheduler/web/dashboard.h). What is wrong with the context is told here first, as every verb
 * tells it. */
#include "cli/commands/local_web.h"
#include "cli/common/cli.h"
#include "cli/dev/dev_folder.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

/* Any scheduler answers this query, so the page opens without a leader, too. */
static bool cluster_answers(struct cli *cli, int *code)
{
    struct client *c = cli_connect(cli, code);
    struct arena a = {};
    struct records r;
    bool answers = c != nullptr && cli_records(cli, c, "cluster", "", &a, &r, code);
    arena_close(&a);
    client_close(c);
    return answers;
}

int verb_dashboard(struct cli *cli)
{
    int code = CLI_DONE;
    return cluster_answers(cli, &code) ? local_web_exec(cli, "dashboard", cli->options.port) : code;
}

int local_web_exec(const struct cli *cli, const char *command, int local_port)
{
    const struct options *o = &cli->options;
    struct dev d = {.count = 0};
    struct errmsg msg = {.text = ""};
    char program[CONFIG_PATH_BYTES_MAX + 1], contexts[CONFIG_PATH_BYTES_MAX + 1], port[32];
    struct status s = dev_find_programs(&d, &msg);
    s = status_is_ok(s) ? contexts_path(contexts, sizeof contexts, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    (void)snprintf(program, sizeof program, "%s/skep-web", d.bin);
    (void)snprintf(port, sizeof port, "--port=%d", local_port);
    const char *argv[9] = {program, command, "--contexts", contexts, port};
    size_t count = 5;
    if (o->context != nullptr) {
        argv[count++] = "--context";
        argv[count++] = o->context;
    }
    argv[count] = o->no_browser != 0 ? "--no-browser" : nullptr;
    (void)execv(program, (char *const *)(uintptr_t)argv);
    s = status_fail(&msg, STATUS_FAILED, "%.300s: %s; it comes with the package skep-scheduler",
                    program, strerror(errno));
    return cli_fail(s, msg.text);
}
