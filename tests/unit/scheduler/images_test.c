#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/codec.h"
#include "proto/stored_versions.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/image_quota.h"

#include <stdio.h>
#include <string.h>

struct fixture {
    struct catalog catalog;
    uint64_t index;
    struct errmsg msg;
    uint8_t lists[IMAGE_LISTS_MAX * DIGEST_BYTES];
};

static int setup(void **state)
{
    *state = mem_must(mem_zalloc(1, sizeof(struct fixture)));
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    catalog_close(&f->catalog);
    mem_free(f);
    return 0;
}

static struct status apply(struct fixture *f, struct command c)
{
    c.time_ms = 5000000 + f->index;
    f->msg.text[0] = '\0';
    return catalog_apply(&f->catalog, ++f->index, &c, &f->msg);
}

static struct image_spec image(struct fixture *f, const char *name, uint8_t version)
{
    return (struct image_spec){.name = name,
                               .digest = {{version}},
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(f->lists, DIGEST_BYTES),
                               .workdir = ""};
}

static struct status put(struct fixture *f, const char *name, uint8_t version)
{
    struct image_spec spec = image(f, name, version);
    return apply(f,
                 (struct command){.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &spec}});
}

static const char *ref(const char *name, uint8_t version)
{
    static char text[IMAGE_REF_BYTES];
    const struct digest d = {{version}};
    image_ref_format(name, &d, text);
    return text;
}

static struct status deploy(struct fixture *f, const char *name, uint8_t revision,
                            const char *image_text)
{
    struct function_spec spec = {.name = name, .image = image_text};
    return apply(f, (struct command){.type = COMMAND_DEPLOY,
                                     .command_deploy = {.spec = &spec, .revision = {{revision}}}});
}

static struct status delete(struct fixture *f, const char *name)
{
    return apply(
        f, (struct command){.type = COMMAND_IMAGE_DELETE, .command_image_delete = {.name = name}});
}

static struct status collect(struct fixture *f, uint64_t grace_ms)
{
    return apply(
        f, (struct command){.type = COMMAND_IMAGE_GC, .command_image_gc = {.grace_ms = grace_ms}});
}

static const struct catalog_image *resolve(struct fixture *f, const char *text)
{
    const struct catalog_image *i = nullptr;
    struct status s = images_resolve(&f->catalog.images, text, &i, &f->msg);
    return status_is_ok(s) ? i : nullptr;
}

static void a_name_means_what_was_put_last(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f, "a", 1).code, STATUS_OK);
    assert_int_equal(put(f, "a", 2).code, STATUS_OK);
    assert_string_equal(resolve(f, "a")->ref, ref("a", 2));
    assert_int_equal(put(f, "a", 1).code, STATUS_OK);
    assert_string_equal(resolve(f, "a")->ref, ref("a", 1));
    assert_string_equal(resolve(f, ref("a", 2))->ref, ref("a", 2));
    assert_int_equal(HASH_COUNT(f->catalog.images.images), 2);
    assert_null(resolve(f, "b"));
    assert_null(resolve(f, ref("a", 3)));
}

static void what_is_no_image_is_refused(void **state)
{
    struct fixture *f = *state;
    struct image_spec s = image(f, "default", 1);
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_INVALID);
    s = image(f, "a", 1);
    s.bytes = 0;
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_LIMIT);
    s.bytes = IMAGE_FIXED_BYTES_MAX + 1;
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_LIMIT);
    s.bytes = IMAGE_FIXED_BYTES_MAX;
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_INVALID);
    s.lists.size = IMAGE_LISTS_MAX * DIGEST_BYTES;
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_OK);
    s.bytes = (uint64_t)IMAGE_LIST_CHUNKS * IMAGE_CHUNK_BYTES;
    s.lists.size = DIGEST_BYTES;
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_OK);
    s.bytes++;
    assert_int_equal(image_spec_check(&s, &f->msg).code, STATUS_INVALID);
}

static void a_deploy_needs_its_image(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(deploy(f, "f", 1, ref("a", 1)).code, STATUS_NOT_FOUND);
    assert_null(catalog_function_find(&f->catalog, "f"));
    assert_int_equal(put(f, "a", 1).code, STATUS_OK);
    assert_int_equal(deploy(f, "f", 1, ref("a", 1)).code, STATUS_OK);
}

static void a_current_revision_keeps_its_image_and_an_older_one_does_not(void **state)
{
    struct fixture *f = *state;
    status_ignore(put(f, "a", 1));
    status_ignore(put(f, "b", 2));
    status_ignore(deploy(f, "f", 1, ref("a", 1)));
    assert_int_equal(delete(f, "a").code, STATUS_CONFLICT);
    assert_non_null(strstr(f->msg.text, "function f uses image a@sha256:01"));
    assert_int_equal(deploy(f, "f", 2, ref("b", 2)).code, STATUS_OK);
    assert_int_equal(delete(f, "a").code, STATUS_OK);
    assert_null(resolve(f, "a"));
    struct command back = {.type = COMMAND_FUNCTION_ROLLBACK,
                           .command_function_rollback = {.name = "f", .revision = {{1}}}};
    assert_int_equal(apply(f, back).code, STATUS_NOT_FOUND);
    assert_int_equal(delete(f, "a").code, STATUS_NOT_FOUND);
}

static void gc_forgets_superseded_versions_that_no_revision_uses(void **state)
{
    struct fixture *f = *state;
    for (uint8_t v = 1; v <= 3; v++) {
        status_ignore(put(f, "a", v));
    }
    status_ignore(deploy(f, "f", 1, ref("a", 1)));
    status_ignore(deploy(f, "f", 2, ""));
    assert_int_equal(collect(f, 1000).code, STATUS_OK);
    assert_non_null(resolve(f, ref("a", 1))); /* history may go back to it */
    assert_null(resolve(f, ref("a", 2)));
    assert_non_null(resolve(f, ref("a", 3))); /* the newest */
    assert_int_equal(f->catalog.images.collect_index, f->index);
    assert_true(f->catalog.images.collect_before_ms == f->catalog.time_ms - 1000);
}

static void there_is_a_limit_of_versions(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < CATALOG_IMAGES_MAX; i++) {
        struct image_spec s = image(f, "a", 0);
        s.digest.v[1] = (uint8_t)i;
        s.digest.v[2] = (uint8_t)(i >> 8);
        s.digest.v[3] = 1;
        struct command c = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &s}};
        assert_int_equal(apply(f, c).code, STATUS_OK);
    }
    uint64_t before = f->index;
    assert_int_equal(put(f, "b", 1).code, STATUS_LIMIT);
    assert_true(f->index == before + 1);
    assert_int_equal(HASH_COUNT(f->catalog.images.images), CATALOG_IMAGES_MAX);
}

static void a_snapshot_keeps_images_and_their_order(void **state)
{
    struct fixture *f = *state;
    struct arena a = {};
    struct state exported, decoded;
    struct buffer frame = {};
    struct catalog other = {};
    status_ignore(put(f, "a", 1));
    status_ignore(put(f, "a", 2));
    status_ignore(put(f, "a", 1));
    status_ignore(collect(f, 7));
    assert_int_equal(catalog_export(&f->catalog, &a, &exported).code, STATUS_OK);
    assert_int_equal(state_encode(&exported, &frame).code, STATUS_OK);
    assert_int_equal(state_decode(bytes_of(frame.data, frame.size), &a, &decoded, nullptr).code,
                     STATUS_OK);
    assert_int_equal(catalog_import(&other, &decoded, nullptr).code, STATUS_OK);
    assert_true(catalog_digest(&other) == catalog_digest(&f->catalog));
    const struct catalog_image *newest;
    assert_int_equal(images_resolve(&other.images, "a", &newest, nullptr).code, STATUS_OK);
    assert_string_equal(newest->ref, ref("a", 1));
    status_ignore(put(f, "a", 2));
    assert_true(catalog_digest(&other) != catalog_digest(&f->catalog));
    catalog_close(&other);
    buffer_close(&frame);
    arena_close(&a);
}

static void names_of_images_are_read(void **)
{
    struct image_ref r;
    char text[IMAGE_REF_BYTES];
    const struct digest d = {{0xab, 1}};
    image_ref_format("py3.11", &d, text);
    assert_int_equal(image_ref_parse(text, &r, nullptr).code, STATUS_OK);
    assert_true(r.pinned);
    assert_string_equal(r.name.text, "py3.11");
    assert_int_equal(digest_compare(&r.digest, &d), 0);
    static const char *const wrong[] = {
        "",         "A",       "a@",       "a@sha256:", "a@sha256:12",
        "a@md5:00", "default", "a:latest", "a/b/c",     "@sha256:00"};
    for (size_t i = 0; i < countof(wrong); i++) {
        assert_int_not_equal(image_ref_parse(wrong[i], &r, nullptr).code, STATUS_OK);
    }
}

/* ---- Images of a namespace ---- */

static void namespaces_begin(struct fixture *f)
{
    catalog_version_put(&f->catalog, VERSION_10);
    const struct command c = {.type = COMMAND_NAMESPACE_PUT,
                              .by = "user/root",
                              .command_namespace_put = {.name = "shop", .owner = ""}};
    assert_int_equal(apply(f, c).code, STATUS_OK);
}

static struct status put_in(struct fixture *f, const char *space, const char *name, uint8_t version)
{
    struct image_spec spec = image(f, name, version);
    spec.space = space;
    return apply(f,
                 (struct command){.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &spec}});
}

static struct status deploy_layer(struct fixture *f, const char *name, uint8_t version)
{
    struct pair layer = {.key = "python", .value = ref("packages.python", version)};
    struct function_spec spec = {.name = name, .layers = &layer, .layers_count = 1};
    return apply(f, (struct command){.type = COMMAND_DEPLOY,
                                     .command_deploy = {.spec = &spec, .revision = {{version}}}});
}

static void a_function_gets_its_namespaces_image_before_the_shared_one(void **state)
{
    struct fixture *f = *state;
    const struct image_table *t = &f->catalog.images;
    const struct catalog_image *i;
    namespaces_begin(f);
    assert_int_equal(put_in(f, "shop", "a", 1).code, STATUS_OK);
    assert_int_equal(put(f, "a", 2).code, STATUS_OK);
    assert_int_equal(put_in(f, "none", "a", 3).code, STATUS_NOT_FOUND);
    assert_int_equal(images_resolve_for(t, "shop/f", "a", &i, nullptr).code, STATUS_OK);
    assert_string_equal(i->pin, ref("a", 1));
    assert_int_equal(images_resolve_for(t, "f", "a", &i, nullptr).code, STATUS_OK);
    assert_string_equal(i->pin, ref("a", 2));
    assert_int_equal(images_resolve_for(t, "f", "shop/a", &i, nullptr).code, STATUS_NOT_FOUND);
    assert_int_equal(deploy(f, "f", 1, ref("a", 1)).code, STATUS_NOT_FOUND);
    assert_int_equal(deploy(f, "f", 1, resolve(f, "shop/a")->ref).code, STATUS_NOT_FOUND);
    assert_int_equal(collect(f, 0).code, STATUS_OK);
    assert_non_null(resolve(f, "shop/a"));
}

static void a_layer_stays_while_a_kept_revision_uses_it(void **state)
{
    struct fixture *f = *state;
    struct command automatic = {.type = COMMAND_IMAGE_GC,
                                .command_image_gc = {.chunks_only = true}};
    namespaces_begin(f);
    for (unsigned version = 1; version <= CATALOG_REVISIONS_MAX + 1; version++) {
        assert_int_equal(put_in(f, "shop", "packages.python", (uint8_t)version).code, STATUS_OK);
        assert_int_equal(deploy_layer(f, "f", (uint8_t)version).code, STATUS_NOT_FOUND);
        assert_int_equal(deploy_layer(f, "shop/f", (uint8_t)version).code, STATUS_OK);
    }
    assert_int_equal(delete(f, "shop/packages.python").code, STATUS_CONFLICT);
    assert_int_equal(apply(f, automatic).code, STATUS_OK);
    assert_int_equal(HASH_COUNT(f->catalog.images.images), CATALOG_REVISIONS_MAX + 1);
    f->index += LAYER_GRACE_MS;
    assert_int_equal(apply(f, automatic).code, STATUS_OK);
    assert_int_equal(HASH_COUNT(f->catalog.images.images), CATALOG_REVISIONS_MAX);
    assert_null(images_find_pinned(&f->catalog.images, "shop/f", ref("packages.python", 1)));
}

static void the_quota_bounds_a_namespace_and_its_images_end_with_it(void **state)
{
    struct fixture *f = *state;
    const struct command quota = {
        .type = COMMAND_SETTING, .command_setting = {.key = "namespaces.images", .value = "512Ki"}};
    const struct command end = {.type = COMMAND_NAMESPACE_END,
                                .by = "user/root",
                                .command_namespace_end = {.name = "shop"}};
    namespaces_begin(f);
    assert_int_equal(apply(f, quota).code, STATUS_OK);
    assert_int_equal(put_in(f, "shop", "a", 1).code, STATUS_OK);
    assert_int_equal(put_in(f, "shop", "a", 2).code, STATUS_OK);
    assert_int_equal(put_in(f, "shop", "a", 3).code, STATUS_LIMIT);
    assert_int_equal(put_in(f, "shop", "a", 1).code, STATUS_OK);
    assert_int_equal(put_in(f, "default", "a", 3).code, STATUS_OK);
    assert_int_equal(put(f, "a", 3).code, STATUS_OK);
    assert_int_equal(apply(f, end).code, STATUS_OK);
    assert_null(resolve(f, "shop/a"));
    assert_int_equal(HASH_COUNT(f->catalog.images.images), 2);
}

static void a_namespace_at_its_count_leaves_images_to_the_others(void **state)
{
    struct fixture *f = *state;
    namespaces_begin(f);
    for (unsigned n = 0; n < OWNED_IMAGES_MAX; n++) {
        char name[16];
        (void)snprintf(name, sizeof name, "n%u", n);
        assert_int_equal(put_in(f, "shop", name, 1).code, STATUS_OK);
    }
    assert_int_equal(put_in(f, "shop", "a", 1).code, STATUS_LIMIT);
    assert_int_equal(put_in(f, "default", "a", 1).code, STATUS_OK);
    assert_int_equal(put(f, "a", 1).code, STATUS_OK);
}

static void only_layers_omit_the_fixed_form_and_only_with_stacks(void **state)
{
    struct fixture *f = *state;
    struct image_spec spec = image(f, "packages.python", 1);
    const struct command c = {.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &spec}};
    spec.space = "shop";
    spec.content_lists = spec.lists;
    spec.content_chunks = 1;
    spec.lists.size = 0;
    namespaces_begin(f);
    catalog_version_put(&f->catalog, VERSION_19);
    assert_int_equal(apply(f, c).code, STATUS_INVALID);
    catalog_version_put(&f->catalog, VERSION_20);
    assert_int_equal(apply(f, c).code, STATUS_OK);
    spec.name = "root";
    assert_int_equal(apply(f, c).code, STATUS_INVALID);
}

static struct status put_built(struct fixture *f, const char *space, uint8_t version, uint8_t key)
{
    struct image_spec spec = image(f, "packages.python", version);
    const struct digest digest = {{key}};
    spec.space = space;
    spec.build_keys = bytes_of(digest.v, key != 0 ? DIGEST_BYTES : 0);
    return apply(f,
                 (struct command){.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &spec}});
}

static int built_from(struct fixture *f, const char *name, uint8_t key)
{
    const struct catalog_image *i =
        images_find_built(&f->catalog.images, name, &(struct digest){{key}});
    return i != nullptr ? i->spec.digest.v[0] : 0;
}

static void a_key_names_the_layer_that_its_namespace_built_last(void **state)
{
    struct fixture *f = *state;
    namespaces_begin(f);
    assert_int_equal(put_built(f, "shop", 1, 7).code, STATUS_OK);
    assert_int_equal(put_built(f, "shop", 2, 7).code, STATUS_OK);
    assert_int_equal(put_built(f, "shop", 1, 0).code, STATUS_OK);
    assert_int_equal(built_from(f, "default/packages.python", 7), 0);
    assert_int_equal(put_built(f, "default", 3, 7).code, STATUS_OK);
    assert_int_equal(built_from(f, "shop/packages.python", 7), 2);
    for (unsigned key = 8; key < 8 + BUILD_KEYS_MAX; key++) {
        assert_int_equal(put_built(f, "shop", 2, (uint8_t)key).code, STATUS_OK);
    }
    assert_int_equal(built_from(f, "shop/packages.python", 8), 2);
    assert_int_equal(built_from(f, "shop/packages.python", 7), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static void a_version_takes_its_run_settings_once(void **state)
{
    struct fixture *f = *state;
    struct image_run run = {.user = "app", .user_error = "", .home = "", .uid = 65536};
    struct image_spec spec = image(f, "a", 1);
    assert_int_equal(put(f, "a", 1).code, STATUS_OK);
    spec.run = &run;
    spec.run_count = 1;
    const struct command_image_put command = {.spec = &spec};
    assert_int_equal(images_put(&f->catalog, &command, &f->msg).code, STATUS_INVALID);
    for (run.uid = 65535; run.uid > 65533; run.uid--) {
        assert_int_equal(images_put(&f->catalog, &command, &f->msg).code, STATUS_OK);
        assert_int_equal(resolve(f, "a")->spec.run->uid, 65535);
    }
}

static void a_layer_takes_run_settings_only_with_a_build_key(void **state)
{
    struct fixture *f = *state;
    struct image_run run = {.user = "app", .user_error = "", .home = "", .uid = 7};
    struct image_spec spec = image(f, LAYER_NAME_PREFIX "image", 1);
    spec.space = "default";
    spec.run = &run;
    const struct command_image_put command = {.spec = &spec};
    for (int step = 0; step < 3; step++) {
        spec.run_count = step > 0;
        spec.build_keys = bytes_of(f->lists, step == 2 ? DIGEST_BYTES : 0);
        assert_int_equal(images_put(&f->catalog, &command, &f->msg).code, STATUS_OK);
        assert_int_equal(f->catalog.images.images->spec.run_count, step == 2);
    }
    assert_int_equal(images_layer_check(&f->catalog.images, &spec, &f->msg).code, STATUS_OK);
    run.uid = 0;
    assert_int_equal(images_layer_check(&f->catalog.images, &spec, &f->msg).code, STATUS_EXISTS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_name_means_what_was_put_last),
        TEST(a_version_takes_its_run_settings_once),
        TEST(a_layer_takes_run_settings_only_with_a_build_key),
        TEST(what_is_no_image_is_refused),
        TEST(a_deploy_needs_its_image),
        TEST(a_current_revision_keeps_its_image_and_an_older_one_does_not),
        TEST(gc_forgets_superseded_versions_that_no_revision_uses),
        TEST(only_layers_omit_the_fixed_form_and_only_with_stacks),
        TEST(there_is_a_limit_of_versions),
        TEST(a_snapshot_keeps_images_and_their_order),
        TEST(names_of_images_are_read),
        TEST(a_function_gets_its_namespaces_image_before_the_shared_one),
        TEST(a_key_names_the_layer_that_its_namespace_built_last),
        TEST(a_layer_stays_while_a_kept_revision_uses_it),
        TEST(the_quota_bounds_a_namespace_and_its_images_end_with_it),
        TEST(a_namespace_at_its_count_leaves_images_to_the_others),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
