/* Which records the options of `skep audit list` select. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/audit/audit_filter.h"
#include "common/audit/caller_name.h"

#include <stdio.h>
#include <string.h>

static bool selects(struct audit_filter f, const char *action, const char *object,
                    const char *detail)
{
    const struct audit_line line = {
        .who = "user/bob", .action = action, .object = object, .detail = detail};
    return audit_filter_selects(&f, &line);
}

static void each_record_is_in_its_own_namespace_alone(void **)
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
    for (size_t i = 0; i < countof(records); i++) {
        for (size_t k = 0; k < countof(namespaces); k++) {
            const char *const *r = records[i];
            const struct audit_filter f = {.object = namespaces[k]};
            if (selects(f, r[1], r[2], r[3]) != (strcmp(r[0], namespaces[k]) == 0)) {
                fail_msg("%s %s, in %s", r[1], r[2], namespaces[k]);
            }
        }
    }
}

static void a_function_has_the_records_of_its_invocations(void **)
{
    assert_true(selects((struct audit_filter){.object = "f"}, "dead.purge", "v-1", "in=default/f"));
    assert_true(selects((struct audit_filter){.object = "v-1"}, "dead.purge", "v-1", "in=shop/f"));
    assert_false(selects((struct audit_filter){.object = "f"}, "dead.purge", "v-1", "in=shop/f"));
    assert_true(selects((struct audit_filter){.object = "v-1"}, "outcome_query", "shop/f v-1", ""));
}

static void a_name_in_a_namespace_selects_each_record_of_the_object(void **)
{
    static const char *const records[][3] = {
        {"function.deploy", "shop/x", "revision=ab"},
        {"outcome_query", "shop/x v-1", "binding=4 in=shop/x"},
        {"sandbox.create", "v-1", "kind=exec in=shop/x"},
        {"release.promote", "shop/f", "other_functions=1 function=shop/x"},
        {"exercise.begin", "drill", "function=shop/x"},
        {"access.grant", "function.shop.x", "role=invoker in=shop/f"},
        {"secret.set", "shop/x", ""},
        {"function.deploy", "shop/f", "revision=ab secret=w secret=x"},
        {"sandbox.uses", "v-1", "in=shop/f volume=x:ro"},
        {"function.uses", "shop/f", "in=shop/f cache=x"},
        {"volume.mount", "shop/x", "in=shop/f access=read"},
        {"volume.mount", "shop/*", "in=shop/f access=write command=delete volume=x"},
        {"image.put", "x", "digest=ab namespace=shop"},
        {"image.delete", "shop/x@sha256:ab", ""},
        {"saved.delete", "shop/x", "user=ivy"},
        {"saved.put", "x", "namespace=shop user=ivy function=shop/f"},
        {"function.rollback", "shop/f", "revision=ab image=x"},
        {"schedule.run", "shop/f", "in=shop/f schedule=x"},
        {"api_token.create", "x", "role=invoker in=shop"}};
    static const struct audit_filter filters[] = {{.object = "x", .space = "shop"},
                                                  {.object = "shop/x"},
                                                  {.object = "shop/"},
                                                  {.object = "bank/x"},
                                                  {.object = "default/x"},
                                                  {.object = "xx", .space = "shop"}};
    for (size_t i = 0; i < countof(records); i++) {
        for (size_t k = 0; k < countof(filters); k++) {
            const char *const *r = records[i];
            if (selects(filters[k], r[0], r[1], r[2]) != (k < 3)) {
                fail_msg("%s %s %s, for %s", r[0], r[1], r[2], filters[k].object);
            }
        }
    }
    assert_true(selects(filters[4], "function.deploy", "f", "revision=ab secret=x"));
    assert_false(selects(filters[0], "access.grant", "bob", "in=shop reason=a secret=x"));
}

static void a_function_has_its_own_bindings_whatever_its_name(void **)
{
    static const char *const names[] = {
        "shop/x", "shop.x", "shop/app.x",
        "shop/a-name-that-is-too-long-to-follow-the-prefix-of-callers"};
    for (size_t i = 0; i < countof(names); i++) {
        const struct name user = access_caller_name(names[i]);
        char detail[AUDIT_TEXT_BYTES_MAX];
        (void)snprintf(detail, sizeof detail, "user=%s in=bank", user.text);
        for (size_t k = 0; k < countof(names); k++) {
            const struct audit_filter f = {.object = names[k]};
            assert_int_equal(selects(f, "access.grant", user.text, "in=bank"), i == k);
            assert_int_equal(selects(f, "access.end", "7", detail), i == k);
        }
    }
}

static void a_mount_of_all_volumes_is_found_among_the_mounts_of_each(void **)
{
    struct audit_filter f = {.object = "shop/x"};
    assert_false(selects(f, "volume.mount", "shop/*", "in=shop/f"));
    f.action = "volume";
    assert_true(selects(f, "volume.mount", "shop/*", "in=shop/f"));
    assert_false(selects(f, "volume.mount", "*", "in=default/f"));
}

static void an_action_selects_itself_or_its_group(void **)
{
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
        cmocka_unit_test(a_name_in_a_namespace_selects_each_record_of_the_object),
        cmocka_unit_test(a_function_has_its_own_bindings_whatever_its_name),
        cmocka_unit_test(a_mount_of_all_volumes_is_found_among_the_mounts_of_each),
        cmocka_unit_test(an_action_selects_itself_or_its_group),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
