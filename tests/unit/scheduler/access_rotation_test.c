/* Rotating API tokens. A value's hash is a number here; that of the first value of "ci" is 'c'. */
#define ACCESS_TEST_VERSION VERSION_LATEST
#include "scheduler/state/access_holders.h"
#include "tests/unit/scheduler/access_commands.h"

enum { FIRST = 'c', MINUTE_MS = 60 * 1000 };

static enum status_code rotate(const char *by, uint8_t hash, uint64_t overlap_ms)
{
    return AS(by, API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "", .hash = {{hash}},
              .overlap_ms = overlap_ms);
}

static const struct access_token *value(uint8_t hash)
{
    return access_token_shown(&catalog.access, &(struct digest){{hash}}, now_ms);
}

static bool works(uint8_t hash)
{
    return access_token_rights(&catalog.access, value(hash), nullptr, now_ms) != 0;
}

static int setup_token(void **state)
{
    (void)setup(state);
    IS(OK, token("olga", "ci", "invoker", "a"));
    return 0;
}

static void both_values_are_one_user_until_the_overlap_ends(void **)
{
    IS(OK, AS("alice", SETTING, setting, .key = "tenant.token.ci.running", .value = "1"));
    now_ms += MINUTE_MS;
    IS(OK, rotate("olga", 1, MINUTE_MS));
    assert_string_equal(value(1)->user, "token.ci");
    assert_string_equal(value(FIRST)->user, "token.ci");
    assert_int_equal(value(1)->until_ms, now_ms + HOUR_MS);
    now_ms += MINUTE_MS - 1;
    assert_true(works(FIRST) && works(1));
    now_ms++;
    assert_true(!works(FIRST) && works(1));
    assert_non_null(catalog_setting_find(&catalog, "tenant.token.ci.running", nullptr));
}

static void an_overlap_extends_no_value(void **)
{
    now_ms += HOUR_MS - 1;
    IS(OK, rotate("olga", 1, HOUR_MS));
    now_ms++;
    assert_null(value(FIRST));
    now_ms += HOUR_MS;
    IS(OK, rotate("olga", 2, HOUR_MS));
    assert_true(!works(1) && works(2));
}

static void further_rotations_keep_older_values_up_to_a_limit(void **)
{
    for (uint8_t hash = 1; hash < (uint8_t)ACCESS_TOKEN_VALUES_MAX; hash++) {
        IS(OK, rotate("olga", hash, MINUTE_MS));
    }
    IS(LIMIT, rotate("olga", 9, MINUTE_MS));
    assert_true(works(FIRST) && works(1));
    IS(OK, rotate("olga", 9, 0));
    assert_true(works(9));
    assert_null(value(9)->older);
}

static void a_refused_rotation_changes_nothing(void **)
{
    IS(EXISTS, rotate("olga", FIRST, 0));
    IS(INVALID, rotate("olga", 0, 0));
    IS(INVALID, rotate("olga", 1, UINT64_MAX));
    IS(NOT_FOUND, rotate("nobody", 1, 0));
    IS(DENIED, rotate("sam", 1, 0));
    IS(OK, grant("alice", "sam", "invoker", "a", 0));
    IS(DENIED, rotate("sam", 1, 0));
    SAID("payload.read");
    IS(OK, grant("alice", "tim", "owner", "a", MINUTE_MS));
    IS(DENIED, rotate("tim", 1, 0));
    SAID("expires sooner");
    assert_true(works(FIRST) && !works(1));
}

static void each_value_depends_on_its_own_creator(void **)
{
    IS(OK, change("alice", "olga", USER_SUSPEND));
    IS(OK, rotate("alice", 1, MINUTE_MS));
    assert_true(!works(FIRST) && works(1));
    IS(OK, change("alice", "olga", USER_RESUME));
    assert_true(works(FIRST));
    IS(OK, change("alice", "olga", USER_REMOVE));
    assert_null(value(FIRST));
    assert_true(works(1));
}

static void a_revocation_ends_all_values(void **)
{
    IS(OK, rotate("olga", 1, MINUTE_MS));
    IS(OK, AS("olga", API_TOKEN_END, api_token_end, .name = "ci"));
    assert_null(catalog.access.tokens_by_hash);
}

static void a_snapshot_with_an_older_value_of_no_token_is_refused(void **)
{
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    IS(OK, rotate("olga", 1, MINUTE_MS));
    assert_true(status_is_ok(catalog_export(&catalog, &a, &s)));
    s.api_tokens[1].scope = "ab";
    IS(CORRUPT, catalog_import(&copy, &s, &said).code);
    catalog_close(&copy);
    arena_close(&a);
}

int main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup_token, teardown)
    const struct CMUnitTest tests[] = {
        TEST(both_values_are_one_user_until_the_overlap_ends),
        TEST(an_overlap_extends_no_value),
        TEST(further_rotations_keep_older_values_up_to_a_limit),
        TEST(a_refused_rotation_changes_nothing),
        TEST(each_value_depends_on_its_own_creator),
        TEST(a_revocation_ends_all_values),
        TEST(a_snapshot_with_an_older_value_of_no_token_is_refused),
    };
    return cmocka_run_group_tests_name("access_rotation", tests, nullptr, nullptr);
}
