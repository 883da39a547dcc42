#include "tests/component/payloads/schedulers.h"

#include <sys/stat.h>

enum { BIG = 1 << 20, SMALL = 100 };

static struct world *world_of(void **state)
{
    return *state;
}

/* ---- Conditions ---- */

static bool client_told(void *data)
{
    return ((struct node *)data)->clients_count > 0;
}

static bool put_twice(void *data)
{
    const struct mail *mail = ((struct world *)data)->mails;
    return mail != nullptr && mail->next != nullptr;
}

static bool not_mute(void *data)
{
    return !((struct world *)data)->mute;
}

static bool core_told_twice(void *data)
{
    return ((struct node *)data)->core_count == 2;
}

static bool nothing_on_its_way(void *data)
{
    struct payloads_stats stats = payloads_stats(((struct node *)data)->payloads);
    return stats.storing == 0 && stats.storing_bytes == 0 && stats.loading == 0;
}

/* ---- Messages ---- */

static void result(struct node *n, uint64_t invocation, struct bytes output)
{
    const struct message m = {.type = MESSAGE_RESULT,
                              .result = {.invocation = {1, invocation},
                                         .attempt = 2,
                                         .instance = {3, 4},
                                         .message = "",
                                         .output = output,
                                         .attempt_term = 6,
                                         .durable = true}};
    payloads_receive(n->payloads, AGENT, &m);
}

static bool invoke(struct node *n, const struct digest *d, uint64_t bytes)
{
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = 6,
                              .invoke = {.invocation = {1, 2},
                                         .attempt = 2,
                                         .instance = {3, 4},
                                         .timeout_ms = 50,
                                         .durable = true,
                                         .payload_ref = *d,
                                         .payload_bytes = bytes}};
    return payloads_send(n->payloads, AGENT, &m);
}

static bool cancel(struct node *n, uint32_t attempt)
{
    const struct message m = {
        .type = MESSAGE_CANCEL,
        .term = 6,
        .cancel = {.invocation = {1, 2}, .attempt = attempt, .instance = {3, 4}, .reason = ""}};
    return payloads_send(n->payloads, AGENT, &m);
}

static bool outcome(struct node *n, const struct digest *d, uint64_t bytes)
{
    const struct message m = {.type = MESSAGE_OUTCOME,
                              .request = 8,
                              .outcome = {.message = "",
                                          .leader = "",
                                          .invocation = {1, 2},
                                          .function = "echo",
                                          .tenant = "",
                                          .state = INVOCATION_DONE,
                                          .result_message = "",
                                          .output_ref = *d,
                                          .output_bytes = bytes,
                                          .key = "",
                                          .node = "n1"}};
    return payloads_send(n->payloads, USER, &m);
}

static void expect_fed(const struct node *n, enum status_code code)
{
    const struct told *t = &n->core[0];
    assert_int_equal(n->core_count, 1);
    assert_int_equal(t->peer, AGENT);
    assert_int_equal(t->m.type, MESSAGE_RESULT);
    assert_int_equal(t->m.result.code, code);
    assert_true(t->m.result.durable);
    assert_int_equal(t->m.result.attempt, 2);
    assert_int_equal(t->m.result.attempt_term, 6);
    assert_int_equal(t->m.result.invocation.low, 2);
    assert_int_equal(t->m.result.instance.low, 4);
}

/* ---- In ---- */

static void a_small_payload_goes_to_the_core_as_it_is(void **state)
{
    struct node *n = &world_of(state)->nodes[0];
    node_spawn(n, "echo", pattern(SPAWN_INLINE_BYTES_MAX, 1));
    assert_int_equal(n->core_count, 1);
    const struct spawn *s = &n->core[0].m.spawn;
    assert_int_equal(s->payload.size, SPAWN_INLINE_BYTES_MAX);
    assert_true(digest_is_zero(&s->payload_ref));
    assert_int_equal(s->payload_bytes, 0);
}

static void a_large_payload_is_on_a_majority_before_the_core_hears_of_it(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(SPAWN_INLINE_BYTES_MAX + 1, 1);
    w->hold = true;
    node_spawn(n, "echo", pattern(SPAWN_INLINE_BYTES_MAX + 1, 1));
    struct at here = {w, d, {true, false, false}};
    world_until(w, copies_are, &here);
    world_rest(w);
    assert_int_equal(n->core_count, 0);
    w->hold = false;
    world_until(w, core_told, n);
    assert_true(node_has(&w->nodes[1], &d) || node_has(&w->nodes[2], &d));
    const struct message *m = &n->core[0].m;
    assert_int_equal(m->request, 5);
    assert_int_equal(m->spawn.payload.size, 0);
    assert_int_equal(digest_compare(&m->spawn.payload_ref, &d), 0);
    assert_int_equal(m->spawn.payload_bytes, SPAWN_INLINE_BYTES_MAX + 1);
    assert_string_equal(m->spawn.key, "k");
    assert_int_equal(m->spawn.priority, 3);
    struct at all = {w, d, {true, true, true}};
    world_until(w, copies_are, &all);
}

static void sensitive_payloads_stay_outside_whatever_their_size(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_spawn(n, "phi", pattern(1, 1));
    world_until(w, core_told, n);
    assert_int_equal(n->core[0].m.spawn.payload.size, 0);
    assert_int_equal(n->core[0].m.spawn.payload_bytes, 1);
    assert_false(digest_is_zero(&n->core[0].m.spawn.payload_ref));
}

static void one_scheduler_of_three_may_be_away(void **state)
{
    struct world *w = world_of(state);
    node_stop(&w->nodes[2]);
    node_spawn(&w->nodes[0], "echo", pattern(BIG, 1));
    world_until(w, core_told, &w->nodes[0]);
}

static bool has_it(void *node)
{
    const struct digest d = pattern_digest(BIG, 1);
    return node_has(node, &d);
}

static void without_a_majority_the_client_is_told_to_try_again(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_stop(&w->nodes[1]);
    node_stop(&w->nodes[2]);
    node_spawn(n, "echo", pattern(BIG, 1));
    world_until(w, has_it, n);
    world_rest(w);
    assert_int_equal(n->clients_count, 0);
    world_skip_ms(w, PAYLOAD_SPAWN_MS);
    world_until(w, client_told, n);
    const struct message *m = &n->clients[0].m;
    assert_int_equal(m->type, MESSAGE_SPAWN_REPLY);
    assert_int_equal(m->request, 5);
    assert_int_equal(m->spawn_reply.code, STATUS_UNAVAILABLE);
    assert_int_equal(m->spawn_reply.retry_after_ms, PAYLOAD_RETRY_MS);
    assert_non_null(strstr(m->spawn_reply.message, "1 of the 2 schedulers"));
    assert_int_equal(n->core_count, 0);
}

static void a_scheduler_without_a_vote_does_not_count(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(BIG, 1);
    w->voter[1] = false; /* two voters: both must have it */
    node_stop(&w->nodes[2]);
    node_spawn(n, "echo", pattern(BIG, 1));
    struct at both = {w, d, {true, true, false}};
    world_until(w, copies_are, &both);
    world_rest(w);
    assert_int_equal(n->core_count, 0);
    node_start(&w->nodes[2]);
    world_until(w, core_told, n);
}

static void a_put_lost_with_its_connection_is_sent_again(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    w->hold = true;
    node_spawn(n, "echo", pattern(BIG, 1));
    world_until(w, put_twice, w);
    node_stop(&w->nodes[1]);
    node_stop(&w->nodes[2]);
    w->hold = false;
    world_rest(w);
    assert_int_equal(n->core_count, 0);
    node_start(&w->nodes[1]);
    world_until(w, core_told, n);
}

static void the_core_is_not_told_when_the_client_is_gone(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_spawn(n, "echo", pattern(BIG, 1));
    w->user_gone = true;
    world_until(w, nothing_on_its_way, n);
    assert_int_equal(n->core_count, 0);
    assert_int_equal(n->clients_count, 0);
}

static void a_follower_stores_nothing_and_lets_the_core_answer(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[1];
    node_spawn(n, "echo", pattern(BIG, 1));
    assert_int_equal(n->core_count, 1);
    assert_true(digest_is_zero(&n->core[0].m.spawn.payload_ref));
    world_rest(w);
    assert_int_equal(payloads_stats(n->payloads).count, 0);
}

static void losing_the_lead_meanwhile_is_said(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    w->hold = true;
    node_spawn(n, "echo", pattern(BIG, 1));
    n->leader = false;
    world_until(w, client_told, n);
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_NOT_LEADER);
    assert_string_equal(n->clients[0].m.spawn_reply.leader, "leader:1");
}

static void more_than_four_mebibytes_are_refused(void **state)
{
    struct node *n = &world_of(state)->nodes[0];
    node_spawn(n, "echo", pattern(PAYLOAD_BYTES_MAX + 1, 1));
    assert_int_equal(n->clients_count, 1);
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_LIMIT);
    assert_non_null(strstr(n->clients[0].m.spawn_reply.message, "4 MiB"));
    assert_int_equal(n->core_count, 0);
}

static void four_mebibytes_are_taken(void **state)
{
    struct world *w = world_of(state);
    node_spawn(&w->nodes[0], "echo", pattern(PAYLOAD_BYTES_MAX, 1));
    world_until(w, core_told, &w->nodes[0]);
    assert_int_equal(w->nodes[0].core[0].m.spawn.payload_bytes, PAYLOAD_BYTES_MAX);
}

static void an_unknown_function_costs_no_disk(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_spawn(n, "nobody", pattern(BIG, 1));
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_NOT_FOUND);
    world_rest(w);
    assert_int_equal(payloads_stats(n->payloads).count, 0);
}

static void a_full_store_here_is_a_limit(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_stop(n);
    n->store_config.bytes_max = 1000;
    node_start(n);
    node_spawn(n, "echo", pattern(BIG, 1));
    world_until(w, client_told, n);
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_LIMIT);
    assert_non_null(strstr(n->clients[0].m.spawn_reply.message, "limits.payloads"));
    assert_int_equal(n->core_count, 0);
}

static void full_stores_at_the_others_are_a_limit_at_once(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    for (size_t i = 1; i < NODES; i++) {
        node_stop(&w->nodes[i]);
        w->nodes[i].store_config.bytes_max = 1000;
        node_start(&w->nodes[i]);
    }
    node_spawn(n, "echo", pattern(BIG, 1));
    world_until(w, client_told, n);
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_LIMIT);
}

static void too_many_on_their_way_are_a_limit_with_a_hint(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    w->hold = true;
    for (unsigned i = 0; i <= PAYLOAD_JOB_BYTES_MAX / 2 / PAYLOAD_BYTES_MAX; i++) {
        node_spawn(n, "echo", pattern(PAYLOAD_BYTES_MAX, 1));
    }
    assert_int_equal(n->clients_count, 1);
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_LIMIT);
    assert_int_equal(n->clients[0].m.spawn_reply.retry_after_ms, PAYLOAD_RETRY_MS);
    w->user_gone = true;
    world_until(w, nothing_on_its_way, n);
}

static void a_namespace_at_its_limit_of_payloads_being_stored_stops_no_other(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    w->hold = true;
    for (unsigned i = 0; i <= PAYLOAD_JOBS_MAX; i++) {
        node_spawn(n, "shop/echo", pattern(SPAWN_INLINE_BYTES_MAX + 1, 1));
    }
    assert_int_equal(n->clients_count, 1);
    assert_non_null(strstr(n->clients[0].m.spawn_reply.message, "namespace shop"));
    assert_int_equal(n->storing.own_spawns, PAYLOAD_JOBS_MAX);
    node_spawn(n, "bank/echo", pattern(BIG, 2));
    assert_int_equal(n->storing.own_bytes, 0);
    assert_int_equal(n->storing.bytes, PAYLOAD_JOBS_MAX * (SPAWN_INLINE_BYTES_MAX + 1));
    assert_int_equal(payloads_stats(n->payloads).storing, PAYLOAD_JOBS_MAX + 1);
    w->user_gone = true;
    world_until(w, nothing_on_its_way, n);
}

static void what_the_core_would_refuse_is_not_stored(void **state)
{
    struct node *n = &world_of(state)->nodes[0];
    n->verdict = STATUS_LIMIT;
    node_spawn(n, "echo", pattern(BIG, 1));
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_LIMIT);
    result(n, 1, pattern(BIG, 2));
    assert_int_equal(n->waits_count, 1);
    n->verdict = STATUS_CONFLICT; /* The invocation has ended. */
    result(n, 1, pattern(BIG, 2));
    assert_int_equal(n->core_count, 1);
    assert_true(nothing_on_its_way(n));
}

static void a_spawn_that_is_refused_once_it_is_stored_leaves_no_copy(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_spawn(n, "echo", pattern(BIG, 1));
    n->verdict = STATUS_LIMIT;
    world_until(w, client_told, n);
    assert_int_equal(n->clients[0].m.spawn_reply.code, STATUS_LIMIT);
    assert_int_equal(n->core_count, 0);
    struct at at = {w, pattern_digest(BIG, 1), {true, true, true}};
    world_until(w, copies_are, &at);
    world_rest(w);
    world_skip_ms(w, 10000);
    at = (struct at){w, at.d, {false, false, false}};
    world_until(w, copies_are, &at);
}

/* Stores a spawn's payload on all schedulers while the first one transfers its leadership. */
static struct at spawn_during_transfer(struct world *w)
{
    struct at at = {w, pattern_digest(BIG, 1), {true, true, true}};
    w->nodes[0].transferring = true;
    node_spawn(&w->nodes[0], "echo", pattern(BIG, 1));
    world_until(w, copies_are, &at);
    world_rest(w);
    assert_int_equal(w->nodes[0].core_count, 0);
    return at;
}

static void a_payload_that_is_sent_again_after_a_transfer_is_deleted_without_delay(void **state)
{
    struct world *w = world_of(state);
    struct node *old = &w->nodes[0], *next = &w->nodes[1];
    struct at at = spawn_during_transfer(w);
    old->leader = false;
    next->leader = true;
    world_until(w, client_told, old);
    assert_int_equal(old->clients[0].m.spawn_reply.code, STATUS_NOT_LEADER);
    node_spawn(next, "echo", pattern(BIG, 1));
    world_until(w, core_told, next);
    world_rest(w);
    world_name(w, &at.d);
    world_drop(w, &at.d);
    world_skip_ms(w, 10000);
    at = (struct at){w, at.d, {false, false, false}};
    world_until(w, copies_are, &at);
}

static void a_spawn_goes_on_after_a_failed_transfer(void **state)
{
    struct world *w = world_of(state);
    (void)spawn_during_transfer(w);
    w->nodes[0].transferring = false;
    world_until(w, core_told, &w->nodes[0]);
}

static void a_refused_command_deletes_only_a_payload_that_nothing_names(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    const struct digest named = node_put(n, BIG, 1), unnamed = pattern_digest(BIG, 2);
    world_name(w, &named);
    node_spawn(n, "echo", pattern(BIG, 1));
    node_spawn(n, "echo", pattern(BIG, 2));
    world_until(w, core_told_twice, n);
    struct at at = {w, unnamed, {true, true, true}};
    world_until(w, copies_are, &at);
    payloads_refused(n->payloads, &named);
    payloads_refused(n->payloads, &unnamed);
    world_skip_ms(w, 200000);
    at.has[0] = false;
    world_until(w, copies_are, &at);
    world_rest(w);
    assert_true(node_has(n, &named));
    assert_int_equal(payloads_stats(n->payloads).deleted, 1);
}

/* Spawns the payload with the given seed, has the core refuse it once it is stored, and waits
 * until the copies of a payload that was refused after it are deleted. */
static void spawn_withdrawn(struct world *w, uint8_t seed)
{
    struct node *n = &w->nodes[0];
    const uint8_t seeds[] = {seed, 99};
    struct at at;
    for (size_t i = 0; i < sizeof seeds; i++) {
        node_forget(n);
        n->verdict = STATUS_OK;
        node_spawn(n, "echo", pattern(BIG, seeds[i]));
        n->verdict = STATUS_LIMIT;
        world_until(w, client_told, n);
        at = (struct at){w, pattern_digest(BIG, seeds[i]), {true, true, true}};
        world_until(w, copies_are, &at);
        world_rest(w);
    }
    world_skip_ms(w, 10000);
    at = (struct at){w, at.d, {false, false, false}};
    world_until(w, copies_are, &at);
    world_rest(w);
}

/* The follower has restarted or lags: it has the file of a command that it has not applied. */
static void a_withdrawal_spares_a_file_that_was_there_before(void **state)
{
    struct world *w = world_of(state);
    const struct digest d = node_put(&w->nodes[1], BIG, 1);
    spawn_withdrawn(w, 1);
    assert_true(node_has(&w->nodes[1], &d));
    assert_false(node_has(&w->nodes[2], &d));
}

static void a_withdrawal_spares_the_file_of_a_command_in_flight(void **state)
{
    struct world *w = world_of(state);
    struct at at = {w, pattern_digest(BIG, 1), {true, true, true}};
    node_spawn(&w->nodes[0], "echo", pattern(BIG, 1));
    world_until(w, core_told, &w->nodes[0]);
    world_until(w, copies_are, &at);
    /* The follower applies the refusal of an earlier command, whose put it never got. */
    payloads_refused(w->nodes[1].payloads, &at.d);
    spawn_withdrawn(w, 1);
    assert_true(copies_are(&at));
    world_name(w, &at.d);
    world_skip_ms(w, 200000);
    spawn_withdrawn(w, 1);
    assert_true(copies_are(&at));
}

static void a_large_output_is_named_in_the_result(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(BIG, 2);
    result(n, 1, pattern(BIG, 2));
    world_until(w, core_told, n);
    const struct result *r = &n->core[0].m.result;
    assert_int_equal(n->core[0].peer, AGENT);
    assert_int_equal(r->output.size, 0);
    assert_int_equal(digest_compare(&r->output_ref, &d), 0);
    assert_int_equal(r->output_bytes, BIG);
    assert_int_equal(r->attempt_term, 6);
}

static void outputs_of_sensitive_invocations_stay_outside(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    result(n, 1, pattern(SMALL, 2));
    assert_int_equal(n->core[0].m.result.output.size, SMALL);
    result(n, 7, pattern(SMALL, 2));
    assert_int_equal(n->core_count, 1);
    struct digest d = pattern_digest(SMALL, 2);
    struct at all = {w, d, {true, true, true}};
    world_until(w, copies_are, &all);
    world_until(w, core_told_twice, n);
    assert_int_equal(n->core[1].m.result.output.size, 0);
    assert_int_equal(n->core[1].m.result.output_bytes, SMALL);
}

static void an_output_that_finds_no_majority_waits_for_its_agent(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_stop(&w->nodes[1]);
    node_stop(&w->nodes[2]);
    result(n, 1, pattern(BIG, 2));
    result(n, 1, pattern(BIG, 2));
    assert_int_equal(payloads_stats(n->payloads).storing, 1);
    world_rest(w);
    world_skip_ms(w, PAYLOAD_RESULT_MS);
    world_until(w, nothing_on_its_way, n);
    assert_int_equal(n->core_count, 0);
    node_start(&w->nodes[1]);
    result(n, 1, pattern(BIG, 2));
    world_until(w, core_told, n);
    assert_int_equal(n->core[0].m.result.output_bytes, BIG);
}

static bool output_waits(void *data)
{
    return ((struct node *)data)->waits_count > 0;
}

static void a_full_store_tells_the_core_that_the_attempt_is_over(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    node_stop(n);
    n->store_config.bytes_max = 1000;
    node_start(n);
    result(n, 1, pattern(BIG, 2));
    world_until(w, output_waits, n);
    assert_int_equal(n->core_count, 0);
}

static void an_output_over_four_mebibytes_fails_its_attempt(void **state)
{
    struct node *n = &world_of(state)->nodes[0];
    result(n, 1, pattern(PAYLOAD_BYTES_MAX + 1, 2));
    assert_int_equal(n->core[0].m.result.code, STATUS_FAILED);
    assert_int_equal(n->core[0].m.result.output.size, 0);
}

/* ---- Out ---- */

static void an_invoke_gets_its_payload_from_the_disk(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    assert_true(invoke(n, &d, BIG));
    world_until(w, client_told, n);
    const struct message *m = &n->clients[0].m;
    assert_int_equal(n->clients[0].peer, AGENT);
    assert_int_equal(m->type, MESSAGE_INVOKE);
    assert_int_equal(m->term, 6);
    assert_true(bytes_equal(m->invoke.payload, pattern(BIG, 3)));
    assert_true(digest_is_zero(&m->invoke.payload_ref));
    assert_int_equal(m->invoke.timeout_ms, 50);
    assert_true(m->invoke.durable);
}

static void messages_without_a_payload_pass(void **state)
{
    struct node *n = &world_of(state)->nodes[0];
    const struct digest none = {};
    assert_false(invoke(n, &none, 0));
    assert_false(outcome(n, &none, 0));
    assert_false(cancel(n, 2));
}

static void a_payload_that_is_not_here_is_fetched_and_kept(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(&w->nodes[2], BIG, 3);
    world_name(w, &d);
    assert_true(invoke(n, &d, BIG));
    world_until(w, client_told, n);
    assert_true(bytes_equal(n->clients[0].m.invoke.payload, pattern(BIG, 3)));
    struct at here = {w, d, {true, true, true}};
    world_skip_ms(w, 2000); /* the other one looks for it by then */
    world_until(w, copies_are, &here);
}

static void bytes_that_are_not_the_payload_are_refused(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(&w->nodes[1], BIG, 3);
    (void)node_put(&w->nodes[2], BIG, 3);
    w->lie = true; /* the one that is asked first does, whichever that is */
    assert_true(invoke(n, &d, BIG));
    world_until(w, client_told, n);
    assert_false(w->lie);
    assert_true(bytes_equal(n->clients[0].m.invoke.payload, pattern(BIG, 3)));
}

static bool mail_waits(void *data)
{
    return ((struct world *)data)->mails != nullptr;
}

static void a_busy_scheduler_is_asked_again(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0], *busy = &w->nodes[1];
    struct digest d = node_put(busy, BIG, 3);
    assert_true(invoke(busy, &d, BIG));
    world_until(w, client_told, busy); /* It is in the cache. */
    busy->queued = PAYLOAD_ROOM_BYTES;
    assert_true(invoke(n, &d, BIG));
    world_rest(w);
    assert_int_equal(n->clients_count, 0);
    node_forget(busy);
    world_rest(w);
    assert_int_equal(n->clients_count, 0);
    assert_int_equal(n->core_count, 0);
    busy->queued = 0;
    world_until(w, client_told, n);
}

static void a_busy_scheduler_is_not_waited_for_without_end(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(&w->nodes[1], BIG, 3);
    w->nodes[1].queued = PAYLOAD_ROOM_BYTES;
    assert_true(invoke(n, &d, BIG));
    world_rest(w);
    world_skip_ms(w, PAYLOAD_LOAD_MS);
    world_until(w, core_told, n);
    expect_fed(n, STATUS_UNAVAILABLE);
    assert_int_equal(n->lost_count, 0);
    world_until(w, one_missing, n); /* The fetch has ended. */
}

static void a_payload_that_was_read_for_a_full_link_is_not_sent(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[1];
    struct digest d = node_put(n, BIG, 3);
    const struct message get = {
        .type = MESSAGE_PAYLOAD_GET, .request = 4, .payload_get = {.digest = d}};
    w->hold = true;
    payloads_receive(n->payloads, NODE, &get);
    n->queued = PAYLOAD_ROOM_BYTES;
    world_until(w, mail_waits, w);
    assert_true(w->mails->bytes.size < BIG);
}

static void a_damaged_payload_is_mended_from_another(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    char hex[DIGEST_STRING_BYTES], path[2 * PATH_BYTES];
    struct digest d = node_put(n, BIG, 3);
    (void)node_put(&w->nodes[1], BIG, 3);
    digest_format(&d, hex);
    (void)snprintf(path, sizeof path, "%s/%.2s/%s", n->path, hex, hex + 2);
    assert_int_equal(truncate(path, 5), 0);
    assert_true(invoke(n, &d, BIG));
    world_until(w, client_told, n);
    assert_true(bytes_equal(n->clients[0].m.invoke.payload, pattern(BIG, 3)));
    struct at both = {w, d, {true, true, false}};
    world_until(w, copies_are, &both);
    assert_int_equal(payloads_stats(n->payloads).corrupt, 1);
}

static void an_input_that_nobody_has_ends_the_attempt(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(BIG, 3);
    assert_true(invoke(n, &d, BIG));
    assert_int_equal(n->core_count, 0);
    world_until(w, core_told, n);
    expect_fed(n, STATUS_UNAVAILABLE);
    assert_int_equal(n->lost_count, 1);
    assert_int_equal(n->clients_count, 0);
}

static void an_input_that_one_who_is_away_may_have_is_not_lost(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(&w->nodes[1], BIG, 3);
    node_stop(&w->nodes[1]);
    assert_true(invoke(n, &d, BIG));
    world_until(w, core_told, n);
    expect_fed(n, STATUS_UNAVAILABLE);
    assert_int_equal(n->lost_count, 0);
}

static void a_silent_scheduler_is_given_up(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(&w->nodes[1], BIG, 3);
    (void)node_put(&w->nodes[2], BIG, 3);
    w->mute = true; /* the one that is asked first never answers */
    assert_true(invoke(n, &d, BIG));
    world_until(w, not_mute, w);
    world_rest(w);
    assert_int_equal(n->clients_count, 0);
    world_skip_ms(w, PAYLOAD_ASK_MS);
    world_until(w, client_told, n);
    assert_true(bytes_equal(n->clients[0].m.invoke.payload, pattern(BIG, 3)));
}

static void a_payload_that_does_not_come_in_time_ends_the_attempt(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(BIG, 3);
    w->hold = true;
    assert_true(invoke(n, &d, BIG));
    world_rest(w);
    assert_int_equal(n->core_count, 0);
    world_skip_ms(w, PAYLOAD_LOAD_MS);
    world_until(w, core_told, n);
    expect_fed(n, STATUS_UNAVAILABLE);
}

static void a_cancel_that_overtakes_its_invoke_drops_it(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    assert_true(invoke(n, &d, BIG));
    assert_false(cancel(n, 1)); /* another attempt's */
    assert_true(cancel(n, 2));
    assert_int_equal(n->core_count, 0); /* never from inside */
    world_until(w, core_told, n);
    world_rest(w);
    expect_fed(n, STATUS_CANCELED);
    assert_int_equal(n->clients_count, 0);
    assert_false(cancel(n, 2));
}

static void an_agent_that_reads_slowly_is_waited_for(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    n->queued = PAYLOAD_ROOM_BYTES;
    assert_true(invoke(n, &d, BIG));
    world_rest(w);
    assert_int_equal(n->clients_count, 0);
    assert_int_equal(n->sent_count, 0); /* The attempt's time has not begun. */
    n->queued = 0;
    world_until(w, client_told, n);
    assert_int_equal(n->sent_count, 1);
}

static void an_agent_that_left_is_sent_nothing(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    assert_true(invoke(n, &d, BIG));
    w->agent_gone = true;
    world_until(w, nothing_on_its_way, n);
    assert_int_equal(n->clients_count, 0);
    assert_int_equal(n->core_count, 0);
}

static void an_outcome_gets_its_output(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    assert_true(outcome(n, &d, BIG));
    world_until(w, client_told, n);
    const struct message *m = &n->clients[0].m;
    assert_int_equal(m->type, MESSAGE_OUTCOME);
    assert_int_equal(m->request, 8);
    assert_int_equal(m->outcome.code, STATUS_OK);
    assert_true(bytes_equal(m->outcome.output, pattern(BIG, 3)));
    assert_string_equal(m->outcome.node, "n1");
}

static void an_outcome_waits_for_a_slow_reader_beyond_its_time(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    n->queued = PAYLOAD_ROOM_BYTES;
    assert_true(outcome(n, &d, BIG));
    world_skip_ms(w, 2 * PAYLOAD_LOAD_MS);
    world_rest(w);
    assert_int_equal(n->clients_count, 0);
    n->queued = 0;
    world_until(w, client_told, n);
    assert_int_equal(n->clients[0].m.outcome.output.size, BIG);
}

static void a_canceled_outcome_is_not_sent(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 3);
    assert_true(outcome(n, &d, BIG));
    payloads_cancel(n->payloads, AGENT, 8);
    assert_int_equal(payloads_stats(n->payloads).loading, 1);
    payloads_cancel(n->payloads, USER, 8);
    world_until(w, nothing_on_its_way, n);
    assert_int_equal(n->clients_count, 0);
}

static void an_output_that_nobody_has_is_said(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(BIG, 3);
    assert_true(outcome(n, &d, BIG));
    world_until(w, client_told, n);
    assert_int_equal(n->clients[0].m.outcome.code, STATUS_UNAVAILABLE);
    assert_int_equal(n->clients[0].m.outcome.state, INVOCATION_DONE);
    assert_int_equal(n->core_count, 0);
}

/* ---- Ends ---- */

static void stopping_in_the_middle_of_everything_leaves_nothing(void **state)
{
    struct world *w = world_of(state);
    struct node *n = &w->nodes[0];
    struct digest here = node_put(n, BIG, 12), there = node_put(&w->nodes[1], BIG, 13);
    world_name(w, &there);
    world_rest(w);
    payloads_dropped(n->payloads, &here);
    world_skip_ms(w, 10000);
    payloads_tick(n->payloads);
    for (uint8_t i = 0; i < 20; i++) {
        node_spawn(n, "echo", pattern(BIG, i));
        result(n, 1, pattern(BIG, (uint8_t)(100 + i)));
    }
    assert_true(invoke(n, &there, BIG));
    assert_true(outcome(n, &here, BIG));
    node_stop(n);
    assert_int_equal(n->clients_count, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_small_payload_goes_to_the_core_as_it_is),
        TEST(a_large_payload_is_on_a_majority_before_the_core_hears_of_it),
        TEST(sensitive_payloads_stay_outside_whatever_their_size),
        TEST(one_scheduler_of_three_may_be_away),
        TEST(without_a_majority_the_client_is_told_to_try_again),
        TEST(a_scheduler_without_a_vote_does_not_count),
        TEST(a_put_lost_with_its_connection_is_sent_again),
        TEST(the_core_is_not_told_when_the_client_is_gone),
        TEST(a_follower_stores_nothing_and_lets_the_core_answer),
        TEST(losing_the_lead_meanwhile_is_said),
        TEST(more_than_four_mebibytes_are_refused),
        TEST(four_mebibytes_are_taken),
        TEST(an_unknown_function_costs_no_disk),
        TEST(a_full_store_here_is_a_limit),
        TEST(full_stores_at_the_others_are_a_limit_at_once),
        TEST(too_many_on_their_way_are_a_limit_with_a_hint),
        TEST(a_namespace_at_its_limit_of_payloads_being_stored_stops_no_other),
        TEST(what_the_core_would_refuse_is_not_stored),
        TEST(a_spawn_that_is_refused_once_it_is_stored_leaves_no_copy),
        TEST(a_payload_that_is_sent_again_after_a_transfer_is_deleted_without_delay),
        TEST(a_spawn_goes_on_after_a_failed_transfer),
        TEST(a_refused_command_deletes_only_a_payload_that_nothing_names),
        TEST(a_withdrawal_spares_a_file_that_was_there_before),
        TEST(a_withdrawal_spares_the_file_of_a_command_in_flight),
        TEST(a_large_output_is_named_in_the_result),
        TEST(outputs_of_sensitive_invocations_stay_outside),
        TEST(an_output_that_finds_no_majority_waits_for_its_agent),
        TEST(a_full_store_tells_the_core_that_the_attempt_is_over),
        TEST(an_output_over_four_mebibytes_fails_its_attempt),
        TEST(an_invoke_gets_its_payload_from_the_disk),
        TEST(messages_without_a_payload_pass),
        TEST(a_payload_that_is_not_here_is_fetched_and_kept),
        TEST(bytes_that_are_not_the_payload_are_refused),
        TEST(a_busy_scheduler_is_asked_again),
        TEST(a_busy_scheduler_is_not_waited_for_without_end),
        TEST(a_payload_that_was_read_for_a_full_link_is_not_sent),
        TEST(a_damaged_payload_is_mended_from_another),
        TEST(an_input_that_nobody_has_ends_the_attempt),
        TEST(an_input_that_one_who_is_away_may_have_is_not_lost),
        TEST(a_silent_scheduler_is_given_up),
        TEST(a_payload_that_does_not_come_in_time_ends_the_attempt),
        TEST(a_cancel_that_overtakes_its_invoke_drops_it),
        TEST(an_agent_that_reads_slowly_is_waited_for),
        TEST(an_agent_that_left_is_sent_nothing),
        TEST(an_outcome_gets_its_output),
        TEST(an_outcome_waits_for_a_slow_reader_beyond_its_time),
        TEST(a_canceled_outcome_is_not_sent),
        TEST(an_output_that_nobody_has_is_said),
        TEST(stopping_in_the_middle_of_everything_leaves_nothing),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
