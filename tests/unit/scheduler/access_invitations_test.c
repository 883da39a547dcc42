/* Invitations and their logins in the replicated state. */
#define ACCESS_TEST_VERSION VERSION_20
#include "tests/unit/scheduler/access_commands.h"

#include "proto/stored_versions.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/personal_tokens.h"

#define LOGIN_MS (UINT64_C(2160) * HOUR_MS)

static struct digest offered, login; /* the hashes of the last invitation and the last login */

static struct digest hash_next(void)
{
    static uint32_t count;
    struct digest hash = {{0xff}};
    count++;
    memcpy(hash.v + 1, &count, sizeof count);
    now_ms++;
    return hash;
}

static void finalize(void)
{
    IS(OK, AS("", CLUSTER_VERSION, cluster_version, .version = VERSION_21));
}

static int setup_finalized(void **state)
{
    (void)setup(state);
    finalize();
    return 0;
}

/* login_ms 0: as a client of release 0.2.0 invites. */
static enum status_code offer_for(const char *by, const char *name, const char *role,
                                  const char *scope, uint64_t login_ms, bool lasting)
{
    offered = hash_next();
    return AS(by, API_TOKEN_PUT, api_token_put, .name = name, .role = role, .scope = scope,
              .hash = offered, .for_ms = HOUR_MS, .login_ms = login_ms, .lasting = lasting);
}

static enum status_code offer(const char *by, const char *name, const char *role, const char *scope)
{
    return offer_for(by, name, role, scope, LOGIN_MS, true);
}

static enum status_code replace(const char *by, const char *name, const char *scope)
{
    offered = hash_next();
    return AS(by, API_TOKEN_ROTATE, api_token_rotate, .name = name, .scope = scope, .hash = offered,
              .for_ms = HOUR_MS, .lasting = true);
}

static enum status_code accept_offer(void)
{
    login = hash_next();
    return AS("token.any", INVITATION_ACCEPT, invitation_accept, .invitation = offered,
              .login = login, .for_ms = LOGIN_MS);
}

static struct digest admit(const char *by, const char *name, const char *role, const char *scope)
{
    IS(OK, offer(by, name, role, scope));
    IS(OK, accept_offer());
    return login;
}

/* Before the upgrade is finalized, an acceptance is a rotation. */
static struct digest admit_earlier(const char *by, const char *name, const char *scope)
{
    IS(OK, offer_for(by, name, "developer", scope, 0, false));
    login = hash_next();
    IS(OK, AS(by, API_TOKEN_ROTATE, api_token_rotate, .name = name, .scope = scope, .hash = login,
              .for_ms = LOGIN_MS));
    return login;
}

/* Whose requests carry that hash; "": they are refused. */
static const char *holder(struct digest hash)
{
    static struct identity who;
    return token_holder_find(&catalog.access, &hash, now_ms, &who) ? who.name.text : "";
}

static uint32_t token_rights(struct digest hash)
{
    return access_token_rights(&catalog.access, access_token_shown(&catalog.access, &hash, now_ms),
                               nullptr, now_ms);
}

static const struct access_user *user(const char *name)
{
    return access_user_find(&catalog.access, name);
}

static enum status_code revoke_token(const char *by, const char *name)
{
    return AS(by, API_TOKEN_END, api_token_end, .name = name, .scope = "");
}

static enum status_code unbind(const char *name)
{
    return AS("alice", BINDING_END, binding_end, .id = user(name)->holdings->bindings->id);
}

static void an_invitation_creates_a_user_once(void **)
{
    const struct digest kim = admit("olga", "kim", "developer", "a");
    assert_string_equal(holder(kim), "kim");
    assert_string_equal(holder(offered), "");
    assert_string_equal(user("kim")->invited_by, "olga");
    assert_true(rights("kim", "a") & MAY(FUNCTION_DEPLOY));
    assert_int_equal(token_rights(kim), 0);
    IS(DENIED, accept_offer());
    IS(OK, grant("alice", "kim", "invoker", "ab", 0));
    SAID("kim was invited by olga");
    now_ms += LOGIN_MS;
    assert_string_equal(holder(kim), "");
}

static void a_removal_ends_the_login_and_the_open_invitation(void **)
{
    const struct digest kim = admit("olga", "kim", "developer", "a");
    IS(OK, offer("alice", "kim", "viewer", "ab"));
    SAID("user kim exists");
    IS(OK, change("sam", "kim", USER_REMOVE));
    assert_string_equal(holder(kim), "");
    assert_string_equal(holder(offered), "");
    assert_int_equal(rights("kim", "a"), 0);
}

static void a_removed_name_returns_only_by_access_change_and_inherits_nothing(void **)
{
    (void)admit("olga", "kim", "developer", "a");
    IS(OK, change("sam", "kim", USER_REMOVE));
    IS(DENIED, offer("olga", "kim", "viewer", "a"));
    assert_string_equal(holder(admit("alice", "kim", "viewer", "a")), "kim");
    assert_int_equal(user("kim")->since_ms, now_ms);
    assert_false(access_user_revoked(&catalog, "kim"));
    assert_non_null(catalog_revoked_find(&catalog, "user", "kim"));
}

static void removing_the_inviter_voids_only_open_invitations(void **)
{
    const struct digest kim = admit("olga", "kim", "developer", "a");
    (void)admit("olga", "ann", "developer", "a");
    IS(OK, replace("olga", "ann", "a"));
    const struct digest replacement = offered;
    IS(OK, offer("olga", "bob", "developer", "a"));
    IS(OK, change("sam", "olga", USER_SUSPEND));
    assert_int_equal(token_rights(replacement), 0);
    IS(DENIED, accept_offer());
    IS(OK, change("sam", "olga", USER_REMOVE));
    assert_string_equal(holder(replacement), "");
    assert_string_equal(holder(offered), "");
    assert_string_equal(holder(kim), "kim");
    assert_true(rights("kim", "a") & MAY(FUNCTION_DEPLOY));
}

static void an_existing_name_needs_the_right_to_grant_all_of_its_roles(void **)
{
    IS(OK, grant("alice", "dana", "developer", "a", 0));
    IS(OK, grant("alice", "otto", "developer", "ab", 0));
    IS(OK, change("alice", "safe", USER_EMERGENCY));
    IS(DENIED, offer("olga", "alice", "viewer", "a"));
    IS(DENIED, offer("olga", "otto", "viewer", "a"));
    IS(DENIED, offer("alice", "safe", "viewer", "a"));
    IS(DENIED, offer("olga", "function.a.f", "viewer", "a"));
    IS(INVALID, offer("olga", "group.staff", "viewer", "a"));
    assert_string_equal(holder(admit("olga", "dana", "viewer", "a")), "dana");

    IS(OK, grant("alice", "dana", "operator", "cluster", 0));
    IS(DENIED, replace("olga", "dana", "a"));
    IS(OK, offer("olga", "bob", "viewer", "a"));
    IS(OK, grant("alice", "bob", "operator", "cluster", 0));
    IS(DENIED, accept_offer());
}

static void an_owner_cannot_take_the_name_of_a_certificate(void **)
{
    IS(OK, invite("alice", "1", "carl", ""));
    IS(OK, join("1", "carl"));
    IS(OK, grant("olga", "carl", "viewer", "a", 0));
    IS(DENIED, offer("olga", "carl", "viewer", "a"));
    IS(OK, unbind("carl"));
    (void)admit("alice", "carl", "viewer", "a");
    assert_non_null(catalog_revoked_find(&catalog, "user", "carl"));
}

static void a_join_ends_the_login_that_somebody_else_gave_to_the_name(void **)
{
    const struct digest otto = admit("olga", "otto", "owner", "a");
    IS(OK, offer("otto", "later", "viewer", "a"));
    const struct digest spare = offered;
    const struct digest kim = admit("alice", "kim", "viewer", "a");
    IS(OK, invite("alice", "1", "otto", "operator@cluster"));
    IS(OK, join("1", "otto"));
    IS(OK, invite("alice", "2", "kim", ""));
    IS(OK, join("2", "kim"));
    assert_string_equal(holder(otto), "");
    assert_string_equal(holder(spare), "");
    assert_string_equal(holder(kim), "kim");
}

static void an_invited_owner_invites_and_grants_within_her_own_term(void **)
{
    (void)admit("alice", "ann", "owner", "a");
    assert_string_equal(holder(admit("ann", "bob", "developer", "a")), "bob");
    IS(OK, grant("ann", "carl", "invoker", "a", 0));
    IS(OK, revoke_token("ann", "bob"));

    IS(OK, offer_for("alice", "tim", "owner", "a", LOGIN_MS, false));
    IS(OK, accept_offer());
    IS(DENIED, offer("tim", "eve", "developer", "a"));
    IS(OK, replace("tim", "tim", "a"));
    IS(DENIED, accept_offer());
    now_ms += LOGIN_MS;
    assert_int_equal(rights("tim", "a"), 0);
}

static void a_revoked_login_takes_its_binding_and_leaves_nothing_to_the_name(void **)
{
    const struct digest kim = admit("olga", "kim", "owner", "a");
    IS(OK, revoke_token("olga", "kim"));
    assert_string_equal(holder(kim), "");
    assert_int_equal(rights("kim", "a"), 0);
    (void)admit("olga", "kim", "viewer", "a");
    assert_int_equal(rights("kim", "a"), MAY(FUNCTION_READ));
    assert_int_equal(user("kim")->since_ms, now_ms);
}

static void a_replacement_keeps_the_user_and_brings_back_no_exchanged_role(void **)
{
    const struct digest first = admit("olga", "kim", "owner", "a");
    const uint64_t since_ms = user("kim")->since_ms;
    IS(OK, unbind("kim"));
    IS(OK, grant("olga", "kim", "viewer", "a", 0));
    IS(OK, replace("olga", "kim", "a"));
    assert_string_equal(holder(first), "");
    assert_string_equal(holder(offered), "token.kim");
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "kim");
    assert_int_equal(rights("kim", "a"), MAY(FUNCTION_READ));
    assert_int_equal(user("kim")->since_ms, since_ms);
}

static void only_the_inviter_renews_an_expired_user_by_a_new_invitation(void **)
{
    const char *inviters[] = {"olga", "olga", "alice"};
    uint64_t since_ms[3];
    for (size_t i = 0; i < 3; i++) {
        IS(OK, offer_for(inviters[i], "kim", "developer", "a", LOGIN_MS, false));
        IS(OK, accept_offer());
        since_ms[i] = user("kim")->since_ms;
        now_ms += LOGIN_MS;
    }
    assert_int_equal(since_ms[1], since_ms[0]);
    assert_true(since_ms[2] > since_ms[1]);
}

static void a_replacement_extends_a_limited_role_and_leaves_it_limited(void **)
{
    IS(OK, offer_for("olga", "kim", "developer", "a", LOGIN_MS, false));
    IS(OK, accept_offer());
    now_ms += LOGIN_MS;
    IS(OK, replace("olga", "kim", "a"));
    IS(OK, accept_offer());
    assert_int_equal(user("kim")->holdings->bindings->until_ms, now_ms + LOGIN_MS);
}

static void a_temporary_owner_cannot_depose_an_invited_owner(void **)
{
    const struct digest ann = admit("alice", "ann", "owner", "a");
    IS(OK, grant("alice", "tim", "owner", "a", HOUR_MS));
    IS(DENIED, revoke_token("tim", "ann"));
    assert_string_equal(holder(ann), "ann");
}

static void a_link_to_single_sign_on_ends_the_login(void **)
{
    const struct digest kim = admit("olga", "kim", "developer", "a");
    struct pair options[] = {{"issuer", "https://id.example", 0}, {"client", "skep", 0}};
    IS(OK, AS("alice", SSO_SET, sso_set, .options = options, .options_count = 2));
    IS(OK, AS("alice", SSO_USER, sso_user, .name = "kim", .change = SSO_LINK, .subject = "1"));
    assert_string_equal(holder(kim), "");
    IS(DENIED, offer("alice", "kim", "developer", "a"));
}

static void a_login_outlasts_its_namespace_if_the_user_has_another_role(void **)
{
    const struct digest kim = admit("olga", "kim", "developer", "a");
    const struct digest bob = admit("olga", "bob", "developer", "a");
    IS(OK, grant("alice", "kim", "invoker", "ab", 0));
    IS(OK, AS("alice", NAMESPACE_END, namespace_end, .name = "a"));
    assert_string_equal(holder(kim), "kim");
    assert_string_equal(holder(bob), "");
}

static void kim_count(void *count, const struct review_item *item)
{
    const char *name = item->binding != nullptr ? item->binding->user->name : item->token->name;
    *(unsigned *)count += strcmp(name, "kim") == 0 && item->due_ms != 0;
}

static void an_invited_root_is_reviewed_once_and_cannot_keep_the_cluster(void **)
{
    (void)admit("alice", "kim", "root", "cluster");
    unsigned count = 0;
    access_reviews_each(&catalog, now_ms, kim_count, &count);
    assert_int_equal(count, 1);
    assert_int_equal(access_keepers(&catalog), 1);
}

static void an_invitation_is_no_way_around_gvisor(void **)
{
    const struct function_spec spec = {.name = "a/f", .isolation = "cell"};
    (void)admit("olga", "ann", "owner", "a");
    (void)admit("ann", "bob", "developer", "a");
    IS(OK, isolation_settings_check(&catalog, &spec, "bob", &said).code);
    IS(OK, catalog_setting_put(&catalog, "tenant.olga.isolation", "gvisor", &said).code);
    IS(DENIED, isolation_settings_check(&catalog, &spec, "bob", &said).code);
    (void)admit("ann", "carl", "owner", "a");
    IS(OK, replace("carl", "ann", "a"));
    IS(OK, accept_offer());
    IS(DENIED, isolation_settings_check(&catalog, &spec, "ann", &said).code);
    IS(DENIED, isolation_settings_check(&catalog, &spec, "carl", &said).code);
}

/* ---- Invitations of release 0.2.0 ---- */

static void an_earlier_login_is_suspended_and_removed_by_its_name(void **)
{
    const struct digest kim = admit_earlier("olga", "kim", "a");
    IS(OK, token("olga", "ci", "invoker", "a"));
    struct state_use use = {.user = "token.ci", .scope = "", .permission = "", .time_ms = now_ms};
    IS(OK, AS("", ACCESS_USED, access_used, .uses = &use, .uses_count = 1));
    finalize();
    assert_string_equal(holder(kim), "token.kim");
    IS(INVALID, access_grantee_check(&catalog, "alice", "kim", &said).code);
    SAID("skep invite kim --replace");
    IS(OK, change("sam", "kim", USER_SUSPEND));
    assert_int_equal(token_rights(kim), 0);
    IS(OK, change("sam", "kim", USER_RESUME));
    assert_int_not_equal(token_rights(kim), 0);
    IS(OK, change("sam", "kim", USER_REMOVE));
    assert_string_equal(holder(kim), "");
    IS(OK, change("sam", "ci", USER_REMOVE));
    assert_non_null(access_token_find(&catalog.access, "token.ci"));
}

static void the_upgrade_completes_an_earlier_removal_and_suspension(void **)
{
    const struct digest kim = admit_earlier("olga", "kim", "a");
    const struct digest bob = admit_earlier("olga", "bob", "a");
    IS(OK, change("sam", "kim", USER_REMOVE));
    IS(OK, change("sam", "bob", USER_SUSPEND));
    assert_int_not_equal(token_rights(kim) & token_rights(bob), 0); /* Older logs replay so. */
    finalize();
    assert_string_equal(holder(kim), "");
    assert_int_equal(token_rights(bob), 0);
}

static void a_replaced_earlier_login_becomes_a_user_with_its_settings(void **)
{
    (void)admit_earlier("olga", "kim", "a");
    const uint64_t since_ms = access_token_find(&catalog.access, "token.kim")->since_ms;
    IS(OK, catalog_setting_put(&catalog, "tenant.token.kim.isolation", "gvisor", &said).code);
    finalize();
    IS(OK, replace("olga", "kim", "a"));
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "kim");
    assert_string_equal(user("kim")->token_user, "token.kim");
    assert_int_equal(user("kim")->token_since_ms, since_ms);
    assert_string_equal(catalog_setting_find(&catalog, "tenant.kim.isolation", ""), "gvisor");
}

static void earlier_logins_of_one_name_never_become_one_user(void **)
{
    (void)admit_earlier("olga", "kim", "a");
    (void)admit_earlier("alice", "kim", "ab");
    (void)admit_earlier("alice", "bob", "ab");
    finalize();
    IS(DENIED, offer("olga", "bob", "viewer", "a"));
    IS(OK, replace("alice", "kim", "ab"));
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "kim");
    IS(OK, replace("alice", "kim", "a"));
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "token.kim");
    assert_int_equal(rights("kim", "a"), 0);
}

static void an_earlier_invitation_creates_a_user_but_takes_no_name(void **)
{
    IS(OK, offer_for("olga", "kim", "developer", "a", 0, false));
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "kim");
    IS(OK, offer_for("olga", "alice", "developer", "a", 0, false));
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "token.alice");
    IS(OK, offer_for("alice", "admin", "root", "cluster", 0, false));
    IS(OK, accept_offer());
    assert_string_equal(holder(login), "token.admin");
    IS(OK, offer_for("alice", "bob", "developer", "a", 0, false));
    now_ms++;
    IS(OK, change("sam", "bob", USER_REMOVE));
    IS(DENIED, accept_offer());
}

#define FINALIZED(test) cmocka_unit_test_setup_teardown(test, setup_finalized, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FINALIZED(an_invitation_creates_a_user_once),
        FINALIZED(a_removal_ends_the_login_and_the_open_invitation),
        FINALIZED(a_removed_name_returns_only_by_access_change_and_inherits_nothing),
        FINALIZED(removing_the_inviter_voids_only_open_invitations),
        FINALIZED(an_existing_name_needs_the_right_to_grant_all_of_its_roles),
        FINALIZED(an_owner_cannot_take_the_name_of_a_certificate),
        FINALIZED(a_join_ends_the_login_that_somebody_else_gave_to_the_name),
        FINALIZED(an_invited_owner_invites_and_grants_within_her_own_term),
        FINALIZED(a_revoked_login_takes_its_binding_and_leaves_nothing_to_the_name),
        FINALIZED(a_replacement_keeps_the_user_and_brings_back_no_exchanged_role),
        FINALIZED(only_the_inviter_renews_an_expired_user_by_a_new_invitation),
        FINALIZED(a_replacement_extends_a_limited_role_and_leaves_it_limited),
        FINALIZED(a_temporary_owner_cannot_depose_an_invited_owner),
        FINALIZED(a_link_to_single_sign_on_ends_the_login),
        FINALIZED(a_login_outlasts_its_namespace_if_the_user_has_another_role),
        FINALIZED(an_invited_root_is_reviewed_once_and_cannot_keep_the_cluster),
        FINALIZED(an_invitation_is_no_way_around_gvisor),
        ENFORCED(an_earlier_login_is_suspended_and_removed_by_its_name),
        ENFORCED(the_upgrade_completes_an_earlier_removal_and_suspension),
        ENFORCED(a_replaced_earlier_login_becomes_a_user_with_its_settings),
        ENFORCED(earlier_logins_of_one_name_never_become_one_user),
        FINALIZED(an_earlier_invitation_creates_a_user_but_takes_no_name),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
