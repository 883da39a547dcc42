/* How a command's version is found, by the table of since_rows.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/need.h"

static void needs(const struct command *c, uint32_t version, const char *what)
{
    struct need n = command_need(c);
    assert_int_equal(n.version, version);
    assert_string_equal(n.what, what);
}

static void a_spawn_needs(struct command_spawn spawn, uint32_t version, const char *what)
{
    needs(&(struct command){.type = COMMAND_SPAWN, .command_spawn = spawn}, version, what);
}

static void a_deploy_needs(struct function_spec spec, uint32_t version, const char *what)
{
    needs(&(struct command){.type = COMMAND_DEPLOY, .command_deploy = {.spec = &spec}}, version,
          what);
}

static void a_later_field_that_is_set_needs_its_version(void **)
{
    a_spawn_needs((struct command_spawn){.invocation = {1, 0}}, 2, "an id");
    a_spawn_needs((struct command_spawn){.payload = bytes_of("x", 1)}, 2, "a payload");
    a_spawn_needs((struct command_spawn){.payload_ref = {{[31] = 1}}}, 2, "a digest");
    a_spawn_needs((struct command_spawn){.ttl_ms = UINT64_C(1) << 40}, 2, "a ttl");
    needs(&(struct command){.type = COMMAND_FINISH, .command_finish = {.crashed = true}}, 2,
          "a crash");
}

static void a_later_field_at_its_default_needs_nothing(void **)
{
    a_spawn_needs(
        (struct command_spawn){.function = "f", .payload = bytes_of("", 0), .priority = 9}, 1, "");
    struct text none[1] = {};
    a_deploy_needs((struct function_spec){.gpu_model = "", .egress = none, .gpu_count = 1}, 1, "");
    a_deploy_needs((struct function_spec){.gpu_model = nullptr}, 1, "");
}

static void it_is_found_wherever_it_is_nested(void **)
{
    struct schedule_spec schedules[] = {{.name = "a"}, {.name = "b", .catch_up = 1}};
    struct text hosts[] = {{.text = ""}};
    a_deploy_needs((struct function_spec){.gpu_model = "L4"}, 2, "gpu.model");
    a_deploy_needs((struct function_spec){.egress = hosts, .egress_count = 1}, 2, "network.egress");
    a_deploy_needs((struct function_spec){.schedules = schedules, .schedules_count = 1}, 1, "");
    a_deploy_needs((struct function_spec){.schedules = schedules, .schedules_count = 2}, 2,
                   "catch_up");
    struct function_spec spec = {.schedules = schedules, .schedules_count = 2};
    struct state_revision revision = {.spec = &spec};
    struct state_function function = {.revisions = &revision, .revisions_count = 1};
    const struct state s = {.functions = &function, .functions_count = 1};
    assert_int_equal(state_need(&s).version, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_later_field_that_is_set_needs_its_version),
        cmocka_unit_test(a_later_field_at_its_default_needs_nothing),
        cmocka_unit_test(it_is_found_wherever_it_is_nested),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
