/* What a deploy does to the instances that serve, and what follows when the new revision does not
 * start. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/model/instances.h"
#include "tests/unit/scheduler/world.h"

static void expect_function(struct world *w, const char *text)
{
    forget_lines(w);
    user_query(w, 99, "function", "f");
    forget_lines(w);
    expect_records(w, text);
}

/* Ready instances i1 to iN of "f" in revision 9, idle, which stay for an hour. */
static void have_idle(struct world *w, unsigned count)
{
    w->spec.idle_ms = 3600000;
    w->spec.queue_max = 100;
    world_deploy(w, "f", 9);
    for (unsigned k = 1; k <= count; k++) {
        user_call(w, 1, k, "f", "", 0);
    }
    for (unsigned k = 1; k <= count; k++) {
        agent_ready(w, 1, k);
    }
    for (unsigned k = 1; k <= count; k++) {
        agent_result(w, 1, k, 1, k, STATUS_OK, "");
    }
    forget_lines(w);
}

/* ---- Both revisions ---- */

static void the_old_revision_serves_until_the_new_one_is_ready(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i1 a\n");
    expect_function(w, "start=starting");
    expect_function(
        w, "ready=0 starting=0 queued=0 durable_queued=0 durable_running=0 dead=0 serving=1");
    world_run(w, 50);
    expect(w, "a1 start i2 f\n");
    user_spawn(w, 1, 3, &(struct spawn){.payload = bytes_of("b", 1)});
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    expect(w, "u1 spawn_reply 3 OK v3\nu1 call_reply 2 OK \na1 invoke v3.1 i1 b\n");
    agent_ready(w, 1, 2);
    user_call(w, 1, 4, "f", "c", 0);
    expect(w, "a1 invoke v4.1 i2 c\n");
    expect_function(w, "start=ready");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "");
    world_run(w, 50);
    expect(w, "a1 ack v3.1\na1 stop i1 its revision is not current\n");
}

static void scaling_max_holds_over_both_revisions(void **state)
{
    struct world *w = *state;
    w->spec.scale_max = 1;
    have_idle(w, 1);
    user_call(w, 1, 2, "f", "a", 0);
    world_deploy(w, "f", 2);
    world_run(w, 50);
    expect(w, "a1 invoke v2.1 i1 a\na1 start i2 f\n"); /* It loads beside the old one. */
    agent_ready(w, 1, 2);
    user_call(w, 1, 3, "f", "b", 0);
    world_run(w, 100);
    expect(w, "");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    expect(w, "u1 call_reply 2 OK \na1 invoke v3.1 i2 b\n");
}

static void scaling_min_holds_over_both_revisions(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 2;
    have_idle(w, 2);
    world_deploy(w, "f", 2);
    world_run(w, 50);
    expect(w, "a1 start i3 f\n"); /* One shows whether the revision starts. */
    agent_ready(w, 1, 3);
    world_run(w, 50);
    expect(w, "a1 start i4 f\n");
    user_call(w, 1, 3, "f", "a", 0);
    user_call(w, 1, 4, "f", "b", 0);
    expect(w, "a1 invoke v3.1 i3 a\na1 invoke v4.1 i1 b\n"); /* The new revision comes first. */
    agent_ready(w, 1, 4);
    world_run(w, 50);
    expect(w, "a1 stop i2 its revision is not current\n");
    agent_result(w, 1, 4, 1, 1, STATUS_OK, "");
    world_run(w, 50);
    expect(w, "u1 call_reply 4 OK \na1 stop i1 its revision is not current\n");
}

static void what_was_busy_lately_is_replaced_before_it_ends(void **state)
{
    struct world *w = *state;
    have_idle(w, 3);
    world_deploy(w, "f", 2);
    world_run(w, 50);
    expect(w, "a1 start i4 f\n");
    agent_ready(w, 1, 4);
    world_run(w, 50);
    expect(w, "a1 start i5 f\na1 start i6 f\n");
    agent_ready(w, 1, 5);
    world_run(w, 50);
    expect(w, "");
    agent_ready(w, 1, 6);
    world_run(w, 50);
    expect(w, "a1 stop i1 its revision is not current\n"
              "a1 stop i2 its revision is not current\n"
              "a1 stop i3 its revision is not current\n");
}

static void without_room_an_old_instance_gives_way(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = 450;
    have_idle(w, 2);
    world_deploy(w, "f", 2);
    world_run(w, 100);
    expect(w, "a1 stop i1 evicted for the new revision\n");
    user_call(w, 1, 3, "f", "a", 0);
    expect(w, "a1 invoke v3.1 i2 a\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    expect(w, "a1 start i3 f\n");
}

static void the_last_old_instance_serves_on_while_others_use_it(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU;
    w->spec.concurrency = 2;
    have_idle(w, 1);
    user_call(w, 1, 4, "f", "short", 0);
    world_run(w, 50); /* The leader learns how long a call takes. */
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    forget_lines(w);
    user_call(w, 1, 2, "f", "long", 0);
    world_deploy(w, "f", 2);
    world_run(w, 5000);
    user_call(w, 1, 3, "f", "short", 0);
    expect(w, "a1 invoke v3.1 i1 long\na1 invoke v4.1 i1 short\n");
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    forget_lines(w);
    agent_result(w, 1, 4, 1, 1, STATUS_OK, "");
    expect(w, "u1 call_reply 3 OK \na1 stop i1 evicted for the new revision\n");
}

static void a_way_back_that_is_refused_is_told(void **state)
{
    struct world *w = *state;
    have_warm(w);
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 50);
    world_deploy(w, "f", 2);
    user_call(w, 1, 2, "f", "a", 60000);
    for (unsigned n = 2; n <= 4; n++) {
        world_run(w, 2100);
        w->propose_code = n == 4 ? STATUS_IO : STATUS_OK;
        agent_ended(w, 1, n, STATUS_FAILED, "no database");
    }
    world_run(w, 3900);
    user_query(w, 3, "why", "f");
    expect_records(w, "cannot go back to revision 01ab00000000");
    forget_lines(w);
    agent_ended(w, 1, 5, STATUS_FAILED, "no database");
    expect(w, "u1 call_reply 2 FAILED an instance could not start: no database\n");
    w->propose_code = STATUS_OK;
}

static void what_is_too_large_for_all_nodes_takes_nobody_s_room(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    w->spec.cpu_millis = WORLD_CPU + 1;
    world_deploy(w, "f", 2);
    world_run(w, 3000);
    expect(w, "");
    expect_function(w, "start=waiting");
    user_call(w, 1, 3, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i1 a\n");
}

/* Others keep the rest of the node. */
static void what_would_not_fit_then_either_takes_no_room(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    w->spec.scale_min = 1;
    w->spec.memory_bytes = 700;
    world_deploy(w, "g", 2);
    world_run(w, 50);
    agent_ready(w, 1, 2);
    w->spec.scale_min = 0;
    w->spec.memory_bytes = 500;
    world_deploy(w, "f", 3);
    forget_lines(w);
    world_run(w, 60000);
    expect(w, "");
    user_call(w, 1, 3, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i1 a\n");
}

static void code_that_was_deleted_serves_nobody(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 2;
    have_idle(w, 1);
    user_call(w, 1, 2, "f", "long", 0);
    user_admin(w, 3, "function.delete", "f", nullptr, nullptr);
    world_deploy(w, "f", 2);
    forget_lines(w);
    user_call(w, 1, 4, "f", "for another function", 0);
    world_run(w, 50);
    expect(w, "a1 start i2 f\n");
}

static void a_way_back_gives_old_instances_their_work_again(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = 450;
    w->spec.concurrency = 2;
    have_idle(w, 1);
    user_call(w, 1, 2, "f", "a", 0);
    world_deploy(w, "g", 3);
    w->spec.cpu_millis = WORLD_CPU;
    world_deploy(w, "f", 2);
    world_run(w, 15000);
    assert_non_null(instance_find(w->core, instance_n(w, 1))->paused_for);
    user_admin(w, 3, "function.rollback", "f", "revision", "09");
    forget_lines(w);
    user_call(w, 1, 4, "f", "b", 0);
    expect(w, "a1 invoke v3.1 i1 b\n");
}

static void an_idle_old_instance_stops_as_any_other(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    w->spec.idle_ms = 1000;
    world_deploy(w, "f", 2);
    world_run(w, 50);
    expect(w, "a1 start i2 f\n");
    world_run(w, 1000);
    expect(w, "a1 stop i1 idle for scaling.idle\n");
}

/* It became ready when it was no longer the current one, and has shown that it starts. */
static void the_last_revision_that_was_ready_serves(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    world_run(w, 50);
    expect(w, "a1 start i2 f\n");
    world_deploy(w, "f", 3);
    agent_ready(w, 1, 2);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i2 a\n");
    world_run(w, 50);
    expect(w, "a1 stop i1 its revision is not current\na1 start i3 f\n");
}

/* ---- Under a new leader ---- */

static void a_new_leader_adopts_the_old_revision_while_it_is_needed(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    world_follow(w, "");
    forget_lines(w);
    world_lead(w, WORLD_TERM);
    struct instance_report old = report_n(w, 1, INSTANCE_READY);
    old.revision = world_revision(9);
    const struct node_register r = {.instances = &old, .instances_count = 1};
    forget_lines(w);
    agent_register(w, 1, &r);
    world_run(w, 50);
    expect(w, "a1 start i2 f\n");
    user_call(w, 1, 3, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i1 a\n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    agent_ready(w, 1, 2);
    world_run(w, 50);
    expect(w, "u1 call_reply 3 OK \na1 stop i1 its revision is not current\n");
}

static void a_new_leader_stops_the_old_revision_where_the_new_one_serves(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    world_follow(w, "");
    forget_lines(w);
    world_lead(w, WORLD_TERM);
    struct instance_report both[] = {report_n(w, 1, INSTANCE_READY),
                                     report_n(w, 2, INSTANCE_READY)};
    both[0].revision = world_revision(9);
    both[1].revision = world_revision(2);
    const struct node_register r = {.instances = both, .instances_count = 2};
    agent_register(w, 1, &r);
    forget_lines(w);
    user_call(w, 1, 3, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i2 a\n");
    world_run(w, 50);
    expect(w, "a1 stop i1 its revision is not current\n");
}

/* ---- Starts that fail ---- */

/* The next start, of instance n, fails. */
static void fail_next(struct world *w, unsigned n, enum status_code code)
{
    world_run(w, 2100);
    agent_ended(w, 1, n, code, "no database");
}

/* "f" served in revision 1 and runs nowhere now. */
static void have_served(struct world *w)
{
    have_warm(w);
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 50);
    forget_lines(w);
}

static void a_revision_that_never_starts_makes_way_for_the_one_before(void **state)
{
    struct world *w = *state;
    have_served(w);
    world_deploy(w, "f", 2);
    expect_function(w, "start=idle");
    user_call(w, 1, 2, "f", "a", 60000);
    fail_next(w, 2, STATUS_CRASHED);
    fail_next(w, 3, STATUS_FAILED);
    expect(w, "a1 start i2 f\na1 start i3 f\n"); /* The caller waits on. */
    fail_next(w, 4, STATUS_FAILED);
    world_run(w, 100);
    expect(w, "a1 start i4 f\na1 start i5 f\n");
    agent_ready(w, 1, 5);
    expect(w, "a1 invoke v2.1 i5 a\n");
    expect_function(w, " revision=01ab");
    expect_function(w, "failed_revision=02ab");
    expect_function(w, "failed_starts=3 failed_why=no database");
    user_query(w, 3, "why", "f");
    expect_records(w, "back to revision 01ab00000000, which served before: 02ab00000000 did not "
                      "start: no database");
}

/* "f" served in revision 1, with w->spec. After that many plain revisions, the last fails. */
static void fail_after_plain_revisions(struct world *w, unsigned count)
{
    have_served(w);
    w->spec.scale_max = 1;
    w->spec.priority = 0;
    w->spec.secrets_count = 0;
    for (unsigned n = 0; n < count; n++) {
        world_deploy(w, "f", 4 + n);
    }
    for (unsigned n = 2; n <= 4; n++) {
        user_call(w, 1, n, "f", "a", 60000);
        fail_next(w, n, STATUS_FAILED);
    }
    world_run(w, 100);
    forget_lines(w);
}

static void the_automatic_rollback_undoes_the_last_deploy_whatever_it_dropped(void **state)
{
    struct world *w = *state;
    w->spec.priority = 9;
    world_deploy(w, "f", 3);
    fail_after_plain_revisions(w, 1);
    expect_function(w, " revision=03ab");
}

static void the_automatic_rollback_brings_back_no_priority(void **state)
{
    struct world *w = *state;
    w->spec.priority = 9;
    world_deploy(w, "f", 3);
    fail_after_plain_revisions(w, 2);
    expect_function(w, " revision=05ab");
    static const char *const queries[] = {"why", "alerts"};
    for (size_t i = 0; i < 2; i++) {
        user_query(w, 9, queries[i], i == 0 ? "f" : "");
        expect_records(
            w, "no automatic rollback, because revision 03ab00000000 has a higher priority");
        expect_records(w, "skep function rollback f --revision 03ab00000000");
    }
    forget_lines(w);
}

static void the_automatic_rollback_brings_back_no_secret(void **state)
{
    struct world *w = *state;
    static struct secret_use secret = {.name = "db", .env = ""};
    const struct command put = {.type = COMMAND_SECRET_PUT,
                                .by = "user/user1",
                                .command_secret_put = {"db", bytes_of("x", 1)}};
    assert_int_equal(world_apply(w, &put).code, STATUS_OK);
    w->spec.secrets = &secret;
    w->spec.secrets_count = 1;
    world_deploy(w, "f", 3);
    fail_after_plain_revisions(w, 2);
    user_query(w, 9, "why", "f");
    expect_records(w, "revision 03ab00000000 has another secret");
    expect_function(w, " revision=05ab");
}

static void that_happens_once(void **state)
{
    struct world *w = *state;
    have_served(w);
    world_deploy(w, "f", 2);
    user_call(w, 1, 2, "f", "a", 60000);
    for (unsigned n = 2; n <= 4; n++) {
        fail_next(w, n, STATUS_FAILED);
    }
    world_run(w, 100);
    forget_lines(w);
    agent_ended(w, 1, 5, STATUS_FAILED, "no database");
    expect(w, "u1 call_reply 2 FAILED an instance could not start: no database\n");
    user_call(w, 1, 3, "f", "a", 60000);
    fail_next(w, 6, STATUS_FAILED);
    user_call(w, 1, 4, "f", "a", 60000);
    fail_next(w, 7, STATUS_FAILED);
    world_run(w, 100);
    expect_function(w, " revision=01ab");
}

static void a_first_deploy_is_not_undone(void **state)
{
    struct world *w = *state;
    world_deploy(w, "f", 2); /* Revision 1 has never run. */
    for (unsigned n = 1; n <= 4; n++) {
        user_call(w, 1, n, "f", "", 60000);
        world_run(w, 4100);
        agent_ended(w, 1, n, STATUS_FAILED, "bad");
        world_run(w, 100);
    }
    expect_function(w, " revision=02ab");
    expect_function(w, "start=failed");
}

/* No room, a lost node, a disk that fails. */
static void a_node_s_fault_undoes_no_deploy(void **state)
{
    struct world *w = *state;
    const enum status_code codes[] = {STATUS_LIMIT, STATUS_UNAVAILABLE, STATUS_LIMIT, STATUS_IO,
                                      STATUS_IO,    STATUS_CORRUPT,     STATUS_NOMEM};
    have_served(w);
    world_deploy(w, "f", 2);
    for (unsigned k = 0; k < 7; k++) {
        user_call(w, 1, 10 + k, "f", "", 60000);
        world_run(w, 10000);
        agent_ended(w, 1, 2 + k, codes[k], "the node's fault");
    }
    world_run(w, 100);
    expect_function(w, " revision=02ab");
}

static void a_deploy_is_not_undone_while_old_instances_serve(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    for (unsigned n = 2; n <= 4; n++) {
        fail_next(w, n, STATUS_FAILED);
    }
    world_run(w, 1000);
    expect_function(w, " revision=02ab");
    expect_function(w, "start=failed");
    expect_function(w, "serving_revision=09ab");
    agent_ended(w, 1, 1, STATUS_CRASHED, "gone");
    user_call(w, 1, 3, "f", "a", 0);
    world_run(w, 50);
    expect_function(w, " revision=09ab");
}

static void a_rollback_is_retried_after_a_failed_transfer_of_leadership(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    for (unsigned n = 2; n <= 4; n++) {
        fail_next(w, n, STATUS_FAILED);
    }
    w->propose_code = STATUS_NOT_LEADER;
    agent_ended(w, 1, 1, STATUS_CRASHED, "gone");
    user_call(w, 1, 3, "f", "a", 0);
    world_run(w, 50);
    expect_function(w, " revision=02ab");
    w->propose_code = STATUS_OK;
    world_run(w, 50);
    expect_function(w, " revision=09ab");
}

static void a_deploy_is_undone_when_the_old_instances_are_too_few(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    world_deploy(w, "f", 2);
    for (unsigned n = 2; n <= 4; n++) {
        fail_next(w, n, STATUS_FAILED);
    }
    forget_lines(w);
    user_call(w, 1, 3, "f", "a", 0);
    user_call(w, 1, 4, "f", "b", 0);
    world_run(w, 1100);
    expect(w, "a1 invoke v2.1 i1 a\na1 start i5 f\n");
    expect_function(w, " revision=09ab");
}

static void a_deploy_on_its_way_is_not_undone(void **state)
{
    struct world *w = *state;
    have_served(w);
    world_deploy(w, "f", 2);
    user_call(w, 1, 2, "f", "a", 60000);
    fail_next(w, 2, STATUS_FAILED);
    fail_next(w, 3, STATUS_FAILED);
    w->hold = true;
    user_admin(w, 3, "function.delete", "other", nullptr, nullptr); /* any change of a function */
    fail_next(w, 4, STATUS_FAILED);
    world_run(w, 100);
    assert_int_equal(w->pending_count, 1);
    world_commit(w);
    world_run(w, 100);
    assert_int_equal(w->pending_count, 1);
    w->hold = false;
    world_run(w, 50);
    expect_function(w, " revision=01ab");
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(the_old_revision_serves_until_the_new_one_is_ready),
        LED(scaling_max_holds_over_both_revisions),
        LED(scaling_min_holds_over_both_revisions),
        LED(what_was_busy_lately_is_replaced_before_it_ends),
        LED(without_room_an_old_instance_gives_way),
        LED(the_last_old_instance_serves_on_while_others_use_it),
        LED(a_way_back_that_is_refused_is_told),
        LED(what_is_too_large_for_all_nodes_takes_nobody_s_room),
        LED(what_would_not_fit_then_either_takes_no_room),
        LED(code_that_was_deleted_serves_nobody),
        LED(a_way_back_gives_old_instances_their_work_again),
        LED(an_idle_old_instance_stops_as_any_other),
        LED(the_last_revision_that_was_ready_serves),
        LED(a_new_leader_adopts_the_old_revision_while_it_is_needed),
        LED(a_new_leader_stops_the_old_revision_where_the_new_one_serves),
        LED(a_revision_that_never_starts_makes_way_for_the_one_before),
        LED(the_automatic_rollback_undoes_the_last_deploy_whatever_it_dropped),
        LED(the_automatic_rollback_brings_back_no_priority),
        LED(the_automatic_rollback_brings_back_no_secret),
        LED(that_happens_once),
        LED(a_first_deploy_is_not_undone),
        LED(a_node_s_fault_undoes_no_deploy),
        LED(a_deploy_is_not_undone_while_old_instances_serve),
        LED(a_rollback_is_retried_after_a_failed_transfer_of_leadership),
        LED(a_deploy_is_undone_when_the_old_instances_are_too_few),
        LED(a_deploy_on_its_way_is_not_undone),
    };
    return cmocka_run_group_tests_name("handover", tests, nullptr, nullptr);
}
