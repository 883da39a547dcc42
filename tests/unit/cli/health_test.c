/* What `skep cluster status` makes of the schedulers' answers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/client/health.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

enum { FIELDS = 8, MEMBERS = 3 };

/* One scheduler's answer about s1 to s3, who are reached at a1 to a3. */
struct view {
    int from;         /* 1 to 3; 0: no answer */
    int leader;       /* whom it takes for the leader; 0: nobody */
    const char *term; /* its own */
    const char *applied;
    const char *silent; /* the digits of those that it is not connected to */
    const char *standby;
};

static struct health h;

static int teardown(void **)
{
    health_close(&h);
    return 0;
}

static char *text(char kind, int n)
{
    char made[16];
    (void)snprintf(made, sizeof made, "%c%d", kind, n);
    return mem_must(arena_text(&h.survey.arena, made, strlen(made)));
}

static const char *truth(bool b)
{
    return b ? "true" : "false";
}

static void row_put(const struct view *v, int n, struct record *out)
{
    const struct pair fields[FIELDS] = {
        {"name", text('s', n), 0},
        {"address", text('a', n), 0},
        {"role",
         v->standby != nullptr && strchr(v->standby, '0' + n) != nullptr ? "standby" : "voter", 0},
        {"leader", truth(v->leader == n), 2},
        {"connected", truth(v->silent == nullptr || strchr(v->silent, '0' + n) == nullptr), 2},
        {"term", v->term, 1},
        {"commit_index", n == v->from ? v->applied : "0", 1},
        {"applied_index", n == v->from ? v->applied : "0", 1}};
    out->fields = mem_must(arena_zalloc(&h.survey.arena, FIELDS + 4, sizeof(struct pair)));
    memcpy(out->fields, fields, sizeof fields);
    out->fields[FIELDS] = (struct pair){"answered", truth(n == v->from), 2};
    out->fields_count = FIELDS + 1;
}

static void judge(const struct view *views, uint64_t followed)
{
    health_close(&h);
    h = (struct health){.state = HEALTH_UNKNOWN};
    for (int i = 0; i < MEMBERS; i++) {
        fanout_add(&h.survey, text('a', i + 1));
        struct fanout_scheduler *s = &h.survey.each[i];
        s->answered = views[i].from != 0;
        if (s->answered) {
            s->records.rows =
                mem_must(arena_zalloc(&h.survey.arena, MEMBERS, sizeof(struct record)));
            s->records.rows_count = MEMBERS;
        }
        for (int n = 1; s->answered && n <= MEMBERS; n++) {
            row_put(&views[i], n, &s->records.rows[n - 1]);
        }
    }
    health_judge(&h, followed);
}

static void expect(enum health_state state, const char *why)
{
    assert_string_equal(h.why, why);
    assert_int_equal(h.state, state);
}

static const char *shown(size_t row, const char *key)
{
    const struct record *r = &h.rows.rows[row];
    for (size_t i = 0; i < r->fields_count; i++) {
        if (strcmp(r->fields[i].key, key) == 0) {
            return r->fields[i].value;
        }
    }
    return "none";
}

static void each_member_tells_its_own_progress(void **)
{
    judge((struct view[]){{1, 2, "4", "70", nullptr, nullptr},
                          {2, 2, "4", "72", nullptr, nullptr},
                          {3, 2, "4", "71", nullptr, nullptr}},
          0);
    expect(HEALTH_GOOD, "s2 leads, 1 more may fail");
    assert_string_equal(shown(0, "applied_index"), "70");
    assert_string_equal(shown(1, "applied_index"), "72");
    assert_string_equal(shown(2, "applied_index"), "71");
    assert_string_equal(shown(2, "answered"), "true");
    assert_string_equal(shown(2, "health"), "healthy");
    assert_int_equal(h.commit, 72);
}

static void one_that_has_not_followed_is_named(void **)
{
    const struct view views[] = {{1, 1, "4", "5000", nullptr, nullptr},
                                 {2, 1, "4", "4900", nullptr, nullptr},
                                 {3, 1, "4", "3000", nullptr, nullptr}};
    judge(views, 0);
    expect(HEALTH_DEGRADED, "still catching up: s3; s1 leads, 1 more may fail");
    judge(views, 5000);
    expect(HEALTH_DEGRADED, "still catching up: s2, s3; s1 leads, 1 more may fail");
    judge(views, 3000);
    expect(HEALTH_GOOD, "s1 leads, 1 more may fail");
}

static void leader_says(size_t row, const char *key, const char *said)
{
    struct record *r = &h.survey.each[0].records.rows[row];
    r->fields[r->fields_count++] = (struct pair){key, said, 0};
    health_judge(&h, 70);
}

static void only_members_with_healthy_storage_may_fail(void **)
{
    const struct view views[] = {{1, 1, "4", "70", nullptr, nullptr},
                                 {2, 1, "4", "70", nullptr, nullptr},
                                 {3, 1, "4", "70", nullptr, nullptr}};
    judge(views, 0);
    leader_says(2, "complete_index", "69");
    expect(HEALTH_DEGRADED, "still catching up: s3; s1 leads, 1 more may fail");
    leader_says(2, "storage_why", "has a full disk");
    expect(
        HEALTH_DEGRADED,
        "s3 has a full disk; s1 leads, without redundancy: the cluster stops if a scheduler fails");
    judge(views, 0);
    leader_says(0, "chunks_lost", "2");
    expect(HEALTH_DATA_LOST, "chunks are lost (skep alerts); s1 leads, 1 more may fail");
}

static void a_member_that_lacks_one_entry_trails(void **)
{
    const struct view views[] = {{1, 1, "4", "13", nullptr, nullptr},
                                 {2, 1, "4", "13", nullptr, nullptr},
                                 {3, 1, "4", "12", nullptr, nullptr}};
    judge(views, 0);
    assert_true(h.trailing);
    judge(views, 12);
    assert_false(h.trailing);
}

static void a_cluster_is_not_healthy_before_its_bootstrap_ends(void **)
{
    judge((struct view[]){{1, 1, "2", "3", nullptr, nullptr},
                          {2, 1, "2", "3", nullptr, nullptr},
                          {3, 1, "2", "3", nullptr, nullptr}},
          0);
    struct record *first = &h.survey.each[0].records.rows[0];
    first->fields[first->fields_count++] = (struct pair){"bootstrapping", "true", 2};
    health_judge(&h, 0);
    expect(HEALTH_DEGRADED, "still bootstrapping; s1 leads, 1 more may fail");
}

static void each_scheduler_names_its_own_build(void **)
{
    judge((struct view[]){{1, 1, "2", "3", nullptr, nullptr},
                          {2, 1, "2", "3", nullptr, nullptr},
                          {0}},
          0);
    struct record *older = &h.survey.each[0].records.rows[0];
    struct record *newer = &h.survey.each[1].records.rows[1];
    older->fields[older->fields_count++] = (struct pair){"build", "0.1.0", 0};
    newer->fields[newer->fields_count++] = (struct pair){"build", "0.1.0+2", 0};
    health_judge(&h, 0);
    assert_string_equal(shown(0, "build"), "0.1.0");
    assert_string_equal(shown(1, "build"), "0.1.0+2");
    assert_string_equal(shown(2, "build"), "");
}

static void who_is_silent_or_has_no_vote_is_named(void **)
{
    judge((struct view[]){{1, 1, "4", "9", "2", nullptr}, {0}, {3, 1, "4", "9", nullptr, nullptr}},
          0);
    expect(
        HEALTH_DEGRADED,
        "no answer from s2; s1 leads, without redundancy: the cluster stops if a scheduler fails");
    assert_string_equal(shown(1, "answered"), "false");
    judge((struct view[]){{1, 1, "4", "9", nullptr, "3"},
                          {2, 1, "4", "9", nullptr, "3"},
                          {3, 1, "4", "9", nullptr, "3"}},
          0);
    expect(HEALTH_DEGRADED, "without a vote (skep cluster promote): s3; s1 leads, without "
                            "redundancy: the cluster stops if a scheduler fails");
}

static void a_lost_majority_is_no_leader(void **)
{
    judge((struct view[]){{0}, {2, 0, "5", "9", "13", nullptr}, {0}}, 0);
    expect(HEALTH_NO_LEADER, "1 of 3 schedulers is reachable, no leader");
    /* A moment after the leader's death its followers still believe in it. */
    judge((struct view[]){{0}, {2, 1, "5", "9", "1", nullptr}, {3, 1, "5", "9", "1", nullptr}}, 0);
    expect(HEALTH_NO_LEADER, "2 of 3 schedulers are reachable, no leader");
    judge((struct view[]){{0}, {0}, {0}}, 0);
    expect(HEALTH_UNKNOWN, "no scheduler answers");
}

/* Judges the views again, with s3 reported as empty. */
static void judge_with_s3_empty(const struct view *views)
{
    judge(views, 0);
    for (int i = 0; i < MEMBERS; i++) {
        if (h.survey.each[i].answered) {
            struct record *r = &h.survey.each[i].records.rows[2];
            r->fields[r->fields_count++] = (struct pair){"log", "empty", 0};
        }
    }
    health_judge(&h, 0);
}

static void recovery_is_not_the_first_advice_while_a_member_is_down(void **)
{
    const struct view s2 = {2, 0, "5", "9", "1", nullptr}, s3 = {3, 0, "1", "0", "1", nullptr};
    judge_with_s3_empty((struct view[]){{0}, s2, s3});
    expect(HEALTH_NO_LEADER,
           "with an empty data directory: s3; no answer from s1; 2 of 3 schedulers are reachable, "
           "no leader; start the others, or see skep cluster recover");
}

static void a_deposed_leader_is_not_believed(void **)
{
    judge((struct view[]){{1, 1, "4", "9", nullptr, nullptr},
                          {2, 2, "5", "12", nullptr, nullptr},
                          {3, 2, "5", "12", nullptr, nullptr}},
          0);
    assert_string_equal(shown(0, "leader"), "false");
    assert_string_equal(shown(1, "leader"), "true");
}

static void a_missing_gateway_makes_the_cluster_degraded(void **)
{
    judge((struct view[]){{1, 1, "4", "70", nullptr, nullptr},
                          {2, 1, "4", "70", nullptr, nullptr},
                          {3, 1, "4", "70", nullptr, nullptr}},
          0);
    struct pair *unused = &h.rows.rows[0].fields[1];
    *unused = (struct pair){"gateways", "w1=ready", 0};
    health_judge_gateways(&h);
    expect(HEALTH_GOOD, "s1 leads, 1 more may fail");
    unused->value = "w1=ready,w2=lost,w3=away";
    health_judge_gateways(&h);
    expect(HEALTH_DEGRADED, "gateways w2, w3 are not connected; s1 leads, 1 more may fail");
    assert_string_equal(shown(2, "health"), "degraded");
    assert_int_equal(h.gateways.rows_count, 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(each_member_tells_its_own_progress, teardown),
        cmocka_unit_test_teardown(one_that_has_not_followed_is_named, teardown),
        cmocka_unit_test_teardown(only_members_with_healthy_storage_may_fail, teardown),
        cmocka_unit_test_teardown(a_member_that_lacks_one_entry_trails, teardown),
        cmocka_unit_test_teardown(a_cluster_is_not_healthy_before_its_bootstrap_ends, teardown),
        cmocka_unit_test_teardown(each_scheduler_names_its_own_build, teardown),
        cmocka_unit_test_teardown(who_is_silent_or_has_no_vote_is_named, teardown),
        cmocka_unit_test_teardown(a_lost_majority_is_no_leader, teardown),
        cmocka_unit_test_teardown(recovery_is_not_the_first_advice_while_a_member_is_down,
                                  teardown),
        cmocka_unit_test_teardown(a_deposed_leader_is_not_believed, teardown),
        cmocka_unit_test_teardown(a_missing_gateway_makes_the_cluster_degraded, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
