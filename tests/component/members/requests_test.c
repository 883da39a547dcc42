/* Every query and action of the table, sent to a real scheduler that leads or cannot lead. */
#include "scheduler/core/access/access_rows.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define QUERY_ROW(text, ...) {.type = MESSAGE_QUERY, .query = {.what = (text), .name = "x"}},
#define ACTION_ROW(text, ...) {.type = MESSAGE_ADMIN, .admin = {.action = (text), .name = "x"}},
static const struct message requests[] = {QUERIES(QUERY_ROW) ACTIONS(ACTION_ROW)};

static struct server_fixture fixture;
static struct test_certificate user_certificate;
static char section[512];

struct answer {
    const char *request;
    uint32_t code;
    const char *text;
};

static struct answer answer_to(struct message m)
{
    struct message got;
    bool query = m.type == MESSAGE_QUERY;
    server_fixture_ask(&fixture, &m, query ? MESSAGE_RECORDS : MESSAGE_REPLY, &got);
    return query ? (struct answer){m.query.what, got.records.code, got.records.message}
                 : (struct answer){m.admin.action, got.reply.code, got.reply.message};
}

/* The second member is the net fixture's listener. It runs no Raft, so there is no quorum. */
static void member_add(struct server_fixture *f)
{
    size_t used = strlen(section);
    (void)snprintf(section + used, sizeof section - used, "  - {id: s1, address: \"%s\"}\n",
                   f->net.address);
}

static void start(void (*before)(struct server_fixture *f))
{
    (void)snprintf(section, sizeof section,
                   "raft: {ballast: 0B, free_min: 0B}\n"
                   "peers:\n  - {id: s2, address: \"127.0.0.1:7402\"}\n");
    fixture = (struct server_fixture){};
    server_fixture_open(&fixture, section, before);
    test_certificate_for(&user_certificate, &fixture.net.ca, "skep://test/user/u");
    end_open(&fixture.net, &fixture.net.client, &fixture.net.ca, &user_certificate, nullptr);
    server_fixture_connect(&fixture, &fixture.net.client, "");
}

static int teardown(void **)
{
    int closed = server_fixture_close(&fixture);
    test_certificate_close(&user_certificate);
    return closed;
}

static void the_leader_has_a_handler_for_every_row(void **)
{
    start(nullptr);
    server_fixture_deploy(&fixture);
    for (size_t i = 0; i < countof(requests); i++) {
        const struct answer a = answer_to(requests[i]);
        if (a.code == STATUS_NOT_LEADER || strstr(a.text, "no such question") != nullptr ||
            strstr(a.text, "no such action") != nullptr) {
            fail_msg("%s: %s", a.request, a.text);
        }
    }
    const struct answer a = answer_to((struct message){.type = MESSAGE_QUERY, .query.what = "x"});
    assert_int_equal(a.code, STATUS_INVALID);
    assert_string_equal(a.text, "no such question: x");
}

static void a_follower_answers_only_cluster_timeout_and_stop(void **)
{
    start(member_add);
    for (size_t i = 0; i < countof(requests); i++) {
        const struct answer a = answer_to(requests[i]);
        bool local = strcmp(a.request, "cluster") == 0 || strcmp(a.request, "timeout") == 0 ||
                     strcmp(a.request, "exercise.stop") == 0;
        if (local == (a.code == STATUS_NOT_LEADER)) {
            fail_msg("%s: %s", a.request, a.text);
        }
    }
}

static void a_deploy_without_its_chunks_is_refused_with_a_code(void **)
{
    static const char code[] = "upload_incomplete";
    const struct digest absent = {{1}};
    start(nullptr);
    server_fixture_deploy(&fixture);
    struct function_spec spec = server_fixture_spec(&absent, 4);
    struct message m = {.type = MESSAGE_DEPLOY, .deploy.spec = &spec}, got;
    server_fixture_ask(&fixture, &m, MESSAGE_REPLY, &got);
    assert_int_equal(got.reply.code, STATUS_CONFLICT);
    assert_true(bytes_equal(got.reply.detail, bytes_of(code, strlen(code))));
    assert_string_equal(got.reply.message, "not all chunks of the code have been uploaded");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(the_leader_has_a_handler_for_every_row, teardown),
        cmocka_unit_test_teardown(a_follower_answers_only_cluster_timeout_and_stop, teardown),
        cmocka_unit_test_teardown(a_deploy_without_its_chunks_is_refused_with_a_code, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
