/* Every row of the command table: its help, its example, and what the parser makes of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/parse.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { SCREEN_LINES = 24, SCREEN_COLUMNS = 80, WORDS_MAX = 24, TEXT_BYTES = 8192 };

#define EACH_ROW(v)                                                                                \
    const struct verb_row *v = skep_syntax.verbs;                                                  \
    v < skep_syntax.verbs + skep_syntax.verbs_count;                                               \
    v++

static void require(bool holds, const struct verb_row *v, const char *what)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    if (!holds) {
        fail_msg("skep %s: %s", name, what);
    }
}

/* Parses a line as a shell would pass it: single quotes group, and > ends the words. */
static int parse_line(struct parsed *p, const char *line)
{
    static char text[TEXT_BYTES], *argv[WORDS_MAX + 1];
    char *to = text;
    int argc = 0;
    for (; *line != '\0' && *line != '>'; line += *line == ' ') {
        assert_true(argc < WORDS_MAX);
        argv[argc++] = to;
        for (bool quoted = false; *line != '\0' && (quoted || *line != ' '); line++) {
            if (*line == '\'') {
                quoted = !quoted;
            } else {
                *to++ = *line;
            }
        }
        *to++ = '\0';
    }
    argv[argc] = NULL;
    return parse_open(p, argc, argv);
}

/* Of the command, or else of the group, or else the overview. Valid until the next call. */
static const char *help_of(const struct verb_row *v, const char *group)
{
    static char text[TEXT_BYTES];
    FILE *to = fmemopen(text, sizeof text, "w");
    assert_non_null(to);
    if (v != NULL) {
        help_command(to, v);
    } else if (group != NULL) {
        help_group(to, group);
    } else {
        help_overview(to);
    }
    assert_int_equal(fclose(to), 0);
    return text;
}

/* Fails for a line that is wider than the screen. */
static int lines_of(const char *text)
{
    int lines = 0;
    for (; *text != '\0'; lines++) {
        int size = (int)strcspn(text, "\n");
        if (size > SCREEN_COLUMNS) {
            fail_msg("%d columns: %.*s", size, size, text);
        }
        text += size + (text[size] == '\n');
    }
    return lines;
}

static bool has_word(const char *text, const char *word)
{
    size_t size = strlen(word);
    for (const char *at = strstr(text, word); at != NULL; at = strstr(at + 1, word)) {
        if (at > text && at[-1] == ' ' && isspace((unsigned char)at[size]) != 0) {
            return true;
        }
    }
    return false;
}

static void each_example_parses_as_its_command_and_as_its_alias(void **state)
{
    (void)state;
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        require(v->example != NULL && v->example[0] != '\0', v, "no example");
        char name[VERB_NAME_BYTES], line[256];
        syntax_name(row, name);
        (void)snprintf(line, sizeof line, "skep %s %s", name, v->example);
        struct parsed p;
        bool parses = parse_line(&p, line) == CLI_DONE && p.verb == v;
        parse_close(&p);
        require(parses, row, "the example does not parse as this command");
    }
}

static void each_command_of_the_security_promises_parses(void **state)
{
    (void)state;
    FILE *page = fopen(PROMISES_PAGE, "re");
    assert_non_null(page);
    char line[TEXT_BYTES];
    int commands = 0;
    while (fgets(line, sizeof line, page) != NULL) {
        for (char *at = line, *end; (at = strstr(at, "`skep ")) != NULL; at = end + 1) {
            end = strchr(++at, '`');
            assert_non_null(end);
            *end = '\0';
            struct parsed p;
            if (parse_line(&p, at) != CLI_DONE || p.verb == NULL) {
                fail_msg("%s does not parse", at);
            }
            parse_close(&p);
            commands++;
        }
    }
    assert_int_equal(fclose(page), 0);
    assert_true(commands >= 20);
}

static void each_command_does_something_and_can_be_confirmed(void **state)
{
    (void)state;
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        const struct cli_request *r = &v->request;
        require(syntax_find(row->noun, row->verb) == row, row, "two rows have this name");
        require(v->run != NULL || (r->query != NULL) != (r->action != NULL), v,
                "needs a function, a query or an action");
        require((r->action != NULL) == (r->done != NULL), v, "an action needs its result text");
        require(v->confirm == NULL || (v->flags & TAKES_YES) != 0, v, "prompts but lacks --yes");
    }
}

static void each_option_has_a_text_and_takes_effect(void **state)
{
    (void)state;
    for (EACH_ROW(v)) {
        const struct verb_option *o;
        for (size_t i = 0; (o = syntax_option(v, i)) != NULL; i++) {
            const struct option_field *f = syntax_field(o);
            require(o->help != NULL && o->help[0] != '\0', v, "an option has no text");
            require(o->send != SEND_NEVER
                        ? v->request.action != NULL && (o->arg == NULL) == (o->flag_value != NULL)
                        : f != NULL && (f->kind == 'f') == (o->arg == NULL),
                    v, "an option is neither sent with an action nor has a field of its kind");
            for (size_t k = 0; k < i; k++) {
                require(strcmp(syntax_option(v, k)->name, o->name) != 0, v, "an option repeats");
            }
        }
    }
}

static void each_field_belongs_to_an_option(void **state)
{
    (void)state;
    for (size_t i = 0; option_fields[i].name != NULL; i++) {
        bool used = false;
        for (EACH_ROW(v)) {
            const struct verb_option *o;
            for (size_t k = 0; (o = syntax_option(v, k)) != NULL; k++) {
                used |= o->send == SEND_NEVER && syntax_field(o) == &option_fields[i];
            }
        }
        if (!used) {
            fail_msg("no command reads --%s", option_fields[i].name);
        }
    }
}

static void the_help_of_each_command_has_its_options_and_its_example(void **state)
{
    (void)state;
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        const char *help = help_of(v, NULL);
        assert_true(lines_of(help) > 0);
        require(strstr(help, v->summary) != NULL && strstr(help, v->example) != NULL, v,
                "the help lacks the summary or the example");
        const struct verb_option *o;
        for (size_t i = 0; (o = syntax_option(v, i)) != NULL; i++) {
            char label[OPTION_LABEL_BYTES];
            syntax_label(o, label);
            require(has_word(help, label), v, "the help lacks an option");
        }
    }
}

static void the_overview_fits_a_screen_and_reaches_every_command(void **state)
{
    (void)state;
    assert_in_range(lines_of(help_of(NULL, NULL)), 1, SCREEN_LINES);
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        require(has_word(help_of(NULL, NULL), v->noun), v, "the overview lacks the noun");
        if (v->verb != NULL) {
            char name[VERB_NAME_BYTES];
            syntax_name(v, name);
            const char *group = help_of(syntax_find(v->noun, NULL), v->noun);
            assert_true(lines_of(group) > 0);
            require(has_word(group, name), v, "the group's help lacks the command");
        }
    }
}

static void old_and_usual_names_send_the_same_request(void **state)
{
    (void)state;
    static const char *const rows[][3] = {
        {"skep token end ci", "skep token revoke ci", "api_token.end"},
        {"skep access end 7", "skep access revoke 7", "access.end"},
        {"skep role put r --may x", "skep role create r --may x", "role.put"},
        {"skep alert take a", "skep alert ack a", "alert.take"},
        {"skep alerts", "skep alert list", "alerts"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        for (size_t k = 0; k < 2; k++) {
            struct parsed p;
            assert_int_equal(parse_line(&p, rows[i][k]), CLI_DONE);
            const struct cli_request *r = p.cli.request;
            assert_string_equal(r->action != NULL ? r->action : r->query, rows[i][2]);
            parse_close(&p);
        }
    }
}

static void options_and_a_second_argument_become_arguments_of_the_action(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"skep node cordon n1", "reason=;"},
        {"skep --reason a node cordon n1 --reason 'b c'", "reason=b c;"},
        {"skep ca revoke user/bob --unseen -o json", "reason=;unseen=true;"},
        {"skep --force cluster remove s2", "force=yes;"},
        {"skep snapshot renew f", ""},
        {"skep snapshot renew f --node n1", "node=n1;"},
        {"skep setting set key ''", "value=;"},
        {"skep pool set p --option a=1 --max 2 --option b=", "max=2;option=a=1;option=b=;"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct parsed p;
        char sent[128] = "";
        assert_int_equal(parse_line(&p, rows[i][0]), CLI_DONE);
        for (size_t k = 0, used = 0; k < p.cli.sent_count; k++) {
            used += (size_t)snprintf(sent + used, sizeof sent - used, "%s=%s;", p.cli.sent[k].key,
                                     p.cli.sent[k].value);
        }
        assert_string_equal(sent, rows[i][1]);
        parse_close(&p);
    }
}

static void asking_for_help_never_runs_the_command(void **state)
{
    (void)state;
    static const char *const lines[] = {"skep help node cordon n1 --reason", "skep help dev --data",
                                        "skep help node drain --"};
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        struct parsed p;
        (void)parse_line(&p, lines[i]);
        assert_null(p.verb);
        parse_close(&p);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_example_parses_as_its_command_and_as_its_alias),
        cmocka_unit_test(each_command_of_the_security_promises_parses),
        cmocka_unit_test(each_command_does_something_and_can_be_confirmed),
        cmocka_unit_test(each_option_has_a_text_and_takes_effect),
        cmocka_unit_test(each_field_belongs_to_an_option),
        cmocka_unit_test(the_help_of_each_command_has_its_options_and_its_example),
        cmocka_unit_test(the_overview_fits_a_screen_and_reaches_every_command),
        cmocka_unit_test(old_and_usual_names_send_the_same_request),
        cmocka_unit_test(options_and_a_second_argument_become_arguments_of_the_action),
        cmocka_unit_test(asking_for_help_never_runs_the_command),
    };
    return cmocka_run_group_tests_name("the command table", tests, NULL, NULL);
}
