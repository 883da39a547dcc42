/* What a link to a sandbox allows at the leader, whatever a gateway sends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/runner/item_kind.h"
#include "proto/holds.h"
#include "proto/sandbox_tunnel.h"
#include "scheduler/core/access/sandbox_links.h"
#include "scheduler/core/base/core_internal.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

#define REQUEST(port) "GET / HTTP/1.1\r\nhost: localhost:" port "\r\n\r\n"

enum { OWNER = 1, STRANGER = 2, AGENT = 101 };

static char link_text[SANDBOX_LINK_BYTES]; /* the last link or list of labels */
static struct {
    unsigned invokes;
    uint32_t code; /* of the last answer to a call */
    uint32_t reply_code;
} seen;

static void on_send(void *, uint64_t, const struct message *m)
{
    seen.invokes += m->type == MESSAGE_INVOKE;
    seen.code = m->type == MESSAGE_CALL_REPLY ? m->call_reply.code : seen.code;
    seen.reply_code = m->type == MESSAGE_REPLY ? m->reply.code : seen.reply_code;
    const struct bytes given = m->type == MESSAGE_REPLY        ? m->reply.detail
                               : m->type == MESSAGE_CALL_REPLY ? m->call_reply.output
                                                               : bytes_of(nullptr, 0);
    if (given.size > 0) {
        (void)snprintf(link_text, sizeof link_text, "%.*s", (int)given.size,
                       (const char *)given.data);
    }
}

static int setup(void **state)
{
    const int failed = world_setup_led(state);
    struct world *w = *state;
    w->alive[1] = true;
    struct hold_options options = {.ports = "80"};
    user_spawn(w, OWNER, 7,
               &(struct spawn){.hold = HOLD_EXEC, .options = &options, .options_count = 1});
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
    wrong[2].hold = (struct id128){};
    wrong[3].function = "g";
    wrong[4].stream = STREAM_OFF;
    for (size_t i = 0; i < countof(wrong); i++) {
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

static void label_get(struct world *w, char out[SANDBOX_TUNNEL_BYTES])
{
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 1), INVOCATION_PREFIX, id);
    user_admin(w, 8, "sandbox.tunnels", id, "", "");
    assert_int_equal(seen.reply_code, STATUS_OK);
    (void)snprintf(out, SANDBOX_TUNNEL_BYTES, "%s", link_text);
}

static uint32_t exchanged(struct world *w, const char *label)
{
    return sent(w, STRANGER, (struct call){.function = "", .link = label});
}

static void only_the_exact_label_of_a_tunnel_gives_a_link(void **state)
{
    struct world *w = *state;
    char label[SANDBOX_TUNNEL_BYTES];
    label_get(w, label);
    for (char *at = label; *at != '\0'; at++) {
        *at ^= 1;
        assert_int_equal(exchanged(w, label), STATUS_DENIED);
        *at ^= 1;
    }
    assert_int_equal(exchanged(w, label), STATUS_OK);
    assert_int_equal(seen.invokes, 0);
    struct call elsewhere = visit_of(w);
    elsewhere.payload = bytes_of(REQUEST("81"), strlen(REQUEST("81")));
    assert_int_equal(sent(w, STRANGER, elsewhere), STATUS_DENIED);
    assert_int_equal(sent(w, STRANGER, visit_of(w)), STATUS_OK);
    assert_int_equal(seen.invokes, 1);
}

static void a_tunnel_ends_with_its_sandbox(void **state)
{
    struct world *w = *state;
    char label[SANDBOX_TUNNEL_BYTES];
    label_get(w, label);
    const struct command cancel = {
        .type = COMMAND_INVOCATION_CANCEL,
        .by = "",
        .command_invocation_cancel = {.invocation = invocation_n(w, 1), .reason = ""}};
    assert_int_equal(world_apply(w, &cancel).code, STATUS_OK);
    assert_int_equal(exchanged(w, label), STATUS_DENIED);
}

static void a_mask_hides_the_secret_in_either_case(void **)
{
    char host[] = "65535-V-01J8ZK3V7Q9W5X2M4N6P8R0T1A-ABABABABABABABABABABABABABAB.boxes.test:443";
    sandbox_tunnel_mask(host);
    assert_string_equal(
        host, "65535-V-01J8ZK3V7Q9W5X2M4N6P8R0T1A-****************************.boxes.test:443");
}

static void ports_are_distinct_numbers_up_to_a_limit(void **)
{
    static const char *const wrong[] = {"0", "65536", "080", "80,", ",80", "80,80", "80 ", "-1"};
    struct sandbox_ports ports;
    for (size_t i = 0; i < countof(wrong); i++) {
        assert_int_equal(sandbox_ports_parse(wrong[i], &ports, nullptr).code, STATUS_INVALID);
    }
    char list[(SANDBOX_PORTS_MAX + 1) * sizeof "65535,"] = "65535";
    for (unsigned count = 2; count <= SANDBOX_PORTS_MAX + 1; count++) {
        (void)snprintf(list + strlen(list), sizeof list - strlen(list), ",%u", count);
        assert_int_equal(sandbox_ports_parse(list, &ports, nullptr).code,
                         count <= SANDBOX_PORTS_MAX ? STATUS_OK : STATUS_INVALID);
    }
    assert_int_equal(ports.count, SANDBOX_PORTS_MAX);
    assert_true(sandbox_ports_has(&ports, 65535) && !sandbox_ports_has(&ports, 1));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_link_allows_only_http_requests_to_its_port),
        TEST(a_command_overtakes_a_full_queue_of_visits),
        TEST(only_the_exact_label_of_a_tunnel_gives_a_link),
        TEST(a_tunnel_ends_with_its_sandbox),
        cmocka_unit_test(a_mask_hides_the_secret_in_either_case),
        cmocka_unit_test(ports_are_distinct_numbers_up_to_a_limit),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
