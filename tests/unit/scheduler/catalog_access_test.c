#include "proto/stored_versions.h"
#include "scheduler/state/revoked_list.h"
#include "tests/unit/scheduler/catalog_kit.h"

#include <stdcountof.h>
#include <stdio.h>

/* ---- Tokens ---- */

static void a_token_is_used_once(void **state)
{
    struct fixture *f = *state;
    APPLY(f, token_create("t1", "agent", "", f->time_ms + 1));
    refused(f, token_create("t1", "agent", "", f->time_ms + 1), STATUS_EXISTS, "token t1 exists");
    APPLY(f, token_use("t1", "agent", "n1"));
    assert_string_equal(catalog_token_find(&f->catalog, "t1")->used_by, "n1");
    refused(f, token_use("t1", "agent", "n1"), STATUS_DENIED, "join token t1 was used by n1");
}

static void a_token_is_for_its_role_and_name(void **state)
{
    struct fixture *f = *state;
    APPLY(f, token_create("t1", "agent", "n1", f->time_ms + 1));
    refused(f, token_use("t1", "scheduler", "n1"), STATUS_DENIED,
            "join token t1 is for role agent");
    refused(f, token_use("t1", "agent", "n2"), STATUS_DENIED, "join token t1 is for name n1");
    refused(f, token_use("t9", "agent", "n1"), STATUS_DENIED,
            "join token t9 is not known or has expired");
    APPLY(f, token_use("t1", "agent", "n1"));
}

static void a_token_expires_after_its_time(void **state)
{
    struct fixture *f = *state;
    APPLY(f, token_create("t1", "agent", "", 2000));
    APPLY(f, token_create("t2", "agent", "", 2000));
    f->time_ms = 2000;
    APPLY(f, token_use("t1", "agent", "n1"));
    f->time_ms = 2001;
    refused(f, token_use("t2", "agent", "n1"), STATUS_DENIED, "is not known or has expired");
    f->time_ms = 1000; /* The clock of another proposer is behind: time does not go back. */
    refused(f, token_use("t2", "agent", "n1"), STATUS_DENIED, "is not known or has expired");
    assert_int_equal(f->catalog.time_ms, 2001);
}

static void tokens_over_the_limit_are_refused_until_some_expire(void **state)
{
    struct fixture *f = *state;
    char id[16];
    for (unsigned n = 0; n < CATALOG_TOKENS_MAX; n++) {
        (void)snprintf(id, sizeof id, "t%u", n);
        APPLY(f, token_create(id, "agent", "", 2000));
    }
    refused(f, token_create("more", "agent", "", 9000), STATUS_LIMIT,
            "1000 join tokens are outstanding");
    f->time_ms = 2001;
    APPLY(f, token_create("more", "agent", "", 9000));
    assert_int_equal(HASH_COUNT(f->catalog.tokens), 1);
}

static void token_texts_over_their_limits_are_refused(void **state)
{
    struct fixture *f = *state;
    char text[CATALOG_TEXT_BYTES_MAX + 1];
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    refused(f, token_create(text, "agent", "", 9000), STATUS_LIMIT,
            "token id: 256 bytes, at most 255");
    refused(f, token_create("t", text, "", 9000), STATUS_LIMIT, "token role");
    refused(f, token_create("t", "agent", text, 9000), STATUS_LIMIT, "token name");
    APPLY(f, token_create("t", "agent", "", 9000));
    refused(f, token_use("t", "agent", text), STATUS_LIMIT, "joiner's name");
    text[CATALOG_TEXT_BYTES_MAX - 1] = '\0';
    APPLY(f, token_create(text, "agent", "", 9000));
}

/* ---- Revocations ---- */

static void have_version(struct fixture *f, uint32_t version)
{
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version.version = version};
    APPLY(f, c);
}

/* Compares all revocations, as agents and links get them. */
static void expect_revoked(const struct fixture *f, const char *expected)
{
    struct arena a = {};
    char text[1024] = "";
    size_t used = 0, count;
    const char **texts = revoked_list(&f->catalog, &a, &count);
    for (size_t i = 0; i < count; i++) {
        used +=
            (size_t)snprintf(text + used, sizeof text - used, "%s%s", i == 0 ? "" : " ", texts[i]);
    }
    arena_close(&a);
    assert_string_equal(text, expected);
}

static void revocations_are_found_by_role_and_name(void **state)
{
    struct fixture *f = *state;
    assert_null(catalog_revoked_find(&f->catalog, "agent", "n1"));
    APPLY(f, revoke("0badcafe", "stolen"));
    APPLY(f, revoke("agent/n1", "gone"));
    assert_string_equal(catalog_revoked_find(&f->catalog, "agent", "n1")->reason, "gone");
    assert_null(catalog_revoked_find(&f->catalog, "user", "n1"));
    assert_null(catalog_revoked_find(&f->catalog, "agent", "n11"));
    expect_revoked(f, "0badcafe agent/n1");
}

static void revoking_twice_keeps_the_first_reason(void **state)
{
    struct fixture *f = *state;
    APPLY(f, revoke("agent/n1", "first"));
    uint64_t changed = f->catalog.revoked_index;
    APPLY(f, revoke("agent/n1", "second"));
    assert_int_equal(HASH_COUNT(f->catalog.revoked), 1);
    assert_string_equal(f->catalog.revoked->reason, "first");
    assert_int_equal(f->catalog.revoked_index, changed);
}

static void a_removed_node_leaves_its_name_and_no_certificate(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_5);
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, named(COMMAND_NODE_REMOVE, "n1"));
    expect_revoked(f, "agent/n1");
    assert_int_equal(f->catalog.revoked_index, f->index);
    APPLY(f, token_create("t", "agent", "", 9000));
    APPLY(f, join("t", "agent", "n1", FAMILY_A));
    expect_revoked(f, "agent/n1#" FAMILY_A);
    assert_string_equal(f->catalog.revoked->reason, "node removed");
    assert_int_equal(f->catalog.revoked_index, f->index);
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, named(COMMAND_NODE_REMOVE, "n1"));
    expect_revoked(f, "agent/n1");
}

static void a_removal_revokes_nothing_in_version_1(void **state)
{
    struct fixture *f = *state;
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, named(COMMAND_NODE_REMOVE, "n1"));
    expect_revoked(f, "");
}

static void joining_anew_revokes_what_the_name_had(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_5);
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    const char *const ids[] = {"a", "b", "c", "d", "e"};
    for (size_t i = 0; i < countof(ids); i++) {
        APPLY(f, token_create(ids[i], i < 3 ? "agent" : "user", "", 9000));
    }
    APPLY(f, join("a", "agent", "n2", FAMILY_A)); /* a newcomer */
    expect_revoked(f, "");
    APPLY(f, join("b", "agent", "n1", FAMILY_A));
    expect_revoked(f, "agent/n1#" FAMILY_A);
    APPLY(f, join("c", "agent", "n1", FAMILY_B));
    expect_revoked(f, "agent/n1#" FAMILY_B);
    /* A person may have several machines, until he is revoked. */
    APPLY(f, join("d", "user", "ann", FAMILY_A));
    expect_revoked(f, "agent/n1#" FAMILY_B);
    APPLY(f, revoke("user/ann", "left"));
    APPLY(f, join("e", "user", "ann", FAMILY_B));
    expect_revoked(f, "agent/n1#" FAMILY_B " user/ann#" FAMILY_B);
    assert_string_equal(catalog_revoked_find(&f->catalog, "user", "ann")->reason, "left");
    APPLY(f, revoke("user/ann", "again"));
    expect_revoked(f, "agent/n1#" FAMILY_B " user/ann");
    assert_string_equal(catalog_revoked_find(&f->catalog, "user", "ann")->reason, "again");
}

static void a_person_gets_another_family_once_one_of_it_is_revoked(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_5);
    APPLY(f, token_create("a", "user", "", 9000));
    APPLY(f, token_create("b", "user", "", 9000));
    assert_string_equal(catalog_family_of(&f->catalog, "ann"), "");
    APPLY(f, revoke("user/ann", "left"));
    assert_string_equal(catalog_family_of(&f->catalog, "ann"), "");
    APPLY(f, join("a", "user", "ann", FAMILY_A));
    APPLY(f, revoke("4c001122334455660000000000000001", "another one's"));
    assert_string_equal(catalog_family_of(&f->catalog, "ann"), FAMILY_A);
    APPLY(f, revoke(FAMILY_A "0000000000000001", "stolen"));
    assert_string_equal(catalog_family_of(&f->catalog, "ann"), "");
    APPLY(f, join("b", "user", "ann", FAMILY_B));
    assert_string_equal(catalog_revoked_find(&f->catalog, "user", "ann")->kept, FAMILY_B);
}

static void a_schedulers_name_is_the_last_joiners(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_5);
    const char *const ids[] = {"a", "b", "c"};
    for (size_t i = 0; i < countof(ids); i++) {
        APPLY(f, token_create(ids[i], "scheduler", "", 9000));
    }
    APPLY(f, scheduler_put("s3", "127.0.0.1:3"));
    APPLY(f, join("a", "scheduler", "s3", FAMILY_A)); /* A member: it still runs by the old one. */
    expect_revoked(f, "");
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s3"));
    expect_revoked(f, "");
    APPLY(f, join("b", "scheduler", "s3", FAMILY_B));
    expect_revoked(f, "scheduler/s3#" FAMILY_B);
    APPLY(f, scheduler_put("s3", "127.0.0.1:4"));
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s3"));
    expect_revoked(f, "");
    assert_int_equal(f->catalog.revoked_index, f->index);
    /* What people have revoked stays so. */
    APPLY(f, scheduler_put("s3", "127.0.0.1:4"));
    APPLY(f, revoke("scheduler/s3", "stolen"));
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s3"));
    expect_revoked(f, "scheduler/s3");
    APPLY(f, join("c", "scheduler", "s3", FAMILY_A));
    expect_revoked(f, "scheduler/s3#" FAMILY_A);
    APPLY(f, scheduler_put("s3", "127.0.0.1:4"));
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s3"));
    expect_revoked(f, "scheduler/s3#" FAMILY_A);
}

static void a_removal_ends_the_token_that_the_scheduler_joined_by(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_5);
    APPLY(f, token_create("a", "scheduler", "", 9000));
    APPLY(f, token_create("b", "scheduler", "", 9000));
    APPLY(f, join("a", "scheduler", "s3", FAMILY_A));
    APPLY(f, join("b", "scheduler", "s4", FAMILY_B));
    APPLY(f, scheduler_put("s3", "127.0.0.1:3"));
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s3"));
    assert_string_equal(catalog_token_find(&f->catalog, "a")->ended, "");
    have_version(f, VERSION_10);
    APPLY(f, scheduler_put("s3", "127.0.0.1:3"));
    APPLY(f, named(COMMAND_SCHEDULER_REMOVE, "s3"));
    assert_string_equal(catalog_token_find(&f->catalog, "a")->ended, "its scheduler was removed");
    assert_string_equal(catalog_token_find(&f->catalog, "b")->ended, "");
}

static void revoke_many(struct fixture *f, unsigned count)
{
    char what[16];
    for (unsigned n = 0; n < count; n++) {
        (void)snprintf(what, sizeof what, "%x", n);
        APPLY(f, revoke(what, ""));
    }
}

static void revocations_over_the_limit_are_refused(void **state)
{
    struct fixture *f = *state;
    revoke_many(f, CATALOG_REVOKED_MAX);
    refused(f, revoke("more", ""), STATUS_LIMIT, "needs cluster version 5");
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    have_version(f, VERSION_5);
    refused(f, revoke("more", ""), STATUS_LIMIT, "10000 revocations are stored");
    refused(f, named(COMMAND_NODE_REMOVE, "n1"), STATUS_LIMIT, "try again in 192 hours");
    APPLY(f, token_create("t", "agent", "", UINT64_MAX));
    refused(f, join("t", "agent", "n1", FAMILY_A), STATUS_LIMIT, "10000 revocations are stored");
    APPLY(f, revoke("5", "")); /* known */
    char text[CATALOG_TEXT_BYTES_MAX + 1];
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    catalog_close(&f->catalog);
    f->index = 0;
    refused(f, revoke(text, ""), STATUS_LIMIT, "what to revoke");
    refused(f, revoke("a", text), STATUS_LIMIT, "reason");
}

static void the_oldest_revocation_makes_room_when_no_certificate_needs_it(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_5);
    revoke_many(f, CATALOG_REVOKED_MAX);
    f->time_ms += 1;
    APPLY(f, revoke("0", "again")); /* as young as new */
    f->time_ms += CATALOG_REVOKED_MS_MIN - 2;
    refused(f, revoke("more", ""), STATUS_LIMIT, "try again in 1 hours");
    f->time_ms += 1;
    APPLY(f, revoke("more", ""));
    assert_int_equal(HASH_COUNT(f->catalog.revoked), CATALOG_REVOKED_MAX);
    const char *const there[] = {"0", "2", "more"};
    struct catalog_revoked *r;
    for (size_t i = 0; i < countof(there); i++) {
        HASH_FIND_STR(f->catalog.revoked, there[i], r);
        assert_non_null(r);
    }
    HASH_FIND_STR(f->catalog.revoked, "1", r);
    assert_null(r);
}

static void the_revocation_of_a_removed_node_stays_for_46_days(void **state)
{
    struct fixture *f = *state;
    have_version(f, VERSION_20);
    APPLY(f, named(COMMAND_NODE_ADMIT, "n1"));
    APPLY(f, named(COMMAND_NODE_REMOVE, "n1"));
    revoke_many(f, CATALOG_REVOKED_MAX - 1);
    f->time_ms += CATALOG_REVOKED_USER_MS_MIN - 1;
    refused(f, revoke("more", ""), STATUS_LIMIT, "try again in 1 hours");
    assert_non_null(catalog_revoked_find(&f->catalog, "agent", "n1"));
    f->time_ms += 1;
    APPLY(f, revoke("more", ""));
    assert_null(catalog_revoked_find(&f->catalog, "agent", "n1"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_token_is_used_once),
        TEST(the_revocation_of_a_removed_node_stays_for_46_days),
        TEST(a_removal_ends_the_token_that_the_scheduler_joined_by),
        TEST(a_token_is_for_its_role_and_name),
        TEST(a_token_expires_after_its_time),
        TEST(tokens_over_the_limit_are_refused_until_some_expire),
        TEST(token_texts_over_their_limits_are_refused),
        TEST(revocations_are_found_by_role_and_name),
        TEST(revoking_twice_keeps_the_first_reason),
        TEST(a_removed_node_leaves_its_name_and_no_certificate),
        TEST(a_removal_revokes_nothing_in_version_1),
        TEST(joining_anew_revokes_what_the_name_had),
        TEST(a_person_gets_another_family_once_one_of_it_is_revoked),
        TEST(a_schedulers_name_is_the_last_joiners),
        TEST(revocations_over_the_limit_are_refused),
        TEST(the_oldest_revocation_makes_room_when_no_certificate_needs_it),
    };
    return cmocka_run_group_tests_name("catalog_access", tests, nullptr, nullptr);
}
