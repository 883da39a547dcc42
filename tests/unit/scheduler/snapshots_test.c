/* Memory snapshots as the leader sees them: where they are, what they are good for, and what
 * operators do with them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_PEERS = 100 };

static struct pair key[] = {{.key = "sandbox", .value = "cell"},
                            {.key = "kernel", .value = "6.1.0"},
                            {.key = "GPU driver", .value = "535"}};

static struct snapshot_report report(const char *function, unsigned revision,
                                     enum snapshot_state snapshot_state, const char *why)
{
    return (struct snapshot_report){.revision = world_revision(revision),
                                    .function = function,
                                    .state = snapshot_state,
                                    .why = why,
                                    .key = key,
                                    .key_count = countof(key),
                                    .memory_bytes = 4096,
                                    .stored_bytes = 1024,
                                    .uses = 3};
}

/* Node n tells of exactly these. */
static void tell(struct world *w, unsigned n, struct snapshot_report *reports, size_t count)
{
    struct snapshot_inventory inventory = {.snapshots = reports, .snapshots_count = count};
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .heartbeat = {.snapshots = &inventory, .snapshots_count = 1}};
    core_receive(w->core, w->now, AGENT_PEERS + n, &m);
}

static void tell_one(struct world *w, unsigned n, const char *function, unsigned revision,
                     enum snapshot_state snapshot_state, const char *why)
{
    struct snapshot_report r = report(function, revision, snapshot_state, why);
    tell(w, n, &r, 1);
}

static void answer(struct world *w, unsigned n, uint64_t order, enum status_code code,
                   const char *text)
{
    const struct message m = {.type = MESSAGE_REPLY,
                              .request = CORE_SNAPSHOT_REQUEST | order,
                              .reply = {.code = code, .message = text, .leader = ""}};
    core_receive(w->core, w->now, AGENT_PEERS + n, &m);
}

/* Nodes n1 and n2, and "g", which asks for snapshots, in revision 2. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    agent_up(w, 2);
    w->spec.snapshot = "memory";
    world_deploy(w, "g", 2);
    forget_lines(w);
    return 0;
}

/* ---- What nodes have ---- */

static void a_node_s_word_counts_until_its_next_one(void **state)
{
    struct world *w = *state;
    tell_one(w, 1, "g", 2, SNAPSHOT_MAKING, "");
    user_query(w, 3, "snapshots", "g");
    expect_records(w, "function=g revision=02ab");
    expect_records(w, "current=true node=n1 state=making");
    expect_records(w, "uses=3 sandbox=cell");
    agent_heartbeat(w, 1, 0); /* Nothing new. */
    user_query(w, 3, "snapshots", "");
    expect_records(w, "state=making");
    tell_one(w, 1, "g", 2, SNAPSHOT_OFFERED, "");
    user_query(w, 4, "snapshots", "");
    expect_records(w, "state=offered why= memory_bytes=4096 stored_bytes=1024");
    user_query(w, 5, "snapshot", "g");
    expect_records(w, "key_sandbox=cell key_kernel=6.1.0 key_gpu_driver=535");
    tell(w, 1, nullptr, 0);
    forget_lines(w);
    user_query(w, 6, "snapshots", "g");
    user_query(w, 7, "snapshot", "g");
    user_query(w, 8, "snapshots", "nobody");
    expect(w, "u1 records 6 OK rows=0\n"
              "u1 records 7 NOT_FOUND rows=0 no node has a memory snapshot of g; see skep snapshot "
              "why g\n"
              "u1 records 8 NOT_FOUND rows=0 no function is named nobody\n");
}

static void a_successor_reads_no_text_of_a_deleted_function(void **state)
{
    struct world *w = *state;
    tell_one(w, 1, "g", 2, SNAPSHOT_QUARANTINED, "an instance exited: its words");
    user_query(w, 3, "snapshots", "g");
    expect_records(w, "why=an instance exited: its words ");
    user_admin(w, 4, "function.delete", "g", nullptr, nullptr);
    world_deploy(w, "g", 3);
    user_query(w, 5, "snapshots", "g");
    assert_null(strstr(w->records, "its words"));
}

static void a_rollback_cancels_the_snapshot_that_waits_to_be_made(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 3);
    tell_one(w, 1, "g", 3, SNAPSHOT_MAKING, "");
    assert_null(strstr(w->text, "delete"));
    user_admin(w, 4, "function.rollback", "g", "revision", "02ab");
    assert_non_null(strstr(w->text, "delete r3"));
    forget_lines(w);
}

static void a_lost_node_s_snapshots_are_forgotten(void **state)
{
    struct world *w = *state;
    tell_one(w, 2, "g", 2, SNAPSHOT_OFFERED, "");
    agent_close(w, 2);
    world_run(w, 3200);
    forget_lines(w);
    user_query(w, 3, "snapshots", "");
    expect(w, "u1 records 3 OK rows=0\n");
}

static void a_registration_tells_too_and_a_restarted_agent_begins_anew(void **state)
{
    struct world *w = *state;
    struct snapshot_report r = report("g", 2, SNAPSHOT_OFFERED, "");
    struct snapshot_inventory inventory = {.snapshots = &r, .snapshots_count = 1};
    agent_close(w, 2);
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.snapshots = &inventory, .snapshots_count = 1});
    user_query(w, 3, "snapshots", "");
    expect_records(w, "node=n2 state=offered");
    agent_close(w, 2);
    agent_open(w, 2);
    agent_register_empty(w, 2); /* The same agent, nothing new. */
    user_query(w, 4, "snapshots", "");
    expect_records(w, "node=n2 state=offered");
    agent_close(w, 2);
    agent_open(w, 2);
    const struct message again = {
        .type = MESSAGE_NODE_REGISTER,
        .term = WORLD_TERM,
        .node_register = {.boot = 2, .cpu_millis = WORLD_CPU, .memory_bytes = WORLD_MEMORY}};
    core_receive(w->core, w->now, AGENT_PEERS + 2, &again);
    forget_lines(w);
    user_query(w, 5, "snapshots", "");
    expect(w, "u1 records 5 OK rows=0\n");
}

/* What no message can hold is refused, and the leader goes on. */
static void an_answer_has_a_limit(void **state)
{
    struct world *w = *state;
    static struct snapshot_report reports[SNAPSHOTS_MAX];
    static char why[SNAPSHOT_TEXT_BYTES];
    memset(why, 'x', sizeof why - 1);
    struct pair long_key[SNAPSHOT_KEYS_MAX];
    for (size_t k = 0; k < SNAPSHOT_KEYS_MAX; k++) {
        long_key[k] = (struct pair){.key = "part", .value = why};
    }
    for (unsigned k = 0; k < SNAPSHOTS_MAX; k++) {
        reports[k] = report("g", k, SNAPSHOT_REFUSED, why);
        reports[k].key = long_key;
        reports[k].key_count = SNAPSHOT_KEYS_MAX;
    }
    tell(w, 1, reports, SNAPSHOTS_MAX);
    for (unsigned n = 2; n <= 6; n++) {
        agent_up(w, n == 2 ? 7 : n);
        tell(w, n == 2 ? 7 : n, reports, SNAPSHOTS_MAX);
    }
    forget_lines(w);
    user_query(w, 3, "snapshot", "g");
    expect(w, "u1 records 3 LIMIT rows=0 the response exceeds the message size limit; query a "
              "single object by name\n");
}

/* ---- Placement ---- */

static void instances_go_where_the_snapshot_is_while_there_is_room(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = 450;
    w->spec.queue_max = 10;
    world_deploy(w, "g", 3);
    tell_one(w, 2, "g", 3, SNAPSHOT_OFFERED, "");
    for (uint64_t request = 1; request <= 3; request++) {
        user_call(w, 1, request, "g", "", 0);
    }
    expect(w, "a2 start i1 g\na2 start i2 g\na1 start i3 g\n");
    user_query(w, 4, "why", "g");
    expect_records(w, "start an instance on n2, which holds its memory snapshot: 1 queued");
    expect_records(w, "start an instance on n1: 3 queued");
}

static void only_an_offered_snapshot_of_the_current_revision_counts(void **state)
{
    struct world *w = *state;
    struct snapshot_report reports[] = {report("g", 1, SNAPSHOT_OFFERED, ""),
                                        report("g", 2, SNAPSHOT_QUARANTINED, "it crashed")};
    tell(w, 2, reports, 2);
    expect(w, "a2 snapshot_keep\n"); /* It unloads the one of the replaced revision. */
    user_call(w, 1, 1, "g", "", 0);
    expect(w, "a1 start i1 g\n");
    w->spec.snapshot = "none";
    world_deploy(w, "plain", 9);
    tell_one(w, 2, "plain", 9, SNAPSHOT_OFFERED, "");
    w->spec.snapshot = "memory";
    agent_ended(w, 1, 1, STATUS_FAILED, "no such handler");
    forget_lines(w);
    user_call(w, 1, 2, "plain", "", 0);
    expect(w, "a1 start i2 plain\n");
}

/* Node n gives snapshots away, at that address, and has one of "g". */
static void offer(struct world *w, unsigned n, const char *address)
{
    struct snapshot_report r = report("g", 2, SNAPSHOT_OFFERED, "");
    struct snapshot_inventory inventory = {.snapshots = &r, .snapshots_count = 1};
    agent_close(w, n);
    agent_open(w, n);
    agent_register(
        w, n,
        &(struct node_register){.address = address, .snapshots = &inventory, .snapshots_count = 1});
    forget_lines(w);
}

/* Cordoned nodes give too, those that do not listen do not. */
static void a_start_elsewhere_is_told_who_has_the_snapshot(void **state)
{
    struct world *w = *state;
    agent_up(w, 3);
    offer(w, 2, "10.0.0.2:7401");
    offer(w, 3, nullptr);
    user_admin(w, 7, "node.cordon", "n2", nullptr, nullptr);
    user_admin(w, 8, "node.cordon", "n3", nullptr, nullptr);
    forget_lines(w);
    user_call(w, 1, 1, "g", "", 0);
    expect(w, "a1 start i1 g from n2=10.0.0.2:7401\n");
}

static void a_lost_node_gives_nothing(void **state)
{
    struct world *w = *state;
    offer(w, 2, "10.0.0.2:7401");
    world_run(w, 100); /* The deploy finds the snapshot, and starts nothing. */
    agent_close(w, 2);
    world_run(w, 3200);
    forget_lines(w);
    user_call(w, 1, 1, "g", "", 0);
    expect(w, "a1 start i1 g\n");
}

static void who_has_it_needs_nobody(void **state)
{
    struct world *w = *state;
    offer(w, 1, "10.0.0.1:7401");
    offer(w, 2, "10.0.0.2:7401");
    user_call(w, 1, 1, "g", "", 0);
    expect(w, "a1 start i1 g\n");
}

/* ---- Why ---- */

static void each_node_says_why_a_start_would_be_cold(void **state)
{
    struct world *w = *state;
    tell_one(w, 1, "g", 2, SNAPSHOT_OFFERED, "");
    user_query(w, 3, "snapshot_why", "g");
    expect_records(w, "node=n1 start=from memory sandbox=cell why=\n");
    expect_records(w, "start=cold sandbox= why=the node's agent has not reported on snapshots");
    tell(w, 2, nullptr, 0);
    user_query(w, 3, "snapshot_why", "g");
    expect_records(
        w, "start=cold sandbox= why=no snapshot yet: the first start on the node creates it");
    tell_one(w, 2, "g", 1, SNAPSHOT_OFFERED, "");
    user_query(w, 3, "snapshot_why", "g");
    expect_records(w, "the code no longer matches the snapshot of revision 01ab");
    tell_one(w, 2, "g", 2, SNAPSHOT_MAKING, "the kernel has changed");
    user_query(w, 3, "snapshot_why", "g");
    expect_records(w, "no snapshot yet: it is being created: the kernel has changed");
    tell_one(w, 2, "g", 2, SNAPSHOT_REFUSED, "a TCP connection (descriptor 7)");
    user_query(w, 3, "snapshot_why", "g");
    expect_records(w, "the snapshot is refused: a TCP connection (descriptor 7)");
    user_query(w, 3, "why", "g");
    expect_records(w, "instances start cold on 1 node; on n2, the snapshot is refused: a TCP");
    agent_close(w, 2);
    user_query(w, 3, "snapshot_why", "g");
    expect_records(w, "node=n2 start=none sandbox=cell why=the node accepts no instances now");
    user_query(w, 3, "snapshot_why", "f");
    expect_records(w, "node=n1 start=cold sandbox= why=the manifest does not ask for one");
}

static void a_function_shows_the_node_that_is_furthest(void **state)
{
    struct world *w = *state;
    user_query(w, 3, "function", "g");
    expect_records(w, "snapshot_state=none");
    tell_one(w, 2, "g", 2, SNAPSHOT_REFUSED, "a timerfd");
    tell_one(w, 1, "g", 1, SNAPSHOT_OFFERED, "");
    user_query(w, 3, "function", "g");
    expect_records(w, "snapshot_state=refused snapshot_why=a timerfd");
    tell_one(w, 1, "g", 2, SNAPSHOT_MAKING, "");
    user_query(w, 3, "function", "g");
    expect_records(w, "snapshot_state=making");
    tell_one(w, 2, "g", 2, SNAPSHOT_OFFERED, "idle connections");
    user_query(w, 3, "function", "g");
    expect_records(w, "snapshot_state=offered snapshot_why=idle connections");
}

/* ---- Orders ---- */

static void an_order_is_answered_when_all_nodes_have(void **state)
{
    struct world *w = *state;
    tell_one(w, 1, "g", 2, SNAPSHOT_OFFERED, "");
    tell_one(w, 2, "g", 2, SNAPSHOT_OFFERED, "");
    user_admin(w, 7, "snapshot.verify", "g", nullptr, nullptr);
    expect(w, "a1 snapshot_order 1 verify r2\na2 snapshot_order 2 verify r2\n");
    answer(w, 2, 2, STATUS_OK, "");
    answer(w, 1, 2, STATUS_OK, ""); /* not its own */
    expect(w, "");
    answer(w, 1, 1, STATUS_OK, "");
    expect(w, "u1 reply 7 OK 2 snapshots\n");
    answer(w, 1, 1, STATUS_OK, "");
    expect(w, "");
}

static void a_failure_names_the_node(void **state)
{
    struct world *w = *state;
    tell_one(w, 1, "g", 2, SNAPSHOT_OFFERED, "");
    tell_one(w, 2, "g", 2, SNAPSHOT_OFFERED, "");
    user_admin(w, 7, "snapshot.verify", "g", nullptr, nullptr);
    answer(w, 2, 2, STATUS_CORRUPT, "piece 3 is damaged");
    expect(w, "a1 snapshot_order 1 verify r2\na2 snapshot_order 2 verify r2\n");
    answer(w, 1, 1, STATUS_OK, "");
    expect(w, "u1 reply 7 CORRUPT node n2: piece 3 is damaged (1 of 2 failed)\n");
    user_admin(w, 8, "snapshot.delete", "g", "node", "n2");
    expect(w, "a2 snapshot_order 3 delete r2\n");
    agent_close(w, 2);
    expect(w, "u1 reply 8 UNKNOWN node n2: the connection was lost; it may have been done (1 of 1 "
              "failed)\n");
    user_admin(w, 9, "snapshot.delete", "g", "node", "n2");
    expect(w, "u1 reply 9 UNAVAILABLE node n2: it is not connected (1 of 1 failed)\n");
    user_admin(w, 10, "snapshot.delete", "g", "node", "n9");
    expect(w, "u1 reply 10 NOT_FOUND no node is named n9; see skep node list\n");
}

static void each_action_concerns_what_it_can(void **state)
{
    struct world *w = *state;
    struct snapshot_report reports[] = {report("g", 1, SNAPSHOT_OFFERED, ""),
                                        report("g", 2, SNAPSHOT_REFUSED, "a timer"),
                                        report("f", 1, SNAPSHOT_OFFERED, "")};
    tell(w, 1, reports, 3);
    expect(w, "a1 snapshot_keep\n");
    user_admin(w, 7, "snapshot.verify", "g", nullptr, nullptr);
    expect(w, "a1 snapshot_order 1 verify r1\n");
    user_admin(w, 8, "snapshot.renew", "g", nullptr, nullptr);
    expect(w, "a1 snapshot_order 2 renew r2\n");
    user_admin(w, 9, "snapshot.delete", "g", nullptr, nullptr);
    expect(w, "a1 snapshot_order 3 delete r1\na1 snapshot_order 4 delete r2\n");
    user_admin(w, 10, "snapshot.verify", "none", nullptr, nullptr);
    expect(w, "u1 reply 10 NOT_FOUND no node has such a memory snapshot of none; see skep snapshot "
              "list\n");
    user_admin(w, 11, "snapshot.paint", "g", nullptr, nullptr);
    expect(w, "u1 reply 11 INVALID no such action: snapshot.paint\n");
}

static void silence_and_lost_leadership_leave_the_outcome_open(void **state)
{
    struct world *w = *state;
    tell_one(w, 1, "g", 2, SNAPSHOT_OFFERED, "");
    user_admin(w, 7, "snapshot.renew", "g", nullptr, nullptr);
    forget_lines(w);
    world_run(w, CORE_SNAPSHOT_ORDER_MS - 100);
    forget_lines(w); /* isolation checks */
    world_run(w, 200);
    expect(w, "u1 reply 7 UNKNOWN node n1: it did not answer; it may have been done (1 of 1 "
              "failed)\n");
    user_admin(w, 8, "snapshot.renew", "g", nullptr, nullptr);
    forget_lines(w);
    world_follow(w, "");
    expect(w, "u1 reply 8 UNKNOWN node n1: leadership was lost; it may have been done (1 of 1 "
              "failed)\n");
}

/* ---- The start at a deploy ---- */

static void a_deploy_starts_one_instance_and_the_function_stays_at_rest(void **state)
{
    struct world *w = *state;
    world_run(w, 100);
    expect(w, "a1 start i1 g\n");
    user_query(w, 3, "function", "g");
    expect_records(w, "start=idle");
    agent_ended(w, 1, 1, STATUS_CRASHED, "exit code 1");
    user_query(w, 4, "function", "g");
    expect_records(w, "start=idle");
    user_query(w, 5, "why", "g");
    expect_records(w, "ended: exit code 1");
    forget_lines(w);
    world_deploy(w, "g", 2);
    world_run(w, 2000);
    expect(w, "");
}

static void a_call_makes_that_start_an_ordinary_one(void **state)
{
    struct world *w = *state;
    world_run(w, 100);
    user_call(w, 1, 1, "g", "", 0);
    expect(w, "a1 start i1 g\n");
    user_query(w, 3, "function", "g");
    expect_records(w, "start=starting");
    agent_ended(w, 1, 1, STATUS_CRASHED, "exit code 1");
    assert_int_equal(core_stats(w->core).starts_failed, 1);
}

static void a_deploy_starts_nothing_if_a_node_has_the_snapshot(void **state)
{
    struct world *w = *state;
    tell_one(w, 2, "g", 2, SNAPSHOT_OFFERED, "");
    forget_lines(w);
    world_run(w, 100);
    expect(w, "");
}

static void a_deploy_evicts_nothing_for_its_snapshot(void **state)
{
    struct world *w = *state;
    user_admin(w, 2, "node.cordon", "n2", nullptr, nullptr);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.priority = 9;
    have_warm(w);
    world_deploy(w, "g", 3);
    world_run(w, 500);
    expect(w, "");
    user_query(w, 3, "why", "g");
    expect_records(w, "the memory snapshot is taken after the first invocation");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_node_s_word_counts_until_its_next_one),
        TEST(a_successor_reads_no_text_of_a_deleted_function),
        TEST(a_rollback_cancels_the_snapshot_that_waits_to_be_made),
        TEST(a_lost_node_s_snapshots_are_forgotten),
        TEST(a_registration_tells_too_and_a_restarted_agent_begins_anew),
        TEST(an_answer_has_a_limit),
        TEST(instances_go_where_the_snapshot_is_while_there_is_room),
        TEST(only_an_offered_snapshot_of_the_current_revision_counts),
        TEST(a_start_elsewhere_is_told_who_has_the_snapshot),
        TEST(a_lost_node_gives_nothing),
        TEST(who_has_it_needs_nobody),
        TEST(each_node_says_why_a_start_would_be_cold),
        TEST(a_function_shows_the_node_that_is_furthest),
        TEST(an_order_is_answered_when_all_nodes_have),
        TEST(a_failure_names_the_node),
        TEST(each_action_concerns_what_it_can),
        TEST(silence_and_lost_leadership_leave_the_outcome_open),
        TEST(a_deploy_starts_one_instance_and_the_function_stays_at_rest),
        TEST(a_call_makes_that_start_an_ordinary_one),
        TEST(a_deploy_starts_nothing_if_a_node_has_the_snapshot),
        TEST(a_deploy_evicts_nothing_for_its_snapshot),
    };
    return cmocka_run_group_tests_name("snapshots", tests, nullptr, nullptr);
}
