/* The ports of web functions on a cluster without a domain. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { GATEWAY = 7, ADDED = 8 };

static uint16_t blocked; /* at the gateway; 0: none is */
static void (*world_send)(void *data, uint64_t peer, const struct message *m);

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    if (peer != GATEWAY && peer != ADDED) {
        world_send(data, peer, m);
    }
}

static void apply(struct world *w, struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

/* The gateway follows the routes until the leader has nothing more to propose. */
static void settle(struct world *w)
{
    const uint8_t pair[] = {(uint8_t)blocked, (uint8_t)(blocked >> 8)};
    struct web_gateway said = {.domain = "",
                               .port = 8443,
                               .certificate = "",
                               .blocked_ports = bytes_of(pair, blocked != 0 ? sizeof pair : 0),
                               .blocked_why = "in use",
                               .host = "box"};
    for (int i = 0; i < 8; i++) {
        const struct message m = {.type = MESSAGE_WEB_LIST_GET,
                                  .request = 9,
                                  .web_list_get = {.index = core_catalog(w->core)->routes_index + 1,
                                                   .after = "",
                                                   .gateway = &said}};
        core_receive(w->core, w->now, GATEWAY, &m);
        world_commit(w);
    }
}

static int setup(void **state)
{
    const int rc = world_setup_led(state);
    struct world *w = *state;
    blocked = 0;
    world_send = w->core->env.send;
    w->core->env.send = on_send;
    w->alive[1] = true;
    apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                              .command_namespace_put = {.name = "shop", .owner = "olga"}});
    core_peer_open(w->core, w->now, GATEWAY, &(struct identity){.role = ROLE_WEB, .name = {"w1"}});
    w->spec.web = true;
    return rc;
}

static void deploy(struct world *w, const char *name)
{
    static unsigned revision = 100;
    world_deploy(w, name, ++revision);
    settle(w);
}

static void erase(struct world *w, const char *name)
{
    apply(w, (struct command){.type = COMMAND_FUNCTION_DELETE,
                              .command_function_delete = {.name = name, .lease = ""}});
}

static void set(struct world *w, const char *key, const char *value)
{
    apply(w, (struct command){.type = COMMAND_SETTING, .command_setting = {key, value}});
    settle(w);
}

static void shows(struct world *w, const char *what, const char *name, const char *text)
{
    user_query(w, 1, what, name);
    expect_records(w, text);
}

static void a_port_stays_with_its_function(void **state)
{
    struct world *w = *state;
    deploy(w, "a");
    deploy(w, "b");
    deploy(w, "a");
    shows(w, "function", "a", "url=https://box:8501/ ");
    erase(w, "a");
    deploy(w, "c");
    shows(w, "function", "c", "url=https://box:8503/ ");
    deploy(w, "a");
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    settle(w);
    shows(w, "function", "a", "url=https://box:8501/ ");
    set(w, FUNCTIONS_PORTS_SETTING, "9000-9009");
    shows(w, "function", "b", "url=https://box:900");
    set(w, FUNCTIONS_PORTS_SETTING, "");
    shows(w, "function", "b", "url=https://box:8502/ ");
}

static void urls_name_the_oldest_gateway_that_is_connected(void **state)
{
    struct world *w = *state;
    struct web_gateway said = {.domain = "", .port = 8443, .certificate = "", .host = "added"};
    const struct message m = {.type = MESSAGE_WEB_LIST_GET,
                              .request = 9,
                              .web_list_get = {.after = "", .gateway = &said}};
    deploy(w, "a");
    apply(w, (struct command){.type = COMMAND_GATEWAY, .command_gateway.name = "w1"});
    apply(w, (struct command){.type = COMMAND_GATEWAY, .command_gateway.name = "w0"});
    core_peer_open(w->core, w->now, ADDED, &(struct identity){.role = ROLE_WEB, .name = {"w0"}});
    core_receive(w->core, w->now, ADDED, &m);
    shows(w, "function", "a", "url=https://box:8501/ ");
    core_peer_close(w->core, w->now, GATEWAY);
    shows(w, "function", "a", "url=https://added:8501/ ");
}

static struct port_user permanent(const char *function)
{
    return (struct port_user){function, ""};
}

static void ports_survive_a_snapshot_and_a_restore(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct state s;
    struct catalog copy = {}, restored = {.cluster_version = VERSION_LATEST};
    const struct port_range range = {8501, 10};
    uint32_t port = 0;
    deploy(w, "a");
    deploy(w, "b");
    erase(w, "a");
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    port_table_release(&copy.ports, permanent("b"), 1);
    assert_int_not_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    assert_int_equal(port_table_find(&restored.ports, range, "b"), 8502);
    assert_true(
        status_is_ok(port_table_choose(&restored.ports, range, permanent("c"), 0, &port, nullptr)));
    assert_int_equal(port, 8503);
    catalog_close(&copy);
    catalog_close(&restored);
    arena_close(&a);
}

static void another_function_gets_a_freed_port_only_after_its_rest(void **)
{
    struct port_table t = {};
    const struct port_range range = {8501, 1};
    uint32_t port = 0;
    assert_int_equal(port_table_put(&t, "shop/a", 8501, 1, nullptr).code, STATUS_OK);
    assert_int_equal(port_table_put(&t, "b", 8501, 1, nullptr).code, STATUS_CONFLICT);
    assert_int_equal(port_table_put(&t, "b", 443, 1, nullptr).code, STATUS_INVALID);
    port_table_release(&t, permanent("shop/a"), 5);
    assert_int_equal(port_table_choose(&t, range, permanent("shop/a"), 5, &port, nullptr).code,
                     STATUS_OK);
    port_table_forget_namespace(&t, "shop");
    assert_int_equal(port_table_choose(&t, range, permanent("shop/a"), 5, &port, nullptr).code,
                     STATUS_LIMIT);
    assert_int_equal(
        port_table_choose(&t, range, permanent("b"), PORT_REST_MS + 4, &port, nullptr).code,
        STATUS_LIMIT);
    assert_int_equal(
        port_table_choose(&t, range, permanent("b"), PORT_REST_MS + 5, &port, nullptr).code,
        STATUS_OK);
    port_table_close(&t);
}

/* 0: there is no port. */
static uint32_t choice(const struct port_table *t, const char *function, const char *run_owner)
{
    uint32_t port = 0;
    const struct status s =
        port_table_choose(t, (struct port_range){8501, 2}, (struct port_user){function, run_owner},
                          9, &port, nullptr);
    return status_is_ok(s) ? port : 0;
}

static void a_finished_run_leaves_its_ports_to_the_next_run_of_its_owner(void **)
{
    struct port_table first = {}, t = {};
    struct arena a = {};
    struct state exported = {};
    assert_int_equal(port_table_put(&first, "shop/api-r1", 8501, 1, nullptr).code, STATUS_OK);
    assert_int_equal(port_table_put(&first, "shop/page-r1", 8502, 1, nullptr).code, STATUS_OK);
    assert_int_equal(choice(&first, "shop/page-r2", "user/ann"), 0);
    port_table_release(&first, (struct port_user){"shop/api-r1", "user/ann"}, 5);
    port_table_release(&first, (struct port_user){"shop/page-r1", "user/ann"}, 5);
    assert_int_equal(port_table_export(&first, &a, &exported).code, STATUS_OK);
    assert_int_equal(port_table_import(&t, &exported, nullptr).code, STATUS_OK);

    assert_int_equal(choice(&t, "shop/page-r2", "user/ann"), 8502);
    assert_int_equal(choice(&t, "shop/api-r2", "user/ann"), 8501);
    assert_int_equal(choice(&t, "shop/page-r2", "user/bob"), 0);
    assert_int_equal(choice(&t, "lab/page-r2", "user/ann"), 0);
    assert_int_equal(choice(&t, "shop/page", ""), 0);
    assert_int_equal(port_table_put(&t, "shop/page-r2", 8502, 9, nullptr).code, STATUS_OK);
    assert_int_equal(choice(&t, "shop/page-r3", "user/ann"), 8501);
    port_table_forget_namespace(&t, "shop");
    assert_int_equal(choice(&t, "shop/page-r3", "user/ann"), 0);
    port_table_close(&first);
    port_table_close(&t);
    arena_close(&a);
}

static void a_namespace_leaves_ports_to_the_others(void **state)
{
    struct world *w = *state;
    set(w, FUNCTIONS_PORTS_SETTING, "9000-9003");
    const char *const names[] = {"a", "b", "c", "d", "shop/a", "shop/b"};
    for (size_t i = 0; i < countof(names); i++) {
        deploy(w, names[i]);
        if (i == 3) {
            shows(w, "why", "d",
                  "d has no URL: its namespace has its share of functions.ports, 3 of 4");
        }
    }
    shows(w, "function", "shop/a", "url=https://box:9003/ ");
    shows(w, "why", "shop/b", "all ports of functions.ports are taken");
    world_run(w, 12000);
    shows(w, "alerts", "", "url_unavailable");
    set(w, FUNCTIONS_PORTS_SETTING, "9000-9099");
    shows(w, "function", "d", "url=https://box:9004/ ");
    user_query(w, 1, "alerts", "");
    assert_null(strstr(w->records, "url_unavailable"));
}

static void only_a_new_function_avoids_a_blocked_port(void **state)
{
    struct world *w = *state;
    blocked = 8501;
    deploy(w, "a");
    shows(w, "function", "a", "url=https://box:8502/ ");
    blocked = 8502;
    settle(w);
    world_run(w, 12000);
    shows(w, "function", "a", "url=https://box:8502/ ");
    shows(w, "why", "a", "skep-web w1 cannot open the port 8502 of a: in use");
    shows(w, "alerts", "", "url_unavailable");
}

static void a_url_has_the_host_that_the_user_has_reached(void **state)
{
    struct world *w = *state;
    deploy(w, "a");
    core_peer_host(w->core, 1, "[fd00::1]");
    shows(w, "function", "a", "url=https://[fd00::1]:8501/ ");
    core_peer_host(w->core, 1, "a@b/");
    shows(w, "function", "a", "url=https://box:8501/ ");
}

static void some_functions_get_no_port(void **state)
{
    struct world *w = *state;
    const struct catalog *k = core_catalog(w->core);
    apply(w, (struct command){
                 .type = COMMAND_NAMESPACE_PUT,
                 .command_namespace_put = {.name = "ward", .owner = "olga", .is_private = true}});
    deploy(w, "ward/a");
    assert_null(k->ports.entries);
    struct errmsg why;
    assert_false(status_is_ok(
        function_port_check(w->core, w->now, catalog_function_find(k, "ward/a"), &why)));
    assert_non_null(strstr(why.text, "skep setting set functions.domain"));
    set(w, FUNCTIONS_DOMAIN_SETTING, "fn.test");
    deploy(w, "a");
    set(w, FUNCTIONS_PORTS_SETTING, "none");
    set(w, FUNCTIONS_DOMAIN_SETTING, "");
    shows(w, "why", "a", "a has no URL: the setting functions.ports is none");
    assert_null(k->ports.entries);
}

static void the_settings_refuse_bad_values(void **)
{
    const char *const ranges[] = {"8501",        "1023-1030", "9-8",   "9001-9000", "2000-3000",
                                  "65535-65536", "8501-",     "-8501", "8501-8502x"};
    const char *const hosts[] = {"a b/c", "*", "*.com", "a.test:443", "1.2.3", "Upper.test"};
    for (size_t i = 0; i < countof(ranges); i++) {
        assert_int_equal(setting_check(FUNCTIONS_PORTS_SETTING, ranges[i], nullptr).code,
                         STATUS_INVALID);
    }
    for (size_t i = 0; i < countof(hosts); i++) {
        assert_int_equal(setting_check(GATEWAY_NAMES_SETTING, hosts[i], nullptr).code,
                         STATUS_INVALID);
    }
    assert_int_equal(setting_check(FUNCTIONS_PORTS_SETTING, "2000-2999", nullptr).code, STATUS_OK);
    assert_int_equal(
        setting_check(GATEWAY_NAMES_SETTING, "box, *.a.test,::2,1.2.3.4", nullptr).code, STATUS_OK);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_port_stays_with_its_function),
        TEST(urls_name_the_oldest_gateway_that_is_connected),
        TEST(ports_survive_a_snapshot_and_a_restore),
        TEST(another_function_gets_a_freed_port_only_after_its_rest),
        TEST(a_finished_run_leaves_its_ports_to_the_next_run_of_its_owner),
        TEST(a_namespace_leaves_ports_to_the_others),
        TEST(only_a_new_function_avoids_a_blocked_port),
        TEST(a_url_has_the_host_that_the_user_has_reached),
        TEST(some_functions_get_no_port),
        TEST(the_settings_refuse_bad_values),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
