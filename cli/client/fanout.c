#include "cli/client/fanout.h"

#include "common/build_version.h"
#include "common/check.h"
#include "common/net/link.h"
#include "proto/codec.h"
#include "proto/version.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

struct asking {
    struct fanout *survey;
    struct message request;
    uv_loop_t loop;
    uv_timer_t timeout;
    struct link_hub *hub;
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

static void end(struct asking *a)
{
    a->ended = true;
    uv_stop(&a->loop);
}

static void over(struct asking *a, struct fanout_scheduler *of)
{
    bool all = true;
    if (a->ended) {
        return; /* The connections close. */
    }
    of->over = true;
    for (size_t i = 0; i < a->survey->count; i++) {
        all = all && a->survey->each[i].over;
    }
    if (all) {
        end(a);
    }
}

static void send_message(struct link *l, const struct message *m)
{
    struct buffer text = {0};
    struct status s = message_encode(m, &text);
    const struct bytes part = bytes_of(text.data, text.size);
    if (status_is_ok(s)) {
        s = link_send(l, &part, 1);
    }
    buffer_close(&text);
    if (!status_is_ok(s)) {
        link_close(l, false, "cannot send");
    }
}

static void on_open(void *data, struct link *l)
{
    (void)data;
    send_message(l, &(struct message){.type = MESSAGE_HELLO,
                                      .hello = {.version_min = version_own.min,
                                                .version_max = version_own.max,
                                                .build = build_version}});
}

static void on_message(void *data, struct link *l, struct bytes payload)
{
    struct asking *a = data;
    struct fanout_scheduler *from = &a->survey->each[link_tag(l)];
    struct message m;
    if (from->over) {
        return;
    }
    if (!status_is_ok(message_decode(payload, &a->survey->arena, &m, NULL))) {
        over(a, from);
    } else if (m.type == MESSAGE_HELLO) {
        send_message(l, &a->request);
    } else if (m.type == MESSAGE_REPLY && a->request.type != MESSAGE_QUERY) {
        from->answered = true;
        from->records = (struct records){
            .code = m.reply.code, .message = m.reply.message, .leader = m.reply.leader};
        over(a, from);
    } else if (m.type != MESSAGE_NOTICE) {
        from->answered = m.type == MESSAGE_RECORDS;
        from->records = m.records;
        over(a, from);
    }
}

static void on_close(void *data, struct link *l, struct status why, const char *reason)
{
    struct asking *a = data;
    (void)why;
    (void)reason;
    over(a, &a->survey->each[link_tag(l)]);
}

static void on_dial_failed(void *data, const char *address, struct status why, const char *reason)
{
    struct asking *a = data;
    (void)why;
    (void)reason;
    for (size_t i = 0; i < a->survey->count; i++) {
        if (strcmp(a->survey->each[i].address, address) == 0) {
            over(a, &a->survey->each[i]);
        }
    }
}

static void on_timeout(uv_timer_t *timer)
{
    end(timer->data);
}

static void on_hub_closed(void *data)
{
    (void)data;
}

/* False: there is nobody to ask. */
static bool dial_all(struct asking *a, const struct tls_identity *own)
{
    const struct link_events events = {.data = a,
                                       .on_open = on_open,
                                       .on_message = on_message,
                                       .on_close = on_close,
                                       .on_dial_failed = on_dial_failed};
    const struct identity expect = {.role = ROLE_SCHEDULER};
    bool any = false;
    if (!status_is_ok(link_hub_open(&a->hub, &a->loop, own, NULL, &events, NULL))) {
        return false;
    }
    for (size_t i = 0; i < a->survey->count; i++) {
        struct fanout_scheduler *s = &a->survey->each[i];
        if (!s->over) {
            s->over = !status_is_ok(link_hub_dial(a->hub, s->address, &expect, i, NULL));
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
    struct asking a = {.survey = s, .request = *request};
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
    a.ended = true;
    for (size_t i = 0; i < s->count; i++) {
        s->each[i].over = true; /* who is late is not heard any more */
    }
    uv_close((uv_handle_t *)&a.timeout, NULL);
    if (a.hub != NULL) {
        link_hub_close(a.hub, on_hub_closed, &a);
    }
    (void)uv_run(&a.loop, UV_RUN_DEFAULT);
    CHECK(uv_loop_close(&a.loop) == 0);
}
