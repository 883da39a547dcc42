/* How skep-web divides its open requests among tokens, functions and namespaces. */
#include "scheduler/web/upstream/open_requests.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

enum { MIB = 1 << 20, TOKENS = 50 };

static struct open_requests all;
static struct open_request last;
static struct errmsg msg;

static int setup(void **)
{
    memset(&all, 0, sizeof all);
    return 0;
}

static bool add(const char *token, const struct message *m, size_t bytes)
{
    return status_is_ok(open_requests_add(&all, token, m, bytes, &last, &msg));
}

static bool call(const char *token, const char *function, size_t bytes)
{
    return add(token, &(struct message){.type = MESSAGE_CALL, .call = {.function = function}},
               bytes);
}

/* Many tokens call many functions of shop, each until it is refused. */
static void shop_fills(size_t bytes)
{
    for (unsigned k = 0; k < TOKENS; k++) {
        char token[16], function[16];
        (void)snprintf(token, sizeof token, "shop%u", k);
        (void)snprintf(function, sizeof function, "shop/f%u", k);
        while (call(token, function, bytes)) {
        }
    }
    assert_non_null(strstr(msg.text, "of namespace shop has reached its limit"));
}

static void many_tokens_of_a_namespace_leave_requests_for_others(void **)
{
    shop_fills(1);
    assert_in_range(all.all.count, OPEN_REQUESTS_MAX, 2 * OPEN_REQUESTS_MAX);
    for (unsigned k = 0; k < OPEN_REQUESTS_MAX / 10; k++) {
        assert_true(call("bank", "bank/f", 1));
    }
    assert_true(add("operator", &(struct message){.type = MESSAGE_QUERY}, 1));
}

static void many_tokens_of_a_namespace_leave_bytes_for_others(void **)
{
    shop_fills(4 * MIB);
    assert_in_range(all.all.bytes, OPEN_REQUESTS_BYTES_MAX, 2 * OPEN_REQUESTS_BYTES_MAX);
    for (unsigned k = 0; k < 10; k++) {
        assert_true(call("bank", "bank/f", 4 * MIB));
    }
}

static void a_stuck_function_leaves_its_token_the_other_functions(void **)
{
    while (call("gateway", "stuck", MIB)) {
    }
    assert_string_equal(msg.text, "this token has reached its limit of open requests to stuck");
    assert_int_equal(all.all.bytes, OPEN_REQUESTS_BYTES_MAX / 4 * 3);
    open_requests_remove(&last);
    assert_true(call("gateway", "stuck", MIB));
    assert_true(call("gateway", "well", MIB));
    assert_true(call("other", "stuck", MIB));
}

static void waits_take_nothing_from_other_requests(void **)
{
    const struct message wait = {.type = MESSAGE_OUTCOME_QUERY, .outcome_query = {.wait_ms = 1}};
    for (const char *token = "abc"; *token != '\0'; token++) {
        while (add(token, &wait, 1)) {
        }
    }
    assert_int_equal(all.waits.count, OPEN_WAITS_MAX);
    assert_true(call("abc", "f", 1));
}

static bool look_up(uint64_t client, unsigned tunnel)
{
    char label[16];
    (void)snprintf(label, sizeof label, "80-%u", tunnel);
    return status_is_ok(open_requests_add_lookup(&all, client, label, &last, &msg));
}

static void lookups_of_unknown_hosts_leave_capacity_for_other_clients(void **)
{
    unsigned count = 0;
    while (look_up(1, count)) {
        count++;
    }
    assert_in_range(count, OPEN_LOOKUPS_MAX, 2 * OPEN_LOOKUPS_MAX);
    for (unsigned k = 0; k < OPEN_LOOKUPS_MAX / 10; k++) {
        assert_true(look_up(2, 0));
    }
    assert_int_equal(all.all.count, 0);
}

static void a_busy_tunnel_leaves_capacity_for_other_tunnels(void **)
{
    for (uint64_t client = 1; look_up(client, 0); client++) {
    }
    assert_true(look_up(1, 1));
    const uint64_t count = all.lookups.count;
    open_requests_remove(&last);
    assert_int_equal(all.lookups.count, count - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(many_tokens_of_a_namespace_leave_requests_for_others, setup),
        cmocka_unit_test_setup(many_tokens_of_a_namespace_leave_bytes_for_others, setup),
        cmocka_unit_test_setup(a_stuck_function_leaves_its_token_the_other_functions, setup),
        cmocka_unit_test_setup(waits_take_nothing_from_other_requests, setup),
        cmocka_unit_test_setup(lookups_of_unknown_hosts_leave_capacity_for_other_clients, setup),
        cmocka_unit_test_setup(a_busy_tunnel_leaves_capacity_for_other_tunnels, setup),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
