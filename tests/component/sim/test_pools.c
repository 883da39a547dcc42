/* The life of a pool's machines, one situation at a time, in the simulated world. */
#include "common/log.h"
#include "scheduler/state/pools.h"
#include "simulations/console.h"
#include "simulations/ledger.h"
#include "simulations/operators.h"
#include "simulations/pools.h"
#include "simulations/population.h"
#include "simulations/spawners.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <fcntl.h>
#include <string.h>
#include <cmocka.h>

#define LEFT_OVER POOL_NAME "-left" POOL_MARK

enum { MINUTE_S = 60, HOST_SLOTS = HOST_CPUS, STEP_US = 250000 };

static void on_time(struct world *w, void *, uint64_t)
{
    w->done = true;
}

static void run_us(struct world *w, uint64_t us)
{
    w->done = false;
    world_after(w, us, on_time, nullptr, 0);
    world_run(w);
    assert_string_equal(w->failure, "");
}

static void run(struct world *w, uint64_t seconds)
{
    run_us(w, seconds * SECOND_US);
}

/* Begins with a leader, one runner, the function "f" and no pool. */
static int setup(void **state)
{
    struct world *w = mem_must(mem_zalloc(1, sizeof *w));
    w->features = FEATURE_BIT(POOLS) | FEATURE_BIT(CLOUD_FAULTS);
    w->shape = feature_shape(w->features);
    population_open(w, 1);
    struct function *f = &w->pools->functions[0];
    function_parse(w, &w->pools->specs, f,
                   "{name: f, runtime: c, handler: ./handler, timeout: 20m, retries: {max: 20}, "
                   "resources: {cpu: 1, memory: 1Gi}, scaling: {max: 1000}}");
    f->start_ms_min = f->start_ms_max = 500;
    w->functions_count = 1;
    population_start(w);
    operators_start(w->operators);
    spawners_start(w->spawners);
    spawners_stop(w->spawners);
    operators_finalize(w->operators, world_now(w), true);
    operators_deploy(w->operators, world_now(w), f, 1);
    while (operators_busy(w->operators)) {
        run(w, 1);
    }
    *state = w;
    return 0;
}

static int teardown(void **state)
{
    population_close(*state);
    mem_free(*state);
    return 0;
}

static struct scheduler *leader(const struct world *w)
{
    struct scheduler *s = schedulers_leader(w->schedulers);
    assert_non_null(s);
    return s;
}

static const struct catalog *catalog(const struct world *w)
{
    return core_catalog(leader(w)->core);
}

static void failover(struct world *w)
{
    const struct scheduler *former = leader(w);
    schedulers_transfer(w, nullptr, 0);
    run(w, 1);
    assert_ptr_not_equal(leader(w), former);
}

static void invoke(struct world *w, uint64_t length_s)
{
    spawners_job(w->spawners, &w->functions[0])->run_us = length_s * SECOND_US;
}

static void on_reply(void *data, const struct message *m)
{
    *(enum status_code *)data = status_from_wire(m->reply.code);
}

/* args: "KEY=VALUE KEY=VALUE". */
static enum status_code ask(struct world *w, const char *action, const char *name, const char *args)
{
    char text[128];
    struct pair pairs[CONSOLE_ARGS_MAX];
    enum status_code code = STATUS_TIMEOUT;
    (void)snprintf(text, sizeof text, "%s", args);
    const struct message m = {.type = MESSAGE_ADMIN,
                              .request = 1,
                              .admin = {action, name, pairs, console_args(text, pairs)}};
    console_send(leader(w), 0, &m, (struct console_listener){on_reply, &code});
    run_us(w, STEP_US);
    return code;
}

static void admin(struct world *w, const char *action, const char *name, const char *args)
{
    assert_int_equal(ask(w, action, name, args), STATUS_OK);
}

static void set(struct world *w, const char *args)
{
    admin(w, "pool.set", POOL_NAME, args);
}

static void shows(struct world *w, const char *what, const char *text)
{
    const char *rows = console_query(leader(w), what, strcmp(what, "pool") == 0 ? POOL_NAME : "");
    if (strstr(rows, text) == nullptr) {
        fail_msg("no \"%s\" in\n%s", text, rows);
    }
}

static void no_pool_alert(struct world *w)
{
    const char *rows = console_query(leader(w), "alerts", "");
    if (strstr(rows, "kind=pool_") != nullptr) {
        fail_msg("%s", rows);
    }
}

static const struct catalog_pool *pool(const struct world *w)
{
    return catalog_pool_find(catalog(w), POOL_NAME);
}

static uint32_t in_state(const struct world *w, enum machine_state state)
{
    uint32_t count = 0;
    for (const struct catalog_machine *m = pool(w)->machines; m != nullptr; m = m->next) {
        count += m->state == state;
    }
    return count;
}

static void run_until_one(struct world *w, enum machine_state state)
{
    for (uint64_t steps = 0; in_state(w, state) == 0; steps++) {
        assert_true(steps < 3600 * SECOND_US / STEP_US);
        run_us(w, STEP_US);
    }
}

static struct world *with_machines(void **state, const char *args, uint32_t count)
{
    struct world *w = *state;
    set(w, args);
    run(w, UINT64_C(3) * MINUTE_S);
    assert_int_equal(in_state(w, MACHINE_JOINED), count);
    return w;
}

static struct name name_of(const struct cloud_host *h)
{
    struct name name;
    memcpy(name.text, h->name, sizeof name.text);
    return name;
}

/* ---- Growing and shrinking ---- */

static void min_brings_machines_and_their_size_is_learned(void **state)
{
    struct world *w = with_machines(state, "min=2 max=5 cpu=8 memory=1Gi", 2);
    shows(w, "pool", "kind=managed state=ok min=2 max=5 machines=2 ready=2");
    shows(w, "pool", "cpu_millis=4000 memory_bytes=4294967296 gpus=0 gpu_model= size_from=node");
    assert_in_range(pool(w)->boot_ms, 45000, 70000);
    assert_int_equal(w->cloud->adds, 2);
    no_pool_alert(w);
}

static void without_a_runner_nothing_is_asked_for_and_an_alert_says_so(void **state)
{
    struct world *w = *state;
    runner_kill(w->cloud, 0);
    set(w, "min=1 max=1");
    run(w, 50);
    no_pool_alert(w);
    run(w, 20);
    shows(w, "alerts", "alert=pool_no_runner/pool/cpu");
    shows(w, "pool", "state=no_runner min=1 max=1 machines=0");
    runner_start(w->cloud, 0);
    run(w, 90);
    shows(w, "pool", "ready=1");
    no_pool_alert(w);
}

static void two_runners_share_the_orders(void **state)
{
    runner_start(((struct world *)*state)->cloud, 1);
    assert_int_equal(with_machines(state, "min=9 max=9", 9)->cloud->adds, 9);
}

static void a_leaving_machine_is_taken_back_before_another_is_added(void **state)
{
    struct world *w = with_machines(state, "min=2 max=4", 2);
    for (int i = 0; i < 2 * HOST_SLOTS; i++) {
        invoke(w, 600);
    }
    run(w, 5);
    set(w, "min=1 max=1");
    run_until_one(w, MACHINE_LEAVING);
    run(w, UINT64_C(2) * MINUTE_S);
    assert_null(strstr(console_query(leader(w), "alerts", ""), "drain_waits"));
    set(w, "min=2 max=4");
    run(w, 5);
    assert_int_equal(in_state(w, MACHINE_JOINED), 2);
    assert_int_equal(w->cloud->adds, 2);
}

static void a_drain_does_not_look_like_more_load(void **state)
{
    struct world *w = with_machines(state, "min=3 max=3", 3);
    for (int i = 0; i < 2 * HOST_SLOTS - 1; i++) {
        invoke(w, 1000);
    }
    set(w, "min=0");
    run_until_one(w, MACHINE_LEAVING);
    const uint64_t moves = w->cloud->moves;
    run(w, 30);
    assert_int_equal(in_state(w, MACHINE_JOINED), 2);
    assert_int_equal(w->cloud->moves, moves);
}

static void a_new_leader_keeps_a_spare_machine_until_the_load_falls(void **state)
{
    struct world *w = with_machines(state, "min=4 max=4", 4);
    for (int i = 0; i < 2 * HOST_SLOTS; i++) {
        invoke(w, i < 2 ? 12 * MINUTE_S : 19 * MINUTE_S);
    }
    set(w, "min=0");
    failover(w);
    run(w, UINT64_C(11) * MINUTE_S);
    assert_int_equal(in_state(w, MACHINE_JOINED), 3);
    run(w, UINT64_C(6) * MINUTE_S);
    assert_int_equal(in_state(w, MACHINE_JOINED), 2);
}

static void work_that_max_forbids_raises_an_alert(void **state)
{
    struct world *w = with_machines(state, "min=1 max=1", 1);
    for (int i = 0; i < 3 * HOST_SLOTS; i++) {
        invoke(w, 300);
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
    struct world *w = with_machines(state, "min=12 max=30 option=image=1", 12);
    set(w, "option=image=2");
    uint32_t most = 0;
    for (int s = 0; s < 15 * MINUTE_S; s++) {
        run(w, 1);
        const uint32_t coming = in_state(w, MACHINE_WANTED) + in_state(w, MACHINE_BOOTING);
        assert_in_range(in_state(w, MACHINE_JOINED), 12, 14);
        most = coming > most ? coming : most;
    }
    assert_int_equal(most, 2);
    assert_int_equal(w->cloud->adds, 24);
    shows(w, "pool", "machines=12 ready=12 booting=0 leaving=0 lost=0 outdated=0");
}

static void at_max_broken_options_cost_no_machine(void **state)
{
    struct world *w = with_machines(state, "min=3 max=3", 3);
    w->cloud->faults.never_join = 1000;
    set(w, "option=image=broken");
    for (int minute = 0; minute < 90; minute++) {
        run(w, MINUTE_S);
        assert_in_range(hosts_count(w->cloud), 3, 4);
        assert_int_equal(in_state(w, MACHINE_JOINED), 3);
    }
}

static void the_same_options_again_replace_nothing(void **state)
{
    struct world *w = with_machines(state, "min=1 max=2 option=a=1 option=b=2", 1);
    set(w, "option=b=2 option=a=1 label=zone=x max=3");
    run(w, UINT64_C(5) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 1);
}

static void max_age_replaces_a_machine(void **state)
{
    struct world *w = with_machines(state, "min=1 max=2 max_age=10m", 1);
    const struct name first = name_of(w->cloud->hosts);
    run(w, UINT64_C(7) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 1);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_null(host_find(w->cloud, first.text));
    assert_int_equal(in_state(w, MACHINE_JOINED), 1);
}

static void a_lost_machine_is_replaced_and_removed_although_leaders_change(void **state)
{
    struct world *w = with_machines(state, "min=2 max=4", 2);
    const struct name dead = name_of(w->cloud->hosts);
    host_agent_kill(w->cloud->hosts);
    run(w, 50);
    assert_int_equal(w->cloud->adds, 2);
    for (int i = 0; i < 4; i++) {
        assert_non_null(host_find(w->cloud, dead.text));
        failover(w);
        run(w, UINT64_C(3) * MINUTE_S);
    }
    assert_null(host_find(w->cloud, dead.text));
    shows(w, "pool", "machines=2 ready=2");
}

static void a_new_leader_takes_no_lost_machine_back(void **state)
{
    struct world *w = with_machines(state, "min=2 max=2", 2);
    host_agent_kill(w->cloud->hosts);
    run_until_one(w, MACHINE_LEAVING);
    failover(w);
    run(w, 30);
    assert_int_equal(in_state(w, MACHINE_LEAVING), 1);
}

static void nothing_is_replaced_while_more_than_a_fifth_is_lost(void **state)
{
    struct world *w = with_machines(state, "min=5 max=10", 5);
    host_cut(w->cloud->hosts, 30 * SECOND_US * MINUTE_S);
    host_cut(w->cloud->hosts->next, 30 * SECOND_US * MINUTE_S);
    const uint64_t moves = w->cloud->moves;
    run(w, UINT64_C(25) * MINUTE_S);
    shows(w, "pool", "2 nodes are lost, so none is replaced");
    run(w, UINT64_C(10) * MINUTE_S);
    shows(w, "pool", "machines=5 ready=5");
    assert_int_equal(w->cloud->moves, moves);
}

static void machines_that_the_provider_has_ended_are_replaced_despite_the_brake(void **state)
{
    struct world *w = with_machines(state, "min=3 max=3", 3);
    while (w->cloud->hosts != nullptr) {
        host_end(w->cloud, w->cloud->hosts);
    }
    run(w, UINT64_C(5) * MINUTE_S);
    shows(w, "pool", "machines=3 ready=3");
}

static void an_operator_who_removes_the_node_ends_the_machine(void **state)
{
    struct world *w = with_machines(state, "min=1 max=1", 1);
    const struct name first = name_of(w->cloud->hosts);
    admin(w, "node.remove", first.text, "");
    run(w, UINT64_C(2) * MINUTE_S);
    assert_null(host_find(w->cloud, first.text));
    shows(w, "pool", "machines=1 ready=1");
}

static void a_cordoned_machine_stays(void **state)
{
    struct world *w = with_machines(state, "min=2 max=2", 2);
    const struct name held = name_of(w->cloud->hosts);
    admin(w, "node.cordon", held.text, "");
    set(w, "min=0");
    run(w, UINT64_C(20) * MINUTE_S);
    assert_int_equal(hosts_count(w->cloud), 1);
    assert_non_null(host_find(w->cloud, held.text));
    shows(w, "machines", "state=cordoned");
}

static void a_cordoned_machine_may_reboot_and_is_removed_if_it_stays_lost(void **state)
{
    struct world *w = with_machines(state, "min=1 max=1", 1);
    const struct name held = name_of(w->cloud->hosts);
    admin(w, "node.cordon", held.text, "");
    host_cut(w->cloud->hosts, 5 * SECOND_US * MINUTE_S);
    run(w, UINT64_C(8) * MINUTE_S);
    assert_non_null(host_find(w->cloud, held.text));
    shows(w, "machines", "state=cordoned");
    host_agent_kill(w->cloud->hosts);
    run(w, UINT64_C(11) * MINUTE_S);
    assert_null(host_find(w->cloud, held.text));
}

static void gpus_set(const struct cloud_host *h, enum gpu_state state)
{
    h->agent->inventory.state = state;
    h->agent->gpu_changes = UINT64_MAX; /* The next heartbeat reports it. */
}

static void a_machine_whose_gpus_fail_for_ten_minutes_is_replaced(void **state)
{
    struct world *w = *state;
    w->cloud->gpu_state = GPU_STATE_OK;
    (void)with_machines(state, "min=2 max=3", 2);
    const struct name failed = name_of(w->cloud->hosts->next);
    gpus_set(w->cloud->hosts, GPU_STATE_FAILING);
    gpus_set(w->cloud->hosts->next, GPU_STATE_FAILING);
    run(w, UINT64_C(9) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 2);
    gpus_set(w->cloud->hosts, GPU_STATE_OK);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_null(host_find(w->cloud, failed.text));
    assert_int_equal(w->cloud->adds, 3);
    shows(w, "pool", "machines=2 ready=2");
}

static void gpus_break(void **state, const char *args, uint32_t working_min)
{
    struct world *w = *state;
    w->cloud->gpu_state = GPU_STATE_OK;
    (void)with_machines(state, args, 3);
    w->cloud->gpu_state = GPU_STATE_FAILING;
    set(w, "option=image=broken");
    run(w, UINT64_C(40) * MINUTE_S);
    uint32_t working = 0;
    for (const struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        working += h->agent != nullptr && h->agent->inventory.state == GPU_STATE_OK;
    }
    assert_int_equal(working, working_min);
    assert_in_range(hosts_count(w->cloud), working_min, working_min + 1);
}

static void an_image_whose_gpus_fail_displaces_no_machine(void **state)
{
    gpus_break(state, "min=3 max=6", 3);
}

static void at_max_an_image_whose_gpus_fail_displaces_no_machine(void **state)
{
    gpus_break(state, "min=3 max=3", 3);
}

/* ---- Providers that fail ---- */

static void machines_that_never_join_are_tried_ever_more_rarely(void **state)
{
    struct world *w = *state;
    w->cloud->faults.never_join = 1000;
    set(w, "min=3 max=3");
    run(w, UINT64_C(60) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 9);
    assert_int_equal(hosts_count(w->cloud), 0);
    shows(w, "alerts", "alert=pool_join_fails/pool/cpu");
    failover(w);
    run(w, UINT64_C(50) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 11);
    w->cloud->faults.never_join = 0;
    run(w, UINT64_C(6) * MINUTE_S);
    admin(w, "pool.resume", POOL_NAME, "");
    run(w, UINT64_C(2) * MINUTE_S);
    shows(w, "pool", "ready=3");
    no_pool_alert(w);
}

static void one_slow_boot_does_not_lengthen_boot_max(void **state)
{
    struct world *w = with_machines(state, "min=1 max=2", 1);
    w->cloud->boot_s = 9 * MINUTE_S;
    set(w, "min=2");
    run(w, UINT64_C(10) * MINUTE_S);
    shows(w, "pool", "ready=2");
    shows(w, "pool", "boot_max_ms=600000");
}

static void a_quota_is_asked_again_after_five_minutes(void **state)
{
    struct world *w = *state;
    w->cloud->faults.quota = 1;
    (void)with_machines(state, "min=2 max=2", 1);
    shows(w, "alerts", "text=the provider's add fails (quota)");
    shows(w, "pool", "state=backoff");
    w->cloud->faults.quota = 0;
    run(w, 100);
    assert_int_equal(w->cloud->adds, 2);
    run(w, 100);
    shows(w, "pool", "state=ok min=2 max=2 machines=2 ready=2");
    no_pool_alert(w);
}

static void invalid_options_wait_until_the_pool_or_its_runner_changes(void **state)
{
    struct world *w = *state;
    w->cloud->faults.error = "invalid";
    set(w, "min=1 max=1");
    run(w, UINT64_C(30) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 1);
    shows(w, "alerts", "alert=pool_provider_fails/pool/cpu");
    runner_start(w->cloud, 0);
    run(w, MINUTE_S);
    assert_int_equal(w->cloud->adds, 2);
    w->cloud->faults.error = nullptr;
    set(w, "option=role=other");
    run(w, 90);
    shows(w, "pool", "machines=1 ready=1");
}

static void other_errors_double_the_pause_up_to_ten_minutes(void **state)
{
    struct world *w = *state;
    w->cloud->faults.error = "rubbish";
    set(w, "min=1 max=1");
    run(w, 20);
    no_pool_alert(w);
    run(w, UINT64_C(35) * MINUTE_S); /* 10 + 20 + ... + 320 + 600 + 600 seconds */
    assert_int_equal(w->cloud->adds, 9);
    shows(w, "alerts", "alert=pool_provider_fails/pool/cpu");
}

static void a_doubled_machine_is_removed_with_its_double(void **state)
{
    struct world *w = *state;
    w->cloud->faults.twice = 1000;
    set(w, "min=1 max=1");
    run_until_one(w, MACHINE_BOOTING);
    w->cloud->faults.twice = 0;
    assert_int_equal(hosts_count(w->cloud), 2);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_int_equal(hosts_count(w->cloud), 1);
    shows(w, "pool", "machines=1 ready=1");
}

static void a_pool_keeps_its_capacity_although_every_machine_is_doubled(void **state)
{
    struct world *w = *state;
    w->cloud->faults.twice = 1000;
    set(w, "min=3 max=6");
    run(w, 90);
    for (int s = 0; s < 20 * MINUTE_S; s++) {
        run(w, 1);
        assert_in_range(in_state(w, MACHINE_JOINED), 3, 4);
        assert_true(world_now(w) - w->cloud->hosts->created_us < 10 * SECOND_US * MINUTE_S);
    }
}

static void a_doubled_machine_does_not_wait_long_for_a_successor(void **state)
{
    struct world *w = with_machines(state, "min=1 max=2", 1);
    w->cloud->faults.error = "denied";
    (void)host_create(w->cloud, w->cloud->hosts->name, false);
    run(w, UINT64_C(5) * MINUTE_S);
    assert_int_equal(hosts_count(w->cloud), 0);
}

static void an_own_machine_without_a_record_is_removed_after_five_minutes(void **state)
{
    struct world *w = with_machines(state, "max=1", 0);
    (void)host_create(w->cloud, LEFT_OVER, false);
    run(w, UINT64_C(4) * MINUTE_S);
    shows(w, "machines", "name=" LEFT_OVER " pool=cpu state=stray");
    failover(w);
    run(w, UINT64_C(4) * MINUTE_S);
    assert_int_equal(hosts_count(w->cloud), 0);
    assert_null(pool(w)->machines);
}

static void a_machine_of_another_cluster_is_named_and_never_removed(void **state)
{
    static const char other[] = "cpu-0123abcd";
    struct world *w = with_machines(state, "max=1", 0);
    (void)host_create(w->cloud, other, false);
    run(w, UINT64_C(10) * MINUTE_S);
    shows(w, "alerts", "alert=pool_machines_unknown/pool/cpu");
    shows(w, "alerts", other);
    set(w, "min=1");
    failover(w);
    run(w, UINT64_C(10) * MINUTE_S);
    shows(w, "pool", "machines=1 ready=1");
    admin(w, "pool.delete", POOL_NAME, "");
    run(w, UINT64_C(5) * MINUTE_S);
    assert_null(pool(w));
    assert_int_equal(hosts_count(w->cloud), 1);
    assert_non_null(host_find(w->cloud, other));
}

static void a_deposed_leader_removes_none_of_the_new_machines(void **state)
{
    struct world *w = with_machines(state, "max=2", 0);
    runner_start(w->cloud, 1);
    /* Its replica stands still, so its core never hears of the election. */
    const struct scheduler *deposed = leader(w);
    sim_raft_pause(w->raft, deposed->id, true);
    for (uint32_t s = 0; s < w->schedulers->count; s++) {
        network_block(w->network, w->schedulers->each[s].endpoint, deposed->endpoint, true);
        network_block(w->network, deposed->endpoint, w->schedulers->each[s].endpoint, true);
    }
    run(w, 10);
    set(w, "min=2");
    run(w, UINT64_C(25) * MINUTE_S);
    assert_true(core_is_leader(deposed->core) && deposed != leader(w));
    assert_int_equal(hosts_count(w->cloud), 2);
    assert_int_equal(w->cloud->adds, 2);
}

static void an_empty_list_is_not_believed_while_nodes_are_connected(void **state)
{
    struct world *w = with_machines(state, "min=2 max=2", 2);
    for (int i = 0; i < 2 * HOST_SLOTS; i++) {
        invoke(w, 600); /* An empty machine that returns may be drained before it is taken back. */
    }
    run(w, 5);
    w->cloud->faults.list_empty = true;
    host_cut(w->cloud->hosts, 5 * SECOND_US * MINUTE_S);
    run(w, UINT64_C(4) * MINUTE_S);
    shows(w, "alerts", "the list is empty although nodes are connected");
    run(w, UINT64_C(2) * MINUTE_S);
    assert_int_equal(w->cloud->adds, 2);
    shows(w, "pool", "machines=2 ready=2");
}

/* ---- Pausing and deleting ---- */

static void a_paused_pool_changes_nothing(void **state)
{
    struct world *w = with_machines(state, "min=1 max=3", 1);
    admin(w, "pool.pause", POOL_NAME, "");
    (void)host_create(w->cloud, LEFT_OVER, false);
    set(w, "min=2 option=image=2");
    run(w, UINT64_C(20) * MINUTE_S);
    assert_int_equal(hosts_count(w->cloud), 2);
    assert_int_equal(w->cloud->adds, 1);
    shows(w, "alerts", "alert=pool_paused/pool/cpu");
    assert_int_equal(ask(w, "pool.delete", POOL_NAME, ""), STATUS_CONFLICT);
    admin(w, "pool.resume", POOL_NAME, "");
    run(w, UINT64_C(15) * MINUTE_S);
    shows(w, "pool", "machines=2 ready=2 booting=0 leaving=0 lost=0 outdated=0");
}

static void deleting_waits_for_the_work(void **state)
{
    struct world *w = with_machines(state, "min=2 max=2", 2);
    invoke(w, 300);
    run(w, 5);
    admin(w, "pool.delete", POOL_NAME, "");
    run(w, 280);
    assert_int_equal(hosts_count(w->cloud), 1);
    shows(w, "pool", "state=deleting");
    assert_int_equal(ask(w, "pool.set", POOL_NAME, "max=3"), STATUS_CONFLICT);
    run(w, MINUTE_S);
    assert_true(errand_at(w->errands, 0)->accepted);
    assert_null(w->cloud->hosts);
    assert_null(pool(w));
    assert_null(catalog(w)->nodes);
}

static void a_forgotten_pool_leaves_its_nodes_to_a_later_pool_of_its_name(void **state)
{
    struct world *w = with_machines(state, "min=2 max=2", 2);
    admin(w, "pool.delete", POOL_NAME, "force=true");
    assert_null(pool(w));
    assert_int_equal(HASH_COUNT(catalog(w)->nodes), 2);
    (void)with_machines(state, "min=2 max=2", 2);
    assert_int_equal(w->cloud->adds, 2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, open("/dev/null", O_WRONLY | O_CLOEXEC));
    const struct CMUnitTest tests[] = {
        TEST(min_brings_machines_and_their_size_is_learned),
        TEST(without_a_runner_nothing_is_asked_for_and_an_alert_says_so),
        TEST(two_runners_share_the_orders),
        TEST(a_leaving_machine_is_taken_back_before_another_is_added),
        TEST(a_drain_does_not_look_like_more_load),
        TEST(a_new_leader_keeps_a_spare_machine_until_the_load_falls),
        TEST(work_that_max_forbids_raises_an_alert),
        TEST(new_options_replace_a_tenth_at_once_and_the_new_machines_come_first),
        TEST(at_max_broken_options_cost_no_machine),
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
        TEST(at_max_an_image_whose_gpus_fail_displaces_no_machine),
        TEST(machines_that_never_join_are_tried_ever_more_rarely),
        TEST(one_slow_boot_does_not_lengthen_boot_max),
        TEST(a_quota_is_asked_again_after_five_minutes),
        TEST(invalid_options_wait_until_the_pool_or_its_runner_changes),
        TEST(other_errors_double_the_pause_up_to_ten_minutes),
        TEST(a_doubled_machine_is_removed_with_its_double),
        TEST(a_pool_keeps_its_capacity_although_every_machine_is_doubled),
        TEST(a_doubled_machine_does_not_wait_long_for_a_successor),
        TEST(an_own_machine_without_a_record_is_removed_after_five_minutes),
        TEST(a_machine_of_another_cluster_is_named_and_never_removed),
        TEST(a_deposed_leader_removes_none_of_the_new_machines),
        TEST(an_empty_list_is_not_believed_while_nodes_are_connected),
        TEST(a_paused_pool_changes_nothing),
        TEST(deleting_waits_for_the_work),
        TEST(a_forgotten_pool_leaves_its_nodes_to_a_later_pool_of_its_name),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
