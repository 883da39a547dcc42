/* Rights that are not a person's own bindings end when they should: a function's calls, open
 * streams, the tokens of a login, domains, directories and images. */
#include "tests/unit/scheduler/rights_kit.h"

#include <stdcountof.h>

static void a_function_calls_only_while_its_deployer_may(void **state)
{
    struct world *w = *state;
    OK(grant_for(w, "olga", "invoker", 15000));
    OK(caller_deploy(w, "olga"));
    assert_true(is_listed(w, CALLER));
    assert_true(nested_call(w));
    world_run(w, 15000);
    assert_false(is_listed(w, CALLER));
    assert_false(nested_call(w));
    assert_non_null(strstr(w->text, "skep access grant " CALLER " invoker"));
    assert_true(ask(w, OLGA, "why", "a/caller"));
    expect_records(w, "an owner there must grant " CALLER " a role");
    OK(grant_for(w, CALLER, "invoker", 0));
    assert_true(nested_call(w));
    OK(revoke(w, CALLER));
    assert_false(nested_call(w));
}

static void a_stream_ends_with_its_token(void **state)
{
    struct world *w = *state;
    OK(AS(w, "vera", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{1}}, .role = "invoker",
          .scope = "vault", .for_ms = 20000));
    token_open(w, TOKEN, "token.ci", (struct digest){{1}});
    assert_true(stream_open(w, TOKEN));
    world_run(w, 19000);
    assert_true(core_peer_waits(w->core, TOKEN));
    world_run(w, 1000 + RIGHTS_END_MS);
    assert_false(core_peer_waits(w->core, TOKEN));
    assert_non_null(strstr(w->text, "DENIED the stream was ended"));
}

static void the_token_of_a_login_ends_by_the_next_review(void **state)
{
    struct world *w = *state;
    OK(login(w, "sue", "", "vault-team", (struct digest){{2}}));
    assert_int_equal(AS(w, "sue", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{1}},
                        .role = "invoker", .scope = "vault", .for_ms = 3000 * DAY_MS),
                     STATUS_DENIED);
    OK(AS(w, "sue", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = {{1}}, .role = "invoker",
          .scope = "vault", .for_ms = 30 * DAY_MS));
}

static void only_a_verified_address_takes_a_waiting_binding(void **state)
{
    struct world *w = *state;
    const struct digest none = {};
    OK(grant_for(w, "new_example.com", "viewer", 0));
    assert_int_not_equal(login(w, "new_example.com", "", "other", none), STATUS_OK);
    assert_int_not_equal(login(w, "new_example.com", "old@example.com", "other", none), STATUS_OK);
    OK(login(w, "new_example.com", "New@example.com", "other", none));
}

static void a_namespace_stays_while_a_node_offers_it_a_directory(void **state)
{
    struct world *w = *state;
    directory_offer(w, true);
    assert_false(spare_delete(w, nullptr));
    assert_non_null(strstr(w->text, "node n1 offers its directory data to namespace spare"));
    directory_offer(w, false);
    assert_true(spare_delete(w, nullptr));
}

static void an_outsider_who_moves_a_domain_opens_the_namespace(void **state)
{
    struct world *w = *state;
    OK(AS(w, "alice", DOMAIN_PUT, domain_put, .host = "v.test", .space = "vault", .certificate = "",
          .key = ""));
    assert_int_equal(vault(w)->opened_ms, 0);
    OK(AS(w, "alice", DOMAIN_DELETE, domain_delete, .host = "v.test"));
    assert_non_null(strstr(vault(w)->opened, "removed the domain v.test"));
}

static void a_namespace_that_requires_gvisor_has_no_image_quota(void **state)
{
    struct world *w = *state;
    static const uint8_t list[DIGEST_BYTES] = {1};
    struct image_spec spec = {.name = "base",
                              .space = "spare",
                              .digest = {{1}},
                              .bytes = 4096,
                              .lists = bytes_of(list, sizeof list),
                              .workdir = ""};
    OK(AS(w, "alice", NAMESPACE_SET, namespace_set, "spare", "", "yes"));
    OK(AS(w, "alice", SETTING, setting, "namespaces.images", "1Gi"));
    assert_int_equal(AS(w, "alice", IMAGE_PUT, image_put, .spec = &spec), STATUS_LIMIT);
    OK(AS(w, "alice", SETTING, setting, "namespace.spare.images", "1Gi"));
    OK(AS(w, "alice", IMAGE_PUT, image_put, .spec = &spec));
}

static void a_personal_token_creates_no_certificate_and_a_pages_token_only_browses(void **state)
{
    struct world *w = *state;
    OK(AS(w, "alice", PERSONAL_TOKEN, personal_token, .hash = {{3}}, .family = FAMILY,
          .until_ms = w->now.unix_ms + 5000));
    token_open(w, TOKEN, "alice", (struct digest){{3}});
    assert_true(ask(w, TOKEN, "nodes", ""));
    for (size_t n = 0; n < REQUESTS; n++) {
        struct any r;
        const struct access_row *row = any_fill(&r, n, "a/f", "");
        if (row->rights == MAY(ACCESS_CHANGE) && pass(w, TOKEN, &r.m)) {
            fail_msg("%s: %s", row->name, w->text);
        }
    }
    world_run(w, 5000);
    assert_false(ask(w, TOKEN, "nodes", ""));

    OK(login_at(w, "sue", "", "vault-team", (struct digest){{4}}, "f--vault.test"));
    token_open(w, TOKEN + 1, "sue", (struct digest){{4}});
    assert_false(ask(w, TOKEN + 1, "functions", ""));
    assert_false(call(w, TOKEN + 1, 8, "vault/f"));
    assert_true(stream_open(w, TOKEN + 1));
}

static void a_personal_token_grants_nothing_that_it_lacks(void **state)
{
    struct world *w = *state;
    struct pair args[] = {
        {"role", "root", 0}, {"in", "cluster", 0}, {"for_ms", "0", 0}, {"reason", "", 0}};
    const struct message m = {.type = MESSAGE_ADMIN,
                              .request = 7,
                              .admin = {"access.grant", "olga", args, countof(args)}};
    OK(AS(w, "alice", PERSONAL_TOKEN, personal_token, .hash = {{3}}, .family = FAMILY,
          .until_ms = w->now.unix_ms + 5000));
    token_open(w, TOKEN, "alice", (struct digest){{3}});
    (void)pass(w, TOKEN, &m);
    assert_non_null(strstr(w->text, "DENIED a personal token cannot grant the role root"));
    args[0].value = "viewer";
    (void)pass(w, TOKEN, &m);
    assert_non_null(strstr(w->text, "reply 7 OK"));
}

static void a_chosen_hash_takes_no_other_credential(void **state)
{
    struct world *w = *state;
    const struct digest hash = {{2}};
    OK(login(w, "sue", "", "vault-team", hash));
    core_token_open(w->core, TOKEN, &(struct identity){.role = ROLE_USER, .name = {"olga"}}, &hash);
    assert_false(ask(w, TOKEN, "functions", ""));
    OK(AS(w, "sue", SSO_USER, sso_user, .name = "sue", .change = SSO_LOGOUT, .subject = ""));
    assert_int_equal(AS(w, "vera", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = hash,
                        .role = "invoker", .scope = "vault", .for_ms = DAY_MS),
                     STATUS_EXISTS);
}

static void calls_end_when_their_deployer_is_revoked(void **state)
{
    struct world *w = *state;
    OK(grant_for(w, "olga", "invoker", 0));
    assert_true(nested_call(w));
    ALICE_DOES(w, REVOKE, revoke, .what = "user/olga", .reason = "");
    assert_false(nested_call(w));
}

static void a_right_that_ends_before_the_deploy_is_applied_gives_no_binding(void **state)
{
    struct world *w = *state;
    OK(AS(w, "vera", NAMESPACE_SET, namespace_set, "vault", "no", ""));
    OK(caller_deploy(w, "olga"));
    assert_false(is_listed(w, CALLER));
}

static void a_node_that_the_leader_has_not_seen_may_offer_a_directory(void **state)
{
    struct buffer snapshot = {};
    world_snapshot(*state, &snapshot);
    (void)world_teardown(state);
    struct world *w = *state = world_new(&(struct core_config){});
    OK(core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code);
    w->index = core_catalog(w->core)->index;
    buffer_close(&snapshot);
    person_open(w, ALICE, "alice");
    world_lead(w, WORLD_TERM + 1);
    world_run(w, 60000);
    assert_false(spare_delete(w, nullptr));
    assert_non_null(strstr(w->text, "node n1 has not reported to this leader"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_rights, a_function_calls_only_while_its_deployer_may),
        WITH(setup_rights, a_stream_ends_with_its_token),
        WITH(setup_rights, a_personal_token_grants_nothing_that_it_lacks),
        WITH(setup_rights, a_chosen_hash_takes_no_other_credential),
        WITH(setup_rights, calls_end_when_their_deployer_is_revoked),
        WITH(setup_rights, a_right_that_ends_before_the_deploy_is_applied_gives_no_binding),
        WITH(setup_rights, a_node_that_the_leader_has_not_seen_may_offer_a_directory),
        WITH(setup_rights, the_token_of_a_login_ends_by_the_next_review),
        WITH(setup_rights, only_a_verified_address_takes_a_waiting_binding),
        WITH(setup_rights, a_namespace_stays_while_a_node_offers_it_a_directory),
        WITH(setup_rights, an_outsider_who_moves_a_domain_opens_the_namespace),
        WITH(setup_rights, a_namespace_that_requires_gvisor_has_no_image_quota),
        WITH(setup_rights, a_personal_token_creates_no_certificate_and_a_pages_token_only_browses),
    };
    return cmocka_run_group_tests_name("rights", tests, nullptr, nullptr);
}
