/* A manifest keeps its revision, and `skep function show` keeps its fields. Each file of pinned/ is
 * a manifest with comments that state what is expected:
 *
 *     # revision HEX        SHA-256 of the encoded function_spec, with a fixed package
 *     # show FIELD VALUE    a field of `function show -o json`; text is in quotes
 *
 * A new revision restarts a function at its next deploy, so change a digest only for a default that
 * you mean to change. New fields of `function show` need no pin. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/cleanup.h"
#include "common/manifest/load.h"
#include "common/manifest/revision.h"
#include "scheduler/core/query/query_internal.h"
#include "tests/unit/scheduler/world.h"

#include <glob.h>
#include <stdio.h>
#include <string.h>

/* Appends the comments that pin the manifest, a line each. */
static void pins_make(struct world *w, const char *path, struct buffer *out)
{
    static const struct digest chunk = {{1}};
    struct arena arena = {};
    struct manifest_functions all;
    struct errmsg msg = {""};
    if (!status_is_ok(manifest_load(path, &arena, &all, &msg))) {
        fail_msg("%s", msg.text);
    }
    struct function_spec spec = all.specs[0];
    spec.chunks = bytes_of(chunk.v, DIGEST_BYTES);
    spec.package_bytes = 1000;

    struct digest revision;
    char hex[DIGEST_STRING_BYTES];
    assert_true(status_is_ok(manifest_revision(&spec, &revision)));
    digest_format(&revision, hex);
    assert_true(status_is_ok(buffer_printf(out, "# revision %s\n", hex)));

    /* The spec stands in for that of "f", so that it needs no namespace, image or secret. */
    const struct catalog_function *f = catalog_function_find(core_catalog(w->core), "f");
    struct function_spec *current = (struct function_spec *)(uintptr_t)&catalog_current(f)->spec;
    const struct function_spec saved = *current;
    struct table t = {.now = w->now};
    *current = spec;
    assert_true(status_is_ok(ask_function(w->core, &(struct query){.name = "f"}, &t, &msg)));
    *current = saved;
    for (size_t i = 0; i < t.rows[0].fields_count; i++) {
        const struct pair *p = &t.rows[0].fields[i];
        const char *quote = p->value_kind == VALUE_TEXT ? "\"" : "";
        assert_true(
            status_is_ok(buffer_printf(out, "# show %s %s%s%s\n", p->key, quote, p->value, quote)));
    }
    assert_true(status_is_ok(buffer_append(out, "", 1)));
    arena_close(&t.arena);
    arena_close(&arena);
}

static void pinned_manifests_keep_their_revisions_and_fields(void **state)
{
    glob_t files;
    assert_int_equal(glob(PINNED_DIRECTORY "/*.yaml", 0, nullptr, &files), 0);
    size_t revisions = 0, fields = 0;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        struct buffer actual = {};
        char line[512];
        pins_make(*state, files.gl_pathv[i], &actual);
        AUTO_FILE FILE *f = fopen(files.gl_pathv[i], "re");
        assert_non_null(f);
        while (fgets(line, sizeof line, f) != nullptr) {
            bool revision = strncmp(line, "# revision ", 11) == 0;
            bool field = strncmp(line, "# show ", 7) == 0;
            if ((revision || field) && strstr((const char *)actual.data, line) == nullptr) {
                fail_msg("%s pins\n%sbut gives\n%s", files.gl_pathv[i], line, actual.data);
            }
            revisions += revision;
            fields += field;
        }
        buffer_close(&actual);
    }
    assert_int_equal(revisions, files.gl_pathc);
    assert_true(fields > 200);
    globfree(&files);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(pinned_manifests_keep_their_revisions_and_fields,
                                        world_setup_led, world_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
