#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/retention.h"
#include "proto/routed.h"
#include "scheduler/core/core.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

static void taken(const char *key, const char *value)
{
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(setting_check(key, value, &msg))) {
        fail_msg("%s = %s: %s", key, value, msg.text);
    }
}

static void refused(const char *key, const char *value, const char *why)
{
    struct errmsg msg = {.text = ""};
    assert_int_equal(setting_check(key, value, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, why);
}

static void each_setting_takes_its_values(void **)
{
    taken("functions.domain", "fn.example.com");
    assert_int_equal(setting_check("functions.domain", "https://x", nullptr).code, STATUS_INVALID);
    taken("backup.since", "2027-01-31T08:30:00Z");
    taken("builder.egress", "none");
    taken("builder.egress", "internet, 10.0.0.5:443");
    taken("builder.env.PIP_INDEX_URL", "https://mirror.example.com/simple");
    taken("builder.nodes", "role=build");
    taken("namespace.ml.nodes", "n1, pool/gpu,team=ML");
    taken("isolation.interval", "0s");
    taken("isolation.required", "gvisor");
    taken("schedulers.dead_after", "1h");
    taken("tenant.batch.isolation", "cell");
    taken("tenant.batch.queued", "0");
    taken("tenant.batch.running", "4294967294");
    taken("tenant.default.weight", "2");
    taken("tenant.a.b-c_1.rate", "600/m");
    taken("tenant.batch.rate", "0.5");
    taken("tenant.batch.rate", "0");
    taken("work.hold", "R\u00fcckspiel (\"rehearsal\")");
}

static void another_value_is_refused_with_what_it_takes(void **)
{
    refused("schedulers.dead_after", "1 month",
            "schedulers.dead_after: \"1 month\" is not a duration; write for example 300ms, 5s, 2m "
            "or 1h30m");
    refused("builder.disk", "1Mi", "builder.disk: 1Mi is not between 64Mi and 1Ti");
    refused("builder.egress", "internet internet", "builder.egress: internet is listed twice");
    refused("namespace.ml.nodes", ",",
            "namespace.ml.nodes: write names of nodes, pool/NAME or KEY=VALUE");
    refused("namespace.ml.nodes", "n1,n2,n1", "namespace.ml.nodes: n1 is listed twice");
    refused("builder.nodes", "build", "builder.nodes: write a label of the nodes, as KEY=VALUE");
    refused("images.builder", "yes", "images.builder: write required or optional");
    assert_int_equal(setting_check("builder.env.SKEP_BUILDER", "x", nullptr).code, STATUS_INVALID);
    refused("isolation.required", "none", "isolation.required: \"none\" is not cell or gvisor");
    refused("tenant.batch.running", "-1",
            "tenant.batch.running: \"-1\" is not a whole number; write for example 10");
    refused("tenant.batch.queued", "4294967295",
            "tenant.batch.queued: 4294967295 is more than 4294967294");
    refused("tenant.batch.rate", "600/y",
            "tenant.batch.rate: \"600/y\" is not a rate; write for example 10/s, 600/m or 7/h");
    refused("tenant.batch.rate", "1/w",
            "tenant.batch.rate: 1/w is not between 1/d and 1000000/s, nor 0");
    char long_one[HOLD_BYTES_MAX + 2];
    memset(long_one, 'x', sizeof long_one);
    long_one[HOLD_BYTES_MAX + 1] = '\0';
    const char *const reasons[] = {"two\nlines", "\x1b[1m", "\xff", long_one};
    for (size_t i = 0; i < countof(reasons); i++) {
        refused("work.hold", reasons[i],
                "work.hold: write a reason: one line of at most 120 bytes");
    }
    taken("work.hold", long_one + 1);
}

static void written_is(const char *key, const char *value, const char *as)
{
    char out[UNIT_STRING_BYTES];
    assert_string_equal(setting_written(key, value, out), as);
}

static void amounts_are_written_as_every_version_reads_them(void **)
{
    written_is("schedulers.dead_after", "60m", "60m");
    written_is("work.hold", "1_000", "1_000");
    written_is("schedulers.dead_after", "1 hour 30 min", "90m");
    written_is("isolation.interval", "0", "0ms");
    written_is("tenant.a.running", "1_000", "1000");
    written_is("tenant.a.rate", "600/m", "600/m");
    written_is("tenant.a.rate", "600 / min", "10/s");
    written_is("tenant.a.rate", "0.5", "0.5");
    written_is("work.hold", "a fire", "a fire");
    written_is("isolation.required", "gvisor", "gvisor");
}

static void the_policy_of_placement_is_one_of_three(void **)
{
    static const char *const names[] = {"room", "fgd", "best-fit"};
    for (size_t i = 0; i < countof(names); i++) {
        assert_int_equal(setting_check(POLICY_SETTING, names[i], nullptr).code, STATUS_OK);
        written_is(POLICY_SETTING, names[i], names[i]);
    }
    refused(POLICY_SETTING, "best", "placement.policy: \"best\" is not room, fgd or best-fit");
}

static void weights_and_quotas_are_checked(void **)
{
    assert_int_equal(setting_check("namespace.a.weight", "1000", nullptr).code, STATUS_OK);
    assert_int_equal(setting_check("namespace.a.cpu", "1.5", nullptr).code, STATUS_OK);
    assert_int_equal(setting_check("namespace.a.memory", "24Gi", nullptr).code, STATUS_OK);
    assert_int_equal(setting_check("namespace.a.cpu", "much", nullptr).code, STATUS_INVALID);
    assert_int_equal(setting_check("namespace.a.gpus", "-1", nullptr).code, STATUS_INVALID);
    refused("namespace.a.weight", "0", "namespace.a.weight: 0 is not between 1 and 1000");
    refused("namespace.a.weight", "1001", "namespace.a.weight: 1001 is not between 1 and 1000");
    refused("placement.reclaim_after", "0s",
            "placement.reclaim_after: 0s is not between 1s and 168h, 7 days");
}

static void another_key_is_refused_with_those_that_there_are(void **)
{
    static const char *const keys[] = {"schedulers.dead_aftr", "tenant.running",
                                       "tenant..running",      "tenant.batch.",
                                       "tenant.A B.running",   "batch.running"};
    for (size_t i = 0; i < countof(keys); i++) {
        char why[512];
        (void)snprintf(why, sizeof why,
                       "no setting is named \"%s\"; there are access.review_every, audit.*, "
                       "backup.since, builder.*, calls.offline_for, cluster.*, "
                       "exercises.allowed, functions.*, gateway.NAME.names, gateways.names, "
                       "gpu.names, images.builder, "
                       "isolation.*, namespace.NAME.*, namespaces.*, placement.*, "
                       "pools.replace_before, retention.payloads, sandboxes.domain, "
                       "schedulers.%s, seal.required, "
                       "tenant.NAME.%s, volumes.*, vuln.*, "
                       "work.hold",
                       keys[i], keys[i][0] == 's' ? "dead_after|expected|stop_timeout" : "*",
                       keys[i][0] == 't' ? "isolation|queued|rate|running|weight" : "*");
        refused(keys[i], "1", why);
    }
    struct errmsg msg = {.text = ""};
    const char *long_key = "namespace.machine-learning-research-and-development.memroy";
    assert_int_equal(setting_check(long_key, "1", &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "named \"namespace.machine"));
    assert_non_null(
        strstr(msg.text, "namespace.NAME.confined|cpu|egress|gpus|images|logs|memory|"));
    assert_non_null(strstr(msg.text, ", vuln.*, work.*"));
}

static void whatever_is_set_can_be_removed(void **)
{
    taken("schedulers.dead_aftr", "");
    taken("tenant.batch.running", "");
}

static void a_rate_is_that_of_a_second(void **)
{
    assert_true(setting_number("600/m") == 10);
    assert_true(setting_number("90/h") == 0.025);
    assert_true(setting_number("7/h") * 3600 > 6.9999 && setting_number("7/h") * 3600 < 7.0001);
    assert_true(setting_number("0.5") == 0.5);
    assert_true(setting_number("20") == 20);
    assert_true(setting_number("many") == 0);
    assert_true(setting_number("") == 0);
}

static uint64_t default_ms(const char *key)
{
    const char *value = "";
    assert_true(status_is_ok(setting_default(key, &value, &(struct errmsg){.text = ""})));
    return setting_duration_ms(value);
}

static void the_shown_defaults_are_those_that_hold(void **)
{
    for (size_t i = 0; setting_key(i) != nullptr; i++) {
        const char *value = nullptr;
        assert_true(status_is_ok(setting_default(setting_key(i), &value, nullptr)));
        if (strstr(setting_key(i), "NAME") == nullptr &&
            strstr("auto never unlimited", value) == nullptr) {
            taken(setting_key(i), value);
        }
    }
    assert_int_equal(default_ms(REVIEW_SETTING), REVIEW_EVERY_MS);
    assert_int_equal(default_ms(AUDIT_KEEP_SETTING), AUDIT_KEEP_MS);
    assert_int_equal(default_ms(AUDIT_SIGN_SETTING), AUDIT_SIGN_MS);
    assert_int_equal(default_ms(OFFLINE_SETTING), ROUTED_OFFLINE_MS_DEFAULT);
    assert_int_equal(default_ms(RETENTION_SETTING), RETENTION_MS_MAX);
    assert_int_equal(default_ms("isolation.interval"), CORE_ISOLATION_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_setting_takes_its_values),
        cmocka_unit_test(another_value_is_refused_with_what_it_takes),
        cmocka_unit_test(amounts_are_written_as_every_version_reads_them),
        cmocka_unit_test(the_policy_of_placement_is_one_of_three),
        cmocka_unit_test(weights_and_quotas_are_checked),
        cmocka_unit_test(another_key_is_refused_with_those_that_there_are),
        cmocka_unit_test(whatever_is_set_can_be_removed),
        cmocka_unit_test(the_shown_defaults_are_those_that_hold),
        cmocka_unit_test(a_rate_is_that_of_a_second),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
