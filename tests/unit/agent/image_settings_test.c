#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/instance/image_settings.h"
#include "common/manifest/sizes.h"

#include <stdio.h>
#include <string.h>

static struct function_spec function;
static struct image_run run;
static struct start start;
static struct instance_place place;
static struct cell_spec cell;
static char variables[256]; /* without PATH */

static void entry_point_init(void)
{
    static struct text port = {"80/tcp"};
    function =
        (struct function_spec){.runtime = "server", .image = "i", .sizes_omitted = SIZE_ROOT};
    run = (struct image_run){.user = "app",
                             .user_error = "",
                             .uid = 7,
                             .gid = 8,
                             .home = "/home/app",
                             .ports = &port,
                             .ports_count = 1,
                             .stop_signal = 3,
                             .has_app = true};
    start = (struct start){.spec = &function,
                           .image_run = &run,
                           .image_run_count = 1,
                           .image_workdir = "/../srv//./a/../b/"};
    place = (struct instance_place){.writable_root = true};
}

static void apply(void)
{
    static struct cell_mount mounts[3];
    struct image_variables v;
    mounts[0] = mounts[2] = (struct cell_mount){.target = "/app"};
    mounts[1] = (struct cell_mount){.target = "/opt/skep"};
    cell = (struct cell_spec){.mounts = mounts,
                              .mounts_count = 2,
                              .layers = mounts + 2,
                              .layers_count = 1,
                              .workdir = "/app"};
    assert_true(status_is_ok(image_settings_apply(&start, &place, &cell, nullptr)));
    image_settings_variables(&start, &place, &v);
    variables[0] = '\0';
    for (const struct pair *p = v.pairs; p < v.pairs + v.count; p++) {
        const size_t used = strlen(variables);
        if (strcmp(p->key, "PATH") != 0) {
            (void)snprintf(variables + used, sizeof variables - used, "%s=%s ", p->key, p->value);
        }
    }
}

static void an_entry_point_gets_every_setting(void **)
{
    entry_point_init();
    apply();
    assert_true(cell.user == 7 && cell.group == 8 && cell.mounts_count == 1 &&
                cell.layers_count == 0);
    assert_string_equal(cell.mounts[0].target, "/opt/skep");
    assert_string_equal(cell.workdir, "/srv/b");
    assert_string_equal(variables, "HOME=/home/app SKEP_EXPOSED_PORT=80 SKEP_STOP_SIGNAL=3 ");
}

static void a_read_only_root_keeps_its_user_and_home(void **)
{
    entry_point_init();
    place.writable_root = false;
    apply();
    assert_true(cell.user == 0 && cell.mounts_count == 1);
    assert_string_equal(variables, "SKEP_EXPOSED_PORT=80 SKEP_STOP_SIGNAL=3 ");
}

static void a_stored_revision_gets_no_setting(void **)
{
    entry_point_init();
    function.sizes_omitted = 0;
    place.writable_root = false;
    apply();
    assert_int_equal(cell.mounts_count, 2);
    assert_string_equal(cell.workdir, "/app");
    assert_string_equal(variables, "");
}

static void an_earlier_import_keeps_user_1000_by_default(void **)
{
    entry_point_init();
    start.image_run_count = 0;
    apply();
    assert_true(cell.user == 1000 && cell.group == 1000 && cell.mounts_count == 2);
    assert_string_equal(variables, "");
    function.root = "writable";
    apply();
    assert_int_equal(cell.user, 0);
}

static void code_is_mounted_for_a_handler_and_over_an_empty_app(void **)
{
    entry_point_init();
    run.has_app = false;
    apply();
    assert_int_equal(cell.mounts_count, 2);
    function.sizes_omitted |= SIZE_CODE;
    apply();
    assert_int_equal(cell.mounts_count, 1);
    run.has_app = true;
    function.runtime = "python";
    apply();
    assert_true(cell.user == 7 && cell.mounts_count == 2);
    assert_string_equal(variables, "HOME=/home/app ");
}

static void variables_override_the_home_and_the_exposed_port(void **)
{
    static struct text env[] = {{"HOME=/data"}, {"PORT=9"}};
    static struct pair port = {.key = "PORT", .value = "9"};
    entry_point_init();
    start.image_env = env;
    function.env = &port;
    for (function.env_count = 0; function.env_count < 2; function.env_count++) {
        start.image_env_count = 2 - function.env_count;
        apply();
        assert_string_equal(variables, "HOME=/data SKEP_STOP_SIGNAL=3 ");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_entry_point_gets_every_setting),
        cmocka_unit_test(a_read_only_root_keeps_its_user_and_home),
        cmocka_unit_test(a_stored_revision_gets_no_setting),
        cmocka_unit_test(an_earlier_import_keeps_user_1000_by_default),
        cmocka_unit_test(code_is_mounted_for_a_handler_and_over_an_empty_app),
        cmocka_unit_test(variables_override_the_home_and_the_exposed_port),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
