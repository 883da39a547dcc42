#include "cli/parse.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/nearest.h"
#include "common/short_id.h"
#include "common/units.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

/* ---- The command's name ---- */

/* Places in argv; 0: there is none. Options may stand before and between the two words. */
struct command_words {
    int noun, verb;
};

bool parse_wants_next(const char *word)
{
    const struct verb_option *o;
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        for (size_t k = 0; (o = syntax_option(&skep_syntax.verbs[i], k)) != nullptr; k++) {
            const char *other = syntax_other_name(o) != nullptr ? syntax_other_name(o) : o->name;
            if (word[1] == '-' ? strcmp(word + 2, o->name) == 0 || strcmp(word + 2, other) == 0
                               : word[2] == '\0' && word[1] == syntax_letter(o)) {
                return o->arg != nullptr;
            }
        }
    }
    return false;
}

static struct command_words words_find(int argc, char *const *argv)
{
    struct command_words w = {};
    for (int i = 1; i < argc && w.verb == 0 && strcmp(argv[i], "--") != 0; i++) {
        if (argv[i][0] == '-' && argv[i][1] != '\0') {
            i += parse_wants_next(argv[i]);
        } else {
            *(w.noun == 0 ? &w.noun : &w.verb) = i;
        }
    }
    if (w.verb != 0 && syntax_find(argv[w.noun], nullptr) != nullptr &&
        syntax_find(argv[w.noun], argv[w.verb]) == nullptr) {
        w.verb = 0;
    }
    return w;
}

int parse_noun_find(int argc, char *const *argv)
{
    return words_find(argc, argv).noun;
}

static bool wants_help(int argc, char *const *argv)
{
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0 ||
            strcmp(argv[i], "-?") == 0) {
            return true;
        }
    }
    return false;
}

/* NULL: the words name no command. A group's name alone, or with --help, asks for its commands. */
static const struct verb_row *command_find(int argc, char *const *argv, struct command_words *w)
{
    const char *noun = argv[w->noun], *verb = w->verb == 0 ? nullptr : argv[w->verb];
    const struct verb_row *v = syntax_find(noun, verb);
    bool has_verb = true;
    if (v != nullptr || (verb == nullptr && syntax_first(noun) != nullptr &&
                         (argc == 2 || wants_help(argc, argv)))) {
        return v;
    }
    v = spelling_find(noun, verb, &has_verb);
    w->verb = v == nullptr || has_verb ? w->verb : 0;
    return v;
}

/* The first word is unknown. Suggests a similar noun, or the one or two commands that have it as
 * their second word. */
static int refuse_noun(const char *word)
{
    struct nearest n = nearest_to(word);
    char name[VERB_NAME_BYTES] = "", other[VERB_NAME_BYTES] = "";
    size_t named = 0;
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        const struct verb_row *v = &skep_syntax.verbs[i];
        nearest_offer(&n, v->noun);
        if (v->verb != nullptr && strcmp(v->verb, word) == 0) {
            syntax_name(v, named++ == 0 ? name : other);
        }
    }
    if (n.name[0] == '\0' && named == 2) {
        return cli_usage("no such command: %.40s; did you mean skep %s? There is also skep %s",
                         word, name, other);
    }
    const char *meant = n.name[0] == '\0' && named == 1 ? name : n.name;
    return meant[0] != '\0'
               ? cli_usage("no such command: %.40s; did you mean skep %s?", word, meant)
               : cli_usage("no such command: %.40s; see skep --help", word);
}

/* The noun has no command with this second word. */
static int refuse_verb(const char *noun, const char *word)
{
    struct nearest n = nearest_to(word);
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        const struct verb_row *v = &skep_syntax.verbs[i];
        if (v->verb != nullptr && strcmp(v->noun, noun) == 0) {
            nearest_offer(&n, v->verb);
        }
    }
    return n.name[0] != '\0'
               ? cli_usage("no such command: %s %.40s; did you mean skep %s %s?", noun, word, noun,
                           n.name)
               : cli_usage("no such command: %s %.40s; see skep %s --help", noun, word, noun);
}

/* The words name no command: prints help, or what may have been meant. */
static int parse_other(int argc, char **argv, struct command_words w)
{
    bool help = wants_help(argc, argv),
         known = w.noun != 0 && syntax_first(argv[w.noun]) != nullptr;
    if (known && w.verb == 0) {
        help_group(help ? stdout : stderr, argv[w.noun]);
        return help ? CLI_DONE : CLI_USAGE;
    }
    if (w.noun != 0) {
        return known ? refuse_verb(argv[w.noun], argv[w.verb]) : refuse_noun(argv[w.noun]);
    }
    if (help || argc < 2) {
        help_overview(help ? stdout : stderr);
        return help ? CLI_DONE : CLI_USAGE;
    }
    if (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "-V") == 0) {
        return verb_version(&(struct cli){.argc = 0});
    }
    return cli_usage("%.40s needs a command; see skep --help", argv[1]);
}

/* ---- Options ---- */

/* popt alone would read "" as 0 and 010 as 8, so that a script's unset variable would pass. */
static int number_take(const struct option_field *f, const char *text, struct options *o)
{
    struct errmsg msg = {.text = ""};
    uint64_t value;
    if (!status_is_ok(unit_parse(UNIT_COUNT, text, strlen(text), &value, &msg))) {
        return cli_usage("--%s: %s", f->name, msg.text);
    }
    if (f->min > 0 && strcmp(text, "0") == 0) {
        return CLI_DONE; /* Where 0 is out of range, it means that the option is not given. */
    }
    if (value < f->min || value > f->max) {
        unsigned long long min = f->min, max = f->max;
        return max < INT_MAX
                   ? cli_usage("--%s: %.40s is not between %llu and %llu", f->name, text, min, max)
               : value < min ? cli_usage("--%s: at least %llu", f->name, min)
                             : cli_usage("--%s: %.40s is too large", f->name, text);
    }
    if (f->offset == offsetof(struct options, check_index)) {
        o->check_index = (long long)value;
    } else {
        memcpy((char *)o + f->offset, &(int){(int)value}, sizeof(int));
    }
    return CLI_DONE;
}

/* A repeated option replaces its former value, except in a list. */
static void text_take(const struct verb_option *o, char *text, char **slot)
{
    const struct option_field *f = syntax_field(o);
    char *joined = nullptr;
    if (*slot != nullptr && o->send == SEND_NEVER && f != nullptr &&
        (f->kind == 'l' || f->kind == 'c')) {
        joined = mem_must(
            asprintf(&joined, "%s%c%s", *slot, f->kind == 'l' ? ',' : OPTION_SEPARATOR, text) < 0
                ? nullptr
                : joined);
        free(text);
    }
    free(*slot);
    *slot = joined != nullptr ? joined : text;
}

/* Stores the option that popt has just read. */
static int option_take(struct parsed *p, const struct verb_option *o, size_t at)
{
    if (o->send == SEND_EACH) {
        if (p->repeats_count == PARSE_REPEATS_MAX) {
            return cli_usage("--%s: more than %d repeated options", o->name, PARSE_REPEATS_MAX);
        }
        p->repeats[p->repeats_count++] =
            (struct pair){.key = o->name, .value = poptGetOptArg(p->context)};
        return CLI_DONE;
    }
    if (o->arg != nullptr) {
        text_take(o, poptGetOptArg(p->context), &p->texts[at]);
    }
    p->sent[at].value = o->arg != nullptr ? p->texts[at] : o->flag_value;
    if (o->send != SEND_NEVER) {
        return CLI_DONE;
    }
    const struct option_field *f = syntax_field(o);
    CHECK(f != nullptr);
    if (f->kind == 'i') {
        return number_take(f, p->texts[at] == nullptr ? "" : p->texts[at], &p->cli.options);
    }
    if (f->kind == 'f') {
        memcpy((char *)&p->cli.options + f->offset, &(int){1}, sizeof(int));
    } else {
        memcpy((char *)&p->cli.options + f->offset, &p->texts[at], sizeof(char *));
    }
    return CLI_DONE;
}

static int refuse_option(const struct parsed *p, const struct verb_row *v, const char *why)
{
    const char *option = poptBadOption(p->context, 0);
    const char *bare = option + strspn(option, "-");
    char name[NEAREST_BYTES_MAX + 1];
    (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(bare, "="), bare);
    struct nearest n = nearest_to(name);
    bool unknown = strncmp(option, "--", 2) == 0;
    const struct verb_option *o;
    for (size_t i = 0; unknown && (o = syntax_option(v, i)) != nullptr; i++) {
        unknown = strcmp(o->name, n.to) != 0;
        nearest_offer(&n, o->name);
    }
    return unknown && n.name[0] != '\0' ? cli_usage("%s: %s; did you mean --%s? See %s --help",
                                                    option, why, n.name, p->title)
                                        : cli_usage("%s: %s; see %s --help", option, why, p->title);
}

/* Keeps the options that the action gets, and checks that the required ones are there. */
static int sent_collect(struct parsed *p, const struct verb_row *v)
{
    const struct verb_option *o;
    for (size_t i = 0; (o = syntax_option(v, i)) != nullptr; i++) {
        const char *value = p->sent[i].value;
        if (value == nullptr && o->missing != nullptr) {
            return cli_usage("%s", o->missing);
        }
        if (o->send == SEND_OR_EMPTY || (o->send == SEND_IF_GIVEN && value != nullptr)) {
            p->sent[p->cli.sent_count++] =
                (struct pair){.key = o->name, .value = value == nullptr ? "" : value};
        }
    }
    for (size_t i = 0; i < p->repeats_count; i++) {
        p->sent[p->cli.sent_count++] = p->repeats[i];
    }
    if (v->request.action != nullptr && p->cli.argc > 1) {
        p->sent[p->cli.sent_count++] = (struct pair){.key = "value", .value = p->cli.args[1]};
    }
    p->cli.sent = p->sent;
    return CLI_DONE;
}

/* ---- Arguments ---- */

/* People may write default/NAME; the cluster knows it as NAME alone. */
static void strip_default(char *name)
{
    const char *plain = qname_strip_default(name);
    memmove(name, plain, strlen(plain) + 1);
}

/* Puts a name into the namespace of --in. out: holds the new text. */
static int name_qualify(const struct verb_row *v, const char *in, char **name,
                        char out[PARSE_NAME_BYTES])
{
    const char *slash = strchr(*name, '/');
    if (in != nullptr && slash != nullptr &&
        (strlen(in) != (size_t)(slash - *name) || strncmp(*name, in, strlen(in)) != 0)) {
        return cli_usage("--in %s: the name has the namespace %.*s", in, (int)(slash - *name),
                         *name);
    }
    if (in != nullptr && slash == nullptr && **name != '\0') {
        (void)snprintf(out, PARSE_NAME_BYTES, "%s/%s", in, *name);
        *name = out;
    }
    if ((v->flags & OF_IMAGES) == 0) {
        strip_default(*name);
    }
    return CLI_DONE;
}

/* NAME --in NAMESPACE means NAMESPACE/NAME. */
static int names_qualify(struct parsed *p, const struct verb_row *v)
{
    struct cli *cli = &p->cli;
    struct errmsg msg = {.text = ""};
    struct name space;
    const bool qualified = (v->flags & QUALIFIED) != 0;
    const char *in = qualified ? cli->options.in : nullptr;
    if (in != nullptr && !status_is_ok(name_parse("the namespace", in, strlen(in), &space, &msg))) {
        return cli_usage("--in: %s", msg.text);
    }
    cli->of_images = (v->flags & OF_IMAGES) != 0;
    const int code = cli->options.function != nullptr
                         ? name_qualify(v, in, &cli->options.function, p->names[0])
                         : CLI_DONE;
    if (code != CLI_DONE || !qualified || cli->argc == 0 || (v->flags & NO_NAME) != 0 ||
        ((v->flags & NAME_OR_ID) != 0 && short_id_is_no_name(cli->args[0]))) {
        return code;
    }
    cli->has_name = true;
    return name_qualify(v, in, &cli->args[0], p->names[1]);
}

static int args_take(struct parsed *p, const struct verb_row *v)
{
    struct cli *cli = &p->cli;
    const char **given = poptGetArgs(p->context);
    for (cli->argc = 0; given != nullptr && given[cli->argc] != nullptr; cli->argc++) {
    }
    /* popt frees its own list's entries, and the first may be replaced. */
    p->args = given != nullptr ? mem_must(mem_dup(given, (size_t)(cli->argc + 1) * sizeof *given))
                               : nullptr;
    cli->args = p->args;
    int min = 0, max = 0;
    for (const char *at = v->args; *at != '\0'; at += strspn(at, " ")) {
        min += *at != '[';
        max++;
        at += strcspn(at, " ");
    }
    if (v->verb == nullptr && max == 0 && cli->argc > 0) { /* such as skep dev staus */
        return refuse_verb(v->noun, cli->args[0]);
    }
    if (cli->argc < min || (cli->argc > max && strstr(v->args, "...") == nullptr)) {
        return cli_usage("usage: %s%s%s; see --help", p->title, max == 0 ? "" : " ", v->args);
    }
    const int code = names_qualify(p, v);
    if (code != CLI_DONE) {
        return code;
    }
    const char *output = cli->options.output;
    const bool csv = (v->flags & PRINTS_CSV) != 0;
    if (output != nullptr && strcmp(output, "json") != 0 && strcmp(output, "table") != 0 &&
        !(csv && strcmp(output, "csv") == 0)) {
        return cli_usage("-o %.40s: not table%s", output, csv ? ", json or csv" : " or json");
    }
    cli->json = output != nullptr && strcmp(output, "json") == 0;
    return sent_collect(p, v);
}

/* argv: the title, then the words without those that name the command. */
static int parse_command(struct parsed *p, const struct verb_row *v, int argc, char **argv)
{
    int count = 0, help = 0, usage = 0, got = -1, code = CLI_DONE;
    for (const struct verb_option *o; (o = syntax_option(v, (size_t)count)) != nullptr; count++) {
        CHECK(count < PARSE_OPTIONS_MAX - 1);
        p->table[count] =
            (struct poptOption){.longName = o->name,
                                .shortName = syntax_letter(o),
                                .argInfo = o->arg == nullptr ? POPT_ARG_NONE : POPT_ARG_STRING,
                                .val = count + 1,
                                .argDescrip = o->arg};
    }
    const struct poptOption last[] = {
        {"help", 'h', POPT_ARG_NONE, &help, 0, nullptr, nullptr},
        {nullptr, '?', POPT_ARG_NONE | POPT_ARGFLAG_DOC_HIDDEN, &help, 0, nullptr, nullptr},
        {"usage", 0, POPT_ARG_NONE, &usage, 0, nullptr, nullptr}};
    /* popt takes the first entry with a name, so an option's own name goes before these. */
    for (size_t i = 0; syntax_option(v, i) != nullptr; i++) {
        const char *other = syntax_other_name(syntax_option(v, i));
        if (other != nullptr) {
            CHECK(count < PARSE_OPTIONS_MAX);
            p->table[count++] =
                (struct poptOption){.longName = other,
                                    .argInfo = p->table[i].argInfo | POPT_ARGFLAG_DOC_HIDDEN,
                                    .val = p->table[i].val};
        }
    }
    memcpy(p->table + count, last, sizeof last);
    p->context = poptGetContext(argv[0], argc, (const char **)(uintptr_t)argv, p->table, 0);
    while (code == CLI_DONE && (got = poptGetNextOpt(p->context)) > 0) {
        code = option_take(p, syntax_option(v, (size_t)got - 1), (size_t)got - 1);
    }
    if (code != CLI_DONE || got < -1) {
        return code != CLI_DONE ? code : refuse_option(p, v, poptStrerror(got));
    }
    if (help != 0) {
        help_command(stdout, v);
    } else if (usage != 0) {
        poptSetOtherOptionHelp(p->context, v->args);
        poptPrintUsage(p->context, stdout, 0);
    } else {
        code = args_take(p, v);
        p->verb = code == CLI_DONE ? v : nullptr;
    }
    return code;
}

int parse_open(struct parsed *p, int argc, char **argv)
{
    static char help[] = "--help";
    *p = (struct parsed){.cli = {.options = {.agents = 1, .check_index = -1}}};
    struct command_words w = words_find(argc, argv);
    /* help WORDS means --help WORDS. At the end, --help could become the value of an option. */
    while (w.noun != 0 && strcmp(argv[w.noun], "help") == 0) {
        argv[w.noun] = help;
        w = words_find(argc, argv);
    }
    const struct verb_row *v = w.noun == 0 ? nullptr : command_find(argc, argv, &w);
    if (v == nullptr) {
        return parse_other(argc, argv, w);
    }
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    (void)snprintf(p->title, sizeof p->title, "skep %s", name);
    argv[0] = p->title;
    int count = 1;
    for (int i = 1; i < argc; i++) {
        if (i != w.noun && i != w.verb) {
            argv[count++] = argv[i];
        }
    }
    argv[count] = nullptr;
    v = syntax_resolve(v);
    p->cli.request = &v->request;
    return parse_command(p, v, count, argv);
}

void parse_close(struct parsed *p)
{
    poptFreeContext(p->context);
    mem_free(p->args);
    for (size_t i = 0; i < PARSE_OPTIONS_MAX; i++) {
        free(p->texts[i]);
    }
    for (size_t i = 0; i < p->repeats_count; i++) {
        free((char *)(uintptr_t)p->repeats[i].value);
    }
    context_config_close(p->cli.contexts);
}
