/* Secrets that are sets of variables, as people write them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/variable_set.h"

#include <stdio.h>
#include <string.h>

/* variables: with | in place of each NUL. mistake: the beginning of the message, or NULL. */
static void expect(const char *text, const char *variables, const char *mistake)
{
    static uint8_t out[8192];
    struct errmsg msg = {.text = ""};
    size_t size;
    const struct status s = variable_set_parse(bytes_of(text, strlen(text)), out, &size, &msg);
    for (size_t i = 0; i < size; i++) {
        out[i] = out[i] == '\0' ? '|' : out[i];
    }
    out[size] = '\0';
    assert_int_equal(s.code, mistake == nullptr ? STATUS_OK : STATUS_INVALID);
    if (variables != nullptr) {
        assert_string_equal((const char *)out, variables);
    }
    if (mistake != nullptr) {
        assert_memory_equal(msg.text, mistake, strlen(mistake));
        assert_null(strstr(msg.text, "hush"));
    }
}

static void env_files_are_read(void **)
{
    expect("# nothing\n", "", nullptr);
    expect("A=", "A=|", nullptr);
    expect("\xEF\xBB\xBF# keys\r\n\r\nexport A=1\r\n  b.c = two words  # why\r\n",
           "A=1|b.c=two words|", nullptr);
    expect("export=1\nURL=http://h/#top\nB= # none\nC=a=b'c\n",
           "export=1|URL=http://h/#top|B=|C=a=b'c|", nullptr);
    expect("A=\"x\\n\\\"y\\\" \\d $B # z\" # why\nB='x\\n \"y\"'",
           "A=x\n\"y\" \\d $B # z|B=x\\n \"y\"|", nullptr);
    expect("PEM=\"-- a\r\nb=\r\n--\"\r\nC='1\n2'\n", "PEM=-- a\nb=\n--|C=1\n2|", nullptr);
}

static void json_objects_are_read(void **)
{
    expect(" { } ", "", nullptr);
    expect("{\"A\": \"x\\n\\\"\\/\\u00e9\\ud83d\\ude00\",\n \"PORT\": 5432, \"ON\": true}\n",
           "A=x\n\"/\xC3\xA9\xF0\x9F\x98\x80|PORT=5432|ON=true|", nullptr);
}

static void a_mistake_has_its_line_and_keeps_the_other_variables(void **)
{
    expect("A=1\nhush\nB=2", "A=1|B=2|", "line 2: expected NAME=VALUE");
    expect("A='1\n'\nB=\"hush\nC=3", "A=1\n|C=3|", "line 3: a quote is not closed");
    expect("# keys\rA=1\r\nhush\rB=2", "A=1|B=2|", "line 3: expected NAME=VALUE");
    expect("A='x'hush", "", "line 1: text follows the closing quote");
    expect("=hush", "", "line 1: a name has");
    expect("\nSKEP_NODE=hush", "SKEP_NODE=hush|", "line 2: names that start with SKEP_");
    expect("{\"A\": \"1\",\n\"B\": {\"hush\": 1}}", "A=1|", "line 2: a value is not a string");
    expect("{\"A\": \"hush\\u0000\"}", "", "line 1: an escape is invalid");
    expect("{\"A\": \"hush\\ud83d\"}", "", "line 1: an escape is invalid");
    expect("{\"A=B\": \"hush\"}", "", "line 1: a name has");
    expect("{\"A\": \"1\"} hush", "A=1|", "line 1: text follows");
    struct errmsg msg;
    size_t size;
    assert_int_equal(variable_set_parse(bytes_of("A\0=\0", 4), nullptr, &size, &msg).code,
                     STATUS_INVALID);
    assert_non_null(strstr(msg.text, "UTF-8"));
}

static void names_and_their_number_are_bounded(void **)
{
    static char text[3 * (VARIABLE_SET_MAX + 1) + 1];
    (void)snprintf(text, sizeof text, "%0127d=1", 0);
    expect(text, nullptr, nullptr);
    (void)snprintf(text, sizeof text, "%0128d=1", 0);
    expect(text, "", "line 1: a name has");
    for (size_t i = 0; i <= VARIABLE_SET_MAX; i++) {
        memcpy(text + 3 * i, "A=\n", 4);
        expect(text, nullptr, i < VARIABLE_SET_MAX ? nullptr : "line 513: a secret has at most");
    }
}

/* names: NULL if the text has no references. */
static void expect_references(const char *text, const char *names)
{
    char found[VARIABLE_SET_NAMES_BYTES];
    assert_int_equal(variable_set_find_references(bytes_of(text, strlen(text)), found),
                     names != nullptr);
    if (names != nullptr) {
        assert_string_equal(found, names);
    }
}

static void references_are_named_by_the_variables_that_have_them(void **)
{
    expect_references("A=1\nB=x${A}${A}\nexport C=\"${HOME:-/}\"\nD=$A/bin", "B, C, D");
    expect_references("A=1\nB='${A}'\nC=\"\\${A}\"\nD=$2b$AB\nE=1 # ${A}\nF=${", nullptr);
    expect_references("{\"A\": \"${B}\"}", nullptr);
    expect_references("A=${B}\nno assignment", nullptr);
    char text[512], names[VARIABLE_SET_NAMES_BYTES];
    (void)snprintf(text, sizeof text, "%0127d=${A}\n%0127d=${A}\nB=${A}", 1, 2);
    (void)snprintf(names, sizeof names, "%0127d, ...", 1);
    expect_references(text, names);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(env_files_are_read),
        cmocka_unit_test(references_are_named_by_the_variables_that_have_them),
        cmocka_unit_test(json_objects_are_read),
        cmocka_unit_test(a_mistake_has_its_line_and_keeps_the_other_variables),
        cmocka_unit_test(names_and_their_number_are_bounded),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
