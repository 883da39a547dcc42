#include "tests/unit/scheduler/server_kit.h"

struct world *w;
uint64_t requests;

int setup(void **state)
{
    const int rc = world_setup_led(state);
    w = *state;
    w->unnamed = true;
    w->spec.web = true;
    w->spec.concurrency = 8;
    w->spec.queue_max = 100;
    w->spec.timeout_ms = TIMEOUT_MS;
    return rc;
}

struct function_state *function(void)
{
    return function_state_find(w->core, "f");
}

bool said(const char *text)
{
    return memmem(w->text, w->size, text, strlen(text)) != nullptr;
}

void serve(unsigned revision, unsigned first, unsigned count)
{
    w->spec.scale_min = count;
    w->offered = w->spec.concurrency + w->spec.web_connections;
    world_deploy(w, "f", revision);
    for (unsigned n = first; n < first + count; n++) {
        world_run(w, 100);
        agent_ready(w, 1, n);
    }
    world_run(w, 100);
    forget_lines(w);
}

struct attempt *send_as(const char *payload, struct id128 instance, uint64_t session)
{
    const struct message m = {.type = MESSAGE_CALL,
                              .request = ++requests,
                              .call = {.function = "f",
                                       .payload = bytes_of(payload, strlen(payload)),
                                       .kind = ITEM_KIND_HTTP,
                                       .stream = STREAM_ALL,
                                       .instance = instance,
                                       .session = session}};
    core_receive(w->core, w->now, 1, &m);
    struct attempt *a = w->core->attempts;
    while (a != nullptr && a->request != requests) {
        a = a->hh.next;
    }
    assert_non_null(a);
    core_check(w->core);
    return a;
}

struct attempt *send_get(void)
{
    return send_as(GET, (struct id128){}, 0);
}

unsigned place_of(const struct attempt *a)
{
    for (unsigned n = 1; a->instance != nullptr && n <= w->instances.count; n++) {
        if (id_compare(instance_n(w, n), a->instance->id) == 0) {
            return n;
        }
    }
    return 0;
}

void result_send(struct id128 invocation, struct id128 instance, enum status_code code)
{
    const struct message m = {.type = MESSAGE_RESULT,
                              .term = WORLD_TERM,
                              .result = {.invocation = invocation,
                                         .attempt = 1,
                                         .instance = instance,
                                         .code = code,
                                         .message = ""}};
    core_receive(w->core, w->now, AGENT_1, &m);
    core_check(w->core);
}

unsigned finish(struct attempt *a, enum status_code code)
{
    const unsigned n = place_of(a);
    result_send(a->id, a->ran_on, code);
    return n;
}

struct attempt *stream_begin(struct attempt *a, const char *head)
{
    struct stream_item one = {.data = bytes_of(head, strlen(head))};
    const struct message m = {
        .type = MESSAGE_ITEMS,
        .items = {.invocation = a->id, .attempt = 1, .items = &one, .items_count = 1}};
    core_receive(w->core, w->now, AGENT_1, &m);
    return a;
}

void run_with_traffic(uint64_t ms)
{
    for (uint64_t at = 0; at < ms; at += 100) {
        struct attempt *a = send_get();
        assert_non_null(a->instance);
        world_run(w, 50);
        (void)finish(a, STATUS_OK);
        world_run(w, 50);
        forget_lines(w);
    }
}
