/* The replicated state of access: what each command gives, and what it refuses. */
#define ACCESS_TEST_VERSION VERSION_LATEST
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/namespace_limits.h"
#include "tests/unit/scheduler/access_commands.h"

static void a_binding_holds_in_its_scope_and_until_its_end(void **)
{
    IS(OK, grant("olga", "bob", "developer", "a", HOUR_MS));
    IS(OK, grant("alice", "bob", "invoker", "default/f", 0));
    assert_true(rights("bob", "a/f") & MAY(FUNCTION_DEPLOY));
    assert_false(rights("bob", "a/f") & (MAY(PAYLOAD_READ) | MAY(CLUSTER_READ)));
    assert_true(rights("bob", "default/f") & MAY(FUNCTION_CALL));
    assert_int_equal(rights("bob", "ab/f") | rights("bob", "default") |
                         rights("bob", "default/ff") | rights("bob", "cluster"),
                     0);
    now_ms += HOUR_MS - 1;
    assert_int_not_equal(rights("bob", "a"), 0);
    now_ms++;
    assert_int_equal(rights("bob", "a"), 0);
}

static void nobody_gives_more_than_he_has_or_for_longer(void **)
{
    struct text may[] = {{"payload.read"}};
    IS(DENIED, grant("olga", "olga", "owner", "ab", 0));
    SAID("olga lacks access.grant in ab; an owner of the namespace or alice or sam can grant it");
    IS(DENIED, grant("olga", "olga", "root", "a", 0));
    IS(DENIED, grant("sam", "sam", "root", "cluster", 0));
    IS(DENIED, change("sam", "sam", USER_EMERGENCY));
    IS(DENIED, AS("sam", ROLE_PUT, role_put, .name = "r", .may = may, .may_count = 1));
    IS(DENIED, AS("sam", NAMESPACE_PUT, namespace_put, .name = "c", .owner = "sam"));
    IS(DENIED, token("sam", "t", "developer", "a"));
    IS(OK, grant("olga", "tim", "owner", "a", HOUR_MS));
    IS(DENIED, grant("tim", "tim", "owner", "a", 0));
    IS(DENIED, grant("tim", "bob", "viewer", "a", HOUR_MS + 1));
    SAID("expires sooner");
    IS(OK, grant("tim", "bob", "viewer", "a", HOUR_MS));
}

static void a_right_that_ends_on_the_way_gives_nothing(void **)
{
    IS(OK, invite("alice", "1", "bob", "root@cluster"));
    IS(OK, grant("alice", "ann", "root", "cluster", 0));
    IS(OK, grant("alice", "amy", "root", "cluster", 0));
    IS(OK, change("sam", "olga", USER_SUSPEND));
    IS(DENIED, grant("olga", "bob", "viewer", "a", 0));
    SAID("olga is suspended");
    IS(OK, change("sam", "alice", USER_SUSPEND));
    IS(DENIED, join("1", "bob"));
    assert_int_equal(rights("bob", "a"), 0);
}

static void a_certificate_is_given_only_by_who_has_all_that_its_name_has(void **)
{
    IS(DENIED, invite("olga", "1", "bob", ""));
    IS(DENIED, invite("sam", "1", "alice", ""));
    IS(DENIED, invite("sam", "1", "bob", "developer@a"));
    IS(INVALID, invite("alice", "1", "bob", "developer"));
    IS(OK, invite("sam", "1", "", ""));
    IS(DENIED, join("1", "olga"));
    IS(INVALID, join("1", "token.ci"));
    IS(OK, join("1", "carl"));
    assert_int_equal(rights("carl", "a"), 0);
    IS(OK, invite("alice", "2", "bob", "developer@a"));
    IS(OK, join("2", "bob"));
    assert_true(rights("bob", "a") & MAY(FUNCTION_DEPLOY));
}

static void with_inherit_a_newcomer_gets_the_makers_roles(void **)
{
    struct text roots[] = {{"dev"}};
    IS(OK, AS("", ACCESS_FOUND, access_found, .mode = ACCESS_ENFORCE, .roots = roots,
              .roots_count = 1, .inherit = true));
    IS(EXISTS, AS("", ACCESS_FOUND, access_found, .mode = ACCESS_OFF));
    IS(OK, AS("dev", NAMESPACE_PUT, namespace_put, .name = "a", .owner = ""));
    IS(OK, invite("dev", "1", "", ""));
    IS(OK, join("1", "bob"));
    assert_int_equal(rights("bob", "cluster"), RIGHTS_ALL);
    IS(OK, invite("dev", "2", "", "viewer@a"));
    IS(OK, join("2", "carl"));
    assert_int_equal(rights("carl", "a"), MAY(FUNCTION_READ));
}

static void the_last_two_who_can_change_access_stay(void **)
{
    uint64_t first = catalog.access.bindings->id;
    IS(OK, change("alice", "eve", USER_EMERGENCY));
    IS(OK, grant("alice", "tim", "root", "cluster", HOUR_MS));
    IS(CONFLICT, AS("sam", BINDING_END, binding_end, .id = first));
    IS(CONFLICT, change("sam", "alice", USER_SUSPEND));
    IS(CONFLICT, change("sam", "eve", USER_ORDINARY));
    IS(CONFLICT, AS("sam", REVOKE, revoke, .what = "user/eve", .reason = ""));
    IS(OK, grant("alice", "ann", "root", "cluster", 0));
    IS(OK, AS("sam", REVOKE, revoke, .what = "user/eve", .reason = ""));
    IS(CONFLICT, AS("sam", BINDING_END, binding_end, .id = first));
    assert_int_equal(access_keepers(&catalog), 2);
}

static void an_emergency_user_is_root_for_an_hour(void **)
{
    IS(DENIED, AS("sam", ACCESS_EMERGENCY, access_emergency, .reason = "fire"));
    IS(DENIED, AS("alice", ACCESS_MODE, access_mode, .mode = ACCESS_REPORT));
    IS(OK, change("alice", "eve", USER_EMERGENCY));
    IS(INVALID, AS("eve", ACCESS_EMERGENCY, access_emergency, .reason = ""));
    assert_int_equal(rights("eve", "cluster"), 0);
    IS(OK, AS("eve", ACCESS_EMERGENCY, access_emergency, .reason = "fire"));
    IS(OK, grant("eve", "ann", "root", "cluster", 0));
    IS(OK, AS("eve", ACCESS_MODE, access_mode, .mode = ACCESS_REPORT));
    now_ms += ACCESS_EMERGENCY_MS;
    assert_int_equal(rights("eve", "cluster"), 0);
}

static enum status_code used(const char *user, const char *scope, const char *permission)
{
    struct state_use use = {
        .user = user, .scope = scope, .permission = permission, .time_ms = now_ms};
    return AS("", ACCESS_USED, access_used, .uses = &use, .uses_count = 1);
}

static void enforce_waits_for_emergency_users_owners_and_a_quiet_week(void **)
{
    IS(OK, change("bob", "e1", USER_EMERGENCY));
    IS(OK, change("bob", "e2", USER_EMERGENCY));
    IS(OK, used("e1", "cluster", ""));
    IS(CONFLICT, AS("bob", ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE, .force = true));
    SAID("and there are 1");
    IS(OK, used("e2", "cluster", ""));
    IS(CONFLICT, AS("bob", ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE, .force = true));
    SAID("owner --in default");
    IS(OK, grant("bob", "bob", "owner", "default", 0));
    IS(OK, used("bob", "default", "function.deploy"));
    IS(OK, used("carl", "cluster", "node.change"));
    now_ms += ACCESS_QUIET_MS - 1;
    IS(CONFLICT, AS("bob", ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE));
    SAID("carl has used node.change in cluster");
    now_ms++;
    IS(OK, AS("bob", ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE));
}

static void a_token_has_one_role_an_end_and_no_say_in_access(void **)
{
    const struct digest hash = {{'c'}};
    IS(OK, token("alice", "ci", "root", "cluster"));
    IS(EXISTS, token("alice", "ci", "viewer", "a"));
    const struct access_token *k = access_token_shown(&catalog.access, &hash, now_ms);
    assert_int_equal(access_token_rights(&catalog.access, k, &access_cluster, now_ms),
                     RIGHTS_OF_TOKENS);
    IS(DENIED, grant("token.ci", "bob", "viewer", "a", 1));
    IS(INVALID, grant("alice", "token.ci", "viewer", "a", 1));
    assert_null(access_token_shown(&catalog.access, &hash, now_ms + HOUR_MS));
    IS(NOT_FOUND, AS("olga", API_TOKEN_END, api_token_end, .name = "ci"));
    IS(OK, AS("sam", API_TOKEN_END, api_token_end, .name = "ci"));
    assert_null(access_token_shown(&catalog.access, &hash, now_ms));
    IS(OK, token("olga", "ci", "invoker", "a/f"));
}

static void a_namespace_leaves_nothing_to_its_next_owner(void **)
{
    struct function_spec spec = {.name = "c/f", .runtime = "python", .handler = "f.py:f"};
    IS(NOT_FOUND, AS("alice", DEPLOY, deploy, .spec = &spec));
    spec.name = "a/f";
    IS(OK, AS("olga", DEPLOY, deploy, .spec = &spec));
    IS(OK, token("olga", "ci", "invoker", "a/f"));
    IS(CONFLICT, AS("alice", NAMESPACE_END, namespace_end, .name = "a"));
    IS(OK, AS("olga", FUNCTION_DELETE, function_delete, .name = "a/f"));
    IS(OK, AS("alice", NAMESPACE_END, namespace_end, .name = "a"));
    assert_null(catalog.access.tokens);
    assert_null(access_user_find(&catalog.access, "olga"));
    IS(INVALID, AS("alice", NAMESPACE_END, namespace_end, .name = "default"));
    IS(INVALID, AS("alice", NAMESPACE_PUT, namespace_put, .name = "cluster", .owner = ""));
}

static void a_role_changes_for_all_who_have_it_and_stays_while_they_do(void **)
{
    struct text may[] = {{"log.read"}, {"payload.read"}};
    IS(INVALID, AS("alice", ROLE_PUT, role_put, .name = "viewer", .may = may, .may_count = 1));
    IS(OK, AS("alice", ROLE_PUT, role_put, .name = "r", .may = may, .may_count = 1));
    IS(OK, grant("olga", "bob", "r", "a", 5));
    IS(OK, AS("alice", ROLE_PUT, role_put, .name = "r", .may = may, .may_count = 2));
    assert_int_equal(rights("bob", "a"), MAY(LOG_READ) | MAY(PAYLOAD_READ));
    IS(CONFLICT, AS("alice", ROLE_END, role_end, .name = "r"));
    now_ms += 5;
    IS(OK, AS("alice", ROLE_END, role_end, .name = "r"));
}

static void a_repeated_grant_is_one_binding(void **)
{
    unsigned before = HASH_COUNT(catalog.access.bindings);
    IS(OK, grant("olga", "bob", "viewer", "a", HOUR_MS));
    IS(OK, grant("olga", "bob", "viewer", "a", 0));
    IS(OK, grant("olga", "bob", "viewer", "a", 0));
    IS(EXISTS, grant("olga", "bob", "viewer", "a", HOUR_MS));
    assert_int_equal(HASH_COUNT(catalog.access.bindings), before + 1);
}

static void at_the_limit_bindings_that_are_over_make_room(void **)
{
    const struct stored_use use = namespace_use(&catalog, STORED_BINDINGS, "a");
    for (unsigned i = (unsigned)use.used; i < use.bound; i++) {
        char scope[32];
        (void)snprintf(scope, sizeof scope, "a/f%u", i);
        IS(OK, grant("olga", "bob", "viewer", scope, i % 2 == 0 ? 0 : HOUR_MS));
    }
    IS(LIMIT, grant("olga", "carl", "viewer", "a", 0));
    now_ms += HOUR_MS;
    IS(OK, grant("olga", "carl", "viewer", "a", 0));
}

static void a_join_token_of_a_machine_ends_with_its_makers_right(void **)
{
    IS(OK, grant("alice", "rob", "root", "cluster", HOUR_MS));
    IS(OK, AS("rob", TOKEN_CREATE, token_create, .id = "1", .role = "scheduler", .name = "",
              .expires_ms = now_ms + HOUR_MS));
    IS(OK, change("sam", "rob", USER_SUSPEND));
    IS(DENIED, AS("s9", TOKEN_USE, token_use, .id = "1", .role = "scheduler", .name = "s9"));
    IS(OK, change("sam", "rob", USER_RESUME));
    IS(DENIED, AS("s9", TOKEN_USE, token_use, .id = "1", .role = "scheduler", .name = "s9"));
    IS(OK, AS("rob", TOKEN_CREATE, token_create, .id = "2", .role = "scheduler", .name = "",
              .expires_ms = now_ms + HOUR_MS));
    IS(OK, AS("s9", TOKEN_USE, token_use, .id = "2", .role = "scheduler", .name = "s9"));
}

static void neither_schedules_nor_tokens_pass_for_people(void **)
{
    IS(INVALID, grant("olga", "schedules", "invoker", "a", 0));
    IS(OK, token("olga", "ci", "invoker", "a"));
    IS(INVALID, AS("sam", REVOKE, revoke, .what = "user/token.ci", .reason = ""));
    SAID("skep token revoke ci");
}

static void a_token_needs_the_isolation_that_its_maker_needs(void **)
{
    const struct function_spec spec = {.name = "a/f"};
    IS(OK, token("olga", "ci", "developer", "a"));
    IS(OK, isolation_allow(&catalog, &spec, "token.ci", &said).code);
    IS(OK, AS("alice", SETTING, setting, .key = "tenant.olga.isolation", .value = "gvisor"));
    IS(DENIED, isolation_allow(&catalog, &spec, "token.ci", &said).code);
    SAID("tenant.olga.isolation");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENFORCED(a_binding_holds_in_its_scope_and_until_its_end),
        ENFORCED(nobody_gives_more_than_he_has_or_for_longer),
        ENFORCED(a_right_that_ends_on_the_way_gives_nothing),
        ENFORCED(a_certificate_is_given_only_by_who_has_all_that_its_name_has),
        OFF(with_inherit_a_newcomer_gets_the_makers_roles),
        ENFORCED(the_last_two_who_can_change_access_stay),
        ENFORCED(an_emergency_user_is_root_for_an_hour),
        OFF(enforce_waits_for_emergency_users_owners_and_a_quiet_week),
        ENFORCED(a_token_has_one_role_an_end_and_no_say_in_access),
        ENFORCED(a_namespace_leaves_nothing_to_its_next_owner),
        ENFORCED(a_role_changes_for_all_who_have_it_and_stays_while_they_do),
        ENFORCED(a_repeated_grant_is_one_binding),
        ENFORCED(at_the_limit_bindings_that_are_over_make_room),
        ENFORCED(a_join_token_of_a_machine_ends_with_its_makers_right),
        ENFORCED(neither_schedules_nor_tokens_pass_for_people),
        ENFORCED(a_token_needs_the_isolation_that_its_maker_needs),
    };
    return cmocka_run_group_tests_name("access", tests, nullptr, nullptr);
}
