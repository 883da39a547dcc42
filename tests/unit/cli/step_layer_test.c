#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/build/step_layer.h"
#include "common/manifest/step_needs.h"
#include "proto/builders.h"

#include <stdio.h>

static void each_input_changes_the_key(void **)
{
    static const char *const words[] = {"a", "b", "ab"};
    static const struct step steps[] = {{.kind = STEP_RUN},
                                        {.kind = STEP_COPY},
                                        {.user = "a"},
                                        {.workdir = "a"},
                                        {.target = "a"},
                                        {.arg = {words, 2}},
                                        {.arg = {words + 2, 1}},
                                        {.env = {words, 2}},
                                        {.offline = true},
                                        {.source.paths = {words, 2}},
                                        {.source.excludes = {words, 2}},
                                        {.source.single = true},
                                        {.has_mode = true},
                                        {.has_mode = true, .mode = 1}};
    static struct pair packages = {.key = "python", .value = "a"};
    static const struct step_layer layers[] = {{.parent = "a"},
                                               {.files.digest = {{1}}},
                                               {.mounts_count = 1},
                                               {.mounts = {{.image = "a"}}, .mounts_count = 1},
                                               {.mounts = {{.source = "a"}}, .mounts_count = 1},
                                               {.mounts = {{.target = "a"}}, .mounts_count = 1},
                                               {.needs.gpu_count = 1},
                                               {.needs = {.layers = &packages, .layers_count = 1}}};
    struct digest keys[countof(steps) + countof(layers)];
    for (size_t i = 0; i < countof(keys); i++) {
        struct step_layer l = i < countof(layers) ? layers[i] : (struct step_layer){};
        l.steps = i < countof(layers) ? steps : &steps[i - countof(layers)];
        l.count = 1;
        keys[i] = step_layer_key(&l);
        for (size_t k = 0; k < i; k++) {
            assert_memory_not_equal(&keys[k], &keys[i], sizeof keys[i]);
        }
    }
}

static void the_line_the_sizes_and_the_configuration_repeat_no_step(void **)
{
    struct image_spec configs[] = {{.workdir = "/a"}, {.workdir = "/b"}};
    const struct step steps[] = {{.where = "Dockerfile:2"}, {.where = "Dockerfile:3", .user = ""}};
    for (size_t count = 0; count <= 1; count++) {
        const struct step_layer x = {steps, count, .config = configs};
        const struct step_layer y = {steps + 1, count, .config = configs + 1,
                                     .needs.disk_bytes = 1};
        const struct digest keys[] = {step_layer_key(&x), step_layer_key(&y)};
        assert_int_equal(digest_compare(keys, keys + 1) == 0, count);
    }
}

static void a_directory_joins_the_next_step_unless_that_has_mounts(void **)
{
    const struct step steps[] = {{.kind = STEP_COPY},
                                 {.kind = STEP_DIRECTORY},
                                 {.kind = STEP_RUN},
                                 {.kind = STEP_DIRECTORY},
                                 {.kind = STEP_RUN, .mounts_count = 1}};
    assert_int_equal(step_layer_span(steps, 5), 1);
    assert_int_equal(step_layer_span(steps + 1, 4), 2);
    assert_int_equal(step_layer_span(steps + 1, 1), 1);
    assert_int_equal(step_layer_span(steps + 3, 2), 1);
}

static void other_needs_get_another_builder(void **)
{
    struct function_spec needs = {.builds_for = "shop/cart"};
    struct name plain, with_gpu;
    assert_int_equal(step_needs_name(&needs, &plain, nullptr).code, STATUS_OK);
    needs.gpu_count = 1;
    assert_int_equal(step_needs_name(&needs, &with_gpu, nullptr).code, STATUS_OK);
    assert_string_not_equal(plain.text, with_gpu.text);
    assert_int_equal(builder_named(plain.text), BUILDER_STEP);
    assert_memory_equal(plain.text, "shop/", 5);
    struct errmsg msg;
    needs.builds_for = "a0123456789012345678901234567890123456789/f";
    assert_int_equal(step_needs_name(&needs, &plain, &msg).code, STATUS_LIMIT);
    assert_non_null(strstr(msg.text, "at most 40 bytes"));
    needs.builds_for++;
    assert_int_equal(step_needs_name(&needs, &plain, nullptr).code, STATUS_OK);
    needs.builds_for = "";
    assert_int_equal(step_needs_name(&needs, &plain, nullptr).code, STATUS_INVALID);
}

static void a_cache_belongs_to_one_function(void **)
{
    char cache[2 * NAME_BYTES_MAX];
    const struct name shared = step_needs_cache("shop/skep.build", "shop/cart");
    const struct name own = step_needs_cache("shop/cart", "shop/cart");
    (void)snprintf(cache, sizeof cache, "shop/%s", shared.text);
    assert_true(step_needs_cache_is_of(cache, "shop/cart"));
    assert_false(step_needs_cache_is_of(cache, "shop/bill"));
    assert_false(step_needs_cache_is_of(cache, "cart"));
    assert_string_not_equal(shared.text, own.text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_input_changes_the_key),
        cmocka_unit_test(the_line_the_sizes_and_the_configuration_repeat_no_step),
        cmocka_unit_test(a_directory_joins_the_next_step_unless_that_has_mounts),
        cmocka_unit_test(other_needs_get_another_builder),
        cmocka_unit_test(a_cache_belongs_to_one_function),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
