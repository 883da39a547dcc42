/* The division of models among layers, and their lock file. */
#include "cli/packages/model_lock.h"
#include "cli/packages/weight_split.h"
#include "common/function/image_ref.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>

constexpr uint64_t GIB = UINT64_C(1) << 30;
#define COMMIT "  commit 0123456789012345678901234567890123456789\n"
#define SHA256 "abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789"
#define OLD_SECTION "a/b *.bin\n" COMMIT "  file x y\n  file z\n"

enum { SHARDS_MAX = 1000, MODELS = 12 };

/* A configuration file, and then the shards. */
static struct weight_model model_of(struct weight_file *files, size_t shards, uint64_t bytes)
{
    files[0].bytes = 1000;
    for (size_t i = 1; i <= shards; i++) {
        files[i].bytes = bytes;
    }
    return (struct weight_model){.files = files, .count = shards + 1};
}

static uint64_t largest_layer(const struct weight_model *m)
{
    uint64_t bytes[SHARDS_MAX] = {}, largest = 0;
    for (const struct weight_file *f = m->files; f < m->files + m->count; f++) {
        assert_true(f->layer < m->layers);
        bytes[f->layer] += f->bytes;
        largest = bytes[f->layer] > largest ? bytes[f->layer] : largest;
    }
    return largest;
}

static void a_model_is_split_only_above_the_size_of_a_layer(void **)
{
    struct weight_file files[3];
    struct weight_model m = model_of(files, 2, 8 * GIB - 500);
    weight_split(&m, 1, MODELS, WEIGHT_LAYER_BYTES);
    assert_int_equal(m.layers, 1);
    files[0].bytes++;
    weight_split(&m, 1, MODELS, WEIGHT_LAYER_BYTES);
    assert_int_equal(m.layers, 2);
    assert_true(files[0].layer == 0 && files[1].layer == 1 && files[2].layer == 1);
}

static void a_larger_file_has_a_layer_of_its_own(void **)
{
    struct weight_file files[4];
    struct weight_model m = model_of(files, 3, GIB);
    files[2].bytes = 40 * GIB;
    weight_split(&m, 1, MODELS, WEIGHT_LAYER_BYTES);
    for (size_t i = 0; i < m.count; i++) {
        assert_int_equal(files[i].layer, i);
    }
    m = (struct weight_model){.files = &files[2], .count = 1};
    weight_split(&m, 1, MODELS, WEIGHT_LAYER_BYTES);
    assert_true(m.layers == 1 && files[2].layer == 0);
}

static void layers_grow_until_the_model_fits(void **)
{
    struct weight_file files[SHARDS_MAX];
    struct weight_model m = model_of(files, 163, 4 * GIB); /* 700 GB */
    weight_split(&m, 1, MODELS, WEIGHT_LAYER_BYTES);
    assert_int_equal(m.layers, MODELS);
    assert_int_equal(largest_layer(&m), 64 * GIB);

    m = model_of(files, SHARDS_MAX - 1, 4 * GIB);
    weight_split(&m, 1, MODELS, WEIGHT_LAYER_BYTES);
    assert_true(m.layers > MODELS && largest_layer(&m) < IMAGE_BYTES_MAX);
}

static void small_models_leave_layers_for_a_large_model(void **)
{
    struct weight_file small[2], large[21];
    struct weight_model all[MODELS + 1];
    for (size_t i = 0; i < MODELS; i++) {
        all[i] = model_of(small, 1, GIB);
    }
    all[MODELS] = model_of(large, 20, 4 * GIB);
    weight_split(all, MODELS + 1, MODELS, WEIGHT_LAYER_BYTES);
    assert_int_equal(largest_layer(&all[MODELS]), WEIGHT_LAYER_BYTES);
}

static void the_smallest_parts_are_merged(void **)
{
    static const char *const names[] = {"a", "b", "c", "d"};
    static const uint64_t sizes[] = {9, 1, 8, 2};
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    for (size_t i = 0; i < 4; i++) {
        build_part_add(&b, names[i], names[i], names[i])->bytes = sizes[i];
    }
    weight_parts_merge(&b, 4);
    assert_int_equal(b.parts_count, 4);
    weight_parts_merge(&b, 3);
    assert_int_equal(b.parts_count, 3);
    assert_string_equal(b.parts[0].identity, "a");
    assert_string_equal(b.parts[1].identity, "b\nd");
    assert_string_equal(b.parts[1].recipe, "bd");
    assert_int_equal(b.parts[1].bytes, 3);
    assert_string_equal(b.parts[2].identity, "c");
    arena_close(&p.arena);
}

static void a_lock_is_read_with_and_without_sizes(void **)
{
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    struct model_section s;
    assert_true(model_lock_find(&b, OLD_SECTION "c/d\n", "a/b *.bin", &s));
    assert_string_equal(s.text, OLD_SECTION);
    assert_true(!s.has_sizes && s.count == 2 && s.files[0].sha256 == nullptr);
    assert_false(model_lock_find(&b, OLD_SECTION, "a/b", &s));

    const char *lock = OLD_SECTION "  content 7 " SHA256 " x y\n  content 0 - z";
    assert_true(model_lock_find(&b, lock, "a/b *.bin", &s));
    assert_string_equal(s.text, build_text(&b, "%s\n", lock));
    assert_true(s.has_sizes && s.files[0].bytes == 7 && s.files[1].sha256 == nullptr);
    assert_string_equal(s.files[0].sha256, SHA256);
    arena_close(&p.arena);
}

static void sizes_must_match_the_files(void **)
{
    static const char *const rests[] = {"",
                                        "  content 1 - other\n",
                                        "  content 1 - z\n  content 1 - z\n",
                                        "  content -1 - z\n",
                                        "  content 10000000000000 - z\n",
                                        "  content 1 ../x z\n",
                                        "  content 1\n"};
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    struct model_section s;
    for (size_t i = 0; i < countof(rests); i++) {
        const char *lock = build_text(&b, OLD_SECTION "  content 1 - x y\n%s", rests[i]);
        assert_false(model_lock_find(&b, lock, "a/b *.bin", &s));
    }
    arena_close(&p.arena);
}

static void a_merge_conflict_keeps_the_commit_but_no_partial_list(void **)
{
    static const char *const markers[] = {"<<<<<<< HEAD", "||||||| base", "=======", ">>>>>>> b"};
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    struct model_section s;
    for (size_t i = 0; i < countof(markers); i++) {
        const char *lock = build_text(&b, OLD_SECTION "%s\n  file zz\n", markers[i]);
        assert_false(model_lock_find(&b, lock, "a/b *.bin", &s));
        assert_string_equal(model_lock_commit(&b, lock, "a/b"),
                            "0123456789012345678901234567890123456789");
        assert_null(model_lock_commit(&b, lock, "a/b@v2"));
        lock = build_text(&b, OLD_SECTION "  content 1 - x y\n  content 1 - z\n%s\n", markers[i]);
        assert_true(model_lock_find(&b, lock, "a/b *.bin", &s));
    }
    arena_close(&p.arena);
}

static void a_commit_has_the_digits_of_sha1_or_of_sha256(void **)
{
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    struct model_section s;
    for (int digits = 39; digits <= 65; digits++) {
        const char *lock = build_text(&b, "a/b\n  commit %.*s\n  file z\n", digits, SHA256 SHA256);
        assert_int_equal(model_lock_find(&b, lock, "a/b", &s), digits == 40 || digits == 64);
    }
    arena_close(&p.arena);
}

static void a_section_is_complete_with_a_digest_for_each_file(void **)
{
    static const char *const contents[] = {"", "  content 1 " SHA256 " x y\n  content 1 - z\n",
                                           "  content 1 " SHA256 " x y\n  content 1 " SHA256
                                           " z\n"};
    struct project p = {.arena = {}};
    struct build b = {.project = &p};
    struct model_section s;
    for (size_t i = 0; i < countof(contents); i++) {
        const char *lock = build_text(&b, OLD_SECTION "%sc/d\n", contents[i]);
        assert_true(model_lock_find(&b, lock, "a/b *.bin", &s));
        assert_int_equal(model_lock_is_complete(&s), i == 2);
        assert_string_equal(model_lock_contents(&b, lock, "a/b"), contents[i]);
    }
    arena_close(&p.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_model_is_split_only_above_the_size_of_a_layer),
        cmocka_unit_test(a_larger_file_has_a_layer_of_its_own),
        cmocka_unit_test(layers_grow_until_the_model_fits),
        cmocka_unit_test(small_models_leave_layers_for_a_large_model),
        cmocka_unit_test(the_smallest_parts_are_merged),
        cmocka_unit_test(a_lock_is_read_with_and_without_sizes),
        cmocka_unit_test(sizes_must_match_the_files),
        cmocka_unit_test(a_commit_has_the_digits_of_sha1_or_of_sha256),
        cmocka_unit_test(a_section_is_complete_with_a_digest_for_each_file),
        cmocka_unit_test(a_merge_conflict_keeps_the_commit_but_no_partial_list),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
