/* What ends with a user, a binding or a namespace, from cluster version 10 on. */
#define ACCESS_TEST_VERSION VERSION_5
#include "common/pki/pki.h"
#include "proto/stored_versions.h"
#include "proto/version.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/namespace_limits.h"
#include "tests/unit/scheduler/access_commands.h"

#define FAMILY "4111111111111111"
#define SERIAL FAMILY "2222222222222222"

static void finalize(void)
{
    IS(OK, AS("", CLUSTER_VERSION, cluster_version, .version = VERSION_10));
}

static int setup_finalized(void **state)
{
    (void)setup(state);
    finalize();
    return 0;
}

static enum status_code ca_revoke(const char *what)
{
    return AS("alice", REVOKE, revoke, .what = what, .reason = "");
}

static enum status_code join_signed(const char *id, const char *name)
{
    return AS(name, TOKEN_USE, token_use, .id = id, .role = "user", .name = name, .family = FAMILY);
}

static uint64_t binding_of(const char *user)
{
    return access_user_find(&catalog.access, user)->holdings->bindings->id;
}

static enum status_code unbind(const char *by, const char *user)
{
    return AS(by, BINDING_END, binding_end, .id = binding_of(user));
}

static void seen(const char *user, const char *scope, const char *permission)
{
    struct state_use use = {
        .user = user, .scope = scope, .permission = permission, .time_ms = now_ms};
    IS(OK, AS("", ACCESS_USED, access_used, .uses = &use, .uses_count = 1));
}

static enum status_code fresh_token(const char *by, const char *name, const char *scope)
{
    struct command cmd = {.type = COMMAND_API_TOKEN_PUT,
                          .command_api_token_put = {
                              .name = name, .role = "invoker", .scope = scope, .for_ms = HOUR_MS}};
    memcpy(cmd.command_api_token_put.hash.v, &catalog.index, sizeof catalog.index);
    return apply_as(by, cmd);
}

static uint32_t token_rights(const char *user)
{
    return access_token_rights(&catalog.access, access_token_find(&catalog.access, user), nullptr,
                               now_ms);
}

static const char *token_scope(const char *user)
{
    const struct access_token *k = access_token_find(&catalog.access, user);
    return k == nullptr ? "" : k->scope.text;
}

static void set(const char *key)
{
    IS(OK, AS("alice", SETTING, setting, .key = key, .value = "1"));
}

static void a_revocation_ends_the_join_tokens_by_and_for_the_user(void **)
{
    IS(OK, invite("sam", "own", "sam", ""));
    IS(OK, invite("sam", "puppet", "", ""));
    IS(OK, invite("alice", "for", "sam", ""));
    IS(OK, invite("alice", "other", "bob", ""));
    IS(OK, ca_revoke("user/sam"));
    IS(DENIED, invite("sam", "late", "sam", ""));
    IS(DENIED, change("sam", "olga", USER_SUSPEND));
    IS(DENIED, join_signed("own", "sam"));
    IS(DENIED, join_signed("for", "sam"));
    SAID("its name was revoked");
    IS(OK, invite("alice", "new", "sam", ""));
    IS(OK, join_signed("new", "sam"));
    assert_true(rights("sam", "cluster") & MAY(ACCESS_CHANGE));
    IS(DENIED, join("puppet", "puppet"));
    SAID("its creator was revoked");
    IS(OK, join("other", "bob"));
}

static void a_revoked_serial_ends_the_join_tokens_made_with_it(void **)
{
    IS(OK, AS("sam", TOKEN_CREATE, token_create, .id = "1", .role = "user", .name = "sam",
              .expires_ms = now_ms + HOUR_MS, .family = FAMILY));
    IS(OK, ca_revoke(SERIAL));
    IS(DENIED, join("1", "sam"));
}

static void a_suspension_ends_join_tokens_for_good(void **)
{
    IS(OK, invite("sam", "by", "bob", ""));
    IS(OK, invite("alice", "for", "sam", ""));
    IS(OK, change("alice", "sam", USER_SUSPEND));
    IS(DENIED, invite("alice", "meanwhile", "sam", ""));
    IS(OK, change("alice", "sam", USER_RESUME));
    IS(DENIED, join("by", "bob"));
    IS(DENIED, join("for", "sam"));
}

static void a_join_token_does_not_return_with_its_creators_right(void **)
{
    IS(OK, grant("alice", "tim", "security", "cluster", 5));
    IS(OK, invite("tim", "expired", "", ""));
    IS(OK, invite("sam", "revoked", "", ""));
    now_ms += 5;
    IS(OK, grant("alice", "tim", "security", "cluster", 0));
    IS(OK, unbind("alice", "sam"));
    IS(OK, grant("alice", "sam", "security", "cluster", 0));
    IS(DENIED, join("expired", "bob"));
    IS(DENIED, join("revoked", "bob"));
}

static void a_successor_namespace_gets_no_join_token_use_or_token_setting(void **)
{
    IS(OK, invite("alice", "1", "oleg", "developer@a"));
    IS(OK, invite("alice", "2", "oleg", "developer@a/f"));
    IS(OK, invite("alice", "3", "oleg", "developer@ab"));
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(OK, fresh_token("alice", "ci.x", "ab"));
    set("tenant.token.ci.running");
    set("tenant.token.ci.x.running");
    seen("oleg", "a", "function.deploy");
    IS(OK, AS("alice", NAMESPACE_END, namespace_end, .name = "a"));
    seen("oleg", "a", "log.read");
    IS(OK, AS("alice", NAMESPACE_PUT, namespace_put, .name = "a", .owner = "nina"));
    IS(DENIED, join("1", "oleg"));
    IS(DENIED, join("2", "oleg"));
    assert_null(catalog.access.uses);
    assert_null(catalog_setting_find(&catalog, "tenant.token.ci.running", nullptr));
    assert_non_null(catalog_setting_find(&catalog, "tenant.token.ci.x.running", nullptr));
    IS(OK, join("3", "oleg"));
    assert_int_equal(rights("oleg", "a/f"), 0);
}

static void a_token_without_a_name_cannot_take_a_holders_name(void **)
{
    IS(OK, invite("alice", "1", "kim", "viewer@a"));
    IS(OK, join("1", "kim"));
    IS(OK, unbind("alice", "kim"));
    seen("offline", "cluster", "");
    seen("token.gone", "cluster", "");
    assert_null(access_user_find(&catalog.access, "token.gone"));
    assert_string_equal(access_user_find(&catalog.access, "kim")->invited_by, "alice");
    IS(OK, invite("alice", "2", "", "owner@ab"));
    IS(DENIED, join("2", "kim"));
    IS(DENIED, join("2", "offline"));
    IS(OK, join("2", "kim2"));
}

static void a_newcomer_ends_what_the_former_holder_has(void **)
{
    seen("olga", "cluster", "");
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(OK, invite("alice", "second-machine", "olga", ""));
    IS(OK, join_signed("second-machine", "olga"));
    assert_null(catalog.revoked);
    assert_int_not_equal(token_rights("token.ci"), 0);
    IS(OK, unbind("alice", "olga"));
    IS(OK, invite("alice", "newcomer", "olga", "owner@a"));
    IS(OK, join_signed("newcomer", "olga"));
    assert_string_equal(catalog_revoked_find(&catalog, "user", "olga")->kept, FAMILY);
    assert_null(catalog.access.tokens);
}

static void an_unseen_former_holder_is_refused_by_the_certificates_date(void **)
{
    IS(OK, invite("alice", "1", "", "owner@a"));
    IS(OK, join_signed("1", "kim"));
    assert_null(catalog.revoked);
    const struct access_user *u = access_user_find(&catalog.access, "kim");
    struct identity who = {.not_before_s = (int64_t)(now_ms / 1000) - PKI_BACKDATE_S};
    IS(OK, access_certificate_check(u, &who, &said).code);
    who.not_before_s--;
    IS(DENIED, access_certificate_check(u, &who, &said).code);
    memcpy(who.serial, SERIAL, sizeof SERIAL);
    IS(OK, access_certificate_check(u, &who, &said).code);
}

static void at_the_limit_the_oldest_holder_without_a_binding_is_forgotten(void **)
{
    for (unsigned i = 0; HASH_COUNT(catalog.access.users) < namespaces_users_max(&catalog); i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "u%u", i);
        now_ms++;
        seen(name, "cluster", "");
    }
    seen("late", "cluster", "");
    assert_null(access_user_find(&catalog.access, "late"));
    IS(OK, grant("olga", "bob", "viewer", "a", 0));
    assert_null(access_user_find(&catalog.access, "u0"));
    assert_int_equal(HASH_COUNT(catalog.access.users), namespaces_users_max(&catalog));
}

static void removing_a_user_leaves_nothing_to_the_name(void **)
{
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(OK, invite("alice", "1", "olga", ""));
    set("tenant.olga.running");
    IS(DENIED, change("olga", "sam", USER_REMOVE));
    IS(INVALID, change("sam", "sam", USER_REMOVE));
    IS(CONFLICT, change("sam", "alice", USER_REMOVE));
    IS(OK, change("sam", "olga", USER_REMOVE));
    SAID("1 binding; also revoked 1 API token (ci in a)");
    assert_true(access_user_revoked(&catalog, "olga"));
    assert_null(catalog.access.tokens);
    assert_null(catalog_setting_find(&catalog, "tenant.olga.running", nullptr));
    IS(DENIED, join("1", "olga"));
    IS(OK, invite("alice", "2", "olga", ""));
    IS(OK, join_signed("2", "olga"));
    assert_int_equal(rights("olga", "a"), 0);
}

static void an_api_token_has_no_more_than_its_creator(void **)
{
    IS(OK, fresh_token("olga", "ci", "a"));
    const uint32_t all = token_rights("token.ci");
    IS(OK, change("sam", "olga", USER_SUSPEND));
    SAID("restricts 1 API token (ci in a)");
    assert_int_equal(token_rights("token.ci"), 0);
    IS(OK, change("sam", "olga", USER_RESUME));
    assert_int_equal(token_rights("token.ci"), all);
    IS(OK, unbind("alice", "olga"));
    SAID("restricts 1 API token (ci in a)");
    assert_int_equal(token_rights("token.ci"), 0);
    status_ignore(
        access_refusal(&catalog.access, "token.ci", MAY(FUNCTION_CALL), nullptr, now_ms, &said));
    SAID("its creator olga");
    IS(OK, grant("alice", "olga", "viewer", "a", 0));
    assert_int_equal(token_rights("token.ci"), MAY(FUNCTION_READ));
    IS(OK, ca_revoke("user/olga"));
    SAID("1 API token");
    assert_null(catalog.access.tokens);
}

static void an_upgrade_stops_no_token_but_a_later_loss_does(void **)
{
    IS(OK, grant("alice", "gone", "owner", "a", 0));
    IS(OK, fresh_token("gone", "orphan", "a"));
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(OK, unbind("alice", "gone"));
    finalize();
    IS(OK, unbind("alice", "olga"));
    assert_int_not_equal(token_rights("token.orphan"), 0);
    assert_int_equal(token_rights("token.ci"), 0);
}

static void an_upgrade_stops_no_token_of_a_user_who_left(void **)
{
    IS(OK, grant("alice", "gone", "owner", "a", 0));
    IS(OK, fresh_token("gone", "orphan", "a"));
    IS(OK, unbind("alice", "gone"));
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(OK, change("alice", "olga", USER_SUSPEND));
    assert_int_not_equal(token_rights("token.ci"), 0);
    finalize();
    IS(OK, invite("alice", "namesake", "", ""));
    IS(OK, join_signed("namesake", "gone"));
    IS(OK, grant("alice", "gone", "owner", "a", 5));
    IS(OK, unbind("alice", "sam"));
    now_ms += 5;
    assert_int_not_equal(token_rights("token.orphan"), 0);
    assert_int_not_equal(token_rights("token.ci"), 0);
    IS(OK, change("alice", "gone", USER_SUSPEND));
    SAID("(orphan in a)");
    assert_int_equal(token_rights("token.orphan"), 0);
}

static void a_token_from_an_emergency_outlasts_the_hour(void **)
{
    IS(OK, change("alice", "safe", USER_EMERGENCY));
    IS(OK, AS("safe", ACCESS_EMERGENCY, access_emergency, .reason = "fire"));
    now_ms += ACCESS_EMERGENCY_MS - 1;
    IS(OK, fresh_token("safe", "ci", "a"));
    IS(OK, unbind("alice", "sam"));
    now_ms += 1;
    assert_int_not_equal(token_rights("token.ci"), 0);
    IS(OK, change("alice", "olga", USER_EMERGENCY));
    IS(OK, ca_revoke("user/safe"));
    assert_null(catalog.access.tokens);
}

static void a_revocation_names_the_users_who_got_access_from_the_user(void **)
{
    IS(OK, invite("sam", "1", "", ""));
    IS(OK, join("1", "alias"));
    IS(OK, grant("alice", "alias", "security", "cluster", 0));
    IS(OK, invite("alias", "2", "alias", ""));
    IS(OK, join("2", "alias"));
    IS(OK, grant("sam", "bob", "auditor", "cluster", 0));
    IS(OK, grant("sam", "sam", "auditor", "cluster", 0));
    IS(OK, ca_revoke("user/sam"));
    SAID("review 2 users with access from this user (alias, bob)");
    for (unsigned i = 0; i < 100; i++) {
        char name[NAME_BYTES_MAX + 1];
        (void)snprintf(name, sizeof name, "u%049u", i);
        IS(OK, grant("olga", name, "viewer", "a", 0));
        IS(OK, fresh_token("olga", name, "a"));
    }
    IS(OK, change("alice", "olga", USER_REMOVE));
    SAID("0 in a and 99 more); review 100 users");
    assert_in_range(strlen(said.text), 0, REASON_BYTES_MAX - 1);
}

static void a_newcomer_never_shares_the_former_holders_family(void **)
{
    IS(OK, change("alice", "olga", USER_REMOVE));
    IS(OK, invite("alice", "1", "olga", "viewer@a"));
    IS(OK, join_signed("1", "olga"));
    IS(OK, invite("alice", "2", "olga", "owner@a"));
    IS(OK, unbind("alice", "olga"));
    IS(CONFLICT, join_signed("2", "olga"));
    assert_int_equal(rights("olga", "a"), 0);
}

static void version_5_applies_as_it_did(void **)
{
    IS(OK, invite("sam", "1", "sam", ""));
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(EXISTS, fresh_token("alice", "ci", "ab"));
    IS(OK, ca_revoke("user/sam"));
    IS(OK, ca_revoke("user/olga"));
    IS(OK, join_signed("1", "sam"));
    IS(OK, AS("alice", API_TOKEN_END, api_token_end, .name = "ci"));
    IS(INVALID, change("alice", "olga", USER_REMOVE));
    seen("offline", "cluster", "");
    assert_null(access_user_find(&catalog.access, "offline"));
    assert_int_equal(access_user_find(&catalog.access, "sam")->holder_ms, 0);
    assert_null(catalog.access.token_users);
}

static void token_names_are_per_namespace_and_user_names_stay_there(void **)
{
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(EXISTS, fresh_token("olga", "ci", "a/f"));
    IS(OK, fresh_token("alice", "ci", "ab"));
    assert_string_equal(token_scope("token.ab.ci"), "ab");
    IS(INVALID, AS("alice", API_TOKEN_END, api_token_end, .name = "ci"));
    SAID("--in");
    IS(NOT_FOUND, AS("olga", API_TOKEN_END, api_token_end, .name = "ci", .scope = "ab"));
    IS(OK, AS("olga", API_TOKEN_END, api_token_end, .name = "ci"));
    IS(OK, fresh_token("olga", "default.ci", "a"));
    IS(OK, fresh_token("alice", "ci", "default"));
    assert_string_equal(token_scope("token.ci.2"), "default");
    IS(OK, fresh_token("olga", "ci", "a"));
    assert_string_equal(token_scope("token.ci"), "a");
    IS(OK, AS("alice", API_TOKEN_END, api_token_end, .name = "ci", .scope = "ab"));
    assert_string_equal(token_scope("token.ab.ci"), "");
    assert_int_equal(HASH_COUNT(catalog.access.tokens), 3);
}

static void at_the_limit_the_oldest_token_user_is_released_without_its_settings(void **)
{
    set("tenant.token.t0.running");
    for (unsigned i = 0; i <= ACCESS_TOKEN_USERS_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "t%u", i);
        assert_non_null(catalog_setting_find(&catalog, "tenant.token.t0.running", nullptr));
        IS(OK, fresh_token("olga", name, "a"));
        IS(OK, AS("olga", API_TOKEN_END, api_token_end, .name = name));
    }
    assert_int_equal(HASH_COUNT(catalog.access.token_users), ACCESS_TOKEN_USERS_MAX);
    assert_null(catalog_setting_find(&catalog, "tenant.token.t0.running", nullptr));
}

static void a_temporary_owner_cannot_depose_a_lasting_owner(void **)
{
    IS(OK, grant("olga", "tim", "owner", "a", HOUR_MS));
    IS(OK, grant("olga", "bob", "viewer", "a", 0));
    IS(OK, grant("alice", "sue", "security", "cluster", HOUR_MS));
    IS(DENIED, unbind("tim", "olga"));
    SAID("expires sooner");
    IS(DENIED, change("sue", "olga", USER_REMOVE));
    IS(OK, unbind("tim", "bob"));
    IS(OK, unbind("tim", "tim"));
}

static void leaving_enforce_needs_a_declared_emergency(void **)
{
    IS(OK, change("alice", "alice", USER_EMERGENCY));
    IS(DENIED, AS("alice", ACCESS_MODE, access_mode, .mode = ACCESS_OFF));
    IS(OK, AS("alice", ACCESS_EMERGENCY, access_emergency, .reason = "fire"));
    now_ms += ACCESS_EMERGENCY_MS;
    IS(DENIED, AS("alice", ACCESS_MODE, access_mode, .mode = ACCESS_OFF));
    IS(OK, AS("alice", ACCESS_EMERGENCY, access_emergency, .reason = "fire"));
    IS(OK, AS("alice", ACCESS_MODE, access_mode, .mode = ACCESS_OFF));
    assert_int_equal(catalog.access.lowered_ms, now_ms);
}

static void note_unchecked(void *data, const struct access_unchecked *found)
{
    char *all = data;
    (void)snprintf(all + strlen(all), ERRMSG_BYTES_MAX - strlen(all), "%s ",
                   found->binding != nullptr ? found->binding->user->name
                   : found->token != nullptr ? found->token->user
                                             : found->emergency->name);
}

static void a_review_lists_what_was_granted_without_the_right(void **)
{
    struct text roots[] = {{"alice"}};
    char all[ERRMSG_BYTES_MAX] = "";
    finalize();
    IS(OK,
       AS("", ACCESS_FOUND, access_found, .mode = ACCESS_REPORT, .roots = roots, .roots_count = 1));
    IS(OK, grant("alice", "olga", "owner", "default", 0));
    IS(OK, grant("olga", "bob", "viewer", "default", 0));
    IS(OK, fresh_token("olga", "good", "default"));
    IS(OK, grant("eve", "eve", "root", "cluster", 0));
    IS(OK, grant("eve", "mal", "viewer", "default", 0));
    IS(OK, fresh_token("eve", "bad", "cluster"));
    IS(OK, change("eve", "e1", USER_EMERGENCY));
    access_unchecked_each(&catalog.access, now_ms, note_unchecked, all);
    assert_string_equal(all, "eve mal token.bad e1 ");

    IS(OK, change("alice", "e2", USER_EMERGENCY));
    seen("e1", "cluster", "");
    seen("e2", "cluster", "");
    IS(OK, unbind("alice", "eve"));
    IS(CONFLICT, AS("alice", ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE));
    SAID("would restrict token bad");
    IS(OK, AS("alice", ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE, .force = true));
    assert_int_equal(token_rights("token.bad"), 0);
}

static void a_restore_keeps_token_users(void **)
{
    struct state_api_token old = {.name = "token.ci",
                                  .role = "invoker",
                                  .scope = "c",
                                  .by = "",
                                  .short_name = "",
                                  .reviewed_by = ""};
    const struct state backup = {.api_tokens = &old, .api_tokens_count = 1};
    assert_true(status_is_ok(catalog_restore(&catalog, &backup, &(struct command){}, nullptr)));
    IS(OK, fresh_token("olga", "ci", "a"));
    assert_string_equal(token_scope("token.a.ci"), "a");
}

static uint64_t ci_since_ms(void)
{
    return access_token_find(&catalog.access, "token.ci")->since_ms;
}

static void only_its_creator_takes_over_the_invocations_of_an_expired_token(void **)
{
    IS(OK, fresh_token("olga", "ci", "a"));
    IS(OK, AS("", CLUSTER_VERSION, cluster_version, .version = VERSION_LATEST));
    now_ms += HOUR_MS;
    IS(OK, fresh_token("olga", "ci", "a"));
    assert_int_equal(ci_since_ms(), 0);
    now_ms += HOUR_MS;
    IS(OK, fresh_token("alice", "ci", "a"));
    assert_int_equal(ci_since_ms(), now_ms);
}

static void a_token_that_a_restore_left_out_has_one_successor(void **)
{
    struct state_api_token old[3];
    const char *const names[] = {"token.ci", "token.early", "token.never"};
    for (size_t i = 0; i < 3; i++) {
        old[i] = (struct state_api_token){.name = names[i],
                                          .hash = {{(uint8_t)i, 1}},
                                          .role = "invoker",
                                          .scope = "a",
                                          .by = "",
                                          .short_name = "",
                                          .reviewed_by = "",
                                          .since_ms = 5};
    }
    const struct state backup = {.api_tokens = old, .api_tokens_count = 3};
    IS(OK, AS("", CLUSTER_VERSION, cluster_version, .version = VERSION_LATEST));
    IS(OK, fresh_token("olga", "early", "a"));
    assert_true(status_is_ok(catalog_restore(&catalog, &backup, &(struct command){}, nullptr)));
    assert_int_equal(access_token_find(&catalog.access, "token.early")->since_ms, 5);
    IS(OK, fresh_token("olga", "ci", "a"));
    assert_int_equal(ci_since_ms(), 5);
    IS(OK, AS("olga", API_TOKEN_END, api_token_end, .name = "ci", .scope = ""));
    IS(OK, fresh_token("olga", "ci", "a"));
    assert_int_equal(ci_since_ms(), now_ms);
}

#define FINALIZED(test) cmocka_unit_test_setup_teardown(test, setup_finalized, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FINALIZED(a_revocation_ends_the_join_tokens_by_and_for_the_user),
        FINALIZED(a_revoked_serial_ends_the_join_tokens_made_with_it),
        FINALIZED(a_suspension_ends_join_tokens_for_good),
        FINALIZED(a_join_token_does_not_return_with_its_creators_right),
        FINALIZED(a_successor_namespace_gets_no_join_token_use_or_token_setting),
        FINALIZED(a_token_without_a_name_cannot_take_a_holders_name),
        FINALIZED(a_newcomer_ends_what_the_former_holder_has),
        FINALIZED(an_unseen_former_holder_is_refused_by_the_certificates_date),
        FINALIZED(at_the_limit_the_oldest_holder_without_a_binding_is_forgotten),
        FINALIZED(removing_a_user_leaves_nothing_to_the_name),
        FINALIZED(an_api_token_has_no_more_than_its_creator),
        ENFORCED(an_upgrade_stops_no_token_but_a_later_loss_does),
        ENFORCED(an_upgrade_stops_no_token_of_a_user_who_left),
        FINALIZED(a_token_from_an_emergency_outlasts_the_hour),
        FINALIZED(a_revocation_names_the_users_who_got_access_from_the_user),
        FINALIZED(a_newcomer_never_shares_the_former_holders_family),
        ENFORCED(version_5_applies_as_it_did),
        FINALIZED(token_names_are_per_namespace_and_user_names_stay_there),
        FINALIZED(at_the_limit_the_oldest_token_user_is_released_without_its_settings),
        FINALIZED(a_temporary_owner_cannot_depose_a_lasting_owner),
        FINALIZED(leaving_enforce_needs_a_declared_emergency),
        OFF(a_review_lists_what_was_granted_without_the_right),
        FINALIZED(a_restore_keeps_token_users),
        FINALIZED(only_its_creator_takes_over_the_invocations_of_an_expired_token),
        FINALIZED(a_token_that_a_restore_left_out_has_one_successor),
    };
    return cmocka_run_group_tests_name("access_ends", tests, nullptr, nullptr);
}
