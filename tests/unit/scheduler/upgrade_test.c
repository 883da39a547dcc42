/* When the cluster's version rises, and what is refused before it does. The world's scheduler is
 * s1; s2 and s3 are what the test says of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "proto/stored_versions.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { OLD = VERSION_21, NEW = VERSION_22, MEMBERS = 3, HOUR_MS = 3600 * 1000 };

static const struct core_member me = {"s1", "0.4", NEW, true};
static const struct core_member old2 = {"s2", "0.3", OLD, true}, new2 = {"s2", "0.4", NEW, true},
                                away2 = {"s2", "0.4", NEW, false};
static const struct core_member old3 = {"s3", "0.3", OLD, true}, new3 = {"s3", "0.4", NEW, true},
                                unheard3 = {"s3", "", 0, false};

/* As the edge does, and what is proposed is committed. */
static void members_are(struct world *w, struct core_member second, struct core_member third)
{
    const struct core_member members[MEMBERS] = {me, second, third};
    core_members(w->core, w->now, members, MEMBERS);
    if (!w->hold) {
        world_commit(w);
    }
}

static void later(struct world *w, uint64_t ms)
{
    w->now.mono_us += ms * 1000;
    w->now.unix_ms += ms;
}

static void version_is(const struct world *w, uint32_t version)
{
    assert_int_equal(core_cluster_version(w->core), version);
}

static void why_is(const struct world *w, const char *why)
{
    struct core_upgrade u;
    core_upgrade(w->core, w->now, &u);
    assert_string_equal(u.why, why);
}

/* ---- A new cluster ---- */

static void a_new_cluster_has_the_version_before_anything_else(void **state)
{
    struct world *w = *state;
    const struct core_member alone[] = {me};
    world_lead(w, WORLD_TERM);
    core_members(w->core, w->now, alone, 1);
    world_commit(w);
    version_is(w, NEW);
    assert_int_equal(core_catalog(w->core)->index, 2); /* after the migration */
}

static bool is_bootstrapping(const struct world *w)
{
    struct core_upgrade u;
    core_upgrade(w->core, w->now, &u);
    return u.bootstrapping;
}

static void a_new_cluster_waits_for_its_last_founder(void **state)
{
    struct world *w = *state;
    core_founded(w->core);
    world_lead(w, WORLD_TERM);
    members_are(w, new2, unheard3);
    version_is(w, OLD);
    world_deploy(w, "f", 1);
    why_is(w, "check that scheduler s3 is connected, then run `skep cluster finalize`");
    assert_true(is_bootstrapping(w));
    members_are(w, new2, new3);
    version_is(w, NEW);
    assert_false(is_bootstrapping(w));
}

static void an_earlier_founder_keeps_it_at_what_he_reads(void **state)
{
    struct world *w = *state;
    core_founded(w->core);
    world_lead(w, WORLD_TERM);
    members_are(w, new2, old3);
    members_are(w, new2, new3);
    version_is(w, OLD); /* An upgrade like any other from here on. */
    assert_false(is_bootstrapping(w));
}

/* ---- Asked for ---- */

static void finalize_raises_it_once(void **state)
{
    struct world *w = *state;
    members_are(w, new2, new3);
    version_is(w, OLD);
    user_admin(w, 5, "cluster.finalize", "", nullptr, nullptr);
    expect(w, "u1 reply 5 OK the cluster has version 22 (it had 21)\n");
    assert_int_equal(w->last.index, w->index);
    version_is(w, NEW);
    members_are(w, new2, new3);
    user_admin(w, 6, "cluster.finalize", "", nullptr, nullptr);
    expect(w, "u1 reply 6 OK nothing to do: the cluster has version 22, the highest that its "
              "schedulers support\n");
    assert_int_equal(w->last.index, 0);
}

static void finalize_names_those_who_are_not_ready(void **state)
{
    struct world *w = *state;
    members_are(w, old2, old3);
    user_admin(w, 5, "cluster.finalize", "", nullptr, nullptr);
    expect(w, "u1 reply 5 CONFLICT the cluster keeps version 21: upgrade scheduler s2 (Skep 0.3), "
              "upgrade scheduler s3 (Skep 0.3) first\n");
    members_are(w, away2, unheard3);
    user_admin(w, 6, "cluster.finalize", "", nullptr, nullptr);
    expect(w, "u1 reply 6 CONFLICT the cluster keeps version 21: check that scheduler s2 is "
              "connected, check that scheduler s3 is connected first\n");
    version_is(w, OLD);
}

static void it_is_raised_once_at_a_time(void **state)
{
    struct world *w = *state;
    members_are(w, new2, new3);
    w->hold = true;
    user_admin(w, 5, "cluster.finalize", "", nullptr, nullptr);
    assert_int_equal(core_version_needed(w->core), NEW); /* No earlier build is let in. */
    user_admin(w, 6, "cluster.finalize", "", nullptr, nullptr);
    expect(w, "u1 reply 6 CONFLICT the cluster's version is being raised already\n");
    world_follow(w, "");
    core_proposed(w->core, w->now, w->pending[0].ticket, status_of(STATUS_UNKNOWN), 0);
    buffer_close(&w->pending[0].command);
    w->pending_count = 0;
    assert_int_equal(core_version_needed(w->core), OLD);
}

/* ---- By itself ---- */

static void it_rises_by_itself_after_a_day(void **state)
{
    struct world *w = *state;
    members_are(w, new2, old3);
    later(w, 30 * HOUR_MS);
    members_are(w, new2, new3);
    why_is(w, "run `skep cluster finalize`; automatically in 24 h 0 min");
    later(w, 24 * HOUR_MS - 1);
    members_are(w, new2, new3);
    version_is(w, OLD);
    later(w, 1);
    members_are(w, away2, new3); /* One that is away may come back as it was. */
    version_is(w, OLD);
    members_are(w, new2, new3);
    version_is(w, NEW);
    why_is(w, "");
}

static void an_earlier_build_that_comes_back_begins_the_day_again(void **state)
{
    struct world *w = *state;
    members_are(w, new2, new3);
    later(w, 23 * HOUR_MS);
    members_are(w, old2, new3);
    members_are(w, new2, new3);
    later(w, 23 * HOUR_MS);
    members_are(w, new2, new3);
    version_is(w, OLD);
    later(w, HOUR_MS);
    members_are(w, new2, new3);
    version_is(w, NEW);
}

static void a_later_build_begins_it_again(void **state)
{
    struct world *w = *state;
    const struct core_member next[MEMBERS] = {
        {"s1", "0.5", NEW + 1, true}, {"s2", "0.5", NEW + 1, true}, {"s3", "0.5", NEW + 1, true}};
    members_are(w, new2, new3);
    later(w, 23 * HOUR_MS);
    w->hold = true;
    core_members(w->core, w->now, next, MEMBERS);
    later(w, 24 * HOUR_MS - 1);
    core_members(w->core, w->now, next, MEMBERS);
    assert_int_equal(w->pending_count, 0); /* The build before can still be put back. */
    later(w, 1);
    core_members(w->core, w->now, next, MEMBERS);
    assert_int_equal(core_version_needed(w->core), NEW + 1);
}

static void a_change_of_the_leader_does_not(void **state)
{
    struct world *w = *state;
    world_follow(w, "");
    members_are(w, new2, new3);
    later(w, 24 * HOUR_MS);
    members_are(w, new2, new3);
    version_is(w, OLD);
    world_lead(w, WORLD_TERM + 1);
    members_are(w, new2, new3);
    version_is(w, NEW);
}

static void the_time_is_a_setting(void **state)
{
    struct world *w = *state;
    user_admin(w, 5, "setting.set", "cluster.finalize_after", "value", "0s");
    members_are(w, new2, new3);
    later(w, UINT64_C(1000) * HOUR_MS);
    members_are(w, new2, new3);
    version_is(w, OLD);
    why_is(w, "run `skep cluster finalize`");
    user_admin(w, 6, "setting.set", "cluster.finalize_after", "value", "10m");
    members_are(w, new2, new3);
    version_is(w, NEW);
}

/* ---- What it means ---- */

struct refusal {
    enum status_code code;
    char text[512];
};

static void on_refused(void *data, struct status s, const char *message, uint64_t index)
{
    struct refusal *r = data;
    assert_int_equal(index, 0);
    r->code = s.code;
    (void)snprintf(r->text, sizeof r->text, "%s", message);
}

static void what_the_version_does_not_have_is_not_proposed(void **state)
{
    struct world *w = *state;
    struct refusal r = {};
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {.version = NEW}};
    members_are(w, new2, old3);
    w->hold = true;
    core_submit(w->core, w->now, &c, on_refused, &r);
    assert_int_equal(r.code, STATUS_UNSUPPORTED);
    assert_string_equal(r.text, "a change of the cluster's version needs cluster version 22, this "
                                "cluster has 21: upgrade scheduler s3 (Skep 0.3), then run `skep "
                                "cluster finalize`");
    assert_int_equal(w->pending_count, 0);
}

static void it_never_falls(void **state)
{
    struct world *w = *state;
    struct command c = {.type = COMMAND_CLUSTER_VERSION,
                        .command_cluster_version = {.version = NEW}};
    uint64_t before = catalog_digest(core_catalog(w->core));
    assert_int_equal(world_apply(w, &c).code, STATUS_OK);
    assert_int_not_equal(catalog_digest(core_catalog(w->core)), before);
    assert_int_equal(world_apply(w, &c).code, STATUS_EXISTS);
    c.command_cluster_version.version = OLD;
    assert_int_equal(world_apply(w, &c).code, STATUS_EXISTS);
    version_is(w, NEW);
}

static void a_snapshot_carries_it(void **state)
{
    struct world *w = *state;
    const struct command c = {.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {.version = NEW}};
    assert_int_equal(world_apply(w, &c).code, STATUS_OK);
    struct buffer whole = {};
    world_snapshot(w, &whole);
    const struct core_config config = {};
    struct world *other = world_new_empty(&config);
    assert_int_equal(
        core_restore(other->core, other->now, bytes_of(whole.data, whole.size), nullptr).code,
        STATUS_OK);
    version_is(other, NEW);
    buffer_close(&whole);
    void *its_state = other;
    (void)world_teardown(&its_state);
}

static int setup_empty(void **state)
{
    *state = world_new_empty(&(struct core_config){});
    return 0;
}

/* A cluster that earlier builds have founded. */
static int setup_old(void **state)
{
    (void)setup_empty(state);
    world_lead(*state, WORLD_TERM);
    user_open(*state, 1);
    world_deploy(*state, "f", 1);
    members_are(*state, old2, old3);
    return 0;
}

#define LED(name) cmocka_unit_test_setup_teardown(name, setup_old, world_teardown)
#define FRESH(name) cmocka_unit_test_setup_teardown(name, setup_empty, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FRESH(a_new_cluster_has_the_version_before_anything_else),
        FRESH(a_new_cluster_waits_for_its_last_founder),
        FRESH(an_earlier_founder_keeps_it_at_what_he_reads),
        LED(finalize_raises_it_once),
        LED(finalize_names_those_who_are_not_ready),
        LED(it_is_raised_once_at_a_time),
        LED(it_rises_by_itself_after_a_day),
        LED(an_earlier_build_that_comes_back_begins_the_day_again),
        LED(a_later_build_begins_it_again),
        LED(a_change_of_the_leader_does_not),
        LED(the_time_is_a_setting),
        LED(what_the_version_does_not_have_is_not_proposed),
        LED(it_never_falls),
        LED(a_snapshot_carries_it),
    };
    return cmocka_run_group_tests_name("the cluster's version", tests, nullptr, nullptr);
}
