#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "proto/nested.h"
#include "tests/unit/agent/recording.h"

#include "proto/routed.h"

#include <stdio.h>
#include <string.h>

static void note(struct recording *r, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void note(struct recording *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int n = vsnprintf(r->text + r->size, sizeof r->text - r->size, format, args);
    va_end(args);
    assert_true(n >= 0 && (size_t)n < sizeof r->text - r->size);
    r->size += (size_t)n;
}

static void on_gpu_doubt(void *data, const char *)
{
    struct recording *r = data;
    r->gpu_doubts++;
}

static const char *state_text(uint32_t state)
{
    static const char *const names[] = {"?", "STARTING", "READY", "STOPPING", "ENDED"};
    return names[state <= INSTANCE_ENDED ? state : 0];
}

enum { CLOCK_MS = 1700000 };

static uint64_t on_random(void *)
{
    return RECORDING_KEY;
}

static uint64_t on_clock(void *)
{
    return CLOCK_MS;
}

static void note_stream(struct recording *r, const struct message *m)
{
    if (m->type == MESSAGE_CREDIT) {
        note(r, "credit v%llu %llu\n", (unsigned long long)m->credit.invocation.low - 100,
             (unsigned long long)m->credit.until);
    } else {
        note(r, "items v%llu at %llu count=%zu\n",
             (unsigned long long)m->items.invocation.low - 100, (unsigned long long)m->items.offset,
             m->items.items_count);
    }
}

static void note_routed(struct recording *r, const struct node_register *n)
{
    for (size_t k = 0; k < n->attempts_count; k++) {
        const struct attempt_report *a = &n->attempts[k];
        if (a->routed) {
            note(r, " [%s%s]", a->canceled ? "canceled " : "",
                 a->connection ? "connection" : "call");
        }
    }
}

static bool on_send(void *data, uint64_t peer, const struct message *m)
{
    struct recording *r = data;
    if (r->send_fails || (r->items_fail && m->type == MESSAGE_ITEMS)) {
        return false;
    }
    if (message_caller(m) != nullptr) {
        r->caller = *message_caller(m);
    }
    for (size_t i = 0; m->type == MESSAGE_CALL_RECORDS && i < m->call_records.records_count; i++) {
        const struct call_record *record = &m->call_records.records[i];
        r->ended_sums += record->count > 0 && record->events == CALL_ENDED;
    }
    note(r, "send %llu ", (unsigned long long)peer);
    switch (m->type) {
    case MESSAGE_NODE_REGISTER:
        assert_int_equal(m->node_register.unix_ms, CLOCK_MS);
        note(r, "node_register instances=%zu attempts=%zu", m->node_register.instances_count,
             m->node_register.attempts_count);
        note_routed(r, &m->node_register);
        if (m->node_register.stopped_calls_count > 0) {
            note(r, " stopped=%zu", m->node_register.stopped_calls_count);
        }
        for (size_t i = 0; i < m->node_register.finished_count; i++) {
            note(r, " finished=v%llu",
                 (unsigned long long)m->node_register.finished[i].invocation.low - 100);
        }
        if (m->node_register.gpu_count > 0) {
            note(r, " gpus=%zu", m->node_register.gpu[0].gpus_count);
        }
        note(r, "\n");
        break;
    case MESSAGE_RESULT:
        note(r, "result v%llu.%u ", (unsigned long long)m->result.invocation.low - 100,
             m->result.attempt);
        if (m->result.durable) {
            note(r, "term=%llu ", (unsigned long long)m->result.attempt_term);
        }
        note(r, "%s %s%.*s\n", status_name((enum status_code)m->result.code), m->result.message,
             (int)m->result.output.size,
             m->result.output.size > 0 ? (const char *)m->result.output.data : "");
        break;
    case MESSAGE_INSTANCE_EVENT:
        note(r, "event i%llu %s%s %s %s\n",
             (unsigned long long)m->instance_event.report->instance.low,
             state_text(m->instance_event.report->state),
             m->instance_event.report->background ? "+background" : "",
             status_name((enum status_code)m->instance_event.code),
             m->instance_event.report->message);
        break;
    case MESSAGE_REPLY:
        note(r, "reply %llu %s term=%llu\n", (unsigned long long)m->request,
             status_name((enum status_code)m->reply.code), (unsigned long long)m->term);
        break;
    case MESSAGE_ITEMS:
    case MESSAGE_CREDIT:
        note_stream(r, m);
        break;
    case MESSAGE_HEARTBEAT:
        note(r, "heartbeat %llu\n", (unsigned long long)m->heartbeat.sequence);
        break;
    default:
        note(r, "%s\n", message_type_name(m->type));
    }
    return true;
}

static struct status on_start(void *data, const struct start *s, struct errmsg *msg)
{
    struct recording *r = data;
    if (r->start_code != STATUS_OK) {
        return status_fail(msg, r->start_code, "cannot start");
    }
    note(r, "start i%llu\n", (unsigned long long)s->instance.low);
    return status_ok();
}

static void on_stop(void *data, struct id128 instance, bool kill)
{
    note(data, "%s i%llu\n", kill ? "kill" : "stop", (unsigned long long)instance.low);
}

static struct status on_invoke(void *data, const struct invoke *i, struct errmsg *msg)
{
    struct recording *r = data;
    if (r->invoke_code != STATUS_OK) {
        return status_fail(msg, r->invoke_code, "cannot invoke");
    }
    note(r, "invoke v%llu.%u i%llu %u\n", (unsigned long long)i->invocation.low - 100, i->attempt,
         (unsigned long long)i->instance.low, i->timeout_ms);
    return status_ok();
}

static void on_cancel(void *data, struct id128 instance, struct id128 invocation, uint32_t attempt)
{
    note(data, "cancel v%llu.%u i%llu\n", (unsigned long long)invocation.low - 100, attempt,
         (unsigned long long)instance.low);
}

static struct status on_lease(void *data, struct id128 instance, uint64_t until_us)
{
    note(data, "lease i%llu until=%llu\n", (unsigned long long)instance.low,
         (unsigned long long)until_us);
    return status_ok();
}

static void on_lead(void *data, uint64_t peer, uint64_t term, const struct lead *)
{
    note(data, "lead %llu term=%llu\n", (unsigned long long)peer, (unsigned long long)term);
}

static bool on_answer(void *data, struct id128, const struct runner_answer *a)
{
    note(data, "answer %llu %s\n", (unsigned long long)a->id,
         (a->flags & RUNNER_ANSWER_ITEM) != 0     ? "item"
         : (a->flags & RUNNER_ANSWER_CREDIT) != 0 ? "credit"
                                                  : status_name(a->code));
    return !((struct recording *)data)->answers_fail;
}

static struct status on_stream(void *data, struct id128 instance, const struct message *m)
{
    struct recording *r = data;
    if (r->invoke_code == STATUS_OK) {
        note(r, "pass i%llu ", (unsigned long long)instance.low);
        note_stream(r, m);
    }
    return status_of(r->invoke_code);
}

static int setup(void **state, uint64_t term_heard)
{
    struct recording *r = mem_must(mem_zalloc(1, sizeof *r));
    const struct agent_core_config config = {.boot = 7,
                                             .term_heard = term_heard,
                                             .id_ranges = 16,
                                             .cpu_millis = RECORDING_CPU,
                                             .memory_bytes = RECORDING_MEMORY,
                                             .held_bytes_max = RECORDING_HELD_BYTES};
    const struct agent_env env = {.data = r,
                                  .send = on_send,
                                  .start = on_start,
                                  .stop = on_stop,
                                  .invoke = on_invoke,
                                  .cancel = on_cancel,
                                  .lease = on_lease,
                                  .lead = on_lead,
                                  .unix_ms = on_clock,
                                  .random = on_random,
                                  .gpu_doubt = on_gpu_doubt,
                                  .answer = on_answer,
                                  .stream = on_stream};
    assert_true(status_is_ok(agent_core_new(&r->core, &config, &env)));
    r->now_us = SECOND_US;
    *state = r;
    return 0;
}

int recording_setup(void **state)
{
    return setup(state, 0);
}

int recording_setup_successor(void **state)
{
    return setup(state, 5);
}

int recording_setup_led(void **state)
{
    recording_setup(state);
    struct recording *r = *state;
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 1)));
    receive_lead(r, 1, 5, 1000);
    recording_clear(r);
    return 0;
}

int recording_teardown(void **state)
{
    struct recording *r = *state;
    agent_core_free(r->core);
    mem_free(r);
    return 0;
}

void recording_clear(struct recording *r)
{
    r->size = 0;
    r->text[0] = '\0';
}

void recording_expect(struct recording *r, const char *lines)
{
    r->text[r->size] = '\0';
    assert_string_equal(r->text, lines);
    recording_clear(r);
}

struct id128 instance_n(unsigned n)
{
    return (struct id128){0, n};
}

struct id128 invocation_n(unsigned n)
{
    return (struct id128){0, 100 + n};
}

static void receive(struct recording *r, uint64_t peer, const struct message *m)
{
    agent_core_receive(r->core, r->now_us, peer, m);
}

void receive_lead(struct recording *r, uint64_t peer, uint64_t term, uint32_t lease_ms)
{
    receive(r, peer,
            &(struct message){
                .type = MESSAGE_LEAD, .term = term, .lead = {.leader = "s", .lease_ms = lease_ms}});
}

void receive_start(struct recording *r, uint64_t peer, uint64_t term, unsigned n, uint32_t cpu,
                   uint64_t memory)
{
    struct function_spec spec = {
        .name = "f",
        .cpu_millis = cpu,
        .memory_bytes = memory,
        .concurrency = 2,
        .timeout_ms = 700,
        .startup_timeout_ms = 2000,
    };
    receive(r, peer,
            &(struct message){.type = MESSAGE_START,
                              .request = 41,
                              .term = term,
                              .start = {.instance = instance_n(n), .spec = &spec}});
}

void receive_invoke(struct recording *r, uint64_t peer, uint64_t term, unsigned invocation,
                    unsigned instance, uint32_t timeout_ms)
{
    receive(r, peer,
            &(struct message){.type = MESSAGE_INVOKE,
                              .term = term,
                              .invoke = {.invocation = invocation_n(invocation),
                                         .attempt = 1,
                                         .instance = instance_n(instance),
                                         .timeout_ms = timeout_ms,
                                         .payload = bytes_of("in", 2)}});
}

void receive_job(struct recording *r, uint64_t peer, uint64_t term, unsigned invocation,
                 uint32_t attempt, unsigned instance)
{
    receive(r, peer,
            &(struct message){.type = MESSAGE_INVOKE,
                              .term = term,
                              .invoke = {.invocation = invocation_n(invocation),
                                         .attempt = attempt,
                                         .instance = instance_n(instance),
                                         .durable = true,
                                         .payload = bytes_of("in", 2)}});
}

void receive_ack(struct recording *r, uint64_t peer, unsigned invocation, uint32_t attempt,
                 uint64_t attempt_term)
{
    receive(r, peer,
            &(struct message){.type = MESSAGE_RESULT_ACK,
                              .term = 5,
                              .result_ack = {.invocation = invocation_n(invocation),
                                             .attempt = attempt,
                                             .attempt_term = attempt_term}});
}

void receive_stop(struct recording *r, uint64_t peer, uint64_t term, unsigned n, bool kill)
{
    receive(r, peer,
            &(struct message){
                .type = MESSAGE_STOP,
                .request = 42,
                .term = term,
                .stop = {.instance = instance_n(n), .kill = kill, .reason = "scaled in"}});
}

void receive_cancel(struct recording *r, uint64_t peer, uint64_t term, unsigned invocation)
{
    receive(
        r, peer,
        &(struct message){
            .type = MESSAGE_CANCEL,
            .request = 43,
            .term = term,
            .cancel = {.invocation = invocation_n(invocation), .attempt = 1, .reason = "gave up"}});
}

void heartbeat_answer(struct recording *r, uint64_t peer, uint64_t sequence, enum status_code code)
{
    receive(r, peer,
            &(struct message){.type = MESSAGE_REPLY,
                              .request = AGENT_HEARTBEAT_REQUEST | sequence,
                              .reply = {.code = (uint32_t)code, .message = "", .leader = ""}});
}

void have_ready(struct recording *r, unsigned n, uint32_t concurrency)
{
    receive_start(r, 1, 5, n, 100, 100);
    agent_core_instance_ready(r->core, r->now_us, instance_n(n), concurrency, 1234, nullptr);
    recording_clear(r);
}

void result_of(struct recording *r, unsigned invocation, enum status_code code, const char *text)
{
    result_of_attempt(r, invocation, 1, code, text);
}

void result_of_attempt(struct recording *r, unsigned invocation, uint32_t attempt,
                       enum status_code code, const char *text)
{
    const struct result result = {
        .invocation = invocation_n(invocation),
        .attempt = attempt,
        .code = (uint32_t)code,
        .message = code == STATUS_OK ? "" : text,
        .output = code == STATUS_OK ? bytes_of(text, strlen(text)) : (struct bytes){},
    };
    agent_core_result(r->core, r->now_us, &result);
}

void tick_at(struct recording *r, uint64_t now_us)
{
    r->now_us = now_us;
    agent_core_tick(r->core, now_us);
}
