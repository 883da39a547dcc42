/* A new limit binds what is deployed, or is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/builders.h"
#include "proto/holds.h"
#include "proto/stored_versions.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/open_work.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/leaving.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/egress_ceiling.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

#define DATABASE "10.0.0.5/32:5432/tcp"
#define BOTH "internet " DATABASE " "
#define CEILING "namespace.default.egress"

enum { AGENT = 101, LONG_MS = 3600 * 1000 };

static struct world *w;
static struct text both[] = {{"internet"}, {DATABASE}};
static void (*world_send)(void *data, uint64_t peer, const struct message *m);
static char rules[256]; /* of the last start, or of stored_rules */

static const char *rules_write(const struct function_spec *spec)
{
    rules[0] = '\0';
    for (size_t i = 0, used = 0; i < spec->egress_count; i++) {
        used += (size_t)snprintf(rules + used, sizeof rules - used, "%s ", spec->egress[i].text);
    }
    return rules;
}

static const char *stored_rules(const struct catalog *c, const char *function)
{
    return rules_write(&catalog_current(catalog_function_find(c, function))->spec);
}

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    if (m->type == MESSAGE_START) {
        (void)rules_write(m->start.spec);
    }
    if (m->type != MESSAGE_OPEN_PORT_LIST) {
        world_send(data, peer, m);
    }
}

static int setup(void **state)
{
    (void)world_setup(state);
    w = *state;
    world_send = w->core->env.send;
    w->core->env.send = on_send;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.egress = true});
    w->spec.idle_ms = w->spec.timeout_ms = w->spec.startup_timeout_ms = LONG_MS;
    w->spec.egress = both;
    w->spec.egress_count = countof(both);
    return 0;
}

static void said(const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", w->text, text);
    }
}

static void set(const char *key, const char *value)
{
    forget_lines(w);
    user_admin(w, 7, "setting.set", key, "value", value);
}

static void deploy(const char *by, const char *name, unsigned revision, const char *lease)
{
    struct function_spec spec = w->spec;
    spec.name = name;
    const struct command cmd = {
        .type = COMMAND_DEPLOY,
        .by = by,
        .time_ms = w->now.unix_ms,
        .command_deploy = {.spec = &spec, .revision = world_revision(revision), .lease = lease}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void call(void)
{
    static uint64_t request = 100;
    user_call(w, 1, ++request, "f", "", 0);
    world_run(w, 100);
}

/* The idle instance i1 of f. */
static void warm(void)
{
    deploy("user/kim", "f", 1, "");
    call();
    agent_ready(w, 1, 1);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    forget_lines(w);
}

/* The sandbox v1 of f, on i1. */
static const struct job *sandbox_open(void)
{
    deploy("user/kim", "f", 1, "");
    user_spawn(w, 1, 1, &(struct spawn){.hold = HOLD_EXEC});
    world_run(w, 1100);
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    r.hold = HOLD_EXEC;
    r.concurrency = 2;
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = &r}});
    said("invoke v1.1 i1");
    return jobs_find(&core_catalog(w->core)->jobs, invocation_n(w, 1));
}

/* ---- Egress ---- */

static void a_lower_ceiling_closes_instances_and_narrows_starts(void **)
{
    warm();
    const struct instance *old = function_state_find(w->core, "f")->instances;
    assert_string_equal(rules, BOTH);
    set("namespaces.egress", "internet");
    said("this narrows the egress of f");
    call();
    assert_string_equal(leaving_reason_text(w->core, old),
                        "its function was restarted under a narrower egress limit");
    assert_null(strstr(w->text, "invoke"));
    said("start i2");
    assert_string_equal(rules, "internet ");
    user_query(w, 7, "why", "f");
    expect_records(w, DATABASE " is outside the setting namespaces.egress");
}

static void a_lifted_ceiling_gives_the_rules_back_without_a_gap(void **)
{
    deploy("user/kim", "f", 1, "");
    set(CEILING, "none");
    warm();
    assert_string_equal(rules, "");
    set(CEILING, "");
    call();
    said("invoke v2.1 i1");
    assert_string_equal(rules, BOTH);
}

static void a_ceiling_that_takes_nothing_restarts_nothing(void **)
{
    warm();
    set(CEILING, "internet, 10.0.0.0/8:5432");
    set("namespaces.egress", "none");
    set("builder.egress", "none");
    assert_int_equal(catalog_function_find(core_catalog(w->core), "f")->restarted_ms, 0);
}

static void a_sandbox_ends_with_its_egress(void **)
{
    const struct job *j = sandbox_open();
    set(CEILING, "internet, " DATABASE);
    world_run(w, 2 * OPEN_WORK_CHECK_MS);
    assert_int_equal(j->state, INVOCATION_QUEUED);
    set(CEILING, "internet");
    world_run(w, 2 * OPEN_WORK_CHECK_MS);
    assert_int_equal(j->state, INVOCATION_CANCELED);
}

static void a_stored_installer_follows_its_setting(void **)
{
    struct function_spec spec = w->spec;
    struct setting_egress granted;
    spec.name = "skep.install";
    spec.builder = BUILDER_INSTALL;
    set(CEILING, "none");
    set("builder.egress", DATABASE);
    egress_ceiling_grant(core_catalog(w->core), &spec, nullptr, &granted);
    assert_int_equal(granted.count, 1);
    assert_string_equal(granted.rules[0], DATABASE);
}

/* ---- Isolation ---- */

static void gvisor_is_not_required_while_a_cell_serves(void **)
{
    static const char *const keys[] = {"isolation.required", "tenant.kim.isolation",
                                       "tenant.default.isolation"};
    warm();
    for (size_t i = 0; i < countof(keys); i++) {
        set(keys[i], "gvisor");
        said("CONFLICT f runs in a cell");
    }
    w->spec.isolation = "gvisor";
    deploy("user/kim", "f", 2, "");
    world_run(w, 100);
    set(keys[0], "gvisor");
    said("CONFLICT an earlier revision of f still serves");
    agent_ended(w, 1, 1, STATUS_OK, "");
    set(keys[0], "gvisor");
    said("reply 7 OK");
}

static void an_exemption_stays_while_its_tenant_has_a_cell(void **)
{
    deploy("user/kim", "f", 1, "");
    set("tenant.kim.isolation", "cell");
    set("tenant.default.isolation", "gvisor");
    said("reply 7 OK");
    set("tenant.kim.isolation", "");
    said("CONFLICT f runs in a cell");
}

static void a_shell_ends_when_its_owner_needs_gvisor(void **)
{
    const struct job *j = sandbox_open();
    char key[128];
    (void)snprintf(key, sizeof key, "tenant.%s.isolation", j->tenant->name);
    set(key, "gvisor");
    world_run(w, 2 * OPEN_WORK_CHECK_MS);
    assert_int_equal(j->state, INVOCATION_CANCELED);
}

/* ---- Stored revisions ---- */

static void store_setting(const char *key, const char *value)
{
    const struct command cmd = {.type = COMMAND_SETTING,
                                .command_setting = {.key = key, .value = value}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void an_upgrade_stops_a_cell_where_gvisor_is_required(void **)
{
    world_replay_as(w, VERSION_21);
    warm();
    store_setting("isolation.required", "gvisor");
    call();
    said("invoke v2.1 i1");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    world_raise(w, VERSION_22);
    world_run(w, 1000);
    said("stop i1");
    agent_ended(w, 1, 1, STATUS_OK, "");
    call();
    said("DENIED the setting isolation.required is gvisor");
    assert_null(strstr(w->text, "start i2"));
}

static void a_stored_cell_against_a_tenants_setting_serves_and_is_reported(void **)
{
    world_replay_as(w, VERSION_21);
    warm();
    deploy("user/olga", "other", 2, "");
    store_setting("tenant.kim.isolation", "gvisor");
    world_raise(w, VERSION_22);
    call();
    said("invoke v2.1 i1");
    user_query(w, 7, "why", "f");
    expect_records(w, "the setting tenant.kim.isolation requires gVisor");
    user_query(w, 7, "alerts", "");
    expect_records(w, "isolation_unmet/f");
    assert_null(strstr(w->records, "isolation_unmet/other"));
    w->spec.isolation = "gvisor";
    deploy("user/kim", "f", 3, "");
    world_run(w, 100);
    user_query(w, 7, "alerts", "");
    assert_null(strstr(w->records, "isolation_unmet"));
}

static void an_upgrade_closes_an_instance_above_the_ceiling(void **)
{
    world_replay_as(w, VERSION_21);
    warm();
    store_setting(CEILING, "internet");
    world_raise(w, VERSION_22);
    call();
    assert_null(strstr(w->text, "invoke"));
    assert_string_equal(rules, "internet ");
}

/* The ceiling has grown since all but `same` were deployed. */
static void earlier_defaults_deploy(void)
{
    static struct text all[] = {{"internet"}, {DATABASE}, {"10.0.0.6/32:6379/tcp"}};
    world_replay_as(w, VERSION_21);
    store_setting(CEILING, "internet, 10.0.0.5:5432, 10.0.0.6:6379");
    deploy("user/kim", "named", 1, "");
    w->spec.egress_optional = true;
    deploy("user/kim", "optional", 2, "");
    deploy("user/kim", "box", 3, "box");
    w->spec.env = &(struct pair){.key = "_SKEP_APP", .value = "{}"};
    w->spec.env_count = 1;
    deploy("user/kim", "python", 4, "");
    w->spec.env_count = 0;
    w->spec.egress = all;
    w->spec.egress_count = countof(all);
    deploy("user/kim", "same", 5, "");
}

static void expect_defaults_narrowed(const struct catalog *c)
{
    assert_string_equal(stored_rules(c, "named"), BOTH);
    assert_string_equal(stored_rules(c, "optional"), BOTH);
    assert_string_equal(stored_rules(c, "box"), "internet ");
    assert_string_equal(stored_rules(c, "python"), "internet ");
    assert_string_equal(stored_rules(c, "same"), "internet ");
}

static void an_upgrade_narrows_stored_defaults_until_their_rules_are_named(void **)
{
    earlier_defaults_deploy();
    world_raise(w, VERSION_22);
    expect_defaults_narrowed(core_catalog(w->core));
    user_query(w, 7, "why", "python");
    expect_records(w, "to reach " DATABASE ", which the setting " CEILING " allows, name it");
    deploy("user/kim", "same", 5, "");
    assert_non_null(strstr(stored_rules(core_catalog(w->core), "same"), BOTH));
}

static void an_upgrade_keeps_the_public_part_of_a_wide_default(void **)
{
    static struct text wide[] = {{"0.0.0.0/0:443/tcp"}};
    world_replay_as(w, VERSION_21);
    store_setting(CEILING, "0.0.0.0/0:443");
    w->spec.egress = wide;
    w->spec.egress_count = countof(wide);
    w->spec.egress_optional = true;
    deploy("user/kim", "f", 1, "");
    world_raise(w, VERSION_22);
    call();
    assert_string_equal(rules, "0.0.0.0/0:443/public ");
}

static void expect_sandbox_after_upgrade(bool has_default, enum invocation_state state)
{
    world_replay_as(w, VERSION_21);
    store_setting(CEILING, "internet, " DATABASE);
    w->spec.egress_optional = has_default;
    const struct job *j = sandbox_open();
    world_raise(w, VERSION_22);
    world_run(w, 2 * OPEN_WORK_CHECK_MS);
    assert_int_equal(j->state, state);
}

static void an_upgrade_ends_a_sandbox_with_the_earlier_default(void **)
{
    expect_sandbox_after_upgrade(true, INVOCATION_CANCELED);
}

static void an_upgrade_spares_a_sandbox_with_named_rules(void **)
{
    expect_sandbox_after_upgrade(false, INVOCATION_QUEUED);
}

static void a_restore_narrows_stored_defaults(void **)
{
    struct arena a = {};
    struct state backup;
    struct catalog fresh = {.cluster_version = VERSION_22};
    struct errmsg msg = {.text = ""};
    earlier_defaults_deploy();
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &backup).code, STATUS_OK);
    const struct command cmd = {.type = COMMAND_RESTORE, .by = "user/kim"};
    assert_int_equal(catalog_restore(&fresh, &backup, &cmd, &msg).code, STATUS_OK);
    expect_defaults_narrowed(&fresh);
    catalog_close(&fresh);
    arena_close(&a);
}

#define WORLD_TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(a_lower_ceiling_closes_instances_and_narrows_starts),
        WORLD_TEST(a_lifted_ceiling_gives_the_rules_back_without_a_gap),
        WORLD_TEST(a_ceiling_that_takes_nothing_restarts_nothing),
        WORLD_TEST(a_sandbox_ends_with_its_egress),
        WORLD_TEST(a_stored_installer_follows_its_setting),
        WORLD_TEST(gvisor_is_not_required_while_a_cell_serves),
        WORLD_TEST(an_exemption_stays_while_its_tenant_has_a_cell),
        WORLD_TEST(a_shell_ends_when_its_owner_needs_gvisor),
        WORLD_TEST(an_upgrade_stops_a_cell_where_gvisor_is_required),
        WORLD_TEST(a_stored_cell_against_a_tenants_setting_serves_and_is_reported),
        WORLD_TEST(an_upgrade_closes_an_instance_above_the_ceiling),
        WORLD_TEST(an_upgrade_narrows_stored_defaults_until_their_rules_are_named),
        WORLD_TEST(an_upgrade_keeps_the_public_part_of_a_wide_default),
        WORLD_TEST(an_upgrade_ends_a_sandbox_with_the_earlier_default),
        WORLD_TEST(an_upgrade_spares_a_sandbox_with_named_rules),
        WORLD_TEST(a_restore_narrows_stored_defaults),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
