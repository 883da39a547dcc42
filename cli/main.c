/* skep: parses the command line and runs the command. The table is in cli/syntax_rows.c. */
#include "cli/common/gateway_settings.h"
#include "cli/common/renewal.h"
#include "cli/common/standard_output.h"
#include "cli/parse.h"

#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"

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
    return name == NULL ? cli_confirm(cli, "%s", prompt)
                        : cli_confirm(cli, "%.*s%s%s", (int)(name - prompt), prompt,
                                      cli_first_arg(cli), name + 2);
}

static int run_once(const struct verb_row *verb, struct cli *cli)
{
    if (verb->confirm != NULL && !confirmed(verb->confirm, cli)) {
        return CLI_USAGE;
    }
    int code = verb->run != NULL ? verb->run(cli) : cli_forward(cli);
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
    bool clears = isatty(STDOUT_FILENO) != 0 && (term == NULL || strcmp(term, "dumb") != 0);
    for (bool first = true;; first = false) {
        (void)fputs(clears ? "\033[H\033[J" : first ? "" : "\n", stdout);
        int code = run_once(verb, cli);
        bool written = fflush(stdout) == 0;
        if (!written || code == CLI_USAGE || (first && code != CLI_DONE && code != CLI_FAILED)) {
            return code;
        }
        const struct timespec pause = {.tv_sec = WATCH_S};
        (void)nanosleep(&pause, NULL);
    }
}

/* False: the command cannot run with SKEP_URL, which was printed. */
static bool url_settle(const struct verb_row *verb, const struct cli *cli, int *code)
{
    if (!gateway_is_chosen(cli)) {
        return true;
    }
    if ((verb->flags & NEEDS_CERTIFICATE) != 0) {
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
    if (strcmp(verb->noun, "context") == 0) {
        (void)fputs("skep: SKEP_URL is set, so commands use it instead of the current context\n",
                    stderr);
    }
    if ((verb->flags & (TAKES_CONTEXT | IGNORES_URL)) != TAKES_CONTEXT) {
        (void)unsetenv(GATEWAY_URL_VARIABLE); /* also for the commands that it starts */
    }
    return true;
}

/* A context that is logged out has no certificate; skep login names it after its cluster. */
static bool context_is_for(const struct context *k, const char *cluster)
{
    char *cert = NULL;
    struct identity who;
    const bool known = status_is_ok(pki_read(k->cert, false, &cert, NULL)) &&
                       status_is_ok(pki_identity_of(cert, &who, NULL));
    mem_free(cert);
    return strcmp(known ? who.cluster.text : k->name, cluster) == 0;
}

static bool same_ca(const struct context *a, const struct context *b)
{
    char *first = NULL, *second = NULL;
    const bool same = status_is_ok(pki_read(a->ca, false, &first, NULL)) &&
                      status_is_ok(pki_read(b->ca, false, &second, NULL)) &&
                      strcmp(first, second) == 0;
    mem_free(first);
    mem_free(second);
    return same;
}

/* Of several contexts for one cluster, chooses the current one, else the one with the cluster's
 * name. It never chooses between two clusters of the same name. */
static struct status context_of_cluster(const struct context_config *c, const char *cluster,
                                        const struct context **out, struct errmsg *msg)
{
    const struct context *last = NULL, *current = NULL, *namesake = NULL;
    char names[ERRMSG_BYTES_MAX / 2] = "";
    size_t count = 0;
    bool one_cluster = true;
    for (uint32_t i = 0; i < c->contexts_count; i++) {
        const struct context *k = &c->contexts[i];
        if (!context_is_for(k, cluster)) {
            continue;
        }
        const size_t used = strlen(names);
        (void)snprintf(names + used, sizeof names - used, "%s%s", count++ > 0 ? ", " : "", k->name);
        one_cluster = one_cluster && (last == NULL || same_ca(last, k));
        current = c->current != NULL && strcmp(k->name, c->current) == 0 ? k : current;
        namesake = strcmp(k->name, cluster) == 0 ? k : namesake;
        last = k;
    }
    if (count == 0) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "there is no context for cluster %.63s; add one with skep join or skep "
                           "login, or omit --context if SKEP_URL leads to it",
                           cluster);
    }
    *out = count == 1 ? last : current != NULL ? current : namesake;
    if (*out == NULL || !one_cluster) {
        return status_fail(msg, STATUS_INVALID, "several %s %.63s; give --context one of: %s",
                           one_cluster ? "contexts are for cluster" : "clusters are named", cluster,
                           names);
    }
    return status_ok();
}

/* Replaces --context cluster:NAME by the name of that cluster's context, which it keeps in `name`.
 * The dashboard writes commands so, since it cannot know how its user named the context. False:
 * there is no such context, which was printed. */
static bool context_settle(const struct verb_row *verb, struct cli *cli, struct name *name,
                           int *code)
{
    static const char prefix[] = "cluster:";
    const char *given = cli->options.context;
    if ((verb->flags & TAKES_CONTEXT) == 0 || given == NULL ||
        strncmp(given, prefix, strlen(prefix)) != 0) {
        return true;
    }
    struct errmsg msg = {.text = ""};
    const struct context *k = NULL;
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
    struct parsed p;
    struct name context;
    int code = parse_open(&p, argc, argv);
    if (p.verb != NULL && url_settle(p.verb, &p.cli, &code) &&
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
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    (void)signal(SIGPIPE, SIG_IGN);
    standard_output_open();
    /* What went wrong is told once, as this program's own message. */
    log_open("skep", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    return standard_output_close(run(argc, argv));
}
