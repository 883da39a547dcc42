/* Applications as users list, read and delete them. olga owns the namespace a. */
#include "tests/unit/scheduler/gate_world.h"

#include "common/store/digest.h"
#include "proto/stored_versions.h"
#include "proto/volume_command.h"
#include "scheduler/core/cluster/deploy_leases.h"
#include "scheduler/core/model/applications.h"

#include <stdcountof.h>

enum { HOUR_MS = 3600 * 1000, DORA = 5 };

static struct world *w;
static unsigned revision;

static void deploy(const char *name, const char *application, const char *lease)
{
    struct function_spec spec = w->spec;
    spec.name = name;
    spec.application = application;
    const struct command cmd = {
        .type = COMMAND_DEPLOY,
        .by = "user/olga",
        .time_ms = w->now.unix_ms,
        .command_deploy = {.spec = &spec, .revision = world_revision(++revision), .lease = lease}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void spawn(const char *function)
{
    ALICE_DOES(w, SPAWN, spawn, .invocation = {1, w->index}, .function = function, .tenant = "olga",
               .key = "", .schedule = "", .priority = SPAWN_PRIORITY_DEFAULT, .ttl_ms = HOUR_MS,
               .deadline_at_ms = w->now.unix_ms + HOUR_MS);
}

static void delete_as(uint64_t peer, const char *name)
{
    (void)pass(w, peer,
               &(struct message){.type = MESSAGE_ADMIN,
                                 .request = 7,
                                 .admin = {.action = "application.delete", .name = name}});
}

static bool may_read_logs(uint64_t peer, const char *name)
{
    return pass(w, peer,
                &(struct message){.type = MESSAGE_LOGS,
                                  .request = 7,
                                  .logs = {.selector = name, .application = true}});
}

static void said(const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", w->text, text);
    }
}

static const struct catalog_function *find(const char *function)
{
    return catalog_function_find(core_catalog(w->core), function);
}

static int setup_shop(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    revision = 0;
    world_tick(w, 10);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    person_open(w, DORA, "dora");
    deploy("a/page", "shop", "");
    deploy("a/cart", "shop", "");
    deploy("a/lone", "", "");
    deploy("a/shop-cart-r00beef", "shop-r00beef", "shop-r00beef");
    deploy("cart", "shop", "");
    return 0;
}

static void functions_are_grouped_by_namespace_key_and_lease(void **)
{
    assert_true(ask(w, ALICE, "applications", ""));
    said("rows=4");
    expect_records(w, "name=a/shop kind=deployed health=idle functions=2 ");
    expect_records(w, "name=shop kind=deployed health=idle functions=1 ");
    expect_records(w, "name=a/lone kind=function ");
    expect_records(w, "name=a/shop-r00beef kind=run health=idle functions=1 web_functions=0 "
                      "instances=0 queued=0 owner=olga ");
    assert_true(ask(w, OLGA, "applications", ""));
    said("rows=3");
    assert_true(ask(w, OLGA, "application", "shop"));
    said("NOT_FOUND rows=0 no application is named shop");
    assert_true(ask(w, OLGA, "application", "a/cart"));
    said("NOT_FOUND");
    deploy("a/cart", "shop", "");
    assert_true(ask(w, OLGA, "application_revisions", "a/shop"));
    said("rows=3");
}

static void outsiders_of_a_private_namespace_see_no_application_name(void **)
{
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "p", .owner = "olga");
    ALICE_DOES(w, NAMESPACE_SET, namespace_set, .name = "p", .is_private = "yes", .gvisor = "");
    deploy("p/f", "merger", "");
    assert_true(ask(w, ALICE, "applications", ""));
    expect_records(w, "name=p/f kind=function ");
    assert_null(strstr(w->records, "merger"));
    assert_true(ask(w, ALICE, "application", "p/merger"));
    said("NOT_FOUND");
    assert_false(may_read_logs(ALICE, "p/merger"));
    assert_true(ask(w, OLGA, "application", "p/merger"));
    said("rows=1");
}

static void a_deletion_takes_all_functions_or_none(void **)
{
    deploy("a/shop", "", "");
    spawn("a/page");
    delete_as(OLGA, "a/shop");
    said("CONFLICT nothing is deleted: 1 durable invocation of a/page has not finished");
    assert_non_null(find("a/cart"));

    deploy("a/page", "other", "");
    deploy("a/mail", "shop", "");
    delete_as(OLGA, "a/shop");
    said("OK 2 functions");
    assert_true(find("a/cart") == nullptr && find("a/mail") == nullptr);
    assert_true(find("a/shop") != nullptr && find("cart") != nullptr && find("a/page") != nullptr);
}

static void a_spawn_ahead_of_the_deletion_in_the_log_keeps_all_functions(void **)
{
    deploy("a/mail", "shop", "");
    w->hold = true;
    delete_as(OLGA, "a/shop");
    spawn("a/mail");
    w->hold = false;
    world_commit(w);
    said("CONFLICT nothing is deleted: 1 durable invocation of a/mail has not finished");
    assert_true(find("a/cart") != nullptr && find("a/mail") != nullptr &&
                find("a/page") != nullptr);
}

static void one_command_deletes_all_functions_with_a_record_for_each(void **)
{
    deploy("a/mail", "shop", "");
    assert_true(call(w, OLGA, 8, "a/page"));
    const uint64_t index = w->index, records = core_catalog(w->core)->audit.number;
    delete_as(OLGA, "a/shop");
    said("OK 3 functions");
    said("the function was deleted");
    assert_int_equal(w->index, index + 1);
    assert_int_equal(core_catalog(w->core)->audit.number, records + 3);
    assert_true(find("a/cart") == nullptr && find("a/mail") == nullptr &&
                find("a/page") == nullptr);
    world_run(w, 1200);
}

static void a_cluster_of_the_previous_version_deletes_an_application(void **)
{
    world_replay_as(w, VERSION_21);
    delete_as(OLGA, "a/shop");
    said("OK 2 functions");
    assert_true(find("a/cart") == nullptr && find("a/page") == nullptr);
}

static void secret_put(const char *name)
{
    ALICE_DOES(w, SECRET_PUT, secret_put, .name = name, .value = bytes_of("x", 1));
}

static bool has_secret(const char *name)
{
    return secrets_find(&core_catalog(w->core)->secrets, name) != nullptr;
}

static void deploy_with_secret(const char *name, const char *application, const char *secret)
{
    struct secret_use use = {.name = secret, .env = ""};
    w->spec.secrets = &use;
    w->spec.secrets_count = 1;
    deploy(name, application, "");
    w->spec.secrets = nullptr;
    w->spec.secrets_count = 0;
}

static void a_deletion_takes_only_the_unused_secrets_that_the_application_stored(void **)
{
    const char *const kept[] = {"a/db", "a/shop-secret-key", "a/shop-x-secret-00000a",
                                "shop-secret-00000a", "a/shop-secret-00000b"};
    for (size_t k = 0; k < countof(kept); k++) {
        secret_put(kept[k]);
    }
    secret_put("a/shop-secret-00000a");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000a");
    deploy_with_secret("a/page", "shop", "db");
    deploy_with_secret("a/lone", "", "shop-secret-00000b");
    delete_as(OLGA, "a/shop");
    said("OK 2 functions and 1 secret");
    assert_false(has_secret("a/shop-secret-00000a"));
    for (size_t k = 0; k < countof(kept); k++) {
        assert_true(has_secret(kept[k]));
    }
}

static void roles_at_its_functions_delete_no_secret_of_an_application(void **)
{
    secret_put("a/shop-secret-00000a");
    grant(w, "dora", "developer", "a/shop");
    grant(w, "dora", "developer", "a/cart");
    grant(w, "dora", "developer", "a/page");
    delete_as(DORA, "a/shop");
    said("OK 2 functions");
    assert_true(has_secret("a/shop-secret-00000a"));
}

/* As the deploy of a Python App stores it. */
static void own_secret_put(const char *name, const char *value)
{
    ALICE_DOES(w, SECRET_PUT, secret_put, .name = name, .value = bytes_of(value, strlen(value)),
               .lease = "shop-deploy");
}

static void leases_pass(void)
{
    for (unsigned ms = 0; ms < DEPLOY_LEASE_MS + 2000; ms += 1000) {
        world_tick(w, 1000);
        world_commit(w);
        forget_lines(w);
    }
}

static void an_own_secret_goes_with_the_last_stored_revision_that_names_it(void **)
{
    own_secret_put("a/shop-secret-00000000000a", "old");
    own_secret_put("a/shop-secret-00000000000b", "of a failed build");
    deploy_with_secret("a/lone", "", "shop-secret-00000000000a");
    for (unsigned k = 1; k < CATALOG_REVISIONS_MAX; k++) {
        deploy("a/lone", "", "");
    }
    leases_pass();
    assert_true(has_secret("a/shop-secret-00000000000a"));
    assert_false(has_secret("a/shop-secret-00000000000b"));
    deploy("a/lone", "", "");
    leases_pass();
    assert_false(has_secret("a/shop-secret-00000000000a"));
}

static void a_deletion_takes_the_own_secrets_of_all_revisions(void **)
{
    own_secret_put("a/shop-secret-00000000000a", "old");
    own_secret_put("a/shop-secret-00000000000b", "new");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000000000a");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000000000b");
    delete_as(OLGA, "a/shop");
    said("OK 2 functions and 2 secrets");
}

static bool secret_find(uint64_t peer, const char *application, const char *value)
{
    const struct bytes bytes = bytes_of(value, strlen(value));
    struct digest digest;
    char text[DIGEST_STRING_BYTES];
    assert_int_equal(digest_of(&bytes, 1, &digest).code, STATUS_OK);
    digest_format(&digest, text);
    (void)pass(w, peer,
               &(struct message){.type = MESSAGE_ADMIN,
                                 .request = 7,
                                 .admin = {.action = "secret.find",
                                           .name = application,
                                           .args = &(struct pair){.key = "sha256", .value = text},
                                           .args_count = 1}});
    return strstr(w->text, "OK shop-secret-") != nullptr;
}

static void a_value_finds_only_an_own_secret_of_that_application(void **)
{
    own_secret_put("a/shop-secret-00000000000a", "old");
    own_secret_put("a/shop-secret-00000000000b", "new");
    own_secret_put("a/shop-secret-00000000000c", "new");
    own_secret_put("a/shop-secret-00000000000d", "of a deploy in progress");
    secret_put("a/shop-secret-00000e");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000000000a");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000000000b");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000000000c");
    deploy_with_secret("a/page", "shop", "shop-secret-00000e");
    assert_true(secret_find(OLGA, "a/shop", "old"));
    said("OK shop-secret-00000000000a");
    assert_true(secret_find(OLGA, "a/shop", "new"));
    said("OK shop-secret-00000000000c");
    assert_false(secret_find(OLGA, "a/shop", "of a deploy in progress"));
    assert_false(secret_find(OLGA, "a/shop", "x"));
    assert_false(secret_find(OLGA, "a/lone", "old"));
}

static void only_who_could_read_a_value_may_confirm_it(void **)
{
    own_secret_put("a/shop-secret-00000000000a", "old");
    deploy_with_secret("a/cart", "shop", "shop-secret-00000000000a");
    ALICE_DOES(w, ROLE_PUT, role_put, .name = "rotator", .may = &(struct text){"secret.write"},
               .may_count = 1);
    grant(w, "dora", "rotator", "a");
    grant(w, "nobody", "viewer", "a");
    assert_false(secret_find(DORA, "a/shop", "old"));
    assert_false(secret_find(NOBODY, "a/shop", "old"));
    said("DENIED");
}

static void a_refusal_of_logs_reveals_no_application_and_no_function(void **)
{
    grant(w, "dora", "developer", "default");
    deploy("a/hidden", "solo", "");
    assert_false(may_read_logs(DORA, "a/none"));
    said("DENIED");
    char of_none[sizeof w->text];
    memcpy(of_none, w->text, sizeof of_none);
    assert_false(may_read_logs(DORA, "a/solo"));
    assert_string_equal(w->text, of_none);
    assert_false(may_read_logs(DORA, "a/shop"));
    assert_string_equal(w->text, of_none);
}

static void a_run_is_deleted_with_its_work(void **)
{
    spawn("a/shop-cart-r00beef");
    delete_as(OLGA, "a/shop-r00beef");
    said("OK 1 function");
    world_run(w, 1200);
    assert_null(find("a/shop-cart-r00beef"));
    assert_int_equal(jobs_count(&core_catalog(w->core)->jobs), 0);
}

static void a_role_at_the_name_of_an_application_gives_none_of_its_functions(void **)
{
    grant(w, "dora", "developer", "a/shop");
    grant(w, "dora", "developer", "a/cart");
    grant(w, "dora", "developer", "a/lone");
    delete_as(DORA, "a/shop");
    said("DENIED");
    assert_non_null(find("a/cart"));
    assert_false(may_read_logs(DORA, "a/shop"));
    assert_true(may_read_logs(OLGA, "a/shop"));

    assert_true(may_read_logs(DORA, "a/lone"));
    delete_as(DORA, "a/lone");
    assert_null(find("a/lone"));
}

static void a_name_alone_makes_no_function_internal(void **)
{
    deploy("a/skep-files-x", "", "");
    deploy("a/skep-vol-1", "", "skep-vol-1");
    w->spec.env = &(struct pair){.key = VOLUME_COMMAND, .value = "ls"};
    w->spec.env_count = 1;
    deploy("a/skep-vol-2", "", "");
    deploy("a/tool", "", "tool");
    deploy("a/skep-vol-3", "", "skep-vol-3");
    deploy("a/skep-files-y", "", "skep-files-y");
    const char *const of_users[] = {"a/skep-files-x", "a/skep-vol-1", "a/skep-vol-2", "a/tool"};
    for (size_t k = 0; k < countof(of_users); k++) {
        assert_false(function_is_internal(find(of_users[k])));
    }
    assert_true(function_is_internal(find("a/skep-vol-3")));
    assert_true(function_is_internal(find("a/skep-files-y")));
    assert_string_equal(function_lasting_name(find("a/skep-vol-3")).text, "a/skep.volume");
}

static void only_a_temporary_function_loses_its_suffix(void **)
{
    static const struct {
        const char *name, *lease, *lasting;
    } cases[] = {
        {"a/x-f-r012abc", "x-r012abc", "a/x-f"},
        {"a/x-sandbox-0123456789ab", "x-sandbox-0123456789ab", "a/x-sandbox"},
        {"a/y-r012abc", "", "a/y-r012abc"},
        {"a/z-r012abc", "trial", "a/z-r012abc"},
        {"a/x-f-dev-olga", "x-dev-olga", "a/x-f-dev-olga"},
        {"a/x-record", "x-record", "a/x-record"},
    };
    for (size_t k = 0; k < countof(cases); k++) {
        deploy(cases[k].name, "", cases[k].lease);
        assert_string_equal(function_lasting_name(find(cases[k].name)).text, cases[k].lasting);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_shop, functions_are_grouped_by_namespace_key_and_lease),
        WITH(setup_shop, outsiders_of_a_private_namespace_see_no_application_name),
        WITH(setup_shop, a_deletion_takes_all_functions_or_none),
        WITH(setup_shop, a_spawn_ahead_of_the_deletion_in_the_log_keeps_all_functions),
        WITH(setup_shop, one_command_deletes_all_functions_with_a_record_for_each),
        WITH(setup_shop, a_cluster_of_the_previous_version_deletes_an_application),
        WITH(setup_shop, a_deletion_takes_only_the_unused_secrets_that_the_application_stored),
        WITH(setup_shop, roles_at_its_functions_delete_no_secret_of_an_application),
        WITH(setup_shop, an_own_secret_goes_with_the_last_stored_revision_that_names_it),
        WITH(setup_shop, a_deletion_takes_the_own_secrets_of_all_revisions),
        WITH(setup_shop, a_value_finds_only_an_own_secret_of_that_application),
        WITH(setup_shop, only_who_could_read_a_value_may_confirm_it),
        WITH(setup_shop, a_refusal_of_logs_reveals_no_application_and_no_function),
        WITH(setup_shop, a_run_is_deleted_with_its_work),
        WITH(setup_shop, a_role_at_the_name_of_an_application_gives_none_of_its_functions),
        WITH(setup_shop, a_name_alone_makes_no_function_internal),
        WITH(setup_shop, only_a_temporary_function_loses_its_suffix),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
