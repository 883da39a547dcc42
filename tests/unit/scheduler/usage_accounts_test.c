/* Monthly usage in the core: what is counted, when it is committed, and who sees it. */
#include "tests/unit/scheduler/activity_kit.h"

#include "scheduler/core/model/usage_accounts.h"
#include "scheduler/core/query/query_internal.h"

#include <stdcountof.h>

enum { AGENT = 101, MIB = 1 << 20, BIG_BYTES = 256 * MIB };
constexpr uint64_t DECEMBER_2023_MS = 1701388800000;

/* The node n2, with 4 GiB and two GPUs, and the instances that it runs. */
static struct {
    struct gpu_report gpus[2];
    struct gpu_inventory inventory;
    struct instance_usage instances[2];
    size_t count;
    bool idles; /* otherwise i1 runs a call of a former leader, and so reserves its CPU */
    unsigned beats_without_inventory; /* the next ones */
} big;

static void big_register(struct world *w, struct instance_report *instances, size_t count)
{
    struct attempt_report call = {.invocation = {7, 7},
                                  .attempt = 1,
                                  .instance = count > 0 ? instances->instance : (struct id128){}};
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = w->core->term,
                              .node_register = {.boot = 1,
                                                .cpu_millis = 8000,
                                                .memory_bytes = UINT64_C(4096) * MIB,
                                                .gpu = &big.inventory,
                                                .gpu_count = 1,
                                                .instances = instances,
                                                .instances_count = count,
                                                .attempts = &call,
                                                .attempts_count = count > 0 && !big.idles}};
    core_receive(w->core, w->now, AGENT + 1, &m);
    world_commit(w);
}

/* Each instance uses a quarter of a CPU and 48 MiB, and the first GPU is 40 % busy. */
static void run_seconds(struct world *w, unsigned seconds)
{
    for (unsigned k = 0; k < seconds; k++) {
        forget_lines(w);
        world_tick(w, 1000);
        for (size_t i = 0; i < big.count; i++) {
            big.instances[i].cpu_us += 250000;
        }
        const struct heartbeat h = {.instances = big.instances,
                                    .instances_count = big.count,
                                    .gpu = &big.inventory,
                                    .gpu_count = big.beats_without_inventory == 0};
        big.beats_without_inventory -= big.beats_without_inventory > 0;
        core_receive(w->core, w->now, AGENT + 1,
                     &(struct message){.type = MESSAGE_HEARTBEAT, .heartbeat = h});
    }
}

static void instance_return(struct world *w)
{
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    r.function = "g";
    r.revision = world_revision(2);
    r.cpu_millis = 1500;
    r.memory_bytes = BIG_BYTES;
    r.gpus = &(struct text){"GPU-1"};
    r.gpus_count = 1;
    big_register(w, &r, 1);
}

static void big_start(struct world *w, const char *function)
{
    const unsigned n = (unsigned)big.count + 1;
    user_call(w, 1, n, function, "", 0);
    agent_ready(w, 2, n);
    agent_result(w, 2, n, 1, n, STATUS_OK, "");
    agent_close(w, 2);
    agent_open(w, 2);
    instance_return(w);
    big.instances[big.count++] =
        (struct instance_usage){.instance = instance_n(w, n), .memory_bytes = (uint64_t)48 * MIB};
}

/* g reserves 1.5 CPUs, 256 MiB and a GPU. */
static int setup_big(void **state)
{
    (void)setup_latest(state);
    struct world *w = *state;
    memset(&big, 0, sizeof big);
    big.gpus[0] = (struct gpu_report){
        .uuid = "GPU-1", .model = "A", .known = GPU_KNOWS_BUSY, .busy_percent = 40};
    big.gpus[1] = (struct gpu_report){.uuid = "GPU-2", .model = "A", .index = 1};
    big.inventory = (struct gpu_inventory){
        .state = GPU_STATE_OK, .gpus = big.gpus, .gpus_count = 2, .shared = true};
    user_admin(w, 1, "node.remove", "n1", "force", "yes");
    agent_open(w, 2);
    big_register(w, nullptr, 0);
    w->spec.cpu_millis = 1500;
    w->spec.memory_bytes = BIG_BYTES;
    w->spec.gpu_count = 1;
    w->spec.idle_ms = 86400000;
    world_deploy(w, "g", 2);
    run_seconds(w, 2);
    return 0;
}

static struct ledger_amounts committed(const struct world *w, unsigned months_ago)
{
    const struct ledger_month *m =
        usage_ledger_find(w->core->catalog.usage, ledger_month_of(w->now.unix_ms) - months_ago);
    struct ledger_amounts sum = {};
    for (const struct ledger_namespace *n = m == nullptr ? nullptr : m->namespaces; n != nullptr;
         n = n->hh.next) {
        for (const struct ledger_function *f = n->functions; f != nullptr; f = f->hh.next) {
            ledger_amounts_add(&sum, &f->amounts);
        }
    }
    return sum;
}

static void flush(struct world *w)
{
    usage_flush(w->core, w->now);
    world_commit(w);
}

/* One instance of g has run for so long. Its use is not measured for a few seconds. */
static void expect_seconds(const struct ledger_amounts *a, uint64_t seconds, uint64_t unmeasured)
{
    const uint64_t *v = a->values, least = seconds - unmeasured;
    assert_int_equal(v[LEDGER_CPU_RESERVED], seconds * 1500);
    assert_int_equal(v[LEDGER_MEMORY_RESERVED], seconds * 256);
    assert_int_equal(v[LEDGER_GPU_RESERVED], seconds * 1000);
    assert_in_range(v[LEDGER_CPU_USED], least * 250, seconds * 250);
    assert_in_range(v[LEDGER_MEMORY_USED], least * 48, seconds * 48);
    assert_in_range(v[LEDGER_GPU_USED], least * 400, seconds * 400);
}

static void an_hour_is_the_reservation_times_the_time(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    const uint64_t index = w->index;
    run_seconds(w, 3600);
    assert_in_range(w->index - index, 60, 65);
    agent_ended(w, 2, 1, STATUS_OK, "");
    run_seconds(w, ACCOUNTS_CHANGED_MS / 1000);
    assert_int_equal(ASK(w, "usage", .by = "function"), 1);
    expect_records(w, "id=2023-11,default,0,g month=2023-11 namespace=default function=g "
                      "deleted=false namespace_created_ms=0 calls=1 cpu_reserved_ms=5400000 "
                      "cpu_used_ms=900000 memory_reserved_mib_seconds=921600 "
                      "memory_used_mib_seconds=172752 gpu_reserved_ms=3600000 gpu_used_ms=1439600");
}

static void instances_that_share_a_gpu_divide_it(void **state)
{
    struct world *w = *state;
    w->spec.gpu_share_millis = 250;
    w->spec.scale_min = 2;
    world_deploy(w, "shares", 3);
    w->core->round_soon = true;
    world_tick(w, 0);
    assert_non_null(strstr(w->text, "start i2 shares GPU-1"));
    agent_ready(w, 2, 1);
    agent_ready(w, 2, 2);
    run_seconds(w, 101);
    flush(w);
    assert_int_equal(ASK(w, "usage"), 1);
    expect_records(w, "gpu_reserved_ms=50500 gpu_used_ms=40000");
}

static void an_idle_cluster_proposes_nothing(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    run_seconds(w, 5);
    agent_ended(w, 2, 1, STATUS_OK, "");
    run_seconds(w, 300);
    w->hold = true; /* A proposal would stay open. */
    run_seconds(w, 3600);
    usage_flush(w->core, w->now);
    assert_false(usage_is_flushing(w->core));
    assert_int_equal(committed(w, 0).values[LEDGER_GPU_RESERVED], 5000);
}

static void a_deleted_function_stays_and_a_refused_call_does_not_count(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    usage_ended(w->core, w->now, function_state_find(w->core, "g"),
                &(struct usage_end){.code = STATUS_LIMIT, .refused = true});
    run_seconds(w, 3);
    user_admin(w, 2, "function.delete", "g", nullptr, nullptr);
    run_seconds(w, 2);
    agent_ended(w, 2, 1, STATUS_OK, "");
    assert_null(function_state_find(w->core, "g"));
    run_seconds(w, ACCOUNTS_CHANGED_MS / 1000);
    assert_int_equal(ASK(w, "usage", .by = "function"), 1);
    expect_records(w,
                   "function=g deleted=true namespace_created_ms=0 calls=1 cpu_reserved_ms=7500");
}

static void the_end_of_a_month_divides_an_instance(void **state)
{
    struct world *w = *state;
    w->now.mono_us += (DECEMBER_2023_MS - 100000 - w->now.unix_ms) * 1000;
    w->now.unix_ms = DECEMBER_2023_MS - 100000;
    big_register(w, nullptr, 0);
    run_seconds(w, 15);
    big_register(w, nullptr, 0);
    big_start(w, "g");
    run_seconds(w, 115);
    flush(w);
    const struct ledger_amounts november = committed(w, 1), december = committed(w, 0);
    expect_seconds(&november, 85, 1);
    assert_int_equal(december.values[LEDGER_GPU_RESERVED], 30000);
    assert_int_equal(ASK(w, "usage", .by = "month"), LEDGER_MONTHS);
    expect_row(w, 1, "month=2023-11 calls=1 ");
    expect_row(w, LEDGER_MONTHS - 1, "month=2022-11 calls=0 ");
    assert_int_equal(ASK(w, "usage", .month = "all"), 2);
    assert_int_equal(ASK(w, "usage", .month = "2023-11"), 1);
    expect_records(w, "gpu_reserved_ms=85000");
}

/* ---- Leaders ---- */

static void leader_change(struct world *w, unsigned leaderless_seconds)
{
    const uint64_t term = w->core->term + 1;
    world_follow(w, "");
    run_seconds(w, leaderless_seconds);
    world_lead(w, term);
    instance_return(w);
}

static void a_new_leader_adds_what_the_last_one_did_not_commit(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    run_seconds(w, 115);
    leader_change(w, 5);
    run_seconds(w, 4);
    leader_change(w, 600); /* This leader had committed nothing. */
    run_seconds(w, 76);
    flush(w);
    leader_change(w, 0);
    run_seconds(w, 200);
    flush(w);
    const struct ledger_amounts all = committed(w, 0);
    expect_seconds(&all, 1000, 4);
    assert_int_equal(all.values[LEDGER_CALLS], 1);
}

static void the_gpu_use_of_an_outage_needs_no_inventory_in_a_heartbeat(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    run_seconds(w, 10);
    flush(w);
    leader_change(w, 600);
    big.beats_without_inventory = 4;
    run_seconds(w, 10);
    flush(w);
    const struct ledger_amounts all = committed(w, 0);
    expect_seconds(&all, 620, 3);
}

static void an_idle_instance_reserves_no_cpu_during_an_outage(void **state)
{
    struct world *w = *state;
    big.idles = true;
    big_start(w, "g");
    run_seconds(w, 10);
    flush(w);
    const uint64_t before = committed(w, 0).values[LEDGER_CPU_RESERVED];
    leader_change(w, 600);
    world_tick(w, 100);
    core_receive(w->core, w->now, AGENT + 1, &(struct message){.type = MESSAGE_HEARTBEAT});
    run_seconds(w, 10);
    flush(w);
    assert_int_equal(committed(w, 0).values[LEDGER_GPU_RESERVED], 620100);
    assert_in_range(committed(w, 0).values[LEDGER_CPU_RESERVED] - before, 0, 2 * 1500);
}

static void a_busy_start_is_not_counted_again(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    big.instances[0].cpu_us = 9000000;
    run_seconds(w, 10);
    flush(w);
    leader_change(w, 30);
    run_seconds(w, 10);
    flush(w);
    assert_in_range(committed(w, 0).values[LEDGER_CPU_USED], 9000 + 49 * 250, 9000 + 50 * 250);
}

static void a_leader_that_stops_before_a_heartbeat_loses_no_reservation(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    run_seconds(w, 40);
    leader_change(w, 5);
    world_tick(w, 1000);
    flush(w);
    assert_int_equal(committed(w, 0).values[LEDGER_GPU_RESERVED], 46000);
}

static void a_command_that_outlasts_its_leader_counts_once(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    run_seconds(w, 30);
    w->hold = true;
    usage_flush(w->core, w->now);
    assert_true(usage_is_flushing(w->core));
    run_seconds(w, 2);
    world_follow(w, "");
    assert_false(usage_is_flushing(w->core));
    world_commit(w);
    w->hold = false;
    leader_change(w, 3);
    run_seconds(w, 15);
    flush(w);
    const struct ledger_amounts all = committed(w, 0);
    expect_seconds(&all, 50, 2);
}

static void a_lost_node_that_returns_is_not_counted_twice(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    run_seconds(w, 20);
    leader_change(w, 0);
    run_seconds(w, 20);
    agent_close(w, 2);
    uint64_t seconds = 40;
    for (; core_stats(w->core).instances > 0 && seconds < 100; seconds++) {
        world_tick(w, 1000);
    }
    agent_open(w, 2);
    instance_return(w);
    run_seconds(w, 20);
    flush(w);
    assert_in_range(committed(w, 0).values[LEDGER_GPU_RESERVED], (seconds + 19) * 1000,
                    (seconds + 20) * 1000);
}

static void a_refused_command_is_proposed_again(void **state)
{
    struct world *w = *state;
    big_start(w, "g");
    w->propose_code = STATUS_LIMIT;
    run_seconds(w, 200);
    flush(w);
    assert_false(usage_is_flushing(w->core));
    assert_null(w->core->catalog.usage);
    w->propose_code = STATUS_OK;
    flush(w);
    const struct ledger_amounts all = committed(w, 0);
    expect_seconds(&all, 200, 1);
}

static void many_functions_go_in_parts_and_less_often(void **state)
{
    enum { FUNCTIONS = 2 * ACCOUNTS_COMMAND_MAX + 1 };
    struct world *w = *state;
    char name[16];
    for (unsigned k = 0; k < FUNCTIONS; k++) {
        (void)snprintf(name, sizeof name, "h%u", k);
        world_deploy(w, name, 1);
        end_call(w, name, STATUS_OK, "");
    }
    const uint64_t index = w->index;
    run_seconds(w, 13);
    assert_int_equal(w->index - index, 3);
    end_call(w, name, STATUS_OK, "");
    run_seconds(w, 20);
    assert_int_equal(committed(w, 0).values[LEDGER_CALLS], FUNCTIONS);
    run_seconds(w, 10);
    assert_int_equal(committed(w, 0).values[LEDGER_CALLS], FUNCTIONS + 1);
}

/* ---- Askers ---- */

static int usage_as(struct world *w, uint64_t peer, const char *by)
{
    return query_as(w, peer, (struct query){.what = "usage", .by = by});
}

static void a_team_sees_only_its_own(void **state)
{
    struct world *w = *state;
    world_deploy(w, "hidden/g", 1);
    end_call(w, "a/f", STATUS_OK, "");
    end_call(w, "hidden/g", STATUS_OK, "");
    end_call(w, "hidden/g", STATUS_OK, "");
    flush(w);
    assert_int_equal(usage_as(w, ALICE, "function"), 3);
    assert_int_equal(usage_as(w, NOBODY, ""), -1);
    assert_int_equal(usage_as(w, OLGA, "function"), 1);
    assert_null(strstr(w->records, "hidden"));
    assert_int_equal(query_as(w, OLGA, (struct query){.what = "usage", .space = "hidden"}), 0);
    usage_as(w, OLGA, "month");
    expect_row(w, 0, "calls=1 ");
    grant(w, "olga", "viewer", "hidden/g");
    assert_int_equal(query_as(w, OLGA, (struct query){.what = "usage", .space = "hidden"}), 1);
    expect_row(w, 0, "calls=2 ");
}

static unsigned functions_checked;

/* The linker puts counted_sees in the place of gate_sees. */
__typeof__(gate_sees) counted_sees __asm__("__wrap_gate_sees");
__typeof__(gate_sees) real_sees __asm__("__real_gate_sees");

bool counted_sees(const struct core *c, const char *name)
{
    functions_checked++;
    return real_sees(c, name);
}

static void a_query_checks_only_the_namespaces_of_the_askers_bindings(void **state)
{
    struct world *w = *state;
    world_deploy(w, "a/g", 1);
    end_call(w, "a/f", STATUS_OK, "");
    end_call(w, "a/g", STATUS_OK, "");
    end_call(w, "hidden/f", STATUS_OK, "");
    flush(w);
    functions_checked = 0;
    assert_int_equal(usage_as(w, OLGA, "function"), 2);
    assert_int_equal(functions_checked, 0);

    ALICE_DOES(w, API_TOKEN_PUT, api_token_put, .name = "reader", .hash = {{8}}, .role = "viewer",
               .scope = "a/g", .for_ms = 100000);
    const struct identity who = {.role = ROLE_USER, .name = {"token.reader"}};
    core_token_open(w->core, TOKEN, &who, &(struct digest){{8}});
    assert_int_equal(usage_as(w, TOKEN, "function"), 1);
    expect_row(w, 0, "function=a/g ");
    assert_int_equal(functions_checked, 2);
}

static void a_new_namespace_inherits_nothing_and_operators_keep_the_old(void **state)
{
    struct world *w = *state;
    end_call(w, "a/f", STATUS_OK, "");
    end_call(w, "a/f", STATUS_OK, "");
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/f");
    ALICE_DOES(w, NAMESPACE_END, namespace_end, .name = "a");
    world_tick(w, 100);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    world_deploy(w, "a/f", 1);
    end_call(w, "a/f", STATUS_OK, "");
    flush(w);
    assert_int_equal(usage_as(w, OLGA, "function"), 1);
    expect_row(w, 0, "calls=1 ");
    assert_int_equal(query_as(w, ALICE, (struct query){.what = "usage", .space = "a"}), 2);
    expect_row(w, 1, "namespace=a deleted=true");
    expect_row(w, 1, "calls=2 ");
    expect_row(w, 0, "namespace=a deleted=false");
}

static void a_bad_question_names_its_field(void **state)
{
    struct world *w = *state;
    static const char *const months[] = {"2023-12", "2022-09", "2023-1", "2023-11-01", "last"};
    for (size_t k = 0; k < countof(months); k++) {
        assert_int_equal(ASK(w, "usage", .month = months[k]), -1);
        assert_non_null(strstr(w->text, "is not a month from 2022-10 to 2023-11"));
    }
    assert_int_equal(ASK(w, "usage", .month = "2022-10"), 0);
    assert_int_equal(ASK(w, "usage", .month = "all", .by = "function"), -1);
    assert_int_equal(ASK(w, "usage", .space = "a/b"), -1);
    assert_int_equal(ASK(w, "usage", .by = "team"), -1);
    assert_non_null(strstr(w->text, "by: team is not"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_big, an_hour_is_the_reservation_times_the_time),
        WITH(setup_big, instances_that_share_a_gpu_divide_it),
        WITH(setup_big, an_idle_cluster_proposes_nothing),
        WITH(setup_big, a_deleted_function_stays_and_a_refused_call_does_not_count),
        WITH(setup_big, the_end_of_a_month_divides_an_instance),
        WITH(setup_big, a_new_leader_adds_what_the_last_one_did_not_commit),
        WITH(setup_big, the_gpu_use_of_an_outage_needs_no_inventory_in_a_heartbeat),
        WITH(setup_big, an_idle_instance_reserves_no_cpu_during_an_outage),
        WITH(setup_big, a_busy_start_is_not_counted_again),
        WITH(setup_big, a_leader_that_stops_before_a_heartbeat_loses_no_reservation),
        WITH(setup_big, a_command_that_outlasts_its_leader_counts_once),
        WITH(setup_big, a_lost_node_that_returns_is_not_counted_twice),
        WITH(setup_big, a_refused_command_is_proposed_again),
        WITH(setup_big, many_functions_go_in_parts_and_less_often),
        WITH(setup, a_team_sees_only_its_own),
        WITH(setup, a_query_checks_only_the_namespaces_of_the_askers_bindings),
        WITH(setup, a_new_namespace_inherits_nothing_and_operators_keep_the_old),
        WITH(setup_latest, a_bad_question_names_its_field),
    };
    return cmocka_run_group_tests_name("usage_accounts", tests, nullptr, nullptr);
}
