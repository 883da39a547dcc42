/* What skep prints about itself: help from the command table, and the version. */
#include "cli/syntax.h"
#include "common/build_version.h"

#include <string.h>

enum { SCREEN_COLUMNS = 80, EVERYDAY_COLUMN = 28, OPTION_COLUMN = 26, GROUP_COLUMN = 34 };
enum { NOUN_COLUMNS = 11, JOB_COLUMNS = 26 }; /* Two nouns with their jobs fill a line. */

static const char first_commands[] =
    "Get started with a Python file that declares a skep.App:\n"
    "  skep dev --detach\n"
    "  skep deploy search.py\n"
    "  skep call search-model --data '{\"query\": \"honey\", \"texts\": [\"bees\", \"ice\"]}'\n"
    "  skep dashboard\n";

/* Prints a text from column `indent` on, wrapped at spaces. `at` columns of the line are used. */
static void put_wrapped(FILE *to, int at, int indent, const char *text)
{
    if (at > 0 && at + 2 > indent) {
        (void)fputc('\n', to);
        at = 0;
    }
    while (*text != '\0') {
        int size = (int)strcspn(text, " ");
        if (at > indent && at + 1 + size > SCREEN_COLUMNS) {
            (void)fputc('\n', to);
            at = 0;
        }
        at += fprintf(to, "%*s%.*s", at <= indent ? indent - at : 1, "", size, text);
        text += size + (text[size] == ' ');
    }
    (void)fputc('\n', to);
}

static void put_command(FILE *to, const struct verb_row *v, int column)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    int at = fprintf(to, "  skep %s%s%s", name, v->args[0] == '\0' ? "" : " ", v->args);
    put_wrapped(to, at, column, v->summary);
}

/* The row after the last row of the section that begins at `first`. */
static const struct verb_row *section_end(const struct verb_row *first)
{
    const struct verb_row *v = first + 1, *end = skep_syntax.verbs + skep_syntax.verbs_count;
    while (v < end && v->section == nullptr) {
        v++;
    }
    return v;
}

/* Prints the section's nouns with their jobs, two in a line. */
static void put_jobs(FILE *to, const struct verb_row *first)
{
    const struct verb_row *end = section_end(first);
    int padding = 0;
    bool is_left = true;
    (void)fprintf(to, "%s:", first->section);
    for (const struct verb_row *v = first; v < end; v++) {
        if (v->job == nullptr) {
            continue;
        }
        if (is_left) {
            (void)fputc('\n', to);
            padding = 0;
        }
        (void)fprintf(to, "%*s  %-*s %s", padding, "", NOUN_COLUMNS, v->noun, v->job);
        padding = JOB_COLUMNS - (int)strlen(v->job);
        is_left = !is_left;
    }
    (void)fputc('\n', to);
}

/* The first section shows each noun's arguments and summary; the others show only its job. */
void help_overview(FILE *to)
{
    const struct verb_row *everyday = skep_syntax.verbs, *others = section_end(everyday);
    const struct verb_row *end = skep_syntax.verbs + skep_syntax.verbs_count;
    (void)fprintf(to, "Usage: skep COMMAND [OPTION...] [ARGUMENT...]\n\n%s\n%s:\n", first_commands,
                  everyday->section);
    for (const struct verb_row *v = everyday; v < others; v++) {
        if (v == syntax_first(v->noun)) {
            put_command(to, v, EVERYDAY_COLUMN);
        }
    }
    (void)fputc('\n', to);
    for (const struct verb_row *v = others; v < end; v = section_end(v)) {
        put_jobs(to, v);
    }
    (void)fputs("\nskep help NAME describes a command, or lists the commands of a group.\n", to);
    put_wrapped(to, 0, 0, skep_syntax.exit_codes);
}

/* The commands of two words that begin with the noun, below a heading; nothing if it has none. */
static void put_subcommands(FILE *to, const char *noun)
{
    const char *heading = "\nCommands:\n";
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        const struct verb_row *v = &skep_syntax.verbs[i];
        if (strcmp(v->noun, noun) == 0 && v->verb != nullptr && v->alias_of == nullptr &&
            (v->flags & INTERNAL) == 0) {
            (void)fputs(heading, to);
            heading = "";
            put_command(to, v, GROUP_COLUMN);
        }
    }
}

void help_group(FILE *to, const char *noun)
{
    (void)fprintf(to, "Usage: skep %s COMMAND [OPTION...] [ARGUMENT...]\n", noun);
    put_subcommands(to, noun);
    if (strcmp(noun, "node") == 0 || strcmp(noun, "namespace") == 0) {
        (void)fputs("\nTo reserve nodes for a namespace, and to confine it to them:\n"
                    "  skep setting set namespace.NAME.nodes NODE,...\n"
                    "  skep setting set namespace.NAME.confined yes\n",
                    to);
    }
    (void)fprintf(to, "\nskep %s COMMAND --help shows the options and an example.\n", noun);
}

void help_command(FILE *to, const struct verb_row *v)
{
    char name[VERB_NAME_BYTES], label[OPTION_LABEL_BYTES];
    syntax_name(v, name);
    (void)fprintf(to, "Usage: skep %s%s%s%s\n\n%s.\n", name,
                  syntax_option(v, 0) == nullptr ? "" : " [OPTION...]",
                  v->args[0] == '\0' ? "" : " ", v->args, v->summary);
    if (v->details != nullptr) {
        put_wrapped(to, 0, 0, v->details);
    }
    const struct verb_option *o;
    for (size_t i = 0; (o = syntax_option(v, i)) != nullptr; i++) {
        syntax_label(o, label);
        (void)fputs(i == 0 ? "\nOptions:\n" : "", to);
        put_wrapped(to, fprintf(to, "%*s%s", label[1] == '-' ? 6 : 2, "", label), OPTION_COLUMN,
                    o->help);
    }
    if (v->verb == nullptr) {
        put_subcommands(to, v->noun);
    }
    (void)fprintf(to, "\nExample:\n  skep %s %s\n", name, v->example);
    const struct verb_row *alias = syntax_alias(v);
    if (alias != nullptr) {
        syntax_name(alias, name);
        (void)fprintf(to, "\nAlias: skep %s\n", name);
    }
}

int verb_version(struct cli *cli)
{
    struct pair fields[] = {{.key = "version", .value = SKEP_VERSION},
                            {.key = "build", .value = build_version}};
    return output_done(cli, fields, 2, "skep %s", build_version);
}
