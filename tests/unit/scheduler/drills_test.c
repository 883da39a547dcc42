/* The relay of orders, with a real core. The test plays Raft, the links and the daemons. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/injector/fault_order.h"
#include "proto/version.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/cluster/exercise_runs.h"
#include "scheduler/server/drills.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

static const struct id128 run = {1, 1};
static struct world *w;
static struct server server;
static struct session user, s2, n1, n2;
static struct replica_status raft;
static uint64_t asked; /* the number of the last request to a daemon */
static char sent[2048];

static void note(const char *to, const char *what)
{
    const size_t used = strlen(sent);
    (void)snprintf(sent + used, sizeof sent - used, "%s %s\n", to, what);
}

static void was_sent(const char *lines)
{
    assert_string_equal(sent, lines);
    sent[0] = '\0';
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
struct replica_status __wrap_replica_status(const struct replica *r);
struct core_time __wrap_server_now(const struct server *s);
struct session *__wrap_members_session(struct server *s, uint64_t member_id, bool bulk);
void __wrap_session_send(struct server *s, struct session *to, const struct message *m);
void __wrap_session_reply(struct server *s, struct session *to, uint64_t request,
                          enum status_code code, const char *text);
void __wrap_session_reply_detail(struct server *s, uint64_t handle, uint64_t request,
                                 struct status status, const char *text, uint64_t index,
                                 struct bytes detail);
void __wrap_own_faults_take(struct server *s, const struct drill *d, struct drill_state *out);

struct replica_status __wrap_replica_status(const struct replica *)
{
    return raft;
}

struct core_time __wrap_server_now(const struct server *)
{
    return w->now;
}

struct session *__wrap_members_session(struct server *, uint64_t member_id, bool)
{
    return member_id == member_id_of("s2") ? &s2 : nullptr;
}

void __wrap_session_send(struct server *, struct session *to, const struct message *m)
{
    if (m->type == MESSAGE_DRILL) {
        asked = m->request;
        note(to->who.name.text, m->drill.stop ? "stop" : m->drill.fault);
    } else if (m->type == MESSAGE_DRILL_STATE) {
        note(to->who.name.text, m->drill_state.state == DRILL_ACTIVE ? "active" : "refused");
    } else {
        for (size_t i = 0; i < m->records.rows_count; i++) {
            note(m->records.rows[i].fields[0].value, m->records.rows[i].fields[1].value);
        }
    }
}

void __wrap_session_reply(struct server *, struct session *, uint64_t, enum status_code code,
                          const char *)
{
    note("reply", status_name(code));
}

void __wrap_session_reply_detail(struct server *s, uint64_t handle, uint64_t request,
                                 struct status status, const char *text, uint64_t, struct bytes)
{
    __wrap_session_reply(s, session_find(s, handle), request, status.code, text);
}

void __wrap_own_faults_take(struct server *, const struct drill *d, struct drill_state *out)
{
    note("own", d->stop ? "stop" : d->fault);
    *out = (struct drill_state){.state = DRILL_ACTIVE, .message = ""};
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void session_add(struct session *p, uint64_t handle, enum role role, const char *name)
{
    *p = (struct session){
        .handle = handle, .who.role = role, .hello = true, .speaks.max = VERSION_LATEST};
    (void)snprintf(p->who.name.text, sizeof p->who.name.text, "%s", name);
    HASH_ADD(hh, server.sessions, handle, sizeof p->handle, p);
}

static void commit(struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

/* s1 leads an open run whose targets are s1, n1 and n2. The agent of n2 has not said hello. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    w = *state;
    agent_up(w, 2);
    server = (struct server){.core = w->core, .own.name.text = "s1"};
    raft = (struct replica_status){.term = WORLD_TERM, .leader_id = member_id_of("s1")};
    sent[0] = '\0';
    session_add(&user, 1, ROLE_USER, "user1");
    session_add(&s2, 50, ROLE_SCHEDULER, "s2");
    session_add(&n1, 101, ROLE_AGENT, "n1");
    session_add(&n2, 102, ROLE_AGENT, "n2");
    server.schedulers = &s2;
    n2.hello = false;
    struct text targets[] = {{"scheduler/s1"}, {"agent/n1"}, {"agent/n2"}};
    commit((struct command){.type = COMMAND_SCHEDULER_PUT, .command_scheduler_put = {"s1", "a:1"}});
    commit((struct command){.type = COMMAND_EXERCISE,
                            .command_exercise = {.change = EXERCISE_BEGIN,
                                                 .run = run,
                                                 .name = "x",
                                                 .targets = targets,
                                                 .targets_count = 3}});
    return 0;
}

static int teardown(void **state)
{
    const int result = world_teardown(state);
    drills_close(&server);
    HASH_CLEAR(hh, server.sessions);
    return result;
}

static void step(const char *target, const char *other)
{
    char id[ID_STRING_BYTES];
    id_format(run, EXERCISE_RUN_PREFIX, id);
    struct pair args[] = {{"step", "1", 0},
                          {"fault", "net.cut", 0},
                          {"hold_ms", "10000", 0},
                          {"target", target, 0},
                          {"target", other, 0}};
    drills_request(
        &server, &user,
        &(struct message){.type = MESSAGE_ADMIN,
                          .request = 7,
                          .admin = {"exercise.step", id, args, other == nullptr ? 4 : 5}});
}

static void confirm(struct session *from)
{
    drills_receive(&server, from,
                   &(struct message){.type = MESSAGE_DRILL_STATE,
                                     .request = asked,
                                     .drill_state = {.state = DRILL_ACTIVE, .message = ""}});
}

static void stop(void)
{
    drills_stop(&server, &user,
                &(struct message){.type = MESSAGE_ADMIN,
                                  .request = 8,
                                  .admin = {.action = "exercise.stop", .name = ""}});
}

static void tick(uint64_t ms)
{
    world_run(w, ms);
    drills_tick(&server, w->now);
}

static void an_order_leaves_once_after_its_commit_and_the_leader_goes_last(void **)
{
    step("scheduler/s1", "agent/n1");
    was_sent("");
    world_commit(w);
    was_sent("n1 net.cut\n");
    confirm(&n2);
    was_sent("");
    confirm(&n1);
    was_sent("own net.cut\nscheduler/s1 active\nagent/n1 active\n");
    step("scheduler/s1", "agent/n1");
    world_commit(w);
    was_sent("reply EXISTS\n");
}

static void absent_and_silent_daemons_are_reported(void **)
{
    step("agent/n1", "agent/n2");
    world_commit(w);
    tick(2100);
    was_sent("n1 net.cut\nagent/n1 unreachable\nagent/n2 unreachable\n");
}

static void no_order_reaches_another_daemon(void **)
{
    step("scheduler/s2", nullptr);
    world_commit(w);
    was_sent("reply DENIED\n");
}

static void a_stop_overtakes_a_step_that_waits_for_the_log(void **)
{
    step("agent/n1", nullptr);
    stop();
    sent[0] = '\0';
    world_commit(w);
    was_sent("reply CONFLICT\n");
}

static void a_follower_spreads_a_stop_and_repeats_it_while_the_fault_may_last(void **)
{
    step("agent/n1", nullptr);
    world_commit(w);
    confirm(&n1);
    world_follow(w, "");
    sent[0] = '\0';
    stop();
    was_sent("own stop\ns2 stop\nn1 stop\nown stop\nn1 stop\ns2 stop\nreply OK\n");
    commit((struct command){.type = COMMAND_EXERCISE,
                            .command_exercise = {.change = EXERCISE_STOP, .run = run}});
    tick(1100);
    was_sent("own stop\nn1 stop\ns2 stop\n");
    tick(9000); /* The fault's time is over, unless n1 was paused when its order came. */
    was_sent("own stop\nn1 stop\ns2 stop\n");
    tick(FAULT_PAUSE_MS_MAX);
    was_sent("");
}

static void a_held_fault_ends_after_its_lease_without_a_leader(void **)
{
    commit((struct command){.type = COMMAND_EXERCISE,
                            .command_exercise = {.change = EXERCISE_STEP,
                                                 .run = run,
                                                 .step = 1,
                                                 .fault = "net.cut",
                                                 .targets = &(struct text){"agent/n1"},
                                                 .targets_count = 1,
                                                 .hold_ms = 1000,
                                                 .most_ms = DRILL_HELD_MS_MAX}});
    world_follow(w, "");
    server.own.name = (struct name){"s3"};
    tick(1000 + EXERCISE_LEASE_MS);
    server.own.name = (struct name){"s1"}; /* A target may have missed the renewals. */
    tick(EXERCISE_LEASE_MS + 100);
    was_sent("");
    server.own.name = (struct name){"s3"};
    tick(100);
    was_sent("own stop\nn1 stop\ns2 stop\n");
}

static void a_scheduler_obeys_only_its_leader(void **)
{
    const struct message order = {.type = MESSAGE_DRILL,
                                  .request = 1,
                                  .term = WORLD_TERM,
                                  .drill = {.run = run, .step = 1, .fault = "net.cut", .by = ""}};
    drills_receive(&server, &s2, &order);
    was_sent("s2 refused\n");
    raft.leader_id = member_id_of("s2");
    drills_receive(&server, &s2, &order);
    was_sent("own net.cut\ns2 active\n");
    raft.term++;
    drills_receive(&server, &s2, &order);
    was_sent("s2 refused\n");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_order_leaves_once_after_its_commit_and_the_leader_goes_last),
        TEST(absent_and_silent_daemons_are_reported),
        TEST(no_order_reaches_another_daemon),
        TEST(a_stop_overtakes_a_step_that_waits_for_the_log),
        TEST(a_follower_spreads_a_stop_and_repeats_it_while_the_fault_may_last),
        TEST(a_held_fault_ends_after_its_lease_without_a_leader),
        TEST(a_scheduler_obeys_only_its_leader),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
