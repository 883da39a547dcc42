/* Every row of the command table: its help, its example, and what the parser makes of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/parse.h"
#include "scheduler/core/access/access_rows.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { OVERVIEW_LINES_MAX = 64, SCREEN_COLUMNS = 80, WORDS_MAX = 24, TEXT_BYTES = 8192 };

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
    argv[argc] = nullptr;
    return parse_open(p, argc, argv);
}

/* Of the command, or else of the group, or else the overview. Valid until the next call. */
static const char *help_of(const struct verb_row *v, const char *group)
{
    static char text[TEXT_BYTES];
    FILE *to = fmemopen(text, sizeof text, "w");
    assert_non_null(to);
    if (v != nullptr) {
        help_command(to, v);
    } else if (group != nullptr) {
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
    for (const char *at = strstr(text, word); at != nullptr; at = strstr(at + 1, word)) {
        if (at > text && at[-1] == ' ' && isspace((unsigned char)at[size]) != 0) {
            return true;
        }
    }
    return false;
}

static void group_help_says_how_to_reserve_nodes(void **)
{
    assert_true(has_word(help_of(nullptr, "node"), "namespace.NAME.nodes"));
    assert_true(has_word(help_of(nullptr, "namespace"), "namespace.NAME.confined"));
}

static void each_example_parses_as_its_command_and_as_its_alias(void **)
{
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        require(v->example != nullptr && v->example[0] != '\0', v, "no example");
        char name[VERB_NAME_BYTES], line[256];
        syntax_name(row, name);
        (void)snprintf(line, sizeof line, "skep %s %s", name, v->example);
        struct parsed p;
        bool parses = parse_line(&p, line) == CLI_DONE && p.verb == v;
        parse_close(&p);
        require(parses, row, "the example does not parse as this command");
    }
}

static void each_command_of_the_security_promises_parses(void **)
{
    FILE *page = fopen(PROMISES_PAGE, "re");
    assert_non_null(page);
    char line[TEXT_BYTES];
    int commands = 0;
    while (fgets(line, sizeof line, page) != nullptr) {
        for (char *at = line, *end; (at = strstr(at, "`skep ")) != nullptr; at = end + 1) {
            end = strchr(++at, '`');
            assert_non_null(end);
            *end = '\0';
            struct parsed p;
            if (parse_line(&p, at) != CLI_DONE || p.verb == nullptr) {
                fail_msg("%s does not parse", at);
            }
            parse_close(&p);
            commands++;
        }
    }
    assert_int_equal(fclose(page), 0);
    assert_true(commands >= 20);
}

static void each_command_does_something_and_can_be_confirmed(void **)
{
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        const struct cli_request *r = &v->request;
        require(syntax_find(row->noun, row->verb) == row, row, "two rows have this name");
        require(v->run != nullptr || (r->query != nullptr) != (r->action != nullptr), v,
                "needs a function, a query or an action");
        require((r->action != nullptr) == (r->done != nullptr), v,
                "an action needs its result text");
        require(v->confirm == nullptr || (v->flags & TAKES_YES) != 0, v, "prompts but lacks --yes");
    }
}

static void each_option_has_a_text_and_takes_effect(void **)
{
    for (EACH_ROW(v)) {
        const struct verb_option *o;
        for (size_t i = 0; (o = syntax_option(v, i)) != nullptr; i++) {
            const struct option_field *f = syntax_field(o);
            require(o->help != nullptr && o->help[0] != '\0', v, "an option has no text");
            require(o->send != SEND_NEVER ? v->request.action != nullptr &&
                                                (o->arg == nullptr) == (o->flag_value != nullptr)
                                          : f != nullptr && (f->kind == 'f') == (o->arg == nullptr),
                    v, "an option is neither sent with an action nor has a field of its kind");
            for (size_t k = 0; k < i; k++) {
                require(strcmp(syntax_option(v, k)->name, o->name) != 0, v, "an option repeats");
            }
        }
    }
}

static void each_field_belongs_to_an_option(void **)
{
    for (size_t i = 0; option_fields[i].name != nullptr; i++) {
        bool used = false;
        for (EACH_ROW(v)) {
            const struct verb_option *o;
            for (size_t k = 0; (o = syntax_option(v, k)) != nullptr; k++) {
                used |= o->send == SEND_NEVER && syntax_field(o) == &option_fields[i];
            }
        }
        if (!used) {
            fail_msg("no command reads --%s", option_fields[i].name);
        }
    }
}

static void the_help_of_each_command_has_its_options_and_its_example(void **)
{
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        const char *help = help_of(v, nullptr);
        assert_true(lines_of(help) > 0);
        require(strstr(help, v->summary) != nullptr && strstr(help, v->example) != nullptr, v,
                "the help lacks the summary or the example");
        const struct verb_option *o;
        for (size_t i = 0; (o = syntax_option(v, i)) != nullptr; i++) {
            char label[OPTION_LABEL_BYTES];
            syntax_label(o, label);
            require(has_word(help, label), v, "the help lacks an option");
        }
    }
}

static void the_overview_is_short_and_reaches_every_command(void **)
{
    assert_in_range(lines_of(help_of(nullptr, nullptr)), 1, OVERVIEW_LINES_MAX);
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        require(has_word(help_of(nullptr, nullptr), v->noun), v, "the overview lacks the noun");
        if (v->verb != nullptr) {
            char name[VERB_NAME_BYTES];
            syntax_name(v, name);
            const char *group = help_of(syntax_find(v->noun, nullptr), v->noun);
            assert_true(lines_of(group) > 0);
            require(has_word(group, name) == ((v->flags & INTERNAL) == 0), v,
                    "the group's help must list exactly the commands for users");
        }
    }
}

static void the_overview_describes_each_noun(void **)
{
    const char *overview = help_of(nullptr, nullptr);
    for (EACH_ROW(v)) {
        if (v != syntax_first(v->noun) || v->alias_of != nullptr) {
            require(v->job == nullptr, v, "only a noun's first row has a job");
            continue;
        }
        require(has_word(overview, v->job != nullptr ? v->job : v->summary), v,
                "the noun has no job");
    }
}

static void the_help_leads_with_a_python_file(void **)
{
    assert_non_null(
        strstr(help_of(nullptr, nullptr), "  skep dev --detach\n  skep deploy search.py\n"));
    assert_non_null(strstr(help_of(syntax_find("deploy", nullptr), nullptr), "skep.App"));
    const char *run = help_of(syntax_find("run", nullptr), nullptr);
    assert_non_null(strstr(run, "--detach"));
    assert_non_null(strstr(run, "current"));
    assert_non_null(strstr(run, "private"));
}

static void old_and_usual_names_send_the_same_request(void **)
{
    static const char *const rows[][3] = {
        {"skep token end ci", "skep token revoke ci", "api_token.end"},
        {"skep access end 7", "skep access revoke 7", "access.end"},
        {"skep role put r --may x", "skep role create r --may x", "role.put"},
        {"skep alert take a", "skep alert ack a", "alert.take"},
        {"skep alerts", "skep alert list", "alerts"},
        {"skep invocation cancel v-01MAMNY8", "skep cancel v-01MAMNY8", "invocation.cancel"},
        {"skep function remove f", "skep function rm f", "function.delete"},
        {"skep domain delete a.b", "skep domain remove a.b", "domain.remove"},
        {"skep node ls", "skep node list", "nodes"},
        {"skep function describe f", "skep function get f", "function"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        for (size_t k = 0; k < 2; k++) {
            struct parsed p;
            assert_int_equal(parse_line(&p, rows[i][k]), CLI_DONE);
            const struct cli_request *r = p.cli.request;
            assert_string_equal(r->action != nullptr ? r->action : r->query, rows[i][2]);
            parse_close(&p);
        }
    }
}

static void options_and_a_second_argument_become_arguments_of_the_action(void **)
{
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
    for (size_t i = 0; i < countof(rows); i++) {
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

static void old_and_usual_options_set_the_same_fields(void **)
{
    struct parsed p;
    assert_int_equal(parse_line(&p, "skep logs -f greet -n 20"), CLI_DONE);
    assert_true(p.cli.options.follow != 0 && p.cli.options.lines == 20);
    assert_string_equal(p.cli.args[0], "greet");
    parse_close(&p);
    assert_int_equal(parse_line(&p, "skep --since 2h stats"), CLI_DONE);
    assert_string_equal(p.cli.options.range, "2h");
    parse_close(&p);
    assert_int_equal(parse_line(&p, "skep function restart f --no-wait"), CLI_DONE);
    assert_int_equal(p.cli.options.no_wait, 1);
    parse_close(&p);
    assert_int_equal(parse_line(&p, "skep deploy . --at-once"), CLI_DONE);
    assert_int_equal(p.cli.options.at_once, 1);
    parse_close(&p);
    static const char *const refused[] = {"skep cluster delete prod", "skep release promte f",
                                          "skep release", "skep call f --in a/b"};
    for (size_t i = 0; i < countof(refused); i++) {
        assert_int_equal(parse_line(&p, refused[i]), CLI_USAGE);
        parse_close(&p);
    }
}

/* Whether the leader authorizes the row's request at a function, a secret or an invocation. */
static bool is_namespaced(const struct verb_row *v)
{
    static const struct pair objects[] = {
#define OBJECT_OF(name, permission, object, audit, handler) {.key = (name), .value = #object},
        QUERIES(OBJECT_OF) ACTIONS(OBJECT_OF)};
    const char *request = v->request.query != nullptr ? v->request.query : v->request.action;
    for (size_t i = 0; request != nullptr && i < countof(objects); i++) {
        if (strcmp(objects[i].key, request) == 0 &&
            has_word(" NAMED ROLLBACK PROMOTE CACHE SCALE INVOCATION OWN REDRIVE ",
                     objects[i].value)) {
            return true;
        }
    }
    const struct verb_option *o;
    for (size_t i = 0; (o = syntax_option(v, i)) != nullptr; i++) {
        /* deploy and run select a function of a manifest. */
        if (strcmp(o->name, "function") == 0 && !has_word(" deploy run ", v->noun)) {
            return true;
        }
    }
    return v->args[0] != '\0' && has_word(" call spawn result logs why shell exec bench function "
                                          "secret image volume invocation dead ",
                                          v->noun);
}

/* Parses the command with that first argument, an x for each further one, and the options. */
static int parse_named(struct parsed *p, const struct verb_row *v, const char *first,
                       const char *options)
{
    char name[VERB_NAME_BYTES], line[256];
    int more = 0;
    for (const char *at = strchr(v->args, ' '); at != nullptr; at = strchr(at + 1, ' ')) {
        more += at[1] != '[';
    }
    syntax_name(v, name);
    (void)snprintf(line, sizeof line, "skep %s %s%.*s %s", name, first, 2 * more, " x x x",
                   options);
    return parse_line(p, line);
}

static void name_with_in_means_the_name_in_that_namespace(void **)
{
    for (EACH_ROW(row)) {
        const struct verb_row *v = syntax_resolve(row);
        require(!is_namespaced(v) || (v->flags & QUALIFIED) != 0, v, "does not take --in");
        if ((v->flags & QUALIFIED) == 0 || (v->flags & NO_NAME) != 0 || v->args[0] == '\0') {
            continue;
        }
        const char *const cases[][3] = {
            {"cart", "--in shop", "shop/cart"},
            {"cart", "--namespace shop", "shop/cart"},
            {"i-...1", "--in shop", (v->flags & NAME_OR_ID) != 0 ? "i-...1" : "shop/i-...1"},
            {"shop/cart", "--in shop", "shop/cart"},
            {"cart", "--in default", (v->flags & OF_IMAGES) != 0 ? "default/cart" : "cart"},
            {"shop/cart", "--in sho", nullptr},
            {"default/cart", "--in shop", nullptr}};
        for (size_t i = 0; i < countof(cases); i++) {
            struct parsed p;
            const int code = parse_named(&p, v, cases[i][0], cases[i][1]);
            const bool right = cases[i][2] == nullptr
                                   ? code == CLI_USAGE
                                   : code == CLI_DONE && strcmp(p.cli.args[0], cases[i][2]) == 0;
            parse_close(&p);
            require(right, v, cases[i][1]);
        }
    }
}

static void in_qualifies_function_and_leaves_ids_alone(void **)
{
    struct parsed p;
    assert_int_equal(parse_line(&p, "skep dead redrive --function cart --in shop"), CLI_DONE);
    assert_string_equal(p.cli.options.function, "shop/cart");
    parse_close(&p);
    static const char *const rows[][2] = {{"i-01MAMN", "i-01MAMN"},
                                          {"v-...123456", "v-...123456"},
                                          {"v-\xE2\x80\xA6"
                                           "CPQVHX",
                                           "v-\xE2\x80\xA6"
                                           "CPQVHX"},
                                          {"v-01", "shop/v-01"},
                                          {"i-pad", "shop/i-pad"}};
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(parse_named(&p, syntax_find("logs", nullptr), rows[i][0], "--in shop"), 0);
        assert_string_equal(p.cli.args[0], rows[i][1]);
        parse_close(&p);
    }
}

/* The leader answers these queries with a limited number of rows. e2e_selection tries each
 * function. */
static void each_limited_list_is_paged_or_says_that_it_is_cut(void **)
{
    for (EACH_ROW(v)) {
        const bool limited =
            v->request.query != nullptr &&
            has_word(" invocations dead invocation failures changes ", v->request.query);
        require(!limited || v->run == verb_invocation_list || v->run == verb_invocation_show ||
                    v->run == verb_stats,
                v, "would cut its list silently");
    }
}

static void asking_for_help_never_runs_the_command(void **)
{
    static const char *const lines[] = {"skep help node cordon n1 --reason", "skep help dev --data",
                                        "skep help node drain --"};
    for (size_t i = 0; i < countof(lines); i++) {
        struct parsed p;
        (void)parse_line(&p, lines[i]);
        assert_null(p.verb);
        parse_close(&p);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(group_help_says_how_to_reserve_nodes),
        cmocka_unit_test(each_example_parses_as_its_command_and_as_its_alias),
        cmocka_unit_test(each_command_of_the_security_promises_parses),
        cmocka_unit_test(each_command_does_something_and_can_be_confirmed),
        cmocka_unit_test(each_option_has_a_text_and_takes_effect),
        cmocka_unit_test(each_field_belongs_to_an_option),
        cmocka_unit_test(the_help_of_each_command_has_its_options_and_its_example),
        cmocka_unit_test(the_overview_is_short_and_reaches_every_command),
        cmocka_unit_test(the_overview_describes_each_noun),
        cmocka_unit_test(the_help_leads_with_a_python_file),
        cmocka_unit_test(old_and_usual_names_send_the_same_request),
        cmocka_unit_test(options_and_a_second_argument_become_arguments_of_the_action),
        cmocka_unit_test(old_and_usual_options_set_the_same_fields),
        cmocka_unit_test(name_with_in_means_the_name_in_that_namespace),
        cmocka_unit_test(in_qualifies_function_and_leaves_ids_alone),
        cmocka_unit_test(each_limited_list_is_paged_or_says_that_it_is_cut),
        cmocka_unit_test(asking_for_help_never_runs_the_command),
    };
    return cmocka_run_group_tests_name("the command table", tests, nullptr, nullptr);
}
