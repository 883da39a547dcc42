/* The names of lock files. */
#include "cli/packages/lock_names.h"
#include "tests/unit/config/folder.h"

/* expected: the lock files of each function's sets, with "| " after each function. */
static void expect_names(const char *manifest, const char *expected)
{
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    struct manifest_functions m = {};
    struct errmsg msg = {""};
    const char *names = "",
               *text = build_text(&b, "runtime: python\nhandler: m.py:h\n%s", manifest);
    if (!status_is_ok(manifest_parse_all("f", bytes_of(text, strlen(text)), &p.arena, &m, &msg))) {
        fail_msg("%s", msg.text);
    }
    for (size_t place = 0; place < m.count; place++) {
        for (enum package_set set = 0; set < PACKAGE_SETS; set++) {
            size_t count;
            (void)package_set_list(&m.specs[place], set, &count);
            if (count > 0) {
                names = build_text(&b, "%s%s ", names, lock_name_of(&b, &m, place, set));
            }
        }
        names = build_text(&b, "%s| ", names);
    }
    assert_string_equal(names, expected);
    arena_close(&p.arena);
}

static void a_lock_file_is_named_after_its_file(void **)
{
    expect_names("name: f\npackages: {debian: [a], conda: [b], python: [c], npm: [d]}",
                 "debian.lock environment.lock requirements.lock npm.lock | ");
    expect_names(
        "name: f\npackages: {debian: a.d/list, conda: requirements.yml, npm: w/package.json}",
        "a.d/list.lock requirements.lock w/package-lock.json | ");
}

static void files_with_one_stem_get_two_lock_files(void **)
{
    expect_names("name: f\npackages: {conda: deps.yml, python: deps.txt}",
                 "deps.lock deps.txt.lock | ");
    expect_names("name: f\npackages: {debian: [a], python: debian.txt}",
                 "debian.lock debian.txt.lock | ");
    expect_names("name: f\npackages: {conda: requirements.yml, python: [a]}",
                 "requirements.lock f.requirements.lock | ");
}

static void functions_share_a_lock_file_only_if_they_resolve_alike(void **)
{
    expect_names("packages: {python: d/r.txt}\n"
                 "functions:\n"
                 "  a: {}\n"
                 "  b: {packages: {npm: [x]}}\n"
                 "  c: {packages: {conda: [x]}}\n"
                 "  d: {packages: {conda: [y]}}\n"
                 "  e: {packages: {conda: [x]}}\n"
                 "  shop/c: {packages: {conda: [z]}}\n",
                 "d/r.lock | d/r.lock npm.lock | environment.lock d/c.r.lock | "
                 "d.environment.lock d/d.r.lock | environment.lock d/c.r.lock | "
                 "c.environment.lock d/c.c.r.lock | ");
    expect_names("packages: {debian: [x]}\n"
                 "functions:\n"
                 "  a: {}\n"
                 "  b: {packages: {python: [y]}}\n"
                 "  c: {packages: {python: [y]}, python: python3.12}\n"
                 "  d: {command: [x]}\n",
                 "debian.lock | debian.lock requirements.lock | debian.lock c.requirements.lock | "
                 "d.debian.lock | ");
}

static void the_order_of_functions_does_not_matter(void **)
{
    expect_names("functions: {a: {packages: {npm: [x]}}, b: {packages: {npm: [y]}}, "
                 "c: {packages: {npm: [y]}}}",
                 "npm.lock | b.npm.lock | b.npm.lock | ");
    expect_names("functions: {c: {packages: {npm: [y]}}, b: {packages: {npm: [y]}}, "
                 "a: {packages: {npm: [x]}}}",
                 "b.npm.lock | b.npm.lock | npm.lock | ");
}

static void the_suffix_of_a_run_does_not_change_the_order(void **)
{
    expect_names("application: a-r12ab34\n"
                 "functions: {a-f-r12ab34: {packages: {npm: [x]}}, "
                 "a-f-b-r12ab34: {packages: {npm: [y]}}}",
                 "npm.lock | a-f-b-r12ab34.npm.lock | ");
    expect_names("application: a-dev-ann\n"
                 "functions: {a-f-dev-ann: {packages: {npm: [x]}}, "
                 "a-f-b-dev-ann: {packages: {npm: [y]}}}",
                 "npm.lock | a-f-b-dev-ann.npm.lock | ");
}

static void arm64_has_names_of_its_own(void **)
{
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    assert_string_equal(lock_name_for(&b, "a.d/deps.txt.lock", &ARCHITECTURE_X86_64),
                        "a.d/deps.txt.lock");
    assert_string_equal(lock_name_for(&b, "a.d/deps.txt.lock", &ARCHITECTURE_ARM64),
                        "a.d/deps.txt.arm64.lock");
    arena_close(&p.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lock_file_is_named_after_its_file),
        cmocka_unit_test(arm64_has_names_of_its_own),
        cmocka_unit_test(files_with_one_stem_get_two_lock_files),
        cmocka_unit_test(functions_share_a_lock_file_only_if_they_resolve_alike),
        cmocka_unit_test(the_order_of_functions_does_not_matter),
        cmocka_unit_test(the_suffix_of_a_run_does_not_change_the_order),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
