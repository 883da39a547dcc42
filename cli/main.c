/* skep: finds the verb in a table, parses the options that the verb's row allows, and runs it. The
 * tables are in cli/syntax_rows.c. */
#include "cli/common/cli.h"
#include "cli/common/numbers.h"
#include "cli/common/renewal.h"
#include "cli/common/standard_output.h"
#include "cli/syntax.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <openssl/crypto.h>
#include <popt.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { OPTIONS_MAX = 40, WATCH_S = 2 };

/* ---- Help ---- */

static int print_help(FILE *to)
{
    (void)fputs("skep: run functions on a cluster\n\n", to);
    syntax_help(to, &skep_syntax, NULL);
    (void)fputs("\nskep VERB --help lists a verb's options. Exit codes: 0 done, 1 the function or "
                "check failed, 2 usage,\n"
                "3 not reachable, 4 denied, 5 outcome unknown.\n",
                to);
    return to == stdout ? CLI_DONE : CLI_USAGE;
}

static bool is_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "-?") == 0;
}

static bool wants_help(int argc, char *const *argv)
{
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (is_help(argv[i])) {
            return true;
        }
    }
    return false;
}

/* ---- Options ---- */

/* Beside the verb's own. */
struct help_wish {
    int help, usage;
};

static void options_table(const struct verb_row *verb, struct options *o, struct help_wish *wish,
                          struct poptOption out[OPTIONS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < skep_syntax.options_count; i++) {
        const struct option_row *row = &skep_syntax.options[i];
        if (!syntax_takes(verb, row)) {
            continue;
        }
        CHECK(count < OPTIONS_MAX - 4);
        bool number = row->kind == 'i';
        out[count++] = (struct poptOption){row->name,
                                           row->letter,
                                           row->kind == 'f' ? POPT_ARG_NONE : POPT_ARG_STRING,
                                           number ? NULL : (char *)o + row->offset,
                                           number ? NUMBER_VAL(row->offset) : 0,
                                           row->help,
                                           row->arg};
    }
    const struct poptOption help[] = {
        {"help", 'h', POPT_ARG_NONE, &wish->help, 0, "show this help", NULL},
        {NULL, '?', POPT_ARG_NONE | POPT_ARGFLAG_DOC_HIDDEN, &wish->help, 0, NULL, NULL},
        {"usage", 0, POPT_ARG_NONE, &wish->usage, 0, "show the options on a few lines", NULL},
        POPT_TABLEEND};
    memcpy(out + count, help, sizeof help);
}

static void strip_default(char *name)
{
    const char *plain = qname_strip_default(name);
    memmove(name, plain, strlen(plain) + 1);
}

/* People may write default/NAME; the cluster knows it as NAME alone. */
static void names_strip(const struct verb_row *verb, struct cli *cli)
{
    static const char *const nouns[] = {"bench",  "call",     "dead",     "function",
                                        "logs",   "ps",       "schedule", "invocation",
                                        "secret", "snapshot", "spawn",    "why"};
    for (size_t i = 0; i < sizeof nouns / sizeof nouns[0] && cli->argc > 0; i++) {
        if (strcmp(verb->noun, nouns[i]) == 0) {
            strip_default(cli->args[0]);
        }
    }
    if (cli->options.function != NULL) {
        strip_default(cli->options.function);
    }
}

static int parse_args(const struct verb_row *verb, poptContext context,
                      const struct help_wish *wish, struct cli *cli)
{
    int refused = CLI_DONE;
    int parsed = options_next(context, &cli->options, &refused);
    if (refused != CLI_DONE) {
        return refused;
    }
    if (parsed < -1) {
        return syntax_refuse_option(&skep_syntax, verb, poptBadOption(context, 0),
                                    poptStrerror(parsed));
    }
    if (wish->help != 0 || wish->usage != 0) {
        return CLI_DONE;
    }
    cli->args = (char **)(uintptr_t)poptGetArgs(context);
    for (cli->argc = 0; cli->args != NULL && cli->args[cli->argc] != NULL; cli->argc++) {
    }
    if (cli->argc < verb->args_min || cli->argc > verb->args_max) {
        char name[VERB_NAME_BYTES];
        syntax_name(verb, name);
        return cli_usage("usage: skep %s %s; see --help", name, verb->args);
    }
    names_strip(verb, cli);
    const char *output = cli->options.output;
    if (output != NULL && strcmp(output, "json") != 0 && strcmp(output, "table") != 0) {
        return cli_usage("-o %.40s: not table or json", output);
    }
    cli->json = output != NULL && strcmp(output, "json") == 0;
    return CLI_DONE;
}

static void options_free(struct options *o)
{
    for (size_t i = 0; i < skep_syntax.options_count; i++) {
        if (skep_syntax.options[i].kind == 's') {
            free(*(char **)(void *)((char *)o + skep_syntax.options[i].offset));
        }
    }
}

/* ---- Running ---- */

static int run_once(const struct verb_row *verb, struct cli *cli)
{
    int code = verb->run(cli);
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

/* argv: the title, then the words without those that name the verb. */
static int run_verb(const struct verb_row *verb, int argc, char **argv)
{
    struct cli cli = {.options = {.agents = 1, .check_index = -1}, .syntax = &skep_syntax};
    struct help_wish wish = {0};
    struct poptOption options[OPTIONS_MAX];
    char usage[96];
    options_table(verb, &cli.options, &wish, options);
    poptContext context = poptGetContext(argv[0], argc, (const char **)(uintptr_t)argv, options, 0);
    (void)snprintf(usage, sizeof usage, "[OPTION...] %s\n\n%s", verb->args, verb->help);
    poptSetOtherOptionHelp(context, usage);
    int code = parse_args(verb, context, &wish, &cli);
    if (code == CLI_DONE && wish.help != 0) {
        poptPrintHelp(context, stdout, 0);
    } else if (code == CLI_DONE && wish.usage != 0) {
        poptPrintUsage(context, stdout, 0);
    } else if (code == CLI_DONE) {
        /* A run watches files instead. */
        bool watched = cli.options.watch != 0 && verb->run != verb_run_folder;
        code = watched ? watch(verb, &cli) : run_once(verb, &cli);
    }
    poptFreeContext(context);
    options_free(&cli.options);
    context_config_close(cli.contexts);
    return code;
}

/* No verb has these words: help, or what may have been meant. */
static int run_other(int argc, char **argv, struct verb_words words)
{
    const char *noun = words.noun == 0 ? "" : argv[words.noun];
    if (words.noun != 0 && syntax_has_noun(&skep_syntax, noun) && words.verb == 0 &&
        wants_help(argc, argv)) {
        syntax_help(stdout, &skep_syntax, noun);
        return CLI_DONE;
    }
    if (words.noun != 0) {
        return syntax_refuse(&skep_syntax, noun, words.verb == 0 ? "" : argv[words.verb]);
    }
    if (wants_help(argc, argv)) {
        return print_help(stdout);
    }
    if (argc > 1 && (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "-V") == 0)) {
        struct cli none = {.argc = 0};
        return verb_version(&none);
    }
    return argc < 2
               ? print_help(stderr)
               : cli_usage("%.40s belongs to a verb, and none is named; see skep --help", argv[1]);
}

static int run(int argc, char **argv)
{
    struct verb_words words = syntax_words(&skep_syntax, argc, argv);
    char help[] = "--help";
    if (words.noun != 0 && strcmp(argv[words.noun], "help") == 0) { /* help WORDS: WORDS --help */
        memmove(&argv[words.noun], &argv[words.noun + 1],
                (size_t)(argc - words.noun - 1) * sizeof *argv);
        argv[argc - 1] = help;
        words = syntax_words(&skep_syntax, argc, argv);
    }
    const struct verb_row *verb = words.noun == 0
                                      ? NULL
                                      : syntax_find(&skep_syntax, argv[words.noun],
                                                    words.verb == 0 ? NULL : argv[words.verb]);
    if (verb == NULL) {
        return run_other(argc, argv, words);
    }
    char title[VERB_NAME_BYTES + 8], name[VERB_NAME_BYTES];
    syntax_name(verb, name);
    (void)snprintf(title, sizeof title, "skep %s", name);
    argv[0] = title;
    int count = 1;
    for (int i = 1; i < argc; i++) {
        if (i != words.noun && i != words.verb) {
            argv[count++] = argv[i];
        }
    }
    argv[count] = NULL;
    return run_verb(verb, count, argv);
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
