/* Which steps get a variable of --build-env, and what is hidden of its value. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/build_variable.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#define INDEX_WITH_LOGIN "PIP_INDEX_URL=https://ci:password@index.test/simple"
#define TOKEN "3f2a9c1e-7b4d-4e8a-9c2f-5d6e7a8b9c0d"

static void a_step_gets_what_it_or_its_tool_names(void **)
{
    static const struct {
        const char *variable, *command;
        bool reaches;
    } rows[] = {
        {"HF_TOKEN=a", "env", false},
        {"HF_TOKEN=a", "pip install b", false},
        {"HF_TOKEN=a", "echo $MY_HF_TOKEN $HF_TOKENS $hf_token", false},
        {"HF_TOKEN=a", "echo $HF_TOKENS ${HF_TOKEN}", true},
        {"HF_TOKEN=a", "HF_TOKEN", true},
        {"HF_TOKEN=a", "hf download b", true},
        {INDEX_WITH_LOGIN, "./pipeline.sh", false},
        {INDEX_WITH_LOGIN, "npm ci", false},
        {INDEX_WITH_LOGIN, "/opt/uv/bin/uv sync", true},
        {"PIP_INDEX_URL=https://index.test/simple", "./install.sh", true},
        {"PIP_INDEX_URL=https://index.test/0123456789abcdef/simple", "./install.sh", false},
        {"PIP_INDEX_URL=https://index.test/simple?key=a", "./install.sh", false},
        {"PIP_INDEX_URL=https://index.test/" TOKEN "/simple", "./install.sh", false},
        {"PIP_INDEX_URL=https://index.test/pypi-remote-cache-py311/simple", "./install.sh", true},
        {"npm_config__auth=a", "npm ci", true},
        {"http_proxy=http://proxy.test:3128", "make", true},
        {"http_proxy=http://a:b@proxy.test", "make", false},
        {"http_proxy=http://a:b@proxy.test", "apt-get update", true},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        const char *const words[] = {"/bin/sh", "-c", rows[i].command};
        if (build_variable_reaches(rows[i].variable, (struct exec_words){words, countof(words)}) !=
            rows[i].reaches) {
            fail_msg("%s for %s", rows[i].variable, rows[i].command);
        }
    }
}

static char hidden[256];

static void hide(struct bytes secret)
{
    const size_t used = strlen(hidden);
    (void)snprintf(hidden + used, sizeof hidden - used, "%.*s|", (int)secret.size,
                   (const char *)secret.data);
}

static void all_but_addresses_and_paths_are_hidden(void **)
{
    static const char *const rows[][2] = {
        {"ANY=a=b", "a=b|"},
        {"HOME=/home/ada", ""},
        {"AWS_SECRET_ACCESS_KEY=/abc", "/abc|"},
        {"HF_ENDPOINT=https://mirror.test", ""},
        {INDEX_WITH_LOGIN, "https://ci:password@index.test/simple|password|"},
        {"UV_INDEX=http://a.test/" TOKEN "/b", "http://a.test/" TOKEN "/b|" TOKEN "|"},
        {"ANY=http://token:@a.test", "http://token:@a.test|token|"},
        {"ANY=http://0123456789abcdef:b@c", "http://0123456789abcdef:b@c|0123456789abcdef|b|"},
        {"UV_INDEX=http://a@b.test http://c.test/@d", "http://a@b.test http://c.test/@d|a|"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        hidden[0] = '\0';
        build_variable_secrets(rows[i][0], hide);
        assert_string_equal(hidden, rows[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_step_gets_what_it_or_its_tool_names),
        cmocka_unit_test(all_but_addresses_and_paths_are_hidden),
    };
    return cmocka_run_group_tests_name("build_variable", tests, nullptr, nullptr);
}
