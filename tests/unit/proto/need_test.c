/* What the real table says, and that the codec holds to it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/codec.h"
#include "proto/need.h"
#include "proto/version.h"
#include "tests/unit/proto/values.h"

#include <string.h>

static void all_that_version_1_had_needs_version_1(void **state)
{
    (void)state;
    struct arena a = {0};
    for (int type = COMMAND_DEPLOY; type <= COMMAND_IMAGE_GC; type++) {
        struct command c = value_command_first(&a, (enum command_type)type);
        assert_int_equal(command_need(&c).version, 1);
    }
    struct state s = value_state_first(&a);
    assert_int_equal(state_need(&s).version, 1);
    struct state_job j = value_state_job_first(&a);
    assert_int_equal(state_job_need(&j).version, 1);
    struct function_spec f = value_spec_first(&a);
    assert_int_equal(function_spec_need(&f).version, 1);
    f.stop_grace_ms = 1;
    assert_int_equal(function_spec_need(&f).version, 3);
    assert_string_equal(function_spec_need(&f).what, "stop_grace");
    arena_close(&a);
}

static void a_new_cluster_version_needs_itself(void **state)
{
    (void)state;
    struct command c = {.type = COMMAND_CLUSTER_VERSION, .command_cluster_version = {.version = 1}};
    assert_int_equal(command_need(&c).version, 2);
    c.command_cluster_version.version = 9;
    assert_int_equal(command_need(&c).version, 9);
    assert_string_equal(command_need(&c).what, "a change of the cluster's version");
}

static void a_hold_needs_version_3(void **state)
{
    (void)state;
    struct command c = {.type = COMMAND_SETTING,
                        .command_setting = {.key = "work.hold", .value = "why"}};
    assert_int_equal(command_need(&c).version, 3);
    assert_string_equal(command_need(&c).what, "work.hold");
    c.command_setting.value = "";
    assert_int_equal(command_need(&c).version, 1);
    c.command_setting = (struct command_setting){.key = "work.hol", .value = "why"};
    assert_int_equal(command_need(&c).version, 1);
    c = (struct command){.type = COMMAND_RESTORE, .command_restore = {.hold = "why"}};
    assert_int_equal(command_need(&c).version, 3);
    assert_string_equal(command_need(&c).what, "a restore that holds the work");
}

static void what_placement_is_told_beside_require_needs_version_4(void **state)
{
    (void)state;
    struct pair label = {.key = "zone", .value = "a"};
    struct text other = {.text = "other"};
    const struct {
        struct function_spec spec;
        const char *what;
    } rows[] = {
        {{.gpu_share_millis = 250}, "resources.gpu.share"},
        {{.prefer = &label, .prefer_count = 1}, "placement.prefer"},
        {{.spread = "zone"}, "placement.spread"},
        {{.anti_affinity = &other, .anti_affinity_count = 1}, "placement.anti_affinity"},
        {{.priority = 9}, "placement.priority"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(function_spec_need(&rows[i].spec).version, 4);
        assert_string_equal(function_spec_need(&rows[i].spec).what, rows[i].what);
    }
    const struct command c = {.type = COMMAND_SETTING,
                              .command_setting = {.key = "placement.policy", .value = "fgd"}};
    assert_int_equal(command_need(&c).version, 4);
}

static void a_batch_at_a_url_needs_version_20(void **state)
{
    (void)state;
    struct function_spec spec = {.batch_max = 4};
    assert_int_equal(function_spec_need(&spec).version, 9);
    spec.web = true;
    assert_int_equal(function_spec_need(&spec).version, 20);
    assert_string_equal(function_spec_need(&spec).what, "batch with web");
}

static void a_volume_below_usr_needs_version_21(void **state)
{
    (void)state;
    struct volume_use volume = {.path = "/data"};
    const struct function_spec spec = {.volumes = &volume, .volumes_count = 1};
    assert_true(function_spec_need(&spec).version < 21);
    volume.path = "/usr/src/data";
    assert_int_equal(function_spec_need(&spec).version, 21);
}

static void a_name_given_anew_needs_version_3(void **state)
{
    (void)state;
    struct command c = {.type = COMMAND_TOKEN_USE,
                        .command_token_use = {.role = "agent", .name = "n1", .family = "4a"}};
    assert_int_equal(command_need(&c).version, 3);
    assert_string_equal(command_need(&c).what, "reusing a name");
    struct pair given = {.key = "agent/n1", .value = "4a"};
    const struct state s = {.given = &given, .given_count = 1};
    assert_int_equal(state_need(&s).version, 3);
}

static void a_command_of_a_later_version_is_not_read(void **state)
{
    (void)state;
    struct arena a = {0};
    struct buffer bytes = {0};
    struct command out;
    struct errmsg msg = {.text = ""};
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {.version = VERSION_LATEST + 1}};
    assert_int_equal(command_encode(&c, &bytes).code, STATUS_OK);
    assert_int_equal(command_decode(bytes_of(bytes.data, bytes.size), &a, &out, &msg).code,
                     STATUS_UNSUPPORTED);
    assert_non_null(strstr(msg.text, "later version of Skep, which this build cannot read"));
    arena_close(&a);
    buffer_close(&bytes);
}

/* The first version has no field for itself. */
static void a_state_does_not_hold_more_than_its_version_has(void **state)
{
    (void)state;
    static const uint8_t says_1[] = {0x80, 0x01, 0x01}, later[] = {0x80, 0x01, VERSION_LATEST + 1};
    struct arena a = {0};
    struct buffer bytes = {0};
    struct state s = {.cluster_version = 1};
    assert_int_equal(state_encode(&s, &bytes).code, STATUS_UNSUPPORTED);
    assert_int_equal(bytes.size, 0);
    assert_int_equal(state_decode(bytes_of(says_1, sizeof says_1), &a, &s, NULL).code,
                     STATUS_INVALID);
    assert_int_equal(state_decode(bytes_of(later, sizeof later), &a, &s, NULL).code,
                     STATUS_UNSUPPORTED);
    arena_close(&a);
}

static void a_namespace_needs_version_5(void **state)
{
    (void)state;
    struct function_spec f = {.name = "a/f"};
    const struct command deploy = {.type = COMMAND_DEPLOY, .command_deploy = {.spec = &f}};
    assert_int_equal(function_spec_need(&f).version, 5);
    assert_string_equal(command_need(&deploy).what, "a function in a namespace");
    assert_int_equal(state_job_need(&(struct state_job){.function = "a/f"}).version, 5);
    struct command limit = {.type = COMMAND_SETTING,
                            .command_setting = {.key = "namespace.a.queued", .value = "1"}};
    assert_int_equal(command_need(&limit).version, 5);
    limit.command_setting.value = "";
    assert_int_equal(command_need(&limit).version, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_that_version_1_had_needs_version_1),
        cmocka_unit_test(a_new_cluster_version_needs_itself),
        cmocka_unit_test(a_hold_needs_version_3),
        cmocka_unit_test(what_placement_is_told_beside_require_needs_version_4),
        cmocka_unit_test(a_batch_at_a_url_needs_version_20),
        cmocka_unit_test(a_volume_below_usr_needs_version_21),
        cmocka_unit_test(a_name_given_anew_needs_version_3),
        cmocka_unit_test(a_command_of_a_later_version_is_not_read),
        cmocka_unit_test(a_state_does_not_hold_more_than_its_version_has),
        cmocka_unit_test(a_namespace_needs_version_5),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
