/* Prints the command table for the Python package. A test compares it with the file:
 *
 *     build/release/bin/cli_python_table > clients/python/skep/_cli/command_table.py
 *
 * clients/python/skep/_cli/syntax.py explains the fields. A field with its default is left out. */
#include "cli/syntax.h"

#include "common/check.h"

#include <inttypes.h>

static void put_string(const char *text)
{
    (void)putchar('"');
    for (; *text != '\0'; text++) {
        CHECK(*text >= ' ');
        if (*text == '"' || *text == '\\') {
            (void)putchar('\\');
        }
        (void)putchar(*text);
    }
    (void)putchar('"');
}

static void put_text(const char *key, const char *text)
{
    if (text != nullptr && text[0] != '\0') {
        (void)printf(", %s=", key);
        put_string(text);
    }
}

static void put_flag(const char *key, bool is_set)
{
    if (is_set) {
        (void)printf(", %s=True", key);
    }
}

static void put_option(const struct verb_option *o)
{
    static const char *const sends[] = {
        [SEND_OR_EMPTY] = "or_empty", [SEND_IF_GIVEN] = "if_given", [SEND_EACH] = "each"};
    const char letter[] = {syntax_letter(o), '\0'};
    const struct option_field *f = syntax_field(o);
    (void)printf("Option(\"%s\"", o->name);
    put_text("arg", o->arg);
    put_text("help", o->help);
    put_text("letter", letter);
    put_text("other_name", syntax_other_name(o));
    put_text("send", sends[o->send]);
    put_text("flag_value", o->flag_value);
    put_text("missing", o->missing);
    if (o->send == SEND_NEVER && f->kind == 'i') {
        (void)printf(", bounds=(%" PRIu64 ", %" PRIu64 ")", f->min, f->max);
    }
    (void)putchar(')');
}

static void put_request(const struct cli_request *r)
{
    put_text("query", r->query);
    if (r->listing.columns != nullptr) {
        (void)fputs(", columns=(", stdout);
        for (const char *const *column = r->listing.columns; *column != nullptr; column++) {
            (void)printf("\"%s\",%s", *column, column[1] != nullptr ? " " : ")");
        }
    }
    put_text("none", r->listing.none);
    put_flag("has_computed_cells", r->listing.tell != nullptr);
    put_text("action", r->action);
    put_text("done", r->done);
    if (r->timeout_ms > 0) {
        (void)printf(", timeout_ms=%" PRIu32, r->timeout_ms);
    }
}

static void put_options(const struct verb_row *v)
{
    (void)fputs(", options=(", stdout);
    size_t at = 0;
    for (; v->options != nullptr && v->options[at].name != nullptr; at++) {
        (void)fputs("\n        ", stdout);
        put_option(&v->options[at]);
        (void)putchar(',');
    }
    for (const struct verb_option *o; (o = syntax_option(v, at)) != nullptr; at++) {
        (void)printf("%sCOMMON[\"%s\"],", at > 0 ? " " : "", o->name);
    }
    (void)putchar(')');
}

static void put_command(const struct verb_row *v, const char *section)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    (void)printf("    Command(\"%s\"", name);
    put_text("args", v->args);
    put_text("summary", v->summary);
    put_text("example", v->example);
    put_text("details", v->details);
    put_text("section", section);
    put_text("confirm", v->confirm);
    const struct verb_row *alias = syntax_alias(v);
    if (alias != nullptr) {
        syntax_name(alias, name);
        put_text("alias", name);
    }
    put_flag("has_code", v->run != nullptr);
    put_flag("is_qualified", (v->flags & QUALIFIED) != 0);
    put_flag("has_no_name", (v->flags & NO_NAME) != 0);
    put_flag("takes_id", (v->flags & NAME_OR_ID) != 0);
    put_flag("is_of_images", (v->flags & OF_IMAGES) != 0);
    put_request(&v->request);
    put_options(v);
    (void)puts("),");
}

static void put_spelling(const char *noun, const char *verb, const struct verb_row *meant)
{
    char spelling[VERB_NAME_BYTES], name[VERB_NAME_BYTES];
    syntax_name(&(struct verb_row){.noun = noun, .verb = verb}, spelling);
    syntax_name(syntax_resolve(meant), name);
    (void)printf("    \"%s\": \"%s\",\n", spelling, name);
}

int main(void)
{
    const struct verb_row *const end = skep_syntax.verbs + skep_syntax.verbs_count;
    (void)puts("\"\"\"Generated from cli/rows by tests/unit/cli/cli_python_table.c. Do not edit."
               "\"\"\"\n\n# flake8: noqa\nfrom .syntax import Command, Option\n\n# fmt: off");
    (void)printf("EXIT_CODES = \"%s\"\n\nCOMMON = {\n", skep_syntax.exit_codes);
    for (const struct verb_option *o = skep_syntax.common; o->name != nullptr; o++) {
        (void)printf("    \"%s\": ", o->name);
        put_option(o);
        (void)puts(",");
    }

    (void)puts("}\n\nCOMMANDS = (");
    const char *section = nullptr;
    for (const struct verb_row *v = skep_syntax.verbs; v < end; v++) {
        if (v->section != nullptr) {
            section = v->section;
        }
        if (v->alias_of == nullptr && (v->flags & INTERNAL) == 0) {
            put_command(v, section);
        }
    }

    (void)puts(")\n\nJOBS = {");
    for (const struct verb_row *v = skep_syntax.verbs; v < end; v++) {
        if (v->job != nullptr) {
            (void)printf("    \"%s\": \"%s\",\n", v->noun, v->job);
        }
    }

    (void)puts("}\n\nSPELLINGS = {");
    for (const struct verb_row *v = skep_syntax.verbs; v < end; v++) {
        if (v->alias_of != nullptr) {
            put_spelling(v->noun, v->verb, v);
        }
    }
    spelling_each(put_spelling);
    (void)puts("}");
    return ferror(stdout) != 0;
}
