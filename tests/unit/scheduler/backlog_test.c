/* Backlogs that end at once: how much work the leader does in one turn. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/codec.h"
#include "scheduler/core/actions/bulk.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/finishing.h"
#include "scheduler/core/query/job_search.h"
#include "scheduler/core/query/query_internal.h"
#include "tests/unit/scheduler/durable_kit.h"

enum { BACKLOG = 5000, TOO_OLD_SHARE = TOO_OLD_PENDING_MAX / 2 };

static void hold(struct world *w, const char *reason)
{
    const struct command c = {.type = COMMAND_SETTING,
                              .by = "",
                              .command_setting = {.key = "work.hold", .value = reason}};
    assert_int_equal(world_apply(w, &c).code, STATUS_OK);
}

/* Committed by another leader; the deadline is in a minute. */
static void backlog(struct world *w, const char *function, unsigned count)
{
    for (unsigned n = 0; n < count; n++) {
        const struct command c = {.type = COMMAND_SPAWN,
                                  .by = "",
                                  .time_ms = w->now.unix_ms,
                                  .command_spawn = {.invocation = {9, w->index + 1},
                                                    .function = function,
                                                    .tenant = "u",
                                                    .key = "",
                                                    .schedule = "",
                                                    .priority = 5,
                                                    .ttl_ms = 600000,
                                                    .deadline_at_ms = w->now.unix_ms + 60000}};
        assert_int_equal(world_apply(w, &c).code, STATUS_OK);
    }
}

static const struct job_function *jobs_of(const struct world *w, const char *function)
{
    return jobs_function_find(&core_catalog(w->core)->jobs, function);
}

/* Commits what is pending, but not what that causes. Returns how many commands that were. */
static size_t commit_once(struct world *w)
{
    size_t count = w->pending_count;
    struct pending_proposal *batch = mem_must(mem_dup(w->pending, count * sizeof *batch));
    w->pending_count = 0;
    for (size_t k = 0; k < count; k++) {
        struct arena a = {};
        struct command cmd;
        const struct buffer *b = &batch[k].command;
        assert_int_equal(command_decode(bytes_of(b->data, b->size), &a, &cmd, nullptr).code,
                         STATUS_OK);
        status_ignore(core_apply(w->core, w->now, ++w->index, &cmd, nullptr));
        core_proposed(w->core, w->now, batch[k].ticket, status_ok(), w->index);
        arena_close(&a);
        buffer_close(&batch[k].command);
    }
    mem_free(batch);
    return count;
}

/* Commits until nothing is pending, and never more than max at once. */
static void drain(struct world *w, size_t max)
{
    while (w->pending_count > 0) {
        assert_in_range(commit_once(w), 1, max);
    }
}

static unsigned lines_with(struct world *w, const char *text)
{
    unsigned count = 0;
    for (const char *at = w->text; (at = strstr(at, text)) != nullptr; at++) {
        count++;
    }
    forget_lines(w);
    return count;
}

/* "f" has a free slot, and a backlog that is too old but held. Nothing commits by itself. */
static struct world *aged(void **state)
{
    struct world *w = *state;
    w->spec.queue_age_ms = 1000;
    w->spec.idle_ms = 600000;
    warm_with(w, 0);
    hold(w, "test");
    backlog(w, "f", BACKLOG);
    world_run(w, 1500);
    forget_lines(w);
    w->hold = true;
    return w;
}

static void too_old_invocations_end_a_share_at_a_time(void **state)
{
    struct world *w = aged(state);
    hold(w, "");
    for (int round = 0; round < 3; round++) {
        world_tick(w, 50);
        assert_int_equal(w->pending_count, TOO_OLD_SHARE);
    }
    user_call(w, 1, 7, "f", "x", 0);
    expect(w, "a1 invoke v2.1 i1 x\n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "u1 call_reply 7 OK y\n");
    drain(w, TOO_OLD_SHARE);
    assert_int_equal(jobs_of(w, "f")->dead, BACKLOG);
}

static void another_functions_too_old_invocations_do_not_wait_for_a_backlog(void **state)
{
    struct world *w = aged(state);
    w->spec.scale_min = 1;
    world_deploy(w, "g", 3);
    backlog(w, "g", 10);
    world_run(w, 1500);
    agent_ready(w, 1, 2);
    world_commit(w);
    hold(w, "");
    world_tick(w, 50);
    (void)commit_once(w);
    assert_int_equal(jobs_of(w, "g")->dead, 10);
    assert_in_range(jobs_of(w, "f")->dead, 1, TOO_OLD_SHARE);
}

static void the_next_leader_ends_what_was_in_flight(void **state)
{
    struct world *w = aged(state);
    hold(w, "");
    world_tick(w, 50);
    world_follow(w, "");
    for (size_t k = 0; k < w->pending_count; k++) {
        core_proposed(w->core, w->now, w->pending[k].ticket, status_of(STATUS_UNKNOWN), 0);
        buffer_close(&w->pending[k].command);
    }
    w->pending_count = 0;
    assert_int_equal(jobs_of(w, "f")->waiting, BACKLOG);
    world_lead(w, WORLD_TERM);
    w->now.mono_us += 2000000;
    agent_register_empty(w, 1);
    world_tick(w, 50);
    agent_ready(w, 1, 2);
    drain(w, TOO_OLD_SHARE + 1);
    assert_int_equal(jobs_of(w, "f")->dead, BACKLOG);
}

static void a_refusing_log_is_asked_once_a_pause(void **state)
{
    struct world *w = aged(state);
    hold(w, "");
    w->propose_code = STATUS_LIMIT;
    world_tick(w, 50);
    assert_int_equal(jobs_of(w, "f")->waiting, BACKLOG);
    w->propose_code = STATUS_OK;
    world_tick(w, 50);
    assert_int_equal(w->pending_count, 0);
    world_tick(w, 50);
    assert_int_equal(w->pending_count, TOO_OLD_SHARE);
}

static void whole(struct world *w, const char *action)
{
    struct pair args[] = {{.key = "function", .value = "f"}, {.key = "all", .value = "yes"}};
    core_receive(
        w->core, w->now, 1,
        &(struct message){.type = MESSAGE_ADMIN,
                          .request = 7,
                          .admin = {.action = action, .name = "", .args = args, .args_count = 2}});
}

static void a_request_changes_one_batch_unless_it_asks_for_all(void **state)
{
    struct world *w = aged(state);
    user_admin(w, 7, "invocation.cancel", "", "function", "f");
    drain(w, BULK_BATCH_MAX);
    expect(w, "u1 reply 7 OK 1000 done, 0 failed; more remain: repeat the command\n");
    whole(w, "invocation.cancel");
    drain(w, BULK_BATCH_MAX);
    expect(w, "u1 reply 7 OK 4000 done, 0 failed\n");
    assert_int_equal(jobs_of(w, "f")->queued, 0);
}

static void canceling_all_ends_although_more_are_spawned(void **state)
{
    struct world *w = aged(state);
    whole(w, "invocation.cancel");
    while (commit_once(w) > 0) {
        backlog(w, "f", BULK_BATCH_MAX);
    }
    expect(w, "u1 reply 7 OK 5000 done, 0 failed; more remain: repeat the command\n");
}

static void canceling_all_stops_when_its_user_leaves(void **state)
{
    struct world *w = aged(state);
    whole(w, "invocation.cancel");
    user_close(w, 1);
    drain(w, BULK_BATCH_MAX);
    assert_int_equal(jobs_of(w, "f")->queued, BACKLOG - BULK_BATCH_MAX);
}

static void expire_all(struct world *w)
{
    for (unsigned dead = JOB_EXPIRE_MAX; dead <= BACKLOG; dead += JOB_EXPIRE_MAX) {
        world_tick(w, dead == JOB_EXPIRE_MAX ? 60000 : 10);
        (void)commit_once(w);
        assert_int_equal(jobs_of(w, "f")->dead, dead);
    }
    forget_lines(w);
}

static void deadlines_redrives_and_purges_go_in_batches(void **state)
{
    struct world *w = aged(state);
    expire_all(w);
    whole(w, "dead.redrive");
    drain(w, BULK_BATCH_MAX);
    expect(w, "u1 reply 7 OK 5000 done, 0 failed\n");
    expire_all(w);
    whole(w, "dead.purge");
    drain(w, BULK_BATCH_MAX);
    expect(w, "u1 reply 7 OK 5000 done, 0 failed\n");
    assert_int_equal(jobs_of(w, "f")->jobs, 0);
}

static void the_end_of_a_hold_fills_the_slots_over_several_rounds(void **state)
{
    enum { FUNCTIONS = 4, SLOTS = DISPATCH_STARTS_MAX / 2 };
    static const char *const names[FUNCTIONS] = {"a", "b", "c", "d"};
    struct world *w = *state;
    w->spec.concurrency = SLOTS;
    w->spec.scale_min = w->spec.scale_max = 1;
    w->unnamed = true;
    hold(w, "test");
    for (unsigned k = 0; k < FUNCTIONS; k++) {
        world_deploy(w, names[k], 2);
        world_tick(w, 50);
        agent_ready(w, 1, k + 1);
        backlog(w, names[k], SLOTS);
    }
    hold(w, "");
    world_tick(w, 50);
    assert_int_equal(lines_with(w, "invoke"), DISPATCH_STARTS_MAX);
    world_tick(w, 10);
    assert_int_equal(lines_with(w, "invoke"), DISPATCH_STARTS_MAX);
}

/* They wait for an instance that does not start. */
static struct world *with_waiting_calls(void **state)
{
    struct world *w = *state;
    w->spec.queue_max = DISPATCH_ENDS_MAX + 1;
    deploy_with(w, 0);
    for (unsigned n = 1; n <= DISPATCH_ENDS_MAX + 1; n++) {
        user_call(w, 1, n, "f", "", 100);
    }
    forget_lines(w);
    return w;
}

static void waiting_calls_time_out_over_several_ticks(void **state)
{
    struct world *w = with_waiting_calls(state);
    world_tick(w, 200);
    assert_int_equal(lines_with(w, "TIMEOUT"), DISPATCH_ENDS_MAX);
    world_tick(w, 10);
    assert_int_equal(lines_with(w, "TIMEOUT"), 1);
}

static void the_calls_of_a_deleted_function_fail_over_several_rounds(void **state)
{
    struct world *w = with_waiting_calls(state);
    user_admin(w, 9000, "function.delete", "f", nullptr, nullptr);
    assert_int_equal(lines_with(w, "NOT_FOUND"), DISPATCH_ENDS_MAX);
    world_tick(w, 50);
    assert_int_equal(lines_with(w, "NOT_FOUND"), 1);
}

static void waits_for_outcomes_end_over_several_ticks(void **state)
{
    struct world *w = warm(state);
    spawn(w, 1, "x");
    for (unsigned n = 1; n <= DISPATCH_ENDS_MAX + 1; n++) {
        user_outcome(w, 1, n, 2, 100);
    }
    world_tick(w, 200);
    assert_int_equal(lines_with(w, "outcome"), DISPATCH_ENDS_MAX);
    world_tick(w, 10);
    assert_int_equal(lines_with(w, "outcome"), 1);
}

enum { PAGE = 4 };

/* Compares a search with a walk through the whole table. Returns the number of matches. */
static size_t search_checked(struct world *w, const struct job_search *s, const struct job *first)
{
    const struct job *found[PAGE];
    size_t count = job_search(w->core, s, first, found, PAGE), seen = 0;
    for (const struct job *j = first; j != nullptr && seen < PAGE;
         j = s->newest ? j->hh.prev : j->hh.next) {
        char id[ID_STRING_BYTES];
        id_format(j->id, INVOCATION_PREFIX, id);
        if ((s->function[0] == '\0' || strcmp(s->function, j->function->name) == 0) &&
            (s->state[0] == '\0' || strcmp(s->state, query_job_state(j)) == 0) &&
            strncmp(id, s->prefix, strlen(s->prefix)) == 0) {
            assert_true(seen < count);
            assert_ptr_equal(found[seen++], j);
        }
    }
    assert_int_equal(count, seen);
    return count;
}

static void searches_find_the_few_invocations_around_a_backlog(void **state)
{
    static const char *const functions[] = {"", "f", "g", "h"};
    static const char *const states[] = {"", "queued", "running", "canceled", "dead", "other"};
    struct world *w = warm(state);
    world_deploy(w, "g", 3);
    spawn(w, 7, "x");
    hold(w, "test");
    backlog(w, "f", 2);
    backlog(w, "g", 1);
    user_admin(w, 7, "invocation.cancel", "", "function", "g");
    backlog(w, "g", 2 * JOB_SEARCH_STEPS_MAX);
    backlog(w, "f", 3);
    forget_lines(w);
    const struct job *oldest = core_catalog(w->core)->jobs.jobs;
    const struct job *newest = ELMT_FROM_HH(oldest->hh.tbl, oldest->hh.tbl->tail);
    for (size_t f = 0; f < countof(functions); f++) {
        for (size_t k = 0; k < countof(states); k++) {
            struct job_search s = {.function = functions[f], .state = states[k], .prefix = ""};
            (void)search_checked(w, &s, oldest->hh.next);
            s.newest = true;
            (void)search_checked(w, &s, newest->hh.prev);
        }
    }
    const struct job_search running = {"", "running", "", true, ""};
    assert_int_equal(search_checked(w, &running, newest), 1);
    char id[ID_STRING_BYTES];
    id_format(newest->id, INVOCATION_PREFIX, id);
    for (size_t size = strlen(id); size > 0; size--) {
        id[size] = '\0';
        assert_true(search_checked(w, &(struct job_search){"", "", id, false, ""}, oldest) > 0);
    }
    assert_int_equal(search_checked(w, &(struct job_search){"", "", "v-8", false, ""}, oldest), 0);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(too_old_invocations_end_a_share_at_a_time),
        LED(another_functions_too_old_invocations_do_not_wait_for_a_backlog),
        LED(the_next_leader_ends_what_was_in_flight),
        LED(a_refusing_log_is_asked_once_a_pause),
        LED(a_request_changes_one_batch_unless_it_asks_for_all),
        LED(canceling_all_ends_although_more_are_spawned),
        LED(canceling_all_stops_when_its_user_leaves),
        LED(deadlines_redrives_and_purges_go_in_batches),
        LED(the_end_of_a_hold_fills_the_slots_over_several_rounds),
        LED(waiting_calls_time_out_over_several_ticks),
        LED(the_calls_of_a_deleted_function_fail_over_several_rounds),
        LED(waits_for_outcomes_end_over_several_ticks),
        LED(searches_find_the_few_invocations_around_a_backlog),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
