/* The durable invocations of a removed user. kim and olga spawn a/f, which no node runs. */
#include "tests/unit/scheduler/gate_world.h"

#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/invocations/removed_work.h"

enum { HOUR_MS = 3600 * 1000 };

static struct world *w;

static int setup_users(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    world_tick(w, 10);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    grant(w, "kim", "developer", "a");
    world_deploy(w, "a/f", 1);
    world_run(w, 100);
    return 0;
}

/* root: the tenant at the top of a tree whose detached child this is; NULL: it has no parent. */
static struct id128 spawn(const char *tenant, const char *root)
{
    const struct id128 id = {1, w->index};
    struct lineage lineage = {.parent = {2, w->index},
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
    ALICE_DOES(w, TOKEN_CREATE, token_create, .id = "t", .role = "user", .name = "kim", .grant = "",
               .expires_ms = w->now.unix_ms + HOUR_MS);
    ALICE_DOES(w, TOKEN_USE, token_use, .id = "t", .role = "user", .name = "kim",
               .family = "4111111111111111");
    (void)spawn("kim", nullptr);
    world_run(w, 100);
    assert_int_equal(queued(), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_users, a_removal_cancels_the_users_jobs_and_their_descendants),
        WITH(setup_users, more_than_a_batch_ends_although_the_log_refuses_at_first),
        WITH(setup_users, a_new_leader_finishes_the_cancels),
        WITH(setup_users, the_revocation_of_a_lost_laptop_cancels_nothing),
        WITH(setup_users, the_next_holder_of_the_name_keeps_its_jobs),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
