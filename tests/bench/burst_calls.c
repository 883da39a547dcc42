/* So many calls of one function at once, over one connection, for burst_bench.py.
 *
 *     burst_calls CONTEXTS FUNCTION CALLS TIMEOUT_MS
 *
 * Prints a line for each call as it ends: microseconds since all were sent, its status, how its
 * instance was made ("-": it ran before), and what went wrong. A call is not sent again. */
#include "cli/load/load_link.h"
#include "common/clock.h"
#include "common/mem.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

struct burst {
    struct load_link *link;
    const char *function;
    uint32_t calls, sent, ended, timeout_ms;
    uint64_t begun_us;
};

static void on_end(void *data, uint32_t, enum load_end how, const struct message *answer)
{
    struct burst *b = data;
    const char *text = how == LOAD_LATE ? "late" : "the connection was lost";
    enum status_code code = STATUS_UNKNOWN;
    const char *origin = "-";
    uint32_t retry_ms;
    if (how == LOAD_ANSWERED) {
        code = load_answer_code(answer, &text, &retry_ms);
        if (answer->type == MESSAGE_CALL_REPLY && answer->call_reply.phases_count > 0) {
            origin = answer->call_reply.origin;
        }
    }
    (void)printf("%" PRIu64 " %s %s %s\n", clock_now_us(clock_real()) - b->begun_us,
                 status_name(code), origin, text);
    if (++b->ended == b->calls) {
        load_link_stop(b->link);
    }
}

static void on_tick(void *data)
{
    struct burst *b = data;
    const struct message m = {.type = MESSAGE_CALL,
                              .call = {.function = b->function, .timeout_ms = b->timeout_ms}};
    b->begun_us = b->sent == 0 ? clock_now_us(clock_real()) : b->begun_us;
    while (b->sent < b->calls && load_link_ask(b->link, b->sent, &m, b->timeout_ms)) {
        b->sent++;
    }
}

int main(int argc, char **argv)
{
    struct errmsg msg = {.text = ""};
    struct context_config *contexts = nullptr;
    const struct context *context = nullptr;
    if (argc != 5) {
        (void)fputs("usage: burst_calls CONTEXTS FUNCTION CALLS TIMEOUT_MS\n", stderr);
        return 2;
    }
    struct burst b = {.function = argv[2],
                      .calls = (uint32_t)strtoul(argv[3], nullptr, 10),
                      .timeout_ms = (uint32_t)strtoul(argv[4], nullptr, 10)};
    struct status s = context_config_load(argv[1], &contexts, &msg);
    if (status_is_ok(s)) {
        s = context_find(contexts, nullptr, &context, &msg);
    }
    const struct load_events events = {.data = &b, .on_end = on_end, .on_tick = on_tick};
    if (status_is_ok(s) && b.calls > 0 && b.calls <= LOAD_SLOTS_MAX) {
        s = load_link_open(&b.link, context, b.calls, &events, &msg);
    }
    if (!status_is_ok(s) || b.link == nullptr) {
        (void)fprintf(stderr, "burst_calls: %s\n", msg.text);
        return 1;
    }
    context_config_close(contexts);
    load_link_run(b.link);
    load_link_close(b.link);
    return 0;
}
