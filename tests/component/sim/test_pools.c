/* The life of a pool's machines, one situation at a time, in the world of the scenario `pools`. */
#include "simulations/pool_world.h"

#include "common/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <string.h>
#include <cmocka.h>

enum { MINUTE_S = 60 };

static int setup(void **state)
{
    struct pool_world *w = mem_must(mem_zalloc(1, sizeof *w));
    pool_world_open(w, &(struct simulation_options){.seed = 1});
    *state = w;
    return 0;
}

static int teardown(void **state)
{
    pool_world_close(*state);
    mem_free(*state);
    return 0;
}

static void run(struct pool_world *w, uint64_t seconds)
{
    for (const uint64_t until_us = w->now_us + POOL_S(seconds); w->now_us < until_us;) {
        pool_world_step(w);
    }
    assert_string_equal(w->result.failure, "");
}

static void admin(struct pool_world *w, const char *action, const char *name, const char *args)
{
    if (pool_world_admin(w, action, name, args) != STATUS_OK) {
        fail_msg("%s: %s", action, (const char *)w->text.data);
    }
}

static void set(struct pool_world *w, const char *args)
{
    admin(w, "pool.set", POOL_NAME, args);
}

static void shows(struct pool_world *w, const char *what, const char *text)
{
    const char *rows = pool_world_query(w, what, strcmp(what, "pool") == 0 ? POOL_NAME : "");
    if (strstr(rows, text) == NULL) {
        fail_msg("no \"%s\" in\n%s", text, rows);
    }
}

static void no_pool_alert(struct pool_world *w)
{
    const char *rows = pool_world_query(w, "alerts", "");
    if (strstr(rows, "kind=pool_") != NULL) {
        fail_msg("%s", rows);
    }
}

static const struct catalog_pool *pool(const struct pool_world *w)
{
    return catalog_pool_find(pool_world_catalog(w), POOL_NAME);
}

static uint32_t in_state(const struct pool_world *w, enum machine_state state)
{
    uint32_t count = 0;
    for (const struct catalog_machine *m = pool(w)->machines; m != NULL; m = m->next) {
        count += m->state == state;
    }
    return count;
}

static void run_until_one(struct pool_world *w, enum machine_state state)
{
    for (uint64_t steps = 0; in_state(w, state) == 0; steps++) {
        assert_true(steps < POOL_S(3600) / POOL_STEP_US);
        pool_world_step(w);
    }
}

static struct pool_world *with_machines(void **state, const char *args, uint32_t count)
{
    struct pool_world *w = *state;
    set(w, args);
    run(w, UINT64_C(3) * MINUTE_S);
    assert_int_equal(in_state(w, MACHINE_JOINED), count);
    return w;
}

static struct name name_of(const struct host *h)
{
    struct name name;
    memcpy(name.text, h->name, sizeof name.text);
    return name;
}

/* ---- Growing and shrinking ---- */

static void min_brings_machines_and_their_size_is_learned(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=5 cpu=8 memory=1Gi", 2);
    shows(w, "pool", "kind=managed state=ok min=2 max=5 machines=2 ready=2");
    shows(w, "pool", "cpu_millis=4000 memory_bytes=4294967296 gpus=0 gpu_model= size_from=node");
    assert_in_range(pool(w)->boot_ms, 45000, 70000);
    assert_int_equal(w->adds, 2);
    no_pool_alert(w);
}

static void without_a_runner_nothing_is_asked_for_and_an_alert_says_so(void **state)
{
    struct pool_world *w = *state;
    runner_kill(w, 0);
    set(w, "min=1 max=1");
    run(w, 50);
    no_pool_alert(w);
    run(w, 20);
    shows(w, "alerts", "alert=pool_no_runner/pool/cpu");
    shows(w, "pool", "state=no_runner min=1 max=1 machines=0");
    runner_start(w, 0);
    run(w, 90);
    shows(w, "pool", "ready=1");
    no_pool_alert(w);
}

static void two_runners_share_the_orders(void **state)
{
    runner_start(*state, 1);
    assert_int_equal(with_machines(state, "min=9 max=9", 9)->adds, 9);
}

static void a_leaving_machine_is_taken_back_before_another_is_added(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=4", 2);
    for (int i = 0; i < 2 * HOST_SLOTS; i++) {
        pool_world_invoke(w, true, 600);
    }
    run(w, 5);
    set(w, "min=1 max=1");
    run_until_one(w, MACHINE_LEAVING);
    run(w, UINT64_C(2) * MINUTE_S);
    assert_null(strstr(pool_world_query(w, "alerts", ""), "drain_waits"));
    set(w, "min=2 max=4");
    run(w, 5);
    assert_int_equal(in_state(w, MACHINE_JOINED), 2);
    assert_int_equal(w->adds, 2);
}

static void a_drain_does_not_look_like_more_load(void **state)
{
    struct pool_world *w = with_machines(state, "min=3 max=3", 3);
    for (int i = 0; i < 2 * HOST_SLOTS - 1; i++) {
        pool_world_invoke(w, true, 1000);
    }
    set(w, "min=0");
    run_until_one(w, MACHINE_LEAVING);
    const uint64_t moves = w->moves;
    run(w, 30);
    assert_int_equal(in_state(w, MACHINE_JOINED), 2);
    assert_int_equal(w->moves, moves);
}

static void a_new_leader_keeps_a_spare_machine_until_the_load_falls(void **state)
{
    struct pool_world *w = with_machines(state, "min=4 max=4", 4);
    for (int i = 0; i < 2 * HOST_SLOTS; i++) {
        pool_world_invoke(w, true, i < 2 ? 12 * MINUTE_S : 19 * MINUTE_S);
    }
    set(w, "min=0");
    pool_world_failover(w, 0);
    run(w, UINT64_C(11) * MINUTE_S);
    assert_int_equal(in_state(w, MACHINE_JOINED), 3);
    run(w, UINT64_C(6) * MINUTE_S);
    assert_int_equal(in_state(w, MACHINE_JOINED), 2);
}

static void work_that_max_forbids_raises_an_alert(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=1", 1);
    for (int i = 0; i < 3 * HOST_SLOTS; i++) {
        pool_world_invoke(w, true, 300);
    }
    run(w, UINT64_C(2) * MINUTE_S);
    shows(w, "alerts", "alert=pool_at_max/pool/cpu");
    set(w, "max=3");
    run(w, UINT64_C(2) * MINUTE_S);
    no_pool_alert(w);
}

/* ---- Replacing ---- */

static void new_options_replace_a_tenth_at_once_and_the_new_machines_come_first(void **state)
{
    struct pool_world *w = with_machines(state, "min=12 max=30 option=image=1", 12);
    set(w, "option=image=2");
    uint32_t most = 0;
    for (int s = 0; s < 15 * MINUTE_S; s++) {
        run(w, 1);
        const uint32_t coming = in_state(w, MACHINE_WANTED) + in_state(w, MACHINE_BOOTING);
        assert_in_range(in_state(w, MACHINE_JOINED), 12, 14);
        most = coming > most ? coming : most;
    }
    assert_int_equal(most, 2);
    assert_int_equal(w->adds, 24);
    shows(w, "pool", "machines=12 ready=12 booting=0 leaving=0 lost=0 outdated=0");
}

static void at_max_the_old_machine_goes_first_and_broken_options_cost_only_that_one(void **state)
{
    struct pool_world *w = with_machines(state, "min=3 max=3", 3);
    w->faults.never_join = 1000;
    set(w, "option=image=broken");
    for (int minute = 0; minute < 90; minute++) {
        run(w, MINUTE_S);
        assert_in_range(hosts_count(w), 2, 3);
        assert_int_equal(in_state(w, MACHINE_JOINED), 2);
    }
}

static void the_same_options_again_replace_nothing(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=2 option=a=1 option=b=2", 1);
    set(w, "option=b=2 option=a=1 label=zone=x max=3");
    run(w, UINT64_C(5) * MINUTE_S);
    assert_int_equal(w->adds, 1);
}

static void max_age_replaces_a_machine(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=2 max_age=10m", 1);
    const struct name first = name_of(w->hosts);
    run(w, UINT64_C(7) * MINUTE_S);
    assert_int_equal(w->adds, 1);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_null(host_find(w, first.text));
    assert_int_equal(in_state(w, MACHINE_JOINED), 1);
}

static void a_lost_machine_is_replaced_and_removed_although_leaders_change(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=4", 2);
    const struct name dead = name_of(w->hosts);
    host_agent_kill(w->hosts);
    run(w, 50);
    assert_int_equal(w->adds, 2);
    for (int i = 0; i < 4; i++) {
        assert_non_null(host_find(w, dead.text));
        pool_world_failover(w, 0);
        run(w, UINT64_C(3) * MINUTE_S);
    }
    assert_null(host_find(w, dead.text));
    shows(w, "pool", "machines=2 ready=2");
}

static void a_new_leader_takes_no_lost_machine_back(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=2", 2);
    host_agent_kill(w->hosts);
    run_until_one(w, MACHINE_LEAVING);
    pool_world_failover(w, 0);
    run(w, 30);
    assert_int_equal(in_state(w, MACHINE_LEAVING), 1);
}

static void nothing_is_replaced_while_more_than_a_fifth_is_lost(void **state)
{
    struct pool_world *w = with_machines(state, "min=5 max=10", 5);
    host_cut(w->hosts, POOL_S(30) * MINUTE_S);
    host_cut(w->hosts->next, POOL_S(30) * MINUTE_S);
    const uint64_t moves = w->moves;
    run(w, UINT64_C(25) * MINUTE_S);
    shows(w, "pool", "2 nodes are lost, so none is replaced");
    run(w, UINT64_C(10) * MINUTE_S);
    shows(w, "pool", "machines=5 ready=5");
    assert_int_equal(w->moves, moves);
}

static void machines_that_the_provider_has_ended_are_replaced_despite_the_brake(void **state)
{
    struct pool_world *w = with_machines(state, "min=3 max=3", 3);
    while (w->hosts != NULL) {
        host_end(w->hosts);
    }
    run(w, UINT64_C(5) * MINUTE_S);
    shows(w, "pool", "machines=3 ready=3");
}

static void an_operator_who_removes_the_node_ends_the_machine(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=1", 1);
    const struct name first = name_of(w->hosts);
    admin(w, "node.remove", first.text, "");
    run(w, UINT64_C(2) * MINUTE_S);
    assert_null(host_find(w, first.text));
    shows(w, "pool", "machines=1 ready=1");
}

static void a_cordoned_machine_stays(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=2", 2);
    const struct name held = name_of(w->hosts);
    admin(w, "node.cordon", held.text, "");
    set(w, "min=0");
    run(w, UINT64_C(20) * MINUTE_S);
    assert_int_equal(hosts_count(w), 1);
    assert_non_null(host_find(w, held.text));
    shows(w, "machines", "state=cordoned");
}

static void a_cordoned_machine_may_reboot_and_is_removed_if_it_stays_lost(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=1", 1);
    const struct name held = name_of(w->hosts);
    admin(w, "node.cordon", held.text, "");
    host_cut(w->hosts, POOL_S(5) * MINUTE_S);
    run(w, UINT64_C(8) * MINUTE_S);
    assert_non_null(host_find(w, held.text));
    shows(w, "machines", "state=cordoned");
    host_agent_kill(w->hosts);
    run(w, UINT64_C(11) * MINUTE_S);
    assert_null(host_find(w, held.text));
}

static void a_machine_whose_gpus_fail_for_ten_minutes_is_replaced(void **state)
{
    struct pool_world *w = *state;
    w->gpu_state = GPU_STATE_OK;
    (void)with_machines(state, "min=2 max=3", 2);
    const struct name failed = name_of(w->hosts->next);
    w->hosts->gpus.state = w->hosts->next->gpus.state = GPU_STATE_FAILING;
    run(w, UINT64_C(9) * MINUTE_S);
    assert_int_equal(w->adds, 2);
    w->hosts->gpus.state = GPU_STATE_OK;
    run(w, UINT64_C(4) * MINUTE_S);
    assert_null(host_find(w, failed.text));
    assert_int_equal(w->adds, 3);
    shows(w, "pool", "machines=2 ready=2");
}

static void gpus_break(void **state, const char *args, uint32_t working_min)
{
    struct pool_world *w = *state;
    w->gpu_state = GPU_STATE_OK;
    (void)with_machines(state, args, 3);
    w->gpu_state = GPU_STATE_FAILING;
    set(w, "option=image=broken");
    run(w, UINT64_C(40) * MINUTE_S);
    uint32_t working = 0;
    for (const struct host *h = w->hosts; h != NULL; h = h->next) {
        working += h->gpus.state == GPU_STATE_OK;
    }
    assert_int_equal(working, working_min);
    assert_in_range(hosts_count(w), working_min, working_min + 1);
}

static void an_image_whose_gpus_fail_displaces_no_machine(void **state)
{
    gpus_break(state, "min=3 max=6", 3);
}

static void at_max_an_image_whose_gpus_fail_displaces_one_machine(void **state)
{
    gpus_break(state, "min=3 max=3", 2);
}

/* ---- Providers that fail ---- */

static void machines_that_never_join_are_tried_ever_more_rarely(void **state)
{
    struct pool_world *w = *state;
    w->faults.never_join = 1000;
    set(w, "min=3 max=3");
    run(w, UINT64_C(60) * MINUTE_S);
    assert_int_equal(w->adds, 9);
    assert_int_equal(hosts_count(w), 0);
    shows(w, "alerts", "alert=pool_join_fails/pool/cpu");
    pool_world_failover(w, 0);
    run(w, UINT64_C(50) * MINUTE_S);
    assert_int_equal(w->adds, 11);
    w->faults.never_join = 0;
    run(w, UINT64_C(6) * MINUTE_S);
    admin(w, "pool.resume", POOL_NAME, "");
    run(w, UINT64_C(2) * MINUTE_S);
    shows(w, "pool", "ready=3");
    no_pool_alert(w);
}

static void one_slow_boot_does_not_lengthen_boot_max(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=2", 1);
    w->boot_s = 9 * MINUTE_S;
    set(w, "min=2");
    run(w, UINT64_C(10) * MINUTE_S);
    shows(w, "pool", "ready=2");
    shows(w, "pool", "boot_max_ms=600000");
}

static void a_quota_is_asked_again_after_five_minutes(void **state)
{
    struct pool_world *w = *state;
    w->faults.quota = 1;
    (void)with_machines(state, "min=2 max=2", 1);
    shows(w, "alerts", "text=the provider's add fails (quota)");
    shows(w, "pool", "state=backoff");
    w->faults.quota = 0;
    run(w, 100);
    assert_int_equal(w->adds, 2);
    run(w, 100);
    shows(w, "pool", "state=ok min=2 max=2 machines=2 ready=2");
    no_pool_alert(w);
}

static void a_denial_lasts_until_the_pool_or_its_runner_changes(void **state)
{
    struct pool_world *w = *state;
    w->faults.error = "denied";
    set(w, "min=1 max=1");
    run(w, UINT64_C(30) * MINUTE_S);
    assert_int_equal(w->adds, 1);
    shows(w, "alerts", "alert=pool_provider_fails/pool/cpu");
    runner_start(w, 0);
    run(w, MINUTE_S);
    assert_int_equal(w->adds, 2);
    w->faults.error = NULL;
    set(w, "option=role=other");
    run(w, 90);
    shows(w, "pool", "machines=1 ready=1");
}

static void other_errors_double_the_pause_up_to_ten_minutes(void **state)
{
    struct pool_world *w = *state;
    w->faults.error = "rubbish";
    set(w, "min=1 max=1");
    run(w, 20);
    no_pool_alert(w);
    run(w, UINT64_C(35) * MINUTE_S); /* 10 + 20 + ... + 320 + 600 + 600 seconds */
    assert_int_equal(w->adds, 9);
    shows(w, "alerts", "alert=pool_provider_fails/pool/cpu");
}

static void a_doubled_machine_is_removed_with_its_double(void **state)
{
    struct pool_world *w = *state;
    w->faults.twice = 1000;
    set(w, "min=1 max=1");
    run_until_one(w, MACHINE_BOOTING);
    w->faults.twice = 0;
    assert_int_equal(hosts_count(w), 2);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_int_equal(hosts_count(w), 1);
    shows(w, "pool", "machines=1 ready=1");
}

static void a_pool_keeps_its_capacity_although_every_machine_is_doubled(void **state)
{
    struct pool_world *w = *state;
    w->faults.twice = 1000;
    set(w, "min=3 max=6");
    run(w, 90);
    for (int s = 0; s < 20 * MINUTE_S; s++) {
        run(w, 1);
        assert_in_range(in_state(w, MACHINE_JOINED), 3, 4);
        assert_true(w->now_us - w->hosts->created_us < POOL_S(10) * MINUTE_S);
    }
}

static void a_doubled_machine_does_not_wait_long_for_a_successor(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=2", 1);
    w->faults.error = "denied";
    (void)host_create(w, w->hosts->name, false);
    run(w, UINT64_C(5) * MINUTE_S);
    assert_int_equal(hosts_count(w), 0);
}

static void a_listed_machine_without_a_record_is_removed_after_five_minutes(void **state)
{
    struct pool_world *w = with_machines(state, "max=1", 0);
    (void)host_create(w, "left-over", false);
    run(w, UINT64_C(4) * MINUTE_S);
    shows(w, "machines", "name=left-over pool=cpu state=stray");
    pool_world_failover(w, 0);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_int_equal(hosts_count(w), 0);
    assert_null(pool(w)->machines);
}

static void a_deposed_leader_removes_none_of_the_new_machines(void **state)
{
    struct pool_world *w = with_machines(state, "max=2", 0);
    runner_start(w, 1);
    pool_world_failover(w, 20 * MINUTE_S);
    set(w, "min=2");
    run(w, UINT64_C(25) * MINUTE_S);
    assert_int_equal(hosts_count(w), 2);
    assert_int_equal(w->adds, 2);
}

static void an_empty_list_is_not_believed_while_nodes_are_connected(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=2", 2);
    w->faults.list_empty = true;
    host_cut(w->hosts, POOL_S(5) * MINUTE_S);
    run(w, UINT64_C(4) * MINUTE_S);
    shows(w, "alerts", "the list is empty although nodes are connected");
    run(w, UINT64_C(2) * MINUTE_S);
    assert_int_equal(w->adds, 2);
    shows(w, "pool", "machines=2 ready=2");
}

/* ---- Pausing and deleting ---- */

static void a_paused_pool_changes_nothing(void **state)
{
    struct pool_world *w = with_machines(state, "min=1 max=3", 1);
    admin(w, "pool.pause", POOL_NAME, "");
    (void)host_create(w, "left-over", false);
    set(w, "min=2 option=image=2");
    run(w, UINT64_C(20) * MINUTE_S);
    assert_int_equal(hosts_count(w), 2);
    assert_int_equal(w->adds, 1);
    shows(w, "alerts", "alert=pool_paused/pool/cpu");
    assert_int_equal(pool_world_admin(w, "pool.delete", POOL_NAME, ""), STATUS_CONFLICT);
    admin(w, "pool.resume", POOL_NAME, "");
    run(w, UINT64_C(15) * MINUTE_S);
    shows(w, "pool", "machines=2 ready=2 booting=0 leaving=0 lost=0 outdated=0");
}

static void deleting_waits_for_the_work(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=2", 2);
    pool_world_invoke(w, true, 300);
    run(w, 5);
    admin(w, "pool.delete", POOL_NAME, "");
    run(w, 280);
    assert_int_equal(hosts_count(w), 1);
    shows(w, "pool", "state=deleting");
    assert_int_equal(pool_world_admin(w, "pool.set", POOL_NAME, "max=3"), STATUS_CONFLICT);
    run(w, MINUTE_S);
    assert_int_equal(w->result.done, 1);
    assert_null(w->hosts);
    assert_null(pool(w));
    assert_null(pool_world_catalog(w)->nodes);
}

static void a_forgotten_pool_leaves_its_nodes_to_a_later_pool_of_its_name(void **state)
{
    struct pool_world *w = with_machines(state, "min=2 max=2", 2);
    admin(w, "pool.delete", POOL_NAME, "force=true");
    assert_null(pool(w));
    assert_int_equal(HASH_COUNT(pool_world_catalog(w)->nodes), 2);
    (void)with_machines(state, "min=2 max=2", 2);
    assert_int_equal(w->adds, 2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(min_brings_machines_and_their_size_is_learned),
        TEST(without_a_runner_nothing_is_asked_for_and_an_alert_says_so),
        TEST(two_runners_share_the_orders),
        TEST(a_leaving_machine_is_taken_back_before_another_is_added),
        TEST(a_drain_does_not_look_like_more_load),
        TEST(a_new_leader_keeps_a_spare_machine_until_the_load_falls),
        TEST(work_that_max_forbids_raises_an_alert),
        TEST(new_options_replace_a_tenth_at_once_and_the_new_machines_come_first),
        TEST(at_max_the_old_machine_goes_first_and_broken_options_cost_only_that_one),
        TEST(the_same_options_again_replace_nothing),
        TEST(max_age_replaces_a_machine),
        TEST(a_lost_machine_is_replaced_and_removed_although_leaders_change),
        TEST(a_new_leader_takes_no_lost_machine_back),
        TEST(nothing_is_replaced_while_more_than_a_fifth_is_lost),
        TEST(machines_that_the_provider_has_ended_are_replaced_despite_the_brake),
        TEST(an_operator_who_removes_the_node_ends_the_machine),
        TEST(a_cordoned_machine_stays),
        TEST(a_cordoned_machine_may_reboot_and_is_removed_if_it_stays_lost),
        TEST(a_machine_whose_gpus_fail_for_ten_minutes_is_replaced),
        TEST(an_image_whose_gpus_fail_displaces_no_machine),
        TEST(at_max_an_image_whose_gpus_fail_displaces_one_machine),
        TEST(machines_that_never_join_are_tried_ever_more_rarely),
        TEST(one_slow_boot_does_not_lengthen_boot_max),
        TEST(a_quota_is_asked_again_after_five_minutes),
        TEST(a_denial_lasts_until_the_pool_or_its_runner_changes),
        TEST(other_errors_double_the_pause_up_to_ten_minutes),
        TEST(a_doubled_machine_is_removed_with_its_double),
        TEST(a_pool_keeps_its_capacity_although_every_machine_is_doubled),
        TEST(a_doubled_machine_does_not_wait_long_for_a_successor),
        TEST(a_listed_machine_without_a_record_is_removed_after_five_minutes),
        TEST(a_deposed_leader_removes_none_of_the_new_machines),
        TEST(an_empty_list_is_not_believed_while_nodes_are_connected),
        TEST(a_paused_pool_changes_nothing),
        TEST(deleting_waits_for_the_work),
        TEST(a_forgotten_pool_leaves_its_nodes_to_a_later_pool_of_its_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
