/* The alerts about shared volumes, and who learns the name of the largest volume. */
#include "tests/unit/scheduler/rights_kit.h"

#include "proto/volumes.h"

#include <inttypes.h>

constexpr uint64_t MIB = UINT64_C(1) << 20;

static void report(struct world *w, struct directory_report d)
{
    d.name = d.name != nullptr ? d.name : SHARED_DIRECTORY;
    d.problem = "";
    struct volume_inventory v = {.why = "", .directories = &d, .directories_count = 1};
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_HEARTBEAT,
                                   .heartbeat = {.volumes = &v, .volumes_count = 1}});
}

/* A larger `age` stands for an earlier namespace of that name. */
static void report_full(struct world *w, const char *space, uint64_t age)
{
    char largest[128];
    (void)snprintf(largest, sizeof largest, "%s.%" PRIu64 "/weights", space,
                   access_namespace_find(access_of(w), space)->time_ms - age);
    report(w, (struct directory_report){.bound_bytes = 100 * MIB,
                                        .used_bytes = 99 * MIB,
                                        .shortage = SHORTAGE_BOUND,
                                        .largest = largest,
                                        .largest_amount = 90 * MIB});
}

static bool alerts_have(struct world *w, uint64_t peer, bool redacted, const char *text)
{
    const struct message m = {.type = MESSAGE_QUERY,
                              .request = ++next_request,
                              .query = {.what = "alerts", .name = "", .redacted = redacted}};
    assert_true(pass(w, peer, &m));
    return strstr(w->records, text) != nullptr;
}

static void the_alert_names_the_largest_volume_but_not_in_a_support_bundle(void **state)
{
    struct world *w = *state;
    report_full(w, "a", 0);
    assert_true(alerts_have(w, ALICE, false,
                            "use 99 MiB of their 100 MiB: delete files, or raise the setting "
                            "volumes.size; the largest volume has 90 MiB, in the namespace a: "
                            "a/weights command=skep volume list --in a "));
    assert_true(alerts_have(w, ALICE, true, "in the namespace a command="));
    report(w, (struct directory_report){.bound_bytes = 100 * MIB});
    assert_false(alerts_have(w, ALICE, false, "volumes_"));
}

static void only_members_learn_the_volume_of_a_private_namespace(void **state)
{
    struct world *w = *state;
    grant(w, "vera", "operator", "cluster");
    report_full(w, "vault", 0);
    assert_true(alerts_have(w, ALICE, false, "in the namespace vault command="));
    assert_true(alerts_have(w, VERA, false, "vault/weights"));
}

static void a_deleted_namespace_is_named_by_its_directory(void **state)
{
    struct world *w = *state;
    report_full(w, "a", 1);
    assert_true(alerts_have(w, ALICE, false,
                            "in the deleted namespace a (on the node, in the directory a."));
    assert_false(alerts_have(w, ALICE, false, "weights"));
}

static void a_directory_that_can_fill_the_disk_has_an_alert(void **state)
{
    struct world *w = *state;
    report(w, (struct directory_report){.unbounded = true});
    assert_true(alerts_have(w, ALICE, false, "volumes_unbounded/n1"));
    report(w, (struct directory_report){.name = "results", .unbounded = true});
    assert_true(alerts_have(w, ALICE, false, "the writable directory results can fill"));
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup_rights, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_alert_names_the_largest_volume_but_not_in_a_support_bundle),
        TEST(only_members_learn_the_volume_of_a_private_namespace),
        TEST(a_deleted_namespace_is_named_by_its_directory),
        TEST(a_directory_that_can_fill_the_disk_has_an_alert),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
