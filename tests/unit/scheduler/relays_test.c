/* How the relays for logs are divided among namespaces. */
#include "common/mem.h"
#include "scheduler/server/base/server_internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static void a_namespace_that_follows_many_logs_leaves_relays_for_others(void **)
{
    struct server *s = mem_must(mem_zalloc(1, sizeof *s));
    struct session client = {.handle = 1};
    const struct name shop = {"shop/f"}, shop_other = {"shop/g"}, bank = {"bank/f"};
    while (relay_new(s, &client, 7, 2, &shop) != nullptr) {
    }
    assert_int_equal(HASH_COUNT(s->relays), RELAYS_MAX);
    assert_null(relay_new(s, &client, 7, 2, &shop_other));
    assert_non_null(relay_new(s, &client, 7, 2, &bank));
    assert_non_null(relay_new(s, &client, 7, 2, nullptr));
    while (s->relays != nullptr) {
        relay_free(s, s->relays);
    }
    assert_null(s->relays_by_namespace.by_user);
    mem_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_namespace_that_follows_many_logs_leaves_relays_for_others),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
