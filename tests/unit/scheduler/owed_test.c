/* Audit records that are owed, on their way from a follower to a leader that is not ready. Both
 * have a real core and a real folder; the test plays Raft and the link between them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/server/archive/audit_internal.h"
#include "tests/unit/scheduler/world.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define DETAIL "given=2027-01-31T08:30:00Z by=s1"

static struct member {
    struct world *world;
    char data[32];
    struct scheduler_config config;
    struct server server;
} follower, leader;

static struct replica_status raft; /* as the follower sees it */
static struct session to_leader = {.speaks = {.max = VERSION_LATEST}};

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
struct replica_status __wrap_replica_status(const struct replica *r);
struct session *__wrap_members_session(struct server *s, uint64_t member_id, bool bulk);
void __wrap_session_send(struct server *s, struct session *to, const struct message *m);

struct replica_status __wrap_replica_status(const struct replica *)
{
    return raft;
}

struct session *__wrap_members_session(struct server *, uint64_t member_id, bool)
{
    assert_int_equal(member_id, member_id_of("s2"));
    return &to_leader;
}

void __wrap_session_send(struct server *, struct session *to, const struct message *m)
{
    assert_ptr_equal(to, &to_leader);
    assert_int_equal(m->type, MESSAGE_AUDIT_HAVE);
    audit_leader_have(leader.server.audit, member_id_of("s1"), &m->audit_have);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void member_open(struct member *m, struct name id)
{
    struct world *world = world_new_empty(&(struct core_config){});
    *m = (struct member){.world = world, .data = "/tmp/skep-owed-XXXXXX", .config = {.id = id}};
    m->config.data = mkdtemp(m->data);
    assert_non_null(m->config.data);
    /* A server that stops starts no work on files. */
    m->server = (struct server){.config = &m->config, .core = m->world->core, .stopping = true};
    assert_int_equal(audit_files_open(&m->server, nullptr).code, STATUS_OK);
    assert_int_equal(mkdir(m->server.audit->folder, 0700), 0);
}

static void owed_path(const struct member *m, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/owed.records", m->server.audit->folder);
}

static bool owes(const struct member *m)
{
    char path[PATH_MAX];
    owed_path(m, path);
    return access(path, F_OK) == 0;
}

static void member_close(struct member *m)
{
    char path[PATH_MAX];
    void *world = m->world;
    owed_path(m, path);
    (void)unlink(path);
    assert_int_equal(rmdir(m->server.audit->folder), 0);
    assert_int_equal(rmdir(m->data), 0);
    audit_files_close(&m->server);
    assert_int_equal(world_teardown(&world), 0);
}

static void replay(const struct member *m)
{
    world_raise(m->world, VERSION_LATEST);
}

static void follower_sees(uint64_t leader_id, uint64_t commit_index)
{
    raft = (struct replica_status){.leader_id = leader_id, .commit_index = commit_index};
    audit_files_tick(&follower.server);
}

/* The follower owes a record, and knows no leader. */
static int setup(void **)
{
    const struct audit_entry e = {
        .who = "user/alice", .action = "backup_get", .detail = DETAIL, .count = 1};
    member_open(&follower, (struct name){"s1"});
    member_open(&leader, (struct name){"s2"});
    replay(&follower);
    audit_owed_take(follower.server.audit, &e, 1);
    follower_sees(0, 7);
    assert_true(owes(&follower));
    return 0;
}

static int teardown(void **)
{
    member_close(&follower);
    member_close(&leader);
    return 0;
}

/* The leader's log has the record once, with its detail, and nobody owes it any more. */
static void expect_recorded(void)
{
    audit_owed_hand(leader.server.audit, nullptr);
    world_run(leader.world, 200);
    const struct buffer *lines = &audit_files_chain(leader.server.audit)->segments->lines;
    const uint8_t *at = memmem(lines->data, lines->size, DETAIL, strlen(DETAIL));
    assert_non_null(at);
    assert_null(
        memmem(at + 1, lines->size - (size_t)(at + 1 - lines->data), DETAIL, strlen(DETAIL)));
    assert_false(owes(&follower));
    assert_false(owes(&leader));
}

static void a_record_stays_until_the_leader_has_committed_something(void **)
{
    follower_sees(member_id_of("s2"), 7);
    assert_true(owes(&follower));
    replay(&leader);
    world_lead(leader.world, WORLD_TERM);
    follower_sees(member_id_of("s2"), 8);
    assert_false(owes(&leader));
    expect_recorded();
}

/* A follower that was behind learns of old commits from a leader that is not ready. */
static void a_leader_that_has_its_state_and_is_not_ready_keeps_the_record(void **)
{
    replay(&leader);
    follower_sees(member_id_of("s2"), 900);
    assert_false(owes(&follower));
    world_lead(leader.world, WORLD_TERM);
    expect_recorded();
}

static void a_leader_without_its_state_keeps_the_record_over_a_restart(void **)
{
    follower_sees(member_id_of("s2"), 900);
    audit_files_close(&leader.server);
    assert_int_equal(audit_files_open(&leader.server, nullptr).code, STATUS_OK);
    replay(&leader);
    world_lead(leader.world, WORLD_TERM);
    expect_recorded();
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_record_stays_until_the_leader_has_committed_something),
        TEST(a_leader_that_has_its_state_and_is_not_ready_keeps_the_record),
        TEST(a_leader_without_its_state_keeps_the_record_over_a_restart),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
