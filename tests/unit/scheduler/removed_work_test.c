/* The durable invocations of a removed user. kim and olga spawn a/f, which no node runs. */
#include "tests/unit/scheduler/gate_world.h"

#include "proto/stored_versions.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/invocations/removed_work.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/former_holders.h"

enum { HOUR_MS = 3600 * 1000 };

static struct world *w;

static int setup_users(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    world_tick(w, 10);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    grant(w, "kim", "owner", "a");
    world_deploy(w, "a/f", 1);
    world_run(w, 100);
    return 0;
}

/* root: the tenant at the top of a tree whose detached child this is; NULL: it has no parent. */
static struct id128 spawn_below(struct id128 parent, const char *tenant, const char *root)
{
    const struct id128 id = {1, w->index};
    struct lineage lineage = {.parent = parent,
                              .function = "a/f",
                              .depth = 1,
                              .detached = true,
                              .turn = root != nullptr ? ancestors_turn_key(root) : 0};
    ALICE_DOES(w, SPAWN, spawn, .invocation = id, .function = "a/f", .tenant = tenant, .key = "",
               .schedule = "", .priority = SPAWN_PRIORITY_DEFAULT, .ttl_ms = HOUR_MS,
               .deadline_at_ms = w->now.unix_ms + HOUR_MS, .lineage = &lineage,
               .lineage_count = root != nullptr);
    return id;
}

static struct id128 spawn(const char *tenant, const char *root)
{
    return spawn_below((struct id128){2, w->index}, tenant, root);
}

static bool is_canceled(struct id128 id)
{
    return jobs_find(&core_catalog(w->core)->jobs, id)->state == INVOCATION_CANCELED;
}

static uint64_t queued(void)
{
    return jobs_function_find(&core_catalog(w->core)->jobs, "a/f")->queued;
}

static void kim_remove(void)
{
    ALICE_DOES(w, USER_PUT, user_put, .name = "kim", .change = USER_REMOVE);
}

static void kim_join(const char *id, const char *family)
{
    ALICE_DOES(w, TOKEN_CREATE, token_create, .id = id, .role = "user", .name = "kim", .grant = "",
               .expires_ms = w->now.unix_ms + HOUR_MS);
    ALICE_DOES(w, TOKEN_USE, token_use, .id = id, .role = "user", .name = "kim", .family = family);
}

/* Lets time pass, while the leader cancels nothing. */
static void pause_briefly(void)
{
    w->now.unix_ms += 10;
    w->now.mono_us += 10'000;
}

static struct digest hash_new(void)
{
    struct digest hash = {};
    memcpy(hash.v, &w->index, sizeof w->index);
    return hash;
}

/* Creates token.ci, and returns a job of it. */
static struct id128 token_work(const char *by, uint64_t for_ms)
{
    const struct command put = {
        .type = COMMAND_API_TOKEN_PUT,
        .by = by,
        .time_ms = w->now.unix_ms,
        .command_api_token_put = {
            .name = "ci", .hash = hash_new(), .role = "developer", .scope = "a", .for_ms = for_ms}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    const struct id128 id = spawn("token.ci", nullptr);
    pause_briefly();
    return id;
}

static void token_revoke(void)
{
    ALICE_DOES(w, API_TOKEN_END, api_token_end, .name = "ci", .scope = "a");
}

static void a_removal_cancels_the_users_jobs_and_their_descendants(void **)
{
    const struct id128 own = spawn("kim", nullptr), child = spawn("function.a.f", "kim");
    (void)spawn("olga", nullptr);
    (void)spawn("function.a.f", "olga");
    kim_remove();
    world_run(w, 100);
    assert_true(is_canceled(own) && is_canceled(child));
    const struct id128 late = spawn("function.a.f", "kim");
    world_run(w, 100);
    assert_true(is_canceled(late));
    assert_int_equal(queued(), 2);
}

static void more_than_a_batch_ends_although_the_log_refuses_at_first(void **)
{
    for (unsigned n = 0; n <= REMOVED_WORK_BATCH_MAX; n++) {
        (void)spawn("kim", nullptr);
    }
    kim_remove();
    w->propose_code = STATUS_UNAVAILABLE;
    world_run(w, 500);
    assert_int_equal(queued(), REMOVED_WORK_BATCH_MAX + 1);
    w->propose_code = STATUS_OK;
    world_run(w, 3000);
    assert_int_equal(queued(), 0);
}

static void a_new_leader_finishes_the_cancels(void **)
{
    const struct id128 own = spawn("kim", nullptr);
    world_follow(w, "");
    kim_remove();
    world_lead(w, WORLD_TERM + 1);
    world_run(w, 100);
    assert_true(is_canceled(own));
}

static void the_revocation_of_a_lost_laptop_cancels_nothing(void **)
{
    const struct id128 own = spawn("kim", nullptr);
    ALICE_DOES(w, REVOKE, revoke, .what = "user/kim", .reason = "lost");
    removed_work_search(w->core);
    world_run(w, 100);
    assert_false(is_canceled(own));
    kim_remove();
    world_run(w, 100);
    assert_true(is_canceled(own));
}

static void the_next_holder_of_the_name_keeps_its_jobs(void **)
{
    kim_remove();
    world_run(w, 100);
    kim_join("t", "4111111111111111");
    (void)spawn("kim", nullptr);
    world_run(w, 100);
    assert_int_equal(queued(), 1);
    pause_briefly();
    kim_join("u", "4222222222222222"); /* The second holder was not removed. */
    removed_work_search(w->core);
    world_run(w, 100);
    assert_int_equal(queued(), 1);
}

/* A join into a name that has a role is no handover, but the next join is. */
static void a_handover_after_a_readmission_cancels_nothing(void **)
{
    kim_join("s", "4000000000000000");
    pause_briefly();
    kim_remove();
    pause_briefly();
    grant(w, "kim", "developer", "a");
    kim_join("t", "4111111111111111");
    (void)spawn("kim", nullptr);
    pause_briefly();
    struct catalog *k = &w->core->catalog;
    k->time_ms = w->now.unix_ms;
    access_name_hand_over(k, access_user_find(&k->access, "kim"), nullptr);
    world_run(w, 100);
    assert_int_equal(queued(), 1);
}

static void a_name_that_is_reused_at_once_keeps_no_job_of_the_removed_user(void **)
{
    const struct id128 former = spawn("kim", nullptr);
    pause_briefly();
    kim_remove();
    kim_join("t", "4111111111111111");
    const struct id128 late = spawn_below(former, "function.a.f", "kim");
    (void)spawn_below(spawn("kim", nullptr), "function.a.f", "kim");
    world_run(w, 100);
    assert_true(is_canceled(former) && is_canceled(late));
    assert_int_equal(queued(), 2);
}

static void a_removal_cancels_the_jobs_of_the_users_tokens_alone(void **)
{
    (void)token_work("user/olga", HOUR_MS);
    token_revoke();
    const struct id128 own = token_work("user/kim", HOUR_MS);
    kim_remove();
    (void)token_work("user/olga", HOUR_MS);
    const struct id128 child = spawn_below(own, "function.a.f", "token.ci");
    world_run(w, 100);
    assert_true(is_canceled(own) && is_canceled(child));
    assert_int_equal(queued(), 2);
}

static void the_jobs_of_expired_and_revoked_tokens_go_on_until_the_removal(void **)
{
    (void)token_work("user/kim", HOUR_MS);
    token_revoke();
    (void)token_work("user/kim", 1000);
    removed_work_search(w->core);
    world_run(w, 2000);
    assert_int_equal(queued(), 2);
    kim_remove();
    world_run(w, 100);
    assert_int_equal(queued(), 0);
}

static void a_token_that_another_user_has_rotated_keeps_its_jobs(void **)
{
    (void)token_work("user/kim", 1000);
    world_run(w, 2000);
    (void)token_work("user/kim", HOUR_MS); /* a renewal */
    ALICE_DOES(w, API_TOKEN_ROTATE, api_token_rotate, .name = "ci", .scope = "a",
               .hash = hash_new(), .overlap_ms = HOUR_MS);
    kim_remove();
    world_run(w, 100);
    assert_int_equal(queued(), 2);
    token_revoke();
    removed_work_search(w->core);
    world_run(w, 100);
    assert_int_equal(queued(), 2);
}

static void a_snapshot_keeps_the_former_holders(void **)
{
    const struct access *own = &core_catalog(w->core)->access;
    struct arena a = {};
    struct state s = {};
    struct access copy = {};
    (void)token_work("user/kim", HOUR_MS);
    kim_remove();
    assert_int_equal(access_export(own, &a, &s).code, STATUS_OK);
    assert_int_equal(access_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_true(former_holder_is_removed(&copy, "token.ci", w->now.unix_ms));
    assert_int_equal(access_digest(0, &copy), access_digest(0, own));
    access_close(&copy);
    arena_close(&a);
}

static void token_end_in(struct catalog *k, const char *space, unsigned number)
{
    struct access_token token = {};
    (void)snprintf(token.user, sizeof token.user, "token.%s%u", space, number);
    (void)snprintf(token.scope.text, sizeof token.scope.text, "%s", space);
    former_holders_follow_token(k, &token);
}

static void at_the_limit_a_namespace_with_its_share_replaces_its_own_former_holders(void **)
{
    struct catalog k = {.cluster_version = VERSION_22};
    token_end_in(&k, "a", 0);
    for (unsigned n = 0; n < FORMER_HOLDERS_MAX; n++) {
        token_end_in(&k, "b", n);
    }
    assert_int_equal(HASH_COUNT(k.access.former_holders), FORMER_HOLDERS_MAX);
    assert_string_equal(k.access.former_holders->tenant, "token.a0");
    token_end_in(&k, "c", 0);
    assert_string_equal(k.access.former_holders->tenant, "token.b1");
    access_close(&k.access);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_users, a_removal_cancels_the_users_jobs_and_their_descendants),
        WITH(setup_users, more_than_a_batch_ends_although_the_log_refuses_at_first),
        WITH(setup_users, a_new_leader_finishes_the_cancels),
        WITH(setup_users, the_revocation_of_a_lost_laptop_cancels_nothing),
        WITH(setup_users, the_next_holder_of_the_name_keeps_its_jobs),
        WITH(setup_users, a_handover_after_a_readmission_cancels_nothing),
        WITH(setup_users, a_name_that_is_reused_at_once_keeps_no_job_of_the_removed_user),
        WITH(setup_users, a_removal_cancels_the_jobs_of_the_users_tokens_alone),
        WITH(setup_users, the_jobs_of_expired_and_revoked_tokens_go_on_until_the_removal),
        WITH(setup_users, a_token_that_another_user_has_rotated_keeps_its_jobs),
        WITH(setup_users, a_snapshot_keeps_the_former_holders),
        cmocka_unit_test(at_the_limit_a_namespace_with_its_share_replaces_its_own_former_holders),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
