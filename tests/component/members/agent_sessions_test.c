/* Two agents with the name n1 connect to a leader. */
#include "common/log.h"
#include "common/store/digest.h"
#include "proto/cluster_id.h"
#include "proto/version.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

static struct server_fixture f;
static struct test_certificate user, agent;
static struct end first, second;

static bool got(const struct end *e, enum message_type type)
{
    struct message m;
    return server_fixture_last(&f, e, type, &m) != nullptr;
}

static void agent_connect(struct end *e, uint64_t boot, uint64_t term)
{
    char to[32];
    const struct identity expect = {.role = ROLE_SCHEDULER};
    end_open(&f.net, e, &f.net.ca, &agent, nullptr);
    (void)snprintf(to, sizeof to, "127.0.0.1:%u", server_port(f.server));
    assert_true(status_is_ok(link_hub_dial(e->hub, to, &expect, 1, nullptr)));
    RUN_UNTIL(&f.net, got(e, MESSAGE_HELLO));
    const struct message m = {.type = MESSAGE_HELLO,
                              .hello = {.version_min = version_own.min,
                                        .version_max = version_own.max,
                                        .boot = boot,
                                        .term = term}};
    server_fixture_send(e, &m);
}

static void beat(struct end *e, const char *refusal)
{
    server_fixture_send(
        e, &(struct message){.type = MESSAGE_HEARTBEAT, .heartbeat = {.refusal = refusal}});
}

/* Returns the text of that alert; NULL: there is none. */
static const char *alert_text(const char *id)
{
    struct message m = {.type = MESSAGE_QUERY, .query = {.what = "alerts"}}, answer;
    server_fixture_ask(&f, &m, MESSAGE_RECORDS, &answer);
    for (size_t i = 0; i < answer.records.rows_count; i++) {
        const struct record *r = &answer.records.rows[i];
        for (size_t k = 0; k < r->fields_count && strcmp(r->fields[0].value, id) == 0; k++) {
            if (strcmp(r->fields[k].key, "text") == 0) {
                return r->fields[k].value;
            }
        }
    }
    return nullptr;
}

/* Both agents send heartbeats until the alert is there. */
static const char *beat_until(const char *id, const char *refusal)
{
    const char *text = nullptr;
    for (unsigned i = 0; text == nullptr; i++) {
        assert_true(i < 10000);
        beat(&first, refusal);
        if (second.last != nullptr) {
            beat(&second, "");
        }
        text = alert_text(id);
    }
    return text;
}

static int setup(void **)
{
    f = (struct server_fixture){.request = 0};
    first = second = (struct end){.opens = 0};
    server_fixture_open(
        &f, "raft: {ballast: 0B, free_min: 0B}\npeers: [{id: s2, address: \"127.0.0.1:7402\"}]\n",
        nullptr);
    test_certificate_for(&user, &f.net.ca, "skep://test/user/u");
    test_certificate_for(&agent, &f.net.ca, "skep://test/agent/n1");
    end_open(&f.net, &f.net.client, &f.net.ca, &user, nullptr);
    server_fixture_connect(&f, &f.net.client, "");
    server_fixture_deploy(&f);
    agent_connect(&first, 1, 0);
    RUN_UNTIL(&f.net, got(&first, MESSAGE_LEAD));
    return 0;
}

static int teardown(void **)
{
    for (struct end *const *e = (struct end *const[]){&first, &second, nullptr}; *e != nullptr;
         e++) {
        if ((*e)->hub != nullptr) {
            end_close(*e);
        }
    }
    test_certificate_close(&user);
    test_certificate_close(&agent);
    return server_fixture_close(&f);
}

static void a_clone_is_refused_until_the_first_is_gone(void **)
{
    struct message m;
    agent_connect(&second, 2, 0);
    assert_non_null(strstr(beat_until("node_cloned/n1", ""), "two agents use the name n1"));
    RUN_UNTIL(&f.net, server_fixture_last(&f, &second, MESSAGE_REPLY, &m) != nullptr);
    assert_int_equal(m.reply.code, STATUS_EXISTS);
    assert_int_equal(second.messages, 2); /* the hello, and the refusal */
    assert_int_equal(first.closes, 0);
    end_close(&first);
    RUN_UNTIL(&f.net, got(&second, MESSAGE_LEAD));
}

static bool is_reply(struct bytes message)
{
    struct message m;
    return status_is_ok(message_decode(message, &f.arena, &m, nullptr)) && m.type == MESSAGE_REPLY;
}

static bool beats_and_is_led(struct end *e)
{
    beat(e, "");
    return got(e, MESSAGE_LEAD);
}

/* The first connection stays open, as after the reboot of its machine. */
static void a_silent_agent_loses_its_name(void **)
{
    agent_connect(&second, 2, 0);
    second.ignores = is_reply;
    RUN_UNTIL(&f.net, beats_and_is_led(&second));
    RUN_UNTIL(&f.net, first.closes > 0);
}

static void the_same_process_replaces_its_connection(void **)
{
    agent_connect(&second, 1, 0);
    RUN_UNTIL(&f.net, got(&second, MESSAGE_LEAD) && first.closes > 0);
}

static void an_agent_of_another_cluster_is_an_alert(void **)
{
    struct message m;
    assert_non_null(server_fixture_last(&f, &first, MESSAGE_LEAD, &m));
    assert_int_equal(cluster_id_of(m.lead.cluster, m.lead.cluster_count).kind,
                     CLUSTER_ID_BOOTSTRAPPED);
    assert_false(m.lead.empty);
    assert_null(alert_text("foreign_node/n1"));
    assert_non_null(strstr(beat_until("foreign_node/n1", "its reason"), "its reason"));
}

static bool is_no_reply(struct bytes message)
{
    return !is_reply(message);
}

static void an_agent_uploads_nothing_without_an_order(void **)
{
    const struct bytes data = bytes_of("layer", 5);
    struct digest digest;
    assert_true(status_is_ok(digest_of(&data, 1, &digest)));
    struct message answer;
    struct message tries[] = {
        {.type = MESSAGE_CHUNK_PUT, .chunk_put = {.digest = digest, .data = data}},
        {.type = MESSAGE_CHUNK_PUT, .chunk_put = {.digest = digest, .data = data, .upload = 1}},
        {.type = MESSAGE_CHUNK_QUERY, .chunk_query.digests = bytes_of(&digest, sizeof digest)},
        {.type = MESSAGE_SAVE_REPORT, .save_report.upload = 1},
    };
    first.ignores = is_no_reply;
    for (size_t i = 0; i < countof(tries); i++) {
        tries[i].request = i + 1;
        server_fixture_send(&first, &tries[i]);
        RUN_UNTIL(&f.net, server_fixture_last(&f, &first, MESSAGE_REPLY, &answer) != nullptr &&
                              answer.request == i + 1);
        assert_int_equal(answer.reply.code, STATUS_DENIED);
        assert_string_equal(answer.reply.message, "the leader has not ordered this upload");
    }
}

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_clone_is_refused_until_the_first_is_gone, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_silent_agent_loses_its_name, setup, teardown),
        cmocka_unit_test_setup_teardown(the_same_process_replaces_its_connection, setup, teardown),
        cmocka_unit_test_setup_teardown(an_agent_of_another_cluster_is_an_alert, setup, teardown),
        cmocka_unit_test_setup_teardown(an_agent_uploads_nothing_without_an_order, setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
