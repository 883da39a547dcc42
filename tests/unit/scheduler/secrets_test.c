/* Secrets in the replicated state. */
#include "scheduler/state/catalog_restore.h"
#include "tests/unit/scheduler/catalog_kit.h"

#include "common/function/manifest_limits.h"

#include <stdio.h>

static uint8_t large[SECRET_BYTES_MAX + 1];

static struct command put_bytes(const char *name, struct bytes value)
{
    return (struct command){.type = COMMAND_SECRET_PUT,
                            .by = "user/alice",
                            .command_secret_put = {.name = name, .value = value}};
}

static struct command put(const char *name, const char *value)
{
    return put_bytes(name, bytes_of(value, strlen(value)));
}

static struct command drop(const char *name)
{
    return (struct command){.type = COMMAND_SECRET_DELETE, .command_secret_delete = {.name = name}};
}

/* Of a function with one secret, or none for NULL; good until the next call. */
static struct command deploy(struct fixture *f, const char *function, const char *secret,
                             uint32_t version, const char *env)
{
    static struct secret_use use;
    use = (struct secret_use){.name = secret, .version = version, .env = env};
    f->spec = (struct function_spec){
        .name = function, .secrets = &use, .secrets_count = secret != nullptr};
    return (struct command){
        .type = COMMAND_DEPLOY,
        .command_deploy = {.spec = &f->spec, .revision = {{(uint8_t)f->index}}}};
}

static void expect_secret(const struct catalog *c, const char *function, const char *text)
{
    struct secret_value values[MANIFEST_SECRETS_MAX];
    const struct function_spec *spec = &catalog_current(catalog_function_find(c, function))->spec;
    assert_int_equal(secrets_resolve(&c->secrets, spec, values, nullptr).code, STATUS_OK);
    assert_true(bytes_equal(values[0].value, bytes_of(text, strlen(text))));
}

static void a_function_has_the_newest_version_or_its_own(void **state)
{
    struct fixture *f = *state;
    APPLY(f, put("db", "one"));
    assert_string_equal(f->msg.text, "1");
    APPLY(f, deploy(f, "new", "db", 0, ""));
    APPLY(f, deploy(f, "old", "db", 1, ""));
    APPLY(f, put("db", "two"));
    assert_string_equal(f->msg.text, "2");
    expect_secret(&f->catalog, "new", "two");
    expect_secret(&f->catalog, "old", "one");
}

static void bad_names_and_values_are_refused(void **state)
{
    struct fixture *f = *state;
    refused(f, put("DB", "a"), STATUS_INVALID, "secret name");
    refused(f, put("default/db", "a"), STATUS_INVALID, "secret name");
    refused(f, put("db", ""), STATUS_INVALID, "is empty");
    refused(f, put_bytes("db", bytes_of(large, sizeof large)), STATUS_LIMIT, "at most 32768");
    APPLY(f, put_bytes("db", bytes_of(large, SECRET_BYTES_MAX)));
}

static void a_deploy_needs_its_secrets(void **state)
{
    struct fixture *f = *state;
    refused(f, deploy(f, "f", "db", 0, ""), STATUS_NOT_FOUND, "skep secret set db --file");
    APPLY(f, put("db", "one"));
    refused(f, deploy(f, "f", "db", 2, ""), STATUS_NOT_FOUND, "secret db has no version 2");
}

static void a_function_has_those_of_its_namespace_alone(void **state)
{
    struct fixture *f = *state;
    const struct command end = {
        .type = COMMAND_NAMESPACE_END, .by = "user/alice", .command_namespace_end = {.name = "a"}};
    refused(f, put("a/db", "of a"), STATUS_NOT_FOUND, "no namespace is named a");
    APPLY(f, ((struct command){.type = COMMAND_NAMESPACE_PUT,
                               .by = "user/alice",
                               .command_namespace_put = {.name = "a", .owner = ""}}));
    APPLY(f, put("db", "of default"));
    refused(f, deploy(f, "a/f", "db", 0, ""), STATUS_NOT_FOUND, "there is no secret a/db");
    APPLY(f, put("a/db", "of a"));
    refused(f, deploy(f, "f", "a/db", 0, ""), STATUS_NOT_FOUND, "there is no secret");
    refused(f, end, STATUS_CONFLICT, "namespace a has secrets: delete a/db first");
    APPLY(f, deploy(f, "a/f", "db", 0, ""));
    expect_secret(&f->catalog, "a/f", "of a");
    APPLY(f, drop("db"));
}

static void what_is_used_is_not_deleted(void **state)
{
    struct fixture *f = *state;
    refused(f, drop("db"), STATUS_NOT_FOUND, "no secret is named db");
    APPLY(f, put("db", "one"));
    APPLY(f, deploy(f, "f", "db", 0, ""));
    const struct command back = {
        .type = COMMAND_FUNCTION_ROLLBACK,
        .command_function_rollback = {
            .name = "f", .revision = catalog_function_find(&f->catalog, "f")->current}};
    refused(f, drop("db"), STATUS_CONFLICT, "function f uses secret db");
    APPLY(f, deploy(f, "f", nullptr, 0, ""));
    APPLY(f, drop("db"));
    assert_int_equal(f->catalog.secrets.bytes, 0);
    refused(f, back, STATUS_NOT_FOUND, "there is no secret db");
}

static void a_variable_holds_no_nul_and_not_too_much(void **state)
{
    struct fixture *f = *state;
    static char text[SECRET_VARIABLE_BYTES_MAX + 1];
    memset(text, 'x', sizeof text);
    APPLY(f, put_bytes("db", bytes_of("a\0b", 3)));
    refused(f, deploy(f, "f", "db", 0, "URL"), STATUS_INVALID, "cannot be an environment variable");
    APPLY(f, put_bytes("db", bytes_of(text, sizeof text - 1)));
    APPLY(f, deploy(f, "f", "db", 0, "URL"));
    refused(f, put_bytes("db", bytes_of(text, sizeof text)), STATUS_INVALID, "function f uses");
    refused(f, put_bytes("db", bytes_of("a\0b", 3)), STATUS_INVALID, "function f uses");
}

static void the_oldest_version_goes_that_nothing_pins(void **state)
{
    struct fixture *f = *state;
    APPLY(f, put("db", "one"));
    APPLY(f, deploy(f, "f", "db", 1, ""));
    for (int i = 0; i < CATALOG_SECRET_VERSIONS_MAX; i++) {
        APPLY(f, put("db", "more"));
    }
    const struct secret *s = secrets_find(&f->catalog.secrets, "db");
    assert_null(secret_version_find(s, 2));
    expect_secret(&f->catalog, "f", "one");
    for (uint32_t version = 3; version <= CATALOG_SECRET_VERSIONS_MAX + 1; version++) {
        char name[16];
        (void)snprintf(name, sizeof name, "f%u", version);
        APPLY(f, deploy(f, name, "db", version, ""));
    }
    refused(f, put("db", "more"), STATUS_LIMIT, "use all 10 versions");
}

/* Returns the name of the first that is not taken. */
static const char *fill(struct fixture *f, unsigned count, size_t size)
{
    static char name[16];
    for (unsigned i = 0; i <= count; i++) {
        (void)snprintf(name, sizeof name, "s%u", i);
        if (i < count) {
            APPLY(f, put_bytes(name, bytes_of(large, size)));
        }
    }
    return name;
}

static void there_are_so_many_secrets(void **state)
{
    struct fixture *f = *state;
    refused(f, put(fill(f, CATALOG_SECRETS_MAX, 1), "a"), STATUS_LIMIT, "10000 secrets");
    APPLY(f, put("s0", "a"));
}

static void all_values_have_so_many_bytes(void **state)
{
    struct fixture *f = *state;
    const char *name = fill(f, CATALOG_SECRET_BYTES_MAX / SECRET_BYTES_MAX, SECRET_BYTES_MAX);
    refused(f, put(name, "a"), STATUS_LIMIT, "64 MiB");
}

static void a_snapshot_and_a_backup_bring_them(void **state)
{
    struct fixture *f = *state;
    struct arena a = {};
    struct state s;
    struct catalog copy = {.index = 0}, restored = {.index = 1};
    APPLY(f, put("db", "one"));
    assert_false(catalog_is_empty(&f->catalog));
    APPLY(f, put("db", "two"));
    APPLY(f, deploy(f, "f", "db", 0, ""));
    assert_int_equal(catalog_export(&f->catalog, &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(&f->catalog));
    expect_secret(&copy, "f", "two");
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    expect_secret(&restored, "f", "two");
    assert_int_equal(secret_version_find(secrets_find(&restored.secrets, "db"), 0)->index, 1);
    s.secrets[0].versions[1].version = 1;
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_CORRUPT);
    catalog_close(&restored);
    arena_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_function_has_the_newest_version_or_its_own),
        TEST(bad_names_and_values_are_refused),
        TEST(a_deploy_needs_its_secrets),
        TEST(a_function_has_those_of_its_namespace_alone),
        TEST(what_is_used_is_not_deleted),
        TEST(a_variable_holds_no_nul_and_not_too_much),
        TEST(the_oldest_version_goes_that_nothing_pins),
        TEST(there_are_so_many_secrets),
        TEST(all_values_have_so_many_bytes),
        TEST(a_snapshot_and_a_backup_bring_them),
    };
    return cmocka_run_group_tests_name("secrets", tests, nullptr, nullptr);
}
