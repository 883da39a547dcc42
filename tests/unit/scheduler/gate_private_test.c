/* The gate at private namespaces, and the uses of bindings that it notes. */
#include "tests/unit/scheduler/gate_world.h"

#include "scheduler/state/access_private.h"

#include <stdcountof.h>

static void hidden_becomes_private(struct world *w)
{
    ALICE_DOES(w, NAMESPACE_SET, namespace_set, .name = "hidden", .is_private = "yes",
               .gvisor = "");
}

/* The invocations are alice's own, so the root here is another user. */
static void a_root_gets_no_data_of_a_private_namespace_by_any_request(void **state)
{
    struct world *w = *state;
    char ids[2][ID_STRING_BYTES];
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, ids[0]);
    id_format(instance_n(w, 1), INSTANCE_PREFIX, ids[1]);
    const char *const names[] = {"hidden/f", ids[0], ids[1], "", "hidden", "n1"};
    grant(w, "nobody", "root", "cluster");
    hidden_becomes_private(w);
    for (size_t n = 0; n < countof(questions) * countof(names); n++) {
        (void)ask(w, NOBODY, questions[n % countof(questions)], names[n / countof(questions)]);
        if (strstr(w->records, "hidden-error") != nullptr ||
            strstr(w->records, "hidden-key") != nullptr) {
            fail_msg("%s: %s", questions[n % countof(questions)], w->records);
        }
    }
    for (size_t n = 0; n < REQUESTS; n++) {
        struct any r;
        const struct access_row *row = any_fill(&r, n, "hidden/f", "hidden/f");
        const bool by_id = row->object == OBJECT_OWN || row->object == OBJECT_INVOCATION ||
                           row->object == OBJECT_REDRIVE;
        (void)any_fill(&r, n, by_id ? ids[0] : "hidden/f", "hidden/f");
        if (row->rights != 0 && (row->rights & ~RIGHTS_PRIVATE) == 0 &&
            row->object != OBJECT_SOMEWHERE && pass(w, NOBODY, &r.m)) {
            fail_msg("%s: %s", row->name, w->text);
        }
    }
    assert_true(ask(w, NOBODY, "function", "hidden/f"));
    expect_records(w, "handler=(private)");
    assert_true(read_log(w, NOBODY, "a/f", (struct id128){}));
}

static bool read_input(struct world *w, uint64_t peer, unsigned invocation)
{
    return pass(w, peer,
                &(struct message){
                    .type = MESSAGE_OUTCOME_QUERY,
                    .request = 7,
                    .outcome_query = {.invocation = invocation_n(w, invocation), .input = true}});
}

/* v3 is alice's own, and waits behind v2. */
static void an_input_is_read_by_who_may_read_the_outcome(void **state)
{
    struct world *w = *state;
    user_spawn(w, ALICE, 3,
               &(struct spawn){.function = "hidden/f", .payload = bytes_of("hidden-input", 12)});
    grant(w, "nobody", "root", "cluster");
    assert_true(read_input(w, NOBODY, 3));
    assert_non_null(strstr(w->text, "hidden-input"));
    hidden_becomes_private(w);
    (void)read_input(w, NOBODY, 3);
    assert_non_null(strstr(w->text, "outcome 7 DENIED"));
    (void)read_input(w, OLGA, 3);
    assert_non_null(strstr(w->text, "outcome 7 NOT_FOUND no such durable invocation"));
    grant(w, "olga", "developer", "hidden");
    assert_false(read_input(w, OLGA, 3));

    grant(w, "olga", "payload-reader", "hidden");
    w->hold = true;
    assert_false(read_input(w, OLGA, 3));
    expect(w, ""); /* The audit record is not committed yet. */
    world_commit(w);
    assert_non_null(strstr(w->text, "hidden-input"));
}

static void deploy_with_env(struct world *w, unsigned revision, const char *mode)
{
    struct pair env[] = {{.key = "FIRST", .value = "same"}, {.key = "MODE", .value = mode}};
    w->spec.env = env;
    w->spec.env_count = countof(env);
    world_deploy(w, "hidden/f", revision);
    w->spec.env_count = 0;
}

static bool compare(struct world *w, uint64_t peer, const char *from, const char *to)
{
    return pass(
        w, peer,
        &(struct message){
            .type = MESSAGE_QUERY,
            .request = 7,
            .query = {.what = "function_diff", .name = "hidden/f", .after = from, .object = to}});
}

static void settings_and_their_differences_have_no_sensitive_value(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = 5000;
    deploy_with_env(w, 3, "sensitive-1");
    w->spec.timeout_ms = 7000;
    deploy_with_env(w, 4, "sensitive-2");
    assert_true(ask(w, ALICE, "function_manifest", "hidden/f"));
    expect_records(w, "key=timeout value=7s sensitive=false\n");
    expect_records(w, "key=env.MODE value= sensitive=true\n");
    assert_true(compare(w, ALICE, "03", ""));
    assert_string_equal(w->records, "key=timeout change=changed from=5s to=7s sensitive=false\n"
                                    "key=env.MODE change=changed from= to= sensitive=true\n");
    assert_true(compare(w, ALICE, "03", "02"));
    expect_records(w, "key=env.FIRST change=removed from= to= sensitive=true\n");
    assert_true(compare(w, ALICE, "ff", ""));
    assert_non_null(strstr(w->text, "NOT_FOUND rows=0 function hidden/f has no such revision"));

    hidden_becomes_private(w);
    assert_true(ask(w, ALICE, "function_manifest", "hidden/f"));
    expect_records(w, "key=timeout value=7s sensitive=false\n");
    expect_records(w, "key=handler value= sensitive=true\n");
    expect_records(w, "key=env value= sensitive=true\n");
    assert_null(strstr(w->records, "MODE"));
    assert_true(compare(w, ALICE, "03", ""));
    assert_non_null(strstr(w->text, "DENIED rows=0 only members"));
    grant(w, "olga", "viewer", "hidden");
    assert_true(compare(w, OLGA, "03", ""));
    expect_records(w, "key=env.MODE");
}

static void the_images_of_a_private_namespace_are_its_members_alone(void **state)
{
    struct world *w = *state;
    static const uint8_t list[DIGEST_BYTES] = {1};
    struct image_spec spec = {.name = "base",
                              .space = "hidden",
                              .digest = {{1}},
                              .bytes = 4096,
                              .lists = bytes_of(list, sizeof list),
                              .workdir = ""};
    const struct message put = {
        .type = MESSAGE_IMAGE_PUT, .request = 7, .image_put = {.spec = &spec, .function = ""}};
    hidden_becomes_private(w);
    ALICE_DOES(w, IMAGE_PUT, image_put, .spec = &spec);
    assert_false(pass(w, ALICE, &put));
    assert_true(ask(w, ALICE, "images", ""));
    expect(w, "u1 records 7 OK rows=0\n");
    assert_true(ask(w, ALICE, "image", "hidden/base"));
    assert_non_null(strstr(w->text, "NOT_FOUND"));
    grant(w, "olga", "developer", "hidden");
    assert_true(pass(w, OLGA, &put));
    assert_true(ask(w, OLGA, "image", "hidden/base"));
    expect_records(w, "namespace=hidden");
}

static void no_instance_id_leads_around_a_private_namespace(void **state)
{
    struct world *w = *state;
    const struct id128 forgotten = id_make(w->now.unix_ms, 2, 3);
    ALICE_DOES(w, ROLE_PUT, role_put, .name = "logs", .may = &(struct text){"log.read"},
               .may_count = 1);
    grant(w, "nobody", "logs", "cluster");
    assert_true(read_log(w, NOBODY, "", forgotten));
    hidden_becomes_private(w);
    assert_false(read_log(w, NOBODY, "", forgotten));
    assert_false(read_log(w, NOBODY, "hidden/f", forgotten));
    assert_false(read_log(w, NOBODY, "a/f", instance_n(w, 1)));
    assert_int_equal(core_may_follow(w->core, w->now, NOBODY, "hidden/f", nullptr).code,
                     STATUS_DENIED);
}

static void an_outsider_deploys_no_caller_of_a_private_function(void **state)
{
    struct world *w = *state;
    struct text callees[] = {{"a/f"}, {"hidden/f"}};
    struct function_spec spec = {.name = "g", .calls = callees, .calls_count = countof(callees)};
    const struct message deploy = {.type = MESSAGE_DEPLOY, .request = 7, .deploy.spec = &spec};
    hidden_becomes_private(w);
    assert_false(pass(w, NOBODY, &deploy));
}

static void the_narrowest_binding_has_its_use_noted_once_a_day(void **state)
{
    struct world *w = *state;
    const struct catalog *c = core_catalog(w->core);
    grant(w, "nobody", "viewer", "cluster");
    const struct access_binding *wide = access_binding_find(&c->access, c->index);
    grant(w, "nobody", "log-reader", "a");
    const struct access_binding *narrow = access_binding_find(&c->access, c->index);
    assert_true(ask(w, NOBODY, "function", "a/f"));
    world_run(w, 2100);
    const uint64_t used_ms = narrow->used_ms;
    assert_int_not_equal(used_ms, 0);
    assert_true(ask(w, NOBODY, "function", "a/f"));
    world_run(w, 2100);
    assert_int_equal(narrow->used_ms, used_ms);
    assert_int_equal(wide->used_ms, 0);
}

static void permissions_has_a_row_for_each_scope_that_differs(void **state)
{
    struct world *w = *state;
    hidden_becomes_private(w);
    assert_true(ask(w, ALICE, "permissions", ""));
    expect(w, "u1 records 7 OK rows=2\n");
    assert_null(strstr(strstr(w->records, "scope=hidden"), "log.read"));
    grant(w, "nobody", "viewer", "a");
    grant(w, "nobody", "log-reader", "a/f");
    assert_true(ask(w, NOBODY, "permissions", ""));
    expect(w, "u3 records 7 OK rows=3\n");
    expect_records(w, "scope=a/f may=function.read,log.read");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup, a_root_gets_no_data_of_a_private_namespace_by_any_request),
        WITH(setup_report, a_root_gets_no_data_of_a_private_namespace_by_any_request),
        WITH(setup, permissions_has_a_row_for_each_scope_that_differs),
        WITH(setup, no_instance_id_leads_around_a_private_namespace),
        WITH(setup, an_input_is_read_by_who_may_read_the_outcome),
        WITH(setup, settings_and_their_differences_have_no_sensitive_value),
        WITH(setup, the_images_of_a_private_namespace_are_its_members_alone),
        WITH(setup_report, an_outsider_deploys_no_caller_of_a_private_function),
        WITH(setup, the_narrowest_binding_has_its_use_noted_once_a_day),
    };
    return cmocka_run_group_tests_name("gate_private", tests, nullptr, nullptr);
}
