/* How a seed, a preset and the command line choose the simulator's features. */
#include "simulations/feature.h"

#include "simulations/simulation.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define F(name) FEATURE_BIT(name)

enum { SEEDS = 1000 };

static uint64_t features_of(uint64_t seed, uint64_t with, uint64_t without)
{
    return simulation_features(
        &(struct simulation_options){.seed = seed, .with = with, .without = without});
}

static void half_of_the_seeds_have_no_fault(void **)
{
    unsigned without_fault = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        without_fault += (features_of(seed, 0, 0) & feature_faults()) == 0;
    }
    assert_in_range(without_fault, SEEDS * 45 / 100, SEEDS * 55 / 100);
}

static void every_feature_is_drawn_and_every_draw_is_valid(void **)
{
    uint64_t seen = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        const uint64_t set = features_of(seed, 0, 0);
        assert_true(status_is_ok(feature_check(set, nullptr)));
        assert_int_equal(features_of(seed, set, UINT64_MAX), set);
        seen |= set;
    }
    assert_int_equal(seen, FEATURE_ALL);
}

static void removing_a_feature_keeps_the_others(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        const uint64_t others = features_of(seed, 0, 0) & ~F(PARTITIONS);
        assert_int_equal(features_of(seed, 0, F(PARTITIONS)) & (others | F(PARTITIONS)), others);
    }
}

static void with_adds_what_is_needed_and_drops_what_is_excluded(void **)
{
    assert_int_equal(feature_resolve(0, F(BACKUP), UINT64_MAX), F(BACKUP) | F(PAYLOADS));
    assert_int_equal(feature_resolve(F(PARTITIONS) | F(STREAMS), F(HANDOVERS), 0),
                     F(HANDOVERS) | F(STREAMS));
}

static void without_drops_what_needs_the_feature(void **)
{
    assert_int_equal(feature_resolve(F(BACKUP) | F(STREAMS), 0, F(PAYLOADS)), F(STREAMS));
}

static void features_that_exclude_each_other_are_refused(void **)
{
    const struct simulation_options options = {.with = F(UPGRADE) | F(BACKUP)};
    struct simulation_result r;
    struct errmsg msg = {.text = ""};
    assert_int_equal(feature_check(options.with, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "the features upgrade and payloads exclude each other");
    assert_int_equal(simulation_run(&options, &r).code, STATUS_INVALID);
}

static void every_scenario_is_a_preset_that_loses_no_feature(void **)
{
    static const char *const names[] = {
        "spine",     "quiet",        "storm",   "durable",   "clocks",  "members",  "upgrade",
        "power",     "payloads",     "backup",  "releases",  "access",  "audit",    "fleet",
        "retention", "handover",     "restart", "replace",   "streams", "canaries", "servers",
        "trees",     "applications", "pools",   "contention"};
    for (size_t i = 0; i < countof(names); i++) {
        uint64_t preset = 0;
        assert_true(feature_preset(names[i], &preset));
        assert_int_equal(simulation_features(&(struct simulation_options){.scenario = names[i]}),
                         preset);
    }
}

static void a_printed_list_parses_to_the_same_set(void **)
{
    const uint64_t sets[] = {0, F(STREAMS), feature_faults(), FEATURE_ALL};
    for (size_t i = 0; i < countof(sets); i++) {
        char names[FEATURE_LIST_BYTES_MAX];
        uint64_t parsed = 1;
        feature_format(sets[i], names);
        assert_true(status_is_ok(feature_parse(names, &parsed, nullptr)));
        assert_int_equal(parsed, sets[i]);
    }
}

static void an_unknown_or_empty_name_is_refused(void **)
{
    static const char *const lists[] = {"", "stream", "streams,", ",streams", "streams,no-such"};
    for (size_t i = 0; i < countof(lists); i++) {
        uint64_t parsed = 7;
        assert_int_equal(feature_parse(lists[i], &parsed, nullptr).code, STATUS_NOT_FOUND);
        assert_int_equal(parsed, 7);
    }
}

/* Returns the lines of the trace that say which agent becomes slow, without their times. */
static char *slow_agents_under(uint64_t others)
{
    char *trace = nullptr, *lines = calloc(1, 1024);
    size_t size = 0;
    struct simulation_options options = {
        .seed = 1, .with = F(SLOW_AGENTS) | others, .without = UINT64_MAX};
    struct simulation_result r;
    options.trace = open_memstream(&trace, &size);
    assert_true(status_is_ok(simulation_run(&options, &r)));
    (void)fclose(options.trace);
    for (const char *at = trace; (at = strstr(at, " is slow: ")) != nullptr; at++) {
        (void)snprintf(lines + strlen(lines), 1024 - strlen(lines), "%.*s\n",
                       (int)strcspn(at - 2, "\n"), at - 2);
    }
    free(trace);
    return lines;
}

static void a_fault_hits_the_same_victims_beside_other_features(void **)
{
    char *alone = slow_agents_under(0), *beside = slow_agents_under(F(PARTITIONS) | F(STREAMS));
    assert_string_not_equal(alone, "");
    assert_string_equal(alone, beside);
    free(alone);
    free(beside);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(half_of_the_seeds_have_no_fault),
        cmocka_unit_test(every_feature_is_drawn_and_every_draw_is_valid),
        cmocka_unit_test(removing_a_feature_keeps_the_others),
        cmocka_unit_test(with_adds_what_is_needed_and_drops_what_is_excluded),
        cmocka_unit_test(without_drops_what_needs_the_feature),
        cmocka_unit_test(features_that_exclude_each_other_are_refused),
        cmocka_unit_test(every_scenario_is_a_preset_that_loses_no_feature),
        cmocka_unit_test(a_printed_list_parses_to_the_same_set),
        cmocka_unit_test(an_unknown_or_empty_name_is_refused),
        cmocka_unit_test(a_fault_hits_the_same_victims_beside_other_features),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
