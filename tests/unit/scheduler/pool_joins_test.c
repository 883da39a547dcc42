/* The join tokens of pools, and the certificates of their machines. */
#include "common/net/revocations.h"
#include "proto/version.h"
#include "scheduler/state/pool_joins.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/revoked_list.h"
#include "tests/unit/scheduler/catalog_kit.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>

#define DAY_MS (UINT64_C(24) * 3600 * 1000)
/* The first machine's family, when the leader has drawn FAMILY_A. */
constexpr uint64_t FIRST = 0x4200112233445566;

static const struct command latest = {.type = COMMAND_CLUSTER_VERSION,
                                      .command_cluster_version.version = VERSION_LATEST};

static struct command pool_put(const char *name, bool managed, uint32_t max)
{
    static struct machine_size size = {.gpu_model = ""};
    static struct pool_spec spec;
    spec = (struct pool_spec){.name = name, .managed = managed, .max = max, .size = &size};
    return (struct command){.type = COMMAND_POOL_PUT, .command_pool_put = {.spec = &spec}};
}

static struct command pool_token(const char *id, const char *pool, const char *name, uint32_t uses)
{
    struct command c = token_create(id, "agent", name, 100000 * DAY_MS);
    c.command_token_create.pool = pool;
    c.command_token_create.uses = uses;
    return c;
}

static struct command keyed_join(const char *token, const char *name, const char *key)
{
    struct command c = join(token, "agent", name, FAMILY_A);
    c.command_token_use.join_key = key;
    return c;
}

static struct command move(const struct fixture *f, const char *name, enum machine_state state)
{
    const struct catalog_machine *m = catalog_machine_find(&f->catalog, name);
    return (struct command){.type = COMMAND_MACHINE_MOVE,
                            .command_machine_move = {.name = name,
                                                     .pool = "cpu",
                                                     .state = state,
                                                     .moves = m == nullptr ? 0 : m->moves,
                                                     .id = "",
                                                     .why = ""}};
}

/* The external pool asg with the token t, and the managed pool cpu. */
static struct fixture *have_pools(void **state, uint32_t uses)
{
    struct fixture *f = *state;
    APPLY(f, latest);
    APPLY(f, pool_put("asg", false, 0));
    APPLY(f, pool_put("cpu", true, POOL_MACHINES_MAX));
    APPLY(f, pool_token("t", "asg", "", uses));
    return f;
}

static void have_node(struct fixture *f, const char *name)
{
    APPLY(f, keyed_join("t", name, name));
    APPLY(f, named(COMMAND_NODE_ADMIT, name));
}

static struct revocations *revocations_of(const struct catalog *c, size_t *count)
{
    struct arena a = {};
    struct revocations *r = revocations_new();
    const char **texts = revoked_list(c, &a, count);
    assert_int_equal(revocations_set(r, texts, *count).code, STATUS_OK);
    arena_close(&a);
    return r;
}

static bool refuses(const struct revocations *r, uint64_t family)
{
    struct identity peer = {.role = ROLE_AGENT, .name = {"any"}};
    family_format(family, peer.serial);
    memcpy(peer.serial + SERIAL_FAMILY_DIGITS, "0123456789abcdef", SERIAL_FAMILY_DIGITS + 1);
    return revocations_hit(r, &peer);
}

static bool is_refused(const struct catalog *c, uint64_t family)
{
    size_t count;
    struct revocations *r = revocations_of(c, &count);
    const bool hit = refuses(r, family);
    revocations_free(r);
    return hit;
}

/* ---- Reusable tokens ---- */

static void a_reusable_token_admits_as_many_as_it_has_uses(void **state)
{
    struct fixture *f = have_pools(state, 2);
    have_node(f, "asg-1");
    have_node(f, "asg-2");
    assert_string_equal(catalog_pool_of(&f->catalog, "asg-2")->name, "asg");
    refused(f, keyed_join("t", "asg-3", "k"), STATUS_DENIED, "is used up: it had 2 uses");
}

static void a_reusable_token_admits_nobody_beyond_the_max(void **state)
{
    struct fixture *f = have_pools(state, 9);
    APPLY(f, pool_put("one", false, 1));
    APPLY(f, pool_token("u", "one", "", 9));
    APPLY(f, keyed_join("u", "one-1", "k1"));
    APPLY(f, keyed_join("u", "one-1", "k1"));
    refused(f, keyed_join("u", "one-2", "k2"), STATUS_LIMIT, "pool one is at its max of 1");
    refused(f, pool_token("v", "cpu", "", 9), STATUS_CONFLICT, "skep pool set cpu --external");
}

static void a_repeated_join_takes_no_second_use(void **state)
{
    struct fixture *f = have_pools(state, 1);
    APPLY(f, keyed_join("t", "asg-1", "k"));
    APPLY(f, keyed_join("t", "asg-1", "k"));
    assert_int_equal(catalog_token_find(&f->catalog, "t")->uses, 1);
    assert_int_equal(pool_certificate_of_join(&f->catalog, "k")->family, FIRST);
    assert_false(is_refused(&f->catalog, FIRST));
}

static void a_reusable_token_takes_over_no_name_and_no_other_role(void **state)
{
    struct fixture *f = have_pools(state, 9);
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, revoke("agent/n2", ""));
    APPLY(f, keyed_join("t", "asg-1", "k1"));
    refused(f, keyed_join("t", "n1", "k2"), STATUS_EXISTS, "the name n1 is taken");
    refused(f, keyed_join("t", "n2", "k2"), STATUS_EXISTS, "the name n2 is taken");
    refused(f, keyed_join("t", "asg-1", "k2"), STATUS_EXISTS, "the name asg-1 is taken");
    refused(f, join("t", "user", "bob", FAMILY_A), STATUS_DENIED, "is for role agent");
}

static void a_reusable_token_needs_a_pool_an_agent_and_uses(void **state)
{
    struct fixture *f = have_pools(state, POOL_TOKEN_USES_MAX);
    refused(f, pool_token("u", "gpu", "", 1), STATUS_NOT_FOUND, "gpu");
    refused(f, pool_token("u", "asg", "", 0), STATUS_INVALID, "uses");
    refused(f, pool_token("u", "asg", "", POOL_TOKEN_USES_MAX + 1), STATUS_INVALID, "uses");
    struct command c = pool_token("u", "asg", "", 1);
    c.command_token_create.role = "scheduler";
    refused(f, c, STATUS_INVALID, "--pool is for --role agent");
}

static void a_revoked_token_admits_nobody_and_leaves_the_table(void **state)
{
    struct fixture *f = have_pools(state, 9);
    have_node(f, "asg-1");
    APPLY(f, revoke("t", ""));
    refused(f, keyed_join("t", "asg-2", "k"), STATUS_DENIED, "it was revoked");
    assert_false(is_refused(&f->catalog, FIRST));
    APPLY(f, pool_token("u", "asg", "", 1));
    f->time_ms += POOL_TOKEN_LISTED_MS + 1;
    APPLY(f, pool_token("v", "asg", "", 1));
    assert_null(catalog_token_find(&f->catalog, "t"));
    assert_non_null(catalog_token_find(&f->catalog, "u"));
}

static void a_token_does_not_outlive_its_pool(void **state)
{
    struct fixture *f = have_pools(state, 9);
    const struct command forget = {.type = COMMAND_POOL_CHANGE,
                                   .command_pool_change = {.name = "asg", .change = POOL_FORGET}};
    APPLY(f, forget);
    APPLY(f, pool_put("asg", false, 0));
    refused(f, keyed_join("t", "asg-1", "k"), STATUS_DENIED, "its pool was deleted");
}

/* ---- Machine tokens ---- */

static void a_machine_token_is_only_for_an_ordered_machine(void **state)
{
    struct fixture *f = have_pools(state, 1);
    refused(f, pool_token("a", "cpu", "cpu-00000001", 0), STATUS_NOT_FOUND, "expects no machine");
    APPLY(f, move(f, "cpu-00000001", MACHINE_WANTED));
    refused(f, pool_token("a", "asg", "cpu-00000001", 0), STATUS_NOT_FOUND, "expects no machine");
    APPLY(f, pool_token("a", "cpu", "cpu-00000001", 0));
    APPLY(f, move(f, "cpu-00000001", MACHINE_REMOVING));
    refused(f, keyed_join("a", "cpu-00000001", "k"), STATUS_DENIED, "is not known");
    assert_null(f->catalog.revoked);
}

static void every_token_of_a_machine_is_valid_until_it_joins(void **state)
{
    struct fixture *f = have_pools(state, 1);
    APPLY(f, move(f, "cpu-00000001", MACHINE_WANTED));
    APPLY(f, pool_token("a", "cpu", "cpu-00000001", 0));
    APPLY(f, pool_token("b", "cpu", "cpu-00000001", 0));
    APPLY(f, keyed_join("a", "cpu-00000001", "k1"));
    assert_int_equal(HASH_COUNT(f->catalog.tokens), 1);
    APPLY(f, keyed_join("a", "cpu-00000001", "k1"));
    refused(f, keyed_join("a", "cpu-00000001", "k2"), STATUS_DENIED, "is not known");
    refused(f, keyed_join("b", "cpu-00000001", "k2"), STATUS_DENIED, "is not known");
    refused(f, pool_token("c", "cpu", "cpu-00000001", 0), STATUS_NOT_FOUND, "expects no machine");
    APPLY(f, move(f, "cpu-00000001", MACHINE_REMOVING)); /* before its node has registered */
    assert_true(is_refused(&f->catalog, FIRST));
}

static void machine_tokens_and_other_tokens_have_separate_limits(void **state)
{
    struct fixture *f = have_pools(state, 1);
    char id[16], name[16];
    for (unsigned n = 0; n < MACHINE_TOKENS_MAX; n++) {
        (void)snprintf(id, sizeof id, "m%u", n);
        (void)snprintf(name, sizeof name, "cpu-%08u", n / MACHINE_TOKENS_EACH_MAX);
        if (n % MACHINE_TOKENS_EACH_MAX == 0) {
            APPLY(f, move(f, name, MACHINE_WANTED));
        }
        APPLY(f, pool_token(id, "cpu", name, 0));
    }
    refused(f, pool_token("x", "cpu", "cpu-00000000", 0), STATUS_LIMIT, "has 64 join tokens");
    refused(f, pool_token("x", "cpu", name, 0), STATUS_LIMIT, "have 10000 join tokens");
    APPLY(f, token_create("bob", "user", "bob", DAY_MS));
}

/* ---- Certificates ---- */

static void removals_store_nothing_and_their_certificates_are_refused(void **state)
{
    enum { JOINS = CATALOG_REVOKED_MAX + 500, STAY_EVERY = 1000 };
    struct fixture *f = have_pools(state, JOINS);
    struct revocations *following = revocations_new(); /* as an agent, by changes alone */
    for (unsigned n = 0; n < JOINS; n++) {
        char name[16];
        (void)snprintf(name, sizeof name, "asg-%u", n);
        have_node(f, name);
        if (n % STAY_EVERY != 1) {
            APPLY(f, named(COMMAND_NODE_REMOVE, name));
            assert_int_equal(revocations_add(following, f->catalog.revoked_change).code, STATUS_OK);
        }
    }
    assert_null(f->catalog.revoked);
    size_t count;
    struct revocations *whole = revocations_of(&f->catalog, &count);
    assert_int_equal(count, HASH_COUNT(f->catalog.nodes) + 1);
    for (int n = -1; n <= JOINS; n++) {
        const bool removed = n >= 0 && n < JOINS && n % STAY_EVERY != 1;
        assert_int_equal(refuses(whole, FIRST + (uint64_t)n), removed);
        assert_int_equal(refuses(following, FIRST + (uint64_t)n), removed);
    }
    APPLY(f, revoke("user/bob", "stolen"));
    revocations_free(following);
    revocations_free(whole);
}

static void a_pool_node_that_joins_again_loses_its_old_certificate(void **state)
{
    struct fixture *f = have_pools(state, 1);
    have_node(f, "asg-1");
    APPLY(f, token_create("again", "agent", "asg-1", DAY_MS));
    APPLY(f, keyed_join("again", "asg-1", "k2"));
    assert_string_equal(f->catalog.revoked_change, ""); /* two changes: the whole list is sent */
    assert_true(is_refused(&f->catalog, FIRST));
    assert_false(is_refused(&f->catalog, FIRST + 1));
    APPLY(f, named(COMMAND_NODE_REMOVE, "asg-1"));
    assert_true(is_refused(&f->catalog, FIRST + 1));
}

static void a_snapshot_keeps_uses_and_certificates(void **state)
{
    struct fixture *f = have_pools(state, 5);
    have_node(f, "asg-1");
    have_node(f, "asg-2");
    have_node(f, "asg-3");
    APPLY(f, named(COMMAND_NODE_REMOVE, "asg-2"));
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    assert_int_equal(catalog_export(&f->catalog, &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(&f->catalog));
    assert_int_equal(catalog_token_find(&copy, "t")->uses, 3);
    assert_true(is_refused(&copy, FIRST + 1) && !is_refused(&copy, FIRST + 2));
    s.pool_certificates[1].family = FIRST;
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_CORRUPT);
    arena_close(&a);
}

/* ---- What agents are told ---- */

static void world_must(struct world *w, struct command cmd)
{
    cmd.by = "user/alice";
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void connected_agents_get_the_change_and_new_agents_the_whole_list(void **state)
{
    struct world *w = *state;
    world_must(w, pool_put("asg", false, 0));
    world_must(w, pool_token("t", "asg", "", 2));
    forget_lines(w);
    world_must(w, revoke("web/w1", ""));
    expect(w, "a1 revocation web/w1\n");
    world_must(w, keyed_join("t", "asg-1", "k"));
    world_must(w, named(COMMAND_NODE_ADMIT, "asg-1"));
    expect(w, "");
    world_must(w, named(COMMAND_NODE_REMOVE, "asg-1"));
    expect(w, "a1 revocation 4200112233445566-4200112233445566\n");
    agent_open(w, 2);
    expect(w, "a2 lead term=5 -web/w1 -4200112233445566-4200112233445566\n");
}

static void a_single_revocation_replaces_the_entry_of_its_name(void **)
{
    struct revocations *r = revocations_new();
    assert_int_equal(revocations_add(r, "web/z").code, STATUS_OK);
    assert_int_equal(revocations_add(r, "agent/any").code, STATUS_OK);
    assert_true(refuses(r, FIRST));
    assert_int_equal(revocations_add(r, "agent/any#4200112233445566").code, STATUS_OK);
    assert_true(!refuses(r, FIRST) && refuses(r, FIRST + 1));
    revocations_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_reusable_token_admits_as_many_as_it_has_uses),
        TEST(a_reusable_token_admits_nobody_beyond_the_max),
        TEST(a_repeated_join_takes_no_second_use),
        TEST(a_reusable_token_takes_over_no_name_and_no_other_role),
        TEST(a_reusable_token_needs_a_pool_an_agent_and_uses),
        TEST(a_revoked_token_admits_nobody_and_leaves_the_table),
        TEST(a_token_does_not_outlive_its_pool),
        TEST(a_machine_token_is_only_for_an_ordered_machine),
        TEST(every_token_of_a_machine_is_valid_until_it_joins),
        TEST(machine_tokens_and_other_tokens_have_separate_limits),
        TEST(removals_store_nothing_and_their_certificates_are_refused),
        TEST(a_pool_node_that_joins_again_loses_its_old_certificate),
        TEST(a_snapshot_keeps_uses_and_certificates),
        cmocka_unit_test_setup_teardown(
            connected_agents_get_the_change_and_new_agents_the_whole_list, world_setup_led,
            world_teardown),
        cmocka_unit_test(a_single_revocation_replaces_the_entry_of_its_name),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
