#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/image_store_internal.h"
#include "agent/instance/stack_place.h"
#include "proto/builders.h"
#include "proto/hold_mounts.h"

#include <stdio.h>
#include <string.h>

#define ZEROS "00000000000000000000000000000000000000000000000000000000000000"

static struct text below = {"base@sha256:01" ZEROS};
static struct image_spec images[] = {{.digest = {{1}}},
                                     {.digest = {{2}}, .below = &below, .below_count = 1}};

/* Returns the error, or the beginnings of the sources, with the targets. */
static const char *placed(struct hold_mount *mounts, size_t count)
{
    static const struct image_store store = {.folder = ""};
    static const struct cell_mount cache = {.source = "/v", .volume = CELL_VOLUME};
    static struct errmsg out;
    struct function_spec f = {.builder = BUILDER_STEP};
    const struct start s = {.spec = &f,
                            .image_below = images,
                            .image_below_count = 2,
                            .mounts = mounts,
                            .mounts_count = count,
                            .mount_images = images,
                            .mount_images_count = 2};
    struct instance_place p = {
        .root = "/top", .resolv = "/dns", .volumes = &cache, .volumes_count = 1};
    struct arena arena = {};
    if (status_is_ok(stack_place_fill(&store, &s, &arena, &p, &out))) {
        assert_true(p.volumes_count == 0 && p.resolv == nullptr && p.root_layers_count == 2);
        (void)snprintf(out.text, sizeof out.text, "%.4s %.4s %.4s", p.root_layers[0].source,
                       p.root_layers[1].source, p.root);
        for (size_t i = 0; i < p.step_mounts_count; i++) {
            const size_t used = strlen(out.text);
            (void)snprintf(out.text + used, sizeof out.text - used, " %.4s>%.20s",
                           p.step_mounts[i].source, p.step_mounts[i].target);
        }
    }
    arena_close(&arena);
    return out.text;
}

static void layers_come_from_the_top_and_parents_first(void **)
{
    struct hold_mount mounts[] = {
        {.kind = HOLD_MOUNT_CACHE, .source = "c", .target = "/src/out"},
        {.kind = HOLD_MOUNT_IMAGE,
         .image = "step@sha256:02" ZEROS,
         .source = "/a",
         .target = "/src"},
        {.kind = HOLD_MOUNT_ETC},
    };
    assert_string_equal(placed(mounts, 3),
                        "/top /020 /010 >/etc/hosts >/etc/hostname /dns>/etc/resolv.conf "
                        "/020> /010> /a>/src /v/c>/src/out");
}

static void a_bad_mount_is_named(void **)
{
    static struct {
        struct hold_mount mount;
        const char *error;
    } rows[] = {
        {{.kind = HOLD_MOUNT_KINDS, .target = "/a"}, "mount /a: its type is unknown"},
        {{.target = "a"}, "not an absolute path"},
        {{.target = "/"}, "its target cannot be /"},
        {{.target = "/proc/1"}, "its target cannot be /"},
        {{.target = "/a", .uid = 65536}, "at most 65535"},
        {{.target = "/a", .image = "other@sha256:03" ZEROS}, "does not have its image"},
        {{.kind = HOLD_MOUNT_CACHE, .source = "..", .target = "/a"}, "not a name"},
        {{.kind = HOLD_MOUNT_CACHE, .source = "a/b", .target = "/a"}, "not a name"},
        {{.kind = HOLD_MOUNT_SECRET, .source = "key", .target = "KEY"}, "does not have its secret"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_non_null(strstr(placed(&rows[i].mount, 1), rows[i].error));
    }
    struct hold_mount many[HOLD_MOUNTS_MAX + 1];
    for (size_t i = 0; i <= HOLD_MOUNTS_MAX; i++) {
        many[i] = (struct hold_mount){.kind = HOLD_MOUNT_TMPFS, .source = "", .target = "/a"};
    }
    assert_memory_equal(placed(many, HOLD_MOUNTS_MAX), "/top", 4);
    assert_string_equal(placed(many, HOLD_MOUNTS_MAX + 1), "a step has more than 32 mounts");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(layers_come_from_the_top_and_parents_first),
        cmocka_unit_test(a_bad_mount_is_named),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
