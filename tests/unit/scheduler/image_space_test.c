/* The leader's judgment of the space for layers. olga owns the namespace a. A layer is known by a
 * number, which is its digest, and revision N of a function uses layer N. */
#include "tests/unit/scheduler/gate_world.h"

#include "common/store/image_map.h"
#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/image_space.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/model/nodes.h"

#include <stdcountof.h>

constexpr uint64_t GIB = UINT64_C(1) << 30;

static struct world *w;

static struct digest digest_n(unsigned n)
{
    return (struct digest){{(uint8_t)n}};
}

static const char *pin_n(unsigned n)
{
    static char pins[10][IMAGE_REF_BYTES];
    const struct digest d = digest_n(n);
    image_ref_format("packages.python", &d, pins[n]);
    return pins[n];
}

static const char *ref_n(unsigned n)
{
    static char ref[CATALOG_IMAGE_REF_BYTES];
    (void)snprintf(ref, sizeof ref, "a/%s", pin_n(n));
    return ref;
}

/* As the leader proposes it. */
static enum status_code layer_put(const char *space, unsigned n, uint64_t gib)
{
    static const uint8_t lists[IMAGE_CONTENT_LISTS_MAX * DIGEST_BYTES];
    const uint32_t chunks = (uint32_t)(gib * GIB / IMAGE_CHUNK_BYTES);
    const size_t lists_count = (chunks - 1) / IMAGE_CONTENT_LIST_CHUNKS + 1;
    struct image_spec spec = {.name = "packages.python",
                              .space = space,
                              .workdir = "",
                              .digest = digest_n(n),
                              .bytes = gib * GIB,
                              .content_chunks = chunks,
                              .content_lists = bytes_of(lists, lists_count * DIGEST_BYTES)};
    const struct command cmd = {
        .type = COMMAND_IMAGE_PUT,
        .by = "user/alice",
        .time_ms = w->now.unix_ms,
        .command_image_put = {.spec = &spec,
                              .default_quota_bytes = image_space_default_quota(w->core, space)}};
    return world_apply(w, &cmd).code;
}

static void deploy(const char *function, unsigned revision, unsigned layer)
{
    struct function_spec spec = w->spec;
    spec.name = function;
    spec.layers = &(struct pair){.key = "python", .value = pin_n(layer)};
    spec.layers_count = 1;
    ALICE_DOES(w, DEPLOY, deploy, .spec = &spec, .revision = world_revision(revision));
    world_run(w, 200);
}

/* Revisions 1 to 3 of a/g, with a layer of 10 GiB each. */
static void have_three_versions(const char *quota)
{
    ALICE_DOES(w, SETTING, setting, .key = "namespace.a.images", .value = quota);
    for (unsigned n = 1; n <= 3; n++) {
        assert_int_equal(layer_put("a", n, 10), STATUS_OK);
        deploy("a/g", n, n);
    }
}

/* The first scheduler leads. 0: no report. */
static void schedulers_hold(uint64_t first_gib, uint64_t second_gib, uint64_t third_gib)
{
    const uint64_t gib[] = {first_gib, second_gib, third_gib};
    struct member_health *h = core_member_health(w->core);
    h->count = countof(gib);
    for (size_t i = 0; i < h->count; i++) {
        h->members[i] = (struct member_view){.id = i + 1,
                                             .name = {{'s', (char)('1' + i)}},
                                             .self = i == 0,
                                             .voter = true,
                                             .storage.report.chunks_capacity_bytes = gib[i] * GIB};
    }
}

static bool space_ask(uint64_t peer, struct query q)
{
    q.what = "image_space";
    q.name = q.name != nullptr ? q.name : "a/g";
    return pass(w, peer, &(struct message){.type = MESSAGE_QUERY, .request = 7, .query = q});
}

/* The numbers of the layers to drop, in order, or the refusal. */
static const char *answer_to(struct query q)
{
    static char numbers[10];
    size_t count = 0;
    assert_true(space_ask(OLGA, q));
    assert_non_null(strstr(w->text, "records 7 OK"));
    if (strstr(w->records, "refusal=") != nullptr) {
        return w->records;
    }
    for (const char *at = w->records; (at = strstr(at, "@sha256:0")) != nullptr; at++) {
        numbers[count++] = at[strlen("@sha256:0")];
    }
    numbers[count] = '\0';
    return numbers;
}

static const char *before_download(uint64_t gib)
{
    return answer_to((struct query){.bytes = gib * GIB});
}

static const char *before_upload(uint64_t next_gib, uint64_t total_gib)
{
    return answer_to((struct query){.bytes = total_gib * GIB, .next_bytes = next_gib * GIB});
}

static void expect_part(const char *text, const char *part)
{
    if (strstr(text, part) == nullptr) {
        fail_msg("\"%s\" lacks \"%s\"", text, part);
    }
}

static const char *drop(uint64_t peer, const char *function, unsigned n)
{
    struct pair arg = {.key = "image", .value = ref_n(n)};
    (void)pass(w, peer,
               &(struct message){.type = MESSAGE_ADMIN,
                                 .request = 7,
                                 .admin = {"image.drop", function, &arg, 1}});
    return w->text;
}

static int setup_latest(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    world_tick(w, 10);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "b", .owner = "bob");
    agent_up(w, 1);
    w->alive[1] = true;
    uploads_store(w->core, 0, 1000 * GIB);
    return 0;
}

/* ---- A full quota ---- */

static void the_fewest_and_oldest_revisions_lose_their_layers(void **)
{
    have_three_versions("35Gi");
    assert_string_equal(before_upload(5, 5), "");
    assert_string_equal(before_upload(6, 6), "1");
    assert_string_equal(before_upload(15, 15), "1");
    assert_string_equal(before_upload(25, 25), "12");
    assert_string_equal(before_upload(6, 25), "1");
    assert_string_equal(before_download(25), "");
}

static void nothing_is_dropped_unless_the_whole_deploy_then_fits(void **)
{
    have_three_versions("35Gi");
    expect_part(before_upload(6, 26), "26Gi must be stored, but the quota of namespace a is 35Gi, "
                                      "of which 10Gi cannot be dropped");
    expect_part(before_download(26), "skep setting set namespace.a.images 62Gi");
    uploads_store(w->core, 30 * GIB, 34 * GIB);
    expect_part(before_upload(6, 25), "the schedulers would have 24Gi free");
    uploads_store(w->core, 30 * GIB, 1000 * GIB);
    schedulers_hold(1000, 20, 20);
    expect_part(before_upload(6, 25), "scheduler s2 can hold 20Gi");
}

static void a_layer_belongs_to_its_newest_user(void **)
{
    have_three_versions("30Gi");
    deploy("a/g", 4, 1);
    deploy("a/g", 5, 3);
    assert_string_equal(before_upload(20, 20), "21");
}

static void a_drop_names_the_other_revisions_that_lose_the_layer(void **)
{
    char id[DIGEST_STRING_BYTES], named[64];
    const struct digest first = world_revision(1);
    digest_format(&first, id);
    (void)snprintf(named, sizeof named, "%.12s of a/g", id);
    have_three_versions("30Gi");
    deploy("a/g", 4, 1);
    deploy("a/g", 5, 3);
    assert_null(strstr(drop(OLGA, "a/g", 2), " of a/g"));
    expect_part(drop(OLGA, "a/g", 1), named);
}

static void the_layers_of_an_idle_builder_count_once(void **)
{
    static const char builder[] = "a/skep.step-000000000000";
    ALICE_DOES(w, SETTING, setting, .key = "namespace.a.images", .value = "10Gi");
    assert_int_equal(layer_put("a", 1, 10), STATUS_OK);
    w->spec.builder = BUILDER_STEP;
    deploy(builder, 1, 1);
    assert_string_equal(answer_to((struct query){.name = builder, .bytes = GIB}), "");
}

static void layers_of_the_deploy_and_of_other_functions_stay(void **)
{
    const struct digest first = digest_n(1);
    have_three_versions("30Gi");
    assert_string_equal(answer_to((struct query){.bytes = GIB,
                                                 .next_bytes = GIB,
                                                 .kept = bytes_of(&first, sizeof first)}),
                        "2");
    deploy("a/other", 6, 1);
    deploy("a/other", 7, 3);
    assert_string_equal(before_upload(1, 1), "2");
    expect_part(drop(OLGA, "a/g", 1), "CONFLICT");
}

/* The node reports a ready instance of that revision of a/g, which runs a call if it is busy. */
static void instance_report(unsigned revision, bool busy)
{
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    i.instance.high = w->now.unix_ms << 16; /* It is younger than its namespace. */
    struct attempt_report a = {
        .invocation = invocation_n(w, 1), .attempt = 1, .instance = i.instance};
    i.function = "a/g";
    i.revision = world_revision(revision);
    i.inflight = busy;
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(
        w, 1,
        &(struct node_register){
            .instances = &i, .instances_count = 1, .attempts = &a, .attempts_count = busy});
    world_run(w, 100);
}

static void an_old_revision_that_runs_a_call_keeps_its_layers(void **)
{
    have_three_versions("30Gi");
    instance_report(1, true);
    assert_string_equal(before_upload(1, 1), "2");
    expect_part(drop(OLGA, "a/g", 1), "CONFLICT");
}

static void a_revision_that_still_serves_keeps_its_layers(void **)
{
    have_three_versions("40Gi");
    instance_report(3, false);
    assert_int_equal(layer_put("a", 4, 10), STATUS_OK);
    deploy("a/g", 4, 4);
    expect_part(before_upload(21, 21), "20Gi cannot be dropped");
    assert_string_equal(before_download(21), ""); /* The rollout may finish meanwhile. */
    expect_part(drop(OLGA, "a/g", 3), "CONFLICT");
    expect_part(drop(OLGA, "a/g", 4), "CONFLICT");
}

static void only_a_deployer_drops_and_a_rollback_then_says_why_it_fails(void **)
{
    have_three_versions("30Gi");
    assert_false(space_ask(NOBODY, (struct query){.bytes = GIB}));
    expect_part(drop(NOBODY, "a/g", 2), "DENIED");
    expect_part(drop(OLGA, "a/g", 2), "reply 7 OK");
    assert_null(images_find(&core_catalog(w->core)->images, ref_n(2)));
    user_admin(w, 8, "function.rollback", "a/g", nullptr, nullptr);
    expect_part(w->text, "dropped because the namespace's quota was full");
}

static void the_list_tells_old_from_current_uses(void **)
{
    have_three_versions("40Gi");
    assert_int_equal(layer_put("a", 4, 10), STATUS_OK);
    const char *const uses[] = {" use=old ", " use=old ", " use=current ", " use= "};
    for (unsigned n = 1; n <= countof(uses); n++) {
        assert_true(ask(w, OLGA, "image", ref_n(n)));
        expect_records(w, uses[n - 1]);
    }
}

static void a_malformed_question_is_invalid(void **)
{
    const struct query bad[] = {{.bytes = UINT64_MAX},
                                {.bytes = 1, .next_bytes = 2},
                                {.bytes = 1, .kept = bytes_of("short", 5)}};
    for (size_t i = 0; i < countof(bad); i++) {
        assert_true(space_ask(OLGA, bad[i]));
        expect_part(w->text, "INVALID");
    }
    (void)space_ask(OLGA, (struct query){.name = "", .space = "b", .bytes = 1});
    expect_part(w->text, "NOT_FOUND");
}

/* ---- Disks ---- */

static uint64_t quota_gib(const char *space)
{
    return image_space_use(w->core, space).bound / GIB;
}

static void the_default_quota_follows_the_smallest_scheduler(void **)
{
    assert_int_equal(quota_gib("a"), 64);
    schedulers_hold(900, 30, 900);
    assert_int_equal(quota_gib("a"), 64);
    schedulers_hold(900, 300, 0);
    assert_int_equal(quota_gib("a"), 200);
    assert_int_equal(layer_put("a", 1, 201), STATUS_LIMIT);
    assert_int_equal(layer_put("a", 1, 150), STATUS_OK);
    deploy("a/g", 1, 1);
    assert_int_equal(quota_gib("a"), 200);
    assert_int_equal(quota_gib("b"), 100);
    assert_true(ask(w, ALICE, "settings", "namespace.b.images"));
    expect_records(w, "100Gi");
    ALICE_DOES(w, SETTING, setting, .key = "namespaces.images", .value = "1Gi");
    assert_int_equal(quota_gib("b"), 1);
}

static void the_leader_and_a_quorum_must_be_large_enough(void **)
{
    schedulers_hold(40, 8, 40);
    assert_string_equal(before_download(30), "");
    expect_part(before_download(31), "scheduler s1 can hold 40Gi, three quarters of that");
    schedulers_hold(40, 8, 8);
    expect_part(before_download(9), "scheduler s2 can hold 8Gi in all");
    schedulers_hold(40, 8, 0);
    assert_string_equal(before_download(9), "");
    ALICE_DOES(w, SETTING, setting, .key = "namespaces.images", .value = "1Gi");
    expect_part(before_download(41),
                "neither the quota of namespace a (1Gi) nor the disks suffice");
}

static void some_node_must_be_large_enough(void **)
{
    w->core->nodes->disk.image_capacity_bytes = 20 * GIB;
    assert_string_equal(before_download(15), "");
    expect_part(before_download(21), "the largest node can hold 20Gi in all");
    assert_string_equal(answer_to((struct query){.name = "", .space = "a", .bytes = 21 * GIB}), "");
    agent_up(w, 2);
    assert_string_equal(before_download(21), "");
}

/* ---- Layers over 32 GiB ---- */

static void a_log_of_version_20_holds_no_layer_over_32_gib(void **)
{
    schedulers_hold(900, 900, 900);
    world_replay_as(w, VERSION_20);
    assert_int_equal(layer_put("a", 1, 33), STATUS_LIMIT);
    assert_int_equal(layer_put("a", 1, 32), STATUS_OK);
}

static void a_layer_may_exceed_32_gib(void **)
{
    schedulers_hold(900, 900, 900);
    assert_int_equal(layer_put("a", 1, 32), STATUS_OK);
    assert_int_equal(layer_put("a", 2, 33), STATUS_OK);
    assert_int_equal(layer_put("a", 3, 256), STATUS_OK);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup_latest, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_fewest_and_oldest_revisions_lose_their_layers),
        TEST(nothing_is_dropped_unless_the_whole_deploy_then_fits),
        TEST(a_layer_belongs_to_its_newest_user),
        TEST(a_drop_names_the_other_revisions_that_lose_the_layer),
        TEST(the_layers_of_an_idle_builder_count_once),
        TEST(layers_of_the_deploy_and_of_other_functions_stay),
        TEST(an_old_revision_that_runs_a_call_keeps_its_layers),
        TEST(a_revision_that_still_serves_keeps_its_layers),
        TEST(only_a_deployer_drops_and_a_rollback_then_says_why_it_fails),
        TEST(the_list_tells_old_from_current_uses),
        TEST(a_malformed_question_is_invalid),
        TEST(the_default_quota_follows_the_smallest_scheduler),
        TEST(the_leader_and_a_quorum_must_be_large_enough),
        TEST(some_node_must_be_large_enough),
        cmocka_unit_test_setup_teardown(a_log_of_version_20_holds_no_layer_over_32_gib,
                                        setup_latest, world_teardown),
        TEST(a_layer_may_exceed_32_gib),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
