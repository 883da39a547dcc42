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

static void what_the_first_version_had_needs_version_1(void **)
{
    struct arena a = {};
    const struct command c = value_deploy_first(&a);
    assert_int_equal(command_need(&c).version, 1);
    assert_int_equal(function_spec_need(c.command_deploy.spec).version, 1);
    const struct state s = value_state_first(&a);
    assert_int_equal(state_need(&s).version, 1);
    arena_close(&a);
}

/* The generator accepts a type without `since`, because it cannot tell that the type is new. */
static void each_command_after_the_oldest_version_has_a_version(void **)
{
    const int last_of_oldest = COMMAND_INVITATION_ACCEPT;
    for (int type = COMMAND_DEPLOY; type < COMMAND_TYPE_COUNT_; type++) {
        const struct command c = {.type = (enum command_type)type};
        assert_int_equal(command_need(&c).version > VERSION_OLDEST, type > last_of_oldest);
    }
}

static void a_new_cluster_version_needs_itself(void **)
{
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {.version = VERSION_LATEST}};
    assert_int_equal(command_need(&c).version, VERSION_LATEST);
    assert_string_equal(command_need(&c).what, "a change of the cluster's version");
}

static void a_command_of_a_later_version_is_not_read(void **)
{
    struct arena a = {};
    struct buffer bytes = {};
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

static void a_state_does_not_hold_more_than_its_version_has(void **)
{
    /* The fields 16, cluster_version, and 600, retention_began_ms. */
    static const uint8_t too_much[] = {0x80, 0x01, 21, 0xc0, 0x25, 0x01};
    static const uint8_t later[] = {0x80, 0x01, VERSION_LATEST + 1};
    struct arena a = {};
    struct buffer bytes = {};
    struct state s = {.cluster_version = 21, .retention_began_ms = 1};
    assert_int_equal(state_need(&s).version, 22);
    assert_int_equal(state_encode(&s, &bytes).code, STATUS_UNSUPPORTED);
    assert_int_equal(bytes.size, 0);
    assert_int_equal(state_decode(bytes_of(too_much, sizeof too_much), &a, &s, nullptr).code,
                     STATUS_INVALID);
    assert_int_equal(state_decode(bytes_of(later, sizeof later), &a, &s, nullptr).code,
                     STATUS_UNSUPPORTED);
    arena_close(&a);
}

static void a_public_egress_rule_needs_version_22(void **)
{
    struct function_spec spec = {.egress = &(struct text){"0.0.0.0/0:443/public"},
                                 .egress_count = 1};
    const struct command deploy = {.type = COMMAND_DEPLOY, .command_deploy.spec = &spec};
    struct command setting = {
        .type = COMMAND_SETTING,
        .command_setting = {.key = "namespaces.egress", .value = "0.0.0.0/0:443/public"}};
    assert_int_equal(command_need(&deploy).version, 22);
    assert_int_equal(command_need(&setting).version, 22);
    spec.egress->text = setting.command_setting.value = "0.0.0.0/0:443/tcp";
    assert_true(command_need(&deploy).version < 22 && command_need(&setting).version < 22);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_the_first_version_had_needs_version_1),
        cmocka_unit_test(each_command_after_the_oldest_version_has_a_version),
        cmocka_unit_test(a_new_cluster_version_needs_itself),
        cmocka_unit_test(a_public_egress_rule_needs_version_22),
        cmocka_unit_test(a_command_of_a_later_version_is_not_read),
        cmocka_unit_test(a_state_does_not_hold_more_than_its_version_has),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
