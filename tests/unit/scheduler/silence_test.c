/* A silent node keeps its open work while its instances are replaced, and may return. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/silence.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { HOUR_MS = 3600000, MARGIN_MS = 200, GATEWAY = 10, KEY = 77 };

static void says(const struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", text, w->text);
    }
}

/* Deploys "g" with that minimum, and makes its instances ready. */
static void minimum_start(struct world *w, uint32_t min, uint32_t max)
{
    w->spec.scale_min = min;
    w->spec.scale_max = max;
    w->spec.timeout_ms = HOUR_MS;
    world_deploy(w, "g", 1);
    world_run(w, MARGIN_MS);
    for (unsigned k = 1; k <= min; k++) {
        agent_ready(w, k, k);
    }
    forget_lines(w);
}

static void silence(struct world *w, unsigned agent)
{
    w->alive[agent] = false;
    world_run(w, SILENCE_SHORT_MS + MARGIN_MS);
}

static void comes_back(struct world *w, unsigned agent)
{
    w->alive[agent] = true;
    agent_heartbeat(w, agent, 0);
    forget_lines(w);
    world_run(w, MARGIN_MS);
}

static void a_replacement_serves_beside_the_open_call(void **state)
{
    struct world *w = *state;
    minimum_start(w, 1, 1);
    agent_up(w, 2);
    user_call(w, 1, 1, "g", "open", 0);
    expect(w, "a1 invoke v1.1 i1 open\n");
    silence(w, 1);
    expect(w, "a2 start i2 g\n");
    agent_ready(w, 2, 2);
    user_call(w, 1, 2, "g", "new", 0);
    expect(w, "a2 invoke v2.1 i2 new\n");
    agent_result(w, 2, 2, 1, 2, STATUS_OK, "");
    forget_lines(w);
    world_run(w, SILENCE_LONG_MS - 2 * SILENCE_SHORT_MS);
    expect(w, "");
    comes_back(w, 1);
    says(w, "a2 stop i2 ");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "late");
    says(w, "u1 call_reply 1 OK late\n");
}

static void a_durable_attempt_is_not_repeated_after_a_gap(void **state)
{
    struct world *w = *state;
    minimum_start(w, 1, 1);
    agent_up(w, 2);
    user_spawn(w, 1, 1, &(struct spawn){.function = "g"});
    says(w, "a1 invoke v1.1 i1");
    silence(w, 1);
    agent_ready(w, 2, 2);
    forget_lines(w);
    world_run(w, SILENCE_LONG_MS - 2 * SILENCE_SHORT_MS);
    expect(w, "");
    world_run(w, SILENCE_SHORT_MS);
    says(w, "a2 invoke v1.2 i2");
}

static void a_reset_ends_the_wait(void **state)
{
    struct world *w = *state;
    minimum_start(w, 1, 1);
    user_call(w, 1, 1, "g", "", 0);
    silence(w, 1);
    agent_close(w, 1);
    world_run(w, SILENCE_SHORT_MS + MARGIN_MS);
    says(w, "u1 call_reply 1 UNKNOWN node n1 was lost (not connected)");
}

static void the_silence_is_explained(void **state)
{
    struct world *w = *state;
    minimum_start(w, 1, 1);
    silence(w, 1);
    user_query(w, 1, "node", "n1");
    expect_records(w, "state=suspect");
    expect_records(w, "silence=the leader does not hear n1");
    user_query(w, 2, "why", "g");
    expect_records(w, "its open work ends in 2");
}

/* i1 and its replacement i3 run on n1, and i2 on n2, which is silent. */
static void spread_is_lost(struct world *w, uint32_t max)
{
    agent_up(w, 2);
    w->spec.spread = "node";
    w->spec.concurrency = 4;
    minimum_start(w, 2, max);
    silence(w, 2);
    expect(w, "a1 start i3 g\n");
    agent_ready(w, 1, 3);
    user_call(w, 1, 1, "g", "", 0);
    user_call(w, 1, 2, "g", "", 0);
    says(w, ".1 i1 ");
    says(w, ".1 i3 ");
}

static void a_crowded_instance_finishes_and_stops(void **state)
{
    struct world *w = *state;
    spread_is_lost(w, 2);
    comes_back(w, 2);
    expect(w, "");
    for (unsigned k = 1; k <= 2; k++) {
        agent_result(w, 1, k, 1, 1, STATUS_OK, "");
        agent_result(w, 1, k, 1, 3, STATUS_OK, "");
    }
    world_run(w, MARGIN_MS);
    says(w, "a1 stop ");
    assert_null(strstr(w->text, "a2 stop"));
}

static void an_idle_instance_stays_for_the_spread_of_a_minimum(void **state)
{
    struct world *w = *state;
    spread_is_lost(w, 3);
    comes_back(w, 2);
    world_run(w, 3 * w->spec.idle_ms);
    expect(w, "");
    user_call(w, 1, 3, "g", "", 0);
    expect(w, "a2 invoke v3.1 i2 \n");
}

/* ---- Routes ---- */

static size_t listed;

static void route_note(void *, uint64_t, const struct message *m)
{
    listed = m->type == MESSAGE_ROUTE_UPDATE ? m->route_update.instances_count : listed;
}

static void a_lost_node_keeps_its_route_until_a_deploy(void **state)
{
    struct world *w = *state;
    struct web_gateway said = {.domain = "", .certificate = "", .router = "127.0.0.1:1"};
    minimum_start(w, 1, 1);
    instance_find(w->core, instance_n(w, 1))->key = KEY;
    w->core->env.send = route_note;
    core_peer_open(w->core, w->now, GATEWAY, &(struct identity){.role = ROLE_WEB, .name = {"web"}});
    core_receive(w->core, w->now, GATEWAY,
                 &(struct message){.type = MESSAGE_WEB_LIST_GET,
                                   .request = 1,
                                   .web_list_get = {.after = "", .gateway = &said}});
    function_state_find(w->core, "g")->route.gateways = 1;
    silence(w, 1);
    world_run(w, SILENCE_LONG_MS);
    assert_int_equal(core_stats(w->core).instances, 0);
    assert_int_equal(listed, 1);
    world_deploy(w, "g", 2);
    world_run(w, MARGIN_MS);
    assert_int_equal(listed, 0);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, world_setup_led, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_replacement_serves_beside_the_open_call),
        TEST(a_durable_attempt_is_not_repeated_after_a_gap),
        TEST(a_reset_ends_the_wait),
        TEST(the_silence_is_explained),
        TEST(a_crowded_instance_finishes_and_stops),
        TEST(an_idle_instance_stays_for_the_spread_of_a_minimum),
        TEST(a_lost_node_keeps_its_route_until_a_deploy),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
