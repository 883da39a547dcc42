/* A manifest with `functions`. tests/integration/bad_input has its errors. */
#include "common/manifest/load.h"
#include "common/manifest/revision.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

static const char several[] = "runtime: python\n"
                              "handler: main.py:handle\n"
                              "resources: {memory: 1Gi, cpu: 2}\n"
                              "env: {A: top, B: top}\n"
                              "calls: [x, y]\n"
                              "functions:\n"
                              "  plain: {}\n"
                              "  shop/own:\n"
                              "    resources: {cpu: 1}\n"
                              "    env: {B: own, A: ~}\n"
                              "    calls: [z]\n"
                              "  program: {command: [./run]}\n"
                              "  batched: {batch: {max: 8}, calls: ~}\n";

static struct arena arena;

static struct status parse(const char *text, struct manifest_functions *m, struct errmsg *msg)
{
    return manifest_parse_all("skep.yaml", bytes_of(text, strlen(text)), &arena, m, msg);
}

static struct manifest_functions parsed(const char *text)
{
    struct manifest_functions m = {};
    struct errmsg msg = {""};
    if (!status_is_ok(parse(text, &m, &msg))) {
        fail_msg("%s", msg.text);
    }
    return m;
}

static void expect_same(const struct function_spec *spec, const char *alone)
{
    struct digest x, y;
    assert_true(status_is_ok(manifest_revision(spec, &x)));
    assert_true(status_is_ok(manifest_revision(parsed(alone).specs, &y)));
    assert_memory_equal(&x, &y, sizeof x);
}

static void each_function_equals_its_manifest_written_out(void **)
{
    const struct manifest_functions m = parsed(several);
    assert_true(m.several);
    assert_int_equal(m.count, 4);
    expect_same(&m.specs[0], "{name: plain, runtime: python, handler: 'main.py:handle', "
                             "resources: {memory: 1Gi, cpu: 2}, env: {A: top, B: top}, "
                             "calls: [x, y]}");
    expect_same(&m.specs[1], "{name: shop/own, runtime: python, handler: 'main.py:handle', "
                             "resources: {memory: 1Gi, cpu: 1}, env: {B: own}, calls: [z]}");
    expect_same(&m.specs[2], "{name: program, command: [./run], resources: {memory: 1Gi, cpu: 2}, "
                             "env: {A: top, B: top}, calls: [x, y]}");
    expect_same(&m.specs[3], "{name: batched, runtime: python, handler: 'main.py:handle', "
                             "resources: {memory: 1Gi, cpu: 2}, env: {A: top, B: top}, "
                             "batch: {max: 8, wait: 0ms}, scaling: {concurrency: 15}}");
}

static void another_runtime_inherits_no_key_of_the_first(void **)
{
    const struct manifest_functions m =
        parsed("{runtime: python, arguments: named, timeout: 5s, "
               "functions: {native: {runtime: c, handler: ./run}}}");
    expect_same(&m.specs[0], "{name: native, runtime: c, handler: ./run, timeout: 5s}");
}

static void the_number_of_functions_is_bounded(void **)
{
    struct buffer text = {};
    struct manifest_functions m;
    struct errmsg msg = {""};
    assert_true(status_is_ok(buffer_printf(&text, "command: [x]\nfunctions:\n")));
    for (unsigned n = 1; n <= MANIFEST_FUNCTIONS_MAX + 1; n++) {
        assert_true(status_is_ok(buffer_printf(&text, "  f%u: {}\n", n)));
        const struct bytes all = bytes_of(text.data, text.size);
        assert_int_equal(status_is_ok(manifest_parse_all("f", all, &arena, &m, &msg)),
                         n <= MANIFEST_FUNCTIONS_MAX);
        arena_close(&arena);
    }
    assert_string_equal(msg.text, "f:2: functions: has 65 entries; at most 64 are allowed");
    buffer_close(&text);
}

static void out_of_memory_anywhere_is_reported(void **)
{
    for (unsigned delay = 0, delivered = 1; delivered > 0; delay++) {
        struct manifest_functions m;
        struct errmsg msg = {""};
        mem_fault(delay, 1);
        const struct status s = parse(several, &m, &msg);
        delivered = mem_fault_clear();
        arena_close(&arena);
        assert_int_equal(s.code, delivered > 0 ? STATUS_NOMEM : STATUS_OK);
        assert_true(delay < 1000);
    }
}

static int teardown(void **)
{
    arena_close(&arena);
    return 0;
}

int main(void)
{
#define TEST(name) cmocka_unit_test_teardown(name, teardown)
    const struct CMUnitTest tests[] = {
        TEST(each_function_equals_its_manifest_written_out),
        TEST(another_runtime_inherits_no_key_of_the_first),
        TEST(the_number_of_functions_is_bounded),
        TEST(out_of_memory_anywhere_is_reported),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
