/* The section `release` of skep.yaml. tests/integration/bad_input has the errors. */
#include "common/manifest/load.h"
#include "common/manifest/release.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>

#define HEAD "name: f\ncommand: [cat]\n"

static void steps_are(const char *manifest, const char *expected, bool hold)
{
    struct arena a = {};
    struct function_spec spec;
    struct release_step steps[RELEASE_STEPS_MAX];
    char text[RELEASE_STEPS_TEXT_BYTES];
    size_t count;
    assert_int_equal(
        manifest_parse("skep.yaml", bytes_of(manifest, strlen(manifest)), &a, &spec, nullptr).code,
        STATUS_OK);
    assert_int_equal(spec_release_steps(&spec, steps, &count, nullptr).code, STATUS_OK);
    release_steps_format(steps, count, text);
    assert_string_equal(text, expected);
    assert_int_equal(spec.release_hold, hold);
    arena_close(&a);
}

static void the_section_asks_for_a_release_even_without_keys(void **)
{
    steps_are(HEAD, "", false);
    steps_are(HEAD "release: {}\n", "10%,50%", false);
    steps_are(HEAD "release: {hold: yes}\n", "10%,50%", true);
    steps_are(HEAD "release:\n  steps: [0%, 0.5%, 99.9%]\n", "0%,0.5%,99.9%", false);
    steps_are(HEAD "release: {steps: [10%, 50%, 100%]}\n", "10%,50%", false);
}

static void a_step_is_a_percentage(void **)
{
    static const char *const wrong[] = {"", "%", "10", "0.1", "-1%", "0.05%", "101%", "10%%", "x%"};
    for (size_t k = 0; k < countof(wrong); k++) {
        uint32_t weight;
        assert_int_equal(release_weight_parse(wrong[k], &weight, nullptr).code, STATUS_INVALID);
    }
}

static void the_section_is_cut_from_the_text(void **)
{
    static const char *const cases[][2] = {
        {HEAD, HEAD},
        {HEAD "release: {}", HEAD},
        {HEAD "\n# slowly\nrelease :\n# steps: [5%]\n  hold: yes\n", HEAD},
        {HEAD "\nrelease: {\n  hold: yes\n}\n\n# kept\nweb: {}\n", HEAD "\n# kept\nweb: {}\n"},
        {"release:\n  steps:\n  - 10%\n  hold: yes\n" HEAD, HEAD},
        {"name: f\r\nrelease:\r\n  hold: yes\r\n# kept\r\n", "name: f\r\n# kept\r\n"},
        {"release:\r  hold: yes\rname: f\r", "name: f\r"},
        {HEAD "placement:\n  release: 1\n", HEAD "placement:\n  release: 1\n"},
    };
    for (size_t k = 0; k < countof(cases); k++) {
        char text[128];
        const size_t size = strlen(cases[k][0]);
        memcpy(text, cases[k][0], size);
        text[release_section_cut((uint8_t *)text, size)] = '\0';
        assert_string_equal(text, cases[k][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_section_asks_for_a_release_even_without_keys),
        cmocka_unit_test(a_step_is_a_percentage),
        cmocka_unit_test(the_section_is_cut_from_the_text),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
