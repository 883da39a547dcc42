/* Servers that were ready, and then fail their probes or stall. */
#include "common/manifest/sizes.h"
#include "common/runner/probe_result.h"
#include "proto/routed.h"
#include "tests/unit/scheduler/server_kit.h"

#define POST "POST / HTTP/1.1\r\n\r\n"

enum { IDLE_MS = 3000 };

static void serve_watched(unsigned count)
{
    w->spec.sizes_omitted = SIZE_HEALTH;
    w->spec.web_ready = "/health";
    w->spec.web_idle_ms = IDLE_MS;
    serve(2, 1, count);
}

static struct instance *instance_of(unsigned n)
{
    return instance_find(w->core, instance_n(w, n));
}

static void probe_report(unsigned n, uint32_t result)
{
    struct instance_report r = report_n(w, n, INSTANCE_READY);
    r.probe = result;
    core_receive(w->core, w->now, AGENT_1,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT, .instance_event = {&r, 0}});
    core_check(w->core);
    world_run(w, 100);
}

static bool has_alert(void)
{
    user_query(w, 9, "alerts", "");
    return strstr(w->records, "instance_unhealthy") != nullptr;
}

static struct attempt *post_head(void)
{
    return stream_begin(send_as(POST, (struct id128){}, 0), EVENTS);
}

static void token_send(const struct attempt *a)
{
    struct stream_item one = {.data = bytes_of("x", 1)};
    const struct items items = {.invocation = a->id,
                                .attempt = 1,
                                .offset = a->stream.output.offset,
                                .items = &one,
                                .items_count = 1};
    core_receive(w->core, w->now, AGENT_1,
                 &(struct message){.type = MESSAGE_ITEMS, .items = items});
}

static void leave(const struct attempt *a)
{
    core_receive(w->core, w->now, 1,
                 &(struct message){.type = MESSAGE_CALL_CANCEL, .call_cancel = {a->request}});
}

/* ---- Probes ---- */

static void a_failing_probe_takes_the_work_away_and_replaces_the_instance(void **)
{
    serve_watched(2);
    probe_report(1, 503);
    assert_true(said("start i3"));
    for (unsigned k = 0; k < 4; k++) {
        assert_int_equal(finish(send_get(), STATUS_OK), 2);
    }
    agent_ready(w, 1, 3);
    world_run(w, 100);
    assert_true(said("stop i1 the path of web.ready keeps failing"));
    assert_true(has_alert());
    user_query(w, 9, "why", "f");
    expect_records(w, "is replaced: GET /health keeps getting status 503");
    world_run(w, 300000);
    assert_false(has_alert());
}

static void only_a_probe_acquits_an_instance_that_fails_its_probe(void **)
{
    w->spec.scale_max = 1;
    serve_watched(1);
    probe_report(1, PROBE_UNANSWERED);
    (void)finish(send_get(), STATUS_FAILED);
    assert_int_equal(finish(send_get(), STATUS_OK), 1);
    assert_true(instance_is_leaving(instance_of(1)));
    probe_report(1, PROBE_RECOVERED);
    assert_false(instance_is_leaving(instance_of(1)));
    assert_true(said("stop i2"));
    assert_false(has_alert());
}

static void instances_that_all_fail_keep_serving_while_one_is_replaced(void **)
{
    serve_watched(3);
    for (unsigned n = 1; n <= 6; n++) {
        probe_report((n - 1) % 3 + 1, 503);
    }
    assert_true(said("start i4"));
    assert_false(said("start i6") || said("stop"));
    assert_false(instance_is_leaving(instance_of(3)));
    assert_int_not_equal(finish(send_get(), STATUS_OK), 0);
    user_query(w, 9, "why", "f");
    expect_records(w, "so are all others");
    agent_ready(w, 1, 4);
    probe_report(3, 503);
    assert_true(instance_is_leaving(instance_of(3)));
}

static void a_replacement_that_fails_too_waits_for_the_backoff(void **)
{
    serve_watched(1);
    probe_report(1, 500);
    agent_ready(w, 1, 2);
    world_run(w, 100);
    agent_ended(w, 1, 1, STATUS_OK, "");
    probe_report(2, 500);
    assert_false(said("start i3"));
    user_query(w, 9, "why", "f");
    expect_records(w, "status 500; an earlier replacement did not help");
    world_run(w, 30000);
    probe_report(2, 500);
    assert_true(said("start i3"));
}

static void a_failing_probe_keeps_no_idle_instance(void **)
{
    w->spec.idle_ms = 20000;
    serve_watched(1);
    user_admin(w, 9, "function.scale", "f", "min", "0");
    probe_report(1, 503);
    for (unsigned k = 0; k < 60 && !said("stop i1"); k++) { /* Its replacement never gets ready. */
        forget_lines(w);
        probe_report(1, 503);
        world_run(w, 5000);
    }
    assert_true(said("stop i1"));
}

/* ---- Streams ---- */

static void the_only_instance_is_replaced_if_its_streams_time_out_without_a_body(void **)
{
    serve_watched(1);
    for (unsigned k = 0; k < HEALTH_FAILURES_MAX; k++) {
        assert_false(has_alert());
        (void)finish(post_head(), STATUS_TIMEOUT);
    }
    world_run(w, 100);
    assert_true(said("start i2"));
    assert_true(has_alert());
    expect_records(w, "without a byte of body");
    token_send(post_head());
    assert_false(instance_is_leaving(instance_of(1)));
}

static void a_stream_with_a_body_may_time_out(void **)
{
    serve_watched(1);
    struct attempt *a = post_head();
    token_send(a);
    (void)finish(a, STATUS_TIMEOUT);
    (void)finish(stream_begin(send_as(POST, (struct id128){}, 0), EVENTS "x"), STATUS_TIMEOUT);
    assert_int_equal(instance_of(1)->health.failures, 0);
}

static void a_revision_from_before_version_20_counts_by_the_head(void **)
{
    serve(2, 1, 1);
    (void)finish(post_head(), STATUS_TIMEOUT);
    assert_int_equal(instance_of(1)->health.failures, 0);
}

static void an_event_stream_fails_only_after_web_idle(void **)
{
    serve_watched(1);
    struct attempt *first = stream_begin(send_get(), EVENTS);
    struct attempt *second = stream_begin(send_get(), EVENTS);
    struct attempt *socket = stream_begin(send_get(), UPGRADED);
    world_run(w, IDLE_MS - 500);
    leave(first);
    assert_int_equal(instance_of(1)->health.failures, 0);
    world_run(w, 500);
    leave(second);
    leave(socket);
    assert_int_equal(instance_of(1)->health.failures, 1);
}

static void a_caller_who_gives_up_counts_only_while_no_other_gets_a_body(void **)
{
    serve_watched(1);
    struct attempt *served = post_head(), *first = post_head(), *second = post_head();
    token_send(served);
    world_run(w, 10000);
    leave(first);
    assert_int_equal(instance_of(1)->health.failures, 0);
    leave(served);
    leave(second);
    assert_int_equal(instance_of(1)->health.failures, 1);
}

static void record_send(uint64_t n, uint32_t events, enum status_code code)
{
    struct call_record r = {.invocation = {1, n},
                            .attempt = 1,
                            .instance = instance_n(w, 1),
                            .events = events,
                            .age_us = 1,
                            .user = "user/ci",
                            .kind = ITEM_KIND_HTTP,
                            .stream = STREAM_ALL,
                            .timeout_ms = TIMEOUT_MS,
                            .http_status = 200,
                            .code = code,
                            .message = "",
                            .function = "f"};
    core_receive(w->core, w->now, AGENT_1,
                 &(struct message){.type = MESSAGE_CALL_RECORDS, .call_records = {&r, 1}});
}

static void records_tell_whether_a_routed_stream_has_a_body(void **)
{
    serve_watched(1);
    for (uint64_t n = 1; n <= 3; n++) {
        record_send(n, CALL_BEGUN | CALL_TRIED | CALL_STREAMS | CALL_HEAD_ONLY, STATUS_OK);
    }
    record_send(1, CALL_ENDED | CALL_HEAD_ONLY, STATUS_TIMEOUT);
    record_send(2, CALL_ENDED | CALL_HEAD_ONLY, STATUS_TIMEOUT);
    assert_int_equal(instance_of(1)->health.failures, 2);
    record_send(3, 0, STATUS_OK);
    record_send(3, CALL_ENDED, STATUS_TIMEOUT);
    assert_int_equal(instance_of(1)->health.failures, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_failing_probe_takes_the_work_away_and_replaces_the_instance),
        TEST(only_a_probe_acquits_an_instance_that_fails_its_probe),
        TEST(instances_that_all_fail_keep_serving_while_one_is_replaced),
        TEST(a_replacement_that_fails_too_waits_for_the_backoff),
        TEST(a_failing_probe_keeps_no_idle_instance),
        TEST(the_only_instance_is_replaced_if_its_streams_time_out_without_a_body),
        TEST(a_stream_with_a_body_may_time_out),
        TEST(a_revision_from_before_version_20_counts_by_the_head),
        TEST(an_event_stream_fails_only_after_web_idle),
        TEST(a_caller_who_gives_up_counts_only_while_no_other_gets_a_body),
        TEST(records_tell_whether_a_routed_stream_has_a_body),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
