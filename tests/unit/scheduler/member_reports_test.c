/* When a leader with a full disk transfers its leadership. The health verdict, which
 * member_health_test.c covers, always names a successor here. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/payloads/payloads.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/chunk_pull.h"
#include "scheduler/server/member_reports.h"
#include "tests/unit/config/folder.h"
#include "tests/unit/scheduler/world.h"

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
/* The linker puts stub_NAME in the place of NAME. */
#define STUB(name) __typeof__(name) stub_##name __asm__("__wrap_" #name)

enum { SUCCESSOR = 2, SETTLE_MS = 20000, PAUSE_MS = 3000 };

static struct fixture {
    struct world *world;
    struct folder folder;
    struct scheduler_config config;
    struct server server;
    bool refuses_entries;
    unsigned transfers;
    replica_change_cb transferred;
} f;

STUB(server_now);
STUB(members_name);
STUB(replica_status);
STUB(replica_members);
STUB(replica_members_index);
STUB(replica_transfer);
STUB(payloads_report);
STUB(member_health_handover);

struct core_time stub_server_now(const struct server *)
{
    return f.world->now;
}

const char *stub_members_name(struct server *, uint64_t)
{
    return "s2";
}

struct replica_status stub_replica_status(const struct replica *)
{
    return (struct replica_status){.disk_low = f.refuses_entries};
}

size_t stub_replica_members(const struct replica *, struct replica_member[REPLICA_MEMBERS_MAX])
{
    return 0;
}

uint64_t stub_replica_members_index(const struct replica *)
{
    return 0;
}

void stub_replica_transfer(struct replica *, uint64_t id, replica_change_cb cb, void *data)
{
    assert_int_equal(id, SUCCESSOR);
    assert_ptr_equal(data, &f.server);
    f.transfers++;
    f.transferred = cb;
}

void stub_payloads_report(const struct payloads *, struct member_report *)
{
}

uint64_t stub_member_health_handover(const struct member_health *)
{
    return SUCCESSOR;
}

static unsigned transfers_after(uint64_t ms)
{
    f.world->now.mono_us += ms * 1000;
    member_reports_tick(&f.server);
    return f.transfers;
}

/* The scheduler has followed for a while, and has just been elected. */
static int setup(void **state)
{
    char path[PATH_BYTES];
    (void)world_setup_led(state);
    f = (struct fixture){.world = *state, .server = {.config = &f.config}};
    f.server.core = f.world->core;
    folder_open(&f.folder);
    f.config.data = f.folder.path;
    folder_path(&f.folder, "chunks", path);
    assert_int_equal(chunk_store_open(&f.server.chunks, path, 1 << 20, nullptr).code, STATUS_OK);
    assert_int_equal(chunk_pull_open(&f.server, nullptr).code, STATUS_OK);
    world_follow(f.world, "");
    assert_int_equal(transfers_after(SETTLE_MS), 0);
    world_lead(f.world, WORLD_TERM + 1);
    return 0;
}

static int teardown(void **state)
{
    chunk_pull_close(&f.server);
    chunk_store_close(f.server.chunks);
    folder_close(&f.folder);
    return world_teardown(state);
}

static void a_new_leader_that_can_store_entries_waits(void **)
{
    assert_int_equal(transfers_after(SETTLE_MS - 1), 0);
    assert_int_equal(transfers_after(1), 1);
}

static void a_new_leader_that_cannot_store_entries_does_not_wait(void **)
{
    f.refuses_entries = true;
    assert_int_equal(transfers_after(0), 1);
}

static void a_failed_transfer_is_repeated_after_a_pause(void **)
{
    assert_int_equal(transfers_after(SETTLE_MS), 1);
    assert_int_equal(transfers_after(SETTLE_MS), 1);
    f.transferred(&f.server, status_of(STATUS_TIMEOUT), "");
    assert_int_equal(transfers_after(PAUSE_MS - 1), 1);
    assert_int_equal(transfers_after(1), 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_new_leader_that_can_store_entries_waits),
        TEST(a_new_leader_that_cannot_store_entries_does_not_wait),
        TEST(a_failed_transfer_is_repeated_after_a_pause),
    };
    return cmocka_run_group_tests_name("member reports", tests, nullptr, nullptr);
}
