/* The checks of a node, and the order of those that pass them. */
#include "tests/unit/scheduler/fleet_yard.h"

#include "proto/version.h"

#include <string.h>

static struct pair wanted[] = {{.key = "zone", .value = "a"}, {.key = "disk", .value = "ssd"}};

static void snapshot_put(struct yard_node *n, const struct yard_function *f, bool has)
{
    fleet_node_stock(yard_fleet(), n->node, FLEET_STOCK_SNAPSHOT, &f->revision, has);
}

static void avoid(struct yard_function *f, struct yard_node *n, uint64_t until_us)
{
    fleet_group_avoid(yard_fleet(), f->group, n->node, until_us);
}

static void there_is_no_place_without_a_described_node_or_without_asking(void **)
{
    struct yard_function *f = yard_function("f", 0, 0);
    assert_string_equal(yard_where(f), "nowhere");
    struct fleet_node *silent = fleet_node_add(yard_fleet(), "silent", nullptr);
    assert_string_equal(yard_where(f), "nowhere");
    fleet_node_remove(yard_fleet(), silent);
    (void)yard_node("a");
    assert_string_equal(yard_where(f), "a");
    fleet_group_ask(yard_fleet(), f->group, nullptr, nullptr, nullptr);
    assert_string_equal(yard_where(f), "nowhere");
}

static void every_failing_check_is_named(void **)
{
    struct yard_node *n = yard_node("a");
    struct yard_function *f = yard_function("f", 1001, 1001);
    struct text rule = {"10.0.0.0/8:443/tcp"};
    n->facts = (struct fleet_facts){.mode = NODE_MODE_DRAINING,
                                    .cpu_millis = 1000,
                                    .memory_bytes = 1000,
                                    .reads = VERSION_OLDEST,
                                    .no_images = true};
    yard_describe(n);
    f->spec.egress = &rule;
    f->spec.require = wanted;
    f->spec.egress_count = f->spec.require_count = f->spec.gpu_count = 1;
    f->spec.isolation = "gvisor";
    f->spec.image = "debian@0123";
    f->spec.spread = "node";
    yard_ask(f);
    assert_int_equal(yard_failing(f, n),
                     FAILS(READY) | FAILS(MODE) | FAILS(VERSION) | FAILS(LABELS) | FAILS(NETWORK) |
                         FAILS(GVISOR) | FAILS(IMAGES) | FAILS(CPU) | FAILS(MEMORY) | FAILS(GPU));
}

static void abilities_are_needed_only_where_they_are_asked_for(void **)
{
    struct yard_node *n = yard_node("a");
    struct yard_function *f = yard_function("f", 1, 1);
    n->facts.no_images = true;
    n->facts.reads = VERSION_OLDEST;
    yard_describe(n);
    f->spec.isolation = "cell";
    f->spec.image = f->spec.spread = f->spec.gpu_model = "";
    yard_ask(f);
    assert_string_equal(yard_where(f), "a");
}

static void what_fits_exactly_fits(void **)
{
    struct yard_node *n = yard_node("a");
    struct yard_function *f = yard_function("f", 100, 100);
    (void)yard_load(n, 900, 900);
    assert_string_equal(yard_where(f), "a");
    struct yard_instance *more = yard_load(n, 1, 0);
    assert_int_equal(yard_failing(f, n), FAILS(CPU));
    yard_stop(more);
    (void)yard_load(n, 0, 1);
    assert_int_equal(yard_failing(f, n), FAILS(MEMORY));
    assert_string_equal(yard_where(f), "nowhere");
}

static void what_an_agent_reports_is_taken_beyond_the_node(void **)
{
    struct yard_node *n = yard_node("a");
    struct yard_function *f = yard_function("f", 0, 0);
    struct yard_instance *large = yard_load(n, 5000, 7);
    assert_int_equal(fleet_node_use(n->node).cpu_millis, 5000);
    assert_string_equal(yard_where(f), "nowhere");
    yard_stop(large);
    assert_string_equal(yard_where(f), "a");
}

static void holds_can_count_as_given_back(void **)
{
    struct yard_node *n = yard_node("a");
    struct yard_function *f = yard_function("f", 700, 700);
    struct fleet_hold *holds[] = {yard_load(n, 500, 100)->hold, yard_load(n, 100, 500)->hold};
    assert_int_equal(fleet_failing(f->group, n->node, holds, 1), FAILS(MEMORY));
    assert_int_equal(fleet_failing(f->group, n->node, holds + 1, 1), FAILS(CPU));
    assert_int_equal(fleet_failing(f->group, n->node, holds, 2), 0);
    assert_int_equal(fleet_failing_empty(f->group, n->node), 0);
    yard_resize(n, 699, 700);
    assert_int_equal(fleet_failing_empty(f->group, n->node), FAILS(CPU));
}

static void all_required_labels_must_match(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b");
    struct yard_function *f = yard_function("f", 100, 100);
    f->spec.require = wanted;
    f->spec.require_count = 2;
    yard_ask(f);
    yard_label(a, "zone", "a");
    yard_label(a, "disk", "a");
    yard_label(b, "disk", "ssd");
    assert_string_equal(yard_where(f), "nowhere");
    yard_label(b, "zone", "a");
    assert_string_equal(yard_where(f), "b");
}

static void long_labels_differ_in_their_last_byte(void **)
{
    static char one[300], other[300];
    memset(one, 'x', sizeof one - 1);
    memset(other, 'x', sizeof other - 2);
    yard_label(yard_node("a"), one, other);
    yard_label(yard_node("b"), one, one);
    struct yard_function *f = yard_function("f", 100, 100);
    f->spec.require = &(struct pair){.key = one, .value = one};
    f->spec.require_count = 1;
    yard_ask(f);
    assert_string_equal(yard_where(f), "b");
}

static void the_least_allocated_node_wins(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b"), *c = yard_node("c");
    struct yard_function *f = yard_function("f", 100, 100);
    (void)yard_load(a, 500, 0);
    (void)yard_load(c, 0, 200);
    assert_string_equal(yard_where(f), "b");
    (void)yard_load(b, 300, 0);
    assert_string_equal(yard_where(f), "c");
}

static void shares_count_and_not_amounts(void **)
{
    (void)yard_node("small");
    struct yard_node *large = yard_node("large");
    struct yard_function *f = yard_function("f", 100, 100);
    yard_resize(large, 100000, 100000);
    assert_string_equal(yard_where(f), "large");
    (void)yard_load(large, 50000, 50000);
    assert_string_equal(yard_where(f), "small");
}

static void equal_scores_go_to_the_smaller_name(void **)
{
    struct yard_function *f = yard_function("f", 100, 100);
    (void)yard_node("more-than-16-bytes-c");
    (void)yard_node("more-than-16-bytes-a");
    (void)yard_node("more-than-16-bytes-b");
    assert_string_equal(yard_where(f), "more-than-16-bytes-a");
    (void)yard_node("more");
    assert_string_equal(yard_where(f), "more");
}

static void huge_nodes_do_not_overflow(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b");
    struct yard_function *f = yard_function("f", UINT32_MAX, UINT64_MAX / 4);
    yard_resize(a, UINT64_MAX, UINT64_MAX);
    yard_resize(b, UINT64_MAX, UINT64_MAX);
    (void)yard_load(a, 0, UINT64_MAX / 8);
    assert_string_equal(yard_where(f), "b");
    struct yard_function *all = yard_function("all", 1, UINT64_MAX);
    assert_int_equal(yard_failing(all, a), FAILS(MEMORY));
}

static void avoided_nodes_come_last_and_the_earliest_of_them_first(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b");
    struct yard_function *f = yard_function("f", 100, 100);
    struct fleet_choice choice;
    (void)yard_load(b, 900, 0);
    avoid(f, a, YARD_NOW_US + 2);
    assert_string_equal(yard_where(f), "b");
    avoid(f, b, YARD_NOW_US + 3);
    assert_true(fleet_choose(yard_fleet(), f->group, YARD_NOW_US, &choice));
    assert_true(choice.node == a->node && choice.avoided);
    avoid(f, b, YARD_NOW_US + 1);
    assert_string_equal(yard_where(f), "b");
    assert_true(fleet_choose(yard_fleet(), f->group, YARD_NOW_US + 2, &choice));
    assert_true(choice.node == a->node && !choice.avoided);
}

static void a_refusal_is_forgotten_when_told_and_with_another_revision(void **)
{
    struct yard_node *a = yard_node("a");
    struct yard_function *f = yard_function("f", 100, 100);
    (void)yard_node("b");
    avoid(f, a, YARD_NOW_US + 1);
    avoid(f, a, 0);
    assert_string_equal(yard_where(f), "a");
    avoid(f, a, YARD_NOW_US + 1);
    yard_ask(f);
    assert_string_equal(yard_where(f), "b");
    f->revision.v[0]++;
    yard_ask(f);
    assert_string_equal(yard_where(f), "a");
}

static void a_snapshot_comes_before_the_score_and_behind_sparing_gpus(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b"), *c = yard_node("c");
    struct yard_function *f = yard_function("f", 100, 100);
    (void)yard_load(b, 800, 0);
    snapshot_put(b, f, true);
    assert_string_equal(yard_where(f), "b");
    snapshot_put(c, f, true);
    assert_string_equal(yard_where(f), "c");
    snapshot_put(c, f, false);
    assert_string_equal(yard_start(f)->node->name, "b");
    (void)yard_gpus(b, 1, "H100", 80);
    (void)yard_gpus(c, 1, "H100", 80);
    assert_string_equal(yard_where(f), "a");
    avoid(f, a, YARD_NOW_US + 1);
    assert_string_equal(yard_start(f)->node->name, "b");
    assert_string_equal(yard_where(f), "c");
}

static void an_image_only_breaks_ties(void **)
{
    static const struct digest image = {{7}};
    (void)yard_node("a");
    struct yard_node *b = yard_node("b");
    struct yard_function *f = yard_function("f", 100, 100);
    f->image = &image;
    yard_ask(f);
    fleet_node_stock(yard_fleet(), b->node, FLEET_STOCK_IMAGE, &image, true);
    assert_string_equal(yard_start(f)->node->name, "b");
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_start(f)->node->name, "b");
}

static void stock_is_listed_once_for_ready_nodes_and_in_turn(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b"), *c = yard_node("c");
    struct yard_function *f = yard_function("f", 100, 100);
    struct fleet_node *out[3], *next;
    snapshot_put(a, f, true);
    snapshot_put(a, f, true);
    snapshot_put(b, f, true);
    snapshot_put(c, f, true);
    c->facts.ready = false;
    yard_describe(c);
    assert_int_equal(fleet_stock_nodes(yard_fleet(), FLEET_STOCK_IMAGE, &f->revision, 0, out, 3),
                     0);
    assert_int_equal(fleet_stock_nodes(yard_fleet(), FLEET_STOCK_SNAPSHOT, &f->revision, 0, out, 3),
                     2);
    assert_int_equal(
        fleet_stock_nodes(yard_fleet(), FLEET_STOCK_SNAPSHOT, &f->revision, 1, &next, 1), 1);
    assert_ptr_equal(next, out[1]);
    assert_int_equal(fleet_totals(yard_fleet()).nodes, 2);
}

static void more_preferred_labels_come_before_all_but_refusals(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b"), *c = yard_node("c");
    struct yard_function *f = yard_function("f", 500, 100);
    f->spec.prefer = wanted;
    f->spec.prefer_count = 2;
    yard_ask(f);
    snapshot_put(a, f, true);
    yard_label(b, "disk", "ssd");
    yard_label(c, "disk", "ssd");
    yard_label(yard_gpus(c, 1, "T4", 16), "zone", "a");
    assert_string_equal(yard_start(f)->node->name, "c");
    avoid(f, c, YARD_NOW_US + 1);
    assert_string_equal(yard_start(f)->node->name, "b");
    avoid(f, c, 0);
    assert_string_equal(yard_start(f)->node->name, "c");
    assert_string_equal(yard_start(f)->node->name, "b");
    assert_string_equal(yard_start(f)->node->name, "a");
}

static void a_spread_takes_the_value_with_the_fewest_and_is_soft(void **)
{
    struct yard_node *b = yard_node("b");
    struct yard_function *f = yard_function("f", 500, 100);
    yard_label(yard_node("a1"), "zone", "a");
    yard_label(yard_node("a2"), "zone", "a");
    yard_label(b, "zone", "b");
    (void)yard_node("0-without");
    f->spec.spread = "zone";
    yard_ask(f);
    assert_string_equal(yard_start(f)->node->name, "a1");
    assert_string_equal(yard_start(f)->node->name, "b");
    assert_string_equal(yard_start(f)->node->name, "a2");
    assert_string_equal(yard_start(f)->node->name, "b");
    assert_string_equal(yard_start(f)->node->name, "a1");
    assert_string_equal(yard_start(f)->node->name, "a2");
    assert_string_equal(yard_start(f)->node->name, "0-without");
}

static void a_spread_counts_the_asked_revision_alone(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b");
    struct yard_function *f = yard_function("f", 10, 10);
    (void)yard_load(b, 500, 500);
    (void)yard_report(f, a, 0);
    f->spec.spread = "node";
    yard_ask(f);
    assert_string_equal(yard_where(f), "b");
    f->revision.v[0]++;
    yard_ask(f);
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_start(f)->node->name, "b");
}

static void instances_move_with_the_label_of_their_node(void **)
{
    struct yard_node *a = yard_node("a"), *b = yard_node("b");
    struct yard_function *f = yard_function("f", 10, 10);
    yard_label(a, "zone", "a");
    yard_label(b, "zone", "b");
    yard_label(yard_node("c"), "zone", "a");
    f->spec.spread = "zone";
    yard_ask(f);
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_where(f), "b");
    a->labels[0].value = "b";
    yard_describe(a);
    assert_string_equal(yard_where(f), "c");
}

static void shun(struct yard_function *f, struct text *name)
{
    f->spec.anti_affinity = name;
    f->spec.anti_affinity_count = name != nullptr;
    yard_ask(f);
}

static void anti_affinity_is_hard_and_holds_both_ways(void **)
{
    struct yard_node *n = yard_node("a");
    struct yard_function *f = yard_function("f", 1, 1), *g = yard_function("g", 1, 1);
    shun(f, &(struct text){"g"});
    struct yard_instance *other = yard_start(g);
    assert_int_equal(yard_failing(f, n), FAILS(ANTI_AFFINITY));
    assert_int_equal(fleet_failing(f->group, n->node, &other->hold, 1), 0);
    assert_int_equal(fleet_failing_empty(f->group, n->node), 0);
    assert_string_equal(yard_where(f), "nowhere");
    yard_stop(other);
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_where(g), "nowhere");
    shun(f, nullptr);
    assert_string_equal(yard_where(g), "a");
}

static void the_own_name_allows_one_of_each_revision_a_node(void **)
{
    struct yard_function *f = yard_function("f", 1, 1);
    (void)yard_node("a");
    shun(f, &(struct text){"f"});
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_where(f), "nowhere");
    f->revision.v[0]++;
    yard_ask(f);
    assert_string_equal(yard_start(f)->node->name, "a");
    assert_string_equal(yard_where(f), "nowhere");
}

static void a_description_that_changes_nothing_is_no_gain(void **)
{
    struct yard_node *n = yard_gpus(yard_node("a"), 2, "T4", 16);
    yard_label(n, "zone", "a");
    struct yard_function *f = yard_function("f", 1, 1);
    f->spec.require = &(struct pair){.key = "zone", .value = "b"};
    f->spec.require_count = 1;
    yard_ask(f);
    assert_string_equal(yard_where(f), "nowhere");
    const uint64_t looks = fleet_looks(yard_fleet());
    n->inventory.gpus[0].temperature_c++;
    yard_describe(n);
    (void)yard_load(n, 1, 1);
    assert_string_equal(yard_where(f), "nowhere");
    assert_int_equal(fleet_looks(yard_fleet()), looks); /* Only a gain causes a new search. */
    yard_label(n, "rack", "1");
    assert_string_equal(yard_where(f), "nowhere");
    assert_true(fleet_looks(yard_fleet()) > looks);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        YARD_TEST(there_is_no_place_without_a_described_node_or_without_asking),
        YARD_TEST(every_failing_check_is_named),
        YARD_TEST(abilities_are_needed_only_where_they_are_asked_for),
        YARD_TEST(what_fits_exactly_fits),
        YARD_TEST(what_an_agent_reports_is_taken_beyond_the_node),
        YARD_TEST(holds_can_count_as_given_back),
        YARD_TEST(all_required_labels_must_match),
        YARD_TEST(long_labels_differ_in_their_last_byte),
        YARD_TEST(the_least_allocated_node_wins),
        YARD_TEST(shares_count_and_not_amounts),
        YARD_TEST(equal_scores_go_to_the_smaller_name),
        YARD_TEST(huge_nodes_do_not_overflow),
        YARD_TEST(avoided_nodes_come_last_and_the_earliest_of_them_first),
        YARD_TEST(a_refusal_is_forgotten_when_told_and_with_another_revision),
        YARD_TEST(a_snapshot_comes_before_the_score_and_behind_sparing_gpus),
        YARD_TEST(an_image_only_breaks_ties),
        YARD_TEST(stock_is_listed_once_for_ready_nodes_and_in_turn),
        YARD_TEST(more_preferred_labels_come_before_all_but_refusals),
        YARD_TEST(a_spread_takes_the_value_with_the_fewest_and_is_soft),
        YARD_TEST(a_spread_counts_the_asked_revision_alone),
        YARD_TEST(instances_move_with_the_label_of_their_node),
        YARD_TEST(anti_affinity_is_hard_and_holds_both_ways),
        YARD_TEST(the_own_name_allows_one_of_each_revision_a_node),
        YARD_TEST(a_description_that_changes_nothing_is_no_gain),
    };
    return cmocka_run_group_tests_name("fleet_choose", tests, nullptr, nullptr);
}
