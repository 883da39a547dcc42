/* skep manual: writes man pages, skep(1) with all verbs and skep-NOUN(1) with their options, as the
 * tables have them. */
#include "cli/syntax.h"

#include <errno.h>
#include <string.h>

/* Text of a line's inside: roff's own characters lose their meaning, and minus signs stay such. */
static void put_text(FILE *to, const char *text)
{
    for (; *text != '\0'; text++) {
        (void)fputs(*text == '\\'   ? "\\e"
                    : *text == '-'  ? "\\-"
                    : *text == '\'' ? "\\(aq"
                                    : (char[]){*text, '\0'},
                    to);
    }
}

static void put_head(FILE *to, const char *page, const char *name, const char *what)
{
    (void)fprintf(to, ".TH %s 1 \"\" \"skep " SKEP_VERSION "\" \"Skep\"\n.SH NAME\n", page);
    put_text(to, name);
    (void)fputs(" \\- ", to);
    put_text(to, what);
    (void)fputc('\n', to);
}

static void put_verb(FILE *to, const struct verb_row *v)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    (void)fputs(".TP\n.B skep ", to);
    put_text(to, name);
    (void)fputs(" \\fR\\fI", to);
    put_text(to, syntax_resolve(v)->args);
    (void)fputs(v->alias_of != nullptr ? "\\fR\nAlias of skep " : "\\fR\n", to);
    put_text(to, v->alias_of != nullptr ? v->alias_of : v->summary);
    (void)fputs(".\n", to);
}

/* What follows the summary in a noun's page. */
static void put_details(FILE *to, const struct verb_row *v)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    put_text(to, v->details == nullptr ? "" : v->details);
    (void)fputs(v->details == nullptr ? ".RS\n" : "\n.RS\n", to);
    const struct verb_option *o;
    for (size_t i = 0; (o = syntax_option(v, i)) != nullptr; i++) {
        (void)fputs(".TP\n\\fB", to);
        if (syntax_letter(o) != 0) {
            (void)fprintf(to, "\\-%c\\fR, \\fB", syntax_letter(o));
        }
        put_text(to, "--");
        put_text(to, o->name);
        (void)fputs("\\fR", to);
        if (o->arg != nullptr) {
            (void)fprintf(to, " \\fI%s\\fR", o->arg);
        }
        (void)fputc('\n', to);
        put_text(to, o->help);
        (void)fputc('\n', to);
    }
    (void)fprintf(to, ".TP\nExample:\nskep %s ", name);
    put_text(to, v->example);
    (void)fputs("\n.RE\n", to);
}

static void page_all(FILE *to, const struct syntax *s)
{
    put_head(to, "SKEP", "skep", "run functions on a cluster");
    (void)fputs(".SH SYNOPSIS\n.B skep\n\\fICOMMAND\\fR [\\fIOPTION\\fR...] [\\fIARGUMENT\\fR...]\n"
                ".SH COMMANDS\nEach group has a page with its options, such as skep\\-node(1).\n",
                to);
    for (size_t i = 0; i < s->verbs_count; i++) {
        if (s->verbs[i].section != nullptr) {
            (void)fprintf(to, ".SS %s\n", s->verbs[i].section);
        }
        if ((s->verbs[i].flags & INTERNAL) == 0) {
            put_verb(to, &s->verbs[i]);
        }
    }
    (void)fprintf(to, ".SH EXIT STATUS\n%s\n", s->exit_codes);
}

static void page_noun(FILE *to, const struct syntax *s, const char *noun)
{
    char page[VERB_NAME_BYTES], what[VERB_NAME_BYTES + 24];
    const struct verb_row *alone = syntax_find(noun, nullptr);
    (void)snprintf(page, sizeof page, "skep-%s", noun);
    (void)snprintf(what, sizeof what, "the commands of skep %s", noun);
    put_head(to, page, page, alone != nullptr ? syntax_resolve(alone)->summary : what);
    (void)fputs(".SH COMMANDS\n", to);
    for (const struct verb_row *v = s->verbs; v < s->verbs + s->verbs_count; v++) {
        if (strcmp(v->noun, noun) == 0) {
            put_verb(to, v);
            if (v->alias_of == nullptr) {
                put_details(to, v);
            }
        }
    }
    (void)fprintf(to, ".SH EXIT STATUS\n%s\n.SH SEE ALSO\nskep(1)\n", s->exit_codes);
}

/* noun NULL: the page of all. */
static int write_page(const struct syntax *s, const char *folder, const char *noun)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    int size = snprintf(path, sizeof path, "%s/skep%s%s.1", folder, noun == nullptr ? "" : "-",
                        noun == nullptr ? "" : noun);
    if (size < 0 || (size_t)size >= sizeof path) {
        return cli_usage("the directory's path is too long");
    }
    FILE *to = fopen(path, "we");
    if (to != nullptr && noun == nullptr) {
        page_all(to, s);
    } else if (to != nullptr) {
        page_noun(to, s, noun);
    }
    bool failed = to == nullptr || ferror(to) != 0;
    int error = errno;
    if (to != nullptr && fclose(to) != 0) {
        failed = true;
        error = errno;
    }
    if (failed) {
        char text[CONFIG_PATH_BYTES_MAX + 64];
        (void)snprintf(text, sizeof text, "%s: %s", path, strerror(error));
        return cli_fail(status_of(status_from_errno(error)), text);
    }
    return CLI_DONE;
}

int verb_manual(struct cli *cli)
{
    const struct syntax *s = &skep_syntax;
    int code = write_page(s, cli->args[0], nullptr);
    const char *last = "";
    for (size_t i = 0; i < s->verbs_count && code == CLI_DONE; i++) {
        if (strcmp(s->verbs[i].noun, last) != 0) {
            last = s->verbs[i].noun;
            code = write_page(s, cli->args[0], last);
        }
    }
    return code;
}
