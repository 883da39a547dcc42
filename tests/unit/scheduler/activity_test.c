/* Calls and resource use over time: what is measured, who sees it, and what outlasts a leader. */
#include "tests/unit/scheduler/activity_kit.h"

#include "proto/codec.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/stats/activity.h"
#include "scheduler/core/stats/activity_copies.h"

#include <stdcountof.h>

enum { STEP_MS = SERIES_STEP_MS, MINUTE_MS = 60000, AGENT = 101, FOLLOWER = 200, MIB = 1 << 20 };

#define RECENT(w, ...) ASK(w, "recent", .range_ms = MINUTE_MS, __VA_ARGS__)

static void beat(struct world *w, const struct heartbeat *h)
{
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_HEARTBEAT, .heartbeat = *h});
}

/* For so many seconds, the instance reports that it uses a quarter of a CPU. */
static void run_using(struct world *w, struct instance_usage *usage, unsigned seconds)
{
    for (unsigned k = 0; k < seconds; k++) {
        usage->cpu_us += 250000;
        beat(w, &(struct heartbeat){.instances = usage,
                                    .instances_count = 1,
                                    .cpu_used_millis = 700,
                                    .memory_used_bytes = (uint64_t)512 * MIB});
        world_tick(w, 1000);
    }
}

/* i1 has answered one call, and runs another, so that it keeps its CPU reserved. */
static struct world *working(void **state)
{
    struct world *w = warm(state);
    user_call(w, 1, 2, "f", "", 3600000);
    return w;
}

static void use_and_reservations_are_means_for_each_subject(void **state)
{
    struct world *w = working(state);
    struct instance_usage usage = {.instance = instance_n(w, 1), .memory_bytes = (uint64_t)3 * MIB};
    run_using(w, &usage, 25);
    const char *own =
        "instances=1 cold_starts=0 p50_us=0 p99_us=0 cpu_used_millis=250 "
        "cpu_reserved_millis=100 memory_used_bytes=3145728 memory_reserved_bytes=65536";
    const struct query subjects[] = {{.name = "f"}, {.space = "default"}, {.name = ""}};
    for (size_t k = 0; k < countof(subjects); k++) {
        assert_int_equal(RECENT(w, .name = subjects[k].name, .space = subjects[k].space), 6);
        expect_row(w, 2, "seen_ms=10000 calls=1 failures=0");
        expect_row(w, 1, own);
        expect_row(w, 0, "span_ms=5000 seen_ms=5000");
        expect_row(w, 0, own);
    }
    RECENT(w, .node = "n1");
    expect_row(w, 2, "calls=1 failures=0 queued=0 instances=1 cold_starts=1");
    expect_row(w, 1, "cpu_used_millis=700 cpu_reserved_millis=100 memory_used_bytes=536870912");
    agent_ended(w, 1, 1, STATUS_OK, "");
    run_using(w, &usage, 15);
    RECENT(w, .name = "");
    expect_row(w, 2, "cpu_used_millis=125 cpu_reserved_millis=50");
    expect_row(w, 1,
               "instances=0 cold_starts=0 p50_us=0 p99_us=0 cpu_used_millis=0 "
               "cpu_reserved_millis=0 memory_used_bytes=0 memory_reserved_bytes=0");
}

static void heartbeats_in_a_burst_make_no_peak(void **state)
{
    struct world *w = warm(state);
    struct instance_usage usage = {.instance = instance_n(w, 1)};
    run_using(w, &usage, 10);
    for (unsigned k = 0; k < 10; k++) {
        usage.cpu_us += 250000;
        beat(w, &(struct heartbeat){.instances = &usage, .instances_count = 1});
        world_tick(w, 1);
    }
    world_tick(w, 990);
    RECENT(w, .name = "f");
    expect_row(w, 0, "cpu_used_millis=250 ");
}

static void a_gpu_counts_for_its_holder_and_its_node(void **state)
{
    struct world *w = *state;
    struct gpu_report gpus[] = {
        {.uuid = "GPU-1", .model = "A", .known = GPU_KNOWS_MEMORY | GPU_KNOWS_BUSY},
        {.uuid = "GPU-2", .model = "A", .index = 1, .known = GPU_KNOWS_MEMORY | GPU_KNOWS_BUSY}};
    struct gpu_inventory all = {.state = GPU_STATE_OK, .gpus = gpus, .gpus_count = 2};
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.gpu = &all, .gpu_count = 1});
    w->spec.gpu_count = 1;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    assert_non_null(strstr(w->text, "start i1 g GPU-1"));
    gpus[0].busy_percent = 40;
    gpus[0].memory_used_bytes = MIB;
    gpus[1].busy_percent = 5;
    core_receive(
        w->core, w->now, AGENT + 1,
        &(struct message){.type = MESSAGE_HEARTBEAT, .heartbeat = {.gpu = &all, .gpu_count = 1}});
    world_run(w, 1000);
    RECENT(w, .name = "g");
    expect_row(w, 0, "gpu_busy_millis=400 gpu_reserved_millis=1000 gpu_memory_used_bytes=1048576");
    RECENT(w, .node = "n2");
    expect_row(w, 0, "gpu_busy_millis=450 gpu_reserved_millis=1000");
}

static void time_that_no_leader_saw_is_a_gap(void **state)
{
    struct world *w = *state;
    world_run(w, STEP_MS + 50);
    world_follow(w, "");
    world_tick(w, 2 * STEP_MS + 4950);
    world_lead(w, WORLD_TERM + 1);
    world_run(w, STEP_MS);
    RECENT(w, .name = "f");
    expect_row(w, 5, "seen_ms=0\n");
    expect_row(w, 4, "seen_ms=10000 calls=0");
    expect_row(w, 2, "seen_ms=0\n");
    expect_row(w, 1, "seen_ms=4000 calls=0"); /* The new leader settles for a second. */
    assert_int_equal(ASK(w, "recent", .name = "f"), SERIES_STEPS_MAX);
    expect_row(w, 2, "seen_ms=0 calls=0");
}

static void a_lost_node_has_gaps(void **state)
{
    struct world *w = *state;
    world_run(w, 1000);
    w->alive[1] = false;
    world_run(w, 2 * STEP_MS);
    RECENT(w, .node = "n1");
    expect_row(w, 2, "calls=0");
    expect_row(w, 1, "seen_ms=0\n");
}

static void the_range_chooses_the_step(void **state)
{
    struct world *w = *state;
    static const struct {
        uint64_t minutes;
        int rows;
    } ranges[] = {{15, 90}, {16, 16}, {60, 60}, {360, 72}, {1440, 72}, {10080, 84}};
    world_tick(w, 1);
    end_call(w, "f", STATUS_OK, "");
    for (size_t k = 0; k < countof(ranges); k++) {
        assert_int_equal(ASK(w, "recent", .range_ms = ranges[k].minutes * MINUTE_MS),
                         ranges[k].rows);
        expect_row(w, 0, "calls=1 ");
    }
    assert_int_equal(ASK(w, "recent", .range_ms = MINUTE_MS - 1), -1);
    assert_int_equal(ASK(w, "recent", .range_ms = (uint64_t)10080 * MINUTE_MS + 1), -1);
    assert_int_equal(RECENT(w, .name = "f", .node = "n1"), -1);
    assert_int_equal(RECENT(w, .node = "n9"), -1);
    assert_int_equal(RECENT(w, .space = "nowhere"), -1);
    assert_non_null(strstr(w->text, "no namespace is named nowhere"));
}

static void end_call_after(struct world *w, const char *name, uint64_t us)
{
    const struct usage_end end = {.since_us = w->now.mono_us - us};
    usage_ended(w->core, w->now, function_state_find(w->core, name), &end);
}

static void one_slow_call_is_not_the_p99_of_a_range_or_of_a_sum(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 1);
    for (unsigned k = 0; k < 200; k++) {
        world_run(w, 200);
        end_call_after(w, "f", k == 100 ? 4980736 : 1088);
        end_call_after(w, "g", 2176);
    }
    ASK(w, "recent_functions", .name = "f");
    expect_row(w, 0, "p50_us=1088 p99_us=1088 ");
    static const uint64_t ranges_minutes[] = {15, 60, 360, 1440, 10080};
    for (size_t k = 0; k < countof(ranges_minutes); k++) {
        ASK(w, "recent", .space = "default", .range_ms = ranges_minutes[k] * MINUTE_MS);
        expect_row(w, 0, "range_p50_us=2176 range_p99_us=2176");
    }
}

static void a_new_function_of_the_same_name_begins_empty(void **state)
{
    struct world *w = *state;
    end_call(w, "f", STATUS_FAILED, "no");
    world_run(w, STEP_MS + 50);
    user_admin(w, 2, "function.delete", "f", nullptr, nullptr);
    world_deploy(w, "f", 1);
    RECENT(w, .name = "f");
    expect_row(w, 1, "calls=0");
    assert_int_equal(ASK(w, "failures"), 0);
    RECENT(w, .space = "default");
    expect_row(w, 1, "calls=1");
}

static void it_begins_empty_also_while_the_old_instances_stop(void **state)
{
    struct world *w = warm(state);
    end_call(w, "f", STATUS_FAILED, "no");
    user_admin(w, 2, "function.delete", "f", nullptr, nullptr);
    assert_non_null(function_state_find(w->core, "f"));
    world_deploy(w, "f", 1);
    world_run(w, 100);
    RECENT(w, .name = "f");
    expect_row(w, 0, "calls=0 failures=0");
}

static void many_functions_are_summed_up_in_small_pages(void **state)
{
    enum { FUNCTIONS = 3000 };
    struct world *w = *state;
    char name[16];
    for (unsigned k = 0; k < FUNCTIONS; k++) {
        (void)snprintf(name, sizeof name, "g%u", k);
        world_deploy(w, name, 1);
        end_call(w, name, STATUS_OK, "");
    }
    const struct query q = {.name = ""};
    struct table first = {.now = w->now};
    assert_int_equal(ask_recent_functions(w->core, &q, &first, nullptr).code, STATUS_OK);
    size_t rows = 0;
    for (uint32_t page = 0; page < table_pages(&first); page++) {
        struct table t = {.now = w->now, .page = page, .pages = table_pages(&first)};
        assert_int_equal(ask_recent_functions(w->core, &q, &t, nullptr).code, STATUS_OK);
        assert_in_range(t.count, 1, 1000);
        rows += t.count;
        arena_close(&t.arena);
    }
    assert_int_equal(rows, FUNCTIONS);
    arena_close(&first.arena);
}

static void a_sum_has_only_what_the_asker_sees(void **state)
{
    (void)world_teardown(state);
    (void)setup(state);
    struct world *w = *state;
    world_deploy(w, "hidden/g", 1);
    end_call(w, "a/f", STATUS_OK, "");
    end_call(w, "hidden/g", STATUS_OK, "");
    end_call(w, "hidden/g", STATUS_OK, "");
    struct query q = {.what = "recent"};
    query_as(w, ALICE, q);
    expect_row(w, 0, "calls=4 ");
    query_as(w, OLGA, q);
    expect_row(w, 0, "calls=1 failures=0 queued=0 instances=0");
    q.space = "hidden";
    query_as(w, OLGA, q);
    expect_row(w, 0, "calls=0 failures=0 queued=0 instances=0");
    grant(w, "olga", "viewer", "hidden/g");
    query_as(w, OLGA, q);
    expect_row(w, 0, "calls=2 failures=0 queued=0 instances=0");
    assert_int_equal(query_as(w, OLGA, (struct query){.what = "recent", .node = "n1"}), -1);
    assert_non_null(strstr(w->text, "DENIED"));
}

/* ---- Copies ---- */

static struct {
    struct world *follower;
    void (*send)(void *data, uint64_t peer, const struct message *m);
    size_t bytes_max; /* of a message */
} wire;

static void wire_send(void *data, uint64_t peer, const struct message *m)
{
    if (peer != FOLLOWER) {
        wire.send(data, peer, m);
        return;
    }
    struct buffer encoded = {};
    struct arena a = {};
    struct message back;
    assert_int_equal(message_encode(m, &encoded).code, STATUS_OK);
    assert_int_equal(message_decode(bytes_of(encoded.data, encoded.size), &a, &back, nullptr).code,
                     STATUS_OK);
    wire.bytes_max = encoded.size > wire.bytes_max ? encoded.size : wire.bytes_max;
    core_receive(wire.follower->core, wire.follower->now, FOLLOWER, &back);
    arena_close(&a);
    buffer_close(&encoded);
}

/* A scheduler with the same catalog connects. */
static struct world *follower_connect(struct world *w)
{
    struct buffer state = {};
    struct world *f = world_new(&(struct core_config){});
    f->now = w->now;
    world_snapshot(w, &state);
    assert_int_equal(core_restore(f->core, f->now, bytes_of(state.data, state.size), nullptr).code,
                     STATUS_OK);
    buffer_close(&state);
    f->index = w->index;
    world_follow(f, "");
    user_open(f, 1);
    wire.follower = f;
    wire.send = w->core->env.send;
    w->core->env.send = wire_send;
    core_activity_followers(w->core, &(uint64_t){FOLLOWER}, 1);
    return f;
}

/* The follower becomes leader, and answers as the leader before it does. */
static void expect_same(struct world *w, struct world *f, const struct query *questions_asked,
                        size_t count)
{
    f->now = w->now;
    world_lead(f, WORLD_TERM + 1);
    for (size_t k = 0; k < count; k++) {
        assert_true(query_as(w, 1, questions_asked[k]) > 0);
        query_as(f, 1, questions_asked[k]);
        assert_string_equal(f->records, w->records);
    }
    assert_int_equal(core_stats(f->core).messages_refused, 0);
    (void)world_teardown((void **)&f);
}

static void the_next_leader_has_what_happened_before_and_after_it_connected(void **state)
{
    struct world *w = *state;
    end_call(w, "f", STATUS_FAILED, "sent with the whole");
    world_run(w, (uint64_t)7 * STEP_MS);
    end_call(w, "f", STATUS_TIMEOUT, "sent with its step");
    struct world *f = follower_connect(w);
    world_run(w, STEP_MS);
    end_call(w, "f", STATUS_OK, "");
    world_run(w, STEP_MS);
    assert_int_equal(ASK(w, "failures"), 2);
    const struct query all[] = {{.what = "recent", .name = "f", .range_ms = 3600000},
                                {.what = "recent", .space = "default"},
                                {.what = "recent", .node = "n1"},
                                {.what = "recent"},
                                {.what = "recent_functions"},
                                {.what = "failures"}};
    expect_same(w, f, all, countof(all));
}

static void a_congested_follower_gets_everything_again_in_parts(void **state)
{
    struct world *w = *state;
    char name[16], error[REASON_BYTES_MAX] = "";
    memset(error, 'x', sizeof error - 1);
    for (unsigned k = 0; k < 300; k++) {
        (void)snprintf(name, sizeof name, "g%u", k);
        world_deploy(w, name, 1);
    }
    struct world *f = follower_connect(w);
    world_run(w, 100);
    w->no_room = true;
    for (unsigned k = 0; k < 900; k++) {
        (void)snprintf(name, sizeof name, "g%u", k % 300);
        end_call(w, name, STATUS_FAILED, error);
    }
    agent_close(w, 1);
    world_tick(w, STEP_MS - 100);
    for (unsigned k = 0; k < 20; k++) {
        assert_true(k > 5 || activity_find(f->core, ACTIVITY_CLUSTER, "") == nullptr);
        w->no_room = k < 5;
        world_tick(w, 0);
    }
    assert_in_range(wire.bytes_max, 1, 80 << 10);
    const struct query all[] = {{.what = "recent", .name = "g299"}, {.what = "failures"}};
    expect_same(w, f, all, countof(all));
}

static void copies_of_a_former_leader_and_malformed_copies_are_refused(void **state)
{
    struct world *w = *state;
    struct activity_copy copy = {.kind = ACTIVITY_FUNCTION,
                                 .name = "f",
                                 .born_ms = w->now.unix_ms,
                                 .steps = bytes_of("\x01\x01\x07", 3)};
    struct message m = {.type = MESSAGE_ACTIVITY_COPIES,
                        .term = WORLD_TERM - 1,
                        .activity_copies = {.copies = &copy, .copies_count = 1}};
    world_follow(w, "");
    core_receive(w->core, w->now, FOLLOWER, &m);
    assert_null(activity_find(w->core, ACTIVITY_FUNCTION, "f"));
    m.term = WORLD_TERM;
    core_receive(w->core, w->now, FOLLOWER, &m);
    assert_non_null(activity_find(w->core, ACTIVITY_FUNCTION, "f"));
    copy.steps.size--;
    core_receive(w->core, w->now, FOLLOWER, &m);
    copy.kind = ACTIVITY_KINDS;
    core_receive(w->core, w->now, FOLLOWER, &m);
    assert_int_equal(core_stats(w->core).messages_refused, 2);
}

static void a_copy_waits_for_a_catalog_that_is_behind(void **state)
{
    struct world *w = *state;
    world_follow(w, "");
    assert_non_null(activity_get_born(w->core, ACTIVITY_FUNCTION, "new", w->now.unix_ms + 500));
    assert_non_null(activity_get_born(w->core, ACTIVITY_FUNCTION, "gone", w->now.unix_ms + 500));
    world_tick(w, 500);
    world_deploy(w, "new", 1);
    world_tick(w, 500);
    world_deploy(w, "new", 2);
    world_tick(w, 500);
    assert_non_null(activity_find(w->core, ACTIVITY_FUNCTION, "new"));
    for (const struct activity *a = w->core->activities->all; a != nullptr; a = a->hh.next) {
        assert_string_not_equal(a->key.name.text, "gone");
    }
}

static void a_flush_divides_a_step_and_changes_no_figure(void **state)
{
    struct world *w = working(state);
    world_run(w, STEP_MS + 3000);
    end_call(w, "f", STATUS_OK, "");
    usage_flush(w->core, w->now);
    world_run(w, 2000);
    end_call(w, "f", STATUS_OK, "");
    RECENT(w, .name = "f");
    expect_row(w, 0, "seen_ms=5000 calls=2 failures=0 queued=0 instances=1");
    world_run(w, STEP_MS);
    RECENT(w, .name = "f");
    expect_row(w, 1, "seen_ms=10000 calls=2 failures=0 queued=0 instances=1");
    expect_row(w, 1, "cpu_reserved_millis=100 ");
}

static void a_restarted_scheduler_has_what_it_saved_without_error_texts(void **state)
{
    struct world *w = *state;
    char name[16];
    for (unsigned k = 0; k < 600; k++) {
        (void)snprintf(name, sizeof name, "g%u", k);
        world_deploy(w, name, 1);
        end_call(w, name, STATUS_FAILED, "a tenant's words");
    }
    world_run(w, 1000);
    usage_flush(w->core, w->now);
    struct buffer saved = {};
    bool more = true;
    for (unsigned slices = 0; more; slices++) {
        assert_in_range(slices, 0, 5);
        assert_int_equal(core_activity_save(w->core, &saved, &more).code, STATUS_OK);
        if (slices == 0) { /* The next subject goes away. */
            user_admin(w, 2, "function.delete", w->core->activities->save_next->key.name.text,
                       nullptr, nullptr);
        }
    }
    assert_null(memmem(saved.data, saved.size, "tenant", strlen("tenant")));
    struct world *f = follower_connect(w);
    assert_int_equal(core_activity_load(f->core, bytes_of(saved.data, saved.size - 1)).code,
                     STATUS_INVALID);
    assert_int_equal(core_activity_load(f->core, bytes_of(saved.data, saved.size)).code, STATUS_OK);
    assert_int_equal(activity_find(f->core, ACTIVITY_FUNCTION, "g599")->failures.count, 1);
    const struct query all[] = {{.what = "recent", .name = "g599"}, {.what = "recent"}};
    expect_same(w, f, all, countof(all));
    buffer_close(&saved);
}

static struct series *series_of(struct world *w, const char *function)
{
    return &activity_get_born(w->core, ACTIVITY_FUNCTION, function, 1)->series;
}

static void a_namespace_with_large_series_loses_only_its_own_buckets(void **state)
{
    struct world *w = *state;
    struct series_step step = {.values[SERIES_CALLS] = 1};
    for (uint32_t k = 0; k < DURATION_BUCKETS; k++) {
        usage_spread_add(&step.durations[SERIES_OF_CALLS], duration_bucket_middle_us(k),
                         UINT64_C(1) << 48);
    }
    for (step.number = 0; step.number < SERIES_STEPS_MAX; step.number++) {
        series_put(series_of(w, "busy/first"), &step);
    }
    struct buffer large = {}, saved = {};
    assert_true(
        status_is_ok(series_encode(series_of(w, "busy/first"), SERIES_WITH_BUCKETS, &large)));
    char last[32];
    for (size_t k = 0; k <= ACTIVITY_SAVED_BUCKETS_BYTES_MAX / large.size; k++) {
        (void)snprintf(last, sizeof last, "busy/f%zu", k);
        assert_true(
            status_is_ok(series_decode(series_of(w, last), bytes_of(large.data, large.size))));
    }
    assert_true(
        status_is_ok(series_decode(series_of(w, "quiet/f"), bytes_of(large.data, large.size))));
    bool more = true;
    for (unsigned slices = 0; more; slices++) {
        assert_in_range(slices, 0, 1000);
        assert_int_equal(core_activity_save(w->core, &saved, &more).code, STATUS_OK);
    }
    struct world *f = follower_connect(w);
    assert_int_equal(core_activity_load(f->core, bytes_of(saved.data, saved.size)).code, STATUS_OK);
    const size_t whole = series_of(w, "busy/first")->tiers[0].size;
    assert_int_equal(series_of(f, "busy/first")->tiers[0].size, whole);
    assert_in_range(series_of(f, last)->tiers[0].size, 1, whole / 10);
    assert_int_equal(series_of(f, "quiet/f")->tiers[0].size, whole);
    buffer_close(&large);
    buffer_close(&saved);
    (void)world_teardown((void **)&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_latest, use_and_reservations_are_means_for_each_subject),
        WITH(setup_latest, heartbeats_in_a_burst_make_no_peak),
        WITH(setup_latest, a_gpu_counts_for_its_holder_and_its_node),
        WITH(setup_latest, time_that_no_leader_saw_is_a_gap),
        WITH(setup_latest, a_lost_node_has_gaps),
        WITH(setup_latest, the_range_chooses_the_step),
        WITH(setup_latest, a_namespace_with_large_series_loses_only_its_own_buckets),
        WITH(setup_latest, one_slow_call_is_not_the_p99_of_a_range_or_of_a_sum),
        WITH(setup_latest, a_new_function_of_the_same_name_begins_empty),
        WITH(setup_latest, it_begins_empty_also_while_the_old_instances_stop),
        WITH(setup_latest, many_functions_are_summed_up_in_small_pages),
        WITH(setup_latest, a_sum_has_only_what_the_asker_sees),
        WITH(setup_latest, the_next_leader_has_what_happened_before_and_after_it_connected),
        WITH(setup_latest, a_congested_follower_gets_everything_again_in_parts),
        WITH(setup_latest, copies_of_a_former_leader_and_malformed_copies_are_refused),
        WITH(setup_latest, a_copy_waits_for_a_catalog_that_is_behind),
        WITH(setup_latest, a_flush_divides_a_step_and_changes_no_figure),
        WITH(setup_latest, a_restarted_scheduler_has_what_it_saved_without_error_texts),
    };
    return cmocka_run_group_tests_name("activity", tests, nullptr, nullptr);
}
