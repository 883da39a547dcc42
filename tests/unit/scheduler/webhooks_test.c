/* Gateways as members, and what the leader posts to the alert webhook and the heartbeat URL. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/server/webhook_request.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

#define URL "https://hooks.example/secret-path"

enum { GATEWAY = 7, SECOND = 1000, STEP_MS = 250 };

static void (*world_send)(void *data, uint64_t peer, const struct message *m);

/* The receivers. A notice is a line: +ID when it began, and -ID when it ended. */
static struct {
    const char *failure; /* of the alert webhook */
    bool hangs;
    char notices[8 << 10];
    struct webhook_post last;
    unsigned tries, heartbeats;
} far;

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    if (peer != GATEWAY) {
        world_send(data, peer, m);
    }
}

static struct status apply(struct world *w, struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    return world_apply(w, &cmd);
}

static void posts_serve(struct world *w)
{
    static struct webhook_post post;
    if (webhook_posts_take(w->core, w->now, WEBHOOK_HEARTBEAT, &post)) {
        far.heartbeats++;
        webhook_posts_report(w->core, w->now, &post, nullptr);
    }
    if (!webhook_posts_take(w->core, w->now, WEBHOOK_ALERTS, &post)) {
        return;
    }
    far.tries++;
    far.last = post;
    for (size_t i = 0; i < post.count && far.failure == nullptr && !far.hangs; i++) {
        const size_t used = strlen(far.notices);
        (void)snprintf(far.notices + used, sizeof far.notices - used, "%c%s\n",
                       post.notices[i].ended ? '-' : '+', post.notices[i].id);
    }
    if (!far.hangs) {
        webhook_posts_report(w->core, w->now, &post, far.failure);
    }
}

static void run(struct world *w, uint64_t seconds)
{
    for (uint64_t ms = 0; ms < seconds * SECOND; ms += STEP_MS) {
        world_run(w, STEP_MS);
        posts_serve(w);
        world_commit(w);
        forget_lines(w);
    }
}

static void expect_notices(const char *lines)
{
    assert_string_equal(far.notices, lines);
    far.notices[0] = '\0';
}

static void expect_answer(struct world *w, const char *what, const char *name, const char *text)
{
    user_query(w, 70, what, name);
    forget_lines(w);
    expect_records(w, text);
    assert_null(strstr(w->records, "example"));
}

static void admin(struct world *w, const char *action, const char *name, const char *key,
                  const char *value, const char *answer)
{
    user_admin(w, 71, action, name, key, value);
    assert_non_null(strstr(w->text, answer));
    assert_null(strstr(w->text, "example"));
    forget_lines(w);
}

static void gateway_ask(struct world *w)
{
    struct web_gateway said = {.domain = "", .certificate = ""};
    core_receive(w->core, w->now, GATEWAY,
                 &(struct message){.type = MESSAGE_WEB_LIST_GET,
                                   .request = 9,
                                   .web_list_get = {.after = "", .gateway = &said}});
}

static void gateway_up(struct world *w)
{
    core_peer_open(w->core, w->now, GATEWAY, &(struct identity){.role = ROLE_WEB, .name = {"w1"}});
    gateway_ask(w);
    run(w, 1);
}

static void gateway_down(struct world *w)
{
    core_peer_close(w->core, w->now, GATEWAY);
}

static void leader_change(struct world *w)
{
    world_follow(w, "elsewhere:1");
    world_lead(w, WORLD_TERM); /* The agents of the world know no other term. */
    agent_close(w, 1);
    agent_up(w, 1);
}

static void node_lose(struct world *w)
{
    agent_up(w, 2);
    agent_close(w, 2);
    run(w, 6);
}

static void node_return(struct world *w)
{
    agent_up(w, 2);
    w->alive[2] = true;
}

static int setup(void **state)
{
    const int rc = world_setup_led(state);
    struct world *w = *state;
    memset(&far, 0, sizeof far);
    world_send = w->core->env.send;
    w->core->env.send = on_send;
    w->alive[1] = true;
    admin(w, "webhook.set", "alerts", "url", URL, "71 OK");
    admin(w, "webhook.set", "heartbeat", "url", URL, "71 OK");
    return rc;
}

/* ---- Gateways ---- */

static void a_dead_gateway_is_lost_also_for_a_new_leader(void **state)
{
    struct world *w = *state;
    w->spec.web = true;
    world_deploy(w, "app", 2);
    gateway_up(w);
    expect_answer(w, "gateways", "", "name=w1 state=ready");
    gateway_down(w);
    leader_change(w);
    expect_answer(w, "gateways", "", "name=w1 state=away");
    expect_answer(w, "why", "app", "no gateway serves app: gateway w1 is not connected");
    run(w, 50);
    expect_answer(w, "gateways", "", "name=w1 state=lost");
    expect_answer(w, "alerts", "", "command=skep gateway remove w1");
    expect_notices("+gateway_lost/w1\n");
    assert_int_equal(core_stats(w->core).gateways, 1);
    assert_int_equal(core_stats(w->core).gateways_ready, 0);
    gateway_up(w);
    run(w, 15);
    expect_notices("-gateway_lost/w1\n");
    assert_int_equal(core_stats(w->core).gateways_ready, 1);
}

static void a_restart_of_a_gateway_raises_no_alert(void **state)
{
    struct world *w = *state;
    gateway_up(w);
    gateway_down(w);
    run(w, 40);
    gateway_up(w);
    run(w, 20);
    expect_notices("");
}

static void a_gateway_that_crashes_after_each_start_is_lost(void **state)
{
    struct world *w = *state;
    for (int i = 0; i < 20; i++) {
        gateway_up(w);
        gateway_down(w);
        run(w, 2);
    }
    expect_notices("+gateway_lost/w1\n");
}

static void a_gateway_that_leaves_or_is_removed_or_revoked_is_forgotten(void **state)
{
    struct world *w = *state;
    const struct catalog *k = core_catalog(w->core);
    const struct command leave = {.type = COMMAND_GATEWAY,
                                  .command_gateway = {.name = "w1", .forget = true}};
    gateway_up(w);
    assert_int_equal(apply(w, leave).code, STATUS_OK);
    run(w, 10);
    assert_null(k->gateways);
    gateway_down(w);
    gateway_up(w);
    admin(w, "gateway.remove", "w1", nullptr, nullptr, "71 CONFLICT");
    admin(w, "gateway.remove", "w9", nullptr, nullptr, "71 NOT_FOUND");
    gateway_down(w);
    admin(w, "gateway.remove", "w1", "temporary", "yes", "71 OK");
    assert_null(k->revoked);
    gateway_up(w);
    gateway_down(w);
    admin(w, "gateway.remove", "w1", nullptr, nullptr, "71 OK");
    assert_non_null(catalog_revoked_find(k, "web", "w1"));
    struct command admit = {.type = COMMAND_GATEWAY, .command_gateway.name = "w1"};
    assert_int_equal(apply(w, admit).code, STATUS_DENIED);
    admit.command_gateway.name = "w2";
    assert_int_equal(apply(w, admit).code, STATUS_OK);
    admin(w, "ca.revoke", "web/w2", nullptr, nullptr, "71 OK");
    assert_null(k->gateways);
}

static void the_table_of_gateways_is_bounded(void **state)
{
    struct world *w = *state;
    for (unsigned i = 0; i <= CATALOG_GATEWAYS_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "g%u", i);
        assert_int_equal(
            apply(w, (struct command){.type = COMMAND_GATEWAY, .command_gateway.name = name}).code,
            i < CATALOG_GATEWAYS_MAX ? STATUS_OK : STATUS_LIMIT);
    }
    gateway_up(w);
    expect_answer(w, "gateways", "", "name=w1 state=ready");
}

/* ---- The heartbeat ---- */

static unsigned heartbeats_in(struct world *w, uint64_t seconds)
{
    far.heartbeats = 0;
    run(w, seconds);
    return far.heartbeats;
}

static void the_heartbeat_needs_a_leader_and_a_gateway_if_there_is_any(void **state)
{
    struct world *w = *state;
    assert_int_equal(heartbeats_in(w, 60), 2);
    gateway_up(w);
    assert_int_equal(heartbeats_in(w, 60), 2);
    gateway_down(w);
    assert_int_equal(heartbeats_in(w, 60), 0);
    expect_answer(w, "webhooks", "", "name=heartbeat state=withheld");
    admin(w, "gateway.remove", "w1", nullptr, nullptr, "71 OK");
    assert_int_equal(heartbeats_in(w, 2), 1);
    world_follow(w, "elsewhere:1");
    assert_int_equal(heartbeats_in(w, 60), 0);
}

static void web_functions_without_any_gateway_stop_the_heartbeat(void **state)
{
    struct world *w = *state;
    w->spec.web = true;
    world_deploy(w, "app", 2);
    assert_int_equal(heartbeats_in(w, 60), 0);
    gateway_up(w);
    assert_int_equal(heartbeats_in(w, 60), 2);
}

static void a_hanging_webhook_does_not_delay_the_heartbeat(void **state)
{
    struct world *w = *state;
    far.hangs = true;
    node_lose(w);
    assert_int_equal(heartbeats_in(w, 60), 2);
    assert_int_equal(far.tries, 1);
}

/* ---- Alerts ---- */

static void failed_posts_are_retried_in_order_and_raise_an_alert(void **state)
{
    struct world *w = *state;
    far.failure = "the receiver answered HTTP 500";
    node_lose(w);
    node_return(w);
    run(w, 120);
    assert_in_range(far.tries, 6, 9);
    assert_int_equal(core_stats(w->core).alert_posts_failed, far.tries);
    expect_answer(w, "alerts", "", "alert=webhook_fails/alerts");
    expect_answer(w, "webhooks", "", "state=failing accepted_ms=0 queued=2 why=the receiver");
    far.failure = nullptr;
    run(w, 45);
    expect_notices("+webhook_fails/alerts\n+node_lost/n2\n-node_lost/n2\n-webhook_fails/alerts\n");
    expect_answer(w, "webhooks", "", "name=alerts state=ok");
    assert_null(core_catalog(w->core)->webhooks.posted);
}

static void a_new_leader_repeats_no_alert_and_posts_its_end(void **state)
{
    struct world *w = *state;
    node_lose(w);
    expect_notices("+node_lost/n2\n");
    leader_change(w);
    run(w, 120);
    expect_notices("");
    leader_change(w);
    node_return(w);
    run(w, ALERT_QUEUE_INHERITED_MS / SECOND + 2);
    expect_notices("-node_lost/n2\n");
}

static void a_new_leader_posts_what_the_last_could_not(void **state)
{
    struct world *w = *state;
    far.hangs = true;
    node_lose(w);
    const struct webhook_post stale = far.last;
    far.hangs = false;
    leader_change(w);
    webhook_posts_report(w->core, w->now, &stale, nullptr);
    run(w, 10);
    expect_notices("+node_lost/n2\n");
}

static void a_new_url_hears_the_open_alerts(void **state)
{
    struct world *w = *state;
    node_lose(w);
    admin(w, "webhook.set", "alerts", "url", URL "2", "71 OK");
    run(w, 3);
    expect_notices("+node_lost/n2\n+node_lost/n2\n");
    admin(w, "webhook.remove", "alerts", nullptr, nullptr, "71 OK");
    admin(w, "webhook.remove", "alerts", nullptr, nullptr, "71 NOT_FOUND");
    node_return(w);
    run(w, 10);
    expect_notices("");
    expect_answer(w, "webhooks", "", "name=alerts state=unset");
}

/* One pass of the alerts, in which each of these namespaces has so many new alerts. */
static void storm(struct world *w, struct alert_queue *q, unsigned spaces, unsigned count)
{
    static unsigned number;
    alerts_clear(w->core);
    w->core->alerts.pass = ++number;
    for (unsigned i = 0; i < spaces * count; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "storm%u/f%u-%u", i % spaces, number, i);
        alert_raise(w->core, w->now,
                    &(struct alert_found){.kind = ALERT_START_FAILS, .object = name, .command = ""},
                    "Traceback");
    }
    alert_queue_follow(q, &w->core->alerts, w->now);
}

static void a_storm_crowds_out_neither_the_cluster_nor_another_team(void **state)
{
    static struct alert_notice next[ALERT_NOTICES_MAX];
    struct world *w = *state;
    struct alert_queue q = {.entries = nullptr};
    for (unsigned i = 0; i < 10; i++) {
        storm(w, &q, 1, 200);
    }
    assert_int_equal(alert_queue_due(&q, w->now), ALERT_QUEUE_SHARED_MAX);
    w->now.mono_us += 1000000;
    const struct alert_found late[] = {
        {.kind = ALERT_DEAD_LETTERS, .object = "ml/f", .command = ""},
        {.kind = ALERT_NAMESPACE_FULL, .object = "shop", .command = ""},
        {.kind = ALERT_NODE_LOST, .object = "n1", .command = ""},
        {.kind = ALERT_NODE_LOST, .object = "n2", .command = ""}};
    for (size_t i = 0; i < countof(late); i++) {
        alert_raise(w->core, w->now, &late[i], "text");
    }
    alert_queue_follow(&q, &w->core->alerts, w->now);
    assert_int_equal(alert_queue_next(&q, w->now, next), ALERT_NOTICES_MAX);
    assert_string_equal(next[1].id, "node_lost/n2");
    assert_string_equal(next[2].space.text, "shop");
    assert_string_equal(next[ALERT_NOTICES_MAX - 1].id, "dead_letters/ml/f");
    for (size_t i = 0; i < ALERT_NOTICES_MAX; i++) {
        assert_string_equal(next[i].text, i < 2 ? "text" : "");
    }
    storm(w, &q, 100, 1);
    alert_queue_next(&q, w->now, next);
    assert_string_equal(next[1].id, "node_lost/n2");
    alert_queue_close(&q);
}

static void blocked_minimums_count_for_their_namespace(void **state)
{
    static struct alert_notice next[ALERT_NOTICES_MAX];
    struct world *w = *state;
    struct alert_queue q = {.entries = nullptr};
    alert_raise(
        w->core, w->now,
        &(struct alert_found){.kind = ALERT_MINIMUMS_BLOCK, .object = "ml/f", .command = ""},
        "text");
    w->now.mono_us += UINT64_C(3600) * 1000000;
    alert_queue_follow(&q, &w->core->alerts, w->now);
    assert_int_equal(alert_queue_next(&q, w->now, next), 1);
    assert_string_equal(next[0].space.text, "ml");
    alert_queue_close(&q);
    alert_queue_told(&q, next); /* The answer may come after a pause has emptied the queue. */
    assert_int_equal(alert_queue_due(&q, w->now), 0);
}

static void a_users_reason_is_not_posted(void **state)
{
    struct world *w = *state;
    admin(w, "setting.set", HOLD_SETTING, "value", "a fire", "71 OK");
    run(w, 3);
    expect_notices("+work_held/cluster\n");
    assert_string_equal(far.last.notices[0].text, "");
}

static void the_body_escapes_slacks_markup(void **)
{
    static const struct webhook_post post = {
        .notices = {{.id = "disk_low/web/w1",
                     .since_ms = 5,
                     .text = "<!channel> @here & \"a\"\n\xff",
                     .command = "skep alerts"},
                    {.id = "calls_fail/ml/f", .space = {"ml"}, .ended = true}},
        .count = 2};
    struct buffer body = {};
    assert_true(status_is_ok(webhook_request_body(&post, "prod", &body)));
    assert_true(status_is_ok(buffer_append(&body, "", 1)));
    assert_string_equal(
        (const char *)body.data,
        "{\"text\":\"[prod] ALERT disk_low/web/w1: &lt;!channel&gt; @\xe2\x80\x8bhere &amp; "
        "\\\"a\\\" ? (skep alerts)\\n[prod] ended: calls_fail/ml/f\",\"mrkdwn\":false,"
        "\"parse\":\"none\",\"unfurl_links\":false,\"event\":\"alerts\",\"cluster\":\"prod\","
        "\"alerts\":[{\"state\":\"began\",\"alert\":\"disk_low/web/w1\",\"kind\":\"disk_low\","
        "\"object\":\"web/w1\",\"namespace\":\"\",\"since_ms\":5,"
        "\"text\":\"<!channel> @here & \\\"a\\\"\\n?\",\"command\":\"skep alerts\"},"
        "{\"state\":\"ended\",\"alert\":\"calls_fail/ml/f\",\"kind\":\"calls_fail\","
        "\"object\":\"ml/f\",\"namespace\":\"ml\",\"since_ms\":0,\"text\":\"\","
        "\"command\":\"\"}]}");
    buffer_close(&body);
}

static void quote_expect(const char *body, const char *expected)
{
    struct webhook_answer answer = {.size = 0};
    char quote[WEBHOOK_ANSWER_BYTES_MAX + 1];
    const bool fits = webhook_answer_add(&answer, bytes_of(body, strlen(body)));
    assert_int_equal(fits, strlen(body) <= WEBHOOK_ANSWER_BYTES_MAX);
    webhook_answer_quote(&answer, URL, quote);
    assert_string_equal(quote, expected);
}

static void a_quoted_answer_is_one_bounded_line_without_the_url(void **)
{
    char body[WEBHOOK_ANSWER_BYTES_MAX + 2];
    quote_expect("\r\n\033[2Jtoo\tl\xc3\xa4ng\xc2\x9b\xff!\n", "[2Jtoo l\xc3\xa4ng !");
    quote_expect("no route " URL, "no route *://*.*/*");
    quote_expect("to=%2Fsecret-path", "to=%*");
    (void)snprintf(body, sizeof body, "a%*s", WEBHOOK_ANSWER_BYTES_MAX - 1, "end");
    quote_expect(body, "a end");
    (void)snprintf(body, sizeof body, "a%*s", WEBHOOK_ANSWER_BYTES_MAX, "secr");
    quote_expect(body, "a");
}

/* ---- The state ---- */

static void a_bad_url_is_refused_without_being_repeated(void **state)
{
    static const char *const bad[] = {"",
                                      "file:///example",
                                      "https://",
                                      "https:///example",
                                      "hooks.example",
                                      "https://example/a b",
                                      "https://example/\n"};
    struct world *w = *state;
    char url[WEBHOOK_URL_BYTES_MAX + 2] = "https://";
    for (size_t i = 0; i < countof(bad); i++) {
        admin(w, "webhook.set", "alerts", "url", bad[i], "71 INVALID");
    }
    admin(w, "webhook.set", URL, "url", URL, "71 INVALID");
    assert_string_equal(core_catalog(w->core)->webhooks.of[WEBHOOK_ALERTS].url, URL);
    memset(url + strlen(url), 'a', WEBHOOK_URL_BYTES_MAX - strlen(url));
    admin(w, "webhook.set", "alerts", "url", url, "71 OK");
    url[WEBHOOK_URL_BYTES_MAX] = 'a';
    admin(w, "webhook.set", "alerts", "url", url, "71 LIMIT");
    assert_int_equal(webhook_check(URL, "text", nullptr).code, STATUS_INVALID);
}

static void a_snapshot_has_gateways_urls_and_posted_alerts(void **state)
{
    struct world *w = *state;
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    gateway_up(w);
    node_lose(w);
    assert_true(status_is_ok(catalog_export(core_catalog(w->core), &a, &s)));
    assert_true(status_is_ok(catalog_import(&copy, &s, nullptr)));
    assert_int_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    assert_true(catalog_has_gateway(&copy, "w1"));
    assert_string_equal(copy.webhooks.of[WEBHOOK_HEARTBEAT].url, URL);
    assert_string_equal(copy.webhooks.posted->id, "node_lost/n2");
    catalog_close(&copy);
    arena_close(&a);
}

static void a_paused_url_gets_nothing_until_its_pause_ends(void **state)
{
    struct world *w = *state;
    struct webhook *of = w->core->catalog.webhooks.of;
    of[WEBHOOK_ALERTS].pause = WEBHOOK_UNTIL_RELEASE;
    of[WEBHOOK_HEARTBEAT].pause = WEBHOOK_UNTIL_SET;
    admin(w, "setting.set", HOLD_SETTING, "value", "restored", "71 OK");
    node_lose(w);
    assert_int_equal(far.tries, 0);
    assert_int_equal(webhook_posts_test(w->core, WEBHOOK_ALERTS, &far.last, nullptr).code,
                     STATUS_CONFLICT);
    admin(w, "setting.set", HOLD_SETTING, "value", "", "71 OK");
    run(w, 3);
    expect_notices("+webhook_paused/heartbeat\n+node_lost/n2\n");
    assert_int_equal(far.heartbeats, 0);
    admin(w, "webhook.set", "heartbeat", "url", URL, "71 OK");
    assert_int_equal(heartbeats_in(w, 1), 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_dead_gateway_is_lost_also_for_a_new_leader),
        TEST(a_restart_of_a_gateway_raises_no_alert),
        TEST(a_gateway_that_crashes_after_each_start_is_lost),
        TEST(a_gateway_that_leaves_or_is_removed_or_revoked_is_forgotten),
        TEST(the_table_of_gateways_is_bounded),
        TEST(the_heartbeat_needs_a_leader_and_a_gateway_if_there_is_any),
        TEST(web_functions_without_any_gateway_stop_the_heartbeat),
        TEST(a_hanging_webhook_does_not_delay_the_heartbeat),
        TEST(failed_posts_are_retried_in_order_and_raise_an_alert),
        TEST(a_new_leader_repeats_no_alert_and_posts_its_end),
        TEST(a_new_leader_posts_what_the_last_could_not),
        TEST(a_new_url_hears_the_open_alerts),
        TEST(a_storm_crowds_out_neither_the_cluster_nor_another_team),
        TEST(blocked_minimums_count_for_their_namespace),
        TEST(a_users_reason_is_not_posted),
        TEST(the_body_escapes_slacks_markup),
        TEST(a_quoted_answer_is_one_bounded_line_without_the_url),
        TEST(a_bad_url_is_refused_without_being_repeated),
        TEST(a_snapshot_has_gateways_urls_and_posted_alerts),
        TEST(a_paused_url_gets_nothing_until_its_pause_ends),
    };
    return cmocka_run_group_tests_name("webhooks", tests, nullptr, nullptr);
}
