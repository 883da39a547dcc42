/* When the link to the leader asks again and reconnects. The client is a fake. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/leader_link.h"
#include "common/pki/pki.h"

enum { LONG_MS = 600000, ASK_MS_MIN = 20, ASK_MS_MAX = 50 };

static struct client {
    enum status_code failure; /* of the first two requests */
    uint32_t timeout_ms;
    unsigned asked, opened, closed;
} fake;
static const struct context context;
static const struct pki_token token;

struct status client_open(struct client **out, const struct context *, struct errmsg *)
{
    fake.opened++;
    *out = &fake;
    return status_ok();
}

struct status client_open_token(struct client **out, const struct pki_token *from,
                                struct errmsg *msg)
{
    assert_ptr_equal(from, &token);
    return client_open(out, nullptr, msg);
}

void client_close(struct client *c)
{
    fake.closed += c != nullptr;
}

struct status client_ask(struct client *c, const struct message *, uint32_t timeout_ms,
                         struct arena *, struct message *, struct errmsg *)
{
    c->timeout_ms = timeout_ms;
    return status_of(++c->asked <= 2 ? c->failure : STATUS_OK);
}

struct status client_answer_status(const struct message *, const char **message,
                                   const char **leader)
{
    *message = *leader = "";
    return status_ok();
}

void client_pause(struct client *c, uint32_t)
{
    assert_non_null(c);
}

static enum status_code ask(struct leader_link link, enum status_code failure, uint64_t within_ms)
{
    struct message m = {.type = MESSAGE_ADMIN}, answer;
    const struct leader_retry retry = {within_ms, ASK_MS_MIN, ASK_MS_MAX, 0};
    fake = (struct client){.failure = failure, .opened = link.client != nullptr};
    struct status s = leader_link_retry(&link, &m, retry, &answer, nullptr);
    leader_link_close(&link);
    assert_int_equal(fake.closed, fake.opened);
    return s.code;
}

static const struct leader_link supplied = {.client = &fake};
static const struct leader_link by_context = {.client = &fake, .context = &context};
static const struct leader_link by_token = {.credentials = &token};

static void only_a_transient_failure_before_the_deadline_is_retried(void **)
{
    assert_int_equal(ask(supplied, STATUS_UNKNOWN, LONG_MS), STATUS_OK);
    assert_int_equal(fake.timeout_ms, ASK_MS_MAX);
    assert_int_equal(ask(supplied, STATUS_DENIED, LONG_MS), STATUS_DENIED);
    assert_int_equal(fake.asked, 1);
    assert_int_equal(ask(supplied, STATUS_UNKNOWN, 0), STATUS_UNKNOWN);
    assert_int_equal(fake.asked, 1);
    assert_int_equal(fake.timeout_ms, ASK_MS_MIN);
}

static void a_link_reconnects_unless_its_client_was_supplied(void **)
{
    assert_int_equal(ask(by_context, STATUS_TIMEOUT, LONG_MS), STATUS_OK);
    assert_int_equal(fake.opened, 3);
    assert_int_equal(ask(by_token, STATUS_TIMEOUT, LONG_MS), STATUS_OK);
    assert_int_equal(fake.opened, 3);
    assert_int_equal(ask(supplied, STATUS_TIMEOUT, LONG_MS), STATUS_OK);
    assert_int_equal(fake.opened, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_transient_failure_before_the_deadline_is_retried),
        cmocka_unit_test(a_link_reconnects_unless_its_client_was_supplied),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
