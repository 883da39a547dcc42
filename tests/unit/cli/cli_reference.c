/* Prints docs/reference/cli.md from the command table. A test compares it with the file:
 *
 *     build/release/bin/cli_reference > docs/reference/cli.md */
#include "cli/syntax.h"

#include <string.h>

enum { WRAP_COLUMN = 130 }; /* Another option still fits the manual's 160 columns. */

static void put_option(const struct verb_option *o)
{
    char label[OPTION_LABEL_BYTES];
    syntax_label(o, label);
    (void)printf("- `%s`: %s.\n", label, o->help);
}

static bool is_listed(const struct verb_row *v)
{
    return v->alias_of == nullptr && (v->flags & INTERNAL) == 0;
}

/* Whether the nearest option of this name above, under the same heading, is the same option. */
static bool is_as_above(const struct verb_row *command, const struct verb_option *wanted)
{
    const struct verb_option *nearest = nullptr;
    for (const struct verb_row *v = syntax_first(command->noun); v < command; v++) {
        if (!is_listed(v) || strcmp(v->noun, command->noun) != 0) {
            continue;
        }
        for (const struct verb_option *o = v->options; o != nullptr && o->name != nullptr; o++) {
            if (strcmp(o->name, wanted->name) == 0) {
                nearest = o;
            }
        }
    }
    if (nearest == nullptr) {
        return false;
    }
    char above[OPTION_LABEL_BYTES], label[OPTION_LABEL_BYTES];
    syntax_label(nearest, above);
    syntax_label(wanted, label);
    return strcmp(above, label) == 0 && strcmp(nearest->help, wanted->help) == 0;
}

static void put_options_as_above(const struct verb_row *v)
{
    int column = 0;
    for (const struct verb_option *o = v->options; o->name != nullptr; o++) {
        if (!is_as_above(v, o)) {
            continue;
        }
        const char *before = column == 0 ? "- As above: " : ", ";
        if (column > WRAP_COLUMN) {
            before = ",\n  ";
            column = 0;
        }
        column += printf("%s`--%s`", before, o->name);
    }
    if (column > 0) {
        (void)puts(".");
    }
}

static void put_options(const struct verb_row *v)
{
    if (v->options == nullptr) {
        return;
    }
    (void)putchar('\n');
    for (const struct verb_option *o = v->options; o->name != nullptr; o++) {
        if (!is_as_above(v, o)) {
            put_option(o);
        }
    }
    put_options_as_above(v);
}

/* The commands of a group share a heading. */
static void put_command(const struct verb_row *v)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    if (v == syntax_first(v->noun)) {
        (void)printf("\n### skep %s\n", v->noun);
    }
    (void)printf("\n`%s%s%s`: %s.", name, v->args[0] == '\0' ? "" : " ", v->args, v->summary);
    const struct verb_row *alias = syntax_alias(v);
    if (alias != nullptr) {
        syntax_name(alias, name);
        (void)printf(" Alias: `%s`.", name);
    }
    (void)putchar('\n');
    put_options(v);
}

int main(void)
{
    (void)puts(
        "# Command-line reference\n\n"
        "<!-- Generated from cli/syntax_rows.c by tests/unit/cli/cli_reference.c. -->\n\n"
        "This page lists every `skep` command. `skep help COMMAND` and the man pages add details "
        "and an example.\n\n"
        "- A function, secret, cache or volume is `NAME` or `NAMESPACE/NAME`. `NAME --in "
        "NAMESPACE` means the same, and `default/NAME` means `NAME`.\n"
        "- Without a name, `--in` limits a list to that namespace. A list that is cut says so on "
        "stderr.\n"
        "- You can shorten an `ID` to a unique beginning, `v-01MAMNY8`, or to its end as the "
        "dashboard does, `v-...CPQVHX`.\n"
        "- `TIME` is a duration such as `500ms`, `30s`, `5m` or `2h`.\n"
        "- A `SCOPE` is `cluster`, `NAMESPACE` or `NAMESPACE/FUNCTION`.\n"
        "- `-` reads the payload, or invocation IDs, from stdin.\n\n"
        "## Common options\n\n"
        "Options may come before the command. A command's help shows which of these it accepts.\n");
    for (const struct verb_option *o = skep_syntax.common; o->name != nullptr; o++) {
        put_option(o);
    }
    (void)printf(
        "\nJSON output has all fields. Its numbers are exact, in the unit that ends the key; "
        "tables show readable sizes and local times.\n"
        "An empty list prints a line such as `no alerts` on a terminal, and only the header in a "
        "pipe.\n\n"
        "## Environment variables\n\n"
        "- `SKEP_CONTEXTS`: The contexts file (default `$XDG_CONFIG_HOME/skep/contexts.yaml`, or "
        "`~/.config/skep/contexts.yaml`).\n"
        "- `SKEP_URL`, `SKEP_TOKEN`, `SKEP_TOKEN_FILE`, `SKEP_CA`: Connect [over HTTPS with an API "
        "token](../guides/deploy-from-ci.md#settings) instead of a context.\n"
        "- `XDG_STATE_HOME`: Parent of the data directories of local clusters (default "
        "`~/.local/state`).\n"
        "- `NO_COLOR`: Disables colors, as does `TERM=dumb`.\n\n"
        "## Exit codes\n\n%s\nA command that cannot write to stdout reports the error and fails.\n",
        skep_syntax.exit_codes);
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        const struct verb_row *v = &skep_syntax.verbs[i];
        if (v->section != nullptr) {
            (void)printf("\n## %s\n", v->section);
        }
        if (is_listed(v)) {
            put_command(v);
        }
    }
    return 0;
}
