/* Which cluster an agent obeys. Peer N leads the cluster that was bootstrapped at time N. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/core/allegiance.h"
#include "tests/unit/agent/recording.h"

#include <string.h>

enum { STALE = 1, OWN = 2, NEW = 3, OWN_TERM = 7 };

static struct cluster_id cluster_of(uint64_t peer)
{
    return (struct cluster_id){.id = id_make(peer, 0, peer), .kind = CLUSTER_ID_BOOTSTRAPPED};
}

/* Whether the agent obeys that peer after its lead. */
static bool obeys_as(struct recording *r, uint64_t peer, uint64_t term, struct cluster_id cluster,
                     bool empty)
{
    const struct message m = {
        .type = MESSAGE_LEAD,
        .term = term,
        .lead = {.leader = "s", .cluster = &cluster, .cluster_count = 1, .empty = empty}};
    recording_clear(r);
    agent_core_receive(r->core, r->now_us, peer, &m);
    return agent_core_leader(r->core) == peer;
}

static bool obeys(struct recording *r, uint64_t peer, uint64_t term, bool empty)
{
    return obeys_as(r, peer, term, cluster_of(peer), empty);
}

static void wait_ms(struct recording *r, uint64_t ms)
{
    r->now_us += ms * 1000;
}

static int setup(void **state)
{
    recording_setup(state);
    struct recording *r = *state;
    for (uint64_t peer = STALE; peer <= NEW; peer++) {
        const struct cluster_id cluster = cluster_of(peer);
        assert_true(status_is_ok(agent_core_peer_open_in(r->core, r->now_us, peer, &cluster)));
    }
    assert_true(obeys(r, OWN, OWN_TERM, false));
    return 0;
}

static void a_new_cluster_is_obeyed_in_a_lower_term_once_the_old_is_silent(void **state)
{
    struct recording *r = *state;
    receive_start(r, OWN, OWN_TERM, 1, 100, 100);
    assert_false(obeys(r, NEW, 2, false));
    wait_ms(r, CHANGE_WAIT_MS - 1);
    assert_false(obeys(r, NEW, 2, false));
    wait_ms(r, 1);
    assert_true(obeys(r, NEW, 2, false));
    recording_expect(r, "lead 3 term=2\nsend 3 node_register instances=1 attempts=0\n");
    assert_int_equal(agent_core_cluster_changes(r->core), 1);
    assert_string_equal(agent_core_refusal(r->core, NEW), "");
    assert_non_null(strstr(agent_core_refusal(r->core, OWN), "changed over"));
}

static void a_leader_that_answers_keeps_its_agent_against_a_higher_term(void **state)
{
    struct recording *r = *state;
    for (uint64_t beat = 1; beat <= 100; beat++) {
        assert_false(obeys(r, NEW, 99, false));
        assert_false(obeys(r, STALE, 99, false));
        agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){.sequence = 0});
        heartbeat_answer(r, OWN, beat, STATUS_OK);
        wait_ms(r, 1000);
    }
    assert_non_null(strstr(agent_core_refusal(r->core, NEW), "belongs to cluster c-"));
}

static void an_empty_cluster_never_gets_a_node_with_work(void **state)
{
    struct recording *r = *state;
    receive_start(r, OWN, OWN_TERM, 1, 100, 100);
    assert_false(obeys(r, NEW, OWN_TERM, true));
    wait_ms(r, 10 * CHANGE_BACK_WAIT_MS);
    assert_false(obeys(r, NEW, OWN_TERM, true));
    receive_stop(r, NEW, OWN_TERM, 1, true);
    assert_null(strstr(r->text, "kill"));
    assert_true(obeys(r, NEW, OWN_TERM, false)); /* A backup has been restored. */
}

static void an_idle_node_returns_from_an_empty_cluster_but_not_to_a_deposed_leader(void **state)
{
    struct recording *r = *state;
    assert_false(obeys(r, NEW, 2, true));
    wait_ms(r, CHANGE_WAIT_MS);
    assert_true(obeys(r, NEW, 2, true));
    assert_false(obeys(r, OWN, OWN_TERM - 1, false));
    assert_true(obeys(r, OWN, OWN_TERM, false));
    assert_false(obeys(r, NEW, 2, true));
}

static void an_earlier_bootstrap_waits_longer(void **state)
{
    struct recording *r = *state;
    assert_false(obeys(r, STALE, 99, false));
    wait_ms(r, CHANGE_BACK_WAIT_MS - 1);
    assert_false(obeys(r, STALE, 99, false));
    wait_ms(r, 1);
    assert_true(obeys(r, STALE, 99, false));
}

static void a_recovered_scheduler_is_obeyed_in_a_lower_term(void **state)
{
    struct recording *r = *state;
    struct cluster_id recovered = cluster_of(OWN);
    recovered.recovered_ms = 50;
    assert_false(obeys_as(r, NEW, 3, recovered, false));
    wait_ms(r, CHANGE_WAIT_MS);
    assert_true(obeys_as(r, NEW, 3, recovered, false));
}

static void an_upgrade_is_no_change_of_cluster(void **state)
{
    struct recording *r = *state;
    struct cluster_id cluster = {.id = {1, 1}, .kind = CLUSTER_ID_UPGRADING};
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    assert_false(obeys_as(r, 2, 4, cluster, false));
    assert_true(obeys_as(r, 2, 6, cluster, false));
    cluster = (struct cluster_id){.id = {2, 2}, .kind = CLUSTER_ID_UPGRADED};
    assert_true(obeys_as(r, 1, 7, cluster, false));
    assert_int_equal(agent_core_cluster_changes(r->core), 0);
}

int main(void)
{
#define OWNED(test) cmocka_unit_test_setup_teardown(test, setup, recording_teardown)
    const struct CMUnitTest tests[] = {
        OWNED(a_new_cluster_is_obeyed_in_a_lower_term_once_the_old_is_silent),
        OWNED(a_leader_that_answers_keeps_its_agent_against_a_higher_term),
        OWNED(an_empty_cluster_never_gets_a_node_with_work),
        OWNED(an_idle_node_returns_from_an_empty_cluster_but_not_to_a_deposed_leader),
        OWNED(an_earlier_bootstrap_waits_longer),
        OWNED(a_recovered_scheduler_is_obeyed_in_a_lower_term),
        cmocka_unit_test_setup_teardown(an_upgrade_is_no_change_of_cluster, recording_setup_led,
                                        recording_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
