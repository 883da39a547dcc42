/* The keys below `build`. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/build_keys.h"
#include "common/manifest/load.h"
#include "common/manifest/packages.h"
#include "common/manifest/revision.h"

#include <stdio.h>
#include <string.h>

#define STEPS "build:\n  steps:\n"

static struct arena arena;
static struct manifest_functions loaded;
static struct errmsg msg;

static bool loads(const char *keys)
{
    char text[1024];
    (void)snprintf(text, sizeof text, "name: f\ncommand: [cat]\n%s\n", keys);
    return status_is_ok(
        manifest_parse_all("f", bytes_of(text, strlen(text)), &arena, &loaded, &msg));
}

static void a_build_starts_from_the_image_or_the_default_base(void **)
{
    static const char *const rows[][2] = {
        {"image: i", ""},
        {"packages: {debian: [jq]}", ""},
        {"image: skep:trixie", "skep:trixie"},
        {"image: ./a/Dockerfile\nbuild: {args: {A: b}, target: t}", "./a/Dockerfile"},
        {"image: i\npackages: {debian: [jq]}", "i"},
        {"image: docker://i\nbuild: {steps: [make]}", "docker://i"},
        {"build: {steps: [make]}", "skep:debian"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_true(loads(rows[i][0]));
        assert_string_equal(loaded.specs->build_from, rows[i][1]);
        assert_int_equal(status_is_ok(packages_built_check(loaded.specs, nullptr)), i == 0);
    }
}

static void lines_are_kept_but_do_not_change_the_revision(void **)
{
    struct digest first, second;
    assert_true(loads(STEPS "  - make\n  - entrypoint: []"));
    assert_true(status_is_ok(manifest_revision(loaded.specs, &first)));
    assert_true(loads(STEPS "  - run: make\n\n  - entrypoint: []"));
    assert_true(status_is_ok(manifest_revision(loaded.specs, &second)));
    assert_memory_equal(&first, &second, sizeof first);
    assert_int_equal(loaded.step_lines[0][1], 7);
}

static struct digest revision_with(const char *volume)
{
    char keys[256];
    struct digest revision;
    (void)snprintf(keys, sizeof keys, STEPS "  - {run: a, volumes: {/z: %s, /b: b}}", volume);
    assert_true(loads(keys));
    assert_true(status_is_ok(manifest_revision(loaded.specs, &revision)));
    return revision;
}

static void a_steps_volume_is_writable_unless_it_says_otherwise(void **)
{
    const struct digest plain = revision_with("v"), mapped = revision_with("{shared: v}"),
                        writes = revision_with("{shared: v, write: yes}");
    assert_memory_equal(&plain, &mapped, sizeof plain);
    assert_memory_equal(&plain, &writes, sizeof plain);
    const struct digest reads = revision_with("{shared: v, write: no}");
    assert_memory_not_equal(&plain, &reads, sizeof plain);
    assert_int_equal(loaded.specs->build_steps->read_only_count, 1);
    assert_string_equal(loaded.specs->build_steps->read_only->text, "/z");
}

static void an_error_names_its_line_and_key(void **)
{
    static const char *const rows[][2] = {
        {"image: skep:alpine", "f:3: image: Skep's base images are"},
        {"image: ./../Dockerfile", "f:3: image: must be a file inside"},
        {"image: Dockerfile", "f:3: image: write ./Dockerfile"},
        {"build: {target: t}", "f:3: build.target: needs image: ./Dockerfile"},
        {"build: {from: i}", "f:3: build.from: unknown key"},
        {STEPS "  - {}", "f:5: build.steps[0]: is empty"},
        {STEPS "  - a\n  - run: a\n    copy: b", "f:7: build.steps[1].copy: cannot be in one step"},
        {STEPS "  - gpu: yes", "f:5: build.steps[0].gpu: needs run"},
        {STEPS "  - {run: a, volumes: {/v: {write: no}}}", "volumes./v: needs the key shared"},
        {STEPS "  - {run: a, volumes: {/v: {shared: v, write: ro}}}", "write: must be yes or no"},
        {STEPS "  - {run: a, volumes: {/v: {shared: v, subdirectory: owner}}}", "unknown key"},
        {STEPS "  - {run: a, read_only: [/v]}", "read_only: unknown key"},
        {STEPS "  - {run: a, lock: a.lock}", "f:5: build.steps[0]: needs both lock and resolve"},
        {STEPS "  - {run: a, resolve: b}", "f:5: build.steps[0]: needs both lock and resolve"},
        {STEPS "  - {lock: a.lock, resolve: b}", "build.steps[0].lock: needs run"},
        {STEPS "  - {run: a, lock: a.txt, resolve: b}", "build.steps[0].lock: must end in .lock"},
        {STEPS "  - {run: a, lock: ../a.lock, resolve: b}", "lock: must be a path inside"},
        {STEPS "  - copy: a", "f:5: build.steps[0]: copy needs the key to"},
        {STEPS "  - {copy: a/../.., to: /}", "build.steps[0].copy: must be a path inside"},
        {STEPS "  - {copy: a, to: /, mode: 9}", "build.steps[0].mode: must be an octal"},
        {STEPS "  - {run: a, cache: [/]}", "build.steps[0].cache[0]: must be an absolute"},
        {STEPS "  - {run: a, secrets: [x/y]}", "only the secrets of its own namespace"},
        {STEPS "  - env: {A: \"b\\nRUN c\"}", "f:5: build.steps[0].env.A: must be one line"},
        {STEPS "  - a\n  - {run: b, before_packages: yes}", "f:6: build.steps[1]: has before_"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        if (loads(rows[i][0]) || strstr(msg.text, rows[i][1]) == nullptr) {
            fail_msg("%s gives: %s", rows[i][0], msg.text);
        }
    }
}

static void steps_are_limited(void **)
{
    char keys[512] = STEPS;
    for (size_t count = 1; count <= MANIFEST_STEPS_MAX + 1; count++) {
        (void)snprintf(keys + strlen(keys), sizeof keys - strlen(keys), "  - a\n");
        assert_int_equal(loads(keys), count <= MANIFEST_STEPS_MAX);
    }
}

static int arena_free(void **)
{
    arena_close(&arena);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_build_starts_from_the_image_or_the_default_base),
        cmocka_unit_test(lines_are_kept_but_do_not_change_the_revision),
        cmocka_unit_test(a_steps_volume_is_writable_unless_it_says_otherwise),
        cmocka_unit_test(an_error_names_its_line_and_key),
        cmocka_unit_test(steps_are_limited),
    };
    return cmocka_run_group_tests(tests, nullptr, arena_free);
}
