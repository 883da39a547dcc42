/* The settings that shape a deploy: the ceiling for egress, and the names of GPUs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/gpu_names.h"
#include "common/manifest/sizes.h"
#include "proto/builders.h"
#include "scheduler/state/egress_ceiling.h"
#include "scheduler/state/isolation_policy.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

static struct text internet = {.text = "internet"};

/* The node n1 has no egress, and w->spec has the default egress. */
static int setup(void **state)
{
    (void)world_setup(state);
    struct world *w = *state;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.egress = false});
    w->spec.egress = &internet;
    w->spec.egress_count = 1;
    w->spec.egress_optional = true;
    return 0;
}

static void set(struct world *w, const char *key, const char *value)
{
    const struct command cmd = {.type = COMMAND_SETTING,
                                .command_setting = {.key = key, .value = value}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void expect_start(struct world *w, const char *line)
{
    world_deploy(w, "f", 1);
    forget_lines(w);
    user_call(w, 1, 1, "f", "", 0);
    assert_non_null(strstr(w->text, line));
    forget_lines(w);
}

static void optional_egress_prefers_a_capable_node(void **state)
{
    struct world *w = *state;
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.egress = true});
    expect_start(w, "a2 start i1 f\n");
}

static void optional_egress_runs_on_another_node_and_says_so(void **state)
{
    struct world *w = *state;
    expect_start(w, "a1 start i1 f\n");
    user_query(w, 7, "why", "f");
    expect_records(w, "instances have no network on n1");
}

static bool allows(struct world *w, const char *function, const char *rule, uint32_t builder)
{
    const struct function_spec spec = {.name = function,
                                       .image = "",
                                       .egress = &(struct text){.text = rule},
                                       .egress_count = 1,
                                       .builder = builder};
    struct errmsg msg;
    return status_is_ok(isolation_allow(core_catalog(w->core), &spec, "", &msg));
}

static void a_rule_must_lie_within_one_of_the_ceiling(void **state)
{
    struct world *w = *state;
    assert_true(allows(w, "f", "10.0.0.0/8:1-65535", 0));
    set(w, "namespaces.egress", "internet, 10.1.0.0/16:5000-6000");
    set(w, "namespace.closed.egress", "none");
    set(w, "namespace.wide.egress", "0.0.0.0/0:1-65535");
    assert_true(allows(w, "f", "internet", 0));
    assert_true(allows(w, "f", "203.0.113.0/24:443", 0));
    assert_true(allows(w, "f", "10.1.2.3:5432", 0));
    assert_false(allows(w, "f", "0.0.0.0/0:443", 0));
    assert_false(allows(w, "f", "203.0.113.7:80-443", 0));
    assert_false(allows(w, "f", "203.0.113.7:443/udp", 0));
    assert_false(allows(w, "f", "[2001:db8::]/32:443", 0));
    assert_false(allows(w, "f", "10.0.0.0/8:5432", 0));
    assert_false(allows(w, "f", "10.1.2.3:5432-6001", 0));
    assert_true(allows(w, "wide/f", "10.0.0.0/8:22", 0));
    assert_false(allows(w, "wide/f", "internet", 0));
    assert_false(allows(w, "closed/f", "internet", 0));
    assert_false(allows(w, "closed/f", "internet", BUILDER_STEP));
    assert_true(allows(w, "closed/f", "internet", BUILDER_INSTALL));
}

static void a_step_gets_what_both_settings_allow(void **)
{
    struct setting_egress rules;
    assert_true(status_is_ok(
        setting_egress_parse("internet,10.0.0.7:443,192.168.0.1:80", &rules, nullptr)));
    egress_ceiling_narrow(&(struct egress_ceiling){.value = "10.0.0.0/8:443,203.0.113.7:443"},
                          &rules);
    assert_int_equal(rules.count, 2);
    assert_string_equal(rules.rules[0], "203.0.113.7/32:443/tcp");
    assert_string_equal(rules.rules[1], "10.0.0.7/32:443/tcp");
}

static void rules_that_cross_keep_their_common_part(void **)
{
    struct setting_egress rules;
    assert_true(status_is_ok(setting_egress_parse(
        "10.0.0.0/8:443-500,10.0.0.0/8:443/udp,10.9.0.0/16:80", &rules, nullptr)));
    egress_ceiling_narrow(&(struct egress_ceiling){.value = "10.0.4.0/24:450-600"}, &rules);
    assert_int_equal(rules.count, 1);
    assert_string_equal(rules.rules[0], "10.0.4.0/24:450-500/tcp");
}

static void the_default_is_the_internet_within_the_ceiling(void **)
{
    static const char *const rows[][2] = {
        {nullptr, "internet"},
        {"none", "none"},
        {"203.0.113.7:443, internet, 10.0.0.5:5432, 203.0.113.7:5432", "internet"},
        {"10.0.0.5:443, 0.0.0.0/0:443", "0.0.0.0/0:443/public"},
        {"0.0.0.0/0:1-65535", "0.0.0.0/0:80/public, 0.0.0.0/0:443/public"},
        {"192.0.0.0/8:443, 0.0.0.0/0:80/udp, [::]/0:80", "192.0.0.0/8:443/public"},
        {"203.0.113.7:400-500", "203.0.113.7/32:443/tcp"},
        {"10.0.0.0/8:443, 203.0.113.7:5432", "none"},
        {"203.0.113.7:443, 203.0.113.8:80", "203.0.113.7/32:443/tcp, 203.0.113.8/32:80/tcp"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        const struct egress_text value =
            egress_ceiling_default(&(struct egress_ceiling){.value = rows[i][0]});
        assert_string_equal(value.text, rows[i][1]);
    }
}

/* expected: NULL if no value is possible. */
static void expect_extended(const char *ceiling, const char *expected)
{
    struct text own[] = {{"10.0.4.0/24:443/tcp"}, {"10.0.0.5/32:5432/tcp"}};
    const struct function_spec spec = {.egress = own, .egress_count = 2};
    const struct setting_egress added = {.rules = {"10.0.0.5/32:5432/tcp", "10.0.0.5/32:6379/tcp"},
                                         .count = 2};
    struct buffer value = {};
    assert_int_equal(
        egress_ceiling_extend(&(struct egress_ceiling){.value = ceiling}, &spec, &added, &value),
        expected != nullptr);
    if (expected != nullptr) {
        assert_int_equal(value.size, strlen(expected));
        assert_memory_equal(value.data, expected, value.size);
        assert_int_equal(setting_check("namespace.a.egress", expected, nullptr).code, STATUS_OK);
    }
    buffer_close(&value);
}

static void the_advised_ceiling_is_valid_and_complete(void **)
{
    expect_extended(nullptr,
                    "internet, 10.0.4.0/24:443/tcp, 10.0.0.5/32:5432/tcp, 10.0.0.5/32:6379/tcp");
    expect_extended("none", "10.0.0.5/32:5432/tcp, 10.0.0.5/32:6379/tcp");
    expect_extended("10.0.0.0/8:6379 10.0.0.5:5432",
                    "10.0.0.0/8:6379 10.0.0.5:5432, 10.0.0.5/32:6379/tcp");
    char nearly_full[240];
    (void)snprintf(nearly_full, sizeof nearly_full, "%230s", "internet");
    expect_extended(nearly_full, nullptr);
}

/* data: the cluster's only model; empty without GPUs. */
static bool has_model(const void *data, const char *name)
{
    const char *model = data;
    return model[0] != '\0' && (strcmp(name, model) == 0 || strcmp(name, GPU_ANY) == 0);
}

static void gpu_names_are_mapped(void **)
{
    static const char *const rows[][4] = {
        /* the setting, the cluster's model, what a function asks for, and the result */
        {"", "L4", "A10G", ""},
        {"a10g=L4, T4=any", "L4", "A10G", "L4"},
        {"A10G=L4,T4=any", "L4", "H100,T4", "any"},
        {"A10G=L4,T4=L4", "L4", "H100,A10G,T4", "H100,L4"},
        {"H100=L4", "H100", "H100!", "L4"},
        {"*=L4", "L4", "B200", "L4"},
        {"*=none", "L4", "B200,L4", ""},
        {"*=none", "L4", "", ""},
        {"*=none", "", "", "none"},
        {"any=none", "L4", "", "none"},
        {"T4=none", "L4", "T4,L4", "L4"},
        {"T4=none", "L4", "T4,H100", "none"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct gpu_name out;
        const struct gpu_names names = {rows[i][0], has_model, rows[i][1]};
        assert_true(status_is_ok(setting_check(GPU_NAMES_SETTING, rows[i][0], nullptr)));
        assert_true(status_is_ok(gpu_names_map(&names, rows[i][2], &out, nullptr)));
        assert_string_equal(out.text, rows[i][3]);
    }
    struct gpu_name out;
    const struct gpu_names wordy = {
        "A=NVIDIA RTX PRO 6000 Blackwell Server,B=NVIDIA RTX PRO 6000 Blackwell Max-Q", has_model,
        ""};
    assert_int_equal(gpu_names_map(&wordy, "A,B", &out, nullptr).code, STATUS_LIMIT);
    static const char *const bad[] = {"T4", "T4=", "=L4", "T4=L4,A100", "T4=L4=A", "T4=L4,t4=any"};
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(setting_check(GPU_NAMES_SETTING, bad[i], nullptr).code, STATUS_INVALID);
    }
}

#define WORLD_TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(optional_egress_prefers_a_capable_node),
        WORLD_TEST(optional_egress_runs_on_another_node_and_says_so),
        WORLD_TEST(a_rule_must_lie_within_one_of_the_ceiling),
        cmocka_unit_test(a_step_gets_what_both_settings_allow),
        cmocka_unit_test(rules_that_cross_keep_their_common_part),
        cmocka_unit_test(the_default_is_the_internet_within_the_ceiling),
        cmocka_unit_test(the_advised_ceiling_is_valid_and_complete),
        cmocka_unit_test(gpu_names_are_mapped),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
