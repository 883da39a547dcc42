#include "cli/client/fanout.h"

#include "cli/client/message_hub.h"
#include "common/check.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

struct fanout_round {
    struct fanout *survey;
    struct message request;
    uv_loop_t loop;
    uv_timer_t timeout;
    struct message_hub hub;
    bool ended;
};

void fanout_add(struct fanout *s, const char *address)
{
    for (size_t i = 0; i < s->count; i++) {
        if (strcmp(s->each[i].address, address) == 0) {
            return;
        }
    }
    if (s->count < CLIENT_ADDRESSES_MAX && strlen(address) <= CONFIG_ADDRESS_BYTES_MAX) {
        (void)snprintf(s->each[s->count++].address, sizeof s->each[0].address, "%s", address);
    }
}

void fanout_close(struct fanout *s)
{
    arena_close(&s->arena);
    *s = (struct fanout){.count = 0};
}

static void end(struct fanout_round *a)
{
    a->ended = true;
    uv_stop(&a->loop);
}

static void over(struct fanout_round *a, struct fanout_scheduler *of)
{
    bool all = true;
    of->over = true;
    for (size_t i = 0; i < a->survey->count; i++) {
        all = all && a->survey->each[i].over;
    }
    if (all) {
        end(a);
    }
}

static void on_hello(void *data, size_t peer, const struct hello *)
{
    struct fanout_round *a = data;
    if (!a->survey->each[peer].over &&
        !status_is_ok(message_hub_send(&a->hub, peer, &a->request))) {
        over(a, &a->survey->each[peer]);
    }
}

static void on_message(void *data, size_t peer, const struct message *m)
{
    struct fanout_round *a = data;
    struct fanout_scheduler *from = &a->survey->each[peer];
    if (from->over || m->type == MESSAGE_NOTICE) {
        return;
    }
    if (m->type == MESSAGE_REPLY && a->request.type != MESSAGE_QUERY) {
        from->answered = true;
        from->records = (struct records){
            .code = m->reply.code, .message = m->reply.message, .leader = m->reply.leader};
    } else {
        from->answered = m->type == MESSAGE_RECORDS;
        from->records = m->records;
    }
    over(a, from);
}

static void on_down(void *data, size_t peer, enum hub_down how, struct status why,
                    const char *reason)
{
    struct fanout_round *a = data;
    if (how == HUB_INCOMPATIBLE) { /* That counts as a refusal of the request. */
        const char *text = mem_must(arena_text(&a->survey->arena, reason, strlen(reason)));
        const struct reply refusal = {.code = why.code, .message = text, .leader = ""};
        on_message(a, peer, &(struct message){.type = MESSAGE_REPLY, .reply = refusal});
    }
    over(a, &a->survey->each[peer]);
}

static void on_timeout(uv_timer_t *timer)
{
    end(timer->data);
}

/* False: there is nobody to ask. */
static bool dial_all(struct fanout_round *a, const struct tls_identity *own)
{
    a->hub = (struct message_hub){.loop = &a->loop,
                                  .data = a,
                                  .on_hello = on_hello,
                                  .on_message = on_message,
                                  .on_down = on_down,
                                  .decoded = &a->survey->arena,
                                  .keeps_messages = true};
    bool any = false;
    if (!status_is_ok(message_hub_open(&a->hub, own, nullptr, nullptr))) {
        return false;
    }
    for (size_t i = 0; i < a->survey->count; i++) {
        struct fanout_scheduler *s = &a->survey->each[i];
        if (!s->over) {
            s->over = !status_is_ok(message_hub_dial(&a->hub, i, s->address, nullptr));
            any = any || !s->over;
        }
    }
    return any;
}

void fanout_ask(struct fanout *s, const struct tls_identity *own, const struct query *question,
                uint32_t timeout_ms)
{
    fanout_send(s, own, &(struct message){.type = MESSAGE_QUERY, .query = *question}, timeout_ms);
}

void fanout_send(struct fanout *s, const struct tls_identity *own, const struct message *request,
                 uint32_t timeout_ms)
{
    struct fanout_round a = {.survey = s, .request = *request};
    a.request.request = 1;
    CHECK(uv_loop_init(&a.loop) == 0);
    CHECK(uv_timer_init(&a.loop, &a.timeout) == 0);
    a.timeout.data = &a;
    CHECK(uv_timer_start(&a.timeout, on_timeout, timeout_ms, 0) == 0);
    if (dial_all(&a, own)) {
        while (!a.ended) {
            (void)uv_run(&a.loop, UV_RUN_DEFAULT);
        }
    }
    for (size_t i = 0; i < s->count; i++) {
        s->each[i].over = true; /* who is late is not heard any more */
    }
    uv_close((uv_handle_t *)&a.timeout, nullptr);
    message_hub_close(&a.hub);
    (void)uv_run(&a.loop, UV_RUN_DEFAULT);
    CHECK(uv_loop_close(&a.loop) == 0);
}
