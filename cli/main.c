/* skep: parses the command line and runs the command. The table is in cli/syntax_rows.c. */
#include "cli/common/cluster_context.h"
#include "cli/common/gateway_settings.h"
#include "cli/common/renewal.h"
#include "cli/common/standard_output.h"
#include "cli/parse.h"
#include "cli/python_app.h"

#include "cli/builder_main.h"
#include "cli/common/builder_files.h"
#include "common/log.h"
#include "common/terminal_filter.h"

#include <openssl/crypto.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { WATCH_S = 2 };

static bool confirmed(const char *prompt, struct cli *cli)
{
    const char *name = strstr(prompt, "%s");
    return name == nullptr ? cli_confirm(cli, "%s", prompt)
                           : cli_confirm(cli, "%.*s%s%s", (int)(name - prompt), prompt,
                                         cli_first_arg(cli), name + 2);
}

static int run_once(const struct verb_row *verb, struct cli *cli)
{
    if (verb->confirm != nullptr && !confirmed(verb->confirm, cli)) {
        return CLI_USAGE;
    }
    int code = verb->run != nullptr ? verb->run(cli) : cli_forward(cli);
    if (code != CLI_UNREACHABLE && code != CLI_DENIED) {
        renewal_after(cli);
    }
    return code;
}

/* Again and again, on a terminal in the same place, until somebody ends the program or it cannot go
 * on. What passes, as an election, does not end it. */
static int watch(const struct verb_row *verb, struct cli *cli)
{
    const char *term = getenv("TERM");
    bool clears = isatty(STDOUT_FILENO) != 0 && (term == nullptr || strcmp(term, "dumb") != 0);
    for (bool first = true;; first = false) {
        terminal_filter_bypass(stdout, clears ? "\033[H\033[J" : "");
        (void)fputs(clears || first ? "" : "\n", stdout);
        int code = run_once(verb, cli);
        bool written = fflush(stdout) == 0;
        if (!written || code == CLI_USAGE || (first && code != CLI_DONE && code != CLI_FAILED)) {
            return code;
        }
        const struct timespec pause = {.tv_sec = WATCH_S};
        (void)nanosleep(&pause, nullptr);
    }
}

/* False: the command cannot run with SKEP_URL, which was printed. */
static bool url_settle(const struct verb_row *verb, const struct cli *cli, int *code)
{
    if (!gateway_is_chosen(cli)) {
        return true;
    }
    if ((verb->flags & NEEDS_CERTIFICATE) != 0 &&
        ((verb->flags & TAKES_LOGIN) == 0 || !gateway_has_login())) {
        char name[VERB_NAME_BYTES], text[ERRMSG_BYTES_MAX];
        syntax_name(verb, name);
        (void)snprintf(text, sizeof text,
                       "skep %s needs a user's certificate, and SKEP_URL selects an API token; %s",
                       name,
                       verb->run == verb_dashboard ? "open that URL in a browser, or give --context"
                                                   : "unset SKEP_URL, or give --context");
        *code = cli_fail(status_of(STATUS_DENIED), text);
        return false;
    }
    if (strcmp(verb->noun, "context") == 0 && getenv(GATEWAY_URL_VARIABLE) != nullptr) {
        (void)fputs("skep: SKEP_URL is set, so commands use it instead of the current context\n",
                    stderr);
    }
    if ((verb->flags & TAKES_CONTEXT) == 0) {
        (void)unsetenv(GATEWAY_URL_VARIABLE); /* also for the commands that it starts */
    }
    return true;
}

/* Replaces --context cluster:NAME by the name of that cluster's context, which it keeps in `name`.
 * The dashboard uses this form, since it cannot know the names of your contexts. False: there is no
 * such context, which was printed. */
static bool context_settle(const struct verb_row *verb, struct cli *cli, struct name *name,
                           int *code)
{
    static const char prefix[] = "cluster:";
    const char *given = cli->options.context;
    if ((verb->flags & TAKES_CONTEXT) == 0 || given == nullptr ||
        strncmp(given, prefix, strlen(prefix)) != 0) {
        return true;
    }
    struct errmsg msg = {.text = ""};
    const struct context *k = nullptr;
    struct status s = contexts_load(&cli->contexts, &msg);
    s = status_is_ok(s) ? context_of_cluster(cli->contexts, given + strlen(prefix), &k, &msg) : s;
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return false;
    }
    (void)snprintf(name->text, sizeof name->text, "%s", k->name);
    cli->options.context = name->text;
    return true;
}

static int run(int argc, char **argv)
{
    if (python_app_is_meant(argc, argv)) {
        return python_app_exec(argc, argv);
    }
    struct parsed p;
    struct name context;
    int code = parse_open(&p, argc, argv);
    if (p.verb != nullptr && url_settle(p.verb, &p.cli, &code) &&
        context_settle(p.verb, &p.cli, &context, &code)) {
        bool watched = p.cli.options.watch != 0 && (p.verb->flags & TAKES_WATCH) != 0;
        code = watched ? watch(p.verb, &p.cli) : run_once(p.verb, &p.cli);
    }
    parse_close(&p);
    return code;
}

int main(int argc, char **argv)
{
    /* nng's threads may still be freeing connections when main returns: OpenSSL stays usable. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    (void)signal(SIGPIPE, SIG_IGN);
    standard_output_open();
    /* What went wrong is told once, as this program's own message. */
    log_open("skep", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    return standard_output_close((builder_own() != BUILDER_NONE ? builder_main : run)(argc, argv));
}
