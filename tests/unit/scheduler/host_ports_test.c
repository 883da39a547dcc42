/* Which ports of the cluster's hosts the leader opens, and when agents get the list. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/open_ports.h"
#include "scheduler/core/base/core_internal.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { AGENT = 101, GATEWAY = 7 };

#define DATABASE "default 10.0.0.5/32:5432/tcp\n"

static void (*world_send)(void *data, uint64_t peer, const struct message *m);
static char held[1024]; /* the agent's list */
static unsigned lists_sent;

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    if (m->type == MESSAGE_OPEN_PORT_LIST) {
        const struct bytes text = m->open_port_list.text;
        (void)snprintf(held, sizeof held, "%.*s", (int)text.size,
                       text.size > 0 ? (const char *)text.data : "");
        lists_sent++;
    } else if (peer != GATEWAY) {
        world_send(data, peer, m);
    }
}

static int setup(void **state)
{
    const int rc = world_setup_led(state);
    struct world *w = *state;
    world_send = w->core->env.send;
    w->core->env.send = on_send;
    held[0] = '\0';
    lists_sent = 0;
    return rc;
}

static void beat_with(struct world *w, uint64_t digest)
{
    const struct message m = {.type = MESSAGE_HEARTBEAT, .heartbeat.open_ports = digest};
    world_tick(w, 1000);
    core_receive(w->core, w->now, AGENT, &m);
    forget_lines(w);
}

static void beat(struct world *w)
{
    beat_with(w, open_ports_digest(bytes_of(held, strlen(held))));
}

static void set(struct world *w, const char *key, const char *value)
{
    user_admin(w, 7, "setting.set", key, "value", value);
    assert_string_equal(catalog_setting_find(core_catalog(w->core), key, ""), value);
    beat(w);
}

static void gateway_connect(struct world *w)
{
    const struct identity gateway = {.role = ROLE_WEB, .name = {"w1"}};
    core_peer_open(w->core, w->now, GATEWAY, &gateway);
    struct web_gateway said = {.domain = "",
                               .certificate = "",
                               .router = "10.0.0.5:9402",
                               .port = 443,
                               .http_port = 9443,
                               .acme_port = 80};
    const struct message m = {.type = MESSAGE_WEB_LIST_GET,
                              .request = 9,
                              .web_list_get = {.after = "", .gateway = &said}};
    core_receive(w->core, w->now, GATEWAY, &m);
}

static void only_an_exact_rule_of_a_named_namespace_opens_a_port(void **state)
{
    struct world *w = *state;
    set(w, "namespaces.egress", "10.0.0.5:5432");
    set(w, "namespace.default.egress", "internet, 10.0.0.0/24:5432, 10.0.0.5:5432-5433");
    assert_int_equal(lists_sent, 0);
    set(w, "namespace.default.egress", "internet, 10.0.0.5:5432");
    assert_string_equal(held, DATABASE);
    beat(w);
    assert_int_equal(lists_sent, 1);
    set(w, "namespace.default.egress", "internet");
    assert_string_equal(held, "");
}

static void the_ports_of_skep_are_never_opened(void **state)
{
    struct world *w = *state;
    const struct command scheduler = {.type = COMMAND_SCHEDULER_PUT,
                                      .command_scheduler_put = {"s9", "10.0.0.9:9400"}};
    assert_int_equal(world_apply(w, &scheduler).code, STATUS_OK);
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.address = "10.0.0.5:9401"});
    gateway_connect(w);
    set(w, "namespace.default.egress",
        "10.0.0.5:5432 10.0.0.5:7400 10.0.0.5:7401 10.0.0.5:7402 10.0.0.5:8443 10.0.0.5:8501 "
        "10.0.0.5:8999 10.0.0.5:9400 10.0.0.5:9401 10.0.0.5:9402 10.0.0.5:9443 10.0.0.5:443 "
        "10.0.0.5:80");
    assert_string_equal(held, DATABASE);
}

static void a_port_closes_when_skep_begins_to_use_it(void **state)
{
    struct world *w = *state;
    set(w, "namespace.default.egress", "10.0.0.5:5432");
    assert_string_equal(held, DATABASE);
    set(w, "functions.ports", "5400-5499");
    assert_string_equal(held, "");
}

static void no_port_opens_while_a_gateway_is_away(void **state)
{
    struct world *w = *state;
    const struct command member = {.type = COMMAND_GATEWAY, .command_gateway.name = "w1"};
    assert_int_equal(world_apply(w, &member).code, STATUS_OK);
    set(w, "namespace.default.egress", "10.0.0.5:5432 10.0.0.5:9443");
    assert_int_equal(lists_sent, 0);
    gateway_connect(w);
    beat(w);
    assert_string_equal(held, DATABASE);
}

static void node_join(struct world *w, unsigned node)
{
    agent_open(w, node);
    agent_register_empty(w, node);
}

static void a_new_agent_gets_the_list_before_its_first_heartbeat(void **state)
{
    struct world *w = *state;
    node_join(w, 2);
    user_admin(w, 7, "setting.set", "namespace.default.egress", "value", "10.0.0.5:5432");
    world_tick(w, 1000);
    assert_int_equal(lists_sent, 0);
    node_join(w, 4);
    assert_string_equal(held, DATABASE);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(only_an_exact_rule_of_a_named_namespace_opens_a_port),
        LED(the_ports_of_skep_are_never_opened),
        LED(a_port_closes_when_skep_begins_to_use_it),
        LED(no_port_opens_while_a_gateway_is_away),
        LED(a_new_agent_gets_the_list_before_its_first_heartbeat),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
