/* Prints docs/reference/cli.md from the command table. A test compares it with the file:
 *
 *     build/release/bin/cli_reference > docs/reference/cli.md */
#include "cli/syntax.h"

static void put_option(const struct verb_option *o)
{
    char label[OPTION_LABEL_BYTES];
    syntax_label(o, label);
    (void)printf("- `%s`: %s.\n", label, o->help);
}

static void put_command(const struct verb_row *v)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    /* The heading has no arguments, so that its anchor stays when they change. */
    (void)printf("\n### skep %s\n\n", name);
    if (v->args[0] != '\0') {
        (void)printf("`skep %s %s`: ", name, v->args);
    }
    (void)printf("%s.", v->summary);
    const struct verb_row *alias = syntax_alias(v);
    if (alias != NULL) {
        syntax_name(alias, name);
        (void)printf(" Alias: `skep %s`.", name);
    }
    (void)putchar('\n');
    for (const struct verb_option *o = v->options; o != NULL && o->name != NULL; o++) {
        if (o == v->options) {
            (void)putchar('\n');
        }
        put_option(o);
    }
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
    for (const struct verb_option *o = skep_syntax.common; o->name != NULL; o++) {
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
        if (v->section != NULL) {
            (void)printf("\n## %s\n", v->section);
        }
        if (v->alias_of == NULL && (v->flags & INTERNAL) == 0) {
            put_command(v);
        }
    }
    return 0;
}
