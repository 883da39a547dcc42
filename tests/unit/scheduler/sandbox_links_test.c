/* What a link to a sandbox allows at the leader, whatever a gateway sends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/runner/item_kind.h"
#include "proto/holds.h"
#include "scheduler/core/access/sandbox_links.h"
#include "scheduler/core/base/core_internal.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

#define REQUEST(port) "GET / HTTP/1.1\r\nhost: localhost:" port "\r\n\r\n"

enum { OWNER = 1, STRANGER = 2, AGENT = 101 };

static char link_text[SANDBOX_LINK_BYTES];
static struct {
    unsigned invokes;
    uint32_t code; /* of the last answer to a call */
} seen;

static void on_send(void *data, uint64_t peer, const struct message *m)
{
    (void)data;
    (void)peer;
    seen.invokes += m->type == MESSAGE_INVOKE;
    seen.code = m->type == MESSAGE_CALL_REPLY ? m->call_reply.code : seen.code;
    if (m->type == MESSAGE_REPLY && m->reply.detail.size > 0) {
        (void)snprintf(link_text, sizeof link_text, "%.*s", (int)m->reply.detail.size,
                       (const char *)m->reply.detail.data);
    }
}

static int setup(void **state)
{
    const int failed = world_setup_led(state);
    struct world *w = *state;
    const struct command raise = {.type = COMMAND_CLUSTER_VERSION,
                                  .command_cluster_version = {.version = SANDBOX_LINK_VERSION}};
    assert_int_equal(world_apply(w, &raise).code, STATUS_OK);
    w->alive[1] = true;
    core_agent_speaks(w->core, AGENT, SANDBOX_LINK_VERSION);
    user_spawn(w, OWNER, 7, &(struct spawn){.hold = HOLD_EXEC});
    world_run(w, 100);
    struct instance_report r = report_n(w, 1, INSTANCE_READY);
    const struct message event = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    r.hold = HOLD_EXEC;
    r.concurrency = HOLD_EXEC_CALLS + 1; /* with the hold itself */
    core_receive(w->core, w->now, AGENT, &event);
    r.holder = invocation_n(w, 1);
    core_receive(w->core, w->now, AGENT, &event);
    char id[ID_STRING_BYTES];
    id_format(r.holder, INVOCATION_PREFIX, id);
    w->core->env.send = on_send;
    user_admin(w, 8, "sandbox.url", id, "port", "80");
    seen.invokes = 0;
    return failed;
}

static struct call visit_of(struct world *w)
{
    return (struct call){.function = "f",
                         .payload = bytes_of(REQUEST("80"), strlen(REQUEST("80"))),
                         .kind = ITEM_KIND_HTTP,
                         .stream = STREAM_ALL,
                         .hold = invocation_n(w, 1),
                         .link = link_text};
}

/* OK: the call runs or waits. */
static uint32_t sent(struct world *w, uint64_t user, struct call call)
{
    const struct message m = {.type = MESSAGE_CALL, .request = 9, .call = call};
    seen.code = STATUS_OK;
    if (core_admit(w->core, w->now, user, &m)) {
        core_receive(w->core, w->now, user, &m);
    }
    return seen.code;
}

static void a_link_allows_only_http_requests_to_its_port(void **state)
{
    struct world *w = *state;
    struct call wrong[] = {visit_of(w), visit_of(w), visit_of(w), visit_of(w), visit_of(w)};
    wrong[0].payload = bytes_of(REQUEST("65616"), strlen(REQUEST("65616")));
    wrong[1].kind = ITEM_KIND_NONE;
    wrong[2].hold = (struct id128){0};
    wrong[3].function = "g";
    wrong[4].stream = STREAM_OFF;
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_int_equal(sent(w, STRANGER, wrong[i]), STATUS_DENIED);
    }
    for (char *at = link_text; *at != '\0'; at++) {
        *at ^= 1;
        assert_int_equal(sent(w, STRANGER, visit_of(w)), STATUS_DENIED);
        *at ^= 1;
    }
    assert_int_equal(sent(w, STRANGER, visit_of(w)), STATUS_OK);
    assert_int_equal(seen.invokes, 1);
}

static void a_command_overtakes_a_full_queue_of_visits(void **state)
{
    enum { RUNNING = HOLD_EXEC_CALLS - VISITS_SLOTS_KEPT };
    struct world *w = *state;
    for (unsigned i = 0; i < RUNNING + VISITS_QUEUED_MAX; i++) {
        assert_int_equal(sent(w, STRANGER, visit_of(w)), STATUS_OK);
    }
    assert_int_equal(sent(w, STRANGER, visit_of(w)), STATUS_LIMIT);
    assert_int_equal(seen.invokes, RUNNING);
    const struct call command = {.function = "f",
                                 .payload = bytes_of("x", 1),
                                 .hold = invocation_n(w, 1),
                                 .instance = instance_n(w, 1)};
    assert_int_equal(sent(w, OWNER, command), STATUS_OK);
    assert_int_equal(seen.invokes, RUNNING + 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_link_allows_only_http_requests_to_its_port),
        TEST(a_command_overtakes_a_full_queue_of_visits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
