/* Which functions get a writable root. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/load.h"
#include "common/manifest/root.h"
#include "common/manifest/sizes.h"

#include <stdio.h>
#include <string.h>

#define SANDBOX "command: [cat], isolation: cell, sandbox: {}"

static struct status parse(const char *keys, struct arena *a, struct manifest_functions *m,
                           struct errmsg *msg)
{
    char text[256];
    (void)snprintf(text, sizeof text, "{name: f, %s}\n", keys);
    return manifest_parse_all("f", bytes_of(text, strlen(text)), a, m, msg);
}

static void defaults_apply_only_to_new_revisions(void **)
{
    static const struct {
        const char *keys;
        bool needs, wants, as_built;
    } rows[] = {
        {"image: i, web: {}", false, true, true},
        {"image: i, web: {}, root: read-only", false, false, true},
        {"image: i, web: {}, server: [serve]", false, false, false},
        {"image: i, command: [cat]", false, false, false},
        {"image: i, command: [cat], root: writable", true, true, false},
        {"image: i, " SANDBOX, false, true, false},
        {"image: ./Dockerfile, web: {}", false, true, true},
        {"command: [cat], build: {steps: [make]}", false, true, false},
        {"command: [cat], build: {steps: [make]}, root: read-only", false, false, false},
        {"command: [cat], packages: {debian: [jq]}", false, false, false},
        {SANDBOX, false, false, false},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct arena a = {};
        struct manifest_functions m;
        assert_true(status_is_ok(parse(rows[i].keys, &a, &m, nullptr)));
        struct function_spec *s = m.specs;
        if (s->root[0] == '\0') {
            assert_false(spec_root_wants_writable(s) || spec_runs_image_as_built(s) ||
                         spec_has_workstations(s));
        }
        spec_sizes_default(s, m.sizes_omitted[0]);
        assert_int_equal(spec_root_needs_writable(s), rows[i].needs);
        assert_int_equal(spec_root_wants_writable(s), rows[i].wants);
        assert_int_equal(spec_runs_image_as_built(s), rows[i].as_built);
        assert_true(spec_has_workstations(s));
        arena_close(&a);
    }
}

static void a_writable_root_needs_an_image(void **)
{
    struct arena a = {};
    struct manifest_functions m;
    struct errmsg msg = {.text = ""};
    assert_int_equal(parse("command: [cat], root: writable", &a, &m, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "writable needs an image"));
    assert_true(status_is_ok(
        parse("command: [cat], root: writable, packages: {debian: [jq]}", &a, &m, &msg)));
    arena_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(defaults_apply_only_to_new_revisions),
        cmocka_unit_test(a_writable_root_needs_an_image),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
