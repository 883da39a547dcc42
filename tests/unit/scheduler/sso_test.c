/* Single sign-on in the replicated state: links, groups, nonces and certificates. */
#define ACCESS_TEST_VERSION VERSION_LATEST
#include "scheduler/state/access_private.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/sso.h"
#include "tests/unit/scheduler/access_commands.h"

#include <stdcountof.h>

#define FAMILY "4111111111111111"
#define OTHER_FAMILY "4222222222222222"
#define TAIL "3333333333333333"
#define DAY_MS (UINT64_C(24) * HOUR_MS)

static struct digest nonce;
static const char *family;

static enum status_code set(const char *by, const char *key, const char *value)
{
    struct pair option = {.key = key, .value = value};
    return AS(by, SSO_SET, sso_set, .options = &option, .options_count = 1);
}

static enum status_code map(const char *group, const char *given)
{
    struct pair mapping = {.key = group, .value = given};
    return AS("alice", SSO_SET, sso_set, .groups = &mapping, .groups_count = 1);
}

static enum status_code link_change(const char *by, const char *name, enum sso_change how)
{
    return AS(by, SSO_USER, sso_user, .name = name, .change = how, .subject = "");
}

static const char *email = ""; /* verified */

static enum status_code replay(const char *name, const char *subject, const char *group)
{
    const struct name group_name = sso_group_name(group);
    return AS(name, SSO_LOGIN, sso_login, .name = name, .subject = subject,
              .groups = &(struct text){group_name.text}, .groups_count = 1, .strength = "acr:phr",
              .nonce = nonce, .family = family, .options_index = catalog.access.sso->index,
              .address = "", .email = email);
}

static enum status_code login(const char *name, const char *subject, const char *group)
{
    memcpy(nonce.v, &catalog.index, sizeof catalog.index);
    return replay(name, subject, group);
}

static enum status_code presents(const char *name, const char *serial, uint64_t until_ms)
{
    struct identity who = {.not_after_s = (int64_t)(until_ms / 1000)};
    (void)snprintf(who.serial, sizeof who.serial, "%s", serial);
    return sso_certificate_check(access_user_find(&catalog.access, name), &who, now_ms, &said).code;
}

static int setup_sso(void **state)
{
    struct pair options[] = {{"issuer", "https://id.invalid", 0}, {"client", "skep", 0}};
    (void)setup(state);
    family = FAMILY;
    IS(OK, AS("alice", SSO_SET, sso_set, .options = options, .options_count = 2));
    IS(OK, map("sre", "operator@cluster"));
    IS(OK, map("A Team", "owner@a"));
    return 0;
}

static void rights_follow_the_groups_of_the_last_login(void **)
{
    IS(OK, login("bob", "1", "A Team"));
    assert_int_equal(rights("bob", "a"), rights("olga", "a"));
    assert_int_equal(rights("bob", "ab"), 0);
    IS(OK, token("bob", "ci", "invoker", "a"));
    const struct access_token *k = access_token_find(&catalog.access, "token.ci");
    assert_int_not_equal(access_token_rights(&catalog.access, k, nullptr, now_ms), 0);
    IS(OK, login("bob", "1", "a team"));
    assert_int_equal(rights("bob", "a"), 0);
    assert_int_equal(access_token_rights(&catalog.access, k, nullptr, now_ms), 0);
}

static enum status_code long_token(const char *by, const char *name)
{
    return AS(by, API_TOKEN_PUT, api_token_put, .name = name, .role = "invoker", .scope = "a",
              .hash = {{(uint8_t)name[0]}}, .for_ms = 60 * DAY_MS);
}

static enum status_code token_at(const char *user, uint64_t at_ms)
{
    const struct access_token *k = access_token_find(&catalog.access, user);
    assert_non_null(k);
    return sso_token_check(&catalog.access, k, at_ms, &said).code;
}

static void lapses_after(uint64_t days)
{
    IS(OK, token_at("token.ci", catalog.time_ms + days * DAY_MS - 1));
    IS(DENIED, token_at("token.ci", catalog.time_ms + days * DAY_MS));
}

static void a_token_lapses_a_week_after_its_creators_last_login(void **)
{
    IS(OK, login("bob", "1", "A Team"));
    IS(OK, long_token("bob", "ci"));
    SAID("not logged in for 7 days");
    lapses_after(7);
    SAID("skep login");
    now_ms += 8 * DAY_MS;
    IS(OK, login("bob", "1", "A Team"));
    lapses_after(7);
    IS(OK, grant("alice", "olga", "payload-reader", "a", 0));
    IS(OK,
       AS("olga", API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "", .hash = {{1}}));
    assert_string_equal(said.text, "");
    IS(OK, token_at("token.ci", now_ms + 8 * DAY_MS));
}

static void a_link_leaves_a_week_for_the_first_login(void **)
{
    IS(OK, long_token("olga", "ci"));
    IS(OK, link_change("alice", "olga", SSO_LINK));
    lapses_after(7);
}

static void no_token_lapses_within_a_month_of_the_upgrade(void **)
{
    catalog.cluster_version = VERSION_21;
    IS(OK, login("bob", "1", "A Team"));
    IS(OK, long_token("bob", "ci"));
    now_ms += 8 * DAY_MS;
    IS(OK, token_at("token.ci", now_ms));
    IS(OK, AS("alice", CLUSTER_VERSION, cluster_version, .version = VERSION_22));
    IS(OK, login("bob", "1", "A Team"));
    lapses_after(30);
}

static void unmapping_and_suspension_act_at_once(void **)
{
    IS(OK, login("bob", "1", "sre"));
    IS(OK, change("alice", "bob", USER_SUSPEND));
    assert_int_equal(rights("bob", "cluster"), 0);
    IS(DENIED, login("bob", "1", "sre"));
    IS(OK, change("alice", "bob", USER_RESUME));
    assert_int_not_equal(rights("bob", "cluster"), 0);
    IS(OK, map("sre", ""));
    assert_int_equal(rights("bob", "cluster"), 0);
    IS(OK, login("bob", "1", "sre"));
    assert_null(access_user_find(&catalog.access, "group.sre"));
}

static void a_replay_is_refused_by_a_replica_from_a_snapshot(void **)
{
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    IS(OK, login("bob", "1", "sre"));
    assert_true(status_is_ok(catalog_export(&catalog, &a, &s)));
    assert_true(status_is_ok(catalog_import(&copy, &s, &said)));
    catalog_close(&catalog);
    arena_close(&a);
    catalog = copy;
    IS(DENIED, replay("bob", "1", "sre"));
    SAID("replayed");
    assert_int_not_equal(rights("bob", "cluster"), 0);
}

static void nonces_are_bounded_by_count_and_time(void **)
{
    for (int i = 0; i <= SSO_NONCES_MAX; i++) {
        IS(OK, login("bob", "1", "sre"));
    }
    assert_int_equal(HASH_COUNT(catalog.access.sso->nonces), SSO_NONCES_MAX);
    now_ms += SSO_NONCE_MS + 1;
    IS(OK, login("bob", "1", "sre"));
    assert_int_equal(HASH_COUNT(catalog.access.sso->nonces), 1);
}

static void an_account_takes_no_name_of_another(void **)
{
    IS(OK, invite("alice", "t1", "carl", "viewer@a"));
    IS(OK, join("t1", "carl"));
    IS(OK, login("bob", "1", "sre"));
    static const char *const taken[] = {"alice", "sam", "carl", "bob", "group.sre", "group.new"};
    for (size_t i = 0; i < countof(taken); i++) {
        IS(DENIED, login(taken[i], "2", "sre"));
    }
    IS(INVALID, login("token.ci", "2", "sre"));
    IS(DENIED, login("dan", "2", "unmapped"));
    /* A binding may precede the first login, if a verified address proves the name. */
    IS(DENIED, login("olga", "2", "unmapped"));
    IS(OK, grant("olga", sso_user_name("otto@a.test").text, "viewer", "a", 0));
    email = "otto@a.test";
    IS(OK, login(sso_user_name(email).text, "2", "unmapped"));
    email = "";
    IS(DENIED, link_change("sam", "carl", SSO_LINK));
    IS(OK, link_change("alice", "carl", SSO_LINK));
    IS(OK, login("carl", "3", "unmapped"));
    IS(OK, set("alice", "issuer", "https://other.invalid"));
    assert_int_equal(rights("bob", "cluster"), 0);
    IS(DENIED, login("bob", "1", "sre"));
}

static void only_a_current_login_is_a_valid_certificate(void **)
{
    const uint64_t until_ms = now_ms + 8 * (uint64_t)HOUR_MS;
    IS(OK, invite("alice", "t1", "bob", ""));
    IS(OK, login("bob", "1", "sre"));
    IS(DENIED, join("t1", "bob"));
    IS(DENIED, invite("alice", "t2", "bob", ""));
    IS(DENIED, invite("alice", "t3", "group.sre", ""));
    IS(DENIED, presents("bob", OTHER_FAMILY TAIL, until_ms));
    IS(DENIED, presents("bob", FAMILY TAIL, until_ms + 1000));
    family = OTHER_FAMILY;
    IS(OK, login("bob", "1", "sre"));
    IS(OK, set("alice", "port", "8000"));
    IS(OK, presents("bob", FAMILY TAIL, until_ms));
    IS(OK, AS("alice", REVOKE, revoke, .what = FAMILY TAIL, .reason = ""));
    IS(OK, login("bob", "1", "sre"));
    now_ms = until_ms;
    IS(OK, presents("bob", OTHER_FAMILY TAIL, until_ms));
    now_ms += 1000;
    IS(DENIED, presents("bob", OTHER_FAMILY TAIL, until_ms));
    SAID("expired");
    IS(OK, login("bob", "1", "sre"));
    IS(OK, set("alice", "strong", "phr"));
    IS(DENIED, presents("bob", OTHER_FAMILY TAIL, now_ms));
    IS(OK, link_change("alice", "bob", SSO_UNLINK));
    assert_non_null(catalog_revoked_find(&catalog, "user", "bob"));
}

static void the_last_roots_do_not_depend_on_the_provider(void **)
{
    IS(OK, map("admins", "root@cluster"));
    IS(OK, login("bob", "1", "admins"));
    IS(OK, grant("bob", "bob", "root", "cluster", 0));
    assert_int_equal(access_keepers(&catalog), 1);
    IS(CONFLICT, link_change("bob", "alice", SSO_LINK));
    IS(DENIED, change("alice", "bob", USER_EMERGENCY));
    IS(DENIED, change("alice", "group.admins", USER_EMERGENCY));
    IS(OK, change("alice", "eve", USER_EMERGENCY));
    IS(DENIED, link_change("alice", "eve", SSO_LINK));
    IS(DENIED, login("eve", "2", "admins"));
}

static void groups_count_in_private_namespaces_and_reviews(void **)
{
    const struct access *a = &catalog.access;
    const struct access_scope space = {.text = "a"};
    IS(OK, login("bob", "1", "A Team"));
    IS(OK, AS("bob", NAMESPACE_SET, namespace_set, .name = "a", .is_private = "yes", .gvisor = ""));
    const struct access_user *bob = access_user_find(a, "bob");
    assert_int_not_equal(access_rights_usable(a, bob, &space, now_ms) & MAY(LOG_READ), 0);
    const struct access_binding *b = access_binding_giving(a, bob, MAY(LOG_READ), &space, now_ms);
    assert_true(
        access_review_is_own(a, &(struct review_item){.binding = (void *)(uintptr_t)b}, "bob"));
    IS(OK, set("alice", "strong", "phr"));
    assert_string_equal(access_namespace_find(a, "a")->opened, "");
    IS(OK, set("alice", "groups_claim", "nickname"));
    assert_string_equal(access_namespace_find(a, "a")->opened,
                        "alice changed the identity provider");
    IS(OK, link_change("alice", "olga", SSO_LINK));
    assert_string_equal(access_namespace_find(a, "a")->opened, "alice linked an account to olga");
}

static void a_bad_option_changes_nothing(void **)
{
    static const char *const rows[][2] = {{"issuer", "http://id.invalid"},
                                          {"issuer", "http://127.0.0.1.id.invalid"},
                                          {"issuer", "http://localhost:1@id.invalid"},
                                          {"issuer", ""},
                                          {"valid", "25h"},
                                          {"port", "80"},
                                          {"strong", ","},
                                          {"ca", "text"},
                                          {"color", "red"}};
    const uint64_t before = sso_digest(0, &catalog.access);
    for (size_t i = 0; i < countof(rows); i++) {
        IS(INVALID, set("alice", rows[i][0], rows[i][1]));
    }
    IS(DENIED, set("sam", "client", "other"));
    IS(INVALID, map("sre", "operator"));
    IS(NOT_FOUND, map("sre", "owner@nowhere"));
    assert_int_equal(sso_digest(0, &catalog.access), before);
}

static void no_group_imitates_the_name_of_another(void **)
{
    const struct name name = sso_group_name("A Team");
    assert_string_not_equal(sso_group_name(name.text + strlen(SSO_GROUP_PREFIX)).text, name.text);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup_sso, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(rights_follow_the_groups_of_the_last_login),
        TEST(a_token_lapses_a_week_after_its_creators_last_login),
        TEST(a_link_leaves_a_week_for_the_first_login),
        TEST(no_token_lapses_within_a_month_of_the_upgrade),
        TEST(unmapping_and_suspension_act_at_once),
        TEST(a_replay_is_refused_by_a_replica_from_a_snapshot),
        TEST(nonces_are_bounded_by_count_and_time),
        TEST(an_account_takes_no_name_of_another),
        TEST(only_a_current_login_is_a_valid_certificate),
        TEST(the_last_roots_do_not_depend_on_the_provider),
        TEST(groups_count_in_private_namespaces_and_reviews),
        TEST(a_bad_option_changes_nothing),
        TEST(no_group_imitates_the_name_of_another),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
