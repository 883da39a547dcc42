/* What enters the log while disks are nearly full. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/cluster/member_health.h"
#include "scheduler/server/base/log_reserve.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static struct log_reserve reserve;
static struct replica_status replica;

/* Each command takes 1 MiB. */
static enum log_reserve_verdict admit(struct world *w, struct command cmd)
{
    return log_reserve_admit(&reserve, w->core, &replica, &cmd,
                             (1 << 20) - LOG_RESERVE_ENTRY_BYTES);
}

static unsigned flood(struct world *w, const char *secret)
{
    const struct command cmd = {.type = COMMAND_SECRET_DELETE,
                                .command_secret_delete = {.name = secret}};
    unsigned granted = 0;
    while (granted < 100 && admit(w, cmd) == LOG_RESERVE_GRANTED) {
        granted++;
    }
    return granted;
}

static int teardown(void **state)
{
    log_reserve_close(&reserve);
    replica = (struct replica_status){};
    return world_teardown(state);
}

static void a_namespace_leaves_a_part_of_the_reserve_to_others(void **state)
{
    replica.disk_low = true;
    assert_int_equal(admit(*state, (struct command){.type = COMMAND_SPAWN}), LOG_RESERVE_ORDINARY);
    assert_int_equal(flood(*state, "shop/a"), 12);
    assert_int_equal(flood(*state, "shop/b"), 0);
    assert_non_null(strstr(reserve.why.text, "reserve for namespace shop is used up"));
    assert_int_equal(admit(*state, (struct command){.type = COMMAND_REVOKE}), LOG_RESERVE_GRANTED);
    assert_int_equal(flood(*state, "bank/a"), 2);
}

static void a_snapshot_or_free_space_renews_the_reserve(void **state)
{
    replica.disk_low = true;
    assert_int_equal(flood(*state, "a"), 12);
    replica.snapshot_index++;
    assert_int_equal(flood(*state, "a"), 12);
    replica.disk_low = false;
    assert_int_equal(admit(*state, (struct command){.type = COMMAND_REVOKE}), LOG_RESERVE_ORDINARY);
    replica.disk_low = true;
    assert_int_equal(flood(*state, "a"), 12);
}

static void a_full_follower_that_the_quorum_needs_gets_only_deletions(void **state)
{
    struct world *w = *state;
    struct member_health *h = core_member_health(w->core);
    h->count = 3;
    for (size_t i = 0; i < h->count; i++) {
        h->members[i] = (struct member_view){.self = i == 0, .voter = true, .connected = true};
    }
    h->members[1].storage.report.full = true;
    assert_int_equal(admit(w, (struct command){.type = COMMAND_SPAWN}), LOG_RESERVE_ORDINARY);
    h->members[2].connected = false;
    assert_int_equal(admit(w, (struct command){.type = COMMAND_SPAWN}), LOG_RESERVE_REFUSED);
    assert_int_equal(admit(w, (struct command){.type = COMMAND_IMAGE_GC}), LOG_RESERVE_GRANTED);
    for (unsigned reads = 0; reads < 100; reads++) {
        (void)admit(w, (struct command){.type = COMMAND_EXPIRE});
    }
    assert_int_equal(admit(w, (struct command){.type = COMMAND_IMAGE_GC}), LOG_RESERVE_GRANTED);
    replica.snapshot_index++;
    assert_int_equal(admit(w, (struct command){.type = COMMAND_EXPIRE}), LOG_RESERVE_REFUSED);
    h->members[1].storage.report.free_bytes = 150 << 20;
    assert_int_equal(admit(w, (struct command){.type = COMMAND_EXPIRE}), LOG_RESERVE_GRANTED);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_namespace_leaves_a_part_of_the_reserve_to_others),
        TEST(a_snapshot_or_free_space_renews_the_reserve),
        TEST(a_full_follower_that_the_quorum_needs_gets_only_deletions),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
