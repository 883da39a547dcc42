/* Which records the options of `skep audit list` select. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/audit/audit_filter.h"

#include <string.h>

static bool selects(struct audit_filter f, const char *action, const char *object,
                    const char *detail)
{
    const struct audit_line line = {
        .who = "user/bob", .action = action, .object = object, .detail = detail};
    return audit_filter_selects(&f, &line);
}

static void each_record_is_in_its_own_namespace_alone(void **state)
{
    static const char *const namespaces[] = {"shop/", "default/", "sho/", "shop.eu/"};
    static const char *const records[][4] = {
        {"shop/", "function.deploy", "shop/f", "revision=ab"},
        {"default/", "function.deploy", "shop", "revision=ab"},
        {"default/", "outcome_query", "f v-1", ""},
        {"shop/", "dead.purge", "v-1", "in=shop/f"},
        {"default/", "invocation.cancel", "v-1", "since=2027-01-01T00:00:00Z in=default/f"},
        {"shop/", "access.grant", "otto", "role=owner in=shop reason=x in=default"},
        {"shop/", "token.create", "kim", "role=user grant=owner@shop expires_ms=5"},
        {"shop/", "namespace.delete", "shop", ""},
        {"shop.eu/", "setting.set", "namespace.shop.eu.queued", "value=5"},
        {"", "access.emergency", "", "reason=fire in=shop"},
        {"", "node.drain", "shop", ""},
        {"", "call", "*", ""}};
    (void)state;
    for (size_t i = 0; i < sizeof records / sizeof records[0]; i++) {
        for (size_t k = 0; k < sizeof namespaces / sizeof namespaces[0]; k++) {
            const char *const *r = records[i];
            const struct audit_filter f = {.object = namespaces[k]};
            if (selects(f, r[1], r[2], r[3]) != (strcmp(r[0], namespaces[k]) == 0)) {
                fail_msg("%s %s, in %s", r[1], r[2], namespaces[k]);
            }
        }
    }
}

static void a_function_has_the_records_of_its_invocations(void **state)
{
    (void)state;
    assert_true(selects((struct audit_filter){.object = "f"}, "dead.purge", "v-1", "in=default/f"));
    assert_true(selects((struct audit_filter){.object = "v-1"}, "dead.purge", "v-1", "in=shop/f"));
    assert_false(selects((struct audit_filter){.object = "f"}, "dead.purge", "v-1", "in=shop/f"));
    assert_true(selects((struct audit_filter){.object = "v-1"}, "outcome_query", "shop/f v-1", ""));
}

static void an_action_selects_itself_or_its_group(void **state)
{
    (void)state;
    assert_true(
        selects((struct audit_filter){.user = "bob", .action = "dead"}, "dead.purge", "", ""));
    assert_true(selects((struct audit_filter){.action = "dead.purge"}, "dead.purge", "", ""));
    assert_false(selects((struct audit_filter){.action = "dead.p"}, "dead.purge", "", ""));
    assert_false(
        selects((struct audit_filter){.user = "bo", .action = "dead"}, "dead.purge", "", ""));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_record_is_in_its_own_namespace_alone),
        cmocka_unit_test(a_function_has_the_records_of_its_invocations),
        cmocka_unit_test(an_action_selects_itself_or_its_group),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
