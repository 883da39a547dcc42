/* Which devices an instance gets, and how the policies fill nodes with GPUs. */
#include "tests/unit/scheduler/fleet_yard.h"

#include "scheduler/placement/gpu_fit.h"
#include "scheduler/placement/gpu_prices.h"

#include <stdcountof.h>
#include <stdio.h>

static bool is_of_kind(struct gpu_report g, const char *model, uint64_t memory)
{
    g.parent = g.profile == nullptr ? "" : "GPU-1";
    g.profile = g.profile == nullptr ? "" : g.profile;
    return gpu_is_of_kind(&g,
                          &(struct function_spec){.gpu_model = model, .gpu_memory_bytes = memory});
}

static void a_model_is_asked_for_by_its_words(void **)
{
    const struct {
        const char *model, *wanted;
        bool fits;
    } rows[] = {
        {"NVIDIA H100 80GB HBM3", "H100", true},
        {"NVIDIA H100 80GB HBM3", "h100 80gb", true},
        {"NVIDIA H100 80GB HBM3", "NVIDIA H100 80GB HBM3", true},
        {"NVIDIA H100 80GB HBM3", "H10", false},
        {"NVIDIA H100 80GB HBM3", "100", false},
        {"NVIDIA H100 80GB HBM3", "80GB H100", false},
        {"NVIDIA A100-SXM4-40GB", "A100", true},
        {"NVIDIA A100-SXM4-40GB", "A10", false},
        {"NVIDIA A100-SXM4-40GB", "SXM4", true},
        {"NVIDIA A100-SXM4-80GB", "A100-80GB", true},
        {"NVIDIA A100 80GB PCIe", "a100-80gb", true},
        {"NVIDIA A100-SXM4-40GB", "A100-80GB", false},
        {"NVIDIA H100 80GB HBM3", "A100-80GB", false},
        {"NVIDIA H100 PCIe", "H100!", true},
        {"NVIDIA GH200 480GB", "H200", false},
        {"NVIDIA L40S", "L4,T4", false},
        {"Tesla T4", "L4, T4", true},
        {"Tesla T4", "any", true},
        {"T4", "T4", true},
        {"T4", "", true},
        {"T4", nullptr, true},
        {"", "T4", false},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(is_of_kind((struct gpu_report){.model = rows[i].model}, rows[i].wanted, 0),
                         rows[i].fits);
    }
}

static void memory_is_at_least_what_was_asked(void **)
{
    const struct gpu_report g = {.model = "H100", .memory_bytes = 80};
    assert_true(is_of_kind(g, "H100", 80));
    assert_false(is_of_kind(g, "H100", 81));
    assert_false(is_of_kind(g, "T4", 10));
    (void)yard_gpus(yard_node("a"), 1, "H100", 80);
    struct yard_function *f = yard_gpu_function(1, 0, "H100");
    f->spec.gpu_memory_bytes = 81;
    yard_ask(f);
    assert_string_equal(yard_where(f), "nowhere");
    f->spec.gpu_memory_bytes = 80;
    yard_ask(f);
    assert_string_equal(yard_where(f), "a");
}

static void a_mig_instance_is_asked_for_by_memory_or_profile(void **)
{
    const struct gpu_report g = {
        .model = "NVIDIA H100 80GB HBM3", .profile = "1g.10gb", .memory_bytes = 10};
    assert_true(is_of_kind(g, "", 10));
    assert_true(is_of_kind(g, "1G.10GB", 10));
    assert_true(is_of_kind(g, "HBM3 1g.10gb", 10));
    assert_false(is_of_kind(g, "H100", 10)); /* That is a whole one. */
    assert_false(is_of_kind(g, "1g.10", 10));
    assert_false(is_of_kind(g, "10gb", 10)); /* not a word of its own: 1g.10gb is one */
}

static void mig_instances_are_devices_and_their_gpu_is_none(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 2, "H100", 80);
    n->inventory.gpus[0].mig = true;
    n->inventory.gpus[1].parent = "0";
    n->inventory.gpus[1].profile = "1g.10gb";
    yard_describe(n);
    assert_false(is_of_kind((struct gpu_report){.model = "H100", .mig = true}, "", 0));
    assert_int_equal(fleet_totals(yard_fleet()).gpus, 1);
    assert_int_equal(yard_failing(yard_gpu_function(1, 0, "H100"), n), FAILS(GPU));
    assert_int_equal(yard_start(yard_gpu_function(1, 0, "1g.10gb"))->gpus[0], 1);
}

static void held_unwell_and_dirty_devices_are_not_given(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 5, "T4", 16);
    struct yard_function *one = yard_gpu_function(1, 0, ""), *two = yard_gpu_function(2, 0, "");
    n->inventory.gpus[1].health = GPU_HEALTH_FAILED;
    n->inventory.gpus[2].health = GPU_HEALTH_DEGRADED;
    n->inventory.gpus[3].dirty = "2 processes";
    yard_describe(n);
    struct yard_instance *first = yard_report(one, n, 0);
    assert_int_equal(yard_failing(two, n), FAILS(GPU_DIRTY));
    assert_int_equal(fleet_failing(two->group, n->node, &first->hold, 1), 0);
    assert_int_equal(fleet_failing_empty(yard_gpu_function(3, 0, "")->group, n->node), 0);
    assert_int_equal(fleet_failing_empty(yard_gpu_function(4, 0, "")->group, n->node), FAILS(GPU));
    assert_int_equal(yard_start(one)->gpus[0], 4);
    assert_int_equal(yard_failing(two, n), FAILS(GPU));
    assert_string_equal(yard_where(one), "nowhere");
    n->inventory.gpus[3].dirty = "";
    yard_describe(n);
    assert_int_equal(yard_start(one)->gpus[0], 3);
}

static void a_silent_driver_gives_nothing_and_holds_outlast_it(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 2, "T4", 16);
    struct yard_function *f = yard_gpu_function(1, 0, "T4");
    n->inventory.state = GPU_STATE_SILENT;
    yard_describe(n);
    assert_int_equal(yard_failing(f, n), FAILS(GPU));
    struct yard_instance *held = yard_report(f, n, 0);
    assert_true(fleet_hold_has_gpu(held->hold, "0") && !fleet_hold_has_gpu(held->hold, "1"));
    n->inventory.state = GPU_STATE_SIMULATED;
    n->inventory.gpus[0].uuid = "1"; /* The driver has changed their order. */
    n->inventory.gpus[1].uuid = "0";
    yard_describe(n);
    struct fleet_choice choice;
    assert_true(fleet_choose(yard_fleet(), f->group, YARD_NOW_US, &choice));
    assert_int_equal(choice.gpus[0], 0);
}

static void the_smallest_device_that_fits_is_taken_first(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 1, "H100", 80);
    (void)yard_gpus(yard_gpus(yard_gpus(n, 1, "T4", 16), 1, "A10", 24), 1, "T4", 16);
    const struct yard_instance *i = yard_start(yard_gpu_function(3, 0, ""));
    assert_true(i->gpus[0] == 1 && i->gpus[1] == 3 && i->gpus[2] == 2);
}

static void the_most_devices_may_all_differ(void **)
{
    static char models[2 * GPUS_MAX][8];
    struct yard_node *nodes[] = {yard_node("a"), yard_node("b")};
    for (unsigned i = 0; i < 2 * GPUS_MAX; i++) {
        (void)snprintf(models[i], sizeof models[i], "M%u", i);
        (void)yard_gpus(nodes[i / GPUS_MAX], 1, models[i], 1000 - i);
    }
    struct yard_function *last = yard_gpu_function(1, 0, "M127"),
                         *too_many = yard_gpu_function(GPUS_MAX + 1, 0, "");
    assert_string_equal(yard_where(too_many), "nowhere");
    const struct yard_instance *i = yard_start(last);
    assert_true(i->node == nodes[1] && i->gpus[0] == GPUS_MAX - 1);
    assert_string_equal(yard_where(last), "nowhere");
    i = yard_start(yard_gpu_function(GPUS_MAX, 0, ""));
    assert_true(i->node == nodes[0] && i->gpus[GPUS_MAX - 1] == 0);
}

static void a_share_needs_a_node_that_shares(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 1, "T4", 16), *plain = yard_node("b");
    struct yard_function *f = yard_gpu_function(1, 250, "");
    n->inventory.shared = false;
    yard_describe(n);
    assert_int_equal(yard_failing(f, n), FAILS(GPU_SHARED));
    assert_int_equal(yard_failing(f, plain), FAILS(GPU));
    assert_string_equal(yard_where(f), "nowhere");
    n->inventory.shared = true;
    yard_describe(n);
    assert_string_equal(yard_where(f), "a");
}

static void a_device_is_shared_within_one_function_alone(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 1, "T4", 16);
    struct yard_function *f = yard_gpu_function(1, 999, ""), *other = yard_gpu_function(1, 1, "");
    struct yard_function *whole = yard_gpu_function(1, 0, "");
    struct yard_instance *first = yard_start(f);
    assert_string_equal(yard_where(f), "nowhere");
    assert_string_equal(yard_where(other), "nowhere");
    assert_string_equal(yard_where(whole), "nowhere");
    f->spec.gpu_share_millis = 1;
    yard_ask(f);
    struct yard_instance *second = yard_start(f);
    assert_string_equal(yard_where(f), "nowhere");
    void *owner;
    uint32_t millis;
    assert_int_equal(fleet_gpu_holders(n->node, "0", &owner, 1, &millis), 2);
    assert_true(owner == first && millis == 1000);
    yard_stop(first);
    assert_string_equal(yard_where(whole), "nowhere");
    yard_stop(second);
    assert_string_equal(yard_where(whole), "a");
}

static void nodes_add(unsigned count, size_t gpus)
{
    for (unsigned i = 0; i < count; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "n%03u", i);
        (void)yard_gpus(yard_node(name), gpus, "T4", 16);
    }
}

/* On few nodes, which are all weighed, and on many, which are in lists. */
static void with_each_policy(void (*test)(unsigned nodes))
{
    for (int policy = FLEET_POLICY_ROOM; policy <= FLEET_POLICY_BEST_FIT; policy++) {
        for (unsigned nodes = 3; nodes <= 60; nodes *= 20) {
            fleet_policy_set(yard_fleet(), (enum fleet_policy)policy);
            test(nodes);
            (void)yard_clear(nullptr);
        }
    }
}

static void shares_fill(unsigned nodes)
{
    nodes_add(nodes, 4);
    struct yard_function *functions[] = {yard_gpu_function(1, 333, ""),
                                         yard_gpu_function(1, 250, "")};
    for (unsigned i = 0; i < 12; i++) {
        (void)yard_start(functions[1]);
        (void)yard_start(functions[i < 9 ? 0 : 1]);
    }
    (void)yard_start(functions[1]);
    const unsigned used = 9 / 3 + 16 / 4;
    struct yard_function *whole = yard_gpu_function(1, 0, "");
    for (unsigned i = used; i < 4 * nodes; i++) {
        (void)yard_start(whole);
    }
    assert_string_equal(yard_where(whole), "nowhere");
}

/* A new leader hears of instances before it hears of their node's devices. */
static void shares_are_adopted(unsigned nodes)
{
    nodes_add(nodes, 4);
    struct yard_node *n = yard_gpus(yard_node("zz"), 4, "T4", 16);
    struct yard_function *f = yard_gpu_function(1, 250, "");
    n->inventory.state = GPU_STATE_STARTING;
    yard_describe(n);
    (void)yard_report(f, n, 2);
    n->inventory.state = GPU_STATE_OK;
    yard_describe(n);
    const struct yard_instance *next = yard_start(f);
    assert_ptr_equal(next->node, n);
    assert_int_equal(next->gpus[0], 2);
}

static void a_new_leader_fills_the_devices_that_it_finds_shared(void **)
{
    with_each_policy(shares_are_adopted);
}

static void a_function_fills_its_devices_before_it_opens_another(void **)
{
    with_each_policy(shares_fill);
}

static void single_devices_fill(unsigned nodes)
{
    nodes_add(nodes, 4);
    struct yard_function *one = yard_gpu_function(1, 0, ""), *four = yard_gpu_function(4, 0, "");
    for (unsigned i = 0; i < 8; i++) {
        (void)yard_start(one);
    }
    for (unsigned i = 2; i < nodes; i++) {
        (void)yard_start(four);
    }
    assert_string_equal(yard_where(one), "nowhere");
}

static void single_devices_fill_a_node_before_they_break_up_another(void **)
{
    with_each_policy(single_devices_fill);
}

static void gpus_are_packed(void **)
{
    (void)yard_gpus(yard_node("a"), 3, "T4", 16);
    struct yard_node *b = yard_gpus(yard_node("b"), 2, "T4", 16),
                     *c = yard_gpus(yard_node("c"), 1, "T4", 16);
    struct yard_function *one = yard_gpu_function(1, 0, ""), *two = yard_gpu_function(2, 0, "");
    struct yard_function *three = yard_gpu_function(3, 0, "");
    (void)yard_node("d");
    (void)yard_load(b, 900, 0);
    (void)yard_load(c, 900, 0);
    assert_string_equal(yard_where(one), "c");
    assert_string_equal(yard_where(two), "b");
    assert_string_equal(yard_where(three), "a");
    fleet_group_avoid(yard_fleet(), one->group, c->node, YARD_NOW_US + 1);
    assert_string_equal(yard_where(one), "b");
}

static void a_snapshot_decides_between_equal_nodes_with_gpus(void **)
{
    (void)yard_gpus(yard_node("a"), 2, "T4", 16);
    struct yard_node *b = yard_gpus(yard_node("b"), 2, "T4", 16);
    struct yard_function *f = yard_gpu_function(1, 0, "");
    fleet_node_stock(yard_fleet(), b->node, FLEET_STOCK_SNAPSHOT, &f->revision, true);
    assert_string_equal(yard_where(f), "b");
}

static void a_function_without_gpus_leaves_them_to_others(void **)
{
    struct yard_node *a = yard_gpus(yard_node("a"), 2, "T4", 16), *b = yard_node("b");
    struct yard_function *f = yard_function("f", 100, 100);
    (void)yard_load(b, 900, 0);
    struct yard_instance *i = yard_start(f);
    assert_ptr_equal(i->node, b);
    assert_string_equal(yard_where(f), "a"); /* A node with GPUs is still better than none. */
    yard_stop(i);
    a->inventory.gpus[0].health = a->inventory.gpus[1].health = GPU_HEALTH_FAILED;
    yard_describe(a);
    assert_string_equal(yard_where(f), "a"); /* Nobody can have those. */
}

static void room_spares_a_model_that_others_ask_for(void **)
{
    (void)yard_gpus(yard_node("rare"), 2, "H100", 80);
    (void)yard_gpus(yard_node("usual"), 8, "T4", 16);
    struct yard_function *any = yard_gpu_function(1, 0, "");
    assert_string_equal(yard_where(any), "rare");
    (void)yard_start(yard_gpu_function(1, 0, "H100"));
    assert_string_equal(yard_where(any), "usual");
    fleet_policy_set(yard_fleet(), FLEET_POLICY_BEST_FIT);
    assert_string_equal(yard_where(any), "rare");
}

static void room_spares_the_cpu_that_idle_devices_need(void **)
{
    struct yard_node *tight = yard_gpus(yard_node("tight"), 2, "T4", 16);
    struct yard_node *ample = yard_gpus(yard_node("ample"), 3, "T4", 16);
    struct yard_function *plain = yard_function("f", 500, 10), *gpu = yard_gpu_function(1, 0, "");
    yard_resize(ample, 4000, 1000);
    assert_string_equal(yard_where(plain), tight->name);
    gpu->spec.cpu_millis = 500;
    yard_ask(gpu);
    (void)yard_where(gpu);
    assert_string_equal(yard_where(plain), "ample");
}

static void mix_note(struct gpu_mix *mix, struct tags *tags, struct shape s, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        (void)gpu_mix_note(mix, tags, &s);
    }
}

static void the_rest_of_a_device_is_worth_its_best_filling(void **)
{
    static struct gpu_mix mix;
    struct tags tags = {};
    struct gpu_prices prices;
    mix_note(&mix, &tags, (struct shape){.gpus = 1, .gpu_millis = 810}, 10);
    mix_note(&mix, &tags, (struct shape){.gpus = 1, .gpu_millis = 470}, 10);
    mix_note(&mix, &tags, (struct shape){.gpus = 1, .gpu_millis = 650}, 2);
    mix_note(&mix, &tags, (struct shape){.gpus = 1, .gpu_millis = 320}, 10);
    gpu_mix_refit(&mix, &tags);
    gpu_prices_init(&prices, &mix);
    assert_float_equal(prices.of_share[81], 1, 1e-4);
    assert_float_equal(prices.of_share[65], 2.0 / 3, 1e-4);
    assert_float_equal(gpu_prices_worth(&prices, 530), 0.5, 1e-4);
    assert_float_equal(gpu_prices_worth(&prices, 350), 1.0 / 3, 1e-4);
    assert_float_equal(gpu_prices_worth(&prices, 190), 0, 1e-4);
    gpu_mix_close(&mix, &tags);
}

static void the_mix_keeps_what_is_frequent_among_more_shapes_than_it_can_count(void **)
{
    static struct gpu_mix mix;
    const struct shape frequent = {.gpus = 1, .gpu_millis = 1000, .cpu_millis = 1};
    struct tags tags = {};
    struct gpu_prices prices;
    for (uint32_t i = 0; i < 3 * GPU_MIX_SHAPES_MAX; i++) {
        mix_note(&mix, &tags,
                 (struct shape){.gpus = 1, .gpu_millis = 1 + i * 37 % 999, .cpu_millis = 2 + i}, 1);
        mix_note(&mix, &tags, frequent, 1);
    }
    gpu_mix_refit(&mix, &tags);
    gpu_prices_init(&prices, &mix);
    assert_int_equal(mix.columns_count, GPU_MIX_COLUMNS_MAX);
    assert_int_equal(mix.samples_count, GPU_MIX_SAMPLES_MAX);
    assert_true(shape_equals(&mix.columns[0], &frequent));
    assert_true(shape_equals(&mix.samples[gpu_mix_sample_for(&mix, &frequent)], &frequent));
    assert_true(gpu_prices_worth(&prices, 999) <= 1.001F);
    gpu_mix_close(&mix, &tags);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        YARD_TEST(a_model_is_asked_for_by_its_words),
        YARD_TEST(memory_is_at_least_what_was_asked),
        YARD_TEST(a_mig_instance_is_asked_for_by_memory_or_profile),
        YARD_TEST(mig_instances_are_devices_and_their_gpu_is_none),
        YARD_TEST(held_unwell_and_dirty_devices_are_not_given),
        YARD_TEST(a_silent_driver_gives_nothing_and_holds_outlast_it),
        YARD_TEST(the_smallest_device_that_fits_is_taken_first),
        YARD_TEST(the_most_devices_may_all_differ),
        YARD_TEST(a_share_needs_a_node_that_shares),
        YARD_TEST(a_device_is_shared_within_one_function_alone),
        YARD_TEST(a_new_leader_fills_the_devices_that_it_finds_shared),
        YARD_TEST(a_function_fills_its_devices_before_it_opens_another),
        YARD_TEST(single_devices_fill_a_node_before_they_break_up_another),
        YARD_TEST(gpus_are_packed),
        YARD_TEST(a_snapshot_decides_between_equal_nodes_with_gpus),
        YARD_TEST(a_function_without_gpus_leaves_them_to_others),
        YARD_TEST(room_spares_a_model_that_others_ask_for),
        YARD_TEST(room_spares_the_cpu_that_idle_devices_need),
        YARD_TEST(the_rest_of_a_device_is_worth_its_best_filling),
        YARD_TEST(the_mix_keeps_what_is_frequent_among_more_shapes_than_it_can_count),
    };
    return cmocka_run_group_tests_name("fleet_gpu", tests, nullptr, nullptr);
}
