/* Each revision calls into another namespace with the right of its own deployer, also after an
 * upgrade or a restore. */
#include "proto/version.h"
#include "tests/unit/scheduler/rights_kit.h"

#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_internal.h"

static bool may_call(const struct world *w, unsigned revision)
{
    const struct catalog *c = core_catalog(w->core);
    const struct digest id = world_revision(revision);
    const struct access_binding *used;
    const struct nested_request r = {
        .from = catalog_revision_find(catalog_function_find(c, "a/caller"), &id),
        .callee = "vault/f",
        .rights = MAY(FUNCTION_CALL),
        .enforced = true,
        .at_ms = w->now.unix_ms};
    assert_non_null(r.from);
    return status_is_ok(access_caller_check(c, &r, &used, nullptr));
}

static unsigned deploy_as(struct world *w, const char *user, uint64_t right_ms)
{
    OK(grant_for(w, user, "invoker", right_ms));
    OK(caller_deploy(w, user));
    return next_revision;
}

static unsigned bindings_count(const struct world *w)
{
    unsigned count = 0;
    for (const struct access_binding *b = access_of(w)->bindings; b != nullptr; b = b->hh.next) {
        count += b->caller[0] != '\0';
    }
    return count;
}

static void a_guests_deploy_does_not_end_the_calls_of_another_revision(void **state)
{
    struct world *w = *state;
    const unsigned serving = deploy_as(w, "olga", 0), tried = deploy_as(w, "guest", 15000);
    assert_true(may_call(w, tried));
    world_run(w, 15000);
    assert_true(may_call(w, serving));
    assert_false(may_call(w, tried));
    assert_true(ask(w, VERA, "access_can", CALLER " function.call vault/f"));
    expect_records(w, "allowed=false");
}

static void a_lasting_right_prolongs_only_the_code_that_its_holder_deploys(void **state)
{
    struct world *w = *state;
    const unsigned serving = deploy_as(w, "guest", 15000), tried = deploy_as(w, "olga", 0);
    world_run(w, 15000);
    assert_false(may_call(w, serving));
    assert_true(may_call(w, tried));
    OK(AS(w, "olga", DEPLOY, deploy, .spec = &w->spec, .revision = world_revision(serving)));
    assert_true(may_call(w, serving));
    assert_int_equal(bindings_count(w), 1);
}

static void one_revocation_ends_the_bindings_of_all_deployers(void **state)
{
    struct world *w = *state;
    const unsigned first = deploy_as(w, "olga", 0), second = deploy_as(w, "guest", 0);
    assert_int_equal(bindings_count(w), 2);
    OK(AS(w, "vera", BINDING_END, binding_end,
          .id = access_user_find(access_of(w), CALLER)->holdings->bindings->id));
    assert_false(may_call(w, first) || may_call(w, second));
}

static void a_binding_ends_with_its_last_stored_revision(void **state)
{
    struct world *w = *state;
    (void)deploy_as(w, "guest", 0);
    OK(grant_for(w, "olga", "invoker", 0));
    for (unsigned k = 0; k < 3 * CATALOG_REVISIONS_MAX; k++) {
        OK(caller_deploy(w, "olga"));
        assert_true(may_call(w, next_revision));
    }
    assert_int_equal(bindings_count(w), 1);
}

/* Returns the length of the list, which must hold the table's delegated bindings in their order. */
static unsigned delegated_count(const struct world *w)
{
    const struct access_binding *listed = access_of(w)->delegated;
    unsigned count = 0;
    for (const struct access_binding *b = access_of(w)->bindings; b != nullptr; b = b->hh.next) {
        if (b->delegated) {
            assert_ptr_equal(listed, b);
            listed = listed->delegated_next;
            count++;
        }
    }
    assert_null(listed);
    return count;
}

static void the_list_of_delegated_bindings_follows_the_table(void **state)
{
    struct world *w = *state;
    const unsigned before = delegated_count(w);
    OK(AS(w, "vera", NAMESPACE_SET, namespace_set, "vault", "no", ""));
    OK(caller_deploy(w, "")); /* No deployer is known. */
    (void)deploy_as(w, "guest", 15000);
    assert_int_equal(delegated_count(w), before + 1);
    OK(AS(w, "vera", NAMESPACE_SET, namespace_set, "vault", "yes", ""));
    assert_int_equal(delegated_count(w), before + 2);
    OK(AS(w, "alice", USER_PUT, user_put, .name = "guest", .change = USER_REMOVE));
    assert_int_equal(delegated_count(w), before + 1);
}

static void vault_open(struct world *w)
{
    OK(AS(w, "vera", NAMESPACE_SET, namespace_set, "vault", "no", ""));
    grant(w, "kim", "developer", "cluster");
}

static unsigned deploy_by_token(struct world *w, const char *creator, uint64_t for_ms)
{
    OK(AS(w, creator, API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{9}},
          .role = "developer", .scope = "cluster", .for_ms = for_ms));
    OK(caller_deploy(w, "token.ci"));
    assert_true(may_call(w, next_revision));
    return next_revision;
}

static void a_cluster_wide_role_lends_only_until_its_user_is_removed(void **state)
{
    struct world *w = *state;
    vault_open(w);
    OK(caller_deploy(w, "kim"));
    assert_true(may_call(w, next_revision));
    OK(AS(w, "alice", USER_PUT, user_put, .name = "kim", .change = USER_REMOVE));
    assert_false(may_call(w, next_revision));
}

static void a_token_lends_until_it_expires_and_a_rotation_prolongs_that(void **state)
{
    struct world *w = *state;
    vault_open(w);
    const unsigned revision = deploy_by_token(w, "alice", 10000);
    world_run(w, 6000);
    OK(AS(w, "alice", API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "",
          .hash = {{10}}));
    world_run(w, 6000);
    assert_true(may_call(w, revision));
    world_run(w, 6000);
    assert_false(may_call(w, revision));
}

static void a_token_lends_no_longer_than_its_creator_may(void **state)
{
    struct world *w = *state;
    vault_open(w);
    grant(w, "lead", "root", "cluster");
    grant(w, "deputy", "root", "cluster"); /* Two roots must remain. */
    const unsigned revision = deploy_by_token(w, "lead", DAY_MS);
    OK(AS(w, "alice", USER_PUT, user_put, .name = "lead", .change = USER_SUSPEND));
    assert_false(may_call(w, revision));
    OK(AS(w, "alice", USER_PUT, user_put, .name = "lead", .change = USER_RESUME));
    assert_true(may_call(w, revision));
}

static void a_new_token_of_the_name_revives_nothing(void **state)
{
    struct world *w = *state;
    vault_open(w);
    const unsigned revision = deploy_by_token(w, "alice", DAY_MS);
    OK(AS(w, "alice", API_TOKEN_END, api_token_end, .name = "ci", .scope = ""));
    assert_false(may_call(w, revision));
    (void)deploy_by_token(w, "alice", DAY_MS);
    assert_false(may_call(w, revision));
}

static void an_expired_tokens_calls_resume_only_if_its_creator_renews_it(void **state)
{
    struct world *w = *state;
    vault_open(w);
    grant(w, "lead", "root", "cluster");
    const unsigned revision = deploy_by_token(w, "alice", 1000);
    world_run(w, 2000);
    assert_false(may_call(w, revision));
    OK(AS(w, "alice", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{10}},
          .role = "developer", .scope = "cluster", .for_ms = 1000));
    assert_true(may_call(w, revision));
    world_run(w, 2000);
    OK(AS(w, "lead", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{11}},
          .role = "developer", .scope = "cluster", .for_ms = DAY_MS));
    grant(w, "guest", "developer", "cluster"); /* Each change of rights updates all loans. */
    assert_false(may_call(w, revision));
}

static int setup_version_21(void **state)
{
    return setup_rights_at(state, VERSION_21);
}

static void an_upgrade_ties_permanent_loans_to_users_and_keeps_those_of_tokens(void **state)
{
    struct world *w = *state;
    vault_open(w);
    grant(w, "former", "developer", "cluster");
    OK(caller_deploy(w, "former"));
    OK(caller_deploy(w, "kim"));
    const unsigned kims = next_revision, formers = kims - 1;
    const unsigned tokens = deploy_by_token(w, "alice", 1000);
    OK(AS(w, "alice", USER_PUT, user_put, .name = "former", .change = USER_REMOVE));
    assert_true(may_call(w, formers));
    world_raise(w, VERSION_22);
    world_run(w, 2000);
    assert_true(!may_call(w, formers) && may_call(w, kims));
    OK(AS(w, "alice", USER_PUT, user_put, .name = "kim", .change = USER_SUSPEND));
    assert_true(!may_call(w, kims) && may_call(w, tokens));
}

static int setup_version_10(void **state)
{
    return setup_rights_at(state, VERSION_10);
}

static void an_upgrade_ties_the_calls_to_their_deployer(void **state)
{
    struct world *w = *state;
    const unsigned expired = deploy_as(w, "guest", 1000), temporary = deploy_as(w, "olga", 15000);
    world_run(w, 2000);
    assert_int_equal(bindings_count(w), 0);
    world_raise(w, VERSION_LATEST);
    assert_false(may_call(w, expired));
    assert_true(may_call(w, temporary));
    world_run(w, 13000);
    assert_false(may_call(w, temporary));
}

/* The backup has olga's calls, and the cluster that restores it has none of its bindings. */
static void a_restore_of_data_opens_no_private_namespace(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct state saved;
    struct catalog next = {};
    struct access_binding *b, *after;
    (void)deploy_as(w, "olga", 0);
    OK(catalog_export(core_catalog(w->core), &a, &saved).code);
    OK(catalog_import(&next, &saved, nullptr).code);
    HASH_ITER(hh, next.access.bindings, b, after) {
        access_binding_end(&next.access, b);
    }
    access_callers_adopt(&next, core_catalog(w->core), false, nullptr);
    assert_int_equal(HASH_COUNT(next.access.bindings), 1);
    assert_string_equal(next.access.bindings->by, "olga");
    assert_false(access_binding_live(next.access.bindings, next.time_ms));
    catalog_close(&next);
    arena_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_rights, a_guests_deploy_does_not_end_the_calls_of_another_revision),
        WITH(setup_rights, a_lasting_right_prolongs_only_the_code_that_its_holder_deploys),
        WITH(setup_rights, one_revocation_ends_the_bindings_of_all_deployers),
        WITH(setup_rights, a_binding_ends_with_its_last_stored_revision),
        WITH(setup_rights, the_list_of_delegated_bindings_follows_the_table),
        WITH(setup_rights, a_cluster_wide_role_lends_only_until_its_user_is_removed),
        WITH(setup_rights, a_token_lends_until_it_expires_and_a_rotation_prolongs_that),
        WITH(setup_rights, a_token_lends_no_longer_than_its_creator_may),
        WITH(setup_rights, a_new_token_of_the_name_revives_nothing),
        WITH(setup_rights, an_expired_tokens_calls_resume_only_if_its_creator_renews_it),
        WITH(setup_version_21, an_upgrade_ties_permanent_loans_to_users_and_keeps_those_of_tokens),
        WITH(setup_version_10, an_upgrade_ties_the_calls_to_their_deployer),
        WITH(setup_rights, a_restore_of_data_opens_no_private_namespace),
    };
    return cmocka_run_group_tests_name("deployers", tests, nullptr, nullptr);
}
