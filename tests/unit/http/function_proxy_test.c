/* A response on its way from the leader to a client: when its call gets credit, and when it is
 * canceled. The test stands in for upstream.c and exchange.c. */
#include "scheduler/web/base/body_holders.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/proxy/function_proxy.h"

#include "common/http/session.h"
#include "common/runner/item_kind.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static uv_loop_t loop;
static struct front front;
static struct http_shared shared;
static struct http_session session;
static struct upstream_request *call; /* NULL: it is canceled */
static struct item_flow flow;         /* at the function */

struct status upstream_request_start(struct upstream *, struct upstream_request *r,
                                     const struct message *m, struct errmsg *)
{
    assert_int_equal(m->type, MESSAGE_CALL);
    call = r;
    return status_ok();
}

bool upstream_permits(const struct upstream *, const char *, const char *)
{
    return false;
}

void upstream_request_cancel(struct upstream_request *r)
{
    assert_true(r == call || r->answered == nullptr);
    call = r == call ? nullptr : call;
}

struct window_request upstream_request_window(const struct upstream_request *r)
{
    static struct window_budget budget;
    assert_non_null(r->upstream);
    return (struct window_request){.budget = &budget};
}

void upstream_request_tell(struct upstream_request *r, const struct message *m)
{
    assert_ptr_equal(r, call);
    assert_true(m->type == MESSAGE_CREDIT && item_flow_credit(&flow, m->credit.until));
}

struct verdict verdict_of(const struct message *answer, enum message_type expected)
{
    assert_int_equal(answer->type, expected);
    return (struct verdict){.text = "", .leader = ""};
}

unsigned problem_status(const struct problem *p)
{
    return p->status;
}

void problem_respond(struct http_request *r, const struct problem *p)
{
    fail_msg("%s: %s", r->method, p->verdict.text);
}

static void on_request(void *data, struct http_request *r)
{
    function_proxy_serve(data, r, &(struct function_target){.function = "site"});
}

static void on_wake(struct http_session *)
{
}

static void ask(const char *text)
{
    const struct http_config config = {.on_request = on_request, .data = &front};
    flow = (struct item_flow){};
    front = (struct front){.loop = &loop};
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_true(status_is_ok(http_server_new(&loop, &config, &front.http)));
    http_shared_init(&shared, &config, on_wake);
    assert_true(status_is_ok(http_session_open(&session, &shared, &http_h1, "test", false)));
    http_session_feed(&session, bytes_of(text, strlen(text)));
}

static int teardown(void **)
{
    http_session_close(&session);
    function_proxy_close(&front);
    http_server_stop(front.http, nullptr);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    return uv_loop_close(&loop);
}

static void item(const void *data, size_t size)
{
    struct stream_item one = {.kind = ITEM_KIND_HTTP, .data = bytes_of(data, size)};
    const struct message m = {.type = MESSAGE_ITEMS,
                              .items = {.offset = flow.offset, .items = &one, .items_count = 1}};
    assert_true(item_flow_take(&flow, flow.offset, size));
    assert_non_null(call);
    call->answered(call, &m);
}

static void head(size_t length)
{
    char text[64];
    item(text, (size_t)snprintf(text, sizeof text, "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n\r\n",
                                length));
}

static const uint8_t body[ITEM_DATA_MAX];

static void a_client_that_reads_nothing_earns_no_credit(void **)
{
    ask("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    head(3 * sizeof body);
    item(body, sizeof body);
    item(body, sizeof body);
    assert_false(item_flow_is_open(&flow));
    session.out.size = 0;
    http_session_sent(&session);
    assert_true(item_flow_is_open(&flow));
}

static void a_call_runs_on_after_a_response_that_has_used_up_its_credit(void **)
{
    ask("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    head(2 * sizeof body);
    item(body, sizeof body);
    item(body, sizeof body);
    assert_int_equal(front.proxy.open, 0);
    item("", 0);
    assert_non_null(call);
}

static void a_long_body_that_nobody_reads_cancels_the_call(void **)
{
    ask("HEAD / HTTP/1.1\r\nHost: a\r\n\r\n");
    head(3 * sizeof body);
    item(body, sizeof body);
    item(body, sizeof body);
    assert_null(call);
}

static void on_head_of_upload(void *data, struct http_request *r)
{
    const bool anonymous = r->query[0] != '\0';
    function_proxy_serve(
        data, r, &(struct function_target){.function = r->path + 1, .anonymous = anonymous});
}

static void a_body_counts_for_its_namespace_and_an_anonymous_one_apart(void **)
{
    static const char *const targets[] = {"a/f", "a/g", "b/f", "a/f?public", "f"};
    static const uint64_t held[] = {1, 2, 1, 1, 1};
    struct http_session uploads[5];
    ask("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    shared.config.on_head = on_head_of_upload;
    for (size_t i = 0; i < 5; i++) {
        char text[80];
        (void)snprintf(text, sizeof text,
                       "POST /%s HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n1", targets[i]);
        assert_true(status_is_ok(http_session_open(&uploads[i], &shared, &http_h1, "test", false)));
        http_session_feed(&uploads[i], bytes_of(text, strlen(text)));
        assert_int_equal(uploads[i].exchanges->holder->bytes, held[i]);
    }
    for (size_t i = 0; i < 5; i++) {
        http_session_close(&uploads[i]);
    }
}

/* Posts so many bytes of a body of 2 to the namespace `named`, and has whoami say `roles`. */
static struct status post_as(struct http_session *s, const char *roles, const char *named,
                             int bytes)
{
    char text[80];
    struct pair field = {.key = "roles", .value = roles};
    struct record row = {.fields = &field, .fields_count = 1};
    (void)snprintf(text, sizeof text, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n%.*s",
                   bytes, "12");
    assert_true(status_is_ok(http_session_open(s, &shared, &http_h1, "test", false)));
    http_session_feed(s, bytes_of(text, strlen(text)));
    return body_charge(&s->exchanges->request, &(struct records){.rows = &row, .rows_count = 1},
                       named, nullptr);
}

static void on_request_that_waits(void *, struct http_request *)
{
}

static void a_body_counts_for_its_tokens_namespace_whatever_the_url_names(void **)
{
    struct http_session s[4];
    ask("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    shared.config.on_request = on_request_that_waits;
    shared.config.limits.bodies_bytes_max = 5;
    assert_true(status_is_ok(post_as(&s[0], "invoker@cluster", "default", 1)));
    assert_ptr_equal(s[0].exchanges->holder,
                     &shared.holders[function_namespace_hash("f") % HTTP_HOLDERS]);
    assert_true(status_is_ok(post_as(&s[1], "developer@shop", "bank", 2)));
    assert_true(status_is_ok(post_as(&s[2], "invoker@shop/cart", "", 2)));
    assert_int_equal(shared.holders[function_namespace_hash("shop/f") % HTTP_HOLDERS].bytes, 4);
    assert_int_equal(post_as(&s[3], "developer@shop", "post", 2).code, STATUS_UNAVAILABLE);
    http_session_close(&s[3]);
    assert_true(status_is_ok(post_as(&s[3], "developer@bank", "bank", 2)));
    for (size_t i = 0; i < 4; i++) {
        http_session_close(&s[i]);
    }
}

int main(void)
{
#define TEST(test) cmocka_unit_test_teardown(test, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_client_that_reads_nothing_earns_no_credit),
        TEST(a_call_runs_on_after_a_response_that_has_used_up_its_credit),
        TEST(a_long_body_that_nobody_reads_cancels_the_call),
        TEST(a_body_counts_for_its_namespace_and_an_anonymous_one_apart),
        TEST(a_body_counts_for_its_tokens_namespace_whatever_the_url_names),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
