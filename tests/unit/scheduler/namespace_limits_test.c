/* A namespace that exhausts a stored resource leaves capacity for the others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/manifest_limits.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/uploads.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { HOUR_MS = 3600 * 1000, STORE_CHUNKS = 40 };

static struct errmsg msg;
static const uint8_t zeros[4 << 20];

static const struct catalog *catalog(const struct world *w)
{
    return core_catalog(w->core);
}

static enum status_code apply(struct world *w, struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    msg.text[0] = '\0';
    return core_apply(w->core, w->now, ++w->index, &cmd, &msg).code;
}

static void version(struct world *w, uint32_t number)
{
    assert_int_equal(apply(w, (struct command){.type = COMMAND_CLUSTER_VERSION,
                                               .command_cluster_version = {.version = number}}),
                     STATUS_OK);
}

static void create(struct world *w, const char *name)
{
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                                  .command_namespace_put = {.name = name, .owner = "olga"}}),
        STATUS_OK);
}

static int setup_old(void **state)
{
    (void)world_setup(state);
    struct world *w = *state;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    version(w, NAMESPACE_LIMITS_VERSION - 1);
    create(w, "shop");
    create(w, "bank");
    return 0;
}

static int setup(void **state)
{
    (void)setup_old(state);
    version(*state, NAMESPACE_LIMITS_VERSION);
    return 0;
}

static void said(const char *text)
{
    if (strstr(msg.text, text) == NULL) {
        fail_msg("\"%s\" does not hold \"%s\"", msg.text, text);
    }
}

/* Good until the next call. */
static const char *name_of(const char *space, const char *separator, unsigned n)
{
    static char name[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(name, sizeof name, "%s%sn%u", space, separator, n);
    return name;
}

static struct digest digest_n(const char *space, unsigned n)
{
    struct digest d = {{(uint8_t)space[0]}};
    memcpy(d.v + 1, &n, sizeof n);
    return d;
}

/* ---- Item n of each resource ---- */

static enum status_code deploy(struct world *w, const char *name, struct digest revision,
                               struct bytes chunks)
{
    struct function_spec spec = w->spec;
    spec.name = name;
    spec.chunks = chunks;
    spec.package_bytes = chunks.size / DIGEST_BYTES * CHUNK_BYTES_MAX;
    return apply(w, (struct command){.type = COMMAND_DEPLOY,
                                     .command_deploy = {.spec = &spec, .revision = revision}});
}

static enum status_code add_function(struct world *w, const char *space, unsigned n)
{
    return deploy(w, name_of(space, "/", n), digest_n(space, n), bytes_of(zeros, DIGEST_BYTES));
}

static enum status_code add_large_function(struct world *w, const char *space, unsigned n)
{
    return deploy(w, name_of(space, "/", n), digest_n(space, n), bytes_of(zeros, 1 << 20));
}

static enum status_code secret_set(struct world *w, const char *name, size_t size)
{
    return apply(
        w, (struct command){.type = COMMAND_SECRET_PUT,
                            .command_secret_put = {.name = name, .value = bytes_of(zeros, size)}});
}

static enum status_code add_secret(struct world *w, const char *space, unsigned n)
{
    return secret_set(w, name_of(space, "/", n), 1);
}

static enum status_code add_large_secret(struct world *w, const char *space, unsigned n)
{
    return secret_set(w, name_of(space, "/", n), SECRET_BYTES_MAX);
}

static enum status_code add_api_token(struct world *w, const char *space, unsigned n)
{
    return apply(w, (struct command){.type = COMMAND_API_TOKEN_PUT,
                                     .command_api_token_put = {.name = name_of(space, "-", n),
                                                               .hash = digest_n(space, n),
                                                               .role = "invoker",
                                                               .scope = space,
                                                               .for_ms = HOUR_MS}});
}

static enum status_code add_binding(struct world *w, const char *space, unsigned n)
{
    return apply(w, (struct command){.type = COMMAND_BINDING_PUT,
                                     .command_binding_put = {.user = name_of(space, "-", n),
                                                             .role = "viewer",
                                                             .scope = space,
                                                             .for_ms = HOUR_MS,
                                                             .reason = ""}});
}

static enum status_code add_join_token(struct world *w, const char *space, unsigned n)
{
    char grant[32];
    (void)snprintf(grant, sizeof grant, "viewer@%s/f", space);
    return apply(w, (struct command){.type = COMMAND_TOKEN_CREATE,
                                     .command_token_create = {.id = name_of(space, "-", n),
                                                              .role = "user",
                                                              .name = "",
                                                              .expires_ms = w->now.unix_ms + 1000,
                                                              .grant = grant}});
}

static unsigned fill(struct world *w, const char *space,
                     enum status_code (*add)(struct world *, const char *, unsigned))
{
    unsigned n = 0;
    enum status_code code;
    while ((code = add(w, space, n)) == STATUS_OK) {
        n++;
    }
    assert_int_equal(code, STATUS_LIMIT);
    return n;
}

/* ---- Tests ---- */

static void one_full_namespace_stops_no_other(void **state)
{
    (void)state;
    static const struct {
        enum status_code (*add)(struct world *, const char *, unsigned);
        unsigned count;
        const char *text;
    } resources[] = {
        {add_function, 10000, "namespace shop would have 10001 functions, and its limit is 10000"},
        {add_large_function, 255, "bytes of function specifications, and its limit is 268435456"},
        {add_secret, 10000, "namespace shop would have 10001 secrets"},
        {add_large_secret, 2048, "bytes of secrets, and its limit is 67108864"},
        {add_api_token, 10000, "namespace shop would have 10001 API tokens"},
        {add_binding, 49998, "namespace shop would have 50000 bindings, and its limit is 49999"},
        {add_join_token, 1000, "namespace shop would have 1001 join tokens"},
    };
    for (size_t i = 0; i < sizeof resources / sizeof resources[0]; i++) {
        void *world;
        (void)setup(&world);
        struct world *w = world;
        assert_int_equal(fill(w, "shop", resources[i].add), resources[i].count);
        said(resources[i].text);
        for (unsigned n = 0; n < 3; n++) {
            assert_int_equal(resources[i].add(w, "bank", n), STATUS_OK);
        }
        create(w, "lab");
        user_query(w, 1, "alerts", "");
        expect_records(w, "kind=namespace_full object=shop");
        assert_null(strstr(w->records, "object=bank"));

        struct buffer snapshot = {0};
        const uint64_t digest = catalog_digest(catalog(w));
        world_snapshot(w, &snapshot);
        assert_int_equal(
            core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), &msg).code,
            STATUS_OK);
        buffer_close(&snapshot);
        assert_int_equal(catalog_digest(catalog(w)), digest);
        assert_int_equal(resources[i].add(w, "shop", 99999), STATUS_LIMIT);
        (void)world_teardown(&world);
    }
}

static void the_next_namespace_gets_half_and_expired_items_do_not_count(void **state)
{
    struct world *w = *state;
    assert_int_equal(fill(w, "shop", add_join_token), 1000);
    assert_int_equal(fill(w, "bank", add_join_token), 500);
    assert_int_equal(add_join_token(w, "default", 0), STATUS_OK);
    user_query(w, 1, "namespace_usage", "bank");
    expect_records(w, "resource=join_tokens used=500 limit=499\n");
    expect_records(w, "resource=bindings used=1 limit=49999\n");
    world_tick(w, 2000);
    assert_int_equal(add_join_token(w, "shop", 0), STATUS_OK);
    forget_lines(w);
    user_query(w, 2, "namespace_usage", "nobody");
    expect(w, "u1 records 2 NOT_FOUND rows=0 no namespace is named nobody; see skep namespace "
              "list\n");
}

static void secrets_rotate_and_are_deleted_at_the_bound(void **state)
{
    struct world *w = *state;
    assert_int_equal(secret_set(w, "shop/db", 17), STATUS_OK);
    assert_int_equal(secret_set(w, "bank/db", 17), STATUS_OK);
    assert_int_equal(fill(w, "shop", add_large_secret), 2047);
    assert_int_equal(add_large_secret(w, "bank", 0), STATUS_OK);
    assert_int_equal(add_large_secret(w, "bank", 1), STATUS_OK);
    assert_int_equal(secret_set(w, "shop/new", 1), STATUS_LIMIT);

    const uint64_t bytes = catalog(w)->secrets.bytes;
    assert_int_equal(add_large_secret(w, "shop", 0), STATUS_OK);
    assert_string_equal(msg.text, "2");
    assert_int_equal(catalog(w)->secrets.bytes, bytes);
    assert_int_equal(secret_set(w, "shop/db", 4000), STATUS_OK);
    assert_int_equal(secret_set(w, "bank/db", 4000), STATUS_OK);
    assert_int_equal(secrets_find(&catalog(w)->secrets, "shop/db")->count, 1);
    assert_int_equal(secrets_find(&catalog(w)->secrets, "bank/db")->count, 2);

    assert_int_equal(apply(w, (struct command){.type = COMMAND_SECRET_DELETE,
                                               .command_secret_delete = {.name = "shop/n0"}}),
                     STATUS_OK);
    assert_int_equal(secret_set(w, "shop/new", 1), STATUS_OK);
}

static void rotations_cannot_exhaust_the_secrets(void **state)
{
    struct world *w = *state;
    for (unsigned n = 0; n < 3000; n++) {
        assert_int_equal(add_secret(w, "shop", n), STATUS_OK);
    }
    assert_in_range(fill(w, "shop", add_large_secret), 2048, 2304);
    said("namespace shop would have");
    assert_int_equal(add_large_secret(w, "bank", 0), STATUS_OK);
}

static void a_full_history_is_redeployed_at_the_bound(void **state)
{
    struct world *w = *state;
    const struct bytes large = bytes_of(zeros, sizeof zeros);
    for (unsigned n = 0; n < CATALOG_REVISIONS_MAX; n++) {
        assert_int_equal(deploy(w, "shop/old", digest_n("old", n), large), STATUS_OK);
    }
    (void)fill(w, "shop", add_large_function);
    assert_int_equal(deploy(w, "shop/old", digest_n("old", 99), large), STATUS_OK);
}

static enum status_code set(struct world *w, const char *key, const char *value)
{
    return apply(w, (struct command){.type = COMMAND_SETTING,
                                     .command_setting = {.key = key, .value = value}});
}

static enum status_code add_setting(struct world *w, const char *prefix, unsigned n)
{
    char key[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(key, sizeof key, "%s.n%u.queued", prefix, n);
    return set(w, key, "1");
}

static void fixed_keys_and_limits_of_namespaces_always_fit(void **state)
{
    struct world *w = *state;
    assert_int_equal(fill(w, "tenant", add_setting), CATALOG_NAMED_SETTINGS_MAX);
    assert_int_equal(set(w, "namespace.nobody.queued", "1"), STATUS_LIMIT);
    assert_int_equal(set(w, "tenant.n0.queued", "2"), STATUS_OK);
    assert_int_equal(set(w, "work.hold", "now"), STATUS_OK);
    assert_int_equal(set(w, "tenant.default.running", "1"), STATUS_OK);
    for (unsigned n = 0; n < 300; n++) {
        create(w, name_of("", "", n));
        assert_int_equal(add_setting(w, "namespace", n), STATUS_OK);
    }
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct state s;
    struct catalog copy = {0};
    assert_int_equal(catalog_export(catalog(w), &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, &msg).code, STATUS_OK);
    assert_int_equal(HASH_COUNT(copy.settings), CATALOG_NAMED_SETTINGS_MAX + 302);
    catalog_close(&copy);
    arena_close(&a);
}

static void a_namespace_without_its_own_limit_has_the_default(void **state)
{
    struct world *w = *state;
    world_deploy(w, "shop/f", 1);
    world_deploy(w, "bank/f", 1);
    user_admin(w, 1, "setting.set", "namespaces.queued", "value", "7");
    user_admin(w, 2, "setting.set", "namespace.default.queued", "value", "3");
    user_admin(w, 3, "setting.set", "namespace.bank.queued", "value", "0");
    assert_int_equal(jobs_namespace_find(&catalog(w)->jobs, "shop/f")->queued_max, 7);
    assert_int_equal(jobs_namespace_find(&catalog(w)->jobs, "bank/f")->queued_max, 0);
}

static void an_older_cluster_applies_commands_as_before(void **state)
{
    struct world *w = *state;
    assert_int_equal(fill(w, "shop", add_large_secret), 2048);
    assert_int_equal(add_secret(w, "bank", 0), STATUS_LIMIT);
    assert_int_equal(add_large_secret(w, "shop", 0), STATUS_LIMIT);
    assert_int_equal(fill(w, "shop", add_join_token), 1000);
    assert_int_equal(add_join_token(w, "bank", 0), STATUS_LIMIT);
    assert_int_equal(set(w, "namespace.bank.queued", "1"), STATUS_OK);
    assert_int_equal(apply(w, (struct command){.type = COMMAND_NAMESPACE_END,
                                               .command_namespace_end = {.name = "bank"}}),
                     STATUS_OK);
    assert_int_equal(fill(w, "tenant", add_setting), CATALOG_SETTINGS_MAX - 1);
}

static void another_namespace_still_gets_metrics_by_function(void **state)
{
    struct world *w = *state;
    for (unsigned n = 0; n <= USAGE_NAMED_MAX + 1; n++) {
        const char *space = n <= USAGE_NAMED_MAX ? "shop" : "bank";
        assert_int_equal(add_function(w, space, n), STATUS_OK);
        struct function_state *f = function_state_find(w->core, name_of(space, "/", n));
        usage_started(w->core, w->now, f);
        assert_true((f->usage->named != NULL) == (n != USAGE_NAMED_MAX));
    }
}

static void changes_in_flight_leave_capacity(void **state)
{
    struct world *w = *state;
    w->hold = true;
    for (unsigned n = 0; n < CORE_PENDING_MAX; n++) {
        user_admin(w, 1, "secret.delete", "shop/db", NULL, NULL);
    }
    assert_int_equal(w->pending_count, CORE_PENDING_MAX / 4 * 3);
    user_admin(w, 2, "secret.delete", "bank/db", NULL, NULL);
    assert_int_equal(w->pending_count, CORE_PENDING_MAX / 4 * 3 + 1);
}

/* ---- Code ---- */

static uint64_t stored_chunks;

static enum status_code upload(struct world *w, const char *space, unsigned n)
{
    const struct chunk_put put = {.data = bytes_of(zeros, CHUNK_BYTES_MAX),
                                  .function = space == NULL ? "" : name_of(space, "/", n)};
    uploads_store(w->core, stored_chunks * CHUNK_BYTES_MAX, STORE_CHUNKS * CHUNK_BYTES_MAX);
    const enum status_code code = uploads_admit(w->core, w->now, 1, &put, &msg).code;
    stored_chunks += code == STATUS_OK;
    world_commit(w);
    return code;
}

static void uploads_without_a_deploy_leave_capacity_and_are_collected(void **state)
{
    struct world *w = *state;
    stored_chunks = 0;
    assert_int_equal(fill(w, "shop", upload), 30);
    said("namespace shop would have 8126464 bytes of code and recent uploads, and its limit is "
         "7864320");
    user_query(w, 1, "alerts", "");
    expect_records(w, "kind=namespace_full object=shop");
    assert_int_equal(fill(w, "bank", upload), 7);
    assert_int_equal(upload(w, NULL, 0), STATUS_OK); /* An image. */
    assert_int_equal(catalog(w)->images.collect_before_ms, w->now.unix_ms - UPLOADS_GRACE_MS);

    world_tick(w, 2 * UPLOADS_GRACE_MS);
    assert_int_equal(upload(w, "shop", 0), STATUS_OK);
    assert_int_equal(catalog(w)->images.collect_before_ms, w->now.unix_ms - UPLOADS_GRACE_MS);
}

static void deployed_code_counts_once_under_a_new_leader(void **state)
{
    struct world *w = *state;
    struct digest chunks[28];
    for (unsigned n = 0; n < 28; n++) {
        chunks[n] = digest_n("shop", n);
    }
    assert_int_equal(deploy(w, "shop/a", chunks[0], bytes_of(chunks, sizeof chunks)), STATUS_OK);
    assert_int_equal(deploy(w, "shop/b", chunks[1], bytes_of(chunks, sizeof chunks)), STATUS_OK);
    stored_chunks = 28;
    assert_int_equal(fill(w, "shop", upload), 2);
    user_query(w, 1, "namespace_usage", "shop");
    expect_records(w, "resource=code_bytes used=7340032 ");
}

static void an_upload_cannot_be_charged_to_another_namespace(void **state)
{
    struct world *w = *state;
    const struct identity who = {.role = ROLE_USER, .name = {"token.shop-n0"}};
    const struct digest hash = digest_n("shop", 0);
    assert_int_equal(add_api_token(w, "shop", 0), STATUS_OK);
    user_close(w, 1);
    core_token_open(w->core, 1, &who, &hash);
    stored_chunks = 0;
    assert_int_equal(fill(w, "bank", upload), 30);
    said("namespace shop");
    assert_int_equal(upload(w, NULL, 0), STATUS_LIMIT);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_full_namespace_stops_no_other),
        TEST(the_next_namespace_gets_half_and_expired_items_do_not_count),
        TEST(secrets_rotate_and_are_deleted_at_the_bound),
        TEST(rotations_cannot_exhaust_the_secrets),
        TEST(a_full_history_is_redeployed_at_the_bound),
        TEST(fixed_keys_and_limits_of_namespaces_always_fit),
        TEST(a_namespace_without_its_own_limit_has_the_default),
        cmocka_unit_test_setup_teardown(an_older_cluster_applies_commands_as_before, setup_old,
                                        world_teardown),
        TEST(another_namespace_still_gets_metrics_by_function),
        TEST(changes_in_flight_leave_capacity),
        TEST(uploads_without_a_deploy_leave_capacity_and_are_collected),
        TEST(deployed_code_counts_once_under_a_new_leader),
        TEST(an_upload_cannot_be_charged_to_another_namespace),
    };
    return cmocka_run_group_tests_name("limits of namespaces", tests, NULL, NULL);
}
